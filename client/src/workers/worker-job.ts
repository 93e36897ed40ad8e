/** A job of a worker: links its claim to the stream, and turns the end of its handler into a report. */

import type {
  Assignment,
  ReportInit,
  SettlementInit,
  TransactionInit,
} from '@tuplet/proto/contract';
import { messageOf, TupletError } from '../base/error.ts';
import type { CallOptions } from '../base/options.ts';
import type { HandlerScope } from '../calls/nested-call-checks.ts';
import { tagOf } from '../calls/opentelemetry.ts';
import { isTupleList } from '../calls/request-fields.ts';
import { timeLeft, withinTimeout } from '../calls/time-left.ts';
import { ActiveClaim, slept } from '../claims/active-claim.ts';
import type { ClaimCalls } from '../claims/claim-calls.ts';
import { type ClaimLink, type ClaimWorker, leavesClaim } from '../claims/claim-link.ts';
import { BatchFailure, Failure, Postponement, Requeue } from '../claims/failure.ts';
import type { Suspension } from '../claims/suspension.ts';
import { pause } from '../grpc/pause.ts';
import { firstField, mismatchOf } from '../tuples/named-fields.ts';
import type { ResumingStream } from './resuming-stream.ts';
import type { WorkerOptions } from './worker-api.ts';

/** With these reasons, the server rejects the results of a handler until there is room. */
const fullReasons: ReadonlySet<string> = new Set(['SPACE_FULL', 'DISK_FULL', 'MEMORY_FULL']);
/** Pause before a transaction without room is repeated, in ms. */
const roomPollMs = 1_000;
/** Pause of a job whose transaction has had no room until its worker was closed, in ms. */
const postponeMs = 5_000;
/** Longest pause before a job is tried again whose tuples were claimed, in ms. */
const busyRetryMs = 1_000;
const endKinds: ReadonlySet<string | undefined> = new Set([
  'complete',
  'fail',
  'release',
  'waitFor',
]);
/** The methods that store what a handler has done. */
const storing: ReadonlySet<string | undefined> = new Set([
  'complete',
  'step',
  'claim.transact',
  'sleep',
  'waitFor',
]);

const ignoredMessage =
  'the handler has ended the claim, so its results are ignored; write them with tx.write in claim.complete';
const sleptMessage =
  'the handler has returned the result of claim.sleep, which would complete the job; to run the job again later, use claim.snooze; to complete it after the sleep, return nothing';
const unawaitedMessage =
  'the handler has returned while a step was running: await each step, sleep and waitFor, and put a time limit inside its function';

/** How a handler has ended for one job. */
export type Return = PromiseSettledResult<unknown>;

/** What a job needs from its worker. */
export interface JobOwner {
  readonly stream: ResumingStream;
  readonly space: ClaimCalls;
  readonly options: Pick<WorkerOptions<never>, 'claimTimeoutMs' | 'stepChanges'>;
  /** Aborts when the worker is closed. */
  readonly closing: AbortSignal;
  /** Tells the program of a failure. `isOwn`: the handler has not thrown it. */
  failed(error: unknown, claim: ActiveClaim, isOwn: boolean): void;
  /** The end of the job will be sent. */
  reported(job: WorkerJob): void;
  /** Its completion has failed, and the job continues. */
  reopened(job: WorkerJob): void;
  /** The end of the job has its reply. */
  ended(job: WorkerJob): void;
}

export class WorkerJob implements ClaimLink, ClaimWorker {
  readonly assignment: Assignment;
  readonly claim: ActiveClaim;
  readonly worker: ClaimWorker = this;
  isInBatch = false;
  leave: (suspension: Suspension) => void = ignore;
  readonly #owner: JobOwner;
  /** The steps that run or store their results. */
  #steps: Set<Promise<unknown>> | undefined;
  #hasLeftSteps = false;
  #hasBatchFailed = false;
  #hasLackedRoom = false;

  constructor(assignment: Assignment, tuple: unknown[], owner: JobOwner) {
    this.assignment = { ...assignment, stored: null };
    this.claim = new ActiveClaim(tuple, owner.space.calls, this, owner.options.stepChanges);
    this.#owner = owner;
  }

  get hasTimeout(): boolean {
    return this.#owner.options.claimTimeoutMs !== undefined;
  }

