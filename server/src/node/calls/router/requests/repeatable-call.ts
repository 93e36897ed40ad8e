import type { CallId, PartitionId, Term } from '../../../../base/ids.ts';
import { noLeader, outcomeUnknown, rejectedBy, stopped } from '../../../../schema/failure.ts';
import type { FromLeader, ToLeader } from '../../../../schema/gen/coordination.ts';
import { type Call, type CallPorts, leadershipAfter } from './call.ts';
import type { Answer } from './request.ts';

/**
 * A call that can be repeated without harm, so it is resent to each new leader. It ends when all of
 * its partitions have answered.
 */
export abstract class RepeatableCall implements Call {
  protected readonly ports: CallPorts;
  protected readonly number: CallId;
  /** Partitions without an answer, with the epoch of the leader that was asked. */
  protected readonly open: Map<PartitionId, Term | undefined> = new Map();
  /** Whether an earlier leader may have executed the call. */
  #inDoubt = false;

  constructor(ports: CallPorts, number: CallId, partitions: Iterable<PartitionId>) {
    this.ports = ports;
    this.number = number;
    for (const partition of partitions) this.open.set(partition, undefined);
  }

  /** Returns the message for a partition. */
  protected abstract messageTo(partition: PartitionId, call: CallId): ToLeader;

  /**
   * Adds a partition's answer. Returns the answer of the call so far, or undefined if the message
   * does not belong to this call.
   */
  protected abstract gather(message: FromLeader): Answer | undefined;

  start(): void {
    for (const partition of this.open.keys()) this.#ask(partition, undefined);
  }

  receive(message: FromLeader): void {
    const { partition } = message;
    if (!this.open.has(partition)) return;
    // A late rejection by an older leader says nothing about the current leader.
    const isLate = message.epoch < (this.open.get(partition) ?? 0);
    switch (message.kind) {
      case 'stop':
        this.end(stopped(message.why));
        return;
      case 'rejected':
        if (!isLate) this.end(rejectedBy(message));
        return;
      case 'not-leader':
        if (isLate) return;
        if (!message.definite) this.#inDoubt = true;
        this.#ask(partition, message.epoch);
        return;
      default: {
        const answer = this.gather(message);
        if (answer === undefined) return;
        this.open.delete(partition);
        if (this.open.size === 0) this.end(answer);
      }
    }
  }

  newEpoch(partition: PartitionId, epoch: Term): void {
    if (!this.open.has(partition) || (this.open.get(partition) ?? 0) >= epoch) return;
    this.#doubt(partition);
    this.#ask(partition, undefined);
  }

  awaits(partition: PartitionId): boolean {
    return this.open.has(partition);
  }

  linkBroken(partition: PartitionId): void {
    if (!this.open.has(partition)) return;
    this.#doubt(partition);
    this.open.set(partition, undefined);
  }

  giveUp(): void {
    for (const partition of this.open.keys()) this.#doubt(partition);
    const [partition] = this.open.keys();
    if (partition !== undefined)
      this.end(this.#inDoubt ? outcomeUnknown(partition) : noLeader(partition));
  }

  protected end(answer: Answer): void {
    this.ports.answer(this.number, answer);
  }

  /** The answer of the last leader is lost. */
  #doubt(partition: PartitionId): void {
    if (this.open.get(partition) !== undefined) this.#inDoubt = true;
  }

  /** Asks the partition's leader, unless that leader has just rejected the message. */
  #ask(partition: PartitionId, rejectedBy: Term | undefined): void {
    const asked = this.open.get(partition);
    const epoch = leadershipAfter(this.ports.epochOf(partition), asked, rejectedBy);
    this.open.set(partition, epoch);
    if (epoch !== undefined) this.ports.send(partition, this.messageTo(partition, this.number));
  }
}
