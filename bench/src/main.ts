/** `npm run bench`: comparisons with other systems. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Argument, Command, InvalidArgumentError, Option } from 'commander';
import { backlog } from './backlog.ts';
import { type ContentKind, contentKinds } from './backlog-contents.ts';
import { counts } from './counts.ts';
import { type FailoverKind, failover, failoverKinds } from './failover.ts';
import { footprint } from './footprint.ts';
import { overview } from './overview.ts';
import { calibrated, jsonRows, machine } from './report.ts';
import { sale } from './sale/comparison.ts';
import { type SaleLoad, saleLoads } from './sale/loads.ts';
import { scale } from './scale.ts';
import { type ScaleLoad, scaleLoads } from './scale-loads.ts';
import { tpcc } from './tpcc/comparison.ts';

interface Options {
  readonly rounds: number;
  readonly seconds: number;
  readonly folder: string;
  readonly peers: boolean;
  readonly records: number;
  readonly times: number;
  readonly nodes?: number;
  readonly faults: FailoverKind[];
  readonly jobs?: number;
  readonly sales: SaleLoad[];
  readonly delayMs: number;
  readonly items: number;
  readonly warehouses: number;
  readonly scale: number;
  readonly terminals?: number;
  readonly memoryMb: number;
  readonly content: ContentKind;
  readonly loads: ScaleLoad[];
  readonly answerMs: number;
  readonly cpu: number;
  readonly settle: number;
  readonly warmUp: number;
  readonly json?: string;
  readonly chart?: string;
}

/** A workload prints its results and returns them. */
interface Workload {
  readonly about: string;
  readonly run: (folder: string, options: Options) => Promise<unknown>;
}

const workloads = {
  overview: {
    about: 'the table in the README: one node and three, compared with RabbitMQ, NATS and Redis',
    run: overview,
  },
  sale: {
    about: "the README's worker on a busy item and on a sold-out one, compared with PostgreSQL",
    run: (folder, { peers, sales, nodes, jobs = 10_000, times, ...options }) =>
      sale(folder, {
        ...options,
        withPostgres: peers,
        loads: sales,
        nodeCounts: nodes === undefined ? [1, 3] : [nodes],
        waitingOrders: jobs,
        deliveries: times,
      }),
  },
  tpcc: {
    about: 'the transactions of TPC-C without keying and think times, compared with PostgreSQL',
    run: (folder, { peers, nodes, terminals, warmUp, ...options }) =>
      tpcc(folder, {
        ...options,
        withPostgres: peers,
        nodeCounts: nodes === undefined ? [1, 3] : [nodes],
        terminals: terminals ?? 10 * options.warehouses,
        warmUpSeconds: warmUp,
      }),
  },
  footprint: {
    about: 'memory, written bytes and the restart for --records, compared with Redis',
    run: footprint,
  },
  backlog: {
    about: 'ten times more jobs than fit into memory, and a restart, compared with RabbitMQ',
    run: (folder, { jobs = 430_000, memoryMb, nodes = 1, content, peers }) =>
      backlog(folder, { jobs, memoryMb, nodes, content, withRabbitmq: peers }),
  },
  failover: {
    about: 'downtime of a partition when its leader is killed, isolated or stopped',
    run: (folder, { nodes = 3, times, faults }) =>
      failover(folder, { nodes, times, kinds: faults }),
  },
  scale: {
    about: 'throughput while a cluster with limited CPU grows from 3 nodes to 9, and shrinks again',
    run: scale,
  },
  counts: {
    about: 'log entries, disk writes, messages, turns, allocations and function calls of a call',
    run: (folder, { rounds }) => counts(folder, rounds),
  },
} satisfies Record<string, Workload>;

const listed = Object.entries(workloads)
  .map(([name, { about }]) => `  ${name.padEnd(10)} ${about}`)
  .join('\n');

