/**
 * The views of an invented cluster that the gateways of one node give to clients: each gateway is a
 * node, and the partitions' leadership moves between them. Clients therefore have a stream to each,
 * and often use an outdated view.
 */
import type { Cancel } from '../src/base/environment.ts';
import type { NodeId, PartitionId, Term } from '../src/base/ids.ts';
import type {
  ClusterView,
  PartitionLeader,
  ReachableNode,
} from '../src/core/cluster/cluster-view.ts';
import { partitionIds } from '../src/core/cluster/partition-ids.ts';
import type { Prng } from '../test/prng.ts';
import type { SimProcess } from './scheduler.ts';

/** Milliseconds until a leadership moves: from this to ten times as many. */
const moveMsMin = 200;

/** The leaders of all partitions; one for all gateways of a run. */
export class InventedLeaders {
  readonly #random: Prng;
  readonly #nodes: readonly ReachableNode[];
  readonly #partitions: number;
  readonly #leaders = new Map<PartitionId, PartitionLeader>();

  constructor(random: Prng, addresses: readonly string[], partitions: number) {
    this.#random = random;
    this.#nodes = addresses.map((clientAddress, at) => ({ id: (at + 1) as NodeId, clientAddress }));
    this.#partitions = partitions;
  }

  /** The view from the gateway at an address. A gateway learns at once only of its own moves. */
  viewOf(clusterId: string, address: string, process: SimProcess): ClusterView {
    const observers = new Set<() => void>();
    const move = (): void => {
      this.#move();
      for (const run of observers) run();
      process.clock.after(moveMsMin * (1 + this.#random.below(10)), move);
    };
    process.clock.after(moveMsMin, move);
    return {
      clusterId,
      self: (this.#nodes.find((each) => each.clientAddress === address)?.id ?? 0) as NodeId,
      groups: partitionIds(this.#partitions),
      nodes: () => this.#nodes,
      leaderOf: (partition) => this.#leaders.get(partition),
      onChange: (run): Cancel => {
        observers.add(run);
        return () => void observers.delete(run);
      },
    };
  }

  #move(): void {
    const partition = (1 + this.#random.below(this.#partitions)) as PartitionId;
    const epoch = ((this.#leaders.get(partition)?.epoch ?? 0) + 1) as Term;
    this.#leaders.set(partition, { node: this.#random.pick(this.#nodes).id, epoch });
  }
}
