/**
 * Reads and writes protobuf messages strictly: fields must be in order, only repeated fields can
 * occur more than once, and unknown fields are errors. Numbers that are 0 are omitted, as in
 * proto3. All other input throws DecodeError, because our own code cannot have written it.
 */
import {
  copyBytes,
  type DecodeError,
  malformed,
  Reader,
  type Run,
  varintSize,
  WireType,
  Writer,
} from '@tuplet/proto';

/** Tag of a varint field. */
export function varintTag(field: number): number {
  return (field << 3) | WireType.VARINT;
}

/** Tag of a field with a length, such as a string or message. */
export function lengthTag(field: number): number {
  return (field << 3) | WireType.LENGTH;
}

/**
 * Reads the next tag. `before` is the tag of the previous field, or 0 at the start. `repeats` says
 * whether that field can occur more than once.
 */
export function nextTag(reader: Reader, before: number, repeats = false): number {
  const tag = reader.tag();
  const field = tag >>> 3;
  const last = before >>> 3;
  if (field < last) throw malformed('fields are out of order');
  if (field === last && !repeats) throw malformed('a field is set twice');
  return tag;
}

/** The error for an unknown field. */
export function unknownField(): DecodeError {
  return malformed('a message has an unknown field');
}

/** Encodes a whole message. The caller can keep the bytes. */
export function encodeMessage<T>(
  write: (writer: Writer, message: T) => void,
  message: T,
): Uint8Array {
  const writer = new Writer(256);
  write(writer, message);
  return writer.finish();
}

/** Decodes a whole message. Its bytes fields are views of the source. */
export function decodeMessage<T>(read: (reader: Reader) => T, bytes: Uint8Array): T {
  return read(new Reader(bytes));
}

/** Enters a nested message by reading its length. Pass the result to `leave`. */
export function enter(reader: Reader): number {
  const size = reader.length();
  const { end } = reader;
  reader.end = reader.position + size;
  return end;
}

/** Leaves a nested message. All of it must have been read. */
export function leave(reader: Reader, end: number): void {
  if (reader.position !== reader.end) throw malformed('a message has unexpected bytes at its end');
  reader.end = end;
}

/** Returns the tag. Throws DecodeError if the oneof already has a value. */
export function once(value: unknown, tag: number, field: string): number {
  if (value !== undefined) throw malformed(`${field} is set twice`);
  return tag;
}

/** Returns the number. Throws DecodeError if it is below `min`, for example because it is missing. */
export function atLeast(value: number, min: number, field: string): number {
  if (value < min) throw malformed(`${field} must be at least ${min}, got ${value}`);
  return value;
}

/** Returns the number. Throws DecodeError if it is not within these limits. */
export function bounded(value: number, min: number, max: number, field: string): number {
  if (value < min || value > max) {
    throw malformed(`${field} must be between ${min} and ${max}, got ${value}`);
  }
  return value;
}

/**
 * Returns the list, bytes or string. Throws DecodeError if its length is not within these limits.
 */
export function sized<T extends { readonly length: number }>(
  value: T,
  min: number,
  max: number,
  field: string,
): T {
  const { length } = value;
  // Create the message only for an error, because this runs for every string and list.
  if (length < min || length > max) bounded(length, min, max, `the length of ${field}`);
  return value;
}

/** Throws DecodeError if a list already has the maximum number of items. */
export function checkRoom(list: readonly unknown[], max: number, field: string): void {
  if (list.length >= max) throw malformed(`${field} has more than ${max} items`);
}

/** Returns the list. Throws DecodeError if it contains a value twice. */
export function distinct<T>(values: readonly T[], field: string): readonly T[] {
  if (new Set(values).size !== values.length) throw malformed(`${field} has a value twice`);
  return values;
}

/** Reads a nested message with its length. */
export function readNested<T>(reader: Reader, read: (reader: Reader) => T): T {
  const end = enter(reader);
  const value = read(reader);
  leave(reader, end);
  return value;
}

/**
 * Reads a packed list of safe integers. Throws DecodeError if it has more than `max`, or if one is
 * below `min`.
 */
export function readPacked(
  reader: Reader,
  field: string,
  min: number,
  max: number = Number.MAX_SAFE_INTEGER,
): number[] {
  const values: number[] = [];
  const end = enter(reader);
  while (reader.position < reader.end) {
    checkRoom(values, max, field);
    values.push(atLeast(reader.uint64(), min, field));
  }
  leave(reader, end);
  // `push` has reserved 17 places. Each waiting job keeps such a list, usually of one partition.
  return values.slice();
}

