/**
 * What a program can do with a claimed tuple (semantics §5): complete, fail, release or extend the
 * claim, and run steps.
 */
import type { Timestamp } from '@tuplet/proto';
import type { CallOptions, FailOptions, RetryOptions, WriteManyOptions } from '../base/options.ts';
import type { TransactionFunction } from '../transactions/transaction.ts';
import type { Ending } from '../tuples/answers.ts';
import type { WritableTuple } from '../tuples/argument-types.ts';
import type { MatchedTuple } from '../tuples/matched-types.ts';
import type { Template } from '../tuples/template.ts';
import type { Returned, StepResult } from './steps.ts';
import type { BegunStep } from './stored-steps.ts';

/** Options of `Claim.waitFor`. */
export interface WaitForOptions {
  /**
   * Waits until this many tuples match, 0 to 10,000, and takes them all at once. The result is then a list.
   */
  readonly count?: number;
  /**
   * Resolves with undefined if there is no match after this many ms. A match that was written in time always
   * wins, so 0 or less checks once without waiting. Default: no limit.
   */
  readonly waitMs?: number;
  /** Like `waitMs`, but a date, which can be in the past. If you set both, the earlier one applies. */
  readonly until?: Date | Timestamp;
}

/** Options of `Claim.sleep`. */
export interface SleepOptions {
  /** When the job continues, by the clock of the server. It can be in the past. */
  readonly until: Date | Timestamp;
}

/** What `Claim.waitFor` resolves with: a list with `count`, and possibly undefined with a time limit. */
export type Waited<Tuple, Options> =
  | ('count' extends keyof Options ? Tuple[] : Tuple)
  | (keyof Options & ('waitMs' | 'until') extends never ? never : undefined);

/**
 * A claimed tuple. It stays in the space, but no other call gets it. End the claim with `complete`,
 * `fail` or `release`.
 *
 * A claim also ends when it times out, or when the session of its client or worker ends, for example
 * because the process dies. The tuple then returns to the space, and this counts as a crash. If the tuple is
 * deleted (`Space.delete`), it is gone.
 *
 * If the claim has ended, all methods reject with CLAIM_LOST and change nothing. In a worker, an end
 * whose answer was lost can reject with OUTCOME_UNKNOWN.
 */
export interface Claim<Tuple = unknown> {
  /** The claimed tuple. */
  readonly tuple: Tuple;
  /** Id of the tuple. */
  readonly id: number;
  /**
   * Lets other systems ignore a repeated request. It is the same in each attempt of this job, and new when the job starts
   * over, such as after a debounced put. Each step gets a key of its own.
   */
  readonly idempotencyKey: string;
  /**
   * A fencing token: each claim of the tuple has a higher token than the one before. Pass it to
   * other systems, so that they can reject requests from a worker that has lost its claim.
   */
  readonly token: number;
  /** How many earlier claims of the tuple have failed: `errors` and `crashes`. */
  readonly failures: number;
  /** How often a worker has reported an error, for example because its handler threw. */
  readonly errors: number;
  /** How often a worker has lost its claim, because its process died or the claim timed out. */
  readonly crashes: number;
  /** The last 5 reasons for these failures, the oldest first. */
  readonly reasons: readonly string[];
  /** In `onDead`: why the job ends early. Otherwise undefined. */
  readonly ending: Ending | undefined;

  /**
   * Aborts when the job is cancelled, or misses the `deadlineMs` of its worker. `signal.reason` is then a Failure, and
   * running steps can still store their results.
   *
   * Also aborts when the claim is lost, with a TupletError. Its reason is TUPLE_DELETED if the tuple was deleted.
   * Otherwise another worker can get the tuple.
   */
  readonly signal: AbortSignal;

  /**
   * The steps of earlier attempts, by name. In `onDead`, these are the steps to undo.
   *
   * It also contains the steps that started but never returned, because they threw or their process died. They may have
   * taken effect. To find out, run such a step again with `step`: it gets the same key. The result of a `waitFor` is
   * always a list of tuples.
   */
  readonly steps: ReadonlyMap<string, BegunStep>;

  /**
   * True if the claim is lost. `signal` aborts at the same time. Outside a worker, the SDK watches for
   * a cancel or a delete only if your program uses `signal`.
   */
  readonly isLost: boolean;

  /**
   * True if the claim needs no more calls: `complete`, `fail` or `release` is running, has
   * succeeded, or has found that the claim is lost. In a worker, also if the server has rejected it.
   */
  readonly isSettled: boolean;

  /**
   * Runs a step of the work, and stores what it returns. If the work is retried, the step is skipped,
   * and the promise resolves with the stored result.
   *
   * ```ts
   * const payment = await claim.step('charge', (key) => charge(order, { idempotencyKey: key }));
   * await claim.step('ship', () => ship(order, payment));
   * ```
   *
   * If this process dies before the result is stored, the step runs again. Pass `key` to the other
   * system as an idempotency key: it is the same for each attempt.
   *
   * A step's result is final. If it throws, nothing is stored, and a retry runs it again. Until it has
   * succeeded, new steps reject with STEP_FAILED. To continue after a failure, for example to undo
   * earlier steps, catch the error inside the step and return a value such as `false`.
   *
   * A new step rejects with STEP_CHANGED while the job has a step that this run has neither called nor looked up in
   * `steps`: see `stepChanges` in the options of the worker.
   *
   * Each step of a handler needs a unique name, and must finish before the handler returns. Otherwise the job
   * is dead. The steps of a tuple can store 256 KiB together, and `onDead` has additional room.
   */
  step<StepReturn extends Returned>(
    name: string,
    run: (key: string) => StepReturn | Promise<StepReturn>,
  ): Promise<StepResult<StepReturn>>;

