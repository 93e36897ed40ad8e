/**
 * Chooses the nodes for the first replicas of a new cluster. The result must not change for existing
 * clusters, because nodes compute it again when they start.
 */
import type { GroupId, NodeId } from '../../base/ids.ts';
import type { InitialMemberPlace } from '../../schema/gen/map.ts';
import { shareMachine } from './machines.ts';
import { partitionIds } from './partition-ids.ts';
import { bestBy } from './rendezvous.ts';

/**
 * Returns the initial members that get a replica of each partition, sorted. Each node gets the same
 * number of replicas, give or take one, as far as the machines allow: each has at most one replica
 * of a partition. Replicas are spread over as many zones as possible. Every initial member must get
 * the same result, also after a restart.
 */
export function placeInitialReplicas(
  initialMembers: readonly InitialMemberPlace[],
  partitions: number,
  replicaCount: number,
): readonly (readonly NodeId[])[] {
  const load = new Map<NodeId, number>();
  return partitionIds(partitions).map((group) => {
    const chosen: InitialMemberPlace[] = [];
    while (chosen.length < Math.min(replicaCount, initialMembers.length)) {
      const next = nextInitialMember(group, initialMembers, chosen, load);
      if (next === undefined) break;
      chosen.push(next);
      load.set(next.id, 1 + (load.get(next.id) ?? 0));
    }
    return chosen.map(({ id }) => id).sort((one, other) => one - other);
  });
}

function nextInitialMember(
  group: GroupId,
  initialMembers: readonly InitialMemberPlace[],
  chosen: readonly InitialMemberPlace[],
  load: ReadonlyMap<NodeId, number>,
): InitialMemberPlace | undefined {
  const free = initialMembers.filter(
    (initialMember) =>
      !chosen.some((each) => each === initialMember || shareMachine(each, initialMember)),
  );
  return bestBy(group, free, (initialMember) => [
    chosen.filter(({ zone }) => zone !== '' && zone === initialMember.zone).length,
    load.get(initialMember.id) ?? 0,
  ]);
}
