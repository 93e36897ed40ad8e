/**
 * Decides when a job ends early, because it has failed for good, is stopped or has missed its
 * deadline, and then lets `onDead` or `onDeadline` run instead of the handler.
 *
 * No client can claim a dead tuple. So a worker with `onDead` claims without limits for failures, and
 * applies the limits itself. It stores its decision as a step of the job, before `onDead` begins. From
 * then on, each claim runs `onDead`, until one of them is completed. See DESIGN.md.
 */
import { clearTimeout, setTimeout } from 'node:timers';
import { timerMsMax } from '@tuplet/proto';
import type { BasicSpace } from '../calls/basic-space.ts';
import { type ClaimOptions, type FailOptions, rejectOption } from '../calls/options.ts';
import {
  askForStop,
  type Claim,
  guardTermination,
  shortReason,
  storeOwnStep,
  type TerminationGuard,
} from '../claims/claim.ts';
import { Failure, Postponement } from '../claims/failure.ts';
import { begunStep, endStep } from '../claims/steps.ts';
import { messageOf, TupletError } from '../error.ts';
import { metaOf } from '../tuples/answers.ts';
import { type Template, t } from '../tuples/template.ts';
import type { BatchOptions, Handler, WorkerOptions } from './worker-options.ts';

/** The default limit for crashes, as on the server. `onDead` can crash as often again. */
const crashesMaxDefault = 30;
/** The server counts up to this many failures of a tuple. */
const failuresCounted = 255;
/** The longest default pause after the first error, in ms (semantics 5.8). */
const firstPauseMsMax = 1_250;
/** The longest default pause after any error, in ms. */
const pauseMsMax = 375_000;
/** Pause of a job that this worker cannot begin, in ms. */
const postponeMs = 5_000;

/** Why a job ends. The step `tuplet/end` stores it. */
interface End {
  readonly kind: 'failure' | 'deadline' | 'stop';
  readonly reason: string;
}

/** The space of a worker. */
export interface TerminationHost {
  readonly space: BasicSpace;
  /** The limit of the space for errors. Known when a tuple has been claimed. */
  maxFailures(): number;
}

/** Returns how the jobs of a worker end. Undefined if the server alone decides that. */
export function terminationRulesOf<Tuple, Result>(
  host: TerminationHost | undefined,
  options: WorkerOptions<Tuple, Result>,
): TerminationRules<Tuple, Result> | undefined {
  const { onDead, onDeadline, deadlineMs } = options;
  if (onDeadline !== undefined && deadlineMs === undefined)
    rejectOption('deadlineMs', deadlineMs, 'a number of milliseconds if onDeadline is set');
  if (host === undefined || (onDead === undefined && deadlineMs === undefined)) return undefined;
  return new TerminationRules(host, options);
}

/** After how many errors and crashes a job is dead. 0 means never. */
interface FailureLimits {
  readonly maxFailures: number;
  readonly maxCrashes: number;
}
const noLimits: FailureLimits = { maxFailures: 0, maxCrashes: 0 };

type LimitOptions = Pick<WorkerOptions<never>, keyof FailureLimits> &
  BatchOptions<number | undefined> & { readonly onDead?: unknown };

/** The limits of a worker, as in semantics 5.10. `spaceMax`: the limit of its space for errors. */
function limitsOf(options: LimitOptions, spaceMax: number): FailureLimits {
  const { maxFailures = spaceMax, batch = 1 } = options;
  const { maxCrashes = maxFailures > 1 ? crashesMaxDefault : maxFailures } = options;
  // The first crash of a job in a batch can be the fault of another job.
  return { maxFailures, maxCrashes: maxCrashes === 1 && batch > 1 ? 2 : maxCrashes };
}

/** The limits that the server must apply to the claims of a worker. */
export function claimLimitsOf(
  options: LimitOptions,
  spaceMax: number,
): Pick<ClaimOptions, keyof FailureLimits> {
  const { onDead, batch, maxFailures, maxCrashes } = options;
  if (onDead !== undefined) return noLimits;
  return batch === undefined ? { maxFailures, maxCrashes } : limitsOf(options, spaceMax);
}

/** Throws if a job has ended. A handler must not continue work that may be partly undone. */
export function checkNotEnded(claim: Claim<unknown, unknown>): void {
  const end = storedEndOf(claim);
  if (end !== undefined) throw noHandlerFor(end);
}

function storedEndOf({ tuple }: Claim<unknown, unknown>): End | undefined {
  const steps = metaOf(tuple as unknown[])?.job?.steps;
  return steps?.find(({ name }) => name === endStep)?.result as End | undefined;
}

