/**
 * What a program can do with a claimed tuple (semantics §5): complete, fail, release or extend the
 * claim, save progress, and take joined tuples.
 */
import { clearTimeout, setTimeout } from 'node:timers';
import { encodeValue, timerMsMax } from '@tuplet/proto';
import { failed, type Method } from '../calls/caller.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkedDuration,
  checkOptions,
  checkTuples,
  type FailOptions,
  failChecks,
  type RetryOptions,
  rejectOption,
  retryChecks,
  timesOfEach,
  type WaitOptions,
  type WriteManyOptions,
  writeManyChecks,
} from '../calls/options.ts';
import { BodyWriter, checked } from '../calls/request-body.ts';
import { claimLost, inStep } from '../engine/reasons.ts';
import type { Session } from '../engine/session.ts';
import { TupletError } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import type { HeartbeatThread } from '../heartbeat/heartbeat.ts';
import { traceField } from '../tracing/trace-field.ts';
import type { Traces } from '../tracing/traces.ts';
import { metaOf } from '../tuples/answers.ts';
import type { AnyTuple, Found, TemplateFor, WritableTuple } from '../tuples/typed.ts';
import { toStored, toStoredFields, type Writable } from '../tuples/value.ts';
import { Failure } from './failure.ts';
import { JoinedTuples } from './joined-tuples.ts';
import type { Settler } from './settler.ts';
import { LimitedSteps, type Permits, type StepOptions, stepChecks } from './step-limits.ts';
import {
  type BegunStep,
  begunStepsOf,
  ownStepPrefix,
  type Returned,
  type StepResult,
  Steps,
  stepKeyOf,
} from './steps.ts';

const bodies = new BodyWriter();
/** The server stores only this many characters of a reason. */
const reasonCharactersMax = 500;
const noReasons: readonly string[] = [];
/** The server accepts names of steps with up to so many characters. */
const stepNameMax = 200;
/** Pause before a result is sent again, in ms. */
const retryMs = 1_000;
/** With these reasons, the server rejects the results of a handler until there is room. */
export const fullReasons: ReadonlySet<string> = new Set(['SPACE_FULL', 'DISK_FULL', 'MEMORY_FULL']);
/**
 * Only a claim that lasts longer than this many ms is watched, because that needs a call. Long
 * enough for most handlers, and short enough to stop the others soon.
 */
const watchAfterMs = 100;
/** The server answers a watch of a stopped job at once. It is repeated after this many ms. */
const stoppedWatchMs = 1_000;
/**
 * With more claims than this, a worker watches only those whose handlers ask for it. Each watch is
 * an open call, and half of a stream's calls must stay free for ending claims.
 */
const watchedClaimsMax = 8_192;

const movedMessage =
  'the new content belongs to another partition, ordered group or take limit than the claimed tuple: keep the first field and those of its routing rule and take limit, or complete the claim with the new tuple as its result';

/** Waits up to `waitMs` until a claim has ended. Resolves with the reason. */
export type WatchClaim = (
  claim: { readonly id: number; readonly token: number },
  waitMs: number,
  signal?: AbortSignal,
) => Promise<TupletError | undefined>;

/** The claim that another one joins. */
export interface Anchor {
  readonly id: number;
  readonly token: number;
}

/** What a claim needs from its space. */
export interface ClaimParts {
  /** Claims a joined tuple for this claim. Resolves with undefined if there is none in time. */
  readonly join: (
    template: unknown,
    anchor: Anchor,
    options: WaitOptions,
  ) => Promise<Claim<unknown[]> | undefined>;
  /** Whether there is a matching tuple, which other claims may have. */
  readonly exists: (template: unknown, options: CallOptions) => Promise<boolean>;
  /** Replaces the content of the claimed tuple. */
  readonly replace: (
    claim: Anchor,
    tuple: WritableTuple,
    options?: CallOptions,
  ) => Promise<unknown>;
  readonly session: Session;
  /** Sequence number of the call that claimed the tuple. */
  readonly sequence: number;
  readonly timeoutMs: number | undefined;
  readonly settler: Settler;
  readonly traces?: Traces;
  readonly heartbeatThread: HeartbeatThread;
  readonly watch: WatchClaim;
  readonly permits: Permits;
  /** Aborts when the worker of the claim stops. */
  readonly stopping: AbortSignal | undefined;
  /** See ClaimOptions. */
  readonly stallTimeoutMs: number | undefined;
}

