/**
 * Writes, removes and returns single tuples, and decides when they are ready, delayed, queued or
 * dead (dead letters), for example after a failed claim, and which reasons of failures they keep.
 * Keeps events, jobs and ordered groups consistent with the tuples.
 */
import { crashReason } from '@tuplet/proto';
import {
  idIn,
  type LogIndex,
  type Slot,
  type SpaceId,
  type TimestampMs,
  type TupleId,
} from '../../base/ids.ts';
import type { FailClaim, HandCommand, NewTuple } from '../../schema/gen/log.ts';
import type { TupleState, WrittenTuple } from '../../schema/gen/results.ts';
import { featureLevels } from '../../schema/levels.ts';
import { dueAt, reasonFor } from './events/event-codec.ts';
import { crashLimitOf, failedOf, noClaim, unclaimed, withFailure } from './jobs.ts';
import type { PartitionState } from './partition-state.ts';
import { failuresCounted, noRow, type Row } from './tuples/rows.ts';

/** How many reasons for failures a tuple keeps. Older ones are dropped. */
export const reasonsMax = 5;

/** The latest time that a column can store. No real clock reaches it. */
export const timeMsMax: number = 2 ** 48 - 1;
const never = Number.POSITIVE_INFINITY;

/** The timestamp plus a duration. Infinity without a duration. */
export function endOf(timestampMs: TimestampMs, durationMs: number | undefined): number {
  return durationMs === undefined ? never : Math.min(timestampMs + durationMs, timeMsMax);
}

/** Converts a time for a result. Infinity becomes undefined. */
export function finite(timeMs: number): TimestampMs | undefined {
  return timeMs === never ? undefined : (timeMs as TimestampMs);
}

/** The fields of a new tuple. The object is reused for every write, because `add` copies it. */
const newColumns = {
  counter: 0,
  revision: 0 as LogIndex,
  writtenAtMs: 0 as TimestampMs,
  space: 0 as SpaceId,
  slot: 0 as Slot,
  state: 'ready' as TupleState,
  deliveries: 0,
  failures: 0,
  leaseEndMs: never,
  dueMs: never,
  group: 0,
  originalId: 0,
};

/** Writes a tuple. It is queued if its group is busy or its limit reached, otherwise delayed or ready. */
export function writeTuple(state: PartitionState, space: SpaceId, tuple: NewTuple): WrittenTuple {
  const { appliedIndex: revision, timestampMs, groups, takeLimits } = state;
  const leaseEndMs = endOf(timestampMs, tuple.leaseMs);
  const group = tuple.group ?? 0;
  const limitGroup = takeLimits.groupOf(space, tuple.bytes);
  state.tupleCounter += 1;
  newColumns.counter = state.tupleCounter;
  newColumns.revision = revision;
  newColumns.writtenAtMs = tuple.original?.writtenAtMs ?? timestampMs;
  newColumns.originalId = tuple.original?.id ?? 0;
  newColumns.space = space;
  newColumns.slot = tuple.slot;
  newColumns.leaseEndMs = leaseEndMs;
  newColumns.dueMs = endOf(timestampMs, tuple.delayMs);
  newColumns.group = group || limitGroup;
  if (group > 0 && groups.isBusy(group)) newColumns.state = 'queued';
  else if (newColumns.dueMs < never) newColumns.state = 'delayed';
  else newColumns.state = takeLimits.admits(limitGroup, false) ? 'ready' : 'queued';
  const row = state.tuples.add(newColumns, tuple.bytes);
  if (group > 0) groups.join(row);
  const { original } = tuple;
  if (original) state.tuples.rows.setReturns(row, original.deliveries, original.failures);
  if (tuple.trace !== undefined && state.jobs.hasRoomForTrace)
    state.jobs.set(row, { ...noClaim, trace: tuple.trace });
  const hasDue = newColumns.state === 'delayed';
  state.eventLog.add('written', state, row, hasDue ? dueAt(newColumns.dueMs) : undefined);
  const id = idIn(state.partition, state.tupleCounter) as TupleId;
  return { id, revision, leaseEndMs: finite(leaseEndMs) };
}

