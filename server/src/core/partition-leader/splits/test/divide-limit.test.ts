import test from 'ava';
import { divide, type Need } from '../divide-limit.ts';

const need = (jobs: number, demand = 0, used = 0): Need => ({ used, jobs, demand });

test('G4: shares are as equal as the jobs allow', (t) => {
  t.deepEqual(divide(8, [need(100), need(100)], 0), [4, 4]);
  t.deepEqual(divide(8, [need(1), need(1), need(1), need(8)], 0), [1, 1, 1, 5]);
  t.deepEqual(divide(9, [need(0), need(1), need(0)], 0), [3, 3, 3]);
  t.deepEqual(divide(0, [need(5, 1), need(5)], 0), [0, 0]);
});

test('G4: the remainder goes to the partitions in turn', (t) => {
  const needs = [need(5), need(5), need(0)];
  t.deepEqual(divide(1, needs, 0), [1, 0, 0]);
  t.deepEqual(divide(1, needs, 1), [0, 1, 0]);
});

test('G4: a take gets its whole demand or nothing extra, so that two cannot block each other', (t) => {
  t.deepEqual(divide(8, [need(100, 6), need(100, 6)], 0), [6, 2]);
  t.deepEqual(divide(8, [need(100, 6), need(100, 6)], 1), [2, 6]);
  t.deepEqual(divide(8, [need(100, 6), need(100, 0, 3)], 0), [4, 4]);
});

test('G4: a demand gets the room that running jobs leave, before any unused share', (t) => {
  for (const turn of [0, 1, 2])
    t.deepEqual(divide(4, [need(1, 1), need(0, 0, 3), need(5)], turn), [1, 3, 0]);
});
