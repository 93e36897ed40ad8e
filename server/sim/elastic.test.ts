/**
 * Days in the life of a cluster, in virtual time. The map, the measurements and the planners are real. The load is a model,
 * because simulated nodes need no CPU: each node can lead a fixed amount of work, and following costs a fifth of that.
 * Leaderships move, but replicas do not.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fieldPaths, initialPartitionOf, limits } from '@tuplet/proto';
import test from 'ava';
import { present } from '../src/base/assert.ts';
import type {
  GroupId,
  LogIndex,
  NodeId,
  PartitionId,
  Slot,
  SpaceId,
  Term,
} from '../src/base/ids.ts';
import { nextLeaderMove } from '../src/core/cluster/plan-leaders.ts';
import { PlannedCluster } from '../src/core/cluster/test/testing-placement.ts';
import { LayoutPlanner } from '../src/node/placement/layout-planner.ts';
import { LoadWatch } from '../src/node/placement/load-watch.ts';
import type { NodeStatus, PlanSplit } from '../src/schema/gen/coordination.ts';
import type { Cut, MapCommand } from '../src/schema/gen/map.ts';
import { Prng } from '../test/prng.ts';
import { HandClock } from '../test/router/bench.ts';

/** How many tuples a leader can change in a second. */
const capacityPerS = 10_000;
const followerShare = 0.2;
const roundMs = 2_000;
const closedMs = 600_000;
const hashes = 2 ** 32;

