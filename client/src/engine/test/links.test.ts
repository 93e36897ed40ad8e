import test from 'ava';
import { reply, status } from '../../../test/exchange-codec.ts';
import { addressOf, type FakeCluster, makeCluster } from '../../../test/fake-cluster.ts';
import type { FakeConnection } from '../../../test/fake-server.ts';
import { asking, type TestOperation, testSpace, writing } from '../../../test/operations.ts';
import { makeWorld, type World } from '../../../test/world.ts';

const idOf = (partition: number, counter: number): number => 2 ** 44 + counter * 256 + partition;

interface ClusterWorld extends World {
  readonly cluster: FakeCluster;
  /** The connection to any server. */
  readonly first: FakeConnection;
}

/**
 * Three nodes, each of which leads the partition with its number, and an engine that knows them.
 */
function makeClusterWorld(): ClusterWorld {
  const world = makeWorld();
  const cluster = makeCluster(world.server);
  for (const node of [1, 2, 3]) cluster.leaders.set(node, { node, epoch: 1 });
  world.run(writing(['warm', 0]));
  for (const node of [2, 3]) world.run(to(node, writing(['warm', node])));
  const [first] = world.server.connections;
  if (first === undefined) throw new Error('there is a connection');
  return { ...world, cluster, first };
}

function to(partition: number, operation: TestOperation): TestOperation {
  operation.partition = partition;
  return operation;
}

const names = (connection: FakeConnection): string[] => connection.calls.map(({ name }) => name);
const count = (connection: FakeConnection, name: string): number =>
  names(connection).filter((each) => each === name).length;

/** Returns the addresses that a write to a partition was sent to. */
function wayOf(world: World, partition: number): (string | undefined)[] {
  const before = new Map(world.server.connections.map((each) => [each, each.calls.length]));
  const write = world.run(to(partition, writing(['way', partition])));
  if (write.told.kind !== 'written') throw new Error(`it is ${write.told.kind}`);
  return world.server.connections
    .filter((each) => each.calls.slice(before.get(each) ?? 0).some(({ name }) => name === 'write'))
    .map(({ address }) => address);
}

test('a call goes to the node that leads its partition, over one stream per node', (t) => {
  const world = makeClusterWorld();
  for (const round of [1, 2]) {
    t.deepEqual(wayOf(world, 1), [undefined], `round ${round}: the first stream is to node 1`);
    t.deepEqual(wayOf(world, 2), [addressOf(2)]);
    t.deepEqual(wayOf(world, 3), [addressOf(3)]);
    t.deepEqual(wayOf(world, 4), [undefined], 'its leader is unknown');
  }
  t.is(world.server.connections.length, 3);
});

test('a stream is used once its server has identified itself; until then, other streams are', (t) => {
  const world = makeWorld();
  const cluster = makeCluster(world.server);
  cluster.leaders.set(2, { node: 2, epoch: 1 });
  world.run(writing(['warm', 0]));
  const { topology } = world.server;
  world.server.topology = (connection) =>
    connection.address === undefined ? topology(connection) : undefined;
  t.deepEqual(wayOf(world, 2), [undefined]);
  t.deepEqual(names(cluster.to(2)), [], 'node 2 has not answered its topology request');
  world.server.topology = topology;
  cluster.tell(2);
  world.clock.settle();
  t.deepEqual(wayOf(world, 2), [addressOf(2)]);
});

test('calls follow a leader change that any node reports; older reports are ignored', (t) => {
  const world = makeClusterWorld();
  world.cluster.leaders.set(2, { node: 3, epoch: 5 });
  world.cluster.tell(1);
  world.clock.settle();
  t.deepEqual(wayOf(world, 2), [addressOf(3)]);
  world.cluster.leaders.set(2, { node: 2, epoch: 4 });
  world.cluster.tell(2);
  world.clock.settle();
  t.deepEqual(wayOf(world, 2), [addressOf(3)]);
  world.cluster.leaders.delete(2);
  world.cluster.tell();
  world.clock.settle();
  t.deepEqual(
    wayOf(world, 2),
    [addressOf(3)],
    'the view of a node without leaders changes nothing',
  );
});

