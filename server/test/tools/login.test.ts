import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { connect } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { secured } from '../../src/cli/commands/console-command.ts';
import { loginAuthenticator } from '../../src/cli/console/authentication.ts';
import { startConsole } from '../../src/cli/console/console-server.ts';
import { Logins } from '../../src/cli/console/logins.ts';
import { startHouse } from '../contract/house.ts';
import { adminToken, startSecured } from '../gateway/secured.ts';
import { Authority } from '../transport/authority.ts';

interface Answered {
  readonly status: number;
  readonly body: string;
  readonly cookie: string;
}

/** Calls `begun` when the answer begins. */
type Ask = (
  name: string,
  args?: object,
  headers?: Readonly<Record<string, string>>,
  begun?: () => void,
) => Promise<Answered>;

/** A console for the users of a cluster at this URL, for the host `page.example`. */
async function open(t: ExecutionContext, url: string, by: Authority): Promise<Ask> {
  const { certificate, key } = by.sign('page', { names: 'DNS:page.example' });
  const options = secured({ certificate, key }, (token) => connect(url, { token }));
  const authenticator = await loginAuthenticator(options, false);
  const files = new Map([['/index.html', { type: 'text/html', body: 'the page' }]]);
  const where = { host: '127.0.0.1', port: 0, isReadOnly: false };
  const console = await startConsole(authenticator, files, where);
  t.teardown(() => console.close());
  const { port, host } = new URL(console.url);
  t.is(console.url, `https://page.example:${port}/`);
  return (name, args = {}, headers = {}, begun = undefined) =>
    new Promise((resolve, reject) => {
      const content = JSON.stringify(args);
      const size = { 'content-length': String(Buffer.byteLength(content)) };
      const sent = request({
        ...{ port, path: `/api/${name}`, method: 'POST', rejectUnauthorized: false },
        headers: { host, ...size, ...headers },
      });
      sent.once('error', reject).once('response', async (response) => {
        begun?.();
        const cookie = String(response.headers['set-cookie']);
        const body = await text(response).catch(() => 'interrupted');
        resolve({ status: response.statusCode ?? 0, body, cookie });
      });
      sent.end(content);
    });
}

const search = { space: 'default', q: '' };
const all = { search, order: 'oldest', from: 0, max: 100 };

test('each user has the rights of its own token', async (t) => {
  const by = Authority.for(t);
  const { url, user, admin } = await startSecured(t);
  await admin.space('default').write(['a']);
  const [reader, observer] = [await user('ann', ['read']), await user('bob', ['observe'])];
  const ask = await open(t, url, by);
  t.is((await ask('tuples', all)).status, 401);
  t.is((await ask('login', { token: 'wrong' })).status, 401);
  const { cookie } = await ask('login', { token: reader });
  t.regex(cookie, /^__Host-tuplet-console=\S{43}; Path=\/; Secure; HttpOnly; SameSite=Strict$/);
  const ann = { cookie: cookie.split(';')[0] ?? '' };
  t.is((await ask('tuples', all, ann)).status, 200);
  const cancel = { space: 'default', action: 'cancel', selection: { search } };
  t.regex((await ask('change', cancel, ann)).body, /PERMISSION_DENIED/);
  const bob = { cookie: (await ask('login', { token: observer })).cookie.split(';')[0] ?? '' };
  t.regex((await ask('tuples', all, bob)).body, /PERMISSION_DENIED/);
  const others = [
    { host: 'evil.example' },
    { host: '[fe80::1%eth0]' },
    { origin: 'https://other.page.example' },
  ];
  for (const other of others) t.is((await ask('tuples', all, { ...ann, ...other })).status, 403);
  const streams: Promise<Answered>[] = [];
  for (const name of ['feed', 'feed?space=default'])
    await new Promise<void>((begun) => streams.push(ask(name, {}, ann, begun)));
  t.regex((await ask('logout', {}, ann)).cookie, /=; Max-Age=0;/);
  t.is((await ask('tuples', all, ann)).status, 401);
  for (const { body } of await Promise.all(streams)) t.is(body, 'interrupted');
  t.is((await ask('login', { token: 'has a space' })).status, 401);
  t.is((await ask('login', { token: 'x'.repeat(20_000) })).status, 413);
});

test('wrong tokens do not lock out other users of the same address [10.8]', async (t) => {
  const { url } = await startSecured(t);
  const logins = new Logins(
    (token) => connect(url, { token }),
    () => 0,
    false,
  );
  t.teardown(() => logins.close());
  const all = (token: string) =>
    Promise.all(Array.from({ length: 11 }, () => logins.add(token, '10.0.0.1')));
  for (const found of await all('wrong')) t.like(found, { status: 401 });
  for (const found of await all(adminToken)) t.true('cookie' in found);
});

test('after ten wrong tokens in a minute, the answers to an address take longer [10.8]', async (t) => {
  const { connect: connectWith, delayMs } = secured({ certificate: '', key: '' }, (token) =>
    connect('tuplet://127.0.0.1:1', { token }),
  );
  const logins = new Logins(connectWith, delayMs, false);
  const beganMs = performance.now();
  const isQuick = Array.from({ length: 15 }, async () => {
    // The client itself rejects a token with a space.
    await logins.add('has a space', '10.0.0.1');
    return performance.now() - beganMs < 490;
  });
  t.false((await Promise.all(isQuick)).at(-1));
});

test('a cluster without access control gets no console for others', async (t) => {
  const by = Authority.for(t);
  const { node } = await startHouse(t);
  await t.throwsAsync(open(t, node.url, by), {
    message: /start its nodes with --admin-token-file/,
  });
});
