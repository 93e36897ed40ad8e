/** Keeps the state of a claim, and sends its calls. Programs see only the members of `Claim`. */
import { isDate } from 'node:util/types';
import { durationOfMs, Timestamp, timestampOfMs } from '@tuplet/proto';
import type {
  ClaimReleaseInit,
  SettlementInit,
  TransactionInit,
  WaitInit,
} from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import { failed, type Method, rejected } from '../base/error-call-site.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkedCount,
  checkedDuration,
  checkOptions,
  type FailOptions,
  failChecks,
  type RetryOptions,
  rejectOption,
  retryChecks,
  type StepChanges,
  type WriteManyOptions,
  writeManyChecks,
} from '../base/options.ts';
import { checkOutsideTransaction, stepScope } from '../calls/nested-call-checks.ts';
import { checkTuples, prepare, toDuration, tupleBytes } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { unwinding } from '../calls/unwinding.ts';
import { cannotWait, claimLost, tooLarge } from '../engine/client-errors.ts';
import { pause } from '../grpc/pause.ts';
import { shortReason, toComplete, toVersion, toWrites } from '../transactions/changes.ts';
import type { TransactionRun } from '../transactions/run.ts';
import { type Committer, transact } from '../transactions/transact.ts';
import { type Ending, metaOf, placeOf, type Step, valuesOf } from '../tuples/answers.ts';
import { decodeResult, encodeResult } from '../tuples/step-results.ts';
import type { PreparedTemplate } from '../tuples/template.ts';
import type { Claim, SleepOptions, WaitForOptions } from './claim.ts';
import { type ClaimLink, type ClaimWorker, isAboutLaterChange, leavesClaim } from './claim-link.ts';
import { Failure, Postponement } from './failure.ts';
import { resultsIn } from './returned-tuples.ts';
import { Steps } from './steps.ts';
import { type BegunStep, idempotencyKeyOf, StoredSteps, stepKeyOf } from './stored-steps.ts';
import { Suspension, suspended } from './suspension.ts';

/** Pause before the result of a step is sent again, in ms. */
const retryMs = 1_000;
/** A job can write up to this many tuples, and wait for as many. */
const tuplesMax = 10_000;
const noReasons: readonly string[] = [];

const waitForChecks: Checks<WaitForOptions> = {
  count: (name, count) => checkedCount(name, count, [0, tuplesMax]),
  waitMs: toTimeout,
  until: toUntil,
};
const sleepChecks: Checks<SleepOptions> = { until: toUntil };

/** What a finished `sleep` resolves with. A handler that returns it expects to run again, and must not complete its job. */
export const slept: unique symbol = Symbol('slept');

const noWorker = 'it has no worker; use `space.worker`';
const anotherStep = 'another step runs; await one after the other';
const unawaitedMessage = 'the claim has ended before its step: await each step in the handler';

type TransactionBody = (tx: TransactionRun) => unknown;
type SettleAction = NonNullable<SettlementInit['action']>;

export class ActiveClaim implements Record<keyof Claim, unknown> {
  readonly tuple: unknown[];
  readonly id: number;
  readonly token: number;
  readonly failures: number;
  readonly errors: number;
  readonly crashes: number;
  readonly reasons: readonly string[];
  readonly ending: Ending | undefined;
  /** Set while the transaction of `complete` runs. */
  completion: Promise<unknown> | undefined;
  /** Set if the job must run again alone. It decides the outcome, even if the handler catches it. */
  postponement: Postponement | undefined;
  readonly #calls: SpaceCalls;
  readonly #link: ClaimLink;
  readonly #stepChanges: StepChanges | undefined;
  #isSettled = false;
  /** The job's turn in a wait queue. The first commit uses it up. */
  #place: Uint8Array | undefined;
  #interruption: Failure | TupletError | undefined;
  // Most claims need none of these, so they are created when they are first used.
  #controller: AbortController | undefined;
  #steps: Steps | undefined;
  /** Set once the job waits without its worker. */
  #suspension: Suspension | undefined;

