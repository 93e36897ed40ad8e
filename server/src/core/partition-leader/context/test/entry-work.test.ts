import { fieldPaths } from '@tuplet/proto';
import test from 'ava';
import { addressOf } from '../../../../base/file-address.ts';
import type { PartitionId, SessionId } from '../../../../base/ids.ts';
import type { Change } from '../../../../schema/gen/coordination.ts';
import type { ClaimKey, ClaimOptions, Settlement } from '../../../../schema/gen/log.ts';
import { describeRejection } from '../../../../schema/rejections.ts';
import { plainDefinition } from '../../../partition/grid/definition.ts';
import {
  attemptOf,
  completing,
  preparing,
  putting,
} from '../../../partition/test/testing-changes.ts';
import {
  any,
  applyDirectly,
  define,
  handed,
  mutate,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  read,
  type TestingPartition,
  take,
  template,
  testSpace,
  transaction,
  withSession,
  write,
} from '../../test/testing-bed.ts';

const jobs = template('job', any);
const job = newTuple('job', new Uint8Array(10_000));
const options: ClaimOptions = { timeoutMs: undefined, failuresMax: 3, detached: false };
/** Room for three jobs. */
const limits = {
  batchWorkMax: 35_000,
  largeBytesMin: 20_000,
  batchBytesMax: 35_000,
  comparedBytesMax: 35_000,
};

/** A session has taken or claimed ten jobs. */
function held(
  claim?: ClaimOptions,
  tuple = job,
): { group: TestingPartition; session: SessionId; keys: ClaimKey[] } {
  const group = newGroup(1, limits);
  const session = withSession(group);
  put(group, ...Array.from({ length: 10 }, () => tuple));
  const more = { query: query(jobs, { max: 10, claim }) };
  group.receive(1, take(group, operation(session, 1), jobs, more));
  group.settle();
  const tuples = group.take('result').flatMap(handed);
  return { group, session, keys: tuples.map(({ id, revision }) => ({ tuple: id, revision })) };
}

function settle(
  group: TestingPartition,
  keys: readonly ClaimKey[],
  settlement: Settlement | 'complete',
): string {
  const change: Change =
    settlement === 'complete'
      ? transaction(...keys.map((key) => completing(key)))
      : { kind: 'settle', space: testSpace, claims: keys.map((key) => ({ ...key, settlement })) };
  group.receive(1, mutate(group, undefined, change));
  group.settle();
  const result = group.take('result')[0]?.result;
  return result?.kind === 'unchanged'
    ? `${result.rejection && describeRejection(result.rejection).reason}`
    : `${result?.kind}`;
}

test('one request cannot end claims whose tuples are too large together [10.15]', (t) => {
  const { group, keys } = held(options);
  Object.assign(group.state.limits, { entryWorkMax: 35_000 });
  t.is(settle(group, keys, 'complete'), 'REQUEST_TOO_LARGE');
  t.is(settle(group, keys, { kind: 'release', retryMs: 0 }), 'REQUEST_TOO_LARGE');
  t.is(settle(group, keys, { kind: 'extend', timeoutMs: 1_000 }), 'settled');
  t.is(settle(group, keys.slice(0, 3), 'complete'), 'committed');
  t.is(group.state.tuples.count, 7);
});

test('receipts for large tuples use several entries, and no tuple returns', (t) => {
  const { group, session, keys } = held();
  const { sequence, lowWatermark } = operation(session, 1, { lowWatermark: 2 });
  const receipts = keys.map(({ tuple }) => ({ sequence, tuple }));
  const asked = { call: 2, session, lowWatermark, receipts, returned: [], canWait: false };
  group.receive(1, { kind: 'acknowledge', ...asked });
  t.is(group.proposed.length, 4);
  group.settle();
  t.deepEqual(group.kinds(), ['done']);
  t.is(group.state.tuples.count, 0);
});

