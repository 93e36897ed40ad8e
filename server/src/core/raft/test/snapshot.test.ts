import test from 'ava';
import { isCaughtUp } from '../caught-up.ts';
import { configurationOf } from '../configuration.ts';
import { StepKind, Transition } from '../configuration-change.ts';
import { Inflights, Progress, ProgressState } from '../follower-progress.ts';
import { Message, MessageKind, noBytes, type Snapshot } from '../message.ts';
import { TestGroup, type TestReplica, voteAnswer } from './testing-group.ts';

/** A group in which replica 3 has missed entries that replica 1 has compacted. */
function groupWithGap(): { group: TestGroup; one: TestReplica; three: TestReplica } {
  const group = new TestGroup(3);
  const one = group.elect(1);
  group.cut.add(3);
  for (const text of ['a', 'b', 'c']) group.propose(1, text);
  group.settle();
  one.compact();
  group.replica(2).compact();
  group.cut.clear();
  return { group, one, three: group.replica(3) };
}

function snapshotMessage(term: number, snapshot: Snapshot): Message {
  const message = new Message(MessageKind.snapshot, 1, 3, term);
  message.snapshot = snapshot;
  return message;
}

const at = (index: number, term: number): Snapshot => ({
  index,
  term,
  configuration: configurationOf([1, 2, 3]),
  payload: noBytes,
});

test('a follower that needs compacted entries gets a snapshot, then the log', (t) => {
  const { group, one, three } = groupWithGap();
  group.tick(3);
  t.is(three.storage.firstIndex(), one.storage.firstIndex());
  group.propose(1, 'd');
  group.settle();
  t.deepEqual(group.texts(3), ['d']);
  t.is(one.node.status().members[2]?.state, ProgressState.replicate);
});

test("a compacted entry is no conflict: the leader does not probe its follower's log further back", (t) => {
  const { group, one, three } = groupWithGap();
  const sent: number[] = [];
  for (let round = 0; round < 20; round += 1) {
    one.tick();
    for (const replica of group.replicas) replica.run();
    sent.push(...one.sent.filter(({ to }) => to === 3).map(({ kind }) => kind));
    group.collect();
    while (group.deliver());
  }
  t.is(sent.filter((kind) => kind === MessageKind.snapshot).length, 1);
  t.is(three.storage.lastIndex(), one.storage.lastIndex());
});

test('after a snapshot, a replica has caught up only when it confirms the entries after it', (t) => {
  const { group, one, three } = groupWithGap();
  group.propose(1, 'd');
  // The replica cannot read the entry, so it ignores the message.
  const hand = group.hand.bind(group);
  group.hand = (message) => {
    if (message.to !== three.id || message.entries.length === 0) hand(message);
  };
  group.tick(1);
  const progress = one.node.status().members[2];
  t.is(progress?.state, ProgressState.replicate);
  t.false(isCaughtUp(one.node.status(), 3));
  group.hand = hand;
  group.tick(3);
  t.true(isCaughtUp(one.node.status(), 3));
});

test('while a snapshot is being sent, nothing else is sent', (t) => {
  const { group, one } = groupWithGap();
  const exchange = (id: number): void => {
    group.replica(id).run();
    group.collect();
    while (group.deliver());
  };
  const progress = one.node.status().members[2];
  for (let round = 0; round < 5 && progress?.state !== ProgressState.snapshot; round += 1) {
    one.tick();
    for (const id of [1, 3]) exchange(id);
  }
  t.is(progress?.state, ProgressState.snapshot);
  one.run();
  t.true(one.sent.some(({ kind }) => kind === MessageKind.snapshot));
  one.sent = [];
  group.propose(1, 'd');
  one.run();
  t.deepEqual(
    one.sent.filter(({ to }) => to === 3),
    [],
  );
  t.true(progress?.isPaused());
});

