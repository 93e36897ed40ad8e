import test from 'ava';
import type { PartitionId } from '../../../../base/ids.ts';
import { Standby } from '../standby-takes.ts';

const partitions = [1, 2] as PartitionId[];

/** Begins the missing takes, and returns their sizes. */
function begin(standby: Standby, free: number): number[] | undefined {
  const takes = standby.missing(partitions, free);
  for (const take of takes ?? []) standby.begin(take);
  return takes?.map(({ max }) => max);
}

test('each job pays for one take, so an idle worker stops asking [X7]', (t) => {
  const standby = new Standby(40);
  t.is(begin(standby, 40), undefined);
  standby.earn(2);
  t.deepEqual(begin(standby, 40), [10, 10]);
  t.deepEqual(begin(standby, 20), []);
  standby.end({ partition: 1 as PartitionId, max: 10 }, 0);
  t.is(begin(standby, 30), undefined);
});

test('a take that was filled doubles, until the slots do not suffice [X7]', (t) => {
  const standby = new Standby(40);
  standby.earn(40);
  begin(standby, 40);
  standby.end({ partition: 1 as PartitionId, max: 10 }, 10);
  t.deepEqual(begin(standby, 30), [20]);
  standby.end({ partition: 1 as PartitionId, max: 20 }, 20);
  t.is(begin(standby, 30), undefined);
});

test('a worker with few slots asks all partitions with one take [X7]', (t) => {
  const standby = new Standby(7);
  standby.earn(7);
  t.is(begin(standby, 7), undefined);
});
