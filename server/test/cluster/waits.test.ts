import { setTimeout as pause } from 'node:timers/promises';
import { t as m } from '@tuplet/client';
import test from 'ava';
import { connect } from '../patient-client.ts';
import { ServerCluster } from './server-cluster.ts';
import { patienceMs } from './writing.ts';

const orders = 150;
const tags = ['a', 'b', 'c', 'd'] as const;

test.serial(
  'while nodes are killed, each waiting job takes one of its matches, and leaves the other [5.32]',
  async (t) => {
    const cluster = await ServerCluster.start(3);
    const client = await connect(cluster.url());
    try {
      const space = client.space('default');
      const ids = Array.from({ length: orders }, (_, id) => id);
      await space.writeMany(ids.map((id) => ['order', id]));
      space.worker(
        ['order', m.int],
        async ([, id], claim) => {
          const [tag] = await claim.waitFor('answer', [m.oneOf(...tags), id]);
          await claim.sleep('pause', 100);
          return [['done', id, tag]];
        },
        { concurrency: 8, onFailure() {} },
      );
      // Two partitions offer a match to each job at the same time.
      const answersOf = (id: number): string[] => [0, 1].map((at) => `${tags[(id + at) % 4]}`);
      const writes = ids.map(async (id) => {
        await pause(25 * id);
        const options = { timeoutMs: patienceMs };
        await Promise.all(answersOf(id).map((tag) => space.write([tag, id], options)));
      });
      for (const node of cluster.nodes.slice(0, 2)) {
        await pause(800);
        await node.kill();
        await node.restart();
      }
      await Promise.all(writes);
      const all = { min: orders, waitMs: patienceMs };
      const taken = await space.takeMany(['done', m.int, m.string], all);
      const answers = [m.oneOf(...tags), m.int] as const;
      // The matches that no job has taken are on their way back.
      while ((await space.count(answers, { states: ['claimed'] })) > 0) await pause(50);
      const left = await space.readMany(answers);
      t.deepEqual(
        [...taken.map(([, id, tag]) => `${tag},${id}`), ...left.map(String)].sort(),
        ids.flatMap((id) => answersOf(id).map((tag) => `${tag},${id}`)).sort(),
      );
      t.is(await space.count(), orders);
    } finally {
      await client.close();
      await cluster.dispose();
    }
  },
);

test.serial(
  'a match that came in time wins although all nodes are down at the timeout [5.32]',
  async (t) => {
    const cluster = await ServerCluster.start(3);
    const client = await connect(cluster.url());
    try {
      const space = client.space('default');
      const ids = Array.from({ length: 40 }, (_, id) => id);
      // The matches become ready during the outage, before the waits end.
      const delayMs = 2_000;
      await space.writeMany(
        ids.filter((id) => id % 5 > 0).map((id) => [`${tags[id % 4]}`, id]),
        { delayMs },
      );
      const until = new Date(Date.now() + delayMs + 500);
      await space.writeMany(ids.map((id) => ['order', id]));
      space.worker(
        ['order', m.int],
        async ([, id], claim) => {
          const answer = await claim.waitFor('answer', [m.oneOf(...tags), id], { until });
          return [['done', id, answer !== undefined]];
        },
        { concurrency: ids.length, onFailure() {} },
      );
      while ((await space.count(['order', m.int], { states: ['ready', 'claimed'] })) > 0);
      await Promise.all(cluster.nodes.map((node) => node.kill()));
      await pause(Math.max(0, until.getTime() - Date.now()));
      await Promise.all(cluster.nodes.map((node) => node.restart()));
      t.deepEqual(
        await space.takeMany(['done', m.int, m.bool], {
          min: ids.length,
          orderBy: 1,
          waitMs: patienceMs,
        }),
        ids.map((id) => ['done', id, id % 5 > 0]),
      );
    } finally {
      await client.close();
      await cluster.dispose();
    }
  },
);
