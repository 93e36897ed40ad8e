/** Passes the results of workers without BullMQ to BullMQ, which completes or fails the jobs. */
import { inspect } from 'node:util';
import { type Job, type JobProgress, UnrecoverableError, Worker, type WorkerOptions } from 'bullmq';
import { TupletBackend } from './backend.ts';
import type { TupletConnection } from './connection.ts';

type Connection = string | TupletConnection;
type Collector = Worker<unknown, unknown, string, TupletBackend, JobProgress, Connection>;

/**
 * Starts a BullMQ worker that takes only jobs in the state `ended`. Other programs write these,
 * with `{ result }` or `{ error }` as the last field. The worker returns that result or throws that
 * error, so retries, flows, schedulers and events work as for any other job.
 */
export function collectResults(queue: string, options: WorkerOptions<Connection>): Collector {
  const collect = async ({ id = '' }: Job): Promise<unknown> => {
    const { reports } = worker.getBackend();
    const report = reports.get(id);
    reports.delete(id);
    const { result, error } = Object(report) as { result?: unknown; error?: unknown };
    if (error !== undefined) throw new Error(typeof error === 'string' ? error : inspect(error));
    if (result !== undefined) return result;
    throw new UnrecoverableError(
      `the last field of an ended job must be { result } or { error }, got ${typeof report}`,
    );
  };
  const worker: Collector = new Worker(
    queue,
    collect,
    { concurrency: 32, ...options },
    (name, own, kind) => new TupletBackend(name, own, { ...kind, isCollector: true }),
  );
  return worker;
}
