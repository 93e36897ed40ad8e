/** Converts values to JSON for PostgreSQL, and tells whether a column has stored them exactly. */
import { isDeepStrictEqual } from 'node:util';
import { isDate, isUint8Array } from 'node:util/types';
import { Float } from '@tuplet/client';
import type { Row } from './database.ts';

/** How the values of a column are compared. */
export type ValueKind = 'number' | 'text' | 'instant' | 'json';

/** JSON that PostgreSQL converts to the type of each column. Throws TypeError if it would lose a value. */
export function jsonOf(value: unknown): string {
  return JSON.stringify(value, function json(this: Row, key, converted: unknown) {
    // `converted` is the result of `toJSON`, which a Buffer has, too.
    const field = this[key];
    const given = field instanceof Float ? field.value : field;
    if (isUint8Array(given)) return `\\x${Buffer.from(given).toString('hex')}`;
    if (typeof given === 'number') return Number.isFinite(given) ? given : String(given);
    if (typeof given === 'bigint')
      return Number.isSafeInteger(Number(given)) ? Number(given) : String(given);
    if (isDate(given) && converted === null) throw new TypeError('cannot store an invalid Date');
    const type = Object.prototype.toString.call(converted).slice('[object '.length, -1);
    if (plainTypes.has(type)) return converted;
    throw new TypeError(`cannot store a ${type} in a row; use a plain value`);
  });
}

const plainTypes: ReadonlySet<string> = new Set(
  'Undefined Null Boolean Number String Array Object'.split(' '),
);

/** Whether a column holds the value that was written. Both are parsed JSON. */
export function isSame(
  given: unknown,
  stored: unknown,
  column: { readonly kind: ValueKind; readonly isArray: boolean; readonly isSpelled?: boolean },
): boolean {
  if (isDeepStrictEqual(given, stored)) return true;
  if (given === null || stored === null || column.isSpelled) return false;
  if (column.isArray && Array.isArray(stored))
    return (
      Array.isArray(given) &&
      given.length === stored.length &&
      given.every((each, at) => isSame(each, stored[at], column))
    );
  const text = typeof given === 'string' ? given : JSON.stringify(given);
  switch (column.kind) {
    case 'number':
      if (typeof given === 'number') return given === Number(stored);
      return withoutZeros(text) === withoutZeros(String(stored));
    case 'instant': {
      const instant = instantOf(text);
      return instant !== undefined && instant === instantOf(String(stored));
    }
    case 'text':
      return text === String(stored);
    case 'json':
      return false;
  }
}

/** 1.50 and 1.5 are the same amount. */
function withoutZeros(decimal: string): string {
  return /^-?\d+\.\d+$/.test(decimal) ? decimal.replace(/\.?0+$/, '') : decimal;
}

const isoTime =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d)?)(?:\.(\d+))?(?:Z|([+-])(\d\d(?::\d\d){0,2}))?)?$/;

/** One text for all ISO 8601 spellings of an instant. Without a zone, it is UTC. Undefined for other formats. */
function instantOf(text: string): string | undefined {
  const [, date, time = '00:00', fraction = '', sign, zone = '0'] = isoTime.exec(text) ?? [];
  const [hours = 0, minutes = 0, seconds = 0] = zone.split(':').map(Number);
  const offsetMs = (sign === '-' ? -1_000 : 1_000) * (hours * 3_600 + minutes * 60 + seconds);
  const ms = Date.parse(`${date}T${time}Z`) - offsetMs;
  return date === undefined || Number.isNaN(ms)
    ? undefined
    : `${ms} ${fraction.replace(/0+$/, '')}`;
}
