/** BullMQ's option `deduplication`: an entry names the job that has an id, until that job ends or the entry expires. */
import { setTimeout as sleep } from 'node:timers/promises';
import { computed } from '@tuplet/client';
import type { DeduplicationOptions } from 'bullmq';
import { toLeaseMs } from './numbers.ts';
import { delay } from './states.ts';
import type { Transaction } from './transaction.ts';
import {
  type EntryKey,
  entryColumn,
  entryKey,
  type Job,
  type JobKey,
  wellFormed,
} from './tuples.ts';

type Options = DeduplicationOptions & { readonly reschedule?: boolean };

/**
 * Producers that keep replacing the kept job could stop a worker from ending its own. So after conflicts, the worker
 * stamps the entry, and producers then wait this long, in ms.
 */
const yieldMs = 100;

export function ownerKey(queue: string, id: string): EntryKey {
  return entryKey(queue, 'deduplication', wellFormed(id));
}

function nextKey(queue: string, id: string): EntryKey {
  return entryKey(queue, 'deduplication-next', wellFormed(id));
}

function leaseOf({ ttl = 0, keepLastIfActive }: Options): number | undefined {
  return ttl > 0 && !keepLastIfActive ? toLeaseMs(ttl) : undefined;
}

export function setOwner(
  transaction: Transaction,
  { queue, id }: JobKey,
  name: string,
  leaseMs: number | undefined,
): void {
  transaction.put(ownerKey(queue, name), { text: id, leaseMs });
}

/** Returns the id of the job that makes a new one unnecessary. Otherwise gives the new one its deduplication id. */
export async function deduplicate(
  transaction: Transaction,
  job: Job,
  isParent: boolean,
): Promise<string | undefined> {
  const { queue, details } = job;
  const options: Options | undefined = details.opts.deduplication;
  if (!options?.id) return undefined;
  const entry = await transaction.entry(ownerKey(queue, options.id));
  if (entry !== undefined && transaction.store.nowMs - entry.number / 1_000 < yieldMs)
    await sleep(yieldMs);
  const id = entry?.text ?? '';
  const needsState = options.replace || options.keepLastIfActive || options.reschedule;
  const owner =
    entry &&
    (await (needsState ? transaction.job({ queue, id }) : transaction.find({ queue, id })));
  if (entry === undefined || (owner === undefined && entry.leaseMs === undefined)) {
    if (entry !== undefined) transaction.delete(nextKey(queue, options.id));
    setOwner(transaction, job, options.id, leaseOf(options));
    return undefined;
  }
  const replaces = options.replace === true && !isParent;
  const event = {
    event: 'deduplicated',
    jobId: id,
    deduplicationId: options.id,
    deduplicatedJobId: job.id,
  };
  if (replaces && owner?.state === 'delayed') {
    transaction.remove(owner);
    transaction.emit(queue, { event: 'removed', jobId: id, prev: 'delayed' });
    transaction.emit(queue, { ...event, jobId: job.id, deduplicatedJobId: id });
    transaction.delete(nextKey(queue, options.id));
    const keepsLease = leaseOf(options) !== undefined && !options.extend;
    setOwner(transaction, job, options.id, keepsLease ? entry.leaseMs : leaseOf(options));
    return undefined;
  }
  const keepsLast = options.keepLastIfActive === true && owner?.state === 'active';
  if (keepsLast) transaction.put(nextKey(queue, options.id), { text: JSON.stringify(job) });
  const isExtended = !replaces && options.extend && (options.ttl ?? 0) > 0;
  if (keepsLast ? entry.leaseMs !== undefined : isExtended)
    setOwner(transaction, { queue, id }, options.id, leaseOf(options));
  if (keepsLast || !replaces) transaction.emit(queue, event);
  if (options.reschedule && !replaces && !isParent && owner?.state === 'delayed') {
    owner.details.delay = details.delay;
    delay(transaction, owner, details.timestamp, details.delay);
  }
  return id;
}

/** Frees the id of a job that has ended, unless it has a lease. Returns the job that `keepLastIfActive` has kept. */
export async function jobEnded(
  transaction: Transaction,
  { queue, id, details }: Job,
): Promise<Job | undefined> {
  if (details.deduplicationId === undefined) return undefined;
  const [key, keyOfNext] = [
    ownerKey(queue, details.deduplicationId),
    nextKey(queue, details.deduplicationId),
  ];
  if (transaction.failures > 1)
    await transaction.store.atomic([
      { update: key, set: { [entryColumn.number]: computed.timestamp } },
    ]);
  const [entry, next] = await Promise.all([transaction.entry(key), transaction.entry(keyOfNext)]);
  if (entry?.text === id && entry.leaseMs === undefined) transaction.delete(key);
  if (next === undefined) return undefined;
  const job: Job = JSON.parse(next.text);
  transaction.delete(keyOfNext);
  setOwner(transaction, job, details.deduplicationId, undefined);
  return job;
}

/** Frees the id of a job that is removed, also if it has a lease. */
export async function jobRemoved(
  transaction: Transaction,
  { queue, id, details }: Job,
): Promise<void> {
  if (details.deduplicationId === undefined) return;
  const key = ownerKey(queue, details.deduplicationId);
  const entry = await transaction.entry(key);
  if (entry?.text !== id) return;
  transaction.delete(key);
  transaction.delete(nextKey(queue, details.deduplicationId));
}
