/** The list can contain this many useless counters, or half of its length. */
const uselessMax = 1_024;

/**
 * The tuples of a group that wait for their turn, the oldest first, as the counters in their ids. A
 * tuple that is removed while it waits stays in the list until its turn. `isHere` tells whether a
 * tuple waits now.
 */
export class AgeQueue {
  #counters: number[] = [];
  /** Index of the first tuple. */
  #next = 0;
  /** Number of removed tuples in the list from `#next` on. */
  #removed = 0;

  get size(): number {
    return this.#counters.length - this.#next - this.#removed;
  }

  /** Whether the list has too many useless counters. Never after `remove`. */
  get isTooLong(): boolean {
    const useless = this.#next + this.#removed;
    return useless > uselessMax && useless * 2 > this.#counters.length;
  }

  add(counter: number): void {
    const counters = this.#counters;
    const at = this.#placeOf(counter);
    if (at === counters.length) counters.push(counter);
    else if (this.#next === 0 || at - this.#next > counters.length - at)
      counters.splice(at, 0, counter);
    else {
      // Most tuples that return are among the oldest, so this moves fewer counters.
      counters.copyWithin(this.#next - 1, this.#next, at);
      counters[at - 1] = counter;
      this.#next -= 1;
    }
  }

  /** The oldest tuple. Undefined if none waits. */
  first(isHere: (counter: number) => boolean): number | undefined {
    for (; this.#next < this.#counters.length; this.#next += 1) {
      const counter = this.#counters[this.#next] as number;
      if (isHere(counter)) return counter;
      this.#removed -= 1;
    }
    return undefined;
  }

  /** Call it when a tuple no longer waits. */
  remove(counter: number, isHere: (counter: number) => boolean): void {
    if (this.#counters[this.#next] === counter) this.#next += 1;
    else this.#removed += 1;
    if (!this.isTooLong) return;
    // A tuple that has left and returned is listed twice.
    this.#counters = this.#counters
      .slice(this.#next)
      .filter((each, at, all) => each !== counter && each !== all[at + 1] && isHere(each));
    this.#next = 0;
    this.#removed = 0;
  }

  /** The index of the first tuple that is newer. */
  #placeOf(counter: number): number {
    const counters = this.#counters;
    let high = counters.length;
    let low = high > this.#next && (counters[high - 1] as number) > counter ? this.#next : high;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((counters[middle] as number) > counter) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}
