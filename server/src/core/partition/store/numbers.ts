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
  return typeof summand === 'string' ? undefined : summand;
}

/** Why a tuple has no number at a path. `absent`: the field in which the path begins is null or missing. */
export const noNumbers = ['absent', 'null', 'lacks-key', 'other'] as const;
export type NoNumber = (typeof noNumbers)[number];

/** Like `numberIn`, but says why there is none. */
export function summandIn(
  tuples: TupleStore,
  row: Row,
  path: FieldPath,
): number | bigint | NoNumber {
  return summandInScanned(tuples.scanWith(row, [path], offsets), offsets, path, tuples.comparisons);
}

export function summandInScanned(
  bytes: Uint8Array,
  scanned: FieldOffsets,
  path: FieldPath,
  meter: Meter,
): number | bigint | NoNumber {
  if (!locate(path, bytes, scanned, meter))
    return path.field < scanned.arity && bytes[scanned.start(path.field)] !== StoredTag.NULL
      ? 'lacks-key'
      : 'absent';
  const kind = bytes[located.start];
  if (kind === StoredTag.NULL) return 'null';
  return kind === StoredTag.INT || kind === StoredTag.FLOAT
    ? numberAt(bytes, located.start)
    : 'other';
}