test('K1: if a node dies, its open calls are sent again over another stream', (t) => {
  const world = makeClusterWorld();
  const dying = world.cluster.to(2);
  world.server.instead = (call, connection) =>
    connection === dying && call.name === 'write' ? true : undefined;
  const before = world.server.named('write').length;
  const write = world.run(to(2, writing(['a', 1])));
  t.is(write.told.kind, 'waiting');
  world.server.rejects = ({ address }) => address === addressOf(2);
  dying.break();
  world.clock.settle();
  t.is(write.told.kind, 'written');
  t.is(world.server.named('write').length - before, 2);
  t.deepEqual(wayOf(world, 2), [undefined]);
  t.is(world.server.named('open_session').length, 1, 'the session continues');
  world.server.rejects = false;
  world.clock.advance(10_000);
  wayOf(world, 2);
  t.deepEqual(wayOf(world, 2), [addressOf(2)], 'the client uses node 2 again');
});

test('an unreachable address causes connection attempts and no other cost', (t) => {
  const world = makeWorld();
  const cluster = makeCluster(world.server);
  cluster.leaders.set(2, { node: 2, epoch: 1 });
  world.server.rejects = ({ address }) => address !== undefined;
  for (let each = 0; each < 100; each += 1) {
    t.is(world.run(to(2, writing(['a', each]))).told.kind, 'written');
    world.clock.advance(100);
  }
  const dials = world.server.connections.length - 1;
  t.true(dials > 3 && dials < 30, `${dials} in ten seconds`);
  t.is(world.server.named('open_session').length, 1);
  t.is(
    world.server.named('keep_session').length,
    2,
    'failed connection attempts cause no keep-alive',
  );
});

test('a server that turns out to be another node, or of another cluster, gets no calls', (t) => {
  for (const lie of ['node', 'cluster'] as const) {
    const world = makeWorld();
    const cluster = makeCluster(world.server);
    cluster.leaders.set(2, { node: 2, epoch: 1 });
    if (lie === 'node') cluster.nodeAt.set(addressOf(2), 3);
    else cluster.clusterOf = (node) => (node === 2 ? 'other' : 'fake');
    for (let each = 0; each < 20; each += 1) {
      t.is(world.run(to(2, writing(['a', each]))).told.kind, 'written');
      world.clock.advance(1_000);
    }
    t.is(world.server.connections.length, 2, 'the client does not connect again');
    t.false(cluster.to(2).isOpen);
    t.deepEqual(names(cluster.to(2)), []);
  }
});

test('a single remaining node serves all calls', (t) => {
  const world = makeClusterWorld();
  world.server.rejects = ({ address }) => address !== addressOf(3);
  world.first.break();
  world.cluster.to(2).break();
  world.clock.settle();
  for (const partition of [0, 1, 2, 3]) {
    t.deepEqual(wayOf(world, partition), [addressOf(3)]);
  }
  world.cluster.to(3).accepts = false;
  wayOf(world, 3);
  const held = world.run(to(1, writing(['a', 1])));
  t.is(held.told.kind, 'waiting');
  world.cluster.to(3).drain();
  world.clock.settle();
  t.is(held.told.kind, 'written');
  const any = world.server.connections.filter(({ address }) => address === undefined);
  t.is(any.length, 1, 'one stream without an address is enough');
  world.server.rejects = false;
  world.cluster.to(3).break();
  world.clock.settle();
  world.clock.advance(2_000);
  t.is(world.run(to(3, writing(['a', 1]))).told.kind, 'written');
  t.is(world.server.named('open_session').length, 1);
});

test('the topology is forgotten with the last stream: the next server may belong to a new cluster', (t) => {
  const world = makeClusterWorld();
  for (const connection of world.server.connections) connection.break();
  world.cluster.clusterOf = () => 'restored';
  world.cluster.leaders.clear();
  world.cluster.leaders.set(2, { node: 3, epoch: 1 });
  world.clock.advance(2_000);
  wayOf(world, 2);
  t.deepEqual(wayOf(world, 2), [addressOf(3)]);
});

test('a silent node that has lost a leadership is soon disconnected', (t) => {
  const world = makeClusterWorld();
  const cut = world.cluster.to(2);
  const { topology } = world.server;
  world.server.topology = (connection) => (connection === cut ? undefined : topology(connection));
  world.server.instead = (_call, connection) => (connection === cut ? true : undefined);
  const write = world.run(to(2, writing(['a', 1])));
  world.run(to(2, asking('take', 'nobody')));
  world.cluster.leaders.set(2, { node: 3, epoch: 2 });
  world.cluster.tell(1);
  world.clock.advance(499);
  t.is(write.told.kind, 'waiting');
  world.clock.advance(1);
  t.false(cut.isOpen);
  t.is(write.told.kind, 'written');
  t.is(world.cluster.to(3).calls.at(-1)?.name, 'take');
  t.is(world.server.named('take').length, 2);
});