/** Decides when the job of a claim ends early: see termination.ts. */
export interface TerminationGuard {
  /** Aborts when the handler must stop. */
  readonly signal: AbortSignal;
  /** A client has stopped the job. */
  stop(reason: string): void;
  /** Rejects if the step must not begin. */
  beginStep(name: string): Promise<void>;
  /** The result of the step is stored. */
  endStep(name: string): void;
  /** Resolves with the options that `fail` must use instead, or undefined if it is not a failure. */
  failing(reason: string, options: FailOptions | undefined): Promise<FailOptions | undefined>;
  /** Returns the pause that `release` must use instead, in ms. */
  pauseMs(wantedMs: number): number;
  /** The claim has ended. */
  close(): void;
}

/** Call it before the program gets the claim. */
export let guardTermination: (
  claim: Claim<unknown, unknown>,
  termination: TerminationGuard,
) => void;
/** Stores a step of the SDK, or replaces it. */
export let storeOwnStep: (
  claim: Claim<unknown, unknown>,
  name: string,
  result: Writable,
) => Promise<void>;
/** Asks the server whether the job is stopped. Rejects if that is unknown, or the claim has ended. */
export let askForStop: (claim: Claim<unknown, unknown>) => Promise<void>;
/** Lets the claim learn soon if its job is stopped. */
export let watchForStop: (claim: Claim<unknown, unknown>) => void;
/** Whether the job is stopped or has missed its deadline, and whether the handler can have seen that. */
export let stopOf: (claim: Claim<unknown, unknown>) => 'none' | 'requested' | 'seen';
/** Whether the claim has ended because its tuple was cancelled. `signal` may have aborted before. */
export let isCancelled: (claim: Claim<unknown, unknown>) => boolean;
/** Whether a step of the claim waits, runs, or can still store its result. */
export let hasOpenStep: (claim: Claim<unknown, unknown>) => boolean;
/** Whether a result of the claim was rejected, and is sent again until there is room. */
export let waitsForRoom: (claim: Claim<unknown, unknown>) => boolean;
/** The joined tuples of a claim. */
export let joinedTuplesOf: (claim: Claim) => JoinedTuples<Claim>;

/**
 * A claimed tuple. It stays in the space, but no other call gets it. End the claim with `complete`,
 * `fail` or `release`.
 *
 * A claim also ends when it times out, or when the client's session ends, for example because the
 * process dies. The tuple then returns to the space, and this counts as a crash. If the tuple is
 * cancelled (`Space.cancel`), it is gone.
 *
 * If the claim has ended, all methods reject with CLAIM_LOST and change nothing.
 */
