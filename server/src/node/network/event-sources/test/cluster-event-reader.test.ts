import test from 'ava';
import { HandClock } from '../../../../../test/router/bench.ts';
import type { LogIndex, NodeId, PartitionId, SpaceId } from '../../../../base/ids.ts';
import { limits } from '../../../../base/limits.ts';
import { positionMax } from '../../../../core/partition/durable-reader.ts';
import { placeOf } from '../../../../core/partition/events/event-codec.ts';
import { Driver, home } from '../../../../core/partition/test/testing-driver.ts';
import { beforeAllEvents } from '../../../../core/partition/test/testing-events.ts';
import type { CoordinationItem } from '../../../../schema/gen/coordination.ts';
import type { EventPlace } from '../../../../schema/gen/results.ts';
import { type EventHost, peerHandlers } from '../../requests/handlers.ts';
import { PeerRpc } from '../../requests/peer-rpc.ts';
import { ClusterEventReader, type EventsSources } from '../cluster-event-reader.ts';

const p3 = 3 as PartitionId;
const one = 1 as NodeId;
const two = 2 as NodeId;
const three = 3 as NodeId;

/** A node with or without a replica of one partition. */
class Holder {
  readonly driver = new Driver();
  hasReplica = true;
  keepsUp = true;
  readonly #observers = new Set<() => void>();

  readonly host: EventHost = {
    eventBytesMax: limits.eventBytesMax,
    hasReplica: () => this.hasReplica,
    stateOfPartition: () => this.driver.state,
    durableRevision: () => this.driver.state.revision,
    onApplied: (_partition, run) => {
      this.#observers.add(run);
      return () => void this.#observers.delete(run);
    },
  };

  get observers(): number {
    return this.#observers.size;
  }

