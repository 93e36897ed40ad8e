/** A real worker whose handler runs once, and does only what the test tells it. */
import { setImmediate as turn } from 'node:timers/promises';
import {
  type BatchSteps,
  type Claim,
  Failure,
  type Space,
  type Transaction,
  t,
  type Worker,
} from '@tuplet/client';
import { failuresMax, type Outcome, times, type WorkerSettings } from './programs.ts';

/** The fields of a job: tag, tenant, page, whether it is urgent, its number, a text with its version, and its priority. */
export type JobTuple = ['job', string, number, boolean, number, string, number];
const anyJob = ['job', t.string, t.int, t.bool, t.int, t.string, t.int] as const;
const urgentJob = ['job', t.string, t.int, true, t.int, t.string, t.int] as const;
const urgentFirst = t.prefer(urgentJob, anyJob);

/** The keys of the accounts. They are in other partitions than the jobs, unless the space is together. */
export const accounts: readonly number[] = [0, 1, 2, 3];

/** Adds 1 to each account. */
export function pay(tx: Transaction): void {
  for (const account of accounts) tx.increment(['account', account, t.int], 2);
}

export class HeldWorker {
  /** The claims that the handler or `onDead` has got. */
  readonly claims: Claim<JobTuple>[] = [];
  readonly #worker: Worker;
  readonly #outcome: Promise<Outcome>;
  #decide: (outcome: Outcome) => void = () => {};
  #batch: BatchSteps<JobTuple> | undefined;
  #steps = 0;

  constructor(space: Space, settings: WorkerSettings) {
    this.#outcome = new Promise((resolve) => {
      this.#decide = resolve;
    });
    const template = settings.prefersUrgent ? urgentFirst : anyJob;
    const handle = (_: unknown, claim: Claim<JobTuple>) => this.#handle(claim);
    const options = {
      maxErrors: failuresMax,
      maxCrashes: failuresMax,
      onFailure: () => {},
      // Each run decides anew which steps it has.
      stepChanges: { added: ['*'] },
      ...(settings.hasTimeout && { claimTimeoutMs: times.claimMs }),
      ...(settings.hasDeadline && { deadlineMs: times.deadlineMs }),
      ...(settings.hasOnDead && {
        onDead: (job: unknown, _: string, claim: Claim<JobTuple>) => handle(job, claim),
      }),
    };
    this.#worker =
      settings.batch === 1
        ? space.worker(template, handle, options)
        : space.worker(
            template,
            async (jobs, claims, batch) => {
              this.#batch = batch;
              const outcomes = claims.map((claim) => handle(jobs, claim));
              // The handler gives up as a whole. Otherwise each job has its own outcome.
              return (await this.#outcome) === 'giveUp' ? Promise.all(outcomes) : outcomes;
            },
            { ...options, batch: settings.batch },
          );
  }

  claimOf({ number }: { readonly number: number }): Claim<JobTuple> | undefined {
    return this.claims.find(({ tuple }) => tuple[4] === number);
  }

  /** Runs the next step for all jobs. Returns its name, and the jobs for which its function was called. */
  async step(): Promise<{ name: string; ran: Set<number> }> {
    this.#steps += 1;
    const name = `step ${this.#steps}`;
    const ran = new Set<number>();
    const run = ([, , , , number]: JobTuple): number => {
      ran.add(number);
      return number;
    };
    const alone = this.claims.filter(({ ending }) => ending !== undefined || !this.#batch);
    await Promise.allSettled([
      this.#batch?.step(name, (jobs) => jobs.map(run)),
      ...alone.map((claim) => claim.step(name, () => run(claim.tuple))),
    ]);
    return { name, ran };
  }

  /** Resolves when a node has answered the worker after this time of `performance`. */
  async connectedAfter(timeMs: number): Promise<void> {
    // The public API does not show the state of a worker's stream.
    const { stream } = this.#worker as Worker & { stream: { renewedMs: number } };
    while (stream.renewedMs <= timeMs) await turn();
  }

  /** If its claims have ended, the SDK soon gives its slot to another job, which the model would not expect. */
  takeNoMore(): void {
    void this.#worker.close();
  }

  /** Lets the handler end, and resolves when the server knows its outcome. */
  async finish(outcome: Outcome): Promise<void> {
    const stopped = this.#worker.close();
    this.#decide(outcome);
    await stopped;
  }

  async #handle(claim: Claim<JobTuple>): Promise<[string, number][] | undefined> {
    this.claims.push(claim);
    const [, , , , number] = claim.tuple;
    const signal = ['signal', number, t.int] as const;
    const outcome = await this.#outcome;
    // Timers that end at the same time can take effect in any order. These end in the order of age.
    const laterMs = 100 * this.claims.filter(({ id }) => id < claim.id).length;
    if (outcome === 'retry') throw new Failure(outcome, { retryInMs: times.retryMs + laterMs });
    if (outcome === 'giveUp') throw new Failure(outcome, { retry: false });
    if (outcome === 'sleep') await claim.sleep(outcome, times.sleepMs + laterMs);
    if (outcome === 'waitForOne') await claim.waitFor(outcome, signal);
    if (outcome === 'waitForTwo')
      await claim.waitFor(outcome, signal, { count: 2, waitMs: times.waitMs + laterMs });
    if (outcome !== 'completeAndPay' && outcome !== 'takeSignal') return [['result', number]];
    await claim.complete(async (tx) => {
      if (outcome === 'takeSignal') await tx.take(signal);
      else pay(tx);
      tx.write(['result', number]);
    });
    return undefined;
  }
}
