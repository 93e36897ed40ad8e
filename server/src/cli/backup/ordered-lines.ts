import { readSync } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { BackupError } from '../../base/backup-error.ts';

/** Number of bytes read back at once. A single longer line is still accepted. */
const chunkBytes = 262_144;

/** A range of bytes in the file. */
interface Piece {
  readonly from: number;
  to: number;
  readonly edit?: (line: string) => string;
}

/**
 * Sorts the lines of partitions by tuple id, oldest first. They arrive in memory order, where new
 * tuples have reused the places of taken ones. The lines are kept in a temporary file; only two
 * numbers per line are in memory.
 */
export class OrderedLines {
  readonly #file: FileHandle;
  readonly #ids: number[] = [];
  /** End offset of each line. The next line starts there. */
  readonly #ends: number[] = [];
  #waiting: string[] = [];
  #written = 0;

  /** `file` must be open for reading and writing, and used by nothing else. */
  constructor(file: FileHandle) {
    this.#file = file;
  }

  get count(): number {
    return this.#ids.length;
  }

  /** Compares all ids, so call it rarely. */
  has(id: number): boolean {
    return this.#ids.includes(id);
  }

  /** Keeps only the first lines that were added. They must have been flushed. */
  truncate(count: number): void {
    this.#ids.length = count;
    this.#ends.length = count;
    this.#waiting = [];
    this.#written = this.#ends.at(-1) ?? 0;
  }

  add(id: number, line: string): void {
    this.#ids.push(id);
    this.#ends.push((this.#ends.at(-1) ?? 0) + Buffer.byteLength(line) + 1);
    this.#waiting.push(line);
  }

  /** Writes the pending lines to the file. */
  async flush(): Promise<void> {
    if (this.#waiting.length === 0) return;
    const bytes = Buffer.from(`${this.#waiting.join('\n')}\n`);
    this.#waiting = [];
    for (let at = 0; at < bytes.length;) {
      const { bytesWritten } = await this.#file.write(bytes, at, bytes.length - at, this.#written);
      at += bytesWritten;
      this.#written += bytesWritten;
    }
  }

  /**
   * Yields all lines in the order of their ids. Those in `edited` pass through `edit`, with their line
   * breaks. Call `flush` first.
   */
  *inOrder(
    edited: { has(id: number): boolean },
    edit: (id: number, line: string) => string,
  ): Generator<Uint8Array> {
    const ids = this.#ids;
    const order = Uint32Array.from(ids.keys()).sort(
      (one, other) => (ids[one] ?? 0) - (ids[other] ?? 0),
    );
    let pieces: Piece[] = [];
    let size = 0;
    for (const line of order) {
      const id = ids[line] ?? 0;
      const from = this.#ends[line - 1] ?? 0;
      const to = this.#ends[line] ?? from;
      const last = pieces.at(-1);
      if (edited.has(id)) pieces.push({ from, to, edit: (text) => edit(id, text) });
      // Most lines are already in order, so they can be read together.
      else if (last?.to === from && last.edit === undefined) last.to = to;
      else pieces.push({ from, to });
      size += to - from;
      if (size < chunkBytes) continue;
      yield Buffer.concat(pieces.map((piece) => this.#read(piece)));
      pieces = [];
      size = 0;
    }
    if (size > 0) yield Buffer.concat(pieces.map((piece) => this.#read(piece)));
  }

  /**
   * Reads synchronously: the data is still in the page cache, and an asynchronous read would take
   * ten times as long.
   */
  #read({ from, to, edit }: Piece): Uint8Array {
    const bytes = Buffer.allocUnsafe(to - from);
    if (readSync(this.#file.fd, bytes, 0, bytes.length, from) !== bytes.length)
      throw new BackupError('the temporary file of the export is shorter than expected');
    return edit === undefined ? bytes : Buffer.from(edit(bytes.toString()));
  }
}
