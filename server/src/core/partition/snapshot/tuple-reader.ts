/**
 * Reads only the tuples of a snapshot, for checksums, exports and restores of backups. Throws
 * FormatError for an unknown format, and DecodeError for other invalid input.
 */
import { malformed, Reader } from '@tuplet/proto';
import type { StateLimits } from '../../../base/limits.ts';
import { required } from '../../../base/wire-fields.ts';
import { type Intent, readIntent } from '../../../schema/gen/log.ts';
import {
  type DefinitionItem,
  type ReaderItem,
  readDefinitionItem,
  readHistoryItem,
  readReaderItem,
  readSnapshotEnd,
  readSnapshotJob,
  readSnapshotOutboxMessage,
  type SnapshotJob,
  type SnapshotOutboxMessage,
} from '../../../schema/gen/snapshot.ts';
import type { SavedItem } from '../jobs/finished-jobs.ts';
import type { PartitionState } from '../partition-state.ts';
import type { ReadRecord } from '../store/file-references.ts';
import { ItemStream } from './item-stream.ts';
import { ItemField } from './snapshot-items.ts';
import { readHeader } from './snapshot-load.ts';
import { LoadedTuple, readAddress, readTuple } from './tuple-load.ts';

/** Receives the contents of a snapshot. */
interface TupleListener {
  /**
   * Called first, once, with an empty state from the header and the number of tuples that follow.
   */
  begun(state: PartitionState, tuples: number): void;
  /**
   * Called for each tuple. Its encoding is `bytes` from `tuple.from` to `tuple.to`, unless it has
   * an address or a record. Both arguments are valid only during the call.
   */
  tuple(tuple: LoadedTuple, bytes: Uint8Array): void;
  /** Called for tuples that were not delivered to another partition yet. */
  outboxMessage?(outboxMessage: SnapshotOutboxMessage): void;
  /** Called after all tuples, for each one that is claimed, has failed or has steps. */
  job?(job: SnapshotJob): void;
  /** Called for named readers and their events. The item is valid only during the call. */
  reader?(item: ReaderItem): void;
  /** Called after all tuples, for each prepared part of a transaction. */
  intent?(intent: Intent): void;
  /** Called for definitions and their recent takes. */
  definition?(item: DefinitionItem): void;
  /** Called for the parts of histories, with their address or record. Valid only during the call. */
  history?(saved: SavedItem, record: Uint8Array | undefined): void;
}

/** Add the chunks of a snapshot in order; they can have any size. */
export class TupleReader {
  readonly #listener: TupleListener;
  readonly #limits: Partial<StateLimits>;
  readonly #stream = new ItemStream((field, reader) => this.#item(field, reader));
  readonly #tuple = new LoadedTuple();
  readonly #read: ReadRecord | undefined;
  #state: PartitionState | undefined;
  #expected = 0;
  #count = 0;
  #hasEnded = false;

  constructor(listener: TupleListener, limits: Partial<StateLimits> = {}, read?: ReadRecord) {
    this.#read = read;
    this.#listener = listener;
    this.#limits = limits;
  }

  /** Adds a chunk. The caller can reuse its memory afterwards. */
  add(chunk: Uint8Array): void {
    this.#stream.add(chunk);
  }

  /** Call it after the last chunk. Throws DecodeError if the snapshot is incomplete. */
  finish(): void {
    if (!this.#hasEnded || !this.#stream.isBetweenItems) throw malformed('a snapshot ends early');
    if (this.#count !== this.#expected)
      throw malformed('the number of tuples differs from the header');
  }

  #item(field: number, reader: Reader): void {
    if (this.#hasEnded) throw malformed('a snapshot has items after its end');
    const tuple = this.#tuple;
    if (field === ItemField.address) tuple.address = readAddress(reader);
    else if (field === ItemField.record)
      tuple.record = new Uint8Array(reader.bytes.subarray(reader.position, reader.end));
    else {
      this.#content(field, reader);
      tuple.address = tuple.record = undefined;
    }
  }

  #content(field: number, reader: Reader): void {
    if (field === ItemField.header) this.#begin(reader);
    else if (field === ItemField.tuple) this.#see(reader, required(this.#state));
    else if (field === ItemField.intent) this.#listener.intent?.(readIntent(this.#copied(reader)));
    else if (field === ItemField.outboxMessage)
      this.#listener.outboxMessage?.(readSnapshotOutboxMessage(this.#copied(reader)));
    else if (field === ItemField.job) this.#listener.job?.(readSnapshotJob(this.#copied(reader)));
    else if (field === ItemField.reader) this.#listener.reader?.(readReaderItem(reader));
    else if (field === ItemField.definition)
      this.#listener.definition?.(readDefinitionItem(this.#copied(reader)));
    else if (field === ItemField.history) {
      const { address, record } = this.#tuple;
      this.#listener.history?.({ item: readHistoryItem(reader), address }, record);
    } else if (field === ItemField.end) this.#end(reader);
  }

  /** Copies an item, because the memory of the chunk is reused. */
  #copied({ bytes, position, end }: Reader): Reader {
    return new Reader(bytes.slice(position, end));
  }

  #begin(reader: Reader): void {
    if (this.#state !== undefined) throw malformed('a snapshot has two headers');
    const { state, tuples } = readHeader(reader, this.#limits, this.#read);
    this.#state = state;
    this.#expected = tuples;
    this.#listener.begun(state, tuples);
  }

  #see(reader: Reader, state: PartitionState): void {
    readTuple(reader, this.#tuple, state);
    this.#count += 1;
    this.#listener.tuple(this.#tuple, reader.bytes);
  }

  #end(reader: Reader): void {
    if (readSnapshotEnd(reader).tuples !== this.#count)
      throw malformed('the number of tuples differs from the end of the snapshot');
    this.#hasEnded = true;
  }
}
