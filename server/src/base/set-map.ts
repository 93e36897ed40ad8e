const none: ReadonlySet<never> = new Set();

/** A map in which a key has a set of values. */
export class SetMap<Key, Value> {
  readonly #sets = new Map<Key, Set<Value>>();

  /** Number of keys that have a value. */
  get size(): number {
    return this.#sets.size;
  }

  /** The values of a key, in the order in which they were added. */
  get(key: Key): ReadonlySet<Value> {
    return this.#sets.get(key) ?? none;
  }

  keys(): Iterable<Key> {
    return this.#sets.keys();
  }

  first(key: Key): Value | undefined {
    return this.#sets.get(key)?.values().next().value;
  }

  add(key: Key, value: Value): void {
    const values = this.#sets.get(key);
    if (values === undefined) this.#sets.set(key, new Set([value]));
    else values.add(value);
  }

  delete(key: Key, value: Value): void {
    const values = this.#sets.get(key);
    if (values?.delete(value) && values.size === 0) this.#sets.delete(key);
  }

  /** Makes a key the last one of `keys`. */
  moveToEnd(key: Key): void {
    const values = this.#sets.get(key);
    if (values !== undefined && this.#sets.delete(key)) this.#sets.set(key, values);
  }

  /** Removes a key, and returns its values. */
  take(key: Key): ReadonlySet<Value> {
    const values = this.get(key);
    this.#sets.delete(key);
    return values;
  }
}
