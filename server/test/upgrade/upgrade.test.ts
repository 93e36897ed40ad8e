/**
 * Upgrades clusters from released versions, uses every new feature, and goes back. On the way back, it
 * does exactly what the messages say.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, type Client, t as f, metaOf, type TupletError } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { restart } from '../../torture/upgrade.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { tupletCommand } from '../process/command.ts';
import { commandOf } from '../released/command.ts';
import { recordSpans } from '../spans.ts';

// All writes have a trace, which no server and no level must reject.
recordSpans();

/** The oldest and the newest released version, with the level of a new cluster. Each takes minutes. */
const versions = { '0.3.0': 12, '0.8.0': 16 };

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

/** Checks that everything works that older servers know, and what the SDK says about the rest. */
async function useOldFeatures(t: ExecutionContext, client: Client): Promise<void> {
  const space = client.space('default');
  await space.writeMany([
    ['job', 1],
    ['job', 2],
    ['job', 3],
    ['account', 1],
  ]);
  t.deepEqual(await space.read(['job', f.int]), ['job', 1]);
  t.is(await space.count(['job', f.int]), 3);
  t.deepEqual(await space.take(['job', 1]), ['job', 1]);
  await (await space.claim(['job', 2])).complete([['result', 2]]);
  t.deepEqual(await space.take(['result', f.int]), ['result', 2]);
  await using worker = space.worker(['job', f.int], ([, number]) => [['result', number]]);
  t.deepEqual(await space.take(['result', f.int], { waitMs: 60_000 }), ['result', 3]);
  await worker.stop();
  await space.write(['held']);
  const claim = await space.claim(['held']);
  const tooNew: Readonly<Record<string, () => Promise<unknown>>> = {
    'read all': async () => {
      for await (const _ of space.readEach(['account', f.int]));
    },
    'notify from all': async () => {
      for await (const _ of space.notify(['account', f.int], { from: 'all' })) break;
    },
    'count failed': () => space.count(['account', f.int], { states: ['delayed'], failed: true }),
    'redrive delayed': () => space.redrive(['account', f.int], { states: ['delayed'] }),
    'limit crashes': () => space.claim(['account', f.int], { maxCrashes: 3 }),
    'cancel claimed': () => space.cancel(['held']),
    stop: () => space.stop(['held'], 'enough'),
    debounce: () => space.write(['held'], { replaces: ['held'] }),
    onDead: () => space.worker(['account', f.int], () => {}, { onDead: () => {} }).done,
    step: () => claim.step('charge', () => 17),
    save: () => claim.save(['held', 1]),
    'take more': () => claim.take(['account', f.int]),
    schedule: () => space.schedule('report', { every: 3_600_000 }, ['report']),
    transact: () => space.transact([['account', f.int]], (tuples) => tuples),
    together: () => client.admin.createSpace('new', { together: true }),
    tags: () =>
      client.admin.createSpace('new', { rules: [{ tags: ['a', 'b'], spread: 4, fields: [1] }] }),
    fair: () => client.admin.createSpace('new', { fair: { tag: 'a', by: 1 } }),
    'named reader': () => space.notify(['account', f.int], { name: 'audit' }).ready,
    'list readers': () => space.readers(),
    'limit readers': () => client.admin.createSpace('new', { maxReaderBytes: 2 ** 20 }),
    'keep done': () => client.admin.createSpace('new', { keepDone: '1d' }),
    'take limits': () => client.admin.createSpace('new', { takeLimits: [{ tag: 'a', atOnce: 1 }] }),
  };
  for (const [name, call] of Object.entries(tooNew)) {
    const reason = await call().then(
      () => 'it works',
      ({ reason: why }: TupletError) => why,
    );
    t.is(reason, 'NEEDS_UPGRADE', name);
  }
  await claim.complete();
  t.is(await space.cancel(['account', f.int]), 1);
}

