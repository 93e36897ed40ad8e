/** Runs the programs of client/examples against a node in the test's process. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { startNode } from '../src/lifecycle/node.ts';
import { MemoryDisk } from '../src/node/system/memory-disk.ts';
import { startThreeNodes } from './contract/three-nodes.ts';
import { churned } from './layout/churn.ts';
import { repositoryRoot } from './repository.ts';
import { setup } from './setup.ts';

/** A node on real time, because the examples have pauses. */
export interface RealTimeNode {
  /** The address for `connect`. */
  readonly url: string;
  close(): Promise<void>;
}

/** Starts a node on real time. It keeps events for `eventAgeMs`, by default for 10 minutes. */
export async function startRealTimeNode(
  eventAgeMs = 600_000,
  partitions = 1,
): Promise<RealTimeNode> {
  const disk = new MemoryDisk();
  const listen = '127.0.0.1:0';
  const options = { disk, listen, segmentBytes: 8_388_608, eventAgeMs, partitions };
  const isChurning = setup === 'churning';
  const server = await (isChurning ? startThreeNodes(throwLater, options) : startNode(options));
  const { close } = isChurning ? churned(server) : server;
  return { url: `tuplet://${server.address}`, close };
}

/** Fails the whole file, because tests can share a server. */
function throwLater(message: string): void {
  void Promise.reject(new Error(message));
}

/** Milliseconds between two starts. If all examples started at once, each would take too long. */
const startPauseMs = 200;
let lastStart: Promise<unknown> = Promise.resolve();

/** A running example. It is killed when the test ends. */
export class Example {
  /** Its output so far. */
  readonly lines: string[] = [];
  readonly #child;
  readonly #ended: Promise<number | null>;
  #onLine = (): void => {};

  /** Starts an example in TypeScript, such as `lock`. */
  static start(
    t: ExecutionContext,
    server: string,
    name: string,
    ...args: readonly string[]
  ): Promise<Example> {
    const path = `${repositoryRoot}/client/dist/examples/${name}.js`;
    return Example.run(t, [process.execPath, path, ...args], { TUPLET_SERVER: server });
  }

  /** Starts any command. */
  static async run(
    t: ExecutionContext,
    command: readonly string[],
    env: NodeJS.ProcessEnv = {},
  ): Promise<Example> {
    const turn = lastStart;
    lastStart = turn.then(() => pause(startPauseMs));
    await turn;
    return new Example(t, command, env);
  }

  private constructor(
    t: ExecutionContext,
    [file = '', ...args]: readonly string[],
    env: NodeJS.ProcessEnv,
  ) {
    this.#child = spawn(file, args, {
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'inherit'],
      detached: true,
    });
    // End its whole process group. A child that is still starting would keep the output of the test run open.
    t.teardown(() => {
      try {
        if (this.#child.pid !== undefined) process.kill(-this.#child.pid, 'SIGKILL');
      } catch {
        // All its processes have ended.
      }
    });
    createInterface({ input: this.#child.stdout }).on('line', (line) => {
      this.lines.push(line);
      this.#onLine();
    });
    this.#ended = new Promise((resolve) => this.#child.on('close', resolve));
  }

  /** Resolves when the example has printed this many matching lines. */
  printed(pattern: RegExp, count = 1): Promise<void> {
    return new Promise((resolve) => {
      this.#onLine = () => {
        if (this.lines.filter((line) => pattern.test(line)).length >= count) resolve();
      };
      this.#onLine();
    });
  }

  /** Sends a signal that does not end the example. */
  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#child.kill(signal);
  }

  /** Resolves to the exit code when the example has ended, after a signal if one is given. */
  end(signal?: 'SIGINT' | 'SIGKILL'): Promise<number | null> {
    if (signal !== undefined) this.#child.kill(signal);
    return this.#ended;
  }
}
