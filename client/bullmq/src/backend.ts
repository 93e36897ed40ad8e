/** BullMQ's interface for stores (`IQueueBackend`), on a Tuplet space. This part is what workers call. */
import type {
  FinishedStatus,
  IQueueBackend,
  KeepJobs,
  MinimalJob,
  MoveToDelayedOpts,
  MoveToWaitingChildrenOpts,
  RetryJobOpts,
} from 'bullmq';
import { batched } from './batch.ts';
import { call, serve } from './calls.ts';
import type { Options } from './connected-backend.ts';
import type { QueueConnection } from './connection.ts';
import { codes, failure } from './failure.ts';
import { extend, publishDrained, returnStalled, trim } from './finish.ts';
import type { Job } from './job.ts';
import { limitedMs } from './limit.ts';
import { count as countMetrics } from './metrics.ts';
import { clearLogs, isBare } from './queries.ts';
import { QueueBackend } from './queue-backend.ts';
import { giveBack, Taker, type View } from './take.ts';
import { waitForJob } from './wait.ts';

interface Ended {
  readonly connection: QueueConnection;
  readonly outcome: FinishedStatus;
  readonly keep: boolean | number | KeepJobs | undefined;
  readonly finishedOn: number;
}

/** True if ending this job cannot make another job ready, or free a concurrency slot. */
const isIndependent = ({ details }: Job, { settings }: View): boolean =>
  !details.parent && !details.deduplicationId && settings['concurrency'] === undefined;

export class TupletBackend extends QueueBackend implements IQueueBackend {
  readonly minimumBlockTimeout = 0.001;
  #waiting: AbortController | undefined;
  #isInterrupted = false;
  #taker: Taker | undefined;
  /** Number of jobs that are ending now. The last one checks whether the queue is drained. */
  #ending = 0;

  forQueue(name: string, prefix: string = this.prefix): IQueueBackend {
    return new TupletBackend(name, { ...this.options, prefix } as Options, {}, this.opened);
  }

  protected override interrupt(): void {
    this.#waiting?.abort();
    super.interrupt();
  }

