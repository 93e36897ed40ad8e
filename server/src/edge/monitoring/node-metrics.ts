/** The metrics of a node that have no label `space`. */
import type { GroupId, NodeId, PartitionId } from '../../base/ids.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { mapGroup } from '../../core/cluster/placement-table.ts';
import type { PartitionHost } from '../../node/replicas/partition-host.ts';
import type { MemoryLimit } from '../../node/system/memory-limit.ts';
import { version } from '../../node/system/version.ts';
import { type CallMeter, codeNames } from '../api/call-meters.ts';
import type { Gateway } from '../gateway/gateway.ts';
import { type Alarms, alarmKinds } from './alarms.ts';
import type { DiskSpace } from './disk-space.ts';
import type { Meters } from './meters.ts';
import { type Metric, value, values } from './metric.ts';
import type { PeerWatch } from './peer-watch.ts';

interface NodeSources {
  readonly self: NodeId;
  readonly host: PartitionHost;
  readonly gateway: Gateway;
  readonly meters: Meters;
  readonly peers: PeerWatch;
  readonly linked: () => ReadonlySet<NodeId>;
  readonly nodeOf: (group: GroupId, replica: number) => NodeId | undefined;
  readonly alarms: Alarms;
  readonly memory: MemoryLimit;
  readonly disk: DiskSpace;
}

export function nodeMetrics(sources: NodeSources): readonly Metric[] {
  return [
    ...identityMetrics(sources),
    ...partitionMetrics(sources),
    ...proposalMetrics(sources),
    ...peerMetrics(sources),
    ...roomMetrics(sources),
    ...clientMetrics(sources),
    ...callMetrics(sources),
  ];
}

function identityMetrics({ self, host, alarms }: NodeSources): readonly Metric[] {
  const { cluster } = host.map;
  return [
    values('tuplet_build_info', 'Always 1. The version is a label.', () => [[{ version }, 1]]),
    values('tuplet_cluster_level', 'What the nodes of the cluster can write.', () => [
      [{}, cluster.level],
    ]),
    values(
      'tuplet_node_info',
      'Always 1. The cluster, the number, name, zone and machine of the node are labels.',
      () => {
        const { name = '', zone = '', machine = '' } = cluster.node(self) ?? {};
        return [[{ cluster: cluster.clusterId, node: String(self), name, zone, machine }, 1]];
      },
    ),
    values('tuplet_alarm', 'Whether this alarm is active: 1 or 0.', () =>
      alarmKinds.map((kind) => [{ kind }, alarms.has(kind) ? 1 : 0]),
    ),
  ];
}

/** The groups that have a replica on this node. */
function groupsHere(host: PartitionHost): readonly GroupId[] {
  const groups = host.map.cluster.placements().map(({ group }) => group);
  return groups.filter((group) => host.replicaOf(group) !== undefined);
}

function labelOf(group: GroupId): string {
  return group === mapGroup ? 'map' : String(group);
}

function nameOf(cluster: ClusterMap, node: NodeId): string {
  return cluster.node(node)?.name ?? `node-${node}`;
}

function partitionMetrics({ host, meters, nodeOf }: NodeSources): readonly Metric[] {
  const each = (read: (group: GroupId) => number) => () =>
    groupsHere(host).map((group) => [{ partition: labelOf(group) }, read(group)] as const);
  return [
    values(
      'tuplet_partition_has_leader',
      'Whether the partition has a leader, as far as its replica on this node knows: 1 or 0.',
      each((group) => (host.replicaOf(group)?.lead === 0 ? 0 : 1)),
    ),
    values(
      'tuplet_partition_is_leader',
      'Whether this node leads the partition: 1 or 0.',
      each((group) => (host.replicaOf(group)?.leads === true ? 1 : 0)),
    ),
    values(
      'tuplet_partition_leader_changes_total',
      'How often the partition got another leader, as seen by its replica on this node.',
      each((group) => meters.leaderChanges(group)),
    ),
    values(
      'tuplet_replica_lag_entries',
      'Number of committed log entries that another replica lacks, for partitions that this node leads.',
      () =>
        groupsHere(host).flatMap((group) => {
          const replica = host.replicaOf(group);
          if (replica?.leads !== true) return [];
          const { committed, members } = replica.status();
          return members.flatMap(({ id, match }) => {
            const node = id === replica.id ? undefined : nodeOf(group, id);
            if (node === undefined) return [];
            const peer = nameOf(host.map.cluster, node);
            return [[{ partition: labelOf(group), peer }, Math.max(0, committed - match)] as const];
          });
        }),
    ),
  ];
}

