/** Order, limits, fairness and priorities over a real node (semantics 7.7 to 7.14). */
import { t as m, type Space, TupletError } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import test from 'ava';
import { methods } from '../gateway/client.ts';
import {
  BareSession,
  countOf,
  eventuallyLike,
  ifExists,
  jobs,
  shareNodes,
  startHouse,
} from './house.ts';

shareNodes();

/** Claims as many matching jobs as there are, and returns their contents. */
async function claimAll(space: Space, ...job: readonly string[]) {
  const claims = [];
  for (;;) {
    const claim = await space.claim([...job, m.rest], { waitMs: 0 });
    if (claim === undefined) return claims;
    claims.push(claim);
  }
}

test('a limit for each value of a field lets others continue, also while a job waits for its next attempt [7.8]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { key: 1, concurrency: { perKey: 1 } });
  for (const job of ['1', '2', '3']) await space.write(['job', 'ann', job]);
  await space.write(['job', 'bob', '4']);
  await space.write(['note', 'ann']);
  const claims = await claimAll(space, 'job');
  claims.sort((one, other) => String(one.tuple).localeCompare(String(other.tuple)));
  t.deepEqual(
    claims.map(({ tuple }) => tuple),
    [
      ['job', 'ann', '1'],
      ['job', 'bob', '4'],
    ],
  );
  t.is(await space.count(['job', m.rest], { states: ['ready'] }), 2);
  const waiting = space.claim(['job', 'ann', m.any]);
  await claims[0]?.fail('no answer', { retryInMs: 60_000 });
  const second = await waiting;
  t.deepEqual(second.tuple, ['job', 'ann', '2'], 'a failed job does not block the others');
  t.deepEqual(await claimAll(space, 'job', 'ann'), []);
  await second.complete();
  t.deepEqual((await space.claim(['job', 'ann', m.any])).tuple, ['job', 'ann', '3']);
});

test('a take that prefers urgent tuples gets them first, although others of the same limit are older [7.7, 7.8]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { concurrency: { total: 2 } });
  const urgentFirst = m.prefer(['job', 'urgent', m.int], ['job', m.string, m.int]);
  for (let n = 1; n <= 4; n += 1) await space.write(['job', 'normal', n]);
  for (let n = 5; n <= 7; n += 1) await space.write(['job', 'urgent', n]);
  const first = await space.claim(urgentFirst);
  t.deepEqual(first.tuple, ['job', 'urgent', 5]);
  const second = await space.claim(urgentFirst);
  t.deepEqual(second.tuple, ['job', 'urgent', 6]);
  t.is(await space.claim(urgentFirst, { waitMs: 0 }), undefined, 'the limit still applies');
  // These wait until there is room.
  const handled: unknown[] = [];
  const worker = space.worker(urgentFirst, ([, , n]) => void handled.push(n), { concurrency: 2 });
  await space.write(['job', 'urgent', 8]);
  await first.complete();
  await second.complete();
  while ((await space.count(undefined, { states: ['ready', 'claimed'] })) > 0);
  await worker.close();
  // Two handlers run at the same time, in any order.
  const pairs = [0, 2, 4].map((at) => handled.slice(at, at + 2).sort());
  t.deepEqual(pairs.flat(), [7, 8, 1, 2, 3, 4]);
});

for (const [best, template] of [
  ['note', m.prefer(['note', 2, m.int], ['note', m.int, m.int])],
  ['item', m.union(['note', 1, m.int], ['item', m.int, m.int])],
] as const)
  test(`a waiting take gets the best ${best} of a write, not its first match [7.7, 7.11]`, async (t) => {
    const { space, node } = await startHouse(t, { partitions: 1 });
    await space.define('item', { priority: 2 });
    const waiting = space.take(template);
    await node.advance(100);
    await space.writeMany([
      ['note', 1, 0],
      [best, 2, 5],
    ]);
    t.deepEqual(await waiting, [best, 2, 5]);
  });

const notes = ['note', m.int, m.int] as const;
const secondFirst = m.prefer(['note', 2, m.int], notes);

/** Takes that would choose the second note. */
const choosers = {
  'a preference': (space) => space.take(secondFirst),
  'an order': (space) => space.take(notes, { orderBy: 1, descending: true }),
  'a transaction': (space) => space.transact((tx) => tx.take(secondFirst)),
} satisfies Record<string, (space: Space) => Promise<unknown>>;