export class Claim<Tuple = unknown[], Result = WritableTuple> {
  /** The claimed tuple. */
  readonly tuple: Tuple;
  /** Id of the tuple. */
  readonly id: number;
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
  readonly #parts: ClaimParts;
  /** Created when it is first needed, because it costs more than the rest of the claim. */
  #lost: AbortController | undefined;
  #isLost = false;
  /** The error TUPLE_CANCELLED if the tuple was cancelled. */
  #cancelled: TupletError | undefined;
  readonly #lose = (): void => {
    this.#forget();
    this.#isLost = true;
    for (const joined of this.#joinedChanges?.joined ?? []) joined.#lose();
    // Abort later, because listeners of the signal must not run inside the engine.
    if (this.#lost !== undefined)
      queueMicrotask(() => this.#lost?.abort(this.#cancelled ?? claimLost()));
  };
  /** Stops watching the claim. Undefined until it is watched. */
  #unwatch: (() => void) | undefined;
  /** Whether the program wants to learn soon that the claim has ended. */
  #isWatched = false;
  /** Whether the server has reported that the claim has ended. */
  #hasEnded = false;
  /** When the claim will have timed out, by the clock of `performance`. */
  #endMs = Number.POSITIVE_INFINITY;
  #timer: NodeJS.Timeout | undefined;
  #isSettled = false;
  /** Created when it is first needed. */
  #joinedChanges: JoinedTuples<Claim> | undefined;
  /** True during the synchronous part of a step's function. */
  #isInStep = false;
  #steps: Steps | undefined;
  #limited: LimitedSteps | undefined;
  #termination: TerminationGuard | undefined;
  /** Aborts when the claim is lost or `#termination` stops the handler. */
  #stopSignal: AbortSignal | undefined;
  /** Why a client has stopped the job. */
  #stopReason: string | undefined;
  /** Whether the program has used `signal`, or has seen that `stopRequested` is true. */
  #canSeeStop = false;
  /** Number of calls whose data waits for room. */
  #waitingResults = 0;

  static {
    guardTermination = (claim, termination) => {
      claim.#termination = termination;
      if (claim.#stopReason !== undefined) termination.stop(claim.#stopReason);
      if (claim.#isLost) termination.close();
    };
    storeOwnStep = (claim, name, result) => claim.#storeOwnStep(name, result);
    stopOf = (claim) => {
      if (!(#termination in claim)) return 'none';
      if (!(claim.#termination?.signal.aborted ?? claim.#stopReason !== undefined)) return 'none';
      return claim.#canSeeStop ? 'seen' : 'requested';
    };
    watchForStop = (claim) => {
      if (#ask in claim && claim.#parts.session.claims.size <= watchedClaimsMax) claim.#ask();
    };
    askForStop = async (claim) => {
      const why = await claim.#parts.watch(claim, 0);
      claim.#learn(why);
      if (why !== undefined && why.reason !== 'TUPLE_STOPPED')
        await failed(await claim.#failure(why), methods.step);
    };
    isCancelled = (claim) => #cancelled in claim && claim.#isLost && claim.#cancelled !== undefined;
    hasOpenStep = (claim) => !claim.#isSettled && !claim.#isLost && (claim.#steps?.open ?? 0) > 0;
    waitsForRoom = (claim) => #waitingResults in claim && claim.#waitingResults > 0;
    joinedTuplesOf = (claim) => claim.#joinedTuples;
  }

  /** Use `Space.claim`. */
  constructor(tuple: Tuple & readonly unknown[], parts: ClaimParts) {
    const { id = 0, revision = 0, failures = 0, job } = metaOf(tuple) ?? {};
    this.tuple = tuple;
    this.id = id;
    this.token = revision;
    this.failures = failures;
    this.errors = job?.errors ?? failures;
    this.crashes = job?.crashes ?? 0;
    this.reasons = job?.reasons ?? noReasons;
    this.#stopReason = job?.stopReason;
    this.#parts = parts;
    parts.session.claims.add(this.#lose);
    parts.heartbeatThread.claimed(parts.session.id, parts.stallTimeoutMs);
    if (parts.timeoutMs !== undefined) this.#endAt(performance.now() + parts.timeoutMs);
  }

  /**
   * Aborts when the claim is lost. Another worker can then get the tuple. If the tuple was cancelled,
   * `signal.reason` is a TupletError with the reason TUPLE_CANCELLED, and its message is what the
   * caller of `Space.cancel` has given as the reason.
   *
   * Also aborts when the job is stopped (`Space.stop`), or misses the `deadlineMs` of its worker.
   * `signal.reason` is then a Failure, and the claim continues.
   */
  get signal(): AbortSignal {
    this.#canSeeStop = true;
    if (this.#termination === undefined) return this.#lostSignal;
    this.#stopSignal ??= AbortSignal.any([this.#lostSignal, this.#termination.signal]);
    return this.#stopSignal;
  }

  /**
   * True if a client has called `Space.stop` for this job. If the handler then throws or returns no
   * results, the job ends with `onDead`, or is dead.
   *
   * In a worker, it can be about a second late. Other claims ask the server only after you first read it,
   * and so do all claims while the client has more than 8,192.
   */
  get stopRequested(): boolean {
    this.#ask();
    const isStopped = this.#stopReason !== undefined;
    this.#canSeeStop ||= isStopped;
    return isStopped;
  }

  /**
   * The steps of earlier attempts, by name. In `onDead`, these are the steps to undo.
   *
   * For a worker with `onDead` or `deadlineMs`, it also has the steps that have begun but never
   * returned, because they threw or their process died. They may have had their effect. To find out,
   * run such a step again with `step`: it gets the same key.
   */
  get steps(): ReadonlyMap<string, BegunStep> {
    return begunStepsOf(metaOf(this.tuple as unknown[]));
  }

  get #lostSignal(): AbortSignal {
    if (this.#lost === undefined) {
      this.#lost = new AbortController();
      if (this.#isLost) this.#lost.abort(this.#cancelled ?? claimLost());
      else this.#abortIfStopped();
    }
    this.#watch();
    return this.#lost.signal;
  }

  /**
   * True if the claim is lost. `signal` aborts at the same time. To notice soon that the tuple was
   * cancelled, use `signal`.
   */
  get isLost(): boolean {
    return this.#isLost;
  }

  /**
   * True if the claim needs no further call: `complete`, `fail` or `release` is running or has
   * succeeded, or the claim is lost.
   */
  get isSettled(): boolean {
    return this.#isSettled;
  }

  /**
   * Changes another tuple, such as a stock or an account, together with this work. `change` gets
   * the tuple and returns the new one. No other call can take or change it until the claim ends. It
   * then has the new content if the work is completed. Otherwise it is unchanged, also if `change`
   * throws.
   *
   * Resolves with the tuple as it was:
   *
   * ```ts
   * const [, , left] = await claim.update(['stock', sku, t.int], ([, , left]) => ['stock', sku, left - 1]);
   * if (left < 1) claim.undo(); // takes all updates back
   * await claim.complete([[left < 1 ? 'rejected' : 'accepted', sku]]);
   * ```
   *
   * To read a tuple that must not change meanwhile, return it unchanged.
   *
   * Waits for the tuple up to `waitMs` (default: 5 s), and then rejects with TUPLE_BUSY or
   * TUPLE_MISSING.
   */
  update<const From extends TemplateFor<AnyTuple>>(
    template: From,
    change: (tuple: Found<AnyTuple, From>) => Result | Promise<Result>,
    options?: WaitOptions,
  ): Promise<Readonly<Found<AnyTuple, From>>>;
  update(
    template: unknown,
    change: (tuple: never) => unknown,
    options?: WaitOptions,
  ): Promise<unknown> {
    const { update } = methods;
    if (this.#isInStep) return failed(inStep(), update);
    return this.#joinedTuples.update(update, template, change, options);
  }

  /**
   * Takes back all changes that `update` and `take` have made so far: the tuples return as they were.
   * Call it before you reject a job after its first change:
   *
   * ```ts
   * if (!(await pays(order))) {
   *   claim.undo();
   *   return [['rejected', order]];
   * }
   * ```
   */
  undo(): void {
    this.#joinedChanges?.undo();
  }

  /**
   * Uses up another tuple for this work, from any partition: `complete` removes it, in one step
   * with everything else. If the claim ends in another way, the tuple returns unchanged. To change
   * a tuple instead, use `update`.
   *
   * Waits up to 5 s and then rejects with TUPLE_BUSY or TUPLE_MISSING. With `waitMs`, resolves with
   * undefined instead.
   *
   * ```ts
   * const [, seat] = await claim.take(['free seat', t.string]);
   * await claim.complete([['booked', seat, customer]]);
   * ```
   */
  take<const From extends TemplateFor<AnyTuple>>(
    template: From,
    options?: WaitOptions & { readonly waitMs?: undefined },
  ): Promise<Found<AnyTuple, From>>;
  take<const From extends TemplateFor<AnyTuple>>(
    template: From,
    options: WaitOptions,
  ): Promise<Found<AnyTuple, From> | undefined>;
  take(template: unknown, options?: WaitOptions): Promise<unknown> {
    const { take } = methods;
    if (this.#isInStep) return failed(inStep(), take);
    return this.#joinedTuples.take(take, template, options);
  }

  get #joinedTuples(): JoinedTuples<Claim> {
    const { join, exists } = this.#parts;
    const isSettled = (): boolean => this.#isSettled;
    const isLost = (): boolean => this.#isLost;
    const { id, token, tuple } = this;
    this.#joinedChanges ??= new JoinedTuples({
      id,
      token,
      tuple,
      exists,
      get isSettled() {
        return isSettled();
      },
      get isLost() {
        return isLost();
      },
      join: async (template, options) => {
        const joined = await join(template, this, options);
        // The claim may have ended meanwhile.
        if (joined !== undefined && this.#isLost) joined.#lose();
        return joined;
      },
    });
    return this.#joinedChanges;
  }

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
   * system, so that it can recognize the repetition: it is the same for each attempt.
   *
   * What a step returns is final. If it throws, nothing is stored, and a retry runs it again. Until it
   * has succeeded, no other step can begin: they reject with STEP_FAILED. So to undo earlier steps,
   * let the step return its failure, for example `false`.
   *
   * Each step of a handler needs its own name. The steps of a tuple can store 256 KiB together.
   *
   * With `{ limit: 'payments' }`, the step first waits until this limit allows another call: see
   * StepOptions. A step that is skipped does not count.
   */
  async step<StepReturn extends Returned>(
    name: string,
    run: (key: string) => StepReturn | Promise<StepReturn>,
    options?: StepOptions,
  ): Promise<StepResult<StepReturn>> {
    const { step } = methods;
    try {
      if (typeof name !== 'string' || name.length < 1 || name.length > stepNameMax)
        rejectOption('name', name, `a text of 1 to ${stepNameMax} characters`);
      if (name.startsWith(ownStepPrefix))
        rejectOption('name', name, `a text that does not begin with ${ownStepPrefix}`);
      if (typeof run !== 'function') rejectOption('run', run, 'a function');
      checkOptions(options, stepChecks);
      if (this.#isSettled || this.#isLost) throw claimLost();
    } catch (error) {
      return failed(TupletError.from(error), step);
    }
    // Learn soon if the tuple is cancelled, because no further step must begin then.
    this.#watch();
    const meta = metaOf(this.tuple as unknown[]);
    this.#steps ??= new Steps(meta?.job?.steps ?? [], (write) => this.#storeStep(write));
    const key = stepKeyOf(meta, name);
    const plain = (): unknown => {
      this.#isInStep = true;
      try {
        return run(key);
      } finally {
        this.#isInStep = false;
      }
    };
    const { traces } = this.#parts;
    const called = traces?.isOn ? (): unknown => traces.step(this, name, plain) : plain;
    const termination = this.#termination;
    const guarded = async (): Promise<unknown> => {
      await termination?.beginStep(name);
      // A parallel step may have ended the job meanwhile.
      if (this.#isSettled || this.#isLost) return failed(claimLost(), step);
      return await called();
    };
    const body = termination === undefined ? called : guarded;
    const limit = options?.limit;
    // The limit comes first, or `onDead` would believe that a waiting step has begun.
    const limited = limit === undefined ? body : () => this.#limitedSteps.run(limit, body);
    const result = await this.#steps.run(step, name, limited);
    termination?.endStep(name);
    return result as StepResult<StepReturn>;
  }

  get #limitedSteps(): LimitedSteps {
    const { permits, stallTimeoutMs, stopping } = this.#parts;
    this.#limited ??= new LimitedSteps({
      claim: this,
      permits,
      stallTimeoutMs,
      stopping,
      ending: () => this.#termination?.signal ?? this.#lostSignal,
      leftMs: () => this.#endMs - performance.now(),
      openSteps: () => this.#steps?.open ?? 0,
    });
    return this.#limited;
  }

  async #storeOwnStep(name: string, result: Writable): Promise<void> {
    const bytes = encodeValue(toStored(result));
    const encode = (): Uint8Array =>
      settlementOf(this.id, this.token)
        .message(7, (step) => step.string(1, name).bytes(2, bytes))
        .finish();
    try {
      await this.#send(encode, undefined, callChecks);
    } catch (error) {
      return failed(await this.#failure(error), methods.step);
    }
  }

  /** Stores a step. Retries while that can succeed, because otherwise the step would run again. */
  async #storeStep(write: (step: BodyWriter) => void): Promise<void> {
    const encode = (): Uint8Array => settlementOf(this.id, this.token).message(7, write).finish();
    for (;;) {
      if (this.#isSettled || this.#isLost) return failed(claimLost(), methods.step);
      try {
        await this.#send(encode, undefined, callChecks);
        return;
      } catch (error) {
        const failure = await this.#failure(error);
        if (!failure.retryable) return failed(failure, methods.step);
      }
      await pause(retryMs, this.#stopReason === undefined ? this.#lostSignal : undefined);
    }
  }

  /**
   * Saves progress: replaces the content of the claimed tuple. The claim continues, and `tuple` stays
   * as it is. If the work is retried, the worker gets the new content.
   *
   * ```ts
   * for (let page = first; page < pages; page += 1) {
   *   await copy(page);
   *   await claim.save(['copy', file, page + 1]);
   * }
   * ```
   *
   * The new content must stay in the same partition, ordered group and take limit. So do not change
   * the first field and those of its routing rule and take limit.
   */
  async save(tuple: Result, options?: CallOptions): Promise<void> {
    try {
      if (this.#isSettled || this.#isLost) throw claimLost();
      await this.#whenRoom(() => this.#parts.replace(this, tuple as WritableTuple, options));
    } catch (error) {
      const failure = await this.#failure(error);
      const isMoved = failure.reason === 'ROUTE_CHANGES' || failure.reason === 'GROUP_CHANGES';
      return failed(isMoved ? failure.saying(movedMessage) : failure, methods.save);
    }
  }

  /**
   * Call it when the work is done. Removes the tuple, and writes up to 100 results and updated tuples,
   * all or nothing. When the promise resolves, all of them are visible.
   */
  complete(results: readonly Result[] = [], options?: WriteManyOptions): Promise<void> {
    return this.#settle(
      methods.complete,
      () => {
        checkTuples('results', results);
        const all = (results as readonly WritableTuple[]).map(toStoredFields);
        const joinedChanges = this.#joinedChanges?.changes(results);
        const times = timesOfEach(options, all.length);
        const { traces } = this.#parts;
        const trace = all.length > 0 && traces?.isOn ? traces.ofResults(this) : undefined;
        return settlementOf(this.id, this.token)
          .message(2, (completion) => {
            for (const [at, fields] of all.entries()) {
              const { leaseMs, delayMs } = times(at);
              completion.message(1, (item) =>
                item.tuple(1, fields).duration(2, leaseMs).duration(3, delayMs),
              );
            }
            for (const [id, bytes] of joinedChanges?.changed ?? [])
              completion.message(1, (item) => item.bytes(1, bytes).number(4, id));
            if (trace !== undefined) completion.bytes(traceField, trace);
          })
          .messages(6, joinedChanges?.joined ?? [], writeVersion)
          .messages(8, joinedChanges?.returned ?? [], writeVersion)
          .finish();
      },
      options,
      writeManyChecks,
      Array.isArray(results) ? results.length : 0,
    );
  }

  /**
   * Call it when the work has failed. Returns the tuple to the space and counts a failure.
   * Operators can see the reason.
   *
   * By default the tuple is delayed by 1 s after the first failure, and twice as long after each
   * further one, up to 5 minutes. After too many failures it is dead: see `Space.redrive`. If a
   * retry would not help, pass `{ retry: false }`: the tuple is then dead at once. If the worker has
   * `onDead`, that function runs instead.
   */
  fail(reason: string, options?: FailOptions): Promise<void> {
    if (this.#termination === undefined || this.#isSettled) return this.#fail(reason, options);
    return this.#failGuarded(this.#termination, reason, options);
  }

  async #failGuarded(
    termination: TerminationGuard,
    reason: string,
    wanted?: FailOptions,
  ): Promise<void> {
    let options: FailOptions | undefined;
    this.#isSettled = true;
    try {
      if (typeof reason !== 'string') rejectOption('reason', reason, 'a string');
      checkOptions(wanted, failChecks);
      options = await termination.failing(reason, wanted);
    } catch (error) {
      this.#isSettled = this.#isLost;
      return failed(TupletError.from(error), methods.fail);
    }
    await (options === undefined ? this.release() : this.#fail(reason, options));
  }

  #fail(reason: string, options: FailOptions | undefined): Promise<void> {
    const encode = (): Uint8Array => {
      if (typeof reason !== 'string') rejectOption('reason', reason, 'a string');
      const text = shortReason(reason);
      const { retryInMs, retry } = options ?? {};
      return settlementOf(this.id, this.token)
        .message(3, (failure) =>
          failure
            .string(1, text)
            .duration(2, retryInMs)
            .number(3, retry === false),
        )
        .messages(6, this.#joinedChanges?.joined ?? [], writeVersion)
        .finish();
    };
    return this.#settle(methods.fail, encode, options, failChecks);
  }

  /**
   * Returns the tuple to the space without counting a failure. By default it can be taken at once.
   */
  release(options?: RetryOptions): Promise<void> {
    const encode = (): Uint8Array => {
      const wantedMs = options?.retryInMs;
      const pauseMs = wantedMs && (this.#termination?.pauseMs(wantedMs) ?? wantedMs);
      return releaseOf(this.id, this.token, pauseMs, this.#joinedChanges?.joined);
    };
    return this.#settle(methods.release, encode, options, retryChecks);
  }

  /**
   * Call it if the work takes longer. The claim then times out in `ms` milliseconds from now. Does
   * nothing if the claim has no timeout.
   */
  async extend(ms: number, options?: CallOptions): Promise<void> {
    if (this.#parts.timeoutMs === undefined && ms >= 1) {
      if (this.#isSettled || this.#isLost) return failed(claimLost(), methods.extend);
      return;
    }
    let leastEndMs = this.#endMs;
    let isValid = false;
    const encode = (): Uint8Array => {
      if (checkedDuration('ms', ms, 1) === undefined)
        rejectOption('ms', ms, 'a number of milliseconds');
      isValid = true;
      // Until the answer arrives, the old or the new timeout can apply.
      this.#endAt(Number.POSITIVE_INFINITY);
      return settlementOf(this.id, this.token).duration(5, ms).finish();
    };
    try {
      await this.#send(encode, options, callChecks);
      leastEndMs = 0;
    } catch (error) {
      return failed(await this.#failure(error), methods.extend);
    } finally {
      if (isValid) this.#endAt(Math.max(leastEndMs, performance.now() + ms));
    }
  }

  async #settle<Options extends CallOptions>(
    method: Method,
    encode: () => Uint8Array,
    options: Options | undefined,
    checks: Checks<Options>,
    results = 0,
  ): Promise<void> {
    this.#isSettled = true;
    try {
      // The server limits the number of joined claims in a request in the same way.
      await this.#send(
        encode,
        options,
        checks,
        results + (this.#joinedChanges?.joined.length ?? 0),
      );
      this.#settled();
      for (const joined of this.#joinedChanges?.joined ?? []) joined.#settled();
    } catch (error) {
      const failure = await this.#failure(error);
      this.#isSettled = hasEnded(failure);
      return failed(failure, method);
    }
  }

  #settled(): void {
    this.#isSettled = true;
    this.#forget();
    this.#parts.session.received(this.#parts.sequence, this.id);
  }

  /** Returns the error of a call. If the claim has ended, the error says why. */
  async #failure(error: unknown): Promise<TupletError> {
    const failure = await this.#explained(TupletError.from(error));
    if (hasEnded(failure)) this.#lose();
    return failure;
  }

  async #explained(failure: TupletError): Promise<TupletError> {
    if (failure.reason !== 'CLAIM_LOST') return failure;
    if (!this.#isLost) this.#learn(await this.#parts.watch(this, 0));
    const cause = this.#cancelled;
    return cause === undefined
      ? failure
      : claimLost(`the tuple was cancelled: ${cause.message}`, cause);
  }

  #learn(why: TupletError | undefined): void {
    if (why?.reason === 'TUPLE_CANCELLED') this.#cancelled = why;
    if (why?.reason !== 'TUPLE_STOPPED') return;
    this.#stopReason = why.message;
    this.#termination?.stop(why.message);
    this.#abortIfStopped();
  }

  /** With `#termination`, its signal reports a stop instead, so that `onDead` is not aborted. */
  #abortIfStopped(): void {
    if (this.#stopReason !== undefined && this.#termination === undefined)
      this.#lost?.abort(new Failure(this.#stopReason, { retry: false }));
  }

  /** Makes the claim lost as soon as the server reports its end, for example after a cancel. */
  #watch(): void {
    this.#isWatched = true;
    if (this.#hasEnded && !this.#isLost && !this.#isSettled) this.#lose();
    this.#ask();
  }

  /**
   * Asks the server to report a stop or the end of the claim. The end marks the claim as lost only
   * after `#watch`: a worker abandons the handler of a lost claim.
   */
  #ask(afterMs = watchAfterMs): void {
    if (this.#unwatch !== undefined || !this.#parts.session.claims.has(this.#lose)) return;
    const watching = new AbortController();
    const timer = setTimeout(async () => {
      const why = await this.#parts.watch(this, Number.POSITIVE_INFINITY, watching.signal);
      this.#learn(why);
      this.#hasEnded = why !== undefined && hasEnded(why);
      // The claim may have ended because the program has settled it.
      if (this.#hasEnded && this.#isWatched && !this.#isSettled) this.#lose();
      if (why?.reason !== 'TUPLE_STOPPED') return;
      // If the stop does not help, a client can still cancel the tuple.
      this.#unwatch = undefined;
      this.#ask(stoppedWatchMs);
    }, afterMs).unref();
    this.#unwatch = () => {
      clearTimeout(timer);
      watching.abort();
    };
  }

  /** Throws if the arguments are invalid. */
  #send<Options extends CallOptions>(
    encode: () => Uint8Array,
    options: Options | undefined,
    checks: Checks<Options>,
    results = 0,
  ): Promise<void> {
    checkOptions(options, checks);
    const settlement = { id: this.id, item: checked(encode), results };
    return this.#whenRoom(() => this.#parts.settler.settle(settlement, options));
  }

  /**
   * Semantics 10.4: in a worker, repeats a call until there is room for its data, or until the worker
   * stops. Otherwise the handler would run again. The claim's timeout pauses meanwhile.
   */
  async #whenRoom(call: () => Promise<unknown>): Promise<void> {
    const { stopping, timeoutMs } = this.#parts;
    let isWaiting = false;
    try {
      for (;;) {
        try {
          await call();
          return;
        } catch (error) {
          const { reason, message } = TupletError.from(error);
          if (!fullReasons.has(reason) || stopping?.aborted !== false || this.#isLost) throw error;
          if (!isWaiting) {
            isWaiting = true;
            this.#waitingResults += 1;
            const text = `the results of tuple ${this.id} wait for room: ${message}`;
            process.emitWarning(text, { type: 'TupletWarning' });
          }
        }
        const leftMs = Math.max(0, Math.ceil(this.#endMs - performance.now()));
        // If this fails because the claim has ended, the next round notices.
        if (timeoutMs !== undefined) await this.extend(leftMs + retryMs).catch(() => {});
        await pause(retryMs, stopping);
      }
    } finally {
      if (isWaiting) this.#waitingResults -= 1;
    }
  }

  #endAt(endMs: number): void {
    this.#endMs = endMs;
    clearTimeout(this.#timer);
    const ms = endMs - performance.now();
    const isOver = !this.#parts.session.claims.has(this.#lose);
    if (ms <= timerMsMax && !isOver) this.#timer = setTimeout(this.#lose, ms).unref();
  }

  /** The claim has ended, so its session is no longer needed for it. */
  #forget(): void {
    clearTimeout(this.#timer);
    this.#unwatch?.();
    this.#termination?.close();
    this.#parts.session.claims.delete(this.#lose);
  }
}

/** The public methods. Errors contain their names. */
const methods: Claim = Claim.prototype;

/** Whether a call failed because the claim has ended. Dropping a space ends all its claims. */
function hasEnded({ reason }: TupletError): boolean {
  return reason === 'CLAIM_LOST' || reason === 'TUPLE_CANCELLED' || reason === 'SPACE_NOT_FOUND';
}

/** Starts the SettleItem of a claim or a dead tuple. */
function settlementOf(id: number, revision: number): BodyWriter {
  return bodies.begin().message(1, (claim) => writeVersion(claim, { id, token: revision }));
}

/** Writes a TupleVersion. */
export function writeVersion(body: BodyWriter, { id, token }: Anchor): void {
  body.number(1, id).number(2, token);
}

/**
 * Cuts a long text, and lets Buffer replace invalid characters, so that no error message is
 * rejected.
 */
export function shortReason(reason: string): string {
  return Buffer.from(reason.slice(0, reasonCharactersMax)).toString();
}

/** Encodes the SettleItem that returns a claimed tuple, or gives a dead one new attempts. */
export function releaseOf(
  id: number,
  revision: number,
  retryInMs?: number,
  joined: readonly Anchor[] = [],
): Uint8Array {
  return settlementOf(id, revision)
    .message(4, (release) => release.duration(1, retryInMs))
    .messages(6, joined, writeVersion)
    .finish();
}
