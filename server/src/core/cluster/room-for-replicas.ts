/** Decides whether nodes have the memory and the disk space for more replicas (thresholds.md). */
import type { GroupId, NodeId } from '../../base/ids.ts';
import type { NodeHealth, ReplicaSize } from '../../schema/gen/coordination.ts';
import type { GroupPlacement, NodeRecord } from '../../schema/gen/map.ts';
import type { ClusterMap } from './cluster-map.ts';
import { shareMachine } from './machines.ts';
import { mapGroup, stayingOf, votersOf } from './placement-table.ts';

/** Moves leave this share of a node's memory free, so that they do not raise its alarm. */
export const memoryReserveShare = 0.15;

/** What a node uses, and which replicas this includes. */
export interface RoomReport {
  readonly health: Pick<NodeHealth, 'memory' | 'disk' | 'sharesCapacity'>;
  readonly sizes: readonly ReplicaSize[];
}

/** The reports of all reachable nodes, which were asked together. Undefined: no answer in time. */
export type RoomReports = ReadonlyMap<NodeId, RoomReport | undefined>;

/** Why a replica cannot move to a node. `unknown`: figures are missing. */
export interface LackOfRoom {
  readonly kind: 'full' | 'unknown';
  readonly message: string;
}

/** Replicas that the cluster needs, but that no node can take. */
export interface Shortfall extends LackOfRoom {
  readonly replicas: number;
}

export const shortfallFix =
  'add a node (tuplet cluster add), raise --memory-bytes or enlarge the disks, or take tuples that are no longer needed';

/** A message names the figures of at most this many nodes. */
const namedNodesMax = 3;

const resources = ['memory', 'disk'] as const;
type Resource = (typeof resources)[number];
type Size = Record<`${Resource}Bytes`, number>;
const noSize: Readonly<Size> = { memoryBytes: 0, diskBytes: 0 };

type PlacedMap = Pick<ClusterMap, 'nodes' | 'node' | 'placements'>;

/**
 * The room that nodes have left when all moves in the map are complete. It remembers nothing about
 * moves: a replica counts as incoming if the map places it on a node whose report lacks it.
 */
export class RoomForReplicas {
  readonly #map: PlacedMap;
  readonly #reports: RoomReports;
  /** The largest replica of each partition, if most of its voters have reported. The others may lag. */
  readonly #sizes = new Map<GroupId, Size>();
  /** What each node will use in addition to its report. */
  readonly #expected = new Map<NodeId, Size>();
  /** Nodes that receive a replica of unknown size. */
  readonly #uncertain = new Set<NodeId>();

  constructor(map: PlacedMap, reports: RoomReports) {
    this.#map = map;
    this.#reports = reports;
    for (const placement of map.placements())
      if (placement.group !== mapGroup) this.#measure(placement);
  }

