/**
 * Applies each kind of command to the state (protocol E1 to E6). Checks come first, so a command takes effect
 * completely or not at all. There is one exception: every command of a session raises the session's low watermark.
 */

import { assert, InvariantError, unreachable } from '../../base/assert.ts';
import { idIn, type SessionId, type SpaceId, type TupleId } from '../../base/ids.ts';
import type {
  CancelCommand,
  ChangeJobsCommand,
  Command,
  CommitCommand,
  DropSpaceCommand,
  ExpireCommand,
  HandCommand,
  LeadCommand,
  OpenSessionCommand,
  ReaderCommand,
  Receipt,
  ReceiptCommand,
  RenewCommand,
  SettleCommand,
  StoredRejection,
  UnchangedCommand,
  WriteCommand,
} from '../../schema/gen/log.ts';
import { rejected } from '../../schema/rejections.ts';
import { addCount } from './change-counts.ts';
import { callWork } from './entry-work.ts';
import { applyDefine } from './grid/apply-definition.ts';
import { writeBlocker } from './grid/key-checks.ts';
import { resolve, writeSuccessor } from './jobs/apply-effects.ts';
import { cancelOrDelete, changeJobs } from './jobs/cancel.ts';
import {
  admitsTake,
  buryJobs,
  confirmTake,
  deleteTuple,
  endSession,
  giveBack,
  handleTimeout,
  keepOrigin,
  refuseMisfit,
  reorderWaits,
  waitAgain,
  waitExists,
  wakeJob,
} from './jobs/job-life.ts';
import { jobWork } from './jobs/job-work.ts';
import { removeLost } from './jobs/lost-tuples.ts';
import { applyOldCommit, applyOldHandOvers, applyOldPrepare } from './migration/old-commands.ts';
import type { Outcome } from './outcome.ts';
import { type ChangeResult, handedBytes } from './sessions/sessions.ts';
import { setClock } from './set-clock.ts';
import { deliver, settle, stepsRejection } from './settle.ts';
import { applyClose } from './splits/close-child.ts';
import { forward } from './splits/forward.ts';
import { applyMerge } from './splits/merge.ts';
import { applySplit } from './splits/split.ts';
import type { SplitParts } from './splits/split-parts.ts';
import { batches } from './store/batches.ts';
import { endOf, finite } from './store/deadlines.ts';
import { noRow, type Row } from './store/rows.ts';
import { commit, decide, footprintOfWrites, prepare } from './transactions/commit.ts';
import {
  begin,
  finish,
  followSession,
  handOver,
  raiseLowWatermark,
  returnUnreceived,
} from './transactions/operations.ts';
import { writeTuple } from './tuples/write.ts';

/** All parts of a partition's state that commands change. */
export interface PartitionParts extends SplitParts {
  sessionCounter: number;
}

