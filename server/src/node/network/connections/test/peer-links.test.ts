import test from 'ava';
import { freePorts } from '../../../../../test/cluster/free-ports.ts';
import { nodeId, pair, TestNode, TestWire } from '../../../../../test/transport/links.ts';
import { dataFormat } from '../../../../base/format-error.ts';
import { levels } from '../../../../schema/levels.ts';
import { Lane, type LaneRule, laneRules } from '../lane.ts';
import { PeerClient } from '../peer-client.ts';

const one = nodeId(1);
const two = nodeId(2);

function numbered(number: number, size = 8): Uint8Array {
  const bytes = new Uint8Array(size);
  new DataView(bytes.buffer).setUint32(0, number);
  return bytes;
}

function numberOf(bytes: Uint8Array): number {
  return new DataView(bytes.buffer, bytes.byteOffset).getUint32(0);
}

/** The numbers of the frames that arrived in a lane. */
function framesIn(node: TestNode, lane: Lane): number[] {
  return node.frames.filter((frame) => frame.lane === lane).map(({ bytes }) => numberOf(bytes));
}

// Otherwise a failed test would keep the process running.
test.after.always(() => TestNode.closeAll());

async function closeAll(...nodes: readonly TestNode[]): Promise<void> {
  await Promise.all(nodes.map(({ links }) => links.close()));
}

test('the frames of a lane arrive once and in order, in both directions', async (t) => {
  const [a, b] = await pair();
  for (let turn = 0; turn < 50; turn += 1) {
    for (let at = 0; at < 20; at += 1) {
      t.true(a.links.send(two, Lane.raft, numbered(turn * 20 + at)));
      t.true(b.links.send(one, Lane.coordination, numbered(turn * 20 + at)));
    }
    a.links.flush();
    b.links.flush();
  }
  await Promise.all([
    b.until(() => b.frames.length === 1_000),
    a.until(() => a.frames.length === 1_000),
  ]);
  const all = Array.from({ length: 1_000 }, (_, at) => at);
  t.deepEqual(framesIn(b, Lane.raft), all);
  t.deepEqual(framesIn(a, Lane.coordination), all);
  t.true(b.frames.every(({ peer }) => peer === one));
  await closeAll(a, b);
});

test('nothing is sent before the end of the turn', async (t) => {
  const [a, b] = await pair();
  a.links.send(two, Lane.raft, numbered(1));
  a.links.send(two, Lane.coordination, numbered(2));
  const { ticks } = a;
  await a.until(() => a.ticks >= ticks + 3);
  t.is(b.frames.length, 0);
  t.true(a.links.fullness(two, Lane.raft) > 0 && a.links.fullness(two, Lane.coordination) > 0);
  a.links.flush();
  await b.until(() => b.frames.length === 2);
  await closeAll(a, b);
});

test('a long queue in one lane does not delay the others', async (t) => {
  const [a, b] = await pair();
  for (let at = 0; at < 200; at += 1) a.links.send(two, Lane.raft, numbered(at, 100_000));
  a.links.send(two, Lane.heartbeat, numbered(1_000));
  a.links.send(two, Lane.coordination, numbered(1_001));
  a.links.flush();
  await b.until(
    () => framesIn(b, Lane.heartbeat).length + framesIn(b, Lane.coordination).length === 2,
  );
  t.true(framesIn(b, Lane.raft).length < 100, `${framesIn(b, Lane.raft).length} framesIn before`);
  await b.until(() => framesIn(b, Lane.raft).length === 200);
  await closeAll(a, b);
});

