/**
 * Writes the items of a snapshot (`tuplet.internal.v1.SnapshotItem`). snapshot-load.ts reads them.
 */
import { copyBytes, type Writer } from '@tuplet/proto';
import { addressBytes } from '../../../base/file-address.ts';
import type { SessionId, TimestampMs, TupleId } from '../../../base/ids.ts';
import {
  decodeMessage,
  lengthTag,
  numberSize,
  openField,
  putNumber,
} from '../../../base/wire-fields.ts';
import { type WaitRequest, writeWaitRequest } from '../../../schema/gen/log.ts';
import {
  type DefinitionItem,
  type HistoryItem,
  type KnownSession,
  type OperationRecord,
  type ReaderItem,
  readRequestResult,
  type SnapshotEnd,
  type SnapshotJob,
  type SnapshotOutboxMessage,
  writeDefinitionItem,
  writeEndedSession,
  writeHistoryItem,
  writeHomeSession,
  writeKnownSession,
  writeOperationRecord,
  writeReaderItem,
  writeRequestResult,
  writeReturningTuples,
  writeSnapshotEnd,
  writeSnapshotHeader,
  writeSnapshotJob,
  writeSnapshotOutboxMessage,
} from '../../../schema/gen/snapshot.ts';
import { featureLevels, levels, needLevel } from '../../../schema/levels.ts';
import type { ByteRun } from '../events/byte-log.ts';
import { savedJob } from '../jobs/job.ts';
import type { PartitionState } from '../partition-state.ts';
import type { HomeSession } from '../sessions.ts';
import { type RowContent, stateNumbers } from '../tuples/rows.ts';
import type { Slabs } from '../tuples/slabs.ts';
import { tupleTags } from './tuple-load.ts';

/**
 * Maximum number of ids in a snapshot item for tuples that must return to their space. About 8 KiB.
 */
const snapshotReturningMax = 1_000;

/** The fields of SnapshotItem. */
export const ItemField = {
  header: 1,
  tuple: 2,
  known: 3,
  operation: 4,
  home: 5,
  ended: 6,
  request: 7,
  events: 8,
  returning: 9,
  job: 10,
  outboxMessage: 11,
  end: 12,
  reader: 13,
  address: 14,
  record: 15,
  history: 16,
  wait: 17,
  definition: 18,
} as const;

/** Number of items of each kind. */
export type ItemCounts = { -readonly [K in keyof SnapshotEnd]: SnapshotEnd[K] };

/** A counter for each kind, starting at 0. */
export function noItems(): ItemCounts {
  return {
    tuples: 0,
    known: 0,
    home: 0,
    ended: 0,
    requests: 0,
    events: 0,
    operations: 0,
    returning: 0,
    jobs: 0,
    outboxMessages: 0,
    readers: undefined,
    histories: undefined,
    waits: undefined,
    definitions: undefined,
  };
}

/** Writes an item as a message. */
function writeItem<T>(
  writer: Writer,
  field: number,
  write: (writer: Writer, content: T) => void,
  content: T,
): void {
  const mark = openField(writer, field);
  write(writer, content);
  writer.close(mark);
}

/** Writes an item whose content is already encoded, with its length first. */
export function writeRawItem(writer: Writer, field: number, content: Uint8Array): void {
  const tag = lengthTag(field);
  writer.uint32(numberSize(tag) + numberSize(content.length) + content.length);
  writer.uint32(tag);
  writer.lengthDelimited(content);
}

export function writeHeader(
  writer: Writer,
  state: PartitionState,
  level: number = state.level,
): void {
  writeItem(writer, ItemField.header, writeSnapshotHeader, {
    level,
    partition: state.partition,
    appliedIndex: state.appliedIndex,
    timestampMs: state.timestampMs,
    tupleCounter: state.tupleCounter,
    sessionCounter: state.sessionCounter,
    cut: state.eventLog.cutPlace,
    last: state.eventLog.lastPlace,
    droppedSpaces: state.dropped.ranges(),
    tuples: state.tuples.count,
    ...state.outbox.numbers(),
    ...state.takeLimits.saved(),
    ...(state.level < level && { entryLevel: state.level }),
    ledSinceMs: state.requests.ledSinceMs || undefined,
    lostTuples: state.lostTuples || undefined,
    splits: state.family.splits,
    // Only level 20 has attempts, and none is pending when the level is lowered.
    splitAttempt: (level >= featureLevels.splits && state.splitAttempt) || undefined,
    aheadUs: state.aheadUs || undefined,
  });
}

