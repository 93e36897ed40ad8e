/** Decides which split to undo next. */
import type { PartitionId } from '../../base/ids.ts';
import type { Split } from '../../schema/gen/map.ts';
import type { PartitionLoad } from './balance.ts';
import type { ClusterMap } from './cluster-map.ts';
import { largeBytesOf, type NodeUse, workPerSMin } from './plan-splits.ts';

/** A child is cold below this share of the work at which a partition can split. The gap prevents flapping. */
const coldShare = 1 / 4;
/** The same for the size of the merged partition. */
const smallShare = 1 / 2;
/** A split is kept for at least this long, in ms, because its child has no measurements of its own before. */
const keptMs = 30_000;
/** The same for a split by an operator, who may expect a spike. */
const requestedKeptMs = 3_600_000;

export interface MergeCandidate {
  readonly split: Split;
  /** Why it should be undone, for the log. */
  readonly cause: string;
}

/** The splits whose children are small and cold, the newest first. `nowMs` is on the clock of the map. */
export function mergeCandidates(
  map: Pick<ClusterMap, 'lineage' | 'placement' | 'wasDropped'>,
  loads: ReadonlyMap<PartitionId, PartitionLoad>,
  nodes: ReadonlyMap<number, NodeUse>,
  nowMs: number,
): readonly MergeCandidate[] {
  const { lineage } = map;
  return lineage.splits.toReversed().flatMap((split) => {
    const [parent, child] = [loads.get(split.parent), loads.get(split.child)];
    if (parent === undefined || child?.isSmall !== true || !lineage.canUndo(split)) return [];
    const { cut, requestId, publishedAtMs = 0 } = split;
    if (cut.keys !== undefined && map.wasDropped(cut.keys.space))
      return { split, cause: 'its space was dropped' };
    const replicas = map.placement(split.parent)?.replicas ?? [];
    const uses = replicas.flatMap(({ node }) => nodes.get(node) ?? []);
    const fits = child.bytes === 0 || parent.bytes + child.bytes < smallShare * largeBytesOf(uses);
    const isOld = nowMs - publishedAtMs >= (requestId ? requestedKeptMs : keptMs);
    const isCold = child.workPerS < coldShare * workPerSMin;
    return fits && isOld && isCold ? { split, cause: 'it is small and cold' } : [];
  });
}
