import { encodeTemplate, Kind, type Value } from '@tuplet/proto';
import test, { type ExecutionContext } from 'ava';
import { ownEventSources } from '../../../../../sim/own-event-sources.ts';
import { HandClock, RouterBench, template, tuple } from '../../../../../test/router/bench.ts';
import type { LogIndex, PartitionId, Slot, SpaceId, TimestampMs } from '../../../../base/ids.ts';
import { limits, notifyEventsMax } from '../../../../base/limits.ts';
import { PartitionState } from '../../../../core/partition/partition-state.ts';
import { comparedBytes } from '../../../../core/partition/store/test/testing-meter.ts';
import { type Failure, isFailure } from '../../../../schema/failure.ts';
import { levels } from '../../../../schema/levels.ts';
import type { EventSources } from '../../../network/event-sources/event-sources.ts';
import type { NotifyMessage, NotifyStream, PresentFilter } from '../notify.ts';
import { type NotifyRequest, openNotify } from '../notify-start.ts';

const everything: PresentFilter = { states: ['ready', 'claimed'], failed: false, follows: true };

/** Partitions with an event log, and a stream over them. */
class Bench {
  readonly clock = new HandClock();
  readonly spaces: readonly PartitionState[];
  /** Number of events that streams have read. */
  looks = 0;
  /** Number of times that streams have read a partition. */
  reads = 0;
  /** Whether partitions notify their observers. */
  isTelling = true;
  /** By how many revisions the leaders are ahead of these replicas. */
  lag = 0;
  readonly #observers = new Map<number, () => void>();

  readonly #eventBytesMax: number;

  constructor(partitions: number, eventBytesMax: number = limits.eventBytesMax) {
    this.#eventBytesMax = eventBytesMax;
    this.spaces = Array.from(
      { length: partitions },
      (_, at) =>
        new PartitionState({ partition: (at + 1) as PartitionId, limits: { eventBytesMax } }),
    );
  }

  /** Writes `count` tuples in one revision. Each tuple ends with `last`. */
  write(partition: number, count = 1, last: Value = 0): void {
    const state = this.#state(partition);
    const slot = 0 as Slot;
    const bytes = tuple('job', last);
    state.apply((state.appliedIndex + 1) as LogIndex, {
      level: levels.levelMax,
      timestampMs: 0 as TimestampMs,
      command: {
        kind: 'write',
        operation: undefined,
        space: 1 as SpaceId,
        tuples: Array.from({ length: count }, () => ({ slot, bytes, leaseMs: undefined })),
      },
    });
    if (this.isTelling) this.#observers.get(partition)?.();
  }

  /** Opens a stream and reads its first cursor. */
  open(t: ExecutionContext, of?: Uint8Array): NotifyStream {
    const stream = this.begin({ template: of });
    if (isFailure(stream)) throw new Error(stream.message);
    t.deepEqual(pull(stream), []);
    return stream;
  }

