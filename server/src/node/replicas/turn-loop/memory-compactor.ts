import { assert } from '../../../base/assert.ts';
import type { Clock } from '../../../base/environment.ts';
import { tickMs } from '../../../base/limits.ts';
import { Slice } from '../raft-groups/turn-slice.ts';

/**
 * Maximum time per tick for freeing the memory of removed tuples, in ms. A tenth of a tick on a
 * busy node.
 */
const compactMs = 1;
/** Maximum number of rows that a tick checks for this. A million rows take a few seconds. */
const compactRows = 16_384;
/**
 * How many rows are checked before the clock is read again. Tuples in shared chunks have up to 16
 * KiB, so at most 1 MiB is moved.
 */
const compactPieceRows = 64;
assert(compactMs < tickMs, 'compaction must leave time for calls');
assert(compactPieceRows <= compactRows, 'a tick must compact at least one piece');

/** A partition whose removed tuples still use memory. */
interface Compactable {
  readonly state: {
    readonly tuples: {
      /**
       * Examines up to `budgetRows` rows. Returns whether there is more to do. Does nothing while a
       * snapshot is written.
       */
      compactSlice(budgetRows: number): boolean;
    };
  };
}

/**
 * Frees the memory of removed tuples: a little in each tick, one partition after the other. If
 * there is nothing to free, a tick costs almost nothing.
 */
export class MemoryCompactor {
  readonly #slice: Slice;
  readonly #groups: readonly Compactable[];
  /** Index of the next partition. */
  #at = 0;
  /** How many partitions in a row had nothing to free. */
  #tidyCount = 0;

  /** `groups` changes when replicas are added or removed. */
  constructor(clock: Clock, groups: readonly Compactable[]) {
    this.#slice = new Slice(clock);
    this.#groups = groups;
  }

  /** Whether no partition had anything to free when it was checked last. */
  get isDone(): boolean {
    return this.#tidyCount >= this.#groups.length;
  }

  /** Compacts the current partition, for at most `compactMs` and `compactRows`. */
  tick(): void {
    if (this.#at >= this.#groups.length) this.#at = 0;
    const state = this.#groups[this.#at]?.state;
    if (state === undefined) return;
    this.#slice.begin(compactMs);
    for (let rows = 0; rows < compactRows; rows += compactPieceRows) {
      if (!state.tuples.compactSlice(compactPieceRows)) {
        this.#at = (this.#at + 1) % this.#groups.length;
        this.#tidyCount = rows === 0 ? this.#tidyCount + 1 : 0;
        return;
      }
      this.#tidyCount = 0;
      if (this.#slice.over()) return;
    }
  }
}
