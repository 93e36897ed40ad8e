import test from 'ava';
import { fieldsOf, numberIn, reply, status } from '../../../test/exchange-codec.ts';
import { writtenAs } from '../../../test/fake-server.ts';
import { asking, testSpace, writing } from '../../../test/operations.ts';
import { makeWorld } from '../../../test/world.ts';

test('a call that was not sent is cancelled at once, as definite', (t) => {
  const world = makeWorld();
  const take = asking('take', 'a');
  world.engine.start(take);
  world.engine.cancel(take, 'enough');
  t.is(take.reason, 'CANCELLED');
  t.true(take.told.kind === 'failed' && take.told.error.definite);
  t.is(take.told.kind === 'failed' && take.told.error.cause, 'enough');
  world.clock.settle();
  t.deepEqual(world.server.named('take'), []);
});

test('a take is cancelled with EndCall on its own connection, and rejects when the server has confirmed', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'a'));
  world.engine.cancel(take);
  t.is(take.told.kind, 'waiting');
  world.clock.settle();
  t.is(take.reason, 'CANCELLED');
  t.true(take.told.kind === 'failed' && take.told.error.definite);
  t.is(world.server.named('end_call').length, 1);
  const id = world.put('a', 1);
  t.is(world.server.tuples.get(id)?.handedTo, undefined);
});

test('an abort that loses the race resolves with the tuple and acknowledges it [3.22]', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'a'));
  const id = world.server.put(new Uint8Array([10, 3, 42, 1, 97, 10, 2, 24, 2]) as never);
  world.engine.cancel(take);
  world.clock.settle();
  t.deepEqual(take.told, { kind: 'found', ids: [id] });
  t.deepEqual(world.server.received, [id]);
});

test('K3: a cancelled take returns the tuple that it got without an answer [4.12]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  world.server.loses = (call) => call.name === 'take';
  const take = world.run(asking('take', 'a'));
  t.not(world.server.tuples.get(id)?.handedTo, undefined);
  world.engine.cancel(take);
  world.clock.settle();
  t.is(take.told.kind, 'waiting', 'the answer may still come');
  world.server.last.break();
  t.is(take.reason, 'CANCELLED');
  t.false(take.told.kind === 'failed' && take.told.error.definite);
  world.clock.advance(1_000);
  t.is(world.server.tuples.get(id)?.handedTo, undefined);
  t.is(world.server.tuples.get(id)?.deliveries, 1);
  t.is(world.server.named('take').length, 1);
  t.is(world.engine.underWay, 0);
});

test('K3: a take without an answer returns its tuple, and takes again as a new operation [4.12]', (t) => {
  for (const waitMs of [0, 60_000]) {
    const world = makeWorld();
    const id = world.put('a', 1);
    let isLost = true;
    world.server.loses = (call) => call.name === 'take' && isLost;
    const take = world.run(asking('take', 'a', { waitMs }));
    isLost = false;
    world.server.last.break();
    world.clock.advance(1_000);
    t.deepEqual(take.told, { kind: 'found', ids: [id] }, `${waitMs}`);
    t.deepEqual(
      world.server.named('take').map(({ identity }) => identity?.sequence),
      [1, 2],
    );
    t.deepEqual(world.server.received, [id]);
    t.is(world.server.sessions.size, 1);
  }
});

test('K3: a take that does not wait starts again only when its return is confirmed [4.12]', (t) => {
  for (const waitMs of [0, 60_000]) {
    const world = makeWorld();
    const id = world.put('a', 1);
    world.server.loses = ({ name }) => name === 'take' || name === 'acknowledge';
    const take = world.run(asking('take', 'a', { waitMs }));
    world.server.last.break();
    world.clock.advance(500);
    t.is(world.server.named('take').length, waitMs === 0 ? 1 : 2);
    world.server.loses = () => false;
    if (waitMs > 0) continue;
    world.clock.advance(5_000);
    t.deepEqual(take.told, { kind: 'found', ids: [id] });
  }
});

test('K3: a waiting take of one partition starts again only after its tuple has returned [3.24, 4.12]', (t) => {
  const world = makeWorld();
  const [first] = [world.put('a', 1), world.put('a', 2)];
  world.server.loses = ({ name }) => name === 'take' || name === 'acknowledge';
  const pinned = { ...testSpace, partitionOf: () => 1 };
  const take = world.run(asking('take', 'a', {}, pinned));
  world.server.last.break();
  world.clock.advance(500);
  t.is(world.server.named('take').length, 1);
  world.server.loses = () => false;
  world.clock.advance(5_000);
  t.deepEqual(take.told, { kind: 'found', ids: [first] }, 'not the newer tuple');
});

