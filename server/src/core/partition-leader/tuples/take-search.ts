/** Chooses the tuples of a take over several turns, because too much data must be compared for one. */
import type { Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { SpaceId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { Queue } from '../search/job-queues/queue.ts';
import type { SlicedSearch } from '../search/searches.ts';
import type { KnownMatches, RowFilter, Walk } from '../search/walk.ts';
import { TakeMatches } from './take-matches.ts';

interface TakeSearchOptions<Choice> {
  /** Leaves out tuples. It must depend only on the tuple. */
  readonly filter: RowFilter;
  /** Returns undefined if it must still compare too much. */
  choose(known: KnownMatches): Choice | undefined;
}

/**
 * Attempts without progress before a search counts as stalled. Above 1, because other calls may have used up a turn's
 * budget.
 */
const stallsMax = 3;

/**
 * Only the comparisons are spread over several turns. Everything else, such as locks, limits and priorities, is decided in one
 * turn, and by the same code as for any other take. Each attempt calls `choose`. If that lacks matches, this searches for
 * them, and tries again.
 */
export class TakeSearch<Choice> implements SlicedSearch, KnownMatches {
  readonly space: SpaceId;
  readonly compared: SetMap<Template, Row> = new SetMap();
  /** Stays true, because a search that loses its place among the costly ones must restart. */
  isCostly = false;
  readonly #context: LeaderContext;
  readonly #query: Query;
  readonly #options: TakeSearchOptions<Choice>;
  /** For each template that an attempt has asked for. */
  readonly #matches = new Map<Template, TakeMatches>();
  /** The same for the matches that are in no queue. */
  readonly #others = new Map<Template, TakeMatches>();
  /** The queues of the space when the search began. It restarts if they change. */
  #queues: readonly Queue[];
  /** How many attempts in a row have learned nothing. */
  #stalls = 0;
  #choice: Choice | undefined;

  constructor(context: LeaderContext, query: Query, options: TakeSearchOptions<Choice>) {
    this.space = query.space;
    this.#context = context;
    this.#query = query;
    this.#options = options;
    this.#queues = context.queues.of(query.space);
  }

  get template(): Template {
    return this.#query.template;
  }

  /** What `choose` has returned. Use it, like `rows`, in the turn in which the search ends. */
  get choice(): Choice {
    return present(this.#choice, 'the search must have ended');
  }

  /** The first matches of a take with an order. */
  get rows(): readonly Row[] {
    return this.#matches.get(this.#query.template)?.rows ?? [];
  }

  get isExact(): boolean {
    return this.#all.every(({ isExact }) => isExact);
  }

  get isStalled(): boolean {
    return this.#stalls >= stallsMax;
  }

  walk(template: Template): Walk {
    const matches = this.#matches.get(template) ?? this.#newMatches(template, this.#options.filter);
    this.#matches.set(template, matches);
    return matches.walk();
  }

  walkOthers(template: Template, others: Template): Walk {
    const filter = (row: Row): boolean =>
      this.#context.queues.queueOf(row) === undefined && this.#options.filter(row);
    const matches = this.#others.get(template) ?? this.#newMatches(others, filter);
    this.#others.set(template, matches);
    return matches.walk();
  }

  /** See `Search.begin`. Only for a take with an order, which needs a single search. */
  begin(bytesMax: number): boolean {
    while (!this.#choose()) if (!this.#all.every((each) => each.begin(bytesMax))) return false;
    return true;
  }

  resume(bytesMax: number): boolean {
    if (this.#context.queues.of(this.space) !== this.#queues) this.restart();
    const all = this.#all;
    // All searches must end in the same turn, so that their matches are exact together.
    const haveEnded = all.every((each) => each.resume(bytesMax / all.length));
    this.isCostly ||= all.some(({ isCostly }) => isCostly);
    return haveEnded && this.#choose();
  }

  restart(): void {
    for (const template of this.#alternatives) this.compared.take(template);
    this.#matches.clear();
    this.#others.clear();
    this.#queues = this.#context.queues.of(this.space);
    this.#stalls = 0;
  }

  changed(row: Row): void {
    for (const template of this.#alternatives) this.compared.delete(template, row);
    for (const each of this.#all) each.changed(row);
  }

  removed(row: Row): void {
    this.changed(row);
  }

  get #all(): readonly TakeMatches[] {
    return [...this.#matches.values(), ...this.#others.values()];
  }

  get #alternatives(): readonly Template[] {
    const { template } = this.#query;
    return [template, ...(template.ranked ?? [])];
  }

  get #comparedCount(): number {
    return this.#alternatives.reduce((sum, each) => sum + this.compared.get(each).size, 0);
  }

  #newMatches(template: Template, filter: RowFilter): TakeMatches {
    return new TakeMatches(this.#context, { ...this.#query, template }, filter);
  }

  /** Returns false if it must search again. */
  #choose(): boolean {
    const comparedBefore = this.#comparedCount;
    this.#choice = this.#options.choose(this);
    if (this.#choice !== undefined) return true;
    const extended = this.#all.filter((each) => each.extend());
    const hasLearned = extended.length > 0 || this.#comparedCount > comparedBefore;
    if (!this.isStalled) this.#stalls = hasLearned ? 0 : this.#stalls + 1;
    return false;
  }
}
