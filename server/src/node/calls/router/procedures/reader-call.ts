import type { CallId, PartitionId } from '../../../../base/ids.ts';
import type {
  FromLeader,
  ReaderRequest,
  ReaderState,
  ToLeader,
} from '../../../../schema/gen/coordination.ts';
import type { CallPorts } from '../requests/call.ts';
import { RepeatableCall } from '../requests/repeatable-call.ts';
import type { Answer } from '../requests/request.ts';

type Query = Pick<ReaderRequest, 'space' | 'request'>;

/** Asks some partitions about named readers. */
export class ReaderCall extends RepeatableCall {
  readonly #query: Query;
  readonly #byPartition: (readonly ReaderState[])[] = [];

  constructor(ports: CallPorts, number: CallId, partitions: readonly PartitionId[], query: Query) {
    super(ports, number, partitions);
    this.#query = query;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { kind: 'reader-call', call, ...this.#query };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind !== 'readers') return undefined;
    this.#byPartition.push(message.readers);
    return { kind: 'readers', byPartition: this.#byPartition };
  }
}
