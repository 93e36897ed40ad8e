/** Finds the workers that units start, measures their load, and stops them without harm to a job. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Claim, Client, Space, Template, Worker } from '@tuplet/client';
import type { Load, WorkerInfo } from './messages.ts';

/** A handler of any kind. */
type Run = (...args: unknown[]) => unknown;

/** `Space.worker`, without the types that depend on the template. */
type StartWorker = (
  this: Space,
  template: Template,
  handler: Run,
  options?: Partial<
    Record<'concurrency' | 'batch' | 'stallTimeoutMs', number> & Record<'onDead', Run>
  >,
) => Worker;

/** A started worker. */
interface Watched {
  readonly worker: Worker;
  readonly info: WorkerInfo;
  readonly concurrency: number;
  running: number;
  /** The time of all handlers together since the last report, up to `countedMs`. */
  busyMs: number;
  countedMs: number;
  /** Number of jobs whose handlers have ended since the last report. */
  done: number;
}

/** Pause between two checks whether the last results are stored, in ms. */
const settleCheckMs = 100;
/**
 * Checks with a connection. The server may reject for good to end a claim, if a right is missing.
 */
const settleChecksMax = 100;

/** All workers of this process. */
export class WatchedWorkers {
  readonly #client: Client;
  readonly #all: Watched[] = [];
  /** The claims that handlers have got, until some time after they have ended. */
  readonly #claims = new Set<Claim>();
  #reportedMs = performance.now();
  #isStopped: boolean;
  #isAbandoned = false;

  /**
   * Replaces `worker` for all spaces of the client's SDK, so that units use the ordinary call with all
   * its options. With `isStopped`, the SDK checks the arguments, but no worker takes a job.
   */
  constructor(
    client: Client,
    encode: (template: Template) => Uint8Array,
    isStopped: boolean,
    onStarted: (worker: Worker) => void,
  ) {
    this.#client = client;
    this.#isStopped = isStopped;
    const spaces: { worker: StartWorker } = Object.getPrototypeOf(client.space('default'));
    const start = spaces.worker;
    const workers = this;
    spaces.worker = function worker(template, handler, options) {
      const bytes = Buffer.from(encode(template)).toString('base64');
      // The SDK rejects arguments that have a wrong type, so these stay as they are.
      const counted = (run: Run): Run =>
        typeof run === 'function' ? (...args) => workers.#handle(watched, run, args) : run;
      const passed = options?.onDead ? { ...options, onDead: counted(options.onDead) } : options;
      const started = start.call(this, template, counted(handler), passed);
      const { concurrency = 1, batch = 1, stallTimeoutMs = 0 } = options ?? {};
      // JSON has no Infinity.
      const stallMs = Math.min(stallTimeoutMs, Number.MAX_SAFE_INTEGER);
      const watched: Watched = {
        worker: started,
        info: { space: this.name, template: bytes, slots: concurrency * batch, stallMs },
        concurrency,
        running: 0,
        busyMs: 0,
        countedMs: 0,
        done: 0,
      };
      workers.#all.push(watched);
      if (workers.#isStopped) void started.close();
      onStarted(started);
      return started;
    };
  }

  get info(): readonly WorkerInfo[] {
    return this.#all.map(({ info }) => info);
  }

  /** Returns the work since the last call. The load is that of the busiest worker. */
  takeLoad(): Load {
    const nowMs = performance.now();
    const periodMs = Math.max(1, nowMs - this.#reportedMs);
    this.#reportedMs = nowMs;
    let load = 0;
    const done = this.#all.map((watched) => watched.done);
    for (const watched of this.#all) {
      count(watched, 0);
      load = Math.max(load, watched.busyMs / periodMs / watched.concurrency);
      watched.busyMs = 0;
      watched.done = 0;
    }
    this.#forgetEnded();
    return { load: Math.min(1, load), done };
  }

  /** Takes no more jobs. Resolves when the handlers have finished and the client can be closed. */
  async finish(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#all.map(({ worker }) => worker.close()));
    // `close` does not outlast an outage. Closing the client then would count as a crash.
    this.#forgetEnded();
    for (let checks = 0; this.#claims.size > 0 && checks < settleChecksMax; this.#forgetEnded()) {
      await pause(settleCheckMs);
      if (this.#isConnected) checks += 1;
    }
  }

  /** Returns the jobs of running handlers to the space. This does not count as a failure. */
  async abandon(): Promise<void> {
    this.#isStopped = true;
    this.#isAbandoned = true;
    for (const { worker } of this.#all) void worker.close();
    const open = [...this.#claims].filter((claim) => !claim.isSettled);
    await Promise.allSettled(open.map((claim) => claim.release()));
  }

  async #handle(watched: Watched, handler: Run, args: readonly unknown[]): Promise<unknown> {
    // The handler of a batch has a list of claims.
    const claims = args.flat().filter(isClaim);
    for (const claim of claims) {
      this.#claims.add(claim);
      claim.sleep = uncounted(watched, claim.sleep.bind(claim));
      claim.waitFor = uncounted(watched, claim.waitFor.bind(claim));
    }
    count(watched, 1);
    try {
      return await handler(...args);
    } catch (error) {
      // The calls of the handler fail when the client closes. The job has not failed.
      if (this.#isAbandoned) return await new Promise(() => undefined);
      throw error;
    } finally {
      count(watched, -1);
      watched.done += claims.length;
    }
  }

  get #isConnected(): boolean {
    return this.#client.status().state !== 'connecting';
  }

  #forgetEnded(): void {
    // A claim is also settled while its results are on their way.
    const isConnected = this.#isConnected;
    for (const claim of this.#claims)
      if (claim.isLost || (claim.isSettled && isConnected)) this.#claims.delete(claim);
  }
}

/** Adds the time since the last change, and changes the number of running handlers. */
function count(watched: Watched, change: number): void {
  const nowMs = performance.now();
  watched.busyMs += watched.running * (nowMs - watched.countedMs);
  watched.countedMs = nowMs;
  watched.running += change;
}

/** Returns a wait of a claim whose handler does not count as running meanwhile. It may never continue. */
function uncounted<Wait extends (...args: never[]) => Promise<unknown>>(
  watched: Watched,
  wait: Wait,
): Wait {
  return ((...args) => {
    count(watched, -1);
    return wait(...args).finally(() => count(watched, 1));
  }) as Wait;
}

function isClaim(value: unknown): value is Claim {
  return typeof (value as Partial<Claim> | undefined)?.release === 'function';
}
