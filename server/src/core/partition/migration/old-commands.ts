/**
 * Replays the commands that only logs before format 29 have. Their leader could not see its entries in flight, so each
 * replica checks them again, and they may have no effect.
 */

import { present } from '../../../base/assert.ts';
import { idIn } from '../../../base/ids.ts';
import type {
  Checks,
  OldCommitCommand,
  OldPrepareCommand,
  Part,
  WriteCommand,
} from '../../../schema/gen/log.ts';
import type { WrittenTuple } from '../../../schema/gen/results.ts';
import { encodeKey } from '../grid/key-checks.ts';
import type { SplitParts } from '../splits/split-parts.ts';
import type { Footprint } from '../store/intents.ts';
import { noRow, type Row } from '../store/rows.ts';
import { commit, decide, footprintOf, prepare, reportOf } from '../transactions/commit.ts';
import { begin, finish, handOver, type OperationOutcome } from '../transactions/operations.ts';
import { Plan } from '../transactions/plan.ts';

export function applyOldCommit(
  state: SplitParts,
  { operation, part, prepared, veto, batch }: OldCommitCommand,
): OperationOutcome | { readonly kind: 'miss' } {
  const { space, changes, checks } = part;
  const failed =
    begin(state, operation) ??
    (veto && finish(state, { operation, space }, { kind: 'unchanged', rejection: veto }));
  if (failed !== undefined) {
    if (prepared !== undefined) decide(state, prepared, false);
    return failed;
  }
  // Only the leader could validate template reads, and it did so at index `since`.
  const isLate = checks?.templates.length && state.appliedIndex !== checks.since + 1;
  const effects = isLate ? undefined : planPart(state, part)?.effects;
  if (effects === undefined) return { kind: 'miss' };
  const command = { operation, space, effects, prepared, batch, ...reportOf(changes) };
  return finish(state, command, commit(state, { kind: 'commit', ...command }));
}

/** Returns whether the intent exists. */
export function applyOldPrepare(
  state: SplitParts,
  { attempt, age, part }: OldPrepareCommand,
): boolean {
  if (state.intents.get(attempt) !== undefined) return true;
  const planned = planPart(state, part);
  if (planned) prepare(state, { kind: 'prepare', intent: { ...planned, attempt, age } });
  return planned !== undefined;
}

/** Gives the tuples of a write to the takes that it names. If one of them has ended, its tuple stays ready. */
export function applyOldHandOvers(
  state: SplitParts,
  { handOvers }: WriteCommand,
  written: readonly WrittenTuple[],
): void {
  for (const { tuple, to, claim } of handOvers ?? []) {
    const { id } = present(written[tuple], 'a hand-over must name a tuple of its write');
    if (begin(state, to) === undefined) handOver(state, to, [state.tuples.rowOf(id)], claim);
  }
}

/** Undefined unless the part can commit now, and changes only tuples that its leader had locked. */
function planPart(state: SplitParts, part: Part): Footprint | undefined {
  const { space, changes, checks, locked } = part;
  if (state.dropped.has(space) || (checks && !areUnchanged(state, part, checks))) return undefined;
  const plan = new Plan(state, space, false, () => (checks ? [checks] : []));
  if (changes.some((change) => plan.add(change) !== undefined)) return undefined;
  const footprint = footprintOf(state, space, plan, checks);
  let next = 0;
  for (const { tuple } of footprint.effects)
    if (tuple !== undefined && tuple !== locked[next++]) return undefined;
  return state.intents.blockerOf(footprint) === undefined ? footprint : undefined;
}

/** Whether the entries since the leader's decision have left the tuples and keys alone that were read. */
function areUnchanged(state: SplitParts, { space }: Part, checks: Checks): boolean {
  const { tuples, timestampMs, revisionOffset: offset } = state;
  // These logs have one command in each entry.
  const revision =
    offset === undefined ? checks.since : idIn(state.partition, checks.since + offset);
  const { rows } = tuples;
  const isSame = (row: Row): boolean =>
    row !== noRow &&
    rows.revision(row) <= revision &&
    rows.isPresent(row) &&
    !rows.isExpired(row, timestampMs);
  const isAbsent = (tagAndKey: Uint8Array): boolean => {
    const key = encodeKey(state, space, tagAndKey);
    return 'cause' in key || key.keys.rowWith(key.bytes) === noRow;
  };
  return checks.tuples.every((id) => isSame(tuples.rowOf(id))) && checks.absent.every(isAbsent);
}
