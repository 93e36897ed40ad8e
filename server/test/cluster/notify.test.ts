import { type Client, t as formal, type Space, type TupleEvent } from '@tuplet/client';
import test from 'ava';
import { present } from '../../src/base/assert.ts';
import { connect } from '../patient-client.ts';
import { ServerCluster } from './server-cluster.ts';
import { patienceMs } from './writing.ts';

/** Reads `count` events, and returns the numbers in their tuples by tag. */
async function follow(
  events: AsyncIterable<TupleEvent<unknown>>,
  count: number,
): Promise<Map<string, number[]>> {
  const seen = new Map<string, number[]>();
  let left = count;
  for await (const { tuple } of events) {
    const [tag, number] = tuple as [string, number];
    seen.set(tag, [...(seen.get(tag) ?? []), Number(number)]);
    left -= 1;
    if (left === 0) break;
  }
  return seen;
}

/** Passes events on, and reports when `count` of them have arrived. */
async function* reporting<Event>(
  events: AsyncIterable<Event>,
  count: number,
  tell: () => void,
): AsyncGenerator<Event> {
  let passed = 0;
  for await (const event of events) {
    passed += 1;
    if (passed === count) tell();
    yield event;
  }
}

async function write(space: Space, from: number, to: number): Promise<void> {
  for (let each = from; each < to; each += 1)
    await space.write([`tag-${each % 20}`, each], { timeoutMs: patienceMs });
}

/**
 * The first events of streams that start between two writes, when the node's replica may still lack
 * the first one.
 */
async function firstEvents(space: Space, rounds: number): Promise<unknown[]> {
  const heard: unknown[] = [];
  for (let round = 0; round < rounds; round += 1) {
    await space.write([`round-${round}`, 'before']);
    const stream = space.notify([`round-${round}`, formal.string]);
    await stream.ready;
    await space.write([`round-${round}`, 'after']);
    heard.push((await stream.next()).value?.tuple[1]);
    await stream.return();
  }
  return heard;
}

test.serial(
  'each node reports the events of all partitions once and in order while replicas move',
  async (t) => {
    const cluster = await ServerCluster.start(3, {
      bootstrapArguments: ['--replicas', '1', '--partitions', '16'],
    });
    const clients: Client[] = [];
    try {
      clients.push(
        ...(await Promise.all(cluster.nodes.map((node) => connect(cluster.url([node]))))),
      );
      for (const { admin } of clients) {
        const { partitions } = await admin.describeNode();
        t.true(partitions.length < 16, 'no node has all partitions');
      }
      const streams = clients.map((client) =>
        client.space('default').notify([formal.string, formal.int], { kinds: ['written'] }),
      );
      await Promise.all(streams.map(({ ready }) => ready));
      const following = streams.map((stream) => follow(stream, 400));
      const space = present(clients[0], 'there are three').space('default');
      await write(space, 0, 200);
      const views = await Promise.all(
        clients.map((client) => client.space('default').view([formal.string, formal.int])),
      );
      for (const { size } of views) t.is(size, 200);
      const fourth = await cluster.join();
      const client = await connect(cluster.url([fourth]));
      clients.push(client);
      // A partition with a single replica moves with all its data.
      while ((await client.admin.describeNode()).partitions.length < 4)
        await new Promise((resolve) => setTimeout(resolve, 100));
      await write(client.space('default'), 200, 400);
      for (const seen of await Promise.all(following)) {
        t.is(seen.size, 20);
        for (const [tag, numbers] of seen) {
          const first = Number(tag.slice(4));
          const wanted = Array.from({ length: 20 }, (_, at) => first + 20 * at);
          t.deepEqual(numbers, wanted, tag);
        }
      }
      for (const view of views)
        while (view.size < 400) await new Promise((resolve) => setTimeout(resolve, 10));
      // Most partitions are on other nodes.
      for (const each of clients) {
        const listed: number[] = [];
        const tuples = each.space('default').readEach([formal.string, formal.int]);
        for await (const [, number] of tuples) listed.push(number);
        t.deepEqual(
          listed.sort((one, other) => one - other),
          Array.from({ length: 400 }, (_, at) => at),
        );
      }
    } finally {
      await Promise.all(clients.map((each) => each.close()));
      await cluster.dispose();
    }
  },
);

test.serial(
  'streams and admin calls continue if their node is isolated or dies, without gap or repetition',
  async (t) => {
    const cluster = await ServerCluster.start(3, { isProxied: true });
    const [one, , three] = cluster.nodes.map((node) => cluster.url([node]));
    const writer = await connect(present(one, 'there'));
    // The client learns of the others only from this node.
    const client = await connect(present(three, 'there'));
    const patient = { timeoutMs: patienceMs };
    try {
      t.deepEqual(await firstEvents(client.space('default'), 20), Array(20).fill('after'));
      const stream = client
        .space('default')
        .notify([formal.string, formal.int], { kinds: ['written'] });
      await stream.ready;
      let tell = (): void => undefined;
      const toldWhileCutOff = new Promise<void>((resolve) => {
        tell = resolve;
      });
      const following = follow(reporting(stream, 80, tell), 160);
      const space = writer.space('default');
      await write(space, 0, 40);
      const heal = present(cluster.cut(2, 'whole'), 'the cluster has proxies');
      await write(space, 40, 80);
      await toldWhileCutOff;
      await client.admin.createSpace('while-it-is-cut-off', {}, patient);
      heal();
      for (const [at, node] of cluster.nodes.entries()) {
        await node.kill();
        await write(space, 80 + 20 * at, 100 + 20 * at);
        await client.admin.dropSpace(at === 0 ? 'while-it-is-cut-off' : `without-${at}`, patient);
        await client.admin.createSpace(`without-${at + 1}`, {}, patient);
        await node.restart();
      }
      await write(space, 140, 160);
      for (const [tag, numbers] of await following) {
        const first = Number(tag.slice(4));
        const wanted = Array.from({ length: 8 }, (_, at) => first + 20 * at);
        t.deepEqual(numbers, wanted, tag);
      }
    } finally {
      await Promise.all([writer, client].map((each) => each.close()));
      await cluster.dispose();
    }
  },
);
