import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import { reply, status } from '../../../test/exchange-codec.ts';
import { asking, writing } from '../../../test/operations.ts';
import { makeWorld, type World } from '../../../test/world.ts';

const leaseMs = 10_000;

/** Claims a tuple. Returns a function that says whether the client has lost the claim. */
function claimed(world: World): () => boolean {
  world.put('claimed', 1);
  const { session } = world.run(asking('claim', 'claimed'));
  let isLost = false;
  session?.claims.add(() => {
    isLost = true;
  });
  return () => isLost;
}

test('a session is kept alive every third of its lease, by the client alone [4.5]', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  world.clock.advance(60_000);
  const keeps = world.server.named('keep_session').length;
  t.true(keeps >= 17 && keeps <= 18, `${keeps}`);
  t.is(world.server.sessions.size, 1);
});

test('S4: the client leaves a session one lease after it sent the last answered keep-alive [4.9]', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  const isLost = claimed(world);
  world.clock.advance(leaseMs / 3 + 1);
  const sent = world.server.named('keep_session').length;
  t.true(sent >= 2, 'the client renews both sessions');
  // From now on keep-alives get no answer, but the connection stays open.
  world.server.instead = (call) => (call.name === 'keep_session' ? true : undefined);
  const keptAtMs = world.clock.nowMs() - 1;
  world.clock.advance(keptAtMs + leaseMs - world.clock.nowMs() - 1);
  t.false(isLost());
  world.clock.advance(2);
  t.true(isLost());
});

test('S4: tuples that the program had before an outage are confirmed after it, whatever it lasts [4.9]', (t) => {
  for (const forMs of [5_000, leaseMs + 1, 60_000, 3_600_000]) {
    const world = makeWorld();
    const id = world.put('a', 1);
    world.server.instead = (call) => (call.name === 'acknowledge' ? true : undefined);
    const first = world.run(asking('take', 'a'));
    t.deepEqual(first.told, { kind: 'found', ids: [id] });
    world.clock.advance(10);
    t.is(world.server.named('acknowledge').length, 1);
    const next = world.run(asking('take', 'a'));
    world.server.instead = () => undefined;
    world.server.outage(world.clock, forMs);
    world.clock.advance(2 * leaseMs);
    t.deepEqual(world.server.received, [id], `${forMs}`);
    t.is(next.told.kind, 'waiting', 'the living program must not get the tuple again');
    t.deepEqual(first.unconfirmedIds, []);
    t.is(world.server.sessions.size, 1, 'the old session is no longer renewed');
    t.is(world.engine.underWay, 1);
  }
});

test('a receipt that arrives after the end of the session does not count [4.18]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  world.server.instead = (call) => (call.name === 'acknowledge' ? true : undefined);
  const take = world.run(asking('take', 'a'));
  world.clock.advance(10);
  world.server.instead = () => undefined;
  // Only this client was cut off, so the server has ended its session.
  world.server.outage(world.clock, 2 * leaseMs);
  for (const session of world.server.sessions.values()) session.endsAtMs = 0;
  world.clock.advance(leaseMs);
  t.deepEqual(take.unconfirmedIds, [id]);
  t.is(world.engine.underWay, 0);
});

test('a write without an answer gets its result after an outage, and is written once', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  world.server.loses = (call) => call.name === 'write';
  const write = world.run(writing(['a', 2], 60_000));
  world.server.loses = () => false;
  world.server.outage(world.clock, 3 * leaseMs);
  world.clock.advance(5_000);
  t.is(write.told.kind, 'written');
  t.is(world.server.tuples.size, 2);
  t.is(world.run(writing(['a', 3])).told.kind, 'written');
});

/** A world whose client can write without a session. */
function makeWritingWorld(): World {
  let last = 0;
  const requestId = (): Uint8Array => {
    last += 1;
    return new Uint8Array(16).fill(last);
  };
  return makeWorld({}, 1, { requestId });
}

test('the first 16 writes of a client need no session, but a take does [4.16]', (t) => {
  const world = makeWritingWorld();
  for (let at = 1; at <= 16; at += 1) world.run(writing(['a', at]));
  t.is(world.server.tuples.size, 16);
  const calls = world.server.calls.map(({ name }) => name);
  t.deepEqual([...new Set(calls)], ['write'], 'one message for each write, and no other');
  t.is(new Set(world.server.calls.map(({ requestId }) => requestId)).size, 16);
  t.is(world.run(writing(['a', 17])).told.kind, 'written');
  t.is(world.server.sessions.size, 1);
  world.run(asking('take', 'a'));
  t.is(world.server.sessions.size, 2);
});

