/**
 * Applies each kind of log entry to the state (protocol E1 to E5). Every replica makes every check
 * here (L3). The leader's earlier checks only save work. Checks come first, so an entry takes
 * effect completely or not at all. There is one exception: every entry of a session raises its
 * low watermark.
 */

import { assert, present } from '../../base/assert.ts';
import { idIn, type Sequence, type SessionId, type SpaceId } from '../../base/ids.ts';
import type {
  CancelCommand,
  ChangeJobsCommand,
  ClaimOptions,
  DropSpaceCommand,
  EndCommand,
  ExpireCommand,
  HandCommand,
  JobSelection,
  KeyedCommand,
  Operation,
  ReaderCommand,
  ReceiptCommand,
  RenewCommand,
  ReplaceCommand,
  SessionOperation,
  SettleCommand,
  UnchangedCommand,
  WriteCommand,
} from '../../schema/gen/log.ts';
import type { Result, StoredTuple, WrittenTuple } from '../../schema/gen/results.ts';
import { writeCopy } from './copies.ts';
import { changeByKey, writeBlocker } from './definitions/keyed-changes.ts';
import { writeVersion } from './jobs/debounce.ts';
import { finite, handedTuple } from './jobs/described.ts';
import {
  admitsTake,
  cancelJob,
  canRevive,
  claimJob,
  confirmTake,
  endOf,
  forgetTake,
  handleTimeout,
  handTuple,
  loseClaims,
  returnTuples,
  reviveJob,
  stopJob,
  unclaim,
  writeTuple,
} from './jobs/job-life.ts';
import { settle, stepsRejection, tooMuchJoined } from './jobs/settle.ts';
import type { OperationOutcome, Outcome } from './outcome.ts';
import type { PartitionState } from './partition-state.ts';
import { newContents } from './replace.ts';
import { type ChangeResult, handedBytes, resultBytes } from './sessions.ts';
import { forward } from './splits/forward.ts';
import { noRow, type Row, stateNumbers } from './tuples/rows.ts';
import { newMatches } from './write-if-absent.ts';

const noRows: readonly Row[] = [];

/** E2 `WRITE`. */
export function applyWrite(state: PartitionState, command: WriteCommand): Outcome {
  const { operation, space } = command;
  const early = begin(state, operation);
  if (early !== undefined) return early;
  if (state.dropped.has(space)) return { kind: 'miss' };
  if (command.absence !== undefined) {
    const found = newMatches(state, space, command.absence, 1);
    if (found === undefined) return { kind: 'miss' };
    if (found.length > 0)
      return finish(state, command, { kind: 'unchanged', rejection: undefined });
  }
  const blocker = writeBlocker(state, space, command.tuples, command.debounce?.others.template);
  if (blocker !== undefined && 'busy' in blocker) return { kind: 'miss', ...blocker };
  if (blocker !== undefined)
    return finish(state, command, { kind: 'unchanged', rejection: blocker });
  const tuples: WrittenTuple[] = [];
  for (const tuple of command.tuples) {
    let written: ReturnType<typeof writeVersion>;
    if (command.debounce && tuples.length === 0)
      written = writeVersion(state, space, tuple, command.debounce);
    else if (tuple.original) written = writeCopy(state, space, tuple, tuple.original);
    else written = writeTuple(state, space, tuple);
    // Only the first tuple replaces others, so nothing has changed.
    if (written === undefined) return { kind: 'miss' };
    if ('reason' in written)
      return finish(state, command, { kind: 'unchanged', rejection: written });
    tuples.push(written);
  }
  const outcome = finish(state, command, { kind: 'written', tuples });
  if (command.handOvers.length === 0) return outcome;
  // Each hand-over is checked separately, like an E1 entry. If it is rejected, its tuple stays ready.
  const handOvers = command.handOvers.map(({ tuple, to, claim: options }): OperationOutcome => {
    const { id } = present(tuples[tuple], 'a hand-over must name a tuple of its write');
    const rows = [state.tuples.rowOf(id)];
    return begin(state, to) ?? { kind: 'result', result: handOver(state, to, rows, options) };
  });
  return { ...outcome, handOvers };
}

