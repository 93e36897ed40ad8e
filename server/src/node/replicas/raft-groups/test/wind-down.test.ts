import test from 'ava';
import { WindDown } from '../wind-down.ts';

type Unfinished = Parameters<WindDown['keepWaiting']>[0];

/** When the leader gives up. Its own entries take `commitMs`, and an outbox message leaves at each of `deliveriesMs`. */
function endMs(commitMs: number, ...deliveriesMs: readonly number[]): number {
  const windDown = new WindDown(0);
  for (let nowMs = 0; ; nowMs += 100) {
    const count = 1 + deliveriesMs.filter((ms) => ms > nowMs).length;
    const unfinished = { outbox: { count }, intents: { count: 0 } } as Unfinished;
    // An expiry is in flight from time to time.
    const inFlight = Number(nowMs < commitMs || nowMs % 700 === 600);
    if (!windDown.keepWaiting(unfinished, inFlight, nowMs)) return nowMs;
  }
}

test('Y2: a partition that does not answer delays calls for a second', (t) => {
  t.is(endMs(0), 1_000);
});

test('Y2: on slow nodes a split waits longer, but not as long as a call', (t) => {
  t.deepEqual(
    [endMs(400), endMs(0, 500), endMs(0, 900, 3_000), endMs(60_000)],
    [3_000, 3_500, 8_000, 8_000],
  );
});
