import test from 'ava';
import { LogRateLimit } from '../rate-limit.ts';

/** A limited log with its lines and its clock. */
function bench() {
  const lines: string[] = [];
  const time = { nowMs: 5 };
  const log = new LogRateLimit({ monotonicMs: () => time.nowMs }, (line) => lines.push(line));
  return { log, time, take: () => lines.splice(0) };
}

test('a repeated line is written once a minute, with its age and the number of suppressed ones', (t) => {
  const { log, time, take } = bench();
  for (let each = 0; each < 215; each += 1) log.log('no certificate', {});
  t.deepEqual(take(), ['no certificate']);
  time.nowMs += 60_000;
  log.log('no certificate', {});
  t.deepEqual(take(), ['no certificate (60 s ago; 213 more since the last such line)']);
  time.nowMs += 60_000;
  log.flush();
  t.deepEqual(take(), ['no certificate (60 s ago)']);
  time.nowMs += 60_000;
  log.flush();
  t.deepEqual(take(), []);
});

test('after contradicting lines, the log ends with the newest', (t) => {
  const { log, time, take } = bench();
  for (const state of ['full', 'has room', 'full', 'has room', 'full']) {
    log.log(state, {});
    time.nowMs += 10_000;
  }
  t.deepEqual(take(), ['full', 'has room']);
  time.nowMs += 60_000;
  log.flush();
  t.deepEqual(take(), ['has room (80 s ago)', 'full (70 s ago; 1 more since the last such line)']);
});

test('lines that were suppressed before a pause are counted later', (t) => {
  const { log, time, take } = bench();
  for (let each = 0; each < 4; each += 1) log.log('from a', {});
  time.nowMs += 600_000;
  log.log('from b', {});
  t.deepEqual(take(), ['from a', 'from a (600 s ago; 2 more since the last such line)', 'from b']);
});

test('different lines are limited too, and use bounded memory', (t) => {
  const { log, time, take } = bench();
  for (let each = 0; each < 10_000; each += 1) log.log(`from ${each}`, {});
  t.is(take().length, 21);
  time.nowMs += 60_000;
  for (let each = 10_000; each < 20_000; each += 1) log.log(`from ${each}`, {});
  const lines = take();
  t.true(lines.length <= 22);
  t.true(lines.some((line) => line.includes('more since the last such line')));
});
