/** Waits while too many files are open. */
import { closeSync, openSync } from 'node:fs';
import { devNull } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { DiskError } from '../../base/environment.ts';

/**
 * If the process has too many open files, it tries again to open its data files after this time, in
 * ms.
 */
const openFileRetryMs = 100;
/**
 * If a node cannot open a data file for this long, its process exits, in ms. Silent connections,
 * which also count as open files, are closed before.
 */
const openFileWaitMs = 30_000;

const fixes: Readonly<Record<string, string>> = {
  EMFILE: 'raise the limit of this process (ulimit -n, or LimitNOFILE with systemd)',
  ENFILE: 'raise the limit of this machine (sysctl fs.file-max)',
};

/**
 * Runs a disk operation that begins by opening a file. If too many files are open, the operation
 * has changed nothing and is retried, because connections may be closed meanwhile. After
 * `openFileWaitMs` it fails with an error that names the limit.
 */
export async function whenFileIsFree<Result>(
  operation: () => Promise<Result>,
  wait: (ms: number) => Promise<unknown> = pause,
): Promise<Result> {
  for (let waitedMs = 0; ; waitedMs += openFileRetryMs) {
    try {
      return await operation();
    } catch (error) {
      const fix = fixOf(error);
      if (!(error instanceof DiskError) || fix === undefined) throw error;
      if (waitedMs >= openFileWaitMs)
        throw new DiskError(error.kind, `${error.message}; ${fix}`, { cause: error.cause });
    }
    await wait(openFileRetryMs);
  }
}

/** An open file whose place `openNow` can use. */
let spare: number | undefined;

/** Call it before the first `openNow`, and after closing each file of it. */
export function keepSpareFile(): void {
  try {
    spare ??= openSync(devNull, 'r');
  } catch {
    // The next call tries again.
  }
}

/** Opens a file for a read that cannot wait, even if too many are open. Throws errors of `node:fs`. */
export function openNow(path: string): number {
  try {
    return openSync(path, 'r');
  } catch (error) {
    if (spare === undefined || !(String((error as NodeJS.ErrnoException).code) in fixes))
      throw error;
    closeSync(spare);
    spare = undefined;
    return openSync(path, 'r');
  }
}

function fixOf(error: unknown): string | undefined {
  const cause = error instanceof DiskError ? error.cause : undefined;
  return cause instanceof Error && 'code' in cause ? fixes[String(cause.code)] : undefined;
}
