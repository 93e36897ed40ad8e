/** Transactions (semantics §15). Most tests run on one partition, and with their records in four. */

import { AsyncResource } from 'node:async_hooks';
import { setTimeout as pause } from 'node:timers/promises';
import { t as m, metaOf, type Space, type Transaction, TupletError } from '@tuplet/client';
import type { CommitRequestInit } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { methods } from '../gateway/client.ts';
import { any, template } from '../router/bench.ts';
import { advanceUntil, type House, startHouse } from './house.ts';

const bank = 'bank';
const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

interface Bank extends House {
  /** Has the unique tag `record`. */
  readonly space: Space;
}

function testInLayouts(
  title: string,
  body: (t: ExecutionContext, house: Bank) => Promise<void>,
): void {
  for (const isSplit of [false, true])
    test(
      title.replace(/ \[/, `, ${isSplit ? 'after splits' : 'in one partition'} [`),
      async (t) => {
        const house = await startHouse(t);
        const { admin } = house.client;
        await admin.createSpace(bank, { spread: isSplit });
        const space = house.client.space(bank);
        await space.define('record', { key: 1, unique: true });
        if (isSplit) {
          await space.writeMany(range(100).map((key) => ['record', key]));
          for (const _ of range(3)) await admin.splitPartition({ space: bank, tag: 'record' });
          await space.delete(['record', m.int]);
        }
        // Holds and pauses end only while time passes.
        await advanceUntil(house.node, body(t, { ...house, space }));
      },
    );
}

function amountOf(record: readonly unknown[] | undefined): number {
  return Number(record?.[2] ?? 0);
}

async function errorOf(t: ExecutionContext, call: Promise<unknown>): Promise<TupletError> {
  return await t.throwsAsync(call, { instanceOf: TupletError });
}

async function until(isTrue: () => Promise<boolean>): Promise<void> {
  while (!(await isTrue())) await pause(10);
}

testInLayouts(
  'transfers in opposite orders all end, and getMany never sees half of one [15.1, 15.3]',
  async (t, { space }) => {
    const keys = range(6);
    await space.writeMany(keys.map((key) => ['record', key, 100]));
    const transfer = (from: number, to: number): Promise<void> =>
      space.transact(async (tx) => {
        tx.put(['record', from, amountOf(await tx.get('record', from)) - 1]);
        tx.put(['record', to, amountOf(await tx.get('record', to)) + 1]);
      });
    let isDone = false;
    const transfers = Promise.all(range(60).map((at) => transfer(at % 6, 5 - (at % 6)))).finally(
      () => {
        isDone = true;
      },
    );
    while (!isDone)
      t.is(
        (await space.getMany('record', keys)).reduce((sum, each) => sum + amountOf(each), 0),
        600,
      );
    await transfers;
    t.deepEqual(
      (await space.getMany('record', keys)).map(amountOf),
      keys.map(() => 100),
    );
  },
);

testInLayouts(
  'of two doctors who each leave only if the other stays, one stays [15.2]',
  async (t, { space }) => {
    const wards = range(10);
    const leave = (ward: number, doctor: number): Promise<void> =>
      space.transact(async (tx) => {
        if ((await tx.count(['record', m.int, ward])) === 2) tx.delete('record', 2 * ward + doctor);
      });
    await space.writeMany(range(20).map((key) => ['record', key, key >> 1]));
    await Promise.all(wards.flatMap((ward) => [leave(ward, 0), leave(ward, 1)]));
    for (const ward of wards) t.is(await space.count(['record', m.int, ward]), 1);
  },
);

testInLayouts(
  'a key that a transaction has found free is free at its commit [15.2]',
  async (t, { space }) => {
    const deposit = (key: number): Promise<void> =>
      space.transact(async (tx) => {
        const old = await tx.get('record', key);
        if (old === undefined) tx.write(['fee', key]);
        tx.put(['record', key, amountOf(old) + 10]);
      });
    await Promise.all(range(32).map((at) => deposit(at % 4)));
    t.deepEqual((await space.getMany('record', range(4))).map(amountOf), [80, 80, 80, 80]);
    t.is(await space.count(['fee', m.int]), 4);
  },
);

testInLayouts(
  'reads see the earlier changes of their transaction, and nobody else does [15.2]',
  async (t, { space, sdkClient }) => {
    const other = (await sdkClient()).space(bank);
    await space.writeMany(range(4).map((key) => ['record', key, 1]));
    const all = ['record', m.int, m.int] as const;
    await space.transact(async (tx) => {
      tx.delete('record', 0);
      tx.put(['record', 1, 20]);
      tx.increment(['record', 2, m.int], 2, 5);
      tx.write(['record', 9, 3]);
      t.deepEqual((await tx.getMany('record', [0, 1, 2, 3, 9])).map(amountOf), [0, 20, 6, 1, 3]);
      t.deepEqual(
        [await tx.count(all), await tx.sum(all, 2), await tx.min(all, 2), await tx.max(all, 2)],
        [4, 30, 1, 20],
      );
      t.deepEqual((await tx.readMany(all, { orderBy: 2 })).map(amountOf), [1, 3, 6, 20]);
      t.deepEqual(await tx.take(['record', 9, m.int]), ['record', 9, 3]);
      t.is(await tx.readIfExists(['record', 9, m.int]), undefined);
      t.is(await other.sum(all, 2), 4);
    });
    t.is(await other.sum(all, 2), 27);
  },
);

testInLayouts(
  'an error reaches the caller only if the reads that led to it are still valid [15.3]',
  async (t, { client, space, sdkClient, changes }) => {
    const before = changes();
    const other = (await sdkClient()).space(bank);
    await space.writeMany([
      ['record', 1, 0],
      ['stock', 0],
    ]);
    for (const fail of ['throw', 'condition']) {
      let runs = 0;
      await space.put(['record', 1, 0]);
      await space.transact(async (tx) => {
        runs += 1;
        if (amountOf(await tx.get('record', 1)) > 0) return;
        await other.put(['record', 1, 1]);
        if (fail === 'throw') throw new Error('outdated');
        tx.increment(['stock', m.atLeast(1)], 1, -1);
      });
      t.true(runs >= 2 && runs <= 2 + changes() - before, `${runs} runs`);
    }
    const { spaces } = await client.admin.describeCluster({ withSpaces: true });
    const [contended] = spaces.find(({ name }) => name === bank)?.contended ?? [];
    // A new leader counts conflicts from zero.
    if (changes() === before) t.regex(contended?.record ?? '', /record.* 1/);
  },
);

testInLayouts(
  'a failed condition is named, changes nothing, and leaves the claim open [15.4, 15.8]',
  async (t, { space }) => {
    await space.writeMany([
      ...range(8).map((key) => ['record', key, key === 5 ? 0 : 1]),
      ['order', 1],
    ]);
    const claim = await space.claim(['order', m.int]);
    const templates = range(8).map((key) => ['record', key, m.atLeast(1)] as const);
    const soldOut = await errorOf(
      t,
      claim.complete((tx) => {
        for (const template of templates) tx.increment(template, 2, -1);
        tx.write(['shipment', 1]);
      }),
    );
    t.is(soldOut.reason, 'CONDITION_FAILED');
    t.is(soldOut.condition, templates[5]);
    const taken = await errorOf(
      t,
      claim.complete([
        ['shipment', 1],
        ['record', 3, 9],
      ]),
    );
    t.is(taken.reason, 'KEY_EXISTS');
    t.regex(taken.message, /tx\.put/);
    await claim.complete([['sold out', 1]]);
    t.is(await space.sum(['record', m.int, m.int], 2), 7);
    t.deepEqual(await space.readMany([m.string, m.int]), [['sold out', 1]]);
  },
);

testInLayouts(
  'workers sell a stock exactly once, without conflicts [15.4, 15.8]',
  async (t, { space }) => {
    await space.writeMany([['record', 'book', 70], ...range(100).map((id) => ['order', id])]);
    let runs = 0;
    const worker = space.worker(
      ['order', m.int],
      async ([, id], claim) => {
        const sell = claim.complete((tx) => {
          runs += 1;
          tx.increment(['record', 'book', m.atLeast(1)], 2, -1);
          tx.write(['result', id, 'sold']);
        });
        await sell.catch(() => claim.complete([['result', id, 'sold out']]));
      },
      { concurrency: 16 },
    );
    await until(async () => (await space.count(['result', m.int, m.string])) === 100);
    await worker.close();
    t.deepEqual(
      [runs, await space.count(['result', m.int, 'sold']), await space.count(['order', m.int])],
      [100, 70, 0],
    );
    t.is(amountOf(await space.get('record', 'book')), 0);
  },
);

testInLayouts(
  'a record keeps its id and has one event, however it is changed [15.5]',
  async (t, { space }) => {
    const record = ['record', 1, m.int] as const;
    const { id } = await space.write(['record', 1, 0], { leaseMs: 3_600_000 });
    const events = await space.notify(record);
    const ways = [
      () => space.increment(record, 2),
      () => space.put(['record', 1, 2]),
      () =>
        space.transact(async (tx) => tx.write(['record', 1, amountOf(await tx.take(record)) + 1])),
      () =>
        space.transact((tx) => {
          tx.delete('record', 1);
          tx.write(['record', 1, 0]);
          tx.increment(record, 2, 4);
        }),
      async () => (await space.claim(record)).complete([['record', 1, 5]]),
    ];
    for (const [at, change] of ways.entries()) {
      await change();
      const found = await space.readIfExists(record);
      t.deepEqual(
        [found?.[2], metaOf(found)?.id, metaOf(found)?.leaseEnd !== undefined],
        [at + 1, id, at < 2],
      );
    }
    await space.delete('record', 1);
    const kinds: string[] = [];
    for await (const { kind } of events) {
      if (kind !== 'claimed' && kind !== 'completed') kinds.push(kind);
      if (kind === 'deleted') break;
    }
    t.deepEqual(kinds, [...ways.map(() => 'replaced'), 'deleted']);
  },
);

testInLayouts(
  'all reads find a record while it waits as a job, and a put keeps its wait [15.5, 15.6]',
  async (t, { space }) => {
    await space.write(['record', 1, 10]);
    const worker = space.worker(['record', m.int, m.int], async ([, key, amount], claim) => {
      await claim.waitFor('payment', ['payment', key]);
      return [['paid', amount]];
    });
    await until(
      async () => (await space.count(['record', m.int, m.int], { states: ['waiting'] })) === 1,
    );
    await space.put(['record', 1, 20]);
    const record = ['record', 1, 20];
    t.deepEqual(
      [
        await space.get('record', 1),
        await space.readIfExists(record),
        await space.readMany(record),
      ],
      [record, record, [record]],
    );
    await space.write(['payment', 1]);
    t.deepEqual(await space.take(['paid', m.int]), ['paid', 20]);
    await worker.close();
  },
);

testInLayouts(
  'a change of a claimed record waits for the claim, and says so if that takes too long [15.6]',
  async (t, { space }) => {
    await space.write(['record', 1, 0]);
    const claim = await space.claim(['record', 1, m.int]);
    const both = (): Promise<void> =>
      space.transact((tx) => {
        tx.write(['note', 1]);
        tx.put(['record', 1, 1]);
      });
    t.is((await errorOf(t, both())).reason, 'TUPLE_BUSY');
    t.is(await space.count(['note', 1]), 0);
    await Promise.all([both(), claim.release()]);
    t.is(amountOf(await space.get('record', 1)), 1);
  },
);

testInLayouts(
  'the changes of a step happen once, however often its job runs [15.9]',
  async (t, { space }) => {
    await space.writeMany([
      ...range(3).map((seat) => ['record', seat]),
      ...range(3).map((id) => ['booking', id]),
    ]);
    const worker = space.worker(['booking', m.int], async ([, id], claim) => {
      const seat = await claim.transact(
        'hold',
        async (tx) => (await tx.take(['record', m.int]))[1],
      );
      await claim.waitFor('payment', ['payment', id]);
      return [['ticket', seat]];
    });
    await until(async () => (await space.count(['booking', m.int], { states: ['waiting'] })) === 3);
    t.is(await space.count(['record', m.int]), 0);
    await space.writeMany(range(3).map((id) => ['payment', id]));
    for (const seat of range(3)) await space.take(['ticket', seat]);
    await worker.close();
    t.is(await space.count(), 0);
  },
);

testInLayouts(
  'a transaction waits for several things, and locks none meanwhile [15.10]',
  async (t, { space }) => {
    await space.write(['record', 'gpu']);
    const both = space.transact(async (tx) => [
      await tx.take(['record', m.string]),
      await tx.take(['licence', m.int]),
    ]);
    await pause(50);
    await space.write(await space.take(['record', 'gpu']));
    await space.write(['licence', 7]);
    t.deepEqual(await both, [
      ['record', 'gpu'],
      ['licence', 7],
    ]);
    t.is(await space.count(), 0);
    const never = space.transact((tx) => tx.take(['licence', m.int]), { waitMs: 50 });
    t.is((await errorOf(t, never)).reason, 'TUPLE_MISSING');
  },
);

testInLayouts(
  'transactions that take from one pool each get another tuple [15.10]',
  async (t, { space }) => {
    const taken = Promise.all(
      range(40).map(() => space.transact(async (tx) => (await tx.take(['record', m.int]))[1])),
    );
    await space.writeMany(range(20).map((seat) => ['record', seat]));
    for (const seat of range(20)) await space.write(['record', 20 + seat]);
    t.deepEqual(
      (await taken).sort((a, b) => a - b),
      range(40),
    );
  },
);

testInLayouts(
  'jobs that wait in a transaction give up their worker [15.10]',
  async (t, { space }) => {
    await space.writeMany([
      ['record', 'pen', 1],
      ['record', 'book', 0],
    ]);
    await space.writeMany([...range(4).map(() => ['order', 'book']), ['order', 'pen']]);
    const worker = space.worker(['order', m.string], ([, item], claim) =>
      claim.complete(async (tx) => {
        const stock = amountOf(await tx.get('record', item));
        if (stock === 0) await tx.retry();
        tx.put(['record', item, stock - 1]);
        tx.write(['shipment', item]);
      }),
    );
    await space.take(['shipment', 'pen']);
    await space.put(['record', 'book', 4]);
    for (const _ of range(4)) await space.take(['shipment', 'book']);
    await worker.close();
    t.is(await space.count(['order', m.string]), 0);
  },
);

testInLayouts(
  'a transaction that is too large, or calls its space, changes nothing [15.11]',
  async (t, { space }) => {
    const many = space.transact((tx) => tx.writeMany(range(10_002).map((key) => ['record', key])));
    t.is((await errorOf(t, many)).reason, 'REQUEST_TOO_LARGE');
    const mistaken = space.transact(async (tx) => {
      tx.write(['record', 1]);
      await space.write(['record', 2]);
    });
    t.regex((await errorOf(t, mistaken)).message, /tx/);
    t.is(await space.count(), 0);
    await space.transact((tx) => tx.writeMany(range(10_000).map((key) => ['record', key])));
    t.is(await space.count(), 10_000);
  },
);

testInLayouts(
  'a completion whose claim has ended is not told to run again [15.8]',
  async (t, { space, sdkClient }) => {
    const other = (await sdkClient()).space(bank);
    await space.write(['order', 1]);
    const claim = await space.claim(['order', m.int]);
    let runs = 0;
    const completion = claim.complete(async (tx) => {
      runs += 1;
      tx.put(['record', 1, amountOf(await tx.get('record', 1)) + 1]);
      // For the server, this is like an earlier copy of the same commit whose answer was lost.
      await other.put(['record', 1, 1]);
      await other.delete(claim);
    });
    t.deepEqual([(await errorOf(t, completion)).reason, runs], ['CLAIM_LOST', 1]);
  },
);

test('a partition splits at the first try while transactions wait for each other [6.17, 15.3]', async (t) => {
  const { client, node } = await startHouse(t);
  await client.admin.createSpace(bank);
  const space = client.space(bank);
  const tags = ['ann', 'bob', 'cyd', 'dan'];
  for (const tag of tags) await space.define(tag, { key: 1, unique: true });
  for (const tag of tags) {
    const transactions = range(40).map((turn) =>
      space.transact((tx) => {
        for (const at of range(3)) tx.put([tags[(turn + at) % 4] ?? '', turn % 3, turn]);
      }),
    );
    await Promise.race(transactions);
    // The clock stands still, so no timeout ends a transaction that is in the way.
    await client.admin.splitPartition({ space: bank, tag });
    await t.notThrowsAsync(advanceUntil(node, Promise.all(transactions)));
  }
});

test('the limits for templates and reads hold for all changes of a transaction together [15.11]', async (t) => {
  const { bare, space } = await startHouse(t);
  const large = ['record', 'x'.repeat(60_000), m.int] as const;
  const incrementing = space.transact((tx) => {
    for (const _ of range(20)) tx.increment(large, 2, 1);
  });
  t.regex((await errorOf(t, incrementing)).message, /bytes in the templates of its increments/);
  await space.write(['order', 1]);
  const read = { space: 'jobs', template: template('order', any), forTake: true, transaction: {} };
  const { check } = await bare.call(methods.read, read);
  const take = { kind: 'take', value: Buffer.concat(range(200).map(() => check)) } as const;
  const transaction = { changes: range(100).map(() => ({ kind: take })) };
  await t.throwsAsync(bare.call(methods.commit, { space: 'jobs', transaction }), {
    message: /reads of partitions in its takes/,
  });
});

test('a check that no server has made is rejected, or counts as a conflict [15.11]', async (t) => {
  const { bare } = await startHouse(t);
  const commit = (...check: number[]): Promise<unknown> =>
    bare.call(methods.commit, {
      space: 'jobs',
      transaction: { checks: [Uint8Array.from(check)] },
    });
  await t.throwsAsync(commit(255, 1), { message: /is not a check/ });
  await t.throwsAsync(commit(10, 2, 8, 99), { message: /partition 99/ });
  await t.throwsAsync(commit(10, 2, 8, 1), { message: /no longer valid/ });
});

test('a commit of only reads waits for a conflict only if it asks for that [15.10]', async (t) => {
  const { bare, space } = await startHouse(t);
  const commitCount = async (options: CommitRequestInit) => {
    const count = { space: 'jobs', template: template('order', any), transaction: {} };
    const { check } = await bare.call(methods.count, count);
    const request = { space: 'jobs', transaction: { checks: [check] }, ...options };
    return { committed: bare.call(methods.commit, request) };
  };
  await t.notThrowsAsync((await commitCount({})).committed);
  const mistaken = await commitCount({ wait: { seconds: 1, nanos: 0 } });
  await t.throwsAsync(mistaken.committed, { message: /needs `await_conflict`/ });
  const waiting = await commitCount({ awaitConflict: true });
  await Promise.all([
    t.throwsAsync(waiting.committed, { message: /ABORTED/ }),
    space.write(['order', 1]),
  ]);
});

testInLayouts(
  'a transaction that counts, and replaces one record with another, fits into a full space [10.10]',
  async (t, { client, space }) => {
    await space.writeMany(range(8).map((key) => ['record', key]));
    await client.admin.setSpaceQuotas(bank, { maxTuples: 8 });
    for (const key of range(24))
      await space.transact(async (tx) => {
        await tx.count(['record', m.int]);
        if (key % 3 === 0) tx.delete('record', key);
        if (key % 3 === 1) await tx.take(['record', key]);
        tx.write(['record', key + 8]);
        if (key % 3 === 2) tx.delete('record', key);
      });
    const growing = space.transact(async (tx) => {
      tx.write(['record', await tx.count(['record', m.int])]);
    });
    t.is((await errorOf(t, growing)).reason, 'SPACE_FULL');
  },
);

test('a commit cannot name a claim twice [15.8]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['order', 1]);
  const claim = await space.claim(['order', m.int]);
  const twice = claim.complete((tx) => tx.complete(claim));
  t.regex((await errorOf(t, twice)).message, /same claim/);
  await claim.complete();
  t.is(await space.count(), 0);
});

