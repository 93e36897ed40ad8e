/** Writes jobs that come from another store: from Redis, or from the tuples of an older version. */
import { computed } from '@tuplet/client';
import type { JobJson } from 'bullmq';
import { newJob } from './add.ts';
import { ownerKey, setOwner } from './deduplication.ts';
import { toLeaseMs } from './numbers.ts';
import type { Transaction } from './transaction.ts';
import { type EntryKey, entryKey, type Job, type JobKey, type PartKind, parts } from './tuples.ts';

/** Changes a few tuples. A transaction has room for `limit` writes. */
export type Write = (transaction: Transaction) => unknown;

/** A note about the Redis server `source`. Those of no queue outlast `obliterate`. */
export function noteKey(source: string, name: string, queue = ''): EntryKey {
  return entryKey(queue, 'move', `${source} ${name}`);
}

/** Undefined if it is no JSON. */
export function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** A job with its history, and perhaps with children. It is in no list yet. */
export function restoreJob(key: JobKey, json: Partial<JobJson>): Job {
  const { name = '', data = '{}', opts = {}, timestamp = 0, returnvalue, ...rest } = json;
  const { processedOn = null, processedBy = null, attemptsStarted = 0, ...history } = rest;
  const job = newJob(key, { name, data, opts, timestamp });
  const details = { ...job.details, ...history, hasChildren: true };
  return {
    ...job,
    processedOn,
    processedBy,
    attemptsStarted,
    details,
    result: returnvalue ?? null,
  };
}

/** A parent's children by their keys, such as `bull:orders:42`. */
export interface Family {
  readonly pending: readonly string[];
  readonly failed: readonly string[];
  /** Results in JSON. */
  readonly processed: Readonly<Record<string, string>>;
  /** Reasons of failures. */
  readonly ignored: Readonly<Record<string, string>>;
}

export function familyWrites(parent: JobKey, family: Family): Write[] {
  const write = (kind: PartKind, child: string, text = ''): Write => {
    return (transaction) => transaction.put([...parts(parent, kind), child], { text });
  };
  return [
    ...family.pending.map((child) => write('child-pending', child)),
    ...family.failed.map((child) => write('child-failed', child)),
    ...Object.entries(family.processed).map(([child, text]) => write('processed', child, text)),
    ...Object.entries(family.ignored).map(([child, text]) => write('ignored', child, text)),
  ];
}

export function logWrite(job: JobKey, line: string): Write {
  const put = [...parts(job, 'log'), computed.timestamp, 0, line];
  return (transaction) => transaction.after({ put });
}

/** Gives a job a deduplication id, if that is free. Without `leftMs`, it lasts until the job ends. */
export async function adoptId(
  transaction: Transaction,
  job: JobKey,
  name: string,
  leftMs: number | undefined,
): Promise<void> {
  if (await transaction.has(ownerKey(job.queue, name), false)) return;
  const leaseMs = leftMs === undefined ? undefined : toLeaseMs(Math.max(1, leftMs));
  setOwner(transaction, job, name, leaseMs);
}
