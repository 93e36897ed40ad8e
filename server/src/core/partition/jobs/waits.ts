/**
 * Gives waiting jobs their matches (protocol A1 to A4). The matches can be in another partition than the job.
 * That partition claims them and sends copies. The job's partition then decides whether it still waits. So a
 * match is taken exactly once, or returns unchanged to its place.
 */

import { unreachable } from '../../../base/assert.ts';
import { originOf, type PartitionId, type SpaceId } from '../../../base/ids.ts';
import type { MatchCommand, WaitEnd, WaitMessage } from '../../../schema/gen/log.ts';
import { noRow, type Row } from '../store/rows.ts';
import {
  claimJob,
  completeJob,
  deadlineOf,
  forgetTake,
  handleTimeout,
  releaseJob,
  sendWaitMessage,
  toggleUndecided,
  waitExists,
  wakeJob,
} from './job-life.ts';
import type { JobParts } from './job-parts.ts';
import { takenTupleBytes } from './steps.ts';
import { templateOf } from './wait-table.ts';

/** Applies a message that the partition `from` has sent. */
export function receiveWaitMessage(
  state: JobParts,
  from: PartitionId,
  space: SpaceId,
  message: WaitMessage,
): void {
  switch (message.kind) {
    case 'request':
      state.waits.add(message);
      return;
    case 'timeout': {
      // Without the wait, its matches are already on their way to the job.
      const wait = state.waits.get(message.job);
      if (wait !== undefined) state.waits.add({ ...wait, timedOutAtMs: state.timestampMs });
      return;
    }
    case 'matches':
    case 'unmatched': {
      // Otherwise, the end of the wait is already on its way to the sender.
      if (!waitExists(state, message.job)) return;
      const row = state.tuples.rowOf(message.job.tuple);
      // The entry that ends the job can be late. A job whose lease is over would lose the matches.
      const endMs = Math.min(state.tuples.rows.leaseEndMs(row), deadlineOf(state, row));
      if (endMs <= state.timestampMs) handleTimeout(state, row);
      else if (message.kind === 'unmatched') toggleUndecided(state, row, message.partitions);
      else {
        // Copy the tuples, because the memory of the entry is reused.
        const tuples = message.tuples.map((tuple) => tuple.slice());
        wakeJob(state, row, message.from ?? from, tuples);
      }
      return;
    }
    case 'end':
      endMatches(state, space, message);
      return;
    default:
      unreachable(message);
  }
}

/** Whether a wait can take a tuple that matches it. Only workers get jobs that are ending or late. */
export function canBeTaken(state: JobParts, row: Row): boolean {
  const { tuples, jobs, timestampMs } = state;
  if (row === noRow || !tuples.rows.visible(row, timestampMs)) return false;
  return jobs.of(row).ending === undefined && deadlineOf(state, row) > timestampMs;
}

/** A2: claims the matches of a wait, and sends them. Returns false if the leader must search again. */
export function sendMatches(state: JobParts, { job, tuples: ids }: MatchCommand): boolean {
  const { tuples, waits } = state;
  const wait = waits.get(job);
  const rows = ids.map((id) => tuples.rowOf(id));
  if (wait === undefined || !rows.every((row) => canBeTaken(state, row))) return false;
  const bytes = rows.reduce((sum, row) => sum + takenTupleBytes + tuples.rows.size(row), 0);
  // One entry must end all matches, including their own steps, and it cannot be rejected.
  const stepBytes = rows.reduce((sum, row) => sum + state.jobs.stepBytesOf(row), 0);
  const fits = bytes <= wait.bytesMax && stepBytes <= state.limits.entryWorkMax;
  const sent = fits ? rows : [];
  const template = templateOf(wait);
  if (!sent.every((row) => tuples.matches(row, template))) return false;
  waits.delete(job);
  const options = { timeoutMs: undefined, failuresMax: 0, detached: true, anchor: job };
  for (const row of sent) claimJob(state, row, { session: 0, sequence: 0 }, options);
  const copies = sent.map((row) => tuples.kept(row).bytes);
  sendWaitMessage(state, originOf(job), wait.space, {
    kind: 'matches',
    job,
    tuples: copies,
  });
  return true;
}

/** A3: forgets a wait, and removes or returns the matches that it has here. */
function endMatches(state: JobParts, space: SpaceId, end: WaitEnd): void {
  const { rows } = state.tuples;
  const { job, takenFrom = end.hasTaken ? state.partition : undefined } = end;
  state.waits.delete(job);
  // A client can let a claim of another space join any tuple.
  const matches = [...state.jobs.joinedTo(job)].filter((row) => rows.space(row) === space);
  for (const row of matches.sort((a, b) => rows.counter(a) - rows.counter(b))) {
    forgetTake(state, row);
    const claimedIn = originOf({ tuple: state.tuples.idOf(row), revision: rows.revision(row) });
    if (claimedIn === takenFrom) completeJob(state, row);
    else releaseJob(state, row);
  }
}
