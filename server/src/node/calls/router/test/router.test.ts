import { encodeTemplate, encodeValue, fieldPaths } from '@tuplet/proto';
import test from 'ava';
import {
  any,
  RouterBench,
  space,
  stored,
  template,
  tuple,
} from '../../../../../test/router/bench.ts';
import { present } from '../../../../base/assert.ts';
import { CallMemory } from '../../../../base/call-memory.ts';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type Sequence,
  type SessionId,
  type SpaceId,
  type Term,
  type TimestampMs,
  type TupleId,
} from '../../../../base/ids.ts';
import { TimeSlices } from '../../../../base/time-slices.ts';
import type { Answer as LeaderAnswer, ToLeader } from '../../../../schema/gen/coordination.ts';
import type { Original, ReadId, SessionOperation } from '../../../../schema/gen/log.ts';
import { leadershipAfter } from '../requests/call.ts';
import {
  type Answer,
  commitOf,
  type Request,
  type TakeRequest,
  transactionOf,
} from '../requests/request.ts';
import { Account } from '../requests/user-account.ts';
import { SessionOwner } from '../sessions/session-owner.ts';

const jobs = { name: 'jobs' };

function operation(): SessionOperation {
  return {
    kind: 'session',
    session: idIn(1 as PartitionId, 1) as SessionId,
    sequence: 3 as Sequence,
    lowWatermark: 3 as Sequence,
  };
}

function write(options: { operation?: SessionOperation } = {}): Request {
  const requested = { bytes: tuple('job', 1), leaseMs: undefined };
  return { kind: 'write', space: jobs, operation: options.operation, tuples: [requested] };
}

function read(options: Partial<Extract<Request, { kind: 'read' }>> = {}): Request {
  return {
    kind: 'read',
    space: jobs,
    template: template('job', any),
    max: 1,
    min: 1,
    waitMs: 1_000,
    states: ['ready'],
    ...options,
  };
}

function takeOf(operation: SessionOperation, template: Uint8Array): TakeRequest {
  return { kind: 'take', space: jobs, operation, template, max: 1, min: 1, waitMs: 1_000 };
}

const written = {
  kind: 'written',
  tuples: [{ id: 1 as TupleId, revision: 2 as LogIndex, leaseEndMs: undefined }],
} as const;

function reasonOf(answer: Answer | undefined): string {
  return `${answer?.kind ?? answer?.reason}`;
}

test('a write goes to the partition of its slot and returns the written tuple', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(write());
  const sent = bench.one('mutate');
  bench.reply(sent, sent.to, { kind: 'result', result: written });
  t.deepEqual(answers, [{ kind: 'written', ids: [1], single: written.tuples[0] }]);
  t.is(bench.router.openCalls, 0);
});

test('a call to a space that is not in the map fails with SPACE_NOT_FOUND [6.12]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call({ ...write(), space: { name: 'none' } } as Request);
  t.is(reasonOf(answers[0]), 'SPACE_NOT_FOUND');
  t.deepEqual(bench.sent(), []);
});

/** Calls a space that exists in the cluster but is not known to this node yet. */
function behind(request: Partial<Request> = {}) {
  const bench = new RouterBench();
  const [known] = bench.spaces.splice(0);
  bench.looks = [];
  const made = bench.call({ ...write(), ...request } as Request);
  const looked = (isSeen: boolean): void => {
    if (known !== undefined && isSeen) bench.spaces.push(known);
    for (const run of bench.looks?.splice(0) ?? []) run(isSeen);
  };
  return { bench, looked, ...made };
}

test("the router looks up a space in the cluster's map if its node does not know it yet [6.12]", (t) => {
  const { bench, answers, looked } = behind();
  t.deepEqual(answers, []);
  t.deepEqual(bench.sent(), []);
  looked(true);
  const sent = bench.one('mutate');
  bench.reply(sent, sent.to, { kind: 'result', result: written });
  t.is(answers[0]?.kind, 'written');
});

test('a call with a newer map than its node waits for the update, and one with an older map is stale', (t) => {
  const newer = behind({ space: { id: 1, mapEpoch: 2 } } as Partial<Request>);
  t.is(newer.bench.looks?.length, 1);
  newer.bench.epoch = 2;
  newer.looked(true);
  newer.bench.one('mutate');
  const ahead = behind({ space: { id: 1, mapEpoch: 9 } } as Partial<Request>);
  ahead.looked(true);
  t.is(reasonOf(ahead.answers[0]), 'STALE_MAP');
  const older = behind({ space: { id: 1, mapEpoch: 0 } } as Partial<Request>);
  t.deepEqual(older.bench.looks, []);
  t.is(reasonOf(older.answers[0]), 'STALE_MAP');
});

test("a space is never reported as missing if the cluster's map is unreachable", (t) => {
  const { answers, looked } = behind();
  looked(false);
  t.is(reasonOf(answers[0]), 'NO_LEADER');
  t.regex(JSON.stringify(answers[0]), /"partition":0/);
});

test('the lookup of the map counts towards the wait, even for a take without a session', (t) => {
  const take = { kind: 'take', template: template('job', any), max: 1, min: 1 } as const;
  const { bench, looked } = behind({ ...take, operation: undefined, waitMs: 1_000 });
  bench.clock.advance(600);
  looked(true);
  const open = bench.one('open-session');
  const session = idIn(open.to as PartitionId, 1) as SessionId;
  bench.reply(open, open.to, { kind: 'session-opened', session, leaseMs: 10_000 });
  t.false(bench.one('take').waitEnded);
  bench.clock.advance(420);
  t.false(bench.one('end-wait').cancelled);
});

test('an invalid space name is rejected without a lookup', (t) => {
  const { bench, answers } = behind({ space: { name: 'x'.repeat(500) } } as Partial<Request>);
  t.deepEqual(bench.looks, []);
  t.is(reasonOf(answers[0]), 'SPACE_NOT_FOUND');
});

