/** What a system must offer to run TPC-C, and the rules of the business that all systems share. */
import type {
  CustomerSearch,
  DeliveryInput,
  NewOrderInput,
  PaymentInput,
  StockLevelInput,
} from './inputs.ts';
import type { Insert, Rows, Table } from './tables.ts';

/** Runs one transaction at a time. */
export interface Terminal {
  /** Clause 2.4.2. Resolves with the price of the order. Rejects with UnknownItem after a rollback. */
  newOrder(input: NewOrderInput): Promise<number>;
  /** Clause 2.5.2. */
  payment(input: PaymentInput): Promise<void>;
  /** Clause 2.6.2. Resolves with the lines of the customer's last order. */
  orderStatus(customer: CustomerSearch): Promise<readonly unknown[]>;
  /** Clause 2.7.2. Resolves when the job is durable. `Database.runDeliveries` runs it. */
  queueDelivery(input: DeliveryInput): Promise<void>;
  /** Clause 2.8.2. Counts the recently sold items that are low in stock. It need not be serializable. */
  stockLevel(input: StockLevelInput): Promise<number>;
}

/** A system with the tables of TPC-C. */
export interface Database {
  readonly name: string;
  readonly terminals: readonly Terminal[];
  readonly insert: Insert;
  /** Call it once, after the last `insert`. */
  analyze?(): Promise<void>;
  /** Returns all rows of a table. */
  read<Name extends Table>(table: Name): Promise<readonly Rows[Name][]>;
  /**
   * Runs the queued deliveries, one at a time for each warehouse. Resolves when `closing` has aborted and the queue
   * is empty. Rejects if a delivery fails.
   */
  runDeliveries(closing: AbortSignal): Promise<void>;
  /** How often a transaction has had to start again so far. */
  repeats(): number;
  /** The CPU time of all servers so far. */
  cpuUs(): Promise<number>;
  close(): Promise<void>;
}

export interface DatabaseOptions {
  readonly nodes: number;
  readonly warehouses: number;
  readonly terminals: number;
}

/** The time between two checks of the queue of deliveries, in ms. It can lengthen a turn by as much. */
export const pollMs = 10;

/** Rolls back a New-Order (clause 2.4.2.3). */
export class UnknownItem extends Error {}

/** Returns a row that must exist. */
export function found<Row>(row: Row | undefined): Row {
  if (row === undefined) throw new Error('a row that must exist is missing');
  return row;
}

/** Chooses among customers with the same last name, who are sorted by first name (clause 2.5.2.2). */
export function middle<Row>(namesakes: readonly Row[]): Row {
  return found(namesakes[Math.ceil(namesakes.length / 2) - 1]);
}

/** The price of an order with its discount and taxes (clause 2.4.2.2). */
export function orderPrice(amounts: readonly number[], discount: number, tax: number): number {
  return Math.round(sum(amounts) * (1 - discount / 10_000) * (1 + tax / 10_000));
}

/** The text that a payment puts before the data of a customer with bad credit (clause 2.5.2.2). */
export function paymentNote({ place, payer, amount }: PaymentInput, customerId: number): string {
  const customer = `${customerId} ${payer.districtId} ${payer.warehouseId}`;
  return `${customer} ${place.districtId} ${place.warehouseId} ${amount} `;
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
