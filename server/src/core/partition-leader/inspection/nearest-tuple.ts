/** Measures how similar a tuple is to a template, so that operators see the nearest one if nothing matches. */
import {
  allMatchers,
  type CompiledPattern,
  decodeValue,
  type FieldOffsets,
  fixedValue,
  type Meter,
  matchValue,
} from '@tuplet/proto';
import type { NearestTuple } from '../../../schema/gen/coordination.ts';

/** What a field that differs adds to the distance of a tuple. Dissimilar values add up to as much again. */
const fieldDistance = 100;

/** Longer values count as dissimilar, in bytes. */
const comparedValueBytesMax = 128;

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
