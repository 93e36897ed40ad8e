import { type Fifo, NumberMap } from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';
import type { TupleId } from '../../../base/ids.ts';
import type { Queues } from '../search/queues/queues.ts';

/** A waiting take, or the take of a transaction. */
type Take = { readonly state: string };

/** The parts of the leader that must learn when a lock ends. */
interface Woken {
  readonly freed: TupleId[];
  readonly awake: Fifo<() => void>;
  readonly queues: Queues;
}

/** A call that waits for a tuple, and the queue that it joins when the tuple is unlocked. */
interface Blocked {
  readonly reconsider: () => void;
  readonly resumeIn: Fifo<() => void>;
}

/**
 * Locks tuples, and wakes the calls that wait for one. A tuple is locked by an offer, by a
 * hand-over in flight, or by changes in flight.
 */
export class Locks {
  /** The takes that have an offer of a tuple, or a hand-over in flight. */
  readonly #takes = new NumberMap<Take>();
  /** The number of changes in flight for each tuple. */
  readonly #changes = new NumberMap<number>();
  readonly #blocked = new NumberMap<Blocked[]>();
  #blockedCount = 0;
  readonly #woken: Woken;

  /** Unlocked tuples, and the calls that wait for them, are added to these queues. */
  constructor(woken: Woken) {
    this.#woken = woken;
  }

  get blockedCount(): number {
    return this.#blockedCount;
  }

  isLocked(tuple: TupleId): boolean {
    return this.#takes.has(tuple) || this.#changes.has(tuple);
  }

  /** Whether a take has an offer of the tuple, or a hand-over in flight. */
  isTaken(tuple: TupleId): boolean {
    return this.#takes.has(tuple);
  }

  takerOf(tuple: TupleId): Take | undefined {
    return this.#takes.get(tuple);
  }

  /** All such tuples. */
  taken(): readonly TupleId[] {
    return this.#takes.keys() as TupleId[];
  }

  /** W1: locks the tuples for an offer or a hand-over. A hand-over can follow an offer. */
  take(waiter: Take, tuples: readonly TupleId[]): void {
    for (const tuple of tuples) {
      const isFree = !this.isLocked(tuple) || this.#takes.get(tuple) === waiter;
      assert(isFree, 'a locked tuple must not be offered or handed over');
      this.#takes.set(tuple, waiter);
      this.#woken.queues.lockChanged(tuple);
    }
  }

  /** Unlocks the tuples of an offer that has ended, or of a hand-over that was applied. */
  leave(waiter: Take, tuples: readonly TupleId[]): void {
    for (const tuple of tuples) {
      if (this.#takes.get(tuple) !== waiter) continue;
      this.#takes.delete(tuple);
      this.#woken.queues.lockChanged(tuple);
      this.release(tuple);
    }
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

  /** Whether a call waits until the tuple is unlocked. */
  isAwaited(tuple: TupleId): boolean {
    return this.#blocked.has(tuple);
  }

  /**
   * Calls `reconsider` once when the tuple is unlocked or no longer ready. It may be locked again by
   * then, because waiting takes come before the default `resumeIn`.
   */
  block(
    tuple: TupleId,
    reconsider: () => void,
    resumeIn: Blocked['resumeIn'] = this.#woken.awake,
  ): void {
    const all = this.#blocked.get(tuple);
    if (all === undefined) this.#blocked.set(tuple, [{ reconsider, resumeIn }]);
    else all.push({ reconsider, resumeIn });
    this.#blockedCount += 1;
  }

  /** Call it when the tuple is no longer ready. */
  gone(tuple: TupleId): void {
    // If changes are in flight, the tuple stays locked until the last one is applied.
    if (!this.#changes.has(tuple)) this.#wake(tuple);
  }

  /** Call it when calls may find the tuple now that could not before. */
  release(tuple: TupleId): void {
    this.#woken.freed.push(tuple);
    this.#wake(tuple);
  }

  /** Checks what is locked while no entry is in flight. For tests. */
  verify(): void {
    assert(this.#changes.size === 0, 'a change must unlock its tuple when it is applied');
    for (const { state } of this.#takes.values())
      assert(state === 'offered', 'without an entry in flight, only offers can lock tuples');
  }

  #wake(tuple: TupleId): void {
    const all = this.#blocked.size === 0 ? undefined : this.#blocked.get(tuple);
    if (all === undefined) return;
    this.#blocked.delete(tuple);
    this.#blockedCount -= all.length;
    for (const { reconsider, resumeIn } of all) resumeIn.push(reconsider);
  }
}