  settle(item: SettlementInit, options?: CallOptions): Promise<void> {
    const report = { settle: item, batchFailed: this.#hasBatchFailed };
    return this.#report(report, endKinds.has(item.action?.kind), options);
  }

  complete(commit: TransactionInit, options?: CallOptions): Promise<void> {
    return this.#report({ commit }, true, options);
  }

  #report(report: ReportInit, isEnd: boolean, options: CallOptions | undefined): Promise<void> {
    if (options?.signal?.aborted) throw TupletError.cancelled(options.signal.reason);
    const reply = this.#owner.stream.report(report, isEnd, (error) => this.#noteIfFull(error));
    if (isEnd) this.#owner.reported(this);
    const replied = (error?: TupletError): void => {
      if (error && leavesClaim(error)) this.#owner.reopened(this);
      else if (isEnd) this.#owner.ended(this);
    };
    const over = reply.then(() => replied(), replied);
    if ((options?.timeoutMs ?? options?.signal) === undefined) return reply;
    // The report continues, although the program no longer waits for it.
    return withinTimeout(over, timeLeft(options)).then(
      () => reply,
      (error: TupletError) => Promise.reject(error.asIndefinite()),
    );
  }

  track<Result>(step: Promise<Result>): Promise<Result> {
    this.#steps ??= new Set();
    this.#steps.add(step);
    return step.finally(() => {
      this.#steps?.delete(step);
      // The job is dead, and an error that nothing awaits would end the process.
      return this.#hasLeftSteps ? new Promise(ignore) : undefined;
    });
  }

  /** Resolves when the running steps have stored their results, or have failed. */
  async stepsEnded(): Promise<void> {
    await Promise.allSettled(this.#steps ?? []);
  }

  async whenRoom(call: () => Promise<unknown>): Promise<unknown> {
    const { closing, stream } = this.#owner;
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (closing.aborted || !this.#noteIfFull(TupletError.from(error))) throw error;
      }
      stream.report({ waitingForRoom: this.assignment.claim }).catch(ignore);
      await pause(roomPollMs, closing);
    }
  }

  /** Fails the job for good if it does not fit the schemas of its fields. `onDead` must still be able to clean up. */
  failIfInvalid(): void {
    const mismatch = mismatchOf(this.claim.tuple);
    if (mismatch !== undefined && this.claim.ending === undefined)
      void this.#fail(new Failure(mismatch.message, { retry: false }), true);
  }

  /** Settles like `work`, which calls `handler`, or resolves when the job begins to wait. */
  run(work: () => unknown, handler: object, scope: HandlerScope | undefined): Promise<unknown> {
    return new Promise<unknown>((resolve, reject) => {
      const working = Promise.resolve(work());
      working.then(resolve, reject);
      this.leave = (suspension) => {
        const ended = (thrown?: unknown): void => {
          if (scope !== undefined) scope.fence = undefined;
          suspension.handlerEnded(handler, thrown, scope?.borrowed !== undefined);
        };
        if (scope !== undefined) scope.fence = () => suspension.refusal();
        working.then(() => ended(), ended);
        this.#steps?.clear();
        resolve(undefined);
      };
    });
  }

  /** Whether the job returns to the space although it has not failed. */
  isReturning(returned: Return): boolean {
    if (this.claim.interruption instanceof Failure || this.claim.postponement) return true;
    return returned.status === 'rejected' && readable(returned.reason) instanceof Postponement;
  }

