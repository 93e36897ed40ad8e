/** What an intent keeps from happening until its transaction is decided (protocol T4). */
import { mock } from 'node:test';
import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import type { TimestampMs } from '../../../../base/ids.ts';
import { SnapshotCut } from '../../snapshot/snapshot.ts';
import { stateHashOf } from '../../snapshot/state-hash.ts';
import { noRow } from '../../store/rows.ts';
import {
  attemptOf,
  completing,
  incrementing,
  putting,
  writing,
} from '../../test/testing-changes.ts';
import {
  away,
  Driver,
  home,
  loadState,
  op,
  record,
  taken,
  templateOf,
} from '../../test/testing-driver.ts';
import { footprintOf, postponeDeadlines } from '../commit.ts';

const attempt = attemptOf(2);
const records = templateOf('k', { kind: 'any' }, { kind: 'any' });

function keyedDriver(): Driver {
  const d = new Driver();
  d.defineKey('k');
  d.know(away);
  return d;
}

test('a snapshot has the intents, with their locks and their new tuples [15.1]', (t) => {
  const d = keyedDriver();
  const [changed, read] = [d.put(['k', 1, 0]), d.put(['k', 2, 0])];
  const checks = {
    tuples: [read],
    absent: [encodeTuple(['k', 3])],
    templates: [templateOf('mail')],
  };
  d.prepare(attempt, [incrementing(records, 2, 1, changed), writing(record(['k', 4, 0]))], checks);
  const state = loadState([new SnapshotCut(d.state).next(1e9) as Uint8Array]);
  const loaded = Object.assign(new Driver(), { state });
  for (const each of [d, loaded]) {
    for (const key of [1, 2, 3, 4])
      t.is(each.commit([putting(record(['k', key, 9]))]).kind, 'miss');
    t.is(each.commit([writing(record(['mail']))]).kind, 'miss');
    each.resolve(attempt, true);
    t.deepEqual(each.records(), [
      ['k', 1, 1],
      ['k', 2, 0],
      ['k', 4, 0],
    ]);
  }
  t.is(stateHashOf(loaded.state), stateHashOf(d.state));
});

test('an aborted intent leaves neither a tuple nor an event [15.1]', (t) => {
  const d = keyedDriver();
  d.prepare(attempt, [writing(record(['k', 1, 0]))]);
  d.resolve(attempt, false);
  t.deepEqual([d.state.tuples.count, d.events().length], [0, 0]);
});

test('a lease does not end under an intent, but soon after it [15.5]', (t) => {
  const d = keyedDriver();
  const id = d.put(['k', 1, 0], { leaseMs: 10 });
  d.prepare(attempt, [incrementing(records, 2, 1, id)]);
  d.do({ kind: 'expire', tuples: [id] }, 1_000);
  d.resolve(attempt, true);
  t.deepEqual(d.records(), [['k', 1, 1]]);
  d.do({ kind: 'expire', tuples: [id] }, 50);
  t.deepEqual(d.records(), []);
});

test('a job with steps does not expire while a put of a new lease is prepared [5.22, 15.6]', (t) => {
  const d = keyedDriver();
  const id = d.put(['k', 1, 0], { leaseMs: 10 });
  d.commit([
    completing(d.claim(op(away, 1), id), { kind: 'step', name: 'hold', result: undefined }),
  ]);
  d.end(away);
  d.prepare(attempt, [putting(record(['k', 1, 0], { leaseMs: 60_000 }))]);
  d.do({ kind: 'expire', tuples: [id] }, 1_000);
  d.resolve(attempt, true);
  t.is(d.state.tuples.rows.leaseEndMs(d.state.tuples.rowOf(id)), d.timestampMs + 60_000);
  t.is(d.state.jobs.of(d.state.tuples.rowOf(id)).ending, undefined);
});

test('the lease of a new tuple begins with its commit [15.5]', (t) => {
  const d = keyedDriver();
  d.prepare(attempt, [writing(record(['k', 1, 0], { leaseMs: 10 }))]);
  d.do({ kind: 'lead' }, 1_000);
  d.resolve(attempt, true);
  t.is(d.state.tuples.deadlines.nextMs, d.timestampMs + 10);
});

test('a claim outlasts its timeout and its session while its completion is prepared [15.8]', (t) => {
  for (const commits of [true, false]) {
    const d = keyedDriver();
    const id = d.put(['k', 1, 0]);
    d.prepare(attempt, [completing(d.claim(op(away, 1), id, { timeoutMs: 10 }))]);
    d.end(away);
    d.do({ kind: 'expire', tuples: [id] }, 1_000);
    t.like(d.state.tuples.counts(), { claimed: 1 });
    d.resolve(attempt, commits);
    d.do({ kind: 'expire', tuples: [id] }, 50);
    t.is(d.records().length, commits ? 0 : 1);
  }
});

test('a claimed match whose lease is over stays while an intent has counted it [15.2]', (t) => {
  const d = keyedDriver();
  const id = d.put(['k', 1, 0], { leaseMs: 10 });
  d.claim(op(away, 1), id, { timeoutMs: 100 });
  d.do({ kind: 'lead' }, 50);
  d.prepare(attempt, [], { templates: [records] });
  d.do({ kind: 'expire', tuples: [id] }, 100);
  t.like(d.state.tuples.counts(), { claimed: 1 });
});

test('a debounced put of another size leaves the session of an unconfirmed claim intact [15.7]', (t) => {
  const d = keyedDriver();
  const id = d.put(['k', 1, 'small']);
  d.claim(op(away, 1), id);
  d.put(['k', 1, 'large'.repeat(100)], { delayMs: 0 });
  t.is(taken(d.hand(op(away, 1), id)).length, 1);
  d.receipt(away, 1, id, 2);
  t.is(d.state.sessions.bytesOf(away), 0);
});

test('entries do not sort the delays that have ended while an intent has a template [10.15]', (t) => {
  const d = keyedDriver();
  for (let at = 0; at < 100; at += 1) d.commit([writing(record(['mail', at], { delayMs: 10 }))]);
  d.prepare(attempt, [], { templates: [records] });
  d.do({ kind: 'lead' }, 50);
  const compared = mock.method(d.state.tuples.rows, 'id');
  postponeDeadlines(d.state, d.state.timestampMs);
  t.is(compared.mock.callCount(), 0);
});

test('a tuple whose lease an intent has prolonged is not overdue once it is claimed [15.8]', (t) => {
  const d = keyedDriver();
  const id = d.put(['k', 1, 0], { leaseMs: 10 });
  const reader = footprintOf(d.state, home, { effects: [], changedKeys: [] }, undefined);
  const isOverdue = () => d.state.intents.overdueIn({ ...reader, readTuples: [id] }) !== noRow;
  d.prepare(attempt, [], { tuples: [id] });
  d.do({ kind: 'lead' }, 20);
  d.resolve(attempt, true);
  t.true(isOverdue());
  d.claim(op(away, 1), id);
  t.false(isOverdue());
});

test('setting the clock forgets which tuples are overdue [4.33]', (t) => {
  const d = keyedDriver();
  d.prepare(attempt, [], { tuples: [d.put(['k', 1, 0], { leaseMs: 10 })] });
  d.do({ kind: 'lead' }, 20);
  t.is(d.state.intents.overdue.size, 1);
  d.do({ kind: 'set-clock', toMs: 1 as TimestampMs }, 0);
  t.is(d.state.intents.overdue.size, 0);
});
