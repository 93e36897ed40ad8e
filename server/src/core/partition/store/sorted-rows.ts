/**
 * A sorted set of rows, for indexes and queues. It is a B+ tree with two levels, whose leaves are typed
 * arrays. So a million rows need about 23 MB, and the garbage collector sees few objects.
 *
 * Rows are sorted by an integer *group*, then by a *value*, and then by a function. The two numbers are
 * stored beside the row, so most comparisons read no tuple (PostgreSQL's abbreviated keys).
 */
import { noRow, type Row } from './rows.ts';

/** Entries per leaf. An insert moves half of them. */
const leafEntriesMax = 128;
/** The first leaf begins with this many, because most sets stay small. */
const leafEntriesMin = 8;
/** The value in 8 bytes, the group in 4, and the row in 4. */
const entryBytes = 16;

class Leaf {
  count = 0;
  readonly #values: Float64Array;
  readonly #words: Int32Array;

  constructor(capacity: number) {
    this.#values = new Float64Array(2 * capacity);
    this.#words = new Int32Array(this.#values.buffer);
  }

  get capacity(): number {
    return this.#values.length / 2;
  }

  value(at: number): number {
    return this.#values[2 * at] as number;
  }

  group(at: number): number {
    return this.#words[4 * at + 2] as number;
  }

  row(at: number): Row {
    return this.#words[4 * at + 3] as Row;
  }

  insert(at: number, group: number, value: number, row: Row): void {
    if (at < this.count) this.#words.copyWithin(4 * at + 4, 4 * at, 4 * this.count);
    this.#values[2 * at] = value;
    this.#words[4 * at + 2] = group;
    this.#words[4 * at + 3] = row;
    this.count += 1;
  }

  remove(at: number): void {
    this.count -= 1;
    if (at < this.count) this.#words.copyWithin(4 * at, 4 * at + 4, 4 * this.count + 4);
  }

  /** Moves the entries from `at` on to the end of another leaf, and returns that leaf. */
  moveTo(other: Leaf, at: number): Leaf {
    other.#words.set(this.#words.subarray(4 * at, 4 * this.count), 4 * other.count);
    other.count += this.count - at;
    this.count = at;
    return other;
  }
}

/** A position among sorted rows. Valid until they change. */
export class RowCursor {
  readonly #leaves: readonly Leaf[];
  #leaf: number;
  #at: number;

  constructor(leaves: readonly Leaf[], leaf: number, at: number) {
    this.#leaves = leaves;
    this.#leaf = leaf;
    this.#at = at;
  }

  /** The row at this position, or `noRow` if the group has no more rows. */
  rowIn(group: number): Row {
    const leaf = this.#leaves[this.#leaf] as Leaf;
    return this.#at < leaf.count && leaf.group(this.#at) === group ? leaf.row(this.#at) : noRow;
  }

