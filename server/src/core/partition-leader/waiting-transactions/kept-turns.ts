/**
 * Keeps a transaction first in the queues where it was already served, while it waits for something else (protocol Q7).
 * A kept turn expires, so that a resource does not stay idle for long.
 */

import type { Need } from '../../../schema/gen/log.ts';
import { isSameNeed } from '../../partition/jobs/wait-table.ts';
import { TransactionWaiter } from './transaction-waiter.ts';
import type { Turns } from './turns.ts';

/** For each thing that the transaction needs, a turn is kept so many times as long as its waiter was first. */
const keepsFactor = 2;

export class KeptTurns {
  readonly #turns: Turns;
  /** The placeholders in the wait queue. */
  readonly #keepers = new Set<TransactionWaiter>();

  constructor(turns: Turns) {
    this.#turns = turns;
  }

  get size(): number {
    return this.#keepers.size;
  }

  /** Returns placeholders for the turns of the last wait that are still needed. `isInVain`: its need is unchanged. */
  keep(
    last: TransactionWaiter,
    needs: readonly Need[],
    isInVain: boolean,
    nowMs: number,
  ): TransactionWaiter[] {
    return [last, ...(last.kept ?? [])].flatMap((had) => {
      const { firstMs = 0, isGone } = had;
      if (firstMs === 0 || isGone || !needs.some((need) => isSameNeed(need, had.need))) return [];
      const keeper = new TransactionWaiter(had, this.#turns, nowMs);
      keeper.firstMs = firstMs;
      keeper.keepsUntilMs =
        (isInVain && had.keepsUntilMs) || nowMs + keepsFactor * firstMs * needs.length;
      this.#keepers.add(keeper);
      return keeper;
    });
  }

  end(keeper: TransactionWaiter): void {
    keeper.isGone = true;
    this.#keepers.delete(keeper);
    this.#turns.remove(keeper);
  }

  tick(nowMs: number): void {
    for (const keeper of this.#keepers)
      if ((keeper.keepsUntilMs ?? nowMs) <= nowMs) this.end(keeper);
  }
}
