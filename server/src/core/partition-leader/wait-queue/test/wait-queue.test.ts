/** The order in which waiters get a delivery, and searches that need several turns. */
import { mock } from 'node:test';
import { decodeTuple, type FieldPath, fieldPaths, type Template } from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import {
  counterOf,
  idIn,
  type LogIndex,
  type PartitionId,
  type TupleId,
} from '../../../../base/ids.ts';
import { toByteString } from '../../../../schema/fields.ts';
import type { Query } from '../../../../schema/gen/coordination.ts';
import type { Need } from '../../../../schema/gen/log.ts';
import { waitRequest } from '../../../partition/test/testing-driver.ts';
import {
  any,
  define,
  handed,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  range,
  type TestingPartition,
  take,
  template,
  testSpace,
  union,
  withSession,
  write,
} from '../../test/testing-bed.ts';

const highestFirst = { field: fieldPaths[1] as FieldPath, isDescending: true };

/** Runs turns until the leader is idle. Returns whether it got there. */
function rests(group: TestingPartition): boolean {
  for (let turns = 0; turns < 1_000; turns += 1) {
    group.commit();
    if (group.pending.length === 0 && group.leader?.hasSlices !== true) return true;
  }
  return false;
}

/** Lets takes wait in this order. */
function wait(group: TestingPartition, queries: readonly Query[]): void {
  const session = withSession(group);
  for (const [at, each] of queries.entries())
    group.receive(1, take(group, operation(session, 1 + at), each.template, { query: each }));
}

/** Writes a tuple `['n', number]` for each number. Returns the number that each take has got. */
function deliver(queries: readonly Query[], numbers: readonly number[]): unknown[] {
  const group = newGroup();
  wait(group, queries);
  put(group, ...numbers.map((number) => newTuple('n', number)));
  rests(group);
  const results = new Map(group.take('result').map((said) => [said.call, handed(said)[0]]));
  return queries.map((_, at) => {
    const tuple = results.get(1 + at);
    return tuple && decodeTuple(tuple.bytes)[1];
  });
}

test('each waiter gets what it would choose after all earlier ones [3.24, 7.7, 16.2]', (t) => {
  for (let seed = 1; seed <= 500; seed += 1) {
    const random = new Prng(seed, 'delivery');
    const numbers = Array.from({ length: random.between(1, 7) }, () => random.below(7));
    const left = [...numbers];
    const waiters = Array.from({ length: random.between(2, 8) }, () => {
      const lows = [random.below(6), random.below(6)];
      const kind = random.pick(['age', 'preference', 'order'] as const);
      const rankOf = (number: number): number =>
        lows.findIndex((low) => number === low || number === low + 1);
      const matches = left.filter((number) => rankOf(number) >= 0);
      if (kind === 'preference') matches.sort((one, other) => rankOf(one) - rankOf(other));
      if (kind === 'order') matches.sort((one, other) => other - one);
      const [best] = matches;
      if (best !== undefined) left.splice(left.indexOf(best), 1);
      const alternatives = lows.map((low) => ['n', range(low, low + 1)] as const);
      const order = kind === 'order' ? highestFirst : undefined;
      return { best, wanted: query(union(alternatives, kind === 'preference'), { order }) };
    });
    const queries = waiters.map(({ wanted }) => wanted);
    t.deepEqual(
      deliver(queries, numbers),
      waiters.map(({ best }) => best),
      `seed ${seed}`,
    );
  }
});

test('a waiter that chooses leaves a large delivery to the earlier ones [16.2]', (t) => {
  const numbers = Array.from({ length: 900 }, (_, at) => at);
  const plain = numbers.slice(1).map(() => query(template('n', range(1))));
  const chooser = query(
    union(
      [
        ['n', range(1)],
        ['n', any],
      ],
      true,
    ),
  );
  t.deepEqual(deliver([...plain, chooser], numbers), [...numbers.slice(1), 0]);
});

