import { assert } from '../../../base/assert.ts';
import { type Cancel, type Clock, DiskError } from '../../../base/environment.ts';
import type { GroupId } from '../../../base/ids.ts';
import { tickMs } from '../../../base/limits.ts';
import { encodeConfiguration } from '../../../core/raft/configuration-codec.ts';
import { type Entry, entriesBytes, noBytes } from '../../../core/raft/message.ts';
import { LevelTooLow } from '../../../schema/levels.ts';
import { SnapshotDamaged } from '../../storage/damage.ts';
import type { NamedFiles } from '../../storage/file-store.ts';
import type { OpenSnapshot } from '../../storage/open-snapshot.ts';
import type { SnapshotWriter } from '../../storage/snapshot-writer.ts';
import type { Storage } from '../../storage/storage.ts';
import { logSegmentBytes } from '../../storage/write-ahead-log.ts';
import type { HostLife } from '../ports/host-life.ts';
import type { HostOptions } from '../ports/host-options.ts';
import type { GroupCut } from '../raft-groups/group.ts';
import type { AnyGroup, Groups } from '../raft-groups/groups.ts';
import { tailEntryBytes } from '../raft-groups/replica.ts';
import type { Eraser } from '../spill/erase-deleted-data.ts';

/**
 * After a large snapshot, the next one is written when the entries are this many times its size.
 */
export const snapshotTailShare = 2;
/**
 * Memory for the entries of all groups since their last snapshots, in bytes, including overhead.
 * Above this, the group with the most entries writes a snapshot. A restart loads all these entries
 * at once, as up to 0.9 GB of JavaScript objects, and V8 aborts at 2 to 4 GB.
 *
 * This makes snapshots more frequent if a node has more than 1 GB of data. With 10 GB, the node
 * writes 5 bytes of snapshots for each byte of entries. With `snapshotTailShare` alone, it would
 * write half a byte.
 */
export const snapshotTailsMemoryBytes: number = 1024 * 1_024 * 1_024;
/** A group can write its next snapshot after this many bytes of log entries. */
const snapshotTailBytes = 4 * 1_024 * 1_024;
/**
 * On a full disk, or in an idle group, `snapshotTailBytes` and `snapshotTailShare` are reduced to
 * this share. A full disk needs the space, and snapshots of an idle group delay no calls.
 */
const tidySnapshotShare = 1 / 8;
/**
 * A group counts as idle if it has applied nothing for this long, in ms. Longer than the usual
 * pauses between requests.
 */
const groupRestMs = 1_000;
/**
 * The entries since the last snapshot of a small group can use this many times `snapshotTailBytes`
 * of memory, including overhead.
 */
const snapshotTailMemoryShare = 4;
/**
 * Maximum size of the entries that leaders keep after a snapshot for lagging followers, in bytes,
 * including overhead. Without these entries, a follower under load would need another snapshot
 * after each one that it has loaded, and would never catch up.
 */
const laggingTailsBytes = 128 * 1_024 * 1_024;
/**
 * A snapshot is stopped if its remaining part is this many times larger than the current state.
 * Each new attempt is then much smaller, so one of them completes.
 */
const outdatedSnapshotShare = 2;
/** Pause before the next snapshot if one has failed because the disk was full, in ms. */
const snapshotRetryMs = 1_000;
/**
 * Pause before the next attempt to lower the level of the snapshots, if the data still needs the higher
 * one, in ms.
 */
const lowerRetryMs = 10_000;
/**
 * The log can have this many segments in addition to those that the groups need. If it has more,
 * idle groups must write a snapshot, which frees old segments.
 */
const logSegmentsWanted = 2;
/**
 * How many bytes of log are acceptable for each byte of payload. The overhead is largest for writes
 * with a single small entry.
 */
const logBytesShare = 3;

/** Applying an entry takes about as long as writing and loading this many bytes of a snapshot. */
const replayedEntryBytes = 2_048;
/**
 * How often an idle node checks whether a snapshot is due, in ms. The check reads all groups, so it
 * costs more than the rest of a tick.
 */
const pollMs = 100;
/** It also checks after this share of `snapshotTailBytes` was written. */
const pollShare = 1 / 64;