test('a client that watches the topology reconnects after each break, even without calls', (t) => {
  const world = makeWorld();
  world.engine.learn();
  world.clock.settle();
  t.is(world.server.connections.length, 1);
  world.server.rejects = true;
  world.server.last.break();
  world.clock.advance(5_000);
  world.server.rejects = false;
  world.clock.advance(2_000);
  t.true(world.server.last.isOpen);
});

test('a slow answer still arrives', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  const busy = new Set<FakeConnection>();
  const { topology } = world.server;
  // Later calls wait for it.
  world.server.topology = (connection) => (busy.has(connection) ? undefined : topology(connection));
  world.server.instead = (call, connection) => {
    if (call.name !== 'read') return undefined;
    world.clock.soon(() => busy.add(connection));
    world.clock.after(3_000, () => {
      if (connection.isOpen)
        connection.deliver(reply(call.callId, 2, status(3, 'REQUEST_INVALID')));
    });
    return true;
  };
  const read = world.run(asking('read', 'a', { waitMs: 0 }));
  world.clock.advance(12_000);
  t.is(read.reason, 'REQUEST_INVALID');
  t.is(world.server.connections.length, 3);
});

test('a server that receives a large message over a slow network is not silent', (t) => {
  const world = makeWorld();
  world.run(writing(['a', 1]));
  const { last } = world.server;
  world.server.topology = () => undefined;
  world.server.instead = () => true;
  const sent = world.server.named('write').length;
  const write = world.run(writing(['large', 1]));
  // HTTP/2 confirms each part that has arrived.
  for (let each = 0; each < 20; each += 1) {
    last.received += 13;
    world.clock.advance(900);
  }
  t.true(last.isOpen);
  t.is(write.told.kind, 'waiting');
  t.is(world.server.named('write').length, sent + 1);
  world.clock.advance(2_000);
  t.false(last.isOpen, 'nothing more arrives');
});

test('a healthy node that has lost a leadership keeps the calls that were sent to it', (t) => {
  const world = makeClusterWorld();
  const old = world.cluster.to(2);
  const take = world.run(to(2, asking('take', 'later')));
  world.cluster.leaders.set(2, { node: 3, epoch: 2 });
  world.cluster.tell(1);
  world.clock.advance(5_000);
  t.true(old.isOpen);
  t.is(world.server.named('take').length, 1);
  world.put('later', 1);
  t.is(take.told.kind, 'found');
});

test('after a pause of its own process, the client probes a server before it disconnects', (t) => {
  const world = makeClusterWorld();
  const { instead } = world.server;
  world.server.instead = () => true;
  const write = world.run(to(2, writing(['a', 1])));
  const { topology } = world.server;
  world.server.topology = () => undefined;
  world.clock.advance(400);
  world.clock.block(2_000);
  world.server.topology = topology;
  world.server.instead = instead;
  world.clock.advance(250);
  t.true(world.cluster.to(2).isOpen);
  t.is(write.told.kind, 'waiting');
});

test('a call is ended over the stream that carries it', (t) => {
  const world = makeClusterWorld();
  const take = world.run(to(2, asking('take', 'nobody')));
  world.cluster.leaders.set(2, { node: 3, epoch: 2 });
  world.cluster.tell();
  world.clock.settle();
  world.engine.cancel(take);
  world.clock.settle();
  t.is(take.reason, 'CANCELLED');
  t.is(count(world.cluster.to(2), 'end_call'), 1);
});

test('K2: a receipt goes to the leader of the partition that handed over the tuple', (t) => {
  const world = makeClusterWorld();
  const ids = [2, 3, 2].map((partition, at) => {
    world.server.nextTuple = idOf(partition, 50 + at);
    return world.put('a', partition);
  });
  for (const _ of ids) world.engine.start(asking('take', 'a'));
  world.clock.advance(10);
  t.deepEqual([...world.server.received].sort(), [...ids].sort());
  t.is(count(world.cluster.to(2), 'acknowledge'), 1);
  t.is(count(world.cluster.to(3), 'acknowledge'), 1);
  t.is(count(world.first, 'acknowledge'), 0);
});

