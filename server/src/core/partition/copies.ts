/**
 * Writes the copy of a tuple from another space, with its lease, delay, failures, steps and stop
 * (semantics 3.38). Import and mirror both use this.
 */

import type { SpaceId } from '../../base/ids.ts';
import type { NewTuple, Original } from '../../schema/gen/log.ts';
import type { WrittenTuple } from '../../schema/gen/results.ts';
import { upsert } from './definitions/keyed-changes.ts';
import { finite } from './jobs/described.ts';
import { type Job, noJob } from './jobs/job.ts';
import { becomeReady, endWait, makeDead } from './jobs/job-life.ts';
import { withoutOldSteps } from './jobs/old-steps.ts';
import type { PartitionState } from './partition-state.ts';
import { staysInPlace } from './replace.ts';
import { noRow, type Row } from './tuples/rows.ts';

const never = Number.POSITIVE_INFINITY;

/** An earlier copy keeps its id, and so its place among the other tuples. */
export function writeCopy(
  state: PartitionState,
  space: SpaceId,
  tuple: NewTuple,
  original: Original,
): WrittenTuple {
  const { tuples, jobs, timestampMs, appliedIndex: revision } = state;
  const { leaseEndMs = never, deliveries, failures } = original;
  // For a tuple that waits for a take limit, the time is not its own: it says when the limit has room.
  const hasOwnDelay = !original.isQueued || tuple.group !== undefined;
  const delayMs = hasOwnDelay ? Math.max(0, (original.dueMs ?? 0) - timestampMs) : 0;
  let row = earlierCopy(state, space, tuple);
  if (row === noRow) {
    const leaseMs = leaseEndMs === never ? undefined : leaseEndMs - timestampMs;
    const timed = { ...tuple, leaseMs, delayMs: delayMs || undefined };
    row = tuples.rowOf(upsert(state, space, timed, original.writtenAtMs).id);
  } else {
    endWait(state, row);
    const old = tuples.kept(row);
    tuples.replace(row, { revision, bytes: tuple.bytes, leaseEndMs });
    tuples.rows.setReturns(row, deliveries, failures);
    state.eventLog.add('replaced', state, row, old);
  }
  const job = { ...jobOf(original), origin: jobs.of(row).origin, newer: jobs.of(row).newer };
  jobs.set(row, withoutOldSteps(job));
  if (original.isDead) {
    if (tuples.rows.state(row) !== 'dead') makeDead(state, row);
  } else {
    makeAlive(state, row, delayMs === 0 ? never : timestampMs + delayMs);
    if (!original.isQueued && deliveries > 0) makeFirst(state, row);
  }
  return { id: tuples.idOf(row), revision, leaseEndMs: finite(leaseEndMs) };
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

/** The row of the copy that a tuple can replace, or `noRow`. */
function earlierCopy(state: PartitionState, space: SpaceId, tuple: NewTuple): Row {
  const { rows } = state.tuples;
  const row = tuple.replaces === undefined ? noRow : state.tuples.rowOf(tuple.replaces);
  if (row === noRow || rows.space(row) !== space || rows.isHeld(row)) return noRow;
  return staysInPlace(state, row, tuple) ? row : noRow;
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

/** The ordered groups and take limits of this space decide whether the copy is queued. */
function makeAlive(state: PartitionState, row: Row, dueMs: number): void {
  const { tuples, groups } = state;
  const from = tuples.rows.state(row);
  const group = tuples.rows.group(row);
  const isBehind = group > 0 && (from === 'dead' ? groups.isBusy(group) : from === 'queued');
  if (from === 'dead' && group > 0) groups.join(row);
  if (isBehind) tuples.setState(row, 'queued', dueMs);
  else if (dueMs < never) holdBack(state, row, 'delayed', dueMs);
  else if (from === 'dead' || from === 'delayed') {
    tuples.setState(row, 'delayed', state.timestampMs);
    becomeReady(state, row);
  }
}
