/** Prints tuples and values as they are typed on the command line. */
import { Float, Timestamp, type Writable } from '@tuplet/client';
import { parseTuple } from './parse.ts';

/** Formats a tuple so that `parseTuple` returns the same fields. */
export function formatTuple(fields: readonly Writable[]): string {
  return fields.map(formatValue).join(',');
}

export function formatValue(value: Writable): string {
  if (value === null || typeof value !== 'object') return formatPlain(value);
  if (value instanceof Float) return formatFloat(value.value);
  if (value instanceof Uint8Array) return `0x${Buffer.from(value).toString('hex')}`;
  if (value instanceof Timestamp) return `@${value}`;
  if (value instanceof Date) return `@${Timestamp.fromMilliseconds(value.getTime())}`;
  if (isList(value)) return `[${value.map(formatValue).join(',')}]`;
  // Records in an encoded template are decoded to maps.
  const fields = value instanceof Map ? [...value] : Object.entries(value);
  const entries = fields.map(([key, entry]) => `${formatText(key)}: ${formatValue(entry)}`);
  return `{${entries.join(', ')}}`;
}

function isList(value: object): value is readonly Writable[] {
  return Array.isArray(value);
}

/** A plain number is an int if it is a safe integer, otherwise a float (see Writable). */
function formatPlain(value: null | boolean | number | bigint | string): string {
  if (typeof value === 'string') return formatText(value);
  if (typeof value === 'number' && !Number.isSafeInteger(value)) return formatFloat(value);
  return String(value);
}

/** Adds a decimal point or an exponent, so that the number is read as a float. */
function formatFloat(value: number): string {
  if (Object.is(value, -0)) return '-0.0';
  const text = String(value);
  return !Number.isFinite(value) || /[.e]/.test(text) ? text : `${text}.0`;
}

/** Adds quotes only if the bare word would not be read as the same string. */
function formatText(text: string): string {
  if (!/^[\p{L}_][\p{L}\p{N}_./-]*$/u.test(text) || text.includes('..'))
    return JSON.stringify(text);
  return parseTuple(text)[0] === text ? text : JSON.stringify(text);
}
