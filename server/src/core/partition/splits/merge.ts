/** The parent's half of a merge: adds the contents of a child that has closed (protocol M3). */
import { CompiledCut, keyOf } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import { counterOfRevision, type PartitionId, type Sequence } from '../../../base/ids.ts';
import { outageMsMax, skewMsMax } from '../../../base/limits.ts';
import { decodeMessage } from '../../../base/wire-fields.ts';
import type { MergeCommand, SpaceDefinition } from '../../../schema/gen/log.ts';
import type { Cut, Merge } from '../../../schema/gen/map.ts';
import {
  type ChildContents,
  type MovedSession,
  type MovedTuple,
  readChildContents,
} from '../../../schema/gen/snapshot.ts';
import { existingKeys } from '../grid/apply-definition.ts';
import { addJobTags, type Defined } from '../grid/definition-table.ts';
import { movedBy, moveTimers } from '../grid/move-timers.ts';
import { allKeys } from '../grid/recent-takes.ts';
import { UniqueKeys } from '../grid/unique-keys.ts';
import { loadedJob } from '../jobs/job.ts';
import { endSession } from '../jobs/job-life.ts';
import { resultBytes } from '../sessions/sessions.ts';
import type { Row } from '../store/rows.ts';
import { writeTuple } from '../tuples/write.ts';
import type { SplitParts } from './split-parts.ts';

const never = Number.POSITIVE_INFINITY;

/** Returns false if the child has merged before. */
export function applyMerge(state: SplitParts, { number, closed }: MergeCommand): boolean {
  const { family, outbox } = state;
  const { split, counter } = closed.merge;
  if (!family.children.some(({ layout }) => layout === split.layout)) return false;
  outbox.receive(split.child, number);
  // The next revision of each moved tuple must be higher than its last one, because it is a fencing token.
  state.revisionOffset = Math.max(counter, counterOfRevision(state.revision)) - state.appliedIndex;
  state.joinedCommands = 0;
  state.tupleCounter = Math.max(counter, state.tupleCounter);
  const { revision, timestampMs } = state;
  family.addMerge({ ...closed.merge, revision, timestampMs });
  state.preparation = undefined;
  // Copy the contents, because the memory of the entry is reused.
  const contents = decodeMessage(readChildContents, closed.contents.slice());
  addContents(state, contents, closed.merge);
  takeBack(state, split.child, contents.received);
  return true;
}

/** Adds what a child had to a state. `closing` is the merge as the child has logged it. */
export function addContents(state: SplitParts, contents: ChildContents, closing: Merge): void {
  const { sessions, dropped, timestampMs } = state;
  const betweenMs = timestampMs - closing.timestampMs;
  const aheadMs = clockAheadMs(betweenMs);
  addDefinitions(state, contents, closing.split.cut, movedBy(aheadMs));
  const rows = contents.tuples
    .filter(({ space }) => !dropped.has(space))
    .map((tuple) => addTuple(state, tuple));
  // A child with dates in the future was set back. If its parent is set back later, that moves these timers again.
  const wasSetBack = (row: Row): boolean =>
    betweenMs > skewMsMax && state.tuples.rows.writtenAtMs(row) > closing.timestampMs;
  const moved = new Set(aheadMs === 0 ? rows.filter(wasSetBack) : rows);
  if (moved.size > 0)
    moveTimers(state, [closing.timestampMs, timestampMs], (row) => moved.has(row));
  for (const session of contents.sessions) addSession(state, session);
  for (const record of contents.requests)
    state.requests.inherit(record, closing.timestampMs, state);
  for (const { space, id } of contents.overflowed) state.readers.overflow(space, id);
  const inherited = contents.sessions.map(({ known }) => known.session);
  const ended = [
    ...inherited.filter((session) => sessions.state(session) === 'ended'),
    ...contents.ended.filter((session) => sessions.state(session) === 'known'),
  ];
  for (const session of ended) endSession(state, session);
}

