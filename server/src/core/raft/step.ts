/**
 * Handles a message from another replica. First checks its term, which can make the message
 * obsolete or turn this replica into a follower. Then handles votes, which every role answers, and
 * finally messages that depend on the role.
 */
import { unreachable } from '../../base/assert.ts';
import {
  becomeFollower,
  campaign,
  handleVote,
  handleVoteAnswer,
  hearCommitted,
  isKept,
  rejectOldVote,
} from './election.ts';
import { handleSnapshot } from './membership.ts';
import { Message, MessageKind, noReplica } from './message.ts';
import {
  handleAppend,
  handleAppendAnswer,
  handleHeartbeat,
  handleHeartbeatAnswer,
} from './replication.ts';
import { type RaftState, Role } from './state.ts';

/** Handles a message from another replica, or this replica's answer to itself. */
export function step(raft: RaftState, message: Message): void {
  // The commit index is valid in any term. A removed replica with an old term may have nothing else
  // that helps the others.
  if (message.commitTerm > 0) hearCommitted(raft, message);
  const { kind } = message;
  if (kind !== MessageKind.heartbeat && kind !== MessageKind.heartbeatAnswer) raft.wake();
  if (!settleTerm(raft, message)) return;
  if (kind === MessageKind.vote || kind === MessageKind.preVote) {
    if (!isKept(raft, message)) handleVote(raft, message);
    return;
  }
  switch (raft.role) {
    case Role.follower:
      stepFollower(raft, message);
      return;
    case Role.candidate:
    case Role.preCandidate:
      stepCandidate(raft, message);
      return;
    case Role.leader:
      stepLeader(raft, message);
      return;
    default:
      unreachable(raft.role);
  }
}

/**
 * Compares the term with this replica's. Returns false if the message needs no additional handling.
 */
function settleTerm(raft: RaftState, message: Message): boolean {
  const { kind, term } = message;
  if (term < raft.term) {
    answerOldTerm(raft, message);
    return false;
  }
  if (term === raft.term) return true;
  switch (kind) {
    case MessageKind.preVote:
      // A pre-vote request does not start the term that it asks for.
      return !isKept(raft, message);
    case MessageKind.preVoteAnswer:
      // A positive answer contains the requested term, a rejection the sender's current term.
      if (message.reject) becomeFollower(raft, term, noReplica);
      return true;
    case MessageKind.vote:
      if (isKept(raft, message)) return false;
      becomeFollower(raft, term, noReplica);
      return true;
    case MessageKind.append:
    case MessageKind.heartbeat:
    case MessageKind.snapshot:
      becomeFollower(raft, term, message.from);
      return true;
    default:
      becomeFollower(raft, term, noReplica);
      return true;
  }
}

/**
 * Sends the current term to a leader with an earlier one. This replica may have increased its term
 * in elections that the others ignored. Without this answer it could never rejoin the group.
 */
function answerOldTerm(raft: RaftState, message: Message): void {
  const { kind, from } = message;
  if (kind === MessageKind.vote || kind === MessageKind.preVote) {
    rejectOldVote(raft, message);
    return;
  }
  if (kind !== MessageKind.append && kind !== MessageKind.heartbeat) return;
  raft.send(new Message(MessageKind.appendAnswer, raft.id, from, raft.term));
}

function stepFollower(raft: RaftState, message: Message): void {
  switch (message.kind) {
    case MessageKind.append:
    case MessageKind.heartbeat:
    case MessageKind.snapshot:
      hearLeader(raft, message);
      return;
    case MessageKind.timeoutNow:
      // No pre-vote is needed, because the leader itself has requested the election.
      campaign(raft, true);
      return;
    default:
      // Ignore answers that were meant for an earlier role.
      return;
  }
}

function stepCandidate(raft: RaftState, message: Message): void {
  switch (message.kind) {
    case MessageKind.append:
    case MessageKind.heartbeat:
    case MessageKind.snapshot:
      // Another candidate was elected in this term.
      becomeFollower(raft, raft.term, message.from);
      hearLeader(raft, message);
      return;
    case MessageKind.voteAnswer:
      if (raft.role === Role.candidate) handleVoteAnswer(raft, message);
      return;
    case MessageKind.preVoteAnswer:
      // A candidate can still get answers to its pre-vote, which are not votes. A pre-candidate can
      // get a late vote for its current term.
      if (raft.role !== Role.preCandidate) return;
      if (message.reject || message.term > raft.term) handleVoteAnswer(raft, message);
      return;
    default:
      return;
  }
}

function hearLeader(raft: RaftState, message: Message): void {
  raft.electionElapsed = 0;
  raft.lead = message.from;
  switch (message.kind) {
    case MessageKind.append:
      handleAppend(raft, message);
      return;
    case MessageKind.heartbeat:
      handleHeartbeat(raft, message);
      return;
    default:
      handleSnapshot(raft, message);
  }
}

function stepLeader(raft: RaftState, message: Message): void {
  const from = raft.tracker.find(message.from);
  // Ignore replicas that were removed.
  if (from === undefined) return;
  if (message.kind === MessageKind.appendAnswer) handleAppendAnswer(raft, from, message);
  if (message.kind === MessageKind.heartbeatAnswer) handleHeartbeatAnswer(raft, from, message);
}
