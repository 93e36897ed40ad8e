import test from 'ava';
import { nextCronRun } from '../cron.ts';

const minuteMs = 60_000;
const dayMs = 1_440 * minuteMs;

/** Days on which the clocks change in these zones, and days without a change. */
const changes: Readonly<Record<string, readonly string[]>> = {
  'Europe/Berlin': ['2026-03-29', '2026-10-25', '2026-06-01'],
  'America/New_York': ['2026-03-08', '2026-11-01'],
  // 30 minutes, south of the equator.
  'Australia/Lord_Howe': ['2026-04-05', '2026-10-04'],
  // At midnight, south of the equator.
  'America/Santiago': ['2026-04-05', '2026-09-06'],
  // At midnight, and half an hour from the others.
  'America/St_Johns': ['2026-03-08', '2026-11-01'],
  'Asia/Kolkata': ['2026-03-29'],
};
const expressions = [
  '30 2 * * *',
  '30 2,14 * * *',
  '0,30 1-3 * * *',
  '15 0-23/2 * * *',
  '10-50/20 2 * * *',
  '45 1,2,3 * * 0',
  '0 0 * * *',
  '5,35 0 * * *',
  '30 * * * *',
  '30 */2 * * *',
  '*/20 2 * * *',
  '*/45 1-2 * * *',
];

/** The values of minute, hour and weekday that the fields of these expressions allow. */
function valuesOf(field: string, most: number): ReadonlySet<number> {
  const values = new Set<number>();
  for (const part of field.split(',')) {
    const [range = '', step = '1'] = part.split('/');
    const [from, to = from] = range === '*' ? [0, most] : range.split('-').map(Number);
    for (let at = from as number; at <= (to as number); at += Number(step)) values.add(at);
  }
  return values;
}

/** What a clock on the wall shows at each minute, as minutes. */
function clockIn(timeZone: string): (ms: number) => number {
  const clock = new Intl.DateTimeFormat('en', {
    ...{ timeZone, hourCycle: 'h23', year: 'numeric', month: 'numeric', day: 'numeric' },
    ...{ hour: 'numeric', minute: 'numeric' },
  });
  const known = new Map<number, number>();
  return (ms) => {
    let shown = known.get(ms);
    if (shown === undefined) {
      const parts = new Map<string, number>();
      for (const { type, value } of clock.formatToParts(ms)) parts.set(type, Number(value));
      const [year = 0, month = 0, ...rest] = ['year', 'month', 'day', 'hour', 'minute'].map(
        (type) => parts.get(type) ?? 0,
      );
      shown = Date.UTC(year, month - 1, ...rest) / minuteMs;
      known.set(ms, shown);
    }
    return shown;
  };
}

/**
 * The runs as Vixie cron finds them, which looks at the clock each minute: it makes up for fixed times
 * that the clock has skipped, and leaves out those that it has already passed.
 */
function model(
  expression: string,
  shown: (ms: number) => number,
  fromMs: number,
  toMs: number,
): number[] {
  const [minute = '', hour = '', , , weekday = ''] = expression.split(' ');
  const minutes = valuesOf(minute, 59);
  const hours = valuesOf(hour, 23);
  const weekdays = valuesOf(weekday, 6);
  const isInterval = minute.startsWith('*') || hour.startsWith('*');
  const isDue = (time: number): boolean => {
    const date = new Date(time * minuteMs);
    const isDay = weekdays.has(date.getUTCDay());
    return isDay && hours.has(date.getUTCHours()) && minutes.has(date.getUTCMinutes());
  };
  const runs: number[] = [];
  let passed = shown(fromMs - minuteMs);
  for (let ms = fromMs; ms < toMs; ms += minuteMs) {
    const now = shown(ms);
    let runsNow = false;
    if (isInterval) runsNow = isDue(now);
    else for (let time = passed + 1; time <= now; time += 1) runsNow ||= isDue(time);
    if (runsNow) runs.push(ms);
    passed = Math.max(passed, now);
  }
  return runs;
}

for (const [zone, days] of Object.entries(changes))
  test(`lists, ranges and steps run as in Vixie cron when clocks change in ${zone} [11.7]`, (t) => {
    const shown = clockIn(zone);
    for (const day of days)
      for (const expression of expressions) {
        const fromMs = Date.parse(day) - dayMs;
        const toMs = fromMs + 3 * dayMs;
        const found: number[] = [];
        for (let ms = fromMs - 1; ;) {
          ms = nextCronRun(expression, zone, ms) ?? toMs;
          if (ms >= toMs) break;
          found.push(ms);
        }
        const text = (runs: readonly number[]) => runs.map((ms) => new Date(ms).toISOString());
        t.deepEqual(text(found), text(model(expression, shown, fromMs, toMs)), expression);
      }
  });

test('names, nicknames and days are read as in cron', (t) => {
  const next = (expression: string, from = '2026-01-01T00:00Z'): string | undefined => {
    const ms = nextCronRun(expression, 'UTC', Date.parse(from));
    return ms === undefined ? undefined : new Date(ms).toISOString().slice(0, 16);
  };
  t.is(next('0 9 * jan-MAR mon'), '2026-01-05T09:00');
  t.is(next('0 9 * * fri-sun', '2026-01-03T10:00Z'), '2026-01-04T09:00');
  t.is(next('0 9 * * 7'), '2026-01-04T09:00');
  t.is(next('@monthly'), '2026-02-01T00:00');
  // A day or a weekday, unless one of them begins with a star.
  t.is(next('0 0 13 * 5'), '2026-01-02T00:00');
  t.is(next('0 0 */2 * 5'), '2026-01-09T00:00');
  t.is(next('0 0 29 2 *', '2096-03-01T00:00Z'), '2104-02-29T00:00');
  t.is(next('0 0 30 2 *'), undefined);
  for (const invalid of ['', '* * * *', '* * * * * *', '5-1 * * * *', '*/0 * * * *', '*-5 * * * *'])
    t.throws(() => next(invalid), { message: /^invalid cron expression/ });
});
