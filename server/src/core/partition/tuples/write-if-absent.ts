/**
 * Checks for write-if-absent and debouncing whether a matching tuple was written after the leader has
 * searched (semantics 3.17 and 3.35).
 */

import {
  FieldOffsets,
  MATCHES,
  matchValue,
  missedBy,
  StoredTag,
  type Template,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Absence } from '../../../schema/gen/log.ts';
import { noRow, type Row } from '../store/rows.ts';
import { isComplete } from '../store/stub.ts';
import { visitWork } from '../store/work-meter.ts';
import type { TupleParts } from './write.ts';

/**
 * Maximum size of what an entry compares with a template, in bytes. The most expensive template takes 50 ms
 * for it. Replicas must agree on this number and the next three, so they can only change with a new format.
 */
const comparedBytesMax = 4_194_304;
/** Each comparison with an alternative of the template counts as this many more bytes. */
const comparisonBytes = 8;
/** Lists and records count this many times, because they can contain many small values. */
export const nestedFactor = 8;
/**
 * If a field of at most this size differs, in bytes, the fields after it do not count. Otherwise large tuples
 * that have another tag would count.
 */
const smallBytesMax = 64;

const offsets = new FieldOffsets();

/**
 * Up to `max` matches in any state that the leader has not compared (semantics 3.17): they were written since
 * then, or an entry between may have changed them. Undefined if too much would have to be compared or replaced: then the
 * leader must search again.
 */
export function newMatches(
  {
    tuples,
    tupleCounter,
    timestampMs,
  }: Pick<TupleParts, 'tuples' | 'tupleCounter' | 'timestampMs'>,
  space: SpaceId,
  { template, since, changing }: Absence,
  max: number,
): readonly Row[] | undefined {
  const { rows } = tuples;
  let bytesLeft = comparedBytesMax;
  const isMatch = (row: Row): boolean => {
    bytesLeft -= visitWork;
    if (row === noRow || rows.space(row) !== space || bytesLeft < 0) return false;
    if (rows.isReady(row) && !rows.visible(row, timestampMs)) return false;
    // What is counted must not depend on whether this replica has the tuple in a file.
    const isSpilled = rows.stubBytes(row) > 0;
    if (isSpilled) {
      const bytes = bytesToCompare(template, tuples.scan(row, offsets), offsets);
      if (Number.isFinite(bytes)) {
        bytesLeft -= bytes;
        return bytesLeft >= 0 && tuples.matches(row, template);
      }
    }
    const chunk = isSpilled ? tuples.bytesOf(row) : tuples.scan(row, offsets);
    if (isSpilled) offsets.scan(chunk);
    bytesLeft -= bytesToCompare(template, chunk, offsets);
    return bytesLeft >= 0 && missedBy(template, chunk, offsets) === MATCHES;
  };
  const found: Row[] = [];
  const isEnough = (row: Row): boolean => {
    if (!isMatch(row)) return false;
    bytesLeft -= tuples.workOf(row);
    return found.push(row) === max;
  };
  for (let counter = since + 1; counter <= tupleCounter && bytesLeft >= 0; counter += 1)
    if (isEnough(tuples.rowOfCounter(counter))) return found;
  if (changing.some((id) => isEnough(tuples.rowOf(id)))) return found;
  return bytesLeft < 0 ? undefined : found;
}

/**
 * The size of the fields of a tuple that the alternatives of a template restrict, up to the first small one
 * that does not match. A field that can have any value, or any value of a kind, does not count. Infinity
 * if `tuple` is a stub that lacks one of these fields.
 */
function bytesToCompare(
  { alternatives }: Template,
  tuple: Uint8Array,
  { arity, starts, ends }: FieldOffsets,
): number {
  let bytes = 0;
  for (const { matchers } of alternatives) {
    bytes += comparisonBytes;
    for (const [at, matcher] of matchers.entries()) {
      if (at >= arity) break;
      if (matcher.kind === 'any' || matcher.kind === 'formal') continue;
      const start = starts[at] ?? 0;
      const end = ends[at] ?? 0;
      if (!isComplete(tuple, start)) return Number.POSITIVE_INFINITY;
      const isNested = tuple[start] === StoredTag.LIST || tuple[start] === StoredTag.RECORD;
      bytes += (end - start) * (isNested ? nestedFactor : 1);
      if (end - start <= smallBytesMax && !matchValue(matcher, tuple, start, end)) break;
    }
  }
  return bytes;
}
