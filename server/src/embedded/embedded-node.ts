/** Runs the node of a folder in a thread of this process, unless another process does (decision 0026). */
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { type Client, type ConnectOptions, TupletError } from '@tuplet/client';
import { isServed } from '../node/system/folder-socket.ts';
import type { ThreadInput, ThreadReport } from './node-thread.ts';

/** How often a process checks that its folder is served, in ms. */
const pollMs = 100;
/** Pause after a failed start, in ms. Each attempt needs a second of CPU, and locks the folder. */
const retryMs = 5_000;

interface RunningThread {
  readonly worker: Worker;
  readonly exit: Promise<unknown>;
}

export class EmbeddedNode {
  readonly #input: ThreadInput;
  readonly #closing = new AbortController();
  #thread: RunningThread | undefined;
  /** Gets the reason if the node stops by itself, or cannot start again. */
  #onFailure: (reason: string) => void = () => undefined;

  constructor(input: ThreadInput) {
    this.#input = input;
  }

  /** Resolves when this process or another one serves the folder. Rejects with CONNECTION_LOST. */
  async ensure(): Promise<void> {
    if (this.#thread !== undefined || (await isServed(this.#input.folder))) return;
    if (this.#closing.signal.aborted) return;
    const { worker, exit } = this.#startThread();
    const report = await once(worker, 'message').then(
      ([first]) => first as ThreadReport,
      (error: Error): ThreadReport => ({ kind: 'failed', reason: this.#reasonOf(error) }),
    );
    if (report.kind !== 'serving') await exit;
    if (report.kind === 'failed') throw unavailable(report.reason);
    worker.on('message', (later: ThreadReport) => {
      if (later.kind === 'failed') this.#onFailure(later.reason);
    });
    worker.on('error', (error) => this.#onFailure(this.#reasonOf(error)));
    // Not earlier: Node.js 24 can abort if a process ends while a thread loads modules (nodejs/node#63323).
    if (!this.#closing.signal.aborted) worker.unref();
  }

  /** Takes over whenever the client has lost its node, until one of them is closed. */
  standBy(client: Client, onStatus: ConnectOptions['onStatus']): void {
    let lastReason: string | undefined;
    this.#onFailure = (reason) => {
      if (reason === lastReason) return;
      lastReason = reason;
      if (onStatus === undefined) process.emitWarning(reason, 'TupletWarning');
      else onStatus({ state: 'connecting', address: client.status().address, reason });
    };
    void this.#watch(client);
  }

  async #watch(client: Client): Promise<void> {
    const { signal } = this.#closing;
    for (let pauseMs = pollMs; !signal.aborted; ) {
      await pause(pauseMs, undefined, { ref: false });
      pauseMs = pollMs;
      const { state } = client.status();
      // A client that is closing can still need the node.
      if (state === 'closed') return;
      if (state === 'connected') continue;
      await this.ensure().catch((error: Error) => {
        pauseMs = retryMs;
        this.#onFailure(error.message);
      });
    }
  }

  /** Stops the node if it runs here, and resolves when the folder is free. */
  async close(): Promise<void> {
    this.#closing.abort();
    const { worker, exit } = this.#thread ?? {};
    worker?.ref();
    worker?.postMessage('close');
    await exit;
  }

  #startThread(): RunningThread {
    const options = {
      name: 'tuplet-node',
      workerData: this.#input,
      // Do not load modules that the program preloads, such as instrumentation.
      execArgv: [],
      // Otherwise, grpc-js prints headers that it cannot read.
      env: { ...process.env, GRPC_VERBOSITY: 'NONE', NODE_OPTIONS: '' },
    };
    // Bundlers recognize this expression. A CommonJS bundle has no import.meta.url.
    const worker =
      import.meta.url === undefined
        ? new Worker(`${__dirname}/node-thread.js`, options)
        : new Worker(new URL('./node-thread.js', import.meta.url), options);
    const exit = new Promise((resolve) => worker.once('exit', resolve)).then(() => {
      this.#thread = undefined;
    });
    this.#thread = { worker, exit };
    return this.#thread;
  }

  #reasonOf({ message }: Error): string {
    return `the node of ${this.#input.folder} has stopped: ${message}`;
  }
}

function unavailable(message: string): TupletError {
  const kind = { reason: 'CONNECTION_LOST', code: 'UNAVAILABLE' } as const;
  return new TupletError({ ...kind, definite: true, retryable: false, message });
}
