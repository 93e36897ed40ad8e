/** Upgrades clusters and data folders with real builds of released versions. */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type * as sdk from '@tuplet/client';
import { type Claim, type Client, t as f, metaOf } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { restart } from '../../torture/upgrade.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { tupletCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { recordSpans } from '../spans.ts';
import { contentsOf } from './contents.ts';
import { OldRules } from './old-rules.ts';
import { buildRelease, savedContents, unpackData } from './releases.ts';

// All writes have a trace.
recordSpans();

/** The oldest version that can be upgraded, so that the way there and back passes all levels. */
const previous = { version: '0.8.0', level: 16 };

function commandOf(version: string): string {
  return join(buildRelease(version), 'server/bin/tuplet.js');
}

function importOldSdk(): Promise<typeof sdk> {
  return import(join(buildRelease('0.8.0'), 'client/dist/src/index.js'));
}

function newFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-upgrade-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

interface Ran {
  readonly isDone: boolean;
  readonly text: string;
}

/** Runs a command line in a shell, as an operator would. */
function run(line: string, url: string, program: string = tupletCommand): Promise<Ran> {
  const shell = `tuplet() { "${process.execPath}" "${program}" "$@"; }; ${line}`;
  const env = { ...process.env, TUPLET_SERVER: url };
  return new Promise((resolve) => {
    execFile('sh', ['-c', shell], { env }, (error, out, said) =>
      resolve({ isDone: error === null, text: `${out}${said}` }),
    );
  });
}

/** Leaves data of each feature except those of level 19, which prevent the way back. Returns an open transaction. */
async function useFeatures(client: Client): Promise<Claim<readonly unknown[]>> {
  const { admin } = client;
  await admin.createSpace('together', { together: true });
  await admin.changeAccess((access) => ({
    ...access,
    roles: [
      ...access.roles,
      { name: 'viewer', admin: false, grants: [{ rights: ['observe'], spaces: '*' }] },
    ],
  }));
  await client.space('together').writeMany([
    ['order', 1],
    ['item', 1],
  ]);

  await admin.createSpace('kept', { keepDone: '1d' });
  const kept = client.space('kept');
  await kept.writeMany(Array.from({ length: 300 }, (_, at) => ['job', at, 'x'.repeat(500)]));
  await (await kept.claim(['job', 0, f.string])).fail('no stock', { retryInMs: 3_600_000 });
  await kept.cancel(['job', f.int, f.string], { states: ['ready'] });

  const shop = client.space('default');
  await admin.createSpace('readers', { maxReaderBytes: 2 ** 20 });
  await shop.readers.create('audit');
  await shop.schedules.set('report', { every: 3_600_000 }, ['report']);
  await shop.writeMany(['dead', 'delayed', 'saved', 'done'].map((name) => ['job', name]));
  const claimed = (name: string) => shop.claim(['job', name], { maxCrashes: 3 });
  for (const name of ['dead', 'delayed', 'done']) {
    const job = await claimed(name);
    await job.step('charge', () => ({ receipt: 17 }));
    if (name === 'dead') await job.fail('no stock', { retry: false });
    if (name === 'delayed') await job.fail('no stock', { retryInMs: 3_600_000 });
    if (name === 'done') await job.complete([['result', name]]);
  }
  for (const version of [1, 2])
    await shop.write(['index', version], { replaces: ['index', f.int], delayMs: 3_600_000 });
  await shop.jobs.stop(['index', f.int], 'the page is gone');
  const saved = await claimed('saved');
  await saved.save(['job', 'saved', { progress: 50 }]);
  await saved.release();

  await shop.writeMany([
    ['account', 'a', 10],
    ['account', 'b', 0],
    ['cancelled', 1],
  ]);
  await shop.transact(
    [
      ['account', 'a', f.int],
      ['account', 'b', f.int],
    ] as const,
    ([[, , a], [, , b]]) => [
      ['account', 'a', a - 1],
      ['account', 'b', b + 1],
    ],
  );
  await shop.claim(['cancelled', f.int]);
  await shop.cancel(['cancelled', f.int], { reason: 'the customer has left' });
  for await (const _ of shop.readEach(['account', f.string, f.int]));
  // The old version would lose its events.
  await shop.readers.delete('audit');
  await shop.readers.create('quiet', ['quiet']);
  const open = await shop.claim(['account', 'a', f.int]);
  await open.take(['account', 'b', f.int]);
  return open;
}

/** Together they exceed the memory for large tuples of a node with 400 MB, so that some move to files. */
const large = Array.from({ length: 30 }, (_, at) => [
  'large',
  at,
  String(at % 10).repeat(1_000_000),
]);

