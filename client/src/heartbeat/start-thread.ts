import { Worker, type WorkerOptions } from 'node:worker_threads';

/** Runs `heartbeat-thread.ts`. The published SDK replaces this module by one with the thread's code as text. */
export function startThread(options: WorkerOptions): Worker {
  return new Worker(new URL('./heartbeat-thread.js', import.meta.url), options);
}
