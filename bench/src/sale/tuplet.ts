import {
  type Claim,
  connect,
  type Handler,
  type Space,
  type Subscription,
  t,
} from '@tuplet/client';
import type { Network } from '../cluster/network.ts';
import { startTupletNodes } from '../cluster/tuplet.ts';
import { loadProgram, type Order, type Program } from './readme.ts';
import { type Books, handlers, type OpenSale, type Sale, type Shop, until } from './shop.ts';

/** Number of tuples in one `writeMany`. */
const tuplesPerWrite = 1_000;

const orders = ['order', t.int, t.string] as const;
const shipments = ['ship', t.int] as const;

const ways = {
  README: ({ handler }: Program): Handler<Order> => handler,
  'read and put':
    ({ Stock }: Program): Handler<Order> =>
    async ([, id, item], claim) => {
      await claim.complete(async (tx) => {
        const stock = await tx.read(Stock.where({ item, left: t.atLeast(1) }));
        tx.put(Stock({ item, left: stock.left - 1 }));
        tx.write(['ship', id]);
      });
    },
};

/** Tuplet with its default options. All handlers share a client. */
export async function startTupletShop(
  folder: string,
  { nodes, network }: { nodes: number; network: Network },
): Promise<Shop<keyof typeof ways>> {
  const servers = await startTupletNodes(folder, { nodes, network });
  const client = await connect(`tuplet://${servers.map(({ address }) => address).join(',')}`);
  let sales = 0;
  return {
    name: 'tuplet',
    durable: nodes === 1 ? 'on disk' : 'on the disks of a majority',
    ways: ['README', 'read and put'],
    open: async (way, sale) => {
      sales += 1;
      const name = `sale-${sales}`;
      await client.admin.createSpace(name);
      const space = client.space(name);
      const program = await loadProgram(space);
      await fill(space, program, sale);
      const drop = () => client.admin.dropSpace(name);
      return start(space, { ...program, handler: ways[way](program) }, drop);
    },
    close: async () => {
      await client.close();
      await Promise.all(servers.map((server) => server.close()));
    },
  };
}

async function fill(space: Space, { Stock }: Program, sale: Sale): Promise<void> {
  const tuples = [
    ...Array.from({ length: sale.items }, (_, at) => Stock({ item: `${at}`, left: sale.pieces })),
    ...Array.from({ length: sale.orders }, (_, id) => ['order', id, `${id % sale.items}`]),
  ];
  while (tuples.length > 0) await space.writeMany(tuples.splice(0, tuplesPerWrite));
}

function start(space: Space, program: Program, drop: () => Promise<unknown>): OpenSale {
  const { Stock, template, handler, options } = program;
  let runs = 0;
  const failed = new AbortController();
  const { signal } = failed;
  const count = (): void => {
    runs += 1;
  };
  const worker = space.worker(
    template as typeof orders,
    (order, claim) => handler(order, counting(claim, count)),
    { ...options, concurrency: handlers, onFailure: (error) => failed.abort(error) },
  );
  worker.done.catch((error) => failed.abort(error));
  let events: Subscription<unknown> | undefined;
  return {
    get runs() {
      return runs;
    },
    shipped: () => space.count(shipments, { signal }),
    idle: async () => {
      // Only now, because the events of a busy sale would cost time.
      events ??= space.notify(shipments, { signal });
      await events.ready;
      let runsBefore = -1;
      await until(async () => {
        const active = await space.count(orders, { states: ['ready', 'claimed'], signal });
        const isIdle = active === 0 && runs === runsBefore;
        runsBefore = runs;
        return isIdle;
      });
    },
    deliver: async () => {
      await Promise.all([space.increment(Stock.where({ item: '0' }), 'left', 1), events?.next()]);
    },
    close: async () => {
      await events?.return();
      await worker.close();
      signal.throwIfAborted();
      const books = await readBooks(space, program);
      await drop();
      return books;
    },
  };
}

/** Makes a claim report each run of the function that its handler gives to `complete`. */
function counting(claim: Claim<Order>, count: () => void): Claim<Order> {
  const complete = claim.complete.bind(claim) as (...all: unknown[]) => unknown;
  return Object.assign(claim, {
    complete: (run: (...all: unknown[]) => unknown, ...rest: unknown[]) => {
      const counted = (...all: unknown[]): unknown => {
        count();
        return run(...all);
      };
      return complete(counted, ...rest);
    },
  });
}

async function readBooks(space: Space, { Stock }: Program): Promise<Books> {
  const [open, stocks, shipped]: [number[], number[], number[]] = [[], [], []];
  for await (const [, id] of space.readEach(orders)) open.push(id);
  for await (const { item, left } of space.readEach(Stock.where({}))) stocks[Number(item)] = left;
  for await (const [, id] of space.readEach(shipments)) shipped.push(id);
  return { open, stocks: Array.from(stocks), shipped };
}
