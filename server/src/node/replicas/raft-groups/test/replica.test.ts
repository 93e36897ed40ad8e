import test from 'ava';
import type { LogIndex } from '../../../../base/ids.ts';
import { configurationOf } from '../../../../core/raft/configuration.ts';
import { StepKind, Transition } from '../../../../core/raft/configuration-change.ts';
import { bestSuccessor } from '../../../../core/raft/membership.ts';
import { Message, MessageKind, noBytes } from '../../../../core/raft/message.ts';
import { emptyBatch } from './testing-groups.ts';
import { wordMembers } from './testing-word-group.ts';

const payload = new TextEncoder().encode('1 word');

test('a new commit index alone causes no write, and completes with the previous write', (t) => {
  const members = wordMembers(1);
  const { replica } = members.lead(1);
  const leader = members.of(1);
  leader.isDiskHeld = true;
  const first = replica.propose(payload) as LogIndex;
  t.is(leader.collect().writes[0]?.entries?.length, 1);
  replica.propose(payload);
  leader.collect();
  t.is(leader.batches.length, 2);
  leader.write();
  t.deepEqual(
    leader.collect(),
    emptyBatch(),
    'the first entry is committed, and no caller waits for the commit index',
  );
  t.is(replica.committed, first);
  const idle = emptyBatch();
  replica.writeCommit(idle);
  t.is(idle.writes[0]?.hardState?.commit, first, 'a timer writes the commit index');
  const later = emptyBatch();
  replica.writeCommit(later);
  t.deepEqual(later, emptyBatch(), 'once');
  // Writes must complete in order, so the second one has waited for this one.
  leader.write();
  leader.collect();
  t.is(replica.committed, (first + 1) as LogIndex);
  replica.verify();
});

test('a commit index is written with the next entries', (t) => {
  const members = wordMembers(1);
  const { replica } = members.lead(1);
  const leader = members.of(1);
  const first = replica.propose(payload) as LogIndex;
  leader.collect();
  leader.write();
  leader.collect();
  replica.propose(payload);
  const batch = leader.collect();
  t.deepEqual(
    batch.writes.map(({ hardState }) => hardState?.commit),
    [first],
  );
  const later = emptyBatch();
  replica.writeCommit(later);
  t.deepEqual(later, emptyBatch());
});

test('a new term is written at once, even if no message waits for it', (t) => {
  const members = wordMembers(3);
  members.lead(1);
  const follower = members.of(2);
  // The first message clears the vote of an earlier term, the second only changes the term.
  for (const term of [9, 10]) {
    // A rejection needs no answer.
    const rejection = new Message(MessageKind.preVoteAnswer, 3, 2, term);
    rejection.reject = true;
    follower.replica.step(rejection);
    const batch = follower.collect();
    t.deepEqual(follower.sent, []);
    t.is(batch.writes.length, 1);
    t.is(batch.writes[0]?.hardState?.term, term as never);
    follower.write();
  }
});

/** A follower with the leader's next entry, and the message that reports its commit. */
function withUnknownCommit(isDiskHeld: boolean) {
  const members = wordMembers(3);
  const leader = members.lead(1);
  const follower = members.of(2);
  const index = (leader.replica.lastIndex + 1) as LogIndex;
  members.loses = ({ to, commit }) => to === 2 && commit >= index;
  follower.isDiskHeld = isDiskHeld;
  leader.replica.propose(payload);
  members.exchange();
  const append = new Message(MessageKind.append, 1, 2, leader.replica.term);
  append.index = index;
  append.logTerm = leader.replica.term;
  append.commit = index;
  return { follower, index, append };
}

test('an acknowledgement without entries needs no write if its entries are durable', (t) => {
  const { follower, index, append } = withUnknownCommit(false);
  t.true(follower.replica.committed < index);
  follower.replica.step(append);
  t.deepEqual(follower.collect(), emptyBatch());
  t.deepEqual(
    follower.sent.map(({ kind, index: upTo }) => [kind, upTo]),
    [[MessageKind.appendAnswer, index as number]],
  );
  const idle = emptyBatch();
  follower.replica.writeCommit(idle);
  t.is(idle.writes[0]?.hardState?.commit, index, 'a timer writes the commit index');
});

