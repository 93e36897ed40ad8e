import {
  decodeTuple,
  decodeValue,
  encodeTuple,
  encodeValue,
  Float,
  limits,
  type Value,
} from '@tuplet/proto';
import test from 'ava';
import { idIn, type TupleId } from '../../../base/ids.ts';
import type { Change } from '../../../schema/gen/coordination.ts';
import type { SessionOperation } from '../../../schema/gen/log.ts';
import { describeRejection } from '../../../schema/rejections.ts';
import { incremented } from '../../partition/grid/increment.ts';
import {
  deletion,
  incrementing,
  putting,
  updating,
  writing,
} from '../../partition/test/testing-changes.ts';
import { comparable } from '../../partition/test/testing-driver.ts';
import {
  any,
  define,
  handed,
  mutate,
  newGroup,
  newTuple,
  operation,
  put,
  register,
  type Said,
  type TestingPartition,
  take,
  template,
  testSpace,
  transaction,
  withSession,
  write,
} from './testing-bed.ts';

const lock = template('lock', any);
const counter = template('counter', any);

/** A partition in which each lock has a unique key. */
function keyedGroup(): TestingPartition {
  const group = newGroup();
  define(group, 'lock', { isUnique: true });
  return group;
}

function writeLock(group: TestingPartition, op: SessionOperation | undefined, key = 1): void {
  group.receive(1, write(group, op, newTuple('lock', key)));
}

function increment(group: TestingPartition, op: SessionOperation, matching = counter): void {
  group.receive(1, mutate(group, op, transaction(incrementing(matching, 1, 1))));
}

function sumOf(said: Said<'result'> | undefined): Value | undefined {
  return said?.result.kind === 'committed'
    ? said.result.sum && decodeValue(said.result.sum)
    : undefined;
}

/** Removes the results that were sent, and returns what each change did or why it was rejected. */
function results(group: TestingPartition): string[] {
  return group.take('result').map(({ result }) => {
    if (result.kind !== 'unchanged') return result.kind;
    return result.rejection ? describeRejection(result.rejection).reason : 'unchanged';
  });
}

test('a resent write gets its first outcome', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, write(group, operation(session, 1), newTuple('job', 1)));
  group.receive(2, write(group, operation(session, 1), newTuple('job', 1)));
  group.settle();
  const results = group.take('result').map(({ result }) => result);
  t.deepEqual(results[0], results[1]);
  t.is(group.state.tuples.counts().ready, 1);
});

test('a request that was answered "nothing" never acts later, even under a new leader [4.16]', (t) => {
  const group = newGroup();
  const identity = (requestId: string) =>
    ({ kind: 'request', requestId, space: testSpace }) as const;
  const send = (requestId: string, change: Change): void => {
    const { epoch } = group;
    group.receive(1, {
      kind: 'mutate',
      call: 9,
      operation: identity(requestId),
      epoch,
      change,
    });
    group.settle();
  };
  define(group, 'lock', { isUnique: true });
  const absent = transaction(writing(newTuple('lock', 1, 0)));
  const sum = (field: number): Change =>
    transaction(incrementing(template('lock', 1, any), field, 1));
  send('01', sum(2));
  send('02', absent);
  send('03', absent);
  // The tag is not a number, so this is always rejected.
  send('04', sum(0));
  const first = group.take('result').map(({ result }) => result);
  t.deepEqual(
    first.map(({ kind }) => kind),
    ['unchanged', 'committed', 'unchanged', 'unchanged'],
  );
  t.like(first[3], { rejection: { cause: 'not-a-number' } });
  const row = group.state.tuples.oldest(testSpace);
  send('05', deletion(group.state.tuples.idOf(row)));
  group.take('result');
  group.elect();
  send('03', absent);
  t.is(group.state.tuples.counts().ready, 0);
  send('06', absent);
  send('01', sum(2));
  send('04', sum(2));
  const later = group.take('result').map(({ result }) => result);
  t.deepEqual([later[0], later[2], later[3]], [first[2], first[0], first[3]]);
  const left = group.state.tuples.bytesOf(group.state.tuples.oldest(testSpace));
  t.deepEqual(decodeTuple(left), ['lock', 1, 0]);
});

