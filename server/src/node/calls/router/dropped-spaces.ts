import type { Cancel, Clock } from '../../../base/environment.ts';
import type { PartitionId, RouterId, SpaceId, Term } from '../../../base/ids.ts';
import type { Lineage } from '../../../core/cluster/lineage.ts';
import type { FromLeader } from '../../../schema/gen/coordination.ts';
import type { Partitions } from '../../network/leader-access.ts';
import type { MapPort } from '../../replicas/raft-groups/map-port.ts';

/** Pause before partitions without an answer are asked again, in ms. */
const askAgainMs = 1_000;

/** The call numbers of the requests for a space start at its id times this value. */
const partitionsPerSpace = 1_024;

/** Functions of the cluster map that the removal of dropped spaces uses. */
interface DroppingMap {
  readonly cluster: {
    readonly lineage: Lineage;
    /** Dropped spaces whose tuples may not all be removed yet. */
    dropped(): readonly SpaceId[];
  };
  /** The epoch in which this node leads group 0. Undefined if it does not lead. */
  epoch(): Term | undefined;
  /** Calls `run` after map changes, and after this node starts to lead group 0. */
  onChange(run: () => void): Cancel;
  /** Changes the map. Works only on the leader. */
  readonly change: MapPort['change'];
}

/**
 * Removes the tuples of dropped spaces from all partitions, and then the spaces from the map. This
 * runs on the node that leads group 0. The progress is not replicated: a new leader starts again
 * with the spaces in the map.
 */
export class DroppedSpaces {
  readonly #id: RouterId;
  readonly #partitions: Pick<Partitions, 'attach' | 'send'>;
  readonly #map: DroppingMap;
  readonly #clock: Clock;
  readonly #cancels: readonly Cancel[];
  /** Dropped spaces, with the partitions that have not confirmed the removal. */
  readonly #drops = new Map<SpaceId, Set<PartitionId>>();
  /** The partitions when `#drops` were begun. */
  #lineage: Lineage | undefined;
  #timer: Cancel | undefined;

  constructor(options: {
    /** Identifies this sender like a router. Above 0, and new after each start. */
    readonly id: RouterId;
    readonly partitions: Pick<Partitions, 'attach' | 'send'>;
    readonly map: DroppingMap;
    readonly clock: Clock;
  }) {
    const { id, partitions, map, clock } = options;
    this.#id = id;
    this.#partitions = partitions;
    this.#map = map;
    this.#clock = clock;
    const detach = partitions.attach({
      id,
      deliver: (messages) => {
        for (const message of messages) this.#answered(message);
      },
      leadership: () => undefined,
      // Requests without an answer are repeated.
      linkBroken: () => undefined,
    });
    this.#cancels = [detach, map.onChange(() => this.#poll())];
    this.#poll();
  }

  close(): void {
    this.#timer?.();
    for (const cancel of this.#cancels) cancel();
  }

  /** If this node leads group 0, starts to remove the spaces that the map lists as dropped. */
  #poll(): void {
    const dropped = this.#map.epoch() === undefined ? [] : this.#map.cluster.dropped();
    const { lineage } = this.#map.cluster;
    // A split or a merge can have moved tuples of the space.
    if (this.#lineage !== lineage) this.#drops.clear();
    this.#lineage = lineage;
    for (const space of this.#drops.keys()) if (!dropped.includes(space)) this.#drops.delete(space);
    for (const space of dropped) {
      if (this.#drops.has(space)) continue;
      this.#drops.set(space, new Set(lineage.groups));
      this.#ask(space);
    }
    if (this.#drops.size > 0) this.#timer ??= this.#clock.after(askAgainMs, () => this.#askAgain());
  }

  #askAgain(): void {
    this.#timer = undefined;
    const asked = [...this.#drops.keys()];
    this.#poll();
    for (const space of asked) this.#ask(space);
  }

  /** Asks the partitions that have not confirmed. If all have, asks the map to forget the space. */
  #ask(space: SpaceId): void {
    const waiting = this.#drops.get(space);
    if (waiting === undefined) return;
    const layout = this.#lineage?.layout || undefined;
    for (const partition of waiting) {
      const call = space * partitionsPerSpace + partition;
      this.#partitions.send(partition, this.#id, { kind: 'drop-space', call, space, layout });
    }
    if (waiting.size === 0) this.#map.change({ kind: 'forget-space', space }, () => undefined);
  }

  #answered(message: FromLeader): void {
    // After `done`, the partition ignores later writes to the space. It is asked again after any
    // other answer.
    if (message.kind !== 'done') return;
    const space = Math.floor(message.call / partitionsPerSpace) as SpaceId;
    const waiting = this.#drops.get(space);
    if (waiting?.delete(message.partition) === true && waiting.size === 0) this.#ask(space);
  }
}
