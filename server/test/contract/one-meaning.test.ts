/** A program means the same in one partition and in several: each test runs on both (semantics 6.17). */

import { t as m, metaOf, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { methods } from '../gateway/client.ts';
import { any, template, tuple } from '../router/bench.ts';
import {
  advanceUntil,
  commitOf,
  type House,
  type HouseOptions,
  jobs,
  startHouse,
} from './house.ts';

const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
const keysOf = (tuples: readonly (readonly unknown[])[]): number[] =>
  tuples.map(([, key]) => Number(key)).sort((one, other) => one - other);

interface Bed extends House {
  /** Divides a tag into four partitions, if the test is the split one. Default: `item`. */
  spread(tag?: string): Promise<void>;
}

/** The tag `item` has its second field as a unique key, and its third as the priority. */
function both(
  title: string,
  run: (t: ExecutionContext, bed: Bed) => Promise<void>,
  options?: HouseOptions,
): void {
  for (const isSplit of [false, true])
    test(`${isSplit ? 'split' : 'whole'}: ${title} [6.17]`, async (t) => {
      const house = await startHouse(t, { partitions: 1, ...options });
      await house.space.define('item', { key: 1, unique: true, priority: 2 });
      const spread = async (tag = 'item'): Promise<void> => {
        // A split can wait for a message that is resent after a pause.
        for (const _ of numbers(isSplit ? 3 : 0))
          await advanceUntil(house.node, house.client.admin.splitPartition({ space: 'jobs', tag }));
      };
      await run(t, { ...house, spread });
    });
}

const items = ['item', m.int, m.int] as const;

function fill(space: Space, count: number, value = (_: number): number => 0): Promise<unknown> {
  return space.writeMany(numbers(count).map((key) => ['item', key, value(key)]));
}

/** Repeats `look` while four clients make changes, and returns the different answers. */
async function seenDuring<Seen>(
  change: (at: number) => Promise<unknown>,
  look: () => Promise<Seen>,
): Promise<Seen[]> {
  let isOver = false;
  const lanes = numbers(4).map(async (lane) => {
    for (const at of numbers(25)) await change(4 * at + lane);
  });
  const changes = Promise.all(lanes).finally(() => {
    isOver = true;
  });
  const seen = new Set<Seen>();
  while (!isOver) seen.add(await look());
  await changes;
  return [...seen];
}

function transfer(space: Space, at: number): Promise<unknown> {
  return space.transact((tx) => {
    tx.increment(['item', at % 10, m.int], 2, -1);
    tx.increment(['item', 10 + (at % 9), m.int], 2, 1);
  });
}

both('a sum and a list never show half a transfer [3.6, 3.13]', async (t, { space, spread }) => {
  await spread();
  await fill(space, 20, () => 100);
  const look = async (): Promise<string> => {
    const listed = (await space.readMany(items)).reduce((sum, [, , value]) => sum + value, 0);
    return `${await space.sum(items, 2)} ${listed}`;
  };
  t.deepEqual(await seenDuring((at) => transfer(space, at), look), ['2000 2000']);
});

both('a long sum is exact during transfers [3.13]', async (t, { space, spread }) => {
  await spread();
  for (const batch of numbers(40))
    await space.writeMany(numbers(1_000).map((at) => ['item', 1_000 * batch + at, 100]));
  const sums = await seenDuring(
    (at) => transfer(space, at),
    () => space.sum(items, 2),
  );
  t.deepEqual(sums, [4_000_000]);
});

both('a count is exact while jobs become next jobs [3.13]', async (t, { space, spread }) => {
  await spread();
  await fill(space, 20);
  const next = async (at: number): Promise<void> =>
    (await space.claim(items)).complete([['item', 100 + at, 0]]);
  t.deepEqual(await seenDuring(next, () => space.count(['item', m.rest])), [20]);
});

both('a sorted take passes over the backlog of a key at its limit [3.39, 7.8]', async (t, bed) => {
  const { space, node } = bed;
  await space.define('job', { key: 1, concurrency: { perKey: 1 } });
  const keys = [...numbers(1_200).fill(0), ...numbers(1_200).fill(1), ...numbers(10).slice(2)];
  const backlog = keys.map((key, place) => ['job', key, place]);
  while (backlog.length > 0) await space.writeMany(backlog.splice(0, 1_000));
  await bed.spread('job');
  const jobs = ['job', m.int, m.int] as const;
  const options = { orderBy: 2, limit: 10, min: 10 };
  const inTransaction = space.transact(async (tx) => {
    const taken = await tx.takeMany(jobs, options);
    tx.writeMany(taken);
    return taken;
  });
  t.deepEqual(keysOf(await advanceUntil(node, inTransaction)), numbers(10));
  t.deepEqual(keysOf(await advanceUntil(node, space.takeMany(jobs, options))), numbers(10));
});

both('a take keeps priorities if its matches need several turns [2.14, 7.11]', async (t, bed) => {
  const { space, node } = bed;
  await space.define('job', { key: 1, priority: 2 });
  const vector = numbers(6_000).fill(0);
  for (const first of [0, 100, 200])
    await space.writeMany(numbers(100).map((at) => ['job', first + at, first + at, vector]));
  await bed.spread('job');
  const jobs = ['job', m.int, m.int, m.listOf(m.int)] as const;
  const options = { limit: 50, min: 50 };
  const from = (first: number): number[] => numbers(50).map((at) => first + at);
  t.deepEqual(keysOf(await advanceUntil(node, space.takeMany(jobs, options))), from(250));
  const inTransaction = space.transact((tx) => tx.takeMany(jobs, options));
  t.deepEqual(keysOf(await advanceUntil(node, inTransaction)), from(200));
});

both(
  'a takeMany without a wait gets all matches of a new template [3.34, 7.12]',
  async (t, bed) => {
    const { space, node } = bed;
    await space.define('job', { key: 1, ordered: true });
    for (const batch of numbers(5))
      await space.writeMany(
        numbers(1_000).map((at) => ['job', 1_000 * batch + at, Number(at === 5)]),
      );
    await bed.spread('job');
    const taken = space.takeMany(['job', m.int, m.not(0)], { limit: 10, waitMs: 0 });
    t.deepEqual(keysOf(await advanceUntil(node, taken)), [5, 1_005, 2_005, 3_005, 4_005]);
  },
);

both('a large take leaves other templates their priorities [7.11, 7.12]', async (t, bed) => {
  const { space, node } = bed;
  await space.define('job', { key: 1, priority: 2 });
  const vector = numbers(6_000).fill(0);
  await space.writeMany(numbers(100).map((key) => ['job', key, 1_000, vector]));
  await space.writeMany(numbers(300).map((key) => ['job', key, key, null]));
  await bed.spread('job');
  const nextSmall = async () =>
    (await advanceUntil(node, space.take(['job', m.int, m.int, null])))[2];
  t.is(await nextSmall(), 299);
  await advanceUntil(node, space.takeMany(['job', m.int, m.int, m.listOf(m.int)], { min: 100 }));
  t.is(await nextSmall(), 298);
});

both('a list comes by age [3.24]', async (t, { space, node, spread }) => {
  await spread();
  for (const key of numbers(20)) {
    await space.write(['item', key, 0]);
    await node.advance(2);
  }
  const oldest = await space.readMany(items, { limit: 12 });
  t.deepEqual(
    oldest.map(([, key]) => key),
    numbers(12),
  );
});

both('a writeMany with a duplicate writes nothing [3.2]', async (t, { space, spread }) => {
  await spread();
  for (const key of [0, 7, 99]) {
    await space.put(['item', key, 0]);
    const error = await t.throwsAsync(fill(space, 100));
    t.like(error, { reason: 'BATCH_HAS_DUPLICATE', definite: true });
    t.deepEqual(await space.takeMany(items), [['item', key, 0]]);
  }
  const ids = await space.writeMany(numbers(100).map((key) => ['item', key, 0]));
  const found = await space.getMany('item', numbers(100));
  t.deepEqual(
    found.map((tuple) => tuple && metaOf(tuple)?.id),
    ids,
  );
});

both('a takeMany gets the most urgent matches, up to its limit [3.34]', async (t, bed) => {
  const { space } = bed;
  await bed.spread();
  await fill(space, 100, (key) => key);
  const taken = await space.takeMany(items, { limit: 60 });
  t.deepEqual(
    taken.map(([, key]) => key),
    numbers(100).reverse().slice(0, 60),
  );
  t.is((await space.takeMany(items, { limit: 100 })).length, 40);
  t.deepEqual(await space.takeMany(items), []);
});

both('calls wait for several tuples, also across a split [3.6]', async (t, bed) => {
  const { space } = bed;
  const waits = { min: 12, waitMs: 60_000 };
  const early = space.readMany(['item', m.int, 1], waits);
  await bed.spread();
  const calls = [early, space.readMany(['item', m.int, 1], waits)];
  const taken = space.takeMany(['item', m.int, 2], { ...waits, limit: 12 });
  for (const key of numbers(24)) await space.write(['item', key, 1 + (key % 2)]);
  for (const found of await Promise.all(calls))
    t.deepEqual(
      keysOf(found),
      numbers(12).map((at) => 2 * at),
    );
  t.is((await taken).length, 12);
  t.is(await space.count(items), 12);
});

both('a wait for too many tuples ends with none [3.19]', async (t, { space, node, spread }) => {
  await spread();
  await fill(space, 10);
  const waits = { min: 11, waitMs: 1_000 };
  const calls = Promise.all([space.takeMany(items, waits), space.readMany(items, waits)]);
  t.deepEqual(await advanceUntil(node, calls), [[], []]);
  t.is(await space.count(items, { states: ['ready'] }), 10);
});

both('a read waits until enough jobs are dead [3.16]', async (t, { space, spread }) => {
  await spread();
  await fill(space, 8);
  const dead = space.readMany(items, { states: ['dead'], min: 8, waitMs: 60_000 });
  for (const _ of numbers(8)) await (await space.claim(items)).fail('no', { retry: false });
  t.deepEqual(keysOf(await dead), numbers(8));
});

both('competing takes of several tuples get each one once [3.5]', async (t, bed) => {
  const { space } = bed;
  await bed.spread();
  const takes = numbers(12).map(() => space.takeMany(items, { min: 5, limit: 5, waitMs: 60_000 }));
  await Promise.all(numbers(60).map((key) => space.write(['item', key, 0])));
  const all = await advanceUntil(bed.node, Promise.all(takes));
  t.deepEqual(keysOf(all.flat()), numbers(60));
});

/** Starts a job that waits for six items with the value 7, and writes their keys as its result. */
async function join(space: Space, waitMs = 3_600_000): Promise<AsyncDisposable> {
  await space.write(['parent']);
  return space.worker(['parent'], async (_, claim) => {
    const parts = await claim.waitFor('parts', ['item', m.int, 7], { count: 6, waitMs });
    return [['joined', keysOf(parts ?? [])]];
  });
}

async function untilWaiting(space: Space): Promise<void> {
  await space.read(['parent'], { states: ['waiting'], waitMs: 60_000 });
}

for (const when of ['before', 'after'])
  both(`a job waits for several tuples, from ${when} the split [5.32]`, async (t, bed) => {
    const { space } = bed;
    if (when === 'after') await bed.spread();
    await using _ = await join(space);
    await untilWaiting(space);
    if (when === 'before') await bed.spread();
    for (const key of numbers(12)) await space.write(['item', key, key % 2 === 0 ? 7 : 0]);
    const joined = await advanceUntil(bed.node, space.take(['joined', m.any]));
    t.deepEqual(joined, ['joined', [0, 2, 4, 6, 8, 10]]);
    t.is(await space.count(items), 6);
  });

both(
  'a job that waits for too many tuples times out once, and takes none [5.32]',
  async (t, bed) => {
    const { space, node } = bed;
    await bed.spread();
    await using _ = await join(space, 10_000);
    for (const key of numbers(4)) {
      await untilWaiting(space);
      await node.advance(2_000);
      await space.write(['item', key, 7]);
    }
    await untilWaiting(space);
    t.is(await space.count(['joined', m.any]), 0);
    await node.advance(3_000);
    t.deepEqual(await space.take(['joined', m.any]), ['joined', []]);
    t.is(await space.count(items), 4);
  },
);

both('an increment needs the key [3.11]', async (t, { space, spread }) => {
  await spread();
  await fill(space, 4);
  const error = await t.throwsAsync(space.increment(items, 2), { message: /its key/ });
  t.like(error, { reason: 'REQUEST_INVALID' });
  t.is(await space.increment(['item', 3, m.int], 2), 1);
});

both('a replaced record keeps its place by age [15.5]', async (t, bed) => {
  const { space, node, spread } = bed;
  const putEach = async (keys: readonly number[]): Promise<void> => {
    for (const key of keys) {
      await node.advance(2);
      await space.put(['item', key, 0]);
    }
  };
  await putEach([0, 1, 2, 3, 4, 5]);
  await spread();
  await putEach([6, 7, 8, 9, 10, 11, ...numbers(12).reverse()]);
  const listed = (await space.readMany(items)).map(([, key]) => key);
  t.deepEqual(listed, numbers(12));
  while (listed.length > 0) {
    const [before, wasChanging] = [bed.changes(), bed.isChanging()];
    const [, key] = await space.take(items);
    // A take passes over a partition while that splits or merges (3.24).
    if (!wasChanging && bed.changes() === before) t.is(listed[0], key);
    listed.splice(listed.indexOf(key), 1);
  }
});

both('an increment hides no tuple of a tag that has lost its key [6.19]', async (t, bed) => {
  const { space } = bed;
  await bed.spread();
  await fill(space, 12);
  await space.define('item', { version: 2 });
  for (const key of numbers(12)) {
    const moved = await space.increment(['item', key, 0], 1, 100).catch(() => key);
    t.truthy(await space.readIfExists(['item', Number(moved), 0]));
  }
});

const preferred = m.prefer(['item', m.atLeast(12), m.int], ['item', m.int, m.int]);

both('a take of several tuples continues with the next alternative [7.7]', async (t, bed) => {
  const { space, node } = bed;
  await bed.spread();
  for (const key of numbers(24)) {
    await node.advance(2);
    await space.write(['item', key, 0]);
  }
  const taken = async (options: object): Promise<number[]> =>
    (await space.takeMany(preferred, { waitMs: 0, ...options })).map(([, key]) => Number(key));
  t.deepEqual(await taken({ min: 25 }), []);
  t.deepEqual(await taken({ limit: 3, orderBy: 1 }), [0, 1, 2]);
  t.deepEqual(await taken({ limit: 14 }), [...numbers(24).slice(12), 3, 4]);
});

both('a job can wait for several tuples of preferred alternatives [5.32]', async (t, bed) => {
  const { space } = bed;
  await bed.spread();
  await fill(space, 24);
  space.worker(['job'], async (_, claim) => {
    const items = await claim.waitFor('items', preferred, { count: 14 });
    return [['done', items.length]];
  });
  await space.write(['job']);
  t.deepEqual(await advanceUntil(bed.node, space.take(['done', m.int])), ['done', 14]);
});

both('a transaction ranks its own tuples like the others [15.10]', async (t, bed) => {
  const { space, node } = bed;
  await space.define('item', { key: 1, unique: true, version: 2 });
  await bed.spread();
  for (const key of [0, 1, 2, 3, 12]) {
    await node.advance(2);
    await space.write(['item', key, 0]);
  }
  const keys = await space.transact(async (tx) => {
    for (const key of [0, 4, 5, 6, 7]) tx.put(['item', key, 0]);
    return (await tx.takeMany(preferred, { limit: 4 })).map(([, key]) => key);
  });
  t.deepEqual(keys, [12, 0, 1, 2]);
});

both('each take of a transaction gets the next tuples [15.10]', async (t, bed) => {
  const { space } = bed;
  await bed.spread();
  await fill(space, 24, (key) => -key);
  const keys = await space.transact(async (tx) => {
    const taken = [];
    for (const _ of numbers(3)) taken.push(...(await tx.takeMany(items, { limit: 4 })));
    return taken.map(([, key]) => key);
  });
  t.deepEqual(keys, numbers(12));
});

both('a loop of takeMany gets all jobs of ordered keys [7.10]', async (t, { space, spread }) => {
  await space.define('job', { key: 1, ordered: true });
  await spread('job');
  await space.writeMany(numbers(60).map((at) => ['job', at % 6, at]));
  while ((await space.takeMany(['job', m.rest], { waitMs: 0 })).length > 0);
  t.is(await space.count(['job', m.rest]), 0);
});

const definition = { key: 1, unique: true, priority: 2, version: 2 };

for (const total of [1, 3, 10])
  both(`a later definition limits the concurrency to ${total} [7.8]`, async (t, bed) => {
    const { space, node } = bed;
    await bed.spread();
    await fill(space, 4 * total + 8);
    await space.define('item', { ...definition, concurrency: { total } });
    const claimed = (): Promise<number> => space.count(items, { states: ['claimed'] });
    for (const _ of numbers(4)) {
      const claims = await advanceUntil(
        node,
        Promise.all(numbers(total).map(() => space.claim(items))),
      );
      t.deepEqual(await advanceUntil(node, space.claimMany(items, { limit: 5, waitMs: 0 })), []);
      t.is(await claimed(), total);
      await Promise.all(claims.map((claim) => claim.complete()));
    }
  });

both('takes of several jobs can use all of a later total limit [7.8]', async (t, bed) => {
  const { space, node } = bed;
  await bed.spread();
  await fill(space, 200);
  await space.define('item', { ...definition, concurrency: { total: 8 } });
  for (const options of [{ limit: 100 }, { min: 6, waitMs: 60_000 }]) {
    const before = bed.changes();
    // Meanwhile the limit is divided, and the last take is confirmed.
    await node.advance(2_000);
    const { length } = await advanceUntil(node, space.takeMany(items, options));
    // Each further split or merge divides the limit again (6.19).
    t.true(
      length <= 8 && length >= (bed.changes() === before ? 8 : (options.min ?? 1)),
      `${length}`,
    );
  }
  await node.advance(2_000);
  t.deepEqual(await advanceUntil(node, space.takeMany(items, { min: 9, waitMs: 500 })), []);
});

both('one key can use all of a later total limit [7.8]', async (t, { space, node, spread }) => {
  await space.define('item', { key: 1, version: 2 });
  await spread();
  await space.writeMany(numbers(200).map((at) => ['item', at % 10, at]));
  await space.define('item', { key: 1, concurrency: { total: 8 }, version: 3 });
  for (const key of numbers(10)) {
    await node.advance(2_000);
    const taken = space.takeMany(['item', key, m.int], { min: 8, waitMs: 5_000 });
    t.is((await advanceUntil(node, taken)).length, 8);
  }
});

both(
  'a transaction can take as many jobs of one key as a later total limit allows [15.10]',
  async (t, bed) => {
    const { space, node } = bed;
    await space.define('job', { key: 1 });
    await bed.spread('job');
    await space.define('job', { key: 1, concurrency: { total: 3 }, version: 2 });
    await space.writeMany(numbers(36).map((at) => ['job', at % 12]));
    for (const key of numbers(4)) {
      const taken = space.transact((tx) => tx.takeMany(['job', key], { min: 3 }));
      t.is((await advanceUntil(node, taken)).length, 3);
    }
  },
);

both('a take that does not wait finds room in an unused total limit [7.8]', async (t, bed) => {
  const { space, node } = bed;
  await bed.spread();
  await fill(space, 12);
  await space.define('item', { ...definition, concurrency: { total: 1 } });
  for (const key of numbers(12)) {
    const claim = await advanceUntil(node, space.claim(['item', key, m.int], { waitMs: 0 }));
    t.truthy(claim, `key ${key}`);
    await claim?.complete();
  }
});

both('running jobs count towards a new total limit [7.14]', async (t, { space, node, spread }) => {
  await spread();
  await fill(space, 40);
  const running = await Promise.all(numbers(5).map(() => space.claim(items)));
  await space.define('item', { ...definition, concurrency: { total: 2 } });
  for (const claim of running.slice(1)) {
    t.deepEqual(await advanceUntil(node, space.claimMany(items, { limit: 5, waitMs: 1_000 })), []);
    await claim.complete();
  }
  await advanceUntil(node, space.claim(items));
  t.is(await space.count(items, { states: ['claimed'] }), 2);
});

both('a later definition limits the rate, and another lifts it [7.9]', async (t, bed) => {
  const { space, node } = bed;
  await bed.spread();
  await fill(space, 200);
  await space.define('item', { ...definition, rate: { total: '10/m' } });
  await using _ = space.worker(items, () => undefined, { concurrency: 16 });
  for (const left of [190, 180, 170]) {
    await node.advance(30_000);
    t.is(await space.count(items), left);
    await node.advance(left === 170 ? 0 : 31_000);
  }
  await space.define('item', { ...definition, version: 3 });
  await advanceUntil(
    node,
    space.transact(async (tx) => (await tx.count(items)) === 0 || tx.retry()),
  );
});

both('a cancelled job does not block its ordered key for a list [5.27]', async (t, bed) => {
  const { space } = bed;
  await space.define('job', { key: 1, ordered: true });
  await bed.spread('job');
  await space.cancel(await space.write(['job', 'a', 1]), { reason: 'no longer needed' });
  await space.write(['job', 'a', 2]);
  t.deepEqual(await advanceUntil(bed.node, space.takeMany(['job', m.rest])), [['job', 'a', 2]]);
});

both('an answer holds 3.25 MiB of tuples, however many they are [1.20]', async (t, bed) => {
  const { space } = bed;
  await bed.spread();
  await space.writeMany(numbers(1_000).map((key) => ['item', key, 'x'.repeat(3_330)]));
  t.is((await space.readMany(['item', m.rest])).length, 1_000);
  await space.delete(['item', m.rest]);
  await space.writeMany(numbers(4).map((key) => ['item', key, 'x'.repeat(860 * 1_024)]));
  const error = await t.throwsAsync(space.takeMany(['item', m.rest], { min: 4 }));
  t.like(error, { reason: 'REQUEST_TOO_LARGE' });
});

both('a list that waits through a split ends on time, with nothing [3.19]', async (t, bed) => {
  const wait = { seconds: 60, nanos: 0 };
  const request = { space: 'jobs', template: template('item', any, any), limit: 10, wait };
  const reading = bed.bare.call(methods.read, request);
  await bed.bare.call(methods.count, { space: 'jobs' });
  await bed.node.advance(30_000);
  await bed.spread();
  t.deepEqual((await advanceUntil(bed.node, reading)).found, []);
});

test('a delete with a wrong field removes nothing in other partitions [7.16]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('seat', { fields: { id: m.int } });
  await space.writeMany(numbers(8).map((at) => [`tag ${at}`, at]));
  for (const at of numbers(8)) {
    const wrong = m.union(['seat', m.string], [`tag ${at}`, m.int]);
    t.like(await t.throwsAsync(space.delete(wrong)), { reason: 'FIELD_MISMATCH' });
  }
  t.is(await space.count(), 8);
  t.is(await space.delete(m.union(...numbers(8).map((at) => [`tag ${at}`, m.int] as const))), 8);
});

