/** Sorts jobs of a queue, so that the next one is found in logarithmic time, however many are held back. */

import type { Definition } from '../../../../schema/gen/log.ts';
import { noRow, type Row, type TupleRows } from '../../../partition/store/rows.ts';
import { SortedRows } from '../../../partition/store/sorted-rows.ts';
import type { JobColumns } from './job-columns.ts';
import type { Key } from './queue.ts';

/**
 * Has two orders. The first sorts the jobs of each key. The second has the *head* of each key that can run a
 * job, by priority, then by fairness, and then by age (semantics 7.11).
 */
export class QueueIndex {
  readonly #columns: JobColumns;
  readonly #definition: Definition;
  readonly #jobs: SortedRows<Row>;
  readonly #heads: SortedRows<Row>;

  constructor(definition: Definition, columns: JobColumns, rows: TupleRows) {
    this.#columns = columns;
    this.#definition = definition;
    const byAge = (one: Row, other: Row): number => rows.counter(one) - rows.counter(other);
    const byShare = (one: Row, other: Row): number => {
      const [its, others] = [columns.key(one) as Key, columns.key(other) as Key];
      return its.load - others.load || its.turn - others.turn || byAge(one, other);
    };
    this.#jobs = new SortedRows(byAge);
    this.#heads = new SortedRows(definition.isFair ? byShare : byAge);
  }

  /** Number of jobs. */
  get size(): number {
    return this.#jobs.size;
  }

  /** The next job, apart from total limits. `noRow` if there is none. */
  get next(): Row {
    return this.#heads.seek(0, Number.NEGATIVE_INFINITY, noRow).rowIn(0);
  }

  /** The heads in their order. Undefined if there are more than `max`. */
  heads(max: number): readonly Row[] | undefined {
    const { size } = this.#heads;
    if (size > max) return undefined;
    const cursor = this.#heads.seek(0, Number.NEGATIVE_INFINITY, noRow);
    const rows: Row[] = [];
    for (; rows.length < size; cursor.advance()) rows.push(cursor.rowIn(0));
    return rows;
  }

  /** The first job of a key, or `noRow`. */
  firstOf({ number }: Key): Row {
    return this.#jobs.seek(number, Number.NEGATIVE_INFINITY, noRow).rowIn(number);
  }

  /** Call `withdraw` before, and `offer` afterwards. Does nothing if the job is already there. */
  add(key: Key, row: Row): void {
    this.#jobs.add(key.number, this.#rank(row), row, row);
  }

  /** Like `add`. */
  delete(key: Key, row: Row): void {
    this.#jobs.delete(key.number, this.#rank(row), row, row);
  }

  /** Removes the head of a key. Call it before the key or its jobs change. */
  withdraw(key: Key): void {
    const head = key.room > 0 ? this.firstOf(key) : noRow;
    if (head !== noRow) this.#heads.delete(0, -this.#columns.priority(head), head, head);
  }

  /** Adds the head of a key, if it can run. In an ordered key, only the `oldest` job can. */
  offer(key: Key, oldest: Row): void {
    const head = key.room > 0 ? this.firstOf(key) : noRow;
    if (head === noRow || (this.#definition.isOrdered && head !== oldest)) return;
    this.#heads.add(0, -this.#columns.priority(head), head, head);
  }

  #rank(row: Row): number {
    return this.#definition.isOrdered ? 0 : -this.#columns.priority(row);
  }
}
