/** Programs that share scarce things: large and small jobs, two things at once, crowds, and hostile places (semantics 16). */
import { t as m, metaOf, type Space, type Transaction } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import test from 'ava';
import { present } from '../../src/base/assert.ts';
import type { TupleId } from '../../src/base/ids.ts';
import { decodePlace, encodePlace } from '../../src/edge/codecs/check-codec.ts';
import type { Place } from '../../src/schema/gen/log.ts';
import { methods } from '../gateway/client.ts';
import { type House, jobs, shareNodes, startHouse } from './house.ts';
import { Barrier, Market, numbers, seats, type Thing, wayNamed } from './ways-to-wait.ts';

shareNodes();

const crowd = process.env['FULL_LENGTH'] === 'on' ? 10_000 : 2_000;
const take = wayNamed('take');

/** Things that jobs borrow, as a pool and as a counter. */
interface Resource {
  create(space: Space, tag: string, overtake: boolean): Promise<unknown>;
  borrow(tx: Transaction, tag: string, amount: number): unknown;
  add(tx: Transaction, tag: string, amount: number): void;
  free(space: Space, tag: string): Promise<unknown>;
}

const resources: Record<Thing, Resource> = {
  pool: {
    create: (space, tag, overtake) => space.define(tag, { overtake }),
    borrow: (tx, tag, min) => tx.takeMany([tag], { min, limit: min }),
    add: (tx, tag, amount) => tx.writeMany(numbers(amount).map(() => [tag])),
    free: (space, tag) => space.count([tag]),
  },
  counter: {
    create: async (space, tag, overtake) => {
      await space.define(tag, { key: 1, unique: true, overtake });
      await space.put([tag, 'all', 0]);
    },
    borrow: (tx, tag, amount) =>
      tx.increment([tag, 'all', m.atLeast(amount)], 2, -amount, { wait: true }),
    add: (tx, tag, amount) => tx.increment([tag, 'all', m.int], 2, amount),
    free: async (space, tag) => (await space.get(tag, 'all'))?.[2],
  },
};

function untilWaiting(market: Market, tag: string, count: number): Promise<void> {
  const waiting = () => market.finish(market.space.count([tag, m.rest], { states: ['waiting'] }));
  return market.until(`${count} jobs wait`, async () => (await waiting()) === count);
}

/** Four small trainings run when a large one comes. Then one ends whenever one comes. Returns how many start before it. */
async function startsBeforeLarge(
  market: Market,
  resource: Resource,
  overtake: boolean,
): Promise<number> {
  const { space } = market;
  const [large, smallCount] = [4, 300];
  const started: number[] = [];
  const running: Barrier[] = [];
  let runs = 0;
  await market.finish(resource.create(space, 'gpu', overtake));
  await market.finish(space.transact((tx) => resource.add(tx, 'gpu', 8)));
  const worker = space.worker(
    ['training', m.int, m.int],
    async ([, id, gpus], claim) => {
      runs = Math.max(runs, id + 1);
      await claim.transact('borrow', async (tx) => void (await resource.borrow(tx, 'gpu', gpus)));
      const end = new Barrier();
      started.push(id);
      running.push(end);
      await end.pass();
      await claim.complete((tx) => resource.add(tx, 'gpu', gpus));
    },
    { concurrency: 16 },
  );
  const all = numbers(large + 1 + smallCount);
  for (const id of all) {
    await market.finish(space.write(['training', id, id === large ? 8 : 1]));
    await market.until(`training ${id} has asked`, () => runs > id);
    if (id < large || (overtake && id > large))
      await market.until(`training ${id} runs`, () => started.includes(id));
    else if (id === large) await untilWaiting(market, 'training', 1);
    if (id > large) running.shift()?.open();
  }
  await market.until('all trainings have ended', async () => {
    for (const end of running.splice(0)) end.open();
    return (await market.finish(space.count(['training', m.rest]))) === 0;
  });
  await market.finish(worker.close());
  return started.indexOf(large) - large;
}

