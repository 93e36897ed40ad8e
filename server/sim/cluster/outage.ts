/** An outage that outlasts every retention. Some nodes return much later than the others, to another layout. */

import { type GroupId, originOf, type PartitionId } from '../../src/base/ids.ts';
import { limits } from '../../src/base/limits.ts';
import { Prng } from '../../test/prng.ts';
import type { ClusterNode } from '../partition/cluster-node.ts';
import type { ClusterWorld } from '../partition/world.ts';
import type { Scheduler } from '../scheduler.ts';
import type { MeshCluster } from './mesh-cluster.ts';
import type { Splits } from './splits.ts';

/** Longer than a partition keeps events, ended sessions and the results of request ids, in ms. */
const blackoutMs = 30_000 + Math.max(limits.eventAgeMs, limits.endedMarkMs, limits.requestResultMs);
/** How long the first nodes run between two blackouts, and how often they are asked for a change, in ms. */
const aloneMs = 10_000;
const changeEveryMs = 500;

/** What runs with such an outage must reach. */
export const outagePaths: readonly string[] = [
  'an outage stranded an intent or a wait',
  'a partition was removed while nodes were away',
];

/** A partition with an intent or a wait, and the child that must end it. */
type Dependency = readonly [waiting: GroupId, deciding: GroupId];

export class Outage {
  readonly #world: ClusterWorld;
  readonly #cluster: MeshCluster;
  readonly #splits: Splits;
  readonly #random: Prng;
  /** The nodes that return last. */
  #late: readonly ClusterNode[] | undefined;

  constructor(world: ClusterWorld, cluster: MeshCluster, splits: Splits) {
    this.#world = world;
    this.#cluster = cluster;
    this.#splits = splits;
    this.#random = new Prng(world.settings.base.seed, 'outage');
  }

  /**
   * Call it after each event. True if a partition depends on a child, and would lose its quorum without two nodes
   * that the merge of this child does not need.
   */
  isDue(): boolean {
    const { lineage, pendingChange } =
      this.#cluster.leaderOf(0 as GroupId)?.host?.map.cluster ?? {};
    if (this.#late !== undefined || lineage === undefined || pendingChange !== undefined)
      return this.#late !== undefined;
    for (const [waiting, deciding] of this.#dependencies()) {
      const split = lineage.splits.find(({ child }) => child === deciding);
      const child = this.#cluster
        .leaderOf(deciding)
        ?.host?.stateOfPartition(deciding as PartitionId);
      // A child cannot close before it has delivered its outbox.
      if (split === undefined || !lineage.canUndo(split) || child?.outbox.count !== 0) continue;
      const needed = [0 as GroupId, split.parent, split.child];
      this.#late ??= this.#pairs().find(
        (pair) =>
          !this.#survives(waiting, pair) && needed.every((each) => this.#survives(each, pair)),
      );
    }
    return this.#late !== undefined;
  }

  /** Call it when the clients have stopped. Ends with all nodes switched on. */
  async run(scheduler: Scheduler): Promise<void> {
    const { machines, record } = this.#world;
    const { nodes } = this.#cluster;
    if (this.#late !== undefined) record.count('an outage stranded an intent or a wait');
    const late = this.#late ?? this.#random.pick(this.#pairs());
    const pass = (ms: number) => scheduler.run(scheduler.nowUs + ms * 1000, () => record.hasFailed);
    record.fault('long outage', 2 * (blackoutMs + aloneMs) + aloneMs);
    // Children merge after the first blackout, and are removed after the second. Splits then reuse their numbers.
    const reuses = this.#random.chance(1, 3);
    for (const change of [() => this.#mergeOne(), () => reuses && this.#splits.split()]) {
      for (const node of nodes) machines.switchOff(node);
      await pass(blackoutMs);
      for (const node of nodes) if (!late.includes(node)) machines.switchOn(node);
      for (let ms = 0; ms < aloneMs; ms += changeEveryMs) {
        await pass(changeEveryMs);
        change();
      }
    }
    const merges = this.#cluster.leaderOf(0 as GroupId)?.host?.map.cluster.lineage.merges;
    if (merges?.some(({ removal }) => removal !== undefined))
      record.count('a partition was removed while nodes were away');
    for (const node of late) machines.switchOn(node);
  }

  #dependencies(): readonly Dependency[] {
    return this.#world.partitions.flatMap((partition) => {
      const host = this.#cluster.leaderOf(partition)?.host;
      if (host?.epochOf(partition) === undefined) return [];
      const { intents, waits } = host.stateOfPartition(partition);
      const homes = intents.all().flatMap(({ attempt }) => attempt?.home ?? []);
      // Waits last long, so they would always come first.
      const jobs = this.#world.settings.hasShop ? waits.all().map(({ job }) => originOf(job)) : [];
      return [...homes, ...jobs].map((deciding): Dependency => [partition, deciding]);
    });
  }

  #pairs(): readonly (readonly ClusterNode[])[] {
    const { nodes } = this.#cluster;
    return nodes.flatMap((one, at) => nodes.slice(at + 1).map((other) => [one, other]));
  }

  /** Whether a group has a quorum without these nodes. */
  #survives(group: GroupId, away: readonly ClusterNode[]): boolean {
    const cluster = this.#cluster;
    const voters = cluster.leaderOf(group)?.host?.replicaOf(group)?.configuration.voters ?? [];
    const gone = voters.filter((voter) =>
      away.some((node) => node === cluster.nodeOf(group, voter)),
    );
    return 2 * gone.length < voters.length;
  }

  /** Asks only for a merge that can end, because the map runs one at a time. */
  #mergeOne(): void {
    const cluster = this.#cluster;
    const node = cluster.leaderOf(0 as GroupId);
    const lineage = node?.host?.map.cluster.lineage;
    const split = lineage?.splits.find(
      (each) =>
        lineage.canUndo(each) && cluster.leaderOf(each.parent) && cluster.leaderOf(each.child),
    );
    if (node !== undefined && split !== undefined)
      cluster.meshOf(node)?.change({ kind: 'begin-merge', child: split.child }, () => undefined);
  }
}
