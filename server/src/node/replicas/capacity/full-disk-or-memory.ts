import type { GroupId } from '../../../base/ids.ts';
import { tupleOverheadBytes } from '../../../base/limits.ts';
import { mapGroup } from '../../../core/cluster/placement-table.ts';
import type { PartitionState } from '../../../core/partition/partition-state.ts';
import { isCaughtUp } from '../../../core/raft/caught-up.ts';
import { type Configuration, votersOf } from '../../../core/raft/configuration.ts';
import { entriesBytes, type Message } from '../../../core/raft/message.ts';
import type { RaftStatus } from '../../../core/raft/raft-node.ts';
import type { Full } from '../../../schema/gen/coordination.ts';
import type { Peers } from '../ports/peers.ts';

/**
 * If fewer log segments are free, followers on a full disk store no old entries, even if their
 * group has no quorum without them. Otherwise the log could not record the snapshot that frees the
 * disk.
 */
const lastLogSegments = 0.5;
/** How often a full node tries to hand over its remaining leaderships, in ms. */
const roomHandOverMs = 20;
/**
 * If replicas with room may lead or return, callers retry their writes for this long, in ms. This
 * covers a restart, or a node that was too busy to answer.
 */
const shortageMsMax = 10_000;
/**
 * Number of log segments that a full node keeps free for snapshot marks, votes and the cluster map.
 * If fewer are free, its followers store no more entries. More than one, because appends that were
 * already sent still arrive.
 */
const fullLogSegments = 1.5;
/**
 * If fewer than `lastLogSegments` are free, a follower that its group needs can still catch up, if
 * the missing entries need at most this share of the remaining log. All 256 partitions can do so
 * and still record their snapshots.
 */
const smallGapShare = 1 / 64;
/**
 * A full follower ignores entries for this long to see whether the others commit them without it,
 * in ms. A few heartbeats.
 */
const ignoreMs = 1_000;
/** How often a full follower checks again whether it can ignore entries, in ms. */
const ignoreAgainMs = 30_000;
/** If fewer log segments are free on a full disk, they are kept for takes and snapshot marks. */
const takesLogSegments = 0.75;
/** How often histories are halved while they keep the disk full, in ms. Snapshots free it in between. */
const halveHistoriesMs = 5_000;
/** A history can keep this share of a log segment. Removing less would hardly free the disk. */
const historyShareMin = 1 / 16;

/** A time in which at least one group rejects writes. */
interface Shortage {
  /** Memory of the tuples and steps at its start, and now, in bytes. */
  readonly startBytes: number;
  bytes: number;
  doneBytesMax: number;
  halveAtMs: number;
}

/** A Raft group with a replica on this node. */
interface LocalGroup {
  readonly id: GroupId;
  readonly replica: {
    readonly id: number;
    readonly configuration: Configuration;
    status(): RaftStatus;
  };
  /** Whether this replica leads and accepts new work. */
  readonly takesWork: boolean;
  handOver(to: number, nowMs: number): void;
}

interface FullNodeOptions {
  /** What is full on this node now. Undefined if nothing is. */
  readonly fullNow: () => Full | undefined;
  /** Called each time the node begins to reject writes. */
  readonly onFull?: (full: Full) => void;
  /** How many bytes the log can store without more disk space. */
  readonly logRoomBytes: () => number;
  /** Size of a log segment in bytes. */
  readonly segmentBytes: number;
  /** The groups with a replica on this node. */
  readonly groups: () => readonly LocalGroup[];
  /** The states of the partitions among them. */
  readonly states: () => readonly PartitionState[];
  readonly peers: Peers | undefined;
  /** Gets warnings for the log. */
  readonly onWarning: (message: string) => void;
}

/**
 * Decides what a node does when its disk or memory is full: reject writes but accept takes, hand
 * over leaderships, shorten histories, or ignore entries. A full node hands its leaderships over to
 * nodes with room. If most replicas of a group are full, its leader rejects writes, so that the
 * remaining space is available for takes and workers.
 */
export class FullNode {
  readonly #options: FullNodeOptions;
  #full: Full | undefined;
  #shortage: Shortage | undefined;
  #nextPollMs = 0;
  /** For each group that must reject writes: since when. */
  readonly #shortSinceMs = new Map<GroupId, number>();
  /**
   * Size of the entries that followers received in this turn, in bytes. They are not in the log
   * yet.
   */
  #storedBytes = 0;
  /** For each group whose entries are ignored: since when they are uncommitted. */
  readonly #uncommittedSinceMs = new Map<GroupId, number>();

  constructor(options: FullNodeOptions) {
    this.#options = options;
  }

  /** What is full on this node, as of the last turn. Undefined if it accepts writes. */
  get full(): Full | undefined {
    return this.#full;
  }