both(
  'the rate of a key remembers the takes from before a split [7.9]',
  async (t, bed) => {
    const { space } = bed;
    await space.define('job', { key: 1, rate: { perKey: '1/h' } });
    await space.writeMany(numbers(24).map((at) => ['job', at % 12]));
    t.is((await space.takeMany(['job', m.int])).length, 12);
    await bed.spread('job');
    t.deepEqual(await space.takeMany(['job', m.int]), []);
  },
  {
    needsOneLayout: 'a take that a split makes fail has used up the rate of its tuples (6.17, 7.9)',
  },
);

both('a wait from before a split removes the match that wakes it [5.32]', async (t, bed) => {
  const { space, node } = bed;
  await space.writeMany(numbers(12).map((key) => ['job', key]));
  await using _worker = space.worker(['job', m.int], async ([, key], claim) => {
    await claim.waitFor('item', ['item', key, m.int]);
    return [['done', key]];
  });
  await space.readMany(['job', m.int], { states: ['waiting'], min: 12 });
  await bed.spread();
  await fill(space, 12);
  await advanceUntil(node, space.readMany(['done', m.int], { min: 12 }));
  t.is(await advanceUntil(node, space.count(items)), 0);
});

both('a request id with other contents is a new request [4.16]', async (t, bed) => {
  const { bare, space, spread } = bed;
  await spread();
  const operation = { kind: { kind: 'requestId', value: Buffer.from('order-7') } } as const;
  const write = (key: number) =>
    bare.call(methods.write, { space: jobs, items: [{ tuple: tuple('item', key, 0) }], operation });
  const put = (key: number) => {
    const request = commitOf({ kind: 'put', value: { tuple: tuple('item', key, 1) } });
    return bare.call(methods.commit, { ...request, operation });
  };
  const all = async () => [
    await Promise.all(numbers(10).map(write)),
    await Promise.all(numbers(10).map(put)),
  ];
  const first = await all();
  t.is(await space.sum(items, 2), 10);
  await bed.mergeAll();
  t.deepEqual(await all(), first);
});

