/** How the data of BullMQ is stored: a tuple for each job, for each of its parts, and for the events of each call. */
import type { Computed, Definition, SelectedTuple, Value } from '@tuplet/client';
import type { JobJson } from 'bullmq';

export const jobTag = 'bull/job';
export const entryTag = 'bull/entry';
export const eventTag = 'bull/event';

export const definitions: Readonly<Record<string, Definition>> = {
  [jobTag]: { key: [1, 3], unique: true, index: [1, 2, 4, 5] },
  [entryTag]: { key: [1, 2, 3, 4], unique: true, index: [1, 2, 3, 5, 4] },
  [eventTag]: { key: [1, 2], unique: true, index: [1, 2] },
};

// Jobs

/** A worker without BullMQ leaves an `ended` job, which is active until `collectResults` takes it. */
export type State =
  | 'waiting'
  | 'delayed'
  | 'active'
  | 'ended'
  | 'completed'
  | 'failed'
  | 'waiting-children';

export interface JobKey {
  /** With its prefix, such as `bull:orders`. */
  readonly queue: string;
  readonly id: string;
}

/** The properties that no statement reads, stored as JSON. */
export type Details = Pick<JobJson, 'opts' | 'timestamp'> &
  Partial<JobJson> & {
    delay: number;
    priority: number;
    /** The size of its name and data. */
    bytes: number;
    /** Set once it has got a child. Other jobs complete without looking for children. */
    hasChildren?: boolean;
  };

/** A transaction changes these properties, and then saves the job. */
export interface Job extends JobKey {
  state: State;
  /** Sorts the jobs of a state: the priority of a waiting job, 0 for an active one, and otherwise a time in ms. */
  rank: number;
  /** Sorts the jobs of a rank: a timestamp of the server, or the id where Redis sorts by that. */
  place: Value | Computed;
  /** The lock. It lasts for `lockMs` from `lockedUs`, by the server's clock. */
  token: string | null;
  lockedUs: number | Computed;
  lockMs: number;
  processedOn: number | null;
  processedBy: string | null;
  attemptsStarted: number;
  details: Details;
  /** Transactions do not read the last three, which can be large. Undefined: unchanged. */
  name?: string;
  data?: string;
  /** The return value in JSON, or the report of a worker without BullMQ. */
  result?: Value | Computed;
}

/** The position of each property in the tuple of a job. */
export const column = {
  queue: 1,
  state: 2,
  id: 3,
  rank: 4,
  place: 5,
  token: 6,
  lockedUs: 7,
  lockMs: 8,
  processedOn: 9,
  processedBy: 10,
  attemptsStarted: 11,
  details: 12,
  name: 13,
  data: 14,
  result: 15,
} as const;

export const properties = Object.keys(column) as (keyof Job)[];
/** The number of fields before the large ones. */
export const headFields: number = column.name;

export function decodeJob(fields: readonly Value[]): Job {
  const job: Record<string, unknown> = {};
  for (const name of properties) job[name] = fields[column[name]];
  job['id'] = String(job['id']);
  job['details'] = decodeDetails(job['details']);
  return job as unknown as Job;
}

/** A worker without BullMQ can have damaged them. The job then fails, and does not stop its queue. */
function decodeDetails(text: unknown): Details {
  try {
    const details = JSON.parse(text as string);
    if (typeof details.opts === 'object') return details;
  } catch {}
  const deferredFailure = `field ${column.details} of the job's tuple was changed`;
  return { opts: {}, timestamp: 0, delay: 0, priority: 0, bytes: 0, deferredFailure };
}

/** An id from a queue's counter is an int, so that the server can compute it. BullMQ allows no such custom ids. */
export function idValue(id: string): string | number {
  return /^[1-9]\d{0,14}$/.test(id) ? Number(id) : id;
}

/** Names a job in a statement. */
export function jobKey({ queue, id }: JobKey): (string | number)[] {
  return [jobTag, queue, idValue(id)];
}

export function jobJson(job: Job): JobJson {
  const { id, name, data, result, details, attemptsStarted } = job;
  return {
    progress: 0,
    attemptsMade: 0,
    stalledCounter: 0,
    ...details,
    id,
    name,
    data: data || '{}',
    attemptsStarted,
    processedOn: job.processedOn ?? undefined,
    processedBy: job.processedBy ?? undefined,
    returnvalue: typeof result === 'string' ? result : undefined,
  } as JobJson;
}

/** Such as `bull:orders:42`. */
export function keyText({ queue, id }: JobKey): string {
  return `${queue}:${id}`;
}

