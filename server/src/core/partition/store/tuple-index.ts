/** An index of tuples: groups them by a hash of some fields, and sorts each group by age or by a field. */

import {
  equalBytes,
  FieldOffsets,
  type FieldPath,
  hash32,
  type Meter,
  NumberMap,
  Writer,
  writePathKey,
} from '@tuplet/proto';
import type { Order, Position } from '../../../schema/gen/coordination.ts';
import { allFields, type FieldMask, maskOfPaths } from './field-mask.ts';
import { abbreviate, comparePositions, noKey, sortKey } from './field-order.ts';
import type { Row } from './rows.ts';
import { type RowCursor, SortedRows } from './sorted-rows.ts';
import type { TupleStore } from './tuple-store.ts';

/** Approximate memory that an index needs for a large tuple, besides its place, in bytes. */
const largeEntryBytes = { unsorted: 40, sorted: 200 };

/** Where a row is in an index. */
interface Entry extends Position {
  readonly hash: number;
}

/** A copy of a small tuple that has left its row. */
export interface OldTuple {
  readonly id: number;
  readonly bytes: Uint8Array;
}

/** The lowest and the highest sort key of some rows. */
export type KeyRange = readonly [Uint8Array, Uint8Array];

const offsets = new FieldOffsets();
const keys = new Writer(1_024);

/** The largest prime below 2^30. */
const prime = 1_073_741_789;

/**
 * The hash of the key encodings in a writer: a polynomial in `salt` (Carter and Wegman 1979). Without the salt,
 * nobody can find keys that collide. The salt 0 selects MurmurHash3, which lacks this property but is much faster.
 */
export function hashKeys({ bytes, position }: Writer, salt: number, meter: Meter): number {
  meter.add(position >> 1);
  if (salt === 0) return hash32(bytes, 0, position) >>> 2;
  const factor = salt % prime;
  const [high, low] = [factor >>> 15, factor & 0x7fff];
  let hash = position;
  for (let at = 0; at < position; at += 2) {
    const word = (bytes[at] as number) | (at + 1 < position ? (bytes[at + 1] as number) << 8 : 0);
    // In two steps, so that each product fits into a double.
    hash = modulo(modulo(hash * high) * 0x8000 + hash * low + word);
  }
  return hash | 0;
}

/** Much faster than `%`, for which V8 calls a library. */
function modulo(number: number): number {
  return number - Math.floor(number / prime) * prime;
}

