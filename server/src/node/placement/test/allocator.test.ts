import test from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import type { GroupId, NodeId, PartitionId, Term } from '../../../base/ids.ts';
import { isMoving, mapGroup } from '../../../core/cluster/placement-table.ts';
import type { LeaderMove } from '../../../core/cluster/plan-leaders.ts';
import { descriptionOf, PlannedCluster } from '../../../core/cluster/test/testing-placement.ts';
import type { MapCommand } from '../../../schema/gen/map.ts';
import { Allocator } from '../allocator.ts';

const minuteMs = 60_000;

const replaceAfterMs = 20_000;

/** An allocator with a map whose moves are carried out at once. */
class Bench {
  readonly clock = new HandClock();
  readonly planned: PlannedCluster;
  readonly placed: MapCommand[] = [];
  readonly handedOver: LeaderMove[] = [];
  readonly leaders = new Map<GroupId, NodeId>();
  /** A node that rejects leaderships. */
  rejecting: NodeId | undefined;
  /** A node that rejects writes. */
  full: NodeId | undefined;
  readonly slow = new Set<NodeId>();
  epoch: number | undefined = 1;
  /** Changes the map before the allocator's next command. */
  beforePlacing: () => unknown = () => undefined;
  readonly allocator: Allocator;

  constructor(nodes: number, partitions = 4) {
    this.planned = new PlannedCluster(Array<string>(nodes).fill(''), partitions, 3);
    for (const { group } of this.planned.map.placements()) this.leaders.set(group, 1 as NodeId);
    this.allocator = new Allocator({
      self: 1 as NodeId,
      clock: this.clock,
      watch: { loads: new Map(), version: 0 },
      cluster: this.planned.map,
      epoch: () => this.epoch as Term | undefined,
      linked: () => this.planned.alive,
      hasLastingRoom: (node) => node !== this.full,
      askRoom: (_, answer) => {
        const sizes = this.planned.map
          .placements()
          .map(({ group }) => ({ partition: group as PartitionId, memoryBytes: 0, diskBytes: 0 }));
        const unlimited = { health: { sharesCapacity: false }, sizes };
        answer(new Map([...this.planned.alive].map((node) => [node, unlimited])));
      },
      onNoRoom: () => undefined,
      slowDisks: () => this.slow,
      leaders: () => this.leaders,
      handOver: (move) => {
        this.handedOver.push(move);
        const node = this.planned.map.nodeOf(move.group, move.to);
        if (node !== undefined && node !== this.rejecting) this.leaders.set(move.group, node);
      },
      change: (command, answer) => {
        this.placed.push(command);
        this.beforePlacing();
        this.beforePlacing = () => undefined;
        answer(this.planned.apply(command));
      },
      replaceAfterMs,
      onPlanned: () => undefined,
    });
  }

  /** Advances the clock, and carries out the moves of the map. */
  pass(ms: number): void {
    for (let passedMs = 0; passedMs < ms; passedMs += 10_000) {
      this.clock.advance(10_000);
      while (this.planned.carryOn());
    }
  }

  states(): string[] {
    return this.planned.map.nodes().map(({ state }) => state);
  }
}

test('a balanced cluster is left alone, and a joining node gets its share', (t) => {
  const bench = new Bench(3);
  bench.clock.advance(60_000);
  t.deepEqual(bench.placed, []);
  bench.planned.join();
  bench.clock.advance(1_000);
  t.true(bench.placed.length > 0);
  t.true(bench.placed.every(({ kind }) => kind === 'begin-move'));
  bench.allocator.close();
  const { length } = bench.placed;
  bench.clock.advance(60_000);
  t.is(bench.placed.length, length);
});

test('a node that does not lead the map changes nothing', (t) => {
  const bench = new Bench(3);
  bench.epoch = undefined;
  bench.planned.join();
  bench.planned.alive.delete(2 as NodeId);
  bench.clock.advance(3 * replaceAfterMs);
  t.deepEqual(bench.placed, []);
});

test('a node that is away longer than the grace period is gone, and a member again when it returns', (t) => {
  const bench = new Bench(4);
  bench.planned.alive.delete(4 as NodeId);
  bench.clock.advance(replaceAfterMs - 1_000);
  t.deepEqual(bench.states(), ['member', 'member', 'member', 'member']);
  bench.clock.advance(2_000);
  t.deepEqual(bench.states(), ['member', 'member', 'member', 'gone']);
  bench.planned.alive.add(4 as NodeId);
  bench.clock.advance(1_000);
  t.deepEqual(bench.states(), ['member', 'member', 'member', 'member']);
});

