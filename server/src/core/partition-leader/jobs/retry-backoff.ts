/** Decides how long a failed job waits for its next attempt. */
import type { TupleId } from '../../../base/ids.ts';

/** Pause before a failed tuple can be taken again, in ms. It doubles with each subsequent error. */
const retryMsMin = 1_000;
/** Maximum pause before a failed tuple can be taken again, in ms, unless the worker sets one. */
const retryMsMax = 300_000;

/**
 * Returns how long a failed tuple waits for its next attempt, in ms. The pause varies by up to a
 * quarter between tuples, so that jobs that failed together do not return together.
 */
export function retryBackoffMs(tuple: TupleId, errors: number): number {
  const pauseMs = Math.min(retryMsMin * 2 ** errors, retryMsMax);
  const jitter = (Math.imul((tuple + errors) | 0, 0x9e_37_79_b1) >>> 0) / 2 ** 32;
  return Math.round(pauseMs * (0.75 + jitter / 2));
}
