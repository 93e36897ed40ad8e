/** Writes a tuple together with its event. */

import {
  counterOf,
  idIn,
  type LogIndex,
  type PartitionId,
  type Slot,
  type SpaceId,
  type TimestampMs,
  type TupleId,
} from '../../../base/ids.ts';
import { skewMsMax } from '../../../base/limits.ts';
import type { NewTuple } from '../../../schema/gen/log.ts';
import type { TupleState, WrittenTuple } from '../../../schema/gen/results.ts';
import { dueAt } from '../events/event-codec.ts';
import type { EventLog, EventParts } from '../events/event-log.ts';
import { endOf, finite } from '../store/deadlines.ts';
import { deliveriesMax, failuresCounted, type Row } from '../store/rows.ts';

/** The parts of a partition's state that a write changes. */
export interface TupleParts extends EventParts {
  readonly partition: PartitionId;
  readonly eventLog: EventLog;
  /** The counter in the id of the newest tuple. */
  tupleCounter: number;
}

/** The place of a tuple in the order by age across partitions. */
export interface TupleAge {
  readonly writtenAtMs: number;
  readonly id: number;
}

/** The start of the clock in tuple ids (2020). Replicas must agree on this and the next two constants. */
const clockStartMs = 1_577_836_800_000;
/** A partition that writes faster runs ahead of the clock for a while. */
const countersPerMs = 8;
/** Reached in 2054, or with a wrong clock. Half of the counters remain, and then grow by one for each write. */
const clockCounterMax = 2 ** 43;

const never = Number.POSITIVE_INFINITY;

/** The fields of a new tuple. The object is reused for every write, because `add` copies it. */
const newColumns = {
  id: 0 as TupleId,
  revision: 0 as LogIndex,
  writtenAtMs: 0 as TimestampMs,
  space: 0 as SpaceId,
  slot: 0 as Slot,
  state: 'ready' as TupleState,
  deliveries: 0,
  failures: 0,
  leaseEndMs: never,
  dueMs: never,
  originalId: 0,
};

/** Writes a new tuple. It is ready, unless it has a delay. */
export function writeTuple(state: TupleParts, space: SpaceId, tuple: NewTuple): WrittenTuple {
  const { revision, timestampMs } = state;
  const leaseEndMs = endOf(timestampMs, tuple.leaseMs);
  const dueMs = endOf(timestampMs, tuple.delayMs);
  newColumns.leaseEndMs = leaseEndMs;
  newColumns.dueMs = dueMs;
  newColumns.state = dueMs < never ? 'delayed' : 'ready';
  const row = addRow(state, space, tuple);
  state.eventLog.add('written', state, row, dueMs < never ? dueAt(dueMs) : undefined);
  return { id: newColumns.id, revision, leaseEndMs: finite(leaseEndMs) };
}

/** Adds a tuple that no call sees until `revealTuple`. */
export function prepareTuple(state: TupleParts, space: SpaceId, tuple: NewTuple): TupleId {
  newColumns.leaseEndMs = never;
  newColumns.dueMs = never;
  newColumns.state = 'prepared';
  return state.tuples.idOf(addRow(state, space, tuple));
}

/** The lease and the delay of a prepared tuple begin now. */
export function revealTuple(state: TupleParts, row: Row, { leaseMs, delayMs }: NewTuple): void {
  const { tuples, timestampMs } = state;
  const dueMs = endOf(timestampMs, delayMs);
  tuples.rows.setRevision(row, state.revision);
  if (leaseMs !== undefined) tuples.renew(row, endOf(timestampMs, leaseMs));
  tuples.setState(row, dueMs < never ? 'delayed' : 'ready', dueMs < never ? dueMs : timestampMs);
  state.eventLog.add('written', state, row, dueMs < never ? dueAt(dueMs) : undefined);
}

/** M7: the tuples of a commit have the time of its home in all partitions, so that their ids decide their order. */
export function dateTuple({ tuples }: TupleParts, row: Row, committedAtMs: TimestampMs): void {
  if (Math.abs(committedAtMs - tuples.rows.writtenAtMs(row)) < skewMsMax)
    tuples.rows.setWrittenAt(row, committedAtMs);
}

/**
 * M7: counters keep in step with the clock, so ids show the order of writes across partitions, and after a merge
 * (a hybrid logical clock: Kulkarni 2014).
 */
export function counterAt(timestampMs: TimestampMs): number {
  return Math.min((timestampMs - clockStartMs) * countersPerMs, clockCounterMax);
}

/**
 * The place of a tuple in the order by age, as a time in ms. A replaced tuple keeps its place, which only its id
 * remembers. But an id can be ahead of the clock.
 */
export function firstWrittenAtMs(id: TupleId, writtenAtMs: number): number {
  return Math.min(writtenAtMs, clockStartMs + Math.floor(counterOf(id) / countersPerMs));
}

export function ageOf({ id, writtenAtMs }: TupleAge & { readonly id: TupleId }): TupleAge {
  return { writtenAtMs: firstWrittenAtMs(id, writtenAtMs), id };
}

/** Negative if `one` is older. */
export function compareAges(one: TupleAge, other: TupleAge): number {
  return one.writtenAtMs - other.writtenAtMs || one.id - other.id;
}

/** The caller has set the times and the state in `newColumns`. */
function addRow(state: TupleParts, space: SpaceId, tuple: NewTuple): Row {
  const { slot, bytes, original, counter = counterAt(state.timestampMs) } = tuple;
  state.tupleCounter = Math.max(state.tupleCounter + 1, counter);
  newColumns.id = idIn(state.partition, state.tupleCounter) as TupleId;
  newColumns.revision = state.revision;
  newColumns.writtenAtMs = original?.writtenAtMs ?? state.timestampMs;
  newColumns.originalId = original?.id ?? 0;
  newColumns.space = space;
  newColumns.slot = slot;
  newColumns.deliveries = Math.min(original?.deliveries ?? 0, deliveriesMax);
  newColumns.failures = Math.min(original?.failures ?? 0, failuresCounted);
  return state.tuples.add(newColumns, bytes);
}