test('a draining node stays draining, however long it is away', (t) => {
  const bench = new Bench(5);
  bench.planned.apply({ kind: 'set-node', node: 5 as NodeId, state: 'draining' });
  bench.planned.alive.delete(5 as NodeId);
  bench.clock.advance(2 * replaceAfterMs);
  bench.planned.alive.add(5 as NodeId);
  bench.clock.advance(1_000);
  t.is(bench.states()[4], 'draining');
});

test('a node that is drained just as it returns, or as its grace period ends, stays draining', (t) => {
  const bench = new Bench(5);
  const node = 5 as NodeId;
  for (const [state, isAlive] of [
    ['gone', true],
    ['member', false],
  ] as const) {
    bench.planned.apply({ kind: 'set-node', node, state });
    bench.placed.length = 0;
    // The operator's command is in the log before the allocator's, which was based on the old
    // state.
    bench.beforePlacing = () => bench.planned.apply({ kind: 'set-node', node, state: 'draining' });
    if (isAlive) bench.planned.alive.add(node);
    else bench.planned.alive.delete(node);
    bench.clock.advance(2 * replaceAfterMs);
    t.like(bench.placed[0], { kind: 'set-node', node });
    t.is(bench.states()[4], 'draining');
  }
});

test('a leader that reaches fewer than half of the nodes declares none of them gone', (t) => {
  const bench = new Bench(9);
  for (const node of [5, 6, 7, 8, 9]) bench.planned.alive.delete(node as NodeId);
  bench.clock.advance(3 * replaceAfterMs);
  t.true(bench.states().every((state) => state === 'member'));
  // An operator can still declare it gone.
  bench.planned.apply({ kind: 'set-node', node: 9 as NodeId, state: 'gone' });
  bench.clock.advance(1_000);
  t.is(bench.states().filter((state) => state === 'gone').length, 5);
});

test('a node whose address belongs to a new node is gone within seconds, however many are away', (t) => {
  const bench = new Bench(3);
  for (let key = 1; key <= 4; key += 1) {
    const { peerAddress } = bench.planned.map.node(2 as NodeId) ?? {};
    bench.planned.apply({
      kind: 'add-node',
      key: `${key}`.padStart(32, '0'),
      ...descriptionOf(3 + key),
      ...(peerAddress === undefined ? {} : { peerAddress }),
    });
  }
  bench.planned.alive.delete(2 as NodeId);
  bench.planned.alive.add(7 as NodeId);
  bench.clock.advance(4_000);
  t.false(bench.states().includes('gone'));
  bench.clock.advance(2_000);
  t.deepEqual(bench.states(), ['member', 'gone', 'member', 'gone', 'gone', 'gone', 'member']);
});

test('a new leader gives every node the full grace period', (t) => {
  const bench = new Bench(4);
  bench.planned.alive.delete(4 as NodeId);
  for (let epoch = 2; epoch < 6; epoch += 1) {
    bench.clock.advance(replaceAfterMs - 2_000);
    bench.epoch = epoch;
  }
  t.is(bench.states()[3], 'member');
});

test('leaderships are balanced one at a time, and not while nodes join or leave', (t) => {
  const bench = new Bench(3, 16);
  bench.clock.advance(4_500);
  t.deepEqual(bench.handedOver, []);
  bench.clock.advance(1_000);
  t.is(bench.handedOver.length, 1);
  t.is(bench.handedOver[0]?.from, 1 as NodeId);
  bench.clock.advance(3_000);
  t.true(bench.handedOver.length >= 3 && bench.handedOver.length <= 5);
  const { length } = bench.handedOver;
  bench.planned.alive.delete(3 as NodeId);
  bench.clock.advance(4_500);
  t.true(bench.handedOver.length <= length + 1);
});

test('a full node gets no leadership until it has room', (t) => {
  const bench = new Bench(3, 6);
  const led = (): number => [...bench.leaders.values()].filter((node) => node === 2).length;
  bench.full = 2 as NodeId;
  bench.clock.advance(15_000);
  t.is(led(), 0);
  t.true([...bench.leaders.values()].includes(3 as NodeId), 'another node gets leaderships');
  bench.full = undefined;
  bench.clock.advance(10_000);
  t.is(led(), 2);
});

