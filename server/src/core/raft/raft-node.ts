import { assert } from '../../base/assert.ts';
import type { Configuration } from './configuration.ts';
import type { Change } from './configuration-change.ts';
import { encodeChange } from './configuration-change-codec.ts';
import { isContradiction } from './contradiction.ts';
import { becomeFollower, type CampaignOutcome, campaign } from './election.ts';
import { type Progress, ProgressState } from './follower-progress.ts';
import type { Unwritten } from './log.ts';
import {
  applyChangeEntry,
  handOverIfRemoved,
  leaveJointIfDue,
  type ProposeOutcome,
  proposalsStopped,
  proposeChange,
  startConfiguration,
  type TransferOutcome,
  transferLeader,
} from './membership.ts';
import {
  assertNumbers,
  Entry,
  EntryKind,
  type HardState,
  isAnswer,
  type Message,
  noReplica,
} from './message.ts';
import type { RaftOptions } from './options.ts';
import type { AnsweredRead, ReadAnswer } from './read-index.ts';
import {
  acknowledgeOwn,
  broadcastHeartbeat,
  broadcastNew,
  hasDeferred,
  owesCommits,
  sendDeferred,
  tellCommits,
} from './replication.ts';
import { type RaftStart, RaftState, Role } from './state.ts';
import { step } from './step.ts';

/**
 * Whether a message was handled. Answers from replicas that are not members are ignored, and so are
 * messages that show a loss of data (contradiction.ts).
 */
export type StepOutcome = 'stepped' | 'unknown-replica' | 'contradiction';

/**
 * The state of a replica, for operators and tests. `members` is not a copy: do not change it, and
 * do not keep it.
 */
export interface RaftStatus {
  readonly id: number;
  readonly term: number;
  readonly vote: number;
  readonly lead: number;
  readonly role: Role;
  readonly committed: number;
  readonly applied: number;
  readonly lastIndex: number;
  /** Leader: the replica that will take over the leadership. 0 if there is none. */
  readonly transferTarget: number;
  readonly configuration: Configuration;
  /** The log has no change of the configuration between this index and the applied one. */
  readonly configurationIndex: number;
  /** Leader: whether its log may contain a change that it has not applied. */
  readonly isChangePending: boolean;
  readonly members: readonly Progress[];
}

/**
 * A write to the log. It must reach the disk completely or not at all, and all writes of a replica
 * must reach it in order.
 */
export interface Write extends Unwritten {
  readonly hardState: HardState;
  /** Messages that wait until this write is on disk. `written` delivers them. */
  readonly answers: Message[];
}

/**
 * The work that a replica needs done, in any order: send `messages`, and write `write`. Call
 * `written` when that is on disk.
 */
export interface Ready {
  readonly messages: readonly Message[];
  /** Undefined if there is nothing to write. */
  readonly write: Write | undefined;
  /** Reads that can be answered now. */
  readonly reads: readonly AnsweredRead[];
}

/**
 * A replica of a group as its host uses it: ticks, messages and proposals go in, and messages and
 * writes come out. Call its methods for every event, then call `ready` to get the resulting work.
 * Apply the entries in the log up to `log.appliable`. DESIGN.md lists what the caller must
 * guarantee.
 */
export class RaftNode extends RaftState {
  /** Writes that the caller has received and not completed, the oldest first. */
  readonly #writes: Write[] = [];
  /** The term and the vote in the newest write. */
  #writtenTerm: number;
  #writtenVote: number;

  constructor(start: RaftStart, options: RaftOptions) {
    super(start, options);
    this.#writtenTerm = this.term;
    this.#writtenVote = this.vote;
    startConfiguration(this, start.configuration);
    becomeFollower(this, this.term, noReplica);
  }

  /**
   * Advances time by one tick. `beats`: whether a leader sends heartbeats in this tick. The groups
   * of a node send theirs together.
   */
  tick(beats = true): void {
    this.electionElapsed += 1;
    if (this.role === Role.leader) {
      if (this.electionElapsed >= this.options.electionTicks) this.#checkLeadership();
      if (beats && this.role === Role.leader) broadcastHeartbeat(this, true);
    } else if (this.electionElapsed >= this.electionTimeoutTicks && this.isPromotable()) {
      this.electionElapsed = 0;
      campaign(this, false);
    }
  }

