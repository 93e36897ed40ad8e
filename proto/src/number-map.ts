/** Marks an empty cell. Keys are 0 or more. */
const NO_KEY = -1;
const cellsMin = 16;
/**
 * A table with up to this many cells keeps its size when it becomes empty, because it will probably
 * be filled again.
 */
const cellsKept = 256;

/**
 * A map from safe integers of 0 or more, for tables whose entries change all the time. V8's Map
 * holds on to garbage in this case: after many deletions it creates a new table, and the old one
 * refers to the new one. Once one of these tables is in the old generation, it keeps all following
 * ones alive with their contents until the next full garbage collection.
 *
 * NumberMap uses open addressing with linear probing. Small tables are at most half full. Large
 * ones are up to five eighths full to save memory; at three quarters, an unsuccessful lookup would
 * take twice as long. Deletion moves entries back (Knuth 6.4, algorithm R). Entries are listed in
 * ascending order of keys.
 */
export class NumberMap<Value> {
  // Invariant: cell i contains a key exactly if #keys[i] is not NO_KEY. Its value is in #values[i].
  #keys: Float64Array = new Float64Array(cellsMin).fill(NO_KEY);
  #values: (Value | undefined)[] = new Array(cellsMin).fill(undefined);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(key: number): boolean {
    return this.#keys[this.#cellOf(key)] === key;
  }

  /** Returns the value of a key, or undefined if it does not exist. */
  get(key: number): Value | undefined {
    // The cell of a missing key is empty, so its value is undefined.
    return this.#values[this.#cellOf(key)];
  }

  set(key: number, value: Value): void {
    let cell = this.#cellOf(key);
    if (this.#keys[cell] !== key) {
      if (this.#size >= roomOf(this.#keys.length)) {
        this.#resize(this.#keys.length * 2);
        cell = this.#cellOf(key);
      }
      this.#keys[cell] = key;
      this.#size += 1;
    }
    this.#values[cell] = value;
  }

  /** Deletes a key. Returns false if it did not exist. */
  delete(key: number): boolean {
    const cell = this.#cellOf(key);
    if (this.#keys[cell] !== key) return false;
    this.#close(cell);
    this.#size -= 1;
    const cells = this.#keys.length;
    if (cells > cellsKept && this.#size * 8 < cells) this.#resize(cells / 2);
    return true;
  }

  clear(): void {
    this.#keys = new Float64Array(cellsMin).fill(NO_KEY);
    this.#values = new Array(cellsMin).fill(undefined);
    this.#size = 0;
  }

  /** Returns an independent map with the same entries. Much faster than listing them. */
  copy(): NumberMap<Value> {
    const copy = new NumberMap<Value>();
    copy.#keys = this.#keys.slice();
    copy.#values = this.#values.slice();
    copy.#size = this.#size;
    return copy;
  }

  /** Returns the current keys in ascending order, as a new array. */
  keys(): number[] {
    const keys: number[] = [];
    for (const key of this.#keys) if (key !== NO_KEY) keys.push(key);
    // A typed array is sorted several times faster, but takes longer to create.
    if (keys.length <= cellsKept) return keys.sort((a, b) => a - b);
    const sorted = new Float64Array(keys).sort();
    return keys.map((_, at) => sorted[at] as number);
  }

  /** Returns the current values in the order of their keys, as a new array. */
  values(): Value[] {
    return this.keys().map((key) => this.get(key) as Value);
  }

  /** Like `values`, but faster. The order depends on the earlier contents of the map. */
  unsortedValues(): Value[] {
    return this.#values.filter((_, cell) => this.#keys[cell] !== NO_KEY) as Value[];
  }

  /** Returns the cell of a key, or the empty cell where it would be inserted. */
  #cellOf(key: number): number {
    const keys = this.#keys;
    const mask = keys.length - 1;
    let cell = hashOf(key) & mask;
    for (let found = keys[cell]; found !== key && found !== NO_KEY; found = keys[cell])
      cell = (cell + 1) & mask;
    return cell;
  }

  /** Empties a cell. Moves later entries, so that lookups still find them. */
  #close(from: number): void {
    const keys = this.#keys;
    const values = this.#values;
    const mask = keys.length - 1;
    let hole = from;
    for (let cell = (hole + 1) & mask; keys[cell] !== NO_KEY; cell = (cell + 1) & mask) {
      const home = hashOf(keys[cell] as number) & mask;
      if (((cell - home) & mask) < ((cell - hole) & mask)) continue;
      keys[hole] = keys[cell] as number;
      values[hole] = values[cell];
      hole = cell;
    }
    keys[hole] = NO_KEY;
    values[hole] = undefined;
  }

  #resize(cells: number): void {
    const keys = this.#keys;
    const values = this.#values;
    this.#keys = new Float64Array(cells).fill(NO_KEY);
    this.#values = new Array(cells).fill(undefined);
    for (let cell = 0; cell < keys.length; cell += 1) {
      const key = keys[cell] as number;
      if (key === NO_KEY) continue;
      const to = this.#cellOf(key);
      this.#keys[to] = key;
      this.#values[to] = values[cell];
    }
  }
}

/** Number of entries that this many cells can hold. */
function roomOf(cells: number): number {
  return cells > cellsKept ? (cells >> 3) * 5 : cells >> 1;
}

/**
 * Mixes both halves of the key with murmur3's finalizer, because keys may be multiples of any power
 * of two.
 */
function hashOf(key: number): number {
  let hash = (key >>> 0) ^ Math.imul((key / 4_294_967_296) >>> 0, 0x9e37_79b1);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b);
  return (hash ^ (hash >>> 13)) >>> 0;
}
