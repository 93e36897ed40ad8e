import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { malformed } from '@tuplet/proto';
import test from 'ava';
import { reply, status } from '../../../test/exchange-codec.ts';
import { writtenAs } from '../../../test/fake-server.ts';
import { asking, TestOperation, testSpace, writing } from '../../../test/operations.ts';
import { makeWorld } from '../../../test/world.ts';
import { TupletError } from '../../base/error.ts';
import type { CallName, Requests, SpaceReference } from '../operation.ts';

test('the first call that needs a session opens one; a read does not', (t) => {
  const world = makeWorld();
  world.run(asking('read', 'a', { waitMs: 0 }));
  t.is(world.server.named('open_session').length, 0);
  world.run(writing(['a', 1]));
  world.run(writing(['a', 2]));
  t.is(world.server.named('open_session').length, 1);
});

test('calls of one turn are sent in one message', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  const before = world.server.last.messageSizes.length;
  const operations = Array.from({ length: 64 }, (_, index) => writing(['a', index]));
  for (const operation of operations) world.engine.start(operation);
  world.clock.settle();
  t.is(world.server.last.messageSizes.length, before + 1);
  t.true(operations.every((operation) => operation.told.kind === 'written'));
});

test('a batch is urgent unless the last one is still unanswered', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  t.true(world.clock.isUrgent(), 'the last batch was answered');
  world.server.instead = () => true;
  const silent = world.run(writing(['a', 1]));
  t.is(silent.told.kind, 'waiting');
  world.engine.start(writing(['a', 2]));
  t.false(world.clock.isUrgent());
  world.clock.settle();
  t.false(world.clock.isUrgent());
  world.server.last.answer(new Uint8Array(0));
  world.clock.settle();
  t.true(world.clock.isUrgent());
});

test('a batch is split below 3.5 MiB [1.20]', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  const blob = new Uint8Array(900_000);
  const operations = Array.from({ length: 9 }, () => writing(['a', blob]));
  for (const operation of operations) world.engine.start(operation);
  world.clock.settle();
  const sizes = world.server.last.messageSizes.slice(-3);
  t.deepEqual(
    sizes.map((size) => Math.floor(size / 900_000)),
    [4, 4, 1],
  );
  t.true(sizes.every((size) => size <= 3_670_016));
  t.true(operations.every((operation) => operation.told.kind === 'written'));
});

test('a full channel stops sending until it drains', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  world.server.last.accepts = false;
  world.run(writing(['a', 1]));
  const held = world.run(writing(['a', 2]));
  t.is(held.told.kind, 'waiting');
  world.server.last.drain();
  world.clock.settle();
  t.is(held.told.kind, 'written');
});

test('at most 4,096 operations are open; others wait, and beyond the queue limit they are rejected', (t) => {
  const world = makeWorld({ queuedMax: 10 });
  const start = (): TestOperation => {
    const take = asking('take', 'none');
    world.engine.start(take);
    world.clock.settle();
    return take;
  };
  const takes = Array.from({ length: 4_096 }, start);
  t.is(world.server.named('take').length, 4_096);
  const queued = Array.from({ length: 10 }, start);
  t.is(world.server.named('take').length, 4_096);
  const rejected = start();
  t.is(rejected.reason, 'TOO_MANY_IN_FLIGHT');
  t.true(rejected.told.kind === 'failed' && rejected.told.error.definite);
  for (const take of takes.slice(0, 3)) world.engine.cancel(take);
  world.clock.settle();
  t.is(world.server.named('take').length, 4_099);
  t.is(queued.filter((take) => take.told.kind === 'waiting').length, 10);
  t.is(world.run(writing(['a', 1])).told.kind, 'written', 'waiting takes do not delay a write');
});

test('calls that time out behind a full channel are freed', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const world = makeWorld();
  for (let count = 0; count < 4_096; count += 1) world.engine.start(asking('read', 'none'));
  world.clock.settle();
  const late = [1, 2, 3].map(() => {
    return new WeakRef(world.run(asking('read', 'none', { timeoutMs: 100 })));
  });
  await new Promise(setImmediate);
  collect();
  t.true(late.every((each) => each.deref()?.told.kind === 'waiting'));
  world.clock.advance(100);
  await new Promise(setImmediate);
  collect();
  t.deepEqual(
    late.map((each) => each.deref()),
    [undefined, undefined, undefined],
  );
  t.is(world.engine.underWay, 4_096);
});

