import { decodeTuple, encodeTuple, encodeValue, Float, limits, type Value } from '@tuplet/proto';
import test from 'ava';
import type { LogIndex, TupleId } from '../../../base/ids.ts';
import type { Change } from '../../../schema/gen/coordination.ts';
import type { SessionOperation } from '../../../schema/gen/log.ts';
import { describeRejection } from '../../../schema/rejections.ts';
import { incremented } from '../../partition/grid/increment.ts';
import {
  any,
  handed,
  mutate,
  newGroup,
  newTuple,
  noQuotas,
  operation,
  put,
  register,
  type Said,
  storedInt,
  type TestingPartition,
  take,
  template,
  testSlot,
  testSpace,
  withSession,
  write,
} from './testing-bed.ts';

const lock = template('lock', any);
const counter = template('counter', any);

function ifAbsent(group: TestingPartition, op: SessionOperation, value: Value = op.sequence): void {
  const tuple = newTuple('lock', value);
  const change = { kind: 'write-if-absent', space: testSpace, tuple, absent: lock } as const;
  group.receive(1, mutate(group, op, change));
}

function ifKeyAbsent(group: TestingPartition, key: number): void {
  const [tuple, absent] = [newTuple('lock', key), template('lock', key)];
  const change = { kind: 'write-if-absent', space: testSpace, tuple, absent } as const;
  group.receive(1, mutate(group, undefined, change));
}

function increment(
  group: TestingPartition,
  op: SessionOperation,
  delta: Uint8Array = storedInt(1),
): void {
  const change = {
    kind: 'increment',
    space: testSpace,
    template: counter,
    field: 1,
    delta,
  } as const;
  group.receive(1, mutate(group, op, change));
}

function newForm(said: Said<'result'> | undefined): readonly Value[] {
  return said?.result.kind === 'replaced' ? decodeTuple(said.result.new.bytes) : [];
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
  const tuple = newTuple('lock', 1);
  const absent = { kind: 'write-if-absent', space: testSpace, tuple, absent: lock } as const;
  const delta = storedInt(1);
  const sum = { kind: 'increment', space: testSpace, template: lock, delta } as const;
  send('01', { ...sum, field: 1 });
  send('02', absent);
  send('03', absent);
  // The tag is not a number, so this is always rejected.
  send('04', { ...sum, field: 0 });
  const first = group.take('result').map(({ result }) => result);
  t.deepEqual(
    first.map(({ kind }) => kind),
    ['unchanged', 'written', 'unchanged', 'unchanged'],
  );
  t.like(first[3], { rejection: { cause: 'not-a-number' } });
  const row = group.state.tuples.oldest(testSpace);
  send('05', { kind: 'cancel', space: testSpace, tuple: group.state.tuples.idOf(row) });
  group.take('result');
  group.elect();
  send('03', absent);
  t.is(group.state.tuples.counts().ready, 0);
  send('06', absent);
  send('01', { ...sum, field: 1 });
  send('04', { ...sum, field: 1 });
  const later = group.take('result').map(({ result }) => result);
  t.deepEqual([later[0], later[2], later[3]], [first[2], first[0], first[3]]);
  const left = group.state.tuples.bytesOf(group.state.tuples.oldest(testSpace));
  t.deepEqual(decodeTuple(left), ['lock', 1]);
});

test('a delayed tuple whose lease is over is absent, even before it is removed [4.25]', (t) => {
  const group = newGroup();
  put(group, { ...newTuple('lock', 1), delayMs: 40, leaseMs: 50 });
  group.nowMs += 60;
  put(group, newTuple('other', 1));
  t.is(group.state.tuples.counts().delayed, 1);
  ifKeyAbsent(group, 1);
  group.settle();
  t.deepEqual(results(group), ['written']);
});

test('of two writes-if-absent in one turn, the second finds the tuple of the first', (t) => {
  const group = newGroup();
  const session = withSession(group);
  ifAbsent(group, operation(session, 1));
  ifAbsent(group, operation(session, 2));
  t.is(group.pending.length, 2);
  group.settle();
  t.deepEqual(results(group), ['written', 'unchanged']);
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
    const results = group.take('result').map(({ result }) => result);
    t.is(results.length, 3, change.kind);
    t.deepEqual(results[1], results[0]);
    t.deepEqual(results[2], results[0]);
  };
  const tuple = newTuple('lock', 1);
  again('0a', { kind: 'write-if-absent', space: testSpace, tuple, absent: lock });
  const [row] = [group.state.tuples.oldest(testSpace)];
  const version = {
    kind: 'version',
    tuple: group.state.tuples.idOf(row),
    revision: group.state.tuples.rows.revision(row),
  } as const;
  const form = { space: testSpace, slot: testSlot, leaseMs: undefined } as const;
  again('0b', { kind: 'replace', target: version, bytes: newTuple('lock', 2).bytes, ...form });
  const two = { kind: 'template', template: template('lock', 2) } as const;
  again('0c', { kind: 'replace', target: two, bytes: newTuple('lock', 3).bytes, ...form });
  const three = template('lock', 3);
  const delta = storedInt(1);
  again('0d', { kind: 'increment', space: testSpace, template: three, field: 1, delta });
  t.deepEqual(decodeTuple(group.state.tuples.bytesOf(row)), ['lock', 4]);
});

