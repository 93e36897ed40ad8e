/**
 * Decodes the answer of `describeCluster`: nodes, replicas, alarms, waiting calls and the load of
 * spaces.
 */
import { malformed, msOfDuration } from '@tuplet/proto';
import {
  DescribeClusterResponse,
  type ClusterGroup as GroupMessage,
  type SpaceLoad as LoadMessage,
  type ClusterNode as NodeMessage,
  SetNodeStateResponse,
  ReplicaRole as WireRole,
  NodeState as WireState,
} from '@tuplet/proto/contract';
import type { TupleState } from '../calls/options.ts';

/** The state of a node in its cluster. */
export type NodeState = 'member' | 'draining' | 'gone' | 'removed';

/** The role of a replica in its group. */
export type ReplicaRole = 'learner' | 'joining' | 'voter' | 'leaving';

const states: Readonly<Record<NodeState, WireState>> = {
  member: WireState.MEMBER,
  draining: WireState.DRAINING,
  gone: WireState.GONE,
  removed: WireState.REMOVED,
};

const roles: Readonly<Record<ReplicaRole, WireRole>> = {
  learner: WireRole.LEARNER,
  joining: WireRole.JOINING,
  voter: WireRole.VOTER,
  leaving: WireRole.LEAVING,
};

/** A node of the cluster. */
export interface ClusterNode {
  /** Number of the node, from 1. Never reused. */
  readonly node: number;
  /** Name of the node, unique in the cluster. */
  readonly name: string;
  /** Zone of the node. Empty if not set. */
  readonly zone: string;
  /** The machine that the node runs on. Empty if not set. */
  readonly machine: string;
  readonly state: NodeState;
  /** `host:port` that other nodes connect to. Empty for a single node. */
  readonly peerAddress: string;
  /** `host:port` that clients connect to. Empty if unknown. */
  readonly clientAddress: string;
  /** Whether this is the answering node, or connected to it. */
  readonly reachable: boolean;
  /**
   * `DISK_FULL` or `MEMORY_FULL` if the node rejects writes. Empty if it accepts them or is
   * unreachable.
   */
  readonly writesRejected: string;
  /** Version of the server. Empty if the node did not answer. */
  readonly version: string;
  /**
   * How far the node's clock differs from that of the answering node, at least, in ms. 0 if no
   * difference is known.
   */
  readonly clockOffMs: number;
  /** Time since the node started, in ms. Undefined if it did not answer. */
  readonly uptimeMs: number | undefined;
  /** Memory used by tuples and other data, in bytes. */
  readonly memoryUsedBytes: number;
  /** The node rejects writes above this memory use, in bytes. */
  readonly memoryLimitBytes: number;
  /** Free space on the disk with the data folder, in bytes. 0 if unknown. */
  readonly diskAvailableBytes: number;
  /** Size of this disk in bytes. 0 if unknown. */
  readonly diskSizeBytes: number;
  /** Active alarms, the most urgent first. */
  readonly alarms: readonly NodeAlarm[];
  /** How long the calls of this node's clients have taken since it started. */
  readonly calls: readonly CallDurations[];
  /** Lowest cluster level that the version of this node supports. */
  readonly levelMin: number;
  /** Highest cluster level that the version of this node supports. */
  readonly levelMax: number;
  /** Versions that support this cluster level can read the node's data. 0 if it did not answer. */
  readonly dataLevel: number;
}

/**
 * How long calls of one kind, or other work, have taken. Calls that can wait for a tuple are not
 * included.
 */
export interface CallDurations {
  /**
   * The kind of call: `write`, `take`, `read` or `settle`. Or `sync`: a write to the disk, or `loop`:
   * how late the event loop was, once a second.
   */
  readonly kind: string;
  /**
   * Number of calls by duration. The first element counts calls of up to 0.25 ms. For each further
   * element the limit doubles. The last one counts all longer calls.
   */
  readonly counts: readonly number[];
}

/** An active alarm of a node. */
export interface NodeAlarm {
  /** Name of the alarm, such as `DISK_NEARLY_FULL`. */
  readonly kind: string;
  /** What is wrong. */
  readonly message: string;
  /** What the operator can do. */
  readonly fix: string;
}

/** A replica of a group. */
export interface ClusterReplica {
  /** Number of the replica in its group. */
  readonly replica: number;
  /** The node with this replica. */
  readonly node: number;
  /** Undefined if the replica is being removed. */
  readonly role: ReplicaRole | undefined;
  /** Up to this position, the replica's log equals the leader's. 0 if unknown. */
  readonly match: number;
  /** Whether the replica has recently answered its leader. */
  readonly active: boolean;
}

/** A group of replicas. */
export interface ClusterGroup {
  /** Number of the partition. 0 is the cluster map. */
  readonly group: number;
  /** The node that leads the group. Undefined if no leader is reachable. */
  readonly leader: number | undefined;
  /** Term of the leader. */
  readonly term: number;
  /** Position of the last committed entry in the group's log. */
  readonly committed: number;
  readonly replicas: readonly ClusterReplica[];
}

