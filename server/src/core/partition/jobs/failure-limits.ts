/**
 * Decides after how many failures and crashes a job is exhausted, and how its batches shrink until then. Replicas must
 * agree on these limits, so they can only change with a new format.
 */
import { failuresCounted } from '../store/rows.ts';
import type { Job, Rules } from './job.ts';

/** After this many crashes a job is exhausted by default. Ending it can crash as often again. */
const crashesMaxDefault = 30;

/** Each subsequent crash, or the failure of a whole batch, divides the size of a job's batches by this. */
export const batchShrinking = 4;

/** That takes a batch of 1,000 down to one job in this many crashes. */
const shrinkingCrashes = 6;

/** Semantics 5.10 and 5.23: whether a job has reached its limit for this kind of failure. */
export function isExhausted(
  job: Job,
  isCrash: boolean,
  crashes: number,
  failures: number,
): boolean {
  const max = isCrash ? crashLimit(job.rules) : job.rules.failuresMax;
  if (max === 0) return false;
  if (job.rules.canEnd && job.ending?.hasBegun)
    return isCrash && crashes >= Math.min(max + crashesMaxDefault, failuresCounted);
  return (isCrash ? crashes : failures - crashes) >= max || failures >= failuresCounted;
}

/** After how many crashes a job is exhausted. 0 means never. */
function crashLimit({ failuresMax, crashesMax, batch = 1 }: Rules): number {
  // `failuresMax` 1 forbids a second attempt, also after a crash.
  const limit = crashesMax ?? (failuresMax > 1 ? crashesMaxDefault : failuresMax);
  // The first crash of a job in a batch can be the fault of another job.
  return limit === 1 && batch > 1 ? 2 : limit;
}

/** Most crashes have nothing to do with the jobs. But a job must run alone before it is exhausted. */
export function batchMaxAfterCrash({ rules, failures }: Job, crashes: number): number | undefined {
  if (rules.batch === undefined) return failures.batchMax;
  const limit = crashLimit(rules);
  if (limit > 0 && crashes + shrinkingCrashes > limit) return 1;
  if (crashes === 1) return failures.batchMax;
  return Math.ceil((failures.batchMax ?? rules.batch) / batchShrinking);
}
