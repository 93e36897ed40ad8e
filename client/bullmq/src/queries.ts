/** Lists, counts and logs of jobs. */

import { t } from '@tuplet/client';
import type { JobJson } from 'bullmq';
import { codes, failure } from './failure.ts';
import { type Family, familyOf, readFamily } from './flows.ts';
import {
  inQueue,
  isWaiting,
  type Job,
  type JobPlace,
  jobOf,
  jsonOf,
  readable,
  type State,
  seen,
  unclaimed,
  withId,
  workStates,
} from './job.ts';
import { anyOf, readAll, readSome, type Space, type States, type Tuple } from './space.ts';

const logTag = 'bullmq/log';

/** A waiting job that is claimed is active. */
const scopeOf = (state: State): States => (isWaiting(state) ? { states: unclaimed } : readable);

/** The active jobs: those that a worker has, and those that have stalled or ended. */
const activeScopes = (queue: string): readonly (readonly [object, States])[] => [
  [anyOf(workStates.map((state) => inQueue(queue, state))), { states: ['claimed'] }],
  [anyOf([inQueue(queue, 'active'), inQueue(queue, 'ended')]), { states: ['ready'] }],
];

export async function countActive(space: Space, queue: string): Promise<number> {
  const found = await Promise.all(activeScopes(queue).map((scope) => space.count(...scope)));
  return found.reduce((sum, count) => sum + count, 0);
}

/** The jobs in a state, in the order in which they are taken, due or ended. */
export async function listed(space: Space, queue: string, state: State): Promise<Tuple[]> {
  return inOrder(state, await readAll(space, inQueue(queue, state), scopeOf(state)));
}

function inOrder(state: State, tuples: Tuple[]): Tuple[] {
  if (state === 'wait' || state === 'active' || state === 'waiting-children') return tuples;
  const jobs = tuples.map((tuple) => ({ tuple, ...jobOf(tuple) }));
  if (state === 'prioritized') jobs.sort((a, b) => a.priority - b.priority);
  else jobs.sort((a, b) => (state === 'front' ? b.at - a.at : a.at - b.at));
  return jobs.map(({ tuple }) => tuple);
}

/** A list with up to so many jobs is read as a whole. */
const shortMax = 1_000;

/** The first `need` jobs in a state, or more of them, in this order or in the reverse one. */
export async function firstOf(
  space: Space,
  queue: string,
  state: State,
  need: number,
  isAscending: boolean,
): Promise<Tuple[]> {
  if (state === 'active') {
    const lists = await Promise.all(activeScopes(queue).map((scope) => readAll(space, ...scope)));
    return isAscending ? lists.flat() : lists.flat().reverse();
  }
  const all = inQueue(queue, state);
  const scope = scopeOf(state);
  const isBySpace = state !== 'prioritized' && state !== 'delayed';
  const isLong = isBySpace && need < shortMax && (await space.count(all, scope)) > shortMax;
  const isNewestFirst = isAscending === (state === 'front');
  if (isLong && !isNewestFirst)
    return inOrder(state, await readSome(space, all, { max: need, ...scope }));
  const some = isLong ? await newest(space, queue, state, need) : all;
  const tuples = inOrder(state, await readAll(space, some, scope));
  return isAscending ? tuples : tuples.reverse();
}

/**
 * A template for the newest jobs in a state, at least `need` of them. The space returns its oldest tuples
 * first, so this looks for a period that has enough jobs, but not too many.
 */
async function newest(space: Space, queue: string, state: State, need: number): Promise<unknown[]> {
  const now = Date.now();
  const since = (ms: number): unknown[] => inQueue(queue, state, { at: t.atLeast(now - ms) });
  let tooShort = 0;
  let period = 1_000;
  let count = await space.count(since(period), scopeOf(state));
  while (count < need && period < now) {
    tooShort = period;
    period *= 8;
    count = await space.count(since(period), scopeOf(state));
  }
  while (count > shortMax && period - tooShort > 1) {
    const middle = (period + tooShort) / 2;
    const fewer = await space.count(since(middle), scopeOf(state));
    if (fewer < need) tooShort = middle;
    else [period, count] = [middle, fewer];
  }
  return since(period);
}

/** The states of one of BullMQ's types. */
export function statesOf(type: string): readonly State[] {
  if (type === 'wait' || type === 'waiting') return ['front', 'wait'];
  const known = ['prioritized', 'delayed', 'active', 'completed', 'failed', 'waiting-children'];
  return known.includes(type) ? [type as State] : [];
}

