/** Compares an import with its original, in everything that a worker can see. */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect, float, t as m, metaOf, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { exportCluster } from '../../src/cli/backup/export-file.ts';
import { type ImportOptions, importFile } from '../../src/cli/backup/import-file.ts';
import { startRealTimeNode } from '../example.ts';
import { startSecured } from '../gateway/secured.ts';

const hourMs = 3_600_000;
const states = ['ready', 'claimed', 'delayed', 'waiting', 'dead'] as const;
const trace = {
  traceparent: '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01',
  tracestate: 'a=b',
};

/** Two clusters with the space `jobs`. The quotas of the second one are far below its content. */
async function newClusters(t: ExecutionContext) {
  const start = async (quotas = {}): Promise<Client> => {
    const node = await startRealTimeNode(undefined, 16);
    const client = await connect(node.url, { exactValues: true });
    t.teardown(async () => {
      await client.close();
      await node.close();
    });
    await client.admin.createSpace('jobs', { keepDone: '1d', ...quotas });
    return client;
  };
  const [from, to] = await Promise.all([start(), start({ maxTuples: 5, maxWriteRate: 10 })]);
  return { from, to, source: from.space('jobs'), target: to.space('jobs') };
}

/** Writes a tuple for each thing that a worker can see. */
async function fill(space: Space): Promise<void> {
  await space.define('pay', { key: 1, ordered: true });
  await space.define('limited', { concurrency: { total: 1 } });
  await space.writeMany(Array.from({ length: 60 }, (_, n) => ['pay', 'ann', n]));
  await space.write(['pay', 'ann', 60], { delayMs: hourMs });
  await space.writeMany([0, 1, 2].map((n) => ['limited', n]));
  await space.write(['job', 'delayed'], { delayMs: hourMs, leaseMs: 2 * hourMs });
  await space.copies.write([{ tuple: ['job', 'traced'], original: { trace } }]);
  const names = ['renewed', 'stopped', 'failed', 'dead', 'redriven', 'released', 'running'];
  await space.writeMany(names.map((name) => ['job', name]));
}

/** Changes the tuples of `fill`. */
async function work(space: Space): Promise<void> {
  await space.renew(await space.readIfExists(['job', 'renewed']).then((job) => job ?? 0), hourMs);
  await space.cancel(['job', 'stopped'], { reason: 'the customer has cancelled' });
  await (await space.claim(['job', 'failed'])).fail('no disk', { retryInMs: hourMs });
  for (const name of ['dead', 'redriven'])
    await (await space.claim(['job', name])).fail('never', { retry: false });
  await space.jobs.redrive(['job', 'redriven']);
  await (await space.claim(['job', 'released'])).release();
  await (await space.claim(['job', 'running'])).step('charge', () => ({ paid: float(1) }));
  await (await space.claim(['pay', 'ann', 0])).complete();
  await space.take(['pay', 'ann', 1]);
  await (await space.claim(['pay', 'ann', 2])).fail('never', { retry: false });
  const head = await space.claim(['pay', 'ann', 3]);
  await head.transact('half', (tx) => tx.write(['job', 'half paid']));
  await head.fail('no bank', { retryInMs: hourMs });
  await space.jobs.redrive(['pay', 'ann', 2]);
}

/** What workers can see, the oldest tuple of each tag first. A claim counts as returned. */
async function visible(space: Space): Promise<readonly object[]> {
  const all: object[] = [];
  for (const tag of ['pay', 'limited', 'job'])
    for await (const tuple of space.readEach([tag, m.rest], { states })) {
      const { id, originalId = id, revision: _, job, ...others } = metaOf(tuple) ?? {};
      const { state, deliveries = 0, ...meta } = { ...others, originalId };
      const { reasons = [], steps = [], crashes = 0, failedAt, ending, due } = job ?? {};
      const returned =
        state === 'claimed'
          ? { state: 'ready', deliveries: deliveries + 1 }
          : { state, deliveries };
      all.push({ tuple, ...meta, ...returned, reasons, steps, crashes, failedAt, ending, due });
    }
  return all;
}

function newFile(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-copies-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return join(folder, 'all.ndjson');
}

/** Returns the name of the file. */
async function exported(t: ExecutionContext, client: Client): Promise<string> {
  const file = newFile(t);
  const { signal } = new AbortController();
  await exportCluster(client, { file, space: undefined, signal, onGroup: () => undefined });
  return file;
}

