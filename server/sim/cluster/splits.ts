/** An operator who splits and merges partitions, and the faults that are aimed at the steps of these changes. */

import { fieldPaths } from '@tuplet/proto';
import type { GroupId, PartitionId } from '../../src/base/ids.ts';
import type { ClusterMap } from '../../src/core/cluster/cluster-map.ts';
import type { Lineage } from '../../src/core/cluster/lineage.ts';
import { partitionIds } from '../../src/core/cluster/partition-ids.ts';
import { plainDefinition } from '../../src/core/partition/grid/definition.ts';
import { RoutedSpace } from '../../src/node/calls/router/routing/routing.ts';
import type { PartitionHost } from '../../src/node/replicas/partition-host.ts';
import type { PlanSplit } from '../../src/schema/gen/coordination.ts';
import type { Cut, Split } from '../../src/schema/gen/map.ts';
import { cutKinds, kindsOfCut, wholeTagsCut } from '../../test/layout/cuts.ts';
import { Prng } from '../../test/prng.ts';
import type { SimGateway } from '../gateway.ts';
import type { ClusterNode } from '../partition/cluster-node.ts';
import { strikeNode } from '../partition/faults.ts';
import type { ClusterWorld } from '../partition/world.ts';
import type { MeshCluster } from './mesh-cluster.ts';

/** How long the work continues after the last change, in ms. */
const afterLastMs = 1_500;

/** The tags that get their second field as their key. */
const keyedTags = [
  { name: 'plain', tags: ['job'] },
  { name: 'plain', tags: ['lock'] },
  { name: 'plain', tags: ['count'] },
  { name: 'plain', tags: ['res'] },
  { name: 'jobs', tags: ['chore'] },
  { name: 'pipelines', tags: ['flow', 'rush', 'signal'] },
  { name: 'work', tags: ['keyed'] },
] as const;

/** What runs with splits must reach. The names of spaces follow "between keys of". */
export const splitPaths: readonly string[] = [
  'a partition has split',
  'a split was between slots',
  ...cutKinds.flatMap((kind) => [
    `a split has ${kind}`,
    `a merge has undone a split that has ${kind}`,
  ]),
  ...['plain', 'jobs', 'bank', 'shop', 'pipelines', 'work', 'keyed', 'payouts'].map(
    (name) => `a split was between keys of ${name}`,
  ),
  'a partition has rejected a split',
  'a fault hit a split',
  'a replica has missed a split',
  'a partition has merged',
  'a fault hit a merge',
  'the number of a partition was used again',
];

/** A split or merge, and the layout that it creates. */
interface Change {
  readonly kind: 'split' | 'merge';
  readonly parent: PartitionId;
  readonly child: PartitionId;
  readonly layout: number;
}

type Plan = Pick<Split, 'parent' | 'cut'>;

/** Whether a node has reached a step of a change. */
type Step = (host: PartitionHost, change: Change) => boolean;

const hasBegun: Step = (host) => host.map.cluster.pendingChange !== undefined;
const isPublished: Step = (host, { layout }) => host.map.cluster.lineage.layout === layout;
const isAppliedIn =
  (side: 'parent' | 'child'): Step =>
  (host, { [side]: partition, layout }) =>
    host.hasReplica(partition) && host.stateOfPartition(partition).family.layout === layout;
const isChildLed: Step = (host, { child }) => host.replicaOf(child)?.leads === true;

const steps: Record<Change['kind'], readonly Step[]> = {
  split: [hasBegun, isAppliedIn('parent'), isAppliedIn('child'), isChildLed, isPublished],
  merge: [hasBegun, isAppliedIn('child'), isAppliedIn('parent'), isPublished],
};

export class Splits {
  /** Set a while after the last change. */
  isDone = false;
  readonly #world: ClusterWorld;
  readonly #cluster: MeshCluster;
  readonly #gateways: () => readonly SimGateway[];
  readonly #random: Prng;
  readonly #undefined = new Set(keyedTags);
  /** The next fault, and the step of a change for which it waits. */
  #aim: { step: Step; readonly change: Change } | undefined;
  /** The splits that were published, by layout. */
  readonly #splits = new Map<number, Split>();
  /** What `kindsOfCut` says about each of them. */
  readonly #kinds = new Map<number, readonly string[]>();
  readonly #plans: Plan[] = [];

  constructor(world: ClusterWorld, cluster: MeshCluster, gateways: () => readonly SimGateway[]) {
    this.#world = world;
    this.#cluster = cluster;
    this.#gateways = gateways;
    this.#random = new Prng(world.settings.base.seed, 'splits');
  }

