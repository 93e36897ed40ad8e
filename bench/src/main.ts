/** `npm run bench`: comparisons with other systems, and measurements of a single server. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { backlog } from './backlog.ts';
import { type ContentKind, contentKinds } from './backlog-contents.ts';
import {
  type ClusterPeer,
  clusterCases,
  clusterPeers,
  compareClusters,
} from './cluster/comparison.ts';
import { compare } from './comparison.ts';
import { connects } from './connects.ts';
import { consolePages } from './console.ts';
import { counts } from './counts.ts';
import { everyday } from './everyday.ts';
import { type FailoverKind, failover, failoverKinds } from './failover.ts';
import { fair } from './fair.ts';
import { firstCall } from './first-call.ts';
import { grid } from './grid.ts';
import { type GridName, gridNames, grids } from './grids.ts';
import { history } from './history.ts';
import { groupedJobs, jobs } from './jobs.ts';
import { largeTable } from './large-table.ts';
import { list } from './list.ts';
import { memory } from './memory.ts';
import { overview } from './overview.ts';
import { processes } from './processes.ts';
import { calibrated, jsonRows, machine } from './report.ts';
import { restart } from './restart.ts';
import { cases } from './rounds.ts';
import { sale } from './sale/comparison.ts';
import { scale } from './scale.ts';
import { type ScaleLoad, scaleLoads } from './scale-loads.ts';
import { start } from './start.ts';
import type { Protocol } from './target.ts';
import { transactions } from './transactions/comparison.ts';
import { turns } from './turns.ts';
import { waiters } from './waiters.ts';
import { waiting } from './waiting.ts';

interface Options {
  readonly rounds: number;
  readonly seconds: number;
  readonly minutes: number;
  readonly folder: string;
  readonly peer: 'redis' | 'none';
  readonly peers: ClusterPeer[];
  readonly profiles?: string;
  readonly protocol: Protocol;
  readonly secure: boolean;
  readonly before?: string;
  readonly rate?: number;
  readonly tuples: number;
  readonly records: number;
  readonly times: number;
  readonly waiters: number;
  readonly wakes: number;
  readonly races: number;
  readonly processes: number;
  readonly nodes?: number;
  readonly faults: FailoverKind[];
  readonly jobs?: number;
  readonly memoryMb: number;
  readonly content: ContentKind;
  readonly grids: GridName[];
  readonly loads: ScaleLoad[];
  readonly answerMs: number;
  readonly cpu: number;
  readonly settle: number;
  readonly warmUp: number;
  readonly json?: string;
  readonly chart?: string;
}

/** A workload that measures a single server. It prints its results and returns them. */
interface Inspection {
  readonly name: string;
  readonly says: string;
  readonly run: (folder: string, options: Options) => Promise<unknown>;
}

