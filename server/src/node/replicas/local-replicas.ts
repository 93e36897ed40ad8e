import type { PartitionId } from '../../base/ids.ts';
import type { Storage } from '../storage/storage.ts';
import type { GroupMaker, GroupStart } from './group-maker.ts';
import type { HostLife } from './ports/host-life.ts';
import { noPast } from './raft-groups/group.ts';
import type { Groups } from './raft-groups/groups.ts';
import type { PartitionGroup } from './raft-groups/partition-group.ts';
import { joiningStart } from './recovery/bootstrap.ts';
import { storeReplica } from './recovery/restore-replica.ts';
import type { SnapshotInstaller } from './snapshots/snapshot-installer.ts';
import type { Snapshotter } from './snapshots/snapshotter.ts';
import type { TurnLoop } from './turn-loop/turn-loop.ts';

interface ReplicasParts {
  readonly life: HostLife;
  readonly storage: Storage;
  readonly groups: Groups;
  readonly loop: TurnLoop;
  readonly snapshotter: Snapshotter;
  readonly installer: SnapshotInstaller;
}

/**
 * Adds and removes replicas on this node.
 *
 * Numbers of partitions are reused (M8). So on a node that catches up, the map and several splits
 * can all ask for the same partition at once. They take turns, and the replica with the
 * highest id replaces the others.
 */
export class LocalReplicas {
  readonly #parts: ReplicasParts;
  readonly #maker: GroupMaker;
  /** The last queued task of each partition. */
  readonly #queues = new Map<PartitionId, Promise<unknown>>();

  constructor(parts: ReplicasParts, maker: GroupMaker) {
    this.#parts = parts;
    this.#maker = maker;
  }

  /** Starts a replica that is already on disk. */
  add(start: GroupStart): PartitionGroup {
    const group = this.#maker.partition(start, this.#parts.groups.inboxTotal);
    this.#parts.groups.add(group);
    return group;
  }

  /**
   * Creates an empty replica, which joins its group and gets its data from the leader. Resolves with
   * false if this node has had this replica or a later one, or if the host is ending.
   */
  async create(partition: PartitionId, replica: number): Promise<boolean> {
    const { life, storage } = this.#parts;
    const isNew = await this.createWith(partition, replica, async () => {
      if (life.isEnding) return;
      await storeReplica(storage, { partition, replica });
      if (life.runs) this.add({ start: joiningStart(partition, replica), past: noPast });
    });
    return isNew && !life.isEnding;
  }

  /**
   * Removes any earlier replica of the partition, and calls `make` to store and add this one. Resolves
   * with false instead if this node has had this replica or a later one, or if the host has ended.
   */
  createWith(partition: PartitionId, replica: number, make: () => Promise<void>): Promise<boolean> {
    return this.#enqueue(partition, async () => {
      if (!this.#lacks(partition, replica)) return false;
      const running = this.#parts.groups.partition(partition);
      if (running !== undefined) this.#stop(running);
      const known = this.#parts.storage.log.replicaOf(partition);
      if (known?.state === 'living' && known.replica < replica)
        await this.#bury(partition, known.replica);
      await make();
      return true;
    });
  }

  /**
   * Stops the running replica and removes all its data. Its id is never used again. Resolves with
   * false if another call has removed it first, or if the host has ended.
   */
  remove(partition: PartitionId): Promise<boolean> {
    const group = this.#parts.groups.present(partition);
    return this.#enqueue(partition, async () => {
      if (group.isRemoved) return false;
      this.#stop(group);
      await this.#bury(partition, group.replica.id);
      return true;
    });
  }

  /** Resolves when the queued tasks have finished. */
  async idle(): Promise<void> {
    await Promise.all(this.#queues.values());
  }

  /** A task that fails may have left half a replica, so it ends the host. The next start cleans up. */
  #enqueue(partition: PartitionId, task: () => Promise<boolean>): Promise<boolean> {
    const previous = this.#queues.get(partition) ?? Promise.resolve();
    const result = previous.then(task).catch((error: Error) => {
      this.#parts.life.fail(error);
      return false;
    });
    this.#queues.set(partition, result);
    return result;
  }

  #lacks(partition: PartitionId, replica: number): boolean {
    const known = this.#parts.storage.log.replicaOf(partition);
    if (known === undefined || known.replica < replica) return true;
    // A crash during a split can leave an empty replica in the log. It is not started.
    const isRunning = this.#parts.groups.partition(partition) !== undefined;
    return known.replica === replica && known.state === 'living' && !isRunning;
  }

  #stop(group: PartitionGroup): void {
    group.retire();
    this.#parts.groups.remove(group);
    // Run another turn to deliver the last answers of the removed replica.
    this.#parts.loop.wakeAll();
  }

  async #bury(partition: PartitionId, replica: number): Promise<void> {
    await this.#parts.snapshotter.idle(partition);
    await this.#parts.installer.drop(partition);
    if (!this.#parts.life.runs)
      throw new Error(`the host ended before replica ${replica} was removed`);
    await this.#parts.storage.bury(partition, replica);
  }
}