test("an error in a transaction's function does not end its claim [15.9]", async (t) => {
  const { space, client } = await startHouse(t);
  await space.write(['order', 1]);
  const claim = await space.claim(['order', m.int]);
  const step = claim.transact('look', () => client.space('missing').count());
  t.is((await errorOf(t, step)).reason, 'SPACE_NOT_FOUND');
  t.false(claim.isLost);
});

test('a claim continues if its completion fails because another claim has ended [15.8]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([
    ['order', 1],
    ['machine', 1],
  ]);
  const [order, machine] = [await space.claim(['order', 1]), await space.claim(['machine', 1])];
  await space.delete(['machine', 1]);
  t.is(
    (
      await errorOf(
        t,
        order.complete((tx) => tx.complete(machine)),
      )
    ).reason,
    'CLAIM_LOST',
  );
  await order.complete();
  t.is(await space.count(), 0);
});

testInLayouts(
  'a job can be replaced by one result, however full its space is [10.10]',
  async (t, { client, space }) => {
    await space.writeMany(range(8).map((key) => ['order', key]));
    await client.admin.setSpaceQuotas(bank, { maxTuples: 1 });
    for (const key of range(8))
      await (await space.claim(['order', key])).complete([['record', key]]);
    t.is(await space.count(['record', m.int]), 8);
  },
);

