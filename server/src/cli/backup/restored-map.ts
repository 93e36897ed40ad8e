/** Converts the map of a backup for a cluster that is created from it. */

import { BackupError } from '../../base/backup-error.ts';
import type { TimestampMs } from '../../base/ids.ts';
import { logPayloadBytesMax, nodesMax } from '../../base/limits.ts';
import { encodeMessage } from '../../base/wire-fields.ts';
import { restoredIdsSkipped } from '../../core/partition/snapshot/restored-state.ts';
import { type ClusterMapState, type RestoredMap, writeMapEntry } from '../../schema/gen/map.ts';

/**
 * Maximum size of a new cluster's first log entry without its spaces, in bytes: one description for
 * each node.
 */
const bootstrapBytesMax = nodesMax * 2_048;

/** More than a partition assigns on average, for each ms. */
const idsPerMs = 64;
/** A very old backup, or a wrong clock, must not use up the 2^44 ids of a partition. In ms: 398 days. */
const ageMsMax = 2 ** 35;

/**
 * How many ids and revisions to skip, because clients may know them. A backup does not know that it was restored
 * before, so only its age can put this restore ahead of an earlier one.
 */
function idsToSkip(ageMs: number): number {
  return restoredIdsSkipped + idsPerMs * (Math.abs(ageMs) % ageMsMax);
}

/**
 * Converts the map. Throws BackupError if the spaces do not fit into one log entry, because the map
 * of a new cluster must be a single entry.
 */
export function restoredMapOf(
  {
    level,
    clusterId,
    partitions,
    epoch: epochThen,
    nextSpaceId,
    spaces,
    access,
    splits = [],
    merges = [],
    layout,
  }: ClusterMapState,
  backup: string,
  ageMs = 0,
): RestoredMap {
  const idsSkipped = idsToSkip(ageMs);
  // The new cluster reuses the ids of spaces that were created after the backup. Skip ahead in the
  // epoch, so that a client that knows such a space notices that its map is outdated.
  const epoch = epochThen + idsSkipped;
  const restored: RestoredMap = {
    backup,
    epoch,
    idsSkipped,
    nextSpaceId,
    spaces,
    splits,
    merges,
    layout,
    ...(access === undefined ? {} : { access }),
  };
  const found = {
    kind: 'bootstrap',
    clusterId,
    partitions,
    replicaCount: 1,
    initialMembers: [],
  } as const;
  const entry = { level, timestampMs: 0 as TimestampMs, command: { ...found, restored } };
  if (encodeMessage(writeMapEntry, entry).length + bootstrapBytesMax <= logPayloadBytesMax)
    return restored;
  throw new BackupError(
    `cannot restore ${spaces.length} spaces: with their settings they do not fit into one log entry`,
  );
}
