/** Checks that a waiting read gets a tuple that is gone before the leader has time to compare them. */

import { decodeTuple, type Template } from '@tuplet/proto';
import test from 'ava';
import { assert } from '../../../../base/assert.ts';
import { addressOf } from '../../../../base/file-address.ts';
import type { NewTuple } from '../../../../schema/gen/log.ts';
import { comparedBytes } from '../../../partition/store/test/testing-meter.ts';
import { deleting, putting } from '../../../partition/test/testing-changes.ts';
import {
  any,
  define,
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
  transaction,
  withSession,
  write,
} from '../../test/testing-bed.ts';

const limits = { comparedBytesMax: 400_000, searchSliceRows: 100 };
const session = withSession(newGroup());
/** The limit of semantics 2.14. */
const copiesBytesMax = 8 * 1_024 * 1_024;
const alarms = 100;
/** The call of the read that the tests are about. The alarms have the numbers before it. */
const call = alarms + 1;
const readings = Array.from({ length: 999 }, (_, sensor) => newTuple('reading', sensor, 20));
const marker = newTuple('done', 1);
const done = template('done', any);

/** A group in which `readings` use up the budget of an entry. The last waiting read has this template. */
function groupWith(wanted: Template, more: Parameters<typeof read>[2] = {}): TestingPartition {
  const group = newGroup(1, limits);
  withSession(group);
  for (let at = 1; at <= alarms; at += 1)
    group.receive(2, read(at, template('reading', any, range(1_000 + at))));
  group.receive(2, read(call, wanted, more));
  return group;
}

/** Applies a write, but does not end the turn, so no skipped read has searched yet. */
function apply(group: TestingPartition, ...tuples: readonly NewTuple[]): void {
  group.receive(3, write(group, undefined, ...tuples));
}

/** Takes this many matches in one entry, and does not end the turn. */
function takeNow(group: TestingPartition, wanted: Template, count = 1): void {
  const all = query(wanted, { min: count, max: count });
  group.receive(1, take(group, operation(session, 1), wanted, { query: all }));
  assert(group.state.tuples.counts().handed === count, 'the take gets its tuples');
}

/** Runs turns until the leader is idle. Returns the fields of the tuples that reads have got. */
function found(group: TestingPartition): unknown[] {
  do group.commit();
  while (group.leader?.hasSlices === true || group.pending.length > 0);
  return group.take('found').flatMap(({ tuples }) => tuples.map(({ bytes }) => decodeTuple(bytes)));
}

test('a read gets the last tuple of a large write, although a take gets it at once [3.27]', (t) => {
  for (const max of [1, 10]) {
    const group = groupWith(done, { query: query(done, { max }) });
    group.receive(1, take(group, operation(session, 1), done));
    apply(group, ...readings, marker);
    // The take is served before the next message.
    group.receive(4, { kind: 'cancel-read', call: 1 });
    t.is(group.state.tuples.counts().handed, 1);
    t.deepEqual(found(group), [['done', 1]]);
    t.is(group.leader?.stats().waiters, alarms);
  }
});

test('a read among costly ones gets its tuple, although one take gets the whole write [3.27]', (t) => {
  const group = groupWith(template('reading', range(998), any));
  apply(group, ...readings);
  takeNow(group, template('reading', any, any), readings.length);
  t.deepEqual(found(group), [['reading', 998, 20]]);
});

test('a read gets its tuple, although a transaction removes the whole write [3.27]', (t) => {
  const group = groupWith(done);
  for (const tag of ['reading', 'done']) define(group, tag, { isUnique: true });
  apply(group, ...readings, marker);
  const changes = [
    ...readings.map((_, sensor) => deleting('reading', sensor)),
    deleting('done', 1),
  ];
  group.receive(1, mutate(group, operation(session, 1), transaction(...changes)));
  t.is(group.state.tuples.count, 0);
  t.deepEqual(found(group), [['done', 1]]);
});

test('a read gets a tuple that is replaced at once [3.27]', (t) => {
  const group = groupWith(template('state', 1, 'open'));
  define(group, 'state', { isUnique: true });
  apply(group, ...readings, newTuple('state', 1, 'open'));
  const change = transaction(putting(newTuple('state', 1, 'closed')));
  group.receive(1, mutate(group, operation(session, 1), change));
  t.deepEqual(found(group), [['state', 1, 'open']]);
});

test('a read gets a tuple that expires at once [3.27]', (t) => {
  const group = groupWith(done);
  apply(group, ...readings, { ...marker, leaseMs: 1 });
  group.nowMs += 5;
  apply(group, newTuple('other'));
  t.deepEqual(found(group), [['done', 1]]);
});

