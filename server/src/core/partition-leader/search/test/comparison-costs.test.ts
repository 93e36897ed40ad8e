/** Checks that no message, entry or flush compares more than a limited amount of data. */

import {
  FieldOffsets,
  type MatcherSpec,
  matchTuple,
  type Template,
  type Value,
} from '@tuplet/proto';
import test from 'ava';
import { limits, type StateLimits } from '../../../../base/limits.ts';
import type { ToLeader } from '../../../../schema/gen/coordination.ts';
import { ComparisonMeter } from '../../../partition/store/comparison-meter.ts';
import { comparedBytes } from '../../../partition/store/test/testing-meter.ts';
import {
  attemptOf,
  incrementing,
  preparing,
  putting,
  writing,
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
  range,
  read,
  register,
  type TestingPartition,
  take,
  testSpace,
  transaction,
  union,
  withSession,
} from '../../test/testing-bed.ts';

/** A tuple with 20,000 values in nested lists. */
function largeTuple(last: Value) {
  const list = Array.from({ length: 1_000 }, (_, at) => at);
  return newTuple('job', [...Array.from({ length: 20 }, () => list), [last]]);
}

/** Each alternative reads the whole list, and matches only if it does not contain this value. */
function costly(value: Value, prefersFirst = false): Template {
  const not: MatcherSpec = { kind: 'negation', matcher: { kind: 'actual', value } };
  const matcher: MatcherSpec = { kind: 'list-of', matcher: { kind: 'list-of', matcher: not } };
  return union(
    Array.from({ length: 8 }, () => ['job', matcher]),
    prefersFirst,
  );
}

/** Bytes that some work compares. */
function costOf(run: () => void): number {
  const bytes = comparedBytes();
  run();
  return comparedBytes() - bytes;
}

/** What it costs to compare one tuple, in bytes. */
const costOfOne = costOf(() => {
  const { bytes } = largeTuple('x');
  matchTuple(costly('x'), bytes, new FieldOffsets().scan(bytes), new ComparisonMeter());
});
/**
 * No message, entry or flush may cost more: the limit and a slice of a search. Each of them can end
 * with a large tuple.
 */
const costMax = limits.comparedBytesMax + limits.searchSliceRows * 64 + 2 * costOfOne;

/** Runs turns until the leader has nothing left to do. Returns the highest cost of a turn. */
function highestCost(group: TestingPartition): number {
  let highest = 0;
  do
    highest = Math.max(
      highest,
      costOf(() => group.commit(1)),
    );
  while (group.leader?.hasSlices === true || group.pending.length > 0);
  return highest;
}

/** A group with large tuples. Only the last one contains no "x". */
function groupWith(count: number, limits: Partial<StateLimits> = {}): TestingPartition {
  const group = newGroup(1, limits);
  for (let at = 1; at < count; at += 1) put(group, largeTuple('x'));
  put(group, largeTuple('y'));
  return group;
}

test('a count or read of large tuples compares less than one of them per turn [2.14]', (t) => {
  const group = groupWith(5);
  const count = { call: 1, space: testSpace, template: costly('x'), states: ['ready'] } as const;
  const costs = [
    costOf(() => group.receive(3, { kind: 'count', ...count })),
    costOf(() => group.receive(3, read(2, costly('x')))),
    highestCost(group),
  ];
  t.true(Math.max(...costs) < costOfOne, `${costs.join()}, one tuple costs ${costOfOne}`);
  t.deepEqual(
    group.take('counted').map((said) => said.count),
    [1],
  );
  t.is(group.take('found').length, 1);
});

test('a take that must compare much gets its tuple after several turns [2.14]', (t) => {
  const group = groupWith(20);
  const session = withSession(group);
  for (const [at, prefersFirst] of [false, true].entries()) {
    const message = take(group, operation(session, at + 1), costly('x', prefersFirst));
    const cost = costOf(() => group.receive(3, message));
    t.true(cost <= costMax, `${cost}`);
    t.is(group.take('result').length, 0);
    t.true(highestCost(group) <= costMax);
    t.is(handed(group.take('result')[0]).length, 1);
    put(group, largeTuple('y'));
  }
});