  begin(asked: Partial<NotifyRequest>): NotifyStream | Failure {
    const { spaces } = new RouterBench({ partitions: this.spaces.length }).router;
    const sources = { spaces, eventSources: this.#eventSources() };
    const now = {
      ...{ template: undefined, kinds: new Set<never>(), cursor: undefined, seen: [] },
      ...{ present: everything, unreadable: undefined },
    };
    let outcome: NotifyStream | Failure | undefined;
    const wake = (): void => undefined;
    openNotify(sources, { space: { name: 'jobs' }, ...now, ...asked }, wake, (opened) => {
      outcome = opened;
    });
    if (outcome === undefined) throw new Error('it opens at once');
    return outcome;
  }

  #eventSources(): EventSources {
    const host = {
      eventBytesMax: this.#eventBytesMax,
      hasReplica: () => true,
      stateOfPartition: (partition: PartitionId) => this.#state(partition),
      durableRevision: (partition: PartitionId) => this.#state(partition).revision,
      onApplied: (partition: PartitionId, run: () => void) => {
        this.#observers.set(partition, run);
        return () => undefined;
      },
    };
    const own = ownEventSources(host, this.clock, (partition, answer) =>
      answer((this.#state(partition).revision + this.lag) as LogIndex),
    );
    return {
      ...own,
      open: (...what) => {
        const reader = own.open(...what);
        return {
          bounds: (...asked) => reader.bounds(...asked),
          close: () => reader.close(),
          read: (...asked) => {
            const read = reader.read(...asked);
            this.reads += 1;
            if (read !== 'unavailable' && read.kind === 'events') this.looks += read.records.length;
            return read;
          },
        };
      },
    };
  }

  #state(partition: number): PartitionState {
    const state = this.spaces[partition - 1];
    if (state === undefined) throw new Error('there is none');
    return state;
  }
}

/** The partitions of the events in the next message. Undefined: there is none. */
function pull(stream: NotifyStream): number[] | undefined {
  const message = stream.next();
  if (message !== undefined && isFailure(message)) throw new Error(message.message);
  return message?.events.map(({ partition }) => partition);
}

test('a stream reads the partitions in turn, even if all have many events [8.4]', (t) => {
  const bench = new Bench(3);
  const stream = bench.open(t);
  for (const partition of [1, 2, 3])
    for (let each = 0; each < 2_000; each += 1) bench.write(partition);
  const heard: number[] = [];
  while (heard.length < 3 * notifyEventsMax) heard.push(...(pull(stream) ?? []));
  t.deepEqual([...new Set(heard)].sort(), [1, 2, 3]);
});

test('a stream with sync is not synced while its replica lags behind the leader [8.16]', (t) => {
  const bench = new Bench(1);
  bench.write(1);
  const messages = (stream: NotifyStream | Failure): NotifyMessage[] => {
    if (isFailure(stream)) throw new Error(stream.message);
    const all = [stream.next(), stream.next(), stream.next()];
    return all.flatMap((each) => (each === undefined || isFailure(each) ? [] : each));
  };
  const [start] = messages(bench.begin({}));
  bench.lag = 1;
  const stream = bench.begin({ cursor: start?.cursor, sync: true });
  t.like(messages(stream), [{ events: [], synced: undefined }, undefined]);
  bench.write(1);
  t.like(messages(stream), [{ events: [{ partition: 1 }], synced: 'go on' }, undefined]);
});

test('sync does not make a stream valid that asks only for present tuples [8.16]', (t) => {
  const present = { ...everything, follows: false };
  t.like(new Bench(1).begin({ sync: true, present }), { reason: 'REQUEST_INVALID' });
});

test('a stream with sync is synced although it never reaches the end of a busy partition [8.16]', (t) => {
  const bench = new Bench(1);
  const stream = bench.begin({ sync: true });
  if (isFailure(stream)) throw new Error(stream.message);
  for (let each = 0; each < 2 * notifyEventsMax; each += 1) bench.write(1);
  t.deepEqual(pull(stream), []);
  t.like(stream.next(), { synced: 'go on' });
});

test('a batch larger than a message is read in turn with a busy partition [8.5]', (t) => {
  const bench = new Bench(2);
  const stream = bench.open(t);
  for (let each = 0; each < 5_000; each += 1) bench.write(1);
  bench.write(2, notifyEventsMax + 200);
  const heard: number[] = [];
  while (heard.length < 3 * notifyEventsMax) heard.push(...(pull(stream) ?? []));
  t.is(heard.filter((partition) => partition === 2).length, notifyEventsMax + 200);
});

test('a stream does not read events beyond a full message', (t) => {
  const bench = new Bench(1);
  const stream = bench.open(t);
  for (let each = 0; each < 2_000; each += 1) bench.write(1);
  t.is(pull(stream)?.length, notifyEventsMax);
  t.is(bench.looks, notifyEventsMax);
});

test('a stream reads a limited number of events at a time, even if few of them match', (t) => {
  const bench = new Bench(1);
  const stream = bench.open(t, template('job', 1));
  for (let each = 1; each < 20_000; each += 1) bench.write(1);
  bench.write(1, 1, 1);
  let pulls = 0;
  // A message with only a cursor can come first.
  for (let heard = pull(stream); (heard ?? []).length === 0; heard = pull(stream)) {
    pulls += 1;
    t.true(stream.hasMore, `stopped after ${bench.looks} events`);
    t.true(bench.looks <= pulls * (1_000 + notifyEventsMax));
  }
  t.is(bench.looks, 20_000);
  while (stream.hasMore) t.is(pull(stream), undefined);
});

test('a stream stops earlier if its template compares much data', (t) => {
  const bench = new Bench(1);
  const matcher = { kind: 'list-of', matcher: { kind: 'formal', formal: Kind.STRING } } as const;
  const spec = [{ matchers: [{ kind: 'any' }, matcher] }] as const;
  const stream = bench.open(t, encodeTemplate(spec));
  const list = [...Array.from({ length: 1_000 }, () => 'x'), 1];
  for (let each = 0; each < 100; each += 1) bench.write(1, 1, list);
  for (let pulls = 0; pulls < 3; pulls += 1) {
    const bytes = comparedBytes();
    t.is(pull(stream), undefined);
    t.true(stream.hasMore);
    t.true(comparedBytes() - bytes < 1_000_000, `${comparedBytes() - bytes} bytes`);
  }
});

test("a cursor beyond a partition's end is rejected at once [8.9]", (t) => {
  const before = new Bench(1);
  for (let each = 0; each < 5; each += 1) before.write(1);
  const message = (before.begin({}) as NotifyStream).next();
  if (message === undefined || isFailure(message)) return t.fail();
  const { cursor } = message;
  const repaired = new Bench(1);
  for (let each = 0; each < 4; each += 1) repaired.write(1);
  t.like(repaired.begin({ cursor }), { reason: 'CURSOR_COMPACTED', partition: 1 });
  repaired.write(1);
  t.false(isFailure(repaired.begin({ cursor })));
});

test('a client resumes after more non-matching events than a partition keeps [8.7]', (t) => {
  const bench = new Bench(2, 20_000);
  const wanted = { template: template('job', 1) };
  const stream = bench.begin(wanted) as NotifyStream;
  let cursor: Uint8Array | undefined;
  let cursors = 0;
  const pullAll = (): void => {
    for (let message = stream.next(); message !== undefined; message = stream.next()) {
      if (isFailure(message)) throw new Error(message.message);
      t.is(message.events.length, 0);
      cursors += 1;
      cursor = message.cursor;
    }
  };
  pullAll();
  for (let each = 0; each < 1_000; each += 1) {
    bench.write(2);
    pullAll();
  }
  t.true(
    (bench.spaces[1]?.eventLog.count ?? 0) < 500,
    'the partition has removed more than half of the events',
  );
  t.true(cursors < 50, `${cursors} cursors`);
  const resumed = bench.begin({ ...wanted, cursor });
  if (isFailure(resumed)) return t.fail(resumed.message);
  bench.write(2, 1, 1);
  t.deepEqual([pull(resumed), pull(resumed)], [[], [2]]);
});

test('a new event causes a read of its partition only', (t) => {
  const bench = new Bench(16);
  const stream = bench.open(t);
  t.is(pull(stream), undefined);
  t.is(bench.reads, 16);
  bench.write(3);
  t.deepEqual(pull(stream), [3]);
  t.is(pull(stream), undefined);
  t.is(bench.reads, 18, 'one read finds the event, the other finds no more');
});

test('events without a notification are found after the next heartbeat', (t) => {
  const bench = new Bench(2);
  const stream = bench.open(t);
  t.is(pull(stream), undefined);
  bench.isTelling = false;
  bench.write(2);
  t.is(pull(stream), undefined);
  bench.clock.advance(5_000);
  t.deepEqual([pull(stream), pull(stream)], [[], [2]]);
});