/** For each type, the ids from `start` to `end`. */
export async function idsByType(
  space: Space,
  queue: string,
  types: readonly string[],
  start: number,
  end: number,
  isAscending: boolean,
): Promise<string[][]> {
  const need = start >= 0 && end >= 0 ? end + 1 : Number.POSITIVE_INFINITY;
  return await Promise.all(
    types.map(async (type) => {
      const states = isAscending ? statesOf(type) : statesOf(type).toReversed();
      const lists = await Promise.all(
        states.map((state) => firstOf(space, queue, state, need, isAscending)),
      );
      const ids = lists.flat().map((tuple) => jobOf(tuple).id);
      const found = ids.slice(start, end < 0 ? ids.length + end + 1 : end + 1);
      // BullMQ reverses these types, because Redis has them in lists.
      const isList = ['wait', 'waiting', 'active'].includes(type);
      return isAscending && isList ? found.reverse() : found;
    }),
  );
}

export async function counts(
  space: Space,
  queue: string,
  types: readonly string[],
): Promise<number[]> {
  return await Promise.all(
    types.map(async (type) => {
      if (type === 'active') return await countActive(space, queue);
      const states = statesOf(type).map((state) =>
        space.count(inQueue(queue, state), scopeOf(state)),
      );
      return (await Promise.all(states)).reduce((sum, count) => sum + count, 0);
    }),
  );
}

export async function countsByPriority(
  space: Space,
  queue: string,
  priorities: readonly number[],
): Promise<number[]> {
  const prioritized = (priority: number): never =>
    inQueue(queue, 'prioritized', { priority }) as never;
  return await Promise.all(
    priorities.map(async (priority) => {
      if (priority === 0) return (await counts(space, queue, ['wait']))[0] ?? 0;
      return await space.count(
        t.union(prioritized(priority), prioritized(priority - 0.5)),
        scopeOf('prioritized'),
      );
    }),
  );
}

export async function findJob(space: Space, queue: string, id: string): Promise<Job | undefined> {
  const tuple = await space.read(withId(queue, id), { states: [...unclaimed, 'claimed'] });
  return tuple && seen(tuple);
}

/** BullMQ's name for the state of a job. */
export function stateName(job: Job | undefined): string {
  if (job === undefined) return 'unknown';
  return job.state === 'wait' || job.state === 'front' ? 'waiting' : job.state;
}

export const logTuple = ({ queue, id }: JobPlace, line: string): Tuple => [logTag, queue, id, line];

/** Adds a line to a job's log, and keeps the newest `keep` lines. Resolves with their number. */
export async function addLog(
  space: Space,
  queue: string,
  id: string,
  line: string,
  keep?: number,
): Promise<number> {
  if ((await findJob(space, queue, id)) === undefined)
    throw failure(codes.missing, { command: 'addLog', id });
  await space.write(logTuple({ queue, id }, line));
  const count = await space.count([logTag, queue, id, t.string]);
  if (keep === undefined || keep <= 0 || count <= keep) return count;
  await clearLogs(space, queue, id, keep);
  return keep;
}

export async function clearLogs(space: Space, queue: string, id: string, keep = 0): Promise<void> {
  const all = [logTag, queue, id, t.string];
  const old = keep > 0 ? (await readAll(space, all)).slice(0, -keep) : [];
  if (keep > 0) await Promise.all(old.map((line) => space.cancel(line as never)));
  else await space.cancel(all);
}

export async function readLogs(
  space: Space,
  queue: string,
  id: string,
  start: number,
  end: number,
  isAscending: boolean,
): Promise<{ logs: string[]; count: number }> {
  const lines: string[] = [];
  for await (const [, , , line] of space.readEach([logTag, queue, id, t.string]))
    lines.push(line as string);
  const count = lines.length;
  if (!isAscending) lines.reverse();
  const from = start < 0 ? Math.max(0, count + start) : start;
  return { logs: lines.slice(from, end < 0 ? count + end + 1 : end + 1), count };
}

/** The log and the children of a job, or of all jobs of its queue. */
export const partsOf = (queue: string, id: string | object): object =>
  t.union([logTag, queue, id, t.string] as never, familyOf({ queue, id }) as never);

/** So many jobs are removed at the same time, because a client queues a limited number of calls. */
const forgottenMax = 1_000;

