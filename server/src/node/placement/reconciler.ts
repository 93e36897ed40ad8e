import type { Cancel, Clock } from '../../base/environment.ts';
import type { GroupId, NodeId, PartitionId } from '../../base/ids.ts';
import { type NextChange, nextChange } from '../../core/cluster/membership-change.ts';
import { isMoving, mapGroup } from '../../core/cluster/placement-table.ts';
import { type ChangeStep, StepKind, Transition } from '../../core/raft/configuration-change.ts';
import { noBytes } from '../../core/raft/message.ts';
import type { GroupPlacement, PlacedCommand } from '../../schema/gen/map.ts';
import type { PartitionHost } from '../replicas/partition-host.ts';
import type { MapPort } from '../replicas/raft-groups/map-port.ts';
import type { Replica } from '../replicas/raft-groups/replica.ts';

/** How often a node checks the groups whose replicas are being moved, in ms. */
const placementPollMs = 100;
/** How often a node checks all groups, including those without a planned move, in ms. */
const placementSweepMs = 2_000;
/**
 * For how long after a change of the map a node continues to check often, in ms. Most new nodes
 * have caught up by then.
 */
const placementNewsMs = 10_000;

/** The functions of the host that `Reconciler` uses. */
export type ReconciledHost = Pick<
  PartitionHost,
  | 'map'
  | 'replicaOf'
  | 'proposeChange'
  | 'handOver'
  | 'laggingReplicas'
  | 'renewSnapshot'
  | 'isConfigurationSettled'
  | 'replicas'
  | 'awaitsSplit'
  | 'starter'
>;

interface ReconcilerOptions {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly host: ReconciledHost;
  /** Changes the map on the node that leads it. */
  readonly change: MapPort['change'];
  /** Called when this node has created a replica. */
  readonly onMade: (partition: PartitionId, replica: number) => void;
  /** Called when this node has removed a replica. */
  readonly onBuried: (partition: PartitionId, replica: number) => void;
}

/**
 * Creates and removes replicas on this node, and changes the members of the groups that it leads,
 * until they match the map. See DESIGN.md.
 */
export class Reconciler {
  readonly #options: ReconcilerOptions;
  readonly #cancelChange: Cancel;
  #cancelPoll: Cancel = () => undefined;
  /** Groups that may need another step by this node. */
  #open: readonly GroupId[] = [];
  #version = -1;
  #sweepAtMs = 0;
  #newsAtMs = 0;
  /** Groups with a running step. */
  readonly #busy = new Set<GroupId>();
  /** Groups that have just written a snapshot for their new replica. */
  readonly #renewed = new Set<GroupId>();
  #isClosed = false;

