/** Encodes tuples and values in the canonical form in which they are stored. */
import { defaultTupleLimits, limits, type TupleLimits } from './limits.ts';
import { EncodeError, type InvalidReason } from './problem.ts';
import { ELEMENT_TAG, KEY_TAG, StoredTag, VALUE_TAG } from './stored.ts';
import { Float, isTimestamp, Timestamp, type TupleBytes, type Value } from './value.ts';
import { Writer } from './wire.ts';

const shared = new Writer(4_096);

function reject(
  reason: InvalidReason,
  field: string,
  message: string,
  limit?: number,
): EncodeError {
  return new EncodeError(
    limit === undefined ? { reason, field, message } : { reason, field, message, limit },
  );
}

/**
 * Encodes a tuple in the canonical stored encoding. Throws EncodeError, which names the field, if a
 * value is invalid.
 */
export function encodeTuple(
  fields: readonly Value[],
  bounds: TupleLimits = defaultTupleLimits,
): TupleBytes {
  shared.reset();
  writeTuple(shared, fields, bounds);
  return shared.finish() as TupleBytes;
}

/** Encodes one value as in a field of a tuple. Throws EncodeError. */
export function encodeValue(value: Value): Uint8Array {
  shared.reset();
  writeValue(shared, value, 0);
  return shared.finish();
}

/** Writes a tuple's stored encoding at the writer's position, without tag and length. */
export function writeTuple(
  writer: Writer,
  fields: readonly Value[],
  bounds: TupleLimits = defaultTupleLimits,
): void {
  const arity = fields.length;
  if (arity < 1 || arity > limits.arityMax) {
    const message = `tuple has ${arity} fields, limit 1 to ${limits.arityMax}`;
    throw reject('VALUE_INVALID', 'fields', message, limits.arityMax);
  }
  const start = writer.position;
  let i = 0;
  try {
    for (; i < arity; i += 1) {
      writer.byte(ELEMENT_TAG);
      const mark = writer.open();
      writeValue(writer, fields[i] as Value, 0);
      writer.close(mark);
    }
  } catch (error) {
    throw placed(error, `fields[${i}]`);
  }
  const size = writer.position - start;
  if (size > bounds.tupleBytesMax) {
    const message = `tuple has ${size} bytes, limit ${bounds.tupleBytesMax}`;
    throw reject('TUPLE_TOO_LARGE', '', message, bounds.tupleBytesMax);
  }
}

/** Adds `place` to the field of an EncodeError. Returns any other error unchanged. */
function placed(error: unknown, place: string): unknown {
  if (!(error instanceof EncodeError)) return error;
  return new EncodeError({ ...error.problem, field: place + error.problem.field });
}

/**
 * Writes a value's stored encoding at the writer's position. `depth` is the number of lists and
 * records around it. Throws EncodeError.
 */
export function writeValue(writer: Writer, value: Value, depth = 0): void {
  switch (typeof value) {
    case 'string':
      rejectSize(value.length);
      writer.byte(StoredTag.STRING);
      writer.string(value);
      return;
    case 'number':
      writeNumber(writer, value);
      return;
    case 'boolean':
      writer.byte(StoredTag.BOOL);
      writer.byte(value ? 1 : 0);
      return;
    case 'bigint':
      writer.byte(StoredTag.INT);
      writer.sint64(value);
      return;
    case 'object':
      writeObject(writer, value, depth);
      return;
    case 'undefined':
      throw reject('VALUE_INVALID', '', 'cannot store undefined; use null');
    default:
      throw reject('VALUE_INVALID', '', `cannot store a value of type ${typeof value}`);
  }
}

function writeNumber(writer: Writer, value: number): void {
  if (Number.isSafeInteger(value)) {
    writer.byte(StoredTag.INT);
    writer.sint64(value);
  } else writeFloat(writer, value);
}

/**
 * NaN must have a single bit pattern. DataView would keep the payload of the given NaN, so write
 * ours explicitly.
 */
function writeFloat(writer: Writer, value: number): void {
  writer.byte(StoredTag.FLOAT);
  if (!Number.isNaN(value)) writer.double(value);
  else {
    writer.fixed32(0);
    writer.fixed32(0x7ff8_0000);
  }
}

