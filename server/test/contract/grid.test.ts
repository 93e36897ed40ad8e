/** Unique keys, orders, pages and aggregates over a real node (semantics 3.39 to 3.42, and 7.3 to 7.6). */
import { t as m, metaOf, type Space } from '@tuplet/client';
import type { Right } from '@tuplet/client/admin';
import test, { type ExecutionContext } from 'ava';
import { startSecured } from '../gateway/secured.ts';
import { advanceUntil, type House, startHouse } from './house.ts';

const unique = { key: 1, unique: true };
const users = ['user', m.rest] as const;

async function start(t: ExecutionContext): Promise<House> {
  const house = await startHouse(t);
  await house.space.define('user', unique);
  return house;
}

async function fill(
  space: Space,
  count: number,
  tupleOf: (at: number) => never[] | (string | number | object)[],
): Promise<void> {
  for (let from = 0; from < count; from += 1_000)
    await space.writeMany(
      Array.from({ length: Math.min(1_000, count - from) }, (_, at) => tupleOf(from + at)) as never,
    );
}

test('put replaces the tuple with its key, which keeps its id [7.4]', async (t) => {
  const { space } = await start(t);
  await using events = space.notify(users);
  await events.ready;
  const first = await space.put(['user', 1, 'ann']);
  const second = await space.put(['user', 1, 'Ann']);
  await space.put(['user', 2, 'bob']);
  t.is(second.id, first.id);
  t.deepEqual(await space.getMany('user', [3, 2, 4, 1, 2]), [
    undefined,
    ['user', 2, 'bob'],
    undefined,
    ['user', 1, 'Ann'],
    ['user', 2, 'bob'],
  ]);
  t.deepEqual([await space.delete('user', 1), await space.delete('user', 1)], [1, 0]);
  t.is(await space.get('user', 1), undefined);
  const seen: [unknown, string][] = [];
  for await (const { tuple, kind } of events) if (seen.push([tuple?.[1], kind]) === 4) break;
  const kindsOf = (key: number): string[] => seen.flatMap(([id, kind]) => (id === key ? kind : []));
  t.deepEqual([kindsOf(1), kindsOf(2)], [['written', 'replaced', 'deleted'], ['written']]);
});

test('a key can have several fields, or be inside a record [7.3]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('stock', { key: [1, '2.sku'], unique: true });
  for (const count of [1, 2]) await space.put(['stock', 'Oslo', { sku: 7, count }]);
  t.deepEqual(await space.get('stock', ['Oslo', 7]), ['stock', 'Oslo', { sku: 7, count: 2 }]);
  await t.throwsAsync(space.get('stock', 'Oslo'), {
    message: /has 2 fields, so pass a list of 2 values, got "Oslo"/,
  });
  for (const call of [space.put(['stock', 'Oslo', {}]), space.write(['stock', 'Oslo'])])
    await t.throwsAsync(call, { message: /has no field 2.sku/ });
  for (const call of [space.put(['other', 1]), space.get('other', 1), space.delete('other', 1)])
    t.like(await t.throwsAsync(call, { message: /define\("other"/ }), { reason: 'NO_UNIQUE_KEY' });
});

test('of simultaneous compare-and-sets, one wins [15.2]', async (t) => {
  const { node, space } = await start(t);
  const race = async (expected: number | undefined, round: number): Promise<number> => {
    const sets = Array.from({ length: 20 }, () =>
      space.transact(async (tx) => {
        const wins = (await tx.get('user', 1))?.[2] === expected;
        if (wins) tx.put(['user', 1, round]);
        return wins;
      }),
    );
    return (await advanceUntil(node, Promise.all(sets))).filter(Boolean).length;
  };
  t.deepEqual([await race(undefined, 1), await race(1, 2)], [1, 1]);
  t.is(await space.count(users), 1);
});

test('a put keeps the lease or sets another, and an expired key is free [7.4, 15.6]', async (t) => {
  const { node, space } = await start(t);
  for (const id of [1, 2]) await space.put(['user', id], { leaseMs: 1_000 });
  await space.put(['user', 1]);
  await space.put(['user', 2], { leaseMs: 60_000 });
  await node.advance(1_500);
  t.deepEqual(await space.getMany('user', [1, 2]), [undefined, ['user', 2]]);
  await space.write(['user', 1]);
});