/** K2: puts or deletes the tuple with a unique key. */
export function applyKeyed(state: PartitionState, { operation, change }: KeyedCommand): Outcome {
  const early = begin(state, operation);
  if (early !== undefined) return early;
  if (state.dropped.has(change.space)) return { kind: 'miss' };
  const result = changeByKey(state, change);
  if ('busy' in result) return { kind: 'miss', ...result };
  return finish(state, { operation, space: change.space }, result);
}

/** E1 `ACCEPT`, E1 `HAND`: hands over all tuples or none. */
export function applyHand(state: PartitionState, command: HandCommand): Outcome {
  const { operation } = command;
  const early = begin(state, operation);
  if (early !== undefined) return early;
  assert(command.tuples.length > 0, 'a hand-over must name a tuple');
  const rows: Row[] = [];
  for (const id of command.tuples) {
    const row = state.tuples.rowOf(id);
    if (row === noRow || !state.tuples.rows.visible(row, state.timestampMs))
      return { kind: 'miss' };
    rows.push(row);
  }
  if (tooMuchJoined(state, command.claim)) return { kind: 'miss' };
  if (!admitsTake(state, rows, command.claim)) return { kind: 'miss' };
  const result = handOver(state, operation, rows, command.claim);
  return { kind: 'result', result };
}

/**
 * E3 `RECEIPT`. Applies the receipts before it raises the low watermark. Otherwise a message that
 * confirms a tuple and also closes its operation would return the tuple to the space.
 */
export function applyReceipt(state: PartitionState, command: ReceiptCommand): Outcome {
  const { tuples, sessions } = state;
  for (const { sequence, tuple } of command.receipts) {
    const row = tuples.rowOf(tuple);
    if (row === noRow) continue;
    const bytes = handedBytes(tuples.rows.size(row));
    if (!sessions.receive(command.session, sequence, row, bytes)) continue;
    confirmTake(state, row);
  }
  for (const sequence of command.returned)
    returnUnreceived(state, [sessions.recall(command.session, sequence)]);
  raiseLowWatermark(state, command.session, command.lowWatermark);
  return { kind: 'received' };
}

/** Replaces or increments a tuple. See `newContents`. */
export function applyReplace(state: PartitionState, command: ReplaceCommand): Outcome {
  const { operation, change } = command;
  const early = begin(state, operation);
  if (early !== undefined) return early;
  const { tuples, timestampMs } = state;
  const changed = { operation, space: change.space };
  const row = tuples.rowOf(command.tuple);
  const contents = newContents(state, row, change);
  if (contents === undefined) return { kind: 'miss' };
  if ('reason' in contents)
    return finish(state, changed, { kind: 'unchanged', rejection: contents });
  const { bytes, leaseMs } = contents;
  const old = tuples.kept(row);
  const isClaimed = tuples.rows.isClaimed(row);
  // The revision of a claimed tuple identifies the claim.
  const revision = isClaimed ? old.revision : state.appliedIndex;
  if (isClaimed) {
    // Count the tuple as received, so that the session's size does not depend on the new content.
    forgetTake(state, row);
    confirmTake(state, row);
  }
  const leaseEndMs =
    leaseMs === undefined ? tuples.rows.leaseEndMs(row) : endOf(timestampMs, leaseMs);
  tuples.replace(row, { revision, bytes, leaseEndMs });
  state.eventLog.add('replaced', state, row, old);
  return finish(state, changed, { kind: 'replaced', old, new: tuples.kept(row) });
}

/**
 * Removes a tuple, unless a client has taken it. A claimed tuple needs a reason, and a joined claim
 * must not end alone (J1). Or stops its job.
 */
