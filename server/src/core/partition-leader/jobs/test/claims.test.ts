import { decodeTuple } from '@tuplet/proto';
import test from 'ava';
import type { PartitionId, Sequence, SessionId, TupleId } from '../../../../base/ids.ts';
import { limits } from '../../../../base/limits.ts';
import type { Change, ToLeader } from '../../../../schema/gen/coordination.ts';
import type { ClaimOptions, NewTuple, Settlement } from '../../../../schema/gen/log.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import { describeRejection } from '../../../../schema/rejections.ts';
import {
  completing,
  numbered,
  putting,
  type TestChange,
  writing,
} from '../../../partition/test/testing-changes.ts';
import {
  any,
  applyDirectly,
  define,
  deliverBetween,
  handed,
  mutate,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  read,
  type TestingPartition,
  take,
  template,
  testSpace,
  transaction,
  union,
  withSession,
  write,
} from '../../test/testing-bed.ts';

const job = template('job', any);
const options: ClaimOptions = { timeoutMs: undefined, failuresMax: 3, detached: false };

function claim(
  group: TestingPartition,
  session: SessionId,
  sequence: number,
  matching = job,
  more: Partial<ClaimOptions> = {},
): void {
  const asked = query(matching, { claim: { ...options, ...more } });
  group.receive(1, take(group, operation(session, sequence), matching, { query: asked }));
  group.settle();
}

function claimed(group: TestingPartition): StoredTuple {
  const [tuple] = group.take('result').flatMap(handed);
  if (tuple === undefined) throw new Error('nothing was claimed');
  return tuple;
}

function acknowledge(
  group: TestingPartition,
  session: SessionId,
  sequence: number,
  tuple: TupleId,
): void {
  const receipts = [{ sequence: sequence as Sequence, tuple }];
  const lowWatermark = (sequence + 1) as Sequence;
  group.receive(1, {
    kind: 'acknowledge',
    canWait: false,
    call: 7_000,
    session,
    lowWatermark,
    receipts,
    returned: [],
  });
  group.settle();
  group.take('done');
}

/** Completes a claim with these changes. `far` has the results for each other partition. */
interface Completion {
  readonly kind: 'complete';
  readonly changes: readonly TestChange[];
  readonly far?: Readonly<Record<number, NewTuple>>;
}

function complete(...tuples: NewTuple[]): Completion {
  return { kind: 'complete', changes: tuples.map(writing) };
}

function changeOf(
  { id: tuple, revision }: StoredTuple,
  settlement: Settlement | Completion,
): Change {
  if (settlement.kind !== 'complete')
    return { kind: 'settle', space: testSpace, claims: [{ tuple, revision, settlement }] };
  const change = transaction(completing({ tuple, revision }), ...settlement.changes);
  const others = Object.entries(settlement.far ?? {}).map(([partition, result]) => ({
    partition: Number(partition) as PartitionId,
    changes: numbered([writing(result)]),
    reads: [],
  }));
  return { ...change, parts: [...change.parts, ...others] };
}

/** Settles or completes a claim. Returns nothing, or the reason of the rejection. */
function settle(
  group: TestingPartition,
  tuple: StoredTuple,
  settlement: Settlement | Completion,
): string | undefined {
  settleTogether(group, tuple, settlement);
  const result = group.take('result')[0]?.result;
  if (result === undefined) return 'silent';
  if (result.kind === 'unchanged')
    return result.rejection && describeRejection(result.rejection).reason;
  return result.kind === 'settled' && result.lost.length > 0 ? 'CLAIM_LOST' : undefined;
}

/** Settles a claim whose answer comes together with another result. */
function settleTogether(
  group: TestingPartition,
  tuple: StoredTuple,
  settlement: Settlement | Completion,
): void {
  group.receive(2, mutate(group, undefined, changeOf(tuple, settlement)));
  group.settle();
}

/** Completes a claim with one result for another partition. */
function completeFar(value: number, partition = 2): Completion {
  return { ...complete(), far: { [partition]: newTuple('far', value) } };
}

/** Lets a transaction commit at its home, but holds back the outcome. */
function exchangeVotes(here: TestingPartition, there: TestingPartition): void {
  for (const { message } of here.between.splice(0)) there.receiveLeader(message);
  there.settle();
  for (const { message } of there.between.splice(0)) here.receiveLeader(message);
  here.settle();
}