/** A snapshot whose state is fixed, but not written yet. */
interface Begun {
  readonly group: AnyGroup;
  readonly cut: GroupCut;
  /** The files that it needs. They are held until `release`. */
  readonly files: NamedFiles;
  readonly release: Cancel;
  readonly level: number;
  readonly beganMs: number;
  // What the group had when the snapshot began.
  readonly dataLevel: number;
  readonly installedCount: number;
  readonly hasUnsavedCopies: boolean;
  readonly configuration: AnyGroup['replica']['configuration'];
  tailBytes: number;
  /** Resolves with whether the entries up to its index have become durable. A leader's state is ahead of them. */
  readonly isDurable: Promise<boolean>;
  /** Whether a later one has ended it. */
  isReplaced: boolean;
  /** Whether the memory was not full at some time since the snapshot began. */
  hadRoom: boolean;
  /** Receives the file, or undefined if the snapshot has failed. Undefined: no caller waits for it. */
  readonly opened: ((file: OpenSnapshot | undefined) => void) | undefined;
}

interface SnapshotterParts {
  readonly storage: Storage;
  readonly groups: Groups;
  readonly life: HostLife;
  readonly eraser: Eraser;
}

/**
 * Decides when each group writes a snapshot, and writes them one at a time. It writes the state to
 * a file in short steps, with pauses for other work. Then it adds a mark to the log and deletes the
 * data that the snapshot replaces.
 */
export class Snapshotter {
  /** Number of completed snapshots. */
  count = 0;
  readonly #clock: Clock;
  readonly #storage: Storage;
  readonly #options: HostOptions;
  readonly #parts: SnapshotterParts;
  readonly #tailBytes: number;
  readonly #tailsMemoryBytes: number;
  #running: Promise<void> | undefined;
  /** The group of the current or last snapshot. */
  #at: GroupId | undefined;
  #stopping = false;
  #pollAtMs = 0;
  #scannedBytes = 0;
  #notBeforeMs = 0;
  #lowerAtMs = 0;
  /**
   * Groups whose snapshot did not fit on the disk. While the disk is full, other groups go first,
   * because their snapshots may free space.
   */
  readonly #tooLarge = new Set<GroupId>();
  /** Snapshots that have begun and wait until the others are written. */
  readonly #begun = new Map<GroupId, Begun>();
  #writing: Begun | undefined;

  constructor(options: HostOptions, parts: SnapshotterParts) {
    this.#clock = options.clock;
    this.#storage = parts.storage;
    this.#options = options;
    this.#parts = parts;
    this.#tailBytes = options.snapshotTailBytes ?? snapshotTailBytes;
    this.#tailsMemoryBytes = options.snapshotTailsMemoryBytes ?? snapshotTailsMemoryBytes;
  }

