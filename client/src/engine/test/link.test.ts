import test from 'ava';
import { message, reply } from '../../../test/exchange-codec.ts';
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

test('the calls that follow from one message wait for all its replies', (t) => {
  const { world, writes, replies } = unanswered(100);
  const [first] = writes;
  if (first !== undefined) first.onTold = () => world.engine.start(writing(['next', 1]));
  const atNext: number[] = [];
  world.server.instead = () => {
    atNext.push(written(writes));
    return undefined;
  };
  world.server.last.answer(Buffer.concat(replies));
  world.clock.settle();
  t.deepEqual(atNext, [100]);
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

test('a reply with an unknown value fails only its own call [4.18]', (t) => {
  const { world, writes, replies } = unanswered(1);
  const read = world.run(asking('read', 'none'));
  // Field 7 of a StoredTuple is its state.
  const unknownState = reply(read.callId, 4, message([[1, message([[7, 99]])]]));
  world.server.last.deliver(Buffer.concat([unknownState, ...replies]));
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
