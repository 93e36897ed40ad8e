/** Groups the templates of waiters into shared things, and compares those with templates and tuples. */

import type { Meter } from '@tuplet/proto';
import {
  allMatchers,
  type CompiledMatcher,
  type CompiledPattern,
  decodeValue,
  type FieldOffsets,
  fixedValue,
  matchValue,
  Reader,
  type Template,
  WireType,
  Writer,
} from '@tuplet/proto';
import { type ByteString, toByteString } from '../../../schema/fields.ts';
import type { ListedQueue, NearestTuple } from '../../../schema/gen/coordination.ts';
import { boundedSide } from '../wait-queue/thresholds.ts';

/** The tag of `alternatives` in a Template message, and of `matchers` in a Pattern. */
const listTag = (1 << 3) | WireType.LENGTH;
/** The tags of `rest` and `pad` in a Pattern. */
const [restTag, padTag] = [0x10, 0x18];
/** An encoded Matcher that accepts every value. */
const anyMatcher = Uint8Array.of(listTag, 0);
/** What a field that differs adds to the distance of a tuple. Dissimilar values add up to as much again. */
const fieldDistance = 100;
/** Longer values count as dissimilar, in bytes. */
const comparedValueBytesMax = 128;

const writer = new Writer(1_024);

/** The encoded template of the thing that a waiter wants: `withoutBounds` for bytes. */
export function thingOf(template: Template): ByteString {
  return toByteString(relaxed(template, (matcher) => boundedSide(matcher) !== undefined));
}

/** Encodes a template in which some matchers accept every value. Of a union, it drops the preference. */
export function relaxed(
  template: Template,
  isRelaxed: (matcher: CompiledMatcher, field: number) => boolean,
): Uint8Array {
  const reader = new Reader(template.bytes, template.start, template.end);
  writer.reset();
  for (let alternative = 0; reader.position < reader.end; ) {
    const pattern = reader.tag() === listTag ? template.alternatives[alternative++] : undefined;
    if (pattern === undefined) {
      reader.lanes();
      continue;
    }
    const matchers = allMatchers(pattern);
    const fields = new Reader(reader.lengthDelimited());
    writer.byte(listTag);
    const mark = writer.open();
    for (let field = 0; fields.position < fields.end; ) {
      const tag = fields.tag();
      if (tag === listTag) {
        const [bytes, matcher] = [fields.lengthDelimited(), matchers[field]];
        writer.byte(listTag);
        writer.lengthDelimited(matcher && isRelaxed(matcher, field) ? anyMatcher : bytes);
        field += 1;
      } else fields.uint32();
    }
    // With `pad`, a relaxed last field would accept a tuple that lacks it.
    if (pattern.rest) {
      writer.byte(pattern.padded.length > 0 ? padTag : restTag);
      writer.byte(1);
    }
    writer.close(mark);
  }
  return writer.finish();
}

/** The order of a listing. Many workflows can each wait for a tuple of their own, and must not hide the records. */
export function compareQueues(one: Sortable, other: Sortable): number {
  const byKind = Number(one.takes) - Number(other.takes);
  return byKind || other.waiting - one.waiting || one.sinceMs - other.sinceMs;
}

type Sortable = Pick<ListedQueue, 'takes' | 'waiting' | 'sinceMs'>;

/** How far a tuple is from matching a pattern. `offsets` must have its fields. */
export function differenceOf(
  pattern: CompiledPattern,
  tuple: Uint8Array,
  offsets: FieldOffsets,
  meter: Meter,
): Omit<NearestTuple, 'tuple'> {
  const { arity } = offsets;
  const fields: number[] = [];
  let distance = 0;
  for (const [field, matcher] of allMatchers(pattern).slice(0, arity).entries()) {
    const [start, end] = [offsets.start(field), offsets.end(field)];
    if (matchValue(matcher, tuple, start, end, meter)) continue;
    const wanted = fixedValue(matcher);
    const text = wanted && plainText(wanted.bytes.subarray(wanted.start, wanted.end));
    fields.push(field);
    distance += 2 * fieldDistance - similarity(text ?? '', plainText(tuple.subarray(start, end)));
  }
  const { length } = pattern.matchers;
  if (arity === length || (pattern.rest && arity > length)) return { fields, distance };
  return { fields: [...fields, Math.min(arity, length)], distance: distance + fieldDistance };
}

/** Ignores what typing errors change: the case, spaces at the ends, and whether a number is a text. */
function plainText(stored: Uint8Array): string {
  const value = stored.length > comparedValueBytesMax ? null : decodeValue(stored);
  return typeof value === 'object' ? '' : String(value).trim().toLowerCase();
}

/** The share of the common beginning and end of two texts, from 0 to `fieldDistance`. */
function similarity(one: string, other: string): number {
  const shorter = Math.min(one.length, other.length);
  let [before, after] = [0, 0];
  while (before < shorter && one[before] === other[before]) before += 1;
  while (before + after < shorter && one.at(-1 - after) === other.at(-1 - after)) after += 1;
  return Math.floor((fieldDistance * (before + after)) / Math.max(1, one.length, other.length));
}
