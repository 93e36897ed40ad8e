/** Finds the matches of a take over several turns, because too much data must be compared for one. */
import { manyMax, type Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { TupleStore } from '../../partition/store/tuple-store.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { Search } from '../search/search.ts';
import type { SlicedSearch } from '../search/searches.ts';
import type { RowFilter } from '../search/walk.ts';
import type { Matches } from './finder.ts';

/**
 * If the take prefers earlier alternatives, each one has its own search, because its matches can be newer than all others.
 * These searches end in the same turn, so their matches are exact together.
 */
export class TakeSearch implements SlicedSearch {
  readonly space: SpaceId;
  readonly #tuples: TupleStore;
  readonly #template: Template;
  readonly #searches = new Map<Template, Search>();

  /** It leaves out the tuples that fail `filter`, and those that wait for their turn in a queue. */
  constructor(context: LeaderContext, { space, template, order }: Query, filter: RowFilter) {
    const { state, matcher, queues } = context;
    this.space = space;
    this.#tuples = state.tuples;
    this.#template = template;
    const query = {
      space,
      order,
      states: matcher.states,
      // Locks and limits can rule out the first matches.
      max: manyMax,
      filter: (row: Row) => filter(row) && !queues.isHeldBack(row),
    };
    for (const each of (order === undefined && template.ranked) || [template])
      this.#searches.set(each, new Search(state, matcher, { ...query, template: each }));
  }

  get isCostly(): boolean {
    return [...this.#searches.values()].some(({ isCostly }) => isCostly);
  }

  /** Whether there can be more matches than it has found. */
  get isCut(): boolean {
    return [...this.#searches.values()].some(({ count }) => count >= manyMax);
  }

  resume(bytesMax: number): boolean {
    const share = bytesMax / this.#searches.size;
    return [...this.#searches.values()].every((search) => search.resume(share));
  }

  restart(): void {
    for (const search of this.#searches.values()) search.restart();
  }

  changed(row: Row): void {
    for (const search of this.#searches.values()) search.changed(row);
  }

  removed(row: Row): void {
    for (const search of this.#searches.values()) search.removed(row);
  }

  /** Call it in the turn in which the search ends. */
  matches(): Matches {
    const matches = new Map([...this.#searches].map(([each, search]) => [each, search.rows()]));
    if (matches.has(this.#template)) return matches;
    const all = [...new Set([...matches.values()].flat())];
    all.sort((one, other) => this.#tuples.idOf(one) - this.#tuples.idOf(other));
    return matches.set(this.#template, all);
  }
}
