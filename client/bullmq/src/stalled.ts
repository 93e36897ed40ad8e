/** Returns the jobs of dead workers to their queue. */
import { computed } from '@tuplet/client';
import { upkeepFailuresMax } from './fetch.ts';
import { emitWaiting, enqueue, lockOf } from './states.ts';
import type { Store } from './store.ts';
import { type Transaction, transact } from './transaction.ts';
import {
  decodeJob,
  entryKey,
  headFields,
  type Job,
  type JobKey,
  jobTag,
  schedulerKey,
} from './tuples.ts';

export interface StalledOptions {
  readonly stalledInterval: number;
  readonly maxStalledCount: number;
}

/**
 * Returns the ids of the stalled jobs. One worker checks in each interval. As in Redis, a job has stalled if its lock
 * has expired, and was not renewed since the check before.
 */
export async function recoverStalled(
  store: Store,
  queue: string,
  { stalledInterval, maxStalledCount }: StalledOptions,
): Promise<string[]> {
  const key = entryKey(queue, 'stalled-check');
  const lastCheckUs = await transact(store, async (transaction) => {
    const last = await transaction.entry(key);
    if (last !== undefined && last.number / 1_000 + Number(last.text) > store.nowMs + 1)
      return undefined;
    transaction.put(key, { number: computed.timestamp, text: String(stalledInterval) });
    return last?.number;
  });
  if (lastCheckUs === undefined) return [];
  const hasStalled = (job: Job | undefined): job is Job =>
    job?.state === 'active' &&
    (job.lockedUs as number) < lastCheckUs &&
    lockOf(store, job) === undefined;
  const active = await store.range([jobTag, queue, 'active'], {}, headFields);
  const suspects = active.map(({ fields }) => decodeJob(fields)).filter(hasStalled);
  // Each job has its own transaction, so that one that keeps changing cannot hold up the others.
  const recover = async (transaction: Transaction, key: JobKey): Promise<string[]> => {
    const job = transaction.failures < upkeepFailuresMax ? await transaction.job(key) : undefined;
    if (!hasStalled(job)) return [];
    const { details } = job;
    const { repeatJobKey: id } = details;
    const isScheduled =
      id !== undefined && (await transaction.has(schedulerKey({ queue, id }), true));
    details.stalledCounter = (details.stalledCounter ?? 0) + 1;
    if (details.stalledCounter > maxStalledCount && !isScheduled)
      details.deferredFailure = 'job stalled more than allowable limit';
    job.token = null;
    enqueue(transaction, job, 'front', 0);
    emitWaiting(transaction, job, 'active');
    transaction.emit(queue, { event: 'stalled', jobId: job.id });
    return [job.id];
  };
  return (
    await Promise.all(
      suspects.map((job) => transact(store, (transaction) => recover(transaction, job))),
    )
  ).flat();
}
