/** What `tuplet serve --processes` costs: server CPU for a write and a take, with 1, 2 and 4 processes. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, connect, type Space, t } from '@tuplet/client';
import { freePorts } from './cluster/processes.ts';
import { median } from './latency.ts';
import { familyCpuUs } from './process-cpu.ts';
import { say, verdict } from './report.ts';
import { MeasuredServer } from './server-process.ts';
import { filler } from './target.ts';

interface Load {
  readonly name: string;
  /** Calls under way. */
  readonly calls: number;
  /** Tuples have this many different customers, whose tags spread over the partitions. */
  readonly customers: number;
  /** Whether one worker claims the tuples of all customers. Otherwise each lane takes its own. */
  readonly hasWorker?: boolean;
  /** How much more CPU than one process is acceptable, if there is a target. */
  readonly growthMax?: number;
}

const few: Load = { name: '64 calls', calls: 64, customers: 64, growthMax: 0.5 };
const loads: readonly Load[] = [
  { name: '2,048 calls', calls: 2_048, customers: 64, growthMax: 0.15 },
  { name: '512 calls', calls: 512, customers: 64, growthMax: 0.15 },
  few,
  { name: '64, one partition', calls: 64, customers: 1, growthMax: 0.15 },
  { name: '512, one worker', calls: 512, customers: 64, hasWorker: true },
];
/**
 * Each process compiles its own code, and the code that runs once for each batch is the last to
 * become fast. So the warm-up has small batches, and lasts this long for each process, in seconds.
 */
const warmUpSeconds = 12;

export interface ProcessesOptions {
  /** Numbers of machines. Each has one replica of every partition. */
  readonly machines: readonly number[];
  /** Numbers of processes on each machine. The others are compared with the first, which is 1. */
  readonly counts: readonly number[];
  readonly rounds: number;
  readonly seconds: number;
}

interface Row {
  readonly machines: number;
  readonly processes: number;
  readonly load: string;
  /** Medians of the rounds. The CPU is that of all servers with their supervisors. */
  readonly cpuUs: number;
  readonly perSecond: number;
  /** How much more CPU than one process each round needed: 0.1 is 10%. */
  readonly growths: readonly number[];
}

/** A cluster that is measured. */
interface Subject {
  readonly processes: number;
  readonly servers: readonly MeasuredServer[];
  readonly space: Space;
}

export async function processes(folder: string, options: ProcessesOptions): Promise<unknown> {
  const rows: Row[] = [];
  for (const machines of options.machines) {
    const started: MeasuredServer[] = [];
    const clients: Client[] = [];
    try {
      const subjects: Subject[] = [];
      for (const count of options.counts) {
        const servers = await startServers(folder, machines, count);
        started.push(...servers);
        const client = await connect(`tuplet://${servers.map(({ address }) => address).join(',')}`);
        clients.push(client);
        await client.admin.createSpace('jobs');
        subjects.push({ processes: count, servers, space: client.space('jobs') });
      }
      for (const client of clients) await untilSpread(client);
      for (const subject of subjects) await run(subject, few, warmUpSeconds * subject.processes);
      for (const load of loads)
        for (const row of await compare(subjects, load, options)) {
          rows.push({ machines, ...row });
          say(lineOf({ machines, ...row }, load));
        }
    } finally {
      for (const client of clients) await client.close();
      await Promise.all(started.map((server) => server.close()));
    }
  }
  return rows;
}

async function startServers(
  folder: string,
  machines: number,
  count: number,
): Promise<MeasuredServer[]> {
  const common = ['--processes', String(count), '--partitions', '16'];
  if (machines === 1) return [await MeasuredServer.start(folder, { arguments: common })];
  const ports = await freePorts(machines);
  const initialMembers = ports.map((port, at) => `${at + 1}=127.0.0.1:${port}`).join(',');
  return await Promise.all(
    ports.map((_port, at) => {
      const own = [
        '--node',
        String(at + 1),
        '--process-ports',
        String(17_000 + 500 * count + 100 * at),
      ];
      // Elections must not disturb the figures when twelve processes share few cores.
      const cluster = ['--initial-members', initialMembers, '--insecure', '--heartbeat', '500ms'];
      return MeasuredServer.start(folder, { arguments: [...common, ...own, ...cluster] });
    }),
  );
}

