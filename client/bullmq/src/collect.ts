/** Passes the results of workers without BullMQ to BullMQ, which completes or fails the jobs. */
import { inspect } from 'node:util';
import {
  getDefaultBackendFactory,
  type Job,
  type JobProgress,
  UnrecoverableError,
  Worker,
  type WorkerOptions,
} from 'bullmq';
import { TupletBackend } from './backend.ts';
import type { BackendOptions, Options } from './connected-backend.ts';

type Collector = Worker<unknown, unknown, string, TupletBackend, JobProgress, unknown>;

/**
 * Starts a BullMQ worker that takes only jobs in the state `ended`. Other programs write these,
 * with `{ result }` or `{ error }` as the last field. The worker returns that result or throws that
 * error, so retries, flows, schedulers and events work as for any other job.
 *
 * It uses the default factory, unless `connection` is a URL or has one.
 */
export function collectResults(queue: string, options: WorkerOptions<unknown>): Collector {
  const collect = async ({ id = '' }: Job): Promise<unknown> => {
    const { reports } = worker.getBackend();
    const report = reports.get(id);
    reports.delete(id);
    // Without `result`, the job has returned nothing.
    const { result, error, ...others } = Object(report) as { result?: unknown; error?: unknown };
    if (error != null) throw new Error(typeof error === 'string' ? error : inspect(error));
    if (Object(report) === report && Object.keys(others).length === 0) return result;
    throw new UnrecoverableError(
      `the last field of an ended job must be { result } or { error }, got ${inspect(report)}`,
    );
  };
  const hasUrl = typeof options.connection === 'string' || 'url' in Object(options.connection);
  const worker: Collector = new Worker(
    queue,
    collect,
    { concurrency: 32, ...options },
    (name, own, kind) => {
      const collecting: BackendOptions = { ...kind, isCollector: true };
      if (hasUrl) return new TupletBackend(name, own as Options, collecting);
      const backend = getDefaultBackendFactory()(name, own as never, collecting);
      if (backend instanceof TupletBackend) return backend;
      void backend.close(true);
      throw new TypeError(
        'collectResults needs Tuplet: first call setDefaultBackendFactory(tupletBackend(url))',
      );
    },
  );
  return worker;
}
