/** Puts with a delay, which make a job start over (semantics 15.7). */
import { Failure, t as m, metaOf } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { advanceUntil, type House, startHouse } from './house.ts';

const unique = { key: 1, unique: true };
const page = ['index', 'a', m.any] as const;
const ready = { states: ['ready'] } as const;
const now = { delayMs: 0 };

async function start(t: ExecutionContext): Promise<House> {
  const house = await startHouse(t);
  await house.space.define('index', unique);
  return house;
}

test('each put replaces the record, and begins the delay again [15.7]', async (t) => {
  const { node, space } = await start(t);
  await using events = space.notify(page);
  await events.ready;
  await space.put(['index', 'a', 1], { delayMs: 1_000 });
  await node.advance(800);
  await space.put(['index', 'a', 2], { delayMs: 1_000 });
  await node.advance(800);
  t.is(await space.takeIfExists(page), undefined);
  t.deepEqual(await advanceUntil(node, space.take(page)), ['index', 'a', 2]);
  const seen: string[] = [];
  for await (const { kind, tuple } of events) if (seen.push(`${kind} ${tuple[2]}`) === 3) break;
  t.deepEqual(seen, ['written 1', 'replaced 2', 'ready 2']);
});

test('a job that does not run and has no steps starts over without its failures [15.7]', async (t) => {
  const { space } = await start(t);
  const { id } = await space.put(['index', 'a', 'first'], now);
  for (const end of ['retry', 'die', 'release']) {
    const claim = await space.claim(page);
    t.deepEqual([claim.id, claim.errors], [id, 0]);
    await (end === 'release' ? claim.release() : claim.fail('no', { retry: end === 'retry' }));
    await space.put(['index', 'a', end], now);
    t.deepEqual(await space.readMany(page, ready), [['index', 'a', end]]);
  }
});

for (const end of ['complete', 'fail', 'release'] as const)
  test(`a put does not wait for a running job, which starts over after ${end} [15.7]`, async (t) => {
    const { space } = await start(t);
    await space.write(['index', 'a', 'old']);
    const old = await space.claim(page);
    for (const name of ['newer', 'newest']) await space.put(['index', 'a', name], now);
    const running = await space.get('index', 'a');
    t.deepEqual(running, ['index', 'a', 'newest']);
    t.like(metaOf(running), { state: 'claimed' });
    t.truthy(metaOf(running)?.job?.restartsAt);
    t.is(await space.takeIfExists(page), undefined);
    if (end === 'complete') await old.complete([['done']]);
    else await (end === 'fail' ? old.fail('no luck', { retry: false }) : old.release());
    const next = await space.take(page);
    t.deepEqual([next, metaOf(next)?.failures], [['index', 'a', 'newest'], 0]);
    t.is(await space.count(), end === 'complete' ? 1 : 0);
  });

test('a running job cannot overwrite a newer put by returning its own record [15.7]', async (t) => {
  const { space } = await start(t);
  await space.write(['index', 'a', 'old']);
  const old = await space.claim(page);
  await space.put(['index', 'a', 'new'], now);
  await old.complete([['index', 'a', 'outdated']]);
  t.deepEqual(await space.readMany(page, ready), [['index', 'a', 'new']]);
});

test('a job with steps is retried and undone with its old tuple before it starts over [15.7]', async (t) => {
  const { node, space } = await start(t);
  await space.write(['index', 'a', 'old']);
  const runs: string[] = [];
  await using _ = space.worker(
    page,
    async ([, , name], claim) => {
      await claim.step('reserve', () => void runs.push(`reserve ${name}`));
      if (name === 'old') throw new Failure('later', { retryInMs: 60_000 });
      return [['done']];
    },
    { maxErrors: 2, onFailure: () => {}, onDead: ([, , name]) => void runs.push(`undo ${name}`) },
  );
  await space.read(page, { states: ['delayed'], waitMs: 60_000 });
  await space.put(['index', 'a', 'new'], now);
  await node.advance(60_000);
  await advanceUntil(node, space.take(['done']));
  t.deepEqual(runs, ['reserve old', 'undo old', 'reserve new']);
});

test('with maxDelayMs, a job runs although new versions keep coming [15.7]', async (t) => {
  const { node, space } = await start(t);
  const found: unknown[] = [];
  for (let version = 0; version < 4; version += 1) {
    await space.put(['index', 'a', version], { delayMs: 60_000, maxDelayMs: 150_000 });
    await node.advance(40_000);
    found.push((await space.readIfExists(page, ready))?.[2]);
  }
  t.deepEqual(found, [undefined, undefined, undefined, 3]);
});

test('after puts at the same time, a worker gets the last one [15.7]', async (t) => {
  const { space, sdkClient } = await start(t);
  const others = (await Promise.all([sdkClient(), sdkClient()])).map((each) => each.space('jobs'));
  const worker = space.worker(page, ([, , version]) => [['done', version as number]]);
  for (let round = 1; round <= 5; round += 1) {
    await Promise.all(
      others.flatMap((each) => Array.from({ length: 50 }, () => each.put(['index', 'a', 0], now))),
    );
    await space.put(['index', 'a', round], now);
    await space.take(['done', round]);
  }
  await worker.close();
  t.is(await space.count(page), 0);
});

test('a put replaces jobs that wait for their turn, which keep their places [7.8, 15.7]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('index', { ...unique, concurrency: { total: 1 } });
  for (const version of [1, 2])
    for (const name of ['a', 'b']) await space.put(['index', name, version], now);
  await space.put(['index', 'a', 3], now);
  t.deepEqual(await space.take(['index', m.rest]), ['index', 'a', 3]);
  t.deepEqual(await space.take(['index', m.rest]), ['index', 'b', 2]);
  t.is(await space.count(), 0);
});

test('debouncing needs a unique key [15.7]', async (t) => {
  const { space } = await startHouse(t);
  t.like(await t.throwsAsync(space.put(['index', 'a', 1], now)), { reason: 'NO_UNIQUE_KEY' });
});
