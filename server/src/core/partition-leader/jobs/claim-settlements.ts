/** Decides and logs what workers report about their claims (protocol E6). */

import type { SpaceId } from '../../../base/ids.ts';
import type { Change } from '../../../schema/gen/coordination.ts';
import type { SettledClaim } from '../../../schema/gen/log.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { WorkBudget } from '../../partition/store/work-meter.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { Changes, SentChange } from '../tuples/changes.ts';
import type { Takes } from '../tuples/takes.ts';
import { retryPauseMs } from './retry-backoff.ts';

export class ClaimSettlements {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #changes: Changes;

  constructor(context: LeaderContext, takes: Takes, changes: Changes) {
    this.#context = context;
    this.#takes = takes;
    this.#changes = changes;
  }

  begin(sent: SentChange, change: Extract<Change, { readonly kind: 'settle' }>): void {
    const { limits } = this.#context;
    const budget = { left: limits.entryWorkMax };
    const claims = change.claims.map((claim) => this.#decided(change.space, claim, budget));
    const results = claims.flatMap(({ settlement }) =>
      settlement.kind === 'complete' ? settlement.tuples : [],
    );
    this.#takes.logResults(
      { ...change, operation: sent.message.operation, claims },
      results,
      (outcome) => this.#changes.settle(sent, outcome),
    );
  }

  /**
   * For a completion, decides which tuples its results replace. For a failure, decides the reason and the pause.
   * Semantics 5.8: if the worker sets no pause, it doubles with each error.
   */
  #decided(space: SpaceId, claim: SettledClaim, budget: WorkBudget): SettledClaim {
    const { tuple, settlement } = claim;
    if (settlement.kind === 'complete' && settlement.tuples.length > 0) {
      const tuples = this.#takes.withReplaced(space, settlement.tuples, budget);
      return tuples === settlement.tuples
        ? claim
        : { ...claim, settlement: { ...settlement, tuples } };
    }
    const { state, budgets } = this.#context;
    const row = state.tuples.rowOf(tuple);
    // Y5: another partition may have completed the claim, so those that have joined it must not return.
    // An extension of a missing claim only reports it as lost.
    if (settlement.kind === 'release' && row === noRow && !state.family.isOnlyHolder(claim))
      return { ...claim, settlement: { kind: 'extend', timeoutMs: 1 } };
    if (settlement.kind !== 'fail') return claim;
    const reason = budgets.fittingReason(space, settlement.reason);
    const errors =
      row < 0 ? 0 : state.tuples.rows.failures(row) - state.jobs.of(row).failures.crashes;
    const retryMs = settlement.retryMs ?? retryPauseMs(tuple, errors);
    return { ...claim, settlement: { ...settlement, reason, retryMs } };
  }
}
