/** Finds the tuple that has a unique key. Each replica has this index, and derives it from its tuples. */

import {
  equalBytes,
  FieldOffsets,
  type FieldPath,
  fieldPaths,
  Writer,
  writePathKey,
} from '@tuplet/proto';
import type { Definition } from '../../../schema/gen/log.ts';
import type { JobParts } from '../jobs/job-parts.ts';
import { jobWork } from '../jobs/job-work.ts';
import { noRow, type Row } from '../store/rows.ts';
import { hashKeys, TupleIndex } from '../store/tuple-index.ts';
import { visitWork } from '../store/work-meter.ts';

const offsets = new FieldOffsets();
/** The key that is looked up, and that of a row which is compared with it. */
const wanted = new Writer(1_024);
const other = new Writer(1_024);

/** The parts of a partition's state that decide which tuple has a key. */
export type KeyParts = Pick<JobParts, 'tuples' | 'jobs' | 'timestampMs'>;

/** A key has at most one tuple, in any state. One whose lease is over no longer counts. */
export class UniqueKeys {
  /** Has the tuples in all states, by tag and key. */
  readonly index: TupleIndex;
  readonly #state: KeyParts;

  constructor(state: KeyParts, { key, salt }: Definition) {
    this.#state = state;
    this.index = new TupleIndex(
      state.tuples,
      [fieldPaths[0] as FieldPath, ...key],
      undefined,
      salt,
    );
  }

  /** The tuple with the key encodings of a tag and the fields of its key, or `noRow`. */
  rowWith(key: Uint8Array): Row {
    want(key);
    return this.#candidates().findLast((row) => this.#exists(row) && this.#isWanted(row)) ?? noRow;
  }

  /** The work of changing the tuple with a key. Compares only hashes, so it reads no file. */
  workOf(key: Uint8Array): number {
    want(key);
    const price = (row: Row): number => (this.#exists(row) ? jobWork(this.#state, row) : visitWork);
    return this.#candidates().reduce((work, row) => work + price(row), 0);
  }

  /** The encoding that `rowWith` needs. Undefined if the tuple has no key. */
  keyOf(tuple: Uint8Array): Uint8Array | undefined {
    return this.#write(wanted, tuple, offsets.scan(tuple)) ? wanted.view().slice() : undefined;
  }

  /** The same for a stored tuple. */
  keyOfRow(row: Row): Uint8Array | undefined {
    return this.#writeRow(wanted, row) ? wanted.view().slice() : undefined;
  }

  /** Whether another row has the same hash as this one, or it lacks a field of the key. */
  mayConflict(row: Row, hash: number): boolean {
    const cursor = this.index.seek(hash);
    cursor.advance();
    return cursor.rowIn(hash) !== noRow || !this.#writeRow(other, row);
  }

  /** `missing` if a row has no key, `duplicate` if another tuple in any state has the same. */
  conflict(row: Row): 'missing' | 'duplicate' | undefined {
    if (!this.#writeRow(wanted, row)) return 'missing';
    const isDuplicate = (each: Row): boolean =>
      each !== row && this.#exists(each) && this.#isWanted(each);
    return this.#exists(row) && this.#candidates().some(isDuplicate) ? 'duplicate' : undefined;
  }

  #exists(row: Row): boolean {
    const { tuples, timestampMs } = this.#state;
    return !tuples.rows.isExpired(row, timestampMs);
  }

  /** The rows that have the hash of `wanted`, the oldest first. */
  #candidates(): Row[] {
    const hash = hashKeys(wanted, this.index.salt, this.#state.tuples.comparisons);
    const cursor = this.index.seek(hash);
    const rows: Row[] = [];
    for (let row = cursor.rowIn(hash); row !== noRow; cursor.advance(), row = cursor.rowIn(hash))
      rows.push(row);
    this.#state.tuples.meter.add(rows.length * visitWork);
    return rows;
  }

  #isWanted(row: Row): boolean {
    this.#writeRow(other, row);
    return equalBytes(wanted.bytes, 0, wanted.position, other.bytes, 0, other.position);
  }

  #writeRow(writer: Writer, row: Row): boolean {
    return this.#write(
      writer,
      this.#state.tuples.scanWith(row, this.index.fields, offsets),
      offsets,
    );
  }

  #write(writer: Writer, bytes: Uint8Array, fields: FieldOffsets): boolean {
    writer.reset();
    return this.index.fields.every((path) =>
      writePathKey(writer, path, bytes, fields, this.#state.tuples.comparisons),
    );
  }
}

function want(key: Uint8Array): void {
  wanted.reset();
  wanted.raw(key);
}
