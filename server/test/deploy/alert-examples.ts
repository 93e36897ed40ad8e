/** Measurements for which each alert fires, in the format of `promtool test rules`. */
const fullTags = 'namespace="a", job="t"';

const nodes = {
  [`tuplet_node_info{${fullTags}, instance="1", node="1", name="node-1"}`]: '1x90',
  [`tuplet_node_info{${fullTags}, instance="2", node="2", name="node-2"}`]: '1x90',
};

/** Series and their values by alert, one value per minute. */
export const firing: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  TupletDown: {
    [`up{${fullTags}, instance="1"}`]: '1x10 0x80',
    [`up{${fullTags}, instance="2"}`]: '1x10 0x80',
    [`tuplet_build_info{${fullTags}, instance="1"}`]: '1x10 stale',
    [`tuplet_build_info{${fullTags}, instance="2"}`]: '1x10 stale',
    // One of two nodes answers.
    'up{namespace="b", job="t", instance="1"}': '0x90',
    'up{namespace="b", job="t", instance="2"}': '1x90',
    'tuplet_build_info{namespace="b", job="t", instance="1"}': '1x10 stale',
    'tuplet_build_info{namespace="b", job="t", instance="2"}': '1x90',
    // Another program.
    'up{job="web", instance="9"}': '0x90',
  },
  TupletPartitionUnavailable: {
    [`tuplet_partition_has_leader{${fullTags}, partition="7", instance="1"}`]: '0x90',
    [`tuplet_partition_has_leader{${fullTags}, partition="7", instance="2"}`]: '0x90',
    // One alert for both partitions.
    [`tuplet_partition_has_leader{${fullTags}, partition="9", instance="1"}`]: '0x90',
    // One node knows a leader.
    [`tuplet_partition_has_leader{${fullTags}, partition="8", instance="1"}`]: '0x90',
    [`tuplet_partition_has_leader{${fullTags}, partition="8", instance="2"}`]: '1x90',
  },
  TupletNodeDown: {
    // Two nodes of one machine.
    [`tuplet_peer_connected{${fullTags}, peer="node-2", machine="b", instance="1"}`]: '0x90',
    [`tuplet_peer_connected{${fullTags}, peer="node-2", machine="b", instance="3"}`]: '0x90',
    [`tuplet_peer_connected{${fullTags}, peer="node-4", machine="b", instance="3"}`]: '0x90',
    [`tuplet_peer_connected{${fullTags}, peer="node-3", instance="1"}`]: '1x90',
    // Only one of two nodes cannot reach it.
    [`tuplet_peer_connected{${fullTags}, peer="node-1", instance="2"}`]: '0x90',
    [`tuplet_peer_connected{${fullTags}, peer="node-1", instance="3"}`]: '1x90',
  },
  ...Object.fromEntries(
    Object.entries({
      TupletNodeCutOff: 'QUORUM_LOST',
      TupletPartitionStopped: 'PARTITION_STOPPED',
      TupletOldIntent: 'OLD_INTENT',
      TupletOldCopy: 'OLD_COPY',
      TupletDataConflict: 'DATA_CONFLICT',
      TupletDataLost: 'DATA_LOST',
      TupletDataDamaged: 'DATA_DAMAGED',
      TupletVersionMismatch: 'VERSION_MISMATCH',
      TupletDiskHung: 'DISK_HUNG',
      TupletDiskFull: 'DISK_FULL',
      TupletMemoryFull: 'MEMORY_FULL',
      TupletDiskNearlyFull: 'DISK_NEARLY_FULL',
      TupletMemoryNearlyFull: 'MEMORY_NEARLY_FULL',
      TupletDiskSlow: 'SLOW_FSYNC',
      TupletClockJump: 'CLOCK_JUMP',
      TupletNoRoom: 'NO_ROOM',
      TupletJobsBlocked: 'JOBS_BLOCKED',
      TupletCannotSplit: 'CANNOT_SPLIT',
      TupletLinkCut: 'LINK_CUT',
      TupletCertificateExpired: 'CERTIFICATE_EXPIRED',
      TupletCertificateExpiring: 'CERTIFICATE_EXPIRING',
    }).map(([alert, kind]) => [
      alert,
      {
        ...nodes,
        // Two processes of one server.
        [`tuplet_alarm{${fullTags}, instance="1", process="1", kind="${kind}"}`]: '1x90',
        [`tuplet_alarm{${fullTags}, instance="1", process="2", kind="${kind}"}`]: '1x90',
        [`tuplet_alarm{${fullTags}, instance="2", kind="${kind}"}`]: '0x90',
      },
    ]),
  ),
  TupletMixedVersions: {
    [`tuplet_build_info{${fullTags}, instance="1", version="1.0.0"}`]: '1x90',
    [`tuplet_build_info{${fullTags}, instance="2", version="1.1.0"}`]: '1x90',
    'tuplet_build_info{namespace="b", job="t", instance="1", version="1.0.0"}': '1x90',
    'tuplet_build_info{namespace="b", job="t", instance="2", version="1.0.0"}': '1x90',
  },
  TupletReplicaLagging: {
    [`tuplet_replica_lag_entries{${fullTags}, instance="1", partition="7", peer="node-2"}`]:
      '20000x90',
    [`tuplet_replica_lag_entries{${fullTags}, instance="1", partition="7", peer="node-3"}`]:
      '20x90',
  },
  TupletLeadersChangeOften: {
    [`tuplet_partition_leader_changes_total{${fullTags}, instance="1", partition="7"}`]: '0+1x90',
    [`tuplet_partition_leader_changes_total{${fullTags}, instance="1", partition="8"}`]: '3x90',
    [`process_start_time_seconds{${fullTags}, instance="1"}`]: '7x90',
    // Measurements fail now and then.
    [`tuplet_build_info{${fullTags}, instance="1"}`]: '1x70 stale 1x20',
    // Another cluster, in which a node has just started.
    'tuplet_partition_leader_changes_total{namespace="b", job="t", partition="7"}': '0+1x90',
    'process_start_time_seconds{namespace="b", job="t", instance="1"}': '4800x90',
    'tuplet_build_info{namespace="b", job="t", instance="1"}': '1x90',
  },
  TupletRestartsOften: {
    ...nodes,
    [`process_start_time_seconds{${fullTags}, instance="1"}`]: '0+60x90',
    [`process_start_time_seconds{${fullTags}, instance="2"}`]: '7x90',
  },
  TupletCallsFail: {
    [`grpc_server_handled_total{${fullTags}, grpc_code="Unavailable"}`]: '0+600x90',
    [`grpc_server_handled_total{${fullTags}, grpc_code="OK"}`]: '0+6000x90',
    ['grpc_server_handled_total{namespace="b", job="t", grpc_code="AlreadyExists"}']: '0+600x90',
  },
  TupletConnectionsNearlyFull: {
    ...nodes,
    [`tuplet_client_connections{${fullTags}, instance="1"}`]: '4000x90',
    [`tuplet_client_connections_limit{${fullTags}, instance="1"}`]: '4096x90',
    [`tuplet_client_connections{${fullTags}, instance="2"}`]: '400x90',
    [`tuplet_client_connections_limit{${fullTags}, instance="2"}`]: '4096x90',
  },
  TupletOverloaded: {
    ...nodes,
    [`nodejs_eventloop_lag_p99_seconds{${fullTags}, instance="1"}`]: '0.5x90',
    // Another program in Node.js.
    'nodejs_eventloop_lag_p99_seconds{job="web", instance="9"}': '0.5x90',
  },
  TupletWorkersFail: {
    [`tuplet_space_events_total{${fullTags}, instance="1", space="jobs", event="failed"}`]:
      '0+60x90',
    [`tuplet_space_events_total{${fullTags}, instance="2", space="jobs", event="completed"}`]:
      '0+20x90',
    [`tuplet_space_events_total{${fullTags}, instance="1", space="mail", event="failed"}`]:
      '0+20x90',
    [`tuplet_space_events_total{${fullTags}, instance="1", space="mail", event="completed"}`]:
      '0+60x90',
  },
  TupletDeadTuples: {
    [`tuplet_space_tuples{${fullTags}, instance="1", space="jobs", state="dead"}`]: '2x90',
    [`tuplet_space_tuples{${fullTags}, instance="2", space="jobs", state="dead"}`]: '1x90',
    [`tuplet_space_tuples{${fullTags}, instance="2", space="other", state="ready"}`]: '9x90',
  },
  TupletSpaceNearlyFull: {
    [`tuplet_space_tuples{${fullTags}, instance="1", space="big", state="ready"}`]: '30x90',
    [`tuplet_space_tuple_bytes{${fullTags}, instance="1", space="big"}`]: '600x90',
    [`tuplet_space_tuple_bytes{${fullTags}, instance="2", space="big"}`]: '350x90',
    [`tuplet_space_quota{${fullTags}, instance="1", space="big", quota="tuples"}`]: '100x90',
    [`tuplet_space_quota{${fullTags}, instance="1", space="big", quota="bytes"}`]: '1000x90',
    [`tuplet_space_quota{${fullTags}, instance="2", space="big", quota="bytes"}`]: '1000x90',
    [`tuplet_space_tuples{${fullTags}, instance="1", space="small", state="ready"}`]: '80x90',
    [`tuplet_space_quota{${fullTags}, instance="1", space="small", quota="tuples"}`]: '100x90',
  },
  TupletHistoryCut: {
    [`tuplet_space_history_cut{${fullTags}, instance="1", space="big"}`]: '1x90',
    [`tuplet_space_history_cut{${fullTags}, instance="2", space="big"}`]: '0x90',
    [`tuplet_space_history_cut{${fullTags}, instance="1", space="small"}`]: '0x90',
  },
  TupletMemoryFillsUp: {
    ...nodes,
    // 1 GB in half an hour.
    [`tuplet_memory_used_bytes{${fullTags}, instance="1"}`]: '200000000+33000000x90',
    [`tuplet_memory_limit_bytes{${fullTags}, instance="1"}`]: '4000000000x90',
    // It grows as fast, but has much room.
    [`tuplet_memory_used_bytes{${fullTags}, instance="2"}`]: '200000000+33000000x90',
    [`tuplet_memory_limit_bytes{${fullTags}, instance="2"}`]: '16000000000x90',
  },
  TupletDiskFillsUp: {
    ...nodes,
    [`tuplet_disk_available_bytes{${fullTags}, instance="1"}`]: '9000000000-50000000x90',
    [`tuplet_disk_size_bytes{${fullTags}, instance="1"}`]: '10000000000x90',
    [`tuplet_disk_available_bytes{${fullTags}, instance="2"}`]: '4000000000x90',
    [`tuplet_disk_size_bytes{${fullTags}, instance="2"}`]: '10000000000x90',
  },
  TupletBacklogGrows: {
    [`tuplet_space_tuples{${fullTags}, instance="1", space="jobs", state="ready"}`]: '0+100x90',
    [`tuplet_space_tuples{${fullTags}, instance="1", space="state", state="ready"}`]: '50000x90',
  },
};