test('a slow receiver has a limited queue, which drops the newest Raft frames and the oldest heartbeats', async (t) => {
  const raft: LaneRule = { framesMax: 1_000, bytesMax: 4_000_000, overflow: 'drop-newest' };
  const a = await TestNode.open({ node: 1, rules: { [Lane.raft]: raft } });
  const b = await TestNode.open({ node: 2 });
  const wire = await TestWire.before(b);
  a.know([b, wire.address]);
  b.know(a);
  await Promise.all([a.heard('connected 2'), b.heard('connected 1')]);
  // Otherwise the silence would break the link, if the machine is so busy that the loop takes 2 s.
  a.isHeld = b.isHeld = true;
  wire.pause();
  const queuedBytes = (): number =>
    a.links.fullness(two, Lane.raft) * raft.bytesMax +
    a.links.fullness(two, Lane.heartbeat) * laneRules[Lane.heartbeat].bytesMax;
  let mostBytes = 0;
  const sent = 300;
  for (let at = 0; at < sent; at += 1) {
    t.true(a.links.send(two, Lane.raft, numbered(at, 100_000)));
    t.true(a.links.send(two, Lane.heartbeat, numbered(at, 1_000)));
    a.links.flush();
    mostBytes = Math.max(mostBytes, queuedBytes());
    if (at % 10 === 0) await new Promise<void>((resolve) => setImmediate(resolve));
  }
  t.true(mostBytes > 3_000_000, `${mostBytes} bytes`);
  t.true(mostBytes <= 4_000_000 + 20_000, `${mostBytes} bytes`);
  a.isHeld = b.isHeld = false;
  wire.resume();
  a.links.send(two, Lane.heartbeat, numbered(sent));
  a.links.flush();
  await b.until(() => framesIn(b, Lane.heartbeat).at(-1) === sent && queuedBytes() === 0);
  const entries = framesIn(b, Lane.raft);
  t.deepEqual(
    entries,
    Array.from(entries, (_, at) => at),
    'the frames that arrived are the first ones',
  );
  t.true(entries.length < sent);
  const beats = framesIn(b, Lane.heartbeat);
  t.true(beats.length < sent);
  t.deepEqual(beats.slice(-5), [sent - 4, sent - 3, sent - 2, sent - 1, sent]);
  t.is(a.count('broken 2'), 0);
  wire.close();
  await closeAll(a, b);
});

test('a link breaks if too many coordination frames are waiting, and both sides are notified', async (t) => {
  const coordination: LaneRule = { framesMax: 100, bytesMax: 1_000_000, overflow: 'break' };
  const [a, b] = await pair({ rules: { [Lane.coordination]: coordination } });
  let queued = 0;
  while (queued <= 100 && a.links.send(two, Lane.coordination, numbered(queued))) queued += 1;
  t.is(queued, 100);
  t.false(a.links.isConnected(two), 'the link breaks at once');
  t.is(a.count('broken 2'), 0, 'the event follows later');
  await Promise.all([a.heard('broken 2'), b.heard('broken 1')]);
  await Promise.all([a.heard('connected 2', 2), b.heard('connected 1', 2)]);
  t.is(b.frames.length, 0, 'no old frame arrives over the next link');
  await closeAll(a, b);
});

test('a peer whose sockets close is reported as broken at once', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({ node: 2 });
  const wire = await TestWire.before(b);
  a.know([b, wire.address]);
  b.know(a);
  for (let round = 1; round <= 5; round += 1) {
    await Promise.all([a.heard('connected 2', round), b.heard('connected 1', round)]);
    // Without the regular checks, only the end of the sockets can break the link.
    a.isHeld = true;
    b.isHeld = true;
    wire.cut();
    await Promise.all([a.heard('broken 2', round), b.heard('broken 1', round)]);
    a.isHeld = false;
    b.isHeld = false;
  }
  t.pass();
  wire.close();
  await closeAll(a, b);
});

test('a link breaks if one of its two connections ends', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({ node: 2 });
  const nowhere = await TestWire.before(undefined);
  // The peer's address is unreachable, and the test connects instead.
  a.know([b, nowhere.address]);
  b.know(a);
  const dialled = new PeerClient(
    {
      address: b.address,
      credentials: { kind: 'insecure' },
      hello: {
        cluster: 'c1',
        from: one,
        to: two,
        life: 1,
        address: '',
        logFrame: 0,
        heartbeatMs: 100,
        level: 0,
        ...levels,
        format: dataFormat,
      },
      rules: laneRules,
    },
    { up: () => {}, down: () => {} },
  );
  await b.heard('connected 1');
  // Without the regular checks, the link cannot break because of the silence.
  b.isHeld = true;
  dialled.close();
  await b.heard('broken 1');
  b.isHeld = false;
  t.pass();
  nowhere.close();
  await closeAll(a, b);
});

test('a restarted peer is reported as broken, then connected', async (t) => {
  const [a, b] = await pair();
  const { port } = b.links;
  await b.links.close();
  await a.heard('broken 2');
  const again = await TestNode.open({ node: 2, life: 2, port });
  again.know(a);
  await a.heard('connected 2', 2);
  t.deepEqual(a.events, ['connected 2', 'broken 2', 'connected 2']);
  await closeAll(a, again);
});