  /**
   * Whether the group has no work, and all its replicas know it. The caller can then tick this replica
   * up to `restTicks` times less often, if it calls `wake` when a connection to another node breaks or
   * begins (DESIGN.md).
   */
  get rests(): boolean {
    const { log, role, restRound, tracker } = this;
    if (role !== Role.leader) return this.isResting;
    if (restRound === 0 || log.lastIndex > log.applied) return false;
    for (const member of tracker.members)
      if (member.id !== this.id && member.restRound < restRound) return false;
    return true;
  }

  /** Handles a message from another replica of this group. */
  step(message: Message): StepOutcome {
    assertNumbers(message);
    assert(message.to === this.id, 'the message must be for this replica');
    if (isAnswer(message.kind) && this.tracker.find(message.from) === undefined) {
      return 'unknown-replica';
    }
    if (isContradiction(this, message)) return 'contradiction';
    step(this, message);
    return 'stepped';
  }

  /**
   * Appends a payload to the log and returns its index. Returns 0 if `admitsProposals` is false. Do
   * not change the payload afterwards.
   */
  propose(payload: Uint8Array): number {
    if (!this.admitsProposals) return 0;
    const index = this.log.lastIndex + 1;
    // `ready` sends all new entries together.
    this.log.push(new Entry(this.term, index, EntryKind.normal, payload));
    return index;
  }

  /** Proposes a configuration change. */
  proposeChange(change: Change): ProposeOutcome {
    return proposeChange(this, encodeChange(change));
  }

  /**
   * Call it when you apply an entry of the kind `change`, or earlier if it is committed. Returns the
   * configuration that is used from now on. A second call for an entry does nothing.
   */
  applyChange(entry: Entry): Configuration {
    return applyChangeEntry(this, entry);
  }

  /** The state machine has applied all entries up to `index`. */
  applied(index: number): void {
    assert(index <= this.log.appliable, 'only committed and durable entries can be applied');
    this.log.applied = index;
    leaveJointIfDue(this);
  }

  /** Whether this replica would log a proposal. */
  get admitsProposals(): boolean {
    return proposalsStopped(this) === undefined;
  }

  /**
   * Whether this replica knows that it still leads, without asking the others: it is the only
   * voter.
   */
  get confirmsAlone(): boolean {
    return (
      this.role === Role.leader &&
      this.tracker.isSingleton() &&
      this.self()?.learner === false &&
      this.hasCommittedInTerm()
    );
  }

  /** Leader: steps down. The next leader has a later term, even if it is this replica again. */
  resign(): void {
    if (this.role === Role.leader) becomeFollower(this, this.term, noReplica);
  }

  /**
   * Leader: requests an index for a linearizable read. A later Ready contains it together with
   * `answer`, unless the leadership ends. Returns false if this replica does not lead.
   */
  readIndex(answer: ReadAnswer): boolean {
    if (this.role !== Role.leader) return false;
    this.reads.add(answer);
    this.wake();
    return true;
  }

  /** Leader: starts an election that the followers do not ignore, to lead again in a later term. */
  renewTerm(): void {
    if (this.role !== Role.leader) return;
    this.resign();
    campaign(this, true);
  }

  /** Starts an election now. */
  campaign(): CampaignOutcome {
    return campaign(this, false);
  }

  /** Leader: transfers the leadership to another replica. */
  transferLeader(target: number): TransferOutcome {
    return transferLeader(this, target);
  }

  /**
   * Call it when the connection to a replica breaks. If that replica was the leader, forgets it, so
   * that this follower can vote at once, and returns true: call `campaign` after a short delay. If
   * the leader has not failed, the replicas that have contact with it keep it (DESIGN.md).
   */
  leaderLost(id: number): boolean {
    if (this.lead !== id || this.role !== Role.follower) return false;
    this.lead = noReplica;
    this.wake();
    return true;
  }

  /** Leader: whether some follower does not know the latest commits yet. See `lazyCommits`. */
  get owesCommits(): boolean {
    return this.role === Role.leader && owesCommits(this);
  }

  /**
   * Leader: tells all followers that do not know it yet that the log is committed up to `index`.
   */
  tellCommits(index: number): void {
    if (this.role === Role.leader) tellCommits(this, index);
  }

  /** Leader: whether entries wait for `sendDeferred`. Call that soon, because a commit may need it. See `thrifty`. */
  get hasDeferred(): boolean {
    return this.role === Role.leader && hasDeferred(this);
  }

  /** Leader: sends the entries that `thrifty` has held back. */
  sendDeferred(): void {
    if (this.hasDeferred) sendDeferred(this);
  }

