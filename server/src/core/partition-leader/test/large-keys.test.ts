/** A key can be as large as its tuple, so work on many keys must pause or stop by their size. */

import { type FieldPath, fieldPaths } from '@tuplet/proto';
import test from 'ava';
import { present } from '../../../base/assert.ts';
import { addressOf } from '../../../base/file-address.ts';
import type { LogIndex, PartitionId, TupleId } from '../../../base/ids.ts';
import type { Cut } from '../../../schema/gen/map.ts';
import { noLimit } from '../../partition/grid/definition.ts';
import { encodeKey } from '../../partition/grid/key-checks.ts';
import { SnapshotCut } from '../../partition/snapshot/snapshot.ts';
import { SnapshotLoader } from '../../partition/snapshot/snapshot-load.ts';
import { divide } from '../../partition/splits/division.ts';
import { noFiles } from '../../partition/store/file-references.ts';
import { comparedBytes } from '../../partition/store/test/testing-meter.ts';
import { committing, deletion, incrementing } from '../../partition/test/testing-changes.ts';
import {
  any,
  applyDirectly,
  define,
  handed,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  read,
  type TestingPartition,
  take,
  template,
  testSlot,
  testSpace,
  withSession,
} from './testing-bed.ts';

const keyBytes = 500_000;
const jobCount = 80;
const keys = { space: testSpace, tags: ['job'], key: fieldPaths.slice(1, 2), hash: 1 };
const keyCut = { slot: testSlot, tags: [{ ...keys, slot: testSlot }] };
const claim = { timeoutMs: undefined, failuresMax: 0, detached: false };
const order = { field: fieldPaths[1] as FieldPath, isDescending: false };
const byKey = query(template('job', any), { order });

function withLargeKeys(...more: readonly number[]): {
  group: TestingPartition;
  ids: readonly TupleId[];
} {
  const group = newGroup(1);
  define(group, 'job', {});
  const write = (_: unknown, at: number) =>
    put(group, newTuple('job', `${at}`.padEnd(keyBytes), ...more));
  return { group, ids: Array.from({ length: jobCount }, write).flat() };
}

/** How many keys a function encodes. */
function countKeys(run: () => void, size = keyBytes): number {
  const before = comparedBytes();
  run();
  return Math.round((comparedBytes() - before) / size);
}

