/** Chooses the tuples of a take over several turns, because too much data must be compared for one. */
import { manyMax, type Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { SpaceId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import { comparePositions } from '../../partition/store/order.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { Key, Queue } from '../search/queues/queue.ts';
import { Search } from '../search/search.ts';
import type { SlicedSearch } from '../search/searches.ts';
import type { Known, RowFilter } from '../search/walk.ts';

interface TakeSearchOptions<Choice> {
  /** Leaves out tuples. Those that wait for their turn in a queue are left out anyway. */
  readonly filter: RowFilter;
  /** How many matches to find. Default: as many as any take can get, because locks and limits can rule out the first ones. */
  readonly max?: number | undefined;
  /** Returns undefined if it must still compare too much. */
  choose(known: Known): Choice | undefined;
}

/** A key of a queue, or all its keys. */
type LimitScope = Key | Queue;

/** One search for the matches of a template. */
interface Round {
  readonly template: Template;
  readonly search: Search;
  /** Its search stops at so many matches. */
  readonly max: number;
  /** Keys and queues to skip: earlier rounds found all their runnable jobs. */
  readonly skipped: ReadonlySet<LimitScope>;
  /** Keys and queues that were at their limit. They stay excluded, because this round has missed some of their jobs. */
  readonly closed: Set<LimitScope>;
}

/** If limits keep opening and closing, a take that finds too few searches again only this often. */
const restartsMax = 2;
/** Each round needs a byte for each tuple of the partition, and adds work to each change (semantics 7.12). */
const roundsMax = 24;
/** More than 1, because other calls can have used up a turn. */
const stallsMax = 3;

/**
 * A queue knows its next jobs, so a take first only needs more turns to compare those. If that does not help, or if there is
 * no queue, it searches by age or in its order.
 *
 * Each preferred alternative has its own search, because its matches can be newer than all others. If the backlog of
 * one key fills a search, another one looks beyond that key. All searches end in the same turn, so their matches are exact
 * together.
 */
export class TakeSearch<Choice> implements SlicedSearch {
  readonly space: SpaceId;
  readonly #context: LeaderContext;
  readonly #query: Query;
  readonly #options: TakeSearchOptions<Choice>;
  /** For each alternative, the next jobs of the queues that are known to match. */
  readonly #compared = new SetMap<Template, Row>();
  /** Empty while it follows the queues. */
  #rounds: Round[] = [];
  #restarts = 0;
  /** For how many turns it has followed the queues without comparing another match. */
  #stalls = 0;
  #result: { readonly choice: Choice; readonly rows: readonly Row[] } | undefined;

  constructor(context: LeaderContext, query: Query, options: TakeSearchOptions<Choice>) {
    this.space = query.space;
    this.#context = context;
    this.#query = query;
    this.#options = options;
    if (query.order !== undefined || context.queues.plan(query.space, query.template) === undefined)
      this.#startSearches();
  }

  /** What `choose` has returned, and the first matches if it has searched for them. Use it in the turn in which it ends. */
  get result(): { readonly choice: Choice; readonly rows: readonly Row[] } {
    return present(this.#result, 'the search must have ended');
  }

  get isCostly(): boolean {
    return this.#rounds.some(({ search }) => search.isCostly);
  }

  /** Whether there can be more matches than it has found. */
  get isCut(): boolean {
    return this.#rounds.some(({ search, max }) => search.count >= max);
  }

  /** See `Search.begin`. Only for a take with an order. */
  begin(bytesMax: number): boolean {
    if (!this.#rounds.every(({ search }) => search.begin(bytesMax))) return false;
    if (this.#finish()) return true;
    // The matches of `begin` are only valid in this turn.
    this.#startSearches();
    return false;
  }

  resume(bytesMax: number): boolean {
    if (this.#rounds.length === 0) return this.#followQueues();
    const share = bytesMax / this.#rounds.length;
    return this.#rounds.every(({ search }) => search.resume(share)) && this.#finish();
  }

  restart(): void {
    for (const template of this.#alternatives) this.#compared.take(template);
    for (const { search } of this.#rounds) search.restart();
  }

  changed(row: Row): void {
    for (const template of this.#alternatives) this.#compared.delete(template, row);
    for (const { search } of this.#rounds) search.changed(row);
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
    const choice = this.#options.choose({ compared: this.#compared });
    if (choice !== undefined) this.#result = { choice, rows: [] };
    this.#stalls = countCompared() === before ? this.#stalls + 1 : 0;
    if (choice === undefined && this.#stalls === stallsMax) this.#startSearches();
    return choice !== undefined;
  }

  #startSearches(): void {
    const { template, order } = this.#query;
    const { max = manyMax } = this.#options;
    const templates = (order === undefined && template.ranked) || [template];
    this.#rounds = templates.map((each) => this.#newRound(each, max, new Set()));
  }

  #newRound(template: Template, max: number, skipped: ReadonlySet<LimitScope>): Round {
    const { state, matcher, queues } = this.#context;
    const { space, order } = this.#query;
    const { filter: isWanted } = this.#options;
    const closed = new Set<LimitScope>();
    const filter = (row: Row): boolean => {
      if (!isWanted(row)) return false;
      const key = queues.keyOf(row);
      if (!key?.queue.isBuilt || queues.isBeingTaken(row)) return true;
      if (!key.queue.hasNext) closed.add(key.queue);
      else if (key.room <= 0) closed.add(key);
      if (covers(skipped, key) || covers(closed, key)) return false;
      return !key.queue.definition.isOrdered || queues.admits(row);
    };
    const query = { space, template, order, states: matcher.states, max, filter };
    return { template, search: new Search(state, matcher, query), max, skipped, closed };
  }

  /** Returns false if it must search again. */
  #finish(): boolean {
    const { queues } = this.#context;
    const { template, min } = this.#query;
    const matches = new Map<Template, readonly Row[]>();
    const lastRounds = new Map<Template, Round>();
    for (const round of this.#rounds) {
      const isOpenAgain = (row: Row): boolean =>
        covers(round.closed, queues.keyOf(row)) && queues.admits(row);
      const rows = round.search.rows().filter((row) => !isOpenAgain(row));
      matches.set(round.template, this.#merged(matches.get(round.template) ?? [], rows));
      lastRounds.set(round.template, round);
    }
    const next = [...lastRounds.values()].flatMap(
      (round) => this.#roundAfter(round, matches.get(round.template) ?? []) ?? [],
    );
    this.#rounds.push(...next);
    if (next.length > 0) return false;

    const rows = [...matches.values()].reduce((all, more) => this.#merged(all, more));
    const hasOpened = this.#rounds.some(({ closed }) => [...closed].some(isOpen));
    if (hasOpened && this.#restarts < restartsMax && queues.admitted(rows).length < min) {
      this.#restarts += 1;
      this.#startSearches();
      return false;
    }
    const choice = this.#options.choose({ matches: matches.set(template, rows) });
    this.#result = { choice: present(choice, 'the search has compared all tuples'), rows };
    return true;
  }

  /** Another round, if this one has stopped early, and limits leave too few of the matches so far. */
  #roundAfter(round: Round, rows: readonly Row[]): Round | undefined {
    const { queues } = this.#context;
    if (round.search.count < round.max || this.#rounds.length >= roundsMax) return undefined;
    const admitted = new Set(queues.admitted(rows));
    if (admitted.size >= this.#query.max) return undefined;
    const admittedByKey = new SetMap<Key | undefined, Row>();
    for (const row of admitted) admittedByKey.add(queues.keyOf(row), row);
    const skipped = new Set([...round.skipped, ...round.closed]);
    for (const row of rows) {
      const key = queues.keyOf(row);
      if (!key?.queue.isBuilt || admitted.has(row) || queues.isBeingTaken(row)) continue;
      const isAtTotalLimit = queues.admits(row) && admittedByKey.get(key).size < key.room;
      skipped.add(isAtTotalLimit ? key.queue : key);
    }
    if (skipped.size === round.skipped.size) return undefined;
    // It finds the admitted jobs of other keys again.
    return this.#newRound(round.template, manyMax + admitted.size, skipped);
  }

  /** The rows of two sorted lists, each once. */
  #merged(some: readonly Row[], others: readonly Row[]): readonly Row[] {
    if (some.length === 0) return others;
    const { tuples } = this.#context.state;
    const { order } = this.#query;
    return [...new Set([...some, ...others])]
      .map((row) => ({ row, position: tuples.positionOf(row, order) }))
      .sort((one, other) => comparePositions(one.position, other.position, order))
      .map(({ row }) => row);
  }
}

function covers(all: ReadonlySet<LimitScope>, key: Key | undefined): boolean {
  return key !== undefined && (all.has(key) || all.has(key.queue));
}

function isOpen(scope: LimitScope): boolean {
  return 'room' in scope ? scope.room > 0 : scope.hasNext;
}
