/** Finds the next time of a cron expression in a time zone. Clock changes are handled as in Vixie cron. */
import { Timestamp } from '@tuplet/proto';

const minuteMs = 60_000;
const hourMs = 3_600_000;
const dayMs = 86_400_000;
/**
 * Every valid expression matches a day within this time: February 29 can be eight years away, around a
 * year such as 2100.
 */
const searchedDays = 8 * 366;

interface Field {
  readonly name: string;
  readonly least: number;
  readonly most: number;
  /** Names of the values, from `least` on. */
  readonly names?: readonly string[];
}

const fields: readonly Field[] = [
  { name: 'minute', least: 0, most: 59 },
  { name: 'hour', least: 0, most: 23 },
  { name: 'day', least: 1, most: 31 },
  {
    name: 'month',
    least: 1,
    most: 12,
    names: ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'],
  },
  {
    name: 'weekday',
    least: 0,
    most: 7,
    names: ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'],
  },
];

const nicknames: Readonly<Record<string, string>> = {
  '@hourly': '0 * * * *',
  '@daily': '0 0 * * *',
  '@midnight': '0 0 * * *',
  '@weekly': '0 0 * * 0',
  '@monthly': '0 0 1 * *',
  '@yearly': '0 0 1 1 *',
  '@annually': '0 0 1 1 *',
};

/** A parsed expression. */
interface Cron {
  /** The times of a day, in ms after midnight, in ascending order. */
  readonly times: readonly number[];
  readonly days: ReadonlySet<number>;
  readonly months: ReadonlySet<number>;
  readonly weekdays: ReadonlySet<number>;
  /** Whether a day must match both `days` and `weekdays`, and not only one of them. */
  readonly needsBoth: boolean;
  /** Whether minute or hour begin with `*`. The runs then follow real time when clocks change. */
  readonly isInterval: boolean;
}

/**
 * Returns the first time after `afterMs` that matches, in Unix ms, or undefined if no date matches. Throws
 * an Error if the expression or the time zone is invalid. It takes less than a millisecond for texts of
 * normal length, so limit their length before.
 */
export function nextCronRun(
  expression: string,
  timeZone: string,
  afterMs: number,
): number | undefined {
  const cron = cronOf(expression);
  const offsetAt = offsetsOf(timeZone);
  const firstDay = Math.floor((afterMs + offsetAt(afterMs)) / dayMs) * dayMs;
  for (let day = firstDay; day < firstDay + searchedDays * dayMs; day += dayMs) {
    if (!matchesDay(cron, day)) continue;
    const runMs = firstRunOf(cron, day, offsetAt, afterMs);
    if (runMs !== undefined) return runMs;
  }
  return undefined;
}

/**
 * Returns the first run of a day after `afterMs`. `day` is its midnight, read as UTC. If the clocks change,
 * a fixed time that exists twice runs the first time, and one that is skipped runs right after the change.
 */
function firstRunOf(
  { times, isInterval }: Cron,
  day: number,
  offsetAt: (ms: number) => number,
  afterMs: number,
): number | undefined {
  const [oldOffset, newOffset] = [offsetAt(day - dayMs), offsetAt(day + 2 * dayMs)];
  const changeMs =
    oldOffset === newOffset ? Number.POSITIVE_INFINITY : changeAfter(day - dayMs, offsetAt);
  let first = Number.POSITIVE_INFINITY;
  const add = (runMs: number): void => {
    if (runMs > afterMs && runMs < first) first = runMs;
  };
  for (const time of times) {
    const early = day + time - oldOffset;
    const late = day + time - newOffset;
    if (early < changeMs) add(early);
    if (late >= changeMs && (isInterval || early >= changeMs)) add(late);
    if (early >= changeMs && late < changeMs && !isInterval) add(changeMs);
  }
  return first === Number.POSITIVE_INFINITY ? undefined : first;
}

/** The first minute with another offset, in the three days from a time on. */
function changeAfter(fromMs: number, offsetAt: (ms: number) => number): number {
  const offset = offsetAt(fromMs);
  let [low, high] = [0, (3 * dayMs) / minuteMs];
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    if (offsetAt(fromMs + middle * minuteMs) === offset) low = middle;
    else high = middle;
  }
  return fromMs + high * minuteMs;
}

