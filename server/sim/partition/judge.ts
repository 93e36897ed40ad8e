/** Invariants of all replicas after the quiet phase. */

import type { PartitionId } from '../../src/base/ids.ts';
import { stateHashOf } from '../../src/core/partition/snapshot/state-hash.ts';
import { isJoint, membersOf } from '../../src/core/raft/configuration.ts';
import type { RunRecord } from '../run-record.ts';
import type { Cluster } from './cluster.ts';
import type { ClusterNode } from './cluster-node.ts';

/** The parts that are checked. */
export interface AtRest {
  readonly cluster: Cluster;
  readonly record: RunRecord;
  readonly partitions: readonly PartitionId[];
  /**
   * The latest timestamp that a correct clock gives; undefined: no majority of clocks was correct.
   */
  readonly latestMs: number | undefined;
  /** Whether a node is lost for good. */
  readonly isLost: (node: ClusterNode) => boolean;
}

/** How many entries the members of these partitions lack, in all. */
export function lagOf(cluster: Cluster, partitions: readonly PartitionId[]): number {
  let lag = 0;
  for (const partition of partitions) {
    const leader = cluster.leaderOf(partition)?.host?.replicaOf(partition);
    if (leader === undefined) continue;
    for (const member of membersOf(leader.configuration)) {
      const replica = cluster.nodeOf(partition, member)?.host?.replicaOf(partition);
      if (replica?.id === member) lag += Math.max(0, leader.committed - replica.committed);
    }
  }
  return lag;
}

/** Whether a member lacks a committed entry, or a leader has applied one that is not committed yet. */
export function isBehind(cluster: Cluster, partitions: readonly PartitionId[]): boolean {
  const leaders = partitions.flatMap((each) => cluster.leaderOf(each)?.host?.replicaOf(each) ?? []);
  return lagOf(cluster, partitions) > 0 || leaders.some((each) => each.lastIndex > each.committed);
}

/** All members have applied the same entries and have the same state. */
export function judgeAtRest(rest: AtRest): void {
  for (const partition of rest.partitions) judgePartition(rest, partition);
}

function judgePartition(
  { cluster, record, latestMs, isLost }: AtRest,
  partition: PartitionId,
): void {
  const leader = cluster.leaderOf(partition);
  const own = leader?.host?.replicaOf(partition);
  if (leader?.host === undefined || own === undefined) return;
  const state = leader.host.stateOfPartition(partition);
  if (latestMs !== undefined && state.timestampMs > latestMs) {
    const message = `the clock of partition ${partition} is at ${state.timestampMs} because one clock jumped, expected at most ${latestMs}`;
    record.say('one clock', message);
  }
  if (isJoint(own.configuration)) {
    record.say(
      'liveness',
      `partition ${partition} is still in a joint configuration after the quiet phase`,
    );
  }
  for (const member of membersOf(own.configuration)) {
    const node = cluster.nodeOf(partition, member);
    // There may be no node left to replace it.
    if (node !== undefined && isLost(node)) continue;
    const other = node?.host;
    if (other?.replicaOf(partition)?.id !== member) {
      record.say('liveness', `partition ${partition}: member ${member} does not exist`);
      continue;
    }
    const theirs = other.stateOfPartition(partition);
    if (theirs.appliedIndex !== state.appliedIndex) {
      const message = `partition ${partition}: replica ${member} has applied ${theirs.appliedIndex} of ${state.appliedIndex}`;
      record.say('liveness', message);
    } else if (stateHashOf(theirs) !== stateHashOf(state)) {
      const message = `partition ${partition}: replicas ${own.id} and ${member} differ at ${theirs.appliedIndex}`;
      record.say('replicas equal', message);
    }
  }
}