test('a new queue reads the running jobs in slices, and admits no job until it knows all [7.8]', (t) => {
  const { group, ids } = withLargeKeys();
  const session = withSession(group);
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

test('a job that changes while a queue counts the running ones keeps to the limit, and runs later [7.8]', (t) => {
  const { group, ids } = withLargeKeys(0);
  const [holder, taker] = [withSession(group), withSession(group, 2)];
  applyDirectly(group, {
    kind: 'hand',
    operation: operation(holder, 1),
    tuples: ids.slice(1),
    claim,
  });
  define(group, 'job', { isFair: true, total: { ...noLimit, atOnce: jobCount - 1 } });
  applyDirectly(
    group,
    committing(group.state, incrementing(template('job', any, any), 2, 1, ids[0])),
  );
  group.receive(1, take(group, operation(taker, 1), template('job', any, any)));
  while (group.leader?.hasSlices) group.settle();
  t.is(group.take('result').length, 0);
  applyDirectly(group, { kind: 'end', session: holder });
  t.is(handed(group.take('result')[0])[0]?.id, ids[0]);
});

test('waiting takes are compared with the large heads of ordered keys only up to a limit [7.10]', (t) => {
  // Even larger keys are not read for their hash.
  const size = 30_000;
  const group = newGroup(1, { comparedBytesMax: 8 * size });
  const session = withSession(group);
  define(group, 'job', { isOrdered: true });
  const write = (_: unknown, at: number) => put(group, newTuple('job', `${at}`.padEnd(size)));
  const ids = Array.from({ length: jobCount }, write).flat();
  for (let key = 1; key <= 1_000; key += 1)
    group.receive(1, take(group, operation(session, key), template('job', key)));
  while (group.leader?.hasSlices) group.settle();
  const count = countKeys(
    () => applyDirectly(group, { ...deletion(ids[0] as TupleId), operation: undefined }),
    size,
  );
  t.true(count > 0 && count < jobCount / 2, `${count} keys`);
});

test('a sorted read pauses between claimed tuples with large sort keys', (t) => {
  const { group, ids } = withLargeKeys();
  applyDirectly(group, {
    kind: 'hand',
    operation: operation(withSession(group), 1),
    tuples: ids,
    claim,
  });
  const sorted = read(1, byKey.template, { query: byKey, states: ['ready', 'claimed'] });
  t.true(countKeys(() => group.receive(1, sorted)) < 5);
});

test('sorted reads that large tuples wake continue in slices', (t) => {
  const group = newGroup(1);
  for (let call = 1; call <= 200; call += 1)
    group.receive(1, read(call, byKey.template, { query: byKey }));
  const large = newTuple('job', 'x'.repeat(keyBytes));
  const count = countKeys(() => put(group, large, large));
  t.true(count < 50, `${count} keys`);
});

test('neither a change of state nor a snapshot reads files to find the definitions of long tags', (t) => {
  const group = newGroup(1);
  const [defined, other] = ['t'.repeat(128), 't'.repeat(129)];
  define(group, defined, { isUnique: true, isFair: true });
  const ids = put(group, ...[defined, other].map((tag) => newTuple(tag, 1, new Uint8Array(2_000))));
  const { tuples, level } = group.state;
  // Each attempt to read this file throws.
  const address = addressOf({ file: 1, offset: 0, length: 10, checksum: 0 });
  for (const id of ids) tuples.moveOut(tuples.rowOf(id), address);
  t.notThrows(() => tuples.setState(tuples.rowOf(ids[1] as TupleId), 'dead'));
  const snapshot = new SnapshotCut(group.state, level);
  const loader = new SnapshotLoader({}, noFiles);
  for (let chunk = snapshot.next(); chunk !== undefined; chunk = snapshot.next()) loader.add(chunk);
  const loaded = loader.finish();
  t.deepEqual(loaded.tuples.tags.loads(testSpace, 0), [], 'the stub of a long tag is not a tag');
  const key = encodeKey(loaded, testSpace, newTuple(defined, 1).bytes);
  t.is('keys' in key && loaded.tuples.idOf(key.keys.rowWith(key.bytes)), ids[0] as TupleId);
});

test('the plan of a split samples fewer keys if they are large', (t) => {
  const { group } = withLargeKeys();
  const request = { kind: 'plan-split', only: undefined, byLoad: false, percent: 50 } as const;
  const { partition, leader } = group;
  const count = countKeys(() => leader?.planSplit({ ...request, partition }));
  t.true(count > 0 && count < jobCount / 2, `${count} keys`);
});

function countSplitSlices({ state }: TestingPartition, cut: Cut): number {
  const child = 3 as PartitionId;
  const command = {
    kind: 'split',
    attempt: 1 as LogIndex,
    child,
    cut,
    voters: [1],
    layout: 1,
  } as const;
  const { level, timestampMs, appliedIndex } = state;
  state.apply((appliedIndex + 1) as LogIndex, { level, timestampMs, command });
  return [...divide(state, present(state.division, 'the partition splits'), new Map())].length;
}

test('a split divides large tuples in small slices', (t) => {
  t.true(countSplitSlices(withLargeKeys().group, keyCut) > jobCount / 2);
});

test('a split pauses between the definitions that it copies', (t) => {
  const group = newGroup(1);
  for (let tag = 0; tag < 20; tag += 1) define(group, tag, {});
  t.true(countSplitSlices(group, { slot: testSlot }) >= 20);
});
