/**
 * Replicates entries from the leader to its followers, commits them, and asks again if a follower does
 * not confirm entries or a snapshot (Raft §5.3).
 */
import { assert } from '../../base/assert.ts';
import { type Progress, ProgressState } from './follower-progress.ts';
import { entriesBytes, Message, MessageKind, noEntries, noReplica } from './message.ts';
import type { RaftState } from './state.ts';

/** Leader: sends each follower the entries that it needs, or at least the commit index. */
export function broadcastAppend(raft: RaftState): void {
  for (const member of raft.tracker.members) {
    if (member.id !== raft.id) sendAppend(raft, member, true);
  }
}

/** Leader: sends its new entries to all followers that are neither paused nor deferred. */
export function broadcastNew(raft: RaftState): void {
  for (const member of raft.tracker.members) if (member.id !== raft.id) sendNew(raft, member);
}

function sendNew(raft: RaftState, to: Progress): void {
  while (!to.isDeferred && sendAppend(raft, to, false));
}

/** Leader: whether a follower could receive entries that it has not been sent yet. */
export function hasDeferred({ id, log, tracker }: RaftState): boolean {
  for (const member of tracker.members) {
    const isInLog = member.next >= log.firstIndex && member.next <= log.lastIndex;
    if (member.id !== id && isInLog && member.hasRoom()) return true;
  }
  return false;
}

/**
 * Leader: sends all followers the entries that they lack. They also get the next ones, until a commit shows
 * which of them answer first.
 */
export function sendDeferred(raft: RaftState): void {
  for (const member of raft.tracker.members) member.isDeferred = false;
  broadcastNew(raft);
}

/**
 * Leader: sends a follower entries from its `next` on, up to the limits for messages and flow
 * control. Sends an append without entries only if `evenEmpty` is set. Returns whether it has sent
 * anything.
 */
export function sendAppend(raft: RaftState, to: Progress, evenEmpty: boolean): boolean {
  if (to.isPaused()) return false;
  const { log } = raft;
  const previous = to.next - 1;
  const previousTerm = log.term(previous);
  // The follower needs compacted entries, so send a snapshot.
  if (previousTerm < 0) return sendSnapshot(raft, to);
  // If the window is full, an empty append still detects whether all previous ones were lost.
  const entries =
    to.state === ProgressState.replicate && to.inflights.full()
      ? noEntries
      : log.entriesFrom(to.next, raft.options.messageBytesMax);
  if (entries.length === 0 && !evenEmpty) return false;
  const message = new Message(MessageKind.append, raft.id, to.id, raft.term);
  message.index = previous;
  message.logTerm = previousTerm;
  message.entries = entries;
  message.commit = log.committed;
  raft.send(message);
  to.sentEntries(entries.length, entriesBytes(entries));
  to.sentCommit(log.committed);
  return true;
}

function sendSnapshot(raft: RaftState, to: Progress): boolean {
  // The follower may be down. When it sends a message, the leader tries again.
  if (!to.active) return false;
  const snapshot = raft.log.snapshot();
  if (snapshot === null) return false;
  assert(snapshot.index > 0, 'a snapshot must include an entry');
  to.becomeSnapshot(snapshot.index);
  const message = new Message(MessageKind.snapshot, raft.id, to.id, raft.term);
  message.snapshot = snapshot;
  raft.send(message);
  return true;
}

/**
 * Leader: asks whether a snapshot has arrived. The acknowledgement may be lost, and the follower
 * gets nothing else until then. If the snapshot has not arrived, the follower rejects this append,
 * which does no harm.
 */
function askForSnapshot(raft: RaftState, to: Progress): void {
  const term = raft.log.term(to.pendingSnapshot);
  // The entries after the snapshot were compacted, so the follower needs a newer one.
  if (term < 0) return;
  const message = new Message(MessageKind.append, raft.id, to.id, raft.term);
  message.index = to.pendingSnapshot;
  message.logTerm = term;
  message.commit = to.pendingSnapshot;
  raft.send(message);
}

/**
 * Leader: tells the followers that want to know it now that the log is committed up to `index`. See
 * `lazyCommits`.
 */
export function tellCommits(raft: RaftState, index: number): void {
  for (const member of raft.tracker.members) {
    if (member.id !== raft.id && member.owesCommit(index)) sendAppend(raft, member, true);
  }
}

