/**
 * Writes a snapshot in chunks, which are stored and sent one by one, while the partition continues
 * to apply entries. Data that the snapshot has not read yet is preserved: pages of columns and
 * session records are copied before they change, freed bytes of tuples stay in place, and logs only
 * grow. Compaction waits until all tuples are written.
 */

import { type NumberMap, Writer } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { SessionId, TimestampMs, TupleId } from '../../../base/ids.ts';
import type { Intent, WaitRequest } from '../../../schema/gen/log.ts';
import type {
  DefinitionItem,
  ReaderItem,
  SnapshotOutboxMessage,
} from '../../../schema/gen/snapshot.ts';
import { levels } from '../../../schema/levels.ts';
import type { SavedItem } from '../jobs/finished-jobs.ts';
import { type Job, savedJob } from '../jobs/job.ts';
import type { PartitionState } from '../partition-state.ts';
import { type SavedSession, saveKnown } from '../sessions/saved-session.ts';
import type { HomeSession, KnownSession } from '../sessions/sessions.ts';
import { type ByteLogCut, recordsOf, runsOf } from '../store/byte-log.ts';
import { type PageColumns, pageRows, RowContent, readCell } from '../store/rows.ts';
import {
  type ItemContents,
  ItemCounts,
  ItemField,
  type ItemKind,
  jobItems,
  outboxMessageItems,
  returningItems,
  writeEvents,
  writeHeader,
  writeItem,
  writeRawItem,
  writeRequest,
  writeTuple,
} from './snapshot-items.ts';

/** Default size of a chunk, in bytes. It takes about a millisecond. */
const chunkBytes = 256 * 1_024;

/** A snapshot that is being written. Call `next` until it returns undefined, or call `abort`. */
export class SnapshotCut {
  /** Index of the last entry that the snapshot contains. */
  readonly appliedIndex: PartitionState['appliedIndex'];
  readonly #state: PartitionState;
  readonly #writer = new Writer(64 * 1_024);
  readonly #pages: readonly PageColumns[];
  readonly #known: readonly KnownSession[];
  /**
   * Sessions that have changed since the start, as they were then. Undefined for those that are
   * already written.
   */
  readonly #saved = new Map<KnownSession, SavedSession | undefined>();
  readonly #home: readonly HomeSession[];
  readonly #endedIds: Float64Array;
  readonly #endedTimestamps: Float64Array;
  readonly #requests: readonly ByteLogCut[];
  readonly #eventLog: ByteLogCut;
  readonly #returning: readonly (readonly TupleId[])[];
  readonly #jobsByRow: NumberMap<Job>;
  /** The jobs of the tuples that are written. Listing a million at once would stop the node for a second. */
  readonly #jobs: { readonly id: TupleId; readonly job: Job }[] = [];
  readonly #outboxMessages: readonly SnapshotOutboxMessage[];
  readonly #readers: Iterable<ReaderItem>;
  readonly #histories: Iterable<SavedItem>;
  readonly #intents: readonly Intent[];
  readonly #waits: readonly WaitRequest[];
  readonly #definitions: readonly DefinitionItem[];
  readonly #items: Generator<void>;
  readonly #counts = new ItemCounts();
  readonly #content = new RowContent();
  /** The current slice is full at this size. */
  #sliceBytes = 0;
  #tuplesHeld = true;
  #ended = false;