/** Uses the features that need a level above 12, and leaves something of each. Returns an open transaction. */
async function useNewFeatures(client: Client): Promise<Claim<readonly unknown[]>> {
  const { admin } = client;
  await admin.createSpace('limited', { takeLimits: [{ tag: 'call', atOnce: 1 }] });
  await admin.createSpace('fair', { fair: { tag: 'call', by: 1 } });
  const rules = [{ tags: ['order', 'item'], spread: 4, fields: [1], ordered: true }];
  const takeLimits = [{ tags: ['call', 'fax'], atOnce: 1 }];
  await admin.createSpace('together', { together: true, rules, takeLimits });
  await admin.changeAccess((access) => ({
    ...access,
    roles: [
      ...access.roles,
      { name: 'viewer', admin: false, grants: [{ rights: ['observe'], spaces: '*' }] },
    ],
  }));
  for (const name of ['limited', 'fair', 'together'])
    await client.space(name).writeMany([
      ['call', 1],
      ['fax', 2],
      ['call', 2],
      ['order', 1],
      ['item', 1],
    ]);
  await client.space('limited').take(['call', f.int]);

  await admin.createSpace('kept', { keepDone: '1d' });
  const kept = client.space('kept');
  await kept.writeMany(Array.from({ length: 300 }, (_, at) => ['job', at, 'x'.repeat(500)]));
  await (await kept.claim(['job', 0, f.string])).fail('no stock', { retryInMs: 3_600_000 });
  await kept.cancel(['job', f.int, f.string], { states: ['ready'] });

  const shop = client.space('default');
  await admin.createSpace('readers', { maxReaderBytes: 2 ** 20 });
  await using audit = shop.notify(undefined, { name: 'audit' });
  await audit.ready;
  await shop.schedule('report', { every: 3_600_000 }, ['report']);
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
  await shop.stop(['index', f.int], 'the page is gone');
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

for (const [from, level] of Object.entries(versions)) {
  test(`a cluster goes from version ${from} to this one and back, with the hints of the commands`, async (t) => {
    // On a busy machine, nine starts of nodes take minutes.
    t.timeout(600_000);
    const old = commandOf(from);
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

    if (level === 12) await useOldFeatures(t, client);
    await restartAll(undefined);
    if (level === 12) await useOldFeatures(t, client);
    for (const tuple of large) await client.space('default').write(tuple);
    const hasFiles = ({ folder }: { folder: string }): boolean => existsSync(join(folder, 'files'));
    if (level === 12) t.false(servers.nodes.some(hasFiles), 'the level allows no files yet');
    t.true((await run('tuplet cluster upgrade', url)).isDone);
    // A partition uses files from its first entry at the new level on.
    while (!servers.nodes.every(hasFiles)) {
      await client.space('default').write(['large'], { leaseMs: 1 });
      await pause(200);
    }
    const transaction = await useNewFeatures(client);
    // The first client sends no traces for a minute after an old server has rejected one.
    await using tracing = await connect(url);
    await tracing.space('default').write(['traced']);
    t.truthy(metaOf(await tracing.space('default').read(['traced']))?.trace);
    t.false(await fits(), 'the old version knows that it cannot run here');

    const hints: string[] = [];
    for (;;) {
      const { isDone, text } = await run(`tuplet cluster downgrade --to ${level}`, url);
      if (isDone) break;
      t.log(text);
      t.false(hints.includes(text), 'each hint must remove its obstacle');
      hints.push(text);
      const [, command = ''] = /.*`(tuplet [^`]+)`/s.exec(text) ?? [];
      const followed = await run(command, url);
      t.true(followed.isDone, `${command}: ${followed.text}`);
      if (text.includes('is part of a transaction')) await transaction.complete();
    }
    // Four spaces, a history, a shared limit, a named reader, a role, two jobs with finished steps, a
    // stopped one, and a transaction. Level 16 has all of these.
    t.is(hints.length, level === 12 ? 12 : 0);
    if (level > 12) await transaction.complete();
    t.true(await fits(), 'the old version can run now');

    await tracing.space('default').write(['traced']);
    const untraced = await tracing.space('default').readMany(['traced']);
    t.deepEqual(
      untraced.map((each) => metaOf(each)?.trace !== undefined),
      [level > 12, level > 12],
    );

    await restartAll(old);
    const shop = client.space('default');
    t.is(await shop.count(['old', f.int]), 2);
    for (const tuple of large) t.truthy(await shop.takeIfExists(tuple));
    t.deepEqual(await shop.take(['job', 'saved', f.any]), ['job', 'saved', { progress: 50 }]);
    t.deepEqual(await shop.take(['result', f.any]), ['result', 'done']);
    t.is(await client.space('limited').count(), 4, 'tuples without limits are ready again');
  });
}
