/** What a delivery costs while many jobs wait (semantics 16.3). These tests count work, and never measure time. */
import { type Claim, type Definition, t as m, type Space, type Transaction } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { comparedBytes } from '../../src/core/partition/store/test/testing-meter.ts';
import { type House, startHouse } from './house.ts';
import { numbers } from './ways-to-wait.ts';

const crowd = process.env['FULL_LENGTH'] === 'on' ? 10_000 : 400;
const deliveries = 20;
const orders = ['order', m.int, m.int, m.int] as const;

/** A job gets `amount` of an `item`, and calls `ran` whenever its function runs. */
interface Program {
  readonly name: string;
  readonly isCounted: boolean;
  handle(claim: Claim<unknown>, item: number, amount: number, ran: () => void): Promise<unknown>;
}

function inTransaction(
  body: (tx: Transaction, item: number, amount: number) => unknown,
): Program['handle'] {
  return (claim, item, amount, ran) =>
    claim.complete((tx) => {
      ran();
      return body(tx, item, amount);
    });
}

/** In a pool, the amount is the size that a tuple must have. */
const programs: readonly Program[] = [
  {
    name: 'tx.read with put',
    isCounted: true,
    handle: inTransaction(async (tx, item, amount) => {
      const [, , left] = await tx.read(['stock', item, m.atLeast(amount)]);
      tx.put(['stock', item, Number(left) - amount]);
    }),
  },
  {
    name: 'tx.increment',
    isCounted: true,
    handle: inTransaction((tx, item, amount) =>
      tx.increment(['stock', item, m.atLeast(amount)], 2, -amount, { wait: true }),
    ),
  },
  {
    name: 'tx.take',
    isCounted: false,
    handle: inTransaction((tx, item, amount) => tx.take(['stock', item, m.atLeast(amount)])),
  },
  {
    name: 'waitFor',
    isCounted: false,
    handle: (claim, item, amount, ran) => {
      ran();
      return claim.waitFor('stock', ['stock', item, m.atLeast(amount)]);
    },
  },
];

interface Crowd {
  readonly name: string;
  /** The item and the amount of an order. The deliveries are for the last ones. Default: one piece of one item. */
  readonly orderOf?: (id: number, count: number) => readonly [number, number];
  readonly jobs?: Definition;
  readonly supply?: Definition;
}

const fewerEach: Crowd['orderOf'] = (id, count) => [0, count - id];
const crowds: readonly Crowd[] = [
  { name: 'for the same thing' },
  { name: 'for different items', orderOf: (id) => [id, 1] },
  { name: 'for different amounts', orderOf: fewerEach },
  { name: 'with different priorities', jobs: { priority: 1 } },
  { name: 'with different fair keys', jobs: { key: 1, fair: true } },
  {
    name: 'for different amounts, without overtaking',
    orderOf: fewerEach,
    jobs: { priority: 1 },
    supply: { overtake: false },
  },
];

/** Runs a program, and counts. */
class Sale {
  readonly served: number[] = [];
  /** By order. */
  readonly runs = new Map<number, number>();
  totalRuns = 0;

  constructor(space: Space, { handle }: Program, concurrency: number) {
    const ran = (id: number): void => {
      this.runs.set(id, (this.runs.get(id) ?? 0) + 1);
      this.totalRuns += 1;
    };
    space.worker(
      orders,
      async ([, id, item, amount], claim) => {
        await handle(claim, item, amount, () => ran(id));
        this.served.push(id);
      },
      { concurrency },
    );
  }
}

async function writeAll(space: Space, tuples: readonly (string | number)[][]): Promise<void> {
  for (let at = 0; at < tuples.length; at += 1_000)
    await space.writeMany(tuples.slice(at, at + 1_000));
}

/** The clock stands still, so a waiter that needs a timer to be served fails the test. */
async function until({ node }: House, isSo: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await isSo())) await node.advance(0);
}

async function openShop(
  house: House,
  { isCounted }: Program,
  name: string,
  { jobs, supply }: Partial<Crowd> = {},
): Promise<Space> {
  // A commit across partitions needs more entries, so the tags of all shops must be in the same ones.
  await house.client.admin.createSpace(name, { like: 'default' });
  const space = house.client.space(name);
  if (isCounted || supply) await space.define('stock', { key: 1, unique: isCounted, ...supply });
  if (jobs) await space.define('order', jobs);
  return space;
}

