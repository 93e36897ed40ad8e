/**
 * `tuplet serve` with faults that the round controls by messages: a slow or full disk, and a wall
 * clock that jumps. Everything else is the real server.
 */
import { Command } from 'commander';
import { type Clock, type Disk, DiskError, type DiskFile } from '../src/base/environment.ts';
import { addServe } from '../src/cli/commands/serve-command.ts';
import { hostClock } from '../src/node/system/clock.ts';
import { HostDisk } from '../src/node/system/disk.ts';

/** The present faults. */
export interface Breakage {
  /** Additional milliseconds of each sync. */
  readonly slowSyncMs?: number;
  /** Whether the disk is full. */
  readonly isFull?: boolean;
  /** Error of the wall clock in milliseconds. */
  readonly wallOffMs?: number;
}

let broken: Required<Breakage> = { slowSyncMs: 0, isFull: false, wallOffMs: 0 };
process.on('message', (breakage: Breakage) => {
  broken = { ...broken, ...breakage };
});
// End with the round.
process.on('disconnect', () => process.exit(2));

/** A file that cannot grow while the disk is full. */
class BreakableFile implements DiskFile {
  readonly #file: DiskFile;
  #size: number;

  constructor(file: DiskFile, size: number) {
    this.#file = file;
    this.#size = size;
  }

  async write(offset: number, bytes: Uint8Array): Promise<void> {
    if (broken.isFull && offset + bytes.length > this.#size) throw full();
    this.#size = Math.max(this.#size, offset + bytes.length);
    await this.#file.write(offset, bytes);
  }
  async writeThrough(offset: number, bytes: Uint8Array): Promise<void> {
    if (broken.isFull && offset + bytes.length > this.#size) throw full();
    this.#size = Math.max(this.#size, offset + bytes.length);
    const { slowSyncMs } = broken;
    if (slowSyncMs > 0) await new Promise((resolve) => setTimeout(resolve, slowSyncMs));
    if (this.#file.writeThrough === undefined) throw new Error('a real disk can write through');
    await this.#file.writeThrough(offset, bytes);
  }
  read(offset: number, size: number, scratch?: Uint8Array): Promise<Uint8Array> {
    return this.#file.read(offset, size, scratch);
  }
  async sync(): Promise<void> {
    const { slowSyncMs } = broken;
    if (slowSyncMs > 0) await new Promise((resolve) => setTimeout(resolve, slowSyncMs));
    await this.#file.sync();
  }
  size(): Promise<number> {
    return this.#file.size();
  }
  async truncate(size: number): Promise<void> {
    this.#size = size;
    await this.#file.truncate(size);
  }
  close(): Promise<void> {
    return this.#file.close();
  }
}

function full(): DiskError {
  return new DiskError('full', 'no space is left: the round has taken it away');
}

function breakable(disk: Disk): Disk {
  return {
    open: async (name) => {
      const file = await disk.open(name);
      return new BreakableFile(file, await file.size());
    },
    create: async (name) => {
      if (broken.isFull) throw full();
      return new BreakableFile(await disk.create(name), 0);
    },
    readNow: (name, offset, size) => disk.readNow(name, offset, size),
    rename: (from, to) => disk.rename(from, to),
    link: (from, to) => disk.link(from, to),
    remove: (name) => disk.remove(name),
    list: (folder) => disk.list(folder),
    makeFolder: (folder) => disk.makeFolder(folder),
    syncFolder: (folder) => disk.syncFolder(folder),
    lock: () => disk.lock(),
  };
}

const clock: Clock = { ...hostClock, wallMs: () => hostClock.wallMs() + broken.wallOffMs };
const program = new Command('torture-server');
addServe(program, async (dataDir) => ({ disk: breakable(await HostDisk.open(dataDir)), clock }));
await program.parseAsync();
