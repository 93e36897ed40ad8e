/** Sends receipts, and opens, renews and closes sessions at their home partition. */
import type { CallId, PartitionId } from '../../../../base/ids.ts';
import type { FromLeader, ToLeader } from '../../../../schema/gen/coordination.ts';
import type { CallPorts } from '../requests/call.ts';
import { RepeatableCall } from '../requests/repeatable-call.ts';
import type {
  AcknowledgeRequest,
  Answer,
  CloseSessionRequest,
  KeepSessionRequest,
  OpenSessionRequest,
  Receipt,
  ReturnedTake,
} from '../requests/request.ts';

/** What one partition gets of an acknowledgement. */
export interface Acknowledged {
  readonly receipts: Receipt[];
  readonly returned: ReturnedTake[];
}

/** K2: sends receipts and returned takes of a session. Each is confirmed when all its partitions have it. */
export class AcknowledgeCall extends RepeatableCall {
  readonly #request: AcknowledgeRequest;
  readonly #parts: ReadonlyMap<PartitionId, Acknowledged>;

  constructor(
    ports: CallPorts,
    number: CallId,
    parts: ReadonlyMap<PartitionId, Acknowledged>,
    request: AcknowledgeRequest,
  ) {
    super(ports, number, parts.keys());
    this.#parts = parts;
    this.#request = request;
  }

  protected override messageTo(partition: PartitionId, call: CallId): ToLeader {
    const { session, lowWatermark, canWait = false } = this.#request;
    const { receipts = [], returned: takes = [] } = this.#parts.get(partition) ?? {};
    const returned = takes.map(({ sequence }) => sequence);
    return { kind: 'acknowledge', call, session, lowWatermark, receipts, returned, canWait };
  }

  protected override gather(message: FromLeader): Answer | undefined {
    const { receipts, returned } = this.#request;
    return message.kind === 'done' ? { kind: 'received', receipts, returned } : undefined;
  }

  override giveUp(): void {
    const open = [...this.open.keys()].flatMap((partition) => this.#parts.get(partition) ?? []);
    const unconfirmed = new Set(
      open.flatMap(({ receipts, returned }) => [...receipts, ...returned]),
    );
    const receipts = this.#request.receipts.filter((each) => !unconfirmed.has(each));
    const returned = this.#request.returned.filter((each) => !unconfirmed.has(each));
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
