import type { TupleId } from '../../../base/ids.ts';

/** While readers change a tuple, at most this many are woken at a time. Those beyond its supply run in vain. */
const changingReadersMax = 16;
/** Each reader that leaves a tuple unchanged lets this many more in, so 10,000 pass a gate in 7 rounds. */
const unchangedGrowth = 3;

interface Window {
  /** Number of readers with a reservation, and their limit. */
  readers: number;
  size: number;
  /** Whether the last one that committed has changed the tuple. */
  isChanged: boolean;
}

/**
 * Q4: the server cannot know whether a reader will use up what it reads. So it wakes one, and more for each that
 * succeeds, like the slow start of TCP.
 */
export class ReaderWindows {
  readonly #windows = new Map<TupleId, Window>();
  readonly #emptied = new Set<TupleId>();

  get size(): number {
    return this.#windows.size;
  }

  hasReaders(tuple: TupleId): boolean {
    return (this.#windows.get(tuple)?.readers ?? 0) > 0;
  }

  isFull(tuple: TupleId): boolean {
    const window = this.#windows.get(tuple);
    return window !== undefined && window.readers >= window.size;
  }

  /** Whether its readers should read one after the other, because they would conflict. */
  isExclusive(tuple: TupleId): boolean {
    return this.#windows.get(tuple)?.isChanged ?? false;
  }

  count(tuple: TupleId, by: 1 | -1): void {
    const window = this.#windows.get(tuple) ?? { readers: 0, size: 1, isChanged: true };
    this.#windows.set(tuple, window);
    window.readers += by;
    if (window.readers === 0) this.#emptied.add(tuple);
  }

  /** A reader has found what it needs. */
  grow(tuple: TupleId, isChanged: boolean): void {
    const window = this.#windows.get(tuple);
    if (window === undefined) return;
    window.isChanged = isChanged;
    window.size = isChanged
      ? Math.min(window.size + 1, changingReadersMax)
      : window.size + unchangedGrowth;
  }

  /** Call it when the wait queue has been served. The next delivery then wakes one reader again. */
  closeEmpty(): void {
    for (const tuple of this.#emptied) if (!this.hasReaders(tuple)) this.#windows.delete(tuple);
    this.#emptied.clear();
  }
}
