/**
 * Decides how large the batches of a worker are (semantics 5.25).
 *
 * If a whole batch fails, any of its jobs can be the cause. So they return without a failure, and come back
 * in smaller batches, until the cause fails alone. The partition keeps that size with each job, so this also
 * works across workers and crashes.
 */
import { batchShrinking } from '../../../core/partition/jobs/failure-limits.ts';
import type { StoredTuple } from '../../../schema/gen/results.ts';

export class BatchBackoff {
  readonly #max: number;
  /** Number of batches since the last one that has failed as a whole. */
  #successes = 0;

  constructor(max: number) {
    this.#max = max;
  }

  /** The size of the largest batch that can have this job. */
  allowedFor({ job }: StoredTuple): number {
    if (job?.batchMax === undefined) return this.#max;
    // One bad job would have failed again within `batchShrinking` batches, so the cause is probably gone.
    const grown = job.crashes ? 1 : 2 ** Math.max(0, this.#successes - batchShrinking);
    return Math.min(this.#max, Math.max(job.batchMax, grown));
  }

  ended(hasFailed: boolean): void {
    this.#successes = hasFailed ? 0 : this.#successes + 1;
  }
}
