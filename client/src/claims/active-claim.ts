/** Keeps the state of a claim, and sends its calls. Programs see only the members of `Claim`. */
import { isDate } from 'node:util/types';
import { durationOfMs, Timestamp, timestampOfMs } from '@tuplet/proto';
import type { ClaimReleaseInit, SettleItemInit, WaitInit } from '@tuplet/proto/contract';
import { failed, type Method, rejected } from '../calls/caller.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkedCount,
  checkedDuration,
  checkOptions,
  checkTuples,
  type FailOptions,
  failChecks,
  type RetryOptions,
  rejectOption,
  retryChecks,
  type WaitOptions,
  type WriteManyOptions,
  writeManyChecks,
} from '../calls/options.ts';
import { prepare, toDuration, toWriteItems } from '../calls/request-fields.ts';
import { cannotWait, claimLost, tooLarge } from '../engine/reasons.ts';
import { errorFor, TupletError } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import type { Traces } from '../tracing/traces.ts';
import { type Ending, metaOf, type Step, valuesOf } from '../tuples/answers.ts';
import type { PreparedTemplate } from '../tuples/template.ts';
import type { Claim, SleepOptions, WaitForOptions } from './claim.ts';
import { type ClaimKey, type ClaimLink, shortReason, toVersion } from './claim-link.ts';
import { Failure, Postponement } from './failure.ts';
import { encoded, JoinedTuples } from './joined-tuples.ts';
import { type BegunStep, begunStepsOf, Steps, stepKeyOf } from './steps.ts';

/** Pause before the result of a step is sent again, in ms. */
const retryMs = 1_000;
/** A job can write up to this many tuples, and wait for as many. */
const tuplesMax = 10_000;
const noReasons: readonly string[] = [];

const waitForChecks: Checks<WaitForOptions> = {
  count: (name, count) => checkedCount(name, count, [0, tuplesMax]),
  timeoutMs: toTimeout,
  until: toUntil,
};
const sleepChecks: Checks<SleepOptions> = { until: toUntil };

const unawaitedMessage = 'the claim has ended before its step: await each step in the handler';
const movedMessage =
  'the new content has another tag or key than the claimed tuple: keep both, or complete the claim with the new tuple as its result';

type SettleOutcome = NonNullable<SettleItemInit['outcome']>;

/** What a claim needs from its space. See ClaimCalls. */
export interface ClaimSpace {
  readonly traces: Traces;
  claim(template: unknown, wait: WaitOptions, anchor: ClaimKey): Promise<ActiveClaim | undefined>;
  exists(template: unknown, options: CallOptions): Promise<boolean>;
  replace(claim: ClaimKey, tuple: Uint8Array, options?: CallOptions): Promise<void>;
}

export class ActiveClaim implements Record<keyof Claim, unknown> {
  readonly tuple: unknown[];
  readonly id: number;
  readonly token: number;
  readonly failures: number;
  readonly errors: number;
  readonly crashes: number;
  readonly reasons: readonly string[];
  readonly ending: Ending | undefined;
  readonly #space: ClaimSpace;
  readonly #link: ClaimLink;
  #isSettled = false;
  #interruption: Failure | TupletError | undefined;
  // Most claims need none of these, so they are created when they are first used.
  #controller: AbortController | undefined;
  #joined: JoinedTuples<ActiveClaim> | undefined;
  #steps: Steps | undefined;

  constructor(tuple: unknown[], space: ClaimSpace, link: ClaimLink) {
    const { id = 0, revision = 0, failures = 0, job } = metaOf(tuple) ?? {};
    this.tuple = tuple;
    this.id = id;
    this.token = revision;
    this.failures = failures;
    this.errors = job?.errors ?? failures;
    this.crashes = job?.crashes ?? 0;
    this.reasons = job?.reasons ?? noReasons;
    this.ending = job?.ending;
    this.#space = space;
    this.#link = link;
  }

  // State

  get isSettled(): boolean {
    return this.#isSettled;
  }

