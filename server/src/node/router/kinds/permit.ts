import type { Template } from '@tuplet/proto';
import type { CallId, PartitionId, SpaceId } from '../../../base/ids.ts';
import type { FromLeader, PermitCall, ToLeader } from '../../../schema/gen/coordination.ts';
import type { CallPorts } from '../call.ts';
import type { Answer } from '../request.ts';
import type { Target } from '../routing.ts';
import { RepeatableCall } from './repeatable-call.ts';

type Permit = Omit<PermitCall, 'kind' | 'call'>;

const noPermit: Answer = { kind: 'permit', isGranted: false, isHeld: false };

/** Asks the partition of a limit about a permit (protocol P1). */
export class AskPermit extends RepeatableCall {
  /** Operators see a step that waits as a take of `[tag]`. */
  readonly query: { readonly space: SpaceId; readonly template: Template };
  readonly #permit: Permit;

  constructor(ports: CallPorts, number: CallId, { template, partitions }: Target, permit: Permit) {
    super(ports, number, partitions);
    this.query = { space: permit.space, template };
    this.#permit = permit;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'permit', call, ...this.#permit };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind === 'done') return noPermit;
    if (message.kind !== 'permitted') return undefined;
    return { kind: 'permit', isGranted: true, isHeld: message.isHeld };
  }

  endWait(): void {
    this.cancel(noPermit);
  }

  cancel(answer: Answer = { kind: 'cancelled' }): void {
    this.abandon();
    this.end(answer);
  }

  abandon(): void {
    if (this.#permit.action !== 'acquire') return;
    for (const partition of this.open.keys())
      this.ports.send(partition, {
        kind: 'permit',
        call: this.number,
        ...this.#permit,
        action: 'cancel',
      });
  }
}