test('the longest delay also limits the first put of a job [15.7]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('index', { key: 1, unique: true });
  await space.put(['index', 1], { delayMs: 3_600_000, maxDelayMs: 0 });
  t.is(await space.count(['index', 1], { states: ['ready'] }), 1);
});

test('a busy tag splits at once, and each handler learns that it has committed [6.17, 15.8]', async (t) => {
  const { client, node, space } = await startHouse(t);
  for (const tag of ['order', 'record']) await space.define(tag, { key: 1, unique: true });
  await space.writeMany(range(200).map((key) => ['record', key, 0]));
  const errors: unknown[] = [];
  let commits = 0;
  const worker = space.worker(
    ['order', m.int],
    async ([, id], claim) => {
      const done = claim.complete(async (tx) => {
        for (const key of [id % 200, (7 * id + 1) % 200])
          tx.put(['record', key, amountOf(await tx.get('record', key)) + 1]);
        tx.write(['order', id + 32]);
      });
      await done.then(
        () => (commits += 1),
        (error) => errors.push(error),
      );
    },
    { concurrency: 32 },
  );
  await space.writeMany(range(32).map((id) => ['order', id]));
  const split = async (): Promise<void> => {
    for (const tag of ['record', 'order', 'record', 'record'])
      await client.admin.splitPartition({ space: 'jobs', tag });
    await worker.close();
  };
  await advanceUntil(node, split());
  t.deepEqual(errors, []);
  t.is(await space.sum(['record', m.int, m.int], 2), 2 * commits);
});

