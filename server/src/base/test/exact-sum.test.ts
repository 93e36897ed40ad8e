import test from 'ava';
import { ExactSum } from '../exact-sum.ts';

const { MAX_VALUE: max, MIN_VALUE: min, POSITIVE_INFINITY: infinity } = Number;

/** The numbers, and their sum. */
const cases: readonly (readonly [readonly (number | bigint)[], number | bigint])[] = [
  [[], 0],
  [[-3, 1], -2],
  [Array.from({ length: 10 }, () => 0.1), 1],
  [[1e100, 1.5, -1e100, 1e-100], 1.5],
  [[2n ** 63n - 1n, 2n ** 63n - 1n, -(2n ** 63n), -3], 2n ** 63n - 5n],
  [[2n ** 63n - 1n, 1], 2 ** 63],
  [[2 ** 53, 0.5, 0.5], 2 ** 53],
  [[2 ** 53, 1, min], 2 ** 53 + 2],
  [[-min, -min, 0.25, -0.25], -2 * min],
  [[max, max, -max], max],
  [[max, max], infinity],
  [[1, -infinity], -infinity],
  [[infinity, 1, -infinity], Number.NaN],
  [[Number.NaN, 1], Number.NaN],
];

test('a sum is rounded once, however its numbers are divided [3.41]', (t) => {
  for (const [numbers, expected] of cases)
    for (let cut = 0; cut <= numbers.length; cut += 1) {
      const sum = new ExactSum();
      for (const some of [numbers.slice(cut), numbers.slice(0, cut)]) {
        const part = new ExactSum();
        for (const number of some) part.add(number);
        sum.addPart(part.part);
      }
      t.is(sum.value, expected, `${numbers} at ${cut}`);
    }
});
