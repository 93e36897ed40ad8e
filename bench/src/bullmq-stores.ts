/** The stores on which BullMQ runs, each with counters of what it costs. */
import { tupletBackend } from '@tuplet/bullmq';
import { type BackendFactory, createPostgresBackend, createRedisBackend } from 'bullmq';
import { Redis } from 'ioredis';
import { freePorts } from './cluster/processes.ts';
import { familyCpuUs } from './process-cpu.ts';
import { startRedisServer } from './redis.ts';
import { MeasuredServer } from './server-process.ts';
import { startPostgres } from './transactions/postgres.ts';

export const storeNames = ['tuplet', 'redis-always', 'postgresql'] as const;
export type StoreName = (typeof storeNames)[number];

/** A running store. */
export interface Store {
  /** The last argument of BullMQ's `Queue` and `Worker`. */
  readonly factory: BackendFactory;
  /** Their `connection` option. */
  readonly connection: object;
  /** CPU time of the server so far. */
  cpuUs(): number;
  /** Number of calls that this process has made so far: requests, commands or queries. */
  calls(): Promise<number>;
  /** Completes all jobs of a queue without a worker. Only for a store on which that saves minutes. */
  completeAll?(queue: string): Promise<void>;
  close(): Promise<void>;
}

/** Starts a store in `folder`. Undefined if it is not installed. */
export function startStore(name: StoreName, folder: string): Promise<Store | undefined> {
  return { tuplet, 'redis-always': redis, postgresql }[name](folder);
}

async function tuplet(folder: string): Promise<Store> {
  const http = `127.0.0.1:${(await freePorts(1))[0]}`;
  const server = await MeasuredServer.start(folder, { arguments: ['--listen-http', http] });
  const factory: unknown = tupletBackend({ url: `tuplet://${server.address}`, space: 'bullmq' });
  return {
    factory: factory as BackendFactory,
    connection: {},
    cpuUs: () => familyCpuUs(server.pid),
    calls: async () => {
      const metrics = await (await fetch(`http://${http}/metrics`)).text();
      const series = [...metrics.matchAll(/^grpc_server_handled_total\{.*\} (\S+)$/gm)];
      return series.reduce((sum, [, count]) => sum + Number(count), 0);
    },
    close: () => server.close(),
  };
}

async function redis(folder: string): Promise<Store | undefined> {
  const server = await startRedisServer(folder, 'always');
  if (server === undefined) return undefined;
  return {
    factory: createRedisBackend as unknown as BackendFactory,
    connection: { host: '127.0.0.1', port: server.port, maxRetriesPerRequest: null },
    cpuUs: server.cpuUs,
    // The counters of Redis would include the commands that its scripts run.
    calls: countCalls(Redis.prototype, 'sendCommand'),
    close: server.close,
  };
}

async function postgresql(folder: string): Promise<Store | undefined> {
  const server = await startPostgres(folder, 1);
  if (server === undefined) return undefined;
  const { Client } = (await import('pg')).default;
  return {
    factory: createPostgresBackend as unknown as BackendFactory,
    connection: { connectionString: server.url, migrate: true },
    cpuUs: server.cpuUs,
    calls: countCalls(Client.prototype, 'query'),
    completeAll: async (queue) => {
      const client = await server.open();
      await client.query(`UPDATE bullmq.job SET state = 'completed', finished_at_ms = added_at_ms
        WHERE queue = '${queue}'`);
      // Otherwise autovacuum would do this during the measurement.
      await client.query('VACUUM ANALYZE bullmq.job');
      await client.end();
    },
    close: server.close,
  };
}

/** Counts the calls of a method in all instances of a class, from now on. */
function countCalls<Class extends object>(prototype: Class, method: keyof Class): Store['calls'] {
  const original = prototype[method] as (...args: unknown[]) => unknown;
  let count = 0;
  Reflect.set(prototype, method, function counted(this: Class, ...args: unknown[]): unknown {
    count += 1;
    return original.apply(this, args);
  });
  return async () => count;
}