test('a call that ends during its lookup sends nothing, and gets no later answer', (t) => {
  const waiting = { kind: 'read', template: template('job', any), max: 1, min: 1 } as const;
  const read = { ...waiting, states: ['ready'], waitMs: 1_000 } as const;
  const cancelled = behind(read as Partial<Request>);
  cancelled.bench.router.cancel(cancelled.number);
  t.deepEqual(cancelled.answers, [{ kind: 'cancelled' }]);
  const abandoned = behind(read as Partial<Request>);
  abandoned.bench.router.abandon(abandoned.number);
  const late = behind(read as Partial<Request>);
  late.bench.clock.advance(1_050);
  t.is(reasonOf(late.answers[0]), 'NO_LEADER');
  for (const each of [cancelled, abandoned, late]) {
    each.looked(true);
    t.deepEqual(each.bench.sent(), []);
    t.is(each.bench.router.openCalls, 0);
  }
});

test('a call whose wait ends during its lookup does not wait afterwards', (t) => {
  const waiting = { kind: 'read', template: template('job', any), max: 1, min: 1 } as const;
  const { bench, looked } = behind({
    ...waiting,
    states: ['ready'],
    waitMs: 1_000,
  } as Partial<Request>);
  bench.clock.advance(1_010);
  looked(true);
  t.true(bench.sent().some(({ message }) => message.kind === 'read' && message.waitEnded));
});

test('a call that waits in a looked-up space ends when that space is dropped', (t) => {
  const waiting = { kind: 'read', template: template('job', any), max: 1, min: 1 } as const;
  const { bench, answers, looked } = behind({
    ...waiting,
    states: ['ready'],
    waitMs: Number.POSITIVE_INFINITY,
  } as Partial<Request>);
  looked(true);
  t.deepEqual(answers, []);
  bench.drop('jobs');
  t.is(reasonOf(answers[0]), 'SPACE_NOT_FOUND');
});

test('a call with an older epoch of the map is rejected [6.12]', (t) => {
  const bench = new RouterBench();
  bench.epoch = 4;
  const old = bench.call({ ...write(), space: { id: 1, mapEpoch: 3 } } as Request);
  t.is(reasonOf(old.answers[0]), 'STALE_MAP');
  bench.call({ ...write(), space: { id: 1, mapEpoch: 4 } } as Request);
  t.is(bench.sent().length, 1);
});

test('an invalid tuple is rejected with the name of its field, and nothing is sent [1.21]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call({
    kind: 'write',
    space: jobs,
    operation: undefined,
    tuples: [
      { bytes: tuple('job', 1), leaseMs: undefined },
      { bytes: new Uint8Array(0), leaseMs: undefined },
    ],
  });
  t.is(reasonOf(answers[0]), 'VALUE_INVALID');
  const [failed] = answers;
  t.regex(failed?.kind === undefined ? `${failed?.field}` : '', /^items\[1\]\.tuple/);
  t.deepEqual(bench.sent(), []);
});

test('a tuple larger than its space allows is rejected with the limit [1.19]', (t) => {
  const bench = new RouterBench();
  const settings = { ...space.settings, tupleBytesMax: 64 };
  bench.spaces.push({ ...space, id: 2 as SpaceId, name: 'small', settings });
  const request = { bytes: tuple('job', 'x'.repeat(64)), leaseMs: undefined };
  const { answers } = bench.call({
    kind: 'write',
    space: { name: 'small' },
    operation: undefined,
    tuples: [request],
  });
  t.is(reasonOf(answers[0]), 'TUPLE_TOO_LARGE');
  t.like(answers[0], { limit: 64 });
});

test('copies are written by one transaction, all or none, also in one partition [3.38]', (t) => {
  for (const tags of [['a'], ['a', 'b', 'c', 'd', 'e', 'f']]) {
    const bench = new RouterBench();
    const tuples = tags.map((tag) => ({
      bytes: tuple(tag, 1),
      leaseMs: undefined,
      original: { reasons: [], steps: [] } as unknown as Original,
    }));
    const { answers } = bench.call({
      kind: 'write',
      space: jobs,
      operation: operation(),
      tuples,
    });
    const sent = bench.one('mutate');
    if (sent.change.kind !== 'commit') return t.fail();
    const { parts } = sent.change;
    t.deepEqual(sent.operation, operation());
    t.is(parts.length > 1, tags.length > 1, 'the tags belong to several partitions');
    t.is(parts.flatMap(({ changes }) => changes).length, tags.length);
    bench.reply(sent, sent.to, {
      kind: 'rejected',
      reason: 'DISK_FULL',
      message: 'the disk is full',
    });
    t.deepEqual(answers.map(reasonOf), ['DISK_FULL']);
  }
});

test('a change without identity is never sent twice, so its outcome may be unknown', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(write());
  const sent = bench.one('mutate');
  bench.lead(sent.to, 2);
  t.is(reasonOf(answers[0]), 'OUTCOME_UNKNOWN');
  t.deepEqual(bench.sent(), []);
});

test('a change of a session is resent to a new leader [4.11]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(write({ operation: operation() }));
  const first = bench.one('mutate');
  bench.lead(first.to, 2);
  const second = bench.one('mutate');
  t.is(second.epoch as number, 2);
  bench.reply(second, second.to, { kind: 'result', result: written });
  t.is(answers[0]?.kind, 'written');
});

test('if a leader definitely proposed nothing, the next one is asked, even without an identity', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(write());
  const first = bench.one('mutate');
  bench.reply(first, first.to, { kind: 'not-leader', definite: true });
  t.deepEqual(bench.sent(), []);
  bench.lead(first.to, 2);
  t.is(bench.one('mutate').epoch as number, 2);
  t.deepEqual(answers, []);
});

test('a missing leader is reported with its partition, never as an empty result [3.31]', (t) => {
  const bench = new RouterBench();
  bench.lead(2, undefined);
  const { answers } = bench.call(read({ template: template(any, any), waitMs: 100 }));
  const asked = bench.sent();
  t.is(asked.length, 3);
  bench.clock.advance(100);
  for (const { to, message } of bench.sent()) {
    if (message.kind !== 'read') return t.fail();
    bench.reply(message, to, { kind: 'nothing' });
  }
  t.deepEqual(answers, []);
  bench.clock.advance(50);
  const [answer] = answers;
  t.is(reasonOf(answer), 'NO_LEADER');
  t.like(answer, { partition: 2 });
});