test('a full node gets no replicas for balance until it has room', (t) => {
  const bench = new Bench(3, 8);
  const joined = bench.planned.join();
  bench.full = joined;
  const has = (): boolean =>
    bench.planned.map.placements().some(({ group, replicas }) => {
      return group > 0 && replicas.some(({ node }) => node === joined);
    });
  bench.pass(60_000);
  t.false(has());
  bench.full = undefined;
  bench.pass(60_000);
  t.true(has());
});

test('a node that rejects leaderships is asked once a minute, and the others continuously', (t) => {
  const bench = new Bench(3, 16);
  const node = 3 as NodeId;
  bench.rejecting = node;
  const asked = (): number =>
    bench.handedOver.filter(({ group, to }) => bench.planned.map.nodeOf(group, to) === node).length;
  bench.clock.advance(35_000);
  t.is(asked(), 1);
  t.is(bench.handedOver.length, 9);
  bench.rejecting = undefined;
  bench.clock.advance(60_000);
  t.true(asked() > 4);
});

test('moves of partitions without a reachable leader wait, and do not delay others', (t) => {
  const bench = new Bench(5, 64);
  for (let each = 0; each < 3; each += 1) bench.planned.join();
  bench.clock.advance(1_000);
  const moved = (): unknown[] => bench.placed.map((command) => 'group' in command && command.group);
  const before = moved();
  t.is(before.length, 4);
  for (const group of before) bench.leaders.delete(group as GroupId);
  bench.clock.advance(4_000);
  t.is(moved().length, 4, 'an election may take that long');
  bench.leaders.delete(40 as GroupId);
  bench.clock.advance(2_000);
  t.is(moved().length, 8);
  for (const { group } of bench.planned.map.placements()) bench.leaders.delete(group);
  bench.clock.advance(10_000);
  t.is(moved().length, 8);
});

test('a node on which no replica catches up gets none for hours, or until it was away', (t) => {
  const bench = new Bench(3, 16);
  const { planned } = bench;
  const node = planned.join();
  planned.lagging.add(node);
  const given = (): number =>
    bench.placed.filter((command) => command.kind === 'begin-move' && command.add === node).length;
  bench.pass(15 * minuteMs);
  t.is(given(), 2);
  bench.pass(360 * minuteMs);
  t.is(given(), 2);
  t.false(planned.map.placements().some(isMoving));
  bench.pass(30 * minuteMs);
  t.is(given(), 4);
  bench.pass(30 * minuteMs);
  t.is(given(), 4);
  planned.alive.delete(node);
  bench.pass(10_000);
  planned.alive.add(node);
  bench.pass(10_000);
  t.is(given(), 6);
});

test('of two new replicas, the one that catches up becomes a voter, and its node gets others', (t) => {
  for (const lagging of [2, 3] as NodeId[]) {
    const bench = new Bench(1);
    const { planned } = bench;
    planned.join();
    planned.join();
    planned.lagging.add(lagging);
    bench.pass(30 * minuteMs - 10_000);
    t.is(planned.configuration(mapGroup).voters.length, 1);
    // More groups than may move at once, and each finds the lagging node by itself.
    bench.pass(180 * minuteMs);
    t.is(planned.configuration(mapGroup).voters.length, 2);
    planned.join();
    bench.pass(60_000);
    for (const { replicas } of planned.map.placements()) {
      const voters = replicas.filter(({ role }) => role === 'voter').map(({ node }) => node);
      t.deepEqual(voters.sort(), [1, 5 - lagging, 4] as NodeId[]);
    }
  }
});

test('a node with a slow disk hands its leaderships over, and gets some again later', (t) => {
  const bench = new Bench(3, 6);
  const ledBy = (id: number): number =>
    [...bench.leaders].filter(([group, node]) => group !== mapGroup && node === id).length;
  bench.clock.advance(60_000);
  t.deepEqual([1, 2, 3].map(ledBy), [2, 2, 2]);
  bench.slow.add(1 as NodeId);
  bench.clock.advance(4_000);
  t.deepEqual([1, 2, 3].map(ledBy), [0, 3, 3]);
  bench.slow.clear();
  bench.clock.advance(4_000);
  t.deepEqual([1, 2, 3].map(ledBy), [2, 2, 2]);
});
