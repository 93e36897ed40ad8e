/**
 * Numbers of partitions are reused (M8). So a node that catches up can be asked for several
 * replicas with the same number at once: by two splits, or by a split and by its map.
 */

import { limits } from '@tuplet/proto';
import test from 'ava';
import { HostCluster } from '../../../../sim/host-cluster.ts';
import { present } from '../../../base/assert.ts';
import { DiskError } from '../../../base/environment.ts';
import type { LogIndex, PartitionId, Slot, Term, TimestampMs } from '../../../base/ids.ts';
import { childReplica } from '../../../core/cluster/placement-table.ts';
import type { Merge } from '../../../schema/gen/map.ts';
import type { PartitionHost } from '../partition-host.ts';

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;
const child = 3 as PartitionId;
const voters = [1, 2, 3];
const removal = { nextReplica: 300, nextTerm: 1_000 as Term };

/** Node 3's replicas of the first partition with the child's number, and of the second. */
const firstReplica = childReplica(2, undefined);
const secondReplica = childReplica(2, removal);

/** Splits a partition on the nodes that run. Returns what the map would keep of the child after its removal. */
async function split(cluster: HostCluster, parent: PartitionId, earlier?: Merge): Promise<Merge> {
  const host = cluster.host(await cluster.leaderOf(parent));
  const cut = { slot: (limits.slotCount * (parent === p1 ? 0.25 : 0.75)) as Slot };
  const layout = (earlier?.layout ?? 0) + 1;
  const attempt = layout as LogIndex;
  host.changeLayout(parent, { kind: 'split', attempt, child, cut, voters, layout, earlier });
  const birth = () =>
    host.hasReplica(child) ? host.stateOfPartition(child).family.birth : undefined;
  await cluster.until(() => birth()?.parent === parent, 'the child exists');
  const born = present(birth(), 'the child knows its split');
  const { counter, revision } = born;
  const timestampMs = 0 as TimestampMs;
  return { split: born, layout: layout + 1, counter, revision, timestampMs, removal };
}

/** A cluster whose node 3 is down. Node 1 leads both partitions. */
async function withoutNode3(seed: number): Promise<HostCluster> {
  const cluster = await HostCluster.start({ seed });
  await cluster.agree(p1);
  await cluster.agree(p2);
  for (const partition of [p1, p2]) {
    cluster.host(await cluster.leaderOf(partition)).handOver(partition, 1);
    await cluster.leaderOf(partition, [cluster.node(1)]);
  }
  cluster.node(3).crash(false);
  return cluster;
}

/** Starts node 3, and lets it catch up in both partitions at the same moment. */
async function restartNode3(cluster: HostCluster): Promise<PartitionHost> {
  const node = cluster.node(3);
  for (const partition of [p1, p2]) cluster.blockAppends(partition, 3);
  await cluster.boot(node);
  await cluster.until(() => cluster.host(node).hasReplica(p2), 'node 3 runs its partitions');
  for (const partition of [p1, p2]) {
    cluster.place(partition, 3, node);
    // A read makes the leader send heartbeats at once.
    cluster.host(cluster.node(1)).readIndex(partition, () => undefined);
  }
  return cluster.host(node);
}

for (const seed of [1, 2, 3, 4, 5, 6]) {
  test(`a node that has missed two splits with the same child keeps the later child (seed ${seed})`, async (t) => {
    const cluster = await withoutNode3(seed);
    await split(cluster, p2, await split(cluster, p1));
    const host = await restartNode3(cluster);
    await cluster.run(3_000);
    t.deepEqual(cluster.fatal, []);
    t.is(host.replicaOf(child)?.id, secondReplica);
    t.is(host.stateOfPartition(child).family.birth?.parent, p2);
  });
}

const namedByMap = { 'the same': firstReplica, 'a later': secondReplica };

for (const [which, replica] of Object.entries(namedByMap)) {
  for (const waitMs of [0, 0.5, 1, 2, 4]) {
    test(`the map can name ${which} replica of a child ${waitMs} ms after its split began`, async (t) => {
      const cluster = await withoutNode3(1);
      const { index } = (await split(cluster, p1)).split;
      const host = await restartNode3(cluster);
      await cluster.until(() => host.countersOf(p1).applied >= index, 'the split begins');
      await cluster.run(waitMs);
      void host.replicas.create(child, replica);
      await cluster.run(3_000);
      t.deepEqual(cluster.fatal, []);
      t.is(host.replicaOf(child)?.id, replica);
      t.is(host.partitions().length, 3, 'the node runs the child only once');
    });
  }
}

test('a map that lags cannot bring back a removed replica, or an earlier one', async (t) => {
  const cluster = await HostCluster.start();
  const host = cluster.host(cluster.node(3));
  void host.replicas.create(child, secondReplica);
  await cluster.run(100);
  void host.replicas.remove(child);
  const created = [secondReplica, firstReplica].map((each) => host.replicas.create(child, each));
  await cluster.run(100);
  t.deepEqual(cluster.fatal, []);
  t.deepEqual(await Promise.all(created), [false, false]);
  t.false(host.hasReplica(child));
});

test('a node ends if it cannot delete the snapshots of a removed replica', async (t) => {
  const cluster = await HostCluster.start({ nodes: 1 });
  const node = cluster.node(1);
  const host = cluster.host(node);
  void host.stateOf(p2);
  await cluster.run(1_000);
  node.disk.remove = () => Promise.reject(new DiskError('io', 'cannot delete'));
  void host.replicas.remove(p2);
  await cluster.run(1_000);
  t.deepEqual(cluster.fatal, ['node 1: cannot delete']);
});