for (const [thing, resource] of Object.entries(resources)) {
  test(`${thing}: with overtake: false, a job gets all 8 GPUs although 300 small ones keep coming [16.4]`, (t) =>
    Market.run(t, take, {}, async (market) => {
      t.is(await startsBeforeLarge(market, resource, false), 0);
      t.is(await resource.free(market.space, 'gpu'), 8);
    }));

  test(`${thing}: by default, 300 small jobs pass one that needs all 8 GPUs [16.4]`, (t) =>
    Market.run(t, take, {}, async (market) => {
      t.is(await startsBeforeLarge(market, resource, true), 300);
      t.is(await resource.free(market.space, 'gpu'), 8);
    }));

  for (const partitions of [1, 16])
    test(`${thing}: jobs that ask for two strict things in opposite orders all finish, in ${partitions} partitions [16.4]`, (t) =>
      Market.run(
        t,
        take,
        { house: { partitions, needsOneNode: 'a cluster adds nothing' } },
        async (market) => {
          const { space } = market;
          const tags = ['gpu', 'disk'];
          const done: number[] = [];
          for (const tag of tags) await market.finish(resource.create(space, tag, false));
          space.worker(
            ['training', m.int],
            async ([, id], claim) => {
              const amount = 1 + (id % 3);
              await claim.transact('borrow', async (tx) => {
                for (const tag of id % 2 === 0 ? tags : tags.toReversed())
                  await resource.borrow(tx, tag, amount);
              });
              await claim.complete((tx) => {
                for (const tag of tags) resource.add(tx, tag, amount);
              });
              done.push(id);
            },
            { concurrency: 8 },
          );
          await market.finish(space.writeMany(numbers(30).map((id) => ['training', id])));
          await untilWaiting(market, 'training', 30);
          for (const tag of tags) {
            await market.finish(space.transact((tx) => resource.add(tx, tag, 3)));
            await market.settle();
          }
          for (const id of numbers(30))
            await market.until(`${id + 1} are done`, () => done.length > id);
          t.deepEqual(await Promise.all(tags.map((tag) => resource.free(space, tag))), [3, 3]);
        },
      ));
}

async function writeCrowd(market: Market, tag: string): Promise<void> {
  for (let first = 0; first < crowd; first += 1_000)
    await market.finish(market.space.writeMany(numbers(1_000).map((at) => [tag, first + at])));
}

/** For work that needs no timer, and takes longer than `Market.until` is patient. */
async function whileClockStands(market: Market, isOver: () => boolean): Promise<void> {
  while (!isOver()) await market.advance(0);
}

const oneNode = { house: { needsOneNode: 'its clock must stand still' } };

test(`a gate that opens lets ${crowd} readers through side by side, and without a timer [16.3]`, (t) =>
  Market.run(t, take, oneNode, async (market) => {
    const { space } = market;
    const counts = { runs: 0, passed: 0, atOnce: 0, atOnceMax: 0 };
    await writeCrowd(market, 'visitor');
    space.worker(
      ['visitor', m.int],
      async (_, claim) => {
        await claim.complete(async (tx) => {
          counts.runs += 1;
          await tx.read(['gate', 'open']);
          counts.atOnce += 1;
          counts.atOnceMax = Math.max(counts.atOnceMax, counts.atOnce);
        });
        counts.atOnce -= 1;
        counts.passed += 1;
      },
      { concurrency: 256 },
    );
    await whileClockStands(market, () => counts.runs === crowd);
    await untilWaiting(market, 'visitor', crowd);
    await space.write(['gate', 'open']);
    await whileClockStands(market, () => counts.passed === crowd);
    t.is(counts.runs, 2 * crowd);
    t.true(counts.atOnceMax > 64, `only ${counts.atOnceMax} readers passed at a time`);
  }));

test(`${crowd} jobs without a worker delay a later waiter for about a second, and keep their places [16.5]`, (t) =>
  Market.run(t, take, oneNode, async (market) => {
    const { space } = market;
    const served: number[] = [];
    let runs = 0;
    const startWorker = () =>
      space.worker(
        ['visitor', m.int],
        async ([, id], claim) => {
          runs += 1;
          await claim.complete((tx) => tx.take(seats));
          served.push(id);
        },
        { concurrency: 64 },
      );
    await writeCrowd(market, 'visitor');
    const worker = startWorker();
    await whileClockStands(market, () => runs === crowd);
    await untilWaiting(market, 'visitor', crowd);
    await market.finish(worker.close());
    await market.advance(20);
    await market.joinAll(['later', 'next', 'last']);
    for (const [at, delayMsMax] of [1_500, 100].entries()) {
      const beganMs = market.elapsedMs;
      await market.supply();
      await market.untilServed(at + 1);
      t.true(market.elapsedMs - beganMs < delayMsMax, `it took ${market.elapsedMs - beganMs} ms`);
    }
    startWorker();
    await untilWaiting(market, 'visitor', crowd);
    await market.settle();
    await market.supply();
    await market.until('a job is served', () => served.length > 0);
    t.deepEqual([served, market.served], [[0], ['later', 'next']]);
  }));

