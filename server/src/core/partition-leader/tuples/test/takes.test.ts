import { decodeTuple } from '@tuplet/proto';
import test from 'ava';
import type { CallId, Term } from '../../../../base/ids.ts';
import { limits } from '../../../../base/limits.ts';
import type { SessionOperation } from '../../../../schema/gen/log.ts';
import { deletion, incrementing } from '../../../partition/test/testing-changes.ts';
import {
  any,
  define,
  handed,
  mutate,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  read,
  register,
  type Said,
  type TestingPartition,
  take,
  template,
  transaction,
  withSession,
  write,
} from '../../test/testing-bed.ts';

/** An idle partition logs its clock this often. */
const hourMs = 3_600_000;

const job = template('job', any);

function accept(
  group: TestingPartition,
  op: SessionOperation,
  offer: Said<'offer'> | undefined,
): void {
  const { epoch = 0 as Term, offer: n = 0 } = offer ?? {};
  group.receive(1, { kind: 'accept', call: op.sequence, operation: op, epoch, offer: n });
}

function decline(
  group: TestingPartition,
  op: SessionOperation,
  offer: Said<'offer'> | undefined,
): void {
  const { epoch = 0 as Term, offer: n = 0 } = offer ?? {};
  group.receive(1, { kind: 'decline', call: op.sequence, operation: op, epoch, offer: n });
}

function offered(): {
  group: TestingPartition;
  op: SessionOperation;
  offer: Said<'offer'> | undefined;
} {
  const group = newGroup();
  const op = operation(withSession(group), 1);
  put(group, newTuple('job', 1));
  group.receive(1, register(group, op, job));
  return { group, op, offer: group.take('offer')[0] };
}

test('W1: REGISTER of an operation that has a result gets that result', (t) => {
  const { group, op, offer } = offered();
  accept(group, op, offer);
  group.commit();
  group.take('result');
  group.receive(1, register(group, op, job));
  t.is(handed(group.take('result')[0]).length, 1);
});

test('W1: an offer locks its tuple, and the next waiter gets the next tuple', (t) => {
  const { group, op } = offered();
  const other = operation(op.session, 2);
  group.receive(2, register(group, other, job));
  t.deepEqual(group.kinds(), []);
  put(group, newTuple('job', 2));
  t.is(group.take('offer').length, 1);
  t.is(group.leader?.stats().offers, 2);
});

test('C6: a partition without an offer passes once, unless the take is direct', (t) => {
  const { group, op } = offered();
  const other = operation(op.session, 2);
  group.receive(2, register(group, other, job));
  group.receive(2, { kind: 'end-wait', call: 2, operation: other, cancelled: false });
  group.receive(3, take(group, operation(op.session, 3), job));
  t.deepEqual(
    group.passes.map(({ to }) => to),
    [2],
  );
});

test('W1: waiters are served in order of arrival, direct or not [3.26]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, register(group, operation(session, 1), job));
  group.receive(1, take(group, operation(session, 2), job));
  put(group, newTuple('job', 1));
  t.deepEqual(group.kinds(), ['offer']);
  put(group, newTuple('job', 2));
  t.is(group.state.tuples.counts().handed, 1);
});

test('W1: a call that waited elsewhere before keeps its place in line [3.26]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, take(group, operation(session, 1), job));
  const waited = take(group, operation(session, 2), job, { query: query(job, { waitedMs: 500 }) });
  group.receive(1, waited);
  put(group, newTuple('job', 1));
  t.deepEqual(
    group.take('result').map(({ call }) => call),
    [2],
  );
});

test('W2: EMPTY is sent once, when nothing is ready, and not because of a lock [3.28]', (t) => {
  const { group, op, offer } = offered();
  const other = operation(op.session, 2);
  group.receive(2, { ...register(group, other, job), waitEnded: true });
  group.leader?.flush();
  t.deepEqual(group.kinds(), [], 'a match that is locked is still a match');
  accept(group, op, offer);
  group.commit();
  t.deepEqual(group.kinds().sort(), ['empty', 'result']);
  group.leader?.flush();
  t.deepEqual(group.kinds(), []);
});

test('W2, W1: EMPTY is sent only after the wait, and again to a waiter that registers again [3.19]', (t) => {
  const group = newGroup();
  const op = operation(withSession(group), 1);
  group.receive(1, register(group, op, job));
  t.deepEqual(group.kinds(), []);
  group.receive(1, { kind: 'end-wait', call: 1, operation: op, cancelled: false });
  group.receive(1, { ...register(group, op, job), waitEnded: true });
  t.deepEqual(group.kinds(), ['empty', 'empty']);
});