const help = `
Workloads:
${listed}

Examples:
  $ npm run bench -- --json all.json --chart all.svg   # the overview; 12 minutes
  $ npm run bench -- sale --rounds 3                   # fails if the books are wrong
  $ npm run bench -- sale --sales sold-out --jobs 300 --nodes 1
  $ npm run bench -- tpcc --rounds 3 --seconds 10      # fails if the books are wrong
  $ npm run bench -- backlog --content random          # needs 10 GB of disk
  $ npm run bench -- failover --times 50
  $ npm run bench -- scale --loads jobs`;

const program = new Command('bench')
  .description('Measure Tuplet and compare it with other systems.')
  .addArgument(
    new Argument('[workload]', 'what to measure')
      .choices(Object.keys(workloads))
      .default('overview'),
  )
  .option('-r, --rounds <count>', 'number of rounds; each runs all systems in turn', positive, 5)
  .option('-s, --seconds <count>', 'in overview, sale and tpcc: seconds per turn', positive, 2)
  .option('--folder <path>', 'folder for data; its disk affects the results', tmpdir())
  .option('--no-peers', 'in sale, tpcc and backlog: measure only Tuplet')
  .option(
    '--nodes <count>',
    'number of nodes in backlog (default: 1), failover (3), sale and tpcc (1 and 3)',
    positive,
  )
  .option(
    '--jobs <count>',
    'number of jobs in backlog (default: 430000), and of orders that wait in sale (10000)',
    positive,
  )
  .addOption(
    new Option('--sales <names...>', 'in sale: loads')
      .choices(Object.keys(saleLoads))
      .default(Object.keys(saleLoads)),
  )
  .option('--delay-ms <ms>', 'in sale: delay of all links, each way', positive, 10)
  .option('--items <count>', 'in sale: number of busy items', positive, 1)
  .option('--warehouses <count>', 'in tpcc: number of warehouses', positive, 2)
  .option('--scale <share>', 'in tpcc: share of the items, customers and orders', positive, 0.1)
  .option(
    '--terminals <count>',
    'in tpcc: number of terminals (default: 10 per warehouse)',
    positive,
  )
  .option('--records <count>', 'in footprint: number of records', positive, 1_000_000)
  .option('--memory-mb <count>', 'in backlog: memory of each node', positive, 400)
  .addOption(
    new Option('--content <kind>', 'in backlog: JSON, or bytes that do not compress')
      .choices(contentKinds)
      .default('text'),
  )
  .option(
    '--times <count>',
    'number of faults of each kind in failover, and of deliveries in sale',
    positive,
    5,
  )
  .addOption(
    new Option('--faults <kinds...>', 'in failover: kinds of faults')
      .choices(Object.keys(failoverKinds))
      .default(Object.keys(failoverKinds)),
  )
  .addOption(
    new Option('--loads <names...>', 'in scale: programs').choices(scaleLoads).default(scaleLoads),
  )
  .option('--answer-ms <ms>', 'in scale: average time of a call', positive, 600)
  .option('--cpu <percent>', 'in scale: share of a core for each node', positive, 12)
  .option('--settle <seconds>', 'in scale: time from adding nodes to the measurement', positive, 60)
  .option('--warm-up <seconds>', 'in scale and tpcc: time to compile the code', positive, 60)
  .option('--json <file>', 'also write all results to this file')
  .option('--chart <file>', 'in overview: draw the results in this SVG file')
  .addHelpText('after', help)
  .action(main);

async function main(name: keyof typeof workloads, options: Options): Promise<void> {
  const { run }: Workload = workloads[name];
  const folder = mkdtempSync(join(options.folder, 'tuplet-bench-'));
  try {
    const figures = await calibrated(folder, () => run(folder, options));
    const all = { command: process.argv.slice(2), machine: machine(), [name]: figures };
    if (options.json !== undefined) writeFileSync(options.json, `${jsonRows(all)}\n`);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function positive(text: string): number {
  const value = Number(text);
  if (!(value > 0)) throw new InvalidArgumentError('must be a number above 0');
  return value;
}

await program.parseAsync();