/**
 * Sums the growth of a counter over all replicas. The sum never falls, even if a replica is
 * removed.
 */
function growthOf(host: PartitionHost, read: (group: GroupId) => number): () => number {
  const seen = new Map<GroupId, number>();
  for (const group of groupsHere(host)) seen.set(group, read(group));
  let total = 0;
  return () => {
    for (const group of groupsHere(host)) {
      const count = read(group);
      total += Math.max(0, count - (seen.get(group) ?? count));
      seen.set(group, count);
    }
    return total;
  };
}

function proposalMetrics({ host, meters }: NodeSources): readonly Metric[] {
  return [
    value(
      'tuplet_proposals_committed_total',
      'Number of log entries committed, over all replicas on this node.',
      growthOf(host, (group) => host.replicaOf(group)?.committed ?? 0),
    ),
    value(
      'tuplet_proposals_applied_total',
      'Number of log entries applied, over all replicas on this node.',
      growthOf(host, (group) => host.countersOf(group).applied),
    ),
    value(
      'tuplet_proposals_pending',
      'Number of log entries that this node has proposed as a leader and not yet applied.',
      () => host.stats().inFlightEntries,
    ),
    value(
      'tuplet_proposals_failed_total',
      'Number of log entries that were pending when this node lost a leadership. The next leader may still commit them.',
      growthOf(host, (group) => host.countersOf(group).lost),
    ),
    value(
      'tuplet_entry_work_total',
      'Work of the applied log entries: the bytes that they have touched, and a fixed amount for each tuple and file.',
      growthOf(host, (group) =>
        host.hasReplica(group as PartitionId)
          ? host.stateOfPartition(group as PartitionId).entryWork.total
          : 0,
      ),
    ),
    value(
      'tuplet_entry_work_max_ratio',
      'Work of the largest log entry since its replica was loaded, as a share of the limit for a call.',
      () =>
        Math.max(
          0,
          ...host.partitions().map(({ state }) => state.entryWork.max / state.limits.entryWorkMax),
        ),
    ),
    values(
      'tuplet_wal_fsync_duration_seconds',
      'How long the disk takes to sync a write to the log.',
      () => [[{}, meters.syncs]],
    ),
  ];
}

function peerMetrics({ self, host, peers, linked }: NodeSources): readonly Metric[] {
  const { cluster } = host.map;
  return [
    values('tuplet_peer_connected', 'Whether another node is connected: 1 or 0.', () =>
      cluster
        .nodes()
        .filter(({ id, state }) => id !== self && state !== 'removed')
        .map(({ id, name, machine = '' }) => [{ peer: name, machine }, linked().has(id) ? 1 : 0]),
    ),
    values(
      'tuplet_peer_round_trip_seconds',
      'How long another node takes to answer, measured every 5 seconds.',
      () => [...peers.trips].map(([node, trips]) => [{ peer: nameOf(cluster, node) }, trips]),
    ),
  ];
}

