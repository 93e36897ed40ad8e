import type { BugListener } from '../../../base/assert.ts';
import type { Durations } from '../../../base/duration-histogram.ts';
import type { Clock, Disk, Random } from '../../../base/environment.ts';
import type { GroupId, PartitionId } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { RaftOptions } from '../../../core/raft/options.ts';
import type { InitialMember, RestoredMap } from '../../../schema/gen/map.ts';
import type { HostEvent } from './host-event.ts';
import type { Peers } from './peers.ts';

/**
 * What a server or test can set for the groups of a node. Most defaults are in `base/limits.ts`,
 * such as the size of log segments.
 */
export interface HostOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  /** For tests: the initial number of partitions. With several, spaces are spread by default. It must not change. */
  readonly partitions?: number;
  /** Number of partitions of a new cluster if `partitions` is undefined. Default: one for each initial member. */
  readonly partitionsDefault?: number | undefined;
  /**
   * Connection to the other nodes. Undefined for a single node, where every group has one replica.
   * `PartitionHost.connect` can add it later.
   */
  readonly peers?: Peers;
  /** Length of a Raft tick, in ms. Read for each tick. Default: `raftTickMs`. */
  readonly heartbeatMs?: () => number;
  /** The initial members of the cluster and the ids of their first replicas. */
  readonly bootstrap?: Bootstrap;
  /**
   * What to do with an empty data folder: create the groups, wait for an existing cluster, or fail.
   * Default: `bootstrap`.
   */
  readonly ifEmpty?: 'bootstrap' | 'join' | 'reject';
  /** Backup to restore into a new cluster. Every initial member must use the same one. */
  readonly restore?: Restore;
  /** Raft options that replace those in `raftDefaults`. */
  readonly raft?: Partial<RaftOptions>;
  /** Size of a log segment in bytes. In production: 64 MiB. */
  readonly segmentBytes?: number;
  /**
   * Disk space to reserve for snapshots until the first snapshot shows their real size, in bytes.
   * In production: 8 MiB.
   */
  readonly reserveBytesMin?: number;
  /** A group needs a snapshot after this many bytes of new entries. In production: 4 MiB. */
  readonly snapshotTailBytes?: number;
  /**
   * Memory for the entries since the last snapshots, for all groups together, in bytes. In
   * production: 1 GiB.
   */
  readonly snapshotTailsMemoryBytes?: number;
  /** Memory for large tuples, in bytes. Above this, they move to files. Default: 64 MiB. */
  readonly largeMemoryBytes?: number;
  /** Size of such a file in bytes. In production: 32 MiB. */
  readonly fileBytes?: number;
  /** Pause between two checks of all files, in ms. In production: at least a minute. */
  readonly scrubPauseMs?: number | undefined;
  /** How often the node erases deleted data from its folder, in ms. Default: every hour. */
  readonly eraseMs?: number | undefined;
  /** Whether a new leader also counts more than `outageMsMax` as an outage (semantics 4.33). Default: no. */
  readonly countsLongOutage?: () => boolean;
  /** Called by each partition that has counted such an outage, with its length in ms. */
  readonly onLongOutage?: (outageMs: number) => void;
  /**
   * Whether snapshots contain a hash of the state, which the next start verifies. Only for tests
   * and the simulator, because hashing reads the whole state.
   */
  readonly hashesCuts?: boolean;
  /**
   * Limits of each partition's state that replace those in `base/limits.ts`. They must not change
   * between restarts.
   */
  readonly stateLimits?: Partial<StateLimits>;
  /** Limit for the events of all partitions of the cluster together, in bytes. Default: none. */
  readonly allEventsBytesMax?: number;
  /** Whether the memory is too full for more tuples. Default: never. */
  readonly isMemoryFull?: () => boolean;
  /** What the process can use for its heap and its buffers, in bytes. Default: no limit. */
  readonly usableMemoryBytes?: number;
  /** The usage and the limit of the memory, for errors. */
  readonly memoryText?: () => string;
  /**
   * Called once when the host can no longer write to its disk. It sends no more answers, and the
   * process must exit.
   */
  readonly onFatal: (error: Error) => void;
  /** Called for bugs that have ended a leadership or stopped a partition. Default: `rethrow`. */
  readonly onBug?: BugListener;
  /** Receives warnings for the operator. */
  readonly onWarning?: (message: string) => void;
  /** Counts how long each sync of the log takes. */
  readonly syncs?: Durations | undefined;
  /** Receives events for the debug log. Called during turns. */
  readonly onEvent?: (event: HostEvent) => void;
}

/** The initial members of a cluster, and this node's place among them. */
export interface Bootstrap {
  /** Id of this node's first replica in each group. */
  readonly replica: number;
  /**
   * Returns the ids of a partition's first replicas, sorted, the same on every initial member.
   * Overrides the cluster map.
   */
  replicasOf?(group: GroupId): readonly number[];
  /** All initial members, sorted by id. They are the first nodes in the cluster map. */
  readonly initialMembers: readonly InitialMember[];
  /** Planned number of replicas per partition. */
  readonly replicaCount: number;
}

/** The backup for a new cluster. Its files were already checked. */
export interface Restore {
  readonly map: RestoredMap;
  /** The initial number of partitions of the backup's cluster. The new cluster has the same layout. */
  readonly partitions: number;
  /**
   * Reads the snapshot of a partition, in chunks of any size. If it fails, discard what was read.
   * Can be called again.
   */
  chunksOf(partition: PartitionId): AsyncIterable<Uint8Array>;
}
