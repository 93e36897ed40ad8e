/** Changes the data and the details of a job, and leaves it where it is. */

import { inTurn, tryMark } from './active-jobs.ts';
import type { QueueConnection } from './connection.ts';
import { detailsWith, type Job, type JobPlace, jobOf, tupleOf, withId } from './job.ts';
import { replaced } from './space.ts';

export interface Patch {
  readonly data?: string;
  readonly priority?: number;
  /** Null removes a detail. */
  readonly details?: Readonly<Record<string, unknown>>;
}

function patched(job: Job, { details = {}, ...fields }: Patch): Job {
  const count =
    'progress' in details ? { progressCount: (job.details.progressCount ?? 0) + 1 } : {};
  const all = Object.entries(detailsWith(job, { ...details, ...count })).filter(
    ([, value]) => value !== null,
  );
  return { ...job, ...fields, details: Object.fromEntries(all) as Job['details'] };
}

/** Resolves with false if another client was faster, or the job is missing. */
export async function tryChange(
  connection: QueueConnection,
  { queue, id }: JobPlace,
  patch: Patch,
): Promise<boolean> {
  const { space } = connection;
  const held = connection.held(queue, id);
  if (held === undefined) {
    const tuple = await space.read(withId(queue, id));
    return (
      tuple !== undefined && (await replaced(space, tuple, tupleOf(patched(jobOf(tuple), patch))))
    );
  }
  // First, so that the event `active` comes before `progress`.
  void tryMark(held);
  const changed = inTurn(held, async () => {
    const next = patched(held.job, patch);
    await held.claim.save(tupleOf(next));
    held.job = next;
  });
  try {
    await changed;
    return true;
  } catch (error) {
    // The job has ended meanwhile, and can be changed where it is now.
    if (held.claim.isSettled || held.claim.isLost) return false;
    throw error;
  }
}
