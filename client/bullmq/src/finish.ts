/** What a worker does with its job in the end: completes it, fails it, or lets it wait again. */
import { type Claim, metaOf, t } from '@tuplet/client';
import type { KeepJobs } from 'bullmq';
import { type Held, inTurn, mark, tryMark } from './active-jobs.ts';
import { ring, writeJob } from './alarm.ts';
import type { QueueConnection } from './connection.ts';
import { endDeduplication } from './deduplication.ts';
import { arrival, publishAll, publishNow } from './event.ts';
import { codes, failure } from './failure.ts';
import { familyOf, familyTuple, noFamily, readFamily, settleChild } from './flows.ts';
import {
  delayed,
  detailsWith,
  inQueue,
  type Job,
  type JobPlace,
  jobOf,
  readable,
  seen,
  tupleOf,
  waiting,
  withId,
  workStates,
} from './job.ts';
import { countActive, forget } from './queries.ts';
import { readSettings } from './settings.ts';
import { anyOf, readSome, replaced, type Tuple } from './space.ts';
import { Step } from './step.ts';

/** An active job, and BullMQ's name for its lock. The name 0 fits every lock. */
interface LockedPlace extends JobPlace {
  readonly token: string;
}

/** Runs a change of an active job after the ones before, and gives the job up if it has ended. */
async function ending<Result>(
  connection: QueueConnection,
  place: LockedPlace,
  command: string,
  change: (step: Step, job: Job, from: 'active' | 'claimed') => Promise<Result>,
): Promise<Result> {
  const held = await heldFor(connection, place, command);
  return await inTurn(held, async () => {
    const from = held.isMarked ? 'active' : 'claimed';
    const step = new Step(connection.space, held.claim as Claim);
    try {
      const result = await step.run((own) => change(own, held.job, from));
      connection.drop(held);
      return result;
    } catch (error) {
      if (!held.claim.isLost) {
        void tryMark(held);
        throw error;
      }
      connection.drop(held);
      // Says what has become of the job.
      await heldFor(connection, place, command);
      throw error;
    }
  });
}

async function heldFor(
  connection: QueueConnection,
  { queue, id, token }: LockedPlace,
  command: string,
): Promise<Held> {
  const held = connection.held(queue, id);
  if (held !== undefined) {
    if (token !== '0' && held.token !== token) throw failure(codes.otherLock, { command, id });
    return held;
  }
  const tuple = await connection.space.read(withId(queue, id));
  if (tuple === undefined) throw failure(codes.missing, { command, id });
  // BullMQ looks for the lock first if the job is to wait for its children. Token 0 needs none.
  const isLockFirst = command === 'moveToWaitingChildren' && token !== '0';
  const isLockMissing = seen(tuple).state === 'active' || hasStalled(tuple) || isLockFirst;
  throw failure(isLockMissing ? codes.noLock : codes.otherState, { command, id });
}

/** Whether a worker lost the job before marking it. */
const hasStalled = (tuple: Tuple): boolean =>
  (metaOf(tuple)?.job?.crashes ?? 0) > (jobOf(tuple).details.stalledCounter ?? 0);

/** Extends the lock of a job. Resolves with false if this process does not have the job. */
export async function extend(
  connection: QueueConnection,
  { queue, id, token }: LockedPlace,
  ms: number,
): Promise<boolean> {
  const held = connection.held(queue, id);
  if (held === undefined || held.token !== token) return false;
  void tryMark(held);
  return await held.claim.extend(Math.max(1, ms)).then(
    () => true,
    () => false,
  );
}

export interface Ending extends LockedPlace {
  readonly keep: boolean | number | KeepJobs | undefined;
  /** False if the job has neither a log nor children. */
  readonly hasParts: boolean;
}

/** Completes or fails a job. Resolves with the time that is noted in it. */
export async function finish(
  connection: QueueConnection,
  { keep, hasParts, ...place }: Ending,
  outcome: 'completed' | 'failed',
  fields: Readonly<Record<string, unknown>>,
): Promise<number> {
  const command = 'moveToFinished';
  const { queue } = place;
  const finishedOn = Date.now();
  await ending(connection, place, command, async (step, old, from) => {
    if (hasParts && outcome === 'completed') await checkChildren(connection, old, command);
    const attemptsMade = (old.details.attemptsMade ?? 0) + 1;
    const { deferredFailure: _, ...before } = old.details;
    const details = { ...before, ...fields, attemptsMade, finishedOn, from };
    const job: Job = { ...old, state: outcome, at: finishedOn, details };
    if (keep === true) {
      publishAll(step, queue, arrival(job));
      if (hasParts) await step.takeIfExists(familyOf(job));
    } else await writeJob(step, job);
    if (outcome === 'completed')
      await settleChild(step, job, { kind: outcome, value: `${fields['returnvalue']}` });
    else {
      await settleChild(step, job, { kind: outcome, reason: `${fields['failedReason']}` });
      if (keep === true && !settlesOnFailure(job))
        await settleChild(step, job, { kind: 'removed' });
    }
    await endDeduplication(step, job);
  });
  return finishedOn;
}

function settlesOnFailure({ details }: Job): boolean {
  const opts = (details.opts ?? {}) as Record<string, unknown>;
  return [
    'failParentOnFailure',
    'continueParentOnFailure',
    'ignoreDependencyOnFailure',
    'removeDependencyOnFailure',
  ].some((name) => opts[name] === true);
}