both(
  'the tuples of one call keep their order [3.24, 14.7]',
  async (t, bed) => {
    const { space } = bed;
    await space.define('job', { key: 1 });
    await bed.spread('job');
    const all = ['job', m.int] as const;
    const jobsFrom = (first: number) => numbers(100).map((at) => ['job', first + at]);
    const inOrder = (tuples: readonly (readonly unknown[])[]) => tuples.map(([, key]) => key);
    await space.writeMany(jobsFrom(0));
    await space.write(['start']);
    await (await space.claim(['start'])).complete(jobsFrom(100));
    await space.writeMany(jobsFrom(200));
    t.deepEqual(inOrder(await space.readMany(all)), numbers(300));

    const taken = [];
    for (const _ of numbers(10)) taken.push(await space.take(all));
    taken.push(...(await space.takeMany(all, { limit: 10, min: 10 })));
    t.deepEqual(inOrder(taken), numbers(20));

    const started: number[] = [];
    await new Promise<void>((resolve) => {
      const worker = space.worker(all, ([, key]) => {
        if (started.push(key) === 60) resolve(worker.close());
      });
    });
    t.true(
      started.every((key, at) => key - (20 + at) < 30),
      started.join(' '),
    );

    await bed.mergeAll();
    const rest = numbers(300).filter((key) => key >= 20 && !started.includes(key));
    t.deepEqual(inOrder(await space.readMany(all)), rest);
  },
  {
    needsOneLayout:
      'its clock stands still, so its writes are a burst, and a split loses their order',
  },
);
