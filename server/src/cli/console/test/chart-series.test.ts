import test from 'ava';
import type { RatedLoad } from '../../cluster-status/rates.ts';
import { Charted } from '../chart-series.ts';

function load(name: string, ready: number, writes: number | null): RatedLoad {
  const perSecond = writes === null ? null : { writes, takes: 1, reads: 0, failures: 0 };
  const oldestReadyMs = ready === 0 ? undefined : ready * 1_000;
  return { name, ready, oldestReadyMs, perSecond } as unknown as RatedLoad;
}

test('a series has the loads of a space, or those of all together', (t) => {
  const charted = new Charted();
  charted.add([load('a', 3, null), load('b', 0, null)], 0);
  charted.add([load('a', 4, 2), load('b', 5, 10)], 5_000);
  const { series, trends } = charted.of(undefined);
  t.deepEqual(series, {
    times: [0, 5],
    writtenPerSecond: [null, 12],
    takenPerSecond: [null, 2],
    failedPerSecond: [null, 0],
    ready: [3, 9],
    oldest: [3, 5],
  });
  t.deepEqual(trends, { a: [3, 4], b: [0, 5] });
  t.like(charted.of('a').series, { writtenPerSecond: [null, 2], ready: [3, 4] });
});

test('a series keeps 15 minutes, and a trend has few points', (t) => {
  const charted = new Charted();
  for (let atMs = 0; atMs <= 2_000_000; atMs += 2_000) charted.add([load('a', atMs, 1)], atMs);
  const { series, trends } = charted.of(undefined);
  t.is(series.times.at(-1), 1_998);
  t.true((series.times[0] ?? 0) > 1_098);
  t.true(series.times.length <= 180);
  const trend = trends['a'] ?? [];
  t.true(trend.length <= 45);
  t.is(trend.at(-1), 1_998_000, 'the newest point is there');
});
