/**
 * A ticket sale in space-based architecture. Without arguments, it is the manager, which starts the other parts:
 *
 *     node client/dist/examples/tickets.js
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, connect, TupletError, t } from '@tuplet/client';

type Order = ['order', id: string, customer: string, count: number, seats: number[], state: string];
type Tuples =
  | Order
  | ['confirmed', id: string]
  | ['free seat', seat: number]
  | ['wallet', customer: string, euros: number]
  | ['opened']
  | ['alive', part: string, number: number, token: string];

const { TUPLET_SERVER = 'tuplet://localhost:7447', PORT = '8080', HOLD_MS = '60000' } = process.env;
const [seatsInHall, seatsPerCustomer, price, firstCredit] = [100, 4, 30, 100];

await using client = await connect(TUPLET_SERVER, { sessionLeaseMs: 3_000 });
const space = client.space<Tuples>('default');
for (const tag of ['order', 'confirmed', 'free seat', 'wallet'] as const)
  await space.define(tag, { key: 1, unique: true });
await space.define('alive', { key: [1, 2], unique: true });

const log = (text: string) => console.log(`${process.pid} ${text}`);
const inbox = (part: string) =>
  ['order', t.string, t.string, t.int, t.any, part === 'seating' ? 'new' : 'held'] as const;
const backlog = (part: string) => space.count(inbox(part), { states: ['ready', 'claimed'] });

/** Processing unit: holds all seats of an order, or none. */
async function seating([, id, customer, count]: Order, claim: Claim<Order, Tuples>) {
  log(`seating ${id}`);
  await pause(100); // slow work, such as a check for fraud. A conflict does not repeat it
  await claim.complete(async (tx) => {
    const becomes = (state: string, seats: number[] = []) =>
      tx.put(['order', id, customer, count, seats, state]);
    const had = await tx.sum(['order', t.any, customer, t.int, t.any, t.oneOf('held', 'paid')], 3);
    if (Number(had) + count > seatsPerCustomer) return becomes('over the limit');
    const free = await tx.takeMany(['free seat', t.int], { limit: count });
    const seats = free.map(([, seat]) => seat);
    if (seats.length === count) return becomes('held', seats);
    tx.writeMany(free); // too few, so they stay free
    return becomes('sold out');
  });
}

/** Processing unit: charges the wallet when the customer confirms. Otherwise frees the seats. */
async function checkout([, id, customer, count, seats]: Order, claim: Claim<Order, Tuples>) {
  const giveBack = (state: string): Tuples[] => [
    ['order', id, customer, count, [], state],
    ...seats.map((seat): Tuples => ['free seat', seat]),
  ];
  const confirmed = await claim.waitFor('hold', ['confirmed', id], { timeoutMs: Number(HOLD_MS) });
  if (!confirmed) return giveBack('lapsed');
  log(`charging ${id}`);
  try {
    return await claim.complete((tx) => {
      tx.increment(['wallet', customer, t.atLeast(count * price)], 2, -count * price);
      tx.put(['order', id, customer, count, seats, 'paid']);
    });
  } catch (error) {
    if (!(error instanceof TupletError) || error.reason !== 'CONDITION_FAILED') throw error;
    return giveBack('no money');
  }
}

/** Load balancer: PUT /ID/CUSTOMER/COUNT orders seats, and POST /ID confirms the order. */
function balancer() {
  return createServer(async ({ method, url = '' }, response) => {
    const [, id = '', customer = '', count = ''] = url.split('/');
    if (method === 'POST') await space.put(['confirmed', id], { leaseMs: 3_600_000 });
    else if (method === 'PUT' && /^[1-9]$/.test(count))
      await space.transact(async (tx) => {
        if (await tx.get('order', id)) return; // a repeated request
        if (!(await tx.get('wallet', customer))) tx.write(['wallet', customer, firstCredit]);
        tx.write(['order', id, customer, Number(count), [], 'new']);
      });
    else return response.writeHead(404).end('not found\n');
    log(`received ${id}`);
    const state = t.not(method === 'PUT' ? 'new' : t.oneOf('new', 'held'));
    const order = await space.read(['order', id, t.any, t.any, t.any, state], { waitMs: 10_000 });
    if (order === undefined) return response.writeHead(202).end('pending\n');
    return response.end(`${[order[5], ...order[4]].join(' ')}\n`);
  }).listen(Number(PORT), '127.0.0.1');
}

/** Runs a part, and renews its heartbeat, until it is replaced. Extra processes stop when no order waits. */
async function run(part: string, number: number, token: string): Promise<void> {
  log(`started ${part} ${number}`);
  const unit = part === 'seating' ? seating : checkout;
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
  await space.transact(async (tx) => {
    if (await tx.read(['opened'])) return;
    tx.write(['opened']);
    for (let seat = 1; seat <= seatsInHall; seat += 1) tx.write(['free seat', seat]);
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
    if (await tx.get('alive', [part, number])) return false;
    tx.write(['alive', part, number, token], { leaseMs: 60_000 }); // time to start
    return true;
  });
  if (!isMissing) return;
  const args = [...process.execArgv, ...process.argv.slice(1), part, `${number}`, token];
  spawn(process.execPath, args, { stdio: 'inherit' });
}

const [part, number, token = ''] = process.argv.slice(2);
await (part === undefined ? manage() : run(part, Number(number), token));
