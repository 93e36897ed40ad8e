import {
  type CompiledPattern,
  type FieldOffsets,
  hash32,
  hashOfPattern,
  hashOfTuple,
  shapeOf,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Row } from '../../partition/tuples/rows.ts';
import type { TupleStore } from '../../partition/tuples/tuple-store.ts';
import { hashColumn, IndexPlaces, nextColumn, previousColumn } from './index-places.ts';

const none = -1;
/** Planned number of rows per chain when an index is built. */
const rowsPerHead = 2;
/** An index with more rows per chain than this is rebuilt with more chains. */
const rowsPerHeadMax = 8;
const headsMin = 64;
const onlyTag = [0];
const noHashes: readonly number[] = [];
/** Size of a cache for rows that were inserted into the middle of a chain. A power of two. */
const nearPlaces = 64;

/**
 * Tuples of a space, indexed by the hash of some fields. Tuples with the same hash form a
 * chain, sorted by age. Uses 12 bytes per row and 4 per chain.
 */
export class TupleIndex {
  readonly space: SpaceId;
  readonly fields: readonly number[];
  readonly #tuples: TupleStore;
  readonly #arityMin: number;
  readonly #heads: Int32Array;
  readonly #mask: number;
  // Invariant: the previous row of a chain's first row is its last row.
  readonly #places = new IndexPlaces();
  #count = 0;
  /** Whether a row was inserted without the values of all fields. */
  #hasStubs = false;
  /**
   * For each chain, the last change in its middle: the inserted row, or the predecessor of the
   * removed row. The next insert often belongs beside it.
   */
  readonly #near = new Int32Array(nearPlaces).fill(none);
  /** When this index was last used, as a count of searches. */
  lastUse = 0;

  constructor(tuples: TupleStore, space: SpaceId, fields: readonly number[], rowsExpected: number) {
    this.#tuples = tuples;
    this.space = space;
    this.fields = fields;
    this.#arityMin = (fields[fields.length - 1] ?? -1) + 1;
    let heads = headsMin;
    while (heads * rowsPerHead < rowsExpected) heads *= 2;
    this.#heads = new Int32Array(heads).fill(none);
    this.#mask = heads - 1;
  }

  get count(): number {
    return this.#count;
  }

  /** Whether the chains are so long that the index should be rebuilt. */
  get isCrowded(): boolean {
    return this.#count > this.#heads.length * rowsPerHeadMax;
  }

  /** Memory used, in bytes. */
  get bytes(): number {
    return this.#places.bytes + this.#heads.length * 4;
  }

  /**
   * The hashes of further rows that an alternative may match: tuples in files whose stubs lack an
   * indexed field. They are indexed by their tag, or else under 0, so that building an index reads no file.
   */
  stubHashes(pattern: CompiledPattern): readonly number[] {
    if (!this.#hasStubs) return noHashes;
    return this.#hasTagAndMore ? [hashOfPattern(pattern, onlyTag), 0] : [0];
  }

  get #hasTagAndMore(): boolean {
    return this.fields[0] === 0 && this.fields.length > 1;
  }

  #hashOf(row: Row, bytes: Uint8Array, offsets: FieldOffsets): number {
    if (this.#tuples.hasFields(row, this.fields)) return hashOfTuple(bytes, offsets, this.fields);
    this.#hasStubs = true;
    const hasTag = this.#hasTagAndMore && this.#tuples.hasFields(row, onlyTag);
    return hasTag ? hashOfTuple(bytes, offsets, onlyTag) : 0;
  }

