/** Runs the command of `tuplet work` for one tuple. */
import { type ChildProcess, spawn } from 'node:child_process';
import { stripVTControlCharacters } from 'node:util';
import { signalGroup } from './child-processes.ts';
import { forward } from './terminal.ts';

/** A command that is still running this many ms after SIGTERM gets SIGKILL. */
const killMs = 5_000;
/** How many bytes of the error output are kept, to find its last line. */
const tailBytesMax = 4_096;
/**
 * Maximum length of that line in a failure reason, in characters. The server keeps 500 characters
 * of a reason.
 */
const lineLengthMax = 400;

export interface CommandOptions {
  /** The program and its arguments. */
  readonly command: readonly string[];
  /** The line that the command reads from its standard input. */
  readonly input: string;
  /** Variables in addition to those of this process. */
  readonly environment: Readonly<Record<string, string>>;
  /** Receives the standard output. If undefined, the command shares the output of this process. */
  readonly onOutput: ((chunk: Buffer) => void) | undefined;
  /** Stops the command and all processes that it has started. */
  readonly signal: AbortSignal;
}

export interface CommandEnd {
  /** Null if a signal ended the command. */
  readonly code: number | null;
  /** The exit code or the signal, and the last line of the error output. */
  readonly reason: string;
}

/** Thrown if the command cannot be started. */
export class SpawnError extends Error {
  constructor(program: string, cause: NodeJS.ErrnoException) {
    super(`cannot run ${program}: ${startFixes.get(cause.code) ?? cause.message}`, { cause });
  }
}

const startFixes: ReadonlyMap<string | undefined, string> = new Map([
  ['ENOENT', 'not found; check its path, and the interpreter in its first line'],
  ['EACCES', 'permission denied; is it executable?'],
]);

/**
 * Runs a command and waits until its outputs are closed. Rejects with SpawnError if it cannot be
 * started.
 */
export async function runCommand(options: CommandOptions): Promise<CommandEnd> {
  const [program = '', ...args] = options.command;
  try {
    return await runProgram(program, args, options);
  } catch (error) {
    throw new SpawnError(program, error as NodeJS.ErrnoException);
  }
}

function runProgram(
  program: string,
  args: readonly string[],
  { input, environment, onOutput, signal }: CommandOptions,
): Promise<CommandEnd> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, {
      env: { ...process.env, ...environment },
      stdio: ['pipe', onOutput === undefined ? 'inherit' : 'pipe', 'pipe'],
      // With its own process group, the command does not receive Ctrl-C, and signals reach all its
      // processes.
      detached: true,
    });
    if (onOutput !== undefined) child.stdout?.on('data', onOutput);
    let tail: Buffer = Buffer.alloc(0);
    child.stderr?.on('data', (chunk: Buffer) => {
      forward(chunk);
      tail = Buffer.concat([tail, chunk]).subarray(-tailBytesMax);
    });
    // Ignore the error if the command ends without reading its input.
    child.stdin?.on('error', () => undefined);
    child.stdin?.end(`${input}\n`);
    child.once('error', reject);
    child.once('spawn', () => endOnAbort(child, signal));
    child.once('close', (code, endedBy) => {
      const how = endedBy === null ? `exit code ${code}` : `ended by ${endedBy}`;
      const line = lastLine(tail.toString());
      resolve({ code, reason: line === '' ? how : `${how}: ${line}` });
    });
  });
}

function endOnAbort(child: ChildProcess, signal: AbortSignal): void {
  let timer: NodeJS.Timeout | undefined;
  const onAbort = (): void => {
    signalGroup(child.pid, 'SIGTERM');
    timer = setTimeout(() => signalGroup(child.pid, 'SIGKILL'), killMs);
  };
  if (signal.aborted) onAbort();
  else signal.addEventListener('abort', onAbort);
  child.once('close', () => {
    clearTimeout(timer);
    signal.removeEventListener('abort', onAbort);
  });
}

function lastLine(text: string): string {
  const lines = stripVTControlCharacters(text)
    .trimEnd()
    .split(/[\r\n]+/);
  const line = lines.at(-1)?.trim() ?? '';
  return line.length > lineLengthMax ? `${line.slice(0, lineLengthMax)}…` : line;
}
