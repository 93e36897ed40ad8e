/**
 * What a program can do with a claimed tuple (semantics §5): complete, fail, release or extend the
 * claim, save progress, and take joined tuples.
 */
import { clearTimeout, setTimeout } from 'node:timers';
import { timerMsMax } from '@tuplet/proto';
import { failed, type Method } from '../calls/caller.ts';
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
  timesOfEach,
  type WaitOptions,
  type WriteManyOptions,
  writeManyChecks,
} from '../calls/options.ts';
import { BodyWriter, checked } from '../calls/request-body.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { cannotWait, claimLost, inStep, jobStopped } from '../engine/reasons.ts';
import type { Session } from '../engine/session.ts';
import { TupletError } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import type { HeartbeatThread } from '../heartbeat/heartbeat.ts';
import { traceField } from '../tracing/trace-field.ts';
import type { Traces } from '../tracing/traces.ts';
import { type Ending, metaOf, type Step, valuesOf } from '../tuples/answers.ts';
import { PreparedTemplate, type Template } from '../tuples/template.ts';
import type { AnyTuple, Found, TemplateFor, WritableTuple } from '../tuples/typed.ts';
import { toStoredFields } from '../tuples/value.ts';
import { Failure, Postponement } from './failure.ts';
import { encoded, JoinedTuples } from './joined-tuples.ts';
import { Permit } from './permits.ts';
import type { Settler } from './settler.ts';
import { LimitedSteps, type StepOptions, stepChecks } from './step-limits.ts';
import {
  type BegunStep,
  begunStepsOf,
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
/** A job can wait for up to this many tuples. */
const waitCountMax = 10_000;

/** Options of `Claim.waitFor`. */
export interface WaitForOptions {
  /**
   * Waits until this many tuples match, 0 to 10,000, and takes them all at once. The result is then a list.
   * More than 1 needs a pinned template.
   */
  readonly count?: number;
  /** After this many ms, the wait takes nothing, and resolves with undefined. Default: no limit. */
  readonly timeoutMs?: number;
}

/** What `Claim.waitFor` resolves with: a list with `count`, and possibly undefined with `timeoutMs`. */
export type Waited<Tuple, Options> =
  | ('count' extends keyof Options ? Tuple[] : Tuple)
  | ('timeoutMs' extends keyof Options ? undefined : never);

const waitForChecks: Checks<WaitForOptions> = {
  count: (name, count) => checkedCount(name, count, [0, waitCountMax]),
  timeoutMs: checkedDuration,
};

/** Release options that only workers use. */
interface WorkerRelease extends RetryOptions {
  /** See Postponement. */
  readonly batchMax?: number | undefined;
  /** True if no handler has had the job. */
  readonly isUnstarted?: boolean;
}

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

/** The worker of a claim. */
export interface ClaimWorker {
  /** Whether it has `onDead`. */
  readonly canEnd: boolean;
  readonly deadlineMs: number | undefined;
  readonly batch: number | undefined;
  /** Aborts when it stops. */
  readonly stopping: AbortSignal;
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
  /** The calls of the space that defines a limit. */
  readonly callsOf: (space: string) => SpaceCalls;
  readonly worker: ClaimWorker | undefined;
  /** See ClaimOptions. */
  readonly stallTimeoutMs: number | undefined;
}

/** Whether the claim has learnt that its job has become ending. */
export let isStopped: (claim: Claim<unknown, unknown>) => boolean;
/** Calls `leave` when the job waits without its worker. Its handler then never continues. */
export let onWait: (claim: Claim<unknown, unknown>, leave: () => void) => void;
/** Like `Claim.release`. */
export let releaseInWorker: (
  claim: Claim<unknown, unknown>,
  options: WorkerRelease,
) => Promise<void>;
/** Says that the claim is one of several in a call of a handler. Returns `Claim.step` for its batch. */
export let joinBatch: (claim: Claim<unknown, unknown>, size: number) => BatchedSteps;

/** How a batch runs steps for one of its claims. */
export interface BatchedSteps {
  step(name: string, run: (key: string) => unknown): Promise<unknown>;
  limited(limit: string, run: () => unknown): Promise<unknown>;
}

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
  /** In `onDead`: why the job ends early. Otherwise undefined. */
  readonly ending: Ending | undefined;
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
  /** Why the job has become ending during this claim. */
  #stop: Failure | undefined;
  /** Whether the handler has other jobs, too. */
  #isInBatch = false;
  /** Number of waits that have begun in this turn. */
  #waits = 0;
  #leave: (() => void) | undefined;
  /** Number of calls whose data waits for room. */
  #waitingResults = 0;

  static {
    isStopped = (claim) => #stop in claim && claim.#stop !== undefined;
    onWait = (claim, leave) => {
      if (#leave in claim) claim.#leave = leave;
    };
    releaseInWorker = (claim, options) =>
      #release in claim ? claim.#release(options, undefined) : (claim as Claim).release(options);
    joinBatch = (claim, size) => {
      claim.#isInBatch = size > 1;
      return {
        step: (name, run) => claim.#step(name, run, undefined),
        limited: (limit, run) => claim.#limitedSteps.run(limit, run),
      };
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
    this.ending = job?.ending;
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
   * Also aborts when the job is stopped (`Space.jobs.stop`), or misses the `deadlineMs` of its worker.
   * `signal.reason` is then a Failure. Steps that run can still store their results.
   */
  get signal(): AbortSignal {
    if (this.#lost === undefined) {
      this.#lost = new AbortController();
      const why = this.#stop ?? (this.#isLost ? (this.#cancelled ?? claimLost()) : undefined);
      if (why !== undefined) this.#lost.abort(why);
    }
    this.#watch();
    return this.#lost.signal;
  }

  /**
   * The steps of earlier attempts, by name. In `onDead`, these are the steps to undo.
   *
   * For a worker with `onDead`, it also has the steps that have begun but never
   * returned, because they threw or their process died. They may have had their effect. To find out,
   * run such a step again with `step`: it gets the same key.
   */
  get steps(): ReadonlyMap<string, BegunStep> {
    return begunStepsOf(metaOf(this.tuple as unknown[]));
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
    try {
      if (typeof run !== 'function') rejectOption('run', run, 'a function');
      checkOptions(options, stepChecks);
    } catch (error) {
      return failed(TupletError.from(error), methods.step);
    }
    this.#checkAlone();
    return (await this.#step(name, run, options?.limit)) as StepResult<StepReturn>;
  }

  /**
   * Pauses the job for `ms` milliseconds, without a worker. The handler does not continue in this process,
   * not even in a `finally` block. Later, any worker runs it again from its start, and skips the finished
   * steps and this one. So put all effects before it into steps.
   *
   * ```ts
   * await claim.step('welcome', () => send(user, 'welcome'));
   * await claim.sleep('three days', 3 * 86_400_000);
   * await claim.step('remind', () => send(user, 'reminder'));
   * ```
   *
   * A stop or the deadline ends the pause. Only the handler of a worker can call this, and not while a step
   * or another wait runs.
   */
  async sleep(name: string, ms: number): Promise<void> {
    await this.#wait(methods.sleep, name, (wait) => {
      if (checkedDuration('ms', ms) === undefined)
        rejectOption('ms', ms, 'a number of milliseconds');
      wait.duration(4, ms);
    });
  }

  /**
   * Like `sleep`, but waits until a tuple matches, also one that is already there. Takes it in the step that
   * wakes the job, and resolves with it. Every later attempt gets the same tuple.
   *
   * ```ts
   * const answer = await claim.waitFor('approval', ['approval', order, t.bool], { timeoutMs: 86_400_000 });
   * const parts = await claim.waitFor('parts', ['part', order, t.int], { count: 3 });
   * ```
   *
   * The job and all tuples that it has waited for can have 3 MiB together. If the matches are larger, they
   * stay in the space, and the job fails for good.
   */
  waitFor<
    const From extends TemplateFor<AnyTuple>,
    const Options extends WaitForOptions = Record<never, never>,
  >(
    name: string,
    template: From,
    options?: Options,
  ): Promise<Waited<Found<AnyTuple, From>, Options>>;
  async waitFor(name: string, template: unknown, options?: WaitForOptions): Promise<unknown> {
    let prepared: PreparedTemplate;
    try {
      checkOptions(options, waitForChecks);
      prepared = new PreparedTemplate(template as Template);
    } catch (error) {
      return failed(TupletError.from(error), methods.waitFor);
    }
    const { count, timeoutMs } = options ?? {};
    if (count === 0) return [];
    const { tuples } = await this.#wait(methods.waitFor, name, (wait) =>
      wait.template(2, prepared).number(3, count).duration(4, timeoutMs),
    );
    const found = tuples?.map((tuple) => valuesOf(encoded(tuple), prepared));
    return count === undefined ? found?.[0] : found;
  }

  /** Resolves only if an earlier attempt has finished the wait. */
  async #wait(method: Method, name: string, write: (wait: BodyWriter) => void): Promise<Step> {
    this.#checkAlone();
    try {
      const stored = this.#begin(name);
      if (stored !== undefined) return stored;
      this.#waits += 1;
      // In a `Promise.race` of two waits, the job would wait only for the first.
      await Promise.resolve();
      const isAlone = this.#waits === 1 && this.#ownSteps.open === 0;
      queueMicrotask(() => {
        this.#waits -= 1;
      });
      if (this.#leave === undefined) throw cannotWait('it has no worker; use `space.worker`');
      if (!isAlone)
        throw cannotWait(
          'a step or another wait runs; await one after the other, or use `timeoutMs`, `count` or `t.oneOf`',
        );
    } catch (error) {
      return failed(TupletError.from(error), method);
    }
    const encode = (): Uint8Array =>
      settlementOf(this.id, this.token)
        .message(10, (wait) => write(wait.string(1, name)))
        .messages(6, this.#joinedChanges?.joined ?? [], writeVersion)
        .finish();
    await this.#settle(method, encode, undefined, callChecks).catch((error: TupletError) => {
      if (error.reason !== 'TUPLE_STOPPED') throw error;
    });
    this.#leave();
    // An error could be caught, and the handler would continue as if the wait had failed.
    return new Promise(() => {});
  }

  /** A step's function can cover the whole batch, and a later batch must not get its result. */
  #checkAlone(): void {
    if (!this.#isInBatch) return;
    const message =
      'a job that has steps or waits of its own runs alone; for one call with all jobs of a batch, use `batch.step`';
    throw new Postponement(message, 0, undefined, 1);
  }

  get #ownSteps(): Steps {
    const stored = metaOf(this.tuple as unknown[])?.job?.steps ?? [];
    this.#steps ??= new Steps(stored, (write) => this.#storeStep(write));
    return this.#steps;
  }

  /** See `Steps.begin`. */
  #begin(name: string): Step | undefined {
    if (typeof name !== 'string' || name.length < 1 || name.length > stepNameMax)
      rejectOption('name', name, `a text of 1 to ${stepNameMax} characters`);
    if (this.#isSettled || this.#isLost) throw claimLost();
    return this.#ownSteps.begin(name);
  }

  async #step(
    name: string,
    run: (key: string) => unknown,
    limit: string | undefined,
  ): Promise<unknown> {
    const { step } = methods;
    try {
      const stored = this.#begin(name);
      if (stored !== undefined) return stored.result;
    } catch (error) {
      return failed(TupletError.from(error), step);
    }
    // Learn soon if the tuple is cancelled, because no further step must begin then.
    this.#watch();
    const meta = metaOf(this.tuple as unknown[]);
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
    const { canEnd = false, deadlineMs } = this.#parts.worker ?? {};
    const isRecorded = this.ending === undefined && (canEnd || deadlineMs !== undefined);
    const body = (): unknown => {
      if (this.#stop !== undefined) throw this.#stop;
      return isRecorded ? this.#recordBegin(name).then(called) : called();
    };
    // The limit comes first, or `onDead` would believe that a waiting step has begun.
    const limited = limit === undefined ? body : () => this.#limitedSteps.run(limit, body);
    return await this.#ownSteps.run(step, name, limited);
  }

  /** Rejects if the step must not begin. */
  async #recordBegin(name: string): Promise<void> {
    await this.#store(() => settlementOf(this.id, this.token).string(9, name).finish());
    if (this.#stop !== undefined) throw this.#stop;
    // A parallel step may have ended the claim meanwhile.
    if (this.#isSettled || this.#isLost) await failed(claimLost(), methods.step);
  }

  get #limitedSteps(): LimitedSteps {
    const { callsOf, worker } = this.#parts;
    this.#limited ??= new LimitedSteps({
      claim: this,
      permit: (limit, number) => new Permit(callsOf, limit, this, number),
      stopping: worker?.stopping,
      ending: () => this.signal,
      leftMs: () => this.#endMs - performance.now(),
      openSteps: () => this.#steps?.open ?? 0,
    });
    return this.#limited;
  }

  #storeStep(write: (step: BodyWriter) => void): Promise<void> {
    return this.#store(() => settlementOf(this.id, this.token).message(7, write).finish());
  }

  /** Stores a step or its begin. Retries while that can succeed, because otherwise the step would run again. */
  async #store(encode: () => Uint8Array): Promise<void> {
    for (;;) {
      if (this.#isSettled || this.#isLost) return failed(claimLost(), methods.step);
      try {
        const isStopped = await this.#send(encode, undefined, callChecks);
        if (isStopped && this.#stop === undefined)
          this.#learn((await this.#parts.watch(this, 0)) ?? jobStopped(), true);
        return;
      } catch (error) {
        const failure = await this.#failure(error);
        if (!failure.retryable) return failed(failure, methods.step);
      }
      await pause(retryMs, this.#stop === undefined ? this.signal : undefined);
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
   * Call it when the work is done. Removes the tuple, and writes up to 10,000 results and updated
   * tuples, all or nothing. When the promise resolves, all of them are visible. If the job was stopped, it
   * releases the claim instead, and rejects with TUPLE_STOPPED.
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
   * further one, up to 5 minutes. After too many failures it is dead: see `Space.jobs.redrive`. If a
   * retry would not help, pass `{ retry: false }`: the tuple is then dead at once. If the worker has
   * `onDead`, that function runs instead.
   */
  fail(reason: string, options?: FailOptions): Promise<void> {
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
    return this.#release(options, options);
  }

  #release(release: WorkerRelease | undefined, options: RetryOptions | undefined): Promise<void> {
    const encode = (): Uint8Array =>
      releaseOf(this.id, this.token, release, this.#joinedChanges?.joined);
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
      this.#isSettled = hasEnded(failure) || failure.reason === 'TUPLE_STOPPED';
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
    if (failure.reason === 'TUPLE_STOPPED') this.#learn(failure);
    if (hasEnded(failure) || failure.reason === 'TUPLE_STOPPED') this.#lose();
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

  #learn(why: TupletError | undefined, isStopped = why?.reason === 'TUPLE_STOPPED'): void {
    if (why?.reason === 'TUPLE_CANCELLED') this.#cancelled = why;
    if (!isStopped) return;
    this.#stop ??= new Failure(why?.message ?? '', { retry: false });
    this.#lost?.abort(this.#stop);
  }

  /** Asks the server to report a stop or the end of the claim, for example after a cancel. */
  #watch(afterMs = watchAfterMs): void {
    if (this.#unwatch !== undefined || !this.#parts.session.claims.has(this.#lose)) return;
    const watching = new AbortController();
    const timer = setTimeout(async () => {
      const why = await this.#parts.watch(this, Number.POSITIVE_INFINITY, watching.signal);
      this.#learn(why);
      // The claim may have ended because the program has settled it.
      if (why !== undefined && hasEnded(why) && !this.#isSettled) this.#lose();
      if (why?.reason !== 'TUPLE_STOPPED') return;
      // If the stop does not help, a client can still cancel the tuple.
      this.#unwatch = undefined;
      this.#watch(stoppedWatchMs);
    }, afterMs).unref();
    this.#unwatch = () => {
      clearTimeout(timer);
      watching.abort();
    };
  }

  /** Resolves with whether the job has become ending. Throws if the arguments are invalid. */
  #send<Options extends CallOptions>(
    encode: () => Uint8Array,
    options: Options | undefined,
    checks: Checks<Options>,
    results = 0,
  ): Promise<boolean> {
    checkOptions(options, checks);
    const settlement = { id: this.id, item: checked(encode), results };
    return this.#whenRoom(() => this.#parts.settler.settle(settlement, options));
  }

  /**
   * Semantics 10.4: in a worker, repeats a call until there is room for its data, or until the worker
   * stops. Otherwise the handler would run again. The claim's timeout pauses meanwhile.
   */
  #whenRoom<Answer>(call: () => Promise<Answer>): Promise<Answer> {
    return call().catch((error) => this.#repeat(call, error));
  }

  async #repeat<Answer>(call: () => Promise<Answer>, first: unknown): Promise<Answer> {
    const { worker: { stopping } = {}, timeoutMs } = this.#parts;
    let isWaiting = false;
    try {
      for (let error = first; ; ) {
        const { reason, message } = TupletError.from(error);
        if (!fullReasons.has(reason) || stopping?.aborted !== false || this.#isLost) throw error;
        if (!isWaiting) {
          isWaiting = true;
          this.#waitingResults += 1;
          const text = `the results of tuple ${this.id} wait for room: ${message}`;
          process.emitWarning(text, { type: 'TupletWarning' });
        }
        const leftMs = Math.max(0, Math.ceil(this.#endMs - performance.now()));
        // If this fails because the claim has ended, the next round notices.
        if (timeoutMs !== undefined) await this.extend(leftMs + retryMs).catch(() => {});
        await pause(retryMs, stopping);
        try {
          return await call();
        } catch (next) {
          error = next;
        }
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
  { retryInMs, batchMax, isUnstarted }: WorkerRelease = {},
  joined: readonly Anchor[] = [],
): Uint8Array {
  return settlementOf(id, revision)
    .message(4, (release) =>
      release.duration(1, retryInMs).number(2, batchMax).number(3, isUnstarted),
    )
    .messages(6, joined, writeVersion)
    .finish();
}
