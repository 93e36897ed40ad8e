import test from 'ava';
import type { LogIndex, TimestampMs, TupleId } from '../../../../base/ids.ts';
import { limits } from '../../../../base/limits.ts';
import type { EventPlace } from '../../../../schema/gen/results.ts';
import { levels } from '../../../../schema/levels.ts';
import { SnapshotCut } from '../../snapshot/snapshot.ts';
import { committing, incrementing } from '../../test/testing-changes.ts';
import {
  away,
  Driver,
  home,
  loadState,
  op,
  record,
  templateOf,
  tuple,
} from '../../test/testing-driver.ts';
import { beforeAllEvents, readEvents } from '../../test/testing-events.ts';

function place(revision: number, position: number): EventPlace {
  return { revision: revision as LogIndex, position };
}

test('each kind of event appears in commit order, and the last one of an entry is marked [8.4, 8.5]', (t) => {
  const d = new Driver();
  d.know(away);
  const write = { kind: 'write', operation: undefined, space: home } as const;
  d.do({
    ...write,
    tuples: [record(['a', 1], { leaseMs: 9 }), tuple('b', 20), tuple('c')],
    handOvers: [{ tuple: 1, to: op(away, 1) }],
  });
  const ids = d.allEvents().map((event) => event.tuple.id);
  const [a, b, c] = ids as [TupleId, TupleId, TupleId];
  d.do(committing(d.state, incrementing(templateOf('a', 1), 1, 1, a)), 3);
  d.delete(c);
  d.end(away);
  d.do({ kind: 'expire', tuples: [a, b] }, 50);
  const seen = d
    .allEvents()
    .map((e) => [e.kind, e.place.revision, e.place.position, e.last, e.tuple.id]);
  t.deepEqual(seen, [
    ['written', 2, 0, false, a],
    ['written', 2, 1, false, b],
    ['written', 2, 2, false, c],
    ['taken', 2, 3, true, b],
    ['replaced', 3, 0, true, a],
    ['deleted', 4, 0, true, c],
    ['returned', 5, 0, true, b],
    ['expired', 6, 0, false, a],
    ['expired', 6, 1, true, b],
  ] as never);
  t.deepEqual([...new Set(d.allEvents().map((e) => e.space))], [home]);
  t.deepEqual(
    d.allEvents().map((e) => e.timestampMs - 1_000_000),
    [0, 0, 0, 0, 3, 3, 3, 53, 53],
  );
});

test('reading can start at any position, and returns at least one event up to a limit', (t) => {
  const d = new Driver();
  for (let i = 0; i < 300; i += 1) d.write(`tuple ${i} ${'x'.repeat(i % 200)}`);
  const { eventLog } = d.state;
  for (const from of [0, 1, 137, 299]) {
    const events = readEvents(eventLog, place(from, 0), 1e6, 1e9);
    t.deepEqual(
      events === 'compacted' ? [] : events.map((e) => e.place.revision as number),
      Array.from({ length: 300 - from }, (_, i) => from + 1 + i),
    );
  }
  t.is(readEvents(eventLog, beforeAllEvents, 7, 1e9).length, 7);
  t.is(readEvents(eventLog, beforeAllEvents, 7, 1).length, 1);
  t.deepEqual(readEvents(eventLog, eventLog.lastPlace, 7, 1e9), []);
  t.deepEqual(readEvents(eventLog, place(999, 0), 7, 1e9), []);
});

test('the event log is cut by size and by age, and older positions are reported as compacted [8.8, 8.9]', (t) => {
  const d = new Driver({ eventBytesMax: 1_000, eventAgeMs: 600_000 });
  for (let i = 0; i < 50; i += 1) d.write('x'.repeat(60));
  const { eventLog } = d.state;
  t.true(eventLog.bytes <= 1_000);
  t.true(eventLog.bytes > 800);
  const { cutPlace } = eventLog;
  t.is(readEvents(eventLog, place(cutPlace.revision - 1, 0), 1, 1e9), 'compacted');
  t.is((readEvents(eventLog, cutPlace, 1_000, 1e9) as readonly unknown[]).length, eventLog.count);
  d.do({ kind: 'lead' }, 599_999);
  t.true(eventLog.count > 0);
  d.do({ kind: 'lead' }, 1);
  t.is(eventLog.count, 0);
  t.deepEqual(eventLog.cutPlace, eventLog.lastPlace);
  t.deepEqual(readEvents(eventLog, eventLog.lastPlace, 1, 1e9), []);
  t.is(readEvents(eventLog, cutPlace, 1, 1e9), 'compacted');
});

test('after a pause, a single entry cuts the whole event log, even in a loaded space [8.8]', (t) => {
  const d = new Driver();
  for (let i = 0; i < 5; i += 1) d.write('a');
  const { eventLog } = d.state;
  const { lastPlace } = eventLog;
  t.is(d.state.nextForgetMs(), d.state.timestampMs + limits.eventAgeMs);
  const cut = new SnapshotCut(d.state);
  const chunks: Uint8Array[] = [];
  for (let chunk = cut.next(); chunk !== undefined; chunk = cut.next()) chunks.push(chunk);
  const loaded = loadState(chunks);
  for (const state of [d.state, loaded]) {
    state.apply((state.appliedIndex + 1) as LogIndex, {
      level: levels.levelMax,
      timestampMs: (state.timestampMs + limits.eventAgeMs) as TimestampMs,
      command: { kind: 'expire', tuples: [] },
    });
    state.verify();
    t.is(state.heldBytes.eventLog, 0);
    t.deepEqual(state.eventLog.cutPlace, lastPlace);
    t.is(state.nextForgetMs(), Number.POSITIVE_INFINITY);
  }
});

test('a disabled event log keeps nothing, and always reports it', (t) => {
  const d = new Driver({ eventBytesMax: 0 });
  const before = d.state.eventLog.lastPlace;
  d.write('a');
  t.is(d.state.eventLog.count, 0);
  t.is(readEvents(d.state.eventLog, before, 1, 1e9), 'compacted');
  t.deepEqual(readEvents(d.state.eventLog, d.state.eventLog.lastPlace, 1, 1e9), []);
});

test('memory blocks are freed when all their events are cut', (t) => {
  const d = new Driver({ eventBytesMax: 100_000 });
  for (let i = 0; i < 3_000; i += 1) {
    d.state.apply((d.state.appliedIndex + 1) as LogIndex, {
      level: levels.levelMax,
      timestampMs: d.state.timestampMs,
      command: {
        kind: 'write',
        operation: undefined,
        space: home,
        tuples: [tuple('y'.repeat(300))],
      },
    });
  }
  t.true(d.state.heldBytes.eventLog < 300_000);
  d.state.verify();
});
