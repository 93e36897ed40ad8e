/** Converts BullMQ's Redis hashes to the jobs and families of this package. */
import { Job as BullJob, type JobJson } from 'bullmq';
import { type Family, parsed, restoreJob } from '../adopt.ts';
import { type Job, keyText } from '../tuples.ts';
import type { PackedJob, PackedScheduler, Pairs } from './chunk.ts';

/** New ids by the keys of jobs, such as `bull:orders:42`. */
export type NewIds = Readonly<Record<string, string>>;

function recordOf(pairs: Pairs = []): Record<string, string> {
  return Object.fromEntries(
    pairs.flatMap((name, at) => (at % 2 ? [] : [[name, pairs[at + 1] ?? '']])),
  );
}

export function unpackJob(packed: PackedJob, newIds: NewIds = {}): Job {
  const hash = recordOf(packed.hash);
  const number = (name: string): number | undefined =>
    hash[name] ? Number(hash[name]) : undefined;
  const id = newIds[keyText(packed)] ?? packed.id;
  const opts = BullJob.optsFromJSON(hash['opts']);
  if (opts['jobId'] !== undefined) opts['jobId'] = id;
  const parent = hash['parent'] ? JSON.parse(hash['parent']) : undefined;
  if (parent !== undefined) parent.id = newIds[`${parent.queueKey}:${parent.id}`] ?? parent.id;
  if (parent !== undefined && opts['parent'] !== undefined)
    opts['parent'] = { id: parent.id, queue: parent.queueKey };
  // Older versions of BullMQ have these only in the options.
  const { fpof, cpof, idof, rdof } = JSON.parse(hash['opts'] || '{}');
  const json = {
    name: hash['name'],
    data: hash['data'] || '{}',
    priority: number('priority') ?? 0,
    opts,
    parent: parent && { fpof, cpof, idof, rdof, ...parent },
    parentKey: parent && `${parent.queueKey}:${parent.id}`,
    progress: parsed(hash['progress'] || '0') ?? hash['progress'],
    delay: number('delay') ?? 0,
    timestamp: number('timestamp'),
    attemptsStarted: number('ats'),
    attemptsMade: number('attemptsMade') ?? number('atm'),
    stalledCounter: number('stc'),
    processedOn: number('processedOn'),
    finishedOn: number('finishedOn'),
    processedBy: hash['pb'],
    repeatJobKey: hash['rjk'],
    deduplicationId: hash['deid'],
    deferredFailure: hash['defa'],
    failedReason: hash['failedReason'],
    stacktrace: hash['stacktrace'],
  };
  return restoreJob({ queue: packed.queue, id }, json as Partial<JobJson>);
}

export function unpackFamily(
  { dependencies, processed, failed, unsuccessful }: PackedJob,
  newKeys: ReadonlyMap<string, string>,
): Family {
  const newKey = (key: string): string => newKeys.get(key) ?? key;
  const ignored = Object.entries(recordOf(failed)).map(([key, reason]) => [newKey(key), reason]);
  return {
    pending: (dependencies ?? []).map(newKey),
    processed: recordOf(processed),
    ignored: Object.fromEntries(ignored),
    failed: (unsuccessful ?? []).map(newKey),
  };
}

/** Returns the text of its entry. */
export function unpackScheduler({ hash }: PackedScheduler): string {
  const fields = recordOf(hash);
  const opts = fields['opts'] && JSON.stringify(BullJob.optsFromJSON(fields['opts']));
  return JSON.stringify({ ...fields, opts });
}
