/** What a sorted read depends on: the matches up to its last result, as with the next-key locks of InnoDB. */
import { FieldOffsets, type Template } from '@tuplet/proto';
import type { Order, Position } from '../../../schema/gen/coordination.ts';
import type { Effect } from '../../../schema/gen/log.ts';
import { comparePositions, sortKey } from '../../partition/store/field-order.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { TupleStore } from '../../partition/store/tuple-store.ts';

const offsets = new FieldOffsets();

export class SortedRange {
  readonly template: Template;
  readonly #tuples: TupleStore;
  readonly #order: Order;
  readonly #last: Position;

  constructor(tuples: TupleStore, template: Template, order: Order, last: Position) {
    this.#tuples = tuples;
    this.template = template;
    this.#order = order;
    this.#last = last;
  }

  /** Whether a tuple comes after the range. */
  excludesRow(row: Row): boolean {
    return this.#excludes(this.#tuples.positionOf(row, this.#order));
  }

  /** Whether a tuple comes after the range both before and after a change. A new one is the last of its value. */
  excludesEffect({ tuple, contents }: Effect): boolean {
    const row = tuple === undefined ? noRow : this.#tuples.rowOf(tuple);
    if (row !== noRow && !this.excludesRow(row)) return false;
    if (contents === undefined) return true;
    const key = sortKey(
      this.#order,
      contents.bytes,
      offsets.scan(contents.bytes),
      this.#tuples.comparisons,
    );
    return this.#excludes({ key, id: tuple ?? Number.POSITIVE_INFINITY });
  }

  #excludes(position: Position): boolean {
    return comparePositions(position, this.#last, this.#order) > 0;
  }
}
