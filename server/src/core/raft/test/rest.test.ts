/** When the replicas of a group without work can be ticked less often. */
import test from 'ava';
import { Role } from '../state.ts';
import { TestGroup } from './testing-group.ts';

/** A group whose replicas all rest. */
function restingGroup(): TestGroup {
  const group = new TestGroup(3);
  group.elect(1);
  group.propose(1, 'a');
  group.settle();
  group.tick(2);
  return group;
}

const restOf = (group: TestGroup): boolean[] => group.replicas.map(({ node }) => node.rests);

test('a group rests when all replicas have the whole log, and wakes up for an entry', (t) => {
  const group = restingGroup();
  t.deepEqual(restOf(group), [true, true, true]);
  group.propose(1, 'b');
  t.false(group.replica(1).node.rests);
  group.settle();
  t.deepEqual(restOf(group), [false, false, false]);
  group.tick(2);
  t.deepEqual(restOf(group), [true, true, true]);
  t.deepEqual(group.texts(3), ['a', 'b']);
});

test('a leader does not rest while a follower does not answer, lags or does not rest', (t) => {
  const group = restingGroup();
  group.cut.add(3);
  // Its host hears that the connection broke.
  group.replica(1).node.wake();
  group.tick(5);
  t.false(group.replica(1).node.rests);
  group.propose(1, 'b');
  group.settle();
  group.cut.delete(3);
  group.tick(1);
  t.false(group.replica(1).node.rests);
  group.tick(4);
  t.deepEqual(restOf(group), [true, true, true]);
  t.deepEqual(group.texts(3), ['a', 'b']);
  // This follower always answers without the flag.
  group.replica(1).node.wake();
  for (let tick = 0; tick < 5; tick += 1) {
    group.replica(1).tick();
    for (const { id } of group.replicas) while (group.replica(id).takeReady());
    group.collect();
    for (const message of group.bag) if (message.to === 3) message.mayRest = false;
    group.settle();
    t.false(group.replica(1).node.rests);
  }
});

test('a read and a hand-over wake a group up', (t) => {
  const group = restingGroup();
  group.replica(1).read(1);
  t.false(group.replica(1).node.rests);
  group.settle();
  t.deepEqual(group.replica(1).reads, [{ index: 3, token: 1 }]);
  group.tick(2);
  t.true(group.replica(1).node.rests);
  group.replica(1).node.transferLeader(2);
  t.false(group.replica(1).node.rests);
  group.settle();
  t.is(group.replica(2).node.role, Role.leader);
});

test('a replica that lost its leader wakes the others up, and a majority elects another one', (t) => {
  const group = restingGroup();
  group.cut.add(1);
  const [two, three] = [group.replica(2), group.replica(3)];
  two.node.leaderLost(1);
  two.node.campaign();
  group.settle();
  // It has heard nothing of a failure, and still keeps its leader.
  t.is(three.lead, 1);
  t.deepEqual([two.node.rests, three.node.rests], [false, false]);
  group.tick(40);
  t.is(group.leaders().length, 1);
  t.not(group.leaders()[0], group.replica(1));
});
