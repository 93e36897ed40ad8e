import { decodeTuple, encodeTuple, fieldPaths } from '@tuplet/proto';
import test from 'ava';
import { addressOf } from '../../../../base/file-address.ts';
import type { PartitionId, SessionId } from '../../../../base/ids.ts';
import type { ClaimKey, ClaimOptions, Settlement } from '../../../../schema/gen/log.ts';
import { describeRejection } from '../../../../schema/rejections.ts';
import { plainDefinition } from '../../../partition/grid/definition.ts';
import {
  any,
  applyDirectly,
  define,
  deliverBetween,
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
  withSession,
  write,
} from '../../test/testing-bed.ts';

const jobs = template('job', any);
const job = newTuple('job', new Uint8Array(10_000));
const options: ClaimOptions = { timeoutMs: undefined, failuresMax: 3, detached: false };
/** Room for three jobs. */
const limits = {
  joinedBytesMax: 30_000,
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
  settlement: Settlement,
): string {
  const claims = keys.map((key) => ({ ...key, settlement }));
  group.receive(1, mutate(group, undefined, { kind: 'settle', space: testSpace, claims }));
  group.settle();
  const result = group.take('result')[0]?.result;
  return result?.kind === 'unchanged'
    ? `${result.rejection && describeRejection(result.rejection).reason}`
    : `${result?.kind}`;
}

