/** Runs the node of a folder in a thread of this process, unless another process does (decision 0026). */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { type Client, TupletError } from '@tuplet/client';
import { setProgram } from '@tuplet/client/internal';
import { isServed, socketOwner } from '../node/system/folder-socket.ts';
import { installedRequire } from '../node/system/installation.ts';
import { replaced } from '../node/system/pinned-folder.ts';
import { ProgramLock } from '../node/system/program-locks.ts';
import type { ThreadInput, ThreadReport } from './node-thread.ts';

/** How often a process checks that its folder is served, in ms. */
const pollMs = 100;
/** Pause after a failure, in ms. Each start needs a second of CPU, and locks the folder. */
const retryMs = 5_000;

interface RunningThread {
  readonly worker: Worker;
  /** Its first message, or why it has ended without one. */
  readonly started: Promise<ThreadReport>;
  readonly exit: Promise<unknown>;
}

export class EmbeddedNode {
  readonly #input: ThreadInput;
  readonly #onStopped: (reason: string) => void;
  #isClosed = false;
  #client: Client | undefined;
  #lock: ProgramLock | undefined;
  #thread: RunningThread | undefined;
  #failure: { readonly reason: string; readonly atMs: number } | undefined;

  /** `onStopped` gets the reason if the node stops by itself, or cannot start again. */
  constructor(input: ThreadInput, onStopped: (reason: string) => void) {
    this.#input = input;
    this.#onStopped = onStopped;
  }

  /** Resolves when this process or another one serves the folder. Rejects with CONNECTION_LOST. */
  async ensure(): Promise<void> {
    const { folder } = this.#input;
    if (this.#thread !== undefined) return;
    const [owner, user] = [await socketOwner(folder), process.geteuid?.()];
    const isOwn = owner === undefined || owner === user;
    // Root can connect, but its node would leave files that the owner cannot read.
    if ((isOwn || user === 0) && (await isServed(folder))) return;
    if (!isOwn)
      throw unavailable(
        `data folder ${folder} belongs to user ${owner}; run the program as that user`,
      );
    // An empty folder would lack the program's definitions, such as its unique keys.
    if (
      this.#client !== undefined &&
      !['log', 'node.json'].some((name) => existsSync(join(folder, name)))
    )
      throw unavailable(
        `data folder ${folder} no longer exists, or is empty; put it back, or close the space and open it again`,
      );
    if (this.#isClosed) return;
    const { worker, started, exit } = this.#startThread();
    const report = await started;
    if (report.kind !== 'serving') await exit;
    if (report.kind === 'failed') throw unavailable(report.reason);
    // Not earlier: Node.js can abort if a process ends while a thread loads modules (nodejs/node#63323).
    if (!this.#isClosed) worker.unref();
  }

  /** Takes over whenever the program has no connection, until `close`. */
  async standBy(isConnected: () => boolean): Promise<void> {
    while (!this.#isClosed) {
      await pause(pollMs, undefined, { ref: false });
      this.#keepLock();
      const isPausing = this.#failure && performance.now() < this.#failure.atMs + retryMs;
      if (isPausing) continue;
      if (isConnected()) this.#failure = undefined;
      else await this.ensure().catch((error: Error) => this.#failed(error.message));
    }
  }

  /** From now on, the sessions of this client end with the program (semantics 4.34). */
  attach(client: Client): void {
    this.#client = client;
    this.#keepLock();
  }

  #keepLock(): void {
    if (this.#client === undefined || this.#isClosed) return;
    if (this.#lock?.isLost) {
      this.#lock.release();
      this.#lock = undefined;
      setProgram(this.#client, undefined);
      // The pause also gives a restore the time to put the next folder in place.
      this.#failed(replaced(this.#input.folder).message);
    }
    if (this.#lock !== undefined) return;
    try {
      this.#lock = new ProgramLock(this.#input.folder);
      setProgram(this.#client, this.#lock);
    } catch {
      // The next poll tries again. Sessions without a lock still have their leases.
    }
  }

  #failed(reason: string): void {
    if (reason !== this.#failure?.reason && !this.#isClosed) this.#onStopped(reason);
    this.#failure = { reason, atMs: performance.now() };
  }

  /** Stops the node if it runs here, and resolves when the folder is free. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#lock?.release();
    this.#lock = undefined;
    const { worker, exit } = this.#thread ?? {};
    worker?.ref();
    worker?.postMessage('close');
    await exit;
  }

  #startThread(): RunningThread {
    // Do not load modules that the program preloads, such as instrumentation. Only Yarn's resolver is needed.
    const preloads = 'pnp' in process.versions ? {} : { NODE_OPTIONS: '' };
    const worker = new Worker(threadFile(), {
      name: 'tuplet-node',
      workerData: this.#input,
      execArgv: [],
      // Otherwise, grpc-js prints headers that it cannot read.
      env: { ...process.env, GRPC_VERBOSITY: 'NONE', ...preloads },
    });
    const exit = new Promise((resolve) => worker.once('exit', resolve)).then(() => {
      this.#thread = undefined;
    });
    const started = new Promise<ThreadReport>((resolve) => {
      let hasStarted = false;
      const onReport = (report: ThreadReport): void => {
        if (report.kind === 'warning') process.emitWarning(report.reason, 'TupletWarning');
        else {
          if (hasStarted && report.kind === 'failed') this.#failed(report.reason);
          hasStarted = true;
          resolve(report);
        }
      };
      const stopped = `the node of ${this.#input.folder} has stopped`;
      worker.on('message', onReport);
      worker.on('error', ({ message }) =>
        onReport({ kind: 'failed', reason: `${stopped}: ${message}` }),
      );
      void exit.then(() => resolve({ kind: 'failed', reason: stopped }));
    });
    this.#thread = { worker, started, exit };
    return this.#thread;
  }
}

function threadFile(): string {
  try {
    return installedRequire().resolve('tuplet/node-thread');
  } catch (error) {
    throw unavailable((error as Error).message);
  }
}

function unavailable(message: string): TupletError {
  const kind = { reason: 'CONNECTION_LOST', code: 'UNAVAILABLE' } as const;
  return new TupletError({ ...kind, definite: true, retryable: false, message });
}
