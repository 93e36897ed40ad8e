import { syncBuiltinESMExports } from 'node:module';
import { mock } from 'node:test';
import timers from 'node:timers';
import test from 'ava';
import { nodeClock, unrefClock } from '../clock.ts';
import { pause } from '../pause.ts';

test('urgent work runs after the promises of its event, other work at the end of the turn', async (t) => {
  const clock = nodeClock();
  const order: string[] = [];
  await new Promise<void>((resolve) => {
    void Promise.resolve().then(() => {
      clock.soon(
        () => order.push('patient'),
        () => false,
      );
      clock.soon(
        () => order.push('urgent'),
        () => true,
      );
      clock.soon(() => {
        order.push('plain');
        setImmediate(resolve);
      });
      void Promise.resolve()
        .then(() => order.push('a promise'))
        .then(() => order.push('and what follows from it'));
    });
  });
  t.deepEqual(order.slice(0, 3), ['a promise', 'and what follows from it', 'urgent']);
  t.deepEqual(order.slice(3), ['plain', 'patient']);
});

test('urgency is decided after the promises of an event have run', async (t) => {
  const clock = nodeClock();
  const order: string[] = [];
  await new Promise<void>((resolve) => {
    void Promise.resolve().then(() => {
      let isUrgent = false;
      clock.soon(
        () => {
          order.push('sent');
          resolve();
        },
        () => isUrgent,
      );
      setImmediate(() => order.push('end of the turn'));
      void Promise.resolve().then(() => {
        isUrgent = true;
      });
    });
  });
  t.deepEqual(order, ['sent']);
});

test('sleep counts as elapsed time, but a wall clock that is set does not', (t) => {
  const times = { monotonicMs: 5_000, wallMs: 1_000_000, uptimeMs: 70_000 };
  const clock = nodeClock(
    () => times.monotonicMs,
    () => times.wallMs,
    () => times.uptimeMs,
  );
  t.is(clock.nowMs(), 5_000);
  for (const stepMs of [86_400_000, -3_600_000, -86_400_000, 3_600_000]) {
    times.wallMs += stepMs;
    t.is(clock.nowMs(), 5_000);
  }
  times.wallMs += 60_000;
  times.uptimeMs += 60_000;
  t.is(clock.nowMs(), 65_000);
  for (const name of ['monotonicMs', 'wallMs', 'uptimeMs'] as const) times[name] += 10;
  t.is(clock.nowMs(), 65_010);
});

test('a pause of the process while it reads its clocks does not count as sleep', (t) => {
  let [nowMs, pauseMs] = [0, 0];
  const wallMs = (): number => {
    nowMs += pauseMs;
    pauseMs = 0;
    return nowMs;
  };
  const now = (): number => nowMs;
  const clock = nodeClock(now, wallMs, now);
  pauseMs = 5_000;
  clock.nowMs();
  t.is(clock.nowMs(), 5_000);
});

test.serial('a time that has passed gives Node.js no negative delay', (t) => {
  const { mock: spy } = mock.method(timers, 'setTimeout');
  syncBuiltinESMExports();
  for (const clock of [nodeClock(), unrefClock(nodeClock())]) clock.after(-5, () => {})();
  void pause(-5);
  spy.restore();
  syncBuiltinESMExports();
  t.deepEqual(
    spy.calls.map((call) => call.arguments[1]),
    [0, 0, 0],
  );
});
