/**
 * Batches of messages between nodes: `RaftBatch` of raft.proto and `CoordinationBatch` of
 * coordination.proto, which have the same fields. Items are encoded when they are added, so that the
 * caller can reuse their memory.
 */
import { EncodeError, malformed, Reader, Writer } from '@tuplet/proto';
import type { NodeId } from '../../../base/ids.ts';
import {
  enter,
  leave,
  lengthTag,
  nextTag,
  openField,
  positive,
  unknownField,
  varintTag,
  writeNumber,
} from '../../../base/wire-fields.ts';
import { levels } from '../../../schema/levels.ts';
import type { PayloadMemory } from './payload-memory.ts';

/**
 * A buffer for batches is kept for the next batch only up to this size, in bytes. Most batches are
 * much smaller.
 */
const keptBufferBytesMax = 256 * 1_024;

/** How a kind of batch encodes its items. */
export interface BatchFormat<Item> {
  /** Maximum number of items in a batch. */
  readonly itemsMax: number;
  /** Maximum size of a batch, in bytes. */
  readonly bytesMax: number;
  readonly write: (writer: Writer, item: Item) => void;
  /** Reads an item up to the reader's end. The item must keep only bytes that `memory` has copied. */
  readonly read: (reader: Reader, memory: PayloadMemory) => Item;
}

/** The messages from one node to another. */
export interface Batch<Item> {
  readonly from: NodeId;
  readonly to: NodeId;
  /** In the order in which they were added. */
  readonly items: readonly Item[];
}

const tags = { from: varintTag(1), to: varintTag(2), items: lengthTag(3) } as const;

/** Collects the messages to one node. */
export class BatchWriter<Item> {
  readonly #format: BatchFormat<Item>;
  readonly #from: NodeId;
  readonly #to: NodeId;
  #writer = new Writer();
  #count = 0;

  constructor(format: BatchFormat<Item>, from: NodeId, to: NodeId) {
    this.#format = format;
    this.#from = from;
    this.#to = to;
    this.#begin();
  }

  /** The number of items in the batch. */
  get count(): number {
    return this.#count;
  }

  /** The current size of the batch in bytes. */
  get bytes(): number {
    return this.#writer.position;
  }

  /**
   * Adds an item, written at a level (schema/levels.ts). Returns false if it does not fit: then send the
   * result of `finish` and add it again. Throws EncodeError if it is invalid, or too large for any batch.
   */
  add(item: Item, level: number = levels.levelMax): boolean {
    const { itemsMax, bytesMax, write } = this.#format;
    if (this.#count === itemsMax) return false;
    const writer = this.#writer;
    writer.level = level;
    const before = writer.position;
    let isWhole = false;
    try {
      const mark = openField(writer, 3);
      write(writer, item);
      writer.close(mark);
      isWhole = true;
    } finally {
      // If encoding fails, keep the other items and remove only this one.
      if (!isWhole) writer.position = before;
    }
    const bytes = writer.position;
    if (bytes > bytesMax) {
      writer.position = before;
      if (this.#count > 0) return false;
      const message = `the message to another node has ${bytes} bytes, limit ${bytesMax}; send less in one call`;
      throw new EncodeError({ reason: 'REQUEST_TOO_LARGE', field: '', message });
    }
    this.#count += 1;
    return true;
  }

  /** Returns the batch, which then belongs to the caller, and starts the next one. */
  finish(): Buffer {
    // Small batches share a pooled buffer, because they are released soon.
    const bytes = Buffer.allocUnsafe(this.#writer.position);
    bytes.set(this.#writer.view());
    if (this.#writer.bytes.length > keptBufferBytesMax) this.#writer = new Writer();
    this.#begin();
    return bytes;
  }

  #begin(): void {
    const writer = this.#writer;
    writer.reset();
    this.#count = 0;
    writeNumber(writer, 1, this.#from);
    writeNumber(writer, 2, this.#to);
  }
}

/**
 * Decodes a batch. The result shares no memory with it. Throws DecodeError if the batch is malformed.
 */
export function readBatch<Item>(
  { itemsMax, bytesMax, read }: Omit<BatchFormat<Item>, 'write'>,
  bytes: Uint8Array,
  memory: PayloadMemory,
): Batch<Item> {
  if (bytes.length > bytesMax) throw malformed('a batch has too many bytes');
  const reader = new Reader(bytes);
  let from = 0;
  let to = 0;
  const items: Item[] = [];
  for (let tag = 0; reader.position < reader.end;) {
    tag = nextTag(reader, tag, tag === tags.items);
    if (tag === tags.from) from = reader.uint64();
    else if (tag === tags.to) to = reader.uint64();
    else if (tag !== tags.items) throw unknownField();
    else if (items.length === itemsMax) throw malformed('a batch has too many items');
    else {
      const end = enter(reader);
      items.push(read(reader, memory));
      leave(reader, end);
    }
  }
  return { from: positive(from) as NodeId, to: positive(to) as NodeId, items };
}