class Life {
  readonly cluster = new PlannedCluster(['', '', '', ''], 4, 3);
  /** Number of splits and merges so far. */
  changes = 0;
  /** The queue with the load, and its work in a second. */
  #queue = { space: 0 as SpaceId, workPerS: 0 };
  readonly #clock = new HandClock();
  readonly #random = new Prng(1, 'elastic');
  readonly #leaders = new Map<GroupId, NodeId>(
    this.cluster.map
      .placements()
      .map(({ group, replicas }) => [group, replicas[0]?.node as NodeId]),
  );
  /** How long each partition has kept its leader busy. */
  readonly #ledMs = new Map<PartitionId, number>();
  readonly #busyMs = new Map<NodeId, number>();
  readonly #watch: LoadWatch;

  constructor() {
    const { map, alive } = this.cluster;
    const common = { clock: this.#clock, cluster: map };
    const planner = new LayoutPlanner({
      ...common,
      planSplit: async (request) => ({ kind: 'plan-split', cut: this.#cut(request), text: '' }),
      change: (command, answer) => answer(this.#apply(command)),
      onPlanned: () => undefined,
      onBlocked: () => undefined,
    });
    this.#watch = new LoadWatch({
      ...common,
      isOn: () => true,
      reachable: () => alive,
      statusOf: (node, answer) => answer(this.#status(node)),
      onRound: () => void planner.poll(this.#watch),
    });
  }

  get partitions(): number {
    return this.cluster.map.lineage.partitions.length;
  }

  /** Whether the queue with the load has split. */
  get hasSplit(): boolean {
    return this.#ranges().size > 1;
  }

  /** Moves the load to the queue of a new space. */
  begin(name: string, workPerS: number): void {
    const { settings } = present(this.cluster.map.space('default'), 'each cluster has it');
    this.#apply({ kind: 'create-space', name, settings });
    this.#queue = { space: present(this.cluster.map.space(name), 'it exists').id, workPerS };
  }

  setLoad(workPerS: number): void {
    this.#queue.workPerS = workPerS;
  }

  /** Drops the space with the load. */
  drop(name: string): void {
    this.#apply({ kind: 'drop-space', name });
    this.#apply({ kind: 'forget-space', space: this.#queue.space });
  }

  async pass(seconds: number): Promise<void> {
    const { map, alive } = this.cluster;
    for (let ms = 0; ms < 1_000 * seconds; ms += roundMs) {
      this.#runQueue();
      this.#clock.advance(roundMs);
      await nextTurn();
      this.#finishChange();
      const next = nextLeaderMove(map, this.#leaders, {
        reachable: alive,
        loads: this.#watch.loads,
      });
      if (next) this.#leaders.set(next.group, map.nodeOf(next.group, next.to) as NodeId);
    }
  }

  /** The load varies by a fifth from round to round. */
  #runQueue(): void {
    const workPerS = this.#queue.workPerS * (0.8 + this.#random.below(400) / 1_000);
    const shares = new Map([...this.cluster.alive].map((node) => [node, 0]));
    for (const [partition, [from, to]] of this.#ranges()) {
      const perS = (workPerS * (to - from)) / hashes;
      this.#ledMs.set(
        partition,
        (this.#ledMs.get(partition) ?? 0) + (perS * roundMs) / capacityPerS,
      );
      for (const { node } of this.cluster.map.placement(partition)?.replicas ?? []) {
        const cost = this.#leaders.get(partition) === node ? 1 : followerShare;
        shares.set(node, (shares.get(node) ?? 0) + (cost * perS) / capacityPerS);
      }
    }
    for (const [node, share] of shares)
      this.#busyMs.set(node, (this.#busyMs.get(node) ?? 0) + Math.min(1, share) * roundMs);
  }

  /** The slot of the queue's tag. Spaces take turns among the initial partitions. */
  get #slot(): Slot {
    return (((this.#queue.space % 4) * limits.slotCount) / 4) as Slot;
  }

  /** The hashes of the queue's keys in each partition. */
  #ranges(): Map<PartitionId, readonly [number, number]> {
    const { space } = this.#queue;
    const ranges = new Map<PartitionId, readonly [number, number]>();
    ranges.set(initialPartitionOf(this.#slot, 4) as PartitionId, [0, hashes]);
    for (const { parent, child, cut } of this.cluster.map.lineage.splits) {
      const [from = 0, to = 0] = ranges.get(parent) ?? [];
      const [moved] = cut.tags ?? [];
      if (moved?.space !== space) continue;
      ranges.set(parent, [from, moved.hash]).set(child, [moved.hash, to]);
    }
    return ranges;
  }

  #cut({ partition, percent }: Omit<PlanSplit, 'kind'>): Cut | undefined {
    const [from, to] = this.#ranges().get(partition) ?? [];
    if (from === undefined || to === undefined) return undefined;
    const hash = Math.floor(to - ((to - from) * percent) / 100);
    const keys = { space: this.#queue.space, tags: ['job'], key: fieldPaths.slice(1, 2), hash };
    return { slot: 0 as Slot, tags: [{ ...keys, slot: this.#slot }] };
  }

  #status(node: NodeId): NodeStatus {
    const groups = this.cluster.map.lineage.partitions
      .filter((group) => this.#leaders.get(group) === node)
      .map((group) => ({
        group,
        term: 1,
        bytes: 1_000,
        isSmall: true,
        busyMs: this.#ledMs.get(group),
      }));
    const health = { busyMs: this.#busyMs.get(node) ?? 0, memoryUsedBytes: 0, memoryLimitBytes: 0 };
    return { groups, health } as unknown as NodeStatus;
  }

  /** Does what the partitions would do. */
  #finishChange(): void {
    const { pendingChange: pending, lineage } = this.cluster.map;
    for (const { split, layout, timestampMs, removal } of lineage.merges)
      if (removal === undefined && this.#clock.wallMs() >= timestampMs + closedMs)
        this.#apply({ kind: 'remove-partition', partition: split.child, layout, term: 1 as Term });
    if (pending === undefined) return;
    const { attempt, parent, child, cut } = pending;
    const layout = lineage.layout + 1;
    const index = (100 * layout) as LogIndex;
    const entry = { layout, counter: index, revision: index };
    const undone = lineage.splits.find((each) => each.child === child);
    const merge = undone && { ...entry, split: undone, timestampMs: this.cluster.map.timestampMs };
    const split = cut && { ...entry, parent, child, cut, index };
    this.#apply({ kind: 'end-change', attempt, split, merge });
    this.#leaders.set(child, this.#leaders.get(parent) as NodeId);
    this.#ledMs.delete(child);
    this.changes += 1;
  }

  #apply(command: MapCommand): ReturnType<PlannedCluster['apply']> {
    return this.cluster.apply(command, this.#clock.wallMs());
  }
}

test('each of 300 spikes splits its queue within 30 s, and leaves no partitions [6.6]', async (t) => {
  const life = new Life();
  let most = 0;
  for (let spike = 1; spike <= 300; spike += 1) {
    const name = `spike-${spike}`;
    life.begin(name, 1.5 * capacityPerS);
    await life.pass(30);
    t.true(life.hasSplit, name);
    await life.pass(30);
    life.setLoad(0);
    const isKept = spike % 4 === 0;
    if (!isKept) life.drop(name);
    await life.pass(isKept ? 400 : 20);
    most = Math.max(most, life.partitions);
  }
  t.is(most, 4);
});

for (const load of [0.01, 0.55, 0.6, 0.7, 1, 1.5, 2, 5])
  test(`a steady load of ${load} nodes keeps its layout, also after a spike [6.6]`, async (t) => {
    const life = new Life();
    life.begin('queue', 2 * capacityPerS);
    await life.pass(60);
    life.setLoad(load * capacityPerS);
    await life.pass(1_200);
    const { changes } = life;
    await life.pass(3_600);
    t.is(life.changes, changes);
  });
