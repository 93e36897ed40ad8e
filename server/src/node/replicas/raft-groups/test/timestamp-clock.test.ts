import test from 'ava';
import * as fc from 'fast-check';
import type { TimestampMs } from '../../../../base/ids.ts';
import { TimestampClock } from '../timestamp-clock.ts';

test('timestamps start at the larger of the last timestamp and the wall clock (§4: time) [4.24]', (t) => {
  const behind = new TimestampClock({
    lastTimestampMs: 5_000 as TimestampMs,
    wallMs: 4_000.9,
    nowMs: 10.5,
  });
  t.is(behind.timestampMs(10.5) as number, 5_000);
  const ahead = new TimestampClock({
    lastTimestampMs: 5_000 as TimestampMs,
    wallMs: 6_000.9,
    nowMs: 10.5,
  });
  t.is(ahead.timestampMs(10.5) as number, 6_000);
});

test('timestamps advance with monotonic time, are integers, and never decrease (§4: time) [4.24]', async (t) => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 0, max: 2 ** 45 }),
      fc.double({ min: 0, max: 2 ** 45, noNaN: true }),
      fc.double({ min: 0, max: 1e9, noNaN: true }),
      fc.array(fc.double({ min: 0, max: 1e6, noNaN: true }), { maxLength: 50 }),
      (lastTimestampMs, wallMs, startMs, steps) => {
        const clock = new TimestampClock({
          lastTimestampMs: lastTimestampMs as TimestampMs,
          wallMs,
          nowMs: startMs,
        });
        let nowMs = startMs;
        let last = lastTimestampMs;
        for (const step of steps) {
          nowMs += step;
          const timestampMs = clock.timestampMs(nowMs);
          const due = Math.max(lastTimestampMs, Math.floor(wallMs)) + (nowMs - startMs);
          if (!Number.isSafeInteger(timestampMs) || timestampMs < last || timestampMs > due)
            return false;
          if (due - timestampMs >= 1.001) return false;
          last = timestampMs;
        }
        return true;
      },
    ),
  );
  t.pass();
});

test('monotonic times that are read out of order do not decrease a timestamp', (t) => {
  const clock = new TimestampClock({ lastTimestampMs: 0 as TimestampMs, wallMs: 100, nowMs: 0 });
  t.is(clock.timestampMs(50) as number, 150);
  t.is(clock.timestampMs(40) as number, 150);
});
