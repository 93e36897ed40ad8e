import { Fifo } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { Cancel, Clock } from '../../../base/environment.ts';
import { raftTickMs, tickMs, turnSliceMs } from '../../../base/limits.ts';
import { noReplica } from '../../../core/raft/message.ts';
import { Role } from '../../../core/raft/state.ts';
import type { Storage } from '../../storage/storage.ts';
import type { FullNode } from '../capacity/full-disk-or-memory.ts';
import type { Quotas } from '../capacity/space-quotas.ts';
import type { HostOptions } from '../ports/host-options.ts';
import type { AnyGroup, Groups } from '../raft-groups/groups.ts';
import type { PartitionGroup } from '../raft-groups/partition-group.ts';
import type { Payloads } from '../raft-groups/payloads.ts';
import type { TurnBatch } from '../raft-groups/replica.ts';
import { type GroupTask, inTurn, Slice } from '../raft-groups/turn-slice.ts';
import type { Rewinder } from '../recovery/rewinder.ts';
import type { Repairer } from '../repair/repairer.ts';
import type { SnapshotInstaller } from '../snapshots/snapshot-installer.ts';
import type { Snapshotter } from '../snapshots/snapshotter.ts';
import type { Eraser } from '../spill/erase-deleted-data.ts';
import type { Spiller } from '../spill/spiller.ts';
import type { AttachedRouters } from './attached-routers.ts';
import { CommitNotifier } from './commit-notifier.ts';
import { FastFailovers } from './fast-failover.ts';
import type { MemoryCompactor } from './memory-compactor.ts';

/**
 * Maximum size of the pending proposals of all partitions, in bytes. Above this, partitions that
 * use more than their share read no more messages.
 */
const inFlightBytesTotalMax = 128 * 1_024 * 1_024;
/**
 * How many messages or entries of a group are processed before the next group's turn, so that no
 * group starves.
 */
const groupShareMax = 64;
/**
 * While entries remain after each turn, the slice for applying them doubles, up to this many ms. Otherwise an
 * overloaded node would accept entries faster than it applies them, and its lag would grow without a limit.
 */
const applySliceMsMax = 16 * turnSliceMs;
/**
 * After this many answers and log entries, the next tick is brought forward. A fixed short interval would cost a quiet
 * node more than its calls do.
 */
const tickWorkMax = 64;
/**
 * Maximum interval of ticks without load, in ms. If a lease, delay or claim ends earlier, the tick is
 * moved forward (semantics 4.27).
 */
const idleTickMs = 100;
/**
 * Tick interval while all groups are quiescent, in ms. Quiescent replicas get only these ticks, so their heartbeats
 * slow down and their election timeouts are ten times as long. If a node fails, the broken links wake them.
 */
const restTickMs = 1_000;
/**
 * If the disk has completed nothing for this many Raft ticks during a write, it counts as hung, and
 * the node hands over its leaderships. Followers wait as long for a silent leader. A slow disk is
 * much faster than this.
 */
const diskHungTicks = 10;
/** How often the node saves new commit indexes that no caller waits for, in ms. */
const commitWriteMs = 1_000;
/**
 * Number of ticks between a leader's heartbeats. Four can be lost before an election. Heartbeats
 * are most of the work of an idle node.
 */
const groupHeartbeatTicks = 2;
assert(idleTickMs >= tickMs, 'an idle node must tick less often');

/** The parts of the host that a turn uses. */
interface LoopParts {
  readonly storage: Storage;
  readonly payloads: Payloads;
  readonly routers: AttachedRouters;
  readonly groups: Groups;
  readonly room: FullNode;
  readonly quotas: Quotas;
  readonly snapshotter: Snapshotter;
  readonly installer: SnapshotInstaller;
  readonly eraser: Eraser;
  readonly spiller: Spiller;
  readonly repairer: Repairer;
  readonly rewinder: Rewinder;
  readonly compactor: MemoryCompactor;
}

/** Counters of the loop, for metrics. */
export interface TurnStats {
  turns: number;
  /** Duration of the longest turn, in ms. */
  longestTurnMs: number;
  /** Number of batches written to the log. */
  batches: number;
  entries: number;
  bytes: number;
  /** Number of answers to routers. */
  answers: number;
}

/** Applies committed entries. */
const applier: GroupTask<AnyGroup> = {
  wants: (group) => group.hasCommitted,
  work: (group, slice) => group.applyCommitted(slice, groupShareMax),
};

