/** Applies the entries of transactions (protocol T2 to T5). */

import { FieldOffsets, hash32 } from '@tuplet/proto';
import { flatMap } from '../../../base/flat-map.ts';
import type { SpaceId, TimestampMs } from '../../../base/ids.ts';
import type {
  AbortCommand,
  Checks,
  CommitCommand,
  Effect,
  Intent,
  NewTuple,
  Part,
  PrepareCommand,
} from '../../../schema/gen/log.ts';
import type { CommittedResult, OutboxMessagePlace } from '../../../schema/gen/results.ts';
import type { GridParts } from '../grid/definition-table.ts';
import { encodeKey, keyOfTuple } from '../grid/key-checks.ts';
import { carryOut, resolve } from '../jobs/apply-effects.ts';
import { copyOfStep } from '../jobs/steps.ts';
import { finite } from '../store/deadlines.ts';
import type { Footprint } from '../store/intents.ts';
import { noRow, type Row } from '../store/rows.ts';
import { prepareTuple } from '../tuples/write.ts';
import { Plan } from './plan.ts';

/**
 * Extension of a lease or claim that would expire while an intent locks its tuple, in ms. Replicas must agree on it.
 */
export const graceMs = 50;

const noBytes = new Uint8Array();
const none: readonly never[] = [];
const offsets = new FieldOffsets();

/** T3: commits a transaction. Returns undefined, and changes nothing, if the leader must decide again. */
export function commit(
  state: GridParts,
  { part, prepared, batch }: CommitCommand,
): CommittedResult | undefined {
  // T2: only the leader can validate template reads, and it did so at index `since`. Without an intent, this entry must
  // be the very next one.
  const { templates = none, since = 0 } = part.checks ?? {};
  if (templates.length > 0 && state.appliedIndex !== since + 1) return undefined;
  const planned = planPart(state, part);
  if (planned === undefined) return undefined;
  countTakes(state, planned.effects);
  const rows = planned.effects.map((effect) => carryOut(state, part.space, effect));
  const outboxMessages = prepared === undefined ? none : decide(state, prepared, true);
  const result = batch
    ? { batch: { ids: idsOf(state, part, batch.ids, rows) } }
    : resultOf(state, part, planned.effects, rows);
  return { kind: 'committed', ...result, outboxMessages };
}

/** Completes the ids of a batch. Each change of the part has written one of the rows. */
function idsOf(
  { tuples }: GridParts,
  { changes }: Part,
  others: readonly number[],
  rows: readonly Row[],
): number[] {
  const own = new Map(rows.map((row, at) => [changes[at]?.position, tuples.idOf(row)]));
  return others.map((id, position) => own.get(position) ?? id);
}

/** What the only change of a part has done. */
function resultOf(
  { tuples }: GridParts,
  { changes }: Part,
  [effect]: readonly Effect[],
  [row = noRow]: readonly Row[],
): Pick<CommittedResult, 'written' | 'found' | 'sum'> {
  const action = changes.length === 1 ? changes[0]?.action : undefined;
  if (action?.kind === 'delete') return { found: effect !== undefined };
  if (action === undefined || effect?.contents === undefined || row === noRow) return {};
  if (action.kind === 'increment') {
    const { bytes } = effect.contents;
    offsets.scan(bytes);
    return { sum: bytes.slice(offsets.start(action.field), offsets.end(action.field)) };
  }
  const { rows } = tuples;
  const leaseEndMs = finite(rows.leaseEndMs(row));
  return { written: { id: tuples.idOf(row), revision: rows.revision(row), leaseEndMs } };
}

/**
 * T3, T5: sends the outcome, commit or abort, to each partition that may have an intent. Returns the places of these
 * messages in the outbox.
 */
export function decide(
  state: GridParts,
  { attempt, space, partitions, layout }: AbortCommand,
  commits: boolean,
): OutboxMessagePlace[] {
  return flatMap(partitions, (partition) => {
    const resolution = commits
      ? { attempt, commits, timestampMs: state.timestampMs }
      : { attempt, commits };
    if (partition !== state.partition)
      return state.outbox.add(partition, { space, tuples: [], resolution, layout });
    resolve(state, attempt, commits);
    return [];
  });
}

/** T3: stores an intent. Returns false, and changes nothing, if the leader must decide again. */
export function prepare(state: GridParts, { attempt, age, part }: PrepareCommand): boolean {
  if (state.intents.get(attempt) !== undefined) return true;
  const planned = planPart(state, part);
  if (planned === undefined) return false;
  countTakes(state, planned.effects);
  const effects = planned.effects.map((effect) => prepareEffect(state, part.space, effect));
  state.intents.add({ ...planned, attempt, age, effects });
  return true;
}

/** A new tuple gets its row now, and with it its age and its key. Copies bytes, because entries share memory. */
function prepareEffect(state: GridParts, space: SpaceId, effect: Effect): Effect {
  const { kind, contents, delayMsMax, isTaken, completes, cancels, removesLease } = effect;
  const step = effect.step && copyOfStep(effect.step);
  const isNew = kind === 'insert' && contents !== undefined;
  const original = contents?.original;
  return {
    kind,
    tuple: isNew ? prepareTuple(state, space, contents) : effect.tuple,
    contents: contents && {
      ...contents,
      bytes: isNew ? noBytes : contents.bytes.slice(),
      original: original && { ...original, steps: original.steps.map(copyOfStep) },
    },
    delayMsMax,
    removesLease,
    isTaken,
    completes,
    step,
    cancels,
    succeeds: effect.succeeds,
  };
}