test('a snapshot is resent once it is reported as lost', (t) => {
  const { group, one, three } = groupWithGap();
  const progress = one.node.status().members[2];
  for (let round = 0; round < 5 && progress?.state !== ProgressState.snapshot; round += 1) {
    one.tick();
    for (const replica of group.replicas) replica.run();
    group.collect();
    while (group.deliver());
  }
  one.run();
  one.sent = [];
  group.tick(5);
  t.is(progress?.state, ProgressState.snapshot, 'the leader does not know about the loss');
  t.not(three.storage.lastIndex(), one.storage.lastIndex());
  one.node.reportSnapshot(3, false);
  t.is(progress?.state, ProgressState.probe);
  t.is(progress?.next, (progress?.match ?? 0) + 1);
  group.tick(3);
  t.is(three.storage.lastIndex(), one.storage.lastIndex());
});

test('a follower that installed an outdated snapshot gets the newer one at once', (t) => {
  const { group, one, three } = groupWithGap();
  const held: Message[] = [];
  for (let round = 0; round < 20 && held.length === 0; round += 1) {
    one.tick();
    for (const replica of group.replicas) replica.run();
    // Delay the acknowledgement of replica 3's snapshot.
    const isHeld = ({ kind, reject }: Message): boolean =>
      kind === MessageKind.appendAnswer && !reject;
    held.push(...three.sent.filter(isHeld));
    three.sent = three.sent.filter((message) => !isHeld(message));
    group.collect();
    while (group.deliver());
  }
  group.cut.add(3);
  for (const text of ['d', 'e']) group.propose(1, text);
  group.settle();
  one.compact();
  group.cut.clear();
  for (const message of held) group.hand(message);
  group.settle();
  t.is(three.storage.lastIndex(), one.storage.lastIndex());
});

test('if the acknowledgement of a snapshot is lost, the leader asks for it and does not resend the snapshot', (t) => {
  const { group, one, three } = groupWithGap();
  const progress = one.node.status().members[2];
  const sent: number[] = [];
  const exchange = (isLost: (message: Message) => boolean): void => {
    one.tick();
    for (const replica of group.replicas) {
      replica.run();
      sent.push(...replica.sent.filter(({ to }) => to === 3).map(({ kind }) => kind));
      replica.sent = replica.sent.filter((message) => !isLost(message));
    }
    group.collect();
    while (group.deliver());
  };
  const isAcknowledgement = ({ kind, from, reject }: Message): boolean =>
    kind === MessageKind.appendAnswer && from === 3 && !reject;
  for (let round = 0; round < 20 && three.storage.lastIndex() < one.storage.lastIndex(); round += 1)
    exchange(isAcknowledgement);
  for (let round = 0; round < 3; round += 1) exchange(isAcknowledgement);
  t.is(three.storage.lastIndex(), one.storage.lastIndex());
  t.is(progress?.state, ProgressState.snapshot, 'the leader does not know about the arrival');
  for (let round = 0; round < 3; round += 1) exchange(() => false);
  t.is(progress?.state, ProgressState.replicate);
  t.is(sent.filter((kind) => kind === MessageKind.snapshot).length, 1);
});

test('after a snapshot is reported as arrived, replication continues behind it', (t) => {
  const progress = new Progress(3, 20, new Inflights(10, 1_000));
  progress.becomeSnapshot(15);
  progress.becomeProbe();
  t.is(progress.next, 16);
});

test('a snapshot older than the commit index changes nothing', (t) => {
  const group = new TestGroup(3);
  group.elect(1);
  for (const text of ['a', 'b']) group.propose(1, text);
  group.settle();
  const three = group.replica(3);
  const before = three.node.status();
  three.node.step(snapshotMessage(before.term, at(2, before.term)));
  three.run();
  t.deepEqual(three.node.status().committed, before.committed);
  t.is(three.storage.firstIndex(), 2);
  const [answer] = three.sent;
  t.deepEqual([answer?.kind, answer?.index], [MessageKind.appendAnswer, before.committed]);
});

test('an old snapshot does not undo the compaction of a log', (t) => {
  const group = new TestGroup(3);
  group.elect(1);
  for (const text of ['a', 'b']) group.propose(1, text);
  group.settle();
  group.tick(1);
  const three = group.replica(3);
  three.compact();
  const before = three.node.status();
  three.node.step(snapshotMessage(before.term, at(2, before.term)));
  three.run();
  const after = three.node.status();
  t.deepEqual(
    [after.committed, after.applied, after.lastIndex],
    [before.committed, before.applied, before.lastIndex],
  );
});

