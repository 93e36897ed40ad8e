/** A first-in, first-out queue that removes an item in constant time, unlike `Array.shift`. */
export class Fifo<T> {
  #items: (T | undefined)[] = [];
  // Invariant: everything below #head is undefined. #head is 0 if the queue is empty.
  #head = 0;

  get size(): number {
    return this.#items.length - this.#head;
  }

  push(item: T): void {
    this.#items.push(item);
  }

  /** Adds items at the front, in order. Unless as many were just removed, this moves all other items. */
  pushFront(items: readonly T[]): void {
    if (items.length <= this.#head) {
      this.#head -= items.length;
      for (const [at, item] of items.entries()) this.#items[this.#head + at] = item;
    } else {
      this.#items = [...items, ...this.items()];
      this.#head = 0;
    }
  }

  /** Removes all items for which `isKept` returns false. */
  keep(isKept: (item: T) => boolean): void {
    this.#items = this.items().filter(isKept);
    this.#head = 0;
  }

  first(): T | undefined {
    return this.#items[this.#head];
  }

  /** The items, the oldest first. */
  items(): readonly T[] {
    return this.#items.slice(this.#head) as T[];
  }

  clear(): void {
    this.#items.length = 0;
    this.#head = 0;
  }

  /** Removes and returns the oldest item. */
  shift(): T | undefined {
    const item = this.#items[this.#head];
    if (item === undefined) return undefined;
    this.#items[this.#head] = undefined;
    this.#head += 1;
    if (this.#head === this.#items.length) {
      this.#items.length = 0;
      this.#head = 0;
    } else if (this.#head >= 1_024 && this.#head * 2 >= this.#items.length) {
      // This copies at most as many items as were removed since the last copy.
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return item;
  }
}
