/** How a router reaches the leaders of all partitions, wherever they are. */
import type { Cancel } from '../../base/environment.ts';
import type { PartitionId, RouterId, SpaceId, Term } from '../../base/ids.ts';
import type { Lineage } from '../../core/cluster/lineage.ts';
import type { FromLeader, ToLeader } from '../../schema/gen/coordination.ts';
import type { SpaceRecord } from '../../schema/gen/map.ts';

/** `PeerTransport.partitions` implements it. */
export interface Partitions {
  readonly map: MapView;
  /** Queues a message for the next turn. */
  send(to: PartitionId, from: RouterId, message: ToLeader): void;
  epochOf(partition: PartitionId): Term | undefined;
  /** False once the partition's inbox is half full, so that callers slow down. */
  ready(partition: PartitionId): boolean;
  /** Calls `run` after map changes, at most once a turn. */
  onMapChange(run: () => void): Cancel;
  /**
   * Calls `run` once. True: this node's map is at least as new as the cluster's map was at the time
   * of this call. False: that could not be confirmed in time.
   */
  checkMap(run: (isSeen: boolean) => void): void;
  attach(router: {
    readonly id: RouterId;
    /** Whether the leaders of this node can send it STEP-DUE. */
    readonly finishesSteps?: boolean | undefined;
    deliver(messages: readonly FromLeader[]): void;
    leadership(partition: PartitionId, epoch: Term): void;
    /**
     * The link to a partition's leader broke. `epochOf` returns undefined until the next call of
     * `leadership`.
     */
    linkBroken(partition: PartitionId): void;
  }): Cancel;
}

/** The part of the cluster map that the router reads. */
export interface MapView {
  readonly clusterId: string;
  readonly lineage: Lineage;
  /** Increases with every change of the spaces. */
  readonly epoch: number;
  space(name: string): SpaceRecord | undefined;
  spaceById(id: SpaceId): SpaceRecord | undefined;
  spaces(): readonly SpaceRecord[];
}
