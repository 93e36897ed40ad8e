/**
 * The active jobs of this process. A claim makes a job active, with one log entry for many jobs. If
 * the job runs for `markMs`, its tuple is *marked*: it gets the state `active`, the time and the
 * name of this process.
 */
import type { Claim } from '@tuplet/client';
import { type Job, tupleOf } from './job.ts';

export interface Held {
  readonly claim: Claim;
  /** The backend of the worker. */
  readonly owner: object;
  /** BullMQ's name for the lock. */
  readonly token: string;
  job: Job;
  isMarked: boolean;
  /** The last change, so that changes happen one after the other. */
  last: Promise<unknown>;
}

/** How long a job runs before it is marked, in ms. The `active` event has the same delay. */
export const markMs = 10;

/** Runs a change of the job after all earlier changes. */
export function inTurn<Result>(held: Held, change: () => Promise<Result>): Promise<Result> {
  const changed = held.last.then(change, change);
  held.last = changed;
  return changed;
}

/** Marks a job, unless it has ended. */
export function mark(held: Held): Promise<void> {
  return inTurn(held, async () => {
    const { claim, job } = held;
    if (held.isMarked || claim.isSettled || job.state !== 'active') return;
    await claim.save(tupleOf(job));
    held.isMarked = true;
  });
}

/** Tries to mark a job. If that fails, the next lock renewal tries again. */
export const tryMark = (held: Held): Promise<void> => mark(held).catch(() => undefined);
