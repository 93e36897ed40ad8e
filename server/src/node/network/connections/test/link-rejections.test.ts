import { status } from '@grpc/grpc-js';
import test, { type ExecutionContext } from 'ava';
import { endOf } from '../../../../../test/transport/end-of.ts';
import { nodeId, pair, TestNode, TestWire } from '../../../../../test/transport/links.ts';
import { dataFormat } from '../../../../base/format-error.ts';
import { levels } from '../../../../schema/levels.ts';
import { hostClock } from '../../../system/clock.ts';
import { askToJoin } from '../join-request.ts';
import { Lane } from '../lane.ts';
import { encodeHello, writeFrames } from '../peer-codec.ts';
import { linkTickMs } from '../peer-link.ts';
import { rejectionTrailer } from '../peer-service.ts';

const two = nodeId(2);

async function closeAll(...nodes: readonly TestNode[]): Promise<void> {
  await Promise.all(nodes.map(({ links }) => links.close()));
}

/**
 * Checks that the node was rejected once, is not connected, and waits long before it tries again.
 */
async function staysRejected(t: ExecutionContext, node: TestNode): Promise<void> {
  const { ticks } = node;
  await node.until(() => node.ticks >= ticks + 3);
  t.is(node.rejections.length, 1);
  t.false(node.links.isConnected(two));
  const dials = node.delaysMs.filter((ms) => ms !== linkTickMs && ms !== 2_000);
  t.true(dials.length > 0);
  t.true(
    dials.every((ms) => ms >= 5_000),
    `${dials}`,
  );
}

test('nodes of different clusters reject each other, and retry with long pauses', async (t) => {
  const a = await TestNode.open({ node: 1, cluster: 'c1' });
  const b = await TestNode.open({ node: 2, cluster: 'c2' });
  a.know(b);
  b.know(a);
  await Promise.all([a.heard('rejected 2 CLUSTER'), b.heard('rejected 1 CLUSTER')]);
  await Promise.all([a.heard('rejecting 2 CLUSTER'), b.heard('rejecting 1 CLUSTER')]);
  await staysRejected(t, a);
  t.regex(a.rejectionText, /the nodes belong to different clusters, c1 and c2/);
  await closeAll(a, b);
});

test('a rejection is reported once, and its connection is closed', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const stranger = await TestNode.open({ node: 2, cluster: 'c2' });
  const wires = [await TestWire.before(stranger), await TestWire.before(stranger)];
  for (const [at, wire] of wires.entries()) {
    a.know([stranger, wire.address]);
    await stranger.until(() => stranger.count('rejecting 1 CLUSTER') > at * 3);
    const { ticks } = a;
    await a.until(() => a.ticks > ticks && wire.connections === 0);
    t.is(wire.endedBy, 'dialler', 'the caller closes the connection first');
  }
  t.deepEqual(a.events, ['rejected 2 CLUSTER']);
  for (const wire of wires) wire.close();
  await closeAll(a, stranger);
});

test('a node without a cluster connects to any node, and can join its cluster', async (t) => {
  const [a, b] = await pair({ cluster: 'c1' }, { cluster: '' });
  b.links.joinCluster('c1');
  const [c, d] = await pair({ cluster: '' }, { cluster: '' });
  t.deepEqual(a.events, ['connected 2']);
  t.deepEqual(d.events, ['connected 1']);
  await closeAll(a, b, c, d);
});

test('a node that is not the expected one is rejected', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const three = await TestNode.open({ node: 3 });
  const b = await TestNode.open({ node: 2 });
  three.know(a);
  a.know([b, three.address]);
  await a.heard('rejected 2 WRONG_NODE');
  const { ticks } = a;
  await a.until(() => a.ticks >= ticks + 10);
  t.is(a.rejections.length, 1, 'it tries again, but reports this once');
  t.false(a.links.isConnected(two));
  t.is(a.rejectionText, 'this is node 3, not node 2');
  await closeAll(a, b, three);
});

test("another node at a peer's first address is reported, but not while the peer is searched elsewhere", async (t) => {
  const a = await TestNode.open({ node: 1 });
  const three = await TestNode.open({ node: 3 });
  const b = await TestNode.open({ node: 2 });
  const [first, second] = [await TestWire.before(undefined), await TestWire.before(three)];
  three.know(a);
  a.know([b, first.address, second.address]);
  await three.heard('rejecting 1 WRONG_NODE');
  const { accepted } = first;
  await a.until(() => first.accepted > accepted);
  t.is(a.count('rejected 2 WRONG_NODE'), 0);
  first.target = three;
  await a.heard('rejected 2 WRONG_NODE');
  for (const wire of [first, second]) wire.close();
  await closeAll(a, b, three);
});

