/**
 * Decides which nodes get replicas, and how many move at the same time: fills up groups with too
 * few, empties nodes, and spreads replicas over machines, zones and nodes. DESIGN.md explains the
 * rules and their order.
 */

import type { GroupId, NodeId } from '../../base/ids.ts';
import { replicasMax } from '../../base/limits.ts';
import type {
  BeginMoveCommand,
  BeginPairCommand,
  GroupPlacement,
  NodeRecord,
  ReplicaPlace,
} from '../../schema/gen/map.ts';
import { Balance, type Loads } from './balance.ts';
import type { ClusterMap } from './cluster-map.ts';
import { countMachines, mayShareMachine, shareMachine } from './machines.ts';
import { crowdsMachine, isMoving, mapGroup, stayingOf, withJoining } from './placement-table.ts';
import { bestBy } from './rendezvous.ts';
import type { RoomForReplicas } from './room-for-replicas.ts';

/**
 * Maximum number of replicas that move at the same time in a cluster. Each move copies a whole
 * partition.
 */
const movesMax = 4;
/** Maximum number of replicas that move to the same node at the same time. */
const movesToNodeMax = 2;
/** Another replica on the same machine is worse than all others in the same zone. */
const machineWeight = replicasMax;

/** The part of the map that the plan depends on. */
export type PlannedMap = Pick<
  ClusterMap,
  'nodes' | 'node' | 'placements' | 'placement' | 'replicaCount' | 'lineage'
>;

/** Problems with moves that are not in the map. */
export interface MoveBlockers {
  /** Groups whose new replica has taken too long to catch up. Their move must be abandoned. */
  readonly stuck: ReadonlySet<GroupId>;
  /** Groups without a known leader. They cannot change their replicas. */
  readonly unled: ReadonlySet<GroupId>;
  /**
   * For each node, the groups whose new replica failed to catch up there. The cause may be the node
   * or the group.
   */
  readonly failed: ReadonlyMap<NodeId, ReadonlySet<GroupId>>;
  /** Which nodes can take which replicas. Without it, the plan only tells whether a move is due. */
  readonly room?: RoomForReplicas;
}

const noBlockers: MoveBlockers = { stuck: new Set(), unled: new Set(), failed: new Map() };

/** Returns the next move that is due, if any. `reachable`: nodes that can get a replica now. While `loads` are
 * unknown, nothing moves for balance. */
export function nextMove(
  map: PlannedMap,
  reachable: ReadonlySet<NodeId>,
  blockers: MoveBlockers = noBlockers,
  loads: Loads | 'unknown' = new Map(),
): BeginMoveCommand | BeginPairCommand | undefined {
  const plan = new MovePlanner(map, reachable, blockers, loads === 'unknown' ? new Map() : loads);
  return (
    plan.retarget() ??
    plan.keep() ??
    plan.fromNodes('gone') ??
    plan.count() ??
    plan.fromNodes('draining') ??
    plan.separate() ??
    (loads === 'unknown' ? undefined : plan.balance())
  );
}

/** Plans moves for one state of the map. */
class MovePlanner {
  readonly #map: PlannedMap;
  readonly #reachable: ReadonlySet<NodeId>;
  readonly #blockers: MoveBlockers;
  readonly #targets: readonly NodeRecord[];
  /** Counts the replicas of partitions that stay. */
  readonly #balance: Balance;
  /** Number of new replicas on each node. */
  readonly #joining = new Map<NodeId, number>();
  readonly #mayBegin: boolean;

  constructor(
    map: PlannedMap,
    reachable: ReadonlySet<NodeId>,
    blockers: MoveBlockers,
    loads: Loads,
  ) {
    this.#map = map;
    this.#reachable = reachable;
    this.#blockers = blockers;
    const canProceed = (each: GroupPlacement): boolean =>
      isMoving(each) && this.#canChange(each) && this.#lostOf(each) === undefined;
    this.#mayBegin = map.placements().filter(canProceed).length < movesMax;
    for (const placement of map.placements()) this.#countJoining(placement);
    const held = map
      .placements()
      .filter(({ group }) => countsForBalance(map, group))
      .flatMap((placement) =>
        stayingOf(placement).map(({ node }) => [placement.group, node] as const),
      );
    const members = map.nodes().filter(({ state }) => state === 'member');
    this.#balance = new Balance(held, members.length, loads, ['cpuShare', 'bytes']);
    this.#targets = map.nodes().filter(({ id }) => this.#isThere(id, 'member'));
  }

