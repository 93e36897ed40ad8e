/** Finds the partitions to which splits and merges can have moved a tuple (protocol Y5, M6). */
import {
  CompiledCut,
  hashesByPartition,
  initialPartitionOf,
  keyOf,
  partitionOfSlot,
} from '@tuplet/proto';
import {
  counterOf,
  counterOfRevision,
  type LogIndex,
  originOf,
  type PartitionId,
  partitionOf,
  type TupleId,
} from '../../base/ids.ts';
import type { ClaimKey } from '../../schema/gen/log.ts';
import type { ClusterMapState, Cut, Merge, Split } from '../../schema/gen/map.ts';
import { partitionIds } from './partition-ids.ts';

type SavedLineage = Pick<ClusterMapState, 'layout' | 'splits' | 'merges'>;

/** The partitions of a cluster in one layout. It never changes. */
export class Lineage {
  /** The version of the layout. */
  readonly layout: number;
  readonly initialPartitions: number;
  /** Those that no merge has undone, the oldest first. */
  readonly splits: readonly Split[];
  /** The last merge of each number that has had one, the oldest first. */
  readonly merges: readonly Merge[];
  /** The partitions that serve calls, sorted. One shared array, because every waiting call keeps a reference. */
  readonly partitions: readonly PartitionId[];
  /** These, and the closed ones that still keep events or a history. Sorted. */
  readonly groups: readonly PartitionId[];

  constructor(
    initialPartitions: number,
    { layout = 0, splits = [], merges = [] }: SavedLineage = {},
  ) {
    this.layout = layout;
    this.initialPartitions = initialPartitions;
    this.splits = splits;
    this.merges = merges;
    const initial = partitionIds(initialPartitions);
    this.partitions = sorted([...initial, ...splits.map(({ child }) => child)]);
    const closed = merges.flatMap(({ split, removal }) => (removal ? [] : split.child));
    this.groups = sorted([...this.partitions, ...closed]);
  }

  with(changed: SavedLineage): Lineage {
    return new Lineage(this.initialPartitions, { ...this, ...changed });
  }

  /** The last merge of a partition with this number. A newer partition may have the number now. */
  mergeOf(partition: number): Merge | undefined {
    return this.merges.find(({ split }) => split.child === partition);
  }

  /** Whether the last partition with this number has merged. Also true after its removal. */
  isClosed(group: number): boolean {
    return this.mergeOf(group) !== undefined && !this.partitions.includes(group as PartitionId);
  }

  /** Whether the partition that issued this revision has merged. A newer partition may have its number now. */
  hasMerged(partition: PartitionId, revision: number): boolean {
    return counterOfRevision(revision as LogIndex) < (this.mergeOf(partition)?.counter ?? 0);
  }

  /** Whether a partition has this number, or has had it. */
  knows(partition: number): boolean {
    return this.partitions.includes(partition as PartitionId) || Boolean(this.mergeOf(partition));
  }

  /** The partition itself, or the one that has got its tuples and stored results. Unreliable once a number is reused (M6). */
  heirOf(partition: PartitionId): PartitionId {
    if (this.merges.length === 0 || this.partitions.includes(partition)) return partition;
    const merge = this.mergeOf(partition);
    return merge === undefined ? partition : this.heirOf(merge.split.parent);
  }

  /** The partitions that can have a tuple. Undefined if this layout is too old for the id, or it is invalid. */
  holdersOfTuple(tuple: TupleId): readonly PartitionId[] | undefined {
    const counter = counterOf(tuple);
    return this.#holders(partitionOf(tuple), counter, (split) => split.counter >= counter);
  }

  /** The same for a tuple with this revision. Usually there is one. */
  holdersOfClaim(claim: ClaimKey): readonly PartitionId[] | undefined {
    const { revision } = claim;
    return this.#holders(
      originOf(claim),
      counterOf(revision),
      (split) => split.revision >= revision,
    );
  }

  #holders(
    writer: PartitionId,
    counter: number,
    isLater: (split: Split) => boolean,
  ): readonly PartitionId[] | undefined {
    // M6: an id from before a merge can be anywhere, because the map remembers only the last merge of each number.
    if (counter <= (this.mergeOf(writer)?.counter ?? Number.NEGATIVE_INFINITY))
      return [...new Set([this.heirOf(writer), ...this.partitions])];
    return this.partitions.includes(writer) ? descendants(this.splits, writer, isLater) : undefined;
  }

  /** Y1: whether a partition has the first slot that a cut would move, or some of what it moves of each tag. */
  hasTuplesOf(partition: PartitionId, { slot, tags = [] }: Cut): boolean {
    const rootOfSlot = (each: number): number => initialPartitionOf(each, this.initialPartitions);
    if (tags.length === 0)
      return partitionOfSlot(this.splits, rootOfSlot(slot), slot) === partition;
    return tags.every(({ space, slot: its, tags: [tag = null], hash }) => {
      const placed = { space, slot: its, key: keyOf(tag) };
      return (
        hash < (hashesByPartition(this.splits, rootOfSlot(its), placed).get(partition)?.to ?? 0)
      );
    });
  }

  /**
   * M1: whether the child of a split can return its tuples to its parent. That needs a child without children, and no
   * later split of the parent that would have moved these tuples.
   */
  canUndo(split: Split): boolean {
    return this.firstToUndo(split) === split;
  }

  /** The split itself, or else a later one that is in its way and can be undone. */
  firstToUndo(split: Split): Split {
    const later = this.splits.findLast(
      ({ parent, layout, cut }) =>
        parent === split.child ||
        (parent === split.parent && layout > split.layout && covers(cut, split.cut)),
    );
    return later === undefined ? split : this.firstToUndo(later);
  }
}

/** Whether a cut would move the first slot of another cut, or tuples of the same tag. */
function covers(cut: Cut, { slot, tags = [] }: Cut): boolean {
  const compiled = CompiledCut.of(cut);
  if (tags.length === 0) return compiled.space === undefined && slot >= cut.slot;
  return tags.some(({ space, slot: its, tags: all }) =>
    all.some((tag) => compiled.movesFrom({ space, slot: its, key: keyOf(tag) }) !== undefined),
  );
}

function sorted(partitions: readonly PartitionId[]): PartitionId[] {
  return partitions.toSorted((one, other) => one - other);
}

/** A partition, followed by the descendants that have come from the splits that pass `isFollowed`. */
export function descendants(
  splits: readonly Split[],
  partition: PartitionId,
  isFollowed: (split: Split) => boolean = () => true,
): readonly PartitionId[] {
  const all = [partition];
  for (const split of splits)
    if (all.includes(split.parent) && isFollowed(split)) all.push(split.child);
  return all;
}

/** The splits that have led to a partition, the oldest first. Empty for an initial partition. */
export function ancestry(splits: readonly Split[], partition: PartitionId): readonly Split[] {
  const last = splits.find(({ child }) => child === partition);
  if (last === undefined) return [];
  const earlier = splits.filter(({ layout }) => layout < last.layout);
  return [...ancestry(earlier, last.parent), last];
}

/** The initial partition from which a partition descends. */
export function rootOf(splits: readonly Split[], partition: PartitionId): PartitionId {
  return ancestry(splits, partition)[0]?.parent ?? partition;
}
