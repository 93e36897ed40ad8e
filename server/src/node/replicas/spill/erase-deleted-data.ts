/**
 * Removes deleted data from the data folder within a bound in time (semantics 4.32). In each *round*, it
 * replaces all that can still contain such data: the segments of the log, the snapshots of groups that have
 * changed, and the files with unused records. The `Spiller` and the `Snapshotter` do the work. If
 * there is nothing of the kind, a round touches no file.
 */

import { type FileAddress, placeAt } from '../../../base/file-address.ts';
import type { PartitionId } from '../../../base/ids.ts';
import type { Block, BlockPlace } from '../../../core/partition/history/space-history.ts';
import type { FileWriter, StoredFile } from '../../storage/file-store.ts';
import type { Storage } from '../../storage/storage.ts';
import type { HostLife } from '../ports/host-life.ts';
import type { HostOptions } from '../ports/host-options.ts';
import type { AnyGroup, Groups } from '../raft-groups/groups.ts';
import type { PartitionGroup } from '../raft-groups/partition-group.ts';

/** Time between two rounds, in ms. A round can rewrite all data of the node. */
const eraseMsDefault = 3_600_000;
/** The first round begins at most this long after the start, so that restarts do not put it off. In ms. */
const firstMsMax = 600_000;
/** A round begins this long after a space was dropped, in ms. It then serves all partitions at once. */
const droppedMs = 30_000;
/** But frequent drops must not keep a large node busy: the pause is at least so many times the last round. */
const pauseShare = 10;
/** How often the eraser checks its progress, in ms. */
const pollMs = 1_000;
/** Maximum number of blocks of a history that are copied in one turn, at most about 1 MiB. */
const batchBlocks = 8;

interface EraserParts {
  readonly storage: Storage;
  readonly groups: Groups;
  readonly life: HostLife;
}

export class Eraser {
  readonly #parts: EraserParts;
  readonly #eraseMs: number;
  #pollAtMs = 0;
  #nextMs: number;
  /** When the last round began, and how long it has run. */
  #beganMs = 0;
  #tookMs = 0;
  /** The groups that are not done, with the entry that their only snapshot must contain. */
  readonly #indexes = new Map<AnyGroup, number>();
  /** The last change of each group when the last round began. */
  readonly #erased = new WeakMap<AnyGroup, number>();
  /** The files that must go. */
  readonly #files = new Set<StoredFile>();

  constructor({ clock, eraseMs = eraseMsDefault }: HostOptions, parts: EraserParts) {
    this.#parts = parts;
    this.#eraseMs = eraseMs;
    this.#nextMs = clock.monotonicMs() + Math.min(eraseMs, firstMsMax);
  }

