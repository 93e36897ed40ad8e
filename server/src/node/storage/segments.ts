/**
 * Creates and removes the files of the log. Segments are prepared in advance: first zeros are
 * written up to the full size, then the file gets its name. It is used when both are on disk.
 */
import { assert, present } from '../../base/assert.ts';
import {
  type Cancel,
  type Clock,
  type Disk,
  DiskError,
  type DiskFile,
} from '../../base/environment.ts';

/** Number of spare segments: the next one, and one more in case the disk becomes full. */
const logSparesTarget = 2;

/** Files grow by this many bytes between two syncs, so that other writes can run in between. */
export const zeros: Uint8Array = new Uint8Array(256 * 1_024);
/**
 * Segments get their zeros in writes of this size, in bytes. Linux caches a file in units as large as its
 * writes, and counts a whole unit as written whenever a frame changes a part of it. Smaller writes would
 * run on the main thread (`pooledWriteBytesMin`).
 */
const segmentWriteBytes = 64 * 1_024;
/** Pause before the log tries again to prepare segments after the disk was full, in ms. */
export const diskFullRetryMs = 1000;
/**
 * If all free disk space is reserved for snapshots, the log checks this often whether it can
 * prepare segments again, in ms. The check needs no disk access.
 */
const reservePollMs = 100;
/**
 * How many bytes of a snapshot are written between two syncs. A single large sync at the end would
 * delay writes to the log.
 */
export const snapshotSyncBytes: number = 4 * 1_024 * 1_024;

/** The folder of the log. */
export const logFolder = 'log';
const newName = `${logFolder}/new`;
const numberDigits = 12;

/** Name of a segment's file in the data folder. */
export function segmentName(number: number): string {
  return `${logFolder}/${String(number).padStart(numberDigits, '0')}`;
}

/** Number of the segment with this file name. Undefined for other files. */
export function segmentNumber(name: string): number | undefined {
  return name.length === numberDigits && /^\d+$/.test(name) ? Number(name) : undefined;
}

/** Whether the log has a segment. After its first write, it always has one. */
export async function hasSegments(disk: Disk): Promise<boolean> {
  return (await disk.list(logFolder)).some((name) => segmentNumber(name) !== undefined);
}

/** A segment that is ready for frames. */
export interface Segment {
  readonly number: number;
  readonly file: DiskFile;
  /** Size of the file when it was created. */
  readonly bytes: number;
}

/**
 * Decides how the log and the snapshots share a full disk. Snapshots need space as well, but after
 * them, old segments can be removed.
 */
export interface SharedRoom {
  /**
   * Whether the free space is reserved for a snapshot, so that no segment can be prepared now.
   * `isWaitedFor`: the log needs this segment to continue.
   */
  isSnapshots(isWaitedFor: boolean): boolean;
  /**
   * Frees the space that is reserved for snapshots. Called when the log needs a segment and the
   * disk is full.
   */
  lend(): Promise<void>;
  /** Called when the log can continue. The space can then be reserved for snapshots again. */
  giveBack(): void;
}

interface SegmentPoolOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly segmentBytes: number;
  /** Number of the next segment to prepare. */
  readonly next: number;
  /** Prepared segments from before the start, in order. */
  readonly spares: readonly Segment[];
  readonly room: SharedRoom;
  readonly onFatal: (error: Error) => void;
  /**
   * Called when the log needs a segment and the disk is full, once for each such wait. The pool
   * keeps trying, because other files may be removed.
   */
  readonly onStuck: (error: DiskError) => void;
}

/** Always keeps `logSparesTarget` segments ready. Prepares or removes one at a time. */
export class SegmentPool {
  readonly #options: SegmentPoolOptions;
  readonly #spares: Segment[];
  readonly #removals: number[] = [];
  #next: number;
  #waiting: ((segment: Segment) => void) | undefined;
  #working = false;
  #closed = false;
  /** Whether the disk was full at the last attempt to prepare a segment. */
  #full = false;
  #retry: Cancel | undefined;
  /** Whether the log, which is waiting, has also got the space that is reserved for snapshots. */
  #hasLent = false;
  /** Whether `onStuck` was called for this wait. */
  #isTold = false;
  #idle: (() => void) | undefined;

  constructor(options: SegmentPoolOptions) {
    this.#options = options;
    this.#spares = [...options.spares];
    this.#next = options.next;
  }

  /**
   * `reserve` if no segment can be prepared. The spare segments may then be the only free space.
   */
  reserveState(): 'ok' | 'reserve' {
    return this.#full ? 'reserve' : 'ok';
  }

  /** The prepared segments, in order. */
  get spares(): readonly Segment[] {
    return this.#spares;
  }

  /** Starts to prepare segments in the background. */
  start(): void {
    this.#work();
  }

