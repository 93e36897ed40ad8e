/** The alerts for Prometheus: their rules, and the page that explains them. */

interface Alert {
  readonly name: string;
  /** `critical`: act at once. `warning`: act within a day. */
  readonly severity: 'critical' | 'warning';
  /** PromQL. It keeps the labels `namespace` and `job`, which tell clusters apart. */
  readonly expr: string;
  readonly for: string;
  /** One sentence, with `{{ $labels.x }}` for labels. */
  readonly summary: string;
  readonly meaning: string;
  readonly check: string;
  readonly fix: string;
}

const status =
  'Run `tuplet cluster status`: it lists the problems, each with the command that helps.';

/**
 * Adds the label `name`: the machine of the node, or its name if it has none. The processes of one
 * server cause one alert.
 */
const named = (expr: string): string =>
  `max without (process) (${expr})
* on (namespace, job, instance) group_left (name)
  topk by (namespace, job, instance) (1,
    label_replace(last_over_time(tuplet_node_info[15m]), "name", "$1", "machine", "(.+)"))`;

const ends = 'The alert ends a minute after the cause is gone.';

/** An alert for an alarm of a node. */
function alarm(
  kind: string,
  alert: Omit<Alert, 'expr' | 'for'> & { readonly for?: string },
): Alert {
  return { for: '1m', ...alert, expr: named(`tuplet_alarm{kind="${kind}"} == 1`) };
}