test('a stale epoch is refreshed at once the first time, and after a pause from then on', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  let stale = 6;
  world.server.instead = (call) => {
    stale -= call.name === 'write' ? 1 : 0;
    return call.name === 'write' && stale >= 0
      ? reply(call.callId, 2, status(9, 'STALE_MAP'))
      : undefined;
  };
  const before = world.server.named('write').length;
  const write = world.run(writing(['a', 1]));
  t.is(world.server.named('write').length - before, 2);
  t.is(write.told.kind, 'waiting');
  world.clock.advance(5_000);
  t.is(write.told.kind, 'written');
});

test('a call succeeds although the map changes during each of its pauses', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  const begunMs = world.clock.nowMs();
  let lookedUpMs = begunMs;
  const refresh = (done: (error: undefined) => void): void => {
    lookedUpMs = world.clock.nowMs();
    done(undefined);
  };
  world.server.instead = (call) => {
    const isFresh = lookedUpMs > begunMs && lookedUpMs === world.clock.nowMs();
    if (call.name !== 'write' || isFresh) return undefined;
    return reply(call.callId, 2, status(9, 'STALE_MAP'));
  };
  const write = world.run(inSpace({ ...testSpace, refresh }, writing(['a', 1])));
  world.clock.advance(5_000);
  t.is(write.told.kind, 'written');
});

test('a map that is newer at each retry causes no pause, and no failures in a row', (t) => {
  const counts = new Set<number>();
  const world = makeWorld({}, 1, { warnOfRetries: (failures) => counts.add(failures) });
  const reference = { id: 1, mapEpoch: 1 };
  const refresh = (done: (error: undefined) => void): void => {
    reference.mapEpoch += 1;
    done(undefined);
  };
  world.server.instead = (call) =>
    call.name === 'write' && reference.mapEpoch < 20
      ? reply(call.callId, 2, status(9, 'STALE_MAP'))
      : undefined;
  const write = world.run(inSpace({ ...testSpace, reference, refresh }, writing(['a', 1])));
  t.is(write.told.kind, 'written');
  t.deepEqual([...counts], [1]);
});

test('connections that break minutes apart are no failures in a row', (t) => {
  const counts: number[] = [];
  const world = makeWorld({}, 1, { warnOfRetries: (failures) => counts.push(failures) });
  world.run(asking('read', 'a', { waitMs: 3_600_000, timeoutMs: 3_600_000 }));
  for (let each = 0; each < 3; each += 1) {
    world.clock.advance(120_000);
    for (const connection of world.server.connections) connection.break();
    world.clock.settle();
  }
  t.deepEqual(counts, [1, 1, 1]);
});

/** A space that is looked up with the first call. `answer` completes the lookup. */
function unknownSpace() {
  let answers: ((error: TupletError | undefined) => void)[] = [];
  let isKnown = false;
  return {
    space: {
      ...testSpace,
      get isKnown() {
        return isKnown;
      },
      refresh: (done: (error: TupletError | undefined) => void) => void answers.push(done),
    },
    get looks() {
      return answers.length;
    },
    answer(error?: TupletError) {
      const waiting = answers;
      answers = [];
      isKnown ||= error === undefined;
      for (const done of waiting) done(error);
    },
  };
}

function inSpace(space: SpaceReference, operation: TestOperation): TestOperation {
  const { request, waitMs, timeoutMs } = operation;
  return new TestOperation({
    name: request.kind as CallName,
    request: request.value as Requests[CallName],
    waitMs,
    timeoutMs,
    space,
  });
}

