import { type CallId, type PartitionId, partitionOf } from '../../../base/ids.ts';
import type { FromLeader, ToLeader, WatchClaim } from '../../../schema/gen/coordination.ts';
import type { CallPorts } from '../call.ts';
import type { Answer } from '../request.ts';
import { RepeatableCall } from './repeatable-call.ts';

/** Waits for a worker until its claim has ended. The leader then rejects the call with the reason. */
export class WatchClaimCall extends RepeatableCall {
  readonly query: Pick<WatchClaim, 'space' | 'tuple' | 'revision' | 'waits'>;

  constructor(
    ports: CallPorts,
    number: CallId,
    claim: Pick<WatchClaim, 'space' | 'tuple' | 'revision' | 'waits'>,
  ) {
    super(ports, number, [partitionOf(claim.tuple)]);
    this.query = claim;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'watch-claim', call, ...this.query, cancelled: false };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    return message.kind === 'done' ? { kind: 'claimed' } : undefined;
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
    this.ports.send(partitionOf(this.query.tuple), { kind: 'watch-claim', ...message });
  }
}