test('a write cannot repeat a key, in any state of its tuple, unless that was just taken [7.3]', async (t) => {
  const { space } = await start(t);
  await space.write(['user', 1], { delayMs: 60_000 });
  for (const call of [
    space.write(['user', 1.0, 'x']),
    space.writeMany([
      ['user', 2],
      ['user', 1],
    ]),
    space.writeMany([
      ['user', 2],
      ['user', 2],
    ]),
    space.transact((tx) => tx.write(['user', 1, 'x'])),
  ])
    await t.throwsAsync(call, { message: /unique key \d of tag "user"/, code: 'ALREADY_EXISTS' });
  t.is(await space.count(users), 1);
  await space.put(['user', 1, 0], { delayMs: 0 });
  for (let round = 0; round < 10; round += 1) {
    const [, , count] = await space.take(['user', 1, m.int]);
    await space.write(['user', 1, count + 1]);
  }
  t.deepEqual(await space.readMany(users), [['user', 1, 10]]);
});

test('puts and transactions on one key leave one tuple, and neither starves [7.4]', async (t) => {
  const { node, space } = await start(t);
  await space.put(['user', 1, 0]);
  let isOn = true;
  const add = () =>
    space.transact(async (tx) => tx.write(['user', 1, (await tx.take(['user', 1, m.int]))[2] + 1]));
  const adders = Array.from({ length: 6 }, async () => {
    while (isOn) await add();
  });
  for (let at = 0; at < 30; at += 1) {
    await space.put(['user', 1, 0]);
    t.is(await space.count(users), 1);
  }
  isOn = false;
  await advanceUntil(node, Promise.all(adders));
  await space.put(['user', 1, -1]);
  t.deepEqual(await space.readMany(users), [['user', 1, -1]]);
});

test('put and delete give up if a worker keeps the tuple [7.4]', async (t) => {
  const { node, space } = await start(t);
  await space.put(['user', 1]);
  await space.claim(users);
  for (const call of [() => space.put(['user', 1, 'x']), () => space.delete('user', 1)])
    t.like(await advanceUntil(node, t.throwsAsync(call())), { reason: 'TUPLE_BUSY' });
  t.deepEqual(await space.get('user', 1), ['user', 1]);
});

test('a put leaves a job dead, and one with a delay gives it a fresh start [15.6, 15.7]', async (t) => {
  const { space } = await start(t);
  await space.put(['user', 1, 'bad']);
  await (await space.claim(users)).fail('no', { retry: false });
  await space.put(['user', 1, 'better']);
  t.like(metaOf(await space.get('user', 1)), { state: 'dead', failures: 1 });
  await space.put(['user', 1, 'good'], { delayMs: 0 });
  t.like(metaOf(await space.take(users)), { failures: 0 });
  t.is(await space.count(users), 0);
});

