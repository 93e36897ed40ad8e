/** Checks the options of a host on their own and against the existing data. */
import { blockCount } from '@tuplet/proto';
import { mapGroup } from '../../../core/cluster/placement-table.ts';
import { isAlone, membersOf } from '../../../core/raft/configuration.ts';
import { StartError } from '../../system/start-error.ts';
import type { HostOptions } from '../ports/host-options.ts';
import type { RecoveredState } from './recover-replicas.ts';
import { isUnrestored } from './restore-replica.ts';

/** Checks the options before any file is opened. Throws StartError. */
export function checkOptions({ partitions: wanted, restore }: HostOptions): void {
  if (wanted === undefined) return;
  if (!isPartitionCount(wanted)) {
    const message = `a cluster can have 1 to ${blockCount} partitions, got ${wanted}`;
    throw new StartError('PARTITIONS_RANGE', message);
  }
  const backed = restore?.partitions;
  if (backed !== undefined && wanted !== backed) {
    const message = `the cluster of the backup began with ${backed} partitions, not ${wanted}`;
    throw new StartError('PARTITIONS_FIXED', message);
  }
}

/** Checks the options against the recovered data. Throws StartError. */
export function checkData(options: HostOptions, recovered: RecoveredState): void {
  const { map, replicas } = recovered;
  const wanted = options.partitions;
  if (map.bootstrapped && wanted !== undefined && wanted !== map.lineage.initialPartitions) {
    const message = `the cluster began with ${map.lineage.initialPartitions} partitions, not ${wanted}`;
    throw new StartError('PARTITIONS_FIXED', message);
  }
  checkAlone(options, recovered);
  if (options.ifEmpty === 'reject' && !replicas.has(mapGroup)) {
    throw new StartError('NOT_BOOTSTRAPPED', 'the data of this node is missing');
  }
}

/**
 * Throws if a single node was once part of a larger cluster. It would wait forever for the other
 * nodes.
 */
function checkAlone({ peers }: HostOptions, { map, replicas }: RecoveredState): void {
  if (peers !== undefined) return;
  for (const start of replicas.values()) {
    const { group, id, configuration } = start;
    if (isAlone(configuration, id)) continue;
    // Skip this group: the restore or the split will define its members.
    if (
      group !== mapGroup &&
      (map.backup !== '' || group > map.lineage.initialPartitions) &&
      isUnrestored(start)
    )
      continue;
    const processes = map
      .nodes()
      .filter(({ state }) => state !== 'removed')
      .flatMap(({ peerAddress }) => /^local:(\d+)$/.exec(peerAddress)?.[1] ?? []);
    if (processes.length > 1) {
      const message = `it has the data of only one of the processes ${processes.join(', ')} of a server`;
      throw new StartError('PROCESS_MISSING', message);
    }
    const members = membersOf(configuration).join(', ');
    const message = `the data belongs to a cluster of the nodes ${members}, but --initial-members and --join are missing`;
    throw new StartError('INITIAL_MEMBERS_OTHER', message);
  }
}

function isPartitionCount(count: number): boolean {
  return Number.isInteger(count) && count >= 1 && count <= blockCount;
}