/**
 * Runs the turns of a node, in which groups handle messages, write to the log and apply entries,
 * and hands its leaderships over if the disk hangs. DESIGN.md describes their steps.
 */
export class TurnLoop {
  readonly stats: TurnStats = {
    turns: 0,
    longestTurnMs: 0,
    batches: 0,
    entries: 0,
    bytes: 0,
    answers: 0,
  };
  readonly #clock: Clock;
  readonly #options: HostOptions;
  readonly #parts: LoopParts;
  readonly #slice: Slice;
  readonly #failovers: FastFailovers;
  readonly #commits: CommitNotifier;
  /** When each pending batch was given to the log, the oldest first. */
  readonly #writingSinceMs = new Fifo<number>();
  /** Passes messages to leaders. */
  readonly #drainer: GroupTask<AnyGroup> = {
    wants: (group) => this.#mayDrain(group),
    work: (group, slice) => group.drain(slice, groupShareMax),
  };
  /** Length of a Raft tick, in ms. */
  readonly #heartbeatMs: () => number;
  #raftTickAtMs: number;
  #restTickAtMs: number;
  #commitWriteAtMs: number;
  /**
   * Indexes in `#active` of the group whose inbox is read first in the next turn, and of the groups
   * that apply entries and are flushed first.
   */
  #firstToDrain = 0;
  #firstToApply = 0;
  #firstToFlush = 0;
  /**
   * The groups with open work. A turn looks only at these, so its cost does not grow with the number
   * of partitions. Each tick looks at all groups and renews this list.
   */
  #active: AnyGroup[] = [];
  #applySliceMs = turnSliceMs;
  /** How long this turn has flushed groups, in ms. */
  #flushedMs = 0;
  #scheduled = false;
  #running = false;
  #stopped = false;
  /** Number of answers and entries at the last tick. */
  #doneAtTick = 0;
  #raftTicks = 0;
  /** When the last long pause of the process ended. */
  #resumedMs = 0;
  #isDiskSilent = false;
  #isDiskHung = false;
  #cancelTick: Cancel | undefined;
  /** When the next tick is due. 0 while a tick runs. */
  #tickAtMs = 0;
  #drained: (() => void) | undefined;

  constructor(options: HostOptions, parts: LoopParts) {
    const { clock, random, heartbeatMs = () => raftTickMs } = options;
    this.#options = options;
    this.#parts = parts;
    this.#clock = clock;
    this.#heartbeatMs = heartbeatMs;
    this.#slice = new Slice(clock);
    this.#failovers = new FastFailovers(random, (group) => parts.room.letsOthersLead(group));
    this.#commits = new CommitNotifier(clock, (group) => this.wake(group));
    this.#raftTickAtMs = this.#slice.nowMs + heartbeatMs();
    this.#restTickAtMs = this.#slice.nowMs + restTickMs;
    this.#commitWriteAtMs = this.#slice.nowMs + commitWriteMs;
  }

  /** Whether the disk has stopped answering, so that other nodes should lead. */
  get isDiskHung(): boolean {
    return this.#isDiskHung;
  }

  /** Monotonic time at the start of the current piece of work. */
  get nowMs(): number {
    return this.#running ? this.#slice.nowMs : this.#clock.monotonicMs();
  }

  get #groups(): readonly AnyGroup[] {
    return this.#parts.groups.all;
  }

  get #partitions(): readonly PartitionGroup[] {
    return this.#parts.groups.partitions;
  }

  /** Schedules a turn. `group` has got work. Cheap, so it can be called often. */
  wake(group?: AnyGroup): void {
    if (group?.isActive === false && !group.isRemoved) {
      group.isActive = true;
      this.#active.push(group);
    }
    if (this.#scheduled || this.#stopped) return;
    this.#scheduled = true;
    this.#clock.soon(() => this.#turn());
  }

  /** Schedules a turn for all groups. Call it when a group was added or removed. */
  wakeAll(): void {
    this.#active = [...this.#groups];
    for (const group of this.#active) group.isActive = true;
    this.wake();
  }

  /**
   * Starts an election soon, because the connection to the leader's node broke. Does nothing if that
   * replica is not the leader.
   */
  leaderLost(group: AnyGroup, leader: number): void {
    if (group.replica.leaderLost(leader)) this.#electSoon(group, leader);
  }

  /** See `FastFailovers.skipCandidate`. */
  skipCandidate(group: AnyGroup): void {
    this.#failovers.skipCandidate(group);
  }

  /** Starts an election soon in each group without a leader, because other nodes can vote now. */
  electLeaders(): void {
    for (const group of this.#groups) {
      const { lead, role } = group.replica;
      // A candidate has the pre-votes of a majority, and waits for their votes.
      if (lead === noReplica && role !== Role.candidate) this.#electSoon(group, noReplica);
    }
  }

  #electSoon(group: AnyGroup, lost: number): void {
    const { nowMs } = this;
    this.#failovers.begin(group, lost, nowMs);
    this.#tickIn(0, nowMs);
  }

  /** Number of answers and entries since the start. */
  get #done(): number {
    return this.stats.answers + this.stats.entries;
  }

  startTicks(): void {
    this.#armTick(this.#clock.monotonicMs());
  }

  /**
   * Resolves when all accepted work is applied and answered. Leaders start no new work. Ticks
   * continue, so that a leader without a quorum notices this and stops waiting.
   */
  async drain(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#drained = resolve;
      this.wakeAll();
    });
  }

  /**
   * Saves the remaining commit indexes, so that the next start can apply more entries without the
   * other nodes.
   */
  writeCommits(): void {
    const batch: TurnBatch = { writes: [], pending: [] };
    for (const group of this.#groups) group.replica.writeCommit(batch);
    if (batch.writes.length > 0) this.#give(batch);
  }

  /** Stops the loop. No turn, tick or answer follows. */
  stop(): void {
    this.#stopped = true;
    this.#cancelTick?.();
    this.#cancelTick = undefined;
    this.#commits.stop();
  }

  #turn(): void {
    this.#scheduled = false;
    if (this.#stopped) return;
    this.#running = true;
    this.stats.turns += 1;
    const startMs = this.#clock.monotonicMs();
    this.#flushedMs = 0;
    this.#settleRoles(this.#active, startMs);
    if (this.#drained === undefined) this.#parts.room.poll(startMs);
    this.#drain();
    this.#flush();
    this.#append();
    this.#apply();
    this.#flush();
    this.#append();
    this.#running = false;
    this.stats.answers += this.#parts.routers.deliver();
    this.#wakeObservers();
    const nowMs = this.#clock.monotonicMs();
    for (const group of this.#active) {
      this.#tickIn(group.dueInMs(nowMs), nowMs);
      if (!group.rests) this.#tickIn(idleTickMs, nowMs);
    }
    if (this.#done - this.#doneAtTick >= tickWorkMax) this.#tickIn(0, nowMs);
    // A few large entries can fill the disk before the next tick.
    if (this.#drained === undefined) {
      this.#parts.rewinder.tick(nowMs);
      this.#parts.repairer.tick(nowMs);
      this.#parts.eraser.tick(nowMs);
      this.#parts.spiller.tick(nowMs, this.stats.bytes);
      this.#parts.snapshotter.tick(nowMs, this.stats.bytes);
    }
    const tookMs = nowMs - startMs;
    if (tookMs > this.stats.longestTurnMs) this.stats.longestTurnMs = tookMs;
    if (this.#hasWork()) this.wake();
    else if (this.#drained !== undefined && this.#isDrained()) this.#drained();
  }

  #drain(): void {
    this.#slice.begin(turnSliceMs);
    for (const group of this.#active) group.keepSessions(this.#slice.nowMs);
    this.#firstToDrain = inTurn(this.#active, this.#firstToDrain, this.#slice, this.#drainer);
  }

  #apply(): void {
    this.#slice.begin(this.#applySliceMs);
    this.#firstToApply = inTurn(this.#active, this.#firstToApply, this.#slice, applier);
    const isBehind = this.#active.some(applier.wants);
    this.#applySliceMs = isBehind ? Math.min(applySliceMsMax, 2 * this.#applySliceMs) : turnSliceMs;
  }

  /**
   * Flushes each group once. When the slice is over, the others wait for the next turn: each of
   * them may have a search that takes long. Both flushes of a turn share a slice.
   */
  #flush(): void {
    const slice = this.#slice;
    const { length } = this.#active;
    const first = this.#firstToFlush;
    slice.begin(turnSliceMs - this.#flushedMs);
    const startMs = slice.nowMs;
    for (let count = 0; count < length; count += 1) {
      const at = (first + count) % length;
      const group = this.#active[at] as AnyGroup;
      if (!group.touched) continue;
      this.#firstToFlush = at;
      if (slice.over()) break;
      const { nowMs } = slice;
      group.flush(nowMs);
      slice.charge(group, nowMs);
    }
    this.#flushedMs += this.#clock.monotonicMs() - startMs;
  }

  /** Starts and ends leaderships after the messages since the last turn. */
  #settleRoles(groups: readonly AnyGroup[], nowMs: number): void {
    for (const group of groups) {
      group.settleRole(nowMs);
      group.resumeHandOver(nowMs);
    }
  }

  /** Collects each replica's Ready, sends its messages, and appends all writes to the log as one batch. */
  #append(): void {
    const batch: TurnBatch = { writes: [], pending: [] };
    for (const group of this.#active) if (!group.replica.isAlone) this.#commits.poll(group);
    for (const group of this.#wantsAppend() ? this.#active : []) {
      const { replica } = group;
      if (!replica.hasWork) continue;
      replica.collect(batch);
      group.settleRole(this.#slice.nowMs);
      if (replica.installation !== undefined) this.#parts.installer.install(group);
    }
    // The messages of this turn leave while the log writes.
    this.#options.peers?.flush();
    if (batch.writes.length === 0) return;
    this.#give(batch);
    // Use the buffer again only if the batch contained every proposal. Proposals from outside a
    // turn may still wait for the next batch.
    this.#parts.payloads.copied();
  }

  /**
   * While the disk syncs, a new entry could only wait in the log. So it stays open for the calls that arrive meanwhile,
   * unless another write is waiting: the next sync would then begin without it. It also stays open for the calls that
   * have arrived with its own, but did not fit into this slice.
   */
  #wantsAppend(): boolean {
    const isSyncing = this.#writingSinceMs.size === 1;
    for (const group of this.#active) {
      if (!group.replica.hasWork) continue;
      const canWait = isSyncing || (group.isFillingEntry && this.#mayDrain(group));
      if (!canWait || !group.replica.onlyHasOpenEntry) return true;
    }
    return false;
  }

  #give({ writes, pending }: TurnBatch): void {
    this.#writingSinceMs.push(this.#clock.monotonicMs());
    this.stats.batches += 1;
    for (const { entries = [] } of writes) {
      this.stats.entries += entries.length;
      for (const { payload } of entries) this.stats.bytes += payload.length;
    }
    this.#parts.storage.log.append(writes, () => {
      if (this.#stopped) return;
      this.#writingSinceMs.shift();
      for (const { replica, write } of pending) replica.written(write);
      // Skip the turn if it would have no work: a leader usually still waits for a follower.
      // `wake` needs no group, because groups with a pending write stay active.
      if (this.#hasWork() || this.#drained !== undefined) this.wake();
    });
  }

  #wakeObservers(): void {
    for (const group of this.#active) {
      if (!group.moved) continue;
      group.moved = false;
      for (const observer of group.observers) observer();
    }
  }

  /** Whether there is work for another turn, even without a new message. */
  #hasWork(): boolean {
    if (this.#parts.routers.wantsDelivery || this.#wantsAppend()) return true;
    for (const group of this.#active)
      if (group.touched || group.hasCommitted || this.#mayDrain(group)) return true;
    return false;
  }

  #isDrained(): boolean {
    for (const group of this.#groups) if (group.inFlightEntries > 0) return false;
    for (const group of this.#partitions) if (group.waitingCount > 0) return false;
    return true;
  }

  /**
   * Whether a group reads messages from its inbox. Even if groups with slow followers use up the
   * bytes that can be in flight, each partition keeps an equal share.
   */
  #mayDrain(group: AnyGroup): boolean {
    if (!group.wantsDrain) return false;
    if (group.inFlightBytes < inFlightBytesTotalMax / this.#partitions.length) return true;
    let bytes = 0;
    for (const each of this.#groups) bytes += each.inFlightBytes;
    return bytes < inFlightBytesTotalMax;
  }

  /**
   * Schedules the next tick: soon while an offer is open, otherwise when Raft's time advances or a
   * group has a deadline.
   */
  #armTick(nowMs: number): void {
    this.#doneAtTick = this.#done;
    this.#tickAtMs = Number.POSITIVE_INFINITY;
    // While the disk hangs, Raft's time stands still.
    let inMs = this.#isDiskHung ? idleTickMs : Math.min(idleTickMs, this.#raftTickAtMs - nowMs);
    if (this.#rests()) inMs = this.#restTickAtMs - nowMs;
    if (this.#failovers.size > 0) inMs = 0;
    for (const group of this.#active) if (group.hasOffers) inMs = 0;
    for (const group of this.#groups) inMs = Math.min(inMs, group.dueInMs(nowMs));
    this.#tickIn(inMs, nowMs);
  }

  /** Whether nothing needs a tick soon. */
  #rests(): boolean {
    if (this.#writingSinceMs.size > 0 || !this.#parts.compactor.isDone) return false;
    for (const group of this.#groups) if (!group.rests) return false;
    return true;
  }

  /** Moves the next tick forward if it is later than this. It comes after `tickMs` or later. */
  #tickIn(delayMs: number, nowMs: number): void {
    if (nowMs + delayMs >= this.#tickAtMs) return;
    // Timers can be early by a fraction of a millisecond.
    const waitMs = Math.max(tickMs, Math.ceil(delayMs) + 1);
    if (nowMs + waitMs >= this.#tickAtMs) return;
    this.#tickAtMs = nowMs + waitMs;
    this.#cancelTick?.();
    this.#cancelTick = this.#clock.after(waitMs, () => this.#tick());
  }

  #tick(): void {
    if (this.#stopped) return;
    const nowMs = this.#clock.monotonicMs();
    this.#checkDisk(nowMs, nowMs - this.#tickAtMs);
    this.#tickAtMs = 0;
    if (this.#isDiskHung) for (const group of this.#groups) group.giveUpLeadership(nowMs);
    else {
      this.#tickReplicas(nowMs);
      this.#failovers.tick(nowMs);
    }
    for (const { replica } of this.#partitions) replica.sendDeferred();
    // This tick, or messages since the last turn, may have ended a leadership.
    this.#settleRoles(this.#groups, nowMs);
    if (this.#drained === undefined) {
      for (const group of this.#partitions) group.tick(nowMs);
      this.#parts.quotas.tick(nowMs);
      this.#parts.compactor.tick();
    }
    this.#active = [];
    for (const group of this.#groups) {
      group.isActive = group.hasOpenWork;
      if (group.isActive) this.#active.push(group);
    }
    if (!this.#scheduled) {
      this.#scheduled = true;
      this.#turn();
    }
    this.#armTick(nowMs);
  }

  /**
   * Detects a disk that hangs. The Raft time of this node's replicas then stops. They start no
   * elections, because they could not save their own votes. Leaders send no heartbeats, so their
   * followers elect another leader.
   *
   * A busy disk still completes writes and does not count as hung. Two checks in a row are needed:
   * after a pause of the process, the answers of the disk are still unread. After a long pause, the
   * disk gets its time again, because the process could not begin the next step of the write.
   */
  #checkDisk(nowMs: number, lateMs: number): void {
    const hungMs = diskHungTicks * this.#heartbeatMs();
    if (lateMs >= hungMs / 2 && !this.#isDiskHung) this.#resumedMs = nowMs;
    const sinceMs = this.#writingSinceMs.first();
    const isSilent =
      sinceMs !== undefined &&
      nowMs - Math.max(sinceMs, this.#parts.storage.log.lastDurableMs, this.#resumedMs) >= hungMs;
    const isHung = isSilent && this.#isDiskSilent;
    this.#isDiskSilent = isSilent;
    if (isHung === this.#isDiskHung) return;
    this.#isDiskHung = isHung;
    const { peers, onWarning } = this.#options;
    const others = peers === undefined ? '' : '; other nodes take over leadership until it answers';
    onWarning?.(isHung ? `the disk does not answer${others}` : 'the disk answers again');
  }

  /**
   * Advances the Raft time of all replicas. After a pause of the process, missed ticks are skipped:
   * the messages that arrived in the meantime are still unread.
   */
  #tickReplicas(nowMs: number): void {
    if (nowMs >= this.#raftTickAtMs) {
      this.#raftTickAtMs = nowMs + this.#heartbeatMs();
      this.#raftTicks += 1;
      const isRestTick = nowMs >= this.#restTickAtMs;
      if (isRestTick) this.#restTickAtMs = nowMs + restTickMs;
      // All groups send their heartbeats in the same tick, so that they can share messages.
      const beats = isRestTick || this.#raftTicks % groupHeartbeatTicks === 0;
      for (const { replica } of this.#groups) if (isRestTick || !replica.rests) replica.tick(beats);
    }
    if (nowMs >= this.#commitWriteAtMs) {
      this.#commitWriteAtMs = nowMs + commitWriteMs;
      this.writeCommits();
    }
  }
}
