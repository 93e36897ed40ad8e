/** Keeps job schedulers: each has a tuple, and one job that is delayed until its next time. */

import { t } from '@tuplet/client';
import type { JobJson, JobsOptions as PublicOptions, RepeatableOptions } from 'bullmq';
import { newJob } from './add.ts';
import { writeJob } from './alarm.ts';
import type { QueueConnection } from './connection.ts';
import { publish } from './event.ts';
import { codes, failure } from './failure.ts';
import { type Job, waitingStates, withId } from './job.ts';
import { readSettings } from './settings.ts';
import type { Space, Tuple } from './space.ts';
import { Step } from './step.ts';

const tag = 'bullmq/scheduler';
/** Finished jobs of an earlier scheduler can have so many of the next times. */
const slotsMax = 32;

/** Jobs of schedulers also have the options of their scheduler. */
type JobsOptions = PublicOptions & {
  readonly repeat?: { readonly every?: number; readonly offset?: number };
};

/** As in BullMQ: `ic` counts the jobs. All values are texts. */
type Info = Record<string, string>;

const schedulerOf = (queue: string, id: unknown = t.string): unknown[] => [
  tag,
  queue,
  id,
  t.int,
  t.string,
];

const jobId = (id: string, atMs: number): string => `repeat:${id}:${atMs}`;

/** The next time of a scheduler with an interval, and its offset within the interval. */
function nextTime(
  last: number | undefined,
  every: number,
  offset: number,
  startMs: number | undefined,
): { readonly at: number; readonly offset: number } {
  const now = Date.now();
  const slot = Math.floor(now / every) * every;
  let at: number;
  if (last !== undefined) at = last + every < now ? slot + every + offset : last + every;
  else if (startMs !== undefined) at = Math.max(startMs, now);
  else if (offset > 0) at = slot + offset > now ? slot + offset : slot + offset + every;
  else at = now;
  return { at, offset: offset || at - Math.floor(at / every) * every };
}

interface Scheduling {
  readonly queue: string;
  readonly id: string;
  /** The time in the job's id. */
  readonly at: number;
  readonly dueAt?: number;
  readonly name: string;
  readonly data: string;
  readonly opts: JobsOptions;
}

function scheduledJob({ queue, id, at, dueAt = at, name, data, opts }: Scheduling): Job {
  const now = Date.now();
  const delay = Math.max(dueAt - now, 0);
  const own = jobId(id, at);
  const json = {
    id: own,
    name,
    data,
    delay,
    repeatJobKey: id,
    timestamp: opts.timestamp ?? now,
    opts: { ...opts, delay, jobId: own },
  } as unknown as JobJson;
  const job = newJob({ queue, job: json, id: own }, own);
  return job.state === 'delayed' ? { ...job, at: dueAt } : job;
}

const isThere = async (space: Space, queue: string, id: string): Promise<boolean> =>
  (await space.read(withId(queue, id))) !== undefined;

/** Creates or changes a scheduler, and adds its next job. Resolves with the job's id and delay. */
export async function setScheduler(
  { space }: QueueConnection,
  queue: string,
  id: string,
  patternAt: number,
  template: { readonly data: string; readonly opts: JobsOptions },
  options: RepeatableOptions,
  opts: JobsOptions,
): Promise<[string, number]> {
  const command = 'addJobScheduler';
  return await new Step(space).run(async (step) => {
    const initial = [tag, queue, id, 0, '{}'];
    const [, , , last, text] = (await step.takeOrCreate(schedulerOf(queue, id), initial)) as [
      string,
      string,
      string,
      number,
      string,
    ];
    const old = JSON.parse(text) as Info;
    const isNew = last === 0;
    const { every, pattern, tz, limit, name } = options;
    const startMs = options.startDate === undefined ? undefined : +new Date(options.startDate);
    const endMs = options.endDate === undefined ? undefined : +new Date(options.endDate);
    const given = options.offset ?? opts.repeat?.offset;
    let at = patternAt;
    let offset = given ?? 0;
    const isOtherInterval = !isNew && every !== undefined && old['every'] !== `${every}`;
    if (every !== undefined) {
      const known = isNew || isOtherInterval ? undefined : last;
      ({ at, offset } = nextTime(known, every, offset, startMs));
      if (!given && old['offset'] !== undefined) offset = Number(old['offset']);
    }
    let isReplaced = false;
    // As on Redis, a paused queue keeps a job that already waits.
    const isPaused = !isNew && (await readSettings(space, queue))['paused'] === '1';
    if (!isNew)
      for (const state of [
        'delayed',
        ...(isPaused ? ['prioritized' as const] : waitingStates),
      ] as const)
        if ((await step.take(withId(queue, jobId(id, last), state), 0)) !== undefined)
          isReplaced = true;
    if (isReplaced && every !== undefined && !isOtherInterval) at = last;
    const isTaken = async (): Promise<boolean> =>
      !(isReplaced && at === last) && (await isThere(space, queue, jobId(id, at)));
    for (let slots = 0; await isTaken(); slots += 1) {
      if (every === undefined && !isReplaced) throw failure(codes.idTaken, { command });
      if (slots === slotsMax) throw failure(codes.slotsTaken, { command });
      // Redis would overwrite the other job. Here, the new one gets the next free id.
      at += every ?? 1;
    }
    const dueAt = every === undefined ? patternAt : at;
    const all: Record<string, unknown> = {
      ...(dueAt === at ? {} : { dueAt }),
      ...{
        name,
        ic: old['ic'] ?? 1,
        limit,
        startDate: startMs,
        endDate: endMs,
        tz,
        pattern,
        every,
      },
      ...(every === undefined && given === undefined ? {} : { offset }),
      ...(template.data === '{}' ? {} : { data: template.data }),
      ...(Object.keys(template.opts).length === 0 ? {} : { opts: JSON.stringify(template.opts) }),
    };
    const known = Object.entries(all).filter(([, value]) => value !== undefined && value !== null);
    const info = Object.fromEntries(known.map(([key, value]) => [key, `${value}`]));
    step.write([tag, queue, id, at, JSON.stringify(info)]);
    const job = scheduledJob({ queue, id, at, dueAt, name, data: template.data, opts });
    await writeJob(step, job);
    return [job.id, job.details.delay ?? 0];
  });
}

