/** Measures the load of all partitions and nodes, while this node leads the cluster map. */
import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';
import type { NodeId, PartitionId } from '../../base/ids.ts';
import type { PartitionLoad } from '../../core/cluster/balance.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import type { NodeUse } from '../../core/cluster/plan-splits.ts';
import type { NodeStatus } from '../../schema/gen/coordination.ts';

const pollMs = 2_000;
/**
 * Each round keeps this share of all earlier measurements. Those of a node's CPU lose half their weight in 10 s.
 * Those of a partition need 45 s, because a partition that catches up after a pause must not look larger than it is.
 */
const decays = { busy: 0.87, work: 0.97 };
/** The second round gives the first rates. When the third begins, its answers have arrived. */
const roundsMin = 3;

interface LoadWatchOptions {
  readonly clock: Clock;
  readonly cluster: ClusterMap;
  /** Whether this node must measure. While it does not, the loads are unknown. */
  readonly isOn: () => boolean;
  /** This node and the linked ones. */
  readonly reachable: () => ReadonlySet<NodeId>;
  readonly statusOf: (node: NodeId, answer: (status: NodeStatus | undefined) => void) => void;
  /** Called before each round of measurements. */
  readonly onRound: () => void;
}

/** The average speed of a counter. It begins at 0, so only a lasting load becomes high. */
class Rate {
  perMs = 0;
  readonly #decay: number;
  #last: { readonly run: number; readonly count: number } | undefined;

  constructor(decay: number) {
    this.#decay = decay;
  }

  /** Call it once in each round. */
  age(): void {
    this.perMs *= this.#decay;
  }

  /** The counter starts again in each `run`. */
  add(run: number, count: number): void {
    const last = this.#last;
    this.#last = { run, count };
    if (last === undefined) return;
    const added = run === last.run && count >= last.count ? count - last.count : count;
    this.perMs += ((1 - this.#decay) * added) / pollMs;
  }
}

interface Measured {
  bytes: number;
  readonly isSmall?: boolean | undefined;
  readonly work: Rate;
}

export class LoadWatch {
  /** Increases when `loads` may have changed. */
  version = 0;
  readonly #options: LoadWatchOptions;
  readonly #partitions = new Map<PartitionId, Measured>();
  readonly #nodes = new Map<NodeId, { status: NodeStatus; readonly busy: Rate }>();
  readonly #cancel: Cancel;
  /** The share that the next split of each partition should move. */
  readonly #expected = new Map<PartitionId, number>();
  /** How many rounds have begun since this node leads. */
  #rounds = 0;

  constructor(options: LoadWatchOptions) {
    this.#options = options;
    this.#cancel = every(options.clock, pollMs, () => this.#poll());
  }

  close(): void {
    this.#cancel();
  }

  /** Unknown in the first seconds. */
  get loads(): ReadonlyMap<PartitionId, PartitionLoad> | 'unknown' {
    if (this.#rounds < roundsMin) return 'unknown';
    this.#followLayout();
    return new Map(
      Array.from(this.#partitions, ([partition, { bytes, isSmall, work }]) => [
        partition,
        { bytes, isSmall, cpuShare: work.perMs },
      ]),
    );
  }

  get nodes(): ReadonlyMap<NodeId, NodeUse> {
    return new Map(
      Array.from(this.#nodes, ([node, { status, busy }]) => [
        node,
        { ...status.health, busyShare: busy.perMs },
      ]),
    );
  }

  /** Call it before a split, with the share of the load that will move. */
  expect(parent: PartitionId, share: number): void {
    this.#expected.set(parent, share);
  }

  #poll(): void {
    const { isOn, reachable, statusOf, onRound } = this.#options;
    const asked = isOn() ? reachable() : new Set<NodeId>();
    for (const node of this.#nodes.keys()) if (!asked.has(node)) this.#nodes.delete(node);
    this.#rounds = asked.size === 0 ? 0 : this.#rounds + 1;
    if (asked.size === 0) this.#partitions.clear();
    else onRound();
    for (const { work } of this.#partitions.values()) work.age();
    for (const { busy } of this.#nodes.values()) busy.age();
    for (const node of asked) statusOf(node, (status) => status && this.#add(node, status));
  }

  #add(node: NodeId, status: NodeStatus): void {
    this.version += 1;
    const busy = this.#nodes.get(node)?.busy ?? new Rate(decays.busy);
    busy.add(0, status.health.busyMs);
    this.#nodes.set(node, { status, busy });
    this.#followLayout();
    for (const { group, term, bytes, isSmall, busyMs = 0 } of status.groups) {
      const { partitions } = this.#options.cluster.lineage;
      if (bytes === undefined || !partitions.includes(group as PartitionId)) continue;
      const work = this.#partitions.get(group as PartitionId)?.work ?? new Rate(decays.work);
      work.add(term, busyMs);
      this.#partitions.set(group as PartitionId, { bytes, isSmall, work });
    }
  }

  /** A child inherits a part of the measurements. Otherwise all partitions would not have the same past. */
  #followLayout(): void {
    const { partitions, splits } = this.#options.cluster.lineage;
    // A child that has merged was cold.
    for (const partition of this.#partitions.keys())
      if (!partitions.includes(partition)) this.#partitions.delete(partition);
    for (const { parent, child } of splits) {
      const load = this.#partitions.get(parent);
      if (load === undefined || this.#partitions.has(child) || this.#rounds < roundsMin) continue;
      const share = this.#expected.get(parent) ?? 0.5;
      this.#expected.delete(parent);
      const work = new Rate(decays.work);
      work.add(0, 0);
      work.perMs = share * load.work.perMs;
      this.#partitions.set(child, { bytes: share * load.bytes, work });
      load.work.perMs *= 1 - share;
      load.bytes *= 1 - share;
    }
  }
}
