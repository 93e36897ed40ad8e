/**
 * Converts valid encodings to the canonical one, for example a record whose keys are not sorted. It builds no
 * lists or maps: decoding the largest tuple would block a node for half a second.
 */
import { byteAt, compareBytes, copyBytes } from './bytes.ts';
import {
  checkTupleSize,
  nested,
  placeOfKey,
  readFields,
  readKind,
  readOnlyKind,
  rejectEntryField,
} from './decode.ts';
import { writeValue } from './encode.ts';
import type { TupleLimits } from './limits.ts';
import { reject, within } from './problem.ts';
import { contentStart, ELEMENT_TAG, KEY_TAG, lengthAt, StoredTag, VALUE_TAG } from './stored.ts';
import { isUtf8, readUtf8 } from './utf8.ts';
import { Reader, Writer } from './wire.ts';

/** Up to this many keys are sorted by comparisons. More are first divided by their next byte. */
const comparedKeysMax = 12;

const output = new Writer(4_096);

/** Returns the canonical bytes of a `Value` message. Throws DecodeError. */
export function rewriteValue(bytes: Uint8Array): Uint8Array {
  output.reset();
  rewriteContent(new Reader(bytes), 0);
  return output.finish();
}

/** The same for a `Tuple` message. Its canonical form can be larger. */
export function rewriteTuple(bytes: Uint8Array, bounds: TupleLimits): Uint8Array {
  output.reset();
  readFields(bytes, bounds, rewriteElement);
  checkTupleSize(output.position, bounds);
  return output.finish();
}

function rewriteContent(reader: Reader, depth: number): void {
  readOnlyKind(reader, depth, rewriteKind);
}

function rewriteKind(reader: Reader, tag: number, depth: number): void {
  if (tag === StoredTag.LIST) rewriteField(tag, reader, depth + 1, rewriteList);
  else if (tag === StoredTag.RECORD) rewriteField(tag, reader, depth + 1, rewriteRecord);
  else writeValue(output, readKind(reader, tag, depth));
}

/** Rewrites a field that has a length. `nested` limits the depth of the recursion. */
function rewriteField(
  tag: number,
  reader: Reader,
  depth: number,
  rewrite: typeof rewriteContent,
): void {
  output.byte(tag);
  const mark = output.open();
  nested(reader, depth, rewrite);
  output.close(mark);
}

function rewriteElement(reader: Reader, depth: number): void {
  rewriteField(ELEMENT_TAG, reader, depth, rewriteContent);
}

function rewriteList(reader: Reader, depth: number): void {
  for (let index = 0; reader.position < reader.end; index += 1) {
    if (reader.tag() !== ELEMENT_TAG) throw reject('UNKNOWN_FIELD', 'list has an unknown field');
    try {
      rewriteElement(reader, depth);
    } catch (error) {
      throw within(error, `.list_value.values[${index}]`);
    }
  }
}

function rewriteRecord(reader: Reader, depth: number): void {
  const start = output.position;
  const entries: number[] = [];
  while (reader.position < reader.end) {
    if (reader.tag() !== ELEMENT_TAG) throw reject('UNKNOWN_FIELD', 'record has an unknown field');
    entries.push(output.position);
    rewriteField(ELEMENT_TAG, reader, depth, rewriteEntry);
  }
  if (entries.length < 2) return;
  // Append the entries again in their order, and then move them over the unsorted ones.
  const end = output.position;
  appendSorted(entries, 0);
  output.bytes.copyWithin(start, end, output.position);
  output.position = end;
}

/** Protobuf allows key and value in either order, and an empty key can be missing. */
function rewriteEntry(reader: Reader, depth: number): void {
  let keyStart = 0;
  let keyEnd = 0;
  let value = 0;
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === KEY_TAG && keyEnd === 0) {
      keyStart = reader.advance(reader.length());
      keyEnd = reader.position;
    } else if (tag === VALUE_TAG && value === 0) {
      value = reader.position;
      reader.skip(tag);
    } else throw rejectEntryField(tag);
  }
  if (!isUtf8(reader.bytes, keyStart, keyEnd))
    throw reject('VALUE_INVALID', 'string is not well-formed UTF-8');
  output.byte(KEY_TAG);
  output.uint32(keyEnd - keyStart);
  append(reader.bytes, keyStart, keyEnd);
  try {
    if (value === 0) throw reject('VALUE_INVALID', 'value has no kind');
    reader.position = value;
    rewriteField(VALUE_TAG, reader, depth, rewriteContent);
    reader.position = reader.end;
  } catch (error) {
    throw within(error, placeOfKey(readUtf8(reader.bytes, keyStart, keyEnd) ?? ''));
  }
}

/**
 * Appends the entries at these offsets, sorted by key. Their keys share the first `shared` bytes. This is a radix
 * sort, whose time is linear. A recursion n deep needs n²/2 bytes of keys, so it stays below 3,000.
 */
function appendSorted(entries: number[], shared: number): void {
  if (entries.length <= comparedKeysMax) {
    insertionSort(entries);
    for (const entry of entries) append(output.bytes, entry, fieldEnd(entry));
    return;
  }
  const first = entries[0] as number;
  let at = shared;
  for (; entries.every((entry) => keyByte(entry, at) === keyByte(first, at)); at += 1)
    if (keyByte(first, at) === 0) throw rejectDuplicate(first);
  const buckets: (number[] | undefined)[] = new Array(257);
  for (const entry of entries) {
    const byte = keyByte(entry, at);
    buckets[byte] ??= [];
    buckets[byte].push(entry);
  }
  for (const bucket of buckets) if (bucket !== undefined) appendSorted(bucket, at + 1);
}

/** For a few entries, this is several times faster than `Array.sort`. */
function insertionSort(entries: number[]): void {
  for (let next = 1; next < entries.length; next += 1) {
    const entry = entries[next] as number;
    let at = next;
    for (; at > 0 && isBefore(entry, entries[at - 1] as number); at -= 1)
      entries[at] = entries[at - 1] as number;
    entries[at] = entry;
  }
}

function isBefore(entry: number, other: number): boolean {
  const { bytes } = output;
  const a = contentStart(bytes, entry);
  const b = contentStart(bytes, other);
  const order = compareBytes(
    bytes,
    contentStart(bytes, a),
    fieldEnd(a),
    bytes,
    contentStart(bytes, b),
    fieldEnd(b),
  );
  if (order === 0) throw rejectDuplicate(entry);
  return order < 0;
}

/** 1 plus a byte of an entry's key, or 0 beyond its end. */
function keyByte(entry: number, at: number): number {
  const { bytes } = output;
  const key = contentStart(bytes, entry);
  return at < lengthAt(bytes, key + 1) ? 1 + byteAt(bytes, contentStart(bytes, key) + at) : 0;
}

function rejectDuplicate(entry: number): unknown {
  const key = new Reader(output.bytes, contentStart(output.bytes, entry) + 1).string();
  return within(reject('VALUE_INVALID', 'duplicate key'), placeOfKey(key));
}

function fieldEnd(start: number): number {
  return contentStart(output.bytes, start) + lengthAt(output.bytes, start + 1);
}

function append(bytes: Uint8Array, start: number, end: number): void {
  output.reserve(end - start);
  copyBytes(output.bytes, output.position, bytes, start, end);
  output.position += end - start;
}
