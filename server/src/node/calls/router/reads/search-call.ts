/** What reads and counts share: they ask one or more partitions, and can be repeated. */
import type { CallId, PartitionId } from '../../../../base/ids.ts';
import { aborted, noLeader, outcomeUnknown } from '../../../../schema/failure.ts';
import type { FromLeader } from '../../../../schema/gen/coordination.ts';
import type { CallPorts } from '../requests/call.ts';
import { RepeatableCall } from '../requests/repeatable-call.ts';
import type { Answer } from '../requests/request.ts';
import type { TransactionRead } from './transaction-read.ts';

/** A call that changes nothing, so it does not matter whether an earlier leader has executed it. */
export abstract class SearchCall extends RepeatableCall {
  /** Set if the call belongs to a transaction. It then needs the answers of all its partitions. */
  protected readonly transaction: TransactionRead | undefined;

  constructor(
    ports: CallPorts,
    number: CallId,
    partitions: Iterable<PartitionId>,
    transaction?: TransactionRead,
  ) {
    super(ports, number, partitions);
    this.transaction = transaction;
  }

  override receive(message: FromLeader): void {
    const isAnswer = message.kind === 'found' || message.kind === 'counted';
    if (isAnswer && this.open.has(message.partition)) this.transaction?.add(message);
    super.receive(message);
  }

  /** The matches of the other partitions are only a part, so they must not be returned. */
  override giveUp(): void {
    for (const [partition, asked] of this.open) {
      this.end(asked === undefined ? noLeader(partition) : outcomeUnknown(partition));
      return;
    }
  }

  /** An error is the only answer to a count or a get that cannot be mistaken for a result. */
  abort(): void {
    this.end(aborted);
  }

  /** Ends the searches and waits that this call may have left in partitions. */
  abandon(): void {
    for (const partition of this.open.keys()) this.cancelIn(partition);
  }

  protected override end(answer: Answer): void {
    this.abandon();
    super.end(this.transaction?.finish(this.ports, this.number, answer) ?? answer);
  }

  protected cancelIn(partition: PartitionId): void {
    if (this.open.get(partition) !== undefined)
      this.ports.send(partition, { kind: 'cancel-read', call: this.number });
  }
}