  advance(): void {
    this.#at += 1;
    if (this.#at < (this.#leaves[this.#leaf] as Leaf).count) return;
    if (this.#leaf + 1 === this.#leaves.length) return;
    this.#leaf += 1;
    this.#at = 0;
  }

  /** The position before this one, which must not be the first. */
  previous(): RowCursor {
    if (this.#at > 0) return new RowCursor(this.#leaves, this.#leaf, this.#at - 1);
    const { count } = this.#leaves[this.#leaf - 1] as Leaf;
    return new RowCursor(this.#leaves, this.#leaf - 1, count - 1);
  }

  isBefore(other: RowCursor): boolean {
    return this.#leaf === other.#leaf ? this.#at < other.#at : this.#leaf < other.#leaf;
  }

  /** The rows of a group from here to another position. This position does not move. */
  *rowsUntil(end: RowCursor, group: number): Generator<Row, void> {
    for (
      const at = new RowCursor(this.#leaves, this.#leaf, this.#at);
      at.isBefore(end);
      at.advance()
    )
      yield at.rowIn(group);
  }

  /** Number of rows from here to another position. Negative if that is earlier. */
  distanceTo(other: RowCursor): number {
    if (other.#leaf < this.#leaf) return -1;
    let count = other.#at - this.#at;
    for (let at = this.#leaf; at < other.#leaf; at += 1) count += (this.#leaves[at] as Leaf).count;
    return count;
  }
}

/** `Probe` stands for a row in comparisons. It can be the row itself. */
export class SortedRows<Probe> {
  // Invariant: there is at least one leaf, and only a single one can be empty.
  readonly #leaves: Leaf[] = [new Leaf(leafEntriesMin)];
  /** The group and the value of each leaf's last entry. Reading them in the leaves would miss the CPU's cache. */
  readonly #ends: number[] = [0, 0];
  readonly #compare: (row: Row, probe: Probe, value: number) => number;
  /** The result of `#find`. */
  #leaf = 0;
  #at = 0;
  size = 0;

  /** `compare` orders rows with equal groups and values. It is negative if the row comes before the probe. */
  constructor(compare: (row: Row, probe: Probe, value: number) => number) {
    this.#compare = compare;
  }

  /** Memory used, in bytes. */
  get bytes(): number {
    return this.#leaves.length * (this.#leaves[0] as Leaf).capacity * entryBytes;
  }

  /** Does nothing if the row is already there. */
  add(group: number, value: number, probe: Probe, row: Row): void {
    if (this.#find(group, value, probe) === row) return;
    const first = this.#leaf;
    let leaf = this.#leaves[first] as Leaf;
    let at = this.#at;
    const splits = leaf.count === leafEntriesMax;
    if (splits) {
      // Most groups grow at their end. Splitting there leaves full leaves behind.
      const isEnd = at === leaf.count || leaf.group(at) !== group;
      const cut = Math.max(isEnd ? at : 0, leafEntriesMax / 2);
      const next = leaf.moveTo(new Leaf(leafEntriesMax), cut);
      this.#leaves.splice(first + 1, 0, next);
      this.#ends.splice(2 * first, 0, 0, 0);
      if (at > cut || cut === leafEntriesMax) [leaf, at] = [next, at - cut];
    } else if (leaf.count === leaf.capacity) {
      leaf = leaf.moveTo(new Leaf(4 * leaf.capacity), 0);
      this.#leaves[0] = leaf;
    }
    leaf.insert(at, group, value, row);
    this.size += 1;
    this.#noteEnd(first);
    if (splits) this.#noteEnd(first + 1);
  }

  /** The arguments must be as in `add`. Does nothing if the row is not there. */
  delete(group: number, value: number, probe: Probe, row: Row): void {
    if (this.#find(group, value, probe) !== row) return;
    const leaves = this.#leaves;
    const leaf = leaves[this.#leaf] as Leaf;
    leaf.remove(this.#at);
    this.size -= 1;
    if (leaves.length === 1) return;
    const previous = this.#leaf === 0 ? undefined : leaves[this.#leaf - 1];
    if (previous && previous.count + leaf.count <= leafEntriesMax / 2) {
      leaf.moveTo(previous, 0);
      this.#noteEnd(this.#leaf - 1);
    }
    if (leaf.count > 0) this.#noteEnd(this.#leaf);
    else {
      leaves.splice(this.#leaf, 1);
      this.#ends.splice(2 * this.#leaf, 2);
    }
  }

  #noteEnd(position: number): void {
    const leaf = this.#leaves[position] as Leaf;
    this.#ends[2 * position] = leaf.group(leaf.count - 1);
    this.#ends[2 * position + 1] = leaf.value(leaf.count - 1);
  }

  /** The position of the first row that does not come before the arguments. */
  seek(group: number, value: number, probe: Probe): RowCursor {
    this.#find(group, value, probe);
    return new RowCursor(this.#leaves, this.#leaf, this.#at);
  }

  /** Sets `#leaf` and `#at` as in `seek`, and returns the row there, or `noRow`. */
  #find(group: number, value: number, probe: Probe): Row {
    const leaves = this.#leaves;
    let low = 0;
    for (let high = leaves.length - 1; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.#endsBefore(middle, group, value, probe)) low = middle + 1;
      else high = middle;
    }
    this.#leaf = low;
    const leaf = leaves[low] as Leaf;
    low = 0;
    for (let high = leaf.count; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.#isBefore(leaf, middle, group, value, probe)) low = middle + 1;
      else high = middle;
    }
    this.#at = low;
    return low < leaf.count ? leaf.row(low) : noRow;
  }

  #endsBefore(position: number, group: number, value: number, probe: Probe): boolean {
    const endGroup = this.#ends[2 * position] as number;
    if (endGroup !== group) return endGroup < group;
    const endValue = this.#ends[2 * position + 1] as number;
    if (endValue !== value) return endValue < value;
    const leaf = this.#leaves[position] as Leaf;
    return this.#isBefore(leaf, leaf.count - 1, group, value, probe);
  }

  #isBefore(leaf: Leaf, at: number, group: number, value: number, probe: Probe): boolean {
    if (leaf.group(at) !== group) return leaf.group(at) < group;
    if (leaf.value(at) !== value) return leaf.value(at) < value;
    return this.#compare(leaf.row(at), probe, value) < 0;
  }
}
