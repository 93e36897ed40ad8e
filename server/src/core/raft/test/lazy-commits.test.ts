import test from 'ava';
import { StepKind, Transition } from '../configuration-change.ts';
import { noBytes } from '../message.ts';
import { TestGroup, type TestReplica } from './testing-group.ts';

/** A group that has settled, with replica 1 as leader. */
function quietGroup(watched = [2, 3]): { readonly group: TestGroup; readonly leader: TestReplica } {
  const group = new TestGroup(3, { lazyCommits: true });
  for (const id of watched) group.watched.add(id);
  const leader = group.elect(1);
  group.tick(1);
  return { group, leader };
}

test('a new commit index is sent with the next entries, not in an append of its own', (t) => {
  const { group, leader } = quietGroup();
  group.propose(1, 'a');
  group.settle();
  t.deepEqual([group.texts(1), group.texts(2)], [['a'], []]);
  t.true(leader.node.owesCommits);
  group.propose(1, 'b');
  group.settle();
  t.deepEqual([group.texts(1), group.texts(2), group.texts(3)], [['a', 'b'], ['a'], ['a']]);
});

test('on request, the commit index is sent once, except to followers that already know it', (t) => {
  const { group, leader } = quietGroup();
  group.propose(1, 'a');
  group.settle();
  const { committed } = leader.node.log;
  leader.node.tellCommits(committed);
  group.settle();
  t.false(leader.node.owesCommits);
  t.deepEqual([group.texts(2), group.texts(3)], [['a'], ['a']]);
  group.propose(1, 'b');
  group.settle();
  leader.node.tellCommits(committed);
  t.false(leader.node.hasReady, 'the followers already know this commit index');
  t.true(leader.node.owesCommits);
});

test('only followers that want to know the commit index soon get it in an append of its own', (t) => {
  const { group, leader } = quietGroup([3]);
  group.propose(1, 'a');
  group.settle();
  leader.node.tellCommits(leader.node.log.committed);
  group.settle();
  t.deepEqual([group.texts(2), group.texts(3)], [[], ['a']]);
  t.false(leader.node.owesCommits);
});

test('a heartbeat also carries the commit index', (t) => {
  const { group, leader } = quietGroup();
  group.propose(1, 'a');
  group.settle();
  group.tick(1);
  t.deepEqual([group.texts(2), group.texts(3)], [['a'], ['a']]);
  t.false(leader.node.owesCommits);
});

test('no commit index is pending for an unreachable follower, or on a replica that follows', (t) => {
  const { group, leader } = quietGroup();
  group.cut.add(3);
  group.propose(1, 'a');
  group.settle();
  leader.node.tellCommits(leader.node.log.committed);
  group.settle();
  leader.node.status().members[2]?.becomeProbe();
  group.propose(1, 'b');
  group.settle();
  leader.node.tellCommits(leader.node.log.committed);
  leader.takeReady();
  t.false(leader.node.owesCommits, 'replica 3 is unreachable');
  t.false(group.replica(2).node.owesCommits);
});

test('the commit index of a configuration change is sent at once', (t) => {
  const { group, leader } = quietGroup();
  group.join(4);
  leader.node.proposeChange({
    transition: Transition.auto,
    steps: [{ kind: StepKind.learner, replica: 4 }],
    context: noBytes,
  });
  group.settle();
  t.deepEqual([...group.replica(2).configuration.learners], [4]);
});
