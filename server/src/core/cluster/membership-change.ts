/**
 * Decides when the new replica of a group joins and gets a vote, when the old one leaves, and when
 * the leadership moves for that. See DESIGN.md, "How a replica moves", steps 3 to 6.
 */

import type { LogIndex, NodeId } from '../../base/ids.ts';
import type { GroupPlacement, PlacedCommand, ReplicaPlace } from '../../schema/gen/map.ts';
import { isCaughtUp } from '../raft/caught-up.ts';
import { isJoint } from '../raft/configuration.ts';
import type { RaftStatus } from '../raft/raft-node.ts';
import { mapGroup, stayingOf } from './placement-table.ts';

/** What a leader knows about its group. */
export type LeaderStatus = Pick<
  RaftStatus,
  | 'id'
  | 'committed'
  | 'applied'
  | 'configuration'
  | 'configurationIndex'
  | 'isChangePending'
  | 'members'
>;

/** The next step. Undefined if there is none, or if the leader must wait. */
export type NextChange =
  | {
      readonly kind: 'change';
      readonly voters: readonly number[];
      readonly learners: readonly number[];
      readonly removed: readonly number[];
    }
  | { readonly kind: 'hand-over'; readonly to: number }
  | PlacedCommand
  | undefined;

/**
 * Returns the next step of a group's leader towards the placement in the map. `lagging`: the replicas that
 * still have many entries to apply.
 */
export function nextChange(
  placement: GroupPlacement,
  status: LeaderStatus,
  isRemoved: (node: NodeId) => boolean,
  lagging: ReadonlySet<number> = new Set(),
): NextChange {
  const { voters, learners } = status.configuration;
  if (isJoint(status.configuration) || status.isChangePending) return undefined;
  // The group has a replica that this node's map does not contain. So this map is outdated: wait
  // for a newer one.
  if ([...voters, ...learners].some((replica) => replica >= placement.nextReplica))
    return undefined;
  const wanted = stayingOf(placement).map(({ replica }) => replica);
  const heard = hearing(placement, isRemoved);
  const missing = wanted.filter((replica) => !voters.includes(replica));
  const newcomer = [...missing, ...heard].find(
    (replica) => !voters.includes(replica) && !learners.includes(replica),
  );
  if (newcomer !== undefined) return change({ learners: [newcomer] });
  const idle = learners.find((replica) => !wanted.includes(replica) && !heard.includes(replica));
  if (idle !== undefined) return change({ removed: [idle] });
  const leaving = voters.filter((replica) => !wanted.includes(replica));
  if (missing.length === 0 && leaving.length === 0) return report(placement, status, isRemoved);
  const isReady = (replica: number): boolean =>
    isCaughtUp(status, replica) && !lagging.has(replica);
  if (!missing.every(isReady)) return undefined;
  const active = status.members.filter(({ id, active }) => id === status.id || active);
  if (active.filter(({ id }) => wanted.includes(id)).length * 2 <= wanted.length) return undefined;
  if (leaving.includes(status.id)) {
    // If all voters leave, first make the new replicas voters, so that one of them can become the
    // leader.
    return missing.length === wanted.length
      ? change({ voters: missing })
      : handOver(wanted.filter(isReady), status);
  }
  return change({
    voters: missing,
    learners: leaving.filter((replica) => staysAsLearner(placement, replica)),
    removed: leaving.filter((replica) => !staysAsLearner(placement, replica)),
  });
}

/**
 * The replicas of group 0 that must receive all entries, with or without a vote. Empty for
 * partitions.
 */
function hearing(
  { group, replicas }: GroupPlacement,
  isRemoved: (node: NodeId) => boolean,
): readonly number[] {
  return replicas
    .filter((place) => group === mapGroup && place.role !== 'joining' && !isRemoved(place.node))
    .map(({ replica }) => replica);
}

function staysAsLearner({ group, replicas }: GroupPlacement, replica: number): boolean {
  return group === mapGroup && replicas.some((place) => place.replica === replica);
}

/**
 * Hands the leadership over to the replica with the most complete log. The group cannot answer
 * until the new leader has caught up.
 */
function handOver(ready: readonly number[], status: LeaderStatus): NextChange {
  const { voters } = status.configuration;
  const [to] = status.members
    .filter(({ id }) => ready.includes(id) && voters.includes(id))
    .sort((one, other) => other.match - one.match);
  return to === undefined ? undefined : { kind: 'hand-over', to: to.id };
}

/**
 * When the group matches its placement, returns the report for the map. Undefined if the map
 * already knows.
 */
function report(
  placement: GroupPlacement,
  { configuration, configurationIndex, applied }: LeaderStatus,
  isRemoved: (node: NodeId) => boolean,
): NextChange {
  const { voters, learners } = configuration;
  const isDue = placement.replicas.some((place) => isOpen(place, isRemoved));
  // A leader with an outdated map may have added a removed replica again. That replica is only
  // deleted after another report.
  const isOutdated = placement.placedAt > 0 && configurationIndex > placement.placedAt;
  if (!(isDue || isOutdated)) return undefined;
  const index = applied as LogIndex;
  return { kind: 'placed', group: placement.group, index, voters, learners };
}

function isOpen({ role, node }: ReplicaPlace, isRemoved: (node: NodeId) => boolean): boolean {
  return role === 'joining' || role === 'leaving' || isRemoved(node);
}

function change(steps: {
  readonly voters?: readonly number[];
  readonly learners?: readonly number[];
  readonly removed?: readonly number[];
}): NextChange {
  return { kind: 'change', voters: [], learners: [], removed: [], ...steps };
}
