/** The sales that are compared, and their books. Each order needs one piece of an item. */
import { setTimeout as delay } from 'node:timers/promises';

/** Number of handlers. Each works on one order at a time. */
export const handlers = 16;

/** Order `n` is for item `n % items`. Orders and items are numbered from 0. */
export interface Sale {
  readonly orders: number;
  readonly items: number;
  /** The stock of each item at the start. */
  readonly pieces: number;
}

/** What a system contains after a sale. */
export interface Books {
  /** The orders that are left. */
  readonly open: readonly number[];
  /** The pieces that are left, for each item. */
  readonly stocks: readonly number[];
  /** The order of each shipment. */
  readonly shipped: readonly number[];
}

/** A sale whose handlers are running. */
export interface OpenSale {
  /** How often a handler has begun its transaction. */
  readonly runs: number;
  /** Counts the shipments. */
  shipped(): Promise<number>;
  /** Resolves when all orders wait for stock, and no handler runs. */
  idle(): Promise<void>;
  /** Adds one piece of item 0. Resolves when the client learns of its shipment. Call it only after `idle`. */
  deliver(): Promise<void>;
  /** Stops the handlers. Rejects if one has failed. */
  close(): Promise<Books>;
}

/** A system to measure. */
export interface Shop<Way extends string = string> {
  readonly name: string;
  /** Where a shipment is when its handler gets the answer. */
  readonly durable: string;
  /** The ways to write the handler in this system. */
  readonly ways: readonly Way[];
  /** Stores new orders and stocks, and starts the handlers. */
  open(way: Way, sale: Sale): Promise<OpenSale>;
  close(): Promise<void>;
}

/** The time between two checks of a sale's progress, in ms. */
const pollMs = 100;

/** Resolves when a condition holds. */
export async function until(holds: () => Promise<boolean>): Promise<void> {
  do await delay(pollMs);
  while (!(await holds()));
}

/**
 * Returns what is wrong with the books. Undefined if each order is either open or shipped once, and each shipment has
 * used one piece. `delivered` pieces were added to item 0.
 */
export function faultIn(
  { open, stocks, shipped }: Books,
  { orders, items, pieces }: Sale,
  delivered: number,
): string | undefined {
  const all = [...open, ...shipped].sort((a, b) => a - b);
  if (all.length !== orders || all.some((order, at) => order !== at))
    return `${open.length} open orders and ${shipped.length} shipments do not cover each of ${orders} orders once`;
  if (stocks.length !== items) return `${stocks.length} of ${items} items have a stock`;
  const expected = stocks.map((_, item) => pieces + (item === 0 ? delivered : 0));
  for (const order of shipped) expected[order % items] = (expected[order % items] ?? 0) - 1;
  const item = stocks.findIndex((left, at) => left !== expected[at] || left < 0);
  if (item < 0) return undefined;
  return `item ${item} has ${stocks[item]} pieces, and its shipments leave ${expected[item]}`;
}
