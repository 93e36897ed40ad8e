/** An operator who splits partitions, and the faults that are aimed at the steps of a split. */

import { fieldPaths } from '@tuplet/proto';
import type { GroupId, PartitionId } from '../../src/base/ids.ts';
import { plainDefinition } from '../../src/core/partition/grid/definition.ts';
import type { PartitionHost } from '../../src/node/host/partition-host.ts';
import { RoutedSpace } from '../../src/node/router/routing.ts';
import type { PlanSplit } from '../../src/schema/gen/coordination.ts';
import type { Cut } from '../../src/schema/gen/map.ts';
import { Prng } from '../../test/prng.ts';
import type { SimGateway } from '../gateway.ts';
import { strikeNode } from '../partition/faults.ts';
import type { ClusterWorld } from '../partition/world.ts';
import type { MeshCluster } from './mesh-cluster.ts';

/** How long the work continues after the last split, in ms. */
const afterLastMs = 1_500;

/** The tags that get their second field as their key. */
const keyedTags = [
  { name: 'plain', tags: ['job'] },
  { name: 'plain', tags: ['lock'] },
  { name: 'plain', tags: ['count'] },
  { name: 'plain', tags: ['res'] },
  { name: 'jobs', tags: ['chore'] },
  { name: 'workflows', tags: ['flow', 'rush', 'signal'] },
  { name: 'work', tags: ['keyed'] },
] as const;

/** What runs with splits must reach. The names of spaces follow "between keys of". */
export const splitPaths: readonly string[] = [
  'a partition has split',
  'a split was between slots',
  ...['plain', 'jobs', 'bank', 'shop', 'workflows', 'work', 'keyed'].map(
    (name) => `a split was between keys of ${name}`,
  ),
  'a partition has rejected a split',
  'a fault hit a split',
  'a replica has missed a split',
];

/** The steps of a split. Each function says whether a node has reached its step. */
const steps: readonly ((
  host: PartitionHost,
  parent: PartitionId,
  child: PartitionId,
) => boolean)[] = [
  (host) => host.map.cluster.pendingSplit !== undefined,
  (host, parent, child) =>
    host.hasReplica(parent) && host.stateOfPartition(parent).family.newestChild === child,
  (host, _, child) => host.hasReplica(child),
  (host, _, child) => host.replicaOf(child)?.leads === true,
  (host, _, child) => host.map.cluster.partitions === child,
];

export class Splits {
  /** Set a while after the last split. */
  isDone = false;
  readonly #world: ClusterWorld;
  readonly #cluster: MeshCluster;
  readonly #gateways: () => readonly SimGateway[];
  readonly #random: Prng;
  readonly #undefined = new Set(keyedTags);
  /** The next fault, and the step of a split for which it waits. */
  #aim:
    | { step: (typeof steps)[number]; readonly parent: PartitionId; readonly child: PartitionId }
    | undefined;

  constructor(world: ClusterWorld, cluster: MeshCluster, gateways: () => readonly SimGateway[]) {
    this.#world = world;
    this.#cluster = cluster;
    this.#gateways = gateways;
    this.#random = new Prng(world.settings.base.seed, 'splits');
  }

  /** Splits partitions now and then, while the world works. */
  run(): void {
    const { settings } = this.#world;
    this.#world.after(this.#random.between(1, 2 * settings.splitEveryMs), () => {
      if (!this.#world.isWorking) return;
      this.#define();
      this.#begin();
      this.run();
    });
  }

  /** Call it after each event. Hits the first node that reaches the chosen step, or another replica. */
  poll(): void {
    if (this.#aim === undefined || !this.#world.isWorking) return;
    const { step, parent, child } = this.#aim;
    const { nodes } = this.#cluster;
    const first = nodes.find(({ host }) => host !== undefined && step(host, parent, child));
    if (first === undefined) return;
    const random = this.#random;
    const replicas = nodes.filter(({ host }) => host?.hasReplica(parent));
    const node = random.chance(1, 2) ? first : random.pick([first, ...replicas]);
    const later = steps.slice(steps.indexOf(step) + 1);
    if (later.length > 0 && random.chance(1, 4)) this.#aim.step = random.pick(later);
    else this.#aim = undefined;
    this.#world.record.count('a fault hit a split');
    this.#world.after(random.pick([0, 0, 1, 10]), () => {
      if (this.#world.isWorking) strikeNode(this.#world, node);
    });
  }

  /** Counts the splits, and checks that none is left open. Call it at rest. */
  judge(): void {
    const { record } = this.#world;
    const map = this.#cluster.leaderOf(0 as GroupId)?.host?.map.cluster;
    if (map?.pendingSplit !== undefined)
      record.say('liveness', `partition ${map.pendingSplit.parent} never ends its split`);
    for (const { cut } of map?.splits ?? []) {
      const name = cut.keys && map?.spaceById(cut.keys.space)?.name;
      record.count('a partition has split');
      record.count(`a split was between ${name === undefined ? 'slots' : `keys of ${name}`}`);
    }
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
    const { record, settings } = this.#world;
    const node = this.#cluster.pickAlive();
    const map = node?.host?.map.cluster;
    if (node === undefined || map?.bootstrapped !== true) return;
    if (map.splits.length >= settings.splitsMax) {
      this.#world.after(afterLastMs, () => {
        this.isDone = true;
      });
      return;
    }
    if (map.pendingSplit !== undefined && random.chance(7, 8)) return;
    // Children by key have only one tag, so the initial partitions have more to divide.
    const parent = random.between(
      1,
      random.pick([map.initialPartitions, map.partitions]),
    ) as PartitionId;
    const host = this.#cluster.leaderOf(parent)?.host;
    const cut = host?.epochOf(parent) === undefined ? undefined : this.#cutOf(host, parent);
    if (cut === undefined) return;
    const child = (map.partitions + 1) as PartitionId;
    if (map.pendingSplit === undefined && random.chance(1, 3))
      this.#aim = { step: random.pick(steps), parent, child };
    this.#cluster.meshOf(node)?.change({ kind: 'begin-split', parent, cut }, ({ kind }) => {
      record.note(`split ${parent} at ${cut.slot} ${cut.keys?.hash} ${kind}`);
    });
  }

  /** A cut that the leader plans. Some are moved, so that they separate few tuples, or none. */
  #cutOf(host: PartitionHost, partition: PartitionId): Cut | undefined {
    const random = this.#random;
    const { definitions, family } = host.stateOfPartition(partition);
    const percent = random.between(20, 80);
    const plan = (only: PlanSplit['only']): Cut | undefined =>
      host.planSplit({ kind: 'plan-split', partition, only, byLoad: random.chance(1, 3), percent })
        ?.cut;
    const { cluster } = host.map;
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
    if (cut?.keys === undefined || random.chance(2, 3)) return cut;
    const [from, to] = family.hashesOf(cut.keys.space, cut.keys.tags[0] ?? null);
    const hash = from + 1 + Math.floor(((to - from - 1) * percent) / 100);
    return { ...cut, keys: { ...cut.keys, hash } };
  }
}
