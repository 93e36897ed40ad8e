/** Takes a snapshot of all partitions at one instant, together with all other nodes. */
import type { Clock } from '../../../base/environment.ts';
import type { NodeId, PartitionId } from '../../../base/ids.ts';
import type { ClusterMap } from '../../../core/cluster/cluster-map.ts';
import { partitionIds } from '../../../core/cluster/partition-ids.ts';
import { type Failure, noLeader } from '../../../schema/failure.ts';
import type { Found, PeerRpc, RpcRequestOf } from './peer-rpc.ts';

/**
 * How long a node can take to begin its part, in ms. Shorter than the others wait for it
 * (`heldMsMax`).
 */
const beginMs = 400;
/** How long a node can take to confirm that it still leads its partitions, in ms. */
const confirmMs = 2_000;
/** How often the nodes are asked to keep the snapshot, in ms. */
const keepEveryMs = 2_000;

/** A snapshot of all partitions at one instant. */
export interface ClusterSnapshot {
  readonly snapshot: number;
  /** The node that has each partition. The first is for partition 1. 0: no partition has that number. */
  readonly nodes: readonly NodeId[];
}

interface ClusterSnapshotOptions {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly map: ClusterMap;
  /** This node and the linked ones. */
  readonly reachable: () => ReadonlySet<NodeId>;
  /** Whether this node is shutting down. */
  readonly isLeaving: () => boolean;
  readonly invoke: PeerRpc['invoke'];
}

/**
 * Takes a snapshot with all nodes, and yields it every two seconds. Until the caller stops, the nodes
 * keep it, unless they restart or have no room. Returns why it has failed or ended.
 */
export async function* snapshotCluster(
  options: ClusterSnapshotOptions,
): AsyncGenerator<ClusterSnapshot, Failure, undefined> {
  const { self, clock, map, reachable, isLeaving, invoke } = options;
  // Two nodes rarely choose the same number, and a node rejects a number that it has.
  const snapshot = Math.floor(clock.wallMs()) * 512 + self;
  const rpcRequest = { kind: 'begin-snapshot', snapshot } as const;
  const asked = [...reachable()];
  try {
    const leaders = new Map<PartitionId, NodeId>();
    const answers = await askAll(invoke, asked, rpcRequest, beginMs);
    const takers = answers.filter(([, begun]) => begun !== undefined).map(([node]) => node);
    for (const [node, begun] of answers)
      for (const partition of begun?.partitions ?? []) leaders.set(partition, node);
    // All partitions must have the same layout, or tuples would be missing or there twice.
    const { layout, groups } = map.lineage;
    if (Math.max(0, ...answers.map(([, begun]) => begun?.layout ?? 0)) !== layout) return moved;
    const unled = groups.find((partition) => !leaders.has(partition));
    if (unled !== undefined) return noLeader(unled);
    const nodes = partitionIds(Math.max(...groups)).map(
      (partition) => (groups.includes(partition) && leaders.get(partition)) || (0 as NodeId),
    );
    const keep = { kind: 'keep-snapshot', snapshot, isOver: false } as const;
    const kept = await askAll(invoke, takers, keep, confirmMs);
    if (kept.some(([, answer]) => answer === undefined)) return moved;
    while (!isLeaving()) {
      yield { snapshot, nodes };
      await new Promise<void>((resolve) => clock.after(keepEveryMs, resolve));
      // If a node has lost its part, the caller learns it when it reads.
      for (const node of takers) invoke(node, keep, () => undefined);
    }
    return { reason: 'SHUTTING_DOWN', message: 'the node is shutting down' };
  } finally {
    const isOver = { kind: 'keep-snapshot', snapshot, isOver: true } as const;
    for (const node of asked) invoke(node, isOver, () => undefined);
  }
}

const moved: Failure = {
  reason: 'NO_LEADER',
  message: 'a partition got another leader, or has split or merged, when the snapshot began',
  retryMs: 100,
};

async function askAll<K extends 'begin-snapshot' | 'keep-snapshot'>(
  invoke: PeerRpc['invoke'],
  nodes: readonly NodeId[],
  rpcRequest: RpcRequestOf<K>,
  timeoutMs: number,
): Promise<(readonly [NodeId, Found<K>])[]> {
  return await Promise.all(
    nodes.map(
      (node) =>
        new Promise<readonly [NodeId, Found<K>]>((resolve) => {
          invoke<K>(node, rpcRequest, (found) => resolve([node, found]), timeoutMs);
        }),
    ),
  );
}
