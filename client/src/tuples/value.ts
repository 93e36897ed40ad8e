/** Converts JavaScript values to stored ones and back, and rejects those that cannot be stored. */
import { isDate, isUint8Array } from 'node:util/types';
import {
  EncodeError,
  encodeValue,
  Float,
  limits,
  type Value as StoredValue,
  Timestamp,
} from '@tuplet/proto';

/**
 * A value in a result. An int is a `number` up to ±(2^53−1), and a `bigint` beyond. A float is a
 * `number`, and a record is a plain object.
 */
export type Value =
  | null
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | Timestamp
  | readonly Value[]
  | { readonly [key: string]: Value };

/** An object with any properties, except collections, promises and functions. */
type PlainObject = object & {
  readonly [Symbol.iterator]?: never;
  readonly then?: never;
  readonly call?: never;
};

/**
 * A value that can be written. A whole `number` up to ±(2^53−1) becomes an int, any other number a
 * float. `float(x)` always becomes a float, a `bigint` becomes a 64-bit int, and a Date becomes a
 * timestamp. A plain object becomes a record. Properties that are undefined are omitted.
 */
export type Writable =
  | null
  | boolean
  | number
  | bigint
  | Float
  | string
  | Uint8Array
  | Timestamp
  | Date
  | readonly Writable[]
  | { readonly [key: string]: Writable }
  | PlainObject;

/** Marks a number as a float: `float(1)` is stored as 1.0, not as the int 1. */
export function float(value: number): Float {
  return new Float(value);
}

const exactTimes = new WeakMap<Date, Timestamp>();

/** A Date that is stored as this timestamp again, unless the program changes it. Otherwise it would lose its microseconds. */
export function dateOf(timestamp: Timestamp): Date {
  const date = timestamp.toDate();
  exactTimes.set(date, timestamp);
  return date;
}

function reject(message: string): never {
  throw new EncodeError({ reason: 'VALUE_INVALID', field: '', message });
}

/** Converts a value for @tuplet/proto. Throws EncodeError if it cannot be stored. */
export function toStored(value: Writable, depth = 0): StoredValue {
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Float || value instanceof Timestamp) return value;
  // `instanceof` fails for objects from another realm. Jest runs tests in one.
  if (isUint8Array(value)) return ownBytes(value);
  if (isDate(value)) {
    const ms = value.getTime();
    if (Number.isNaN(ms)) reject('cannot store an invalid Date');
    const exact = exactTimes.get(value);
    return exact?.toDate().getTime() === ms ? exact : Timestamp.fromMilliseconds(ms);
  }
  // Without this limit, an object that contains itself would cause an endless loop.
  if (depth >= limits.valueDepthMax) {
    reject(`value nests deeper than ${limits.valueDepthMax} levels`);
  }
  if (Array.isArray(value)) return value.map((element) => toStored(element, depth + 1));
  rejectInstance(value);
  const entries = new Map<string, StoredValue>();
  for (const [key, inner] of Object.entries(value))
    if (inner !== undefined) entries.set(key, toStored(inner, depth + 1));
  return entries;
}

/** Returns a Uint8Array of this realm over the same memory. */
function ownBytes(bytes: Uint8Array): Uint8Array {
  if (bytes instanceof Uint8Array) return bytes;
  const { buffer, byteOffset, length } = bytes as Uint8Array;
  return new Uint8Array(buffer, byteOffset, length);
}

/**
 * Rejects instances of classes. The prototype of a plain object is null or the `Object.prototype`
 * of any realm.
 */
function rejectInstance(value: object): void {
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return;
  const name: unknown = prototype.constructor?.name;
  if (name === 'Promise') reject('cannot store a Promise; await it first');
  const isList = (ArrayBuffer.isView(value) && 'length' in value) || name === 'Set';
  const fix = isList ? 'convert it with Array.from' : 'use a plain object';
  reject(`cannot store an instance of ${name}; ${fix}`);
}

/** Whether a value is a plain object of any realm. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false;
  return Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;
}

export function mapValues(
  record: Readonly<Record<string, unknown>>,
  map: (value: unknown, key: string) => unknown,
): Record<string, unknown> {
  return Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value, key)]));
}

/** Converts the fields of a tuple for @tuplet/proto. Returns the same array if nothing changes. */
export function toStoredFields(fields: readonly Writable[]): readonly StoredValue[] {
  // Without this check, a string would count as a list of its characters.
  if (!Array.isArray(fields))
    reject(
      'a tuple must be a list of values, or come from the function that define returns, such as Seat({ id: 1 })',
    );
  if (fields.every((field) => typeof field !== 'object')) return fields;
  return fields.map((field, index) => {
    try {
      return toStored(field);
    } catch (error) {
      if (!(error instanceof EncodeError)) throw error;
      throw new EncodeError({ ...error.problem, field: `fields[${index}]` });
    }
  });
}

/**
 * Converts a received value for the program. Copies bytes, because the message is not kept. With
 * `isExact`, floats stay instances of Float.
 */
export function fromStored(value: StoredValue, isExact = false): Value {
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Float) return isExact ? (value as unknown as Value) : value.value;
  if (value instanceof Uint8Array) return new Uint8Array(value);
  if (value instanceof Timestamp) return value;
  if (!(value instanceof Map))
    return (value as readonly StoredValue[]).map((inner) => fromStored(inner, isExact));
  const record: Record<string, Value> = {};
  for (const [key, inner] of value as ReadonlyMap<string, StoredValue>) {
    // Without a property of this name, the assignment would set the prototype.
    if (key === '__proto__')
      Object.defineProperty(record, key, { enumerable: true, writable: true, configurable: true });
    record[key] = fromStored(inner, isExact);
  }
  return record;
}

/** Encodes a value of the program. Throws EncodeError. */
export function valueBytes(value: unknown): Uint8Array {
  return encodeValue(toStored(value as Writable));
}
