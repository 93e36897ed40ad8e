/** Applies the commands of transactions (protocol T3 to T5). Their leader has checked everything. */

import { FieldOffsets, hash32 } from '@tuplet/proto';
import { flatMap } from '../../../base/flat-map.ts';
import type { SpaceId, TimestampMs } from '../../../base/ids.ts';
import type {
  AbortCommand,
  CommitCommand,
  Effect,
  Intent,
  NewTuple,
  PartChange,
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
import { expanded } from './field-patches.ts';
import type { Plan } from './plan.ts';

/**
 * Extension of a lease or claim that would expire while an intent locks its tuple, in ms. Replicas must agree on it.
 */
export const graceMs = 50;

const noBytes = new Uint8Array();
const none: readonly never[] = [];
const offsets = new FieldOffsets();

/** T3: commits a transaction. */
export function commit(state: GridParts, command: CommitCommand): CommittedResult {
  const { space, prepared, batch } = command;
  const effects = command.effects.map((effect) => expanded(state.tuples, effect));
  countTakes(state, effects);
  const rows = effects.map((effect) => carryOut(state, space, effect));
  const outboxMessages = prepared === undefined ? none : decide(state, prepared, true);
  const result = batch
    ? { batch: { ids: idsOf(state, batch.ids, rows) } }
    : resultOf(state, command, effects, rows);
  return { kind: 'committed', ...result, outboxMessages };
}

/** Completes the ids of a batch with those of the rows that were written here. */
function idsOf({ tuples }: GridParts, others: readonly number[], rows: readonly Row[]): number[] {
  const own = rows.values().map((row) => tuples.idOf(row));
  return others.map((id) => id || (own.next().value ?? 0));
}

/** What the result of a commit with these changes must tell. */
export function reportOf(changes: readonly PartChange[]): Pick<CommitCommand, 'report' | 'field'> {
  const action = changes.length === 1 ? changes[0]?.action : undefined;
  if (action?.kind === 'increment') return { report: 'sum', field: action.field };
  return { report: action && (action.kind === 'delete' ? 'found' : 'written') };
}

/** What the only change of a commit has done. */
function resultOf(
  { tuples }: GridParts,
  { report, field = 0 }: CommitCommand,
  [effect]: readonly Effect[],
  [row = noRow]: readonly Row[],
): Pick<CommittedResult, 'written' | 'found' | 'sum'> {
  if (report === 'found') return { found: effect !== undefined };
  if (report === undefined || effect?.contents === undefined || row === noRow) return {};
  if (report === 'sum') {
    const { bytes } = effect.contents;
    offsets.scan(bytes);
    return { sum: bytes.slice(offsets.start(field), offsets.end(field)) };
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

/** T3: stores an intent. */
export function prepare(state: GridParts, { intent }: PrepareCommand): void {
  countTakes(state, intent.effects);
  const effects = intent.effects.map((effect) =>
    prepareEffect(state, intent.space, expanded(state.tuples, effect)),
  );
  state.intents.add({ ...intent, effects });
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

/** What a transaction has read in a partition. */
export interface ReadTuples {
  /** The tuples that it has found. */
  readonly tuples: Intent['readTuples'];
  /** The keys without a tuple, each as `[tag, key]`. */
  readonly absent: readonly Uint8Array[];
  /** The templates whose matches must not change. */
  readonly templates: Intent['templates'];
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
  checks: ReadTuples | undefined,
): Footprint {
  const { tuples: readTuples = none, absent = none, templates = none } = checks ?? {};
  const readKeys = flatMap(absent, (each) => {
    const key = encodeKey(state, space, each);
    return 'cause' in key ? [] : hash32(key.bytes);
  });
  return { space, effects, changedKeys, readTuples, readKeys, templates };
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
