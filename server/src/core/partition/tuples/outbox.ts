import { NumberMap } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { PartitionId } from '../../../base/ids.ts';
import type { OutboxMessage } from '../../../schema/gen/log.ts';
import type { OutboxMessagePlace } from '../../../schema/gen/results.ts';
import type { SnapshotHeader } from '../../../schema/gen/snapshot.ts';

type OutboxNumbers = Pick<SnapshotHeader, 'sent' | 'received' | 'outboxBase'>;

/** Approximate memory of a tuple in an outbox message without its bytes, and of any other part. */
const tupleBytes = 200;
/** The same for the id of a read. */
const readBytes = 32;

/**
 * The messages for other partitions that are not delivered yet
 * (protocol D1). The outbox messages to each receiver are numbered, and written
 * in this order. So the receiver must only store the last number.
 */
export class Outbox {
  readonly #outboxMessages = new NumberMap<OutboxMessage[]>();
  readonly #sent = new NumberMap<number>();
  readonly #received = new NumberMap<number>();
  /** The number before the first message to a partition. */
  #base = 0;
  #bytes = 0;

  /** Number of outbox messages that are not delivered yet. */
  get count(): number {
    return this.#outboxMessages.values().reduce((count, { length }) => count + length, 0);
  }

  /** Approximate memory of the outbox messages, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The highest number that it has assigned. */
  get lastNumber(): number {
    return Math.max(this.#base, ...this.#sent.values());
  }

  /** Partitions with outbox messages that are not delivered yet. */
  receivers(): readonly PartitionId[] {
    return this.#outboxMessages.keys() as PartitionId[];
  }

  /** The outbox messages for a partition, the oldest first. */
  to(partition: PartitionId): readonly OutboxMessage[] {
    return this.#outboxMessages.get(partition) ?? [];
  }

  /** Adds an outbox message and returns its number. The tuples are copied. */
  add(partition: PartitionId, contents: Omit<OutboxMessage, 'number'>): OutboxMessagePlace {
    const number = (this.#sent.get(partition) ?? this.#base) + 1;
    this.#sent.set(partition, number);
    const tuples = contents.tuples.map((tuple) => ({ ...tuple, bytes: tuple.bytes.slice() }));
    this.load(partition, { ...contents, number, tuples });
    return { partition, number };
  }

  /** Loading: adds an outbox message with its number. */
  load(partition: PartitionId, outboxMessage: OutboxMessage): void {
    const outboxMessages = this.#outboxMessages.get(partition);
    if (outboxMessages === undefined) this.#outboxMessages.set(partition, [outboxMessage]);
    else outboxMessages.push(outboxMessage);
    this.#bytes += bytesOf(outboxMessage);
  }

  /** Removes the outbox messages up to this number, because the partition has written them. */
  delivered(partition: PartitionId, number: number): void {
    const outboxMessages = this.#outboxMessages.get(partition) ?? [];
    const left = outboxMessages.filter((outboxMessage) => outboxMessage.number > number);
    for (const outboxMessage of outboxMessages)
      if (outboxMessage.number <= number) this.#bytes -= bytesOf(outboxMessage);
    if (left.length > 0) this.#outboxMessages.set(partition, left);
    else this.#outboxMessages.delete(partition);
  }

  /**
   * Number of the last outbox message from another partition that was written here. 0 if there is
   * none.
   */
  receivedFrom(partition: PartitionId): number {
    return this.#received.get(partition) ?? 0;
  }

  /** Stores that an outbox message from another partition was written. */
  receive(partition: PartitionId, number: number): void {
    assert(number > this.receivedFrom(partition), 'an outbox message must be written only once');
    this.#received.set(partition, number);
  }

  /** The last number sent to and received from each partition, for snapshots. */
  numbers(): OutboxNumbers {
    const outboxBase = this.#base || undefined;
    return { sent: placesOf(this.#sent), received: placesOf(this.#received), outboxBase };
  }

  loadNumbers({ sent, received, outboxBase = 0 }: OutboxNumbers): void {
    this.#base = outboxBase;
    for (const { partition, number } of sent) this.#sent.set(partition, number);
    for (const { partition, number } of received) this.#received.set(partition, number);
  }

  /** After a restore or a split: makes new numbers higher than any number that a receiver can know. */
  skipNumbers(skipped: number): void {
    this.#base += skipped;
    for (const { partition, number } of placesOf(this.#sent))
      this.#sent.set(partition, number + skipped);
  }

  /** Checks numbers. Expensive, for tests. */
  verify(): void {
    for (const partition of this.receivers()) {
      const outboxMessages = this.to(partition);
      let last = 0;
      for (const { number } of outboxMessages) {
        assert(number > last, 'outbox messages must be in order');
        last = number;
      }
      assert(
        last <= (this.#sent.get(partition) ?? 0),
        'an outbox message must have an assigned number',
      );
      assert(outboxMessages.length > 0, 'a receiver must have outbox messages');
    }
  }
}

function placesOf(numbers: NumberMap<number>): OutboxMessagePlace[] {
  return numbers.keys().map((partition) => ({
    partition: partition as PartitionId,
    number: numbers.get(partition) as number,
  }));
}

/** Approximate size of an outbox message, in bytes. */
export function bytesOf({ tuples, resolution, wait, closed }: OutboxMessage): number {
  let bytes = (resolution ?? wait ?? closed) === undefined ? 0 : tupleBytes;
  bytes += closed?.contents.length ?? 0;
  if (wait?.kind === 'request') {
    bytes += (wait.need?.template.length ?? 0) + readBytes * (wait.reads?.length ?? 0);
    for (const { template } of wait.kept ?? []) bytes += template.length;
  }
  for (const tuple of tuples) bytes += tupleBytes + tuple.bytes.length + (tuple.trace?.length ?? 0);
  return bytes;
}
