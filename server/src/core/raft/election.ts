/**
 * Starts elections, grants votes, and changes the roles of replicas (Raft §5.2, §5.4.1; Ongaro 2014
 * §3.4, §3.6, §9.6).
 */
import { assert } from '../../base/assert.ts';
import { votersOf } from './configuration.ts';
import { Ballot } from './follower-progress.ts';
import { noteLeaving } from './membership.ts';
import { Entry, EntryKind, Message, MessageKind, noBytes, noReplica } from './message.ts';
import { broadcastAppend, tellCommitted } from './replication.ts';
import { type RaftState, Role } from './state.ts';

/**
 * Result of `campaign`: the election has started, this replica already leads, or the reason why it
 * cannot start.
 */
export type CampaignOutcome = 'begun' | 'leading' | 'not-promotable' | 'change-unapplied';

/** Makes this replica a follower. `lead` is the leader of the term, if known. */
export function becomeFollower(raft: RaftState, term: number, lead: number): void {
  raft.reset(term);
  raft.lead = lead;
  raft.role = Role.follower;
}

/** Starts an election if this replica is allowed to. `isTransfer`: the leader has requested it. */
export function campaign(raft: RaftState, isTransfer: boolean): CampaignOutcome {
  if (raft.role === Role.leader) return 'leading';
  if (!raft.isPromotable()) return 'not-promotable';
  // Start no election with an unapplied change. The replica might count votes with an outdated
  // configuration.
  if (raft.unappliedChange(raft.log.committed) !== undefined) return 'change-unapplied';
  if (raft.options.preVote && !isTransfer) startPreVote(raft);
  else startVote(raft, isTransfer);
  return 'begun';
}

function startPreVote(raft: RaftState): void {
  assert(raft.role !== Role.leader, 'a leader must not start an election');
  // A pre-vote changes neither term nor vote, so it does not disturb the group.
  raft.tracker.clearBallots();
  raft.lead = noReplica;
  raft.role = Role.preCandidate;
  askForVotes(raft, MessageKind.preVote, raft.term + 1, false);
}

function startVote(raft: RaftState, isTransfer: boolean): void {
  assert(raft.role !== Role.leader, 'a leader must not start an election');
  raft.reset(raft.term + 1);
  raft.vote = raft.id;
  raft.role = Role.candidate;
  askForVotes(raft, MessageKind.vote, raft.term, isTransfer);
}

function askForVotes(
  raft: RaftState,
  kind: typeof MessageKind.vote | typeof MessageKind.preVote,
  term: number,
  isTransfer: boolean,
): void {
  for (const voter of votersOf(raft.tracker.configuration)) {
    if (voter === raft.id) {
      // The replica's own vote also counts only when it is on disk.
      const own = new Message(answerTo(kind), raft.id, raft.id, term);
      own.context = raft.life;
      raft.send(own);
      continue;
    }
    const message = new Message(kind, raft.id, voter, term);
    message.index = raft.log.lastIndex;
    message.logTerm = raft.log.lastTerm;
    message.isTransfer = isTransfer;
    message.context = raft.life;
    tellCommitted(raft, message);
    raft.send(message);
  }
}

/** Uses the commit index of another replica, if both have the same entry there. */
export function hearCommitted(raft: RaftState, { commit, commitTerm }: Message): void {
  const { log } = raft;
  if (commit <= log.committed) return;
  if (log.term(commit) !== commitTerm) return;
  log.commitTo(commit);
  // This election cannot succeed, because it counts votes with the old configuration. End it.
  const isCandidate = raft.role === Role.candidate || raft.role === Role.preCandidate;
  if (isCandidate && raft.unappliedChange(commit) !== undefined) {
    becomeFollower(raft, raft.term, noReplica);
  }
}

/**
 * Whether to ignore a vote request and its term, because this replica still has contact with its
 * leader (Ongaro 2014 §4.2.3). Requests that the leader itself has caused by a transfer are not
 * ignored.
 */
export function isKept(raft: RaftState, message: Message): boolean {
  if (message.isTransfer) return false;
  return (
    message.term > raft.term &&
    raft.options.checkQuorum &&
    raft.lead !== noReplica &&
    raft.electionElapsed < raft.options.electionTicks
  );
}

/** Answers a vote or pre-vote request for this term, or a pre-vote request for a later one. */
export function handleVote(raft: RaftState, message: Message): void {
  const preVote = message.kind === MessageKind.preVote;
  // One vote per term (§5.2): for the same candidate again, or for the first one if no leader is
  // known in this term. Learners vote as well, because they may already be voters without knowing
  // it.
  const free =
    raft.vote === message.from ||
    (raft.vote === noReplica && raft.lead === noReplica) ||
    (preVote && message.term > raft.term);
  const granted = free && raft.log.isUpToDate(message.index, message.logTerm);
  // A positive answer contains the requested term. For a pre-vote, that is not the current one.
  const answer = new Message(
    answerTo(message.kind),
    raft.id,
    message.from,
    granted ? message.term : raft.term,
  );
  answer.reject = !granted;
  answer.context = message.context;
  if (!granted) tellCommitted(raft, answer);
  raft.send(answer);
  if (!granted || preVote) return;
  raft.electionElapsed = 0;
  raft.vote = message.from;
}

/**
 * Rejects a vote or pre-vote request for an earlier term, and sends the current term. Otherwise the
 * candidate may never learn it: this replica sends its own vote requests only to the voters that it
 * knows, and the candidate may not be one of them.
 */
export function rejectOldVote(raft: RaftState, message: Message): void {
  const answer = new Message(answerTo(message.kind), raft.id, message.from, raft.term);
  answer.reject = true;
  answer.context = message.context;
  tellCommitted(raft, answer);
  raft.send(answer);
}

/** Candidate or pre-candidate: counts an answer to the current election. */
export function handleVoteAnswer(raft: RaftState, message: Message): void {
  if (message.context !== raft.life) return;
  raft.tracker.recordBallot(message.from, !message.reject);
  const result = raft.tracker.voteResult();
  if (result === 'pending') return;
  if (result === 'lost') {
    // A rejected pre-vote may contain a later term, which this replica must not use.
    becomeFollower(raft, raft.term, noReplica);
  } else if (raft.role === Role.preCandidate) {
    startVote(raft, false);
  } else if (raft.self()?.ballot === Ballot.granted) {
    becomeLeader(raft);
    broadcastAppend(raft);
  }
  // If the other votes are enough, but this replica's own vote is not on disk yet, wait for it.
  // Otherwise the replica could win the same term again after a crash, and create two entries with
  // the same term and index.
}

function becomeLeader(raft: RaftState): void {
  assert(raft.role === Role.candidate, 'only a candidate can be elected');
  raft.reset(raft.term);
  raft.lead = raft.id;
  raft.role = Role.leader;
  const self = raft.self();
  assert(self !== undefined, 'a leader must be a member');
  self.becomeReplicate(raft.log.lastIndex);
  self.active = true;
  // Accept no change until all these entries are applied, because one of them may be a change.
  raft.pendingChangeIndex = raft.log.lastIndex;
  const change = raft.unappliedChange(raft.log.lastIndex);
  if (change !== undefined) noteLeaving(raft, change);
  raft.log.push(new Entry(raft.term, raft.log.lastIndex + 1, EntryKind.normal, noBytes));
}

function answerTo(kind: MessageKind): MessageKind {
  assert(
    kind === MessageKind.vote || kind === MessageKind.preVote,
    'the message must ask for a vote',
  );
  return kind === MessageKind.vote ? MessageKind.voteAnswer : MessageKind.preVoteAnswer;
}
