import { decodeValue, encodeTuple, type Template } from '@tuplet/proto';
import test from 'ava';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type SessionId,
  type Slot,
  type SpaceId,
  type TupleId,
} from '../../../base/ids.ts';
import type { Command } from '../../../schema/gen/log.ts';
import { levels } from '../../../schema/levels.ts';
import { described } from '../jobs/describe-tuples.ts';
import { SnapshotCut } from '../snapshot/snapshot.ts';
import { tupleWork } from '../store/work-meter.ts';
import { committing, incrementing, putting, taking } from './testing-changes.ts';
import {
  away,
  Driver,
  home,
  loadState,
  op,
  other,
  record,
  resultIn,
  taken,
  templateOf,
  tuple,
} from './testing-driver.ts';

test('§2: admit checks in this order: unknown or ended, closed, busy', (t) => {
  const d = new Driver({ sessionOperationsMax: 10 });
  t.is(d.state.sessions.admit(op(away, 5)), 'unknown-session');
  d.know(away);
  t.is(d.state.sessions.admit(op(away, 5)), 'ok');
  t.is(d.state.sessions.admit(op(away, 10)), 'ok');
  t.is(d.state.sessions.admit(op(away, 11)), 'busy');
  t.is(d.state.sessions.admit(op(away, 11, 2)), 'ok', 'its own low watermark counts');
  d.giveBack(away, 5);
  t.is(d.state.sessions.admit(op(away, 5)), 'closed');
  d.giveBack(away, 9, 6);
  t.deepEqual(
    [5, 6, 7, 8, 9, 15, 16].map((sequence) => d.state.sessions.admit(op(away, sequence))),
    ['closed', 'ok', 'ok', 'ok', 'closed', 'ok', 'busy'],
  );
  t.is(d.state.sessions.admit(op(away, 8, 9)), 'closed');
  d.end(away);
  t.is(d.state.sessions.admit(op(away, 5)), 'ended');
});

test('E1: a tuple is handed over once, and its operation gets it again until the receipt', (t) => {
  const d = new Driver();
  d.know(away);
  d.know(other);
  const id = d.write('a');
  t.deepEqual(taken(d.hand(op(away, 1), id)), ['a']);
  t.is(taken(d.hand(op(other, 1), id)), 'miss');
  t.deepEqual(taken(d.hand(op(away, 1), id)), ['a']);
  t.like(d.state.tuples.counts(), { ready: 0, handed: 1 });
  t.deepEqual(d.receipt(away, 1, id), { kind: 'received' });
  t.is(resultIn(d.state, op(away, 1)), undefined);
  t.is(d.state.tuples.rowOf(id), -1 as never);
});

test('E1: a hand-over includes all its tuples or none', (t) => {
  const d = new Driver();
  d.know(away);
  const a = d.write('a');
  const b = d.write('b', { leaseMs: 10 });
  d.do({ kind: 'lead' }, 10);
  t.is(taken(d.hand(op(away, 1), a, b)), 'miss');
  t.deepEqual(d.ready(), ['a', 'b']);
  t.is(resultIn(d.state, op(away, 1)), undefined);
});

test('E1: an operation that is closed or of an ended session gets nothing', (t) => {
  const d = new Driver();
  d.know(away);
  const id = d.write('a');
  d.giveBack(away, 2);
  t.is(taken(d.hand(op(away, 2), id)), 'closed');
  d.giveBack(away, 4, 4);
  t.is(taken(d.hand(op(away, 3), id)), 'closed');
  t.is(taken(d.hand(op(other, 3), id)), 'unknown-session');
  d.end(away);
  t.is(taken(d.hand(op(away, 5), id)), 'ended');
  t.deepEqual(d.ready(), ['a']);
});

