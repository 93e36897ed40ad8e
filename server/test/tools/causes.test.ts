/** What the console, `tuplet top`, `explain` and `job` say about jobs that wait. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, t as m, type Space, type Template } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import test, { type ExecutionContext } from 'ava';
import type { ClusterSample } from '../../src/cli/cluster-status/rates.ts';
import { explained } from '../../src/cli/commands/explain-command.ts';
import { storyOf } from '../../src/cli/commands/job-story-command.ts';
import { poll } from '../../src/cli/jobs/cluster-sample.ts';
import { idleWorkers, kindsOf } from '../../src/cli/jobs/kinds.ts';
import { causeOfWait, StuckFinder } from '../../src/cli/jobs/why-jobs-wait.ts';
import { backlogOf } from '../../src/cli/run/backlog.ts';
import { startHouse } from '../contract/house.ts';

const inspect = (client: Client): Promise<ClusterSample> =>
  poll({ client }, new AbortController().signal);

/** Starts a take that gets nothing, and resolves when it waits. */
async function idle(
  t: ExecutionContext,
  client: Client,
  space: Space,
  template: Template,
): Promise<void> {
  const waiting = async (): Promise<number> => (await inspect(client)).cluster.waiting.length;
  const before = await waiting();
  const stop = new AbortController();
  t.teardown(() => stop.abort());
  space.take(template, { signal: stop.signal }).catch(() => undefined);
  while ((await waiting()) === before) await pause(5);
}

/** The stuck work if all ready tuples had waited this long. */
async function stuckAfter(client: Client, oldestReadyMs: number): Promise<readonly string[]> {
  const now = await inspect(client);
  const kinds = kindsOf(undefined, now).map((kind) =>
    kind.ready > 0 ? { ...kind, oldestReadyMs } : kind,
  );
  const stuck = await new StuckFinder(client).find(kinds, idleWorkers(now.cluster));
  return stuck.map(({ message, fix }) => `${message}. ${fix}`);
}

test('a wrong type, tag or space is named within seconds', async (t) => {
  const { client, space: jobs, sdkClient } = await startHouse(t);
  const worker = await sdkClient({ name: 'shipping-1' });
  await jobs.writeMany([
    ['ship', 4711],
    ['ship', 4712],
    ['invoice', 1],
    ['mail', 'ann'],
    ['stock', 1],
  ]);
  await idle(t, client, worker.space('jobs'), ['ship', m.string]);
  await idle(t, client, worker.space('jobs'), ['invoices', m.int]);
  await idle(t, client, worker.space('default'), ['mail', m.string]);
  t.deepEqual(await stuckAfter(client, 500), []);
  t.deepEqual(await stuckAfter(client, 5_000), [
    '1 invoice job in jobs has waited for 5 s. No worker matches the oldest one: field 0 is invoice, but shipping-1 asks for invoices.',
    '1 mail job in jobs has waited for 5 s. shipping-1 asks for them, but in the space default.',
    '2 ship jobs in jobs have waited for up to 5 s. No worker matches the oldest one: field 1 is a whole number (4711), but shipping-1 asks for a text.',
  ]);
  t.regex(
    (await explained(client, jobs, 'ship,...')).text,
    /nearest one is shipping-1.*\n +job +ship +4711\n +worker +ship +\?string/,
  );
});

test('a worker that has stopped is missed after a minute, but records, locks and busy workers are not', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  await jobs.writeMany(
    ['report', 'resize', 'stock', 'lock'].flatMap((tag) => [1, 2, 3].map((at) => [tag, at, 0])),
  );
  await (await jobs.claim(['report', m.rest])).complete();
  await jobs.claim(['resize', m.rest]);
  await jobs.take(['stock', 3, m.int]);
  for (const at of [1, 2]) await jobs.increment(['stock', at, m.int], 2, 1);
  await (await jobs.claim(['lock', 1, 0])).release();
  await idle(t, client, jobs, ['lock', 4, 0]);
  const roles = kindsOf(undefined, await inspect(client)).map(({ tag, role }) => `${tag} ${role}`);
  t.deepEqual(roles, ['lock record', 'report job', 'resize job', 'stock record']);
  t.deepEqual(await stuckAfter(client, 30_000), []);
  const [only = '', ...others] = await stuckAfter(client, 120_000);
  t.regex(
    only,
    /^2 report jobs in jobs have waited for up to 2 min. No worker has taken one since \d\d:\d\d/,
  );
  t.deepEqual(others, []);
});

