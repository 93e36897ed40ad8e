import type { CallId, PartitionId } from '../../../../base/ids.ts';
import type { FromLeader, ToLeader, WatchClaim } from '../../../../schema/gen/coordination.ts';
import type { CallPorts } from '../requests/call.ts';
import { RepeatableCall } from '../requests/repeatable-call.ts';
import type { Answer } from '../requests/request.ts';

/** Waits for a worker until its claim has ended. The leader then rejects the call with the reason. */
export class WatchClaimCall extends RepeatableCall {
  readonly query: Pick<WatchClaim, 'space' | 'tuple' | 'revision' | 'waits'>;

  constructor(
    ports: CallPorts,
    number: CallId,
    holders: readonly PartitionId[],
    claim: Pick<WatchClaim, 'space' | 'tuple' | 'revision' | 'waits'>,
  ) {
    super(ports, number, holders);
    this.query = claim;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'watch-claim', call, ...this.query, cancelled: false };
  }

  /** Y5: a claim has only ended if no partition has it. */
  override receive(message: FromLeader): void {
    const isElsewhere = message.kind === 'rejected' && message.reason === 'CLAIM_LOST';
    if (isElsewhere && this.open.size > 1) this.open.delete(message.partition);
    else super.receive(message);
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind === 'done') this.end({ kind: 'claimed' });
    return undefined;
  }

  endWait(): void {
    this.abandon();
    this.end({ kind: 'claimed' });
  }

  cancel(): void {
    this.abandon();
    this.end({ kind: 'cancelled' });
  }

  abandon(): void {
    const message = { call: this.number, ...this.query, cancelled: true };
    for (const partition of this.open.keys())
      this.ports.send(partition, { kind: 'watch-claim', ...message });
  }
}
