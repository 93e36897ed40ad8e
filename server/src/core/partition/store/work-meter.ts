/**
 * The unit of work, and the meter for what the store really does (decision 0017). Work is measured in bytes.
 * Replicas must agree on these prices, so they can only change with a new format.
 */
import type { Meter } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';

/** The work of changing a tuple, besides its size. */
export const tupleWork = 512;
/** The work of reading a tuple from a file, besides its size. */
export const fileWork = 4_096;
/** The work of looking at a tuple without changing or copying it. */
export const visitWork = 16;
/** The work of comparing a byte. An entry can compare a tuple several times to change it. */
const comparedByteWork = 1 / 4;

/**
 * Counts the work of one replica. Replicas differ in their files and indexes, so the outcome of an entry
 * must not depend on this meter.
 */
export class WorkMeter {
  /** All work since the state was loaded. */
  total = 0;
  #end = Number.POSITIVE_INFINITY;
  readonly #comparisons: Meter;

  constructor(comparisons: Meter) {
    this.#comparisons = comparisons;
  }

  /** Makes `add` throw InvariantError after this much additional work, including comparisons. */
  limit(work: number): void {
    this.#end = this.#withComparisons + work;
  }

  get #withComparisons(): number {
    return this.total + this.#comparisons.bytes * comparedByteWork;
  }

  add(work: number): void {
    this.total += work;
    assert(
      this.#withComparisons <= this.#end,
      'an entry must not need far more work than its limit',
    );
  }

  /** A change of a tuple has up to four updates, such as a new state and its removal. */
  addUpdate(): void {
    this.add(tupleWork / 4);
  }

  /** A change copies the bytes of a tuple twice: into memory, and into its event. */
  addCopy(bytes: number): void {
    this.add(bytes >> 1);
  }
}
