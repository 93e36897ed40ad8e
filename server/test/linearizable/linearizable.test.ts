/** With FULL_LENGTH=on, the test of the cluster has 20 times as many faults. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { Prng } from '../prng.ts';
import type { ServerProcess } from '../process/server-process.ts';
import { absent, buildChecker, check, type Effect, type Operation } from './history.ts';
import { KeyCalls, kinds } from './key-calls.ts';

const tags = ['ann', 'bob', 'cyd'];
/** Each round has one fault of each kind. */
const rounds = process.env['FULL_LENGTH'] === 'on' ? 20 : 1;
/** Number of calls that each client has under way. */
const lanes = 3;
/** Each tag gets this many puts during a fault, and again after it. */
const putsPerPhase = 15;

/** Each begins a fault of one node, and returns the function that ends it. */
const faults: readonly ((servers: ServerCluster, at: number) => Promise<() => unknown>)[] = [
  async ({ nodes }, at) => {
    await nodes[at]?.kill();
    return () => nodes[at]?.restart();
  },
  async ({ nodes }, at) => {
    nodes[at]?.signal('SIGSTOP');
    return () => nodes[at]?.signal('SIGCONT');
  },
  // Its clients still reach the node.
  async (servers, at) => servers.cut(at, 'whole') as () => void,
];

test.before(buildChecker);

test.serial('calls by key and transactions are linearizable while nodes fail [7.4]', async (t) => {
  const servers = await ServerCluster.start(3, {
    isProxied: true,
    arguments: ['--partitions', '4'],
  });
  t.teardown(() => servers.dispose());
  const { nodes } = servers;
  const connectAt = async (first: ServerProcess) => {
    const url = servers.url([first, ...nodes.filter((node) => node !== first)]);
    // A client that has lost its node must not keep the tuples of its transactions for long.
    const client = await connect(url, { sessionLeaseMs: 2_000 });
    t.teardown(() => client.close());
    return client.space('default');
  };
  const spaces = await Promise.all(nodes.map(connectAt));
  await using client = await connect(servers.url());
  for (const tag of tags) await client.space('default').define(tag, { key: 1, unique: true });

  const random = new Prng(Date.now() % 2 ** 32, 'linearizable');
  const workload = new KeyCalls(tags, random);
  const running = Promise.all(
    spaces.flatMap((space) => Array.from({ length: lanes }, () => workload.run(space))),
  );
  t.teardown(() => workload.stop());
  const progress = () => Promise.race([workload.progress(putsPerPhase), running]);
  await progress();
  for (let round = 0; round < rounds; round += 1)
    for (const begin of faults) {
      // Each fault restarts AVA's timeout, so that a run can be long.
      t.timeout(240_000);
      const tag = random.pick(tags);
      const { partition } = await client.space('default').put([tag, 'probe', absent]);
      const { groups } = await client.admin.describeCluster();
      const leader = groups.find(({ group }) => group === partition)?.leader || 1;
      const end = await begin(servers, servers.numbers.indexOf(leader));
      await progress();
      await end();
      await progress();
    }
  await Promise.all(nodes.map((node) => node.kill()));
  await Promise.all(nodes.map((node) => node.restart()));
  await progress();
  workload.stop();
  await running;

  t.log(
    [...workload.counts]
      .sort()
      .map(([name, count]) => `${name}: ${count}`)
      .join('\n'),
  );
  for (const name of [...kinds.map((kind) => `${kind} ok`), 'compareAndSet REVISION_CHANGED'])
    t.true(workload.counts.has(name), `no call has ended with "${name}"`);
  for (const [tag, history] of workload.histories) {
    await workload.getMany(client.space('default'), tag);
    const verdict = await check(history);
    t.is(verdict, 'Ok', verdict === 'Ok' ? '' : `the history of ${tag} is in ${saved(history)}`);
    t.is(await check(withStaleRead(history)), 'Illegal');
  }
});

/** Adds a read that returns the first value that was surely written, after the next put of its key. */
function withStaleRead(history: readonly Operation[]): Operation[] {
  const writes = history.filter(({ returnedNs, wrote }) => returnedNs && wrote?.[0]);
  const [{ wrote: saw = {}, returnedNs = 0 } = {}] = writes;
  const calledNs = (writes.find((later) => later.calledNs > returnedNs)?.returnedNs ?? 0) + 1;
  return [...history, { calledNs, returnedNs: calledNs + 1, saw }];
}

function saved(history: readonly Operation[]): string {
  const path = join(mkdtempSync(join(tmpdir(), 'tuplet-history-')), 'history.json');
  writeFileSync(path, JSON.stringify(history));
  return path;
}

/** Operations that follow each other, after keys 1 and 2 have got the values 10 and 20. */
function inTurn(...effects: readonly Effect[]): Operation[] {
  return [{ wrote: { 1: 10, 2: 20 } }, ...effects].map((effect, at) => ({
    calledNs: 10 * at + 1,
    returnedNs: 10 * at + 2,
    ...effect,
  }));
}

const transaction = { saw: { 1: 10, 2: 20 }, wrote: { 1: 11, 2: 21 } };
const unknown = { calledNs: 3, isUnknown: true, ...transaction };
const illegal: Record<string, readonly Operation[]> = {
  'a lost put': inTurn({ wrote: { 1: 11 } }, { saw: { 1: 10 } }),
  'a tuple that returns after a delete': inTurn({ wrote: { 1: absent } }, { saw: { 1: 10 } }),
  'two winners of a compare-and-set': inTurn(transaction, { saw: { 1: 10 }, wrote: { 1: 12 } }),
  'a compare-and-set that fails without a change': inTurn({ sawOther: { 1: 10 } }),
  'half of a transaction': [...inTurn({ saw: { 1: 11, 2: 20 } }), unknown],
  'a transaction that is undone': [...inTurn({ saw: { 1: 11 } }, { saw: { 1: 10 } }), unknown],
  'a late result that is lost': [
    ...inTurn({ saw: { 1: 10 }, wrote: { 1: 12 } }),
    { calledNs: 3, ...transaction },
  ],
};

for (const [what, history] of Object.entries(illegal))
  test(`the checker rejects ${what}`, async (t) => t.is(await check(history), 'Illegal'));

test('the checker accepts that an unknown outcome has an effect later, or none', async (t) => {
  t.is(await check([...inTurn({ saw: { 1: 10 } }, { saw: { 1: 11, 2: 21 } }), unknown]), 'Ok');
  t.is(await check([...inTurn({ saw: { 1: 10 }, wrote: { 1: 12 } }), unknown]), 'Ok');
});