  /** Chooses another node for a move whose new replica has failed to join. */
  retarget(): BeginMoveCommand | undefined {
    for (const placement of this.#map.placements()) {
      const lost = this.#lostOf(placement);
      if (lost === undefined) continue;
      const leaving = placement.replicas.filter(
        ({ role, node }) => role === 'leaving' && !this.#crowds(placement, node, lost),
      );
      // Prefer a leaving replica on a healthy node, because it already has the data and can stay.
      const back = leaving.find(
        ({ node }) => this.#isThere(node, 'member') && this.#doubt(placement.group, node) < 2,
      );
      // If no other node is available, use a draining one. Keep the current target if it is
      // reachable, so that two draining nodes do not take turns. Otherwise keep the leaving
      // replica.
      const isComing = leaving.length > 0 && this.#isThere(lost.node, 'draining');
      const kept = isComing
        ? undefined
        : leaving.find(({ node }) => this.#isThere(node, 'draining'));
      const add = back?.node ?? this.#target(placement, lost)?.id ?? kept?.node;
      // The group can continue with its other voters. It gets another replica when a node is
      // available.
      const stays = stayingOf(placement).some(({ role }) => role === 'voter');
      if (add !== undefined || (stays && !isComing)) return move(placement, add, lost.replica);
    }
    return undefined;
  }

  /**
   * Keeps a replica that should leave without a replacement, if half of the others are gone.
   * Otherwise the group would wait for them forever, and could not replace them.
   */
  keep(): BeginMoveCommand | undefined {
    for (const placement of this.#map.placements()) {
      const staying = stayingOf(placement);
      if (staying.some(({ role }) => role === 'joining')) continue;
      const gone = staying.filter(({ node }) => this.#map.node(node)?.state === 'gone');
      if (gone.length * 2 < staying.length) continue;
      const kept = placement.replicas.find(
        ({ role, node }) =>
          role === 'leaving' && (this.#isThere(node, 'member') || this.#isThere(node, 'draining')),
      );
      if (kept !== undefined) return move(placement, kept.node, undefined);
    }
    return undefined;
  }

  /** Moves replicas away from nodes in this state. */
  fromNodes(state: NodeRecord['state']): BeginMoveCommand | undefined {
    return this.#first((placement) => {
      const leaving = stayingOf(placement).find(
        ({ node }) => this.#map.node(node)?.state === state,
      );
      if (leaving === undefined) return undefined;
      const add = this.#target(placement, leaving)?.id;
      return add === undefined ? undefined : move(placement, add, leaving.replica);
    });
  }

  /** Adds or removes replicas until each group has the planned number. */
  count(): BeginMoveCommand | BeginPairCommand | undefined {
    return this.#first((placement) => {
      const lacking = wantedVoters(this.#map, placement) - stayingOf(placement).length;
      if (lacking > 0) return this.#grow(placement, lacking);
      return lacking < 0 ? move(placement, undefined, this.#surplus(placement)) : undefined;
    });
  }

  #grow(placement: GroupPlacement, lacking: number): ReturnType<MovePlanner['count']> {
    const { group } = placement;
    const add = this.#target(placement, undefined)?.id;
    if (add === undefined) return undefined;
    // If two or more voters are missing, keep their number odd. Four voters tolerate no more
    // failures than three, and two voters none at all.
    if (lacking === 1 || stayingOf(placement).length % 2 === 0)
      return move(placement, add, undefined);
    const other = this.#target(withJoining(placement, add), undefined)?.id;
    return other === undefined ? undefined : { kind: 'begin-pair', group, add: [add, other] };
  }