test('an acknowledgement without entries waits until the entries it refers to are written', (t) => {
  const { follower, append } = withUnknownCommit(true);
  const writes = follower.batches.length;
  follower.replica.step(append);
  t.deepEqual(follower.collect(), emptyBatch(), 'the entry is already being written');
  t.is(follower.batches.length, writes);
  t.deepEqual(follower.sent, []);
  follower.write();
  follower.collect();
  t.deepEqual(
    follower.sent.map(({ kind }) => kind),
    [MessageKind.appendAnswer, MessageKind.appendAnswer],
  );
});

test('a vote is sent when it is durable', (t) => {
  const members = wordMembers(3);
  const voter = members.of(2);
  voter.isDiskHeld = true;
  const request = new Message(MessageKind.vote, 1, 2, 7);
  request.index = 3;
  request.logTerm = 1;
  voter.replica.step(request);
  const batch = voter.collect();
  t.is(batch.writes[0]?.hardState?.vote, 1);
  t.deepEqual(voter.sent, []);
  voter.write();
  voter.collect();
  t.deepEqual(
    voter.sent.map(({ kind, reject }) => [kind, reject]),
    [[MessageKind.voteAnswer, false]],
  );
});

test('no extra write is needed for entries that a running write makes durable', (t) => {
  const members = wordMembers(3);
  const leader = members.lead(1);
  leader.isDiskHeld = true;
  const index = leader.replica.propose(payload) as LogIndex;
  members.exchange();
  members.tick(1);
  t.is(leader.replica.committed, index, "the others are a majority without the leader's disk");
  t.is(
    leader.batches.length,
    1,
    'the commit index is written after the entry, without a write of its own',
  );
  leader.write();
  leader.isDiskHeld = false;
  members.exchange();
  t.is(leader.group.appliedIndex, index);
});

test('an entry is applied only when it is durable here, even if others have it', (t) => {
  const members = wordMembers(3);
  const leader = members.lead(1);
  leader.isDiskHeld = true;
  leader.group.propose('early', 0);
  members.exchange();
  members.tick(1);
  t.true(members.of(2).group.words.includes('early'));
  t.false(leader.group.words.includes('early'));
});

test('a single replica drops applied entries from memory, and keeps them once it has a learner', (t) => {
  const members = wordMembers(1);
  const leader = members.lead(1);
  for (let each = 0; each < 3; each += 1) leader.group.propose('before', 0);
  members.exchange();
  t.false(leader.replica.log.isSnapshotWanted);
  const learner = members.join(2);
  members.change(1, { kind: StepKind.learner, replica: 2 });
  members.tick(3);
  t.false(leader.replica.isAlone);
  t.true(leader.replica.log.isSnapshotWanted, 'the earlier entries are gone');
  // A snapshot as requested. Later entries are kept for the learner, applied or not.
  const { appliedIndex, appliedTerm } = leader.group;
  const configuration = configurationOf([1], [2]);
  leader.replica.snapshotCut({
    index: appliedIndex,
    term: appliedTerm,
    configuration,
    payload: noBytes,
  });
  t.false(leader.replica.log.isSnapshotWanted);
  members.loses = ({ to, kind }) => to === 2 && kind === MessageKind.append;
  leader.group.propose('after', 0);
  leader.group.propose('after', 0);
  members.exchange();
  t.is(leader.group.words.filter((word) => word === 'after').length, 2);
  members.tick(3);
  installAt(learner, ['all that was']);
  members.loses = () => false;
  members.tick(5);
  t.deepEqual(learner.group.words, ['all that was', 'after', 'after']);
  t.false(leader.replica.log.isSnapshotWanted);
});

