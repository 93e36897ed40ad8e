/** An index of tuples: groups them by a hash of some fields, and sorts each group by age or by a field. */
import {
  FieldOffsets,
  type FieldPath,
  matching,
  NumberMap,
  Writer,
  writePathKey,
} from '@tuplet/proto';
import type { Order, Position } from '../../../schema/gen/coordination.ts';
import { abbreviate, comparePositions, noKey, sortKey } from './order.ts';
import type { Row } from './rows.ts';
import { type RowCursor, SortedRows } from './sorted-rows.ts';
import type { TupleStore } from './tuple-store.ts';

/** Approximate memory that an index needs for a large tuple, besides its place, in bytes. */
const largeEntryBytes = 200;

/** Where a row is in an index. */
interface Entry extends Position {
  readonly hash: number;
}

const offsets = new FieldOffsets();
const keys = new Writer(1_024);

/** The largest prime below 2^30. */
const prime = 1_073_741_789;

/**
 * The hash of the key encodings in a writer: a polynomial in `salt` (Carter and Wegman 1979). Without the salt,
 * nobody can find keys that collide, unlike with MurmurHash3.
 */
export function hashKeys({ bytes, position }: Writer, salt: number): number {
  matching.bytes += position >> 1;
  const factor = (salt || 0x2545_f491) % prime;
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
  /** Undefined: by age. */
  readonly order: Order | undefined;
  /** See `hashKeys`. Searches pause when they meet many collisions, so only unique keys need one. */
  readonly salt: number;
  readonly #tuples: TupleStore;
  readonly #paths: readonly FieldPath[];
  readonly #rows = new SortedRows<Position>((row, probe, value) =>
    this.#compare(row, probe, value),
  );
  /** Large tuples can move to files, and then the index must not read them again. */
  readonly #large = new NumberMap<Entry>();

  constructor(tuples: TupleStore, fields: readonly FieldPath[], order?: Order, salt = 0) {
    this.salt = salt;
    this.#tuples = tuples;
    this.fields = fields;
    this.order = order;
    this.#paths = order === undefined ? fields : [...fields, order.field];
  }

  /** Memory used, in bytes. */
  get bytes(): number {
    return this.#rows.bytes + this.#large.size * largeEntryBytes;
  }

  /** The large tuples, with their hashes. */
  *largeRows(): Generator<readonly [Row, number]> {
    for (const row of this.#large.keys() as Row[]) yield [row, this.#entry(row).hash];
  }

  /** Adds a row unless it is there, and returns its hash. With a known `hash`, it does not read the tuple. */
  add(row: Row, hash?: number): number {
    const tuples = this.#tuples;
    const entry =
      hash === undefined ? this.#entry(row) : { hash, key: noKey, id: tuples.idOf(row) };
    if (tuples.canSpill(row)) this.#large.set(row, entry);
    this.#rows.add(entry.hash, this.#valueAt(entry), entry, row);
    return entry.hash;
  }

  /** Does nothing if the row is not there. */
  remove(row: Row): void {
    if (this.#tuples.canSpill(row) && !this.#large.has(row)) return;
    const entry = this.#entry(row);
    this.#rows.delete(entry.hash, this.#valueAt(entry), entry, row);
    if (this.#large.size > 0) this.#large.delete(row);
  }

  /** The rows with a hash, from the first one on, or from the first one after a position. */
  seek(hash: number, after?: Position): RowCursor {
    if (after === undefined)
      return this.#rows.seek(hash, Number.NEGATIVE_INFINITY, { key: noKey, id: 0 });
    const next = { key: after.key, id: after.id + 1 };
    return this.#rows.seek(hash, this.#valueAt(next), next);
  }

  #entry(row: Row): Entry {
    const known = this.#large.size === 0 ? undefined : this.#large.get(row);
    if (known !== undefined) return known;
    const bytes = this.#tuples.scanWith(row, this.#paths, offsets);
    keys.reset();
    for (const field of this.fields) writePathKey(keys, field, bytes, offsets);
    const key = this.order === undefined ? noKey : sortKey(this.order, bytes, offsets);
    return { hash: hashKeys(keys, this.salt), key, id: this.#tuples.idOf(row) };
  }

  #valueAt({ key, id }: Position): number {
    if (this.order === undefined) return id;
    return this.order.isDescending ? -abbreviate(key) : abbreviate(key);
  }

  #compare(row: Row, probe: Position, value: number): number {
    const id = this.#tuples.idOf(row);
    if (this.order === undefined || value % 2 === 0) return id - probe.id;
    const { key } = this.#large.get(row) ?? this.#tuples.positionOf(row, this.order);
    return comparePositions({ key, id }, probe, this.order);
  }
}
