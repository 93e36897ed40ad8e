/** Decides and applies writes (protocol E2). */
import type { WriteChange } from '../../../schema/gen/coordination.ts';
import { footprintOfWrites } from '../../partition/transactions/commit.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { aheadOf } from '../wait-queue/reservations.ts';
import { ageOfNow, type ChangeProposer, type SentChange } from './change-proposer.ts';

export class Writes {
  readonly #context: LeaderContext;
  readonly #changes: ChangeProposer;

  constructor(context: LeaderContext, changes: ChangeProposer) {
    this.#context = context;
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

  #log(sent: SentChange, change: WriteChange): void {
    const { space, tuples, sharedCount } = change;
    const { operation } = sent.message;
    const outcome = this.#context.apply({ kind: 'write', operation, space, tuples });
    if (outcome.kind === 'miss' && sharedCount !== undefined) this.#decline(sent, change);
    else this.#changes.settle(sent, outcome);
  }
}