test('K3: a partition without a leader does not delay the takes of others [4.12]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  world.server.loses = ({ name }) => name === 'take';
  const pinnedTo = (partition: number) => ({ ...testSpace, partitionOf: () => partition });
  const take = world.run(asking('take', 'a', {}, pinnedTo(1)));
  const others = [2, 0].map((partition) => world.run(asking('take', 'b', {}, pinnedTo(partition))));
  world.server.loses = () => false;
  // The server answers when all partitions have returned the takes.
  world.server.instead = ({ name, fields }) => {
    const returned = (fields.get(4) ?? []).map((each) => numberIn(fieldsOf(each as Uint8Array), 2));
    return name === 'acknowledge' && returned.some((partition) => partition !== 1)
      ? true
      : undefined;
  };
  world.server.last.break();
  world.clock.advance(500);
  t.deepEqual(take.told, { kind: 'found', ids: [id] });
  t.deepEqual(
    others.map(({ told }) => told.kind),
    ['waiting', 'waiting'],
  );
});

test('K3: a take starts again if its claim has timed out before the answer arrived [4.12]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  let isOver = false;
  world.server.instead = (call) => {
    if (call.name !== 'take' || isOver) return undefined;
    isOver = true;
    return reply(call.callId, 2, status(9, 'CLOSED_OPERATION'));
  };
  const take = world.run(asking('take', 'a', { waitMs: 60_000 }));
  world.clock.advance(1_000);
  t.deepEqual(take.told, { kind: 'found', ids: [id] });
  t.deepEqual(
    world.server.named('take').map(({ identity }) => identity?.sequence),
    [1, 2],
  );
});

test('a take that was rejected each time is cancelled without asking the server', (t) => {
  const world = makeWorld();
  world.server.instead = (call) =>
    call.name === 'take' ? reply(call.callId, 2, status(14, 'NO_LEADER', 500)) : undefined;
  const take = world.run(asking('take', 'a'));
  world.engine.cancel(take);
  t.is(take.reason, 'CANCELLED');
  t.true(take.told.kind === 'failed' && take.told.error.definite);
  t.is(world.engine.underWay, 0);
});

test('K3: an unanswered cancel rejects after one lease, and the taken tuple returns', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  world.server.loses = (call) => call.name === 'take';
  const take = world.run(asking('take', 'a'));
  const waiting = world.run(asking('take', 'b'));
  const { session } = take;
  world.engine.cancel(take);
  world.clock.advance(9_900);
  t.is(take.told.kind, 'waiting');
  world.clock.advance(200);
  t.is(take.reason, 'OUTCOME_UNKNOWN');
  t.false(take.told.kind === 'failed' && take.told.error.definite);
  t.is(world.server.tuples.get(id)?.deliveries, 1);
  t.is(waiting.session, session, 'the other take is not disturbed');
  t.is(waiting.told.kind, 'waiting');
});

test('takes with an unknown outcome use up no sessions and no call slots', (t) => {
  const world = makeWorld();
  world.server.instead = ({ name, callId }) =>
    name === 'take' ? reply(callId, 2, status(14, 'OUTCOME_UNKNOWN')) : undefined;
  // Workers poll while a partition has no leader.
  for (let polls = 0; polls < 600; polls += 1) {
    world.engine.start(asking('take', 'a', { waitMs: 0, timeoutMs: 3_000 }));
    world.clock.advance(100);
  }
  t.true(world.engine.underWay <= 131, `${world.engine.underWay} of 13 s`);
  const opened = world.server.named('open_session').length;
  t.is(opened, 1);
  t.is(world.run(writing(['b', 1])).told.kind, 'written');
});

test('an aborted write rejects at once and is not definite', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  world.server.loses = () => true;
  const write = world.run(writing(['a', 1]));
  world.engine.cancel(write);
  t.is(write.reason, 'CANCELLED');
  t.false(write.told.kind === 'failed' && write.told.error.definite);
  world.server.loses = () => false;
  world.run(writing(['a', 2]));
  t.is(
    world.server.named('write').at(-1)?.identity?.lowWatermark,
    3,
    'the sequence of the take is closed',
  );
});

test('aborting a blocked read also ends it at the server', (t) => {
  const world = makeWorld();
  const read = world.run(asking('read', 'a'));
  world.engine.cancel(read);
  t.is(read.reason, 'CANCELLED');
  world.clock.settle();
  t.is(world.server.named('end_call').length, 1);
});

test('a take that times out is first cancelled at the server', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'a', { timeoutMs: 500 }));
  world.clock.advance(499);
  t.is(take.told.kind, 'waiting');
  world.clock.advance(1);
  t.is(take.reason, 'DEADLINE');
  t.true(take.told.kind === 'failed' && take.told.error.definite);
  t.is(world.server.named('end_call').length, 1);
});