/** The tuples in a state, as their last field. */
function found(group: TestingPartition, ...states: StoredTuple['state'][]): number {
  return states.reduce((sum, state) => sum + group.state.tuples.counts(testSpace)[state], 0);
}

test('a claimed tuple stays until its worker completes it, and no other worker gets it', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1);
  const tuple = claimed(group);
  acknowledge(group, session, 1, tuple.id);
  t.is(found(group, 'claimed'), 1);
  claim(group, session, 2);
  t.deepEqual(group.take('result'), []);
  t.is(settle(group, tuple, complete(newTuple('done', 1))), undefined);
  t.is(found(group, 'claimed'), 0);
  t.is(found(group, 'ready'), 1, 'the result is written');
  t.is(settle(group, tuple, complete(newTuple('done', 1))), 'CLAIM_LOST');
  t.is(found(group, 'ready'), 1, 'the result exists only once');
});

test('a claim can be completed before its receipt arrives', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1);
  const tuple = claimed(group);
  t.is(settle(group, tuple, complete()), undefined);
  acknowledge(group, session, 1, tuple.id);
  t.is(found(group, 'ready', 'handed', 'claimed'), 0);
  group.state.verify();
});

test('a worker whose session has ended loses its claims, which counts as a failure', (t) => {
  const group = newGroup();
  const [dead, alive] = [withSession(group, 1), withSession(group, 2)];
  put(group, newTuple('job', 1));
  claim(group, dead, 1);
  const old = claimed(group);
  acknowledge(group, dead, 1, old.id);
  claim(group, alive, 1);
  group.receiveLeader({ kind: 'deliver-end', session: dead, home: 9 as PartitionId });
  group.settle();
  const tuple = claimed(group);
  t.like(tuple, { id: old.id, failures: 1, deliveries: 1 });
  t.true(tuple.revision > old.revision, 'the fencing token increases');
  t.is(settle(group, old, complete(newTuple('done', 1))), 'CLAIM_LOST');
  t.is(found(group, 'ready'), 0, 'a late result is not written');
  t.is(settle(group, tuple, complete()), undefined);
});

test('a tuple whose claim times out goes to the next worker, and an extended claim stays', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1, job, { timeoutMs: 100 });
  const first = claimed(group);
  claim(group, session, 2);
  t.is(settle(group, first, { kind: 'extend', timeoutMs: 300 }), undefined);
  pass(group, 250);
  t.deepEqual(group.take('result'), []);
  pass(group, 100);
  t.like(claimed(group), { id: first.id, failures: 1 });
  t.is(settle(group, first, { kind: 'extend', timeoutMs: 300 }), 'CLAIM_LOST');
});

test('a failed tuple returns after a delay that doubles each time, and finally is dead', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  const pauses: number[] = [];
  for (let attempt = 1; attempt <= 3; attempt += 1) {
    claim(group, session, attempt);
    const beganMs = group.nowMs;
    while (group.said.length === 0) pass(group, 50);
    pauses.push(group.nowMs - beganMs);
    const tuple = claimed(group);
    t.is(
      settle(group, tuple, {
        kind: 'fail',
        reason: `no ${attempt}`,
        retryMs: undefined,
        isFinal: false,
      }),
      undefined,
    );
  }
  t.is(pauses[0], 0);
  t.true((pauses[1] ?? 0) >= 750 && (pauses[1] ?? 0) <= 1_300, `${pauses[1]}`);
  t.true((pauses[2] ?? 0) >= 1_500 && (pauses[2] ?? 0) <= 2_550, `${pauses[2]}`);
  t.is(found(group, 'dead'), 1);
  group.receive(3, read(9, job, { states: ['dead'], waitEnded: true }));
  group.settle();
  const [dead] = group.take('found').flatMap(({ tuples }) => tuples);
  t.like(dead, { state: 'dead', failures: 3 });
  t.deepEqual(dead?.job?.reasons, ['no 1', 'no 2', 'no 3']);
  t.is(settle(group, dead as StoredTuple, { kind: 'release', retryMs: 0 }), undefined);
  claim(group, session, 9);
  t.is(claimed(group).failures, undefined, 'a revived tuple starts with no failures');
});

