/** The machines and partitions of a cluster, as the pages show them. */
import type { ClusterDescription, ClusterGroup } from '@tuplet/client/admin';
import { isBehind, ledBy, partitionsOn, stopBlocker } from '../cluster-status/cluster-health.ts';
import {
  replicaText,
  summaryOf,
  unitStateText,
  usedText,
} from '../cluster-status/cluster-status.ts';
import { byMachine, numbersOf, presentNodes } from '../cluster-status/machines.ts';
import { type ClusterSample, durationText, latencies, slowestMs } from '../cluster-status/rates.ts';
import type { Slowness } from '../cluster-status/slow-nodes.ts';
import { formatSize } from '../terminal/durations-and-sizes.ts';
import type { ShownNode, ShownPartition } from './api.ts';

/** Latencies are unknown without an earlier sample, `before`. */
export function shownNodes(
  before: ClusterSample | undefined,
  now: ClusterSample,
  slow: readonly Slowness[],
): readonly ShownNode[] {
  const { cluster } = now;
  return byMachine(presentNodes(cluster)).map((unit) => {
    const each = summaryOf(unit);
    const numbers = numbersOf(unit);
    return {
      name: each.name,
      nodes: numbers.length,
      zone: each.zone,
      address: each.clientAddress,
      version: each.version,
      state: unitStateText(unit),
      isReachable: each.reachable,
      uptimeMs: each.uptimeMs,
      blocker: stopBlocker(cluster, ...numbers),
      calls: durationText(before && slowestMs(before, now, numbers)),
      medians: (before === undefined ? [] : latencies(before, now, numbers)).map(
        ({ kind, medianMs }) => ({
          kind,
          // The alarm tells the average, which differs.
          text:
            kind === 'sync' && each.alarms.some((alarm) => alarm.kind === 'SLOW_FSYNC')
              ? 'slow'
              : durationText(medianMs),
          isSlow: slow.some(({ node, kind: its }) => numbers.includes(node) && its === kind),
        }),
      ),
      leads: ledBy(cluster, numbers),
      partitions: partitionsOn(cluster, ...numbers),
      memory: usedText(each.memoryUsedBytes, each.memoryLimitBytes),
      disk: usedText(each.diskSizeBytes - each.diskAvailableBytes, each.diskSizeBytes),
      alarms: each.alarms.map(({ kind }) => kind),
    };
  });
}

export function shownPartitions(cluster: ClusterDescription): readonly ShownPartition[] {
  const machines = byMachine(presentNodes(cluster)).map(numbersOf);
  const names = new Map(cluster.nodes.map(({ node, name }) => [node, name]));
  return cluster.groups
    .filter(({ group }) => group > 0)
    .map((group) => {
      const leader = group.leader === undefined ? undefined : names.get(group.leader);
      const replicas = group.replicas.map((each) => replicaText(group, each, names)).join(', ');
      return {
        partition: group.group,
        nodes: machines.map((nodes) => partOf(group, nodes)),
        text: `${leader === undefined ? 'no leader' : `${leader} leads`}; replicas: ${replicas}`,
        tags: group.tags.map((tag) => ({ ...tag, size: formatSize(tag.bytes) })),
      };
    });
}

function partOf(group: ClusterGroup, nodes: readonly number[]): ShownPartition['nodes'][number] {
  if (nodes.includes(group.leader ?? 0)) return 'leads';
  const replica = group.replicas.find(({ node }) => nodes.includes(node));
  if (replica === undefined) return 'none';
  return replica.role === 'voter' && !isBehind(group, replica) ? 'follows' : 'lags';
}
