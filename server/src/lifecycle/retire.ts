/** Removes a node without an operator: its server runs with fewer processes, or its data was damaged. */
import type { Cancel, Clock } from '../base/environment.ts';
import { every } from '../base/every.ts';
import type { NodeId } from '../base/ids.ts';
import type { MapPort } from '../node/replicas/raft-groups/map-port.ts';

/** How often the node checks whether it can take the next step, in ms. */
const retirePollMs = 200;

/**
 * Drains a node and then removes it. The map rejects the removal while the node has replicas. Runs
 * until cancelled.
 */
export function retire(
  clock: Clock,
  node: NodeId,
  { cluster, change }: Pick<MapPort, 'cluster' | 'change'>,
): Cancel {
  let isAsking = false;
  return every(clock, retirePollMs, () => {
    const state = cluster.node(node)?.state ?? 'removed';
    if (state === 'removed') return;
    const isLeaving = state !== 'member';
    const hasReplicas = cluster
      .placements()
      .some(({ replicas }) =>
        replicas.some((each) => each.node === node && each.role !== 'learner'),
      );
    if (isAsking || (isLeaving && hasReplicas)) return;
    isAsking = true;
    change(
      { kind: 'set-node', node, state: isLeaving ? 'removed' : 'draining', from: state },
      () => {
        isAsking = false;
      },
    );
  });
}
