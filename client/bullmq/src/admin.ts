/** Changes and removes jobs from outside: with `Job`, and for whole queues. */
import { t } from '@tuplet/client';
import { writeJob } from './alarm.ts';
import { changeJob } from './calls.ts';
import type { QueueConnection } from './connection.ts';
import { endDeduplication } from './deduplication.ts';
import { publish, publishNow } from './event.ts';
import { codes, failure } from './failure.ts';
import { familyOf, familyTuple, parentOf, readFamily, settleChild } from './flows.ts';
import {
  detailsWith,
  due,
  inWork,
  type Job,
  jobOf,
  keyOf,
  type State,
  tupleOf,
  waiting,
  waitingStates,
  withId,
} from './job.ts';
import {
  clearLogs,
  countActive,
  family,
  findJob,
  forget,
  isBare,
  listed,
  placeOf,
  removeOne,
  statesOf,
} from './queries.ts';
import { dropSettings, readSettings } from './settings.ts';
import { replaced } from './space.ts';
import { Step } from './step.ts';

/** Moves a job that is in one of these states, to the end of where `change` puts it. */
export async function moveJob(
  connection: QueueConnection,
  queue: string,
  id: string,
  command: string,
  states: readonly State[],
  change: (job: Job, step: Step) => Job | Promise<Job>,
): Promise<void> {
  const { space } = connection;
  const found = await findJob(space, queue, id);
  if (found === undefined) throw failure(codes.missing, { command, id });
  const [state = ''] = states;
  const wrong = (): Error => failure(codes.otherState, { command, id, state });
  if (!states.includes(found.state)) throw wrong();
  await new Step(space).run(async (step) => {
    const tuple = await step.take(withId(queue, id, found.state), 1_000);
    if (tuple === undefined) throw wrong();
    await writeJob(step, await change(jobOf(tuple), step));
  });
}

export async function changePriority(
  connection: QueueConnection,
  queue: string,
  id: string,
  priority: number,
  isLifo: boolean,
): Promise<void> {
  const command = 'changePriority';
  const found = await findJob(connection.space, queue, id);
  if (found === undefined) throw failure(codes.missing, { command, id });
  const details = { opts: { ...found.details.opts, priority } };
  if (!(waitingStates as readonly State[]).includes(found.state))
    return await changeJob(connection, found, command, { priority, details });
  await moveJob(connection, queue, id, command, [found.state], (job) =>
    waiting({ ...job, priority, details: detailsWith(job, details) }, job.state, isLifo),
  );
}

/** A finished job is to run again. */
export async function retryFinished(
  connection: QueueConnection,
  queue: string,
  id: string,
  state: 'completed' | 'failed',
  options: RetryOptions,
): Promise<void> {
  await moveJob(connection, queue, id, 'reprocessJob', [state], async (job, step) => {
    const parent = parentOf(job);
    const tuple = parent && (await step.takeIfExists(familyOf(parent)));
    if (parent !== undefined && tuple !== undefined) {
      const all = readFamily(tuple);
      const key = keyOf(job);
      const wasSettled = key in all.processed || key in all.ignored || all.failed.includes(key);
      const without = (children: Readonly<Record<string, string>>): Record<string, string> =>
        Object.fromEntries(Object.entries(children).filter(([each]) => each !== key));
      const processed = without(all.processed);
      const ignored = without(all.ignored);
      const failed = all.failed.filter((each) => each !== key);
      const pending = wasSettled ? [...all.pending, key] : all.pending;
      step.write(familyTuple(parent, { processed, ignored, failed, pending }));
    }
    return fresh(job, options);
  });
}

interface RetryOptions {
  readonly resetAttemptsMade?: boolean;
  readonly resetAttemptsStarted?: boolean;
}

/** A finished job as one that has not run yet. */
function fresh(job: Job, options: RetryOptions): Job {
  const {
    finishedOn: _finished,
    processedOn: _processed,
    returnvalue: _value,
    failedReason: _reason,
    stacktrace: _trace,
    ...kept
  } = job.details;
  const details = {
    ...kept,
    ...(options.resetAttemptsMade ? { attemptsMade: 0 } : {}),
    ...(options.resetAttemptsStarted ? { attemptsStarted: 0 } : {}),
  };
  return waiting({ ...job, details }, job.state, job.details.opts?.lifo === true);
}

