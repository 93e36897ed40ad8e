# Prometheus rules for Tuplet. Act on a critical alert at once, and on a warning within a day.
#
# Each query keeps the labels `namespace` and `job`, which tell clusters apart. The join with
# `tuplet_node_info` adds the label `name`, so that all processes of one machine cause one alert.
# A new alert needs a section in docs/reference/alerts.md, and an example in
# server/test/deploy/alert-examples.ts.
groups:
  - name: tuplet
    rules:
      - alert: TupletDown
        expr: |-
          max by (namespace, job) (up) == 0
            and on (namespace, job) last_over_time(tuplet_build_info[1d])
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node of {{ $labels.job }} answers."
          description: "All nodes are down, or Prometheus cannot reach them. Without measurements, Prometheus cannot fire the other alerts."
          runbook: docs/reference/alerts.md#tupletdown
      - alert: TupletPartitionUnavailable
        expr: |-
          count by (namespace, job) (
            max by (namespace, job, partition) (tuplet_partition_has_leader) == 0
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Partitions without a leader: {{ $value }}, counting the cluster map. Their tuples cannot be used."
          description: "A majority of the replicas of these partitions is down or disconnected. Calls to them wait, and then fail. No acknowledged write is lost, as long as the disks survive. Without a leader of the cluster map (partition `map`), nodes and spaces cannot be changed."
          runbook: docs/reference/alerts.md#tupletpartitionunavailable
      - alert: TupletNodeDown
        expr: |-
          max by (namespace, job, peer) (label_replace(label_replace(
            max by (namespace, job, peer, machine) (tuplet_peer_connected) == 0,
            "node", "$1", "peer", "(.+)"), "peer", "$1", "machine", "(.+)"))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }}, or one of its nodes, is not connected to any other node."
          description: "Its partitions stay available while a majority of their replicas runs, but another failure can stop some of them. After ten minutes (`--replace-after`), the cluster moves the replicas of the node elsewhere, if at least as many machines are left as a partition has replicas. The nodes of one machine cause one alert."
          runbook: docs/reference/alerts.md#tupletnodedown
      - alert: TupletNodeCutOff
        expr: |-
          max without (process) (tuplet_alarm{kind="QUORUM_LOST"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has partitions without a leader."
          description: "This node cannot reach a majority of the replicas of some partitions. If other nodes can, clients use those instead."
          runbook: docs/reference/alerts.md#tupletnodecutoff
      - alert: TupletPartitionStopped
        expr: |-
          max without (process) (tuplet_alarm{kind="PARTITION_STOPPED"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} has stopped a partition."
          description: "Applying a log entry failed because of a bug. The node continues with its other partitions. If all replicas have stopped, calls for this partition fail."
          runbook: docs/reference/alerts.md#tupletpartitionstopped
      - alert: TupletOldIntent
        expr: |-
          max without (process) (tuplet_alarm{kind="OLD_INTENT"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} has tuples that a transaction keeps locked."
          description: "A transaction has locked tuples for more than 30 seconds, because the partition that decides it does not answer. Calls for these tuples wait."
          runbook: docs/reference/alerts.md#tupletoldintent
      - alert: TupletOldCopy
        expr: |-
          max without (process) (tuplet_alarm{kind="OLD_COPY"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} has rejected a node with an older copy of its data."
          description: "The rejected node lacks writes that it acknowledged, so it must not vote. The other nodes continue if they are a majority."
          runbook: docs/reference/alerts.md#tupletoldcopy
      - alert: TupletDataConflict
        expr: |-
          max without (process) (tuplet_alarm{kind="DATA_CONFLICT"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The data of {{ $labels.name }} differs from that of the other nodes."
          description: "The cluster has lost acknowledged writes, because a node was restored from an older copy of its data. This node still has them, and no longer takes part in these partitions."
          runbook: docs/reference/alerts.md#tupletdataconflict
      - alert: TupletDataLost
        expr: |-
          max without (process) (tuplet_alarm{kind="DATA_LOST"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} has lost tuples or finished jobs in a damaged file."
          description: "No replica had an intact copy, so the node has removed them. All other data is still served. For tuples, the alarm lasts until you accept the loss. For finished jobs, it lasts for a day, or until the node restarts."
          runbook: docs/reference/alerts.md#tupletdatalost
      - alert: TupletDataDamaged
        expr: |-
          max without (process) (tuplet_alarm{kind="DATA_DAMAGED"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has found a damaged file."
          description: "The node repairs the file by itself. The alarm ends a minute later. If it returns, the disk is failing."
          runbook: docs/reference/alerts.md#tupletdatadamaged
      - alert: TupletVersionMismatch
        expr: |-
          max without (process) (tuplet_alarm{kind="VERSION_MISMATCH"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} cannot work with the version of another node."
          description: "The versions of two nodes do not support the same level of the cluster. One of them is rejected, or lags behind. The other nodes continue."
          runbook: docs/reference/alerts.md#tupletversionmismatch
      - alert: TupletDiskHung
        expr: |-
          max without (process) (tuplet_alarm{kind="DISK_HUNG"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.name }} does not respond."
          description: "A write to the disk has not finished for a second or more. The node has handed its partitions to other nodes, if there are any."
          runbook: docs/reference/alerts.md#tupletdiskhung
      - alert: TupletDiskFull
        expr: |-
          max without (process) (tuplet_alarm{kind="DISK_FULL"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.name }} is full: the node rejects writes."
          description: "The node has handed its partitions to nodes with room. If too few nodes have room, writes fail with DISK_FULL. Takes still work."
          runbook: docs/reference/alerts.md#tupletdiskfull
      - alert: TupletMemoryFull
        expr: |-
          max without (process) (tuplet_alarm{kind="MEMORY_FULL"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The memory of {{ $labels.name }} is full: the node rejects writes."
          description: "The node has handed its partitions to nodes with room. If too few nodes have room, writes fail with MEMORY_FULL. Takes still work."
          runbook: docs/reference/alerts.md#tupletmemoryfull
      - alert: TupletDiskNearlyFull
        expr: |-
          max without (process) (tuplet_alarm{kind="DISK_NEARLY_FULL"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.name }} is nearly full."
          description: "If the disk becomes full, the node hands its partitions to nodes with room. Writes fail only if too few nodes have room."
          runbook: docs/reference/alerts.md#tupletdisknearlyfull
      - alert: TupletMemoryNearlyFull
        expr: |-
          max without (process) (tuplet_alarm{kind="MEMORY_NEARLY_FULL"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The memory of {{ $labels.name }} is nearly full."
          description: "If the memory becomes full, the node hands its partitions to nodes with room. Writes fail only if too few nodes have room."
          runbook: docs/reference/alerts.md#tupletmemorynearlyfull
      - alert: TupletDiskSlow
        expr: |-
          max without (process) (tuplet_alarm{kind="SLOW_FSYNC"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.name }} is slow to sync writes."
          description: "The cluster moves the leaderships of the node to others, so clients hardly notice one slow disk. If most replicas of a partition have slow disks, every write waits for them."
          runbook: docs/reference/alerts.md#tupletdiskslow
      - alert: TupletClockJump
        expr: |-
          max without (process) (tuplet_alarm{kind="CLOCK_JUMP"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "The system clock of {{ $labels.name }} was set, or differs from that of the cluster."
          description: "Leases follow real time, but dates in logs and of new tuples can be wrong."
          runbook: docs/reference/alerts.md#tupletclockjump
      - alert: TupletNoRoom
        expr: |-
          max without (process) (tuplet_alarm{kind="NO_ROOM"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} reports replicas for which no node has room."
          description: "A drain does not finish, or partitions have too few replicas."
          runbook: docs/reference/alerts.md#tupletnoroom
      - alert: TupletJobsBlocked
        expr: |-
          max without (process) (tuplet_alarm{kind="JOBS_BLOCKED"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} has jobs that wait for room."
          description: "A space has reached twice its quota, or a full node has used its reserve. Jobs that need more room have stopped. Nothing is lost."
          runbook: docs/reference/alerts.md#tupletjobsblocked
      - alert: TupletCannotSplit
        expr: |-
          max without (process) (tuplet_alarm{kind="CANNOT_SPLIT"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} reports a tag that overloads a node, and cannot split."
          description: "More nodes do not help, because all tuples of the tag must stay in one partition."
          runbook: docs/reference/alerts.md#tupletcannotsplit
      - alert: TupletLinkCut
        expr: |-
          max without (process) (tuplet_alarm{kind="LINK_CUT"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} cannot reach another running node."
          description: "Other nodes, which reach both, lead their partitions. If one of those fails as well, partitions can lose their leaders."
          runbook: docs/reference/alerts.md#tupletlinkcut
      - alert: TupletCertificateExpired
        expr: |-
          max without (process) (tuplet_alarm{kind="CERTIFICATE_EXPIRED"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "A certificate of {{ $labels.name }} has expired."
          description: "New connections to this node fail. If clients can no longer connect, the node is not ready. Connections between nodes stay up until they break."
          runbook: docs/reference/alerts.md#tupletcertificateexpired
      - alert: TupletCertificateExpiring
        expr: |-
          max without (process) (tuplet_alarm{kind="CERTIFICATE_EXPIRING"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.name }} expires soon."
          description: "After that, the nodes or the clients can no longer connect to each other."
          runbook: docs/reference/alerts.md#tupletcertificateexpiring
      - alert: TupletMixedVersions
        expr: |-
          count by (namespace, job) (
            count by (namespace, job, version) (tuplet_build_info)
          ) > 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The nodes of {{ $labels.job }} have been running different versions for an hour."
          description: "An upgrade was not completed. The nodes work together, but features of the new version are missing, and the next upgrade may need the same version on all nodes."
          runbook: docs/reference/alerts.md#tupletmixedversions
      - alert: TupletReplicaLagging
        expr: |-
          max by (namespace, job, peer) (tuplet_replica_lag_entries) > 1000
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} does not catch up with the leaders of its partitions."
          description: "Its replicas cannot take over yet, so these partitions tolerate one failure less."
          runbook: docs/reference/alerts.md#tupletreplicalagging
      - alert: TupletLeadersChangeOften
        expr: |-
          max by (namespace, job, partition) (increase(tuplet_partition_leader_changes_total[15m])) > 4
            unless on (namespace, job)
              (process_start_time_seconds > time() - 900 and on (namespace, job, instance) tuplet_build_info)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Partition {{ $labels.partition }} often gets another leader."
          description: "Each change delays calls to the partition. Changes are normal while nodes start, so this alert does not fire for 15 minutes after that."
          runbook: docs/reference/alerts.md#tupletleaderschangeoften
      - alert: TupletRestartsOften
        expr: |-
          max without (process) (changes(process_start_time_seconds[15m]) > 2)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has restarted {{ $value }} times in 15 minutes."
          description: "Each restart delays calls, and the replicas of the node must catch up."
          runbook: docs/reference/alerts.md#tupletrestartsoften
      - alert: TupletCallsFail
        expr: |-
          sum by (namespace, job) (rate(grpc_server_handled_total{grpc_code=~"Unavailable|Internal|Unknown|DataLoss|ResourceExhausted"}[5m]))
            / sum by (namespace, job) (rate(grpc_server_handled_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls fail."
          description: "The servers reject these calls, or cannot complete them. Mistakes of clients do not count."
          runbook: docs/reference/alerts.md#tupletcallsfail
      - alert: TupletConnectionsNearlyFull
        expr: |-
          max without (process) (tuplet_client_connections / tuplet_client_connections_limit > 0.9)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} has nearly reached its limit of connections."
          description: "At the limit, the node rejects new clients."
          runbook: docs/reference/alerts.md#tupletconnectionsnearlyfull
      - alert: TupletOverloaded
        expr: |-
          max without (process) (nodejs_eventloop_lag_p99_seconds > 0.25 or ignoring (kind) tuplet_alarm{kind="CPU_STARVED"} == 1)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} is overloaded."
          description: "The process often has no time for calls and for other nodes. They may take over its partitions."
          runbook: docs/reference/alerts.md#tupletoverloaded
      - alert: TupletWorkersFail
        expr: |-
          sum by (namespace, job, space) (rate(tuplet_space_events_total{event="failed"}[5m]))
            / sum by (namespace, job, space) (rate(tuplet_space_events_total{event=~"failed|completed"}[5m])) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Workers fail with {{ $value | humanizePercentage }} of the tuples in the space {{ $labels.space }}."
          description: "Most attempts of the workers fail. The tuples are tried again, but after 10 errors they are dead."
          runbook: docs/reference/alerts.md#tupletworkersfail
      - alert: TupletDeadTuples
        expr: |-
          sum by (namespace, job, space) (tuplet_space_tuples{state="dead"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Dead tuples in the space {{ $labels.space }}: {{ $value }}."
          description: "These tuples have failed too often or for good, and workers no longer get them."
          runbook: docs/reference/alerts.md#tupletdeadtuples
      - alert: TupletSpaceNearlyFull
        expr: |-
          sum by (namespace, job, space) (tuplet_space_tuples{state!="handed"})
            / max by (namespace, job, space) (tuplet_space_quota{quota="tuples"}) > 0.9
          or
          sum by (namespace, job, space) (tuplet_space_tuple_bytes)
            / max by (namespace, job, space) (tuplet_space_quota{quota="bytes"}) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The space {{ $labels.space }} uses {{ $value | humanizePercentage }} of its quota."
          description: "At the quota, writes to this space fail with SPACE_FULL. Takes still work."
          runbook: docs/reference/alerts.md#tupletspacenearlyfull
      - alert: TupletHistoryCut
        expr: |-
          max by (namespace, job, space) (tuplet_space_history_cut) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The history of the space {{ $labels.space }} has reached its size limit."
          description: "The oldest finished jobs are removed before their time. Writes and workers continue."
          runbook: docs/reference/alerts.md#tuplethistorycut
      - alert: TupletMemoryFillsUp
        expr: |-
          max without (process) (predict_linear(tuplet_memory_used_bytes[10m], 3600) > tuplet_memory_limit_bytes
            and tuplet_memory_used_bytes > 0.4 * tuplet_memory_limit_bytes)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The memory of {{ $labels.name }} will be full within an hour."
          description: "When the memory is full, the node rejects writes. The alert fires early, once 40% of the memory is used."
          runbook: docs/reference/alerts.md#tupletmemoryfillsup
      - alert: TupletDiskFillsUp
        expr: |-
          max without (process) (predict_linear(tuplet_disk_available_bytes[30m], 4 * 3600) < 0
            and tuplet_disk_available_bytes < 0.6 * tuplet_disk_size_bytes)
          * on (namespace, job, instance) group_left (name)
            topk by (namespace, job, instance) (1,
              label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.name }} will be full within four hours."
          description: "When the disk is full, the node rejects writes. The alert fires early, once 40% of the disk is used."
          runbook: docs/reference/alerts.md#tupletdiskfillsup
      - alert: TupletBacklogGrows
        expr: |-
          sum by (namespace, job, space) (delta(tuplet_space_tuples{state=~"ready|queued"}[30m])) > 1000
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The space {{ $labels.space }} has {{ $value | humanize }} more waiting tuples than half an hour ago."
          description: "More tuples are written than taken. They use memory and disk space on each node with a replica. If the backlog is large, TupletMemoryFillsUp fires earlier."
          runbook: docs/reference/alerts.md#tupletbackloggrows