  constructor(options: ReconcilerOptions) {
    this.#options = options;
    this.#cancelChange = options.host.map.onChange(() => {
      this.#poll();
      this.#newsAtMs = options.clock.monotonicMs();
      this.#tickLater();
    });
    this.#tick();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelChange();
    this.#cancelPoll();
  }

  #tick(): void {
    if (this.#isClosed) return;
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs >= this.#sweepAtMs) {
      this.#sweepAtMs = nowMs + placementSweepMs;
      for (const placement of this.#cluster.placements()) this.#step(placement);
    } else this.#poll();
    this.#tickLater();
  }

  /** While nothing changes, an idle node wakes up only to check all groups. */
  #tickLater(): void {
    if (this.#isClosed) return;
    const nowMs = this.#options.clock.monotonicMs();
    const isNews = nowMs < this.#newsAtMs + placementNewsMs;
    const isMoving = this.#open.some((group) => group !== mapGroup);
    const delayMs = isNews || isMoving ? placementPollMs : placementSweepMs;
    this.#cancelPoll();
    this.#cancelPoll = this.#options.clock.after(delayMs, () => this.#tick());
  }

  get #cluster(): ReconciledHost['map']['cluster'] {
    return this.#options.host.map.cluster;
  }

  #poll(): void {
    if (this.#isClosed) return;
    const { placementVersion } = this.#cluster;
    if (this.#version !== placementVersion) {
      this.#version = placementVersion;
      this.#open = this.#cluster
        .placements()
        .filter((placement) => this.#isOpen(placement))
        .map(({ group }) => group);
    }
    for (const group of this.#open) {
      const placement = this.#cluster.placement(group);
      if (placement !== undefined) this.#step(placement);
    }
  }

  #isOpen(placement: GroupPlacement): boolean {
    // The members of group 0 change whenever a node joins or leaves.
    return placement.group === mapGroup || isMoving(placement) || this.#isOdd(placement);
  }

  /** Whether this node's replica differs from the one in the map. */
  #isOdd({ group, replicas }: GroupPlacement): boolean {
    const here = this.#options.host.replicaOf(group)?.id;
    return here !== replicas.find(({ node }) => node === this.#options.self)?.replica;
  }

  #step(placement: GroupPlacement): void {
    const { group } = placement;
    if (this.#busy.has(group)) return;
    const replica = this.#options.host.replicaOf(group);
    if (replica === undefined) this.#make(placement);
    else if (this.#isBurial(placement, replica)) void this.#bury(group as PartitionId, replica.id);
    else if (replica.leads && replica.admitsProposals) this.#lead(placement, replica);
  }

  #make({ group, replicas }: GroupPlacement): void {
    const { self, host, onMade } = this.#options;
    const place = replicas.find(({ node }) => node === self);
    // Y1: a replica that has got a snapshot of the parent after a split needs one of the child, too.
    const { splits, merges } = this.#cluster.lineage;
    const split = [...splits, ...merges.map((each) => each.split)].find(
      ({ child }) => child === group,
    );
    const hasMissedSplit =
      split !== undefined && place?.role === 'voter' && !host.awaitsSplit(split);
    if (place === undefined || group === mapGroup) return;
    if (place.role !== 'joining' && (!hasMissedSplit || !host.starter.hasPartitions)) return;
    this.#busy.add(group);
    void host.replicas.create(group as PartitionId, place.replica).then((isMade) => {
      this.#busy.delete(group);
      if (isMade) onMade(group as PartitionId, place.replica);
    });
  }

  #isBurial(placement: GroupPlacement, replica: Replica): boolean {
    const { group, replicas, firstReplica, nextReplica, placedAt } = placement;
    if (group === mapGroup || replica.id >= nextReplica) return false;
    // M8: this node has missed that its partition was removed, and that a new one has the number.
    if (replica.id < firstReplica) return true;
    if (replicas.some((place) => place.replica === replica.id)) return false;
    return placedAt >= replica.lastChangeIndex;
  }

  async #bury(partition: PartitionId, replica: number): Promise<void> {
    const { host, onBuried } = this.#options;
    this.#busy.add(partition);
    if (await host.replicas.remove(partition)) onBuried(partition, replica);
    this.#busy.delete(partition);
  }

  #lead(placement: GroupPlacement, replica: Replica): void {
    const isRemoved = (node: NodeId): boolean => this.#cluster.node(node)?.state === 'removed';
    const { host } = this.#options;
    const next = nextChange(
      placement,
      replica.status(),
      isRemoved,
      host.laggingReplicas(placement.group),
    );
    if (next === undefined) return;
    if (next.kind === 'hand-over') host.handOver(placement.group, next.to);
    else if (next.kind === 'placed') this.#report(next);
    else if (
      next.voters.length > 0 ||
      next.learners.length === 0 ||
      this.#hasSnapshot(placement.group)
    )
      host.proposeChange(placement.group, changeOf(next));
  }

  /** Whether a new replica can begin to copy. If not, writes a newer snapshot for it, but only once. */
  #hasSnapshot(group: GroupId): boolean {
    const renewal = this.#renewed.delete(group)
      ? undefined
      : this.#options.host.renewSnapshot(group);
    if (renewal === undefined) return true;
    this.#busy.add(group);
    void renewal.then(() => {
      this.#busy.delete(group);
      this.#renewed.add(group);
    });
    return false;
  }

  #report(placed: PlacedCommand): void {
    const { group } = placed;
    if (!this.#options.host.isConfigurationSettled(group)) return;
    this.#busy.add(group);
    this.#options.change(placed, () => this.#busy.delete(group));
  }
}

function changeOf(next: Extract<NextChange, { kind: 'change' }>): {
  readonly transition: Transition;
  readonly steps: readonly ChangeStep[];
  readonly context: Uint8Array;
} {
  const steps = [
    ...next.voters.map((replica) => ({ kind: StepKind.voter, replica })),
    ...next.learners.map((replica) => ({ kind: StepKind.learner, replica })),
    ...next.removed.map((replica) => ({ kind: StepKind.remove, replica })),
  ];
  // Always use joint consensus to change the voters, even if only one replica moves.
  const transition = next.voters.length > 0 ? Transition.implicit : Transition.auto;
  return { transition, steps, context: noBytes };
}
