/** Wakes the waiting transactions whose reads have changed (protocol Q8). They get no reservation. */
import { Fifo } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import { compareRanked, isEarlier } from '../search/ranked-list.ts';
import type { TransactionWaiter } from './transaction-waiter.ts';

/** The first of those that retry has this much time to commit before the others are woken, in ms. */
export const headStartMs = 200;
/** While a change only makes waiters run in vain, one of them is woken after each such time, in ms. */
const trickleMs = 1_000;

/** The waiters of one change. */
interface Batch {
  /** Its key in `#byCause`. Undefined for waiters without a need. */
  readonly cause: TupleId | 0 | undefined;
  readonly waiters: Fifo<TransactionWaiter>;
  /** The one that was woken ahead of the others, until it is back. */
  first: TransactionWaiter | undefined;
  /** In monotonic ms. */
  dueMs: number;
}

/**
 * One waiter of each change goes ahead, and the others follow when it is back. But if it only waits for the same need
 * again, the change probably means nothing to the others either. Then they run one at a time.
 */
export class Reruns {
  readonly #wake: (waiter: TransactionWaiter) => void;
  /** Those without a need, since the last `flush`. */
  #retrying: TransactionWaiter[] = [];
  readonly #batches = new Set<Batch>();
  /** The batches of waiters with a need, by the tuple that has changed. Under 0 if that is unknown. */
  readonly #byCause = new Map<TupleId | 0, Batch>();
  readonly #byFirst = new Map<TransactionWaiter, Batch>();

  constructor(wake: (waiter: TransactionWaiter) => void) {
    this.#wake = (waiter) => waiter.isGone || wake(waiter);
  }

  get size(): number {
    return this.#batches.size + this.#retrying.length;
  }

  add(waiter: TransactionWaiter, cause: TupleId | 0, nowMs: number): void {
    if (waiter.need === undefined) {
      this.#retrying.push(waiter);
      return;
    }
    const known = this.#byCause.get(cause);
    const batch = known ?? { cause, waiters: new Fifo(), first: undefined, dueMs: 0 };
    batch.waiters.push(waiter);
    this.#byCause.set(cause, batch);
    if (known === undefined) this.#sendFirst(batch, nowMs + trickleMs);
  }

  flush(nowMs: number): void {
    if (this.#retrying.length === 0) return;
    const all = this.#retrying.sort(compareRanked);
    this.#retrying = [];
    const first = all.reduce((best, each) =>
      each.share?.rivals === best.share?.rivals && isEarlier(each, best) ? each : best,
    );
    first.share?.charge();
    const batch: Batch = { cause: undefined, waiters: new Fifo(), first: undefined, dueMs: 0 };
    batch.waiters.push(first);
    for (const waiter of all) if (waiter !== first) batch.waiters.push(waiter);
    if (all.length === 1) this.#wake(first);
    else this.#sendFirst(batch, nowMs + headStartMs);
  }

  /** Call it when a waiter has left, or waits again. */
  returned(waiter: TransactionWaiter, isInVain: boolean): void {
    const batch = this.#byFirst.get(waiter);
    if (batch === undefined) return;
    this.#byFirst.delete(waiter);
    batch.first = undefined;
    if (!isInVain) this.#wakeAll(batch);
  }

  tick(nowMs: number): void {
    for (const batch of [...this.#batches]) {
      if (batch.dueMs > nowMs) continue;
      if (batch.first === undefined) this.#sendFirst(batch, nowMs + trickleMs);
      else this.#wakeAll(batch);
    }
  }

  #sendFirst(batch: Batch, dueMs: number): void {
    let first = batch.waiters.shift();
    while (first?.isGone || first?.isWoken) first = batch.waiters.shift();
    batch.first = first;
    batch.dueMs = dueMs;
    if (first === undefined) {
      this.#batches.delete(batch);
      if (batch.cause !== undefined) this.#byCause.delete(batch.cause);
      return;
    }
    this.#batches.add(batch);
    this.#byFirst.set(first, batch);
    this.#wake(first);
  }

  #wakeAll(batch: Batch): void {
    if (batch.first !== undefined) this.#byFirst.delete(batch.first);
    batch.first = undefined;
    for (let next = batch.waiters.shift(); next; next = batch.waiters.shift()) this.#wake(next);
  }
}