  /** Inserts a row, sorted by age. `bytes` and `offsets` are from `TupleStore.scan`. */
  insert(row: Row, bytes: Uint8Array, offsets: FieldOffsets): void {
    if (offsets.arity < this.#arityMin) return;
    const hash = this.#hashOf(row, bytes, offsets) | 0;
    const at = this.#places.add(row);
    const { cells } = this.#places;
    cells[at + hashColumn] = hash;
    const cell = hash & this.#mask;
    this.#count += 1;
    const head = this.#heads[cell] as number;
    if (head === none) {
      this.#heads[cell] = row;
      cells[at + nextColumn] = none;
      cells[at + previousColumn] = row;
      return;
    }
    this.#insertByAge(row, cell, head);
  }

  /** Removes a row. Does nothing if it is not in the index. */
  remove(row: Row): void {
    const places = this.#places;
    if (!places.has(row)) return;
    const { cells } = places;
    const at = places.cellOf(row);
    const previous = cells[at + previousColumn] as number;
    const next = cells[at + nextColumn] as number;
    const cell = (cells[at + hashColumn] as number) & this.#mask;
    const head = this.#heads[cell] as number;
    if (row === head) this.#heads[cell] = next;
    else cells[places.cellOf(previous) + nextColumn] = next;
    if (next !== none) cells[places.cellOf(next) + previousColumn] = previous;
    else if (row !== head) cells[places.cellOf(head) + previousColumn] = previous;
    // A replaced row returns to this place at once.
    if (row !== head && next !== none) this.#near[cell & (nearPlaces - 1)] = previous;
    places.remove(row, at);
    this.#count -= 1;
  }

  /** The oldest row with this hash. -1 if there is none. */
  first(hash: number): Row {
    return this.#seek(this.#heads[hash & this.#mask] as number, hash | 0);
  }

  /** The next newer row with the same hash. -1 if there is none. */
  after(row: Row): Row {
    const { cells } = this.#places;
    const at = this.#places.cellOf(row);
    return this.#seek(cells[at + nextColumn] as number, cells[at + hashColumn] as number);
  }

  /** Whether the row is in the index, and under this hash if one is given. */
  has(row: Row, hash?: number): boolean {
    const places = this.#places;
    if (!places.has(row)) return false;
    return hash === undefined || places.cells[places.cellOf(row) + hashColumn] === (hash | 0);
  }

  #seek(from: number, hash: number): Row {
    const { cells } = this.#places;
    let row = from;
    while (row !== none) {
      const at = this.#places.cellOf(row);
      if (cells[at + hashColumn] === hash) break;
      row = cells[at + nextColumn] as number;
    }
    return row as Row;
  }

  /**
   * Searches for the place of a row. New rows belong at the end, returned ones mostly near the
   * start, and those of one session next to each other. So the search runs from both ends and from
   * the last inserted row at the same time.
   */
  #insertByAge(row: Row, cell: number, head: number): void {
    const tuples = this.#tuples;
    const id = tuples.idOf(row);
    const places = this.#places;
    const { cells } = places;
    let before = cells[places.cellOf(head) + previousColumn] as number;
    let after = head;
    let near = this.#nearBefore(id, cell);
    for (;;) {
      if (tuples.idOf(before as Row) < id) {
        this.#linkAfter(before, row, head);
        return;
      }
      if (tuples.idOf(after as Row) > id) {
        this.#linkBefore(after, row, cell, head);
        break;
      }
      if (near !== none) {
        const next = cells[places.cellOf(near) + nextColumn] as number;
        if (next !== none && tuples.idOf(next as Row) > id) {
          this.#linkAfter(near, row, head);
          break;
        }
        near = next;
      }
      before = cells[places.cellOf(before) + previousColumn] as number;
      after = cells[places.cellOf(after) + nextColumn] as number;
    }
    this.#near[cell & (nearPlaces - 1)] = row;
  }

  /**
   * Returns the last row that was inserted into the middle of this chain, if it is older and still
   * there. Otherwise `none`.
   */
  #nearBefore(id: number, cell: number): number {
    const near = this.#near[cell & (nearPlaces - 1)] as number;
    const places = this.#places;
    if (near === none || !places.has(near)) return none;
    const hash = places.cells[places.cellOf(near) + hashColumn] as number;
    if ((hash & this.#mask) !== cell) return none;
    return this.#tuples.idOf(near as Row) < id ? near : none;
  }

  #linkAfter(before: number, row: Row, head: number): void {
    const places = this.#places;
    const { cells } = places;
    const [at, beforeAt] = [places.cellOf(row), places.cellOf(before)];
    const next = cells[beforeAt + nextColumn] as number;
    cells[beforeAt + nextColumn] = row;
    cells[at + previousColumn] = before;
    cells[at + nextColumn] = next;
    cells[places.cellOf(next === none ? head : next) + previousColumn] = row;
  }

  #linkBefore(after: number, row: Row, cell: number, head: number): void {
    const places = this.#places;
    const { cells } = places;
    const [at, afterAt] = [places.cellOf(row), places.cellOf(after)];
    const previous = cells[afterAt + previousColumn] as number;
    cells[at + previousColumn] = previous;
    cells[at + nextColumn] = after;
    cells[afterAt + previousColumn] = row;
    if (after === head) this.#heads[cell] = row;
    else cells[places.cellOf(previous) + nextColumn] = row;
  }
}

/** The fields that an alternative of a template fixes, and the hashes of its matches. */
export interface Lookup {
  readonly fields: readonly number[];
  readonly hashes: readonly number[];
}

/** Undefined if the alternative fixes no field. */
export function lookupOf(pattern: CompiledPattern): Lookup | undefined {
  const fields = shapeOf(pattern);
  if (fields.length > 0) return { fields, hashes: [hashOfPattern(pattern, fields)] };
  for (let i = 0; i < pattern.matchers.length; i += 1) {
    const matcher = pattern.matchers[i];
    if (matcher?.kind !== 'any-of') continue;
    return { fields: [i], hashes: [...new Set(matcher.keys.map((key) => hash32(key)))] };
  }
  return undefined;
}
