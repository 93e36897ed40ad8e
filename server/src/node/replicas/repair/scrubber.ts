/**
 * Reads all files of a node slowly, again and again, so that damage is found while other replicas still
 * have the data. TigerBeetle and ZFS call this scrubbing.
 */
import type { Cancel, Clock } from '../../../base/environment.ts';
import { FileDamaged, SnapshotDamaged } from '../../storage/damage.ts';
import type { Storage } from '../../storage/storage.ts';
import type { HostLife } from '../ports/host-life.ts';
import type { HostOptions } from '../ports/host-options.ts';
import type { AnyGroup, Groups } from '../raft-groups/groups.ts';
import type { PartitionGroup } from '../raft-groups/partition-group.ts';
import { spilledIn } from './file-records.ts';

/** The scrubber pauses after it has read this many bytes. */
const stepBytes = 256 * 1_024;
/** The length of this pause, in ms. So it reads at most 8 MiB a second. */
const stepPauseMs = 32;
/** Each read counts as at least this many bytes, because the disk may have to seek. */
const readBytesMin = 4_096;
/** Listing one item, or a slice of rows without files, counts as this many bytes. */
const listedBytes = 1_024;
/** After a tour of all files, the scrubber rests this many times as long as the tour took. */
const restFactor = 9;
/** But at least this long, in ms. */
const restMsMin = 60_000;

interface ScrubberParts {
  readonly storage: Storage;
  readonly groups: Groups;
  readonly life: HostLife;
  /** Schedules a turn of the loop. */
  wake(group: AnyGroup): void;
}

/** Only finds damage. The `Repairer` and the `Snapshotter` see it in the storage, and repair it. */
export class Scrubber {
  readonly #clock: Clock;
  readonly #options: HostOptions;
  readonly #parts: ScrubberParts;
  #running: Promise<void> | undefined;
  #isStopping = false;
  /** Ends the current pause at once. */
  #endPause: Cancel | undefined;

  constructor(options: HostOptions, parts: ScrubberParts) {
    this.#clock = options.clock;
    this.#options = options;
    this.#parts = parts;
  }

  start(): void {
    this.#running = this.#run().catch((error: Error) => this.#parts.life.fail(error));
  }

  /** Reads no more. Resolves when its files are closed. */
  async stop(): Promise<void> {
    this.cancel();
    await this.#running;
  }

  /** Like `stop`, but does not wait. */
  cancel(): void {
    this.#isStopping = true;
    this.#endPause?.();
  }

  async #run(): Promise<void> {
    let tookMs = 0;
    const { scrubPauseMs } = this.#options;
    while (await this.#pause(scrubPauseMs ?? Math.max(restMsMin, restFactor * tookMs))) {
      const beganMs = this.#clock.monotonicMs();
      let bytes = 0;
      for await (const read of this.#tour()) {
        bytes += read;
        if (bytes < stepBytes) continue;
        if (!(await this.#pause((stepPauseMs * bytes) / stepBytes))) return;
        bytes = 0;
      }
      tookMs = this.#clock.monotonicMs() - beganMs;
    }
  }

  /** Resolves with whether the scrubber can continue. */
  async #pause(ms: number): Promise<boolean> {
    if (this.#isStopping) return false;
    await new Promise<void>((resolve) => {
      const cancel = this.#clock.after(ms, resolve);
      this.#endPause = () => {
        cancel();
        resolve();
      };
    });
    return !this.#isStopping;
  }

  /** Checks everything once. Yields how many bytes each step has read. */
  async *#tour(): AsyncGenerator<number> {
    const { groups, storage } = this.#parts;
    for await (const read of storage.log.scrub()) {
      if (typeof read === 'number') yield Math.max(readBytesMin, read);
      else {
        this.#options.onWarning?.(`${read.summary}; replacing the file when the disk has room`);
        this.#options.onEvent?.({ kind: 'damage', message: read.summary });
      }
    }
    for (const group of [...groups.all]) yield* this.#snapshotsOf(group);
    for (const group of [...groups.partitions]) yield* this.#recordsOf(group);
  }

  async *#snapshotsOf({ id }: AnyGroup): AsyncGenerator<number> {
    for (const age of ['newest', 'older'] as const) {
      try {
        for await (const { length } of this.#parts.storage.snapshots.chunksOf(id, age))
          yield Math.max(readBytesMin, length);
      } catch (error) {
        if (!(error instanceof SnapshotDamaged)) throw error;
      }
    }
  }

  *#recordsOf(group: PartitionGroup): Generator<number> {
    const { storage, wake } = this.#parts;
    const { state } = group;
    for (const spilled of spilledIn(state)) {
      if (group.isRemoved || group.state !== state) return;
      let bytes = listedBytes;
      for (const address of spilled?.addresses ?? []) {
        const record = storage.files.check(address);
        if (record instanceof FileDamaged) wake(group);
        else bytes += Math.max(readBytesMin, record.length);
      }
      yield bytes;
    }
  }
}