  /** See `LeaderPorts`. The disk lacks the entries in flight, so workers can exceed its reserve by those. */
  get usedReserveBytes(): number {
    const { logRoomBytes, segmentBytes } = this.#options;
    if (this.#full === 'disk' && logRoomBytes() < takesLogSegments * segmentBytes)
      return Number.POSITIVE_INFINITY;
    const { startBytes = 0, bytes = 0 } = this.#shortage ?? {};
    return bytes - startBytes;
  }

  /** The size limit of histories in partitions that reject writes because of the disk, in bytes. */
  get doneBytesMax(): number {
    return this.#shortage?.doneBytesMax ?? Number.POSITIVE_INFINITY;
  }

  /** Updates the state. Called at the start of each turn, before new work. */
  poll(nowMs: number): void {
    const { fullNow, onFull, peers, onWarning } = this.#options;
    const full = fullNow();
    this.#storedBytes = 0;
    if (full !== this.#full) {
      if (full === undefined) onWarning(`the ${this.#full} has room again: accepting writes`);
      else onWarning(`the ${full} is full: rejecting writes, accepting takes`);
      this.#full = full;
      this.#nextPollMs = nowMs;
      peers?.roomChanged(full);
      if (full !== undefined) onFull?.(full);
    }
    this.#measure(nowMs);
    if (peers === undefined || nowMs < this.#nextPollMs) return;
    this.#nextPollMs = nowMs + roomHandOverMs;
    for (const group of this.#options.groups()) {
      if (full !== undefined) handOver(group, peers, nowMs);
      if (this.fullFor(group) === undefined) this.#shortSinceMs.delete(group.id);
      else if (!this.#shortSinceMs.has(group.id)) this.#shortSinceMs.set(group.id, nowMs);
    }
  }

  /** Begins, updates or ends the shortage. */
  #measure(nowMs: number): void {
    const { peers, groups, states } = this.#options;
    const isAnyFull = this.#full !== undefined || peers?.hasFull() === true;
    const causes = isAnyFull ? groups().flatMap((group) => this.fullFor(group) ?? []) : undefined;
    if (causes === undefined || causes.length === 0) {
      this.#shortage = undefined;
      return;
    }
    let bytes = 0;
    for (const { tuples, jobs, waits } of states())
      bytes +=
        tuples.slabs.liveBytes + tuples.count * tupleOverheadBytes + jobs.bytes + waits.bytes;
    const halveAtMs = nowMs + halveHistoriesMs;
    const doneBytesMax = Number.POSITIVE_INFINITY;
    this.#shortage ??= { startBytes: bytes, bytes, doneBytesMax, halveAtMs };
    this.#shortage.bytes = bytes;
    if (!causes.includes('disk')) this.#shortage.halveAtMs = halveAtMs;
    if (nowMs < this.#shortage.halveAtMs) return;
    this.#shortage.halveAtMs = halveAtMs;
    this.#halveHistories(this.#shortage);
  }

  /**
   * Semantics 13.3: a take moves its tuple into the history, so takes alone cannot free the disk. While
   * the tuples are larger than the histories, they are the cause, and the histories stay.
   */
  #halveHistories(shortage: Shortage): void {
    const { states, segmentBytes, onWarning } = this.#options;
    let excess = 0;
    let largest = 0;
    for (const { tuples, finished } of states()) {
      excess -= tuples.slabs.liveBytes + tuples.spilledBytes;
      for (const { bytes } of finished.spaces.values()) {
        excess += bytes;
        largest = Math.max(largest, bytes);
      }
    }
    const half = Math.floor(largest / 2);
    if (excess <= 0 || half < historyShareMin * segmentBytes) return;
    shortage.doneBytesMax = Math.min(shortage.doneBytesMax, half);
    onWarning(
      'histories keep the disk full: removing their oldest jobs in partitions that reject writes; enlarge the disk, or lower --max-done-bytes',
    );
  }

  /**
   * What is full, so that a group led by this node rejects writes: this node, or too many other
   * voters. Undefined if the group accepts writes.
   */
  fullFor(group: LocalGroup): Full | undefined {
    if (this.#full !== undefined || this.#options.peers?.hasFull() !== true) return this.#full;
    for (const half of this.#roomsOf(group)) {
      const full = half.find((room) => room === 'disk' || room === 'memory');
      if (full !== undefined && !isMajority(half, (room) => room === 'here' || room === 'room'))
        return full;
    }
    return undefined;
  }

  /**
   * Whether a group that rejects writes may accept them soon: the voters that are not known to be
   * full are a majority. They may be unreachable, or not ready to lead. After `shortageMsMax`,
   * callers must learn what is full.
   */
  mayGetRoom(group: LocalGroup, nowMs: number): boolean {
    const sinceMs = this.#shortSinceMs.get(group.id) ?? nowMs;
    if (this.#options.peers === undefined || nowMs - sinceMs >= shortageMsMax) return false;
    const isFull = (room: VoterRoom): boolean =>
      room === 'here' ? this.#full !== undefined : room !== 'room' && room !== 'away';
    return this.#roomsOf(group).every((half) => 2 * half.filter(isFull).length < half.length);
  }

  /** Whether this node is full and another voter of the group has room. */
  letsOthersLead({ id, replica }: LocalGroup): boolean {
    const { peers } = this.#options;
    if (peers === undefined || this.#full === undefined) return false;
    const others = votersOf(replica.configuration).filter((voter) => voter !== replica.id);
    return others.some((voter) => peers.roomAt(id, voter) === 'room');
  }

  /**
   * Whether a follower on this node ignores entries from its leader, because the disk is full. The
   * leader resends them later, or sends a snapshot, which is small after tuples were taken.
   */
  ignores(group: LocalGroup, message: Message, nowMs: number): boolean {
    const { entries, commit } = message;
    const [first] = entries;
    if (first === undefined || this.#full !== 'disk') return false;
    // Always store the map. It is small, and it says when replicas move away from this node.
    if (group.id === mapGroup) return false;
    const { logRoomBytes, segmentBytes } = this.#options;
    const bytes = entriesBytes(entries);
    const segmentsLeft = (logRoomBytes() - this.#storedBytes - bytes) / segmentBytes;
    const isCommitted = commit >= first.index;
    // The log is almost full. Ignore entries that are already committed: the follower can get a
    // snapshot instead, and needs the remaining log to install it. Store new entries if the group
    // needs them, because they may be takes, which free the disk.
    if (isCommitted && segmentsLeft < lastLogSegments && !this.#closesSmallGap(message))
      return true;
    if (segmentsLeft < fullLogSegments && this.#canWait(group, isCommitted, nowMs)) return true;
    this.#storedBytes += bytes;
    return false;
  }

  /**
   * Whether the message contains all committed entries that the follower lacks, and they need only
   * little of the remaining log. An idle group writes no snapshot that the follower could get
   * instead.
   */
  #closesSmallGap({ entries, commit }: Message): boolean {
    const missing = entries.filter(({ index }) => index <= commit);
    const roomBytes = this.#options.logRoomBytes() - this.#storedBytes;
    return missing.at(-1)?.index === commit && entriesBytes(missing) <= smallGapShare * roomBytes;
  }

  /** Whether the other replicas have committed the entries, or can commit them without this one. */
  #canWait(group: LocalGroup, isCommitted: boolean, nowMs: number): boolean {
    const { id } = group;
    const canWait = this.#isMajorityElsewhere(group, isCommitted);
    if (isCommitted || !canWait) {
      this.#uncommittedSinceMs.delete(id);
      return canWait;
    }
    // Replicas with room may still be unable to store entries, because they are catching up or
    // their disks hang. If entries stay uncommitted, store them from time to time.
    const sinceMs = this.#uncommittedSinceMs.get(id) ?? nowMs;
    this.#uncommittedSinceMs.set(id, sinceMs);
    return (nowMs - sinceMs) % ignoreAgainMs < ignoreMs;
  }

  /**
   * Whether the other reachable voters are a majority. They must also have room, unless `mayBeFull`
   * is set.
   */
  #isMajorityElsewhere(group: LocalGroup, mayBeFull: boolean): boolean {
    const isAble = (room: VoterRoom): boolean =>
      room === 'room' || (mayBeFull && room !== 'here' && room !== 'away');
    const halves = this.#roomsOf(group);
    return halves.length > 0 && halves.every((half) => isMajority(half, isAble));
  }

  /** What is known about each voter. In a joint configuration, both halves need a majority. */
  #roomsOf({ id, replica }: LocalGroup): readonly (readonly VoterRoom[])[] {
    const { voters, outgoing } = replica.configuration;
    const roomOf = (voter: number): VoterRoom =>
      voter === replica.id ? 'here' : (this.#options.peers?.roomAt(id, voter) ?? 'away');
    return [voters, outgoing].filter(({ length }) => length > 0).map((half) => half.map(roomOf));
  }
}

/** Whether a voter has room. `here`: it is on this node. */
type VoterRoom = ReturnType<Peers['roomAt']> | 'here';

function isMajority(half: readonly VoterRoom[], isAble: (room: VoterRoom) => boolean): boolean {
  return 2 * half.filter(isAble).length > half.length;
}

/**
 * Hands the leadership of a group over to a voter that has caught up and has room. Different groups
 * choose different voters.
 */
function handOver(group: LocalGroup, peers: Peers, nowMs: number): void {
  const { id, replica } = group;
  if (!group.takesWork) return;
  const able = votersOf(replica.configuration).filter(
    (voter) => voter !== replica.id && peers.mayLead(id, voter),
  );
  if (able.length === 0) return;
  const status = replica.status();
  const ready = able.filter((voter) => isCaughtUp(status, voter));
  const target = ready[id % Math.max(1, ready.length)];
  if (target !== undefined) group.handOver(target, nowMs);
}