/** Measures the clusters in turn, because the speed of a machine changes. The first round does not count. */
async function compare(
  subjects: readonly Subject[],
  load: Load,
  { rounds, seconds }: ProcessesOptions,
): Promise<readonly Omit<Row, 'machines'>[]> {
  const results = subjects.map(() => [] as Awaited<ReturnType<typeof run>>[]);
  for (let round = 0; round <= rounds; round += 1)
    for (const [at, subject] of subjects.entries()) {
      const result = await run(subject, load, seconds);
      if (round > 0) results[at]?.push(result);
    }
  return subjects.map(({ processes: count }, at) => {
    const [one = [], own = []] = [results[0], results[at]];
    return {
      processes: count,
      load: load.name,
      cpuUs: median(own.map(({ cpuUs }) => cpuUs)),
      perSecond: median(own.map(({ perSecond }) => perSecond)),
      growths: own.map(({ cpuUs }, round) => cpuUs / (one[round]?.cpuUs ?? cpuUs) - 1),
    };
  });
}

/** Resolves when no replica moves, and all nodes lead about the same number of partitions. */
async function untilSpread(client: Client): Promise<void> {
  for (let tries = 0; tries < 240; tries += 1) {
    const { nodes, groups } = await client.admin.describeCluster();
    const led = nodes.map(
      ({ node }) => groups.filter(({ group, leader }) => group > 0 && leader === node).length,
    );
    const isStill = groups.every(
      ({ group, replicas }) => group === 0 || replicas.every(({ role }) => role === 'voter'),
    );
    if (isStill && Math.max(...led) - Math.min(...led) <= 1) return;
    await delay(250);
  }
  throw new Error('the partitions have not spread over the processes within a minute');
}

/** Each lane writes a tuple and takes one, again and again. */
async function run(
  { servers, space }: Subject,
  { calls, customers, hasWorker }: Load,
  seconds: number,
): Promise<Pick<Row, 'cpuUs' | 'perSecond'>> {
  const cpuUs = (): number => servers.reduce((sum, { pid }) => sum + familyCpuUs(pid), 0);
  const [beforeUs, beganMs] = [cpuUs(), performance.now()];
  let done = 0;
  const waiting: (() => void)[] = [];
  const worker = hasWorker
    ? space.worker([t.string, t.rest], () => void waiting.shift()?.(), { concurrency: calls })
    : undefined;
  const lane = async (_: unknown, at: number): Promise<void> => {
    for (let turn = at; performance.now() < beganMs + 1_000 * seconds; turn += 1) {
      const handled = worker && new Promise<void>((resolve) => waiting.push(resolve));
      const tag = `job ${turn % customers}`;
      await space.write([tag, filler]);
      await (handled ?? space.take([tag, t.any]));
      done += 1;
    }
  };
  await Promise.all(Array.from({ length: calls }, lane));
  await worker?.close();
  const perSecond = (1_000 * done) / (performance.now() - beganMs);
  return { cpuUs: (cpuUs() - beforeUs) / done, perSecond };
}

function lineOf(row: Row, { growthMax }: Load): string {
  const { machines, processes: count, load, cpuUs, perSecond, growths } = row;
  const figures = `${cpuUs.toFixed(0).padStart(4)} µs for a pair, ${perSecond.toFixed(0).padStart(6)} pairs/s`;
  const [growth, least, most] = [median(growths), Math.min(...growths), Math.max(...growths)];
  const percent = (share: number): string => `${(100 * share).toFixed(0)}%`;
  const judged = growthMax === undefined ? '' : `: ${verdict(growth < growthMax)}`;
  const compared = `, ${percent(growth)} more (${percent(least)} to ${percent(most)})${judged}`;
  return `${machines} × ${count} processes, ${load.padEnd(18)} ${figures}${count === 1 ? '' : compared}`;
}
