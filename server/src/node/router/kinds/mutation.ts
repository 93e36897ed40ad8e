/** A change in one partition, which goes to a new leader only if it cannot take effect twice. */
import type { CallId, PartitionId, Term } from '../../../base/ids.ts';
import type { Change, FromLeader } from '../../../schema/gen/coordination.ts';
import type { Operation } from '../../../schema/gen/log.ts';
import type { Result } from '../../../schema/gen/results.ts';
import type { Call, CallPorts } from '../call.ts';
import {
  type Failure,
  inDoubt,
  noLeader,
  outcomeUnknown,
  rejectedBy,
  stopped,
} from '../failure.ts';

/** What a change asks of one partition. */
export interface Part {
  readonly partition: PartitionId;
  readonly change: Change;
  /** See `RoutedSpace.layout`. */
  readonly layout: number | undefined;
}

/**
 * A change in one partition, sent to its leader. It does not wait.
 *
 * It is resent to another leader only if it cannot be applied twice. That is certain if it has an
 * identity that the partition recognizes, or if the last leader confirmed that it has not logged
 * the change.
 */
export class MutationCall implements Call {
  readonly part: Part;
  /** Whether an earlier leader may have applied the change. */
  isInDoubt: boolean;
  /** When the change was first sent, in monotonic ms. */
  firstSentMs: number | undefined;
  /** Set when no leader will apply this part any more. */
  hasMoved = false;
  readonly #ports: CallPorts;
  readonly #call: CallId;
  readonly #operation: Operation | undefined;
  readonly #settled: (outcome: Result | Failure) => void;
  /** The epoch of the leader that may apply the change. Undefined if none can. */
  #sentTo: Term | undefined;
  /** The epoch of the first leader that was asked. */
  #firstEpoch = 0;

  constructor(
    ports: CallPorts,
    call: CallId,
    options: {
      readonly part: Part;
      readonly operation: Operation | undefined;
      /** The calls of the last plan, if a split or a merge has ended that. */
      readonly earlier?: readonly MutationCall[];
      /** Receives the outcome, once. */
      readonly settled: (outcome: Result | Failure) => void;
    },
  ) {
    this.#ports = ports;
    this.#call = call;
    this.part = options.part;
    this.isInDoubt = options.earlier?.some(({ isInDoubt }) => isInDoubt) ?? false;
    this.firstSentMs = options.earlier?.[0]?.firstSentMs;
    this.#operation = options.operation;
    this.#settled = options.settled;
  }

  start(): void {
    const epoch = this.#ports.epochOf(this.part.partition);
    if (epoch !== undefined) this.#send(epoch);
  }

  receive(message: FromLeader): void {
    // A late answer to an earlier plan.
    if (message.epoch < this.#firstEpoch) return;
    switch (message.kind) {
      case 'result':
        this.#settled(message.result);
        return;
      case 'stop':
        this.#settled(stopped(message.why));
        return;
      case 'rejected':
        // A late answer of an earlier leader. The current one may have applied the change since then.
        if (message.epoch !== this.#sentTo) return;
        // Even if this message had no effect, an earlier one may have had.
        this.#settled(
          this.isInDoubt || message.inDoubt === true ? inDoubt(message) : rejectedBy(message),
        );
        return;
      case 'not-leader':
        this.#rejectedBy(message.epoch, message.definite);
        return;
      default:
        return; // A late answer to another kind of call.
    }
  }

  newEpoch(partition: PartitionId, epoch: Term): void {
    if (partition !== this.part.partition || this.hasMoved) return;
    if (this.#sentTo !== undefined && epoch <= this.#sentTo) return;
    if (this.#sentTo !== undefined) this.isInDoubt = true;
    if (this.isInDoubt && this.#operation === undefined) {
      this.#fail();
      return;
    }
    this.#send(epoch);
  }

  linkBroken(partition: PartitionId): void {
    if (partition !== this.part.partition || this.#sentTo === undefined) return;
    this.#sentTo = undefined;
    this.isInDoubt = true;
    if (this.#operation === undefined) this.#fail();
  }

  /** Call it after MOVED. */
  stop(): void {
    this.hasMoved = true;
    this.#sentTo = undefined;
  }

  giveUp(): void {
    this.#fail();
  }

  #rejectedBy(epoch: Term, definite: boolean): void {
    if (this.#sentTo === undefined || epoch < this.#sentTo) return;
    this.#sentTo = undefined;
    if (!definite) this.isInDoubt = true;
    if (this.isInDoubt && this.#operation === undefined) {
      this.#fail();
      return;
    }
    const present = this.#ports.epochOf(this.part.partition);
    if (present !== undefined && present > epoch) this.#send(present);
  }

  #send(epoch: Term): void {
    this.#sentTo = epoch;
    this.#firstEpoch ||= epoch;
    const nowMs = this.#ports.nowMs();
    this.firstSentMs ??= nowMs;
    this.#ports.send(this.part.partition, {
      kind: 'mutate',
      call: this.#call,
      operation: this.#operation,
      epoch,
      change: this.part.change,
      layout: this.part.layout,
      waitedMs: Math.max(0, Math.floor(nowMs - this.firstSentMs)) || undefined,
    });
  }

  #fail(): void {
    const unsure = this.isInDoubt || this.#sentTo !== undefined;
    this.#settled(unsure ? outcomeUnknown(this.part.partition) : noLeader(this.part.partition));
  }
}
