/** Converts BullMQ's Redis hashes to the jobs and families of this package. */
import type { Family } from '../flows.ts';
import { type Details, delayed, type Job, keyOf, parsed, waiting } from '../job.ts';
import type { PackedJob, PackedScheduler, Pairs } from './chunk.ts';

/** New ids by the keys of jobs, such as `bull:orders:42`. */
export type NewIds = Readonly<Record<string, string>>;

/** BullMQ shortens these options in Redis. */
const optionNames: Readonly<Record<string, string>> = {
  de: 'deduplication',
  fpof: 'failParentOnFailure',
  cpof: 'continueParentOnFailure',
  idof: 'ignoreDependencyOnFailure',
  rdof: 'removeDependencyOnFailure',
  kl: 'keepLogs',
};

/** The score of a delayed job is its time in ms, times this, plus a counter. */
const scorePerMs = 0x1000;

function recordOf(pairs: Pairs = []): Record<string, string> {
  return Object.fromEntries(
    pairs.flatMap((name, at) => (at % 2 ? [] : [[name, pairs[at + 1] ?? '']])),
  );
}

function optionsOf(text = '{}'): Record<string, unknown> {
  const { tm: metadata, omc: omitContext, ...short } = JSON.parse(text || '{}');
  const options = Object.entries(short).map(([name, value]) => [optionNames[name] ?? name, value]);
  const isTraced = metadata !== undefined || omitContext !== undefined;
  return {
    ...Object.fromEntries(options),
    ...(isTraced && { telemetry: { metadata, omitContext } }),
  };
}

export function unpackJob(packed: PackedJob, newIds: NewIds = {}): Job {
  const { queue, state, score } = packed;
  const hash = recordOf(packed.hash);
  const number = (name: string): number | undefined =>
    hash[name] ? Number(hash[name]) : undefined;
  const id = newIds[keyOf(packed)] ?? packed.id;
  const opts = optionsOf(hash['opts']);
  if (opts['jobId'] !== undefined) opts['jobId'] = id;
  const parent = hash['parent'] ? JSON.parse(hash['parent']) : undefined;
  if (parent !== undefined) parent.id = newIds[`${parent.queueKey}:${parent.id}`] ?? parent.id;
  if (parent !== undefined && opts['parent'] !== undefined)
    opts['parent'] = { id: parent.id, queue: parent.queueKey };
  const details = {
    opts,
    parent,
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
  } as Details;
  const [name, data, priority] = [
    hash['name'] ?? '',
    hash['data'] || '{}',
    number('priority') ?? 0,
  ];
  const job: Job = { queue, id, state, name, data, priority, details, at: Number(score) };
  if (state === 'delayed') return delayed(job, undefined, Math.floor(job.at / scorePerMs));
  return state === 'wait' || state === 'prioritized' ? waiting(job, undefined) : job;
}

/** Undefined if the job has no children. */
export function unpackFamily(
  { state, dependencies, processed, failed, unsuccessful }: PackedJob,
  newKey: (key: string) => string,
): Family | undefined {
  const hasChildren = (dependencies ?? processed ?? failed ?? unsuccessful) !== undefined;
  if (!hasChildren && state !== 'waiting-children') return undefined;
  const ignored = Object.entries(recordOf(failed)).map(([key, reason]) => [newKey(key), reason]);
  return {
    pending: (dependencies ?? []).map(newKey),
    processed: recordOf(processed),
    ignored: Object.fromEntries(ignored),
    failed: (unsuccessful ?? []).map(newKey),
  };
}

export function unpackScheduler({ hash }: PackedScheduler): Record<string, string> {
  const info = recordOf(hash);
  const { opts } = info;
  return opts === undefined ? info : { ...info, opts: JSON.stringify(optionsOf(opts)) };
}
