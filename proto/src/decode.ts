/** Decodes tuples and values, and rejects those that exceed a limit. */
import { byteAt } from './bytes.ts';
import { limits, type TupleLimits } from './limits.ts';
import { type DecodeError, reject, within } from './problem.ts';
import { ELEMENT_TAG, KEY_TAG, StoredTag, VALUE_TAG } from './stored.ts';
import { readUtf8 } from './utf8.ts';
import { floatOf, isTimestamp, Timestamp, type Value } from './value.ts';
import { malformed, Reader } from './wire.ts';

/** Code that decodes a stored tuple does not know the limit of its space. */
const largest: TupleLimits = { tupleBytesMax: limits.storedBytesMax };

/**
 * Decodes the fields of a tuple. Accepts any valid encoding, canonical or not, and checks all
 * limits. Throws DecodeError, which names the field. Bytes values are views.
 */
export function decodeTuple(bytes: Uint8Array, bounds: TupleLimits = largest): readonly Value[] {
  return readFields(bytes, bounds, readValue);
}

export function checkTupleSize(size: number, { tupleBytesMax }: TupleLimits): void {
  if (size > tupleBytesMax)
    throw reject(
      'TUPLE_TOO_LARGE',
      `tuple has ${size} bytes, limit ${tupleBytesMax}`,
      tupleBytesMax,
    );
}

/** Calls `read` at the length of each field of a tuple. */
export function readFields<T>(
  bytes: Uint8Array,
  bounds: TupleLimits,
  read: (reader: Reader, depth: number) => T,
): T[] {
  checkTupleSize(bytes.length, bounds);
  const reader = new Reader(bytes);
  const fields: T[] = [];
  while (reader.position < reader.end) {
    if (reader.tag() !== ELEMENT_TAG) throw reject('UNKNOWN_FIELD', 'tuple has an unknown field');
    if (fields.length === limits.arityMax) throw rejectArity('more than 64');
    try {
      fields.push(read(reader, 0));
    } catch (error) {
      throw within(error, `fields[${fields.length}]`);
    }
  }
  if (fields.length === 0) throw rejectArity('0');
  return fields;
}

function rejectArity(count: string): DecodeError {
  const message = `tuple has ${count} fields, limit 1 to ${limits.arityMax}`;
  return reject('VALUE_INVALID', message, limits.arityMax);
}

/** Decodes a `Value` message with the same rules. Throws DecodeError. */
export function decodeValue(bytes: Uint8Array): Value {
  const reader = new Reader(bytes);
  return readOnlyKind(reader, 0, readKind);
}

/** Decodes the values of an `AnyOf` message that `compileTemplate` has accepted. */
export function decodeValues(bytes: Uint8Array): readonly Value[] {
  const reader = new Reader(bytes);
  const values: Value[] = [];
  while (reader.position < reader.end) {
    reader.tag();
    values.push(readValue(reader, 0));
  }
  return values;
}

/** Reads a length and a value of that length. `limits.valueDepthMax` bounds the recursion. */
function readValue(reader: Reader, depth: number): Value {
  const quick = readQuick(reader);
  if (quick !== undefined) return quick;
  const size = reader.length();
  const outer = reader.end;
  reader.end = reader.position + size;
  const value = readOnlyKind(reader, depth, readKind);
  reader.end = outer;
  return value;
}

/**
 * Fast path for the two most common values in canonical form: an int of one or two bytes, and a
 * string below 126 bytes. Returns undefined for anything else and does not move the reader.
 */
function readQuick(reader: Reader): string | number | undefined {
  const { bytes, position } = reader;
  const size = byteAt(bytes, position);
  const start = position + 3;
  const end = position + 1 + size;
  if (size > 0x7f || size < 2 || end > reader.end) return undefined;
  const tag = byteAt(bytes, position + 1);
  const first = byteAt(bytes, position + 2);
  if (tag === StoredTag.STRING) {
    if (first !== end - start) return undefined;
    const text = readUtf8(bytes, start, end);
    if (text !== undefined) reader.position = end;
    return text;
  }
  if (tag !== StoredTag.INT || size > 3) return undefined;
  const second = size === 3 ? byteAt(bytes, start) : 0;
  if (first > 0x7f !== (size === 3) || second > 0x7f) return undefined;
  reader.position = end;
  const zigzag = (first & 0x7f) | (second << 7);
  return zigzag & 1 ? -(zigzag >> 1) - 1 : zigzag >> 1;
}

/** Calls `read` after the tag of a value, which must have exactly one kind. */
export function readOnlyKind<T>(
  reader: Reader,
  depth: number,
  read: (reader: Reader, tag: number, depth: number) => T,
): T {
  if (reader.position >= reader.end) {
    throw reject('VALUE_INVALID', 'value has no kind');
  }
  const value = read(reader, reader.tag(), depth);
  if (reader.position < reader.end) {
    throw reject('MALFORMED_MESSAGE', 'value has more than one kind');
  }
  return value;
}

