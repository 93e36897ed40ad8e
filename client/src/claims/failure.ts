/** `Failure`, which a handler throws to choose how its job is retried. */
import { type Checks, checkOptions, failChecks, rejectOption, unchecked } from '../base/options.ts';

/** Options of `Failure`. */
export interface FailureOptions {
  /** `false` if a retry would not help. The job is then dead at once, or goes to `onDead`. Default: true. */
  readonly retry?: boolean;
  /** The pause before the next attempt, in ms. Default: see `Claim.fail`. */
  readonly retryInMs?: number;
  /** The error that caused this one. */
  readonly cause?: unknown;
}

const failureChecks: Checks<FailureOptions> = {
  retry: failChecks.retry,
  retryInMs: failChecks.retryInMs,
  cause: unchecked,
};

/**
 * Throw it in a handler to choose how the job is retried. Any other error has the same effect as
 * `new Failure(error.message)`.
 *
 * ```ts
 * throw new Failure('the mail server is busy', { retryInMs: 60_000 });
 * throw new Failure('no such user', { retry: false });
 * ```
 */
export class Failure extends Error {
  override readonly name = 'Failure';
  /** See FailureOptions. */
  readonly retry: boolean;
  /** See FailureOptions. */
  readonly retryInMs: number | undefined;

  /** `reason` is shown to operators and passed to `onDead`. The server stores 500 characters of it. */
  constructor(reason: string, options?: FailureOptions) {
    if (typeof reason !== 'string') rejectOption('reason', reason, 'a string');
    checkOptions(options, failureChecks);
    super(reason, options?.cause === undefined ? undefined : { cause: options.cause });
    this.retry = options?.retry ?? true;
    this.retryInMs = options?.retryInMs;
  }
}

/** A problem that is not the fault of the job. The job returns after a pause, without a failure. */
export class Postponement extends Error {
  override readonly name = 'Postponement';
  readonly retryInMs: number;
  /** The largest batch that the job can be part of from now on. Undefined: no change. */
  readonly batchMax: number | undefined;

  constructor(message: string, retryInMs: number, batchMax?: number) {
    super(message);
    this.retryInMs = retryInMs;
    this.batchMax = batchMax;
  }
}

/** A handler has failed for several jobs, so any of them can be the cause. */
export class BatchFailure extends Error {
  override readonly name = 'BatchFailure';
}

/** Something ordinary has ended the work on a job. The job returns at once, without a warning. */
export class Requeue extends Postponement {
  constructor(why: string) {
    super(`${why}; the job returns to the space`, 0);
  }
}
