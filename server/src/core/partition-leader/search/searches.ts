import { matching } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import { type CallId, callKey, type RouterId, type SpaceId } from '../../../base/ids.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import type { Search } from './search.ts';

/**
 * How many searches of a partition run in turn. Every change of a tuple is reported to each of
 * them. Additional searches wait.
 */
const searchesAtOnceMax = 8;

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
  readonly #open = new Map<Search, OpenSearch>();
  readonly #byCall = new Map<string, Search>();
  /** Contains the searches that are running. */
  readonly #observers: Set<RowObserver>;
  /** Set during a slice. So after an exception, this is the call whose search has thrown it. */
  current: SearchCaller | undefined;

  constructor(observers: Set<RowObserver>) {
    this.#observers = observers;
  }

  get count(): number {
    return this.#open.size;
  }

  /** Adds a search. The searches of waiting jobs have no caller. */
  add(caller: SearchCaller | undefined, search: Search, done: () => void): void {
    const key = caller && callKey(caller.router, caller.call);
    this.#open.set(search, { caller, key, done });
    if (key !== undefined) this.#byCall.set(key, search);
    this.#queueOf(search).add(search);
  }

  drop(search: Search): void {
    const { key } = this.#open.get(search) ?? {};
    if (key !== undefined) this.#byCall.delete(key);
    this.#open.delete(search);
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
      const end = matching.bytes + bytesMax;
      for (let count = this.count; matching.bytes < end && count > 0; count -= 1) {
        const search = queue.next();
        if (search === undefined) break;
        const { caller, done } = present(this.#open.get(search), 'a queued search must be open');
        this.current = caller;
        this.#observers.add(search);
        if (search.resume(end - matching.bytes)) {
          this.drop(search);
          done();
        } else if (this.#queueOf(search) !== queue) this.#move(search, queue);
      }
    }
    this.current = undefined;
  }

  /** Moves a running search to the other queue. If that is busy, the search must start again. */
  #move(search: Search, from: SearchQueue): void {
    const queue = this.#queueOf(search);
    from.delete(search);
    if (queue.isBusy) {
      this.#observers.delete(search);
      search.restart();
    }
    queue.add(search);
  }

  #queueOf(search: Search): SearchQueue {
    return search.isCostly ? this.#costly : this.#cheap;
  }
}

/** Running and waiting searches. When one ends, the next space in turn starts one. */
class SearchQueue {
  /** The one that gets the next slice comes first. */
  readonly #running = new Set<Search>();
  /** The space whose turn is next comes first. None is empty. */
  readonly #waiting = new Map<SpaceId, Set<Search>>();

  /** Whether a new search must wait. */
  get isBusy(): boolean {
    return this.#running.size >= searchesAtOnceMax;
  }

  add(search: Search): void {
    const { space } = search;
    if (this.isBusy) this.#waiting.set(space, (this.#waiting.get(space) ?? new Set()).add(search));
    else this.#running.add(search);
  }

  delete(search: Search): void {
    const waiting = this.#waiting.get(search.space);
    if (waiting?.delete(search) && waiting.size === 0) this.#waiting.delete(search.space);
    if (this.#running.delete(search)) this.#startNext();
  }

  /** Returns the running searches in turn. */
  next(): Search | undefined {
    const search = shift(this.#running);
    if (search !== undefined) this.#running.add(search);
    return search;
  }

  #startNext(): void {
    const [first] = this.#waiting;
    if (first === undefined) return;
    const [space, waiting] = first;
    this.#running.add(present(shift(waiting), 'a waiting space must have a search'));
    this.#waiting.delete(space);
    if (waiting.size > 0) this.#waiting.set(space, waiting);
  }
}

function shift(searches: Set<Search>): Search | undefined {
  const [first] = searches;
  if (first !== undefined) searches.delete(first);
  return first;
}
