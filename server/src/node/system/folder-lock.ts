/**
 * Locks a data folder with flock(2), so that only one server can use it. The lock belongs to the
 * open file: it excludes servers in this process and in other containers, and the kernel releases it
 * when the process ends. Network file systems without locks offer no protection.
 *
 * A file with a process id would not work, because ids mean nothing in another container.
 */
import * as fs from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { type Cancel, DiskError } from '../../base/environment.ts';
import { libcFunction } from './libc.ts';
import { fileMode } from './make-folders.ts';
import { whatIsAt } from './pinned-folder.ts';
import { StartError } from './start-error.ts';

const openFlags = fs.constants.O_RDWR | fs.constants.O_CREAT;
/** LOCK_EX | LOCK_NB, on Linux, macOS and the BSDs. */
const exclusiveNow = 2 | 4;
/** UV_FS_O_EXLOCK of libuv: Windows rejects every other `open` of the file with EBUSY. */
const windowsExclusive = 0x1000_0000;

/** These can be links to another disk, and a copy of the folder then shares them. */
const subfolders = ['log', 'snapshots', 'files'];

export interface FolderLock {
  readonly unlock: Cancel;
  /** Whether another file or another content has taken the place of the lock file, as after a restore. */
  isReplaced(): boolean;
}

/**
 * Locks a folder, which messages call `shown`. Throws DiskError `locked` if another server uses it, and StartError if
 * koffi cannot be loaded.
 */
export function lockFolder(root: string, shown: string = root): FolderLock {
  const path = join(root, 'lock');
  const held: number[] = [];
  const unlock = (): void => {
    for (const each of held.splice(0)) fs.closeSync(each);
  };
  try {
    const lockFile = process.platform === 'win32' ? openExclusively : openAndLock;
    // The folder comes first, so that a failed attempt creates no file.
    const descriptor = lockItself(root, held) ? lockFile(path) : undefined;
    if (descriptor === undefined)
      throw new DiskError('locked', `another process${holder(path)} uses the data folder ${shown}`);
    held.push(descriptor);
    const shared = subfolders.find(
      (name) => fs.existsSync(join(root, name)) && !lockItself(join(root, name), held),
    );
    if (shared !== undefined)
      throw new DiskError(
        'locked',
        `another process uses ${join(shown, shared)} through another data folder`,
      );
    noteHolder(descriptor);
    const noted = contentOf(descriptor);
    const isReplaced = (): boolean =>
      held.length > 0 &&
      (whatIsAt(path, descriptor) === 'other' || contentOf(descriptor) !== noted);
    return { unlock, isReplaced };
  } catch (error) {
    unlock();
    throw error;
  }
}

/**
 * Also locks the folder itself, because people remove lock files that look stale. Returns false if it is locked
 * already. Other errors do not count: NFS can lock only files.
 */
function lockItself(root: string, held: number[]): boolean {
  if (process.platform === 'win32') return true;
  const descriptor = fs.openSync(root, fs.constants.O_RDONLY);
  held.push(descriptor);
  return flockNow(descriptor) !== constants.errno.EWOULDBLOCK;
}

/** Returns undefined if the file is locked already. */
function openAndLock(path: string): number | undefined {
  const descriptor = fs.openSync(path, openFlags, fileMode);
  const errno = flockNow(descriptor);
  if (errno === 0) return descriptor;
  fs.closeSync(descriptor);
  if (errno === constants.errno.EWOULDBLOCK) return undefined;
  throw new DiskError('io', `cannot lock ${path}: ${getSystemErrorName(-errno)}`);
}

function openExclusively(path: string): number | undefined {
  try {
    return fs.openSync(path, openFlags | windowsExclusive, fileMode);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EBUSY') return undefined;
    throw error;
  }
}

/** Loaded on first use. */
let flock: ReturnType<typeof libcFunction> | undefined;

/** Locks an open file. Returns 0, or `errno`: EWOULDBLOCK if it is locked already. Throws StartError without koffi. */
export function flockNow(descriptor: number): number {
  try {
    flock ??= libcFunction('int flock(int fd, int operation)');
  } catch (cause) {
    const message = `cannot lock the data folder, because the package koffi does not load on ${process.platform}-${process.arch}; run npm install on this machine, without --omit=optional`;
    throw new StartError('KOFFI_MISSING', message, { cause });
  }
  return flock(descriptor, exclusiveNow);
}

function holder(path: string): string {
  const canRead = process.platform !== 'win32' && fs.existsSync(path);
  const pid = canRead ? fs.readFileSync(path, 'utf8').trim() : '';
  return pid && ` (pid ${pid})`;
}

function contentOf(descriptor: number): string {
  const bytes = Buffer.alloc(16);
  return bytes.toString('latin1', 0, fs.readSync(descriptor, bytes, 0, bytes.length, 0));
}

function noteHolder(descriptor: number): void {
  try {
    fs.ftruncateSync(descriptor, 0);
    fs.writeSync(descriptor, `${process.pid}\n`, 0);
  } catch {
    // The lock works without the content, so ignore errors such as a full disk.
  }
}
