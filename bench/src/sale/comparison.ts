/**
 * The README's worker on one node and on three, with and without a delay, compared with PostgreSQL. A handler takes an
 * order, lowers a stock and writes a shipment, all in one commit.
 */
import { DelayedNetwork, loopback } from '../cluster/network.ts';
import { median } from '../latency.ts';
import { say } from '../report.ts';
import { type Figures, type LoadOptions, measure, type SaleLoad, saleLoads } from './loads.ts';
import { startPostgresShop } from './postgres.ts';
import type { Shop } from './shop.ts';
import { startTupletShop } from './tuplet.ts';

/** Where the servers of a sale run. */
interface Setup {
  readonly nodes: number;
  /** The delay of each link in each direction. */
  readonly delayMs: number;
}

/** One sale of one system in one round. */
export interface SaleRow extends Setup, Figures {
  readonly round: number;
  readonly load: SaleLoad;
  readonly unit: string;
  readonly target: string;
  readonly way: string;
  readonly durable: string;
}

interface SaleOptions extends LoadOptions {
  readonly rounds: number;
  readonly withPostgres: boolean;
  readonly loads: readonly SaleLoad[];
  readonly nodeCounts: readonly number[];
  readonly delayMs: number;
}

/** The ways of Tuplet and PostgreSQL whose speeds are compared. */
const rivals = [
  ['README', 'guarded update'],
  ['README', 'one statement'],
  ['read and put', 'read and update'],
] as const;

/** Measures all systems in turn, and prints the medians. The first round does not count. Throws if books are wrong. */
export async function sale(folder: string, options: SaleOptions): Promise<readonly SaleRow[]> {
  const rows: SaleRow[] = [];
  for (const nodes of options.nodeCounts)
    for (const delayMs of [0, options.delayMs])
      rows.push(...(await measureSetup(folder, { nodes, delayMs }, options)));
  const counted = rows.filter(({ round }) => round > 0);
  summary(counted);
  return counted;
}

async function measureSetup(
  folder: string,
  setup: Setup,
  options: SaleOptions,
): Promise<SaleRow[]> {
  const { rounds, withPostgres, loads } = options;
  const { nodes, delayMs } = setup;
  const network = delayMs > 0 ? new DelayedNetwork(delayMs) : loopback;
  const rows: SaleRow[] = [];
  const shops: Shop[] = [];
  try {
    shops.push(await startTupletShop(folder, { nodes, network }));
    const postgres = withPostgres ? await startPostgresShop(folder, { nodes, network }) : undefined;
    if (postgres !== undefined) shops.push(postgres);
    else if (withPostgres) say('postgresql is not installed: skipped');
    for (let round = 0; round <= rounds; round += 1) {
      const sales = loads.flatMap((load) =>
        shops.flatMap((shop) => shop.ways.map((way) => ({ shop, way, load }))),
      );
      for (const { shop, way, load } of sales) {
        const figures = await measure({ shop, way, load }, options, network);
        const { name: target, durable } = shop;
        const { unit } = saleLoads[load];
        const row = { round, ...setup, load, target, way, durable, unit, ...figures };
        say(`round ${round}  ${lineOf(row)}`);
        rows.push(row);
      }
      shops.reverse();
    }
  } finally {
    for (const shop of shops) await shop.close();
    await network.close();
  }
  return rows;
}

/** Prints the medians of all rounds. */
function summary(rows: readonly SaleRow[]): void {
  const medianOf = (like: SaleRow, way: string, figure: keyof Figures): number =>
    median(
      rows
        .filter((row) => placeOf(row) === placeOf(like) && row.way === way)
        .map((row) => row[figure]),
    );
  say('\nmedians');
  const firsts = rows.filter(({ round }) => round === 1);
  for (const row of firsts) {
    const [value, runs] = [medianOf(row, row.way, 'value'), medianOf(row, row.way, 'runs')];
    say(lineOf({ ...row, value, runs }));
  }
  for (const row of firsts.filter(({ load }) => load === 'busy'))
    for (const [own] of rivals.filter(([, other]) => other === row.way)) {
      const ratio = medianOf(row, own, 'value') / medianOf(row, row.way, 'value');
      say(`${placeOf(row)}  ${own}: ${ratio.toFixed(2)} times PostgreSQL's ${row.way}`);
    }
}

function placeOf({ nodes, delayMs, load }: SaleRow): string {
  return `${nodes} node(s)  ${`${delayMs}`.padStart(3)} ms delay  ${load.padEnd(8)}`;
}

function lineOf(row: SaleRow): string {
  const { target, way, value, unit, runs, durable } = row;
  const figure = `${value.toFixed(value < 100 ? 1 : 0).padStart(6)} ${unit.padEnd(8)}`;
  const what = `${target}, ${way}`.padEnd(27);
  return `${placeOf(row)}  ${what} ${figure} ${runs.toFixed(1).padStart(7)} runs/order  ${durable}`;
}