test('one request cannot end claims whose tuples are too large together [10.15]', (t) => {
  const { group, keys } = held(options);
  Object.assign(group.state.limits, { entryWorkMax: 35_000 });
  const complete = { kind: 'complete', tuples: [], outboxMessages: [] } as const;
  t.is(settle(group, keys, complete), 'REQUEST_TOO_LARGE');
  t.is(settle(group, keys, { kind: 'release', retryMs: 0 }), 'REQUEST_TOO_LARGE');
  t.is(settle(group, keys, { kind: 'extend', timeoutMs: 1_000 }), 'settled');
  t.is(settle(group, keys.slice(0, 3), complete), 'settled');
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

test('joined claims of large tuples end in several entries', (t) => {
  const anchor = { tuple: 2 ** 44 + 1_000, revision: 2 } as ClaimKey;
  const { group, keys } = held({ ...options, anchor });
  const from = 2 as PartitionId;
  const outboxMessages = keys.map((key, at) => ({
    number: at + 1,
    space: testSpace,
    tuples: [],
    completed: { claims: [anchor, key] },
  }));
  group.receiveLeader({ kind: 'deliver', from, outboxMessages });
  group.settle();
  t.is(group.state.tuples.count, 7);
  t.like(group.between, [{ message: { kind: 'delivered', number: 3 } }]);
  group.receiveLeader({ kind: 'claims-ended', from, claims: keys });
  t.is(group.proposed.length, 3);
  group.settle();
  t.is(group.state.tuples.counts().ready, 7);
});

for (const cause of ['their claims time out', 'their session ends'])
  test(`the steps of small tuples count towards the size of an entry if ${cause}`, (t) => {
    const { group, session, keys } = held({ ...options, timeoutMs: 50 }, newTuple('job', 1));
    settle(group, keys, { kind: 'step', name: 'load', result: job.bytes });
    const ready: number[] = [];
    group.onApplied = () => ready.push(group.state.tuples.counts().ready);
    if (cause === 'their session ends') applyDirectly(group, { kind: 'end', session });
    else group.pass(50);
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
  t.is(group.take('found')[0]?.tuples.length, 10);
});

test('a large tuple answers waiting reads in several turns', (t) => {
  const group = newGroup(1, limits);
  for (let call = 1; call <= 10; call += 1) group.receive(1, read(call, jobs));
  put(group, job);
  t.is(group.take('found').length, 4);
  while (group.leader?.hasSlices) group.leader.flush();
  t.is(group.take('found').length, 6);
});

for (const when of ['after', 'before'])
  test(`only a few large tuples can join a claim, if the takes come ${when} them [5.13]`, (t) => {
    const group = newGroup(1, limits);
    const session = withSession(group);
    const anchor = { tuple: 2 * 2 ** 44 + 1, revision: 2 } as ClaimKey;
    const join = (sequence: number, to = anchor): void => {
      const more = { query: query(jobs, { claim: { ...options, anchor: to } }) };
      group.receive(1, take(group, operation(session, sequence), jobs, more));
    };
    if (when === 'after') put(group, job, job, job, job, job);
    for (const sequence of [1, 2, 3, 4, 5]) join(sequence);
    if (when === 'before') group.receive(2, write(group, undefined, job, job, job, job, job));
    group.settle();
    join(6);
    const reasons = group.take('rejected').map(({ reason }) => reason);
    t.deepEqual(reasons, new Array(3).fill('REQUEST_TOO_LARGE'));
    join(7, { ...anchor, revision: 3 } as ClaimKey);
    group.settle();
    t.is(group.state.tuples.counts().claimed, 4);
  });

/** Ten large records, of which one entry can replace three. */
function withRecords(): TestingPartition {
  const group = newGroup(1, { ...limits, entryWorkMax: 35_000 });
  define(group, 'doc', { isUnique: true });
  for (let key = 0; key < 10; key += 1) put(group, newTuple('doc', key, new Uint8Array(10_000)));
  return group;
}

test('results from another partition are written in order, however much they replace [10.15]', (t) => {
  const group = withRecords();
  const sender = 2 as PartitionId;
  const older = Array.from({ length: 10 }, (_, key) => newTuple('doc', key, 'older'));
  const outboxMessages = [older, [newTuple('doc', 9, 'newer')]].map((tuples, at) => ({
    number: at + 1,
    space: testSpace,
    tuples,
  }));
  const freed: number[] = [];
  let bytes = group.state.tuples.bytesIn(testSpace);
  group.onApplied = () => {
    freed.push(bytes - group.state.tuples.bytesIn(testSpace));
    bytes = group.state.tuples.bytesIn(testSpace);
  };
  for (const _ of outboxMessages)
    group.receiveLeader({ kind: 'deliver', from: sender, outboxMessages });
  group.settle();
  t.false(
    group.between.some(({ to }) => to === sender),
    'unwritten results are not confirmed',
  );
  deliverBetween(group);
  t.true(Math.max(...freed) < 35_000);
  const keys = older.map((_, key) => encodeTuple(['doc', key]));
  group.receive(1, { kind: 'get', call: 1, space: testSpace, keys });
  const found = group.take('found')[0]?.tuples.map((tuple) => decodeTuple(tuple.bytes)[2]);
  t.deepEqual(found, [...new Array(9).fill('older'), 'newer']);
});

test('the large versions that wait for small jobs become ready in several entries [10.15]', (t) => {
  const group = newGroup(1, limits);
  const session = withSession(group);
  const keys = [1, 2, 3, 4, 5].flatMap((key) => {
    const replaces = template('doc', key, any);
    put(group, newTuple('doc', key, 'small'));
    group.receive(
      1,
      take(group, operation(session, key), replaces, {
        query: query(replaces, { claim: options }),
      }),
    );
    const tuples = [newTuple('doc', key, new Uint8Array(10_000))];
    group.receive(
      1,
      mutate(group, undefined, { kind: 'write', space: testSpace, tuples, replaces }),
    );
    group.settle();
    return group
      .take('result')
      .flatMap(handed)
      .map(({ id, revision }) => ({ tuple: id, revision }));
  });
  t.is(settle(group, keys, { kind: 'release', retryMs: 0 }), 'settled');
  t.is(group.state.tuples.counts().ready, 4);
  group.pass(1);
  group.settle();
  t.is(group.state.tuples.counts().ready, 5);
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
