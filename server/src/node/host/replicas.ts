import { assert } from '../../base/assert.ts';
import type { PartitionId } from '../../base/ids.ts';
import { noPast } from '../groups/group.ts';
import type { PartitionGroup } from '../groups/partition-group.ts';
import { joiningStart, joiningWrite } from '../recovery/bootstrap.ts';
import type { GroupMaker, GroupStart } from './group-maker.ts';
import type { HostParts } from './host-parts.ts';

type ReplicasParts = Pick<
  HostParts,
  'life' | 'storage' | 'groups' | 'loop' | 'snapshotter' | 'installer'
>;

/** Adds and removes replicas on this node. */
export class Replicas {
  readonly #parts: ReplicasParts;
  readonly #maker: GroupMaker;
  /** The replicas that `create` has begun, until they run. */
  readonly #joining = new Map<PartitionId, number>();
  /** Replicas that are being removed, until the log says so on disk. */
  readonly #burials = new Map<PartitionId, Promise<void>>();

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
   * Creates a replica that joins its group and gets its data from the leader. Waits until an earlier
   * replica of the partition has been removed. The new one needs a higher id.
   */
  create(partition: PartitionId, replica: number, made: () => void): void {
    assert(
      this.#parts.groups.partition(partition) === undefined,
      'a node must have only one replica of a partition',
    );
    this.#joining.set(partition, replica);
    // After a crash during a split, the log can have an empty replica already. The map may have replaced it since.
    const known = this.#parts.storage.log.replicaOf(partition);
    const isReplaced = known?.state === 'living' && known.replica < replica;
    const burial =
      this.#burials.get(partition) ??
      (isReplaced ? this.#bury(partition, known.replica) : undefined);
    if (burial !== undefined) {
      // Wait for the removal. If it fails, the caller of `remove` gets the error.
      const again = (): void => this.create(partition, replica, made);
      burial.then(again, () => undefined);
      return;
    }
    if (!this.#parts.life.runs) return;
    const isKnown = known?.replica === replica;
    this.#parts.storage.log.append(isKnown ? [] : [joiningWrite(partition, replica)], () => {
      this.#joining.delete(partition);
      if (!this.#parts.life.runs) return;
      this.add({ start: joiningStart(partition, replica), past: noPast });
      made();
    });
  }

  /** Whether `create` is still making this replica, or a later one. */
  isJoining(partition: PartitionId, replica: number): boolean {
    return (this.#joining.get(partition) ?? 0) >= replica;
  }

  /** Whether this node has removed the replica, or has had a later one. After a restart, its map may not show that yet. */
  isOver(partition: PartitionId, replica: number): boolean {
    const known = this.#parts.storage.log.replicaOf(partition);
    if (known === undefined) return false;
    return known.replica > replica || (known.replica === replica && known.state !== 'living');
  }

  /** Stops a replica and removes all its data. Its id is never used again. */
  async remove(partition: PartitionId): Promise<void> {
    const group = this.#parts.groups.present(partition);
    group.retire();
    this.#parts.groups.remove(group);
    // Run another turn to deliver the last answers of the removed replica.
    this.#parts.loop.wakeAll();
    const burial = this.#bury(partition, group.replica.id);
    this.#burials.set(partition, burial);
    try {
      await burial;
    } finally {
      this.#burials.delete(partition);
    }
  }

  /** Resolves when this node has no replica of a partition with a lower id. */
  async removeOlder(partition: PartitionId, replica: number): Promise<void> {
    const { groups, storage } = this.#parts;
    const running = groups.partition(partition)?.replica.id ?? replica;
    await (running < replica ? this.remove(partition) : this.#burials.get(partition));
    const known = storage.log.replicaOf(partition);
    if (known?.state === 'living' && known.replica < replica)
      await this.#bury(partition, known.replica);
  }

  /** Resolves when no removal is pending. Errors go to the callers of `remove`. */
  buried(): Promise<unknown> {
    return Promise.allSettled(this.#burials.values());
  }

  async #bury(partition: PartitionId, replica: number): Promise<void> {
    await this.#parts.snapshotter.idle(partition);
    await this.#parts.installer.drop(partition);
    if (!this.#parts.life.runs)
      throw new Error(`the host ended before replica ${replica} was removed`);
    await this.#parts.storage.bury(partition, replica);
  }
}
