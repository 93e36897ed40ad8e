/** The history of a cluster, through the loss of nodes and files, and through a backup. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, t as f } from '@tuplet/client';
import test from 'ava';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { ServerCluster } from './server-cluster.ts';

async function finish(client: Client, from: number, to: number): Promise<void> {
  const shop = client.space('shop');
  const order = (at: number) => ['order', from + at, 'x'.repeat(900)];
  await shop.writeMany(Array.from({ length: to - from }, (_, at) => order(at)));
  for (let left = to - from; left > 0;) {
    const claims = await shop.claimMany(['order', f.rest], { limit: left, min: 1 });
    await Promise.all(claims.map((claim) => claim.complete()));
    left -= claims.length;
  }
}

async function numbersIn(client: Client): Promise<number[]> {
  const numbers: number[] = [];
  const search = client.space('shop').jobs.history(['order', f.int, f.any], { timeoutMs: 120_000 });
  for await (const { tuple } of search) numbers.push(tuple[1]);
  return numbers.sort((one, other) => one - other);
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

/** Waits until a node has files, and returns their paths. */
async function filesOf({ folder }: ServerProcess): Promise<readonly string[]> {
  for (; ; await pause(50)) {
    const names = readdirSync(folder).includes('files') ? readdirSync(join(folder, 'files')) : [];
    if (names.length > 0) return names.map((name) => join(folder, 'files', name));
  }
}

test('each job is in the history once after a failover, the loss of files, a new replica and a restore [13.5, 13.6, 13.7]', async (t) => {
  t.timeout(400_000);
  const cluster = await ServerCluster.start(3, { arguments: ['--partitions', '1'] });
  t.teardown(() => cluster.dispose());
  await using client = await connect(cluster.url());
  const { admin } = client;
  const leader = async (): Promise<ServerProcess> => {
    const { groups } = await admin.describeCluster();
    return cluster.nodes[cluster.numbers.indexOf(groups[1]?.leader ?? 0)] ?? leader();
  };
  await admin.createSpace('shop', { keepDone: '30d' });
  await finish(client, 0, 400);
  const first = await leader();
  await first.kill();
  await finish(client, 400, 800);
  await first.restart();
  t.deepEqual(await numbersIn(client), upTo(800));

  // A backup also makes the leader write a snapshot, from which the new replica then starts.
  const parent = mkdtempSync(join(tmpdir(), 'tuplet-history-'));
  t.teardown(() => rmSync(parent, { recursive: true, force: true }));
  const backup = join(parent, 'backup');
  await filesOf(await leader());
  t.is((await runCommand(['backup', backup, '-s', cluster.url()])).code, 0);
  const restored = await ServerProcess.start({ firstArguments: ['--restore', backup] });
  t.teardown(() => restored.dispose());
  await using other = await connect(`tuplet://${restored.address}`);
  await finish(other, 800, 801);
  t.deepEqual(await numbersIn(other), upTo(801));

  const joined = await cluster.join();
  await admin.setNodeState(cluster.numbers[cluster.nodes.indexOf(first)] ?? 0, 'draining');
  await filesOf(joined);
  const isVoter = async (): Promise<boolean> => {
    const { replicas = [] } = (await admin.describeCluster()).groups[1] ?? {};
    return (
      replicas.length === 3 && replicas.some(({ node, role }) => node === 4 && role === 'voter')
    );
  };
  while (!(await isVoter())) await pause(100);
  for (const node of cluster.nodes.filter((each) => each !== first && each !== joined))
    for (const path of await filesOf(node)) rmSync(path, { force: true });
  t.deepEqual(await numbersIn(client), upTo(800), 'only the new replica has the files');
});