const inspections: readonly Inspection[] = [
  {
    name: 'overview',
    says: 'the table in the README: one node and three, compared with RabbitMQ, NATS and Redis',
    run: (folder, options) => overview(folder, options),
  },
  {
    name: 'counts',
    says: 'log entries, disk writes, messages, turns, allocations and function calls for each call',
    run: (folder, { rounds }) => counts(folder, rounds),
  },
  {
    name: 'memory',
    says: 'memory per tuple with two indexes, with and without the event log',
    run: (folder, { tuples }) => memory(folder, tuples),
  },
  {
    name: 'list',
    says: 'time and memory to list --tuples while others change and the connection is cut 10 times',
    run: (folder, { tuples }) => list(folder, tuples),
  },
  {
    name: 'connects',
    says: '150 clients with TLS and tokens connect at once to three nodes',
    run: (folder, { rounds }) => connects(folder, rounds),
  },
  {
    name: 'restart',
    says: 'restart time after SIGKILL, compared with reading and checksumming the files',
    run: (folder, { tuples, times }) => restart(folder, { tuples, times }),
  },
  {
    name: 'start',
    says: 'start time, speed just after a start, and CPU and memory of idle nodes',
    run: (folder, { rounds, before }) => start(folder, { rounds, before }),
  },
  {
    name: 'everyday',
    says: '0, 20 and 200 hand-offs a second on one and three nodes, compared with RabbitMQ and NATS',
    run: (folder, options) => everyday(folder, options),
  },
  {
    name: 'first-call',
    says: '`tuplet write`, and the first write and take of a new client, compared with Redis and RabbitMQ',
    run: (folder, { rounds }) => firstCall(folder, rounds),
  },
  {
    name: 'transactions',
    says: 'move money between two tuples, and jobs that change a second tuple, compared with PostgreSQL and Redis',
    run: (folder, { rounds, peer }) => transactions(folder, { rounds, peer }),
  },
  {
    name: 'sale',
    says: '32 handlers take an order, lower a stock and write a shipment, compared with PostgreSQL',
    run: (folder, { rounds, peer, jobs: orders }) => sale(folder, { rounds, peer, orders }),
  },
  {
    name: 'grid',
    says: 'questions to --records, the cost of indexes, and put and get compared with Redis and Hazelcast',
    run: (folder, options) => grid(folder, options),
  },
  {
    name: 'grids',
    says: 'writes, pairs and hand-offs from Java, compared with Hazelcast, Ignite and Kafka',
    run: (folder, options) => grids(folder, options),
  },
  {
    name: 'turns',
    says: 'longest pauses of the event loop at half load, during a snapshot',
    run: (folder, { tuples, seconds }) => turns(folder, { tuples, seconds }),
  },
  {
    name: 'waiters',
    says: 'memory and latency with many blocked takes, and races of take, cancel and write',
    run: (folder, options) => waiters(folder, options),
  },
  {
    name: 'waiting',
    says: '--jobs wait without a worker on three nodes: how soon a match wakes one, also after a failover',
    run: (folder, { jobs = 1_000_000, wakes }) => waiting(folder, jobs, wakes),
  },
  {
    name: 'failover',
    says: 'downtime of a partition when its leader is killed, isolated or stopped',
    run: (folder, { nodes = 3, times, faults }) =>
      failover(folder, { nodes, times, kinds: faults }),
  },
  {
    name: 'scale',
    says: 'a queue, a table, or jobs with records, while nodes with limited CPU are added: from 3 to 6 to 9, and back',
    run: (folder, options) => scale(folder, options),
  },
  {
    name: 'large-table',
    says: 'nine nodes with --memory-mb each get a table of twice that size',
    run: (folder, { memoryMb }) => largeTable(folder, memoryMb),
  },
  {
    name: 'jobs',
    says: 'workers claim and complete jobs, 64 at a time, compared with RabbitMQ and BullMQ',
    run: (folder, { nodes = 1, rounds, before }) =>
      jobs(folder, { nodes, rounds, before, jobs: 50_000 }),
  },
  {
    name: 'backlog',
    says: 'ten times more jobs than fit into memory, a restart, and then the workers, compared with RabbitMQ',
    run: (folder, { jobs = 430_000, memoryMb, nodes = 1, content, peer }) =>
      backlog(folder, { jobs, memoryMb, nodes, content, withRabbitmq: peer !== 'none' }),
  },
  {
    name: 'jobs-grouped',
    says: '150,000 ordered jobs with 1,000 keys, compared with unordered jobs',
    run: (folder, { rounds }) => groupedJobs(folder, { rounds, jobs: 150_000, groups: 1_000 }),
  },
  {
    name: 'fair',
    says: 'fair sharing between 10,000 tenants, one of them with --tuples jobs',
    run: (folder, { tuples }) => fair(folder, tuples),
  },
  {
    name: 'processes',
    says: 'server CPU with 1, 2 and 4 processes on one machine and on three, or on --nodes machines',
    run: (folder, { nodes, processes: most, rounds, seconds }) =>
      processes(folder, {
        machines: nodes === undefined ? [1, 3] : [nodes],
        counts: [1, 2, 4, 8, 16].filter((count) => count <= most),
        rounds,
        seconds,
      }),
  },
  {
    name: 'history',
    says: 'a history of --tuples finished jobs: CPU, memory, disk, and the search for one',
    run: (folder, { tuples }) => history(folder, tuples),
  },
  {
    name: 'console',
    says: 'the page of `tuplet console`: time of actions, and CPU of the server while it is open',
    run: (folder, { tuples }) => consolePages(folder, tuples),
  },
];

