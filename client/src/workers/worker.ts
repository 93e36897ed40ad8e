/**
 * Workers: claim tuples, run a handler for each, write its results, and decide what happens if it
 * fails or hangs.
 */

import { Fifo } from '@tuplet/proto';
import { blamedOn, type Caller, callersOf } from '../calls/caller.ts';
import {
  type Checks,
  checkedCount,
  checkedDuration,
  checkedFunction,
  checkOptions,
  claimChecks,
  rejectOption,
} from '../calls/options.ts';
import {
  type Claim,
  fullReasons,
  isCancelled,
  isStopped,
  onWait,
  releaseInWorker,
  waitsForRoom,
} from '../claims/claim.ts';
import { Failure, Interruption, Postponement } from '../claims/failure.ts';
import { handlerHangs, tooManyHang } from '../engine/reasons.ts';
import { isRetryable, messageOf, TupletError } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import { tagOf } from '../tracing/trace-field.ts';
import type { Traces } from '../tracing/traces.ts';
import { metaOf } from '../tuples/answers.ts';
import type { WritableTuple } from '../tuples/typed.ts';
import { Batch, type BatchHandler, Collector, type Return, whenReturned } from './batch.ts';
import type { BatchOptions, Handler, Results, WorkerOptions } from './worker-options.ts';

/** The handler of a worker with these BatchOptions. */
export type HandlerFor<Size, Tuple, Result> = [Size] extends [undefined]
  ? Handler<Tuple, Result>
  : BatchHandler<Tuple, Result>;

/** What one call of a handler works on. */
type Work<Tuple, Result> = Claim<Tuple, Result> | Batch<Tuple, Result>;

/** How a handler has ended for each of its claims. */
type Endings<Tuple, Result> = readonly (readonly [Claim<Tuple, Result>, Return<Result>])[];

/** A running worker. */
export interface Worker extends AsyncDisposable {
  /**
   * Resolves when the worker has stopped or its client was closed. Rejects if the worker cannot
   * continue, for example because its space was dropped or too many handlers hang. If your program
   * does not handle the rejection, Node.js ends the process.
   */
  readonly done: Promise<void>;
  /**
   * Closes the worker: it claims no more tuples, and the promise resolves when all running handlers
   * have finished and their results are written. Call it before you close the client. Never rejects.
   *
   * In a handler, `close` does not wait, because the handler would wait for itself. Do not await
   * `done` there.
   *
   * If a partition is not available, `close` does not wait for the results there. They are written
   * later if the client stays open.
   */
  close(): Promise<void>;
}

/** Number of workers that were started. */
let started = 0;

const concurrencyMax = 4_096;
/** Maximum number of tuples in a request, as on the server. */
const claimsMax = 1_000;
const workerChecks: Checks<WorkerOptions<never> & BatchOptions<number | undefined>> = {
  concurrency: (name, count) => checkedCount(name, count, [1, concurrencyMax]),
  claimTimeoutMs: (name, ms) => checkedDuration(name, ms, 1),
  stallTimeoutMs: claimChecks.stallTimeoutMs,
  maxErrors: claimChecks.maxErrors,
  maxCrashes: claimChecks.maxCrashes,
  onFailure: checkedFunction,
  onDead: checkedFunction,
  deadlineMs: (name, ms) => checkedDuration(name, ms, 1),
  batch: (name, count) => checkedCount(name, count, [1, claimsMax]),
  batchWaitMs: checkedDuration,
};
/**
 * Maximum number of open requests for tuples. With more requests, each would return fewer tuples.
 */
const requestsMax = 4;
/** Pause before a failed call is repeated, in ms. The client has already retried it for a while. */
const retryMs = 1_000;
/**
 * The next handler starts when the results of the last one are written. If a partition is not
 * available, it starts after this many ms.
 */
const patienceMs = 1_000;
/**
 * If handlers have blocked the event loop for this many ms, the next ones wait a few turns of the
 * loop. Otherwise no results would be sent before the last handler has finished.
 */
const blockedMsMax = 10;
const turnsToSend = 4;
/**
 * A handler whose claim is lost should end soon, because `claim.signal` has aborted. After this
 * many checks, one per second, the worker no longer waits for it.
 */
const lostPollsMax = 5;
/** After this many checks, such a handler counts as hanging for good. */
const hungPollsMax = 60;
const lostPollMs = 1_000;
/**
 * If the worker was stopped or the client was closed, the waiting request for tuples ends with one
 * of these reasons.
 */
