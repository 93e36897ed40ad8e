/** The state of a replica, which the functions in this folder change. */
import { assert } from '../../base/assert.ts';
import type { Random } from '../../base/environment.ts';
import type { Configuration } from './configuration.ts';
import { randomElectionTicks } from './election-timeout.ts';
import { type Progress, ProgressState, Tracker } from './follower-progress.ts';
import { RaftLog, type StoredLog } from './log.ts';
import { type Entry, type Message, MessageKind, noReplica } from './message.ts';
import { assertOptions, type RaftOptions } from './options.ts';
import { ReadQueue } from './read-index.ts';

/**
 * The role of a replica. A pre-candidate asks whether it could win an election, without changing
 * its term.
 */
export const Role = { follower: 0, candidate: 1, leader: 2, preCandidate: 3 } as const;
export type Role = (typeof Role)[keyof typeof Role];

/** The initial state of a replica. */
export interface RaftStart {
  /** At least 1. Never used for another replica, not even on the same node. */
  readonly id: number;
  readonly log: StoredLog;
  /** The last index that the state machine has applied. */
  readonly applied: number;
  /** The configuration of the state machine at that index. */
  readonly configuration: Configuration;
}

const lowBits = 20;

/** A random number of 52 bits. It is practically unique. */
function drawNumber(random: Random): number {
  return random.uint32() * 2 ** lowBits + (random.uint32() >>> (32 - lowBits));
}

/**
 * The whole state of a replica. `raft-node.ts` has the interface for callers. The other files in
 * this folder contain functions that use the state: `election.ts`, `replication.ts`, `read-index.ts`,
 * `membership.ts` and `step.ts`.
 *
 * Term, vote and log are saved through Readys. Everything else is lost in a restart.
 */
export class RaftState {
  readonly id: number;
  readonly options: RaftOptions;
  readonly log: RaftLog;
  readonly tracker: Tracker;

  term: number;
  /** The replica that this one voted for in the term. 0 if there is none. */
  vote: number;
  role: Role = Role.follower;
  /** Id of the leader. 0 if unknown. */
  lead: number = noReplica;

  /** Messages that can be sent at once. */
  messages: Message[] = [];
  /**
   * Answers that depend on the disk, including votes for this replica itself. They are sent when
   * everything before them is on disk. Rejections wait as well, because they can depend on a vote
   * or entry that a crash would undo.
   */
  answers: Message[] = [];

  /**
   * Leader: the target of a leadership transfer. Until the transfer ends, proposals are rejected.
   */
  transferTarget: number = noReplica;
  /** Leader: rejects additional changes until this index is applied, so that only one is running. */
  pendingChangeIndex = 0;
  /**
   * Leader: index of the change that removes it, if any. It accepts no proposals until that change
   * is applied.
   */
  leavesAtIndex = 0;
  /** Index of the change or snapshot that has set the current configuration. */
  configurationIndex = 0;

  /** Leader: reads of this term. */
  readonly reads: ReadQueue = new ReadQueue();
  /**
   * A random number for the time from one start to the next. Votes that were requested before a
   * restart do not count. Requests are sent before the term is on disk. So after a crash the
   * replica can start an election in the same term again, with a shorter log than the one that the
   * voters compared.
   */
  readonly life: number;

  /** Ticks since the last message from the leader. For a leader: since its last quorum check. */
  electionElapsed = 0;
  /**
   * This replica starts an election after this many ticks: 1 to 2 times `electionTicks`, chosen at
   * random each time.
   */
  electionTimeoutTicks = 0;
  /** Follower: whether its leader has told it that the group has no work (DESIGN.md). */
  isResting = false;
  /**
   * Leader: the first round of heartbeats since the group has no work. 0 while it has. The group rests
   * when all members have answered this round or a later one.
   */
  restRound = 0;

  constructor({ id, log, applied }: RaftStart, options: RaftOptions) {
    assert(Number.isSafeInteger(id), 'an id must be a safe integer');
    assert(id > 0, 'an id must be at least 1');
    assertOptions(options);
    this.id = id;
    this.options = options;
    this.log = new RaftLog(log, applied);
    this.tracker = new Tracker(options.inflightMessagesMax, options.inflightBytesMax);
    this.term = log.hardState.term;
    this.vote = log.hardState.vote;
    this.life = drawNumber(options.random);
  }

  self(): Progress | undefined {
    return this.tracker.find(this.id);
  }

  /** Whether this replica can become the leader: it is a voter and is not installing a snapshot. */
  isPromotable(): boolean {
    const self = this.self();
    return self !== undefined && !self.learner && this.log.incoming === null;
  }

  /**
   * Leader: whether an entry of its term is committed. Before that, it does not know what is
   * committed.
   */
  hasCommittedInTerm(): boolean {
    return this.log.term(this.log.committed) === this.term;
  }

  /** The last change of the configuration up to an index that has not taken effect. */
  unappliedChange(upTo: number): Entry | undefined {
    return this.log.lastChange(Math.max(this.log.applied, this.configurationIndex), upTo);
  }

  /** Sends a message at once, or when everything that it depends on is on disk. */
  send(message: Message): void {
    const { kind } = message;
    if (
      kind === MessageKind.appendAnswer ||
      kind === MessageKind.voteAnswer ||
      kind === MessageKind.preVoteAnswer
    ) {
      this.answers.push(message);
      return;
    }
    assert(message.to !== this.id, 'a replica can send only answers to itself');
    this.messages.push(message);
  }

  /** The group has work, or may have lost a member. */
  wake(): void {
    this.isResting = false;
    this.restRound = 0;
  }

  /** Starts a term, or another role in the same term, and clears the previous state. */
  reset(term: number): void {
    assert(term >= this.term, 'a term must not decrease');
    if (this.term !== term) {
      this.term = term;
      this.vote = noReplica;
    }
    this.lead = noReplica;
    this.electionElapsed = 0;
    this.electionTimeoutTicks = randomElectionTicks(
      this.options.electionTicks,
      this.options.random,
    );
    this.transferTarget = noReplica;
    const last = this.log.lastIndex;
    for (const member of this.tracker.members) {
      member.reset(last + 1, member.id === this.id ? last : 0);
    }
    this.pendingChangeIndex = 0;
    this.leavesAtIndex = 0;
    this.reads.clear();
    this.wake();
  }

  /** Checks the invariants between steps. Expensive, for tests and the simulator. */
  verify(): void {
    const { log } = this;
    assert(log.applied <= log.committed, 'only committed entries can be applied');
    assert(log.committed <= log.lastIndex, 'committed entries must be in the log');
    assert(
      log.firstIndex - 1 <= log.applied || log.incoming !== null,
      'only applied entries can be compacted',
    );
    for (const member of this.tracker.members) {
      assert(member.match < member.next, 'the next index must be above the match index');
      if (this.role !== Role.leader) continue;
      assert(member.match <= log.lastIndex, 'a member must not have more entries than its leader');
      if (member.state === ProgressState.snapshot) continue;
      assert(
        member.next <= log.lastIndex + 1,
        'the next index must be in the log or right after it',
      );
    }
    if (this.role === Role.leader)
      assert(this.lead === this.id, 'a leader must know itself as the leader');
    if (this.role === Role.candidate)
      assert(this.vote === this.id, 'a candidate must vote for itself');
  }
}
