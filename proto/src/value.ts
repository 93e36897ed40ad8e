import type { Brand } from './brand.ts';

/**
 * A float that would be an int if it were a plain number: `new Float(1)` is 1.0. Any plain number
 * that is not a safe integer is already a float. `floatOf` chooses the right form.
 */
export class Float {
  /** The double: a safe integer or -0. */
  readonly value: number;
  constructor(value: number) {
    this.value = value;
  }

  /**
   * JavaScript calls this to calculate and compare. It also tells the compiler that a record
   * `{ value: 1 }` is not a Float.
   */
  valueOf(): number {
    return this.value;
  }
}

/** Nanoseconds in a second. */
const NANOS = 1_000_000_000n;

/**
 * A point in time, in UTC. Its nanoseconds since 1970 fit in 64 signed bits (years 1677 to 2262).
 */
export class Timestamp {
  /** Whole seconds since 1970, rounded down. */
  readonly seconds: number;
  /** Nanoseconds within the second: 0..999,999,999. */
  readonly nanos: number;

  constructor(seconds: number, nanos = 0) {
    this.seconds = seconds;
    this.nanos = nanos;
  }

  /** Creates a timestamp from nanoseconds since 1970. */
  static fromNanoseconds(nanoseconds: bigint): Timestamp {
    const nanos = ((nanoseconds % NANOS) + NANOS) % NANOS;
    return new Timestamp(Number((nanoseconds - nanos) / NANOS), Number(nanos));
  }

  /** Creates a timestamp from whole milliseconds since 1970. */
  static fromMilliseconds(milliseconds: number): Timestamp {
    const seconds = Math.floor(milliseconds / 1_000);
    return new Timestamp(seconds, (milliseconds - seconds * 1_000) * 1_000_000);
  }

  /** Nanoseconds since 1970. */
  toNanoseconds(): bigint {
    return BigInt(this.seconds) * NANOS + BigInt(this.nanos);
  }

  /** Milliseconds since 1970, with a fraction. */
  toMilliseconds(): number {
    return this.seconds * 1_000 + this.nanos / 1_000_000;
  }

  /** The Date of the same time, rounded down to whole milliseconds. */
  // biome-ignore-start lint/style/noRestrictedGlobals: this converts a time and reads no clock.
  toDate(): Date {
    return new Date(Math.floor(this.toMilliseconds()));
  }
  // biome-ignore-end lint/style/noRestrictedGlobals: see above.

  /** The time in ISO 8601 with up to 9 decimals, such as `2026-12-31T23:59:59.5Z`. */
  toString(): string {
    const seconds = new Timestamp(this.seconds).toDate().toISOString().slice(0, 19);
    const fraction = String(this.nanos).padStart(9, '0').replace(/0+$/, '');
    return `${seconds}${fraction === '' ? '' : `.${fraction}`}Z`;
  }

  /** Like a Date, a timestamp compares and subtracts as milliseconds. Otherwise `<` would compare strings. */
  [Symbol.toPrimitive](hint: string): number | string {
    return hint === 'number' ? this.toMilliseconds() : this.toString();
  }

  /** JSON.stringify calls this. See `toString`. */
  toJSON(): string {
    return this.toString();
  }
}

/**
 * The first and last second of a timestamp, and the nanosecond limits in these two seconds. They
 * follow from nanoseconds since 1970 in 64 signed bits.
 */
const SECONDS_MIN = -9_223_372_037;
const SECONDS_MAX = 9_223_372_036;
const NANOS_OF_FIRST = 145_224_192;
const NANOS_OF_LAST = 854_775_807;

/** True if the seconds and nanoseconds fit in 64 signed bits of nanoseconds. */
export function isTimestamp(seconds: number, nanos: number): boolean {
  if (!Number.isInteger(seconds) || !Number.isInteger(nanos)) return false;
  if (nanos < 0 || nanos > 999_999_999) return false;
  if (seconds > SECONDS_MIN && seconds < SECONDS_MAX) return true;
  if (seconds === SECONDS_MIN) return nanos >= NANOS_OF_FIRST;
  return seconds === SECONDS_MAX && nanos <= NANOS_OF_LAST;
}

/**
 * One value (semantics §1) in a compact JavaScript form. Each stored value has exactly one form, so
 * that decoding and encoding it returns the same bytes:
 * - int: a `number` if it is a safe integer, otherwise a `bigint`;
 * - float: a `number` if it is not a safe integer (2.5, 1e300, NaN, Infinity), otherwise a `Float`;
 * - other kinds: null, boolean, string (well-formed), Uint8Array, Timestamp, array, Map.
 *
 * Encoding also accepts a safe `bigint` (an int), a `Float` with any double, and -0 (the int 0; a
 * `Float` keeps the sign).
 */
export type Value =
  | null
  | boolean
  | number
  | bigint
  | Float
  | string
  | Uint8Array
  | Timestamp
  | readonly Value[]
  | ReadonlyMap<string, Value>;

/**
 * The canonical bytes of a tuple, as stored. `canonicalTuple` returns them.
 */
export type TupleBytes = Brand<Uint8Array, 'TupleBytes'>;

/**
 * The kinds of values, with their numbers in the contract (`tuplet.v1.Kind`; NUMBER is int or
 * float).
 */
export const Kind = {
  NULL: 1,
  BOOL: 2,
  INT: 3,
  FLOAT: 4,
  NUMBER: 5,
  STRING: 6,
  BYTES: 7,
  TIMESTAMP: 8,
  LIST: 9,
  RECORD: 10,
} as const;
/** One of `Kind`. */
export type Kind = (typeof Kind)[keyof typeof Kind];

/** The name of each `Kind`, by its number. A field that is defined without one can have any value. */
export const kindNames = [
  'any',
  'null',
  'bool',
  'int',
  'float',
  'number',
  'string',
  'bytes',
  'timestamp',
  'list',
  'record',
] as const;
export type KindName = (typeof kindNames)[number];

/** Returns the value that stores this double as a float. */
export function floatOf(value: number): Value {
  return Number.isSafeInteger(value) ? new Float(value) : value;
}

/** Returns the value that stores this int. It must fit in 64 signed bits. */
export function intOf(value: bigint): Value {
  const near = Number(value);
  return Number.isSafeInteger(near) ? near : value;
}

/**
 * Returns an int or float as a number or bigint, and undefined for other kinds. JavaScript compares
 * the two exactly.
 */
export function numberOf(value: Value): number | bigint | undefined {
  if (typeof value === 'number' || typeof value === 'bigint') return value;
  return value instanceof Float ? value.value : undefined;
}