  /** Throws LevelTooLow if the state needs a higher level. */
  constructor(state: PartitionState, level: number = state.level) {
    assert(state.division === undefined, 'a split must be complete before a snapshot');
    this.#state = state;
    this.#jobsByRow = state.jobs.cut();
    this.#outboxMessages = [...outboxMessageItems(state)];
    this.#intents = state.intents.all();
    this.#waits = state.waits.all();
    this.#definitions = state.definitions.items();
    if (level < levels.levelMax) checkWritable(level, state, this.#outboxMessages, this.#waits);
    this.#readers = state.readers.items();
    this.#histories = state.finished.items();
    this.#item((writer) => writeHeader(writer, state, level));
    this.appliedIndex = state.appliedIndex;
    state.tuples.slabs.hold();
    this.#pages = state.tuples.rows.beginCut();
    this.#known = [...state.sessions.allKnown()];
    state.sessions.beforeChange = (known) => {
      if (!this.#saved.has(known)) this.#saved.set(known, saveKnown(state, known));
    };
    this.#home = [...state.sessions.allHome()];
    this.#endedIds = Float64Array.from(state.sessions.allEnded().keys());
    this.#endedTimestamps = Float64Array.from(state.sessions.allEnded().values());
    this.#requests = state.requests.cut();
    this.#eventLog = state.eventLog.cut();
    this.#returning = [...returningItems(state)];
    this.#items = this.#write();
  }

  /**
   * Returns the next chunk with exactly `bytesMax` bytes, or fewer at the end. Then returns
   * undefined.
   */
  next(bytesMax: number = chunkBytes): Uint8Array | undefined {
    assert(bytesMax > 0, 'a chunk must not be empty');
    const writer = this.#writer;
    this.#sliceBytes = bytesMax;
    while (!this.#ended && writer.position < bytesMax) {
      if (this.#items.next().done === true) this.abort();
    }
    if (writer.position === 0) return undefined;
    const size = Math.min(bytesMax, writer.position);
    const chunk = writer.bytes.slice(0, size);
    writer.bytes.copyWithin(0, size, writer.position);
    writer.position -= size;
    return chunk;
  }

  /** Releases all data that the snapshot needs. Does nothing after the end or if called twice. */
  abort(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#releaseTuples();
    this.#state.sessions.beforeChange = undefined;
    this.#saved.clear();
  }

  #releaseTuples(): void {
    if (!this.#tuplesHeld) return;
    this.#tuplesHeld = false;
    this.#state.tuples.rows.endCut();
    this.#state.tuples.slabs.release();
  }

  #item(write: (writer: Writer) => void): void {
    const mark = this.#writer.open();
    write(this.#writer);
    this.#writer.close(mark);
  }

  /** Writes and counts an item, and yields. */
  *#put<Kind extends ItemKind>(
    kind: Kind,
    content: ItemContents[Kind],
    count = 1,
  ): Generator<void> {
    this.#counts.add(ItemField[kind], count);
    this.#item((writer) => writeItem(writer, kind, content));
    yield;
  }

  /** Writes the items. Yields when the slice is full, and after each item of a session or log. */
  *#write(): Generator<void> {
    const counts = this.#counts;
    for (const [index, page] of this.#pages.entries()) {
      counts.add(ItemField.tuple, yield* this.#writePage(page, index * pageRows));
      this.#state.tuples.rows.cutHasRead(index);
    }
    this.#releaseTuples();
    for (const session of this.#known) {
      const known = this.#saved.get(session) ?? saveKnown(this.#state, session);
      this.#saved.set(session, undefined);
      yield* this.#put('known', known);
      for (const operation of known.operations) yield* this.#put('operation', operation);
    }
    for (const home of this.#home) yield* this.#put('home', home);
    for (const [i, session] of this.#endedIds.entries()) {
      const endedAtMs = this.#endedTimestamps[i] as TimestampMs;
      yield* this.#put('ended', { session: session as SessionId, endedAtMs });
    }
    for (const share of this.#requests) {
      for (const record of recordsOf(share)) {
        this.#item((writer) => writeRequest(writer, record));
        yield;
      }
      counts.add(ItemField.request, share.count);
    }
    for (const run of runsOf(this.#eventLog)) {
      this.#item((writer) => writeEvents(writer, run));
      yield;
    }
    counts.add(ItemField.events, this.#eventLog.count);
    for (const tuples of this.#returning) yield* this.#put('returning', { tuples }, tuples.length);
    for (const { id, job } of this.#jobs) yield* this.#put('job', savedJob(id, job));
    for (const message of this.#outboxMessages) yield* this.#put('outboxMessage', message);
    for (const item of this.#readers) yield* this.#put('reader', item);
    for (const { item, address } of this.#histories) {
      if (address !== undefined) writeRawItem(this.#writer, ItemField.address, address);
      yield* this.#put('history', item);
    }
    for (const wait of this.#waits) yield* this.#put('wait', wait);
    for (const item of this.#definitions) yield* this.#put('definition', item);
    for (const intent of this.#intents) yield* this.#put('intent', intent);
    this.#item((writer) => writeItem(writer, 'end', counts.end()));
  }

  *#writePage(page: PageColumns, firstRow: number): Generator<void, number> {
    const { tuples } = this.#state;
    const writer = this.#writer;
    const content = this.#content;
    let count = 0;
    for (let cell = 0; cell < pageRows; cell += 1) {
      if (!readCell(page, cell, content)) continue;
      writeTuple(writer, content, tuples.slabs);
      const job = this.#jobsByRow.get(firstRow + cell);
      if (job !== undefined) this.#jobs.push({ id: content.id, job });
      count += 1;
      if (writer.position >= this.#sliceBytes) yield;
    }
    return count;
  }
}

/** Throws LevelTooLow before any tuples are written, because that can be gigabytes of work. */
function checkWritable(
  level: number,
  state: PartitionState,
  outboxMessages: readonly SnapshotOutboxMessage[],
  [wait]: readonly WaitRequest[],
): void {
  const writer = new Writer();
  writer.level = level;
  if (wait !== undefined) writeItem(writer, 'wait', wait);
  for (const { space, definition } of state.definitions.all())
    writeItem(writer, 'definition', { kind: 'definition', space, definition });
  for (const item of state.readers.items())
    if (item.kind === 'readers') writeItem(writer, 'reader', item);
  for (const job of jobItems(state)) {
    writer.reset();
    writeItem(writer, 'job', job);
  }
  for (const outboxMessage of outboxMessages) {
    writer.reset();
    writeItem(writer, 'outboxMessage', outboxMessage);
  }
}