test('a client that only wrote closes without another message', (t) => {
  const world = makeWritingWorld();
  world.run(writing(['a', 1]));
  let isClosed = false;
  world.engine.close(() => {
    isClosed = true;
  });
  world.clock.settle();
  t.true(isClosed);
  t.deepEqual(
    world.server.calls.map(({ name }) => name),
    ['write'],
  );
});

test('a write without a session that got no answer is written once, and not resent after 100 s [4.16]', (t) => {
  for (const [forMs, isWritten] of [
    [90_000, true],
    [105_000, false],
  ] as const) {
    const world = makeWritingWorld();
    world.server.loses = () => true;
    const lost = world.run(writing(['a', 1], 200_000));
    world.server.loses = () => false;
    world.server.outage(world.clock, forMs);
    world.clock.advance(4_000);
    t.is(lost.told.kind, isWritten ? 'written' : 'failed');
    if (lost.told.kind === 'failed') t.false(lost.told.error.definite);
    t.is(world.server.tuples.size, 1);
    t.is(world.server.named('write').length, isWritten ? 2 : 1);
  }
});

test('a write without a session is resent if it was rejected for a long time before [4.16]', (t) => {
  const world = makeWritingWorld();
  world.server.instead = ({ callId }) => reply(callId, 2, status(14, 'NO_LEADER'));
  const write = world.run(writing(['a', 1], 60_000));
  world.clock.advance(20_000);
  t.is(write.told.kind, 'waiting');
  world.server.instead = () => undefined;
  world.server.loses = () => true;
  while (world.server.tuples.size === 0) world.clock.advance(100);
  world.server.loses = () => false;
  world.server.outage(world.clock, 5_000);
  world.clock.advance(4_000);
  t.is(write.told.kind, 'written');
  t.is(world.server.tuples.size, 1);
});

test('a write without a session that never reached a server waits for one until its timeout', (t) => {
  const world = makeWritingWorld();
  world.server.rejects = true;
  const write = world.run(writing(['a', 1]));
  world.clock.advance(20_000);
  t.is(write.told.kind, 'waiting');
  world.server.rejects = false;
  world.clock.advance(9_000);
  t.is(write.told.kind, 'written');
});

test('S4: an answer after the lease is ignored; its tuple is given back, and the take gets it again [4.9]', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'a'));
  // The tuple is in flight while the event loop is blocked for longer than the lease.
  const id = world.server.put(new Uint8Array([10, 3, 42, 1, 97, 10, 2, 24, 2]) as never);
  const [[old, session] = []] = world.server.sessions;
  if (session !== undefined) session.endsAtMs += 1_000;
  t.is(world.server.tuples.get(id)?.handedTo, `${old}/1`);
  world.clock.block(leaseMs);
  world.clock.settle();
  t.deepEqual(take.told, { kind: 'found', ids: [id] });
  t.is(world.server.tuples.get(id)?.deliveries, 1);
  const [first, second] = world.server.named('take').map((call) => call.identity);
  t.is(first?.session, old);
  t.not(second?.session, old);
  world.clock.advance(10);
  t.deepEqual(world.server.received, [id], 'only the new session received the tuple');
});

test('S4: a take learns that its tuple may be given back if its receipt is not confirmed in time', (t) => {
  const world = makeWorld();
  const sure = world.put('a', 1);
  const unsure = world.put('b', 1);
  const first = world.run(asking('take', 'a'));
  world.clock.advance(10);
  world.server.instead = (call) => (call.name === 'acknowledge' ? true : undefined);
  const second = world.run(asking('take', 'b'));
  t.deepEqual(second.told, { kind: 'found', ids: [unsure] });
  t.deepEqual(second.unconfirmedIds, []);
  world.clock.block(leaseMs + 1);
  world.clock.advance(1);
  t.deepEqual(second.unconfirmedIds, [unsure]);
  t.deepEqual(first.told, { kind: 'found', ids: [sure] });
  t.deepEqual(first.unconfirmedIds, [], 'its receipt was confirmed');
});