export const alerts: readonly Alert[] = [
  {
    name: 'TupletDown',
    severity: 'critical',
    expr: `max by (namespace, job) (up) == 0
  and on (namespace, job) last_over_time(tuplet_build_info[1d])`,
    for: '1m',
    summary: 'No node of {{ $labels.job }} answers.',
    meaning:
      'All nodes are down, or Prometheus cannot reach them. Without measurements, Prometheus cannot fire the other alerts.',
    check:
      'Run `tuplet cluster status` on a machine with clients. If it gets an answer, only Prometheus cannot reach the nodes. If not, check the processes and the network.',
    fix: 'Start the nodes, or repair the network. Acknowledged writes are safe as long as the disks survive.',
  },
  {
    name: 'TupletPartitionUnavailable',
    severity: 'critical',
    expr: `count by (namespace, job) (
  max by (namespace, job, partition) (tuplet_partition_has_leader) == 0
)`,
    for: '1m',
    summary:
      'Partitions without a leader: {{ $value }}, counting the cluster map. Their tuples cannot be used.',
    meaning:
      'A majority of the replicas of these partitions is down or disconnected. Calls to them wait, and then fail. No acknowledged write is lost, as long as the disks survive. Without a leader of the cluster map (partition `map`), nodes and spaces cannot be changed.',
    check: status,
    fix: 'Start the nodes that are down, or repair the network between them. If most of the disks are lost, [recover from a permanent loss of quorum](maintain.md#recover-from-a-permanent-loss-of-quorum). Afterwards, look in the logs of your programs for writes that have failed, and repeat them if needed. `tuplet notify --past` shows the events of the last 10 minutes.',
  },
  {
    name: 'TupletNodeDown',
    severity: 'warning',
    expr: `max by (namespace, job, peer) (label_replace(label_replace(
  max by (namespace, job, peer, machine) (tuplet_peer_connected) == 0,
  "node", "$1", "peer", "(.+)"), "peer", "$1", "machine", "(.+)"))`,
    for: '5m',
    summary: '{{ $labels.peer }}, or one of its nodes, is not connected to any other node.',
    meaning:
      'Its partitions stay available while a majority of their replicas runs, but another failure can stop some of them. After ten minutes (`--replace-after`), the cluster moves the replicas of the node elsewhere, if at least as many machines are left as a partition has replicas. The nodes of one machine cause one alert.',
    check: `${status} Read the log of the node and its [exit code](../reference/processes.md#exit-codes). If the log ends without a reason, the process was probably killed: look in \`dmesg\` for lack of memory.`,
    fix: 'Start the node. If it is lost for good, [replace it](maintain.md#replace-a-failed-node).',
  },
  alarm('QUORUM_LOST', {
    name: 'TupletNodeCutOff',
    severity: 'warning',
    summary: '{{ $labels.name }} has partitions without a leader.',
    meaning:
      'This node cannot reach a majority of the replicas of some partitions. If other nodes can, clients use those instead.',
    check: 'Search the log of the node for `lost quorum in` and `cannot connect to`.',
    fix: 'Repair the network between the nodes, or start the nodes that are down.',
  }),
  alarm('OLD_COPY', {
    name: 'TupletOldCopy',
    severity: 'critical',
    for: '0m',
    summary: '{{ $labels.name }} has rejected a node with an older copy of its data.',
    meaning:
      'The rejected node lacks writes that it acknowledged, so it must not vote. The other nodes continue if they are a majority.',
    check: 'Run `tuplet cluster status`: it names the rejected node.',
    fix: '[Replace the copy](repair.md#replace-an-older-copy-of-a-nodes-folder).',
  }),
  alarm('DATA_CONFLICT', {
    name: 'TupletDataConflict',
    severity: 'critical',
    for: '0m',
    summary: 'The data of {{ $labels.name }} differs from that of the other nodes.',
    meaning:
      'The cluster has lost acknowledged writes, because a node was restored from an older copy of its data. This node still has them, and no longer takes part in these partitions.',
    check: 'Run `tuplet cluster status`: it names the partitions.',
    fix: 'Keep the data folder of this node, and [start it with an empty one](maintain.md#replace-a-failed-disk).',
  }),
  alarm('DATA_LOST', {
    name: 'TupletDataLost',
    severity: 'critical',
    for: '0m',
    summary: '{{ $labels.name }} has lost tuples or finished jobs in a damaged file.',
    meaning:
      'No replica had an intact copy, so the node has removed them. All other data is still served. For tuples, the alarm lasts until you accept the loss. For finished jobs, it lasts for a day, or until the node restarts.',
    check: 'Search the log of the node for `no replica has an intact copy`: it names each tuple.',
    fix: '[Write the tuples again](repair.md#find-out-what-a-single-server-has-lost), run `tuplet cluster accept-loss`, and check the disk.',
  }),
  alarm('DATA_DAMAGED', {
    name: 'TupletDataDamaged',
    severity: 'warning',
    for: '0m',
    summary: '{{ $labels.name }} has found a damaged file.',
    meaning:
      'The node repairs the file by itself. The alarm ends a minute later. If it returns, the disk is failing.',
    check:
      'Search the log of the node for `is damaged`, and that of the kernel (`dmesg`) for errors.',
    fix: '[Replace the disk](maintain.md#replace-a-failed-disk) if it has errors.',
  }),
  alarm('VERSION_MISMATCH', {
    name: 'TupletVersionMismatch',
    severity: 'warning',
    summary: '{{ $labels.name }} cannot work with the version of another node.',
    meaning:
      'The versions of two nodes do not support the same level of the cluster. One of them is rejected, or lags behind. The other nodes continue.',
    check: `${status} The alarm names the node and the level.`,
    fix: '[Run the same version on all nodes](maintain.md#upgrade).',
  }),
  alarm('DISK_HUNG', {
    name: 'TupletDiskHung',
    severity: 'critical',
    for: '0m',
    summary: 'The disk of {{ $labels.name }} does not respond.',
    meaning:
      'A write to the disk has not finished for a second or more. The node has handed its partitions to other nodes, if there are any.',
    check: 'Run `dmesg` and `iostat -x 1` (package sysstat) on the machine.',
    fix: 'Repair or [replace the disk](maintain.md#replace-a-failed-disk). A network disk may be throttled: raise its limits.',
  }),
  alarm('DISK_FULL', {
    name: 'TupletDiskFull',
    severity: 'critical',
    summary: 'The disk of {{ $labels.name }} is full: the node rejects writes.',
    meaning:
      'The node has handed its partitions to nodes with room. If too few nodes have room, writes fail with DISK_FULL. Takes still work.',
    check:
      'Look for other files on the disk, and for spaces that grow: `tuplet space list`, and the dashboard.',
    fix: 'Remove other files from the disk, enlarge it, or take tuples that are no longer needed. The node accepts writes again as soon as there is room.',
  }),
  alarm('MEMORY_FULL', {
    name: 'TupletMemoryFull',
    severity: 'critical',
    summary: 'The memory of {{ $labels.name }} is full: the node rejects writes.',
    meaning:
      'The node has handed its partitions to nodes with room. If too few nodes have room, writes fail with MEMORY_FULL. Takes still work.',
    check: 'Look for spaces that grow: start with the panel "Tuples" of the dashboard.',
    fix: 'Start more workers, take tuples that are no longer needed, add a node, or give the nodes more memory. See [Choose machines](cluster.md#choose-machines).',
  }),
  alarm('DISK_NEARLY_FULL', {
    name: 'TupletDiskNearlyFull',
    severity: 'warning',
    for: '10m',
    summary: 'The disk of {{ $labels.name }} is nearly full.',
    meaning:
      'If the disk becomes full, the node hands its partitions to nodes with room. Writes fail only if too few nodes have room.',
    check:
      'Look for other files on the disk: everything outside of the folder in `--data`. Look for spaces that grow.',
    fix: `Remove other files from the disk, enlarge it, or take tuples that are no longer needed. ${ends}`,
  }),
  alarm('MEMORY_NEARLY_FULL', {
    name: 'TupletMemoryNearlyFull',
    severity: 'warning',
    for: '10m',
    summary: 'The memory of {{ $labels.name }} is nearly full.',
    meaning:
      'If the memory becomes full, the node hands its partitions to nodes with room. Writes fail only if too few nodes have room.',
    check: 'Look for spaces that grow: start with the panel "Tuples" of the dashboard.',
    fix: 'Start more workers, add a node, or give the nodes more memory. See [Choose machines](cluster.md#choose-machines).',
  }),
  alarm('SLOW_FSYNC', {
    name: 'TupletDiskSlow',
    severity: 'warning',
    for: '10m',
    summary: 'The disk of {{ $labels.name }} is slow to sync writes.',
    meaning:
      'The cluster moves the leaderships of the node to others, so clients hardly notice one slow disk. If most replicas of a partition have slow disks, every write waits for them.',
    check:
      'Run `iostat -x 1` (package sysstat) on the machine, and look for other programs that use the disk. A network disk may be throttled.',
    fix: `If the disk stays slow, [replace it](maintain.md#replace-a-slow-disk). ${ends}`,
  }),
  alarm('CLOCK_JUMP', {
    name: 'TupletClockJump',
    severity: 'warning',
    for: '0m',
    summary: 'The system clock of {{ $labels.name }} was set, or differs from that of the cluster.',
    meaning: 'Leases follow real time, but dates in logs and of new tuples can be wrong.',
    check: 'Run `timedatectl` or `chronyc tracking` on the machine.',
    fix: 'Repair the time synchronization of the machine. The partitions then [follow it](maintain.md#correct-a-wrong-clock).',
  }),
  alarm('LINK_CUT', {
    name: 'TupletLinkCut',
    severity: 'warning',
    for: '5m',
    summary: '{{ $labels.name }} cannot reach another running node.',
    meaning:
      'Other nodes, which reach both, lead their partitions. If one of those fails as well, partitions can lose their leaders.',
    check:
      'Run `tuplet cluster status`: it names both nodes. Search their logs for `cannot connect to`.',
    fix: `Repair the network, the firewall or the certificates between the two nodes. ${ends}`,
  }),
  alarm('CERTIFICATE_EXPIRED', {
    name: 'TupletCertificateExpired',
    severity: 'critical',
    for: '0m',
    summary: 'A certificate of {{ $labels.name }} has expired.',
    meaning:
      'New connections to this node fail. If clients can no longer connect, the node is not ready. Connections between nodes stay up until they break.',
    check: 'Run `tuplet cluster status`: it names the files and the dates.',
    fix: 'Replace the files. The node reloads them without a restart. See [Create certificates](cluster.md#create-certificates).',
  }),
  alarm('CERTIFICATE_EXPIRING', {
    name: 'TupletCertificateExpiring',
    severity: 'warning',
    for: '1h',
    summary: 'A certificate of {{ $labels.name }} expires soon.',
    meaning: 'After that, the nodes or the clients can no longer connect to each other.',
    check: 'Run `tuplet cluster status`: it names the files and the dates.',
    fix: 'Replace the files. The node reloads them without a restart. See [Create certificates](cluster.md#create-certificates).',
  }),
  {
    name: 'TupletMixedVersions',
    severity: 'warning',
    expr: `count by (namespace, job) (
  count by (namespace, job, version) (tuplet_build_info)
) > 1`,
    for: '1h',
    summary: 'The nodes of {{ $labels.job }} have been running different versions for an hour.',
    meaning:
      'An upgrade was not completed. The nodes work together, but features of the new version are missing, and the next upgrade may need the same version on all nodes.',
    check: 'Run `tuplet cluster status`: it shows the version of each node.',
    fix: '[Complete the upgrade](maintain.md#upgrade).',
  },
  {
    name: 'TupletReplicaLagging',
    severity: 'warning',
    expr: 'max by (namespace, job, peer) (tuplet_replica_lag_entries) > 10000',
    for: '15m',
    summary: '{{ $labels.peer }} does not catch up with the leaders of its partitions.',
    meaning: 'Its replicas cannot take over yet, so these partitions tolerate one failure less.',
    check: 'Compare the CPU, the disk and the network of this node with those of the others.',
    fix: 'If the machine is slower than the others, replace it. If all nodes are busy, [add a node](maintain.md#add-a-node).',
  },
  {
    name: 'TupletLeadersChangeOften',
    severity: 'warning',
    expr: `max by (namespace, job, partition) (increase(tuplet_partition_leader_changes_total[15m])) > 4
  unless on (namespace, job)
    (process_start_time_seconds > time() - 900 and on (namespace, job, instance) tuplet_build_info)`,
    for: '5m',
    summary: 'Partition {{ $labels.partition }} often gets another leader.',
    meaning:
      'Each change delays calls to the partition. Changes are normal while nodes start, so this alert does not fire for 15 minutes after that.',
    check:
      'Search the logs for `no longer leads`, `lost connection to` and `this process did not run for`.',
    fix: 'Usually a machine is overloaded, or the network is unreliable. Give the nodes CPU of their own.',
  },
  {
    name: 'TupletRestartsOften',
    severity: 'warning',
    expr: named('changes(process_start_time_seconds[15m]) > 2'),
    for: '0m',
    summary: '{{ $labels.name }} has restarted {{ $value }} times in 15 minutes.',
    meaning: 'Each restart delays calls, and the replicas of the node must catch up.',
    check:
      'Read the last lines of its log before each restart, and its [exit code](../reference/processes.md#exit-codes). If the log ends without a reason, the process was probably killed: look in `dmesg` for lack of memory.',
    fix: 'Remove the cause that the log names, or give the process more memory.',
  },
  {
    name: 'TupletCallsFail',
    severity: 'warning',
    expr: `sum by (namespace, job) (rate(grpc_server_handled_total{grpc_code=~"Unavailable|Internal|Unknown|DataLoss|ResourceExhausted"}[5m]))
  / sum by (namespace, job) (rate(grpc_server_handled_total[5m])) > 0.05`,
    for: '10m',
    summary: '{{ $value | humanizePercentage }} of the calls fail.',
    meaning:
      'The servers reject these calls, or cannot complete them. Mistakes of clients do not count.',
    check:
      'The panel "Failed calls" of the dashboard shows the codes and the methods. The clients have the reasons: see [Errors](../reference/errors.md). If the code is ResourceExhausted, a [quota](quotas.md) may be the cause: the column QUOTA of `tuplet space stats` shows which spaces are full.',
    fix: 'Other alerts usually name the cause. If not, read the logs of the nodes. If a quota is the cause, slow the client down, or raise the quota.',
  },
  {
    name: 'TupletConnectionsNearlyFull',
    severity: 'warning',
    expr: named('tuplet_client_connections / tuplet_client_connections_limit > 0.9'),
    for: '5m',
    summary: '{{ $labels.name }} has nearly reached its limit of connections.',
    meaning: 'At the limit, the node rejects new clients.',
    check: 'Count the clients. Each process needs only one.',
    fix: 'Share one client in each process, or [add a node](maintain.md#add-a-node). If the log says that the process may open too few files, raise `LimitNOFILE` or `ulimit -n`.',
  },
  {
    name: 'TupletOverloaded',
    severity: 'warning',
    expr: named(
      'nodejs_eventloop_lag_p99_seconds > 0.25 or ignoring (kind) tuplet_alarm{kind="CPU_STARVED"} == 1',
    ),
    for: '10m',
    summary: '{{ $labels.name }} is overloaded.',
    meaning:
      'The process often has no time for calls and for other nodes. They may take over its partitions.',
    check: 'Compare `process_cpu_seconds_total` with the CPU that the process can use.',
    fix: 'Give the node a core of its own, raise the CPU limit of its container, or [add a node](maintain.md#add-a-node).',
  },
  {
    name: 'TupletWorkersFail',
    severity: 'warning',
    expr: `sum by (namespace, job, space) (rate(tuplet_space_events_total{event="failed"}[5m]))
  / sum by (namespace, job, space) (rate(tuplet_space_events_total{event=~"failed|completed"}[5m])) > 0.5`,
    for: '5m',
    summary:
      'Workers fail with {{ $value | humanizePercentage }} of the tuples in the space {{ $labels.space }}.',
    meaning:
      'Most attempts of the workers fail. The tuples are tried again, but after 10 errors they are dead.',
    check:
      'Run `tuplet jobs --space NAME`: it lists the tuples with the reason for their last failure.',
    fix: 'If you have just deployed new workers, go back to the old ones. Otherwise remove the cause that the reasons name.',
  },
  {
    name: 'TupletDeadTuples',
    severity: 'warning',
    expr: 'sum by (namespace, job, space) (tuplet_space_tuples{state="dead"}) > 0',
    for: '5m',
    summary: 'Dead tuples in the space {{ $labels.space }}: {{ $value }}.',
    meaning: 'These tuples have failed too often or for good, and workers no longer get them.',
    check:
      'Run `tuplet jobs --space NAME`: it lists the tuples with the reason for their last failure.',
    fix: 'Remove the cause. Then [retry or delete the tuples](../start.md#handle-tuples-that-keep-failing).',
  },
  {
    name: 'TupletSpaceNearlyFull',
    severity: 'warning',
    expr: `sum by (namespace, job, space) (tuplet_space_tuples{state!="handed"})
  / max by (namespace, job, space) (tuplet_space_quota{quota="tuples"}) > 0.9
or
sum by (namespace, job, space) (tuplet_space_tuple_bytes)
  / max by (namespace, job, space) (tuplet_space_quota{quota="bytes"}) > 0.9`,
    for: '5m',
    summary: 'The space {{ $labels.space }} uses {{ $value | humanizePercentage }} of its quota.',
    meaning: 'At the quota, writes to this space fail with SPACE_FULL. Takes still work.',
    check: 'Run `tuplet space stats`: it shows the quotas, and whether workers keep up.',
    fix: 'Start more workers, take tuples that are no longer needed, or [raise the quota](quotas.md#limit-a-space).',
  },
  {
    name: 'TupletHistoryCut',
    severity: 'warning',
    expr: 'max by (namespace, job, space) (tuplet_space_history_cut) > 0',
    for: '5m',
    summary: 'The history of the space {{ $labels.space }} has reached its size limit.',
    meaning: 'The oldest finished jobs are removed before their time. Writes and workers continue.',
    check: 'Run `tuplet history --space NAME`: its last line tells where the history begins.',
    fix: '[Raise `--max-done-bytes`](history.md#limit-the-size), or lower `--keep-done`.',
  },
  {
    name: 'TupletMemoryFillsUp',
    severity: 'warning',
    expr: named(`predict_linear(tuplet_memory_used_bytes[10m], 3600) > tuplet_memory_limit_bytes
  and tuplet_memory_used_bytes > 0.4 * tuplet_memory_limit_bytes`),
    for: '2m',
    summary: 'The memory of {{ $labels.name }} will be full within an hour.',
    meaning:
      'When the memory is full, the node rejects writes. The alert fires early, once 40% of the memory is used.',
    check: 'Run `tuplet space stats`: it shows which spaces grow.',
    fix: 'Start more workers, slow down the programs that write, or limit the space with a [quota](quotas.md#limit-a-space).',
  },
  {
    name: 'TupletDiskFillsUp',
    severity: 'warning',
    expr: named(`predict_linear(tuplet_disk_available_bytes[30m], 4 * 3600) < 0
  and tuplet_disk_available_bytes < 0.6 * tuplet_disk_size_bytes`),
    for: '10m',
    summary: 'The disk of {{ $labels.name }} will be full within four hours.',
    meaning:
      'When the disk is full, the node rejects writes. The alert fires early, once 40% of the disk is used.',
    check:
      'Look for other files that grow on the disk, and run `tuplet space stats`: it shows which spaces grow.',
    fix: 'Start more workers if tuples pile up, remove other files from the disk, or enlarge it.',
  },
  {
    name: 'TupletBacklogGrows',
    severity: 'warning',
    expr: 'sum by (namespace, job, space) (delta(tuplet_space_tuples{state=~"ready|queued"}[30m])) > 1000',
    for: '30m',
    summary:
      'The space {{ $labels.space }} has {{ $value | humanize }} more waiting tuples than half an hour ago.',
    meaning:
      'More tuples are written than taken. They use memory and disk space on each node with a replica. If the backlog is large, [TupletMemoryFillsUp](#tupletmemoryfillsup) fires earlier.',
    check:
      'The dashboard shows the events of the space, and how long the oldest tuple has been waiting.',
    fix: 'Start more workers, or [let `tuplet run` or KEDA start them](run.md).',
  },
];

