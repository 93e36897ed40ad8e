/** Where real leaders cut after some work, and what commits cost afterwards (decision 0035). */
import { t as m, type Space } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { partitionOfId, prefixWidths } from '@tuplet/proto';
import { AdminService } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { present } from '../../src/base/assert.ts';
import type { PartitionId } from '../../src/base/ids.ts';
import { LeaderContext } from '../../src/core/partition-leader/context/leader-context.ts';
import { startTestNode } from '../../src/lifecycle/test-node.ts';
import type { PlanSplit, SplitPlanned } from '../../src/schema/gen/coordination.ts';
import { type House, jobs, startHouse } from '../contract/house.ts';
import { failing } from '../contract/setups.ts';
import { startThreeNodes } from '../contract/three-nodes.ts';
import { splitAt } from './cuts.ts';

const first = 1 as PartitionId;
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

const start = (t: ExecutionContext): Promise<House> => startHouse(t, { partitions: 1 });

/** Runs 600 steps, 20 at a time. A leader samples about a hundred tuples of them. */
async function repeat(step: (at: number) => Promise<unknown>): Promise<void> {
  for (const round of numbers(30))
    await Promise.all(numbers(20).map((at) => step(20 * round + at)));
}

async function plan({ server }: House, options: Partial<PlanSplit> = {}): Promise<SplitPlanned> {
  const request = { partition: first, only: undefined, byLoad: true, percent: 50, ...options };
  return present(await server.peerTransport.planSplit(request), 'the partition has a leader');
}

/** The tags that a cut moves, each with `whole` or `keys`. */
function movedBy({ cut }: SplitPlanned): string[] | undefined {
  return cut?.tags?.map(({ tags, hash }) => `${hash === 0 ? 'whole' : 'keys'} ${tags}`).sort();
}

/** The kinds of the entries that leaders log for the parts of transactions meanwhile. */
async function entriesOf(run: () => Promise<unknown>): Promise<string[]> {
  const { apply } = LeaderContext.prototype;
  const kinds: string[] = [];
  LeaderContext.prototype.apply = function (command) {
    if (command.kind === 'commit' || command.kind === 'prepare') kinds.push(command.kind);
    return apply.call(this, command);
  };
  await run().finally(() => {
    LeaderContext.prototype.apply = apply;
  });
  return kinds;
}

async function passThrough(space: Space, tag: string, at: number): Promise<void> {
  await space.writeMany([at, -at].map((value) => [tag, value]));
  await space.takeMany([tag, m.int], { min: 2, limit: 2 });
}

const customers = 200;

/** Each customer has an account. `keyed` are the tags that get the customer as their key. */
async function openShop(space: Space, ...keyed: readonly string[]): Promise<void> {
  await space.define('account', { key: 1, unique: true });
  for (const tag of keyed) await space.define(tag, { key: 1 });
  await space.writeMany(numbers(customers).map((customer) => ['account', customer, 0]));
}

/** A job changes the account of its customer, and writes a result. */
async function order(space: Space, at: number): Promise<void> {
  const customer = at % customers;
  await space.write(['order', customer]);
  const claim = await space.claim(['order', customer]);
  await space.transact((tx) => {
    tx.complete(claim);
    tx.increment(['account', customer, m.int], 2, 1);
    tx.write(['receipt', customer]);
  });
}

/** Sells in ten districts of each warehouse. */
async function sell(space: Space, warehouses: number): Promise<void> {
  await space.define('district', { key: [1, 2], unique: true });
  await space.define('sale', { key: [1, 2, 3], unique: true });
  const placeOf = (at: number) => [at % warehouses, Math.floor(at / warehouses) % 10] as const;
  await space.writeMany(numbers(10 * warehouses).map((at) => ['district', ...placeOf(at), 0]));
  await repeat((at) =>
    space.transact((tx) => {
      tx.increment(['district', ...placeOf(at), m.int], 3, 1);
      for (const line of numbers(3)) tx.write(['sale', ...placeOf(at), 3 * at + line]);
    }),
  );
}

test.serial('two busy spaces split between the spaces [6.6]', async (t) => {
  const house = await start(t);
  const spaces = [house.space, house.client.space('default')];
  for (const space of spaces) await space.define('job', { key: 1 });
  await repeat((at) => Promise.all(spaces.map((space) => passThrough(space, 'job', at))));
  const planned = await plan(house);
  t.regex(planned.text ?? '', /^between its spaces/);
  await splitAt(house, first, planned.cut);
  const written = await Promise.all(spaces.map((space) => space.write(['job', 1])));
  t.deepEqual(written.map(({ id }) => partitionOfId(id)).sort(), [1, 2]);
});