test('a full disk rejects new data before it is logged [10.2]', (t) => {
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
  const cancel = { kind: 'cancel', space: testSpace, tuple } as const;
  group.receive(1, mutate(group, operation(session, 9), cancel));
  group.settle();
  t.deepEqual(results(group), ['cancelled']);
});

const overQuota = { reason: 'SPACE_FULL', message: 'space jobs is full' } as const;

test('a write-if-absent in a full space finds a match [10.10]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('lock', 1));
  group.overQuota = overQuota;
  group.map.quotas = new Map([[testSpace, noQuotas]]);
  const send = (sequence: number, absent: typeof lock): unknown[] => {
    const tuple = newTuple('lock', 2);
    const change = { kind: 'write-if-absent', space: testSpace, tuple, absent } as const;
    group.receive(1, mutate(group, operation(session, sequence), change));
    group.settle();
    return [...results(group), ...group.kinds()];
  };
  t.deepEqual(send(1, lock), ['unchanged']);
  t.deepEqual(send(3, template('lock', 2)), ['rejected']);
  t.is(group.state.tuples.counts().ready, 1);
});

test('without free memory, writes are rejected and takes continue [10.2]', (t) => {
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

test('a write to a dropped space is rejected: the caller has an old map [6.7]', (t) => {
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

test("a write after its space's drop in the log is rejected, even if the node's map is older [6.7]", (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(2, { kind: 'drop-space', call: 1, space: testSpace });
  group.receive(1, write(group, operation(session, 1), newTuple('job', 1)));
  t.is(group.pending.length, 2);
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

test('a write-if-absent and an unrelated write are both proposed at once', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, write(group, undefined, newTuple('other', 1)));
  ifAbsent(group, operation(session, 1));
  t.is(group.pending.length, 2);
  group.settle();
  t.is(group.take('result').length, 2);
});

test('a write-if-absent finds a matching tuple whose write is in flight', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, write(group, undefined, newTuple('lock', 0)));
  ifAbsent(group, operation(session, 1));
  t.is(group.pending.length, 2);
  group.settle();
  t.deepEqual(results(group), ['written', 'unchanged']);
});

test('a write-if-absent finds a tuple that an increment in flight makes match', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 5));
  increment(group, operation(session, 1));
  const tuple = newTuple('counter', 0);
  const absent = template('counter', 6);
  const change = { kind: 'write-if-absent', space: testSpace, tuple, absent } as const;
  group.receive(1, mutate(group, operation(session, 2), change));
  group.settle();
  t.deepEqual(results(group), ['replaced', 'unchanged']);
});

test('writes-if-absent of several keys do not wait for each other', (t) => {
  const group = newGroup();
  for (const key of [1, 2, 3]) ifKeyAbsent(group, key);
  t.is(group.commit(), 3);
  t.deepEqual(results(group), ['written', 'written', 'written']);
});

test('§3: a match that is handed over for 5 s counts as present [3.17]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('lock', 1));
  group.receive(1, take(group, operation(session, 1), lock));
  group.settle();
  group.kinds();
  ifAbsent(group, operation(session, 2));
  group.pass(4_999);
  group.settle();
  t.deepEqual(results(group), []);
  group.pass(1);
  group.settle();
  t.deepEqual(results(group), ['unchanged']);
});

for (const order of ['before', 'after'])
  test(`a write-if-absent waits for a receipt that arrives ${order} it [3.17]`, (t) => {
    const group = newGroup();
    const session = withSession(group);
    const taking = operation(session, 1);
    const { sequence, lowWatermark } = taking;
    const receipts = put(group, newTuple('lock', 1)).map((tuple) => ({ sequence, tuple }));
    group.receive(1, take(group, taking, lock));
    group.settle();
    group.kinds();
    const receipt = { session, lowWatermark, receipts, returned: [] };
    if (order === 'after') ifAbsent(group, operation(session, 2));
    group.receive(1, { kind: 'acknowledge', canWait: true, call: 9, ...receipt });
    if (order === 'before') ifAbsent(group, operation(session, 2));
    group.settle();
    t.deepEqual(results(group), ['written']);
  });