test('W3: an offer that is not accepted lapses after 200 ms, and the next waiter gets the tuple', (t) => {
  const { group, op } = offered();
  group.receive(2, register(group, operation(op.session, 2), job));
  group.pass(190);
  t.deepEqual(group.kinds(), []);
  group.pass(20);
  t.deepEqual(
    group.take('offer').map(({ call }) => call),
    [2],
  );
});

test('W3: a waiter whose offer lapsed is skipped until it registers again', (t) => {
  const { group, op } = offered();
  group.pass(210);
  t.deepEqual(group.kinds(), []);
  group.receive(1, register(group, op, job));
  t.is(group.take('offer').length, 1);
});

test('W3: an offer also lapses if its router says that the wait has ended', (t) => {
  const { group, op } = offered();
  group.receive(1, { kind: 'end-wait', call: 1, operation: op, cancelled: false });
  group.receive(2, register(group, operation(op.session, 2), job));
  group.pass(210);
  t.is(group.take('offer')[0]?.call, 2);
});

test('W4: an accepted offer is logged once', (t) => {
  const { group, op, offer } = offered();
  accept(group, op, offer);
  accept(group, op, offer);
  t.is(group.pending.length, 1);
  group.commit();
  t.is(handed(group.take('result')[0]).length, 1);
});

test('W4: a lapsed offer can still be accepted while its tuple is free', (t) => {
  const { group, op, offer } = offered();
  group.pass(210);
  accept(group, op, offer);
  group.commit();
  t.is(handed(group.take('result')[0]).length, 1);
});

test('W4: accepting a lapsed offer is a MISS if its tuple no longer matches', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const op = operation(session, 1);
  put(group, newTuple('count', 5));
  group.receive(1, register(group, op, template(any, 5)));
  const [offer] = group.take('offer');
  group.pass(210);
  const increment = transaction(incrementing(template('count', any), 1, 1));
  group.receive(2, mutate(group, undefined, increment));
  group.settle();
  accept(group, op, offer);
  group.settle();
  t.deepEqual(group.take('miss').length, 1);
  t.is(group.state.tuples.counts().ready, 1);
});

test('W4: accepting a lapsed offer is a MISS if another call holds its tuple', (t) => {
  const { group, op, offer } = offered();
  group.receive(2, register(group, operation(op.session, 2), job));
  group.pass(210);
  t.is(group.take('offer').length, 1);
  accept(group, op, offer);
  t.deepEqual(
    group.take('miss').map((miss) => [miss.offerEpoch, miss.offer]),
    [[offer?.epoch, offer?.offer]],
  );
  t.is(group.pending.length, 0);
});

test('W4: a late acceptance gets another match, so that slow takes do not miss forever', (t) => {
  const { group, op, offer } = offered();
  group.receive(2, register(group, operation(op.session, 2), job));
  group.pass(210);
  put(group, newTuple('job', 2));
  accept(group, op, offer);
  group.commit();
  t.deepEqual(group.take('miss'), []);
  t.is(handed(group.take('result').at(-1)).length, 1);
});

test('W4: an acceptance of an earlier epoch is never logged, and is answered from the applied state', (t) => {
  const { group, op, offer } = offered();
  group.elect();
  group.receive(1, register(group, op, job));
  t.is(group.take('offer').length, 1);
  accept(group, op, offer);
  t.is(group.pending.length, 0);
  t.deepEqual(
    group.take('miss').map(({ offerEpoch }) => offerEpoch),
    [offer?.epoch],
  );
});

test('W4, L1: an acceptance that the new leader finds in its log is answered with its result', (t) => {
  const { group, op, offer } = offered();
  accept(group, op, offer);
  group.elect(1);
  t.deepEqual(group.kinds(), [], 'L1: committed entries are applied without an answer');
  accept(group, op, offer);
  t.is(handed(group.take('result')[0]).length, 1);
  t.is(group.pending.length, 0);
});

test('W4: an acceptance of an epoch that this leader does not know yet is left to that leader', (t) => {
  const { group, op } = offered();
  const epoch = (group.epoch + 1) as Term;
  group.receive(1, { kind: 'accept', call: 1, operation: op, epoch, offer: 1 });
  t.deepEqual(group.kinds(), ['not-leader']);
});

