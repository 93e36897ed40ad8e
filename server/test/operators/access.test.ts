/** Access control with the command line, as an operator uses it. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { TupletError } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { Heard } from '../cluster/heard.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { type Ended, runCommand } from '../process/command.ts';
import { Authority } from '../transport/authority.ts';

/** Commands without valid credentials leave nothing behind, and their result is certain. */
async function leaveNothing(
  t: ExecutionContext,
  folder: string,
  env: NodeJS.ProcessEnv,
): Promise<void> {
  const token = join(folder, 'strangers-token');
  writeFileSync(token, 'a-token-that-nobody-has-created');
  const backup = join(folder, 'backup');
  for (const args of [['space', 'create', 'none'], ['backup', backup], ['support']]) {
    const { code, said } = await runCommand(args, { env: { ...env, TUPLET_TOKEN_FILE: token } });
    t.is(code, 1, said.join('\n'));
    t.regex(said.at(-1) ?? '', /^tuplet: UNAUTHENTICATED: (?!.*may have happened)/);
  }
  t.false(existsSync(backup));
}

/** A user that only observes sees the cluster and the numbers of its spaces, but no tuples. */
async function observe(
  t: ExecutionContext,
  out: (...args: readonly string[]) => Promise<string>,
  tokenFile: string,
): Promise<void> {
  await out('write', '--space', 'secret', 'confidential,1');
  await out('role', 'create', 'viewer');
  await out('role', 'grant', 'viewer', 'observe', '*');
  await out('user', 'create', 'ann', 'viewer');
  writeFileSync(tokenFile, await out('token', 'create', 'ann'));
  const seen = (...args: readonly string[]): Promise<string> =>
    out(...args, '--token-file', tokenFile);
  t.regex(await seen('cluster', 'status', '--wait'), /^healthy/);
  t.regex(await seen('space', 'stats', 'secret'), /^secret +1 /m);
  t.regex(await seen('top', '--once', '--every', '100ms'), /^secret /m);
  t.regex(await seen('waiting'), /^SPACE /);
  const jobs = await seen('jobs', '--space', 'secret');
  t.regex(jobs, /^ready +1$/m);
  t.regex(jobs, /you need the right to read$/);
  t.false(jobs.includes('confidential'));
  await out('user', 'delete', 'ann');
}

test('roles, users and tokens can be created and deleted, on every node and without a trace in the log', async (t) => {
  const by = Authority.for(t);
  const adminToken = 'the-token-of-the-administrator';
  const file = join(by.folder, 'admin-token');
  writeFileSync(file, adminToken);
  const { certificate, key } = by.sign('node');
  const tls = ['--client-tls-cert', certificate, '--client-tls-key', key];
  const log = new Heard();
  const servers = await ServerCluster.start(3, {
    arguments: [...tls, '--admin-token-file', file, '--log-level', 'trace', '--partitions', '4'],
    log: (_node, text) => log.add(text),
  });
  t.teardown(() => servers.dispose());
  const url = servers.url().replace('tuplet:', 'tuplets:');
  const env = {
    ...process.env,
    ...{ TUPLET_SERVER: url, TUPLET_CA: by.file, TUPLET_TOKEN_FILE: file },
  };
  const run = (...args: readonly string[]): Promise<Ended> => runCommand(args, { env });
  const out = async (...args: readonly string[]): Promise<string> => {
    const { code, out: text, said } = await run(...args);
    t.is(code, 0, said.join('\n'));
    return text.trim();
  };
  await out('space', 'create', 'secret');
  await out('role', 'create', 'worker');
  await out('role', 'grant', 'worker', 'take,write', 'default');
  await out('user', 'create', 'resizer', 'worker');
  const token = await out('token', 'create', 'resizer', '--expires', '1h');
  t.regex(token, /^tuplet_[\w-]{43}$/);
  t.regex(await out('role', 'list'), /worker +take, write in default/);
  t.regex(await out('user', 'list'), /resizer +worker +1/);
  const options = { tls: { ca: { file: by.file } }, token };
  // Every node accepts the new token at once.
  for (const { address } of servers.nodes) {
    await using client = await connect(`tuplets://${address}`, options);
    await client.space('default').write(['job', 1]);
    // It sees only the spaces in which it has rights.
    t.deepEqual(
      (await client.admin.listSpaces()).map(({ name }) => name),
      ['default'],
    );
    await t.throwsAsync(client.admin.describeCluster(), {
      message: /resizer needs the right to observe/,
    });
  }
  await observe(t, out, join(by.folder, 'viewer-token'));
  // The client tries to reconnect until its session has expired.
  await using client = await connect(url, { ...options, sessionLeaseMs: 15_000 });
  const waiting = t.throwsAsync(client.space('default').take(['none']), {
    instanceOf: TupletError,
  });
  const { id } = JSON.parse(await out('token', 'list', '-o', 'json'));
  await out('token', 'delete', id);
  t.is((await waiting)?.reason, 'UNAUTHENTICATED');
  await leaveNothing(t, by.folder, env);
  const wrong: readonly (readonly [readonly string[], RegExp])[] = [
    [['token', 'delete', id], /there is no token .*tuplet token list/],
    [['role', 'grant', 'none', 'admin'], /there is no role none: create it/],
    [
      ['role', 'grant', 'worker', 'fly', '*'],
      /"fly": expected a list of read, take, write, notify/,
    ],
    [['role', 'revoke', 'worker', 'read', 'default'], /has no grant of read for default/],
    [['user', 'grant', 'resizer', 'none'], /has the role none, which does not exist/],
  ];
  for (const [args, message] of wrong) t.regex((await run(...args)).said.join('\n'), message);
  await log.until(/user admin\) added role \w+/);
  for (const secret of [adminToken, token, readFileSync(key, 'utf8').split('\n')[1] ?? ''])
    t.false(log.text.includes(secret));
});

test('an unprotected server accepts only local connections, unless configured otherwise', async (t) => {
  const { code, said } = await runCommand(['serve', '--listen', '0.0.0.0:0']);
  t.is(code, 2);
  t.regex(
    said.join('\n'),
    /other machines can connect to 0\.0\.0\.0:0, but there is no encryption/,
  );
  const missing = [
    'serve',
    '--listen',
    '0.0.0.0:0',
    '--insecure',
    '--admin-token-file',
    '/nowhere',
  ];
  t.regex((await runCommand(missing)).said.join('\n'), /to create a token: .*openssl rand/);
});

test('a client does not send its token to other machines without encryption', async (t) => {
  const token = 'secret-token';
  const rejected = await t.throwsAsync(connect('tuplet://192.0.2.1', { token }), {
    instanceOf: TupletError,
  });
  t.regex(rejected?.message ?? '', /url must be tuplets:\/\/.* if you use a token/);
  t.false(rejected?.message.includes(token));
  const exposed = connect('tuplet://192.0.2.1', { token, exposeToken: true, connectTimeoutMs: 1 });
  await t.throwsAsync(exposed, { message: /no connection/ });
});
