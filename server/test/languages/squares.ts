/** The kills that workers in all languages must survive. Each of them squares numbers. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect, t as m, type Space, Timestamp } from '@tuplet/client';
import type { ExecutionContext } from 'ava';
import { open } from '../../src/index.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { patiently, temporaryFolder } from '../embedded/program.ts';
import { Example, startRealTimeNode } from '../example.ts';
import { Authority } from '../transport/authority.ts';

/** Starts a node, and returns its URL. */
export async function startServer(t: ExecutionContext): Promise<string> {
  const node = await startRealTimeNode();
  t.teardown(() => node.close());
  return node.url;
}

/** Resolves when the space is empty: no job and no result exists twice. */
async function isEmpty(space: Space): Promise<void> {
  const states = ['ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'] as const;
  // The results are counted until the server has logged that this client has received them.
  while ((await space.count(undefined, { states })) > 0) await pause(50);
}

/** Takes the squares of the numbers up to `max`. */
async function checkSquares(t: ExecutionContext, space: Space, max: number): Promise<void> {
  const squares = await space.takeMany(['squared', m.int, m.int], { min: max });
  t.deepEqual(
    squares.map(([, n, square]) => [n, square]).sort(([a = 0], [b = 0]) => a - b),
    Array.from({ length: max }, (_, at) => [at + 1, (at + 1) ** 2]),
  );
  await isEmpty(space);
}

/** Lets two workers square ten numbers, and stops the first one with a signal while it works. */
export async function checkWorker(
  t: ExecutionContext,
  commandFor: (url: string, isFirst: boolean) => readonly string[],
  signal: 'SIGKILL' | 'SIGSTOP',
): Promise<void> {
  const url = await startServer(t);
  await using client = await connect(url);
  const space = client.space('default');
  for (let n = 1; n <= 10; n += 1) await space.write(['square', n]);
  const first = await Example.run(t, commandFor(url, true));
  await first.printed(/squaring 1$/);
  if (signal === 'SIGKILL') await first.end(signal);
  else first.signal(signal);
  const worker = await Example.run(t, commandFor(url, false));
  await worker.printed(/squaring 1$/);
  if (signal === 'SIGSTOP') first.signal('SIGCONT');
  await checkSquares(t, space, 10);
  // The first job was done again.
  t.is(worker.lines.filter((line) => line === 'squaring 1').length, 1);
}

/** Lets a worker name a folder that this process has opened. The path has characters that a URL must escape. */
export async function checkFolder(
  t: ExecutionContext,
  commandFor: (folder: string, jobs: string) => readonly string[],
): Promise<void> {
  const folder = join(temporaryFolder(t), 'a b#?%20');
  await using space = await open(folder, patiently);
  await Example.run(t, commandFor(folder, '10'));
  await checkSquares(t, space, 10);
}

/** Lets a worker square numbers in a space that has no room for the results at first. */
export async function checkFullSpace(
  t: ExecutionContext,
  commandFor: (url: string) => readonly string[],
): Promise<void> {
  const url = await startServer(t);
  await using client = await connect(url);
  const space = client.space('default');
  for (let n = 2; n <= 10; n += 1) await space.write(['square', n]);
  await client.admin.setSpaceQuotas('default', { maxBytes: 20 });
  // The warning goes to stderr.
  const worker = await Example.run(t, ['sh', '-c', 'exec "$@" 2>&1', 'sh', ...commandFor(url)]);
  await worker.printed(/wait for room/);
  await client.admin.setSpaceQuotas('default', { maxBytes: 0 });
  await space.takeMany(['squared', m.int, m.int], { min: 9 });
  t.is(worker.lines.filter((line) => line === 'squaring 2').length, 1);
}

/** Gives a worker the copy of a job. For the number 0, it prints the key of a step. */
export async function checkCopy(
  t: ExecutionContext,
  commandFor: (url: string) => readonly string[],
): Promise<void> {
  const url = await startServer(t);
  await using client = await connect(url);
  const original = { id: 77, writtenAt: Timestamp.fromMilliseconds(5_000) };
  await client.space('default').copies.write([{ tuple: ['square', 0], original }]);
  const worker = await Example.run(t, commandFor(url));
  await worker.printed(/-print$/);
  t.is(worker.lines.at(-1), '77-5000-print');
}

/** Kills a server with TLS and a token twice, while a program writes jobs and works on them. */
export async function checkRestarts(
  t: ExecutionContext,
  commandFor: (url: string, jobs: string) => readonly string[],
): Promise<void> {
  const authority = Authority.for(t);
  const { certificate, key } = authority.sign('server');
  const tokenFile = join(authority.folder, 'token');
  writeFileSync(tokenFile, 'the-token-of-the-administrator\n');
  const tls = ['--client-tls-cert', certificate, '--client-tls-key', key];
  const servers = await ServerCluster.start(1, {
    arguments: [...tls, '--admin-token-file', tokenFile],
  });
  t.teardown(() => servers.dispose());
  const [server] = servers.nodes;
  const url = `tuplets://${server?.address}`;
  const ca = { file: authority.file };
  await using client = await connect(url, { tls: { ca }, token: { file: tokenFile } });
  const env = { TUPLET_CA: ca.file, TUPLET_TOKEN_FILE: tokenFile };
  const worker = await Example.run(t, commandFor(url, '100'), env);
  for (const count of [20, 60]) {
    await worker.printed(/squaring/, count);
    await server?.kill();
    await server?.restart();
  }
  await checkSquares(t, client.space('default'), 100);
}
