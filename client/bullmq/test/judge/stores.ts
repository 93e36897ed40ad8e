/** The servers that programs run on. Each is a real process behind a proxy. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { tupletBackend } from '@tuplet/bullmq';
import { type BackendFactory, createRedisBackend } from 'bullmq';
import { freePorts } from 'tuplet/test/cluster/free-ports';
import { FaultyProxy } from 'tuplet/test/conformance/proxy';
import { connect } from 'tuplet/test/patient-client';
import { ServerProcess } from 'tuplet/test/process/server-process';

export interface Store {
  readonly proxy: FaultyProxy;
  /** Removes all data, and returns the backend for the next program. */
  reset(): Promise<BackendFactory>;
  /** Kills the server with SIGKILL, and starts it on the same port and folder. */
  restart(): Promise<void>;
  /** Loses messages on the open connections. A call that is resent must take effect once. */
  loseMessages(): void;
  close(): Promise<void>;
}

export async function startRedis(): Promise<Store> {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-judge-'));
  const [port] = await freePorts(1);
  const proxy = new FaultyProxy(`127.0.0.1:${port}`);
  const connection = {
    host: '127.0.0.1',
    port: Number((await proxy.listen()).split(':')[1]),
    maxRetriesPerRequest: null,
    retryStrategy: () => 10,
  };
  // Redis writes its log before it answers, so SIGKILL loses nothing even without fsync.
  const settings = `--port ${port} --bind 127.0.0.1 --appendonly yes --appendfsync no`.split(' ');
  let server: ChildProcess | undefined;
  const start = (): Promise<void> =>
    new Promise((resolve, reject) => {
      server = spawn('redis-server', [...settings, '--save', '', '--dir', folder]);
      let output = '';
      server.on('error', reject).on('exit', () => reject(new Error(`Redis ended:\n${output}`)));
      server.stdout?.on('data', (chunk) => {
        output += chunk;
        if (output.includes('Ready to accept connections')) resolve();
      });
    });
  const kill = async (): Promise<void> => {
    if (server?.kill('SIGKILL')) await once(server, 'exit');
  };
  return {
    proxy,
    async reset() {
      await kill();
      rmSync(join(folder, 'appendonlydir'), { recursive: true, force: true });
      await start();
      return (name, options, kind) => createRedisBackend(name, { ...options, connection }, kind);
    },
    restart: () => kill().then(start),
    // Redis runs a call twice if its answer is lost, so it only loses requests.
    loseMessages: () => proxy.dropRequests(),
    async close() {
      proxy.close();
      await kill();
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

export async function startTuplet(): Promise<Store> {
  const server = await ServerProcess.start();
  const proxy = new FaultyProxy(server.address);
  const url = `tuplet://${await proxy.listen()}`;
  let programs = 0;
  return {
    proxy,
    async reset() {
      const client = await connect(`tuplet://${server.address}`);
      // The space is missing if its program has failed to start.
      await client.admin.dropSpace(`judge-${programs}`).catch(() => undefined);
      await client.close();
      programs += 1;
      return tupletBackend({ url, space: `judge-${programs}` });
    },
    restart: () => server.kill().then(() => server.restart()),
    loseMessages: () => proxy.dropAnswers(),
    async close() {
      proxy.close();
      await server.dispose();
    },
  };
}
