import type { PartitionId } from '../../base/ids.ts';
import { noPast } from '../groups/group.ts';
import type { PartitionGroup } from '../groups/partition-group.ts';
import { joiningStart } from '../recovery/bootstrap.ts';
import { storeReplica } from '../recovery/restoring.ts';
import type { GroupMaker, GroupStart } from './group-maker.ts';
import type { HostParts } from './host-parts.ts';

type ReplicasParts = Pick<
  HostParts,
  'life' | 'storage' | 'groups' | 'loop' | 'snapshotter' | 'installer'
>;

/**
 * Adds and removes replicas on this node.
 *
 * Numbers of partitions are reused (M8). So on a node that catches up, the map and several splits
 * can all ask for the same partition at once. Their changes run one at a time, and the highest id wins.
 */
export class Replicas {
  readonly #parts: ReplicasParts;
  readonly #maker: GroupMaker;
  /** For each partition, resolves when all changes that were asked for have ended. */
  readonly #changes = new Map<PartitionId, Promise<unknown>>();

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
   * false if `provide` does, or if the host is ending.
   */
  async create(partition: PartitionId, replica: number): Promise<boolean> {
    const { life, storage } = this.#parts;
    try {
      const isNew = await this.provide(partition, replica, async () => {
        if (life.isEnding) return;
        await storeReplica(storage, { partition, replica });
        if (life.runs) this.add({ start: joiningStart(partition, replica), past: noPast });
      });
      return isNew && !life.isEnding;
    } catch (error) {
      life.fail(error as Error);
      return false;
    }
  }

  /**
   * Removes any earlier replica of the partition, and calls `make` to store and add this one. Does
   * nothing and resolves with false if this node runs the replica, has removed it, or has had a later one.
   */
  provide(partition: PartitionId, replica: number, make: () => Promise<void>): Promise<boolean> {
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

  /** Stops the running replica and removes all its data. Its id is never used again. */
  remove(partition: PartitionId): Promise<void> {
    const group = this.#parts.groups.present(partition);
    return this.#enqueue(partition, async () => {
      if (group.isRemoved) return;
      this.#stop(group);
      await this.#bury(partition, group.replica.id);
    });
  }

  /** Resolves when the changes that were asked for have ended. Errors go to their callers. */
  async idle(): Promise<void> {
    await Promise.all(this.#changes.values());
  }

  #enqueue<Result>(partition: PartitionId, change: () => Promise<Result>): Promise<Result> {
    const result = (this.#changes.get(partition) ?? Promise.resolve()).then(change);
    this.#changes.set(partition, Promise.allSettled([result]));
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
