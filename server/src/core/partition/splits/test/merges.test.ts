/** What a child gives to its parent, and the races of a merge that the simulator seldom reaches. */
import { encodeTuple, limits, scheduleTag, Timestamp } from '@tuplet/proto';
import test from 'ava';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type TimestampMs,
  type TupleId,
} from '../../../../base/ids.ts';
import { decodeMessage, encodeMessage } from '../../../../base/wire-fields.ts';
import { readEntry, writeEntry } from '../../../../schema/gen/log.ts';
import { SnapshotCut } from '../../snapshot/snapshot.ts';
import type { Row } from '../../store/rows.ts';
import { completing, putting } from '../../test/testing-changes.ts';
import {
  away,
  Driver,
  home,
  loadState,
  op,
  other,
  record,
  resultIn,
  templateOf,
  tuple,
  waitRequest,
} from '../../test/testing-driver.ts';
import { awaitsReceipts, isSmall } from '../close-child.ts';
import { child, close, closeCommand, deliver, elsewhere, slot, split } from './testing-family.ts';

const root = 1 as PartitionId;

/** A parent and its child, which both know two sessions. */
function family(): { readonly parent: Driver; readonly young: Driver } {
  const parent = new Driver();
  parent.timestampMs = Date.UTC(2027, 0);
  for (const session of [away, other]) parent.know(session);
  return { parent, young: split(parent) };
}

test('a rejected close stays rejected when it is resent [6.6]', (t) => {
  const { young } = family();
  young.write('stays', { slot });
  young.do({ ...closeCommand(young), contents: undefined });
  young.do(closeCommand(young));
  t.deepEqual(young.ready(), ['stays']);
});

test('the entry of an empty child can be decoded [6.6]', (t) => {
  const command = closeCommand(split(new Driver()));
  const entry = { level: 1, timestampMs: 1 as TimestampMs, command };
  const decoded = decodeMessage(readEntry, encodeMessage(writeEntry, entry));
  t.like(decoded.command, { contents: { length: 0 } });
});

test('a child with many tuples, or with a take that lacks its receipt, cannot close [6.6]', (t) => {
  const { young } = family();
  const id = young.write('taken', { slot });
  young.hand(op(away, 1), id);
  t.true(awaitsReceipts(young.state));
  young.receipt(away, 1, id);
  t.deepEqual([awaitsReceipts(young.state), isSmall(young.state)], [false, true]);
  const tuples = Array.from({ length: 1_000 }, () => tuple('many', undefined, slot));
  for (let batch = 0; batch < 5; batch += 1)
    young.do({ kind: 'write', operation: undefined, space: home, tuples });
  t.false(isSmall(young.state));
});

test('a closed child keeps only its events, and its parent gets its tuples once [6.17]', (t) => {
  const { parent, young } = family();
  const id = young.write('moves', { slot });
  const command = close(young);
  for (const _ of ['first', 'resent']) parent.do(command);
  t.deepEqual([young.ready(), young.events()], [[], ['written moves']]);
  t.deepEqual([parent.ready(), parent.events()], [['moves'], []]);
  parent.delete(id);
  t.deepEqual(parent.ready(), []);
});

test('a job with steps outlasts its lease, and keeps its input, through a split and a merge [5.22, 15.7]', (t) => {
  const parent = new Driver();
  parent.defineKey('k');
  for (const session of [away, other]) parent.know(session);
  const id = parent.put(['k', 1, 'old'], { slot });
  const claim = parent.claim(op(away, 1), id);
  parent.commit([completing(claim, { kind: 'step', name: 'hold', result: undefined })]);
  parent.commit([putting(record(['k', 1, 'new'], { slot, delayMs: 0, leaseMs: 10 }))]);
  parent.end(away);
  const young = split(parent);
  young.do({ kind: 'lead' }, 1_000);
  t.true(young.state.tuples.rows.visible(young.state.tuples.rowOf(id), young.state.timestampMs));
  parent.do(close(young), 1_000);
  parent.do({ kind: 'expire', tuples: [id] });
  t.is(parent.hand(op(other, 1), id).kind, 'miss');
  parent.claim(op(other, 2), id, { canEnd: true });
  const job = { cause: 'expired', steps: [{ name: 'hold' }] };
  t.like(resultIn(parent.state, op(other, 2)), {
    tuples: [{ bytes: encodeTuple(['k', 1, 'old']), job }],
  });
});

test('the tuples of both sides come by age after a merge [3.24]', (t) => {
  const { parent, young } = family();
  const texts = ['a', 'b', 'c', 'd', 'e', 'f'];
  for (const [at, text] of texts.entries()) {
    const side = at < 3 || at === 4 ? young : parent;
    side.timestampMs = Math.max(parent.timestampMs, young.timestampMs) + 1;
    side.write(text, side === young ? { slot } : {});
  }
  parent.do(close(young));
  t.deepEqual(parent.ready(), texts);
});