test('a session that another thread renews survives a blocked event loop, but only for that lease', (t) => {
  let renewedToMs = 0;
  const leaseLeftMs = (): number => renewedToMs - world.clock.nowMs();
  const world = makeWorld({}, 1, { leaseLeftMs });
  const take = world.run(asking('take', 'a'));
  const [[id, session] = []] = world.server.sessions;
  if (session !== undefined) session.endsAtMs += 3 * leaseMs;
  renewedToMs = world.clock.nowMs() + 3 * leaseMs + 1_000;
  // The engine's own keep-alives get no answer.
  world.server.instead = (call) => (call.name === 'keep_session' ? true : undefined);
  world.clock.block(3 * leaseMs);
  world.put('a', 1);
  t.is(take.told.kind, 'found');
  t.deepEqual([...world.server.sessions.keys()], [id]);
  t.deepEqual(world.engine.leases(), [
    { session: id, leaseMs, leftMs: 1_000, oldestClaim: undefined },
  ]);
  world.clock.advance(1_000);
  t.deepEqual(world.engine.leases(), []);
});

test('S4: after its lease, the client makes no new calls in a session, and the next one opens another', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'none'));
  const first = world.server.named('take')[0]?.identity?.session;
  world.clock.block(leaseMs + 1);
  const before = world.server.calls.length;
  const next = world.run(asking('take', 'a'));
  world.clock.advance(20_000);
  t.is(take.told.kind, 'waiting');
  const spoken = world.server.calls.slice(before);
  t.true(spoken.length > 0);
  t.true(spoken.every(({ identity }) => identity?.session !== first));
  world.put('a', 1);
  t.is(next.told.kind, 'found');
});

test('a session that the server has ended is dropped at once', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  const take = world.run(asking('take', 'later'));
  for (const session of world.server.sessions.values()) session.endsAtMs = 0;
  world.server.endSessions();
  const write = world.run(writing(['a', 2]));
  t.is(write.reason, 'SESSION_EXPIRED');
  t.false(write.told.kind === 'failed' && write.told.error.definite);
  world.clock.advance(leaseMs);
  t.is(world.run(writing(['a', 3])).told.kind, 'written');
  t.is(take.told.kind, 'waiting');
  world.put('later', 1);
  t.is(take.told.kind, 'found', 'the take continues in the next session');
});

test('takes of a lost session restart in their original order, before later ones', (t) => {
  const world = makeWorld();
  const takes = Array.from({ length: 50 }, () => world.run(asking('take', 'a')));
  world.clock.block(leaseMs + 5_000);
  world.server.endSessions();
  takes.push(asking('take', 'a'));
  for (const take of takes.slice(-1)) world.engine.start(take);
  world.clock.settle();
  const session = world.server.named('take').at(-1)?.identity?.session;
  const again = world.server.named('take').filter(({ identity }) => identity?.session === session);
  t.deepEqual(
    again.map(({ identity }) => identity?.sequence),
    takes.map((_, index) => index + 1),
  );
  for (const [index, take] of takes.entries()) {
    t.is(take.told.kind, 'waiting');
    const id = world.put('a', index);
    t.deepEqual(take.told, { kind: 'found', ids: [id] });
  }
  world.clock.advance(2_000);
  t.is(world.engine.underWay, 0);
});

test('a restarted take keeps its own wait and timeout', (t) => {
  const world = makeWorld();
  const over = world.run(asking('take', 'a', { waitMs: 12_000, timeoutMs: 42_000 }));
  const waits = world.run(asking('take', 'a', { waitMs: 20_000, timeoutMs: 50_000 }));
  const late = world.run(asking('take', 'a', { timeoutMs: 16_000 }));
  const startMs = world.clock.nowMs();
  world.clock.block(15_000);
  world.clock.advance(1);
  t.is(over.told.kind, 'nothing', 'the wait ended during the pause');
  t.is(waits.told.kind, 'waiting');
  world.clock.advance(startMs + 16_001 - world.clock.nowMs());
  t.is(late.reason, 'DEADLINE');
  t.false(
    late.told.kind === 'failed' && late.told.error.definite,
    'the first session may have taken a tuple',
  );
  world.clock.advance(startMs + 20_001 - world.clock.nowMs());
  t.is(waits.told.kind, 'nothing');
});

