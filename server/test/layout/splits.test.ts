/** What programs see while partitions split, over a real node (semantics 6.17 to 6.19). */

import { t as m, type Space } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { encodeTuple, encodeValue, idBase, partitionOfId } from '@tuplet/proto';
import { AdminService, SessionService } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import type { TestNodeOptions } from '../../src/lifecycle/test-node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import {
  advanceUntil,
  BareSession,
  commitOf,
  countOf,
  type House,
  ifExists,
  jobs,
  startHouse,
} from '../contract/house.ts';
import { methods } from '../gateway/client.ts';

const users = ['user', m.int, m.rest] as const;
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
const byKey = (one: readonly unknown[], other: readonly unknown[]): number =>
  Number(one[1]) - Number(other[1]);

interface Splitting extends House {
  /** Divides the keys of a tag so many times. */
  split(tag: string, times?: number): Promise<void>;
}

async function start(t: ExecutionContext, options: TestNodeOptions = {}): Promise<Splitting> {
  const house = await startHouse(t, { partitions: 1, ...options });
  const split = async (tag: string, times = 1): Promise<void> => {
    for (const _ of numbers(times)) await house.client.admin.splitPartition({ space: 'jobs', tag });
  };
  return { ...house, split };
}

async function fillUsers(space: Space, count: number, payload = ''): Promise<void> {
  await space.define('user', { key: 1, unique: true });
  await space.writeMany(numbers(count).map((id) => ['user', id, payload]));
}

async function tuplesOfPartitions(house: House): Promise<number[]> {
  return (await house.partitions()).map(({ ready }) => ready);
}

test('a split divides the keys of a tag, and each tuple keeps its id [6.17]', async (t) => {
  const house = await start(t);
  const { space } = house;
  await fillUsers(space, 399);
  const last = await space.put(['user', 399, '']);
  await house.split('user', 3);
  for (const count of await tuplesOfPartitions(house))
    t.true(count > 60 && count < 140, `${count}`);
  t.is(await space.count(users), 400);
  t.is((await space.put(['user', 399, 'changed'])).id, last.id);
  t.deepEqual(
    await space.getMany('user', numbers(399)),
    numbers(399).map((id) => ['user', id, '']),
  );
  t.deepEqual(
    await space.readMany(users, { orderBy: 1, limit: 3 }),
    numbers(3).map((id) => ['user', id, '']),
  );
  await t.throwsAsync(space.write(['user', 7, 'again']), { message: /key/ });
  t.is(await space.delete({ id: last.id }), 1);
  t.is(await space.get('user', 399), undefined);
});

test('after a split, takes still follow age, priority, `orderBy` and preferences [3.24]', async (t) => {
  const { space, node, split } = await start(t);
  await space.define('job', { key: 1, priority: 2 });
  await split('job', 3);
  const all = ['job', m.int, m.int] as const;
  const ids = numbers(24);
  const orderOf = async (take: () => Promise<readonly unknown[]>): Promise<unknown[]> => {
    for (const id of ids) {
      await space.write(['job', id, id % 3 === 0 ? 9 : 0]);
      await node.advance(2);
    }
    const taken = [];
    for (const _ of ids) taken.push((await take())[1]);
    return taken;
  };
  const urgentFirst = (some: number[]): number[] => [
    ...some.filter((id) => id % 3 === 0),
    ...some.filter((id) => id % 3 !== 0),
  ];
  t.deepEqual(await orderOf(() => space.take(all)), urgentFirst(ids));
  t.deepEqual(await orderOf(() => space.take(all, { orderBy: 1 })), ids);
  const descending = { orderBy: 1, descending: true } as const;
  t.deepEqual(await orderOf(() => space.take(all, descending)), ids.toReversed());
  const preferring = m.prefer(['job', m.atLeast(12), m.int], all);
  t.deepEqual(
    await orderOf(() => space.take(preferring)),
    [ids.slice(12), ids.slice(0, 12)].flatMap(urgentFirst),
  );
});

