/**
 * What a leader knows about the members of its group: up to where each has the log, what was sent to
 * it and not answered yet, and what a majority of them has.
 */

import { Fifo } from '@tuplet/proto';
import { assert } from '../../base/assert.ts';
import { type Configuration, emptyConfiguration, isVoter, membersOf } from './configuration.ts';
import { jointVote, majorityReached, majorityVote, type VoteResult } from './quorum.ts';

/**
 * How a leader sends to a follower. `probe`: it does not know up to where the logs are equal, so it
 * sends one append at a time. `replicate`: it sends appends without waiting for answers.
 * `snapshot`: the follower needs compacted entries, and gets nothing else until it has the
 * snapshot.
 */
export const ProgressState = { probe: 0, replicate: 1, snapshot: 2 } as const;
export type ProgressState = (typeof ProgressState)[keyof typeof ProgressState];

/** A replica's answer in the current election. */
export const Ballot = { none: 0, granted: 1, rejected: 2 } as const;
export type Ballot = (typeof Ballot)[keyof typeof Ballot];

/**
 * What a leader knows about a replica, including itself, and when it can send more entries. In
 * other roles, only `ballot` is used.
 *
 * Invariant: match < next.
 */
export class Progress {
  readonly id: number;
  /** Up to this index, the log on the replica's disk equals the leader's. */
  match = 0;
  /** Index of the next entry to send. */
  next: number;
  state: ProgressState = ProgressState.probe;
  /**
   * The end of the leader's log when the state last became `replicate`. Until the replica has these
   * entries, it may be unable to store or read them.
   */
  backlogEnd = 0;
  /** Index of the snapshot that is being sent. 0 in other states. */
  pendingSnapshot = 0;
  /** Whether the replica has sent a message since the last quorum check. */
  active = false;
  /** The value of `active` at that check. */
  wasActive = false;
  /** Whether to send no more appends until the replica has answered. */
  paused = false;
  learner = false;
  /**
   * Whether the replica wants to know new commit indexes soon. Others get them with the next
   * entries or heartbeat.
   */
  wantsCommits = false;
  /** Whether new entries wait for `sendDeferred`, because other members make a majority sooner. */
  isDeferred = false;
  /** The highest round of heartbeats that this replica has answered (see read-index.ts). */
  round = 0;
  /** The last round after which the replica rests. 0 if it does not. */
  restRound = 0;
  ballot: Ballot = Ballot.none;
  readonly inflights: Inflights;
  /**
   * The highest commit index that was sent. Invariant in `probe` and `replicate`: not above the
   * entries that were sent.
   */
  #sentCommit = 0;

  constructor(id: number, next: number, inflights: Inflights) {
    this.id = id;
    this.next = next;
    this.inflights = inflights;
  }

  /**
   * Resets everything at the start of a term. `match` is 0, or for the leader itself the end of the
   * log.
   */
  reset(next: number, match: number): void {
    assert(match < next, 'the next index must be above the match index');
    this.match = match;
    this.next = next;
    this.state = ProgressState.probe;
    this.pendingSnapshot = 0;
    this.active = false;
    this.wasActive = false;
    this.paused = false;
    this.wantsCommits = false;
    this.isDeferred = false;
    this.round = 0;
    this.restRound = 0;
    this.ballot = Ballot.none;
    this.inflights.clear();
    this.#sentCommit = 0;
  }

  becomeProbe(): void {
    // Continue with the entries after the snapshot.
    const next = Math.max(this.match, this.pendingSnapshot) + 1;
    this.#enter(ProgressState.probe);
    this.next = next;
    this.#sentCommit = Math.min(this.#sentCommit, next - 1);
  }

  /** `lastIndex`: of the leader's log. */
  becomeReplicate(lastIndex: number): void {
    this.#enter(ProgressState.replicate);
    this.backlogEnd = lastIndex;
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter(ProgressState.snapshot);
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.#sentCommit = index;
  }