  /** If several replicas of a group share a machine or a zone, moves one to where there are fewer. */
  separate(): BeginMoveCommand | undefined {
    return this.#first((placement) => {
      const crowdOf = (place: ReplicaPlace): number => this.#crowd(placement, place);
      const crowded = stayingOf(placement).reduce((one, other) =>
        crowdOf(other) > crowdOf(one) ? other : one,
      );
      const target = this.#target(placement, crowded);
      if (target === undefined || this.#blockers.failed.has(target.id)) return undefined;
      // Each move reduces the number of replicas that share a machine or a zone, so this ends.
      const isBetter = this.#sharing(placement, crowded, target) < crowdOf(crowded);
      return isBetter ? move(placement, target.id, crowded.replica) : undefined;
    });
  }

  /** Moves the replica that makes the nodes most even. */
  balance(): BeginMoveCommand | undefined {
    if (!this.#mayBegin) return undefined;
    const targets = this.#targets.filter(
      ({ id }) => !this.#blockers.failed.has(id) && this.#mayTake(id),
    );
    let best: { readonly move: BeginMoveCommand; readonly gain: number } | undefined;
    for (const placement of this.#map.placements()) {
      if (!countsForBalance(this.#map, placement.group)) continue;
      if (isMoving(placement) || !this.#canChange(placement)) continue;
      for (const place of placement.replicas)
        for (const to of targets) {
          const gain = this.#balance.gain(placement.group, place.node, to.id);
          if (gain > (best?.gain ?? 0) && this.#mayBalance(placement, place, to))
            best = { move: move(placement, to.id, place.replica), gain };
        }
    }
    return best?.move;
  }

  #mayBalance(placement: GroupPlacement, place: ReplicaPlace, to: NodeRecord): boolean {
    const from = this.#map.node(place.node);
    if (from?.state !== 'member' || !this.#accepts(to, placement, place)) return false;
    // The only replica of a group that will soon get more stays on its machine.
    const isOnly = placement.replicas.length === 1 && wantedVoters(this.#map, placement) > 1;
    if (isOnly && !shareMachine(from, to)) return false;
    // Do not move a replica to a machine or a zone that has more replicas of its group.
    return this.#sharing(placement, place, to) <= this.#crowd(placement, place);
  }

  /** Returns the first move that a rule finds. Skips groups that are already moving. */
  #first<Move>(rule: (placement: GroupPlacement) => Move | undefined): Move | undefined {
    if (!this.#mayBegin) return undefined;
    for (const placement of this.#map.placements()) {
      if (isMoving(placement) || !this.#canChange(placement)) continue;
      const found = rule(placement);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  /** Finds a new replica that has failed to join. */
  #lostOf({ group, replicas }: GroupPlacement): ReplicaPlace | undefined {
    const isLost = (node: NodeId): boolean =>
      this.#blockers.stuck.has(group) || this.#map.node(node)?.state !== 'member';
    return replicas.find(({ role, node }) => role === 'joining' && isLost(node));
  }

  #isThere(node: NodeId, state: NodeRecord['state']): boolean {
    return this.#reachable.has(node) && this.#map.node(node)?.state === state;
  }

  /**
   * Whether a group can change its replicas now. Other groups must not count towards the limit of
   * parallel moves.
   */
  #canChange({ group, replicas }: GroupPlacement): boolean {
    if (this.#blockers.unled.has(group)) return false;
    const voting = replicas.filter(({ role }) => role === 'voter' || role === 'leaving');
    return voting.filter(({ node }) => this.#reachable.has(node)).length * 2 > voting.length;
  }

  /** Chooses the node for a new replica, which replaces `leaving` or is added. */
  #target(placement: GroupPlacement, leaving: ReplicaPlace | undefined): NodeRecord | undefined {
    const free = this.#targets.filter((node) => this.#accepts(node, placement, leaving));
    const best = bestBy(placement.group, free, (node) => {
      const sharing = this.#sharing(placement, leaving, node);
      return [
        this.#doubt(placement.group, node.id),
        Math.floor(sharing / machineWeight),
        this.#mayTake(node.id) ? 0 : 1,
        sharing,
        this.#balance.loadOf(node.id),
      ];
    });
    // If the best node is busy, wait for it instead of using a less reliable one.
    return best !== undefined && this.#mayTake(best.id) ? best : undefined;
  }

  /** Whether a node can get a new replica of a group. Every rule that adds one asks this. */
  #accepts(
    node: NodeRecord,
    placement: GroupPlacement,
    leaving: ReplicaPlace | undefined,
  ): boolean {
    const { id } = node;
    return (
      (placement.group === mapGroup ? isLearner(placement, id) : !isOn(placement, id)) &&
      !this.#crowds(placement, id, leaving) &&
      this.#blockers.room?.obstacle(placement.group, node) === undefined
    );
  }

  #crowds(placement: GroupPlacement, node: NodeId, replaced: ReplicaPlace | undefined): boolean {
    return crowdsMachine(placement, node, replaced, (id) => this.#map.node(id));
  }

  /**
   * How unreliable a node is for this group's replica. 2: a replica of this group has failed to
   * catch up there. 1: a replica of another group has.
   */
  #doubt(group: GroupId, node: NodeId): 0 | 1 | 2 {
    const failed = this.#blockers.failed.get(node);
    if (failed === undefined) return 0;
    return failed.has(group) ? 2 : 1;
  }

  /** Counts the group's other replicas that stay in the zone of a node, and those on its machine. */
  #sharing(placement: GroupPlacement, but: ReplicaPlace | undefined, node: NodeRecord): number {
    let count = 0;
    for (const place of stayingOf(placement)) {
      const other = place === but ? undefined : this.#map.node(place.node);
      if (other === undefined) continue;
      if (node.zone !== '' && other.zone === node.zone) count += 1;
      if (mayShareMachine(other, node)) count += machineWeight;
    }
    return count;
  }

  /** `sharing` for the node of a replica. */
  #crowd(placement: GroupPlacement, place: ReplicaPlace): number {
    const node = this.#map.node(place.node);
    return node === undefined ? 0 : this.#sharing(placement, place, node);
  }

  /**
   * Chooses the replica to remove if a group has too many. Unreachable nodes come first, because
   * the remaining replicas need a reachable majority. Then come nodes that are being emptied, machines
   * and zones with several replicas, and full nodes.
   */
  #surplus(placement: GroupPlacement): number | undefined {
    const places = stayingOf(placement).map((place) => ({ id: place.node, place }));
    const surplus = bestBy(placement.group, places, ({ id, place }) => [
      this.#reachable.has(id) ? 1 : 0,
      this.#map.node(id)?.state === 'member' ? 1 : 0,
      -this.#crowd(placement, place),
      -this.#balance.loadOf(id),
    ]);
    return surplus?.place.replica;
  }

  #mayTake(node: NodeId): boolean {
    return (this.#joining.get(node) ?? 0) < movesToNodeMax;
  }

  #countJoining(placement: GroupPlacement): void {
    if (!this.#canChange(placement)) return;
    for (const { node, role } of placement.replicas)
      if (role === 'joining') this.#joining.set(node, 1 + (this.#joining.get(node) ?? 0));
  }
}

