import { FieldOffsets, fieldPaths, matchTuple, noMeter, type Value } from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import type { TupleId } from '../../../../base/ids.ts';
import { limits } from '../../../../base/limits.ts';
import type { Query } from '../../../../schema/gen/coordination.ts';
import { ComparisonMeter } from '../../../partition/store/comparison-meter.ts';
import type { Row } from '../../../partition/store/rows.ts';
import { TupleIndex } from '../../../partition/store/tuple-index.ts';
import type { TupleStore } from '../../../partition/store/tuple-store.ts';
import { deletion } from '../../../partition/test/testing-changes.ts';
import {
  any,
  applyDirectly,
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
  template,
  testSpace,
  union,
  withSession,
} from '../../test/testing-bed.ts';
import { type Waiting, WaitingIndex } from '../waiting-index.ts';

const comparisons = new ComparisonMeter();

const offsets = new FieldOffsets();

/** Whether a read of up to 1,000 finds the same tuples as a scan. */
function agrees(group: TestingPartition, matching: ReturnType<typeof template>): boolean {
  const { state } = group;
  const expected: TupleId[] = [];
  for (let row = state.tuples.oldestReady(testSpace); row >= 0; row = state.tuples.nextReady(row)) {
    const bytes = state.tuples.bytesOf(row);
    if (matchTuple(matching, bytes, offsets.scan(bytes), noMeter))
      expected.push(state.tuples.idOf(row));
  }
  const wanted = { query: query(matching, { max: 1_000 }), waitEnded: true };
  group.receive(5, read(77, matching, wanted));
  const found = group.take('found').flatMap(({ tuples }) => tuples.map(({ id }) => id));
  group.take('nothing');
  return JSON.stringify(found) === JSON.stringify(expected);
}

function randomTemplate(prng: Prng): ReturnType<typeof template> {
  const field = () =>
    prng.pick([
      any,
      prng.below(5),
      prng.below(5),
      range(prng.below(3), prng.between(3, 5)),
      { kind: 'any-of', values: [prng.below(5), prng.below(5), 'x'] } as const,
      { kind: 'formal', formal: 3 } as const,
    ]);
  const alternatives = Array.from({ length: prng.between(1, 3) }, () =>
    Array.from({ length: prng.between(1, 3) }, field),
  );
  return union(alternatives);
}

function randomTuple(prng: Prng): Value[] {
  return Array.from({ length: prng.between(1, 3) }, () => prng.pick([prng.below(5), 'x', null]));
}

test('an index finds the same tuples as a scan, oldest first, under any changes [3.24, 3.25]', (t) => {
  for (let seed = 1; seed <= 12; seed += 1) {
    const prng = new Prng(seed, 'matching');
    const group = newGroup(1, { tupleIndexRowsMin: 1, indexUpkeepBytesMax: seed * 500 });
    const templates = Array.from({ length: 6 }, () => randomTemplate(prng));
    let sessions = 0;
    let session = withSession(group);
    for (let step = 0; step < 120; step += 1) {
      const choice = prng.below(10);
      if (choice < 4)
        put(group, ...Array.from({ length: 3 }, () => newTuple(...randomTuple(prng))));
      else if (choice < 6) {
        group.receive(
          1,
          take(group, operation(session, step + 1), prng.pick(templates), { waitEnded: true }),
        );
        group.settle();
      } else if (choice === 6) {
        // Handed-over tuples return to their old places.
        group.receiveLeader({ kind: 'deliver-end', session, home: group.partition });
        group.settle();
        sessions += 1;
        session = withSession(group, sessions + 1);
      }
      if (!agrees(group, prng.pick(templates))) {
        t.fail(`seed ${seed}, step ${step}`);
        return;
      }
    }
  }
  t.pass();
});

/** Counts every step through the tuples by age, both for searches and for building indexes. */
function countSteps(group: TestingPartition): { count: number } {
  const steps = { count: 0 };
  const next = group.state.tuples.nextReady.bind(group.state.tuples);
  group.state.tuples.nextReady = (row) => {
    steps.count += 1;
    return next(row);
  };
  return steps;
}

test('a new leader builds its index after a few takes without a match, even within one turn', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const rows = 2_000;
  put(group, ...Array.from({ length: rows }, (_, value) => newTuple('job', value)));
  group.elect();
  const steps = countSteps(group);
  for (let call = 1; call <= 100; call += 1) {
    group.receive(1, register(group, operation(session, call), template('job', -call)));
  }
  t.true(steps.count <= 10 * rows, `${steps.count} steps for ${rows} rows`);
  t.is(group.leader?.stats().indexes, 1);
});