/** Applies the command of an entry. */
// biome-ignore lint/complexity/noExcessiveLinesPerFunction: one case for each command.
export function applyCommand(state: PartitionParts, command: Command): Outcome {
  const work = callWork(state, command);
  const { entryWorkMax } = state.limits;
  if (work > entryWorkMax)
    return applyUnchanged(
      state,
      rejectCall(command, rejected('too-much-work', work, entryWorkMax)),
    );
  switch (command.kind) {
    case 'write':
      return applyWrite(state, command);
    case 'hand':
      return applyHand(state, command);
    case 'receipt':
      return applyReceipt(state, command);
    case 'commit':
      return applyCommit(state, command);
    case 'prepare':
      prepare(state, command);
      return { kind: 'done' };
    case 'old-commit':
      return applyOldCommit(state, command);
    case 'old-prepare':
      return { kind: applyOldPrepare(state, command) ? 'done' : 'miss' };
    case 'abort':
      decide(state, command, false);
      return { kind: 'done' };
    case 'cancel':
      return applyCancel(state, command);
    case 'change-jobs':
      return applyChangeJobs(state, command);
    case 'wake':
      for (const job of command.jobs)
        if (waitExists(state, job)) wakeJob(state, state.tuples.rowOf(job.tuple));
      return { kind: 'done' };
    case 'wait-again':
      waitAgain(state, command);
      return { kind: 'done' };
    case 'reorder-waits':
      reorderWaits(state, command.tuples);
      return { kind: 'done' };
    case 'bury':
      buryJobs(state, command.tuples);
      return { kind: 'done' };
    case 'renew':
      return applyRenew(state, command);
    case 'unchanged':
      return applyUnchanged(state, command);
    case 'expire':
      return applyExpire(state, command);
    case 'open-session':
      return openSession(state, command);
    case 'know':
      return { kind: 'session', open: state.sessions.know(command.session) };
    case 'end':
      endSession(state, command.session);
      return { kind: 'done' };
    case 'settle':
      return applySettle(state, command);
    case 'deliver':
      deliver(state, command);
      return { kind: 'done' };
    case 'delivered':
      state.outbox.delivered(command.to, command.number);
      return { kind: 'done' };
    case 'give-back':
      giveBack(state);
      return { kind: 'done' };
    case 'forget-session':
      state.sessions.forget(command.session);
      return { kind: 'done' };
    case 'drop-space':
      return applyDropSpace(state, command);
    case 'define':
      return state.dropped.has(command.space) ? { kind: 'miss' } : applyDefine(state, command);
    case 'split':
      return { kind: applySplit(state, command) ? 'done' : 'miss' };
    case 'close':
      return { kind: applyClose(state, command) ? 'done' : 'miss' };
    case 'merge':
      return { kind: applyMerge(state, command) ? 'done' : 'miss' };
    case 'reader':
      return applyReader(state, command);
    case 'keep-done':
      state.finished.set(command);
      return { kind: 'done' };
    case 'set-clock':
      setClock(state, command.toMs);
      return { kind: 'done' };
    case 'remove-done':
      return { kind: state.finished.remove(command) ? 'done' : 'miss' };
    case 'forget-requests':
      state.requests.forgetOldest(command.request);
      return { kind: 'done' };
    case 'accept-loss':
      state.lostTuples = 0;
      return { kind: 'done' };
    case 'lead':
      return applyLead(state, command);
    case 'skip':
      throw new InvariantError('this replica has applied entries that an operator has skipped');
    default:
      return unreachable(command);
  }
}

/** Returns the command that takes the place of a rejected one. Retries of its call get the same rejection. */
export function rejectCall(command: Command, rejection: StoredRejection): UnchangedCommand {
  const operation = 'operation' in command ? command.operation : undefined;
  return { kind: 'unchanged', operation, rejection, space: spaceOf(command) };
}

/** The space that a command names, if any. */
export function spaceOf(command: Command): SpaceId | undefined {
  if ('part' in command) return command.part.space;
  if (command.kind === 'prepare') return command.intent.space;
  if (command.kind === 'change-jobs') return command.selection.space;
  return 'space' in command ? command.space : undefined;
}

/** E2: writes all tuples or none. A repeated operation gets its stored result, so no tuple is written twice. */
function applyWrite(state: PartitionParts, command: WriteCommand): Outcome {
  const { operation, space } = command;
  const early = begin(state, operation);
  if (early !== undefined) return early;
  if (state.dropped.has(space)) return { kind: 'miss' };
  const intent =
    state.intents.count > 0 &&
    state.intents.blockerOf(footprintOfWrites(state, space, command.tuples));
  if (intent) return { kind: 'miss', intent };
  const leaving = new Map<Uint8Array, Row>();
  const blocker = writeBlocker(state, space, command.tuples, leaving);
  if (blocker !== undefined && 'busy' in blocker) return { kind: 'miss', ...blocker };
  if (blocker !== undefined)
    return finish(state, command, { kind: 'unchanged', rejection: blocker });
  const tuples = command.tuples.map((tuple) => {
    const row = leaving.get(tuple.bytes);
    if (row !== undefined) return writeSuccessor(state, space, row, tuple);
    const written = writeTuple(state, space, tuple);
    keepOrigin(state, written.id, tuple);
    return written;
  });
  const outcome = finish(state, command, { kind: 'written', tuples });
  if (leaving.size === 0) applyOldHandOvers(state, command, tuples);
  return outcome;
}

/**
 * T3 `COMMIT`. T6: a veto is stored as the result too, so that a late duplicate cannot commit in addition to the
 * client's next run.
 */