test('a leader rests although each search of a waiter uses up its comparisons', (t) => {
  for (let comparedBytesMax = 500; comparedBytesMax <= 5_000; comparedBytesMax += 250) {
    const group = newGroup(1, { comparedBytesMax, searchSliceRows: 10, tupleIndexRowsMin: 1_000 });
    define(group, 'n', { forbidsOvertaking: true });
    put(group, ...Array.from({ length: 40 }, (_, at) => newTuple('n', at % 20 === 19 ? 1 : 99)));
    const { bytes, start, end } = template('n', range(0, 7));
    const need = { template: toByteString(bytes.subarray(start, end)), count: 4, takes: true };
    const place = { owner: 1, isJob: false, sinceMs: group.nowMs, need };
    const waiting = { call: 1, space: testSpace, age: 1, reads: [], waits: true, place };
    group.receive(1, { kind: 'validate', ...waiting });
    t.true(rests(group), `${comparedBytesMax} bytes`);
  }
});

test('a take of several jobs waits for a rate that only a take in flight has used up [7.9]', (t) => {
  const group = newGroup();
  define(group, 'n', { total: { atOnce: 0, max: 2, perMs: 500 } });
  put(group, ...[1, 2, 3].map((number) => newTuple('n', number)));
  rests(group);
  wait(group, [query(template('n', any)), query(template('n', any), { min: 2, max: 2 })]);
  for (const _ of ['the refresh', 'the end of the first take']) {
    rests(group);
    group.pass(1_000);
  }
  rests(group);
  t.deepEqual(
    group.take('result').map((said) => handed(said).length),
    [1, 2],
  );
});

test('waiters that choose get a long chain of tuples in their order [16.2]', (t) => {
  const numbers = Array.from({ length: 150 }, (_, at) => at);
  const queries = numbers.toReversed().map((number) =>
    query(
      union(
        [
          ['n', number + 1],
          ['n', number],
        ],
        true,
      ),
    ),
  );
  t.deepEqual(deliver(queries, numbers), numbers.toReversed());
});

/** Lets a job of another partition wait. A lower `id` is older. */
function addJob(group: TestingPartition, id: number, wanted: Template, need: Partial<Need>): void {
  const job = { tuple: idIn(2 as PartitionId, id) as TupleId, revision: 2 as LogIndex };
  const request = waitRequest(job, wanted.bytes.subarray(wanted.start, wanted.end), testSpace);
  group.state.waits.add({ ...request, sinceMs: id, need: { ...(request.need as Need), ...need } });
}

/** The ids of the jobs that the leader wakes until it rests. */
function woken(group: TestingPartition): number[] {
  if (!rests(group)) throw new Error('the leader does not rest');
  const jobs = group.between.flatMap(({ message }) =>
    message.kind === 'wake' ? message.jobs : [],
  );
  return jobs.map(({ tuple }) => counterOf(tuple)).sort();
}

/** A group in which each search needs several turns. The records `['n', key, 3]` come last. */
function withRecords(...keys: readonly number[]): TestingPartition {
  const group = newGroup(1, {
    comparedBytesMax: 2_500,
    searchSliceRows: 2,
    tupleIndexRowsMin: 1_000,
  });
  put(group, ...Array.from({ length: 200 }, () => newTuple('n', 99, 0)));
  put(group, ...keys.map((key) => newTuple('n', key, 3)));
  return group;
}

const three = template('n', any, range(3));
const takesThree = { takes: false, amount: { field: 2, delta: -3 } };

test('the next waiter looks for another record after a long search of the first [16.1]', (t) => {
  const group = withRecords(1, 2);
  for (const id of [1, 2]) addJob(group, id, three, takesThree);
  t.deepEqual(woken(group), [1, 2]);
});

test('a waiter finds its record behind many that others have reserved [16.1]', (t) => {
  const ids = Array.from({ length: 40 }, (_, at) => 1 + at);
  const group = newGroup();
  put(group, ...ids.map((id) => newTuple('n', id, 3)));
  for (const id of ids) addJob(group, id, three, takesThree);
  t.is(woken(group).length, ids.length);
});

