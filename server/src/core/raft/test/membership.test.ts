import test from 'ava';
import * as fc from 'fast-check';
import { assertConfiguration, configurationOf, isJoint } from '../configuration.ts';
import {
  applyChange,
  type Change,
  type ChangeStep,
  changeSimply,
  StepKind,
  Transition,
} from '../configuration-change.ts';
import { decodeChange, encodeChange } from '../configuration-change-codec.ts';
import { EntryKind, Message, MessageKind, noBytes } from '../message.ts';
import { Role } from '../state.ts';
import { TestGroup } from './testing-group.ts';

function change(steps: readonly ChangeStep[], transition: Transition = Transition.auto): Change {
  return { transition, steps, context: noBytes };
}

const add = (replica: number): ChangeStep => ({ kind: StepKind.voter, replica });
const remove = (replica: number): ChangeStep => ({ kind: StepKind.remove, replica });
const learn = (replica: number): ChangeStep => ({ kind: StepKind.learner, replica });

test('a learner gets the log but has no vote', (t) => {
  const group = new TestGroup(1);
  const one = group.elect(1);
  group.join(2);
  t.is(one.node.proposeChange(change([learn(2)])).kind, 'appended');
  group.settle();
  t.deepEqual(one.configuration.learners, [2]);
  group.cut.add(2);
  group.propose(1, 'a');
  group.settle();
  t.deepEqual(group.texts(1), ['a']);
  group.cut.clear();
  group.tick(3);
  t.deepEqual(group.texts(2), ['a']);
  t.is(group.replica(2).node.campaign(), 'not-promotable');
});

test('a replica without a configuration votes, because a node that has missed a split has one [6.17]', (t) => {
  const group = new TestGroup(1);
  const one = group.elect(1);
  group.join(2);
  group.cut.add(2);
  one.node.proposeChange(change([add(2)]));
  group.settle();
  group.tick(30);
  t.not(one.node.role, Role.leader);
  t.deepEqual(group.replica(2).configuration.voters, []);
  group.cut.clear();
  group.tick(30);
  t.is(one.node.role, Role.leader);
});

test('a new member counts as active, so its leader does not step down before it can answer', (t) => {
  const group = new TestGroup(1);
  const one = group.elect(1);
  group.tick(9);
  one.node.proposeChange(change([add(2)]));
  group.settle();
  t.deepEqual(one.configuration.voters, [1, 2]);
  group.tick(1);
  t.is(one.node.role, Role.leader);
  group.tick(10);
  t.is(one.node.role, Role.follower, 'the grace period is over');
});

test('only one change is open at a time, and a second one becomes an empty entry', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  t.is(one.node.proposeChange(change([add(4)])).kind, 'appended');
  t.deepEqual(one.node.proposeChange(change([add(5)])), {
    kind: 'replaced',
    reason: 'change pending',
  });
  group.settle();
  t.deepEqual(one.configuration.voters, [1, 2, 3, 4]);
});

test('a new leader changes nothing until it has applied its whole log', (t) => {
  const group = new TestGroup(3, { preVote: false, checkQuorum: false });
  const exchange = (...ids: number[]): void => {
    for (const id of ids) group.replica(id).run();
    group.collect();
    while (group.deliver());
  };
  group.elect(1);
  group.propose(1, 'a');
  exchange(1);
  // Replicas 2 and 3 have the entry, which may be a change as far as they know.
  for (const id of [2, 3]) group.replica(id).run();
  group.cut.add(1);
  const two = group.replica(2);
  two.node.campaign();
  exchange(2);
  exchange(3);
  t.is(two.node.role, Role.leader);
  const rejected = { kind: 'replaced', reason: 'change pending' } as const;
  t.deepEqual(two.node.proposeChange(change([add(4)])), rejected);
  group.settle();
  t.is(two.node.proposeChange(change([add(4)])).kind, 'appended');
});

