import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import type { ConsoleCalls } from '../../src/cli/console/api.ts';
import { ownerAuthenticator } from '../../src/cli/console/authentication.ts';
import { startConsole } from '../../src/cli/console/console-server.ts';
import { type House, startHouse } from '../contract/house.ts';

interface Answered {
  readonly status: number;
  readonly body: string;
  readonly policy: string;
}

interface Page {
  /** Sends a request, without the token unless it is in the headers. */
  ask(path: string, headers?: Readonly<Record<string, string>>, body?: string): Promise<Answered>;
  call<Name extends keyof ConsoleCalls>(
    name: Name,
    args: Parameters<ConsoleCalls[Name]>[0],
  ): Promise<Answered>;
  readonly token: string;
}

async function open(t: ExecutionContext, { client }: House, isReadOnly = false): Promise<Page> {
  const files = new Map([['/index.html', { type: 'text/html', body: 'the page' }]]);
  const options = { host: '127.0.0.1', port: 0, isReadOnly };
  const console = await startConsole(ownerAuthenticator(client, isReadOnly), files, options);
  t.teardown(() => console.close());
  const { port, hash } = new URL(console.url);
  const token = hash.slice('#token='.length);
  const ask: Page['ask'] = (path, headers = {}, body = undefined) =>
    new Promise((resolve, reject) => {
      const method = body === undefined ? 'GET' : 'POST';
      const size = { 'content-length': Buffer.byteLength(body ?? '') };
      const sent = request({ port, path, method, headers: { ...size, ...headers } });
      sent.once('error', reject).once('response', async (response) => {
        const { statusCode: status = 0, headers: its } = response;
        const policy = String(its['content-security-policy']);
        resolve({ status, policy, body: await text(response) });
      });
      sent.end(body);
    });
  const call: Page['call'] = (name, args) =>
    ask(`/api/${name}`, { authorization: `Bearer ${token}` }, JSON.stringify(args));
  return { ask, call, token };
}

const search = { space: 'jobs', q: '' };
const all = { search, order: 'oldest', from: 0, max: 100 } as const;

test('the console answers only to its own page and with its token', async (t) => {
  const { ask, call, token } = await open(t, await startHouse(t));
  t.is((await call('tuples', all)).status, 200);
  const body = JSON.stringify(all);
  const authorization = `Bearer ${token}`;
  t.is((await ask('/api/tuples', {}, body)).status, 401);
  t.is((await ask('/api/tuples', { authorization: `${authorization}x` }, body)).status, 401);
  t.is((await ask('/api/feed?token=wrong')).status, 401);
  // Another site that points its name to this machine.
  for (const host of ['evil.example', 'evil.example:7480', '127.0.0.1.evil.example', ':', 'a b:c'])
    t.is((await ask('/api/tuples', { authorization, host }, body)).status, 403, host);
  const origins = { host: 'localhost:7480', authorization };
  t.is(
    (await ask('/api/tuples', { ...origins, origin: 'http://localhost:7480' }, body)).status,
    200,
  );
  for (const origin of ['http://evil.example', 'http://localhost:8080', 'null'])
    t.is((await ask('/api/tuples', { ...origins, origin }, body)).status, 403, origin);
});

test('each address shows the page, with a policy that allows only its own scripts', async (t) => {
  const { ask } = await open(t, await startHouse(t));
  for (const path of ['/', '/tuples/mail?state=dead', '//', '/%', '/../../etc/passwd']) {
    const { status, body, policy } = await ask(path);
    t.deepEqual([status, body], [200, 'the page'], path);
    t.regex(policy, /^default-src 'none'; script-src 'self';/);
  }
});

test('invalid calls get an error that says what is wrong', async (t) => {
  const { ask, call, token } = await open(t, await startHouse(t));
  const headers = { authorization: `Bearer ${token}` };
  t.is((await ask('/api/toString', headers, '{}')).status, 404);
  t.is((await ask('/api/tuples', headers)).status, 405);
  t.is((await ask('/api/tuples', headers, '{')).status, 400);
  t.is((await ask('/api/tuples', headers, ' '.repeat(1_000_001))).status, 413);
  const wrong = await call('tuples', { ...all, search: { ...search, q: 'job,?colour' } });
  t.is(wrong.status, 400);
  t.regex(wrong.body, /unknown kind \?colour/);
  t.regex(
    (await call('tuples', { ...all, search: { ...search, space: 'none' } })).body,
    /SPACE_NOT_FOUND/,
  );
});

test('a read-only console changes nothing', async (t) => {
  const house = await startHouse(t);
  await house.space.write(['job', 1]);
  const { call } = await open(t, house, true);
  const selection = { search };
  t.is((await call('change', { space: 'jobs', action: 'cancel', selection })).status, 403);
  const run = { space: 'jobs', name: 'none', action: 'run' } as const;
  t.is((await call('changeSchedule', run)).status, 403);
  t.is(await house.space.count(), 1);
  t.is((await call('tuples', all)).status, 200);
});

test('characters that could reorder or hide text are escaped', async (t) => {
  const house = await startHouse(t);
  await house.space.write(['job', 'a\u202eb\u0000\u2028']);
  const { call } = await open(t, house);
  const [tuple] = JSON.parse((await call('tuples', all)).body).shown;
  t.deepEqual(tuple.fields, ['job', '"a\\u202eb\\u0000\\u2028"']);
  const found = await call('tuple', { space: 'jobs', ...tuple });
  t.is(JSON.parse(found.body).id, tuple.id);
});
