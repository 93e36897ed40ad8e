/** Sorts jobs of a queue, so that the next one is found in logarithmic time, however many are held back. */

import type { Definition } from '../../../../schema/gen/log.ts';
import { noRow, type Row, type TupleRows } from '../../../partition/store/rows.ts';
import { SortedRows } from '../../../partition/store/sorted-rows.ts';
import type { JobColumns } from './job-columns.ts';
import type { Key } from './queue.ts';

/** The groups of both orders: jobs that need room in the rate, and those that continue after a wait. */
const [starting, resuming] = [0, 1];

/**
 * Has two orders. The first sorts the jobs of each key. The second has the *head* of each key that can run a
 * job, by priority, then by fairness, and then by age (semantics 7.11). A key has a head in each group.
 */
export class QueueIndex {
  readonly #columns: JobColumns;
  readonly #definition: Definition;
  readonly #jobs: SortedRows<Row>;
  readonly #heads: SortedRows<Row>;
  readonly #compareHeads: (one: Row, other: Row) => number;

  constructor(definition: Definition, columns: JobColumns, rows: TupleRows) {
    this.#columns = columns;
    this.#definition = definition;
    const byAge = (one: Row, other: Row): number => rows.id(one) - rows.id(other);
    const byShare = (one: Row, other: Row): number => {
      const [its, others] = [columns.key(one) as Key, columns.key(other) as Key];
      return its.load - others.load || its.turn - others.turn || byAge(one, other);
    };
    this.#jobs = new SortedRows(byAge);
    this.#compareHeads = definition.isFair ? byShare : byAge;
    this.#heads = new SortedRows(this.#compareHeads);
  }

  /** Number of jobs. */
  get size(): number {
    return this.#jobs.size;
  }

  /** The next job, or `noRow`. `canStart`: whether the total rate has room. */
  next(canStart: boolean): Row {
    const one = canStart ? firstIn(this.#heads, starting) : noRow;
    const other = this.#columns.resuming.size > 0 ? firstIn(this.#heads, resuming) : noRow;
    if (one === noRow || other === noRow) return one === noRow ? other : one;
    const lead = this.#columns.priority(other) - this.#columns.priority(one);
    return (lead || this.#compareHeads(one, other)) < 0 ? one : other;
  }

  /** The heads of each group in their order. Undefined if there are more than `max`. */
  heads(max: number): readonly Row[] | undefined {
    if (this.#heads.size > max) return undefined;
    const rows: Row[] = [];
    for (const group of [resuming, starting]) {
      const cursor = this.#heads.seek(group, Number.NEGATIVE_INFINITY, noRow);
      for (; cursor.rowIn(group) !== noRow; cursor.advance()) rows.push(cursor.rowIn(group));
    }
    return rows;
  }

  /** The first job of a key in a group, or `noRow`. */
  firstOf({ number }: Key, group: number = starting): Row {
    return firstIn(this.#jobs, 2 * number + group);
  }

  /** Call `withdraw` before, and `offer` afterwards. Does nothing if the job is already there. */
  add(key: Key, row: Row): void {
    this.#jobs.add(this.#groupIn(key, row), this.#rank(row), row, row);
  }

  /** Like `add`. Returns whether it had the job. */
  delete(key: Key, row: Row): boolean {
    const { size } = this.#jobs;
    this.#jobs.delete(this.#groupIn(key, row), this.#rank(row), row, row);
    return this.#jobs.size < size;
  }

  /** Removes the heads of a key. Call it before the key or its jobs change. */
  withdraw(key: Key): void {
    for (const head of this.#headsOf(key))
      this.#heads.delete(this.#groupOf(head), -this.#columns.priority(head), head, head);
  }

  /** Adds the heads of a key that can run. In an ordered key, only the `oldest` job can. */
  offer(key: Key, oldest: Row): void {
    for (const head of this.#headsOf(key))
      if (!this.#definition.isOrdered || head === oldest)
        this.#heads.add(this.#groupOf(head), -this.#columns.priority(head), head, head);
  }

  #headsOf(key: Key): readonly Row[] {
    if (key.room <= 0) return [];
    const first = key.canStart || this.#definition.isOrdered ? this.firstOf(key) : noRow;
    const second = key.resumable > 0 ? this.firstOf(key, resuming) : noRow;
    return [first, second].filter((row) => row !== noRow);
  }

  #groupOf(row: Row): number {
    return this.#columns.resuming.has(row) ? resuming : starting;
  }

  /** The jobs of an ordered key stay in one line. */
  #groupIn({ number }: Key, row: Row): number {
    return 2 * number + (this.#definition.isOrdered ? starting : this.#groupOf(row));
  }

  #rank(row: Row): number {
    return this.#definition.isOrdered ? 0 : -this.#columns.priority(row);
  }
}

function firstIn(rows: SortedRows<Row>, group: number): Row {
  return rows.seek(group, Number.NEGATIVE_INFINITY, noRow).rowIn(group);
}
