/** Measures the load of all partitions and nodes, while this node leads the cluster map. */
import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';
import type { NodeId, PartitionId } from '../../base/ids.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import type { LastingLoad, NodeUse } from '../../core/cluster/plan-splits.ts';
import type { GroupStatus, NodeHealth, NodeStatus } from '../../schema/gen/coordination.ts';

const pollMs = 2_000;
/** A measurement loses half its weight in this time, in ms. */
const halfLifeMs = 4_000;
/** A load that was measured for this long is not a short peak, in ms. */
const lastingMs = 6_000;

interface LoadWatchOptions {
  readonly clock: Clock;
  readonly cluster: ClusterMap;
  readonly leadsMap: () => boolean;
  /** This node and the linked ones. */
  readonly reachable: () => ReadonlySet<NodeId>;
  readonly statusOf: (node: NodeId, answer: (status: NodeStatus | undefined) => void) => void;
  /** Called before each round of measurements. */
  readonly onRound: () => void;
}

/** The average speed of a counter, in which recent times count most. */
class Rate {
  /** For how long it was measured, in ms. */
  measuredMs = 0;
  #last = { run: 0, count: 0, ms: 0 };
  #count = 0;
  #ms = 0;

  /** The counter has this value `ms` after its start. It starts again in each `run`. */
  add(run: number, count: number, ms: number): void {
    const isSame = run === this.#last.run && ms >= this.#last.ms;
    const last = isSame ? this.#last : { count: 0, ms: 0 };
    const kept = 0.5 ** ((ms - last.ms) / halfLifeMs);
    this.#count = kept * this.#count + count - last.count;
    this.#ms = kept * this.#ms + ms - last.ms;
    // The first value can be an average of days.
    this.measuredMs += Math.min(pollMs, ms - last.ms);
    this.#last = { run, count, ms };
  }

  get perMs(): number {
    return this.#count / Math.max(1, this.#ms);
  }
}

export class LoadWatch {
  /** Increases when `loads` may have changed. */
  version = 0;
  readonly #options: LoadWatchOptions;
  readonly #partitions = new Map<PartitionId, { readonly bytes: number; readonly work: Rate }>();
  readonly #nodes = new Map<NodeId, { readonly health: NodeHealth; readonly busy: Rate }>();
  readonly #cancel: Cancel;
  /** How many splits the measurements take into account. */
  #splitCount = 0;

  constructor(options: LoadWatchOptions) {
    this.#options = options;
    this.#cancel = every(options.clock, pollMs, () => this.#poll());
  }

  close(): void {
    this.#cancel();
  }

  /** Unknown until each partition has been measured. */
  get loads(): ReadonlyMap<PartitionId, LastingLoad> | 'unknown' {
    this.#forgetParents();
    if (this.#partitions.size < this.#options.cluster.partitions) return 'unknown';
    const loads = new Map<PartitionId, LastingLoad>();
    for (const [partition, { bytes, work }] of this.#partitions)
      loads.set(partition, {
        bytes,
        workPerS: 1_000 * work.perMs,
        isLasting: work.measuredMs >= lastingMs,
      });
    return loads;
  }

  get nodes(): ReadonlyMap<NodeId, NodeUse> {
    return new Map(
      Array.from(this.#nodes, ([node, { health, busy }]) => [
        node,
        { ...health, busyShare: busy.perMs },
      ]),
    );
  }

  #poll(): void {
    const { leadsMap, reachable, statusOf, onRound } = this.#options;
    const asked = leadsMap() ? reachable() : new Set<NodeId>();
    for (const node of this.#nodes.keys()) if (!asked.has(node)) this.#nodes.delete(node);
    if (asked.size === 0) this.#partitions.clear();
    else onRound();
    for (const node of asked) statusOf(node, (status) => status && this.#add(node, status));
  }

  #add(node: NodeId, { health, groups }: NodeStatus): void {
    this.version += 1;
    const busy = this.#nodes.get(node)?.busy ?? new Rate();
    busy.add(0, health.busyMs ?? 0, health.uptimeMs);
    this.#nodes.set(node, { health, busy });
    this.#forgetParents();
    for (const status of groups) if (status.group > 0) this.#addPartition(status);
  }

  /** A version without these fields reports no load. */
  #addPartition({ group, term, bytes = 0, work: count = 0, workMs = pollMs }: GroupStatus): void {
    const partition = group as PartitionId;
    if (partition > this.#options.cluster.partitions || workMs < pollMs / 4) return;
    const work = this.#partitions.get(partition)?.work ?? new Rate();
    work.add(term, count, workMs);
    this.#partitions.set(partition, { bytes, work });
  }

  /** What was measured before a split says nothing about the parent. */
  #forgetParents(): void {
    const { splits } = this.#options.cluster;
    for (const { parent } of splits.slice(this.#splitCount)) this.#partitions.delete(parent);
    this.#splitCount = splits.length;
  }
}
