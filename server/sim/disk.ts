/**
 * The simulated disk: a folder in memory. A power cut loses unsynced data in the ways of real
 * disks, and calls can fail. It is deterministic: all random choices come from the given Random,
 * and all time from the given scheduler.
 */
import { assert, present } from '../src/base/assert.ts';
import {
  type Cancel,
  type Disk,
  DiskError,
  type DiskFile,
  type Random,
} from '../src/base/environment.ts';
import { Folder, type FolderChange, Inode } from './disk-image.ts';

/** Probabilities of faults per call, from 0 to 1. They can be changed while the disk is in use. */
export interface DiskFaults {
  readError: number;
  writeError: number;
  syncError: number;
  slowSync: number;
}

/** Number of times that each fault occurred. */
export interface DiskCounts {
  powerCuts: number;
  processCrashes: number;
  /** Writes of which a power cut kept only some sectors. */
  tornWrites: number;
  /** Writes that a power cut lost completely. */
  lostWrites: number;
  /** Creations, renames and removals that a power cut undid. */
  lostNames: number;
  ioErrors: number;
  fullErrors: number;
  slowSyncs: number;
  bitFlips: number;
  shortenedFiles: number;
  lostFiles: number;
  syncs: number;
  writes: number;
}

/** What a SimDisk needs. */
export interface SimDiskOptions {
  /** Calls `run` after this many virtual milliseconds. */
  readonly schedule: (delayMs: number, run: () => void) => void;
  readonly random: Random;
  /** Total capacity in bytes. Unlimited if absent. */
  readonly capacityBytes?: number;
  /**
   * Duration of calls in milliseconds, from..to. If absent, all calls complete at once, in order.
   */
  readonly delays?: {
    readonly writeMs: readonly [number, number];
    readonly syncMs: readonly [number, number];
  };
}

/** A call that changes something. `name` is the affected file. */
export type DiskCall = 'write' | 'sync' | 'name' | 'remove' | 'sync-folder';

const slowSyncMs = [50, 2000] as const;

/**
 * See the top of the file. Only one process at a time can use it: after `crash` or `kill`, the next
 * one.
 */
export class SimDisk implements Disk {
  readonly faults: DiskFaults = { readError: 0, writeError: 0, syncError: 0, slowSync: 0 };
  readonly counts: DiskCounts = {
    powerCuts: 0,
    processCrashes: 0,
    tornWrites: 0,
    lostWrites: 0,
    lostNames: 0,
    ioErrors: 0,
    fullErrors: 0,
    slowSyncs: 0,
    bitFlips: 0,
    shortenedFiles: 0,
    lostFiles: 0,
    syncs: 0,
    writes: 0,
  };
  capacityBytes: number;
  /** Called before each call that changes something. Tests cut the power here. */
  onCall: ((call: DiskCall, name: string) => void) | undefined;
  readonly #options: SimDiskOptions;
  readonly #folders = new Map<string, Folder>();
  /** Calls of an earlier process never complete. */
  #life = 0;
  #locked = false;
  /** Errors for the next calls of each kind, in order. */
  /** Calls that were made while the disk hangs. */
  #hung: (() => void)[] | undefined;
  readonly #planned: { call: 'read' | 'write' | 'sync'; kind: 'io' | 'full' }[] = [];

  constructor(options: SimDiskOptions) {
    this.#options = options;
    this.capacityBytes = options.capacityBytes ?? Number.POSITIVE_INFINITY;
    this.#folders.set('', new Folder(true));
  }

  /** Makes the next call of this kind fail, within this process. */
  failNext(call: 'read' | 'write' | 'sync', kind: 'io' | 'full'): void {
    this.#planned.push({ call, kind });
  }

  get isHung(): boolean {
    return this.#hung !== undefined;
  }

  /** From now on, calls do not complete until `answer`. */
  hang(): void {
    this.#hung ??= [];
  }

