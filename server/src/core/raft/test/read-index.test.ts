import test from 'ava';
import { isJoint } from '../configuration.ts';
import { StepKind, Transition } from '../configuration-change.ts';
import { MessageKind, noBytes } from '../message.ts';
import { Role } from '../state.ts';
import { TestGroup, type TestReplica } from './testing-group.ts';

const kindsOf = (replica: TestReplica): number[] => replica.sent.map(({ kind }) => kind);

test('a leader answers a read once a majority has answered its heartbeat round (thesis 6.4)', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  t.true(one.read(7));
  one.run();
  t.deepEqual(one.reads, []);
  t.deepEqual(kindsOf(one), [MessageKind.heartbeat, MessageKind.heartbeat]);
  group.cut.add(3);
  group.settle();
  t.deepEqual(one.reads, [{ index: one.node.status().committed, token: 7 }]);
});

test('reads between two Readys share a round', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  for (let token = 1; token <= 100; token += 1) one.read(token);
  one.run();
  t.is(one.sent.length, 2);
  group.settle();
  t.is(one.reads.length, 100);
});

test('a leader without a quorum answers no read', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  group.cut.add(1);
  group.tick(40);
  t.is(group.leaders()[0]?.node.role, Role.leader);
  one.read(1);
  group.settle();
  t.deepEqual(one.reads, []);
});

test('a deposed leader that does not know it answers no read', (t) => {
  const group = new TestGroup(3, { preVote: false, checkQuorum: false });
  const one = group.elect(1);
  group.cut.add(1);
  group.replica(2).node.campaign();
  group.settle();
  group.propose(2, 'new');
  group.settle();
  t.is(one.node.role, Role.leader);
  one.read(1);
  group.settle();
  group.cut.clear();
  one.tick(2);
  group.settle();
  t.deepEqual(one.reads, [], 'no answer after it has stepped down either');
});

test('a read of a lost leadership is not answered in a later one', (t) => {
  const group = new TestGroup(3, { preVote: false, checkQuorum: false });
  const one = group.elect(1);
  group.cut.add(1);
  group.replica(2).node.campaign();
  group.settle();
  group.propose(2, 'new');
  group.settle();
  // The index that it records is below the commit index of replica 2.
  one.read(1);
  one.run();
  one.sent = [];
  group.cut.clear();
  group.tick(2);
  t.is(one.node.role, Role.follower);
  group.elect(1);
  group.tick(2);
  t.deepEqual(one.reads, []);
});

test("no read is answered before an entry of the leader's own term is committed (thesis 6.4)", (t) => {
  const group = new TestGroup(3, { preVote: false, checkQuorum: false });
  const one = group.elect(1);
  const two = group.replica(2);
  // Replicas 2 and 3 have the entry, but do not know that it is committed.
  group.propose(1, 'a');
  one.run();
  group.collect();
  while (group.deliver());
  for (const id of [2, 3]) group.replica(id).run();
  group.collect();
  while (group.deliver());
  one.run();
  const committed = one.node.status().committed;
  one.sent = [];
  group.cut.add(1);
  // Replica 2 is elected, but its first entry is not replicated yet.
  two.node.campaign();
  two.run();
  group.collect();
  while (group.deliver());
  group.replica(3).run();
  group.collect();
  while (group.deliver());
  t.is(two.node.role, Role.leader);
  t.true(two.node.status().committed < committed, 'it does not know the commit index');
  t.true(two.read(1));
  two.run();
  t.deepEqual(two.reads, []);
  group.settle();
  t.is(two.reads.length, 1);
  t.true((two.reads[0]?.index ?? 0) >= committed);
});

test('a single replica also waits for its own entry, and then answers reads at once', (t) => {
  const group = new TestGroup(1, { preVote: false });
  const one = group.replica(1);
  one.node.campaign();
  one.takeReady();
  one.finishAppend();
  t.is(one.node.role, Role.leader);
  one.read(1);
  one.takeReady();
  t.deepEqual(one.reads, []);
  group.settle();
  t.is(one.reads.length, 1);
  one.read(2);
  one.takeReady();
  t.is(one.reads.length, 2);
  t.deepEqual(one.sent, []);
});

test('answers to an earlier round do not confirm a later read', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  one.tick();
  one.run();
  group.collect();
  const rounds = group.bag;
  group.bag = [];
  for (const message of rounds) group.hand(message);
  for (const id of [2, 3]) group.replica(id).run();
  // The answers are on their way when the read is requested.
  one.read(1);
  one.run();
  const heartbeats = one.sent;
  one.sent = [];
  group.collect();
  while (group.deliver());
  one.run();
  t.deepEqual(one.reads, []);
  for (const message of heartbeats) group.hand(message);
  group.settle();
  t.is(one.reads.length, 1);
});

test('after a lost round, the next heartbeat confirms its reads', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  one.read(1);
  one.run();
  one.sent = [];
  group.tick(1);
  t.is(one.reads.length, 1);
});

test('two reads with the same token get two answers', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  one.read(5);
  one.run();
  group.propose(1, 'a');
  one.read(5);
  group.settle();
  const [first, second] = one.reads;
  t.is(one.reads.length, 2);
  t.true((first?.index ?? 0) <= (second?.index ?? 0));
});

test('a replica that is the only voter in both halves of a joint configuration answers its own reads', (t) => {
  const group = new TestGroup(1);
  const one = group.elect(1);
  one.node.proposeChange({
    transition: Transition.explicit,
    steps: [{ kind: StepKind.learner, replica: 9 }],
    context: noBytes,
  });
  group.settle();
  t.true(isJoint(one.configuration));
  one.read(1);
  one.takeReady();
  one.takeReady();
  t.is(one.reads.length, 1);
});

test('a follower rejects reads', (t) => {
  const group = new TestGroup(3);
  t.false(group.replica(1).read(1));
});

test('the number of open rounds is limited, and additional reads share the next one', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  group.cut.add(2).add(3);
  for (let token = 1; token <= 50; token += 1) {
    one.read(token);
    one.run();
  }
  t.is(one.sent.length, 16);
  group.cut.clear();
  group.settle();
  t.is(one.reads.length, 50);
});
