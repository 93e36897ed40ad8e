/** A process with a worker of BullMQ. The arguments are the URL of the servers and the queue. */
import { setTimeout as pause } from 'node:timers/promises';
import { createTupletBackend } from '@tuplet/bullmq';
import { setDefaultBackendFactory, Worker } from 'bullmq';

const [, , url, queue = ''] = process.argv;
setDefaultBackendFactory(createTupletBackend);
// A short lease, so that other workers soon get the jobs of one that was killed.
const connection = { url, sessionLeaseMs: 2_000 } as never;
const options = { connection, concurrency: 10, stalledInterval: 500, maxStalledCount: 1_000 };
const worker = new Worker(queue, () => pause(5), options);
// While a server restarts, calls can fail. The worker then tries again.
worker.on('error', () => undefined);
