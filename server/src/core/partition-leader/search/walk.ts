import { MATCHES, matching, type Template } from '@tuplet/proto';
import { noRow, type Row } from '../../partition/tuples/rows.ts';
import type { TupleStore } from '../../partition/tuples/tuple-store.ts';
import { rowBytes, work } from '../comparison-budget.ts';

/** Decides whether a row is compared at all. Must be faster than comparing. */
export type RowFilter = (row: Row) => boolean;

/**
 * Compares tuples with a template one by one, in the order of `TupleMatcher`, and returns those
 * that match. Valid until the next `apply`.
 */
export class Walk {
  readonly #tuples: TupleStore;
  /** Undefined if all rows are already known to match. */
  readonly #template: Template | undefined;
  readonly #advance: () => Row;
  /** The fields of the index that the walk uses. None if it reads all tuples by age. */
  readonly fields: readonly number[];
  /** Whether the walk has reached its end. */
  isOver = false;
  /** Whether it has stopped before the last row was compared with all alternatives. */
  isCut = false;
  /** Number of rows so far. */
  looked = 0;
  /** Number of rows that a filter has skipped. They may or may not match. */
  leftOut = 0;

  /** `advance` returns the next row, or `noRow` at the end. */
  constructor(
    tuples: TupleStore,
    template: Template | undefined,
    advance: () => Row,
    fields: readonly number[] = [],
  ) {
    this.#tuples = tuples;
    this.#template = template;
    this.#advance = advance;
    this.fields = fields;
  }

  /**
   * Returns the next match that passes the filter. Returns `noRow` if there is none, and also, with
   * `isOver` still false, when `matching.bytes` has reached `end`. Default: when the current piece of
   * work has compared too much.
   */
  next(filter?: RowFilter, end: number = work.comparedEnd): Row {
    while (this.#template === undefined || matching.bytes < end) {
      const row = this.#advance();
      if (row === noRow) {
        this.isOver = true;
        return noRow;
      }
      this.looked += 1;
      if (this.#template !== undefined) matching.bytes += rowBytes;
      if (filter?.(row) === false) {
        this.leftOut += 1;
        continue;
      }
      if (this.#template === undefined) return row;
      const missed = this.#tuples.missedBy(this.#template, row, 0, end);
      if (missed === MATCHES) return row;
      this.isCut = missed < this.#template.alternatives.length;
      if (this.isCut) break;
    }
    return noRow;
  }
}