/** Reads a packed list of enum values without duplicates. */
export function readNames<T>(reader: Reader, names: readonly T[], field: string): readonly T[] {
  const end = enter(reader);
  let values: readonly T[] = [];
  while (reader.position < reader.end) {
    const name = nameOf(names, reader.uint32());
    if (values.includes(name)) throw malformed(`${field} has a value twice`);
    // `push` would reserve memory for 17 values, and a waiting call keeps the list.
    values = [...values, name];
  }
  leave(reader, end);
  return values;
}

/** Reads a flag. It is written only if it is true. */
export function readFlag(reader: Reader): true {
  if (reader.uint64() !== 1) throw malformed('a flag has a value other than 1');
  return true;
}

/** Returns the number. Throws DecodeError if it is 0, which means that the field is missing. */
export function positive(value: number): number {
  if (value < 1) throw malformed('a number is missing or 0');
  return value;
}

/** Returns the name of an enum value. The first name has the number 1. */
export function nameOf<T>(names: readonly T[], number: number): T {
  const name = names[number - 1];
  if (name === undefined) throw malformed('an enum has an unknown value');
  return name;
}

/** Returns the value. Throws DecodeError if the field is missing. */
export function required<T>(value: T | undefined, field = 'a field'): T {
  if (value === undefined) throw malformed(`${field} is missing`);
  return value;
}

/** Writes an unsigned number, unless it is 0. */
export function writeNumber(writer: Writer, field: number, value: number): void {
  if (value !== 0) writePresentNumber(writer, field, value);
}

/** Writes an unsigned number, even if it is 0. */
export function writePresentNumber(writer: Writer, field: number, value: number): void {
  writer.tag(field, WireType.VARINT);
  writer.uint64(value);
}

/** Writes a flag if it is true. */
export function writeFlag(writer: Writer, field: number, value: boolean): void {
  if (value) writePresentNumber(writer, field, 1);
}

/** Writes bytes, also empty ones, because readers require the field. */
export function writeBytes(writer: Writer, field: number, bytes: Uint8Array): void {
  writer.tag(field, WireType.LENGTH);
  writer.lengthDelimited(bytes);
}

/** Writes a string, unless it is empty. */
export function writeString(writer: Writer, field: number, text: string): void {
  if (text !== '') writePresentString(writer, field, text);
}

/** Writes a string even if it is empty, as an element of a list. */
export function writePresentString(writer: Writer, field: number, text: string): void {
  writer.tag(field, WireType.LENGTH);
  writer.string(text);
}

/** Writes a packed list of numbers, unless it is empty. */
export function writePacked(writer: Writer, field: number, values: readonly number[]): void {
  if (values.length === 0) return;
  writer.tag(field, WireType.LENGTH);
  const mark = writer.open();
  for (const value of values) writer.uint64(value);
  writer.close(mark);
}

/**
 * Writes a number or length of up to 53 bits. The tag must fit into one byte. Returns the offset
 * after it.
 */
export function putNumber(target: Uint8Array, start: number, tag: number, value: number): number {
  target[start] = tag;
  return putVarint(target, start + 1, value);
}

/** Writes a number of up to 53 bits. Returns the offset after it. */
function putVarint(target: Uint8Array, start: number, value: number): number {
  let at = start;
  let rest = value >>> 0;
  if (value > 0xffff_ffff) {
    // A Uint8Array keeps only the lowest eight bits of the value.
    target[at] = rest | 0x80;
    target[at + 1] = (rest >>> 7) | 0x80;
    target[at + 2] = (rest >>> 14) | 0x80;
    target[at + 3] = (rest >>> 21) | 0x80;
    at += 4;
    rest = (((value / 2 ** 32) | 0) << 4) | (rest >>> 28);
  }
  while (rest > 0x7f) {
    target[at] = rest | 0x80;
    at += 1;
    rest >>>= 7;
  }
  target[at] = rest;
  return at + 1;
}

/** Number of bytes of a safe integer as a varint. */
export function numberSize(value: number): number {
  if (value < 2 ** 35) return varintSize(value);
  if (value < 2 ** 42) return 6;
  return value < 2 ** 49 ? 7 : 8;
}

/** Writes a part of an array, even if it is empty. */
export function writeRun(writer: Writer, field: number, { bytes, start, end }: Run): void {
  writer.tag(field, WireType.LENGTH);
  writer.uint32(end - start);
  writer.reserve(end - start);
  copyBytes(writer.bytes, writer.position, bytes, start, end);
  writer.position += end - start;
}

/** Starts a nested message. End it with `writer.close`. */
export function openField(writer: Writer, field: number): number {
  writer.tag(field, WireType.LENGTH);
  return writer.open();
}