  write(text: string): void {
    this.driver.write(text);
    for (const run of [...this.#observers]) run();
  }
}

/** Node 1 reads the event log of nodes 2 and 3. The test breaks the links. */
class Bench {
  readonly clock = new HandClock();
  readonly own = new Holder();
  readonly others = new Map<NodeId, Holder>([
    [two, new Holder()],
    [three, new Holder()],
  ]);
  readonly #rpc = new Map<NodeId, PeerRpc>();
  readonly #linked = new Set<NodeId>();
  /** The nodes that node 1 has asked, in order. */
  readonly asked: NodeId[] = [];
  isOwn = false;
  isOnlyVoter = false;
  /** The index up to which the partition's leader has answered. */
  decided: LogIndex | undefined = 7 as LogIndex;
  woken = 0;
  #changed: () => void = () => undefined;
  readonly reader: ClusterEventReader;

  constructor(pageBytes = 100_000) {
    const { clock } = this;
    for (const [node, holder] of [[one, this.own] as const, ...this.others]) {
      const say = (to: NodeId, item: CoordinationItem): void => this.#deliver(node, to, item);
      const keepsUp = () => holder.keepsUp;
      // None of these replicas leads.
      const readIndex: EventsSources['readRevision'] = (_, answer) => answer(undefined);
      const answers = peerHandlers({
        clock,
        host: { ...holder.host, readIndex },
        keepsUp,
      } as never);
      const isLinked = (to: NodeId): boolean => this.#linked.has(to);
      this.#rpc.set(node, new PeerRpc({ self: node, clock, answers, isLinked, say }));
    }
    for (const node of this.others.keys()) this.link(node);
    const sources: EventsSources = {
      clock,
      host: this.own.host,
      invoke: (to, ...what) => {
        this.asked.push(to);
        this.#of(one).invoke(to, ...what);
      },
      isOwn: () => this.isOwn,
      isOnlyVoter: () => this.isOnlyVoter,
      others: () => [...this.others.keys()],
      readRevision: (_partition, answer) => answer(this.decided),
      onChange: (run) => {
        this.#changed = run;
        return () => undefined;
      },
    };
    const wake = (): void => {
      this.woken += 1;
    };
    this.reader = new ClusterEventReader(sources, p3, wake, pageBytes, 1 as SpaceId);
  }

  link(node: NodeId): void {
    this.#linked.add(node);
  }

  break(node: NodeId): void {
    this.#linked.delete(node);
    this.#of(one).broken(node);
  }

  /** Adds or removes the local replica. */
  moves(isOwn: boolean): void {
    this.isOwn = isOwn;
    this.#changed();
  }

  write(text: string): void {
    for (const holder of [this.own, ...this.others.values()]) holder.write(text);
  }

  /** The positions of the events after a place. */
  read(after: EventPlace): number[] | string {
    const events = this.reader.read({ ...after, layout: 0 }, 500, 1_000_000);
    if (events === 'unavailable' || events.kind !== 'events') return String(events);
    return events.records.map((record) => placeOf(record).revision);
  }

  #of(node: NodeId): PeerRpc {
    const rpc = this.#rpc.get(node);
    if (rpc === undefined) throw new Error('there are three');
    return rpc;
  }

  #deliver(from: NodeId, to: NodeId, item: CoordinationItem): void {
    const reply = (answer: CoordinationItem): void => {
      if (this.#linked.has(to)) this.#deliver(to, from, answer);
    };
    if (item.kind === 'rpc-call') this.#of(to).asked(item, reply);
    if (item.kind === 'reply') this.#of(to).replied(from, item);
  }
}

const at = (revision: number): EventPlace => ({ revision: revision as LogIndex, position: 0 });

test('the event log of another node is read page by page, each event once and in order', (t) => {
  const bench = new Bench();
  bench.write('a');
  bench.write('b');
  t.deepEqual(bench.read(beforeAllEvents), [], 'the event log is requested from another node');
  t.is(bench.woken, 1);
  const first = bench.read(beforeAllEvents);
  if (typeof first === 'string') return t.fail();
  t.is(first.length, 2);
  const [a, b] = first as [number, number];
  t.deepEqual(bench.read(at(a)), [b]);
  t.deepEqual(bench.read(at(b)), []);
  // The request waits at the other node until there is an event.
  t.is(bench.asked.length, 2);
  bench.write('c');
  t.is(bench.woken, 2);
  t.is((bench.read(at(b)) as number[]).length, 1);
  t.deepEqual(bench.asked, [two, two]);
});

test('a request for events that stays without news is answered after a while, and repeated', (t) => {
  const bench = new Bench();
  t.deepEqual(bench.read(beforeAllEvents), []);
  bench.clock.advance(5_001);
  t.is(bench.woken, 1);
  t.is(bench.others.get(two)?.observers, 0, 'the observer is removed');
  t.deepEqual(bench.read(beforeAllEvents), []);
  t.is(bench.asked.length, 2);
});

test('if a node is lost or has no replica any more, the next node continues at the same position', (t) => {
  const bench = new Bench();
  bench.write('a');
  bench.read(beforeAllEvents);
  const [a] = bench.read(beforeAllEvents) as number[];
  t.deepEqual(bench.read(at(a ?? 0)), []);
  bench.break(two);
  bench.write('b');
  bench.clock.advance(100);
  bench.read(at(a ?? 0));
  t.is(bench.asked.at(-1), three);
  const rest = bench.read(at(a ?? 0)) as number[];
  t.is(rest.length, 1);
  const gone = bench.others.get(three);
  if (gone !== undefined) gone.hasReplica = false;
  bench.link(two);
  bench.read(at(rest[0] ?? 0));
  bench.write('c');
  for (let round = 0; round < 3; round += 1) {
    bench.clock.advance(5_100);
    bench.read(at(rest[0] ?? 0));
  }
  t.is((bench.read(at(rest[0] ?? 0)) as number[]).length, 1);
});

test('events are not read from a lagging replica, and its empty answer is ignored', (t) => {
  const bench = new Bench();
  const lagging = bench.others.get(two);
  if (lagging === undefined) return t.fail();
  lagging.keepsUp = false;
  bench.others.get(three)?.write('a');
  t.deepEqual(bench.read(beforeAllEvents), []);
  bench.clock.advance(100);
  bench.read(beforeAllEvents);
  t.is((bench.read(beforeAllEvents) as number[]).length, 1);
  t.deepEqual(bench.asked, [two, three]);
});

test('the reader uses a local replica once there is one, and other nodes when it is gone', (t) => {
  const bench = new Bench();
  bench.write('a');
  bench.moves(true);
  const [a] = bench.read(beforeAllEvents) as number[];
  t.deepEqual(bench.asked, [], 'only one node is asked');
  t.is(bench.own.observers, 1);
  bench.own.hasReplica = false;
  bench.moves(false);
  t.is(bench.own.observers, 0);
  bench.write('b');
  bench.read(at(a ?? 0));
  t.is((bench.read(at(a ?? 0)) as number[]).length, 1);
  t.deepEqual(bench.asked, [two]);
  bench.reader.close();
});

test('the reader reports a partition as unavailable only after a while', (t) => {
  const bench = new Bench();
  for (const node of [two, three]) bench.break(node);
  let bounds: unknown = 'none yet';
  bench.reader.bounds(beforeAllEvents, (answer) => {
    bounds = answer;
  });
  bench.clock.advance(9_800);
  t.is(bounds, 'none yet');
  bench.clock.advance(400);
  t.is(bounds, undefined);
  const fresh = new Bench();
  fresh.write('a');
  fresh.reader.bounds(beforeAllEvents, (answer) => {
    bounds = answer;
  });
  t.like(bounds, { last: { revision: 7 }, cut: beforeAllEvents });
});

test('without a leader for a long time, no stream starts, even with a local replica', (t) => {
  const answers: unknown[] = [];
  for (const after of [undefined, at(9)]) {
    const bench = new Bench();
    bench.moves(true);
    bench.decided = undefined;
    bench.reader.bounds(after, (bounds) => answers.push(bounds));
    bench.clock.advance(10_100);
  }
  t.deepEqual(answers, [undefined, undefined]);
});

test('a new stream starts after all answered operations, even if the local replica lags', (t) => {
  const bench = new Bench();
  bench.moves(true);
  const { eventLog } = bench.own.driver.state;
  bench.write('old');
  const written = eventLog.lastPlace.revision;
  let begin: EventPlace = beforeAllEvents;
  const invoke = (): void =>
    bench.reader.bounds(undefined, (bounds) => {
      begin = bounds?.last ?? beforeAllEvents;
    });
  // The partition has no leader yet.
  bench.decided = undefined;
  invoke();
  t.is(begin, beforeAllEvents);
  bench.decided = (written + 1) as LogIndex;
  bench.clock.advance(100);
  t.is(Number(begin.revision), written + 1);
  bench.write('answered before');
  t.deepEqual(bench.read(begin), []);
  bench.write('new');
  t.deepEqual(bench.read(begin), [written + 2]);
});

test("a reader buffers no more of another node's event log than its limit [8.10]", (t) => {
  const bench = new Bench(1_000);
  for (let each = 0; each < 100; each += 1) bench.write('x'.repeat(100));
  bench.read(beforeAllEvents);
  const page = bench.read(beforeAllEvents) as number[];
  t.true(page.length > 1);
  t.true(page.length * 100 < 1_000);
  const tiny = new Bench(1);
  tiny.write('x');
  tiny.read(beforeAllEvents);
  t.is((tiny.read(beforeAllEvents) as number[]).length, 1, 'a single event may exceed the limit');
});

test('a paused consumer continues when a replica is available again', (t) => {
  const bench = new Bench();
  for (const node of [two, three]) bench.break(node);
  t.deepEqual(bench.read(beforeAllEvents), []);
  bench.clock.advance(5_000);
  for (const node of [two, three]) bench.link(node);
  bench.write('a');
  bench.clock.advance(10_000);
  t.is(bench.read(beforeAllEvents).length, 1);
});

test('a position beyond the end is checked again, because the leader may be about to apply it', (t) => {
  const bench = new Bench();
  const ends: (number | undefined)[] = [];
  const invoke = (after: EventPlace): void =>
    bench.reader.bounds(after, (bounds) => ends.push(bounds?.last.revision));
  invoke(at(8));
  t.deepEqual(ends, []);
  bench.decided = 8 as LogIndex;
  bench.clock.advance(100);
  t.deepEqual(ends, [8]);
  // A position that no leader knows counts as lost after a while, in which a hung disk would have
  // been noticed.
  invoke(at(9));
  bench.clock.advance(9_900);
  t.deepEqual(ends, [8]);
  bench.clock.advance(300);
  t.deepEqual(ends, [8, 8]);
});

test('events that the only voter does not have are reported as lost before others replace them', (t) => {
  const bench = new Bench();
  bench.isOnlyVoter = true;
  let end: number | undefined;
  bench.reader.bounds(at(8), (bounds) => {
    end = bounds?.last.revision;
  });
  t.is(end, 7);
});

test('a stream continues after the last event applied here, even without a leader', (t) => {
  const bench = new Bench();
  bench.decided = undefined;
  bench.write('a');
  bench.moves(true);
  let bounds: unknown;
  bench.reader.bounds(bench.own.driver.state.eventLog.lastPlace, (answer) => {
    bounds = answer;
  });
  t.like(bounds, { cut: beforeAllEvents });
});

test('present tuples of another node come after its events, page by page and as of one moment', (t) => {
  const bench = new Bench(1);
  for (const text of ['a', 'b', 'c']) bench.write(text);
  const listing = { space: home, template: undefined, states: ['ready'], failed: false } as const;
  let place = beforeAllEvents;
  let after = 0;
  const seen: unknown[] = [];
  for (let round = 0; round < 20 && after < Number.POSITIVE_INFINITY; round += 1) {
    const read = bench.reader.read({ ...place, layout: 0 }, 500, 1_000_000, {
      ...listing,
      after,
      follows: true,
      revisionMin: 0,
    });
    if (read === 'unavailable' || (read.kind !== 'events' && read.kind !== 'tuples'))
      return t.fail();
    if (read.kind === 'events') {
      for (const record of read.records) {
        place = placeOf(record);
        seen.push(['event', place.revision]);
      }
      continue;
    }
    place = { revision: read.revision, position: positionMax };
    for (const { bytes } of read.tuples) seen.push([Buffer.from(bytes).toString(), read.revision]);
    after = read.last ?? Number.POSITIVE_INFINITY;
    if (seen.length === 1) bench.write('d');
  }
  t.deepEqual(seen, [
    ['a', 3],
    ['event', 4],
    ['b', 4],
    ['c', 4],
    ['d', 4],
  ]);
});

test('a replica that lags behind a stream sends it no tuples', (t) => {
  const bench = new Bench();
  bench.moves(true);
  bench.write('a');
  const listing = { space: home, template: undefined, states: ['ready'], after: 0 } as const;
  const ahead = { revision: 2 as LogIndex, position: 0, layout: 0 };
  const read = () =>
    bench.reader.read(ahead, 500, 1_000_000, {
      ...listing,
      failed: false,
      follows: true,
      revisionMin: 0,
    });
  t.deepEqual(read(), { kind: 'events', records: [] });
  bench.write('b');
  t.like(read(), { kind: 'tuples', revision: 2, last: undefined });
});