test('a peer that restarts at another address is reached there before the map has the address', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const before = await TestNode.open({ node: 2, address: 'localhost:1' });
  const old = [before, before.address] as const;
  a.know(old);
  before.know(a);
  await a.heard('connected 2');
  await before.links.close();
  await a.heard('broken 2');
  const [port = 0] = await freePorts(1);
  const moved = await TestNode.open({ node: 2, life: 2, port, address: `127.0.0.1:${port}` });
  const { ticks } = a;
  moved.know(a);
  // The map changes, but still has the old address of this node.
  a.know(old);
  await Promise.all([a.heard('connected 2', 2), moved.heard('connected 1')]);
  // A search begins after 24 attempts, which take about 20 s.
  t.true(a.ticks - ticks < 50, 'the node connects without searching for it');
  a.know(old);
  // The same after a broken link.
  a.links.break(two, 'for the test');
  const { ticks: brokenAt } = a;
  await a.heard('connected 2', 3);
  t.true(a.ticks - brokenAt < 50, 'the node has kept the new address');
  await closeAll(a, moved);
});

test("an address set by the operator takes precedence over the peer's own", async (t) => {
  const a = await TestNode.open({ node: 1 });
  const [port = 0] = await freePorts(1);
  const b = await TestNode.open({ node: 2, port, address: `127.0.0.1:${port}` });
  const wire = await TestWire.before(b);
  a.know([b, wire.address, b.address]);
  b.know(a);
  await a.heard('connected 2');
  // Even if nothing answers there for a moment.
  wire.target = undefined;
  wire.cut();
  await a.until(() => a.events.some((event) => event.startsWith('unreached 2')));
  t.is(a.unreachedAt, wire.address);
  wire.target = b;
  await a.heard('connected 2', 2);
  // The link ends with the wire, so it has used that address.
  wire.close();
  await a.heard('broken 2', 2);
  await closeAll(a, b);
});

test("if nothing answers at the operator's address, the peer's own address is used", async (t) => {
  const a = await TestNode.open({ node: 1 });
  const [port = 0] = await freePorts(1);
  const b = await TestNode.open({ node: 2, port, address: `127.0.0.1:${port}` });
  const wire = await TestWire.before(b);
  a.know([b, wire.address]);
  b.know(a);
  await a.heard('connected 2');
  wire.target = undefined;
  wire.cut();
  await a.heard('connected 2', 2);
  t.true(wire.accepted > 12, "the operator's address was tried several times");
  wire.close();
  await closeAll(a, b);
});

test("if another node answers at a peer's address, the peer is searched at its other addresses", async (t) => {
  const a = await TestNode.open({ node: 1 });
  const [port = 0] = await freePorts(1);
  const b = await TestNode.open({ node: 2, port, address: `127.0.0.1:${port}` });
  const other = await TestNode.open({ node: 3 });
  const wire = await TestWire.before(b);
  a.know([b, wire.address], other);
  b.know(a);
  other.know(a);
  await a.heard('connected 2');
  wire.target = other;
  wire.cut();
  await a.heard('connected 2', 2);
  t.true(other.count('rejecting 1 WRONG_NODE') > 0);
  wire.close();
  await closeAll(a, b, other);
});

test('a peer that was never reached is searched at all its known addresses', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({ node: 2 });
  const nowhere = await TestWire.before(undefined);
  const alsoNowhere = await TestWire.before(undefined);
  // Two addresses in an old command line, and the peer's own.
  a.know([b, nowhere.address, alsoNowhere.address, b.address]);
  b.know(a);
  await a.heard('connected 2');
  // More than one round if the machine was too busy for the first attempt at the right address.
  const rounds = alsoNowhere.accepted;
  t.true(nowhere.accepted >= 12 * rounds, 'additional addresses are tried once in each round');
  for (const wire of [nowhere, alsoNowhere]) wire.close();
  await closeAll(a, b);
});

test('a restarted peer is linked once its earlier process is silent, even without a goodbye', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const earlier = await TestNode.open({ node: 2 });
  const [wireToA, wireToEarlier] = [await TestWire.before(a), await TestWire.before(earlier)];
  a.know([earlier, wireToEarlier.address]);
  earlier.know([a, wireToA.address]);
  await a.heard('connected 2');
  wireToA.pause();
  wireToEarlier.pause();
  const later = await TestNode.open({ node: 2, life: 2 });
  const { ticks } = a;
  a.know(later);
  t.true(a.links.isConnected(two), 'a new address alone changes nothing');
  later.know(a);
  await Promise.all([a.heard('connected 2', 2), later.heard('connected 1')]);
  const links = a.events.filter((event) => !event.startsWith('rejecting'));
  t.deepEqual(links, ['connected 2', 'broken 2', 'connected 2']);
  t.true(a.count('rejecting 2 TWICE') > 0, 'the node was rejected as a duplicate at first');
  t.true(a.ticks - ticks < 25, 'node 1 connects, so node 2 need not retry');
  wireToA.close();
  wireToEarlier.close();
  await closeAll(a, earlier, later);
});