test('after a split, a worker runs new urgent jobs before an old backlog [14.7]', async (t) => {
  const { space, node, split } = await start(t);
  await space.define('job', { key: 1, priority: 2 });
  await split('job', 3);
  await space.writeMany(numbers(400).map((id) => ['job', id, 0]));
  await node.advance(1_000);
  await space.writeMany(numbers(60).map((id) => ['job', id % 2 === 0 ? 'acme' : id, 9]));
  const priorities: number[] = [];
  const concurrency = 4;
  const worker = space.worker(
    ['job', m.any, m.int],
    ([, , priority]) => void priorities.push(priority),
    { concurrency },
  );
  t.teardown(() => worker.close());
  while (priorities.length < 460) await space.count();
  // Each of the four partitions can fill up one take with ordinary jobs.
  t.true(priorities.lastIndexOf(9) < 60 + 4 * (concurrency - 1), `${priorities.lastIndexOf(9)}`);
});

test('after a split, fair keys take turns by their weights, wherever they are [7.11]', async (t) => {
  const { space, node, split } = await start(t);
  await space.define('job', { key: 1, fair: true, weights: { 0: 3 } });
  await split('job', 3);
  for (const key of numbers(10)) await space.writeMany(numbers(40).map(() => ['job', key]));
  const counts = numbers(10).map(() => 0);
  for (const _ of numbers(120)) {
    await node.advance(10);
    const [, key] = await space.take(['job', m.int]);
    counts[key] = (counts[key] ?? 0) + 1;
  }
  const [heavy = 0, ...others] = counts;
  t.true(
    heavy >= 24 && heavy <= 36 && others.every((count) => count >= 8 && count <= 12),
    `${counts}`,
  );
});

test('a fair key that is alone in its partition gets no more jobs than others [7.11]', async (t) => {
  const { space, node, split } = await start(t);
  await space.define('job', { key: 1, fair: true });
  await split('job');
  const samples = await space.writeMany(numbers(40).map((key) => ['job', key]));
  await space.delete(['job', m.int]);
  const keysIn = (partition: number): number[] =>
    numbers(40).filter((key) => partitionOfId(samples[key] ?? 0) === partition);
  const [alone = 0] = keysIn(1);
  for (const key of [alone, ...keysIn(2).slice(0, 9)])
    await space.writeMany(numbers(400).map(() => ['job', key]));
  const keys: number[] = [];
  for (const _ of numbers(60)) {
    await node.advance(10);
    for (const [, key] of await space.takeMany(['job', m.int], { limit: 18 })) keys.push(key);
  }
  const share = keys.filter((key) => key === alone).length / keys.length;
  t.true(share > 0.07 && share < 0.14, `${share}`);
});

test('after a split, fair keys with one job each come by age [7.11]', async (t) => {
  const { space, node, split } = await start(t);
  await space.define('job', { key: 1, fair: true });
  for (const key of numbers(20)) {
    await space.write(['job', key]);
    await node.advance(2);
  }
  await split('job');
  const keys = [];
  for (const _ of numbers(20)) keys.push((await space.take(['job', m.int]))[1]);
  t.deepEqual(keys, numbers(20));
});

test('a split changes no sum [3.41]', async (t) => {
  const { space, split } = await start(t);
  await space.define('entry', { key: 1 });
  const amountOf = (id: number): bigint => (id % 2 === 0 ? 10n ** 18n + 1n : -(10n ** 18n));
  await space.writeMany(numbers(1_000).map((id) => ['entry', id, amountOf(id), id / 100]));
  await split('entry', 3);
  const sums = [2, 3].map((field) => space.sum(['entry', m.rest], field));
  t.deepEqual(await Promise.all(sums), [500, 4_995]);
});

