/**
 * Changes the members of a group, transfers leaderships, and installs snapshots, which contain the
 * members.
 *
 * A change takes effect on a replica when it is *applied* there, as in etcd. (In §6 of the paper,
 * it takes effect when it is appended.) This is safe for three reasons: the leader logs a change
 * only after it has applied the previous one, a replica with a committed but unapplied change
 * starts no election, and a change of more than one voter uses a joint configuration.
 */
import { assert } from '../../base/assert.ts';
import { assertConfiguration, type Configuration, isJoint, isVoter } from './configuration.ts';
import {
  applyChange,
  type Change,
  type ChangeRejection,
  leavesJoint,
  Transition,
} from './configuration-change.ts';
import { decodeChange, encodeChange } from './configuration-change-codec.ts';
import type { Progress } from './follower-progress.ts';
import {
  Entry,
  EntryKind,
  Message,
  MessageKind,
  noBytes,
  noReplica,
  type Snapshot,
} from './message.ts';
import { broadcastAppend, maybeCommit, sendAppend, sendTimeoutNow } from './replication.ts';
import { type RaftState, Role } from './state.ts';

/** Why the leader does not log a change now. */
type ProposalRejection = ChangeRejection | 'change pending';

/**
 * Result of a proposal. `appended`: it is in the leader's log, and will be committed unless the
 * leader is replaced before. `replaced`: the change is invalid for this reason, and an empty entry
 * was logged instead. In all other cases nothing was logged.
 */
export type ProposeOutcome =
  | { readonly kind: 'appended' | 'no-leader' | 'removed' | 'transferring' }
  | { readonly kind: 'replaced'; readonly reason: ProposalRejection };

const appended: ProposeOutcome = { kind: 'appended' };
const noLeader: ProposeOutcome = { kind: 'no-leader' };
const removed: ProposeOutcome = { kind: 'removed' };
const transferring: ProposeOutcome = { kind: 'transferring' };

/** Result of a request to transfer the leadership. */
export type TransferOutcome = 'begun' | 'no-leader' | 'leading' | 'not-a-voter';

const leaveJointPayload = encodeChange({
  transition: Transition.auto,
  steps: [],
  context: noBytes,
});

/** Why this replica accepts no proposals now. Undefined if it does. */
export function proposalsStopped(raft: RaftState): ProposeOutcome | undefined {
  if (raft.role !== Role.leader) return noLeader;
  const self = raft.self();
  if (self === undefined || self.learner || raft.leavesAtIndex > raft.log.applied) return removed;
  return raft.transferTarget === noReplica ? undefined : transferring;
}

/** Leader: logs a change, or an empty entry if the change is invalid. */
export function proposeChange(raft: RaftState, payload: Uint8Array): ProposeOutcome {
  const stopped = proposalsStopped(raft);
  if (stopped !== undefined) return stopped;
  const reason = rejectionOf(raft, decodeChange(payload));
  if (reason === undefined) {
    logChange(raft, payload);
    return appended;
  }
  raft.log.push(new Entry(raft.term, raft.log.lastIndex + 1, EntryKind.normal, noBytes));
  return { kind: 'replaced', reason };
}

/** Leader: logs a valid change. */
export function logChange(raft: RaftState, payload: Uint8Array): void {
  const entry = new Entry(raft.term, raft.log.lastIndex + 1, EntryKind.change, payload);
  raft.log.push(entry);
  raft.pendingChangeIndex = entry.index;
  noteLeaving(raft, entry);
}

/**
 * Leader: if this change removes it as a voter, stores the index. From then on, it adds nothing to
 * its log. A replica that has this change, but does not know that it is committed, may still need
 * the leader's vote. With a longer log, the leader could not vote for it.
 */
export function noteLeaving(raft: RaftState, entry: Entry): void {
  const outcome = applyChange(raft.tracker.configuration, decodeChange(entry.payload));
  if (outcome.kind === 'changed' && !isVoter(outcome.configuration, raft.id)) {
    raft.leavesAtIndex = entry.index;
  }
}

function rejectionOf(raft: RaftState, change: Change): ProposalRejection | undefined {
  if (raft.pendingChangeIndex > raft.log.applied) return 'change pending';
  const { configuration } = raft.tracker;
  if (isJoint(configuration) && !leavesJoint(change)) return 'already joint';
  // No other change is running, so the new one will be applied to this configuration.
  const outcome = applyChange(configuration, change);
  return outcome.kind === 'rejected' ? outcome.reason : undefined;
}

/** The caller applies a change of the configuration, which now takes effect. */
export function applyChangeEntry(raft: RaftState, entry: Entry): Configuration {
  assert(entry.kind === EntryKind.change, 'the entry must be a change of the configuration');
  assert(entry.index <= raft.log.committed, 'only committed entries can be applied');
  if (entry.index <= raft.configurationIndex) return raft.tracker.configuration;
  const outcome = applyChange(raft.tracker.configuration, decodeChange(entry.payload));
  assert(outcome.kind === 'changed', 'a committed change must be valid');
  useConfiguration(raft, outcome.configuration, entry.index);
  return outcome.configuration;
}

