/** Warns at startup if the disk is too small for the events of its partitions. */
import { statfsSync } from 'node:fs';
import { logSegmentBytes } from '../node/storage/write-ahead-log.ts';

/** Disk space that a node without data needs: three log segments, and a reserve for snapshots. */
const emptyBytes = 3 * logSegmentBytes + 8 * 1_024 * 1_024;
/**
 * Number of copies of each event on the disk: one in each of the partition's two snapshots, and one
 * in the log.
 */
const copiesOfEvents = 3;

/** Size of the disk that holds a folder, in bytes. Undefined: the file system does not report it. */
export function diskBytesOf(folder: string): number | undefined {
  try {
    const { blocks, bsize } = statfsSync(folder);
    return blocks > 0 ? blocks * bsize : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns a warning if the disk can stay full even after all its tuples were taken, because events
 * for `notify` fill it. Undefined if the disk is large enough. `eventBytes`: the limit on the
 * events of one partition.
 */
export function smallDiskWarning({
  diskBytes,
  partitions,
  eventBytes,
}: {
  readonly diskBytes: number;
  readonly partitions: number;
  readonly eventBytes: number;
}): string | undefined {
  const copies = copiesOfEvents * partitions;
  const neededBytes = emptyBytes + copies * eventBytes;
  if (diskBytes >= neededBytes) return undefined;
  const small = `the disk is too small: it has ${megabytes(diskBytes)}, expected at least ${megabytes(neededBytes)}`;
  const fittingBytes = Math.floor((diskBytes - emptyBytes) / copies);
  if (fittingBytes < 0) return `${small}. Writes will fail with DISK_FULL`;
  return `${small}. Events of taken tuples can fill it, because they are kept for --event-age: enlarge the disk, or start all nodes with --event-bytes ${fittingBytes}`;
}

function megabytes(bytes: number): string {
  return `${Math.ceil(bytes / 1_000_000)} MB`;
}