/** Leader: whether a follower has entries that are committed, and wants to know it now. */
export function owesCommits(raft: RaftState): boolean {
  const { committed } = raft.log;
  for (const member of raft.tracker.members) {
    if (member.id !== raft.id && !member.isPaused() && member.owesCommit(committed)) return true;
  }
  return false;
}

/**
 * Leader: sends heartbeats to all members. They also confirm reads. `mayRest`: whether the members can
 * rest if the group has no work.
 */
export function broadcastHeartbeat(raft: RaftState, mayRest = false): void {
  const { log, reads, tracker } = raft;
  const round = reads.begin(log.committed, raft.hasCommittedInTerm());
  const rests = mayRest && isWithoutWork(raft);
  if (!rests) raft.wake();
  else if (raft.restRound === 0) raft.restRound = round;
  for (const member of tracker.members) {
    if (member.id === raft.id) {
      member.round = round;
      continue;
    }
    const message = new Message(MessageKind.heartbeat, raft.id, member.id, raft.term);
    // Never above `match`, because the follower may have other entries after that.
    message.commit = Math.min(member.match, log.committed);
    message.context = round;
    message.mayRest = rests;
    raft.send(message);
    member.sentCommit(message.commit);
  }
  reads.confirm(tracker.confirmedRound());
}

/** Leader: whether all members have the whole log, and nothing is in progress. */
function isWithoutWork({ id, log, tracker, transferTarget }: RaftState): boolean {
  const { applied, lastIndex } = log;
  if (applied < lastIndex || transferTarget !== noReplica) return false;
  for (const member of tracker.members)
    if (member.id !== id && member.match < lastIndex) return false;
  return true;
}

/**
 * Leader: commits the entries that a majority has. Returns whether the commit index has changed.
 * Entries of earlier terms are only committed together with one of this term (§5.4.2).
 */
export function maybeCommit(raft: RaftState): boolean {
  const { log } = raft;
  const index = raft.tracker.committedIndex();
  if (index <= log.committed || log.term(index) !== raft.term) return false;
  log.commitTo(index);
  if (raft.options.thrifty) deferSlowFollowers(raft);
  return true;
}

/** Defers the followers that this commit did not need, unless they are catching up or clients read events from them. */
function deferSlowFollowers({ id, log, tracker }: RaftState): void {
  for (const member of tracker.members) {
    const wasSentAll = member.isDeferred || member.next > log.committed;
    const isInStep = member.hasRoom() && wasSentAll && member.match >= member.backlogEnd;
    const mayWait = member.id !== id && isInStep && !member.wantsCommits;
    member.isDeferred = mayWait && member.match < log.committed;
  }
}

/** Leader: its own entries are on disk, so they count for the majority. */
export function acknowledgeOwn(raft: RaftState): void {
  if (raft.self()?.maybeUpdate(raft.log.durable) !== true) return;
  if (maybeCommit(raft) && !sendsCommitsLater(raft)) broadcastAppend(raft);
}

/** Leader: whether followers get the commit index with the next entries. See `lazyCommits`. */
function sendsCommitsLater({ options, log, pendingChangeIndex }: RaftState): boolean {
  return options.lazyCommits && pendingChangeIndex <= log.applied;
}

/** Follower: adds entries from the leader, and answers when they are on disk. */
export function handleAppend(raft: RaftState, message: Message): void {
  const { log } = raft;
  const answer = new Message(MessageKind.appendAnswer, raft.id, message.from, raft.term);
  if (message.index < log.committed) {
    // The message is old. All committed entries equal the leader's.
    answer.index = log.committed;
    raft.send(answer);
    return;
  }
  const last = log.maybeAppend(message.index, message.logTerm, message.entries, message.commit);
  if (last >= 0) {
    answer.index = last;
    raft.send(answer);
    return;
  }
  // Skip all entries whose terms cannot be in the leader's log.
  const hint = log.lastPossibleMatch(Math.min(message.index, log.lastIndex), message.logTerm);
  answer.index = message.index;
  answer.reject = true;
  answer.hint = hint;
  answer.logTerm = Math.max(log.term(hint), 0);
  raft.send(answer);
}