/** Removes jobs, as they were read, and before them what belongs to them. Returns how many were still there. */
export async function forget(
  space: Space,
  queue: string,
  tuples: readonly Tuple[],
): Promise<number> {
  if (tuples.length === 0) return 0;
  let count = 0;
  const haveParts = (await space.read(partsOf(queue, t.string))) !== undefined;
  for (let from = 0; from < tuples.length; from += forgottenMax) {
    const jobs = tuples.slice(from, from + forgottenMax).map(jobOf);
    if (haveParts) await Promise.all(jobs.map(({ id }) => space.cancel(partsOf(queue, id))));
    const removed = await Promise.all(jobs.map((job) => removeOne(space, job)));
    count += removed.filter(Boolean).length;
  }
  return count;
}

/** Removes a job, unless a worker has it or its state has changed. */
export async function removeOne(space: Space, { queue, id, state }: Job): Promise<boolean> {
  return (await space.take(withId(queue, id, state), { waitMs: 0 })) !== undefined;
}

/** Whether a job has neither a log nor children. */
export async function isBare(space: Space, { queue, id }: JobPlace): Promise<boolean> {
  return (await space.read(partsOf(queue, id))) === undefined;
}

type Kind = 'processed' | 'unprocessed' | 'ignored' | 'failed';

const listOf: Record<Kind, (family: Family) => [string, string?][]> = {
  processed: ({ processed }) => Object.entries(processed),
  unprocessed: ({ pending }) => pending.map((key) => [key]),
  ignored: ({ ignored }) => Object.entries(ignored),
  failed: ({ failed }) => failed.map((key) => [key]),
};

export async function family(space: Space, queue: string, id: string): Promise<Family> {
  return readFamily(await space.read(familyOf({ queue, id })));
}

export function childCounts(all: Family, kinds: readonly string[]): number[] {
  return kinds.map((kind) => listOf[kind as Kind]?.(all).length ?? 0);
}

/** The children of a job. With `options`, only the named kinds, and of each a page. */
export function children(
  all: Family,
  options: Partial<Record<Kind, { readonly cursor?: number; readonly count?: number }>>,
): Record<string, unknown> {
  const kinds = Object.keys(listOf) as Kind[];
  const wanted = kinds.filter((kind) => options[kind] !== undefined);
  const result: Record<string, unknown> = {};
  for (const kind of wanted.length === 0 ? kinds : wanted) {
    const { cursor = 0, count = 20 } = options[kind] ?? {};
    const list = listOf[kind](all);
    const page = wanted.length === 0 ? list : list.slice(cursor, cursor + count);
    result[kind] =
      kind === 'processed'
        ? Object.fromEntries(page.map(([key, value]) => [key, JSON.parse(value ?? 'null')]))
        : kind === 'ignored'
          ? Object.fromEntries(page)
          : page.map(([key]) => key);
    const next = `next${kind[0]?.toUpperCase()}${kind.slice(1)}Cursor`;
    if (wanted.length > 0) result[next] = cursor + count < list.length ? cursor + count : 0;
  }
  return result;
}

export interface Page {
  readonly cursor: string;
  readonly items: { readonly id: string; readonly v?: unknown }[];
  readonly total: number;
  readonly jobs?: JobJson[];
}

/** A page of the children that a job still waits for, or of those that have completed. */
export async function childPage(
  space: Space,
  all: Family,
  kind: 'processed' | 'unprocessed',
  { start, end, fetchJobs }: { readonly start: number; readonly end: number; fetchJobs?: boolean },
): Promise<Page> {
  const list = listOf[kind](all);
  const page = list.slice(Math.max(0, start), end < 0 ? undefined : end + 1);
  const items = page.map(([id, value]) =>
    value === undefined ? { id } : { id, v: JSON.parse(value) as unknown },
  );
  const found = { cursor: '0', items, total: list.length };
  if (fetchJobs !== true) return found;
  const jobs = await Promise.all(
    page.map(([key]) => {
      const { queue, id } = placeOf(key);
      return findJob(space, queue, id);
    }),
  );
  return { ...found, jobs: jobs.filter((job) => job !== undefined).map(jsonOf) };
}

/** The queue and the id in a job's key. Ids of schedulers' jobs contain colons, too. */
export function placeOf(key: string): JobPlace {
  const at = key.includes(':repeat:') ? key.indexOf(':repeat:') : key.lastIndexOf(':');
  return { queue: key.slice(0, at), id: key.slice(at + 1) };
}
