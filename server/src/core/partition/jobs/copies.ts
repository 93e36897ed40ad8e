/** Gives the copy of a tuple the lease, delay, failures, steps and ending of its original (semantics 3.38). */

import type { TimestampMs } from '../../../base/ids.ts';
import type { NewTuple, Original } from '../../../schema/gen/log.ts';
import type { Row } from '../store/rows.ts';
import { type Job, noJob } from './job.ts';
import { makeDead, mustFinish, startOver } from './job-life.ts';
import type { JobParts } from './job-parts.ts';
import { copyOfStep } from './steps.ts';

/** Converts the dates of a copy to a lease and a delay that begin now. Returns other tuples unchanged. */
export function timed(tuple: NewTuple, nowMs: TimestampMs): NewTuple {
  if (tuple.original === undefined) return tuple;
  const { leaseEndMs, dueMs = 0 } = tuple.original;
  const delayMs = dueMs <= nowMs ? undefined : dueMs - nowMs;
  return { ...tuple, leaseMs: leaseEndMs === undefined ? undefined : leaseEndMs - nowMs, delayMs };
}

/** Call it when the copy has its contents. */
export function copyJob(state: JobParts, row: Row, original: Original): void {
  const { tuples, jobs, timestampMs } = state;
  const { id, writtenAtMs = timestampMs, deliveries, failures, restartMs } = original;
  tuples.rows.setOriginalId(row, id);
  tuples.rows.setWrittenAt(row, writtenAtMs);
  tuples.rows.setReturns(row, deliveries, failures);
  const restart = restartMs === undefined ? undefined : { sinceMs: timestampMs, dueMs: restartMs };
  jobs.set(row, { ...jobOf(original), restart, origin: jobs.of(row).origin });
  if (original.isDead) makeDead(state, row);
  else if (restart !== undefined && !mustFinish(jobs.of(row))) startOver(state, row, restart.dueMs);
}

function jobOf(original: Original): Job {
  const { crashes, reasons, failedAtMs, steps, canEnd } = original;
  const { endingReason: reason, cause = 'cancelled' } = original;
  return {
    ...noJob,
    rules: canEnd ? { ...noJob.rules, canEnd: true } : noJob.rules,
    failures: { crashes, reasons, lastMs: failedAtMs, batchMax: undefined },
    steps: steps.map(copyOfStep),
    ending: reason === undefined ? undefined : { cause, reason, hasBegun: false },
  };
}
