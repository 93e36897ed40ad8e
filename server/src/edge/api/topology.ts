/** Tells clients which nodes there are, and which partitions they lead. */
import type * as contract from '@tuplet/proto/contract';
import type { Cancel, Clock } from '../../base/environment.ts';
import type { ClusterView } from '../../core/cluster/cluster-view.ts';
import { partitionIds } from '../../core/cluster/partition-ids.ts';

/**
 * Minimum pause between two messages about new leaders on a stream, in ms. An election often
 * changes many leaders.
 */
const topologyMs = 100;

/** Creates the topology message for clients. All streams of a gateway share it. */
export class TopologyFeed {
  readonly #view: ClusterView;
  readonly #clock: Pick<Clock, 'after' | 'monotonicMs'>;
  readonly #followers = new Set<() => void>();
  /** The cached message. Undefined after a change. */
  #message: contract.TopologyInit | undefined;
  #toldMs = Number.NEGATIVE_INFINITY;
  #isDue = false;

  constructor(view: ClusterView, clock: Pick<Clock, 'after' | 'monotonicMs'>) {
    this.#view = view;
    this.#clock = clock;
    view.onChange(() => this.#changed());
  }

  /** The current topology. */
  message(): contract.TopologyInit {
    this.#message ??= messageOf(this.#view);
    return this.#message;
  }

  /** Calls `run` after a change, at most every 100 ms. */
  follow(run: () => void): Cancel {
    this.#followers.add(run);
    return () => void this.#followers.delete(run);
  }

  #changed(): void {
    this.#message = undefined;
    if (this.#isDue || this.#followers.size === 0) return;
    this.#isDue = true;
    const waitMs = this.#toldMs + topologyMs - this.#clock.monotonicMs();
    this.#clock.after(Math.max(0, waitMs), () => {
      this.#isDue = false;
      this.#toldMs = this.#clock.monotonicMs();
      for (const run of [...this.#followers]) run();
    });
  }
}

function messageOf(view: ClusterView): contract.TopologyInit {
  const leaders: contract.PartitionLeaderInit[] = [];
  // A child has its first leader before the map has the child.
  for (const partition of partitionIds(Math.max(0, ...view.groups) + 1)) {
    const leader = view.leaderOf(partition);
    if (leader !== undefined) leaders.push({ partition, ...leader });
  }
  const nodes = view.nodes().map(({ id, clientAddress }) => ({ node: id, address: clientAddress }));
  return { clusterId: view.clusterId, node: view.self, nodes, leaders };
}
