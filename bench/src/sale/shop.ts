/** The sale that is compared. Each order needs one piece of an item, and the stock is just enough for all orders. */

/** Number of handlers. Each works on one order at a time. */
export const handlers = 32;

/** Order `n` is for item `n % items`. Orders and items are numbered from 0. */
export interface Sale {
  readonly orders: number;
  readonly items: number;
}

/** What a system contains after a sale. */
export interface Books {
  readonly openOrders: number;
  /** The pieces that are left, for each item. */
  readonly stocks: readonly number[];
  /** The order of each shipment. */
  readonly shipped: readonly number[];
}

/** A system to measure. */
export interface Shop<Way extends string = string> {
  readonly name: string;
  /** Where a shipment is when its handler gets the answer. */
  readonly durable: string;
  /** The ways to write the sale in this system. */
  readonly ways: readonly Way[];
  /** Stores new orders and stocks, and ships all orders. `seconds` covers only the shipping. */
  sell(way: Way, sale: Sale): Promise<{ readonly seconds: number; readonly books: Books }>;
  close(): Promise<void>;
}

/** The pieces of each item before the sale. */
export function firstStocks({ orders, items }: Sale): number[] {
  return Array.from({ length: items }, (_, item) =>
    Math.max(0, Math.ceil((orders - item) / items)),
  );
}

/** Returns what is wrong with the books. Undefined if each order was shipped once, and has used one piece. */
export function faultIn({ openOrders, stocks, shipped }: Books, sale: Sale): string | undefined {
  if (openOrders > 0) return `${openOrders} orders are still open`;
  if (stocks.length !== sale.items) return `${stocks.length} of ${sale.items} items have a stock`;
  const wrong = stocks.find((pieces) => pieces !== 0);
  if (wrong !== undefined) return `an item has ${wrong} pieces instead of 0`;
  const orders = new Set(shipped).size;
  if (shipped.length === sale.orders && orders === sale.orders) return undefined;
  return `there are ${shipped.length} shipments for ${orders} of ${sale.orders} orders`;
}