test('a take that finds nothing after a long search waits, and gets the next match', (t) => {
  const group = groupWith(20);
  const session = withSession(group);
  group.receive(3, take(group, operation(session, 1), costly('y')));
  group.receive(3, take(group, operation(session, 2), union([['none']]), { waitEnded: true }));
  group.gate.advance(group.state.revision);
  t.is(group.take('nothing').length, 1, 'other calls are answered meanwhile');
  // The first 19 tuples match, so take them away.
  highestCost(group);
  t.is(group.take('result').length, 1);
  const none = take(group, operation(session, 3), costly('x'), { query: query(costly('x')) });
  group.receive(3, none);
  group.receive(3, register(group, operation(session, 4), costly('x')));
  highestCost(group);
  t.is(group.take('result').length, 1, 'one of them gets the only match');
  put(group, largeTuple('z'));
  highestCost(group);
  t.is(group.take('offer').length, 1);
});

test('a write that many costly calls wait for wakes the right ones, a few per turn [2.14]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  for (let at = 1; at <= 30; at += 1) {
    const template = costly(at === 20 ? 'y' : 'x');
    if (at % 2 === 0) group.receive(3, read(at, template));
    else group.receive(3, take(group, operation(session, at), template));
  }
  const tuple = largeTuple('x');
  const cost = costOf(() => put(group, tuple));
  // The write, its entry and two flushes.
  t.true(cost <= 4 * costMax, `${cost}`);
  t.true(highestCost(group) <= costMax);
  t.deepEqual(
    group.take('found').map(({ call }) => call),
    [20],
  );
  t.is(group.take('result').length, 0);
});

test('a write of many tuples is compared with a limited number of waiting calls [2.14]', (t) => {
  const group = newGroup(1, { comparedBytesMax: 64_000 });
  const session = withSession(group);
  let compared = 0;
  for (let at = 1; at <= 4_000; at += 1) {
    const template = union([['job', range(-at, -at)]]);
    const { alternatives } = template;
    const counted = () => {
      compared += 1;
      return alternatives;
    };
    if (at % 2 === 0) group.receive(3, read(at, template));
    else group.receive(3, take(group, operation(session, at), template));
    Object.defineProperty(template, 'alternatives', { get: counted });
  }
  const tuples = Array.from({ length: 200 }, (_, at) => newTuple('job', at));
  put(group, ...tuples, newTuple('job', -2), newTuple('job', -3));
  t.true(compared < 20_000, `${compared} comparisons`);
  highestCost(group);
  t.deepEqual(
    group.take('found').map(({ call }) => call),
    [2],
  );
  t.deepEqual(
    group.take('result').map(({ call }) => call),
    [3],
  );
});

test('a change that must compare much is decided after several turns [2.14]', (t) => {
  const group = groupWith(20);
  const change = transaction(incrementing(costly('x'), 1, 1));
  const message = mutate(group, operation(withSession(group), 1), change);
  const cost = costOf(() => group.receive(3, message));
  t.true(cost <= costMax, `${cost}`);
  t.deepEqual(group.kinds(), []);
  t.true(highestCost(group) <= costMax);
  t.is(group.kinds().length, 1);
});

