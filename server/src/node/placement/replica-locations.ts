import type { GroupId, NodeId } from '../../base/ids.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { mapGroup } from '../../core/cluster/placement-table.ts';

/**
 * Remembers the node of every replica that this process has seen in the map, even after its
 * removal.
 */
export class ReplicaLocations {
  readonly #map: Pick<ClusterMap, 'placements' | 'placementVersion' | 'nodeOf'>;
  readonly #nodes = new Map<GroupId, Map<number, NodeId>>();
  #version = -1;

  constructor(map: Pick<ClusterMap, 'placements' | 'placementVersion' | 'nodeOf'>) {
    this.#map = map;
  }

  /** Returns the node of a replica. Undefined if unknown. */
  nodeOf(group: GroupId, replica: number): NodeId | undefined {
    // In group 0, replicas have the numbers of their nodes.
    if (group === mapGroup) return replica as NodeId;
    if (this.#version !== this.#map.placementVersion) this.#poll();
    return this.#nodes.get(group)?.get(replica) ?? this.#map.nodeOf(group, replica);
  }

  #poll(): void {
    this.#version = this.#map.placementVersion;
    for (const { group, replicas } of this.#map.placements()) {
      const nodes = this.#nodes.get(group) ?? new Map<number, NodeId>();
      for (const { replica, node } of replicas) nodes.set(replica, node);
      this.#nodes.set(group, nodes);
    }
  }
}