/**
 * Writes the item of a tuple, with its length first. The length is computed before, because adding
 * it later would move the bytes, and a snapshot can have a million tuples.
 *
 * Of a tuple in a file, it writes the address and the stub, unless it gets the `whole` tuple.
 */
export function writeTuple(
  writer: Writer,
  id: TupleId,
  row: RowContent,
  slabs: Slabs,
  whole?: Uint8Array,
): void {
  const { revision, space, slot, writtenAtMs, leaseEndMs, deliveries, place } = row;
  const isStub = row.stubBytes > 0 && whole === undefined;
  const size = isStub ? row.stubBytes - addressBytes : row.size;
  if (isStub) {
    // Like `writeRawItem`, but without a view.
    writer.uint32(2 + addressBytes);
    writer.reserve(2 + addressBytes);
    const start = putNumber(
      writer.bytes,
      writer.position,
      lengthTag(ItemField.address),
      addressBytes,
    );
    slabs.copyInto(place, addressBytes, writer.bytes, start);
    writer.position = start + addressBytes;
  }
  const leased = leaseEndMs < Number.POSITIVE_INFINITY;
  const isDue = row.dueMs < Number.POSITIVE_INFINITY;
  let length = 3 + numberSize(id) + numberSize(revision) + numberSize(space);
  if (slot > 0) length += 1 + numberSize(slot);
  if (writtenAtMs > 0) length += 1 + numberSize(writtenAtMs);
  if (leased) length += 1 + numberSize(leaseEndMs);
  if (deliveries > 0) length += 1 + numberSize(deliveries);
  if (row.state !== 'ready') length += 2;
  if (row.failures > 0) length += 1 + numberSize(row.failures);
  if (isDue) length += 1 + numberSize(row.dueMs);
  if (row.group > 0) length += 1 + numberSize(row.group);
  if (size > 0) length += 1 + numberSize(size) + size;
  if (isStub) length += 1 + numberSize(row.size);
  if (row.originalId > 0) length += 1 + numberSize(row.originalId);
  if (row.keyHash > 0) length += 1 + numberSize(row.keyHash);
  const itemLength = 1 + numberSize(length) + length;
  writer.uint32(itemLength);
  writer.reserve(itemLength);
  const target = writer.bytes;
  let at = putNumber(target, writer.position, lengthTag(ItemField.tuple), length);
  at = putNumber(target, at, tupleTags.id, id);
  at = putNumber(target, at, tupleTags.revision, revision);
  at = putNumber(target, at, tupleTags.space, space);
  if (slot > 0) at = putNumber(target, at, tupleTags.slot, slot);
  if (writtenAtMs > 0) at = putNumber(target, at, tupleTags.writtenAtMs, writtenAtMs);
  if (leased) at = putNumber(target, at, tupleTags.leaseEndMs, leaseEndMs);
  if (deliveries > 0) at = putNumber(target, at, tupleTags.deliveries, deliveries);
  if (row.state !== 'ready') at = putNumber(target, at, tupleTags.state, stateNumbers[row.state]);
  if (row.failures > 0) at = putNumber(target, at, tupleTags.failures, row.failures);
  if (isDue) at = putNumber(target, at, tupleTags.dueMs, row.dueMs);
  if (row.group > 0) at = putNumber(target, at, tupleTags.group, row.group);
  if (size > 0) {
    at = putNumber(target, at, tupleTags.bytes, size);
    const from = slabs.startOf(place) + (isStub ? addressBytes : 0);
    if (whole === undefined) copyBytes(target, at, slabs.chunkOf(place), from, from + size);
    else target.set(whole, at);
    at += size;
  }
  if (isStub) at = putNumber(target, at, tupleTags.size, row.size);
  if (row.originalId > 0) at = putNumber(target, at, tupleTags.originalId, row.originalId);
  if (row.keyHash > 0) at = putNumber(target, at, tupleTags.keyHash, row.keyHash);
  writer.position = at;
}

