import test from 'ava';
import { pino } from 'pino';
import type { GroupId, NodeId, SpaceId } from '../../../base/ids.ts';
import { ClusterChangeLog } from '../cluster-changes.ts';
import { NodeLog } from '../node-events.ts';

/** Node 1 of three nodes with replicas of all groups. The test moves its clock. */
class Bench {
  readonly said: string[] = [];
  readonly replicas = new Map<number, { leads: boolean; lead: number; term: number }>();
  readonly reachable = new Set([1, 2, 3]);
  readonly nodes = [1, 2, 3].map((id) => ({ id, state: 'member', peerAddress: `host-${id}:1` }));
  spaces = [{ id: 1, name: 'default' }];
  readonly lineage = { splits: [] as object[] };
  version = 1;
  monotonicMs = 0;
  heartbeatMs = 100;
  wallMs = 1_000_000;
  /** The process is paused for this long before it next reads the wall clock. */
  pauseMs = 0;
  readonly watch: ClusterChangeLog;
  #run: () => void = () => undefined;

  constructor(partitions: number) {
    for (let group = 0; group <= partitions; group += 1)
      this.replicas.set(group, { leads: false, lead: 2, term: 1 });
    const write = (line: string): void => void this.said.push(JSON.parse(line).msg);
    const log = new NodeLog(pino({}, { write }), { monotonicMs: () => 0 });
    log.nodeOf = (_group, replica) => replica as NodeId;
    const bench = this;
    const cluster = {
      nodes: () => this.nodes,
      spaces: () => this.spaces,
      lineage: this.lineage,
      placements: () => [...this.replicas.keys()].map((group) => ({ group })),
      get placementVersion(): number {
        return bench.version;
      },
      get epoch(): number {
        return bench.version;
      },
    };
    this.watch = new ClusterChangeLog({
      clock: {
        monotonicMs: () => this.monotonicMs,
        wallMs: () => {
          this.monotonicMs += this.pauseMs;
          this.wallMs += this.pauseMs;
          this.pauseMs = 0;
          return this.wallMs;
        },
        after: (_delayMs, run) => {
          this.#run = run;
          return () => undefined;
        },
        soon: () => undefined,
      },
      log,
      cluster: cluster as unknown as ConstructorParameters<typeof ClusterChangeLog>[0]['cluster'],
      replicaOf: (group: GroupId) => {
        const replica = this.replicas.get(group);
        const configuration = { voters: [1, 2, 3] };
        return replica && ({ ...replica, configuration } as never);
      },
      isReachable: (node) => this.reachable.has(node),
      heartbeatMs: () => this.heartbeatMs,
    });
  }

  /** The lines that are logged within `seconds`. */
  pass(seconds: number): readonly string[] {
    for (let second = 0; second < seconds; second += 1) this.sleep(1_000);
    return this.said.splice(0);
  }

  sleep(ms: number): void {
    this.monotonicMs += ms;
    this.wallMs += ms;
    this.#run();
  }

  all(change: Partial<{ leads: boolean; lead: number; term: number }>): void {
    for (const replica of this.replicas.values()) Object.assign(replica, change);
  }
}

test('a lost quorum is one line for all partitions, and so is the next leader', (t) => {
  const bench = new Bench(16);
  t.deepEqual(bench.pass(3), []);
  bench.reachable.delete(2);
  bench.reachable.delete(3);
  for (const [group, replica] of bench.replicas) {
    replica.lead = 0;
    // Their election timeouts differ.
    if (group === 9) bench.pass(1);
  }
  t.deepEqual(bench.pass(5), [
    'lost quorum in the cluster map and partitions 1-16: no connection to node-2, node-3',
  ]);
  t.deepEqual(bench.pass(60), []);
  bench.reachable.add(2);
  bench.all({ lead: 2, term: 2 });
  t.deepEqual(bench.pass(1), [
    'found a leader for the cluster map and partitions 1-16 after 66.0 s',
  ]);
});

