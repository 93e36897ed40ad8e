/** Jobs that sleep and wait without a worker (semantics 5.32 to 5.34). */
import { runInNewContext } from 'node:vm';
import { type Claim, Failure, t as m, metaOf, type Space } from '@tuplet/client';
import test from 'ava';
import { advanceUntil, shareNodes, splitTag, startHouse } from './house.ts';

shareNodes();

const order = ['order', m.int] as const;
const done = ['done', m.rest] as const;
const forever = Number.POSITIVE_INFINITY;
const onFailure = (): void => {};
const onDead = (_: unknown, reason: string): [string, string][] => [['done', reason]];

/** Resolves with the order once it has left its worker. */
function waiting(space: Space, id: number): Promise<readonly unknown[] | undefined> {
  return space.read(['order', id], { states: ['waiting', 'delayed'], waitMs: forever });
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
  t.deepEqual(await space.readMany([m.rest], { states: ['ready', 'waiting'] }), [['order', 1]]);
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
  await space.read(['join'], { states: ['waiting'], waitMs: forever });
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
    const none = await claim.waitFor('parts', ['part'], { count: 2, waitMs: 60_000 });
    return [['done', none === undefined]];
  });
  await space.write(['part']);
  await waiting(space, 1);
  await node.advance(90_000);
  t.is(
    metaOf(await space.readIfExists(order, { id, states: ['waiting'] }))?.job?.wait?.name,
    'parts',
  );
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