test('E2: a write takes effect once, and a resend gets the first outcome', (t) => {
  const d = new Driver();
  d.know(away);
  const write = {
    kind: 'write',
    space: home,
    tuples: [tuple('a'), tuple('b', 50)],
  } as const;
  const first = d.do({ ...write, operation: op(away, 1) });
  const again = d.do({ ...write, operation: op(away, 1) }, 1_000);
  t.deepEqual(again, first);
  t.deepEqual(d.ready(), ['a', 'b']);
  const request = { kind: 'request', requestId: '0aff', space: home } as const;
  const named = d.do({ ...write, operation: request });
  t.deepEqual(d.do({ ...write, operation: request }, 1_000), named);
  t.is(d.ready().length, 4);
});

test('E2: a write takes effect even if one of its hand-overs is not admitted', (t) => {
  const d = new Driver();
  d.know(away);
  d.know(other);
  d.giveBack(other, 7);
  const outcome = d.do({
    kind: 'write',
    operation: op(away, 1),
    space: home,
    tuples: [tuple('a'), tuple('b'), tuple('c')],
    handOvers: [
      { tuple: 2, to: op(away, 2) },
      { tuple: 0, to: op(other, 7) },
      { tuple: 1, to: op(away, 2) },
    ],
  });
  t.is(outcome.kind, 'result');
  t.deepEqual(taken(d.hand(op(away, 2), 1 as TupleId)), ['c']);
  t.deepEqual(d.ready(), ['a', 'b']);
});

test('E2: a write that is not admitted hands over nothing', (t) => {
  const d = new Driver();
  d.know(other);
  const outcome = d.do({
    kind: 'write',
    operation: op(away, 1),
    space: home,
    tuples: [tuple('a')],
    handOvers: [{ tuple: 0, to: op(other, 1) }],
  });
  t.deepEqual(outcome, { kind: 'stop', why: 'unknown-session' });
  t.is(resultIn(d.state, op(other, 1)), undefined);
  t.like(d.state.tuples.counts(), { ready: 0, handed: 0 });
});

test('increments of one tuple in flight build on each other, and a changed tuple can be missed', (t) => {
  const d = new Driver();
  const bytes = encodeTuple(['counter', 5]);
  const tuples = [{ slot: 0 as Slot, bytes, leaseMs: undefined }];
  const write = { kind: 'write', operation: undefined, space: home } as const;
  d.do({ ...write, tuples });
  const id = d.state.tuples.idOf(d.state.tuples.oldest(home));
  const increment = (template: Template, delta: number) => {
    const outcome = d.commit([incrementing(template, 1, delta, id)]);
    if (outcome.kind !== 'result' || outcome.result.kind !== 'committed') return outcome.kind;
    return outcome.result.sum && decodeValue(outcome.result.sum);
  };
  const [every, five] = [templateOf('counter', { kind: 'any' }), templateOf('counter', 5)];
  t.deepEqual([increment(five, 1), increment(every, 2), increment(five, 1)], [6, 8, 'miss']);
});

test('E3: a returned take gives its tuples back, and can get no others [4.13]', (t) => {
  const d = new Driver();
  d.know(away);
  const [a, b] = [d.write('a'), d.write('b')];
  d.hand(op(away, 2), a, b);
  for (let times = 0; times < 2; times += 1) {
    t.deepEqual(d.giveBack(away, 2), { kind: 'received' });
    t.deepEqual(d.ready(), ['a', 'b']);
    t.is(d.state.tuples.stored(d.state.tuples.rowOf(a)).deliveries, 1);
  }
  t.is(taken(d.hand(op(away, 2), a)), 'closed');
});

test('E3: an operation is closed after the receipt of its last tuple', (t) => {
  const d = new Driver();
  d.know(away);
  const [a, b] = [d.write('a'), d.write('b')];
  d.hand(op(away, 1), a, b);
  d.receipt(away, 1, a);
  t.deepEqual(taken(d.hand(op(away, 1), b)), ['b']);
  d.receipt(away, 1, b);
  t.is(taken(d.hand(op(away, 1), d.write('c'))), 'closed');
});