test('thousands of tuples can return to the rows that they had before their split [6.17]', (t) => {
  const parent = new Driver();
  const texts = Array.from({ length: 3_000 }, (_, at) => `${at}`);
  for (let from = 0; from < texts.length; from += 1_000) {
    const tuples = texts.slice(from, from + 1_000).map((text) => tuple(text, undefined, slot));
    parent.do({ kind: 'write', operation: undefined, space: home, tuples });
  }
  parent.write('stays');
  for (const _ of ['reverses the free rows', 'restores them'])
    parent.do(close(split(parent, parent.state.family.merges.at(-1))));
  t.deepEqual(parent.ready(), [...texts, 'stays']);
});

test('a parent keeps its last merge, because the map may not have it yet [6.6]', (t) => {
  const { parent, young } = family();
  parent.do(close(young));
  parent.do({ kind: 'lead' }, 3_600_000);
  t.is(parent.state.family.merges.length, 1);
});

test('the next claim of a moved tuple has a higher revision [5.2]', (t) => {
  const { parent, young } = family();
  young.timestampMs += 1;
  const id = young.write('job', { slot });
  // The child's log is longer than its parent's.
  for (let entries = 0; entries < 20; entries += 1) young.do({ kind: 'lead' });
  const first = young.claim(op(away, 1), id);
  young.end(away);
  parent.do(close(young), 60_000);
  parent.do({ kind: 'expire', tuples: [id] });
  t.true(parent.claim(op(other, 1), id).revision > first.revision);
});

for (const days of [-400, 400])
  test(`a lease keeps its time if the parent's clock was set by ${days} days, but not the child's [4.33]`, (t) => {
    const { parent, young } = family();
    const id = young.write('leased', { slot, leaseMs: 5_000 });
    parent.timestampMs += days * 86_400_000;
    parent.state.timestampMs = parent.timestampMs as TimestampMs;
    parent.do(close(young));
    const { tuples } = parent.state;
    t.is(tuples.rows.leaseEndMs(tuples.rowOf(id)), parent.timestampMs + 5_000);
  });

test('a lease keeps its time if a child is set back by hours before its merge, and its parent afterwards [4.33]', (t) => {
  const { parent, young } = family();
  const id = young.write('leased', { slot, leaseMs: 5_000 });
  const toMs = (young.timestampMs - 7_200_000) as TimestampMs;
  young.do({ kind: 'set-clock', toMs }, 0);
  young.timestampMs = toMs;
  parent.do(close(young));
  parent.do({ kind: 'set-clock', toMs }, 0);
  const { tuples } = parent.state;
  t.true(Math.abs(tuples.rows.leaseEndMs(tuples.rowOf(id)) - toMs - 5_000) < 100);
});

test('a merge expires in time after the clocks are set back [4.33]', (t) => {
  const { parent, young } = family();
  parent.do(close(young));
  const toMs = (young.timestampMs - 400 * 86_400_000) as TimestampMs;
  for (const each of [parent, young]) each.do({ kind: 'set-clock', toMs }, 0);
  t.deepEqual(
    [parent.state.family.oldestMergeMs, young.state.family.closing?.timestampMs],
    [toMs, toMs],
  );
});

test('an outage during a merge counts for a lease, unless its tuple has a date in the future [4.33]', (t) => {
  const { parent, young } = family();
  const early = young.write('early', { slot, leaseMs: 500_000 });
  const toMs = (young.timestampMs - 400 * 86_400_000) as TimestampMs;
  for (const each of [parent, young]) {
    each.do({ kind: 'set-clock', toMs }, 0);
    each.timestampMs = toMs;
  }
  const late = young.write('late', { slot, leaseMs: 500_000 });
  parent.do(close(young), 100_000);
  const { tuples } = parent.state;
  const leftS = [early, late].map((id) =>
    Math.round((tuples.rows.leaseEndMs(tuples.rowOf(id)) - parent.timestampMs) / 1_000),
  );
  t.deepEqual(leftS, [500, 400]);
});

test('a cron schedule becomes due if it merges into a parent whose clock was set [4.33, 11.1]', (t) => {
  const { parent, young } = family();
  const next = Timestamp.fromMilliseconds(young.timestampMs + 5_000);
  // A cron expression, an interval, and a paused schedule.
  const forms = [
    ['0 9 * * *', next],
    [5_000, next],
    ['0 9 * * *', false],
  ] as const;
  const tuples = forms.map(([when, planned], at) => ({
    ...tuple('', undefined, slot),
    bytes: encodeTuple([scheduleTag, `name-${at}`, 1, when, 'UTC', ['report'], planned], limits),
    delayMs: 5_000,
  }));
  young.do({ kind: 'write', operation: undefined, space: home, tuples });
  parent.timestampMs -= 400 * 86_400_000;
  parent.state.timestampMs = parent.timestampMs as TimestampMs;
  parent.do(close(young));
  const { rows } = parent.state.tuples;
  t.deepEqual(
    forms.map((_, row) => rows.dueMs(row as Row) - parent.timestampMs),
    [0, 5_000, 5_000],
  );
});

