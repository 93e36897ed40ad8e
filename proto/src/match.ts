/** Compares values with templates and with each other, and counts how much was compared. */
import { byteAt, compareBytes, equalBytes, type Run, startsWithBytes } from './bytes.ts';
import { encodeValue } from './encode.ts';
import { writeKey } from './key.ts';
import { countBytes, type Meter, noMeter } from './meter.ts';
import {
  contentStart,
  type FieldOffsets,
  instant,
  lengthAt,
  numberAt,
  readInstant,
  StoredTag,
} from './stored.ts';
import type { CompiledEntry, CompiledMatcher, CompiledPattern, Template } from './template.ts';
import { Kind } from './value.ts';
import { varintSize, Writer } from './wire.ts';

/** An element of a list, or an entry of a record, costs as much as reading this many bytes. */
const elementBytes = 32;

/**
 * True if a template matches a canonical tuple whose fields are in `offsets`. Reads only the fields
 * that the template restricts. Reads each value at most `template.passes` times, even inside lists
 * and records.
 */
export function matchTuple(
  template: Template,
  tuple: Uint8Array,
  offsets: FieldOffsets,
  meter: Meter,
): boolean {
  return missedBy(template, tuple, offsets, meter) === MATCHES;
}

/**
 * Like `matchTuple`, but begins with the alternative `from`, and can stop after each one: when
 * `meter.bytes` has reached `end`. Returns `MATCHES`, or the number of alternatives that do not match.
 */
export function missedBy(
  { alternatives }: Template,
  tuple: Uint8Array,
  offsets: FieldOffsets,
  meter: Meter,
  from = 0,
  end: number = Number.POSITIVE_INFINITY,
): number {
  let missed = from;
  do {
    if (matchPattern(alternatives[missed] as CompiledPattern, tuple, offsets, meter))
      return MATCHES;
    missed += 1;
  } while (missed < alternatives.length && meter.bytes < end);
  return missed;
}

/** The tag of schedules (semantics 11). */
export const scheduleTag = 'tuplet/schedule';
/** The tag of the events of named readers (semantics 12). */
export const eventTag = 'tuplet/event';
const storedScheduleTag = encodeValue(scheduleTag);
const storedEventTag = encodeValue(eventTag);

/** Stands for each large field of a tuple whose file is damaged (semantics 4.31). */
export const damagedText = 'tuplet/damaged';

/** Result of `missedBy` for a match. */
export const MATCHES = -1;

function matchPattern(
  pattern: CompiledPattern,
  tuple: Uint8Array,
  offsets: FieldOffsets,
  meter: Meter,
): boolean {
  const { matchers, padded } = pattern;
  const { arity } = offsets;
  if (arity !== matchers.length && (!pattern.rest || arity < matchers.length)) return false;
  for (let i = 0; i < matchers.length; i += 1) {
    const matcher = matchers[i] as CompiledMatcher;
    if (!matchValue(matcher, tuple, offsets.start(i), offsets.end(i), meter)) return false;
  }
  for (let i = 0, at = matchers.length; i < padded.length && at < arity; i += 1, at += 1) {
    const matcher = padded[i] as CompiledMatcher;
    if (!matchValue(matcher, tuple, offsets.start(at), offsets.end(at), meter)) return false;
  }
  const kind = matchers[0]?.kind;
  if (kind === 'actual' || kind === 'any-of') return true;
  return reservedTagOf(tuple, offsets) === undefined;
}

/**
 * The tag of a canonical tuple whose fields are in `offsets`, if it belongs to the servers. Only templates
 * that name such a tag match it, so that a take of any tuple does not remove a schedule or an event.
 */
export function reservedTagOf(
  tuple: Uint8Array,
  offsets: FieldOffsets,
): typeof scheduleTag | typeof eventTag | undefined {
  if (hasTag(tuple, offsets, storedScheduleTag)) return scheduleTag;
  return hasTag(tuple, offsets, storedEventTag) ? eventTag : undefined;
}