const ownNode = {
  needsOneNode: 'it counts the work of this process',
  needsOneLayout: 'a split lets all jobs run again',
};

function entriesOf({ server }: House): number {
  return server.states().reduce((sum, { appliedIndex }) => sum + appliedIndex, 0);
}

/** Lets `count` jobs wait, and returns the average cost of a delivery for one of them. */
async function costOfDelivery(
  t: ExecutionContext,
  house: House,
  program: Program,
  { orderOf = () => [0, 1], ...definitions }: Crowd,
  count: number,
): Promise<{ runs: number; entries: number; comparedBytes: number }> {
  const space = await openShop(house, program, `shop-${count}`, definitions);
  const all = numbers(count).map((id) => orderOf(id, count));
  const items = [...new Set(all.map(([item]) => item))];
  if (program.isCounted)
    await writeAll(
      space,
      items.map((item) => ['stock', item, 0]),
    );
  await writeAll(
    space,
    all.map((order, id) => ['order', id, ...order]),
  );
  const sale = new Sale(space, program, 64);
  await space.read(orders, { states: ['waiting'] });
  await until(house, async () => (await space.count(orders, { states: ['waiting'] })) === count);
  await house.node.advance(1_000);

  const [runs, entries, bytes] = [sale.totalRuns, entriesOf(house), comparedBytes()];
  for (const [at, [item, amount]] of all.slice(-deliveries).reverse().entries()) {
    if (program.isCounted) await space.increment(['stock', item, m.int], 2, amount);
    else await space.write(['stock', item, amount]);
    await until(house, () => sale.served.length > at);
    await house.node.advance(200);
  }
  const cost = {
    runs: (sale.totalRuns - runs) / deliveries,
    entries: (entriesOf(house) - entries) / deliveries,
    comparedBytes: (comparedBytes() - bytes) / deliveries,
  };
  const runsMax = Math.max(...sale.runs.values());
  t.log(`${count} jobs: ${JSON.stringify({ ...cost, runsMax })}`);
  t.is(sale.served.length, deliveries);
  t.true(runsMax <= 3, `a job has run ${runsMax} times`);
  t.true(cost.runs <= 2, `a delivery has caused ${cost.runs} runs`);
  return cost;
}

for (const program of programs) {
  for (const each of crowds)
    test(`${program.name}: a delivery costs no more if ${crowd} jobs wait ${each.name} than if 100 do [16.3]`, async (t) => {
      const house = await startHouse(t, ownNode);
      const few = await costOfDelivery(t, house, program, each, 100);
      const many = await costOfDelivery(t, house, program, each, crowd);
      t.true(many.entries <= 1.2 * few.entries, 'log entries have grown');
      t.true(many.comparedBytes <= 1.2 * few.comparedBytes, 'comparisons have grown');
    });

  for (const isSoldOut of [false, true])
    test(`${program.name}: with 16 handlers on one item that is ${isSoldOut ? 'restocked' : 'in stock'}, an order runs at most 2.2 times [16.3]`, async (t) => {
      const house = await startHouse(t, ownNode);
      const space = await openShop(house, program, 'shop');
      const count = crowd / 2;
      const restock = async (amount: number): Promise<unknown> =>
        program.isCounted
          ? space.increment(['stock', 0, m.int], 2, amount)
          : writeAll(
              space,
              numbers(amount).map(() => ['stock', 0, 1]),
            );
      if (program.isCounted) await space.put(['stock', 0, 0]);
      if (!isSoldOut) await restock(count);
      await writeAll(
        space,
        numbers(count).map((id) => ['order', id, 0, 1]),
      );
      const sale = new Sale(space, program, 16);
      if (isSoldOut) {
        await until(house, () => sale.runs.size === count);
        for (let sold = 100; sold <= count; sold += 100) {
          await restock(100);
          await until(house, () => sale.served.length === sold);
        }
      }
      await until(house, () => sale.served.length === count);
      t.log(`${sale.totalRuns / count} runs for each order`);
      t.true(sale.totalRuns <= 2.2 * count);
    });
}
