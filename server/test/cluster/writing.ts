import { setTimeout as pause } from 'node:timers/promises';
import type { Space } from '@tuplet/client';

/**
 * Timeout of calls while nodes are killed, in ms. On a busy machine, nodes may be away for longer than
 * the default.
 */
export const patienceMs = 90_000;

/** Counts completed steps, and lets others wait for more. */
export class StepCounter {
  count = 0;
  readonly #waiting: { readonly count: number; readonly done: () => void }[] = [];

  add(): void {
    this.count += 1;
    for (const { count, done } of this.#waiting) if (count === this.count) done();
  }

  /** Resolves after this many more steps. */
  more(count: number): Promise<void> {
    return new Promise((done) => this.#waiting.push({ count: this.count + count, done }));
  }
}

/** Writes to forty tags in turn, one tuple after the other, until it is ended. */
export class TupleWriter {
  readonly written: StepCounter = new StepCounter();
  /** Milliseconds of the slowest write. */
  slowestMs = 0;
  #isOver = false;
  readonly #writing: Promise<void>;

  constructor(space: Space) {
    this.#writing = this.#write(space);
  }

  /** Milliseconds of the slowest write. */
  async end(): Promise<number> {
    this.#isOver = true;
    await this.#writing;
    return Math.round(this.slowestMs);
  }

  async #write(space: Space): Promise<void> {
    for (let each = 0; !this.#isOver; each += 1) {
      const begunMs = performance.now();
      await space.write([`tag-${each % 40}`, each]);
      this.slowestMs = Math.max(this.slowestMs, performance.now() - begunMs);
      this.written.add();
      // Without a pause, the writes would take the CPU from the nodes that the test waits for.
      await pause(10);
    }
  }
}