  /**
   * Runs a transaction as a step: its changes and its result commit atomically, exactly once. If the work is retried,
   * the step is skipped, and the promise resolves with the stored result.
   *
   * ```ts
   * const seat = await claim.transact('hold', async (tx) => (await tx.take(['free seat', t.int]))[1]);
   * ```
   *
   * It can change the claimed tuple, too. If it rejects with CONDITION_FAILED or KEY_EXISTS, nothing is stored, and
   * the handler can continue. See `Space.transact`.
   */
  transact<StepReturn extends Returned>(
    name: string,
    run: TransactionFunction<StepReturn>,
  ): Promise<StepResult<StepReturn>>;

  /**
   * Suspends the job for some milliseconds or until a date, and frees the worker. Later, any worker replays the
   * handler from the start, and skips the finished steps and this one. So wrap every earlier side effect in a step.
   *
   * ```ts
   * await claim.step('welcome', () => send(user, 'welcome'));
   * await claim.sleep('three days', 3 * 86_400_000);
   * await claim.step('remind', () => send(user, 'reminder'));
   * ```
   *
   * The call rejects with JOB_SUSPENDED to end this run of the handler, so `finally` blocks run. A `catch` block must
   * rethrow that error. Until the handler ends, it can change only the tags that this run has changed outside steps.
   *
   * A cancel or the deadline ends the pause. Only the handler of a worker can call this, and not while a step
   * or another wait runs.
   */
  sleep(name: string, time: number | SleepOptions): Promise<void>;

  /**
   * Ends this run like `sleep`, but stores no step: after `ms` milliseconds, the handler runs again. That counts no
   * failure, so a job can snooze any number of times.
   *
   * ```ts
   * if (!(await isReady(report))) return claim.snooze(60_000);
   * ```
   */
  snooze(ms: number): Promise<never>;

  /**
   * Like `sleep`, but waits until a matching tuple exists. Takes the tuple, stores it as the result of this
   * step, and resolves with it. Every later attempt gets the same tuple, or fails with
   * STEP_CHANGED if that does not fit its template and count.
   *
   * ```ts
   * const answer = await claim.waitFor('approval', ['approval', order, t.bool], { waitMs: 86_400_000 });
   * const parts = await claim.waitFor('parts', ['part', order, t.int], { count: 3 });
   * ```
   *
   * The job and all tuples that it has waited for can total 3 MiB. If the matches are larger, they
   * stay in the space, and the job fails for good.
   */
  waitFor<const From extends Template, const Options extends WaitForOptions = Record<never, never>>(
    name: string,
    template: From,
    options?: Options,
  ): Promise<Waited<MatchedTuple<From>, Options>>;

  /**
   * Call it when the work is done. Atomically removes the tuple and writes up to 10,000 results. Rejects with
   * KEY_EXISTS if the unique key of a result is already in use. If the job was cancelled, it releases the claim instead, and
   * rejects with JOB_CANCELLED.
   */
  complete(results?: readonly WritableTuple[], options?: WriteManyOptions): Promise<void>;
  /**
   * Completes the job in the commit of a transaction. If the function returns a list of new tuples, they are written, as
   * for a handler. The call resolves with any other value. A conflict repeats only the function.
   * If it throws, or a change is not possible, the claim continues:
   *
   * ```ts
   * await claim.complete((tx) => {
   *   tx.increment(['stock', item, t.atLeast(1)], 2, -1);
   *   tx.write(['ship', item]);
   * });
   * ```
   *
   * The commit removes the claimed tuple, unless the function changes it. See `Space.transact`.
   */
  complete<Return>(
    run: TransactionFunction<Return>,
    options?: CallOptions,
  ): Promise<Return | (Return extends readonly WritableTuple[] ? undefined : never)>;

  /**
   * Call it when the work has failed. Returns the tuple to the space and counts a failure.
   * Operators can see the reason.
   *
   * By default the tuple is delayed by 1 s after the first failure, and twice as long after each
   * subsequent one, up to 5 minutes. After too many failures it is dead: see `Space.jobs.redrive`. If a
   * retry would not help, pass `{ retry: false }`: the tuple is then dead at once. If the worker has
   * `onDead`, that function runs instead.
   */
  fail(reason: string, options?: FailOptions): Promise<void>;

  /**
   * Returns the tuple to the space without counting a failure. By default it can be taken at once.
   */
  release(options?: RetryOptions): Promise<void>;

  /**
   * Call it if the work takes longer. The claim then times out in `ms` milliseconds from now. Does
   * nothing if the claim has no timeout.
   */
  extend(ms: number, options?: CallOptions): Promise<void>;
}
