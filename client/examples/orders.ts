/**
 * Picks, packs and ships orders. The arguments are the orders to place:
 *
 *     node client/dist/examples/orders.js book lamp unicorn
 *
 * Start it several times, and kill one or two of the processes: each order is still shipped once,
 * and no money is lost. The shop has no unicorns, so that order is dead after three attempts.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;
const price = 50;
const stock = new Map([
  ['book', { shelf: 'A', postage: 3 }],
  ['lamp', { shelf: 'B', postage: 5 }],
  ['chair', { shelf: 'C', postage: 12 }],
]);

await using tuplet = await open(TUPLET_SERVER, { name: 'orders' });
const { client } = tuplet;
// An order is dead after three errors in the same stage. Crashes are no errors.
await client.admin.createSpace('shop', { maxErrors: 3, ifNotExists: true });
const shop = client.space('shop');
for (const item of process.argv.slice(2)) await shop.write(['order', item, price]);

const picker = shop.worker(
  ['order', t.string, t.int],
  ([, item, paid]) => {
    const found = stock.get(item);
    if (found === undefined) throw new Error(`not in stock: ${item}`);
    console.log(`picking: ${item} from shelf ${found.shelf}`);
    return [['picked', item, paid, found.postage]];
  },
  { onFailure: (error) => console.log(String(error)) },
);

const packer = shop.worker(['picked', t.string, t.int, t.int], async ([, ...order]) => {
  console.log(`packing: ${order[0]}`);
  await pause(500); // the work
  return [['parcel', ...order]];
});

const shipper = shop.worker(['parcel', t.string, t.int, t.int], ([, item, paid, postage]) => {
  console.log(`shipping: ${item}`);
  // The server removes the parcel and writes all of these in one step, so the money adds up.
  return [
    ['shipped', item],
    ['income', 'shop', paid - postage],
    ['income', 'post office', postage],
  ];
});

const workers = [picker, packer, shipper];
const stop = () => Promise.all(workers.map((worker) => worker.close()));
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, stop);
await Promise.all(workers.map((worker) => worker.done));
