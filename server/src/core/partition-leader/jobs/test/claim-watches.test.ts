import test from 'ava';
import type { LogIndex, TupleId } from '../../../../base/ids.ts';
import type { WatchClaim } from '../../../../schema/gen/coordination.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import { deletion } from '../../../partition/test/testing-changes.ts';
import {
  any,
  handed,
  mutate,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  type TestingPartition,
  take,
  template,
  testSpace,
  withSession,
} from '../../test/testing-bed.ts';

const job = template('job', any);

/** A group with a claimed tuple. */
function withClaim(): {
  readonly group: TestingPartition;
  readonly tuple: StoredTuple;
} {
  const group = newGroup();
  const session = withSession(group);
  put(group, newTuple('job', 1));
  const claim = { timeoutMs: undefined, failuresMax: 3, detached: false };
  const asked = query(job, { claim });
  group.receive(1, take(group, operation(session, 1), job, { query: asked }));
  group.settle();
  const [tuple] = group.take('result').flatMap(handed);
  if (tuple === undefined) throw new Error('nothing was claimed');
  return { group, tuple };
}

function watch(
  group: TestingPartition,
  { id, revision }: StoredTuple,
  more: Partial<WatchClaim> = {},
): void {
  const claim = { space: testSpace, tuple: id, revision, waits: true, cancelled: false };
  group.receive(4, { kind: 'watch-claim', call: 40, ...claim, ...more });
  group.settle();
}

function remove(group: TestingPartition, tuple: TupleId): void {
  group.receive(2, mutate(group, undefined, deletion(tuple)));
  group.settle();
}

const deleted = { call: 40, reason: 'TUPLE_DELETED', message: 'not needed' } as const;

test('a request about a claim is answered when the claim has ended [5.18]', (t) => {
  const { group, tuple } = withClaim();
  watch(group, tuple);
  watch(group, tuple);
  t.deepEqual(group.kinds(), []);
  remove(group, tuple.id);
  t.like(group.take('rejected'), [deleted], 'a repeated request has one answer');
  watch(group, tuple);
  t.like(group.take('rejected'), [deleted], 'a late request, too');
});

test('a new leader answers a request whose claim has ended before [5.18]', (t) => {
  const { group, tuple } = withClaim();
  watch(group, tuple);
  group.elect();
  watch(group, tuple);
  t.deepEqual(group.kinds(), []);
  remove(group, tuple.id);
  group.take('rejected');
  group.elect();
  group.holdsConfirmations = true;
  watch(group, tuple);
  t.deepEqual(group.take('rejected'), [], 'this leader may have been replaced');
  for (const confirm of group.confirmations) confirm();
  t.like(group.take('rejected'), [{ call: 40, reason: 'CLAIM_LOST' }]);
});

test('a request is dropped with its call or its router', (t) => {
  const { group, tuple } = withClaim();
  watch(group, tuple);
  watch(group, tuple, { cancelled: true });
  watch(group, tuple, { call: 41 });
  group.leader?.routerGone(4 as never);
  remove(group, tuple.id);
  t.deepEqual(group.take('rejected'), []);
});

test('a request that does not wait is answered at once [5.18]', (t) => {
  const { group, tuple } = withClaim();
  watch(group, tuple, { waits: false });
  t.like(group.take('done'), [{ call: 40 }]);
  watch(group, tuple, { waits: false, revision: 1 as LogIndex });
  t.like(group.take('rejected'), [{ call: 40, reason: 'CLAIM_LOST' }]);
});

test('each request counts towards the limit, also if many are about one claim', (t) => {
  const { group, tuple } = withClaim();
  group.limitCalls('waits', 1_000);
  for (const call of [41, 42, 42, 43]) watch(group, tuple, { call });
  t.like(group.take('rejected'), [{ call: 43, reason: 'WAITERS_EXHAUSTED' }]);
  watch(group, tuple, { call: 41, cancelled: true });
  watch(group, tuple, { call: 43 });
  t.deepEqual(group.take('rejected'), []);
});

test('while memory is full, workers still learn about the end of their claims [5.18]', (t) => {
  const { group, tuple } = withClaim();
  group.limitCalls('waits', 4_000);
  group.full = 'memory';
  for (const call of [41, 42]) watch(group, tuple, { call });
  t.deepEqual(group.take('rejected'), []);
  remove(group, tuple.id);
  t.deepEqual(
    group.take('rejected').map(({ call, reason }) => [call, reason]),
    [
      [41, 'TUPLE_DELETED'],
      [42, 'TUPLE_DELETED'],
    ],
  );
});
