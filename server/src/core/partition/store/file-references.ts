/**
 * Counts which records in the node's files the state of a partition needs, and reads them. This is not
 * replicated: each replica decides by itself what it keeps in files.
 */
import { assert } from '../../../base/assert.ts';
import { type FileAddress, placeAt } from '../../../base/file-address.ts';

/** Returns the contents of a record, or undefined if its file is damaged. */
export type ReadRecord = (address: FileAddress) => Uint8Array | undefined;

/** For a state that has nothing in files. */
export const noFiles: ReadRecord = () => {
  throw new Error('the data is in a file of another node');
};

export class PartitionFiles {
  /** The needed bytes of each file. Has only files with such bytes. */
  readonly used: Map<number, number> = new Map();
  /** How many reads have failed. Whatever was computed while this number grew is wrong. */
  misses = 0;
  readonly #read: ReadRecord;

  constructor(read: ReadRecord = noFiles) {
    this.#read = read;
  }

  /** See `ReadRecord`. */
  read(address: FileAddress): Uint8Array | undefined {
    const contents = this.#read(address);
    if (contents === undefined) this.misses += 1;
    return contents;
  }

  /** The state now needs this record, which must be durable. */
  use(address: FileAddress): void {
    const { file, length } = placeAt(address);
    this.used.set(file, (this.used.get(file) ?? 0) + length);
  }

  /** Ends `use`. */
  release(address: FileAddress): void {
    const { file, length } = placeAt(address);
    const left = (this.used.get(file) ?? 0) - length;
    assert(left >= 0, 'a record must be released only once');
    if (left === 0) this.used.delete(file);
    else this.used.set(file, left);
  }
}