function writeObject(writer: Writer, value: Value & (object | null), depth: number): void {
  if (value === null) {
    writer.byte(StoredTag.NULL);
    writer.byte(0);
  } else if (value instanceof Float) writeFloat(writer, value.value);
  else if (value instanceof Uint8Array) {
    rejectSize(value.length);
    writer.byte(StoredTag.BYTES);
    writer.lengthDelimited(value);
  } else if (value instanceof Timestamp) writeTimestamp(writer, value);
  else if (value instanceof Map) writeRecord(writer, value, depth + 1);
  else if (Array.isArray(value)) writeList(writer, value, depth + 1);
  else throw reject('VALUE_INVALID', '', 'cannot store an object of this type');
}

function writeTimestamp(writer: Writer, value: Timestamp): void {
  if (!isTimestamp(value.seconds, value.nanos)) {
    const message = `timestamp of ${value.seconds} s and ${value.nanos} ns is outside 64-bit nanoseconds`;
    throw reject('VALUE_INVALID', '', message);
  }
  writer.byte(StoredTag.TIMESTAMP);
  const mark = writer.open();
  if (value.seconds !== 0) {
    writer.byte(0x08);
    writer.int64(value.seconds);
  }
  if (value.nanos !== 0) {
    writer.byte(0x10);
    writer.uint32(value.nanos);
  }
  writer.close(mark);
}

/** `limits.valueDepthMax` bounds the recursion over user data, here and in `writeRecord`. */
function writeList(writer: Writer, values: readonly Value[], depth: number): void {
  rejectDepth(depth);
  const length = values.length;
  rejectSize(length);
  writer.byte(StoredTag.LIST);
  const mark = writer.open();
  let i = 0;
  try {
    for (; i < length; i += 1) {
      writer.byte(ELEMENT_TAG);
      const element = writer.open();
      writeValue(writer, values[i] as Value, depth);
      writer.close(element);
    }
  } catch (error) {
    throw placed(error, `.list_value.values[${i}]`);
  }
  writer.close(mark);
}

function writeRecord(writer: Writer, record: ReadonlyMap<string, Value>, depth: number): void {
  rejectDepth(depth);
  writer.byte(StoredTag.RECORD);
  const mark = writer.open();
  for (const [key, value] of inKeyOrder(record)) {
    try {
      writeEntry(writer, key, value, depth);
    } catch (error) {
      throw placed(error, `.record_value.entries[${JSON.stringify(key)}]`);
    }
  }
  writer.close(mark);
}

function writeEntry(writer: Writer, key: string, value: Value, depth: number): void {
  writer.byte(ELEMENT_TAG);
  const entry = writer.open();
  writer.byte(KEY_TAG);
  writer.string(key);
  writer.byte(VALUE_TAG);
  const content = writer.open();
  writeValue(writer, value, depth);
  writer.close(content);
  writer.close(entry);
}

/** No space accepts such a large tuple. Reject it before the buffer grows. */
function rejectSize(size: number): void {
  if (size > limits.tupleBytesMax) {
    const message = `value has ${size} bytes or more, limit ${limits.tupleBytesMax}`;
    throw reject('TUPLE_TOO_LARGE', '', message, limits.tupleBytesMax);
  }
}

function rejectDepth(depth: number): void {
  if (depth > limits.valueDepthMax) {
    const message = `value nests ${depth} deep, limit ${limits.valueDepthMax}`;
    throw reject('VALUE_INVALID', '', message, limits.valueDepthMax);
  }
}

/**
 * Sorts a map's entries by the UTF-8 bytes of their keys, which is also the order of their code
 * points.
 */
export function inKeyOrder<T>(record: ReadonlyMap<string, T>): readonly (readonly [string, T])[] {
  const entries = [...record];
  return entries.sort(([a], [b]) => compareCodePoints(a, b));
}

/**
 * Compares strings by code points. UTF-16 units have the same order, except for surrogates (d800 to
 * dfff): they encode the highest code points, so they must come after e000 to ffff.
 */
function compareCodePoints(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i += 1) {
    const x = a.charCodeAt(i);
    const y = b.charCodeAt(i);
    if (x !== y) return rankOfUnit(x) - rankOfUnit(y);
  }
  return a.length - b.length;
}

function rankOfUnit(unit: number): number {
  if (unit < 0xd800) return unit;
  return unit < 0xe000 ? unit + 0x2000 : unit - 0x800;
}
