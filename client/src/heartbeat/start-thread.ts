/** Starts the heartbeat thread from its file. The published SDK replaces this module by one with the thread's code as text. */
import { Worker, type WorkerOptions } from 'node:worker_threads';

export function startThread(options: WorkerOptions): Worker {
  return new Worker(new URL('./heartbeat-thread.js', import.meta.url), options);
}
