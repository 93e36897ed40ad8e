/** Keeps the first matches of a sorted search, which can find them in any order and lose them again. */
import type { Order, Position } from '../../../schema/gen/coordination.ts';
import { comparePositions } from '../../partition/store/field-order.ts';
import type { Row } from '../../partition/store/rows.ts';

/** Extra rows to keep, because some matches can be removed before the search ends. */
const spareRows = 64;

export class FirstMatches {
  /** In their order. Invariant: these are all matches so far that come before `#cutoff`. */
  readonly rows: Row[] = [];
  readonly #order: Order;
  readonly #positions = new Map<Row, Position>();
  #capacity: number;
  /** The first position that was left out. */
  #cutoff: Position | undefined;

  constructor(order: Order, wanted: number) {
    this.#order = order;
    this.#capacity = wanted + spareRows;
  }

  add(row: Row, position: Position): void {
    if (this.#cutoff && comparePositions(position, this.#cutoff, this.#order) >= 0) return;
    this.rows.splice(this.#rank(position), 0, row);
    this.#positions.set(row, position);
    if (this.rows.length <= this.#capacity) return;
    const last = this.rows.pop() as Row;
    this.#cutoff = this.#positions.get(last);
    this.#positions.delete(last);
  }

  /** Does nothing if the row is not there. */
  delete(row: Row): void {
    const position = this.#positions.get(row);
    if (position === undefined) return;
    this.rows.splice(this.#rank(position), 1);
    this.#positions.delete(row);
  }

  /** Forgets all rows. If so many were lost that the search must begin again, it keeps more next time. */
  clear(): void {
    if (this.#cutoff && this.rows.length < this.#capacity - spareRows) this.#capacity *= 4;
    this.rows.length = 0;
    this.#positions.clear();
    this.#cutoff = undefined;
  }

  /** The number of rows before a position. */
  #rank(position: Position): number {
    let low = 0;
    for (let high = this.rows.length; low < high;) {
      const middle = (low + high) >>> 1;
      const other = this.#positions.get(this.rows[middle] as Row) as Position;
      if (comparePositions(other, position, this.#order) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
