/** Clients that connect with TLS to servers in other processes. */
import { spawn } from 'node:child_process';
import { appendFileSync, copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { type ConnectOptions, t as m, TupletError } from '@tuplet/client';
import type { User } from '@tuplet/client/admin';
import parallel, { type ExecutionContext } from 'ava';
import { Heard } from '../cluster/heard.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { Authority } from '../transport/authority.ts';

/** One after the other. A busy machine cannot start the servers of all tests at the same time. */
const test = parallel.serial;

/** The options of a server with a certificate by this CA. */
function serverFlags(by: Authority, ...more: readonly string[]): string[] {
  const { certificate, key } = by.sign('server');
  return ['--client-tls-cert', certificate, '--client-tls-key', key, ...more];
}

/** The TLS options of a client with such a certificate. */
function tlsOf(by: Authority, signer = by, ...how: Parameters<Authority['sign']>[1][]) {
  const { certificate, key } = signer.sign('client', how[0]);
  return { ca: { file: by.file }, cert: { file: certificate }, key: { file: key } };
}

/** The reason why a client cannot count tuples. */
async function rejection(url: string, options: ConnectOptions): Promise<string> {
  try {
    await using client = await connect(url, { connectTimeoutMs: 30_000, ...options });
    return `none: ${await client.space('default').count([m.rest], { timeoutMs: 20_000 })}`;
  } catch (error) {
    return error instanceof TupletError ? `${error.reason}: ${error.message}` : String(error);
  }
}

async function server(
  t: ExecutionContext,
  flags: readonly string[],
  heard = new Heard(),
): Promise<ServerProcess> {
  const started = await ServerProcess.start({
    arguments: ['--partitions', '4', ...flags],
    log: (text) => heard.add(text),
  });
  t.teardown(() => started.dispose());
  return started;
}

test('each node of a cluster accepts calls over TLS, directly from its clients', async (t) => {
  const by = Authority.for(t);
  const servers = await ServerCluster.start(3, { arguments: serverFlags(by) });
  t.teardown(() => servers.dispose());
  const [node] = servers.nodes;
  const url = `tuplets://${node?.address}`;
  await using client = await connect(url, { tls: { ca: { file: by.file } } });
  const space = client.space('default');
  const writeAll = async (): Promise<number> => {
    await Promise.all(Array.from({ length: 200 }, (_, each) => space.write([`tag-${each}`])));
    return (await client.admin.describeNode()).sentElsewhere;
  };
  // The client connects to the leaders on the other nodes, and then sends them their calls itself.
  // On a busy machine, it takes several rounds until no call is forwarded.
  let forwarded = await writeAll();
  for (let before = -1; before !== forwarded; forwarded = await writeAll()) before = forwarded;
  t.pass();
});

test('a server that requires client certificates explains what is wrong with an invalid one', async (t) => {
  const by = Authority.for(t);
  const other = Authority.for(t);
  const { address } = await server(t, serverFlags(by, '--client-tls-ca', by.file));
  const url = `tuplets://${address}`;
  const ca = { file: by.file };
  t.is(await rejection(url, { tls: tlsOf(by) }), 'none: 0');
  t.regex(
    await rejection(url, { tls: { ca } }),
    /^UNAUTHENTICATED: .*requires a client certificate/,
  );
  t.regex(
    await rejection(url, { tls: tlsOf(by, other) }),
    /^UNAUTHENTICATED: .*CN=client\) is not signed by a CA in this node's --client-tls-ca/,
  );
  const past = { valid: ['20200101000000Z', '20200201000000Z'] } as const;
  t.regex(await rejection(url, { tls: tlsOf(by, by, past) }), /^UNAUTHENTICATED: .* has expired/);
  // The client does not trust the server.
  t.regex(
    await rejection(url, { tls: { ca: { file: other.file } } }),
    /^CONNECTION_LOST: .*certif.*; set TUPLET_CA or/,
  );
  t.regex(
    await rejection(url, { tls: { ...tlsOf(by), serverName: 'db.example' } }),
    /^CONNECTION_LOST: .*db\.example.*TUPLET_SERVER_NAME/,
  );
  t.regex(
    await rejection(`tuplet://${address}`, { connectTimeoutMs: 8_000 }),
    /^CONNECTION_LOST: .*may require TLS/,
  );
});

test('a server with optional client certificates accepts clients without one, but no invalid ones', async (t) => {
  const by = Authority.for(t);
  const other = Authority.for(t);
  const flags = serverFlags(by, '--client-tls-ca', by.file, '--client-auth', 'optional');
  const { address } = await server(t, flags);
  const url = `tuplets://${address}`;
  t.is(await rejection(url, { tls: { ca: { file: by.file } } }), 'none: 0');
  t.regex(await rejection(url, { tls: tlsOf(by, other) }), /^UNAUTHENTICATED/);
});

