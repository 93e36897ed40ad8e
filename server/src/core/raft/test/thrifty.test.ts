import test from 'ava';
import { isCaughtUp } from '../caught-up.ts';
import { TestGroup, type TestReplica } from './testing-group.ts';

/** Replica 1 leads, and has committed an entry with replica 2 before 3 answered. */
function thriftyGroup(
  watched: number[] = [],
  options = {},
): { group: TestGroup; leader: TestReplica } {
  const group = new TestGroup(3, { lazyCommits: true, thrifty: true, ...options });
  for (const id of watched) group.watched.add(id);
  const leader = group.elect(1);
  group.tick(1);
  commit(group, 'first');
  return { group, leader };
}

function commit(group: TestGroup, text: string): void {
  group.propose(1, text);
  group.settle();
}

/** How many of the leader's entries the two followers lack. */
function lags(group: TestGroup): number[] {
  const lastOf = (id: number): number => group.replica(id).node.log.lastIndex;
  return [lastOf(1) - lastOf(2), lastOf(1) - lastOf(3)];
}

test('a follower that commits do not need gets their entries later, in one append', (t) => {
  const { group, leader } = thriftyGroup();
  for (const text of ['a', 'b', 'c']) commit(group, text);
  t.is(group.texts(1).at(-1), 'c');
  t.deepEqual(lags(group), [0, 3]);
  t.true(leader.node.hasDeferred);
  leader.node.sendDeferred();
  t.is(leader.node.messages.length, 1);
  group.settle();
  t.deepEqual(lags(group), [0, 0]);
  t.false(leader.node.hasDeferred);
});

test('if the follower in the majority fails, the deferred one takes its place', (t) => {
  const { group, leader } = thriftyGroup();
  group.cut.add(2);
  commit(group, 'a');
  t.is(group.texts(1).at(-1), 'first', 'a commit needs a majority');
  leader.node.sendDeferred();
  group.settle();
  t.is(group.texts(1).at(-1), 'a');
  commit(group, 'b');
  t.is(group.texts(1).at(-1), 'b', 'later commits do not wait');
});

test('a follower from which clients read events is never deferred', (t) => {
  const { group, leader } = thriftyGroup([3]);
  commit(group, 'a');
  t.deepEqual(lags(group), [0, 0]);
  t.false(leader.node.hasDeferred);
});

test('a deferred follower counts as caught up', (t) => {
  const { group, leader } = thriftyGroup();
  commit(group, 'a');
  t.deepEqual(lags(group), [0, 1]);
  t.true(isCaughtUp(leader.node.status(), 3));
});

test('a follower with a full window needs no `sendDeferred`, and is not caught up', (t) => {
  const { group, leader } = thriftyGroup([], { messageBytesMax: 100, inflightBytesMax: 1_000 });
  const large = 'x'.repeat(2_000);
  for (const text of ['small', large, large]) commit(group, text);
  leader.node.sendDeferred();
  // Only the first append arrives. Its answer ends the pause, although the window is still full.
  leader.takeReady();
  group.collect();
  group.bag.length = 1;
  group.settle();
  group.cut.add(3);
  t.deepEqual(lags(group), [0, 2]);
  t.false(leader.node.hasDeferred);
  t.false(isCaughtUp(leader.node.status(), 3));
});

test('a deferred follower can take over the leadership', (t) => {
  const { group, leader } = thriftyGroup();
  commit(group, 'a');
  leader.node.transferLeader(3);
  group.settle();
  t.deepEqual(group.leaders(), [group.replica(3)]);
  t.is(group.texts(3).at(-1), 'a');
});
