/**
 * A file that reserves disk space, with `fallocate` or else by writing zeros. On a full disk, it
 * is shortened step by step to make room for snapshots.
 */
import {
  type Cancel,
  type Clock,
  type Disk,
  DiskError,
  type DiskFile,
} from '../../base/environment.ts';
import { diskFullRetryMs, removeIfThere, zeros } from './segments.ts';

/** On a full disk, a snapshot uses the reserved space in parts of this size, in bytes. */
const reservePieceBytes = 4 * 1_024 * 1_024;

interface SpaceReserveOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  /** Name of the file, and its folder. */
  readonly name: string;
  readonly folder: string;
  /** Called for disk errors other than a full disk. */
  readonly onFatal: (error: Error) => void;
}

/**
 * A file that has at least the wanted size, if possible. It grows in the background. `state`
 * reports if it cannot.
 */
export class SpaceReserve {
  readonly #options: SpaceReserveOptions;
  #wantedBytes = 0;
  #full = false;
  #isGivenUp = false;
  #isLent = false;
  #closed = false;
  /** Number of snapshots that wait for space. The file does not grow while there are any. */
  #waiting = 0;
  #retry: Cancel | undefined;
  /** Changes of the file's size run one after the other. */
  #work: Promise<void> = Promise.resolve();

  constructor(options: SpaceReserveOptions) {
    this.#options = options;
  }

  /** `reserve` if the space is in use, or if the disk has no room for it. */
  state(): 'ok' | 'reserve' {
    return this.#full || this.#isGivenUp ? 'reserve' : 'ok';
  }

  /** Whether some of the space was released and not reserved again. */
  get isGivenUp(): boolean {
    return this.#isGivenUp;
  }

  /** Whether the log is using the space. */
  get isLent(): boolean {
    return this.#isLent;
  }

  /** Sets the wanted size in bytes. If the file is smaller, it grows in the background. */
  want(bytes: number): void {
    if (bytes === this.#wantedBytes && this.state() === 'ok') return;
    this.#wantedBytes = bytes;
    this.#then(() => this.#grow());
  }

  /** Releases the space beyond the wanted size, even if that is little. */
  trim(): void {
    this.#then(() => this.#grow(1));
  }

  /**
   * Releases a part of the space. Resolves with false if there is less than `bytes`. `want`
   * reserves the space again.
   */
  async release(bytes: number): Promise<boolean> {
    let isFreed = false;
    this.#waiting += 1;
    this.#isGivenUp = true;
    this.#then(async () => {
      this.#waiting -= 1;
      this.#isGivenUp = true;
      isFreed = await this.#shrink(bytes);
    });
    await this.#work;
    return isFreed;
  }

  /** Releases all of the space. Reserves nothing until `giveBack` is called. */
  async lend(): Promise<void> {
    this.#isLent = true;
    this.#isGivenUp = true;
    this.#then(() => removeIfThere(this.#options.disk, this.#options.name));
    await this.#work;
  }

  /** Reserves the space again after `lend`. */
  giveBack(): void {
    this.#isLent = false;
    this.#then(() => this.#grow());
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#retry?.();
    await this.#work;
  }

  #then(step: () => Promise<void>): void {
    this.#work = this.#work.then(step).catch((error: unknown) => {
      this.#options.onFatal(error instanceof Error ? error : new Error(String(error)));
    });
  }

  async #open(): Promise<DiskFile> {
    const { disk, name } = this.#options;
    return await disk.open(name).catch(async (error: unknown) => {
      if (error instanceof DiskError && error.kind === 'missing') return await disk.create(name);
      throw error;
    });
  }

  /** Releases one part. Returns false if there was less than `bytes`. */
  async #shrink(bytes: number): Promise<boolean> {
    const { disk, name } = this.#options;
    let left = 0;
    try {
      const file = await disk.open(name);
      try {
        const size = await file.size();
        if (size < bytes) return false;
        left = size - reservePieceBytes;
        if (left > 0) await file.truncate(left);
      } finally {
        await file.close();
      }
    } catch (error) {
      if (error instanceof DiskError && error.kind === 'missing') return false;
      throw error;
    }
    if (left <= 0) await disk.remove(name);
    return true;
  }

  /** Also shortens a file that has more than `excessMax` times the wanted size. */
  async #grow(excessMax = 2): Promise<void> {
    if (this.#isLent) return;
    const { disk, folder } = this.#options;
    const isWanted = (): boolean => !this.#closed && !this.#isLent && this.#waiting === 0;
    try {
      const file = await this.#open();
      let size = 0;
      try {
        size = await file.size();
        if (size > excessMax * this.#wantedBytes) {
          // The wanted size is smaller now.
          size = this.#wantedBytes;
          await file.truncate(size);
          await file.sync();
        }
        while (size < this.#wantedBytes && isWanted()) {
          const bytes = Math.min(zeros.length, this.#wantedBytes - size);
          if (!(await file.allocate?.(size, bytes)))
            await file.write(size, zeros.subarray(0, bytes));
          await file.sync();
          size += bytes;
        }
      } finally {
        await file.close();
      }
      await disk.syncFolder(folder);
      if (size < this.#wantedBytes || this.#isLent) return;
      this.#full = false;
      this.#isGivenUp = false;
    } catch (error) {
      if (!(error instanceof DiskError) || error.kind !== 'full') throw error;
      this.#full = true;
      this.#tryAgainLater();
    }
  }

  #tryAgainLater(): void {
    if (this.#closed || this.#retry !== undefined) return;
    this.#retry = this.#options.clock.after(diskFullRetryMs, () => {
      this.#retry = undefined;
      this.#then(() => this.#grow());
    });
  }
}
