import { NumberMap } from '@tuplet/proto';
import { assert } from '../../base/assert.ts';
import type { PartitionId } from '../../base/ids.ts';
import { groupMax } from '../../base/limits.ts';
import type { Parcel } from '../../schema/gen/log.ts';
import type { ParcelPlace } from '../../schema/gen/results.ts';

/** Approximate memory of a tuple in a parcel without its bytes, and of a claim. */
const tupleBytes = 200;

/**
 * Tuples for other partitions, and joined claims that end there, that are not delivered yet
 * (protocol D1). The parcels to each receiver are numbered from 1 without gaps, and written in this
 * order. So the receiver must only store the last number.
 */
export class Outbox {
  readonly #parcels = new NumberMap<Parcel[]>();
  readonly #sent = new NumberMap<number>();
  readonly #received = new NumberMap<number>();
  #bytes = 0;

  /** Number of parcels that are not delivered yet. */
  get count(): number {
    return this.#parcels.values().reduce((count, { length }) => count + length, 0);
  }

  /** Approximate memory of the parcels, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Partitions with parcels that are not delivered yet. */
  receivers(): readonly PartitionId[] {
    return this.#parcels.keys() as PartitionId[];
  }

  /** The parcels for a partition, the oldest first. */
  to(partition: PartitionId): readonly Parcel[] {
    return this.#parcels.get(partition) ?? [];
  }

  /** Adds a parcel and returns its number. The tuples are copied. */
  add(partition: PartitionId, contents: Omit<Parcel, 'number'>): ParcelPlace {
    const number = (this.#sent.get(partition) ?? 0) + 1;
    this.#sent.set(partition, number);
    const tuples = contents.tuples.map((tuple) => ({ ...tuple, bytes: tuple.bytes.slice() }));
    this.load(partition, { ...contents, number, tuples });
    return { partition, number };
  }

  /** Loading: adds a parcel with its number. */
  load(partition: PartitionId, parcel: Parcel): void {
    const parcels = this.#parcels.get(partition);
    if (parcels === undefined) this.#parcels.set(partition, [parcel]);
    else parcels.push(parcel);
    this.#bytes += bytesOf(parcel);
  }

  /** Removes the parcels up to this number, because the partition has written them. */
  delivered(partition: PartitionId, number: number): void {
    const parcels = this.#parcels.get(partition) ?? [];
    const left = parcels.filter((parcel) => parcel.number > number);
    for (const parcel of parcels) if (parcel.number <= number) this.#bytes -= bytesOf(parcel);
    if (left.length > 0) this.#parcels.set(partition, left);
    else this.#parcels.delete(partition);
  }

  /** Number of the last parcel from another partition that was written here. 0 if there is none. */
  receivedFrom(partition: PartitionId): number {
    return this.#received.get(partition) ?? 0;
  }

  /** Stores that a parcel from another partition was written. */
  receive(partition: PartitionId, number: number): void {
    assert(number > this.receivedFrom(partition), 'a parcel must be written only once');
    this.#received.set(partition, number);
  }

  /** The last number sent to and received from each partition, for snapshots. */
  numbers(): { readonly sent: ParcelPlace[]; readonly received: ParcelPlace[] } {
    return { sent: placesOf(this.#sent), received: placesOf(this.#received) };
  }

  loadNumbers(sent: readonly ParcelPlace[], received: readonly ParcelPlace[]): void {
    for (const { partition, number } of sent) this.#sent.set(partition, number);
    for (const { partition, number } of received) this.#received.set(partition, number);
  }

  /** After a restore: makes new numbers higher than any number that a receiver can know. */
  skipNumbers(skipped: number): void {
    for (let partition = 1; partition <= groupMax; partition += 1)
      this.#sent.set(partition, (this.#sent.get(partition) ?? 0) + skipped);
  }

  /** Checks numbers. Expensive, for tests. */
  verify(): void {
    for (const partition of this.receivers()) {
      const parcels = this.to(partition);
      let last = 0;
      for (const { number } of parcels) {
        assert(number > last, 'parcels must be in order');
        last = number;
      }
      assert(last <= (this.#sent.get(partition) ?? 0), 'a parcel must have an assigned number');
      assert(parcels.length > 0, 'a receiver must have parcels');
    }
  }
}

function placesOf(numbers: NumberMap<number>): ParcelPlace[] {
  return numbers.keys().map((partition) => ({
    partition: partition as PartitionId,
    number: numbers.get(partition) as number,
  }));
}

function bytesOf({ tuples, completed, returned }: Parcel): number {
  const claims = (completed?.claims.length ?? 0) + (returned?.claims.length ?? 0);
  let bytes = claims * tupleBytes;
  for (const tuple of tuples) bytes += tupleBytes + tuple.bytes.length + (tuple.trace?.length ?? 0);
  return bytes;
}