/** Moves up to `count` jobs to the waiting ones. Resolves with 1 if there may be more, otherwise 0. */
export async function moveMany(
  connection: QueueConnection,
  queue: string,
  state: 'completed' | 'failed' | 'delayed',
  count: number,
  beforeMs: number,
): Promise<number> {
  const { space } = connection;
  const tuples = await listed(space, queue, state);
  const some = tuples.filter((tuple) => state === 'delayed' || jobOf(tuple).at <= beforeMs);
  const reset = { resetAttemptsMade: true, resetAttemptsStarted: true };
  await Promise.all(
    some.slice(0, count).map(async (tuple) => {
      const job = jobOf(tuple);
      if (state === 'delayed') await replaced(space, tuple, tupleOf(due(job)));
      else if (parentOf(job) === undefined)
        await replaced(space, tuple, tupleOf(fresh(job, reset)));
      else await retryFinished(connection, queue, job.id, state, reset);
    }),
  );
  return some.length > count ? 1 : 0;
}

export async function promoteJob(
  connection: QueueConnection,
  queue: string,
  id: string,
): Promise<void> {
  await moveJob(connection, queue, id, 'promote', ['delayed'], due);
}

/** Whether no worker, parent, scheduler or deduplication id is concerned if the job is removed. */
const isAlone = (job: Job): boolean =>
  parentOf(job) === undefined &&
  !job.details.deduplicationId &&
  job.details.repeatJobKey === undefined &&
  job.state !== 'active';

/** Whether a worker has the job, or one of the children that it waits for. */
async function isLocked(
  connection: QueueConnection,
  job: Job,
  withChildren: boolean,
): Promise<boolean> {
  const { space } = connection;
  const claimed = withId(job.queue, job.id, inWork);
  if ((await space.count(claimed, { states: ['claimed'] })) > 0) return true;
  if (!withChildren) return false;
  for (const key of (await family(space, job.queue, job.id)).pending) {
    const { queue, id } = placeOf(key);
    const child = await findJob(space, queue, id);
    if (child !== undefined && (await isLocked(connection, child, true))) return true;
  }
  return false;
}

/** Removes a job, and with `withChildren` also its children. Resolves with 0 if a worker has one. */
export async function removeJob(
  connection: QueueConnection,
  queue: string,
  id: string,
  withChildren: boolean,
): Promise<number> {
  const { space } = connection;
  const job = await findJob(space, queue, id);
  if (job === undefined) return 0;
  if (isAlone(job) && (await isBare(space, job))) {
    if (!(await removeOne(space, job))) return 0;
    await publishNow(space, queue, 'removed', { jobId: id, prev: job.state });
    return 1;
  }
  if (job.details.repeatJobKey !== undefined && (await isScheduled(connection, job)))
    throw failure(codes.scheduled, { command: 'removeJob', id });
  if (await isLocked(connection, job, withChildren)) return 0;
  return (await remove(connection, job, withChildren)) ? 1 : 0;
}

/** Whether this is the next job of a scheduler. */
async function isScheduled(
  { space }: QueueConnection,
  { queue, id, details }: Job,
): Promise<boolean> {
  const key = details.repeatJobKey ?? '';
  const scheduler = await space.read(['bullmq/scheduler', queue, key, t.int, t.rest]);
  return scheduler !== undefined && id === `repeat:${key}:${scheduler[3]}`;
}

async function remove(
  connection: QueueConnection,
  job: Job,
  withChildren: boolean,
  /** As one of many: without an event. */
  isQuiet = false,
): Promise<boolean> {
  const { queue, id } = job;
  const isRemoved = await new Step(connection.space).run(async (step) => {
    if ((await step.take(withId(queue, id, job.state), 0)) === undefined) return false;
    await settleChild(step, job, { kind: 'removed', withParent: isQuiet });
    await endDeduplication(step, job, true);
    if (!isQuiet) publish(step, queue, 'removed', { jobId: id, prev: job.state });
    return true;
  });
  if (!isRemoved) return false;
  if (withChildren) {
    const { pending, processed, ignored, failed } = await family(connection.space, queue, id);
    for (const key of [...pending, ...Object.keys(processed), ...Object.keys(ignored), ...failed]) {
      const place = placeOf(key);
      const child = await findJob(connection.space, place.queue, place.id);
      if (child !== undefined) await remove(connection, child, true, isQuiet);
    }
  }
  await connection.space.cancel(familyOf(job));
  await clearLogs(connection.space, queue, id);
  return true;
}

