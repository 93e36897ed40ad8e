import {
  FieldOffsets,
  type FieldPath,
  fieldPaths,
  matchTuple,
  noMeter,
  parseFieldPath,
  type Template,
} from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import {
  idIn,
  type PartitionId,
  type SessionId,
  type SpaceId,
  type TupleId,
} from '../../../../base/ids.ts';
import type { StateLimits } from '../../../../base/limits.ts';
import type { Read } from '../../../../schema/gen/coordination.ts';
import type { NewTuple } from '../../../../schema/gen/log.ts';
import { comparedBytes } from '../../../partition/store/test/testing-meter.ts';
import { incrementing } from '../../../partition/test/testing-changes.ts';
import {
  any,
  applyDirectly,
  mutate,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  range,
  read,
  type TestingPartition,
  take,
  template,
  testSpace,
  transaction,
  union,
  withSession,
  write,
} from '../../test/testing-bed.ts';
import { answerRowBytes, rowBytes } from '../comparison-costs.ts';

const offsets = new FieldOffsets();
const upTo = (value: number): Template => template(any, range(0, value));

/** The currently visible matches, oldest first, found by a full scan. */
function visibleMatches({ state }: TestingPartition, matching: Template | undefined): TupleId[] {
  const ids: TupleId[] = [];
  for (let row = state.tuples.oldestReady(testSpace); row >= 0; row = state.tuples.nextReady(row)) {
    if (!state.tuples.rows.visible(row, state.timestampMs)) continue;
    const bytes = state.tuples.bytesOf(row);
    if (matching !== undefined && !matchTuple(matching, bytes, offsets.scan(bytes), noMeter))
      continue;
    ids.push(state.tuples.idOf(row));
  }
  return ids;
}

function count(group: TestingPartition, call: number, matching: Template | undefined): void {
  group.receive(3, {
    kind: 'count',
    call,
    space: testSpace,
    template: matching,
    states: ['ready'],
  });
}

/**
 * Random work on a group whose searches scan a few rows per turn. Checks each answer when it is
 * given.
 */
class Schedule {
  readonly group: TestingPartition;
  readonly #prng: Prng;
  readonly #templates: readonly Template[];
  readonly #asked = new Map<number, Template | Read>();
  #session: SessionId;
  #sessions = 1;
  #calls = 0;
  /** Number of answers that came in a later turn than the request. */
  late = 0;
  /** Number of answers whose tuples were all gone when they were given. */
  gone = 0;
  violation: string | undefined;

  constructor(seed: number, limits: Partial<StateLimits>) {
    this.#prng = new Prng(seed, 'searches');
    this.group = newGroup(1, limits);
    this.#session = withSession(this.group);
    this.#templates = Array.from({ length: 5 }, () => this.#template());
    this.group.onApplying = () => this.#check(true);
  }

  step(): void {
    const { group } = this;
    const prng = this.#prng;
    const choice = prng.below(16);
    if (choice < 3) this.#write();
    else if (choice < 5) this.#take();
    else if (choice === 5) this.#increment();
    else if (choice === 6 && prng.below(3) === 0) this.#endSession();
    else if (choice === 7) group.pass(10 * prng.between(1, 3));
    else if (choice === 14) this.#renew();
    // Leases end, but the tuples are not removed yet.
    else if (choice === 15) group.nowMs += prng.below(20) === 0 ? 1_000 : 20;
    else if (choice < 10) this.#count();
    else if (choice < 12) this.#read();
    this.#check(false);
    if (group.pending.length > 0) group.commit(1);
    else group.leader?.flush();
    this.#check(true);
  }

  /** Runs until every request is answered, and ends the wait of those that wait for more. */
  end(): void {
    for (const asked of this.#asked.values()) {
      if ('kind' in asked) this.group.receive(3, { ...asked, waitEnded: true });
    }
    this.#check(true);
    for (let turns = 0; turns < 2_000 && this.#asked.size > 0; turns += 1) {
      this.group.commit(1);
      this.#check(true);
    }
    if (this.#asked.size > 0) this.violation ??= `${this.#asked.size} were not answered`;
  }

  #template(): Template {
    const prng = this.#prng;
    const field = () =>
      prng.pick([any, any, prng.below(3), range(0, prng.below(4)), range(prng.below(4), 9)]);
    const alternatives = prng.pick([1, 1, 2, 3]);
    return union(Array.from({ length: alternatives }, () => [field(), field(), field()]));
  }

