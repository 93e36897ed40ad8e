import test from 'ava';
import { Prng } from '../../../../test/prng.ts';
import type { GroupId, NodeId, PartitionId } from '../../../base/ids.ts';
import type { PartitionLoad } from '../balance.ts';
import { nextLeaderMove } from '../plan-leaders.ts';
import { nextMove } from '../plan-replica-moves.ts';
import { type NodeUse, splitCandidates } from '../plan-splits.ts';
import { PlannedCluster } from './testing-placement.ts';

const mib = 1_024 * 1_024;

/** The first load is that of partition 1. */
function loadsOf(...loads: Partial<PartitionLoad>[]): Map<PartitionId, PartitionLoad> {
  return new Map(
    loads.map((load, at) => [(at + 1) as PartitionId, { bytes: 0, cpuShare: 0, ...load }]),
  );
}

function times<Item>(count: number, item: Item): Item[] {
  return Array.from({ length: count }, () => item);
}

/** A cluster that has begun with three nodes, and is balanced for these loads. */
function grown(nodes: number, loads: ReadonlyMap<PartitionId, PartitionLoad>) {
  const cluster = new PlannedCluster(['', '', ''], loads.size, 3);
  const { map, alive } = cluster;
  while (alive.size < nodes) cluster.join();
  cluster.loads = loads;
  cluster.settle();
  const leaders = new Map<GroupId, NodeId>(
    map.placements().map(({ group, replicas }) => [group, replicas[0]?.node as NodeId]),
  );
  for (let moves = 0; moves < 100; moves += 1) {
    const next = nextLeaderMove(map, leaders, { reachable: alive, loads });
    if (next !== undefined) leaders.set(next.group, map.nodeOf(next.group, next.to) as NodeId);
  }
  const sums = (
    field: 'bytes' | 'cpuShare',
    has: (partition: PartitionId, node: NodeId) => boolean,
  ): number[] =>
    [...alive].map((node) =>
      [...loads].reduce(
        (sum, [partition, load]) => sum + (has(partition, node) ? load[field] : 0),
        0,
      ),
    );
  return {
    cluster,
    leaders,
    held: (field: 'bytes' | 'cpuShare') =>
      sums(
        field,
        (partition, node) =>
          map.placement(partition)?.replicas.some((each) => each.node === node) === true,
      ),
    led: () => sums('cpuShare', (partition, node) => leaders.get(partition) === node),
  };
}

test('busy partitions and large ones each spread over all nodes, however many others there are [6.6]', (t) => {
  const { held, led } = grown(
    6,
    loadsOf(...times(6, { cpuShare: 0.25 }), ...times(4, { bytes: 100 * mib }), ...times(16, {})),
  );
  t.deepEqual(held('cpuShare'), times(6, 0.75));
  t.deepEqual(held('bytes'), times(6, 200 * mib));
  t.deepEqual(led(), times(6, 0.25));
});

test('each of nine nodes leads one of nine busy partitions, although some share none [6.6]', (t) => {
  t.deepEqual(grown(9, loadsOf(...times(9, { cpuShare: 0.25 }))).led(), times(9, 0.25));
});

test('a balanced cluster comes to rest although its measurements vary by 8% [6.6]', (t) => {
  const shares = [...times(6, 0.25), ...times(6, 0.125)];
  const { cluster, leaders } = grown(9, loadsOf(...shares.map((cpuShare) => ({ cpuShare }))));
  const random = new Prng(1, 'noise');
  for (let round = 0; round < 200; round += 1) {
    const loads = loadsOf(
      ...shares.map((share) => ({ cpuShare: (share * random.between(92, 108)) / 100 })),
    );
    cluster.loads = loads;
    cluster.settle();
    const next = nextLeaderMove(cluster.map, leaders, { reachable: cluster.alive, loads });
    if (next !== undefined)
      leaders.set(next.group, cluster.map.nodeOf(next.group, next.to) as NodeId);
    // At first, noise can trigger a move that was just not worth it.
    if (round < 50) cluster.moves = 0;
    else t.deepEqual([cluster.moves, next], [0, undefined]);
  }
});

test('nothing moves for balance until the loads are known', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 8, 3);
  cluster.join();
  t.is(nextMove(cluster.map, cluster.alive, undefined, 'unknown'), undefined);
  t.like(nextMove(cluster.map, cluster.alive), { add: 4 });
});

