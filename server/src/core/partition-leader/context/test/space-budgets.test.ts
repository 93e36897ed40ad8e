import test from 'ava';
import type { SessionId } from '../../../../base/ids.ts';
import type { Change } from '../../../../schema/gen/coordination.ts';
import type { Settlement } from '../../../../schema/gen/log.ts';
import { Lineage } from '../../../cluster/lineage.ts';
import { noJob } from '../../../partition/jobs/job.ts';
import { writtenTupleBytes } from '../../../partition/sessions/sessions.ts';
import { completing, incrementing } from '../../../partition/test/testing-changes.ts';
import {
  any,
  applyDirectly,
  handed,
  mutate,
  newGroup,
  newTuple,
  noQuotas,
  operation,
  put,
  query,
  storedInt,
  type TestingPartition,
  take,
  template,
  testSpace,
  transaction,
  withSession,
} from '../../test/testing-bed.ts';

const mebibyte = 2 ** 20;
const budget = 16 * mebibyte;

/** A partition whose space has a quota of 2 MB, and a counter. */
function limitedGroup(): TestingPartition {
  const group = newGroup(1, { eventBytesMax: 0 });
  group.map.quotas = new Map([[testSpace, { ...noQuotas, bytesMax: 2e6 }]]);
  put(group, newTuple('small', 0, 0));
  return group;
}

/** The results of nine large changes fill the rest of the budget. */
function tightGroup(): TestingPartition {
  const group = limitedGroup();
  group.map.lineage = new Lineage(256);
  group.heldElsewhere = budget - 8.5 * 1_000 * writtenTupleBytes;
  return group;
}

function increment(tag: string): Change {
  return transaction(incrementing(template(tag, any, any), 1, 1));
}

/** A change whose result has a part for each of its 1,000 tuples. */
const large: Change = {
  kind: 'write',
  space: testSpace,
  tuples: Array(1_000).fill(newTuple('many')),
};

/** Sends a change. Returns the reason of its rejection, or `result`. */
function send(
  group: TestingPartition,
  [session, sequence, lowWatermark]: readonly [SessionId, number, number],
  change: Change,
): string {
  group.receive(1, mutate(group, operation(session, sequence, { lowWatermark }), change));
  group.settle();
  return group.take('rejected')[0]?.reason ?? group.kinds().join();
}

test('the results of all sessions share the budget of a space [10.10]', (t) => {
  const group = tightGroup();
  const sessions = Array.from({ length: 12 }, (_, at) => withSession(group, at + 1));
  const answers = sessions.map((session) => send(group, [session, 1, 1], large));
  t.deepEqual(answers, [...Array(9).fill('result'), ...Array(3).fill('SESSION_BUSY')]);
  for (const session of sessions) applyDirectly(group, { kind: 'end', session });
  t.is(group.state.heldFor(testSpace), 0);
});

test('over the budget, each session can still make one small change at a time [10.10]', (t) => {
  const group = tightGroup();
  const [filler, other] = [withSession(group, 1), withSession(group, 2)];
  for (let sequence = 2; sequence <= 10; sequence += 1)
    t.is(send(group, [filler, sequence, 1], large), 'result');
  t.is(send(group, [other, 1, 1], large), 'SESSION_BUSY');
  t.is(send(group, [other, 2, 1], increment('small')), 'SESSION_BUSY');
  t.is(send(group, [other, 2, 2], increment('small')), 'result');
  t.is(send(group, [filler, 1, 1], large), 'result', 'its low watermark must be able to rise');
  t.is(send(group, [filler, 11, 11], large), 'result');
  t.is(send(group, [other, 3, 2], large), 'result');
});

test('results in other partitions leave a partition its share, which failed searches use too [10.10]', (t) => {
  const group = limitedGroup();
  group.map.lineage = new Lineage(128);
  group.heldElsewhere = budget;
  const session = withSession(group);
  let count = 0;
  while (count < 1_000 && send(group, [session, count + 1, 1], increment('none')) === 'result')
    count += 1;
  t.true(count > 250 && count < 300, `${count} results`);
});

test('steps and failures that fill the budget do not block large changes [10.10]', (t) => {
  const group = limitedGroup();
  const { jobs, tuples } = group.state;
  const steps = [{ kind: 'step', name: 'render', result: new Uint8Array(budget) } as const];
  jobs.set(tuples.oldest(testSpace), { ...noJob, steps });
  t.is(send(group, [withSession(group), 1, 1], large), 'result');
});

test('far over the budget, jobs can be claimed, failed and completed, but not grow [10.10]', (t) => {
  const group = limitedGroup();
  group.heldElsewhere = 2 * budget;
  const session = withSession(group);
  const job = template('small', any, any);
  const claim = { timeoutMs: undefined, failuresMax: 3, detached: false };
  let sequence = 0;
  const next = () => {
    sequence += 1;
    return [session, sequence, sequence] as const;
  };
  const claimJob = () => {
    const more = { query: query(job, { claim }) };
    group.receive(1, take(group, operation(session, next()[1]), job, more));
    group.settle();
    const [tuple] = group.take('result').flatMap(handed);
    if (tuple === undefined) throw new Error('nothing was claimed');
    const receipts = [{ sequence: operation(session, sequence).sequence, tuple: tuple.id }];
    const { lowWatermark } = operation(session, sequence);
    applyDirectly(group, { kind: 'receipt', session, lowWatermark, receipts, returned: [] });
    const settle = (settlement: Settlement): string => {
      const claims = [{ tuple: tuple.id, revision: tuple.revision, settlement }];
      return send(group, next(), { kind: 'settle', space: testSpace, claims });
    };
    const complete = (): string =>
      send(group, next(), transaction(completing({ ...tuple, tuple: tuple.id })));
    return { reasons: tuple.job?.reasons, settle, complete };
  };
  const first = claimJob();
  t.is(first.settle({ kind: 'step', name: 'pay', result: storedInt(1) }), 'SPACE_FULL');
  t.is(
    first.settle({ kind: 'fail', reason: 'x'.repeat(500), retryMs: 0, isFinal: false }),
    'result',
  );
  t.true(group.state.jobs.heldFor(testSpace) > 0);
  const second = claimJob();
  t.deepEqual(second.reasons, [`${'x'.repeat(16)}...`]);
  t.is(second.complete(), 'result');
  t.is(group.state.jobs.heldFor(testSpace), 0);
});

test('beyond the budget, a user loses the oldest results of its request ids, and no change fails [4.16]', (t) => {
  const group = limitedGroup();
  const requestOf = (id: number, user: string) =>
    ({
      kind: 'request',
      requestId: id.toString(16).padStart(4, '0'),
      space: testSpace,
      user,
    }) as const;
  const [busy, quiet] = ['aa'.repeat(8), 'bb'.repeat(8)] as const;
  const sendWithId = (id: number, user: string): void => {
    const change = mutate(group, undefined, increment('small'));
    group.receive(1, { ...change, operation: requestOf(id, user) });
    group.settle();
  };
  const isKept = (id: number, user: string): boolean =>
    group.state.requests.get(requestOf(id, user)) !== undefined;
  // The rest of the budget is in other partitions.
  group.map.lineage = new Lineage(256);
  group.otherRequestBytes = budget;
  sendWithId(0, quiet);
  for (let id = 0; id < 1_000; id += 1) sendWithId(id, busy);
  t.deepEqual(group.take('rejected'), []);
  t.true(group.state.requests.heldFor(testSpace) < budget / 256 + 1_000);
  t.deepEqual([isKept(0, busy), isKept(999, busy), isKept(0, quiet)], [false, true, true]);
});