  /** Whether the leader must wait for a message from this follower before it sends more entries. */
  isPaused(): boolean {
    return this.state === ProgressState.snapshot || this.paused;
  }

  /** Whether the leader can send entries without waiting for an answer. */
  hasRoom(): boolean {
    return this.state === ProgressState.replicate && !this.inflights.full();
  }

  /** An append with `count` entries was sent. Can be 0. */
  sentEntries(count: number, bytes: number): void {
    if (this.state === ProgressState.replicate) {
      if (count > 0) {
        this.next += count;
        this.inflights.add(this.next - 1, bytes);
      }
      // If the window is full, wait for the answer to an append or heartbeat.
      this.paused = this.inflights.full();
    } else if (count > 0) {
      this.paused = true;
    }
  }

  /** A commit index was sent with an append or heartbeat. */
  sentCommit(commit: number): void {
    this.#sentCommit = commit;
  }

  /** Whether the follower has entries that are committed up to `commit` and wants to know it now. */
  owesCommit(commit: number): boolean {
    return this.wantsCommits && this.canBumpCommit(commit);
  }

  /** Whether the follower has entries that are committed up to `commit` but does not know it. */
  canBumpCommit(commit: number): boolean {
    return commit > this.#sentCommit && this.#sentCommit < this.next - 1;
  }

  /** The follower has everything up to `index`. Returns false if that was already known. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.paused = false;
    return true;
  }

  /**
   * Handles the rejection of the append after `rejected`. `hint` is the highest index at which the
   * logs can be equal. Returns false if the rejection belongs to an older append.
   */
  maybeDecrease(rejected: number, hint: number): boolean {
    if (this.state === ProgressState.replicate) {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
    } else {
      if (this.next - 1 !== rejected) return false;
      // Never go below `match`, because those entries are on the follower's disk.
      this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
      this.paused = false;
    }
    this.#sentCommit = Math.min(this.#sentCommit, this.next - 1);
    return true;
  }

  #enter(state: ProgressState): void {
    this.paused = false;
    this.pendingSnapshot = 0;
    this.state = state;
    this.inflights.clear();
  }
}

/**
 * The appends to a follower that have no answer yet, the oldest first: the last index and the size
 * of each.
 *
 * Invariant: indexes are sorted, and there are at most `countMax`. The last message can exceed
 * `bytesMax`, because a message larger than the limit must still be sent.
 */
export class Inflights {
  readonly #countMax: number;
  readonly #bytesMax: number;
  readonly #appends = new Fifo<{ readonly index: number; readonly bytes: number }>();
  #bytes = 0;

  constructor(countMax: number, bytesMax: number) {
    this.#countMax = countMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#appends.size;
  }

  /** Whether the leader must wait for an answer before it sends more. */
  full(): boolean {
    return this.count === this.#countMax || (this.count > 0 && this.#bytes >= this.#bytesMax);
  }

  /** Adds an append that ends at `index`. */
  add(index: number, bytes: number): void {
    assert(!this.full(), 'the limit of appends in flight must not be exceeded');
    this.#appends.push({ index, bytes });
    this.#bytes += bytes;
  }

  /** Removes all appends up to `index`, because the follower has acknowledged them. */
  freeTo(index: number): void {
    for (let oldest = this.#appends.first(); oldest !== undefined && oldest.index <= index;) {
      this.#bytes -= oldest.bytes;
      this.#appends.shift();
      oldest = this.#appends.first();
    }
  }

  clear(): void {
    this.#appends.clear();
    this.#bytes = 0;
  }
}

/**
 * The current configuration, and the progress of each member, sorted by id. A group has only a few
 * members, so a linear search is faster than a map.
 *
 * Invariant: `members` contains exactly the members of `configuration`.
 */
export class Tracker {
  readonly #inflightMessagesMax: number;
  readonly #inflightBytesMax: number;
  #configuration: Configuration = emptyConfiguration;
  #members: Progress[] = [];
  #incoming: Progress[] = [];
  #outgoing: Progress[] = [];

