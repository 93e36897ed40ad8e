/** Keeps the two newest snapshots of each group on disk, and verifies them at the start. */
import { type Clock, type Disk, DiskError } from '../../base/environment.ts';
import { FormatError } from '../../base/format-error.ts';
import type { GroupId } from '../../base/ids.ts';
import { SnapshotDamaged } from './damage.ts';
import type { ReplicaRecord, SnapshotBase, SnapshotMark } from './entry.ts';
import type { FileStore, StoredFile } from './file-store.ts';
import { findSnapshots, readOrigin, type SeeChunk } from './find-snapshots.ts';
import { OpenSnapshot } from './open-snapshot.ts';
import { removeIfThere, type SharedRoom } from './segments.ts';
import { type SnapshotOrigin, SnapshotReader, type SnapshotSummary } from './snapshot-file.ts';
import { markNamed, snapshotFolder, snapshotName } from './snapshot-name.ts';
import { SnapshotWriter, unfinishedSuffix, withReserve } from './snapshot-writer.ts';
import { SpaceReserve } from './space-reserve.ts';

export type { SeeChunk } from './find-snapshots.ts';
export { snapshotName } from './snapshot-name.ts';

/**
 * Number of snapshots per group: the newest, and the previous one in case the newest is damaged.
 */
export const snapshotsKept = 2;

/** One of the two snapshots of a group. */
export type Age = 'newest' | 'older';

const reserveName = `${snapshotFolder}/reserve`;
/** More space is reserved than needed now, so that the reserve rarely has to grow. */
const reserveShare = 1.5;

export interface SnapshotStoreOptions {
  /** The files that snapshots can name. */
  readonly files?: FileStore;
  /**
   * Disk space to reserve for the first snapshot, whose size is unknown, in bytes. In production:
   * `snapshotReserveBytesMin`.
   */
  readonly reserveBytesMin: number;
  /** Called if the reserved file causes a disk error other than a full disk. */
  readonly onFatal: (error: Error) => void;
  /**
   * Called at the start, before a snapshot is read. The returned function receives the chunks, and
   * can throw. If the newest snapshot of a group is damaged, this is called again for the previous
   * one. Use only the chunks of the last call, and none if `newest` returns no snapshot for the
   * group.
   */
  readonly reading?: (mark: SnapshotMark) => SeeChunk;
}

export interface OpenedSnapshots {
  readonly snapshots: SnapshotStore;
  /** Warnings about damaged snapshots, which are not used. */
  readonly warnings: readonly string[];
}

/** Whether the data folder has a snapshot, intact or damaged. */
export async function hasSnapshots(disk: Disk): Promise<boolean> {
  const names = await disk.list(snapshotFolder);
  return names.some((name) => markNamed(name) !== undefined);
}

const nowhere: SnapshotOrigin = { replica: 0, context: new Uint8Array(0) };

export class SnapshotStore {
  readonly #disk: Disk;
  readonly #files: FileStore | undefined;
  readonly #reserveBytesMin: number;
  readonly #reading: (mark: SnapshotMark) => SeeChunk;
  readonly #reserve: SpaceReserve;
  /** Complete snapshots of the newest replica of each group, the newest first. */
  readonly #usable = new Map<GroupId, SnapshotSummary[]>();
  /** Damage that was found after the start. */
  readonly #damages = new WeakMap<SnapshotSummary, SnapshotDamaged>();
  /** The last value that was passed to `keepRoom`. */
  #neededBytes = 0;
  /** Number of snapshots of each group that are being written. */
  readonly #underWay = new Map<GroupId, number>();
  /** Number of snapshots whose files are growing. */
  #growing = 0;
  /** Number of snapshots since the start. Gives each a unique temporary name. */
  #begun = 0;

