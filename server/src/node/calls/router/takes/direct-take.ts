import { present } from '../../../../base/assert.ts';
import type { CallId, PartitionId, Term } from '../../../../base/ids.ts';
import {
  identityReused,
  inDoubt,
  isFailure,
  noLeader,
  outcomeUnknown,
  rejectedBy,
  stopped,
} from '../../../../schema/failure.ts';
import type { FromLeader, Query } from '../../../../schema/gen/coordination.ts';
import type { ReadId, SessionOperation } from '../../../../schema/gen/log.ts';
import type { Result } from '../../../../schema/gen/results.ts';
import type { Call, CallPorts } from '../requests/call.ts';
import type { Answer, Receipt } from '../requests/request.ts';

/** A take in a session. */
export interface Taking {
  readonly operation: SessionOperation;
  /** The partitions that can contain a match. */
  readonly partitions: readonly PartitionId[];
  readonly query: Query;
  /** Whether the take waits for a match. */
  readonly waits: boolean;
  /** See TakeRequest. */
  readonly waitedMs?: number | undefined;
  /** See Take. */
  readonly reservedBy?: ReadId | undefined;
  readonly receipt?: CarriedReceipt | undefined;
}

/** K2: the receipt of an earlier take, with the partitions that can have its tuple. */
export interface CarriedReceipt extends Receipt {
  readonly holders: readonly PartitionId[];
}

/**
 * A take that only one partition can serve (protocol C1, C4). Its leader hands tuples over without
 * an offer.
 */
export class DirectTake implements Call {
  readonly #ports: CallPorts;
  readonly #number: CallId;
  readonly #operation: SessionOperation;
  readonly query: Query;
  readonly #partition: PartitionId;
  readonly #reservedBy: ReadId | undefined;
  readonly #beganMs: number | undefined;
  /** Undefined once a leader has confirmed it. */
  #receipt: CarriedReceipt | undefined;
  #confirmsReceipt = false;
  /** The epoch of the leader that has the take. Undefined if none has it. */
  #epoch: Term | undefined;
  /** How often the take was sent. */
  #sent = 0;
  #isWaitEnded: boolean;
  #isCancelled = false;

  constructor(ports: CallPorts, number: CallId, taking: Taking) {
    this.#ports = ports;
    this.#number = number;
    this.#operation = taking.operation;
    this.query = taking.query;
    this.#partition = present(taking.partitions[0], 'a take must have a partition');
    this.#reservedBy = taking.reservedBy;
    this.#receipt = taking.receipt;
    this.#beganMs = waitBegin(ports, taking);
    this.#isWaitEnded = !taking.waits;
  }

  start(): void {
    const epoch = this.#ports.epochOf(this.#partition);
    if (epoch !== undefined) this.#send(epoch);
  }

  receive(message: FromLeader): void {
    switch (message.kind) {
      case 'stop':
        this.#ports.answer(this.#number, stopped(message.why, message.partition));
        return;
      case 'done':
        this.#confirmsReceipt ||= this.#receipt?.holders.length === 1;
        this.#receipt = undefined;
        return;
      case 'result':
        this.#ports.answer(this.#number, this.#taken(message.result));
        return;
      case 'nothing':
        // Ignore a late answer of an earlier leader: the current one may have handed over a tuple.
        if (message.epoch !== this.#epoch) return;
        this.#ports.answer(
          this.#number,
          this.#isCancelled ? { kind: 'cancelled' } : { kind: 'nothing' },
        );
        return;
      case 'rejected':
        if (message.epoch !== this.#epoch) return;
        this.#ports.answer(this.#number, this.#sent === 1 ? rejectedBy(message) : inDoubt(message));
        return;
      default: // NOT-LEADER: the next leader gets the take.
    }
  }

  newEpoch(partition: PartitionId, epoch: Term): void {
    if (partition === this.#partition && epoch > (this.#epoch ?? 0)) this.#send(epoch);
  }

  awaits(partition: PartitionId): boolean {
    return partition === this.#partition;
  }

  linkBroken(partition: PartitionId): void {
    if (partition === this.#partition) this.#epoch = undefined;
  }

  endWait(): void {
    this.#isWaitEnded = true;
    if (this.#epoch !== undefined) this.#sendEnd();
  }

  cancel(): void {
    if (this.#isCancelled) return;
    this.#isCancelled = true;
    // No leader was known, so nothing was sent and no tuple can be taken.
    if (this.#sent === 0) this.#ports.answer(this.#number, { kind: 'cancelled' });
    else if (this.#epoch !== undefined) this.#sendEnd();
  }

  giveUp(): void {
    this.abandon();
    this.#ports.answer(
      this.#number,
      this.#sent > 0 ? outcomeUnknown(this.#partition) : noLeader(this.#partition),
    );
  }

  /** If a hand-over is already logged, its tuples return to the space when the client closes the operation. */
  abandon(): void {
    const operation = this.#operation;
    if (this.#epoch !== undefined)
      this.#ports.send(this.#partition, { kind: 'withdraw', call: this.#number, operation });
  }

  #taken(result: Result): Answer {
    const answer = takenAnswer(result);
    if (!this.#confirmsReceipt || isFailure(answer) || answer.kind !== 'found') return answer;
    return { kind: 'found', tuples: answer.tuples, delivery: undefined, confirmsReceipt: true };
  }

  #send(epoch: Term): void {
    this.#epoch = epoch;
    this.#sent += 1;
    if (this.#isCancelled) {
      this.#sendEnd();
      return;
    }
    this.#ports.send(this.#partition, {
      kind: 'take',
      call: this.#number,
      operation: this.#operation,
      epoch,
      query: queryAfter(this.#ports, this.query, this.#beganMs),
      direct: true,
      waitEnded: this.#isWaitEnded,
      reservedBy: this.#reservedBy,
      receipt: receiptFor(this.#partition, this.#receipt),
    });
  }

  #sendEnd(): void {
    this.#ports.send(this.#partition, {
      kind: 'end-wait',
      call: this.#number,
      operation: this.#operation,
      cancelled: this.#isCancelled,
    });
  }
}

/** A partition that may have the tuple must get its receipt, because that tuple can hold back the matches of the take. */
export function receiptFor(
  partition: PartitionId,
  carried: CarriedReceipt | undefined,
): Receipt | undefined {
  if (!carried?.holders.includes(partition)) return undefined;
  return { sequence: carried.sequence, tuple: carried.tuple };
}

/** When the wait of a new take begins, in whole ms, which V8 stores in less memory. Undefined if it does not wait. */
export function waitBegin(ports: CallPorts, { waits, waitedMs = 0 }: Taking): number | undefined {
  return waits ? Math.floor(ports.nowMs() - waitedMs) : undefined;
}

/** Notes in the query how long the take has already waited. This decides its place in the queue. */
export function queryAfter(ports: CallPorts, query: Query, beganMs: number | undefined): Query {
  const waitedMs = beganMs === undefined ? 0 : Math.floor(ports.nowMs() - beganMs);
  return waitedMs > 0 ? { ...query, waitedMs } : query;
}

/** Converts the stored result of a take into an answer. */
export function takenAnswer(result: Result, backlogs?: readonly PartitionId[] | 'ranked'): Answer {
  if (result.kind !== 'handed') return identityReused;
  const found = { kind: 'found', tuples: result.tuples, delivery: undefined } as const;
  return backlogs === undefined ? found : { ...found, backlogs };
}