const stopReasons: ReadonlySet<string> = new Set(['CANCELLED', 'CLIENT_CLOSED']);

/** The methods that store what a handler has done. */
const storing: ReadonlySet<string | undefined> = new Set([
  'complete',
  'step',
  'save',
  'sleep',
  'waitFor',
] satisfies (keyof Claim)[]);
/** How long a tuple is delayed if its worker has stopped before there was room for its results, in ms. */
const fullRetryMs = 5_000;
/** Longest pause before a job is tried again that could not take its tuples, in ms. */
const busyRetryMs = 1_000;

/** Functions of the space that a worker uses. */
export interface WorkerHost<Tuple, Result = WritableTuple> {
  /** Resolves when the first handler can start. Never rejects. */
  ready(): Promise<void>;
  /** Waits until there are tuples, by default without a limit, and claims up to `max` of them. */
  claim(
    max: number,
    signal: AbortSignal,
    waitMs?: number,
  ): Promise<readonly Claim<Tuple, Result>[]>;
  /** Watches for stranded jobs until the signal aborts. */
  watch?(signal: AbortSignal): void;
  /** See Pool. */
  soon(run: () => void): void;
  /** The program's call that started the worker. */
  readonly caller?: Caller;
  readonly traces?: Traces;
}

/**
 * Claims tuples for all free slots with one request, runs a handler for each, and settles the
 * claim. A slot becomes free when the results of its handler are written.
 *
 * Invariant: running, waiting and requested tuples are never more than `concurrency`. With batches,
 * each batch counts as one tuple.
 */
export class ClaimingWorker<
  Tuple,
  Result = WritableTuple,
  Size extends number | undefined = undefined,
