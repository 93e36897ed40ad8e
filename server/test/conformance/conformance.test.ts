/** Runs each case in each language. See client/conformance/README.md. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { codeBlocks } from '../code-blocks.ts';
import { churningServer } from '../layout/churn.ts';
import { connect } from '../patient-client.ts';
import { ServerProcess } from '../process/server-process.ts';
import { repositoryRoot } from '../repository.ts';
import { setup } from '../setup.ts';
import { Authority } from '../transport/authority.ts';
import { takeThousands } from './cases/calls.ts';
import { largePages } from './cases/proxies.ts';
import { DriverProcess, Remote } from './driver.ts';
import { features } from './features.ts';
import { Fixture } from './fixture.ts';
import { chosenLanguages } from './languages.ts';
import { startNginx } from './nginx.ts';

const isFull = process.env['FULL_LENGTH'] === 'on';
const folder = mkdtempSync(join(tmpdir(), 'tuplet-conformance-'));
const sdks = await Promise.all(
  chosenLanguages().map(async ({ name, build }) => {
    const command = await build(folder);
    return { name, command, driver: new DriverProcess(command) };
  }),
);
const server = await startServer();
const address = server.nodes[0]?.address ?? '';
const observer = await connect(`tuplet://${address}`);

/** No node tells clients an address that they can reach, so they cannot bypass their proxies. */
function startServer(): Promise<ServerCluster> {
  if (setup !== 'churning')
    return ServerCluster.start(1, {
      arguments: [`--partitions=${setup === 'one-partition' ? 1 : 4}`],
    });
  return ServerCluster.start(3, { script: churningServer, arguments: ['--advertise=127.0.0.1:1'] });
}

test.after.always(async () => {
  await observer.close();
  for (const { driver } of sdks) driver.signal('SIGKILL');
  await server.dispose();
  rmSync(folder, { recursive: true });
});

/** AVA starts all tests at once. So many clients would miss their leases on two cores. */
let freeSlots = 12;
const queue: (() => void)[] = [];

async function inSlot(run: () => Promise<void>): Promise<void> {
  freeSlots -= 1;
  if (freeSlots < 0) await new Promise<void>((resolve) => queue.push(resolve));
  await run().finally(() => {
    freeSlots += 1;
    queue.shift()?.();
  });
}

const needOneLayout = new Set([
  // After a split, the order of waiters is approximate for a second (semantics 16.5).
  'a delivery wakes only the waiting job with the highest priority',
  'with `overtake: false`, it waits behind the large one',
  // A write during a split or a merge can exceed a quota (semantics 10.11).
  'a write fails, and results wait for room without a second run',
  '`claim.transact` waits for room, also for longer than `claimTimeoutMs`',
]);

for (const [feature, cases] of Object.entries(features)) {
  for (const [title, body] of Object.entries(cases)) {
    // Such a case must make hundreds of calls before its timeout, so it runs alone. Each split is a conflict for it
    // (semantics 15.3), so it cannot end while partitions split all the time.
    const isLong = title.startsWith('a long transaction');
    if (setup === 'churning' && (isLong || needOneLayout.has(title))) continue;
    for (const sdk of sdks) {
      (isLong ? test.serial : test)(`${sdk.name}, ${feature}: ${title}`, (t) =>
        inSlot(() => new Fixture(t, { ...sdk, address, observer }).run(body)),
      );
    }
  }
}

for (const sdk of isFull ? sdks : []) {
  test.serial(`${sdk.name}: a long wait or claim does not block thousands of takes`, (t) =>
    new Fixture(t, { ...sdk, address, observer }).run(takeThousands, 200_000),
  );
}

test('with the settings of the guide, nginx carries large results and many waits [10.1]', async (t) => {
  const authority = Authority.for(t);
  authority.sign('proxy');
  const { certificate, key } = authority.sign('node', { names: 'DNS:tuplet.internal' });
  const tls = ['--client-tls-cert', certificate, '--client-tls-key', key];
  const node = await ServerProcess.start({ arguments: tls });
  t.teardown(() => node.dispose());
  const page = 'docs/guides/cluster.md';
  const blocks = codeBlocks(page, readFileSync(join(repositoryRoot, page), 'utf8'));
  const settings = (blocks.find(({ language }) => language === 'nginx')?.code ?? '')
    .replace('10.0.0.1:7447', node.address)
    .replaceAll('/etc/tuplet', authority.folder);
  const nginx = await startNginx(t, settings);
  for (const { name, command } of sdks) {
    const driver = new DriverProcess(['env', `TUPLET_CA=${authority.file}`, ...command]);
    t.teardown(() => driver.signal('SIGKILL'));
    const options = { url: `tuplets://${nginx.address}`, space: 'default' };
    const client = await new Remote(driver, []).create('connect', options);
    for (let waits = 0; waits < 130; waits += 1) client.send('read', { template: ['never'] });
    await client.call('writeMany', { tuples: [[name], ...largePages] });
    const run = await (await client.create('worker', { template: [name] })).run();
    await run.call('claim.complete', { results: [['done', name], ...largePages] });
    t.truthy(await client.call('take', { template: ['done', name] }), name);
    driver.signal('SIGKILL');
  }
});

