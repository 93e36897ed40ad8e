import test from 'ava';
import type { LogIndex, PartitionId } from '../../../../base/ids.ts';
import { isLost, type Starts } from '../cursor.ts';

const starts: Starts = [
  { id: 2, ends: {} },
  { id: 1, ends: { 1: 10 }, layoutMax: 3 },
];

function isLostAt(start: number, partition: number, revision: number, layout: number): boolean {
  const place = { revision: revision as LogIndex, position: 0, listed: 0, layout };
  const places = new Map([[partition as PartitionId, place]]);
  return isLost({ fingerprint: '', start, places }, starts);
}

test('a cursor is lost if the folder lacks its start, its revision or its layout [8.9]', (t) => {
  t.false(isLostAt(1, 1, 10, 3));
  t.false(isLostAt(2, 1, 99, 9), 'the present start has no end');
  t.true(isLostAt(7, 1, 10, 3));
  t.true(isLostAt(1, 1, 11, 3));
  t.true(isLostAt(1, 2, 1, 4), 'a partition that has split off after the copy');
});