test('a leader keeps log entries for a follower that is behind, within limits', (t) => {
  const members = wordMembers(3);
  const leader = members.lead(1);
  const late = members.of(3);
  const cutBehind = (keptBytesMax: number): void => {
    members.loses = ({ to, kind }) => to === 3 && kind === MessageKind.append;
    for (let each = 0; each < 3; each += 1) leader.group.propose('missed', 0);
    members.exchange();
    const { appliedIndex: index, appliedTerm: term } = leader.group;
    const { configuration } = leader.replica;
    const snapshot = { index, term, configuration, payload: noBytes };
    leader.replica.snapshotCut(snapshot, keptBytesMax);
    members.loses = () => false;
  };
  cutBehind(10_000);
  t.true(leader.replica.keptBytes > 0);
  members.tick(5);
  t.is(late.replica.installation, undefined);
  t.deepEqual(late.group.words, leader.group.words);
  t.is(leader.replica.keptBytes, 0, 'no follower needs the entries');
  cutBehind(100);
  t.is(leader.replica.keptBytes, 0);
  members.tick(5);
  t.is(late.replica.installation?.snapshot.index, leader.group.appliedIndex);
});

test('a leader does not keep entries for a follower that needs too many, or is away for long', (t) => {
  const members = wordMembers(5);
  const leader = members.lead(1);
  const cut = (keptBytesMax: number): void => {
    const { appliedIndex: index, appliedTerm: term } = leader.group;
    const { configuration } = leader.replica;
    leader.replica.snapshotCut({ index, term, configuration, payload: noBytes }, keptBytesMax);
  };
  members.loses = ({ to }) => to === 5;
  for (let each = 0; each < 50; each += 1) leader.group.propose('old', 0);
  members.exchange();
  members.tick(3);
  members.loses = ({ to, kind }) => to === 5 || (to === 4 && kind === MessageKind.append);
  leader.group.propose('new', 0);
  members.exchange();
  cut(1_000);
  t.true(leader.replica.keptBytes > 0);
  members.loses = ({ to }) => to === 5;
  members.tick(5);
  t.is(members.of(4).replica.installation, undefined, 'one missing entry needs no snapshot');
  t.deepEqual(members.of(4).group.words, leader.group.words);
  leader.group.propose('newer', 0);
  members.exchange();
  cut(1_000_000);
  t.is(leader.replica.keptBytes, 0, 'the fifth replica needs a snapshot anyway');
  members.loses = ({ to }) => to >= 4;
  leader.group.propose('newest', 0);
  members.exchange();
  cut(1_000_000);
  members.tick(595);
  t.true(leader.replica.keptBytes > 0);
  members.tick(20);
  t.is(leader.replica.keptBytes, 0);
});

test('a follower that answers but stores no entries gets a snapshot after a minute', (t) => {
  const members = wordMembers(3);
  const leader = members.lead(1);
  members.loses = ({ to, entries }) => to === 3 && entries.length > 0;
  leader.group.propose('missed', 0);
  members.exchange();
  const { appliedIndex: index, appliedTerm: term } = leader.group;
  const { configuration } = leader.replica;
  leader.replica.snapshotCut({ index, term, configuration, payload: noBytes }, 1_000_000);
  members.tick(595);
  t.true(leader.replica.keptBytes > 0);
  members.tick(20);
  t.is(leader.replica.keptBytes, 0);
  t.is(members.of(3).replica.installation?.snapshot.index, index);
});

/** Installs the snapshot that a member has requested. */
function installAt(
  member: ReturnType<ReturnType<typeof wordMembers>['of']>,
  words: readonly string[],
): void {
  const index = member.replica.installation?.snapshot.index as LogIndex;
  const past = {
    tailBytes: 0,
    olderTailBytes: 0,
    snapshotBytes: 1,
    appliedTerm: 2 as never,
    dataLevel: 0,
  };
  member.group.replaceState(words, index, past);
  member.replica.installed();
}

test('a single leader confirms reads at once, and one of three asks a majority first (L2)', (t) => {
  const alone = wordMembers(1);
  let runs = 0;
  const run = (): void => {
    runs += 1;
  };
  alone.lead(1).replica.confirm(run);
  t.is(runs, 1);
  const members = wordMembers(3);
  const { replica } = members.lead(1);
  replica.confirm(run);
  t.is(runs, 1);
  members.cut.add(2).add(3);
  members.exchange();
  members.tick(2);
  t.is(runs, 1, 'no follower has answered');
  members.cut.delete(3);
  members.tick(2);
  t.is(runs, 2, 'one of the two others is enough');
});

