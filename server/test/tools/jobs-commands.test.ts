import { hostname } from 'node:os';
import { t as m, metaOf } from '@tuplet/client';
import test from 'ava';
import { jobs } from '../../src/cli/commands/jobs-commands.ts';
import { showTuple } from '../../src/cli/language/output.ts';
import { eventuallyLike, startHouse } from '../contract/house.ts';

/** What the command prints with `-o json`. */
function jsonOf({ json }: Awaited<ReturnType<typeof jobs>>) {
  return JSON.parse(JSON.stringify(json));
}

test('`jobs` shows the tuples in each state, and which worker has them', async (t) => {
  const { node, client, space } = await startHouse(t);
  await space.write(['job', 1]);
  await (await space.claim(['job', 1])).fail('no disk\nleft', { retryInMs: 0 });
  const claim = await space.claim(['job', 1]);
  await claim.step('charge', () => 2n ** 60n);
  await node.advance(1_000);
  await space.write(['job', 2]);
  const json = jsonOf(await jobs(client, space, 'job,...'));
  t.deepEqual(json.states.dead, { count: 0, oldest: null });
  t.like(json.states.claimed, { count: 1 });
  t.true(Date.parse(json.states.ready.oldest) > Date.parse(json.states.claimed.oldest));
  t.like(json.claims, [{ id: claim.id, failures: 1, job: { reasons: ['no disk\nleft'] } }]);
  t.deepEqual(json.claims[0].job.steps, [{ name: 'charge', result: { $int: `${2n ** 60n}` } }]);
  t.is(json.claims[0].client, `${hostname()}:${process.pid}`);
  const [states = '', claims = ''] = (await jobs(client, space, undefined)).text.split('\n\n');
  t.regex(
    states,
    /^STATE +TUPLES +OLDEST\nready +1 +\d+[smhd]\nclaimed +1 +\d+[smhd]\nwaiting +0\ndelayed +0\n/,
  );
  t.regex(claims, /^CLAIMED FOR .*\n\d+[smhd] +\S+:\d+ +1 +0 +job,1 +no disk left$/);
});

test('JSON shows the template of a wait as text, and the tuples that it took as values', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([['job'], ['paid', 2n ** 60n]]);
  space.worker(['job'], async (_, claim) => {
    await claim.waitFor('payment', ['paid', m.any]);
    await claim.waitFor('delivery', ['delivered']);
  });
  const waitsForDelivery = async () => {
    const job = await space.read(['job'], { states: ['waiting'], waitMs: 60_000 });
    return job && metaOf(job)?.job?.wait?.name === 'delivery' ? job : undefined;
  };
  let job = await waitsForDelivery();
  while (job === undefined) job = await waitsForDelivery();
  t.like(JSON.parse(showTuple(job, 'json')).job, {
    wait: { template: 'delivered' },
    steps: [{ tuples: [['paid', { $int: `${2n ** 60n}` }]] }],
  });
});

test('`jobs` lists why tuples have failed, the dead ones first', async (t) => {
  const { client, space } = await startHouse(t);
  await space.writeMany([
    ['job', 1],
    ['job', 2],
    ['job', 3],
  ]);
  await (await space.claim(['job', 1])).fail('too slow', { retryInMs: 60_000 });
  await (await space.claim(['job', 2])).fail('no such file', { retry: false });
  const [, failed] = (await jobs(client, space, undefined)).text.split('\n\n');
  t.regex(
    failed ?? '',
    /^FAILED .*\ndead +1 +0 +job,2 +no such file\ndelayed +1 +0 +job,1 +too slow$/,
  );
  const json = jsonOf(await jobs(client, space, undefined));
  t.like(json.failed, [{ state: 'dead', failures: 1 }, { state: 'delayed' }]);
});

test('`jobs` does not list a lock as failed because its holder has crashed, but a job', async (t) => {
  const { node, client, sdkClient } = await startHouse(t);
  await client.admin.createSpace('locks', { maxErrors: 0 });
  await client.admin.createSpace('orders');
  const crashing = await sdkClient({ sessionLeaseMs: 1_000 });
  for (const name of ['locks', 'orders']) {
    await client.space(name).write(['it', 1]);
    await crashing.space(name).claim(['it', 1]);
  }
  const failedIn = async (name: string): Promise<object[]> => {
    const space = client.space(name);
    // The client can renew its session while the clock moves.
    while ((await space.count(['it', 1], { states: ['ready'] })) === 0) await node.advance(10_000);
    return jsonOf(await jobs(client, space, undefined)).failed;
  };
  t.deepEqual(await failedIn('locks'), []);
  t.like(await failedIn('orders'), [{ state: 'ready', failures: 1 }]);
  const lock = await client.space('locks').claim(['it', 1]);
  await lock.fail('no disk', { retryInMs: 0 });
  t.like(await failedIn('locks'), [{ state: 'ready', failures: 2 }]);
});

test('`jobs` also shows tuples that do not fit in one answer', async (t) => {
  const { client, space } = await startHouse(t);
  const large = 'x'.repeat(900_000);
  for (let each = 0; each < 5; each += 1) await space.write(['job', large]);
  t.regex((await jobs(client, space, undefined)).text, /^ready +5 +\d+[smhd]\+$/m);
  t.regex((await jobs(client, space, 'none,...')).text, /^ready +0$/m);
});

test('`jobs` finds the failures among many delayed tuples, and says what it has not checked', async (t) => {
  const { client, space } = await startHouse(t);
  const many = Array.from({ length: 1_000 }, (_, n) => ['job', n]);
  const failed = async () => (await jobs(client, space, undefined)).text.split('\n\n')[1] ?? '';
  await space.writeMany(many, { delayMs: 60_000 });
  for (const name of ['dead', 'last']) await space.write(['job', name]);
  await (await space.claim(['job', 'dead'])).fail('no disk', { retry: false });
  await (await space.claim(['job', 'last'])).fail('too slow', { retryInMs: 60_000 });
  t.regex(await failed(), /^FAILED .*\ndead .* no disk\ndelayed .* too slow$/);
  for (const tuples of [many, [['job']]]) await space.writeMany(tuples);
  t.regex(await failed(), /too slow\nof the ready tuples, only the oldest 1000 were checked$/);
});

test('`jobs` counts records apart from ready jobs [7.18]', async (t) => {
  const { client, space } = await startHouse(t);
  await space.define('stock', { key: 1, unique: true });
  await space.writeMany([['stock', 1], ['stock', 2], ['mail']]);
  const counted = async (text?: string): Promise<unknown> => {
    const { states, records } = jsonOf(await jobs(client, space, text));
    return { ready: states.ready.count, hasOldest: states.ready.oldest !== null, records };
  };
  await eventuallyLike(t, counted, { ready: 1, hasOldest: true, records: 2 });
  t.deepEqual(await counted('stock,...'), { ready: 0, hasOldest: false, records: 2 });
  t.deepEqual(await counted('stock,2;mail'), { ready: 1, hasOldest: true, records: 1 });
  t.deepEqual(await counted('...'), { ready: 1, hasOldest: true, records: 2 });
  t.regex((await jobs(client, space, undefined)).text, /\nrecords +2$/);
});
