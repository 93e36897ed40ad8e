/** One worker process: writes jobs, and does jobs of all processes with the SDK's workers. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, type Client, type Results, TupletError, type Worker } from '@tuplet/client';
import { isPinned } from '../sim/workload.ts';
import { Prng } from '../test/prng.ts';
import { endedBy } from './calls.ts';
import { foundJson, templateOf, tupleOf, writtenJson } from './convert.ts';
import { jobKinds, jobSpace, jobsOf, resultOf } from './jobs.ts';
import type { Journal } from './journal.ts';
import { type ClientSettings, report, tell } from './messages.ts';
import { ClaimRecorder } from './recorded-claim.ts';
import { transfer } from './transfers.ts';

/** Concurrent jobs of each kind in one process. */
const concurrency = 4;
/** Number of concurrent writers of jobs in one process. */
const writers = 3;
/** Longest pause of a writer between two jobs, in milliseconds: limits the load. */
const thinkMsMax = 900;
/** How often the process reports its jobs to the round, in ms. */
const progressMs = 500;
/** Longest duration of a job in milliseconds, unless it hangs. */
const workMsMax = 300;
/** Milliseconds after which the claim of a chore times out. Tasks have no limit. */
const timeoutMs = 2_500;
/** Number of groups of tasks. */
const keysCount = 16;
/**
 * Each has its own slot. `chore` is one of them, so some results stay in the partition of their
 * job.
 */
const resultTags = ['chore', 'sum', 'mail', 'bill'] as const;

/** See the top of the file. */
export class TortureWorker {
  readonly #client: Client;
  readonly #settings: ClientSettings;
  readonly #journal: Journal;
  readonly #random: Prng;
  readonly #workers: Worker[] = [];
  #writing: readonly Promise<void>[] = [];
  #draining = false;
  #uniques = 0;
  #done = 0;

  constructor(client: Client, settings: ClientSettings, journal: Journal) {
    this.#client = client;
    this.#settings = settings;
    this.#journal = journal;
    this.#random = new Prng(settings.seed, settings.name);
  }

  start(): void {
    for (const kind of jobKinds) {
      const template = jobsOf(kind);
      const limit = kind === 'chore' ? { timeoutMs } : {};
      const pinned = isPinned(template);
      const asked = { space: jobSpace.name, template, waitMs: null, pinned, ...limit };
      const claims = new ClaimRecorder(this.#journal, this.#settings.name, asked);
      const handler = async (_: unknown, claim: Claim<unknown>): Promise<Results> => {
        await claims.handed(claim);
        return this.#work(claim);
      };
      const options = { concurrency, ...(kind === 'chore' && { claimTimeoutMs: timeoutMs }) };
      const worker = this.#client
        .space(jobSpace.name)
        .worker(templateOf(template), handler, options);
      worker.done.catch(report);
      this.#workers.push(worker);
    }
    this.#writing = [
      ...Array.from({ length: writers }, () => this.#write()),
      ...Array.from({ length: writers }, () => this.#transfer()),
    ].map((loop) => loop.catch(report));
    setInterval(() => tell({ kind: 'progress', ok: this.#done }), progressMs).unref();
    tell({ kind: 'ready' });
  }

  /** Writes no more jobs; existing ones are still done. */
  drain(): void {
    this.#draining = true;
    Promise.all(this.#writing).then(() => tell({ kind: 'drained' }), report);
  }

  async finish(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.close()));
    await this.#client.close();
  }

  async #write(): Promise<void> {
    const random = this.#random;
    const { recorder } = this.#journal;
    const space = this.#client.space(jobSpace.name);
    while (!this.#draining) {
      const place = [random.pick(jobKinds), random.below(keysCount), this.#unique()] as const;
      const tuple = [...place, random.between(1, 4), random.pick([0, 0, 0, 1, 2])];
      const delay = random.chance(1, 4) ? { delayMs: random.between(50, 1_500) } : {};
      const asked = { space: jobSpace.name, tuple, ...delay };
      const id = recorder.invoke(this.#settings.name, 'write', asked);
      try {
        const written = await space.write(tuple, delay);
        recorder.complete(id, 'ok', { written: writtenJson(written) });
      } catch (cause) {
        const { outcome, result } = endedBy(TupletError.from(cause));
        recorder.complete(id, outcome, result);
      }
      await pause(random.below(thinkMsMax));
    }
  }

  async #transfer(): Promise<void> {
    while (!this.#draining) {
      await transfer(this.#client, this.#random, () => this.#unique());
      await pause(this.#random.below(thinkMsMax));
    }
  }

  /** The results of a job, unless it fails, hangs or is given back. */
  async #work(claim: Claim<unknown>): Promise<Results> {
    const random = this.#random;
    const job = foundJson(claim.tuple);
    const [, key, , results, failures] = job.tuple.map(Number);
    await pause(random.chance(1, 20) ? timeoutMs : random.below(workMsMax));
    const retryInMs = random.below(500);
    if (claim.failures < (failures ?? 0)) {
      if (random.chance(1, 3)) throw new Error('the job did not work');
      await claim.fail('the job did not work', { retryInMs });
    } else if (random.chance(1, 10)) await claim.release({ retryInMs });
    else {
      this.#done += 1;
      return Array.from({ length: results ?? 0 }, () =>
        tupleOf(resultOf([random.pick(resultTags), key ?? 0, this.#unique()], job)),
      );
    }
    return undefined;
  }

  #unique(): string {
    this.#uniques += 1;
    return `u:${this.#settings.name}:${this.#uniques}`;
  }
}
