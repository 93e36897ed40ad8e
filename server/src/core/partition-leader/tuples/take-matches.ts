/** The first matches of a template, for a take that cannot know in advance how many of them it must pass over. */
import type { TupleId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { Search } from '../search/search.ts';
import { type RowFilter, Walk } from '../search/walk.ts';

/** The most matches that one search collects (semantics 7.12). A take checks them all in one turn. */
const matchesMax = 4_096;
/** Each new search collects this many times more matches. Large, because it begins from the start. */
const growth = 32;
/** If other calls keep taking the runnable jobs, a take that has too few searches again only this often. */
const setbacksMax = 8;

/**
 * A `Search` only notices changes of tuples, not of locks or limits. So this class ignores both, and repeats the search with a
 * higher `max` until the take has enough. After `matchesMax` matches, it also skips the jobs that wait for their turn.
 */
export class TakeMatches {
  readonly #context: LeaderContext;
  readonly #query: Query;
  readonly #filter: RowFilter;
  #search: Search;
  /** The search ends at so many matches. */
  #max: number;
  /**
   * Set once the search skips a backlog: the first jobs that can run concurrently. The search then skips all jobs that
   * these would hold back.
   */
  #runnable: readonly TupleId[] | undefined;
  /** How many searches have found no more runnable jobs than the one before. */
  #setbacks = 0;
  /** Set when another search would not help. */
  #isFinal = false;
  /** Whether a walk has run out of matches while more can exist. */
  #isTooShort = false;
  /** Whether the search has ended in this turn. */
  #isCurrent = false;

  /** `filter` must depend only on the tuple. */
  constructor(context: LeaderContext, query: Query, filter: RowFilter) {
    this.#context = context;
    this.#query = query;
    this.#filter = filter;
    this.#max = query.max;
    this.#search = this.#newSearch();
  }

  get isCostly(): boolean {
    return this.#search.isCostly;
  }

  /** False if it may lack a match that the take can get. */
  get isExact(): boolean {
    return this.#runnable === undefined;
  }

  /** Valid in the turn in which `begin` or `resume` has returned true. */
  get rows(): readonly Row[] {
    return this.#isCurrent ? this.#search.rows() : [];
  }

  /** Walks over `rows`. Its `isOver` stays false if more matches can follow. */
  walk(): Walk {
    const { rows } = this;
    const hasMore = !this.#isCurrent || (this.#search.count >= this.#max && !this.#isFinal);
    let at = 0;
    const next = (): Row => {
      if (at === rows.length) this.#isTooShort = hasMore;
      return rows[at++] ?? noRow;
    };
    return new Walk(this.#context.state.tuples, undefined, { index: '', hasMore, next });
  }

  /** See `Search.begin`. Only `resume` can skip jobs. */
  begin(bytesMax: number): boolean {
    this.#isCurrent = this.isExact && this.#search.begin(bytesMax);
    return this.#isCurrent;
  }

  /** See `Search.resume`. */
  resume(bytesMax: number): boolean {
    const { state, queues } = this.#context;
    for (const id of this.#runnable ?? []) {
      const row = state.tuples.rowOf(id);
      if (row !== noRow && queues.admits(row)) queues.suppose(row, 'reserved');
    }
    this.#isCurrent = this.#search.resume(bytesMax);
    queues.endSuppositions();
    return this.#isCurrent;
  }

  changed(row: Row): void {
    this.#search.changed(row);
  }

  /** Prepares a search for more matches, if a walk has needed them. Returns true if the next attempt can get further. */
  extend(): boolean {
    if (!this.#isTooShort) return false;
    this.#isTooShort = false;
    if (!this.#isCurrent) return true;
    if (this.#max < matchesMax) this.#max = Math.min(matchesMax, growth * this.#max);
    else this.#skipBacklog();
    if (this.#isFinal) return true;
    this.#search = this.#newSearch();
    this.#isCurrent = false;
    return true;
  }

  #skipBacklog(): void {
    const { state, queues } = this.#context;
    const { max } = this.#query;
    const rows = queues.admitted(this.rows).slice(0, max);
    if (rows.length <= (this.#runnable?.length ?? -1)) this.#setbacks += 1;
    this.#runnable = rows.map((row) => state.tuples.idOf(row));
    // If enough jobs are runnable, locks are in the way. The take waits for those.
    this.#isFinal = rows.length === max || this.#setbacks > setbacksMax;
  }

  #newSearch(): Search {
    const { state, matcher, queues } = this.#context;
    const { space, template, order } = this.#query;
    const filter = (row: Row): boolean =>
      this.#filter(row) && (this.isExact || !queues.isHeldBack(row));
    const query = { space, template, order, states: matcher.states, max: this.#max, filter };
    return new Search(state, matcher, query);
  }
}
