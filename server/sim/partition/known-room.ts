import type { GroupId } from '../../src/base/ids.ts';
import type { Peers } from '../../src/node/replicas/ports/peers.ts';
import type { ClusterNode } from './cluster-node.ts';

/** Replaces the mesh: all nodes know at once which nodes are full, and what counts for quotas. */
export function knownRoom(
  nodes: readonly ClusterNode[],
  nodeOf: (group: GroupId, replica: number) => ClusterNode | undefined,
): Pick<Peers, 'roomChanged' | 'tellQuotaUse' | 'hasFull' | 'roomAt' | 'mayLead'> {
  return {
    roomChanged: () => undefined,
    tellQuotaUse: (partition, spaces) => {
      for (const { host } of nodes) host?.receiveQuotaUse(partition, spaces);
    },
    hasFull: () => nodes.some(({ host }) => host?.full !== undefined),
    roomAt: (group, replica) => {
      const host = nodeOf(group, replica)?.host;
      return host === undefined ? 'away' : (host.full ?? 'room');
    },
    mayLead: (group, replica) => {
      const host = nodeOf(group, replica)?.host;
      return host !== undefined && host.full === undefined;
    },
  };
}