test('a partition without keys splits between its tags [6.17]', async (t) => {
  const house = await start(t);
  await house.space.writeMany(numbers(200).map((at) => [`tag ${at % 20}`, at]));
  t.deepEqual(await house.client.admin.splitPartition({ partition: 1 }), { parent: 1, child: 2 });
  t.deepEqual(await tuplesOfPartitions(house), [100, 100]);
  for (const at of numbers(20))
    t.deepEqual(await house.space.take([`tag ${at}`, m.int]), [`tag ${at}`, at]);
});

test('claims, transactions, waiting takes and waiting jobs continue in the new partitions [6.17]', async (t) => {
  const { space, split } = await start(t);
  await fillUsers(space, 8);
  await space.define('mail', { key: 1 });
  await space.writeMany(numbers(8).map((id) => ['order', id]));
  await using _worker = space.worker(
    ['order', m.int],
    async ([, id], claim) => [
      ['answered', (await claim.waitFor('answer', ['mail', id, 'for a job']))[1]],
    ],
    { concurrency: 8 },
  );
  const takes = numbers(8).map((id) => space.take(['mail', id, 'for a take']));
  const claims = await space.claimMany(users, { limit: 8, min: 1 });
  await split('user', 2);
  await split('mail', 2);
  for (const claim of claims) await claim.complete([['user', claim.tuple[1], 'completed']]);
  t.is(await space.count(['user', m.int, 'completed']), 8);
  await space.writeMany(
    numbers(8).flatMap((id) => [
      ['mail', id, 'for a job'],
      ['mail', id, 'for a take'],
    ]),
  );
  t.deepEqual(
    await Promise.all(takes),
    numbers(8).map((id) => ['mail', id, 'for a take']),
  );
  const answered = await space.takeMany(['answered', m.int], { min: 8 });
  t.deepEqual(
    answered.toSorted(byKey),
    numbers(8).map((id) => ['answered', id]),
  );
});

test('a stream gets each event of a key in order, also if it resumes from before the split [6.17]', async (t) => {
  const { space, split } = await start(t);
  await space.define('user', { key: 1, unique: true });
  await using live = space.notify(users);
  await live.ready;
  const from = live.position ?? t.fail();
  for (const turn of numbers(4)) {
    for (const id of numbers(10)) await space.put(['user', id, turn]);
    await split('user');
  }
  await using resumed = space.notify(users, { from });
  for (const events of [live, resumed]) {
    const turns = numbers(10).map((): unknown[] => []);
    for (const _ of numbers(40)) {
      const { tuple } = (await events.next()).value ?? t.fail();
      turns[tuple[1]]?.push(tuple[2]);
    }
    t.deepEqual(
      turns,
      numbers(10).map(() => numbers(4)),
    );
  }
});

/** The turns of each key in the oldest events, until each of these keys has had the last turn. */
async function oldestTurns(space: Space, keys: number[], last: number): Promise<number[][]> {
  const template = ['user', keys.length === 1 ? (keys[0] ?? 0) : m.int, m.int, m.any] as const;
  await using events = space.notify(template, { from: 'oldest' });
  const turns = new Map(keys.map((key): [number, number[]] => [key, []]));
  for await (const { tuple } of events) {
    turns.get(Number(tuple[1]))?.push(Number(tuple[2]));
    if ([...turns.values()].every((each) => each.includes(last))) break;
  }
  return [...turns.values()];
}

test('a stream of the oldest events gets those of each key in order, also from before a split [6.17]', async (t) => {
  const { space, split } = await start(t);
  await space.define('user', { key: 1, unique: true });
  // More than one message can hold.
  const payload = 'x'.repeat(30_000);
  for (const turn of numbers(4)) {
    for (const id of numbers(10)) await space.put(['user', id, turn, payload]);
    await split('user');
  }
  const all = numbers(10).map(() => numbers(4));
  t.deepEqual(await oldestTurns(space, numbers(10), 3), all);
  for (const id of numbers(10)) t.deepEqual(await oldestTurns(space, [id], 3), [numbers(4)]);
});

