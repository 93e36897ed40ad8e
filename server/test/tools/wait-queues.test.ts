/** What the commands, the console's problems and the metrics say about jobs in wait queues. */
import { type Client, connect, t as m, type Space } from '@tuplet/client';
import test from 'ava';
import { explained } from '../../src/cli/commands/explain-command.ts';
import { storyOf } from '../../src/cli/commands/job-story-command.ts';
import { poll } from '../../src/cli/jobs/cluster-sample.ts';
import { kindsOf } from '../../src/cli/jobs/kinds.ts';
import { StuckFinder } from '../../src/cli/jobs/why-jobs-wait.ts';
import type { Pages } from '../../src/edge/monitoring/http-port.ts';
import { startNode } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { eventuallyLike, splitTag, startHouse } from '../contract/house.ts';
import { startSecured } from '../gateway/secured.ts';
import { runCommand } from '../process/command.ts';

type Order = [tag: 'order', region: string, amount: number];

/** Resolves with the ids of these orders when all of them wait for stock. */
async function waiting(space: Space, ...orders: readonly Order[]): Promise<number[]> {
  space.worker(['order', m.string, m.int], ([, region, amount], claim) =>
    claim.complete((tx) =>
      tx.increment(['stock', region, m.atLeast(amount)], 2, -amount, { wait: true }),
    ),
  );
  const ids: number[] = [];
  for (const order of orders) ids.push(await enqueued(space, order));
  return ids;
}

async function enqueued(space: Space, tuple: (string | number)[]): Promise<number> {
  const { id } = await space.write(tuple);
  while ((await space.waitQueues(undefined, { job: id })).job === undefined);
  return id;
}

/** The problems if nothing changes for this time. */
async function problemsAfter(client: Client, ms: number): Promise<readonly string[]> {
  const kinds = kindsOf(undefined, await poll({ client }, new AbortController().signal));
  const { queues } = await client.space('jobs').waitQueues();
  const nowMs = Math.max(...queues.map(({ since }) => since.toMilliseconds())) + ms;
  const stuck = await new StuckFinder(client).find(kinds, [], nowMs);
  return stuck.map(({ message, fix }) => `${message}. ${fix}`.replace(/\d+ (s|min|h)\b/g, 'T'));
}

test('a record with a typing error is a problem within seconds, and the job names it', async (t) => {
  const { client, space } = await startHouse(t);
  await space.write(['stock', 'North', 5]);
  const [, id = 0] = await waiting(space, ['order', 'north', 1], ['order', 'north', 2]);
  const nearest =
    'No tuple matches. The nearest one is stock,North,5: field 1 is North, but the waiter asks for north.';
  t.deepEqual(await problemsAfter(client, 0), []);
  t.deepEqual(await problemsAfter(client, 5_000), [
    `2 waiters in jobs have waited up to T for stock,north,*. ${nearest}`,
  ]);
  const story = await storyOf(client, space, id);
  const text = typeof story === 'object' ? story.text : '';
  t.regex(
    text,
    /waits for a tuple that matches stock,north,>=2\n.* 1 waiter is ahead: order,north,1/,
  );
  t.true(text.includes(nearest));
  t.true((await explained(client, space, 'order,...')).text.includes(nearest));
  t.regex((await explained(client, space, 'stock,north,*')).text, /^order,north,2 .*adds -2/m);
});

test('a missing record is a problem after minutes, but sold-out stock and workflows never are', async (t) => {
  const { client, space } = await startHouse(t);
  await space.writeMany([
    ['stock', 'south', 0],
    ['paid', 18],
  ]);
  space.worker(['ship', m.int], async ([, id], claim) => {
    await claim.waitFor('payment', ['paid', id]);
  });
  await enqueued(space, ['ship', 17]);
  await waiting(space, ['order', 'south', 1], ['order', 'east', 1]);
  t.deepEqual(await problemsAfter(client, 60_000), []);
  t.deepEqual(await problemsAfter(client, 7_200_000), [
    '1 job in jobs has waited T for stock,east,*. No record matches. The nearest one is stock,south,0: field 1 is south, but the waiter asks for east.',
  ]);
});

