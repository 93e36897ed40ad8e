import { assert } from '../../../base/assert.ts';
import type { SpaceId } from '../../../base/ids.ts';

/**
 * The ids of all spaces that were ever dropped. They are kept forever, because a write that was
 * sent with an outdated map can arrive at any time. Ids are assigned in order, so they form few
 * ranges.
 */
export class DroppedSpaceIds {
  // Invariant: first and last id of each range, sorted. Ranges next to each other are merged.
  #ranges: SpaceId[] = [];

  has(id: SpaceId): boolean {
    const ranges = this.#ranges;
    if (ranges.length === 0) return false;
    const at = this.#rangeFrom(id);
    return at < ranges.length && (ranges[at] as SpaceId) <= id;
  }

  /** Adds an id. Adding it twice has no effect. */
  add(id: SpaceId): void {
    if (this.has(id)) return;
    const ranges = this.#ranges;
    const at = this.#rangeFrom(id);
    const endsBefore = at > 0 && ranges[at - 1] === id - 1;
    const beginsAfter = ranges[at] === id + 1;
    if (endsBefore && beginsAfter) ranges.splice(at - 1, 2);
    else if (endsBefore) ranges[at - 1] = id;
    else if (beginsAfter) ranges[at] = id;
    else ranges.splice(at, 0, id, id);
  }

  /** The first and last id of each range, sorted. `load` expects the same format. */
  ranges(): readonly SpaceId[] {
    return this.#ranges;
  }

  /** Loads the output of `ranges`. Returns false if it is invalid. */
  load(ranges: readonly SpaceId[]): boolean {
    this.#ranges = [...ranges];
    return this.#isSound();
  }

  verify(): void {
    assert(this.#isSound(), 'ranges of dropped spaces must be separate and in order');
  }

  #isSound(): boolean {
    const ranges = this.#ranges;
    return (
      ranges.length % 2 === 0 &&
      // A range must not end before it starts, and there must be at least one id between two
      // ranges.
      ranges.every((id, at) => id >= (at % 2 === 0 ? 2 : 0) + (ranges[at - 1] ?? -1))
    );
  }

  /** Index of the first range that ends at this id or later. */
  #rangeFrom(id: SpaceId): number {
    let low = 0;
    let high = this.#ranges.length / 2;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#ranges[middle * 2 + 1] as SpaceId) < id) low = middle + 1;
      else high = middle;
    }
    return low * 2;
  }
}
