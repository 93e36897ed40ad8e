/**
 * Stores which nodes have replicas of each group, and checks each planned move. DESIGN.md explains
 * how replicas move.
 */

import { assert, present } from '../../base/assert.ts';
import type { GroupId, LogIndex, NodeId } from '../../base/ids.ts';
import type { MapProblem } from '../../schema/gen/coordination.ts';
import type {
  BeginMoveCommand,
  BeginPairCommand,
  GroupPlacement,
  NodeRecord,
  PlacedCommand,
  Removal,
  ReplicaPlace,
  ReplicaRole,
} from '../../schema/gen/map.ts';
import { shareMachine } from './machines.ts';

/** The group that replicates the cluster map. */
export const mapGroup = 0 as GroupId;

/**
 * The first replicas of a group have the numbers of their nodes. Replicas that are added later get
 * ids from this number on.
 */
export const firstLaterReplica = 256;

/** Y1: the id of the child's replica that the parent's replica at this position creates. */
export function childReplica(position: number, earlier: Removal | undefined): number {
  return (earlier?.nextReplica ?? firstLaterReplica) + position;
}

/** The nodes of a child's first replicas, by their ids. */
export function childReplicaNodes(
  { replicas }: GroupPlacement,
  earlier: Removal | undefined,
): ReadonlyMap<number, NodeId> {
  return new Map(replicas.map(({ node }, position) => [childReplica(position, earlier), node]));
}

/** Whether replicas of the group are being moved. */
export function isMoving({ replicas }: GroupPlacement): boolean {
  return replicas.some(({ role }) => role === 'joining' || role === 'leaving');
}

/** The replicas that will vote after the current move. */
export function stayingOf({ replicas }: GroupPlacement): readonly ReplicaPlace[] {
  return replicas.filter(({ role }) => role === 'voter' || role === 'joining');
}

/** The nodes whose replicas vote now, according to the map. */
export function votersOf(placement: GroupPlacement | undefined): readonly NodeId[] {
  const voters = placement?.replicas.filter(({ role }) => role === 'voter' || role === 'leaving');
  return voters?.map(({ node }) => node) ?? [];
}

/**
 * Whether a group would have one more voter on a machine that already has one, if `node` gets a
 * replica instead of `replaced`. A move within a machine is safe: joint consensus needs a majority
 * of the old voters and of the new ones, and the machine has one vote in each.
 */
export function crowdsMachine(
  placement: GroupPlacement,
  node: NodeId,
  replaced: ReplicaPlace | undefined,
  recordOf: (node: NodeId) => NodeRecord | undefined,
): boolean {
  const isNear = (place: ReplicaPlace): boolean =>
    shareMachine(recordOf(place.node), recordOf(node));
  return !(replaced !== undefined && isNear(replaced)) && stayingOf(placement).some(isNear);
}

/**
 * Adds a new replica on a node to a placement. If the node already has a replica, it is used
 * instead.
 */
export function withJoining(placement: GroupPlacement, node: NodeId): GroupPlacement {
  const { replicas, nextReplica } = placement;
  const role: ReplicaRole = 'joining';
  if (replicas.some((place) => place.node === node)) {
    const joined = replicas.map((place) => (place.node === node ? { ...place, role } : place));
    return { ...placement, replicas: joined };
  }
  const added = [...replicas, { replica: nextReplica, node, role }];
  return { ...placement, replicas: added, nextReplica: nextReplica + 1 };
}

export class Placements {
  readonly #byGroup = new Map<GroupId, GroupPlacement>();

  constructor(placements: readonly GroupPlacement[] = []) {
    for (const placement of placements) this.#byGroup.set(placement.group, placement);
  }