/** Adds the job after `producerId`. Resolves with null if it is there, or the scheduler is gone. */
export async function continueScheduler(
  { space }: QueueConnection,
  queue: string,
  id: string,
  patternAt: number,
  newData: string,
  opts: JobsOptions,
  producerId: string | undefined,
): Promise<string | null> {
  return await new Step(space).run(async (step) => {
    const tuple = await step.takeIfExists(schedulerOf(queue, id));
    if (tuple === undefined) return null;
    const [, , , last, text] = tuple as [string, string, string, number, string];
    const { dueAt: _, ...info } = JSON.parse(text) as Info;
    const every = info['every'] === undefined ? opts.repeat?.every : Number(info['every']);
    const start = info['startDate'];
    const offset = Number(info['offset'] ?? opts.repeat?.offset ?? 0);
    const next =
      every === undefined
        ? undefined
        : nextTime(last, every, offset, start === undefined ? undefined : Number(start));
    const at = next?.at ?? patternAt;
    const own = jobId(id, at);
    const isLate = producerId !== jobId(id, last);
    if (isLate || (await isThere(space, queue, own))) {
      step.write(tuple);
      if (!isLate) publish(step, queue, 'duplicated', { jobId: own });
      return null;
    }
    const data = info['data'] ?? newData;
    const changed = newData && newData !== '{}' ? { data: newData } : {};
    const ic = `${Number(info['ic'] ?? 1) + 1}`;
    const moved =
      next === undefined || info['offset'] !== undefined ? {} : { offset: `${next.offset}` };
    step.write([tag, queue, id, at, JSON.stringify({ ...info, ic, ...changed, ...moved })]);
    const name = info['name'] ?? '';
    await writeJob(step, scheduledJob({ queue, id, at, name, data: data || '{}', opts }));
    return own;
  });
}

/** Writes a scheduler from another store. Resolves with false if there is one with its id. */
export async function adoptScheduler(
  step: Step,
  queue: string,
  id: string,
  at: number,
  info: Info,
): Promise<boolean> {
  const tuple = await step.takeOrCreate(schedulerOf(queue, id), [tag, queue, id, 0, '{}']);
  const isNew = tuple[3] === 0;
  step.write(isNew ? [tag, queue, id, at, JSON.stringify(info)] : tuple);
  return isNew;
}

/** Removes a scheduler and its next job. Resolves with false if there is none. */
export async function removeScheduler(
  { space }: QueueConnection,
  queue: string,
  id: string,
): Promise<boolean> {
  return await new Step(space).run(async (step) => {
    const tuple = await step.takeIfExists(schedulerOf(queue, id));
    if (tuple === undefined) return false;
    const own = jobId(id, tuple[3] as number);
    if ((await step.take(withId(queue, own, 'delayed'), 0)) !== undefined)
      publish(step, queue, 'removed', { jobId: own, prev: 'delayed' });
    return true;
  });
}

/** When the next job is due. That is the time in its id, unless this id was taken. */
const nextOf = ([, , , at, text]: Tuple): number =>
  Number((JSON.parse(text as string) as Info)['dueAt'] ?? at);

export async function readScheduler(
  space: Space,
  queue: string,
  id: string,
): Promise<{ readonly info: Info; readonly at: number } | undefined> {
  const tuple = await space.read(schedulerOf(queue, id));
  if (tuple === undefined) return undefined;
  return { info: JSON.parse(tuple[4] as string) as Info, at: nextOf(tuple) };
}

/** The ids and next times of all schedulers, in the order of these times. */
export async function listSchedulers(
  space: Space,
  queue: string,
): Promise<(readonly [id: string, at: number])[]> {
  const found: [string, number][] = [];
  for await (const tuple of space.readEach(schedulerOf(queue)))
    found.push([tuple[2] as string, nextOf(tuple)]);
  return found.sort(([, a], [, b]) => a - b);
}
