/** What indexes cost and save. Work is counted in reads of tuples, and never in time. */

import {
  decodeTuple,
  type FieldPath,
  type MatcherSpec,
  parseFieldPath,
  type Template,
  type Value,
} from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import type { SpaceId } from '../../../../base/ids.ts';
import type { StateLimits } from '../../../../base/limits.ts';
import type { Order, Query } from '../../../../schema/gen/coordination.ts';
import { comparePositions } from '../../../partition/store/field-order.ts';
import { noRow, type Row } from '../../../partition/store/rows.ts';
import { committing, deletion, incrementing } from '../../../partition/test/testing-changes.ts';
import {
  any,
  mutate,
  newGroup,
  newTuple,
  operation,
  query,
  range,
  read,
  type TestingPartition,
  take,
  template,
  testSpace,
  transaction,
  withSession,
} from '../../test/testing-bed.ts';

const otherSpace = 2 as SpaceId;
const all = template('row', any, any);
const upTo = (length: number): number[] => Array.from({ length }, (_, at) => at);
const shuffled = (at: number): number => (at * 7_919) % 100_003;

function by(path: string, isDescending = false): Order {
  return { field: parseFieldPath(path) as FieldPath, isDescending };
}

function record(entries: Record<string, Value>): MatcherSpec {
  const matchers = Object.entries(entries).map(
    ([key, value]) => [key, { kind: 'actual', value }] as const,
  );
  return { kind: 'record', entries: new Map(matchers) };
}

/** A partition with tuples of the tag `row`. */
class Table {
  readonly group: TestingPartition;
  #reads = 0;

  constructor(limits: Partial<StateLimits> = {}) {
    this.group = newGroup(1, limits);
    const { tuples } = this.group.state;
    const scan = tuples.scan.bind(tuples);
    tuples.scan = (row, fields) => {
      this.#reads += 1;
      return scan(row, fields);
    };
  }

  get indexes(): number {
    return this.group.leader?.stats().indexes ?? 0;
  }

  write(
    count: number,
    fields = (at: number): Value[] => [shuffled(at), at],
    space = testSpace,
    tag = 'row',
  ): this {
    const rows = upTo(count).map((at) => newTuple(tag, ...fields(at)));
    while (rows.length > 0) {
      const tuples = rows.splice(0, 1_000);
      this.group.receive(1, mutate(this.group, undefined, { kind: 'write', space, tuples }));
      this.group.commit();
    }
    return this;
  }

  /** Returns field 1 of the first ten matches, after all work that the read has caused. */
  read(matching: Template, more: Partial<Query> = {}): Value[] {
    const { group } = this;
    group.receive(
      1,
      read(1, matching, { query: query(matching, { max: 10, ...more }), waitEnded: true }),
    );
    while (group.leader?.hasSlices === true) group.leader.flush();
    return group.take('found')[0]?.tuples.map(({ bytes }) => decodeTuple(bytes)[1] as Value) ?? [];
  }

  /** Sorts by fields that no tuple has. */
  sortInWays(count: number, space = testSpace): void {
    for (const at of upTo(count)) this.read(all, { space, order: by(`2.key${at}`) });
  }

  /** How often an action reads a tuple. */
  cost(action: () => void): number {
    const before = this.#reads;
    action();
    return this.#reads - before;
  }
}

test('a key with a byte order mark does not get the index of the key without it [3.42]', (t) => {
  const table = new Table().write(500, (at) => [at, new Map([['email', at]])]);
  t.deepEqual(table.read(template('row', any, record({ '\ufeffemail': 7 }))), []);
  t.is(table.indexes, 1);
  t.deepEqual(table.read(template('row', any, record({ email: 7 }))), [7]);
});

test('keys that look like the names of other indexes change no answer [3.42]', (t) => {
  const table = new Table().write(500, (at) => [at, new Map([['a', at]]), 0]);
  const rows = template('row', any, any, any);
  table.read(template('row', any, record({ 'a, 3': 7 }), any));
  table.read(rows, { order: by('2.a descending') });
  t.deepEqual(table.read(template('row', any, record({ a: 7 }), 0)), [7]);
  t.deepEqual(table.read(rows, { order: by('2.a', true), max: 1 }), [499]);
});

test('a table sorts by twenty columns in both directions, with one index for each [3.42]', (t) => {
  const columns = upTo(20);
  const table = new Table().write(3_000, (at) => columns.map((column) => shuffled(at + column)));
  const rows = template('row', ...columns.map(() => any));
  for (const column of columns) table.read(rows, { order: by(`${column + 1}`) });
  for (const column of columns)
    for (const isDescending of [false, true]) {
      const cost = table.cost(() => table.read(rows, { order: by(`${column + 1}`, isDescending) }));
      t.true(cost < 50, `${cost} reads`);
    }
  t.is(table.indexes, 20);
});

test('a reader of one space evicts no index of another [3.42]', (t) => {
  const table = new Table().write(2_000).write(200, undefined, otherSpace);
  const top = (): unknown => table.read(all, { order: by('1') });
  top();
  table.sortInWays(100, otherSpace);
  t.true(table.cost(top) < 50);
});

