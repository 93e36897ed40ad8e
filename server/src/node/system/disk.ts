/** The disk of a real node: a folder in the file system. */
import * as fs from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import {
  type Cancel,
  type Disk,
  DiskError,
  type DiskErrorKind,
  type DiskFile,
} from '../../base/environment.ts';
import { keepSpareFile, openNow, whenFileIsFree } from './file-limit.ts';
import { type FolderLock, lockFolder } from './folder-lock.ts';
import { pooledLibcFunction } from './libc.ts';
import { fileMode, makeFolders, syncFolder } from './make-folders.ts';
import { PinnedFolder, replaced, whatIsAt } from './pinned-folder.ts';
import { StartError } from './start-error.ts';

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
  if (error instanceof DiskError || error instanceof StartError) throw error;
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
let fallocate: ReturnType<typeof pooledLibcFunction> | undefined;

function loadFallocate(): ReturnType<typeof pooledLibcFunction> {
  try {
    return pooledLibcFunction('int fallocate64(int fd, int mode, int64_t offset, int64_t size)');
  } catch {
    return async () => false;
  }
}

/** How many bytes of the last write are read back, to detect that its file was overwritten. */
const probeBytes = 16;

class HostFile implements DiskFile {
  /** The path at which the user sees it. */
  path: string;
  readonly #descriptor: number;
  readonly #disk: HostDisk;
  readonly #onClose: () => void;
  /** The offset of the last `writeThrough`, unless that began with zeros. */
  #lastOffset: number | undefined;
  /** A descriptor with O_DSYNC, if possible. Undefined until the first `writeThrough`. */
  #synced: number | undefined;

  constructor(descriptor: number, path: string, disk: HostDisk, onClose: () => void) {
    this.path = path;
    this.#descriptor = descriptor;
    this.#disk = disk;
    this.#onClose = onClose;
  }