test('answers to heartbeats that were sent before a read do not confirm it (L2)', (t) => {
  const members = wordMembers(3);
  const { replica } = members.lead(1);
  const old: Message[] = [];
  members.loses = (message) => {
    if (message.to !== 1 || message.kind !== MessageKind.heartbeatAnswer) return false;
    old.push(message);
    return true;
  };
  members.tick(1);
  t.true(old.length > 0);
  let runs = 0;
  replica.confirm(() => (runs += 1));
  for (const message of old.splice(0)) replica.step(message);
  members.of(1).collect();
  t.is(runs, 0);
});

test('a snapshot cancels entries that were handed out but not applied', (t) => {
  const members = wordMembers(3);
  const leader = members.lead(1);
  const follower = members.of(3);
  members.tick(1);
  follower.isApplyHeld = true;
  for (const word of ['a', 'b']) leader.group.propose(word, 0);
  members.exchange();
  members.tick(1);
  t.true(follower.group.hasCommitted);
  members.cut.add(3);
  for (const word of ['c', 'd']) leader.group.propose(word, 0);
  members.exchange();
  const { appliedIndex, appliedTerm } = leader.group;
  const message = new Message(MessageKind.snapshot, 1, 3, leader.replica.term);
  const configuration = configurationOf([1, 2, 3]);
  message.snapshot = { index: appliedIndex, term: appliedTerm, configuration, payload: noBytes };
  follower.replica.step(message);
  const batch = follower.collect();
  t.deepEqual(batch.writes, [], 'the snapshot is written on its own');
  t.is(follower.replica.installation?.snapshot, message.snapshot);
  const words = leader.group.words.slice();
  installAt(follower, words);
  t.is(follower.replica.installation, undefined);
  t.false(follower.group.hasCommitted, 'the snapshot has a and b');
  follower.isApplyHeld = false;
  members.cut.clear();
  leader.group.propose('e', 0);
  members.exchange();
  members.tick(2);
  t.deepEqual(follower.group.words, [...words, 'e']);
  t.is(follower.group.installedCount, 1);
  follower.replica.verify();
});

test('a replica with a snapshot of only some committed entries can campaign', (t) => {
  const members = wordMembers(3);
  const leader = members.lead(1);
  const follower = members.of(3);
  members.tick(1);
  follower.isApplyHeld = true;
  for (const word of ['a', 'b', 'c']) leader.group.propose(word, 0);
  members.exchange();
  members.tick(1);
  follower.group.applyCommitted(follower.slice, 2);
  t.deepEqual(follower.group.words.slice(-2), ['a', 'b']);
  t.true(follower.group.hasCommitted);
  const { appliedIndex: index, appliedTerm: term } = follower.group;
  const configuration = configurationOf([1, 2, 3]);
  follower.replica.snapshotCut({ index, term, configuration, payload: noBytes });
  t.notThrows(() => follower.replica.campaign());
  follower.isApplyHeld = false;
  members.exchange();
  t.is(follower.group.words.at(-1), 'c');
});

test('the best successor is the voter with the longest log, and never a learner', (t) => {
  for (const [ahead, behind] of [
    [2, 3],
    [3, 2],
  ] as const) {
    const members = wordMembers(3);
    const { replica } = members.lead(1);
    members.loses = ({ to, from }) => to === behind || from === behind;
    replica.propose(payload);
    members.exchange();
    t.is(bestSuccessor(replica)?.id, ahead);
    const steps = [{ kind: StepKind.learner, replica: ahead }];
    replica.proposeChange({ transition: Transition.auto, steps, context: noBytes });
    members.loses = () => false;
    members.exchange();
    t.is(bestSuccessor(replica)?.id, behind);
  }
  t.is(bestSuccessor(wordMembers(1).lead(1).replica), undefined);
});