test('an impossible change is rejected by name when it is proposed', (t) => {
  const group = new TestGroup(1);
  const one = group.elect(1);
  const reasonOf = (wish: Change): string => {
    const outcome = one.node.proposeChange(wish);
    group.settle();
    return outcome.kind === 'replaced' ? outcome.reason : outcome.kind;
  };
  t.is(reasonOf(change([remove(1)])), 'no voters left');
  t.is(reasonOf(change([])), 'not joint');
  t.is(reasonOf(change([remove(1), learn(1)])), 'no voters left');
  t.is(reasonOf(change([learn(2)], Transition.explicit)), 'appended');
  t.is(reasonOf(change([add(3)])), 'already joint');
  t.is(reasonOf(change([])), 'appended');
  t.false(isJoint(one.configuration));
});

test('a replica with a committed change to apply does not campaign', (t) => {
  const group = new TestGroup(3, { preVote: false });
  const one = group.elect(1);
  one.node.proposeChange(change([add(4)]));
  one.run();
  group.collect();
  while (group.deliver());
  for (const id of [2, 3]) {
    group.replica(id).takeReady();
    while (group.replica(id).finishAppend());
    group.replica(id).takeReady();
  }
  group.collect();
  while (group.deliver());
  one.run();
  group.collect();
  while (group.deliver());
  const two = group.replica(2);
  two.takeReady();
  while (two.finishAppend());
  two.takeReady();
  t.true(two.applicable.some(({ kind }) => kind === EntryKind.change));
  t.is(two.node.campaign(), 'change-unapplied');
  while (two.finishApply());
  t.is(two.node.campaign(), 'begun');
});

test('a replica acknowledges a change only when the commit of the previous one is durable', (t) => {
  const group = new TestGroup(3, { preVote: false, checkQuorum: false });
  const one = group.elect(1);
  group.cut.add(3);
  for (const id of [4, 5]) {
    t.is(one.node.proposeChange(change([add(id)])).kind, 'appended');
    group.settle();
  }
  const two = group.replica(2);
  const logged = two.storage.entries();
  const changes = logged.filter(({ kind }) => kind === EntryKind.change);
  t.is(changes.length, 2);
  t.true(two.storage.hardState.commit >= (changes[0]?.index ?? 0));
  // After a restart it must first apply the first change, and can only then campaign.
  two.restart();
  t.is(two.node.campaign(), 'change-unapplied');
});

test('several voters are replaced through a joint configuration, which ends automatically', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  for (const id of [4, 5]) group.join(id);
  one.node.proposeChange(change([add(4), add(5), remove(2), remove(3)]));
  group.settle();
  group.tick(5);
  t.deepEqual(one.configuration, configurationOf([1, 4, 5]));
  t.deepEqual(group.replica(5).configuration, configurationOf([1, 4, 5]));
});

test('in a joint configuration, an entry needs a majority of both halves (thesis 4.3)', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  for (const id of [4, 5]) group.join(id);
  one.node.proposeChange(change([add(4), add(5), remove(2), remove(3)], Transition.explicit));
  group.settle();
  group.tick(3);
  t.true(isJoint(one.configuration));
  const { committed } = one.node.status();
  // Replicas 1, 4 and 5 are the whole incoming half. Of the outgoing half, only replica 1 is
  // available.
  group.cut.add(2).add(3);
  group.propose(1, 'a');
  group.settle();
  t.is(one.node.status().committed, committed);
  group.cut.delete(2);
  group.tick(3);
  t.true(one.node.status().committed > committed);
});

test('in a joint configuration, a leader needs a majority of both halves', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  for (const id of [4, 5]) group.join(id);
  one.node.proposeChange(change([add(4), add(5), remove(2), remove(3)], Transition.explicit));
  group.settle();
  group.tick(3);
  group.cut.add(1).add(2).add(3);
  group.tick(100);
  t.deepEqual(
    [4, 5].map((id) => group.replica(id).node.role === Role.leader),
    [false, false],
  );
  group.cut.delete(2);
  group.cut.delete(3);
  group.tick(100);
  t.is(group.leaders().length, 1);
});

