/** A key can be as large as its tuple, so work on many keys must pause or stop by their size. */
import { fieldPaths, matching } from '@tuplet/proto';
import test from 'ava';
import { present } from '../../../base/assert.ts';
import type { LogIndex, PartitionId, TupleId } from '../../../base/ids.ts';
import { noLimit } from '../../partition/grid/definition.ts';
import { canCut } from '../../partition/splits/blockers.ts';
import { divide } from '../../partition/splits/division.ts';
import {
  any,
  applyDirectly,
  define,
  newGroup,
  newTuple,
  operation,
  put,
  type TestingPartition,
  take,
  template,
  testSlot,
  testSpace,
  withSession,
} from './testing-bed.ts';

const keyBytes = 500_000;
const jobCount = 80;
const keys = { space: testSpace, tags: ['job'], key: fieldPaths.slice(1, 2), hash: 0 };
const cut = { slot: testSlot, keys };

function withLargeKeys(): { group: TestingPartition; ids: readonly TupleId[] } {
  const group = newGroup(1);
  define(group, 'job', {});
  const write = (_: unknown, at: number) => put(group, newTuple('job', `${at}`.padEnd(keyBytes)));
  return { group, ids: Array.from({ length: jobCount }, write).flat() };
}

/** How many keys a function encodes. */
function countKeys(run: () => void): number {
  const before = matching.bytes;
  run();
  return Math.round((matching.bytes - before) / keyBytes);
}

test('a new queue reads the running jobs in slices, and admits no job until it knows all [7.8]', (t) => {
  const { group, ids } = withLargeKeys();
  const session = withSession(group);
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: false };
  applyDirectly(group, {
    kind: 'hand',
    operation: operation(session, 1),
    tuples: ids.slice(1),
    claim,
  });
  const slices = [
    countKeys(() => {
      define(group, 'job', { isFair: true, total: { ...noLimit, atOnce: jobCount - 1 } });
      group.receive(1, take(group, operation(session, 2), template('job', any)));
    }),
  ];
  while (group.leader?.hasSlices) slices.push(countKeys(() => group.leader?.flush()));
  t.true(slices.length > jobCount / 2 && Math.max(...slices) < 5, slices.join());
  group.settle();
  t.deepEqual(group.take('result'), []);
});

test('the plan of a split samples fewer keys if they are large', (t) => {
  const { group } = withLargeKeys();
  const request = { kind: 'plan-split', only: undefined, byLoad: false, percent: 50 } as const;
  const { partition, leader } = group;
  const count = countKeys(() => leader?.planSplit({ ...request, partition }));
  t.true(count > 0 && count < jobCount / 2, `${count} keys`);
});

test('a split divides large tuples in small slices', (t) => {
  const { state } = withLargeKeys().group;
  const child = 3 as PartitionId;
  const command = { kind: 'split', attempt: 1 as LogIndex, child, cut, voters: [1] } as const;
  const { level, timestampMs, appliedIndex } = state;
  state.apply((appliedIndex + 1) as LogIndex, { level, timestampMs, command });
  const slices = [...divide(state, present(state.division, 'the partition splits'), new Map())];
  t.true(slices.length > jobCount / 2, `${slices.length} slices`);
});

test('a split waits while its entry would have to compare too many versions', (t) => {
  const { group, ids } = withLargeKeys();
  const { jobs, tuples } = group.state;
  const [newer, ...older] = ids;
  const verdicts = [2, jobCount].map((count) => {
    for (const row of older.slice(0, count).map((id) => tuples.rowOf(id)))
      jobs.set(row, { ...jobs.of(row), newer });
    return canCut(group.state, cut);
  });
  t.deepEqual(verdicts, [true, false]);
});
