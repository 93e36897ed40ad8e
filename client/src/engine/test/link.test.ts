import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import { message, reply, stored } from '../../../test/exchange-codec.ts';
import { writtenAs } from '../../../test/fake-server.ts';
import { asking, type TestOperation, writing } from '../../../test/operations.ts';
import { makeWorld, type World } from '../../../test/world.ts';

/** Starts this many writes without answering them. Returns them with their replies. */
function unanswered(count: number): {
  world: World;
  writes: TestOperation[];
  replies: Uint8Array[];
} {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  const replies: Uint8Array[] = [];
  world.server.instead = (call) => {
    if (call.name !== 'write') return undefined;
    replies.push(reply(call.callId, 3, writtenAs(100 + replies.length)));
    return true;
  };
  const writes = Array.from({ length: count }, (_, index) => writing(['a', index]));
  for (const write of writes) world.engine.start(write);
  world.clock.settle();
  return { world, writes, replies };
}

const written = (writes: readonly TestOperation[]): number =>
  writes.filter((write) => write.told.kind === 'written').length;

test('a message with many replies is processed in two turns, one with few replies in one', (t) => {
  for (const [count, first] of [
    [47, 47],
    [48, 24],
    [101, 51],
  ] as const) {
    const { world, writes, replies } = unanswered(count);
    world.server.last.answer(Buffer.concat(replies));
    world.clock.turn();
    t.is(written(writes), first);
    world.clock.turn();
    t.is(written(writes), count);
  }
});

test('calls that the first half triggers are sent before the second half is processed', (t) => {
  const { world, writes, replies } = unanswered(48);
  const next = writing(['next', 1]);
  const [first] = writes;
  if (first !== undefined) first.onTold = () => world.engine.start(next);
  const atNext: number[] = [];
  world.server.instead = () => {
    atNext.push(written(writes));
    return undefined;
  };
  world.server.last.answer(Buffer.concat(replies));
  world.clock.settle();
  t.deepEqual(atNext, [24]);
  t.is(next.told.kind, 'written');
});

test('the second half is processed before the next message and before the end of the connection', (t) => {
  const { world, writes, replies } = unanswered(49);
  const last = replies.pop();
  world.server.last.answer(Buffer.concat(replies));
  world.clock.turn();
  t.is(written(writes), 24);
  const order: number[] = [];
  writes.forEach((write, index) => {
    write.onTold = () => order.push(index);
  });
  world.server.last.deliver(last ?? new Uint8Array());
  t.deepEqual(
    order,
    [...Array(25).keys()].map((index) => index + 24),
  );

  const other = unanswered(48);
  other.world.server.last.answer(Buffer.concat(other.replies));
  other.world.clock.turn();
  other.world.server.last.break();
  t.is(written(other.writes), 48);
  other.world.clock.advance(5_000);
  t.is(other.world.server.named('write').length, 49, 'the client resends nothing');
});

test('a damaged message fails the calls of its connection, which closes', (t) => {
  const { world, writes, replies } = unanswered(50);
  const next = replies.splice(48);
  replies[40]?.fill(0xff, 2);
  world.server.last.answer(Buffer.concat(replies));
  world.clock.turn();
  world.server.last.deliver(Buffer.concat(next));
  world.clock.settle();
  t.is(writes.filter((write) => write.reason === 'ANSWER_UNREADABLE').length, 50);
  world.server.instead = () => undefined;
  const later = writing(['later', 1]);
  world.engine.start(later);
  world.clock.advance(1);
  t.is(world.server.connections.length, 1, 'the client waits before it connects again');
  world.clock.advance(5_000);
  t.is(later.told.kind, 'written');
});

test('a reply with an unknown value fails only its own call [1.18]', (t) => {
  const { world, writes, replies } = unanswered(1);
  const read = world.run(asking('read', 'none'));
  const unknownOutcome = reply(read.callId, 6, message([[1, 99]]));
  world.server.last.deliver(Buffer.concat([unknownOutcome, ...replies]));
  t.is(read.reason, 'ANSWER_UNREADABLE');
  t.is(written(writes), 1);
});

test('a silent server is left even if each call times out before a probe is due', (t) => {
  const world = makeWorld();
  world.run(asking('read', 'a', { waitMs: 0 }));
  const silent = world.server.last;
  world.server.instead = () => true;
  world.server.topology = () => undefined;
  for (let calls = 0; calls < 10; calls += 1) {
    world.run(asking('read', 'a', { waitMs: 0, timeoutMs: 200 }));
    world.clock.advance(200);
  }
  t.false(silent.isOpen);
});

test('S4: the second half delivers nothing once its session is over', (t) => {
  const world = makeWorld();
  world.run(writing(['warm', 0]));
  const replies: Uint8Array[] = [];
  world.server.instead = (call) => {
    if (call.name !== 'take' || replies.length === 48) return undefined;
    const tuple = stored(encodeTuple(['a', 1]), 100 + replies.length);
    const found = message([
      [1, 1],
      [2, tuple],
    ]);
    replies.push(reply(call.callId, 8, found));
    return true;
  };
  const takes = Array.from({ length: 48 }, () => asking('take', 'a'));
  for (const take of takes) world.engine.start(take);
  world.clock.settle();
  world.server.last.answer(Buffer.concat(replies));
  world.clock.turn();
  world.clock.block(10_001);
  // Deliver before any flush, because a flush also checks the lease.
  world.server.last.deliver(new Uint8Array());
  world.clock.settle();
  const kinds = takes.map((take) => take.told.kind);
  t.deepEqual(kinds, [...Array(24).fill('found'), ...Array(24).fill('waiting')]);
});