test('a delayed tuple whose lease is over is absent, even before it is removed [4.25]', (t) => {
  const group = keyedGroup();
  put(group, { ...newTuple('lock', 1), delayMs: 40, leaseMs: 50 });
  group.nowMs += 60;
  put(group, newTuple('other', 1));
  t.is(group.state.tuples.counts().delayed, 1);
  writeLock(group, undefined);
  group.settle();
  t.deepEqual(results(group), ['written']);
});

test('of two writes of one unique key in one turn, the second finds the tuple of the first', (t) => {
  const group = keyedGroup();
  const session = withSession(group);
  writeLock(group, operation(session, 1));
  writeLock(group, operation(session, 2));
  t.is(group.pending.length, 2);
  group.settle();
  t.deepEqual(results(group), ['written', 'KEY_EXISTS']);
  t.is(group.state.tuples.counts().ready, 1);
});

test('concurrent sends of one request id all get the first outcome [4.16]', (t) => {
  const group = newGroup();
  let sent = 0;
  const again = (requestId: string, change: Change): void => {
    const identity = { kind: 'request', requestId, space: testSpace } as const;
    for (let count = 0; count < 3; count += 1) {
      sent += 1;
      const { epoch } = group;
      const call = 100 + sent;
      group.receive(1, { kind: 'mutate', call, operation: identity, epoch, change });
    }
    group.settle();
    const results = group.take('result').map(({ result }) => comparable(result));
    t.is(results.length, 3, change.kind);
    t.deepEqual(results[1], results[0]);
    t.deepEqual(results[2], results[0]);
  };
  define(group, 'lock', { isUnique: true });
  again('0a', transaction(writing(newTuple('lock', 1, 1))));
  const row = group.state.tuples.oldest(testSpace);
  again('0b', transaction(putting(newTuple('lock', 1, 3))));
  again('0c', transaction(incrementing(template('lock', 1, 3), 2, 1)));
  t.deepEqual(decodeTuple(group.state.tuples.bytesOf(row)), ['lock', 1, 4]);
});

test('a full disk rejects new data before it is logged [10.1]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const send = (sequence: number): void =>
    group.receive(1, write(group, operation(session, sequence), newTuple('job', 1)));
  send(1);
  group.settle();
  group.take('result');
  group.full = 'disk';
  send(1);
  t.deepEqual(results(group), ['written'], 'an applied change gets its result again');
  send(2);
  t.deepEqual(
    group.take('rejected').map(({ reason }) => reason),
    ['DISK_FULL'],
  );
  // Changes that free space or add no data still work.
  const tuple = group.state.tuples.idOf(group.state.tuples.oldest(testSpace));
  const byId = deletion(tuple);
  group.receive(1, mutate(group, operation(session, 9), byId));
  group.settle();
  t.deepEqual(results(group), ['cancelled']);
});

test('without free memory, writes are rejected and takes continue [10.1]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  group.full = 'memory';
  group.receive(1, write(group, operation(session, 1), newTuple('job', 2)));
  t.deepEqual(
    group.take('rejected').map(({ reason }) => reason),
    ['MEMORY_FULL'],
  );
  group.receive(1, take(group, operation(session, 2), template('job', any)));
  group.settle();
  t.is(group.take('result').length, 1);
});

test('a write to a dropped space is rejected: the caller has an old map [6.12]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const send = (sequence: number): void =>
    group.receive(1, write(group, operation(session, sequence), newTuple('job', 1)));
  send(1);
  group.settle();
  group.take('result');
  group.dropped.add(testSpace);
  send(1);
  t.deepEqual(group.kinds(), ['result'], 'an applied send gets its result again');
  send(2);
  t.like(group.take('rejected')[0], { reason: 'STALE_MAP' });
  t.is(group.pending.length, 0);
});