/**
 * Adds the commit index and its term to a message, so that the receiver learns which changes of the
 * configuration are committed.
 *
 * Without this, a group can get stuck. A replica that has a change in its log, but does not know
 * that it is committed, counts votes with the old configuration. It may then need the vote of a
 * removed replica, which may have a longer log and starts no elections.
 */
export function tellCommitted({ log }: RaftState, message: Message): void {
  message.commit = log.committed;
  message.commitTerm = log.term(log.committed);
}

/** Follower: uses the commit index in a heartbeat, and answers it. */
export function handleHeartbeat(raft: RaftState, message: Message): void {
  raft.log.commitTo(message.commit);
  raft.isResting = message.mayRest;
  const answer = new Message(MessageKind.heartbeatAnswer, raft.id, message.from, raft.term);
  answer.context = message.context;
  answer.isResting = raft.isResting;
  // A new leader may still count a removed replica, and then cannot commit without this.
  if (raft.log.committed > message.commit) tellCommitted(raft, answer);
  raft.send(answer);
}

/** Leader: handles a follower's answer to an append. */
export function handleAppendAnswer(raft: RaftState, from: Progress, message: Message): void {
  from.active = true;
  from.wantsCommits = message.wantsCommits;
  if (message.reject) {
    handleRejection(raft, from, message);
    return;
  }
  assert(
    message.index <= raft.log.lastIndex,
    'a member must not acknowledge entries that its leader lacks',
  );
  const recovered = from.match === message.index && from.state === ProgressState.probe;
  if (!from.maybeUpdate(message.index) && !recovered) return;
  if (from.state === ProgressState.probe) {
    from.becomeReplicate(raft.log.lastIndex);
  } else if (from.state === ProgressState.snapshot) {
    // Any snapshot is enough if the log continues from there.
    if (from.match + 1 >= raft.log.firstIndex) from.becomeReplicate(raft.log.lastIndex);
    // The leader has compacted the entries after this snapshot, so it must send a newer one.
    else if (from.match >= from.pendingSnapshot) from.becomeProbe();
  } else {
    from.inflights.freeTo(message.index);
  }
  const isLater = sendsCommitsLater(raft);
  if (maybeCommit(raft)) {
    if (!isLater) broadcastAppend(raft);
  } else if (!isLater && from.canBumpCommit(raft.log.committed)) sendAppend(raft, from, true);
  // The window may now have room for several messages.
  sendNew(raft, from);
  resumeHandOver(raft, from);
}

/**
 * Finds the next index to try after a rejection. Skips the leader's entries of all terms that
 * cannot be in the follower's log. So a probe needs one round trip per term and not per entry
 * (§5.3).
 */
function handleRejection(raft: RaftState, from: Progress, message: Message): void {
  // The follower already gets a snapshot with the missing entries.
  if (from.state === ProgressState.snapshot) return;
  const hint =
    message.logTerm > 0 ? raft.log.lastPossibleMatch(message.hint, message.logTerm) : message.hint;
  if (!from.maybeDecrease(message.index, hint)) return;
  if (from.state === ProgressState.replicate) from.becomeProbe();
  sendAppend(raft, from, true);
}

/** Leader: handles the answer to a heartbeat. */
export function handleHeartbeatAnswer(raft: RaftState, from: Progress, message: Message): void {
  from.active = true;
  from.paused = false;
  from.restRound = message.isResting ? message.context : 0;
  // An empty append detects whether all previous appends were lost.
  if (from.state === ProgressState.snapshot) askForSnapshot(raft, from);
  else if (from.match < raft.log.lastIndex || from.state === ProgressState.probe) {
    sendAppend(raft, from, true);
  }
  // Repeat the request to take over. It may be lost, or the follower had to apply a change first.
  resumeHandOver(raft, from);
  const round = message.context;
  if (round <= from.round || round > raft.reads.round) return;
  from.round = round;
  raft.reads.confirm(raft.tracker.confirmedRound());
}

function resumeHandOver(raft: RaftState, { id, match }: Progress): void {
  if (id === raft.transferTarget && match === raft.log.lastIndex) sendTimeoutNow(raft, id);
}

/**
 * Leader: asks the target of a transfer to start an election at once. The target has all entries.
 */
export function sendTimeoutNow(raft: RaftState, to: number): void {
  raft.send(new Message(MessageKind.timeoutNow, raft.id, to, raft.term));
}