  /** Why the work should end: a Failure if the job is stopped, and a TupletError if the claim is lost. */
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

  /** The job is stopped (TUPLE_STOPPED), or the claim has ended for this reason. */
  interrupt(why: TupletError): void {
    if (this.isLost) return;
    if (why.reason === 'TUPLE_STOPPED')
      this.#interruption ??= new Failure(why.message, { retry: false });
    else {
      this.#interruption = why.reason === 'SPACE_NOT_FOUND' ? claimLost(why.message) : why;
      this.#ended(false);
    }
    const reason = this.#interruption;
    // Abort later, because listeners of the signal must not run inside the SDK.
    if (this.#controller !== undefined) queueMicrotask(() => this.#controller?.abort(reason));
  }

  #ended(isSettled: boolean): void {
    this.#link.ended?.(isSettled);
    for (const joined of this.#joined?.joined ?? []) joined.#ended(isSettled);
  }

  #checkOpen(): void {
    if (this.#isSettled || this.isLost) throw claimLost();
  }

  /** Notes what the error of a call says about the claim, and returns the error for the program. */
  #learn(error: unknown): TupletError {
    const failure = TupletError.from(error);
    if (hasEnded(failure) || failure.reason === 'TUPLE_STOPPED') this.interrupt(failure);
    const cause = this.#interruption;
    const isCancelled = cause instanceof TupletError && cause.reason === 'TUPLE_CANCELLED';
    return isCancelled && hasEnded(failure)
      ? claimLost(`the tuple was cancelled: ${cause.message}`, cause)
      : failure;
  }

  // Joined tuples