test('a take that is cancelled while it waits for the next session ends at once', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'a'));
  world.server.instead = (call) => (call.name === 'open_session' ? true : undefined);
  world.clock.block(leaseMs + 1);
  world.clock.advance(1);
  t.is(take.told.kind, 'waiting');
  world.engine.cancel(take);
  t.is(take.reason, 'CANCELLED');
  t.false(take.told.kind === 'failed' && take.told.error.definite);
  t.is(world.engine.underWay, 0);
});

test('a take whose session is lost during its cancellation ends as cancelled', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'a'));
  world.server.instead = () => true;
  world.engine.cancel(take);
  world.clock.block(leaseMs + 1);
  world.clock.advance(1);
  t.is(take.reason, 'CANCELLED');
  t.false(take.told.kind === 'failed' && take.told.error.definite);
});

test('a change that was definitely not made is resent in the next session', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  let rejects = true;
  world.server.instead = (call) =>
    call.name === 'write' && rejects
      ? reply(call.callId, 2, status(14, 'NO_LEADER', 12_000))
      : undefined;
  const write = world.run(writing(['a', 1], 60_000));
  rejects = false;
  world.clock.block(leaseMs + 1);
  world.server.endSessions();
  world.clock.advance(1_000);
  t.is(write.told.kind, 'written');
  t.is(world.server.named('write').length, 3);
});

test('a write that was never sent because no server listened is sent in the next session', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  world.server.rejects = true;
  world.server.last.break();
  const write = world.run(writing(['a', 1], 60_000));
  world.clock.advance(2 * leaseMs);
  t.is(write.told.kind, 'waiting');
  world.server.endSessions();
  world.server.rejects = false;
  world.clock.advance(10_000);
  t.is(write.told.kind, 'written');
  t.is(world.server.named('write').length, 2);
});

test('a write is in doubt if the server ends its stream with a definite error', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  world.server.instead = () => true;
  const write = world.run(writing(['a', 1], 60_000));
  world.server.last.break(false, true);
  t.like(write.told, { kind: 'failed', error: { definite: false } });
});

test('repeatedly lost sessions are reopened with a back-off', (t) => {
  const world = makeWorld();
  world.server.instead = (call) =>
    call.name === 'take' ? reply(call.callId, 2, status(9, 'SESSION_EXPIRED')) : undefined;
  const take = world.run(asking('take', 'a', { timeoutMs: 20_000 }));
  world.clock.advance(19_999);
  const opened = world.server.named('open_session').length;
  // The longest pauses are 0.5 to 1 s.
  t.true(opened > 5 && opened < 40, `${opened}`);
  t.is(take.told.kind, 'waiting');
  world.clock.advance(10);
  t.is(take.reason, 'DEADLINE');
  t.like(take.told.kind === 'failed' ? take.told.error.cause : {}, { reason: 'SESSION_EXPIRED' });
});

test('keep-alives continue over a new connection', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  for (let i = 0; i < 10; i += 1) {
    world.clock.advance(4_000);
    world.server.last.break();
  }
  world.clock.advance(1_000);
  t.is(world.server.named('open_session').length, 1);
  t.is(world.run(writing(['a', 2])).told.kind, 'written');
});

test('a connection that does not answer a probe is replaced in time', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  const silent = world.server.last;
  world.server.instead = (_call, connection) => (connection === silent ? true : undefined);
  const { topology } = world.server;
  world.server.topology = (connection) =>
    connection === silent ? undefined : topology(connection);
  const write = world.run(writing(['a', 2], 60_000));
  world.clock.advance(900);
  t.true(silent.isOpen, 'the server still has time to answer the probe');
  world.clock.advance(1_000);
  t.false(silent.isOpen);
  t.is(write.told.kind, 'written');
  t.is(world.server.named('open_session').length, 1);
});

test('if a session is permanently rejected, the calls that wait for it fail', (t) => {
  const world = makeWorld();
  world.server.instead = (call) =>
    call.name === 'open_session'
      ? reply(call.callId, 2, status(7, 'PERMISSION_DENIED'))
      : undefined;
  const write = world.run(writing(['a', 1]));
  t.is(write.reason, 'PERMISSION_DENIED');
});