test('the space lookup counts towards the timeout of the first call, which sends nothing before', (t) => {
  const world = makeWorld();
  const { space, answer } = unknownSpace();
  const write = world.run(inSpace(space, writing(['a', 1], 300)));
  const read = world.run(inSpace(space, asking('read', 'none', { waitMs: 1_000 })));
  const cancelled = world.run(inSpace(space, asking('take', 'none')));
  const takes = [1, 2].map(() => world.run(inSpace(space, asking('take', 'b'))));
  world.engine.cancel(cancelled);
  t.is(cancelled.reason, 'CANCELLED');
  t.true(cancelled.told.kind === 'failed' && cancelled.told.error.definite);
  world.clock.advance(300);
  t.is(write.reason, 'DEADLINE');
  t.true(write.told.kind === 'failed' && write.told.error.definite);
  t.deepEqual(world.server.calls, []);
  answer();
  world.clock.settle();
  world.clock.advance(699);
  t.is(read.told.kind, 'waiting');
  world.clock.advance(1);
  t.is(read.told.kind, 'nothing', 'the time of the first attempt counts');
  const id = world.put('b', 1);
  t.deepEqual(takes[0]?.told, { kind: 'found', ids: [id] }, 'the first take gets the first tuple');
  t.is(takes[1]?.told.kind, 'waiting');
});

test('a failed space lookup is retried until the call times out, unless a retry cannot help', (t) => {
  const world = makeWorld();
  const unknown = unknownSpace();
  const take = world.run(inSpace(unknown.space, asking('take', 'a')));
  const write = world.run(inSpace(unknown.space, writing(['a', 1], 60_000)));
  const info = {
    reason: 'INTERNAL',
    code: 'UNAVAILABLE',
    definite: false,
    message: 'no',
  } as const;
  for (let poll = 0; poll < 20; poll += 1) {
    unknown.answer(new TupletError({ ...info, retryable: true }));
    t.is(unknown.looks, 0, 'the next attempt is delayed');
    world.clock.advance(2_000);
    t.is(unknown.looks, 2);
  }
  t.is(take.told.kind, 'waiting');
  unknown.answer(new TupletError({ ...info, retryable: false }));
  for (const { told } of [take, write]) t.true(told.kind === 'failed' && told.error.definite);
  t.is(world.engine.underWay, 0);
});

test('close ends takes whose space is still being looked up, and lets writes finish', (t) => {
  const world = makeWorld();
  const { space, answer } = unknownSpace();
  const write = world.run(inSpace(space, writing(['a', 1])));
  const take = world.run(inSpace(space, asking('take', 'a')));
  let closed = false;
  world.engine.close(() => {
    closed = true;
  });
  t.is(take.reason, 'CLIENT_CLOSED');
  world.clock.settle();
  t.is(write.told.kind, 'waiting');
  answer();
  world.clock.settle();
  t.is(write.told.kind, 'written');
  t.true(closed);
});

test('close also ends a write that cannot be sent in time', (t) => {
  const world = makeWorld();
  const write = world.run(inSpace(unknownSpace().space, writing(['a', 1])));
  let closed = false;
  world.engine.close(() => {
    closed = true;
  });
  world.clock.advance(1_999);
  t.is(write.told.kind, 'waiting');
  world.clock.advance(1);
  t.is(write.reason, 'CLIENT_CLOSED');
  t.true(write.told.kind === 'failed' && write.told.error.definite);
  t.true(closed);
  t.is(world.clock.timers, 0);
});

test('a take survives a stale epoch that cannot be refreshed for a while', (t) => {
  const world = makeWorld();
  const { space, answer } = unknownSpace();
  answer();
  let isStale = true;
  world.server.instead = (call) =>
    call.name === 'take' && isStale ? reply(call.callId, 2, status(9, 'STALE_MAP')) : undefined;
  const take = world.run(inSpace(space, asking('take', 'a')));
  const info = { reason: 'NO_LEADER', code: 'UNAVAILABLE', definite: true } as const;
  for (let poll = 0; poll < 5; poll += 1) {
    answer(new TupletError({ ...info, retryable: true, message: 'no map' }));
    world.clock.advance(2_000);
    t.is(take.told.kind, 'waiting');
  }
  isStale = false;
  answer();
  world.clock.advance(2_000);
  const id = world.put('a', 1);
  t.deepEqual(take.told, { kind: 'found', ids: [id] });
});

test('a request that exceeds the message limit is rejected as a whole [1.20]', (t) => {
  const world = makeWorld();
  const bytes = new Uint8Array(3_670_016);
  const operation = new TestOperation({
    name: 'write',
    space: testSpace,
    request: { items: [{ tuple: bytes }] },
    waitMs: 0,
    timeoutMs: 1_000,
  });
  world.engine.start(operation);
  t.is(operation.reason, 'REQUEST_TOO_LARGE');
});