  get joinedTuples(): JoinedTuples<ActiveClaim> {
    this.#joined ??= new JoinedTuples<ActiveClaim>(this, {
      exists: (template, options) => this.#space.exists(template, options),
      join: async (template, options) => {
        const joined = await this.#space.claim(template, options, this);
        // The claim may have ended meanwhile.
        if (this.isLost || this.#isSettled) joined?.interrupt(claimLost());
        return joined;
      },
    });
    return this.#joined;
  }

  update(
    template: unknown,
    change: (tuple: never) => unknown,
    options?: WaitOptions,
  ): Promise<unknown> {
    if (this.#steps?.isCalling) return failed(inStep(), methods.update);
    return this.joinedTuples.update(methods.update, template, change, options);
  }

  take(template: unknown, options?: WaitOptions): Promise<unknown> {
    if (this.#steps?.isCalling) return failed(inStep(), methods.take);
    return this.joinedTuples.take(methods.take, template, options);
  }

  undo(): void {
    this.#joined?.undo();
  }

  // Steps

  get steps(): ReadonlyMap<string, BegunStep> {
    return begunStepsOf(metaOf(this.tuple));
  }

  async step(name: string, run: (key: string) => unknown, ...others: never[]): Promise<unknown> {
    try {
      checkStep(run, others);
    } catch (error) {
      return rejected(error, methods.step);
    }
    this.#checkAlone();
    const step = this.runStep(name, run);
    return await (this.#link.worker?.track(step) ?? step);
  }

  /** Like `step`, but also for a job of a batch. */
  async runStep(name: string, run: (key: string) => unknown): Promise<unknown> {
    const steps = this.#ownSteps;
    try {
      this.#checkOpen();
      const stored = steps.begin(name);
      if (stored?.wait !== undefined) await steps.check(stored);
      if (stored !== undefined) return stored.result;
    } catch (error) {
      return rejected(error, methods.step);
    }
    this.#link.watch?.();
    const { worker } = this.#link;
    const { traces } = this.#space;
    const call = (): unknown => steps.call(run, stepKeyOf(metaOf(this.tuple), name));
    const body = async (): Promise<unknown> => {
      if (worker?.recordsSteps && this.#interruption === undefined)
        await this.#store({ kind: 'begin', value: name });
      if (this.#interruption instanceof Failure) throw this.#interruption;
      // A parallel step may have ended the claim meanwhile.
      if (this.#isSettled || this.isLost) return failed(claimLost(), methods.step);
      return await (traces.isOn ? traces.step(this, name, call) : call());
    };
    return await steps.run(methods.step, name, body);
  }

  get #ownSteps(): Steps {
    const stored = metaOf(this.tuple)?.job?.steps ?? [];
    this.#steps ??= new Steps(stored, (value) => this.#store({ kind: 'step', value }));
    return this.#steps;
  }

  /** A step's function can cover the whole batch, and a later batch must not get its result. */
  #checkAlone(): void {
    if (!this.#link.worker?.isInBatch) return;
    const message =
      'a job that has steps or waits of its own runs alone; for one call with all jobs of a batch, use `batch.step`';
    throw new Postponement(message, 0, 1);
  }

  /** Stores a step or its begin. Retries while that can succeed, because otherwise the step would run again. */
  async #store(outcome: SettleOutcome): Promise<void> {
    for (;;) {
      try {
        this.#checkOpen();
        return await this.#link.settle({ claim: toVersion(this), outcome });
      } catch (error) {
        const failure = this.#isSettled ? claimLost(unawaitedMessage) : this.#learn(error);
        if (failure.reason === 'TUPLE_STOPPED') throw this.#interruption;
        if (!failure.retryable) return failed(failure, methods.step);
      }
      await pause(retryMs);
    }
  }

  async sleep(name: string, time: number | SleepOptions): Promise<void> {
    await this.#wait(methods.sleep, name, () => {
      if (typeof time === 'number') return { timeout: toTimeout('ms', time) };
      if (time?.until === undefined)
        rejectOption('ms', time, 'a number of milliseconds, or { until: date }');
      checkOptions(time, sleepChecks);
      return { until: toUntil('until', time.until) };
    });
  }

  async waitFor(name: string, template: unknown, options?: WaitForOptions): Promise<unknown> {
    let prepared: PreparedTemplate;
    try {
      checkOptions(options, waitForChecks);
      prepared = prepare(template);
    } catch (error) {
      return rejected(error, methods.waitFor);
    }
    const { count, timeoutMs, until } = options ?? {};
    if (count === 0) return [];
    const { tuples } = await this.#wait(methods.waitFor, name, () => ({
      template: prepared.encode(),
      count: count ?? 1,
      timeout: toTimeout('timeoutMs', timeoutMs),
      until: toUntil('until', until),
    }));
    const found = tuples?.map((tuple) => valuesOf(encoded(tuple), prepared));
    return count === undefined ? found?.[0] : found;
  }

  /** Resolves only if an earlier attempt has finished the wait. */
  async #wait(method: Method, name: string, encode: () => WaitInit): Promise<Step> {
    this.#checkAlone();
    const { worker } = this.#link;
    try {
      this.#checkOpen();
      const stored = await this.#ownSteps.beginWait(name);
      if (stored !== undefined) {
        await this.#ownSteps.check(stored, encode());
        return stored;
      }
      if (worker === undefined) throw cannotWait('it has no worker; use `space.worker`');
    } catch (error) {
      return rejected(error, method);
    }
    const item = () => this.#returning({ kind: 'wait', value: { ...encode(), name } });
    await this.#end(method, item).catch((error: TupletError) => {
      if (error.reason !== 'TUPLE_STOPPED' && error.reason !== 'OUTCOME_UNKNOWN') throw error;
    });
    worker.leave();
    // An error could be caught, and the handler would continue as if the wait had failed.
    return new Promise(() => {});
  }

  // Progress

  async save(tuple: unknown, options?: CallOptions): Promise<void> {
    if (this.#isSettled || this.isLost) return failed(claimLost(), methods.save);
    try {
      checkOptions(options, callChecks);
      const bytes = encoded(tuple);
      const replace = (): Promise<void> => this.#space.replace(this, bytes, options);
      await (this.#link.worker?.whenRoom(replace) ?? replace());
    } catch (error) {
      const failure = this.#learn(error);
      const isMoved = failure.reason === 'ROUTE_CHANGES';
      return failed(isMoved ? failure.saying(movedMessage) : failure, methods.save);
    }
  }

  async extend(ms: number, options?: CallOptions): Promise<void> {
    try {
      checkOptions(options, callChecks);
      const outcome: SettleOutcome = { kind: 'extend', value: durationOfMs(requiredMs(ms, 1)) };
      if (!this.#link.hasTimeout) this.#checkOpen();
      else await this.#link.settle({ claim: toVersion(this), outcome }, options);
    } catch (error) {
      return rejected(this.#isSettled ? error : this.#learn(error), methods.extend);
    }
  }

  // The end

  complete(results: readonly unknown[] = [], options?: WriteManyOptions): Promise<void> {
    return this.#end(methods.complete, () => this.#completion(results, options), options);
  }

  fail(reason: string, options?: FailOptions): Promise<void> {
    const item = (): SettleItemInit => {
      checkOptions(options, failChecks);
      if (typeof reason !== 'string') rejectOption('reason', reason, 'a string');
      const retryIn = toDuration(options?.retryInMs);
      const value = { reason: shortReason(reason), retryIn, final: options?.retry === false };
      return this.#returning({ kind: 'fail', value });
    };
    return this.#end(methods.fail, item, options);
  }

  /** Only workers pass `details`. */
  release(options?: RetryOptions, details?: ClaimReleaseInit): Promise<void> {
    const item = (): SettleItemInit => {
      checkOptions(options, retryChecks);
      const value = { ...details, retryIn: toDuration(options?.retryInMs) };
      return this.#returning({ kind: 'release', value });
    };
    return this.#end(methods.release, item, options);
  }

  #completion(tuples: readonly unknown[], options: WriteManyOptions | undefined): SettleItemInit {
    checkOptions(options, writeManyChecks);
    checkTuples('results', tuples);
    if (tuples.length > tuplesMax) throw tooLarge(tuples.length, tuplesMax, 'results');
    const results = toWriteItems(tuples, options);
    const { traces } = this.#space;
    const trace = results.length > 0 && traces.isOn ? traces.ofResults(this) : undefined;
    const changes = this.#joined?.changes(tuples);
    for (const [replaces, tuple] of changes?.changed ?? []) results.push({ tuple, replaces });
    return {
      claim: toVersion(this),
      outcome: { kind: 'complete', value: { results, trace } },
      joined: changes?.joined.map(toVersion),
      returned: changes?.returned.map(toVersion),
    };
  }

  /** An end after which the joined tuples return unchanged. */
  #returning(outcome: SettleOutcome): SettleItemInit {
    return { claim: toVersion(this), outcome, joined: this.#joined?.joined.map(toVersion) };
  }

  #end(method: Method, item: () => SettleItemInit, options?: CallOptions): Promise<void> {
    let answer: Promise<void>;
    try {
      answer = this.#link.settle(item(), options);
    } catch (error) {
      return error instanceof Postponement ? Promise.reject(error) : rejected(error, method);
    }
    this.#isSettled = true;
    return answer.then(
      () => this.#ended(true),
      (error) => {
        const failure = this.#learn(error);
        const isOver = hasEnded(failure) || failure.reason === 'TUPLE_STOPPED';
        // If the end of a worker's job is rejected, its node fails the job.
        if (isOver || this.#link.worker !== undefined) this.#ended(false);
        else this.#isSettled = false;
        return failed(failure, method);
      },
    );
  }
}

/** The public methods. Errors contain their names. */
const methods: ActiveClaim = ActiveClaim.prototype;

/** Whether a call failed because the claim has ended. Dropping a space ends all its claims. */
export function hasEnded({ reason }: TupletError): boolean {
  return reason === 'CLAIM_LOST' || reason === 'TUPLE_CANCELLED' || reason === 'SPACE_NOT_FOUND';
}

function inStep(): TupletError {
  const message =
    'a step cannot take or update tuples, because a retry skips it: call claim.take and claim.update outside of steps';
  return errorFor('REQUEST_INVALID', message);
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