export function applyCancel(state: PartitionState, command: CancelCommand): Outcome {
  const early = begin(state, command.operation);
  if (early !== undefined) return early;
  const row = state.tuples.rowOf(command.tuple);
  const { rows } = state.tuples;
  const exists =
    row !== noRow && rows.space(row) === command.space && rows.leaseEndMs(row) > state.timestampMs;
  if (command.stop !== undefined) {
    if (exists) stopJob(state, row, command.stop);
    return finish(state, command, { kind: 'cancelled', found: exists });
  }
  const found =
    exists && canCancel(state, row) && (command.reason !== undefined || !rows.isClaimed(row));
  if (found) cancelJob(state, row, command.reason ?? '');
  return finish(state, command, { kind: 'cancelled', found });
}

function canCancel({ tuples, jobs }: PartitionState, row: Row): boolean {
  return tuples.rows.state(row) !== 'handed' && !jobs.joined.has(row);
}

/** Whether a tuple exists, and has the space and one of the states of a selection. */
export function isSelectable(state: PartitionState, row: Row, selection: JobSelection): boolean {
  const { rows } = state.tuples;
  if (row === noRow || rows.space(row) !== selection.space) return false;
  const hasState = (selection.states & (1 << stateNumbers[rows.state(row)])) !== 0;
  return hasState && (rows.isHeld(row) || rows.leaseEndMs(row) > state.timestampMs);
}

/** B1: cancels, stops or retries jobs. Each is compared again, because it can have changed meanwhile. */
export function applyChangeJobs(state: PartitionState, command: ChangeJobsCommand): Outcome {
  const { selection, change } = command;
  const tuples = command.tuples.filter((id) => {
    const row = state.tuples.rowOf(id);
    if (!isSelectable(state, row, selection) || !state.tuples.matches(row, selection.template))
      return false;
    if (change.kind === 'stop') stopJob(state, row, change.reason);
    else if (change.kind === 'retry' && canRevive(state, row))
      reviveJob(state, row, change.retryMs);
    else if (change.kind === 'cancel' && canCancel(state, row))
      cancelJob(state, row, change.reason);
    else return false;
    return true;
  });
  return { kind: 'changed', tuples };
}

/** Renews the lease of a tuple in any state. An expired lease cannot be renewed. */
export function applyRenew(state: PartitionState, command: RenewCommand): Outcome {
  const early = begin(state, command.operation);
  if (early !== undefined) return early;
  const row = state.tuples.rowOf(command.tuple);
  const { rows } = state.tuples;
  const found =
    row !== noRow && rows.space(row) === command.space && rows.leaseEndMs(row) > state.timestampMs;
  if (found) state.tuples.renew(row, endOf(state.timestampMs, command.leaseMs));
  const leaseEndMs = found ? finite(rows.leaseEndMs(row)) : undefined;
  return finish(state, command, { kind: 'renewed', found, leaseEndMs });
}

/** E6 `SETTLE`. */
export function applySettle(state: PartitionState, command: SettleCommand): Outcome {
  const early = begin(state, command.operation);
  if (early !== undefined) return early;
  if (state.dropped.has(command.space)) return { kind: 'miss' };
  const rejection = stepsRejection(state, command.claims);
  if (rejection !== undefined) return finish(state, command, { kind: 'unchanged', rejection });
  return finish(state, command, settle(state, command));
}

/** Creates or removes a named reader, or turns its oldest events into tuples (R1). */
export function applyReader(state: PartitionState, command: ReaderCommand): Outcome {
  const { space, change } = command;
  if (state.dropped.has(space)) return { kind: 'done' };
  if (change?.kind === 'advance' && change.written !== undefined) {
    const { partition, tuples } = change.written;
    const reader = state.readers.get(space, change.name);
    if (reader?.options.id !== change.id) return { kind: 'done' };
    if (partition !== state.partition) state.outbox.add(partition, { space, tuples });
    else
      for (const tuple of forward(state, partition, { space, tuples }))
        writeTuple(state, space, tuple);
  }
  // The counter of sessions never repeats a number, not even after a restore.
  state.readers.apply(command, () => nextSession(state));
  return { kind: 'done' };
}