test('a rejection has a reason', (t) => {
  const bench = new RouterBench();
  const known = bench.call(write());
  const first = bench.one('mutate');
  bench.reply(first, first.to, { kind: 'rejected', reason: 'SESSION_BUSY', message: 'busy' });
  t.is(reasonOf(known.answers[0]), 'SESSION_BUSY');
});

test('a rejection in doubt is an unknown outcome, because an earlier send may have acted [10.1]', (t) => {
  const bench = new RouterBench();
  const known = bench.call(write({ operation: operation() }));
  const first = bench.one('mutate');
  const rejection = { kind: 'rejected', reason: 'DISK_FULL', message: 'full' } as const;
  bench.reply(first, first.to, { ...rejection, inDoubt: true });
  const [answer] = known.answers;
  t.like(answer, {
    reason: 'OUTCOME_UNKNOWN',
    message: `partition ${first.to} rejected the operation (DISK_FULL: full), but an earlier message may have succeeded`,
    partition: first.to,
    retryMs: 100,
  });
});

test('a result of another kind is reported as a reused identity', (t) => {
  const tuple = idIn(1 as PartitionId, 1) as TupleId;
  const byId = { space: { name: 'jobs' }, operation: operation(), tuple };
  const cancelled = { kind: 'cancelled', found: true } as const;
  const renewed = { kind: 'renewed', found: true, leaseEndMs: undefined } as const;
  for (const [request, result] of [
    [write({ operation: operation() }), cancelled],
    [{ ...byId, kind: 'renew', leaseMs: 1_000 }, cancelled],
    [{ ...byId, kind: 'cancel', reason: 'no', deletes: true }, renewed],
  ] as const) {
    const bench = new RouterBench();
    const { answers } = bench.call(request);
    const sent = bench.one('mutate');
    bench.reply(sent, sent.to, { kind: 'result', result });
    t.is(reasonOf(answers[0]), 'OPERATION_MISMATCH');
  }
});

function increment(matching: Uint8Array, field: number, delta = encodeValue(1)): Request {
  return commitOf(jobs, transactionOf([{ kind: 'increment', template: matching, field, delta }]));
}

test('an increment needs a plain tag [3.11]', (t) => {
  const bench = new RouterBench();
  t.is(reasonOf(bench.call(increment(template(any, 1), 1)).answers[0]), 'REQUEST_INVALID');
});

test('an increment of a field that determines the slot is rejected', (t) => {
  const bench = new RouterBench();
  const request = (field: number): Request => increment(template('job', 1, any), field);
  t.is(reasonOf(bench.call(request(0)).answers[0]), 'ROUTE_CHANGES');
  bench.call(request(2));
  t.is(bench.one('mutate').change.kind, 'commit');
});

test('an increment by something other than a number is rejected before it is sent', (t) => {
  const bench = new RouterBench();
  const large = encodeValue(['x'.repeat(1_000_000)]);
  for (const delta of [encodeValue('1'), encodeValue([1]), large]) {
    const call = bench.call(increment(template('job', any), 1, delta));
    t.is(reasonOf(call.answers[0]), 'FIELD_MISMATCH');
  }
  t.deepEqual(bench.sent(), []);
});

test('a pinned read waits at one partition, whose "nothing" is the answer [3.28]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read());
  const first = bench.one('read');
  t.false(first.waitEnded);
  bench.clock.advance(1_000);
  const last = bench.one('read');
  t.deepEqual([last.to, last.waitEnded], [first.to, true]);
  bench.reply(last, last.to, { kind: 'nothing' });
  t.deepEqual(answers, [{ kind: 'nothing' }]);
});

test('a call is answered within 50 ms after its wait, even if its leader does not answer [3.20]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read());
  bench.clock.advance(1_049);
  t.deepEqual(answers, []);
  bench.clock.advance(1);
  t.is(reasonOf(answers[0]), 'OUTCOME_UNKNOWN');
});

test('an unpinned read asks every partition, returns the first tuple, and cancels the others [6.11]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read({ template: template(any, any) }));
  const asked = bench.sent();
  t.deepEqual(
    asked.map(({ to }) => to as number),
    [1, 2, 3, 4],
  );
  const found = stored(3, 1, tuple('job', 1));
  const [, , third] = asked;
  if (third === undefined) return t.fail();
  bench.reply(third.message, 3, { kind: 'found', tuples: [found] });
  t.deepEqual(answers, [{ kind: 'found', tuples: [found], delivery: undefined }]);
  const withdrawn = bench.sent();
  t.deepEqual(
    withdrawn.map(({ to }) => to as number),
    [1, 2, 4],
  );
  t.true(withdrawn.every(({ message }) => message.kind === 'cancel-read'));
});

test('an unpinned "nothing" needs an answer from every partition [3.28]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read({ template: template(any, any), waitMs: 0 }));
  for (const [at, { to, message }] of bench.sent().entries()) {
    t.deepEqual(answers, [], `after ${at} partitions`);
    bench.reply(message, to, { kind: 'nothing' });
  }
  t.deepEqual(answers, [{ kind: 'nothing' }]);
});

/** Answers the messages of each step of a procedure, until it sends no more. Returns their kinds. */
function answerSteps(
  bench: RouterBench,
  answerOf: (to: PartitionId, message: ToLeader) => LeaderAnswer | undefined,
): string[] {
  const kinds = new Set<string>();
  for (let sent = bench.sent(); sent.length > 0; sent = bench.sent()) {
    for (const { to, message } of sent) {
      kinds.add(message.kind);
      const answer = answerOf(to as PartitionId, message);
      if (answer !== undefined) bench.reply(message, to, answer);
    }
    bench.clock.turn();
  }
  return [...kinds];
}

function readIn(partition: PartitionId): ReadId {
  return { partition, leadership: 1, counter: 1, taken: 0 };
}