test('a leader that is removed transfers leadership to a remaining replica', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  one.node.proposeChange(change([remove(1)]));
  group.tick(25);
  t.is(one.node.role, Role.follower);
  t.is(one.node.campaign(), 'not-promotable');
  const [leader] = group.leaders();
  t.not(leader?.id, 1);
  t.deepEqual(leader?.configuration, configurationOf([2, 3]));
});

test('a leader that is removed stays until another replica knows of its removal', (t) => {
  // Replica 2 will be alone. It has the change, but the messages with the commit and the transfer
  // are lost. It needs the vote of replica 1 to lead, but replica 1 has a longer log.
  const group = new TestGroup(2);
  const one = group.elect(1);
  one.node.proposeChange(change([remove(1)]));
  one.node.propose(noBytes);
  one.run();
  group.collect();
  while (group.deliver());
  group.replica(2).run();
  group.collect();
  while (group.deliver());
  one.node.propose(noBytes);
  one.run();
  one.sent = [];
  t.deepEqual(one.configuration, configurationOf([2]));
  t.is(one.node.role, Role.leader);
  t.is(group.propose(1, 'a'), 'removed');
  group.tick(40);
  t.is(group.replica(2).node.role, Role.leader);
  t.is(one.node.role, Role.follower);
});

test('a leader with its own removal in the log accepts no more proposals', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  t.is(one.node.proposeChange(change([remove(1)])).kind, 'appended');
  const last = one.node.log.lastIndex;
  t.is(group.propose(1, 'a'), 'removed');
  t.is(one.node.log.lastIndex, last);
});

test('a new leader that finds its own removal in its log accepts no proposals', (t) => {
  const group = new TestGroup(3, { preVote: false, checkQuorum: false });
  const exchange = (id: number): void => {
    group.replica(id).run();
    group.collect();
    while (group.deliver());
  };
  const one = group.elect(1);
  const two = group.replica(2);
  one.node.proposeChange(change([remove(2)]));
  exchange(1);
  for (const id of [2, 3]) group.replica(id).run();
  group.cut.add(1);
  two.node.campaign();
  exchange(2);
  exchange(3);
  t.is(two.node.role, Role.leader);
  t.is(group.propose(2, 'a'), 'removed');
});

test('the last remaining replica can lead even if the removed leader crashed before announcing it', (t) => {
  const group = new TestGroup(2, { preVote: false });
  const one = group.elect(1);
  one.node.proposeChange(change([remove(1)]));
  one.run();
  group.collect();
  while (group.deliver());
  // If this were logged, replica 2 would lack it and never get the vote of replica 1.
  t.is(group.propose(1, 'later'), 'removed');
  one.run();
  one.sent = [];
  group.replica(2).run();
  group.collect();
  while (group.deliver());
  // Replica 1 has applied its removal, but all messages to replica 2 about it are lost.
  one.run();
  t.deepEqual(one.configuration, configurationOf([2]));
  one.restart();
  group.tick(100);
  t.is(group.replica(2).node.role, Role.leader);
  t.is(group.propose(2, 'a'), 'appended');
  group.settle();
  t.deepEqual(group.texts(2), ['a']);
});

test('the last remaining replica learns of a removal from the removed one, even if that has a longer log', (t) => {
  const group = new TestGroup(2, { preVote: false });
  const [one, two] = [group.replica(1), group.elect(2)];
  two.node.proposeChange(change([remove(1)]));
  two.run();
  // Replica 1 gets this entry before replica 2 has written it.
  group.propose(2, 'longer');
  two.takeReady();
  for (const replica of [one, two, one]) {
    group.collect();
    while (group.deliver());
    if (replica === one) one.run();
    else while (two.takeReady());
  }
  t.deepEqual(one.configuration, configurationOf([2]));
  two.restart();
  t.deepEqual(
    two.configuration,
    configurationOf([1, 2]),
    'replica 2 does not know about the removal yet',
  );
  t.true(two.node.log.lastIndex < one.node.log.lastIndex);
  t.is(one.node.campaign(), 'not-promotable');
  group.tick(60);
  t.is(two.node.role, Role.leader);
  t.deepEqual(two.configuration, configurationOf([2]));
});

