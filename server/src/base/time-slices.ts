import { Fifo } from '@tuplet/proto';
import type { Clock } from './environment.ts';
import { turnSliceMs } from './limits.ts';

/**
 * Spreads the work of many streams over several turns of the event loop. One event can wake
 * thousands of notify streams, and serving them all at once would block the process for seconds.
 */
export class TimeSlices {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'soon'>;
  readonly #waiting = new Fifo<() => void>();
  /** Time that `now` has used since the last of these turns, in ms. */
  #spentMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs' | 'soon'>) {
    this.#clock = clock;
  }

  /** Runs `work` in a later turn. It must be short and must not throw. */
  soon(work: () => void): void {
    if (this.#waiting.size === 0) this.#clock.soon(() => this.#run());
    this.#waiting.push(work);
  }

  /** Like `soon`, but runs `work` at once until a slice is used up. The order stays the same. */
  now(work: () => void): void {
    if (this.#waiting.size > 0 || this.#spentMs >= turnSliceMs) {
      this.soon(work);
      return;
    }
    const startMs = this.#clock.monotonicMs();
    work();
    this.#spentMs += this.#clock.monotonicMs() - startMs;
  }

  #run(): void {
    this.#spentMs = 0;
    const endMs = this.#clock.monotonicMs() + turnSliceMs;
    // Work that is added during this turn waits for the next one.
    let left = this.#waiting.size;
    do {
      this.#waiting.first()?.();
      // Remove the entry only now. `soon` starts a second run if it finds the queue empty.
      this.#waiting.shift();
      left -= 1;
    } while (left > 0 && this.#clock.monotonicMs() < endMs);
    if (this.#waiting.size > 0) this.#clock.soon(() => this.#run());
  }
}
