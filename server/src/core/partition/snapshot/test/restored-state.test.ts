import { DecodeError, Reader } from '@tuplet/proto';
import test from 'ava';
import {
  idIn,
  type PartitionId,
  type SessionId,
  type SpaceId,
  type TupleId,
} from '../../../../base/ids.ts';
import { described } from '../../jobs/describe-tuples.ts';
import type { PartitionState } from '../../partition-state.ts';
import { attemptOf, committing, completing, putting, writing } from '../../test/testing-changes.ts';
import { away, Driver, home, loadState, op, record, tuple } from '../../test/testing-driver.ts';
import { RestoredState } from '../restored-state.ts';
import { SnapshotCut } from '../snapshot.ts';
import { stateHashOf } from '../state-hash.ts';

const second = 2 as SpaceId;
const both: ReadonlySet<SpaceId> = new Set([home, second]);

function chunksOf(state: PartitionState, size = 1e9): Uint8Array[] {
  const cut = new SnapshotCut(state);
  const chunks: Uint8Array[] = [];
  for (let chunk = cut.next(size); chunk !== undefined; chunk = cut.next(size)) chunks.push(chunk);
  return chunks;
}

function restored(chunks: readonly Uint8Array[], spaces = both): Driver {
  const restoring = new RestoredState(spaces);
  for (const chunk of chunks) restoring.add(chunk);
  const d = new Driver();
  d.state = restoring.finish();
  d.state.verify();
  return d;
}

/** A space with three tuples, the second one handed over, and another space with one tuple. */
function held(): Driver {
  const d = new Driver();
  d.know(away);
  d.write('a');
  const b = d.write('b', { leaseMs: 60_000 });
  d.write('c');
  d.hand(op(away, 1), b);
  d.write('x', { space: second, slot: 9 });
  return d;
}

test('a handed-over tuple is given back in its old place, with one more delivery', (t) => {
  const d = restored(chunksOf(held().state));
  t.deepEqual(d.ready(), ['a', 'b', 'c']);
  t.deepEqual(d.ready(second), ['x']);
  t.like(d.state.tuples.counts(), { ready: 4, handed: 0 });
  const b = d.state.tuples.stored(d.state.tuples.rowOf(idIn(1 as PartitionId, 2) as TupleId));
  t.like(b, { deliveries: 1, leaseEndMs: 1_060_000, state: 'ready' });
  t.is(
    d.state.tuples.stored(d.state.tuples.rowOf(idIn(1 as PartitionId, 1) as TupleId)).deliveries,
    0,
  );
});

test('a restored space skips revisions, and keeps the timestamp, but no sessions, results or events', (t) => {
  const before = held();
  before.do({ kind: 'open-session', leaseMs: 5_000, name: '' });
  const d = restored(chunksOf(before.state));
  t.is(d.state.appliedIndex - before.state.appliedIndex, 2 ** 32);
  t.is(d.state.timestampMs, before.state.timestampMs);
  t.deepEqual(d.events(), []);
  t.is(d.state.sessions.state(away), 'unknown');
  t.like(d.hand(op(away, 1), idIn(1 as PartitionId, 1) as TupleId), { kind: 'stop' });
});

test('a copy keeps the id of its original in snapshots and backups [3.38]', (t) => {
  const d = new Driver();
  const times = { writtenAtMs: undefined, leaseEndMs: undefined, dueMs: undefined };
  const counts = { deliveries: 0, failures: 0, crashes: 0, isDead: false };
  const job = { reasons: [], steps: [], failedAtMs: undefined, endingReason: undefined };
  const copy = { ...tuple('a'), original: { id: 77, ...times, ...counts, ...job } };
  const originalIn = ({ tuples }: PartitionState): unknown =>
    tuples.stored(tuples.oldest(home)).originalId;
  d.commit([writing(copy)]);
  t.is(originalIn(loadState(chunksOf(d.state))), 77);
  t.is(originalIn(restored(chunksOf(d.state)).state), 77);
  d.delete(d.state.tuples.idOf(d.state.tuples.oldest(home)));
  d.write('b');
  t.is(originalIn(d.state), undefined, 'the row is reused');
});

test('a restored space skips the ids that the original cluster may have used since', (t) => {
  const before = held();
  const d = restored(chunksOf(before.state));
  const since = Array.from({ length: 100 }, () => before.write('y'));
  t.true(d.write('z') > Math.max(...since));
  const opened = d.do({ kind: 'open-session', leaseMs: 5_000, name: '' });
  const opening = before.do({ kind: 'open-session', leaseMs: 5_000, name: '' });
  const id = (outcome: unknown): SessionId => Reflect.get(outcome as object, 'session');
  t.true(id(opened) > id(opening));
});

test('outcomes on their way to another partition continue, with numbers that no receiver knows [15.1]', (t) => {
  const before = held();
  const complete = (counter: number): void => {
    const partitions = [7 as PartitionId];
    const prepared = {
      kind: 'abort',
      attempt: attemptOf(1, counter),
      space: home,
      partitions,
    } as const;
    before.do({ ...committing(before.state), prepared });
  };
  complete(50);
  const d = restored(chunksOf(before.state));
  const sent = (state: PartitionState): number[] =>
    state.outbox.to(7 as PartitionId).map(({ number }) => number);
  t.deepEqual(sent(d.state), [1]);
  for (let sequence = 51; sequence < 60; sequence += 1) complete(sequence);
  const { sent: given } = d.state.outbox.numbers();
  const [newest] = sent(before.state).slice(-1);
  t.true((given.find(({ partition }) => partition === 7)?.number ?? 0) > (newest ?? 0));
});

