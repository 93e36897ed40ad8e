/**
 * A sale of one item and of 1,000, on one node and on three, compared with PostgreSQL. A handler takes an order, lowers
 * a stock and writes a shipment, all in one commit.
 */
import { median } from '../latency.ts';
import { say } from '../report.ts';
import { startPostgresShop } from './postgres.ts';
import { faultIn, type Shop } from './shop.ts';
import { startTupletShop } from './tuplet.ts';

/** One sale of one system in one round. */
export interface SaleRow {
  readonly round: number;
  readonly nodes: number;
  readonly items: number;
  readonly target: string;
  readonly way: string;
  readonly durable: string;
  readonly perSecond: number;
}

interface SaleOptions {
  readonly rounds: number;
  readonly withPostgres: boolean;
  /** Number of orders in each sale. */
  readonly orders: number | undefined;
}

/** The number of different items in a sale. With one, all orders change the same record. */
const itemCounts = [1, 1_000];

/** Measures all systems in turn, and prints the medians. The first round does not count. Throws if books are wrong. */
export async function sale(
  folder: string,
  { rounds, withPostgres, orders = 5_000 }: SaleOptions,
): Promise<readonly SaleRow[]> {
  const rows: SaleRow[] = [];
  for (const nodes of [1, 3]) {
    const shops: Shop[] = [await startTupletShop(folder, nodes)];
    try {
      const postgres = withPostgres ? await startPostgresShop(folder, nodes) : undefined;
      if (postgres !== undefined) shops.push(postgres);
      else if (withPostgres) say('postgresql is not installed: skipped');
      for (let round = 0; round <= rounds; round += 1) {
        for (const shop of shops) rows.push(...(await measure(shop, orders, { round, nodes })));
        shops.reverse();
      }
    } finally {
      for (const shop of shops) await shop.close();
    }
  }
  const counted = rows.filter(({ round }) => round > 0);
  summary(counted);
  return counted;
}

async function measure(
  shop: Shop,
  orders: number,
  of: Pick<SaleRow, 'round' | 'nodes'>,
): Promise<SaleRow[]> {
  const rows: SaleRow[] = [];
  const { name: target, durable } = shop;
  for (const items of itemCounts)
    for (const way of shop.ways) {
      const { seconds, books } = await shop.sell(way, { orders, items });
      const row = { ...of, items, target, way, durable, perSecond: orders / seconds };
      say(`round ${of.round}  ${lineOf(row)}`);
      const fault = faultIn(books, { orders, items });
      if (fault !== undefined) throw new Error(`the books of ${target} are wrong: ${fault}`);
      rows.push(row);
    }
  return rows;
}

/** Prints the medians of all rounds. */
function summary(rows: readonly SaleRow[]): void {
  const caseOf = ({ nodes, items, target, way }: SaleRow): string =>
    `${nodes} ${items} ${target} ${way}`;
  const medianOf = (wanted: string): number =>
    median(rows.filter((row) => caseOf(row) === wanted).map((row) => row.perSecond));
  say('\nmedians');
  const firsts = rows.filter(({ round }) => round === 1);
  for (const row of firsts.sort((a, b) => a.nodes - b.nodes || a.items - b.items))
    say(lineOf({ ...row, perSecond: medianOf(caseOf(row)) }));
  if (!rows.some(({ target }) => target === 'postgresql')) return;
  for (const items of itemCounts) {
    const ratio =
      medianOf(`1 ${items} tuplet default`) / medianOf(`1 ${items} postgresql transaction`);
    say(`one node, ${items} item(s): ${ratio.toFixed(1)} times PostgreSQL's transaction`);
  }
}

function lineOf({ nodes, items, target, way, perSecond, durable }: SaleRow): string {
  const what = `${`${items}`.padStart(4)} item(s)  ${`${target}, ${way}`.padEnd(23)}`;
  return `${nodes} node(s)  ${what} ${perSecond.toFixed(0).padStart(6)} orders/s  ${durable}`;
}