test('a snapshot whose entries all exist only advances the commit index', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  group.propose(1, 'a');
  one.run();
  group.collect();
  while (group.deliver());
  const three = group.replica(3);
  three.run();
  three.sent = [];
  const { lastIndex, term } = three.node.status();
  three.node.step(snapshotMessage(term, at(lastIndex, term)));
  three.run();
  t.is(three.node.status().committed, lastIndex);
  t.is(three.storage.firstIndex(), 2, 'its log is kept');
  t.deepEqual(group.texts(3), ['a']);
});

for (const durable of [true, false]) {
  test(`a snapshot replaces the old log, even if that is ${durable ? 'durable' : 'not written yet'}`, (t) => {
    const group = new TestGroup(3, { preVote: false, checkQuorum: false });
    const one = group.elect(1);
    const three = group.replica(3);
    // Replica 3 leads briefly, and writes entries that no other replica has.
    group.cut.add(1).add(2);
    three.node.campaign();
    three.run();
    three.node.step(voteAnswer(three, 2, true));
    for (const text of ['x', 'y', 'z', 'x', 'y', 'z']) group.propose(3, text);
    if (durable) three.run();
    const { term } = three.node;
    const { lastIndex } = three.node.log;
    t.true(lastIndex > 4);
    three.node.step(snapshotMessage(term + 1, at(4, one.node.term)));
    t.is(three.node.log.lastIndex, 4);
    three.run();
    t.is(three.storage.lastIndex(), 4);
    t.deepEqual(three.terms(), []);
    t.is(three.node.status().applied, 4);
  });
}

test('a replica does not campaign until its snapshot is installed', (t) => {
  const { three } = groupWithGap();
  const { term } = three.node;
  three.node.step(snapshotMessage(term, at(9, term)));
  t.is(three.node.campaign(), 'not-promotable');
  three.run();
  t.is(three.node.campaign(), 'begun');
});

test('a snapshot is sent only to a follower that has answered', (t) => {
  const { group, one } = groupWithGap();
  group.cut.add(3);
  group.tick(12);
  const progress = one.node.status().members[2];
  t.false(progress?.active);
  progress?.becomeProbe();
  group.propose(1, 'd');
  one.run();
  t.not(progress?.state, ProgressState.snapshot);
  t.false(one.sent.some(({ kind }) => kind === MessageKind.snapshot));
});

test('a snapshot is acknowledged only when it is durable', (t) => {
  const { three } = groupWithGap();
  three.run();
  three.sent = [];
  const { term } = three.node;
  three.node.step(snapshotMessage(term, at(9, term)));
  three.takeReady();
  t.deepEqual(three.sent, []);
  t.is(three.appends[0]?.snapshot?.index, 9);
  three.finishAppend();
  three.takeReady();
  t.is(three.sent[0]?.index, 9);
});

test('entries after a snapshot are applied after it', (t) => {
  const { group, three } = groupWithGap();
  group.tick(2);
  group.propose(1, 'd');
  group.settle();
  t.is(three.appliedIndex, group.replica(1).appliedIndex);
});

test('only existing entries can be compacted', (t) => {
  const group = new TestGroup(1);
  const one = group.elect(1);
  t.throws(() => one.storage.compact(99, one.configuration), { message: /must be in the log/ });
});

test('the last change of a log is at the end of a snapshot that is not installed yet', (t) => {
  const { group, one, three } = groupWithGap();
  t.true(three.node.lastChangeIndex <= three.storage.lastIndex());
  const snapshot = at(one.storage.lastIndex(), one.node.term);
  three.node.step(snapshotMessage(one.node.term, snapshot));
  t.is(three.node.log.incoming, snapshot);
  t.is(three.node.lastChangeIndex, snapshot.index);
  group.tick(3);
  const steps = [{ kind: StepKind.learner, replica: 9 }];
  one.node.proposeChange({ transition: Transition.auto, steps, context: noBytes });
  t.is(one.node.lastChangeIndex, one.node.log.lastIndex, 'an uncommitted change counts');
});
