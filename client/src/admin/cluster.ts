/**
 * What a cluster reports about itself. These are the messages of the contract, except that durations are
 * in ms and enums are names.
 */
import type * as contract from '@tuplet/proto/contract';

/** The state of a node in its cluster. */
export type NodeState = 'member' | 'draining' | 'gone' | 'removed';
/** The role of a replica in its group. */
export type ReplicaRole = 'learner' | 'joining' | 'voter' | 'leaving';

/** The cluster, as the answering node sees it. */
export interface ClusterDescription
  extends Omit<
    contract.DescribeClusterResponse,
    'nodes' | 'groups' | 'closedGroups' | 'spaces' | 'waiting'
  > {
  /** All nodes, sorted by number. Includes removed ones. */
  readonly nodes: readonly ClusterNode[];
  /** The cluster map and all partitions, sorted by number. */
  readonly groups: readonly ClusterGroup[];
  /** Partitions that have merged. They have no tuples, and stay until their events and finished jobs have expired. */
  readonly closedGroups: readonly ClusterGroup[];
  /** The spaces, sorted by name. Empty unless you set `withSpaces`. */
  readonly spaces: readonly SpaceLoad[];
  /** Calls that wait for a tuple, the oldest first. Empty unless you set `withWaiting`. */
  readonly waiting: readonly WaitingCalls[];
}

/** A node of the cluster. */
export interface ClusterNode extends Omit<contract.ClusterNode, 'state' | 'uptime'> {
  readonly state: NodeState;
  /** Time since the node started, in ms. Undefined if it did not answer. */
  readonly uptimeMs: number | undefined;
}

/** A group of replicas. */
export interface ClusterGroup extends Omit<contract.ClusterGroup, 'leader' | 'replicas' | 'tags'> {
  /** The node that leads the group. Undefined if no leader is reachable. */
  readonly leader: number | undefined;
  readonly replicas: readonly ClusterReplica[];
  /** Its 5 busiest and its 5 largest tags, the busiest first. Empty unless you set `withSpaces`. */
  readonly tags: readonly PartitionTag[];
}

/** The tuples of a partition with the same tag. */
export interface PartitionTag extends contract.PartitionTag {}

/** A replica of a group. */
export interface ClusterReplica extends Omit<contract.ClusterReplica, 'role'> {
  /** Undefined if the replica is being removed. */
  readonly role: ReplicaRole | undefined;
}

/** Calls of one client that wait with the same template. */
export interface WaitingCalls extends Omit<contract.WaitingCalls, 'oldest'> {
  /** How long the oldest call has been waiting, in ms. */
  readonly oldestMs: number;
}

/** The load of a space. */
export interface SpaceLoad extends Omit<contract.SpaceLoad, 'oldestReady' | 'tags'> {
  /** How long the oldest ready tuple has been waiting for a take, in ms. Undefined if none is ready. */
  readonly oldestReadyMs: number | undefined;
  /**
   * Up to 63 tags, those with the most tuples first. Only texts of up to 64 bytes count as tags here.
   * Empty without the right to read in the space.
   */
  readonly tags: readonly TagLoad[];
}

/** The tuples of a space with the same first field. */
export interface TagLoad
  extends Omit<contract.TagLoad, 'oldestReady'>,
    Pick<SpaceLoad, 'oldestReadyMs'> {}

/** What a node reports about itself and its partitions. */
export interface NodeDescription extends Omit<contract.DescribeNodeResponse, 'uptime'> {
  /** Time since the node started to serve clients, in ms. */
  readonly uptimeMs: number;
}

/** A partition as the answering node sees it. */
export interface PartitionStatus extends contract.PartitionStatus {}
/** A search for all ready tuples of a partition that match. A take ends it at the first match. */
export interface PartitionSearch extends contract.PartitionSearch {}
/** How long calls of one kind, or other work, have taken. */
export interface CallDurations extends contract.CallDurations {}
/** An active alarm of a node. */
export interface NodeAlarm extends contract.NodeAlarm {}
/** The client that has opened a session. */
export interface SessionClient extends contract.SessionClient {}
/** A snapshot of all partitions at one instant. */
export interface ClusterSnapshot extends contract.SnapshotClusterResponse {}
