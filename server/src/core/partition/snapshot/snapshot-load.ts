/**
 * Creates a partition's state from a snapshot. Throws FormatError for an unknown format, and
 * DecodeError for other invalid input.
 */

import { malformed, Reader } from '@tuplet/proto';
import type { FileAddress } from '../../../base/file-address.ts';
import { dataFormatMin } from '../../../base/format-error.ts';
import type { TupleId } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import { required } from '../../../base/wire-fields.ts';
import { readIntent, readWaitRequest } from '../../../schema/gen/log.ts';
import {
  readDefinitionItem,
  readEndedSession,
  readHistoryItem,
  readHomeSession,
  readKnownSession,
  readOperationRecord,
  readReaderItem,
  readReturningTuples,
  readSnapshotEnd,
  readSnapshotHeader,
  readSnapshotJob,
  readSnapshotOutboxMessage,
  type SnapshotEnd,
} from '../../../schema/gen/snapshot.ts';
import { loadedJob } from '../jobs/job.ts';
import { PartitionState } from '../partition-state.ts';
import {
  closedOperation,
  handedBytes,
  type KnownSession,
  resultBytes,
} from '../sessions/sessions.ts';
import type { ReadRecord } from '../store/file-references.ts';
import { noRow, type Row } from '../store/rows.ts';
import { ItemStream } from './item-stream.ts';
import { ItemCounts, ItemField } from './snapshot-items.ts';
import { LoadedTuple, readAddress, readTuple } from './tuple-load.ts';

/** Add the chunks of a snapshot in order; they can have any size. */
export class SnapshotLoader {
  readonly #limits: Partial<StateLimits>;
  readonly #counts = new ItemCounts();
  #state: PartitionState | undefined;
  #last = 0;
  #known: KnownSession | undefined;
  #handed = 0;
  #claimed = 0;
  /** Number of tuples in the snapshot, according to its header. */
  #expected = 0;
  #lists: Generator<void> | undefined;
  readonly #tuple = new LoadedTuple();
  readonly #stream = new ItemStream((field, reader) => this.#item(field, reader));
  readonly #read: ReadRecord | undefined;
  /** The address of the next item's record. */
  #address: FileAddress | undefined;

  constructor(limits: Partial<StateLimits> = {}, read?: ReadRecord) {
    this.#limits = limits;
    this.#read = read;
  }

  /** Adds a chunk. The caller can reuse its memory afterwards. */
  add(chunk: Uint8Array): void {
    this.#stream.add(chunk);
  }

  /**
   * Does a part of the final work, for about a millisecond. Call it after the last chunk until it
   * returns false.
   */
  resume(): boolean {
    this.#lists ??= required(this.#state).tuples.finishLoad();
    return this.#lists.next().done !== true;
  }

