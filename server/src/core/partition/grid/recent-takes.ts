/** Remembers the takes that count towards the rate limits of a definition (semantics 7.9). */
import { NumberMap } from '@tuplet/proto';
import { DeadlineHeap } from '../../../base/deadline-heap.ts';
import type { Limit } from '../../../schema/gen/log.ts';
import type { RateWindow, TakesUntil } from '../../../schema/gen/snapshot.ts';

/**
 * Number of takes per key whose times are stored exactly. If a limit allows more, takes that are
 * close in time are merged, and count for up to 1/64 of the period longer.
 */
const exactTakesMax = 64;
/** Approximate memory of a key with recent takes, in bytes. */
const windowBytes = 256;
const noTakes: readonly TakesUntil[] = [];

/** Stands for all keys of a definition where the hash of a key is expected. */
export const allKeys = 0;

/** At most `max` takes in each period. */
type Rate = Pick<Limit, 'max' | 'perMs'>;

/** Returns the takes that still count, with one more. */
export function withTake(
  takes: readonly TakesUntil[],
  rate: Rate,
  nowMs: number,
): readonly TakesUntil[] {
  const endMs = endOfTake(rate, nowMs);
  const count = 1 + (takes.find((each) => each.endMs === endMs)?.count ?? 0);
  return [...takes.filter((each) => each.endMs > nowMs && each.endMs !== endMs), { endMs, count }];
}

/** Returns the takes without one from this time. */
export function withoutTake(
  takes: readonly TakesUntil[],
  rate: Rate,
  takenAtMs: number,
): readonly TakesUntil[] {
  const endMs = endOfTake(rate, takenAtMs);
  return takes
    .map((each) => (each.endMs === endMs ? { endMs, count: each.count - 1 } : each))
    .filter(({ count }) => count > 0);
}

/** When a take stops counting. */
function endOfTake({ max, perMs }: Rate, takenAtMs: number): number {
  const stepMs = max > exactTakesMax ? Math.ceil(perMs / exactTakesMax) : 1;
  return Math.ceil((takenAtMs + perMs) / stepMs) * stepMs;
}

/** Replicas can differ in the takes that no longer count, so nothing depends on them. */
export class RecentTakes {
  /** By the hash of the key. */
  readonly #windows = new NumberMap<readonly TakesUntil[]>();
  /** When the last take of each key stops counting. */
  readonly #ends = new DeadlineHeap();

  /** Approximate memory, in bytes. */
  get bytes(): number {
    return this.#windows.size * windowBytes;
  }

  get(hash: number): readonly TakesUntil[] {
    return this.#windows.get(hash) ?? noTakes;
  }

  set(hash: number, takes: readonly TakesUntil[]): void {
    this.#windows.set(hash, takes);
    this.#ends.set(hash, Math.max(0, ...takes.map(({ endMs }) => endMs)));
  }

  /** Adds the takes of a child. Both have those of a key from before their split. `moved` converts its times. */
  join({ hash, takes }: RateWindow, moved: (timeMs: number) => number): void {
    const counts = new Map(this.get(hash).map(({ endMs, count }) => [endMs, count]));
    for (const { endMs: itsEndMs, count } of takes) {
      const endMs = moved(itsEndMs);
      const own = counts.get(endMs) ?? 0;
      counts.set(endMs, hash === allKeys ? own + count : Math.max(own, count));
    }
    this.set(
      hash,
      Array.from(counts, ([endMs, count]) => ({ endMs, count })),
    );
  }

  /** Number of takes that count at this time. */
  count(hash: number, nowMs: number): number {
    let sum = 0;
    for (const { endMs, count } of this.get(hash)) if (endMs > nowMs) sum += count;
    return sum;
  }

  /** When the next take stops counting. Infinity if none counts. */
  nextEndMs(hash: number, nowMs: number): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const { endMs } of this.get(hash)) if (endMs > nowMs) nextMs = Math.min(nextMs, endMs);
    return nextMs;
  }

  /** Forgets up to `max` keys whose takes no longer count. */
  forget(nowMs: number, max: number): void {
    for (let left = max; left > 0; left -= 1) {
      const hash = this.#ends.takeDue(nowMs);
      if (hash === undefined) return;
      this.#windows.delete(hash);
    }
  }

  /** The takes that count, sorted. */
  windows(nowMs: number): RateWindow[] {
    return this.#windows.keys().flatMap((hash) => {
      const takes = this.get(hash).filter(({ endMs }) => endMs > nowMs);
      return takes.length === 0
        ? []
        : { kind: 'window', hash, takes: takes.sort((a, b) => a.endMs - b.endMs) };
    });
  }

  /** Call it before the partition's clock is set. `moved` converts a time to the new clock. */
  moveTimes(nowMs: number, moved: (timeMs: number) => number): void {
    this.forget(nowMs, Number.POSITIVE_INFINITY);
    for (const { hash, takes } of this.windows(nowMs))
      this.set(
        hash,
        takes.map(({ endMs, count }) => ({ endMs: moved(endMs), count })),
      );
  }
}