test('E3: a receipt of another operation, tuple or session changes nothing', (t) => {
  const d = new Driver();
  d.know(away);
  d.know(other);
  const a = d.write('a');
  const b = d.write('b');
  d.hand(op(away, 1), a);
  for (const [session, sequence, id] of [
    [away, 2, a],
    [away, 1, b],
    [other, 1, a],
  ] as const) {
    t.deepEqual(d.receipt(session, sequence, id), { kind: 'received' });
  }
  t.deepEqual(taken(d.hand(op(away, 1), a)), ['a']);
});

test('E3: each of several tuples needs its own receipt', (t) => {
  const d = new Driver();
  d.know(away);
  const ids = ['a', 'b', 'c'].map((text) => d.write(text));
  d.hand(op(away, 1), ...ids);
  d.receipt(away, 1, ids[1] as TupleId);
  t.deepEqual(taken(d.hand(op(away, 1), ids[0] as TupleId)), ['a', 'c']);
  d.end(away);
  t.deepEqual(d.ready(), ['a', 'c']);
});

test('E3: a receipt counts even if its own message raises the low watermark past it', (t) => {
  const d = new Driver();
  d.know(away);
  const id = d.write('a');
  d.hand(op(away, 1), id);
  d.receipt(away, 1, id, 2);
  t.like(d.state.tuples.counts(), { ready: 0, handed: 0 });
  t.deepEqual(d.events(), ['written a', 'taken a']);
});

test('§2: every entry of a session raises its low watermark, and unacknowledged tuples below it are given back [4.20]', (t) => {
  const d = new Driver();
  d.know(away);
  d.know(other);
  const [a, b, c] = [d.write('a'), d.write('b'), d.write('c')];
  d.hand(op(away, 2), b);
  d.hand(op(away, 1), a);
  d.receipt(away, 9, c, 3);
  t.deepEqual(d.ready(), ['a', 'b', 'c']);
  t.deepEqual(d.events().slice(-2), ['returned a', 'returned b']);
  t.is(d.state.tuples.stored(d.state.tuples.rowOf(a)).deliveries, 1);
  t.is(d.state.sessions.admit(op(away, 2)), 'closed');
  // A hand-over within another session's write also raises the receiver's low watermark.
  d.do({
    kind: 'write',
    operation: op(other, 1),
    space: home,
    tuples: [tuple('d')],
    handOvers: [{ tuple: 0, to: op(away, 5, 4) }],
  });
  t.is(d.state.sessions.admit(op(away, 3)), 'closed');
});

test('S1: a home forgets a session only after its end, and never reuses its id [4.5]', (t) => {
  const d = new Driver();
  const opened = d.do({ kind: 'open-session', leaseMs: 5_000, name: 'worker' });
  const session = idIn(1 as PartitionId, 1) as SessionId;
  t.deepEqual(opened, { kind: 'session-opened', session, leaseMs: 5_000 });
  d.do({ kind: 'forget-session', session });
  t.is(d.state.sessions.home(session)?.state, 'open');
  d.end(session);
  t.is(d.state.sessions.home(session)?.state, 'ended');
  d.do({ kind: 'forget-session', session });
  t.is(d.state.sessions.home(session), undefined);
  const next = d.do({ kind: 'open-session', leaseMs: 5_000, name: '' });
  t.like(next, { kind: 'session-opened', session: idIn(1 as PartitionId, 2) as SessionId });
});

test('S1, S3: an ended session cannot become known again while its mark exists [4.5]', (t) => {
  const d = new Driver({ endedMarkMs: 600_000 });
  d.end(away);
  t.deepEqual(d.do({ kind: 'know', session: away }), { kind: 'session', open: false });
  t.is(d.state.sessions.state(away), 'ended');
  d.do({ kind: 'lead' }, 599_999);
  t.is(d.state.sessions.state(away), 'ended');
  d.do({ kind: 'lead' }, 1);
  t.is(d.state.sessions.state(away), 'unknown');
});