test('tuples are claimed together only if the reasons of their failures fit into the answer', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const count = 700;
  put(group, ...Array.from({ length: count }, (_, n) => newTuple('job', n)));
  const many = { claim: options, max: count };
  let got: readonly StoredTuple[] = [];
  for (let attempt = 1; attempt <= 6; attempt += 1) {
    const asked = query(job, { ...many, claim: { ...options, failuresMax: 0 } });
    group.receive(1, take(group, operation(session, attempt), job, { query: asked }));
    group.settle();
    got = group.take('result').flatMap(handed);
    const settlement = {
      kind: 'fail',
      reason: '€'.repeat(500),
      retryMs: 0,
      isFinal: false,
    } as const;
    const claims = got.map(({ id, revision }) => ({ tuple: id, revision, settlement }));
    group.receive(2, mutate(group, undefined, { kind: 'settle', space: testSpace, claims }));
    group.settle();
    group.take('result');
  }
  t.true(got.length > 100 && got.length < 500, `${got.length}`);
  t.is(got[0]?.job?.reasons.length, 5);
});

test('the last worker of a dead tuple cannot revive it with its old claim', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1, job, { timeoutMs: 50, failuresMax: 1 });
  const tuple = claimed(group);
  pass(group, 100);
  t.is(found(group, 'dead'), 1);
  t.is(settle(group, tuple, { kind: 'release', retryMs: 0 }), 'CLAIM_LOST');
  t.is(found(group, 'dead'), 1);
});

test('a delayed tuple wakes a waiting take when its time comes', (t) => {
  const group = newGroup();
  const session = withSession(group);
  claim(group, session, 1);
  put(group, { ...newTuple('job', 1), delayMs: 200 });
  pass(group, 150);
  t.deepEqual(group.take('result'), []);
  pass(group, 60);
  t.is(claimed(group).deliveries, 0);
});

test('an ordered key hands out one tuple at a time, and other tuples are not held up [7.10]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  define(group, 'job', { isOrdered: true });
  const ids = put(group, ...[1, 1, 2].map((key) => newTuple('job', key)));
  claim(group, session, 1);
  const first = claimed(group);
  claim(group, session, 2);
  t.deepEqual([first.id, claimed(group).id], [ids[0], ids[2]] as TupleId[]);
  claim(group, session, 3);
  t.deepEqual(group.take('result'), [], 'the second tuple of the key must wait');
  settle(group, first, { kind: 'fail', reason: 'no', retryMs: 100, isFinal: false });
  pass(group, 50);
  t.deepEqual(group.take('result'), [], 'also during the retry delay of the first');
  pass(group, 100);
  const again = claimed(group);
  t.is(again.id, first.id);
  claim(group, session, 4);
  settleTogether(group, again, complete());
  t.is(claimed(group).id, ids[1] as TupleId);
});

test('a take that prefers an alternative gets its match, even if an older tuple matches another [2.11, 7.7]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const ids = put(group, newTuple('job', 1), newTuple('urgent', 2), newTuple('job', 3));
  const preferring = union(
    [
      ['urgent', any],
      ['job', any],
    ],
    true,
  );
  const got = [1, 2, 3].map((sequence) => {
    claim(group, session, sequence, preferring);
    return claimed(group).id;
  });
  t.deepEqual(got, [ids[1], ids[0], ids[2]] as TupleId[]);
});

test('results for another partition arrive once, even if every message is lost or repeated', (t) => {
  const [here, there] = [newGroup(1), newGroup(2)];
  const session = withSession(here);
  put(here, newTuple('job', 1), newTuple('job', 2));
  for (const sequence of [1, 2]) {
    claim(here, session, sequence);
    const tuple = claimed(here);
    t.is(settle(here, tuple, completeFar(sequence)), 'silent');
  }
  // The first messages are lost. Later ones arrive twice.
  here.between.splice(0);
  t.is(there.state.tuples.counts(testSpace).ready, 0);
  pass(here, 300);
  here.between.push(...here.between);
  deliverBetween(here, there);
  t.is(there.state.tuples.counts(testSpace).ready, 2);
  t.is(
    here.take('result').length,
    2,
    'both workers get their answers after the results are written',
  );
  pass(here, 100);
  t.is(here.state.outbox.count, 0);
});

