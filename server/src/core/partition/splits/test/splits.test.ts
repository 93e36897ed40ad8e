/** The mechanisms of a split whose races the simulator seldom reaches. */

import test from 'ava';
import { idIn, type LogIndex, type TupleId } from '../../../../base/ids.ts';
import { readNext } from '../../notify-listing.ts';
import { SnapshotCut } from '../../snapshot/snapshot.ts';
import { attemptOf, writing } from '../../test/testing-changes.ts';
import {
  away,
  Driver,
  home,
  loadState,
  op,
  other,
  resultIn,
  templateOf,
  tuple,
  waitRequest,
} from '../../test/testing-driver.ts';
import { storedOutcome } from '../../transactions/operations.ts';
import {
  child,
  splitCommand as command,
  deliver,
  elsewhere,
  slot,
  split,
} from './testing-family.ts';

const foreignClaim = { tuple: idIn(elsewhere, 1) as TupleId, revision: 1 as LogIndex };

test('a rejected split stays rejected when it is resent [6.17]', (t) => {
  const parent = new Driver();
  parent.do({ ...command, cut: undefined });
  t.is(parent.do(command).kind, 'miss');
  t.is(parent.do({ ...command, attempt: 6 as LogIndex }).kind, 'done');
});

test('a partition does not split while its outbox has a message [6.17]', (t) => {
  const parent = new Driver();
  parent.state.outbox.add(elsewhere, { space: home, tuples: [tuple('result')] });
  t.is(parent.do(command).kind, 'miss');
});

test('a partition does not split while events wait for a named reader [6.17]', (t) => {
  const parent = new Driver();
  const options = { name: 'it', id: 1, owner: undefined, template: undefined, kinds: 2 };
  const change = { kind: 'create', options, slots: undefined } as const;
  const mapTimestampMs = parent.state.timestampMs;
  parent.do({ kind: 'reader', space: home, bytesMax: 2 ** 20, mapTimestampMs, change });
  parent.write('event');
  t.is(parent.do(command).kind, 'miss');
});

test('a child knows the results of request ids [6.17]', (t) => {
  const parent = new Driver();
  const operation = { kind: 'request', requestId: 'abcd', space: home } as const;
  const tuples = [tuple('once', undefined, slot)];
  parent.do({ kind: 'write', operation, space: home, tuples });
  t.is(resultIn(split(parent).state, operation)?.kind, 'written');
});

test('neither partition repeats a take whose tuples a split has divided [6.17]', (t) => {
  const parent = new Driver();
  parent.know(away);
  parent.hand(op(away, 1), parent.write('stays'), parent.write('moves', { slot }));
  for (const { state } of [split(parent), parent])
    t.deepEqual(storedOutcome(state, op(away, 1)), { kind: 'stop', why: 'divided' });
});

test('a child rejects the operations and sessions that have ended in its parent [6.17]', (t) => {
  const parent = new Driver();
  for (const session of [away, other]) parent.know(session);
  parent.giveBack(away, 1, 2);
  parent.end(other);
  const { sessions } = split(parent).state;
  t.deepEqual([sessions.admit(op(away, 1)), sessions.admit(op(other, 1))], ['closed', 'ended']);
});

test('a partition does not split while it has an intent [6.17]', (t) => {
  const parent = new Driver();
  parent.prepare(attemptOf(2), [writing(tuple('prepared'))]);
  t.is(parent.do(command).kind, 'miss');
});

test('a parent forwards the tuples of a message that belong to its child [6.17]', (t) => {
  const parent = new Driver();
  split(parent);
  deliver(parent, { tuples: [tuple('stays'), tuple('moves', undefined, slot)] });
  t.deepEqual(parent.ready(), ['stays']);
  t.like(parent.state.outbox.to(child), [{ tuples: [{ slot }] }]);
});

test('a parent forwards a wait to its child, and then its end [6.17]', (t) => {
  const parent = new Driver();
  split(parent);
  deliver(parent, { wait: waitRequest(foreignClaim, templateOf('signal').bytes) });
  deliver(parent, { wait: { kind: 'end', job: foreignClaim } });
  t.like(parent.state.outbox.to(child), [{ wait: { kind: 'request' } }, { wait: { kind: 'end' } }]);
});

test('a stream learns of a split after the older events, and before it lists tuples [6.17]', (t) => {
  const parent = new Driver();
  parent.write('old', { slot });
  split(parent);
  const start = { revision: 0 as LogIndex, position: 0, layout: 0 };
  const listing = {
    space: home,
    template: undefined,
    states: ['ready'],
    failed: false,
    after: 0,
    follows: false,
    revisionMin: 0,
  } as const;
  t.is(readNext(parent.state, start, undefined, [9, 999]).kind, 'events');
  t.is(readNext(parent.state, start, listing, [9, 999]).kind, 'split');
});

test('a child inherits the waits for its tuples [6.17]', (t) => {
  const parent = new Driver();
  deliver(parent, { wait: waitRequest(foreignClaim, templateOf('signal').bytes) });
  t.like([...split(parent).state.waits.all()], [{ job: foreignClaim }]);
});

test('a parent forwards the events of its named readers that belong to its child [6.17]', (t) => {
  const parent = new Driver();
  const options = { name: 'it', id: 1, owner: undefined, template: undefined, kinds: 2 };
  const reader = {
    kind: 'reader',
    space: home,
    bytesMax: 2 ** 20,
    mapTimestampMs: parent.state.timestampMs,
  } as const;
  parent.do({ ...reader, change: { kind: 'create', options, slots: undefined } });
  split(parent);
  const written = { partition: parent.state.partition, tuples: [tuple('event', undefined, slot)] };
  parent.do({ ...reader, change: { kind: 'advance', name: 'it', id: 1, through: 0, written } });
  t.deepEqual(parent.ready(), []);
  t.like(parent.state.outbox.to(child), [{ tuples: [{ slot }] }]);
});

test('a snapshot remembers which outbox messages have arrived [15.1]', (t) => {
  const receiver = new Driver();
  deliver(receiver, { tuples: [tuple('once')] });
  const snapshot = new SnapshotCut(receiver.state).next(1e9) ?? new Uint8Array(0);
  t.is(loadState([snapshot]).outbox.receivedFrom(elsewhere), 1);
});