  constructor(tuple: unknown[], calls: SpaceCalls, link: ClaimLink, stepChanges?: StepChanges) {
    const { id = 0, revision = 0, failures = 0, job } = metaOf(tuple) ?? {};
    this.tuple = tuple;
    this.id = id;
    this.token = revision;
    this.failures = failures;
    this.errors = job?.errors ?? failures;
    this.crashes = job?.crashes ?? 0;
    this.reasons = job?.reasons ?? noReasons;
    this.ending = job?.ending;
    this.#place = placeOf(tuple);
    this.#calls = calls;
    this.#link = link;
    this.#stepChanges = stepChanges;
  }

  // State

  get idempotencyKey(): string {
    return idempotencyKeyOf(metaOf(this.tuple));
  }

  get isSettled(): boolean {
    return this.#isSettled;
  }

  /** Why the work should end: a Failure if the job is ending, and a TupletError if the claim is lost. */
  get interruption(): Failure | TupletError | undefined {
    return this.#interruption;
  }

  get isLost(): boolean {
    return this.#interruption instanceof TupletError;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#interruption !== undefined) this.#controller.abort(this.#interruption);
    this.#link.watch?.();
    return this.#controller.signal;
  }

  /** The job is ending (JOB_CANCELLED), or the claim has ended for this reason. */
  interrupt(why: TupletError): void {
    if (this.isLost) return;
    if (why.reason === 'JOB_CANCELLED')
      this.#interruption ??= new Failure(why.message, { retry: false });
    else {
      this.#interruption = why.reason === 'SPACE_NOT_FOUND' ? claimLost(why.message) : why;
      this.#link.ended?.(false);
    }
    const reason = this.#interruption;
    // Abort later, because listeners of the signal must not run inside the SDK.
    if (this.#controller !== undefined) queueMicrotask(() => this.#controller?.abort(reason));
  }

  #checkOpen(): void {
    if (this.#isSettled || this.isLost) throw claimLost();
  }

  /** Throws if the calling code must not use the claim. */
  #checkCaller(method: Method): void {
    checkOutsideTransaction(method);
    if (this.#suspension !== undefined) throw this.#suspension.refusal();
  }

  /** Runs a public method that can make the job wait. */
  #mayWait<Result>(method: Method, body: () => Promise<Result>): Promise<Result> {
    try {
      this.#checkCaller(method);
    } catch (error) {
      return rejected(error, method);
    }
    return unwinding(body(), () => this.#suspension?.error);
  }

  /** Notes what the error of a call says about the claim, and returns the error for the program. */
  #learn(error: unknown): TupletError {
    const failure = TupletError.from(error);
    if (isAboutLaterChange(failure)) return failure;
    if (hasEnded(failure) || failure.reason === 'JOB_CANCELLED') this.interrupt(failure);
    const cause = this.#interruption;
    const isDeleted = cause instanceof TupletError && cause.reason === 'TUPLE_DELETED';
    return isDeleted && hasEnded(failure)
      ? claimLost(`the tuple was deleted: ${cause.message}`, cause)
      : failure;
  }

  // Steps

  get steps(): ReadonlyMap<string, BegunStep> {
    return this.#ownSteps.stored.list();
  }

