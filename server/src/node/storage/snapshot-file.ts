/**
 * The format of a snapshot file: a header in three parts, chunks, and a footer. A CRC covers every
 * byte. Each CRC is seeded with the previous one, so a missing, added or moved chunk is detected.
 *
 * `header: magic 4 · format 4 · group 4 · index 8 · term 8 · CRC 4`, the same in every format
 * `origin: CRC 4 · bytes 4 · replica 4 · context`
 * `files: CRC 4 · bytes 4 · number 4 and size 4 of each file that it needs`
 * `chunk: CRC 4 · bytes 4 (top bit: the chunk continues in the next piece) · bytes`
 * `footer: CRC 4 · all ones 4 · state hash 8 · chunks 8 · bytes of chunks 8`
 */

import { assert } from '../../base/assert.ts';
import type { Disk, DiskFile } from '../../base/environment.ts';
import { checkFormat, dataFormat } from '../../base/format-error.ts';
import { checksum } from '../system/checksum.ts';
import { SnapshotDamaged } from './damage.ts';
import type { SnapshotMark } from './entry.ts';
import type { NamedFiles } from './file-store.ts';
import { getInteger, putInteger } from './frame.ts';
import { isUnreadable, readAround } from './read-around-bad-sectors.ts';

/** Maximum size of a part of a snapshot with its own CRC, in bytes. Larger chunks are split. */
export const snapshotPieceBytesMax: number = 1_024 * 1_024;
/**
 * Maximum size of the data at the start of a snapshot, in bytes. It contains the group's
 * configuration: a few bytes per replica.
 */
const snapshotContextBytesMax = 64 * 1_024;

/** `TSNP`. */
const snapshotMagic = 0x504e5354;
const namedFileBytes = 8;
const headerBytes = 32;
const pieceHeaderBytes = 8;
const replicaBytes = 4;
/** Maximum size of the first two parts of the header, in bytes. */
const headerBytesMax = headerBytes + pieceHeaderBytes + replicaBytes + snapshotContextBytesMax;
const footerBytes = pieceHeaderBytes + 24;
const moreBit = 0x80000000;
const footerLength = 0xffffffff;
export const snapshotReadBytes: number = 2 * snapshotPieceBytesMax;

/** The data at the start of a snapshot, which can be read without the state. */
export interface SnapshotOrigin {
  /** The replica that wrote the snapshot (`ReplicaRecord`). 0 for groups without replicas. */
  readonly replica: number;
  /**
   * The configuration of the group at the snapshot's index, in up to `snapshotContextBytesMax`
   * bytes. Storage does not decode it.
   */
  readonly context: Uint8Array;
  /** The files that the state needs. Undefined: none. */
  readonly files?: NamedFiles;
}

/** Describes a complete snapshot. */
export interface SnapshotSummary extends SnapshotOrigin {
  readonly mark: SnapshotMark;
  /** Hash of the state at `mark.index`, 64 bits. */
  readonly stateHash: bigint;
  /** Size of the file, in bytes. */
  readonly bytes: number;
}

/** Encodes a snapshot in parts. Write each result directly after the previous one. */
export class SnapshotEncoder {
  #crc = 0;
  #pieces = 0;
  #bytes = 0;