test('a take gets the oldest match of a completion, even if an earlier take could need it', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1);
  const tuple = claimed(group);
  const several = query(template('near', 1), { min: 2, max: 2 });
  group.receive(1, take(group, operation(session, 2), template('near', 1), { query: several }));
  group.receive(1, take(group, operation(session, 3), template('near', any)));
  settle(group, tuple, complete(newTuple('near', 1), newTuple('near', 2)));
  t.deepEqual(decodeTuple(group.state.tuples.bytesOf(group.state.tuples.oldestReady(testSpace))), [
    'near',
    2,
  ]);
});

test('a take gets a result in flight, and not a newer tuple with its write', (t) => {
  const group = newGroup(2);
  const session = withSession(group);
  group.receive(1, write(group, undefined, newTuple('other')));
  const outboxMessages = [{ number: 1, space: testSpace, tuples: [newTuple('far', 1)] }];
  group.receiveLeader({ kind: 'deliver', from: 1 as PartitionId, outboxMessages });
  group.receive(1, take(group, operation(session, 1), template('far', any)));
  group.receive(1, write(group, undefined, newTuple('far', 2)));
  group.settle();
  t.deepEqual(decodeTuple(claimed(group).bytes), ['far', 1]);
});

test('a new leader delivers the pending results of the old one, and repeats none', (t) => {
  const [here, there] = [newGroup(1), newGroup(2)];
  const session = withSession(here);
  put(here, newTuple('job', 1));
  claim(here, session, 1);
  settle(here, claimed(here), completeFar(1));
  exchangeVotes(here, there);
  // The receiver has applied the outcome, but its answer is lost with the old leader.
  for (const { message } of here.between.splice(0)) there.receiveLeader(message);
  there.settle();
  there.between.splice(0);
  here.elect();
  there.elect();
  pass(here, 300);
  deliverBetween(here, there);
  t.is(there.state.tuples.counts(testSpace).ready, 1);
  pass(here, 100);
  t.is(here.state.outbox.count, 0);
});

test('while a receiver is down, few calls can wait for it, and no result is lost', (t) => {
  const [here, there] = [newGroup(1, { deliveryWaitersMax: 2 }), newGroup(2)];
  const session = withSession(here);
  put(here, newTuple('job', 1));
  claim(here, session, 1);
  const change = changeOf(claimed(here), completeFar(1));
  // The first call is answered early (T14). Its repetitions wait for the delivery.
  for (let call = 1; call <= 4; call += 1) {
    here.receive(2, mutate(here, operation(session, 2), change, { call }));
    if (call === 1) exchangeVotes(here, there);
  }
  t.like(here.take('rejected'), [{ reason: 'WAITERS_EXHAUSTED', inDoubt: true, call: 4 }]);
  deliverBetween(here, there);
  t.deepEqual(
    here.take('result').map(({ call }) => call),
    [1, 2, 3],
  );
  t.is(there.state.tuples.counts(testSpace).ready, 1);
});

test('a repeated call whose results have arrived is answered, however many calls wait [15.8]', (t) => {
  const [here, there] = [newGroup(1, { deliveryWaitersMax: 1 }), newGroup(2)];
  const session = withSession(here);
  put(here, newTuple('job', 1), newTuple('job', 2));
  const completion = (sequence: number, partition: number): ToLeader => {
    claim(here, session, sequence);
    return mutate(
      here,
      operation(session, sequence + 2),
      changeOf(claimed(here), completeFar(1, partition)),
    );
  };
  const arrived = completion(1, 2);
  here.receive(2, arrived);
  here.settle();
  deliverBetween(here, there);
  // Partition 3 loses its leader after its vote.
  here.receive(2, completion(2, 3));
  exchangeVotes(here, newGroup(3));
  here.take('result');
  here.receive(2, arrived);
  here.settle();
  t.deepEqual(here.kinds(), ['result']);
});

test('SESSION_BUSY: a session with too many claims gets no more, but can settle its claims [4.11]', (t) => {
  const group = newGroup(1, { sessionClaimsMax: 1 });
  const session = withSession(group);
  put(group, newTuple('job', 1), newTuple('job', 2));
  claim(group, session, 1);
  const tuple = claimed(group);
  acknowledge(group, session, 1, tuple.id);
  claim(group, session, 2);
  t.like(group.take('rejected'), [{ reason: 'SESSION_BUSY' }]);
  t.is(settle(group, tuple, complete()), undefined);
  claim(group, session, 3);
  t.not(claimed(group).id, tuple.id);
});

