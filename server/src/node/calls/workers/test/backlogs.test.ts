import test from 'ava';
import type { PartitionId } from '../../../../base/ids.ts';
import { Backlogs } from '../backlogs.ts';

const [older, newer] = [1, 2] as [PartitionId, PartitionId];

/** The partitions of two takes that are open at the same time. */
function nextTwo(isEmptied: boolean): unknown[] {
  const backlogs = new Backlogs();
  backlogs.refreshed([older, newer], 0);
  backlogs.served(older, { writtenAtMs: 100, id: 1 }, isEmptied);
  backlogs.served(newer, { writtenAtMs: 100, id: 2 }, isEmptied);
  return [backlogs.next(2, 0), backlogs.next(2, 0)];
}

test('X4: all takes ask the partition with the oldest backlog', (t) => {
  t.deepEqual(nextTwo(false), [older, older]);
});

test('X4: only one take at a time asks a partition that had few jobs', (t) => {
  t.deepEqual(nextTwo(true), [older, newer]);
});