  /** Call it after each turn. `writtenBytes`: size of all entries since the start. */
  tick(nowMs: number, writtenBytes: number): void {
    const isQuiet = writtenBytes - this.#scannedBytes < pollShare * this.#tailBytes;
    if (isQuiet && nowMs < this.#pollAtMs && !this.#isFull) return;
    this.#pollAtMs = nowMs + pollMs;
    this.#scannedBytes = writtenBytes;
    this.poke();
  }

  /** Starts a snapshot if one is due. */
  poke(): void {
    if (this.#stopping) return;
    this.#storage.snapshots.keepRoom(this.#neededBytes(), this.#isFull);
    this.#freeMemory();
    if (this.#running !== undefined) return;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#notBeforeMs) return;
    const work = this.#due() ?? this.#erasing() ?? this.#holder();
    if (work === undefined || !this.#isFull) this.#tooLarge.clear();
    if (work === undefined) return;
    this.#running = work()
      .catch((error: unknown) => this.#failed(error))
      .finally(() => {
        this.#running = undefined;
        // Other groups may be waiting for their turn. A backup waits for those that have begun.
        if (this.#begun.size > 0) this.poke();
        else this.#clock.after(tickMs, () => this.poke());
      });
  }

  /** Resolves when the next step has ended, or with false if none is due. */
  async step(): Promise<boolean> {
    this.poke();
    return (await this.#running?.then(() => true)) ?? false;
  }

  /** Whether it takes longer to apply the entries after the newest snapshot than to write and load another one. */
  hasLongTail({ id, appliedIndex, stateBytes }: AnyGroup): boolean {
    const entries = appliedIndex - (this.#storage.snapshots.newest(id)?.mark.index ?? 0);
    return entries * replayedEntryBytes > stateBytes + this.#tailBytes;
  }

  /** Like `begin`, but first waits until an earlier snapshot of the group is written. */
  async next(group: AnyGroup): Promise<OpenSnapshot | undefined> {
    while (this.hasBegun(group.id))
      await new Promise<void>((resolve) => this.#clock.after(tickMs, resolve));
    const canBegin = !(this.#stopping || group.isRemoved || !group.canSnapshot);
    return canBegin ? await this.begin(group) : undefined;
  }

  /**
   * Begins a snapshot of the group's current state, and writes it as soon as possible. Until then,
   * changed and removed tuples need memory twice. Resolves with the open file, or with undefined if the
   * snapshot has failed. The group must have no other snapshot that has begun in this way.
   */
  begin(group: AnyGroup): Promise<OpenSnapshot | undefined> {
    assert(!this.hasBegun(group.id), 'a group must begin one snapshot at a time');
    const { snapshots } = this.#storage;
    const writing = this.#writing;
    const hasChanged =
      snapshots.newest(group.id)?.mark.index !== group.appliedIndex ||
      group.hasUnsavedCopies ||
      (writing?.group === group && writing.hasUnsavedCopies);
    const damage = snapshots.damageOf(group.id);
    if (!hasChanged && damage === undefined) return snapshots.open(group.id);
    if (writing?.group === group) {
      writing.isReplaced = true;
      writing.cut.end();
    } else if (damage !== undefined) this.#tellDamage(damage);
    let opened: Begun['opened'];
    const file = new Promise<OpenSnapshot | undefined>((resolve) => {
      opened = resolve;
    });
    this.#begun.set(group.id, this.#begin(group, levelOf(group), opened));
    this.poke();
    return file;
  }

  /** The highest level of data that a snapshot will replace, but which is still on disk. 0: none. */
  get dataLevel(): number {
    const unfinished = [...this.#begun.values(), this.#writing];
    return Math.max(...unfinished.map((each) => each?.dataLevel ?? 0));
  }

  /** Whether a snapshot that was requested with `begin` is not written yet. */
  hasBegun(group: GroupId): boolean {
    const { group: at, opened } = this.#writing ?? {};
    return this.#begun.has(group) || (at?.id === group && opened !== undefined);
  }

  /** Ends a snapshot that has begun, unless it is already being written. */
  giveUp(group: GroupId): void {
    const begun = this.#begun.get(group);
    if (begun === undefined) return;
    this.#begun.delete(group);
    this.#end(begun);
  }

  /**
   * Ends the snapshots that wait for others if they may have filled the memory. If it was already
   * full, they continue, because a backup must be possible then, too.
   */
  #freeMemory(): void {
    const isFull = this.#begun.size > 0 && this.#options.isMemoryFull?.();
    for (const begun of [...this.#begun.values()]) {
      if (!isFull) begun.hadRoom = true;
      else if (begun.hadRoom) this.giveUp(begun.group.id);
    }
  }

  /** Resolves when no snapshot of the group is being written. */
  async idle(group: GroupId): Promise<void> {
    if (this.#at === group) await this.#running;
  }

  /** Stops the current snapshot and starts no more. Resolves when the work has stopped. */
  async stop(): Promise<void> {
    this.#stopping = true;
    for (const group of [...this.#begun.keys()]) this.giveUp(group);
    await this.#running;
  }

  #due(): (() => Promise<void>) | undefined {
    const [begun] = this.#begun.values();
    if (begun !== undefined) return () => this.#write(begun);
    const groups = this.#parts.groups.all.filter((group) => this.#isReady(group));
    for (const group of groups) {
      const damage = this.#storage.snapshots.damageOf(group.id);
      if (damage !== undefined) return () => this.#replace(group, damage);
      const older = this.#storage.snapshots.damageOf(group.id, 'older');
      if (older !== undefined) return () => this.#dropOlder(group, older);
    }
    const awaited = groups.find(
      (each) => each.replica.log.isSnapshotWanted || this.#isAboveLevel(each),
    );
    const outgrown = groups.find((each) => this.#isOlderOutgrown(each));
    // Snapshots that a follower waits for go first. But on a full disk, the space of an
    // older snapshot may be needed to write them.
    if (outgrown !== undefined && (awaited === undefined || this.#isFull))
      return () => this.#confirm(outgrown);
    if (awaited !== undefined)
      return () => (this.#isAboveLevel(awaited) ? this.#lower(awaited) : this.#cut(awaited));
    const roomy = groups.filter((each) => this.#hasRoom(each));
    const repaired = roomy.find((each) => each.hasUnsavedCopies);
    const group = this.#largest(groups) ?? repaired ?? this.#furthest(roomy);
    return group === undefined ? undefined : () => this.#cut(group);
  }

  /** A step that removes deleted data from the snapshots of a group. */
  #erasing(): (() => Promise<void>) | undefined {
    for (const group of this.#parts.groups.all) {
      const need = this.#isReady(group) ? this.#parts.eraser.needs(group) : undefined;
      if (need === 'retire') return () => this.#confirm(group);
      if (need === 'snapshot' && this.#hasRoom(group)) return () => this.#cut(group);
    }
    return undefined;
  }

  /** Whether a snapshot would let older versions read the group's data again. */
  #isAboveLevel({ dataLevel, stateLevel }: AnyGroup): boolean {
    if (this.#clock.monotonicMs() < this.#lowerAtMs) return false;
    const { level } = this.#parts.groups.map.map;
    return dataLevel > level && stateLevel <= level;
  }

  get #isFull(): boolean {
    return this.#storage.reserveState() !== 'ok';
  }

  /**
   * Whether the group can write a snapshot now. It cannot while it installs one from its leader, or
   * needs one.
   */
  #isReady({ id, replica, canSnapshot }: AnyGroup): boolean {
    return replica.installation === undefined && canSnapshot && !this.#tooLarge.has(id);
  }

  /**
   * Disk space to reserve for the next snapshots. On a full disk, takes free space only when a new
   * snapshot is written, and the old one is deleted after that. The new one also contains the
   * events of the takes, so it can be larger.
   */
  #neededBytes(): number {
    let largest = 0;
    let growth = 0;
    for (const { id, stateBytes, drainedBytes } of this.#parts.groups.all) {
      largest = Math.max(largest, stateBytes);
      growth += Math.max(0, drainedBytes - this.#storage.snapshots.bytesOf(id));
    }
    // A file that is mostly unused must be copied before it can be removed.
    const { all, fileBytes } = this.#storage.files;
    return largest + growth + (all.size > 0 ? fileBytes : 0);
  }

  /**
   * Whether a group can write its next snapshot without the space that is reserved for other
   * groups.
   */
  #hasRoom(group: AnyGroup): boolean {
    const { snapshots } = this.#storage;
    if (snapshots.reserveState() === 'ok') return true;
    // The new snapshot replaces one of `snapshotBytes`. Its file can be smaller than this estimate.
    const bytes = Math.max(snapshots.bytesOf(group.id), group.snapshotBytes, group.drainedBytes);
    return group.stateBytes <= bytes + this.#allowance(group, group.stateBytes);
  }

  /**
   * If the entries of all groups would make a restart too slow, or use memory that is lacking: the group with the most entries
   * since its snapshot.
   */
  #largest(groups: readonly AnyGroup[]): AnyGroup | undefined {
    let largest: AnyGroup | undefined;
    let largestBytes = 0;
    let allBytes = 0;
    for (const group of groups) {
      const bytes = this.#tailMemory(group);
      allBytes += bytes;
      if (bytes <= largestBytes) continue;
      largest = group;
      largestBytes = bytes;
    }
    const share = this.#options.isMemoryFull?.() ? tidySnapshotShare : 1;
    return allBytes > share * this.#tailsMemoryBytes ? largest : undefined;
  }

  /** The group that exceeds its allowance by the most bytes. */
  #furthest(groups: readonly AnyGroup[]): AnyGroup | undefined {
    let furthest: AnyGroup | undefined;
    let furthestBytes = 0;
    for (const group of groups) {
      const bytes = this.#beyond(group);
      if (bytes < furthestBytes) continue;
      furthest = group;
      furthestBytes = bytes;
    }
    return furthest;
  }

  /** How many bytes a new snapshot of the group would free. */
  #beyond(group: AnyGroup): number {
    const { snapshotBytes, tailBytes, stateBytes, unusedFileBytes } = group;
    // Takes cannot free a full disk in another way.
    if (unusedFileBytes > 0 && this.#isFull) return unusedFileBytes;
    // The newest snapshot may be much larger than the current state.
    const needed = Math.min(snapshotBytes, stateBytes);
    const usedBytes = snapshotBytes + tailBytes + unusedFileBytes;
    const beyond = usedBytes - needed - this.#allowance(group, needed);
    if (group.replica.isAlone) return beyond;
    // Entries for other replicas also use memory until the next snapshot.
    return Math.max(beyond, this.#tailMemory(group) - this.#tailMemoryMax(needed));
  }

  /**
   * Limit for the entries since the newest snapshot that stay in memory for other replicas, in
   * bytes.
   */
  #tailMemoryMax(stateBytes: number): number {
    const bytes = snapshotTailMemoryShare * this.#tailBytes;
    return Math.max(bytes, snapshotTailShare * stateBytes);
  }

  /** Whether the previous snapshot, kept in case the newest is damaged, has become too large. */
  #isOlderOutgrown(group: AnyGroup): boolean {
    const { id, stateBytes, olderTailBytes, olderFileBytes } = group;
    const { snapshots } = this.#storage;
    if (snapshots.newest(id) === undefined) return false;
    const tailBytes = this.#isTidy(group) ? olderTailBytes : 0;
    if (olderFileBytes > 0 && this.#isFull) return true;
    return (
      snapshots.olderBytes(id) + tailBytes + olderFileBytes > this.#allowance(group, stateBytes)
    );
  }

  /**
   * How much disk space a group can use in addition to a snapshot of its current state, in bytes.
   */
  #allowance(group: AnyGroup, stateBytes: number): number {
    const bytes = Math.max(this.#tailBytes, snapshotTailShare * stateBytes);
    return this.#isTidy(group) ? bytes * tidySnapshotShare : bytes;
  }

  /** Whether the group should use little space, because the disk is full or the group is idle. */
  #isTidy({ restsSinceMs }: AnyGroup): boolean {
    if (this.#isFull) return true;
    return this.#clock.monotonicMs() - restsSinceMs >= groupRestMs;
  }

  /**
   * Memory of the entries since the newest snapshot, in bytes. Small entries have a large overhead.
   */
  #tailMemory({ id, appliedIndex, tailBytes }: AnyGroup): number {
    const entries = appliedIndex - (this.#storage.snapshots.newest(id)?.mark.index ?? 0);
    return tailBytes + entries * tailEntryBytes;
  }

  /** If the log is too long: a step that lets an idle group release the oldest log segment. */
  #holder(): (() => Promise<void>) | undefined {
    const groups = this.#parts.groups.all;
    // Active groups need the entries since their previous snapshot.
    let bytes = 0;
    for (const { tailBytes, olderTailBytes } of groups) bytes += tailBytes + olderTailBytes;
    if (!this.#isLogLong(bytes, this.#isFull ? tidySnapshotShare : 1)) return undefined;
    let stuck: AnyGroup | undefined;
    for (const { group: id, needs } of this.#storage.log.holders()) {
      const group = groups.find((each) => each.id === id);
      if (group === undefined || !this.#isReady(group)) continue;
      const newest = this.#storage.snapshots.newest(id)?.mark.index ?? 0;
      // The newest snapshot contains all entries of the group. Its mark must move to the end of the
      // log.
      if (needs === 'repeated-mark' && newest > 0) return () => this.#confirm(group);
      if (group.appliedIndex > newest) {
        if (this.#hasRoom(group)) return () => this.#cut(group);
        // The segment contains applied entries, so copying the uncommitted ones would free nothing.
        continue;
      }
      // Uncommitted entries are in no snapshot. Copy them to the end of the log.
      const { isWriting, uncommitted } = group.replica;
      if (!isWriting && uncommitted.length > 0) stuck ??= group;
    }
    if (stuck === undefined) return undefined;
    const { id, replica } = stuck;
    // Count the uncommitted entries, because the log always contains them. Otherwise they would be
    // copied again and again.
    for (const each of groups) bytes += entriesBytes(each.replica.uncommitted);
    return this.#isLogLong(bytes) ? () => this.#repeat(id, replica.uncommitted) : undefined;
  }

  /**
   * Whether the log has retired segments, or is much longer than its groups need. `bytes` is the size of the payloads that
   * they need.
   */
  #isLogLong(bytes: number, share = 1): boolean {
    if (this.#storage.log.hasRetired) return true;
    const { segmentBytes = logSegmentBytes } = this.#options;
    const wanted = logSegmentsWanted + (logBytesShare * bytes) / segmentBytes;
    return this.#storage.log.segmentCount() > wanted * share;
  }

  /**
   * Copies the uncommitted entries of a group to the end of the log. No write of the group is
   * pending, so these are exactly its last entries.
   */
  async #repeat(group: GroupId, uncommitted: readonly Entry[]): Promise<void> {
    this.#at = group;
    await this.#storage.log.repeat(group, uncommitted);
  }

  async #confirm(group: AnyGroup): Promise<void> {
    this.#at = group.id;
    try {
      await this.#storage.confirm(group.id);
      await this.#storage.snapshots.retire(group.id, 1);
      group.olderTailBytes = 0;
      group.olderFileBytes = 0;
    } catch (error) {
      if (!(error instanceof SnapshotDamaged)) throw error;
      // Meanwhile, an entry may have tainted the state, or begun a split.
      if (group.canSnapshot) await this.#replace(group, error);
    }
  }

  async #replace(group: AnyGroup, damage: SnapshotDamaged): Promise<void> {
    this.#tellDamage(damage);
    await this.#cut(group);
  }

  async #dropOlder(group: AnyGroup, damage: SnapshotDamaged): Promise<void> {
    this.#tellDamage(damage, 'removing it, because there is a newer one');
    await this.#confirm(group);
  }

  #tellDamage({ message }: SnapshotDamaged, repair = 'writing a new snapshot'): void {
    this.#options.onWarning?.(`${message}; ${repair}`);
    this.#options.onEvent?.({ kind: 'damage', message });
  }

  /** Writes a snapshot at the level of the cluster, unless the data still needs a higher one. */
  async #lower(group: AnyGroup): Promise<void> {
    try {
      await this.#cut(group, group.stateLevel);
    } catch (error) {
      if (!(error instanceof LevelTooLow)) throw error;
      this.#lowerAtMs = this.#clock.monotonicMs() + lowerRetryMs;
      this.#options.onWarning?.(
        `older versions cannot read the data of group ${group.id}: ${error.message}`,
      );
    }
  }

  async #cut(group: AnyGroup, level: number = levelOf(group)): Promise<void> {
    await this.#write(this.#begin(group, level, undefined));
  }

  #begin(group: AnyGroup, level: number, opened: Begun['opened']): Begun {
    const { tailBytes, installedCount, dataLevel, hasUnsavedCopies } = group;
    const configuration = group.replica.configurationAt(group.appliedIndex);
    const beganMs = this.#clock.monotonicMs();
    const cut = group.cut(level);
    // From now on, collects the level of the entries after this snapshot.
    group.dataLevel = level;
    group.hasUnsavedCopies = false;
    const files = this.#storage.files.named(cut.files ?? []);
    const release = this.#storage.files.hold(files);
    const then = { dataLevel, installedCount, hasUnsavedCopies, configuration, tailBytes };
    return {
      group,
      cut,
      files,
      release,
      level,
      beganMs,
      ...then,
      isDurable: new Promise((resolve) => group.whenDurable(resolve)),
      isReplaced: false,
      hadRoom: false,
      opened,
    };
  }

  /** Frees what a snapshot that was not completed has needed. */
  #end({ group, cut, release, dataLevel, hasUnsavedCopies, opened }: Begun): void {
    cut.end();
    release();
    group.dataLevel = Math.max(group.dataLevel, dataLevel);
    group.hasUnsavedCopies ||= hasUnsavedCopies;
    opened?.(undefined);
  }

  async #write(begun: Begun): Promise<void> {
    const { group, cut, level, configuration, opened } = begun;
    const { replica } = group;
    this.#at = group.id;
    this.#begun.delete(group.id);
    this.#writing = begun;
    let writer: SnapshotWriter | undefined;
    let isDone = false;
    try {
      if (group.isRemoved || !(await begun.isDurable)) return;
      const { index, term } = cut;
      writer = await this.#storage.snapshots.begin(
        { group: group.id, index, term },
        { replica: replica.id, context: encodeConfiguration(configuration), files: begun.files },
      );
      let writtenBytes = 0;
      for (;;) {
        // A snapshot from the leader is newer than this one.
        const isOvertaken =
          group.installedCount !== begun.installedCount || replica.installation !== undefined;
        const isTooDear = cut.isHeldTooLong?.() === true;
        if (isTooDear)
          this.#postpone('too much changed during the snapshot to keep the old state in memory');
        // Most tuples were taken during the snapshot. A new one is complete sooner and frees more
        // space.
        const isOutdated =
          opened === undefined &&
          writtenBytes > 0 &&
          cut.stateBytes - writtenBytes > outdatedSnapshotShare * group.stateBytes;
        if (this.#stopping || begun.isReplaced || isOvertaken || isTooDear || isOutdated) {
          await writer.abort();
          return;
        }
        const chunk = cut.next();
        if (chunk === undefined) break;
        writtenBytes += chunk.length;
        await writer.add(chunk);
        await new Promise<void>((resolve) => this.#clock.soon(resolve));
      }
      const { bytes } = await this.#storage.complete(writer, cut.stateHash);
      isDone = true;
      begun.release();
      group.unusedFileBytes = 0;
      group.tailBytes -= begun.tailBytes;
      group.olderTailBytes = begun.tailBytes;
      group.snapshotBytes = cut.stateBytes;
      // The next one may have begun while this one was completed.
      const next = this.#begun.get(group.id);
      if (next !== undefined) next.tailBytes -= begun.tailBytes;
      const snapshot = { index, term, configuration, payload: noBytes };
      // Keep the entries since the previous snapshot for followers that are still installing that
      // one. They can continue from there and do not need this snapshot as well. But older versions
      // could not read entries of a higher level.
      const keptBytesMax = level < begun.dataLevel ? 0 : 2 * this.#tailMemoryMax(bytes);
      const room =
        Math.min(laggingTailsBytes, this.#tailsMemoryBytes) - this.#keptBytesBeside(group);
      replica.snapshotCut(snapshot, Math.min(keptBytesMax, room));
      this.count += 1;
      const tookMs = this.#clock.monotonicMs() - begun.beganMs;
      this.#options.onEvent?.({ kind: 'snapshot-cut', group: group.id, index, bytes, tookMs });
      opened?.(await this.#storage.snapshots.open(group.id));
    } catch (error) {
      if (error instanceof LevelTooLow) await writer?.abort();
      throw error;
    } finally {
      this.#writing = undefined;
      if (isDone) cut.end();
      else this.#end(begun);
    }
  }

  /** Size of the entries that other groups keep for lagging followers, in bytes. */
  #keptBytesBeside({ id }: AnyGroup): number {
    const others = this.#parts.groups.all.filter((group) => group.id !== id);
    return others.reduce((sum, { replica }) => sum + replica.keptBytes, 0);
  }

  #failed(error: unknown): void {
    if (error instanceof DiskError && error.kind === 'full') {
      // The log can continue without this snapshot. Try again when there may be room.
      this.#postpone(error.message);
      if (this.#at !== undefined) this.#tooLarge.add(this.#at);
      return;
    }
    if (error instanceof LevelTooLow || error instanceof SnapshotDamaged)
      this.#postpone(error.message);
    else this.#parts.life.fail(error instanceof Error ? error : new Error(String(error)));
  }

  #postpone(why: string): void {
    this.#notBeforeMs = this.#clock.monotonicMs() + snapshotRetryMs;
    this.#options.onWarning?.(
      `stopped writing a snapshot of group ${this.#at}: ${why}; will try again`,
    );
  }
}

/** The level that a snapshot of the group needs. */
function levelOf({ dataLevel, stateLevel }: AnyGroup): number {
  return Math.max(dataLevel, stateLevel);
}
