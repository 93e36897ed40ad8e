/** Reruns the waiters whose need can be outdated by a change that this leader does not see (protocol Q9). */
import { noRow } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { TransactionWaiter } from './transaction-waiter.ts';

/** Such a waiter runs again after a quarter of the time that it has waited, but within these bounds, in ms. */
const pauseMsMin = 2_000;
const pauseMsMax = 60_000;

export class Doubts {
  readonly #context: LeaderContext;
  readonly #wake: (waiter: TransactionWaiter) => void;
  /** The waiters whose earlier increments may choose other records next time. Each tick looks at the first one. */
  readonly #choosing = new Set<TransactionWaiter>();

  constructor(context: LeaderContext, wake: (waiter: TransactionWaiter) => void) {
    this.#context = context;
    this.#wake = wake;
  }

  get needsTicks(): boolean {
    return this.#choosing.size > 0 || this.#blockers().length > 0;
  }

  add(waiter: TransactionWaiter): void {
    const { tuples, definitions } = this.#context.state;
    const mayChoose = waiter.need?.amount?.earlier?.some(({ tuple }) => {
      const row = tuples.rowOf(tuple);
      return row !== noRow && definitions.ofRow(row)?.definition.isUnique !== true;
    });
    if (mayChoose) this.#choosing.add(waiter);
  }

  delete(waiter: TransactionWaiter): void {
    this.#choosing.delete(waiter);
  }

  tick(): void {
    for (const waiter of this.#blockers()) this.#wakeIfDue(waiter);
    const [first] = this.#choosing;
    if (first === undefined) return;
    this.#choosing.delete(first);
    this.#choosing.add(first);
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
