/** What the pages of the console find and change, without a browser. */
import { t as m, metaOf, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { storyOf } from '../../src/cli/commands/job-story-command.ts';
import type { Search } from '../../src/cli/console/api.ts';
import { consoleCalls } from '../../src/cli/console/calls.ts';
import { Feed } from '../../src/cli/console/feed.ts';
import { startHouse } from '../contract/house.ts';

const space = 'jobs';

async function start(t: ExecutionContext) {
  const { node, client, space: jobs } = await startHouse(t);
  const calls = consoleCalls(client, new Feed(client, false));
  const list = (search: Partial<Search>) =>
    calls.tuples({ search: { space, q: '', ...search }, order: 'oldest', from: 0, max: 100 });
  return { node, client, calls, jobs, list };
}

async function fail(jobs: Space, ...reasons: readonly string[]): Promise<void> {
  for (const [at, reason] of reasons.entries()) {
    await jobs.write(['pay', at]);
    await (await jobs.claim(['pay', at])).fail(reason, { retry: false });
  }
}

test('an action for all matches changes no more than the page has shown', async (t) => {
  const { calls, jobs } = await start(t);
  await fail(jobs, ...Array(8).fill('broken'));
  for (const action of ['delete', 'cancel', 'redrive'] as const)
    for (const filter of [{}, { cause: 'broken' }]) {
      const selection = { search: { space, q: '', ...filter }, max: 1 };
      t.is(await calls.change({ space, action, selection }), 1);
    }
});

test('a job that was dead on the page is not deleted after a retry', async (t) => {
  const { calls, jobs, list } = await start(t);
  await fail(jobs, 'broken', 'broken');
  const { found } = await list({ state: 'dead' });
  await jobs.jobs.redrive(['pay', 0]);
  t.is(await calls.change({ space, action: 'delete', selection: { tuples: found } }), 1);
  t.deepEqual(await jobs.readMany([m.rest]), [['pay', 0]]);
});

test('the console and `tuplet job` say what a job waits for [5.32]', async (t) => {
  const { client, jobs, list } = await start(t);
  const { id } = await jobs.write(['pay', 7]);
  await using _worker = jobs.worker(['pay', 7], async (_, claim) => {
    await claim.waitFor('parts', ['part', 7, m.int], { count: 3 });
  });
  await jobs.read(['pay', 7], { states: ['waiting'], waitMs: 60_000 });
  const wait = 'step parts waits for 3 tuples that match part,7,?int';
  t.like((await list({ state: 'waiting' })).shown, [{ wait }]);
  const story = await storyOf(client, jobs, id);
  t.true(typeof story === 'object' && story.text.includes(wait));
});

test('the console and `tuplet job` say that a job waits in a transaction [15.10]', async (t) => {
  const { client, jobs, list } = await start(t);
  const { id } = await jobs.write(['pay', 7]);
  await using _worker = jobs.worker(['pay', 7], async (_, claim) => {
    await claim.complete((tx) => tx.take(['part', m.int]));
  });
  await jobs.read(['pay', 7], { states: ['waiting'], waitMs: 60_000 });
  const wait = 'a transaction waits for a tuple that matches part,?int';
  t.like((await list({ state: 'waiting' })).shown, [{ wait }]);
  const story = await storyOf(client, jobs, id);
  t.true(typeof story === 'object' && story.text.includes(wait));
});

test('`Not` also leaves out a reason, and a period can begin at a fixed time', async (t) => {
  const { jobs, list } = await start(t);
  await fail(jobs, 'card declined', 'connection reset');
  t.like((await list({ not: 'declined' })).shown, [{ reasons: ['connection reset'] }]);
  t.is((await list({ from: Date.now() + 3_600_000 })).found.length, 0);
});

test('a word is found in more fields than a template has alternatives', async (t) => {
  const { jobs, list } = await start(t);
  const fields = Array(12).fill('text');
  await jobs.writeMany([
    ['mail', ...fields, 'ann'],
    ['mail', ...fields, 'bob'],
  ]);
  t.is((await list({ q: 'ann' })).found.length, 1);
  t.is((await list({ not: 'ann' })).found.length, 1);
});

test('a finished job with the number as a field comes before those that contain it', async (t) => {
  const { calls, jobs } = await start(t);
  for (const value of [{ eur: 17 }, 17, { eur: 17 }]) {
    await jobs.write(['order', value]);
    await jobs.take(['order', m.any]);
  }
  t.deepEqual((await calls.ended({ space, q: '17' })).found[0]?.fields, ['order', '17']);
});

test('a job that was written yesterday and has died today is among the failures of today', async (t) => {
  const { node, calls, jobs } = await start(t);
  await fail(jobs, 'broken');
  await jobs.write(['pay', 7]);
  await node.advance(2_000);
  await (await jobs.claim(['pay', 7])).fail('broken', { retry: false });
  const { writtenAt, job } =
    metaOf((await jobs.readIfExists(['pay', 7], { states: ['dead'] })) ?? []) ?? {};
  const todayMs = (writtenAt?.toMilliseconds() ?? 0) + 1_000;
  t.like((await calls.failures({ space, todayMs })).found[0]?.groups, [
    { dead: 2, today: 1, newestMs: job?.failedAt?.toMilliseconds() },
  ]);
  const selection = { search: { space, q: '', cause: 'broken', from: todayMs } };
  t.is(await calls.change({ space, action: 'redrive', selection }), 1);
  t.deepEqual(await jobs.readMany([m.rest], { states: ['ready'] }), [['pay', 7]]);
});

test('the history takes the same texts for templates as the other searches', async (t) => {
  const { client, calls } = await start(t);
  await client.admin.createSpace('kept', { keepDone: '1d' });
  const kept = client.space('kept');
  for (const tag of ['ping', 'pong', 'other']) {
    await kept.write([tag]);
    await (await kept.claim([tag])).complete();
  }
  const found = async (text: string) =>
    (await calls.finished({ space: 'kept', text }))?.jobs.map(({ fields }) => fields[0]).sort();
  t.deepEqual(await found('ping|pong'), ['ping', 'pong']);
  t.deepEqual(await found('ping'), ['ping']);
  t.deepEqual(await found(''), ['other', 'ping', 'pong']);
});