test("a write after its space's drop in the log is rejected, even if the node's map is older [6.12]", (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(2, { kind: 'drop-space', call: 1, space: testSpace });
  group.receive(1, write(group, operation(session, 1), newTuple('job', 1)));
  group.settle();
  t.like(group.take('rejected')[0], { reason: 'STALE_MAP' });
  group.receive(1, take(group, operation(session, 2), template('job', any)));
  t.like(group.take('rejected')[0], { reason: 'STALE_MAP' });
  t.is(group.state.tuples.counts(testSpace).ready, 0);
});

test('while a replica with room may take over, a full disk only asks for a retry', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.full = 'disk';
  group.mayGetRoom = true;
  group.receive(1, write(group, operation(session, 1), newTuple('job', 1)));
  group.mayGetRoom = false;
  group.receive(1, write(group, operation(session, 2), newTuple('job', 1)));
  t.deepEqual(
    group.take('rejected').map(({ reason }) => reason),
    ['NO_LEADER', 'DISK_FULL'],
  );
});

test('writes of several unique keys do not wait for each other', (t) => {
  const group = keyedGroup();
  for (const key of [1, 2, 3]) writeLock(group, undefined, key);
  t.is(group.commit(), 3);
  t.deepEqual(results(group), ['written', 'written', 'written']);
});

test('a write fails if the tuple with its key stays handed over for 5 s [7.4]', (t) => {
  const group = keyedGroup();
  const session = withSession(group);
  put(group, newTuple('lock', 1));
  group.receive(1, take(group, operation(session, 1), lock));
  group.settle();
  group.kinds();
  writeLock(group, operation(session, 2));
  group.settle();
  group.pass(4_999);
  group.settle();
  t.deepEqual(results(group), []);
  group.pass(1);
  group.settle();
  t.like(group.take('rejected'), [{ reason: 'TUPLE_BUSY' }]);
});

for (const order of ['before', 'after'])
  test(`a write of a unique key waits for a receipt that arrives ${order} it [7.4]`, (t) => {
    const group = keyedGroup();
    const session = withSession(group);
    const taking = operation(session, 1);
    const { sequence, lowWatermark } = taking;
    const receipts = put(group, newTuple('lock', 1)).map((tuple) => ({ sequence, tuple }));
    group.receive(1, take(group, taking, lock));
    group.settle();
    group.kinds();
    const receipt = { session, lowWatermark, receipts, returned: [] };
    if (order === 'after') writeLock(group, operation(session, 2));
    group.receive(1, { kind: 'acknowledge', canWait: true, call: 9, ...receipt });
    if (order === 'before') writeLock(group, operation(session, 2));
    group.settle();
    t.deepEqual(results(group), ['written']);
  });

test('§3: for a new leader, tuples that were handed over before it count as present', (t) => {
  const group = keyedGroup();
  const session = withSession(group);
  put(group, newTuple('lock', 1));
  group.receive(1, take(group, operation(session, 1), lock));
  group.settle();
  group.elect();
  group.kinds();
  writeLock(group, operation(session, 2));
  group.settle();
  group.pass(5_000);
  group.settle();
  t.like(group.take('rejected'), [{ reason: 'TUPLE_BUSY' }]);
});

test('a tuple whose lease is over does not count as present', (t) => {
  const group = keyedGroup();
  const session = withSession(group);
  put(group, { ...newTuple('lock', 1), leaseMs: 50 });
  group.pass(60);
  group.settle();
  writeLock(group, operation(session, 1));
  group.settle();
  t.deepEqual(results(group), ['written']);
});

