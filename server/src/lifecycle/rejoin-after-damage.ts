/**
 * Lets a node whose log or snapshots are damaged take its own place as a new node. It has forgotten votes
 * and entries that it acknowledged, so it must never use its old number again.
 */
import type { Disk } from '../base/environment.ts';
import type { NodeId } from '../base/ids.ts';
import type { ClusterMap } from '../core/cluster/cluster-map.ts';
import { votersOf } from '../core/cluster/placement-table.ts';
import type { JoinVerdict } from '../node/network/connections/peer-server.ts';
import { LogDamaged, SnapshotDamaged } from '../node/storage/damage.ts';
import { StartError } from '../node/system/start-error.ts';
import type { JoinRequest } from '../schema/gen/peer.ts';
import { readNodeIdentity, writeNodeIdentity } from './identity.ts';
import { askAll, type JoinOptions } from './join.ts';

/** Advice for the operator, because a node cannot tell whether the others are damaged or down. */
const withoutQuorum =
  'if most nodes are damaged, this waits forever: then stop all nodes, save each folder with `tuplet backup --from-folder`, and start a new cluster from the newest backup with --restore (docs/guides/repair.md)';

/** What is damaged, if a start has failed because data is lost. Otherwise undefined. */
export function damageIn(error: unknown): string | undefined {
  if (error instanceof LogDamaged) return error.summary;
  const isLost =
    error instanceof SnapshotDamaged ||
    (error instanceof StartError && ['DATA_LOST', 'DATA_INCOMPLETE'].includes(error.reason));
  return isLost ? error.message : undefined;
}

/**
 * Asks the cluster for a new number, and waits until the other nodes can do without this one. The next
 * `join` then removes the old data. Resolves with false, and changes nothing, if they never can.
 */
export async function rejoin(options: JoinOptions, damage: string): Promise<boolean> {
  const { disk, onWaiting } = options;
  const unlock = await disk.lock();
  try {
    const { key: oldKey = '', joined: old } = (await identityOn(disk)) ?? {};
    if (old === undefined) return false;
    const others = old.nodes.filter(({ node }) => node !== old.node).map(({ address }) => address);
    const seeds = [...new Set([...options.seeds, ...others])];
    if (seeds.length === 0) return false;
    onWaiting(
      `${damage}; asking the other nodes to replace the data of this node; ${withoutQuorum}`,
    );
    // Each start derives the same key, so the old identity can stay until the cluster has answered.
    const key = BigInt.asUintN(128, BigInt(`0x${oldKey}`) + 1n)
      .toString(16)
      .padStart(32, '0');
    const replaces = old.node;
    const { joined } = await askAll({ ...options, seeds }, { key, replaces });
    await writeNodeIdentity(disk, { key, joined, replaces, isBegun: false });
    onWaiting(
      `node ${replaces} continues as node ${joined.node}, and gets its data from the others`,
    );
    return true;
  } catch (error) {
    if (!(error instanceof StartError && error.reason === 'JOIN_REJECTED')) throw error;
    onWaiting(error.message);
    return false;
  } finally {
    unlock();
  }
}

/** Undefined if the identity itself is damaged. */
function identityOn(disk: Disk): ReturnType<typeof readNodeIdentity> {
  return readNodeIdentity(disk).catch((error: unknown) => {
    if (error instanceof StartError) return undefined;
    throw error;
  });
}

/**
 * On the node that is asked: why the damaged node must keep its data. Undefined if each of its groups has
 * a reachable majority without it, which has every acknowledged write.
 */
export function rejoinProblem(
  cluster: Pick<ClusterMap, 'node' | 'placements'>,
  reachable: ReadonlySet<NodeId>,
  { replaces, peerAddress }: JoinRequest,
): JoinVerdict | undefined {
  if (replaces === undefined) return undefined;
  const rejected = (message: string): JoinVerdict => ({ reason: 'NOT_ADMITTED', message });
  // The folder could be from another cluster.
  if (cluster.node(replaces)?.peerAddress !== peerAddress)
    return rejected(`node ${replaces} of this cluster does not have the address ${peerAddress}`);
  if (reachable.has(replaces)) return { unavailable: `node ${replaces} is still connected` };
  for (const placement of cluster.placements()) {
    const voters = votersOf(placement);
    if (!voters.includes(replaces)) continue;
    const group = placement.group === 0 ? 'the cluster map' : `partition ${placement.group}`;
    const others = voters.filter((node) => node !== replaces);
    if (2 * others.length <= voters.length)
      return rejected(`${group} has no majority without node ${replaces}`);
    if (2 * others.filter((node) => reachable.has(node)).length <= voters.length)
      return { unavailable: `too few other replicas of ${group} are running` };
  }
  return undefined;
}
