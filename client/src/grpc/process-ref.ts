/** Lets a program end when its client has no work, although the client is still connected. */
import { clearInterval, setInterval } from 'node:timers';

/** A process ends at most this long after its last call, in ms. */
const pollMs = 50;

/** Keeps the process running while a client has work. For clients whose sockets and timers do not. */
export class ProcessRef {
  readonly #isBusy: () => boolean;
  #timer: NodeJS.Timeout | undefined;
  #promises = 0;

  constructor(isBusy: () => boolean) {
    this.#isBusy = isBusy;
  }

  /** Call it when work begins. */
  wake(): void {
    this.#timer ??= setInterval(() => {
      if (this.#promises > 0 || this.#isBusy()) return;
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