test("a connection to a peer's earlier process does not count for a link to the new one", async (t) => {
  const a = await TestNode.open({ node: 1 });
  const earlier = await TestNode.open({ node: 2 });
  const nowhere = await TestWire.before(undefined);
  const wire = await TestWire.before(earlier);
  earlier.know([a, nowhere.address]);
  a.know([earlier, wire.address]);
  await a.until(() => a.ticks >= 3 && wire.connections === 1);
  wire.target = await TestNode.open({ node: 2, life: 2 });
  const later = wire.target;
  later.know(a);
  await Promise.all([a.heard('connected 2'), later.heard('connected 1')]);
  a.links.send(two, Lane.raft, numbered(1));
  a.links.flush();
  await later.heard('frame 1');
  t.deepEqual(earlier.events, []);
  wire.close();
  nowhere.close();
  await closeAll(a, earlier, later);
});

test("a connection from a peer's earlier process does not count for a link to the new one", async (t) => {
  const a = await TestNode.open({ node: 1 });
  const earlier = await TestNode.open({ node: 2 });
  const nowhere = await TestWire.before(undefined);
  const wire = await TestWire.before(undefined);
  a.know([earlier, wire.address]);
  earlier.know(a);
  await a.until(() => a.ticks >= 3);
  const later = await TestNode.open({ node: 2, life: 2 });
  wire.target = later;
  later.know([a, nowhere.address]);
  const { accepted } = wire;
  await a.until(() => wire.accepted >= accepted + 3);
  t.is(a.count('connected 2'), 0);
  wire.close();
  nowhere.close();
  await closeAll(a, earlier, later);
});

for (const direction of ['both directions', 'one direction'] as const) {
  test(`a peer that is silent in ${direction} is reported as broken to both sides`, async (t) => {
    const a = await TestNode.open({ node: 1 });
    const b = await TestNode.open({ node: 2 });
    const [toA, toB] = [await TestWire.before(a), await TestWire.before(b)];
    a.know([b, toB.address]);
    b.know([a, toA.address]);
    await Promise.all([a.heard('connected 2'), b.heard('connected 1')]);
    const { ticks } = a;
    toB.pause();
    if (direction === 'both directions') toA.pause();
    await Promise.all([a.heard('broken 2'), b.heard('broken 1')]);
    const took = a.ticks - ticks;
    t.true(took >= 4 && took < 13, `${took} ticks`);
    toA.resume();
    toB.resume();
    await Promise.all([a.heard('connected 2', 2), b.heard('connected 1', 2)]);
    toA.close();
    toB.close();
    await closeAll(a, b);
  });
}

test('nodes with different heartbeats use the larger one, and give each other as much time', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({ node: 2, heartbeatMs: 300 });
  const wire = await TestWire.before(b);
  a.know([b, wire.address]);
  b.know(a);
  await Promise.all([a.heard('connected 2'), b.heard('connected 1')]);
  t.deepEqual([a.links.heartbeatMs, b.links.heartbeatMs], [300, 300]);
  const beganAt = performance.now();
  wire.pause();
  await Promise.all([a.heard('broken 2'), b.heard('broken 1')]);
  const tookMs = performance.now() - beganAt;
  t.true(tookMs > 2_500, `${tookMs} ms`);
  wire.close();
  await closeAll(a, b);
});

test('a peer with a longer heartbeat gets fewer keepalives', async (t) => {
  const idleBytes = async (heartbeatMs: number): Promise<number> => {
    const a = await TestNode.open({ node: 1 });
    const b = await TestNode.open({ node: 2, heartbeatMs });
    const wire = await TestWire.before(b);
    a.know([b, wire.address]);
    b.know(a);
    await a.heard('connected 2');
    const connected = a.ticks;
    await a.until(() => a.ticks >= connected + 2);
    wire.bytes = 0;
    await a.until(() => a.ticks >= connected + 12);
    const { bytes } = wire;
    t.deepEqual(b.events, ['connected 1']);
    wire.close();
    await closeAll(a, b);
    return bytes;
  };
  const [usual, rare] = await Promise.all([idleBytes(100), idleBytes(500)]);
  t.true(rare > 0 && 2 * rare < usual, `${rare} and ${usual} bytes`);
});

