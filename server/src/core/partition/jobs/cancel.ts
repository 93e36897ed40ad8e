/** Cancels, stops and retries the jobs that a client names or selects. */

import type { TupleId } from '../../../base/ids.ts';
import type { CancelCommand, ChangeJobsCommand, JobSelection } from '../../../schema/gen/log.ts';
import { batches } from '../store/batches.ts';
import type { Row } from '../store/rows.ts';
import { noRow, stateNumbers } from '../store/rows.ts';
import { cancelJob, canRevive, isWaiting, redriveWait, reviveJob, stopJob } from './job-life.ts';
import type { JobParts } from './job-parts.ts';
import { jobsWork } from './job-work.ts';

/**
 * Removes a tuple, unless a client has taken it. A claimed tuple needs a reason.
 * Or stops its job. Returns whether it has done so.
 */
export function cancelOrStop(state: JobParts, command: CancelCommand): boolean {
  const row = state.tuples.rowIn(command.space, command.tuple);
  const { rows } = state.tuples;
  // A claimed job outlasts its lease, and could still write its results.
  const exists = row !== noRow && (rows.isClaimed(row) || rows.leaseEndMs(row) > state.timestampMs);
  if (command.stop !== undefined) {
    if (exists) stopJob(state, row, command.stop);
    return exists;
  }
  const found =
    exists && rows.isPresent(row) && (command.reason !== undefined || !rows.isClaimed(row));
  if (found) cancelJob(state, row, command.reason ?? '');
  return found;
}

/** Whether a tuple exists, and has the space and one of the states of a selection. */
export function isSelectable(state: JobParts, row: Row, selection: JobSelection): boolean {
  const { rows } = state.tuples;
  if (row === noRow || rows.space(row) !== selection.space) return false;
  const hasState = (selection.states & (1 << stateNumbers[rows.state(row)])) !== 0;
  return hasState && (rows.isHeld(row) || rows.leaseEndMs(row) > state.timestampMs);
}

/** The first of these jobs that one entry can compare with each alternative, and change. At least one. */
export function firstJobs(
  state: JobParts,
  ids: readonly TupleId[],
  { template }: JobSelection,
): TupleId[] {
  const passes = 1 + template.passes;
  const [batch = []] = batches(state.limits, ids, (id) => passes * jobsWork(state, [id]));
  return batch;
}

/**
 * B1: cancels, stops or retries jobs. Checks the work and the match of each job again, because it can have changed
 * meanwhile. `unreached` has the jobs that do not fit into this entry, or that an intent may lock.
 */
export function changeJobs(
  state: JobParts,
  command: ChangeJobsCommand,
): { tuples: TupleId[]; unreached: TupleId[]; count: number } {
  const { selection, change } = command;
  const batch = firstJobs(state, command.tuples, selection);
  const unreached = command.tuples.slice(batch.length);
  // A sweep can begin again, and must not count its own stops twice.
  let repeated = 0;
  const tuples = batch.filter((id) => {
    const row = state.tuples.rowOf(id);
    if (state.intents.protectorOf(row)) {
      unreached.push(id);
      return false;
    }
    if (!isSelectable(state, row, selection)) return false;
    if (!state.tuples.matches(row, selection.template)) return false;
    if (change.kind === 'stop' && state.jobs.of(row).ending?.cause === 'stopped') repeated += 1;
    if (change.kind === 'stop') stopJob(state, row, change.reason);
    else if (change.kind === 'retry' && canRevive(state, row))
      reviveJob(state, row, change.retryMs);
    else if (change.kind === 'retry' && isWaiting(state, row)) redriveWait(state, row);
    else if (change.kind === 'cancel' && state.tuples.rows.isPresent(row))
      cancelJob(state, row, change.reason);
    else return false;
    return true;
  });
  return { tuples, unreached, count: tuples.length - repeated };
}
