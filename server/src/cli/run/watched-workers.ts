/** Measures the load of the workers that units start, and stops them without harm to a job. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Client, Worker, WorkerStatus } from '@tuplet/client';
import type { Load, WorkerInfo } from './messages.ts';

/** Pause between two checks whether the last results are stored, in ms. */
const settleCheckMs = 100;
/**
 * Checks with a connection. The server may reject for good to end a claim, if a right is missing.
 */
const settleChecksMax = 100;

/** All workers of this process. */
export class WatchedWorkers {
  /** With their status at the last report. */
  readonly #all = new Map<Worker, WorkerStatus>();
  #reportedMs = performance.now();

  add(worker: Worker): void {
    this.#all.set(worker, worker.status());
  }

  get info(): readonly WorkerInfo[] {
    return Array.from(this.#all.values(), ({ space, template, options }) => {
      const { concurrency = 1, batch = 1, stallTimeoutMs = 0 } = options;
      return {
        space,
        template: Buffer.from(template).toString('base64'),
        slots: concurrency * batch,
        // JSON has no Infinity.
        stallMs: Math.min(stallTimeoutMs, Number.MAX_SAFE_INTEGER),
      };
    });
  }

  /** Returns the work since the last call. The load is that of the busiest worker. */
  takeLoad(): Load {
    const nowMs = performance.now();
    const periodMs = Math.max(1, nowMs - this.#reportedMs);
    this.#reportedMs = nowMs;
    let load = 0;
    const done: number[] = [];
    for (const [worker, before] of this.#all) {
      const now = worker.status();
      const { concurrency = 1 } = now.options;
      load = Math.max(load, (now.busyMs - before.busyMs) / periodMs / concurrency);
      done.push(now.handled - before.handled);
      this.#all.set(worker, now);
    }
    return { load: Math.min(1, load), done };
  }

  /** Takes no more jobs. Resolves when the handlers have finished and the client can be closed. */
  async finish(client: Client): Promise<void> {
    const workers = [...this.#all.keys()];
    await Promise.all(workers.map((worker) => worker.close()));
    // `close` does not outlast an outage. Closing the client then would count as a crash.
    let checks = 0;
    while (checks < settleChecksMax && workers.some((worker) => worker.status().jobs > 0)) {
      await pause(settleCheckMs);
      if (client.status().state !== 'connecting') checks += 1;
    }
  }

  /** Returns the jobs of running handlers to the space. This does not count as a failure. */
  async abandon(): Promise<void> {
    await Promise.all(Array.from(this.#all.keys(), (worker) => worker.abandon()));
  }
}