test('S3: a session leaves a mark at its home, which stays when the home forgets it [4.5]', (t) => {
  const d = new Driver();
  const opened = d.do({ kind: 'open-session', leaseMs: 5_000, name: '' });
  const session = opened.kind === 'session-opened' ? opened.session : away;
  d.end(session);
  t.is(d.state.sessions.state(session), 'ended', 'an OPEN may still arrive here');
  t.deepEqual(d.state.sessions.counts, { known: 0, home: 1, ended: 1 });
  d.do({ kind: 'forget-session', session });
  t.is(taken(d.hand(op(session, 1), d.write('a'))), 'ended');
  t.is(taken(d.hand(op(away, 1), d.write('b'))), 'unknown-session');
});

test('E4: the end of a session gives back its tuples in their old places, and forgets it [3.25, 4.20]', (t) => {
  const d = new Driver();
  d.know(away);
  d.know(other);
  const ids = ['a', 'b', 'c', 'd', 'e'].map((text) => d.write(text)) as TupleId[];
  const [a, b, c, , e] = ids as [TupleId, TupleId, TupleId, TupleId, TupleId];
  d.hand(op(away, 4), a, c);
  d.hand(op(other, 1), b);
  d.hand(op(away, 2), e);
  t.deepEqual(d.ready(), ['d']);
  t.deepEqual(d.end(away), { kind: 'done' });
  t.deepEqual(d.ready(), ['a', 'c', 'd', 'e']);
  t.deepEqual(d.events().slice(-3), ['returned e', 'returned a', 'returned c']);
  t.is(resultIn(d.state, op(away, 4)), undefined);
  t.is(d.state.sessions.state(away), 'ended');
  t.deepEqual(d.end(away), { kind: 'done' });
  t.is(d.state.tuples.stored(d.state.tuples.rowOf(a)).deliveries, 1);
});

test('E4: each entry gives back a batch, and the rest stays reserved until GIVE-BACK, in order [4.20]', (t) => {
  const d = new Driver({ batchTuplesMax: 2 });
  d.know(away);
  d.know(other);
  const ids = ['a', 'b', 'c', 'd', 'e'].map((text) => d.write(text)) as TupleId[];
  const [a, b, c, e, f] = ids as [TupleId, TupleId, TupleId, TupleId, TupleId];
  d.hand(op(away, 2), a, b, c);
  d.hand(op(away, 1), f);
  d.hand(op(other, 1), e);
  d.end(away);
  t.is(d.state.sessions.state(away), 'ended');
  t.deepEqual(d.ready(), ['a', 'e']);
  t.is(d.state.returns.count, 2);
  // It is still handed over, but has no owner: no receipt removes it, and no other take gets it.
  d.receipt(away, 2, b);
  d.receipt(other, 1, b);
  t.is(taken(d.hand(op(other, 2), b)), 'miss');
  t.is(taken(d.hand(op(away, 3), a)), 'ended');
  t.like(d.state.tuples.counts(), { ready: 2, handed: 3 });
  // Tuples that are released in the meantime come after it, and their entry gives back the first
  // ones.
  d.end(other);
  t.deepEqual(d.events().slice(-2), ['returned b', 'returned c']);
  t.is(d.state.returns.count, 1);
  d.do({ kind: 'give-back' });
  t.deepEqual(d.ready(), ['a', 'b', 'c', 'd', 'e']);
  t.is(d.state.tuples.stored(d.state.tuples.rowOf(e)).deliveries, 1);
  const { length } = d.events();
  d.do({ kind: 'give-back' });
  t.is(d.events().length, length);
});

