/** The disk of a real node: a folder in the file system. */
import * as fs from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import {
  type Cancel,
  type Disk,
  DiskError,
  type DiskErrorKind,
  type DiskFile,
} from '../../base/environment.ts';
import { StartError } from '../recovery/start-error.ts';
import { keepSpareFile, openNow, whenFileIsFree } from './file-limit.ts';
import { libcFunction } from './libc.ts';
import { lockFolder } from './lock.ts';
import { fileMode, makeFolders, syncFolder } from './make-folders.ts';

const kinds: Readonly<Record<string, DiskErrorKind>> = {
  ENOSPC: 'full',
  EDQUOT: 'full',
  ENOENT: 'missing',
  EACCES: 'denied',
  EPERM: 'denied',
  EEXIST: 'denied',
  EROFS: 'denied',
};

/** Converts an error of `node:fs`. Errors without a kind of their own become `io`. */
export function diskErrorOf(error: NodeJS.ErrnoException): DiskError {
  return new DiskError(kinds[error.code ?? ''] ?? 'io', error.message, { cause: error });
}

/** Throws an error of `node:fs` as a DiskError. */
function fail(error: unknown): never {
  throw diskErrorOf(error as NodeJS.ErrnoException);
}

// The functions of `node:fs/promises` are slower, and every log write goes through here.
const closeFile = promisify(fs.close);
const copyFile = promisify(fs.copyFile);
const linkFile = promisify(fs.link);
const makeDirectory = promisify(fs.mkdir);
const openFile = promisify(fs.open);
const readBytes = promisify(fs.read);
const readDirectory = promisify(fs.readdir);
const renameFile = promisify(fs.rename);
const statFile = promisify(fs.fstat);
const syncData = promisify(fs.fdatasync);
const truncateFile = promisify(fs.ftruncate);
const unlinkFile = promisify(fs.unlink);
const writeBytes = promisify(fs.write);

/**
 * Writes below this size are synchronous. They only copy data to the page cache, which takes about
 * 10 µs; handing them to a thread of the pool would take several times that. Only `sync` waits for
 * the device.
 */
const pooledWriteBytesMin = 64 * 1024;

/** Linux's `fallocate`, loaded on first use. */
let fallocate: ReturnType<typeof libcFunction> | undefined;

function loadFallocate(): ReturnType<typeof libcFunction> {
  try {
    return libcFunction('int fallocate64(int fd, int mode, int64_t offset, int64_t size)');
  } catch {
    return () => constants.errno.ENOSYS;
  }
}

class HostFile implements DiskFile {
  readonly #descriptor: number;
  /** A descriptor with O_DSYNC, if possible. Undefined until the first `writeThrough`. */
  #synced: number | undefined;

  constructor(descriptor: number) {
    this.#descriptor = descriptor;
  }