test('a session that is rejected for lack of room is requested again', (t) => {
  const world = makeWorld();
  let rejections = 3;
  world.server.instead = (call) => {
    if (call.name !== 'open_session' || rejections === 0) return undefined;
    rejections -= 1;
    return reply(call.callId, 2, status(8, 'SESSIONS_EXHAUSTED', 200));
  };
  const write = world.run(writing(['a', 1]));
  world.clock.advance(599);
  t.is(write.told.kind, 'waiting');
  world.clock.advance(400);
  t.is(write.told.kind, 'written');
});

test('a call that times out without a session says why there is none', (t) => {
  const world = makeWorld();
  world.server.instead = (call) =>
    call.name === 'open_session'
      ? reply(call.callId, 2, status(8, 'SESSIONS_EXHAUSTED', 200))
      : undefined;
  const write = world.run(writing(['a', 1], 1_000));
  world.clock.advance(1_000);
  t.is(write.reason, 'DEADLINE');
  t.regex(write.told.kind === 'failed' ? write.told.error.message : '', /\(SESSIONS_EXHAUSTED: /);
});

test('K2: receipts of more than 1,000 tuples are split', (t) => {
  const world = makeWorld();
  const takes = Array.from({ length: 2_500 }, (_, index) => {
    world.put('a', index);
    const take = asking('take', 'a', { waitMs: 0 });
    world.engine.start(take);
    return take;
  });
  world.clock.settle();
  t.true(takes.every((take) => take.told.kind === 'found'));
  world.clock.advance(10);
  t.is(world.server.received.length, 2_500);
  const counts = world.server.named('acknowledge').map((call) => call.fields.get(3)?.length ?? 0);
  t.true(counts.every((count) => count <= 1_000));
});

test('S4: the lease starts when OpenSession or KeepSession is sent, not when it is answered [4.9]', (t) => {
  const world = makeWorld();
  const held: (() => void)[] = [];
  world.server.instead = (call, connection) => {
    if (call.name !== 'open_session' && call.name !== 'keep_session') return undefined;
    const isOpen = call.name === 'open_session';
    const lease = new Uint8Array([8, 10]);
    const content = isOpen
      ? new Uint8Array([8, 77, 18, lease.length, ...lease])
      : new Uint8Array([10, lease.length, ...lease]);
    held.push(() => {
      if (isOpen)
        world.server.sessions.set(77, { endsAtMs: Number.POSITIVE_INFINITY, lowWatermark: 1 });
      connection.answer(reply(call.callId, call.replyField, content));
    });
    return true;
  };
  world.server.put(encodeTuple(['claimed', 1]));
  const claim = world.run(asking('claim', 'claimed'));
  const openedAtMs = world.clock.nowMs();
  world.clock.advance(1_000);
  held.shift()?.();
  world.clock.settle();
  let isLost = false;
  claim.session?.claims.add(() => {
    isLost = true;
  });
  world.clock.advance(openedAtMs + leaseMs / 3 + 1 - world.clock.nowMs());
  t.is(held.length, 1, 'the first keep-alive is due a third of the lease after OpenSession');
  const keptAtMs = world.clock.nowMs() - 1;
  world.clock.advance(1_000);
  held.shift()?.();
  world.clock.advance(keptAtMs + leaseMs - 1 - world.clock.nowMs());
  t.false(isLost);
  world.clock.advance(2);
  t.true(isLost);
});

test('a session whose OpenSession was answered too late is not used', (t) => {
  const world = makeWorld();
  let late: (() => void) | undefined;
  world.server.instead = (call, connection) => {
    if (call.name !== 'open_session' || late !== undefined) return undefined;
    const granted = new Uint8Array([8, 77, 18, 2, 8, 10]);
    late = () => connection.answer(reply(call.callId, call.replyField, granted));
    return true;
  };
  const write = world.run(writing(['a', 1]));
  world.clock.advance(leaseMs);
  late?.();
  world.clock.advance(100);
  t.is(write.told.kind, 'written');
  t.not(world.server.named('write')[0]?.identity?.session, 77);
});

test('the end of an old channel does not end the current one', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  const former = world.server.last;
  former.break();
  world.clock.advance(100);
  const present = world.server.last;
  t.not(present, former);
  former.break();
  world.clock.advance(5_000);
  t.is(world.server.last, present);
});