test('a transaction that an older one has overtaken commits before a newer one [15.3]', async (t) => {
  const { space } = await startHouse(t, { needsOneLayout: 'a split ends all reservations' });
  await space.define('log', { key: 1, unique: true });
  await space.put(['log', 0, '']);
  const steps = { older: Promise.withResolvers<void>(), newer: Promise.withResolvers<void>() };
  const put = (text: string, after: Promise<unknown>) => () =>
    space.transact(async (tx) => after.then(() => tx.put(['log', 0, text])));
  // Those of the same process are ordered by their starts.
  const older = put('older', steps.older.promise)();
  const outside = AsyncResource.bind((call: () => Promise<unknown>) => call());
  const seen: unknown[] = [];
  const overtaken = space.transact(async (tx) => {
    seen.push((await tx.get('log', 0))?.[2]);
    if (seen.length === 1) await outside(put('first', Promise.resolve()));
    if (seen.length === 2) {
      steps.older.resolve();
      await older;
      steps.newer.resolve();
      await pause(100);
    }
    tx.put(['log', 0, 'overtaken']);
  });
  await Promise.all([overtaken, put('newer', steps.newer.promise)()]);
  t.deepEqual(seen, ['', 'first', 'older']);
});

test('reads, takes and increments agree on the tuples that a transaction has changed [15.2]', async (t) => {
  const { space, sdkClient } = await startHouse(t);
  const other = (await sdkClient()).space('jobs');
  const pool = ['pool', m.int, m.int] as const;
  for (const from of [0, 750])
    await space.writeMany(range(750).map((at) => ['pool', from + at, 0]));
  await space.transact(async (tx) => {
    await tx.takeMany(pool, { limit: 1_000 });
    tx.increment(pool, 2);
    t.deepEqual(await tx.take(pool), ['pool', 1_000, 1]);
    tx.write(['pool', -1, null]);
    t.is(await tx.min(['pool', m.int, m.any], 2), 0);
  });
  const claim = await other.claim(pool);
  const committed = space.transact(async (tx) => {
    tx.increment(pool, 2);
    return await tx.readIfExists(['pool', m.int, 1]);
  });
  await pause(100);
  await claim.release();
  t.deepEqual(await committed, await space.readIfExists(['pool', m.int, 1]));
});