test('the oldest events of a key have no gap if only its new partition has removed some [6.17]', async (t) => {
  const { space, split } = await start(t);
  await space.define('user', { key: 1, unique: true });
  for (const id of numbers(10)) await space.put(['user', id, 0, '']);
  await split('user');
  const moved: number[] = [];
  for (const id of numbers(10))
    if ((await space.put(['user', id, 1, ''])).revision > idBase) moved.push(id);
  const [busy = t.fail()] = moved;
  for (const turn of numbers(40).slice(2))
    await space.put(['user', busy, turn, 'x'.repeat(500_000)]);
  for (const id of numbers(10)) await space.put(['user', id, 40, '']);
  const turns = await oldestTurns(space, numbers(10), 40);
  const kept = turns[busy] ?? [];
  t.true(kept.length > 1 && kept.length < 20, `${kept}`);
  t.deepEqual(kept, numbers(41).slice(-kept.length));
  for (const [id, each] of turns.entries())
    if (id !== busy) t.deepEqual(each, moved.includes(id) ? [40] : [1, 40]);
});

test('the history has each job once, whether it has ended before or after a split [6.17]', async (t) => {
  const { client, space, split } = await start(t);
  await client.admin.setSpaceQuotas('jobs', { keepDone: '30d' });
  await space.define('user', { key: 1 });
  await space.writeMany(numbers(30).map((id) => ['user', id]));
  for (const id of numbers(30)) {
    if (id % 10 === 9) await split('user');
    await (await space.claim(['user', id])).complete();
  }
  const ended: number[] = [];
  for await (const { tuple } of space.jobs.history(users)) ended.push(tuple[1]);
  t.deepEqual(
    ended.sort((one, other) => one - other),
    numbers(30),
  );
});

test('a cursor stays valid if a tag of another space splits [6.17]', async (t) => {
  const { client, space, split } = await start(t);
  const other = client.space('default');
  await using live = other.notify([m.rest]);
  await live.ready;
  await fillUsers(space, 10);
  await split('user');
  await other.write(['first']);
  await live.next();
  await using resumed = other.notify([m.rest], { from: live.position ?? t.fail() });
  await other.write(['second']);
  t.like((await resumed.next()).value, { tuple: ['second'] });
});

test('the new partitions and their large tuples survive a restart [6.17]', async (t) => {
  const disk = new MemoryDisk();
  const payload = 'large '.repeat(20_000);
  const before = await start(t, { disk });
  await before.client.admin.createSpace('jobs');
  await fillUsers(before.space, 20, payload);
  await before.split('user', 2);
  await before.space.put(['user', 3, 'after the split']);
  await before.client.close();
  await before.node.close();
  const { space } = await start(t, { disk });
  const found = await space.getMany('user', numbers(20));
  t.deepEqual(
    found,
    numbers(20).map((id) => ['user', id, id === 3 ? 'after the split' : payload]),
  );
});

test('a repeated request for a split makes only one [6.17]', async (t) => {
  const { space, bare, partitions } = await start(t);
  await fillUsers(space, 10);
  const request = { space: 'jobs', tag: encodeValue('user'), requestId: Uint8Array.of(1) };
  const split = () => bare.call(AdminService.methods.splitPartition, request);
  const answers = [...(await Promise.all([split(), split()])), await split()];
  t.deepEqual(answers, Array(3).fill({ parent: 1, child: 2 }));
  t.is((await partitions()).length, 2);
  // With other contents, the id names a new request.
  const other = { ...request, tag: encodeValue('plain') };
  t.is((await bare.failure(AdminService.methods.splitPartition, other)).reason, 'CANNOT_SPLIT');
});

