import { fieldPaths } from '@tuplet/proto';
import test from 'ava';
import { present } from '../../../base/assert.ts';
import {
  idIn,
  type PartitionId,
  type Slot,
  type SpaceId,
  type TupleId,
} from '../../../base/ids.ts';
import type { Cut } from '../../../schema/gen/map.ts';
import type { PartitionLoad } from '../balance.ts';
import { mergeCandidates } from '../plan-merges.ts';
import { ChangingCluster } from './testing-changes.ts';

const hourMs = 3_600_000;

/** A cluster that has begun with one partition. */
class Changing extends ChangingCluster {
  /** The children that should merge after so many ms, if partition 2 has this load. */
  due(afterMs: number, load: Partial<PartitionLoad> = {}, busyShare = 0): number[] {
    const { partitions } = this.map.lineage;
    const idle = { bytes: 0, cpuShare: 0, isSmall: true };
    const loads = new Map(
      partitions.map((each) => [each, each === 2 ? { ...idle, ...load } : idle]),
    );
    const nodes = new Map([[1, { busyShare, memoryUsedBytes: 0, memoryLimitBytes: 0 }]]);
    return mergeCandidates(this.map, loads, nodes, () => afterMs).map(({ split }) => split.child);
  }
}

test('a merge undoes only a split whose tuples the parent would then have [6.6]', (t) => {
  const cluster = new Changing();
  const upper = cluster.split(1, 3_000);
  const middle = cluster.split(1, 2_000);
  const grandchild = cluster.split(middle, 2_500);
  const order = [upper, middle, grandchild, upper, middle, upper];
  t.deepEqual(
    order.map((child) => cluster.merge(child)),
    [false, false, true, false, true, true],
  );
  t.deepEqual(cluster.map.lineage.partitions, [1]);
});

/** A cut between the keys of a tag in slot 4,000. With the hash 0, it moves the whole tag. */
function keyCut(hash: number, tag = 'job'): Cut {
  const key = hash === 0 ? [] : fieldPaths.slice(1, 2);
  const moved = { space: 1 as SpaceId, slot: 4_000 as Slot, tags: [tag], key, hash };
  return { slot: 0 as Slot, tags: [moved] };
}

// Otherwise the merge of `upper` would be allowed, and some of its tuples would then be routed to an empty partition.
test('a partition cannot split off slots or keys that an earlier split has moved [6.6]', (t) => {
  const cluster = new Changing();
  const upper = cluster.split(1, 3_000);
  t.is(cluster.trySplit(1, keyCut(100)), undefined);
  t.is(cluster.trySplit(1, { slot: 3_500 as Slot }), undefined);
  t.is(cluster.trySplit(upper, { slot: 2_000 as Slot }), undefined);
  t.not(cluster.trySplit(upper, keyCut(100)), undefined);
});

test('a child with some keys of a tag can only split between these keys [6.6]', (t) => {
  const cluster = new Changing();
  const child = present(cluster.trySplit(1, keyCut(100)), 'the tag splits');
  const wrong = [keyCut(200, 'other'), { slot: 4_000 as Slot }];
  for (const cut of wrong) t.is(cluster.trySplit(child, cut), undefined);
  t.is(cluster.trySplit(1, keyCut(200)), undefined);
  t.not(cluster.trySplit(child, keyCut(200)), undefined);
  t.not(cluster.trySplit(1, keyCut(50)), undefined);
});

test('a tag that has moved splits only in its new partition, and these splits are undone first [6.6]', (t) => {
  const cluster = new Changing();
  const child = present(cluster.trySplit(1, keyCut(0)), 'the tag moves');
  for (const hash of [0, 100]) t.is(cluster.trySplit(1, keyCut(hash)), undefined);
  const grandchild = present(cluster.trySplit(child, keyCut(100)), 'the tag splits');
  const upper = cluster.split(1, 3_000);
  t.deepEqual(
    [child, grandchild, child, upper, child].map((each) => cluster.merge(each)),
    [false, true, false, true, true],
  );
});

test('a number is free only when its closed partition is removed, and then has new replicas [6.6]', (t) => {
  const cluster = new Changing();
  const { map } = cluster;
  const replicasOf = (partition: PartitionId): number[] =>
    map.placement(partition)?.replicas.map(({ replica }) => replica) ?? [];
  const partition = cluster.split(1, 3_000);
  const before = replicasOf(partition);
  cluster.merge(partition);
  t.is(cluster.split(1, 3_000), 3 as PartitionId);
  cluster.remove(partition);
  t.is(cluster.split(1, 2_000), partition);
  t.true(Math.min(...replicasOf(partition)) > Math.max(...before));
});

test('an id from before a merge can be in any partition, and a newer one only in its writer [6.17]', (t) => {
  const cluster = new Changing();
  const partition = cluster.split(1, 3_000);
  cluster.merge(partition);
  cluster.remove(partition);
  cluster.split(1, 2_000);
  const holders = (counter: number): unknown =>
    cluster.map.lineage.holdersOfTuple(idIn(partition, counter) as TupleId)?.toSorted();
  t.deepEqual([holders(150), holders(350)], [[1, 2], [2]]);
});

test('a child merges only if it is small, cold and not new [6.6]', (t) => {
  const cluster = new Changing();
  cluster.split(1, 3_000);
  t.deepEqual(cluster.due(60_000), [2]);
  t.deepEqual(cluster.due(10_000), []);
  t.deepEqual(cluster.due(60_000, { isSmall: false }), []);
  t.deepEqual(cluster.due(60_000, { cpuShare: 0.025 }), []);
});

test('a child that gets little done because its nodes are starved is not cold [6.6]', (t) => {
  const cluster = new Changing();
  cluster.split(1, 3_000);
  t.deepEqual(cluster.due(60_000, { cpuShare: 0.0075 }, 0.2), [2]);
  t.deepEqual(cluster.due(60_000, { cpuShare: 0.0075 }, 1), []);
  t.deepEqual(cluster.due(60_000, { cpuShare: 0 }, 1), [2]);
});

test('a split by hand stays for an hour [6.6]', (t) => {
  const cluster = new Changing();
  cluster.split(1, 3_000, 'by hand');
  t.deepEqual([cluster.due(hourMs - 1), cluster.due(hourMs)], [[], [2]]);
});
