import { DecodeError, Fifo, type Writer } from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';
import { FormatError } from '../../../base/format-error.ts';
import {
  counterOfRevision,
  type GroupId,
  type LogIndex,
  type SpaceId,
  type Term,
  type TimestampMs,
} from '../../../base/ids.ts';
import { logPayloadBytesMax, outageMsMax } from '../../../base/limits.ts';
import { votersOf } from '../../../core/raft/configuration.ts';
import { decodeChange } from '../../../core/raft/configuration-change-codec.ts';
import { bestSuccessor } from '../../../core/raft/membership.ts';
import {
  type Entry,
  EntryKind,
  type Message,
  MessageKind,
  noBytes,
} from '../../../core/raft/message.ts';
import { LevelTooLow, levels } from '../../../schema/levels.ts';
import type { Payloads } from './payloads.ts';
import type { Replica } from './replica.ts';
import { TimestampClock } from './timestamp-clock.ts';
import type { Slice } from './turn-slice.ts';

/**
 * How long a leader waits for entries in flight before it hands over its leadership, in ms. Several
 * writes on a busy disk.
 */
const handOverWaitMs = 200;
/**
 * How long a replica ignores a leader whose entries it cannot read, in ms. Long enough for the others
 * to elect another leader.
 */
const unreadableMs = 10_000;
/**
 * A follower with more unapplied commands must not get the leadership, because it would answer no calls until it
 * has applied them. A new replica often has many: it stores the log after its snapshot faster than it applies it.
 */
const unappliedCommandsMax = 1_000;

/**
 * A snapshot of a group's state at one index, read in chunks. The group continues to work while it
 * is read.
 */
export interface GroupCut {
  readonly index: LogIndex;
  /** Term of the entry at `index`. */
  readonly term: Term;
  /** `Group.stateBytes` at that index. */
  readonly stateBytes: number;
  /** Hash of the state at `index`. 0 if it was not computed, because that is expensive. */
  readonly stateHash: bigint;
  /** Numbers of the files that the state needs. Undefined: none. */
  readonly files?: readonly number[];
  /**
   * Returns the next chunk of about `bytesMax` bytes, or undefined after the last. The caller owns
   * the chunk.
   */
  next(bytesMax?: number): Uint8Array | undefined;
  /**
   * Whether the snapshot keeps so much old state in memory that it must be abandoned. Undefined:
   * never.
   */
  isHeldTooLong?(): boolean;
  /** Frees the memory that the snapshot uses. Call it once, after the last chunk or earlier. */
  end(): void;
}

/** The sizes and terms of a group's applied log that snapshots and the recovery need. */
export interface GroupPast {
  /** Bytes of payloads applied since the newest snapshot. */
  readonly tailBytes: number;
  /**
   * Bytes of payloads between the previous snapshot and the newest. 0 if there is no previous one.
   */
  readonly olderTailBytes: number;
  /** `Group.stateBytes` at the newest snapshot. 0 if there is none. */
  readonly snapshotBytes: number;
  /** Term of the last applied entry. 0 if there is none. */
  readonly appliedTerm: Term | 0;
  /** See `Group.dataLevel`. */
  readonly dataLevel: number;
}

/** The `GroupPast` of a group without entries. */
export const noPast: GroupPast = {
  tailBytes: 0,
  olderTailBytes: 0,
  snapshotBytes: 0,
  appliedTerm: 0,
  dataLevel: 0,
};

/**
 * Receives the outcome of a proposal and its log index. Declared as a method so that groups with
 * different outcomes have a common type.
 */
export type SettleOf<Outcome> = { settle(outcome: Outcome, index: LogIndex): void }['settle'];

/** A decoded command of an entry. */
export interface GroupEntry<Command, Outcome = unknown> {
  /** The level of the cluster when it was written. */
  readonly level: number;
  readonly timestampMs: TimestampMs;
  readonly command: Command;
  /** Set for proposals of this leadership. Receives the outcome of the entry at `index`. */
  readonly settle?: SettleOf<Outcome> | undefined;
}

/** What all groups of a host share. */
export interface GroupSurroundings {
  /** Buffer in which the entries of all groups are encoded. */
  readonly payloads: Payloads;
  /** Wall clock time in Unix milliseconds. */
  wallMs(): number;
  /** See `HostOptions`. */
  readonly countsLongOutage?: (() => boolean) | undefined;
  readonly onLongOutage?: ((outageMs: number) => void) | undefined;
  /** The cluster map, of which only the level of the cluster is read. */
  readonly map: { readonly level: number };
}

