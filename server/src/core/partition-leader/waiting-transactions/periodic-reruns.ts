/** Reruns the waiters whose need can be outdated by a change that this leader does not see (protocol Q9). */
import type { EarlierIncrement, ReadId } from '../../../schema/gen/log.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { TransactionWaiter } from './transaction-waiter.ts';

/** Such a waiter runs again after a quarter of the time that it has waited, but within these bounds, in ms. */
const pauseMsMin = 2_000;
const pauseMsMax = 60_000;

export class PeriodicReruns {
  readonly #context: LeaderContext;
  readonly #wake: (waiter: TransactionWaiter) => void;
  /** The waiters that may find other tuples in their next run. Each tick looks at the first one. */
  readonly #unwatched = new Set<TransactionWaiter>();

  constructor(context: LeaderContext, wake: (waiter: TransactionWaiter) => void) {
    this.#context = context;
    this.#wake = wake;
  }

  get needsTicks(): boolean {
    return this.#unwatched.size > 0 || this.#blockers().length > 0;
  }

  /** Call it for each new waiter. The leader does not see when an order or a limit lets a take find more. */
  add(waiter: TransactionWaiter, reads: readonly ReadId[] = []): void {
    const { state, openReads } = this.#context;
    const { space, need } = waiter;
    if (need === undefined) return;
    const isAmbiguous = ({ tuple }: EarlierIncrement): boolean => {
      const row = state.tuples.rowOf(tuple);
      return row !== noRow && state.definitions.ofRow(row)?.definition.isUnique !== true;
    };
    const isHeldBack = (read: ReadId): boolean =>
      openReads.get(space, read)?.set.isHeldBack === true;
    if (need.amount?.earlier?.some(isAmbiguous) || reads.some(isHeldBack))
      this.#unwatched.add(waiter);
  }

  delete(waiter: TransactionWaiter): void {
    this.#unwatched.delete(waiter);
  }

  tick(): void {
    for (const waiter of this.#blockers()) this.#wakeIfDue(waiter);
    const [first] = this.#unwatched;
    if (first === undefined) return;
    this.#unwatched.delete(first);
    this.#unwatched.add(first);
    this.#wakeIfDue(first);
  }

  /** The waiters that block others, although they may have lost another thing that they need. */
  #blockers(): TransactionWaiter[] {
    const heads = [...this.#context.waitQueue.blocking].map(({ head }) => head);
    return heads.filter(
      (head): head is TransactionWaiter =>
        head instanceof TransactionWaiter &&
        head.need?.amount?.followsOthers === true &&
        head.keepsUntilMs === undefined &&
        !head.isWoken,
    );
  }

  #wakeIfDue(waiter: TransactionWaiter): void {
    const { nowMs, ports } = this.#context;
    const waitedMs = ports.timestampMs() - waiter.beganMs;
    const pauseMs = Math.min(Math.max(waitedMs / 4, pauseMsMin), pauseMsMax);
    if (nowMs >= waiter.enteredMs + pauseMs) this.#wake(waiter);
  }
}
