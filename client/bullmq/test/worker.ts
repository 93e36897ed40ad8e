/** A process with a worker of BullMQ. The arguments are the URL of the servers and the queue. */
import { setTimeout as pause } from 'node:timers/promises';
import { createTupletBackend } from '@tuplet/bullmq';
import { setDefaultBackendFactory, Worker } from 'bullmq';

const [, , url, queue = ''] = process.argv;
setDefaultBackendFactory(createTupletBackend);
// A short lock, so that other workers soon get the jobs of one that was killed.
const options = {
  connection: url as never,
  lockDuration: 2_000,
  concurrency: 10,
  stalledInterval: 500,
  maxStalledCount: 1_000,
};
const worker = new Worker(queue, () => pause(5), options);
// While a server restarts, calls can fail. The worker then tries again.
worker.on('error', () => undefined);
