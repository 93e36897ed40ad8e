import type { CallId, PartitionId } from '../../../../base/ids.ts';
import type { FromLeader, ToLeader } from '../../../../schema/gen/coordination.ts';
import type { ReadId } from '../../../../schema/gen/log.ts';
import type { TransactionRead } from '../reads/transaction-read.ts';
import type { CallPorts } from '../requests/call.ts';
import { RepeatableCall } from '../requests/repeatable-call.ts';
import type { Answer, RequestedTransaction } from '../requests/request.ts';
import type { RoutedSpace } from '../routing/routing.ts';

/** Hands the new changes and checks of a transaction to their partitions, which keep them for its reads (protocol T13). */
export class FlushCall extends RepeatableCall {
  readonly #space: RoutedSpace;
  readonly #read: TransactionRead;
  /** The run in each partition that keeps one. */
  readonly #runs: Map<PartitionId, ReadId>;
  readonly #changes: number;

  constructor(
    ports: CallPorts,
    number: CallId,
    space: RoutedSpace,
    { flushed, changes }: RequestedTransaction,
    read: TransactionRead,
  ) {
    super(ports, number, read.partitions);
    this.#space = space;
    this.#read = read;
    this.#runs = new Map(flushed?.reads.map((run) => [run.partition, run]));
    this.#changes = (flushed?.changes ?? 0) + changes.length;
  }

  protected override messageTo(partition: PartitionId, call: CallId): ToLeader {
    const transaction = this.#read.readingIn(partition);
    return { kind: 'flush', call, space: this.#space.id, transaction };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind !== 'found' || message.read === undefined) return undefined;
    this.#runs.set(message.partition, message.read);
    const reads = [...this.#runs.values()];
    return {
      kind: 'flushed',
      check: { reads, changes: this.#changes, layout: this.#space.layout },
    };
  }
}
