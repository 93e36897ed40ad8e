/** Counts the pairs of features that have met in one job. A feature counts only where it had an effect. */
import type { Job, Model } from './model.ts';
import type { Operation } from './programs.ts';

/** A job after an operation. `did` is the kind of the operation, if that has affected the job. */
interface Moment {
  readonly job: Job;
  readonly did: Operation['kind'] | undefined;
  readonly model: Model;
}

const features: Record<string, (moment: Moment) => boolean> = {
  order: ({ job, model }) => model.waitsForOrder(job),
  concurrency: ({ job, model }) => model.waitsForLimit(job, 'concurrency'),
  rate: ({ job, model }) => model.waitsForLimit(job, 'rate'),
  fairness: (moment) => isShared(moment) && moment.model.settings.fairness !== 'none',
  weights: (moment) => isShared(moment) && moment.model.settings.fairness === 'weighted',
  priorities: ({ job, did, model }) =>
    did === 'claim' &&
    model.settings.hasPriority &&
    model.jobs.some((one) => model.state(one) === 'ready' && one.priority < job.priority),
  'unique keys': ({ did }) => did === 'put' || did === 'putAndPay' || did === 'deleteKey',
  updates: ({ did }) => did === 'update',
  'changed definitions': ({ did }) => did === 'define',
  preferences: ({ job }) => job.isUrgent && job.claim?.prefersUrgent === true,
  delays: ({ job }) => job.isDelayed,
  batches: ({ job, model }) => job.claim !== undefined && model.claimed(job.claim).length > 1,
  steps: ({ did }) => did === 'step',
  waits: ({ job }) => job.wait !== undefined,
  deadlines: ({ job }) => job.ending === 'late',
  cancels: ({ did }) => did === 'cancel' || did === 'delete' || did === 'redrive',
  'cancels in transactions': ({ did }) => did === 'cancelAndPay' || did === 'cancelAndWrite',
  debouncing: ({ job }) => job.wasDebounced === true,
  'large tuples': ({ job }) => job.isLarge,
  leases: ({ job }) => job.hasLease,
  transactions: ({ did }) => did === 'transact' || did === 'putAndPay',
  'failed conditions': ({ did }) => did === 'overdraw',
  quotas: ({ did }) => did === 'exceedQuota',
  'full nodes': ({ did }) => did === 'exceedMemory',
  backups: ({ did }) => did === 'backUp',
  'transactions of workers': ({ job, did }) => did === 'pay' || job.wait?.name === 'takeSignal',
  splits: ({ did }) => did === 'split',
  'killed workers': ({ did }) => did === 'killWorkers',
  restarts: ({ did }) => did === 'restartServer',
};

const impossible = new Set([
  // A unique key has only one job, which never waits for another one.
  ...['order', 'fairness', 'weights'].flatMap((name) => [
    `${name} + unique keys`,
    `${name} + debouncing`,
  ]),
  // The model cannot know whether a failed transaction has counted (semantics 7.9).
  'rate + failed conditions',
  'rate + quotas',
  'rate + full nodes',
]);

/** Whether a job was claimed while another tenant had jobs. */
function isShared({ job, did, model }: Moment): boolean {
  return did === 'claim' && model.jobs.some((one) => one.tenant !== job.tenant);
}

export class PairCoverage {
  readonly #jobs = new Map<Job, Set<string>>();

  observe(operation: Operation, affected: readonly Job[], model: Model): void {
    for (const job of [...model.jobs, ...affected]) {
      const moment = { job, model, did: affected.includes(job) ? operation.kind : undefined };
      const met = this.#jobs.get(job) ?? new Set();
      for (const [name, applies] of Object.entries(features)) if (applies(moment)) met.add(name);
      this.#jobs.set(job, met);
    }
  }

  /** The pairs that have never met in one job. */
  missing(): string[] {
    const names = Object.keys(features);
    const all = [...this.#jobs.values()];
    const pairs = names.flatMap((one, at) =>
      names
        .slice(at + 1)
        .filter((other) => !all.some((met) => met.has(one) && met.has(other)))
        .map((other) => `${one} + ${other}`),
    );
    return pairs.filter((pair) => !impossible.has(pair));
  }
}
