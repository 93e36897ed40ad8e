/** The counts of each tag that DescribeCluster returns, and reads by id. */
import { type Client, t as m } from '@tuplet/client';
import type { TagLoad } from '@tuplet/client/admin';
import test from 'ava';
import { eventuallyLike, startHouse } from './house.ts';

async function tagsOf({ admin }: Client): Promise<readonly TagLoad[]> {
  const { spaces } = await admin.describeCluster({ withSpaces: true });
  return spaces.find(({ name }) => name === 'jobs')?.tags ?? [];
}

test('each tag is counted by state, with what was done and what stays [3.16]', async (t) => {
  const { client, space } = await startHouse(t);
  await space.writeMany([
    ...[1, 2, 3, 4, 5, 6].map((at) => ['pay', at]),
    ['stock', 7],
    [17],
    ['x'.repeat(65)],
  ]);
  await space.write(['pay', 7], { delayMs: 600_000 });
  await (await space.claim(['pay', 1])).complete();
  await (await space.claim(['pay', 2])).fail('busy', { retryInMs: 600_000 });
  await (await space.claim(['pay', 3])).fail('declined', { retry: false });
  await space.claim(['pay', 4]);
  await space.increment(['stock', m.int], 1, 1);
  const tags = (): Promise<readonly TagLoad[]> => tagsOf(client);
  await eventuallyLike(t, tags, [
    { tag: 'pay', ready: 2, claimed: 1, delayed: 2, retrying: 1, dead: 1, done: 1, kept: 0 },
    { tag: 'stock', ready: 1, done: 0, kept: 1 },
  ]);
  await eventuallyLike(t, async () => ({ count: (await tags()).length }), { count: 2 });
  await space.jobs.redrive(['pay', m.int]);
  await eventuallyLike(t, tags, [{ ready: 4, delayed: 1, retrying: 0, dead: 0 }]);
});

test('ids in the first field do not push out the kinds of jobs [3.16]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.dropSpace('jobs');
  await client.admin.createSpace('jobs', { spread: false });
  const space = client.space('jobs');
  const handle = async (tag: string): Promise<void> => {
    await space.write([tag]);
    await (await space.claim([tag])).complete();
  };
  for (const tag of ['pay', 'pay']) await handle(tag);
  for (let at = 0; at < 140; at += 1) await handle(`reply-${at}`);
  await space.writeMany([['ship'], ['ship']]);
  const tags = await tagsOf(client);
  t.is(tags.length, 63);
  t.like(tags, [{ tag: 'ship' }, { tag: 'pay', done: 2 }]);
});

test('a read with an id finds only that tuple, in its own space and the given states [3.36]', async (t) => {
  const { client, space } = await startHouse(t);
  await space.write(['pay', 1]);
  const { id } = await space.write(['pay', 2]);
  t.deepEqual(await space.readIfExists([m.rest], { id }), ['pay', 2]);
  t.is(await space.readIfExists(['pay', 1], { id }), undefined);
  t.is(await client.space('default').readIfExists([m.rest], { id }), undefined);
  await (await space.claim(['pay', 2])).fail('declined', { retry: false });
  t.is(await space.readIfExists([m.rest], { id, states: ['ready'] }), undefined);
  t.deepEqual(await space.readIfExists([m.rest], { id }), ['pay', 2]);
  await t.throwsAsync(space.read([m.rest], { id } as never), { message: /\bid\b/ });
  await t.throwsAsync(space.readIfExists([m.rest], { id: 1 }), { message: /tuple_id/ });
});
