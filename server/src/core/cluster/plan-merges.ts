/** Decides which split to undo next. */
import type { PartitionId } from '../../base/ids.ts';
import type { Split } from '../../schema/gen/map.ts';
import type { PartitionLoad } from './balance.ts';
import type { ClusterMap } from './cluster-map.ts';
import { busyShares, cpuShareMin, largeBytesOf, type NodeUse } from './plan-splits.ts';

/** A child is cold below this share of the CPU at which a partition can split. The gap prevents flapping. */
const coldShare = 1 / 4;
/** Starved nodes get little done. So while one is busy, a cold child must also have less than this share of a node's work. */
const minorShare = 1 / 16;
/** Keep-alives and ticks alone use less than this share of a core. */
const idleShare = 1 / 1_000;
/** The merged partition must stay below this share of the size at which it would split. */
const smallShare = 1 / 2;
/** A split is kept for at least this long, in ms, so that the load of its child can be measured. */
const keptMs = 30_000;
/** The same for a split by an operator, who may expect a spike. */
const requestedKeptMs = 3_600_000;

/** Begins the request ids of the splits with which a test server spreads a tag. They stay for as long as their space. */
export const spreadPrefix = 'spread ';

export interface MergeCandidate {
  readonly split: Split;
  /** Why it should be undone, for the log. */
  readonly cause: string;
}

/** The splits whose children are small and cold, the newest first. */
export function mergeCandidates(
  map: Pick<ClusterMap, 'lineage' | 'placement' | 'wasDropped'>,
  loads: ReadonlyMap<PartitionId, PartitionLoad>,
  nodes: ReadonlyMap<number, NodeUse>,
  ageMsOf: (split: Split) => number,
): readonly MergeCandidate[] {
  const { lineage } = map;
  const totalShare = [...loads.values()].reduce((sum, { cpuShare }) => sum + cpuShare, 0);
  const isBusy = [...nodes.values()].some(({ busyShare }) => busyShare >= busyShares.busy);
  const coldCpuShare = Math.min(
    coldShare * cpuShareMin,
    isBusy ? Math.max(idleShare, (minorShare * totalShare) / nodes.size) : Number.POSITIVE_INFINITY,
  );
  return lineage.splits.toReversed().flatMap((split) => {
    const [parent, child] = [loads.get(split.parent), loads.get(split.child)];
    if (parent === undefined || child?.isSmall !== true || !lineage.canUndo(split)) return [];
    const { cut, requestId } = split;
    if (cut.tags?.some(({ space }) => map.wasDropped(space)))
      return { split, cause: 'its space was dropped' };
    if (requestId?.startsWith(spreadPrefix)) return [];
    const replicas = map.placement(split.parent)?.replicas ?? [];
    const uses = replicas.flatMap(({ node }) => nodes.get(node) ?? []);
    const fits = child.bytes === 0 || parent.bytes + child.bytes < smallShare * largeBytesOf(uses);
    const isOld = ageMsOf(split) >= (requestId ? requestedKeptMs : keptMs);
    const isCold = child.cpuShare < coldCpuShare;
    return fits && isOld && isCold ? { split, cause: 'it is small and cold' } : [];
  });
}
