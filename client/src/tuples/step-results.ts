/**
 * Stores the results of steps so that they come back as they were. A Date, a Buffer, a small bigint and a tuple with named
 * fields would come back as a Timestamp, a Uint8Array, a number and a record, so each is wrapped in a record that names its type.
 * What copies of tuples and records carry (unknown-keys.ts) is stored once, in a table around the result.
 */
import { isDate } from 'node:util/types';
import { decodeValue, limits, Timestamp } from '@tuplet/proto';
import { checked, errorFor } from '../base/error.ts';
import { namingOf, restoredNaming } from './named-fields.ts';
import { carriedBy, type Unknown, unknownKeys } from './unknown-keys.ts';
import { dateOf, fromStored, isRecord, mapValues, type Value, valueBytes } from './value.ts';

const date = 'tuplet/date';
const bigint = 'tuplet/bigint';
const buffer = 'tuplet/buffer';
const tuple = 'tuplet/tuple';
const names = 'tuplet/names';
const carries = 'tuplet/carries';
const table = 'tuplet/unknown';
const content = 'tuplet/result';

/** Throws a TupletError if the result cannot be stored. */
export function encodeResult(result: unknown): Uint8Array | undefined {
  if (result === undefined) return undefined;
  return checked(() => {
    const rows = new Map<Unknown, number>();
    const value = wrapped(result, 0, rows);
    if (rows.size === 0) return valueBytes(value);
    return valueBytes({ [content]: value, [table]: wrapped([...rows.keys()], 1, new Map()) });
  });
}

/**
 * The first attempt also decodes its result, so that it sees the same one as a retry. `isExact` keeps the wrappers, for
 * a copy of the job.
 */
export function decodeResult(bytes: Uint8Array | null | undefined, isExact = false): unknown {
  if (!bytes) return undefined;
  const value = fromStored(decodeValue(bytes), isExact);
  return isExact ? value : restored(value);
}

/** The result of a stored step, as its function has returned it. Any client can store one, so this checks each wrapper. */
export function restored(value: Value | undefined, rows: readonly unknown[] = []): unknown {
  if (Array.isArray(value)) return value.map((each) => restored(each, rows));
  if (!isRecord(value)) return value;
  if (Array.isArray(value[table]))
    return restored(value[content], restored(value[table]) as unknown[]);
  const { [date]: time, [bigint]: integer, [tuple]: list, [names]: fieldNames } = value;
  if (time instanceof Timestamp) return dateOf(time);
  if (value[buffer] instanceof Uint8Array) return Buffer.from(value[buffer]);
  if (typeof integer === 'bigint' || Number.isInteger(integer)) return BigInt(integer as number);
  if (!Array.isArray(list) || !Array.isArray(fieldNames)) {
    const { [carries]: row, ...entries } = value;
    const record = mapValues(entries, (each) => restored(each as Value, rows));
    const unknown = typeof row === 'number' && rows[row];
    return isRecord(unknown) ? { ...record, [unknownKeys]: unknown } : record;
  }
  const values = restored(list) as Value[];
  return restoredNaming(values[0] ?? null, fieldNames.map(String)).convert(values);
}

/** Wraps the values whose type would be lost. The encoder rejects those that cannot be stored at all. */
function wrapped(value: unknown, depth: number, rows: Map<Unknown, number>): unknown {
  if (typeof value === 'bigint') return { [bigint]: value };
  if (typeof value !== 'object' || value === null) return value;
  if (depth > limits.valueDepthMax)
    throw errorFor('VALUE_INVALID', `value nests deeper than ${limits.valueDepthMax} levels`);
  if (isDate(value)) return { [date]: value };
  if (Buffer.isBuffer(value)) return { [buffer]: value };
  const inner = (each: unknown): unknown => wrapped(each, depth + 1, rows);
  const naming = namingOf(value);
  if (naming !== undefined)
    return { [tuple]: naming.toStepResult(value).map(inner), [names]: naming.names };
  if (Array.isArray(value)) return value.map(inner);
  if (!isRecord(value)) return value;
  if ([date, bigint, buffer, tuple, carries, table].some((key) => key in value))
    throw errorFor(
      'VALUE_INVALID',
      'keys that begin with tuplet/ are reserved in the result of a step',
    );
  const unknown = carriedBy(value);
  if (unknown === undefined) return mapValues(value, inner);
  const row = rows.get(unknown) ?? rows.size;
  rows.set(unknown, row);
  return { ...mapValues(value, inner), [carries]: row };
}
