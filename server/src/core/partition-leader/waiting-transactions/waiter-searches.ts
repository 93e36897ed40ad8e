/** Searches the tuples for the first waiter of a lane, which is new or may have missed a match. */
import { Fifo } from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { noRow, type Row, untakenStates } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { rowBytes } from '../search/comparison-costs.ts';
import { isBefore } from '../search/ranked-list.ts';
import type { SlicedSearch } from '../search/searches.ts';
import { type FreeMatches, FreeMatchFinder } from '../tuples/free-match-finder.ts';
import { TakeSearch } from '../tuples/take-search.ts';
import type { TransactionWaiter } from './transaction-waiter.ts';

/** How many searches for the waiters of one space can need several turns at a time. A new leader can need a million. */
const slicedMax = 4;

/** A waiter first looks at this many matching records. */
const matchesMin = 16;
/** It pauses when it has spent this share of the comparisons on records that earlier waiters keep from it. */
const keptShareMax = 1 / 4;

interface Sliced {
  count: number;
  readonly next: Fifo<TransactionWaiter>;
}

/** Tells a set of tuples from the other sets that a waiter may see. */
export function fingerprintOf(tuples: readonly TupleId[]): number {
  return tuples.reduce(
    (sum, id) => (sum + (Math.imul(id % 2 ** 31, id % 8_191) >>> 0)) % 2 ** 48,
    tuples.length,
  );
}

export class WaiterSearches {
  readonly #context: LeaderContext;
  readonly #give: (waiter: TransactionWaiter, tuples: readonly TupleId[]) => void;
  readonly #sliced = new Map<SpaceId, Sliced>();

  /** `give` is called if a take has enough. */
  constructor(
    context: LeaderContext,
    give: (waiter: TransactionWaiter, tuples: readonly TupleId[]) => void,
  ) {
    this.#context = context;
    this.#give = give;
  }

  findTuples(waiter: TransactionWaiter): void {
    const { queues, waitQueue } = this.#context;
    const { query } = waiter;
    const finder = new FreeMatchFinder(this.#context, {
      isAhead: () => true,
      // During a search of several turns, the queue passes over this waiter, and can name a later one.
      isBehind: (other) =>
        waiter.search === undefined ? other !== waiter : isBefore(other, waiter),
      needed: query.max,
    });
    const found = finder.free(query);
    if (found !== undefined) {
      this.#decide(waiter, found);
      return;
    }
    const openings = queues.openingsFor(query.space, query.template);
    const search = new TakeSearch(this.#context, query, {
      filter: (row) => !finder.excludes(row, query),
      choose: (known) => finder.knowing(known).free(query),
    });
    this.#continue(waiter, search, () => {
      this.#decide(waiter, search.choice);
      // The search has not noticed the jobs whose turn has come meanwhile.
      const hasOpened = queues.openingsFor(query.space, query.template) !== openings;
      if (waiter.lane !== undefined && hasOpened) waitQueue.recheck(waiter.lane);
    });
  }

  #decide(waiter: TransactionWaiter, { tuples, isEnough }: FreeMatches): void {
    // No leader can count the matches of a need that spans partitions. So the waiter runs again whenever it has new
    // ones here.
    const isNews = !waiter.spansPartitions || fingerprintOf(tuples) !== waiter.seen;
    if (isEnough && isNews) {
      if (this.#context.waitQueue.serveEarlier(waiter, tuples) !== 'changed')
        this.#give(waiter, tuples);
    } else if (waiter.lane !== undefined) waiter.lane.lacking = waiter.query.min - tuples.length;
  }

  /** Offers the records that fit the waiter to the queue, until it has one. Each busy one is offered to it later. */
  findRecord(waiter: TransactionWaiter, max: number = matchesMin): void {
    const { state, limits } = this.#context;
    const { tuples } = state;
    const earlier = waiter.need?.amount?.earlier ?? [];
    // Its earlier increments can make a record fit, so the search needs the template without the amount.
    const mayFit = (row: Row): boolean =>
      waiter.hasLostEarlier(tuples) ||
      earlier.some(({ tuple }) => tuple === tuples.idOf(row)) ||
      tuples.matches(row, waiter.template);
    const wanted =
      earlier.length > 0
        ? { template: waiter.query.template, filter: mayFit }
        : { template: waiter.template };
    const search = this.#context.searchFor({
      ...wanted,
      space: waiter.space,
      states: untakenStates,
      max,
    });
    const offer = (): void => {
      const rows = search.rows();
      const wantsMore = this.#offerAll(waiter, rows) && !waiter.hasLostEarlier(tuples);
      if (wantsMore && rows.length >= max) this.findRecord(waiter, 2 * max);
    };
    if (search.begin(limits.searchSliceRows * rowBytes)) offer();
    else this.#continue(waiter, search, offer);
  }

  /** Returns whether the waiter should look at more records. */
  #offerAll(waiter: TransactionWaiter, rows: readonly Row[]): boolean {
    const { waitQueue, comparisons, limits, state } = this.#context;
    // An offer can serve a take, which changes the state.
    const fits = (tuple: TupleId): boolean => {
      const row = state.tuples.rowOf(tuple);
      return row !== noRow && waiter.service.judge(waiter, row) === 'fits';
    };
    let keptBytes = 0;
    for (const tuple of rows.map((row) => state.tuples.idOf(row))) {
      const begin = comparisons.bytes;
      // The next waiters would otherwise each search past all reserved records.
      if (waiter.lane === undefined) waitQueue.offer(tuple);
      else if (!waitQueue.isBlocked(waiter, tuple) && fits(tuple))
        waitQueue.offerFound(waiter, state.tuples.rowOf(tuple));
      else continue;
      if (comparisons.isSpent) return false;
      if (waiter.lane === undefined || !fits(tuple)) continue;
      keptBytes += comparisons.bytes - begin;
      if (keptBytes <= keptShareMax * limits.comparedBytesMax) continue;
      // The next search gets further, because it skips the blocked records.
      if (waitQueue.isBlocked(waiter, tuple)) waitQueue.recheck(waiter.lane);
      return false;
    }
    return waiter.lane !== undefined;
  }

  cancel(waiter: TransactionWaiter): void {
    if (waiter.search === undefined) return;
    this.#context.searches.drop(waiter.search);
    this.#end(waiter);
  }

  #continue(waiter: TransactionWaiter, search: SlicedSearch, done: () => void): void {
    const sliced = this.#sliced.get(waiter.space) ?? { count: 0, next: new Fifo() };
    this.#sliced.set(waiter.space, sliced);
    if (sliced.count === slicedMax) {
      sliced.next.push(waiter);
      return;
    }
    sliced.count += 1;
    waiter.search = search;
    this.#context.searches.add(undefined, search, () => {
      const { lane } = waiter;
      this.#end(waiter);
      done();
      // The waiters behind it have not searched, and there can be more matches.
      if (lane !== undefined && waiter.lane === undefined) this.#context.waitQueue.recheck(lane);
    });
  }

  #end(waiter: TransactionWaiter): void {
    const sliced = this.#sliced.get(waiter.space);
    waiter.search = undefined;
    if (sliced === undefined) return;
    sliced.count -= 1;
    // The next ones may end at once, so the last search lets all of them try.
    for (let left = sliced.count > 0 ? 1 : sliced.next.size; left > 0; left -= 1) {
      const { lane } = sliced.next.shift() ?? {};
      if (lane !== undefined) this.#context.waitQueue.recheck(lane);
    }
    if (sliced.count === 0) this.#sliced.delete(waiter.space);
  }
}