/** Removes a tuple permanently. The next tuple of its group can then be taken. */
export function removeTuple(state: PartitionState, row: Row): void {
  const isMember = state.tuples.rows.group(row) > 0 && state.tuples.rows.state(row) !== 'dead';
  const next = isMember ? state.groups.leave(row) : noRow;
  state.jobs.delete(row);
  state.tuples.remove(row);
  if (next !== noRow) becomeReady(state, next);
}

/** Makes a delayed or queued tuple ready, unless its own delay has not ended yet. */
export function becomeReady(state: PartitionState, row: Row): void {
  const { tuples, timestampMs } = state;
  const dueMs = tuples.rows.dueMs(row);
  if (dueMs < never && dueMs > timestampMs) {
    tuples.setState(row, 'delayed', dueMs);
    return;
  }
  if (makeReady(state, row)) state.eventLog.add('ready', state, row);
}

/** Makes a tuple ready, or queues it if its take limit is reached. Returns whether it is ready. */
function makeReady({ tuples, takeLimits, timestampMs }: PartitionState, row: Row): boolean {
  const { rows } = tuples;
  const isReady = takeLimits.admits(rows.limitGroup(row), rows.isHeld(row));
  if (isReady) tuples.setState(row, 'ready', timestampMs);
  else tuples.setState(row, 'queued');
  return isReady;
}

/**
 * Makes queued tuples ready, as far as their take limits allow. Call it at the end of each entry. If
 * there are too many, or if a tuple only waits for time to pass, it gets a deadline, and an EXPIRE
 * entry continues.
 */
export function admitQueued(state: PartitionState): void {
  const { tuples, takeLimits, timestampMs, limits } = state;
  let tuplesLeft = limits.batchTuplesMax;
  let bytesLeft = limits.batchBytesMax;
  for (const group of takeLimits.takeChanged()) {
    let row = takeLimits.firstOf(group);
    while (row !== noRow && tuplesLeft > 0 && bytesLeft > 0 && takeLimits.hasRoom(group)) {
      tuplesLeft -= 1;
      bytesLeft -= tuples.rows.size(row);
      tuples.setState(row, 'ready', timestampMs);
      state.eventLog.add('ready', state, row);
      row = takeLimits.firstOf(group);
    }
    if (row === noRow) continue;
    const nextMs = takeLimits.hasRoom(group) ? timestampMs : takeLimits.nextRoomMs(group);
    if (tuples.rows.dueMs(row) !== nextMs) tuples.setState(row, 'queued', nextMs);
  }
  takeLimits.settled();
}

/**
 * Semantics 7.9: makes the queued tuples of a hand-over ready, each in the place of a ready one that
 * shares its take limit. Returns false, and changes nothing, if one of them cannot.
 */
export function admitPreferred(
  state: PartitionState,
  { tuples: handed, requeued }: HandCommand,
): boolean {
  const { tuples, timestampMs } = state;
  const { rows } = tuples;
  const queued = handed
    .map((id) => tuples.rowOf(id))
    .filter((row) => row !== noRow && rows.state(row) === 'queued');
  const ready = (requeued?.tuples ?? []).map((id) => tuples.rowOf(id));
  const canSwap = (row: Row, at: number): boolean => {
    const other = queued[at] ?? noRow;
    if (row === noRow || other === noRow || !rows.visible(row, timestampMs)) return false;
    if (rows.leaseEndMs(other) <= timestampMs || handed.includes(tuples.idOf(row))) return false;
    return rows.limitGroup(row) > 0 && rows.limitGroup(row) === rows.limitGroup(other);
  };
  if (queued.length !== ready.length || !ready.every(canSwap)) return false;
  for (const row of ready) {
    tuples.setState(row, 'queued');
    // Reads no longer find the tuple, so views must learn of it.
    if (state.level >= featureLevels.requeuedEvent) state.eventLog.add('returned', state, row);
  }
  for (const row of queued) tuples.setState(row, 'ready', timestampMs);
  return true;
}

/**
 * Returns tuples to the space whose clients have not confirmed them, or whose claims ended with a
 * session. This entry returns a limited number, and GIVE-BACK entries return the rest.
 */
export function returnTuples(state: PartitionState, held: readonly (readonly Row[])[]): void {
  if (held.every((rows) => rows.length === 0)) return;
  for (const rows of held) state.returns.add(rows);
  giveBack(state);
}

