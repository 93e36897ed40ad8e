import { type Configuration, isVoter } from '../../src/core/raft/configuration.ts';
import { applyChange, type Change } from '../../src/core/raft/configuration-change.ts';
import { decodeChange, encodeChange } from '../../src/core/raft/configuration-change-codec.ts';
import { becomeFollower } from '../../src/core/raft/election.ts';
import {
  logChange,
  type ProposeOutcome,
  proposalsStopped,
} from '../../src/core/raft/membership.ts';
import {
  type Entry,
  entriesBytes,
  type HardState,
  Message,
  MessageKind,
  noReplica,
  type Snapshot,
} from '../../src/core/raft/message.ts';
import type { RaftOptions } from '../../src/core/raft/options.ts';
import { RaftNode, type StepOutcome } from '../../src/core/raft/raft-node.ts';
import { broadcastAppend, broadcastNew, maybeCommit } from '../../src/core/raft/replication.ts';
import { type RaftStart, Role } from '../../src/core/raft/state.ts';

/** The options of the reference that our replicas do not have. */
export interface CaseOptions extends RaftOptions {
  /** False: each Ready is carried out completely before the next one. */
  readonly asynchronous: boolean;
  /** Maximum size of the entries that were handed out to be applied, in bytes. */
  readonly applyingBytesMax: number;
  /** Whether to reject invalid changes when they are proposed. */
  readonly validateChanges: boolean;
  /** Whether a removed leader steps down at once. Otherwise it continues to lead. */
  readonly stepDownOnRemoval: boolean;
}

export interface SoftState {
  readonly lead: number;
  readonly role: Role;
}

/** The end of the log that a write makes durable, if the term is still the same then. */
export interface StableMark {
  readonly term: number;
  /** 0 if all entries were already durable. */
  readonly index: number;
  readonly logTerm: number;
}

/** A write with the messages that wait for it. */
export interface AppendWork {
  readonly hardState: HardState | null;
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | null;
  readonly responses: readonly Message[];
  readonly mark: StableMark | null;
}

/** A Ready in the form of the reference. */
export interface CaseReady extends AppendWork {
  readonly softState: SoftState | null;
  readonly committed: readonly Entry[];
  readonly messages: readonly Message[];
  readonly mustSync: boolean;
  /** Whether there is something to write. */
  readonly writes: boolean;
}

/**
 * Our Raft core with the interface and the options of the reference. Our core hands out its work in
 * another form: it sends new entries once per Ready, acknowledges its own entries without a
 * message, and leaves it to the caller how many entries to apply at a time.
 */
export class CaseNode extends RaftNode {
  readonly #options: CaseOptions;
  #soft: SoftState;
  #hard: HardState;
  /** Entries up to this index were handed out to be applied. */
  #applying: number;
  #applyingBytes = 0;
  #isApplyingPaused = false;

  constructor(start: RaftStart, options: CaseOptions) {
    super(start, options);
    this.#options = options;
    this.#soft = { lead: this.lead, role: this.role };
    this.#hard = this.#hardState();
    this.#applying = start.applied;
  }

  override propose(payload: Uint8Array): number {
    this.leavesAtIndex = 0;
    const index = super.propose(payload);
    if (index > 0) broadcastAppend(this);
    return index;
  }

  override proposeChange(change: Change): ProposeOutcome {
    this.leavesAtIndex = 0;
    const outcome = this.#options.validateChanges
      ? super.proposeChange(change)
      : (proposalsStopped(this) ?? this.#logChange(change));
    this.leavesAtIndex = 0;
    if (outcome.kind === 'appended' || outcome.kind === 'replaced') broadcastAppend(this);
    return outcome;
  }

  #logChange(change: Change): ProposeOutcome {
    logChange(this, encodeChange(change));
    return { kind: 'appended' };
  }