  write(offset: number, bytes: Uint8Array): Promise<void> | undefined {
    if (bytes.length >= pooledWriteBytesMin) return writeAll(this.#descriptor, offset, bytes);
    try {
      for (let done = 0; done < bytes.length;) {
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
   *
   * Rejects with StartError if the file or its folder was replaced, because the log acknowledges writes after this.
   */
  async writeThrough(offset: number, bytes: Uint8Array): Promise<void> {
    this.#synced ??= await this.#openSynced();
    await writeAll(this.#synced, offset, bytes);
    if (this.#synced === this.#descriptor) await this.sync();
    const found = whatIsAt(this.path, this.#descriptor);
    // If only this file is missing, that is damage, which the node repairs from its memory.
    if (found === 'nothing') this.#disk.check();
    if (found === 'other' || this.#isOverwritten()) throw replaced(this.path);
    this.#lastOffset = isZero(bytes.subarray(0, probeBytes)) ? undefined : offset;
  }

  /** `cp` writes into an existing file. An older copy has zeros, or nothing, in place of the last write. */
  #isOverwritten(): boolean {
    if (this.#lastOffset === undefined) return false;
    const bytes = new Uint8Array(probeBytes);
    try {
      fs.readSync(this.#descriptor, bytes, 0, probeBytes, this.#lastOffset);
    } catch (error) {
      fail(error);
    }
    return isZero(bytes);
  }

  /** Opens the file again, whatever its name is now. Without /proc, returns the first descriptor. */
  #openSynced(): Promise<number> {
    const path = `/proc/self/fd/${this.#descriptor}`;
    const flags = fs.constants.O_RDWR | fs.constants.O_DSYNC;
    return openFile(path, flags).catch(() => this.#descriptor);
  }

  /** Returns false if `fallocate` fails or reserves nothing. The caller then writes zeros, which reports any cause. */
  async allocate(offset: number, size: number): Promise<boolean> {
    fallocate ??= loadFallocate();
    if (!(await fallocate(this.#descriptor, 0, offset, size))) return false;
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
    this.#lastOffset = undefined;
    return truncateFile(this.#descriptor, size).catch(fail);
  }

  async close(): Promise<void> {
    this.#onClose();
    const synced = this.#synced;
    if (synced !== undefined && synced !== this.#descriptor) await closeFile(synced).catch(fail);
    await closeFile(this.#descriptor).catch(fail);
  }
}

function isZero(bytes: Uint8Array): boolean {
  return bytes.every((byte) => byte === 0);
}

async function writeAll(descriptor: number, offset: number, bytes: Uint8Array): Promise<void> {
  try {
    for (let done = 0; done < bytes.length;) {
      const left = bytes.length - done;
      // A write can be incomplete, for example just before the disk is full.
      done += (await writeBytes(descriptor, bytes, done, left, offset + done)).bytesWritten;
    }
  } catch (error) {
    fail(error);
  }
}

/**
 * A folder with access for its owner only, including its files. It keeps using the folder that it has opened, even if
 * the path later names another one.
 */
export class HostDisk implements Disk {
  readonly root: PinnedFolder;
  /** The subfolders that were used so far, by name. */
  readonly #folders = new Map<string, PinnedFolder>();
  readonly #files = new Set<HostFile>();
  #lock: FolderLock | undefined;

  private constructor(root: PinnedFolder) {
    this.root = root;
  }

  /**
   * Opens the folder and creates it durably if it is missing (mode 0700). Rejects with DiskError.
   */
  static async open(root: string): Promise<HostDisk> {
    try {
      await makeFolders(root);
      keepSpareFile();
      return new HostDisk(new PinnedFolder(resolve(root)));
    } catch (error) {
      return fail(error);
    }
  }

  /** Throws StartError if the folder, a subfolder or the lock file was replaced. */
  check(): void {
    this.root.check();
    for (const folder of this.#folders.values()) folder.check();
    if (this.#lock?.isReplaced()) throw replaced(join(this.root.path, 'lock'));
  }

  /** Lets go of the folder, so that its file system can be unmounted. Call it when no operation is running. */
  close(): void {
    for (const folder of [this.root, ...this.#folders.values()]) folder.close();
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
      return this.#fail(error);
    } finally {
      if (descriptor !== undefined) fs.closeSync(descriptor);
      keepSpareFile();
    }
  }

  async rename(from: string, to: string): Promise<void> {
    await renameFile(this.#path(from), this.#path(to)).catch(this.#fail);
    const old = join(this.root.path, from);
    for (const file of this.#files) if (file.path === old) file.path = join(this.root.path, to);
  }

  /** Copies the file if the file system has no hard links, as on some network and Docker volumes. */
  async link(from: string, to: string): Promise<void> {
    try {
      await linkFile(this.#path(from), this.#path(to));
    } catch {
      const { COPYFILE_EXCL } = fs.constants;
      await copyFile(this.#path(from), this.#path(to), COPYFILE_EXCL).catch(this.#fail);
      const copy = await this.open(to);
      await copy.sync().finally(() => copy.close());
    }
  }

  async remove(name: string): Promise<void> {
    await unlinkFile(this.#path(name)).catch(this.#fail);
  }

  async list(folder: string): Promise<readonly string[]> {
    try {
      const found = await whenFileIsFree(() =>
        readDirectory(this.#pathIn(folder), { withFileTypes: true }).catch(this.#fail),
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
    // Not `recursive`, which would never return if the data folder was removed.
    await makeDirectory(this.#pathIn(folder), { mode: 0o700 }).catch((error) => {
      if (error.code !== 'EEXIST') this.#fail(error);
    });
  }

  async syncFolder(folder: string): Promise<void> {
    await whenFileIsFree(() => syncFolder(this.#pathIn(folder)).catch(this.#fail));
  }

  async lock(): Promise<Cancel> {
    try {
      this.#lock = lockFolder(this.root.reach(), this.root.path);
      return this.#lock.unlock;
    } catch (error) {
      return this.#fail(error);
    }
  }

  #path(name: string): string {
    const slash = name.indexOf('/');
    return this.#pathIn(name.slice(0, Math.max(slash, 0)), name.slice(slash + 1));
  }

  #pathIn(folder: string, name = ''): string {
    if (folder === '') return this.root.reach(name);
    let pinned = this.#folders.get(folder);
    if (pinned === undefined) {
      const via = this.root.reach(folder);
      try {
        pinned = new PinnedFolder(join(this.root.path, folder), via);
      } catch {
        // Usually it does not exist yet. The operation itself reports any cause.
        return join(via, name);
      }
      this.#folders.set(folder, pinned);
    }
    return pinned.reach(name);
  }

  /** Like `fail`, but with the user's paths. A replaced folder must not look like a missing file. */
  readonly #fail = (error: unknown): never => {
    this.check();
    if (error instanceof Error)
      for (const folder of [this.root, ...this.#folders.values()])
        error.message = folder.shown(error.message);
    return fail(error);
  };

  async #descriptor(name: string, flags: number): Promise<DiskFile> {
    const open = (): Promise<number> =>
      openFile(this.#path(name), flags, fileMode).catch(this.#fail);
    const descriptor = await whenFileIsFree(open);
    const file: HostFile = new HostFile(descriptor, join(this.root.path, name), this, () =>
      this.#files.delete(file),
    );
    this.#files.add(file);
    return file;
  }
}
