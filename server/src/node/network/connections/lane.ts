/** The lanes of a connection between two nodes, and what happens to frames when a lane is full. */

import { openBytesMax } from '../../../base/limits.ts';

/**
 * Maximum size of the Raft frames that wait for a peer, in bytes. This takes a quarter of a second
 * on a gigabit network. Additional frames are dropped, and Raft resends them.
 */
const raftLaneBytesMax = 32 * 1_024 * 1_024;
/**
 * Maximum number of Raft frames that wait for a peer. A turn creates one, so this is enough for a
 * thousand turns.
 */
const raftLaneFramesMax = 1_024;
/**
 * Maximum number of heartbeat frames that wait for a peer. Each contains all groups, so only the
 * newest matters.
 */
const heartbeatLaneFramesMax = 8;
/** Maximum size of these heartbeat frames, in bytes. Several heartbeats for each of 257 groups. */
const heartbeatLaneBytesMax = 1_024 * 1_024;
/**
 * Maximum number of frames between routers and leaders that wait for a peer. Above this, the link
 * is closed.
 */
const coordinationLaneFramesMax = 16_384;
/**
 * Maximum size of these frames, in bytes. All open calls must fit, because they are resent after a
 * link breaks.
 */
const coordinationLaneBytesMax = 2 * openBytesMax;

/**
 * The topic of a frame. Frames are ordered only within a lane. The numbers are those on the wire.
 */
export const Lane = { raft: 1, heartbeat: 2, coordination: 3 } as const;
export type Lane = (typeof Lane)[keyof typeof Lane];

export const lanes: readonly Lane[] = [Lane.raft, Lane.heartbeat, Lane.coordination];

/** The number on the wire of a stream that carries a snapshot. */
export const snapshotLane = 4;

/** The limits of a lane's queue to one peer. */
export interface LaneRule {
  /** Maximum number of waiting frames. */
  readonly framesMax: number;
  /**
   * Maximum size of the frames that wait or are being written, in bytes. A single frame is always
   * accepted.
   */
  readonly bytesMax: number;
  /** What happens to a frame beyond these limits. */
  readonly overflow: 'drop-newest' | 'drop-oldest' | 'break';
}

/** The rules of all lanes. DESIGN.md explains them. */
export type LaneRules = { readonly [lane in Lane]: LaneRule };

/** The default rules. Tests can lower the limits. */
export const laneRules: LaneRules = {
  [Lane.raft]: {
    framesMax: raftLaneFramesMax,
    bytesMax: raftLaneBytesMax,
    overflow: 'drop-newest',
  },
  [Lane.heartbeat]: {
    framesMax: heartbeatLaneFramesMax,
    bytesMax: heartbeatLaneBytesMax,
    overflow: 'drop-oldest',
  },
  [Lane.coordination]: {
    framesMax: coordinationLaneFramesMax,
    bytesMax: coordinationLaneBytesMax,
    overflow: 'break',
  },
};
