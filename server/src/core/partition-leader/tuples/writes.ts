/** Decides and logs writes, and gives their tuples to waiting takes in the same entry (protocol E2). */
import type { WriteChange } from '../../../schema/gen/coordination.ts';
import type { HandOver, NewTuple } from '../../../schema/gen/log.ts';
import { footprintOfWrites } from '../../partition/transactions/commit.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { aheadOf } from '../wait-queue/reservations.ts';
import { ageOfNow, type ChangeProposer, type SentChange } from './change-proposer.ts';
import type { Takes } from './takes.ts';
import type { WaitingTake } from './waiting-takes-and-reads.ts';

export class Writes {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #changes: ChangeProposer;

  constructor(context: LeaderContext, takes: Takes, changes: ChangeProposer) {
    this.#context = context;
    this.#takes = takes;
    this.#changes = changes;
  }

  /**
   * T11: logs the write, but first waits for any older transaction that has reserved a read which the write would invalidate.
   */
  write(sent: SentChange, change: WriteChange): void {
    const { state, reservations, parked } = this.#context;
    const { age = ageOfNow(this.#context) } = sent;
    const reservation =
      reservations.hasScopes &&
      reservations.against(footprintOfWrites(state, change.space, change.tuples), aheadOf({ age }));
    const { sharedCount, tuples } = change;
    if (sharedCount !== undefined && (reservation || tuples.length < sharedCount))
      this.#decline(sent, change);
    else if (reservation)
      parked.park(reservation, () => this.#changes.retry({ ...sent, age }), { age });
    else this.#log(sent, change);
  }

  /** K4: shared writes never wait, because one of them would hold up the others. Their client sends each one alone. */
  #decline(sent: SentChange, { space }: WriteChange): void {
    const { operation } = sent.message;
    this.#changes.log(sent, { kind: 'unchanged', operation, rejection: undefined, space });
  }

  /** E2: the entry also hands over the tuples that waiting takes get. */
  #log(sent: SentChange, change: WriteChange): void {
    const { space, tuples, sharedCount } = change;
    const { operation } = sent.message;
    const waiters: WaitingTake[] = [];
    const handOvers: HandOver[] = [];
    const left: NewTuple[] = [];
    for (const [at, tuple] of tuples.entries()) {
      const waiter = this.#takes.reserveForWrite(space, tuple, tuples.length === 1);
      if (waiter === undefined) {
        left.push(tuple);
        this.#takes.countWrite(tuple.slot, 1);
      } else {
        waiters.push(waiter);
        handOvers.push({ tuple: at, to: waiter.operation, claim: waiter.query.claim });
      }
    }
    this.#context.propose({ kind: 'write', operation, space, tuples, handOvers }, (outcome) => {
      for (const { slot } of left) this.#takes.countWrite(slot, -1);
      const results = outcome.kind === 'result' ? outcome.handOvers : undefined;
      for (const [at, waiter] of waiters.entries())
        this.#takes.settleHandOver(waiter, results?.[at]);
      if (outcome.kind === 'miss' && sharedCount !== undefined) this.#decline(sent, change);
      else this.#changes.settle(sent, outcome);
    });
  }
}