> implements Worker
{
  readonly done: Promise<void>;
  readonly #host: WorkerHost<Tuple, Result>;
  /** Runs the handler. `close` searches the stack for its name to detect a call from a handler. */
  readonly #handle: (work: Work<Tuple, Result>) => Promise<Endings<Tuple, Result>>;
  /** Undefined without batches. */
  readonly #collector: Collector<Tuple, Result> | undefined;
  readonly #requestsMax: number;
  /** The error of the last batch that has failed as a whole. */
  #reported: Postponement | undefined;
  readonly #onFailure: (error: unknown, claim: Claim<Tuple, Result>) => void;
  readonly #concurrency: number;
  readonly #stopping = new AbortController();
  /** Resolves when the worker has nothing left to do. */
  readonly #ended: Promise<void>;
  #end: () => void = () => {};
  #fail: (error: unknown) => void = () => {};
  /** Number of open requests, and of the tuples that they can return. */
  #requests = 0;
  #requested = 0;
  #isRequestDue = false;
  /** Claimed tuples that wait for a free slot. */
  readonly #waiting: Fifo<Work<Tuple, Result>> = new Fifo();
  #patience: NodeJS.Timeout | undefined;
  /**
   * How long handlers have blocked the event loop since the last pause for sending results, in ms.
   */
  #blockedMs = 0;
  /** Whether such a pause is running. No handler starts then. */
  #isSending = false;
  /** The claims of running handlers, and how many checks ago each was lost. */
  readonly #running = new Map<Work<Tuple, Result>, number>();
  readonly #lostTimer: NodeJS.Timeout;
  /** Number of handlers that still run although the worker no longer waits for them. */
  #abandoned = 0;
  /** Claims whose handler has finished. `close` waits for them. */
  readonly #settling = new Set<Claim<Tuple, Result>>();
  /** Number of slots that wait until the results of their last handler are written. */
  #occupied = 0;
  /** Counts how often slots were freed before the results of their handlers were written. */
  #freed = 0;
  /** Whether the results of those slots wait for room. No tuples are requested in advance then. */
  #lacksRoom = false;

  /** Use `Space.worker`. */
  constructor(
    host: WorkerHost<Tuple, Result>,
    handler: NoInfer<HandlerFor<Size, Tuple, Result>>,
    options: WorkerOptions<Tuple, Result> & BatchOptions<Size>,
  ) {
    checkOptions(options, workerChecks);
    this.#host = host;
    this.#concurrency = options.concurrency ?? 1;
    if (typeof handler !== 'function') rejectOption('handler', handler, 'a function');
    const { batch, batchWaitMs } = options;
    if (batch === undefined && batchWaitMs !== undefined)
      rejectOption('batch', batch, 'the size of a batch if batchWaitMs is set');
    const collecting = { claim: host.claim, release: this.#release.bind(this) };
    this.#collector =
      batch === undefined ? undefined : new Collector(collecting, batch, batchWaitMs ?? 0);
    // Several requests would share the jobs, so that no batch is full.
    this.#requestsMax = batch === undefined ? requestsMax : 1;
    started += 1;
    const { onDead } = options;
    const run = (claim: Claim<Tuple, Result>): Promise<Return<Result>> => {
      const { tuple, ending } = claim;
      return new Promise((resolve) => {
        onWait(claim, () => resolve({ status: 'fulfilled', value: undefined }));
        whenReturned(resolve, () =>
          ending === undefined || onDead === undefined
            ? (handler as Handler<Tuple, Result>)(tuple, claim)
            : onDead(tuple, ending.reason, claim),
        );
      });
    };
    this.#handle = async (work) =>
      work instanceof Batch
        ? await work.run(handler as BatchHandler<Tuple, Result>, run)
        : [[work, await run(work)]];
    Object.defineProperty(this.#handle, 'name', { value: `handler of worker ${started}` });
    this.#onFailure = options.onFailure ?? warnOfFailure;
    this.#ended = new Promise((resolve) => {
      this.#end = resolve;
    });
    this.done = new Promise((resolve, reject) => {
      this.#fail = reject;
      void this.#ended.then(resolve);
    });
    this.#lostTimer = setInterval(() => {
      this.#abandonLost();
      // Only a claim with a signal is watched, and learns that its job was cancelled.
      for (const work of this.#running.keys())
        for (const claim of claimsOf(work)) void claim.signal;
    }, lostPollMs).unref();
    void host.ready().then(() => this.#next());
    host.watch?.(this.#stopping.signal);
  }

  async close(): Promise<void> {
    const isInHandler = callersOf(this.close).includes(this.#handle.name);
    this.#stopping.abort();
    this.#next();
    if (!isInHandler) await this.#ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Starts waiting handlers, and requests tuples for the free slots. */
  #next(): void {
    const isStopping = this.#stopping.signal.aborted;
    while (this.#waiting.size > 0) {
      if (
        !isStopping &&
        (this.#isSending || this.#running.size + this.#blocked >= this.#concurrency)
      )
        break;
      const work = this.#waiting.shift();
      if (work === undefined) break;
      // The server had already sent the tuple when the worker was stopped.
      if (isStopping) for (const claim of claimsOf(work)) void this.#release(claim);
      // If the claim was lost while it waited, another worker may already have the tuple.
      else if (!work.isLost) this.#start(work);
    }
    if (this.#waiting.size === 0) {
      clearTimeout(this.#patience);
      this.#patience = undefined;
    } else if (!this.#isSending) this.#patience ??= setTimeout(this.#freeSlots, patienceMs);
    if (!isStopping) this.#requestSoon();
    else if (this.#requests + this.#running.size + this.#settling.size === 0) {
      clearInterval(this.#lostTimer);
      this.#end();
    }
  }

  /**
   * Runs when claimed tuples have waited too long for earlier results to be written. Frees the
   * slots, or releases the waiting tuples if those results wait for room.
   */
  readonly #freeSlots = (): void => {
    this.#patience = undefined;
    this.#lacksRoom = [...this.#settling].some(waitsForRoom);
    if (this.#lacksRoom) void this.#returnWaiting();
    else {
      this.#freed += 1;
      this.#occupied = 0;
    }
    this.#next();
  };

  /** Releases the waiting tuples before the spare slot claims again: one of them may make room. */
  async #returnWaiting(): Promise<void> {
    const returns: Promise<void>[] = [];
    for (let work = this.#waiting.shift(); work !== undefined; work = this.#waiting.shift())
      for (const claim of claimsOf(work)) returns.push(this.#release(claim));
    this.#requested += 1;
    await Promise.all(returns);
    this.#requested -= 1;
    this.#next();
  }

  /**
   * Number of slots that wait for their results to be written. While results wait for room, one
   * slot is kept free for jobs that make room (semantics 10.4).
   */
  get #blocked(): number {
    return this.#lacksRoom ? Math.max(0, this.#occupied - 1) : this.#occupied;
  }

  /** Starts a handler. If it blocks the event loop, the next one starts later. */
  #start(work: Work<Tuple, Result>): void {
    const begunMs = performance.now();
    void this.#work(work);
    this.#blockedMs += performance.now() - begunMs;
    if (this.#blockedMs < blockedMsMax) return;
    this.#isSending = true;
    this.#sendFirst(turnsToSend);
  }

  /** Lets the event loop run this many turns before the next handler starts. */
  #sendFirst(turns: number): void {
    if (turns > 0) {
      setImmediate(() => this.#sendFirst(turns - 1));
      return;
    }
    this.#isSending = false;
    this.#blockedMs = 0;
    this.#next();
  }

  // Requests

  get #free(): number {
    const used = this.#running.size + this.#waiting.size + this.#requested;
    return Math.max(0, this.#concurrency - used - (this.#lacksRoom ? this.#blocked : 0));
  }

  /** Wait for other slots that become free at the same time, and request tuples for all of them. */
  #requestSoon(): void {
    if (this.#isRequestDue || this.#requests >= this.#requestsMax || this.#free === 0) return;
    this.#isRequestDue = true;
    this.#host.soon(() => {
      this.#isRequestDue = false;
      while (
        !this.#stopping.signal.aborted &&
        this.#requests < this.#requestsMax &&
        this.#free > 0
      ) {
        const share = Math.ceil(this.#free / (requestsMax - this.#requests));
        void this.#request(this.#collector === undefined ? Math.min(share, claimsMax) : 1);
      }
    });
  }

  async #request(max: number): Promise<void> {
    const { signal } = this.#stopping;
    this.#requests += 1;
    this.#requested += max;
    try {
      if (this.#collector !== undefined) this.#waiting.push(await this.#collector.collect(signal));
      else for (const claim of await this.#host.claim(max, signal)) this.#waiting.push(claim);
    } catch (error) {
      if (isRetryable(error)) await pause(retryMs, signal);
      else {
        this.#stopping.abort();
        if (!stopReasons.has(TupletError.from(error).reason)) this.#fail(this.#blamed(error));
      }
    }
    this.#requests -= 1;
    this.#requested -= max;
    this.#next();
  }

  // Claims

  /** Never rejects. */
  async #work(work: Work<Tuple, Result>): Promise<void> {
    this.#running.set(work, 0);
    const { traces } = this.#host;
    const endings = await (traces?.isOn
      ? traces.process(claimsOf(work), work instanceof Batch, () => this.#handle(work))
      : this.#handle(work));
    if (!this.#running.delete(work)) {
      this.#abandoned -= 1;
      return;
    }
    this.#occupied += 1;
    const freed = this.#freed;
    // Request the next tuple while this one is being settled.
    this.#requestSoon();
    for (const [claim] of endings) this.#settling.add(claim);
    for (const each of endings.map(([claim, ending]) => this.#settle(claim, ending))) await each;
    if (freed === this.#freed) this.#occupied -= 1;
    this.#lacksRoom &&= [...this.#settling].some(waitsForRoom);
    this.#next();
  }

  /** Never rejects. */
  async #settle(claim: Claim<Tuple, Result>, ending: Return<Result>): Promise<void> {
    if (ending.status === 'rejected') await this.#failed(claim, readable(ending.reason));
    else {
      const results = (ending.value ?? undefined) as Results<Result>;
      try {
        if (!claim.isSettled) await this.#retry(claim, () => claim.complete(results ?? []));
      } catch (error) {
        await this.#failed(claim, this.#blamed(error));
      }
    }
    this.#settling.delete(claim);
    // `close` does not wait for the other claims of a batch if their partition is not available.
    if (this.#stopping.signal.aborted) this.#next();
  }

  /**
   * Frees the slots of handlers that hang. Otherwise a few such tuples would stop all workers. A
   * process cannot end its handlers, so if too many hang for good, the worker ends instead. Until
   * then, they may wait for calls to a cluster that does not respond.
   */
  #abandonLost(): void {
    for (const [work, polls] of this.#running) {
      if (!work.isLost) continue;
      this.#running.set(work, polls + 1);
      const isFull = this.#abandoned >= this.#concurrency;
      if (polls < (isFull ? hungPollsMax : lostPollsMax)) continue;
      this.#running.delete(work);
      this.#abandoned += 1;
      const error = this.#blamed(handlerHangs());
      const claim = claimsOf(work)[0] as Claim<Tuple, Result>;
      queueMicrotask(() => this.#onFailure(error, claim));
      if (this.#abandoned > this.#concurrency) {
        this.#stopping.abort();
        this.#fail(this.#blamed(tooManyHang(this.#abandoned)));
      }
      this.#next();
    }
  }

  /** Never rejects. */
  async #failed(claim: Claim<Tuple, Result>, error: unknown): Promise<void> {
    // The handler had to stop, so this is not a failure.
    if (isCancelled(claim)) return;
    const isBusy = error instanceof TupletError && error.reason === 'TUPLE_BUSY';
    // A handler that was told to stop usually throws.
    const isExpected = isStopped(claim) && isAbort(error, claim.signal);
    const isReported =
      error instanceof Interruption || (error instanceof Postponement && error === this.#reported);
    if (error instanceof Postponement) this.#reported = error;
    // If the listener throws, that is an uncaught exception, and the worker continues.
    if (!isBusy && !isExpected && !isReported) queueMicrotask(() => this.#onFailure(error, claim));
    if (claim.isSettled) return;
    const reason = messageOf(error);
    // This fails if the claim is lost. Then there is nothing left to do.
    await this.#retry(claim, () => {
      // The pause is random, so that two jobs do not wait for each other again.
      if (isBusy) return claim.release({ retryInMs: Math.ceil(Math.random() * busyRetryMs) });
      if (isStopped(claim)) return claim.release();
      if (error instanceof Postponement)
        return releaseInWorker(claim, { retryInMs: error.retryInMs, batchMax: error.batchMax });
      if (error instanceof Failure) {
        const { retry, retryInMs } = error;
        return claim.fail(reason, { retry, ...(retryInMs !== undefined && { retryInMs }) });
      }
      return lacksRoom(error)
        ? claim.release({ retryInMs: fullRetryMs })
        : claim.fail(reason, { retry: !isUseless(error) });
    }).catch(() => {});
  }

  /** Adds the stack of the program to an error of the worker. */
  #blamed(error: unknown): TupletError {
    return blamedOn(this.#host.caller, TupletError.from(error));
  }

  async #release(claim: Claim<Tuple, Result>): Promise<void> {
    this.#settling.add(claim);
    await this.#retry(claim, () => releaseInWorker(claim, { isUnstarted: true })).catch(() => {});
    this.#settling.delete(claim);
    this.#next();
  }

  /**
   * Settles a claim, and retries while that can succeed. Otherwise the tuple would stay claimed
   * until this client closes. Retrying is safe, because a claim can only be settled once. `close`
   * waits for one attempt. Further ones follow in the background.
   */
  async #retry(claim: Claim<Tuple, Result>, settle: () => Promise<void>): Promise<void> {
    const { signal } = this.#stopping;
    let doubt: unknown;
    for (;;) {
      const isStopping = signal.aborted;
      try {
        await settle();
        return;
      } catch (error) {
        if (!isRetryable(error)) throw doubt ?? error;
        // If the retry fails with CLAIM_LOST, this attempt may have settled the claim.
        if (!error.definite) doubt = error;
      }
      if (isStopping) {
        this.#settling.delete(claim);
        this.#next();
      }
      await pause(retryMs, isStopping ? undefined : signal);
    }
  }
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
function readable(error: unknown): unknown {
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
function warnOfFailure(error: unknown, { tuple, failures }: Claim<unknown, unknown>): void {
  // Logs must not contain the other fields, which can be personal data.
  const fields = tuple as readonly unknown[];
  const job = `tuple ${metaOf(fields)?.id} (${tagOf(fields[0]) ?? 'no tag'})`;
  // The program has expected a Failure, so its stack does not help.
  const isExpected = error instanceof Failure || error instanceof Postponement;
  const cause = isExpected && error.cause !== undefined ? `\n${stackOf(error.cause)}` : '';
  const detail = isExpected ? `${error.message}${cause}` : stackOf(error);
  let text = `a worker failed to process ${job} (attempt ${failures + 1})`;
  if (error instanceof Postponement) text = `a worker has postponed ${job}`;
  if (lacksRoom(error))
    text = `there is no room for the results of ${job}; a worker repeats the work after ${fullRetryMs / 1_000} s`;
  if (isUseless(error))
    text = `the results of ${job} can never be stored, so this tuple is dead or goes to onDead: correct the worker, then call redrive`;
  process.emitWarning(text, {
    type: 'TupletWarning',
    detail,
  });
}

function claimsOf<Tuple, Result>(work: Work<Tuple, Result>): readonly Claim<Tuple, Result>[] {
  return work instanceof Batch ? work.claims : [work];
}

/** Whether a handler has thrown because its job was stopped. */
function isAbort(error: unknown, { reason }: AbortSignal): boolean {
  try {
    if (error instanceof TupletError && error.reason === 'TUPLE_STOPPED') return true;
    return error === reason || (error instanceof Error && error.cause === reason);
  } catch {
    // The program has defined a getter that throws.
    return false;
  }
}
