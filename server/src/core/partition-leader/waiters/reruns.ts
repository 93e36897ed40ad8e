/** Wakes the waiting transactions whose reads have changed (protocol Q8). They get no reservation. */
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
  readonly waiters: Set<TransactionWaiter>;
  /** Q5: the groups of the first waiters that have not come back in time. */
  readonly lateGroups: Set<number | undefined>;
  /** The one that was woken ahead of the others, until it is back. */
  first: TransactionWaiter | undefined;
  /** In monotonic ms. */
  dueMs: number;
}

/**
 * After a change, wakes one waiter first, and the others when it has left. But a waiter with a need mostly still lacks
 * that. So unless the change alone has let the first one finish, such waiters are woken one per second.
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
    const batch = known ?? batchOf(cause, []);
    batch.waiters.add(waiter);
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
    if (all.length === 1) this.#wake(first);
    else this.#sendFirst(batchOf(undefined, [first, ...all]), nowMs + headStartMs);
  }

  /** Call it when a waiter has left, or waits again. */
  returned(waiter: TransactionWaiter, waitsAgain: boolean): void {
    const batch = this.#byFirst.get(waiter);
    if (batch === undefined) return;
    this.#byFirst.delete(waiter);
    batch.first = undefined;
    const hasHelped = !waitsAgain && waiter.wokenFor === undefined;
    if (hasHelped || batch.cause === undefined) this.#wakeAll(batch);
  }

  tick(nowMs: number): void {
    for (const batch of [...this.#batches]) {
      if (batch.dueMs > nowMs) continue;
      if (batch.cause === undefined) this.#wakeAll(batch);
      if (batch.first !== undefined) {
        batch.lateGroups.add(batch.first.group);
        this.#byFirst.delete(batch.first);
      }
      this.#sendFirst(batch, nowMs + trickleMs);
    }
  }

  #sendFirst(batch: Batch, dueMs: number): void {
    const first = takeNext(batch);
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
    for (const next of batch.waiters) this.#wake(next);
    batch.waiters.clear();
  }
}

function batchOf(cause: Batch['cause'], waiters: readonly TransactionWaiter[]): Batch {
  return { cause, waiters: new Set(waiters), lateGroups: new Set(), first: undefined, dueMs: 0 };
}

/** Removes the first waiter that is still asleep. Prefers one whose workers may be alive. */
function takeNext({ waiters, lateGroups }: Batch): TransactionWaiter | undefined {
  let next: TransactionWaiter | undefined;
  for (const waiter of waiters) {
    if (waiter.isGone || waiter.isWoken) waiters.delete(waiter);
    else if (lateGroups.has(waiter.group)) next ??= waiter;
    else {
      next = waiter;
      break;
    }
  }
  if (next !== undefined) waiters.delete(next);
  return next;
}