testInLayouts('a part that exceeds a log entry is rejected [10.15]', async (t, { space }) => {
  const large = space.transact(async (tx) => {
    for (const at of range(80)) await tx.count(['text', String(at).repeat(30_000)]);
    for (const key of range(8)) tx.put(['record', key]);
  });
  t.is((await errorOf(t, large)).reason, 'REQUEST_TOO_LARGE');
});

testInLayouts('commits end if their space is dropped [15.1]', async (t, { client, space }) => {
  const commit = async (): Promise<never> => {
    for (;;)
      await space.transact((tx) =>
        tx.writeMany(range(12).map((key) => ['record', `${key} ${Math.random()}`])),
      );
  };
  const errors = Promise.all(range(16).map(() => errorOf(t, commit())));
  await until(async () => (await space.count()) > 200);
  await client.admin.dropSpace(bank);
  t.deepEqual(new Set((await errors).map(({ reason }) => reason)), new Set(['SPACE_NOT_FOUND']));
});

testInLayouts(
  'a step or a completion takes the tuple that it has written, and no other [15.2, 15.8]',
  async (t, { space }) => {
    await space.write(['order', 1]);
    const claim = await space.claim(['order', m.int]);
    const run = async (tx: Transaction): Promise<void> => {
      tx.write(['invoice', 1]);
      tx.write(['token', 1]);
      await tx.take(['token', m.int]);
    };
    await claim.transact('step', run);
    await claim.complete(run);
    t.deepEqual([await space.count(['invoice', 1]), await space.count()], [2, 2]);
  },
);

