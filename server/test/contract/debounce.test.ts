/** Writes that replace older versions of a job (semantics 3.35). */
import { Failure, t as m } from '@tuplet/client';
import test from 'ava';
import { advanceUntil, startHouse } from './house.ts';

const all = { states: ['ready', 'claimed', 'delayed', 'dead'] } as const;
const page = ['index', 'a', m.any] as const;
const replaces = { replaces: page } as const;

test('each write replaces the last one, and begins the delay again [3.35]', async (t) => {
  const { node, space } = await startHouse(t);
  const events = space.notify(page, { kinds: ['written', 'cancelled'] });
  await events.ready;
  await space.write(['index', 'b', 0], { delayMs: 60_000 });
  await space.write(['index', 'a', 1], { ...replaces, delayMs: 1_000 });
  await node.advance(800);
  await space.write(['index', 'a', 2], { ...replaces, delayMs: 1_000 });
  await node.advance(800);
  t.is(await space.read(page), undefined);
  t.deepEqual(await advanceUntil(node, space.take(page)), ['index', 'a', 2]);
  t.deepEqual(await space.readMany([m.rest], all), [['index', 'b', 0]]);
  const seen: string[] = [];
  for await (const { kind, tuple } of events) if (seen.push(`${kind} ${tuple[2]}`) === 3) break;
  t.deepEqual(seen, ['written 1', 'cancelled 1', 'written 2']);
});

test('the newest version replaces all that do not run [3.35]', async (t) => {
  const { space } = await startHouse(t);
  const claimed = async (name: string) => {
    await space.write(['index', 'a', name]);
    return await space.claim(['index', 'a', name]);
  };
  await (await claimed('failed')).fail('no luck');
  await (await claimed('dead')).fail('no luck', { retry: false });
  await (await claimed('released')).release();
  await space.writeMany(['oldest', 'second'].map((name) => ['index', 'a', name]));
  await space.write(['index', 'a', 'new'], replaces);
  t.deepEqual(await space.readMany(page, all), [['index', 'a', 'new']]);
});

test('the newest version waits for one that runs, which is not retried [3.35]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['index', 'a', 'old']);
  const old = await space.claim(page);
  for (const name of ['newer', 'newest']) await space.write(['index', 'a', name], replaces);
  t.is(await space.take(page, { waitMs: 0 }), undefined);
  await old.fail('no luck', { retryInMs: 0 });
  t.deepEqual(await space.take(page), ['index', 'a', 'newest']);
  t.is(await space.count(page, all), 0);
});

test('the newest version waits for all older ones that run [3.35]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([1, 2].map((version) => ['index', 'a', version]));
  const running = await space.claimMany(page, 2);
  await space.write(['index', 'a', 3], replaces);
  for (const claim of running) {
    t.is(await space.take(page, { waitMs: 0 }), undefined);
    await claim.complete();
  }
  t.deepEqual(await space.take(page), ['index', 'a', 3]);
});

test('a version is not stranded if another write replaces only its predecessor [3.35]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['index', 'a', 1]);
  const running = await space.claim(page);
  await space.write(['index', 'a', 2], replaces);
  await space.write(['index', 'a', 1], { replaces: ['index', 'a', 1] });
  await running.complete();
  t.is(await space.count(page, { states: ['ready'] }), 2);
});

test('the newest version waits for those that are too many to remove [3.35]', async (t) => {
  const { space } = await startHouse(t);
  for (const _ of [1, 2, 3, 4, 5, 6]) await space.write(['index', 'a', new Uint8Array(1_000_000)]);
  await space.write(['index', 'a', 'new'], replaces);
  const [surplus, ...others] = await space.claimMany(page, 10);
  t.is(others.length, 0);
  await surplus?.fail('no luck');
  t.deepEqual(await space.readMany(page, all), [['index', 'a', 'new']]);
});