  /** Returns the next segment, and waits until it is ready. Only one caller at a time. */
  take(): Promise<Segment> {
    assert(this.#waiting === undefined, 'only one caller can wait for a segment');
    return new Promise((resolve) => {
      this.#waiting = resolve;
      this.#isTold = false;
      this.#hand();
      // A waiting log can use space that spare segments cannot, so try again at once.
      if (this.#waiting !== undefined) this.#retryNow();
      this.#work();
    });
  }

  /** Removes a segment that no group needs. Segments are removed in the order of the calls. */
  remove(number: number): void {
    this.#removals.push(number);
    this.#work();
  }

  /** Stops preparing segments, and closes the spare ones. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#retry?.();
    if (this.#working) await new Promise<void>((resolve) => (this.#idle = resolve));
    for (const spare of this.#spares) await spare.file.close();
  }

  #hand(): void {
    const take = this.#waiting;
    if (take === undefined || this.#spares.length === 0) return;
    this.#waiting = undefined;
    take(present(this.#spares.shift(), 'there must be a spare segment'));
  }

  #work(): void {
    if (this.#working || this.#closed) return;
    const isMissing = this.#spares.length < logSparesTarget && this.#retry === undefined;
    const wanted = isMissing && !this.#yields;
    if (isMissing && !wanted) this.#workLater(reservePollMs);
    if (this.#removals.length === 0 && !wanted) return;
    this.#working = true;
    const step = this.#removals.length > 0 ? this.#removeFirst() : this.#prepare();
    step.then(
      () => this.#worked(),
      (error: unknown) => {
        this.#closed = true;
        this.#worked();
        this.#options.onFatal(error instanceof Error ? error : new Error(String(error)));
      },
    );
  }

  #worked(): void {
    this.#working = false;
    this.#idle?.();
    this.#hand();
    this.#work();
  }

  async #removeFirst(): Promise<void> {
    const number = present(this.#removals.shift(), 'there must be a segment to remove');
    await removeIfThere(this.#options.disk, segmentName(number));
    // Sync before the next removal. Otherwise a power failure could leave a gap between segments.
    await this.#options.disk.syncFolder(logFolder);
    this.#retryNow();
  }

  async #prepare(): Promise<void> {
    const { disk, segmentBytes } = this.#options;
    let file: DiskFile | undefined;
    try {
      file = await writeZeros(disk, newName, segmentBytes, {
        stop: () => this.#closed || this.#yields,
        isUrgent: () => this.#waiting !== undefined,
      });
      if (file === undefined) return;
      await disk.rename(newName, segmentName(this.#next));
      await disk.syncFolder(logFolder);
      this.#spares.push({ number: this.#next, file, bytes: segmentBytes });
      this.#next++;
      this.#full = false;
      if (this.#hasLent) this.#options.room.giveBack();
      this.#hasLent = false;
    } catch (error) {
      if (!(error instanceof DiskError) || error.kind !== 'full') throw error;
      await file?.close();
      this.#full = true;
      await removeIfThere(disk, newName);
      await this.#isStuck(error);
    }
  }

  async #isStuck(error: DiskError): Promise<void> {
    if (this.#waiting !== undefined && !this.#hasLent) {
      this.#hasLent = true;
      await this.#options.room.lend();
      return;
    }
    if (this.#waiting !== undefined && !this.#isTold) {
      this.#isTold = true;
      this.#options.onStuck(error);
    }
    if (!this.#closed) this.#workLater(diskFullRetryMs);
  }

  get #yields(): boolean {
    return this.#options.room.isSnapshots(this.#waiting !== undefined);
  }

  #retryNow(): void {
    this.#retry?.();
    this.#retry = undefined;
  }

  #workLater(delayMs: number): void {
    this.#retry = this.#options.clock.after(delayMs, () => {
      this.#retry = undefined;
      this.#work();
    });
  }
}

/**
 * Creates a file of zeros. When it resolves, the zeros are on disk, but the name of the file may
 * not be. If `stop` returns true in the meantime, removes the file and resolves with undefined.
 */
async function writeZeros(
  disk: Disk,
  name: string,
  bytes: number,
  {
    stop,
    isUrgent,
  }: {
    readonly stop: () => boolean;
    /**
     * Whether the log is waiting for this file. Then there are no syncs of the log that could be
     * delayed.
     */
    readonly isUrgent: () => boolean;
  },
): Promise<DiskFile | undefined> {
  await removeIfThere(disk, name);
  const file = await disk.create(name);
  try {
    let synced = 0;
    for (let offset = 0; offset < bytes && !stop();) {
      const size = Math.min(segmentWriteBytes, bytes - offset);
      await file.write(offset, zeros.subarray(0, size));
      offset += size;
      // Sync in steps, because one large sync would delay those of the log.
      const stepBytes = isUrgent() ? snapshotSyncBytes : zeros.length;
      if (offset < bytes && offset - synced < stepBytes) continue;
      await file.sync();
      synced = offset;
    }
  } catch (error) {
    await file.close();
    throw error;
  }
  if (!stop()) return file;
  await file.close();
  await removeIfThere(disk, name);
  return undefined;
}

/** Removes a file if it exists. */
export async function removeIfThere(disk: Disk, name: string): Promise<void> {
  try {
    await disk.remove(name);
  } catch (error) {
    if (!(error instanceof DiskError) || error.kind !== 'missing') throw error;
  }
}