test('T8: a read of many merges the partitions by age, and confirms their answers [3.6]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read({ template: template(any, any), max: 3 }));
  const kinds = answerSteps(bench, (to, { kind }) => {
    if (kind !== 'read') return kind === 'validate' ? { kind: 'done' } : undefined;
    const tuples = [1, 2].map((counter) => ({
      ...stored(to, counter, tuple('job', to)),
      writtenAtMs: (10 * counter - to) as TimestampMs,
    }));
    return { kind: 'found', tuples, read: readIn(to) };
  });
  t.deepEqual(kinds, ['read', 'end-reads', 'validate']);
  t.like(answers, [{ tuples: [{ writtenAtMs: 6 }, { writtenAtMs: 7 }, { writtenAtMs: 8 }] }]);
});

for (const waitMs of [0, 100]) {
  test(`a read of many fails if one partition does not answer within a wait of ${waitMs} ms [3.31]`, (t) => {
    const bench = new RouterBench();
    const { answers } = bench.call(read({ template: template(any, any), max: 10, waitMs }));
    const [silent, ...others] = bench.sent();
    for (const { to, message } of others)
      bench.reply(message, to, { kind: 'found', tuples: [stored(to, 1, tuple('job', to))] });
    bench.clock.advance(10_100);
    const [answer] = answers;
    t.is(reasonOf(answer), 'OUTCOME_UNKNOWN');
    t.like(answer, { partition: silent?.to });
  });
}

test('read many never returns an incomplete list if it is cancelled or its node stops [3.31]', (t) => {
  const bench = new RouterBench();
  const many = read({ template: template(any, any), max: 10, waitMs: Number.POSITIVE_INFINITY });
  const calls = [bench.call(many), bench.call(many)] as const;
  for (const { to, message } of bench.sent())
    if (to > 1) bench.reply(message, to, { kind: 'found', tuples: [stored(to, 1, tuple(1))] });
  bench.router.cancel(calls[0].number);
  bench.clock.turn();
  t.deepEqual(calls[0].answers, [{ kind: 'cancelled' }]);
  bench.router.drain();
  bench.clock.turn();
  t.is(reasonOf(calls[1].answers[0]), 'SHUTTING_DOWN');
});

test('a read of many that waits gets the tuple that has woken it, even if that is gone [3.27]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read({ template: template(any, any), max: 10 }));
  const tuples = [stored(1, 1, tuple('job', 1))];
  answerSteps(bench, (to, message) => {
    if (message.kind !== 'read') return message.kind === 'validate' ? { kind: 'done' } : undefined;
    if (message.waitEnded) return { kind: 'found', tuples: [], read: readIn(to) };
    return to === 1 ? { kind: 'found', tuples } : undefined;
  });
  t.like(answers, [{ kind: 'found', tuples }]);
});

test('a sorted read does not get a tuple that has woken it and is gone [3.27]', (t) => {
  const bench = new RouterBench();
  const order = { field: present(fieldPaths[1], 'a tuple has a field 1'), isDescending: false };
  const { answers } = bench.call(read({ template: template(any, any), order }));
  const wakes = [[stored(1, 1, tuple('job', 1))]];
  answerSteps(bench, (to, message) => {
    if (message.kind !== 'read') return message.kind === 'validate' ? { kind: 'done' } : undefined;
    if (message.waitEnded) return { kind: 'found', tuples: [], read: readIn(to) };
    const tuples = wakes.pop();
    return tuples && { kind: 'found', tuples };
  });
  t.deepEqual([wakes, answers], [[], []]);
});

test('an unpinned read of many does not time out with answers from before its timeout [3.19]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read({ template: template(any, any), max: 10 }));
  const early = bench.sent();
  bench.clock.advance(1_000);
  for (const { to, message } of early)
    bench.reply(message, to, { kind: 'found', tuples: [], read: readIn(to as PartitionId) });
  bench.clock.turn();
  t.deepEqual(answers, []);
  bench.clock.advance(1);
  answerSteps(bench, (_, message) =>
    message.kind === 'read' && message.waitEnded ? { kind: 'nothing' } : undefined,
  );
  t.deepEqual(answers, [{ kind: 'nothing' }]);
});

test('a read fails if the tuples of several partitions do not fit in one answer [3.6]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read({ template: template(any, any), max: 10, waitMs: 0 }));
  const large = 'x'.repeat(900_000);
  for (const { to, message } of bench.sent()) {
    const tuples = [1, 2].map((counter) => stored(to, counter, tuple(large, counter)));
    bench.reply(message, to, { kind: 'found', tuples });
  }
  bench.clock.turn();
  t.is(reasonOf(answers[0]), 'REQUEST_TOO_LARGE');
});

test('T8: a count begins again if one partition has changed since its answer [3.13]', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call({
    kind: 'count',
    space: jobs,
    template: undefined,
    states: ['ready'],
  });
  let count = 1;
  answerSteps(bench, (to, { kind }) => {
    if (kind === 'count') return { kind: 'counted', count, read: readIn(to) };
    if (kind !== 'validate' || to < 4 || count > 1) return { kind: 'done' };
    count = 2;
    return { kind: 'rejected', reason: 'CONFLICT', message: 'changed' };
  });
  t.deepEqual(answers, [{ kind: 'counted', count: 8 }]);
});

test('T8: a read that waits for several tuples only counts until there are enough [3.6]', (t) => {
  const bench = new RouterBench();
  bench.call(read({ template: template(any, any), min: 10, max: 10 }));
  const asked: string[] = [];
  answerSteps(bench, (to, { kind }) => {
    if (to === 1 && (kind === 'read' || kind === 'count')) asked.push(kind);
    if (kind === 'read') return { kind: 'found', tuples: [], read: readIn(to) };
    if (kind === 'count') return { kind: 'counted', count: 2, read: readIn(to) };
    const changes = kind === 'validate' && asked.length < 3;
    return changes ? { kind: 'rejected', reason: 'CONFLICT', message: 'changed' } : undefined;
  });
  t.deepEqual(asked, ['read', 'count', 'count']);
});

