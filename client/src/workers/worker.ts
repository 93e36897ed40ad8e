/** Workers: run a handler for each job that their node sends, and decide what happens if it hangs. */

import { setImmediate } from 'node:timers';
import { encodeTemplate, Fifo, readStatus } from '@tuplet/proto';
import type { Assignment, ClaimToken, WorkStartInit } from '@tuplet/proto/contract';
import type { Admin } from '../admin/admin.ts';
import { TupletError } from '../base/error.ts';
import { blamedOn, type Caller } from '../base/error-call-site.ts';
import { checkOptions, rejectOption } from '../base/options.ts';
import { warnOnce } from '../base/warn-once.ts';
import { type HandlerScope, handlerScope } from '../calls/nested-call-checks.ts';
import { toDuration } from '../calls/request-fields.ts';
import type { ActiveClaim } from '../claims/active-claim.ts';
import { type ClaimCalls, toClaimOptions } from '../claims/claim-calls.ts';
import { BatchFailure, Failure, Postponement } from '../claims/failure.ts';
import { claimLost } from '../engine/client-errors.ts';
import type { Lease } from '../engine/engine.ts';
import { errorOf } from '../engine/server-errors.ts';
import type { HeartbeatThread } from '../heartbeat/heartbeat.ts';
import { tupleOf } from '../tuples/answers.ts';
import { mismatchOf } from '../tuples/named-fields.ts';
import type { Converter, PreparedTemplate } from '../tuples/template.ts';
import { type BatchHandler, runBatch } from './batch.ts';
import { ResumingStream, type StreamHost } from './resuming-stream.ts';
import { watchTags } from './tag-hints.ts';
import type { BatchOptions, Handler, Worker, WorkerOptions, WorkerStatus } from './worker-api.ts';
import { type JobOwner, type Return, WorkerJob, warnOfFailure } from './worker-job.ts';
import { concurrencyDefault, offlineTimeoutMsDefault, workerChecks } from './worker-options.ts';

/** The handler of a worker with these BatchOptions. */
export type HandlerFor<Size, Tuple> = [Size] extends [undefined]
  ? Handler<Tuple>
  : BatchHandler<Tuple>;

/**
 * If handlers have blocked the event loop for this many ms, the next ones wait a few turns of the
 * loop. Otherwise no results would be sent before the last handler has finished.
 */
const blockedMsMax = 10;
const turnsToSend = 4;
/** A handler whose claim is lost should end soon. After this many ms, the worker no longer waits for it. */
const hangMs = 5_000;
/** After this many ms, such a handler counts as hanging for good. */
const hangMsMax = 60_000;
/** How long `close` waits for the servers after the last handler has finished, in ms. */
const closeMsMax = 10_000;

/** Functions of the client that a worker uses. */
export interface WorkerHost extends StreamHost {
  readonly admin: Admin;
  /** The workers whose streams have not ended. */
  readonly workers: Set<StreamWorker>;
  readonly heartbeatThread: HeartbeatThread;
  /** See ConnectOptions. */
  readonly onWorker?: ((worker: Worker) => unknown) | undefined;
}

/** The jobs that a worker gets. */
interface JobSource {
  readonly name: string;
  readonly space: ClaimCalls;
  readonly template: PreparedTemplate;
  readonly converter: Converter;
  /** The program's call that started the worker. */
  readonly caller: Caller;
}

/** One call of the handler. */
interface Run extends HandlerScope {
  readonly jobs: readonly WorkerJob[];
  /** Set once the handler can no longer complete any of its jobs. */
  hangTimer: NodeJS.Timeout | undefined;
}

type AnyOptions = WorkerOptions<unknown> & BatchOptions<number | undefined>;
type AnyHandler = (...args: readonly unknown[]) => unknown;

export class StreamWorker implements Worker {
  readonly done: Promise<void>;
  readonly stream: ResumingStream;
  readonly #host: WorkerHost;
  readonly #source: JobSource;
  readonly #handler: AnyHandler;
  readonly #options: AnyOptions;
  readonly #owner: JobOwner;
  readonly #closing = new AbortController();
  readonly #streamEnded = Promise.withResolvers<void>();
  /** Resolves when the worker has nothing left to do. */
  readonly #ended = Promise.withResolvers<void>();
  readonly #done = Promise.withResolvers<void>();
  /** The jobs whose end has no reply yet, with their runs, by the name of their claim. */
  readonly #jobs = new Map<string, readonly [WorkerJob, Run]>();
  /** Jobs wait if a handler blocks the event loop. */
  readonly #waiting = new Fifo<Run>();
  /** With the time of their start, by the clock of `performance`. */
  readonly #running = new Map<Run, number>();
  /** Those of them that have ended all their jobs. The node must not fill their slots. */
  readonly #busy = new Set<Run>();
  /** Totals of the runs that have ended. See WorkerStatus. */
  readonly #totals = { handled: 0, busyMs: 0 };
  /** Number of handlers that still run although the worker no longer waits for them. */
  #abandoned = 0;
  /** How long handlers have blocked the event loop since the last pause for sending results, in ms. */
  #blockedMs = 0;
  /** A batch fails once, not for each of its jobs. */
  #lastShared: unknown;