function applyCommit(state: PartitionParts, command: CommitCommand): Outcome {
  const { operation, prepared, veto } = command;
  if (veto !== undefined && prepared !== undefined) decide(state, prepared, false);
  const result: ChangeResult = veto
    ? { kind: 'unchanged', rejection: veto }
    : commit(state, command);
  // Only now, because a low watermark can return tuples, and the effects were planned without that.
  followSession(state, operation);
  return finish(state, command, result);
}

/** T4: the outcome of an entry that must wait, because an intent relies on one of these tuples. */
function lockedBy(
  { tuples, intents }: PartitionParts,
  space: SpaceId,
  ids: readonly TupleId[],
): Outcome | undefined {
  for (const id of intents.count > 0 ? ids : []) {
    const intent = intents.protectorOf(tuples.rowIn(space, id));
    if (intent !== undefined) return { kind: 'miss', intent };
  }
  return undefined;
}

/** E1 `HAND`: hands over all tuples or none. */
function applyHand(state: PartitionParts, command: HandCommand): Outcome {
  const { operation, receipt } = command;
  if (receipt !== undefined) receive(state, operation.session, receipt);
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
  if (rows.some((row) => state.intents.protectorOf(row))) return { kind: 'miss' };
  const misfit = rows.find((row) => state.tuples.idOf(row) === command.misfit);
  if (misfit !== undefined) refuseMisfit(state, misfit);
  if (misfit !== undefined || !admitsTake(state, rows, command.claim)) return { kind: 'miss' };
  const result = handOver(state, operation, rows, command.claim);
  return { kind: 'result', result };
}

/**
 * E3 `RECEIPT`. Applies the receipts before it raises the low watermark. Otherwise a message that
 * confirms a tuple and also closes its operation would return the tuple to the space.
 */
function applyReceipt(state: PartitionParts, command: ReceiptCommand): Outcome {
  for (const receipt of command.receipts) receive(state, command.session, receipt);
  for (const sequence of command.returned)
    returnUnreceived(state, state.sessions.recall(command.session, sequence));
  raiseLowWatermark(state, command.session, command.lowWatermark);
  return { kind: 'received' };
}

function receive(state: PartitionParts, session: SessionId, { sequence, tuple }: Receipt): void {
  const row = state.tuples.rowOf(tuple);
  if (row === noRow) return;
  const bytes = handedBytes(state.tuples.rows.size(row));
  if (state.sessions.receive(session, sequence, row, bytes)) confirmTake(state, row);
}

function applyCancel(state: PartitionParts, command: CancelCommand): Outcome {
  const early = begin(state, command.operation) ?? lockedBy(state, command.space, [command.tuple]);
  if (early !== undefined) return early;
  const identity = identityIfHere(state, command, [command]);
  return finish(state, identity, { kind: 'cancelled', found: cancelOrDelete(state, command) });
}

function applyChangeJobs(state: PartitionParts, command: ChangeJobsCommand): Outcome {
  const changed = changeJobs(state, command);
  if (command.request !== undefined && changed.count > 0)
    addCount(state, command.request, changed.count);
  return { kind: 'changed', ...changed };
}

/** Renews the lease of a tuple in any state. An expired lease cannot be renewed. */
function applyRenew(state: PartitionParts, command: RenewCommand): Outcome {
  const early = begin(state, command.operation) ?? lockedBy(state, command.space, [command.tuple]);
  if (early !== undefined) return early;
  const row = state.tuples.rowIn(command.space, command.tuple);
  const { rows } = state.tuples;
  const found = row !== noRow && rows.leaseEndMs(row) > state.timestampMs;
  if (found) state.tuples.renew(row, endOf(state.timestampMs, command.leaseMs));
  const leaseEndMs = found ? finite(rows.leaseEndMs(row)) : undefined;
  const identity = identityIfHere(state, command, [command]);
  return finish(state, identity, { kind: 'renewed', found, leaseEndMs });
}

/** E6: fails, releases or extends claims, or stores their steps. A claim that has ended changes nothing. */
function applySettle(state: PartitionParts, command: SettleCommand): Outcome {
  const claimed = command.claims.map(({ tuple }) => tuple);
  const early = begin(state, command.operation) ?? lockedBy(state, command.space, claimed);
  if (early !== undefined) return early;
  if (state.dropped.has(command.space)) return { kind: 'miss' };
  const rejection = stepsRejection(state, command);
  if (rejection !== undefined) return finish(state, command, { kind: 'unchanged', rejection });
  const identity = identityIfHere(state, command, command.claims);
  return finish(state, identity, settle(state, command));
}

