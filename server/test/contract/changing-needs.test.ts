/** A waiting job must run as soon as it could commit, whatever has made that possible (semantics 16.1). */
import { t as m, type Space, type Transaction, type Writable } from '@tuplet/client';
import test from 'ava';
import { shareNodes } from './house.ts';
import { Barrier, Market, numbers, wayNamed } from './ways-to-wait.ts';

shareNodes();

const increment = wayNamed('tx.increment in a job');
const wait = { wait: true } as const;
const gpus = ['gpus', 'a', m.int, m.rest] as const;

interface Story {
  readonly isUnique?: boolean;
  readonly tuples: readonly (readonly Writable[])[];
  run(tx: Transaction): unknown;
  /** Lets the transaction commit. */
  help(space: Space): Promise<unknown>;
}

const stories: Record<string, Story> = {
  'an earlier increment changes another field of the condition': {
    tuples: [['gpus', 'a', 0, 0]],
    run: (tx) => {
      tx.increment(gpus, 3, 1);
      tx.increment(['gpus', 'a', m.atLeast(1), m.atLeast(1)], 2, -1, wait);
    },
    help: (space) => space.increment(gpus, 2, 1),
  },
  'an earlier increment helps to reach a range': {
    tuples: [['gpus', 'a', 0]],
    run: (tx) => {
      tx.increment(gpus, 2, 5);
      tx.increment(['gpus', 'a', m.between(6, 100)], 2, -6, wait);
    },
    help: (space) => space.increment(gpus, 2, 1),
  },
  'an earlier increment helps to reach a value': {
    tuples: [['gpus', 'a', 5]],
    run: (tx) => {
      tx.increment(gpus, 2, -1);
      tx.increment(['gpus', 'a', 0], 2, 10, wait);
    },
    help: (space) => space.increment(gpus, 2, -4),
  },
  'an earlier increment has emptied another record': {
    tuples: [
      ['gpus', 'b', 3],
      ['gpus', 'a', 0],
    ],
    run: (tx) => numbers(2).map(() => tx.increment(['gpus', m.string, m.atLeast(3)], 2, -3, wait)),
    help: (space) => space.increment(gpus, 2, 3),
  },
  'an earlier increment can now choose another record': {
    tuples: [
      ['gpus', 'a', 0],
      ['gpus', 'b', 1],
    ],
    run: (tx) =>
      [m.string, 'b'].map((model) => tx.increment(['gpus', model, m.atLeast(1)], 2, -1, wait)),
    help: (space) => space.increment(gpus, 2, 1),
  },
  'an earlier increment can now choose the record that it waits for': {
    tuples: [
      ['gpus', 'a', 0, 0],
      ['gpus', 'b', 0, 1],
    ],
    run: (tx) => {
      tx.increment(['gpus', m.string, m.int, m.atLeast(1)], 2, 1);
      tx.increment(['gpus', 'a', m.atLeast(1), m.int], 2, -1, wait);
    },
    help: async (space) => {
      await space.increment(['gpus', 'b', m.int, m.int], 3, -1);
      await space.increment(gpus, 3, 1);
    },
  },
  'the record of an earlier increment is written anew': {
    isUnique: true,
    tuples: [['gpus', 'a', 0]],
    run: (tx) => {
      tx.increment(gpus, 2, 5, wait);
      tx.increment(['gpus', 'a', m.atLeast(6)], 2, -6, wait);
    },
    help: async (space) => space.write([...(await space.take(gpus)).slice(0, 2), 1]),
  },
  'the earlier increments are floats that round': {
    tuples: [['gpus', 'a', 1.2]],
    run: (tx) =>
      [0.1, 0.7, 0.4].map((part) => tx.increment(['gpus', 'a', m.atLeast(part)], 2, -part, wait)),
    help: (space) => space.increment(['gpus', 'a', m.any], 2, 0.5),
  },
  'an earlier increment is too large for a float': {
    tuples: [['gpus', 'a', 2n ** 60n]],
    run: (tx) =>
      numbers(2).map(() =>
        tx.increment(['gpus', 'a', m.atLeast(2n ** 60n)], 2, -(2n ** 60n), wait),
      ),
    help: (space) => space.increment(['gpus', 'a', m.any], 2, 2n ** 60n),
  },
  'there are hundreds of earlier increments': {
    tuples: [['gpus', 'a', 899]],
    run: (tx) => numbers(900).map(() => tx.increment(['gpus', 'a', m.atLeast(1)], 2, -1, wait)),
    help: (space) => space.increment(gpus, 2, 1),
  },
  'its template is long': {
    tuples: [['gpus', 'a', 0, 'x'.repeat(30_000)]],
    run: (tx) => tx.increment(['gpus', 'a', m.atLeast(1), 'x'.repeat(30_000)], 2, -1, wait),
    help: (space) => space.increment(gpus, 2, 1),
  },
  'the price that it has read falls': {
    tuples: [
      ['gpus', 'a', 2],
      ['price', 5],
    ],
    run: async (tx) => {
      const [, price] = await tx.read(['price', m.int]);
      tx.increment(['gpus', 'a', m.atLeast(price)], 2, -price, wait);
    },
    help: (space) => space.increment(['price', m.int], 1, -4),
  },
  'the tuple that it has taken is replaced by one that needs something else': {
    tuples: [
      ['plan', 'x'],
      ['part', 'y'],
    ],
    run: async (tx) => tx.take(['part', (await tx.take(['plan', m.string]))[1]]),
    help: async (space) => space.write([(await space.take(['plan', 'x']))[0], 'y']),
  },
};

