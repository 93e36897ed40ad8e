import { decodeTuple } from '@tuplet/proto';
import test from 'ava';
import {
  any,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  read,
  register,
  take,
  template,
  testSpace,
  withSession,
  write,
} from '../../test/testing-bed.ts';

const job = template('job', any);

test('a read returns the oldest match and leaves it, even if an offer has reserved it [3.32]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const [id] = put(group, newTuple('job', 1), newTuple('job', 2));
  group.receive(1, register(group, operation(session, 1), job));
  group.receive(2, read(1, job));
  t.deepEqual(
    group.take('found').flatMap(({ tuples }) => tuples.map((each) => each.id)),
    [id],
  );
  t.is(group.state.tuples.counts().ready, 2);
});

test('calls to a dropped space find nothing: its name may belong to another space [6.12]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(2, read(9, job));
  group.dropped.add(testSpace);
  group.receive(2, { kind: 'cancel-read', call: 9 });
  t.is(group.leader?.stats().waiters, 0, 'the waiting read ends');
  group.receive(2, read(1, job, { waitEnded: true }));
  group.receive(2, { kind: 'count', call: 2, space: testSpace, template: job, states: ['ready'] });
  group.receive(2, take(group, operation(session, 3), job));
  group.receive(2, register(group, operation(session, 4), job));
  t.deepEqual(
    group.take('rejected').map(({ call, reason }) => [call, reason]),
    [1, 2, 3, 4].map((call) => [call, 'STALE_MAP']),
  );
});

test('one written tuple wakes all matching reads and one take [3.27]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  for (let call = 1; call <= 3; call += 1) group.receive(2, read(call, job));
  group.receive(2, read(4, template('other', any)));
  for (let q = 1; q <= 2; q += 1) group.receive(1, take(group, operation(session, q), job));
  group.receive(3, write(group, undefined, newTuple('job', 1)));
  group.settle();
  t.deepEqual(
    group
      .take('found')
      .map(({ call }) => call)
      .sort(),
    [1, 2, 3],
  );
  t.is(group.state.tuples.counts().handed, 1);
  t.is(group.leader?.stats().waiters, 2);
});

test('a tuple that wakes very many reads answers them in slices, each with that tuple', (t) => {
  const group = newGroup(1, { searchSliceRows: 2 });
  const session = withSession(group);
  for (let call = 1; call <= 20; call += 1) group.receive(2, read(call, job));
  group.receive(1, take(group, operation(session, 1), job));
  group.receive(3, write(group, undefined, newTuple('job', 1)));
  group.settle();
  t.true(group.leader?.hasSlices);
  const found = group.take('found').map(({ call }) => call);
  t.true(found.length < 10);
  // The tuple was taken as it was written, but a read whose wait ends before its turn still gets
  // it.
  group.receive(2, read(20, job, { waitEnded: true }));
  while (group.leader?.hasSlices === true) group.leader.flush();
  found.push(...group.take('found').map(({ call }) => call));
  found.sort((one, other) => one - other);
  t.deepEqual(
    found,
    Array.from({ length: 20 }, (_, at) => at + 1),
  );
  t.deepEqual(group.take('nothing'), []);
});

test('a read of two tuples sees both, even if one is taken before they are durable', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(2, read(1, job, { query: query(job, { max: 2, min: 2 }) }));
  group.receive(3, write(group, undefined, newTuple('job', 1), newTuple('job', 2)));
  group.leader?.flush();
  group.receive(1, take(group, operation(session, 1), template('job', 1)));
  group.settle();
  t.is(group.take('found')[0]?.tuples.length, 2);
});

test('a read says if its tuples do not fit in one answer [3.6]', (t) => {
  const group = newGroup();
  const large = 'x'.repeat(1_000_000);
  put(group, ...[1, 2, 3].map((each) => newTuple('job', each, large)));
  const pairs = template('job', any, any);
  group.receive(2, read(1, pairs, { query: query(pairs, { min: 4, max: 9 }) }));
  t.deepEqual(group.take('found'), []);
  put(group, newTuple('job', 4, large));
  t.like(group.take('found'), [{ isCut: true }]);
});

test('the end of a wait gives "nothing", a cancel gives no answer', (t) => {
  const group = newGroup();
  group.receive(2, read(1, job));
  group.receive(2, read(1, job, { waitEnded: true }));
  group.receive(2, read(2, job));
  group.receive(2, { kind: 'cancel-read', call: 2 });
  t.deepEqual(
    group.said.map(({ message }) => [message.call, message.kind]),
    [[1, 'nothing']],
  );
  t.is(group.leader?.stats().waiters, 0);
});

test('a read of many waits until `min` match, and returns up to `max` from one instant', (t) => {
  const group = newGroup();
  group.receive(2, read(1, job, { query: query(job, { min: 3, max: 4 }) }));
  put(group, newTuple('job', 1), newTuple('job', 2));
  t.deepEqual(group.take('found'), []);
  put(group, newTuple('job', 3), newTuple('job', 4), newTuple('job', 5));
  t.deepEqual(
    group.take('found').map(({ tuples }) => tuples.length),
    [4],
  );
});

test('L2: a read is answered only after the leadership is confirmed', (t) => {
  const group = newGroup();
  put(group, newTuple('job', 1));
  group.holdsConfirmations = true;
  group.receive(2, read(1, job));
  group.receive(2, { kind: 'count', call: 2, space: testSpace, template: job, states: ['ready'] });
  t.deepEqual(group.kinds(), []);
  for (const run of group.confirmations) run();
  t.deepEqual(group.kinds(), ['found', 'counted']);
});

