/**
 * Creates a partition from a backup, or from the state of a split. Every initial member starts with the same
 * snapshot instead of the first log entries. The log continues at the last index of that state.
 */

import type { Clock } from '../../../base/environment.ts';
import type { PartitionId, Term } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { PartitionState } from '../../../core/partition/partition-state.ts';
import { RestoredState } from '../../../core/partition/snapshot/restored-state.ts';
import { SnapshotCut } from '../../../core/partition/snapshot/snapshot.ts';
import { stateHashOf } from '../../../core/partition/snapshot/state-hash.ts';
import { configurationOf, membersOf } from '../../../core/raft/configuration.ts';
import { encodeConfiguration } from '../../../core/raft/configuration-codec.ts';
import { noBytes } from '../../../core/raft/message.ts';
import type { SnapshotMark } from '../../storage/entry.ts';
import { FileWriter } from '../../storage/file-store.ts';
import type { SnapshotOrigin } from '../../storage/snapshot-file.ts';
import type { Storage } from '../../storage/storage.ts';
import { StartError } from '../../system/start-error.ts';
import type { Restore } from '../ports/host-options.ts';
import { type GroupPast, noPast } from '../raft-groups/group.ts';
import type { ReplicaStart } from '../raft-groups/replica.ts';
import { withAddresses } from '../snapshots/snapshot-records.ts';
import { bootstrapTerm, joiningWrite } from './bootstrap.ts';

/** A partition whose restored state is on disk. */
interface RestoredPartition {
  readonly state: PartitionState;
  readonly start: ReplicaStart;
  readonly past: GroupPast;
}

/**
 * Returns an error if this node's backup differs from the one that the cluster was created with.
 * All initial members need the same backup, or the replicas of a partition would differ.
 * `isBootstrapping`: some partitions do not exist yet.
 */
export function restoreProblem(
  bootstrapped: string,
  named: string | undefined,
  isBootstrapping: boolean,
): StartError | undefined {
  if (named === bootstrapped || (named === undefined && !isBootstrapping)) return undefined;
  if (named === undefined && bootstrapped === '') return undefined;
  const began = bootstrapped === '' ? 'without a backup' : `from backup ${short(bootstrapped)}`;
  const has =
    named === undefined
      ? 'this node was started without --restore'
      : `this node was started with backup ${short(named)}`;
  const advice = restoreAdvice(bootstrapped, isBootstrapping);
  return new StartError('BACKUP_OTHER', `the cluster was created ${began}, but ${has}; ${advice}`);
}

/**
 * Returns advice for the operator. It must never suggest to empty the folders of a cluster that is
 * in use.
 */
function restoreAdvice(bootstrapped: string, isBootstrapping: boolean): string {
  if (!isBootstrapping) return 'leave --restore out, which only applies to a new cluster';
  if (bootstrapped !== '') return 'use that backup with --restore';
  return 'to restore the backup, empty the data folders of all initial members and start each with --restore';
}

function short(backup: string): string {
  return backup.slice(0, 12);
}

/** Whether the replica of an initial member exists, but does not contain the backup. */
export function isUnrestored({ log, applied, configuration }: ReplicaStart): boolean {
  return applied === 0 && log.entries.length === 0 && membersOf(configuration).length === 0;
}

/**
 * Creates a partition's replica from a backup. After a crash, the replica is complete, or
 * `isUnrestored` returns true. Resolves with undefined if `isEnding` has stopped it. Rejects with
 * DecodeError, FormatError, DiskError or the error from reading the backup.
 */
export async function restorePartition(
  beginning: Beginning,
  around: Surroundings,
): Promise<RestoredPartition | undefined> {
  const records = new FileWriter(around.storage.files, beginning.partition);
  try {
    return await restoreWith(records, beginning, around);
  } finally {
    records.close();
  }
}