function untilJobs(market: Market, count: number, state: 'waiting' | 'any'): Promise<void> {
  const options = state === 'any' ? {} : { states: [state] };
  const jobs = () => market.finish(market.space.count(['job', m.rest], options));
  return market.until(`${count} jobs are left`, async () => (await jobs()) === count);
}

/** A listing leaves out long templates. */
function untilCallWaits(market: Market): Promise<void> {
  return market.until('the call waits', async () => {
    const { queues, isTruncated } = await market.finish(market.space.waitQueues());
    return queues.length > 0 || isTruncated;
  });
}

for (const [title, { isUnique, tuples, run, help }] of Object.entries(stories)) {
  test(`a waiting job commits if ${title} [16.1]`, (t) =>
    Market.run(t, increment, {}, async (market) => {
      const { space } = market;
      let runs = 0;
      if (isUnique) await market.finish(space.define('gpus', { key: 1, unique: true }));
      await market.finish(space.writeMany([...tuples, ['job']]));
      space.worker(['job'], async (_, claim) => {
        runs += 1;
        await claim.complete(async (tx) => void (await run(tx)));
      });
      await untilJobs(market, 1, 'waiting');
      await market.settle();
      t.is(runs, 1);
      await market.finish(help(space));
      await untilJobs(market, 0, 'any');
    }));

  test(`a waiting call commits if ${title} [16.1]`, (t) =>
    Market.run(t, increment, {}, async (market) => {
      const { space } = market;
      if (isUnique) await market.finish(space.define('gpus', { key: 1, unique: true }));
      await market.finish(space.writeMany(tuples));
      const call = space.transact(async (tx) => void (await run(tx)));
      await untilCallWaits(market);
      await market.finish(help(space));
      await t.notThrowsAsync(market.finish(call));
    }));
}

test('a waiting job runs again if an increment lowers what it asks for [16.1]', (t) =>
  Market.run(t, increment, {}, async (market) => {
    const { space } = market;
    await market.supply(1);
    await market.finish(space.write(['job', 8]));
    space.worker(['job', m.int], async ([, amount], claim) => {
      await claim.complete((tx) =>
        tx.increment(['stock', 'tea', m.atLeast(amount)], 2, -amount, wait),
      );
    });
    await untilJobs(market, 1, 'waiting');
    await market.finish(space.increment(['job', 8], 1, -7));
    await untilJobs(market, 0, 'any');
    t.is(await market.left(), 0);
  }));

for (const partitions of [1, 16])
  test(`a busy record wakes few of the jobs that have read it and lack something else, in ${partitions} partitions [16.3]`, (t) =>
    Market.run(
      t,
      increment,
      { house: { partitions, needsOneNode: 'it counts runs' } },
      async (market) => {
        const { space } = market;
        let runs = 0;
        await market.finish(
          space.writeMany([['gpus', 'a', 1], ...numbers(200).map(() => ['job'])]),
        );
        space.worker(['job'], async (_, claim) => {
          await claim.complete(async (tx) => {
            runs += 1;
            await tx.read(['gpus', 'a', m.atLeast(1)]);
            await tx.take(['budget']);
          });
        });
        await untilJobs(market, 200, 'waiting');
        const before = runs;
        for (const at of numbers(20)) {
          await market.finish(space.increment(gpus, 2, at % 2 === 0 ? -1 : 1));
          if (at % 4 === 1) await market.finish(space.write(['budget']));
          await market.advance(250);
        }
        await untilJobs(market, 195, 'any');
        t.true(runs - before <= 40, `20 changes have caused ${runs - before} runs`);
      },
    ));