function noHandlerFor({ kind, reason }: End): Postponement {
  const option = kind === 'deadline' ? 'onDeadline or onDead' : 'onDead';
  const message = `the job has ended (${reason}) and waits for a worker with ${option}; give all workers of these jobs the same options, or cancel the job`;
  return new Postponement(message, postponeMs);
}

/** The rules of one worker. */
export class TerminationRules<Tuple, Result> {
  readonly #host: TerminationHost;
  readonly #options: WorkerOptions<Tuple, Result>;
  /** The clock of the servers is at least this many ms ahead of that of `performance`. */
  #clockOffsetMs = Number.NEGATIVE_INFINITY;

  constructor(host: TerminationHost, options: WorkerOptions<Tuple, Result>) {
    this.#host = host;
    this.#options = options;
  }

  /**
   * Call it before the handler. Resolves with the function that must run instead, or with undefined
   * if the work continues.
   */
  async begin(claim: Claim<Tuple, Result>): Promise<Handler<Tuple, Result> | undefined> {
    const attempt = new Attempt(this, claim);
    guardTermination(claim, attempt);
    try {
      attempt.setDeadline(await this.#deadlineOf(claim));
    } catch (error) {
      // Postpone instead of failing: a missing right to read would otherwise make every job dead.
      const message = `cannot read the time of the servers, which deadlineMs needs: ${messageOf(error)}`;
      throw new Postponement(message, postponeMs, error);
    }
    const stored = storedEndOf(claim);
    const end = stored ?? attempt.requested ?? this.#exhausted(claim);
    if (end === undefined) {
      attempt.watch();
      return undefined;
    }
    attempt.finish();
    const onEnd = this.handlerFor(end);
    if (onEnd === undefined)
      throw stored === undefined ? new Failure(end.reason, { retry: false }) : noHandlerFor(end);
    const { maxCrashes } = this.limits;
    if (maxCrashes > 0 && claim.crashes >= maxCrashes + crashesMaxDefault)
      throw new Failure(`onDead or onDeadline has crashed too often: ${end.reason}`, {
        retry: false,
      });
    if (stored === undefined) await storeOwnStep(claim, endStep, { ...end });
    return (tuple) => onEnd(tuple, end.reason, claim);
  }

  handlerFor({ kind }: End): WorkerOptions<Tuple, Result>['onDead'] {
    const { onDead, onDeadline = onDead } = this.#options;
    return kind === 'deadline' ? onDeadline : onDead;
  }

  /** The limits that the worker applies itself. */
  get limits(): FailureLimits {
    const options = this.#options;
    return options.onDead === undefined ? noLimits : limitsOf(options, this.#host.maxFailures());
  }

  get missedDeadline(): End {
    const reason = `the job has missed its deadline of ${this.#options.deadlineMs} ms`;
    return { kind: 'deadline', reason };
  }

  #exhausted({ errors, crashes, failures, reasons }: Claim<Tuple, Result>): End | undefined {
    const { maxFailures, maxCrashes } = this.limits;
    const isOver = (count: number, max: number): boolean =>
      max > 0 && (count >= max || failures >= failuresCounted);
    if (!isOver(errors, maxFailures) && !isOver(crashes, maxCrashes)) return undefined;
    return { kind: 'failure', reason: reasons.at(-1) ?? '' };
  }

  /** The deadline of a job, by the clock of `performance`. */
  async #deadlineOf({ tuple, id }: Claim<Tuple, Result>): Promise<number> {
    const { deadlineMs } = this.#options;
    const writtenAt = metaOf(tuple as unknown[])?.writtenAt;
    if (deadlineMs === undefined || writtenAt === undefined) return Number.POSITIVE_INFINITY;
    // The clock of this machine can be wrong. Only a read tells the time of a claim.
    const template = (tuple as unknown[]).map((field) => (isSmall(field) ? field : t.any));
    const found = await this.#host.space.read(template as Template, { states: ['claimed'] });
    const meta = metaOf(found);
    // The read can find an older claim of a similar job. Then the deadline is late, but never early.
    const known = [writtenAt, meta?.job?.claimedAt ?? writtenAt];
    const offsetMs = Math.max(...known.map((time) => time.toMilliseconds())) - performance.now();
    this.#clockOffsetMs = meta?.id === id ? offsetMs : Math.max(offsetMs, this.#clockOffsetMs);
    return writtenAt.toMilliseconds() + deadlineMs - this.#clockOffsetMs;
  }
}

/** Whether a field can stand in a template without making it large. */
function isSmall(field: unknown): boolean {
  return typeof field === 'string' ? field.length <= 200 : Number.isSafeInteger(field);
}

