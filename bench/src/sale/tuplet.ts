import { connect, type Space, t } from '@tuplet/client';
import { startTupletNodes } from '../cluster/tuplet.ts';
import { MeasuredServer } from '../server-process.ts';
import { type Books, firstStocks, handlers, type Sale, type Shop } from './shop.ts';

/** Number of tuples in one `writeMany`. */
const tuplesPerWrite = 1_000;

/** Tuplet with its default options. With `together`, the three tags share a partition. All handlers share a client. */
export async function startTupletShop(
  folder: string,
  nodes: number,
): Promise<Shop<'default' | 'together'>> {
  const servers =
    nodes === 1 ? [await MeasuredServer.start(folder)] : await startTupletNodes(folder, { nodes });
  const client = await connect(`tuplet://${servers.map(({ address }) => address).join(',')}`);
  let sales = 0;
  return {
    name: 'tuplet',
    durable: nodes === 1 ? 'on disk' : 'on the disks of a majority',
    ways: ['default', 'together'],
    sell: async (way, sale) => {
      sales += 1;
      const name = `sale-${sales}`;
      // Always in the same partitions, so that all rounds measure the same commits.
      const settings =
        way === 'together' ? { together: [['order', 'stock', 'shipment']] } : { like: 'default' };
      await client.admin.createSpace(name, settings);
      const space = client.space(name);
      await fill(space, sale);
      const seconds = await ship(space, sale);
      const books = await readBooks(space);
      await client.admin.dropSpace(name);
      return { seconds, books };
    },
    close: async () => {
      await client.close();
      await Promise.all(servers.map((server) => server.close()));
    },
  };
}

async function fill(space: Space, sale: Sale): Promise<void> {
  await space.define('stock', { key: 1, unique: true });
  const tuples = [
    ...firstStocks(sale).map((pieces, item) => ['stock', item, pieces]),
    ...Array.from({ length: sale.orders }, (_, id) => ['order', id, id % sale.items]),
  ];
  while (tuples.length > 0) await space.writeMany(tuples.splice(0, tuplesPerWrite));
}

/** Resolves with the seconds until the last order has its shipment. */
async function ship(space: Space, { orders }: Sale): Promise<number> {
  const beganMs = performance.now();
  let [shipped, endedMs] = [0, beganMs];
  let failure: unknown;
  const worker = space.worker(
    ['order', t.int, t.int],
    async ([, id, item], claim) => {
      await claim.complete((tx) => {
        tx.increment(['stock', item, t.atLeast(1)], 2, -1);
        tx.write(['shipment', id, item]);
      });
      shipped += 1;
      endedMs = performance.now();
      if (shipped === orders) void worker.close();
    },
    {
      concurrency: handlers,
      onFailure: (error) => {
        failure ??= error;
        void worker.close();
      },
    },
  );
  await worker.done;
  if (failure !== undefined) throw failure;
  return (endedMs - beganMs) / 1_000;
}

async function readBooks(space: Space): Promise<Books> {
  const [stocks, shipped]: [number[], number[]] = [[], []];
  for await (const [, , pieces] of space.readEach(['stock', t.int, t.int])) stocks.push(pieces);
  for await (const [, order] of space.readEach(['shipment', t.int, t.int])) shipped.push(order);
  return { openOrders: await space.count(['order', t.rest]), stocks, shipped };
}