  /** Jobs that a new stream must not name. */
  readonly #forgotten = new WeakSet<Assignment>();

  /** Use `Space.worker`. */
  constructor(host: WorkerHost, source: JobSource, handler: unknown, given: unknown) {
    checkOptions(given as AnyOptions, workerChecks);
    const options = { ...(given as AnyOptions) };
    if (typeof handler !== 'function') rejectOption('handler', handler, 'a function');
    if (options.batch === undefined && options.batchWaitMs !== undefined)
      rejectOption('batch', options.batch, 'the size of a batch if batchWaitMs is set');
    this.#host = host;
    this.#source = source;
    this.#handler = handler as AnyHandler;
    this.#options = options;
    this.stream = new ResumingStream(host, {
      start: toStart(source, options, host.leaseMs),
      offlineTimeoutMs: options.offlineTimeoutMs ?? offlineTimeoutMsDefault,
      running: () =>
        Array.from(this.#jobs.values(), ([job]) => job.assignment).filter(
          (assignment) => !this.#forgotten.has(assignment),
        ),
      busy: () => this.#busy.size,
      assigned: (batch) => this.#assigned(batch),
      interrupted: ({ claim, why }) =>
        this.#interrupt(claimName(claim), why ? errorOf(readStatus(why)) : claimLost()),
      warn: warnOnce,
      offline: () => this.#loseJobs(claimLost('no server has answered within offlineTimeoutMs')),
      ended: (error) => this.#disconnected(error),
    });
    this.#owner = {
      stream: this.stream,
      space: source.space,
      options,
      closing: this.#closing.signal,
      failed: (error, claim, isOwn) => this.#failed(isOwn ? this.#blamed(error) : error, claim),
      reported: (job) => this.#reported(job),
      reopened: (job) => this.#reopened(job),
      ended: ({ assignment }) => this.#jobs.delete(claimName(assignment.claim)),
    };
    this.done = this.#done.promise;
    void this.#ended.promise.then(this.#done.resolve);
    host.workers.add(this);
    const allowed = host.onWorker?.(this);
    // The first handler may block the event loop at once.
    host.heartbeatThread.start(options.stallTimeoutMs);
    void Promise.resolve(allowed).then(() => this.stream.open());
    const isUnused = (): boolean =>
      !this.#closing.signal.aborted && this.#totals.handled + this.#jobs.size === 0;
    watchTags(host.admin, source.name, source.template.specs, isUnused);
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.stream.drain();
    this.#next();
    const run = handlerScope.getStore() as Run | undefined;
    if (run === undefined || !this.#running.has(run)) await this.#ended.promise;
  }

