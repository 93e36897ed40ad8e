/** Functions that connect a leader to the rest of the node. */

import type { CallMemory } from '../../../base/call-memory.ts';
import type { PartitionId, RouterId, SpaceId, Term, TimestampMs } from '../../../base/ids.ts';
import type { BetweenLeaders, FromLeader, Full } from '../../../schema/gen/coordination.ts';
import type { Command, MergeCommand } from '../../../schema/gen/log.ts';
import type { SpaceQuotas, SpaceRecord } from '../../../schema/gen/map.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import type { Lineage } from '../../cluster/lineage.ts';
import type { Outcome } from '../../partition/outcome.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { Gate } from '../gate/gate.ts';
import type { Growth } from './growth.ts';

/** What a leader reads from this node's cluster map, which can be outdated. */
export interface MapInfo {
  /** The level of the cluster (schema/levels.ts). */
  readonly level: number;
  readonly lineage: Lineage;
  /** The quotas of all spaces that have any. The same object until they change. */
  readonly quotas: ReadonlyMap<SpaceId, SpaceQuotas>;
  /** The clock of the map. */
  readonly timestampMs: TimestampMs;
  /** Increases whenever a space is created or dropped. */
  readonly epoch: number;
  spaces(): readonly SpaceRecord[];
  spaceById(space: SpaceId): SpaceRecord | undefined;
  wasDropped(space: SpaceId): boolean;
}

/**
 * Functions that the owner of a `Leader` provides. The leader calls them only while one of its own
 * methods runs.
 */
export interface LeaderPorts {
  /** Applies a command to the state, and appends it to the log. Throws if that ends the leadership. */
  apply(command: Command): Outcome;
  /** M3: logs this entry after those in flight, as the last one of this leadership. No other calls arrive meanwhile. */
  merge(command: MergeCommand): void;
  send(to: RouterId, message: FromLeader): void;
  /** Sends a message to a router of this node. It is lost if there is none. */
  sendLocal(message: FromLeader): void;
  /**
   * Sends a message to the leader of a partition, which may be this one. The message can be lost.
   */
  sendLeader(to: PartitionId, message: BetweenLeaders): void;
  /** What is full, if anything. Calls that free space, such as takes, still work. */
  full(): Full | undefined;
  /** The usage and the limit of the node's memory, for errors. */
  readonly memoryText?: (() => string) | undefined;
  /**
   * While something is full: how many bytes were added since then. Infinity if
   * the rest of the log is needed for takes.
   */
  usedReserveBytes(): number;
  /** The size to which histories must shrink because they keep the disk full, in bytes, or Infinity. */
  doneBytesMax(): number;
  /** Whether the partition may have room again soon, so that callers should retry. */
  mayGetRoom(): boolean;
  /** Returns the reason if a change would exceed a quota of its space, otherwise undefined. */
  overQuota(growth: Growth): RequestRejection | undefined;
  /** Whether a space has more tuples or bytes than its quota, so that results use its reserve. */
  exceedsQuota(space: SpaceId): boolean;
  /** The memory of this node that counts towards the budget of a space, in bytes. */
  heldFor(space: SpaceId): number;
  /** The memory of this node for the results of request ids in a space, in bytes. */
  requestBytesFor(space: SpaceId): number;
  readonly callMemory: CallMemory;
  readonly map: MapInfo;
  /**
   * Whether the log has room for more commands in flight. Calls that continue after a wait check this.
   */
  hasRoom(): boolean;
  /** Monotonic time of the current message, entry or tick, in ms. */
  nowMs(): number;
  /** The timestamp of a command that is applied now. */
  timestampMs(): TimestampMs;
  /**
   * L2: calls `run` when a quorum has confirmed that this leader still led after the call of
   * `confirm` (ReadIndex). If that fails, `run` is never called.
   */
  confirm(run: () => void): void;
}

/** The ports that all parts of a leader can use. */
export type InnerPorts = Omit<LeaderPorts, 'apply' | 'send' | 'sendLocal' | 'sendLeader'>;

export interface LeaderOptions {
  readonly partition: PartitionId;
  readonly epoch: Term;
  readonly state: PartitionState;
  readonly gate: Gate;
  readonly ports: LeaderPorts;
}

/**
 * Pause before a partition repeats a request to a session's home (S1) or an unconfirmed END (S2),
 * in ms.
 */
export const askAgainMs = 200;
