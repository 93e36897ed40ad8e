import { assert, present } from '../../../base/assert.ts';
import type { GroupId, PartitionId } from '../../../base/ids.ts';
import { mapGroup } from '../../../core/cluster/placement-table.ts';
import type { InboxTotal } from './inbox.ts';
import type { MapGroup } from './map-group.ts';
import type { PartitionGroup } from './partition-group.ts';

/** The waiting work and pending proposals of all leaders on a node. */
export interface GroupsLoad {
  readonly inboxMessages: number;
  readonly inboxBytes: number;
  readonly inFlightEntries: number;
}

/** Any group of this node. */
export type AnyGroup = MapGroup | PartitionGroup;

/** The groups with a replica on this node: group 0, and the partitions that are placed here. */
export class Groups {
  readonly map: MapGroup;
  /** Total size of all partitions' inboxes. */
  readonly inboxTotal: InboxTotal = { bytes: 0 };
  readonly #byId = new Map<PartitionId, PartitionGroup>();
  // Invariant: both have the same partitions as `#byId`, the oldest first.
  readonly #partitions: PartitionGroup[] = [];
  readonly #all: AnyGroup[];

  constructor(map: MapGroup) {
    this.map = map;
    this.#all = [map];
  }

  /** The partitions, the oldest first. Always returns the same array, which changes in place. */
  get partitions(): readonly PartitionGroup[] {
    return this.#partitions;
  }

  /** Group 0, followed by the partitions. Always returns the same array, like `partitions`. */
  get all(): readonly AnyGroup[] {
    return this.#all;
  }

  /** Finds any group. Undefined if it has no replica on this node. */
  find(group: GroupId): AnyGroup | undefined {
    return group === mapGroup ? this.map : this.#byId.get(group as PartitionId);
  }

  /** Finds a partition. Undefined if it has no replica on this node. */
  partition(partition: PartitionId): PartitionGroup | undefined {
    return this.#byId.get(partition);
  }

  /** Returns a partition that must have a replica on this node. */
  present(partition: PartitionId): PartitionGroup {
    return present(this.#byId.get(partition), 'the partition must have a replica here');
  }

  add(group: PartitionGroup): void {
    assert(!this.#byId.has(group.partition), 'a node must have only one replica of a partition');
    this.#byId.set(group.partition, group);
    this.#partitions.push(group);
    this.#all.push(group);
  }

  remove(group: PartitionGroup): void {
    group.isRemoved = true;
    this.#byId.delete(group.partition);
    this.#partitions.splice(this.#partitions.indexOf(group), 1);
    this.#all.splice(this.#all.indexOf(group), 1);
  }

  load(): GroupsLoad {
    let inboxMessages = 0;
    let inFlightEntries = 0;
    for (const group of this.#partitions) {
      inboxMessages += group.waitingCount;
      inFlightEntries += group.inFlightEntries;
    }
    return { inboxMessages, inboxBytes: this.inboxTotal.bytes, inFlightEntries };
  }
}