  abandon(): Promise<void> {
    for (const run of this.#running.keys()) this.#abandon(run);
    return this.close();
  }

  status(): WorkerStatus {
    const { name, template } = this.#source;
    let { handled, busyMs } = this.#totals;
    for (const begunMs of this.#running.values()) busyMs += performance.now() - begunMs;
    return {
      space: name,
      template: encodeTemplate(template.specs),
      options: this.#options as WorkerStatus['options'],
      jobs: this.#jobs.size,
      handled,
      busyMs,
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** The client is closed. Resolves when the running jobs have returned to the space. */
  disconnect(): Promise<void> {
    this.#closing.abort();
    this.#next();
    this.stream.close();
    return this.#streamEnded.promise;
  }

  /** Loses all jobs, and ends their sessions without telling a server. */
  forgetSessions(): void {
    for (const [job] of this.#jobs.values()) this.#forgotten.add(job.assignment);
    this.#loseJobs(claimLost('the data folder was replaced'));
    this.stream.forgetSession();
  }

  /** The sessions that the heartbeat thread must renew. */
  leases(): Lease[] {
    const { leaseMs } = this.#host;
    const leftMs = this.stream.renewedMs + leaseMs - performance.now();
    const claims = new Map<number, object | undefined>([[this.stream.session, undefined]]);
    for (const [job] of this.#jobs.values()) claims.set(job.assignment.sessionId, job);
    claims.delete(0);
    return Array.from(claims, ([session, oldestClaim]) => ({
      session,
      leaseMs,
      leftMs,
      oldestClaim,
    }));
  }

  #assigned(batch: readonly Assignment[]): void {
    const { converter } = this.#source;
    const jobs = batch.map(
      (each) => new WorkerJob(each, tupleOf(each.stored, converter), this.#owner),
    );
    const run = { jobs, hangTimer: undefined, fence: undefined, borrowed: undefined };
    for (const job of jobs) this.#jobs.set(claimName(job.assignment.claim), [job, run]);
    this.#host.heartbeatThread.claimed(this.stream.session, this.#options.stallTimeoutMs);
    this.#waiting.push(run);
    // The rest of the message can interrupt the job.
    if (this.#waiting.size === 1) queueMicrotask(() => this.#next());
  }

  /** Starts waiting handlers. */
  #next(): void {
    const { signal } = this.#closing;
    for (let run = this.#waiting.first(); run !== undefined; run = this.#waiting.first()) {
      const isUnwanted = signal.aborted || run.jobs.every(({ claim }) => claim.interruption);
      const isFull = this.#running.size >= (this.#options.concurrency ?? concurrencyDefault);
      if (!isUnwanted && (this.#blockedMs >= blockedMsMax || isFull)) return;
      this.#waiting.shift();
      if (isUnwanted) for (const job of run.jobs) giveBack(job);
      else this.#start(run);
    }
    if (!signal.aborted || this.#running.size > 0) return;
    if (this.#host.workers.has(this)) setTimeout(this.#ended.resolve, closeMsMax).unref();
    else this.#ended.resolve();
  }

  /** Starts a handler. If it blocks the event loop, the next one starts later. */
  #start(run: Run): void {
    const begunMs = performance.now();
    this.#running.set(run, begunMs);
    void this.#work(run);
    this.#blockedMs += performance.now() - begunMs;
    if (this.#blockedMs >= blockedMsMax) this.#sendFirst(turnsToSend);
  }

  /** Lets the event loop run this many turns before the next handler starts. */
  #sendFirst(turns: number): void {
    if (turns > 0) setImmediate(() => this.#sendFirst(turns - 1));
    else {
      this.#blockedMs = 0;
      this.#next();
    }
  }

  /** Never rejects. */
  async #work(run: Run): Promise<void> {
    for (const job of run.jobs)
      if (job.claim.interruption !== undefined) giveBack(job);
      else job.failIfInvalid();
    const jobs = run.jobs.filter(({ claim }) => !claim.isSettled);
    const { traces } = this.#source.space.calls;
    const isBatch = this.#options.batch !== undefined;
    const handle = (): Promise<Return[]> => handlerScope.run(run, () => this.#handle(run, jobs));
    const returns = await (traces.isOn
      ? traces.process(
          jobs.map(({ claim }) => claim),
          isBatch,
          handle,
        )
      : handle());
    // These jobs return at once, so their running steps would run again.
    for (const [at, job] of jobs.entries())
      if (job.isReturning(returns[at] as Return)) await job.stepsEnded();
    if (!this.#remove(run)) this.#abandoned -= 1;
    else for (const [at, job] of jobs.entries()) void job.finish(returns[at] as Return);
    this.#next();
  }

  /** Resolves with how the work has ended for each job. */
  #handle(run: Run, jobs: readonly WorkerJob[]): Promise<Return[]> {
    const [handler, onDead] = [this.#handler, this.#options.onDead as AnyHandler | undefined];
    const isBatch = this.#options.batch !== undefined;
    const together = isBatch ? jobs.filter(({ claim }) => claim.ending === undefined) : [];
    const batch = together.length > 0 ? runBatch(together, handler) : undefined;
    const outcome = (job: WorkerJob): unknown => {
      const { tuple, ending } = job.claim;
      if (ending && onDead) return onDead(tuple, ending.reason, job.claim);
      return batch?.then((all) => all[together.indexOf(job)]) ?? handler(tuple, job.claim);
    };
    // Jobs that share a scope must not fence each other.
    const scope = jobs.length === 1 ? run : undefined;
    return Promise.allSettled(
      jobs.map((job) =>
        job.run(() => outcome(job), (job.claim.ending && onDead) || handler, scope),
      ),
    );
  }

  #reported(job: WorkerJob): void {
    const [, run] = this.#jobs.get(claimName(job.assignment.claim)) ?? [];
    if (run === undefined || !this.#running.has(run)) return;
    if (run.jobs.every((each) => each === job || each.claim.isSettled)) this.#busy.add(run);
  }

  #reopened({ assignment }: WorkerJob): void {
    const [, run] = this.#jobs.get(claimName(assignment.claim)) ?? [];
    if (run !== undefined) this.#busy.delete(run);
  }

  #interrupt(name: string, why: TupletError): void {
    const [job, run] = this.#jobs.get(name) ?? [];
    if (job === undefined || run === undefined) return;
    if (!job.claim.isSettled) job.claim.interrupt(why);
    if (this.#running.has(run) && run.jobs.every(({ claim }) => claim.isLost || claim.isSettled))
      run.hangTimer ??= setTimeout(() => this.#freeSlot(run, hangMs), hangMs).unref();
  }

  #loseJobs(why: TupletError): void {
    for (const name of this.#jobs.keys()) this.#interrupt(name, why);
  }

  /**
   * Frees the slot of a handler that hangs. Otherwise a few such jobs would stop all workers. A process
   * cannot end its handlers, so if too many hang for good, the worker ends instead. Until then, they may
   * wait for calls to a cluster that does not respond.
   */
  #freeSlot(run: Run, hungMs: number): void {
    const isTooMany = this.#abandoned >= (this.#options.concurrency ?? concurrencyDefault);
    if (isTooMany && hungMs < hangMsMax) {
      run.hangTimer = setTimeout(() => this.#freeSlot(run, hungMs + hangMs), hangMs).unref();
      return;
    }
    this.#abandon(run);
    const hangs =
      'the claim has ended, but its handler still runs, so the worker no longer waits for it; pass claim.signal to the calls in the handler, so that they stop in time';
    this.#failed(this.#blamed(claimLost(hangs)), (run.jobs[0] as WorkerJob).claim);
    if (isTooMany) {
      const message = `${this.#abandoned} handlers still run although their claims have ended, so the worker has stopped; restart the process`;
      this.#done.reject(this.#blamed(claimLost(message)));
      void this.close();
    }
    this.#next();
  }

  /** Returns the jobs of a running handler to the space, and no longer waits for it. */
  #abandon(run: Run): void {
    this.#remove(run);
    this.#abandoned += 1;
    for (const { claim } of run.jobs) {
      if (claim.isSettled) continue;
      claim.release().catch(() => {});
      claim.interrupt(claimLost('its worker has abandoned it'));
    }
  }

  /** Returns false if the run was abandoned before. */
  #remove(run: Run): boolean {
    const begunMs = this.#running.get(run);
    if (begunMs === undefined) return false;
    clearTimeout(run.hangTimer);
    if (this.#busy.delete(run)) this.stream.sendBusy();
    this.#totals.handled += run.jobs.length;
    this.#totals.busyMs += performance.now() - begunMs;
    return this.#running.delete(run);
  }

  #disconnected(error: TupletError | undefined): void {
    if (error !== undefined && error.reason !== 'CLIENT_CLOSED')
      this.#done.reject(this.#blamed(error));
    this.#host.workers.delete(this);
    this.#closing.abort();
    this.#loseJobs(claimLost());
    this.#streamEnded.resolve();
    this.#next();
  }

  #failed(error: unknown, claim: ActiveClaim): void {
    if (error instanceof Postponement || error instanceof BatchFailure) {
      if (error === this.#lastShared) return;
      this.#lastShared = error;
    }
    const { onFailure: listener, onDead } = this.#options;
    // Such a Failure is how a handler passes its job to `onDead`, for example for a declined card.
    const isPassedOn =
      error instanceof Failure && !error.retry && onDead !== undefined && !claim.ending;
    if (listener === undefined && isPassedOn) return;
    const onFailure = (listener ?? warnOfFailure) as AnyHandler;
    queueMicrotask(async () => {
      try {
        await onFailure(error, claim);
      } catch (thrown) {
        // A field that does not fit its schema throws, and the listener may log the tuple.
        const isFromTuple =
          mismatchOf(claim.tuple) && TupletError.from(thrown).reason === 'FIELD_MISMATCH';
        // Any other error is an uncaught exception, and the worker continues.
        if (!isFromTuple)
          return queueMicrotask(() => {
            throw thrown;
          });
        warnOfFailure(error, claim);
      }
    });
  }

  /** Adds the stack of the program to an error of the worker. */
  #blamed(error: unknown): TupletError {
    const failure = TupletError.from(error);
    return blamedOn(this.#source.caller, failure.operation ? failure : failure.during('worker'));
  }
}

function toStart(
  { name, template }: JobSource,
  options: AnyOptions,
  leaseMs: number,
): WorkStartInit {
  return {
    space: name,
    template: template.encode(),
    concurrency: options.concurrency ?? concurrencyDefault,
    claimOptions: {
      ...toClaimOptions(options),
      canEnd: options.onDead !== undefined,
      deadline: toDuration(options.deadlineMs),
      batch: options.batch,
    },
    batchWait: toDuration(options.batchWaitMs),
    lease: toDuration(leaseMs),
  };
}

/** Returns a job that no handler has had. */
function giveBack({ claim }: WorkerJob): void {
  claim.release(undefined, { unstarted: true }).catch(() => {});
}

function claimName(claim: ClaimToken | null): string {
  return `${claim?.tupleId} ${claim?.revision}`;
}
