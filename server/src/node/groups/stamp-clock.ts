import type { StampMs } from '../../base/ids.ts';

/**
 * Creates the time stamps of a leader's log entries (semantics 4.24). They start at the last stamp
 * or the wall clock, whichever is later, and then follow monotonic time. So they never go back,
 * even if the wall clock does.
 */
export class StampClock {
  #baseMs: number;
  readonly #startMs: number;
  #lastMs: number;

  /** `nowMs` is monotonic time, `wallMs` is Unix time. */
  constructor(options: { lastStampMs: StampMs; wallMs: number; nowMs: number }) {
    this.#baseMs = Math.max(options.lastStampMs, Math.floor(options.wallMs));
    this.#startMs = options.nowMs;
    this.#lastMs = this.#baseMs;
  }

  /** The stamp for an entry that is proposed now. */
  stampMs(nowMs: number): StampMs {
    const stampMs = this.#baseMs + Math.floor(nowMs - this.#startMs);
    if (stampMs > this.#lastMs) this.#lastMs = stampMs;
    return this.#lastMs as StampMs;
  }

  /** Moves the clock forward, or back if `byMs` is negative. */
  move(byMs: number): void {
    this.#baseMs += byMs;
    this.#lastMs += byMs;
  }
}
