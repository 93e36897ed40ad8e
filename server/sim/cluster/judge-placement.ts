/** The rules for the placement of replicas after the quiet phase. */
import type { GroupId, NodeId } from '../../src/base/ids.ts';
import type { ClusterMap } from '../../src/core/cluster/cluster-map.ts';
import { isMoving, mapGroup } from '../../src/core/cluster/placement-table.ts';
import { nextMove } from '../../src/core/cluster/plan-replica-moves.ts';
import type { ClusterNode } from '../partition/cluster-node.ts';
import type { RunRecord } from '../run-record.ts';
import type { MeshCluster } from './mesh-cluster.ts';

/** No moves are open or due, and every node has exactly the replicas that the map lists. */
export function judgePlacement(
  cluster: MeshCluster,
  record: RunRecord,
  isLost: (node: ClusterNode) => boolean,
): void {
  const leader = cluster.leaderOf(0 as GroupId);
  const map = leader?.host?.map.cluster;
  if (leader === undefined || map === undefined) return;
  const up = cluster.nodes.filter(({ host }) => host !== undefined);
  const reachable = new Set(up.map(({ id }) => id as NodeId));
  // A partition with recent work does not move only to even out the numbers. But measurements keep changing, so a
  // move that only they justify may have become due just now.
  const due =
    nextMove(map, reachable) && nextMove(map, reachable, undefined, cluster.loadsAt(leader));
  if (due !== undefined) record.say('placement', `a move is still due: ${JSON.stringify(due)}`);
  const lost = cluster.nodes.filter(isLost).map(({ id }) => id as NodeId);
  for (const id of lost) {
    if (map.node(id)?.state === 'member')
      record.say('placement', `node ${id} was lost, but not declared gone`);
  }
  judgeGone(map, { up, lost: new Set(lost) }, cluster, record);
  for (const { id, host } of up) {
    const applied = host?.map.cluster.appliedIndex ?? 0;
    if (applied !== map.appliedIndex)
      record.say(
        'placement',
        `node ${id} has applied ${applied} of the map, its leader ${map.appliedIndex}`,
      );
  }
  for (const placement of map.placements()) {
    const { group, replicas } = placement;
    if (isMoving(placement))
      record.say(
        'placement',
        `group ${group} never finishes its move: ${JSON.stringify(replicas)}`,
      );
    for (const node of up) {
      const here = node.host?.replicaOf(group)?.id;
      const listed = replicas.find((place) => place.node === node.id)?.replica;
      if (here !== listed) {
        const message = `group ${group}: node ${node.id} has replica ${here}, but the map lists ${listed}`;
        record.say('placement', message);
      }
    }
  }
}

/**
 * Independent of the plans, which may be wrong: a lost node keeps no replica that another node
 * could have.
 */
function judgeGone(
  map: ClusterMap,
  nodes: { readonly up: readonly ClusterNode[]; readonly lost: ReadonlySet<NodeId> },
  cluster: MeshCluster,
  record: RunRecord,
): void {
  const members = nodes.up.filter(({ id }) => map.node(id as NodeId)?.state === 'member');
  for (const { group, replicas } of map.placements()) {
    // Every node has a replica of the map, and some lost nodes keep their votes.
    if (group === mapGroup) continue;
    const gone = replicas.find(
      ({ node }) => map.node(node)?.state === 'gone' || nodes.lost.has(node),
    );
    const isHere = (id: number): boolean =>
      replicas.some(
        ({ node }) =>
          node === id || (node !== gone?.node && cluster.machineOf(node) === cluster.machineOf(id)),
      );
    const free = members.find(({ id }) => !isHere(id));
    if (gone === undefined || free === undefined) continue;
    const message = `group ${group}: node ${gone.node} is gone, but node ${free.id} has no replica`;
    record.say('placement', message);
  }
}
