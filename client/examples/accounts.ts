/**
 * Does the jobs of each customer in order, and works for several customers at the same time. The
 * arguments are new customers:
 *
 *     node client/dist/examples/accounts.js ann bob eve
 *
 * Start it several times, and kill some of the processes: the jobs still stay in order.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;
const jobs = ['open the account', 'pay in 100', 'pay out 70', 'close the account'];

await using tuplet = await open(TUPLET_SERVER, { name: 'accounts' });
const { client } = tuplet;
await client.admin.createSpace('accounts', { ifNotExists: true });
const accounts = client.space('accounts');
// Of the tuples ['job', customer, job], workers get the oldest one of each customer (field 1).
await accounts.define('job', { key: 1, ordered: true });
for (const customer of process.argv.slice(2))
  await accounts.writeMany(jobs.map((job) => ['job', customer, job]));

const worker = accounts.worker(
  ['job', t.string, t.string],
  async ([, customer, job]) => {
    console.log(`${customer}: ${job}`);
    await pause(500); // the work
  },
  { concurrency: 10 },
);
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => worker.close());
await worker.done;