test('T12: a take is returned if one of its partitions fails [3.31]', (t) => {
  const bench = new RouterBench();
  const take = { ...takeOf(operation(), template(any, any)), max: 4, waitMs: 0 };
  const { answers } = bench.call(take);
  answerSteps(bench, (to, { kind }) => {
    const tuples = [stored(to, 1, tuple('job', to))];
    if (kind === 'read') return { kind: 'found', tuples, read: { ...readIn(to), taken: 1 } };
    if (kind !== 'take') return undefined;
    if (to > 1) return { kind: 'result', result: { kind: 'handed', tuples } };
    return { kind: 'rejected', reason: 'OVERLOADED', message: 'busy' };
  });
  t.is(reasonOf(answers[0]), 'OUTCOME_UNKNOWN');
});

test('K2: a take from several partitions waits for its receipt only if the receipt is for one of them', (t) => {
  const alternatives = ['seat', 'job'].map((value) => ({
    matchers: [{ kind: 'actual', value } as const],
    rest: true,
  }));
  const take = { ...takeOf(operation(), encodeTemplate(alternatives)), max: 4, waitMs: 0 };
  const firstSteps = [1, 2, 3, 4].flatMap((partition) => {
    const bench = new RouterBench();
    const tuple = idIn(partition as PartitionId, 1) as TupleId;
    bench.call({ ...take, receipt: { sequence: 1 as Sequence, tuple } } as Request);
    return bench.sent();
  });
  const partitionsOf = (kind: string): Set<PartitionId> =>
    new Set(firstSteps.filter(({ message }) => message.kind === kind).map(({ to }) => to));
  t.is(partitionsOf('read').size, 2);
  t.deepEqual(partitionsOf('acknowledge'), partitionsOf('read'));
});

test('a cancelled read is answered at once, and its waiters are removed [3.22]', (t) => {
  const bench = new RouterBench();
  const { number, answers } = bench.call(read({ waitMs: Number.POSITIVE_INFINITY }));
  bench.sent();
  bench.router.cancel(number);
  t.deepEqual(answers, [{ kind: 'cancelled' }]);
  t.is(bench.one('cancel-read').call, number);
  t.is(bench.router.openCalls, 0);
});

test('a take stays cancelled if its partition splits before it answers [3.22]', (t) => {
  const bench = new RouterBench();
  const { number, answers } = bench.call(takeOf(operation(), template('job', any)));
  const sent = bench.one('take');
  bench.router.cancel(number);
  bench.reply(sent, sent.to, { kind: 'moved', layout: 1 });
  t.deepEqual(answers, [{ kind: 'cancelled' }]);
});

test('a take keeps its place in line if its partition splits [3.26]', (t) => {
  const bench = new RouterBench();
  bench.call(takeOf(operation(), template('job', any)));
  const sent = bench.one('take');
  bench.clock.advance(600);
  bench.reply(sent, sent.to, { kind: 'moved', layout: 0 });
  t.like(
    bench.sent().find(({ message }) => message.kind === 'take'),
    { message: { query: { waitedMs: 600 } } },
  );
});

test('a count ends its search when its client leaves or aborts it, and when it times out', (t) => {
  const bench = new RouterBench();
  const ends = [
    (call: number) => bench.router.abandon(call),
    (call: number) => bench.router.abort(call),
    () => bench.clock.advance(30_000),
  ];
  for (const end of ends) {
    const asked = { space: jobs, template: template('job', any), states: ['ready'] } as const;
    bench.call({ kind: 'count', ...asked });
    const { call, to } = bench.one('count');
    end(call);
    t.like(bench.one('cancel-read'), { call, to });
  }
});

test('an abandoned call gets no answer, and its waiters are removed', (t) => {
  const bench = new RouterBench();
  const { number, answers } = bench.call(read());
  const sent = bench.one('read');
  bench.router.abandon(number);
  t.is(bench.one('cancel-read').call, number);
  bench.reply(sent, sent.to, { kind: 'nothing' });
  bench.clock.advance(5_000);
  t.deepEqual(answers, []);
});

test('100,000 blocked calls share one timer', (t) => {
  const bench = new RouterBench({ limits: { callsMax: 100_000 } });
  for (let each = 0; each < 100_000; each += 1) {
    bench.call(read({ template: template('job', each), waitMs: 60_000 + each }));
  }
  t.is(bench.clock.timers, 1);
  t.is(bench.router.openCalls, 100_000);
  const { answers } = bench.call(read());
  t.is(reasonOf(answers[0]), 'OVERLOADED');
});

test('receipts go to the partitions of their tuples, and the answer lists the confirmed ones [4.18]', (t) => {
  const bench = new RouterBench();
  const receipts = [1, 2, 2].map((partition, at) => ({
    sequence: (at + 1) as Sequence,
    tuple: stored(partition, at + 1, tuple('job')).id,
  }));
  const { answers } = bench.call({
    kind: 'acknowledge',
    session: operation().session,
    lowWatermark: 1 as Sequence,
    receipts,
    returned: [],
  });
  const [first, second] = bench.sent();
  if (!first || !second || second.message.kind !== 'acknowledge') return t.fail();
  t.deepEqual(second.message.receipts, receipts.slice(1));
  bench.reply(second.message, 2, { kind: 'done' });
  t.deepEqual(answers, []);
  bench.clock.advance(10_000);
  t.deepEqual(answers, [{ kind: 'received', receipts: receipts.slice(1), returned: [] }]);
});

test('a session is kept alive and closed at the home given by its id [4.5]', (t) => {
  const bench = new RouterBench();
  const session = idIn(3 as PartitionId, 1) as SessionId;
  const kept = bench.call({ kind: 'keep-session', session });
  const keep = bench.one('keep-session');
  t.is(keep.to as number, 3);
  bench.reply(keep, 3, { kind: 'session-opened', session, leaseMs: 10_000 });
  t.deepEqual(kept.answers, [{ kind: 'session-kept', leaseMs: 10_000 }]);
  const closed = bench.call({ kind: 'close-session', session });
  bench.reply(bench.one('close-session'), 3, { kind: 'done' });
  t.deepEqual(closed.answers, [{ kind: 'session-closed' }]);
  const nowhere = bench.call({
    kind: 'keep-session',
    session: idIn(99 as PartitionId, 1) as SessionId,
  });
  t.is(reasonOf(nowhere.answers[0]), 'SESSION_EXPIRED');
});