test('K1: a change is sent again as the same operation, after reconnects and retryable errors [4.12]', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  const answers = [status(14, 'NO_LEADER'), undefined, status(14, 'NO_LEADER')];
  world.server.instead = (call, connection) => {
    if (call.name !== 'write') return undefined;
    if (answers.length === 0) return undefined;
    const answer = answers.shift();
    if (answer !== undefined) return reply(call.callId, 2, answer);
    world.clock.soon(() => connection.break());
    return true;
  };
  const write = world.run(writing(['a', 1]));
  world.clock.advance(5_000);
  t.is(write.told.kind, 'written');
  const sequences = world.server.named('write').map((call) => call.identity?.sequence);
  t.deepEqual(sequences, [1, 2, 2, 2, 2]);
});

test('K1: an answer to an earlier call of the same operation is ignored [4.12]', (t) => {
  const world = makeWorld();
  world.put('a', 1);
  let older: { callId: number } | undefined;
  world.server.instead = (call) => {
    if (call.name !== 'take') return undefined;
    if (older === undefined) {
      older = call;
      return reply(call.callId, 2, status(14, 'NO_LEADER'));
    }
    return true;
  };
  const take = world.run(asking('take', 'a'));
  world.clock.advance(100);
  t.is(world.server.named('take').length, 2);
  const found = new Uint8Array([10, 2, 16, 99]);
  world.server.last.answer(reply(older?.callId ?? 0, 5, found));
  world.clock.settle();
  t.is(take.told.kind, 'waiting');
  const newest = world.server.named('take').at(-1);
  world.server.last.answer(reply(newest?.callId ?? 0, 5, found));
  world.clock.settle();
  t.deepEqual(take.told, { kind: 'found', ids: [99] });
});

test('events of a closed channel are ignored', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  world.server.instead = (call) => (call.name === 'write' ? true : undefined);
  const write = world.run(writing(['a', 1]));
  const first = world.server.last;
  const callId = world.server.named('write').at(-1)?.callId ?? 0;
  first.break();
  first.isOpen = true;
  first.answer(reply(callId, 3, writtenAs(5)));
  world.clock.advance(1_000);
  t.is(write.told.kind, 'waiting');
});

test('K2: a receipt is sent with the next batch and repeated until it is confirmed [4.18]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  world.server.instead = (call) => (call.name === 'acknowledge' ? true : undefined);
  const take = world.run(asking('take', 'a'));
  t.deepEqual(take.told, { kind: 'found', ids: [id] });
  t.is(world.server.named('acknowledge').length, 0, 'the program may soon take another tuple');
  world.run(writing(['b', 1]));
  t.is(world.server.named('acknowledge').length, 1);
  world.clock.advance(3_500);
  t.is(world.server.named('acknowledge').length, 3, 'after 1 s, and 1.5 s later');
  const canWait = world.server.named('acknowledge').map(({ fields }) => fields.has(5));
  t.deepEqual(canWait, [true, false, false]);
  world.server.instead = () => undefined;
  world.clock.advance(4_000);
  t.deepEqual(world.server.received, [id]);
  const count = world.server.named('acknowledge').length;
  world.clock.advance(5_000);
  t.is(world.server.named('acknowledge').length, count);
  t.is(world.engine.underWay, 0);
});

test('K2: a claimed tuple needs no receipt if its claim ends soon [4.18]', (t) => {
  const world = makeWorld();
  const ended = world.put('a', 1);
  const lasting = world.put('b', 1);
  const claim = world.run(asking('claim', 'a'));
  world.run(asking('claim', 'b'));
  claim.session?.received(claim.sequence, ended);
  t.is(world.server.named('acknowledge').length, 0);
  world.clock.advance(100);
  t.deepEqual(world.server.received, [lasting]);
  t.is(world.engine.underWay, 0);
});

test('K2: a closing client does not wait to acknowledge its claims [4.18]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  world.run(asking('claim', 'a'));
  let isClosed = false;
  world.engine.close(() => {
    isClosed = true;
  });
  world.clock.settle();
  t.deepEqual(world.server.received, [id]);
  t.true(isClosed);
});

