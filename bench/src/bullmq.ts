import { Queue, Worker } from 'bullmq';
import { startRedisServer } from './redis.ts';
import { filler, type JobQueue } from './target.ts';

/** Number of jobs added per call. */
const batch = 1_000;
const concurrency = 64;

/** BullMQ on a Redis that syncs each write. Undefined if Redis is not installed. */
export async function startBullmq(folder: string): Promise<JobQueue | undefined> {
  const server = await startRedisServer(folder);
  if (server === undefined) return undefined;
  const connection = { host: '127.0.0.1', port: server.port };
  return {
    fill: async (count: number): Promise<void> => {
      await server.clear();
      const queue = new Queue('jobs', { connection });
      const opts = { removeOnComplete: true };
      for (let at = 0; at < count; at += batch) {
        await queue.addBulk(
          Array.from({ length: batch }, () => ({ name: 'job', data: filler, opts })),
        );
      }
      await queue.close();
    },
    work: async (count: number): Promise<void> => {
      let left = count;
      // BullMQ requires connections for blocking calls to retry without a limit.
      const worker = new Worker('jobs', async () => undefined, {
        connection: { ...connection, maxRetriesPerRequest: null },
        concurrency,
      });
      await new Promise<void>((resolve) => {
        worker.on('completed', () => {
          left -= 1;
          if (left === 0) resolve();
        });
      });
      await worker.close();
    },
    close: () => server.close(),
  };
}