for (const commits of [true, false])
  test(`an intent survives a restore, until its transaction ${commits ? 'commits' : 'aborts'} [15.1]`, (t) => {
    const before = new Driver();
    before.know(away);
    before.defineKey('stock');
    before.put(['stock', 'tea', 9]);
    const claim = before.claim(op(away, 1), before.put(['stock', 'job']));
    const changes = [
      completing(claim),
      putting(record(['stock', 'tea', 8])),
      writing(record(['sold'])),
    ];
    before.prepare(attemptOf(2), changes);
    const d = restored(chunksOf(before.state));
    t.is(d.commit([putting(record(['stock', 'tea', 0]))]).kind, 'miss');
    d.resolve(attemptOf(2), commits);
    t.deepEqual(
      d.records(),
      commits
        ? [['stock', 'tea', 8], ['sold']]
        : [
            ['stock', 'tea', 9],
            ['stock', 'job'],
          ],
    );
    t.is(d.state.intents.count, 0);
  });

test('a job of a restored space keeps its finished steps [5.20]', (t) => {
  const before = held();
  const id = before.write('job');
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: false };
  before.do({ kind: 'hand', operation: op(away, 9), tuples: [id], claim });
  const revision = before.state.tuples.rows.revision(before.state.tuples.rowOf(id));
  const step = { kind: 'step', name: 'charge', result: undefined, atMs: undefined } as const;
  const claims = [{ tuple: id, revision, settlement: step }];
  before.do({ kind: 'settle', operation: undefined, space: home, claims });
  const { state } = restored(chunksOf(before.state));
  t.like(described(state, state.tuples.rowOf(id)).job?.steps, [
    { ...step, isOpen: undefined, tuples: [], wait: undefined },
  ]);
});

test('a job of a restored space is still cancelled [5.26]', (t) => {
  const before = held();
  const tuple = before.write('job');
  before.do({
    kind: 'cancel',
    operation: undefined,
    space: home,
    tuple,
    reason: 'enough',
    deletes: false,
  });
  const { state } = restored(chunksOf(before.state));
  t.is(described(state, state.tuples.rowOf(tuple)).job?.endingReason, 'enough');
});

test('a trace survives a restore and counts towards quotas [5.30]', (t) => {
  const before = new Driver();
  const trace = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
  const write = { kind: 'write', operation: undefined } as const;
  before.do({ ...write, space: home, tuples: [{ ...tuple('job'), trace }] });
  const d = restored(chunksOf(before.state));
  const row = d.state.tuples.rowOf(idIn(1 as PartitionId, 1) as TupleId);
  t.is(described(d.state, row).trace, trace);
  const plain = new Driver();
  plain.do({ ...write, space: home, tuples: [tuple('job')] });
  t.is(d.state.keptIn(home).bytes, plain.state.keptIn(home).bytes + trace.length);
});

test('while 50,000 tuples have a trace, new ones get none [5.30]', (t) => {
  const d = new Driver();
  // The driver would verify all tuples after each entry.
  d.state.verify = () => {};
  const traced = { ...tuple('job'), trace: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01` };
  const write = { kind: 'write', operation: undefined } as const;
  const tuples = Array.from({ length: 1_000 }, () => traced);
  for (let count = 0; count < 51; count += 1) d.do({ ...write, space: home, tuples });
  t.is(d.state.keptIn(home).tuples, 51_000);
  t.is(d.state.jobs.count, 50_000);
  d.delete(idIn(1 as PartitionId, 1) as TupleId);
  d.do({ ...write, space: home, tuples });
  t.is(d.state.jobs.count, 50_000);
});

test('tuples of deleted spaces are omitted', (t) => {
  const before = held();
  before.do({ kind: 'drop-space', space: home });
  t.like(before.state.tuples.counts(), { ready: 1, handed: 1 });
  const d = restored(chunksOf(before.state), new Set([second]));
  t.like(d.state.tuples.counts(), { ready: 1, handed: 0 });
  t.deepEqual(d.ready(second), ['x']);
  // Tuples can use the space's id again.
  d.write('new');
  t.deepEqual(d.ready(), ['new']);
});

test('the result does not depend on chunk sizes, and is reproducible', (t) => {
  const chunks = chunksOf(held().state);
  const { state } = restored(chunks);
  for (const size of [1, 7, 64]) {
    const again = restored(chunksOf(held().state, size));
    t.is(stateHashOf(again.state), stateHashOf(state));
  }
  t.not(stateHashOf(state), stateHashOf(held().state));
});

test('missing or extra bytes are rejected', (t) => {
  const whole = Buffer.concat(chunksOf(held().state));
  for (const bytes of [whole.subarray(0, -1), whole.subarray(0, 40), Buffer.concat([whole, whole])])
    t.throws(() => restored([bytes]), { instanceOf: DecodeError });
  t.throws(() => restored([]), { instanceOf: DecodeError });
});

test('a snapshot that omits a tuple is detected', (t) => {
  const whole = Buffer.concat(chunksOf(held().state));
  const reader = new Reader(whole);
  const ends = [0];
  while (reader.position < reader.end) {
    reader.lengthDelimited();
    ends.push(reader.position);
  }
  // The first item is the header, and the second one is the first tuple.
  const [, from, to] = ends;
  const items = [whole.subarray(0, from), whole.subarray(to)];
  t.throws(() => restored(items), { instanceOf: DecodeError, message: /number of tuples differs/ });
});
