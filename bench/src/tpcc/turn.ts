/** Measures one turn of a database: all terminals run the mix of TPC-C, without keying and think times. */
import { Latency } from '../latency.ts';
import type { Acknowledged } from './consistency.ts';
import { type Database, sum, type Terminal, UnknownItem } from './database.ts';
import {
  between,
  districtsPerWarehouse,
  type Place,
  randomCustomer,
  randomNewOrder,
  randomPayment,
  randomPlace,
  type Size,
} from './inputs.ts';

/** A database with rows. Each turn adds its work to `acknowledged`. */
export interface Contestant {
  readonly database: Database;
  readonly size: Size;
  readonly acknowledged: Acknowledged;
}

/** The result of a turn. A queued delivery and its job count as one transaction. */
export interface TurnFigures {
  readonly perSecond: number;
  /** The CPU time of all servers for each transaction. */
  readonly cpuMs: number;
  readonly newOrderMedianMs: number;
  readonly newOrderP99Ms: number;
  /** Runs for each transaction: 1 if none was repeated. */
  readonly runs: number;
}

/**
 * Runs the terminals for some time. The turn then lasts until the last queued delivery is done, so that a backlog
 * cannot make a system look faster. Rejects if a transaction fails.
 */
export async function measureTurn(contestant: Contestant, seconds: number): Promise<TurnFigures> {
  const { database, size } = contestant;
  const latency = new Latency();
  const closing = new AbortController();
  const [cpuUsBefore, repeatsBefore] = [await database.cpuUs(), database.repeats()];
  const beganMs = performance.now();
  let transactions = 0;
  const operate = async (terminal: Terminal, at: number): Promise<void> => {
    const home = {
      warehouseId: (at % size.warehouses) + 1,
      districtId: (Math.floor(at / size.warehouses) % districtsPerWarehouse) + 1,
    };
    while (performance.now() < beganMs + 1_000 * seconds) {
      await runTransaction(contestant, terminal, home, latency);
      transactions += 1;
    }
  };
  await Promise.all([
    Promise.all(database.terminals.map(operate)).finally(() => closing.abort()),
    database.runDeliveries(closing.signal),
  ]);
  const elapsedMs = performance.now() - beganMs;
  return {
    perSecond: (1_000 * transactions) / elapsedMs,
    cpuMs: ((await database.cpuUs()) - cpuUsBefore) / 1_000 / transactions,
    newOrderMedianMs: latency.percentile(50),
    newOrderP99Ms: latency.percentile(99),
    runs: 1 + (database.repeats() - repeatsBefore) / transactions,
  };
}

/** Runs a random transaction. The shares are those of clause 5.2.3: 45%, 43%, and 4% for each of the others. */
async function runTransaction(
  { size, acknowledged }: Contestant,
  terminal: Terminal,
  home: Place,
  newOrderLatency: Latency,
): Promise<void> {
  const { warehouseId } = home;
  const draw = between(1, 100);
  if (draw <= 45) {
    const order = randomNewOrder(size, warehouseId);
    const beganMs = performance.now();
    try {
      await terminal.newOrder(order);
      acknowledged.orders += 1;
      acknowledged.pieces += sum(order.lines.map(({ quantity }) => quantity));
    } catch (error) {
      if (!(error instanceof UnknownItem)) throw error;
    }
    newOrderLatency.record(performance.now() - beganMs);
  } else if (draw <= 88) {
    const payment = randomPayment(size, warehouseId);
    await terminal.payment(payment);
    acknowledged.paid += payment.amount;
  } else if (draw <= 92) await terminal.orderStatus(randomCustomer(size, randomPlace(warehouseId)));
  else if (draw <= 96) await terminal.queueDelivery({ warehouseId, carrierId: between(1, 10) });
  else await terminal.stockLevel({ place: home, threshold: between(10, 20) });
}
