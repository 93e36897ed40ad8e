import type { CallId, PartitionId } from '../../../base/ids.ts';
import type { FromLeader, ReaderRequest, ToLeader } from '../../../schema/gen/coordination.ts';
import type { CallPorts } from '../call.ts';
import type { Answer } from '../request.ts';
import { RepeatableCall } from './repeatable-call.ts';

type Query = Pick<ReaderRequest, 'space' | 'request'>;

/** Asks one partition about named readers. */
export class ReaderCall extends RepeatableCall {
  readonly #query: Query;

  constructor(ports: CallPorts, number: CallId, partition: PartitionId, query: Query) {
    super(ports, number, [partition]);
    this.#query = query;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'reader-call', call, ...this.#query, user: undefined, cancelled: false };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    return message.kind === 'readers' ? message : undefined;
  }
}