function hasTag(tuple: Uint8Array, offsets: FieldOffsets, tag: Uint8Array): boolean {
  const start = offsets.start(0);
  const end = offsets.end(0);
  return end - start === tag.length && startsWithBytes(tuple, start, end, tag, 0, tag.length);
}

/** True if a matcher matches the canonical stored value in `start` to `end`. */
export function matchValue(
  matcher: CompiledMatcher,
  bytes: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): boolean {
  switch (matcher.kind) {
    case 'any':
      return true;
    case 'actual':
      countBytes(meter, Math.min(end - start, matcher.end - matcher.start));
      return equalStored(matcher.bytes, matcher.start, matcher.end, bytes, start, end);
    case 'formal':
      return isOfKind(matcher.formal, byteAt(bytes, start));
    case 'number-range':
      return matchNumberRange(matcher, bytes, start);
    case 'octet-range':
      return matchOctetRange(matcher, bytes, start, end, meter);
    case 'prefix': {
      if (byteAt(bytes, start) !== matcher.tag) return false;
      const { prefix } = matcher;
      const content = contentStart(bytes, start);
      countBytes(meter, Math.min(end - content, prefix.end - prefix.start));
      return startsWithBytes(bytes, content, end, prefix.bytes, prefix.start, prefix.end);
    }
    case 'any-of':
      return findKey(matcher.keys, bytes, start, end, meter) >= 0;
    case 'negation':
      return !matchValue(matcher.matcher, bytes, start, end, meter);
    case 'list':
      return (
        byteAt(bytes, start) === StoredTag.LIST &&
        matchList(matcher.pattern, bytes, start, end, meter)
      );
    case 'list-of':
      return (
        byteAt(bytes, start) === StoredTag.LIST &&
        matchEach(matcher.matcher, bytes, start, end, meter)
      );
    case 'contains':
      return (
        byteAt(bytes, start) === StoredTag.LIST && matchContains(matcher, bytes, start, end, meter)
      );
    case 'record':
      return (
        byteAt(bytes, start) === StoredTag.RECORD &&
        matchRecord(matcher.entries, bytes, start, end, meter)
      );
  }
}

const storedNull = encodeValue(null);

export function matchesNull(matcher: CompiledMatcher): boolean {
  return matchValue(matcher, storedNull, 0, storedNull.length, noMeter);
}

/** Whether a stored value with this `StoredTag` has a kind. */
export function isOfKind(kind: Kind, tag: number): boolean {
  if (kind === Kind.NUMBER) return tag === StoredTag.INT || tag === StoredTag.FLOAT;
  return tagOfKind[kind] === tag;
}

const tagOfKind = {
  [Kind.NULL]: StoredTag.NULL,
  [Kind.BOOL]: StoredTag.BOOL,
  [Kind.INT]: StoredTag.INT,
  [Kind.FLOAT]: StoredTag.FLOAT,
  [Kind.STRING]: StoredTag.STRING,
  [Kind.BYTES]: StoredTag.BYTES,
  [Kind.TIMESTAMP]: StoredTag.TIMESTAMP,
  [Kind.LIST]: StoredTag.LIST,
  [Kind.RECORD]: StoredTag.RECORD,
} as const;

type NumberRange = Extract<CompiledMatcher, { readonly kind: 'number-range' }>;
type OctetRange = Extract<CompiledMatcher, { readonly kind: 'octet-range' }>;

/** NaN is in no range, because every comparison with it is false. */
function matchNumberRange(range: NumberRange, bytes: Uint8Array, start: number): boolean {
  if (!isOfKind(range.family, byteAt(bytes, start))) return false;
  const value = numberAt(bytes, start);
  const isAbove = range.lowerExclusive ? value > range.lower : value >= range.lower;
  return isAbove && (range.upperExclusive ? value < range.upper : value <= range.upper);
}

function matchOctetRange(
  range: OctetRange,
  bytes: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): boolean {
  if (byteAt(bytes, start) !== range.tag) return false;
  if (range.lower !== null) {
    const order = compareContent(range.tag, bytes, start, end, range.lower, meter);
    if (order < 0 || (order === 0 && range.lowerExclusive)) return false;
  }
  if (range.upper === null) return true;
  const order = compareContent(range.tag, bytes, start, end, range.upper, meter);
  return order < 0 || (order === 0 && !range.upperExclusive);
}

