/** Stores BullMQ's job schedulers, each with one job that waits for its time. The worker that starts it adds the next one. */
import type { JobsOptions, RepeatableOptions } from 'bullmq';
import { insert, newJob } from './add.ts';
import { codes, failure } from './failure.ts';
import { toNumber } from './numbers.ts';
import { removeHard } from './remove.ts';
import type { Transaction } from './transaction.ts';
import { decodeMeta, entryKey, type JobKey, scheduledJob, schedulerKey } from './tuples.ts';

/** As in Redis: `name`, `every`, `pattern`, the count `ic`, the template's `data` and `opts`, and others. */
export type SchedulerFields = Record<string, string>;

/** How many times a scheduler with `every` tries if their ids are in use, as in Redis. */
const slotsMax = 32;

interface Interval {
  readonly every: number;
  readonly offset: number;
  readonly startDate: number | undefined;
}

/** The time of the job after the one at `lastMs`, and its offset within the interval. Skips times that have passed. */
function nextOfInterval(
  { every, offset, startDate }: Interval,
  lastMs: number | undefined,
  nowMs: number,
): [number, number] {
  const inThisInterval = Math.floor(nowMs / every) * every + offset;
  const aligned = inThisInterval > nowMs ? inThisInterval : inThisInterval + every;
  let nextMs = offset > 0 ? aligned : nowMs;
  if (lastMs !== undefined) nextMs = lastMs + every < nowMs ? aligned : lastMs + every;
  else if (startDate !== undefined) nextMs = Math.max(startDate, nowMs);
  return [Math.floor(nextMs), Math.floor(offset || nextMs % every)];
}

/** Stores a scheduler, and adds its job for `atMs`. Returns the delay of that job. */
async function schedule(
  transaction: Transaction,
  scheduler: JobKey,
  fields: SchedulerFields,
  {
    atMs,
    nowMs,
    options,
  }: { readonly atMs: number; readonly nowMs: number; readonly options: JobsOptions },
): Promise<number> {
  transaction.put(schedulerKey(scheduler), { number: atMs, text: JSON.stringify(fields) });
  const key = scheduledJob(scheduler, atMs);
  const delay = Math.max(0, Math.floor(atMs) - nowMs);
  const { name = '', data = '{}' } = fields;
  const opts = { ...options, delay, jobId: key.id };
  transaction.skipId(key.queue);
  await insert(
    transaction,
    newJob(key, { name, data, opts, timestamp: nowMs, repeatJobKey: scheduler.id }),
  );
  return delay;
}

export interface Upsert {
  /** Ignored with `every`. */
  readonly nextMs: number;
  readonly data: string;
  readonly templateOptions: JobsOptions;
  readonly options: RepeatableOptions;
  readonly jobOptions: JobsOptions;
}

/** Creates or replaces a scheduler and its next job. Returns the id and the delay of that job. */
export async function upsertScheduler(
  transaction: Transaction,
  scheduler: JobKey,
  upsert: Upsert,
): Promise<[string, number]> {
  const { options, jobOptions } = upsert;
  const [every, startDate] = [toNumber(options.every), toNumber(options.startDate)];
  const nowMs = Date.now();
  const entry = await transaction.entry(schedulerKey(scheduler));
  const old: SchedulerFields = JSON.parse(entry?.text ?? '{}');
  const lastMs = Number(old['every']) === every ? entry?.number : undefined;
  let [atMs, offset] = [upsert.nextMs, Number(options.offset ?? repeatOf(jobOptions).offset ?? 0)];
  if (every) [atMs, offset] = nextOfInterval({ every, offset, startDate }, lastMs, nowMs);
  const last = entry && (await transaction.job(scheduledJob(scheduler, entry.number)));
  // As in Redis, a paused queue keeps a waiting job without a priority.
  const isPaused =
    last?.rank === 0 &&
    'paused' in decodeMeta(await transaction.entry(entryKey(scheduler.queue, 'meta')));
  const isReplaced = last?.state === 'delayed' || (last?.state === 'waiting' && !isPaused);
  if (isReplaced) {
    await removeHard(transaction, last);
    atMs = every ? (lastMs ?? atMs) : atMs;
  }
  for (let slots = 0; await transaction.job(scheduledJob(scheduler, atMs)); slots += 1) {
    if (!(every || isReplaced) || slots === slotsMax)
      throw failure(every ? codes.slotsTaken : codes.idTaken, { command: 'addJobScheduler' });
    // With a pattern, Redis would write over the other job, even while it runs. A fraction only changes the id.
    atMs += every || 0.5 / slotsMax;
  }
  const { name, tz, limit, pattern, endDate } = options;
  const all = {
    name,
    tz,
    limit,
    pattern,
    startDate,
    endDate,
    every,
    ic: old['ic'] ?? 1,
    offset: isReplaced ? (options.offset ?? old['offset']) : offset,
    opts: JSON.stringify(upsert.templateOptions),
    data: upsert.data,
  };
  const set = Object.entries(all).filter(
    ([key, value]) => (value ?? '{}') !== '{}' || key === 'name',
  );
  const fields = Object.fromEntries(set.map(([key, value]) => [key, String(value)]));
  const delay = await schedule(transaction, scheduler, fields, {
    atMs,
    nowMs,
    options: jobOptions,
  });
  return [scheduledJob(scheduler, atMs).id, delay];
}

/** Adds the job that follows `producerId`, and returns its id. Does nothing if that job is no longer the last one. */
export async function advanceScheduler(
  transaction: Transaction,
  scheduler: JobKey,
  nextMs: number,
  options: JobsOptions,
  producerId: string | undefined,
): Promise<string | null> {
  const nowMs = Date.now();
  const entry = await transaction.entry(schedulerKey(scheduler));
  if (entry === undefined || scheduledJob(scheduler, entry.number).id !== producerId) return null;
  const fields: SchedulerFields = JSON.parse(entry.text);
  const every = Number(fields['every'] ?? repeatOf(options).every ?? 0);
  const offset = Number(fields['offset'] ?? repeatOf(options).offset ?? 0);
  const [atMs] = every
    ? nextOfInterval({ every, offset, startDate: undefined }, entry.number, nowMs)
    : [nextMs];
  const next = scheduledJob(scheduler, atMs);
  if ((await transaction.job(next, true)) !== undefined) {
    transaction.emit(next.queue, { event: 'duplicated', jobId: next.id });
    return null;
  }
  fields['ic'] = String(Number(fields['ic']) + 1);
  await schedule(transaction, scheduler, fields, { atMs, nowMs, options });
  return next.id;
}

/** Also removes its next job, if that is still delayed. Returns whether the scheduler existed. */
export async function removeScheduler(
  transaction: Transaction,
  scheduler: JobKey,
): Promise<boolean> {
  const entry = await transaction.entry(schedulerKey(scheduler));
  if (entry === undefined) return false;
  const job = await transaction.job(scheduledJob(scheduler, entry.number));
  if (job?.state === 'delayed') {
    transaction.remove(job);
    transaction.emit(job.queue, { event: 'removed', jobId: job.id, prev: 'delayed' });
  }
  transaction.delete(schedulerKey(scheduler));
  return true;
}

function repeatOf(options: JobsOptions): { readonly every?: number; readonly offset?: number } {
  return (options as { repeat?: object }).repeat ?? {};
}