  override applyChange(entry: Entry): Configuration {
    const next = applyChange(this.tracker.configuration, decodeChange(entry.payload));
    const isRemoved =
      this.role === Role.leader && next.kind === 'changed' && !isVoter(next.configuration, this.id);
    // Our leader would hand over its leadership.
    if (isRemoved) this.role = Role.follower;
    const configuration = super.applyChange(entry);
    if (isRemoved) this.role = Role.leader;
    if (isRemoved && this.#options.stepDownOnRemoval) becomeFollower(this, this.term, noReplica);
    return configuration;
  }

  override step(message: Message): StepOutcome {
    const { from, kind, term, index } = message;
    if (from !== this.id || kind !== MessageKind.appendAnswer) return super.step(message);
    const self = this.self();
    if (self === undefined) return 'unknown-replica';
    if (this.role === Role.leader && term === this.term && self.maybeUpdate(index)) {
      if (maybeCommit(this)) broadcastAppend(this);
    }
    return 'stepped';
  }

  override get hasReady(): boolean {
    return (
      this.messages.length > 0 ||
      this.answers.length > 0 ||
      this.log.isUnwritten ||
      this.#nextCommitted().length > 0 ||
      !this.#isSoftKnown ||
      !this.#isHardKnown
    );
  }

  takeReady(): CaseReady {
    // The end of a joint configuration, which the leader proposes by itself.
    if (this.role === Role.leader && this.log.isUnwritten) broadcastNew(this);
    const { asynchronous } = this.#options;
    const softState = this.#isSoftKnown ? null : { lead: this.lead, role: this.role };
    const hardState = this.#isHardKnown ? null : this.#hardState();
    const { entries, snapshot } = this.log.takeUnwritten();
    const committed = this.#nextCommitted();
    const mustSync =
      entries.length > 0 || this.#hard.term !== this.term || this.#hard.vote !== this.vote;
    const responses = this.#takeAnswers(entries);
    const messages = asynchronous
      ? this.messages
      : this.messages.concat(responses.filter(({ to }) => to !== this.id));
    this.messages = [];
    const mark = this.#markOf(snapshot);
    this.#handOut(committed);
    if (softState !== null) this.#soft = softState;
    if (hardState !== null) this.#hard = hardState;
    const writes =
      hardState !== null || entries.length > 0 || snapshot !== null || responses.length > 0;
    return {
      ...{ softState, hardState, entries, snapshot, committed, messages, mustSync },
      ...{ responses, mark, writes },
    };
  }

  /** Without asynchronous storage: the Ready was carried out completely. */
  advance({ responses, mark, snapshot, committed }: CaseReady): void {
    for (const response of responses) if (response.to === this.id) this.step(response);
    if (mark !== null) this.markStable(mark, snapshot);
    this.entriesApplied(committed);
  }

  /** The write to which the mark belongs is durable. */
  markStable({ term, index, logTerm }: StableMark, snapshot: Snapshot | null): void {
    const { log } = this;
    if (term === this.term && log.term(index) === logTerm && index > log.durable)
      log.durable = index;
    if (snapshot !== null) log.installed(snapshot);
    this.#applying = Math.max(this.#applying, log.applied);
  }

  entriesApplied(entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    this.#applyingBytes -= entriesBytes(entries);
    this.#isApplyingPaused = this.#applyingBytes >= this.#options.applyingBytesMax;
    this.applied(last.index);
  }

  /** Returns the answers, and a leader's acknowledgement of its own entries. */
  #takeAnswers(entries: readonly Entry[]): readonly Message[] {
    const { answers } = this;
    this.answers = [];
    if (this.role !== Role.leader || entries.length === 0) return answers;
    const own = new Message(MessageKind.appendAnswer, this.id, this.id, this.term);
    own.index = this.log.lastIndex;
    return [...answers, own];
  }

  #markOf(snapshot: Snapshot | null): StableMark | null {
    const { log, term } = this;
    const isOpen = log.durable < log.lastIndex;
    if (!isOpen && snapshot === null) return null;
    return isOpen
      ? { term, index: log.lastIndex, logTerm: log.lastTerm }
      : { term, index: 0, logTerm: 0 };
  }

  get #appliable(): number {
    const { committed, durable } = this.log;
    return this.#options.asynchronous ? Math.min(committed, durable) : committed;
  }

  #nextCommitted(): readonly Entry[] {
    const count = this.#appliable - this.#applying;
    if (this.#isApplyingPaused || this.log.incoming !== null || count <= 0) return [];
    const room = this.#options.applyingBytesMax - this.#applyingBytes;
    return this.log.entriesFrom(this.#applying + 1, room).slice(0, count);
  }

  #handOut(entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    this.#applying = last.index;
    this.#applyingBytes += entriesBytes(entries);
    this.#isApplyingPaused =
      this.#applyingBytes >= this.#options.applyingBytesMax || last.index < this.#appliable;
  }

  get #isSoftKnown(): boolean {
    return this.#soft.lead === this.lead && this.#soft.role === this.role;
  }

  get #isHardKnown(): boolean {
    const { term, vote, commit } = this.#hard;
    return term === this.term && vote === this.vote && commit === this.log.committed;
  }

  #hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committed };
  }
}