test('duplicates prevent a unique key, which then changes nothing [7.14]', async (t) => {
  const { space } = await startHouse(t);
  // Small enough to merge (6.19), and too large for one preparation.
  await fill(space, 4_000, (at) => ['user', at, at % 3_999, 'x'.repeat(100)]);
  await space.define('user', unique);
  const byMail = { key: 2, unique: true, version: 2 };
  t.like(
    await t.throwsAsync(space.define('user', byMail), {
      message: /several tuples have the key 0;/,
    }),
    {
      reason: 'DEFINITION_INVALID',
    },
  );
  await t.throwsAsync(space.define('user', { ...byMail, key: 4 }), {
    message: /tuple \["user", 0, 0, "x.* lacks a field/,
  });
  t.is(await space.delete('user', 0), 1);
  await space.define('user', byMail);
  t.deepEqual(await space.get('user', 0), ['user', 3_999, 0, 'x'.repeat(100)]);
});

test('unique keys survive a restart, also long ones of 3 MiB tuples [7.3]', async (t) => {
  const first = await startHouse(t);
  await first.client.admin.createSpace('large', { tupleBytesMax: 3 * 2 ** 20 });
  const [key, data] = ['k'.repeat(500), 'x'.repeat(3 * 2 ** 20 - 1_000)];
  await first.client.space('large').define('doc', { key: '1.id', unique: true });
  for (const version of [1, 2])
    await first.client.space('large').put(['doc', { id: key, data }, version]);
  await first.client.close();
  await first.node.close();
  const space = (await startHouse(t, { disk: first.node.disk })).client.space('large');
  t.like(await t.throwsAsync(space.write(['doc', { id: key }])), { reason: 'KEY_EXISTS' });
  t.is((await space.get('doc', key))?.[2], 2);
  await t.throwsAsync(space.getMany('doc', [key, key]), { message: /get fewer keys/ });
});

test('a full space accepts a put that does not make it grow [10.10]', async (t) => {
  const { client, space } = await start(t);
  await client.admin.setSpaceQuotas('jobs', { maxTuples: 1 });
  await space.put(['user', 1, 'a']);
  await space.put(['user', 1, 'b']);
  t.like(await t.throwsAsync(space.put(['user', 2])), { reason: 'SPACE_FULL' });
  t.is(await space.delete('user', 1), 1);
});

for (const count of [20, 3_000])
  test(`reads, pages and takes of ${count} tuples follow the order, and then the age [3.39, 3.40]`, async (t) => {
    const { space } = await startHouse(t);
    const tupleOf = (at: number) => [`tag ${at % 3}`, at, { rank: (at * 7) % 10 }];
    await fill(space, count, tupleOf);
    const ids = Array.from({ length: count }, (_, at) => at);
    const expected = ids
      .filter((at) => at % 3 === 0)
      .sort((a, b) => ((b * 7) % 10) - ((a * 7) % 10));
    const order = { orderBy: '2.rank', descending: true };
    const top = await space.readMany(['tag 0', m.rest], { ...order, limit: 5 });
    t.deepEqual(top, expected.slice(0, 5).map(tupleOf) as never);
    for (const options of [order, {}]) {
      const seen: [string, number, { rank: number }][] = [];
      let cursor: string | undefined;
      do {
        const page = await space.readPage([m.rest], {
          ...options,
          limit: Math.ceil(count / 7),
          cursor,
        });
        seen.push(...(page.tuples as typeof seen));
        cursor = page.cursor;
      } while (cursor !== undefined);
      t.deepEqual(
        seen.map(([, at]) => at).sort((a, b) => a - b),
        ids,
      );
      const ranks = seen.map(([, , { rank }]) => rank);
      if (options === order) t.deepEqual(ranks, ranks.toSorted().reverse());
    }
    for (const at of expected.slice(0, 4))
      t.is((await space.take(['tag 0', m.int, m.any], order))[1], at);
    await t.throwsAsync(space.readPage([m.rest], { cursor: 'nonsense' }), {
      message: /cursor belongs to another query/,
    });
  });

test('sum, min and max leave out what has no value, and whole sums are exact [3.41]', async (t) => {
  const { space } = await startHouse(t);
  const all = [m.rest] as const;
  t.deepEqual(
    [await space.sum(all, 1), await space.min(all, 1), await space.max(all, 1)],
    [0, undefined, undefined],
  );
  await space.writeMany([['a', null], ['a'], ['b', 2n ** 60n], ['c', -3]]);
  await fill(space, 20_000, () => ['a', 1]);
  t.deepEqual(
    [await space.sum(all, 1), await space.min(all, 1), await space.max(all, 1)],
    [2n ** 60n + 19_997n, -3, 2n ** 60n],
  );
  await space.write(['a', 0.5]);
  t.is(await space.sum(['a', m.rest], 1), 20_000.5);
  await space.write(['a', 'text']);
  await t.throwsAsync(space.sum(['a', m.rest], 1), {
    message: /field 1 of a match is not a number/,
  });
  t.is(await space.max(['a', m.rest], 1), 'text');
  t.is(await space.max(all, 2), undefined);
});

test('a sum fails for text, and leaves out nulls and missing keys [3.41]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([...'abcdef'].map((tag) => [tag, '19.99', { note: '' }, null]));
  await space.write(['c', 5, { cents: 1_999 }]);
  const all = [m.rest] as const;
  const mismatch = (message: RegExp) => ({ code: 'INVALID_ARGUMENT', message });
  for (const sum of [
    (field: string) => space.sum(all, field),
    (field: string) => space.transact((tx) => tx.sum(all, field)),
  ]) {
    await t.throwsAsync(sum('1'), mismatch(/not a number; store amounts as numbers/));
    t.deepEqual([await sum('2.cents'), await sum('3.cents')], [1_999, 0]);
  }
});

test('indexes build themselves for records, sets of values, ranges and prefixes [3.42]', async (t) => {
  const { client, space } = await start(t);
  await fill(space, 5_000, (at) => [
    'user',
    at,
    (at * 7_919) % 5_003,
    { email: `u${at}@example.org` },
  ]);
  for (const [template, index, matches] of [
    [['user', m.oneOf(1, 2, 3), m.rest], '0, 1', 3],
    [['user', m.any, m.any, m.record({ email: 'u7@example.org' })], '0, 3.email', 1],
    [['user', m.any, m.between(100, 109), m.any], '0, sorted by 2', 10],
    [['user', m.any, m.any, m.record({ email: m.prefix('u499') })], '0, sorted by 3.email', 11],
  ] as const) {
    const explain = () => client.admin.explainTake('jobs', template);
    let searches = await explain();
    // A partition with few tuples needs no index.
    while (searches.some((each) => each.examined >= 50)) searches = await explain();
    t.is(
      searches.reduce((sum, each) => sum + each.matches, 0),
      matches,
    );
    t.true(searches.some((each) => each.index === index));
  }
});