  async step(name: string, run: (key: string) => unknown, ...others: never[]): Promise<unknown> {
    try {
      this.#checkCaller(methods.step);
      checkStep(run, others);
    } catch (error) {
      return rejected(error, methods.step);
    }
    this.#checkAlone();
    const step = this.runStep(name, run);
    return await (this.#link.worker?.track(step) ?? step);
  }

  /** Like `step`, but also for a job of a batch. */
  async runStep(given: string, run: (key: string) => unknown): Promise<unknown> {
    const steps = this.#ownSteps;
    const name = steps.stored.nameOf(given);
    try {
      this.#checkOpen();
      const stored = steps.begin(name);
      if (stored?.wait !== undefined) await steps.check(stored);
      if (stored !== undefined) return stored.result;
    } catch (error) {
      return rejected(error, methods.step);
    }
    this.#link.watch?.();
    const { traces } = this.#calls;
    const call = (): unknown => stepScope.run(this, run, stepKeyOf(metaOf(this.tuple), name));
    const body = async (): Promise<unknown> => {
      await steps.stored.admit(name);
      // A step in doubt may have had its effect, so the job must not be dropped from now on.
      if (this.ending === undefined && this.#interruption === undefined)
        await this.#store({ kind: 'begin', value: name });
      if (this.#interruption instanceof Failure) throw this.#interruption;
      // A parallel step may have ended the claim meanwhile.
      if (this.#isSettled || this.isLost) return failed(claimLost(), methods.step);
      return await (traces.isOn ? traces.step(this, name, call) : call());
    };
    return await steps.run(methods.step, name, body);
  }

  transact(name: string, run: unknown, ...others: never[]): Promise<unknown> {
    return this.#mayWait(methods.transact, () => this.#transact(name, run, others));
  }

  async #transact(given: string, run: unknown, others: readonly unknown[]): Promise<unknown> {
    const steps = this.#ownSteps;
    const name = steps.stored.nameOf(given);
    this.#checkAlone();
    try {
      checkStep(run, others);
      this.#checkOpen();
      const stored = steps.begin(name);
      if (stored?.wait !== undefined) await steps.check(stored);
      if (stored !== undefined) return stored.result;
    } catch (error) {
      return rejected(error, methods.transact);
    }
    const step = steps
      .runTransaction(name, () => this.#transactStep(name, run as TransactionBody))
      .catch((error) => failedIn(methods.transact, error));
    return await (this.#link.worker?.track(step) ?? step);
  }

  async #transactStep(name: string, run: TransactionBody): Promise<unknown> {
    await this.#ownSteps.stored.admit(name);
    const inner = this.#isInStep;
    const commit: Committer['commit'] = async (transaction, result, options) => {
      const value = {
        claim: toVersion(this),
        step: { name, result: result as Uint8Array | undefined, inner },
      };
      const changes = [
        { kind: { kind: 'saveStep', value } } as const,
        ...(transaction.changes ?? []),
      ];
      const send = () => this.#calls.commit(this.#traced({ ...transaction, changes }), options);
      try {
        await (this.#link.worker?.whenRoom(send) ?? send());
      } catch (error) {
        const failure = this.#isSettled ? TupletError.from(error) : this.#learn(error);
        const isEnding = failure.reason === 'JOB_CANCELLED' && !isAboutLaterChange(failure);
        throw isEnding ? this.#interruption : failure;
      }
    };
    const wait = this.#waitWithoutWorker(methods.transact, 1);
    const committer = { commit, wait, firstChange: 1, place: this.#place };
    const body: TransactionBody = async (tx) => encodeResult(await run(tx));
    const result = await stepScope.run(this, () => transact(this.#calls, body, {}, committer));
    this.#place = undefined;
    return decodeResult(result as Uint8Array | undefined);
  }

  /** How a transaction of this claim waits. `ownSteps` is 1 if the transaction is a step. */
  #waitWithoutWorker(method: Method, ownSteps: number): Committer['wait'] {
    const { worker } = this.#link;
    if (worker === undefined) return undefined;
    return async (wait) => {
      this.#checkAlone();
      if (!this.#ownSteps.canWait(ownSteps)) throw cannotWait(anotherStep);
      return await this.#leave(worker, method, () => ({ kind: 'waitFor', value: wait }));
    };
  }

  get #ownSteps(): Steps {
    this.#steps ??= new Steps(new StoredSteps(metaOf(this.tuple), this.#stepChanges), (step) =>
      this.#store({ kind: 'step', value: { ...step, inner: this.#isInStep } }),
    );
    return this.#steps;
  }

  get #isInStep(): boolean {
    return stepScope.getStore() === this;
  }

  /** A step's function can cover the whole batch, and a later batch must not get its result. */
  #checkAlone(): void {
    if (!this.#link.worker?.isInBatch) return;
    const message =
      'a job that has steps or waits of its own runs alone; for one call with all jobs of a batch, use `batch.step`';
    this.postponement = new Postponement(message, 0, 1);
    throw this.postponement;
  }

  /** Stores a step or its begin. Retries while that can succeed, because otherwise the step would run again. */
  async #store(action: SettleAction): Promise<void> {
    for (;;) {
      try {
        this.#checkOpen();
        return await this.#link.settle({ claim: toVersion(this), action });
      } catch (error) {
        const failure = this.#isSettled ? claimLost(unawaitedMessage) : this.#learn(error);
        if (failure.reason === 'JOB_CANCELLED') throw this.#interruption;
        if (!failure.retryable) return failed(failure, methods.step);
      }
      await pause(retryMs);
    }
  }

  sleep(name: string, time: number | SleepOptions): Promise<unknown> {
    return this.#mayWait(methods.sleep, async () => {
      await this.#wait(methods.sleep, name, () => toSleep(time));
      return slept;
    });
  }

  snooze(ms: number): Promise<never> {
    return this.#mayWait(methods.snooze, async () => {
      const { worker } = this.#link;
      this.#checkAlone();
      if (worker === undefined || !this.#ownSteps.canWait(0))
        return await rejected(cannotWait(worker ? anotherStep : noWorker), methods.snooze);
      const action = (): SettleAction => ({
        kind: 'release',
        value: { retryIn: durationOfMs(requiredMs(ms, 0)) },
      });
      return await worker.track(this.#leave(worker, methods.snooze, action));
    });
  }

  waitFor(name: string, template: unknown, options?: WaitForOptions): Promise<unknown> {
    return this.#mayWait(methods.waitFor, () => this.#waitFor(name, template, options));
  }

  async #waitFor(name: string, template: unknown, options?: WaitForOptions): Promise<unknown> {
    let prepared: PreparedTemplate;
    try {
      checkOptions(options, waitForChecks);
      prepared = prepare(template);
    } catch (error) {
      return rejected(error, methods.waitFor);
    }
    const { count, waitMs, until } = options ?? {};
    if (count === 0) return [];
    const { tuples } = await this.#wait(methods.waitFor, name, () => ({
      template: prepared.encode(),
      count: count ?? 1,
      timeout: toTimeout('waitMs', waitMs),
      until: toUntil('until', until),
    }));
    const found = tuples?.map((tuple) => valuesOf(tupleBytes(tuple), prepared));
    return count === undefined ? found?.[0] : found;
  }

  /** Resolves only if an earlier attempt has finished the wait. */
  #wait(method: Method, name: string, encode: () => WaitInit): Promise<Step> {
    this.#checkAlone();
    const step = this.#runWait(method, this.#ownSteps.stored.nameOf(name), encode);
    return this.#link.worker?.track(step) ?? step;
  }

  async #runWait(method: Method, name: string, encode: () => WaitInit): Promise<Step> {
    const { worker } = this.#link;
    try {
      this.#checkOpen();
      const wait = encode();
      const stored = await this.#ownSteps.beginWait(name);
      if (stored !== undefined) {
        await this.#ownSteps.check(stored, wait);
        return stored;
      }
      if (worker === undefined) throw cannotWait(noWorker);
    } catch (error) {
      return rejected(error, method);
    }
    return await this.#leave(worker, method, () => ({
      kind: 'waitFor',
      value: { ...encode(), name },
    }));
  }

  /** Ends the claim, and this run of its handler. */
  async #leave(worker: ClaimWorker, method: Method, action: () => SettleAction): Promise<never> {
    await this.#endWith(method, action).catch((error: TupletError) => {
      if (error.reason !== 'JOB_CANCELLED' && error.reason !== 'OUTCOME_UNKNOWN') throw error;
    });
    this.completion = undefined;
    this.#suspension = new Suspension(method.name);
    worker.leave(this.#suspension);
    throw suspended();
  }

  async extend(ms: number, options?: CallOptions): Promise<void> {
    try {
      if (this.#suspension !== undefined) throw this.#suspension.refusal();
      checkOptions(options, callChecks);
      const action: SettleAction = { kind: 'extend', value: durationOfMs(requiredMs(ms, 1)) };
      if (!this.#link.hasTimeout) this.#checkOpen();
      else await this.#link.settle({ claim: toVersion(this), action }, options);
    } catch (error) {
      return rejected(this.#isSettled ? error : this.#learn(error), methods.extend);
    }
  }

  // The end

  complete(results: unknown = [], options?: WriteManyOptions): Promise<unknown> {
    if (typeof results === 'function')
      return this.#mayWait(methods.complete, () =>
        this.#completeIn(results as TransactionBody, options),
      );
    return this.#end(methods.complete, () => {
      this.#checkCaller(methods.complete);
      const tuples = results as readonly unknown[];
      checkOptions(options, writeManyChecks);
      checkTuples('results', tuples);
      if (tuples.length > tuplesMax) throw tooLarge(tuples.length, tuplesMax, 'results');
      return this.#complete({ changes: toWrites(tuples, options), place: this.#place }, options);
    });
  }

  async #completeIn(run: TransactionBody, options: CallOptions | undefined): Promise<unknown> {
    const commit: Committer['commit'] = (transaction, _, left) =>
      // Without a timeout of the program, a worker resends its report for as long as it takes.
      this.#end(methods.complete, () => this.#complete(transaction, options && left));
    const wait = this.#waitWithoutWorker(methods.complete, 0);
    try {
      checkOptions(options, callChecks);
      this.#checkOpen();
      const committer = { commit, wait, firstChange: 1, place: this.#place };
      const body: TransactionBody = async (tx) => {
        const returned = await run(tx);
        const results = returned === tx.lastResult ? undefined : resultsIn(returned);
        return results === undefined ? returned : tx.writeMany(results);
      };
      this.completion = stepScope.run(this, () => transact(this.#calls, body, options, committer));
      return await this.completion;
    } catch (error) {
      return await failedIn(methods.complete, error);
    } finally {
      this.completion = undefined;
    }
  }

  #complete(transaction: TransactionInit, options: CallOptions | undefined): Promise<void> {
    const changes = [toComplete(this), ...(transaction.changes ?? [])];
    return this.#link.complete(this.#traced({ ...transaction, changes }), options);
  }

  #traced(transaction: TransactionInit): TransactionInit {
    const { traces } = this.#calls;
    const writes = traces.isOn && (transaction.changes?.length ?? 0) > 1;
    return writes ? { ...transaction, trace: traces.ofResults(this) } : transaction;
  }

  completedElsewhere(): void {
    // A worker's node counts the job until it gets a report. That then finds no claim.
    if (this.#link.worker !== undefined) this.release().catch(() => {});
    this.#isSettled = true;
    this.#link.ended?.(true);
  }

  /** Only workers pass `skipsEnd`. */
  fail(reason: string, options?: FailOptions, skipsEnd = false): Promise<void> {
    if (this.postponement !== undefined) return this.release();
    const action = (): SettleAction => {
      this.#checkCaller(methods.fail);
      checkOptions(options, failChecks);
      if (typeof reason !== 'string') rejectOption('reason', reason, 'a string');
      const retryIn = toDuration(options?.retryInMs);
      const final = options?.retry === false;
      const value = { reason: shortReason(reason), retryIn, final, skipsEnd };
      return { kind: 'fail', value };
    };
    return this.#endWith(methods.fail, action, options);
  }

  /** Only workers pass `details`. */
  release(options?: RetryOptions, details?: ClaimReleaseInit): Promise<void> {
    const action = (): SettleAction => {
      if (details === undefined) this.#checkCaller(methods.release);
      checkOptions(options, retryChecks);
      const retryIn = toDuration(options?.retryInMs);
      // A cancelled job will not run its step, so it need not run alone.
      const batchMax = this.#interruption ? undefined : this.postponement?.batchMax;
      return { kind: 'release', value: { batchMax, ...details, retryIn } };
    };
    return this.#endWith(methods.release, action, options);
  }

  #endWith(method: Method, action: () => SettleAction, options?: CallOptions): Promise<void> {
    return this.#end(method, () =>
      this.#link.settle({ claim: toVersion(this), action: action() }, options),
    );
  }

  #end(method: Method, send: () => Promise<void>): Promise<void> {
    if (this.postponement && method !== methods.release) return Promise.reject(this.postponement);
    let answer: Promise<void>;
    try {
      answer = send();
    } catch (error) {
      return rejected(error, method);
    }
    this.#isSettled = true;
    return answer.then(
      () => this.#link.ended?.(true),
      (error) => {
        const failure = this.#learn(error);
        const isOver =
          (hasEnded(failure) || failure.reason === 'JOB_CANCELLED') && !isAboutLaterChange(failure);
        // If the end of a worker's job is rejected, its node fails the job.
        if (isOver || (this.#link.worker !== undefined && !leavesClaim(failure)))
          this.#link.ended?.(false);
        else this.#isSettled = false;
        return failed(failure, method);
      },
    );
  }
}

