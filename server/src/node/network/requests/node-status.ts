/** Describes this node for operators: the groups that it leads, its health and its load. */
import type { Clock } from '../../../base/environment.ts';
import type { LogIndex, NodeId, Term } from '../../../base/ids.ts';
import type { GroupStatus, NodeHealth, NodeStatus } from '../../../schema/gen/coordination.ts';
import type { PartitionHost } from '../../replicas/partition-host.ts';
import { version } from '../../system/version.ts';

/** What a node tells only if it is asked: for example the load of the spaces, and waiting calls. */
export type NodeLoad = Pick<NodeStatus, 'spaces' | 'tags' | 'waiting' | 'sessions'>;

type StatusHost = Pick<
  PartitionHost,
  'map' | 'replicaOf' | 'dataLevel' | 'loadOf' | 'replicaSizes' | 'copyProgress'
>;

export const noLoad: NodeLoad = { spaces: [], tags: [], waiting: [], sessions: [] };

/** The status of this node, for operators. */
export function nodeStatus(
  host: StatusHost,
  clock: Clock,
  reachable: ReadonlySet<NodeId>,
  health: NodeHealth = unknownHealth,
  load: NodeLoad = noLoad,
): NodeStatus {
  const wallMs = Math.max(0, Math.floor(clock.wallMs()));
  return {
    groups: ledStatus(host),
    version,
    wallMs,
    health,
    dataLevel: host.dataLevel,
    sizes: host.replicaSizes(),
    reachable: [...reachable],
    ...load,
  };
}

const unknownHealth: NodeHealth = {
  uptimeMs: 0,
  busyMs: 0,
  memoryUsedBytes: 0,
  memoryLimitBytes: 0,
  diskAvailableBytes: 0,
  diskSizeBytes: 0,
  alarms: [],
  calls: [],
  logFrame: 0,
  sharesCapacity: false,
};

/** The groups that this node leads, sorted by group. */
function ledStatus(host: StatusHost): GroupStatus[] {
  const led: GroupStatus[] = [];
  for (const { group } of host.map.cluster.placements()) {
    const replica = host.replicaOf(group);
    if (replica?.leads !== true) continue;
    const { id, term, committed, members } = replica.status();
    const replicas = members
      .map((member) => ({
        replica: member.id,
        match: member.match as LogIndex,
        // Right after a check of the quorum, `active` is false until the next heartbeat is answered.
        isActive: member.active || member.wasActive || member.id === id,
        ...host.copyProgress(group, member.id),
      }))
      .sort((one, other) => one.replica - other.replica);
    led.push({
      group,
      term: term as Term,
      committed: committed as LogIndex,
      replicas,
      ...host.loadOf(group),
    });
  }
  return led;
}
