/** Decides which partitions should split. Their leaders then decide where. */
import type { NodeId, PartitionId } from '../../base/ids.ts';
import type { PlanSplit } from '../../schema/gen/coordination.ts';
import type { PartitionLoad } from './balance.ts';
import { countMachines } from './machines.ts';
import { isMoving } from './placement-table.ts';
import type { PlannedMap } from './plan-replica-moves.ts';

/** A node is busy if it has worked for this share of the last seconds, and overloaded at the second one. */
export const busyShares = { busy: 0.6, overloaded: 0.7 };
/** A split for load only helps if another node is less busy by this share of the time. */
const roomShare = 0.25;
/** A partition that uses less of a core is not what keeps a node busy. */
export const cpuShareMin = 0.05;
/** The average rises slowly, so a partition that cannot split is already reported at this share. */
const reportedShareMin = 0.02;
/** A partition is too coarse to balance if it has this many times the share of one node. */
const coarseness = 1.3;
/** A larger partition splits, because calls wait during a split, and a move copies all of it. */
const bytesMax = 256 * 1_024 * 1_024;
/** A smaller partition does not split for balance. */
const balancedBytesMin = 32 * 1_024 * 1_024;
/** A partition can have this share of a node's memory. For a moment, a split needs half as much again. */
const memoryShare = 1 / 16;
/** A partition with less than this share of all bytes does not split for its size, so that 255 are enough. */
const dataShare = 1 / 64;
/**
 * With this many splits of its own for each node, the cluster no longer splits for load. Otherwise one hostile user
 * would use up the numbers of partitions, and new nodes could no longer help.
 */
const splitsPerNodeMax = 8;
/** A partition that cannot split is reported if one of its nodes uses this share of its memory. */
const tightShare = 0.7;

/** A split can exceed the memory limit by this factor, because the limit leaves a quarter for such peaks. */
const peakFactor = 1.2;

/** What a node has reported in the last seconds. */
export interface NodeUse {
  /** The share of the time in which it has worked, from 0 to 1. */
  readonly busyShare: number;
  readonly memoryUsedBytes: number;
  readonly memoryLimitBytes: number;
}

export interface SplitCandidate extends Omit<PlanSplit, 'kind'> {
  /** False if the split would only help a larger cluster, or no node has room. */
  readonly isUseful: boolean;
  /** Whether an operator must learn if the partition cannot split. */
  readonly isUrgent: boolean;
  /** Why no cut is possible. */
  readonly blocker: string | undefined;
}

/** The partitions that are too busy or too large. */
export function splitCandidates(
  map: PlannedMap,
  loads: ReadonlyMap<PartitionId, PartitionLoad>,
  nodes: ReadonlyMap<NodeId, NodeUse>,
): readonly SplitCandidate[] {
  const members = map.nodes().filter(({ id, state }) => state === 'member' && nodes.has(id));
  const total = { cpuShare: 0, bytes: 0 };
  for (const { cpuShare, bytes } of loads.values()) {
    total.cpuShare += cpuShare;
    total.bytes += bytes;
  }
  // Otherwise each node applies every change, and a split only spreads the work of leaders.
  const canDivideData = members.length > Math.min(map.replicaCount, countMachines(members));
  const evenBytes = canDivideData
    ? Math.max(balancedBytesMin, (coarseness * total.bytes) / members.length)
    : bytesMax;
  const loadBlocker =
    map.lineage.splits.filter(({ requestId }) => !requestId).length >=
    splitsPerNodeMax * members.length
      ? `the cluster has ${splitsPerNodeMax} splits for each node; add a node, or run \`tuplet cluster split\``
      : undefined;
  const idlest = Math.min(...members.map(({ id }) => nodes.get(id)?.busyShare ?? 1));
  const candidates: SplitCandidate[] = [];
  for (const [partition, { cpuShare, bytes }] of loads) {
    const placement = map.placement(partition);
    if (placement === undefined || isMoving(placement)) continue;
    const uses = placement.replicas.flatMap(({ node }) => nodes.get(node) ?? []);
    const busyShare = Math.max(...uses.map((use) => use.busyShare));
    const blocker = memoryBlocker(bytes, uses);
    const share = cpuShare / total.cpuShare;
    const isBusy = cpuShare >= reportedShareMin && busyShare >= busyShares.busy;
    if (isBusy && share * (members.length + 1) > coarseness) {
      const shares = share * members.length;
      const hasRoom = idlest <= busyShare - roomShare;
      const isUseful = hasRoom && shares > coarseness && cpuShare >= cpuShareMin;
      const isUrgent = busyShare >= busyShares.overloaded;
      candidates.push({
        partition,
        only: undefined,
        byLoad: true,
        percent: movingPercent(shares),
        keepsTagsWhole: !canDivideData,
        isUseful,
        isUrgent,
        blocker: blocker ?? loadBlocker,
      });
    }
    if (bytes > Math.max(dataShare * total.bytes, Math.min(largeBytesOf(uses), evenBytes))) {
      const isUrgent = uses.some((use) => use.memoryUsedBytes >= tightShare * use.memoryLimitBytes);
      candidates.push({
        partition,
        only: undefined,
        byLoad: false,
        percent: 50,
        isUseful: true,
        isUrgent,
        blocker,
      });
    }
  }
  return candidates;
}

/** Above this size, a partition on these nodes is too large. In bytes. */
export function largeBytesOf(uses: readonly NodeUse[]): number {
  return Math.min(bytesMax, ...uses.map((use) => memoryShare * (use.memoryLimitBytes || Infinity)));
}

/** Why a partition of this size must not split on these nodes. The moving tuples exist twice for a moment. */
export function memoryBlocker(
  bytes: number,
  uses: readonly Omit<NodeUse, 'busyShare'>[],
): string | undefined {
  const isShort = uses.some(
    ({ memoryUsedBytes: used, memoryLimitBytes }) =>
      used + Math.min(bytes, used) / 2 > peakFactor * (memoryLimitBytes || Infinity),
  );
  return isShort ? 'its nodes lack the memory for a split; raise --memory-bytes' : undefined;
}

/** How much must move so that the parent keeps a whole number of nodes' shares. */
function movingPercent(shares: number): number {
  const whole = Math.round(shares);
  const moving =
    whole >= 2 && shares > 1.75 ? Math.floor(whole / 2) / whole : Math.max(0.2, 1 - 1 / shares);
  return Math.round(100 * moving);
}