test('a job keeps its turn if a worker gives it back before it has begun [16.2]', (t) =>
  Market.run(t, take, oneNode, async (market) => {
    const { space, house } = market;
    const startWorker = () =>
      space.worker(
        ['visitor'],
        async (_, claim) => void (await claim.complete((tx) => tx.take(seats))),
      );
    const worker = startWorker();
    await space.write(['visitor']);
    await untilWaiting(market, 'visitor', 1);
    await market.finish(worker.close());
    await market.advance(20);
    await market.join('later');
    await market.supply();
    const { id, revision } = present(
      metaOf((await space.claim(['visitor'])).tuple),
      'it has an id',
    );
    const action = { kind: 'release', value: { unstarted: true } } as const;
    const settlement = { claim: { tupleId: id, revision }, action };
    await house.bare.call(methods.settle, { space: jobs, settlement });
    await market.advance(100);
    startWorker();
    await market.until('the job is done', async () => (await space.count(['visitor'])) === 0);
    t.deepEqual(market.served, []);
  }));

test('waiting jobs keep their order through a restart, ahead of new calls [16.2]', async (t) => {
  const order = ['order', m.int, m.int] as const;
  const work = (space: Space) =>
    space.worker(order, ([, id], claim) =>
      claim.complete(async (tx) => tx.write(['served', id, (await tx.take(seats))[1]])),
    );
  const needsOneLayout = 'the order is approximate after a split';
  const first = await startHouse(t, { needsOneLayout });
  await first.space.define('order', { priority: 2 });
  const worker = work(first.space);
  for (const [id, priority] of [0, 5, 0, 9].entries()) {
    await first.space.write(['order', id, priority]);
    await first.space.read(['order', id, priority], { states: ['waiting'] });
  }
  await first.node.advance(20);
  await worker.close();
  await first.client.close();
  await first.node.close();

  const { node, space } = await startHouse(t, { disk: first.node.disk, needsOneLayout });
  work(space);
  const call = space.take(seats);
  await node.advance(1_000);
  for (const [seat, id] of [3, 1, 0, 2].entries()) {
    await space.write(['seat', seat, 0]);
    t.deepEqual(await space.take(['served', m.int, m.int]), ['served', id, seat]);
  }
  await space.write(['seat', 4, 0]);
  t.deepEqual(await call, ['seat', 4, 0]);
});

test('a transaction takes the tuples of an ordered key one after the other [15.2]', (t) =>
  Market.run(t, take, { supply: { ordered: true } }, async (market) => {
    const { space } = market;
    const ofKey = (key: number) => ['seat', key, m.int] as const;
    const labelsOf = async (body: (tx: Transaction) => Promise<(readonly unknown[])[]>) =>
      (await space.transact(body)).map(([, , label]) => label);
    // These wait for their second tuple.
    await space.writeMany([0, 1].map((key) => ['seat', key, 1]));
    const twice = labelsOf(async (tx) => [await tx.take(ofKey(0)), await tx.take(ofKey(0))]);
    const many = labelsOf((tx) => tx.takeMany(ofKey(1), { min: 2, limit: 2 }));
    await market.settle();
    await space.writeMany([0, 1, 2].flatMap((key) => [2, 3, 4].map((at) => ['seat', key, at])));
    const drained = labelsOf(async (tx) => {
      const all = [];
      for (let next = await tx.takeIfExists(ofKey(2)); next; next = await tx.takeIfExists(ofKey(2)))
        all.push(next);
      return all;
    });
    t.deepEqual(await market.finish(Promise.all([twice, many, drained])), [
      [1, 2],
      [1, 2],
      [2, 3, 4],
    ]);
  }));

// Places come from clients, so they can be anything.

const onePartition = { house: { partitions: 1, needsOneNode: 'both spaces need the same leader' } };

/** The take of a transaction, without the SDK. */
function bareTake({ bare }: House, space: string, place?: Uint8Array) {
  const transaction = { id: 1, place };
  const request = { template: templateBytes(seats), limit: 1, min: 1, willWait: true };
  return bare.call(methods.read, { ...request, space, forTake: true, transaction });
}

