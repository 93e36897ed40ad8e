/** Completes or fails a job, and fetches the next one in the same call. */
import { setTimeout as sleep } from 'node:timers/promises';
import { computed, type IndexRange } from '@tuplet/client';
import type { KeepJobs } from 'bullmq';
import { insert } from './add.ts';
import { jobEnded } from './deduplication.ts';
import { codes, failure } from './failure.ts';
import {
  type Fetcher,
  fetchJob,
  type Next,
  planDrained,
  planFetch,
  upkeepFailuresMax,
} from './fetch.ts';
import { childCompleted, childFailed } from './flows.ts';
import { countFinished } from './metrics.ts';
import { toLimit, toNumber } from './numbers.ts';
import { discard } from './remove.ts';
import {
  countAttempt,
  endAttempt,
  existing,
  type FailedAttempt,
  noteFailure,
  park,
} from './states.ts';
import type { Store } from './store.ts';
import { type Transaction, transact } from './transaction.ts';
import { column, entryTag, type Job, type JobKey, jobTag, parts } from './tuples.ts';

export interface Finish extends JobKey {
  readonly state: 'completed' | 'failed';
  /** The return value in JSON, or why the job has failed. */
  readonly value: string;
  readonly attempt?: FailedAttempt | undefined;
  readonly token: string;
  readonly nowMs: number;
  readonly keep: Keep;
  /** How many data points the metrics keep. Undefined: there are none. */
  readonly metricsMax: number | undefined;
  /** Undefined if the worker wants no further job. */
  readonly fetcher: Fetcher | undefined;
}

/** How many finished jobs stay, and for how many seconds. `limit`: how many old ones a call removes at most. */
interface Keep {
  readonly count?: number | undefined;
  readonly age?: number | undefined;
  readonly limit?: number | undefined;
}

/** Reads BullMQ's options `removeOnComplete` and `removeOnFail`. */
export function keepOf(
  ofJob: boolean | number | KeepJobs | undefined,
  ofWorker: KeepJobs | undefined,
): Keep {
  if (typeof ofJob === 'boolean') return ofJob ? { count: 0 } : {};
  const keep: Keep = typeof ofJob === 'number' ? { count: ofJob } : (ofJob ?? ofWorker ?? {});
  return { count: toLimit(keep.count), age: toNumber(keep.age), limit: toLimit(keep.limit) };
}

const command = 'moveToFinished';

export function finish(store: Store, ending: Finish): Promise<Next | undefined> {
  const { queue, state, fetcher } = ending;
  return transact(store, async (transaction) => {
    const job = await existing(transaction, ending, command);
    if (state === 'completed' && job.details.hasChildren) await checkChildren(transaction, job);
    endAttempt(transaction, job, ending.token, command, ending.attempt);
    await end(transaction, job, ending);
    const trims = surplus(ending, 0).length > 0;
    const hasMore =
      trims && canTrimAlong(transaction, job, ending) ? planTrim(transaction, ending) : undefined;
    // Statements do not see the jobs that their own call adds, or the parents that `trim` releases.
    const hasAdded =
      transaction.moves(queue, 'waiting', 'delayed') || (trims && state === 'failed');
    const next =
      fetcher && !hasAdded ? await planFetch(transaction, fetcher, { job: 'ending' }) : undefined;
    if (fetcher === undefined && !transaction.moves(queue, 'waiting')) {
      const waiting = { read: [jobTag, queue, 'waiting'], range: { limit: 1 }, fields: 0 };
      planDrained(transaction, queue, [transaction.after(waiting)], true);
    }
    return async () => {
      // The job has ended, so BullMQ must not see an error. A later call catches up.
      if (hasMore?.() ?? trims) {
        const trimmed = trim(store, ending).catch(() => undefined);
        // BullMQ renews the lock of the next job only when it has got it.
        await (next && fetcher
          ? Promise.race([trimmed, sleep(fetcher.lockMs / 4, 0, { ref: false })])
          : trimmed);
      }
      return await (next?.() ?? (fetcher && fetchJob(store, fetcher, { job: 'ended' })))?.catch(
        () => undefined,
      );
    };
  });
}

async function checkChildren(transaction: Transaction, job: Job): Promise<void> {
  const [hasPending, hasFailed] = await Promise.all(
    (['child-pending', 'child-failed'] as const).map((kind) =>
      transaction.hasAny(parts(job, kind), false),
    ),
  );
  if (hasPending || hasFailed)
    throw failure(hasPending ? codes.pendingChildren : codes.failedChildren, {
      command,
      id: job.id,
    });
}

