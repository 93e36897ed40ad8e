/** Keeps TPC-C working when the SDK changes, and shows that each consistency condition can fail. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { type Books, checkBooks, readBooks, violations } from './consistency.ts';
import { found } from './database.ts';
import { scaledSize } from './inputs.ts';
import { populate } from './tables.ts';
import { startTupletDatabase } from './tuplet.ts';
import { measureTurn } from './turn.ts';

const size = scaledSize(2, 0.004);
const acknowledged = { orders: 0, pieces: 0, paid: 0 };
const folder = mkdtempSync(join(tmpdir(), 'tuplet-tpcc-'));
const database = await startTupletDatabase(folder, { nodes: 1, warehouses: 2, terminals: 4 });

test.before(() => populate(size, database.insert));

test.after.always(async () => {
  await database.close();
  rmSync(folder, { recursive: true });
});

test.serial('each condition finds a wrong row', async (t) => {
  const right = await readBooks(database);
  t.deepEqual(violations(right, size, acknowledged), []);

  const changed = <Row>(rows: readonly Row[], change: Partial<Row>): Row[] =>
    rows.map((row) => ({ ...row, ...change }));
  const withoutNewOrder = (id: number) => right.newOrder.filter(({ orderId }) => orderId !== id);
  const faults: readonly (readonly [string, Partial<Books>])[] = [
    ['condition 1:', { districtTotal: right.districtTotal.slice(1) }],
    ['condition 2: D_NEXT_O_ID - 1 = max(O_ID)', { order: changed(right.order, { orderId: 1 }) }],
    ['condition 2: D_NEXT_O_ID - 1 = max(NO_O_ID)', { newOrder: withoutNewOrder(size.customers) }],
    ['condition 3:', { newOrder: withoutNewOrder(size.customers - 1) }],
    ['condition 4:', { orderLine: right.orderLine.slice(1) }],
    ['condition 5:', { order: changed(right.order, { carrierId: 1 }) }],
    ['condition 6:', { orderLine: changed(right.orderLine, { orderId: 1 }) }],
    ['condition 7:', { orderLine: changed(right.orderLine, { deliveredAt: null }) }],
    ['condition 8:', { history: changed(right.history, { warehouseId: 1 }) }],
    ['condition 9:', { history: changed(right.history, { districtId: 1 }) }],
    ['condition 10:', { history: changed(right.history, { customerId: 1 }) }],
    ['condition 11:', { customer: changed(right.customer, { deliveries: 1 }) }],
    ['condition 12:', { customer: changed(right.customer, { paid: 0 }) }],
    ['orders:', { order: right.order.slice(1) }],
    ['payments:', { warehouseTotal: changed(right.warehouseTotal, { yearToDate: 0 }) }],
    ['sold pieces:', { stock: changed(right.stock, { sold: 1 }) }],
  ];
  for (const [condition, fault] of faults) {
    const reported = violations({ ...right, ...fault }, size, acknowledged);
    const isReported = reported.some((line) => line.startsWith(condition));
    t.true(isReported, `${condition} is not among ${JSON.stringify(reported)}`);
  }
});

test.serial('Tuplet keeps right books in the mix of all transactions', async (t) => {
  // The mix is random, and a short turn can miss its rare transactions.
  const terminal = found(database.terminals[0]);
  const place = { warehouseId: 1, districtId: 1 };
  const lines = await terminal.orderStatus({ ...place, lastName: 'BARBARBAR' });
  t.true(lines.length >= 5);
  t.true((await terminal.stockLevel({ place, threshold: 101 })) >= 5);
  await terminal.queueDelivery({ warehouseId: 1, carrierId: 1 });

  const { perSecond, runs } = await measureTurn({ database, size, acknowledged }, 1);
  t.true(perSecond > 0 && runs >= 1, `${perSecond} transactions/s, ${runs} runs`);
  t.true((await database.read('customer')).some(({ deliveries }) => deliveries > 0));
  await t.notThrowsAsync(checkBooks(database, size, acknowledged));
});

test.serial('the check fails if a payment is booked twice', async (t) => {
  await database.insert('history', (await database.read('history')).slice(0, 1));
  await t.throwsAsync(checkBooks(database, size, acknowledged), {
    message:
      /books of Tuplet are wrong:\n.*W_YTD = sum\(H_AMOUNT\), but warehouse \d has \d+ and \d+/,
  });
});
