/** A folder that stays the same, whatever happens to its path (decision 0030). */
import { closeSync, constants, fstatSync, openSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { DiskError } from '../../base/environment.ts';
import { StartError } from './start-error.ts';

export class PinnedFolder {
  /** The path that the user knows. */
  readonly path: string;
  /** While it is open, no other folder can get its inode. */
  readonly #descriptor: number;
  /** Undefined without Linux's /proc. */
  readonly #link: string | undefined;
  #isClosed = false;

  /** Opens the folder through `via`. Throws errors of `node:fs`. */
  constructor(path: string, via: string = path) {
    this.path = path;
    this.#descriptor = openSync(via, constants.O_RDONLY | constants.O_DIRECTORY);
    const link = `/proc/self/fd/${this.#descriptor}`;
    this.#link = whatIsAt(link, this.#descriptor) === 'same' ? link : undefined;
  }

  /** A path for immediate use in this process, which leads into this folder. Without /proc, throws like `check`. */
  reach(name = ''): string {
    // Another file can have the descriptor's number by now.
    if (this.#isClosed) throw new DiskError('io', `${this.path} is closed`);
    if (this.#link === undefined) this.check();
    return join(this.#link ?? this.path, name);
  }

  /** Throws StartError if the user's path no longer names this folder. */
  check(): void {
    const found = whatIsAt(this.path, this.#descriptor);
    if (found === 'other' || found === 'nothing') throw replaced(this.path);
  }

  /** Call it when no operation uses a result of `reach` any more. */
  close(): void {
    if (!this.#isClosed) closeSync(this.#descriptor);
    this.#isClosed = true;
  }

  /** Puts the user's path into a message about a result of `reach`. */
  shown(message: string): string {
    if (this.#link === undefined) return message;
    return message.replace(new RegExp(`${this.#link}\\b`, 'g'), () => this.path);
  }
}

/** Compares the file at a path with an open one. `unknown`: the system has reported an error. */
export function whatIsAt(
  path: string,
  descriptor: number,
): 'same' | 'other' | 'nothing' | 'unknown' {
  try {
    const found = statSync(path, { bigint: true });
    const open = fstatSync(descriptor, { bigint: true });
    return found.ino === open.ino && found.dev === open.dev ? 'same' : 'other';
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return code === 'ENOENT' || code === 'ENOTDIR' ? 'nothing' : 'unknown';
  }
}

/** The error that stops a node whose folder or file is no longer the one that it has opened. */
export function replaced(path: string): StartError {
  return new StartError(
    'FOLDER_REPLACED',
    `${path} was removed, moved or replaced while a node used it; stop all programs and servers before you change their data folder`,
  );
}