test('reads and counts consider only tuples in the requested states', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1), newTuple('job', 2));
  group.receive(1, take(group, operation(session, 1), job));
  group.settle();
  group.kinds();
  for (const states of [['ready'], ['handed'], ['ready', 'handed']] as const) {
    group.receive(2, read(states.length, job, { states, query: query(job, { max: 10 }) }));
    group.receive(2, { kind: 'count', call: 9, space: testSpace, template: undefined, states });
  }
  const found = group.take('found').map(({ tuples }) => tuples.map(({ state }) => state));
  t.deepEqual(found, [['ready'], ['handed'], ['handed', 'ready']]);
  t.deepEqual(
    group.take('counted').map(({ count }) => count),
    [1, 1, 2],
  );
});

test('a tuple whose lease is over is neither read nor counted [4.25]', (t) => {
  const group = newGroup();
  put(group, { ...newTuple('job', 1), leaseMs: 50 });
  group.nowMs += 60;
  // Another entry advances the partition's clock, but the tuple is not removed yet.
  put(group, newTuple('other', 1));
  group.receive(2, read(1, job, { waitEnded: true }));
  group.receive(2, { kind: 'count', call: 2, space: testSpace, template: job, states: ['ready'] });
  t.deepEqual(group.kinds(), ['nothing', 'counted']);
});

test('a tuple that is not ready is also invisible as soon as its lease is over [4.25]', (t) => {
  const group = newGroup();
  const [tuple] = put(group, { ...newTuple('job', 1), delayMs: 40, leaseMs: 50 });
  group.nowMs += 60;
  put(group, newTuple('other', 1));
  t.is(group.state.tuples.counts().delayed, 1, 'it is not removed yet');
  const states = ['delayed'] as const;
  group.receive(2, read(1, job, { states, waitEnded: true }));
  group.receive(2, read(2, job, { states, query: query(job, { tuple }) }));
  t.deepEqual(group.kinds(), ['nothing', 'nothing']);
  for (const template of [job, undefined])
    group.receive(2, { kind: 'count', call: 3, space: testSpace, template, states });
  t.deepEqual(
    group.take('counted').map(({ count }) => count),
    [0, 0],
  );
});

test('a count without a template omits tuples whose lease is over [4.25]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1), newTuple('job', 2), { ...newTuple('job', 3), leaseMs: 50 });
  group.receive(1, take(group, operation(session, 1), job));
  group.settle();
  const counts = (): unknown[] => {
    group.kinds();
    for (const states of [['ready'], ['handed'], ['ready', 'handed']] as const)
      group.receive(2, { kind: 'count', call: 9, space: testSpace, template: undefined, states });
    return group.take('counted').map(({ count }) => count);
  };
  t.deepEqual(counts(), [2, 1, 3]);
  group.nowMs += 60;
  put(group, newTuple('other', 1));
  t.deepEqual(counts(), [2, 1, 3], 'an expired tuple is still there, but not counted');
  t.is(group.state.tuples.counts().ready, 3);
  group.pass(10);
  group.settle();
  t.deepEqual(counts(), [2, 1, 3]);
});

test('when a router disconnects, its reads are removed', (t) => {
  const group = newGroup();
  group.receive(2, read(1, job));
  group.leader?.routerGone(2);
  t.is(group.leader?.stats().waiters, 0);
});

test('dropping a space removes all its tuples, in as many entries as needed, and is answered once', (t) => {
  const group = newGroup();
  for (let i = 0; i < 3; i += 1)
    put(group, ...Array.from({ length: 700 }, (_, n) => newTuple('job', n)));
  group.receive(2, { kind: 'drop-space', call: 1, space: testSpace });
  group.settle();
  t.deepEqual(group.kinds(), ['done']);
  t.is(group.state.tuples.counts(testSpace).ready, 0);
});

test('a read is answered at once, although many tuples are delayed and another one is claimed [3.16]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const delayed = Array.from({ length: 5_000 }, (_, at) => ({
    ...newTuple('job', at),
    delayMs: 60_000,
  }));
  put(group, newTuple('job', -1), ...delayed, newTuple('job', -2));
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: false };
  group.receive(1, take(group, operation(session, 1), job, { query: query(job, { claim }) }));
  group.settle();
  group.kinds();
  const states = ['ready', 'claimed'] as const;
  const both = read(2, job, { states, waitEnded: true, query: query(job, { max: 9 }) });
  group.receive(1, both);
  const [found] = group.take('found');
  t.deepEqual(
    found?.tuples.map(({ bytes, state }) => [decodeTuple(bytes)[1], state]),
    [
      [-1, 'claimed'],
      [-2, 'ready'],
    ],
  );
});

test('reads of a large tuple in one turn share a copy of it', (t) => {
  const group = newGroup();
  put(group, newTuple('job', new Uint8Array(20_000)));
  const copies = new Set<Uint8Array>();
  const { tuples } = group.state;
  const stored = tuples.stored.bind(tuples);
  tuples.stored = (row) => {
    const tuple = stored(row);
    copies.add(tuple.bytes);
    return tuple;
  };
  for (const call of [1, 2, 3]) group.leader?.receive(2, read(call, job));
  group.settle();
  t.deepEqual([group.take('found').length, copies.size], [3, 1]);
});
