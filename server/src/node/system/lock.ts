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
import { StartError } from '../recovery/start-error.ts';
import { libcFunction } from './libc.ts';
import { fileMode } from './make-folders.ts';

const openFlags = fs.constants.O_RDWR | fs.constants.O_CREAT;
/** LOCK_EX | LOCK_NB, on Linux, macOS and the BSDs. */
const exclusiveNow = 2 | 4;
/** UV_FS_O_EXLOCK of libuv: Windows rejects every other `open` of the file with EBUSY. */
const windowsExclusive = 0x1000_0000;

/**
 * Locks a folder. Throws DiskError `locked` if another server uses it, and StartError if koffi cannot
 * be loaded.
 */
export function lockFolder(root: string): Cancel {
  const path = join(root, 'lock');
  const descriptor = process.platform === 'win32' ? openExclusively(path) : openAndLock(path);
  const held = descriptor === undefined ? [] : [descriptor];
  const unlock = (): void => {
    for (const each of held.splice(0)) fs.closeSync(each);
  };
  if (descriptor === undefined || !lockItself(root, held)) {
    unlock();
    throw new DiskError('locked', `another process${holder(path)} uses the data folder ${root}`);
  }
  noteHolder(descriptor);
  return unlock;
}

/**
 * Also locks the folder itself, because people remove lock files that look stale. Returns false if it is locked
 * already. Other errors do not count: NFS can lock only files.
 */
function lockItself(root: string, held: number[]): boolean {
  if (process.platform === 'win32') return true;
  const descriptor = fs.openSync(root, fs.constants.O_RDONLY);
  held.push(descriptor);
  return loadFlock()(descriptor, exclusiveNow) !== constants.errno.EWOULDBLOCK;
}

/** Returns undefined if the file is locked already. */
function openAndLock(path: string): number | undefined {
  const flock = loadFlock();
  const descriptor = fs.openSync(path, openFlags, fileMode);
  const errno = flock(descriptor, exclusiveNow);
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

function loadFlock(): (descriptor: number, operation: number) => number {
  try {
    return libcFunction('int flock(int fd, int operation)');
  } catch (cause) {
    const message = `cannot lock the data folder, because the package koffi does not load on ${process.platform}-${process.arch}; run npm install on this machine, without --omit=optional`;
    throw new StartError('KOFFI_MISSING', message, { cause });
  }
}

function holder(path: string): string {
  const pid = process.platform === 'win32' ? '' : fs.readFileSync(path, 'utf8').trim();
  return pid && ` (pid ${pid})`;
}

function noteHolder(descriptor: number): void {
  try {
    fs.ftruncateSync(descriptor, 0);
    fs.writeSync(descriptor, `${process.pid}\n`, 0);
  } catch {
    // Only operators read the content, so ignore errors such as a full disk.
  }
}
