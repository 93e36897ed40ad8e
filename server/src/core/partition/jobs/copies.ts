/** Gives the copy of a tuple the lease, delay, failures, steps and ending of its original (semantics 3.38). */

import type { LogIndex, TimestampMs } from '../../../base/ids.ts';
import type { NewTuple, Original } from '../../../schema/gen/log.ts';
import { serverReason } from '../../../schema/job-reasons.ts';
import type { Row } from '../store/rows.ts';
import { type Job, noJob } from './job.ts';
import { inputsOf } from './job-input.ts';
import { makeDead, mustFinish, startOver } from './job-life.ts';
import type { JobParts } from './job-parts.ts';
import { copyOfStep } from './steps.ts';

/** Converts the dates of a copy to a lease and a delay that begin now. Returns other tuples unchanged. */
export function timed(tuple: NewTuple, nowMs: TimestampMs): NewTuple {
  if (tuple.original === undefined) return tuple;
  const { leaseEndMs, dueMs = 0, isWaiting } = tuple.original;
  // A copy does not wait for tuples: its handler begins the wait again.
  const delayMs = isWaiting || dueMs <= nowMs ? undefined : dueMs - nowMs;
  return { ...tuple, leaseMs: leaseEndMs === undefined ? undefined : leaseEndMs - nowMs, delayMs };
}

/** Call it when the copy has its contents. */
export function copyJob(state: JobParts, row: Row, original: Original): void {
  const { tuples, jobs, timestampMs } = state;
  const { id, writtenAtMs = timestampMs, deliveries, failures, restartMs } = original;
  tuples.rows.setOriginalId(row, id);
  tuples.rows.setWrittenAt(row, writtenAtMs);
  tuples.rows.setReturns(row, deliveries, failures);
  const cancels = restartMs === undefined ? cancelOfNextRun(original) : undefined;
  const hasNextRun = (restartMs ?? cancels) !== undefined;
  const restart = hasNextRun
    ? { sinceMs: timestampMs, dueMs: restartMs ?? timestampMs, cancels }
    : undefined;
  const waits = waitOf(original, tuples.rows.state(row) === 'delayed', state.revision);
  jobs.set(row, { ...jobOf(original), ...waits, restart, origin: jobs.of(row).origin });
  if (original.isDead) makeDead(state, row);
  else if (restart !== undefined && !mustFinish(jobs.of(row))) startOver(state, row, restart.dueMs);
}

/** An ending run with a copy of its fields has a successor. If that does not start, a client has cancelled it too. */
function cancelOfNextRun({
  steps,
  endingReason,
  cause = 'cancelled',
}: Original): string | undefined {
  if (endingReason === undefined || cause === 'expired' || inputsOf(steps).length === 0)
    return undefined;
  return cause === 'cancelled' ? endingReason : serverReason('cancelled');
}

/** A sleep continues, and follows its date. A wait for tuples keeps its timeout. */
function waitOf(original: Original, isDelayed: boolean, revision: LogIndex): Partial<Job> {
  const { waitName: name, untilMs, dueMs, isWaiting } = original;
  if (name === undefined) return {};
  const isDated = untilMs !== undefined || undefined;
  if (isWaiting)
    return {
      isResuming: true,
      redrivenWait: { name, dueMs: dueMs === untilMs ? undefined : dueMs, isDated },
    };
  const wait = {
    kind: 'wait',
    name,
    timeoutMs: undefined,
    untilMs,
    need: undefined,
    partitions: [],
    revision,
  } as const;
  return { isResuming: true, wait: isDelayed ? wait : undefined };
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
