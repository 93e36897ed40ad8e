import { uptime } from 'node:os';
import { mock } from 'node:test';
import test from 'ava';
import { countingSleep, hostClock, withoutJumps } from '../clock.ts';

test('time while the machine slept counts as elapsed, and nothing else moves the clock', (t) => {
  let [now, up] = [5_000, 90_000];
  const monotonicMs = countingSleep(
    () => now,
    () => up,
  );
  const pass = (ms: number, sleptMs = 0): number => {
    now += ms;
    up += ms + sleptMs;
    return monotonicMs();
  };
  t.is(pass(10), 5_010);
  t.is(pass(1_000, 1_999), 6_010, 'uptime has a resolution of one second');
  up -= 1_999;
  const before = monotonicMs();
  t.is(pass(1_000, 28_800_000), before + 28_801_000);
  up -= 1_000_000;
  t.is(pass(1_000), before + 28_802_000, 'the clock never goes back');
});

test("the system's uptime advances at the speed of the clock", async (t) => {
  const [clockMs, upMs] = [hostClock.monotonicMs(), uptime() * 1_000];
  await new Promise<void>((resolve) => hostClock.after(1_500, resolve));
  const gainedMs = uptime() * 1_000 - upMs - (hostClock.monotonicMs() - clockMs);
  t.true(Math.abs(gainedMs) < 2_000, `${gainedMs} ms`);
});

test('a system clock that is wrong for some seconds changes nothing, one that stays different counts', (t) => {
  let [now, offMs] = [5_000, 1_000_000];
  const wallMs = withoutJumps(
    () => now,
    () => now + offMs,
  );
  const errorMs = (): number => wallMs() - now - 1_000_000;
  for (const jumpMs of [86_400_000, -3_600_000]) {
    for (let second = 0; second < 59; second += 1) {
      offMs = 1_000_000 + jumpMs;
      now += 1_000;
      t.is(errorMs(), 0);
    }
    offMs = 1_000_000;
    t.is(errorMs(), 0);
  }
  offMs += 900;
  t.is(errorMs(), 900, 'small corrections count at once');
  offMs = 1_000_000 + 3_600_000;
  t.is(errorMs(), 900);
  now += 60_000;
  t.is(errorMs(), 3_600_000);
});

test('a pause of the process at any reading of a clock moves neither clock', (t) => {
  for (let pausedAt = 1; pausedAt <= 30; pausedAt += 1) {
    let [now, readings] = [0, 0];
    const read = (): number => {
      readings += 1;
      if (readings === pausedAt) now += 5_000;
      return now;
    };
    const monotonicMs = countingSleep(read, read);
    const wallMs = withoutJumps(monotonicMs, read);
    for (let second = 0; second < 30; second += 1) {
      now += 1_000;
      wallMs();
    }
    t.deepEqual([monotonicMs(), wallMs()], [now, now], `paused at reading ${pausedAt}`);
  }
});

test.serial('a time that has passed gives Node.js no negative delay', (t) => {
  const { mock: spy } = mock.method(globalThis, 'setTimeout');
  hostClock.after(-5, () => {})();
  spy.restore();
  t.is(spy.calls[0]?.arguments[1], 0);
});