/** One claim of a job. */
class Attempt<Tuple, Result> implements TerminationGuard {
  /** Why the handler must stop. */
  requested: End | undefined;
  readonly #ends: TerminationRules<Tuple, Result>;
  readonly #claim: Claim<Tuple, Result>;
  readonly #stopping = new AbortController();
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;
  #deadlineAtMs = Number.POSITIVE_INFINITY;
  /** Whether the end of the job runs instead of the handler. Nothing interrupts it. */
  #isFinishing = false;
  /** The steps that have begun, in any attempt, and whose results are not stored. */
  readonly #unfinished: Set<string>;
  /** Each list of these steps replaces the last one, so they must be stored in order. */
  #storing: Promise<void> = Promise.resolve();

  constructor(ends: TerminationRules<Tuple, Result>, claim: Claim<Tuple, Result>) {
    this.#ends = ends;
    this.#claim = claim;
    const unfinished = [...claim.steps].filter(([, { isDone }]) => !isDone);
    this.#unfinished = new Set(unfinished.map(([name]) => name));
  }

  get signal(): AbortSignal {
    // `onDead` must be able to pass `claim.signal` to its calls.
    return this.#isFinishing ? new AbortController().signal : this.#stopping.signal;
  }

  setDeadline(atMs: number): void {
    this.#deadlineAtMs = atMs;
    this.#checkDeadline();
  }

  stop(reason: string): void {
    this.#request({ kind: 'stop', reason });
  }

  finish(): void {
    this.#isFinishing = true;
  }

  /** Notices the deadline while the handler runs. */
  watch(): void {
    this.#checkDeadline();
    if (this.#isClosed || this.requested !== undefined || !Number.isFinite(this.#leftMs)) return;
    this.#timer = setTimeout(() => this.watch(), Math.min(this.#leftMs, timerMsMax)).unref();
  }

  async beginStep(name: string): Promise<void> {
    if (this.#isFinishing) return;
    // Ask the server now: no step must begin after `Space.stop` has resolved.
    await askForStop(this.#claim);
    this.#checkDeadline();
    this.#stopping.signal.throwIfAborted();
    this.#unfinished.add(name);
    const store = (): Promise<void> => storeOwnStep(this.#claim, begunStep, [...this.#unfinished]);
    // Also store after an earlier store has failed, because the handler can retry that step.
    this.#storing = this.#storing.then(store, store);
    await this.#storing;
  }

  endStep(name: string): void {
    this.#unfinished.delete(name);
  }

  async failing(reason: string, options: FailOptions = {}): Promise<FailOptions | undefined> {
    if (this.#isFinishing) return options;
    this.#checkDeadline();
    const { errors } = this.#claim;
    const { maxFailures } = this.#ends.limits;
    const isLast = options.retry === false || (maxFailures > 0 && errors + 1 >= maxFailures);
    const failure = { kind: 'failure', reason: shortReason(reason) } as const;
    const end = this.requested ?? (isLast ? failure : undefined);
    if (end === undefined) {
      const pauseMs = options.retryInMs ?? Math.min(firstPauseMsMax * 2 ** errors, pauseMsMax);
      return pauseMs > this.#leftMs ? { ...options, retryInMs: this.#leftMs } : options;
    }
    if (this.#ends.handlerFor(end) === undefined) return { ...options, retry: false };
    try {
      await storeOwnStep(this.#claim, endStep, { ...end });
    } catch (error) {
      const { code, retryable } = TupletError.from(error);
      if (retryable || this.#claim.isLost) throw error;
      // `onDead` must not run unless the end is stored. Retry unless the job's steps are full.
      const retry = code !== 'INVALID_ARGUMENT';
      return { ...options, retry, retryInMs: postponeMs };
    }
    // `onDead` gets a claim of its own, without the tuples that the handler has taken or updated.
    return end === failure ? { ...options, retry: true, retryInMs: 0 } : undefined;
  }

  pauseMs(wantedMs: number): number {
    // Past the deadline, keep the full pause, or a postponed job would retry in a tight loop.
    return this.#isFinishing || this.#leftMs === 0 ? wantedMs : Math.min(wantedMs, this.#leftMs);
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  get #leftMs(): number {
    return Math.max(0, Math.ceil(this.#deadlineAtMs - performance.now()));
  }

  #checkDeadline(): void {
    if (this.#leftMs === 0) this.#request(this.#ends.missedDeadline);
  }

  #request(end: End): void {
    if (this.requested !== undefined) return;
    this.requested = end;
    this.#stopping.abort(new Failure(end.reason, { retry: false }));
  }
}