test('an election of one second is not logged as a lost quorum', (t) => {
  const bench = new Bench(2);
  bench.all({ lead: 0 });
  bench.pass(2);
  bench.all({ lead: 3, term: 2 });
  t.deepEqual(bench.pass(5), []);
});

test('another heartbeat than the default is logged once', (t) => {
  const bench = new Bench(2);
  bench.heartbeatMs = 300;
  t.deepEqual(bench.pass(5), [
    'the heartbeat between nodes is 300 ms: a node that is silent for 3.0 s counts as failed',
  ]);
});

test('partitions that elect no leader despite a majority are logged', (t) => {
  const bench = new Bench(5);
  for (const group of [1, 4]) Object.assign(bench.replicas.get(group) ?? {}, { lead: 0 });
  t.deepEqual(bench.pass(5), [
    'no leader in partitions 1, 4, although a majority of the replicas is reachable; if this lasts, check the logs of their nodes',
  ]);
  t.deepEqual(bench.watch.cutOff, []);
  for (const node of [2, 3]) bench.reachable.delete(node);
  t.deepEqual(bench.watch.cutOff, [1, 4]);
  bench.all({ lead: 2, term: 2 });
  t.deepEqual(bench.pass(1), ['found a leader for partitions 1, 4 after 5.0 s']);
});

test('an election storm logs one line every five seconds', (t) => {
  const bench = new Bench(16);
  let term = 1;
  let lines = 0;
  for (let second = 0; second < 60; second += 1) {
    term += 1;
    bench.all({ leads: true, lead: 1, term });
    lines += bench.pass(1).length;
  }
  t.is(lines, 12);
  bench.all({ leads: false, lead: 2 });
  t.deepEqual(bench.pass(6), ['no longer leads the cluster map and partitions 1-16']);
});

test('new leaderships are logged with partitions and terms', (t) => {
  const bench = new Bench(5);
  for (const [group, term] of [
    [1, 4],
    [2, 4],
    [5, 7],
  ] as const)
    Object.assign(bench.replicas.get(group) ?? {}, { leads: true, lead: 1, term });
  t.deepEqual(bench.pass(1), ['became leader of partitions 1, 2 in term 4; partition 5 in term 7']);
});

test('the length of a process pause and the size of a clock jump are logged', (t) => {
  const bench = new Bench(1);
  bench.sleep(6_000);
  t.deepEqual(bench.pass(0), [
    'this process did not run for 5.0 s: it was suspended, or the machine is overloaded',
  ]);
  bench.wallMs -= 3_600_000;
  t.deepEqual(bench.pass(2), ['the system clock was set back by 3600.0 s']);
});

test('a pause between reading the two clocks is not reported as a clock that was set', (t) => {
  const bench = new Bench(1);
  bench.pauseMs = 3_000;
  t.deepEqual(bench.pass(3), [
    'this process did not run for 3.0 s: it was suspended, or the machine is overloaded',
  ]);
  t.is(bench.watch.clockStepMs, 0);
});

test('changes of nodes and spaces are logged, but not the initial state', (t) => {
  const bench = new Bench(1);
  Object.assign(bench.nodes[1] ?? {}, { state: 'draining' });
  bench.nodes.push({ id: 4, state: 'member', peerAddress: 'host-4:1' });
  bench.spaces = ['jobs', 'mail'].map((name, at) => ({ id: (at + 2) as SpaceId, name }));
  bench.version += 1;
  t.deepEqual(bench.pass(3), [
    'node-2 is draining: its replicas move to other nodes',
    'node-4 joined the cluster at host-4:1',
    'dropped space default',
    'created spaces jobs, mail',
  ]);
});

test('the end of a split and of a merge is logged', (t) => {
  const bench = new Bench(1);
  bench.lineage.splits = [{ parent: 1, child: 2, layout: 1, cut: { slot: 7 } }];
  bench.version += 1;
  t.deepEqual(bench.pass(1), ['partition 2 (the tags from slot 7 on) has split off partition 1']);
  bench.lineage.splits = [];
  bench.version += 1;
  t.deepEqual(bench.pass(1), ['partition 2 (the tags from slot 7 on) has merged into partition 1']);
});
