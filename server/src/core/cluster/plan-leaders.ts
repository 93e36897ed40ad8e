/**
 * Plans which leadership to move next: away from draining nodes and slow disks, and so that all
 * nodes lead about the same work.
 */
import type { GroupId, NodeId } from '../../base/ids.ts';
import type { GroupPlacement } from '../../schema/gen/map.ts';
import { Balance, type Loads } from './balance.ts';
import { isMoving, mapGroup } from './placement-table.ts';
import { countsForBalance, type PlannedMap } from './plan-replica-moves.ts';

/** A busy node may share no partition with an idle one. The work then passes through up to two other nodes. */
const chainMax = 3;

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
  /** While they are unknown, nothing moves for balance. */
  readonly loads?: Loads | 'unknown';
}

/** A hand-over that is allowed, and the node that would take over. */
interface Option extends LeaderMove {
  readonly node: NodeId;
}

/**
 * Returns the next leadership to move: away from a draining node, from a node with a slow disk, or
 * for balance. `leaders`: the known leaders.
 */
export function nextLeaderMove(
  map: PlannedMap,
  leaders: ReadonlyMap<GroupId, NodeId>,
  { reachable, rejecting = none, slow = none, loads = new Map() }: NodesNow,
): LeaderMove | undefined {
  const isMember = (node: NodeId): boolean =>
    reachable.has(node) && map.node(node)?.state === 'member';
  const forced: Option[] = [];
  const optional: Option[] = [];
  for (const placement of map.placements()) {
    const { group, replicas } = placement;
    const from = leaders.get(group);
    // An unreachable node cannot hand over.
    if (group === mapGroup || from === undefined || !reachable.has(from) || isMoving(placement))
      continue;
    const avoided = slowToAvoid(placement, reachable, slow);
    const mustHandOver = map.node(from)?.state === 'draining' || avoided.has(from);
    if (!mustHandOver && !countsForBalance(map, group)) continue;
    for (const { node, replica, role } of replicas) {
      const isFit =
        role === 'voter' && isMember(node) && !rejecting.has(node) && !avoided.has(node);
      if (isFit && node !== from)
        (mustHandOver ? forced : optional).push({ group, from, to: replica, node });
    }
  }
  const led = [...leaders].filter(([group]) => countsForBalance(map, group));
  const count = [...reachable].filter(isMember).length;
  const balance = new Balance(led, count, loads === 'unknown' ? new Map() : loads, ['cpuShare']);
  const [urgent] = forced.sort(
    (one, other) => balance.loadOf(one.node) - balance.loadOf(other.node),
  );
  // Among equals, a child moves first: it is the home of no session, whose lease a new leader would restart.
  optional.reverse();
  const chosen = urgent ?? (loads === 'unknown' ? undefined : forBalance(optional, balance));
  return chosen && { group: chosen.group, from: chosen.from, to: chosen.to };
}

/** Finds the shortest chain of hand-overs that is worth it. Its last one comes first, because it overloads no node. */
function forBalance(options: readonly Option[], balance: Balance): Option | undefined {
  const heavy = options.filter(({ group }) => balance.isHeavy(group));
  const byNode = Map.groupBy(heavy, ({ from }) => from);
  let best: { readonly last: Option; readonly gain: number } | undefined;
  const extend = (
    chain: readonly Option[],
    next: readonly Option[],
    before: number,
    length: number,
  ): void => {
    for (const option of next) {
      const { group, from, node } = option;
      if (chain.some((earlier) => earlier.from === node)) continue;
      const gain = before + balance.gain(group, from, node);
      if (chain.length + 1 < length) {
        balance.move(group, from, node);
        extend([...chain, option], byNode.get(node) ?? [], gain, length);
        balance.move(group, node, from);
      } else if (gain > (best?.gain ?? 0)) best = { last: option, gain };
    }
  };
  for (let length = 1; length <= chainMax && best === undefined; length += 1)
    extend([], length === 1 ? options : heavy, 0, length);
  return best?.last;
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
