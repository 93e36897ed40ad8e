import { matching } from '@tuplet/proto';
import type { CallId, RouterId } from '../../../base/ids.ts';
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

interface Going {
  readonly caller: SearchCaller | undefined;
  readonly search: Search;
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
  // Invariant: the first `searchesAtOnceMax` searches of a queue are running or will start next.
  readonly #cheap: Going[] = [];
  readonly #costly: Going[] = [];
  /** Contains the searches that are running. */
  readonly #observers: Set<RowObserver>;
  /** Set during a slice. So after an exception, this is the call whose search has thrown it. */
  current: SearchCaller | undefined;

  constructor(observers: Set<RowObserver>) {
    this.#observers = observers;
  }

  get count(): number {
    return this.#cheap.length + this.#costly.length;
  }

  /** Adds a search. The searches of waiting jobs have no caller. */
  add(caller: SearchCaller | undefined, search: Search, done: () => void): void {
    this.#queueOf(search).push({ caller, search, done });
  }

  drop(search: Search): void {
    this.#dropWhere((going) => going.search === search);
  }

  /** Drops the searches of a router that has disconnected. */
  dropRouter(router: RouterId): void {
    this.#dropWhere(({ caller }) => caller?.router === router && !caller.outlivesRouter);
  }

  /** Continues the searches of each queue, until they have compared about `bytesMax`. */
  resume(bytesMax: number): void {
    for (const queue of [this.#cheap, this.#costly]) {
      const end = matching.bytes + bytesMax;
      for (let count = queue.length; matching.bytes < end && count > 0; count -= 1) {
        const first = queue.shift();
        if (first === undefined) break;
        const { search, done } = first;
        this.current = first.caller;
        this.#observers.add(search);
        if (search.resume(end - matching.bytes)) {
          this.#observers.delete(search);
          done();
        } else if (this.#queueOf(search) === queue) {
          queue.splice(searchesAtOnceMax - 1, 0, first);
        } else this.#move(first);
      }
    }
    this.current = undefined;
  }

  /** Moves a running search to the other queue. If that is busy, the search must start again. */
  #move(going: Going): void {
    const queue = this.#queueOf(going.search);
    if (queue.length >= searchesAtOnceMax) {
      this.#observers.delete(going.search);
      going.search.restart();
    }
    queue.push(going);
  }

  #queueOf(search: Search): Going[] {
    return search.isCostly ? this.#costly : this.#cheap;
  }

  #dropWhere(isMeant: (going: Going) => boolean): void {
    for (const queue of [this.#cheap, this.#costly]) {
      let kept = 0;
      for (const going of queue) {
        if (isMeant(going)) this.#observers.delete(going.search);
        else {
          queue[kept] = going;
          kept += 1;
        }
      }
      queue.length = kept;
    }
  }
}
