/** Finds the tuples that have a unique key. Each replica has this index, and derives it from its tuples. */

import {
  equalBytes,
  FieldOffsets,
  type FieldPath,
  fieldPaths,
  Writer,
  writePathKey,
} from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import type { Definition } from '../../../schema/gen/log.ts';
import { isLeftToUndo } from '../jobs/job-life.ts';
import type { JobParts } from '../jobs/job-parts.ts';
import { jobWork } from '../jobs/job-work.ts';
import { noRow, type Row } from '../store/rows.ts';
import { hashKeys, TupleIndex } from '../store/tuple-index.ts';
import { visitWork } from '../store/work-meter.ts';

/**
 * A look-up stops to compare keys after so many versions, so that a write which cannot be rejected has bounded
 * work. Two are normal: one that is running, and its replacement. Replicas must agree on it.
 */
export const comparedVersionsMax = 4;
/** The work of skipping a tuple that has lost its key. Each look-up and each estimate reads its job. */
const skippedWork = 8 * visitWork;

const offsets = new FieldOffsets();
/** The key that is looked up, and that of a row which is compared with it. */
const wanted = new Writer(1_024);
const other = new Writer(1_024);

/** The parts of a partition's state that decide which tuple has a key. */
export interface KeyParts extends Pick<JobParts, 'tuples' | 'jobs' | 'timestampMs'> {
  readonly keyCache: KeyCache;
}

/**
 * The unique keys of the large tuples that the current entry has looked up. A tuple can grow after the work of
 * an entry was added up, but it keeps its key. So thousands of look-ups need to read it only once.
 */
export class KeyCache {
  readonly #keys = new Map<TupleId, Uint8Array>();
  /** Keys are cached only during an entry, whose end clears them. */
  #isInEntry = false;

  beginEntry(): void {
    this.#isInEntry = true;
  }

  endEntry(): void {
    this.#isInEntry = false;
    if (this.#keys.size > 0) this.#keys.clear();
  }

  get(tuple: TupleId): Uint8Array | undefined {
    return this.#keys.get(tuple);
  }

  /** Keeps a copy of the key. */
  set(tuple: TupleId, key: Uint8Array): void {
    if (this.#isInEntry) this.#keys.set(tuple, key.slice());
  }
}

/**
 * A key has one *present* tuple. It can also have older *versions*, which a client still has or a worker must
 * undo. They leave without running again, and the present tuple is delayed until then (semantics 7.5). A job
 * whose `onDead` has failed only waits for an operator, and no longer has its key.
 */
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

  /** The versions that have the tag and key of a tuple, the oldest first. Undefined if it has no key. */
  versionsOf(tuple: Uint8Array): readonly Row[] | undefined {
    return this.#write(wanted, tuple, offsets.scan(tuple))
      ? this.#lookUp(comparedVersionsMax)
      : undefined;
  }

  /** Like `versionsOf`, for the key encodings of a tag and the fields of its key. */
  versionsWith(key: Uint8Array, countMax: number = comparedVersionsMax): readonly Row[] {
    want(key);
    return this.#lookUp(countMax);
  }

  /**
   * The work of replacing the versions of a key. Compares only hashes, so it reads no file. `countMax` is only
   * for a single look-up: after an entry has removed some versions, its next look-up compares older ones.
   */
  versionsWork(key: Uint8Array, countMax: number = Number.POSITIVE_INFINITY): number {
    want(key);
    const rows = this.#candidates();
    const versions = rows.filter((row) => this.#hasKey(row)).slice(-countMax);
    const visits = (rows.length - versions.length) * skippedWork;
    return versions.reduce((work, row) => work + jobWork(this.#state, row), visits);
  }

  /** Whether the fields of a row contain this key, even if the row does not count as one of its versions. */
  containsKey(row: Row, key: Uint8Array): boolean {
    want(key);
    return this.#isWanted(row);
  }

  /** The encoding that `versionsWith` needs. Undefined if the tuple has no key. */
  keyOf(tuple: Uint8Array): Uint8Array | undefined {
    return this.#write(wanted, tuple, offsets.scan(tuple)) ? wanted.view().slice() : undefined;
  }

  /** The present tuple among some versions, or `noRow`. */
  presentOf(versions: readonly Row[]): Row {
    return versions.findLast((row) => this.#isPresent(row)) ?? noRow;
  }

  /** Whether another row has the same hash as this one, or it lacks a field of the key. */
  mayConflict(row: Row, hash: number): boolean {
    const cursor = this.index.seek(hash);
    cursor.advance();
    return cursor.rowIn(hash) !== noRow || !this.#writeRow(other, row);
  }

  /** `missing` if a row has no key, `duplicate` if another tuple in any state has the same. */
  conflict(row: Row): 'missing' | 'duplicate' | undefined {
    const { tuples, timestampMs } = this.#state;
    const exists = (each: Row): boolean => !tuples.rows.isExpired(each, timestampMs);
    if (!this.#writeRow(wanted, row)) return 'missing';
    const isDuplicate = (each: Row): boolean =>
      each !== row && exists(each) && this.#isWanted(each);
    return exists(row) && this.#candidates().some(isDuplicate) ? 'duplicate' : undefined;
  }

  #isPresent(row: Row): boolean {
    return this.#state.jobs.of(row).newer === undefined;
  }

  #hasKey(row: Row): boolean {
    const { tuples, timestampMs } = this.#state;
    return !tuples.rows.isExpired(row, timestampMs) && !isLeftToUndo(this.#state, row);
  }

  #lookUp(countMax: number): readonly Row[] {
    const versions: Row[] = [];
    for (const row of this.#candidates().reverse()) {
      if (!this.#hasKey(row)) continue;
      // Beyond the limit, the hash is enough for a tuple that is already replaced: a wrong match only makes
      // the new one wait. The others there are revived jobs, which had lost their key.
      if (versions.length < countMax ? this.#isWantedCached(row) : !this.#isPresent(row))
        versions.push(row);
    }
    return versions.reverse();
  }

  /** The rows that have the hash of `wanted`, the oldest first. */
  #candidates(): Row[] {
    const hash = hashKeys(wanted, this.index.salt);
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

  #isWantedCached(row: Row): boolean {
    const { tuples, keyCache } = this.#state;
    if (!tuples.canSpill(row)) return this.#isWanted(row);
    const known = keyCache.get(tuples.idOf(row));
    if (known !== undefined)
      return equalBytes(wanted.bytes, 0, wanted.position, known, 0, known.length);
    const isWanted = this.#isWanted(row);
    keyCache.set(tuples.idOf(row), other.view());
    return isWanted;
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
    return this.index.fields.every((path) => writePathKey(writer, path, bytes, fields));
  }
}

function want(key: Uint8Array): void {
  wanted.reset();
  wanted.raw(key);
}