for (const way of [increment, wayNamed('waitFor')]) {
  test(`${way.name}: a new priority applies to the jobs that already wait [7.14, 16.2]`, (t) =>
    Market.run(t, way, {}, async (market) => {
      await market.join('low');
      await market.join('high', { priority: 9 });
      await market.finish(market.space.define('order', { key: 2, priority: 3, version: 2 }));
      for (const name of ['low', 'high']) await market.untilWaiting(name);
      t.deepEqual(await market.deliverFor('high', 'low'), ['high', 'low']);
    }));

  test(`${way.name}: new fairness applies to the jobs that already wait [7.14, 16.2]`, (t) =>
    Market.run(
      t,
      way,
      { house: { needsOneLayout: 'after a merge, keys begin their turns anew' } },
      async (market) => {
        const names = ['first', 'second', 'third'];
        await market.joinAll(names, { key: 'busy' });
        await market.join('other');
        await market.finish(market.space.define('order', { key: 2, fair: true, version: 2 }));
        for (const name of [...names, 'other']) await market.untilWaiting(name);
        t.deepEqual(await market.deliverFor('first', 'other'), ['first', 'other']);
      },
    ));
}

test('an increment blocks the records that it could use, whatever bounds it has [16.4]', (t) =>
  Market.run(t, increment, {}, async (market) => {
    const { space } = market;
    await market.finish(space.define('gpus', { key: 1, unique: true, overtake: false }));
    await market.finish(
      space.writeMany([['gpus', 'large', 80, 2], ['gpus', 'small', 16, 2], ['job']]),
    );
    space.worker(['job'], async (_, claim) => {
      await claim.complete((tx) =>
        tx.increment(['gpus', m.string, m.atLeast(80), m.between(8, 100)], 3, -8, wait),
      );
    });
    await untilJobs(market, 1, 'waiting');
    await market.settle();
    const borrow = (model: string) =>
      market.finish(space.increment(['gpus', model, m.int, m.between(1, 100)], 3, -1));
    t.deepEqual([await borrow('large'), await borrow('small')], [undefined, 1]);
  }));

test('a job stops blocking a strict record when it has lost its budget [16.4]', (t) =>
  Market.run(t, increment, { supply: { overtake: false } }, async (market) => {
    const { space } = market;
    await market.supply(7);
    await market.finish(space.writeMany([['budget', 8], ['job']]));
    space.worker(['job'], async (_, claim) => {
      await claim.complete((tx) => {
        tx.increment(['budget', m.atLeast(8)], 1, -8, wait);
        tx.increment(['stock', 'tea', m.atLeast(8)], 2, -8, wait);
      });
    });
    await untilJobs(market, 1, 'waiting');
    await market.advance(20);
    await market.join('small');
    for (const _ of numbers(10)) await market.advance(500);
    t.deepEqual(market.served, []);
    await market.finish(space.increment(['budget', m.int], 1, -3));
    await market.untilServed(1);
  }));

test('a job keeps blocking a strict record while it runs again after a change of itself [16.4]', (t) =>
  Market.run(t, increment, { supply: { overtake: false } }, async (market) => {
    await market.join('large', { amount: 4 });
    await market.join('small');
    await market.supply(2);
    await market.finish(market.space.increment(['order', 'large', 'large', m.int], 3, 1));
    await market.untilWaiting('large');
    await market.settle();
    t.deepEqual(market.served, []);
  }));

/** Three GPUs are free, and a job that needs four blocks a small one. `unit` is the amount of a GPU. */
async function blockSmallJob(market: Market, unit: bigint, before: Story['run']): Promise<void> {
  const { space } = market;
  await market.finish(space.define('gpus', { key: 1, unique: true, overtake: false }));
  await market.finish(space.write(['gpus', 'a', 3n * unit, 0]));
  space.worker(['job', m.int], async ([, size], claim) => {
    await claim.complete(async (tx) => {
      const amount = BigInt(size) * unit;
      await before(tx);
      tx.increment(['gpus', 'a', m.atLeast(amount), m.int], 2, -amount, wait);
    });
  });
  for (const [at, size] of [4, 1].entries()) {
    await market.finish(space.write(['job', size]));
    await untilJobs(market, at + 1, 'waiting');
    await market.advance(20);
  }
}