  /**
   * Decides what uses the free space of a full disk. First comes a snapshot that is being written.
   * Then comes a log that needs a segment to continue, because it must record the snapshot, after
   * which old segments can be removed. Spare segments come last.
   */
  readonly room: SharedRoom = {
    isSnapshots: (isWaitedFor) =>
      isWaitedFor
        ? this.#reserve.isGivenUp && this.#growing > 0 && !this.#reserve.isLent
        : this.#reserve.state() === 'reserve',
    lend: () => this.#reserve.lend(),
    giveBack: () => this.#reserve.giveBack(),
  };

  private constructor(disk: Disk, clock: Clock, options: SnapshotStoreOptions) {
    this.#disk = disk;
    this.#files = options.files;
    this.#reserveBytesMin = options.reserveBytesMin;
    this.#reading = options.reading ?? (() => () => undefined);
    const { onFatal } = options;
    this.#reserve = new SpaceReserve({
      disk,
      clock,
      name: reserveName,
      folder: snapshotFolder,
      onFatal,
    });
  }

  /**
   * Removes incomplete snapshots. Reads the newest one of each group completely, or the previous
   * one if the newest is damaged. Rejects with FormatError or DiskError.
   */
  static async open(
    disk: Disk,
    clock: Clock,
    options: SnapshotStoreOptions,
  ): Promise<OpenedSnapshots> {
    const store = new SnapshotStore(disk, clock, options);
    await disk.makeFolder(snapshotFolder);
    await disk.syncFolder('');
    // After a power failure, some file names may not be on disk yet. The contents of these files
    // are.
    await disk.syncFolder(snapshotFolder);
    for (const name of await disk.list(snapshotFolder)) {
      if (name.endsWith(unfinishedSuffix)) await disk.remove(`${snapshotFolder}/${name}`);
    }
    const { files } = options;
    const { usable, damaged } = await findSnapshots(disk, store.#reading, files);
    for (const [group, snapshots] of usable) store.#usable.set(group, snapshots);
    const warnings = damaged.map(
      ({ error }) => `${error.message}; an older one is used if the log has all entries since then`,
    );
    store.#wantReserve();
    return { snapshots: store, warnings };
  }

  /**
   * The newest complete snapshot of each group. The log must continue from these
   * (`LogOptions.bases`).
   */
  bases(): ReadonlyMap<GroupId, SnapshotBase> {
    const bases = new Map<GroupId, SnapshotBase>();
    for (const [group, [newest]] of this.#usable) {
      if (newest !== undefined) bases.set(group, { ...newest.mark, replica: newest.replica });
    }
    return bases;
  }

  /** The newest complete snapshot of a group. */
  newest(group: GroupId): SnapshotSummary | undefined {
    return this.#usable.get(group)?.[0];
  }

  /**
   * Yields the chunks of a group's newest snapshot, or nothing if there is none. Each chunk is
   * valid until the next one is requested. Newer snapshots can be written in the meantime. Rejects
   * with SnapshotDamaged or DiskError.
   */
  async *chunksOf(
    group: GroupId,
    age: Age = 'newest',
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const file = await this.open(group, age);
    if (file === undefined) return;
    try {
      yield* file.chunks();
    } finally {
      await file.close();
    }
  }

  /**
   * Opens a group's newest snapshot, so that it can be read after newer ones have replaced it.
   * Undefined if there is none. Rejects with SnapshotDamaged if its file is missing.
   */
  async open(group: GroupId, age: Age = 'newest'): Promise<OpenSnapshot | undefined> {
    const summary = this.#summary(group, age);
    if (summary === undefined) return undefined;
    const name = snapshotName(summary.mark);
    const release = summary.files?.size ? this.#files?.hold(summary.files) : undefined;
    const note = (damage: SnapshotDamaged): void => void this.#damages.set(summary, damage);
    const file = await this.#disk.open(name).catch((error: unknown) => {
      release?.();
      if (!(error instanceof DiskError && error.kind === 'missing')) throw error;
      const damage = new SnapshotDamaged('it is missing', { file: name, offset: 0 });
      note(damage);
      throw damage;
    });
    const read = (): AsyncGenerator<Uint8Array> =>
      new SnapshotReader(file, name).chunks(summary.mark);
    return new OpenSnapshot(file, read, note, release);
  }

  #summary(group: GroupId, age: Age): SnapshotSummary | undefined {
    return this.#usable.get(group)?.[age === 'newest' ? 0 : 1];
  }

  /** The newer one of its group's snapshots that needs a file. Undefined if none does. */
  naming({ group, number }: StoredFile): Age | undefined {
    const at = this.#usable.get(group)?.findIndex(({ files }) => files?.has(number)) ?? -1;
    if (at < 0) return undefined;
    return at === 0 ? 'newest' : 'older';
  }

  /**
   * Runs a write to other files that a snapshot needs before it can free space. On a full disk, gives it
   * reserved space and tries again.
   */
  async withReserve<T>(write: () => Promise<T>): Promise<T> {
    try {
      return await withReserve(this.#reserve, write);
    } finally {
      this.#wantReserve();
    }
  }

  /** The damage that `chunksOf` has found in a snapshot. The group must then replace or remove it. */
  damageOf(group: GroupId, age: Age = 'newest'): SnapshotDamaged | undefined {
    const summary = this.#summary(group, age);
    return summary && this.#damages.get(summary);
  }

  /** Lets a group's newest snapshot count as damaged if it needs one of these files. */
  condemn(group: GroupId, files: readonly number[]): void {
    const newest = this.newest(group);
    if (newest === undefined || !files.some((number) => newest.files?.has(number))) return;
    const place = { file: snapshotName(newest.mark), offset: 0 };
    this.#damages.set(newest, new SnapshotDamaged('it needs a damaged file', place));
  }

  /** Reads a group's newest snapshot completely. Rejects with SnapshotDamaged. */
  async verify(group: GroupId): Promise<void> {
    for await (const chunk of this.chunksOf(group)) void chunk;
  }

  /**
   * Starts a snapshot that the group writes or that its leader sends. Several can be written at the
   * same time, even with the same mark. If the size in bytes is known and the snapshot will not
   * fit, it does not use up the reserved space. Rejects with DiskError.
   */
  async begin(
    mark: SnapshotMark,
    origin: SnapshotOrigin = nowhere,
    bytes = 0,
  ): Promise<SnapshotWriter> {
    const { group } = mark;
    const name = snapshotName(mark);
    this.#begun += 1;
    this.#underWay.set(group, (this.#underWay.get(group) ?? 0) + 1);
    this.#growing += 1;
    let grows = true;
    const sealed = (): void => {
      if (grows) this.#growing -= 1;
      grows = false;
    };
    const ended = (summary: SnapshotSummary | undefined): void => {
      sealed();
      this.#underWay.set(group, (this.#underWay.get(group) ?? 0) - 1);
      if (summary !== undefined) this.#finished(summary);
      // An earlier snapshot that was stopped may have used up the reserved space.
      this.#wantReserve();
    };
    try {
      return await SnapshotWriter.begin({
        disk: this.#disk,
        reserve: this.#reserve,
        folder: snapshotFolder,
        name,
        unfinishedName: `${name}.${this.#begun}${unfinishedSuffix}`,
        mark,
        origin,
        bytes,
        sealed,
        ended,
      });
    } catch (error) {
      ended(undefined);
      throw error;
    }
  }

  #finished(summary: SnapshotSummary): void {
    const { group, index } = summary.mark;
    const others = (this.#usable.get(group) ?? []).filter(
      ({ mark, replica }) => mark.index !== index && replica === summary.replica,
    );
    const all = [summary, ...others].sort((one, other) => other.mark.index - one.mark.index);
    this.#usable.set(group, all);
  }

  /**
   * Reserves disk space for the next snapshots. Cheap if the number has hardly changed. A full disk gets space
   * back sooner, or it would stay full until half of the data is gone.
   */
  keepRoom(bytes: number, isFull: boolean): void {
    const excessMax = isFull ? 1.1 : 2;
    if (bytes <= this.#neededBytes * 1.25 && bytes * excessMax >= this.#neededBytes) return;
    this.#neededBytes = bytes;
    this.#wantReserve();
    if (isFull) this.#reserve.trim();
  }

  /** Size of all snapshots of a group, in bytes. */
  bytesOf(group: GroupId): number {
    return (this.#usable.get(group) ?? []).reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Size of a group's previous snapshot in bytes. 0 if there is none. */
  olderBytes(group: GroupId): number {
    return this.#usable.get(group)?.[1]?.bytes ?? 0;
  }

  /** Whether a snapshot of a group is being written. */
  isUnderWay(group: GroupId): boolean {
    return (this.#underWay.get(group) ?? 0) > 0;
  }

  /**
   * Removes the snapshots of removed replicas. Call it when their tombstones are on disk. If this
   * node has no replica of the group, removes all its snapshots, otherwise only those of earlier
   * replicas.
   */
  async removeDead(replicas: readonly ReplicaRecord[]): Promise<void> {
    const records = new Map(replicas.map((record) => [record.group, record]));
    let removed = false;
    for (const name of await this.#disk.list(snapshotFolder)) {
      const mark = markNamed(name);
      const record = mark === undefined ? undefined : records.get(mark.group);
      if (mark === undefined || record === undefined) continue;
      if (record.state === 'living' && !(await this.#isOfAnother(mark, record))) continue;
      await this.#disk.remove(`${snapshotFolder}/${name}`);
      removed = true;
    }
    for (const { group, state, replica } of replicas) {
      const newest = this.newest(group);
      if (state === 'removed' || newest?.replica !== replica) this.#usable.delete(group);
    }
    if (removed) await this.#disk.syncFolder(snapshotFolder);
  }

  /**
   * Whether another replica has written the snapshot. False if that is unknown, because the header
   * is damaged.
   */
  async #isOfAnother(mark: SnapshotMark, { replica }: ReplicaRecord): Promise<boolean> {
    try {
      const origin = await readOrigin(this.#disk, mark);
      return origin.replica !== replica;
    } catch (error) {
      if (error instanceof SnapshotDamaged || error instanceof FormatError) return false;
      throw error;
    }
  }

  /** Removes old snapshots of a group. Call it when the marks of the newer ones are on disk. */
  async retire(group: GroupId, keptCount: number = snapshotsKept): Promise<void> {
    const kept = (this.#usable.get(group) ?? []).slice(0, keptCount);
    this.#usable.set(group, kept);
    const newest = kept[0]?.mark.index ?? 0;
    const names = new Set(kept.map(({ mark }) => snapshotName(mark)));
    for (const name of await this.#disk.list(snapshotFolder)) {
      const path = `${snapshotFolder}/${name}`;
      const mark = markNamed(name);
      // A newer snapshot may just have got its name.
      if (mark?.group !== group || mark.index > newest || names.has(path)) continue;
      // After a snapshot from the leader, the group's own snapshot can remove the same files.
      await removeIfThere(this.#disk, path);
    }
    await this.#disk.syncFolder(snapshotFolder);
    // There may now be enough space for the reserve.
    this.#wantReserve();
  }

  /** `reserve` if the disk has no space for another snapshot. */
  reserveState(): 'ok' | 'reserve' {
    return this.#reserve.state();
  }

  /** Stops reserving space. */
  async close(): Promise<void> {
    await this.#reserve.close();
  }

  #wantReserve(): void {
    let needed = this.#neededBytes;
    for (const [newest] of this.#usable.values()) needed = Math.max(needed, newest?.bytes ?? 0);
    this.#reserve.want(Math.max(this.#reserveBytesMin, Math.ceil(needed * reserveShare)));
  }
}
