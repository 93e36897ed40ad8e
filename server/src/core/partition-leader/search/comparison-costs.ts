/** What a leader's work costs, in compared bytes: see `ComparisonMeter`. */
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';

/**
 * A row costs as much as comparing this many bytes, in addition to those that its template reads.
 */
export const rowBytes = 64;
/** The same for a row that is passed over without a comparison. */
export const skippedRowBytes: number = rowBytes / 8;

/** Looking up a key, or planning a change, costs as much as comparing this many bytes. */
export const lookupBytes = 256;

/** A tuple in an answer costs as much as comparing this many bytes, because it is copied, encoded and watched. */
export const answerRowBytes = 2_048;

/**
 * Counts a tuple of an answer, so that loops over many calls pause. The limit for comparisons moves along. Otherwise
 * waiting takes would lose their order after a large answer.
 */
export function countAnswerRow(comparisons: ComparisonMeter): void {
  comparisons.addOutsideLimit(answerRowBytes);
}