test('a tuple whose renewal is in flight stays, even if its old lease ends meanwhile', (t) => {
  const group = keyedGroup();
  const session = withSession(group);
  const [tuple] = put(group, { ...newTuple('lock', 1), leaseMs: 50 });
  const renewal = {
    kind: 'renew',
    space: testSpace,
    tuple: tuple as TupleId,
    leaseMs: 1_000,
  } as const;
  group.receive(1, mutate(group, undefined, renewal));
  group.nowMs += 60;
  writeLock(group, operation(session, 1));
  // A take that arrives now waits for the decision, and then gets the tuple.
  group.receive(1, take(group, operation(session, 2), lock));
  group.settle();
  t.deepEqual(results(group), ['renewed', 'KEY_EXISTS', 'handed']);
  t.is(group.state.tuples.counts().handed, 1);
});

test('a second renewal also takes effect if the lease seemed over when it was sent', (t) => {
  const group = keyedGroup();
  const session = withSession(group);
  const [oldest] = put(group, { ...newTuple('lock', 1), leaseMs: 50 });
  const tuple = oldest as TupleId;
  const renewal = { kind: 'renew', space: testSpace, tuple, leaseMs: 1_000 } as const;
  group.receive(1, mutate(group, undefined, renewal));
  group.nowMs += 900;
  group.receive(1, mutate(group, undefined, renewal));
  group.nowMs += 600;
  group.commit(1);
  group.kinds();
  writeLock(group, operation(session, 1));
  group.settle();
  t.deepEqual(results(group), ['renewed', 'KEY_EXISTS']);
  t.true(group.state.tuples.rows.isReady(group.state.tuples.rowOf(tuple)));
});

test('a tuple whose renewal is in flight is handed to the take that was offered it', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const [tuple] = put(group, { ...newTuple('lock', 1), leaseMs: 50 }, newTuple('lock', 2));
  group.receive(1, register(group, operation(session, 1), lock));
  const [offer] = group.take('offer');
  const renewal = {
    kind: 'renew',
    space: testSpace,
    tuple: tuple as TupleId,
    leaseMs: 60,
  } as const;
  group.receive(1, mutate(group, undefined, renewal));
  const accept = { kind: 'accept', call: 1, operation: operation(session, 1) } as const;
  if (offer === undefined) return t.fail();
  group.receive(1, { ...accept, epoch: offer.epoch, offer: offer.offer });
  group.settle();
  t.deepEqual(group.take('miss'), []);
  t.false(group.state.tuples.rows.isReady(group.state.tuples.rowOf(tuple as TupleId)));
});

test('a take that arrives while the oldest match is being renewed gets that tuple', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const [oldest] = put(group, { ...newTuple('lock', 1), leaseMs: 50 }, newTuple('lock', 2));
  const tuple = oldest as TupleId;
  const renewal = { kind: 'renew', space: testSpace, tuple, leaseMs: 60 } as const;
  group.receive(1, mutate(group, undefined, renewal));
  group.receive(1, take(group, operation(session, 1), lock));
  group.settle();
  t.true(group.state.tuples.rows.isHeld(group.state.tuples.rowOf(tuple)));
});

test('of two increments in one turn, the second builds on the first', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 5));
  increment(group, operation(session, 1));
  increment(group, operation(session, 2));
  t.is(group.commit(), 2);
  t.deepEqual(group.take('result').map(sumOf), [6, 7]);
});

test('a take gets a tuple that other clients keep changing', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 5));
  increment(group, operation(session, 1));
  group.receive(1, take(group, operation(session, 2), counter));
  // There is always an increment in flight.
  for (let sequence = 3; sequence <= 10; sequence += 1) {
    increment(group, operation(session, sequence));
    group.commit(1);
  }
  t.deepEqual(handed(group.take('result').find(({ call }) => call === 2)).length, 1);
});

test('increments that would exceed the size limit of a tuple are rejected', (t) => {
  const [zero, most] = [0, 2n ** 63n - 1n];
  const bounds = { tupleBytesMax: limits.tupleBytesMax };
  const large = (length: number) => encodeTuple(['x'.repeat(length), zero, zero], bounds);
  const around = large(3_000_000).length - 3_000_000;
  // An int can grow by nine bytes, and there is room for one.
  let tuple: Uint8Array = large(limits.tupleBytesMax - around - 10);
  const kinds = [1, 2].map((field) => {
    const sum = incremented(tuple, field, encodeValue(most));
    if ('cause' in sum) return describeRejection(sum);
    tuple = sum.bytes;
    return 'new';
  });
  const message = 'field 2: tuple has 3145736 bytes, limit 3145728';
  t.deepEqual(kinds, ['new', { reason: 'TUPLE_TOO_LARGE', message }]);
});