test('a waiter with an earlier increment finds its record behind many that have too little [16.1]', (t) => {
  const group = newGroup();
  put(
    group,
    ...Array.from({ length: 40 }, (_, key) => newTuple('n', key, 0)),
    newTuple('n', 40, 3),
  );
  const tuple = group.state.tuples.idOf(group.state.tuples.oldest(testSpace));
  const earlier = [{ tuple, field: 2, delta: 1 }];
  addJob(group, 1, three, { takes: false, amount: { ...takesThree.amount, earlier } });
  t.deepEqual(woken(group), [1]);
});

test('a waiter finds its record behind many that an earlier one blocks [16.4]', (t) => {
  const group = newGroup();
  define(group, 'n', { forbidsOvertaking: true });
  for (let first = 0; first < 20_000; first += 1_000)
    put(group, ...Array.from({ length: 1_000 }, (_, at) => newTuple('n', first + at, 3)));
  addJob(group, 1, template('n', range(0, 19_998), range(5)), {
    takes: false,
    amount: { field: 2, delta: -5 },
  });
  rests(group);
  group.pass(2_000);
  addJob(group, 2, three, takesThree);
  t.deepEqual(woken(group), [2]);
});

test('a search does not ask each blocking waiter about each record [16.4]', (t) => {
  const group = newGroup();
  const keys = Array.from({ length: 500 }, (_, at) => 1 + at);
  define(group, 'n', { forbidsOvertaking: true });
  put(group, ...keys.map((key) => newTuple('n', key, 3)), newTuple('n', 0, 3));
  const takesFive = { takes: false, amount: { field: 2, delta: -5 } };
  for (const key of keys) addJob(group, key, template('n', key, range(5)), takesFive);
  t.deepEqual(woken(group), []);
  group.pass(2_000);
  // Each waiter has a set of the records that it blocks. The meter does not count lookups there.
  const lookups = mock.method(Set.prototype, 'has');
  addJob(group, 501, three, takesThree);
  const ids = woken(group);
  const count = lookups.mock.callCount();
  lookups.mock.restore();
  t.deepEqual(ids, [501]);
  t.true(count < 20 * keys.length, `${count} lookups`);
});

test('a waiter gets a record whose reservation ends during its long search [16.1]', (t) => {
  const group = newGroup(1, {
    comparedBytesMax: 2_500,
    searchSliceRows: 2,
    tupleIndexRowsMin: 1_000,
  });
  put(group, newTuple('n', 1, 3), ...Array.from({ length: 200 }, () => newTuple('n', 99, 0)));
  addJob(group, 1, three, { count: 1 });
  rests(group);
  const first = group.state.waits.values().next().value;
  addJob(group, 2, three, takesThree);
  for (let turns = 0; turns < 3; turns += 1) group.commit();
  t.true(group.leader?.hasSlices);
  if (first !== undefined) group.state.waits.delete(first.job);
  t.deepEqual(woken(group), [1, 2]);
});

test('a waiter with a long search leaves no tuple to a later one that blocks [16.4]', (t) => {
  const group = withRecords(1);
  define(group, 'n', { forbidsOvertaking: true });
  wait(group, [query(template('n', 1, any), { min: 2, max: 2 })]);
  rests(group);
  addJob(group, 1, three, { count: 1 });
  t.deepEqual(woken(group), [1]);
});

test('a waiter gets its record although the others cannot be compared with it in one turn [16.1]', (t) => {
  const group = newGroup();
  group.receive(99, write(group, undefined, newTuple('n', 3, [...Array(20_000).fill(1), -1])));
  rests(group);
  const lists = Array.from(
    { length: 40 },
    (_, at) => ({ kind: 'list-of', matcher: range(0, 5 + at) }) as const,
  );
  wait(
    group,
    lists.map((list) => query(template('n', any, list))),
  );
  rests(group);
  addJob(group, 1, template('n', range(3), any), { takes: false, amount: { field: 1, delta: -3 } });
  t.deepEqual(woken(group), [1]);
});
