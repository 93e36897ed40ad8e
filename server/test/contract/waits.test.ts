/** Jobs that sleep and wait without a worker (semantics 5.32 and 5.33). */
import { type Claim, Failure, t as m, metaOf, type Space } from '@tuplet/client';
import test from 'ava';
import { advanceUntil, startHouse } from './house.ts';

const order = ['order', m.int] as const;
const done = ['done', m.rest] as const;
const forever = Number.POSITIVE_INFINITY;
const onFailure = (): void => {};
const onDead = (_: unknown, reason: string): [string, string][] => [['done', reason]];

/** Resolves with the order once it has left its worker. */
function waiting(space: Space, id: number): Promise<readonly unknown[] | undefined> {
  return space.read(['order', id], { states: ['delayed'], waitMs: forever });
}

test('jobs that wait need no worker, and each takes its own match [5.32]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([...[1, 2, 3].map((id) => ['order', id]), ['approved', 3, 'early']]);
  const runs: number[] = [];
  space.worker(order, async ([, id], claim) => {
    await claim.step('ask', () => void runs.push(id));
    const template = [m.oneOf('approved', 'rejected'), id, m.string] as const;
    return [['done', ...(await claim.waitFor('answer', template))]];
  });
  t.deepEqual(await space.take(done), ['done', 'approved', 3, 'early']);
  t.like(metaOf(await waiting(space, 1))?.job?.wait, { name: 'answer', count: 1 });
  await space.writeMany([
    ['rejected', 2, 'one'],
    ['approved', 2, 'other'],
  ]);
  const [, , , taken] = await space.take(done);
  // The match that the job has not taken returns.
  const [, , left] = await space.take([m.oneOf('approved', 'rejected'), 2, m.string]);
  t.deepEqual([taken, left].sort(), ['one', 'other']);
  t.deepEqual(runs, [1, 2, 3]);
  t.deepEqual(await space.readMany([m.rest], { states: ['ready', 'delayed'] }), [['order', 1]]);
});

test('a tuple wakes only one of the jobs that want it, the oldest first [5.32]', async (t) => {
  const { space } = await startHouse(t);
  space.worker(order, async ([, id], claim) => [
    ['done', id, (await claim.waitFor('seat', ['seat', m.int]))[1]],
  ]);
  for (const id of [1, 2, 3]) {
    await space.write(['order', id]);
    await waiting(space, id);
  }
  await space.writeMany([10, 20].map((seat) => ['seat', seat]));
  t.deepEqual(await space.takeMany(done, { min: 2 }), [
    ['done', 1, 10],
    ['done', 2, 20],
  ]);
  t.is(await space.count(order), 1);
});

test('a job fans out into 10,000 results, and another one joins them [5.6, 5.32]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['order', 10_000]);
  const parts = Array.from({ length: 10_000 }, (_, at) => ['part', at]);
  const claim = await space.claim(order);
  await t.throwsAsync(claim.complete([...parts, ['part', -1]]), { message: /at most 10000/ });
  await claim.complete([...parts.slice(1), ['join']]);
  space.worker(
    ['join'],
    async (_, its) => {
      const all = await its.waitFor('parts', ['part', m.int], { count: 10_000 });
      // A retry gets the same tuples.
      if (its.errors === 0) throw new Failure('once more', { retryInMs: 0 });
      return [['done', new Set(all.map(([, at]) => at)).size]];
    },
    { onFailure },
  );
  await space.read(['join'], { states: ['delayed'], waitMs: forever });
  t.is(await space.count(['part', m.int]), 9_999);
  await space.write(['part', 0]);
  t.deepEqual(await space.take(done), ['done', 10_000]);
  t.is(await space.count(['part', m.int]), 0);
});

test('a sleep and a timeout wake the job, which then takes no later match [5.32]', async (t) => {
  const { node, space } = await startHouse(t);
  const { id } = await space.write(['order', 1]);
  space.worker(order, async (_, claim) => {
    await claim.sleep('pause', 60_000);
    const none = await claim.waitFor('parts', ['part'], { count: 2, timeoutMs: 60_000 });
    return [['done', none === undefined]];
  });
  await space.write(['part']);
  await waiting(space, 1);
  await node.advance(90_000);
  t.is(metaOf(await space.read(order, { id, states: ['delayed'] }))?.job?.wait?.name, 'parts');
  t.deepEqual(
    await advanceUntil(
      node,
      node.advance(30_000).then(() => space.take(done)),
    ),
    ['done', true],
  );
  await space.write(['part']);
  await node.advance(3_000);
  t.is(await space.count(['part'], { states: ['ready'] }), 2);
});