/** The public methods. Errors contain their names. */
const methods: ActiveClaim = ActiveClaim.prototype;
// A worker must tell its errors from those of `Space.transact`.
Object.defineProperty(methods.transact, 'name', { value: 'claim.transact' });

/** Rejects without changing the claim's state, because the error can come from the program's own function. */
function failedIn(method: Method, error: unknown): Promise<never> {
  return error instanceof TupletError ? failed(error, method) : Promise.reject(error);
}

/** Whether a call failed because the claim has ended. Dropping a space ends all its claims. */
export function hasEnded({ reason }: TupletError): boolean {
  return reason === 'CLAIM_LOST' || reason === 'TUPLE_DELETED' || reason === 'SPACE_NOT_FOUND';
}

function toSleep(time: number | SleepOptions): WaitInit {
  if (typeof time === 'number') return { timeout: toTimeout('ms', time) };
  if (time?.until === undefined)
    rejectOption('ms', time, 'a number of milliseconds, or { until: date }');
  checkOptions(time, sleepChecks);
  return { until: toUntil('until', time.until) };
}

/** A negative time counts as 0, because a handler can compute it from a past date. */
function toTimeout(name: string, ms: number | undefined): WaitInit['timeout'] {
  return toDuration(checkedDuration(name, typeof ms === 'number' ? Math.max(0, ms) : ms));
}

/** A number is rejected, because it could be seconds, milliseconds or a duration. */
function toUntil(name: string, date: Date | Timestamp | undefined): WaitInit['until'] {
  if (date === undefined || date instanceof Timestamp) return date;
  if (!isDate(date) || Number.isNaN(date.getTime()))
    rejectOption(name, date, 'a valid Date or a Timestamp');
  return timestampOfMs(Math.max(0, date.getTime()));
}

function requiredMs(ms: number, leastMs: number): number {
  return checkedDuration('ms', ms, leastMs) ?? rejectOption('ms', ms, 'a number of milliseconds');
}

/** Checks the arguments of a step after its name. A caller that guesses an option must not rely on it. */
export function checkStep(run: unknown, [options]: readonly unknown[]): void {
  if (typeof run !== 'function') rejectOption('run', run, 'a function');
  if (options !== undefined) rejectOption('options', options, 'omitted, because a step has none');
}
