/** Moves a job between its states, and checks its lock. */
import { computed } from '@tuplet/client';
import { codes, type FailureInfo, failure } from './failure.ts';
import type { Store } from './store.ts';
import type { Transaction } from './transaction.ts';
import { frontRank, type Job, type JobKey, type State } from './tuples.ts';

/** Where a waiting job goes among those with its priority. `lifo`: to the front, unless it has a priority. */
export type End = 'back' | 'front' | 'lifo';

/** Lets a job wait for a worker. Emits no event. */
export function enqueue(
  transaction: Transaction,
  job: Job,
  end: End,
  priority: number = job.details.priority,
): void {
  const isFront = end === 'front' || (end === 'lifo' && priority === 0);
  job.state = 'waiting';
  job.rank = isFront && priority > 0 ? priority - frontRank : priority;
  if (!isFront) job.place = computed.timestamp;
  else job.place = priority > 0 ? job.id : computed.negativeTimestamp;
  transaction.save(job);
  transaction.wake(job.queue);
}

export function emitWaiting(transaction: Transaction, { queue, id }: JobKey, prev?: string): void {
  transaction.emit(queue, { event: 'waiting', jobId: id, prev });
}

export function delay(transaction: Transaction, job: Job, fromMs: number, delayMs: number): void {
  job.state = 'delayed';
  job.rank = fromMs + Math.max(0, delayMs);
  job.place = computed.timestamp;
  transaction.save(job);
  transaction.emit(job.queue, { event: 'delayed', jobId: job.id, delay: job.rank });
  // A worker must learn when to look again.
  transaction.wake(job.queue);
}

/** Ends the delay of a job. */
export function promote(transaction: Transaction, job: Job): void {
  job.details.delay = 0;
  enqueue(transaction, job, 'back');
  emitWaiting(transaction, job, 'delayed');
}

/** For the states that are sorted by the time at which a job has entered them. */
export function park(transaction: Transaction, job: Job, state: State, atMs: number): void {
  job.state = state;
  job.rank = atMs;
  job.place = job.id;
  transaction.save(job);
}

/** Returns a job that must exist. */
export async function existing(
  transaction: Transaction,
  key: JobKey,
  command: string,
): Promise<Job> {
  const job = await transaction.job(key);
  if (job === undefined) throw failure(codes.missing, { command, id: key.id });
  return job;
}

/** The token of a job's lock. Undefined if it has none, or the lock has expired. */
export function lockOf({ nowMs }: Store, { token, lockedUs, lockMs }: Job): string | undefined {
  return token !== null && (lockedUs as number) / 1_000 + lockMs > nowMs ? token : undefined;
}

/** BullMQ passes this token to do without a lock. */
export const noToken = '0';

export function unlock({ store }: Transaction, job: Job, token: string, info: FailureInfo): void {
  if (token === noToken) return;
  const lock = lockOf(store, job);
  if (lock !== token) throw failure(lock === undefined ? codes.noLock : codes.otherLock, info);
  job.token = null;
}

/**
 * What a job's tuple needs besides its texts, with room for a lock and a short reason, in bytes. Without that room, no
 * worker could take the job, and it would stop its queue.
 */
const spareBytes = 2_048;
/** Maximum size of the reason of a failure with its stack traces, in bytes. */
const failureBytesMax = 1_000_000;

/** How many bytes a job can still grow. */
function roomOf({ tupleBytesMax }: Store, { queue, id, details }: Job): number {
  return (
    tupleBytesMax -
    spareBytes -
    details.bytes -
    Buffer.byteLength(queue + id + id + JSON.stringify(details))
  );
}

/** Call it when a program has given a job new contents. */
export function checkSize(store: Store, job: Job): void {
  const room = roomOf(store, job);
  if (room >= 0) return;
  const limit = store.tupleBytesMax - spareBytes;
  throw new Error(
    `job has ${limit - room} bytes with its options and progress, limit ${limit}; store large data elsewhere`,
  );
}

/** Stores why a job has failed. If it has no room for that, only the beginning of the reason stays. */
export function noteFailure(
  { store }: Transaction,
  job: Job,
  { failedReason, stacktrace }: FailedAttempt,
): void {
  const { details } = job;
  if (failedReason !== undefined) details.failedReason = failedReason;
  if (stacktrace !== undefined) details.stacktrace = stacktrace;
  // A request has the reason up to three times: in the job, its event, and its parent.
  const isLong = Buffer.byteLength(JSON.stringify([failedReason, stacktrace])) > failureBytesMax;
  if (isLong || roomOf(store, job) < 0)
    Object.assign(details, {
      failedReason: details.failedReason?.slice(0, 200),
      stacktrace: undefined,
    });
}

/** The details of a failed attempt. */
export interface FailedAttempt {
  readonly failedReason?: string;
  readonly stacktrace?: string;
}

/** Checks that a worker can end its attempt, and unlocks the job. The caller must move it. */
export function endAttempt(
  transaction: Transaction,
  job: Job,
  token: string,
  command: string,
  attempt?: FailedAttempt,
): void {
  const info = { command, id: job.id };
  unlock(transaction, job, token, info);
  if (job.state !== 'active') throw failure(codes.otherState, info);
  if (attempt !== undefined) noteFailure(transaction, job, attempt);
}

export function countAttempt({ details }: Job): number {
  details.attemptsMade = (details.attemptsMade ?? 0) + 1;
  return details.attemptsMade;
}