async function imported(
  t: ExecutionContext,
  client: Client,
  file: string,
  options: Partial<ImportOptions> = {},
): Promise<void> {
  const { signal } = new AbortController();
  const usual = { file, space: undefined, after: 0, signal, onProgress: () => undefined };
  t.is((await importFile(client, { ...usual, ...options })).failure, undefined);
}

test('an import has the definitions of its original, also in another space', async (t) => {
  const { from, to } = await newClusters(t);
  await from.admin.createSpace('shop', { spread: false });
  await to.admin.createSpace('other', { spread: false });
  const shop = from.space('shop');
  await shop.define('user', { key: [1, '2.id'], unique: true, version: 3 });
  await shop.define('plain', { version: 2 });
  await shop.define(['mail', 'sms'], {
    ...{ key: 1, ordered: true, fair: true, weights: { acme: 3 }, priority: '2.rank' },
    ...{ concurrency: { total: 5, perKey: 2 }, rate: { total: '9/s', perKey: '1/250ms' } },
  });
  await shop.put(['user', 'eu', { id: 7 }]);
  const file = await exported(t, from);
  await imported(t, to, file);
  await imported(t, to, file, { space: 'other' });
  for (const copy of [to.space('shop'), to.space('other')]) {
    t.deepEqual(await copy.definitions(), await shop.definitions());
    t.deepEqual(await copy.get('user', ['eu', 7]), ['user', 'eu', { id: 7 }]);
  }
});

test('an import writes nothing if its values would get other names [7.15]', async (t) => {
  const { from, to, source, target } = await newClusters(t);
  const [payer, payee] = [m.string, m.string];
  await source.define('transfer', { fields: { payer, payee } });
  await source.write(['transfer', 'ann', 'bob']);
  await target.define('transfer', { fields: { payee, payer } });
  await t.throwsAsync(imported(t, to, await exported(t, from)), {
    message: /transfer has the fields payer,payee in .*, but payee,payer in space jobs; nothing/,
  });
  t.is(await target.count(), 0);
  // Two spaces of one file contradict each other.
  await from.space('default').define('transfer', { fields: { payee, payer } });
  await t.throwsAsync(imported(t, to, await exported(t, from), { space: 'default' }), {
    message: /both define tag transfer, and would mix in space default; nothing was imported/,
  });
  t.deepEqual(await to.space('default').definitions(), []);
});

test('a second import writes nothing if it would double or reset tuples, unless it names a line', async (t) => {
  const { from, to, source, target } = await newClusters(t);
  await source.define('user', { key: 1, unique: true });
  await source.put(['user', 1, 'old']);
  await source.schedules.set('yearly', '0 0 1 1 *', ['report']);
  const users = await exported(t, from);
  await source.write(['mail', [1, { to: 'ann' }]]);
  await target.write(['mail', [1, { to: 'ann' }]]);
  const all = await exported(t, from);
  await imported(t, to, users, { after: undefined });
  await target.put(['user', 1, 'new']);
  await t.throwsAsync(imported(t, to, users, { after: undefined }), {
    message: /could replace/,
  });
  t.deepEqual(await target.get('user', 1), ['user', 1, 'new']);
  await target.delete('user', 1);
  await imported(t, to, all, { after: undefined });
  for (const space of [source, target]) await space.delete('user', 1);
  for (const client of [from, to])
    await t.throwsAsync(imported(t, client, all, { after: undefined }), {
      message: /space jobs already has tuples of this file.*nothing of .* was imported.*--after 0/,
    });
  t.is(await target.count(['mail', m.rest]), 2);
  await imported(t, to, all, { after: 0 });
  t.is(await target.count(['mail', m.rest]), 3);
});

test('an import does not change a definition, and warns if the file has another one', async (t) => {
  const { from, to, source, target } = await newClusters(t);
  await source.define('user', { key: 1, version: 5 });
  await target.define('user', { key: 1, unique: true });
  const warnings: string[] = [];
  await imported(t, to, await exported(t, from), { onWarning: (text) => warnings.push(text) });
  t.deepEqual(await target.definitions(), [{ tags: ['user'], key: 1, unique: true, version: 1 }]);
  t.regex(warnings.join(), /^space jobs keeps its definition user --key 1 --unique, but/);
});

