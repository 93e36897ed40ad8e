/** What clients have seen of a whole store, and its check by Porcupine, a linearizability checker that is not ours. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { repositoryRoot } from '../repository.ts';

const execute = promisify(execFile);
const checker = join(repositoryRoot, 'build/linearizability-checker');

/** The value of a record that does not exist. */
export const absent = 0;

/** Values by the number of their record, which is below 32. */
export type Values = Record<number, number>;

/** Records had these `values`, or `others` than these, or so many of them existed. */
export type Fact =
  | { readonly values: Values }
  | { readonly others: Values }
  | { readonly counted: readonly number[]; readonly count: number };

/** What an operation has seen, and then done, at one instant. */
export interface Effect {
  readonly saw?: readonly Fact[];
  readonly wrote?: Values;
  readonly added?: Values;
}

export interface Operation extends Effect {
  readonly calledNs: number;
  /** Absent if the outcome is unknown: the operation can take effect at any later time, or never. */
  readonly returnedNs?: number;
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
