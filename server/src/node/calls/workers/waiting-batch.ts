/** The claimed jobs that wait for the rest of their batch. A job leaves it when it should end. */
import type { Cancel } from '../../../base/environment.ts';
import { contentBytes } from '../../../core/partition/jobs/describe-tuples.ts';
import { interruptionIn, watchAfterMs, watchAgainMs } from './assigned-jobs.ts';
import type { ClaimedJob } from './messages.ts';
import type { WorkerContext } from './worker-context.ts';

export class WaitingBatch {
  readonly #context: WorkerContext;
  readonly #release: (job: ClaimedJob) => void;
  /** Each job with its watch, or with the timer that begins it. */
  readonly #jobs = new Map<ClaimedJob, Cancel>();
  #dueMs = 0;

  /** `release` gets the jobs that were cancelled or deleted, or have lost their claim. */
  constructor(context: WorkerContext, release: (job: ClaimedJob) => void) {
    this.#context = context;
    this.#release = release;
  }

  get size(): number {
    return this.#jobs.size;
  }

  get bytes(): number {
    return [...this.#jobs.keys()].reduce((sum, { stored }) => sum + contentBytes(stored), 0);
  }

  /** How long the batch can still wait, in ms. */
  get leftMs(): number {
    return this.size === 0 ? Infinity : Math.max(0, this.#dueMs - this.#context.nowMs);
  }

  add(job: ClaimedJob): void {
    const { nowMs, options, ports } = this.#context;
    if (this.size === 0) this.#dueMs = nowMs + options.batchWaitMs;
    // The handler keeps half of the time until the deadline.
    const deadlineMs = job.stored.writtenAtMs + (options.claim.deadlineMs ?? Infinity);
    this.#dueMs = Math.min(this.#dueMs, nowMs + (deadlineMs - ports.clock.wallMs()) / 2);
    if (options.batchWaitMs === 0) this.#jobs.set(job, () => {});
    else this.#watchAfter(watchAfterMs, job);
  }

  /** Removes all jobs, and returns them. */
  clear(): ClaimedJob[] {
    const jobs = new Map(this.#jobs);
    // First, because a watch that is cancelled can answer at once.
    this.#jobs.clear();
    for (const cancel of jobs.values()) cancel();
    return [...jobs.keys()];
  }

  #watchAfter(ms: number, job: ClaimedJob): void {
    const cancel = this.#context.after(ms, () => this.#watch(job));
    this.#jobs.set(job, cancel);
  }

  #watch(job: ClaimedJob): void {
    const cancel = this.#context.watch(job, Infinity, (answer) => {
      if (!this.#jobs.has(job)) return;
      if (interruptionIn(answer) === undefined) return this.#watchAfter(watchAgainMs, job);
      this.#jobs.delete(job);
      this.#release(job);
    });
    this.#jobs.set(job, cancel);
  }
}
