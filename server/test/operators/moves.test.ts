import { type Client, t as formal } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { present } from '../../src/base/assert.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { TupleWriter } from '../cluster/writing.ts';
import { connect } from '../patient-client.ts';
import type { ServerProcess } from '../process/server-process.ts';

/** The number of partitions with a replica on each node. */
async function loads(clients: readonly Client[]): Promise<number[]> {
  const nodes = await Promise.all(clients.map(({ admin }) => admin.describeNode()));
  return nodes.map(({ partitions }) => partitions.length);
}

/** Resolves when every node has this number of replicas. */
async function spread(
  t: ExecutionContext,
  clients: readonly Client[],
  wanted: readonly number[],
): Promise<void> {
  const untilMs = performance.now() + 200_000;
  let found: number[] = [];
  while (performance.now() < untilMs) {
    found = await loads(clients);
    if (found.every((count, at) => count === wanted[at])) return;
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  t.deepEqual(found, wanted);
}

function clientsOf(nodes: readonly ServerProcess[]): Promise<Client[]> {
  return Promise.all(nodes.map(({ address }) => connect(`tuplet://${address}`)));
}

const some = [formal.string, formal.int] as const;

test.serial('a node that joins during writes gets its share of the tuples', async (t) => {
  const cluster = await ServerCluster.start(3, { bootstrapArguments: ['--partitions', '4'] });
  const clients: Client[] = [];
  try {
    const client = await connect(cluster.url());
    clients.push(client);
    const writer = new TupleWriter(client.space('default'));
    await writer.written.more(200);
    await cluster.join();
    const each = await clientsOf(cluster.nodes);
    clients.push(...each);
    while (((await loads(each))[3] ?? 0) < 2) await writer.written.more(20);
    await writer.written.more(200);
    t.log(`slowest write ${await writer.end()} ms`);
    // Only now: on a slow machine, one partition is so busy that an even load needs uneven counts.
    await spread(t, each, [3, 3, 3, 3]);
    for (const one of each) t.is(await one.space('default').count(some), writer.written.count);
    // Its log contains its identity, so it returns without additional options.
    const fourth = present(cluster.nodes[3], 'the fourth node has joined');
    await fourth.kill();
    await fourth.restart();
    const [again] = await clientsOf([fourth]);
    if (again === undefined) return t.fail();
    clients.push(again);
    t.is(await again.space('default').count(some), writer.written.count);
    t.is((await loads([again]))[0], 3);
  } finally {
    await Promise.all(clients.map((one) => one.close()));
    await cluster.dispose();
  }
});

test.serial('a node that is lost with its disk is replaced by a new one', async (t) => {
  const cluster = await ServerCluster.start(3, {
    arguments: ['--replace-after', '1s', '--partitions', '4'],
  });
  const clients: Client[] = [];
  try {
    const client = await connect(cluster.url());
    clients.push(client);
    const writer = new TupleWriter(client.space('default'));
    await writer.written.more(200);
    const [first, second, third] = cluster.nodes;
    if (first === undefined || second === undefined || third === undefined) return t.fail();
    await second.dispose();
    const fourth = await cluster.join();
    const left = await clientsOf([first, third, fourth]);
    clients.push(...left);
    await spread(t, left, [4, 4, 4]);
    await writer.written.more(100);
    // Two of three nodes are enough again, because the new one has replaced the lost one.
    await first.kill();
    await writer.written.more(100);
    await writer.end();
    const [, , fresh] = left;
    t.is(await fresh?.space('default').count(some), writer.written.count);
  } finally {
    await Promise.all(clients.map((one) => one.close()));
    cluster.nodes.splice(1, 1);
    await cluster.dispose();
  }
});
