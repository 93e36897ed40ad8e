import type { CallMemory } from '../../base/call-memory.ts';
import type { Cancel, Clock } from '../../base/environment.ts';
import type { FileAddress } from '../../base/file-address.ts';
import type { GroupId, LogIndex, PartitionId, SpaceId, Term, TimestampMs } from '../../base/ids.ts';
import { reportDelayMsMax, tupleOverheadBytes } from '../../base/limits.ts';
import type { PartitionState } from '../../core/partition/partition-state.ts';
import { isSmall } from '../../core/partition/splits/close-child.ts';
import type { Leader, LeaderStats } from '../../core/partition-leader/leader.ts';
import { isCaughtUp } from '../../core/raft/caught-up.ts';
import type { Change } from '../../core/raft/configuration-change.ts';
import type { ProposeOutcome } from '../../core/raft/membership.ts';
import { type Message, MessageKind } from '../../core/raft/message.ts';
import type {
  Copy,
  CopyKey,
  Full,
  GroupStatus,
  PlanSplit,
  ReplicaSize,
  SpaceUse,
} from '../../schema/gen/coordination.ts';
import type { CloseCommand, Command, SplitCommand } from '../../schema/gen/log.ts';
import type { Split } from '../../schema/gen/map.ts';
import { snapshotsKept } from '../storage/snapshots.ts';
import { logSegmentBytes } from '../storage/write-ahead-log.ts';
import type { ClusterSnapshotParts } from './cluster-snapshot-parts.ts';
import type { GroupStarter } from './group-starter.ts';
import { createHostParts, type HostParts } from './host-parts.ts';
import type { LocalReplicas } from './local-replicas.ts';
import type { HostOptions } from './ports/host-options.ts';
import type { Peers } from './ports/peers.ts';
import type { IndexAnswer } from './raft-groups/group.ts';
import type { GroupsLoad } from './raft-groups/groups.ts';
import type { MapPort } from './raft-groups/map-port.ts';
import type { Replica } from './raft-groups/replica.ts';
import { type OpenedData, openData } from './recovery/recover-replicas.ts';
import { checkData, checkOptions } from './recovery/start-checks.ts';
import { copyOf } from './repair/file-records.ts';
import { wholeChunks } from './snapshots/snapshot-records.ts';
import type { SnapshotSender } from './snapshots/snapshot-sender.ts';
import type { Dispatcher } from './turn-loop/dispatcher.ts';
import type { TurnStats } from './turn-loop/turn-loop.ts';

/**
 * Disk space that is reserved for the first snapshot of a partition, in bytes. Twice as much as the
 * entries before it.
 */
const snapshotReserveBytesMin = 8 * 1_024 * 1_024;
/**
 * Maximum size of the writes that wait for a node's disk, in bytes. Above this, its followers
 * ignore appends, and the leaders resend them. This is as much as 32 leaders can have in flight to
 * the node, and a second of work for a slow disk.
 */
const followerPendingBytesMax = 64 * 1_024 * 1_024;

/** Counters and current load of a host, for metrics. */
interface HostStats extends TurnStats, GroupsLoad {
  readonly snapshots: number;
  readonly disk: 'ok' | 'reserve';
}

/**
 * Runs all groups of a node on one log. Routers send messages and get answers in batches. DESIGN.md
 * describes a turn. Use a host only after `open` has resolved and before `close`.
 */
export class PartitionHost {
  /** The cluster map (group 0). */
  readonly map: MapPort;
  /** How routers and the leaders on other nodes reach the leaders on this one. */
  readonly dispatcher: Pick<Dispatcher, 'attach' | 'send' | 'ready' | 'receiveLeader' | 'resendTo'>;
  readonly replicas: Pick<LocalReplicas, 'create' | 'remove'>;
  readonly starter: Pick<GroupStarter, 'isNew' | 'wasRestored' | 'hasPartitions'>;
  readonly #unlock: Cancel;
  readonly #parts: HostParts;
  readonly #onEvent: HostOptions['onEvent'];

  private constructor(options: HostOptions, data: OpenedData, unlock: Cancel) {
    this.#parts = createHostParts(options, data);
    this.map = this.#parts.map;
    this.dispatcher = this.#parts.dispatcher;
    this.replicas = this.#parts.replicas;
    this.starter = this.#parts.starter;
    this.#onEvent = options.onEvent;
    this.#unlock = unlock;
  }

