/**
 * Writes the copy of a tuple for an import, with its lease, delay, failures, steps and stop
 * (semantics 3.38).
 */

import type { SpaceId } from '../../../base/ids.ts';
import type { NewTuple, Original } from '../../../schema/gen/log.ts';
import type { WrittenTuple } from '../../../schema/gen/results.ts';
import { type Job, noJob } from '../jobs/job.ts';
import { endDelay, makeDead } from '../jobs/job-life.ts';
import type { GridParts } from './definitions.ts';
import { upsert } from './put.ts';

const never = Number.POSITIVE_INFINITY;

export function writeCopy(
  state: GridParts,
  space: SpaceId,
  tuple: NewTuple,
  original: Original,
): WrittenTuple {
  const { tuples, jobs, timestampMs } = state;
  const { leaseEndMs = never, dueMs = 0 } = original;
  const delayMs = Math.max(0, dueMs - timestampMs);
  const leaseMs = leaseEndMs === never ? undefined : leaseEndMs - timestampMs;
  const timed = { ...tuple, leaseMs, delayMs: delayMs || undefined };
  const written = upsert(state, space, timed, original.writtenAtMs);
  const row = tuples.rowOf(written.id);
  jobs.set(row, { ...jobOf(original), origin: jobs.of(row).origin });
  if (original.isDead) makeDead(state, row);
  // A job that is ending does not wait for an older version with its key.
  else if (delayMs === 0 && tuples.rows.state(row) === 'delayed') endDelay(state, row);
  return written;
}

function jobOf({ crashes, reasons, failedAtMs, steps, stop, cause, canEnd }: Original): Job {
  return {
    ...noJob,
    rules: canEnd ? { ...noJob.rules, canEnd: true } : noJob.rules,
    failures: { crashes, reasons, lastMs: failedAtMs, batchMax: undefined },
    // Copy the bytes, because the memory of the entry is reused.
    steps: steps.map(({ result, tuples, ...step }) => ({
      ...step,
      result: result?.slice(),
      ...(tuples && { tuples: tuples.map((tuple) => tuple.slice()) }),
    })),
    ending:
      stop === undefined ? undefined : { cause: cause ?? 'stopped', reason: stop, hasBegun: false },
  };
}
