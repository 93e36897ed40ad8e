import type { Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { Charges } from '../../../base/call-memory.ts';
import { type CallId, callKey, type RouterId, type SpaceId } from '../../../base/ids.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import type { RowObserver, TupleStore } from '../../partition/store/tuple-store.ts';

/**
 * How many searches of a partition run in turn. Every change of a tuple is reported to each of
 * them. Additional searches wait, except for the first one of each space.
 */
const searchesAtOnceMax = 8;
/** Memory of a search that waits for its turn, in bytes. It can have the matches of its first slice. */
const searchBytes = 16 * 1_024;

/** What `Searches` needs of a search. See `Search`. */
export interface SlicedSearch extends RowObserver {
  readonly space: SpaceId;
  readonly template: Template;
  readonly isCostly: boolean;
  resume(bytesMax: number): boolean;
  restart(): void;
}

/** The call that waits for a search. */
export interface SearchCaller {
  readonly router: RouterId;
  readonly call: CallId;
  /** Whether the search continues after its router has disconnected. */
  readonly outlivesRouter?: boolean;
}

interface OpenSearch {
  readonly caller: SearchCaller | undefined;
  /** Its key in `#byCall`. The caller of a take can change meanwhile. */
  readonly key: string | undefined;
  /** Called in the turn in which the search ends. */
  readonly done: () => void;
}

/**
 * Divides the time of a leader between searches that need more than one turn. A few of them run in
 * turn, one slice each. The others wait, because every running search adds work to each change of a
 * tuple.
 *
 * Searches that compare much data for each tuple have their own queue, so that others do not wait
 * for them.
 */
export class Searches {
  readonly #cheap = new SearchQueue();
  readonly #costly = new SearchQueue();
  readonly #open = new Map<SlicedSearch, OpenSearch>();
  readonly #byCall = new Map<string, SlicedSearch>();
  /** Contains the searches that are running. */
  readonly #observers: Set<RowObserver>;
  readonly #charges: Charges;
  /** Set during a slice. So after an exception, this is the call whose search has thrown it. */
  current: SearchCaller | undefined;
  readonly #comparisons: ComparisonMeter;

  constructor({ observers, comparisons }: TupleStore, charges: Charges) {
    this.#comparisons = comparisons;
    this.#observers = observers;
    this.#charges = charges;
  }

  get count(): number {
    return this.#open.size;
  }

  /** Adds a search. The searches of waiting jobs have no caller. */
  add(caller: SearchCaller | undefined, search: SlicedSearch, done: () => void): void {
    const key = caller && callKey(caller.router, caller.call);
    this.#open.set(search, { caller, key, done });
    const { space, template } = search;
    this.#charges.set(search, {
      space,
      use: 'requests',
      bytes: searchBytes,
      templates: [template],
    });
    if (key !== undefined) this.#byCall.set(key, search);
    this.#enqueue(search);
  }

  drop(search: SlicedSearch): void {
    const { key } = this.#open.get(search) ?? {};
    if (key !== undefined) this.#byCall.delete(key);
    this.#open.delete(search);
    this.#charges.release(search);
    this.#observers.delete(search);
    this.#cheap.delete(search);
    this.#costly.delete(search);
  }

  dropCall({ router, call }: SearchCaller): void {
    const search = this.#byCall.get(callKey(router, call));
    if (search !== undefined) this.drop(search);
  }

  /** Drops the searches of a router that has disconnected. */
  dropRouter(router: RouterId): void {
    for (const [search, { caller }] of this.#open)
      if (caller?.router === router && !caller.outlivesRouter) this.drop(search);
  }

  /** Continues the searches of each queue, until they have compared about `bytesMax`. */
  resume(bytesMax: number): void {
    for (const queue of [this.#cheap, this.#costly]) {
      const end = this.#comparisons.bytes + bytesMax;
      for (let count = this.count; this.#comparisons.bytes < end && count > 0; count -= 1) {
        const search = queue.next();
        if (search === undefined) break;
        const { caller, done } = present(this.#open.get(search), 'a queued search must be open');
        this.current = caller;
        this.#observers.add(search);
        if (search.resume(end - this.#comparisons.bytes)) {
          this.drop(search);
          done();
        } else if (this.#queueOf(search) !== queue) {
          queue.delete(search);
          this.#enqueue(search);
        }
      }
    }
    this.current = undefined;
  }

  /** A search must learn of every change since it has begun to read. If it has to wait for its turn, it starts again. */
  #enqueue(search: SlicedSearch): void {
    const queue = this.#queueOf(search);
    if (queue.isBusy(search.space)) {
      this.#observers.delete(search);
      search.restart();
    } else this.#observers.add(search);
    queue.add(search);
  }

  #queueOf(search: SlicedSearch): SearchQueue {
    return search.isCostly ? this.#costly : this.#cheap;
  }
}

/** Running and waiting searches. Spaces take turns, both to get a slice and to start a search. */
class SearchQueue {
  /** In both maps, the space whose turn is next comes first, and so does its next search. No set is empty. */
  readonly #running = new Map<SpaceId, Set<SlicedSearch>>();
  readonly #waiting = new Map<SpaceId, Set<SlicedSearch>>();

  /** Whether a new search of this space must wait. */
  isBusy(space: SpaceId): boolean {
    if (!this.#running.has(space)) return false;
    let count = 0;
    for (const { size } of this.#running.values()) count += size;
    return count >= searchesAtOnceMax;
  }

  add(search: SlicedSearch): void {
    const { space } = search;
    const spaces = this.isBusy(space) ? this.#waiting : this.#running;
    spaces.set(space, (spaces.get(space) ?? new Set()).add(search));
  }

  delete(search: SlicedSearch): void {
    const { space } = search;
    remove(this.#waiting, search);
    if (!remove(this.#running, search)) return;
    if (!this.#running.has(space)) this.#startNext(space);
    const [first] = this.#waiting.keys();
    if (first !== undefined && !this.isBusy(first)) this.#startNext(first);
  }

  /** Returns the running searches in turn. */
  next(): SlicedSearch | undefined {
    const [first] = this.#running;
    if (first === undefined) return undefined;
    const [space, running] = first;
    const search = present(shift(running), 'a running space must have a search');
    this.#running.delete(space);
    this.#running.set(space, running.add(search));
    return search;
  }

  #startNext(space: SpaceId): void {
    const waiting = this.#waiting.get(space);
    if (waiting === undefined) return;
    this.add(present(shift(waiting), 'a waiting space must have a search'));
    this.#waiting.delete(space);
    if (waiting.size > 0) this.#waiting.set(space, waiting);
  }
}

/** Returns whether the search was there. */
function remove(spaces: Map<SpaceId, Set<SlicedSearch>>, search: SlicedSearch): boolean {
  const searches = spaces.get(search.space);
  if (!searches?.delete(search)) return false;
  if (searches.size === 0) spaces.delete(search.space);
  return true;
}

function shift(searches: Set<SlicedSearch>): SlicedSearch | undefined {
  const [first] = searches;
  if (first !== undefined) searches.delete(first);
  return first;
}
