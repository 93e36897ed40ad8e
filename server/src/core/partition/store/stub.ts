/**
 * The stub of a tuple that is in a file: the tuple without its large values, which is enough to
 * compare it with most templates.
 *
 * A stub is encoded like a tuple. A value that is not complete has its kind and its original
 * length, but the length ends with a superfluous zero byte, which no canonical value has. A list or
 * record then has the stubs of all its elements, or nothing.
 */

import {
  type CompiledMatcher,
  type CompiledPattern,
  compareBytes,
  contentStart,
  damagedText,
  encodeTuple,
  FieldOffsets,
  lengthAt,
  type Meter,
  matchValue,
  reservedTagOf,
  StoredTag,
  type Template,
  Writer,
} from '@tuplet/proto';
import { tagBytesMax } from '../../../base/limits.ts';

/** Values up to this size stay complete, in bytes. Enough for ids, names and addresses. */
const valueBytesMax = 64;
/** If a stub would be too large, only values up to this size stay complete: all numbers. */
const tinyBytesMax = 11;
/** Maximum size of the stub of a list or record that is a field, in bytes. */
const fieldBytesMax = 320;
/** The same with only tiny values. Enough for a record with about 30 keys. */
const tinyFieldBytesMax = 640;
/** The same inside another list or record, so that it leaves room for its neighbours. */
const nestedBytesMax = 160;
/** No stub is larger, in bytes. 64 tiny values and a tag always fit. */
export const stubBytesMax = 960;

/** The tag before a field, an element and an entry. */
const elementTag = 0x0a;
const writer = new Writer(1_024);
const offsets = new FieldOffsets();

/** Returns the stub of a canonical tuple. It is valid until the next call. */
export function stubOf(tuple: Uint8Array): Uint8Array {
  offsets.scan(tuple);
  if (!writeFields(tuple, valueBytesMax, fieldBytesMax)) {
    writeFields(tuple, valueBytesMax, tinyFieldBytesMax, tinyBytesMax);
    if (writer.position > stubBytesMax) writeFields(tuple, tinyBytesMax, 0);
  }
  return writer.view();
}

/** Returns whether the stub is small enough, and has the keys of each field that is a record. */
function writeFields(
  tuple: Uint8Array,
  wholeMax: number,
  partMax: number,
  nestedWholeMax: number = wholeMax,
): boolean {
  writer.reset();
  let hasKeys = true;
  for (let field = 0; field < offsets.arity; field += 1) {
    const start = offsets.start(field);
    const end = offsets.end(field);
    writer.byte(elementTag);
    const mark = writer.open();
    if (end - start <= (field === 0 ? tagBytesMax : wholeMax)) copy(tuple, start, end);
    else if (!writeValue(tuple, start, end, nestedWholeMax, partMax))
      hasKeys &&= tuple[start] !== StoredTag.RECORD;
    writer.close(mark);
  }
  return hasKeys && writer.position <= stubBytesMax;
}

/** Returns false if it has left out the whole content. */
function writeValue(
  bytes: Uint8Array,
  start: number,
  end: number,
  wholeMax: number,
  partMax: number,
): boolean {
  const kind = bytes[start];
  if (end - start <= wholeMax) {
    copy(bytes, start, end);
    return true;
  }
  const content = contentStart(bytes, start);
  copy(bytes, start, content - 1);
  writer.byte((bytes[content - 1] as number) | 0x80);
  writer.byte(0);
  if (kind !== StoredTag.LIST && kind !== StoredTag.RECORD) return false;
  const begin = writer.position;
  for (let at = content; at < end && writer.position - begin <= partMax;) {
    const element = contentStart(bytes, at);
    at = element + lengthAt(bytes, at + 1);
    writer.byte(elementTag);
    const mark = writer.open();
    if (kind === StoredTag.LIST) writeValue(bytes, element, at, wholeMax, nestedBytesMax);
    else {
      const keyEnd = endOf(bytes, element);
      // The key, and the tag of the value.
      copy(bytes, element, keyEnd + 1);
      const valueMark = writer.open();
      writeValue(bytes, contentStart(bytes, keyEnd), at, wholeMax, nestedBytesMax);
      writer.close(valueMark);
    }
    writer.close(mark);
  }
  if (writer.position - begin <= partMax) return true;
  writer.position = begin;
  return false;
}

function copy(bytes: Uint8Array, start: number, end: number): void {
  for (let at = start; at < end; at += 1) writer.byte(bytes[at] as number);
}

/** The end of an element, entry or key, whose tag is at `at`. */
function endOf(bytes: Uint8Array, at: number): number {
  return contentStart(bytes, at) + lengthAt(bytes, at + 1);
}

/** Whether the value at `start` of a stub is the same as in its tuple. */
export function isComplete(stub: Uint8Array, start: number): boolean {
  // Only kinds from strings on have a length.
  if ((stub[start] as number) < StoredTag.STRING) return true;
  const content = contentStart(stub, start);
  return content === start + 2 || stub[content - 1] !== 0;
}

const damagedField = encodeTuple([damagedText]);

