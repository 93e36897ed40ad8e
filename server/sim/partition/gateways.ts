/** The gateways of a simulated cluster, one per node. */

import { present } from '../../src/base/assert.ts';
import type { LogIndex, NodeId, PartitionId, SpaceId, Term } from '../../src/base/ids.ts';
import type { ClusterView } from '../../src/core/cluster/cluster-view.ts';
import type { IndexAnswer } from '../../src/node/network/event-sources/replica-ages.ts';
import { SimGateway } from '../gateway.ts';
import type { SimNetwork } from '../network.ts';
import { ownEventSources } from '../own-event-sources.ts';
import type { RunRecord } from '../run-record.ts';
import { type Scheduler, SimProcess } from '../scheduler.ts';
import { givingsOf, type PathWatch } from '../watch.ts';
import type { Cluster } from './cluster.ts';
import type { ClusterNode } from './cluster-node.ts';

/** Milliseconds between two checks of who leads. */
const lateMs = 500;
/** How long a gateway waits until a leader has confirmed that it still leads, in ms. */
const readIndexMs = 1_000;

/** See the top of the file. */
export class Gateways {
  readonly #scheduler: Scheduler;
  readonly #network: SimNetwork;
  readonly #record: RunRecord;
  readonly #cluster: Cluster;
  readonly #watch: PathWatch;
  readonly #open = new Map<ClusterNode, SimGateway>();
  #routers = 0;

  constructor(place: {
    scheduler: Scheduler;
    network: SimNetwork;
    record: RunRecord;
    cluster: Cluster;
    watch: PathWatch;
  }) {
    this.#scheduler = place.scheduler;
    this.#network = place.network;
    this.#record = place.record;
    this.#cluster = place.cluster;
    this.#watch = place.watch;
  }

  get all(): readonly SimGateway[] {
    return [...this.#open.values()];
  }

  /** Opens a node's gateway once the node's own map has the spaces. */
  open(node: ClusterNode): void {
    const { host } = node;
    if (host === undefined || this.#open.has(node)) return;
    if (!node.knowsSpaces) {
      this.#scheduler.after(100_000, () => this.open(node));
      return;
    }
    const { address } = node;
    const id = ++this.#routers;
    const process = new SimProcess(this.#scheduler, `${address}/${id}`, node.skew);
    const partitions = this.#cluster.partitionsFor(node);
    const gateway = new SimGateway({
      address,
      id,
      process,
      network: this.#network,
      partitions,
      view: this.#cluster.viewOf(node) ?? this.#viewOf(node, process),
      eventSources:
        this.#cluster.eventSourcesOf(node) ??
        ownEventSources(host, process.clock, (...asked) => this.#readRevision(process, ...asked)),
      hasLostQuorum: () => this.#cluster.hasLostQuorum(node),
      givings: givingsOf(this.#record.recorder, this.#watch),
      onBug: (error) => this.#record.bug(error),
    });
    this.#open.set(node, gateway);
  }

  /** Asks all nodes, because only the leader answers. A replica that lags then waits for its entries. */
  #readRevision(
    process: SimProcess,
    partition: PartitionId,
    answer: IndexAnswer,
    space: SpaceId,
  ): void {
    let isOpen = true;
    const settle = (index: LogIndex | undefined): void => {
      if (isOpen) answer(index);
      isOpen = false;
    };
    for (const { host } of this.#cluster.nodes)
      host?.readIndex(
        partition,
        (index, revision) => {
          if (index !== undefined) settle(revision);
        },
        space,
      );
    process.clock.after(readIndexMs, () => settle(undefined));
  }

  /** The view that clients get: the real leaders, up to half a second late. */
  #viewOf(node: ClusterNode, process: SimProcess): ClusterView {
    const cluster = this.#cluster;
    const { clusterId, lineage } = present(node.host, 'the node serves').map.cluster;
    return {
      clusterId,
      self: node.id as number as NodeId,
      groups: lineage.groups,
      nodes: () =>
        cluster.nodes.map(({ id, address }) => ({
          id: id as number as NodeId,
          clientAddress: address,
        })),
      leaderOf: (partition) => {
        const leader = cluster.leaderOf(partition);
        const epoch = cluster.epochs.get(partition);
        if (leader === undefined || epoch === undefined) return undefined;
        return { node: leader.id as number as NodeId, epoch: epoch as Term };
      },
      onChange: (run) => {
        const again = (): void => {
          run();
          process.clock.after(lateMs, again);
        };
        return process.clock.after(lateMs, again);
      },
    };
  }

  /** Ends a gateway and discards its router's state; false: there is none. */
  close(node: ClusterNode): boolean {
    const gateway = this.#open.get(node);
    if (gateway === undefined) return false;
    this.#open.delete(node);
    gateway.kill();
    return true;
  }

  /** Ends a gateway after its calls have ended or timed out. */
  async drain(node: ClusterNode): Promise<void> {
    await this.#open.get(node)?.drain();
  }

  pause(node: ClusterNode, forMs: number): void {
    this.#open.get(node)?.pause(forMs);
  }
}
