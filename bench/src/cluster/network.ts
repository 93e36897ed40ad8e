/** Adds a delay to connections on this machine, as a network between data centers does. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';

/** The links between clients and servers, and between servers. */
export interface Network {
  /** Returns the port at which others reach `target`. That is `spare`, a free port, unless they connect directly. */
  route(target: number, spare: number): Promise<number>;
  /** Runs something with the delay. Everything else has none, so that servers start and fill quickly. */
  delayed<Result>(run: () => Promise<Result>): Promise<Result>;
  close(): Promise<void>;
}

/** Direct connections. A proxy would cost CPU time even without a delay. */
export const loopback: Network = {
  route: async (target) => target,
  delayed: (run) => run(),
  close: async () => undefined,
};

/** Proxies in a thread of their own, so that a busy client does not add to the delay. */
export class DelayedNetwork implements Network {
  readonly #delayMs: number;
  readonly #current = new Float64Array(new SharedArrayBuffer(8));
  readonly #thread = new Worker(new URL('delay-thread.js', import.meta.url), {
    workerData: this.#current,
  });

  /** `delayMs` applies in each direction. */
  constructor(delayMs: number) {
    this.#delayMs = delayMs;
  }

  /** Call it for one port at a time. */
  async route(target: number, spare: number): Promise<number> {
    this.#thread.postMessage({ port: spare, target });
    await once(this.#thread, 'message');
    return spare;
  }

  async delayed<Result>(run: () => Promise<Result>): Promise<Result> {
    this.#current[0] = this.#delayMs;
    try {
      return await run();
    } finally {
      this.#current[0] = 0;
    }
  }

  async close(): Promise<void> {
    await this.#thread.terminate();
  }
}