/**
 * M6: drops the operation id if none of the named tuples is here, so that no result is stored. A merge can still bring
 * the tuple here, and a retry must then find it.
 */
function identityIfHere(
  { tuples, family }: PartitionParts,
  command: Pick<SettleCommand, 'operation' | 'space'>,
  named: readonly { readonly tuple: TupleId }[],
): Pick<UnchangedCommand, 'operation' | 'space'> {
  const isHere = named.some(({ tuple }) => tuples.rowIn(command.space, tuple) !== noRow);
  return isHere || family.splits.length === 0 ? command : { ...command, operation: undefined };
}

/** Creates or removes a named reader, or turns its oldest events into tuples (R1). */
function applyReader(state: PartitionParts, command: ReaderCommand): Outcome {
  const { space, change } = command;
  if (state.dropped.has(space)) return { kind: 'done' };
  if (change?.kind === 'advance' && change.written !== undefined) {
    const { partition, tuples } = change.written;
    const reader = state.readers.get(space, change.name);
    if (reader?.options.id !== change.id) return { kind: 'done' };
    if (partition !== state.partition) state.outbox.add(partition, { space, tuples });
    else for (const tuple of forward(state, { space, tuples })) writeTuple(state, space, tuple);
  }
  // The counter of sessions never repeats a number, not even after a restore.
  state.readers.apply(command, () => nextSession(state));
  return { kind: 'done' };
}

/** Changes nothing, but stores the answer, so that a repeated message gets the same one. */
function applyUnchanged(state: PartitionParts, command: UnchangedCommand): Outcome {
  const { operation, rejection } = command;
  const earlier = begin(state, operation);
  if (earlier !== undefined) return earlier;
  return finish(state, command, { kind: 'unchanged', rejection });
}

/**
 * E5 `EXPIRE`: removes expired tuples, makes delayed tuples ready, and ends claims that have timed
 * out. Skips all other tuples.
 */
function applyExpire(state: PartitionParts, command: ExpireCommand): Outcome {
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
function applyDropSpace(state: PartitionParts, command: DropSpaceCommand): Outcome {
  const { tuples, limits } = state;
  state.dropped.add(command.space);
  state.definitions.drop(command.space);
  if (state.preparation?.space === command.space) state.preparation = undefined;
  state.readers.drop(command.space);
  state.waits.drop(command.space);
  for (const { attempt } of state.intents.inSpace(command.space)) resolve(state, attempt, false);
  state.finished.drop(command.space);
  const [batch = []] = batches(limits, droppedRows(state, command.space), (row) =>
    jobWork(state, row),
  );
  for (const row of batch) deleteTuple(state, row, undefined);
  // No stream reads the events of the space any more, and snapshots must not keep its data.
  if (droppedRows(state, command.space).next().done === true) state.eventLog.blank(command.space);
  state.eventLog.forgetCounts(command.space);
  tuples.tags.forget(command.space);
  return { kind: 'done' };
}

/** The ready tuples of a space, then all others that were not handed over. */
function* droppedRows(state: PartitionParts, space: SpaceId): Generator<Row> {
  const { rows } = state.tuples;
  const list = state.tuples.list(space);
  if (list === undefined) return;
  for (let row = list.oldestReady; row !== noRow; row = list.nextReady(row)) yield row;
  for (let row = list.oldest; row !== noRow; row = rows.next(row)) {
    if (!rows.isReady(row) && rows.state(row) !== 'handed') yield row;
  }
}

function applyLead(state: PartitionParts, { lost }: LeadCommand): Outcome {
  state.preparation = undefined;
  state.lostTuples += removeLost(state, lost?.tuples ?? []);
  return { kind: 'done' };
}

function openSession(state: PartitionParts, command: OpenSessionCommand): Outcome {
  const id = nextSession(state);
  const { leaseMs, name, owner, program } = command;
  state.sessions.open({ id, leaseMs, name, owner, program, state: 'open' });
  return { kind: 'session-opened', session: id, leaseMs };
}

/** The id of the next session. */
function nextSession(state: PartitionParts): SessionId {
  state.sessionCounter += 1;
  return idIn(state.partition, state.sessionCounter) as SessionId;
}
