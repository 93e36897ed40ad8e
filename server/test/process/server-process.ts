import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { freePorts } from '../cluster/free-ports.ts';
import { tupletCommand } from './command.ts';

export interface ServerProcessOptions {
  /** The data folder; default: a temporary one, which `dispose` removes. */
  readonly folder?: string;
  /** Additional arguments of `tuplet serve`. */
  readonly arguments?: readonly string[];
  /** Additional arguments for the first start only. */
  readonly firstArguments?: readonly string[];
  /** Environment variables, in addition to those of this process. */
  readonly environment?: Readonly<Record<string, string>>;
  /** How long a start may take, in milliseconds. */
  readonly startMs?: number;
  /** Receives the server's error output in all its lives. */
  readonly log?: (text: string) => void;
  /**
   * Replaces the product's command with a script that takes the same arguments, and messages from
   * `send`.
   */
  readonly script?: string;
}

/** A real server in its own process, on loopback; it keeps its port and data across restarts. */
export class ServerProcess {
  readonly folder: string;
  readonly #options: ServerProcessOptions;
  readonly #temporary: boolean;
  /** The next starts use this script instead of that of the options. */
  script: string | undefined;
  #address = '';
  #process: ChildProcess | undefined;
  #starts = 0;
  /** Resolves when the last process and its children, which share its output, have exited. */
  #allExited: Promise<unknown> = Promise.resolve();

  private constructor(options: ServerProcessOptions) {
    this.#options = options;
    this.script = options.script;
    this.#temporary = options.folder === undefined;
    this.folder = options.folder ?? mkdtempSync(join(tmpdir(), 'tuplet-'));
  }

  /** Starts a server; resolves when it serves. */
  static async start(options: ServerProcessOptions = {}): Promise<ServerProcess> {
    const server = new ServerProcess(options);
    // Not a port chosen by the system: while the server is down, another test's connection could
    // get it.
    const [port] = await freePorts(1);
    server.#address = `127.0.0.1:${port}`;
    try {
      await server.restart();
    } catch (error) {
      // Only this function can end the process now.
      await server.dispose();
      throw error;
    }
    return server;
  }

  /** Host and port. */
  get address(): string {
    return this.#address;
  }

  /** The process id while it runs. */
  get pid(): number {
    const pid = this.#process?.pid;
    if (pid === undefined) throw new Error('the server does not run');
    return pid;
  }

  /** Starts the server again on the same port and data; resolves when it serves. */
  async restart(): Promise<void> {
    const { arguments: more = [], firstArguments = [] } = this.#options;
    const args = ['serve', '--listen', this.#address, '--data', this.folder, ...more];
    if (this.#starts === 0) args.push(...firstArguments);
    this.#starts += 1;
    const { environment } = this.#options;
    const { script } = this;
    const child = spawn(process.execPath, [script ?? tupletCommand, ...args], {
      env: { ...process.env, ...environment },
      stdio: ['ignore', 'pipe', 'pipe', ...(script === undefined ? [] : (['ipc'] as const))],
    });
    this.#process = child;
    this.#allExited = new Promise((resolve) => child.once('close', resolve));
    const { log } = this.#options;
    if (log !== undefined) child.stderr?.on('data', (chunk: Buffer) => log(chunk.toString()));
    this.#address = await served(child, this.#options.startMs ?? 120_000);
  }

  /** SIGKILL. Resolves when the process is gone. */
  kill(): Promise<number | null> {
    return this.#end('SIGKILL');
  }

  /** SIGTERM: stops cleanly. Resolves with the exit code. */
  stop(): Promise<number | null> {
    return this.#end('SIGTERM');
  }

  /** Returns whether the process runs and so got the signal. */
  signal(signal: 'SIGSTOP' | 'SIGCONT'): boolean {
    return this.#process?.kill(signal) === true;
  }

  /** Sends a message to a script of `script`, if it runs. */
  send(message: object): void {
    if (this.#process?.connected === true) this.#process.send(message, () => undefined);
  }

  /** Resolves with the exit code once the process has ended by itself. */
  ended(): Promise<number | null> {
    const child = this.#process;
    if (child === undefined) throw new Error('the server does not run');
    if (child.exitCode !== null) return Promise.resolve(child.exitCode);
    return new Promise((resolve) => child.once('exit', (code) => resolve(code)));
  }

  /** Resolves once the running process has exited, and `log` has got all its output. */
  closed(): Promise<{ code: number | null; signal: string | null }> {
    const child = this.#process;
    if (child === undefined) throw new Error('the server does not run');
    return new Promise((resolve) =>
      child.once('close', (code, signal) => resolve({ code, signal })),
    );
  }

  /** Kills the server and removes its temporary folder. */
  async dispose(): Promise<void> {
    if (this.#process !== undefined) await this.kill();
    // The children of `--processes` outlive it for a moment, and may still write to the folder.
    await this.#allExited;
    if (this.#temporary) rmSync(this.folder, { recursive: true, force: true });
  }

  #end(signal: 'SIGKILL' | 'SIGTERM'): Promise<number | null> {
    const child = this.#process;
    this.#process = undefined;
    if (child === undefined) throw new Error('the server does not run');
    // A stopped process must continue before it can end.
    child.kill('SIGCONT');
    if (child.exitCode !== null || child.signalCode !== null)
      return Promise.resolve(child.exitCode);
    return new Promise((resolve) => {
      child.once('exit', (code) => resolve(code));
      child.kill(signal);
    });
  }
}

/** The address in the line that reports that the server serves. */
function served(child: ChildProcess, startMs: number): Promise<string> {
  const { stdout, stderr } = child;
  if (stdout === null || stderr === null) throw new Error('the output is piped');
  let said = '';
  stderr.on('data', (chunk: Buffer) => {
    said = (said + chunk.toString()).slice(-4000);
  });
  return new Promise((resolve, reject) => {
    const fail = (why: string): void =>
      reject(new Error(`the server did not start: ${why}\n${said}`));
    const timer = setTimeout(() => fail(`nothing within ${startMs} ms`), startMs);
    child.once('exit', (code, signal) => {
      clearTimeout(timer);
      fail(`exit ${code ?? signal}`);
    });
    const lines = createInterface({ input: stdout });
    lines.on('line', (line) => {
      said = `${said}${line}\n`.slice(-4000);
      const address = /serving .*?(\d+\.\d+\.\d+\.\d+:\d+)/.exec(line)?.[1];
      if (address === undefined) return;
      clearTimeout(timer);
      resolve(address);
    });
  });
}