test('a session id without a valid partition is rejected without asking any leader [4.5]', (t) => {
  const bench = new RouterBench();
  for (const id of [
    5,
    2 ** 44,
    idIn(17 as PartitionId, 1),
    idIn(256 as PartitionId, 5),
    Number.MAX_SAFE_INTEGER,
  ]) {
    const session = id as SessionId;
    const stray = { ...operation(), session };
    const tuple = idIn(1 as PartitionId, 1) as TupleId;
    const requests: Request[] = [
      write({ operation: stray }),
      takeOf(stray, template('job', any)),
      takeOf(stray, template(any, 1)),
      { kind: 'cancel', space: jobs, operation: stray, tuple, reason: 'no', deletes: true },
      { kind: 'acknowledge', session, lowWatermark: 1 as Sequence, receipts: [], returned: [] },
      { kind: 'keep-session', session },
      { kind: 'close-session', session },
    ];
    for (const request of requests) {
      t.is(reasonOf(bench.call(request).answers[0]), 'SESSION_EXPIRED', request.kind);
    }
  }
  t.deepEqual(bench.sent(), []);
});

test('new sessions are assigned to the partitions in turn', (t) => {
  const bench = new RouterBench();
  for (let each = 0; each < 8; each += 1)
    bench.call({ kind: 'open-session', leaseMs: 10_000, name: '' });
  const homes = new Set(bench.sent().map(({ to }) => to));
  t.is(homes.size, 4);
  // A partition without a leader cannot open a session.
  bench.lead(2, undefined);
  const before = bench.sent().length;
  for (let each = 0; each < 8; each += 1)
    bench.call({ kind: 'open-session', leaseMs: 10_000, name: '' });
  const later = bench.sent().slice(before);
  t.is(later.length, 8);
  t.false(later.some(({ to }) => to === 2));
});

test('a draining router ends waiting calls, answers the others, and rejects new ones', async (t) => {
  const bench = new RouterBench();
  const waiting = bench.call(read());
  const prompt = bench.call(read({ waitMs: 0 }));
  bench.router.drain();
  // The call is not cancelled, because another node may serve it.
  t.is(reasonOf(waiting.answers[0]), 'SHUTTING_DOWN');
  t.deepEqual(prompt.answers, []);
  t.is(reasonOf(bench.call(read()).answers[0]), 'SHUTTING_DOWN');
  const settled = bench.router.settled();
  bench.clock.advance(1_000);
  await settled;
});

test('abandoned calls are removed over several turns, and other calls continue', (t) => {
  const bench = new RouterBench();
  const calls = Array.from({ length: 4_000 }, () => bench.call(read()));
  const other = bench.call(read());
  bench.sent();
  bench.router.abandonAll(calls.map(({ number }) => number));
  t.true(bench.router.openCalls > 2_000, 'other calls are served in between');
  for (let turn = 0; turn < 10; turn += 1) bench.clock.turn();
  t.is(bench.router.openCalls, 1);
  const withdrawn = bench.sent().map(({ message }) => message.call);
  t.deepEqual(
    withdrawn,
    calls.map(({ number }) => number),
  );
  t.deepEqual(
    [...calls, other].flatMap(({ answers }) => answers),
    [],
  );
});

test('a closing router ends all its calls, including those that are being abandoned', (t) => {
  const bench = new RouterBench();
  const numbers = Array.from({ length: 4_000 }, () => bench.call(read()).number);
  bench.router.abandonAll(numbers);
  bench.router.close();
  bench.sent();
  for (let turn = 0; turn < 10; turn += 1) bench.clock.turn();
  t.deepEqual(bench.sent(), []);
  t.is(bench.clock.timers, 0);
});

test('followers of the spaces are notified when a space is dropped, and of no other changes', (t) => {
  const bench = new RouterBench();
  let changes = 0;
  bench.router.spaces.onChange(() => {
    changes += 1;
  });
  bench.changeMap();
  t.is(changes, 0);
  bench.drop('jobs');
  t.is(changes, 1);
});

test('a wait of many years uses a timer that the platform supports', (t) => {
  const bench = new RouterBench();
  const { after } = bench.clock;
  const delays: number[] = [];
  bench.clock.after = (delayMs, run) => {
    delays.push(delayMs);
    return after.call(bench.clock, delayMs, run);
  };
  const { answers } = bench.call(read({ waitMs: 3_155_760_000_000 }));
  bench.clock.advance(2 ** 32);
  t.true(delays.length >= 2);
  t.true(Math.max(...delays) < 2 ** 31);
  t.deepEqual(answers, []);
});

test('a router at its limit of calls still keeps sessions alive and accepts receipts', (t) => {
  const bench = new RouterBench({ limits: { callsMax: 2 } });
  bench.call(read({ waitMs: Number.POSITIVE_INFINITY }));
  bench.call(read({ waitMs: Number.POSITIVE_INFINITY }));
  bench.sent();
  t.is(reasonOf(bench.call(write()).answers[0]), 'OVERLOADED');
  t.is(
    reasonOf(bench.call({ kind: 'open-session', leaseMs: 10_000, name: '' }).answers[0]),
    'OVERLOADED',
  );
  const { session, lowWatermark } = operation();
  const receipts = [{ sequence: lowWatermark, tuple: idIn(1 as PartitionId, 1) as TupleId }];
  bench.call({ kind: 'keep-session', session });
  bench.one('keep-session');
  bench.call({ kind: 'acknowledge', session, lowWatermark, receipts, returned: [] });
  bench.one('acknowledge');
  bench.call({ kind: 'close-session', session });
  bench.one('close-session');
});

