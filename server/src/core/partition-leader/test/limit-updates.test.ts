import test from 'ava';
import type { TimestampMs } from '../../../base/ids.ts';
import type { TakeLimit } from '../../../schema/gen/map.ts';
import {
  any,
  applyDirectly,
  newOldGroup,
  newTuple,
  noQuotas,
  operation,
  put,
  type TestingPartition,
  take,
  template,
  testSpace,
  withSession,
  write,
} from './testing-bed.ts';

const one: TakeLimit = { tag: 'job', fields: [], atOnce: 1, max: 0, perMs: 0 };

function limited(limit: TakeLimit): TestingPartition['map']['quotas'] {
  return new Map([[testSpace, { ...noQuotas, takeLimits: [limit] }]]);
}

function limits(group: TestingPartition): readonly TakeLimit[] | undefined {
  return group.state.takeLimits.of(testSpace)?.takeLimits;
}

test('the leader logs the take limits of its map once, and the next leader keeps them [7.15]', (t) => {
  const group = newOldGroup();
  group.map.quotas = limited(one);
  group.pass(10);
  t.deepEqual(
    group.proposed.map(({ kind }) => kind),
    ['limit'],
  );
  // The change comes while the first one is in flight.
  group.map.quotas = limited({ ...one, atOnce: 2 });
  group.pass(10);
  t.is(group.proposed.length, 1);
  group.settle();
  group.pass(10);
  group.settle();
  t.like(limits(group), [{ atOnce: 2 }]);
  group.elect();
  group.pass(20);
  t.deepEqual(group.proposed, []);
  group.map.quotas = new Map();
  group.pass(10);
  group.settle();
  t.is(limits(group), undefined);
});

test('a leader with an older map does not replace newer limits [7.15]', (t) => {
  const group = newOldGroup();
  const newer = { mapTimestampMs: 500 as TimestampMs, takeLimits: [one] };
  applyDirectly(group, { kind: 'limit', space: testSpace, ...newer });
  group.pass(10);
  group.settle();
  t.deepEqual(limits(group), [one]);
});

test('a waiting take does not get a limited tuple with its write [7.15]', (t) => {
  const group = newOldGroup();
  const session = withSession(group);
  group.map.quotas = limited(one);
  for (const sequence of [1, 2])
    group.receive(1, take(group, operation(session, sequence), template('job', any)));
  // The limit is still in flight.
  for (const job of [1, 2]) group.receive(1, write(group, undefined, newTuple('job', job)));
  group.settle();
  t.is(group.take('result').filter(({ result }) => result.kind === 'handed').length, 1);
  t.like(group.state.tuples.counts(testSpace), { handed: 1, queued: 1 });
});

test('a new leader continues a change of a limit that concerns many groups [7.15]', (t) => {
  const group = newOldGroup();
  group.map.quotas = limited({ ...one, fields: [1] });
  for (let round = 0; round < 4; round += 1)
    put(group, ...Array.from({ length: 600 }, (_, at) => newTuple('job', 2 * at + (round % 2))));
  group.map.quotas = limited({ ...one, fields: [1], atOnce: 2 });
  group.pass(10);
  group.settle();
  t.is(group.state.tuples.counts().queued, 1_200);
  group.elect();
  group.pass(10);
  group.settle();
  t.is(group.state.tuples.counts().queued, 0);
});