  /** Returns the complete state. Call it after the last chunk. */
  finish(): PartitionState {
    if (this.#last !== ItemField.end || !this.#stream.isBetweenItems)
      throw malformed('a snapshot ends early');
    const state = required(this.#state);
    if (this.#counts.end().tuples !== this.#expected)
      throw malformed('the number of tuples differs from the header');
    while (this.resume());
    const { handed, claimed } = state.tuples.counts();
    if (handed !== this.#handed) throw malformed('a tuple is handed over, but to no operation');
    if (claimed !== this.#claimed) throw malformed('a tuple is claimed, but has no job');
    return state;
  }

  #item(field: number, reader: Reader): void {
    if (field === ItemField.address && this.#address === undefined) {
      this.#address = readAddress(reader);
      return;
    }
    const back = field === ItemField.known && this.#last === ItemField.operation;
    if (field < this.#last && !back && field !== ItemField.end)
      throw malformed(
        `the items of the snapshot are in the wrong order: ${field} after ${this.#last}`,
      );
    if (this.#last === ItemField.end) throw malformed('a snapshot has items after its end');
    this.#content(reader, field);
    if (reader.position !== reader.end) throw malformed('an item has unexpected bytes at its end');
    if (this.#address !== undefined) throw malformed('an address belongs to no item');
    this.#last = field;
  }

  #takeAddress(): FileAddress | undefined {
    const address = this.#address;
    this.#address = undefined;
    return address;
  }

  #content(reader: Reader, field: number): void {
    if (field === ItemField.header) {
      if (this.#state !== undefined) throw malformed('a snapshot has two headers');
      const { state, tuples } = readHeader(reader, this.#limits, this.#read);
      state.tuples.expect(tuples);
      this.#expected = tuples;
      this.#state = state;
      return;
    }
    const state = required(this.#state);
    let count = 1;
    if (field === ItemField.tuple) this.#loadTuple(reader, state);
    else if (field === ItemField.known) this.#loadKnown(reader, state);
    else if (field === ItemField.operation) this.#loadOperation(reader, state);
    else if (field === ItemField.home) loadHome(reader, state);
    else if (field === ItemField.ended) {
      const { session, endedAtMs } = readEndedSession(reader);
      state.sessions.mark(session, endedAtMs);
    } else if (field === ItemField.request) state.requests.load(rest(reader));
    else if (field === ItemField.events) count = state.eventLog.load(reader);
    else if (field === ItemField.returning) count = this.#loadReturning(reader, state);
    else if (field === ItemField.job) this.#loadJob(reader, state);
    else if (field === ItemField.outboxMessage) {
      const { to, outboxMessage } = readSnapshotOutboxMessage(copied(reader));
      state.outbox.load(to, outboxMessage);
    } else if (field === ItemField.reader) state.readers.load(readReaderItem(reader));
    else if (field === ItemField.history)
      state.finished.load({ item: readHistoryItem(reader), address: this.#takeAddress() });
    else if (field === ItemField.intent) state.intents.add(readIntent(copied(reader)));
    else if (field === ItemField.wait) state.waits.add(readWaitRequest(reader));
    else if (field === ItemField.definition)
      state.definitions.load(readDefinitionItem(copied(reader)));
    else if (field === ItemField.end) checkEnd(reader, this.#counts.end());
    else throw malformed(`an item of the snapshot has the unknown kind ${field}`);
    this.#counts.add(field, count);
  }

  #loadTuple(reader: Reader, state: PartitionState): void {
    const tuple = this.#tuple;
    tuple.address = this.#takeAddress();
    readTuple(reader, tuple, state);
    const added = state.tuples.load(tuple, reader.bytes, tuple.from, tuple.to);
    if (!added) throw malformed('a tuple appears twice');
  }

  #loadKnown(reader: Reader, state: PartitionState): void {
    const { session, lowWatermark, closed, dividedTake = 0 } = readKnownSession(reader);
    if (state.sessions.state(session) !== 'unknown') throw malformed('a session appears twice');
    state.sessions.know(session, lowWatermark);
    state.sessions.divideTake(session, dividedTake);
    this.#known = required(state.sessions.known(session));
    for (const sequence of closed) this.#known.operations.set(sequence, closedOperation);
  }

  /** Returns the number of tuples. */
  #loadReturning(reader: Reader, state: PartitionState): number {
    const { tuples } = readReturningTuples(reader);
    state.returns.add(tuples.map((id) => heldRow(state, id)));
    this.#handed += tuples.length;
    return tuples.length;
  }

  #loadJob(reader: Reader, state: PartitionState): void {
    const job = readSnapshotJob(copied(reader));
    const { tuple, claimedAtMs } = job;
    const row = state.tuples.rowOf(tuple);
    if (row === noRow || state.tuples.rows.isClaimed(row) !== (claimedAtMs !== undefined))
      throw malformed('a job has no tuple, or one in another state');
    state.jobs.set(row, loadedJob(job));
    if (claimedAtMs !== undefined) this.#claimed += 1;
  }

  #loadOperation(reader: Reader, state: PartitionState): void {
    const known = required(this.#known);
    const record = readOperationRecord(copied(reader));
    const { sequence, handed: ids, change, digest } = record;
    if (change?.kind === 'handed')
      throw malformed('the result of an operation contains handed-over tuples');
    const handed = ids.map((id) => heldRow(state, id));
    let bytes = change === undefined ? 0 : resultBytes(change);
    for (const row of handed) bytes += handedBytes(state.tuples.rows.size(row));
    if (known.operations.has(sequence)) throw malformed('an operation appears twice');
    state.sessions.add({ session: known.id, sequence }, { handed, change, bytes, digest });
    this.#handed += handed.filter((row) => !state.tuples.rows.isClaimed(row)).length;
  }
}

/** Reads the header. Returns an empty state and the number of tuples that follow. */
export function readHeader(
  reader: Reader,
  limits: Partial<StateLimits>,
  read?: ReadRecord,
): { readonly state: PartitionState; readonly tuples: number } {
  const header = readSnapshotHeader(reader);
  const { partition, splits, merges, layout, forgottenLayout } = header;
  const state = new PartitionState({
    partition,
    splits,
    merges,
    layout,
    forgottenLayout,
    limits,
    read,
  });
  state.revisionOffset = header.revisionOffset;
  state.joinedCommands = header.joinedCommands ?? 0;
  state.changeAttempt = header.changeAttempt ?? 0;
  state.level = header.entryLevel ?? header.level;
  state.snapshotLevel = header.level;
  state.format = header.format ?? dataFormatMin;
  state.appliedIndex = header.appliedIndex;
  state.timestampMs = header.timestampMs;
  state.tupleCounter = header.tupleCounter;
  state.sessionCounter = header.sessionCounter;
  state.requests.jumpedAtMs = header.jumpedAtMs ?? 0;
  state.lostTuples = header.lostTuples ?? 0;
  state.eventLog.loadPlaces(header.cut, header.last);
  state.outbox.loadNumbers(header);
  if (!state.dropped.load(header.droppedSpaces))
    throw malformed('the ranges of dropped spaces are invalid');
  return { state, tuples: header.tuples };
}

function heldRow(state: PartitionState, id: TupleId): Row {
  const row = state.tuples.rowOf(id);
  if (row === noRow) throw malformed('an operation has a tuple that is missing');
  if (!state.tuples.rows.isHeld(row))
    throw malformed('an operation has a tuple that was not handed over');
  return row;
}

function loadHome(reader: Reader, state: PartitionState): void {
  const { session, leaseMs, name, ended, owner, program } = readHomeSession(reader);
  if (state.sessions.home(session) !== undefined) throw malformed('a session appears twice');
  state.sessions.open({
    id: session,
    leaseMs,
    name,
    program,
    owner,
    state: ended ? 'ended' : 'open',
  });
}

/** The bytes up to the reader's end. */
function rest(reader: Reader): Uint8Array {
  const start = reader.advance(reader.end - reader.position);
  return reader.bytes.subarray(start, reader.end);
}

/** Copies the rest of an item whose bytes the state keeps, because the memory of the chunk is reused. */
function copied(reader: Reader): Reader {
  return new Reader(rest(reader).slice());
}

function checkEnd(reader: Reader, counts: SnapshotEnd): void {
  const expected = readSnapshotEnd(reader);
  for (const [kind, count] of Object.entries(counts)) {
    if (count !== expected[kind as keyof SnapshotEnd]) {
      throw malformed(
        `a snapshot has ${count} ${kind} items, but its end says ${expected[kind as keyof SnapshotEnd]}`,
      );
    }
  }
}