test('the outcomes of transactions with large tuples use several entries [10.15]', (t) => {
  const { group, keys } = held(options);
  const from = 2 as PartitionId;
  const outboxMessages = keys.map((key, at) => {
    const attempt = attemptOf(from, at);
    applyDirectly(group, preparing(group.state, attempt, completing(key)));
    return { number: at + 1, space: testSpace, tuples: [], resolution: { attempt, commits: true } };
  });
  group.receiveLeader({ kind: 'deliver', from, outboxMessages });
  group.settle();
  t.is(group.state.tuples.count, 7);
  t.like(group.between, [{ message: { kind: 'delivered', number: 3 } }]);
});

for (const cause of ['their claims time out', 'their session ends'])
  test(`the steps of small tuples count towards the size of an entry if ${cause}`, (t) => {
    const { group, session, keys } = held({ ...options, timeoutMs: 50 }, newTuple('job', 1));
    settle(group, keys, { kind: 'step', name: 'load', result: job.bytes });
    const ready: number[] = [];
    group.onApplied = () => ready.push(group.state.tuples.counts().ready);
    if (cause === 'their session ends') applyDirectly(group, { kind: 'end', session });
    group.pass(cause === 'their session ends' ? 1 : 50);
    group.settle();
    t.deepEqual(ready, [3, 6, 9, 10]);
  });

test('the end of a session does not read all its tuples from files for a waiting read', (t) => {
  const { group, session, keys } = held(options);
  const { tuples, files } = group.state;
  const address = addressOf({ file: 1, offset: 0, length: 10, checksum: 0 });
  for (const { tuple } of keys) tuples.moveOut(tuples.rowOf(tuple), address);
  group.receive(1, read(5, jobs, { query: query(jobs, { min: 10, max: 10 }) }));
  let reads = 0;
  const counted = (): Uint8Array => {
    reads += 1;
    return job.bytes;
  };
  Object.assign(files, { read: counted });
  const totals: number[] = [];
  group.onApplied = () => totals.push(reads);
  applyDirectly(group, { kind: 'end', session });
  t.true((totals[0] ?? 0) < 10, `${totals[0]} reads`);
  group.pass(1);
  group.settle();
  t.is(group.take('found')[0]?.tuples.length, 10);
});

test('a large tuple answers waiting reads in several turns', (t) => {
  const group = newGroup(1, limits);
  for (let call = 1; call <= 10; call += 1) group.receive(1, read(call, jobs));
  group.receive(1, write(group, undefined, job));
  group.commit();
  t.is(group.take('found').length, 4);
  while (group.leader?.hasSlices) group.leader.flush();
  t.is(group.take('found').length, 6);
});

/** Ten large records, of which one entry can replace three. */
function withRecords(): TestingPartition {
  const group = newGroup(1, { ...limits, entryWorkMax: 35_000 });
  define(group, 'doc', { isUnique: true });
  for (let key = 0; key < 10; key += 1) put(group, newTuple('doc', key, new Uint8Array(10_000)));
  return group;
}

test('one transaction cannot replace records that are too large together [10.15]', (t) => {
  const group = withRecords();
  const commit = (count: number): unknown => {
    const puts = Array.from({ length: count }, (_, key) => putting(newTuple('doc', key, 'small')));
    group.receive(1, mutate(group, undefined, transaction(...puts)));
    group.settle();
    return group.take('result')[0]?.result;
  };
  t.like(commit(10), { rejection: { cause: 'too-much-work' } });
  t.like(commit(2), { kind: 'committed' });
});

test('a replica that has missed the preparations of a unique key repeats them in slices', (t) => {
  const group = newGroup(1, limits);
  for (let key = 0; key < 10; key += 1) put(group, newTuple('doc', key, new Uint8Array(10_000)));
  const definition = {
    ...plainDefinition(['doc'], 1),
    key: fieldPaths.slice(1, 2),
    isUnique: true,
  };
  const command = { kind: 'define', space: testSpace, definition, isPreparation: false } as const;
  t.deepEqual(
    [1, 2, 3].map(() => group.state.prepareFor(command)),
    [false, false, true],
  );
});

test('a bug in the preparation of an entry is left to the entry, which can stop its partition', (t) => {
  const { state } = newGroup(1, limits);
  const definition = { ...plainDefinition(['doc'], 1), isUnique: true };
  state.dropped.has = () => {
    throw new Error('a bug');
  };
  t.true(state.prepareFor({ kind: 'define', space: testSpace, definition, isPreparation: false }));
});
