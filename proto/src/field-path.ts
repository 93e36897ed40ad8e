/** Names a field of a tuple, or a value inside its records, and finds that value in stored bytes. */
import { compareBytes, equalBytes, type Run } from './bytes.ts';
import { KEY_END, writeKey } from './key.ts';
import { limits } from './limits.ts';
import { countBytes, type Meter, noMeter } from './meter.ts';
import { contentStart, type FieldOffsets, lengthAt, StoredTag } from './stored.ts';
import type { Writer } from './wire.ts';

/** A field, followed by keys of nested records. Its text is such as `3` or `4.address.city`. */
export interface FieldPath {
  /** For messages and the wire. Compare paths with `isSamePath`. */
  readonly text: string;
  /** The position of the field, from 0. */
  readonly field: number;
  /** The keys in UTF-8, from the outermost record on. */
  readonly keys: readonly Uint8Array[];
}

/** Maximum length of the text of a path, in characters. */
export const fieldPathLengthMax = 200;

/**
 * The name of a field is a JavaScript identifier. This is its regular expression, for the flag `u`. Replicas must
 * not decide by it, because versions of Node.js know different letters.
 */
export const fieldNamePattern: string = String.raw`[\p{ID_Start}_$][\p{ID_Continue}$\u200c\u200d]*`;

/** Skipping an entry of a record costs as much as comparing this many bytes. */
const entryBytes = 8;

const encoder = new TextEncoder();

/** Undefined if the text is no path. */
export function parseFieldPath(text: string): FieldPath | undefined {
  if (text.length > fieldPathLengthMax || !/^(0|[1-9]\d*)(\.[^.]+)*$/.test(text)) return undefined;
  const [field, ...keys] = text.split('.');
  if (Number(field) >= limits.arityMax) return undefined;
  return { text, field: Number(field), keys: keys.map((key) => encoder.encode(key)) };
}

/**
 * Replaces the name at the start of a path by its position: `address.city` becomes `4.city`. `names` are those of the
 * fields after the tag. Undefined if the name is unknown.
 */
export function positionalPath(names: readonly string[], text: string): string | undefined {
  const [first = ''] = text.split('.', 1);
  if (/^\d/.test(first)) return text;
  const position = names.indexOf(first) + 1;
  return position === 0 ? undefined : position + text.slice(first.length);
}

/** Whether two paths name the same value, or both are undefined. */
export function isSamePath(one: FieldPath | undefined, other: FieldPath | undefined): boolean {
  if (one === other || one === undefined || other === undefined) return one === other;
  if (one.field !== other.field || one.keys.length !== other.keys.length) return false;
  return one.keys.every((key, at) => {
    const its = other.keys[at] as Uint8Array;
    return equalBytes(key, 0, key.length, its, 0, its.length);
  });
}

/** The paths of whole fields, by position. */
export const fieldPaths: readonly FieldPath[] = Array.from(
  { length: limits.arityMax },
  (_, field) => ({
    text: String(field),
    field,
    keys: [],
  }),
);

/** The stored value that `locate` has found last. */
export const located: { start: number; end: number } = { start: 0, end: 0 };

/** Sets `located` to the value at a path of a canonical tuple. Returns false if the tuple has none. */
export function locate(
  { field, keys }: FieldPath,
  bytes: Uint8Array,
  offsets: FieldOffsets,
  meter: Meter,
): boolean {
  if (field >= offsets.arity) return false;
  located.start = offsets.start(field);
  located.end = offsets.end(field);
  return enterAll(keys, bytes, meter);
}

/** Like `locate`, but begins at a stored value. */
export function locateInside({ bytes, start, end }: Run, keys: FieldPath['keys']): boolean {
  located.start = start;
  located.end = end;
  return enterAll(keys, bytes, noMeter);
}

function enterAll(keys: FieldPath['keys'], bytes: Uint8Array, meter: Meter): boolean {
  for (let at = 0; at < keys.length; at += 1)
    if (!enter(keys[at] as Uint8Array, bytes, meter)) return false;
  return true;
}

/** Moves `located` from a record to the value of one of its keys. */
function enter(key: Uint8Array, bytes: Uint8Array, meter: Meter): boolean {
  if (bytes[located.start] !== StoredTag.RECORD) return false;
  for (let at = contentStart(bytes, located.start); at < located.end;) {
    meter.add(entryBytes);
    const entry = contentStart(bytes, at);
    at = entry + lengthAt(bytes, at + 1);
    const keyStart = contentStart(bytes, entry);
    const keyEnd = keyStart + lengthAt(bytes, entry + 1);
    if (compareBytes(bytes, keyStart, keyEnd, key, 0, key.length) !== 0) continue;
    located.start = contentStart(bytes, keyEnd);
    located.end = at;
    return true;
  }
  return false;
}

/** Writes the key encoding of the value at a path. If the tuple has none, writes a 0 and returns false. */
export function writePathKey(
  writer: Writer,
  path: FieldPath,
  bytes: Uint8Array,
  offsets: FieldOffsets,
  meter: Meter,
): boolean {
  const { position } = writer;
  const isThere = locate(path, bytes, offsets, meter);
  if (isThere) writeKey(writer, bytes, located.start, located.end);
  else writer.byte(KEY_END);
  countBytes(meter, writer.position - position);
  return isThere;
}