/** Removes the children for which a job still waits, except those that a worker has. */
export async function removeWaitingChildren(
  connection: QueueConnection,
  queue: string,
  id: string,
): Promise<void> {
  await removeWaiting(connection, (await family(connection.space, queue, id)).pending);
}

async function removeWaiting(connection: QueueConnection, keys: readonly string[]): Promise<void> {
  for (const key of keys) {
    const place = placeOf(key);
    const job = await findJob(connection.space, place.queue, place.id);
    if (job === undefined || ['active', 'completed', 'failed'].includes(job.state)) continue;
    const { pending } = await family(connection.space, job.queue, job.id);
    // Before its children: otherwise it would go on without them.
    await remove(connection, job, false);
    await removeWaiting(connection, pending);
  }
}

/** Separates a job from its parent. Resolves with false if it has none. */
export async function leaveParent(
  connection: QueueConnection,
  queue: string,
  id: string,
  parentKey: string,
): Promise<boolean> {
  const command = 'removeChildDependency';
  const { space } = connection;
  const job = await findJob(space, queue, id);
  if (job === undefined) throw failure(codes.missing, { command, id });
  const parent = parentOf(job);
  if (parent === undefined) return false;
  if ((await findJob(space, parent.queue, parent.id)) === undefined)
    throw failure(codes.missingParent, { command, id, parentKey });
  if (!(await family(space, parent.queue, parent.id)).pending.includes(keyOf(job))) return false;
  await new Step(space).run((step) => settleChild(step, job, { kind: 'removed' }));
  await changeJob(connection, job, command, { details: { parent: null, parentKey: null } });
  return true;
}

/** Removes waiting jobs, and also delayed ones if `withDelayed`. Those of schedulers stay. */
export async function drain(
  connection: QueueConnection,
  queue: string,
  withDelayed: boolean,
): Promise<void> {
  const states = withDelayed ? [...waitingStates, 'delayed' as const] : waitingStates;
  for (const state of states)
    await clean(connection, queue, state, (job) => job.details.repeatJobKey === undefined, 0);
}

/** Removes the matching jobs in a state, up to `limit` (0: all). Resolves with their ids. */
async function clean(
  connection: QueueConnection,
  queue: string,
  state: State,
  matches: (job: Job) => boolean,
  limit: number,
): Promise<string[]> {
  const tuples = (await listed(connection.space, queue, state)).filter((each) =>
    matches(jobOf(each)),
  );
  const all = limit > 0 ? tuples.slice(0, limit) : tuples;
  const some = all.map(jobOf);
  await forget(
    connection.space,
    queue,
    all.filter((tuple) => isAlone(jobOf(tuple))),
  );
  for (const job of some) if (!isAlone(job)) await remove(connection, job, false, true);
  return some.map(({ id }) => id);
}

export async function cleanOld(
  connection: QueueConnection,
  queue: string,
  type: string,
  beforeMs: number,
  limit: number,
): Promise<string[]> {
  const isFinished = type === 'completed' || type === 'failed';
  const isOld = ({ at, details }: Job): boolean =>
    isFinished
      ? at <= beforeMs
      : (details.timestamp ?? 0) <= beforeMs && details.repeatJobKey === undefined;
  const ids: string[] = [];
  for (const state of statesOf(type)) {
    const left = limit > 0 ? limit - ids.length : 0;
    if (limit > 0 && left === 0) break;
    ids.push(...(await clean(connection, queue, state, isOld, left)));
  }
  if (ids.length > 0) await publishNow(connection.space, queue, 'cleaned', { count: ids.length });
  return ids;
}

/**
 * Removes everything that belongs to a paused queue, except the number of its last job: other producers
 * may have reserved the next ones.
 */
export async function obliterate(
  connection: QueueConnection,
  queue: string,
  isForced: boolean,
): Promise<void> {
  const { space } = connection;
  if ((await readSettings(space, queue))['paused'] !== '1')
    throw new Error('Cannot obliterate non-paused queue');
  if (!isForced && (await countActive(space, queue)) > 0)
    throw new Error('Cannot obliterate queue with active jobs');
  const tags = ['job', 'alarm', 'family', 'log', 'scheduler', 'limit', 'metrics', 'deduplication'];
  for (const tag of tags) await space.cancel([`bullmq/${tag}`, queue, t.rest]);
  await dropSettings(space, queue);
}