test('a tag that cannot split is named with the cure [6.18]', async (t) => {
  const { space, split } = await start(t);
  await space.define('limited', { key: 1, concurrency: { total: 5 } });
  await space.define('whole', { key: 1, split: false });
  const cures = {
    plain: /no definition; check its name/,
    limited: /total limit/,
    whole: /split: false/,
  };
  for (const [tag, cure] of Object.entries(cures)) {
    const error = await t.throwsAsync(split(tag), { message: cure });
    t.like(error, { reason: 'CANNOT_SPLIT' });
    t.regex(error.message, new RegExp(`tag .${tag}. of space jobs`));
  }
  t.like(
    (await space.definitions()).find(({ tags }) => tags[0] === 'whole'),
    { split: false },
  );
});

test('a split by bytes divides a few large tuples, and not many small ones [6.6]', async (t) => {
  const house = await start(t);
  // Otherwise the small tuples with the same hashes would move, too.
  await house.client.admin.createSpace('spread', { spread: true });
  const space = house.client.space('spread');
  for (const tag of ['small', 'large']) await space.define(tag, { key: 1 });
  for (const at of numbers(20)) {
    await space.writeMany(numbers(251).map((id) => ['small', 1_000 * at + id]));
    await space.write(['large', at, 'x'.repeat(500_000)]);
  }
  await house.client.admin.splitPartition({ partition: 1 });
  const [, moved = 0] = await tuplesOfPartitions(house);
  t.true(moved >= 8 && moved <= 12, `${moved}`);
});

test('after a split between tags, the list has only the newest definition of each [6.19]', async (t) => {
  const { client } = await start(t);
  await client.admin.createSpace('pairs', { spread: false });
  const space = client.space('pairs');
  for (const tag of 'abcd') await space.define(tag, { key: 1, split: false });
  await space.writeMany([
    ['a', 1],
    ['c', 1],
  ]);
  await client.admin.splitPartition({ partition: 1 });
  for (const tags of [
    ['a', 'b'],
    ['c', 'd'],
  ])
    await space.define(tags, { key: 1, version: 2 });
  t.deepEqual(
    (await space.definitions()).map(({ tags }) => tags.join('')),
    ['ab', 'cd'],
  );
});

test('a new definition applies to each partition of a tag [6.19]', async (t) => {
  const { space, split } = await start(t);
  await space.define('job', { key: 1 });
  await split('job', 2);
  await space.define('job', { key: 1, ordered: true, version: 2 });
  t.deepEqual(await space.definitions(), [{ tags: ['job'], key: 1, ordered: true, version: 2 }]);
  await space.writeMany(numbers(40).map((at) => ['job', at % 20, at]));
  const claimed = [];
  for (const _ of numbers(3))
    claimed.push(...(await space.claimMany(['job', m.rest], { limit: 40, waitMs: 0 })));
  t.is(claimed.length, 20);
});

test('splits do not renew the lease of a session [4.8]', async (t) => {
  const { bare, node, space, split } = await start(t);
  await space.define('user', { key: 1 });
  const { id: sessionId } = await BareSession.open(bare, 10);
  for (const _ of numbers(3)) {
    await node.advance(4_000);
    await split('user');
  }
  const failure = await bare.failure(SessionService.methods.keepSession, { sessionId });
  t.is(failure.reason, 'SESSION_EXPIRED');
});

test('a commit without an id does not fail because its partitions split [6.17]', async (t) => {
  const { bare, node, space, split } = await start(t);
  await space.define('user', { key: 1 });
  await split('user');
  let [commits, isOver] = [0, false];
  const commit = async (): Promise<void> => {
    while (!isOver) {
      commits += 1;
      const writes = numbers(8).map((key) => ({ tuple: encodeTuple(['user', key]) }));
      const changes = writes.map((value) => ({ kind: 'write', value }) as const);
      await bare.call(methods.commit, commitOf(...changes));
    }
  };
  const splits = split('user', 10).finally(() => {
    isOver = true;
  });
  await advanceUntil(node, Promise.all([splits, ...numbers(4).map(commit)]));
  t.is(await space.count(users), 8 * commits);
});