test('on a full node, results and steps fit into a reserve, and those that add nothing always fit [10.4]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const text = 'x'.repeat(300);
  put(group, ...[1, 2, 3].map(() => newTuple('job', text)));
  const next = (sequence: number): StoredTuple => {
    claim(group, session, sequence);
    return claimed(group);
  };
  const larger = complete(newTuple('mail', text + text));
  group.full = 'memory';
  const first = next(1);
  const step = { kind: 'step', name: 'charge', result: new Uint8Array(1_000) } as const;
  t.is(settle(group, first, step), undefined);
  t.is(settle(group, first, larger), undefined);
  group.usedReserveBytes = limits.workReserveBytes;
  const second = next(2);
  t.is(settle(group, second, larger), 'silent');
  t.is(settle(group, second, complete(...[1, 2, 3, 4].map((n) => newTuple('mail', n)))), 'silent');
  t.like(group.take('rejected'), [{ reason: 'MEMORY_FULL' }, { reason: 'MEMORY_FULL' }]);
  t.is(settle(group, second, complete(newTuple('out', text))), undefined);
  t.is(settle(group, second, larger), 'CLAIM_LOST');
  // The rest of the log is for takes.
  group.usedReserveBytes = Number.POSITIVE_INFINITY;
  const third = next(3);
  t.is(settle(group, third, complete(newTuple('mail', 1))), 'silent');
  t.is(settle(group, third, complete()), undefined);
});

test('a count finds the jobs of an ended session, although they return in several entries [3.17]', (t) => {
  const group = newGroup(1, { batchTuplesMax: 1 });
  const session = withSession(group);
  for (const n of [1, 2, 3]) {
    put(group, newTuple('job', n));
    claim(group, session, n);
  }
  group.leader?.logCommand({ kind: 'end', session });
  group.commit(1);
  t.is(group.state.tuples.counts().claimed, 2);
  const states = ['ready', 'claimed', 'delayed'] as const;
  group.receive(1, { kind: 'count', call: 9, space: testSpace, template: job, states });
  group.settle();
  t.is(group.take('counted')[0]?.count, 3);
});

test('on a full node, a step can grow its tuple, and other puts cannot [10.4]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  define(group, 'job', { isUnique: true });
  put(group, newTuple('job', 1, 'ab'), newTuple('job', 2, 'cd'));
  claim(group, session, 1, template('job', 1, any));
  const { id: tuple, revision } = claimed(group);
  group.full = 'disk';
  const commit = (...changes: TestChange[]): unknown => {
    group.receive(2, mutate(group, undefined, transaction(...changes)));
    group.settle();
    return group.take('rejected')[0]?.reason ?? group.take('result')[0]?.result.kind;
  };
  const step = completing({ tuple, revision }, { kind: 'step', name: 'save', result: undefined });
  t.is(commit(step, putting(newTuple('job', 1, 'longer'))), 'committed');
  t.is(commit(putting(newTuple('job', 2, 'longer'))), 'DISK_FULL');
  t.is(commit(putting(newTuple('job', 2, 'ef'))), 'committed');
});

test('without room, the result of a step is rejected, and its claim can still end [5.20]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1);
  const tuple = claimed(group);
  const step = { kind: 'step', name: 'charge' } as const;
  group.full = 'memory';
  group.usedReserveBytes = limits.workReserveBytes;
  t.is(settle(group, tuple, { ...step, result: new Uint8Array(1_000) }), 'silent');
  t.like(group.take('rejected'), [{ reason: 'MEMORY_FULL' }]);
  t.is(settle(group, tuple, { ...step, result: undefined }), undefined);
  t.is(settle(group, tuple, complete()), undefined);
});

test('a tuple can have about 1,000 small steps, because each new one costs time for all [5.20]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1);
  const { id: tuple, revision } = claimed(group);
  const store = (from: number, count: number): unknown => {
    const claims = Array.from({ length: count }, (_, at) => {
      const settlement = { kind: 'step', name: `${from + at}`, result: undefined } as const;
      return { tuple, revision, settlement };
    });
    group.receive(2, mutate(group, undefined, { kind: 'settle', space: testSpace, claims }));
    group.settle();
    return group.take('result')[0]?.result.kind;
  };
  t.is(store(0, 1_000), 'settled');
  t.is(store(1_000, 100), 'unchanged');
  t.is(store(0, 1_000), 'settled', 'they can be replaced');
  group.state.verify();
});