testInLayouts(
  'a take with an order gets the tuple that is first at its commit [15.2, 15.10]',
  async (t, { space, sdkClient }) => {
    const other = (await sdkClient()).space(bank);
    await space.writeMany(range(8).map((key) => ['record', key, 100 + key]));
    const cheapest = async (tx: Transaction): Promise<number> =>
      amountOf(await tx.take(['record', m.int, m.int], { orderBy: 2 }));
    const price = await space.transact(async (tx) => {
      const found = await cheapest(tx);
      if (found === 100) await other.put(['record', 8, 50]);
      return found;
    });
    t.is(price, 50);
    let second: Promise<number> | undefined;
    const abandoned = space.transact(async (tx) => {
      await cheapest(tx);
      second ??= other.transact(cheapest);
      await second;
      throw new Error('the first buyer leaves');
    });
    await t.throwsAsync(abandoned, { message: /leaves/ });
    t.is(await second, 100);
  },
);

test('a take gets its minimum, even if that needs several answers [15.10]', async (t) => {
  const needsOneLayout =
    'churn keeps trying to merge its large tuples, and each attempt is a conflict';
  const { space } = await startHouse(t, { needsOneLayout });
  for (const _ of range(6)) await space.write(['film', new Uint8Array(900_000)]);
  await space.writeMany(['high', 'low', 'low'].map((tag) => [tag]));
  const taken = await space.transact(
    async (tx) => [
      await tx.takeMany(['film', m.any], { min: 5, limit: 5 }),
      await tx.takeMany(m.prefer(['high'], ['low']), { min: 3 }),
    ],
    { waitMs: 0 },
  );
  t.deepEqual([...taken.map(({ length }) => length), await space.count()], [5, 3, 1]);
});

