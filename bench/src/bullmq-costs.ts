/**
 * What a job of BullMQ costs on Tuplet, Redis and PostgreSQL: CPU, round trips and time. The workers
 * are in this process. Their jobs are added before the measurement.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { type Job, Queue, Worker, type WorkerOptions } from 'bullmq';
import { type Store, type StoreName, startStore, storeNames } from './bullmq-stores.ts';
import { say } from './report.ts';
import { filler } from './target.ts';

/** The workers of a queue, and how long they run. */
interface Load {
  /** The workers stop after this many jobs, or after `msMax`. */
  readonly jobs: number;
  readonly msMax: number;
  /** Default: 1. */
  readonly workers?: number;
  readonly options?: Omit<WorkerOptions, 'connection'>;
  /** Default: one that returns at once. */
  readonly handler?: (job: Job) => Promise<unknown>;
}

/** A row of the table. */
interface Row extends Omit<Load, 'msMax'> {
  readonly title: string;
  /** Whether the queue keeps many completed jobs. Then only the server's CPU is compared. */
  readonly hasHistory?: boolean;
}

export const rowNames = ['single', 'concurrent', 'progress', 'limiter', 'kept'] as const;
export type RowName = (typeof rowNames)[number];

const rows: Readonly<Record<RowName, Row>> = {
  single: { title: 'concurrency 1', jobs: 4_000 },
  concurrent: { title: 'concurrency 50', jobs: 15_000, options: { concurrency: 50 } },
  progress: {
    title: 'jobs of 20 ms with progress, a log and removeOnComplete: { count }, concurrency 10',
    jobs: 2_000,
    options: { concurrency: 10, removeOnComplete: { count: 100 } },
    handler: async (job) => {
      await job.updateProgress(50);
      await job.log('half');
      await pause(20);
    },
  },
  limiter: {
    title: '8 workers with a limiter that is never reached',
    jobs: 4_000,
    workers: 8,
    options: { limiter: { max: 1_000_000, duration: 1_000 } },
  },
  // Last, because its jobs stay in the server's memory.
  kept: {
    title: 'many completed jobs are kept; the multiple of Redis is for the server only',
    jobs: 4_000,
    hasHistory: true,
  },
};

/** The Tuplet server still compiles code after 9,000 jobs. Each store gets the same warm-up. */
const warmUpJobs = 12_000;
/** Time limit for measuring a row. With it, a slow store cannot prolong the run. */
const rowMsMax = 6_000;
/** Time limit for jobs that prepare a store, all of which must complete. */
const prepareMsMax = 300_000;
/** Number of jobs in a call of `addBulk`. */
const bulkJobs = 1_000;

export interface CostOptions {
  readonly rows: readonly RowName[];
  readonly stores: readonly StoreName[];
  /** Number of completed jobs in the row `kept`. */
  readonly keptJobs: number;
}

/** The average cost of a job. */
interface Cost {
  /** Number of jobs that were measured. */
  readonly jobs: number;
  readonly clientCpuMs: number;
  readonly serverCpuMs: number;
  /** Calls of the client, also those that overlap. */
  readonly roundTrips: number;
  readonly jobsPerSecond: number;
}

export interface RowCost extends Cost {
  readonly row: RowName;
  readonly store: StoreName;
}

/** Measures the chosen rows with one server for each store, and prints the table. */
export async function bullmqCosts(folder: string, options: CostOptions): Promise<RowCost[]> {
  const chosenRows = rowNames.filter((row) => options.rows.includes(row));
  const costs: RowCost[] = [];
  // One store at a time: PostgreSQL and Redis use the disk and the CPU long after their last job.
  for (const name of storeNames.filter((each) => options.stores.includes(each))) {
    const store = await startStore(name, folder);
    if (store === undefined) {
      say(`${name} is not installed: skipped`);
      continue;
    }
    try {
      await completeJobs(store, 'warm-up', warmUpJobs);
      for (const row of chosenRows) {
        const cost = await measure(store, row, options.keptJobs);
        costs.push({ row, store: name, ...cost });
        say(`${name}, ${row}: measured ${cost.jobs} jobs`);
      }
    } finally {
      await store.close();
    }
  }
  for (const row of chosenRows) printRow(row, costs);
  return costs;
}

