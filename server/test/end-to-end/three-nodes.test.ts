/** What a program sees of a cluster of three `tuplet serve` processes. */
import { t as m } from '@tuplet/client';
import { patienceMs, StepCounter } from '../cluster/writing.ts';
import { connect } from '../patient-client.ts';
import { useServers } from './servers.ts';

const test = useServers(3);
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

test('any node serves all partitions, and a take wakes up wherever its tuple is written', async (t) => {
  const { servers, space } = t.context;
  // Different tags are in different partitions, which have different leaders.
  const tuples = numbers(40).map((each) => [`tag-${each}`, each] as const);
  for (const node of servers.nodes) {
    await using client = await connect(servers.url([node]));
    const other = client.space('default');
    await space.writeMany(tuples);
    t.is(await other.count([m.string, m.int]), 40);
    t.deepEqual(await Promise.all(tuples.map(([tag]) => other.take([tag, m.int]))), tuples);
    t.is(await space.count([m.string, m.int]), 0);
    const waiting = other.take([m.string, 7]);
    await space.write(['any', 7]);
    t.deepEqual(await waiting, ['any', 7]);
  }
});

test('the jobs of each key run once and in order while their tag splits [6.17]', async (t) => {
  const { client, space } = t.context;
  const countGroups = async () => (await client.admin.describeCluster()).groups.length;
  const groupsBefore = await countGroups();
  await space.define('job', { key: 1, ordered: true });
  const runs = numbers(20).map((): number[] => []);
  await using _worker = space.worker(
    ['job', m.int, m.int],
    ([, key, turn]) => {
      runs[key]?.push(turn);
      return [['done', key]];
    },
    { concurrency: 8 },
  );
  let turns = 0;
  for (const _ of numbers(5)) {
    const splitting = client.admin.splitPartition({ space: 'default', tag: 'job' });
    for (const last = turns + 4; turns < last; turns += 1)
      await space.writeMany(numbers(20).map((key) => ['job', key, turns]));
    await splitting;
  }
  for (const _ of numbers(turns)) await space.takeMany(['done', m.int], { min: 20, limit: 20 });
  for (const turnsOfKey of runs) t.deepEqual(turnsOfKey, numbers(turns));
  t.is(await countGroups(), groupsBefore + 5);
});

test('while leaders are killed, writes continue, and none is lost or duplicated', async (t) => {
  const { servers, space } = t.context;
  const written = new StepCounter();
  let isOver = false;
  const writers = numbers(8).map(async (writer) => {
    for (let each = 0; !isOver; each += 1) {
      await space.write([`sale-${each % 20}`, writer, each], { timeoutMs: patienceMs });
      written.add();
    }
  });
  // Each node is killed once, so each partition loses its leader.
  for (const node of servers.nodes) {
    await node.kill();
    await Promise.race([written.more(200), ...writers]);
    await node.restart();
  }
  isOver = true;
  await Promise.all(writers);
  for (const node of servers.nodes) {
    await using client = await connect(servers.url([node]));
    t.is(await client.space('default').count([m.prefix('sale-'), m.rest]), written.count);
  }
});