test('a raised low watermark gives back one batch per entry, whatever else the entry does [4.20]', (t) => {
  const d = new Driver({ batchTuplesMax: 2 });
  d.know(away);
  const ids = ['a', 'b', 'c', 'd'].map((text) => d.write(text)) as TupleId[];
  d.hand(op(away, 1), ...ids);
  d.giveBack(away, 9, 5);
  t.deepEqual(d.ready(), ['a', 'b']);
  t.is(d.state.sessions.admit(op(away, 1)), 'closed');
  t.is(resultIn(d.state, op(away, 1)), undefined);
  d.receipt(away, 1, ids[3] as TupleId, 6);
  t.is(
    d.state.returns.count,
    2,
    'a receipt below the low watermark does not count, and a low watermark adds nothing',
  );
  d.do({ kind: 'give-back' });
  t.deepEqual(d.ready(), ['a', 'b', 'c', 'd']);
  t.is(d.state.sessions.bytesOf(away), 0);
});

test('an entry gives back one batch, or one tuple, always in order [4.20]', (t) => {
  const d = new Driver({ batchWorkMax: 2 * tupleWork + 10 });
  d.know(away);
  const texts = ['eleven bytes', 'nine bytes', 'x', 'y'];
  d.hand(op(away, 1), ...texts.map((text) => d.write(text)));
  d.end(away);
  t.deepEqual(d.ready(), ['eleven bytes']);
  d.do({ kind: 'give-back' });
  t.deepEqual(d.ready(), ['eleven bytes', 'nine bytes']);
  d.do({ kind: 'give-back' });
  t.deepEqual(d.ready(), texts);
});

test('E5: only ready tuples whose lease is over expire [4.28]', (t) => {
  const d = new Driver();
  d.know(away);
  const [a, b, c] = [
    d.write('a', { leaseMs: 10 }),
    d.write('b', { leaseMs: 11 }),
    d.write('c', { leaseMs: 10 }),
  ];
  d.hand(op(away, 1), c);
  t.deepEqual(d.state.expiredRows((d.timestampMs + 9) as never), []);
  d.do({ kind: 'lead' }, 10);
  t.deepEqual(d.state.expiredRows(d.state.timestampMs), [a]);
  d.do({ kind: 'expire', tuples: [a, b, c] });
  t.deepEqual(d.ready(), ['b']);
  t.like(d.state.tuples.counts(), { ready: 1, handed: 1 });
  // An expired tuple stays handed over. When it is given back, it expires.
  d.end(away);
  t.deepEqual(d.events().slice(-2), ['expired a', 'expired c']);
  t.is(d.state.tuples.rowOf(c), -1 as never);
});

test('a tuple whose deadline equals the timestamp is invisible forever [4.25]', (t) => {
  const d = new Driver();
  d.know(away);
  const id = d.write('a', { leaseMs: 10 });
  const commit = committing(d.state, taking(id));
  d.do({ kind: 'lead' }, 10);
  t.false(d.state.tuples.rows.visible(d.state.tuples.rowOf(id), d.state.timestampMs));
  t.is(taken(d.hand(op(away, 1), id)), 'miss');
  t.is(d.do(commit).kind, 'miss');
  t.like(d.delete(id), { result: { kind: 'cancelled', found: false } });
  const renewed = d.do({
    kind: 'renew',
    operation: undefined,
    tuple: id,
    leaseMs: 99,
    space: home,
  });
  t.like(renewed, { result: { kind: 'renewed', found: false } });
});

test("a lease starts at the entry's timestamp, and a renewal replaces it, even while handed over", (t) => {
  const d = new Driver();
  d.know(away);
  const id = d.write('a', { leaseMs: 10 });
  t.is(d.state.tuples.deadlines.nextMs, d.timestampMs + 10);
  d.hand(op(away, 1), id);
  t.is(d.state.tuples.deadlines.nextMs, Number.POSITIVE_INFINITY);
  d.do({ kind: 'renew', operation: undefined, tuple: id, leaseMs: 100, space: home }, 5);
  d.end(away);
  t.is(d.state.tuples.deadlines.nextMs, d.timestampMs + 100);
  d.do({ kind: 'renew', operation: undefined, tuple: id, leaseMs: undefined, space: home });
  t.is(d.state.tuples.deadlines.nextMs, Number.POSITIVE_INFINITY);
});

