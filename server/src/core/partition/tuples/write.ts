/** Writes a tuple, or new contents of one, together with its event. */

import type {
  LogIndex,
  PartitionId,
  Slot,
  SpaceId,
  TimestampMs,
  TupleId,
} from '../../../base/ids.ts';
import { idIn } from '../../../base/ids.ts';
import type { NewTuple } from '../../../schema/gen/log.ts';
import type { StoredTuple, TupleState, WrittenTuple } from '../../../schema/gen/results.ts';
import { dueAt } from '../events/event-codec.ts';
import type { EventLog, EventParts } from '../events/event-log.ts';
import { endOf, finite } from '../store/deadlines.ts';
import type { Row } from '../store/rows.ts';
import { deliveriesMax, failuresCounted } from '../store/rows.ts';

/** The parts of a partition's state that a write changes. */
export interface TupleParts extends EventParts {
  readonly partition: PartitionId;
  readonly eventLog: EventLog;
  /** The counter in the id of the newest tuple. */
  tupleCounter: number;
}

const never = Number.POSITIVE_INFINITY;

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
  originalId: 0,
};

/** Writes a new tuple. It is ready, unless it has a delay or `mustWait` is set. */
export function writeTuple(
  state: TupleParts,
  space: SpaceId,
  tuple: NewTuple,
  writtenAtMs: TimestampMs = state.timestampMs,
  mustWait = false,
): WrittenTuple {
  const { appliedIndex: revision, timestampMs } = state;
  const { original } = tuple;
  const leaseEndMs = endOf(timestampMs, tuple.leaseMs);
  const dueMs = endOf(timestampMs, tuple.delayMs);
  state.tupleCounter += 1;
  newColumns.counter = state.tupleCounter;
  newColumns.revision = revision;
  newColumns.writtenAtMs = writtenAtMs;
  newColumns.originalId = original?.id ?? 0;
  newColumns.space = space;
  newColumns.slot = tuple.slot;
  newColumns.leaseEndMs = leaseEndMs;
  newColumns.dueMs = dueMs;
  newColumns.state = dueMs < never || mustWait ? 'delayed' : 'ready';
  newColumns.deliveries = Math.min(original?.deliveries ?? 0, deliveriesMax);
  newColumns.failures = Math.min(original?.failures ?? 0, failuresCounted);
  const row = state.tuples.add(newColumns, tuple.bytes);
  state.eventLog.add('written', state, row, dueMs < never ? dueAt(dueMs) : undefined);
  const id = idIn(state.partition, state.tupleCounter) as TupleId;
  return { id, revision, leaseEndMs: finite(leaseEndMs) };
}

/** Gives a tuple new contents. It keeps its id and its state. Returns it as it was. */
export function rewriteTuple(
  state: TupleParts,
  row: Row,
  contents: {
    readonly revision: LogIndex;
    readonly bytes: Uint8Array;
    readonly leaseEndMs: number;
  },
): StoredTuple {
  const old = state.tuples.kept(row);
  state.tuples.replace(row, contents);
  state.eventLog.add('replaced', state, row, old);
  return old;
}
