/** How a job of BullMQ is stored: as one tuple, whose state is a field. */
import { inspect } from 'node:util';
import { metaOf, t, type Writable } from '@tuplet/client';
import type { JobJson } from 'bullmq';

const tag = 'bullmq/job';

/**
 * `wait`, `front` and `prioritized` are BullMQ's waiting jobs: in order, to be taken before these, and with
 * a priority. An `active` job is claimed by its worker. If its tuple is ready, the worker has died.
 * A waiting job that is claimed is active, too: its worker has not marked it yet, or does not use
 * BullMQ. A worker without BullMQ leaves an `ended` job, which is active until `collectResults`
 * takes it.
 */
export type State =
  | 'wait'
  | 'front'
  | 'prioritized'
  | 'delayed'
  | 'active'
  | 'ended'
  | 'completed'
  | 'failed'
  | 'waiting-children';

export const waitingStates = ['front', 'wait', 'prioritized'] as const;

export const isWaiting = (state: unknown): boolean =>
  (waitingStates as readonly unknown[]).includes(state);

/** If a tuple in one of these states is claimed, a worker has the job. */
export const workStates: readonly State[] = ['active', 'ended', ...waitingStates];
/** Only for templates with an id: the server's indexes do not help with it. */
export const inWork: object = t.oneOf(...workStates);

/** States of an unclaimed tuple. Only workers without BullMQ make tuples delayed or dead. */
export const unclaimed = ['ready', 'delayed', 'dead'] as const;
/** Makes a count agree with a read. */
export const readable = { states: ['ready', 'claimed'] } as const;

/** What BullMQ knows about a job, except its id, name, data and priority. */
export type Details = Partial<Omit<JobJson, 'id' | 'name' | 'data' | 'priority'>> & {
  /** The state before. Undefined if the job is new. `claimed`: active, but not marked. */
  readonly from?: State | 'stalled' | 'claimed';
  /** Of an active job: the connection that has it. */
  readonly holder?: string;
  /** How often the progress was set. Each time is an event, even with the same value. */
  readonly progressCount?: number;
};

export interface JobPlace {
  /** With its prefix, such as `bull:orders`. */
  readonly queue: string;
  readonly id: string;
}

export interface Job extends JobPlace {
  readonly state: State;
  readonly name: string;
  /** Half a step less than BullMQ's priority if the job comes before the others with the same one. */
  readonly priority: number;
  /** In ms: when a delayed job is due, and since when any other job is in its state. */
  readonly at: number;
  /** JSON. */
  readonly data: string;
  readonly details: Details;
  /** Of an `ended` job: what its worker has reported. */
  readonly report?: Writable | undefined;
}

type Fields = [string, string, State, string, string, number, number, string, string];
export type JobTuple = Fields | [...Fields, report: Writable];

export function tupleOf(job: Job): JobTuple {
  const { queue, state, id, name, priority, at, data, report } = job;
  const details = state === 'active' ? job.details : { ...job.details, holder: undefined };
  const fields: Fields = [tag, queue, state, id, name, priority, at, data, JSON.stringify(details)];
  return state === 'ended' ? [...fields, report ?? null] : fields;
}

/** Never throws, because other programs write jobs, too. A worker fails an invalid job, and does not run it. */
export function jobOf(tuple: readonly unknown[]): Job {
  const [, queue, state, id, name, priority, at, data, text, report] = tuple as JobTuple;
  const details = parsed(text) as Details;
  const job = { queue, state, id, name, priority, at, data, details, report };
  const hasTexts = [id, name, data].every((field) => typeof field === 'string');
  const hasDetails = isRecord(details) && isRecord(details.opts ?? {});
  if (hasTexts && hasDetails && Number.isFinite(priority) && Number.isFinite(at)) return job;
  const textOf = (field: unknown): string => (typeof field === 'string' ? field : inspect(field));
  const deferredFailure = `a job needs the fields id, name, priority, time, data and details, got ${shown(tuple.slice(3))}`;
  const texts = { id: textOf(id), name: textOf(name), data: textOf(data) };
  const own = { ...(hasDetails && details), deferredFailure };
  return { ...job, ...texts, priority: 0, at: Number.isFinite(at) ? at : 0, details: own };
}

/** Undefined if it is no JSON. */
export function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

const isRecord = (value: unknown): boolean =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

const shown = (value: unknown): string =>
  inspect(value, { maxStringLength: 200, maxArrayLength: 8, breakLength: 1_000 });

/** The job in a tuple that was read, with the state that BullMQ sees. */
export function seen(tuple: readonly unknown[]): Job {
  const job = jobOf(tuple);
  const isClaimed = isWaiting(job.state) && metaOf(tuple)?.state === 'claimed';
  return isClaimed || job.state === 'ended' ? { ...job, state: 'active' } : job;
}

export const isJob = (tuple: readonly unknown[]): boolean => tuple[0] === tag;

/** The job with this id, in any state or in one, with `at` as given. */
export const withId = (
  queue: string,
  id: string,
  state: State | object = t.any,
  at: object = t.any,
): unknown[] => [tag, queue, state, id, t.any, t.any, at, t.rest];

/** All jobs of a queue, or those in one state, with `priority` and `at` as given. */
export const inQueue = (
  queue: string,
  state?: State,
  { priority = t.any, at = t.any }: { priority?: unknown; at?: unknown } = {},
): unknown[] => [tag, queue, state ?? t.any, t.any, t.any, priority, at, t.rest];

export const keyOf = ({ queue, id }: JobPlace): string => `${queue}:${id}`;

export function jsonOf(job: Job): JobJson {
  const { from: _, holder: _holder, progressCount: _count, ...details } = job.details;
  const { id, name, data } = job;
  return {
    progress: 0,
    attemptsMade: 0,
    attemptsStarted: 0,
    stalledCounter: 0,
    opts: {},
    ...details,
    id,
    name,
    data,
    priority: Math.ceil(job.priority),
    // BullMQ could neither list nor fail this job.
    ...(parsed(data || '{}') === undefined && {
      data: JSON.stringify(data),
      deferredFailure: details.deferredFailure ?? `data must be JSON, got ${shown(data)}`,
    }),
  } as JobJson;
}

let lastMs = 0;

/** The time in ms, but always later than the last one. */
function uniqueMs(): number {
  lastMs = Math.max(lastMs + 0.001, Date.now());
  return lastMs;
}

/** The job as one that waits for a worker. `isNext`: before all others with its priority. */
export function waiting(job: Job, from: Details['from'], isNext = false): Job {
  const details = detailsWith(job, { from });
  const priority = Math.ceil(job.priority);
  if (priority > 0) {
    const own = isNext ? priority - 0.5 : priority;
    return { ...job, state: 'prioritized', priority: own, at: Date.now(), details };
  }
  // Of the jobs in front, the last one comes first.
  return isNext
    ? { ...job, state: 'front', at: uniqueMs(), details }
    : { ...job, state: 'wait', at: Date.now(), details };
}

/** A delayed job as one that waits for a worker. */
export function due(job: Job): Job {
  return waiting({ ...job, details: detailsWith(job, { delay: 0 }) }, 'delayed');
}

export function delayed(job: Job, from: Details['from'], at: number): Job {
  return { ...job, state: 'delayed', at, details: detailsWith(job, { from }) };
}

export function detailsWith(job: Job, changes: Details | Record<string, unknown>): Details {
  return { ...job.details, ...changes } as Details;
}
