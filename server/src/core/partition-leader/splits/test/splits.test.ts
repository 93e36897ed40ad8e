/** What the leader of a parent does for the tuples that its child may have (protocol Y5 to Y7). */

import test from 'ava';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type TimestampMs,
  type TupleId,
} from '../../../../base/ids.ts';
import {
  attemptOf,
  incrementing,
  numbered,
  writing,
} from '../../../partition/test/testing-changes.ts';
import {
  define,
  mutate,
  newGroup,
  newTuple,
  put,
  TestingPartition,
  template,
  testSlot,
  testSpace,
  transaction,
} from '../../test/testing-bed.ts';

const [other, child] = [2, 3] as [PartitionId, PartitionId];

function split(group: TestingPartition): TestingPartition {
  const { partition: parent, state } = group;
  state.family.addChild({
    parent,
    child,
    cut: { slot: testSlot },
    index: state.appliedIndex,
    revision: state.revision,
    counter: 9,
    layout: 1,
  });
  return group;
}

test('a parent does not prepare a part that was routed before its split [6.17]', (t) => {
  const group = split(newGroup(1));
  const part = {
    partition: group.partition,
    changes: numbered([writing(newTuple('job'))]),
    reads: [],
  };
  group.receiveLeader({
    kind: 'prepare',
    attempt: attemptOf(other),
    age: 1,
    space: testSpace,
    part,
    isFirst: false,
  });
  t.like(group.between, [{ to: other, message: { verdict: { kind: 'moved', layout: 1 } } }]);
});

test('M8: a child ignores the messages for an earlier partition with its number [6.17]', (t) => {
  const [birth] = split(newGroup(1)).state.family.children;
  const group = new TestingPartition(child, {}, { splits: birth && [{ ...birth, layout: 3 }] });
  group.elect();
  const isConfirmed = (number: number, layout: number): boolean => {
    const outboxMessages = [{ number, space: testSpace, tuples: [], layout }];
    group.receiveLeader({ kind: 'deliver', from: other, outboxMessages });
    group.settle();
    return group.between.splice(0).length > 0;
  };
  t.false(isConfirmed(1, 1));
  t.true(isConfirmed(2, 3));
});

test('M8: a child stays until its merge has expired, also if it has closed long before [8.3]', (t) => {
  const [birth = t.fail()] = split(newGroup(1)).state.family.children;
  const group = newGroup(child);
  const { family, limits, revision, timestampMs } = group.state;
  const agoMs = (ms: number) => (timestampMs - ms) as TimestampMs;
  const closedAtMs = agoMs(limits.eventAgeMs);
  family.addMerge({ split: birth, layout: 2, counter: 9, revision, timestampMs: closedAtMs });
  t.true(group.leader?.isObsolete(closedAtMs));
  t.false(group.leader?.isObsolete(agoMs(1_000)));
  t.true(group.leader?.isObsolete(agoMs(-3_600_000)), 'the clock of the parent was wrong');
});

test('a parent confirms a message only after its child has the forwarded part [6.17]', (t) => {
  const group = split(newGroup(1));
  const sent = (): string[] => {
    group.settle();
    return group.between.splice(0).map(({ to, message }) => `${message.kind} ${to}`);
  };
  const outboxMessages = [{ number: 1, space: testSpace, tuples: [newTuple('result')] }];
  group.receiveLeader({ kind: 'deliver', from: other, outboxMessages });
  t.deepEqual(sent(), [`deliver ${child}`]);
  group.receiveLeader({ kind: 'delivered', from: child, number: 1 });
  group.pass(200);
  t.deepEqual(sent(), [`delivered ${other}`]);
});

test('a parent reports a claim as missing if it can be in a child [6.17]', (t) => {
  const group = split(newGroup(1));
  const claim = { tuple: idIn(1 as PartitionId, 9) as TupleId, revision: 1 as LogIndex };
  const changes = numbered([{ action: { kind: 'claim', claim, holders: 2 } }]);
  const part = { partition: group.partition, changes, reads: [] };
  group.receiveLeader({
    kind: 'prepare',
    attempt: attemptOf(other),
    age: 1,
    space: testSpace,
    part,
    isFirst: false,
    layout: 1,
  });
  group.settle();
  t.like(group.between, [{ message: { verdict: { kind: 'prepared', missing: [0] } } }]);
});

test('an increment cannot move a tuple to another key that has the same hash', (t) => {
  const group = newGroup(1);
  define(group, 'job', {});
  Object.assign(group.state.definitions.ofTag(testSpace, 'job') ?? {}, { hashKey: () => 1 });
  put(group, newTuple('job', 1));
  group.receive(1, mutate(group, undefined, transaction(incrementing(template('job', 1), 1, 1))));
  group.settle();
  t.like(group.take('result'), [{ result: { rejection: { cause: 'other-key' } } }]);
});
