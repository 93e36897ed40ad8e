/**
 * Moves large tuples and finished jobs to files, empties files that are mostly unused, and removes those that
 * nothing needs. This changes no replicated state, so each node does it in its own time.
 */
import { type Clock, DiskError } from '../../../base/environment.ts';
import type { FileAddress } from '../../../base/file-address.ts';
import type { PartitionId } from '../../../base/ids.ts';
import type { SpaceHistory } from '../../../core/partition/history/space-history.ts';
import type { PartitionState } from '../../../core/partition/partition-state.ts';
import type { Row } from '../../../core/partition/store/rows.ts';
import { FileDamaged } from '../../storage/damage.ts';
import { FileWriter, packRecord, type StoredFile } from '../../storage/file-store.ts';
import { diskFullRetryMs } from '../../storage/segments.ts';
import type { Storage } from '../../storage/storage.ts';
import type { HostLife } from '../ports/host-life.ts';
import type { HostOptions } from '../ports/host-options.ts';
import type { Groups } from '../raft-groups/groups.ts';
import type { PartitionGroup } from '../raft-groups/partition-group.ts';
import type { Eraser } from './erase-deleted-data.ts';
import { fullestHistory, spillBlocks } from './history-spiller.ts';

/**
 * Large tuples can use this much of a node's memory, in bytes, or a sixteenth of its limit if that is
 * less. Above this, the oldest move to files. So jobs that are taken soon never reach a file.
 */
export const largeMemoryBytesMax: number = 64 * 1_048_576;
/**
 * How often the node looks for work, in ms. Under load, it also looks after `scanBytes` of entries.
 */
const pollMs = 100;
const scanBytes = 1_024 * 1_024;
/** Maximum size of the tuples in one write, in bytes. Each write costs a sync. */
const batchBytes = 8 * 1_024 * 1_024;
/** Other work continues after this many bytes of tuples, which take about 2 ms to compress. */
const sliceBytes = 256 * 1_024;
/** Other work also continues after this many rows were checked. */
const sliceRows = 16_384;
/** The share of its files that a partition must still use. Otherwise the emptiest are copied. */
const usedShareMin = 0.5;
/** The same if the disk is full, or if the partition has applied nothing for `restMs`. */
const tidyShareMin = 0.75;
const restMs = 1_000;

/** The tuples that one step moves. */
interface Batch {
  readonly isWanted: (row: Row) => boolean;
  /** The batch ends when its tuples have this size, uncompressed. */
  readonly bytesMax: number;
  /** How many slices run without a pause. Default: 1. */
  readonly slices?: number;
  /** Whether it can use the reserve of a full disk, because it will free more. */
  readonly usesReserve?: boolean;
}

interface SpillerParts {
  readonly storage: Storage;
  readonly groups: Groups;
  readonly life: HostLife;
  readonly eraser: Eraser;
}

/** Writes, copies or removes one file at a time, in short steps between turns. */
export class Spiller {
  readonly #clock: Clock;
  readonly #options: HostOptions;
  readonly #parts: SpillerParts;
  readonly #writers = new Map<PartitionGroup, FileWriter>();
  /** The row at which the next batch of each partition begins. */
  readonly #nextRows = new WeakMap<PartitionState, number>();
  #running: Promise<void> | undefined;
  #isStopping = false;
  #pollAtMs = 0;
  #scannedBytes = 0;
  /** No file is written before this time, because the disk was full or a file is damaged. */
  #writeAtMs = 0;
  /** Whether a write has not fitted since the spiller was last idle. The reserve can still be complete then. */
  #lacksRoom = false;

  constructor(options: HostOptions, parts: SpillerParts) {
    this.#clock = options.clock;
    this.#options = options;
    this.#parts = parts;
  }

