/**
 * All tuples of a space as a linked list, from the oldest id to the newest. A tuple that is not
 * ready is *hidden* but keeps its place, so returning it needs no search (semantics 3.25).
 *
 * Hidden tuples next to each other form a *run*. The first and last tuple of a run point to each
 * other, so a search for ready tuples skips a run in one step. About one tuple in 1,024 must begin a new run. So
 * its ends are found quickly from the middle, and a million delayed tuples are skipped in a
 * thousand steps.
 */
import { assert } from '../../../base/assert.ts';
import { noRow, type Row, type TupleRows } from './rows.ts';

/**
 * Number of new tuples from one mark to the next. A prime, because tuples often alternate: marks at
 * every 1,024th tuple could all be on jobs, and be gone with them.
 */
const markDistance = 1_021;
/** Marks of removed tuples are dropped when there are this many, and then at each doubling. */
const marksMin = 64;

/** The list of one space. */
export class AgeList {
  readonly #rows: TupleRows;
  #oldest = noRow;
  #youngest = noRow;
  /** Rows from which `after` can start, the oldest first. Their tuples may be gone. */
  #marks: { readonly id: number; readonly row: Row }[] = [];
  #marksMax = marksMin;
  #sinceMark = 0;

  constructor(rows: TupleRows) {
    this.#rows = rows;
  }

  /** The oldest tuple in any state, or `noRow`. `TupleRows.next` returns the one after it. */
  get oldest(): Row {
    return this.#oldest;
  }

  /** The oldest ready tuple, or `noRow`. */
  get oldestReady(): Row {
    return this.#readyFrom(this.#oldest);
  }

  /** The next ready tuple by age, or `noRow`. */
  nextReady(row: Row): Row {
    let next = this.#rows.next(row);
    // The row may be hidden by now, and in the middle of a run. Only the ends of a run point past
    // it.
    while (next !== noRow && !this.#rows.isReady(next) && !this.#beginsRun(next)) {
      next = this.#rows.next(next);
    }
    return this.#readyFrom(next);
  }

  /**
   * The oldest row with a higher id than this, or `noRow`. The tuple with this id may be
   * gone. Costs about a thousand steps.
   */
  after(id: number): Row {
    const rows = this.#rows;
    const mark = this.#marks.findLast((each) => each.id <= id && this.#exists(each));
    let row = mark?.row ?? this.#oldest;
    while (row !== noRow && rows.id(row) <= id) row = rows.next(row);
    return row;
  }

