/** Finds the partitions to which splits can have moved a tuple (protocol Y5). */
import {
  counterOf,
  originOf,
  type PartitionId,
  partitionOf,
  type TupleId,
} from '../../base/ids.ts';
import type { ClaimKey } from '../../schema/gen/log.ts';
import type { Split } from '../../schema/gen/map.ts';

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

/** The partitions that can have a tuple. */
export function holdersOfTuple(splits: readonly Split[], tuple: TupleId): readonly PartitionId[] {
  const counter = counterOf(tuple);
  return descendants(splits, partitionOf(tuple), (split) => split.counter >= counter);
}

/** The partitions that can have a tuple with this revision. Usually there is one. */
export function holdersOfClaim(splits: readonly Split[], claim: ClaimKey): readonly PartitionId[] {
  return descendants(splits, originOf(claim), (split) => split.index >= claim.revision);
}

/** The splits that have led to a partition, the oldest first. Empty for an initial partition. */
export function ancestry(splits: readonly Split[], partition: PartitionId): readonly Split[] {
  const last = splits.find(({ child }) => child === partition);
  return last === undefined ? [] : [...ancestry(splits, last.parent), last];
}

/** The initial partition from which a partition descends. */
export function rootOf(splits: readonly Split[], partition: PartitionId): PartitionId {
  return ancestry(splits, partition)[0]?.parent ?? partition;
}
