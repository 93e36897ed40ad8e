/** Compares tuples with a template one by one, as long as the present piece of work allows. */
import { MATCHES, type Template } from '@tuplet/proto';
import type { SetMap } from '../../../base/set-map.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { TupleStore } from '../../partition/store/tuple-store.ts';
import { rowBytes } from './comparison-costs.ts';
import type { IndexChoice } from './index-choice.ts';

/** Decides whether a row is compared at all. Must be faster than comparing. */
export type RowFilter = (row: Row) => boolean;

/** The rows that may match a template. Valid until the next `apply`. */
export interface Candidates {
  /** The name of the index that finds them. Empty if they are all tuples of the space. */
  readonly index: string;
  /** Set if these are only the first ones. */
  readonly hasMore?: boolean;
  /** Returns `noRow` at the end. */
  next(): Row;
}

/** The searches of a take that needs several turns. Asking for a walk starts its search. */
export interface KnownMatches {
  /** Jobs in queues that match a template. A walk adds those that it compares. */
  readonly compared: SetMap<Template, Row>;
  /** Whether the take makes no more progress in the queues, and must search by age. */
  readonly isStalled: boolean;
  /** False if its walks leave out jobs that wait for their turn, or end early. */
  readonly isExact: boolean;
  /** Walks over the matches that were found so far. */
  walk(template: Template): Walk;
  /** The same for the matches that are in no queue. `others` is that of the template's `QueuePlan`. */
  walkOthers(template: Template, others: Template): Walk;
}

/** These rows as candidates. */
export function listed(rows: readonly Row[], index = ''): Candidates {
  let at = 0;
  return { index, next: () => rows[at++] ?? noRow };
}

/** Returns the candidates that match. */
export class Walk {
  readonly #tuples: TupleStore;
  /** Undefined if all rows are already known to match. */
  readonly #template: Template | undefined;
  readonly #choice: IndexChoice | undefined;
  /** Undefined if they are too many to sort at once. The walk then never ends. */
  readonly candidates: Candidates | undefined;
  /** Whether the walk has reached its end. */
  isOver = false;
  /** Whether it has stopped before the last row was compared with all alternatives. */
  isCut = false;
  /** Number of rows so far. */
  looked = 0;

  constructor(
    tuples: TupleStore,
    template: Template | undefined,
    candidates: Candidates | undefined,
    choice?: IndexChoice,
  ) {
    this.#choice = choice;
    this.#tuples = tuples;
    this.#template = template;
    this.candidates = candidates;
  }

  /**
   * Returns the next match that passes the filter. Returns `noRow` if there is none, and also, with
   * `isOver` still false, when the meter has reached `end`. Default: when the current piece of
   * work has compared too much.
   */
  next(filter?: RowFilter, end: number = this.#tuples.comparisons.end): Row {
    const begin = this.#tuples.comparisons.bytes;
    let missedBytes = 0;
    let match = noRow;
    while (
      match === noRow &&
      this.candidates !== undefined &&
      (this.#template === undefined || this.#tuples.comparisons.bytes < end)
    ) {
      const row = this.candidates.next();
      if (row === noRow) {
        this.isOver = this.candidates.hasMore !== true;
        break;
      }
      this.looked += 1;
      if (this.#template !== undefined) this.#tuples.comparisons.add(rowBytes);
      const isCompared = filter?.(row) !== false;
      if (isCompared && this.matches(row, end)) match = row;
      else missedBytes = this.#tuples.comparisons.bytes - begin;
      if (isCompared && this.isCut) break;
    }
    this.#choice?.charge(missedBytes);
    return match;
  }

  /** Compares any row. Sets `isCut` if that takes longer than until `end`. */
  matches(row: Row, end: number = this.#tuples.comparisons.end): boolean {
    if (this.#template === undefined) return true;
    const missed = this.#tuples.missedBy(this.#template, row, 0, end);
    this.isCut = missed !== MATCHES && missed < this.#template.alternatives.length;
    return missed === MATCHES;
  }
}
