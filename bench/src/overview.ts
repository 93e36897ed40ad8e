/**
 * The table in the README: Tuplet beside its peers, on one node and on three. All systems of a size run at once, and get
 * their load in turns, because the speed of a machine drifts.
 */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '@tuplet/client';
import { startBullmq } from './bullmq.ts';
import { startNats } from './cluster/nats.ts';
import { startRabbitmq } from './cluster/rabbitmq.ts';
import { startTupletNodes } from './cluster/tuplet.ts';
import { addTuples, queueOf, workOff } from './jobs.ts';
import { chartOf, type Figure, tableOf } from './overview-report.ts';
import { processCpuUs } from './process-cpu.ts';
import { startRedis } from './redis.ts';
import { say } from './report.ts';
import { MeasuredServer } from './server-process.ts';
import { filler, type JobQueue, type Target, type TargetClient } from './target.ts';
import { TupletTarget } from './tuplet.ts';
import { UnaryTarget } from './unary.ts';
import { handOffMs, perSecond } from './workload.ts';

/** Options of the comparison. */
export interface OverviewOptions {
  readonly rounds: number;
  /** For each workload, system and round. */
  readonly seconds: number;
  /** A file for the chart, in SVG. */
  readonly chart?: string | undefined;
}

/** A column of the table. */
interface System {
  readonly name: string;
  readonly target: Pick<Target, 'clear' | 'connect'>;
  /** Undefined if it has no workers. */
  readonly queue: Pick<JobQueue, 'fill' | 'work'> | undefined;
  /** The CPU time of its servers so far. Undefined for the peers. */
  readonly cpuUs?: () => number;
}

/** A row of the table. */
interface Workload extends Pick<Figure, 'unit'> {
  readonly name: string;
  /** Undefined if it does not apply to the system. */
  measure(system: System, seconds: number): Promise<number | undefined>;
}

/** Ends what was started. */
type Closers = (() => Promise<void>)[];

/** Duration of each workload in the first round, which does not count. V8 needs about 20 s of load to compile a node. */
const warmUpSeconds = 6;
/** How many jobs a queue gets for each second of the measurement. */
const jobsPerSecond = 6_000;

const workloads: readonly Workload[] = [
  { name: 'writes', unit: '/s', measure: throughput((client) => client.write()) },
  { name: "the client's share of the CPU for writes", unit: '%', measure: clientShare },
  { name: 'write and take', unit: '/s', measure: throughput(writeAndTake) },
  { name: 'jobs', unit: '/s', measure: jobRate },
  { name: 'hand-off at 20/s', unit: 'ms', measure: handOffTime(20) },
  { name: 'hand-off at 200/s', unit: 'ms', measure: handOffTime(200) },
];

/** Measures all workloads, prints the table, and draws the chart. */
export async function overview(folder: string, options: OverviewOptions): Promise<Figure[]> {
  const figures: Figure[] = [];
  for (const nodes of [1, 3]) {
    const closers: Closers = [];
    try {
      const own = join(folder, `${nodes}`);
      mkdirSync(own);
      const tuplet = await startTuplet(own, nodes, closers);
      const systems = [...tuplet, ...(await startPeers(own, nodes, closers))];
      figures.push(...(await measureAll(systems, nodes, options)));
    } finally {
      for (const close of closers.reverse()) await close();
    }
  }
  say(`\n${tableOf(figures)}`);
  if (options.chart !== undefined)
    writeFileSync(options.chart, chartOf(figures.filter(({ unit }) => unit !== '%')));
  return figures;
}

async function measureAll(
  systems: readonly System[],
  nodes: number,
  { rounds, seconds }: OverviewOptions,
): Promise<Figure[]> {
  const cells = workloads.flatMap((workload) =>
    systems.map((system) => ({ workload, system, values: [] as number[] })),
  );
  for (const { workload, system } of cells)
    if (workload.unit === '/s') await workload.measure(system, warmUpSeconds);
  for (let round = 1; round <= rounds; round += 1) {
    say(`${nodes} node(s), round ${round} of ${rounds}`);
    // In both directions, so that no system always follows the same one.
    for (const { workload, system, values } of round % 2 === 1 ? cells : [...cells].reverse()) {
      const value = await workload.measure(system, seconds);
      if (value !== undefined) values.push(Number(value.toPrecision(4)));
    }
  }
  return cells
    .filter(({ values }) => values.length > 0)
    .map(({ workload: { name, unit }, system, values }) => {
      return { nodes, workload: name, unit, system: system.name, values };
    });
}

