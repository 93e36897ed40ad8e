/**
 * The storage of a node: its log, its snapshots and their files. Snapshots are opened first, because they decide
 * which log entries are needed.
 */
import { assert } from '../../base/assert.ts';
import type { Clock, Disk } from '../../base/environment.ts';
import type { GroupId } from '../../base/ids.ts';
import { LogDamaged } from './damage.ts';
import type { RecoveredGroup, ReplicaRecord } from './entry.ts';
import { FileStore, filesFolder } from './file-store.ts';
import { hasIdentity, openIdentity } from './log-identity.ts';
import { logFolder } from './segments.ts';
import type { SnapshotSummary } from './snapshot-file.ts';
import { snapshotFolder } from './snapshot-name.ts';
import type { SnapshotWriter } from './snapshot-writer.ts';
import { SnapshotStore, type SnapshotStoreOptions } from './snapshots.ts';
import { type LogOptions, WriteAheadLog } from './write-ahead-log.ts';

export interface StorageOptions extends Omit<LogOptions, 'bases' | 'room'> {
  /**
   * Disk space to reserve for the first snapshot, whose size is unknown, in bytes. In production:
   * `snapshotReserveBytesMin`.
   */
  readonly reserveBytesMin: number;
  /** See `FileStoreOptions`. */
  readonly fileBytes?: number;
  /** Receives the snapshots while they are verified. See `SnapshotStoreOptions.reading`. */
  readonly reading?: Required<SnapshotStoreOptions>['reading'];
}

export interface OpenedStorage {
  readonly storage: Storage;
  /**
   * The groups, sorted. Apply their entries to their newest snapshots in `storage.snapshots`. A
   * group that is missing here has neither entries nor a snapshot.
   */
  readonly recovered: readonly RecoveredGroup[];
  /** Warnings for the operator. */
  readonly warnings: readonly string[];
}

/** Removes the log, the snapshots and their files. Call it again if it was interrupted. */
export async function removeStorage(disk: Disk): Promise<void> {
  for (const folder of [filesFolder, snapshotFolder, logFolder]) {
    const names = await disk.list(folder);
    for (const name of names) await disk.remove(`${folder}/${name}`);
    if (names.length > 0) await disk.syncFolder(folder);
  }
}

export class Storage {
  readonly log: WriteAheadLog;
  readonly snapshots: SnapshotStore;
  readonly files: FileStore;

  private constructor(log: WriteAheadLog, snapshots: SnapshotStore, files: FileStore) {
    this.files = files;
    this.log = log;
    this.snapshots = snapshots;
  }

  /**
   * Opens the storage. Rejects with DiskError, LogDamaged or FormatError. After the last two, the
   * node must not serve requests.
   */
  static async open(disk: Disk, clock: Clock, options: StorageOptions): Promise<OpenedStorage> {
    // The identity of the log is the first file that is ever written. If it is missing, the log was
    // lost.
    if (!(await hasIdentity(disk)) && (await disk.list(snapshotFolder)).length > 0)
      throw new LogDamaged('there are snapshots, but the log is missing', {
        file: logFolder,
        offset: 0,
      });
    await openIdentity(disk, options);
    const files = await FileStore.open(disk, options);
    const { snapshots, warnings } = await SnapshotStore.open(disk, clock, { ...options, files });
    let log: WriteAheadLog | undefined;
    try {
      const opened = await WriteAheadLog.open(disk, clock, {
        ...options,
        bases: snapshots.bases(),
        room: snapshots.room,
      });
      log = opened.log;
      const storage = new Storage(log, snapshots, files);
      // If a power failure has interrupted the removal of a replica, complete it: the tombstone is
      // on disk, but the replica's snapshots are still there.
      await snapshots.removeDead(
        opened.recovered.flatMap(({ replica }) => (replica === undefined ? [] : [replica])),
      );
      return {
        storage,
        recovered: opened.recovered,
        warnings: [...warnings, ...opened.warnings],
      };
    } catch (error) {
      await snapshots.close();
      // Without this, the log would continue to prepare segments.
      await log?.close();
      if (!(error instanceof LogDamaged) || warnings.length === 0) throw error;
      throw new LogDamaged([error.what, ...warnings].join('; '), error.place, { cause: error });
    }
  }

  /**
   * Completes a snapshot: first the file and its name, then its mark in the log. Then removes older
   * snapshots. Rejects with DiskError like `SnapshotWriter.add`.
   */
  async complete(writer: SnapshotWriter, stateHash: bigint): Promise<SnapshotSummary> {
    const summary = await writer.finish(stateHash);
    const { mark } = summary;
    const replica = this.log.replicaOf(mark.group)?.replica ?? 0;
    assert(summary.replica === replica, 'the snapshot must be from the current replica');
    // Meanwhile, a newer snapshot may have arrived from the leader. Or this file replaces a damaged
    // one with the same mark. Do not repeat that mark: the older snapshot and the log after it are
    // still needed until the new file is verified.
    if (mark.index > this.log.markOf(mark.group).index) {
      await this.log.save({ group: mark.group, mark });
    }
    await this.snapshots.retire(mark.group);
    return summary;
  }

  /**
   * Verifies a group's newest snapshot, and appends its mark again. After that, the log is needed
   * only from this snapshot on. Call it for idle groups that `log.holders()` lists with
   * `repeated-mark`. Rejects with SnapshotDamaged. Then the group needs a new snapshot.
   */
  async confirm(group: GroupId): Promise<void> {
    await this.snapshots.verify(group);
    const newest = this.snapshots.newest(group);
    if (newest === undefined) return;
    await this.log.save({ group, mark: newest.mark });
  }

  /**
   * Removes a replica: first writes its tombstone, then deletes its snapshots. Segments that only
   * this replica needed are removed later. No snapshot of the group may be running, and nothing may
   * be appended for the replica afterwards. Rejects with DiskError. The next start then completes
   * the removal.
   */
  async bury(group: GroupId, replica: number): Promise<void> {
    assert(
      !this.snapshots.isUnderWay(group),
      'the snapshot must end before the replica is removed',
    );
    const tombstone: ReplicaRecord = { group, replica, state: 'removed' };
    await this.log.save({ group, replica: tombstone });
    await this.snapshots.removeDead([tombstone]);
  }

  /**
   * `reserve` if the disk is full. Reject writes then, but accept takes, receipts, expiry and
   * snapshots.
   */
  reserveState(): 'ok' | 'reserve' {
    const states = [this.log.reserveState(), this.snapshots.reserveState()];
    return states.includes('reserve') ? 'reserve' : 'ok';
  }

  /** Waits until all records are on disk, then closes the files. No snapshot may be running. */
  async close(): Promise<void> {
    await this.snapshots.close();
    await this.log.close();
  }
}
