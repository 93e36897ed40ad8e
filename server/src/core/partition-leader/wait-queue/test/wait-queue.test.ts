/** One delivery for many waiters, some of which choose among its tuples. */
import { decodeTuple, type FieldPath, fieldPaths } from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import { toByteString } from '../../../../schema/fields.ts';
import type { Query } from '../../../../schema/gen/coordination.ts';
import {
  any,
  define,
  handed,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  range,
  type TestingPartition,
  take,
  template,
  testSpace,
  union,
  withSession,
} from '../../test/testing-bed.ts';

const highestFirst = { field: fieldPaths[1] as FieldPath, isDescending: true };

/** Runs turns until the leader is idle. Returns whether it got there. */
function rests(group: TestingPartition): boolean {
  for (let turns = 0; turns < 1_000; turns += 1) {
    group.commit();
    if (group.pending.length === 0 && group.leader?.hasSlices !== true) return true;
  }
  return false;
}

/** Lets takes wait in this order. */
function wait(group: TestingPartition, queries: readonly Query[]): void {
  const session = withSession(group);
  for (const [at, each] of queries.entries())
    group.receive(1, take(group, operation(session, 1 + at), each.template, { query: each }));
}

/** Writes a tuple `['n', number]` for each number. Returns the number that each take has got. */
function deliver(queries: readonly Query[], numbers: readonly number[]): unknown[] {
  const group = newGroup();
  wait(group, queries);
  put(group, ...numbers.map((number) => newTuple('n', number)));
  rests(group);
  const results = new Map(group.take('result').map((said) => [said.call, handed(said)[0]]));
  return queries.map((_, at) => {
    const tuple = results.get(1 + at);
    return tuple && decodeTuple(tuple.bytes)[1];
  });
}

test('each waiter gets what it would choose after all earlier ones [3.24, 7.7, 16.2]', (t) => {
  for (let seed = 1; seed <= 500; seed += 1) {
    const random = new Prng(seed, 'delivery');
    const numbers = Array.from({ length: random.between(1, 7) }, () => random.below(7));
    const left = [...numbers];
    const waiters = Array.from({ length: random.between(2, 8) }, () => {
      const lows = [random.below(6), random.below(6)];
      const kind = random.pick(['age', 'preference', 'order'] as const);
      const rankOf = (number: number): number =>
        lows.findIndex((low) => number === low || number === low + 1);
      const matches = left.filter((number) => rankOf(number) >= 0);
      if (kind === 'preference') matches.sort((one, other) => rankOf(one) - rankOf(other));
      if (kind === 'order') matches.sort((one, other) => other - one);
      const [best] = matches;
      if (best !== undefined) left.splice(left.indexOf(best), 1);
      const alternatives = lows.map((low) => ['n', range(low, low + 1)] as const);
      const order = kind === 'order' ? highestFirst : undefined;
      return { best, wanted: query(union(alternatives, kind === 'preference'), { order }) };
    });
    const queries = waiters.map(({ wanted }) => wanted);
    t.deepEqual(
      deliver(queries, numbers),
      waiters.map(({ best }) => best),
      `seed ${seed}`,
    );
  }
});

test('a waiter that chooses leaves a large delivery to the earlier ones [16.2]', (t) => {
  const numbers = Array.from({ length: 900 }, (_, at) => at);
  const plain = numbers.slice(1).map(() => query(template('n', range(1))));
  const chooser = query(
    union(
      [
        ['n', range(1)],
        ['n', any],
      ],
      true,
    ),
  );
  t.deepEqual(deliver([...plain, chooser], numbers), [...numbers.slice(1), 0]);
});

test('a leader rests although each search of a waiter uses up its comparisons', (t) => {
  for (let comparedBytesMax = 500; comparedBytesMax <= 5_000; comparedBytesMax += 250) {
    const group = newGroup(1, { comparedBytesMax, searchSliceRows: 10, tupleIndexRowsMin: 1_000 });
    define(group, 'n', { forbidsOvertaking: true });
    put(group, ...Array.from({ length: 40 }, (_, at) => newTuple('n', at % 20 === 19 ? 1 : 99)));
    const { bytes, start, end } = template('n', range(0, 7));
    const need = { template: toByteString(bytes.subarray(start, end)), count: 4, takes: true };
    const place = { owner: 1, isJob: false, sinceMs: group.nowMs, need };
    const waiting = { call: 1, space: testSpace, age: 1, reads: [], waits: true, place };
    group.receive(1, { kind: 'validate', ...waiting });
    t.true(rests(group), `${comparedBytesMax} bytes`);
  }
});