function roomMetrics({ host, memory, disk }: NodeSources): readonly Metric[] {
  return [
    value('tuplet_disk_size_bytes', 'Size of the disk with the data folder.', () =>
      disk.space === undefined ? undefined : disk.space.sizeBytes,
    ),
    value(
      'tuplet_disk_available_bytes',
      'Free space on the disk with the data folder.',
      () => disk.space?.availableBytes,
    ),
    value(
      'tuplet_disk_available_limit_bytes',
      'Below this free space, the alarm DISK_NEARLY_FULL begins.',
      () => disk.space?.limitBytes,
    ),
    value(
      'tuplet_files_size_bytes',
      'Size of the files with large tuples, on disk.',
      () => host.fileBytes,
    ),
    value(
      'tuplet_files_tuple_bytes',
      'Size of the tuples that are in files instead of memory, uncompressed.',
      () => host.partitions().reduce((sum, { state }) => sum + state.tuples.spilledBytes, 0),
    ),
    value(
      'tuplet_index_bytes',
      'Memory of the indexes for templates, in the partitions that this node leads.',
      () => sumOfLeaders(host, 'indexBytes'),
    ),
    value(
      'tuplet_waiting_calls_bytes',
      'Memory of waiting calls and streams, by an estimate that is never too low.',
      () => host.callMemory.bytes.waits,
    ),
    value(
      'tuplet_open_requests_bytes',
      'Memory of the reads of open transactions, of searches, and of calls that wait for a lock.',
      () => host.callMemory.bytes.requests,
    ),
    value(
      'tuplet_stored_results_bytes',
      'Memory of what calls have stored besides tuples: results, steps, failures and the waits of jobs.',
      () => storedResultsBytes(host),
    ),
    value(
      'tuplet_memory_used_bytes',
      'Memory used by the JavaScript heap and tuples.',
      () => memory.usage().bytes,
    ),
    value(
      'tuplet_memory_limit_bytes',
      'Above this memory use, the node rejects writes (--memory-bytes).',
      () => memory.bytesMax,
    ),
  ];
}

function storedResultsBytes(host: NodeSources['host']): number {
  const spaces = host.map.cluster.spaces();
  let sum = 0;
  for (const { state } of host.partitions())
    for (const { id } of spaces) sum += state.heldFor(id) + state.requests.heldFor(id);
  return sum;
}

function sumOfLeaders(host: NodeSources['host'], name: 'sessions' | 'indexBytes'): number {
  let sum = 0;
  for (const group of groupsHere(host))
    if (group !== mapGroup) sum += host.leaderStats(group as PartitionId)?.[name] ?? 0;
  return sum;
}

function clientMetrics({ host, gateway }: NodeSources): readonly Metric[] {
  return [
    value(
      'tuplet_sessions',
      'Number of open sessions, in the partitions that this node leads.',
      () => sumOfLeaders(host, 'sessions'),
    ),
    value(
      'tuplet_client_connections',
      'Number of open client connections.',
      () => gateway.connections,
    ),
    value(
      'tuplet_client_connections_limit',
      'Maximum number of client connections.',
      () => gateway.connectionsMax,
    ),
    value('tuplet_notify_streams', 'Number of open notify streams.', () => gateway.notifications),
  ];
}

function callMetrics({ meters: { calls } }: NodeSources): readonly Metric[] {
  const labelsOf = ({ type, service, method }: CallMeter): Readonly<Record<string, string>> => ({
    grpc_type: type,
    grpc_service: service,
    grpc_method: method,
  });
  return [
    values('grpc_server_handled_total', 'Number of calls that have ended, by status.', () =>
      [...calls.all()].flatMap((meter) =>
        meter.ended.flatMap((count, code) =>
          // A method that was never called has only one series, so that rates start at 0.
          count === 0 && code !== 0
            ? []
            : [[{ ...labelsOf(meter), grpc_code: codeNames[code] ?? '' }, count] as const],
        ),
      ),
    ),
    values(
      'grpc_server_handling_seconds',
      'How long calls take. Includes the time that a read or take waits for a tuple.',
      () =>
        [...calls.all()]
          .filter(({ durations }) => durations.sum > 0)
          .map((meter) => [labelsOf(meter), meter.durations]),
    ),
  ];
}