/** The short outage is still longer than the default lease of 10 s. */
const [outageMs, jobMs] = isFull ? [20_000, 60_000] : [11_000, 0];

test('each handler runs once while three nodes restart in turn, and then all are away', async (t) => {
  const cluster = await ServerCluster.start(3, { arguments: ['--partitions=4'] });
  t.teardown(() => cluster.dispose());
  const running = await Promise.all(
    sdks.map(async ({ name, driver }) => {
      const options = { url: cluster.url(), space: 'default' };
      const client = await new Remote(driver, []).create('connect', options);
      const jobs = [1, 2, 3].map((number) => [name, number]);
      await client.call('writeMany', { tuples: jobs });
      // A free slot would get a job that has returned to the space.
      const worker = await client.create('worker', { template: [name, '?'], concurrency: 4 });
      return { name, client, worker, runs: await Promise.all(jobs.map(() => worker.run())) };
    }),
  );
  const jobsEnd = pause(jobMs);
  for (const each of cluster.nodes) {
    await each.stop();
    await each.restart();
  }
  await Promise.all(cluster.nodes.map((each) => each.kill()));
  await pause(outageMs);
  await Promise.all(cluster.nodes.map((each) => each.restart()));
  await jobsEnd;
  for (const { name, client, worker, runs } of running) {
    for (const run of runs) run.return([['done', name]]);
    for (const _ of runs)
      t.truthy(await client.call('take', { template: ['done', name], waitMs: 30_000 }), name);
    t.is(worker.received('handler').length, runs.length, name);
    for (const run of runs) t.deepEqual(run.received('interrupted'), [], name);
    await worker.call('close');
    t.is(await client.call('count', { template: [name, '?'] }), 0, name);
    t.is(await client.call('readIfExists', { template: ['done', name] }), null, name);
    await client.call('close');
  }
});

for (const { name, driver } of sdks)
  test.serial(
    `${name}: a busy worker moves to the leader of its jobs, and runs each once [14.7]`,
    async (t) => {
      const cluster = await ServerCluster.start(3, { arguments: ['--partitions=1'] });
      t.teardown(() => cluster.dispose());
      await using own = await connect(cluster.url());
      const { groups } = await own.admin.describeCluster();
      const follower =
        cluster.nodes[cluster.numbers.findIndex((node) => node !== groups[1]?.leader)];
      const url = `tuplet://${follower?.address}`;
      const client = await new Remote(driver, []).create('connect', { url, space: 'default' });
      const worker = await client.create('worker', { template: ['job', '?'], concurrency: 50 });
      await using asking = await connect(url);
      const forwarded = async (): Promise<number> =>
        (await asking.admin.describeNode()).sentElsewhere;
      const space = own.space('default');
      let jobs = 0;
      // The node also forwards a few calls of its own.
      for (let added = Number.POSITIVE_INFINITY; added > 10 && jobs < 20_000; jobs += 500) {
        const before = await forwarded();
        await space.writeMany(Array.from({ length: 500 }, (_, at) => ['job', jobs + at]));
        for (let at = 0; at < 500; at += 1) (await worker.run()).return([['done']]);
        added = (await forwarded()) - before;
        await pause(250);
      }
      t.true(jobs > 0 && jobs < 20_000, `it has moved after ${jobs} jobs`);
      await worker.call('close');
      t.is(worker.received('handler').length, jobs);
      t.is(await space.count(['done']), jobs);
      await client.call('close');
    },
  );

test('a worker that reaches only a node without quorum counts as offline [14.3]', async (t) => {
  const cluster = await ServerCluster.start(3, { arguments: ['--partitions=1'] });
  t.teardown(() => cluster.dispose());
  const running = await Promise.all(
    sdks.map(async ({ name, driver }) => {
      const options = { url: cluster.url(), space: 'default' };
      const client = await new Remote(driver, []).create('connect', options);
      await client.call('write', { tuple: [name] });
      const worker = await client.create('worker', { template: [name], offlineTimeoutMs: 4_000 });
      return { client, run: await worker.run() };
    }),
  );
  await Promise.all(cluster.nodes.slice(0, 2).map((each) => each.kill()));
  for (const { run } of running) t.truthy(await run.next('interrupted'));
  for (const { run } of running) run.return([]);
  await Promise.all(running.map(({ client }) => client.call('close')));
});