test('after a backlog, indexes use no more memory than the remaining tuples need', (t) => {
  const group = newGroup();
  const backlog = 40_000;
  const ids: TupleId[] = [];
  const poll = (matching: ReturnType<typeof template>): void => {
    group.receive(1, read(1, matching, { waitEnded: true }));
    while (group.leader?.hasSlices === true) group.leader.flush();
  };
  for (let at = 0; at < backlog; at += 1_000)
    ids.push(...put(group, ...Array.from({ length: 1_000 }, (_, i) => newTuple(at + i, 'a', 'b'))));
  poll(template(-1, any, any));
  const bytes = (): number => group.leader?.stats().indexBytes ?? 0;
  const bytesAtPeak = bytes();
  t.true(bytesAtPeak > backlog * 12, `${bytesAtPeak}`);
  for (const tuple of ids.slice(0, -100))
    applyDirectly(group, { ...deletion(tuple), operation: undefined });
  const bytesAfter = bytes();
  t.true(bytesAfter < bytesAtPeak / 4, `${bytesAfter} of ${bytesAtPeak}`);
  poll(template(any, 'c', any));
  poll(template(any, any, 'c'));
  t.is(group.leader?.stats().indexes, 3);
  t.true(bytes() - bytesAfter < 2 * 20_000, `${bytes() - bytesAfter} for two more`);
});

class Standing implements Waiting {
  readonly query: Query;
  readonly sinceMs: number;
  readonly serial: number;
  readonly priority = 0;
  entry = undefined;
  constructor(waits: Query, sinceMs: number, serial: number) {
    this.query = waits;
    this.sinceMs = sinceMs;
    this.serial = serial;
  }
}

test('tuples that a session gives back are inserted into an index in a few steps each', (t) => {
  const group = newGroup();
  for (let value = 0; value < 6_000; value += 1) put(group, newTuple(value % 2, value));
  const { state } = group;
  const rows: Row[] = [];
  for (let row = state.tuples.oldestReady(testSpace); row >= 0; row = state.tuples.nextReady(row))
    rows.push(row);
  let looks = 0;
  const counting: TupleStore = Object.create(state.tuples, {
    scanWith: { value: state.tuples.scanWith.bind(state.tuples) },
    canSpill: { value: () => false },
    idOf: {
      value: (row: Row) => {
        looks += 1;
        return state.tuples.idOf(row);
      },
    },
  });
  const index = new TupleIndex(counting, fieldPaths.slice(0, 1));
  const insert = (row: Row): number => index.add(row);
  const [, hash = 0] = rows.map(insert);
  const returned = rows.filter((_, at) => at >= 1_500 && at < 4_500 && at % 3 > 0);
  for (const row of returned) index.remove(row);
  looks = 0;
  for (const row of returned) insert(row);
  t.true(looks < returned.length * 10 + rows.length * 2, `${looks} looks for ${returned.length}`);
  // Replaced tuples leave the index and return at once, in any order.
  looks = 0;
  for (const row of returned.toReversed()) {
    index.remove(row);
    insert(row);
  }
  t.true(looks < returned.length * 10, `${looks} looks for ${returned.length} replaced`);
  const found: Row[] = [];
  for (const at = index.seek(hash); at.rowIn(hash) >= 0; at.advance()) found.push(at.rowIn(hash));
  t.deepEqual(
    found,
    rows.filter((_, at) => at % 2 === 1),
  );
});

test('calls that reach a new leader through several gateways are sorted in a few steps each', (t) => {
  let looks = 0;
  class Counted extends Standing {
    constructor(sinceMs: number) {
      super(query(template('job')), 0, sinceMs);
      Object.defineProperty(this, 'sinceMs', {
        get: () => {
          looks += 1;
          return sinceMs;
        },
      });
    }
  }
  const index = new WaitingIndex<Standing>(() => undefined, comparisons);
  const [gateways, batch, batches] = [3, 1_000, 2];
  const standing: Standing[] = [];
  for (let from = 0; from < batch * batches; from += batch) {
    for (let gateway = 0; gateway < gateways; gateway += 1) {
      for (let each = from; each < from + batch; each += 1) {
        const waiting = new Counted(each * gateways + gateway);
        index.add(waiting);
        // Remove some at once, which must not disturb later insertions.
        if (each % 10 === 0) index.remove(waiting);
        else standing.push(waiting);
      }
    }
  }
  // These are inserted between all existing ones.
  for (let each = 0; each < batch * batches; each += 1) {
    const waiting = new Counted(each * gateways + 0.5);
    index.add(waiting);
    standing.push(waiting);
  }
  t.true(looks < standing.length * 60, `${looks} looks for ${standing.length}`);
  const { bytes } = newTuple('job');
  for (const next of standing.sort((a, b) => a.sinceMs - b.sinceMs)) {
    comparisons.beginWork(limits.comparedBytesMax);
    const first = index.first(testSpace, bytes, offsets.scan(bytes), () => true);
    if (first !== next) t.fail(`${first?.serial} stands where ${next.serial} should`);
    index.remove(next);
  }
});

