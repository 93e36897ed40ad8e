import test from 'ava';
import { every } from '../every.ts';

/** A clock whose timers run when the test advances it. */
function testClock() {
  let nowMs = 0;
  let timers: { readonly atMs: number; readonly run: () => void }[] = [];
  let wakes = 0;
  return {
    monotonicMs: () => nowMs,
    after: (delayMs: number, run: () => void) => {
      const timer = { atMs: nowMs + delayMs, run };
      timers.push(timer);
      return () => {
        timers = timers.filter((each) => each !== timer);
      };
    },
    pass: (untilMs: number): void => {
      for (;;) {
        const [next] = timers.sort((one, other) => one.atMs - other.atMs);
        if (next === undefined || next.atMs > untilMs) break;
        nowMs = next.atMs;
        wakes += 1;
        timers = timers.filter((each) => each !== next);
        next.run();
      }
      nowMs = untilMs;
    },
    wakes: () => wakes,
    timers: () => timers.length,
  };
}

test('tasks run at their intervals, and share timers', (t) => {
  const clock = testClock();
  const ranAtMs: number[][] = [[], []];
  const cancelled = every(clock, 100, () => ranAtMs[0]?.push(clock.monotonicMs()));
  clock.pass(15);
  const other = every(clock, 300, () => ranAtMs[1]?.push(clock.monotonicMs()));
  clock.pass(910);
  t.deepEqual(ranAtMs, [
    [100, 200, 300, 400, 500, 600, 700, 800, 900],
    [300, 600, 900],
  ]);
  t.is(clock.wakes(), 9);
  cancelled();
  clock.pass(1_250);
  t.is(ranAtMs[0]?.length, 9);
  t.deepEqual(ranAtMs[1]?.slice(3), [1_200]);
  other();
  t.is(clock.timers(), 0);
});

test('tasks that begin half an interval apart soon share their timer', (t) => {
  const clock = testClock();
  every(clock, 200, () => undefined);
  clock.pass(90);
  every(clock, 200, () => undefined);
  clock.pass(400);
  const before = clock.wakes();
  clock.pass(2_400);
  t.is(clock.wakes() - before, 10);
});

test('a task can end itself or others', (t) => {
  const clock = testClock();
  let count = 0;
  const cancels = [1, 2].map(() =>
    every(clock, 100, () => {
      count += 1;
      for (const cancel of cancels) cancel();
    }),
  );
  clock.pass(1_000);
  t.is(count, 1);
  t.is(clock.timers(), 0);
});
