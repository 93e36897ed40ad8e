/** What records of about 100 bytes cost a server: written bytes, memory, and the restart after a crash. */
import { readFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '@tuplet/client';
import { Redis } from 'ioredis';
import { addTuples } from './jobs.ts';
import { median } from './latency.ts';
import { processCpuUs } from './process-cpu.ts';
import { startRedisServer } from './redis.ts';
import { say } from './report.ts';
import { MeasuredServer, residentBytes } from './server-process.ts';
import { filler } from './target.ts';

/** A server that syncs each write. */
interface Store {
  pid(): number;
  /** Adds records with the ids from 0 on, 1,000 in each call. */
  fill(records: number): Promise<void>;
  /** Kills the server and starts it again. Resolves with the number of its records. */
  restart(): Promise<number>;
  close(): Promise<void>;
}

/** One round of one system. */
export interface FootprintRow {
  readonly system: string;
  /** What it wrote to the disk while it was filled, in MB. */
  readonly writtenMb: number;
  /** What it wrote in the pause after that. */
  readonly writtenIdleMb: number;
  /** Resident memory after the pause. */
  readonly memoryMb: number;
  readonly restartMs: number;
  readonly restartCpuMs: number;
}

/** Long enough for an idle server to prepare its files, or to write a snapshot. */
const pauseMs = 8_000;

/** Measures Tuplet and Redis in turn, and prints the medians with their ranges. */
export async function footprint(
  folder: string,
  { rounds, records }: { readonly rounds: number; readonly records: number },
): Promise<FootprintRow[]> {
  const rows: FootprintRow[] = [];
  for (let round = 0; round < rounds; round += 1)
    for (const [system, start] of Object.entries({
      Tuplet: startTupletStore,
      Redis: startRedisStore,
    })) {
      const store = await start(folder);
      if (store === undefined) say(`${system} is not installed: skipped`);
      else rows.push({ system, ...(await measure(store, records).finally(store.close)) });
    }
  for (const name of [
    'writtenMb',
    'writtenIdleMb',
    'memoryMb',
    'restartMs',
    'restartCpuMs',
  ] as const)
    for (const system of new Set(rows.map((row) => row.system))) {
      const values = rows.filter((row) => row.system === system).map((row) => row[name]);
      say(`${name}, ${system}: ${median(values)} (${Math.min(...values)}–${Math.max(...values)})`);
    }
  return rows;
}

async function measure(store: Store, records: number): Promise<Omit<FootprintRow, 'system'>> {
  await pause(pauseMs);
  const emptyMb = writtenMbOf(store.pid());
  await store.fill(records);
  const filledMb = writtenMbOf(store.pid());
  await pause(pauseMs);
  const writtenIdleMb = writtenMbOf(store.pid()) - filledMb;
  const memoryMb = Math.round(residentBytes(store.pid()) / 1e6);
  const beganMs = performance.now();
  const found = await store.restart();
  if (found !== records) throw new Error(`${found} of ${records} records survived the restart`);
  const restartMs = Math.round(performance.now() - beganMs);
  const restartCpuMs = processCpuUs(store.pid()) / 1_000;
  return { writtenMb: filledMb - emptyMb, writtenIdleMb, memoryMb, restartMs, restartCpuMs };
}

function writtenMbOf(pid: number): number {
  const bytes = /^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1];
  return Math.round(Number(bytes) / 1e6);
}

async function startTupletStore(folder: string): Promise<Store> {
  let server = await MeasuredServer.start(folder);
  return {
    pid: () => server.pid,
    fill: async (records) => {
      await using client = await connect(`tuplet://${server.address}`);
      const space = client.space('default');
      await space.define('record', { key: 1, unique: true });
      await addTuples(space, records, (id) => ['record', id, filler]);
    },
    restart: async () => {
      await server.kill();
      server = await MeasuredServer.start(folder, { data: server.folder });
      await using client = await connect(`tuplet://${server.address}`);
      return await client.space('default').count();
    },
    close: () => server.close(),
  };
}

async function startRedisStore(folder: string): Promise<Store | undefined> {
  const server = await startRedisServer(folder);
  if (server === undefined) return undefined;
  const withClient = async <Result>(run: (redis: Redis) => Promise<Result>): Promise<Result> => {
    const redis = new Redis({ port: server.port, host: '127.0.0.1' });
    return await run(redis).finally(() => redis.disconnect());
  };
  return {
    pid: server.pid,
    fill: (records) =>
      withClient(async (redis) => {
        for (let from = 0; from < records; from += 1_000) {
          const ids = Array.from({ length: Math.min(1_000, records - from) }, (_, at) => from + at);
          await redis.mset(ids.flatMap((id) => [`record:${id}`, filler]));
        }
      }),
    restart: async () => {
      await server.restart();
      return await withClient((redis) => redis.dbsize());
    },
    close: server.close,
  };
}