/**
 * Planned number of voters in a group. For the map: five if the cluster has at least five machines,
 * otherwise three, or fewer in small clusters.
 */
function wantedVoters(map: PlannedMap, placement: GroupPlacement): number {
  if (placement.group !== mapGroup) return map.replicaCount;
  const members = map.nodes().filter(({ state }) => state === 'member');
  // Count only members. If one of five nodes drains and the map still needed five votes, no other
  // node could take over its vote, and it could never be removed.
  if (countMachines(members) >= 5) return 5;
  // Count the votes of lost nodes, because they may return. The map must not shrink to the
  // remaining nodes.
  const voters = stayingOf(placement).flatMap(({ node }) => map.node(node) ?? []);
  const gone = voters.filter(({ state }) => state === 'gone');
  // In a small cluster, the map needs no more votes than a partition. Otherwise a draining node
  // might never lose its vote.
  return countMachines([...members, ...gone]) >= 3 ? 3 : Math.min(map.replicaCount, 3);
}

/** The map is on all nodes, and a closed partition will soon be gone. */
export function countsForBalance({ lineage }: PlannedMap, group: GroupId): boolean {
  return group !== mapGroup && !lineage.isClosed(group);
}

function isOn({ replicas }: GroupPlacement, id: NodeId): boolean {
  return replicas.some(({ node }) => node === id);
}

function isLearner({ replicas }: GroupPlacement, id: NodeId): boolean {
  return replicas.some(({ node, role }) => node === id && role === 'learner');
}

function move(
  { group }: GroupPlacement,
  add: NodeId | undefined,
  remove: number | undefined,
): BeginMoveCommand {
  return { kind: 'begin-move', group, add, remove };
}