test('a first waiter that blocks the others for long is a problem', async (t) => {
  const { client, space } = await startHouse(t);
  await space.define('stock', { key: 1, unique: true, overtake: false });
  await space.write(['stock', 'north', 8]);
  await waiting(space, ['order', 'north', 9], ['order', 'north', 1]);
  t.deepEqual(await problemsAfter(client, 60_000), []);
  t.deepEqual(await problemsAfter(client, 3_600_000), [
    '2 waiters in jobs have waited up to T for stock,north,*. order,north,9 needs stock,north,>=9 (adds -9), and has blocked the others for T, because the definition forbids overtaking. Add supply, or cancel it.',
  ]);
});

test('`tuplet waiting` lists the shared things, and with a template their waiters', async (t) => {
  const { node, space, client } = await startHouse(t);
  await space.write(['stock', 'north', 1]);
  const [id] = await waiting(space, ['order', 'north', 3], ['order', 'south', 1]);
  const waitingWith = (...more: string[]) => runCommand(['waiting', '-s', node.url, ...more]);
  const stop = new AbortController();
  const gate = client.space('default').transact((tx) => tx.read(['gate']), { signal: stop.signal });
  while ((await client.space('default').waitQueues()).queues.length === 0);
  const { out } = await waitingWith();
  t.regex(out, /^jobs +stock,north,\* +stock,north,1 +1 +\S+ +order,north,3$/m);
  t.regex(out, /^jobs +stock,south,\* +none +1 .* nearest: stock,north,1$/m);
  t.regex(out, /^default +gate +none +1 +\S+ +a call$/m);
  const one = await waitingWith('--space', 'jobs', '-o', 'json', 'stock,north,...');
  t.like(JSON.parse(one.out), { kind: 'queue', waiting: 1, waiters: [{ id }] });
  stop.abort();
  await t.throwsAsync(gate);
});

test('the right to read a space is needed and enough to see its wait queues', async (t) => {
  const { admin, user, client, url } = await startSecured(t);
  await waiting(admin.space('default'), ['order', 'north', 1]);
  const env = { ...process.env, TUPLET_TOKEN: await user('ann', ['read']) };
  const { out } = await runCommand(['waiting', '-s', url, '--space', 'default'], { env });
  t.regex(out, /stock,north,\*/);
  const other = await client(await user('bob', ['observe', 'write', 'take', 'notify']));
  const error = await t.throwsAsync(other.space('default').waitQueues());
  t.like(error, { reason: 'PERMISSION_DENIED' });
});

/** Reads the values of a metric by their labels. */
function scraper(pages: readonly Pages[], name: string): () => Promise<object> {
  return async () => {
    const page = await pages[0]?.('/metrics', new URLSearchParams());
    const families = page !== undefined && 'metrics' in page ? page.metrics : [];
    const { values = [] } = families.find((each) => each.name === name) ?? {};
    return { all: values.map(({ labels, value }) => `${Object.values(labels)} ${value}`).join() };
  };
}

test('metrics count each waiting job once under the tag that it wants', async (t) => {
  const pages: Pages[] = [];
  const onPages = (its: Pages): unknown => pages.push(its);
  const options = { disk: new MemoryDisk(), listen: '127.0.0.1:0', partitions: 4, onPages };
  const node = await startNode(options);
  t.teardown(() => node.close());
  await using client = await connect(`tuplet://${node.address}`);
  const space = client.space('default');
  await splitTag(client, 'default', 'seat');
  space.worker(['book', m.int], (_, claim) =>
    claim.complete(async (tx) => {
      // The job then waits in every partition.
      await tx.count([m.any, 'closed']);
      await tx.take(['seat', m.int]);
    }),
  );
  for (const at of [1, 2, 3]) await enqueued(space, ['book', at]);
  const jobs = scraper(pages, 'tuplet_wanted_tag_jobs');
  await eventuallyLike(t, jobs, { all: 'default,seat 3' });
  await space.write(['seat', 1]);
  await eventuallyLike(t, jobs, { all: 'default,seat 2' });
});

test('with access control, metrics do not name the wanted tags', async (t) => {
  const pages: Pages[] = [];
  const { admin } = await startSecured(t, undefined, {}, { onPages: (its) => pages.push(its) });
  await waiting(admin.space('default'), ['order', 'north', 1]);
  await eventuallyLike(t, scraper(pages, 'tuplet_wanted_tag_jobs'), { all: 'default, 1' });
});