  constructor(inflightMessagesMax: number, inflightBytesMax: number) {
    this.#inflightMessagesMax = inflightMessagesMax;
    this.#inflightBytesMax = inflightBytesMax;
  }

  get configuration(): Configuration {
    return this.#configuration;
  }

  /** All members, including learners and this replica, sorted by id. Do not keep the array. */
  get members(): readonly Progress[] {
    return this.#members;
  }

  find(id: number): Progress | undefined {
    for (const member of this.#members) if (member.id === id) return member;
    return undefined;
  }

  /** Whether there is only one voter. */
  isSingleton(): boolean {
    return this.#incoming.length === 1 && this.#outgoing.length === 0;
  }

  /**
   * Sets a new configuration. Members that stay keep their progress. New ones are probed from
   * `lastIndex`. They count as active at first, so that the leader does not step down before they
   * can answer.
   */
  use(configuration: Configuration, lastIndex: number): void {
    const members: Progress[] = [];
    for (const id of membersOf(configuration)) {
      const known = this.find(id);
      const progress = known ?? this.#newProgress(id, Math.max(lastIndex, 1));
      progress.learner = !isVoter(configuration, id);
      members.push(progress);
    }
    this.#configuration = configuration;
    this.#members = members;
    this.#incoming = members.filter(({ id }) => configuration.voters.includes(id));
    this.#outgoing = members.filter(({ id }) => configuration.outgoing.includes(id));
    assert(
      this.#incoming.length === configuration.voters.length,
      'each voter must have a progress',
    );
  }

  /**
   * The highest index that is on the disks of a majority. In a joint configuration, of a majority
   * of both halves.
   */
  committedIndex(): number {
    const incoming = majorityReached(this.#incoming, 'match');
    return this.#outgoing.length === 0
      ? incoming
      : Math.min(incoming, majorityReached(this.#outgoing, 'match'));
  }

  /**
   * The highest round of heartbeats that a majority has answered. In a joint configuration, a
   * majority of both halves.
   */
  confirmedRound(): number {
    return Math.min(
      majorityReached(this.#incoming, 'round'),
      majorityReached(this.#outgoing, 'round'),
    );
  }

  clearBallots(): void {
    for (const member of this.#members) member.ballot = Ballot.none;
  }

  /** Stores the answer to a vote request. Only the first answer of each replica counts. */
  recordBallot(id: number, granted: boolean): void {
    const member = this.find(id);
    if (member === undefined || member.ballot !== Ballot.none) return;
    member.ballot = granted ? Ballot.granted : Ballot.rejected;
  }

  voteResult(): VoteResult {
    return jointVote(voteOf(this.#incoming), voteOf(this.#outgoing));
  }

  /** Whether a majority was active since the last `clearActive`. */
  quorumActive(): boolean {
    return isActive(this.#incoming) && isActive(this.#outgoing);
  }

  /** Starts the next interval of the quorum check. The leader itself always counts as active. */
  clearActive(self: number): void {
    for (const member of this.#members) {
      if (member.id === self) continue;
      member.wasActive = member.active;
      member.active = false;
    }
  }

  #newProgress(id: number, next: number): Progress {
    const inflights = new Inflights(this.#inflightMessagesMax, this.#inflightBytesMax);
    const progress = new Progress(id, next, inflights);
    progress.active = true;
    return progress;
  }
}

function voteOf(half: readonly Progress[]): VoteResult {
  let granted = 0;
  let rejected = 0;
  for (const { ballot } of half) {
    if (ballot === Ballot.granted) granted += 1;
    if (ballot === Ballot.rejected) rejected += 1;
  }
  return majorityVote(half.length, granted, rejected);
}

function isActive(half: readonly Progress[]): boolean {
  let active = 0;
  for (const member of half) if (member.active) active += 1;
  return majorityVote(half.length, active, half.length - active) === 'won';
}