test('no call fails while the certificates of server and clients are replaced', async (t) => {
  const by = Authority.for(t);
  const log = new Heard();
  const started = await ServerProcess.start({
    arguments: ['--partitions', '4', ...serverFlags(by, '--client-tls-ca', by.file)],
    log: (text) => log.add(text),
  });
  t.teardown(() => started.dispose());
  const url = `tuplets://${started.address}`;
  const tls = tlsOf(by);
  await using client = await connect(url, { tls });
  const space = client.space('default');
  let isOver = false;
  let calls = 0;
  const load = async (each: number): Promise<void> => {
    for (; !isOver; calls += 1) {
      await space.write(['job', each]);
      await space.take(['job', each]);
    }
  };
  const loads = Promise.all(Array.from({ length: 8 }, (_, each) => load(each)));
  const old = readFileSync(tls.cert.file);
  for (let round = 0; round < 3; round += 1) {
    serverFlags(by);
    tlsOf(by);
    process.kill(started.pid, 'SIGHUP');
    await log.until(new RegExp(`(reloaded certificates[^]*){${round + 1}}`));
    t.regex(await rejection(url, { tls }), /^none/);
    for (const before = calls; calls < before + 8;) await space.count([m.rest]);
  }
  isOver = true;
  await t.notThrowsAsync(loads);
  t.notDeepEqual(readFileSync(tls.cert.file), old);
});

test('a server is not ready while its certificate has expired, because clients reject it', async (t) => {
  const by = Authority.for(t);
  const log = new Heard();
  const started = await ServerProcess.start({
    script: fileURLToPath(new URL('../../torture/server.js', import.meta.url)),
    arguments: ['--partitions', '1', '--listen-http', '127.0.0.1:0', ...serverFlags(by)],
    log: (text) => log.add(text),
  });
  t.teardown(() => started.dispose());
  const address = /metrics at (http:\/\/[\d.:]+)/;
  await log.until(address);
  const http = address.exec(log.text)?.[1];
  const readyWhen = async (isReady: boolean): Promise<string> => {
    for (;;) {
      const answer = await fetch(`${http}/readyz`);
      const text = await answer.text();
      if (answer.ok === isReady) return text;
      await pause(100);
    }
  };
  await readyWhen(true);
  started.send({ wallOffMs: 100 * 365 * 86_400_000 });
  t.regex(await readyWhen(false), /CERTIFICATE_EXPIRED: the certificate in .* expired on/);
  started.send({ wallOffMs: 0 });
  await readyWhen(true);
});

test('a certificate identifies its user until it is revoked or the user is deleted', async (t) => {
  const by = Authority.for(t);
  const adminToken = 'the-token-of-the-administrator';
  const adminTokenFile = join(by.folder, 'admin-token');
  writeFileSync(adminTokenFile, adminToken);
  const cas = join(by.folder, 'cas.pem');
  copyFileSync(by.file, cas);
  const flags = ['--client-tls-ca', cas, '--client-auth', 'optional'];
  const { address, pid } = await server(
    t,
    serverFlags(by, ...flags, '--admin-token-file', adminTokenFile),
  );
  const url = `tuplets://${address}`;
  const ca = { file: by.file };
  await using admin = await connect(url, { tls: { ca }, token: adminToken });
  const change = (users: readonly User[]): Promise<void> =>
    admin.admin.changeAccess(() => ({
      roles: [{ name: 'reader', admin: false, grants: [{ spaces: '*', rights: ['read'] }] }],
      users,
    }));
  const tls = tlsOf(by);
  t.regex(await rejection(url, { tls }), /^UNAUTHENTICATED: .*there is no user "client"/);
  await change([{ name: 'client', roles: ['reader'], tokens: [] }]);
  t.is(await rejection(url, { tls }), 'none: 0');
  const waitForEnd = async (): Promise<string | undefined> => {
    await using client = await connect(url, { tls });
    const reading = client.space('default').read(['none'], { waitMs: 60_000 });
    const ended = t.throwsAsync(reading, { instanceOf: TupletError });
    await client.space('default').count();
    await Promise.all([end(), ended]);
    return (await ended)?.message;
  };
  let end = (): Promise<void> => change([]);
  t.regex((await waitForEnd()) ?? '', /there is no user "client"/);
  await change([{ name: 'client', roles: ['reader'], tokens: [] }]);
  end = async () => {
    appendFileSync(cas, by.revoke('client'));
    process.kill(pid, 'SIGHUP');
  };
  t.regex((await waitForEnd()) ?? '', /CN=client\) was revoked/);
});

