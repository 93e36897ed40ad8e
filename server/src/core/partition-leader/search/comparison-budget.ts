/**
 * Limits how much a leader compares for one message or log entry, so that other groups can work in
 * between.
 */
import { matching } from '@tuplet/proto';
import type { StateLimits } from '../../../base/limits.ts';
import { leaderBudget } from '../../partition/store/lock-matcher.ts';

/** The current piece of work, such as a message or a log entry. */
export const work: {
  /** When `matching.bytes` reaches this, no more tuples may be compared. */
  comparedEnd: number;
} = { comparedEnd: Number.POSITIVE_INFINITY };

/** Begins a piece of work. Other groups work between two pieces, so none may take long. */
export function beginWork({ comparedBytesMax }: StateLimits): void {
  work.comparedEnd = matching.bytes + comparedBytesMax;
  leaderBudget.renew();
}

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
export function countAnswerRow(): void {
  matching.bytes += answerRowBytes;
  work.comparedEnd += answerRowBytes;
}