/** Its owner decides which rows it has, and removes each one before its contents change. */
export class TupleIndex {
  /** Tuples with equal values in these fields have the same hash. */
  readonly fields: readonly FieldPath[];
  /** Always ascending, because `read` serves both directions. Undefined: by age. */
  readonly order: Order | undefined;
  /** See `hashKeys`. Searches pause when they meet many collisions, so only unique keys need one. */
  readonly salt: number;
  readonly #tuples: TupleStore;
  readonly #paths: readonly FieldPath[];
  readonly #mask: FieldMask;
  readonly #rows = new SortedRows<Position>((row, probe, value) =>
    this.#compare(row, probe, value),
  );
  /** Hashes of large tuples, cached so that the index never reads a tuple from its file. */
  readonly #largeHashes = new NumberMap<number>();
  /** Their sort keys, only in a sorted index. A separate map saves an object per tuple in unsorted ones. */
  readonly #largeKeys = new NumberMap<Uint8Array>();
  /** The rows of `removeLater`. Comparisons need their old contents until they are removed. */
  readonly #stale = new Map<Row, Entry | OldTuple>();

  constructor(tuples: TupleStore, fields: readonly FieldPath[], sortedBy?: FieldPath, salt = 0) {
    this.salt = salt;
    this.#tuples = tuples;
    this.fields = fields;
    this.order = sortedBy && { field: sortedBy, isDescending: false };
    this.#paths = sortedBy === undefined ? fields : [...fields, sortedBy];
    this.#mask = maskOfPaths(this.#paths);
  }

  /** Whether a change of these fields can move a row. Undefined: the row comes or goes. */
  isAffectedBy(edited: FieldMask = allFields): boolean {
    return (edited & this.#mask) !== 0;
  }

  /** Memory used, in bytes. */
  get bytes(): number {
    const each = this.order === undefined ? largeEntryBytes.unsorted : largeEntryBytes.sorted;
    return this.#rows.bytes + this.#largeHashes.size * each;
  }

  /** The large tuples, with their hashes. */
  *largeRows(): Generator<readonly [Row, number]> {
    for (const row of this.#largeHashes.keys() as Row[]) yield [row, this.#entry(row).hash];
  }

  /** Adds a row unless it is there, and returns its hash. With a known `hash`, it does not read the tuple. */
  add(row: Row, hash?: number): number {
    const tuples = this.#tuples;
    if (this.#stale.has(row)) this.remove(row);
    const entry =
      hash === undefined ? this.#entry(row) : { hash, key: noKey, id: tuples.idOf(row) };
    if (tuples.canSpill(row)) {
      this.#largeHashes.set(row, entry.hash);
      if (this.order !== undefined) this.#largeKeys.set(row, entry.key);
    }
    this.#rows.add(entry.hash, this.#valueAt(entry), entry, row);
    return entry.hash;
  }

  /** Does nothing if the row is not there. */
  remove(row: Row): void {
    if (!this.#stale.has(row) && this.#tuples.canSpill(row) && !this.#largeHashes.has(row)) return;
    const entry = this.#entry(row);
    this.#rows.delete(entry.hash, this.#valueAt(entry), entry, row);
    if (this.#largeHashes.delete(row)) this.#largeKeys.delete(row);
    this.#stale.delete(row);
  }

  /** Remembers what `remove` will need after the row has changed. All indexes can share one `copy`. */
  removeLater(row: Row, copy: () => OldTuple): void {
    if (this.#stale.has(row)) return;
    const old = this.#tuples.canSpill(row) ? this.#largeEntry(row) : copy();
    if (old !== undefined) this.#stale.set(row, old);
  }

  /** The rows that wait for `remove`. Do not read the index while there are any. */
  get stale(): ReadonlyMap<Row, unknown> {
    return this.#stale;
  }

  /** The rows with a hash, from the first one on, or from the first one after a position. */
  seek(hash: number, after?: Position): RowCursor {
    if (after === undefined)
      return this.#rows.seek(hash, Number.NEGATIVE_INFINITY, { key: noKey, id: 0 });
    const next = { key: after.key, id: after.id + 1 };
    return this.#rows.seek(hash, this.#valueAt(next), next);
  }

  /** The number of rows with a hash, or of those in a range. */
  count(hash: number, range?: KeyRange): number {
    const [start, end] = this.#bounds(hash, range);
    return Math.max(0, start.distanceTo(end));
  }

  /** The rows with a hash in a range, after a position. In both directions, equal keys come oldest first. */
  read(
    hash: number,
    range: KeyRange | undefined,
    isDescending = false,
    after?: Position,
  ): Generator<Row, void> {
    const [start, end] = this.#bounds(hash, range);
    if (isDescending) return this.#descending(hash, start, end, after);
    const next = after === undefined ? start : this.seek(hash, after);
    return (next.isBefore(start) ? start : next).rowsUntil(end, hash);
  }

  /** Steps backwards from key to key, and reads the rows of each key forwards. */
  *#descending(
    hash: number,
    start: RowCursor,
    rangeEnd: RowCursor,
    after: Position | undefined,
  ): Generator<Row, void> {
    let end = rangeEnd;
    if (after !== undefined) {
      const [first, last] = this.#bounds(hash, [after.key, after.key]);
      if (first.isBefore(start)) return;
      if (first.isBefore(end)) {
        yield* this.seek(hash, after).rowsUntil(last, hash);
        end = first;
      }
    }
    while (start.isBefore(end)) {
      let first = end.previous();
      const key = this.#keyOf(first.rowIn(hash));
      const lower = start.isBefore(first) ? this.#keyOf(first.previous().rowIn(hash)) : noKey;
      if (equalBytes(key, 0, key.length, lower, 0, lower.length))
        first = this.seek(hash, { key, id: 0 });
      yield* first.rowsUntil(end, hash);
      end = first;
    }
  }

  /** The position of the first row of a range, and the one after its last row. */
  #bounds(hash: number, range: KeyRange | undefined): readonly [RowCursor, RowCursor] {
    if (range === undefined) return [this.seek(hash), this.seek(hash + 1)];
    const [lowest, highest] = range;
    return [
      this.seek(hash, { key: lowest, id: 0 }),
      this.seek(hash, { key: highest, id: Number.MAX_VALUE }),
    ];
  }

  #keyOf(row: Row): Uint8Array {
    return (this.#remembered(row) ?? this.#tuples.positionOf(row, this.order)).key;
  }

  #entry(row: Row): Entry {
    const tuples = this.#tuples;
    return (
      this.#remembered(row) ??
      this.#entryOf(tuples.scanWith(row, this.#paths, offsets), offsets, tuples.idOf(row))
    );
  }

  /** The entry of a large or stale row. */
  #remembered(row: Row): Entry | undefined {
    if (this.#stale.size + this.#largeHashes.size === 0) return undefined;
    const old = this.#stale.get(row) ?? this.#largeEntry(row);
    return old && 'bytes' in old ? this.#entryOf(old.bytes, offsets.scan(old.bytes), old.id) : old;
  }

  #largeEntry(row: Row): Entry | undefined {
    const hash = this.#largeHashes.get(row);
    if (hash === undefined) return undefined;
    return { hash, key: this.#largeKeys.get(row) ?? noKey, id: this.#tuples.idOf(row) };
  }

  #entryOf(bytes: Uint8Array, fields: FieldOffsets, id: number): Entry {
    keys.reset();
    for (const field of this.fields)
      writePathKey(keys, field, bytes, fields, this.#tuples.comparisons);
    const key =
      this.order === undefined
        ? noKey
        : sortKey(this.order, bytes, fields, this.#tuples.comparisons);
    return { hash: hashKeys(keys, this.salt, this.#tuples.comparisons), key, id };
  }

  #valueAt({ key, id }: Position): number {
    return this.order === undefined ? id : abbreviate(key);
  }

  #compare(row: Row, probe: Position, value: number): number {
    const id = this.#stale.get(row)?.id ?? this.#tuples.idOf(row);
    if (this.order === undefined || value % 2 === 0) return id - probe.id;
    return comparePositions({ key: this.#keyOf(row), id }, probe, this.order);
  }
}