/** Returns waiting tuples to the space, as many as one entry can. */
export function giveBack(state: PartitionState): void {
  const { tuples, jobs, groups, returns, appliedIndex } = state;
  // If a tuple dies or expires, the history copies its steps, and the next one of its group has an event.
  const sizeOf = (row: Row): number =>
    tuples.rows.size(row) +
    (state.level < featureLevels.spaceBudgets ? 0 : jobs.stepBytesOf(row) + groups.nextBytes(row));
  const next = (): Row => returns.next(appliedIndex, sizeOf);
  for (let row = next(); row !== noRow; row = next()) {
    if (jobs.get(row)?.isLost === true)
      failTuple(state, row, { reason: crashReason, isCrash: true });
    else releaseTuple(state, row, 0);
  }
}

/**
 * Returns a tuple that a client or worker had to its old place, after a pause if `retryMs` is not
 * 0.
 */
export function releaseTuple(state: PartitionState, row: Row, retryMs: number): void {
  if (removeIfOver(state, row)) return;
  state.tuples.rows.countReturn(row, false);
  endClaim(state, row);
  retry(state, row, retryMs);
  state.eventLog.add('returned', state, row);
}

/** How a claim has failed. Without `retryMs`, the tuple has no delay. */
type Failure = Pick<FailClaim, 'reason'> &
  Partial<FailClaim> & {
    /** Whether the worker has lost the claim, instead of reporting an error. */
    readonly isCrash?: boolean;
  };

/** Like `releaseTuple`, but counts a failure. After too many failures the tuple is dead. */
export function failTuple(
  state: PartitionState,
  row: Row,
  { reason, retryMs = 0, isFinal = false, isCrash = false }: Failure,
): void {
  const { tuples, jobs, groups } = state;
  const job = jobs.get(row) ?? noClaim;
  if (removeIfOver(state, row)) return;
  tuples.rows.countReturn(row, true);
  const failures = tuples.rows.failures(row);
  const crashes = Math.min(job.crashes + (isCrash ? 1 : 0), failures);
  const reasons = [...job.reasons, reason].slice(-reasonsMax);
  const attempts = withFailure(job, state.timestampMs, reason);
  jobs.set(row, { ...unclaimed(job), crashes, reasons, failedAtMs: state.timestampMs, attempts });
  const count = isCrash ? crashes : failures - crashes;
  const countMax = isCrash ? crashLimitOf(job) : job.failuresMax;
  const hasRetry = countMax === 0 || (count < countMax && failures < failuresCounted);
  const more = reasonFor(reason);
  if (hasRetry && !isFinal) {
    retry(state, row, retryMs);
    state.eventLog.add('failed', state, row, more);
    return;
  }
  const next = tuples.rows.group(row) > 0 ? groups.leave(row) : noRow;
  // A late request by its last worker must not revive the tuple.
  tuples.rows.setRevision(row, state.appliedIndex);
  tuples.setState(row, 'dead');
  state.eventLog.add('dead', state, row, more);
  state.finished.add(row, 'dead', reason);
  if (next !== noRow) becomeReady(state, next);
}

/** Ends the claim of a tuple, but keeps what is known of its failures and steps. */
export function endClaim(state: PartitionState, row: Row): void {
  const job = state.jobs.get(row);
  if (job !== undefined)
    state.jobs.set(row, { ...unclaimed(job), attempts: failedOf(job.attempts) });
}

function retry(state: PartitionState, row: Row, retryMs: number): void {
  // A late request by its last worker must change nothing.
  state.tuples.rows.setRevision(row, state.appliedIndex);
  // A job that was stopped during its claim must not wait for its end.
  if (retryMs === 0 || state.jobs.get(row)?.stop?.isEnding === false) makeReady(state, row);
  else state.tuples.setState(row, 'delayed', endOf(state.timestampMs, retryMs));
}

/** When a tuple returns to the space, removes it if it has expired or the space was dropped. */
function removeIfOver(state: PartitionState, row: Row): boolean {
  const { rows } = state.tuples;
  const isOver = rows.leaseEndMs(row) <= state.timestampMs;
  if (!isOver && !state.dropped.has(rows.space(row))) return false;
  state.eventLog.add(isOver ? 'expired' : 'cancelled', state, row);
  if (isOver) state.finished.add(row, 'expired');
  removeTuple(state, row);
  return true;
}