/** What a cluster of this size wants for these loads: partition, percent, and what else is true. */
function wishes(
  nodes: number,
  use: Partial<NodeUse>,
  ...loads: Partial<PartitionLoad>[]
): string[] {
  const { map, alive } = new PlannedCluster(times(nodes, ''), loads.length, 3);
  const usual = { busyShare: 0, memoryUsedBytes: 0, memoryLimitBytes: 16_000 * mib };
  // The last node has room.
  const uses = new Map([...alive].map((node) => [node, { ...usual, ...use }]));
  if (nodes > 1) uses.set(nodes as NodeId, { ...usual, ...use, busyShare: 0 });
  return splitCandidates(map, loadsOf(...loads), uses).map(
    ({ partition, percent, byLoad, isUseful, isUrgent, blocker, keepsTagsWhole }) =>
      [
        partition,
        `${percent}%`,
        byLoad ? 'busy' : 'large',
        isUseful && 'useful',
        isUrgent && 'urgent',
        blocker && 'blocked',
        keepsTagsWhole && 'whole tags',
      ]
        .filter(Boolean)
        .join(' '),
  );
}

test('a busy partition splits until each node can lead an equal part, and no further [6.6]', (t) => {
  const busy = { busyShare: 0.65 };
  t.deepEqual(wishes(5, busy, { cpuShare: 0.75 }), ['1 40% busy useful']);
  t.deepEqual(wishes(4, busy, { cpuShare: 0.525 }, { cpuShare: 0.225 }), [
    '1 33% busy useful',
    '2 20% busy',
  ]);
  t.deepEqual(wishes(4, { busyShare: 0.5 }, { cpuShare: 0.75 }), []);
  t.deepEqual(wishes(4, busy, { cpuShare: 0.01 }), []);
  t.deepEqual(wishes(9, busy, ...times(9, { cpuShare: 0.25 })), []);
  t.is(wishes(9, busy, ...times(6, { cpuShare: 0.25 }))[0], '1 33% busy useful');
});

test('splits for load end at eight for each node, so that a new node always allows more [6.6]', (t) => {
  const isBlocked = (nodes: number, split = {}): boolean => {
    const { map, alive } = new PlannedCluster(times(nodes, ''), 1, 3);
    const use = { busyShare: 1, memoryUsedBytes: 0, memoryLimitBytes: 0 };
    const uses = new Map([...alive].map((node) => [node, use]));
    Object.defineProperty(map.lineage, 'splits', { value: times(24, split) });
    return splitCandidates(map, loadsOf({ cpuShare: 0.75 }), uses)[0]?.blocker !== undefined;
  };
  t.deepEqual([isBlocked(3), isBlocked(4)], [true, false]);
  t.false(isBlocked(3, { requestId: 'by hand' }), 'splits by hand do not count');
});

test('a busy partition does not split if no node has room [6.6]', (t) => {
  const { map, alive } = new PlannedCluster(times(4, ''), 1, 3);
  const use = { busyShare: 1, memoryUsedBytes: 0, memoryLimitBytes: 0 };
  const uses = new Map([...alive].map((node) => [node, use]));
  t.like(splitCandidates(map, loadsOf({ cpuShare: 0.75 }), uses), [{ isUseful: false }]);
});

test('a busy partition keeps its tags whole if each node has all data [6.6]', (t) => {
  const busy = { busyShare: 0.65 };
  t.deepEqual(wishes(3, busy, { cpuShare: 0.75 }), ['1 33% busy useful whole tags']);
});

test('starved nodes find out whether a partition can split, although it does little [6.6]', (t) => {
  t.deepEqual(wishes(4, { busyShare: 0.75 }, { cpuShare: 0.025 }), ['1 50% busy urgent']);
});

test('a single overloaded node does not split, but finds out whether more nodes would help [6.6]', (t) => {
  t.deepEqual(wishes(1, { busyShare: 0.95 }, { cpuShare: 0.75 }), ['1 20% busy urgent whole tags']);
});

test('a large partition splits, sooner with little memory or with nodes that could share it [6.6]', (t) => {
  t.deepEqual(wishes(1, {}, { bytes: 300 * mib }), ['1 50% large useful']);
  t.deepEqual(wishes(3, {}, { bytes: 100 * mib }), []);
  t.deepEqual(wishes(5, {}, { bytes: 100 * mib }), ['1 50% large useful']);
  const small = { memoryLimitBytes: 1_000 * mib };
  t.deepEqual(wishes(3, small, { bytes: 100 * mib }), ['1 50% large useful']);
  t.deepEqual(wishes(3, { ...small, memoryUsedBytes: 950 * mib }, { bytes: 800 * mib }), [
    '1 50% large useful urgent blocked',
  ]);
  t.deepEqual(wishes(3, {}, ...times(64, { bytes: 300 * mib })), []);
});