test('any user can repeat a definition, but a change, a put or a delete needs more rights [7.14]', async (t) => {
  const { admin, user, client } = await startSecured(t);
  const spaceFor = async (...rights: Right[]): Promise<Space> =>
    (await client(await user(rights.join('-'), rights))).space('default');
  const [reader, writer, both] = [
    await spaceFor('read'),
    await spaceFor('write'),
    await spaceFor('write', 'take'),
  ];
  const denied = { reason: 'PERMISSION_DENIED' };
  t.like(await t.throwsAsync(writer.define('user', unique)), denied);
  await both.define('user', unique);
  await both.put(['user', 1]);
  for (const space of [reader, writer]) {
    await space.define('user', unique);
    await space.define('user', { ...unique, version: 9 });
    t.like(await t.throwsAsync(space.define('user', { version: 2 })), denied);
    t.like(await t.throwsAsync(space.put(['user', 1, 'other'])), denied);
    t.like(await t.throwsAsync(space.delete('user', 1)), denied);
  }
  t.like(await t.throwsAsync(writer.get('user', 1)), denied);
  t.deepEqual(await reader.get('user', 1), ['user', 1]);
  t.like(await admin.space('default').definitions(), [{ version: 1 }]);
});

test('a result without its unique key is rejected [15.8]', async (t) => {
  const { space } = await start(t);
  await space.write(['job']);
  const claim = await space.claim(['job']);
  await t.throwsAsync(claim.complete([['user']]), { message: /has no field 1/ });
  t.is(await space.count(users), 0);
});

test('a copy replaces the tuple with its key when its claim has ended [3.38]', async (t) => {
  const { space } = await start(t);
  await space.put(['user', 1, 'old']);
  const claim = await space.claim(users);
  const copy = space.copies.write([{ tuple: ['user', 1, 'copy'], original: { deliveries: 1 } }]);
  await Promise.all([copy, claim.release()]);
  t.deepEqual(await space.takeMany(users), [['user', 1, 'copy']]);
});

test('a job whose `onDead` has failed keeps its key [7.3]', async (t) => {
  const { space } = await start(t);
  await space.put(['user', 1, 'old']);
  const worker = space.worker(users, (_, claim) => claim.fail('no', { retry: false }), {
    onDead: (_tuple, _reason, claim) => claim.fail('no undo', { retry: false }),
  });
  await space.read(users, { states: ['dead'], waitMs: 60_000 });
  await worker.close();
  t.like(await t.throwsAsync(space.write(['user', 1, 'new'])), { reason: 'KEY_EXISTS' });
  t.is(await space.delete('user', 1), 1);
  await space.write(['user', 1, 'new']);
});

test('a sum is exact for whole floats beyond 2^53 [3.41]', async (t) => {
  const { space } = await start(t);
  await space.writeMany([
    ['amount', 2 ** 53],
    ['amount', 1],
  ]);
  t.is(await space.sum(['amount', m.any], 1), 2n ** 53n + 1n);
});

test('a sum that was rounded is a float [3.41]', async (t) => {
  const { space } = await start(t);
  await space.writeMany([
    ['amount', 2n ** 60n + 1n],
    ['amount', 0.5],
  ]);
  t.is(await space.sum(['amount', m.any], 1), 2 ** 60);
});

test('a put keeps the deadline, and one with a delay starts it again [15.6, 15.7]', async (t) => {
  const { node, space } = await start(t);
  for (const id of [1, 2]) await space.put(['user', id, 'old']);
  await node.advance(5_000);
  await space.put(['user', 1, 'new']);
  await space.put(['user', 2, 'new'], { delayMs: 0 });
  await using _ = space.worker(users, () => [['done']], { deadlineMs: 4_000 });
  await space.take(['done']);
  t.deepEqual(await space.read(users, { states: ['dead'], waitMs: 60_000 }), ['user', 1, 'new']);
});

test('a sorted take succeeds although other templates have used up the room for indexes [3.42]', async (t) => {
  const { space } = await startHouse(t);
  await fill(space, 500, (at) => ['user', at, {}]);
  for (let at = 0; at < 70; at += 1)
    await space.readIfExists(['user', m.any, m.record({ [`field${at}`]: 1 })]);
  // The node's clock stands still, so no index becomes old.
  t.like(await space.take(users, { orderBy: 1, descending: true }), ['user', 499]);
});

test('a key can be nested as deep as any value [7.3]', async (t) => {
  const { space } = await start(t);
  const key = JSON.parse(`${'['.repeat(16)}1${']'.repeat(16)}`);
  await space.put(['user', key]);
  t.deepEqual(await space.get('user', key), ['user', key]);
  t.is(await space.delete('user', key), 1);
});
