/** Sorts tuples by a field, and then by age (semantics 3.39). Indexes, searches and routers share this. */

import {
  compareBytes,
  type FieldOffsets,
  keyOf,
  locate,
  located,
  type Meter,
  Writer,
  writeKey,
} from '@tuplet/proto';
import { sortKeyBytesMax } from '../../../base/limits.ts';
import type { Order, Position } from '../../../schema/gen/coordination.ts';

/** Finding a sort key costs as much as comparing this many bytes, in addition to its own (see `ComparisonMeter`). */
const sortKeyCostBytes = 96;

const writer = new Writer(1_024);
const nullKey = keyOf(null);
/** The key of each position in the order by age. */
export const noKey: Uint8Array = new Uint8Array(0);

/** The beginning of the key encoding of the value by which a tuple is sorted. */
export function sortKey(
  { field }: Order,
  bytes: Uint8Array,
  offsets: FieldOffsets,
  meter: Meter,
): Uint8Array {
  meter.add(sortKeyCostBytes);
  if (!locate(field, bytes, offsets, meter)) return nullKey;
  writer.reset();
  writeKey(writer, bytes, located.start, located.end);
  meter.add(writer.position);
  return writer.bytes.slice(0, Math.min(writer.position, sortKeyBytesMax));
}

/** Negative if `one` comes first. */
export function comparePositions(one: Position, other: Position, order: Order | undefined): number {
  const sign = compareBytes(one.key, 0, one.key.length, other.key, 0, other.key.length);
  return (order?.isDescending ? -sign : sign) || one.id - other.id;
}

/**
 * Abbreviates a key to a number that sorts in the same way: the kind of value, its first six bytes, and a bit
 * that says whether more follows. So two keys with the same even number are equal.
 */
export function abbreviate(key: Uint8Array): number {
  const kind = key[0] ?? 0;
  // Only false and true differ in the lower half of their first byte, and they have only one byte.
  let number = (kind >> 4) * 256 + (key[1] ?? kind & 1);
  for (let at = 2; at < 7; at += 1) number = number * 256 + (key[at] ?? 0);
  for (let at = 7; at < key.length; at += 1) if (key[at] !== 0) return 2 * number + 1;
  return 2 * number;
}
