/** What is measured in a sale: an item that all handlers want at once, and one that is sold out. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Network } from '../cluster/network.ts';
import { median } from '../latency.ts';
import { faultIn, type OpenSale, type Sale, type Shop, until } from './shop.ts';

/** A busy sale has this many orders for each second. If a system ships them all, its measurement ends early. */
const ordersPerSecond = 10_000;
/** The time until a busy sale has reached its speed with the delay, in ms. */
const warmUpMs = 500;

export interface LoadOptions {
  /** The length of a busy sale, and its number of items. */
  readonly seconds: number;
  readonly items: number;
  /** The number of orders that wait for a sold-out item, and of its deliveries. */
  readonly waitingOrders: number;
  readonly deliveries: number;
}

/** The result of one sale. */
export interface Figures {
  /** In the unit of its load. */
  readonly value: number;
  /** Runs of a handler's transaction for each shipment. */
  readonly runs: number;
}

interface Load {
  readonly unit: string;
  sale(options: LoadOptions): Sale;
  measure(sale: OpenSale, options: LoadOptions, network: Network): Promise<Measured>;
}

interface Measured extends Figures {
  /** The pieces that were added to the stock. */
  readonly delivered: number;
}

export type SaleLoad = 'busy' | 'sold-out';

export const saleLoads: Readonly<Record<SaleLoad, Load>> = {
  busy: {
    unit: 'orders/s',
    sale: ({ seconds, items }) => {
      const orders = busyOrders(seconds);
      return { orders, items, pieces: orders };
    },
    measure: (sale, { seconds }, network) =>
      network.delayed(async () => {
        const progress = async () => ({
          shipped: await sale.shipped(),
          runs: sale.runs,
          atMs: performance.now(),
        });
        await delay(warmUpMs);
        const first = await progress();
        let last = first;
        await until(async () => {
          last = await progress();
          const isOver = last.atMs - first.atMs >= 1_000 * seconds && last.shipped > first.shipped;
          return isOver || last.shipped === busyOrders(seconds);
        });
        const shipped = last.shipped - first.shipped;
        const value = (1_000 * shipped) / (last.atMs - first.atMs);
        return { value, runs: (last.runs - first.runs) / shipped, delivered: 0 };
      }),
  },
  'sold-out': {
    unit: 'ms',
    sale: ({ waitingOrders }) => ({ orders: waitingOrders, items: 1, pieces: 0 }),
    measure: async (sale, { waitingOrders, deliveries }, network) => {
      await sale.idle();
      const runsBefore = sale.runs;
      const delivered = Math.min(Math.ceil(deliveries), waitingOrders);
      const times: number[] = [];
      while (times.length < delivered)
        await network.delayed(async () => {
          const beganMs = performance.now();
          await sale.deliver();
          times.push(performance.now() - beganMs);
          await sale.idle();
        });
      return { value: median(times), runs: (sale.runs - runsBefore) / delivered, delivered };
    },
  },
};

function busyOrders(seconds: number): number {
  return Math.ceil(ordersPerSecond * (seconds + warmUpMs / 1_000));
}

/** Runs one sale. Throws if its books are wrong. */
export async function measure(
  { shop, way, load }: { readonly shop: Shop; readonly way: string; readonly load: SaleLoad },
  options: LoadOptions,
  network: Network,
): Promise<Figures> {
  const sale = saleLoads[load].sale(options);
  const open = await shop.open(way, sale);
  const { delivered, ...figures } = await saleLoads[load]
    .measure(open, options, network)
    .catch(async (error) => {
      // A failed handler is the better explanation.
      await open.close();
      throw error;
    });
  const books = await open.close();
  const unsold = books.shipped.length < delivered ? 'a delivered piece was not shipped' : undefined;
  const fault = faultIn(books, sale, delivered) ?? unsold;
  if (fault !== undefined) throw new Error(`the books of ${shop.name} are wrong: ${fault}`);
  return figures;
}
