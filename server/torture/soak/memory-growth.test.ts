import test from 'ava';
import { hasGrown } from './memory-growth.ts';

test('a steady rise is a leak, but a warm-up, a spike or a dip is not', (t) => {
  t.true(hasGrown([100, 103, 106, 109, 112, 115, 118, 121]));
  t.false(hasGrown([20, 60, 100, 101, 100, 102, 101, 100]));
  t.false(hasGrown([100, 100, 100, 100, 100, 100, 101, 300]));
  t.false(hasGrown([100, 100, 100, 100, 80, 100, 100, 100, 100, 101, 102, 101]));
});