export function writeKnown(
  writer: Writer,
  {
    id,
    lowWatermark,
    closed,
    dividedTake,
  }: Omit<KnownSession, 'session'> & { readonly id: SessionId },
): void {
  const known = { session: id, lowWatermark, closed, dividedTake };
  writeItem(writer, ItemField.known, writeKnownSession, known);
}

export function writeOperation(writer: Writer, operation: OperationRecord): void {
  writeItem(writer, ItemField.operation, writeOperationRecord, operation);
}

export function writeHome(writer: Writer, home: HomeSession): void {
  const { id: session, leaseMs, name, state, touched, owner } = home;
  const ended = state === 'ended';
  const content = { session, leaseMs, name, ended, touched: [...touched], owner };
  writeItem(writer, ItemField.home, writeHomeSession, content);
}

export function writeEnded(writer: Writer, session: SessionId, endedAtMs: TimestampMs): void {
  writeItem(writer, ItemField.ended, writeEndedSession, { session, endedAtMs });
}

/** Writes the result of a request, which is already encoded, but perhaps at a higher level. */
export function writeRequest(writer: Writer, record: Uint8Array): void {
  if (writer.level < levels.levelMax) {
    const result = decodeMessage(readRequestResult, record);
    writeItem(writer, ItemField.request, writeRequestResult, result);
    return;
  }
  writer.uint32(lengthTag(ItemField.request));
  writer.lengthDelimited(record);
}

/** Writes events, which are already encoded. */
export function writeEvents(writer: Writer, { bytes, from, to }: ByteRun): void {
  writer.uint32(lengthTag(ItemField.events));
  writer.lengthDelimited(bytes.subarray(from, to));
}

/** The tuples that wait to return to the space, in order, one list per item. */
export function* returningItems(state: PartitionState): Generator<readonly TupleId[]> {
  let ids: TupleId[] = [];
  for (const row of state.returns.rows()) {
    ids.push(state.tuples.idOf(row));
    if (ids.length < snapshotReturningMax) continue;
    yield ids;
    ids = [];
  }
  if (ids.length > 0) yield ids;
}

export function writeReturning(writer: Writer, tuples: readonly TupleId[]): void {
  writeItem(writer, ItemField.returning, writeReturningTuples, { tuples });
}

/** The present jobs of a partition in the format of snapshots. */
export function* jobItems({ jobs, tuples }: PartitionState): Generator<SnapshotJob> {
  for (const row of jobs.rows()) yield savedJob(tuples.idOf(row), jobs.of(row));
}

export function writeJob(writer: Writer, job: SnapshotJob): void {
  writeItem(writer, ItemField.job, writeSnapshotJob, job);
}

/** The messages in the outbox, in order for each receiver. */
export function* outboxMessageItems({ outbox }: PartitionState): Generator<SnapshotOutboxMessage> {
  for (const to of outbox.receivers())
    for (const outboxMessage of outbox.to(to)) yield { to, outboxMessage };
}

export function writeOutboxMessageItem(writer: Writer, outboxMessage: SnapshotOutboxMessage): void {
  writeItem(writer, ItemField.outboxMessage, writeSnapshotOutboxMessage, outboxMessage);
}

export function writeReader(writer: Writer, item: ReaderItem): void {
  writeItem(writer, ItemField.reader, writeReaderItem, item);
}

export function writeHistory(writer: Writer, item: HistoryItem): void {
  writeItem(writer, ItemField.history, writeHistoryItem, item);
}

export function writeWait(writer: Writer, wait: WaitRequest): void {
  needLevel(writer, featureLevels.jobLife, 'a job that waits');
  writeItem(writer, ItemField.wait, writeWaitRequest, wait);
}

export function writeDefinition(writer: Writer, item: DefinitionItem): void {
  needLevel(writer, featureLevels.definitions, 'the definition of a tag');
  writeItem(writer, ItemField.definition, writeDefinitionItem, item);
}

export function writeEnd(writer: Writer, counts: ItemCounts): void {
  writeItem(writer, ItemField.end, writeSnapshotEnd, counts);
}
