/** Cancels, deletes and retries the jobs that a client names or selects. */

import type { TupleId } from '../../../base/ids.ts';
import type {
  CancelCommand,
  ChangeJobsCommand,
  JobChange,
  JobSelection,
} from '../../../schema/gen/log.ts';
import { batches } from '../store/batches.ts';
import { noRow, type Row, stateNumbers } from '../store/rows.ts';
import {
  cancelJob,
  canRevive,
  currentJob,
  deleteTuple,
  isCancellable,
  isWaiting,
  redriveWait,
  reviveJob,
} from './job-life.ts';
import type { JobParts } from './job-parts.ts';
import { jobsWork } from './job-work.ts';

/** Cancels a job or deletes a tuple. Returns whether that has changed it. */
export function cancelOrDelete(state: JobParts, command: CancelCommand): boolean {
  const { space, tuple, reason, deletes } = command;
  const row = state.tuples.rowIn(space, tuple);
  if (row === noRow || state.tuples.rows.isExpired(row, state.timestampMs)) return false;
  return changeJob(state, row, { kind: deletes ? 'delete' : 'cancel', reason });
}

/** Returns whether it has changed the job. */
function changeJob(state: JobParts, row: Row, change: JobChange): boolean {
  if (change.kind === 'cancel' && isCancellable(currentJob(state, row))) {
    cancelJob(state, row, change.reason);
    // A tuple that was handed over is cancelled only in case it returns.
    return state.tuples.rows.isFree(row) || state.tuples.rows.isPresent(row);
  }
  if (change.kind === 'delete' && state.tuples.rows.isPresent(row))
    deleteTuple(state, row, change.reason);
  else if (change.kind === 'retry' && canRevive(state, row)) reviveJob(state, row, change.retryMs);
  else if (change.kind === 'retry' && isWaiting(state, row)) redriveWait(state, row);
  else return false;
  return true;
}

/** Whether a tuple exists, and has the space and one of the states of a selection. */
export function isSelectable(state: JobParts, row: Row, selection: JobSelection): boolean {
  const { rows } = state.tuples;
  if (row === noRow || rows.space(row) !== selection.space) return false;
  const hasState = (selection.states & (1 << stateNumbers[rows.state(row)])) !== 0;
  return hasState && !rows.isExpired(row, state.timestampMs);
}

/** The first of these jobs that one command can compare with each alternative, and change. At least one. */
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
 * B1: cancels, deletes or retries jobs. Checks the work and the match of each job again, because it can have changed
 * meanwhile. `unreached` has the jobs that do not fit into this command, or that an intent may lock.
 */
export function changeJobs(
  state: JobParts,
  command: ChangeJobsCommand,
): { tuples: TupleId[]; unreached: TupleId[]; count: number } {
  const { selection, change } = command;
  const batch = firstJobs(state, command.tuples, selection);
  const unreached = command.tuples.slice(batch.length);
  let count = 0;
  const tuples = batch.filter((id) => {
    const row = state.tuples.rowOf(id);
    if (state.intents.protectorOf(row)) {
      unreached.push(id);
      return false;
    }
    if (!isSelectable(state, row, selection)) return false;
    if (!state.tuples.matches(row, selection.template)) return false;
    const hasChanged = changeJob(state, row, change);
    count += Number(hasChanged);
    // A cancelled job still matches, and the sweep must not find it again.
    return hasChanged || change.kind === 'cancel';
  });
  return { tuples, unreached, count };
}
