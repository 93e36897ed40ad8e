/** More transactions want a record than can get it in their time. */

import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import type { Reading } from '../../../../schema/gen/coordination.ts';
import { incrementing, numbered } from '../../../partition/test/testing-changes.ts';
import {
  any,
  define,
  mutate,
  newGroup,
  newTuple,
  put,
  type TestingPartition,
  template,
  testSpace,
} from '../../test/testing-bed.ts';

function withCounter(partition: number): TestingPartition {
  const group = newGroup(partition);
  define(group, 'counter', { isUnique: true });
  put(group, newTuple('counter', 'a', 0));
  return group;
}

/** Two partitions, and commits that add to the counter of each. The call of a commit is also its age. */
function withCommits(timesLeftMs: readonly (number | undefined)[]) {
  const [home, other] = [withCounter(1), withCounter(2)];
  const changes = numbered([incrementing(template('counter', 'a', any), 2, 1)]);
  const parts = [home, other].map(({ partition }) => ({ partition, changes, reads: [] }));
  for (const [at, leftMs] of timesLeftMs.entries()) {
    const change = { kind: 'commit', space: testSpace, age: at + 1, parts, leftMs } as const;
    home.receive(1, mutate(home, undefined, change, { call: at + 1 }));
  }
  const send = (from: TestingPartition, to: TestingPartition): void => {
    for (const { message } of from.between.splice(0)) to.receiveLeader(message);
    to.settle();
  };
  send(home, other);
  const finish = (): void => {
    while (home.between.length + other.between.length > 0) {
      send(other, home);
      send(home, other);
    }
  };
  return { home, other, finish };
}

test('T10: the commits that wait for a locked record cost the same, however many there are', (t) => {
  const costOf = (count: number): number => {
    const { home, other, finish } = withCommits(Array.from({ length: count }));
    const before = other.state.tuples.comparisons.bytes;
    finish();
    t.is(home.take('result').length, count);
    return (other.state.tuples.comparisons.bytes - before) / count;
  };
  t.true(costOf(200) < 1.5 * costOf(20));
});

test('T10: a commit that has waited for most of its time gives way, and changes nothing [15.3]', (t) => {
  const { home, other, finish } = withCommits([1_000, 1_000, 1_000, 5_000, undefined, 1_000]);
  other.nowMs += 950;
  finish();
  t.like(home.take('rejected'), [
    { call: 2, reason: 'TUPLE_BUSY' },
    { call: 3, reason: 'TUPLE_BUSY' },
  ]);
  t.deepEqual(
    home.take('result').map(({ call }) => call),
    [1, 4, 5, 6],
    'the first one was prepared, and nobody waits behind the last one',
  );
});

/** Reads the counter in a run after a conflict. Its age is also its call. */
function reread(group: TestingPartition, age: number, more: Partial<Reading>): void {
  const run = { age, conflicts: 1, changes: [], takes: false, beginsRerun: true };
  const keys = [encodeTuple(['counter', 'a'])];
  const transaction = { ...run, lastAttemptMs: 200, ...more };
  group.receive(1, { kind: 'get', call: age, space: testSpace, keys, transaction });
}

function readAfter(group: TestingPartition, ms: number): number[] {
  group.pass(ms);
  group.settle();
  return group.take('found').map(({ call }) => call);
}

test('T11: a read whose run would hardly finish lets newer ones go first [15.3]', (t) => {
  const group = withCounter(1);
  reread(group, 1, {});
  reread(group, 2, { leftMs: 790 });
  reread(group, 4, { leftMs: 100 });
  reread(group, 3, { leftMs: 5_000, lastAttemptMs: 100 });
  t.deepEqual(
    [0, 400, 200].map((ms) => readAfter(group, ms)),
    [[1], [3], [2]],
  );
});

test('T11: reads that are all late wait quietly, and keep their order', (t) => {
  const group = withCounter(1);
  reread(group, 1, {});
  for (const age of [2, 3]) reread(group, age, { leftMs: 790 });
  reread(group, 4, { lastAttemptMs: 50 });
  t.deepEqual(readAfter(group, 400), [1, 4]);
  t.false(group.leader?.hasSlices);
  t.deepEqual(readAfter(group, 200), [2]);
});

test('T11: a reservation ends when its caller stops waiting', (t) => {
  const group = withCounter(1);
  reread(group, 1, { lastAttemptMs: 4_000, leftMs: 100 });
  reread(group, 2, {});
  t.deepEqual(
    [0, 100].map((ms) => readAfter(group, ms)),
    [[1], [2]],
  );
});
