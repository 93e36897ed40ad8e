/** Holds back all that leaves a partition until the state from which it was made is durable (protocol L3). */

import { Fifo } from '@tuplet/proto';
import type { LogIndex } from '../../../base/ids.ts';

/** The revision of something that shows nothing of the commands in flight. */
export const atOnce = 0 as LogIndex;

interface Held {
  readonly revision: LogIndex;
  readonly release: () => void;
  readonly drop: (() => void) | undefined;
}

/** Exists for one leadership. A command is durable when it is committed, and on the leader's own disk. */
export class Gate {
  #durable: LogIndex;
  #isClosed = false;
  readonly #held = new Fifo<Held>();

  constructor(durable: LogIndex) {
    this.#durable = durable;
  }

  /** The revision of the last durable command. */
  get durable(): LogIndex {
    return this.#durable;
  }

  /**
   * Calls `release` when a revision is durable, which can be now. What must wait leaves in the order of these calls. If
   * the leadership ends first, calls `drop` instead.
   */
  after(revision: LogIndex, release: () => void, drop?: () => void): void {
    if (revision <= this.#durable) release();
    else if (this.#isClosed) drop?.();
    else this.#held.push({ revision, release, drop });
  }

  /** Call it when the commands up to this revision are durable. */
  advance(durable: LogIndex): void {
    this.#durable = durable;
    for (let next = this.#held.first(); next && next.revision <= durable; next = this.#held.first())
      this.#held.shift()?.release();
  }

  /** Call it when the leadership ends. The next leader may overwrite what is not durable. */
  close(): void {
    this.#isClosed = true;
    for (let next = this.#held.shift(); next !== undefined; next = this.#held.shift())
      next.drop?.();
  }
}