test('orders that do not fit into memory cost one scan, and evict an index only if they are used more [3.42]', (t) => {
  const [rows, orders] = [4_000, 20];
  const table = new Table().write(rows);
  table.sortInWays(orders);
  const { indexes } = table;
  t.true(indexes > 8 && indexes < orders, `${indexes} indexes`);
  // A scan reads each tuple to compare it, and for its sort key.
  for (const _ of upTo(12)) {
    const cost = table.cost(() => table.sortInWays(orders));
    t.true(cost < (orders - indexes) * 2 * rows + rows / 2, `${cost} reads`);
  }
  table.group.nowMs += 120_000;
  table.group.pass(10);
  const costs = upTo(10).map(() => table.cost(() => table.read(all, { order: by('1') })));
  t.deepEqual(
    [costs[1], costs[9]].map((cost = 0) => cost > rows),
    [true, false],
  );
});

test('a search uses the index with the fewest candidates, and builds none that would save little', (t) => {
  const table = new Table().write(2_000, (at) => [at, at % 2, at % 3]);
  table.read(template('row', any, 9, 9));
  table.read(template('row', -1, any, any));
  const cost = table.cost(() => t.deepEqual(table.read(template('row', 1_500, 0, 0)), [1_500]));
  t.true(cost < 5, `${cost} reads`);
  t.is(table.indexes, 2);
});

test('an index costs neither memory nor work for the tuples of other tags', (t) => {
  const table = new Table().write(500);
  const writeLines = (): void => void table.write(5_000, (at) => [at, at], testSpace, 'line');
  const withoutIndex = table.cost(writeLines);
  for (const at of upTo(3)) table.read(template('row', any, at));
  const { indexes, indexBytes = 0 } = table.group.leader?.stats() ?? {};
  t.is(indexes, 1);
  t.true(indexBytes < 500 * 40);
  t.is(table.cost(writeLines), withoutIndex);
  t.true(table.cost(() => t.deepEqual(table.read(template('row', any, 7)), [shuffled(7)])) < 5);
});

test('a change touches only the indexes of the fields that it changes', (t) => {
  const table = new Table().write(500, (at) => [at, at, 0]);
  const { group } = table;
  const add = (field: number) => (): void => {
    const change = transaction(incrementing(template('row', 7, any, any), field, 1_000));
    group.receive(1, mutate(group, undefined, change));
    group.commit();
  };
  table.read(template('row', 499, any, any));
  const before = table.cost(add(3));
  table.read(template('row', any, 499, any));
  t.is(table.indexes, 2);
  t.is(table.cost(add(3)), before);
  t.true(table.cost(add(2)) > before);
  t.deepEqual(table.read(template('row', any, 1_007, any)), [7]);
});

test('a template with a tag that no tuple has reads nothing, and causes no index', (t) => {
  const table = new Table().write(5_000);
  t.is(
    table.cost(() => table.read(template('order', any))),
    0,
  );
  t.is(table.indexes, 0);
});

test('a search uses its narrow range, wherever that is in the template', (t) => {
  const table = new Table().write(2_000, (at) => [at, at]);
  const search = (): unknown => table.read(template('row', range(0, 5_000), range(1_900, 1_901)));
  t.deepEqual(search(), [1_900, 1_901]);
  t.true(table.cost(search) < 50);
});

test('a reader cannot make writes arbitrarily expensive, and its unused indexes go [3.42]', (t) => {
  const table = new Table().write(100);
  table.sortInWays(300);
  t.is(table.indexes, 64);
  t.true(table.cost(() => table.write(1)) < 70);
  const change = transaction(incrementing(all, 2, 1));
  for (const _ of upTo(400)) {
    table.group.receive(1, mutate(table.group, undefined, change));
    table.group.commit();
  }
  table.group.pass(1_000);
  t.is(table.indexes, 0);
});

test('a log entry does limited work for indexes, and they catch up afterwards', (t) => {
  const table = new Table().write(100);
  const { group } = table;
  const top = (): unknown => table.read(all, { order: by('2', true), max: 1 });
  table.sortInWays(63);
  top();
  t.true(table.cost(() => table.write(1_000)) < 10_000);
  t.deepEqual(top(), [shuffled(999)]);
  t.is(table.indexes, 64);
  group.receive(
    1,
    take(group, operation(withSession(group), 1), all, { query: query(all, { max: 1_000 }) }),
  );
  t.true(table.cost(() => group.commit()) < 10_000);
  t.deepEqual(table.read(all, { order: by('2'), max: 1 }), [shuffled(900)]);
  t.is(table.indexes, 64);
});

test('an index catches up with removals whose rows already have other tuples', (t) => {
  const table = new Table({ indexUpkeepBytesMax: 0 }).write(200, (at) => [at, 0]);
  const { group } = table;
  const { tuples } = group.state;
  table.read(all, { order: by('2') });
  for (const row of upTo(100).reverse() as Row[])
    group.receive(1, mutate(group, undefined, deletion(tuples.idOf(row))));
  table.write(100, (at) => [200 + at, 0]);
  t.is(table.indexes, 1);
  t.deepEqual(table.read(all, { order: by('2'), max: 300 }), upTo(300).slice(100));
});