test('a stop, a deadline and a cancel end a wait, and its matches stay [5.26, 5.33]', async (t) => {
  const { node, space } = await startHouse(t);
  const handler = async (_: unknown, claim: Claim<unknown>): Promise<void> => {
    await claim.waitFor('answer', ['answer']);
    t.fail();
  };
  space.worker(order, handler, { onDead, deadlineMs: 60_000 });
  await space.writeMany([1, 2, 3].map((id) => ['order', id]));
  for (const id of [1, 2, 3]) await waiting(space, id);
  t.is(await space.jobs.redrive(order), 0);
  await space.jobs.stop(['order', 1], 'enough');
  t.deepEqual(await space.take(done), ['done', 'enough']);
  await space.cancel(['order', 2]);
  await node.advance(60_000);
  t.regex(String(await space.take(done)), /missed its deadline/);
  await space.write(['answer']);
  await node.advance(3_000);
  t.deepEqual(await space.readMany([m.rest]), [['answer']]);
});

test('matches that are too large stay, and their job fails [5.33]', async (t) => {
  const { space } = await startHouse(t);
  for (const _ of [1, 2, 3, 4]) await space.write(['part', new Uint8Array(1_000_000)]);
  await space.write(['order', 1]);
  const handler = async (_: unknown, claim: Claim<unknown>): Promise<void> =>
    void (await claim.waitFor('parts', ['part', m.bytes], { count: 4 }));
  space.worker(order, handler, { onDead });
  t.regex(String(await space.take(done)), /step "parts" waits for are too large/);
  t.is(await space.count(['part', m.bytes], { states: ['ready'] }), 4);
});

test('a wait leaves a late job to its own worker [5.24, 5.32]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['order', 1]);
  const sleeper = space.worker(order, (_, claim) => claim.sleep('pause', 1_000), {
    deadlineMs: 60_000,
    onDead,
  });
  await waiting(space, 1);
  await sleeper.close();
  await advanceUntil(node, space.read(order, { waitMs: forever }));
  await node.advance(60_000);
  await space.write(['order', 2]);
  await space.write(['collect']);
  space.worker(['collect'], async (_, claim) => [['done', await claim.waitFor('any', order)]]);
  t.deepEqual(await space.take(done), ['done', ['order', 2]]);
});

test('a transaction cannot make a job too large for its matches [5.22, 5.33]', async (t) => {
  const { space } = await startHouse(t);
  const job = ['order', m.any] as const;
  await space.write(['order', 1]);
  const worker = space.worker(job, async (_, claim) => {
    await claim.waitFor('parts', ['part', m.bytes], { count: 3 });
  });
  await waiting(space, 1);
  await worker.close();
  for (const _ of [1, 2, 3]) await space.write(['part', new Uint8Array(900_000)]);
  await space.read(job, { waitMs: forever });
  const large = ['order', new Uint8Array(600_000)];
  await t.throwsAsync(
    space.transact([job], () => [large]),
    { message: /would have more than 3 MiB/ },
  );
  // The partition of the first tuple decides, and does not know the steps.
  await space.write(['first']);
  await space.transact([['first'], job], () => [null, large]);
  const dead = await space.readMany(job, { states: ['dead'] });
  t.deepEqual(
    dead.map((tuple) => metaOf(tuple)?.job?.steps.length),
    [1, 0],
  );
});

test('a wait that could not work is an error [5.32]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['order', 0]);
  const own = await space.claim(order);
  await t.throwsAsync(own.sleep('pause', 1), { message: /it has no worker/ });
  const ways: [RegExp, (claim: Claim<unknown>) => Promise<unknown>][] = [
    [/another wait runs/, (its) => Promise.race([its.waitFor('a', ['a']), its.sleep('b', 1)])],
    [/a step or/, (its) => its.step('outer', () => its.sleep('inner', 1))],
    [/must be a plain value/, (its) => its.waitFor('a', [m.string], { count: 2 })],
  ];
  const handler = async ([, at]: readonly [string, number], claim: Claim<unknown>) =>
    void (await ways[at - 1]?.[1](claim));
  space.worker(order, handler, { onDead, onFailure, maxErrors: 1 });
  for (const [at, [message]] of ways.entries()) {
    await space.write(['order', at + 1]);
    t.regex(String(await space.take(done)), message);
  }
});