async function restoreWith(
  records: FileWriter,
  beginning: Beginning,
  around: Surroundings,
): Promise<RestoredPartition | undefined> {
  const { storage, restore } = around;
  const { partition } = beginning;
  await storeReplica(storage, beginning);
  const spaces = new Set(restore.map.spaces.map(({ id }) => id));
  const restoring = new RestoredState(spaces, around.limits, (at) => storage.files.read(at));
  for await (const chunk of withAddresses(restore.chunksOf(partition), records, storage)) {
    if (around.isEnding()) return undefined;
    restoring.add(chunk);
  }
  return await storeFirstState(restoring.finish(around.idsSkipped), beginning, around);
}

/** The replica must be on disk before it can have a snapshot. */
export async function storeReplica(
  storage: Storage,
  { partition, replica }: Pick<Beginning, 'partition' | 'replica'>,
): Promise<void> {
  if (storage.log.replicaOf(partition)?.replica !== replica)
    await storage.log.save(joiningWrite(partition, replica));
}

/** Like `restorePartition`, for a state that is already in memory. */
export async function storeFirstState(
  state: PartitionState,
  beginning: Beginning,
  around: SnapshotSurroundings,
): Promise<RestoredPartition | undefined> {
  const { partition, replica, initialMembers, term = bootstrapTerm } = beginning;
  const { storage } = around;
  await storeReplica(storage, beginning);
  const configuration = configurationOf(initialMembers);
  const index = state.appliedIndex;
  const mark: SnapshotMark = { group: partition, index, term };
  const files = storage.files.named(state.files.used.keys());
  const origin = { replica, context: encodeConfiguration(configuration), files };
  const bytes = await writeSnapshot(state, mark, { origin, around });
  if (bytes === undefined) return undefined;
  const hardState = { term, vote: 0, commit: index };
  await storage.log.save({ group: partition, mark, hardState });
  const snapshot = { index, term, configuration, payload: noBytes };
  return {
    state,
    start: {
      group: partition,
      id: replica,
      configuration,
      applied: index,
      log: {
        hardState,
        baseIndex: index,
        baseTerm: term,
        entries: [],
        snapshot,
      },
    },
    past: {
      ...noPast,
      snapshotBytes: state.stateBytes,
      appliedTerm: term,
      dataLevel: state.level,
    },
  };
}

interface Beginning {
  readonly partition: PartitionId;
  readonly replica: number;
  /** Ids of the first replicas on all nodes. */
  readonly initialMembers: readonly number[];
  /** The term of its first state, if it must be higher than usual. */
  readonly term?: Term | undefined;
}

interface Surroundings {
  readonly storage: Storage;
  readonly clock: Clock;
  readonly limits: Partial<StateLimits>;
  readonly restore: Restore;
  readonly idsSkipped: number;
  /** Whether the host is closing. This stops the restore. */
  readonly isEnding: () => boolean;
}

type SnapshotSurroundings = Pick<Surroundings, 'storage' | 'clock' | 'isEnding'>;

/**
 * Writes the state to a file in slices. Resolves with its size in bytes, or with undefined if it
 * was stopped.
 */
async function writeSnapshot(
  state: PartitionState,
  mark: SnapshotMark,
  {
    origin,
    around: { storage, clock, isEnding },
  }: {
    readonly origin: SnapshotOrigin;
    readonly around: SnapshotSurroundings;
  },
): Promise<number | undefined> {
  const writer = await storage.snapshots.begin(mark, origin);
  const cut = new SnapshotCut(state);
  try {
    for (;;) {
      const chunk = isEnding() ? 'ending' : cut.next();
      if (chunk === 'ending') {
        await writer.abort();
        return undefined;
      }
      if (chunk === undefined) break;
      await writer.add(chunk);
      await new Promise<void>((resolve) => clock.soon(resolve));
    }
    // With a hash, the next start would read all files. A split has no time for one.
    const isHashed = state.files.used.size === 0 && state.family.splits.length === 0;
    return (await writer.finish(isHashed ? stateHashOf(state) : 0n)).bytes;
  } finally {
    cut.abort();
  }
}
