import { getHeapSpaceStatistics } from 'node:v8';
import test from 'ava';
import { configureHeap } from '../heap-settings.ts';

const mib = 1_024 * 1_024;

test('the young generation stops growing at a sixteenth of the memory limit', (t) => {
  const adjust = configureHeap(256 * mib);
  const survivors: unknown[] = [];
  let largest = 0;
  for (let count = 0; count < 3_000_000; count += 1) {
    survivors[count % 200_000] = [count, { count }];
    if (count % 2_000 > 0) continue;
    adjust();
    const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
    const halfBytes = (young?.space_used_size ?? 0) + (young?.space_available_size ?? 0);
    largest = Math.max(largest, 2 * halfBytes);
  }
  t.true(largest > 8 * mib && largest < 24 * mib, `${largest} bytes`);
});