testInLayouts(
  'a take with an order skips no tuple that is too large for its answer [15.10]',
  async (t, { space }) => {
    for (const price of range(5)) await space.write(['ask', price, new Uint8Array(900_000)]);
    await space.writeMany(range(8).map((key) => ['record', 100 + key, 0]));
    const offers = m.union(['ask', m.int, m.any], ['record', m.int, m.any]);
    const taken = await space.transact((tx) =>
      tx.takeMany(offers, { orderBy: 1, min: 5, limit: 5 }),
    );
    t.deepEqual(
      taken.map(([, price]) => price),
      range(5),
    );
  },
);

test('takes keep their preferences if the search needs several turns [2.14, 7.7, 15.10]', async (t) => {
  const { space } = await startHouse(t);
  const almost = [...range(20_000), 'not an int'];
  for (const name of ['a', 'b'])
    for (const _ of range(60)) await space.write(['job', almost, name]);
  const jobs = ['c', 'b', 'a'].map((name) => ['job', [0], name]);
  const costly = (name: string) => ['job', m.listOf(m.int), name] as const;
  const template = m.prefer(costly('a'), costly('b'), costly('c'));
  const options = { min: 1, limit: 3 };
  for (const take of [
    () => space.takeMany(template, options),
    () => space.transact((tx) => tx.takeMany(template, options)),
  ]) {
    for (const job of jobs) await space.write(job);
    t.deepEqual(await take(), jobs.toReversed());
  }
});

