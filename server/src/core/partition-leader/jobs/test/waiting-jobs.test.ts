import { encodeTemplate, type MatcherSpec } from '@tuplet/proto';
import test from 'ava';
import {
  counterOf,
  idIn,
  type LogIndex,
  type PartitionId,
  type SpaceId,
  type TupleId,
} from '../../../../base/ids.ts';
import { waitRequest } from '../../../partition/test/testing-driver.ts';
import { writeTuple } from '../../../partition/tuples/write.ts';
import {
  newGroup,
  newTuple,
  range,
  type TestingPartition,
  testSpace,
} from '../../test/testing-bed.ts';

/** Lets a job of another partition wait for `['approval', wanted]`. */
function addWait(group: TestingPartition, space: SpaceId, id: number, wanted: MatcherSpec): void {
  const matchers = [{ kind: 'actual', value: 'approval' } as const, wanted];
  const job = { tuple: idIn(2 as PartitionId, id) as TupleId, revision: 2 as LogIndex };
  group.state.waits.add(waitRequest(job, encodeTemplate([{ matchers }]), space));
}

/** A partition in which 2,000 jobs wait for their approvals. Its last leader has missed these ones. */
function afterFailover(approved: readonly number[]): TestingPartition {
  const group = newGroup();
  group.leader?.stepDown();
  for (let id = 1; id <= 2_000; id++) addWait(group, testSpace, id, { kind: 'actual', value: id });
  for (const id of approved) writeTuple(group.state, testSpace, newTuple('approval', id));
  group.elect();
  return group;
}

/** The counters of the jobs that a leader has woken. */
function woken({ between }: TestingPartition): number[] {
  const jobs = between.flatMap(({ message }) => (message.kind === 'wake' ? message.jobs : []));
  return jobs.map(({ tuple }) => counterOf(tuple));
}

test('a new leader wakes the jobs whose matches are there [16.3]', (t) => {
  const group = afterFailover([1, -1]);
  while (group.leader?.hasSlices) group.settle();
  t.deepEqual(woken(group), [1]);
});

test('a new leader finds a match behind thousands of newer tuples [16.3]', (t) => {
  const group = afterFailover([1, ...Array<number>(5_000).fill(-1)]);
  while (group.leader?.hasSlices) group.settle();
  t.deepEqual(woken(group), [1]);
});

test('the slow searches of one space do not delay the waits of another [10.15]', (t) => {
  const group = newGroup(1, { searchSliceRows: 8 });
  const other = 2 as SpaceId;
  for (let at = 0; at < 1_000; at++) writeTuple(group.state, testSpace, newTuple('approval', [at]));
  writeTuple(group.state, other, newTuple('approval', 1));
  for (let id = 1; id <= 100; id++)
    addWait(group, testSpace, id, { kind: 'list-of', matcher: range(-id, -id) });
  addWait(group, other, 101, { kind: 'actual', value: 1 });
  for (let turn = 0; turn < 50; turn++) group.settle();
  t.deepEqual(woken(group), [101]);
});

test('a job whose wait changes twice in one entry is woken only once [16.3]', (t) => {
  const group = newGroup();
  writeTuple(group.state, testSpace, newTuple('approval', 1));
  for (const _ of [1, 2]) addWait(group, testSpace, 1, { kind: 'actual', value: 1 });
  group.settle();
  const [{ job } = t.fail('the job must wait')] = group.state.waits.all();
  group.leader?.receiveLeader({ kind: 'woken', jobs: [job] });
  group.pass(6_000);
  t.deepEqual(woken(group), [1]);
});
