/** What the log stores for a group, and what it returns after a restart. */
import type { GroupId, LogIndex, Term } from '../../base/ids.ts';
import type { Entry, HardState } from '../../core/raft/message.ts';

/** Says that a snapshot of a group is complete and on disk. */
export interface SnapshotMark {
  readonly group: GroupId;
  readonly index: LogIndex;
  /** Term of the entry at `index`. */
  readonly term: Term | 0;
}

/**
 * Says which replica of a group this node has. `living` is on disk before the replica sends its
 * first message. `removed` is the tombstone: from then on, the group has no data here. A later
 * `living` record needs a higher number and starts empty. Numbers are never reused.
 */
export interface ReplicaRecord {
  readonly group: GroupId;
  /** From 1. 32 bits. */
  readonly replica: number;
  readonly state: 'living' | 'removed';
}

/**
 * What the log stores for a group in one step. After a crash, it is recovered completely or not at
 * all (DESIGN.md, "A write is whole"). The fields are in the order in which they take effect.
 */
export interface LogWrite {
  readonly group: GroupId;
  /** Creates or removes the replica. */
  readonly replica?: Omit<ReplicaRecord, 'group'>;
  /** The mark of a complete snapshot. If it is below the newest one, that one cannot be used. */
  readonly mark?: Omit<SnapshotMark, 'group'>;
  /**
   * In order and without gaps. If the first index is not above the last one of the group, they
   * replace all entries from there on. Do not change the payloads before the log has copied them,
   * which is when `append` returns.
   */
  readonly entries?: readonly Entry[];
  /** The log divides a write that is too large for a frame only if it has a hard state. */
  readonly hardState?: HardState | undefined;
}

/** A snapshot that the caller will load. The log of the group must continue from it. */
export interface SnapshotBase extends SnapshotMark {
  /** The replica that wrote the snapshot. 0 or undefined for groups without replicas. */
  readonly replica?: number;
}

/** A group as it was recovered from the log. For a removed replica, only `replica` is set. */
export interface RecoveredGroup {
  readonly group: GroupId;
  /** The replica. Undefined if the log names none. */
  readonly replica: ReplicaRecord | undefined;
  /** `commit` is between `base` and `lastIndex`. `term` is at least that of the last entry. */
  readonly hardState: HardState;
  /** The newest mark. Its index is 0 if there is none. */
  readonly snapshotMark: SnapshotMark;
  /**
   * The index before the first of `entries`. It is that of the requested base or of the newest
   * mark.
   */
  readonly base: LogIndex;
  /**
   * In order and without gaps from `base` + 1. The payloads are views of memory that is not reused.
   */
  readonly entries: readonly Entry[];
  readonly lastIndex: LogIndex;
}

/** The index before the first entry. */
export const indexZero: LogIndex = 0 as LogIndex;