  /**
   * Recovers the data folder, or creates a cluster if the folder is empty, and starts all groups.
   * Resolves when they serve. If it fails, it releases everything and rejects with StartError,
   * LogDamaged, SnapshotDamaged or DiskError.
   */
  static async open(options: HostOptions): Promise<PartitionHost> {
    checkOptions(options);
    const unlock = await options.disk.lock();
    try {
      return await PartitionHost.#openLocked(options, unlock);
    } catch (error) {
      unlock();
      throw error;
    }
  }

  static async #openLocked(options: HostOptions, unlock: Cancel): Promise<PartitionHost> {
    let host: PartitionHost | undefined;
    let early: Error | undefined;
    const { storage, recovered } = await openData(options.disk, options.clock, {
      ...options,
      segmentBytes: options.segmentBytes ?? logSegmentBytes,
      reserveBytesMin: options.reserveBytesMin ?? snapshotReserveBytesMin,
      onFatal: (error) => {
        if (host === undefined) early = error;
        else host.#parts.life.fail(error);
      },
      onSlowSync: (tookMs) => options.onEvent?.({ kind: 'slow-sync', tookMs }),
    });
    try {
      checkData(options, recovered);
      host = new PartitionHost(options, { storage, recovered }, unlock);
      if (early !== undefined) throw early;
      await host.#parts.starter.run();
      host.#parts.scrubber.start();
      return host;
    } catch (error) {
      if (host !== undefined) host.#parts.life.abandon();
      await storage.close();
      throw error;
    }
  }

  /**
   * Erases deleted data and writes snapshots, if that is due. A node that runs only for moments would never finish them
   * in the background, and its log would grow forever.
   */
  async catchUp(): Promise<void> {
    const { eraser, spiller, snapshotter, storage, life, loop } = this.#parts;
    eraser.catchUp(loop.nowMs);
    while (life.isServing && storage.reserveState() === 'ok')
      if (!(await spiller.step()) && !(await snapshotter.step())) return;
  }

  /** Connects a host that was opened without `peers` to other nodes. */
  connect(peers: Peers): void {
    this.#parts.connect(peers);
  }

  /** Handles a Raft message from another replica of a group. */
  receiveRaft(group: GroupId, message: Message): void {
    const known = this.#parts.groups.find(group);
    if (known?.replica.id !== message.to || !this.#parts.life.runs) return;
    if (message.kind === MessageKind.voteAnswer && !message.reject) {
      known.votedFor(message.from, message.term, message.wallMs);
    }
    if (message.kind === MessageKind.heartbeatAnswer) {
      known.onHeartbeatAnswer(message);
      this.#parts.snapshotSender.onHeartbeatAnswer(known, message);
    }
    const isCandidate = message.kind === MessageKind.preVote;
    if (isCandidate && !known.replica.log.isUpToDate(message.index, message.logTerm))
      this.#parts.loop.skipCandidate(known);
    if (message.entries.length > 0 && this.#isDiskBehind) return;
    const { nowMs } = this.#parts.loop;
    const isIgnored = known.ignores(message, nowMs, (error) =>
      this.#onEvent?.({ kind: 'unreadable', group, message: error.message }),
    );
    if (isIgnored || this.#parts.room.ignores(known, message, nowMs)) {
      known.replica.wake();
      return;
    }
    known.replica.step(message);
    this.#parts.loop.wake(known);
  }

  /**
   * Whether to ignore entries from leaders, because the disk cannot keep up. The leaders will
   * resend them.
   */
  get #isDiskBehind(): boolean {
    return this.#parts.storage.log.pendingBytes() >= followerPendingBytesMax;
  }

  /** Handles the loss of a node: groups that it led start an election at once. */
  nodeLost(livesThere: (group: GroupId, replica: number) => boolean): void {
    if (!this.#parts.life.runs) return;
    this.#wakeGroups();
    for (const group of this.#parts.groups.all) {
      const { lead } = group.replica;
      if (livesThere(group.id, lead)) this.#parts.loop.leaderLost(group, lead);
    }
  }

  /** Handles a new connection to a node: groups without a leader start an election soon. */
  nodeFound(): void {
    if (!this.#parts.life.runs) return;
    this.#wakeGroups();
    this.#parts.loop.electLeaders();
  }

  /** Messages may be lost, so the groups must not rest until all their replicas agree again. */
  #wakeGroups(): void {
    for (const { replica } of this.#parts.groups.all) replica.wake();
    this.#parts.loop.wakeAll();
  }

  /**
   * Handles a message with a snapshot of a group, and keeps the chunks. Resolves when it needs no more of
   * them. Rejects if the leader must send the snapshot again.
   */
  async receiveSnapshot(
    group: GroupId,
    message: Message,
    chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): Promise<void> {
    const known = this.#parts.groups.find(group);
    if (known?.replica.id !== message.to || !this.#parts.life.runs) return;
    await this.#parts.installer.receive(known, message, chunks);
  }

  /** The memory that calls hold on this node. */
  get callMemory(): CallMemory {
    return this.#parts.callMemory;
  }

  /** Handles the report of a partition on another node about the quotas of spaces. */
  receiveQuotaUse(partition: PartitionId, spaces: readonly SpaceUse[]): void {
    this.#parts.quotas.heard(partition, spaces);
  }

  /**
   * Passes an index of the group's log that covers everything acknowledged before this call. The
   * leadership is confirmed first. Passes undefined if this node does not lead the group. Do not
   * call it after `close`. For `space`, see `Group.readIndex`.
   */
  readIndex(group: GroupId, answer: IndexAnswer, space?: SpaceId): void {
    const known = this.#parts.life.isServing ? this.#parts.groups.find(group) : undefined;
    if (known === undefined) answer(undefined);
    else known.readIndex(answer, space);
    this.#parts.loop.wake(known);
  }

  /**
   * Calls `run` when the partitions that this node leads show each answered commit, or else after `reportDelayMsMax`
   * (protocol T14). That can be now.
   */
  afterCommits(clock: Clock, run: () => void): void {
    const open = new Set(
      this.#parts.groups.partitions.filter(
        ({ leader, state }) => leader && state.intents.count > 0,
      ),
    );
    if (open.size === 0) {
      run();
      return;
    }
    const cancelLate = clock.after(reportDelayMsMax, () => {
      open.clear();
      run();
    });
    for (const group of open) {
      const ended = (): void => {
        if (!open.delete(group) || open.size > 0) return;
        cancelLate();
        clock.soon(run);
      };
      group.leader?.afterCommits(undefined, ended, ended);
    }
  }

  /**
   * Reads the whole state of a group that this node leads, including everything acknowledged before
   * this call. Yields the chunks of a snapshot; each is valid until the next one is requested.
   *
   * Throws SnapshotDamaged or FileDamaged if a file is damaged. The host then repairs it, so the
   * caller can retry.
   *
   * With `snapshot`, reads a partition from this snapshot of the cluster instead.
   *
   * Other results: `not-led` if this node does not lead the group any more, `no-room` if the disk
   * has no space for a snapshot, `ending` if the host is closing, `ended` if this node does not have
   * the snapshot of the cluster.
   */
  async stateOf(
    group: GroupId,
    snapshot = 0,
  ): Promise<
    AsyncGenerator<Uint8Array, void, undefined> | 'not-led' | 'no-room' | 'ending' | 'ended'
  > {
    if (snapshot > 0) return this.clusterSnapshots.chunksOf(snapshot, group as PartitionId);
    const index = await new Promise<LogIndex | undefined>((answer) =>
      this.readIndex(group, answer),
    );
    const known = this.#parts.groups.find(group);
    if (index === undefined || known === undefined) return 'not-led';
    const file = await this.#parts.snapshotter.next(known);
    if (file !== undefined) {
      const chunks = wholeChunks(file, this.#parts.storage.files);
      await file.close();
      return chunks;
    }
    if (!this.#parts.life.isServing) return 'ending';
    return known.isRemoved ? 'not-led' : 'no-room';
  }

  /** Snapshots of the whole cluster. */
  get clusterSnapshots(): ClusterSnapshotParts {
    return this.#parts.clusterSnapshots;
  }

  /**
   * Proposes a change of a group's replicas. Returns undefined if the group has no replica on this
   * node.
   */
  proposeChange(group: GroupId, change: Change): ProposeOutcome | undefined {
    const known = this.#parts.groups.find(group);
    const outcome = known?.replica.proposeChange(change);
    this.#parts.loop.wake(known);
    return outcome;
  }

  /**
   * Whether this node leads the group and a majority has saved and applied the current
   * configuration.
   */
  isConfigurationSettled(group: GroupId): boolean {
    const known = this.#parts.life.isServing ? this.#parts.groups.find(group) : undefined;
    const isSettled = known?.isConfigurationSettled() ?? false;
    this.#parts.loop.wake(known);
    return isSettled;
  }

  /**
   * Writes a snapshot if a new replica would load it much sooner than the last one with the entries after it.
   * Otherwise returns undefined. Also resolves if the snapshot fails.
   */
  renewSnapshot(group: GroupId): Promise<void> | undefined {
    const { groups, snapshotter } = this.#parts;
    const known = groups.find(group);
    if (known === undefined || !snapshotter.hasLongTail(known)) return undefined;
    return snapshotter
      .next(known)
      .then((file) => file?.close())
      .catch(() => undefined);
  }

  /** The followers that must not be promoted yet: they are tainted, or have many entries to apply. Only a leader knows them. */
  laggingReplicas(group: GroupId): ReadonlySet<number> {
    return this.#parts.groups.find(group)?.lagging ?? new Set();
  }

  /** Whether this node leads the group and the other replica could take over without a pause. */
  isCaughtUp(group: GroupId, replica: number): boolean {
    const known = this.#parts.groups.find(group);
    if (known?.replica.leads !== true || known.isDamagedAt(replica)) return false;
    return !known.lagging.has(replica) && isCaughtUp(known.replica.status(), replica);
  }

  /**
   * Hands the leadership of a group over to another replica. Does nothing if this node does not
   * lead it.
   */
  handOver(group: GroupId, target: number): void {
    const known = this.#parts.groups.find(group);
    known?.handOver(target, this.#parts.loop.nowMs);
    this.#parts.loop.wake(known);
  }

  /** Whether this node will create its replica of a child itself, because its replica of the parent has not split yet. */
  awaitsSplit({ parent, index }: Split): boolean {
    const group = this.#parts.groups.partition(parent);
    return group !== undefined && group.appliedIndex < index;
  }

  /** The size and the work of a partition. Undefined unless this node serves it. */
  loadOf(group: GroupId): Pick<GroupStatus, 'bytes' | 'busyMs' | 'isSmall'> | undefined {
    const led = this.#parts.groups.partition(group as PartitionId);
    if (led?.leader === undefined) return undefined;
    const { state, busyMs } = led;
    return {
      bytes: state.dataBytes,
      busyMs: Math.floor(busyMs),
      isSmall: isSmall(state) || undefined,
    };
  }

  /** Estimates what each replica of a partition needs on this node. */
  replicaSizes(): ReplicaSize[] {
    return this.partitions().map(({ state: { partition, stateBytes, tuples, finished } }) => {
      const memoryBytes = stateBytes + tuples.count * tupleOverheadBytes;
      let diskBytes = snapshotsKept * stateBytes + tuples.spilledBytes;
      for (const history of finished.spaces.values()) diskBytes += history.bytes;
      return { partition, memoryBytes: Math.ceil(memoryBytes), diskBytes: Math.ceil(diskBytes) };
    });
  }

  /** See `SnapshotSender.progressOf`. */
  copyProgress(group: GroupId, replica: number): ReturnType<SnapshotSender['progressOf']> {
    return this.#parts.snapshotSender.progressOf(group, replica);
  }

  /** See `Leader.planSplit`. Undefined if this node does not lead the partition. */
  planSplit(request: PlanSplit): ReturnType<Leader['planSplit']> | undefined {
    return this.#parts.groups.partition(request.partition)?.leader?.planSplit(request);
  }

  /** See `PartitionGroup.split`. */
  changeLayout(partition: PartitionId, command: SplitCommand | CloseCommand): void {
    const { life, groups, loop } = this.#parts;
    const group = life.isServing ? groups.partition(partition) : undefined;
    group?.changeLayout(command, loop.nowMs);
    loop.wake(group);
  }

  /** M8: whether this node leads a closed partition that nothing needs any more. */
  isObsolete(partition: PartitionId, mergedAtMs: TimestampMs): boolean {
    return this.#parts.groups.partition(partition)?.leader?.isObsolete(mergedAtMs) === true;
  }

  /**
   * How often a snapshot from the leader has replaced the state of this partition's replica since
   * the start.
   */
  installedCount(partition: PartitionId): number {
    return this.#parts.groups.present(partition).installedCount;
  }

  /** This node's replica of a group, for reading only. */
  replicaOf(group: GroupId): Replica | undefined {
    return this.#parts.groups.find(group)?.replica;
  }

  /**
   * Returns the last applied index of a group, and the number of proposals that were pending when a
   * leadership ended.
   */
  countersOf(group: GroupId): { readonly applied: number; readonly lost: number } {
    const { appliedIndex: applied = 0, lostCount: lost = 0 } = this.#parts.groups.find(group) ?? {};
    return { applied, lost };
  }

  /** The partitions with a replica on this node. `clockMs`: their clocks, if this node leads them. */
  partitions(): readonly {
    readonly partition: PartitionId;
    readonly clockMs: TimestampMs | undefined;
    readonly state: PartitionState;
    readonly leader: Pick<Leader, 'queuesOf' | 'conflictsOf'> | undefined;
  }[] {
    const { nowMs } = this.#parts.loop;
    return this.#parts.groups.partitions.map((group) => ({
      partition: group.partition,
      clockMs: group.epoch === undefined ? undefined : group.timestampMs(nowMs),
      state: group.state,
      leader: group.leader,
    }));
  }

  /** In how many ms the next lease, delay or claim ends in the partitions that this node leads, or Infinity. */
  dueInMs(nowMs: number): number {
    return Math.min(...this.#parts.groups.partitions.map((group) => group.dueInMs(nowMs)));
  }

  /** The clocks of the partitions that this node leads, at a monotonic time. */
  clocks(
    nowMs: number,
  ): readonly { readonly partition: PartitionId; readonly clockMs: TimestampMs }[] {
    return this.#parts.groups.partitions
      .filter((group) => group.epoch !== undefined)
      .map((group) => ({ partition: group.partition, clockMs: group.timestampMs(nowMs) }));
  }

  /** Moves the clock of a partition that this node leads. Its timers keep their remaining time. */
  setClock(partition: PartitionId, byMs: number): void {
    const { groups, life, loop } = this.#parts;
    const group = groups.partitions.find((each) => each.partition === partition);
    if (life.isServing) group?.setClock(byMs, loop.nowMs);
    loop.wake(group);
  }

  /** See `FileStore.load`. */
  loadRecords(addresses: readonly FileAddress[]): Promise<readonly (Uint8Array | string)[]> {
    return this.#parts.storage.files.load(addresses);
  }

  /** This replica's copies, for the repair of another one. Undefined if the node has no replica. */
  copiesOf(partition: PartitionId, keys: readonly CopyKey[]): readonly Copy[] | undefined {
    const group = this.#parts.groups.partition(partition);
    if (group === undefined) return undefined;
    const copies = keys.map((key) => copyOf(group.state, this.#parts.storage.files, key));
    // Another leader can give the same version to other contents, so only their checksum can prove them.
    return group.isAhead ? copies.map((copy) => ({ ...copy, version: 0 })) : copies;
  }

  /** See `PartitionGroup.logCommand`. */
  logCommand(partition: PartitionId, command: Command, done: (isDone: boolean) => void): void {
    const { life, groups, loop } = this.#parts;
    const group = life.isServing ? groups.partition(partition) : undefined;
    if (group === undefined) done(false);
    else group.logCommand(command, loop.nowMs, done);
    loop.wake(group);
  }

  /** See `PartitionGroup.skipFailedEntry`. */
  skipFailedEntry(partition: PartitionId): string | undefined {
    const { life, groups, loop } = this.#parts;
    const group = life.isServing ? groups.partition(partition) : undefined;
    loop.wake(group);
    return group?.skipFailedEntry();
  }

  /** How many bytes of events each partition keeps for `notify`. */
  get eventBytesMax(): number {
    return this.#parts.eventBytesMax();
  }

  /** Size of the files with large tuples, in bytes. */
  get fileBytes(): number {
    let bytes = 0;
    for (const file of this.#parts.storage.files.all.values()) bytes += file.bytes;
    return bytes;
  }

  /** See `WriteAheadLog.durableFrame`. */
  get logFrame(): number {
    return this.#parts.storage.log.durableFrame;
  }

  /**
   * The highest level of the data on this node's disk, and of what it writes. A version that supports
   * it can read the folder.
   */
  get dataLevel(): number {
    const { all } = this.#parts.groups;
    const levels = all.flatMap(({ dataLevel, pendingLevel }) => [dataLevel, pendingLevel]);
    return Math.max(this.map.cluster.level, this.#parts.snapshotter.dataLevel, ...levels);
  }

  /** Whether the disk has stopped answering. */
  get isDiskHung(): boolean {
    return this.#parts.loop.isDiskHung;
  }

  /** What is full on this node, so that it rejects writes. Undefined if it accepts them. */
  get full(): Full | undefined {
    return this.#parts.room.full;
  }

  /** The epoch in which this node leads a partition. Undefined if it does not. */
  epochOf(partition: PartitionId): Term | undefined {
    return this.#parts.groups.partition(partition)?.epoch;
  }

  hasReplica(partition: PartitionId): boolean {
    return this.#parts.groups.partition(partition) !== undefined;
  }

  /** The revision up to which clients may see this node's replica of a partition (protocol L3). */
  durableRevision(partition: PartitionId): LogIndex {
    return this.#parts.groups.present(partition).durableRevision;
  }

  /** See `Group.whenDurable`. */
  whenDurable(partition: PartitionId, done: (isDurable: boolean) => void): void {
    this.#parts.groups.present(partition).whenDurable(done);
  }

  /**
   * Returns the state of a partition. Read it only between turns, and never change it. It can be ahead of
   * `durableRevision`.
   */
  stateOfPartition(partition: PartitionId): PartitionState {
    return this.#parts.groups.present(partition).state;
  }

  /** Calls `run` after more entries of a partition were applied and are durable, at most once per turn. */
  onApplied(partition: PartitionId, run: () => void): Cancel {
    const { observers } = this.#parts.groups.present(partition);
    // Wrap the function, so that the same one can be registered twice.
    const observer = (): void => run();
    observers.add(observer);
    return () => void observers.delete(observer);
  }

  /** Whether `onApplied` functions are registered for this node's replica of a partition. */
  isObserved(partition: PartitionId): boolean {
    return (this.#parts.groups.partition(partition)?.observers.size ?? 0) > 0;
  }

  /** Returns a copy of the current counters. */
  stats(): HostStats {
    return {
      ...this.#parts.loop.stats,
      snapshots: this.#parts.snapshotter.count,
      ...this.#parts.groups.load(),
      disk: this.#parts.storage.reserveState(),
    };
  }

  /**
   * Counters of a partition's leader, such as waiters, offers and sessions. Undefined if this node
   * does not lead the partition.
   */
  leaderStats(partition: PartitionId): LeaderStats | undefined {
    return this.#parts.groups.present(partition).leader?.stats();
  }

  /**
   * Shuts the host down: rejects new work, finishes accepted work and closes the log. Waiting takes
   * would delay this forever, so their routers must end them first. Takes as long as the disk
   * needs, but resolves at once after a fatal error. Call it once.
   */
  async close(): Promise<void> {
    if (!this.#parts.life.isServing) return;
    const failed = this.#parts.life.beginClosing();
    await Promise.race([this.#settleDown(), failed]);
    if (!this.#parts.life.runs) return;
    this.#parts.life.closed();
    await this.#parts.storage.close();
    this.#unlock();
  }

  /** Ends the host at once, for use if `close` takes too long. The log stays on disk as it is. */
  abandon(): void {
    this.#parts.life.abandon();
  }

  /** Ends the host at once, and calls `onFatal`. */
  fail(error: Error): void {
    this.#parts.life.fail(error);
  }

  async #settleDown(): Promise<void> {
    this.#parts.clusterSnapshots.endAll();
    await this.#parts.starter.restored;
    await this.#parts.loop.drain();
    await this.#parts.splitter.stop();
    await this.#parts.scrubber.stop();
    await this.#parts.spiller.stop();
    await this.#parts.snapshotter.stop();
    await this.#parts.installer.stop();
    await this.#parts.rewinder.stop();
    await this.#parts.replicas.idle();
    this.#parts.loop.writeCommits();
  }
}