test('a write that times out is not definite, and reports why it failed before', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  world.server.instead = (call) =>
    call.name === 'write' ? reply(call.callId, 2, status(14, 'OUTCOME_UNKNOWN')) : undefined;
  const write = world.run(writing(['a', 1], 1_000));
  world.clock.advance(1_000);
  t.is(write.reason, 'DEADLINE');
  t.true(write.told.kind === 'failed' && !write.told.error.definite);
  t.like(write.told.kind === 'failed' ? write.told.error.cause : {}, { reason: 'OUTCOME_UNKNOWN' });
});

test('a write that was rejected each time times out as definite', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  world.server.instead = (call) =>
    call.name === 'write' ? reply(call.callId, 2, status(14, 'NO_LEADER')) : undefined;
  const write = world.run(writing(['a', 1], 1_000));
  world.clock.advance(1_000);
  t.is(write.reason, 'DEADLINE');
  t.true(write.told.kind === 'failed' && write.told.error.definite);
  const message = write.told.kind === 'failed' ? write.told.error.message : '';
  t.regex(message, /^timed out after 1000 ms; the operation did not happen \(NO_LEADER: /);
});

test('an error that no retry can fix ends the call at once', (t) => {
  const world = makeWorld();
  world.server.instead = (call) =>
    call.name === 'write' ? reply(call.callId, 2, status(3, 'TUPLE_TOO_LARGE')) : undefined;
  const write = world.run(writing(['a', 1]));
  t.is(write.reason, 'TUPLE_TOO_LARGE');
  t.is(world.server.named('write').length, 1);
});

test('a revision conflict is not retried: the same request cannot succeed', (t) => {
  const world = makeWorld();
  world.server.instead = (call) =>
    call.name === 'write' ? reply(call.callId, 2, status(10, 'CONFLICT')) : undefined;
  const write = world.run(writing(['a', 1]));
  t.is(write.reason, 'CONFLICT');
});

for (const [reason, isDefinite] of [
  ['NEEDS_UPGRADE', false],
  // The partition has stored this error as the result of the write.
  ['CONFLICT', true],
] as const) {
  test(`after an unanswered call, ${reason} is ${isDefinite ? '' : 'not '}definite`, (t) => {
    const world = makeWorld();
    world.run(writing(['warm', 0]));
    world.server.loses = (call) => call.name === 'write';
    const write = world.run(writing(['a', 1]));
    world.server.last.break();
    world.server.instead = (call) =>
      call.name === 'write' ? reply(call.callId, 2, status(9, reason)) : undefined;
    world.server.loses = () => false;
    world.clock.advance(1_000);
    t.is(write.reason, reason);
    t.is(write.told.kind === 'failed' && write.told.error.definite, isDefinite);
  });
}

test("a retry waits as long as the server's RetryInfo says", (t) => {
  const world = makeWorld();
  let reject = true;
  world.server.instead = (call) => {
    if (call.name !== 'write' || !reject) return undefined;
    reject = false;
    return reply(call.callId, 2, status(8, 'OVERLOADED', 3_000));
  };
  const write = world.run(writing(['a', 1]));
  world.clock.advance(2_999);
  t.is(world.server.named('write').length, 1);
  world.clock.advance(1);
  t.is(write.told.kind, 'written');
});

for (const reason of ['DISK_FULL', 'MEMORY_FULL']) {
  test(`a write that is rejected with ${reason} fails at once`, (t) => {
    const world = makeWorld();
    world.server.instead = (call) =>
      call.name === 'write' ? reply(call.callId, 2, status(8, reason)) : undefined;
    const write = world.run(writing(['a', 1]));
    t.is(write.reason, reason);
    t.true(write.told.kind === 'failed' && write.told.error.definite);
  });
}

test('if the server permanently rejects a stream, its calls fail', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'a'));
  world.server.last.break(false);
  t.is(take.reason, 'UNAUTHENTICATED');
  t.false(take.told.kind === 'failed' && take.told.error.definite);
});

test('the client refreshes a stale map before it resends the call', (t) => {
  const world = makeWorld();
  let stale = true;
  world.server.instead = (call) => {
    if (call.name !== 'write' || !stale) return undefined;
    return reply(call.callId, 2, status(14, 'STALE_MAP'));
  };
  let refreshed: ((error: undefined) => void) | undefined;
  const write = writing(['a', 1]);
  Object.defineProperty(write, 'space', {
    value: {
      reference: testSpace.reference,
      refresh: (done: (error: undefined) => void) => {
        refreshed = done;
      },
    },
  });
  world.run(write);
  world.clock.advance(5_000);
  t.is(world.server.named('write').length, 1);
  stale = false;
  refreshed?.(undefined);
  world.clock.settle();
  t.is(write.told.kind, 'written');
});

