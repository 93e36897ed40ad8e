/** Takes back the entries that a former leader has applied, but that the group has not committed (protocol L3). */

import { DecodeError } from '@tuplet/proto';
import type { LogIndex } from '../../../base/ids.ts';
import { PartitionState } from '../../../core/partition/partition-state.ts';
import { SnapshotLoader } from '../../../core/partition/snapshot/snapshot-load.ts';
import { SnapshotDamaged } from '../../storage/damage.ts';
import type { Storage } from '../../storage/storage.ts';
import type { HostLife } from '../ports/host-life.ts';
import type { HostOptions } from '../ports/host-options.ts';
import { noPast } from '../raft-groups/group.ts';
import type { Groups } from '../raft-groups/groups.ts';
import type { PartitionGroup } from '../raft-groups/partition-group.ts';
import type { Snapshotter } from '../snapshots/snapshotter.ts';
import { findSkips } from './peek-entries.ts';

/**
 * How long a former leader waits to learn whether its entries stay, in ms. Most do. But until then it can write no
 * snapshot, and the log of its node cannot shrink.
 */
const undecidedMsMax = 5_000;

interface RewinderParts {
  readonly storage: Storage;
  readonly groups: Groups;
  readonly life: HostLife;
  readonly snapshotter: Snapshotter;
  wake(group: PartitionGroup): void;
}

/** Loads the replica's newest snapshot, as a start would. The turn loop then applies the committed entries again. */
export class Rewinder {
  readonly #options: HostOptions;
  readonly #parts: RewinderParts;
  readonly #running = new Map<PartitionGroup, Promise<void>>();
  /** Since when each group has been ahead of its log without leading, in monotonic ms. */
  readonly #aheadSinceMs = new WeakMap<PartitionGroup, number>();
  /** The states that only a snapshot from the leader can replace. */
  readonly #stuck = new WeakSet<PartitionState>();

  constructor(options: HostOptions, parts: RewinderParts) {
    this.#options = options;
    this.#parts = parts;
  }

  /** Call it after each turn. */
  tick(nowMs: number): void {
    for (const group of this.#parts.groups.partitions) {
      if (!canRewind(group)) {
        this.#aheadSinceMs.delete(group);
        continue;
      }
      const sinceMs = this.#aheadSinceMs.get(group) ?? nowMs;
      this.#aheadSinceMs.set(group, sinceMs);
      const isLate = nowMs - sinceMs >= undecidedMsMax && !this.#stuck.has(group.state);
      const isWrong = group.isOverwritten && !(group.isTainted && this.#stuck.has(group.state));
      if ((isLate || isWrong) && !this.#running.has(group)) this.#start(group);
    }
  }

  /** Resolves when no snapshot is being loaded. */
  async stop(): Promise<void> {
    await Promise.all(this.#running.values());
  }

  #start(group: PartitionGroup): void {
    const running = this.#rewind(group)
      .catch((error: Error) => this.#parts.life.fail(error))
      .finally(() => {
        this.#running.delete(group);
        this.#parts.wake(group);
      });
    this.#running.set(group, running);
  }

  async #rewind(group: PartitionGroup): Promise<void> {
    const { storage, snapshotter, life } = this.#parts;
    const { id, replica, state: ahead } = group;
    snapshotter.giveUp(id);
    await snapshotter.idle(id);
    const newest = storage.snapshots.newest(id);
    const state = await this.#load(group);
    const isCurrent = group.state === ahead && storage.snapshots.newest(id) === newest;
    if (!life.runs || !isCurrent || !canRewind(group)) return;
    const index = newest?.mark.index ?? (0 as LogIndex);
    if (state?.appliedIndex !== index || index < replica.log.firstIndex - 1) {
      this.#stuck.add(ahead);
      ahead.isTainted ||= group.isOverwritten;
      return;
    }
    const entries = replica.log.entriesFrom(index + 1, Number.POSITIVE_INFINITY);
    state.skips = findSkips(state, entries.slice(0, replica.committed - index));
    const { olderTailBytes, snapshotBytes, dataLevel } = group;
    const appliedTerm = newest?.mark.term ?? 0;
    group.replaceState(state, { ...noPast, olderTailBytes, snapshotBytes, dataLevel, appliedTerm });
    replica.applied(index);
    this.#options.onEvent?.({ kind: 'rewound', group: id, index });
  }

  /** The state in the newest snapshot, or else the empty one. Undefined if the snapshot is damaged. */
  async #load({ id, partition }: PartitionGroup): Promise<PartitionState | undefined> {
    const { snapshots, files } = this.#parts.storage;
    const { clock, stateLimits: limits = {} } = this.#options;
    const read = files.read.bind(files);
    if (snapshots.newest(id) === undefined) return new PartitionState({ partition, limits, read });
    const loader = new SnapshotLoader(limits, read);
    try {
      for await (const chunk of snapshots.chunksOf(id)) loader.add(chunk);
      while (loader.resume()) await new Promise<void>((resolve) => clock.soon(resolve));
      return loader.finish();
    } catch (error) {
      if (error instanceof SnapshotDamaged || error instanceof DecodeError) return undefined;
      throw error;
    }
  }
}

/** False if no other replica could overwrite its entries, or if a snapshot from the leader is about to replace its state. */
function canRewind(group: PartitionGroup): boolean {
  const { isAhead, leadTerm, replica } = group;
  if (!isAhead || leadTerm !== undefined || replica.isAlone) return false;
  return !group.isRemoved && !group.isReplacing && replica.log.incoming === null;
}
