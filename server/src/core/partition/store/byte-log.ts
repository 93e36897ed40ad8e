/**
 * Stores events and results as records of bytes. New ones are appended, and old ones are removed
 * from the front. The memory is outside the JavaScript heap. Stored bytes never change, so a
 * snapshot can share them while the log grows.
 */
import { copyBytes, malformed, type Reader } from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';

/**
 * Blocks grow up to this size. So an idle partition uses little memory, and a busy one few objects.
 */
const blockBytesMax = 65_536;
const blockBytesMin = 4_096;
const lengthBytes = 4;

/** Memory for the next record, which can be written as bytes or as numbers. */
export interface Room {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  /** Offset at which the record must start. The space for its length is before that. */
  readonly writeAt: number;
}

interface Block extends Room {
  /** Log position of the block's first byte. */
  readonly start: number;
  writeAt: number;
}

/** The records between two positions, for a snapshot. */
export interface ByteLogCut {
  readonly count: number;
  readonly blocks: readonly Block[];
  readonly first: number;
  readonly end: number;
}

/**
 * A log of records. The position of a record is the number of bytes that were added before it.
 * Positions differ between replicas.
 */
export class ByteLog {
  readonly #blocks: Block[] = [];
  /** The block for new records. */
  #newest: Block | undefined;
  #first = 0;
  #end = 0;
  #count = 0;
  #payloadBytes = 0;

  /** Position of the oldest record, or `end` if the log is empty. */
  get first(): number {
    return this.#first;
  }

  /** Position after the newest record. */
  get end(): number {
    return this.#end;
  }

  get count(): number {
    return this.#count;
  }

  /** Size of the records without overhead. The same on every replica. */
  get payloadBytes(): number {
    return this.#payloadBytes;
  }

