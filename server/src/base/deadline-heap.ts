import { NumberMap } from '@tuplet/proto';
import { assert, present } from './assert.ts';

/**
 * The deadlines of many keys, so that one timer is enough for all. A binary heap with at most one
 * deadline per key. Changes cost O(log n). Equal deadlines are sorted by key, so the order is
 * always the same.
 */
export class DeadlineHeap<Key extends number = number> {
  // Invariant: #keys[i] and #dueMs[i] belong together, no element is less than its parent, and
  // #positions contains the i of each key.
  readonly #keys: Key[] = [];
  readonly #dueMs: number[] = [];
  readonly #positions: NumberMap<number> = new NumberMap();

  /** Number of keys with a deadline. */
  get size(): number {
    return this.#keys.length;
  }

  has(key: Key): boolean {
    return this.#positions.has(key);
  }

  /** The earliest deadline. Infinity if there is none. */
  get nextMs(): number {
    return this.#dueMs[0] ?? Number.POSITIVE_INFINITY;
  }

  /** All keys with their deadlines, in no particular order. */
  entries(): (readonly [Key, number])[] {
    return this.#keys.map((key, at) => [
      key,
      present(this.#dueMs[at], 'a key must have a deadline'),
    ]);
  }

  /** Sets the deadline of a key, instead of any earlier one. */
  set(key: Key, dueMs: number): void {
    assert(!Number.isNaN(dueMs), 'a deadline must not be NaN');
    const at = this.#positions.get(key);
    if (at === undefined) {
      this.#keys.push(key);
      this.#dueMs.push(dueMs);
      this.#positions.set(key, this.#keys.length - 1);
      this.#up(this.#keys.length - 1);
      return;
    }
    this.#dueMs[at] = dueMs;
    this.#up(at);
    this.#down(present(this.#positions.get(key), 'a moved key must keep its position'));
  }

  /** Removes the deadline of a key, if it has one. */
  delete(key: Key): void {
    const at = this.#positions.get(key);
    if (at === undefined) return;
    this.#removeAt(at);
  }

  /** Removes and returns the key with the earliest deadline, if that is not after `nowMs`. */
  takeDue(nowMs: number): Key | undefined {
    if (this.nextMs > nowMs) return undefined;
    const key = this.#keys[0];
    if (key !== undefined) this.#removeAt(0);
    return key;
  }

  #removeAt(at: number): void {
    const key = this.#key(at);
    const last = this.#keys.length - 1;
    if (at !== last) this.#swap(at, last);
    this.#keys.pop();
    this.#dueMs.pop();
    this.#positions.delete(key);
    if (at === last) return;
    const moved = this.#key(at);
    this.#up(at);
    this.#down(present(this.#positions.get(moved), 'a moved key must keep its position'));
  }

  #up(from: number): void {
    let at = from;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!this.#before(at, parent)) return;
      this.#swap(at, parent);
      at = parent;
    }
  }

  #down(from: number): void {
    let at = from;
    for (;;) {
      const left = 2 * at + 1;
      const right = left + 1;
      let least = at;
      if (left < this.#keys.length && this.#before(left, least)) least = left;
      if (right < this.#keys.length && this.#before(right, least)) least = right;
      if (least === at) return;
      this.#swap(at, least);
      at = least;
    }
  }

  #before(a: number, b: number): boolean {
    const dueA = this.#due(a);
    const dueB = this.#due(b);
    return dueA < dueB || (dueA === dueB && this.#key(a) < this.#key(b));
  }

  #swap(a: number, b: number): void {
    const keyA = this.#key(a);
    const keyB = this.#key(b);
    const dueA = this.#due(a);
    this.#keys[a] = keyB;
    this.#dueMs[a] = this.#due(b);
    this.#keys[b] = keyA;
    this.#dueMs[b] = dueA;
    this.#positions.set(keyA, b);
    this.#positions.set(keyB, a);
  }

  #key(at: number): Key {
    return present(this.#keys[at], 'the position must be in the heap');
  }

  #due(at: number): number {
    return present(this.#dueMs[at], 'the position must be in the heap');
  }
}
