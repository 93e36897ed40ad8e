/** Backs up a running cluster, and bootstraps new clusters from the backup. */
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, t as field } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { decodeManifest, type Manifest } from '../../src/cli/backup/manifest.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { runCommand, startCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';

/** A folder that is deleted after the test. */
function temporaryFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-backup-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

function manifestOf(folder: string): Manifest {
  return decodeManifest(readFileSync(join(folder, 'manifest.json')));
}

async function backedUp(t: ExecutionContext, url: string): Promise<string> {
  const folder = join(temporaryFolder(t), 'backup');
  const { code, said } = await runCommand(['backup', folder, '-s', url]);
  t.is(code, 0, said.join('\n'));
  return folder;
}

/** The lines of an export without its marks, sorted. */
async function contentsOf(t: ExecutionContext, url: string): Promise<readonly string[]> {
  const file = join(temporaryFolder(t), 'all.ndjson');
  const { code, said } = await runCommand(['export', file, '-s', url]);
  t.is(code, 0, said.join('\n'));
  return readFileSync(file, 'utf8').trimEnd().split('\n').slice(1, -1).sort();
}

/** Work during a backup. */
interface Load {
  /** The number of steps so far. */
  readonly done: () => number;
  readonly stop: () => Promise<unknown>;
}

/** Writes nine tuples and takes one in each step, until it is stopped. */
function working(client: Client): Load {
  let isStopped = false;
  let done = 0;
  const [jobs, notes] = [client.space('jobs'), client.space('default')];
  const work = async (): Promise<void> => {
    for (; !isStopped; done += 1) {
      await Promise.all(
        Array.from({ length: 8 }, (_, each) =>
          jobs.write(['job', 9 * done + each, 'x'.repeat(300)]),
        ),
      );
      await notes.write(['note', done], { leaseMs: 3_600_000 });
      await jobs.take(['job', field.int, field.string]);
      // Leaves CPU time to the backup.
      await pause(10);
    }
  };
  const running = work();
  const stop = (): Promise<void> => {
    isStopped = true;
    return running;
  };
  return { done: () => done, stop };
}

test.serial(
  'a backup under load is restored into one node and into five, with equal contents',
  async (t) => {
    t.timeout(400_000);
    const cluster = await ServerCluster.start(3);
    t.teardown(() => cluster.dispose());
    await using client = await connect(cluster.url());
    await client.admin.createSpace('jobs', { spread: true });
    await client.admin.createSpace('gone');
    await client.admin.dropSpace('gone');
    for (let each = 0; each < 200; each += 1) await client.space('default').write(['before', each]);
    const load = working(client);
    let folder = '';
    // On a busy machine, the first backups may meet less load.
    for (let before = load.done(); load.done() - before < 12;) {
      before = load.done();
      folder = await backedUp(t, cluster.url());
    }
    await load.stop();
    const manifest = manifestOf(folder);
    t.true(manifest.tuples >= 200);
    t.is(manifest.partitions, 3);
    await cluster.dispose();

    const restore = ['--restore', folder];
    const one = await ServerProcess.start({ firstArguments: restore });
    t.teardown(() => one.dispose());
    const five = await ServerCluster.start(5, { bootstrapArguments: restore });
    t.teardown(() => five.dispose());
    const urls = [`tuplet://${one.address}`, five.url()];
    const [contents, others] = await Promise.all(urls.map((url) => contentsOf(t, url)));
    t.is(contents?.length, manifest.spaces.length + manifest.tuples);
    t.deepEqual(others, contents);
    for (const url of urls) {
      await using restored = await connect(url);
      const space = restored.space('default');
      const before = await space.takeMany(['before', field.int], { limit: 1_000, waitMs: 0 });
      t.is(before.length, 200);
      t.deepEqual(
        (await restored.admin.listSpaces()).map(({ name }) => name),
        ['default', 'jobs'],
      );
      t.like(await restored.admin.describeSpace('jobs'), { spread: true });
      await restored.space('jobs').write(['job', -1, '']);
      t.deepEqual(await restored.space('jobs').take(['job', -1, '']), ['job', -1, '']);
      const { clusterId } = await restored.admin.describeNode();
      t.not(clusterId, manifest.clusterId);
    }
    // After a restart without the backup, the data is still there.
    await one.stop();
    await one.restart();
    t.is((await contentsOf(t, `tuplet://${one.address}`)).length, (contents?.length ?? 0) - 200);
    // A restart with --restore keeps the data and logs that.
    await one.stop();
    const place = ['--listen', '127.0.0.1:0', '--data', one.folder];
    const again = startCommand(['serve', ...place, ...restore]);
    const [serving = ''] = await again.lines(1);
    again.child.kill();
    t.regex(
      serving,
      /\(--restore changed nothing: this folder already has the data of that backup\)$/,
    );
    const { said } = await again.ended;
    t.regex(said.join('\n'), /--restore changed nothing/);
  },
);