async function checkChildren({ space }: QueueConnection, job: Job, command: string): Promise<void> {
  const family = readFamily(await space.read(familyOf(job)));
  const { id } = job;
  if (family.pending.length > 0) throw failure(codes.pendingChildren, { command, id });
  if (family.failed.length > 0) throw failure(codes.failedChildren, { command, id });
}

/** How often a worker tries to remove the excess of finished jobs. The next job removes what is left. */
const trimRoundsMax = 8;

/** Removes old finished jobs. `ended` is the number of jobs that have just finished. */
export async function trim(
  connection: QueueConnection,
  queue: string,
  state: 'completed' | 'failed',
  keep: number | KeepJobs,
  ended: number,
): Promise<void> {
  const {
    age,
    count,
    limit = 1_000,
  } = (typeof keep === 'number' ? { count: keep } : keep) as {
    age?: number;
    count?: number;
    limit?: number;
  };
  const { space } = connection;
  const template = inQueue(queue, state);
  const endedMs = Date.now() - (age ?? 0) * 1_000;
  // The oldest one is found at once. To compare all of them after each job would take long.
  const oldest = age === undefined || age < 0 ? undefined : await space.read(template);
  if (oldest !== undefined && jobOf(oldest).at <= endedMs) {
    const old = inQueue(queue, state, { at: t.atMost(endedMs) });
    await forget(space, queue, await readSome(space, old, { max: Math.min(limit, 1_000) }));
  }
  if (count === undefined || count < 0) return;
  // Read before counting. Otherwise two workers could each remove the excess, as different jobs.
  for (let max = ended, round = 0; round < trimRoundsMax; round += 1) {
    const first = await readSome(space, template, { max: Math.min(max, 1_000) });
    const excess = (await space.count(template, readable)) - count;
    // Another worker may have removed some of them before the count. Then others are left.
    max = excess - (await forget(space, queue, first.slice(0, Math.max(0, excess))));
    if (max <= 0) return;
  }
}

/** Says that the queue is drained, if no job is active or waits for a worker. */
export async function publishDrained({ space }: QueueConnection, queue: string): Promise<void> {
  const [settings, other] = await Promise.all([
    readSettings(space, queue),
    space.read(anyOf(workStates.map((state) => inQueue(queue, state)))),
  ]);
  const isIdle =
    other === undefined || (settings['paused'] === '1' && (await countActive(space, queue)) === 0);
  if (isIdle) await publishNow(space, queue, 'drained');
}

interface Again extends LockedPlace {
  readonly command: string;
  readonly fields?: Readonly<Record<string, unknown>> | undefined;
  readonly countsAttempt: boolean;
}

/** Lets an active job wait for its next attempt: until `at`, or for the next worker. */
export async function tryAgain(
  connection: QueueConnection,
  { command, fields, countsAttempt, ...place }: Again,
  when: { readonly at: number; readonly delay: number } | { readonly isNext: boolean },
): Promise<void> {
  const { space } = connection;
  // Jobs that are due come before this one.
  if (!('at' in when)) await ring(space, place.queue);
  await ending(connection, place, command, async (step, old, from) => {
    const attemptsMade = (old.details.attemptsMade ?? 0) + (countsAttempt ? 1 : 0);
    const delay = 'at' in when ? { delay: when.delay } : {};
    const job = { ...old, details: detailsWith(old, { ...fields, ...delay, attemptsMade }) };
    const next = 'at' in when ? delayed(job, from, when.at) : waiting(job, from, when.isNext);
    await writeJob(step, next);
  });
}

/** Lets a job wait for its children. Resolves with false if they have all ended. */
export async function waitForChildren(
  connection: QueueConnection,
  { child, ...place }: LockedPlace & { readonly child?: string | undefined },
): Promise<boolean> {
  const command = 'moveToWaitingChildren';
  const { space } = connection;
  const held = await heldFor(connection, place, command);
  const family = readFamily(await space.read(familyOf(held.job)));
  if (family.failed.length > 0) throw failure(codes.failedChildren, { command, id: place.id });
  const awaited =
    child === undefined ? family.pending : family.pending.filter((key) => key === child);
  if (awaited.length === 0) return false;
  await mark(held);
  return await ending(connection, place, command, async (step, old) => {
    const tuple = await step.takeOrCreate(familyOf(old), familyTuple(old, noFamily()));
    step.write(tuple);
    const job: Job = { ...old, state: 'waiting-children', at: Date.now() };
    const isOver = readFamily(tuple).pending.length === 0;
    const details = detailsWith(job, { from: 'active' });
    // If the last child has ended just now, nothing else would wake this job.
    await writeJob(step, isOver ? waiting(job, 'waiting-children') : { ...job, details });
    return true;
  });
}

/** Returns jobs whose workers have died to the queue, and says which. */
export async function returnStalled(
  connection: QueueConnection,
  queue: string,
  maxStalled: number,
): Promise<string[]> {
  const { space } = connection;
  const template = inQueue(queue, 'active');
  const stalled = await readSome(space, template, { states: ['ready'], max: 1_000 });
  const returned = await Promise.all(
    stalled.map(async (tuple) => {
      const old = jobOf(tuple);
      const stalledCounter = (old.details.stalledCounter ?? 0) + 1;
      const isOver = stalledCounter > maxStalled && old.details.repeatJobKey === undefined;
      const deferred = isOver ? { deferredFailure: 'job stalled more than allowable limit' } : {};
      const job = { ...old, details: detailsWith(old, { ...deferred, stalledCounter }) };
      const isReturned = await replaced(space, tuple, tupleOf(waiting(job, 'stalled')));
      return isReturned ? [old.id] : [];
    }),
  );
  return returned.flat();
}
