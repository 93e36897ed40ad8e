/**
 * Lets a busy worker wait in each partition with a take of its own (protocol X7). A take from all partitions needs messages to
 * each of them for every few jobs. These takes stay where they are until they get jobs, and need no offers.
 */
import { manyMax } from '@tuplet/proto';
import type { PartitionId } from '../../../base/ids.ts';

/** How long such a take waits, in ms. A worker that has become idle then returns to one take for all partitions. */
export const standbyMs = 5_000;
/** Together they begin with this share of the slots. The rest is for a partition that gets more jobs than the others. */
const slotShare = 1 / 2;
/** A smaller take would cost more than it saves. */
const sizeMin = 2;

export interface StandbyTake {
  readonly partition: PartitionId;
  readonly max: number;
}

export class Standby {
  readonly #concurrency: number;
  /** The partitions with an open take. */
  readonly #open = new Set<PartitionId>();
  /** The size of the last take in each partition that has filled it. */
  readonly #filled = new Map<PartitionId, number>();
  /** Each job pays for one take, so a worker with few jobs does not keep asking. */
  #credit = 0;

  constructor(concurrency: number) {
    this.#concurrency = concurrency;
  }

  /** The takes that are missing for these partitions. Undefined if the worker cannot afford them. */
  missing(partitions: readonly PartitionId[], free: number): readonly StandbyTake[] | undefined {
    const share = Math.floor((slotShare * this.#concurrency) / partitions.length);
    const size = Math.min(share, manyMax);
    if (size < sizeMin) return undefined;
    const takes = partitions
      .filter((partition) => !this.#open.has(partition))
      .map((partition) => ({ partition, max: 2 * (this.#filled.get(partition) ?? 0) || size }));
    const slots = takes.reduce((sum, { max }) => sum + max, 0);
    const fits = slots <= free && takes.every(({ max }) => max <= manyMax);
    if (fits && takes.length <= this.#credit) return takes;
    this.#filled.clear();
    return undefined;
  }

  begin({ partition }: StandbyTake): void {
    this.#open.add(partition);
    this.#credit -= 1;
  }

  end({ partition, max }: StandbyTake, jobs: number): void {
    this.#open.delete(partition);
    if (jobs === max) this.#filled.set(partition, max);
    else this.#filled.delete(partition);
  }

  /** Call it for the jobs of each take. */
  earn(jobs: number): void {
    this.#credit = Math.min(this.#credit + jobs, this.#concurrency);
  }
}
