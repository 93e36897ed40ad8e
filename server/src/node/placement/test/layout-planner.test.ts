import { fieldPaths } from '@tuplet/proto';
import test from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import type { NodeId, PartitionId, Slot, SpaceId } from '../../../base/ids.ts';
import { ChangingCluster } from '../../../core/cluster/test/testing-changes.ts';
import { PlannedCluster } from '../../../core/cluster/test/testing-placement.ts';
import { LayoutPlanner } from '../layout-planner.ts';
import type { LoadWatch } from '../load-watch.ts';

const gib = 1_024 ** 3;

/** Watches a large partition without a cut for two minutes. Returns at which seconds it was asked and reported. */
async function watchLarge(
  memoryUsedBytes: number,
): Promise<Record<'asked' | 'reported', number[]>> {
  const cluster = new PlannedCluster([''], 1, 1);
  const clock = new HandClock();
  const seen = { asked: [] as number[], reported: [] as number[] };
  let second = 0;
  const planner = new LayoutPlanner({
    clock,
    cluster: cluster.map,
    planSplit: async () => {
      seen.asked.push(second);
      return { kind: 'plan-split', cut: undefined, text: 'its tag has no key' };
    },
    change: (command, answer) => answer(cluster.apply(command)),
    onPlanned: () => undefined,
    onBlocked: () => seen.reported.push(second),
  });
  const watch = {
    loads: new Map([[1 as PartitionId, { bytes: gib, cpuShare: 0 }]]),
    nodes: new Map([[1 as NodeId, { busyShare: 0, memoryUsedBytes, memoryLimitBytes: 10 * gib }]]),
  } as Partial<LoadWatch> as LoadWatch;
  for (; second < 120; second += 2) {
    await planner.poll(watch);
    clock.advance(2_000);
  }
  return seen;
}

test('a large partition that cannot split is scanned only once a minute', async (t) => {
  t.deepEqual(await watchLarge(2 * gib), { asked: [0, 60], reported: [] });
});

test('it is reported every few seconds when memory gets short [6.6]', async (t) => {
  const { asked, reported } = await watchLarge(8 * gib);
  t.deepEqual(reported.slice(0, 3), [0, 8, 16]);
  t.deepEqual(asked, reported);
});

test('a wall clock that jumps ahead does not undo a split early [6.6]', (t) => {
  const cluster = new ChangingCluster();
  const child = cluster.split(1, 2_000, 'by hand');
  const clock = new HandClock();
  const planner = new LayoutPlanner({
    clock: Object.assign(clock, { wallMs: () => Number.MAX_SAFE_INTEGER }),
    cluster: cluster.map,
    planSplit: async () => undefined,
    change: (command, answer) => answer(cluster.apply(command)),
    onPlanned: () => undefined,
    onBlocked: () => undefined,
  });
  const idle = { bytes: 0, cpuShare: 0, isSmall: true };
  const loads = new Map(cluster.map.lineage.partitions.map((each) => [each, idle]));
  const watch = { loads, nodes: new Map() } as Partial<LoadWatch> as LoadWatch;
  planner.merge(watch);
  t.is(cluster.map.pendingChange?.child, undefined);
  clock.advance(3_600_000);
  planner.merge(watch);
  t.is(cluster.map.pendingChange?.child, child);
});

/** Whether a busy partition splits, if its leader finds a cut at this hash. Only one node is busy. */
async function splitsAt(hash: number, nodeCount: number): Promise<boolean> {
  const cluster = new PlannedCluster(Array<string>(nodeCount).fill(''), 1, 3);
  const key = hash === 0 ? [] : fieldPaths.slice(1, 2);
  const tags = [{ space: 1 as SpaceId, slot: 0 as Slot, tags: ['job'], key, hash }];
  const planner = new LayoutPlanner({
    clock: new HandClock(),
    cluster: cluster.map,
    planSplit: async () => ({ kind: 'plan-split', cut: { slot: 0 as Slot, tags }, text: '' }),
    change: (command, answer) => answer(cluster.apply(command)),
    onPlanned: () => undefined,
    onBlocked: () => undefined,
  });
  const busy = cluster.map.placement(1 as PartitionId)?.replicas[0]?.node;
  const memory = { memoryUsedBytes: 0, memoryLimitBytes: gib };
  await planner.poll({
    expect: () => undefined,
    loads: new Map([[1 as PartitionId, { bytes: 0, cpuShare: 0.6 }]]),
    nodes: new Map(
      [...cluster.alive].map((id) => [id, { ...memory, busyShare: id === busy ? 0.8 : 0.2 }]),
    ),
  } as Partial<LoadWatch> as LoadWatch);
  return cluster.map.pendingChange !== undefined;
}

test('on three nodes, a busy partition splits between tags, but not between keys [6.6]', async (t) => {
  t.true(await splitsAt(0, 3));
  t.false(await splitsAt(100, 3));
  t.true(await splitsAt(100, 4));
});