const listed = [...cases, ...inspections]
  .map(({ name, says }) => `  ${name.padEnd(14)} ${says}`)
  .join('\n');

const help = `
Workloads:
${listed}

By default, the first ${cases.length} workloads run and are compared with Redis. Each lane starts its next operation
when the last one has ended. With --rate, operations start at that rate, and latencies count from their scheduled
start. With --nodes 3, clusters of three are compared, in ${clusterCases.map(({ name }) => name).join(', ')}.

Examples:
  $ npm run bench                                      # all comparisons, 7 rounds
  $ npm run bench -- write-64 hand-off --rounds 3
  $ npm run bench -- write-64 pairs-64 --rate 5000     # open loop
  $ npm run bench -- write-64 --protocol unary --peer none
  $ npm run bench -- write-64 pairs-64 --before ../older --peer none
  $ npm run bench -- pairs-64 --secure --peer none
  $ npm run bench -- unary-echo                        # unary calls, compared with a bare echo
  $ npm run bench -- --nodes 3                         # and RabbitMQ, NATS JetStream, etcd
  $ npm run bench -- write-64 --nodes 3 --peers nats
  $ npm run bench -- memory --tuples 100000
  $ npm run bench -- jobs --nodes 3                    # and RabbitMQ
  $ npm run bench -- backlog --content random          # and RabbitMQ; needs 10 GB of disk
  $ npm run bench -- everyday                          # 15 minutes, or 6 with --minutes 1
  $ npm run bench -- transactions                      # and PostgreSQL, Redis; 3 minutes
  $ npm run bench -- sale --rounds 3                   # and PostgreSQL; exit code 1 if books are wrong
  $ npm run bench -- grid                              # Hazelcast needs JDK 17 and Maven; 8 minutes
  $ npm run bench -- grids                             # needs JDK 17 and Maven; 25 minutes
  $ npm run bench -- waiting --jobs 20000
  $ npm run bench -- failover --nodes 3 --times 50
  $ npm run bench -- scale                            # exit code 1 if a target is missed
  $ npm run bench -- overview --json all.json --chart all.svg   # 15 minutes`;

