import { statfs } from 'node:fs/promises';
import { logSegmentBytes } from '../../node/storage/write-ahead-log.ts';
import type { Capacity } from '../../schema/gen/coordination.ts';

/** The disk counts as nearly full if less than this share of it is free. */
const diskLimitShare = 0.1;
/** On a large disk, this much free space is enough, in bytes. */
const diskLimitBytesMax = 10 * 1024 * 1_024 * 1_024;

/** Free space on the disk with the data folder. */
export interface FreeSpace {
  readonly sizeBytes: number;
  readonly availableBytes: number;
  /** The disk counts as nearly full below this free space. */
  readonly limitBytes: number;
}

/** Measures the free space of the disk, and decides when it counts as nearly full. */
export class DiskSpace {
  readonly #folder: string | undefined;
  readonly #replicaBytes: () => number;
  #space: FreeSpace | undefined;
  /** The size of the replicas when the last measurement began. */
  #measuredBytes = 0;

  /** `folder` is undefined if the data is in memory. `replicaBytes`: the disk space that the replicas need. */
  constructor(folder: string | undefined, replicaBytes: () => number) {
    this.#replicaBytes = replicaBytes;
    this.#folder = folder;
  }

  /** The last measurement. Undefined if there is none. */
  get space(): FreeSpace | undefined {
    return this.#space;
  }

  /** The space for new replicas. `isFull`: writes fail whatever was measured, as with a disk quota. */
  capacity(isFull: boolean): Capacity | undefined {
    if (this.#space === undefined) return undefined;
    const { sizeBytes, availableBytes, limitBytes } = this.#space;
    // Several replicas can arrive between two measurements.
    const addedBytes = Math.max(0, this.#replicaBytes() - this.#measuredBytes);
    return {
      usedBytes: isFull ? sizeBytes : Math.max(0, sizeBytes - availableBytes) + addedBytes,
      limitBytes: sizeBytes,
      // Half, so that the alarm warns before the disk stops moves.
      reserveBytes: Math.ceil(limitBytes / 2),
    };
  }

  /** Measures again. Never rejects. Can take long if the disk hangs. */
  async poll(): Promise<void> {
    if (this.#folder === undefined) return;
    const replicaBytes = this.#replicaBytes();
    try {
      const { blocks, bavail, bsize } = await statfs(this.#folder);
      this.#measuredBytes = replicaBytes;
      // Some file systems do not report their size.
      this.#space = blocks === 0 ? undefined : freeSpaceOf(blocks * bsize, bavail * bsize);
    } catch {
      this.#space = undefined;
    }
  }
}

/**
 * The log rejects writes when the disk has no room for its next segments. The limit leaves the
 * operator time to react before that.
 */
export function freeSpaceOf(sizeBytes: number, availableBytes: number): FreeSpace {
  const share = Math.max(4 * logSegmentBytes, diskLimitShare * sizeBytes);
  return { sizeBytes, availableBytes, limitBytes: Math.min(diskLimitBytesMax, share) };
}