/** An entry of this leader that is not durable yet. */
export interface Proposal<Outcome = unknown> {
  readonly index: LogIndex;
  readonly settle: SettleOf<Outcome> | undefined;
}

/** Receives the index of an entry, and in a partition the revision of its last command. */
export type IndexAnswer = (index: LogIndex | undefined, revision?: LogIndex) => void;

/** Thrown for a command that does not fit into the log. */
export class EntryTooLarge extends Error {
  override readonly name = 'EntryTooLarge';
  readonly bytes: number;

  constructor(bytes: number, bytesMax: number) {
    super(`the log entry has ${bytes} bytes, limit ${bytesMax}`);
    this.bytes = bytes;
  }
}

/** Messages that only the leader of a term sends. */
const ofLeader: ReadonlySet<MessageKind> = new Set([
  MessageKind.append,
  MessageKind.heartbeat,
  MessageKind.snapshot,
  MessageKind.timeoutNow,
]);

/** State that exists only while this replica leads. */
interface Leadership {
  readonly term: Term;
  readonly timestamps: TimestampClock;
  /**
   * Index of this term's `lead` entry. The leader sends no answers before it has applied this entry
   * (L1).
   */
  leadIndex: LogIndex;
  /** Index of the last entry that must be applied before the leader takes more work, or 0. */
  barrierIndex: number;
}

/**
 * One Raft group: begins and ends leaderships, decides when a new leader answers calls, proposes
 * commands, and applies committed entries. The turn loop reads the `wants…` flags of each group in
 * each turn, so they must be cheap.
 */
export abstract class Group<Command, Outcome = unknown> {
  readonly id: GroupId;
  readonly replica: Replica;
  /** Whether the turn loop looks at this group in each turn. Only the loop changes this. */
  isActive = false;
  /** Whether anything happened since the last `flush`. */
  touched = false;
  /**
   * Whether the replica was removed. The loop no longer uses the group. Callbacks that arrive late
   * must check this.
   */
  isRemoved = false;
  /** Whether entries were applied since observers were last notified. */
  moved = false;
  /** Buffer in which the entries are encoded. */
  payloads: Payloads;
  /** Bytes of payloads applied since the newest snapshot. A new snapshot reduces it. */
  tailBytes: number;
  /** Bytes of payloads between the previous snapshot and the newest. */
  olderTailBytes: number;
  /** `stateBytes` at the newest snapshot. */
  snapshotBytes: number;
  /**
   * The highest level of the newest snapshot and the entries after it. Older versions can read the
   * data folder if they support this level.
   */
  dataLevel: number;
  /** Whether a repair has brought copies that the newest snapshot may lack. */
  hasUnsavedCopies = false;
  /** Size of the files that the newest snapshot needs, but the state does not, in bytes. */
  unusedFileBytes = 0;
  /** Size of the files that only the previous snapshot needs, in bytes. */
  olderFileBytes = 0;
  /** The index and the revision that each follower has applied, by replica, as far as it has told this one. */
  readonly appliedThere: Map<number, { readonly index: number; readonly revision: number }> =
    new Map();
  /** The followers that were tainted, or had more than `unappliedCommandsMax`, at their last answer to a heartbeat. */
  readonly lagging: Set<number> = new Set();
  /** Whether a snapshot from the leader is about to replace a tainted state. */
  isReplacing = false;
  /** Number of proposals that were still pending when a leadership ended. */
  lostCount = 0;
  /** How often a snapshot has replaced the state. */
  installedCount = 0;
  /** Set while Raft appends a proposal. If it has thrown, its state is damaged, and the node must exit. */
  protected isAppending = false;
  readonly #around: GroupSurroundings;
  #appliedTerm: Term | 0;
  #leadership: Leadership | undefined;
  // The last term in which this replica led. It must not lead twice in a term.
  #ledTerm = 0;
  /** The group's clock before this replica last began to lead. 0 in a new group. */
  clockBeforeLeadMs = 0;
  // Invariant: sorted by index, and all above the index that Raft knows as applied.
  readonly #proposals = new Fifo<Proposal<Outcome>>();
  /** Size of the payloads of these proposals, in bytes. */
  inFlightBytes = 0;
  /** The wall clocks of the replicas that voted for this one in `#votesTerm`. */
  #votesTerm = 0;
  readonly #voterClocks = new Map<number, number>();
  /** The followers that have reported damage in their last answer to a heartbeat. */
  readonly #damagedThere = new Map<number, 'files' | 'state'>();
  /** The last applied timestamp, and when this replica applied it. */
  #lastTimestamp = { timestampMs: 0, sinceMs: 0 };
  /** How long turns have worked for it since its last leadership on this node began, in ms. */
  busyMs = 0;
  /** Callers of `readIndex` that are waiting. */
  readonly #indexRequests = new Set<IndexAnswer>();
  /** When this entry is committed, a majority has applied the configuration. */
  #settling:
    | { readonly configurationIndex: number; readonly term: number; readonly index: LogIndex }
    | undefined;
  /** The term whose leader has sent entries that this version cannot read, and when. */
  #unreadable = { term: 0, atMs: 0 };
  /** The replica that takes over the leadership when all proposals are applied, or at `untilMs`. */
  #handOver: { readonly target: number; readonly untilMs: number } | undefined;

