import test from 'ava';
import { Durations } from '../duration-histogram.ts';

test('each duration is counted in the first bucket whose bound it does not exceed', (t) => {
  const durations = new Durations([0.001, 0.01]);
  for (const ms of [0, 1, 1.5, 10, 10.5, 5_000]) durations.add(ms);
  t.deepEqual(durations.counts, [2, 2, 2]);
  t.is(durations.sum.toFixed(3), '5.023');
});