/**
 * Returns a tuple that takes the place of one whose file is damaged. It has the complete fields of the
 * stub, and the text `tuplet/damaged` for each other field.
 */
export function placeholderOf(stub: Uint8Array): Uint8Array {
  const fields = new FieldOffsets().scan(stub);
  const parts: number[] = [];
  for (let field = 0, from = 0; field < fields.arity; from = fields.end(field), field += 1) {
    const isKnown = isComplete(stub, fields.start(field));
    parts.push(...(isKnown ? stub.subarray(from, fields.end(field)) : damagedField));
  }
  return Uint8Array.from(parts);
}

/** Whether a template matches. Undefined if only the whole tuple can tell. */
type StubMatch = boolean | undefined;

/** Compares a template with the stub whose fields are in `fields`. */
export function matchStub(
  { alternatives }: Template,
  stub: Uint8Array,
  fields: FieldOffsets,
  meter: Meter,
): StubMatch {
  let verdict: StubMatch = false;
  for (const pattern of alternatives) {
    const one = matchFields(pattern, stub, fields, meter);
    if (one === true) return true;
    if (one === undefined) verdict = undefined;
  }
  return verdict;
}

function matchFields(
  { matchers, padded, rest }: CompiledPattern,
  stub: Uint8Array,
  fields: FieldOffsets,
  meter: Meter,
): StubMatch {
  if (fields.arity < matchers.length || (!rest && fields.arity > matchers.length)) return false;
  const kind = matchers[0]?.kind;
  if (kind !== 'actual' && kind !== 'any-of' && reservedTagOf(stub, fields) !== undefined)
    return false;
  let verdict: StubMatch = true;
  for (let at = 0; at < fields.arity && verdict !== false; at += 1) {
    const matcher = matchers[at] ?? padded[at - matchers.length];
    if (matcher === undefined) break;
    verdict = both(verdict, matchPart(matcher, stub, fields.start(at), fields.end(at), meter));
  }
  return verdict;
}

function both(one: StubMatch, other: StubMatch): StubMatch {
  return one === false || other === false ? false : one && other;
}

function matchPart(
  matcher: CompiledMatcher,
  stub: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): StubMatch {
  if (isComplete(stub, start)) return matchValue(matcher, stub, start, end, meter);
  const kind = stub[start];
  const content = contentStart(stub, start);
  switch (matcher.kind) {
    case 'any':
    case 'formal':
    case 'number-range':
      return matchValue(matcher, stub, start, end, meter);
    case 'actual': {
      if (matcher.bytes[matcher.start] !== kind) return false;
      // Equal lists and records can differ in length, because 1 equals 1.0.
      if (kind === StoredTag.LIST || kind === StoredTag.RECORD) return undefined;
      const isAsLong = lengthAt(matcher.bytes, matcher.start + 1) === lengthAt(stub, start + 1);
      return isAsLong ? undefined : false;
    }
    case 'octet-range':
    case 'prefix':
      return matcher.tag === kind ? undefined : false;
    case 'any-of':
      return undefined;
    case 'negation': {
      const verdict = matchPart(matcher.matcher, stub, start, end, meter);
      return verdict === undefined ? undefined : !verdict;
    }
    case 'list':
    case 'list-of':
      if (kind !== StoredTag.LIST) return false;
      return content === end ? undefined : matchElements(matcher, stub, content, end, meter);
    case 'contains':
      return kind === StoredTag.LIST ? undefined : false;
    case 'record':
      if (kind !== StoredTag.RECORD) return false;
      return content === end ? undefined : matchEntries(matcher, stub, content, end, meter);
  }
}

function matchElements(
  list: Extract<CompiledMatcher, { readonly kind: 'list' | 'list-of' }>,
  stub: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): StubMatch {
  let verdict: StubMatch = true;
  let count = 0;
  for (let at = start; at < end; at = endOf(stub, at), count += 1) {
    const matcher = list.kind === 'list' ? list.pattern.matchers[count] : list.matcher;
    if (matcher === undefined) return list.kind === 'list' && list.pattern.rest && verdict;
    const element = contentStart(stub, at);
    verdict = both(verdict, matchPart(matcher, stub, element, endOf(stub, at), meter));
  }
  return list.kind === 'list' && count < list.pattern.matchers.length ? false : verdict;
}

/** Both sides are sorted by key. */
function matchEntries(
  { entries }: Extract<CompiledMatcher, { readonly kind: 'record' }>,
  stub: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): StubMatch {
  let verdict: StubMatch = true;
  let count = 0;
  for (let at = start; at < end; at = endOf(stub, at)) {
    const wanted = entries[count];
    if (wanted === undefined) break;
    const { bytes, start: from, end: to } = wanted.key;
    const key = contentStart(stub, at);
    const keyEnd = endOf(stub, key);
    if (compareBytes(stub, contentStart(stub, key), keyEnd, bytes, from, to) !== 0) continue;
    const value = contentStart(stub, keyEnd);
    verdict = both(verdict, matchPart(wanted.matcher, stub, value, endOf(stub, at), meter));
    count += 1;
  }
  return count === entries.length && verdict;
}
