/** Puts and gets a second, with 64 calls at once: Tuplet and Redis from Node.js, and Hazelcast from Java. */
import { connect } from '@tuplet/client';
import { Redis } from 'ioredis';
import { isInstalled } from './cluster/processes.ts';
import { startHazelcast } from './grids.ts';
import { median } from './latency.ts';
import { processCpuUs } from './process-cpu.ts';
import { startRedisServer } from './redis.ts';
import { say } from './report.ts';
import { MeasuredServer } from './server-process.ts';
import { filler } from './target.ts';

/** As many as the threads of Load.java. */
const lanes = 64;
/** With more keys, few puts of a run would replace a value. */
const keysMax = 100_000;
const workloads = ['put', 'get'] as const;
type Workload = (typeof workloads)[number];

export interface KeyValueOptions {
  readonly records: number;
  readonly rounds: number;
  readonly seconds: number;
  /** Seconds of load for each system before the first round. */
  readonly warmUp: number;
  readonly peer: 'redis' | 'none';
}

/** A running system. Puts use the keys in turn, and gets use random ones of those that exist. */
export interface KeyValueStore {
  readonly name: string;
  run(workload: Workload, seconds: number): Promise<{ operations: number; perSecond: number }>;
  cpuUs(): number;
  close(): Promise<unknown>;
}

/** Measures the systems in turn, and prints the medians of the rounds. */
export async function putAndGet(folder: string, options: KeyValueOptions): Promise<unknown> {
  const { rounds, seconds, warmUp, peer } = options;
  const keys = Math.min(options.records, keysMax);
  const stores = [await startTuplet(folder, keys)];
  const rows = [];
  try {
    const redis = peer === 'none' ? undefined : await startRedis(folder, keys);
    if (redis !== undefined) stores.push(redis);
    if (peer !== 'none' && isInstalled('mvn')) stores.push(await startHazelcast(folder, keys));
    for (let round = 0; round <= rounds; round += 1)
      for (const store of stores)
        for (const workload of workloads) {
          const beforeUs = store.cpuUs();
          const { operations, perSecond } = await store.run(
            workload,
            round === 0 ? warmUp / 2 : seconds,
          );
          const serverCpuUs = (store.cpuUs() - beforeUs) / operations;
          if (round > 0) rows.push({ name: store.name, workload, round, perSecond, serverCpuUs });
        }
  } finally {
    for (const store of stores) await store.close();
  }
  for (const workload of workloads)
    for (const { name } of stores) {
      const own = rows.filter((row) => row.name === name && row.workload === workload);
      const rate = median(own.map(({ perSecond }) => perSecond)).toFixed(0);
      const cpuUs = median(own.map(({ serverCpuUs }) => serverCpuUs)).toFixed(0);
      say(`${workload}  ${name.padEnd(28)} ${rate.padStart(7)}/s  server ${cpuUs} µs`);
    }
  return rows;
}

async function startTuplet(folder: string, keys: number): Promise<KeyValueStore> {
  const server = await MeasuredServer.start(folder);
  const client = await connect(`tuplet://${server.address}`);
  const space = client.space('default');
  await space.define('entry', { key: 1, unique: true });
  return {
    name: 'tuplet',
    run: inLanes(keys, {
      put: (key) => space.put(['entry', key, filler]),
      get: (key) => space.get('entry', key),
    }),
    cpuUs: () => processCpuUs(server.pid),
    close: () => client.close().then(() => server.close()),
  };
}

/** Undefined if Redis is not installed. */
async function startRedis(folder: string, keys: number): Promise<KeyValueStore | undefined> {
  const server = await startRedisServer(folder, 'always');
  if (server === undefined) return undefined;
  const redis = new Redis({ port: server.port, host: '127.0.0.1', enableAutoPipelining: true });
  return {
    name: 'redis (appendfsync always)',
    run: inLanes(keys, {
      put: (key) => redis.set(`entry:${key}`, filler),
      get: (key) => redis.get(`entry:${key}`),
    }),
    cpuUs: () => server.cpuUs(),
    close: () => redis.quit().then(() => server.close()),
  };
}

function inLanes(
  keys: number,
  calls: Record<Workload, (key: number) => Promise<unknown>>,
): KeyValueStore['run'] {
  let puts = 0;
  return async (workload, seconds) => {
    const beganMs = performance.now();
    let operations = 0;
    const lane = async (): Promise<void> => {
      do {
        const key =
          workload === 'put' ? puts++ % keys : Math.floor(Math.random() * Math.min(puts, keys));
        if (!(await calls[workload](key))) throw new Error(`key ${key} is missing`);
        operations += 1;
      } while (performance.now() < beganMs + 1_000 * seconds);
    };
    await Promise.all(Array.from({ length: lanes }, lane));
    return { operations, perSecond: (1_000 * operations) / (performance.now() - beganMs) };
  };
}
