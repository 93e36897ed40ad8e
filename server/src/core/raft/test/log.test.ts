import test from 'ava';
import * as fc from 'fast-check';
import { configurationOf } from '../configuration.ts';
import { RaftLog, type Unwritten } from '../log.ts';
import { Entry, EntryKind, noBytes, type Snapshot } from '../message.ts';

const noLimit = Number.POSITIVE_INFINITY;

/** Entries of one term, with indexes `from` to `to`. */
function entries(term: number, from: number, to: number): Entry[] {
  return Array.from(
    { length: to - from + 1 },
    (_, at) => new Entry(term, from + at, EntryKind.normal, noBytes),
  );
}

/** A log with these entries on disk, all of them committed and applied. */
function logOf(stored: readonly Entry[]): RaftLog {
  const hardState = { term: 1, vote: 0, commit: stored.length };
  const start = { hardState, baseIndex: 0, baseTerm: 0, entries: stored, snapshot: null };
  return new RaftLog(start, stored.length);
}

const snapshotAt = (index: number): Snapshot => ({
  index,
  term: 1,
  configuration: configurationOf([1, 2, 3]),
  payload: noBytes,
});

const placesOf = (list: readonly Entry[]): number[][] =>
  list.map(({ term, index }) => [term, index]);

test('entries are handed out once to be written, and again only if they are replaced', (t) => {
  const log = logOf([]);
  log.append(entries(2, 1, 4));
  const first = log.takeUnwritten().entries;
  t.false(log.isUnwritten);
  log.append(entries(3, 3, 3));
  t.deepEqual(placesOf(log.takeUnwritten().entries), [[3, 3]]);
  t.is(log.lastIndex, 3);
  t.is(first.length, 4, 'what was handed out does not change');
});

test('a page of entries has as many as fit, and at least one', (t) => {
  const log = logOf(entries(1, 1, 9));
  t.is(log.entriesFrom(2, 0).length, 1);
  t.is(log.entriesFrom(2, 3 * 24).length, 3);
  t.is(log.entriesFrom(2, noLimit).length, 8);
  t.is(log.entriesFrom(10, noLimit).length, 0);
});

test('any sequence of appends and writes gives the same log and the same disk as plain arrays', async (t) => {
  const move = fc.oneof(
    fc.record({
      kind: fc.constant('append' as const),
      back: fc.nat(4),
      count: fc.integer({ min: 1, max: 4 }),
    }),
    fc.record({ kind: fc.constant('write' as const) }),
    fc.record({ kind: fc.constant('finish' as const) }),
  );
  await fc.assert(
    fc.property(fc.array(move, { maxLength: 60 }), (moves) => {
      const log = logOf([]);
      let model: Entry[] = [];
      let disk: Entry[] = [];
      const writes: Unwritten[] = [];
      let term = 1;
      for (const each of moves) {
        if (each.kind === 'append') {
          const from = Math.max(1, model.length + 1 - each.back);
          term += 1;
          const added = entries(term, from, from + each.count - 1);
          model = [...model.slice(0, from - 1), ...added];
          log.append(added);
        } else if (each.kind === 'write') {
          writes.push(log.takeUnwritten());
        } else {
          const write = writes.shift();
          if (write === undefined) continue;
          const [first] = write.entries;
          if (first !== undefined) disk = [...disk.slice(0, first.index - 1), ...write.entries];
          log.stored(write);
        }
        t.deepEqual(log.entriesFrom(1, noLimit), model);
        t.deepEqual(disk.slice(0, log.durable), model.slice(0, log.durable));
      }
      writes.push(log.takeUnwritten());
      for (const write of writes) log.stored(write);
      t.is(log.durable, model.length, 'in the end everything is durable');
    }),
  );
});

/** A log from which a follower wanted a snapshot, because the entries up to 5 are gone. */
function logWithRequest(): RaftLog {
  const log = logOf(entries(1, 1, 10));
  log.trim(5);
  return log;
}

test('a requested snapshot stays wanted until the replica has written one', (t) => {
  const log = logWithRequest();
  t.false(log.isSnapshotWanted);
  t.is(log.snapshot(), null);
  t.true(log.isSnapshotWanted);
  log.compact(snapshotAt(8));
  t.false(log.isSnapshotWanted);
  t.is(log.snapshot()?.index, 8);
});

test('a snapshot from the leader also fulfils the request', (t) => {
  const log = logWithRequest();
  log.snapshot();
  const snapshot = snapshotAt(20);
  log.restore(snapshot);
  t.is(log.appliable, log.applied, 'nothing is applied until it is installed');
  log.installed(snapshot);
  t.false(log.isSnapshotWanted);
  t.is(log.snapshot()?.index, 20);
});

test('a snapshot that is too old does not fulfil the request', (t) => {
  const log = logWithRequest();
  log.compact(snapshotAt(5));
  log.trim(8);
  t.is(log.snapshot(), null);
  log.compact(snapshotAt(5));
  t.true(log.isSnapshotWanted);
  log.compact(snapshotAt(10));
  t.false(log.isSnapshotWanted);
});