/** Compares a value with a bound of the same kind. */
function compareContent(
  tag: number,
  bytes: Uint8Array,
  start: number,
  end: number,
  bound: Run,
  meter: Meter,
): number {
  if (tag === StoredTag.TIMESTAMP) {
    readInstant(bytes, start, end);
    const { seconds, nanos } = instant;
    readInstant(bound.bytes, bound.start, bound.end);
    return seconds - instant.seconds || nanos - instant.nanos;
  }
  const content = contentStart(bytes, start);
  const boundContent = contentStart(bound.bytes, bound.start);
  countBytes(meter, Math.min(end - content, bound.end - boundContent));
  return compareBytes(bytes, content, end, bound.bytes, boundContent, bound.end);
}

const shared = new Writer(1_024);

/** Returns the position of the value's key among the sorted keys, or -1. */
function findKey(
  keys: readonly Uint8Array[],
  bytes: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): number {
  shared.reset();
  writeKey(shared, bytes, start, end);
  // The search compares up to eight keys.
  meter.add(shared.position * 8);
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const key = keys[middle] as Uint8Array;
    const order = compareBytes(key, 0, key.length, shared.bytes, 0, shared.position);
    if (order === 0) return middle;
    if (order < 0) low = middle + 1;
    else high = middle;
  }
  return -1;
}

/** `limits.matcherDepthMax` bounds the recursion, here and in the functions below. */
function matchList(
  pattern: CompiledPattern,
  bytes: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): boolean {
  const { matchers } = pattern;
  let at = contentStart(bytes, start);
  for (let i = 0; i < matchers.length; i += 1) {
    if (at >= end) return false;
    meter.add(elementBytes);
    const size = lengthAt(bytes, at + 1);
    const element = at + 1 + varintSize(size);
    at = element + size;
    if (!matchValue(matchers[i] as CompiledMatcher, bytes, element, at, meter)) return false;
  }
  return pattern.rest || at === end;
}

/** True if the matcher matches every element of a list. */
function matchEach(
  matcher: CompiledMatcher,
  bytes: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): boolean {
  let at = contentStart(bytes, start);
  while (at < end) {
    meter.add(elementBytes);
    const size = lengthAt(bytes, at + 1);
    const element = at + 1 + varintSize(size);
    at = element + size;
    if (!matchValue(matcher, bytes, element, at, meter)) return false;
  }
  return true;
}

/** One pass over the list finds all actual values. Each other matcher needs its own. */
function matchContains(
  { keys, others }: Extract<CompiledMatcher, { readonly kind: 'contains' }>,
  bytes: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): boolean {
  const found = new Set<number>();
  const completesKeys = (from: number, to: number): boolean => {
    const position = findKey(keys, bytes, from, to, meter);
    return position >= 0 && found.add(position).size === keys.length;
  };
  if (keys.length > 0 && !someElement(bytes, start, end, meter, completesKeys)) return false;
  return others.every((each) =>
    someElement(bytes, start, end, meter, (from, to) => matchValue(each, bytes, from, to, meter)),
  );
}

/** True if the test accepts the start and end of some element of a list. */
function someElement(
  bytes: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
  test: (start: number, end: number) => boolean,
): boolean {
  let at = contentStart(bytes, start);
  while (at < end) {
    meter.add(elementBytes);
    const size = lengthAt(bytes, at + 1);
    const element = at + 1 + varintSize(size);
    at = element + size;
    if (test(element, at)) return true;
  }
  return false;
}