test("a transaction's own tuple waits for the older ones of its ordered key [7.10, 15.10]", async (t) => {
  const { space } = await startHouse(t);
  await space.define('event', { key: 1, ordered: true });
  await space.write(['event', 'a', 'old']);
  const taken = await space.transact(async (tx) => {
    tx.writeMany([
      ['event', 'a', 'new'],
      ['event', 'b', 'first'],
      ['event', 'b', 'new'],
    ]);
    return tx.takeMany(m.prefer(['event', m.any, 'new'], ['event', m.any, m.any]), { limit: 4 });
  });
  t.deepEqual(taken, [
    ['event', 'a', 'old'],
    ['event', 'b', 'first'],
  ]);
});

test("a take puts its transaction's own tuples in their places, by order and by preference [15.2, 15.10]", async (t) => {
  const { space } = await startHouse(t);
  for (const price of range(6)) await space.write(['ask', price, new Uint8Array(850_000)]);
  await space.write(['bid', 'low']);
  await space.transact(async (tx) => {
    tx.writeMany([
      ['ask', 100, null],
      ['bid', 'high'],
    ]);
    const asks = await tx.takeMany(['ask', m.int, m.any], { orderBy: 1, min: 5, limit: 5 });
    t.deepEqual(
      asks.map(([, price]) => price),
      range(5),
    );
    const either = m.prefer(['bid', 'high'], ['bid', 'low']);
    t.deepEqual(await tx.take(either), ['bid', 'high']);
    tx.write(['bid', 'high']);
    t.deepEqual(await tx.take(either, { orderBy: 1, descending: true }), ['bid', 'low']);
  });
});

for (const verb of ['read', 'take'] as const)
  test(`a sorted ${verb} conflicts only with changes up to its last result [15.2]`, async (t) => {
    const house = await startHouse(t);
    const [space, other] = [
      house.client.space('default'),
      (await house.sdkClient()).space('default'),
    ];
    await space.define('order', { key: 1, unique: true, split: false });
    const all = ['order', m.int, m.int] as const;
    /** Whether a transaction that finds order 11 runs again after a change. */
    const conflictsWith = async (change: () => Promise<unknown>): Promise<boolean> => {
      await space.delete(all);
      await space.writeMany([10, 11, 12].map((id) => ['order', id, id === 11 ? 5 : 7]));
      let runs = 0;
      const running = space.transact(async (tx) => {
        await tx[verb](all, { orderBy: 2 });
        if (++runs === 1) await change();
        tx.write(['delivered']);
      });
      await advanceUntil(house.node, running);
      return runs > 1;
    };
    const before = house.changes();
    const harmless = [
      await conflictsWith(() => other.write(['order', 1, 6])),
      await conflictsWith(() => other.write(['order', 1, 5])),
      await conflictsWith(() => other.put(['order', 12, 5])),
      await conflictsWith(() => other.delete('order', 10)),
    ];
    if (house.changes() === before) t.deepEqual(harmless, [false, false, false, false]);
    t.true(await conflictsWith(() => other.write(['order', 1, 4])));
    t.true(await conflictsWith(() => other.put(['order', 10, 5])));
    t.true(await conflictsWith(() => other.put(['order', 11, 9])));
  });
