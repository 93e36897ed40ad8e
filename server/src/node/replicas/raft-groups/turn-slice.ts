/** Divides the time of a turn between groups. */
import type { Clock } from '../../../base/environment.ts';

/** Limits how long work runs without a pause, so that the event loop can handle other events. */
export class Slice {
  readonly #clock: Clock;
  /** Monotonic time when the clock was last read. */
  nowMs: number;
  #endMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.nowMs = clock.monotonicMs();
  }

  /** Starts a slice of this length. */
  begin(sliceMs: number): void {
    this.nowMs = this.#clock.monotonicMs();
    this.#endMs = this.nowMs + sliceMs;
  }

  /**
   * Whether the slice is over. Check this before each piece of work. Reading the clock takes only
   * about 50 ns, but one piece can be a write of a thousand tuples.
   */
  over(): boolean {
    this.nowMs = this.#clock.monotonicMs();
    return this.nowMs >= this.#endMs;
  }

  /** Adds the time since `startMs` to a group. */
  charge(group: Timed, startMs: number): void {
    group.busyMs += this.#clock.monotonicMs() - startMs;
  }
}

/** A group whose time is measured. */
interface Timed {
  busyMs: number;
}

/** The work that `inTurn` does for each group. */
export interface GroupTask<G> {
  wants(group: G): boolean;
  /** Does one share of a group's work, or less if the slice ends. */
  work(group: G, slice: Slice): void;
}

/**
 * Gives each group one share of work in turn, until there is no work or the slice is over. Returns
 * the index of the group to start with next time, so that a busy group does not starve the others.
 */
export function inTurn<G extends Timed>(
  groups: readonly G[],
  first: number,
  slice: Slice,
  { wants, work }: GroupTask<G>,
): number {
  const { length } = groups;
  for (let again = true; again;) {
    again = false;
    for (let count = 0; count < length; count += 1) {
      const at = (first + count) % length;
      const group = groups[at] as G;
      if (!wants(group)) continue;
      if (slice.over()) return at;
      const { nowMs } = slice;
      work(group, slice);
      slice.charge(group, nowMs);
      if (wants(group)) again = true;
    }
  }
  return (first + 1) % Math.max(1, length);
}