/** The rules for Prometheus. They are also valid as `spec` of a PrometheusRule. */
export function alertRules(): string {
  const lines = alerts.flatMap((alert) => [
    `      - alert: ${alert.name}`,
    '        expr: |-',
    ...alert.expr.split('\n').map((line) => `          ${line}`),
    `        for: ${alert.for}`,
    '        labels:',
    `          severity: ${alert.severity}`,
    '        annotations:',
    `          summary: ${JSON.stringify(alert.summary)}`,
    `          description: ${JSON.stringify(alert.meaning.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1'))}`,
    `          runbook: docs/guides/alerts.md#${alert.name.toLowerCase()}`,
  ]);
  return ['groups:', '  - name: tuplet', '    rules:', ...lines, ''].join('\n');
}

/** docs/guides/alerts.md */
export function alertsPage(): string {
  const list = alerts.map(
    ({ name, severity, meaning }) =>
      `| [${name}](#${name.toLowerCase()}) | ${severity} | ${meaning.split('. ')[0]?.replace(/\.$/, '')} |`,
  );
  const sections = alerts.map(({ name, severity, expr, for: lasts, meaning, check, fix }) =>
    [
      `## ${name}`,
      meaning,
      `**Check.** ${check}`,
      `**Fix.** ${fix}`,
      `\`\`\`promql\n${expr}\n\`\`\``,
      `Severity ${severity}, after ${lasts === '0m' ? 'the first measurement' : lasts}.`,
    ].join('\n\n'),
  );
  return `# Alerts

What each alert means, how to check it, and how to fix it. Load [the rules](../../server/deploy/chart/files/alerts.yaml) into a Prometheus that [collects the metrics](monitor.md#collect-metrics) of all nodes:

\`\`\`yaml
# prometheus.yml
rule_files: [alerts.yaml]
\`\`\`

Each cluster needs its own \`job\`, or its own \`namespace\`. The [Helm chart](kubernetes.md#monitor) installs the rules with \`prometheusRule.enabled\`. There is also a [dashboard](../../server/deploy/chart/files/dashboard.json) for Grafana: import the file.

Act on a \`critical\` alert at once, and on a \`warning\` within a day.

| alert | severity | meaning |
| --- | --- | --- |
${list.join('\n')}

${sections.join('\n\n')}
`;
}