test('W4: an acceptance applies only to its own offer, not to a later one', (t) => {
  const { group, op, offer } = offered();
  decline(group, op, offer);
  put(group, newTuple('job', 2));
  group.receive(1, register(group, op, job));
  t.is(group.take('offer').length, 1);
  accept(group, op, offer);
  t.is(group.pending.length, 0);
  t.deepEqual(group.kinds(), ['miss']);
});

test('W5: DECLINE frees the tuple and pauses the waiter', (t) => {
  const { group, op, offer } = offered();
  group.receive(2, register(group, operation(op.session, 2), job));
  decline(group, op, offer);
  group.leader?.flush();
  t.deepEqual(
    group.take('offer').map(({ call }) => call),
    [2],
  );
});

test('W5: CANCEL removes the waiter and its offer, unless the acceptance is logged', (t) => {
  const { group, op } = offered();
  group.receive(1, { kind: 'withdraw', call: 1, operation: op });
  t.is(group.leader?.stats().waiters, 0);
  t.is(group.leader?.stats().offers, 0);

  const second = offered();
  accept(second.group, second.op, second.offer);
  second.group.receive(1, { kind: 'withdraw', call: 1, operation: second.op });
  second.group.commit();
  t.is(handed(second.group.take('result')[0]).length, 1);
});

test('W5: the end of an earlier call does not remove a take that was sent again', (t) => {
  for (const direct of [true, false]) {
    const group = newGroup();
    const op = operation(withSession(group), 1);
    group.receive(1, take(group, op, job, { direct, call: 1 as CallId }));
    group.receive(1, take(group, op, job, { direct, call: 2 as CallId }));
    group.receive(1, { kind: 'withdraw', call: 1, operation: op });
    group.receive(2, { kind: 'withdraw', call: 2, operation: op });
    group.receive(1, { kind: 'end-wait', call: 1, operation: op, cancelled: true });
    t.is(group.leader?.stats().waiters, 1);
    put(group, newTuple('job', 1));
    t.is(group.take(direct ? 'result' : 'offer')[0]?.call, 2);
  }
});

test('an offer of several tuples has at most `max`, and is accepted as a whole or not at all', (t) => {
  const group = newGroup();
  const op = operation(withSession(group), 1);
  const ids = put(group, newTuple('job', 1), newTuple('job', 2), newTuple('job', 3));
  group.receive(1, { ...register(group, op, job), query: query(job, { max: 2 }) });
  const [offer] = group.take('offer');
  t.is(group.leader?.stats().offers, 1);
  accept(group, op, offer);
  group.commit();
  t.deepEqual(
    handed(group.take('result')[0]).map(({ id }) => id),
    ids.slice(0, 2),
  );
});

test('when a router disconnects, its waiters and offers are removed, but logged entries stay', (t) => {
  const { group, op, offer } = offered();
  group.receive(1, register(group, operation(op.session, 2), job));
  accept(group, op, offer);
  group.leader?.routerGone(1);
  group.commit();
  t.is(group.leader?.stats().waiters, 0);
  t.is(group.state.tuples.counts().handed, 1);
});

test('while memory is full, few takes and reads can wait, and the waiting ones still get tuples [10.1]', (t) => {
  const group = newGroup();
  group.limitCalls('waits', 12_000);
  const session = withSession(group);
  put(group, newTuple('tool', 1));
  group.receive(1, read(11, job));
  group.receive(1, register(group, operation(session, 1), job));
  group.full = 'memory';
  group.receive(1, read(12, job));
  group.receive(1, register(group, operation(session, 2), job));
  t.deepEqual(
    group.take('rejected').map(({ reason }) => reason),
    ['WAITERS_EXHAUSTED', 'WAITERS_EXHAUSTED'],
  );
  t.is(group.leader?.stats().waiters, 2);
  group.receive(1, register(group, operation(session, 4), template('tool', any)));
  group.receive(1, take(group, operation(session, 5), template('tool', any)));
  t.is(group.take('offer').length, 1, 'calls that find a match need no room to wait');
  t.is(group.take('rejected').length, 1);
  group.full = undefined;
  group.receive(1, register(group, operation(session, 3), job));
  t.deepEqual(group.take('rejected'), []);
});

