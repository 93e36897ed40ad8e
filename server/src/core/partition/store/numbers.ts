/** Reads the numbers in stored tuples. */

import {
  FieldOffsets,
  type FieldPath,
  locate,
  located,
  type Meter,
  numberAt,
  StoredTag,
} from '@tuplet/proto';
import type { Row } from './rows.ts';
import type { TupleStore } from './tuple-store.ts';

const offsets = new FieldOffsets();

/** The number at a path of a tuple. Undefined if there is another value, or none. */
export function numberIn(
  tuples: TupleStore,
  row: Row,
  path: FieldPath,
): number | bigint | undefined {
  const summand = summandIn(tuples, row, path);
  return summand === 'other' ? undefined : summand;
}

/** What a sum finds at a path. Undefined: null, or nothing. */
export type Summand = number | bigint | 'other' | undefined;

export function summandIn(tuples: TupleStore, row: Row, path: FieldPath): Summand {
  return summandInScanned(tuples.scanWith(row, [path], offsets), offsets, path, tuples.comparisons);
}

export function summandInScanned(
  bytes: Uint8Array,
  scanned: FieldOffsets,
  path: FieldPath,
  meter: Meter,
): Summand {
  if (!locate(path, bytes, scanned, meter)) return undefined;
  const kind = bytes[located.start];
  if (kind === StoredTag.NULL) return undefined;
  return kind === StoredTag.INT || kind === StoredTag.FLOAT
    ? numberAt(bytes, located.start)
    : 'other';
}