test('the commit index in a vote request counts only if its entry is the same', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  group.cut.add(2);
  group.cut.add(3);
  group.propose(1, 'a');
  group.settle();
  const { committed, lastIndex, term } = one.node.status();
  t.true(committed < lastIndex);
  const tell = (commit: number, commitTerm: number): number => {
    one.restart();
    const request = new Message(MessageKind.preVote, 2, 1, term + 1);
    [request.commit, request.commitTerm] = [commit, commitTerm];
    one.node.step(request);
    return one.node.status().committed;
  };
  t.is(tell(lastIndex, term + 1), committed);
  t.is(tell(lastIndex + 1, term), committed);
  t.is(tell(lastIndex, term), lastIndex);
  // The commit index in a rejection counts too, even from a replica that has missed a term.
  one.restart();
  one.node.step(new Message(MessageKind.vote, 3, 1, term + 1));
  t.true(one.node.status().committed < lastIndex);
  const rejection = new Message(MessageKind.preVoteAnswer, 2, 1, term);
  [rejection.reject, rejection.commit, rejection.commitTerm] = [true, lastIndex, term];
  one.node.step(rejection);
  t.is(one.node.status().committed, lastIndex);
});

test('a leader learns from a follower what was committed before its term', (t) => {
  // It can still count a removed replica, which never confirms anything again.
  const group = new TestGroup(3);
  const one = group.elect(1);
  const two = group.replica(2);
  group.cut.add(3);
  group.propose(1, 'a');
  group.settle();
  group.cut.add(2);
  group.propose(1, 'b');
  group.settle();
  const { lastIndex, term } = one.node.status();
  const heartbeat = new Message(MessageKind.heartbeat, 1, 2, term);
  const answerTo = (commit: number): Message | undefined => {
    heartbeat.commit = commit;
    two.sent = [];
    two.node.step(heartbeat);
    two.run();
    return two.sent.find(({ kind }) => kind === MessageKind.heartbeatAnswer);
  };
  const known = two.node.status().committed;
  t.is(answerTo(known)?.commitTerm, 0, 'it has nothing to tell');
  t.like(answerTo(known - 1), { commit: known, commitTerm: term });

  t.true(one.node.status().committed < lastIndex);
  const answer = new Message(MessageKind.heartbeatAnswer, 2, 1, term);
  [answer.commit, answer.commitTerm] = [lastIndex, term];
  one.node.step(answer);
  t.is(one.node.status().committed, lastIndex);
  t.is(one.node.role, Role.leader);
});

test('a leader that is removed chooses another target if the first does not answer', (t) => {
  const group = new TestGroup(4);
  const one = group.elect(1);
  one.node.proposeChange(change([remove(1)]));
  one.run();
  for (const id of [2, 3, 4]) {
    group.collect();
    while (group.deliver());
    group.replica(id).run();
  }
  group.collect();
  while (group.deliver());
  one.run();
  t.deepEqual(one.configuration, configurationOf([2, 3, 4]));
  // All replicas have the same log, and the chosen target is gone.
  const asked = one.node.status().transferTarget;
  group.cut.add(asked);
  group.tick(25);
  const [leader] = group.leaders().filter(({ id }) => id !== 1);
  t.truthy(leader);
});

test('a leader that became a learner accepts no proposals, even if its transfer is cancelled', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  one.node.proposeChange(change([learn(1)]));
  one.run();
  for (const id of [2, 3]) {
    group.collect();
    while (group.deliver());
    group.replica(id).run();
  }
  group.collect();
  while (group.deliver());
  one.run();
  t.deepEqual(one.configuration, configurationOf([2, 3], [1]));
  one.node.transferLeader(1);
  t.is(one.node.role, Role.leader);
  t.is(group.propose(1, 'a'), 'removed');
});

test('answers from a removed replica are ignored', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  const three = group.replica(3);
  group.propose(1, 'a');
  one.run();
  group.collect();
  while (group.deliver());
  three.run();
  const answer = three.sent[0];
  group.settle();
  one.node.proposeChange(change([remove(3)]));
  group.settle();
  if (answer === undefined) return t.fail('an answer was sent');
  t.is(one.node.step(answer), 'unknown-replica');
});