test('waiters beyond the limit are rejected', (t) => {
  const group = newGroup();
  group.limitCalls('waits', 1);
  const session = withSession(group);
  group.receive(1, register(group, operation(session, 1), job));
  group.receive(1, register(group, operation(session, 2), job));
  t.deepEqual(
    group.take('rejected').map(({ reason }) => reason),
    ['WAITERS_EXHAUSTED'],
  );
});

test('takes whose search takes long count towards that limit', (t) => {
  const group = newGroup(1, { comparedBytesMax: 64 });
  group.limitCalls('waits', 2_400);
  const session = withSession(group);
  put(group, ...Array.from({ length: 10 }, (_, n) => newTuple('tool', n)));
  for (const n of [1, 2, 3]) group.receive(1, register(group, operation(session, n), job));
  t.like(group.take('rejected'), [{ call: 3, reason: 'WAITERS_EXHAUSTED' }]);
  group.settle();
  t.is(group.leader?.stats().waiters, 2);
});

test('W1: a TAKE of another epoch is dropped', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.elect();
  put(group, newTuple('job', 1));
  const old = { epoch: (group.epoch - 1) as Term };
  group.receive(1, take(group, operation(session, 1), job, old));
  t.is(group.pending.length, 0);
  t.deepEqual(group.kinds(), []);
});

test('W1: a ready match is handed over with one entry', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const ids = put(group, newTuple('job', 1), newTuple('job', 2));
  group.receive(1, take(group, operation(session, 1), job));
  t.deepEqual(group.proposed, [
    {
      kind: 'hand',
      operation: operation(session, 1),
      tuples: ids.slice(0, 1),
      claim: undefined,
      misfit: undefined,
    },
  ]);
  group.commit();
  t.deepEqual(
    handed(group.take('result')[0]).map(({ id }) => id),
    ids.slice(0, 1),
  );
});

test('a direct waiter gets a new tuple in the turn of its write, so one sync answers both', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, take(group, operation(session, 1), job));
  group.receive(2, write(group, operation(session, 2), newTuple('job', 1)));
  group.leader?.flush();
  group.commit();
  t.deepEqual(
    group
      .take('result')
      .map(({ call }) => call)
      .sort(),
    [1, 2],
  );
  t.is(group.state.tuples.counts().handed, 1);
});

test('E2: an older matching write in flight comes first', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(2, write(group, undefined, newTuple('job', 1)));
  group.receive(1, take(group, operation(session, 1), job));
  group.receive(2, write(group, undefined, newTuple('job', 2)));
  group.settle();
  const tuples = group.take('result').flatMap((said) => handed(said));
  t.deepEqual(
    tuples.map(({ revision }) => revision),
    [3 as (typeof tuples)[0]['revision']],
  );
  t.is(group.state.tuples.counts().ready, 1);
});

test('E2: two writes in one turn go to two waiters, in order', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, take(group, operation(session, 1), job));
  group.receive(1, take(group, operation(session, 2), job));
  group.receive(2, write(group, undefined, newTuple('job', 1), newTuple('job', 2)));
  t.is(group.pending.length, 1);
  group.commit();
  t.is(group.state.tuples.counts().handed, 2);
});

test('E2: if a hand-over is void when applied, the tuple is ready for the next waiter', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const other = withSession(group, 2);
  group.receive(1, take(group, operation(session, 1), job));
  group.receive(1, take(group, operation(other, 2), job));
  // The end of the session precedes the write in the log, and the leader does not look ahead.
  group.receiveLeader({ kind: 'deliver-end', session, home: group.partition });
  group.receive(2, write(group, undefined, newTuple('job', 1)));
  group.settle();
  t.deepEqual(
    group.take('stop').map(({ call }) => call),
    [1],
  );
  t.deepEqual(group.take('result').flatMap((said) => handed(said)).length, 1);
});

test('E2: a write that finds its result when applied hands over nothing, and the waiter continues', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, take(group, operation(session, 2), job));
  group.receive(1, take(group, operation(session, 3), job));
  for (const router of [2, 3]) {
    group.receive(router, write(group, operation(session, 1), newTuple('job', 1)));
  }
  group.settle();
  t.deepEqual(
    group.take('result').map(({ call }) => call),
    [1, 2, 1],
  );
  put(group, newTuple('job', 2));
  t.deepEqual(
    group.take('result').map(({ call }) => call),
    [3],
  );
});