/**
 * Counts the takes against their rate limits. Prepared takes count even if they are aborted later, or other takes could
 * exceed the limit meanwhile.
 */
function countTakes({ tuples, definitions }: GridParts, effects: readonly Effect[]): void {
  for (const { tuple, isTaken } of effects)
    if (isTaken && tuple) definitions.countTake(tuples.rowOf(tuple));
}

/** Undefined unless the part can commit now, and changes only tuples that the leader has locked. */
function planPart(
  state: GridParts,
  { space, changes, checks, locked }: Part,
): Footprint | undefined {
  if (checks !== undefined && !areUnchanged(state, space, checks)) return undefined;
  const plan = new Plan(state, space, false, () => (checks ? [checks] : none));
  if (changes.some((change) => plan.add(change) !== undefined)) return undefined;
  const footprint = footprintOf(state, space, plan, checks);
  // Otherwise a take in flight could get contents that its template does not match.
  let next = 0;
  for (const { tuple } of footprint.effects)
    if (tuple !== undefined && tuple !== locked[next++]) return undefined;
  return state.intents.blockerOf(footprint) === undefined ? footprint : undefined;
}

/** The footprint of plain writes. */
export function footprintOfWrites(
  state: GridParts,
  space: SpaceId,
  tuples: readonly NewTuple[],
): Footprint {
  const changedKeys: number[] = [];
  const effects = tuples.map((contents): Effect => {
    const key = keyOfTuple(state, space, contents.bytes, false);
    if (key === undefined || 'cause' in key) return { kind: 'insert', tuple: undefined, contents };
    changedKeys.push(hash32(key.bytes));
    const row = key.keys.rowWith(key.bytes);
    return { kind: 'rewrite', tuple: row === noRow ? undefined : state.tuples.idOf(row), contents };
  });
  return footprintOf(state, space, { effects, changedKeys }, undefined);
}

export function footprintOf(
  state: GridParts,
  space: SpaceId,
  { effects, changedKeys }: Pick<Plan, 'changedKeys'> & Pick<Footprint, 'effects'>,
  checks: Checks | undefined,
): Footprint {
  const { tuples: readTuples = none, absent = none, templates = none } = checks ?? {};
  const readKeys = flatMap(absent, (each) => {
    const key = encodeKey(state, space, each);
    return 'cause' in key ? [] : hash32(key.bytes);
  });
  return { space, effects, changedKeys, readTuples, readKeys, templates };
}

/** T2: whether the entries since the leader's decision have left the tuples and keys alone that were read. */
function areUnchanged(
  state: GridParts,
  space: SpaceId,
  { since, tuples: ids, absent }: Checks,
): boolean {
  const { tuples, timestampMs } = state;
  const revision = state.revisionAt(since);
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
  return ids.every((id) => isSame(tuples.rowOf(id))) && absent.every(isAbsent);
}

/**
 * T4: extends the leases and claims that would expire while an intent relies on them, because its transaction may
 * already have committed. Call it when the clock has advanced from `lastMs`.
 */
export function postponeDeadlines(state: GridParts, lastMs: TimestampMs): void {
  const { tuples, intents, timestampMs } = state;
  const { rows } = tuples;
  for (const [tuple, endMs] of intents.overdue) if (endMs <= lastMs) intents.overdue.delete(tuple);
  if (intents.count === 0 || tuples.deadlines.nextMs > timestampMs) return;
  // Unlike `isExpired`, also for a job that the end of its lease would make ending.
  const isLeaseOver = (row: Row): boolean =>
    rows.leaseEndMs(row) <= timestampMs && !rows.isHeld(row);
  const all = intents.all();
  const due = flatMap(all, namedTuples).map((id) => tuples.rowOf(id));
  if (all.some(({ templates }) => templates.length > 0))
    tuples.deadlines.visit(timestampMs, (row) => {
      const hasEnded = isLeaseOver(row) || rows.isClaimed(row);
      if (hasEnded && !rows.isExpired(row, lastMs) && intents.hasTemplates(rows.space(row)))
        due.push(row);
      return true;
    });
  // Replicas differ in the order of their heaps.
  const sorted = due.filter((row) => row !== noRow).sort((a, b) => rows.id(a) - rows.id(b));
  for (const row of sorted) {
    const isClaimOver = rows.isClaimed(row) && rows.dueMs(row) <= timestampMs;
    if (!(isClaimOver || isLeaseOver(row)) || !intents.protectorOf(row)) continue;
    if (isClaimOver) tuples.extend(row, timestampMs + graceMs);
    else tuples.renew(row, timestampMs + graceMs);
    intents.overdue.set(tuples.idOf(row), timestampMs + graceMs);
  }
}

function namedTuples({ effects, readTuples }: Intent): Intent['readTuples'] {
  return [...flatMap(effects, ({ tuple }) => tuple ?? []), ...readTuples];
}