  /**
   * For a node that may run only for seconds. Its first round is due at the first multiple of `eraseMs` on the
   * partitions' clocks since it last ran, which needs no stored date.
   */
  catchUp(nowMs: number): void {
    for (const group of this.#parts.groups.partitions) {
      if (group.epoch === undefined || group.clockBeforeLeadMs === 0) continue;
      const everyMs = Math.max(1, this.#eraseMs);
      const dueMs = (Math.floor(group.clockBeforeLeadMs / everyMs) + 1) * everyMs;
      this.#nextMs = Math.min(this.#nextMs, nowMs + dueMs - group.timestampMs(nowMs));
    }
    this.#pollAtMs = nowMs;
    this.tick(nowMs);
  }

  /** Call it after each turn. */
  tick(nowMs: number): void {
    const { storage, groups, life } = this.#parts;
    if (nowMs < this.#pollAtMs || !life.isServing) return;
    this.#pollAtMs = nowMs + pollMs;
    for (const file of this.#files)
      if (!storage.files.all.has(file.number)) this.#files.delete(file);
    for (const group of this.#indexes.keys())
      if (group.isRemoved || this.#step(group) === undefined) this.#indexes.delete(group);
    if (this.#indexes.size > 0 || storage.log.hasRetired) this.#tookMs = nowMs - this.#beganMs;
    for (const group of groups.partitions) {
      if (!group.hasDropped) continue;
      group.hasDropped = false;
      this.#nextMs = Math.min(this.#nextMs, nowMs + Math.max(droppedMs, pauseShare * this.#tookMs));
    }
    // A new segment and copies of files need room.
    if (nowMs >= this.#nextMs && storage.reserveState() === 'ok') this.#begin(nowMs);
  }

  /** The numbers of the files that must go, but that the state of a group still uses. */
  filesToEmpty({ id }: AnyGroup): readonly number[] {
    if (this.#files.size === 0) return [];
    const used = this.#parts.groups.partition(id as PartitionId)?.state.files.used;
    return [...(used?.keys() ?? [])].filter((number) => this.isStale(number));
  }

  isStale(number: number): boolean {
    return this.#files.has(this.#parts.storage.files.all.get(number) as StoredFile);
  }

  /** Whether a group must now write a snapshot, or remove its older one. */
  needs(group: AnyGroup): 'snapshot' | 'retire' | undefined {
    const step = this.#step(group);
    return step === 'empty' ? undefined : step;
  }

  /**
   * Copies some blocks of a partition's histories out of a file. If one is damaged, that is left to the
   * `Repairer`.
   */
  async copyBlocks(
    { state }: PartitionGroup,
    number: number,
    append: FileWriter['append'],
  ): Promise<void> {
    const { files } = this.#parts.storage;
    const isThere = ({ place }: Block): boolean =>
      addressesOf(place).some((address) => placeAt(address).file === number);
    for (const history of state.finished.spaces.values()) {
      const blocks = history.blocks.filter(isThere).slice(0, batchBlocks);
      if (blocks.length === 0) continue;
      const records = blocks.flatMap(({ place }) =>
        addressesOf(place).map((at) => files.check(at)),
      );
      if (!records.every((record) => record instanceof Uint8Array)) break;
      const addresses = [...(await append(records))];
      for (const block of blocks) {
        const { jobs, filter } = block.place as Extract<BlockPlace, { kind: 'files' }>;
        const moved = { jobs: jobs && addresses.shift(), filter: filter && addresses.shift() };
        history.move(block, { kind: 'files', ...moved });
      }
      return;
    }
    this.#files.delete(files.all.get(number) as StoredFile);
  }

  #step(group: AnyGroup): 'empty' | 'snapshot' | 'retire' | undefined {
    const index = this.#indexes.get(group);
    if (index === undefined) return undefined;
    if (this.filesToEmpty(group).length > 0) return 'empty';
    const { snapshots } = this.#parts.storage;
    // A later leader can have overwritten entries that this replica had applied.
    const needed = Math.min(index, group.replica.lastIndex);
    if ((snapshots.newest(group.id)?.mark.index ?? 0) < needed) return 'snapshot';
    for (const file of this.#files)
      if (file.group === group.id && snapshots.naming(file) === 'newest') return 'snapshot';
    return snapshots.olderBytes(group.id) > 0 ? 'retire' : undefined;
  }

  #begin(nowMs: number): void {
    const { storage, groups } = this.#parts;
    this.#nextMs = nowMs + this.#eraseMs;
    this.#beganMs = nowMs;
    this.#tookMs = 0;
    if (groups.all.some((group) => this.#erased.get(group) !== group.changedIndex))
      storage.log.retireEntries();
    for (const group of groups.all) {
      this.#indexes.set(group, group.changedIndex);
      this.#erased.set(group, group.changedIndex);
    }
    for (const file of storage.files.all.values()) {
      const used = groups.partition(file.group as PartitionId)?.state.files.used;
      if ((used?.get(file.number) ?? 0) < file.bytes) this.#files.add(file);
    }
  }
}

function addressesOf(place: BlockPlace): readonly FileAddress[] {
  return place.kind === 'files' ? [place.jobs, place.filter].filter((at) => at !== undefined) : [];
}