test('W2: at the end of the wait, NOTHING is sent if no match is ready', (t) => {
  const group = newGroup();
  const op = operation(withSession(group), 1);
  group.receive(1, take(group, op, job));
  t.deepEqual(group.kinds(), []);
  group.receive(1, { kind: 'end-wait', call: 1, operation: op, cancelled: false });
  t.deepEqual(group.kinds(), ['nothing']);
  t.is(group.leader?.stats().waiters, 0);
});

test('W2: the end of the wait is answered once the change that hides a match is decided [3.28]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  group.receive(1, register(group, operation(session, 1), job));
  const [offer] = group.take('offer');
  group.receive(2, take(group, operation(session, 2), job, { waitEnded: true }));
  t.deepEqual(group.kinds(), []);
  const op = operation(session, 1);
  group.receive(1, {
    kind: 'accept',
    call: 1,
    operation: op,
    epoch: group.epoch,
    offer: offer?.offer ?? 0,
  });
  group.commit();
  t.deepEqual(group.kinds().sort(), ['nothing', 'result']);
});

test('W2: a cancel removes a waiter, or gets the tuple if a hand-over is in flight [3.22]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const [first, second] = [operation(session, 1), operation(session, 2)];
  group.receive(1, take(group, first, job));
  group.receive(1, { kind: 'end-wait', call: 1, operation: first, cancelled: true });
  t.deepEqual(group.kinds(), ['nothing']);
  put(group, newTuple('job', 1));
  group.receive(1, take(group, second, job));
  group.receive(1, { kind: 'end-wait', call: 2, operation: second, cancelled: true });
  group.commit();
  t.is(handed(group.take('result')[0]).length, 1);
});

test('W1: a take that is sent again over a new link gets the outcome of its hand-over in flight', (t) => {
  const group = newGroup();
  const op = operation(withSession(group), 1);
  put(group, newTuple('job', 1), newTuple('job', 2));
  group.receive(1, take(group, op, job));
  group.leader?.routerGone(1);
  group.receive(3, take(group, op, job, { call: 8, waitEnded: true }));
  t.is(group.pending.length, 1);
  group.commit();
  t.deepEqual(group.said.map(({ to, message }) => [to, message.kind, message.call]).at(-1), [
    3,
    'result',
    8,
  ]);
});

test('E3: a receipt that can wait is logged with the next entry, or after 100 ms [4.18]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const acknowledge = (sequence: number): void => {
    group.receive(1, take(group, operation(session, sequence), job));
    group.settle();
    const [tuple] = group.take('result').flatMap(handed);
    const op = operation(session, sequence);
    const receipts = tuple === undefined ? [] : [{ sequence: op.sequence, tuple: tuple.id }];
    const told = { session, lowWatermark: op.lowWatermark, receipts, returned: [] };
    group.receive(1, { kind: 'acknowledge', canWait: true, call: 9, ...told });
  };
  put(group, newTuple('job', 1), newTuple('job', 2));
  acknowledge(1);
  t.is(group.pending.length, 0);
  put(group, newTuple('other'));
  t.is(group.state.tuples.counts().handed, 0);
  acknowledge(2);
  group.pass(99);
  t.is(group.state.tuples.counts().handed, 1);
  group.pass(1);
  group.settle();
  t.is(group.state.tuples.counts().handed, 0);
});

test('E3: a receipt does not wait if it lets the next tuple of an ordered key out [4.18, 7.10]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  define(group, 'job', { isOrdered: true });
  put(group, newTuple('job', 1), newTuple('job', 1));
  const [first, second] = [operation(session, 1), operation(session, 2)];
  group.receive(1, take(group, first, job));
  group.settle();
  const receipts = group
    .take('result')
    .flatMap(handed)
    .map(({ id }) => ({ sequence: first.sequence, tuple: id }));
  group.receive(1, take(group, second, job));
  t.is(group.take('result').length, 0);
  const told = { session, lowWatermark: first.lowWatermark, receipts, returned: [] };
  group.receive(1, { kind: 'acknowledge', canWait: true, call: 9, ...told });
  group.settle();
  t.is(group.take('result').flatMap(handed).length, 1);
});