test('K2: if an answer confirms only some receipts, only the others are resent', (t) => {
  const world = makeWorld();
  world.put('a', 1);
  world.put('a', 2);
  let first = true;
  world.server.instead = (call) => {
    if (call.name !== 'acknowledge' || !first) return undefined;
    first = false;
    return reply(call.callId, call.replyField, new Uint8Array());
  };
  world.run(asking('take', 'a'));
  world.clock.advance(10);
  world.run(asking('take', 'a'));
  world.clock.advance(10);
  t.is(world.server.received.length, 1);
  world.clock.advance(1_100);
  t.deepEqual(world.server.received.toSorted(), [1, 2]);
});

test('K2: a receipt is resent after a reconnect', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  world.server.instead = (call) => (call.name === 'acknowledge' ? true : undefined);
  world.run(asking('take', 'a'));
  world.server.instead = () => undefined;
  world.server.last.break();
  world.clock.advance(100);
  t.deepEqual(world.server.received, [id]);
});

test('K2: the low watermark does not pass a take whose receipt is unconfirmed [4.18]', (t) => {
  const world = makeWorld();
  world.put('a', 1);
  world.server.instead = (call) => (call.name === 'acknowledge' ? true : undefined);
  world.run(asking('take', 'a', { waitMs: 0 }));
  world.run(writing(['b', 1]));
  world.run(writing(['b', 2]));
  const lowWatermarks = world.server.named('write').map((call) => call.identity?.lowWatermark);
  t.deepEqual(lowWatermarks, [1, 1]);
  world.server.instead = () => undefined;
  world.clock.advance(1_100);
  world.run(writing(['b', 3]));
  t.is(world.server.named('write').at(-1)?.identity?.lowWatermark, 4);
  t.is(world.server.tuples.size, 3, 'the tuples taken are removed, not given back');
});

test('K2: the answer to a write closes it, and the low watermark passes it', (t) => {
  const world = makeWorld();
  for (let i = 0; i < 5; i += 1) world.run(writing(['a', i]));
  const lowWatermarks = world.server.named('write').map((call) => call.identity?.lowWatermark);
  t.deepEqual(lowWatermarks, [1, 2, 3, 4, 5]);
});

test('a blocked take does not hold back the low watermark of the writes', (t) => {
  const world = makeWorld();
  world.run(asking('take', 'none'));
  for (let i = 0; i < 3; i += 1) world.run(writing(['a', i]));
  t.deepEqual(
    world.server.named('write').map((call) => call.identity?.lowWatermark),
    [1, 2, 3],
  );
});

test('K3: a write whose answer was lost is resent and written once [4.11]', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  world.server.loses = (call) => call.name === 'write';
  const write = world.run(writing(['a', 1]));
  world.server.loses = () => false;
  world.server.last.break();
  t.is(write.told.kind, 'waiting');
  world.clock.advance(1_000);
  t.is(write.told.kind, 'written');
  t.is(world.server.tuples.size, 2);
});

test('K3: a take whose answer was lost gets the same tuple when it is resent [4.11, 4.18]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  world.put('a', 2);
  world.server.loses = (call) => call.name === 'take';
  const take = world.run(asking('take', 'a'));
  world.server.loses = () => false;
  world.server.last.break();
  world.clock.advance(1_000);
  t.deepEqual(take.told, { kind: 'found', ids: [id] });
  t.deepEqual(world.server.received, [id]);
});

test('a resent call waits only for the rest of its wait time', (t) => {
  const world = makeWorld();
  const take = world.run(asking('take', 'none', { waitMs: 5_000 }));
  world.clock.advance(2_000);
  world.server.last.break();
  world.clock.advance(2_999);
  t.is(take.told.kind, 'waiting');
  world.clock.advance(2);
  t.is(take.told.kind, 'nothing');
});

test('a tuple in an unreadable answer is not acknowledged and is given back [4.18]', (t) => {
  const world = makeWorld();
  const id = world.put('a', 1);
  const take = asking('take', 'a');
  take.decodes = () => {
    throw malformed('not for this client');
  };
  world.run(take);
  world.clock.advance(50);
  t.is(take.reason, 'ANSWER_UNREADABLE');
  t.false(take.told.kind === 'failed' && take.told.error.definite);
  t.deepEqual(world.server.received, []);
  const back = world.server.tuples.get(id);
  t.is(back?.handedTo, undefined);
  t.is(back?.deliveries, 1);
});