test('a completion fails while the partition of a result has used up its reserve [10.4]', (t) => {
  const [here, there] = [newGroup(1), newGroup(2)];
  const session = withSession(here);
  put(here, newTuple('job', 1));
  claim(here, session, 1);
  there.full = 'disk';
  there.usedReserveBytes = limits.workReserveBytes;
  const tuple = claimed(here);
  settle(here, tuple, completeFar(1));
  deliverBetween(here, there);
  t.like(here.take('rejected'), [{ reason: 'DISK_FULL' }]);
  t.is(there.state.tuples.counts(testSpace).ready, 0);
  there.usedReserveBytes = 0;
  settle(here, tuple, completeFar(1));
  deliverBetween(here, there);
  t.is(there.state.tuples.counts(testSpace).ready, 1);
});

test('a completion fails if the partition of a result has dropped the space [6.12]', (t) => {
  const [here, there] = [newGroup(1), newGroup(2)];
  const session = withSession(here);
  put(here, newTuple('job', 1));
  claim(here, session, 1);
  there.receive(1, { kind: 'drop-space', call: 5, space: testSpace });
  there.settle();
  settle(here, claimed(here), completeFar(1));
  deliverBetween(here, there);
  t.like(here.take('rejected'), [{ reason: 'STALE_MAP' }]);
  t.is(there.state.tuples.counts(testSpace).ready, 0);
  pass(here, 100);
  t.is(here.state.outbox.count, 0);
});

test('settling a claim of a dropped space fails, and is not logged repeatedly', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1);
  const tuple = claimed(group);
  group.receive(1, { kind: 'drop-space', call: 5, space: testSpace });
  group.settle();
  for (const settlement of [
    complete(),
    { kind: 'fail', reason: 'no', retryMs: 0, isFinal: false },
    { kind: 'release', retryMs: 0 },
    { kind: 'extend', timeoutMs: 100 },
  ] satisfies (Settlement | Completion)[]) {
    t.is(settle(group, tuple, settlement), 'silent');
    t.like(group.take('rejected'), [{ reason: 'STALE_MAP' }]);
  }
});

test('a dead tuple that is released respects its delay', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1, job, { failuresMax: 1 });
  settle(group, claimed(group), { kind: 'fail', reason: 'no', retryMs: 0, isFinal: false });
  group.receive(3, read(9, job, { states: ['dead'], waitEnded: true }));
  group.settle();
  const [dead] = group.take('found').flatMap(({ tuples }) => tuples);
  t.is(settle(group, dead as StoredTuple, { kind: 'release', retryMs: 200 }), undefined);
  t.is(found(group, 'delayed'), 1);
  pass(group, 210);
  t.is(found(group, 'ready'), 1);
});

/** Lets time pass and commits what becomes due. */
function pass(group: TestingPartition, ms: number): void {
  for (let left = ms; left > 0; left -= 10) {
    group.pass(Math.min(10, left));
    group.settle();
  }
}

test('for quotas, a completion makes room for the tuple that it removes [10.10]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1);
  const tuple = claimed(group);
  settle(group, tuple, complete(newTuple('out', 1), newTuple('out', 2)));
  t.like(group.growth, { tuples: 1, bytes: tuple.bytes.length, writes: 2, hasJob: true });
});

test('a take without a claim skips a job with steps, and keeps waiting [5.22]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1);
  const first = claimed(group);
  settle(group, first, { kind: 'step', name: 'hold', result: undefined });
  group.receive(1, take(group, operation(session, 2), job));
  settle(group, first, { kind: 'release', retryMs: 0 });
  group.receive(1, take(group, operation(session, 3), job));
  group.settle();
  t.deepEqual([group.take('result'), group.leader?.stats().waiters], [[], 2]);
  claim(group, session, 4);
  t.is(claimed(group).id, first.id);
});

test('a take that is repeated after a cancel is not told to end the job [5.26]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  claim(group, session, 1, job, { canEnd: true });
  const first = claimed(group);
  const cancel = { operation: undefined, space: testSpace, tuple: first.id, reason: 'enough' };
  applyDirectly(group, { kind: 'cancel', ...cancel, deletes: false });
  group.elect();
  claim(group, session, 1, job, { canEnd: true });
  t.deepEqual(claimed(group), first);
});