test('E3: a repeated receipt gets no entry, and is answered when the first one is applied [4.18]', (t) => {
  const group = newGroup();
  const { session, sequence, lowWatermark } = operation(withSession(group), 1);
  put(group, newTuple('job', 1));
  group.receive(1, take(group, operation(session, 1), job));
  group.settle();
  const tuples = group.take('result').flatMap(handed);
  const receipts = tuples.map(({ id }) => ({ sequence, tuple: id }));
  const told = { session, lowWatermark, receipts, returned: [], canWait: false };
  const acknowledge = (call: number): void =>
    group.receive(1, { kind: 'acknowledge', call, ...told });
  for (const call of [1, 2, 3]) acknowledge(call);
  t.deepEqual([group.pending.length, group.take('done').length], [1, 0]);
  group.settle();
  t.deepEqual([group.state.tuples.counts().handed, group.take('done').length], [0, 3]);
  acknowledge(4);
  t.deepEqual([group.pending.length, group.take('done').length], [0, 1]);
});

test('E3: a returned take gives its tuple back, and can get no other', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const [first, second] = [operation(session, 1), operation(session, 2)];
  const giveBack = (op: SessionOperation): void => {
    const { sequence, lowWatermark } = op;
    const told = { session, lowWatermark, receipts: [], returned: [sequence] };
    group.receive(1, { kind: 'acknowledge', canWait: false, call: 9, ...told });
    group.settle();
  };
  put(group, newTuple('job', 1));
  group.receive(1, take(group, first, job));
  group.settle();
  t.is(group.state.tuples.counts().handed, 1);
  giveBack(first);
  t.is(group.state.tuples.counts().ready, 1);
  group.receive(1, take(group, second, template('other')));
  giveBack(second);
  t.is(group.leader?.stats().waiters, 0);
  group.kinds();
  group.receive(1, take(group, first, job));
  group.receive(1, take(group, second, job));
  t.deepEqual(
    group.take('stop').map(({ why }) => why),
    ['closed', 'closed'],
  );
});

test('L2: NOTHING is sent only after the leadership is confirmed, and nothing is handed over meanwhile [3.28]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.holdsConfirmations = true;
  group.receive(1, take(group, operation(session, 1), job, { waitEnded: true }));
  t.deepEqual(group.kinds(), []);
  group.receive(2, write(group, undefined, newTuple('job', 1)));
  group.commit();
  t.is(group.state.tuples.counts().ready, 1);
  for (const run of group.confirmations) run();
  t.true(group.kinds().includes('nothing'));
});

test('L2: a take that is sent again before its NOTHING is confirmed gets no tuple', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.holdsConfirmations = true;
  const sent = take(group, operation(session, 1), job, { waitEnded: true });
  group.receive(1, sent);
  group.receive(2, write(group, undefined, newTuple('job', 1)));
  group.commit();
  group.kinds();
  group.receive(1, sent);
  group.settle();
  t.deepEqual(group.kinds(), []);
  for (const run of group.confirmations) run();
  t.deepEqual(group.kinds(), ['nothing']);
  t.like(group.state.tuples.counts(), { ready: 1, handed: 0 });
});

test('a take of many waits until `min` match, and does not keep others from the available tuples', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const many = query(job, { min: 3, max: 5 });
  group.receive(1, take(group, operation(session, 1), job, { query: many }));
  const [first] = put(group, newTuple('job', 1), newTuple('job', 2));
  group.receive(1, take(group, operation(session, 2), job));
  group.settle();
  t.deepEqual(
    handed(group.take('result')[0]).map(({ id }) => id),
    [first],
  );
  put(group, newTuple('job', 3));
  t.deepEqual(group.take('result'), []);
  put(group, newTuple('job', 4));
  t.is(handed(group.take('result').find(({ call }) => call === 1)).length, 3);
});

test('a tuple that does not fit into a take of many goes to the next waiter [3.6]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const pairs = template('job', any, any);
  const many = query(pairs, { min: 4, max: 10 });
  group.receive(1, take(group, operation(session, 1), pairs, { query: many }));
  group.receive(1, take(group, operation(session, 2), template('job', 4, any)));
  const large = 'x'.repeat(1_000_000);
  // The first three fill an answer. The leader notices that when the fourth arrives.
  const ids = [1, 2, 3, 4].flatMap((each) => put(group, newTuple('job', each, large)));
  group.settle();
  t.like(group.take('rejected'), [{ reason: 'REQUEST_TOO_LARGE' }, undefined]);
  const results = group.take('result').map((said) => handed(said).map(({ id }) => id));
  t.deepEqual(results, [ids.slice(3)]);
});