test('a router rejects calls while its open ones use too much memory', (t) => {
  const bench = new RouterBench({ limits: { openBytesMax: 5 } });
  const first = bench.call(write());
  t.is(reasonOf(bench.call(write()).answers[0]), 'OVERLOADED');
  bench.router.abandon(first.number);
  bench.sent();
  bench.call(write());
  bench.one('mutate');
});

test('without room to wait, a few takes and reads search once [10.17]', (t) => {
  const bench = new RouterBench({ callMemory: new CallMemory({ usableBytes: () => 1 }) });
  const take = (sequence: number) =>
    bench.call(takeOf({ ...operation(), sequence: sequence as Sequence }, template('job', any)));
  const waiting = bench.call(read());
  bench.sent();
  const reading = bench.call(read());
  const search = bench.one('read');
  t.true(search.waitEnded);
  bench.reply(search, search.to, { kind: 'nothing' });
  t.is(reasonOf(reading.answers[0]), 'WAITERS_EXHAUSTED');
  const first = take(1);
  const message = bench.one('take');
  t.true(message.waitEnded);
  bench.reply(message, message.to, { kind: 'nothing' });
  t.is(reasonOf(first.answers[0]), 'WAITERS_EXHAUSTED');
  for (let sequence = 2; sequence < 100; sequence += 1) take(sequence);
  t.is(bench.sent().length, 16);
  bench.router.abandon(waiting.number);
  t.deepEqual(bench.call(read()).answers, []);
});

/** A user with an account of 100 kB. */
function user(bench: RouterBench, name: string): SessionOwner {
  return new SessionOwner(new Account(name, new TimeSlices(bench.clock), () => 100_000), name);
}

test('the waiting calls of a user keep out neither other users nor its own writes [10.10]', (t) => {
  const waiting = read({ waitMs: Number.POSITIVE_INFINITY });
  const bench = new RouterBench();
  const ann = user(bench, 'ann');
  const calls = Array.from({ length: 20 }, () => bench.call(waiting, ann));
  t.is(reasonOf(calls.at(-1)?.answers[0]), 'OVERLOADED');
  t.deepEqual(bench.call(waiting, user(bench, 'bob')).answers, []);
  t.deepEqual(bench.call(waiting).answers, []);
  t.deepEqual(bench.call(write(), ann).answers, []);
  bench.router.abandon(calls[0]?.number ?? 0);
  t.deepEqual(bench.call(waiting, ann).answers, [], 'an ended call no longer counts');
});

test('a user whose requests fill its account can still keep its sessions alive [10.10]', (t) => {
  const bench = new RouterBench();
  const ann = user(bench, 'ann');
  const writes = Array.from({ length: 20 }, () => bench.call(write(), ann));
  t.is(reasonOf(writes.at(-1)?.answers[0]), 'OVERLOADED');
  const { session } = operation();
  t.deepEqual(bench.call({ kind: 'keep-session', session }, ann).answers, []);
});

test('a call counts for each partition in which it waits [10.10]', (t) => {
  const accepted = (bytes: Uint8Array): number => {
    const bench = new RouterBench({ partitions: 16 });
    const ann = user(bench, 'ann');
    const waiting = read({ template: bytes, waitMs: Number.POSITIVE_INFINITY });
    return Array.from({ length: 20 }).findIndex(() => bench.call(waiting, ann).answers.length > 0);
  };
  t.deepEqual([accepted(template('job', any)), accepted(template(any, any))], [8, 4]);
});

test('watches of claims leave room for the calls that end these claims [5.18]', (t) => {
  const watch: Request = {
    kind: 'watch-claim',
    space: jobs,
    tuple: idIn(1 as PartitionId, 9) as TupleId,
    revision: 7 as LogIndex,
    waitMs: Number.POSITIVE_INFINITY,
  };
  const bench = new RouterBench({ limits: { callsMax: 20 } });
  const rejections = Array.from({ length: 20 }, () => reasonOf(bench.call(watch).answers[0]));
  t.is(rejections.indexOf('OVERLOADED'), 18);
  t.deepEqual(bench.call(write()).answers, []);
});

/** Calls that can be repeated, each with its message to partition 1. */
const repeatables: readonly {
  readonly kind: 'count' | 'acknowledge' | 'keep-session';
  readonly request: Request;
}[] = [
  {
    kind: 'count',
    request: { kind: 'count', space: jobs, template: template('job', any), states: ['ready'] },
  },
  {
    kind: 'acknowledge',
    request: {
      kind: 'acknowledge',
      session: idIn(1 as PartitionId, 1) as SessionId,
      lowWatermark: 1 as Sequence,
      receipts: [{ sequence: 1 as Sequence, tuple: idIn(1 as PartitionId, 9) as TupleId }],
      returned: [],
    },
  },
  {
    kind: 'keep-session',
    request: { kind: 'keep-session', session: idIn(1 as PartitionId, 1) as SessionId },
  },
];

for (const { kind, request } of repeatables) {
  for (const [which, epoch] of [
    ['lower', 3],
    ['equal', 4],
    ['higher', 5],
  ] as const) {
    test(`${kind} does not ask a deposed leader again if a ${which} leadership rejects it`, (t) => {
      const bench = new RouterBench();
      for (const partition of [1, 2, 3, 4]) bench.lead(partition, 4);
      const { answers } = bench.call(request);
      const first = bench.one(kind);
      bench.reject(first, first.to, epoch);
      t.deepEqual(bench.sent(), [], 'a deposed leader is not asked again');
      if (epoch > 4) {
        bench.lead(first.to, epoch);
        t.is(bench.sent().length, 1, 'the newer leader is asked once it is known');
      } else {
        bench.lead(first.to, 6);
        t.is(bench.one(kind).to, first.to);
      }
      t.deepEqual(answers, []);
    });
  }

  test(`${kind} asks a newer leader at once, if it is known when the older one rejects`, (t) => {
    const bench = new RouterBench();
    bench.call(request);
    const first = bench.one(kind);
    bench.epochs.set(first.to, 2 as Term);
    bench.reject(first, first.to, 1);
    t.is(bench.one(kind).to, first.to);
    bench.reject(first, first.to, 1);
    t.deepEqual(bench.sent(), [], 'a repeated rejection causes no new call');
  });
}

