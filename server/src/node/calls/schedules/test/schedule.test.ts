import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import { nextRunMs, scheduleOf } from '../schedule.ts';

const berlin = 'Europe/Berlin';

/** The next runs of a cron expression, as ISO 8601. */
function runs(when: string, from: string, count: number): string[] {
  const found: string[] = [];
  for (let ms = Date.parse(from); found.length < count;) {
    ms = nextRunMs(when, berlin, ms, ms);
    found.push(new Date(ms).toISOString().slice(0, 16));
  }
  return found;
}

test('a cron expression keeps its local time when daylight saving begins and ends [11.1]', (t) => {
  t.deepEqual(runs('0 9 * * 1', '2026-03-20T00:00Z', 2), ['2026-03-23T08:00', '2026-03-30T07:00']);
  t.deepEqual(runs('0 9 * * 1', '2026-10-16T00:00Z', 2), ['2026-10-19T07:00', '2026-10-26T08:00']);
});

test('a run at a fixed time happens once a day when clocks change, and an hourly one each hour [11.7]', (t) => {
  // 2:30 does not exist on March 29, so the run follows at 3:00. On October 25, it exists twice.
  const [skipped, after] = runs('30 2 * * *', '2026-03-28T12:00Z', 2);
  t.deepEqual([skipped, after], ['2026-03-29T01:00', '2026-03-30T00:30']);
  const [first, next] = runs('30 2 * * *', '2026-10-24T12:00Z', 2);
  t.deepEqual([first, next], ['2026-10-25T00:30', '2026-10-26T01:30']);
  for (const day of ['2026-03-29', '2026-10-25']) {
    const hourly = runs('30 * * * *', `${day}T00:00Z`, 3);
    t.deepEqual(hourly, [`${day}T00:30`, `${day}T01:30`, `${day}T02:30`]);
  }
});

test('missed runs are not made up for, and an interval does not drift [11.3]', (t) => {
  const planned = Date.parse('2026-01-01T09:00Z');
  const hour = 3_600_000;
  t.is(nextRunMs(hour, 'UTC', planned, planned + 90), planned + hour);
  t.is(nextRunMs(hour, 'UTC', planned, planned + 5.5 * hour), planned + 6 * hour);
  t.is(nextRunMs('0 * * * *', 'UTC', planned, planned + 5.5 * hour), planned + 6 * hour);
  // The clock of the next node is a little behind. The same run must not happen twice.
  t.is(nextRunMs(hour, 'UTC', planned, planned - 90), planned + hour);
  t.is(nextRunMs('0 * * * *', 'UTC', planned, planned - 90), planned + hour);
});

test('a version so high that no later one could replace it is invalid', (t) => {
  const fields = ['tuplet/schedule', 'it', Number.MAX_SAFE_INTEGER, 1_000, 'UTC', ['tick'], null];
  t.throws(() => scheduleOf(encodeTuple(fields)), { message: /must be a whole number up to/ });
});

test('an invalid schedule names the value and what is expected', (t) => {
  const problem = (when: string | number | null, timeZone = 'UTC'): string =>
    t.throws(() => nextRunMs(when, timeZone, 0, 0))?.message ?? '';
  t.regex(problem('0 9 * *'), /^invalid cron expression "0 9 \* \*", expected one such as "0 9/);
  t.regex(problem('61 * * * *'), /the minute must be 0 to 59, got "61"/);
  t.regex(problem('2099-01-01T00:00:00'), /it needs 5 fields/);
  t.regex(problem('0 0 30 2 *'), /matches no date/);
  t.regex(problem('0 9 * * 1', 'Berlin'), /unknown time zone "Berlin".*Europe\/Berlin/);
  t.regex(problem(999), /every must be at least 1000 ms .*, got 999/);
  t.regex(problem(1e300), /at most 3155760000000 ms \(100 years\), got 1e\+300/);
  t.regex(problem(`0${',0'.repeat(500_000)} * * * *`), /up to 200 characters, got 1000009$/);
  t.regex(problem(Number.NaN), /got NaN/);
  t.regex(problem(null), /got null/);
});
