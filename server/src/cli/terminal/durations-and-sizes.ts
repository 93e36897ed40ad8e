/** Parses and prints durations, sizes, counts and lists of names in options. */
import { durationMsMax, msOfText } from '@tuplet/proto';
import { InvalidArgumentError } from 'commander';

const units = new Map([
  ['ms', 1],
  ['s', 1000],
  ['m', 60_000],
  ['h', 3_600_000],
  ['d', 86_400_000],
]);

/** Parses a duration such as `250ms`, `5s`, `1.5m`, `2h`, `1d` or `0`. Returns milliseconds. */
export function parseDuration(text: string): number {
  const ms = msOfText(text);
  if (ms === undefined)
    throw new InvalidArgumentError('A duration looks like 250ms, 5s, 1.5m, 2h or 1d.');
  if (ms <= durationMsMax) return ms;
  throw new InvalidArgumentError('The longest duration is 36525d (100 years).');
}

const sizes = new Map([
  ['', 1],
  ['kb', 1e3],
  ['mb', 1e6],
  ['gb', 1e9],
  ['tb', 1e12],
  ['kib', 2 ** 10],
  ['mib', 2 ** 20],
  ['gib', 2 ** 30],
  ['tib', 2 ** 40],
]);

/** Creates a parser for sizes such as `512MB`, `1.5GiB` or `1048576`. Returns bytes. */
export function parseSize(
  least: number,
  most: number = Number.MAX_SAFE_INTEGER,
): (text: string) => number {
  return (text) => {
    const match = /^(\d+(?:\.\d+)?) ?([a-z]*)$/i.exec(text);
    const unit = sizes.get(match?.[2]?.toLowerCase() ?? 'none');
    if (match === null || unit === undefined)
      throw new InvalidArgumentError('A size looks like 512MB, 2GB, 1.5GiB or 1048576.');
    const bytes = Math.floor(Number(match[1]) * unit);
    if (bytes >= least && bytes <= most) return bytes;
    throw new InvalidArgumentError(`Expected from ${least} to ${most} bytes, got ${bytes}.`);
  };
}

/** Formats a size with two or three digits, such as `1.5 MB`. */
export function formatSize(bytes: number): string {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  let value = bytes;
  while (value >= 999.5 && units.length > 1) {
    value /= 1_000;
    units.shift();
  }
  return `${value < 9.95 && units[0] !== 'B' ? value.toFixed(1) : Math.round(value)} ${units[0]}`;
}

/** Creates a parser for whole numbers within these limits. */
export function parseCount(
  least: number,
  most: number = Number.MAX_SAFE_INTEGER,
): (text: string) => number {
  return (text) => {
    const count = Number(text);
    if (/^\d+$/.test(text) && count >= least && count <= most) return count;
    throw new InvalidArgumentError(`Expected a whole number from ${least} to ${most}.`);
  };
}

/** Creates a parser for lists of these names, such as `claimed,dead`. */
export function parseNames<Name extends string>(
  known: readonly Name[],
): (text: string) => readonly Name[] {
  return (text) =>
    text.split(',').map((word) => {
      const name = known.find((each) => each === word.trim());
      if (name !== undefined) return name;
      throw new InvalidArgumentError(`Expected a list of ${known.join(', ')}.`);
    });
}

/** Formats a time as a whole number of its largest unit, such as `3h`. */
export function formatAge(ms: number): string {
  const [unit, size] =
    [...units].findLast(([, length]) => length >= 1_000 && length <= ms) ?? (['s', 1_000] as const);
  return `${Math.max(0, Math.floor(ms / size))}${unit}`;
}

/** Formats a duration exactly, such as `30d` or `90m`. `parseDuration` reads it. */
export function formatDuration(ms: number): string {
  const [unit, size] = [...units].findLast(([, length]) => ms % length === 0) ?? ['ms', 1];
  return ms === 0 ? '0' : `${ms / size}${unit}`;
}

/** Parses a duration that must be more than 0. */
export function parseLimit(text: string): number {
  const ms = parseDuration(text);
  if (ms > 0) return ms;
  throw new InvalidArgumentError('Expected more than 0, such as 30s.');
}

/** The beginning of this day in the local time zone, in Unix ms. */
export function midnightMs(): number {
  return new Date().setHours(0, 0, 0, 0);
}

/** Parses a time: `today`, an age such as `12h`, or a date. */
export function parseTime(text: string): Date {
  if (text === 'today') return new Date(midnightMs());
  const agoMs = msOfText(text);
  const time = new Date(agoMs === undefined ? text : Math.max(0, Date.now() - agoMs));
  if (!Number.isNaN(time.getTime()) && (agoMs !== undefined || /^\d{4}-\d\d-\d\d/.test(text)))
    return time;
  throw new InvalidArgumentError(
    'A time looks like today, 12h, 7d, 2026-03-01 or 2026-03-01T09:00Z.',
  );
}

/** Formats a time for a sentence, such as `34 min`. */
export function ageText(ms: number): string {
  return formatAge(Math.max(ms, 1_000)).replace(/\D$/, (unit) =>
    unit === 'm' ? ' min' : ` ${unit}`,
  );
}