test('an operation too far above the low watermark of its session is busy, and the session keeps its tuples [4.11]', (t) => {
  const group = newGroup(1, { sessionOperationsMax: 2 });
  const session = withSession(group);
  put(group, newTuple('job', 1), newTuple('job', 2), newTuple('job', 3));
  for (let q = 1; q <= 2; q += 1) group.receive(1, take(group, operation(session, q), job));
  group.settle();
  group.kinds();
  group.receive(1, { ...register(group, operation(session, 3), job) });
  t.deepEqual(
    group.take('stop').map(({ why }) => why),
    ['busy'],
  );
  t.is(group.state.tuples.counts().handed, 2);
});

test('SESSION_BUSY: small unacknowledged tuples count too [4.11]', (t) => {
  const group = newGroup(1, { sessionBytesMax: 1_000 });
  const session = withSession(group);
  put(group, newTuple('job', 1), newTuple('job', 2), newTuple('job', 3));
  for (let q = 1; q <= 3; q += 1) {
    group.receive(1, take(group, operation(session, q), job));
    group.settle();
  }
  t.deepEqual(
    group.take('rejected').map(({ call, reason }) => [call, reason]),
    [[3, 'SESSION_BUSY']],
  );
});

test('a tuple about to expire is neither handed over nor ignored: the answer waits for its expiry', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, { ...newTuple('job', 1), leaseMs: 50 });
  group.nowMs += 60;
  group.receive(1, take(group, operation(session, 1), job, { waitEnded: true }));
  t.is(group.pending.length, 0);
  t.deepEqual(group.kinds(), []);
  group.pass(10);
  t.deepEqual(
    group.proposed.map(({ kind }) => kind),
    ['expire'],
  );
  group.commit();
  t.deepEqual(group.kinds(), ['nothing']);
});

test('E5: tuples expire within 100 ms of their deadline, up to a thousand per entry [4.25, 4.27]', (t) => {
  const group = newGroup();
  for (let i = 0; i < 3; i += 1) {
    put(group, ...Array.from({ length: 500 }, (_, n) => ({ ...newTuple('job', n), leaseMs: 50 })));
  }
  group.pass(100);
  const [command] = group.proposed;
  t.is(command?.kind === 'expire' ? command.tuples.length : 0, 1_000);
  group.settle();
  t.is(group.state.tuples.counts().ready, 0);
});

test('an idle partition removes its old events with a single entry [8.8]', (t) => {
  const group = newGroup();
  put(group, newTuple('job', 1));
  group.pass(limits.eventAgeMs - 10);
  t.deepEqual(group.proposed, []);
  group.pass(20);
  t.deepEqual(group.proposed, [{ kind: 'expire', tuples: [] }]);
  group.settle();
  t.is(group.state.eventLog.count, 0);
  group.pass(3 * limits.eventAgeMs);
  t.deepEqual(group.proposed, []);
});

test('an idle partition logs its clock, so that a restart does not take it for an outage [4.33]', (t) => {
  const group = newGroup();
  put(group, newTuple('job', 1));
  group.pass(limits.eventAgeMs);
  group.settle();
  group.pass(hourMs);
  t.deepEqual(group.proposed, [{ kind: 'expire', tuples: [] }]);
});

test('a delete by id removes an offered tuple, and accepting its offer is a MISS', (t) => {
  const group = newGroup();
  const op = operation(withSession(group), 1);
  const [tuple = 0] = put(group, newTuple('job', 1));
  group.receive(1, register(group, op, job));
  const [offer] = group.take('offer');
  const change = deletion(tuple as never);
  group.receive(2, mutate(group, undefined, change));
  group.receive(1, {
    kind: 'accept',
    call: 1,
    operation: op,
    epoch: group.epoch,
    offer: offer?.offer ?? 0,
  });
  group.commit();
  t.deepEqual(
    group.take('result').map(({ result }) => result),
    [{ kind: 'cancelled', found: true }],
  );
  t.is(group.take('miss').length, 1);
});

test('E2: a take gets the oldest match of a write, even if an earlier take could need it', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const several = query(template('a', 1), { min: 2, max: 2 });
  group.receive(1, take(group, operation(session, 1), template('a', 1), { query: several }));
  group.receive(1, take(group, operation(session, 2), template('a', any)));
  group.receive(1, write(group, undefined, newTuple('a', 1), newTuple('a', 2)));
  group.settle();
  t.deepEqual(
    group
      .take('result')
      .flatMap(handed)
      .map(({ bytes }) => decodeTuple(bytes)),
    [['a', 1]],
  );
});