  /** Call it after each turn. `writtenBytes`: size of all entries since the start. */
  tick(nowMs: number, writtenBytes: number): void {
    if (nowMs < this.#pollAtMs && writtenBytes - this.#scannedBytes < scanBytes) return;
    this.#pollAtMs = nowMs + pollMs;
    this.#scannedBytes = writtenBytes;
    this.#poke();
  }

  /** Resolves when the next step has ended, or with false if none is due. */
  async step(): Promise<boolean> {
    this.#poke();
    return (await this.#running?.then(() => true)) ?? false;
  }

  /** Starts no more work. Resolves when the current step has ended. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
  }

  /** Waits for a running step that may move this group's tuples. Later steps skip a state that is being divided. */
  async idle(group: PartitionGroup): Promise<void> {
    if (group.state.tuples.largeBytes + group.state.tuples.spilledBytes > 0) await this.#running;
  }

  #poke(): void {
    if (this.#running !== undefined || this.#isStopping || !this.#parts.life.isServing) return;
    const work = this.#due();
    if (work === undefined) return;
    this.#running = work
      .catch((error: Error) => {
        // A file that was deleted gets no more records. The repairer handles those that it had.
        const isOfDisk = error instanceof DiskError && ['full', 'missing'].includes(error.kind);
        if (!(isOfDisk || error instanceof FileDamaged)) this.#parts.life.fail(error);
        if (isOfDisk && error.kind === 'full') this.#lacksRoom = true;
        this.#writeAtMs = this.#clock.monotonicMs() + diskFullRetryMs;
      })
      .finally(() => {
        this.#running = undefined;
        this.#clock.soon(() => this.#poke());
      });
  }

  /** Starts the most urgent work. Undefined if there is none. */
  #due(): Promise<void> | undefined {
    const { groups, storage } = this.#parts;
    const unneeded = this.#unneeded();
    if (unneeded.length > 0) return this.#remove(unneeded);
    if (this.#clock.monotonicMs() < this.#writeAtMs) return undefined;
    const isFull = storage.reserveState() !== 'ok';
    const freeing = isFull ? undefined : this.#freeMemory();
    if (freeing !== undefined) return freeing;
    const fullest = isFull ? undefined : fullestHistory(groups.partitions);
    if (fullest !== undefined) return this.#spillBlocks(...fullest);
    // On a full disk, copies use the reserve. It has room for one file, until that is removed.
    if (isFull && groups.all.some((each) => each.unusedFileBytes + each.olderFileBytes > 0))
      return undefined;
    for (const group of groups.partitions) {
      if (group.isDamaged || group.state.division !== undefined) continue;
      const stale = isFull ? [] : this.#parts.eraser.filesToEmpty(group);
      if (stale.length > 0) return this.#erase(group, stale);
      const sparse = this.#sparse(group, isFull);
      const fitting = isFull || this.#lacksRoom ? sparse.slice(0, 1) : sparse;
      if (fitting.length > 0) return this.#empty(group, fitting);
    }
    this.#lacksRoom = false;
    return undefined;
  }

  /** Returns the files that nothing needs, and tells each group what its snapshots alone need. */
  #unneeded(): readonly StoredFile[] {
    const { groups, storage } = this.#parts;
    for (const [group, writer] of this.#writers) {
      const { used } = group.state.files;
      const isUsed = ({ number, bytes }: StoredFile): boolean =>
        !group.isRemoved &&
        !this.#parts.eraser.isStale(number) &&
        (used.get(number) ?? 0) >= tidyShareMin * bytes;
      writer.keepOnly(isUsed);
      if (writer.files.size > 0) continue;
      writer.close();
      this.#writers.delete(group);
    }
    for (const group of groups.partitions) group.unusedFileBytes = group.olderFileBytes = 0;
    const unneeded: StoredFile[] = [];
    for (const file of storage.files.all.values()) {
      const group = groups.partition(file.group as PartitionId);
      if (group?.state.files.used.has(file.number) === true) continue;
      const namedBy = storage.snapshots.naming(file);
      if (namedBy === undefined) {
        if (!storage.files.isHeld(file.number)) unneeded.push(file);
      } else if (group !== undefined)
        group[namedBy === 'newest' ? 'unusedFileBytes' : 'olderFileBytes'] += file.bytes;
    }
    return unneeded;
  }

  async #remove(files: readonly StoredFile[]): Promise<void> {
    for (const file of files) await this.#parts.storage.files.remove(file);
  }