test('a node with the same number as this one is rejected', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const twin = await TestNode.open({ node: 1, life: 2 });
  const b = await TestNode.open({ node: 2 });
  a.know(b);
  // Its map has node 1's address for another node.
  twin.know([b, a.address]);
  await twin.heard('rejected 2 WRONG_NODE');
  const hello = {
    cluster: 'c1',
    from: nodeId(1),
    to: nodeId(1),
    life: 2,
    lane: Lane.raft,
    address: '',
    logFrame: 0,
    heartbeatMs: 100,
    level: 0,
    ...levels,
    format: dataFormat,
  } as const;
  const { code, details, metadata } = await endOf(a.address, encodeHello(hello));
  t.is(code, status.FAILED_PRECONDITION);
  t.deepEqual(metadata.get(rejectionTrailer), ['OWN_NODE']);
  t.is(details, 'the caller claims to be node 1, but this node has that number');
  await closeAll(a, twin, b);
});

test('a second process with the identity of a connected node is rejected until that one is gone', async (t) => {
  const [a, b] = await pair();
  const copy = await TestNode.open({ node: 2, life: 99 });
  copy.know(a);
  await copy.heard('rejected 1 TWICE');
  t.true(a.links.isConnected(two), 'the existing link is not affected');
  t.is(a.count('broken 2'), 0);
  await b.links.close();
  a.know(copy);
  await a.until(() => a.links.isConnected(two));
  await closeAll(a, copy);
});

test('a second process learns that it is a duplicate, unless it was ever connected as that node', async (t) => {
  const [a, b] = await pair();
  const copy = await TestNode.open({ node: 2, life: 99 });
  const later = await TestNode.open({ node: 2, life: 100 });
  // Node 3 was never connected to the first one.
  const c = await TestNode.open({ node: 3 });
  c.know(later);
  later.know(c);
  await later.heard('connected 3');
  const beganAt = performance.now();
  copy.know(a);
  later.know(a, c);
  await copy.heard('expelled TWICE');
  t.true(
    performance.now() - beganAt >= 15_000,
    'the node waits, because the other process may have died recently',
  );
  await later.until(() => later.delaysMs.filter((ms) => ms >= 5_000).length >= 4);
  t.is(later.count('expelled TWICE'), 0);
  t.is(a.count('broken 2'), 0);
  await closeAll(a, b, c, copy, later);
});

test('an unknown node is rejected, and connected as soon as it is known', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({ node: 2 });
  a.know(b);
  await a.heard('rejected 2 UNKNOWN_NODE');
  await staysRejected(t, a);
  const { ticks } = a;
  b.know(a);
  await Promise.all([a.heard('connected 2'), b.heard('connected 1')]);
  t.true(a.ticks - ticks < 6, `${a.ticks - ticks} ticks`);
  await closeAll(a, b);
});

test('a node that does not support the level of the cluster is rejected, and learns why', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const b = await TestNode.open({ node: 2 });
  // Node 2 does not know yet that the level has changed.
  a.links.setLevel(99);
  b.know(a);
  a.know(b);
  await b.heard('rejected 1 LEVEL');
  t.is(a.count('connected 2'), 0);
  a.links.setLevel(levels.levelMax);
  await Promise.all([a.heard('connected 2'), b.heard('connected 1')]);
  await closeAll(a, b);
});

test('a node with another data format is rejected, and learns why', async (t) => {
  const a = await TestNode.open({ node: 1 });
  const version = { ...levels, format: 99 };
  const told = new RegExp(`has data format 99, expected format ${dataFormat}`);
  const caller = { cluster: 'c1', from: two, to: nodeId(1), life: 2, address: '', ...version };
  const hello = { ...caller, lane: Lane.raft, logFrame: 0, heartbeatMs: 100, level: 0 };
  t.regex((await endOf(a.address, encodeHello(hello))).details, told);
  const request = { key: '', name: '', zone: '', peerAddress: '', initialMember: 0, ...version };
  const seed = { address: a.address, credentials: { kind: 'insecure' } as const, clock: hostClock };
  const outcome = await askToJoin(seed, request);
  t.regex(outcome.kind === 'rejected' ? outcome.message : '', told);
  await closeAll(a);
});

test('an invalid hello is rejected', async (t) => {
  const a = await TestNode.open({ node: 1 });
  for (const first of [writeFrames([]), writeFrames([Uint8Array.of(1)]), Buffer.of(0xff)]) {
    const { metadata } = await endOf(a.address, first);
    t.deepEqual(metadata.get(rejectionTrailer), ['MALFORMED']);
  }
  await closeAll(a);
});

test('a link ends when its peer is no longer known', async (t) => {
  const [a, b] = await pair();
  a.know();
  await b.heard('broken 1');
  t.false(a.links.isConnected(two));
  t.deepEqual(a.events, ['connected 2'], 'the node that ends the link gets no event');
  await b.heard('rejected 1 UNKNOWN_NODE');
  await closeAll(a, b);
});
