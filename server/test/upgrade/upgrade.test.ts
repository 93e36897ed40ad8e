/** Upgrades three nodes to a generated next version, and goes back. */

import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, type Client, t as f, metaOf } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { levels } from '../../src/schema/levels.ts';
import { buildNextVersion } from '../../torture/next-version.ts';
import { restart } from '../../torture/upgrade.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { tupletCommand } from '../process/command.ts';
import { recordSpans } from '../spans.ts';
import { contentsOf, fill } from './contents.ts';

// All writes have a trace.
recordSpans();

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
function run(line: string, url: string): Promise<Ran> {
  const shell = `tuplet() { "${process.execPath}" "${tupletCommand}" "$@"; }; ${line}`;
  const env = { ...process.env, TUPLET_SERVER: url };
  return new Promise((resolve) => {
    execFile('sh', ['-c', shell], { env }, (error, out, said) =>
      resolve({ isDone: error === null, text: `${out}${said}` }),
    );
  });
}

/** Leaves data of the features that `fill` does not use. Returns an open claim. */
async function useFeatures(client: Client): Promise<Claim<readonly unknown[]>> {
  const { admin } = client;
  await admin.createSpace('whole', { spread: false });
  await admin.changeAccess((access) => ({
    ...access,
    roles: [
      ...access.roles,
      { name: 'viewer', admin: false, grants: [{ rights: ['observe'], spaces: '*' }] },
    ],
  }));
  await client.space('whole').writeMany([
    ['order', 1],
    ['item', 1],
  ]);

  await admin.createSpace('kept', { keepDone: '1d' });
  const kept = client.space('kept');
  await kept.writeMany(Array.from({ length: 300 }, (_, at) => ['job', at, 'x'.repeat(500)]));
  await (await kept.claim(['job', 0, f.string])).fail('no stock', { retryInMs: 3_600_000 });
  await kept.delete(['job', f.int, f.string], { states: ['ready'] });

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
  await shop.define('index', { key: 1, unique: true });
  for (const version of [1, 2]) await shop.put(['index', 'page', version], { delayMs: 3_600_000 });
  await shop.cancel(['index', f.rest], { reason: 'the page is gone' });
  const saved = await claimed('saved');
  await saved.transact('progress', (tx) => tx.write(['progress', 50]));
  await saved.release();

  await shop.writeMany([
    ['account', 'a', 10],
    ['account', 'b', 0],
    ['deleted', 1],
  ]);
  await shop.transact(async (tx) => {
    const [, , balance] = await tx.take(['account', 'a', f.int]);
    tx.write(['account', 'a', balance - 1]);
    tx.increment(['account', 'b', f.int], 2);
    tx.write(['transfer', 1]);
  });
  await shop.claim(['deleted', f.int]);
  await shop.delete(['deleted', f.int], { reason: 'the customer has left' });
  for await (const _ of shop.readEach(['account', f.string, f.int]));
  await shop.put(['index', 'running', 1]);
  const open = await shop.claim(['index', 'running', 1]);
  await shop.put(['index', 'running', 2], { delayMs: 0 });
  return open;
}

/** Together they exceed the memory for large tuples of a node with 400 MB, so that some move to files. */
const large = Array.from({ length: 30 }, (_, at) => [
  'large',
  at,
  String(at % 10).repeat(1_000_000),
]);

test('the data of all features survives the way to the next version and back', async (t) => {
  // On a busy machine, a build and nine starts of nodes take minutes.
  t.timeout(600_000);
  const next = buildNextVersion(newFolder(t));
  const servers = await ServerCluster.start(3, {
    arguments: ['--partitions', '2', '--memory-bytes', '400MB'],
  });
  t.teardown(() => servers.dispose());
  const url = servers.url();
  await using client = await connect(url);
  const { admin } = client;
  const [shop, orders] = [client.space('default'), client.space('orders')];
  const succeeds = async (line: string): Promise<void> => {
    const { isDone, text } = await run(line, url);
    t.true(isDone, text);
  };
  /** Each mixture of versions must accept writes, and keep all data. */
  const restartAll = async (script: string | undefined): Promise<void> => {
    const contents = await contentsOf(client);
    for (const at of servers.nodes.keys()) {
      await restart({ servers, client, said: (text) => t.log(text) }, at, script);
      await orders.write(['restarted', at]);
      await orders.take(['restarted', at]);
      t.deepEqual(await contentsOf(client), contents);
    }
  };
  // The generator marks these two as new in the next version.
  const newFeatures = [
    () => orders.get('order', 1),
    () => admin.createSpace('new', { keepDone: '1d', maxDoneBytes: 2 ** 20 }),
  ];

  await fill(client);
  await restartAll(next);
  for (const use of newFeatures) t.like(await t.throwsAsync(use), { reason: 'NEEDS_UPGRADE' });

  await succeeds('tuplet cluster upgrade');
  t.false((await run('tuplet cluster upgrade --check', url)).isDone, 'this build does not fit');
  await admin.createSpace('large');
  for (const tuple of large) await client.space('large').write(tuple);
  while (!servers.nodes.every(({ folder }) => existsSync(join(folder, 'files')))) await pause(200);
  for (const use of newFeatures) t.truthy(await use());
  await succeeds('tuplet cluster split --space orders --tag order');
  const claim = await useFeatures(client);

  await admin.dropSpace('new');
  await succeeds(`tuplet cluster downgrade --to ${levels.levelMax}`);
  await claim.complete();
  await succeeds('tuplet cluster upgrade --check');
  await restartAll(undefined);
  for (const tuple of large) t.truthy(await client.space('large').takeIfExists(tuple));
  t.truthy(metaOf(await shop.readIfExists(['job', 'saved']))?.trace);
});
