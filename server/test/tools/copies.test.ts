/** Compares an import and a mirror with their original, in everything that a worker can see. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type Client, connect, float, t as m, metaOf, type Space } from '@tuplet/client';
import { DefinitionMirror } from '@tuplet/tools/mirror/definition-mirror';
import { mirrorSpace } from '@tuplet/tools/mirror/space-mirror';
import test, { type ExecutionContext } from 'ava';
import { exportCluster } from '../../src/cli/backup/export-file.ts';
import { type ImportOptions, importFile } from '../../src/cli/backup/import-file.ts';
import { originOf } from '../../src/cli/server-knowledge.ts';
import { startHouse } from '../contract/house.ts';
import { startRealTimeNode } from '../example.ts';
import { startSecured } from '../gateway/secured.ts';

const hourMs = 3_600_000;
const states = ['ready', 'claimed', 'delayed', 'dead'] as const;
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

/** Changes the tuples of `fill`. Some of these changes have none of the usual events. */
async function work(space: Space): Promise<void> {
  await space.renew(await space.read(['job', 'renewed']).then((job) => job ?? 0), hourMs);
  await space.jobs.stop(['job', 'stopped'], 'the customer has cancelled');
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
  await head.save(['pay', 'ann', 3, 'half']);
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

/** Mirrors a space during `change`, and until the copy is equal. */
async function mirror(
  t: ExecutionContext,
  { source, target }: { readonly source: Space; readonly target: Space },
  change?: () => Promise<unknown>,
): Promise<void> {
  await target.writeIfAbsent(['tuplet/mirror', null], ['tuplet/mirror', m.rest]);
  const end = new AbortController();
  const options = { source, target, signal: end.signal, originOf, onProgress: () => undefined };
  const mirroring = mirrorSpace(options);
  const becomesEqual = async (): Promise<void> => {
    const isEqual = async (): Promise<boolean> =>
      isDeepStrictEqual(await visible(target), await visible(source));
    for (let tries = 0; tries < 400 && !(await isEqual()); tries += 1) await pause(20);
    t.deepEqual(await visible(target), await visible(source));
  };
  await Promise.race([mirroring, becomesEqual().then(change).then(becomesEqual)]);
  end.abort();
  await mirroring;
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
  const together = [['mail', 'sms']];
  await from.admin.createSpace('shop', { together });
  await to.admin.createSpace('other', { together });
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

test('an import does not change a definition, and warns if the file has another one', async (t) => {
  const { from, to, source, target } = await newClusters(t);
  await source.define('user', { key: 1, version: 5 });
  await target.define('user', { key: 1, unique: true });
  const warnings: string[] = [];
  await imported(t, to, await exported(t, from), { onWarning: (text) => warnings.push(text) });
  t.deepEqual(await target.definitions(), [{ tags: ['user'], key: 1, unique: true, version: 1 }]);
  t.regex(warnings.join(), /^space jobs keeps its definition user --key 1 --unique, but/);
});

test('the rules in an export of 0.12.0 become definitions and groups of tags', async (t) => {
  const { to } = await newClusters(t);
  const rules = [
    { tag: 'job', spread: 64, fields: [2] },
    { tags: ['in', { $bytes: '01' }], spread: 8, fields: [1], ordered: true },
  ];
  const takeLimits = [{ tag: 'call', max: 5, perMs: 250 }];
  const lines = [
    { space: 'old', rules, takeLimits, fair: [{ tag: 'mail', by: 1 }] },
    { space: 'alike', like: 'old' },
    { space: 'old', tuple: ['in', 'ann', 1] },
    { space: 'old', tuple: ['in', 'ann', 2], state: 'queued' },
    { space: 'old', tuple: ['in', 'ann', 3], state: 'queued', delayEnd: '2100-01-01T00:00:00Z' },
  ];
  const file = newFile(t);
  writeFileSync(file, lines.map((line) => JSON.stringify(line)).join('\n'));
  await imported(t, to, file);
  const old = to.space('old');
  const ordered = { tags: ['in', Uint8Array.of(1)], key: 1, ordered: true, version: 1 };
  t.deepEqual(await old.definitions(), [
    { tags: ['call'], rate: { total: '5/250ms' }, version: 1 },
    ordered,
    { tags: ['mail'], key: 1, fair: true, version: 1 },
  ]);
  t.deepEqual(await to.space('alike').definitions(), [ordered]);
  t.deepEqual((await to.admin.describeSpace('old')).together, [ordered.tags]);
  t.is(await old.count(['in', m.rest], { states: ['ready'] }), 2);
  t.deepEqual(await old.readMany(['in', m.rest], { states: ['delayed'] }), [['in', 'ann', 3]]);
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
  const { to, source, target } = await newClusters(t);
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
  // The mirror must not keep the copy of the first tuple for the second one.
  const [first] = await source.writeMany([['job'], ['job']]);
  await mirror(t, { source, target });
  await source.cancel(first ?? 0);
  await mirror(t, { source, target });
  await third.copies.write([
    { tuple: ['job'], original: metaOf(await target.read(['job'])) ?? {} },
  ]);
  const { id, writtenAt } = metaOf(await source.read(['job'])) ?? {};
  for (const space of [source, target, third])
    t.is(await keyIn(space), `${id}-${writtenAt?.toMilliseconds()}-charge`);
});

test('the copy of a job with steps to undo still waits for a worker with onDead [3.38, 5.26]', async (t) => {
  const { source, target } = await newClusters(t);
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
  await mirror(t, { source, target });
  await target.jobs.stop(['job'], 'too late');
  t.is(await target.claim(['job'], { waitMs: 0 }), undefined);
  t.is(await target.count(['job'], { states: ['dead'] }), 0);
  await using _ending = target.worker(['job'], () => t.fail(), { onDead });
  await target.take(['refunded']);
});

test('the copy of a replaced job does not run beside its newer version [3.35, 3.38]', async (t) => {
  const { source, target } = await newClusters(t);
  const job = ['version', m.int] as const;
  await source.write(['version', 1]);
  await source.claim(job);
  await mirror(t, { source, target }, async () => {
    await source.write(['version', 2], { replaces: job, delayMs: hourMs });
    await target.read(['version', 2], { states, waitMs: 60_000 });
  });
  t.is(await target.claim(job, { waitMs: 0 }), undefined);
  t.deepEqual(await target.readMany(job, { states: ['delayed'] }), [['version', 2]]);
});

test('a mirror follows its original, whatever the quotas, and invents no history [3.38]', async (t) => {
  const spaces = await newClusters(t);
  await fill(spaces.source);
  await mirror(t, spaces, () => work(spaces.source));
  for await (const { tuple, outcome } of spaces.target.jobs.history())
    t.fail(`the history calls ${tuple} ${outcome}`);
});

test('a mirror leaves the schedules of both clusters alone', async (t) => {
  const spaces = await newClusters(t);
  const { source, target } = spaces;
  await source.schedules.set('before', '0 3 1 1 *', ['report']);
  await target.schedules.set('own', '0 3 1 1 *', ['report']);
  await mirror(t, spaces, async () => {
    await source.schedules.set('meanwhile', '0 3 1 1 *', ['report']);
    await source.write(['job', 1]);
  });
  t.like(await target.schedules.list(), { length: 1, 0: { name: 'own' } });
});

test('a mirror that was down keeps the order, and the copies that are still right', async (t) => {
  const spaces = await newClusters(t);
  const { source, target } = spaces;
  await fill(source);
  await source.writeMany(['a', 'b', 'a'].map((name) => ['job', name]));
  await mirror(t, spaces);
  const kept = await target.read(['limited', 0]);
  await work(source);
  await source.take(['job', 'a']);
  await mirror(t, spaces);
  t.deepEqual(metaOf(await target.read(['limited', 0])), metaOf(kept));
});

test('a mirror that was down keeps the order of a key whose jobs are from before and after a split [6.17]', async (t) => {
  const spaces = await newClusters(t);
  const { from, source, target } = spaces;
  const keys = [1, 2, 3, 4, 5, 6, 7, 8];
  await source.define('job', { key: 1 });
  await source.writeMany(keys.map((key) => ['job', key, 'first']));
  await from.admin.splitPartition({ space: 'jobs', tag: 'job' });
  await source.writeMany(keys.map((key) => ['job', key, 'second']));
  const mirrorUntil = async (text: string): Promise<void> => {
    const end = new AbortController();
    await target.writeIfAbsent(['tuplet/mirror', null], ['tuplet/mirror', m.rest]);
    const mirroring = mirrorSpace({
      source,
      target,
      signal: end.signal,
      originOf,
      onProgress() {},
    });
    const count = async (last: unknown): Promise<number> =>
      await target.count(['job', m.int, last as string]);
    while ((await count(text)) < 8 || (await count(m.string)) !== 16) await pause(20);
    end.abort();
    await mirroring;
  };
  await mirrorUntil('first');
  for (const key of keys) await source.replace(['job', key, 'first'], ['job', key, 'changed']);
  await mirrorUntil('changed');
  for (const key of keys)
    t.deepEqual(await target.take(['job', key, m.string]), ['job', key, 'changed']);
});

test('a copy whose tag has split gives up its unique key with its source [6.19]', async (t) => {
  const spaces = await newClusters(t);
  const { to, source, target } = spaces;
  await source.define('user', { key: 1, unique: true });
  await source.put(['user', 1, 'ann']);
  await mirror(t, spaces);
  await to.admin.splitPartition({ space: 'jobs', tag: 'user' });
  await source.define('user', { key: 2, version: 2 });
  await new DefinitionMirror(source, target, {}).follow();
  t.like(await target.definitions(), [{ key: 1, unique: undefined }]);
});

test('a mirror keeps the copy of a tuple that its source has lost, also after a restart [4.31]', async (t) => {
  // The node takes further options, which the type leaves out.
  const options = { partitions: 1, largeMemoryBytes: 0 };
  const { node, space: source } = await startHouse(t, options);
  const { space: target } = await startHouse(t);
  const mails = Array.from({ length: 40 }, (_, n) => ['mail', n, 'x'.repeat(2_000)]);
  await source.writeMany(mails);
  while ((await node.disk.list('files')).length === 0) await node.advance(200);
  await node.advance(1_000);
  await target.write(['tuplet/mirror', null]);
  const warnings: string[] = [];
  const mirrorUntil = async (reached: () => Promise<unknown>): Promise<void> => {
    const end = new AbortController();
    const spaces = { source, target, signal: end.signal, originOf, onProgress: () => undefined };
    const mirroring = mirrorSpace({ ...spaces, onWarning: (text) => warnings.push(text) });
    await Promise.race([mirroring, reached()]);
    end.abort();
    await mirroring;
  };
  await mirrorUntil(async () => {
    await target.read(['mail', 39, m.any], { waitMs: 60_000 });
    const [name] = await node.disk.list('files');
    await (await node.disk.open(`files/${name}`)).write(20, Uint8Array.of(7, 7, 7, 7));
    // This notices the damage.
    void source.read(['mail', 0, m.any]).catch(() => undefined);
    while ((await target.count(['mail', m.rest], { states: ['ready'] })) === 40)
      await node.advance(200);
  });
  await source.take(['mail', 39, m.any]);
  await mirrorUntil(async () => {
    while ((await target.count(['mail', 39, m.any])) > 0);
  });
  t.deepEqual(await target.readMany(['mail', m.rest], { states: ['dead'] }), [mails[0]]);
  t.regex(
    warnings.join(),
    /^the first cluster has lost tuple \d+ [^,]+, and cancel it in the second$/,
  );
});

test('only an administrator can write or remove a copy [3.38]', async (t) => {
  const { admin, user, client } = await startSecured(t);
  await admin.admin.createSpace('shop');
  const space = (await client(await user('ann', ['read', 'write', 'take']))).space('shop');
  const denied = { reason: 'PERMISSION_DENIED' };
  t.like((await space.copies.write([{ tuple: ['job'], original: {} }]))[0], { error: denied });
  const { id } = await space.write(['job']);
  t.like(await t.throwsAsync(space.copies.delete(id)), denied);
});