test('a write-if-absent does not wait for a receipt if another match is ready [3.17]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('lock', 1), newTuple('lock', 2));
  group.receive(1, take(group, operation(session, 1), lock));
  group.settle();
  group.kinds();
  ifAbsent(group, operation(session, 2));
  group.settle();
  t.deepEqual(results(group), ['unchanged']);
});

test('§3: for a new leader, tuples that were handed over before it count as present', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('lock', 1));
  group.receive(1, take(group, operation(session, 1), lock));
  group.settle();
  group.elect();
  group.kinds();
  ifAbsent(group, operation(session, 2));
  group.pass(5_000);
  group.settle();
  t.deepEqual(results(group), ['unchanged']);
});

test('a tuple whose lease is over does not count as present', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, { ...newTuple('lock', 1), leaseMs: 50 });
  group.pass(60);
  group.settle();
  ifAbsent(group, operation(session, 1));
  group.settle();
  t.deepEqual(results(group), ['written']);
});

test('a tuple whose renewal is in flight stays, even if its old lease ends meanwhile', (t) => {
  const group = newGroup();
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
  ifAbsent(group, operation(session, 1));
  // A take that arrives now waits for the decision, and then gets the tuple.
  group.receive(1, take(group, operation(session, 2), lock));
  group.settle();
  t.deepEqual(results(group), ['renewed', 'unchanged', 'handed']);
  t.is(group.state.tuples.counts().handed, 1);
});

test('a second renewal also takes effect if the lease seemed over when it was sent', (t) => {
  const group = newGroup();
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
  ifAbsent(group, operation(session, 1));
  group.settle();
  t.deepEqual(results(group), ['renewed', 'unchanged']);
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
  t.deepEqual(group.take('result').map(newForm), [
    ['counter', 6],
    ['counter', 7],
  ]);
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
  t.is(group.commit(), 4);
  t.deepEqual(results(group), ['replaced', 'replaced', 'replaced', 'replaced']);
  const row = group.state.tuples.rowOf(tuple as TupleId);
  t.deepEqual(decodeTuple(group.state.tuples.bytesOf(row)), ['counter', 8]);
});

test('concurrent replaces of a template take different tuples if the new ones do not match', (t) => {
  const group = newGroup();
  put(group, newTuple('task', 1, 'new'), newTuple('task', 2, 'new'));
  const begin = (worker: string): void => {
    const target = { kind: 'template', template: template('task', any, 'new') } as const;
    const { bytes } = newTuple('task', 0, worker);
    const form = { space: testSpace, slot: testSlot, leaseMs: undefined } as const;
    group.receive(1, mutate(group, undefined, { kind: 'replace', target, bytes, ...form }));
  };
  for (const worker of ['a', 'b', 'c']) begin(worker);
  t.is(group.commit(), 2);
  group.settle();
  t.deepEqual(results(group), ['replaced', 'replaced', 'unchanged']);
});

test('a change whose tuple no longer matches is tried again with another tuple', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 5), newTuple('counter', 5));
  const five = template('counter', 5);
  const change = {
    kind: 'increment',
    space: testSpace,
    template: five,
    field: 1,
    delta: storedInt(1),
  } as const;
  for (const sequence of [1, 2, 3])
    group.receive(1, mutate(group, operation(session, sequence), change));
  group.settle();
  t.deepEqual(results(group), ['replaced', 'replaced', 'unchanged']);
});

test('an increment finds nothing if its tuple is cancelled before it', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const [tuple] = put(group, newTuple('counter', 5));
  increment(group, operation(session, 1));
  group.receive(
    1,
    mutate(group, undefined, { kind: 'cancel', space: testSpace, tuple: tuple as TupleId }),
  );
  increment(group, operation(session, 2));
  group.settle();
  t.deepEqual(results(group), ['replaced', 'cancelled', 'unchanged']);
});

test('§3: "unchanged" waits until the change that hides a match is decided [3.28]', (t) => {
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
  t.deepEqual(results(group), ['handed', 'unchanged']);
});

test('a copy of a change that arrives after its answer does nothing', (t) => {
  const group = newGroup();
  const session = withSession(group);
  increment(group, operation(session, 1));
  group.settle();
  put(group, newTuple('counter', 5));
  increment(group, operation(session, 1));
  group.settle();
  t.deepEqual(results(group), ['unchanged', 'unchanged']);
});

