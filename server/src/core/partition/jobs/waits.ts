/**
 * Gives waiting jobs their matches (protocol A1 to A4). The matches can be in another partition than the job.
 * That partition locks them with an intent, and sends copies. The job's partition then decides whether it still waits. So a
 * match is taken exactly once, or returns unchanged to its place.
 */

import { unreachable } from '../../../base/assert.ts';
import { originOf, type PartitionId } from '../../../base/ids.ts';
import type { MatchCommand, WaitEnd, WaitMessage, WaitRequest } from '../../../schema/gen/log.ts';
import { noRow, type Row } from '../store/rows.ts';
import { resolve } from './effects.ts';
import {
  deadlineOf,
  failWait,
  handleTimeout,
  redriveWait,
  sendWaitMessage,
  toggleUndecided,
  waitExists,
  wakeJob,
} from './job-life.ts';
import type { JobParts } from './job-parts.ts';
import { takenTupleBytes } from './steps.ts';
import { templateOf } from './wait-table.ts';

/** Applies a message that the partition `from` has sent. */
export function receiveWaitMessage(state: JobParts, from: PartitionId, message: WaitMessage): void {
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
      else if (message.kind === 'unmatched' && message.mismatch)
        failWait(state, row, message.mismatch);
      else if (message.kind === 'unmatched' && message.isSpread) redriveWait(state, row);
      else if (message.kind === 'unmatched') toggleUndecided(state, row, message.partitions);
      else {
        // Copy the tuples, because the memory of the entry is reused.
        const tuples = message.tuples.map((tuple) => tuple.slice());
        wakeJob(state, row, message.from ?? from, tuples);
      }
      return;
    }
    case 'end':
      endMatches(state, message);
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

/** A2: locks the matches of a wait, and sends them. Returns false if the leader must search again. */
export function sendMatches(state: JobParts, { job, tuples: ids }: MatchCommand): boolean {
  const { tuples, waits } = state;
  const wait = waits.get(job);
  const rows = ids.map((id) => tuples.rowOf(id));
  if (wait === undefined || !rows.every((row) => canBeTaken(state, row))) return false;
  if (rows.some((row) => state.intents.protectorOf(row))) return false;
  const bytes = rows.reduce((sum, row) => sum + takenTupleBytes + tuples.rows.size(row), 0);
  // One entry must end all matches, including their own steps, and it cannot be rejected.
  const stepBytes = rows.reduce((sum, row) => sum + state.jobs.stepBytesOf(row), 0);
  const fits = bytes <= wait.bytesMax && stepBytes <= state.limits.entryWorkMax;
  const sent = fits ? rows : [];
  const template = templateOf(wait);
  if (!sent.every((row) => tuples.matches(row, template))) return false;
  waits.delete(job);
  for (const row of sent) state.definitions.countTake(row);
  const effects = sent.map(
    (row) =>
      ({ kind: 'remove', tuple: tuples.idOf(row), contents: undefined, isTaken: true }) as const,
  );
  const noLocks = { changedKeys: [], readTuples: [], readKeys: [], templates: [] };
  state.intents.add({
    attempt: undefined,
    wait: job,
    age: 0,
    space: wait.space,
    effects,
    ...noLocks,
  });
  const copies = sent.map((row) => tuples.kept(row).bytes);
  const message = { kind: 'matches', job, tuples: copies } as const;
  sendWaitMessage(state, originOf(job), wait.space, message, wait.layout);
  return true;
}

/** M4: tells a job to begin its wait again, because a partition that it has asked has merged. */
export function wakeWait(state: JobParts, { job, space, layout }: WaitRequest): void {
  const message = { kind: 'unmatched', job, partitions: [], isSpread: true } as const;
  sendWaitMessage(state, originOf(job), space, message, layout);
}

/** A3: forgets a wait, and removes or unlocks the matches that it has here. */
function endMatches(state: JobParts, { job, hasTaken, takenFrom }: WaitEnd): void {
  state.waits.delete(job);
  resolve(state, job, hasTaken || takenFrom === state.partition);
}