  /** Returns why a node cannot take a replica of a group, or undefined if it can. */
  obstacle(group: GroupId, { id, name }: NodeRecord): LackOfRoom | undefined {
    // Every node already has the map.
    if (group === mapGroup) return undefined;
    const size = this.#sizes.get(group);
    if (size === undefined)
      return { kind: 'unknown', message: 'too few of its replicas have reported their size' };
    const health = this.#reports.get(id)?.health;
    if (health === undefined || this.#uncertain.has(id))
      return { kind: 'unknown', message: `the free memory and disk of ${name} are unknown` };
    for (const resource of resources) {
      const capacity = health[resource];
      if (capacity === undefined) continue;
      const { limitBytes, reserveBytes } = capacity;
      const bytes = this.#usedBytes(id, resource) + size[`${resource}Bytes`];
      if (bytes <= limitBytes - reserveBytes) continue;
      const message = `${name} would use ${sizeText(bytes)} of its ${sizeText(limitBytes)} of ${resource}, but must keep ${sizeText(reserveBytes)} free`;
      return { kind: 'full', message };
    }
    return undefined;
  }

  /**
   * Tries to give each partition `replicaCount` replicas on members, without the node `drained`.
   * Returns what does not fit. Replicas that lack a machine, rather than room, do not count.
   */
  static shortfall(
    map: PlacedMap,
    reports: RoomReports,
    { replicaCount, drained }: { readonly replicaCount: number; readonly drained?: NodeId },
  ): Shortfall | undefined {
    const room = new RoomForReplicas(map, reports);
    const members = map.nodes().filter(({ id, state }) => state === 'member' && id !== drained);
    const sizeOf = ({ group }: { readonly group: GroupId }): Size =>
      room.#sizes.get(group) ?? noSize;
    // Large partitions come first, because small ones can fill the gaps.
    const left = map
      .placements()
      .filter(({ group }) => group !== mapGroup)
      .sort((one, other) => sizeOf(other).diskBytes - sizeOf(one).diskBytes)
      .flatMap((placement) => room.#fillUp(placement, members, replicaCount));
    const example = left.find(({ kind }) => kind === 'full') ?? left[0];
    if (example === undefined) return undefined;
    const total = (field: keyof Size): string =>
      sizeText(left.reduce((sum, each) => sum + sizeOf(each)[field], 0));
    const { kind, group } = example;
    const count = left.length === 1 ? '1 replica' : `${left.length} replicas`;
    const message =
      kind === 'full'
        ? `no node has room for ${count} (${total('memoryBytes')} of memory, ${total('diskBytes')} of disk): with partition ${group}, ${example.message}`
        : `cannot tell whether partition ${group} fits: ${example.message}`;
    return { kind, message, replicas: left.length };
  }

  /** Reserves room for the missing replicas of a partition. Returns an obstacle for each that has none. */
  #fillUp(
    placement: GroupPlacement,
    members: readonly NodeRecord[],
    replicaCount: number,
  ): readonly (LackOfRoom & { readonly group: GroupId })[] {
    const { group } = placement;
    const current = stayingOf(placement).map(({ node }) => node);
    const holders = members.filter(({ id }) => current.includes(id));
    const left = [];
    while (holders.length < replicaCount) {
      const free = members
        .filter((node) => !holders.some((other) => other === node || shareMachine(other, node)))
        .sort((one, other) => this.#usedShare(one.id) - this.#usedShare(other.id));
      const [emptiest] = free;
      if (emptiest === undefined) break;
      const target = free.find((node) => this.obstacle(group, node) === undefined);
      holders.push(target ?? emptiest);
      if (target === undefined)
        left.push({ group, ...combine(free.flatMap((node) => this.obstacle(group, node) ?? [])) });
      // A move between the processes of a server frees as much as it needs.
      else if (!this.#sharers(target.id).some((node) => current.includes(node)))
        this.#expect(target.id, this.#sizes.get(group) ?? noSize, noSize);
    }
    return left;
  }

  #measure(placement: GroupPlacement): void {
    const { group, replicas } = placement;
    const sizeOn = (node: NodeId): Size | undefined =>
      this.#reports.get(node)?.sizes.find(({ partition }) => partition === group);
    const voters = votersOf(placement);
    const reported = voters.flatMap((node) => sizeOn(node) ?? []);
    const size = {
      memoryBytes: Math.max(0, ...reported.map(({ memoryBytes }) => memoryBytes)),
      diskBytes: Math.max(0, ...reported.map(({ diskBytes }) => diskBytes)),
    };
    for (const { node } of replicas) this.#expect(node, size, sizeOn(node) ?? noSize);
    if (2 * reported.length > voters.length) this.#sizes.set(group, size);
    // A slow voter may be sending a copy of unknown size. One that is down sends nothing, and blocks no moves.
    else if (voters.some((node) => this.#reports.has(node) && !this.#reports.get(node)))
      for (const { node, role } of replicas) if (role === 'joining') this.#uncertain.add(node);
  }

  /** Counts the part of a replica that has not arrived on its node yet. */
  #expect(node: NodeId, size: Size, arrived: Size): void {
    for (const sharer of this.#sharers(node)) {
      const { memoryBytes, diskBytes } = this.#expected.get(sharer) ?? noSize;
      this.#expected.set(sharer, {
        memoryBytes: memoryBytes + Math.max(0, size.memoryBytes - arrived.memoryBytes),
        diskBytes: diskBytes + Math.max(0, size.diskBytes - arrived.diskBytes),
      });
    }
  }

  /** A node, and the other processes of its server. */
  #sharers(node: NodeId): readonly NodeId[] {
    const record = this.#map.node(node);
    return [...this.#reports.keys()].filter(
      (other) =>
        other === node ||
        (this.#reports.get(other)?.health.sharesCapacity &&
          shareMachine(record, this.#map.node(other))),
    );
  }

  #usedBytes(node: NodeId, resource: Resource): number {
    const reported = this.#reports.get(node)?.health[resource]?.usedBytes ?? 0;
    return reported + (this.#expected.get(node) ?? noSize)[`${resource}Bytes`];
  }

  /** The used share of a node's memory or disk, whichever is higher. */
  #usedShare(node: NodeId): number {
    const health = this.#reports.get(node)?.health;
    const shares = resources.map(
      (resource) => this.#usedBytes(node, resource) / (health?.[resource]?.limitBytes ?? Infinity),
    );
    return Math.max(...shares);
  }
}

function combine(obstacles: readonly LackOfRoom[]): LackOfRoom {
  const messages = new Set(obstacles.map(({ message }) => message));
  return {
    kind: obstacles.some(({ kind }) => kind === 'full') ? 'full' : 'unknown',
    message: [...messages].slice(0, namedNodesMax).join('; '),
  };
}

/** Such as `300 MB` or `1.5 GB`. */
export function sizeText(bytes: number): string {
  return bytes < 1e9 ? `${Math.round(bytes / 1e6)} MB` : `${(bytes / 1e9).toFixed(1)} GB`;
}
