/**
 * Converts values to JSON without losing their types. Null, booleans, strings, lists, safe integers
 * and floats with a fraction stay as they are. Other values become an object with one key: `$int`,
 * `$float`, `$bytes` or `$timestamp`. A record with a key that begins with `$` becomes `{"$record":
 * [[key, value], …]}`.
 */
import { Float, Timestamp, type Value, type Writable } from '@tuplet/client';
import type { Value as Stored } from '@tuplet/proto';

/**
 * Converts a value to JSON. Accepts values decoded here and values from the SDK, where whole floats
 * are plain numbers.
 */
export function valueToJson(value: Stored | Value): unknown {
  if (typeof value === 'bigint') return { $int: String(value) };
  // A decoded float is a plain number unless it could be mistaken for an int. NaN, the infinities
  // and numbers from 2^53 are plain numbers too.
  if (typeof value === 'number' && !Number.isSafeInteger(value)) return floatToJson(value);
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Float) return floatToJson(value.value);
  if (value instanceof Uint8Array) return { $bytes: Buffer.from(value).toString('hex') };
  if (value instanceof Timestamp) return { $timestamp: String(value.toNanoseconds()) };
  if (Array.isArray(value)) return value.map(valueToJson);
  return recordToJson(value instanceof Map ? [...value] : Object.entries(value));
}

/** A float without a fraction needs a type, or it would be read back as an int. */
function floatToJson(value: number): unknown {
  if (Number.isFinite(value) && !Number.isInteger(value)) return value;
  return { $float: Object.is(value, -0) ? '-0' : String(value) };
}

function recordToJson(record: readonly (readonly [string, Stored | Value])[]): unknown {
  const entries = record.map(([key, value]) => [key, valueToJson(value)] as const);
  if (entries.some(([key]) => key.startsWith('$'))) return { $record: entries };
  return Object.fromEntries(entries);
}

/**
 * Converts the output of `valueToJson` back to a writable value. Throws TypeError with a message
 * for the operator.
 */
export function valueFromJson(json: unknown): Writable {
  if (json === null || typeof json === 'boolean' || typeof json === 'string') return json;
  if (typeof json === 'number') {
    if (!Number.isFinite(json)) throw new TypeError('number too large for a 64-bit float');
    if (Number.isInteger(json) && !Number.isSafeInteger(json))
      throw new TypeError(`write ${json} as {"$int": "…"} or {"$float": "…"}`);
    return json;
  }
  if (Array.isArray(json)) return json.map(valueFromJson);
  if (typeof json !== 'object') throw new TypeError('a value is missing');
  const entries = Object.entries(json);
  const [first] = entries;
  if (first === undefined || !entries.some(([key]) => key.startsWith('$')))
    return recordOf(entries.map(([key, value]) => [key, valueFromJson(value)]));
  const [key, content] = first;
  if (entries.length > 1) throw new TypeError(`an object with ${key} must have no other key`);
  return taggedFromJson(key, content);
}

function taggedFromJson(key: string, content: unknown): Writable {
  if (key === '$record') {
    if (!Array.isArray(content))
      throw new TypeError('$record must be a list of pairs, each with a key and a value');
    return recordOf(content.map(entryFromJson));
  }
  if (typeof content !== 'string') throw new TypeError(`${key} must be a string`);
  switch (key) {
    case '$int':
      return BigInt(digits(content));
    case '$float':
      return new Float(floatOf(content));
    case '$bytes':
      if (!/^([0-9a-f]{2})*$/i.test(content))
        throw new TypeError('$bytes must be pairs of hexadecimal digits');
      return new Uint8Array(Buffer.from(content, 'hex'));
    case '$timestamp':
      return Timestamp.fromNanoseconds(BigInt(digits(content)));
    default:
      throw new TypeError(`unknown kind of value ${key}`);
  }
}

function entryFromJson(entry: unknown): [string, Writable] {
  if (Array.isArray(entry) && entry.length === 2 && typeof entry[0] === 'string')
    return [entry[0], valueFromJson(entry[1])];
  throw new TypeError('$record must be a list of pairs, each with a key and a value');
}

function recordOf(entries: readonly (readonly [string, Writable])[]): Writable {
  const record = Object.fromEntries(entries);
  if (Object.keys(record).length < entries.length) throw new TypeError('duplicate key in a record');
  return record;
}

function digits(text: string): string {
  if (/^-?\d+$/.test(text)) return text;
  throw new TypeError(`${text} is not a whole number`);
}

function floatOf(text: string): number {
  if (text === 'NaN') return Number.NaN;
  if (text === 'Infinity') return Number.POSITIVE_INFINITY;
  if (text === '-Infinity') return Number.NEGATIVE_INFINITY;
  const value = /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(text) ? Number(text) : Number.NaN;
  if (Number.isFinite(value)) return value;
  throw new TypeError(`${text} is not a 64-bit float`);
}
