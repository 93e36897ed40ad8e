import type { Cancel, EngineClock } from './environment.ts';

/** One timer for all deadlines of the engine, set to the earliest one. */
export class Alarm {
  readonly #clock: EngineClock;
  readonly #ring: () => void;
  #atMs = Number.POSITIVE_INFINITY;
  #cancel: Cancel | undefined;

  constructor(clock: EngineClock, ring: () => void) {
    this.#clock = clock;
    this.#ring = ring;
  }

  /** Fires at `atMs` or earlier. After that, all deadlines must be set again. */
  by(atMs: number, nowMs: number): void {
    if (atMs >= this.#atMs) return;
    this.#cancel?.();
    this.#atMs = atMs;
    this.#cancel = this.#clock.after(Math.max(0, atMs - nowMs), () => {
      this.#atMs = Number.POSITIVE_INFINITY;
      this.#cancel = undefined;
      this.#ring();
    });
  }

  /** Stops the timer until the next `by`. */
  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#atMs = Number.POSITIVE_INFINITY;
  }
}
