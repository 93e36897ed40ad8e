/** What the leader of a parent does for the tuples that its child may have (protocol Y5 to Y7). */

import test from 'ava';
import type { LogIndex, PartitionId, Slot, TupleId } from '../../../../base/ids.ts';
import type { ClaimKey } from '../../../../schema/gen/log.ts';
import { claimExists } from '../../../partition/jobs/job-life.ts';
import {
  applyDirectly,
  define,
  mutate,
  newGroup,
  newTuple,
  operation,
  put,
  type TestingPartition,
  template,
  testSlot,
  testSpace,
  withSession,
} from '../../test/testing-bed.ts';

const [other, child] = [2, 3] as [PartitionId, PartitionId];

function claimIn(partition: number): ClaimKey {
  return { tuple: (partition * 2 ** 44 + 9) as TupleId, revision: 1 as LogIndex };
}

/** The anchor began in the parent, and has moved to the child. */
const [anchor, joined] = [claimIn(1), claimIn(other)];

function split(group: TestingPartition): TestingPartition {
  const { partition: parent, state } = group;
  state.family.addChild({
    parent,
    child,
    cut: { slot: testSlot },
    index: state.appliedIndex,
    counter: 9,
  });
  return group;
}

test('a release does not return joined claims if its anchor can be in a child [6.17]', (t) => {
  const group = newGroup(1);
  const tuples = put(group, { ...newTuple('joined'), slot: 0 as Slot });
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: true, anchor };
  applyDirectly(group, {
    kind: 'hand',
    operation: operation(withSession(group), 1),
    tuples,
    claim,
  });
  const own = { tuple: tuples[0] as TupleId, revision: group.state.appliedIndex };
  split(group);
  const settlement = { kind: 'release', retryMs: 0 } as const;
  const claims = [{ ...anchor, settlement, joined: { claims: [own] } }];
  const settle = mutate(group, undefined, { kind: 'settle', space: testSpace, claims });
  group.receive(1, { ...settle, layout: child });
  group.settle();
  t.true(claimExists(group.state, own));
  t.deepEqual(group.kinds(), ['result']);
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

test('the question about an anchor that is gone goes on to the child [6.17]', (t) => {
  const group = split(newGroup(1));
  group.receiveLeader({ kind: 'claims-query', from: other, claims: [{ claim: joined, anchor }] });
  group.settle();
  t.like(group.between[0], { to: child, message: { kind: 'claims-query', from: other } });
});

test('a replace cannot move a tuple to another key that has the same hash', (t) => {
  const group = newGroup(1);
  define(group, 'job', {});
  Object.assign(group.state.definitions.ofTag(testSpace, 'job') ?? {}, { hashKey: () => 1 });
  put(group, newTuple('job', 1));
  const target = { kind: 'template', template: template('job', 1) } as const;
  group.receive(
    1,
    mutate(group, undefined, { kind: 'replace', space: testSpace, target, ...newTuple('job', 2) }),
  );
  group.settle();
  t.like(group.take('result'), [{ result: { rejection: { cause: 'other-key' } } }]);
});
