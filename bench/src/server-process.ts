import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { Numbered, ProbeAnswers, ProbeRequest } from './probe/messages.ts';

const here = dirname(fileURLToPath(import.meta.url));
const command = join(here, '../../../server/bin/tuplet.js');
const preload = join(here, 'probe/preload.js');

/** Options for starting a server. */
export interface ServerProcessOptions {
  /** The data folder. Default: a new one. */
  readonly data?: string;
  /** Where it listens, and where clients reach it. Default: a free port. */
  readonly addresses?: { readonly listen: string; readonly advertise: string };
  /** More arguments for `tuplet serve`. */
  readonly arguments?: readonly string[];
  /** Whether the server runs with the probe, so that `ask` works. */
  readonly probe?: boolean;
}

/** The resident memory of a process. */
export function residentBytes(pid: number): number {
  return Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1_024;
}

/** `tuplet serve` as users run it, on a free loopback port. */
export class MeasuredServer {
  readonly #process: ChildProcess;
  readonly folder: string;
  readonly address: string;
  #asked = 0;

  private constructor(child: ChildProcess, folder: string, address: string) {
    this.#process = child;
    this.folder = folder;
    this.address = address;
  }

  /** Starts a server, and resolves when it serves. A new data folder is created in `parent`. */
  static async start(parent: string, options: ServerProcessOptions = {}): Promise<MeasuredServer> {
    const folder = options.data ?? mkdtempSync(join(parent, 'tuplet-'));
    const { listen = '127.0.0.1:0', advertise } = options.addresses ?? {};
    const args = ['serve', '--listen', listen, '--data', folder, '--log-level', 'warn'];
    if (advertise !== undefined) args.push('--advertise', advertise);
    const node = options.probe === true ? ['--import', preload] : [];
    const child = spawn(
      process.execPath,
      [...node, command, ...args, ...(options.arguments ?? [])],
      { stdio: ['ignore', 'pipe', 'inherit', ...(node.length > 0 ? (['ipc'] as const) : [])] },
    );
    const { stdout } = child;
    if (stdout === null) throw new Error('the output is piped');
    const address = await new Promise<string>((resolve, reject) => {
      child.once('exit', () => reject(new Error('the server did not start')));
      createInterface({ input: stdout }).on('line', (line) => {
        const found = /serving at (\S+),/.exec(line)?.[1];
        if (found !== undefined) resolve(found);
      });
    });
    return new MeasuredServer(child, folder, advertise ?? address);
  }

  get pid(): number {
    return this.#process.pid ?? 0;
  }

  /** Sends a request to the probe. Rejects if the server ends. */
  ask<Kind extends ProbeRequest['kind']>(kind: Kind): Promise<ProbeAnswers[Kind]> {
    this.#asked += 1;
    const number = this.#asked;
    return new Promise((resolve, reject) => {
      const done = (): void => {
        this.#process.off('message', heard);
        this.#process.off('exit', ended);
      };
      const heard = (message: unknown): void => {
        const answer = message as Numbered<ProbeAnswers[Kind]>;
        if (answer.number !== number) return;
        done();
        resolve(answer.body);
      };
      const ended = (): void => {
        done();
        reject(new Error('the server ended'));
      };
      this.#process.on('message', heard);
      this.#process.on('exit', ended);
      this.#process.send({ number, body: { kind } });
    });
  }

  /** Kills the process with SIGKILL and keeps its folder. */
  async kill(): Promise<void> {
    await this.#end('SIGKILL');
  }

  /** Stops the process with SIGTERM and removes its folder. */
  async close(): Promise<void> {
    await this.#end('SIGTERM');
    rmSync(this.folder, { recursive: true, force: true });
  }

  async #end(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    if (this.#process.exitCode !== null || this.#process.signalCode !== null) return;
    const exited = new Promise((resolve) => this.#process.once('exit', resolve));
    this.#process.kill(signal);
    await exited;
  }
}