test.serial('three queues that share no commits split between their tags [6.6]', async (t) => {
  const house = await start(t);
  const tags = ['mail', 'sms', 'push'];
  for (const tag of tags) await house.space.define(tag, { key: 1 });
  await repeat((at) => Promise.all(tags.map((tag) => passThrough(house.space, tag, at))));
  t.regex(movedBy(await plan(house, { percent: 33 }))?.join() ?? '', /^whole \w+$/);
});

test.serial('jobs split with the records and results of their keys [6.6, 6.17]', async (t) => {
  const house = await start(t);
  const { space } = house;
  await openShop(space, 'order', 'receipt');
  await repeat((at) => order(space, at));
  const planned = await plan(house);
  t.deepEqual(movedBy(planned), ['keys account', 'keys order', 'keys receipt']);
  await splitAt(house, first, planned.cut);
  await repeat((at) => order(space, at));
  await splitAt(house, first, (await plan(house)).cut);
  t.true((await house.partitions()).every(({ ready }) => ready > 100));
  for (const at of numbers(30)) t.deepEqual(await entriesOf(() => order(space, at)), ['commit']);
});

test.serial('tables whose keys begin with a warehouse split between these [6.17]', async (t) => {
  const house = await start(t);
  await sell(house.space, 8);
  const planned = await plan(house);
  t.deepEqual(movedBy(planned), ['keys district', 'keys sale']);
  await splitAt(house, first, planned.cut);
  const asked = async (warehouse: number | typeof m.int): Promise<number> => {
    const template = templateBytes(['sale', warehouse, m.int, m.int]);
    const { explainTake } = AdminService.methods;
    return (await house.bare.call(explainTake, { space: jobs, template })).searches.length;
  };
  t.is(await asked(m.int), 2);
  for (const warehouse of numbers(8)) {
    t.is(await asked(warehouse), 1);
    t.is(await house.space.count(['sale', warehouse, m.int, m.int]), 225);
  }
});

test.serial('one such warehouse splits between its districts [6.17]', async (t) => {
  const house = await start(t);
  await sell(house.space, 1);
  const planned = await plan(house);
  t.deepEqual(movedBy(planned), ['keys district', 'keys sale']);
  t.is((planned.cut?.tags?.[0]?.hash ?? 1) % prefixWidths[1], 0);
  await splitAt(house, first, planned.cut);
  // A district has 180 sales and its own record.
  for (const { ready } of await house.partitions()) t.true(ready > 0 && ready % 181 === 0);
});

test.serial('jobs without a key that change records do not split [6.6]', async (t) => {
  const house = await start(t);
  await openShop(house.space);
  await repeat((at) => order(house.space, at));
  const { cut, text = '' } = await plan(house);
  t.is(cut, undefined);
  t.regex(text, /most of its commits would then need two partitions/);
});

test.serial(
  'a split for size keeps equal keys together, although no commit ties them [6.17]',
  async (t) => {
    const house = await start(t);
    await openShop(house.space, 'profile');
    await house.space.writeMany(numbers(customers).map((customer) => ['profile', customer, 0]));
    t.deepEqual(movedBy(await plan(house, { byLoad: false })), ['keys account', 'keys profile']);
  },
);

test.serial('a leader that should keep tags whole accepts a less even cut [6.6]', async (t) => {
  const house = await start(t);
  await house.space.define('mail', { key: 1 });
  await repeat((at) => passThrough(house.space, at % 4 === 0 ? 'sms' : 'mail', at));
  t.deepEqual(movedBy(await plan(house)), ['keys mail']);
  t.deepEqual(movedBy(await plan(house, { keepsTagsWhole: true })), ['whole sms']);
});

test.serial('an order in a new cluster logs one commit and no prepare [6.6]', async (t) => {
  await using node = await startTestNode({ spreadsKeys: false }, ({ partitions: _, ...options }) =>
    startThreeNodes(failing(t), { ...options, partitionsDefault: 3 }, options.clock),
  );
  const client = await node.connect();
  t.true((await client.admin.describeCluster()).groups.length > 3);
  const space = client.space('default');
  await openShop(space);
  for (const at of numbers(5)) t.deepEqual(await entriesOf(() => order(space, at)), ['commit']);
});
