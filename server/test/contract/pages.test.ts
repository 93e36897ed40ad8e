/** Answers are complete, or say how to continue, and a cursor only continues its own query. */
import { t as m, type Space, TupletError } from '@tuplet/client';
import type { PageOptions } from '@tuplet/client/internal';
import { partitionOfId } from '@tuplet/proto';
import test from 'ava';
import { splitTag, startHouse } from './house.ts';

const users = ['user', m.int, m.string] as const;

function range(length: number): number[] {
  return Array.from({ length }, (_, at) => at);
}

function reasonOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'accepted',
    (error: unknown) => TupletError.from(error).reason,
  );
}

async function pagedIds(space: Space, options: PageOptions): Promise<number[]> {
  const ids: number[] = [];
  let cursor: string | undefined;
  do {
    const page = await space.readPage(users, { ...options, cursor });
    ids.push(...page.tuples.map(([, id]) => id));
    cursor = page.cursor;
  } while (cursor !== undefined);
  return ids;
}

test('the cursor of a page is rejected for any other query [3.40]', async (t) => {
  const { space, client } = await startHouse(t);
  await space.writeMany(range(5).map((id) => ['user', id, `name ${id}`]));
  const { cursor } = await space.readPage(users, { orderBy: 1, limit: 2 });
  const next = { orderBy: 1, cursor };
  const same = await space.readPage(users, {
    ...next,
    states: ['dead', 'waiting', 'delayed', 'claimed', 'ready'],
  });
  t.is(same.tuples.length, 3);
  const others = {
    field: () => space.readPage(users, { ...next, orderBy: 2 }),
    direction: () => space.readPage(users, { ...next, descending: true }),
    age: () => space.readPage(users, { cursor }),
    template: () => space.readPage(['user', m.atMost(1), m.string], next),
    states: () => space.readPage(users, { ...next, states: ['dead'] }),
    space: () => client.space('default').readPage(users, next),
    'new space with the same name': async () => {
      await client.admin.dropSpace('jobs');
      await client.admin.createSpace('jobs');
      return client.space('jobs').readPage(users, next);
    },
  };
  for (const [name, read] of Object.entries(others))
    t.is(await reasonOf(read()), 'CURSOR_INVALID', name);
});

test('the cursor of the history is rejected for any other search [3.40]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('shop', { keepDone: '1h' });
  const shop = client.space('shop');
  await shop.writeMany(range(3).map((id) => ['user', id, '']));
  for (const _ of range(3)) await (await shop.claim(users)).complete();
  const first = await shop.jobs.history(users, { limit: 1 }).pages().next();
  const cursor = first.value?.cursor ?? '';
  t.is(await reasonOf(shop.jobs.history(users, { cursor }).pages().next()), 'accepted');
  for (const other of [
    shop.jobs.history(['user', 2, ''], { cursor }),
    shop.jobs.history(users, { cursor, containing: [2] }),
  ])
    t.is(await reasonOf(other.pages().next()), 'CURSOR_INVALID');
});

for (const isSplit of [false, true]) {
  const where = isSplit ? 'after splits' : 'in one partition';

  test(`readMany without a limit returns all matches or fails, ${where} [3.6]`, async (t) => {
    const { space, client } = await startHouse(t);
    if (isSplit) await splitTag(client, 'jobs', 'user');
    await space.writeMany(range(1_000).map((id) => ['user', id, '']));
    t.is((await space.readMany(users)).length, 1_000);
    await space.write(['user', 1_000, '']);
    for (const order of [{}, { orderBy: 1 }]) {
      await t.throwsAsync(space.readMany(users, order), {
        message: /only 1000 fit .* page by page/,
      });
      t.is((await space.readMany(users, { ...order, limit: 1_000 })).length, 1_000);
    }
  });

  test(`pages of large tuples end early and skip nothing, ${where} [3.40]`, async (t) => {
    const { space, client } = await startHouse(t);
    if (isSplit) await splitTag(client, 'jobs', 'user');
    // Small tuples of one partition would still fit after another partition has left out a large one.
    const ids = range(60);
    const probes = await space.writeMany(ids.map((id) => ['user', id]));
    const partitions = probes.map(partitionOfId);
    const large = ids.filter((id) => partitions[id] === partitions[0]).slice(0, 5);
    for (const id of ids)
      await space.write(['user', id, 'x'.repeat(large.includes(id) ? 900_000 : 50_000)]);
    t.deepEqual(await pagedIds(space, { orderBy: 1 }), ids);
    t.deepEqual(await pagedIds(space, { orderBy: 1, descending: true }), ids.toReversed());
    t.deepEqual(
      (await pagedIds(space, {})).sort((a, b) => a - b),
      ids,
    );
    t.is(await reasonOf(space.readMany(users)), 'REQUEST_TOO_LARGE');
  });
}
