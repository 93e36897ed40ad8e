import { existsSync, fsync } from 'node:fs';
import { type FileHandle, mkdir, open } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { promisify } from 'node:util';

/**
 * File mode for all files with tuples (data folders, backups, exports). Other users of the machine
 * cannot read them, whatever the umask.
 */
export const fileMode = 0o600;

/**
 * Creates a folder and its missing parents durably, with mode 0700. The recursive `mkdir` of
 * Node.js would never return in file systems that do not allow new folders, such as /proc. Resolves
 * with whether the folder is new.
 */
export async function makeFolders(folder: string): Promise<boolean> {
  const missing: string[] = [];
  for (let each = resolve(folder); !existsSync(each); each = dirname(each)) missing.unshift(each);
  for (const each of missing) {
    try {
      await mkdir(each, { mode: 0o700 });
    } catch (error) {
      // Another process may have created it meanwhile.
      if (!existsSync(each)) throw error;
    }
    await syncFolder(dirname(each));
  }
  return missing.length > 0;
}

/** Like `file.sync()`, which throws with Yarn's Plug'n'Play. */
export function syncFile(file: FileHandle): Promise<void> {
  return promisify(fsync)(file.fd);
}

/** Makes the file names in a folder durable. */
export async function syncFolder(folder: string): Promise<void> {
  // Windows cannot sync a folder that is open for reading. NTFS has a journal for names.
  if (process.platform === 'win32') return;
  const handle = await open(folder, 'r');
  try {
    await syncFile(handle);
  } finally {
    await handle.close();
  }
}

/** Closes a file at the end of `await using`. With Yarn's Plug'n'Play, a handle cannot do that itself. */
export function closeOnDispose(file: FileHandle): AsyncDisposable {
  return { [Symbol.asyncDispose]: () => file.close() };
}