  /** Size of all allocated blocks. */
  get heldBytes(): number {
    let bytes = 0;
    for (const block of this.#blocks) bytes += block.bytes.length;
    return bytes;
  }

  /** Appends a copy of `source`. Returns the position of the record. */
  append(source: Uint8Array): number {
    const { bytes, writeAt } = this.room(source.length);
    copyBytes(bytes, writeAt, source, 0, source.length);
    return this.commit(source.length);
  }

  /**
   * Returns memory for a record of up to `lengthMax` bytes. Write the record, then call `commit`.
   */
  room(lengthMax: number): Room {
    const newest = this.#newest;
    if (newest !== undefined && newest.writeAt + lengthMax <= newest.bytes.length) return newest;
    return this.#open(lengthBytes + lengthMax);
  }

  /** Appends the record that was written to `room`. Returns its position. */
  commit(length: number): number {
    const block = present(this.#newest, 'call room before writing');
    const { bytes, view, writeAt } = block;
    assert(writeAt + length <= bytes.length, 'a record must fit into its block');
    view.setUint32(writeAt - lengthBytes, length, true);
    block.writeAt += length + lengthBytes;
    const position = this.#end;
    this.#end += length + lengthBytes;
    this.#count += 1;
    this.#payloadBytes += length;
    return position;
  }

  /**
   * Appends several records at once, in the encoding of `runsOf`. Returns their number. Throws
   * DecodeError if the bytes are invalid or a record has less than `lengthMin` bytes.
   */
  appendRun(reader: Reader, lengthMin: number): number {
    const { bytes, position: from, end: to } = reader;
    const room = this.room(Math.max(0, to - from - lengthBytes));
    room.bytes.set(bytes.subarray(from, to), room.writeAt - lengthBytes);
    let count = 0;
    for (let at = from; at < to; count += 1) {
      reader.advance(lengthBytes);
      const length = readLength(bytes, at) >>> 0;
      if (length < lengthMin) throw malformed('a record is too short');
      at = reader.advance(length) + length;
      this.commit(length);
    }
    return count;
  }

  /** Changes one byte of a record. Not allowed after a snapshot has read the record. */
  patch(position: number, offset: number, value: number): void {
    const block = this.#blockOf(position);
    block.bytes[position - block.start + lengthBytes + offset] = value;
  }

  /** Returns a view of the record at a position. Valid until the record is removed. */
  at(position: number): Uint8Array {
    return recordAt(this.#blockOf(position), position);
  }

  /**
   * The memory with the record at a position. With `startOf`, it can be read without creating a
   * view.
   */
  viewOf(position: number): DataView {
    return this.#blockOf(position).view;
  }

  /** Offset of a record in the memory from `viewOf`. */
  startOf(position: number): number {
    return position - this.#blockOf(position).start + lengthBytes;
  }

  /** Position of the next record, or `end` after the newest. */
  next(position: number): number {
    const block = this.#blockOf(position);
    return position + lengthBytes + readLength(block.bytes, position - block.start);
  }

  /** Removes the oldest record. */
  cutFirst(): void {
    assert(this.#first < this.#end, 'there must be a record to remove');
    const next = this.next(this.#first);
    this.#count -= 1;
    this.#payloadBytes -= next - this.#first - lengthBytes;
    this.#first = next;
    const oldest = present(this.#blocks[0], 'a record must be in a block');
    if (next < endOf(oldest)) return;
    this.#blocks.shift();
    if (oldest === this.#newest) this.#newest = undefined;
  }

  cutAll(): void {
    this.#blocks.length = 0;
    this.#newest = undefined;
    this.#first = this.#end;
    this.#count = 0;
    this.#payloadBytes = 0;
  }

  /**
   * Returns the position of the first record for which `reached` returns true, or `end`. It must then
   * return true for all later records as well. Reads one record of some blocks, and the records of one.
   */
  search(reached: (record: Uint8Array) => boolean): number {
    if (this.#first === this.#end) return this.#end;
    let low = this.#blockIndexOf(this.#first);
    let high = this.#blocks.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      const block = present(this.#blocks[middle], 'the block must exist');
      if (reached(recordAt(block, block.start))) high = middle - 1;
      else low = middle;
    }
    const block = present(this.#blocks[low], 'the block must exist');
    let position = Math.max(block.start, this.#first);
    while (position < this.#end && !reached(this.at(position))) position = this.next(position);
    return position;
  }

  /** Returns the current records, for a snapshot. */
  cut(): ByteLogCut {
    const { count, first, end } = this;
    return { count, blocks: [...this.#blocks], first, end };
  }

  #open(size: number): Block {
    const grown = (this.#newest?.bytes.length ?? 0) * 2;
    const usual = Math.min(blockBytesMax, Math.max(blockBytesMin, grown));
    const bytes = new Uint8Array(Math.max(usual, size));
    const view = new DataView(bytes.buffer);
    const block = { bytes, view, start: this.#end, writeAt: lengthBytes };
    this.#blocks.push(block);
    this.#newest = block;
    return block;
  }

  #blockOf(position: number): Block {
    // Most lookups are for the first or last block.
    const newest = this.#newest;
    if (newest !== undefined && position >= newest.start) return newest;
    const oldest = this.#blocks[0];
    if (oldest !== undefined && position < endOf(oldest)) return oldest;
    return present(this.#blocks[this.#blockIndexOf(position)], 'the block must exist');
  }

  #blockIndexOf(position: number): number {
    return blockIndexOf(this.#blocks, position);
  }
}

/** Records next to each other. Before each one is its length, as a little-endian 32-bit number. */
export interface ByteRun {
  readonly bytes: Uint8Array;
  readonly from: number;
  readonly to: number;
}

/** Returns the records in runs of at most one block each. */
export function* runsOf(cut: ByteLogCut): Generator<ByteRun> {
  for (const [i, { bytes, start }] of cut.blocks.entries()) {
    const end = Math.min(cut.end, cut.blocks[i + 1]?.start ?? cut.end);
    const from = Math.max(cut.first, start) - start;
    if (end - start > from) yield { bytes, from, to: end - start };
  }
}

/** Returns the records one by one. */
export function* recordsOf(cut: ByteLogCut): Generator<Uint8Array> {
  let position = cut.first;
  for (let i = blockIndexOf(cut.blocks, position); position < cut.end; i += 1) {
    const block = present(cut.blocks[i], 'the block must exist');
    const next = cut.blocks[i + 1];
    const end = Math.min(cut.end, next === undefined ? cut.end : next.start);
    while (position < end) {
      const record = recordAt(block, position);
      yield record;
      position += lengthBytes + record.length;
    }
  }
}

/** Log position after the last record of a block. */
function endOf({ start, writeAt }: Block): number {
  return start + writeAt - lengthBytes;
}

function readLength(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  return low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24);
}

function blockIndexOf(blocks: readonly Block[], position: number): number {
  let low = 0;
  let high = blocks.length - 1;
  while (low < high) {
    const middle = (low + high + 1) >> 1;
    if (present(blocks[middle], 'the block must exist').start <= position) low = middle;
    else high = middle - 1;
  }
  return low;
}

function recordAt(block: Block, position: number): Uint8Array {
  const at = position - block.start;
  const size = readLength(block.bytes, at);
  return block.bytes.subarray(at + lengthBytes, at + lengthBytes + size);
}
