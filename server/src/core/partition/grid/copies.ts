/**
 * Writes the copy of a tuple for an import, with its lease, delay, failures, steps and stop
 * (semantics 3.38).
 */

import type { SpaceId } from '../../../base/ids.ts';
import type { NewTuple, Original } from '../../../schema/gen/log.ts';
import type { WrittenTuple } from '../../../schema/gen/results.ts';
import { type Job, noJob } from '../jobs/job.ts';
import { cancelJob, debounceJob, keepOrigin, makeDead } from '../jobs/job-life.ts';
import { jobReasons } from '../jobs/reasons.ts';
import { copyOfStep } from '../jobs/steps.ts';
import { noRow } from '../store/rows.ts';
import { writeTuple } from '../tuples/write.ts';
import type { GridParts } from './definitions.ts';
import { keyOfTuple } from './key-checks.ts';

const never = Number.POSITIVE_INFINITY;

export function writeCopy(
  state: GridParts,
  space: SpaceId,
  tuple: NewTuple,
  original: Original,
): WrittenTuple {
  const { tuples, jobs, timestampMs } = state;
  const { leaseEndMs = never, dueMs = 0 } = original;
  const startMs = Math.max(dueMs, timestampMs);
  // The delay of a replaced job follows its `onDead`.
  const delayMs = original.isReplaced ? 0 : startMs - timestampMs;
  const leaseMs = leaseEndMs === never ? undefined : leaseEndMs - timestampMs;
  const timed = { ...tuple, leaseMs, delayMs: delayMs || undefined };
  const key = keyOfTuple(state, space, tuple.bytes, false);
  const old = key === undefined || 'cause' in key ? noRow : key.keys.rowWith(key.bytes);
  if (old !== noRow) cancelJob(state, old, jobReasons.replaced);
  const written = writeTuple(state, space, timed, original.writtenAtMs);
  keepOrigin(state, written.id, tuple);
  const row = tuples.rowOf(written.id);
  const restart = original.isReplaced ? { sinceMs: timestampMs, dueMs: startMs } : undefined;
  jobs.set(row, { ...jobOf(original), restart, origin: jobs.of(row).origin });
  if (original.isDead) makeDead(state, row);
  else if (restart !== undefined) debounceJob(state, row, startMs, undefined);
  return written;
}

function jobOf({ crashes, reasons, failedAtMs, steps, stop, cause, canEnd }: Original): Job {
  return {
    ...noJob,
    rules: canEnd ? { ...noJob.rules, canEnd: true } : noJob.rules,
    failures: { crashes, reasons, lastMs: failedAtMs, batchMax: undefined },
    steps: steps.map(copyOfStep),
    ending:
      stop === undefined ? undefined : { cause: cause ?? 'stopped', reason: stop, hasBegun: false },
  };
}
