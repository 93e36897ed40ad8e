/** Makes the changes that a transaction has planned. Nothing here can fail. */
import { equalBytes } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { SpaceId, TimestampMs } from '../../../base/ids.ts';
import type { AttemptId, Effect, NewTuple } from '../../../schema/gen/log.ts';
import type { WrittenTuple } from '../../../schema/gen/results.ts';
import { serverReason } from '../../../schema/job-reasons.ts';
import { dueAt } from '../events/event-codec.ts';
import { endOf, finite } from '../store/deadlines.ts';
import { noRow, type Row } from '../store/rows.ts';
import { dateTuple, revealTuple, writeTuple } from '../tuples/write.ts';
import { copyJob, timed } from './copies.ts';
import { fieldChangeOf } from './job-input.ts';
import {
  announceEnd,
  beginNextRun,
  cancelJob,
  commitStep,
  completeJob,
  debounceJob,
  deleteTuple,
  finishClaim,
  interruptJob,
  keepOrigin,
  noticeDeadline,
  outcomeOf,
  reconsiderStep,
  reconsiderWait,
  startOver,
  takeTuple,
} from './job-life.ts';
import { isReplayOf27, type JobParts } from './job-parts.ts';
import { copyOfStep } from './steps.ts';

/** Ends an intent, if it exists. `decidedAtMs` is on the clock of its home. */
export function resolve(
  state: JobParts,
  attempt: AttemptId,
  commits: boolean,
  decidedAtMs: TimestampMs = state.timestampMs,
): void {
  const { intents, tuples } = state;
  const intent = intents.get(attempt);
  if (intent === undefined) return;
  intents.delete(intent);
  for (const effect of intent.effects) {
    const row = tuples.rowOf(present(effect.tuple, 'a prepared effect must have a tuple'));
    // Only a tuple that is damaged on all replicas can be gone.
    if (row === noRow) continue;
    if (commits && effect.kind === 'insert') dateTuple(state, row, decidedAtMs);
    if (commits) carryOut(state, intent.space, effect);
    else if (effect.kind === 'insert') tuples.remove(row);
  }
  intents.onEnded?.(intent, commits);
}

export function removesTuple({ kind, contents, completes }: Effect): boolean {
  return contents === undefined && (kind === 'remove' || completes === true);
}

/** Returns the row of the tuple, unless it was removed. */
export function carryOut(state: JobParts, space: SpaceId, effect: Effect): Row {
  const { contents } = effect;
  if (contents?.original === undefined) return change(state, space, effect);
  const row = change(state, space, { ...effect, contents: timed(contents, state.timestampMs) });
  copyJob(state, row, contents.original);
  return row;
}

/** Semantics 15.14: writes a tuple with the key of an ending job. */
export function writeSuccessor(
  state: JobParts,
  space: SpaceId,
  row: Row,
  contents: NewTuple,
): WrittenTuple {
  const { rows } = state.tuples;
  const id = state.tuples.idOf(row);
  change(state, space, { kind: 'debounce', tuple: id, contents, succeeds: true });
  return { id, revision: rows.revision(row), leaseEndMs: finite(rows.leaseEndMs(row)) };
}

function change(state: JobParts, space: SpaceId, effect: Effect): Row {
  const { kind, tuple, contents, step, cancels } = effect;
  if (kind === 'insert' && contents !== undefined) {
    const id = tuple ?? writeTuple(state, space, contents).id;
    if (tuple !== undefined) revealTuple(state, state.tuples.rowOf(id), contents);
    keepOrigin(state, id, contents);
    return state.tuples.rowOf(id);
  }
  const row = state.tuples.rowOf(present(tuple, 'only a new tuple can have no id'));
  if (step !== undefined) commitStep(state, row, copyOfStep(step));
  if (contents !== undefined) {
    if (cancels !== undefined) interruptJob(state, row, 'cancelled', cancels);
    replace(state, row, effect, contents);
    return row;
  }
  if (effect.completes) completeJob(state, row, kind === 'remove');
  else if (effect.isTaken) takeTuple(state, row);
  else if (kind === 'remove') deleteTuple(state, row, serverReason('deleted'));
  else if (cancels !== undefined) cancelJob(state, row, cancels);
  return noRow;
}

/** Semantics 15.5: however a record is changed, it keeps its id and its age, and has one event. */
function replace(state: JobParts, row: Row, effect: Effect, contents: NewTuple): void {
  const { tuples, timestampMs, revision } = state;
  const { rows } = tuples;
  const { kind, completes, delayMsMax, removesLease, succeeds } = effect;
  const old = tuples.kept(row);
  // A late run must end as late, although no take has found it yet.
  if (kind === 'debounce' && !completes && rows.state(row) !== 'dead' && !isReplayOf27(state))
    noticeDeadline(state, row);
  // Semantics 15.14: streams see one job end and another one begin, although a worker may still have to undo the first.
  if (succeeds) announceEnd(state, row, outcomeOf(state.jobs.of(row).ending));
  if (completes) finishClaim(state, row);
  // Until its receipt arrives, a claimed tuple counts towards the load of its session.
  const { session, sequence } = state.jobs.of(row).claim ?? {};
  if (session && sequence)
    state.sessions.resize(session, sequence, row, contents.bytes.length - rows.size(row));
  const keepsLease =
    (kind === 'increment' || kind === 'put') && contents.leaseMs === undefined && !removesLease;
  tuples.replace(row, {
    // The revision of a claimed tuple identifies the claim.
    revision: rows.isClaimed(row) && !completes ? rows.revision(row) : revision,
    bytes: contents.bytes,
    leaseEndMs: keepsLease ? rows.leaseEndMs(row) : endOf(timestampMs, contents.leaseMs),
  });
  const dueMs = timestampMs + (contents.delayMs ?? 0);
  const { bytes } = contents;
  if (
    state.jobs.of(row).wait &&
    !equalBytes(old.bytes, 0, old.bytes.length, bytes, 0, bytes.length)
  )
    reconsiderStep(
      state,
      row,
      kind === 'debounce' ? 'debounced' : fieldChangeOf(state, row, old.bytes, bytes),
    );
  const { restart } = state.jobs.of(row);
  if (completes && restart && kind !== 'debounce') beginNextRun(state, row, restart);
  else if (completes || (kind === 'rewrite' && !rows.isClaimed(row))) startOver(state, row, dueMs);
  else if (kind === 'debounce') debounceJob(state, row, old.bytes, dueMs, delayMsMax);
  else reconsiderWait(state, row);
  keepOrigin(state, old.id, contents);
  if (succeeds)
    state.eventLog.add('written', state, row, contents.delayMs ? dueAt(dueMs) : undefined);
  else state.eventLog.add('replaced', state, row, old);
}