  #takerOf(connection: QueueConnection): Taker {
    serve(connection);
    const { lockDuration: lockMs = 30_000, limiter, name: worker } = this.options;
    const options = {
      owner: this,
      worker,
      lockMs,
      limiter,
      isCollector: this.kind.isCollector === true,
    };
    this.#taker ??= new Taker(connection, this.qualifiedName, options);
    return this.#taker;
  }

  moveToActive(token: string): Promise<unknown[]> {
    return this.with((connection) => this.#takerOf(connection).take(token));
  }

  /** What a worker without BullMQ has reported for an active job of this backend. */
  reportOf(id: string): Promise<unknown> {
    return this.with(async (connection) => {
      const held = connection.held(this.qualifiedName, id);
      if (held === undefined) throw failure(codes.noLock, { command: 'collectResults', id });
      return held.job.report;
    });
  }

  moveToCompleted<T, R, N extends string>(
    job: MinimalJob<T, R, N>,
    value: R,
    keep: boolean | number | KeepJobs,
    token: string,
    fetchNext: boolean,
  ): Promise<{ result: unknown[] | undefined; finishedOn: number }> {
    const returnvalue = JSON.stringify(value === undefined ? null : value);
    return this.#finish(job.id, 'completed', { returnvalue }, keep, token, fetchNext);
  }

  moveToFailed<T, R, N extends string>(
    job: MinimalJob<T, R, N>,
    failedReason: string,
    keep: boolean | number | KeepJobs,
    token: string,
    fetchNext: boolean,
    fields?: Record<string, unknown>,
  ): Promise<{ result: unknown[] | undefined; finishedOn: number }> {
    return this.#finish(job.id, 'failed', { ...fields, failedReason }, keep, token, fetchNext);
  }

  async #finish(
    id = '',
    outcome: FinishedStatus,
    fields: Record<string, unknown>,
    kept: boolean | number | KeepJobs | undefined,
    token: string,
    fetchNext: boolean,
  ): Promise<{ result: unknown[] | undefined; finishedOn: number }> {
    const { removeOnComplete, removeOnFail } = this.options;
    const keep = kept ?? (outcome === 'completed' ? removeOnComplete : removeOnFail);
    const queue = this.qualifiedName;
    this.#ending += 1;
    const ended = await this.with(async (connection) => {
      const taker = this.#takerOf(connection);
      const held = connection.held(queue, id);
      // A job is marked before this process gives it a log or children.
      const recent = held?.isMarked === false ? taker.recent : undefined;
      const view = recent ?? (await taker.poll());
      const hasParts = view.hasParts && !(await isBare(connection.space, { queue, id }));
      // Both in one round trip, unless the end of this job can change which one comes next.
      const isAtOnce =
        fetchNext && held?.token === token && !hasParts && isIndependent(held.job, view);
      const early = isAtOnce
        ? this.#afterwards(() => taker.offer(recent ? undefined : view))
        : undefined;
      const ending = { queue, id, token, keep, hasParts };
      const finishedOn = await call(connection, 'finish', ending, outcome, fields).catch(
        async (error) => {
          await giveBack(await early);
          throw error;
        },
      );
      // The job has ended. If BullMQ got an error now, it would try to end it again.
      await this.#afterwards(async () => {
        if (keep === true && hasParts) await clearLogs(connection.space, queue, id);
        if (typeof keep === 'number' || typeof keep === 'object' || this.options.metrics)
          await this.#tidy({ connection, outcome, keep, finishedOn });
      });
      const offer = await early;
      let result: unknown[] | undefined;
      if (!fetchNext || this.closing !== undefined) await giveBack(offer);
      else result = await this.#afterwards(() => taker.take(token, offer));
      return { result, finishedOn };
    }).finally(() => {
      this.#ending -= 1;
    });
    if (!ended.result?.[0] && this.#ending === 0)
      await this.#afterwards(() => this.with((connection) => publishDrained(connection, queue)));
    return ended;
  }

  /** Updates the metrics for jobs that ended together, and removes old jobs over the limits. */
  readonly #tidy = batched(async (all: readonly Ended[]): Promise<void> => {
    const queue = this.qualifiedName;
    const max = this.options.metrics?.maxDataPoints;
    const kinds = new Map(all.map((each) => [JSON.stringify([each.outcome, each.keep]), each]));
    const outcomes = new Map(all.map((each) => [each.outcome, each]));
    for (const { connection, outcome, keep } of kinds.values())
      if (typeof keep === 'number' || typeof keep === 'object')
        await trim(connection, queue, outcome, keep, all.length);
    if (max === undefined) return;
    for (const { connection, outcome, finishedOn } of outcomes.values()) {
      const { length } = all.filter((each) => each.outcome === outcome);
      await countMetrics(connection.space, queue, outcome, length, finishedOn, max);
    }
  });

  /** Runs what follows the end of a job. Reports an error as an event. */
  async #afterwards<Result>(run: () => Promise<Result>): Promise<Result | undefined> {
    try {
      return await run();
    } catch (error) {
      if (this.listenerCount('error') > 0) this.emit('error', error);
      return undefined;
    }
  }

  async moveToDelayed(
    id: string,
    timestamp: number,
    delay: number,
    token = '0',
    opts: MoveToDelayedOpts = {},
  ): Promise<unknown[]> {
    const { skipAttempt = false, fieldsToUpdate: fields, fetchNext = false } = opts;
    const command = 'moveToDelayed';
    const again = { queue: this.qualifiedName, id, token, command, fields };
    const when = { at: timestamp + delay, delay };
    await this.with((connection) =>
      call(connection, 'tryAgain', { ...again, countsAttempt: !skipAttempt }, when),
    );
    if (!fetchNext || this.closing !== undefined) return [];
    const next = await this.#afterwards(() => this.moveToActive(token));
    return next?.[0] ? next : [];
  }

  async retryJob(id: string, lifo: boolean, token = '0', opts: RetryJobOpts = {}): Promise<void> {
    const fields = opts.fieldsToUpdate;
    const again = { queue: this.qualifiedName, id, token, command: 'retryJob', fields };
    await this.with((connection) =>
      call(connection, 'tryAgain', { ...again, countsAttempt: true }, { isNext: lifo }),
    );
  }

  async moveJobFromActiveToWait(id: string, token = '0'): Promise<number> {
    const command = 'moveJobFromActiveToWait';
    return await this.with(async (connection) => {
      const again = { queue: this.qualifiedName, id, token, command, countsAttempt: false };
      await call(connection, 'tryAgain', again, { isNext: true });
      return Math.max(0, await limitedMs(connection.space, this.qualifiedName, {}));
    });
  }

  moveToWaitingChildren(
    id: string,
    token: string,
    { child }: MoveToWaitingChildrenOpts = {},
  ): Promise<boolean> {
    const awaited = child && `${child.queue}:${child.id}`;
    const place = { queue: this.qualifiedName, id, token, child: awaited };
    return this.with((connection) => call(connection, 'waitForChildren', place));
  }

  moveStalledJobsToWait(): Promise<string[]> {
    const { maxStalledCount = 1 } = this.options;
    return this.with((connection) =>
      returnStalled(connection, this.qualifiedName, maxStalledCount),
    );
  }

  async extendLock(id: string, token: string, ms: number): Promise<number> {
    const place = { queue: this.qualifiedName, id, token };
    return (await this.with((connection) => call(connection, 'extend', place, ms))) ? 1 : 0;
  }

  /** Workers call it for their own jobs. Resolves with the ids of those that they have lost. */
  extendLocks(ids: string[], tokens: string[], ms: number): Promise<string[]> {
    return this.with(async (connection) => {
      const queue = this.qualifiedName;
      const extended = ids.map((id, at) =>
        extend(connection, { queue, id, token: tokens[at] ?? '' }, ms),
      );
      const results = await Promise.all(extended);
      return ids.filter((_, at) => results[at] === false);
    });
  }

  async waitForJob(seconds: number): Promise<{ member: string; score: number } | null> {
    if (this.closing !== undefined || this.#isInterrupted) return null;
    const waiting = new AbortController();
    this.#waiting = waiting;
    const timer = setTimeout(() => waiting.abort(), seconds * 1_000);
    try {
      await this.with(({ space }) =>
        waitForJob(
          space,
          this.qualifiedName,
          this.#taker?.blocker ?? 'none',
          this.kind.isCollector === true,
          waiting.signal,
        ),
      );
      return { member: '', score: 0 };
    } catch (error) {
      if (waiting.signal.aborted) return null;
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  async disconnectBlocking(): Promise<void> {
    this.#isInterrupted = true;
    this.#waiting?.abort();
  }

  async reconnectBlocking(): Promise<void> {
    this.#isInterrupted = false;
  }
}