test('tuples that are not ready are compared a few per turn as well', (t) => {
  const tuples = Array.from({ length: 20 }, (_, at) => largeTuple(at === 9 ? 'y' : 'x'));
  const delayed = tuples.map((tuple) => ({ ...tuple, delayMs: 60_000 }));
  const states = ['ready', 'delayed'] as const;
  const calls: readonly ((group: TestingPartition) => ToLeader)[] = [
    () => ({ kind: 'count', call: 1, space: testSpace, template: costly('x'), states }),
    () => read(1, costly('x'), { states }),
    (group) =>
      mutate(group, operation(withSession(group), 1), transaction(incrementing(costly('x'), 1, 1))),
  ];
  for (const call of calls) {
    const group = newGroup();
    for (const tuple of delayed) put(group, tuple);
    const message = call(group);
    const cost = costOf(() => group.receive(3, message));
    t.true(cost <= costMax, `${message.kind}: ${cost}`);
    t.deepEqual(group.kinds(), []);
    t.true(highestCost(group) <= costMax, message.kind);
    const [said] = group.said.map((each) => each.message);
    if (said?.kind === 'counted') t.is(said.count, 1);
    else if (said?.kind === 'found') t.is(said.tuples.length, 1);
    else t.is(said?.kind === 'result' ? said.result.kind : said?.kind, 'unchanged');
  }
});

test('a long search of small tuples does not wait for costly searches', (t) => {
  const group = groupWith(10);
  const small = Array.from({ length: 5_000 }, (_, at) => newTuple('small', at));
  for (let at = 0; at < small.length; at += 1_000) put(group, ...small.slice(at, at + 1_000));
  const count = { kind: 'count', space: testSpace, states: ['ready'] } as const;
  for (let call = 1; call <= 20; call += 1)
    group.receive(3, { ...count, call, template: costly('x') });
  group.receive(3, { ...count, call: 21, template: union([[any, range(0)]]) });
  for (let turn = 0; turn < 10; turn += 1) group.commit();
  t.deepEqual(
    group.take('counted').map(({ call }) => call),
    [21],
  );
  highestCost(group);
  t.is(group.take('counted').length, 20);
});

test('a long search that compares few of the tuples does not wait for costly searches', (t) => {
  const group = groupWith(10, { searchSliceRows: 10 });
  for (let from = 0; from < 5_000; from += 1_000)
    put(group, ...Array.from({ length: 1_000 }, (_, at) => newTuple('small', from + at)));
  put(group, { ...newTuple('late'), delayMs: 60_000 });
  const count = { kind: 'count', space: testSpace } as const;
  for (let call = 1; call <= 20; call += 1)
    group.receive(3, { ...count, call, template: costly('x'), states: ['ready'] });
  group.receive(3, { ...count, call: 21, template: union([[any]]), states: ['delayed'] });
  for (let turn = 0; turn < 100; turn += 1) group.commit();
  t.deepEqual(
    group.take('counted').map(({ call }) => call),
    [21],
  );
});

test('no call scans very many tuples in one turn, in whatever state they are [2.14]', (t) => {
  const count = 100_000;
  const group = newGroup(1, { comparedBytesMax: 64_000 });
  const session = withSession(group);
  const none = union([['job', range(-1, -1)]]);
  let looks = 0;
  const { state } = group;
  const scan = state.tuples.scan.bind(state.tuples);
  state.tuples.scan = (row, fields) => {
    looks += 1;
    return scan(row, fields);
  };
  const tuples = (from: number) =>
    Array.from({ length: 1_000 }, (_, at) => newTuple('job', from + at));
  for (let from = 0; from < count / 2; from += 1_000) put(group, ...tuples(from));
  for (let from = 0; from < count / 2; from += 1_000) {
    const delayed = tuples(from).map((each) => ({ ...each, delayMs: 3_600_000 }));
    put(group, ...delayed);
  }
  const absent = transaction(incrementing(none, 1, 1));
  const calls: ToLeader[] = [
    take(group, operation(session, 1), none, { waitEnded: true }),
    read(2, none, { states: ['ready', 'delayed'], waitEnded: true }),
    { kind: 'count', call: 3, space: testSpace, template: none, states: ['delayed'] },
    mutate(group, operation(session, 4), absent),
  ];
  for (const call of calls) {
    let most = 0;
    const turn = (run: () => void): void => {
      looks = 0;
      run();
      most = Math.max(most, looks);
    };
    turn(() => group.receive(3, call));
    do turn(() => void group.commit(1));
    while (group.leader?.hasSlices === true || group.pending.length > 0);
    t.true(most < 10_000, `${call.kind} compares ${most} tuples`);
  }
  t.deepEqual(group.kinds().sort(), ['counted', 'nothing', 'nothing', 'result']);
});

