/**
 * A shop in space-based architecture. Without arguments, it is the manager, which starts the other parts:
 *
 *     node client/dist/examples/shop.js
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, connect, t } from '@tuplet/client';

type Order = ['order', id: string, customer: string, item: string, cents: number, state: string];
type Tuples =
  | Order // the state names the next unit
  | ['stock', item: string, cents: number, left: number]
  | ['bill', customer: string, cents: number]
  | ['alive', part: string, number: number, token: string];

const { TUPLET_SERVER = 'tuplet://localhost:7447', PORT = '8080' } = process.env;

await using client = await connect(TUPLET_SERVER, { sessionLeaseMs: 3_000 });
const space = client.space<Tuples>('default');
for (const tag of ['order', 'stock', 'bill'] as const)
  await space.define(tag, { key: 1, unique: true });
await space.define('alive', { key: [1, 2], unique: true });

const log = (text: string) => console.log(`${process.pid} ${text}`);
const inbox = (state: string) => ['order', t.string, t.string, t.string, t.int, state] as const;
const backlog = (part: string) => space.count(inbox(part), { states: ['ready', 'claimed'] });

/** Load balancer: turns PUT /ID/CUSTOMER/ITEM into an order, which the next free unit claims. */
function balancer() {
  return createServer(async ({ method, url = '' }, response) => {
    const [, id = '', customer = '', item = ''] = url.split('/');
    const stock = method === 'PUT' ? await space.get('stock', item) : undefined;
    if (stock === undefined) return response.writeHead(404).end('not found\n');
    // A repeated request finds the first order.
    await space.writeIfAbsent(
      ['order', id, customer, item, stock[2], 'stock'],
      ['order', id, t.rest],
    );
    log(`received ${id}`);
    const ended = ['order', id, t.any, t.any, t.any, t.oneOf('billed', 'sold out')] as const;
    const order = await space.read(ended, { waitMs: 10_000 });
    return response.writeHead(order ? 200 : 202).end(`${order?.[5] ?? 'pending'}\n`);
  }).listen(Number(PORT), '127.0.0.1');
}

/** Processing unit: lowers the stock, and passes the order on to billing, in one step. */
async function reserve(
  [, id, customer, item, cents]: Order,
  claim: Claim<Order, Tuples>,
): Promise<Order[]> {
  const stock = ['stock', item, t.int, t.int] as const;
  const [, , , left] = await claim.update(stock, ([, , price, left]) => {
    return ['stock', item, price, Math.max(0, left - 1)];
  });
  log(`reserving ${id}`);
  return [['order', id, customer, item, cents, left > 0 ? 'billing' : 'sold out']];
}

/** Processing unit: adds the price to the customer's bill, and ends the order, in one step. */
async function bill(
  [, id, customer, item, cents]: Order,
  claim: Claim<Order, Tuples>,
): Promise<Order[]> {
  await space.writeIfAbsent(['bill', customer, 0], ['bill', customer, t.int]);
  await claim.update(['bill', customer, t.int], ([, , sum]) => ['bill', customer, sum + cents]);
  log(`billing ${id}`);
  await pause(100); // slow work
  return [['order', id, customer, item, cents, 'billed']];
}

/** Runs a part, and renews its heartbeat, until it is replaced. Extra processes stop when no order waits. */
async function run(part: string, number: number, token: string): Promise<void> {
  log(`started ${part} ${number}`);
  const unit = part === 'stock' ? reserve : bill;
  const running =
    part === 'balancer' ? balancer() : space.worker(inbox(part), unit, { maxErrors: 0 });
  do {
    await space.put(['alive', part, number, token], { leaseMs: 5_000 });
    await pause(1_000);
    const alive = await space.get('alive', [part, number]);
    if (alive !== undefined && alive[3] !== token) break;
  } while (number === 1 || (await backlog(part)) > 0);
  await running.close();
  log(`stopped ${part} ${number}`);
}

/** Deployment manager: keeps one process for each part, and adds one for each 20 waiting orders. */
async function manage(): Promise<void> {
  await space.writeIfAbsent(['stock', 'book', 1_200, 1_000], ['stock', 'book', t.rest]);
  await space.writeIfAbsent(['stock', 'lamp', 4_500, 5], ['stock', 'lamp', t.rest]);
  for (; ; await pause(1_000))
    for (const part of ['balancer', 'stock', 'billing']) {
      const wanted = Math.min(4, 1 + (await backlog(part)) / 20);
      for (let number = 1; number <= wanted; number += 1) await startIfMissing(part, number);
    }
}

async function startIfMissing(part: string, number: number): Promise<void> {
  const token = randomUUID();
  const alive = ['alive', part, number, t.any] as const;
  const leaseMs = 60_000; // time to start
  if (!(await space.writeIfAbsent(['alive', part, number, token], alive, { leaseMs }))) return;
  const args = [...process.execArgv, ...process.argv.slice(1), part, `${number}`, token];
  spawn(process.execPath, args, { stdio: 'inherit' });
}

const [part, number, token = ''] = process.argv.slice(2);
await (part === undefined ? manage() : run(part, Number(number), token));