/** Sets the configuration of the state machine at the start. */
export function startConfiguration(raft: RaftState, configuration: Configuration): void {
  assertConfiguration(configuration);
  useConfiguration(raft, configuration, raft.log.applied);
}

/** Uses a new configuration. A leader then checks what is committed and who leads. */
function useConfiguration(raft: RaftState, configuration: Configuration, index: number): void {
  raft.configurationIndex = index;
  raft.tracker.use(configuration, raft.log.lastIndex);
  if (raft.role !== Role.leader) return;
  if (!isVoter(configuration, raft.id)) {
    handOverIfRemoved(raft);
    return;
  }
  if (maybeCommit(raft)) {
    // The new configuration may need fewer acknowledgements.
    broadcastAppend(raft);
  } else {
    for (const member of raft.tracker.members) {
      if (member.id !== raft.id) sendAppend(raft, member, false);
    }
  }
  const target = raft.transferTarget;
  if (target !== noReplica && !isVoter(configuration, target)) raft.transferTarget = noReplica;
}

/**
 * Leader: if it is no longer a voter, transfers its leadership to the voter with the most complete
 * log. It prefers voters that have answered recently: others may have failed, and the group cannot
 * elect another leader while this one leads. Until the transfer, this leader continues to
 * replicate its log, without counting itself.
 */
export function handOverIfRemoved(raft: RaftState): void {
  if (isVoter(raft.tracker.configuration, raft.id)) return;
  const target = bestSuccessor(raft);
  if (target !== undefined) transferLeader(raft, target.id);
}

/** Leader: the other voter that should lead next. Undefined if there is no other voter. */
export function bestSuccessor(raft: RaftState): Progress | undefined {
  let best: Progress | undefined;
  for (const member of raft.tracker.members) {
    if (member.learner || member.id === raft.id) continue;
    if (best === undefined || isBetter(member, best)) best = member;
  }
  return best;
}

function isBetter(one: Progress, other: Progress): boolean {
  return one.active === other.active ? one.match > other.match : one.active;
}

/**
 * Leader: transfers the leadership to `target` (Ongaro 2014 §3.10). When the target has all
 * entries, it must start an election at once. Until then proposals are rejected, because the target
 * might otherwise never catch up. After an election timeout, the transfer is cancelled.
 */
export function transferLeader(raft: RaftState, target: number): TransferOutcome {
  if (raft.role !== Role.leader) return 'no-leader';
  if (target === raft.id) {
    raft.transferTarget = noReplica;
    return 'leading';
  }
  const progress = raft.tracker.find(target);
  if (progress === undefined || progress.learner) return 'not-a-voter';
  if (raft.transferTarget === target) return 'begun';
  raft.wake();
  raft.electionElapsed = 0;
  raft.transferTarget = target;
  if (progress.match === raft.log.lastIndex) sendTimeoutNow(raft, target);
  else sendAppend(raft, progress, true);
  return 'begun';
}

/**
 * Leader: ends an `autoLeave` configuration when it is applied. During a leadership transfer this
 * is rejected. The next leader then does it, or this one if the transfer fails.
 */
export function leaveJointIfDue(raft: RaftState): void {
  if (raft.role !== Role.leader || !raft.tracker.configuration.autoLeave) return;
  if (raft.log.applied >= raft.pendingChangeIndex) proposeChange(raft, leaveJointPayload);
}

/**
 * Follower: replaces its log by a snapshot that is newer than its commit index. The configuration
 * in the snapshot may not contain this replica yet, because the change that adds it may come later
 * in the log.
 */
export function handleSnapshot(raft: RaftState, message: Message): void {
  const { snapshot } = message;
  assert(snapshot !== null, 'a snapshot message must have a snapshot');
  const answer = new Message(MessageKind.appendAnswer, raft.id, message.from, raft.term);
  answer.index = restore(raft, snapshot) ? raft.log.lastIndex : raft.log.committed;
  raft.send(answer);
}

function restore(raft: RaftState, snapshot: Snapshot): boolean {
  const { log } = raft;
  if (snapshot.index <= log.committed) return false;
  assert(raft.role === Role.follower, 'only a follower can get a snapshot');
  if (log.term(snapshot.index) === snapshot.term) {
    // The log already contains these entries, so the snapshot only shows that they are committed.
    log.commitTo(snapshot.index);
    return false;
  }
  assertConfiguration(snapshot.configuration);
  log.restore(snapshot);
  useConfiguration(raft, snapshot.configuration, snapshot.index);
  return true;
}