/**
 * By how much the parent's clock is ahead of the child's, given the time between their entries. 0 unless only one of
 * them has been set (semantics 4.33).
 */
function clockAheadMs(betweenMs: number): number {
  return betweenMs < -skewMsMax || betweenMs > outageMsMax ? betweenMs : 0;
}

function addDefinitions(
  state: SplitParts,
  { definitions: items }: ChildContents,
  cut: Cut,
  moved: (timeMs: number) => number,
): void {
  let defined: Defined | undefined;
  for (const item of items)
    if (item.kind === 'window') defined?.takes.join(item, moved);
    else if (item.kind === 'definition')
      defined = state.dropped.has(item.space) ? undefined : define(state, item, cut);
    else if (defined !== undefined) addJobTags(defined, item.tags);
}

/** A `define` may have reached only one of the two partitions. */
function define(state: SplitParts, { space, definition }: SpaceDefinition, cut: Cut): Defined {
  const { definitions } = state;
  const [tag = null] = definition.tags;
  const isDivided = CompiledCut.of(cut).ofTag(space, keyOf(tag))?.hash;
  const own = isDivided ? definitions.ofTag(space, tag) : undefined;
  if (own === undefined) {
    const keys = definition.isUnique ? new UniqueKeys(state, definition) : undefined;
    const defined = definitions.set(space, definition, keys);
    // If the whole tag has moved, the parent's copy has takes that the child has too.
    defined.takes.set(allKeys, []);
    return defined;
  }
  // The tuples of one side may already share keys.
  const isNewer =
    own.definition.isUnique === definition.isUnique
      ? definition.version > own.definition.version
      : !definition.isUnique;
  if (!isNewer) return own;
  const keys = definition.isUnique ? existingKeys(state, space, definition) : undefined;
  return definitions.set(space, { ...definition, salt: keys?.index.salt || undefined }, keys);
}

function addTuple({ tuples, jobs }: SplitParts, { job, bytes, ...tuple }: MovedTuple): Row {
  const { leaseEndMs = never, dueMs = never } = tuple;
  const row = tuples.insert({ ...tuple, leaseEndMs, dueMs }, bytes);
  if (job !== undefined) jobs.set(row, loadedJob(job));
  return row;
}

/** Afterwards, no operation can act here that the child would have refused. */
function addSession({ sessions, limits }: SplitParts, { known, operations }: MovedSession): void {
  const { session, lowWatermark, closed } = known;
  if (!sessions.know(session, lowWatermark)) return;
  const own = present(sessions.known(session), 'an open session must be known');
  // X3: the receipts of its own takes may still be on their way, so the low watermark must not pass these.
  const sequences = own.operations.keys() as Sequence[];
  const takes = sequences.filter((each) => own.operations.get(each)?.handed.length);
  const lowest = Math.min(lowWatermark, ...takes) as Sequence;
  sessions.raiseLowWatermark(session, lowest);
  const isNew = (sequence: Sequence): boolean =>
    sequence >= own.lowWatermark && !own.operations.has(sequence);
  for (const { sequence, change, digest } of operations)
    if (change !== undefined && change.kind !== 'handed' && isNew(sequence))
      sessions.add(
        { session, sequence },
        { handed: [], change, bytes: resultBytes(change), digest },
      );
  const length = Math.min(lowWatermark - lowest, limits.sessionOperationsMax);
  const passed = Array.from({ length }, (_, at) => (lowest + at) as Sequence);
  for (const sequence of [...passed, ...closed].filter(isNew)) sessions.recall(session, sequence);
}

/** M5: applies the messages that were forwarded to the child after its last one, in their order. */
function takeBack(state: SplitParts, child: PartitionId, received: number): void {
  const messages = state.outbox.to(child);
  for (const { number, space, tuples } of messages)
    if (number > received && !state.dropped.has(space))
      for (const tuple of tuples) writeTuple(state, space, tuple);
  state.outbox.delivered(child, messages.at(-1)?.number ?? 0);
}
