/**
 * The workers in Go and Rust, which use only the `.proto` files, while workers and nodes are killed.
 * With FULL_LENGTH=on, both run 100,000 jobs through 100 kills. Otherwise only Go runs, briefly.
 */
import { execFile, spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import { t as m, metaOf } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { repositoryRoot } from '../repository.ts';

const execute = promisify(execFile);
const examples = join(repositoryRoot, 'client', 'examples');
const isFull = process.env['FULL_LENGTH'] === 'on';
const kills = isFull ? 100 : 4;
const jobsPerKill = isFull ? 1_000 : 500;
const jobs = ['sleep', m.int, m.int] as const;
const results = ['slept', m.int] as const;

/** Builds a folder of the examples, and returns the path of the program. */
async function buildGo(t: ExecutionContext, folder = 'go'): Promise<string> {
  const path = mkdtempSync(join(tmpdir(), 'tuplet-go-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  mkdirSync(`${path}/src`);
  const out = [`-I${repositoryRoot}/proto`, `--go_out=${path}/src`, `--go-grpc_out=${path}/src`];
  const files = readdirSync(`${repositoryRoot}/proto/tuplet/v1`).map((name) => `tuplet/v1/${name}`);
  await execute('protoc', [...out, ...files]);
  // Debian's packages of Go are sources below /usr/share/gocode, and know no modules.
  const env = {
    ...process.env,
    GO111MODULE: 'off',
    GOPATH: `${path}:/usr/share/gocode`,
    GOFLAGS: '',
  };
  await execute('go', ['build', '-o', `${path}/worker`], { env, cwd: join(examples, folder) });
  return `${path}/worker`;
}

async function buildRust(): Promise<string> {
  await execute('cargo', ['build', '--quiet'], { cwd: join(examples, 'rust') });
  return join(examples, 'rust/target/debug/worker');
}

/** Each of three nodes has one worker. Workers and nodes are killed in turn, while jobs run. */
async function checkKills(t: ExecutionContext, program: string): Promise<void> {
  const cluster = await ServerCluster.start(3, { arguments: ['--partitions=4'] });
  t.teardown(() => cluster.dispose());
  await using client = await connect(cluster.url());
  const space = client.space('default');
  const start = (at: number) =>
    spawn(program, [cluster.nodes[at]?.address ?? ''], { stdio: 'ignore' });
  const workers = [0, 1, 2].map(start);
  t.teardown(() => {
    for (const worker of workers) worker.kill('SIGKILL');
  });
  for (let kill = 0; kill < kills; kill += 1) {
    const ids = Array.from({ length: jobsPerKill }, (_, at) => kill * jobsPerKill + at);
    await space.writeMany(ids.map((id) => ['sleep', id, sleepMs(id)]));
    while ((await space.count(jobs, { states: ['ready'] })) > jobsPerKill / 2) await pause(20);
    const at = kill % 3;
    if (kill % 2 === 0) {
      workers[at]?.kill('SIGKILL');
      workers[at] = start(at);
    } else {
      await cluster.nodes[at]?.kill();
      await cluster.nodes[at]?.restart();
    }
  }
  const total = kills * jobsPerKill;
  while ((await space.count(jobs)) > 0) {
    t.is(await space.count(jobs, { states: ['dead'] }), 0);
    await pause(200);
  }
  const ids: number[] = [];
  for await (const [, id] of space.readEach(results)) ids.push(id);
  t.deepEqual({ all: ids.length, distinct: new Set(ids).size }, { all: total, distinct: total });
}

/** Some jobs are slow. The last one outlasts a lease, so its worker must answer pings. */
function sleepMs(id: number): number {
  if (id === kills * jobsPerKill - 1) return 12_000;
  return id % 500 === 0 ? 2_000 : 1;
}

const builds = isFull ? { Go: buildGo, Rust: buildRust } : { Go: buildGo };
for (const [language, build] of Object.entries(builds)) {
  test.serial(
    `workers in ${language} complete each job once, through ${kills} kills`,
    async (t) => {
      if (isFull) t.timeout(1_800_000);
      await checkKills(t, await build(t));
    },
  );
}

test.serial('sellers in Go wait for stock, and never sell more than there is', async (t) => {
  const program = await buildGo(t, 'go/sale');
  const cluster = await ServerCluster.start(3, { arguments: ['--partitions=4'] });
  t.teardown(() => cluster.dispose());
  await using client = await connect(cluster.url());
  const space = client.space('default');
  const sellers = cluster.nodes.map(({ address }) =>
    spawn(program, [address], { stdio: 'ignore' }),
  );
  t.teardown(() => {
    for (const seller of sellers) seller.kill('SIGKILL');
  });
  const orders = ['order', m.int, m.string, m.int] as const;
  /** Waits until at most `ordersMax` orders remain, and none is ready or claimed. */
  const settledTotals = async (ordersMax: number) => {
    const active = () => space.count(orders, { states: ['ready', 'claimed'] });
    while ((await space.count(orders)) > ordersMax || (await active()) > 0) await pause(50);
    const stock = await space.readIfExists(['stock', 'book', m.int]);
    const sold = await space.count(['sold', m.int]);
    const delayed = await space.readMany(orders, { states: ['delayed'] });
    const failed = delayed.filter((order) => metaOf(order)?.failures).length;
    return { orders: await space.count(orders), failed, sold, left: stock?.[2] };
  };

  await space.writeMany(Array.from({ length: 60 }, (_, id) => ['order', id, 'book', 3]));
  t.deepEqual(await settledTotals(60), { orders: 60, failed: 0, sold: 0, left: undefined });

  await space.put(['stock', 'book', 100]);
  t.deepEqual(await settledTotals(27), { orders: 27, failed: 0, sold: 33, left: 1 });

  // Each seller loses its stream, and must open another.
  for (const node of cluster.nodes) {
    await node.kill();
    await node.restart();
  }
  await space.put(['stock', 'book', 81]);
  t.deepEqual(await settledTotals(0), { orders: 0, failed: 0, sold: 60, left: 0 });
});

test('the workers in Go and Rust have at most 40 lines', (t) => {
  for (const file of ['go/worker.go', 'rust/src/worker.rs'])
    t.true(readFileSync(join(examples, file), 'utf8').trimEnd().split('\n').length <= 40, file);
});
