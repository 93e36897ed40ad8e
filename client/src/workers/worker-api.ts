/** What a program sees of a worker: its handler, its options and its methods. */
import type { StepChanges } from '../base/options.ts';
import type { Claim } from '../claims/claim.ts';
import type { WritableTuple } from '../tuples/argument-types.ts';

/** The tuples that a handler returns, if any. */
export type Results = readonly WritableTuple[] | undefined;

// biome-ignore lint/suspicious/noConfusingVoidType: `() => {}` returns void for TypeScript 5.
export type Returned = Results | void;

/**
 * Does the work for a tuple and returns the results, if any. One atomic commit writes the
 * results and removes the claimed tuple. If the handler throws, the claim fails with the error's
 * message, and the tuple is retried later. If it returns results that can never be stored, such as a
 * Map, the tuple is dead at once. To decide that yourself, throw a Failure. A handler can also end the
 * claim itself.
 */
export type Handler<Tuple> = (tuple: Tuple, claim: Claim<Tuple>) => Returned | Promise<Returned>;

/** Ends a job that cannot be completed, and returns the results, if any. See `onDead` and `Claim.ending`. */
export type EndHandler<Tuple> = (
  tuple: Tuple,
  reason: string,
  claim: Claim<Tuple>,
) => Returned | Promise<Returned>;

/** Options of `worker`. */
export interface WorkerOptions<Tuple> {
  /**
   * How many handlers can run at the same time, 1 to 4,096. Default: 1. Handlers that block the
   * event loop run one after the other. If you set `claimTimeoutMs` for such handlers, keep
   * `concurrency: 1`: otherwise the other claimed tuples time out while they wait.
   */
  readonly concurrency?: number;
  /**
   * A handler must finish within this many ms. Default: no limit. After that, `claim.signal`
   * aborts, and another worker can get the tuple. If the handler still runs 5 seconds later, the
   * worker reports this to `onFailure` and no longer waits for it. If more than `concurrency`
   * handlers hang like this for a minute, `done` rejects.
   */
  readonly claimTimeoutMs?: number;
  /**
   * How long handlers continue after the worker has lost all servers, in ms. Then `claim.signal` aborts.
   * Default: 60,000. If only this worker is cut off, other workers get its jobs after `sessionLeaseMs`.
   */
  readonly offlineTimeoutMs?: number;
  /** See ClaimOptions. */
  readonly stallTimeoutMs?: number;
  /** See ClaimOptions. */
  readonly maxErrors?: number;
  /** See ClaimOptions. */
  readonly maxCrashes?: number;
  /**
   * Called when a handler has thrown an error, when its results could not be written, for example
   * with CLAIM_LOST because it took too long, or when it still runs 5 seconds after its claim has
   * ended. Must not throw. Default: prints a warning, except for a `Failure` that passes its job to `onDead`.
   */
  readonly onFailure?: (error: unknown, claim: Claim<Tuple>) => void;
  /**
   * Runs instead of the handler when a job ends early: because of errors, crashes, `Space.cancel`, its deadline,
   * its lease, or a Failure with `retry: false`. `claim.steps` has the steps to undo. The results are written
   * exactly once, together with the removal of the job.
   *
   * If it throws or its process dies, it runs again, and the handler never does. So put its own actions
   * into `claim.step`. If it throws a Failure with `retry: false`, the job is dead. `redrive` then
   * runs `onDead` again.
   *
   * Give this option to all workers of these jobs: if the last attempt fails in a worker without
   * `onDead`, the job is dead. It does not run after `Space.delete`, or if a job expires before a worker has claimed it.
   */
  readonly onDead?: EndHandler<Tuple>;
  /**
   * A job must be done this many ms after it was written, including its delay and all attempts. After
   * that, it can write no results, and goes to `onDead` or is dead.
   * Default: no limit.
   */
  readonly deadlineMs?: number;
  /**
   * Says which steps you have renamed, added or removed, until the jobs of the old handler have ended.
   *
   * ```ts
   * { stepChanges: { renamed: { charge: 'charge card' }, added: ['check fraud'], removed: ['fax'] } }
   * ```
   */
  readonly stepChanges?: StepChanges;
}

/** Options of `worker` for batches. `Size` is the type of `batch`. */
export interface BatchOptions<Size extends number | undefined = number> {
  /**
   * The handler gets up to this many jobs at a time, 1 to 1,000: see BatchHandler. `concurrency` and
   * `claimTimeoutMs` then apply to whole batches. Default: it gets a single job.
   */
  readonly batch?: Size;
  /** How long the first job of a batch waits for more jobs, in ms, up to a day. Default: 0. */
  readonly batchWaitMs?: number;
}

/** A running worker. */
export interface Worker extends AsyncDisposable {
  /**
   * Resolves when the worker has stopped or its client was closed. Rejects if the worker cannot
   * continue, for example because its space was dropped or too many handlers hang. If your program
   * does not handle the rejection, the process crashes.
   */
  readonly done: Promise<void>;
  /**
   * Closes the worker: it claims no more tuples, and the promise resolves when all running handlers
   * have finished and their results are written. Call it before you close the client. Never rejects.
   *
   * In a handler, `close` does not wait, because the handler would wait for itself. Do not await
   * `done` there.
   *
   * If a partition is not available, `close` waits only 10 s for the results there. They are written
   * later if the client stays open.
   */
  close(): Promise<void>;
  /**
   * Like `close`, but does not wait for the handlers. Their jobs return to the space without a failure,
   * `claim.signal` aborts, and their results and errors are ignored.
   */
  abandon(): Promise<void>;
  /** Returns the worker's settings and counters. Sends no request. */
  status(): WorkerStatus;
}

/** The result of `Worker.status`. */
export interface WorkerStatus {
  readonly space: string;
  /** The encoded Template message. */
  readonly template: Uint8Array;
  /** The options that were passed to `Space.worker`. */
  readonly options: WorkerOptions<never> & BatchOptions<number | undefined>;
  /** Number of jobs in progress. A job counts until a server has confirmed its outcome. */
  readonly jobs: number;
  /** Number of jobs whose handler has finished, with any outcome. */
  readonly handled: number;
  /** Total run time of all handlers, including the running ones, in ms. */
  readonly busyMs: number;
}
