/** ReadGroup streams the state of a group, as fast as the client reads. */
import { groupsText } from '@tuplet/proto';
import type { GroupId, PartitionId } from '../../base/ids.ts';
import { groupMax } from '../../base/limits.ts';
import type { ClusterView } from '../../core/cluster/cluster-view.ts';
import { ReadBroken } from '../../node/network/requests/group-reads.ts';
import type { PartitionHost } from '../../node/replicas/partition-host.ts';
import { FileDamaged, SnapshotDamaged } from '../../node/storage/damage.ts';
import { type Failure, invalid } from '../../schema/failure.ts';
import { RejectedError } from '../codecs/rejected.ts';
import type { AdminMethods } from './admin.ts';

/** Size of the messages of ReadGroup, in bytes. */
const groupReadChunkBytes = 256 * 1_024;
/**
 * How many groups a node can send to backups at the same time. Each keeps a snapshot chunk in
 * memory and reads from disk.
 */
const groupReadsMax = 4;

/** Functions of the node that ReadGroup calls. */
export interface ReadGroupPorts {
  /** See PartitionHost. */
  readonly stateOf: PartitionHost['stateOf'];
  readonly view: ClusterView;
}

/** Returns the method. It serves at most `groupReadsMax` clients at a time. */
export function readGroupMethod(): AdminMethods<'readGroup'>['readGroup'] {
  let reads = 0;
  return async function* readGroup(request, { view, stateOf }) {
    if (reads >= groupReadsMax) {
      const message = `this node already serves ${groupReadsMax} ReadGroup calls, which is the limit`;
      throw new RejectedError({ reason: 'OVERLOADED', message, limit: groupReadsMax });
    }
    reads += 1;
    try {
      const { group, snapshot } = request as typeof request & { readonly group: GroupId };
      // A snapshot keeps its partitions, even if they have since merged and left the map.
      const canExist =
        snapshot > 0 ? group <= groupMax : view.groups.includes(group as PartitionId);
      if (group !== 0 && !canExist) {
        const message = `must be 0 (the cluster map) or one of ${groupsText(view.groups)}, got ${group}`;
        throw new RejectedError(invalid('REQUEST_INVALID', 'group', message));
      }
      const state = await stateOf(group, snapshot);
      if (typeof state === 'string') throw new RejectedError(rejectionOf(view, group, state));
      for await (const chunk of state)
        for (let at = 0; at < chunk.length; at += groupReadChunkBytes)
          yield { chunk: chunk.subarray(at, at + groupReadChunkBytes) };
    } catch (error) {
      if (error instanceof ReadBroken)
        throw new RejectedError({ reason: 'NO_LEADER', message: error.message, retryMs: 100 });
      if (!(error instanceof SnapshotDamaged || error instanceof FileDamaged)) throw error;
      throw new RejectedError(request.snapshot === 0 ? damaged : ended);
    } finally {
      reads -= 1;
    }
  };
}

/** The node does not have the snapshot of the cluster, or not any more. */
const ended: Failure = {
  reason: 'SNAPSHOT_ENDED',
  message: 'the node has restarted since the snapshot, had no room for it, or had to repair a file',
};

/**
 * The client got an incomplete state. The node also logs a warning, and starts a repair.
 */
const damaged: Failure = {
  reason: 'OVERLOADED',
  message: 'a file is damaged; the node is repairing it, so try again',
  retryMs: 500,
};

function rejectionOf(
  view: ClusterView,
  group: GroupId,
  why: 'not-led' | 'no-room' | 'ending' | 'ended',
): Failure {
  const what = group === 0 ? 'the cluster map' : `partition ${group}`;
  switch (why) {
    case 'ended':
      return ended;
    case 'ending':
      return { reason: 'SHUTTING_DOWN', message: 'the node is shutting down' };
    case 'no-room':
      return { reason: 'DISK_FULL', message: `the disk has no room for a snapshot of ${what}` };
    case 'not-led': {
      const leader = group === 0 ? undefined : view.leaderOf(group as PartitionId)?.node;
      const elsewhere =
        leader === undefined || leader === view.self ? '' : `: node ${leader} leads it`;
      const message = `${what} is not led by this node${elsewhere}`;
      return { reason: 'NO_LEADER', message, retryMs: 100, partition: group as PartitionId };
    }
  }
}