test('an idle link stays connected', async (t) => {
  const [a, b] = await pair();
  await a.until(() => a.ticks >= 8);
  t.deepEqual(a.events, ['connected 2']);
  t.deepEqual(b.events, ['connected 1']);
  await closeAll(a, b);
});

test('a message that takes longer than the silence timeout does not break the link', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({ node: 2 });
  const wire = await TestWire.before(b);
  a.know([b, wire.address]);
  b.know(a);
  await Promise.all([a.heard('connected 2'), b.heard('connected 1')]);
  wire.bytesPerMs = 1_000;
  const { ticks } = b;
  // More frames follow in each turn, as from a busy leader.
  a.links.send(two, Lane.raft, numbered(1, 2_000_000));
  while (b.frames.length === 0) {
    a.links.send(two, Lane.raft, numbered(2));
    a.links.flush();
    const tick = a.ticks;
    await a.until(() => a.ticks > tick);
  }
  t.true(b.ticks - ticks > 6, `${b.ticks - ticks} ticks`);
  t.is(b.count('broken 1'), 0);
  wire.close();
  await closeAll(a, b);
});

test('an invalid frame breaks its link, and the frames after it are not delivered', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({
    node: 2,
    onFrame: (_lane, bytes) => {
      if (numberOf(bytes) === 2) b.links.break(one, 'what it says means nothing');
    },
  });
  a.know(b);
  b.know(a);
  await Promise.all([a.heard('connected 2'), b.heard('connected 1')]);
  for (const number of [1, 2, 3]) a.links.send(two, Lane.coordination, numbered(number));
  a.links.flush();
  await Promise.all([a.heard('connected 2', 2), b.heard('connected 1', 2)]);
  t.deepEqual(framesIn(b, Lane.coordination), [1, 2]);
  t.deepEqual(b.events.slice(0, 4), ['connected 1', 'frame 1', 'frame 1', 'broken 1']);
  await closeAll(a, b);
});

test('no frame is delivered before its link is reported, whichever side connects first', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({ node: 2 });
  // Delay the answers to the second node's connection, so that the first node is connected earlier.
  const wire = await TestWire.before(a);
  b.know([a, wire.address]);
  a.know(b);
  const sent = a.heard('connected 2').then(() => {
    wire.pause();
    a.links.send(two, Lane.raft, numbered(7));
    a.links.flush();
  });
  await sent;
  await new Promise<void>((resolve) => setImmediate(resolve));
  wire.resume();
  await b.until(() => b.frames.length === 1);
  t.deepEqual(b.events, ['connected 1', 'frame 1']);
  wire.close();
  await closeAll(a, b);
});

test('a peer that returns is reached at once, however long the pause between attempts is', async (t) => {
  const [a, b] = await pair();
  const { port } = b.links;
  await b.links.close();
  await a.heard('broken 2');
  // Wait until the pauses have their maximum length.
  await a.until(() => a.delaysMs.some((ms) => ms > 500 && ms <= 1_000));
  const again = await TestNode.open({ node: 2, life: 2, port });
  const { ticks } = a;
  again.know(a);
  await a.heard('connected 2', 2);
  t.true(a.ticks - ticks < 3, `${a.ticks - ticks} ticks`);
  // The other delays are the time limits of a connection attempt and of a hello.
  t.true(a.delaysMs.every((ms) => ms === 2_000 || ms === 15_000 || ms <= 1_000));
  await closeAll(a, again);
});

test('a busy peer can finish the handshake, and does not have to begin again', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({ node: 2 });
  const wire = await TestWire.before(b);
  wire.pause();
  a.know([b, wire.address]);
  b.know(a);
  const { ticks } = a;
  await a.until(() => a.ticks - ticks >= 20);
  wire.resume();
  await a.heard('connected 2');
  t.is(wire.accepted, 1);
  wire.close();
  await closeAll(a, b);
});

test('a frame to an unknown node is rejected', async (t) => {
  const a = await TestNode.open({ node: 1 });
  t.false(a.links.send(two, Lane.raft, numbered(1)));
  t.is(await a.links.sendSnapshot(two, numbered(1), noChunks()), 'lost');
  await closeAll(a);
});

async function* noChunks(): AsyncGenerator<Uint8Array> {
  // No chunks.
}