const disturbances: Record<string, (space: Space) => Promise<unknown>> = {
  'its record is written anew': async (space) => space.write(await space.take(['gpus', m.rest])),
  'both get a priority': (space) => space.define('job', { priority: 1 }),
};

for (const [title, disturb] of Object.entries(disturbances))
  for (const unit of [1n, 10n ** 18n])
    test(`with units of ${unit}, a large job keeps blocking a small one if ${title} [16.4]`, (t) =>
      Market.run(t, increment, {}, async (market) => {
        await blockSmallJob(market, unit, (tx) => tx.increment(['gpus', 'a', m.any, m.int], 3, 1));
        await market.finish(disturb(market.space));
        await market.settle();
        await untilJobs(market, 2, 'waiting');
        t.is(await market.finish(market.space.count(['job', 1])), 1);
      }));

test('after a price falls, the waiter with the highest priority runs first [16.2]', (t) =>
  Market.run(t, increment, {}, async (market) => {
    const { space } = market;
    await market.supply(1);
    await market.finish(space.define('job', { priority: 1 }));
    await market.finish(space.write(['price', 5]));
    space.worker(['job', m.int], async ([, priority], claim) => {
      await claim.complete(async (tx) => {
        const [, price] = await tx.read(['price', m.int]);
        tx.increment(['stock', 'tea', m.atLeast(price)], 2, -price, wait);
        tx.write(['sold', priority]);
      });
    });
    for (const priority of numbers(3)) {
      await market.finish(space.write(['job', priority]));
      await untilJobs(market, priority + 1, 'waiting');
    }
    await market.settle();
    await market.finish(space.increment(['price', 5], 1, -4));
    t.deepEqual(await market.finish(space.read(['sold', m.int])), ['sold', 2]);
  }));

test('a job that has taken from an ordered key rarely runs while it lacks something else [16.3]', (t) =>
  Market.run(t, increment, {}, async (market) => {
    const { space } = market;
    let runs = 0;
    await market.finish(space.define('part', { key: 1, ordered: true }));
    await market.finish(space.writeMany([['part', 'a'], ['part', 'a'], ['job']]));
    space.worker(['job'], async (_, claim) => {
      runs += 1;
      await claim.complete(async (tx) => {
        await tx.takeMany(['part', m.string], { min: 1, limit: 5 });
        await tx.take(['budget']);
      });
    });
    await untilJobs(market, 1, 'waiting');
    for (const _ of numbers(10)) await market.advance(300);
    t.is(runs, 2);
  }));

test('a guarded increment can refill a strict record while its waiters are served [16.4]', (t) =>
  Market.run(t, increment, { supply: { overtake: false } }, async (market) => {
    const barrier = new Barrier();
    await market.join('reader', { way: wayNamed('tx.read with put in a job') });
    await market.join('next');
    Object.assign(market.waiter('reader'), { barrier });
    await market.supply(2);
    const refill = market.space.increment(['stock', 'tea', m.atMost(7)], 2, 1);
    await market.advance(100);
    barrier.open();
    t.not(await market.finish(refill), undefined);
  }));

test('a woken transaction that keeps reading holds up a take for at most 8 s [16.5]', (t) =>
  Market.run(t, increment, { house: { needsOneNode: 'it measures time' } }, async (market) => {
    const { space } = market;
    let isWoken = false;
    const aborter = new AbortController();
    const busy = space.transact(
      async (tx) => {
        await tx.read(['gate']);
        isWoken = true;
        for (;;) await tx.readIfExists(['nothing']).then(() => market.advance(300));
      },
      { signal: aborter.signal },
    );
    busy.catch(() => undefined);
    await untilCallWaits(market);
    await space.write(['gate']);
    await market.until('it runs again', () => isWoken);
    const beganMs = market.elapsedMs;
    await space.take(['gate']);
    aborter.abort();
    t.true(market.elapsedMs - beganMs < 9_000, `it took ${market.elapsedMs - beganMs} ms`);
  }));