test('a skipped match that came in time beats the end of the wait [3.27]', (t) => {
  const group = groupWith(done);
  apply(group, ...readings, marker);
  takeNow(group, done);
  group.receive(2, read(call, done, { waitEnded: true }));
  t.deepEqual(found(group), [['done', 1]]);
  t.deepEqual(group.take('nothing'), []);
});

test('the wait of a skipped read ends, even if each turn skips it again', (t) => {
  const wanted = template('reading', any, range(5_000));
  const group = groupWith(wanted);
  apply(group, ...readings);
  group.receive(2, read(call, wanted, { waitEnded: true }));
  let turns = 0;
  for (; turns < 100 && group.take('nothing').length === 0; turns += 1) {
    apply(group, ...readings.slice(0, 100));
    group.commit();
  }
  t.true(turns < 100);
});

test('a skipped read gets the oldest match, and not the next one that is compared [3.24]', (t) => {
  const group = groupWith(done);
  apply(group, ...readings, marker);
  apply(group, newTuple('done', 2));
  t.deepEqual(found(group), [['done', 1]]);
});

test('a read does not get a skipped tuple that was gone before it came, or has another state', (t) => {
  const group = groupWith(done, { states: ['dead'] });
  apply(group, ...readings, marker);
  takeNow(group, done);
  group.receive(2, read(call + 1, done));
  apply(group, ...readings, newTuple('done', 2, 'too long'));
  t.deepEqual(found(group), []);
});

test('a read gets a tuple that is written and taken during its first search [2.14, 3.27]', (t) => {
  const wanted = template(any, range(5_000));
  // The second write uses up the budget of its entry.
  for (const others of [[], readings]) {
    const group = groupWith(done);
    put(group, ...readings.map((_, at) => newTuple('old', at)));
    found(group);
    group.receive(2, read(call + 1, wanted));
    t.true(group.leader?.hasSlices);
    apply(group, ...others, newTuple('new', 5_000));
    takeNow(group, template('new', any));
    t.deepEqual(found(group), [['new', 5_000]]);
  }
});

test('a read gets a tuple from a file that becomes ready and is taken at once [3.27]', (t) => {
  const wanted = template('done', any, any);
  const group = groupWith(wanted);
  const large = newTuple('done', 1, 'x'.repeat(20_000));
  const ids = put(group, ...[...readings, large].map((each) => ({ ...each, delayMs: 10 })));
  const { tuples, files } = group.state;
  const address = addressOf({ file: 1, offset: 0, length: 10, checksum: 0 });
  for (const id of ids.slice(-1)) tuples.moveOut(tuples.rowOf(id), address);
  Object.assign(files, { read: () => large.bytes });
  group.state.tuples.comparisons.beginWork(group.state.limits.comparedBytesMax);
  for (const id of ids) tuples.setState(tuples.rowOf(id), 'ready', group.timestampMs);
  for (const id of ids) tuples.remove(tuples.rowOf(id));
  t.is(found(group).length, 1);
});

test('skipped tuples are compared a few per turn, and only if they are gone [2.14]', (t) => {
  const [staying = 0, gone = 0] = [false, true].map((isTaken) => {
    const group = groupWith(done);
    apply(group, ...readings);
    if (isTaken) takeNow(group, template('reading', any, any), readings.length);
    const turns: number[] = [];
    while (group.leader?.hasSlices === true) {
      const bytes = comparedBytes();
      group.commit();
      turns.push(comparedBytes() - bytes);
    }
    t.true(Math.max(...turns) < 2 * limits.comparedBytesMax, `${Math.max(...turns)}`);
    return turns.reduce((sum, each) => sum + each);
  });
  t.true(2 * staying < gone, `${staying} and ${gone}`);
});

test('copies count as memory of their space until no read needs them', (t) => {
  const ends: readonly ((group: TestingPartition) => unknown)[] = [
    found,
    (group) => group.leader?.routerGone(2),
    (group) => group.leader?.stepDown(),
  ];
  for (const end of ends) {
    const group = groupWith(done);
    apply(group, ...readings);
    t.true(group.callMemory.bytes.requests > 500_000);
    end(group);
    t.is(group.callMemory.bytes.requests, 0);
  }
});

test('without room for copies, a read still finds a tuple that stays [2.14]', (t) => {
  for (const bytesMax of [copiesBytesMax, 100_000]) {
    const group = groupWith(done);
    if (bytesMax < copiesBytesMax) group.limitCalls('requests', bytesMax);
    if (bytesMax === copiesBytesMax) for (let at = 0; at < 12; at += 1) apply(group, ...readings);
    apply(group, ...readings, marker);
    const { requests } = group.callMemory.bytes;
    t.true(Math.abs(requests - bytesMax) < 1_000, `${requests}`);
    t.deepEqual(found(group), [['done', 1]]);
  }
});
