import test from 'ava';
import { present } from '../../../base/assert.ts';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type Slot,
  type Term,
  type TimestampMs,
  type TupleId,
} from '../../../base/ids.ts';
import type { PartitionLoad } from '../balance.ts';
import { mergeCandidates } from '../plan-merges.ts';
import { PlannedCluster } from './testing-placement.ts';

const hourMs = 3_600_000;

/** A cluster that has begun with one partition. */
class Changing extends PlannedCluster {
  constructor() {
    super(['', '', ''], 1, 3);
  }

  /** Returns the child. */
  split(parent: number, slot: number, requestId?: string): PartitionId {
    const begun = { parent: parent as PartitionId, cut: { slot: slot as Slot } };
    this.apply({ kind: 'begin-split', ...begun, requestId });
    const { attempt, child } = present(this.map.pendingChange, 'the split begins');
    const layout = this.map.lineage.layout + 1;
    const index = (100 * layout) as LogIndex;
    const split = { ...begun, child, index, counter: index, revision: index, layout };
    this.apply({ kind: 'end-change', attempt, split });
    return child;
  }

  /** Returns false if the map rejects it. */
  merge(child: PartitionId): boolean {
    this.apply({ kind: 'begin-merge', child });
    const { pendingChange, lineage } = this.map;
    const split = lineage.splits.find((each) => each.child === child);
    if (pendingChange === undefined || split === undefined) return false;
    const layout = lineage.layout + 1;
    const counter = 100 * layout;
    const entry = { timestampMs: 1 as TimestampMs, revision: counter as LogIndex };
    const merge = { split, layout, counter, ...entry };
    this.apply({ kind: 'end-change', attempt: pendingChange.attempt, split: undefined, merge });
    return true;
  }

  /** The children that should merge after so many ms, if partition 2 has this load. */
  due(afterMs: number, load: Partial<PartitionLoad> = {}, busyShare = 0): number[] {
    const { splits, partitions } = this.map.lineage;
    const idle = { bytes: 0, workPerS: 0, isSmall: true };
    const loads = new Map(
      partitions.map((each) => [each, each === 2 ? { ...idle, ...load } : idle]),
    );
    const nowMs = (splits[0]?.publishedAtMs ?? 0) + afterMs;
    const nodes = new Map([[1, { busyShare, memoryUsedBytes: 0, memoryLimitBytes: 0 }]]);
    return mergeCandidates(this.map, loads, nodes, nowMs).map(({ split }) => split.child);
  }
}

test('a merge undoes only a split whose tuples the parent would then have [6.26]', (t) => {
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

test('a number is free only when its closed partition is removed, and then has new replicas [6.26]', (t) => {
  const cluster = new Changing();
  const { map } = cluster;
  const replicasOf = (partition: PartitionId): number[] =>
    map.placement(partition)?.replicas.map(({ replica }) => replica) ?? [];
  const partition = cluster.split(1, 3_000);
  const before = replicasOf(partition);
  cluster.merge(partition);
  t.is(cluster.split(1, 3_000), 3 as PartitionId);
  cluster.apply({ kind: 'remove-partition', partition, layout: 2, term: 7 as Term });
  t.is(cluster.split(1, 2_000), partition);
  t.true(Math.min(...replicasOf(partition)) > Math.max(...before));
});

test('an id from before a merge can be in any partition, and a newer one only in its writer [6.17]', (t) => {
  const cluster = new Changing();
  const partition = cluster.split(1, 3_000);
  cluster.merge(partition);
  cluster.apply({ kind: 'remove-partition', partition, layout: 2, term: 7 as Term });
  cluster.split(1, 2_000);
  const holders = (counter: number): unknown =>
    cluster.map.lineage.holdersOfTuple(idIn(partition, counter) as TupleId)?.toSorted();
  t.deepEqual([holders(150), holders(350)], [[1, 2], [2]]);
});

test('a child merges only if it is small, cold and not new [6.26]', (t) => {
  const cluster = new Changing();
  cluster.split(1, 3_000);
  t.deepEqual(cluster.due(60_000), [2]);
  t.deepEqual(cluster.due(10_000), []);
  t.deepEqual(cluster.due(60_000, { isSmall: false }), []);
  t.deepEqual(cluster.due(60_000, { workPerS: 100 }), []);
});

test('a child that gets little done because its nodes are starved is not cold [6.26]', (t) => {
  const cluster = new Changing();
  cluster.split(1, 3_000);
  t.deepEqual(cluster.due(60_000, { workPerS: 30 }, 0.2), [2]);
  t.deepEqual(cluster.due(60_000, { workPerS: 30 }, 1), []);
  t.deepEqual(cluster.due(60_000, { workPerS: 0 }, 1), [2]);
});

test('a split by hand stays for an hour [6.26]', (t) => {
  const cluster = new Changing();
  cluster.split(1, 3_000, 'by hand');
  t.deepEqual([cluster.due(hourMs - 1), cluster.due(hourMs)], [[], [2]]);
});