for (const [name, choose] of Object.entries(choosers))
  test(`a take with ${name} leaves a tuple of the same write to an older waiter [16.2]`, async (t) => {
    const { space, node } = await startHouse(t, { partitions: 1 });
    const older = space.take(['note', 2, m.int]);
    await node.advance(100);
    const younger = choose(space);
    await node.advance(100);
    await space.writeMany([
      ['note', 1, 0],
      ['note', 2, 0],
    ]);
    t.deepEqual(await younger, ['note', 1, 0]);
    t.deepEqual(await older, ['note', 2, 0]);
  });

test('an older waiter gets its oldest match, also if a later one would choose another [3.24]', async (t) => {
  const { space, node } = await startHouse(t, { partitions: 1 });
  const older = space.take(['note', m.atLeast(2), m.int]);
  await node.advance(100);
  const younger = space.take(notes, { orderBy: 1, descending: true });
  await node.advance(100);
  await space.writeMany([1, 2, 3].map((number) => ['note', number, 0]));
  t.deepEqual([(await older)[1], (await younger)[1]], [2, 3]);
});

test('a batch under a limit prefers an urgent tuple to older ones [7.7]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { concurrency: { total: 2 } });
  for (const kind of ['a', 'b', 'urgent']) await space.write(['job', kind]);
  const claims = await space.claimMany(m.prefer(['job', 'urgent'], ['job', m.string]), {
    limit: 2,
    min: 1,
  });
  t.true(claims.some(({ tuple: [, kind] }) => kind === 'urgent'));
});

test('a limit for a period also applies after a restart [7.9]', async (t) => {
  const first = await startHouse(t);
  await first.client.admin.createSpace('api');
  const api = first.client.space('api');
  await api.define('call', { rate: { total: '2/s' } });
  await api.writeMany(Array.from({ length: 6 }, (_, each) => ['call', each]));
  const isFull = async (space: Space): Promise<boolean> =>
    (await space.takeMany(['call', m.int], { limit: 10 })).length === 0;
  /** Waits until two can be taken. */
  const takeTwo = async (space: Space): Promise<void> => {
    const options = { min: 2, limit: 10, waitMs: 60_000 };
    t.is((await space.takeMany(['call', m.int], options)).length, 2);
  };
  await takeTwo(api);
  t.true(await isFull(api));
  await first.node.advance(600);
  t.true(await isFull(api));
  await first.node.advance(500);
  await takeTwo(api);
  await first.client.close();
  await first.node.close();
  const { client, node } = await startHouse(t, { disk: first.node.disk });
  const again = client.space('api');
  t.true(await isFull(again));
  await node.advance(1_200);
  await takeTwo(again);
  t.true(await isFull(again));
});

/** Completes `count` jobs one after the other, and returns a field of each. */
async function run(space: Space, count: number, field = 1): Promise<unknown[]> {
  const seen: unknown[] = [];
  while (seen.length < count) {
    const claim = await space.claim(['job', m.rest]);
    seen.push((claim.tuple as unknown[])[field]);
    await claim.complete();
  }
  return seen;
}

const jobsOf = (key: string, count: number) =>
  Array.from({ length: count }, (_, at) => ['job', key, at]);

test('a changed limit also applies to waiting and running jobs [7.14]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany(jobsOf('ann', 12));
  await space.claim(['job', m.rest]);
  await space.define('job', { concurrency: { total: 1 } });
  t.is((await claimAll(space, 'job')).length, 0, 'a claim from before the definition counts');
  await space.define('job', { concurrency: { total: 3 }, version: 2 });
  const claims = await claimAll(space, 'job');
  t.is(claims.length, 2);
  await space.define('job', { concurrency: { total: 1 }, version: 3 });
  await claims[0]?.complete();
  t.is((await claimAll(space, 'job')).length, 0, 'two are still claimed');
  const waiting = space.claim(['job', m.rest]);
  await space.define('job', { version: 4 });
  await waiting;
  t.is((await claimAll(space, 'job')).length, 8);
});

test('order, both limits, fairness and priority apply together [7.8, 7.9, 7.10, 7.11]', async (t) => {
  const { node, space } = await startHouse(t, {
    needsOneLayout: 'after a split, keys begin their turns anew',
  });
  const limits = { concurrency: { total: 2 }, rate: { perKey: '2/m', total: '5/m' } };
  await space.define('job', { key: 1, ordered: true, fair: true, priority: 3, ...limits });
  await space.writeMany([...jobsOf('ann', 3), ...jobsOf('bob', 3)]);
  await space.writeMany([
    ['job', 'cid', 0, 5],
    ['job', 'cid', 1],
    ['job', 'cid', 2, 9],
  ]);
  const next = async (): Promise<string[]> => {
    const claims = await space.claimMany(['job', m.rest], { limit: 10, waitMs: 0 });
    for (const claim of claims) await claim.complete();
    return claims.map(({ tuple }) => tuple.slice(1, 3).join(''));
  };
  t.deepEqual(await next(), ['cid0', 'ann0']);
  t.deepEqual(await next(), ['bob0', 'ann1']);
  t.deepEqual(await next(), ['bob1']);
  t.deepEqual(await next(), []);
  const waiting = space.claim(['job', m.rest]);
  await node.advance(60_000);
  t.deepEqual((await waiting).tuple, ['job', 'cid', 1], 'priority does not break the order');
});

