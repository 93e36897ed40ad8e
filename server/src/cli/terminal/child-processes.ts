/**
 * Starts, watches and stops the child processes of `tuplet run`, `tuplet serve --processes` and
 * `tuplet cluster up`. These commands only decide which processes must run.
 */
import { type ChildProcess, fork, type Serializable } from 'node:child_process';
import { createInterface } from 'node:readline';

/** How a process has ended. */
export interface Exit {
  /** Undefined if a signal has ended the process, or if it could not start. */
  readonly code: number | undefined;
  readonly signal: NodeJS.Signals | undefined;
  /** `exit code 1`, `SIGKILL`, or why the process could not start. */
  readonly reason: string;
}

export interface SubprocessOptions<Message> {
  readonly onMessage?: (message: Message) => void;
  /** Receives each line of output. Without it, the process shares the output of this one. */
  readonly onLine?: (line: string, stream: 'stdout' | 'stderr') => void;
  /** `advanced` keeps values that JSON loses, such as Infinity. */
  readonly serialization?: 'advanced';
}

/** A child process that runs `tuplet` with other arguments. */
export class Subprocess<Sent extends Serializable = never, Received = never> {
  /** Resolves after the last message and the last output of the process. Never rejects. */
  readonly ended: Promise<Exit>;
  #child: ChildProcess | undefined;

  constructor(args: readonly string[], options: SubprocessOptions<Received>) {
    this.ended = this.#run(args, options).catch(({ message }: Error) => ({
      code: undefined,
      signal: undefined,
      reason: message,
    }));
  }

  /** Undefined if the system could not start the process. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  send(message: Sent): void {
    // If this fails, the process has ended, which `ended` reports.
    if (this.#child?.connected) this.#child.send(message, () => undefined);
  }

  /** Sends SIGTERM, and kills the process if it still runs after `graceMs`. */
  stop(graceMs: number): void {
    this.#child?.kill('SIGTERM');
    this.killAfter(graceMs);
  }

  killAfter(ms: number): void {
    setTimeout(() => this.#child?.kill('SIGKILL'), ms).unref();
  }

  #run(args: readonly string[], options: SubprocessOptions<Received>): Promise<Exit> {
    const { onMessage, onLine, serialization = 'json' } = options;
    const output = onLine === undefined ? 'inherit' : 'pipe';
    return new Promise((resolve, reject) => {
      const child = fork(process.argv[1] ?? '', args, {
        stdio: ['ignore', output, output, 'ipc'],
        serialization,
        // In a process group of its own, it does not get Ctrl-C. Its parent decides when it stops.
        detached: process.platform !== 'win32',
      });
      this.#child = child;
      child.on('message', (message) => onMessage?.(message as Received));
      for (const stream of ['stdout', 'stderr'] as const) {
        const input = child[stream];
        if (input) createInterface({ input }).on('line', (line) => onLine?.(line, stream));
      }
      child.on('error', (error) => child.pid === undefined && reject(error));
      // Programs that it has started must not continue jobs that other processes now get.
      child.once('exit', () => signalGroup(child.pid, 'SIGKILL'));
      child.once('close', (code, signal) => {
        const reason = signal ?? `exit code ${code}`;
        resolve({ code: code ?? undefined, signal: signal ?? undefined, reason });
      });
    });
  }
}

/** Sends a signal to all processes of the group that `pid` leads. */
export function signalGroup(pid: number | undefined, signal: NodeJS.Signals): void {
  try {
    if (pid !== undefined) process.kill(-pid, signal);
  } catch {
    // The group is empty, or this is Windows, which has no groups.
  }
}

/** In a Subprocess: calls `run` when the parent has ended, also if it was killed. */
export function whenOrphaned(run: () => void): void {
  // `connected` is undefined in a process that was started in another way.
  if (process.connected === false) run();
  else process.once('disconnect', run);
}

/** A process that has lived this long was healthy, in ms. */
const healthyMs = 60_000;

/** The pause before a restart. It doubles with each failure in a row. */
export class RestartBackoff {
  readonly #minMs: number;
  readonly #maxMs: number;
  #failures = 0;

  constructor(minMs: number, maxMs: number) {
    this.#minMs = minMs;
    this.#maxMs = maxMs;
  }

  /** Counts the failure of a process that has lived for `livedMs`. Returns the pause in ms. */
  failed(livedMs: number): number {
    if (livedMs >= healthyMs) this.reset();
    this.#failures += 1;
    return Math.min(this.#maxMs, this.#minMs * 2 ** (this.#failures - 1));
  }

  /** Makes the next pause the shortest one. */
  reset(): void {
    this.#failures = 0;
  }
}
