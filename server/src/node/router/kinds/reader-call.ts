import type { CallId, PartitionId } from '../../../base/ids.ts';
import type { FromLeader, ReaderRequest, ToLeader } from '../../../schema/gen/coordination.ts';
import type { CallPorts } from '../call.ts';
import type { Answer } from '../request.ts';
import { RepeatableCall } from './repeatable-call.ts';

type Query = Pick<ReaderRequest, 'space' | 'user' | 'request'>;

/** Asks one partition about named readers. */
export class ReaderCall extends RepeatableCall {
  readonly query: Query;
  readonly #partition: PartitionId;

  constructor(ports: CallPorts, number: CallId, partition: PartitionId, query: Query) {
    super(ports, number, [partition]);
    this.query = query;
    this.#partition = partition;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'reader-call', call, ...this.query, cancelled: false };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    return message.kind === 'readers' ? message : undefined;
  }

  cancel(): void {
    this.abandon();
    this.end({ kind: 'cancelled' });
  }

  abandon(): void {
    if (this.query.request.kind !== 'watch') return;
    const message = { call: this.number, ...this.query, cancelled: true };
    this.ports.send(this.#partition, { kind: 'reader-call', ...message });
  }
}