test('a take that waits forever does not use up the sequence numbers of later calls', (t) => {
  const world = makeWorld();
  const parked = world.run(asking('take', 'none'));
  let above = 0;
  for (let count = 1; count <= 5_000; count += 1) {
    const id = world.put('job', count);
    const take = world.run(asking('take', 'job'));
    if (take.told.kind !== 'found') return t.fail(`take ${count}: ${take.told.kind}`);
    t.is(take.told.ids[0], id);
    const { identity } = world.server.named('take').at(-1) ?? {};
    above = Math.max(above, (identity?.sequence ?? 0) - (identity?.lowWatermark ?? 0));
    world.server.calls.length = 0;
  }
  t.true(
    above < 4_096,
    `a partition remembers 4,096 sequences above the low watermark, not ${above}`,
  );
  t.is(world.server.sessions.size, 2);
  const id = world.put('none', 1);
  t.deepEqual(parked.told, { kind: 'found', ids: [id] });
  world.clock.advance(2_000);
  t.is(world.server.sessions.size, 1, 'the old session closes with its last operation');
});

test('while a session is replaced because its numbers are used up, nothing is sent or probed', (t) => {
  const world = makeWorld();
  world.run(asking('take', 'none'));
  for (let count = 1; count < 4_096; count += 1) {
    world.put('job', count);
    world.run(asking('take', 'job'));
    if (count === 1) {
      world.server.instead = ({ name }) => (name === 'open_session' ? true : undefined);
    }
  }
  world.put('job', 0);
  // This throws if the turns never end.
  const next = world.run(asking('take', 'job'));
  t.is(next.told.kind, 'waiting');
  t.is(world.server.named('open_session').length, 2);
});

test('`renew` renews all sessions ahead of time', (t) => {
  const world = makeWorld();
  world.run(asking('take', 'a'));
  t.is(world.server.named('keep_session').length, 0);
  world.engine.renew();
  world.clock.settle();
  t.is(world.server.named('keep_session').length, 1);
});

test('an unused session stays open until its claims have ended [5.4]', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'a'));
  world.put('a', 1);
  const { session } = take;
  let lost = 0;
  const claim = (): void => {
    lost += 1;
  };
  session?.claims.add(claim);
  session?.retire();
  world.clock.advance(3 * leaseMs);
  t.is(world.server.sessions.size, 1);
  session?.claims.delete(claim);
  world.clock.advance(leaseMs);
  t.is(world.server.sessions.size, 0);
  t.is(lost, 0);
});

test('a session loses its claims when it expires or its engine closes [5.4]', (t) => {
  for (const end of ['expires', 'closes']) {
    const world = makeWorld();
    const take = world.run(asking('take', 'a'));
    world.put('a', 1);
    let lost = 0;
    take.session?.claims.add(() => {
      lost += 1;
    });
    world.clock.advance(leaseMs);
    t.is(lost, 0, end);
    if (end === 'closes') world.engine.close(() => {});
    else world.server.instead = () => true;
    world.clock.advance(leaseMs + 1);
    t.is(lost, 1, end);
    if (end === 'closes') t.is(world.server.sessions.size, 0);
  }
});

test('receipts that get no answer are repeated together', (t) => {
  const world = makeWorld();
  world.server.instead = ({ name }) => (name === 'acknowledge' ? true : undefined);
  for (let count = 0; count < 50; count += 1) {
    world.put('a', count);
    world.run(asking('take', 'a'));
    world.clock.advance(10);
  }
  t.is(world.server.named('acknowledge').length, 50);
  world.server.instead = () => undefined;
  world.clock.advance(2_000);
  t.is(world.server.received.length, 50);
  t.true(world.server.named('acknowledge').length < 60);
});

test('a keep-alive that fails in a server does not end a lapsed session [4.9]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  const take = world.run(asking('take', 'a'));
  world.server.outage(world.clock, 15_000);
  world.server.instead = ({ callId }) => reply(callId, 2, status(13, 'INTERNAL'));
  world.clock.advance(2_000);
  world.server.instead = () => undefined;
  world.clock.advance(leaseMs);
  t.deepEqual([take.unconfirmedIds, world.server.received], [[], [id]]);
});