/** Prefixes and ids can contain colons, but the names of queues cannot. So it helps to know a queue with the same prefix. */
export function parseKey(key: string, neighbour: string): JobKey {
  const prefix = neighbour.slice(0, neighbour.lastIndexOf(':') + 1);
  const at = key.startsWith(prefix) ? key.indexOf(':', prefix.length) : key.lastIndexOf(':');
  return { queue: key.slice(0, at), id: key.slice(at + 1) };
}

/** Jobs that BullMQ lists together: a state, and limits for the rank. */
export interface JobList {
  readonly state: State;
  readonly from?: number;
  readonly to?: number;
}

/** A job that comes before the others with its priority has a rank that is lower by this. */
export const frontRank = 0.5;

/** By the names of BullMQ. */
export const lists: Readonly<Record<string, JobList>> = {
  wait: { state: 'waiting', to: 0 },
  waiting: { state: 'waiting', to: 0 },
  prioritized: { state: 'waiting', from: frontRank },
  delayed: { state: 'delayed' },
  active: { state: 'active' },
  completed: { state: 'completed' },
  failed: { state: 'failed' },
  'waiting-children': { state: 'waiting-children' },
};

/** The name of the list that has a job. */
export function listName({ state, rank }: Job): string {
  if (state === 'waiting') return rank > 0 ? 'prioritized' : 'wait';
  return state === 'ended' ? 'active' : state;
}

// Entries: `[tag, queue, job id or '', kind, name, number, text]`

/** The entries of a job: its log lines, and its children by their keys. The first two keep it from completing. */
export type PartKind = 'child-failed' | 'child-pending' | 'ignored' | 'processed' | 'log';

/** The entries of a queue. */
export type QueueKind =
  /** Text: the settings in JSON. */
  | 'meta'
  /** Number: the last id. */
  | 'counter'
  /** Number: the jobs that have started. Its lease ends with the window. */
  | 'limiter'
  /** An idle worker takes it, and then looks for a job. */
  | 'marker'
  /** Number: the timestamp of the last check. Text: the interval in ms. */
  | 'stalled-check'
  /** Text: the id of the job that has a deduplication id. Number: when its worker last asked for a pause. */
  | 'deduplication'
  /** Text: the job to add when that one has ended, in JSON. */
  | 'deduplication-next'
  /** Number: the time of the next job. Text: the options in JSON. */
  | 'scheduler'
  /** Number: how many jobs have completed, or failed. */
  | 'metrics-count'
  /** Number: the time of the last data point. Text: the data points in JSON. */
  | 'metrics'
  /** A job that the move has not added. Text: its id. Its name, data and details follow. */
  | 'duplicate'
  /** Progress of `tuplet-bullmq move`, and of `upgrade`. */
  | 'move';

export type EntryPrefix =
  | readonly [tag: string, queue: string, job: string | number, kind: PartKind]
  | readonly [tag: string, queue: string, job: '', kind: QueueKind];
export type EntryKey = readonly [...EntryPrefix, name: string];

export const entryColumn = { name: 4, number: 5, text: 6 } as const;

export interface Entry {
  readonly name: string;
  readonly number: number;
  readonly text: string;
  /** The rest of its lease. Undefined: it never expires. */
  readonly leaseMs: number | undefined;
}

export function decodeEntry({ fields, leaseMs }: SelectedTuple): Entry {
  const [, , , , name, number, text] = fields;
  return { name, number, text, leaseMs } as Entry;
}

export function parts({ queue, id }: JobKey, kind: PartKind): EntryPrefix {
  return [entryTag, queue, idValue(id), kind];
}

export function entries(queue: string, kind: QueueKind): EntryPrefix {
  return [entryTag, queue, '', kind];
}

export function entryKey(queue: string, kind: QueueKind, name = ''): EntryKey {
  return [entryTag, queue, '', kind, name];
}

export function schedulerKey({ queue, id }: JobKey): EntryKey {
  return entryKey(queue, 'scheduler', id);
}

/** The job of a scheduler for a time. */
export function scheduledJob({ queue, id }: JobKey, atMs: number): JobKey {
  return { queue, id: `repeat:${id}:${atMs}` };
}

/** A queue's settings, such as `paused` and `concurrency`. */
export type Meta = Record<string, string>;

export function decodeMeta(entry: Entry | undefined): Meta {
  return JSON.parse(entry?.text ?? '{}');
}

/** Like Redis, replaces what UTF-8 cannot encode. */
export function wellFormed(text: unknown): string {
  return String(text).replace(/\p{Surrogate}/gu, '\uFFFD');
}