/** Changes nothing, but stores the answer, so that a repeated message gets the same one. */
export function applyUnchanged(state: PartitionState, command: UnchangedCommand): Outcome {
  const { operation, rejection } = command;
  const earlier = begin(state, operation);
  if (earlier !== undefined) return earlier;
  return finish(state, command, { kind: 'unchanged', rejection });
}

/**
 * E5 `EXPIRE`: removes expired tuples, makes delayed tuples ready, and ends claims that have timed
 * out. Skips all other tuples.
 */
export function applyExpire(state: PartitionState, command: ExpireCommand): Outcome {
  const { rows } = state.tuples;
  for (const id of command.tuples) {
    const row = state.tuples.rowOf(id);
    if (row !== noRow && rows.deadlineMs(row) <= state.timestampMs) handleTimeout(state, row);
  }
  state.definitions.forgetOldTakes();
  return { kind: 'done' };
}

/**
 * Drops a space: removes its tuples up to one batch, ready ones first. Later writes to the space
 * have no effect, because they were sent with an outdated map.
 *
 * Tuples that were handed over stay until their receipt, because a client has them. If they are
 * returned instead, they are removed. Claims end, because no worker can settle them any more.
 */
export function applyDropSpace(state: PartitionState, command: DropSpaceCommand): Outcome {
  const { tuples, limits } = state;
  state.dropped.add(command.space);
  state.definitions.drop(command.space);
  if (state.preparation?.space === command.space) state.preparation = undefined;
  state.readers.drop(command.space);
  state.waits.drop(command.space);
  state.finished.drop(command.space);
  let bytes = 0;
  const batch: Row[] = [];
  for (const row of droppedRows(state, command.space)) {
    bytes += tuples.rows.size(row);
    if (batch.length > 0 && bytes > limits.batchBytesMax) break;
    batch.push(row);
    if (batch.length === limits.batchTuplesMax) break;
  }
  for (const row of batch) cancelJob(state, row, undefined);
  // No stream reads the events of the space any more, and snapshots must not keep its data.
  if (droppedRows(state, command.space).next().done === true) state.eventLog.blank(command.space);
  state.eventLog.forgetCounts(command.space);
  tuples.tags.forget(command.space);
  return { kind: 'done' };
}

/** The ready tuples of a space, then all others that were not handed over. */
function* droppedRows(state: PartitionState, space: SpaceId): Generator<Row> {
  const { rows } = state.tuples;
  const list = state.tuples.list(space);
  if (list === undefined) return;
  for (let row = list.oldestReady; row !== noRow; row = list.nextReady(row)) yield row;
  for (let row = list.oldest; row !== noRow; row = rows.next(row)) {
    if (!rows.isReady(row) && rows.state(row) !== 'handed') yield row;
  }
}

/** Adds the content of a large tuple that was changed, if the tuple still has this revision. */
function withContent({ tuples }: PartitionState, result: Result | undefined): Result | undefined {
  if (result?.kind !== 'replaced' || result.new.bytes.length > 0) return result;
  const row = tuples.rowOf(result.new.id);
  if (row === noRow || tuples.rows.revision(row) !== result.new.revision) return result;
  return { ...result, new: { ...result.new, bytes: tuples.kept(row).bytes } };
}

/**
 * E4: ends a session. Returns its unconfirmed tuples to the space, and then the tuples that it has
 * claimed.
 */
