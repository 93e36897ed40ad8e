import { unreachable } from '../../base/assert.ts';
import { rejectionOfChange } from './context/admission.ts';
import type { LeaderContext } from './context/leader-context.ts';
import { Puts } from './grid/puts.ts';
import { Replaces } from './grid/replaces.ts';
import { ClaimSettlements } from './jobs/claim-settlements.ts';
import type { SentChange } from './tuples/changes.ts';
import { Changes } from './tuples/changes.ts';
import type { OutboxMessages } from './tuples/outbox-delivery.ts';
import type { Takes } from './tuples/takes.ts';
import { Writes } from './tuples/writes.ts';

/**
 * Checks whether there is room for a change that a client requests, and passes it to the part that decides
 * it.
 */
export class Mutations {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #changes: Changes;
  readonly #writes: Writes;
  readonly #puts: Puts;
  readonly #replaces: Replaces;
  readonly #settlements: ClaimSettlements;

  constructor(context: LeaderContext, takes: Takes, outboxMessages: OutboxMessages) {
    this.#context = context;
    this.#takes = takes;
    this.#changes = new Changes(context, takes, outboxMessages, (sent) => this.begin(sent));
    this.#writes = new Writes(context, takes, this.#changes);
    this.#puts = new Puts(context, takes, this.#changes);
    this.#replaces = new Replaces(context, takes, this.#changes);
    this.#settlements = new ClaimSettlements(context, takes, this.#changes);
  }

  /**
   * Decides a change, and logs one entry for it. Its session, if any, is known or has ended. Called
   * again if the entry had no effect, or if the change had to wait.
   */
  begin(sent: SentChange): void {
    const { change } = sent.message;
    const { budgets } = this.#context;
    if (change.kind === 'settle') this.#takes.stages.observe(change.space, change.claims);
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
      case 'write-if-absent':
        this.#writes.writeIfAbsent(sent, change);
        return;
      case 'replace':
      case 'increment':
        this.#replaces.begin(sent, change);
        return;
      case 'put':
      case 'delete':
        this.#puts.begin(sent, change);
        return;
      case 'settle':
        this.#settlements.begin(sent, change);
        return;
      case 'cancel': {
        const stop = change.stop && budgets.fittingReason(change.space, change.stop);
        this.#changes.log(sent, { ...change, stop, operation: sent.message.operation });
        return;
      }
      case 'renew':
        this.#changes.log(sent, { ...change, operation: sent.message.operation });
        return;
      default:
        unreachable(change);
    }
  }
}
