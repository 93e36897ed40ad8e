/** The same BullMQ program on Tuplet and on Redis, while workers and servers are killed. */
import { type ChildProcess, fork, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { createTupletBackend } from '@tuplet/bullmq';
import { connect } from '@tuplet/client';
import { Queue } from 'bullmq';
import { Redis } from 'ioredis';
import { eventually, freePorts } from './cluster/processes.ts';
import { say } from './report.ts';
import { MeasuredServer } from './server-process.ts';

const redisSettings = {
  // Without a configuration file: snapshots, and no log.
  redis: [],
  'redis-everysec': ['--appendonly', 'yes', '--appendfsync', 'everysec'],
  'redis-always': ['--appendonly', 'yes', '--appendfsync', 'always'],
} as const;

export type KilledStore = 'tuplet' | keyof typeof redisSettings;
export const killedStores = ['tuplet', ...Object.keys(redisSettings)] as KilledStore[];

export interface KillOptions {
  readonly jobs: number;
  readonly kills: number;
  readonly stores: readonly KilledStore[];
}

const workerCount = 3;
/** Number of jobs that are added at the same time. */
const lanes = 8;
/** Jobs that are unfinished this long after the last kill count as lost. */
const drainMsMax = 180_000;

interface Servers {
  readonly url: string;
  /** Kills the server that has the queue with SIGKILL, and starts it again. */
  crash(): Promise<void>;
  close(): Promise<void>;
}

interface Counts {
  readonly acknowledged: number;
  /** Calls of `add` that rejected. Their jobs can run or not. */
  readonly rejected: number;
  /** Acknowledged jobs that neither a worker nor the store knows as completed. */
  readonly lost: number;
  /** Jobs with several acknowledged completions, or several completed jobs in the store. */
  readonly completedTwice: number;
  /** Of these: the store has two jobs for one call of `add`, because the client has resent it. */
  readonly addedTwice: number;
  readonly ranTwice: number;
  readonly seconds: number;
}

export async function bullmqKills(folder: string, options: KillOptions): Promise<unknown> {
  const { jobs, kills, stores } = options;
  say(`${jobs} jobs, ${kills} kills: in turn of a worker, and of the server that has the queue`);
  const results: Partial<Record<KilledStore, Counts>> = {};
  for (const store of stores) {
    const own = mkdtempSync(join(folder, `${store}-`));
    const servers = await (store === 'tuplet'
      ? startNodes(own)
      : startRedis(own, redisSettings[store]));
    const counts = await trial(servers, join(own, 'workers.log'), options).finally(servers.close);
    results[store] = counts;
    const { acknowledged, rejected, lost, completedTwice, addedTwice, ranTwice, seconds } = counts;
    say(
      `${store.padEnd(15)} ${acknowledged} adds acknowledged, ${rejected} rejected; ${lost} lost, ${completedTwice} completed twice (${addedTwice} added twice), ${ranTwice} ran twice; ${seconds} s`,
    );
    if (store === 'tuplet' && lost + completedTwice > 0) process.exitCode = 1;
  }
  return { jobs, kills, ...results };
}

async function trial(servers: Servers, log: string, { jobs, kills }: KillOptions): Promise<Counts> {
  const { url } = servers;
  const queue = url.startsWith('tuplet:')
    ? (new Queue('kills', { connection: url }, createTupletBackend) as unknown as Queue)
    : new Queue('kills', { connection: { url } });
  queue.on('error', () => undefined);
  await queue.waitUntilReady();
  const workers: ChildProcess[] = [];
  const startWorker = async (at: number): Promise<void> => {
    workers[at] = fork(new URL('./bullmq-kills-worker.js', import.meta.url), [url, log]);
    await once(workers[at], 'message', { signal: AbortSignal.timeout(60_000) });
  };
  const acknowledged = new Set<number>();
  let [next, rejected] = [0, 0];
  const addUpTo = async (count: number): Promise<void> => {
    while (next - rejected < count) {
      const number = next++;
      try {
        await queue.add('job', number);
        acknowledged.add(number);
      } catch {
        rejected += 1;
        await delay(100);
      }
    }
  };
  try {
    await Promise.all(Array.from({ length: workerCount }, (_, at) => startWorker(at)));
    const begunMs = performance.now();
    for (let kill = 0; kill < kills; kill += 1) {
      const end = Math.round(((kill + 1) * jobs) / kills);
      const adding = Promise.all(Array.from({ length: lanes }, () => addUpTo(end)));
      // Each kill comes while jobs are being added and completed.
      while (acknowledged.size < end - jobs / kills / 2) await delay(1);
      if (kill % 2 === 1) await servers.crash();
      else {
        workers[kill % workerCount]?.kill('SIGKILL');
        await startWorker(kill % workerCount);
      }
      await adding;
      if ((kill + 1) % 10 === 0) say(`  ${kill + 1} kills, ${acknowledged.size} adds`);
    }
    const unfinished = (): Promise<number> => queue.getJobCountByTypes('wait', 'active', 'delayed');
    const untilMs = performance.now() + drainMsMax;
    while ((await eventually(unfinished)) > 0 && performance.now() < untilMs) await delay(500);
    const seconds = Math.round((performance.now() - begunMs) / 1_000);
    const stored: number[] = [];
    for (
      let page = [] as { data: number }[], isFirst = true;
      isFirst || page.length > 0;
      isFirst = false
    ) {
      page = await queue.getJobs(['completed'], stored.length, stored.length + 1_999, true);
      stored.push(...page.map(({ data }) => data));
    }
    const lines = readFileSync(log, 'utf8')
      .split('\n')
      .map((line) => line.split(' '));
    const noted = (word: string): number[] =>
      lines.filter(([first]) => first === word).map(([, number]) => Number(number));
    const completed = new Set([...stored, ...noted('completed')]);
    return {
      acknowledged: acknowledged.size,
      rejected,
      lost: [...acknowledged].filter((number) => !completed.has(number)).length,
      completedTwice: new Set([...repeated(stored), ...repeated(noted('completed'))]).size,
      addedTwice: repeated(stored).size,
      ranTwice: repeated(noted('ran')).size,
      seconds,
    };
  } finally {
    for (const worker of workers) worker.kill('SIGKILL');
    await queue.close();
  }
}

function repeated(numbers: readonly number[]): Set<number> {
  const sorted = numbers.toSorted((a, b) => a - b);
  return new Set(sorted.filter((number, at) => number === sorted[at - 1]));
}

async function startNodes(folder: string): Promise<Servers> {
  const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`);
  const [listens, peers] = [addresses.slice(0, 3), addresses.slice(3)];
  const initialMembers = peers.map((address, at) => `${at + 1}=${address}`).join(',');
  const start = (at: number): Promise<MeasuredServer> =>
    MeasuredServer.start(folder, {
      data: join(folder, `node-${at + 1}`),
      arguments: [
        ...[
          '--listen',
          `${listens[at]}`,
          '--node',
          `${at + 1}`,
          '--initial-members',
          initialMembers,
        ],
        ...['--insecure', '--log-level', 'error'],
      ],
    });
  const nodes = await Promise.all(listens.map((_, at) => start(at)));
  const url = `tuplet://${listens.join(',')}`;
  const client = await connect(url);
  /** The leader of the partition with the longest log, which has the queue. */
  const leader = async (): Promise<number> => {
    const { groups } = await client.admin.describeCluster();
    const [busiest] = groups.slice(1).sort((a, b) => b.committed - a.committed);
    if (groups.some((group) => group.leader === undefined))
      throw new Error('a partition has no leader');
    return (busiest?.leader ?? 0) - 1;
  };
  return {
    url,
    crash: async () => {
      const at = await eventually(leader);
      await nodes[at]?.kill();
      nodes[at] = await start(at);
      // Otherwise the next kill would wait for this node, and could miss the adds.
      await eventually(leader);
    },
    close: async () => {
      await client.close();
      await Promise.all(nodes.map((node) => node.kill()));
    },
  };
}

async function startRedis(folder: string, settings: readonly string[]): Promise<Servers> {
  const [port = 0] = await freePorts(1);
  const url = `redis://127.0.0.1:${port}`;
  const start = async (): Promise<ChildProcess> => {
    const place = ['--port', `${port}`, '--bind', '127.0.0.1', '--dir', folder];
    const child = spawn('redis-server', [...place, ...settings], { stdio: 'ignore' });
    await once(child, 'spawn');
    const probe = new Redis(url, { maxRetriesPerRequest: 100 }).on('error', () => undefined);
    await probe.ping().finally(() => probe.disconnect());
    return child;
  };
  let server = await start();
  const close = async (): Promise<void> => {
    server.kill('SIGKILL');
    await once(server, 'exit');
  };
  const crash = async (): Promise<void> => {
    await close();
    server = await start();
  };
  return { url, crash, close };
}