test('the indexes of a space end with it, although its tuples leave in batches', (t) => {
  const longKey = (at: number): Value[] => [`${'x'.repeat(300)}${at}`, at];
  const table = new Table({ indexUpkeepBytesMax: 0, batchTuplesMax: 2_000 }).write(20_000, longKey);
  const { group } = table;
  table.read(all, { order: by('1') });
  t.is(table.indexes, 1);
  while (group.state.tuples.count > 0) {
    group.receive(1, { kind: 'drop-space', call: 1, space: testSpace });
    group.commit();
    group.pass(10);
  }
  table.read(all, { space: otherSpace });
  t.is(group.leader?.stats().indexBytes, 0);
});

test('a full node gives up indexes, and does not build them again as soon as it has room [3.42]', (t) => {
  const table = new Table().write(15_000);
  table.sortInWays(4);
  table.group.full = 'memory';
  table.group.pass(1_000);
  t.is(table.indexes, 3);
  table.group.pass(5_000);
  table.group.full = undefined;
  t.deepEqual(table.read(all, { order: by('2', true), max: 1 }), [shuffled(14_999)]);
  t.is(table.indexes, 2);
});

test('a sorted search without an index begins again if all matches that it has kept are taken [3.39]', (t) => {
  const table = new Table({ searchSliceRows: 100 }).write(500, (at) => [at, at]);
  const { group } = table;
  const session = withSession(group);
  table.sortInWays(64);
  group.receive(1, read(9, all, { query: query(all, { order: by('1') }), waitEnded: true }));
  for (const _ of upTo(4)) group.leader?.flush();
  group.receive(1, take(group, operation(session, 1), all, { query: query(all, { max: 100 }) }));
  while (group.leader?.hasSlices === true) group.commit();
  t.deepEqual(
    group.take('found')[0]?.tuples.map(({ bytes }) => decodeTuple(bytes)[1]),
    [100],
  );
});

test('a sorted search is exact at its end, while tuples change and indexes lag [3.39, 3.42]', (t) => {
  for (let seed = 1; seed <= 12; seed += 1) {
    const prng = new Prng(seed, 'sorted');
    const value = (): Value =>
      prng.pick([prng.below(4), prng.below(300), `the same start ${prng.below(9)}`]);
    const fields = (): Value[] => [value(), prng.pick([0, 1, 1, 'large'.repeat(300)])];
    const indexUpkeepBytesMax = prng.pick([0, 2_000, 1_000_000]);
    const table = new Table({ searchSliceRows: prng.pick([2, 20]), indexUpkeepBytesMax }).write(
      400,
      fields,
    );
    const { group } = table;
    const { tuples } = group.state;
    const sorted = ({ template: matching, order, after }: Query): Row[] => {
      const rows: Row[] = [];
      for (let row = tuples.oldest(testSpace); row !== noRow; row = tuples.rows.next(row))
        if (tuples.matches(row, matching)) rows.push(row);
      return rows
        .map((row) => ({ row, position: tuples.positionOf(row, order) }))
        .filter(({ position }) => !after || comparePositions(position, after, order) > 0)
        .sort((one, other) => comparePositions(one.position, other.position, order))
        .map(({ row }) => row);
    };
    for (const call of upTo(15)) {
      const order = by('1', prng.chance(1, 2));
      const matching = template('row', prng.pick([any, range(2, 200)]), prng.pick([any, 1]));
      const position = tuples.positionOf(prng.pick(sorted(query(all))), order);
      const after = prng.chance(1, 2) ? position : undefined;
      const wanted = query(matching, { order, after, max: prng.pick([1, 30, 300]) });
      // The first matches change, so that the search loses those that it has kept.
      const victims = sorted(wanted)
        .slice(0, prng.pick([0, 5, 150]))
        .map((row) => tuples.idOf(row));
      group.said.length = 0;
      group.receive(1, read(call, matching, { query: wanted, waitEnded: true }));
      while (!group.said.some(({ message }) => message.call === call)) {
        for (const tuple of victims.splice(0, 3)) {
          const next = newTuple('row', ...fields());
          if (prng.chance(1, 2)) {
            const change = incrementing(all, 1, prng.between(-300, 300), tuple);
            group.leader?.logCommand(committing(group.state, change));
          } else {
            group.receive(1, mutate(group, undefined, deletion(tuple)));
            group.receive(
              1,
              mutate(group, undefined, { kind: 'write', space: testSpace, tuples: [next] }),
            );
          }
        }
        group.commit();
      }
      const found = group.take('found')[0]?.tuples.map(({ id }) => tuples.rowOf(id)) ?? [];
      t.is(found.join(), sorted(wanted).slice(0, wanted.max).join(), `seed ${seed}, call ${call}`);
    }
  }
});
