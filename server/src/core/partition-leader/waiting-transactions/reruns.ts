/** Wakes the waiting transactions whose reads have changed (protocol Q8). They get no reservation. */
import type { TupleId } from '../../../base/ids.ts';
import { compareRanked, isEarlier } from '../search/ranked-list.ts';
import type { TransactionWaiter } from './transaction-waiter.ts';

/** The first of those that retry has this much time to commit before the others are woken, in ms. */
export const headStartMs = 200;
/** While a change only makes waiters run in vain, one of them is woken after each such time, in ms. */
const trickleMs = 1_000;

/** The tuple that has changed, or 0 if that is unknown. Waiters without a need have `retry`. */
type Cause = TupleId | 0 | 'retry';

/** The waiters of one change. */
interface Batch {
  readonly cause: Cause;
  /** Those that are still asleep, in the order in which they are woken. */
  readonly waiters: Set<TransactionWaiter>;
  /** The woken ones that have not yet committed or waited again. */
  readonly running: Set<TransactionWaiter>;
  /** Q5: the groups of those that were late. Their workers may be gone, so other waiters are woken first. */
  readonly lateGroups: Set<number | undefined>;
  /** In monotonic ms. */
  dueMs: number;
}

/**
 * After a change, wakes the first waiter, and the others when it is back. A change rarely helps a waiter with a need,
 * so these are woken one per second, plus two for each that commits without a reservation.
 */
export class Reruns {
  readonly #wake: (waiter: TransactionWaiter) => void;
  /** The waiters that were added since the last `flush`, and have no batch. */
  readonly #added = new Map<Cause, TransactionWaiter[]>();
  readonly #batches = new Set<Batch>();
  /** The batches of waiters with a need. */
  readonly #byCause = new Map<Cause, Batch>();
  readonly #byRunning = new Map<TransactionWaiter, Batch>();

  constructor(wake: (waiter: TransactionWaiter) => void) {
    this.#wake = wake;
  }

  get size(): number {
    return this.#batches.size + this.#added.size;
  }

  add(waiter: TransactionWaiter, changed: TupleId | 0): void {
    const cause = waiter.need === undefined ? 'retry' : changed;
    const batch = this.#byCause.get(cause);
    if (batch !== undefined) batch.waiters.add(waiter);
    else if (this.#added.has(cause)) this.#added.get(cause)?.push(waiter);
    else this.#added.set(cause, [waiter]);
  }

  flush(nowMs: number): void {
    for (const [cause, all] of this.#added) {
      const first = all
        .sort(compareRanked)
        .reduce((best, each) =>
          each.share?.rivals === best.share?.rivals && isEarlier(each, best) ? each : best,
        );
      const waiters = new Set([first, ...all]);
      const dueMs = nowMs + (cause === 'retry' ? headStartMs : trickleMs);
      const batch: Batch = { cause, waiters, running: new Set(), lateGroups: new Set(), dueMs };
      this.#batches.add(batch);
      if (cause === 'retry') first.share?.charge();
      else this.#byCause.set(cause, batch);
      this.#send(batch, 1);
      if (cause === 'retry' && waiters.size === 0) this.#end(batch);
    }
    this.#added.clear();
  }

  /** Call it when a waiter has left, or waits again. */
  returned(waiter: TransactionWaiter, waitsAgain: boolean): void {
    const batch = this.#byRunning.get(waiter);
    if (batch === undefined) return;
    this.#byRunning.delete(waiter);
    batch.running.delete(waiter);
    if (batch.cause === 'retry') this.#end(batch);
    else if (!waitsAgain && waiter.wokenFor === undefined) this.#send(batch, 2);
  }

  tick(nowMs: number): void {
    for (const batch of this.#batches) {
      if (batch.dueMs > nowMs) continue;
      for (const { group } of batch.running) batch.lateGroups.add(group);
      batch.dueMs = nowMs + trickleMs;
      if (batch.cause === 'retry' || batch.waiters.size === 0) this.#end(batch);
      else this.#send(batch, 1);
    }
  }

  #send(batch: Batch, count: number): void {
    for (let left = count; left > 0; left -= 1) {
      const waiter = takeNext(batch);
      if (waiter === undefined) return;
      batch.running.add(waiter);
      this.#byRunning.set(waiter, batch);
      this.#wake(waiter);
    }
  }

  #end(batch: Batch): void {
    this.#batches.delete(batch);
    this.#byCause.delete(batch.cause);
    for (const waiter of batch.running) this.#byRunning.delete(waiter);
    for (const next of batch.waiters) if (!next.isGone) this.#wake(next);
  }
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