const program = new Command('bench')
  .description('Measure Tuplet and compare it with other systems.')
  .argument('[workloads...]', 'workloads to run (default: all comparisons)')
  .option('-r, --rounds <count>', 'number of rounds; each runs all systems in turn', positive, 7)
  .option('-s, --seconds <count>', 'seconds per workload, system and round', positive, 3)
  .option(
    '--minutes <count>',
    'in everyday: age of the servers when they are measured',
    positive,
    10,
  )
  .option('--folder <path>', 'folder for data; its disk affects the results', tmpdir())
  .addOption(
    new Option('--peer <name>', 'system to compare with')
      .choices(['redis', 'none'])
      .default('redis'),
  )
  .addOption(
    new Option('--peers <names...>', 'with --nodes: systems to compare with')
      .choices(clusterPeers)
      .default(clusterPeers),
  )
  .option('--profiles <folder>', 'with --nodes: save a CPU profile of each node')
  .addOption(
    new Option(
      '--protocol <name>',
      'use the SDK (exchange), or plain gRPC calls without sessions (unary)',
    )
      .choices(['exchange', 'unary'])
      .default('exchange'),
  )
  .option('--secure', 'also measure a server with TLS and access control', false)
  .option('--before <path>', 'also measure the server of another (built) checkout')
  .option(
    '--rate <count>',
    'start this many operations per second, even if earlier ones are still running',
    positive,
  )
  .option(
    '--tuples <count>',
    'number of tuples in memory, restart, turns and console',
    positive,
    1_000_000,
  )
  .option('--records <count>', 'number of records in grid', positive, 1_000_000)
  .option('--times <count>', 'number of restarts, or of faults of each kind', positive, 5)
  .option(
    '--nodes <count>',
    'compare clusters of this size; also for failover (default: 3)',
    positive,
  )
  .addOption(
    new Option('--faults <kinds...>', 'kinds of faults in failover')
      .choices(Object.keys(failoverKinds))
      .default(Object.keys(failoverKinds)),
  )
  .option('--waiters <count>', 'number of blocked takes in waiters', positive, 100_000)
  .option(
    '--wakes <count>',
    'number of writes that each wake a take or a job, per kind',
    positive,
    1_000,
  )
  .option('--processes <count>', 'highest number of processes in processes', positive, 4)
  .option('--races <count>', 'number of races in waiters', positive, 10_000)
  .option(
    '--jobs <count>',
    'number of jobs in backlog (default: 430000), waiting (1000000) and sale (5000)',
    positive,
  )
  .option('--memory-mb <count>', 'memory of each node in backlog', positive, 400)
  .addOption(
    new Option(
      '--content <kind>',
      'contents of the jobs in backlog: JSON, or bytes that do not compress',
    )
      .choices(contentKinds)
      .default('text'),
  )
  .addOption(
    new Option('--grids <names...>', 'systems in grids').choices(gridNames).default(gridNames),
  )
  .addOption(
    new Option('--loads <names...>', 'programs in scale').choices(scaleLoads).default(scaleLoads),
  )
  .option('--answer-ms <ms>', 'in scale: average time of a call', positive, 600)
  .option('--cpu <percent>', 'in scale: share of a core for each node', positive, 12)
  .option('--settle <seconds>', 'in scale: time from adding nodes to the measurement', positive, 60)
  .option('--warm-up <seconds>', 'in grid, grids and scale: time to compile the code', positive, 60)
  .option('--json <file>', 'also write all results to this file')
  .option('--chart <file>', 'in overview: draw the results in this SVG file')
  .addHelpText('after', help)
  .action((names: string[], options: Options) => main(names, options));

async function main(names: readonly string[], options: Options): Promise<void> {
  const known = [...cases, ...inspections].map(({ name }) => name);
  const unknown = names.filter((name) => !known.includes(name));
  if (unknown.length > 0) throw new Error(`unknown workload ${unknown.join(', ')}: see --help`);
  const inspected = inspections.filter(({ name }) => names.includes(name));
  const folder = mkdtempSync(join(options.folder, 'tuplet-bench-'));
  const figures = new Map<string, unknown>();
  try {
    const compared = await comparison(folder, names, options);
    if (compared !== undefined) figures.set('comparison', compared);
    for (const { name, run } of inspected)
      figures.set(name, await calibrated(folder, () => run(folder, options)));
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
  if (options.json !== undefined) {
    const all = {
      command: process.argv.slice(2),
      machine: machine(),
      ...Object.fromEntries(figures),
    };
    writeFileSync(options.json, `${jsonRows(all)}\n`);
  }
}

/**
 * Runs the named comparisons, with one server or with clusters. Undefined if none of the names is a
 * comparison.
 */
async function comparison(
  folder: string,
  names: readonly string[],
  options: Options,
): Promise<unknown> {
  const { rounds, seconds, rate, nodes } = options;
  const chosen = (nodes === undefined ? cases : clusterCases).filter(
    ({ name }) => names.length === 0 || names.includes(name),
  );
  if (chosen.length === 0) return undefined;
  const pace = { seconds, ...(rate === undefined ? {} : { rate }) };
  const older = options.before === undefined ? {} : { before: options.before };
  if (nodes === undefined) {
    const { protocol, peer, secure } = options;
    return compare(folder, { cases: chosen, rounds, pace, protocol, peer, secure, ...older });
  }
  const { peer, profiles } = options;
  const peers = peer === 'none' ? [] : options.peers;
  const profiling = profiles === undefined ? {} : { profiles };
  return compareClusters(folder, {
    nodes,
    cases: chosen,
    rounds,
    pace,
    peers,
    ...older,
    ...profiling,
  });
}

function positive(text: string): number {
  const value = Number(text);
  if (!(value > 0)) throw new InvalidArgumentError('must be a number above 0');
  return value;
}

await program.parseAsync();