  /** Reports whether a snapshot has arrived at its replica. */
  reportSnapshot(id: number, arrived: boolean): void {
    const progress = this.role === Role.leader ? this.tracker.find(id) : undefined;
    if (progress?.state !== ProgressState.snapshot) return;
    // If it was lost, continue after the last equal index, not after the snapshot.
    if (!arrived) progress.pendingSnapshot = 0;
    progress.becomeProbe();
    // Wait for the follower's acknowledgement. If that is lost, the answer to a heartbeat helps.
    progress.paused = true;
  }

  /** Whether `ready` would return any work. */
  get hasReady(): boolean {
    return this.hasMessages || this.#needsWrite;
  }

  /** Whether `ready` has other work than a write. */
  get hasMessages(): boolean {
    return (
      this.messages.length > 0 ||
      this.answers.length > 0 ||
      this.reads.answered.length > 0 ||
      this.#wantsReadRound
    );
  }

  /** Returns the work to do now. The caller must do all of it. */
  ready(): Ready {
    if (this.#wantsReadRound) broadcastHeartbeat(this);
    if (this.role === Role.leader && this.log.isUnwritten) broadcastNew(this);
    const write = this.#takeWrite();
    const { messages } = this;
    const { answered } = this.reads;
    this.messages = [];
    this.reads.answered = [];
    return { messages, write, reads: answered };
  }

  /** A write is on disk. Call it in the order of the writes. */
  written(write: Write): void {
    assert(this.#writes.shift() === write, 'writes must finish in the order of their start');
    const { snapshot, answers } = write;
    this.log.stored(write);
    if (snapshot !== null) this.log.installed(snapshot);
    this.#deliver(answers);
    if (this.role === Role.leader) acknowledgeOwn(this);
  }

  /** Whether a write is not on disk yet. */
  get isWriting(): boolean {
    return this.#writes.length > 0;
  }

  /** This replica's log has no change of the configuration after this index, applied or not. */
  get lastChangeIndex(): number {
    const { log } = this;
    // A snapshot that is not installed yet contains all earlier changes.
    if (log.incoming !== null) return log.incoming.index;
    return this.unappliedChange(log.lastIndex)?.index ?? this.configurationIndex;
  }

  status(): RaftStatus {
    const { id, term, vote, lead, role, log, transferTarget, tracker, configurationIndex } = this;
    const { committed, applied, lastIndex } = log;
    const { configuration, members } = tracker;
    return {
      id,
      term,
      vote,
      lead,
      role,
      committed,
      applied,
      lastIndex,
      transferTarget,
      configuration,
      configurationIndex,
      members,
      isChangePending: this.pendingChangeIndex > applied,
    };
  }

  get #wantsReadRound(): boolean {
    return this.reads.wantsRound && this.hasCommittedInTerm();
  }

  get #needsWrite(): boolean {
    const { log, term, vote } = this;
    return log.isUnwritten || term !== this.#writtenTerm || vote !== this.#writtenVote;
  }

  /**
   * Returns a write if there is something new for the disk. Otherwise answers depend only on
   * earlier writes.
   */
  #takeWrite(): Write | undefined {
    const { log, term, vote, answers } = this;
    this.answers = [];
    if (!this.#needsWrite) {
      const last = this.#writes[this.#writes.length - 1];
      if (last === undefined) this.#deliver(answers);
      else last.answers.push(...answers);
      return undefined;
    }
    this.#writtenTerm = term;
    this.#writtenVote = vote;
    const hardState = { term, vote, commit: log.committed };
    const write = Object.assign(log.takeUnwritten(), { hardState, answers });
    this.#writes.push(write);
    return write;
  }

  /** Delivers answers that do not depend on the disk any more. */
  #deliver(answers: readonly Message[]): void {
    for (const answer of answers) {
      if (answer.to === this.id) step(this, answer);
      else this.messages.push(answer);
    }
  }

  /**
   * Leader, once per election timeout: steps down without a quorum. Such a leader cannot serve
   * calls, and prevents its followers from electing another.
   */
  #checkLeadership(): void {
    this.electionElapsed = 0;
    if (this.options.checkQuorum && !this.tracker.quorumActive()) {
      becomeFollower(this, this.term, noReplica);
      return;
    }
    // The target of a transfer has not taken over. Accept proposals again.
    this.transferTarget = noReplica;
    leaveJointIfDue(this);
    handOverIfRemoved(this);
    if (this.options.checkQuorum) this.tracker.clearActive(this.id);
  }
}
