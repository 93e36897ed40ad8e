/**
 * Plans which leadership to move next: away from draining nodes and slow disks, and so that all
 * nodes lead about the same number of groups.
 */
import type { GroupId, NodeId } from '../../base/ids.ts';
import type { GroupPlacement } from '../../schema/gen/map.ts';
import { isMoving, mapGroup } from './placements.ts';
import type { PlannedMap } from './plan-replica-moves.ts';

/** A planned hand-over of a leadership. */
export interface LeaderMove {
  readonly group: GroupId;
  readonly from: NodeId;
  /** Id of the replica that takes over. */
  readonly to: number;
}

/** What is known about the nodes. */
interface NodesNow {
  readonly reachable: ReadonlySet<NodeId>;
  /** Nodes that get no leaderships for now. */
  readonly rejecting?: ReadonlySet<NodeId>;
  /** Nodes with a slow disk. */
  readonly slow?: ReadonlySet<NodeId>;
}

/**
 * Returns the next leadership to move: away from a draining node, from a node with a slow disk, or
 * from a node that leads at least two groups more than the node of another voter. `leaders`: the
 * known leaders.
 */
export function nextLeaderMove(
  map: PlannedMap,
  leaders: ReadonlyMap<GroupId, NodeId>,
  { reachable, rejecting = none, slow = none }: NodesNow,
): LeaderMove | undefined {
  const counts = new Map<NodeId, number>();
  for (const { id, state } of map.nodes())
    if (state === 'member' && reachable.has(id)) counts.set(id, 0);
  for (const [group, node] of leaders) {
    const count = counts.get(node);
    if (group !== mapGroup && count !== undefined) counts.set(node, count + 1);
  }
  let best: { readonly move: LeaderMove; readonly gain: number } | undefined;
  for (const placement of map.placements()) {
    const { group, replicas } = placement;
    const from = leaders.get(group);
    if (group === mapGroup || from === undefined || isMoving(placement)) continue;
    const avoided = slowToAvoid(placement, reachable, slow);
    // A draining node must not lead. Skip it if it is unreachable, because it cannot hand over.
    const mustHandOver =
      reachable.has(from) && (map.node(from)?.state === 'draining' || avoided.has(from));
    const its = mustHandOver ? Number.MAX_SAFE_INTEGER : (counts.get(from) ?? 0);
    for (const { node, replica, role } of replicas) {
      const count = counts.get(node);
      if (role !== 'voter' || count === undefined || node === from) continue;
      if (rejecting.has(node) || avoided.has(node)) continue;
      const gain = its - count;
      if (gain >= 2 && gain > (best?.gain ?? 0))
        best = { move: { group, from, to: replica }, gain };
    }
  }
  return best?.move;
}

/**
 * Returns the nodes with slow disks that must not lead a group. A write is committed when a majority
 * has stored it. So if the other voters are a majority, only a slow leader delays clients. Otherwise
 * all leaders are equally slow.
 */
function slowToAvoid(
  { replicas }: GroupPlacement,
  reachable: ReadonlySet<NodeId>,
  slow: ReadonlySet<NodeId>,
): ReadonlySet<NodeId> {
  if (slow.size === 0) return none;
  const voters = replicas.filter(({ role }) => role === 'voter');
  const fast = voters.filter(({ node }) => reachable.has(node) && !slow.has(node));
  return 2 * fast.length > voters.length ? slow : none;
}

const none: ReadonlySet<NodeId> = new Set();
