import test from 'ava';
import type { PartitionId, SessionId, TupleId } from '../../../../base/ids.ts';
import type { SweepRound } from '../../../../schema/gen/coordination.ts';
import { namesTupleState, type TupleState } from '../../../../schema/gen/results.ts';
import { stateNumbers } from '../../../partition/store/rows.ts';
import { totalOf } from '../../../partition/store/tuple-store.ts';
import { committing, putting } from '../../../partition/test/testing-changes.ts';
import {
  any,
  define,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  type TestingPartition,
  take,
  template,
  testSpace,
  union,
  withSession,
  write,
} from '../../test/testing-bed.ts';

/** A group in which each entry returns one tuple, and a session that has claimed some other tuples. */
function withClaims(count: number): { group: TestingPartition; session: SessionId } {
  const group = newGroup(1, { batchTuplesMax: 1 });
  const session = withSession(group);
  for (let number = 1; number <= count; number += 1) {
    claim(group, session, number);
    put(group, newTuple('other', number));
  }
  return { group, session };
}

/** Lets the session wait for the tuple with this number. */
function claim(group: TestingPartition, session: SessionId, number: number): void {
  const all = template(any, number);
  const asked = query(all, { claim: { timeoutMs: undefined, failuresMax: 3, detached: false } });
  group.receive(1, take(group, operation(session, number), all, { query: asked }));
}

function deleteJobs(
  group: TestingPartition,
  states: readonly TupleState[],
  round: SweepRound = 'only',
): void {
  const bits = states.reduce((sum, state) => sum | (1 << stateNumbers[state]), 0);
  const selection = {
    space: testSpace,
    template: union([
      ['job', any],
      ['job', any, any],
    ]),
    states: bits,
  };
  const change = { kind: 'delete', reason: 'no' } as const;
  group.receive(2, { kind: 'sweep', call: 20, selection, change, round });
}

/** Applies one entry in each turn until the sweep is answered. Returns how many tuples are left then. */
function tuplesAtAnswer(group: TestingPartition): number | undefined {
  group.leader?.flush();
  while (group.take('done').length === 0) if (group.commit(1) === 0) return undefined;
  return totalOf(group.state.tuples.counts(testSpace));
}

for (const states of [namesTupleState, ['ready', 'claimed'] as const])
  test(`a delete of ${states.length} states waits for a job that returns from an ended session [5.29]`, (t) => {
    for (const older of [1, 2, 3]) {
      const { group, session } = withClaims(older);
      claim(group, session, 9);
      put(group, newTuple('job', 9));
      group.leader?.logCommand({ kind: 'end', session });
      deleteJobs(group, states);
      t.is(tuplesAtAnswer(group), older);
    }
  });

test('a delete also waits for a returning job that has appeared while it lasted [5.29]', (t) => {
  const { group, session } = withClaims(1);
  put(group, newTuple('job', 8));
  claim(group, session, 9);
  group.receive(1, write(group, undefined, newTuple('job', 9)));
  deleteJobs(group, namesTupleState);
  group.leader?.flush();
  group.leader?.logCommand({ kind: 'end', session });
  t.is(tuplesAtAnswer(group), 1);
});

/** Logs an entry that makes a job too large for a batch of 10,000. */
function grow(group: TestingPartition, tuple: TupleId, key: number): void {
  const command = committing(group.state, putting(newTuple('job', key, new Uint8Array(10_000))));
  group.leader?.logCommand({ ...command, part: { ...command.part, locked: [tuple] } });
}

/** Each job has a unique key, and a batch has room for the work of one large job. */
function keyedGroup(): TestingPartition {
  const group = newGroup(1, { batchWorkMax: 10_000 });
  define(group, 'job', { isUnique: true });
  return group;
}

test('a delete uses a command for each large job [5.29, 10.15]', (t) => {
  const group = keyedGroup();
  const ids = put(group, ...[1, 2, 3].map((number) => newTuple('job', number)));
  for (const [at, tuple] of ids.slice(0, 2).entries()) grow(group, tuple, at + 1);
  deleteJobs(group, ['ready']);
  const left = new Set<number>();
  group.onApplied = ({ kind }) => kind === 'change-jobs' && left.add(group.state.tuples.count);
  t.is(tuplesAtAnswer(group), 0);
  t.deepEqual([...left], [2, 1, 0]);
});

test('B1: a first round waits until the results in the outbox have arrived [5.29]', (t) => {
  const group = newGroup(1);
  const to = 2 as PartitionId;
  group.state.outbox.add(to, { space: testSpace, tuples: [newTuple('job', 1)] });
  deleteJobs(group, namesTupleState, 'first');
  group.settle();
  t.deepEqual(group.take('done'), []);
  group.receiveLeader({ kind: 'delivered', from: to, number: 1 });
  group.settle();
  t.is(group.take('done').length, 1);
});