  /** All placements, sorted by group. */
  all(): readonly GroupPlacement[] {
    return [...this.#byGroup.values()].sort((one, other) => one.group - other.group);
  }

  get(group: GroupId): GroupPlacement | undefined {
    return this.#byGroup.get(group);
  }

  /** Adds a group with its first replicas. */
  found(group: GroupId, initialMembers: readonly NodeId[], learners: readonly NodeId[] = []): void {
    assert(!this.#byGroup.has(group), 'a group must be created only once');
    const replicas = initialMembers.map(
      (node): ReplicaPlace => ({
        replica: node,
        node,
        role: learners.includes(node) ? 'learner' : 'voter',
      }),
    );
    const nextReplica = group === mapGroup ? 1 + Math.max(...initialMembers) : firstLaterReplica;
    this.#byGroup.set(group, {
      group,
      replicas,
      firstReplica: 1,
      nextReplica,
      placedAt: 0 as LogIndex,
    });
  }

  /** Adds the child of a split, whose replicas are on the nodes of its parent. */
  addChild(parent: GroupId, group: GroupId, earlier: Removal | undefined): void {
    const nodes = childReplicaNodes(this.#present(parent), earlier);
    const replicas = Array.from(nodes, ([replica, node]): ReplicaPlace => {
      return { replica, node, role: 'voter' };
    });
    const nextReplica = 1 + Math.max(...nodes.keys());
    const firstReplica = childReplica(0, earlier);
    this.#byGroup.set(group, {
      group,
      replicas,
      firstReplica,
      nextReplica,
      placedAt: 0 as LogIndex,
    });
  }

  /** Returns the placement that the group had. */
  remove(group: GroupId): GroupPlacement {
    const placement = this.#present(group);
    this.#byGroup.delete(group);
    return placement;
  }

  /** Adds a new node to group 0, as a learner. */
  addLearner(node: NodeId): void {
    const placement = this.#present(mapGroup);
    assert(node >= placement.nextReplica, 'a node must not join group 0 twice');
    const learner: ReplicaPlace = { replica: node, node, role: 'learner' };
    const replicas = [...placement.replicas, learner];
    this.#byGroup.set(mapGroup, { ...placement, replicas, nextReplica: node + 1 });
  }

  /** Starts a move. Returns an error if the current placement does not allow it. */
  begin(
    command: BeginMoveCommand,
    recordOf: (node: NodeId) => NodeRecord | undefined,
  ): MapProblem | undefined {
    const { group, add, remove } = command;
    const placement = this.#byGroup.get(group);
    if (placement === undefined) return stale('group', `there is no group ${group}`);
    if (add === undefined && remove === undefined)
      return stale('add', 'the move names no replica to add or remove');
    const leaving = placement.replicas.find(({ replica }) => replica === remove);
    const problem =
      leavingProblem(placement, command, leaving) ?? addProblem(placement, add, leaving, recordOf);
    if (problem !== undefined) return problem;
    const replicas = placement.replicas.map((place) =>
      place === leaving ? { ...place, role: 'leaving' as const } : place,
    );
    const kept = { ...placement, replicas };
    const moved = add === undefined ? kept : withJoining(kept, add);
    if (stayingOf(moved).length === 0)
      return stale('remove', 'cannot remove the last replica of a group');
    this.#byGroup.set(group, moved);
    return undefined;
  }

  /** Starts to add two replicas. Returns an error if the current placement does not allow it. */
  beginPair(
    { group, add }: BeginPairCommand,
    recordOf: (node: NodeId) => NodeRecord | undefined,
  ): MapProblem | undefined {
    let placement = this.#byGroup.get(group);
    if (placement === undefined) return stale('group', `there is no group ${group}`);
    if (isMoving(placement)) return movingProblem(placement);
    for (const node of add) {
      const problem = addProblem(placement, node, undefined, recordOf);
      if (problem !== undefined) return problem;
      placement = withJoining(placement, node);
    }
    this.#byGroup.set(group, placement);
    return undefined;
  }

  /**
   * Applies the report of a group's leader about its replicas. Returns whether anything has
   * changed.
   */
  placed(command: PlacedCommand, isRemoved: (node: NodeId) => boolean): boolean {
    const { group, index } = command;
    const placement = this.#byGroup.get(group);
    if (placement === undefined || index < placement.placedAt) return false;
    // M8: the report can come from an earlier partition with this number.
    if (!placement.replicas.some(({ replica }) => command.voters.includes(replica))) return false;
    const replicas = placement.replicas.flatMap((place) => placedAs(command, place, isRemoved));
    this.#byGroup.set(group, { ...placement, replicas, placedAt: index });
    const isShorter = replicas.length < placement.replicas.length;
    return isShorter || replicas.some((place, at) => place !== placement.replicas[at]);
  }

  /** The node of a replica. Undefined if the map does not contain the replica. */
  nodeOf(group: GroupId, replica: number): NodeId | undefined {
    return this.#byGroup.get(group)?.replicas.find((place) => place.replica === replica)?.node;
  }

  /** Number of replicas of partitions on a node. */
  countOn(node: NodeId): number {
    let count = 0;
    for (const { group, replicas } of this.#byGroup.values()) {
      if (group !== mapGroup && replicas.some((place) => place.node === node)) count += 1;
    }
    return count;
  }

  #present(group: GroupId): GroupPlacement {
    return present(this.#byGroup.get(group), 'the group must exist');
  }
}