  /** Reports how the handler has ended, unless it has ended the claim itself. Never rejects. */
  finish(returned: Return): Promise<void> | undefined {
    const { completion, postponement } = this.claim;
    if (postponement !== undefined) return this.#fail(postponement, false);
    // A completion that the handler has not awaited must not be overtaken by one without its changes.
    if (completion !== undefined)
      return completion.then(ignore, (error) => this.#fail(error, true));
    if (returned.status === 'rejected') return this.#fail(readable(returned.reason), false);
    this.#hasLeftSteps = Boolean(this.#steps?.size);
    // A retry could skip that step, and complete the job without the later ones.
    if (this.#hasLeftSteps)
      return this.#fail(new Failure(unawaitedMessage, { retry: false }), true);
    if (returned.value === slept)
      return this.#fail(new Failure(sleptMessage, { retry: false }), true);
    const results = (returned.value ?? undefined) as unknown[] | undefined;
    if (!this.claim.isSettled)
      return this.claim.complete(results).then(ignore, (error) => this.#fail(error, true));
    const hasResults = isTupleList(results) && results.length > 0;
    return hasResults ? this.#fail(new Failure(ignoredMessage), true) : undefined;
  }

  async #fail(error: unknown, isOwn: boolean): Promise<void> {
    const { claim } = this;
    if (!isExpected(error, claim)) this.#owner.failed(error, claim, isOwn);
    // This fails if the claim is lost. Then there is nothing left to do.
    if (!claim.isSettled) await this.#return(error).catch(ignore);
  }

  #return(error: unknown): Promise<void> {
    const { claim } = this;
    if (claim.interruption !== undefined) return claim.release();
    if (error instanceof Postponement)
      return claim.release({ retryInMs: error.retryInMs }, { batchMax: error.batchMax });
    if (error instanceof Failure) {
      const { retry, retryInMs } = error;
      return claim.fail(messageOf(error), { retry, ...(retryInMs !== undefined && { retryInMs }) });
    }
    // The pause is random, so that two jobs do not wait for each other again.
    if (isContended(error))
      return claim.release({ retryInMs: Math.ceil(Math.random() * busyRetryMs) });
    if (lacksRoom(error)) return claim.release({ retryInMs: postponeMs });
    this.#hasBatchFailed = error instanceof BatchFailure;
    // This worker's `onDead` would not know the job's steps either.
    const isChanged = error instanceof TupletError && error.reason === 'STEP_CHANGED';
    return claim.fail(messageOf(error), { retry: !isUseless(error) }, isChanged);
  }

  /** Returns whether the error says that there is no room. */
  #noteIfFull({ reason, message }: TupletError): boolean {
    if (!fullReasons.has(reason)) return false;
    const text = `the results of tuple ${this.claim.id} wait for room: ${message}`;
    if (!this.#hasLackedRoom) process.emitWarning(text, { type: 'TupletWarning' });
    this.#hasLackedRoom = true;
    return true;
  }
}

function ignore(): void {}

/** Whether an error is an ordinary end of the work, of which the program need not learn. */
function isExpected(error: unknown, claim: ActiveClaim): boolean {
  const { interruption } = claim;
  if (interruption instanceof TupletError && interruption.reason === 'TUPLE_DELETED') return true;
  // A handler that was told to stop usually throws, and not always the reason of its signal.
  if (interruption instanceof Failure || error instanceof Requeue) return true;
  try {
    if (!(error instanceof TupletError)) return false;
    if (isContended(error) || error.reason === 'JOB_CANCELLED') return true;
    return error.reason === 'OUTCOME_UNKNOWN' && endKinds.has(error.operation) && claim.isSettled;
  } catch {
    // The program has defined a getter that throws.
    return false;
  }
}

/**
 * Whether other jobs had a tuple that this one needs. Calls of the space do not count: they can wait for
 * a tuple of the job itself, so that no retry would succeed.
 */
function isContended(error: unknown): boolean {
  if (!(error instanceof TupletError) || error.reason !== 'TUPLE_BUSY') return false;
  return storing.has(error.operation);
}

/**
 * Whether the results of a handler did not fit. This must not make the tuple dead, so it does not
 * count as a failure.
 */
function lacksRoom(error: unknown): boolean {
  return hasRejectedResults(error) && fullReasons.has(error.reason);
}

/**
 * Whether the results of a handler can never be stored, for example because they are too large or
 * contain a Promise. Then a retry would only repeat the work.
 */
function isUseless(error: unknown): boolean {
  return hasRejectedResults(error) && error.code === 'INVALID_ARGUMENT';
}

function hasRejectedResults(error: unknown): error is TupletError {
  return error instanceof TupletError && storing.has(error.operation);
}

/** Replaces a thrown value for which even `instanceof` throws, such as a revoked Proxy. */
export function readable(error: unknown): unknown {
  try {
    void (error instanceof Error);
    return error;
  } catch {
    return new Error(messageOf(error));
  }
}

function stackOf(error: unknown): string {
  try {
    if (error instanceof Error && typeof error.stack === 'string') return error.stack;
  } catch {
    // The program has defined a getter that throws.
  }
  return messageOf(error);
}

/** Prints a warning if the program has no listener for failures. */
export function warnOfFailure(error: unknown, { id, tuple, failures }: ActiveClaim): void {
  // Logs must not contain the other fields, which can be personal data.
  const job = `tuple ${id} (${tagOf(firstField(tuple)) ?? 'no tag'})`;
  const isPostponed = error instanceof Postponement || error instanceof BatchFailure;
  // The program has expected a Failure, so its stack does not help.
  const omitsStack = error instanceof Failure || isPostponed;
  const cause = omitsStack && error.cause !== undefined ? `\n${stackOf(error.cause)}` : '';
  const detail = omitsStack ? `${error.message}${cause}` : stackOf(error);
  let text = `a worker failed to process ${job} (attempt ${failures + 1})`;
  if (isPostponed) text = `a worker has postponed ${job}`;
  if (lacksRoom(error))
    text = `there is no room for the results of ${job}; a worker repeats the work after ${postponeMs / 1_000} s`;
  if (isUseless(error))
    text = `the results of ${job} can never be stored, so this tuple is dead or goes to onDead: correct the worker, then call redrive`;
  process.emitWarning(text, {
    type: 'TupletWarning',
    detail,
  });
}