test('close confirms receipts, lets writes finish, cancels blocked calls and ends the sessions', (t) => {
  const world = makeWorld();
  world.put('a', 1);
  let held = true;
  world.server.instead = (call) => (call.name === 'acknowledge' && held ? true : undefined);
  const take = world.run(asking('take', 'a'));
  const blocked = world.run(asking('take', 'none'));
  const write = writing(['b', 1]);
  world.engine.start(write);
  world.clock.settle();
  let closed = false;
  world.engine.close(() => {
    closed = true;
  });
  world.clock.settle();
  t.is(take.told.kind, 'found');
  t.is(blocked.reason, 'CLIENT_CLOSED');
  t.is(write.told.kind, 'written');
  t.false(closed, 'close waits for a receipt');
  held = false;
  world.clock.advance(1_100);
  t.true(closed);
  t.is(world.server.received.length, 1);
  t.is(world.server.sessions.size, 0);
  t.is(world.clock.timers, 0);
});

test('close lets a write finish however busy the server is, for up to 30 s', (t) => {
  for (const seconds of [20, 40]) {
    const world = makeWorld();
    world.run(asking('read', 'a'));
    // The server answers probes, but no writes yet.
    let isBusy = true;
    world.server.instead = (call) => (call.name === 'write' && isBusy ? true : undefined);
    const write = world.run(writing(['b', 1], 60_000));
    let closed = false;
    world.engine.close(() => {
      closed = true;
    });
    world.clock.advance(seconds * 1_000);
    t.is(closed, seconds > 30);
    isBusy = false;
    world.server.last.break();
    world.clock.advance(1_000);
    t.true(closed);
    t.is(write.told.kind, seconds > 30 ? 'failed' : 'written');
    t.is(world.clock.timers, 0);
  }
});

test('close reads the answers that arrived while the program blocked the event loop', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  world.server.instead = ({ name }) => (name === 'write' ? true : undefined);
  const write = world.run(writing(['b', 1]));
  world.engine.close(() => {});
  world.clock.block(5_000);
  world.clock.advance(0);
  const [, { callId = 0 } = {}] = world.server.named('write');
  world.server.last.deliver(reply(callId, 3, writtenAs(2)));
  t.is(write.told.kind, 'written');
});

test('close gives up after 2 s if no server answers', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'a'));
  world.server.instead = () => true;
  world.server.topology = () => undefined;
  let closed = false;
  world.engine.close(() => {
    closed = true;
  });
  world.clock.advance(1_999);
  t.false(closed);
  world.clock.advance(1);
  t.true(closed);
  t.is(take.reason, 'CLIENT_CLOSED');
  t.is(world.clock.timers, 0);
});

test('during an outage, close waits up to 30 s to confirm the tuples that the program has', (t) => {
  for (const [forMs, isConfirmed] of [
    [20_000, true],
    [40_000, false],
  ] as const) {
    const world = makeWorld();
    const id = world.put('a', 1);
    const take = world.run(asking('take', 'a'));
    world.server.last.break();
    world.server.rejects = true;
    let closed = false;
    world.engine.close(() => {
      closed = true;
    });
    world.server.outage(world.clock, forMs);
    t.is(closed, !isConfirmed);
    world.server.rejects = false;
    world.clock.advance(3_000);
    t.true(closed);
    t.deepEqual(world.server.received, isConfirmed ? [id] : []);
    t.deepEqual(take.unconfirmedIds, isConfirmed ? [] : [id]);
    t.is(world.clock.timers, 0);
  }
});

test('K3: if a shared take loses its answer and one member is cancelled, the other gets its tuple [4.12]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  const space = { ...testSpace, partitionOf: () => 1 };
  const cancelled = asking('take', 'a', { waitMs: 0 }, space);
  world.server.loses = ({ name }) => name === 'take';
  world.engine.start(cancelled);
  const other = world.run(asking('take', 'a', { waitMs: 0 }, space));
  t.is(world.server.named('take').length, 1);
  world.engine.cancel(cancelled);
  world.server.loses = () => false;
  world.server.instead = ({ name }) => name === 'acknowledge' || undefined;
  world.server.last.break();
  t.is(cancelled.reason, 'CANCELLED');
  world.clock.advance(500);
  t.is(other.told.kind, 'waiting');
  world.server.instead = () => undefined;
  world.clock.advance(2_000);
  t.deepEqual(other.told, { kind: 'found', ids: [id] });
});
