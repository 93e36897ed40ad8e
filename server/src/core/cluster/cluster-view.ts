import type { Cancel } from '../../base/environment.ts';
import type { NodeId, PartitionId, Term } from '../../base/ids.ts';

/** A node that clients can connect to. */
export interface ReachableNode {
  readonly id: NodeId;
  /** `host:port`. */
  readonly clientAddress: string;
}

export interface PartitionLeader {
  readonly node: NodeId;
  readonly epoch: Term;
}

/** The part of the cluster's state that nodes send to clients. */
export interface ClusterView {
  readonly clusterId: string;
  readonly self: NodeId;
  /** The partitions that have replicas, sorted. */
  readonly groups: readonly PartitionId[];
  /** Sorted by id. */
  nodes(): readonly ReachableNode[];
  /** Returns the leader of a partition. Undefined if unknown. */
  leaderOf(partition: PartitionId): PartitionLeader | undefined;
  /** Calls `run` after nodes or leaders have changed. */
  onChange(run: () => void): Cancel;
}