test('a busy worker gets the jobs of a new partition while the clock stands still [14.7]', async (t) => {
  const { space, split } = await start(t);
  await space.define('user', { key: 1 });
  await using _ = space.worker(users, ([, id]) => [['done', id]], { concurrency: 256 });
  for (const round of numbers(4)) {
    await split('user');
    for (const key of numbers(40)) {
      await space.write(['user', 40 * round + key]);
      t.deepEqual(await space.take(['done', m.int]), ['done', 40 * round + key]);
    }
  }
});

test('a take without a wait also waits for a receipt from before a split [7.10]', async (t) => {
  const { space, bare, split } = await start(t);
  await space.define('job', { key: 1, ordered: true });
  await space.writeMany(numbers(2).map((at) => ['job', 'ann', at]));
  const session = await BareSession.open(bare);
  const { take, acknowledge } = methods;
  const ask = { space: jobs, template: templateBytes(['job', 'ann', m.int]), wait: ifExists };
  const { found } = await bare.call(take, { ...ask, operation: session.operation(1) });
  await split('job');
  const second = bare.call(take, { ...ask, operation: session.operation(2) });
  await countOf(bare);
  const receipts = [{ sequence: 1, tupleId: found[0]?.tupleId ?? 0 }];
  await bare.call(acknowledge, { sessionId: session.id, lowWatermark: 1, receipts });
  t.is((await second).found.length, 1);
});

test('a take gets the next tuple of an ordered key if it carries a receipt from before a split [7.10]', async (t) => {
  const { node, space, bare, split } = await start(t);
  await space.define('job', { key: 1, ordered: true });
  await space.writeMany(numbers(4).map((at) => ['job', 'ann', at]));
  await split('job');
  const session = await BareSession.open(bare);
  let receipt: { sequence: number; tupleId: number } | undefined;
  // The last two can match in both partitions.
  const takes = [
    ['ann', 1],
    ['ann', 1],
    [m.string, 1],
    [m.string, 5],
  ] as const;
  for (const [at, [key, limit]] of takes.entries()) {
    const template = templateBytes(['job', key, m.int]);
    const operation = session.operation(at + 1);
    const ask = { space: jobs, template, wait: ifExists, limit, operation, receipt };
    const { found } = await advanceUntil(node, bare.call(methods.take, ask));
    t.is(found.length, 1);
    receipt = { sequence: at + 1, tupleId: found[0]?.tupleId ?? 0 };
  }
});

test('splits do not prolong the wait for a claimed tuple [15.6]', async (t) => {
  const { node, space, split } = await start(t);
  await fillUsers(space, 1);
  await space.claim(users);
  const failed = t.throwsAsync(space.put(['user', 0, 'new'], { timeoutMs: 120_000 }));
  await node.advance(3_000);
  await split('user');
  await node.advance(2_500);
  t.like(await failed, { reason: 'TUPLE_BUSY' });
});

test('a transaction has the same limit of work after a split [10.15]', async (t) => {
  const { space, split } = await start(t);
  await space.define('user', { key: 1, unique: true });
  for (const id of numbers(20)) await space.put(['user', id, new Uint8Array(1_000_000)]);
  await split('user', 3);
  const shrink = space.transact((tx) => {
    for (const id of numbers(20)) tx.put(['user', id, 'small']);
  });
  await t.throwsAsync(shrink, { message: /would touch at least \d+ bytes .* limit 16777216/ });
  t.is(await space.count(['user', m.int, m.bytes]), 20);
});

test('a claim from before a split still commits with its own record in one entry [6.17]', async (t) => {
  const { space, split, partitions } = await start(t);
  await fillUsers(space, 20);
  const claims = await space.claimMany(users, { limit: 20, min: 1 });
  await split('user');
  const entries = async (): Promise<number> =>
    (await partitions()).reduce((sum, { applied }) => sum + applied, 0);
  const before = await entries();
  for (const claim of claims) await claim.complete([['user', claim.tuple[1], 'done']]);
  const added = (await entries()) - before;
  t.true(added < 30, `${added} entries`);
});
