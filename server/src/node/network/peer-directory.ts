import type { Cancel, Clock } from '../../base/environment.ts';
import type { GroupId, NodeId, PartitionId } from '../../base/ids.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import type {
  ClusterView,
  PartitionLeader,
  ReachableNode,
} from '../../core/cluster/cluster-view.ts';
import { Lineage } from '../../core/cluster/lineage.ts';
import type { Announcement, Full, Leadership } from '../../schema/gen/coordination.ts';

/**
 * A node that was full can lead again after it has had room for this long, in ms. Otherwise a node
 * near its limit would gain and lose leaderships all the time.
 */
const leadAgainMs = 5_000;

/** The part of the map that clients can see. */
type ViewMap = Pick<ClusterMap, 'clusterId' | 'lineage' | 'wasRemoved'>;

interface PeerDirectoryOptions {
  readonly self: NodeId;
  readonly clock: Pick<Clock, 'monotonicMs'>;
}

/**
 * What the reachable nodes have announced, including this one: which groups they lead, whether they
 * are full or shutting down, and where clients connect.
 */
export class PeerDirectory implements ClusterView {
  /** The cluster map. Set it before clients connect. */
  map: ViewMap = { clusterId: '', lineage: new Lineage(0), wasRemoved: () => false };
  readonly #options: PeerDirectoryOptions;
  readonly #announced = new Map<NodeId, Announcement>();
  /** The newest leader of each group, while it leads and is reachable. */
  readonly #leaders = new Map<GroupId, PartitionLeader>();
  /** Client addresses. An unreachable node keeps its address, because it may come back. */
  readonly #addresses = new Map<NodeId, string>();
  /** When each node that was full had room again. */
  readonly #roomSinceMs = new Map<NodeId, number>();
  readonly #observers = new Set<() => void>();

  constructor(options: PeerDirectoryOptions) {
    this.#options = options;
  }

  get self(): NodeId {
    return this.#options.self;
  }

  get clusterId(): string {
    return this.map.clusterId;
  }

  get groups(): readonly PartitionId[] {
    return this.map.lineage.groups;
  }

  nodes(): readonly ReachableNode[] {
    return [...this.#addresses]
      .filter(([id]) => !this.map.wasRemoved(id))
      .map(([id, clientAddress]) => ({ id, clientAddress }))
      .sort((one, other) => one.id - other.id);
  }

  leaderOf(group: GroupId): PartitionLeader | undefined {
    return this.#leaders.get(group);
  }

  /** The leader's node, by group. */
  leaders(): ReadonlyMap<GroupId, NodeId> {
    return new Map([...this.#leaders].map(([group, { node }]) => [group, node]));
  }

  onChange(run: () => void): Cancel {
    // Wrapped in a new function, so that the same `run` can be registered twice.
    const observer = (): void => run();
    this.#observers.add(observer);
    return () => void this.#observers.delete(observer);
  }

  /** Whether a node has announced its shutdown. */
  isLeaving(node: NodeId): boolean {
    return this.#announced.get(node)?.isLeaving === true;
  }

  /** Why a node rejects writes. Undefined: it accepts them, or is unreachable. */
  fullOf(node: NodeId): Full | undefined {
    return this.#announced.get(node)?.full;
  }

  /** Whether any reachable node is full. */
  get hasFull(): boolean {
    // This runs for each write, and usually no node has been full yet.
    if (this.#roomSinceMs.size === 0) return false;
    return [...this.#announced.values()].some(({ full }) => full !== undefined);
  }

  /** Whether a node has had room for `leadAgainMs`. */
  hasLastingRoom(node: NodeId): boolean {
    const sinceMs = this.#roomSinceMs.get(node) ?? Number.NEGATIVE_INFINITY;
    return this.#options.clock.monotonicMs() - sinceMs >= leadAgainMs;
  }

  /** Stores what a node has announced. Returns the leaderships that are new. */
  announced(node: NodeId, now: Announcement): readonly Leadership[] {
    const before = this.#announced.get(node);
    this.#announced.set(node, now);
    this.#noteRoom(node, before?.full, now.full);
    const ended = before?.leads.filter((each) => !includes(now.leads, each)) ?? [];
    // Messages can arrive out of order, but epochs only increase.
    const begun = now.leads.filter(
      (each) =>
        !includes(before?.leads ?? [], each) &&
        each.epoch > (this.#leaders.get(each.group)?.epoch ?? 0),
    );
    let isChanged = begun.length > 0;
    for (const { group, epoch } of ended) {
      const isNewest = this.#leaders.get(group)?.epoch === epoch;
      if (isNewest) isChanged = this.#leaders.delete(group);
    }
    for (const { group, epoch } of begun) this.#leaders.set(group, { node, epoch });
    if (now.clientAddress !== '' && this.#addresses.get(node) !== now.clientAddress) {
      this.#addresses.set(node, now.clientAddress);
      isChanged = true;
    }
    if (isChanged) this.#changed();
    return begun;
  }

  /** Removes a node that is no longer reachable. Returns the groups that it led. */
  lost(node: NodeId): readonly GroupId[] {
    this.#noteRoom(node, this.#announced.get(node)?.full, undefined);
    this.#announced.delete(node);
    const groups = [...this.#leaders].filter(([, leader]) => leader.node === node);
    for (const [group] of groups) this.#leaders.delete(group);
    if (groups.length > 0) this.#changed();
    return groups.map(([group]) => group);
  }

  #noteRoom(node: NodeId, before: Full | undefined, now: Full | undefined): void {
    if (now !== undefined) this.#roomSinceMs.set(node, Number.POSITIVE_INFINITY);
    else if (before !== undefined) this.#roomSinceMs.set(node, this.#options.clock.monotonicMs());
  }

  #changed(): void {
    for (const observer of [...this.#observers]) observer();
  }
}

function includes(leads: readonly Leadership[], { group, epoch }: Leadership): boolean {
  return leads.some((each) => each.group === group && each.epoch === epoch);
}