  write(offset: number, bytes: Uint8Array): Promise<void> | undefined {
    if (bytes.length >= pooledWriteBytesMin) return writeAll(this.#descriptor, offset, bytes);
    try {
      for (let done = 0; done < bytes.length; ) {
        done += fs.writeSync(this.#descriptor, bytes, done, bytes.length - done, offset + done);
      }
    } catch (error) {
      fail(error);
    }
    return undefined;
  }

  /**
   * One call in a thread of the pool. With a separate write, the main thread would wait while the
   * file system is busy with a sync of another process, for 0.5 ms on average on a busy machine.
   */
  async writeThrough(offset: number, bytes: Uint8Array): Promise<void> {
    this.#synced ??= await this.#openSynced();
    await writeAll(this.#synced, offset, bytes);
    if (this.#synced === this.#descriptor) await this.sync();
  }

  /** Opens the file again, whatever its name is now. Without /proc, returns the first descriptor. */
  #openSynced(): Promise<number> {
    const path = `/proc/self/fd/${this.#descriptor}`;
    const flags = fs.constants.O_RDWR | fs.constants.O_DSYNC;
    return openFile(path, flags).catch(() => this.#descriptor);
  }

  /** Returns false if `fallocate` fails or reserves nothing. The caller then writes zeros, which reports any cause. */
  allocate(offset: number, size: number): boolean {
    fallocate ??= loadFallocate();
    if (fallocate(this.#descriptor, 0, offset, size) !== 0) return false;
    // ZFS reports success, but only makes the file longer.
    return fs.fstatSync(this.#descriptor).blocks * 512 >= offset + size;
  }

  async read(offset: number, size: number, scratch?: Uint8Array): Promise<Uint8Array> {
    const wanted = Math.max(0, Math.min(size, (await this.size()) - offset));
    const fits = scratch !== undefined && scratch.length >= wanted;
    const bytes = fits ? scratch.subarray(0, wanted) : new Uint8Array(wanted);
    let done = 0;
    while (done < bytes.length) {
      const left = bytes.length - done;
      const reading = readBytes(this.#descriptor, bytes, done, left, offset + done);
      const { bytesRead } = await reading.catch(fail);
      if (bytesRead === 0) break;
      done += bytesRead;
    }
    return bytes.subarray(0, done);
  }

  sync(): Promise<void> {
    return syncData(this.#descriptor).catch(fail);
  }

  async size(): Promise<number> {
    return (await statFile(this.#descriptor).catch(fail)).size;
  }

  truncate(size: number): Promise<void> {
    return truncateFile(this.#descriptor, size).catch(fail);
  }

  async close(): Promise<void> {
    const synced = this.#synced;
    if (synced !== undefined && synced !== this.#descriptor) await closeFile(synced).catch(fail);
    await closeFile(this.#descriptor).catch(fail);
  }
}

async function writeAll(descriptor: number, offset: number, bytes: Uint8Array): Promise<void> {
  try {
    for (let done = 0; done < bytes.length; ) {
      const left = bytes.length - done;
      // A write can be incomplete, for example just before the disk is full.
      done += (await writeBytes(descriptor, bytes, done, left, offset + done)).bytesWritten;
    }
  } catch (error) {
    fail(error);
  }
}

/** A folder with access for its owner only, including its files. */
export class HostDisk implements Disk {
  readonly #root: string;

  private constructor(root: string) {
    this.#root = root;
  }

  /**
   * Opens the folder and creates it durably if it is missing (mode 0700). Rejects with DiskError.
   */
  static async open(root: string): Promise<HostDisk> {
    await makeFolders(root).catch(fail);
    keepSpareFile();
    return new HostDisk(root);
  }

  open(name: string): Promise<DiskFile> {
    return this.#descriptor(name, fs.constants.O_RDWR);
  }

  create(name: string): Promise<DiskFile> {
    return this.#descriptor(name, fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_EXCL);
  }

  readNow(name: string, offset: number, size: number): Uint8Array {
    let descriptor: number | undefined;
    try {
      // Opening takes 2 µs. Thousands of files that stay open could exceed the limit of the process.
      descriptor = openNow(this.#path(name));
      const bytes = Buffer.allocUnsafe(size);
      return bytes.subarray(0, fs.readSync(descriptor, bytes, 0, size, offset));
    } catch (error) {
      return fail(error);
    } finally {
      if (descriptor !== undefined) fs.closeSync(descriptor);
      keepSpareFile();
    }
  }

  rename(from: string, to: string): Promise<void> {
    return renameFile(this.#path(from), this.#path(to)).catch(fail);
  }

  /** Copies the file if the file system has no hard links, as on some network and Docker volumes. */
  async link(from: string, to: string): Promise<void> {
    try {
      await linkFile(this.#path(from), this.#path(to));
    } catch {
      await copyFile(this.#path(from), this.#path(to), fs.constants.COPYFILE_EXCL).catch(fail);
      const copy = await this.open(to);
      await copy.sync().finally(() => copy.close());
    }
  }

  remove(name: string): Promise<void> {
    return unlinkFile(this.#path(name)).catch(fail);
  }

  async list(folder: string): Promise<readonly string[]> {
    try {
      const found = await whenFileIsFree(() =>
        readDirectory(this.#path(folder), { withFileTypes: true }).catch(fail),
      );
      return found
        .filter((each) => each.isFile())
        .map((each) => each.name)
        .sort();
    } catch (error) {
      if (error instanceof DiskError && error.kind === 'missing') return [];
      throw error;
    }
  }

  async makeFolder(folder: string): Promise<void> {
    await makeDirectory(this.#path(folder), { recursive: true, mode: 0o700 }).catch(fail);
  }

  async syncFolder(folder: string): Promise<void> {
    await whenFileIsFree(() => syncFolder(this.#path(folder)).catch(fail));
  }

  async lock(): Promise<Cancel> {
    try {
      return lockFolder(this.#root);
    } catch (error) {
      if (error instanceof DiskError || error instanceof StartError) throw error;
      return fail(error);
    }
  }

  #path(name: string): string {
    return join(this.#root, name);
  }

  async #descriptor(name: string, flags: number): Promise<DiskFile> {
    const path = this.#path(name);
    const open = (): Promise<number> => openFile(path, flags, fileMode).catch(fail);
    return new HostFile(await whenFileIsFree(open));
  }
}