test('versions whose onDead has failed do not keep a write from replacing others [3.35]', async (t) => {
  const { space } = await startHouse(t);
  const fail = (): never => {
    throw new Failure('never', { retry: false });
  };
  await space.writeMany(Array.from({ length: 100 }, (_, at) => ['index', 'a', at]));
  const worker = space.worker(page, fail, { onDead: fail, onFailure: () => {}, concurrency: 100 });
  await space.readMany(page, { states: ['dead'], min: 100, waitMs: Number.POSITIVE_INFINITY });
  await worker.close();
  for (const name of ['old', 'new']) await space.write(['index', 'a', name], replaces);
  t.deepEqual(await space.takeMany(page), [['index', 'a', 'new']]);
});

test('a version in another ordered key waits for the one that runs [3.35, 7.10]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('ordered', { together: true });
  await client.space('ordered').define('index', { key: 2, ordered: true });
  const space = client.space('ordered');
  await space.writeMany([
    ['index', 'a', 'blog'],
    ['index', 'b', 'shop'],
  ]);
  const old = await space.claim(page);
  await space.write(['index', 'a', 'shop'], replaces);
  await space.take(['index', 'b', 'shop']);
  t.is(await space.take(page, { waitMs: 0 }), undefined);
  await old.complete();
  t.deepEqual(await space.take(page), ['index', 'a', 'shop']);
});

test('with maxDelayMs, a job runs although new versions keep coming [3.35]', async (t) => {
  const { node, space } = await startHouse(t);
  const ready: unknown[] = [];
  for (let version = 0; version < 4; version += 1) {
    await space.write(['index', 'a', version], {
      ...replaces,
      delayMs: 60_000,
      maxDelayMs: 150_000,
    });
    await node.advance(40_000);
    ready.push((await space.read(page))?.[2]);
  }
  t.deepEqual(ready, [undefined, undefined, undefined, 3]);
});

test('of writes at the same time, one stays, and a worker gets the last one [3.35]', async (t) => {
  const { space, sdkClient } = await startHouse(t);
  const others = (await Promise.all([sdkClient(), sdkClient()])).map((each) => each.space('jobs'));
  const burst = async (): Promise<number> => {
    const writes = others.flatMap((each) =>
      Array.from({ length: 50 }, (_, at) => each.write(['index', 'a', at], replaces)),
    );
    return Math.max(...(await Promise.all(writes)).map(({ id }) => id));
  };
  await burst();
  await burst();
  t.is(await space.count(page, all), 1);
  const worker = space.worker(page, (_, { id }) => [['done', id]]);
  for (let round = 0; round < 5; round += 1) await space.take(['done', await burst()]);
  await worker.close();
  t.is(await space.count(page, all), 0);
});

test('a write replaces jobs that wait for their turn, and others get it [3.35, 7.8, 7.10]', async (t) => {
  const { client } = await startHouse(t);
  for (const name of ['ordered', 'limited']) await client.admin.createSpace(name);
  await client.space('ordered').define('index', { key: 2, ordered: true });
  await client.space('limited').define('index', { concurrency: { total: 1 } });
  for (const space of [client.space('ordered'), client.space('limited')]) {
    const write = (name: string, version: number) =>
      space.write(['index', name, 'site', version], { replaces: ['index', name, 'site', m.int] });
    for (const version of [1, 2]) for (const name of ['a', 'b']) await write(name, version);
    await write('b', 3);
    t.deepEqual(await space.take(['index', m.rest]), ['index', 'a', 'site', 2]);
    t.deepEqual(await space.take(['index', m.rest]), ['index', 'b', 'site', 3]);
    t.is(await space.count(undefined, all), 0);
  }
});

test('a template that cannot find the new tuple again is rejected [3.35]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['index', 'a', 1]);
  await t.throwsAsync(space.write(['index', 'a', 2], { replaces: ['index', 'a', 1] }), {
    message: /replaces.*must match the new tuple/,
  });
  t.like(await t.throwsAsync(space.write(['index', 'a', 2], { replaces: [m.rest] })), {
    reason: 'NOT_PINNED',
  });
  await t.throwsAsync(space.write(['index', 'a', 2], { replaces: 'index' as never }));
  t.deepEqual(await space.readMany([m.rest], all), [['index', 'a', 1]]);
});