test('replace by version keeps id and position, and an outdated revision is rejected', (t) => {
  const group = newGroup();
  const [tuple] = put(group, newTuple('counter', 5));
  if (tuple === undefined) return;
  const revision = group.state.tuples.rows.revision(group.state.tuples.rowOf(tuple));
  const change = {
    kind: 'replace',
    space: testSpace,
    target: { kind: 'version', tuple, revision },
    slot: testSlot,
    bytes: newTuple('counter', 6).bytes,
    leaseMs: undefined,
  } as const;
  group.receive(1, mutate(group, undefined, change));
  group.receive(1, { ...mutate(group, undefined, change), call: 7 });
  group.settle();
  t.deepEqual(results(group), ['replaced', 'REVISION_CHANGED']);
  const stale = { ...change, target: { kind: 'version', tuple, revision: 1 as LogIndex } as const };
  group.receive(1, mutate(group, undefined, stale));
  group.settle();
  t.deepEqual(results(group), ['REVISION_CHANGED']);
});

test('a replace with a tuple of another slot is rejected', (t) => {
  const group = newGroup();
  put(group, newTuple('counter', 5));
  const { bytes } = newTuple('counter', 6);
  const slot = (testSlot + 1) as typeof testSlot;
  const change = {
    kind: 'replace',
    space: testSpace,
    target: { kind: 'template', template: counter },
    slot,
    bytes,
    leaseMs: undefined,
  } as const;
  group.receive(1, mutate(group, undefined, change));
  group.settle();
  t.deepEqual(results(group), ['ROUTE_CHANGES']);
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
  t.is(sum(1, 0.5), 'FIELD_NOT_NUMERIC');
  t.is(sum(1, new Float(1)), 'FIELD_NOT_NUMERIC');
  t.is(sum('a', 1), 'FIELD_NOT_NUMERIC');
  t.is(sum(null, 1), 'FIELD_NOT_NUMERIC');
  t.true('cause' in incremented(encodeTuple(['c']), 1, encodeValue(1)));
});

test('an overflowing increment is rejected', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('counter', 2n ** 63n - 2n));
  increment(group, operation(session, 1));
  increment(group, operation(session, 2));
  group.settle();
  t.deepEqual(results(group), ['replaced', 'INCREMENT_OVERFLOW']);
});

test('cancel and renew write an entry whether they find the tuple or not', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const missing = (group.partition * 2 ** 44 + 999) as TupleId;
  const cancel = { kind: 'cancel', space: testSpace, tuple: missing } as const;
  group.receive(1, mutate(group, operation(session, 1), cancel));
  group.receive(1, mutate(group, operation(session, 2), { ...cancel, kind: 'renew', leaseMs: 10 }));
  t.is(group.pending.length, 2);
  group.settle();
  t.deepEqual(
    group.take('result').map(({ result }) => 'found' in result && result.found),
    [false, false],
  );
});

test('cancel and renew do not find a tuple of another space', (t) => {
  const group = newGroup();
  const [tuple] = put(group, newTuple('job', 1));
  const change = { kind: 'cancel', space: 2 as typeof testSpace, tuple: tuple as TupleId } as const;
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
  t.deepEqual(newForm(group.take('result').at(-1)), ['counter', 10]);
});

test('a tuple whose hand-over is in flight counts as present, even if its lease ends meanwhile', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, write(group, undefined, { ...newTuple('lock', 1), leaseMs: 1_000 }));
  group.settle();
  group.receive(1, take(group, operation(session, 1), lock));
  t.is(group.pending.length, 1);
  // Neither disk nor majority answers until the lease is over.
  group.nowMs += 2_000;
  ifAbsent(group, operation(session, 2));
  group.settle();
  t.deepEqual(results(group), ['written', 'handed', 'unchanged']);
  t.is(group.state.tuples.counts().handed, 1);
  t.is(group.state.tuples.counts().ready, 0);
});

test('changes that wait for locked tuples are rejected beyond a limit', (t) => {
  const group = newGroup(1, { parkedBytesMax: 600 });
  const session = withSession(group);
  put(group, newTuple('counter', 5));
  group.receive(1, register(group, operation(session, 1), counter));
  // Waiting takes do not count towards the limit.
  group.receive(1, { ...register(group, operation(session, 2), counter), waitEnded: true });
  increment(group, operation(session, 3));
  t.deepEqual(group.take('rejected'), []);
  increment(group, operation(session, 4));
  t.deepEqual(
    group.take('rejected').map(({ reason }) => reason),
    ['WAITERS_EXHAUSTED'],
  );
  t.is(group.leader?.stats().blocked, 2);
});