test('a repeated increment in flight does not disturb later ones', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const [tuple] = put(group, newTuple('counter', 5));
  for (const sequence of [1, 1, 2, 3]) increment(group, operation(session, sequence));
  t.is(group.commit(), 3);
  t.deepEqual(results(group), ['committed', 'committed', 'committed', 'committed']);
  const row = group.state.tuples.rowOf(tuple as TupleId);
  t.deepEqual(decodeTuple(group.state.tuples.bytesOf(row)), ['counter', 8]);
});

test('a change whose tuple no longer matches is tried again with another tuple', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 5), newTuple('counter', 5));
  for (const sequence of [1, 2, 3])
    increment(group, operation(session, sequence), template('counter', 5));
  group.settle();
  t.deepEqual(results(group), ['committed', 'committed', 'CONDITION_FAILED']);
});

test('an increment finds nothing if its tuple is deleted before it', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const [tuple] = put(group, newTuple('counter', 5));
  increment(group, operation(session, 1));
  group.receive(1, mutate(group, undefined, deletion(tuple as TupleId)));
  increment(group, operation(session, 2));
  group.settle();
  t.deepEqual(results(group), ['committed', 'cancelled', 'CONDITION_FAILED']);
});

test('of two concurrent updates with the same condition, one finds no match [3.12]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 5));
  const change = transaction(updating(template('counter', 5), 1, 6));
  for (const sequence of [1, 2])
    group.receive(1, mutate(group, operation(session, sequence), change));
  group.settle();
  t.deepEqual(results(group), ['committed', 'CONDITION_FAILED']);
});

test('§3: "no match" waits until the change that hides a match is decided [3.28]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 5));
  const op = operation(session, 1);
  group.receive(1, register(group, op, counter));
  const [offer] = group.take('offer');
  increment(group, operation(session, 2));
  t.is(group.pending.length, 0);
  t.deepEqual(group.kinds(), []);
  group.receive(1, {
    kind: 'accept',
    call: 1,
    operation: op,
    epoch: group.epoch,
    offer: offer?.offer ?? 0,
  });
  group.settle();
  t.deepEqual(results(group), ['handed', 'CONDITION_FAILED']);
});

test('a copy of a change that arrives after its answer does nothing', (t) => {
  const group = newGroup();
  const session = withSession(group);
  increment(group, operation(session, 1));
  group.settle();
  put(group, newTuple('counter', 5));
  increment(group, operation(session, 1));
  group.settle();
  t.deepEqual(results(group), ['CONDITION_FAILED', 'CONDITION_FAILED']);
});

test('a replaced tuple wakes the calls that match its new form', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 5));
  group.receive(1, take(group, operation(session, 1), template('counter', 6)));
  increment(group, operation(session, 2));
  group.settle();
  t.is(group.take('result').length, 2);
  t.is(group.state.tuples.counts().handed, 1);
});

test('§3: increment adds ints and floats by their rules, and rejects other kinds', (t) => {
  const sum = (value: Value, delta: Value): unknown => {
    const result = incremented(encodeTuple(['c', value]), 1, encodeValue(delta));
    return 'bytes' in result ? decodeTuple(result.bytes)[1] : describeRejection(result).reason;
  };
  t.is(sum(5, -7), -2);
  t.is(sum(2 ** 53 - 1, 2), 2n ** 53n + 1n);
  t.is(sum(2n ** 63n - 1n, 1), 'INCREMENT_OVERFLOW');
  t.is(sum(-(2n ** 63n), -1), 'INCREMENT_OVERFLOW');
  t.is(sum(2.5, 1), 3.5);
  t.deepEqual(sum(1.5, 0.5), new Float(2));
  t.deepEqual(sum(new Float(1), 1), new Float(2));
  t.is(sum(1, 0.5), 'FIELD_MISMATCH');
  t.is(sum(1, new Float(1)), 'FIELD_MISMATCH');
  t.is(sum('a', 1), 'FIELD_MISMATCH');
  t.is(sum(null, 1), 'FIELD_MISMATCH');
  t.true('cause' in incremented(encodeTuple(['c']), 1, encodeValue(1)));
});