export function applyEnd(state: PartitionState, { session }: EndCommand): Outcome {
  let held = state.sessions.end(session, state.timestampMs);
  if (state.jobs.count > 0) {
    const { rows } = state.tuples;
    held = held.map((taken) => taken.filter((row) => !rows.isClaimed(row)));
    held = [...held, loseClaims(state, session)];
  }
  returnTuples(state, held);
  return { kind: 'done' };
}

/**
 * Raises a session's low watermark. Returns tuples to the space that were handed over below the low
 * watermark and never confirmed.
 */
function raiseLowWatermark(
  state: PartitionState,
  session: SessionId,
  lowWatermark: Sequence,
): void {
  const held = state.sessions.raiseLowWatermark(session, lowWatermark);
  if (held.length > 0) returnUnreceived(state, held);
}

/** If such a tuple is claimed, its worker never got it, so this does not count as a failure. */
function returnUnreceived(state: PartitionState, held: readonly (readonly Row[])[]): void {
  if (state.jobs.count > 0) for (const rows of held) for (const row of rows) unclaim(state, row);
  returnTuples(state, held);
}

/**
 * Why an operation cannot take effect: its session does not admit it, or it already has a result.
 * Undefined if it can. The results of a session are kept while it is open, those of requests for a
 * limited time.
 */
export function earlierOf(
  state: PartitionState,
  operation: Operation,
): OperationOutcome | undefined {
  if (operation.kind === 'request') {
    const result = withContent(state, state.requests.get(operation));
    return result && { kind: 'result', result };
  }
  const { session, sequence } = operation;
  const admitted = state.sessions.admit(operation);
  // S1: the session's first entry in this partition is yet to come.
  if (admitted === 'unknown-session' && operation.opens === true) return undefined;
  if (admitted !== 'ok') return { kind: 'stop', why: admitted };
  const record = state.sessions.known(session)?.operations.get(sequence);
  if (record === undefined) return undefined;
  const { change, handed } = record;
  if (change !== undefined) return { kind: 'result', result: change };
  const tuples = handed.map((row) => handedTuple(state, row));
  return { kind: 'result', result: { kind: 'handed', tuples } };
}

/**
 * Begins an entry: raises the session's low watermark, and checks whether the entry can take
 * effect.
 */
function begin(
  state: PartitionState,
  operation: Operation | undefined,
): OperationOutcome | undefined {
  if (operation === undefined) return undefined;
  if (operation.kind === 'session') {
    if (operation.opens === true) state.sessions.know(operation.session);
    raiseLowWatermark(state, operation.session, operation.lowWatermark);
  }
  return earlierOf(state, operation);
}

/** Stores the result of a change and returns it. */
function finish(
  state: PartitionState,
  { operation, space }: Pick<UnchangedCommand, 'operation' | 'space'>,
  result: ChangeResult,
): OperationOutcome & { readonly kind: 'result' } {
  if (operation?.kind === 'session') {
    const hasTuples = result.kind === 'replaced';
    const atMs = hasTuples ? state.timestampMs : undefined;
    const record = { handed: noRows, change: result, bytes: resultBytes(result), space, atMs };
    state.sessions.add(operation, record);
  } else if (operation !== undefined) state.requests.add(operation, state, result);
  return { kind: 'result', result };
}

function handOver(
  state: PartitionState,
  operation: SessionOperation,
  rows: Row[],
  options: ClaimOptions | undefined,
): Result {
  const { tuples } = state;
  let bytes = 0;
  const handed: StoredTuple[] = [];
  for (const row of rows) {
    if (options === undefined) handTuple(state, row);
    else claimJob(state, row, operation, options);
    bytes += handedBytes(tuples.rows.size(row));
    handed.push(handedTuple(state, row));
  }
  state.sessions.add(operation, { handed: rows, change: undefined, bytes });
  return { kind: 'handed', tuples: handed };
}

/** The id of the next session. */
export function nextSession(state: PartitionState): SessionId {
  state.sessionCounter += 1;
  return idIn(state.partition, state.sessionCounter) as SessionId;
}