test.serial(
  `the data of all features survives the way from version ${previous.version} to this one and back`,
  async (t) => {
    // On a busy machine, nine starts of nodes take minutes.
    t.timeout(600_000);
    const old = commandOf(previous.version);
    const servers = await ServerCluster.start(3, {
      script: old,
      arguments: ['--partitions', '4', '--memory-bytes', '400MB'],
    });
    t.teardown(() => servers.dispose());
    const url = servers.url();
    await using client = await connect(url);
    const said = (text: string): void => t.log(text);
    const restartAll = async (script: string | undefined): Promise<void> => {
      for (const at of servers.nodes.keys()) await restart({ servers, client, said }, at, script);
    };
    const fits = async (): Promise<boolean> =>
      (await run('tuplet cluster upgrade --check', url, old)).isDone;
    await client.space('default').writeMany([
      ['old', 1],
      ['old', 2],
    ]);

    await restartAll(undefined);
    for (const tuple of large) await client.space('default').write(tuple);
    const hasFiles = ({ folder }: { folder: string }): boolean => existsSync(join(folder, 'files'));
    t.true((await run('tuplet cluster upgrade', url)).isDone);
    while (!servers.nodes.every(hasFiles)) await pause(200);
    const transaction = await useFeatures(client);
    await client.space('default').write(['traced']);
    t.false(await fits(), 'the old version knows that it cannot run here');

    const lowered = await run(`tuplet cluster downgrade --to ${previous.level}`, url);
    t.true(lowered.isDone, lowered.text);
    await transaction.complete();
    t.true(await fits(), 'the old version can run now');

    await restartAll(old);
    const shop = client.space('default');
    t.is(await shop.count(['old', f.int]), 2);
    for (const tuple of large) t.truthy(await shop.takeIfExists(tuple));
    t.deepEqual(await shop.take(['job', 'saved', f.any]), ['job', 'saved', { progress: 50 }]);
    t.deepEqual(await shop.take(['result', f.any]), ['result', 'done']);
    t.truthy(metaOf(await shop.read(['traced']))?.trace);
    t.is(await client.space('together').count(), 2);
  },
);

test.serial(
  'the rules of 0.8.0 hold during an upgrade, and become definitions [7.15]',
  async (t) => {
    t.timeout(600_000);
    const servers = await ServerCluster.start(3, {
      script: commandOf('0.8.0'),
      arguments: ['--partitions', '4'],
    });
    t.teardown(() => servers.dispose());
    const url = servers.url();
    const oldSdk = await importOldSdk();
    const oldClient = await oldSdk.connect(url, {
      connectTimeoutMs: 60_000,
      sessionLeaseMs: 90_000,
    });
    t.teardown(() => oldClient.close());
    await using client = await connect(url);
    const shop = client.space('shop');
    const rules = await OldRules.start(oldSdk, oldClient, shop);
    await rules.check(t);
    for (const at of servers.nodes.keys()) {
      await restart({ servers, client, said: (text) => t.log(text) }, at, undefined);
      await rules.check(t);
    }
    await t.throwsAsync(shop.define('user', { key: 1 }), { message: /tuplet cluster upgrade/ });

    t.true((await run('tuplet cluster upgrade', url)).isDone);
    t.deepEqual(await shop.definitions(), OldRules.definitions);
    await rules.check(t);
    await rules.finish(t);

    const { level } = await client.admin.describeCluster();
    const lowered = await run(`tuplet cluster downgrade --to ${previous.level}`, url);
    t.false(lowered.isDone);
    t.regex(lowered.text, /space shop has definitions, which need level 19/);
    // This needs the level, so the command has changed nothing.
    await shop.define('mail', { rate: { total: '4/h' } });
    t.like(await client.admin.describeCluster(), { level });
    t.truthy(await shop.take(['mail', f.rest]));
    t.is(await shop.takeIfExists(['mail', f.rest]), undefined);
    await client.admin.dropSpace('shop');
    t.true((await run(`tuplet cluster downgrade --to ${previous.level}`, url)).isDone);
  },
);