function matchesDay({ days, months, weekdays, needsBoth }: Cron, day: number): boolean {
  const date = Timestamp.fromMilliseconds(day).toDate();
  if (!months.has(date.getUTCMonth() + 1)) return false;
  const isDay = days.has(date.getUTCDate());
  const isWeekday = weekdays.has(date.getUTCDay());
  return needsBoth ? isDay && isWeekday : isDay || isWeekday;
}

function cronOf(expression: string): Cron {
  const texts = (nicknames[expression.toLowerCase()] ?? expression).trim().split(/\s+/);
  if (texts.length !== fields.length) throw problemOf(expression, 'it needs 5 fields');
  const [minutes, hours, days, months, weekdays] = fields.map((field, at) => {
    const values = new Set<number>();
    for (const part of (texts[at] as string).split(',')) {
      const range = rangeOf(part, field);
      if (range === undefined)
        throw problemOf(
          expression,
          `the ${field.name} must be ${field.least} to ${field.most}, got "${part}"`,
        );
      const { first, last, step } = range;
      for (let value = first; value <= last; value += step) values.add(value);
    }
    return values;
  }) as [Set<number>, Set<number>, Set<number>, Set<number>, Set<number>];
  // Sunday is 0 or 7.
  if (weekdays.has(7)) weekdays.add(0);
  const isOpen = (at: number): boolean => texts[at]?.startsWith('*') === true;
  return {
    times: [...hours]
      .flatMap((hour) => [...minutes].map((minute) => hour * hourMs + minute * minuteMs))
      .sort((a, b) => a - b),
    days,
    months,
    weekdays,
    needsBoth: isOpen(2) || isOpen(4),
    isInterval: isOpen(0) || isOpen(1),
  };
}

/** Reads `*`, a value or a range, each with an optional step. */
function rangeOf(
  part: string,
  { least, most, names = [] }: Field,
): { readonly first: number; readonly last: number; readonly step: number } | undefined {
  const [, from = '', to, step] = /^(\*|\w+)(?:-(\w+))?(?:\/(\d+))?$/.exec(part) ?? [];
  const numberIn = (text: string): number => {
    const named = names.indexOf(text.toLowerCase());
    if (named >= 0) return least + named;
    return /^\d+$/.test(text) ? Number(text) : Number.NaN;
  };
  const first = from === '*' ? least : numberIn(from);
  let last = first;
  if (to !== undefined) last = from === '*' ? Number.NaN : numberIn(to);
  else if (from === '*' || step !== undefined) last = most;
  // From Friday to Sunday.
  if (to?.toLowerCase() === 'sun') last = most;
  const every = step === undefined ? 1 : Number(step);
  const isValid = first >= least && last >= first && last <= most && every >= 1;
  return isValid ? { first, last, step: every } : undefined;
}

function problemOf(expression: string, detail: string): Error {
  return new Error(
    `invalid cron expression "${expression}", expected one such as "0 9 * * 1": ${detail}`,
  );
}

/** Creating a formatter takes as long as finding a thousand offsets. */
const formatters = new Map<string, Intl.DateTimeFormat>();
/** Maximum number of cached formatters. Each needs about 50 KiB. */
const formattersMax = 50;

/** Returns a function that gives the offset from UTC at a time, in ms. Throws if the zone is unknown. */
function offsetsOf(timeZone: string): (ms: number) => number {
  let format = formatters.get(timeZone);
  if (format === undefined) {
    try {
      format = new Intl.DateTimeFormat('en', { timeZone, timeZoneName: 'longOffset' });
    } catch {
      throw new Error(`unknown time zone "${timeZone}": use a name such as Europe/Berlin`);
    }
    if (formatters.size >= formattersMax) formatters.clear();
    formatters.set(timeZone, format);
  }
  const zone = format;
  return (ms) => {
    // Such as `12/24/2026, GMT-03:30`, or `GMT` for UTC.
    const [, sign, hours = 0, minutes = 0] =
      /GMT(?:([+-])(\d+):(\d+))?/.exec(zone.format(ms)) ?? [];
    return (sign === '-' ? -1 : 1) * (Number(hours) * hourMs + Number(minutes) * minuteMs);
  };
}