test('large changes with long searches do not block changes that wait for an entry in flight', (t) => {
  const group = newGroup(1, { comparedBytesMax: 1_000 });
  group.limitCalls('requests', 200_000);
  const session = withSession(group);
  define(group, 'lock', { isUnique: true });
  put(group, ...Array.from({ length: 1_000 }, (_, at) => newTuple('job', at)));
  const search = incrementing(union([['job', range(-1, -1)]]), 1, 1);
  const large = writing(newTuple('job', 'x'.repeat(10_000)));
  for (let at = 1; at <= 20; at += 1)
    group.receive(3, mutate(group, operation(session, at), transaction(search, large)));
  t.true(group.take('rejected').length > 0);
  for (let at = 21; at <= 22; at += 1) {
    const change = transaction(putting(newTuple('lock', 1, 'x'.repeat(20_000))));
    group.receive(4, mutate(group, operation(session, at), change));
  }
  t.deepEqual(group.take('rejected'), []);
});

test('reads of many tuples that continue together are answered a few per turn [2.14]', (t) => {
  const rows = union([['row', any]]);
  const tuples = Array.from({ length: 1_000 }, (_, at) => newTuple('row', at));
  const afterConflict = { age: 1, conflicts: 1, changes: [], takes: false };
  const kinds = [{}, { transaction: afterConflict }];
  for (const kind of kinds) {
    const group = newGroup();
    put(group, ...tuples);
    // All reads wait for this intent.
    const attempt = attemptOf(2);
    applyDirectly(group, preparing(group.state, attempt, writing(newTuple('row', -1))));
    for (let call = 1; call <= 100; call += 1)
      group.receive(3, read(call, rows, { query: query(rows, { max: 1_000 }), ...kind }));
    const answered: number[] = [];
    const outboxMessages = [
      { number: 1, space: testSpace, tuples: [], resolution: { attempt, commits: false } },
    ];
    group.receiveLeader({ kind: 'deliver', from: attempt.home, outboxMessages });
    do {
      group.commit(1);
      answered.push(group.take('found').length);
    } while (group.leader?.hasSlices === true);
    t.true(Math.max(...answered) <= 10, `${JSON.stringify(kind)}: ${answered.join()}`);
    t.is(
      answered.reduce((sum, count) => sum + count),
      100,
    );
  }
});

test('large answers leave time to compare tuples with waiting takes [3.26]', (t) => {
  const group = newGroup(1, { comparedBytesMax: 200_000 });
  const rows = union([['row', any]]);
  put(group, ...Array.from({ length: 1_000 }, (_, at) => newTuple('row', at)));
  group.receive(3, read(1, rows, { query: query(rows, { max: 500 }) }));
  t.is(group.take('found').length, 1);
  t.false(group.state.tuples.comparisons.isSpent);
});

test('waiting calls find values of any length', (t) => {
  const group = newGroup();
  const values = [10, 16_000, 17_000, 200_000].map((length) => 'x'.repeat(length));
  for (const [at, value] of values.entries()) {
    group.receive(3, read(2 * at + 1, union([[any, value]])));
    group.receive(3, read(2 * at + 2, union([[any, { kind: 'any-of', values: [1, value] }]])));
  }
  for (const [at, value] of values.entries()) {
    put(group, newTuple('job', value));
    const calls = group.take('found').map(({ call }) => call);
    t.deepEqual(calls.sort(), [2 * at + 1, 2 * at + 2]);
  }
});
