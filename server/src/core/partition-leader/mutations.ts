import { unreachable } from '../../base/assert.ts';
import type { SpaceId } from '../../base/ids.ts';
import type { SettledClaim } from '../../schema/gen/log.ts';
import { noRow } from '../partition/store/rows.ts';
import { rejectionOfChange } from './context/admission.ts';
import type { LeaderContext } from './context/leader-context.ts';
import { retryBackoffMs } from './jobs/retry-backoff.ts';
import { Coordinator } from './transactions/coordinator.ts';
import type { PartPreparer } from './transactions/part-preparer.ts';
import { ChangeProposer, type SentChange } from './tuples/change-proposer.ts';
import type { OutboxMessages } from './tuples/outbox-delivery.ts';
import { Writes } from './tuples/writes.ts';

/**
 * Checks whether there is room for a change that a client requests, and passes it to the part that decides
 * it.
 */
export class Mutations {
  readonly coordinator: Coordinator;
  readonly #context: LeaderContext;
  readonly #changes: ChangeProposer;
  readonly #writes: Writes;

  constructor(context: LeaderContext, parts: PartPreparer, outboxMessages: OutboxMessages) {
    this.#context = context;
    this.#changes = new ChangeProposer(context, outboxMessages, (sent) => this.begin(sent));
    this.#writes = new Writes(context, this.#changes);
    this.coordinator = new Coordinator(context, parts, this.#changes);
  }

  /**
   * Decides a change, and applies one command for it. Its session, if any, is known or has ended. Called
   * again if the command had no effect, or if the change had to wait.
   */
  begin(sent: SentChange): void {
    this.#changes.track(sent);
    const { change } = sent.message;
    const { budgets } = this.#context;
    const rejection =
      rejectionOfChange(this.#context, sent.message) ?? budgets.rejection(sent.message);
    if (rejection !== undefined) {
      this.#changes.reject(sent, rejection);
      return;
    }
    budgets.makeRoom(sent.message);
    switch (change.kind) {
      case 'write':
        this.#writes.write(sent, change);
        return;
      case 'commit':
        this.coordinator.begin(sent, change);
        return;
      case 'settle': {
        const claims = change.claims.map((claim) => this.#withPause(change.space, claim));
        this.#changes.log(sent, { ...change, claims, operation: sent.message.operation });
        return;
      }
      case 'cancel': {
        const { space, reason: given, deletes } = change;
        const reason = deletes ? given : budgets.fittingReason(space, given);
        this.#changes.log(sent, { ...change, reason, operation: sent.message.operation });
        return;
      }
      case 'renew':
        this.#changes.log(sent, { ...change, operation: sent.message.operation });
        return;
      default:
        unreachable(change);
    }
  }

  /** See `ChangeProposer.returnUnanswered`. */
  returnUnanswered(): void {
    this.#changes.returnUnanswered();
  }

  /** For a failure, decides the reason and the pause. Semantics 5.8: by default, it doubles with each error. */
  #withPause(space: SpaceId, claim: SettledClaim): SettledClaim {
    const { tuple, settlement } = claim;
    if (settlement.kind !== 'fail') return claim;
    const { state, budgets } = this.#context;
    const row = state.tuples.rowIn(space, tuple);
    const reason = budgets.fittingReason(space, settlement.reason);
    const errors =
      row === noRow ? 0 : state.tuples.rows.failures(row) - state.jobs.of(row).failures.crashes;
    const retryMs = settlement.retryMs ?? retryBackoffMs(tuple, errors);
    return { ...claim, settlement: { ...settlement, reason, retryMs } };
  }
}
