import { NumberMap } from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';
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

/** Locks tuples for reservations, hand-overs in flight and changes in flight, and reports when they are free again. */
export class Locks {
  /** The reservation that has each tuple, or the take whose hand-over is in flight. */
  readonly #takers = new NumberMap<object>();
  /** The number of changes in flight for each tuple. */
  readonly #changes = new NumberMap<number>();
  /** The tuples that waiters have passed over because of an intent or a reservation. */
  readonly #skipped = new SetMap<object, TupleId>();
  readonly #observers: LockObservers;

  constructor(observers: LockObservers) {
    this.#observers = observers;
  }

  isLocked(tuple: TupleId): boolean {
    return this.#takers.has(tuple) || this.#changes.has(tuple);
  }

  /** Whether the tuple is reserved for a take, or its hand-over is in flight. */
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

  /** W1: locks tuples for a reservation or a hand-over. */
  take(taker: object, tuples: readonly TupleId[]): void {
    for (const tuple of tuples) {
      assert(!this.isLocked(tuple), 'a locked tuple must not be reserved or handed over');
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
    this.take(
      taker,
      own.filter((tuple) => !this.#changes.has(tuple)),
    );
    return result;
  }

  /** Whether a change of the tuple is in flight. */
  isChanging(tuple: TupleId): boolean {
    return this.#changes.has(tuple);
  }

  /** Call it when a change of the tuple was proposed. */
  enterChange(tuple: TupleId): void {
    this.#changes.set(tuple, (this.#changes.get(tuple) ?? 0) + 1);
  }

  /** Call it when that change was applied. */
  leaveChange(tuple: TupleId): void {
    const count = present(this.#changes.get(tuple), 'only a logged change can end');
    if (count > 1) this.#changes.set(tuple, count - 1);
    else {
      this.#changes.delete(tuple);
      this.release(tuple);
    }
  }

  /** Call it when an entry has changed or removed the tuple. */
  changed(tuple: TupleId): void {
    // If changes are in flight, the tuple stays locked until the last one is applied.
    if (!this.#changes.has(tuple)) this.#observers.parked.unpark(tuple);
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

  /** Checks what is locked while no entry is in flight. For tests. */
  verify(isReservation: (taker: object) => boolean): void {
    assert(this.#changes.size === 0, 'a change must unlock its tuple when it is applied');
    assert(
      this.#takers.values().every(isReservation),
      'without an entry in flight, only reservations can lock tuples',
    );
  }
}
