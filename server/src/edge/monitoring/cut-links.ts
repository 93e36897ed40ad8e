import type { NodeId } from '../../base/ids.ts';
import { peerPollMs } from '../../base/limits.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { shareMachine } from '../../core/cluster/machines.ts';
import { electionTicks } from '../../core/raft/election-timeout.ts';
import type { NodeRecord } from '../../schema/gen/map.ts';
import type { PeerWatch } from './peer-watch.ts';

/**
 * The link to a running node counts as cut if the node has not been reached for `peerPollMs` and
 * this many Raft ticks (`--heartbeat`). Longer than the others need to report that a node has
 * failed.
 */
const cutTicks = 3 * electionTicks;

interface CutLinksSources {
  readonly self: NodeId;
  readonly cluster: Pick<ClusterMap, 'nodes'>;
  readonly peers: Pick<PeerWatch, 'statuses'>;
  readonly linked: () => ReadonlySet<NodeId>;
  /** Length of a Raft tick, in ms. */
  readonly heartbeatMs: () => number;
}

/** Finds nodes that run, because other nodes reach them, but that this node cannot reach. */
export class CutLinks {
  readonly #sources: CutLinksSources;
  /** Since when each node has been cut off from this one. */
  readonly #sinceMs = new Map<NodeId, number>();

  constructor(sources: CutLinksSources) {
    this.#sources = sources;
  }

  /**
   * Returns the names of the nodes that have been cut off for so long (`cutTicks`), or that of their
   * machine if all its nodes are. Call it regularly.
   */
  poll(nowMs: number): readonly string[] {
    const { self, cluster, peers, linked, heartbeatMs } = this.#sources;
    const cutMs = peerPollMs + cutTicks * heartbeatMs();
    const reached = linked();
    const running = new Set([...peers.statuses.values()].flatMap(({ reachable }) => reachable));
    const cut: NodeRecord[] = [];
    for (const node of cluster.nodes()) {
      const { id, state } = node;
      if (id === self || state === 'removed' || reached.has(id) || !running.has(id)) {
        this.#sinceMs.delete(id);
        continue;
      }
      const sinceMs = this.#sinceMs.get(id) ?? nowMs;
      this.#sinceMs.set(id, sinceMs);
      if (nowMs - sinceMs >= cutMs) cut.push(node);
    }
    const nameOf = (node: NodeRecord): string => {
      const near = cluster
        .nodes()
        .filter((each) => each.state !== 'removed' && shareMachine(each, node));
      const isWhole = near.length > 1 && near.every((each) => cut.includes(each));
      return isWhole ? `machine ${node.machine}` : node.name;
    };
    return [...new Set(cut.map(nameOf))];
  }
}
