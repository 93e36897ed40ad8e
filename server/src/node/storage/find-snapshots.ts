/** Finds the intact snapshots in a data folder. Only reads. */
import type { Disk } from '../../base/environment.ts';
import type { GroupId } from '../../base/ids.ts';
import { SnapshotDamaged } from './damage.ts';
import type { SnapshotMark } from './entry.ts';
import type { FileStore } from './file-store.ts';
import {
  type SnapshotOrigin,
  SnapshotReader,
  type SnapshotSummary,
  snapshotReadBytes,
} from './snapshot-file.ts';
import { markNamed, snapshotFolder, snapshotName } from './snapshot-name.ts';

/** Receives the chunks of a snapshot in order. The bytes are valid only during the call. */
export type SeeChunk = (chunk: Uint8Array) => void;

interface DamagedSnapshot {
  readonly mark: SnapshotMark;
  readonly error: SnapshotDamaged;
}

interface FoundSnapshots {
  /**
   * Snapshots of the newest replica of each group, the newest first. Only the first one was read
   * completely.
   */
  readonly usable: ReadonlyMap<GroupId, SnapshotSummary[]>;
  readonly damaged: readonly DamagedSnapshot[];
}

/**
 * Reads the newest snapshot of each group completely, or the previous one if the newest is damaged.
 * `reading` is called before each snapshot, and receives its chunks. Rejects with FormatError or
 * DiskError. `files` learns which files the snapshots need.
 */
export async function findSnapshots(
  disk: Disk,
  reading: (mark: SnapshotMark) => SeeChunk,
  files?: FileStore,
): Promise<FoundSnapshots> {
  const damaged: DamagedSnapshot[] = [];
  const usable = new Map<GroupId, SnapshotSummary[]>();
  const memory = new Uint8Array(snapshotReadBytes);
  for (const [group, found] of await readOrigins(disk, damaged)) {
    for (const each of found) files?.expect(group, each.files ?? new Map());
    // Replica numbers only grow. Snapshots of earlier replicas must not be restored.
    const replica = Math.max(...found.map((each) => each.replica));
    const candidates = found.filter((each) => each.replica === replica);
    for (const [position, { mark }] of candidates.entries()) {
      try {
        const see = reading(mark);
        const read = (reader: SnapshotReader): Promise<SnapshotSummary> => reader.read(mark, see);
        const newest = await withSnapshot(disk, mark, read, memory);
        usable.set(group, [newest, ...candidates.slice(position + 1)]);
        break;
      } catch (error) {
        if (!(error instanceof SnapshotDamaged)) throw error;
        damaged.push({ mark, error });
      }
    }
  }
  return { usable, damaged };
}

/** Lists all snapshots with an intact header, the newest first for each group. */
async function readOrigins(
  disk: Disk,
  damaged: DamagedSnapshot[],
): Promise<ReadonlyMap<GroupId, SnapshotSummary[]>> {
  const found = new Map<GroupId, SnapshotSummary[]>();
  for (const name of [...(await disk.list(snapshotFolder))].reverse()) {
    const mark = markNamed(name);
    if (mark === undefined) continue;
    const known = found.get(mark.group) ?? [];
    try {
      const read = async (reader: SnapshotReader): Promise<SnapshotSummary> => {
        const origin = await reader.readOrigin(mark);
        return { mark, ...origin, stateHash: 0n, bytes: await reader.fileBytes() };
      };
      found.set(mark.group, [...known, await withSnapshot(disk, mark, read)]);
    } catch (error) {
      if (!(error instanceof SnapshotDamaged)) throw error;
      damaged.push({ mark, error });
    }
  }
  return found;
}

/** Reads a snapshot's header. */
export async function readOrigin(disk: Disk, mark: SnapshotMark): Promise<SnapshotOrigin> {
  return await withSnapshot(disk, mark, (reader) => reader.readOrigin(mark));
}

/** Opens a snapshot file, calls a function with it and closes it. */
export async function withSnapshot<T>(
  disk: Disk,
  mark: SnapshotMark,
  run: (reader: SnapshotReader) => Promise<T>,
  memory?: Uint8Array,
): Promise<T> {
  const name = snapshotName(mark);
  const file = await disk.open(name);
  try {
    return await run(new SnapshotReader(file, name, memory));
  } finally {
    await file.close();
  }
}
