import { type Client, t as formal } from '@tuplet/client';
import test from 'ava';
import { present } from '../../src/base/assert.ts';
import { connect } from '../patient-client.ts';
import { ServerProcess } from '../process/server-process.ts';
import { freePorts } from './free-ports.ts';
import { Heard } from './heard.ts';
import { ready } from './ready.ts';
import { ServerCluster, type ServerClusterOptions } from './server-cluster.ts';
import { TupleWriter } from './writing.ts';

/** Runs a test with three nodes and a client for each. */
async function withThree(
  run: (cluster: ServerCluster, clients: readonly Client[]) => Promise<void>,
  options: ServerClusterOptions = {},
): Promise<void> {
  const cluster = await ServerCluster.start(3, options);
  const clients: Client[] = [];
  try {
    for (const node of cluster.nodes) clients.push(await connect(cluster.url([node])));
    await run(cluster, clients);
  } finally {
    await Promise.all(clients.map((client) => client.close()));
    await cluster.dispose();
  }
}

test.serial(
  'any node can create and drop spaces, and knows the ones that it created at once',
  async (t) => {
    await withThree(async (_cluster, clients) => {
      for (const [at, client] of clients.entries()) {
        const name = `made-at-${at}`;
        await client.admin.createSpace(name, { spread: true });
        const own = client.space(name);
        for (let each = 0; each < 20; each += 1) await own.write([`tag-${each}`, each]);
        const { id } = await client.admin.describeSpace(name);
        for (const other of clients) {
          // This node may not know the space yet, and then looks it up in the cluster's map.
          t.is((await other.admin.describeSpace(name)).id, id);
          const space = other.space(name);
          for (let each = 0; each < 6; each += 1) await space.take([formal.string, formal.int]);
        }
        t.is(await own.count([formal.string, formal.int]), 2);
        await t.throwsAsync(client.admin.createSpace(name), { message: /already exists/ });
      }
      for (const at of clients.keys()) {
        const name = `made-at-${at}`;
        const other = present(clients[(at + 1) % 3], 'there are three');
        await other.admin.dropSpace(name);
        await t.throwsAsync(other.admin.describeSpace(name), { message: /no space/ });
        for (const each of clients) await isGone(each, name);
      }
      for (const { admin } of clients) {
        t.deepEqual(
          (await admin.listSpaces()).map(({ name }) => name),
          ['default'],
        );
      }
    });
  },
);

async function isGone({ admin }: Client, name: string): Promise<void> {
  while ((await admin.listSpaces()).some((space) => space.name === name)) {
    // Each request takes a round trip.
  }
}

test.serial('a client skips an unreachable server', async (t) => {
  const server = await ServerProcess.start();
  const [nobody] = await freePorts(1);
  try {
    const client = await connect(`tuplet://127.0.0.1:${nobody},${server.address}`);
    await client.space('default').write(['here', 1]);
    t.is(await client.space('default').count(['here', formal.int]), 1);
    await client.close();
    await t.throwsAsync(
      connect(`tuplet://127.0.0.1:${nobody},localhost:${nobody}`, { connectTimeoutMs: 1_500 }),
      { message: /no connection within 1500 ms/ },
    );
  } finally {
    await server.dispose();
  }
});

/**
 * Whether the writes continued at once when a node stopped. An election alone would take more than a
 * second. If a stream only ended when the node gives up its calls, that would take two.
 */
function isQuick(slowestMs: number): boolean {
  return slowestMs < 900;
}

/** Two quick stops are enough. On a busy machine, a transfer may fail and need an election. */
function isUndecided(slowest: readonly number[]): boolean {
  const quick = slowest.filter(isQuick).length;
  return quick < 2 && slowest.length - quick < 4;
}

test.serial(
  'a stopping node transfers its leaderships first, so calls are barely delayed',
  async (t) => {
    const logs = [new Heard(), new Heard(), new Heard()] as const;
    const options: ServerClusterOptions = {
      arguments: ['--listen-http', '127.0.0.1:0'],
      log: (node, text) => logs[node - 1]?.add(text),
    };
    await withThree(async (cluster, clients) => {
      const [first] = clients.map((client) => client.space('default'));
      if (first === undefined) return t.fail();
      for (let each = 0; each < 40; each += 1) await first.write([`tag-${each}`, each]);
      const slowest: number[] = [];
      for (let round = 0; isUndecided(slowest); round += 1) {
        const at = round % 2 === 0 ? 1 : 2;
        const node = cluster.nodes[at];
        const writer = new TupleWriter(first);
        t.is(await node?.stop(), 0);
        // Write each tag once more, so that all partitions are used.
        await writer.written.more(41);
        slowest.push(await writer.end());
        await node?.restart();
        // Until its replicas have caught up, the next node cannot transfer leaderships to it.
        await ready(logs[at]);
      }
      t.log(`slowest writes ${slowest.join(', ')} ms`);
      t.true(slowest.filter(isQuick).length >= 2, slowest.join());
    }, options);
  },
);

test.serial(
  "when a client's node stops, the client continues with another one at once",
  async (t) => {
    const cluster = await ServerCluster.start(3);
    try {
      const slowest: number[] = [];
      for (let at = 0; isUndecided(slowest); at += 1) {
        const node = present(cluster.nodes[at % 3], 'there are three');
        const client = await connect(cluster.url([node]));
        const writer = new TupleWriter(client.space('default'));
        await writer.written.more(41);
        writer.slowestMs = 0;
        const waiting: Promise<unknown>[] = [client.space('default').take(['kept', at])];
        waiting.push(client.space('default').take([formal.string, -1 - at]));
        t.is(await node.stop(), 0);
        await writer.written.more(41);
        slowest.push(await writer.end());
        // Calls that waited there now wait at another node.
        for (const tuple of [['kept', at] as const, ['any', -1 - at] as const])
          await client.space('default').write(tuple);
        await Promise.all(waiting);
        await client.close();
        await node.restart();
      }
      t.log(`slowest writes ${slowest.join(', ')} ms`);
      t.true(slowest.filter(isQuick).length >= 2, slowest.join());
    } finally {
      await cluster.dispose();
    }
  },
);

test.serial(
  'data of another node or other initial members, or of a cluster that is not configured, is rejected',
  async (t) => {
    const cluster = await ServerCluster.start(3);
    try {
      const [first, second] = cluster.nodes;
      const folder = present(first, 'there are three').folder;
      await first?.stop();
      // The first start below uses its port.
      await second?.stop();
      const start = (args: readonly string[]): Promise<ServerProcess> =>
        ServerProcess.start({ folder, arguments: args });
      const own = present(cluster.arguments[0], 'there are three');
      const initialMembers = present(own[3], 'the initial members are named');
      const other = ['--node', '2', '--initial-members', initialMembers, '--insecure'];
      await t.throwsAsync(start(other), { message: /data belongs to node 1.*--node/s });
      const two = initialMembers.split(',').slice(0, 2).join(',');
      await t.throwsAsync(start(['--node', '1', '--initial-members', two, '--insecure']), {
        message: /cluster are the nodes 1, 2, 3.*--initial-members/s,
      });
      await t.throwsAsync(start([]), {
        message: /cluster of the nodes 1, 2, 3.*--initial-members/s,
      });
      await t.throwsAsync(start(['--node', '1']), { message: /--node needs --initial-members/ });
      await t.throwsAsync(start(own.slice(0, 4)), { message: /--insecure/ });
    } finally {
      await cluster.dispose();
    }
  },
);
