import type { TimestampMs } from '../../../base/ids.ts';

/**
 * Creates the timestamps of a leader's log entries (semantics 4.24). They start at the last
 * timestamp or the wall clock, whichever is later, and then follow monotonic time. So they never go
 * back, even if the wall clock does.
 */
export class TimestampClock {
  #baseMs: number;
  readonly #startMs: number;
  #lastMs: number;

  /** `nowMs` is monotonic time, `wallMs` is Unix time. */
  constructor(options: { lastTimestampMs: TimestampMs; wallMs: number; nowMs: number }) {
    this.#baseMs = Math.max(options.lastTimestampMs, Math.floor(options.wallMs));
    this.#startMs = options.nowMs;
    this.#lastMs = this.#baseMs;
  }

  /** The timestamp for an entry that is proposed now. */
  timestampMs(nowMs: number): TimestampMs {
    const timestampMs = this.#baseMs + Math.floor(nowMs - this.#startMs);
    if (timestampMs > this.#lastMs) this.#lastMs = timestampMs;
    return this.#lastMs as TimestampMs;
  }

  /** Moves the clock forward, or back if `byMs` is negative. */
  move(byMs: number): void {
    this.#baseMs += byMs;
    this.#lastMs += byMs;
  }
}
