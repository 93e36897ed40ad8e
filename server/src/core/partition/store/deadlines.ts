/**
 * Finds the tuples whose lease, delay or claim ends next, with a binary heap. Each row stores its
 * position in the heap, so a tuple that was taken is removed at once.
 */

import { assert } from '../../../base/assert.ts';
import type { TimestampMs } from '../../../base/ids.ts';
import { noRow, type Row, type TupleRows } from './rows.ts';

const pageShift = 12;
const pageCells = 1 << pageShift;
const pageMask = pageCells - 1;

/** The heap. Its memory grows in pages, so nothing is copied. */
export class Deadlines {
  readonly #rows: TupleRows;
  readonly #pages: Uint32Array[] = [];
  #count = 0;

  constructor(rows: TupleRows) {
    this.#rows = rows;
  }

  get count(): number {
    return this.#count;
  }

  /** The earliest end, or Infinity. */
  get nextMs(): number {
    return this.#count === 0 ? Number.POSITIVE_INFINITY : this.#rows.deadlineMs(this.#get(0));
  }

  /** Adds a row with a lease, delay or claim that ends. */
  add(row: Row): void {
    assert(this.#rows.heapPosition(row) < 0, 'a row must be in the heap only once');
    const position = this.#count;
    if (position >> pageShift === this.#pages.length) this.#pages.push(new Uint32Array(pageCells));
    this.#count += 1;
    this.#up(row, position);
  }

  /** Removes a row. Does nothing if the row is not in the heap. */
  remove(row: Row): void {
    const position = this.#rows.heapPosition(row);
    if (position < 0) return;
    this.#rows.setHeapPosition(row, -1);
    this.#count -= 1;
    const last = this.#get(this.#count);
    if (last === row) return;
    this.#up(last, position);
    this.#down(last, this.#rows.heapPosition(last));
  }

  /** Restores the order after the times of many rows have changed. */
  reorder(): void {
    const rows = this.#rows;
    // Reading the rows in the order of the heap would take several times as long.
    const ends = new Float64Array(this.#count);
    for (let row = 0 as Row; row < rows.rowCount; row = (row + 1) as Row)
      if (rows.heapPosition(row) >= 0) ends[rows.heapPosition(row)] = rows.deadlineMs(row);
    for (let at = 1; at < this.#count; at += 1) {
      // The end at an earlier position can only have become lower than `ends` says.
      if ((ends[at] as number) >= (ends[(at - 1) >> 1] as number)) continue;
      this.#up(this.#get(at), at);
      ends[at] = rows.deadlineMs(this.#get(at));
    }
  }

  /** Calls `visit` for rows whose time has come by `timestampMs`, until `visit` returns false. */
  visit(timestampMs: number, visit: (row: Row) => boolean): void {
    const open = [0];
    for (let at = open.pop(); at !== undefined; at = open.pop()) {
      if (at >= this.#count) continue;
      const row = this.#get(at);
      if (this.#rows.deadlineMs(row) > timestampMs) continue;
      if (!visit(row)) return;
      open.push(2 * at + 2, 2 * at + 1);
    }
  }

  /** Checks order and positions. Expensive, for tests. */
  verify(): void {
    for (let at = 0; at < this.#count; at += 1) {
      const row = this.#get(at);
      assert(this.#rows.heapPosition(row) === at, 'a row must have its position in the heap');
      const parent = this.#rows.deadlineMs(this.#get(Math.max(0, (at - 1) >> 1)));
      assert(parent <= this.#rows.deadlineMs(row), 'a parent must not be due after its children');
    }
  }

  #up(row: Row, from: number): void {
    const end = this.#rows.deadlineMs(row);
    let at = from;
    while (at > 0) {
      const above = (at - 1) >> 1;
      const parent = this.#get(above);
      if (this.#rows.deadlineMs(parent) <= end) break;
      this.#set(at, parent);
      at = above;
    }
    this.#set(at, row);
  }

  #down(row: Row, from: number): void {
    const end = this.#rows.deadlineMs(row);
    let at = from;
    for (;;) {
      const child = this.#lesserChild(at);
      if (child < 0) break;
      const below = this.#get(child);
      if (this.#rows.deadlineMs(below) >= end) break;
      this.#set(at, below);
      at = child;
    }
    this.#set(at, row);
  }

  #lesserChild(at: number): number {
    const left = 2 * at + 1;
    if (left >= this.#count) return noRow;
    const right = left + 1;
    if (right >= this.#count) return left;
    const rows = this.#rows;
    return rows.deadlineMs(this.#get(right)) < rows.deadlineMs(this.#get(left)) ? right : left;
  }

  #get(at: number): Row {
    return (this.#pages[at >> pageShift] as Uint32Array)[at & pageMask] as Row;
  }

  #set(at: number, row: Row): void {
    (this.#pages[at >> pageShift] as Uint32Array)[at & pageMask] = row;
    this.#rows.setHeapPosition(row, at);
  }
}

/** The latest time that a column can store. No real clock reaches it. */
export const timeMsMax: number = 2 ** 48 - 1;

/** The timestamp plus a duration. Infinity without a duration. */
export function endOf(timestampMs: TimestampMs, durationMs: number | undefined): number {
  return durationMs === undefined
    ? Number.POSITIVE_INFINITY
    : Math.min(timestampMs + durationMs, timeMsMax);
}

/** Converts a time for a result. Infinity becomes undefined. */
export function finite(timeMs: number): TimestampMs | undefined {
  return timeMs === Number.POSITIVE_INFINITY ? undefined : (timeMs as TimestampMs);
}