test('an overflowing increment is rejected', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 2n ** 63n - 2n));
  increment(group, operation(session, 1));
  increment(group, operation(session, 2));
  group.settle();
  t.deepEqual(results(group), ['committed', 'INCREMENT_OVERFLOW']);
});

test('delete and renew write an entry whether they find the tuple or not', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const missing = idIn(group.partition, 999) as TupleId;
  const byId = deletion(missing);
  group.receive(1, mutate(group, operation(session, 1), byId));
  group.receive(1, mutate(group, operation(session, 2), { ...byId, kind: 'renew', leaseMs: 10 }));
  t.is(group.pending.length, 2);
  group.settle();
  t.deepEqual(
    group.take('result').map(({ result }) => 'found' in result && result.found),
    [false, false],
  );
});

test('delete and renew do not find a tuple of another space', (t) => {
  const group = newGroup();
  const [tuple] = put(group, newTuple('job', 1));
  const change = deletion(tuple as TupleId, 2 as typeof testSpace);
  group.receive(1, mutate(group, undefined, change));
  group.settle();
  t.deepEqual(
    group.take('result').map(({ result }) => result),
    [{ kind: 'cancelled', found: false }],
  );
  t.is(group.state.tuples.counts().ready, 1);
});

test('when a tuple becomes free, the calls that wait for it continue as the pipeline has room', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.inFlightMax = 2;
  put(group, newTuple('counter', 5));
  group.receive(1, register(group, operation(session, 1), counter));
  for (let sequence = 2; sequence <= 6; sequence += 1)
    increment(group, operation(session, sequence));
  t.is(group.leader?.stats().blocked, 5);
  group.receive(1, { kind: 'withdraw', call: 1, operation: operation(session, 1) });
  const counts: number[] = [];
  group.leader?.flush();
  while (group.pending.length > 0) {
    counts.push(group.pending.length);
    group.commit();
  }
  t.deepEqual(counts, [2, 2, 1]);
  t.deepEqual(sumOf(group.take('result').at(-1)), 10);
});

test('a tuple whose hand-over is in flight counts as present, even if its lease ends meanwhile', (t) => {
  const group = keyedGroup();
  const session = withSession(group);
  group.receive(1, write(group, undefined, { ...newTuple('lock', 1), leaseMs: 1_000 }));
  group.settle();
  group.receive(1, take(group, operation(session, 1), lock));
  t.is(group.pending.length, 1);
  // Neither disk nor majority answers until the lease is over.
  group.nowMs += 2_000;
  writeLock(group, operation(session, 2));
  group.settle();
  t.deepEqual(results(group), ['written', 'handed']);
  t.is(group.state.tuples.counts().handed, 1);
  t.is(group.state.tuples.counts().ready, 0);
});

test('changes that wait for locked tuples are rejected beyond a limit', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 5));
  group.receive(1, register(group, operation(session, 1), counter));
  group.receive(1, { ...register(group, operation(session, 2), counter), waitEnded: true });
  group.limitCalls('requests', group.callMemory.bytes.requests);
  increment(group, operation(session, 3));
  t.deepEqual(group.take('rejected'), []);
  increment(group, operation(session, 4));
  t.deepEqual(
    group.take('rejected').map(({ reason }) => reason),
    ['WAITERS_EXHAUSTED'],
  );
  t.is(group.leader?.stats().blocked, 2);
});
