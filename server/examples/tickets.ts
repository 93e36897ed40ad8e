/**
 * A ticket sale in space-based architecture. Without arguments, it is the manager, which starts the other parts.
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, open, TupletError, t } from 'tuplet';

const { TUPLET_SERVER = './tickets-data', PORT = '8080', HOLD_MS = '60000' } = process.env;
const [seatsInHall, seatsPerCustomer, price, firstCredit] = [100, 4, 30, 100];

await using space = await open(TUPLET_SERVER, { sessionLeaseMs: 3_000 });
const byId = { key: 'id', unique: true };
const Order = await space.define('order', {
  fields: {
    id: t.string,
    customer: t.string,
    count: t.int,
    seats: t.listOf(t.int),
    state: t.oneOf('new', 'held', 'paid', 'lapsed', 'no money', 'over the limit', 'sold out'),
  },
  ...byId,
});
type Order = ReturnType<typeof Order>;
const Confirmed = await space.define('confirmed', { fields: { id: t.string }, ...byId });
const FreeSeat = await space.define('free seat', { fields: { id: t.int }, ...byId });
const Wallet = await space.define('wallet', { fields: { id: t.string, euros: t.int }, ...byId });
const Hall = await space.define('hall', { fields: { seats: t.int } });
const Alive = await space.define('alive', {
  fields: { part: t.string, number: t.int, token: t.string },
  key: ['part', 'number'],
  unique: true,
});

const log = (text: string) => console.log(`${process.pid} ${text}`);
const inbox = (part: string) => Order.where({ state: part === 'seating' ? 'new' : 'held' });
const backlog = (part: string) => space.count(inbox(part), { states: ['ready', 'claimed'] });

/** Processing unit: holds all seats of an order, or none. */
async function seating(order: Order, claim: Claim<Order>) {
  const { id, customer, count } = order;
  log(`seating ${id}`);
  await pause(100); // slow work, such as a check for fraud. A conflict does not repeat it
  await claim.complete(async (tx) => {
    const had = await tx.sum(Order.where({ customer, state: t.oneOf('held', 'paid') }), 'count');
    if (Number(had) + count > seatsPerCustomer)
      return tx.put(Order({ ...order, state: 'over the limit' }));
    const free = await tx.takeMany(FreeSeat.where(), { limit: count });
    const seats = free.map((seat) => seat.id);
    if (seats.length === count) return tx.put(Order({ ...order, seats, state: 'held' }));
    tx.writeMany(free); // too few, so they stay free
    return tx.put(Order({ ...order, state: 'sold out' }));
  });
}

/** Processing unit: charges the wallet when the customer confirms. Otherwise frees the seats. */
async function checkout(order: Order, claim: Claim<Order>) {
  const { id, customer, count, seats } = order;
  const giveBack = (state: Order['state']) => [
    Order({ ...order, seats: [], state }),
    ...seats.map((seat) => FreeSeat({ id: seat })),
  ];
  const timeoutMs = Number(HOLD_MS);
  const confirmed = await claim.waitFor('hold', Confirmed.where({ id }), { waitMs: timeoutMs });
  if (!confirmed) return giveBack('lapsed');
  log(`charging ${id}`);
  const cost = count * price;
  try {
    return await claim.complete((tx) => {
      tx.increment(Wallet.where({ id: customer, euros: t.atLeast(cost) }), 'euros', -cost);
      tx.put(Order({ ...order, state: 'paid' }));
    });
  } catch (error) {
    if (!(error instanceof TupletError) || error.reason !== 'CONDITION_FAILED') throw error;
    return giveBack('no money');
  }
}

/** Load balancer: PUT /ID/CUSTOMER/COUNT orders seats, and POST /ID confirms the order. */
function balancer() {
  return createServer(async ({ method, url = '' }, response) => {
    const [id = '', customer = '', count = ''] = url.slice(1).split('/');
    if (method === 'POST') await space.put(Confirmed({ id }), { leaseMs: 3_600_000 });
    else if (method === 'PUT' && /^[1-9]$/.test(count))
      await space.transact(async (tx) => {
        if (await tx.get(Order, id)) return; // a repeated request
        if (!(await tx.get(Wallet, customer)))
          tx.write(Wallet({ id: customer, euros: firstCredit }));
        tx.write(Order({ id, customer, count: Number(count), seats: [], state: 'new' }));
      });
    else return response.writeHead(404).end('not found\n');
    log(`received ${id}`);
    const state = t.not(method === 'PUT' ? 'new' : t.oneOf('new', 'held'));
    const order = await space.read(Order.where({ id, state }), { waitMs: 10_000 });
    if (order === undefined) return response.writeHead(202).end('pending\n');
    return response.end(`${[order.state, ...order.seats].join(' ')}\n`);
  }).listen(Number(PORT), '127.0.0.1');
}

/** Runs a part, and renews its heartbeat, until it is replaced. Extra processes stop when no order waits. */
async function run(part: string, number: number, token: string): Promise<void> {
  log(`started ${part} ${number}`);
  const unit = part === 'seating' ? seating : checkout;
  const running =
    part === 'balancer' ? balancer() : space.worker(inbox(part), unit, { maxErrors: 0 });
  do {
    await space.put(Alive({ part, number, token }), { leaseMs: 5_000 });
    await pause(1_000);
    const alive = await space.get(Alive, [part, number]);
    if (alive !== undefined && alive.token !== token) break;
  } while (number === 1 || (await backlog(part)) > 0);
  await running.close();
  log(`stopped ${part} ${number}`);
}

/** Deployment manager: keeps one process for each part, and adds one for each 20 waiting orders. */
async function manage(): Promise<void> {
  await space.transact(async (tx) => {
    if (await tx.readIfExists(Hall.where())) return;
    tx.write(Hall({ seats: seatsInHall }));
    for (let id = 1; id <= seatsInHall; id += 1) tx.write(FreeSeat({ id }));
  });
  for (; ; await pause(1_000))
    for (const part of ['balancer', 'seating', 'checkout']) {
      const wanted = Math.min(4, 1 + (await backlog(part)) / 20);
      for (let number = 1; number <= wanted; number += 1) await startIfMissing(part, number);
    }
}

async function startIfMissing(part: string, number: number): Promise<void> {
  const token = randomUUID();
  const isMissing = await space.transact(async (tx) => {
    if (await tx.get(Alive, [part, number])) return false;
    tx.write(Alive({ part, number, token }), { leaseMs: 60_000 }); // time to start
    return true;
  });
  if (!isMissing) return;
  const args = [...process.execArgv, ...process.argv.slice(1), part, `${number}`, token];
  spawn(process.execPath, args, { stdio: 'inherit' });
}

const [part, number, token = ''] = process.argv.slice(2);
await (part === undefined ? manage() : run(part, Number(number), token));