  /** If large tuples use too much memory: moves some of the partition that has the most. */
  #freeMemory(): Promise<void> | undefined {
    let largest: PartitionGroup | undefined;
    let excess = -(this.#options.largeMemoryBytes ?? largeMemoryBytesMax);
    for (const group of this.#parts.groups.partitions) {
      const { tuples } = group.state;
      excess += tuples.largeBytes;
      if (group.state.division !== undefined) continue;
      if (tuples.largeBytes > (largest?.state.tuples.largeBytes ?? 0)) largest = group;
    }
    if (largest === undefined || excess <= 0) return undefined;
    const { tuples } = largest.state;
    return this.#write(largest, {
      isWanted: (row) => tuples.isLarge(row),
      // The newer half may be taken soon.
      bytesMax: Math.min(batchBytes, Math.max(sliceBytes, tuples.largeBytes / 2)),
      // The further this falls behind the writers, the more of each turn it gets.
      slices: Math.max(1, excess / 8 / sliceBytes),
    });
  }

  #spillBlocks(group: PartitionGroup, history: SpaceHistory): Promise<void> {
    const { state } = group;
    const append: FileWriter['append'] = (records) => this.#writerOf(group).append(records);
    const pause = async (): Promise<boolean> => {
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
      return this.#isCurrent(group, state);
    };
    return spillBlocks(history, append, pause);
  }

  /** If too little of a partition's files is used: those that it should empty, the emptiest first. */
  #sparse(group: PartitionGroup, isFull: boolean): readonly number[] {
    const { files } = this.#parts.storage;
    const { used } = group.state.files;
    const isTidy = isFull || this.#clock.monotonicMs() - group.restsSinceMs >= restMs;
    const shareMin = isTidy ? tidyShareMin : usedShareMin;
    const shareOf = (number: number): number =>
      (used.get(number) ?? 0) / (files.all.get(number)?.bytes ?? 0);
    let usedBytes = 0;
    let bytes = 0;
    for (const number of group.state.tuples.fileNumbers) {
      usedBytes += used.get(number) ?? 0;
      bytes += files.all.get(number)?.bytes ?? 0;
    }
    // A queue empties its oldest file by itself.
    const unusedMax = files.fileBytes * (isTidy ? 1 / 32 : 2);
    if (usedBytes >= shareMin * bytes || bytes - usedBytes <= unusedMax) return [];
    const sparse = [...group.state.tuples.fileNumbers].filter((each) => shareOf(each) < shareMin);
    return sparse.sort((one, other) => shareOf(one) - shareOf(other));
  }

  /** Copies some tuples or finished jobs out of files that contain deleted data. */
  #erase(group: PartitionGroup, numbers: readonly number[]): Promise<void> {
    const [number] = numbers as [number];
    if ([...group.state.tuples.fileNumbers].includes(number)) return this.#empty(group, numbers);
    return this.#parts.eraser.copyBlocks(group, number, (all) => this.#writerOf(group).append(all));
  }

  /** Copies tuples of these files to another one. */
  #empty(group: PartitionGroup, numbers: readonly number[]): Promise<void> {
    const { tuples } = group.state;
    const sparse = new Set<number | undefined>(numbers);
    const isWanted = (row: Row): boolean => sparse.has(tuples.fileOf(row));
    return this.#write(group, { isWanted, bytesMax: batchBytes, usesReserve: sparse.size === 1 });
  }

  /** Writes tuples to a file. When they are durable there, frees their memory or their old records. */
  async #write(group: PartitionGroup, batch: Batch): Promise<void> {
    const { state } = group;
    const { tuples } = state;
    const { files, snapshots } = this.#parts.storage;
    const records: Uint8Array[] = [];
    const positions = tuples.leaving;
    try {
      await this.#visit(group, batch, (row) => {
        const address = tuples.addressOf(row);
        positions.set(row, records.length);
        records.push(
          // A copy, because a record can share a large buffer.
          address ? new Uint8Array(files.record(address)) : packRecord(0, tuples.bytesOf(row)),
        );
      });
      if (!this.#isCurrent(group, state)) return;
      const writer = this.#writerOf(group);
      const append = (): Promise<readonly FileAddress[]> => writer.append(records);
      const addresses = await (batch.usesReserve ? snapshots.withReserve(append) : append());
      if (!this.#isCurrent(group, state)) return;
      for (const [row, at] of positions) tuples.moveOut(row, addresses[at] as FileAddress);
    } finally {
      positions.clear();
    }
  }

  /**
   * Passes the rows of a batch to `see`, with pauses for other work. Continues after the previous batch:
   * new tuples mostly get the next rows, so it finds the oldest first, and need not check all rows.
   */
  async #visit(
    group: PartitionGroup,
    { isWanted, bytesMax, slices = 1 }: Batch,
    see: (row: Row) => void,
  ): Promise<void> {
    const { state } = group;
    const { rows } = state.tuples;
    const { rowCount } = rows;
    const first = this.#nextRows.get(state) ?? 0;
    let bytes = 0;
    let done = 0;
    for (let count = 0; count < rowCount && bytes < bytesMax; count += 1) {
      const row = ((first + count) % rowCount) as Row;
      if (isWanted(row)) {
        bytes += rows.size(row);
        done += rows.size(row) / sliceBytes;
        this.#nextRows.set(state, row + 1);
        see(row);
      }
      done += 1 / sliceRows;
      if (done < slices) continue;
      done = 0;
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
      if (!this.#isCurrent(group, state)) return;
    }
  }

  #isCurrent(group: PartitionGroup, state: PartitionState): boolean {
    return !this.#isStopping && !group.isRemoved && group.state === state && this.#parts.life.runs;
  }

  #writerOf(group: PartitionGroup): FileWriter {
    const writer = this.#writers.get(group) ?? new FileWriter(this.#parts.storage.files, group.id);
    this.#writers.set(group, writer);
    return writer;
  }
}