test('a cancel, a deadline and a delete end a wait, and its matches stay [5.26, 5.33]', async (t) => {
  const { node, space } = await startHouse(t);
  const handler = async (_: unknown, claim: Claim<unknown>): Promise<void> => {
    await claim.waitFor('answer', ['answer']);
    t.fail();
  };
  space.worker(order, handler, { onDead, deadlineMs: 60_000 });
  await space.writeMany([1, 2, 3].map((id) => ['order', id]));
  for (const id of [1, 2, 3]) await waiting(space, id);
  t.is(await space.jobs.redrive(order), 0);
  await space.cancel(['order', 1], { reason: 'enough' });
  t.deepEqual(await space.take(done), ['done', 'enough']);
  await space.delete(['order', 2]);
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

test('a put cannot make a job too large for its matches [5.33, 15.6]', async (t) => {
  const { space } = await startHouse(t);
  const job = ['order', m.rest] as const;
  await space.define('order', { key: 1, unique: true });
  await space.write(['order', 1]);
  space.worker(job, async (_, claim) => {
    await claim.waitFor('parts', ['part', m.bytes], { count: 3 });
    await claim.transact('report', (tx) => tx.write(['complete']));
    await claim.sleep('rest', 3_600_000);
  });
  for (const _ of [1, 2, 3]) await space.write(['part', new Uint8Array(900_000)]);
  await space.take(['complete']);
  await waiting(space, 1);
  const large = ['order', 1, new Uint8Array(600_000)];
  const tooLarge = { message: /would have more than 3 MiB/ };
  await t.throwsAsync(space.put(large), tooLarge);
  await t.throwsAsync(
    space.transact((tx) => {
      tx.write(['first']);
      tx.put(large);
    }),
    tooLarge,
  );
  t.is(await space.count(['first']), 0);
});

test('a wait that could not work is an error [5.32]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['order', 0]);
  const own = await space.claim(order);
  await t.throwsAsync(own.sleep('pause', 1), { message: /it has no worker/ });
  const ways: [RegExp, (claim: Claim<unknown>) => Promise<unknown>][] = [
    [/another wait runs/, (its) => Promise.race([its.waitFor('a', ['a']), its.sleep('b', 1)])],
    [/a step or/, (its) => its.step('outer', () => its.sleep('inner', 1))],
  ];
  const handler = async ([, at]: readonly [string, number], claim: Claim<unknown>) =>
    void (await ways[at - 1]?.[1](claim));
  space.worker(order, handler, { onDead, onFailure, maxErrors: 1 });
  for (const [at, [message]] of ways.entries()) {
    await space.write(['order', at + 1]);
    t.regex(String(await space.take(done)), message);
  }
});

test('a match that is already there wins, however short the wait is [5.32]', async (t) => {
  const { node, client, space } = await startHouse(t);
  await splitTag(client, space.name, 'veto');
  const limits = [{ waitMs: -5 }, { waitMs: 0 }, { waitMs: 1 }, { until: new Date(0) }];
  const ids = Array.from({ length: 24 }, (_, id) => id);
  await space.writeMany(ids.filter((id) => id % 3 > 0).map((id) => ['veto', id, id]));
  await space.writeMany(ids.map((id) => ['order', id]));
  space.worker(
    order,
    async ([, id], claim) => {
      const veto = await claim.waitFor('veto', ['veto', m.int, id], limits[id % limits.length]);
      return [['done', id, veto !== undefined]];
    },
    { concurrency: ids.length },
  );
  const ended = await advanceUntil(node, space.takeMany(done, { min: ids.length, orderBy: 1 }));
  t.deepEqual(
    ended,
    ids.map((id) => ['done', id, id % 3 > 0]),
  );
});

test('matches that an order or a rate holds back win at the timeout, also after splits [5.32, 6.17]', async (t) => {
  const { node, client, space } = await startHouse(t);
  await space.define('order', { key: 1 });
  await space.define('veto', { key: 1, ordered: true, rate: { perKey: '1/d' } });
  const ids = Array.from({ length: 24 }, (_, id) => id);
  await space.writeMany(
    ids.flatMap((id) =>
      [
        ['order', id],
        ['veto', id],
        ['veto', id],
      ].slice(0, 2 + (id % 2)),
    ),
  );
  space.worker(order, async ([, id], claim) => {
    const vetoes = await claim.waitFor('vetoes', ['veto', id], { count: 2, waitMs: 600_000 });
    return [['done', id, vetoes?.length ?? 0]];
  });
  for (const id of ids) await waiting(space, id);
  for (const tag of ['veto', 'veto', 'veto', 'order'])
    await client.admin.splitPartition({ space: space.name, tag });
  await node.advance(600_000);
  const ended = await advanceUntil(node, space.takeMany(done, { min: ids.length, orderBy: 1 }));
  t.deepEqual(
    ended,
    ids.map((id) => ['done', id, 2 * (id % 2)]),
  );
});

test('a redrive of waiting jobs gives waits their new template, and keeps their timeouts [5.34]', async (t) => {
  const { node, space, changes } = await startHouse(t);
  const deploy = (...rest: [] | [typeof m.rest]) =>
    space.worker(order, async ([, id], claim) => {
      if (id === 3) await claim.sleep('pause', 900_000);
      const answer = await claim.waitFor('answer', ['answer', id, ...rest], { waitMs: 100_000 });
      return [['done', id, answer !== undefined]];
    });
  const old = deploy();
  await space.writeMany([1, 2, 3].map((id) => ['order', id]));
  for (const id of [1, 2, 3]) await waiting(space, id);
  const { due } = metaOf(await waiting(space, 2))?.job ?? {};
  await old.close();
  await node.advance(5_000);
  deploy(m.rest);
  await space.write(['answer', 1, 'by ann']);
  // A merge wakes waiting jobs too.
  t.true((await space.jobs.redrive(order, { states: ['waiting'] })) === 2 || changes() > 0);
  t.deepEqual(await space.take(done), ['done', 1, true]);
  const other = metaOf(await waiting(space, 2));
  t.true((other && (await space.jobs.redrive(other))) === 1 || changes() > 0);
  t.deepEqual(metaOf(await waiting(space, 2))?.job?.due, due);
});

test('an old worker leaves a job whose wider wait has taken a new kind of signal [5.34]', async (t) => {
  const { node, space } = await startHouse(t);
  // As in docs/guides/change-a-job.md.
  const handler = async (_: unknown, claim: Claim<unknown>) => {
    const stored = claim.steps.get('answer');
    const hasTimedOut = stored !== undefined && stored.result === undefined;
    const answer = hasTimedOut ? undefined : await claim.waitFor('answer', ['answer', m.rest]);
    return [['done', answer !== undefined]];
  };
  const deployed = space.worker(order, handler);
  await space.write(['order', 1]);
  await waiting(space, 1);
  await deployed.close();
  await space.write(['answer', 'by ann']);
  await space.write(['order', 2]);
  const old = space.worker(
    order,
    async (_, claim) => {
      await claim.waitFor('answer', ['answer'], { waitMs: 0 });
      throw new Error('it has timed out');
    },
    { onFailure },
  );
  for (const id of [1, 2]) {
    const failed = { states: ['delayed'], failed: true, waitMs: forever } as const;
    const { job } = metaOf(await advanceUntil(node, space.read(['order', id], failed))) ?? {};
    t.regex(String(job?.reasons), id === 1 ? /different template/ : /timed out/);
  }
  await old.close();
  space.worker(order, handler);
  for (const isAnswered of [true, false])
    t.truthy(await advanceUntil(node, space.take(['done', isAnswered])));
});

test('a wait accepts a Date from another realm, such as that of Jest [5.32]', async (t) => {
  const { node, space } = await startHouse(t);
  const handler = async (_: unknown, claim: Claim<unknown>) => {
    await claim.sleep('pause', { until: runInNewContext('new Date(0)') });
    return [['done']];
  };
  space.worker(order, handler, { onDead, onFailure, maxErrors: 1 });
  await space.write(['order', 1]);
  t.deepEqual(await advanceUntil(node, space.take(done)), ['done']);
});

test('a stored step never answers another question, even if the handler catches the error [5.34]', async (t) => {
  const { node, space } = await startHouse(t);
  type Ask = (claim: Claim<unknown>) => Promise<unknown>;
  const step: Ask = (its) => its.step('x', () => {});
  const sleep: Ask = (its) => its.sleep('x', 0);
  const match: Ask = (its) => its.waitFor('x', ['yes']);
  const timeout: Ask = (its) => its.waitFor('x', ['no'], { waitMs: 0 });
  const changes: [string, Ask, Ask][] = [
    ['method', step, sleep],
    ['method', sleep, timeout],
    ['method', match, step],
    ['count', match, (its) => its.waitFor('x', ['yes'], { count: 2 })],
    ['template', match, timeout],
    ['template', timeout, match],
  ];
  await space.writeMany(changes.map(() => ['yes']));
  const handler = async ([, at]: readonly [string, number], claim: Claim<unknown>) => {
    await changes[at]?.[claim.steps.has('deploy') ? 2 : 1](claim).catch(() => {});
    await claim.sleep('deploy', 0);
    return [['done', await claim.step('ship', () => 'shipped')]];
  };
  space.worker(order, handler, { onDead, onFailure, maxErrors: 1 });
  for (const [at, [part]] of changes.entries()) {
    await space.write(['order', at]);
    t.regex(
      String(await advanceUntil(node, space.take(done))),
      new RegExp(`"x" was stored with a different ${part}`),
    );
  }
});

for (const definition of [
  { rate: { total: '1/h' } },
  { key: 1, rate: { perKey: '1/h' } },
  { key: 1, ordered: true, rate: { perKey: '1/h', total: '1/h' } },
] as const)
  test(`a wake-up needs no room in a rate, but a retry does: ${JSON.stringify(definition)} [7.9]`, async (t) => {
    const { node, space } = await startHouse(t);
    await space.define('order', { ...definition, priority: 2 });
    await space.write(['order', 1, 0]);
    const runs: number[] = [];
    const handler = async (
      [, , priority]: readonly [string, number, number],
      claim: Claim<unknown>,
    ) => {
      runs.push(priority);
      // This job comes first, but has no room in the rate.
      await claim.step('rival', async () => void (await space.write(['order', 1, 9])));
      for (const name of ['first', 'second']) await claim.sleep(name, 10);
      throw new Failure('again', { retryInMs: 1_000 });
    };
    space.worker(['order', m.int, m.int], handler, { onFailure });
    await advanceUntil(
      node,
      space.read(['order', 1, 0], { states: ['delayed'], failed: true, waitMs: 120_000 }),
    );
    await node.advance(2_000);
    t.deepEqual(runs, [0, 0, 0]);
  });

test('`onDead` can undo each step of a job whose steps are full [5.20]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['order', 1]);
  const receipt = (): string => 'x'.repeat(20_000);
  const handler = async (_: unknown, claim: Claim<unknown>): Promise<void> => {
    for (let part = 0; ; part += 1) await claim.step(`charge ${part}`, receipt);
  };
  space.worker(order, handler, {
    onFailure,
    onDead: async (_, reason, claim) => {
      for (const name of claim.steps.keys()) await claim.step(`undo ${name}`, receipt);
      return [['done', reason]];
    },
  });
  t.regex(String(await space.take(done)), /limit 262144/);
});

test('a job is waiting while it waits for tuples or in a transaction, and delayed while it sleeps [3.16]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([1, 2, 3].map((id) => ['order', id]));
  await using _worker = space.worker(order, async ([, id], claim) => {
    if (id === 1) await claim.waitFor('answer', ['answer'], { waitMs: 3_600_000 });
    else if (id === 2) await claim.complete((tx) => tx.take(['seat']));
    else await claim.sleep('pause', 3_600_000);
  });
  const found = await Promise.all([1, 2, 3].map((id) => waiting(space, id)));
  const [first, , last] = found.map((tuple) => metaOf(tuple));
  t.is(first?.state, 'waiting');
  t.truthy(first?.job?.due);
  t.is(last?.state, 'delayed');
  await space.read(['order', 2], { states: ['waiting'], waitMs: forever });
  t.is(await space.count(order), 3);
  t.is(await space.jobs.redrive(order), 0, 'they have not failed');
  t.is(await space.jobs.redrive(order, { states: ['delayed'] }), 0);
});