/** Both sides are sorted by key, so one pass is enough. */
function matchRecord(
  entries: readonly CompiledEntry[],
  bytes: Uint8Array,
  start: number,
  end: number,
  meter: Meter,
): boolean {
  let at = contentStart(bytes, start);
  let next = 0;
  while (next < entries.length && at < end) {
    const { key, matcher } = entries[next] as CompiledEntry;
    meter.add(elementBytes);
    const size = lengthAt(bytes, at + 1);
    const entry = at + 1 + varintSize(size);
    at = entry + size;
    const keySize = lengthAt(bytes, entry + 1);
    const keyStart = entry + 1 + varintSize(keySize);
    const keyEnd = keyStart + keySize;
    const order = compareBytes(bytes, keyStart, keyEnd, key.bytes, key.start, key.end);
    if (order > 0) return false;
    if (order < 0) continue;
    const value = keyEnd + 1 + varintSize(lengthAt(bytes, keyEnd + 1));
    if (!matchValue(matcher, bytes, value, at, meter)) return false;
    next += 1;
  }
  return next === entries.length;
}

/**
 * True if two numbers have the same mathematical value, whichever type they have. NaN equals NaN.
 */
function sameNumber(a: number | bigint, b: number | bigint): boolean {
  if (a <= b) return a >= b;
  return Number.isNaN(a) && Number.isNaN(b);
}

/**
 * Compares two canonical stored values (semantics §1) without decoding them. For most kinds, equal
 * values have equal bytes. Numbers are compared by value, also inside lists and records.
 * `limits.valueDepthMax` bounds the recursion.
 */
export function equalStored(
  a: Uint8Array,
  aStart: number,
  aEnd: number,
  b: Uint8Array,
  bStart: number,
  bEnd: number,
): boolean {
  const kind = byteAt(a, aStart);
  const isContainer = kind === StoredTag.LIST || kind === StoredTag.RECORD;
  // For a container, this would compare the same bytes again at each level of nesting.
  if (!isContainer && equalBytes(a, aStart, aEnd, b, bStart, bEnd)) return true;
  const other = byteAt(b, bStart);
  if (kind === StoredTag.INT || kind === StoredTag.FLOAT) {
    if (other !== StoredTag.INT && other !== StoredTag.FLOAT) return false;
    if (kind === StoredTag.INT && other === StoredTag.INT) return false;
    return sameNumber(numberAt(a, aStart), numberAt(b, bStart));
  }
  if (kind !== other || !isContainer) return false;
  const aContent = contentStart(a, aStart);
  const bContent = contentStart(b, bStart);
  const equal = kind === StoredTag.LIST ? equalStored : equalEntries;
  return equalRuns(a, aContent, aEnd, b, bContent, bEnd, equal);
}

type Equal = typeof equalStored;

/** Compares two sequences of elements or entries. */
function equalRuns(
  a: Uint8Array,
  aStart: number,
  aEnd: number,
  b: Uint8Array,
  bStart: number,
  bEnd: number,
  equal: Equal,
): boolean {
  let aAt = aStart;
  let bAt = bStart;
  while (aAt < aEnd && bAt < bEnd) {
    const aSize = lengthAt(a, aAt + 1);
    const bSize = lengthAt(b, bAt + 1);
    const aItem = aAt + 1 + varintSize(aSize);
    const bItem = bAt + 1 + varintSize(bSize);
    aAt = aItem + aSize;
    bAt = bItem + bSize;
    if (!equal(a, aItem, aAt, b, bItem, bAt)) return false;
  }
  return aAt === aEnd && bAt === bEnd;
}

/** Compares one entry of two records: same key, equal values. */
function equalEntries(
  a: Uint8Array,
  aStart: number,
  aEnd: number,
  b: Uint8Array,
  bStart: number,
  bEnd: number,
): boolean {
  const aKeySize = lengthAt(a, aStart + 1);
  const bKeySize = lengthAt(b, bStart + 1);
  const aKey = aStart + 1 + varintSize(aKeySize);
  const bKey = bStart + 1 + varintSize(bKeySize);
  const aKeyEnd = aKey + aKeySize;
  const bKeyEnd = bKey + bKeySize;
  if (!equalBytes(a, aKey, aKeyEnd, b, bKey, bKeyEnd)) return false;
  const aValue = aKeyEnd + 1 + varintSize(lengthAt(a, aKeyEnd + 1));
  const bValue = bKeyEnd + 1 + varintSize(lengthAt(b, bKeyEnd + 1));
  return equalStored(a, aValue, aEnd, b, bValue, bEnd);
}