  /** Changes the layout now and then, while the world works. */
  run(): void {
    const { settings } = this.#world;
    this.#world.after(this.#random.between(1, 2 * settings.splitEveryMs), () => {
      if (!this.#world.isWorking) return;
      this.#define();
      if (this.#world.isStormy) this.#begin();
      this.run();
    });
  }

  /** Call it after each event. Hits the first node that reaches the chosen step, or another replica. */
  poll(): void {
    if (this.#aim === undefined || !this.#world.isWorking) return;
    const { step, change } = this.#aim;
    const { nodes } = this.#cluster;
    const first = nodes.find(({ host }) => host !== undefined && step(host, change));
    if (first === undefined) return;
    const random = this.#random;
    const replicas = nodes.filter(({ host }) => host?.hasReplica(change.parent));
    const node = random.chance(1, 2) ? first : random.pick([first, ...replicas]);
    const later = steps[change.kind].slice(steps[change.kind].indexOf(step) + 1);
    if (later.length > 0 && random.chance(1, 4)) this.#aim.step = random.pick(later);
    else this.#aim = undefined;
    this.#world.record.count(`a fault hit a ${change.kind}`);
    this.#world.after(random.pick([0, 0, 1, 10]), () => {
      if (this.#world.isWorking) strikeNode(this.#world, node);
    });
  }

  /** Asks for one more split, also after the work has ended. */
  split(): void {
    const node = this.#cluster.pickAlive();
    const map = node?.host?.map.cluster;
    if (node !== undefined && map?.bootstrapped === true) this.#split(node, map);
  }