test('the parent repeats the results of its child [6.17]', (t) => {
  const { parent, young } = family();
  const operations = [op(away, 1), { kind: 'request', requestId: 'abcd', space: home }] as const;
  const tuples = [tuple('once', undefined, slot)];
  for (const operation of operations) young.do({ kind: 'write', operation, space: home, tuples });
  parent.do(close(young));
  t.deepEqual(
    operations.map((operation) => resultIn(parent.state, operation)?.kind),
    ['written', 'written'],
  );
});

test('the parent rejects the operations and sessions that have ended in its child [6.17]', (t) => {
  const { parent, young } = family();
  young.giveBack(away, 1, 2);
  young.end(other);
  parent.do(close(young));
  const { sessions } = parent.state;
  t.deepEqual([sessions.admit(op(away, 1)), sessions.admit(op(other, 1))], ['closed', 'ended']);
});

test('a claim in the child ends if its session has ended in the parent [5.4]', (t) => {
  const { parent, young } = family();
  const id = young.write('job', { slot });
  young.claim(op(away, 1), id);
  young.receipt(away, 1, id);
  parent.end(away);
  parent.do(close(young));
  const { tuples } = parent.state;
  t.not(tuples.rows.state(tuples.rowOf(id)), 'claimed');
});

test('the parent gets the unique keys of a tag that only its child has defined [7.3]', (t) => {
  const { parent, young } = family();
  young.defineKey('user');
  const id = young.put(['user', 1], { slot });
  parent.do(close(young));
  t.is(parent.put(['user', 1, 'changed'], { slot }), id);
  t.deepEqual(parent.records(), [['user', 1, 'changed']]);
});

test('a forwarded tuple is written once, whether or not the child has got it [6.17]', (t) => {
  const { parent, young } = family();
  for (const text of ['got', 'missed']) deliver(parent, { tuples: [record([text], { slot })] });
  young.do({
    kind: 'deliver',
    from: root,
    outboxMessages: parent.state.outbox.to(child).slice(0, 1),
  });
  parent.do(close(young));
  t.deepEqual([parent.records(), parent.state.outbox.count], [[['got'], ['missed']], 0]);
});

test('a merge does not bring back a wait that has ended [6.17]', (t) => {
  const { parent, young } = family();
  const job = { tuple: idIn(elsewhere, 1) as TupleId, revision: 1 as LogIndex };
  const wait = waitRequest(job, templateOf('signal').bytes);
  deliver(parent, { wait });
  young.do({ kind: 'deliver', from: root, outboxMessages: parent.state.outbox.to(child) });
  t.deepEqual([parent.state.waits.count, young.state.waits.count], [1, 1]);
  const end = { space: home, tuples: [], wait: { kind: 'end', job }, number: 2 } as const;
  parent.do({ kind: 'deliver', from: elsewhere, outboxMessages: [end] });
  parent.do(close(young));
  t.deepEqual([parent.state.waits.count, parent.state.outbox.count], [0, 0]);
});

test('a call by id stores no result where a merge can still bring its tuple [6.17]', (t) => {
  const { parent, young } = family();
  const id = young.write('moves', { slot });
  const command = close(young);
  parent.delete(id, op(away, 1));
  parent.do(command);
  parent.delete(id, op(away, 1));
  t.deepEqual(parent.ready(), []);
});

test('a partition that gets an old number repeats no id and no outbox number [3.15]', (t) => {
  const { young } = family();
  young.timestampMs += 1_000;
  const id = young.write('first life', { slot });
  const { number, closed } = close(young);
  // Its parent knows nothing of the first life, and has a slow clock.
  const reborn = split(new Driver(), closed.merge);
  t.true(reborn.write('second life', { slot }) > id);
  t.true(reborn.state.outbox.add(root, { space: home, tuples: [] }).number > number);
});

test('a tag that holds jobs stays a queue in a snapshot, a merge and a split [7.18]', (t) => {
  const { parent, young } = family();
  const holdsRecords = ({ state }: Pick<Driver, 'state'>): boolean =>
    state.definitions.holdsRecords(home, 'index');
  young.defineKey('index');
  const claim = young.claim(op(away, 1), young.put(['index', 1], { slot }));
  t.true(holdsRecords(young));
  young.commit([completing(claim)]);
  const cut = new SnapshotCut(young.state);
  const chunks: Uint8Array[] = [];
  for (let chunk = cut.next(); chunk !== undefined; chunk = cut.next()) chunks.push(chunk.slice());
  t.false(holdsRecords({ state: loadState(chunks) }));
  parent.do(close(young));
  t.truthy(parent.state.definitions.ofTag(home, 'index'));
  t.false(holdsRecords(parent));
  t.false(holdsRecords(split(parent, parent.state.family.merges.at(-1))));
});