  /** Ends the hang. The waiting calls complete now, in order. */
  answer(): void {
    const ends = this.#hung ?? [];
    this.#hung = undefined;
    for (const end of ends) end();
  }

  /** Kills the process but not the machine: all writes remain, synced or not. */
  kill(): void {
    this.counts.processCrashes++;
    this.#endLife();
  }

  /**
   * Cuts the power: each unsynced sector and each unsynced change of a folder is kept or lost at
   * random. One crash in four keeps all of them or none.
   */
  crash(): void {
    this.counts.powerCuts++;
    this.#endLife();
    const mode = this.#below(8);
    const keep = (): boolean => (mode === 0 ? true : mode === 1 ? false : this.#below(2) === 0);
    for (const [name, folder] of this.#folders) {
      this.counts.lostNames += folder.crash(keep);
      if (name !== '' && !folder.durable && !keep()) this.#folders.delete(name);
      else folder.durable = true;
    }
    const seen = new Set<Inode>();
    for (const folder of this.#folders.values()) {
      for (const inode of folder.names.values()) {
        if (seen.has(inode)) continue;
        seen.add(inode);
        const { torn, lost } = inode.crash(keep);
        this.counts.tornWrites += torn;
        this.counts.lostWrites += lost;
      }
    }
  }

  /** Flips one bit of a file, on disk and in memory. */
  flipBit(name: string, offset: number, bit: number): void {
    const inode = present(this.#find(name), 'the file to damage exists');
    inode.flip(offset, bit);
    this.counts.bitFlips++;
  }

  /** Shortens a file, like an incomplete copy or a broken file system. Call the returned function to undo it. */
  shorten(name: string, bytes: number): Cancel {
    this.counts.shortenedFiles++;
    return present(this.#find(name), 'the file to damage exists').shorten(bytes);
  }

  /** Loses a file that the node did not remove. Call the returned function to undo it. */
  loseFile(name: string): Cancel {
    const inode = present(this.#find(name), 'the file to lose exists');
    const [folder, leaf] = this.#place(name);
    this.counts.lostFiles++;
    return folder.lose(leaf, inode);
  }

  /** Makes a sector of a file unreadable until its page is written again. */
  loseSector(name: string, offset: number): void {
    present(this.#find(name), 'the file to damage exists').lose(offset);
  }

  /** A copy of a file's contents as a process sees them. Undefined if it does not exist. */
  contents(name: string): Uint8Array | undefined {
    return this.#find(name)?.bytes().slice();
  }

  /** Number of unsynced bytes in a file. */
  unsyncedBytes(name: string): number {
    return this.#find(name)?.unsyncedBytes() ?? 0;
  }

  /** All files, `folder/name`, sorted. */
  files(): readonly string[] {
    const files: string[] = [];
    for (const [folder, { names }] of this.#folders) {
      for (const name of names.keys()) files.push(folder === '' ? name : `${folder}/${name}`);
    }
    return files.sort();
  }

  /** Total size of all files in bytes. */
  usedBytes(): number {
    let bytes = 0;
    for (const { names } of this.#folders.values()) {
      for (const inode of names.values()) bytes += inode.size;
    }
    return bytes;
  }

  /** A copy of the disk with everything synced, for trying several continuations. */
  copy(options: SimDiskOptions): SimDisk {
    const other = new SimDisk(options);
    for (const [name, folder] of this.#folders) other.#folders.set(name, folder.copy());
    return other;
  }

  open(name: string): Promise<DiskFile> {
    return this.#call(0, () => {
      const inode = this.#find(name);
      if (inode === undefined) throw new DiskError('missing', `no such file: ${name}`);
      return this.#file(name, inode);
    });
  }

  create(name: string): Promise<DiskFile> {
    this.onCall?.('name', name);
    return this.#call(0, () => {
      const [folder, leaf] = this.#place(name);
      if (folder.names.has(leaf)) throw new DiskError('denied', `the file exists: ${name}`);
      const inode = new Inode();
      this.#change(folder, { kind: 'set', name: leaf, inode });
      return this.#file(name, inode);
    });
  }

  readNow(name: string, offset: number, size: number): Uint8Array {
    const inode = this.#find(name);
    if (inode === undefined) throw new DiskError('missing', `no such file: ${name}`);
    if (!inode.isReadable(offset, offset + size)) throw unreadable(name);
    return inode.bytes().slice(offset, offset + size);
  }

  rename(from: string, to: string): Promise<void> {
    this.onCall?.('name', to);
    return this.#call(0, () => {
      const [folder, leaf] = this.#place(from);
      const [target, targetLeaf] = this.#place(to);
      assert(folder === target, 'a file is renamed within its folder');
      const inode = folder.names.get(leaf);
      if (inode === undefined) throw new DiskError('missing', `no such file: ${from}`);
      this.#change(folder, { kind: 'rename', from: leaf, name: targetLeaf, inode });
    });
  }

