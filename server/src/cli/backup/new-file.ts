import { type FileHandle, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { BackupError } from '../../base/backup-error.ts';
import { fileMode, syncFile, syncFolder } from '../../node/system/make-folders.ts';

/**
 * Creates a file, open for appending, that gets its name when it is complete and durable. Until then it
 * is called `unfinished`, so that only one run can write it: others reject with a BackupError with the
 * message `rejection`.
 */
export async function createFile<Result>(
  path: string,
  unfinished: string,
  rejection: string,
  write: (file: FileHandle) => Promise<Result>,
): Promise<Result> {
  const file = await open(unfinished, 'ax', fileMode).catch((cause: NodeJS.ErrnoException) => {
    throw cause.code === 'EEXIST' ? new BackupError(rejection, { cause }) : cause;
  });
  try {
    const result = await write(file);
    await syncFile(file);
    await rename(unfinished, path);
    // This also makes the names of files durable that were created there before.
    await syncFolder(dirname(path));
    return result;
  } catch (error) {
    await rm(unfinished, { force: true });
    throw error;
  } finally {
    await file.close();
  }
}