test('a put keeps id, age and lease, or sets another, and its revision is its log position [3.15, 15.6]', (t) => {
  const d = new Driver();
  d.defineKey('k');
  const id = d.put(['k', 'a', 1], { leaseMs: 50 });
  const leaseEndMs = d.timestampMs + 50;
  d.put(['k', 'b', 1]);
  t.is(d.put(['k', 'a', 2]), id);
  const after = d.state.tuples.stored(d.state.tuples.rowOf(id));
  t.deepEqual(d.records(), [
    ['k', 'a', 2],
    ['k', 'b', 1],
  ]);
  t.like(after, { leaseEndMs, revision: d.state.appliedIndex });
  d.commit([putting(record(['k', 'a', 3], { leaseMs: 5 }))]);
  t.is(d.state.tuples.stored(d.state.tuples.rowOf(id)).leaseEndMs, (d.timestampMs + 5) as never);
  const [event] = d.allEvents().slice(-1);
  t.is(event?.kind, 'replaced');
  t.deepEqual(event?.old, { revision: after.revision, bytes: encodeTuple(['k', 'a', 2]) });
});

test('a remembered sum keeps no other memory alive', (t) => {
  const d = new Driver();
  d.know(away);
  d.defineKey('k');
  const id = d.put(['k', 'x'.repeat(1_000), 1]);
  d.commit([incrementing(templateOf('k', { kind: 'any' }, 1), 2, 1, id)], op(away, 1));
  const result = resultIn(d.state, op(away, 1));
  if (result?.kind !== 'committed') return t.fail(result?.kind);
  t.is(result.sum?.buffer.byteLength, result.sum?.length);
});

test('a dropped space loses its ready tuples in batches, and the others when they are given back', (t) => {
  const d = new Driver({ batchTuplesMax: 2, batchBytesMax: 100 });
  d.know(away);
  const ids = ['a', 'b', 'c', 'd'].map((text) => d.write(text));
  d.hand(op(away, 1), ids[0] as TupleId, ids[3] as TupleId);
  const elsewhere = d.write('x', { space: 2 });
  d.write('e');
  const drop = () => d.do({ kind: 'drop-space', space: home });
  drop();
  t.deepEqual(d.ready(), ['e']);
  drop();
  t.like(d.state.tuples.counts(home), { ready: 0, handed: 2 });
  t.deepEqual(taken(d.hand(op(away, 1), elsewhere)), ['a', 'd']);
  d.receipt(away, 1, ids[3] as TupleId);
  d.end(away);
  t.like(d.state.tuples.counts(), { ready: 1, handed: 0 });
  t.deepEqual(d.events().slice(-1), ['deleted a']);
  t.deepEqual([...d.state.tuples.spaces()], [2 as SpaceId]);
});

test('a dropped space accepts no writes, even after a snapshot, but resent ones get their answer', (t) => {
  const d = new Driver();
  d.know(away);
  const write = (sequence: number): Command => ({
    ...{ kind: 'write', operation: op(away, sequence), space: home },
    ...{
      tuples: [{ slot: 0 as Slot, bytes: Buffer.from('a'), leaseMs: undefined }],
    },
  });
  t.is(d.do(write(1)).kind, 'result');
  // The space is empty and stays empty.
  for (let i = 0; i < 2; i += 1) d.do({ kind: 'drop-space', space: home });
  const cut = new SnapshotCut(d.state);
  const chunks = [cut.next(1e9) as Uint8Array];
  cut.abort();
  const loaded = loadState(chunks);
  for (const state of [d.state, loaded]) {
    t.true(state.dropped.has(home));
    t.false(state.dropped.has(2 as SpaceId));
    const apply = (command: Command): string =>
      state.apply((state.appliedIndex + 1) as LogIndex, {
        level: levels.levelMax,
        timestampMs: state.timestampMs,
        command,
      }).kind;
    t.is(apply(write(2)), 'miss');
    t.is(apply(write(1)), 'result');
    t.is(state.tuples.counts(home).ready, 0);
  }
});