test('higher priorities run first, also inside a record, and a job without one has 0 [7.11]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { priority: '2.rank' });
  const ranks = [1, undefined, -1, 'high', 2.5, Number.POSITIVE_INFINITY, 1, Number.NaN];
  await space.writeMany(ranks.map((rank, at) => ['job', at, rank === undefined ? {} : { rank }]));
  t.deepEqual(await run(space, 8), [5, 4, 0, 6, 1, 3, 7, 2]);
});

test('a worker that already waits gets the most urgent job of a batch [7.11]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { priority: 1 });
  for (const [tag, options] of [
    ['job', {}],
    ['bid', { orderBy: 1, descending: true }],
  ] as const) {
    await space.takeIfExists([tag, m.int]);
    const waiting = space.take([tag, m.int], options);
    // This call reaches the same partition after the take.
    await space.count([tag, m.int]);
    await space.writeMany([1, 3, 2].map((rank) => [tag, rank]));
    t.deepEqual(await waiting, [tag, 3]);
  }
});

test('keys take turns by their weights, and a new key does not wait for a backlog [7.11]', async (t) => {
  const { space, changes } = await startHouse(t);
  await space.define('job', { key: 1, fair: true, weights: { ann: 3 } });
  await space.writeMany([...jobsOf('bob', 200), ...jobsOf('ann', 200)]);
  const turns = (await run(space, 40)).filter((key) => key === 'ann').length;
  // Each new leader begins the turns again.
  t.true(Math.abs(turns - 30) <= changes(), `${turns} after ${changes()} changes`);
  await space.write(['job', 'cid', 0]);
  let passedOver = 0;
  while ((await run(space, 1))[0] !== 'cid') passedOver += 1;
  // A new leader has forgotten how much its keys have had, so they catch up first. The backlog is 360.
  t.true(passedOver < (changes() === 0 ? 5 : 50), `${passedOver}`);
});

test('a tag that cannot split also shares one batch of claims by the weights [7.11]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { key: 1, fair: true, weights: { ann: 3 }, split: false });
  await space.writeMany([...jobsOf('bob', 200), ...jobsOf('ann', 200)]);
  const running = (await space.claimMany(['job', m.rest], { limit: 16, min: 1 })).map(
    ({ tuple }) => tuple[1],
  );
  t.is(running.filter((key) => key === 'ann').length, 12);
});

test('jobs that no worker matches do not keep a limit from the others [7.8]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { key: 1, fair: true, concurrency: { total: 2 } });
  for (let part = 0; part < 3; part += 1)
    await space.writeMany(Array(1_000).fill(['job', 'ann', 'pdf']));
  await space.writeMany([...Array(5).fill(['job', 'ann', 'mail']), ['job', 'bob', 'mail']]);
  const mails = ['job', m.string, 'mail'] as const;
  const claims = await space.claimMany(mails, { limit: 5, waitMs: 0 });
  t.deepEqual(claims.map(({ tuple }) => tuple[1]).sort(), ['ann', 'bob']);
  const waiting = space.claim(mails);
  await claims[0]?.complete();
  t.deepEqual((await waiting).tuple, ['job', 'ann', 'mail']);
});

test('a take of several tags mixes a queue with plain tuples by age [3.24, 7.8]', async (t) => {
  const { client } = await startHouse(t, {
    needsOneLayout: 'a take from several partitions can get fewer',
  });
  await client.admin.createSpace('mixed', { spread: false });
  const space = client.space('mixed');
  await space.define('job', { concurrency: { total: 2 } });
  await space.writeMany([
    ['job', 1],
    ['note', 2],
    ['job', 3],
    ['job', 4],
    ['note', 5],
  ]);
  for (const template of [
    [m.oneOf('job', 'note'), m.int],
    [m.any, m.int],
  ] as const) {
    const claims = await space.claimMany(template, { limit: 10, min: 1 });
    t.deepEqual(
      claims.map(({ tuple }) => tuple[1]),
      [1, 2, 3, 5],
    );
    for (const claim of claims) await claim.release();
  }
});

