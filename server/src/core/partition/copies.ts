/**
 * Writes the copy of a tuple for an import, with its lease, delay, failures, steps and stop
 * (semantics 3.38).
 */

import type { SpaceId } from '../../base/ids.ts';
import type { NewTuple, Original } from '../../schema/gen/log.ts';
import type { WrittenTuple } from '../../schema/gen/results.ts';
import { featureLevels } from '../../schema/levels.ts';
import { upsert } from './definitions/keyed-changes.ts';
import { type Job, noJob } from './jobs/job.ts';
import { becomeReady, makeDead } from './jobs/job-life.ts';
import { withoutOldSteps } from './jobs/old-steps.ts';
import type { PartitionState } from './partition-state.ts';
import type { Row } from './tuples/rows.ts';

const never = Number.POSITIVE_INFINITY;

export function writeCopy(
  state: PartitionState,
  space: SpaceId,
  tuple: NewTuple,
  original: Original,
): WrittenTuple {
  const { tuples, jobs, timestampMs } = state;
  const { leaseEndMs = never, deliveries } = original;
  // For a tuple that waits for a take limit, the time is not its own: it says when the limit has room.
  const hasOwnDelay = !original.isQueued || tuple.group !== undefined;
  const delayMs = hasOwnDelay ? Math.max(0, (original.dueMs ?? 0) - timestampMs) : 0;
  const leaseMs = leaseEndMs === never ? undefined : leaseEndMs - timestampMs;
  const timed = { ...tuple, leaseMs, delayMs: delayMs || undefined };
  const written = upsert(state, space, timed, original.writtenAtMs);
  const row = tuples.rowOf(written.id);
  const job = { ...jobOf(original), origin: jobs.of(row).origin };
  jobs.set(row, state.level < featureLevels.jobLife ? job : withoutOldSteps(job));
  if (original.isDead) makeDead(state, row);
  else {
    // A job that is ending does not wait for an older version with its key.
    if (delayMs === 0 && tuples.rows.state(row) === 'delayed') becomeReady(state, row);
    if (!original.isQueued && deliveries > 0) makeFirst(state, row);
  }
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

/** A job that has begun stays first in its ordered group, even if an older one was revived (semantics 7.6). */
function makeFirst(state: PartitionState, row: Row): void {
  const { tuples, groups } = state;
  const { rows } = tuples;
  if (rows.group(row) === 0 || rows.state(row) !== 'queued') return;
  const head = groups.headOf(rows.group(row));
  if (rows.isHeld(head)) return;
  groups.promote(row);
  holdBack(state, head, 'queued', rows.state(head) === 'delayed' ? rows.dueMs(head) : never);
  becomeReady(state, row);
}

/** If the tuple was ready, views must learn that reads no longer find it. */
function holdBack(state: PartitionState, row: Row, to: 'queued' | 'delayed', dueMs: number): void {
  const wasReady = state.tuples.rows.isReady(row);
  state.tuples.setState(row, to, dueMs);
  if (wasReady) state.eventLog.add('returned', state, row);
}