test.serial(
  'a backup of a server or of its folder keeps definitions and unique keys',
  async (t) => {
    t.timeout(200_000);
    const server = await ServerProcess.start();
    t.teardown(() => server.dispose());
    const url = `tuplet://${server.address}`;
    await using client = await connect(url);
    const space = client.space('default');
    await space.define('user', { key: 1, unique: true, version: 3 });
    await space.define('mail', { key: 1, ordered: true, rate: { total: '5/s' } });
    await space.put(['user', 1, 'Ann']);
    const definitions = await space.definitions();
    const online = await backedUp(t, url);
    await server.stop();
    const offline = join(temporaryFolder(t), 'backup');
    t.is((await runCommand(['backup', offline, '--from-folder', server.folder])).code, 0);
    for (const folder of [online, offline]) {
      const restored = await ServerProcess.start({ firstArguments: ['--restore', folder] });
      t.teardown(() => restored.dispose());
      await using other = await connect(`tuplet://${restored.address}`);
      const copy = other.space('default');
      t.deepEqual(await copy.definitions(), definitions);
      t.deepEqual(await copy.get('user', 1), ['user', 1, 'Ann']);
      t.like(await t.throwsAsync(copy.write(['user', 1, 'Bob'])), { reason: 'KEY_EXISTS' });
    }
  },
);

const accounts = 100;
const jobs = 3_000;

/** Moves money between accounts with a receipt, and does jobs whose results are in other partitions. */
function transferring(client: Client): Load {
  const bank = client.space('bank');
  const stop = new AbortController();
  const worker = bank.worker(['job', field.int], async ([, job]) => [['result', job]], {
    concurrency: 4,
  });
  let transfers = 0;
  const transfer = async (): Promise<void> => {
    for (; !stop.signal.aborted; transfers += 1) {
      const from = Math.floor(Math.random() * accounts);
      const to = Math.floor(Math.random() * accounts);
      await bank.transact(async (tx) => {
        tx.put(['account', from, Number((await tx.get('account', from))?.[2]) - 1]);
        tx.increment(['account', to, field.int], 2);
        tx.write(['receipt', from, to]);
      });
    }
  };
  const running = Promise.all(Array.from({ length: 8 }, transfer));
  return {
    done: () => transfers,
    stop: () => {
      stop.abort();
      worker.close();
      return Promise.all([running, worker.done]);
    },
  };
}

test.serial(
  'neither a backup nor an export during transfers has half a transaction [9.6, 15.1]',
  async (t) => {
    t.timeout(400_000);
    const cluster = await ServerCluster.start(3);
    t.teardown(() => cluster.dispose());
    await using client = await connect(cluster.url());
    await client.admin.createSpace('bank', { spread: true });
    const bank = client.space('bank');
    await bank.define('account', { key: 1, unique: true });
    await bank.writeMany(Array.from({ length: accounts }, (_, each) => ['account', each, 1_000]));
    for (const _ of [1, 2, 3]) await client.admin.splitPartition({ space: 'bank', tag: 'account' });
    await bank.writeMany(Array.from({ length: 1_000 }, (_, each) => ['job', each]));
    await bank.writeMany(Array.from({ length: 1_000 }, (_, each) => ['job', 1_000 + each]));
    await bank.writeMany(Array.from({ length: 1_000 }, (_, each) => ['job', 2_000 + each]));
    const load = transferring(client);
    const folders: string[] = [];
    while (folders.length < 2 || load.done() <= 50) {
      folders.push(await backedUp(t, cluster.url()));
      checkBank(t, tuplesIn(await contentsOf(t, cluster.url())));
    }
    await load.stop();
    await cluster.dispose();

    for (const folder of folders) {
      const server = await ServerProcess.start({ firstArguments: ['--restore', folder] });
      t.teardown(() => server.dispose());
      await using restored = await connect(`tuplet://${server.address}`);
      const space = restored.space('bank');
      checkBank(t, tuplesIn(await contentsOf(t, `tuplet://${server.address}`)));
      // This needs each account, so all transactions that were open must have ended.
      await space.transact((tx) => {
        for (let each = 0; each < accounts; each += 1)
          tx.increment(['account', each, field.int], 2, 0);
      });
      checkBank(t, tuplesIn(await contentsOf(t, `tuplet://${server.address}`)));
      await server.dispose();
    }
  },
);

type Entry = readonly [tag: string, number, number];