  #tuple(): NewTuple {
    const prng = this.#prng;
    const leaseMs = [undefined, undefined, prng.between(5, 80), 1_000][prng.below(4)];
    return { ...newTuple(prng.below(3), prng.below(5), prng.below(3)), leaseMs };
  }

  #write(): void {
    const tuples = Array.from({ length: this.#prng.between(1, 4) }, () => this.#tuple());
    this.group.receive(1, write(this.group, undefined, ...tuples));
  }

  #take(): void {
    this.#calls += 1;
    const op = operation(this.#session, this.#calls);
    const more = { query: query(this.#prng.pick(this.#templates), { max: 2 }), waitEnded: true };
    this.group.receive(2, take(this.group, op, more.query.template, more));
  }

  #increment(): void {
    const template = this.#prng.pick(this.#templates);
    const change = transaction(
      incrementing(template, this.#prng.between(1, 2), this.#prng.pick([-1, 1])),
    );
    this.group.receive(1, mutate(this.group, undefined, change));
  }

  #renew(): void {
    const [tuple] = visibleMatches(this.group, this.#prng.pick(this.#templates));
    if (tuple === undefined) return;
    const leaseMs = this.#prng.between(5, 80);
    const change = { kind: 'renew', space: testSpace, tuple, leaseMs } as const;
    this.group.receive(1, mutate(this.group, undefined, change));
  }

  /** Gives back the tuples of the session. */
  #endSession(): void {
    const { group } = this;
    group.receiveLeader({ kind: 'deliver-end', session: this.#session, home: group.partition });
    this.#sessions += 1;
    const session = idIn(9 as PartitionId, this.#sessions) as SessionId;
    group.leader?.logCommand({ kind: 'know', session });
    this.#session = session;
  }

  #count(): void {
    this.#calls += 1;
    const matching = this.#prng.pick(this.#templates);
    this.#asked.set(this.#calls, matching);
    count(this.group, this.#calls, matching);
  }

  #read(): void {
    const prng = this.#prng;
    this.#calls += 1;
    const max = prng.between(1, 6);
    const wanted = query(prng.pick(this.#templates), { max, min: prng.between(1, max) });
    const waitEnded = prng.below(2) === 0;
    const asked = read(this.#calls, wanted.template, { query: wanted, waitEnded });
    this.#asked.set(this.#calls, asked);
    this.group.receive(3, asked);
  }

  #check(isLate: boolean): void {
    this.group.gate.advance(this.group.state.revision);
    for (const { message } of this.group.said.splice(0)) {
      const asked = this.#asked.get(message.call);
      if (asked === undefined) continue;
      if (message.kind === 'counted' && !('kind' in asked)) {
        this.#expect(message.call, message.count, visibleMatches(this.group, asked).length);
      } else if (message.kind === 'found' && 'kind' in asked) {
        const { template: matching, min, max } = asked.query;
        const ids = visibleMatches(this.group, matching).slice(0, max);
        // A waiting read may return the tuple that woke it, even if that is gone by now.
        const isGone = ids.length === 0 && message.tuples.length === 1 && min === 1;
        if (isGone && !asked.waitEnded) this.gone += 1;
        else this.#expect(message.call, message.tuples.map(({ id }) => id).join(), ids.join());
      } else if (message.kind === 'nothing' && 'kind' in asked) {
        const found = visibleMatches(this.group, asked.query.template).length;
        this.#expect(message.call, found < asked.query.min, true);
      } else continue;
      if (isLate) this.late += 1;
      this.#asked.delete(message.call);
    }
  }

  #expect(call: number, said: unknown, expected: unknown): void {
    if (said !== expected) this.violation ??= `call ${call}: ${said}, not ${expected}`;
  }
}

test('a search over several turns returns the state at its end, oldest first, under any changes', (t) => {
  let late = 0;
  let gone = 0;
  for (let seed = 1; seed <= 120; seed += 1) {
    const prng = new Prng(seed, 'limits');
    const schedule = new Schedule(seed, {
      searchSliceRows: prng.between(1, 5),
      tupleIndexRowsMin: prng.pick([1, 1_000]),
      indexUpkeepBytesMax: prng.pick([0, 1_000, 1_000_000]),
    });
    for (let step = 0; step < 150; step += 1) schedule.step();
    schedule.end();
    late += schedule.late;
    gone += schedule.gone;
    if (schedule.violation !== undefined) {
      t.fail(`seed ${seed}: ${schedule.violation}`);
      return;
    }
  }
  t.true(late > 2_000, `${late} answers needed several turns`);
  t.true(gone < late / 20, `${gone} answers were of tuples that were gone`);
});

/** Number of turns until a message of this kind is sent. */
function turnsUntil(group: TestingPartition, kind: 'counted' | 'found' | 'nothing'): number {
  for (let turns = 0; turns < 10_000; turns += 1) {
    if (group.said.some(({ message }) => message.kind === kind)) return turns;
    group.leader?.flush();
  }
  return Number.POSITIVE_INFINITY;
}

test('no turn scans more rows than a slice, and additional turns follow until all calls are done', (t) => {
  const group = newGroup(1, { searchSliceRows: 10, tupleIndexRowsMin: 1_000 });
  put(group, ...Array.from({ length: 100 }, (_, value) => newTuple('job', value)));
  let bytes = comparedBytes();
  const scanned = (): number => {
    const rows = (comparedBytes() - bytes) / rowBytes;
    bytes = comparedBytes();
    return rows;
  };
  count(group, 1, upTo(60));
  t.is(scanned(), 10);
  group.receive(3, read(2, template(any, 99), { waitEnded: true }));
  t.is(scanned(), 10);
  while (group.leader?.hasSlices === true) {
    const { length } = group.said;
    group.leader.flush();
    const hasFound = group.said.slice(length).some(({ message }) => message.kind === 'found');
    t.true(scanned() <= 10 + (hasFound ? answerRowBytes / rowBytes : 0));
  }
  t.deepEqual(
    group.take('counted').map((said) => said.count),
    [61],
  );
  t.is(group.take('found').length, 1);
});

test('a sorted read looks only at the range of its field [3.42]', (t) => {
  const group = newGroup(1);
  const ids = put(group, ...Array.from({ length: 1_000 }, (_, value) => newTuple('job', 0, value)));
  const wanted = template('job', range(0, 1), range(500, 504));
  for (const isDescending of [false, true]) {
    const order = { field: fieldPaths[2] as FieldPath, isDescending };
    const search = (): { found: unknown; bytes: number } => {
      const before = comparedBytes();
      group.receive(3, read(1, wanted, { query: query(wanted, { max: 10, order }) }));
      while (group.leader?.hasSlices === true) group.leader.flush();
      const found = group.take('found')[0]?.tuples.map(({ id }) => id);
      return { found, bytes: comparedBytes() - before };
    };
    // The first search builds the index.
    search();
    const { found, bytes } = search();
    t.deepEqual(found, isDescending ? ids.slice(500, 505).reverse() : ids.slice(500, 505));
    t.true(bytes < 30 * rowBytes + 5 * answerRowBytes, `${bytes / rowBytes} rows`);
  }
});

test('a count excludes tuples whose leases end during its search [4.25]', (t) => {
  const group = newGroup(1, { searchSliceRows: 10, tupleIndexRowsMin: 1 });
  put(group, ...Array.from({ length: 900 }, (_, i) => ({ ...newTuple('job', i), leaseMs: 50 })));
  put(group, ...Array.from({ length: 20 }, (_, i) => newTuple('job', i)));
  count(group, 1, upTo(99));
  group.nowMs += 100;
  put(group, newTuple('job', 20));
  t.is(group.state.tuples.counts().ready, 921, 'the expired tuples are still stored');
  while (group.leader?.hasSlices === true) group.leader.flush();
  t.deepEqual(
    group.take('counted').map((said) => said.count),
    [21],
  );
});

test('a count also excludes delayed tuples whose leases end during its search [4.25]', (t) => {
  const group = newGroup(1, { searchSliceRows: 10, tupleIndexRowsMin: 1 });
  const times = { delayMs: 40, leaseMs: 50 };
  put(group, ...Array.from({ length: 900 }, (_, i) => ({ ...newTuple('job', i), ...times })));
  const states = ['delayed'] as const;
  group.receive(3, { kind: 'count', call: 1, space: testSpace, template: upTo(99), states });
  group.leader?.flush();
  group.nowMs += 100;
  put(group, newTuple('other', 1));
  while (group.leader?.hasSlices === true) group.leader.flush();
  t.like(group.take('counted'), [{ count: 0 }]);
});

test('a read whose wait ends during its search is answered after the search', (t) => {
  const group = newGroup(1, { searchSliceRows: 10 });
  put(group, ...Array.from({ length: 50 }, (_, value) => newTuple('job', value + 1)));
  group.receive(3, read(1, upTo(0)));
  group.receive(3, read(1, upTo(0), { waitEnded: true }));
  t.deepEqual(group.take('nothing'), []);
  t.true(turnsUntil(group, 'nothing') > 1);
  t.is(group.take('nothing').length, 1);
  t.is(group.leader?.stats().waiters, 0);
});

test('a search ends when its call is cancelled or its router disconnects', (t) => {
  const group = newGroup(1, { searchSliceRows: 10 });
  put(group, ...Array.from({ length: 50 }, (_, value) => newTuple('job', value + 1)));
  group.receive(3, read(1, upTo(0)));
  group.receive(3, { kind: 'cancel-read', call: 1 });
  count(group, 4, upTo(0));
  group.receive(3, { kind: 'cancel-read', call: 4 });
  t.false(group.leader?.hasSlices);
  group.receive(3, read(2, upTo(0)));
  count(group, 3, upTo(0));
  group.leader?.routerGone(3);
  for (let turns = 0; turns < 100 && group.leader?.hasSlices === true; turns += 1) group.settle();
  t.deepEqual(group.kinds(), []);
  t.is(group.leader?.stats().waiters, 0);
});

test('a backlog of searches does not delay the search of another space', (t) => {
  const group = newGroup(1, { searchSliceRows: 10 });
  const tuples = Array.from({ length: 50 }, (_, value) => newTuple('job', value + 1));
  const space = (testSpace + 1) as SpaceId;
  put(group, ...tuples);
  const plain = { operation: undefined };
  applyDirectly(group, { kind: 'write', space, tuples, ...plain });
  for (let call = 1; call < 100; call += 1) count(group, call, upTo(0));
  group.receive(3, { kind: 'count', call: 100, space, template: upTo(0), states: ['ready'] });
  while (group.leader?.hasSlices) group.settle();
  const calls = group.take('counted').map(({ call }) => call);
  t.is(calls.length, 100);
  t.true(calls.indexOf(100) < 20, calls.join());
});

test('a search gets half of the slices, however many slow searches another space has', (t) => {
  const group = newGroup(1, { searchSliceRows: 10 });
  const tuples = Array.from({ length: 500 }, (_, value) => newTuple('job', value + 1));
  const space = (testSpace + 1) as SpaceId;
  put(group, ...tuples);
  const plain = { operation: undefined };
  applyDirectly(group, { kind: 'write', space, tuples: tuples.slice(0, 50), ...plain });
  for (let call = 1; call < 20; call += 1) count(group, call, upTo(0));
  group.receive(3, { kind: 'count', call: 100, space, template: upTo(0), states: ['ready'] });
  t.true(turnsUntil(group, 'counted') <= 12);
  t.like(group.take('counted'), [{ call: 100 }]);
});

test('a sum pauses between large records in which it must find its field', (t) => {
  const group = newGroup(1);
  const record = new Map(Array.from({ length: 10_000 }, (_, at) => [`a${at}`, 1]));
  put(group, ...Array.from({ length: 10 }, () => newTuple('row', record)));
  const asked = { space: testSpace, template: template('row', any), states: ['ready'] } as const;
  group.receive(3, { kind: 'count', call: 1, ...asked, summed: parseFieldPath('1.z') });
  t.true(turnsUntil(group, 'counted') > 1);
});

test('a tag gets an index only when its space has enough other tuples', (t) => {
  const group = newGroup(1, { tupleIndexRowsMin: 2 });
  put(group, ...Array.from({ length: 10 }, (_, value) => newTuple('job', value)));
  const indexes = [1, 2].map((call) => {
    put(group, newTuple('other', call));
    for (let again = 0; again < 10; again += 1) count(group, call, template('job', any));
    group.settle();
    return group.leader?.stats().indexes;
  });
  t.deepEqual(indexes, [0, 1]);
});

test('a count that uses an index continues at the right row while that index grows', (t) => {
  const group = newGroup(1, { searchSliceRows: 10, tupleIndexRowsMin: 1 });
  const job = template('job', any);
  put(group, newTuple('job', 0), newTuple('other', 0));
  count(group, 1, job);
  group.settle();
  t.is(group.leader?.stats().indexes, 1);
  put(group, ...Array.from({ length: 900 }, (_, value) => newTuple('job', value + 1)));
  group.said.length = 0;
  count(group, 2, job);
  for (let turns = 0; turns < 2; turns += 1) put(group, newTuple('job', 1_000 + turns));
  t.deepEqual(group.take('counted'), []);
  turnsUntil(group, 'counted');
  t.deepEqual(
    group.take('counted').map((said) => said.count),
    [903],
  );
});

test('searches beyond the concurrency limit run after the others', (t) => {
  const group = newGroup(1, { searchSliceRows: 5, tupleIndexRowsMin: 1_000 });
  put(group, ...Array.from({ length: 40 }, (_, value) => newTuple('job', value)));
  for (let call = 1; call <= 30; call += 1) count(group, call, upTo(call));
  put(group, newTuple('job', 0));
  for (let turns = 0; turns < 1_000 && group.leader?.hasSlices === true; turns += 1) group.settle();
  const said = group.take('counted').map((each) => [each.call, each.count]);
  t.deepEqual(
    said.sort(([a = 0], [b = 0]) => a - b),
    Array.from({ length: 30 }, (_, i) => [i + 1, i + 3]),
  );
});

test('a search ends while many of the tuples that it has read change in each turn', (t) => {
  const group = newGroup(1, { searchSliceRows: 10, tupleIndexRowsMin: 1_000 });
  put(group, ...Array.from({ length: 100 }, (_, value) => newTuple('job', value, 0)));
  count(group, 1, upTo(99));
  let turns = 0;
  for (; turns < 100 && group.take('counted').length === 0; turns += 1) {
    for (let value = 0; value < 10; value += 1) {
      const change = transaction(incrementing(template('job', value, any), 2, 1));
      group.receive(1, mutate(group, undefined, change));
    }
    group.commit();
  }
  t.true(turns < 20, `${turns} turns`);
});

test('few searches end in the same turn while many leases are over', (t) => {
  const group = newGroup(1, { comparedBytesMax: 0 });
  put(group, newTuple('job', 0));
  put(group, ...Array.from({ length: 900 }, (_, i) => ({ ...newTuple('job', i), leaseMs: 50 })));
  for (let call = 1; call <= 20; call += 1) group.receive(3, read(call, template('job', 0)));
  group.nowMs += 100;
  group.receive(1, write(group, undefined, newTuple('job', 1)));
  group.commit();
  const found = group.take('found').length;
  t.true(found > 0 && found < 20, `${found}`);
  while (group.leader?.hasSlices === true) group.leader.flush();
  t.is(found + group.take('found').length, 20);
});