test('K3: a take is returned to the leader of its partition, even if another node cannot reach it', (t) => {
  const world = makeClusterWorld();
  world.server.instead = ({ name }, connection) =>
    connection === world.first && name === 'acknowledge' ? true : undefined;
  const take = world.run(asking('take', 'a', {}, { ...testSpace, partitionOf: () => 2 }));
  t.is(count(world.cluster.to(2), 'take'), 1);
  world.cluster.to(2).break();
  world.clock.advance(3_000);
  const id = world.put('a', 1);
  t.deepEqual(take.told, { kind: 'found', ids: [id] });
});

test("S4: keep-alives go to the home's leader, or over another stream if that one breaks", (t) => {
  const world = makeWorld();
  world.server.nextSession = idOf(3, 7);
  const cluster = makeCluster(world.server);
  cluster.leaders.set(3, { node: 3, epoch: 1 });
  world.run(to(3, writing(['warm', 0])));
  world.clock.advance(7_000);
  const home = cluster.to(3);
  t.is(count(home, 'keep_session'), 2);
  world.server.rejects = ({ address }) => address === addressOf(3);
  home.break();
  world.clock.advance(30_000);
  t.is(world.run(writing(['a', 1])).told.kind, 'written');
  t.is(world.server.named('open_session').length, 1);
});

test('if a stream is full, calls use the others; if all are full, calls wait', (t) => {
  const world = makeClusterWorld();
  world.cluster.to(2).accepts = false;
  t.deepEqual(wayOf(world, 2), [addressOf(2)], 'the stream accepts one more call');
  t.deepEqual(wayOf(world, 2), [undefined]);
  for (const connection of world.server.connections) connection.accepts = false;
  wayOf(world, 1);
  wayOf(world, 3);
  const held = world.run(to(2, writing(['a', 1])));
  t.is(held.told.kind, 'waiting');
  world.cluster.to(3).drain();
  world.clock.settle();
  t.is(held.told.kind, 'written');
});

test('a stream is closed if it is unused or its node has left the cluster', (t) => {
  const world = makeClusterWorld();
  const [second, third] = [world.cluster.to(2), world.cluster.to(3)];
  for (let waitedMs = 0; waitedMs < 60_000; waitedMs += 10_000) {
    wayOf(world, 2);
    world.clock.advance(10_000);
  }
  world.clock.advance(1_000);
  t.true(second.isOpen);
  t.false(third.isOpen);
  const take = world.run(to(2, asking('take', 'last')));
  world.cluster.nodes = [1, 3];
  world.cluster.tell();
  world.clock.advance(10_000);
  t.true(second.isOpen, 'the stream still has an open call');
  world.put('last', 1);
  world.clock.advance(10_000);
  t.is(take.told.kind, 'found');
  t.false(second.isOpen);
});

test('a server is probed after a second if a prompt answer is due, and later if only waiting calls are open', (t) => {
  for (const [operation, ms] of [
    [writing(['a', 1]), 400],
    [asking('read', 'nobody'), 5_000],
  ] as const) {
    const world = makeWorld();
    let asked = 0;
    const { topology } = world.server;
    world.server.topology = (connection) => {
      asked += 1;
      return topology(connection);
    };
    world.run(asking('read', 'nobody', { waitMs: 0 }));
    t.is(asked, 1, 'only for the new connection');
    world.server.instead = (call) => (call.name === 'write' ? true : undefined);
    world.run(operation);
    world.clock.advance(ms - 1);
    t.is(asked, 1);
    world.clock.advance(1);
    t.is(asked, 2);
  }
});

test('a batch is urgent if at most one node owes a prompt answer', (t) => {
  const world = makeClusterWorld();
  const urgentAfter = (partition: number): boolean => {
    world.engine.start(to(partition, writing(['a', partition])));
    world.clock.turn();
    world.clock.turn();
    return world.clock.isUrgent();
  };
  world.run(to(3, asking('take', 'nobody')));
  t.true(urgentAfter(2), 'a waiting take needs no prompt answer');
  world.clock.settle();
  world.server.instead = (call, connection) =>
    connection === world.cluster.to(3) && call.name === 'write' ? true : undefined;
  world.run(to(3, writing(['a', 1])));
  t.false(urgentAfter(2), 'node 3 owes a prompt answer, too');
});