test('calls wait while the server cannot check valid certificates', async (t) => {
  const by = Authority.for(t);
  const cas = join(by.folder, 'cas.pem');
  by.sign('revoked');
  copyFileSync(by.file, cas);
  appendFileSync(cas, by.revoke('revoked', 1));
  const log = new Heard();
  const { address, pid } = await server(t, serverFlags(by, '--client-tls-ca', cas), log);
  const url = `tuplets://${address}`;
  await log.until(/the revocation list in \S+ expired/);
  const counting = rejection(url, { tls: tlsOf(by) });
  await log.until(
    /rejected a call from .*the revocation list in this node's --client-tls-ca has expired/,
  );
  copyFileSync(by.file, cas);
  appendFileSync(cas, by.revoke('revoked'));
  process.kill(pid, 'SIGHUP');
  t.is(await counting, 'none: 0');
  const inSeconds = (seconds: number): string =>
    `${new Date(Date.now() + seconds * 1_000).toISOString().replace(/\D/g, '').slice(0, 14)}Z`;
  const soon = { valid: [inSeconds(5), inSeconds(3_600)] } as const;
  t.is(await rejection(url, { tls: tlsOf(by, by, soon) }), 'none: 0');
});

test('a worker that blocks its event loop keeps its claim over TLS', async (t) => {
  const by = Authority.for(t);
  const { address } = await server(t, serverFlags(by, '--client-tls-ca', by.file));
  const { ca, cert, key } = tlsOf(by);
  const url = `tuplets://${address}`;
  await using client = await connect(url, { tls: { ca, cert, key } });
  await client.space('default').write(['job', 1]);
  const leaseMs = 20_000;
  const script = fileURLToPath(new URL('../process/blocked-worker.js', import.meta.url));
  const worker = spawn(
    process.execPath,
    [script, url, leaseMs, 1.2 * leaseMs, 60_000].map(String),
    {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...process.env, TUPLET_CA: ca.file, TUPLET_CERT: cert.file, TUPLET_KEY: key.file },
    },
  );
  t.teardown(() => worker.kill('SIGKILL'));
  const heard = new Heard();
  worker.stdout.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
  const warnings = new Heard();
  worker.stderr.on('data', (chunk: Buffer) => warnings.add(chunk.toString()));
  await heard.until(/\n.+\n/);
  t.is(heard.text, 'claimed\ncompleted\n');
  // Node.js warns about IP addresses as names of TLS servers, unless the SDK avoids that. Another
  // warning says that a busy server answers late.
  t.notRegex(warnings.text, /DeprecationWarning/);
});

test('the command line connects with files from options or variables', async (t) => {
  const by = Authority.for(t);
  const { address } = await server(t, serverFlags(by, '--client-tls-ca', by.file));
  const { ca, cert, key } = tlsOf(by);
  const files = ['--ca', ca.file, '--cert', cert.file, '--key', key.file];
  const written = await runCommand(['write', 'hello', '-s', `tuplets://${address}`, ...files]);
  t.deepEqual([written.code, written.said], [0, []]);
  const env = {
    ...process.env,
    TUPLET_SERVER: `tuplets://${address}`,
    TUPLET_CA: ca.file,
    TUPLET_CERT: cert.file,
    TUPLET_KEY: key.file,
  };
  t.is((await runCommand(['count', 'hello'], { env })).out, '1\n');
  for (const missing of ['TUPLET_KEY', 'TUPLET_CERT']) {
    const half = await runCommand(['count', 'hello'], { env: { ...env, [missing]: '' } });
    t.is(half.code, 2);
    t.regex(
      half.said.join(),
      new RegExp(`: ${missing} must be set, too: a certificate and its key`),
    );
  }
});

test('contradictory TLS options of a client are rejected with the fix', async (t) => {
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [['--client-tls-cert', 'a'], /--client-tls-cert needs --client-tls-key/],
    [['--client-tls-key', 'a'], /--client-tls-key needs --client-tls-cert/],
    [['--client-tls-ca', 'a'], /needs --client-tls-cert and --client-tls-key/],
    [['--client-auth', 'required'], /needs --client-tls-cert and --client-tls-key/],
  ];
  for (const [flags, message] of cases) {
    const { code, said } = await runCommand(['serve', ...flags]);
    t.is(code, 2);
    t.regex(said.join('\n'), message);
  }
});