test('a take without a wait finds the next job of a key right after the last take [7.10]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { key: 1, ordered: true });
  await space.writeMany(jobsOf('ann', 20));
  for (let at = 0; at < 20; at += 1)
    t.deepEqual(await space.takeIfExists(['job', m.rest]), ['job', 'ann', at]);
});

test('a take without a wait also waits for a late receipt of its own client [7.10]', async (t) => {
  const needsOneLayout = 'each new leader waits for the receipt again';
  const { node, space, bare } = await startHouse(t, { needsOneLayout });
  await space.define('job', { key: 1, ordered: true });
  await space.writeMany(jobsOf('ann', 2));
  const session = await BareSession.open(bare, 3_600);
  const { take, acknowledge } = methods;
  const ask = { space: jobs, template: templateBytes(['job', m.rest]), wait: ifExists };
  const { found } = await bare.call(take, { ...ask, operation: session.operation(1) });
  await node.advance(2_000);
  t.is(await space.takeIfExists(['job', m.rest]), undefined, 'other clients do not wait');
  const second = bare.call(take, { ...ask, operation: session.operation(2) });
  await countOf(bare);
  const receipts = [{ sequence: 1, tupleId: found[0]?.tupleId ?? 0 }];
  await bare.call(acknowledge, { sessionId: session.id, lowWatermark: 1, receipts });
  t.is((await second).found.length, 1);
});

test('`orderBy` chooses among the jobs that can run [3.39, 7.10]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { key: 1, ordered: true });
  await space.writeMany([
    ['job', 'ann', 1],
    ['job', 'ann', 9],
    ['job', 'bob', 2],
  ]);
  const claim = () =>
    space.claimMany(['job', m.rest], { limit: 3, orderBy: 2, descending: true, waitMs: 0 });
  // Semantics 3.34: the first call can get fewer.
  const claims = [...(await claim()), ...(await claim())];
  t.deepEqual(
    claims.map(({ tuple }) => tuple[2]),
    [2, 1],
  );
});

test('a job that waits for a tuple gets it when its turn has come [5.32, 7.10]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('vote', { key: 0, ordered: true });
  await space.writeMany([
    ['vote', 1],
    ['vote', 2],
    ['job', 2],
  ]);
  await using _ = space.worker(['job', m.int], async ([, id], claim) => {
    await claim.waitFor('vote', ['vote', id]);
    return [['done']];
  });
  await space.read(['job', 2], { states: ['waiting'], waitMs: Infinity });
  t.is(await space.count(['vote', m.int]), 2);
  await space.take(['vote', 1]);
  t.deepEqual(await space.take(['done']), ['done']);
});

test('statistics count the jobs that are held back as queued [3.16]', async (t) => {
  const { client, space } = await startHouse(t);
  await space.define('job', { key: 1, concurrency: { perKey: 2 } });
  await space.writeMany([...jobsOf('ann', 5), ...jobsOf('bob', 1)]);
  await space.claim(['job', 'ann', m.int]);
  const read = async () =>
    (await client.admin.describeCluster({ withSpaces: true })).spaces.find(
      ({ name }) => name === 'jobs',
    );
  const counts = { ready: 2, queued: 3, claimed: 1 };
  await eventuallyLike(t, read, { ...counts, tags: [counts] });
});

test('tags can share a definition, unless their space is spread [7.13]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('apart', { spread: true });
  const apart = client.space('apart');
  const definition = { key: 1, concurrency: { perKey: 1 } };
  await t.throwsAsync(apart.define(['mail', 'sms'], definition), {
    message: /spread: false/,
  });
  await client.admin.createSpace('sent', { spread: false });
  const space = client.space('sent');
  await space.define(['mail', 'sms'], definition);
  await space.writeMany([
    ['sms', 'ann'],
    ['mail', 'ann'],
    ['mail', 'bob'],
  ]);
  const [sms] = await claimAll(space, 'sms');
  t.deepEqual(
    (await claimAll(space, 'mail')).map(({ tuple }) => tuple),
    [['mail', 'bob']],
  );
  await sms?.complete();
  t.deepEqual(await space.take(['mail', m.string]), ['mail', 'ann']);
  await t.throwsAsync(space.define('sms', { version: 2 }), {
    message: /share a definition; name all of them/,
  });
  await space.define(['mail', 'sms'], { version: 2 });
  await space.define('sms', { key: 2, version: 3 });
  t.deepEqual(await space.definitions(), [
    { tags: ['mail'], version: 2 },
    { tags: ['sms'], key: 2, version: 3 },
  ]);
});

