/** Chooses the tuples of a take over several turns, because too much data must be compared for one. */
import { manyMax, matching, type Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { work } from '../search/comparison-budget.ts';
import type { Key } from '../search/queues/queue.ts';
import { Search } from '../search/search.ts';
import type { SlicedSearch } from '../search/searches.ts';
import type { RowFilter } from '../search/walk.ts';
import type { Known } from './finder.ts';

interface Taking<Choice> {
  /** Leaves out tuples. Those that wait for their turn in a queue are left out anyway. */
  readonly filter: RowFilter;
  /** How many matches to find. Default: as many as any take can get, because locks and limits can rule out the first ones. */
  readonly max?: number | undefined;
  /** Returns undefined if it must still compare too much. */
  choose(known: Known): Choice | undefined;
}

/**
 * A queue knows its next jobs, so a take first only needs more turns to compare those. If that does not help, or if there is
 * no queue, it searches by age or in its order.
 *
 * Each preferred alternative has its own search, because its matches can be newer than all others. These searches end in the
 * same turn, so their matches are exact together.
 */
export class TakeSearch<Choice> implements SlicedSearch {
  readonly space: SpaceId;
  readonly #context: LeaderContext;
  readonly #query: Query;
  readonly #taking: Taking<Choice>;
  /** For each alternative, the next jobs of the queues that are known to match. */
  readonly #compared = new SetMap<Template, Row>();
  /** Empty while it follows the queues. */
  #searches: readonly (readonly [Template, Search])[] = [];
  /** The keys that have more matches than can run, with those that can. */
  readonly #fullKeys = new Map<Key, ReadonlySet<TupleId>>();
  #result: { readonly choice: Choice; readonly rows: readonly Row[] } | undefined;

  constructor(context: LeaderContext, query: Query, taking: Taking<Choice>) {
    this.space = query.space;
    this.#context = context;
    this.#query = query;
    this.#taking = taking;
    if (query.order !== undefined || context.queues.plan(query.space, query.template) === undefined)
      this.#startSearches();
  }

  /** What `choose` has returned, and the first matches if it has searched for them. Use it in the turn in which it ends. */
  get result(): { readonly choice: Choice; readonly rows: readonly Row[] } {
    return present(this.#result, 'the search must have ended');
  }

  get isCostly(): boolean {
    return this.#searches.some(([, { isCostly }]) => isCostly);
  }

  /** Whether there can be more matches than it has found. */
  get isCut(): boolean {
    return this.#searches.some(([, { count }]) => count >= manyMax);
  }

  /** See `Search.begin`. Only for a take with an order. */
  begin(bytesMax: number): boolean {
    return this.#searches.every(([, search]) => search.begin(bytesMax)) && this.#finish();
  }

  resume(bytesMax: number): boolean {
    if (this.#searches.length === 0) return this.#followQueues();
    const share = bytesMax / this.#searches.length;
    return this.#searches.every(([, search]) => search.resume(share)) && this.#finish();
  }

  restart(): void {
    for (const template of this.#alternatives) this.#compared.take(template);
    for (const [, search] of this.#searches) search.restart();
  }

  changed(row: Row): void {
    for (const template of this.#alternatives) this.#compared.delete(template, row);
    for (const [, search] of this.#searches) search.changed(row);
  }

  removed(row: Row): void {
    this.changed(row);
  }

  get #alternatives(): readonly Template[] {
    const { template } = this.#query;
    return [template, ...(template.ranked ?? [])];
  }

  #followQueues(): boolean {
    const countCompared = (): number =>
      this.#alternatives.reduce((sum, each) => sum + this.#compared.get(each).size, 0);
    const before = countCompared();
    const hasTime = work.comparedEnd - matching.bytes > this.#context.limits.comparedBytesMax / 2;
    const choice = this.#taking.choose({ compared: this.#compared });
    if (choice !== undefined) this.#result = { choice, rows: [] };
    else if (hasTime && countCompared() === before) this.#startSearches();
    return choice !== undefined;
  }

  #startSearches(): void {
    const { state, matcher, queues } = this.#context;
    const { space, template, order } = this.#query;
    const { filter: isWanted, max = manyMax } = this.#taking;
    const filter = (row: Row): boolean => {
      if (!isWanted(row) || queues.isHeldBack(row)) return false;
      // A job that another take has locked can come back.
      const key = queues.admits(row) ? queues.keyOf(row) : undefined;
      return (key && this.#fullKeys.get(key)?.has(state.tuples.idOf(row))) ?? true;
    };
    const query = { space, order, states: matcher.states, max, filter };
    this.#searches = ((order === undefined && template.ranked) || [template]).map((each) => [
      each,
      new Search(state, matcher, { ...query, template: each }),
    ]);
  }

  /** Returns false if it must search again. */
  #finish(): boolean {
    const { tuples } = this.#context.state;
    const { template } = this.#query;
    const matches = new Map(this.#searches.map(([each, search]) => [each, search.rows()]));
    if ([...matches.values()].some((rows) => rows.length >= manyMax && this.#findsFullKeys(rows))) {
      this.#startSearches();
      return false;
    }
    const rows =
      matches.get(template) ??
      [...new Set([...matches.values()].flat())].sort(
        (one, other) => tuples.idOf(one) - tuples.idOf(other),
      );
    const choice = this.#taking.choose({ matches: matches.set(template, rows) });
    this.#result = { choice: present(choice, 'the search has compared all tuples'), rows };
    return true;
  }

  /** Whether too few of these rows can run only because of the limits of their keys. Then it notes these keys. */
  #findsFullKeys(rows: readonly Row[]): boolean {
    const { queues, state } = this.#context;
    const admitted = new Set(queues.admitted(rows));
    if (admitted.size >= this.#query.max) return false;
    const byKey = new SetMap<Key | undefined, Row>();
    for (const row of rows) if (queues.admits(row)) byKey.add(queues.keyOf(row), row);
    const { size } = this.#fullKeys;
    for (const key of new Set([...admitted].map((row) => queues.keyOf(row)))) {
      const all = [...byKey.get(key)];
      const chosen = all.filter((row) => admitted.has(row));
      if (chosen.length === key?.room && chosen.length < all.length)
        this.#fullKeys.set(key, new Set(chosen.map((row) => state.tuples.idOf(row))));
    }
    return this.#fullKeys.size > size;
  }
}
