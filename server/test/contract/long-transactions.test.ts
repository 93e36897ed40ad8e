/** Transactions with many reads between their changes: what they see, and what they cost (protocol T13). */
import { t as m, type Space, type Transaction } from '@tuplet/client';
import test from 'ava';
import { Plan } from '../../src/core/partition/transactions/plan.ts';
import { requestBytes } from '../../src/node/calls/router/requests/request.ts';
import { Router } from '../../src/node/calls/router/router.ts';
import { Prng } from '../prng.ts';
import { advanceUntil, type House, startHouse } from './house.ts';

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
const records = ['record', m.int, m.int] as const;

/** Enough changes for a flush before the next read. */
function pad(tx: Transaction): void {
  tx.writeMany(range(40).map((at) => ['padding', at]));
}

async function withRecords({ space }: House, count: number): Promise<Space> {
  await space.define('record', { key: 1, unique: true });
  await space.writeMany(range(count).map((key) => ['record', key, 0]));
  return space;
}

/** Each split or merge would make a long transaction run again. */
async function transactCalmly<Result>(
  { node, space, server }: House,
  body: (tx: Transaction) => Promise<Result>,
): Promise<Result> {
  let result: Result | undefined;
  const run = async (): Promise<void> => {
    result = await advanceUntil(node, space.transact(body));
  };
  await (server.withoutChurn?.(run) ?? run());
  return result as Result;
}

const loops: Record<string, (tx: Transaction, at: number) => Promise<void>> = {
  async 'get and put'(tx, at) {
    await tx.get('record', at);
    tx.put(['record', at, 1]);
  },
  async 'get and put of one key'(tx, at) {
    await tx.get('record', 0);
    tx.put(['record', 0, at]);
  },
  async 'search and increment'(tx, at) {
    await tx.read(['record', m.atLeast(at), 0]);
    tx.increment(['record', at, m.int], 2, 1);
  },
  async 'take and write'(tx, at) {
    await tx.take(records);
    tx.write(['done', at]);
  },
};

for (const [name, step] of Object.entries(loops))
  test.serial(
    `a loop of ${name} sends and plans each change a few times at most [15.2]`,
    async (t) => {
      const house = await startHouse(t);
      await withRecords(house, 400);
      const cost = { plans: 0, bytes: 0 };
      const [{ add }, { call }] = [Plan.prototype, Router.prototype];
      t.teardown(() => {
        Plan.prototype.add = add;
        Router.prototype.call = call;
      });
      Plan.prototype.add = function (change) {
        cost.plans += 1;
        return add.call(this, change);
      };
      Router.prototype.call = function (request, ...rest) {
        cost.bytes += requestBytes(request);
        return call.call(this, request, ...rest);
      };
      const costOf = async (steps: number): Promise<typeof cost> => {
        const stop = new Error('enough');
        const running = transactCalmly(house, async (tx) => {
          Object.assign(cost, { plans: 0, bytes: 0 });
          for (const at of range(steps)) await step(tx, at);
          throw stop;
        });
        await t.throwsAsync(running, { is: stop });
        return { ...cost };
      };
      const [short, long] = [await costOf(100), await costOf(400)];
      t.true(long.bytes < 5 * short.bytes, `${short.bytes} bytes, and then ${long.bytes}`);
      t.true(long.plans <= 5 * short.plans, `${short.plans} plans, and then ${long.plans}`);
    },
  );

test.serial('the reads of a long transaction see exactly its earlier changes [15.2]', async (t) => {
  const house = await startHouse(t);
  const space = await withRecords(house, 8);
  let stored = new Map(range(8).map((key) => [key, 0]));
  for (const seed of range(5)) {
    stored = await transactCalmly(house, async (tx) => {
      const random = new Prng(seed, 'long');
      const model = new Map(stored);
      const reads: Promise<unknown>[] = [];
      for (const at of range(300)) {
        const key = random.below(12);
        const before = model.get(key);
        const total = [...model.values()].reduce((sum, each) => sum + each, 0);
        const action = random.pick(['put', 'delete', 'increment', 'take', 'get', 'sum']);
        if (action === 'put') tx.put(['record', key, at]);
        if (action === 'put') model.set(key, at);
        if (action === 'delete') tx.delete('record', key);
        if (action === 'take')
          t.is((await tx.takeIfExists(['record', key, m.int]))?.[2], before, `step ${at}`);
        if (action === 'delete' || action === 'take') model.delete(key);
        if (action === 'increment' && before !== undefined) {
          tx.increment(['record', key, m.int], 2, 3);
          model.set(key, before + 3);
        }
        // Some reads are still open while the next changes are made.
        if (action === 'get')
          reads.push(tx.get('record', key).then((found) => t.is(found?.[2], before)));
        if (action === 'sum') reads.push(tx.sum(records, 2).then((sum) => t.is(sum, total)));
        if (random.chance(3, 4)) await Promise.all(reads.splice(0));
      }
      await Promise.all(reads);
      return model;
    });
    const found = await space.readMany(records);
    t.deepEqual(
      Object.fromEntries(found.map(([, key, amount]) => [key, amount])),
      Object.fromEntries(stored),
    );
  }
});

test.serial('a flushed delete hides a record that is written later [15.2]', async (t) => {
  const house = await startHouse(t);
  const space = await withRecords(house, 1);
  const other = (await house.sdkClient()).space(space.name);
  const running = space.transact(async (tx) => {
    tx.delete('record', 5);
    pad(tx);
    await tx.count(['record', m.int, 7]);
    await other.put(['record', 5, 1]);
    return await tx.readMany(records);
  });
  t.deepEqual(await advanceUntil(house.node, running), [['record', 0, 0]]);
});

for (const isLong of [false, true])
  test.serial(
    `a read conflicts only over the increments that it sees${isLong ? ', after a flush' : ''} [15.4]`,
    async (t) => {
      const house = await startHouse(t);
      const space = await withRecords(house, 2);
      const other = (await house.sdkClient()).space(space.name);
      const runsOf = async (key: number): Promise<number> => {
        let runs = 0;
        const running = space.transact(async (tx) => {
          tx.increment(['record', 0, m.int], 2, 1);
          if (isLong) pad(tx);
          await tx.get('record', key);
          await tx.count(['padding', m.int]);
          if (++runs === 1) await other.increment(['record', 0, m.int], 2, 1);
        });
        await advanceUntil(house.node, running);
        return runs;
      };
      const before = house.changes();
      const runs = await runsOf(1);
      t.true(runs <= 1 + house.changes() - before);
      t.true((await runsOf(0)) > 1);
    },
  );

test.serial(
  'a leader keeps no copies of the large records that a long transaction changes [15.2]',
  async (t) => {
    const house = await startHouse(t, { needsOneLayout: 'it counts the work of one run' });
    await house.space.define('large', { key: 1, unique: true });
    await house.space.write(['large', 0, 0, 'x'.repeat(500_000)]);
    const { add } = Plan.prototype;
    t.teardown(() => Object.assign(Plan.prototype, { add }));
    let increments = 0;
    Plan.prototype.add = function (change) {
      if (change.action.kind === 'increment') increments += 1;
      return add.call(this, change);
    };
    const planned = await transactCalmly(house, async (tx) => {
      tx.increment(['large', 0, m.int, m.string], 2, 1);
      pad(tx);
      for (const _ of range(3)) await tx.count(['large', m.rest]);
      return increments;
    });
    t.is(planned, 3, 'each read must plan the increment again');
  },
);