/** The cluster, as the answering node sees it. */
export interface ClusterDescription {
  readonly clusterId: string;
  /**
   * What the nodes can write. A new version writes data that older ones cannot read only after
   * `setLevel`. When you lower it, it falls as soon as no node has such data any more.
   */
  readonly level: number;
  /** Planned number of replicas per partition. */
  readonly replicaCount: number;
  readonly answeringNode: number;
  /** All nodes, sorted by number. Includes removed ones. */
  readonly nodes: readonly ClusterNode[];
  /** The cluster map and all partitions, sorted by number. */
  readonly groups: readonly ClusterGroup[];
  /** The spaces, sorted by name. Empty unless you set `withSpaces`. */
  readonly spaces: readonly SpaceLoad[];
  /** Calls that wait for a tuple, the oldest first. Empty unless you set `withWaiting`. */
  readonly waiting: readonly WaitingCalls[];
  /** Clients of the `sessions` in your request. Sessions that have ended are left out. */
  readonly sessions: readonly SessionClient[];
}

/** The client that has opened a session. */
export interface SessionClient {
  readonly sessionId: number;
  /** See ConnectOptions. Can be empty. */
  readonly name: string;
}

/** Calls of one client that wait with the same template. */
export interface WaitingCalls {
  readonly space: string;
  /** The kind of call: `read` or `take`. */
  readonly kind: string;
  /** The encoded template. Empty if the client has no right to read in the space. */
  readonly template: Uint8Array;
  /** Address of the client, and its user if known: `10.0.0.9:50312 (user mail)`. Can be empty. */
  readonly client: string;
  /** Number of calls. */
  readonly calls: number;
  /** How long the oldest call has been waiting, in ms. */
  readonly oldestMs: number;
}

/** The load of a space. */
export interface SpaceLoad {
  readonly name: string;
  /** Number of tuples in each state. See `TupleState`. */
  readonly ready: number;
  readonly claimed: number;
  readonly delayed: number;
  readonly queued: number;
  readonly dead: number;
  readonly handed: number;
  /** Size of the tuples in bytes. */
  readonly tupleBytes: number;
  /**
   * How long the oldest ready tuple has been waiting for a take, in ms. Undefined if none is ready.
   */
  readonly oldestReadyMs: number | undefined;
  /** Number of calls that wait for a tuple. */
  readonly waiting: number;
  /**
   * Number of tuples written. This and the next three numbers only grow, so you can compute a rate
   * from two answers. They start again at 0 when a node restarts, and lack the nodes that did not
   * answer.
   */
  readonly written: number;
  /** Number of tuples taken or claimed. */
  readonly taken: number;
  /** Number of tuples read. */
  readonly read: number;
  /** Number of claims that failed. */
  readonly failed: number;
  /**
   * Up to 63 tags, those with the most tuples first. Only texts of up to 64 bytes count as tags here.
   * Empty without the right to read in the space.
   */
  readonly tags: readonly TagLoad[];
}

/** The tuples of a space with the same first field. */
export interface TagLoad extends Pick<SpaceLoad, TupleState | 'oldestReadyMs'> {
  readonly tag: string;
  /** How many of the delayed tuples have failed, and wait for their next attempt. */
  readonly retrying: number;
  /**
   * Number of tuples that clients have taken or completed. It only grows while the partitions keep their
   * leaders.
   */
  readonly done: number;
  /**
   * How often clients have replaced a tuple, or claimed one and left it in the space. It is counted like
   * `done`. If it exceeds `done`, the tuples are records or locks rather than jobs.
   */
  readonly kept: number;
}

/** Converts a state to its number in the contract. */
export function wireStateOf(state: NodeState): WireState {
  return states[state];
}

/** Decodes the answer of DescribeCluster. */
export function clusterOf(answer: Uint8Array): ClusterDescription {
  const { nodes, groups, spaces, waiting, ...cluster } = DescribeClusterResponse.decode(answer);
  return {
    ...cluster,
    nodes: nodes.map(nodeOf),
    groups: groups.map(groupOf),
    waiting: waiting.map(({ oldest, ...calls }) => ({
      ...calls,
      oldestMs: oldest === null ? 0 : msOfDuration(oldest),
    })),
    spaces: spaces.map((load) => ({ ...withAge(load), tags: load.tags.map(withAge) })),
  };
}

function withAge<Load extends Pick<LoadMessage, 'oldestReady'>>({
  oldestReady,
  ...load
}: Load): Omit<Load, 'oldestReady'> & Pick<SpaceLoad, 'oldestReadyMs'> {
  return { ...load, oldestReadyMs: oldestReady === null ? undefined : msOfDuration(oldestReady) };
}

/** Decodes the answer of SetNodeState. */
export function changedNodeOf(answer: Uint8Array): ClusterNode {
  const { node } = SetNodeStateResponse.decode(answer);
  if (node === null) throw malformed('the answer does not contain the node');
  return nodeOf(node);
}

function nodeOf(message: NodeMessage): ClusterNode {
  const state = keyOf(states, message.state);
  if (state === undefined)
    throw malformed('a node has a state that this version of the SDK does not know');
  const { uptime, ...node } = message;
  return { ...node, state, uptimeMs: uptime === null ? undefined : msOfDuration(uptime) };
}

function groupOf(message: GroupMessage): ClusterGroup {
  const replicas = message.replicas.map((each) => ({ ...each, role: keyOf(roles, each.role) }));
  return { ...message, leader: message.leader === 0 ? undefined : message.leader, replicas };
}

function keyOf<K extends string, V>(numbers: Readonly<Record<K, V>>, number: V): K | undefined {
  return (Object.keys(numbers) as K[]).find((key) => numbers[key] === number);
}
