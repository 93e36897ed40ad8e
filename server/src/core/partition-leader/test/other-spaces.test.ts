/** A client can name the ids of any space, because they are small numbers. */
import { decodeTuple } from '@tuplet/proto';
import test from 'ava';
import { present } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type { Change, ToLeader } from '../../../schema/gen/coordination.ts';
import type { ClaimKey } from '../../../schema/gen/log.ts';
import {
  attemptOf,
  completing,
  deletion,
  preparing,
  writing,
} from '../../partition/test/testing-changes.ts';
import {
  any,
  applyDirectly,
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
  withSession,
} from './testing-bed.ts';

const space = 2 as SpaceId;
const jobs = template('job', any);

/** Claims the next job of a space. */
function claimIn(group: TestingPartition, space: SpaceId): ClaimKey & { readonly value: unknown } {
  const claim = { timeoutMs: undefined, failuresMax: 3, detached: false };
  const first = operation(withSession(group, space), 1);
  group.receive(1, take(group, first, jobs, { query: query(jobs, { space, claim }) }));
  group.settle();
  const { id, revision, bytes } = present(group.take('result').flatMap(handed)[0], 'a job');
  return { tuple: id, revision, value: decodeTuple(bytes)[1] };
}

function send(group: TestingPartition, change: Change): void {
  group.receive(1, mutate(group, undefined, change));
  group.settle();
  group.take('result');
}

test('a large or locked tuple of another space gets the answers of a tuple that does not exist [10.6]', (t) => {
  const group = newGroup();
  put(group, newTuple('job', new Uint8Array(10_000)));
  const { tuple, revision } = claimIn(group, testSpace);
  applyDirectly(group, preparing(group.state, attemptOf(2), completing({ tuple, revision })));
  Object.assign(group.state.limits, { entryWorkMax: 5_000 });
  const callsFor = (tuple: TupleId): ToLeader[] => {
    const settlement = { kind: 'release', retryMs: 0 } as const;
    const changes: Change[] = [
      deletion(tuple, space),
      { kind: 'renew', space, tuple, leaseMs: 1 },
      { kind: 'settle', space, claims: [{ tuple, revision, settlement }] },
      { ...transaction(completing({ tuple, revision })), space },
    ];
    return [
      ...changes.map((change) => mutate(group, undefined, change)),
      read(1, jobs, { query: query(jobs, { space, tuple }) }),
      { kind: 'watch-claim', call: 1, space, tuple, revision, waits: false, cancelled: false },
    ];
  };
  const answersFor = (tuple: TupleId): unknown[] =>
    callsFor(tuple).map((call) => {
      group.receive(1, call);
      group.settle();
      return group.said.splice(0);
    });
  t.deepEqual(answersFor(tuple), answersFor((tuple + 1) as TupleId));
});

test('the order of jobs in a full node does not show what a job of another space contains [10.6]', (t) => {
  const group = newGroup();
  put(group, newTuple('job', 'secret'));
  const foreign = claimIn(group, testSpace);
  const own = [newTuple('job', 'oldest'), newTuple('job', 'newest')];
  send(group, { kind: 'write', space, tuples: own });
  group.full = 'memory';
  send(group, { ...transaction(completing(foreign), ...own.map(writing)), space });
  group.usedReserveBytes = group.state.limits.workReserveBytes;
  // A template that matches a remembered job and its results would get the newest job (semantics 10.4).
  t.is(claimIn(group, space).value, 'oldest');
});
