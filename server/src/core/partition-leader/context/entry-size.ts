/**
 * Limits log entries by the stored data that they touch. An entry of a few bytes can name a thousand large
 * tuples, and each replica must read them from files and copy them into events and the history.
 */

import type { TupleId } from '../../../base/ids.ts';
import type { SettledClaim, StoredRejection } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { answerBytes } from '../../partition/jobs/described.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { isStepCheck } from '../../partition/settle.ts';
import { noRow } from '../../partition/store/rows.ts';

type Parts = Pick<PartitionState, 'tuples' | 'jobs' | 'limits'>;

/** Size of these tuples with their steps and failures, in bytes. Those that are gone count as 0. */
export function touchedBytes(state: Parts, tuples: readonly TupleId[]): number {
  let bytes = 0;
  for (const tuple of tuples) {
    const row = state.tuples.rowOf(tuple);
    if (row !== noRow) bytes += answerBytes(state, row);
  }
  return bytes;
}

/** Splits items into batches for one entry each, in order. There is always at least one batch. */
export function batches<Item>(
  state: Parts,
  items: readonly Item[],
  tuplesOf: (item: Item) => readonly TupleId[],
): [Item[], ...Item[][]] {
  let batch: Item[] = [];
  const all: [Item[], ...Item[][]] = [batch];
  let bytes = 0;
  for (const item of items) {
    const own = touchedBytes(state, tuplesOf(item));
    if (batch.length > 0 && bytes + own > state.limits.touchedBytesMax) {
      batch = [];
      all.push(batch);
      bytes = 0;
    }
    batch.push(item);
    bytes += own;
  }
  return all;
}

/** The tuples that the end of a claim reads. New steps and extensions read none. */
export function endedBy({ tuple, settlement, joined, returned }: SettledClaim): readonly TupleId[] {
  if (isStepCheck(settlement)) return [tuple];
  if (settlement.kind === 'step' || settlement.kind === 'begin' || settlement.kind === 'extend')
    return [];
  const others = [...(joined?.claims ?? []), ...(returned?.claims ?? [])];
  return [tuple, ...others.map((claim) => claim.tuple)];
}

/**
 * Semantics 5.12: returns why these claims cannot end in one request, or undefined. The leader cannot split
 * the request, because a retry must find one result for all of it.
 */
export function tooMuchToSettle(
  state: Parts,
  claims: readonly SettledClaim[],
): StoredRejection | undefined {
  if (claims.length === 1) return undefined;
  const bytes = touchedBytes(state, claims.flatMap(endedBy));
  const { touchedBytesMax } = state.limits;
  if (bytes <= touchedBytesMax) return undefined;
  return rejected('claims-too-large', claims.length, bytes, touchedBytesMax);
}