test('an import is equal to its original, whatever the quotas [3.38]', async (t) => {
  const { from, to, source, target } = await newClusters(t);
  await fill(source);
  await work(source);
  await imported(t, to, await exported(t, from));
  t.deepEqual(await visible(target), await visible(source));
  t.is(await target.claim(['job', 'stopped'], { waitMs: 0 }), undefined);
  const running = await target.claim(['job', 'running']);
  t.truthy(await running.step('charge', () => t.fail('the step is repeated')));
});

test('a step has the same key in a job, its copy, and a copy of that [3.38]', async (t) => {
  const { from, to, source, target } = await newClusters(t);
  const third = to.space('default');
  const keyIn = async (space: Space): Promise<string> => {
    const claim = await space.claim(['job']);
    let found = '';
    const charge = (key: string): never => {
      found = key;
      throw new Error('the answer is lost');
    };
    await t.throwsAsync(claim.step('charge', charge));
    await claim.release();
    return found;
  };
  // The copy must get another id than its original.
  const [first] = await source.writeMany([['job'], ['job']]);
  await source.delete({ id: first ?? 0 });
  await imported(t, to, await exported(t, from));
  await third.copies.write([
    { tuple: ['job'], original: metaOf(await target.readIfExists(['job'])) ?? {} },
  ]);
  const { id, writtenAt } = metaOf(await source.readIfExists(['job'])) ?? {};
  for (const space of [source, target, third])
    t.is(await keyIn(space), `${id}-${writtenAt?.toMilliseconds()}-charge`);
});

test('the copy of a job with steps to undo still waits for a worker with onDead [3.38, 5.26]', async (t) => {
  const { from, to, source, target } = await newClusters(t);
  const onDead = () => [['refunded']];
  await source.write(['job']);
  const worker = source.worker(
    ['job'],
    async (_, claim) => {
      await claim.step('charge', () => 17);
      await claim.sleep('cool-down', 3_600_000);
    },
    { onDead },
  );
  await source.read(['job'], { states: ['delayed'], waitMs: 60_000 });
  await worker.close();
  await imported(t, to, await exported(t, from));
  await target.cancel(['job'], { reason: 'too late' });
  t.is(await target.claim(['job'], { waitMs: 0 }), undefined);
  t.is(await target.count(['job'], { states: ['dead'] }), 0);
  await using _ending = target.worker(['job'], () => t.fail(), { onDead });
  await target.take(['refunded']);
});

test('the steps of a copy answer the same waits [3.38, 5.34]', async (t) => {
  const { from, to, source, target } = await newClusters(t);
  const work = (space: Space) =>
    space.worker(['job'], async (_, claim) => {
      await claim.step('ask', () => {});
      await claim.sleep('pause', 0);
      await claim.waitFor('veto', ['veto', 'é'], { waitMs: 0 });
      if (space === target) return [['done']];
      return claim.fail('enough', { retry: false });
    });
  await source.write(['job']);
  work(source);
  await source.read(['job'], { states: ['dead'], waitMs: 60_000 });
  await imported(t, to, await exported(t, from));
  t.deepEqual(await visible(target), await visible(source));
  await target.jobs.redrive(['job']);
  work(target);
  await target.take(['done']);
});

test('the copy of a job that was debounced while it ran waits for its delay [3.38, 15.7]', async (t) => {
  const { from, to, source, target } = await newClusters(t);
  const job = ['index', 'home', m.int] as const;
  await source.define('index', { key: 1, unique: true });
  await source.put(['index', 'home', 1]);
  await source.claim(job);
  await source.put(['index', 'home', 2], { delayMs: hourMs });
  await imported(t, to, await exported(t, from));
  t.is(await target.claim(job, { waitMs: 0 }), undefined);
  t.deepEqual(await target.readMany(job, { states: ['delayed'] }), [['index', 'home', 2]]);
});

test('only an administrator can write a copy [3.38]', async (t) => {
  const { admin, user, client } = await startSecured(t);
  await admin.admin.createSpace('shop');
  const space = (await client(await user('ann', ['read', 'write', 'take']))).space('shop');
  const denied = { reason: 'PERMISSION_DENIED' };
  t.like((await space.copies.write([{ tuple: ['job'], original: {} }]))[0], denied);
});

test('an export has the reasons of the server as sentences', async (t) => {
  const { from, source } = await newClusters(t);
  await source.write(['job']);
  await source.claim(['job'], { claimTimeoutMs: 1 });
  await source.claim(['job'], { waitMs: 60_000 });
  t.regex(readFileSync(await exported(t, from), 'utf8'), /"reasons":\["the claim has timed out"/);
});
