import { encodeTemplate } from '@tuplet/proto';
import test from 'ava';
import type { LogIndex, PartitionId, TupleId } from '../../../../base/ids.ts';
import { idIn } from '../../../../base/ids.ts';
import { toByteString } from '../../../../schema/fields.ts';
import { writeTuple } from '../../../partition/tuples/write.ts';
import { newGroup, newTuple, type TestingPartition, testSpace } from '../../test/testing-bed.ts';

/** A partition in which 2,000 jobs of another one wait for `['approval', id]`. Its last leader has missed these approvals. */
function afterFailover(approved: readonly number[]): TestingPartition {
  const group = newGroup();
  group.leader?.stepDown();
  for (let id = 1; id <= 2_000; id++) {
    const matchers = ['approval', id].map((value) => ({ kind: 'actual', value }) as const);
    const template = toByteString(encodeTemplate([{ matchers }]));
    const job = { tuple: idIn(2 as PartitionId, id) as TupleId, revision: 2 as LogIndex };
    const wanted = { space: testSpace, template, count: 1, bytesMax: 1_000 };
    group.state.waits.add({ kind: 'request', job, ...wanted });
  }
  for (const id of approved) writeTuple(group.state, testSpace, newTuple('approval', id));
  group.elect();
  return group;
}

test('a new leader with few ready tuples wakes their jobs without a search for each wait [5.32]', (t) => {
  const group = afterFailover([1, -1]);
  group.settle();
  t.is(group.state.waits.count, 1_999);
  t.false(group.leader?.hasSlices);
});

test('a new leader finds a match behind thousands of newer tuples [5.32]', (t) => {
  const group = afterFailover([1, ...Array<number>(5_000).fill(-1)]);
  while (group.leader?.hasSlices) group.settle();
  t.is(group.state.waits.count, 1_999);
});
