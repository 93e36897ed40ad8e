/** What clients have seen of one tag, and its check by Porcupine, a linearizability checker that is not ours. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { repositoryRoot } from '../repository.ts';

const execute = promisify(execFile);
const checker = join(repositoryRoot, 'build/linearizability-checker');

/** The keys of each tag. The checker has room for three. */
export const keys = [0, 1, 2] as const;
/** The value of a key without a tuple. All other values are written only once. */
export const absent = 0;

/** Values by key. */
export type Values = Readonly<Record<number, number>>;

/** What an operation has done, at one instant. */
export interface Effect {
  /** The keys had these values. */
  readonly saw?: Values;
  /** The keys did not have these values. */
  readonly sawOther?: Values;
  readonly wrote?: Values;
}

export interface Operation extends Effect {
  readonly calledNs: number;
  /** Absent if the operation can take effect at any later time. */
  readonly returnedNs?: number;
  /** Whether it may also have had no effect. */
  readonly isUnknown?: boolean;
}

/** Go downloads Porcupine, and compares it with the hash in `go.sum`. */
export async function buildChecker(): Promise<void> {
  const cwd = join(repositoryRoot, 'server/test/linearizable/checker');
  await execute('go', ['build', '-buildvcs=false', '-o', checker], { cwd });
}

/** Resolves with `Ok`, `Illegal`, or `Unknown` if the search takes too long. */
export async function check(operations: readonly Operation[]): Promise<string> {
  const running = execute(checker);
  running.child.stdin?.end(JSON.stringify(operations));
  return (await running).stdout;
}