function tuplesIn(exported: readonly string[]): readonly Entry[] {
  return exported.map((line) => JSON.parse(line).tuple).filter((tuple) => tuple !== undefined);
}

function checkBank(t: ExecutionContext, tuples: readonly Entry[]): void {
  const expected = new Array<number>(accounts).fill(1_000);
  for (const [, from, to] of tuples.filter(([tag]) => tag === 'receipt')) {
    expected[from] = (expected[from] ?? 0) - 1;
    expected[to] = (expected[to] ?? 0) + 1;
  }
  t.deepEqual(
    tuples.filter(([tag]) => tag === 'account').sort((one, other) => one[1] - other[1]),
    expected.map((balance, account) => ['account', account, balance]),
  );
  const done = tuples.filter(([tag]) => tag === 'job' || tag === 'result').map(([, job]) => job);
  t.is(new Set(done).size, jobs);
  t.is(done.length, jobs);
}

test('a damaged or incomplete backup is not restored', async (t) => {
  const server = await ServerProcess.start();
  t.teardown(() => server.dispose());
  await using client = await connect(`tuplet://${server.address}`);
  for (let each = 0; each < 20; each += 1) await client.space('default').write(['a', each]);
  const folder = await backedUp(t, `tuplet://${server.address}`);
  const check = ['serve', '--check', '--restore', folder, '--data', temporaryFolder(t)];
  t.is((await runCommand(check)).code, 0);

  const file = join(folder, 'partition-001.snapshot');
  const whole = readFileSync(file);
  appendFileSync(file, 'x');
  const data = join(temporaryFolder(t), 'data');
  const rejected = await runCommand(['serve', '--data', data, '--restore', folder]);
  t.is(rejected.code, 78);
  t.regex(
    rejected.said.join('\n'),
    /cannot serve: cannot restore the backup: .*partition-001.snapshot is damaged/,
  );
  t.is((await runCommand(check)).code, 78);

  writeFileSync(file, whole);
  const changed = readFileSync(join(folder, 'manifest.json'), 'utf8');
  const other = changed.replace(/"sha256": "[0-9a-f]{64}"/g, `"sha256": "${'0'.repeat(64)}"`);
  writeFileSync(join(folder, 'manifest.json'), other);
  t.regex((await runCommand(check)).said.join('\n'), /map.snapshot is damaged/);
  rmSync(join(folder, 'manifest.json'));
  t.regex((await runCommand(check)).said.join('\n'), /manifest.json/);
});

test('a backup never writes to a folder with files, and a node that joins cannot restore', async (t) => {
  const server = await ServerProcess.start();
  t.teardown(() => server.dispose());
  const folder = temporaryFolder(t);
  writeFileSync(join(folder, 'mine'), '');
  const { code, said } = await runCommand(['backup', folder, '-s', `tuplet://${server.address}`]);
  t.is(code, 1);
  t.regex(said.join('\n'), /is not empty/);
  const joins = ['--join', '127.0.0.1:1', '--listen-peer', '127.0.0.1:2', '--insecure'];
  const joining = await runCommand(['serve', ...joins, '--restore', folder]);
  t.is(joining.code, 2);
  t.regex(joining.said.join('\n'), /--restore only applies to a new cluster/);
});

test.serial(
  'no id, revision or cursor is valid twice, also if a backup is restored twice [9.6]',
  async (t) => {
    const pages = ['page', field.int, field.any] as const;
    const keys = Array.from({ length: 40 }, (_, key) => key);
    const [ids, revisions] = [new Set<number>(), new Set<number>()];
    let folder: string | undefined;
    let cursor: string | undefined;
    for (const life of ['original', 'first restore', 'second restore']) {
      const server = await ServerProcess.start({
        firstArguments: folder ? ['--restore', folder] : [],
      });
      t.teardown(() => server.dispose());
      const url = `tuplet://${server.address}`;
      await using client = await connect(url);
      const space = client.space('default');
      await space.define('page', { key: 1, unique: true });
      folder ??= await backedUp(t, url);
      const written = [];
      for (const key of keys) written.push(await space.put(['page', key, life]));
      // The new partition has the same number in each cluster.
      await client.admin.splitPartition({ space: 'default', tag: 'page' });
      for (const key of keys) written.push(await space.put(['page', key, life]));
      t.deepEqual(
        written.filter(({ id, revision }) => ids.has(id) || revisions.has(revision)),
        [],
        life,
      );
      for (const { id, revision } of written) {
        ids.add(id);
        revisions.add(revision);
      }
      if (cursor)
        await t.throwsAsync(space.readPage(pages, { cursor }), { message: /another query/ });
      cursor = (await space.readPage(pages, { limit: 1 })).cursor;
    }
  },
);