test.serial('readers, schedules and ending jobs of the SDK of 0.8.0 continue', async (t) => {
  t.timeout(300_000);
  const folder = newFolder(t);
  const old = await ServerProcess.start({ folder, script: commandOf('0.8.0') });
  t.teardown(() => old.dispose());
  const oldClient = await (await importOldSdk()).connect(`tuplet://${old.address}`);
  const before = oldClient.space('default');
  const billing = { name: 'billing', kinds: ['written'] } as const;
  const loop = before.notify(undefined, billing);
  await loop.ready;
  await before.writeMany([1, 2, 3].map((id) => ['order', id]));
  for await (const { tuple } of loop) if (tuple[1] === 2) break;
  // @ts-expect-error The old SDK has this method.
  await before.schedule('report', { every: 3_600_000 }, ['report']);
  await new Promise((ending) => {
    const handler = async (_: unknown, claim: Claim): Promise<void> => {
      await claim.step('charge', () => 17);
      throw new Error('no stock');
    };
    const onDead = () => new Promise<undefined>(ending);
    const oldOptions = { maxFailures: 1, onDead, onFailure: () => {} };
    before.worker(['order', 3], handler, oldOptions);
  });
  await oldClient.close();
  await old.stop();

  const server = await ServerProcess.start({ folder });
  t.teardown(() => server.dispose());
  const url = `tuplet://${server.address}`;
  t.true((await run('tuplet cluster upgrade', url)).isDone);
  await using client = await connect(url);
  const space = client.space('default');
  const orders: unknown[] = [];
  await space.readers.create(billing.name, undefined, { kinds: billing.kinds });
  while (orders.length < 2) {
    const event = await space.take(['tuplet/event', billing.name, f.any, f.any, f.rest]);
    const [tag, id] = event[3] as unknown[];
    if (tag === 'order') orders.push(id);
  }
  t.deepEqual(orders, [2, 3]);
  const [{ next } = {}] = await space.schedules.list();
  t.deepEqual(await space.schedules.set('report', { every: 3_600_000 }, ['report']), next);
  await using _worker = space.worker(['order', 3], () => t.fail(), {
    onDead: (_, __, { steps }) => [['undone', ...steps.keys()]],
  });
  t.deepEqual(await space.take(['undone', f.rest]), ['undone', 'charge']);
});

test.serial('data from before 0.8.0 is rejected unchanged, with advice that works', async (t) => {
  const folder = newFolder(t);
  const backup = join(newFolder(t), 'backup');
  const old = commandOf('0.8.0');
  const files = (): unknown =>
    readdirSync(folder, { recursive: true, withFileTypes: true })
      .filter((file) => file.isFile() && file.name !== 'lock')
      .map(({ parentPath, name }) => [name, readFileSync(join(parentPath, name), 'base64')]);
  const isRejected = async (): Promise<void> => {
    const before = files();
    const { text } = await run(`tuplet serve --data '${folder}' --listen 127.0.0.1:0`, '');
    t.regex(text, /has level 15, .*open it with version 0\.8\.0/);
    t.deepEqual(files(), before);
  };
  const withOldServer = async (line: string): Promise<void> => {
    const server = await ServerProcess.start({ folder, script: old });
    t.teardown(() => server.dispose());
    const { isDone, text } = await run(line, `tuplet://${server.address}`, old);
    t.true(isDone, text);
    await server.stop();
  };
  unpackData('0.7.0', folder);
  await isRejected();
  await withOldServer('tuplet cluster upgrade');
  // The folder now has level 16, but still its old entries.
  await isRejected();
  await withOldServer(`tuplet backup '${backup}'`);
  const server = await ServerProcess.start({ arguments: ['--restore', backup] });
  t.teardown(() => server.dispose());
  await using client = await connect(`tuplet://${server.address}`);
  t.deepEqual(await contentsOf(client), savedContents('0.7.0'));
});

test.serial(
  `a cluster of version ${previous.version} upgrades under load, and then splits [6.17]`,
  async (t) => {
    t.timeout(600_000);
    const servers = await ServerCluster.start(3, {
      script: commandOf(previous.version),
      arguments: ['--partitions', '2'],
    });
    t.teardown(() => servers.dispose());
    await using client = await connect(servers.url());
    const space = client.space('default');
    const patiently = { timeoutMs: 120_000 };
    const backlog = 100;
    await space.writeMany(Array.from({ length: backlog }, (_, id) => ['job', id]));
    let [written, isWorking] = [backlog, true];
    const work = async (): Promise<void> => {
      while (isWorking) {
        await space.write(['job', written++], patiently);
        const claim = await space.claim(['job', f.int], patiently);
        await claim.complete([['done', claim.tuple[1]]], patiently);
        await pause(20);
      }
    };
    const working = Promise.all([work(), work()]);
    for (const at of servers.nodes.keys())
      await restart({ servers, client, said: (text) => t.log(text) }, at, undefined);
    t.like(await run('tuplet cluster split 1', servers.url()), { isDone: false });
    t.like(await run('tuplet cluster upgrade', servers.url()), { isDone: true });
    for (const tag of ['job', 'done']) {
      await space.define(tag, { key: 1 });
      t.regex(
        (await run(`tuplet cluster split --tag ${tag}`, servers.url())).text,
        /has split into/,
      );
    }
    isWorking = false;
    await working;
    const ids = [];
    for await (const [, id] of space.readEach([f.string, f.int])) ids.push(id);
    t.deepEqual(
      ids.sort((one, other) => one - other),
      Array.from({ length: written }, (_, id) => id),
    );
    t.is((await client.admin.describeCluster()).groups.length, 5);
  },
);