/** Operations a second, with 64 in flight. */
function throughput(operation: (client: TargetClient) => Promise<void>): Workload['measure'] {
  return (system, seconds) =>
    withClients(system, (client) => perSecond(seconds, () => operation(client)));
}

/** Client and servers share the cores, so a dear client lowers the throughput. */
async function clientShare(system: System, seconds: number): Promise<number | undefined> {
  if (system.cpuUs === undefined) return undefined;
  const [clientBefore, serversBefore] = [processCpuUs(process.pid), system.cpuUs()];
  await throughput((client) => client.write())(system, seconds);
  const clientUs = processCpuUs(process.pid) - clientBefore;
  return (100 * clientUs) / (clientUs + system.cpuUs() - serversBefore);
}

/** The median time from a write until the only consumer has it, in ms. */
function handOffTime(rate: number): Workload['measure'] {
  return (system, seconds) =>
    withClients(system, (producer, consumer) =>
      handOffMs(producer, consumer, { perSecond: rate, seconds }),
    );
}

async function writeAndTake(client: TargetClient): Promise<void> {
  await client.write();
  await client.takeAny();
}

async function jobRate({ queue }: System, seconds: number): Promise<number | undefined> {
  if (queue === undefined) return undefined;
  const jobs = 1_000 * Math.ceil((seconds * jobsPerSecond) / 1_000);
  await queue.fill(jobs);
  const beganMs = performance.now();
  await queue.work(jobs);
  return (jobs * 1_000) / (performance.now() - beganMs);
}

/** Empties a system, and uses two new connections to it. */
async function withClients(
  { target }: System,
  use: (first: TargetClient, second: TargetClient) => Promise<number>,
): Promise<number> {
  await target.clear();
  const clients = [await target.connect(), await target.connect()] as const;
  try {
    return await use(...clients);
  } finally {
    for (const client of clients) await client.close();
  }
}

/** The same servers, once through the SDK, and once with a unary call to the first node for each operation. */
async function startTuplet(folder: string, nodes: number, closers: Closers): Promise<System[]> {
  const servers =
    nodes === 1 ? [await MeasuredServer.start(folder)] : await startTupletNodes(folder, { nodes });
  closers.push(...servers.map((server) => () => server.close()));
  const addresses = servers.map(({ address }) => address);
  const url = `tuplet://${addresses}`;
  const client = await connect(url);
  closers.push(() => client.close());
  let spaces = 0;
  const space = (): string => `space-${spaces}`;
  const clear = async (): Promise<void> => {
    if (spaces > 0) await client.admin.dropSpace(space());
    spaces += 1;
    // Always in the same partition, so that the queue keeps its leader, whose code is compiled.
    await client.admin.createSpace(space(), { like: 'default' });
  };
  const cpuUs = (): number => servers.reduce((sum, { pid }) => sum + processCpuUs(pid), 0);
  const sdk: System = {
    name: 'Tuplet',
    cpuUs,
    target: { clear, connect: async () => new TupletTarget(await connect(url), space()) },
    queue: {
      fill: async (jobs) => {
        await clear();
        await addTuples(client.space(space()), jobs, () => ['job', filler]);
      },
      work: (jobs) => workOff(client.space(space()), jobs),
    },
  };
  const unary = { clear, connect: async () => new UnaryTarget(addresses[0] ?? '', space()) };
  return [sdk, { name: 'Tuplet, unary gRPC', target: unary, queue: undefined, cpuUs }];
}

async function startPeers(folder: string, nodes: number, closers: Closers): Promise<System[]> {
  const systems: System[] = [];
  const started = <Peer extends Pick<Target, 'close'>>(name: string, peer: Peer | undefined) => {
    if (peer === undefined) say(`${name} is not installed: skipped`);
    else closers.push(() => peer.close());
    return peer;
  };
  for (const [name, start] of Object.entries({ RabbitMQ: startRabbitmq, NATS: startNats })) {
    mkdirSync(join(folder, name));
    const target = started(name, await start(join(folder, name), nodes));
    if (target !== undefined) systems.push({ name, target, queue: queueOf(target) });
  }
  // The replicas of Redis do not confirm writes, so three nodes would be no match.
  const redis = nodes === 1 ? started('Redis', await startRedis(folder)) : undefined;
  if (redis === undefined) return systems;
  const queue = started('BullMQ', await startBullmq(folder));
  return [...systems, { name: 'Redis', target: redis, queue }];
}