test('a dropped space loses its tuples in one batch, including its claims', (t) => {
  const d = new Driver();
  d.know(away);
  const tuples = Array.from({ length: 500 }, () => tuple('a'));
  const write = { kind: 'write', operation: undefined, space: home, tuples } as const;
  d.do({ ...write });
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: false };
  const [id] = [d.state.tuples.idOf(d.state.tuples.oldestReady(home))];
  d.do({ kind: 'hand', operation: op(away, 1), tuples: [id], claim });
  d.do({ kind: 'drop-space', space: home });
  t.like(d.state.tuples.counts(home), { ready: 0, claimed: 0 });
  t.is(d.state.sessions.bytesOf(away), 0);
  d.end(away);
  t.deepEqual([...d.state.tuples.spaces()], []);
});

test('a batch of a dropped space is limited in work, but has at least one tuple', (t) => {
  const d = new Driver({ batchTuplesMax: 9, batchWorkMax: 2 * tupleWork + 5 });
  for (const text of ['abcdefgh', 'ab', 'cd', 'ef']) d.write(text);
  d.do({ kind: 'drop-space', space: home });
  t.deepEqual(d.ready(), ['ab', 'cd', 'ef']);
  d.do({ kind: 'drop-space', space: home });
  t.deepEqual(d.ready(), ['ef']);
});

test('the results and tuples of a session are counted until its low watermark passes them [4.11]', (t) => {
  const d = new Driver();
  d.know(away);
  const id = d.write('twelve bytes');
  t.is(d.state.sessions.bytesOf(away), 0);
  d.hand(op(away, 1), id);
  t.is(d.state.sessions.bytesOf(away), 12 + 512);
  d.delete(d.write('b'), op(away, 3));
  t.is(d.state.sessions.bytesOf(away), 12 + 512 + 16);
  t.is(d.state.sessions.bytesOf(away, op(away, 2).sequence), 16);
  d.receipt(away, 1, id, 4);
  t.is(d.state.sessions.bytesOf(away), 0);
  d.state.verify();
});

test('entries are applied in order, and each once', (t) => {
  const d = new Driver();
  d.write('a');
  const lead = {
    level: levels.levelMax,
    timestampMs: d.state.timestampMs,
    command: { kind: 'lead' },
  } as const;
  t.throws(() => d.state.apply(1 as LogIndex, lead), { message: /in order/ });
  t.throws(() => d.state.apply(3 as LogIndex, lead), { message: /in order/ });
});

test('the timestamp never decreases, whatever an entry contains [4.24]', (t) => {
  const d = new Driver();
  d.do({ kind: 'lead' }, 100);
  d.do({ kind: 'lead' }, -500);
  t.is(d.state.timestampMs, 1_000_100 as never);
});

test('a job has the time of its last failure, also after a snapshot [5.11]', (t) => {
  const d = new Driver();
  const id = d.write('a');
  const claim = { timeoutMs: 10, failuresMax: 3, detached: false };
  const crash = (sequence: number): void => {
    d.know(away);
    d.do({ kind: 'hand', operation: op(away, sequence), tuples: [id], claim });
    d.do({ kind: 'expire', tuples: [id] }, 10);
  };
  const failedAtMs = (state = d.state) => described(state, state.tuples.rowOf(id)).job?.failedAtMs;
  for (const sequence of [1, 2]) crash(sequence);
  t.is(failedAtMs(), d.state.timestampMs);
  t.is(
    failedAtMs(loadState([new SnapshotCut(d.state).next(1e9) as Uint8Array])),
    d.state.timestampMs,
  );
});