async function measure(store: Store, name: RowName, keptJobs: number): Promise<Cost> {
  const row = rows[name];
  let load: Load = { ...row, msMax: rowMsMax };
  if (row.hasHistory === true) {
    if (store.completeAll === undefined) await completeJobs(store, name, keptJobs);
    else {
      await fill(store, name, keptJobs);
      await store.completeAll(name);
    }
    load = { ...load, options: { removeOnComplete: { count: keptJobs } } };
  }
  // A short run that does not count compiles the code that only this row uses.
  const trial = { ...load, jobs: load.jobs / 4, msMax: load.msMax / 4 };
  // Some more jobs, because workers also complete jobs while they close.
  await fill(store, name, trial.jobs + load.jobs + bulkJobs);
  await work(store, name, trial);
  return await work(store, name, load);
}

/** Adds jobs and completes them in the fastest way. */
async function completeJobs(store: Store, name: string, count: number): Promise<void> {
  await fill(store, name, count);
  const load = { jobs: count, msMax: prepareMsMax, options: { concurrency: 100 } };
  const { jobs } = await work(store, name, load);
  if (jobs < count) throw new Error(`${name}: only ${jobs} of ${count} jobs completed in time`);
}

async function fill(store: Store, name: string, count: number): Promise<void> {
  const queue = new Queue(name, { connection: store.connection }, store.factory);
  for (let added = 0; added < count; added += bulkJobs) {
    const length = Math.min(bulkJobs, count - added);
    await queue.addBulk(Array.from({ length }, () => ({ name: 'job', data: filler })));
  }
  await queue.close();
}

/** Runs workers on a filled queue. Connecting and closing them does not count. */
async function work(store: Store, name: string, load: Load): Promise<Cost> {
  const { workers: length = 1, handler = async () => 1 } = load;
  const options = { ...load.options, connection: store.connection, autorun: false };
  const workers = Array.from({ length }, () => new Worker(name, handler, options, store.factory));
  let completed = 0;
  let timer: NodeJS.Timeout | undefined;
  try {
    await Promise.all(workers.map((worker) => worker.waitUntilReady()));
    const callsBefore = await store.calls();
    const before = clocks(store);
    await new Promise<void>((resolve, reject) => {
      timer = setTimeout(resolve, load.msMax);
      for (const worker of workers) {
        worker.on('completed', () => {
          completed += 1;
          if (completed === load.jobs) resolve();
        });
        worker.on('failed', (_job, error) => reject(error));
        worker.on('error', reject);
        worker.run().catch(reject);
      }
    });
    const [jobs, after] = [completed, clocks(store)];
    const calls = (await store.calls()) - callsBefore;
    return {
      jobs,
      clientCpuMs: (after.clientCpuMs - before.clientCpuMs) / jobs,
      serverCpuMs: (after.serverCpuMs - before.serverCpuMs) / jobs,
      // The workers have continued while the calls were counted.
      roundTrips: calls / completed,
      jobsPerSecond: (jobs * 1_000) / (after.wallMs - before.wallMs),
    };
  } finally {
    clearTimeout(timer);
    await Promise.all(workers.map((worker) => worker.close()));
  }
}

function clocks(store: Store): Record<'clientCpuMs' | 'serverCpuMs' | 'wallMs', number> {
  const { user, system } = process.cpuUsage();
  return {
    clientCpuMs: (user + system) / 1_000,
    serverCpuMs: store.cpuUs() / 1_000,
    wallMs: performance.now(),
  };
}

function printRow(name: RowName, all: readonly RowCost[]): void {
  const { title, hasHistory = false } = rows[name];
  const costs = all.filter(({ row }) => row === name);
  const redis = costs.find(({ store }) => store === 'redis-always');
  const postgres = costs.find(({ store }) => store === 'postgresql');
  const comparedMs = (cost: Cost): number => cost.serverCpuMs + (hasHistory ? 0 : cost.clientCpuMs);
  const columns: Record<string, (cost: Cost) => string | undefined> = {
    'client CPU ms': (cost) => cost.clientCpuMs.toFixed(3),
    'server CPU ms': (cost) => cost.serverCpuMs.toFixed(3),
    together: (cost) => (cost.clientCpuMs + cost.serverCpuMs).toFixed(3),
    'x Redis': (cost) => redis && (comparedMs(cost) / comparedMs(redis)).toFixed(2),
    'round trips': (cost) => cost.roundTrips.toFixed(2),
    'jobs/s': (cost) => cost.jobsPerSecond.toFixed(0),
    'x PostgreSQL': (cost) => postgres && (cost.jobsPerSecond / postgres.jobsPerSecond).toFixed(2),
  };
  const line = (store: string, cells: readonly string[]): void =>
    say(`  ${store.padEnd(12)}${cells.map((cell) => cell.padStart(15)).join('')}`);
  say(`\n${name}: ${title}`);
  line('', Object.keys(columns));
  for (const cost of costs) {
    const cells = Object.values(columns).map((column) => column(cost) ?? '-');
    line(cost.store, cells);
  }
}