  link(from: string, to: string): Promise<void> {
    this.onCall?.('name', to);
    return this.#call(0, () => {
      const [folder, leaf] = this.#place(to);
      const inode = this.#find(from);
      if (inode === undefined) throw new DiskError('missing', `no such file: ${from}`);
      if (folder.names.has(leaf)) throw new DiskError('denied', `the file exists: ${to}`);
      this.#change(folder, { kind: 'set', name: leaf, inode });
    });
  }

  remove(name: string): Promise<void> {
    this.onCall?.('remove', name);
    return this.#call(0, () => {
      if (this.#find(name) === undefined) throw new DiskError('missing', `no such file: ${name}`);
      const [folder, leaf] = this.#place(name);
      this.#change(folder, { kind: 'remove', name: leaf });
    });
  }

  list(folder: string): Promise<readonly string[]> {
    return this.#call(0, () => [...(this.#folders.get(folder)?.names.keys() ?? [])].sort());
  }

  makeFolder(folder: string): Promise<void> {
    return this.#call(0, () => {
      if (!this.#folders.has(folder)) this.#folders.set(folder, new Folder(false));
    });
  }

  syncFolder(folder: string): Promise<void> {
    this.onCall?.('sync-folder', folder);
    const found = this.#folders.get(folder);
    const changes = found?.pending.length ?? 0;
    const generation = found?.generation ?? 0;
    return this.#call(this.#syncDelay(), () => {
      if (found === undefined) throw new DiskError('missing', `no such folder: ${folder}`);
      this.#meet('sync');
      found.sync(changes, generation);
      if (folder === '') for (const each of this.#folders.values()) each.durable = true;
    });
  }

  lock(): Promise<Cancel> {
    return this.#call(0, () => {
      if (this.#locked) throw new DiskError('locked', 'another process uses the data folder');
      this.#locked = true;
      const life = this.#life;
      return () => {
        if (life === this.#life) this.#locked = false;
      };
    });
  }

  #endLife(): void {
    this.#life++;
    this.#locked = false;
    this.#planned.length = 0;
  }

  #file(name: string, inode: Inode): DiskFile {
    const life = this.#life;
    let closed = false;
    const usable = (): void => {
      assert(!closed, 'the file is open');
      assert(life === this.#life, 'a file handle is used only in its own life');
    };
    return {
      write: (offset, bytes) => {
        usable();
        this.onCall?.('write', name);
        this.counts.writes++;
        const copy = new Uint8Array(bytes);
        // The data is in the cache at once. A power cut during the call may keep any part of it.
        const error = this.#attempt(() => this.#write(name, inode, offset, copy));
        return this.#call(this.#delay(this.#options.delays?.writeMs), () => {
          if (error !== undefined) throw error;
        });
      },
      read: (offset, size, scratch) => {
        usable();
        return this.#call(0, () => {
          this.#meet('read');
          if (!inode.isReadable(offset, offset + size)) throw unreadable(name);
          const found = inode.bytes().subarray(offset, offset + size);
          if (scratch === undefined || scratch.length < found.length) return found.slice();
          // Overwrites bytes that were read before, so a view of them changes.
          scratch.set(found);
          return scratch.subarray(0, found.length);
        });
      },
      sync: () => {
        usable();
        this.onCall?.('sync', name);
        const writes = inode.pending.length;
        const generation = inode.generation;
        return this.#call(this.#syncDelay(), () => {
          const error = this.#attempt(() => this.#meet('sync'));
          // As on Linux: after a failed sync, the pages count as clean, and no later sync writes
          // them.
          inode.sync(writes, generation, error === undefined);
          if (error !== undefined) throw error;
          this.counts.syncs++;
        });
      },
      size: () => this.#call(0, () => inode.size),
      truncate: (size) => {
        usable();
        return this.#call(0, () => inode.truncate(size));
      },
      close: () => {
        closed = true;
        return this.#call(0, () => undefined);
      },
    };
  }

  #write(name: string, inode: Inode, offset: number, bytes: Uint8Array): void {
    this.#meet('write');
    const growth = Math.max(0, offset + bytes.length - inode.size);
    if (growth > 0 && this.usedBytes() + growth > this.capacityBytes) {
      this.counts.fullErrors++;
      throw new DiskError('full', `no space left on the disk: ${name}`);
    }
    if (!inode.isWritable(offset, offset + bytes.length)) throw unreadable(name);
    inode.write(offset, bytes);
  }

  #change(folder: Folder, change: FolderChange): void {
    folder.apply(change);
    folder.pending.push(change);
  }

  #find(name: string): Inode | undefined {
    const slash = name.indexOf('/');
    return this.#folders.get(name.slice(0, Math.max(0, slash)))?.names.get(name.slice(slash + 1));
  }

  #place(name: string): [Folder, string] {
    const slash = name.indexOf('/');
    const folder = this.#folders.get(name.slice(0, Math.max(0, slash)));
    if (folder === undefined) throw new DiskError('missing', `no folder for ${name}`);
    return [folder, name.slice(slash + 1)];
  }

  /** Throws a planned or a random error. */
  #meet(call: 'read' | 'write' | 'sync'): void {
    const planned = this.#planned.findIndex((each) => each.call === call);
    const [plan] = planned < 0 ? [] : this.#planned.splice(planned, 1);
    const rate = this.faults[`${call}Error`];
    if (plan === undefined && (rate === 0 || this.#below(1_000_000) >= rate * 1_000_000)) return;
    const kind = plan?.kind ?? 'io';
    if (kind === 'io') this.counts.ioErrors++;
    else this.counts.fullErrors++;
    throw new DiskError(kind, `simulated failure of ${call}`);
  }

  #attempt(run: () => void): DiskError | undefined {
    try {
      run();
      return undefined;
    } catch (error) {
      if (error instanceof DiskError) return error;
      throw error;
    }
  }

  /** Completes the call after a delay, unless its process has died. */
  #call<T>(delayMs: number, run: () => T): Promise<T> {
    const life = this.#life;
    return new Promise((resolve, reject) => {
      const end = (): void => {
        if (life !== this.#life) return;
        try {
          resolve(run());
        } catch (error) {
          reject(error);
        }
      };
      this.#options.schedule(delayMs, () => {
        if (this.#hung === undefined) end();
        else this.#hung.push(end);
      });
    });
  }

  #syncDelay(): number {
    const { slowSync } = this.faults;
    if (slowSync > 0 && this.#below(1_000_000) < slowSync * 1_000_000) {
      this.counts.slowSyncs++;
      return this.#delay(slowSyncMs);
    }
    return this.#delay(this.#options.delays?.syncMs);
  }

  #delay(range: readonly [number, number] | undefined): number {
    if (range === undefined) return 0;
    return range[0] + (range[1] - range[0]) * (this.#options.random.uint32() / 2 ** 32);
  }

  #below(count: number): number {
    return this.#options.random.uint32() % count;
  }
}

function unreadable(name: string): DiskError {
  return new DiskError('io', `a sector cannot be read: ${name}`);
}