function leavingProblem(
  placement: GroupPlacement,
  { add, remove }: BeginMoveCommand,
  leaving: ReplicaPlace | undefined,
): MapProblem | undefined {
  if (remove !== undefined && (leaving === undefined || leaving.role === 'leaving'))
    return stale('remove', `group ${placement.group} has no replica ${remove} that can be removed`);
  if (leaving?.role === 'learner')
    return stale('remove', `replica ${remove} has no vote and cannot be removed`);
  // During a move, a replica that has failed to join can be replaced, and one that leaves can stay.
  const stays = placement.replicas.some(({ node, role }) => node === add && role === 'leaving');
  const isFree = leaving === undefined ? stays : leaving.role === 'joining';
  return isMoving(placement) && !isFree ? movingProblem(placement) : undefined;
}

function movingProblem({ group }: GroupPlacement): MapProblem {
  const message = `replicas of group ${group} are already being moved`;
  return { reason: 'MOVE_IN_PROGRESS', field: 'group', message };
}

function addProblem(
  placement: GroupPlacement,
  add: NodeId | undefined,
  replaced: ReplicaPlace | undefined,
  recordOf: (node: NodeId) => NodeRecord | undefined,
): MapProblem | undefined {
  if (add === undefined) return undefined;
  const { group, replicas } = placement;
  const target = recordOf(add);
  const there = replicas.find(({ node }) => node === add);
  // A draining node gets no new replicas, but can keep one that was leaving.
  const isKept = target?.state === 'draining' && there?.role === 'leaving';
  if (target?.state !== 'member' && !isKept)
    return stale('add', `node ${add} is not a full member of the cluster, so it gets no replicas`);
  // A leaving replica can stay if no other node replaces it.
  const isFree =
    there?.role === 'leaving' || there?.role === (group === mapGroup ? 'learner' : undefined);
  if (!isFree) return stale('add', `node ${add} already has a replica of group ${group}`);
  // A voter that was one too many can stay: it was there before its machine had a name.
  const isSurplus = there?.role === 'leaving' && replaced === undefined;
  if (isSurplus || !crowdsMachine(placement, add, replaced, recordOf)) return undefined;
  return stale('add', `machine ${target?.machine} already has a replica of group ${group}`);
}

/**
 * Returns the entry of a replica after its leader's report. Undefined if the replica was removed.
 */
function placedAs(
  { group, voters, learners }: PlacedCommand,
  place: ReplicaPlace,
  isRemoved: (node: NodeId) => boolean,
): readonly ReplicaPlace[] {
  const { replica, node, role } = place;
  const votes = voters.includes(replica);
  const isThere = votes || learners.includes(replica);
  if (role === 'joining' && votes) return [{ ...place, role: 'voter' }];
  if (role === 'leaving' && group === mapGroup && !votes) return [{ ...place, role: 'learner' }];
  if (role === 'leaving' && !isThere) return [];
  if (role === 'learner' && !isThere && isRemoved(node)) return [];
  return [place];
}

function stale(field: string, message: string): MapProblem {
  return { reason: 'MOVE_STALE', field, message };
}