/** Resolves when the transaction should run again. */
function bareWait({ bare }: House, space: string, place: Uint8Array): Promise<unknown> {
  const request = { space, transaction: { id: 1, place }, awaitConflict: true };
  return bare.call(methods.commit, request).catch(() => undefined);
}

test('a place that is used in another space does not disturb its waiter [16.2]', (t) =>
  Market.run(t, take, onePartition, async (market) => {
    const { house } = market;
    await house.client.admin.createSpace('other');
    const { place } = await bareTake(house, jobs);
    const woken: string[] = [];
    void bareWait(house, jobs, place).then(() => woken.push('owner'));
    await market.advance(20);
    await market.join('later');
    void bareWait(house, 'other', place);
    await market.advance(20);
    t.deepEqual(woken, []);

    await market.supply();
    await market.until('the owner is woken', () => woken.length > 0);
    t.deepEqual((await bareTake(house, 'other', place)).found, []);
    await house.bare.call(methods.commit, { space: 'other', transaction: { id: 1, place } });
    await market.advance(20);
    t.deepEqual(market.served, []);
    t.is((await bareTake(house, jobs, place)).found.length, 1);
  }));

test('a made-up place is rejected, or at worst delays the waiters of its own space [16.2]', (t) =>
  Market.run(t, take, onePartition, async (market) => {
    const { house } = market;
    const real = present(decodePlace((await bareTake(house, jobs)).place, ''), 'it must wait');
    await market.join('job', { way: wayNamed('tx.take in a job') });
    await market.join('call');
    const job = await market.space.read(['order', 'job', m.rest], { states: ['waiting'] });
    const { need } = real;
    const amount = { field: 2, delta: -1 };
    const earlier = [{ tuple: 1 as TupleId, field: 2, delta: Number.NaN }];
    const forgeries: readonly Partial<Place>[] = [
      { owner: metaOf(job)?.id ?? 0, isJob: true },
      { owner: metaOf(job)?.id ?? 0 },
      { sinceMs: 0, priority: Number.POSITIVE_INFINITY },
      { sinceMs: 2 ** 52, priority: Number.NaN },
      { priority: 'high' },
      { need: { ...need, count: 0 } },
      { need: { ...need, count: 2 ** 31, isStrict: true } },
      { need: { ...need, takes: false, count: 5 } },
      { need: { ...need, template: 'no template' } },
      { need: { ...need, amount } },
      { need: { ...need, takes: false, amount: { ...amount, field: 200 } } },
      { need: { ...need, takes: false, amount: { ...amount, delta: 'one' } } },
      { need: { ...need, takes: false, amount: { ...amount, delta: 1e308, earlier } } },
      { kept: [need, need] },
    ];
    const places = forgeries.map((each, at) => encodePlace({ ...real, owner: at + 1, ...each }));
    const garbage = Uint8Array.of(255, 1, 2);
    t.like(
      await house.bare.failure(methods.commit, {
        space: jobs,
        transaction: { id: 1, place: garbage },
      }),
      {
        reason: 'REQUEST_INVALID',
      },
    );
    for (const place of places.flatMap((each) => each ?? [])) {
      await bareTake(house, jobs, place).catch(() => undefined);
      const commit = { space: jobs, transaction: { id: 1, place } };
      await house.bare.call(methods.commit, commit).catch(() => undefined);
      void bareWait(house, jobs, place);
    }
    await market.advance(6_000);
    t.deepEqual(await market.deliverFor('job', 'call'), ['job', 'call']);
  }));

test('an increment that does not wait says that it must not overtake [15.4, 16.4]', async (t) => {
  const { space } = await startHouse(t);
  const atLeast = (amount: number) => ['gpus', 'all', m.atLeast(amount)] as const;
  await space.define('gpus', { key: 1, unique: true, overtake: false });
  await space.put(['gpus', 'all', 5]);
  await space.write(['training']);
  await using _worker = space.worker(['training'], (_, claim) =>
    claim.complete((tx) => tx.increment(atLeast(8), 2, -8, { wait: true })),
  );
  while ((await space.count(['training'], { states: ['waiting'] })) === 0);
  const borrow = space.transact((tx) => tx.increment(atLeast(1), 2, -1));
  t.like(await t.throwsAsync(borrow, { message: /forbids overtaking/ }), {
    reason: 'CONDITION_FAILED',
  });
});
