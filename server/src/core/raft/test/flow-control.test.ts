import test from 'ava';
import { isCaughtUp } from '../caught-up.ts';
import { Inflights, Progress, ProgressState } from '../follower-progress.ts';
import { MessageKind } from '../message.ts';
import { TestGroup } from './testing-group.ts';

test('a window is full when it reaches its limit of messages or bytes', (t) => {
  const byCount = new Inflights(2, 1_000);
  byCount.add(1, 1);
  t.false(byCount.full());
  byCount.add(2, 1);
  t.true(byCount.full());
  const byBytes = new Inflights(100, 10);
  byBytes.add(1, 9);
  t.false(byBytes.full());
  byBytes.add(2, 9);
  t.true(byBytes.full());
  byBytes.freeTo(1);
  t.false(byBytes.full());
});

test('a window frees acknowledged messages, even when it wraps around', (t) => {
  const window = new Inflights(20, 1_000);
  let next = 1;
  let freed = 0;
  for (let round = 0; round < 100; round += 1) {
    while (!window.full()) {
      window.add(next, 1);
      next += 1;
    }
    freed += 1 + (round % 7);
    window.freeTo(freed);
    t.is(window.count, next - 1 - freed);
  }
});

test('the number of appends in flight to a follower is limited', (t) => {
  const group = new TestGroup(3, { inflightMessagesMax: 4 });
  const one = group.elect(1);
  group.tick(1);
  for (let times = 0; times < 20; times += 1) {
    group.propose(1, 'a');
    one.takeReady();
  }
  const appends = one.sent.filter(({ to, entries }) => to === 2 && entries.length > 0);
  t.is(appends.length, 4);
  group.settle();
  t.is(group.texts(2).length, 20);
});

test('entries that were proposed between two Readys are sent together', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  group.tick(1);
  for (let times = 0; times < 20; times += 1) group.propose(1, 'a');
  one.takeReady();
  t.deepEqual(
    one.sent.map(({ to, entries }) => [to, entries.length]),
    [
      [2, 20],
      [3, 20],
    ],
  );
});

test('the bytes of the appends in flight to a follower are limited', (t) => {
  const group = new TestGroup(3, { messageBytesMax: 200, inflightBytesMax: 500 });
  const one = group.elect(1);
  group.tick(1);
  for (let times = 0; times < 20; times += 1) one.node.propose(new Uint8Array(100));
  one.takeReady();
  const appends = one.sent.filter(({ to, entries }) => to === 2 && entries.length > 0);
  t.is(appends.length, 5);
  group.settle();
  t.is(group.replica(2).appliedIndex, one.appliedIndex);
});

test('an append contains as many entries as fit, and at least one', (t) => {
  const group = new TestGroup(2, { messageBytesMax: 300, inflightBytesMax: 100_000 });
  const one = group.elect(1);
  group.tick(1);
  for (const bytes of [50, 50, 1_000, 50]) one.node.propose(new Uint8Array(bytes));
  group.settle();
  group.cut.add(2);
  for (const bytes of [50, 50, 1_000]) one.node.propose(new Uint8Array(bytes));
  one.takeReady();
  const [first] = one.sent;
  t.deepEqual(
    first?.entries.map(({ payload }) => payload.length),
    [50, 50],
  );
});

test('if a whole window was lost, it is resent after a heartbeat', (t) => {
  const group = new TestGroup(3, { inflightMessagesMax: 2 });
  const one = group.elect(1);
  group.tick(1);
  group.cut.add(3);
  for (let times = 0; times < 10; times += 1) {
    group.propose(1, 'a');
    one.takeReady();
  }
  group.settle();
  const three = one.node.status().members[2];
  t.true(three?.inflights.full());
  group.cut.clear();
  group.tick(2);
  t.is(group.texts(3).length, 10);
  t.is(three?.inflights.count, 0);
});

test('a replica has caught up once the leader has sent it all that is committed', (t) => {
  const group = new TestGroup(3, { inflightMessagesMax: 2 });
  const one = group.elect(1);
  group.tick(1);
  t.true(isCaughtUp(one.node.status(), 3));
  group.cut.add(3);
  for (let times = 0; times < 10; times += 1) {
    group.propose(1, 'a');
    one.takeReady();
  }
  group.settle();
  t.false(isCaughtUp(one.node.status(), 3));
  t.true(isCaughtUp(one.node.status(), 2));
  group.cut.clear();
  group.tick(2);
  t.true(isCaughtUp(one.node.status(), 3));
});

test('replication to a follower that was probed continues when it answers', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  group.tick(1);
  const two = one.node.status().members[1];
  t.is(two?.state, ProgressState.replicate);
  two?.becomeProbe();
  group.tick(1);
  t.is(two?.state, ProgressState.replicate);
});

test('a probing leader sends one append and waits for an answer', (t) => {
  const group = new TestGroup(3);
  const one = group.elect(1);
  group.tick(1);
  one.node.status().members[1]?.becomeProbe();
  for (let times = 0; times < 5; times += 1) group.propose(1, 'a');
  one.takeReady();
  const appends = one.sent.filter(({ to, kind }) => to === 2 && kind === MessageKind.append);
  t.is(appends.length, 1);
});

test('a rejection never moves the next index back to the matched one', (t) => {
  const progress = new Progress(2, 20, new Inflights(10, 1_000));
  progress.maybeUpdate(10);
  progress.becomeReplicate(0);
  progress.sentEntries(5, 50);
  t.false(progress.maybeDecrease(8, 3), 'the rejection is outdated');
  t.true(progress.maybeDecrease(12, 3));
  progress.becomeProbe();
  t.is(progress.next, 11);
  t.true(progress.maybeDecrease(10, 0));
  t.is(progress.next, 11);
  t.is(progress.match, 10);
});

test('a rejection of an append other than the expected one changes nothing', (t) => {
  const progress = new Progress(2, 20, new Inflights(10, 1_000));
  t.false(progress.maybeDecrease(5, 3));
  t.is(progress.next, 20);
});
