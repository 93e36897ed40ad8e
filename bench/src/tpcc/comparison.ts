/**
 * TPC-C on one node and on three, compared with PostgreSQL. Terminals have no keying and think times, so the figures
 * are not tpmC, and cannot be compared with published results.
 */
import { type Figure, tableOf } from '../overview-report.ts';
import { say } from '../report.ts';
import { checkBooks } from './consistency.ts';
import type { Database } from './database.ts';
import { scaledSize } from './inputs.ts';
import { startPostgresDatabase } from './postgres.ts';
import { populate } from './tables.ts';
import { startTupletDatabase } from './tuplet.ts';
import { measureTurn, type TurnFigures } from './turn.ts';

interface TpccOptions {
  readonly nodeCounts: readonly number[];
  readonly withPostgres: boolean;
  readonly warehouses: number;
  /** See `scaledSize`. */
  readonly scale: number;
  readonly terminals: number;
  readonly rounds: number;
  /** The length of a turn. */
  readonly seconds: number;
  /** The length of a turn in round 0, which does not count. */
  readonly warmUpSeconds: number;
}

/** One turn of one system. */
export interface TpccRow extends TurnFigures {
  readonly round: number;
  readonly nodes: number;
  readonly system: string;
}

/** The rows of the printed table. */
const measures = [
  { key: 'perSecond', workload: 'transactions', unit: '/s' },
  { key: 'cpuMs', workload: 'server CPU per transaction', unit: 'ms' },
  { key: 'newOrderMedianMs', workload: 'New-Order, median', unit: 'ms' },
  { key: 'newOrderP99Ms', workload: 'New-Order, p99', unit: 'ms' },
  { key: 'runs', workload: 'runs per transaction', unit: '' },
] as const;

/** Measures all systems in turn, and prints the medians and ranges. Throws if books are wrong. */
export async function tpcc(folder: string, options: TpccOptions): Promise<readonly TpccRow[]> {
  const rows: TpccRow[] = [];
  for (const nodes of options.nodeCounts) rows.push(...(await compare(folder, nodes, options)));
  say(`\n${tableOf(toFigures(rows))}`);
  return rows;
}

async function compare(folder: string, nodes: number, options: TpccOptions): Promise<TpccRow[]> {
  const { warehouses, terminals, withPostgres } = options;
  const size = scaledSize(warehouses, options.scale);
  const setup = { nodes, warehouses, terminals };
  const rows: TpccRow[] = [];
  const databases: Database[] = [];
  try {
    databases.push(await startTupletDatabase(folder, setup));
    const postgres = withPostgres ? await startPostgresDatabase(folder, setup) : undefined;
    if (postgres !== undefined) databases.push(postgres);
    else if (withPostgres) say('postgresql is not installed: skipped');

    await populate(size, async (table, batch) => {
      await Promise.all(databases.map((database) => database.insert(table, batch)));
    });
    for (const database of databases) await database.analyze?.();

    const contestants = databases.map((database) => ({
      database,
      size,
      acknowledged: { orders: 0, pieces: 0, paid: 0 },
    }));
    for (let round = 0; round <= options.rounds; round += 1) {
      const seconds = round === 0 ? options.warmUpSeconds : options.seconds;
      // The last system of a round is the first of the next, and Tuplet is the first in round 1.
      contestants.reverse();
      for (const contestant of contestants) {
        const figures = await measureTurn(contestant, seconds);
        const row = { round, nodes, system: contestant.database.name, ...figures };
        say(toLine(row));
        if (round > 0) rows.push(row);
      }
    }

    for (const { database, acknowledged } of contestants) {
      await checkBooks(database, size, acknowledged);
      say(`${nodes} node(s)  the books of ${database.name} meet all consistency conditions`);
    }
  } finally {
    for (const database of databases) await database.close();
  }
  return rows;
}

function toLine(row: TpccRow): string {
  return [
    `round ${row.round}`,
    `${row.nodes} node(s)`,
    row.system.padEnd(10),
    `${row.perSecond.toFixed(0).padStart(5)} transactions/s`,
    `${row.cpuMs.toFixed(2)} ms CPU`,
    `${row.runs.toFixed(2)} runs`,
    `New-Order: median ${row.newOrderMedianMs.toFixed(1)} ms, p99 ${row.newOrderP99Ms.toFixed(1)} ms`,
  ].join('  ');
}

function toFigures(rows: readonly TpccRow[]): Figure[] {
  return rows
    .filter(({ round }) => round === 1)
    .flatMap(({ nodes, system }) => {
      const turns = rows.filter((row) => row.nodes === nodes && row.system === system);
      return measures.map(({ key, workload, unit }) => {
        return { nodes, system, workload, unit, values: turns.map((turn) => turn[key]) };
      });
    });
}
