import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { resolve as resolvePath } from 'node:path';
import { repositoryRoot } from '../repository.ts';

/** The `tuplet` program of the checkout. */
export const tupletCommand: string = resolvePath(repositoryRoot, 'server/bin/tuplet.js');

/** The result of a run of `tuplet`. */
export interface Ended {
  readonly code: number | null;
  readonly out: string;
  /** Lines of the error output. */
  readonly said: readonly string[];
}

/** A run of `tuplet`. */
export interface Running {
  readonly child: ChildProcess;
  readonly ended: Promise<Ended>;
  /** Resolves with all output lines once there are this many. */
  lines(count: number): Promise<readonly string[]>;
}

/** Starts `tuplet` with these arguments. */
export function startCommand(args: readonly string[], options: SpawnOptions = {}): Running {
  const child = spawn(process.execPath, [tupletCommand, ...args], {
    stdio: ['ignore', 'pipe', 'pipe'],
    ...options,
  });
  let out = '';
  let err = '';
  const written: (() => void)[] = [];
  child.stdout?.on('data', (chunk: Buffer) => {
    out += chunk.toString();
    for (const poll of written) poll();
  });
  child.stderr?.on('data', (chunk: Buffer) => {
    err += chunk.toString();
  });
  const ended = new Promise<Ended>((resolve, reject) => {
    child.on('error', reject);
    child.on('close', (code) => {
      // On a busy machine, a command may need more than a second to connect.
      const said = linesOf(err).filter((line) => !line.startsWith('tuplet: still connecting'));
      resolve({ code, out, said });
    });
  });
  const lines = (count: number): Promise<readonly string[]> =>
    new Promise((resolve) => {
      const poll = (): void => {
        if (linesOf(out).length >= count) resolve(linesOf(out));
      };
      written.push(poll);
      poll();
    });
  return { child, ended, lines };
}

/** Runs `tuplet` until it ends by itself. */
export function runCommand(args: readonly string[], options: SpawnOptions = {}): Promise<Ended> {
  return startCommand(args, options).ended;
}

/** The complete lines that are not empty. */
function linesOf(text: string): readonly string[] {
  return text
    .slice(0, text.lastIndexOf('\n') + 1)
    .split('\n')
    .filter((line) => line !== '');
}
