import { NumberMap } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { Queues } from '../search/job-queues/queues.ts';
import type { ParkedCalls } from './parked-calls.ts';

/** The parts of the leader that must learn when a lock ends. */
interface LockObservers {
  readonly freed: TupleId[];
  readonly parked: ParkedCalls;
  readonly queues: Pick<Queues, 'lockChanged' | 'opened'>;
}

/** Locks tuples for reservations, and reports when they are free again. */
export class Locks {
  /** The reservation that has each tuple. */
  readonly #takers = new NumberMap<object>();
  /** The tuples that waiters have passed over because of an intent or a reservation. */
  readonly #skipped = new SetMap<object, TupleId>();
  readonly #observers: LockObservers;

  constructor(observers: LockObservers) {
    this.#observers = observers;
  }

  /** Whether the tuple is reserved for a take. */
  isTaken(tuple: TupleId): boolean {
    return this.#takers.has(tuple);
  }

  takerOf(tuple: TupleId): object | undefined {
    return this.#takers.get(tuple);
  }

  /** All such tuples. */
  taken(): readonly TupleId[] {
    return this.#takers.keys() as TupleId[];
  }

  /** W1: locks tuples for a reservation. */
  take(taker: object, tuples: readonly TupleId[]): void {
    for (const tuple of tuples) {
      assert(!this.isTaken(tuple), 'a locked tuple must not be reserved');
      this.#takers.set(tuple, taker);
      this.#observers.queues.lockChanged(tuple);
    }
  }

  /** Unlocks those of the tuples that this taker has. */
  leave(taker: object, tuples: readonly TupleId[]): void {
    for (const tuple of tuples) {
      if (this.#takers.get(tuple) !== taker) continue;
      this.#takers.delete(tuple);
      this.#observers.queues.lockChanged(tuple);
      this.release(tuple);
    }
  }

  /** Unlocks a taker's tuples for one search. Wakes no parked call, because that call could be the search itself. */
  without<Result>(taker: object, tuples: readonly TupleId[], search: () => Result): Result {
    const { queues } = this.#observers;
    const own = tuples.filter((tuple) => this.#takers.get(tuple) === taker);
    const opened = new Set(queues.opened);
    for (const tuple of own) {
      this.#takers.delete(tuple);
      queues.lockChanged(tuple);
    }
    for (const queue of queues.opened) if (!opened.has(queue)) queues.opened.delete(queue);
    const result = search();
    this.take(taker, own);
    return result;
  }

  /** Call it when calls may get the tuple now that could not before. */
  release(tuple: TupleId): void {
    this.#observers.freed.push(tuple);
    this.#observers.parked.unpark(tuple);
  }

  /** Releases a tuple when an intent or a reservation has ended. */
  releaseAfter(blocker: object, tuple: TupleId): void {
    this.#skipped.add(blocker, tuple);
  }

  /** Whether a waiter has passed over a tuple because of this intent or reservation. */
  holdsUpWaiters(blocker: object): boolean {
    return this.#skipped.first(blocker) !== undefined;
  }

  /** Call it when an intent or a reservation has ended. */
  ended(blocker: object): void {
    this.#observers.parked.unpark(blocker);
    for (const tuple of this.#skipped.take(blocker)) this.release(tuple);
  }

  /** For tests. */
  verify(isOpen: (reservation: object) => boolean): void {
    assert(this.#takers.values().every(isOpen), 'a lock must end with its reservation');
  }
}