test('leaving a joint configuration needs no bytes, so that it is never rejected', (t) => {
  const leave = change([]);
  t.is(encodeChange(leave).length, 0);
  t.deepEqual(decodeChange(noBytes), leave);
});

test('a joint configuration also ends after a failed transfer', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  group.join(4);
  group.cut.add(2);
  one.node.proposeChange(change([add(4), remove(3)], Transition.implicit));
  one.run();
  group.collect();
  one.node.transferLeader(2);
  group.settle();
  t.true(isJoint(one.configuration));
  t.is(one.node.status().transferTarget, 2);
  // No other proposal triggers the next step.
  group.tick(10);
  group.cut.clear();
  group.tick(10);
  t.deepEqual(one.configuration, configurationOf([1, 2, 4]));
});

test('a transfer to a removed replica is cancelled', (t) => {
  const group = new TestGroup(4);
  const one = group.elect(1);
  group.cut.add(4);
  one.node.proposeChange(change([remove(4)]));
  one.run();
  group.collect();
  one.node.transferLeader(4);
  t.is(one.node.status().transferTarget, 4);
  group.settle();
  t.is(one.node.status().transferTarget, 0);
});

test('a simple change adds or removes at most one voter', (t) => {
  const from = configurationOf([1, 2, 3]);
  const reasonOf = (steps: readonly ChangeStep[]): string => {
    const outcome = changeSimply(from, steps);
    return outcome.kind === 'rejected' ? outcome.reason : outcome.kind;
  };
  t.is(reasonOf([add(4), learn(5)]), 'changed');
  t.is(reasonOf([add(4), add(5)]), 'more than one voter');
  t.is(reasonOf([add(4), remove(3)]), 'more than one voter');
  t.is(reasonOf([add(4), remove(4)]), 'changed');
});

test('a voter that becomes a learner keeps its vote until the joint configuration ends', (t) => {
  const from = configurationOf([1, 2, 3]);
  const joint = applyChange(from, change([learn(3)], Transition.explicit));
  if (joint.kind !== 'changed') return t.fail(joint.reason);
  t.deepEqual(joint.configuration.learnersNext, [3]);
  t.deepEqual(joint.configuration.learners, []);
  const left = applyChange(joint.configuration, change([]));
  if (left.kind !== 'changed') return t.fail(left.reason);
  t.deepEqual(left.configuration, configurationOf([1, 2], [3]));
});

const anyStep = fc.record({
  kind: fc.constantFrom(...Object.values(StepKind)),
  replica: fc.integer({ min: 0, max: 6 }),
});
const anyChange = fc.record({
  transition: fc.constantFrom(...Object.values(Transition)),
  steps: fc.array(anyStep, { maxLength: 5 }),
  context: fc.uint8Array({ maxLength: 5 }),
});

test('changes survive being encoded', async (t) => {
  await fc.assert(
    fc.property(anyChange, (wish) => t.deepEqual(decodeChange(encodeChange(wish)), wish)),
  );
});

test('after any sequence of changes, configurations are valid and majorities overlap', async (t) => {
  await fc.assert(
    fc.property(fc.array(anyChange, { maxLength: 12 }), (wishes) => {
      let before = configurationOf([1, 2, 3]);
      for (const wish of wishes) {
        const outcome = applyChange(before, wish);
        if (outcome.kind === 'rejected') continue;
        const after = outcome.configuration;
        assertConfiguration(after);
        t.true(after.voters.length > 0);
        const kept = before.voters.filter((id) => after.voters.includes(id)).length;
        const moved = before.voters.length + after.voters.length - 2 * kept;
        if (isJoint(after)) t.deepEqual(after.outgoing, before.voters);
        else if (isJoint(before)) t.deepEqual(after.voters, before.voters);
        else t.true(moved <= 1);
        before = after;
      }
    }),
  );
});
