/** A leader that has applied entries, and loses its followers before they have them (protocol L3). */

import test from 'ava';
import { HostCluster, type HostClusterOptions } from '../../../../sim/host-cluster.ts';
import { defaultSpace } from '../../../../sim/host-world.ts';
import type { ClusterNode } from '../../../../sim/partition/cluster-node.ts';
import type { PartitionId } from '../../../base/ids.ts';
import type { FindFinished } from '../../../schema/gen/coordination.ts';
import { HistoryScans } from '../../network/requests/history-scans.ts';

const p1 = 1 as PartitionId;

function readyCount({ host }: ClusterNode): number | undefined {
  return host?.stateOfPartition(p1).tuples.counts(defaultSpace).ready;
}

/** Writes `durable` tuples, cuts the leader off, and lets it apply one more. */
async function cutOff(durable: number, options: HostClusterOptions = {}) {
  const cluster = await HostCluster.start(options);
  const leader = await cluster.leaderOf(p1);
  const router = cluster.router(leader);
  for (let at = 0; at < durable; at += 1)
    await cluster.answer(router, router.write(p1, ['kept', 'x'.repeat(200)]));
  await cluster.agree(p1);
  cluster.isolate(leader);
  const call = router.write(p1, ['lost']);
  await cluster.until(() => readyCount(leader) === durable + 1, 'the leader applies the write');
  return { cluster, leader, router, call };
}

/** Lets the others elect a leader, which overwrites the entry, and connects the old one again. */
async function overwrite(cluster: HostCluster, leader: ClusterNode): Promise<void> {
  const router = cluster.router(await cluster.leaderOf(p1, cluster.others(leader)));
  for (const tag of ['new', 'newer']) await cluster.answer(router, router.write(p1, [tag]));
  cluster.heal();
}

for (const [from, durable] of [
  ['an empty state', 1],
  ['its snapshot', 60],
] as const)
  test(`a former leader whose entry was overwritten continues from ${from}`, async (t) => {
    const { cluster, leader, router, call } = await cutOff(durable, { snapshotTailBytes: 4_000 });
    await overwrite(cluster, leader);
    t.is(new Set(await cluster.agree(p1)).size, 1);
    t.is(readyCount(leader), durable + 2);
    t.notDeepEqual(router.kinds(call), ['result']);
    t.deepEqual(cluster.fatal, []);
  });

test('a former leader keeps its state if the next leader commits its entry', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const state = cluster.host(leader).stateOfPartition(p1);
  for (const other of cluster.others(leader)) cluster.wires.cut(other.id, leader.id, 1_000_000);
  cluster.router(leader).write(p1, ['kept']);
  await cluster.leaderOf(p1, cluster.others(leader));
  cluster.heal();
  await cluster.agree(p1);
  t.is(readyCount(leader), 1);
  t.is(cluster.host(leader).stateOfPartition(p1), state);
});

test('a former leader that stays cut off takes back its entry, so that it can write snapshots', async (t) => {
  const { cluster, leader } = await cutOff(1);
  await cluster.run(10_000);
  t.is(readyCount(leader), 1);
});

test('no snapshot has an entry that is not durable', async (t) => {
  // With so many entries, a new replica should get a new snapshot.
  const { cluster, leader } = await cutOff(100, { snapshotTailBytes: 50_000 });
  const snapshots = () => leader.disk.files().filter((name) => name.startsWith('snap'));
  const before = snapshots();
  const renewed = cluster.host(leader).renewSnapshot(p1);
  t.not(renewed, undefined);
  await cluster.run(200);
  t.deepEqual(snapshots(), before);
  await overwrite(cluster, leader);
  leader.crash(false);
  await cluster.boot(leader);
  t.is(new Set(await cluster.agree(p1)).size, 1);
});

test('a leader that is ahead shows no finished jobs', async (t) => {
  const { cluster, leader } = await cutOff(1);
  const request = { partition: p1, query: { space: defaultSpace }, applied: 1 } as FindFinished;
  const answers: unknown[] = [];
  const scans = new HistoryScans(cluster.host(leader), leader.process.clock);
  scans.answer(request, (found) => answers.push(found));
  await cluster.until(() => answers.length > 0, 'the scan ends');
  t.deepEqual(answers, [undefined]);
});