async function end(transaction: Transaction, job: Job, ending: Finish): Promise<void> {
  const { queue, id: jobId, state, value, nowMs, keep, metricsMax } = ending;
  const { details } = job;
  const kept = await jobEnded(transaction, job);
  if (kept !== undefined) {
    kept.details.timestamp = nowMs;
    transaction.skipId(queue);
    // Another job can have got its custom id meanwhile.
    if ((await transaction.job(kept, true)) === undefined) await insert(transaction, kept);
  }
  const attemptsMade = countAttempt(job);
  details.finishedOn = nowMs;
  park(transaction, job, state, nowMs);
  if (state === 'completed') {
    job.result = transaction.eventsOf(queue).share(value);
    await childCompleted(transaction, job, job.result, nowMs);
  } else {
    delete details.deferredFailure;
    noteFailure(transaction, job, { failedReason: value });
    await childFailed(transaction, job, details.failedReason ?? '', nowMs);
  }
  if (keep.count === 0) await discard(transaction, job);
  const outcome =
    state === 'completed' ? { returnvalue: true as const } : { failedReason: details.failedReason };
  transaction.emit(queue, { event: state, jobId, ...outcome, prev: 'active' });
  if (state === 'failed' && attemptsMade >= (details.opts.attempts ?? 0))
    transaction.emit(queue, { event: 'retries-exhausted', jobId, attemptsMade });
  if (metricsMax !== undefined) await countFinished(transaction, ending, metricsMax);
}

/** The ranges with the finished jobs that are too old or too many, while `unseen` newer ones are not stored yet. */
function surplus(
  { keep: { count = -1, age, limit = 1_000 }, nowMs }: Finish,
  unseen: number,
): IndexRange[] {
  if (count === 0) return [];
  const old = age === undefined ? [] : [{ descending: true, to: nowMs - 1_000 * age, limit }];
  return count < 0 ? old : [...old, { descending: true, skip: count - unseen }];
}

/** Removing a failed job can release its parent. And the job's own parent can be the one that must go. */
function canTrimAlong(
  { limit }: Transaction,
  { queue, details }: Job,
  { state, keep }: Finish,
): boolean {
  const isUsual = state === 'completed' && keep.limit === undefined && keep.age !== 0;
  return isUsual && limit > 1 && details.parent?.queueKey !== queue;
}

/**
 * Usually one job must go for each one that completes, and the same call removes it. Returns a function that tells
 * after the commit whether `trim` has more to do.
 */
function planTrim(transaction: Transaction, ending: Finish): () => boolean {
  const { queue, state, keep } = ending;
  const ranges = surplus(ending, 1);
  const list = [jobTag, queue, state];
  // A call can remove each job only once. And if enough jobs have the same time, this one itself may have to go.
  const { count = -1 } = keep;
  const sameTime = { from: ending.nowMs, skip: count - 1, limit: 1 };
  const tie = count > 0 ? [transaction.after({ read: list, range: sameTime, fields: 0 })] : [];
  const removals = [...tie];
  const more = ranges.map((range) => {
    const removal = transaction.after({
      delete: list,
      range: { ...range, limit: 1 },
      ifNone: [...removals],
    });
    removals.push(removal);
    const owned = [entryTag, queue, computed.copy(removal, column.id)];
    for (const each of transaction.deletion(owned, [removal])) transaction.after(each);
    return transaction.after({
      read: list,
      range: { ...range, skip: (range.skip ?? 0) + 1, limit: 1 },
      fields: 0,
    });
  });
  return () => [...tie, ...more].some((statement) => transaction.result.count(statement) > 0);
}

/** Removes the finished jobs that are too old or too many. */
function trim(store: Store, ending: Finish): Promise<unknown> {
  const { queue, state, keep } = ending;
  return store.shared(`trim ${queue} ${state} ${JSON.stringify(keep)}`, async () => {
    for (const range of surplus(ending, 0))
      for (let left = range.limit ?? Number.POSITIVE_INFINITY; left > 0; )
        left = await transact(store, async (transaction) => {
          if (transaction.failures >= upkeepFailuresMax) return 0;
          const jobs = await transaction.list(queue, { state }, { ...range, limit: left });
          for (const job of jobs) await discard(transaction, job);
          return jobs.length < transaction.limit ? 0 : left - jobs.length;
        });
  });
}
