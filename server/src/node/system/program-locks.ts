/**
 * Each program that has opened a folder locks a file of its own there. The kernel frees the lock when the program
 * ends, so a free lock proves that it has ended, even in another container or before a reboot (semantics 4.34).
 */
import { randomInt } from 'node:crypto';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { socketIn } from '@tuplet/proto';
import { nodeProgram } from '../../base/ids.ts';
import { flockNow } from './folder-lock.ts';
import { fileMode } from './make-folders.ts';
import { whatIsAt } from './pinned-folder.ts';

/** The lock of this program. */
export class ProgramLock {
  readonly id: number = randomInt(nodeProgram + 1, 2 ** 48);
  readonly path: string;
  readonly #descriptor: number;

  /** Throws if the folder was never served, or cannot hold the lock. */
  constructor(folder: string) {
    this.path = lockPath(folder, this.id);
    // A node must never see the file without its lock.
    const draft = `${this.path}.new`;
    this.#descriptor = fs.openSync(draft, 'wx', fileMode);
    try {
      // Root can use the folder of another user, whose node must be able to open the file.
      const { uid, gid } = fs.statSync(dirname(draft));
      if (uid !== process.geteuid?.()) fs.fchownSync(this.#descriptor, uid, gid);
      if (flockNow(this.#descriptor) !== 0) throw new Error(`cannot lock ${draft}`);
      fs.renameSync(draft, this.path);
      // After a power failure, a missing file would prove nothing.
      fs.fsyncSync(this.#descriptor);
    } catch (error) {
      this.release();
      fs.rmSync(draft, { force: true });
      throw error;
    }
  }

  /** Whether the folder was removed or replaced. */
  get isLost(): boolean {
    return ['other', 'nothing'].includes(whatIsAt(this.path, this.#descriptor));
  }

  /** Call it once. The node removes the file. */
  release(): void {
    fs.closeSync(this.#descriptor);
  }
}

/** The programs whose locks are free. Throws errors of `node:fs`. */
export function endedPrograms(folder: string): readonly number[] {
  const locks = dirname(socketIn(folder));
  const ids = fs.readdirSync(locks).map((name) => Number(/^program-(\d+)$/.exec(name)?.[1]));
  return ids.filter((id) => id > nodeProgram && isFree(lockPath(folder, id)));
}

/** Removes the lock of a program that has ended. */
export function forgetProgram(folder: string, id: number): void {
  fs.rmSync(lockPath(folder, id), { force: true });
}

/** A file that cannot be opened proves nothing, and must not hide the others. */
function isFree(path: string): boolean {
  let descriptor: number;
  try {
    descriptor = fs.openSync(path, 'r+');
  } catch {
    return false;
  }
  try {
    return flockNow(descriptor) === 0;
  } finally {
    fs.closeSync(descriptor);
  }
}

function lockPath(folder: string, id: number): string {
  return join(dirname(socketIn(folder)), `program-${id}`);
}
