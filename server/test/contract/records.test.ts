/** Which ready tuples the statistics count as records, and which as a backlog of jobs. */
import { t as m } from '@tuplet/client';
import test from 'ava';
import { eventuallyLike, type House, startHouse } from './house.ts';

const byId = { key: 1, unique: true } as const;
const three = (tag: string): [string, number, number][] => [1, 2, 3].map((id) => [tag, id, 5]);

function loadOf({ client: { admin } }: House): () => Promise<object> {
  return async () => {
    const { spaces } = await admin.describeCluster({ withSpaces: true });
    const { ready, records, oldestReadyMs = 0 } = spaces.find(({ name }) => name === 'jobs') ?? {};
    return { ready, records, isOld: oldestReadyMs >= 1_000 };
  };
}

test('records are no backlog, however programs read, change, lock and take them [7.18]', async (t) => {
  const house = await startHouse(t);
  const { node, space } = house;
  await space.define('stock', byId);
  await space.writeMany([...three('stock'), ['stock', 4, 5]]);
  await space.put(['stock', 1, 4]);
  await (await space.claim(['stock', 2, m.int])).release();
  await (await space.claim(['stock', 3, m.int])).complete([['stock', 3, 4]]);
  await space.write(['order']);
  await (await space.claim(['order'])).complete(async (tx) => {
    await tx.take(['stock', 4, m.int]);
  });
  await node.advance(2_000);
  await eventuallyLike(t, loadOf(house), { ready: 0, records: 3, isOld: false });
});

for (const tag of ['mail', 17])
  test(`jobs with the tag ${tag} are a backlog beside records, before any worker has run [7.18]`, async (t) => {
    const house = await startHouse(t, { partitions: 1 });
    await house.space.define('stock', byId);
    await house.space.writeMany([...three('stock'), [tag]]);
    await house.node.advance(2_000);
    await eventuallyLike(t, loadOf(house), { ready: 1, records: 3, isOld: true });
  });

test('a tag with a unique key and a priority is a queue from the start [7.18]', async (t) => {
  const house = await startHouse(t);
  await house.space.define('index', { ...byId, priority: 2 });
  await house.space.writeMany(three('index'));
  await eventuallyLike(t, loadOf(house), { ready: 3, records: 0 });
});

test('once a worker has removed a tuple with a unique key, its tag stays a queue [7.18]', async (t) => {
  const options = { partitions: 1, needsOneLayout: 'only the partition of that tuple knows it' };
  const first = await startHouse(t, options);
  const { space, client } = first;
  await client.admin.dropSpace('jobs');
  await client.admin.createSpace('jobs', { spread: false });
  await space.define(['index', 'page'], byId);
  await space.writeMany([...three('index'), ...three('page')]);
  await (await space.claim(['index', 1, m.int])).complete();
  const expected = { ready: 2, records: 3 };
  await eventuallyLike(t, loadOf(first), expected);
  await space.define(['index', 'page'], { ...byId, version: 2 });
  await eventuallyLike(t, loadOf(first), expected);
  await first.node.close();
  await eventuallyLike(
    t,
    loadOf(await startHouse(t, { ...options, disk: first.node.disk })),
    expected,
  );
});