test('a job behind others learns its place, unless only other jobs are taken', async (t) => {
  const { client, space: jobs, sdkClient } = await startHouse(t);
  const worker = (await sdkClient({ name: 'payments-1' })).space('jobs');
  await jobs.writeMany([['pay', 'eu', 0], ...[1, 2, 3, 4].map((at) => ['pay', 'us', at])]);
  await worker.claim(['pay', 'eu', m.int]);
  const cause = async (at: number): Promise<string> => {
    const tuple = (await jobs.readIfExists(['pay', 'us', at])) ?? [];
    const workers = idleWorkers((await inspect(client)).cluster);
    return (
      await causeOfWait(client, { space: 'jobs', tuple }, workers, {
        ready: 1,
        queued: 0,
        claimed: 1,
        donePerMinute: 1,
      })
    ).text;
  };
  t.is(await cause(1), 'payments-1 is busy. It is next.');
  t.is(await cause(4), 'payments-1 is busy: 3 older jobs are ahead of it, about 3 min.');
  await idle(t, client, worker, ['pay', 'eu', m.int]);
  t.regex(await cause(4), /^No worker asks for it.*field 1 is us, but the worker asks for eu/);
});

test('`tuplet job` tells the story of a job that waits, has failed, or is done', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  const { id } = await jobs.write(['pay', 17]);
  const story = async (): Promise<string> => {
    const found = await storyOf(client, jobs, id);
    return typeof found === 'object' ? found.text : '';
  };
  t.regex(await story(), /^pay,17 +\(id \d+\)\nready, written .*\nNo worker waits for pay/);
  const claim = await jobs.claim(['pay', m.int]);
  await claim.step('charge', () => 'ch_1');
  await claim.fail('no receipt', { retry: false });
  t.regex(
    await story(),
    /\ndead: no receipt\n.*charge +ch_1.*written.*claimed.*dead +no receipt$/s,
  );
  await jobs.jobs.redrive(['pay', m.int]);
  await (await jobs.claim(['pay', m.int])).complete();
  t.regex(await story(), /^pay,17 +\(id \d+\)\ncompleted \d+ \w+ ago/);
  t.is(await storyOf(client, jobs, id + 256), undefined);
});

test('schedules do not count as delayed jobs', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  await jobs.schedules.set('sales', '0 9 * * 1', ['report', 'sales']);
  await jobs.write(['mail', 1], { delayMs: 3_600_000 });
  const now = await inspect(client);
  const load = now.cluster.spaces.find(({ name }) => name === 'jobs');
  t.like(load, { ready: 0, claimed: 0, delayed: 1 });
  t.like(kindsOf(undefined, now), [{ tag: 'mail', delayed: 1 }]);
});

test('a job that a limit holds back is not stuck, with or without an idle worker', async (t) => {
  const { client, space } = await startHouse(t);
  await space.define('call', { rate: { total: '1/d' } });
  await space.write(['call', 1]);
  const { id } = await space.write(['call', 2]);
  await (await space.claim(['call', 1])).complete();
  const held = /\nA definition holds it back: call --rate 1\/d\.\n/;
  const story = async (): Promise<string> => Object(await storyOf(client, space, id)).text;
  t.regex(await story(), held);
  t.deepEqual(await stuckAfter(client, 3_600_000), []);
  await idle(t, client, space, ['call', m.int]);
  t.regex(await story(), held);
});

test('the oldest job is not called the next one if its tag has priorities', async (t) => {
  const { client, space } = await startHouse(t);
  await space.define('mail', { priority: 1 });
  const { id } = await space.write(['mail', 0]);
  await space.writeMany([
    ['mail', 5],
    ['mail', 9],
  ]);
  await space.claim(['mail', m.int]);
  t.regex(
    Object(await storyOf(client, space, id)).text,
    /busy\. A definition decides which job is next: mail --priority 1\./,
  );
});

test('`tuplet run` starts no processes for jobs that their order holds back', async (t) => {
  const { client, space } = await startHouse(t);
  await space.define('mail', { key: 1, ordered: true });
  await space.writeMany(Array.from({ length: 50 }, (_, at) => ['mail', at % 2]));
  const template = Buffer.from(templateBytes(['mail', m.int])).toString('base64');
  t.like(await backlogOf(client, [{ space: 'jobs', template, slots: 1 } as never]), { ready: 2 });
});

test('finished records are not stuck, although a worker waits for others of their tag', async (t) => {
  const { client, space, sdkClient } = await startHouse(t);
  const Order = await space.define('order', {
    fields: { id: m.int, state: m.string },
    key: 'id',
    unique: true,
  });
  await space.writeMany([Order({ id: 1, state: 'paid' }), ['parcel', 'packed']]);
  const worker = (await sdkClient({ name: 'shop' })).space('jobs');
  await idle(t, client, worker, Order.where({ state: 'new' }));
  await idle(t, client, worker, ['parcel', 'new']);
  const stuck = await stuckAfter(client, 120_000);
  t.deepEqual(
    stuck.map((text) => text.split(' ')[1]),
    ['parcel'],
  );
});