test('a tuple finds the matching waiter that came first, and all matching ones [3.26]', (t) => {
  for (let seed = 1; seed <= 40; seed += 1) {
    const prng = new Prng(seed, 'waiting');
    const index = new WaitingIndex<Standing>(() => undefined, comparisons);
    const standing = new Set<Standing>();
    for (let step = 0; step < 150; step += 1) {
      if (prng.chance(2, 3)) {
        const each = new Standing(query(randomTemplate(prng)), prng.below(50), step);
        index.add(each);
        standing.add(each);
      } else if (standing.size > 0) {
        const each = prng.pick([...standing]);
        index.remove(each);
        standing.delete(each);
      }
      const { bytes } = newTuple(...randomTuple(prng));
      const expected = [...standing]
        .filter((each) => matchTuple(each.query.template, bytes, offsets.scan(bytes), noMeter))
        .sort((a, b) => a.sinceMs - b.sinceMs || a.serial - b.serial);
      comparisons.beginWork(limits.comparedBytesMax);
      const found = index.first(testSpace, bytes, offsets.scan(bytes), () => true);
      const all = index.all(testSpace, bytes, offsets.scan(bytes));
      if (
        found !== expected[0] ||
        all.length !== expected.length ||
        index.count !== standing.size
      ) {
        t.fail(`seed ${seed}, step ${step}`);
        return;
      }
    }
  }
  t.pass();
});

test('a template shared by many waiters is compared with a tuple once', (t) => {
  const index = new WaitingIndex<Standing>(() => undefined, comparisons);
  const not = { kind: 'negation', matcher: { kind: 'actual', value: 'done' } } as const;
  const source = template('job', not);
  let looks = 0;
  const counting = Object.create(source, {
    alternatives: {
      get: () => {
        looks += 1;
        return source.alternatives;
      },
    },
  });
  const other = new Standing(query(template('job', 'done', any)), 0, 0);
  const standing = Array.from({ length: 100 }, (_, i) => new Standing(query(counting), 1, i + 1));
  for (const each of [other, ...standing]) index.add(each);
  const first = (...fields: Value[]): Standing | undefined => {
    const { bytes } = newTuple(...fields);
    comparisons.beginWork(limits.comparedBytesMax);
    return index.first(testSpace, bytes, offsets.scan(bytes), () => true);
  };
  for (let tuple = 1; tuple <= 3; tuple += 1) {
    looks = 0;
    t.is(first('job', 'done'), undefined);
    t.true(looks <= 2, `${looks} looks`);
    t.is(first('job', 'new'), standing[0], 'each tuple is matched on its own');
    t.is(first('job', 'done', 1), other);
  }
});

test('ranges over ints, floats, strings and timestamps find their waiters, including at their bounds', (t) => {
  const values: Value[] = [
    0,
    -0.5,
    1,
    1.5,
    2n ** 62n,
    -(2n ** 62n),
    1e300,
    Number.NaN,
    'a',
    'ab',
    'b',
    '',
  ];
  const index = new WaitingIndex<Standing>(() => undefined, comparisons);
  const standing: Standing[] = [];
  const bounds = [
    ...values.filter((each) => typeof each === 'number' && !Number.isNaN(each)),
  ] as number[];
  for (const lower of bounds) {
    for (const upper of bounds) {
      const each = new Standing(query(template('r', range(lower, upper))), 0, standing.length);
      index.add(each);
      standing.push(each);
    }
  }
  for (const prefix of ['', 'a', 'ab', 'abcdefgh']) {
    const each = new Standing(query(template('r', { kind: 'prefix', prefix })), 0, standing.length);
    index.add(each);
    standing.push(each);
  }
  for (const value of values) {
    const { bytes } = newTuple('r', value);
    const expected = standing.filter((each) =>
      matchTuple(each.query.template, bytes, offsets.scan(bytes), noMeter),
    );
    comparisons.beginWork(limits.comparedBytesMax);
    t.is(index.all(testSpace, bytes, offsets.scan(bytes)).length, expected.length, String(value));
  }
});