  constructor(replica: Replica, past: GroupPast, around: GroupSurroundings) {
    this.id = replica.group;
    this.replica = replica;
    this.#around = around;
    this.payloads = around.payloads;
    this.tailBytes = past.tailBytes;
    this.snapshotBytes = past.snapshotBytes;
    this.olderTailBytes = past.olderTailBytes;
    this.#appliedTerm = past.appliedTerm;
    this.dataLevel = past.dataLevel;
  }

  /** The highest level of the entries that are not applied yet. 0 if there are none. */
  get pendingLevel(): number {
    return this.pendingEntries().reduce((max, { level }) => Math.max(max, level), 0);
  }

  /** The commands in the log that are not applied yet. */
  protected pendingEntries(): readonly GroupEntry<Command, Outcome>[] {
    const { log } = this.replica;
    const first = Math.max(log.firstIndex, this.appliedIndex + 1);
    return log
      .entriesFrom(first, Number.POSITIVE_INFINITY)
      .flatMap((entry) => this.#read(entry) ?? []);
  }

  /** Whether the state is wrong, see `PartitionState.isTainted`. The group then applies only changes of its members. */
  get isTainted(): boolean {
    return false;
  }

  /** Whether the state is tainted, or one of its files needs a repair. The group then serves no calls. */
  get isDamaged(): boolean {
    return false;
  }

  /** Whether a snapshot can be written now. */
  get canSnapshot(): boolean {
    // A snapshot stores the configuration, which a taint can have left ahead of the state.
    if (this.isTainted || this.replica.configurationIndex > this.appliedIndex) return false;
    return !this.isAhead || this.epoch !== undefined;
  }

  /** Whether the state has entries that may not be durable, because this replica has applied them as their leader. */
  get isAhead(): boolean {
    return this.appliedIndex > this.replica.log.applied;
  }

  /** Whether a later leader has replaced such entries. Only a snapshot can then make the state right. */
  get isOverwritten(): boolean {
    return this.isAhead && this.replica.log.term(this.appliedIndex) !== this.#appliedTerm;
  }

  /** The last durable entry that was applied correctly. */
  get soundIndex(): number {
    return Math.min(this.appliedIndex - (this.isTainted ? 1 : 0), this.replica.log.applied);
  }

  /** The revision of a partition up to which others may see its state. 0 for the map. */
  get durableRevision(): LogIndex {
    return 0 as LogIndex;
  }

  /** Calls `done` with whether the present state has become durable. False if this replica cannot tell, because it does not lead. */
  whenDurable(done: (isDurable: boolean) => void): void {
    done(!this.isAhead);
  }

  /** The last applied entry, except those that only log the clock of an idle group. */
  get changedIndex(): number {
    return this.appliedIndex;
  }

  /** A replica that has applied this entry, with this revision, has all tuples up to the returned revision. */
  revisionKnownAt(_index: number, _revision: number): number {
    return 0;
  }

  abstract get appliedIndex(): LogIndex;
  /** The level at which a snapshot would be written now. */
  abstract get stateLevel(): number;
  /** Approximate size of a snapshot of the current state, in bytes. */
  abstract get stateBytes(): number;
  /**
   * Approximate size of a snapshot after all tuples were taken, in bytes. Events and sessions
   * remain.
   */
  abstract get drainedBytes(): number;
  /** Starts a snapshot of the applied state, written at a level. Only one can run at a time. */
  abstract cut(level: number): GroupCut;
  /** Called at each tick, on leaders and followers. */
  abstract tick(nowMs: number): void;
  /** Encodes an entry. */
  protected abstract readonly writeEntry: (writer: Writer, entry: GroupEntry<Command>) => void;
  /** Decodes the commands of an entry. */
  protected abstract decode(payload: Uint8Array): readonly GroupEntry<Command, Outcome>[];
  /** Applies a committed command and passes the outcome to its `settle` function. `isJoined`: it is not the first of its entry. */
  protected abstract applyCommand(
    index: LogIndex,
    entry: GroupEntry<Command, Outcome>,
    nowMs: number,
    isJoined: boolean,
  ): void;
  /** Called after more entries have become durable, and the state has them. */
  protected advanced(): void {}
  /** Skips an entry that does not change the state machine. */
  protected abstract pass(index: LogIndex): void;
  /** The last timestamp that the state machine has applied. */
  protected abstract get stateTimestampMs(): TimestampMs;
  /** Called when the `lead` entry is applied. From now on, the leader sends answers. */
  protected abstract beginServing(): void;
  /**
   * Called when the leadership ends. Discards the leader's state, which must send no more answers.
   * `lost` contains its pending proposals. The next leader may still commit them.
   */
  protected abstract endLeading(term: Term, lost: Fifo<Proposal<Outcome>>): void;
  protected abstract readonly leadCommand: Command;
  /** Continues with a tainted state, because no replica has a better one. */
  protected acceptTaint(): void {}

  /** Maximum size of an encoded command, in bytes. Default: the limit of the log. */
  protected entryBytesMax?(command: Command): number;

  /** See `PartitionState.prepareFor`. */
  protected prepareFor?(command: Command): boolean;

  /** The time to which a command sets the clock, if any. Absent if the group never sets its clock. */
  protected clockSetBy?(command: Command): TimestampMs | undefined;

  /** The term in which this replica leads. Undefined if it does not lead. */
  get leadTerm(): Term | undefined {
    return this.#leadership?.term;
  }

  /** The epoch in which this replica serves calls. Undefined until its `lead` entry is applied. */
  get epoch(): Term | undefined {
    const leadership = this.#leadership;
    if (leadership === undefined || this.appliedIndex < leadership.leadIndex) return undefined;
    if (this.isDamaged) return undefined;
    return leadership.term;
  }

  /** When the last entry was applied, by the monotonic clock in ms. */
  get restsSinceMs(): number {
    return this.#lastTimestamp.sinceMs;
  }

  /** Whether the group accepts new work: it serves calls, and is not handing over its leadership or splitting. */
  get takesWork(): boolean {
    if (this.epoch === undefined || this.#handOver !== undefined) return false;
    return this.appliedIndex >= this.#leading().barrierIndex;
  }

  /** Term of the last applied entry. 0 if there is none. */
  get appliedTerm(): Term | 0 {
    return this.#appliedTerm;
  }

  /** Number of entries of this leader that are not durable yet. */
  get inFlightEntries(): number {
    return this.#proposals.size;
  }

  /** The timestamp for an entry that is proposed now. */
  timestampMs(nowMs: number): TimestampMs {
    return this.#leading().timestamps.timestampMs(nowMs);
  }

  /**
   * Appends a command to the log as an entry of its own, and returns its index. The entry is applied when it is durable.
   * Calls `settle` if that is in this leadership. Throws like `encode`, and then appends nothing.
   */
  propose(
    command: Command,
    nowMs: number,
    settle?: SettleOf<Outcome>,
    level: number = this.#around.map.level,
  ): LogIndex {
    const index = (this.replica.log.lastIndex + 1) as LogIndex;
    const { entry, payload } = this.#encode(command, nowMs, level, this.payloads);
    this.isAppending = true;
    assert(this.replica.propose(payload) === index, 'a leader must accept proposals');
    this.isAppending = false;
    this.replica.log.entry(index).read = [entry];
    this.#proposals.push({ index, settle });
    this.inFlightBytes += payload.length;
    return index;
  }

  /**
   * Appends a command that the caller must apply at once, to the open entry if `mayJoin` is set and that has room.
   * Throws like `encode`, and then appends nothing.
   */
  protected append(
    command: Command,
    nowMs: number,
    mayJoin: boolean,
  ): { readonly entry: GroupEntry<Command, Outcome>; readonly isJoined: boolean } {
    const { log, openEntry, term } = this.replica;
    const { entry, payload } = this.#encode(command, nowMs, this.#around.map.level, openEntry);
    // Only Raft's own entries can be in between, because the others are barriers.
    while (this.appliedIndex < log.lastIndex) this.pass((this.appliedIndex + 1) as LogIndex);
    this.isAppending = true;
    const { isJoined, bytes } = openEntry.add(payload, mayJoin, this.payloads);
    this.isAppending = false;
    if (!isJoined) this.#proposals.push({ index: log.lastIndex as LogIndex, settle: undefined });
    this.inFlightBytes += bytes;
    this.tailBytes += bytes;
    this.dataLevel = Math.max(this.dataLevel, entry.level);
    this.#appliedTerm = term;
    this.touched = true;
    return { entry, isJoined };
  }

  /**
   * Encodes a command, and returns it as the followers will read it. Throws EntryTooLarge, EncodeError or DecodeError
   * unless every replica can store and read it.
   */
  #encode(
    command: Command,
    nowMs: number,
    level: number,
    buffer: Pick<Payloads, 'encode'>,
  ): { readonly entry: GroupEntry<Command, Outcome>; readonly payload: Uint8Array } {
    const entry = { level, timestampMs: this.timestampMs(nowMs), command };
    let payload: Uint8Array;
    try {
      payload = buffer.encode(this.writeEntry, entry);
    } catch (error) {
      if (error instanceof LevelTooLow) return this.#encode(command, nowMs, error.needed, buffer);
      throw error;
    }
    const bytesMax = this.entryBytesMax?.(command) ?? logPayloadBytesMax;
    if (payload.length > bytesMax) throw new EntryTooLarge(payload.length, bytesMax);
    // The level may have left out fields, and the leader must apply the same as its followers.
    const isWhole = level >= levels.levelMax;
    // Only the decoder checks the limits of fields. The buffer is used again, so it must not refer to that.
    const [decoded = entry] = this.decode(isWhole ? payload : payload.slice());
    return { entry: isWhole ? entry : decoded, payload };
  }

  /** Later commands get the timestamps of a clock that was set by `byMs`. */
  protected moveClock(byMs: number): void {
    this.#leading().timestamps.move(byMs);
  }

  /** Proposes a command, and takes no work until it is applied. */
  protected proposeBarrier(command: Command, nowMs: number): void {
    this.#leading().barrierIndex = this.propose(command, nowMs);
  }

  /**
   * Passes an index that covers everything that any leader of the group has acknowledged before
   * this call (ReadIndex, Ongaro 2014 §6.4). Passes undefined if the group does not serve here or
   * may have a newer leader. With a space, it also covers the commits that other partitions have answered for it.
   */
  readIndex(answer: IndexAnswer, space?: SpaceId): void {
    if (this.epoch === undefined) {
      answer(undefined);
      return;
    }
    this.#indexRequests.add(answer);
    const settle = (index?: LogIndex, revision?: LogIndex): void => {
      if (this.#indexRequests.delete(answer)) answer(index, revision);
    };
    const confirm = (): void => {
      // This index is enough: leaders acknowledge only durable entries, and this one had applied all
      // entries of earlier leaders before it served.
      const [index, revision] = [this.replica.log.applied as LogIndex, this.durableRevision];
      this.replica.confirm(() => settle(index, revision));
    };
    if (space === undefined) confirm();
    else this.afterCommits(space, confirm, settle);
  }

  /** See `Leader.afterCommits`. Only partitions have transactions. */
  protected afterCommits(_space: SpaceId, run: () => void, _giveUp: () => void): void {
    run();
  }

  /** Stores what a follower has told with its answer to a heartbeat. */
  onHeartbeatAnswer({ from, soundIndex, soundRevision, isDamaged, taintedIndex }: Message): void {
    this.appliedThere.set(from, { index: soundIndex, revision: soundRevision });
    // The map has no revisions, but only one command in each entry.
    const unapplied = Math.max(
      this.soundIndex - soundIndex,
      counterOfRevision(this.durableRevision) - counterOfRevision(soundRevision as LogIndex),
    );
    const lags = taintedIndex > 0 || unapplied > unappliedCommandsMax;
    if (lags) this.lagging.add(from);
    else this.lagging.delete(from);
    if (isDamaged) this.#damagedThere.set(from, taintedIndex > 0 ? 'state' : 'files');
    else this.#damagedThere.delete(from);
  }

  /** Whether a follower cannot lead, because it has reported damage. */
  isDamagedAt(replica: number): boolean {
    return this.#damagedThere.has(replica);
  }

  /** Stores the wall clock that a replica sent with its vote. */
  votedFor(from: number, term: number, wallMs: number): void {
    if (term < this.#votesTerm) return;
    if (term > this.#votesTerm) this.#voterClocks.clear();
    this.#votesTerm = term;
    this.#voterClocks.set(from, wallMs);
  }

  /**
   * Whether a majority has saved and applied the current configuration. To find out, proposes an
   * empty entry, and returns false until it is committed and applied. True then also covers
   * everything that removed replicas can have seen.
   */
  isConfigurationSettled(): boolean {
    const { replica } = this;
    const { configurationIndex, isChangePending, term } = replica.status();
    if (!this.takesWork || isChangePending) return false;
    const settling = this.#settling;
    if (settling?.configurationIndex === configurationIndex && settling.term === term)
      return replica.log.applied >= settling.index;
    this.#settling = { configurationIndex, term, index: replica.propose(noBytes) as LogIndex };
    return false;
  }

  /**
   * Whether this replica ignores a message, because it comes from a leader whose entries it cannot
   * read. A newer version may have written them. If a majority cannot read them either, it elects
   * another leader. Otherwise this replica lags. After `unreadableMs`, it listens to the leader again,
   * which may have a snapshot that it can read. `onUnreadable` is called each time.
   */
  ignores(
    { kind, term, entries }: Message,
    nowMs: number,
    onUnreadable: (error: Error) => void,
  ): boolean {
    if (term === this.#unreadable.term && nowMs < this.#unreadable.atMs + unreadableMs)
      return ofLeader.has(kind);
    try {
      for (const entry of entries) this.#read(entry);
      return false;
    } catch (error) {
      if (!(error instanceof DecodeError || error instanceof FormatError)) throw error;
      this.#unreadable = { term, atMs: nowMs };
      onUnreadable(error);
      return true;
    }
  }

  /** Decodes an entry once, and returns its commands. Undefined for the entries of Raft itself. */
  #read(entry: Entry): readonly GroupEntry<Command, Outcome>[] | undefined {
    if (entry.kind === EntryKind.change) decodeChange(entry.payload);
    else if (entry.payload.length > 0) entry.read ??= this.decode(entry.payload);
    return entry.read as readonly GroupEntry<Command, Outcome>[] | undefined;
  }

  /**
   * Starts or ends the leader's state when the Raft role has changed. Call it after everything that
   * can change the role.
   */
  settleRole(nowMs: number): void {
    const { replica, stateTimestampMs } = this;
    if (stateTimestampMs !== this.#lastTimestamp.timestampMs)
      this.#lastTimestamp = { timestampMs: stateTimestampMs, sinceMs: nowMs };
    const { term } = replica;
    const leads = replica.leads && replica.admitsProposals;
    const { isDamaged } = this;
    if (this.#leadership !== undefined && (isDamaged || !leads || this.#leadership.term !== term)) {
      this.#endLeadership();
    }
    if (!leads || this.#leadership !== undefined) return;
    if (isDamaged) this.#findSoundLeader();
    // The hand-over failed, and this replica has already ended its leadership. It needs a new term
    // to lead again.
    else if (this.#ledTerm === term) replica.resign();
    else this.#beginLeadership(term, nowMs);
  }

  /** Call it when the damage is repaired. If no other replica has taken over, this one leads again. */
  repaired(): void {
    const { replica } = this;
    // Streams may wait for tuples that could not be read.
    this.moved = true;
    if (!replica.leads || !replica.admitsProposals || this.#ledTerm !== replica.term) return;
    replica.resign();
    replica.campaign();
  }

  /**
   * A damaged replica can still win an election, because the group may need its log. It then lets an
   * intact voter lead. If all voters are tainted, the one that has applied the most must continue: no
   * replica has answered a call with a later entry.
   */
  #findSoundLeader(): void {
    const { replica } = this;
    const best = this.bestVoter();
    if (best === undefined) return;
    if (best !== replica.id) replica.transferLeader(best);
    // An unapplied change of the configuration may add a voter with a better state.
    else if (replica.unappliedChange(replica.lastIndex) === undefined) this.acceptTaint();
  }

  /**
   * For a damaged Raft leader: a voter with a better state. This replica if it is tainted, and no other one has
   * applied more. Undefined if that is not known yet.
   */
  protected bestVoter(): number | undefined {
    const { replica } = this;
    const others = votersOf(replica.configuration).filter((id) => id !== replica.id);
    const answering = others.filter((id) => {
      const { round = 0, active, wasActive } = replica.tracker.find(id) ?? {};
      return round > 0 && (active || wasActive);
    });
    // A voter that lags may need a snapshot, which a damaged replica cannot send.
    const matchOf = (id: number): number => replica.tracker.find(id)?.match ?? 0;
    answering.sort((one, other) => matchOf(other) - matchOf(one));
    const isBetter = (id: number): boolean =>
      this.isTainted &&
      (this.#damagedThere.get(id) !== 'state' ||
        (this.appliedThere.get(id)?.index ?? 0) > this.soundIndex);
    const target = answering.find((id) => !this.isDamagedAt(id)) ?? answering.find(isBetter);
    const keepsState = this.isTainted && !this.isReplacing && !this.isOverwritten;
    const isBest = keepsState && answering.length === others.length;
    return target ?? (isBest ? replica.id : undefined);
  }

  /**
   * Hands the leadership over to another replica. The group accepts no new work. It hands over when
   * all its entries are durable, or after `handOverWaitMs`. Does nothing if the group does not serve
   * here.
   */
  handOver(target: number, nowMs: number): void {
    if (this.epoch === undefined || this.#handOver !== undefined) return;
    this.#handOver = { target, untilMs: nowMs + handOverWaitMs };
    this.resumeHandOver(nowMs);
  }

  /**
   * Transfers the leadership at once, because the disk hangs and no entry can become durable. The
   * voter with the most complete log takes over.
   */
  giveUpLeadership(nowMs: number): void {
    if (!this.replica.leads || !this.replica.admitsProposals) return;
    const target = bestSuccessor(this.replica)?.id;
    // A single replica has no successor.
    if (target === undefined) return;
    this.#handOver = undefined;
    this.touched = true;
    if (this.replica.transferLeader(target) !== 'begun') return;
    this.settleRole(nowMs);
  }

  /** Continues a hand-over. Called in every turn. */
  resumeHandOver(nowMs: number): void {
    const handOver = this.#handOver;
    if (handOver === undefined) return;
    if (this.#proposals.size > 0 && nowMs < handOver.untilMs) return;
    this.#handOver = undefined;
    this.touched = true;
    if (this.replica.transferLeader(handOver.target) === 'begun') this.settleRole(nowMs);
  }

  /**
   * Applies committed entries until there are none, the slice is over or `countMax` is reached. Only passes those that
   * this replica has applied as their leader.
   */
  applyCommitted(slice: Slice, countMax: number): void {
    const { replica } = this;
    const { log } = replica;
    // Without its changes of the members, such a replica could not campaign, and the group may need its log.
    if (this.isTainted || this.isOverwritten) replica.applyChanges();
    if (this.isTainted && !this.isOverwritten)
      replica.applied(Math.min(this.appliedIndex, log.appliable));
    for (let left = countMax; left > 0 && this.#canApply && !slice.over(); left -= 1)
      if (!this.#apply(log.entry(log.applied + 1), slice.nowMs)) break;
    replica.applied(log.applied);
    this.advanced();
    // Raft may now leave a joint configuration. If that removes this leader, it can propose no more.
    this.settleRole(slice.nowMs);
  }

  /** Whether there are entries to apply. */
  get hasCommitted(): boolean {
    return this.isTainted || this.isOverwritten ? this.replica.hasUncheckedEntries : this.#canApply;
  }

  get #canApply(): boolean {
    const { appliable, applied } = this.replica.log;
    return appliable > applied && !this.isTainted && !this.isOverwritten && !this.isDividing;
  }

  /** Whether its open entry is small, and the last messages from its inbox have added to it. */
  get isFillingEntry(): boolean {
    return false;
  }

  /** Whether the state is being divided by a split, so that the next entry must wait. */
  protected get isDividing(): boolean {
    return false;
  }

  /**
   * Whether a turn may have something to do for this group although it gets no message. If not, the
   * turn loop ignores it until it calls `wake`.
   */
  get hasOpenWork(): boolean {
    if (this.touched || this.hasCommitted || this.#proposals.size > 0) return true;
    return this.replica.hasWork || this.replica.isWriting;
  }

  /** Whether the group has nothing to do until a message arrives, except at the time in `dueInMs`. */
  get rests(): boolean {
    return this.replica.rests && !this.hasOpenWork;
  }

  /** Updates the counters after a snapshot has replaced the state. */
  protected stateReplaced(past: GroupPast): void {
    assert(this.#leadership === undefined, 'a leader must not install a snapshot');
    this.tailBytes = past.tailBytes;
    this.olderTailBytes = past.olderTailBytes;
    this.snapshotBytes = past.snapshotBytes;
    this.#appliedTerm = past.appliedTerm;
    this.dataLevel = past.dataLevel;
    this.installedCount += 1;
    this.moved = true;
  }

  /** Ends the leadership, if any, because the replica is removed. */
  retire(): void {
    if (this.#leadership !== undefined) this.#endLeadership();
  }

  /** Returns false if the entry needs more turns. */
  #apply(entry: Entry, nowMs: number): boolean {
    const { index } = entry;
    if (index > this.appliedIndex) {
      if (!this.#applyToState(entry, nowMs)) return false;
    } else this.#endProposal(entry);
    this.touched = true;
    if (entry.kind === EntryKind.change) {
      // Drop the entries of a single node, whose payloads were overwritten, before a follower can get them.
      if (this.replica.isAlone) this.replica.applied(index - 1);
      this.replica.applyChange(entry);
      // The change can end the leadership.
      this.replica.applied(index);
      this.settleRole(nowMs);
    }
    this.replica.log.applied = index;
    this.moved = true;
    if (index === this.#leadership?.leadIndex && !this.isDamaged) this.beginServing();
    return true;
  }

  #applyToState(entry: Entry, nowMs: number): boolean {
    const { index } = entry;
    const commands = this.#read(entry);
    // A command that needs preparations is alone in its entry.
    const [first] = commands ?? [];
    if (first !== undefined && this.prepareFor?.(first.command) === false) return false;
    // The entry stays in the log for a while, and must not keep this memory.
    entry.read = undefined;
    this.#appliedTerm = entry.term;
    const settle = this.#endProposal(entry);
    let isJoined = false;
    for (const each of commands ?? []) {
      this.dataLevel = Math.max(this.dataLevel, each.level);
      this.applyCommand(index, settle ? { ...each, settle } : each, nowMs, isJoined);
      isJoined = true;
    }
    if (commands === undefined) this.pass(index);
    else this.tailBytes += entry.payload.length;
    return true;
  }

  /** If this leadership has proposed an entry, returns the function that waits for its outcome. */
  #endProposal({ index, payload }: Entry): SettleOf<Outcome> | undefined {
    if (this.#proposals.first()?.index !== index) return undefined;
    this.inFlightBytes -= payload.length;
    return this.#proposals.shift()?.settle;
  }

  #beginLeadership(term: Term, nowMs: number): void {
    const lastTimestampMs = this.#logEndMs(nowMs);
    const votedMs = this.#votedWallMs(term);
    // A jump of more than `outageMsMax` may come from wrong wall clocks, so a cluster ignores it here. If
    // it was a real outage, `ClockWatch` sets the clock later (semantics 4.33).
    const canSet = this.clockSetBy !== undefined && lastTimestampMs > 0;
    const isLong = canSet && votedMs - lastTimestampMs > outageMsMax;
    const isIgnored = isLong && this.#around.countsLongOutage?.() !== true;
    if (isLong && !isIgnored) this.#around.onLongOutage?.(votedMs - lastTimestampMs);
    this.clockBeforeLeadMs = lastTimestampMs;
    const wallMs = isIgnored ? lastTimestampMs : votedMs;
    const timestamps = new TimestampClock({ lastTimestampMs, wallMs, nowMs });
    const leadIndex = Number.MAX_SAFE_INTEGER as LogIndex;
    const leadership: Leadership = { term, timestamps, leadIndex, barrierIndex: 0 };
    this.#leadership = leadership;
    this.#ledTerm = term;
    this.busyMs = 0;
    leadership.leadIndex = this.propose(this.leadCommand, nowMs);
    this.touched = true;
  }

  /** The clock after all entries of the log, of which some are not applied yet. 0 in a new group. */
  #logEndMs(nowMs: number): TimestampMs {
    const { timestampMs: appliedMs, sinceMs } = this.#lastTimestamp;
    let timestampMs = appliedMs === 0 ? 0 : appliedMs + Math.floor(nowMs - sinceMs);
    for (const entry of this.pendingEntries())
      timestampMs = this.clockSetBy?.(entry.command) ?? Math.max(timestampMs, entry.timestampMs);
    return timestampMs as TimestampMs;
  }

  #endLeadership(): void {
    const { term } = this.#leading();
    this.#leadership = undefined;
    this.#handOver = undefined;
    this.lagging.clear();
    this.inFlightBytes = 0;
    this.replica.reads.drop();
    const requests = [...this.#indexRequests];
    this.#indexRequests.clear();
    for (const answer of requests) answer(undefined);
    this.lostCount += this.#proposals.size;
    this.endLeading(term, this.#proposals);
    this.#proposals.clear();
  }

  /**
   * Returns the lower median of the wall clocks in the votes, including this replica's own
   * (semantics 4.24).
   */
  #votedWallMs(term: Term): number {
    const clocks = this.#votesTerm === term ? [...this.#voterClocks.values()] : [];
    clocks.push(this.#around.wallMs());
    clocks.sort((one, other) => one - other);
    return present(clocks[(clocks.length - 1) >> 1], 'there must be at least one clock');
  }

  #leading(): Leadership {
    return present(this.#leadership, 'the node must lead the group');
  }
}