test('only a higher version replaces a definition [7.14]', async (t) => {
  const { space } = await startHouse(t);
  const first = {
    key: [1, '2.id'],
    fair: true,
    weights: { a: 2 },
    priority: 3,
    rate: { perKey: '5/s', total: '9/90s' },
  };
  await Promise.all([1, 2, 3].map(() => space.define('job', first)));
  await space.define('job', { ...first, rate: { perKey: '5/1000ms', total: '9/1.5m' } });
  t.deepEqual(await space.definitions(), [{ tags: ['job'], ...first, version: 1 }]);
  t.like(
    await t.throwsAsync(space.define('job', { key: 1 }), {
      message: /"rate":{"total":"9\/90s".* has {"key":1,"version":1}.*pass version 2/,
    }),
    {
      reason: 'DEFINITION_DIFFERS',
    },
  );
  await space.define('job', { key: 1, version: 2 });
  const warning = new Promise((resolve) =>
    process.on(
      'warning',
      ({ message }) => message.includes('newer definition') && resolve(message),
    ),
  );
  await space.define('job', first);
  t.regex(
    String(await warning),
    /keeps its newer definition { key: 1, version: 2 }; to replace it, pass version 3/,
  );
  t.deepEqual(await space.definitions(), [{ tags: ['job'], key: 1, version: 2 }]);
});

test('a definition that makes no sense is rejected with the fix [7.14]', async (t) => {
  const { space } = await startHouse(t);
  for (const [definition, message] of [
    [{ ordered: true }, /ordered needs a key.*key: 0/],
    [{ rate: { perKey: '1/s' } }, /perKey needs a key/],
    [{ key: 1, weights: { a: 2 } }, /weights need fair/],
    [{ key: 64 }, /from 0 to 63.*got "64"/],
    [{ key: 'email' }, /such as "4.email".*got "email"/],
    [{ key: [1, 1] }, /a field twice/],
    [{ rate: { total: '5 per second' } }, /such as '5\/s'/],
    [{ rate: { total: '5/.5s' } }, /such as '5\/s'/],
    [{ rate: { total: 5 } }, /such as '5\/s'/],
    [{ rate: '5/s' }, /an object with total, perKey/],
    [{ concurrency: { total: 0 } }, /from 1 to/],
    [{ uniq: true }, /unknown option uniq: use fields, key, unique/],
    [undefined, /definition must be an object/],
  ] as const)
    await t.throwsAsync(space.define('job', definition as never), {
      instanceOf: TupletError,
      message,
    });
  t.deepEqual(await space.definitions(), []);
});

test('the definitions of a space have a limit, and plain ones make room [7.14]', async (t) => {
  const { client } = await startHouse(t, { needsOneLayout: 'the limit is for one partition' });
  await client.admin.createSpace('many', { spread: false });
  const space = client.space('many');
  const tags = Array.from({ length: 250 }, (_, at) => `tag ${at}`);
  const outcomes = await Promise.allSettled(tags.map((tag) => space.define(tag, { key: 1 })));
  t.true(outcomes.filter(({ status }) => status === 'fulfilled').length > 200);
  await t.throwsAsync(space.define('additional', { key: 1 }), {
    message: /define unused tags without options/,
  });
  await space.define('tag 0', { version: 2 });
  await space.define('other', { key: 1 });
  t.false((await space.definitions()).some(({ tags }) => tags[0] === 'tag 0'));
});

test('an increment cannot change the key of a tuple [7.6]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { key: 1 });
  await space.write(['job', 7, 1]);
  t.like(await t.throwsAsync(space.increment(['job', 7, 1], 1)), { reason: 'ROUTE_CHANGES' });
  t.is(await space.increment(['job', 7, m.int], 2), 2);
});

for (const limit of [{ ordered: true }, { concurrency: { perKey: 1 } }])
  test(`with ${Object.keys(limit)}, the next job of a key sees the results of the last one [7.10]`, async (t) => {
    const { space } = await startHouse(t);
    await space.define('account', { key: 1, unique: true });
    await space.define('payment', { key: 1, ...limit });
    await space.put(['account', 'ann', 0]);
    await space.writeMany(Array.from({ length: 50 }, () => ['payment', 'ann']));
    await using _ = space.worker(
      ['payment', m.string],
      async ([, name], claim) => {
        const sum = Number((await space.get('account', name))?.[2]) + 1;
        await claim.complete((tx) => tx.put(['account', name, sum]));
      },
      { concurrency: 8 },
    );
    while ((await space.count(['payment', m.rest])) > 0);
    t.deepEqual(await space.get('account', 'ann'), ['account', 'ann', 50]);
  });
