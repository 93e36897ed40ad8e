/** Lets a program end when its client has no work, although the client is still connected. */
import { clearInterval, setInterval } from 'node:timers';

/** A process ends at most this long after its last call, in ms. */
const pollMs = 50;
/**
 * Unconfirmed receipts keep it running for this many ms, and then the exit sends them. That is long
 * enough for `open` to begin to take over a folder whose node has ended.
 */
const receiptsMsMax = 500;

/** What a client still has to do. */
export type Work = 'calls' | 'receipts' | 'none';

/** Keeps the process running while a client has work. For clients whose sockets and timers do not. */
export class ProcessRef {
  readonly #work: () => Work;
  #timer: NodeJS.Timeout | undefined;
  #promises = 0;
  /** Time since the last call, in ms. */
  #idleMs = 0;

  constructor(work: () => Work) {
    this.#work = work;
  }

  /** Call it when work begins. */
  wake(): void {
    this.#idleMs = 0;
    this.#timer ??= setInterval(() => {
      const work = this.#promises > 0 ? 'calls' : this.#work();
      this.#idleMs = work === 'calls' ? 0 : this.#idleMs + pollMs;
      if (work !== 'none' && this.#idleMs < receiptsMsMax) return;
      clearInterval(this.#timer);
      this.#timer = undefined;
    }, pollMs);
  }

  /** Keeps the process running until the promise has settled. */
  until<Result>(work: Promise<Result>): Promise<Result> {
    this.#promises += 1;
    this.wake();
    return work.finally(() => {
      this.#promises -= 1;
    });
  }
}
