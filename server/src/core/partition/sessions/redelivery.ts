/**
 * Tuples that must return to the space, because their session has ended or its low watermark has
 * passed their take. One command returns a limited number, so a session with many tuples can end at
 * once, and later commands return the rest in order. Until then a tuple is still handed over:
 * receipts do not find it, and no call can take it.
 */

import { Fifo } from '@tuplet/proto';
import type { LogIndex } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import { noRow, type Row } from '../store/rows.ts';

/**
 * How much one command can return: a number of tuples and their work, but always at least one tuple.
 */
type ReturnLimits = Pick<StateLimits, 'batchTuplesMax' | 'batchWorkMax'>;

/** The tuples of a partition that wait to return, in order. */
export class Returns {
  readonly #limits: ReturnLimits;
  readonly #rows = new Fifo<Row>();
  /** The command that has returned tuples last, and how many. */
  #entry = 0;
  #tuples = 0;
  #work = 0;

  constructor(limits: ReturnLimits) {
    this.#limits = limits;
  }

  get count(): number {
    return this.#rows.size;
  }

  /** The waiting rows, in the order in which they will return. */
  rows(): readonly Row[] {
    return this.#rows.items();
  }

  /** Empties the queue, and returns its rows. */
  takeAll(): readonly Row[] {
    const rows = this.#rows.items();
    this.#rows.clear();
    return rows;
  }

  /** Adds rows at the end of the queue. */
  add(rows: readonly Row[]): void {
    for (const row of rows) this.#rows.push(row);
  }

  /**
   * Removes and returns the next row. `noRow` if there is none or the command with this revision has reached
   * its limit.
   */
  next(entry: LogIndex, workOf: (row: Row) => number): Row {
    const row = this.#rows.first();
    if (row === undefined || !this.admits(entry, workOf(row))) return noRow;
    this.#rows.shift();
    return row;
  }

  /** Whether the command with this revision can return one more tuple. If so, it counts the tuple. */
  admits(entry: LogIndex, work: number): boolean {
    this.#begin(entry);
    if (this.#tuples >= this.#limits.batchTuplesMax) return false;
    this.#work += work;
    if (this.#tuples > 0 && this.#work > this.#limits.batchWorkMax) {
      // Keep the order: a smaller tuple must not return before this one.
      this.#tuples = this.#limits.batchTuplesMax;
      return false;
    }
    this.#tuples += 1;
    return true;
  }

  #begin(entry: LogIndex): void {
    if (entry === this.#entry) return;
    this.#entry = entry;
    this.#tuples = 0;
    this.#work = 0;
  }
}