  header(mark: SnapshotMark): Uint8Array {
    const bytes = new Uint8Array(headerBytes);
    const view = new DataView(bytes.buffer);
    view.setUint32(0, snapshotMagic, true);
    view.setUint32(4, dataFormat, true);
    view.setUint32(8, mark.group, true);
    putInteger(view, 12, mark.index);
    putInteger(view, 20, mark.term);
    this.#crc = checksum(bytes.subarray(0, headerBytes - 4), 0);
    view.setUint32(headerBytes - 4, this.#crc, true);
    return bytes;
  }

  /** The second part of the header. */
  origin({ replica, context }: SnapshotOrigin): Uint8Array {
    assert(context.length <= snapshotContextBytesMax, 'the context exceeds its limit');
    assert(replica === replica >>> 0, 'a replica number must fit into 32 bits');
    const bytes = new Uint8Array(pieceHeaderBytes + replicaBytes + context.length);
    viewOf(bytes).setUint32(pieceHeaderBytes, replica, true);
    bytes.set(context, pieceHeaderBytes + replicaBytes);
    return this.#seal(bytes, replicaBytes + context.length);
  }

  /** The third part of the header. */
  files(files: NamedFiles): Uint8Array {
    const bytes = new Uint8Array(pieceHeaderBytes + files.size * namedFileBytes);
    const view = viewOf(bytes);
    for (const [at, [number, size]] of [...files].entries()) {
      view.setUint32(pieceHeaderBytes + at * namedFileBytes, number, true);
      view.setUint32(pieceHeaderBytes + at * namedFileBytes + 4, size, true);
    }
    return this.#seal(bytes, files.size * namedFileBytes);
  }

  /**
   * Encodes a part of a chunk, at most `snapshotPieceBytesMax` bytes. `more`: another part follows.
   */
  piece(chunk: Uint8Array, more: boolean): Uint8Array {
    const bytes = new Uint8Array(pieceHeaderBytes + chunk.length);
    bytes.set(chunk, pieceHeaderBytes);
    this.#pieces++;
    this.#bytes += chunk.length;
    return this.#seal(bytes, (chunk.length | (more ? moreBit : 0)) >>> 0);
  }

  footer(stateHash: bigint): Uint8Array {
    const bytes = new Uint8Array(footerBytes);
    const view = new DataView(bytes.buffer);
    view.setBigUint64(8, BigInt.asUintN(64, stateHash), true);
    putInteger(view, 16, this.#pieces);
    putInteger(view, 24, this.#bytes);
    return this.#seal(bytes, footerLength);
  }

  #seal(bytes: Uint8Array, length: number): Uint8Array {
    const view = new DataView(bytes.buffer);
    view.setUint32(4, length, true);
    this.#crc = checksum(bytes.subarray(4), this.#crc);
    view.setUint32(0, this.#crc, true);
    return bytes;
  }
}

/**
 * Reads a snapshot and returns its chunks in order. The bytes are valid only during the call.
 * Chunks are returned before the end of the file was checked. So if SnapshotDamaged is thrown,
 * discard everything that was built from them.
 */
export class SnapshotReader {
  readonly #file: DiskFile;
  readonly #name: string;
  #window: Uint8Array = new Uint8Array(0);
  /** Memory for reading. Several readers can use it one after the other. */
  readonly #memory: Uint8Array | undefined;
  #windowFrom = 0;
  #offset = 0;
  #crc = 0;
  #pieces = 0;
  #bytes = 0;

  constructor(file: DiskFile, name: string, memory?: Uint8Array) {
    this.#memory = memory;
    this.#file = file;
    this.#name = name;
  }

  /** Reads only the header. */
  async readOrigin(expected: SnapshotMark): Promise<SnapshotOrigin> {
    await this.#readHeader(expected);
    const head = await this.#take(pieceHeaderBytes);
    const size = viewOf(head).getUint32(4, true);
    if (size < replicaBytes || size > replicaBytes + snapshotContextBytesMax)
      throw this.#damaged(`its origin record has an invalid size of ${size} bytes`);
    const bytes = await this.#take(pieceHeaderBytes + size);
    this.#check(bytes);
    const context = bytes.slice(pieceHeaderBytes + replicaBytes);
    const origin = { replica: viewOf(bytes).getUint32(pieceHeaderBytes, true), context };
    const files = await this.#readFiles();
    return files.size > 0 ? { ...origin, files } : origin;
  }

  async #readFiles(): Promise<NamedFiles> {
    const size = viewOf(await this.#take(pieceHeaderBytes)).getUint32(4, true);
    const bytes = await this.#take(pieceHeaderBytes + size);
    this.#check(bytes);
    const view = viewOf(bytes);
    const files = new Map<number, number>();
    for (let at = pieceHeaderBytes; at < bytes.length; at += namedFileBytes)
      files.set(view.getUint32(at, true), view.getUint32(at + 4, true));
    return files;
  }

  fileBytes(): Promise<number> {
    return this.#file.size();
  }

  /** Passes each chunk to `see`. */
  async read(expected: SnapshotMark, see: (chunk: Uint8Array) => void): Promise<SnapshotSummary> {
    const chunks = this.chunks(expected);
    for (;;) {
      const next = await chunks.next();
      if (next.done === true) return next.value;
      see(next.value);
    }
  }

  /** Yields the chunks. Each is valid until the next one is requested. */
  async *chunks(expected: SnapshotMark): AsyncGenerator<Uint8Array, SnapshotSummary, undefined> {
    const origin = await this.readOrigin(expected);
    let parts: Uint8Array[] = [];
    for (;;) {
      const head = await this.#take(pieceHeaderBytes);
      const length = viewOf(head).getUint32(4, true);
      if (length === footerLength) {
        if (parts.length > 0) throw this.#damaged('it ends within a chunk');
        return await this.#readFooter(expected, origin);
      }
      const piece = await this.#piece((length & ~moreBit) >>> 0);
      // Copy the part, because the next read can reuse the memory.
      parts.push(parts.length > 0 || length >= moreBit ? piece.slice() : piece);
      if (length >= moreBit) continue;
      yield joined(parts);
      parts = [];
    }
  }

  async #readHeader(expected: SnapshotMark): Promise<void> {
    const header = await this.#take(headerBytes);
    const view = viewOf(header);
    this.#crc = checksum(header.subarray(0, headerBytes - 4), 0);
    if (view.getUint32(headerBytes - 4, true) !== this.#crc)
      throw this.#damaged('the checksum of its header is wrong');
    if (view.getUint32(0, true) !== snapshotMagic)
      throw this.#damaged('the file is not a snapshot');
    checkFormat('snapshot file', view.getUint32(4, true), this.#name);
    const names = [view.getUint32(8, true), getInteger(view, 12), getInteger(view, 20)];
    if (names.join() !== [expected.group, expected.index, expected.term].join()) {
      throw this.#damaged(`its header names another group, index or term (${names.join(', ')})`);
    }
    this.#offset = headerBytes;
  }

  async #piece(size: number): Promise<Uint8Array> {
    if (size > snapshotPieceBytesMax)
      throw this.#damaged(`a piece has ${size} bytes, limit ${snapshotPieceBytesMax}`);
    const bytes = await this.#take(pieceHeaderBytes + size);
    this.#check(bytes);
    this.#pieces++;
    this.#bytes += size;
    return bytes.subarray(pieceHeaderBytes);
  }

  async #readFooter(mark: SnapshotMark, origin: SnapshotOrigin): Promise<SnapshotSummary> {
    const bytes = await this.#take(footerBytes);
    this.#check(bytes);
    const view = viewOf(bytes);
    if (getInteger(view, 16) !== this.#pieces) throw this.#damaged('pieces are missing');
    if (getInteger(view, 24) !== this.#bytes) throw this.#damaged('bytes are missing');
    if ((await this.#file.size()) !== this.#offset)
      throw this.#damaged('there are bytes after its end');
    return { ...origin, mark, stateHash: view.getBigUint64(8, true), bytes: this.#offset };
  }

  /** Checks the CRC of the last bytes, and moves past them. */
  #check(bytes: Uint8Array): void {
    const crc = checksum(bytes.subarray(4), this.#crc);
    if (viewOf(bytes).getUint32(0, true) !== crc) throw this.#damaged('a checksum is wrong');
    this.#crc = crc;
    this.#offset += bytes.length;
  }

  /** Returns bytes at the current offset. They are valid until the next call. */
  async #take(size: number): Promise<Uint8Array> {
    let from = this.#offset - this.#windowFrom;
    if (from + size > this.#window.length) {
      // The first read is small, because the caller may only need the header.
      const wanted = this.#offset === 0 ? headerBytesMax : Math.max(snapshotReadBytes, size);
      this.#window = await this.#file
        .read(this.#offset, wanted, this.#memory)
        .catch((error: unknown) => {
          throw isUnreadable(error) ? this.#damaged(`it cannot be read: ${error.message}`) : error;
        });
      this.#windowFrom = this.#offset;
      from = 0;
    }
    if (from + size > this.#window.length) throw this.#damaged('it is cut short');
    return this.#window.subarray(from, from + size);
  }

  #damaged(what: string): SnapshotDamaged {
    return new SnapshotDamaged(what, { file: this.#name, offset: this.#offset });
  }
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

function joined(parts: readonly Uint8Array[]): Uint8Array {
  const [only] = parts;
  if (only !== undefined && parts.length === 1) return only;
  const whole = new Uint8Array(parts.reduce((bytes, part) => bytes + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/** Reads only the header of a snapshot file. Rejects with FormatError if it is intact, and has another format. */
export async function checkSnapshotFormat(disk: Disk, name: string): Promise<void> {
  const file = await disk.open(name);
  const { bytes } = await readAround(file, 0, headerBytes).finally(() => file.close());
  if (bytes.length < headerBytes) return;
  const view = viewOf(bytes);
  const isIntact = view.getUint32(headerBytes - 4, true) === checksum(bytes.subarray(0, -4), 0);
  if (isIntact) checkFormat('snapshot file', view.getUint32(4, true), name);
}