test('the next leader to ask is newer than both the one that was asked and the one that rejected', (t) => {
  const term = (number: number | undefined): Term | undefined => number as Term | undefined;
  for (const [present, asked, rejectedBy, next] of [
    [undefined, undefined, undefined, undefined],
    [5, undefined, undefined, 5],
    [5, 5, undefined, 5],
    [undefined, 5, 5, undefined],
    [5, 5, 5, undefined],
    [5, 5, 3, undefined],
    [5, 5, 9, undefined],
    [5, undefined, 4, 5],
    [5, undefined, 5, undefined],
    [6, 5, 3, 6],
    [6, 5, 5, 6],
    [6, 5, 6, undefined],
  ]) {
    t.is(leadershipAfter(term(present), term(asked), term(rejectedBy)), term(next));
  }
});

test('if a link breaks and the same leader is reachable again, repeatable calls are resent', (t) => {
  const once = operation();
  const closing = { kind: 'close-session', session: once.session } as const;
  const receipts = [{ sequence: 1, tuple: idIn(1 as PartitionId, 5) as TupleId }] as never;
  const requests: readonly Request[] = [
    write({ operation: once }),
    read(),
    { kind: 'count', space: jobs, template: template('job', any), states: ['ready'] },
    {
      kind: 'acknowledge',
      session: once.session,
      lowWatermark: 1 as Sequence,
      receipts,
      returned: [],
    },
    closing,
    takeOf(once, template('job', 1)),
    takeOf(once, template(any, 1)),
  ];
  for (const request of requests) {
    const bench = new RouterBench();
    const { answers } = bench.call(request);
    const first = bench.sent();
    for (const { to } of first) bench.breakLink(to);
    t.deepEqual(bench.sent(), [], request.kind);
    for (const { to } of first) bench.lead(to, 1);
    const again = bench.sent();
    t.deepEqual(
      again.map(({ to, message }) => [to, message.kind]),
      first.map(({ to, message }) => [to, message.kind]),
    );
    t.deepEqual(answers, []);
  }
});

test('if a link breaks during a change that cannot be repeated, its outcome is unknown', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(write());
  const sent = bench.one('mutate');
  bench.breakLink(sent.to);
  t.deepEqual(answers.map(reasonOf), ['OUTCOME_UNKNOWN']);
  bench.lead(sent.to, 1);
  t.deepEqual(bench.sent(), []);
});

test('"nothing" of an earlier leader does not answer a read', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read());
  const sent = bench.one('read');
  bench.lead(sent.to, 2);
  bench.reply(sent, sent.to, { kind: 'nothing' }, 1 as Term);
  t.deepEqual(answers, []);
});

test('if an earlier leader answers a read, the waiter at the next one is removed', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(read());
  const sent = bench.one('read');
  bench.lead(sent.to, 2);
  bench.one('read');
  const found = stored(sent.to, 1, tuple('job', 1));
  bench.reply(sent, sent.to, { kind: 'found', tuples: [found] }, 1 as Term);
  t.is(answers[0]?.kind, 'found');
  t.like(bench.one('cancel-read'), { to: sent.to });
});

for (const kind of ['close-session', 'acknowledge'] as const) {
  test(`the outcome of ${kind} is unknown if its link broke and no leader was reached again`, (t) => {
    const { session, lowWatermark } = operation();
    const receipts = [{ sequence: lowWatermark, tuple: idIn(1 as PartitionId, 1) as TupleId }];
    const request: Request =
      kind === 'acknowledge'
        ? { kind, session, lowWatermark, receipts, returned: [] }
        : { kind, session };
    const bench = new RouterBench();
    const { answers } = bench.call(request);
    bench.breakLink(bench.one(kind).to);
    bench.clock.advance(11_000);
    t.deepEqual(answers.map(reasonOf), ['OUTCOME_UNKNOWN']);

    const other = new RouterBench();
    const rejected = other.call(request);
    const asked = other.one(kind);
    other.lead(asked.to, undefined);
    other.reject(asked, asked.to, 1);
    other.clock.advance(11_000);
    t.deepEqual(rejected.answers.map(reasonOf), ['NO_LEADER']);
  });
}

test('the router asks for the map before it rejects a revision of an unknown child [6.17]', (t) => {
  const bench = new RouterBench();
  bench.looks = [];
  const claim = {
    tuple: stored(1, 1, tuple('job')).id,
    revision: idIn(5 as PartitionId, 1) as LogIndex,
  };
  const { answers } = bench.call({
    kind: 'watch-claim',
    space: { name: 'jobs' },
    ...claim,
    waitMs: 0,
  });
  t.deepEqual(answers, []);
  t.is(bench.looks.length, 1);
});

test('a delete checks the fields of its tags first, even if they share a partition until it splits [7.16]', (t) => {
  const bench = new RouterBench({ partitions: 1 });
  const alternatives = ['seat', 'order'].map((value) => ({
    matchers: [{ kind: 'actual', value } as const],
    rest: true,
  }));
  const all = { space: jobs, template: encodeTemplate(alternatives), states: ['ready'] } as const;
  bench.call({
    kind: 'change-jobs',
    ...all,
    change: { kind: 'delete', reason: '' },
    waitMs: 1_000,
  });
  t.like(bench.sent(), [{ message: { kind: 'count', states: [] } }]);
});

test('B1: a cancel in several partitions ends only after a second round [5.29]', (t) => {
  const bench = new RouterBench();
  const change = { kind: 'cancel', reason: '' } as const;
  const all = { space: jobs, template: template(any, any), states: ['ready'] } as const;
  const { answers } = bench.call({ kind: 'change-jobs', ...all, change, waitMs: 1_000 });
  for (const round of ['first', 'last']) {
    t.deepEqual(answers, []);
    const sent = bench.sent();
    t.like(sent[0], { message: { round } });
    for (const { to, message } of sent)
      bench.reply(message as { call: number }, to, { kind: 'done' });
  }
  t.like(answers, [{ kind: 'counted' }]);
});
