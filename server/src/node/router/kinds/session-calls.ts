/** Sends receipts, and opens, renews and closes sessions at their home partition. */
import { type CallId, type PartitionId, partitionOf } from '../../../base/ids.ts';
import type { FromLeader, ToLeader } from '../../../schema/gen/coordination.ts';
import type { CallPorts } from '../call.ts';
import type {
  AcknowledgeRequest,
  Answer,
  CloseSessionRequest,
  KeepSessionRequest,
  OpenSessionRequest,
  Receipt,
  ReturnedTake,
} from '../request.ts';
import { RepeatableCall } from './repeatable-call.ts';

/** K2: sends receipts of a session. Each receipt goes to the partition of its tuple. */
export class AcknowledgeCall extends RepeatableCall {
  readonly #request: AcknowledgeRequest;
  readonly #confirmed = { receipts: [] as Receipt[], returned: [] as ReturnedTake[] };

  constructor(
    ports: CallPorts,
    number: CallId,
    partitions: Iterable<PartitionId>,
    request: AcknowledgeRequest,
  ) {
    super(ports, number, partitions);
    this.#request = request;
  }

  protected override messageTo(partition: PartitionId, call: CallId): ToLeader {
    const { session, lowWatermark, canWait = false } = this.#request;
    const receipts = this.#receiptsOf(partition);
    const returned = this.#request.returned
      .filter((each) => each.partition === partition || each.partition === 0)
      .map(({ sequence }) => sequence);
    return { kind: 'acknowledge', call, session, lowWatermark, receipts, returned, canWait };
  }

  #receiptsOf(partition: PartitionId): readonly Receipt[] {
    return this.#request.receipts.filter(({ tuple }) => partitionOf(tuple) === partition);
  }

  protected override gather(message: FromLeader): Answer | undefined {
    if (message.kind !== 'done') return undefined;
    const { partition } = message;
    this.#confirmed.receipts.push(...this.#receiptsOf(partition));
    const isLast = this.open.size === 1;
    for (const each of this.#request.returned)
      if (each.partition === partition || (each.partition === 0 && isLast))
        this.#confirmed.returned.push(each);
    return { kind: 'received', ...this.#confirmed };
  }

  override giveUp(): void {
    const { receipts, returned } = this.#confirmed;
    if (receipts.length + returned.length > 0) this.end({ kind: 'received', receipts, returned });
    else super.giveUp();
  }
}

/** A request to a session's home partition. */
type HomeRequest = OpenSessionRequest | KeepSessionRequest | CloseSessionRequest;

/**
 * Opens, keeps alive or closes a session at its home partition. If a resent request opens a second
 * session, that one expires, because no client keeps it alive.
 */
export class HomeCall extends RepeatableCall {
  readonly #request: HomeRequest;

  constructor(ports: CallPorts, number: CallId, home: PartitionId, request: HomeRequest) {
    super(ports, number, [home]);
    this.#request = request;
  }

  protected override messageTo(_: PartitionId, call: CallId): ToLeader {
    return { call, ...this.#request };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    switch (message.kind) {
      case 'session-opened': {
        const { session, leaseMs } = message;
        const isNew = this.#request.kind === 'open-session';
        return isNew
          ? { kind: 'session-opened', session, leaseMs }
          : { kind: 'session-kept', leaseMs };
      }
      case 'done':
        return { kind: 'session-closed' };
      default:
        return undefined;
    }
  }
}