  /** Adds the newest row, in any state. */
  append(row: Row): void {
    const rows = this.#rows;
    rows.setPrevious(row, this.#youngest);
    rows.setNext(row, noRow);
    if (this.#youngest === noRow) this.#oldest = row;
    else {
      assert(rows.id(this.#youngest) < rows.id(row), 'a newer tuple must have a higher id');
      rows.setNext(this.#youngest, row);
    }
    this.#youngest = row;
    if (!rows.isReady(row)) this.hide(row);
    this.#sinceMark += 1;
    if (this.#sinceMark === markDistance) this.#mark(row);
  }

  /** Adds a row of any age, in any state. Costs as much as `after`. */
  insert(row: Row): void {
    const rows = this.#rows;
    // The tuple may have been here before, in the same row. Its old mark must not count.
    const next = this.after(rows.id(row) - 1);
    if (next === noRow) {
      this.append(row);
      return;
    }
    const previous = rows.previous(next);
    if (this.#areOneRun(previous, next)) {
      const { begin, end } = this.#findRunEnds(next);
      this.#link(begin, previous);
      this.#link(next, end);
    }
    rows.setPrevious(row, previous);
    rows.setNext(row, next);
    rows.setPrevious(next, row);
    if (previous === noRow) this.#oldest = row;
    else rows.setNext(previous, row);
    if (!rows.isReady(row)) this.hide(row);
  }

  /**
   * Call it after a ready row has got another state. Makes it a run, and joins it with the runs next to
   * it.
   */
  hide(row: Row): void {
    const rows = this.#rows;
    rows.setJump(row, row);
    const previous = rows.previous(row);
    const next = rows.next(row);
    if (this.#areOneRun(previous, row)) this.#join(previous, row);
    if (this.#areOneRun(row, next)) this.#join(row, next);
  }

  /**
   * Call it before a hidden row becomes ready. Removes it from its run, which can split the run in two.
   */
  show(row: Row): void {
    const rows = this.#rows;
    const { begin, end } = this.#findRunEnds(row);
    if (begin !== row) this.#link(begin, rows.previous(row));
    if (end !== row) this.#link(rows.next(row), end);
  }

  /** Removes a row from the list. */
  remove(row: Row): void {
    const rows = this.#rows;
    if (!rows.isReady(row)) this.show(row);
    const previous = rows.previous(row);
    const next = rows.next(row);
    if (previous === noRow) this.#oldest = next;
    else rows.setNext(previous, next);
    if (next === noRow) this.#youngest = previous;
    else rows.setPrevious(next, previous);
    if (this.#areOneRun(previous, next)) this.#join(previous, next);
  }

  /** Checks order, links and runs. Expensive, for tests. */
  verify(): void {
    const rows = this.#rows;
    let previous = noRow;
    let first = noRow;
    for (let row = this.#oldest; row !== noRow; row = rows.next(row)) {
      assert(rows.previous(row) === previous, 'links must work in both directions');
      if (previous !== noRow)
        assert(rows.id(previous) < rows.id(row), 'tuples must be in age order');
      if (rows.isReady(row)) first = noRow;
      else if (this.#beginsRun(row)) first = row;
      if (first !== noRow && this.#endsRun(row)) {
        assert(rows.jump(first) === row, 'a run must link to its last row');
        assert(rows.jump(row) === first, 'a run must link to its first row');
      }
      previous = row;
    }
    assert(previous === this.#youngest, 'the list must end with the newest tuple');
  }

  #mark(row: Row): void {
    this.#sinceMark = 0;
    this.#marks.push({ id: this.#rows.id(row), row });
    if (this.#marks.length < this.#marksMax) return;
    this.#marks = this.#marks.filter((mark) => this.#exists(mark));
    this.#marksMax = Math.max(marksMin, 2 * this.#marks.length);
  }

  /** Another tuple that has got the row has another id. */
  #exists({ id, row }: { readonly id: number; readonly row: Row }): boolean {
    return !this.#rows.isFree(row) && this.#rows.id(row) === id;
  }

  #readyFrom(from: Row): Row {
    let row = from;
    while (row !== noRow && !this.#rows.isReady(row)) row = this.#rows.next(this.#rows.jump(row));
    return row;
  }

  /** Whether two rows next to each other belong to the same run. */
  #areOneRun(older: Row, younger: Row): boolean {
    const rows = this.#rows;
    if (older === noRow || younger === noRow) return false;
    if (rows.isReady(older) || rows.isReady(younger)) return false;
    return !rows.isBoundary(younger);
  }

  #beginsRun(row: Row): boolean {
    return !this.#areOneRun(this.#rows.previous(row), row);
  }

  #endsRun(row: Row): boolean {
    return !this.#areOneRun(row, this.#rows.next(row));
  }

  /** Joins the run that ends with `last` and the run that starts with `first`. */
  #join(last: Row, first: Row): void {
    this.#link(this.#rows.jump(last), this.#rows.jump(first));
  }

  /** Makes two rows the ends of a run. */
  #link(begin: Row, end: Row): void {
    this.#rows.setJump(begin, end);
    this.#rows.setJump(end, begin);
  }

  /**
   * Finds the first and last row of a run. Searches in both directions at once, so it costs at most
   * twice the distance to the nearer end.
   */
  #findRunEnds(row: Row): { begin: Row; end: Row } {
    let back = row;
    let forth = row;
    for (;;) {
      if (this.#beginsRun(back)) return { begin: back, end: this.#rows.jump(back) };
      if (this.#endsRun(forth)) return { begin: this.#rows.jump(forth), end: forth };
      back = this.#rows.previous(back);
      forth = this.#rows.next(forth);
    }
  }
}
