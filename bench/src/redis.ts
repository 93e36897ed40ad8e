import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { freePorts } from './cluster/processes.ts';
import { filler, type Target, type TargetClient } from './target.ts';

/** A running redis-server. */
export interface RedisServer {
  readonly port: number;
  clear(): Promise<void>;
  pid(): number;
  /** Kills the server, and resolves when it has loaded its data again. */
  restart(): Promise<void>;
  close(): Promise<void>;
}

/** Starts Debian's redis-server in its own folder. It syncs each write. Undefined if it is not installed. */
export async function startRedisServer(folder: string): Promise<RedisServer | undefined> {
  const own = mkdtempSync(join(folder, 'redis-'));
  const [port = 0] = await freePorts(1);
  const settings = ['--port', `${port}`, '--bind', '127.0.0.1', '--dir', own];
  const durable = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', ''];
  const run = (): ChildProcess => spawn('redis-server', [...settings, ...durable]);
  let server = run();
  if (!(await started(server))) {
    rmSync(own, { recursive: true });
    return undefined;
  }
  const kill = async (): Promise<void> => {
    server.kill('SIGKILL');
    await once(server, 'exit');
  };
  return {
    port,
    clear: async () => {
      const redis = new Redis({ port, host: '127.0.0.1' });
      await redis.flushall();
      await redis.quit();
    },
    pid: () => server.pid ?? 0,
    restart: async () => {
      await kill();
      server = run();
      await started(server);
    },
    close: async () => {
      await kill();
      rmSync(own, { recursive: true });
    },
  };
}

/** Redis as a system to compare with. Undefined if it is not installed. */
export async function startRedis(folder: string): Promise<Target | undefined> {
  const server = await startRedisServer(folder);
  if (server === undefined) return undefined;
  const { port } = server;
  return {
    connect: async () => new RedisClient(new Redis({ port, host: '127.0.0.1' })),
    clear: () => server.clear(),
    close: () => server.close(),
  };
}

class RedisClient implements TargetClient {
  readonly #redis: Redis;
  readonly #value = `${filler}${'y'.repeat(100 - filler.length)}`;

  constructor(redis: Redis) {
    this.#redis = redis;
  }

  async write(): Promise<void> {
    await this.#redis.lpush('job', this.#value);
  }

  async takeAny(): Promise<void> {
    if ((await this.#redis.rpop('job')) === null) throw new Error('the list was empty');
  }

  async send(stamp: number): Promise<void> {
    await this.#redis.lpush('hand-off', `${filler}${stamp}`);
  }

  async receive(): Promise<number> {
    const popped = await this.#redis.blpop('hand-off', 0);
    if (popped === null) throw new Error('nothing came');
    return Number(popped[1].slice(filler.length));
  }

  async close(): Promise<void> {
    await this.#redis.quit();
  }
}

/** Resolves with false if the program is missing or exits. */
function started(server: ChildProcess): Promise<boolean> {
  return new Promise((resolve) => {
    server.once('error', () => resolve(false));
    server.once('exit', () => resolve(false));
    server.stdout?.on('data', (text) => `${text}`.includes('Ready to accept') && resolve(true));
  });
}
