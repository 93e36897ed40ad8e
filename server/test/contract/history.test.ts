import { connect, type FinishedJob, t as f, type Space, type TupletError } from '@tuplet/client';
import type { HistoryOptions } from '@tuplet/client/internal';
import * as contract from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import type { TestNode } from '../../src/lifecycle/test-node.ts';
import type { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { FaultyProxy } from '../conformance/proxy.ts';
import { failureOf } from '../gateway/client.ts';
import { startSecured } from '../gateway/secured.ts';
import { runCommand } from '../process/command.ts';
import { advanceUntil, type House, type HouseOptions, splitTag, startHouse } from './house.ts';

const { searchHistory } = contract.JobService.methods;
const orders = ['order', f.int, f.rest] as const;

async function startShop(
  t: ExecutionContext,
  more: object = {},
  options: HouseOptions = {},
): Promise<House & { shop: Space }> {
  const house = await startHouse(t, { partitions: 4, ...options });
  await house.client.admin.createSpace('shop', { keepDone: '30d', ...more });
  return { ...house, shop: house.client.space('shop') };
}

/** Its orders are in four partitions. */
async function startSpreadShop(t: ExecutionContext): Promise<House & { shop: Space }> {
  const house = await startHouse(t, { partitions: 4 });
  await house.client.admin.createSpace('shop');
  await splitTag(house.client, 'shop', 'order');
  await house.client.admin.setSpaceQuotas('shop', { keepDone: '30d' });
  return { ...house, shop: house.client.space('shop') };
}

async function found(space: Space, options?: HistoryOptions): Promise<FinishedJob[]> {
  const jobs: FinishedJob[] = [];
  for await (const job of space.jobs.history(undefined, options)) jobs.push(job);
  return jobs;
}

async function numbersIn(space: Space, options?: HistoryOptions): Promise<unknown[]> {
  return (await found(space, options)).map(({ tuple }) => tuple[1]);
}

/** Completes the orders `from` to `to` - 1, each of about `bytes`. */
async function finish(space: Space, from: number, to: number, bytes = 0): Promise<void> {
  const order = (at: number) => ['order', at, { customer: `c${at}` }, 'x'.repeat(bytes)];
  await space.writeMany(Array.from({ length: to - from }, (_, at) => order(from + at)));
  for (let left = to - from; left > 0;) {
    const claims = await space.claimMany(orders, { limit: left, min: 1 });
    await Promise.all(claims.map((claim) => claim.complete()));
    left -= claims.length;
  }
}

/** Moves the clock until the files of the node pass a test, and returns their names. */
async function filesWhen(node: TestNode, isSo: (count: number) => boolean): Promise<string[]> {
  while (!isSo((await node.disk.list('files')).length)) await node.advance(200);
  await node.advance(1_000);
  return (await node.disk.list('files')).map((name) => `files/${name}`);
}

test('a finished job has its times, attempts, workers, steps and reasons [13.2, 13.4]', async (t) => {
  const { node, shop, sdkClient } = await startShop(t);
  const [ann, bob] = await Promise.all(['ann', 'bob'].map((name) => sdkClient({ name })));
  const { id } = await shop.write(['order', 17, { customer: 'olga' }]);
  await (await shop.claim(orders)).release();
  await node.advance(100);
  const first = await ann?.space('shop').claim(orders);
  await node.advance(100);
  await first?.step('charge', () => ({ receipt: 5 }));
  await node.advance(100);
  await first?.fail('no stock', { retryInMs: 0 });
  await bob?.space('shop').claim(orders, { claimTimeoutMs: 200 });
  await (await advanceUntil(node, shop.claim(orders))).complete([['shipped', 17]]);
  const [job, ...others] = await found(shop);
  t.deepEqual(others, []);
  t.like(job, {
    id,
    tuple: ['order', 17, { customer: 'olga' }],
    outcome: 'completed',
    failures: 2,
  });
  const since = (time: { toMilliseconds(): number } | undefined): number | undefined =>
    time && time.toMilliseconds() - (job?.writtenAt.toMilliseconds() ?? 0);
  const [one, two, three, ...more] = job?.attempts ?? [];
  t.deepEqual([since(one?.startedAt), since(one?.failedAt), one?.reason], [100, 300, 'no stock']);
  t.regex(`${one?.worker}, ${two?.worker}`, /^ann at 127.*, bob at 127/);
  t.deepEqual([two?.reason, three?.failedAt, more], ['the claim has timed out', undefined, []]);
  t.is(job?.worker, three?.worker);
  t.deepEqual(
    job?.steps.map(({ name, result, finishedAt }) => [name, result, since(finishedAt)]),
    [['charge', { receipt: 5 }, 200]],
  );
  const run = (...args: string[]) =>
    runCommand(['history', '-s', node.url, '--space=shop', ...args]);
  const [story, lines, none] = await Promise.all([
    run('order,17,...'),
    run('--containing', '17', '-o', 'json'),
    run('order,18,...'),
  ]);
  t.regex(story.out, /written\n.*claimed +by ann.*\n.*step +charge.*\n.*error +no stock\n.*by bob/);
  t.like(JSON.parse(lines.out), { id, outcome: 'completed', steps: [{ result: { receipt: 5 } }] });
  t.is(none.code, 3);
  t.regex(none.said.join(), /no finished job matches, and the history of shop begins at 2026/);
});

test('jobs can be removed from a history, wherever their blocks are [13.9]', async (t) => {
  const { node, shop } = await startShop(t);
  await finish(shop, 0, 40, 10_000);
  await filesWhen(node, (count) => count > 0);
  const numbers = await numbersIn(shop);
  // In a file, the whole of a block, and in the open block.
  const gone = (number: unknown): boolean => number === 3 || (Number(number) > 9 && number !== 38);
  await t.throwsAsync(shop.jobs.history().remove(), { message: /to remove all jobs/ });
  await t.throwsAsync(shop.jobs.history([f.rest], { reason: '' }).remove(), { message: /empty/ });
  t.is(await shop.jobs.history(undefined, { containing: ['c3'] }).remove(), 1);
  t.is(await shop.jobs.history(['order', f.between(10, 37), f.rest]).remove(), 28);
  const run = (...args: string[]) =>
    runCommand(['history', '-s', node.url, '--space=shop', '--remove', ...args]);
  const [one, all, dry] = await Promise.all([
    run('order,39,...'),
    run(),
    run('order,38,...', '--dry-run'),
  ]);
  t.regex(dry.out, /^1 jobs would be removed/);
  t.regex(one.out, /^1 jobs removed/);
  t.regex(all.said.join(), /needs a template or a condition/);
  await finish(shop, 40, 41);
  const kept = [40, ...numbers.filter((number) => !gone(number))];
  t.deepEqual(await numbersIn(shop), kept);
  await node.advance(1_000);
  await node.close();
  const { client } = await startHouse(t, { disk: node.disk, partitions: 4 });
  t.deepEqual(await numbersIn(client.space('shop')), kept);
});

test('each way in which a job can end is recorded once [13.2]', async (t) => {
  const { node, shop } = await startShop(t);
  await shop.writeMany(
    ['taken', 'dead', 'failed', 'cancelled', 'deleted'].map((is) => ['job', is]),
  );
  await shop.write(['job', 'expired'], { leaseMs: 1_000 });
  await shop.define('page', { key: 1, unique: true });
  for (const at of [1, 2, 2]) await shop.put(['page', at], { delayMs: 0 });
  await shop.delete('page', 1);
  await shop.transact((tx) => tx.take(['page', 2]));
  await shop.schedules.set('never', '0 0 1 6 *', ['report']);
  await shop.schedules.delete('never');
  await shop.take(['job', 'taken']);
  await (await shop.claim(['job', 'dead'])).fail('no stock', { retry: false });
  await shop.jobs.redrive(['job', 'dead']);
  await (await shop.claim(['job', 'dead'])).complete();
  await shop.delete(['job', 'deleted'], { reason: 'not needed' });
  await shop.cancel(['job', 'cancelled'], { reason: 'the customer has left' });
  const fail = (): never => {
    throw new Error('declined');
  };
  const worker = shop.worker(['job', f.oneOf('failed', 'cancelled')], fail, {
    maxErrors: 1,
    onDead: () => [['undone']],
  });
  while ((await found(shop)).length < 9) await node.advance(200);
  await worker.close();
  const texts = (await found(shop)).map(
    ({ tuple, outcome, reason = '-', attempts }) =>
      `${tuple[1]} ${outcome} ${reason.split('\n')[0]} ${attempts.length}`,
  );
  t.deepEqual(texts.sort(), [
    '1 deleted a client has deleted its key 0',
    '2 taken - 0',
    'cancelled cancelled the customer has left 1',
    'dead completed - 2',
    'dead dead no stock 1',
    'deleted deleted not needed 0',
    'expired expired - 0',
    'failed failed declined 2',
    'taken taken - 0',
  ]);
  t.deepEqual(await numbersIn(shop, { outcomes: ['expired'] }), ['expired']);
  t.deepEqual(await numbersIn(shop, { reason: 'STOCK' }), ['dead', 'dead']);
});

test('pages have each match of all partitions once, the newest first, from memory and files [13.5]', async (t) => {
  const { node, shop, bare, changes } = await startSpreadShop(t);
  const before = changes();
  for (let from = 0; from < 1_500; from += 150) {
    await finish(shop, from, from + 150, 600);
    await node.advance(20);
  }
  // With more partitions, none may have enough jobs for a file.
  await filesWhen(node, (count) => count >= 4 || changes() > before);
  const jobs: FinishedJob[] = [];
  let from: string | undefined;
  do {
    // As with '7d', each search has another time.
    const since = new Date(jobs.length);
    for await (const page of shop.jobs
      .history(orders, { limit: 97, since, ...(from && { cursor: from }) })
      .pages()) {
      jobs.push(...page.jobs);
      from = page.cursor;
    }
    await finish(shop, 2_000 + jobs.length, 2_001 + jobs.length);
  } while (from !== undefined);
  const times = jobs.map(({ endedAt }) => endedAt.toMilliseconds());
  t.deepEqual(
    times,
    times.toSorted((one, other) => other - one),
  );
  t.deepEqual([jobs.length, new Set(jobs.map(({ id }) => id)).size], [1_500, 1_500]);
  t.true(jobs.every(({ tuple }) => Number(tuple[1]) < 1_500));

  const oldest = jobs.at(-1) as FinishedJob;
  t.deepEqual(await numbersIn(shop, { containing: ['c17', 1_499] }), [1_499, 17]);
  t.deepEqual(await numbersIn(shop, { id: oldest.id }), [oldest.tuple[1]]);
  const inside = shop.jobs.history(['order', f.int, f.record({ customer: 'c18' }), f.any]);
  t.like((await inside[Symbol.asyncIterator]().next()).value, { tuple: ['order', 18] });
  const firstEndOf = (from: number): Date =>
    new Date(Math.min(...times.filter((_, at) => Number(jobs[at]?.tuple[1]) >= from)));
  const [since, until] = [150, 450].map(firstEndOf);
  const between = (await numbersIn(shop, { since, until } as HistoryOptions)) as number[];
  t.deepEqual([between.length, Math.min(...between), Math.max(...between)], [300, 150, 449]);
  const page = await bare.call(searchHistory, { space: 'shop', limit: 1_000 });
  t.true(page.jobs.length < 1_000 && page.nextPageToken !== '', 'a page has at most 512 KiB');
  const cut = bare.call(searchHistory, {
    space: 'shop',
    pageToken: page.nextPageToken.slice(0, -4),
  });
  t.is(failureOf((await t.throwsAsync(cut, { any: true })) as never).reasonText, 'CURSOR_INVALID');
});

test('jobs that are larger than a page come one by one [13.5]', async (t) => {
  const { shop } = await startSpreadShop(t);
  for (let at = 0; at < 6; at += 1) await finish(shop, at, at + 1, 600_000);
  t.deepEqual((await numbersIn(shop)).sort(), [0, 1, 2, 3, 4, 5]);
});

test('only a change that names the history removes it, and then its files go [13.1]', async (t) => {
  const { node, client, shop, space } = await startShop(t, { maxDoneBytes: 2 ** 21 });
  const { admin } = client;
  t.like(await t.throwsAsync(found(space)), { reason: 'NO_HISTORY' });
  await t.throwsAsync(admin.setSpaceQuotas('shop', { keepDone: 30 }), { message: /'30d'/ });
  await t.throwsAsync(admin.setSpaceQuotas('jobs', { maxDoneBytes: 2 ** 21 }), { message: /30d/ });
  await finish(shop, 0, 300, 500);
  await admin.setSpaceQuotas('shop', { maxTuples: 500 });
  await admin.setSpaceQuotas('shop', {});
  t.like(await admin.describeSpace('shop'), { keepDone: 30 * 86_400_000, maxDoneBytes: 2 ** 21 });
  await filesWhen(node, (count) => count === 1);
  t.is((await found(shop)).length, 300);
  await admin.setSpaceQuotas('shop', { keepDone: 0 });
  await filesWhen(node, (count) => count === 0);
  await admin.setSpaceQuotas('shop', { keepDone: '1h' });
  await finish(shop, 300, 600, 500);
  t.is((await found(shop)).length, 300);
  await filesWhen(node, (count) => count === 1);
  await admin.dropSpace('shop');
  await filesWhen(node, (count) => count === 0);
});

test('a space that is in use gets a history, and loses it again [13.1]', async (t) => {
  const { client, space } = await startShop(t, {});
  await finish(space, 0, 1, 10);
  await client.admin.setSpaceQuotas('jobs', { keepDone: '1d' });
  await finish(space, 1, 3, 10);
  t.is((await found(space)).length, 2);
  await client.admin.setSpaceQuotas('jobs', { keepDone: 0 });
  t.like(await t.throwsAsync(found(space)), { reason: 'NO_HISTORY' });
});

test('a history at its size limit says so, and an idle one becomes empty in time [13.3]', async (t) => {
  const needsOneLayout = 'the limit is for one partition';
  const quotas = { keepDone: '10s', maxDoneBytes: 2 ** 20 };
  const { node, shop } = await startShop(t, quotas, { needsOneLayout });
  for (const from of [0, 500, 1_000]) {
    await finish(shop, from, from + 500, 900);
    await node.advance(20);
  }
  const { value: page } = await shop.jobs.history().pages().next();
  const jobs = await found(shop);
  t.true(page?.isCut === true && jobs.length > 900 && jobs.length < 1_200);
  t.true(
    Number(page?.completeSince.toMilliseconds()) > Number(jobs.at(-1)?.endedAt.toMilliseconds()),
  );
  await node.advance(62_000);
  t.deepEqual(await found(shop), []);
  await node.advance(600_000);
  await filesWhen(node, (count) => count === 0);
});

const onlyCopy = { needsOneNode: 'in a cluster, another replica has an intact copy of the file' };

/** Changes a byte of a file. */
async function damage(disk: MemoryDisk, name: string, offset: number): Promise<void> {
  const file = await disk.open(name);
  const [byte = 0] = await file.read(offset, 1);
  await file.write(offset, Uint8Array.of(byte ^ 1));
}

/** How many jobs a search finds, and why it fails. */
async function searched(space: Space): Promise<{ count: number; error?: TupletError }> {
  let count = 0;
  try {
    for await (const _ of space.jobs.history()) count += 1;
    return { count };
  } catch (error) {
    return { count, error: error as TupletError };
  }
}

test('a search says which jobs a damaged file had, and the node continues [13.7]', async (t) => {
  const { node, shop } = await startShop(t, {}, onlyCopy);
  await finish(shop, 0, 500, 500);
  const [name = ''] = await filesWhen(node, (count) => count === 1);
  const size = await (await node.disk.open(name)).size();
  await damage(node.disk, name, size - 1);
  t.deepEqual(await numbersIn(shop, { containing: ['c300'] }), [300], 'a filter is not needed');
  await damage(node.disk, name, 20);
  const { count, error } = await searched(shop);
  t.is(error?.reason, 'HISTORY_DAMAGED');
  t.regex(error?.message ?? '', new RegExp(` ${500 - count} jobs that ended from 2026.*damaged`));
});

test('a node starts without a file of its history, and a search says so [13.6, 13.7]', async (t) => {
  const { node, client, shop } = await startShop(t, {}, onlyCopy);
  await finish(shop, 0, 500, 500);
  const [name = ''] = await filesWhen(node, (count) => count === 1);
  // Lets the node write a snapshot, so that it cannot repair the file from its log.
  for await (const _ of client.admin.readGroup(Number(name.slice(6, 9))));
  await client.close();
  await node.close();
  await node.disk.remove(name);
  const later = (await startHouse(t, { disk: node.disk, partitions: 4, ...onlyCopy })).client.space(
    'shop',
  );
  await finish(later, 500, 501);
  const after = await searched(later);
  t.true(after.count > 1 && after.count < 500, 'the newer jobs are found');
  t.is(after.error?.reason, 'HISTORY_DAMAGED');
  t.is(await later.jobs.history([f.rest]).remove(), after.count, 'lost jobs do not stop a removal');
});

test('a removal whose answer is lost does not return a number that is too low [13.9]', async (t) => {
  const { node, shop } = await startShop(t);
  await finish(shop, 0, 2);
  const proxy = new FaultyProxy(node.address);
  t.teardown(() => proxy.close());
  await using client = await connect(`tuplet://${await proxy.listen()}`);
  const search = client.space('shop').jobs.history(orders);
  t.is((await search.pages().next()).value?.jobs.length, 2);
  proxy.dropAnswers();
  const removed = search.remove();
  while ((await found(shop)).length > 0);
  proxy.cut();
  await t.throwsAsync(removed, { message: /are removed, but an answer was lost/ });
});

test('workers are named only to users that can observe [13.4]', async (t) => {
  const { admin, user, client } = await startSecured(t);
  await admin.admin.createSpace('shop', { keepDone: '1d' });
  const writer = await user('w'.repeat(128), ['write', 'take']);
  await finish((await client(writer, 'n'.repeat(128))).space('shop'), 0, 1);
  const workerFor = async (...rights: ('read' | 'observe')[]): Promise<string | undefined> => {
    const space = (await client(await user(rights.join('-'), rights))).space('shop');
    return (await found(space))[0]?.worker;
  };
  t.is(await workerFor('read'), undefined);
  t.regex((await workerFor('read', 'observe')) ?? '', /^n{80,110} at 127\S+ \(user w{128}\)$/);
  t.like(await t.throwsAsync(workerFor('observe')), { reason: 'PERMISSION_DENIED' });
});