export function readKind(reader: Reader, tag: number, depth: number): Value {
  switch (tag) {
    case StoredTag.STRING:
      return reader.string();
    case StoredTag.INT:
      return reader.sint64();
    case StoredTag.FLOAT:
      return floatOf(reader.double());
    case StoredTag.BOOL:
      return reader.bool();
    case StoredTag.NULL:
      if (reader.bool()) throw malformed('null has a value other than 0');
      return null;
    case StoredTag.BYTES:
      return reader.lengthDelimited();
    case StoredTag.TIMESTAMP:
      return nested(reader, depth, readTimestamp);
    case StoredTag.LIST:
      return nested(reader, depth + 1, readList);
    case StoredTag.RECORD:
      return nested(reader, depth + 1, readRecord);
    default:
      throw reject('UNKNOWN_FIELD', `value has the unknown field ${tag >>> 3}`);
  }
}

/** Reads a length, and calls `read` for the message of that length. */
export function nested<T>(
  reader: Reader,
  depth: number,
  read: (reader: Reader, depth: number) => T,
): T {
  if (depth > limits.valueDepthMax) {
    const message = `value nests ${depth} deep, limit ${limits.valueDepthMax}`;
    throw reject('VALUE_INVALID', message, limits.valueDepthMax);
  }
  const size = reader.length();
  const outer = reader.end;
  reader.end = reader.position + size;
  const value = read(reader, depth);
  reader.end = outer;
  return value;
}

function readTimestamp(reader: Reader): Timestamp {
  let seconds: number | undefined;
  let nanos: number | undefined;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 0x08 && seconds === undefined) seconds = reader.int64();
    else if (tag === 0x10 && nanos === undefined) nanos = reader.int32();
    else if (tag === 0x08 || tag === 0x10)
      throw reject('MALFORMED_MESSAGE', 'timestamp has a field more than once');
    else throw reject('UNKNOWN_FIELD', `timestamp has the unknown field ${tag >>> 3}`);
  }
  const value = new Timestamp(seconds ?? 0, nanos ?? 0);
  if (!isTimestamp(value.seconds, value.nanos)) {
    const message = `timestamp of ${value.seconds} s and ${value.nanos} ns is outside 64-bit nanoseconds`;
    throw reject('VALUE_INVALID', message);
  }
  return value;
}

function readList(reader: Reader, depth: number): readonly Value[] {
  const values: Value[] = [];
  while (reader.position < reader.end) {
    if (reader.tag() !== ELEMENT_TAG) throw reject('UNKNOWN_FIELD', 'list has an unknown field');
    try {
      values.push(readValue(reader, depth));
    } catch (error) {
      throw within(error, `.list_value.values[${values.length}]`);
    }
  }
  return values;
}

function readRecord(reader: Reader, depth: number): ReadonlyMap<string, Value> {
  const entries = new Map<string, Value>();
  while (reader.position < reader.end) {
    if (reader.tag() !== ELEMENT_TAG) throw reject('UNKNOWN_FIELD', 'record has an unknown field');
    readEntry(reader, depth, entries);
  }
  return entries;
}

/**
 * Reads one entry of a map. Protobuf allows key and value in either order, and an empty key can be
 * missing.
 */
function readEntry(reader: Reader, depth: number, entries: Map<string, Value>): void {
  const size = reader.length();
  const outer = reader.end;
  reader.end = reader.position + size;
  let key: string | undefined;
  let value: Value | undefined;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === KEY_TAG && key === undefined) key = reader.string();
    else if (tag === VALUE_TAG && value === undefined) value = readEntryValue(reader, depth, key);
    else throw rejectEntryField(tag);
  }
  reader.end = outer;
  key ??= '';
  if (value === undefined) {
    throw within(reject('VALUE_INVALID', 'value has no kind'), placeOfKey(key));
  }
  if (entries.has(key)) {
    throw within(reject('VALUE_INVALID', 'duplicate key'), placeOfKey(key));
  }
  entries.set(key, value);
}

function readEntryValue(reader: Reader, depth: number, key: string | undefined): Value {
  try {
    return readValue(reader, depth);
  } catch (error) {
    throw within(error, placeOfKey(key ?? ''));
  }
}

export function rejectEntryField(tag: number): DecodeError {
  return tag === KEY_TAG || tag === VALUE_TAG
    ? reject('MALFORMED_MESSAGE', 'entry of a record has a field more than once')
    : reject('UNKNOWN_FIELD', 'entry of a record has an unknown field');
}

export function placeOfKey(key: string): string {
  return `.record_value.entries[${JSON.stringify(key)}]`;
}