  /** Counts the changes, and checks that none is left open. Call it at rest. */
  judge(): void {
    const { record } = this.#world;
    const map = this.#cluster.leaderOf(0 as GroupId)?.host?.map.cluster;
    if (map === undefined) return;
    if (map.pendingChange !== undefined)
      record.say('liveness', `partition ${map.pendingChange.parent} never ends its split or merge`);
    this.#learn(map);
    const children = new Set<PartitionId>();
    for (const { cut, child, layout } of this.#splits.values()) {
      const [first] = cut.tags ?? [];
      record.count('a partition has split');
      if (first === undefined) record.count('a split was between slots');
      else if (first.hash > 0)
        record.count(`a split was between keys of ${map.spaceById(first.space)?.name}`);
      const isUndone = !map.lineage.splits.some((each) => each.layout === layout);
      for (const kind of this.#kinds.get(layout) ?? []) {
        record.count(`a split has ${kind}`);
        if (isUndone) record.count(`a merge has undone a split that has ${kind}`);
      }
      if (children.has(child)) record.count('the number of a partition was used again');
      children.add(child);
    }
    for (let each = this.#splits.size; each < map.lineage.layout; each += 1)
      record.count('a partition has merged');
  }

  #learn({ lineage }: ClusterMap): void {
    for (const split of [...lineage.splits, ...lineage.merges.map(({ split }) => split)])
      this.#splits.set(split.layout, split);
    for (const [at, { layout, cut }] of lineage.splits.entries())
      if (!this.#kinds.has(layout))
        this.#kinds.set(layout, kindsOfCut(cut, lineage.splits.slice(0, at)));
  }

  #define(): void {
    const gateways = this.#gateways();
    if (!this.#world.settings.hasKeys || gateways.length === 0) return;
    for (const each of this.#undefined) {
      const { name, tags } = each;
      const definition = { ...plainDefinition(tags, 1), key: fieldPaths.slice(1, 2) };
      const request = { kind: 'define', space: { name }, definition, canChange: true } as const;
      this.#random.pick(gateways).call(request, ({ kind }) => {
        if (kind === 'definitions') this.#undefined.delete(each);
      });
    }
  }

  #begin(): void {
    const random = this.#random;
    const { settings } = this.#world;
    const node = this.#cluster.pickAlive();
    const map = node?.host?.map.cluster;
    if (node === undefined || map?.bootstrapped !== true) return;
    this.#learn(map);
    if (map.lineage.layout >= settings.splitsMax) {
      this.#world.after(afterLastMs, () => {
        this.isDone = true;
      });
      return;
    }
    if (random.chance(1, 8)) this.#remove(node, map);
    if (map.pendingChange !== undefined && random.chance(7, 8)) return;
    const isMerge = map.lineage.splits.length > 0 && random.chance(settings.mergePercent, 100);
    const change = isMerge ? this.#merge(node, map) : this.#split(node, map);
    if (change !== undefined && map.pendingChange === undefined && random.chance(1, 3))
      this.#aim = { step: random.pick(steps[change.kind]), change };
  }

  /** Also asks for cuts that were planned in an earlier layout, as a node does whose map lags. */
  #split(node: ClusterNode, { lineage }: ClusterMap): Change | undefined {
    const { groups, layout } = lineage;
    const isOutdated = this.#plans.length > 0 && this.#random.chance(1, 4);
    const plan = isOutdated ? this.#random.pick(this.#plans) : this.#plan(lineage);
    if (plan === undefined) return undefined;
    const { parent, cut } = plan;
    this.#cluster.meshOf(node)?.change({ kind: 'begin-split', parent, cut }, ({ kind }) => {
      this.#world.record.note(
        `split ${parent} at ${cut.slot} ${cut.tags?.map(({ tags, hash }) => `${tags} ${hash}`)} ${kind}`,
      );
    });
    const child = partitionIds(groups.length + 1).find((each) => !groups.includes(each));
    return child && { kind: 'split', parent, child, layout: layout + 1 };
  }

  #plan({ partitions, initialPartitions, splits }: Lineage): Plan | undefined {
    // Children often have only one tag, so the initial partitions have more to divide. The newest child gets
    // cuts on top of its own.
    const newest = [splits.at(-1)?.child ?? (1 as PartitionId)];
    const parent = this.#random.pick(
      this.#random.pick([partitionIds(initialPartitions), partitions, newest]),
    );
    const host = this.#cluster.leaderOf(parent)?.host;
    const cut = host?.epochOf(parent) === undefined ? undefined : this.#cutOf(host, parent);
    if (cut === undefined) return undefined;
    this.#plans.push({ parent, cut });
    return { parent, cut };
  }

  /** Also asks for merges that the map must reject. */
  #merge(node: ClusterNode, { lineage }: ClusterMap): Change {
    const { parent, child } = this.#random.pick(lineage.splits);
    this.#cluster.meshOf(node)?.change({ kind: 'begin-merge', child }, ({ kind }) => {
      this.#world.record.note(`merge ${child} into ${parent} ${kind}`);
    });
    return { kind: 'merge', parent, child, layout: lineage.layout + 1 };
  }

  /** Removes a closed partition at once. A real one waits for ten minutes, which no run has. */
  #remove(node: ClusterNode, { lineage }: ClusterMap): void {
    const closed = lineage.merges.find(({ removal }) => removal === undefined);
    if (closed === undefined || !this.#world.settings.removesEarly) return;
    const { child: partition } = closed.split;
    const host = this.#cluster.leaderOf(partition)?.host;
    const term = host?.epochOf(partition);
    if (term === undefined || !host?.stateOfPartition(partition).family.closing) return;
    this.#world.record.fault('a closed partition was removed early');
    const { layout } = closed;
    this.#cluster
      .meshOf(node)
      ?.change({ kind: 'remove-partition', partition, layout, term }, () => undefined);
  }

  /** A cut that the leader plans. Some are moved, so that they separate few tuples, or none. */
  #cutOf(host: PartitionHost, partition: PartitionId): Cut | undefined {
    const random = this.#random;
    const state = host.stateOfPartition(partition);
    const { definitions, family } = state;
    const percent = random.between(20, 80);
    const plan = (only: PlanSplit['only']): Cut | undefined =>
      host.planSplit({ kind: 'plan-split', partition, only, byLoad: random.chance(1, 3), percent })
        ?.cut;
    const { cluster } = host.map;
    if (random.chance(1, 4)) return wholeTagsCut(state, (count) => random.below(count));
    // A partition also has the definitions of tags that have moved away.
    const cuts = definitions.all().flatMap(
      ({
        space,
        definition: {
          tags: [tag = null],
        },
      }) => {
        const record = cluster.spaceById(space);
        const isHere =
          record && new RoutedSpace(record, cluster).partitionsOfTag(tag).includes(partition);
        return (isHere && plan({ space, tag })) || [];
      },
    );
    const cut = cuts.length > 0 && random.chance(1, 2) ? random.pick(cuts) : plan(undefined);
    const [first] = cut?.tags ?? [];
    if (cut?.tags === undefined || !first?.hash || random.chance(2, 3)) return cut;
    const { from = 0, to = 0 } =
      family.hashesOf(first.space, first.slot, first.tags[0] ?? null) ?? {};
    const hash = from + 1 + Math.floor(((to - from - 1) * percent) / 100);
    return { ...cut, tags: cut.tags.map((each) => ({ ...each, hash })) };
  }
}
