import test from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import type { NodeId, PartitionId, Term } from '../../../base/ids.ts';
import { mapGroup, votersOf } from '../../../core/cluster/placement-table.ts';
import type { RoomReport } from '../../../core/cluster/room-for-replicas.ts';
import { PlannedCluster } from '../../../core/cluster/test/testing-placement.ts';
import type { MapOutcome } from '../../../schema/gen/coordination.ts';
import type { MapCommand, NodeState } from '../../../schema/gen/map.ts';
import { type AskRoom, withRoomCheck } from '../../network/requests/room-check.ts';
import { Allocator } from '../allocator.ts';

const replicaBytes = 10e6;

/** Three nodes with six partitions of equal size. A node uses nothing for a replica until it votes. */
class Bench {
  readonly planned: PlannedCluster;
  /** How many replicas fit on each node. */
  fitting: number[];
  resource: 'memory' | 'disk' = 'memory';
  silent: number | undefined;
  /** How long all nodes need to report their room. */
  answerMs = 0;
  alarm = '';
  readonly #clock = new HandClock();
  readonly #watch = { loads: new Map(), version: 0 };
  readonly #change: ReturnType<typeof withRoomCheck>;

  constructor(fitting: number[], replicaCount = 1) {
    this.fitting = fitting;
    this.planned = new PlannedCluster(['', '', ''], 6, replicaCount);
    const { map: cluster, alive } = this.planned;
    const self = 1 as NodeId;
    const askRoom: AskRoom = (waitMs, answer) => {
      const isLate = this.answerMs > waitMs;
      answer(new Map([...alive].map((node) => [node, isLate ? undefined : this.#report(node)])));
    };
    const common = { cluster, epoch: () => 1 as Term };
    this.#change = withRoomCheck(
      {
        ...common,
        change: (command, answer) => setImmediate(() => answer(this.planned.apply(command))),
      },
      askRoom,
    );
    new Allocator({
      ...{ ...common, self, askRoom, clock: this.#clock, watch: this.#watch },
      linked: () => alive,
      leaders: () => new Map(cluster.placements().map(({ group }) => [group, self])),
      hasLastingRoom: () => true,
      slowDisks: () => new Set(),
      handOver: () => undefined,
      change: (command, answer) => answer(this.planned.apply(command)),
      replaceAfterMs: 1_000,
      onPlanned: () => undefined,
      onNoRoom: (message) => {
        this.alarm = message;
      },
    });
  }

  /** Sends an operator's command. Resolves with `ok`, or with the error. */
  async ask(command: MapCommand): Promise<string> {
    const outcome = await new Promise<MapOutcome>((resolve) => this.#change(command, resolve));
    return outcome.kind === 'rejected'
      ? `${outcome.problem.reason}: ${outcome.problem.message}`
      : 'ok';
  }

  /** Carries out all moves, several at a time. Returns the number of replicas on each node. */
  settle(): number[] {
    for (let round = 0; round < 10; round += 1) {
      this.alarm = '';
      this.#watch.version += 1;
      this.#clock.advance(2_000);
      while (this.planned.carryOn());
    }
    return this.planned.map.nodes().map(({ id }) => this.#partitionsOn(id).length);
  }

  #partitionsOn(node: NodeId): PartitionId[] {
    return this.planned.map
      .placements()
      .filter((each) => each.group !== mapGroup && votersOf(each).includes(node))
      .map(({ group }) => group as PartitionId);
  }

  #report(node: NodeId): RoomReport | undefined {
    if (node === this.silent) return undefined;
    const { map } = this.planned;
    const machine = map.node(node)?.machine;
    const server = map
      .nodes()
      .filter((each) => (machine ? each.machine === machine : each.id === node));
    const capacity = {
      usedBytes: replicaBytes * server.flatMap(({ id }) => this.#partitionsOn(id)).length,
      limitBytes: replicaBytes * (1 + (this.fitting[node - 1] ?? 0)),
      reserveBytes: replicaBytes,
    };
    const size = { memoryBytes: replicaBytes, diskBytes: replicaBytes };
    return {
      health: { [this.resource]: capacity, sharesCapacity: server.length > 1 },
      sizes: this.#partitionsOn(node).map((partition) => ({ partition, ...size })),
    };
  }
}

function setNode(node: number, state: NodeState = 'draining'): MapCommand {
  return { kind: 'set-node', node: node as NodeId, state };
}

for (const resource of ['memory', 'disk'] as const)
  test(`a drain that does not fit into the ${resource} is rejected with the figures [6.22]`, async (t) => {
    const bench = new Bench([3, 2, 2]);
    bench.resource = resource;
    const error = await bench.ask(setNode(3));
    t.regex(error, /^NO_ROOM: no node has room for 1 replica \(10 MB of memory.*first add a node/);
    t.true(
      error.includes(`node-1 would use 40 MB of its 40 MB of ${resource}, but must keep 10 MB`),
    );
    t.deepEqual(bench.settle(), [2, 2, 2]);
  });

test('of two drains that fit only alone, the second is rejected [6.22]', async (t) => {
  const bench = new Bench([5, 5, 5]);
  const [first, second] = await Promise.all([bench.ask(setNode(3)), bench.ask(setNode(2))]);
  t.is(first, 'ok');
  t.regex(second, /^NO_ROOM/);
  t.deepEqual(bench.settle(), [3, 3, 0]);
  t.regex(await bench.ask(setNode(2)), /^NO_ROOM/);
});

test('a drain that stops fitting waits with an alarm, and continues when there is room [6.22]', async (t) => {
  const bench = new Bench([4, 2, 2]);
  t.is(await bench.ask(setNode(3)), 'ok');
  bench.fitting = [3, 2, 2];
  t.deepEqual(bench.settle(), [3, 2, 1]);
  t.regex(bench.alarm, /^no node has room for 1 replica/);
  t.is(await bench.ask(setNode(3)), 'ok');
  bench.fitting = [3, 3, 2];
  t.deepEqual([bench.settle(), bench.alarm], [[3, 3, 0], '']);
});

test('a small node gets only the replicas that fit, for balance or from a lost node [6.22]', async (t) => {
  const bench = new Bench([6, 6, 6, 1], 3);
  bench.planned.join();
  t.deepEqual([bench.settle()[3], bench.alarm], [1, '']);
  bench.planned.alive.delete(3 as NodeId);
  t.is(await bench.ask(setNode(3, 'gone')), 'ok');
  t.is(bench.settle()[3], 1);
  t.regex(bench.alarm, /^no node has room for 5 replicas/);
});

test('the number of replicas rises only as far as they fit, and can always fall [6.22]', async (t) => {
  const bench = new Bench([6, 6, 5]);
  t.regex(await bench.ask({ kind: 'set-replicas', count: 3 }), /^NO_ROOM/);
  bench.fitting = [6, 6, 6];
  t.is(await bench.ask({ kind: 'set-replicas', count: 3 }), 'ok');
  bench.fitting = [6, 6, 3];
  t.is(bench.settle()[2], 3);
  t.regex(bench.alarm, /^no node has room for 3 replicas/);
  t.is(await bench.ask({ kind: 'set-replicas', count: 2 }), 'ok');
});

for (const [silent, what] of [
  [1, 'target'],
  [3, 'source'],
] as const)
  test(`no replica moves while its ${what} does not report its figures [6.22]`, async (t) => {
    const bench = new Bench([6, 6, 6]);
    await bench.ask(setNode(2));
    bench.settle();
    bench.silent = silent;
    t.regex(await bench.ask(setNode(3)), /^NO_LEADER: cannot tell whether partition \d fits/);
    bench.planned.apply(setNode(3));
    t.deepEqual(bench.settle(), [3, 0, 3]);
    bench.silent = undefined;
    t.deepEqual(bench.settle(), [6, 0, 0]);
  });

test('the processes of a server share its room [6.22]', (t) => {
  const bench = new Bench([6, 6, 6, 3, 3], 3);
  bench.planned.join('', 'small');
  bench.planned.join('', 'small');
  const [one = 0, other = 0] = bench.settle().slice(3);
  t.is(one + other, 3);
});

test('a drain continues although its load makes the other nodes slow [6.22]', async (t) => {
  const bench = new Bench([6, 6, 6]);
  t.is(await bench.ask(setNode(3)), 'ok');
  bench.answerMs = 8_000;
  t.deepEqual(bench.settle(), [3, 3, 0]);
});
