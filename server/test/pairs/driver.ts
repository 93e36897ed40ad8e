/** Runs a program against a real server and the model, and compares them after each operation. */
import { deepEqual, equal } from 'node:assert/strict';
import {
  type Client,
  metaOf,
  type Space,
  type SpaceSettings,
  type TupleMeta,
  TupletError,
  t,
} from '@tuplet/client';
import { HeldWorker, type JobTuple } from './held-worker.ts';
import { type Claim, type Job, Model } from './model.ts';
import type { Operation, Outcome, Program, Settings, Version, WorkerSettings } from './programs.ts';
import { takesMax, tickMs, times } from './programs.ts';
import { RestartingServer } from './restarting-server.ts';

const states = ['ready', 'claimed', 'delayed', 'dead'] as const;
const account = ['account', t.int] as const;

/** Called after each operation, with the jobs that it has affected. */
export type Observer = (operation: Operation, jobs: readonly Job[], model: Model) => void;

/** Rejects at the first difference. The message has the operations up to it, and the states after each. */
export async function run({ settings, operations }: Program, observe: Observer): Promise<void> {
  const server = await RestartingServer.start();
  const client = await server.connect();
  const driver = new Driver(server, client, new Model(settings));
  const log = [JSON.stringify(settings)];
  try {
    await client.admin.createSpace('jobs', spaceSettings(settings));
    await client.space('jobs').write(['account', 0]);
    for (const [number, operation] of operations.entries()) {
      log.push(`${number} ${JSON.stringify(operation)}`);
      const jobs = await driver.apply(operation, number);
      if (jobs === undefined) log.pop();
      else {
        observe(operation, jobs, driver.model);
        await driver.tick();
        log.push(`    ${await driver.compareTuples()}`);
      }
    }
    await driver.compareHistory();
  } catch (error) {
    throw new Error(`${log.join('\n')}\n${error}`, { cause: error });
  } finally {
    await driver.killWorkers();
    await client.close();
    await server.close();
  }
}

export function spaceSettings({ turns, isFair, isTogether }: Settings): SpaceSettings {
  const byTenant = { tag: 'job', fields: [1] };
  const rate = { max: takesMax, perMs: times.periodMs };
  return {
    keepDone: '1d',
    // The model needs all jobs in one partition. Signals, results and the account can be in another.
    together: isTogether || turns === 'ordered',
    ...(turns === 'ordered' && { rules: [{ ...byTenant, spread: 2, ordered: true }] }),
    ...(turns === 'atOnce' && { takeLimits: [{ ...byTenant, atOnce: takesMax }] }),
    ...(turns === 'rate' && { takeLimits: [{ ...byTenant, ...rate }] }),
    ...(isFair && { fair: { tag: 'job', by: 1 } }),
  };
}

/** A handler that is running, and its jobs, including those whose claims have ended. */
interface Running {
  readonly worker: HeldWorker;
  readonly claim: Claim;
  readonly jobs: readonly Job[];
}

/** The jobs that an operation has affected. Undefined if it was skipped, because it had no target. */
type Affected = readonly Job[] | undefined;

class Driver {
  readonly model: Model;
  readonly #server: RestartingServer;
  readonly #client: Client;
  readonly #space: Space;
  /** The client of all workers. The first worker after a kill connects a new one. */
  #workerClient: Client | undefined;
  #running: Running[] = [];
  /** The tuples of the jobs when they were last read. */
  #stored: readonly JobTuple[] = [];

  constructor(server: RestartingServer, client: Client, model: Model) {
    this.#server = server;
    this.#client = client;
    this.#space = client.space('jobs');
    this.model = model;
  }

  /** A new job or signal gets the `number` of its operation. */
  async apply(operation: Operation, number: number): Promise<Affected> {
    const at = 'at' in operation ? operation.at : 0;
    const running = pick(this.#running, at);
    const pickJob = (isFit: (job: Job) => unknown) => pick(this.model.jobs.filter(isFit), at);
    const job = pick(this.model.jobs, at);
    const failed = pickJob(({ errors, crashes }) => errors + crashes > 0);
    switch (operation.kind) {
      case 'write':
        return this.#write(number, operation.version);
      case 'signal':
        return job && this.#signal(number, pickJob(({ wait }) => wait?.count) ?? job);
      case 'claim':
        return this.#claim(operation.worker);
      case 'step':
        return running && this.#step(running);
      case 'join':
        return running && this.#join(running);
      case 'finish':
        return running && this.#finish(running, operation.outcome);
      case 'transact':
        return job && this.#transact(job.tenant);
      case 'stop':
      case 'cancel':
        return job && this.#end(operation.kind, job, operation.byId);
      case 'redrive':
        return failed && this.#redrive(failed);
      case 'killWorkers':
        return running && this.killWorkers();
      case 'restartServer':
        return this.#restartServer();
    }
  }

  async tick(): Promise<void> {
    await this.#server.advance(tickMs);
    this.model.tick();
  }

  /** Returns the states of the jobs, for the log. */
  async compareTuples(): Promise<string> {
    const { model } = this;
    const tuples = await this.#read();
    model.acceptTurns(model.jobs.filter((job) => this.#meta(job)?.state === 'ready'));
    const numbers = (tag: string) => tuples.filter(([its]) => its === tag).map((one) => one.at(-1));
    const actual = this.#stored.map((tuple) => {
      const { state, failures } = metaOf(tuple) ?? {};
      return `${short(tuple)}: ${state}, ${failures} failures`;
    });
    const expected = model.jobs.map(
      (job) => `${short(tupleOf(job))}: ${model.state(job)}, ${job.errors + job.crashes} failures`,
    );
    deepEqual(actual, expected);
    deepEqual(
      numbers('signal'),
      model.signals.map(([, , number]) => number),
    );
    deepEqual(numbers('result').sort(), model.results.toSorted());
    deepEqual(numbers('account'), [model.account.balance]);
    return model.jobs.map((job) => `${job.number} ${model.state(job)}`).join(', ');
  }

  async compareHistory(): Promise<void> {
    const history: string[] = [];
    for await (const { tuple, outcome } of this.#space.jobs.history(['job', t.rest]))
      history.push(`${tuple[4]} ${outcome}`);
    deepEqual(history.sort(), this.model.history.toSorted());
  }

  /** Closing a client ends its session, so the server counts a crash for each claim. */
  async killWorkers(): Promise<Affected> {
    const jobs = this.model.jobs.filter(({ claim }) => claim !== undefined);
    await this.#workerClient?.close();
    this.#workerClient = undefined;
    for (const { worker } of this.#running.splice(0)) await worker.finish('complete');
    this.model.killWorkers();
    return jobs;
  }

  async #restartServer(): Promise<Affected> {
    await this.#server.restart();
    // The clients must be connected again before the clock moves.
    await Promise.all([this.#space.count(), this.#workerClient?.space('jobs').count()]);
    return this.model.jobs;
  }

  async #write(number: number, version: Version): Promise<Affected> {
    const replaced = version.replaces === 'no' ? [] : this.model.matches(version);
    await this.#space.write(tupleOf({ ...version, number }), {
      ...(version.isDelayed && { delayMs: times.delayMs }),
      ...(version.replaces !== 'no' && { replaces: versionsOf(version) }),
      ...(version.replaces === 'withMaxDelay' && { maxDelayMs: times.maxDelayMs }),
    });
    this.model.write(number, version);
    return [...replaced, ...this.model.jobs.slice(-1)];
  }

  async #signal(number: number, job: Job): Promise<Affected> {
    await this.#space.write(['signal', job.number, number]);
    this.model.signal(number, job);
    return [job];
  }

  async #claim(settings: WorkerSettings): Promise<Affected> {
    const { model } = this;
    if (!model.jobs.some((job) => model.state(job) === 'ready')) return undefined;
    const before = model.jobs.map((job) => this.#meta(job));
    this.#workerClient ??= await this.#server.connect();
    const worker = new HeldWorker(this.#workerClient.space('jobs'), settings);
    do await this.#server.advance(0);
    while (worker.claims.length === 0 && !(await this.#isWorkerWaiting()));
    await this.#read();
    const found = model.jobs.filter((job, at) => wasFound(before[at], this.#meta(job)));
    const claim = model.claim(
      settings,
      found,
      model.jobs.filter((job) => worker.claimOf(job)),
    );
    const jobs = model.claimed(claim);
    this.#running.push({ worker, claim, jobs });
    const actual = worker.claims
      .toSorted((one, other) => one.tuple[4] - other.tuple[4])
      .map(({ tuple, ending, steps }) => ({
        tuple: short(tuple),
        ending: ending?.cause,
        steps: Object.fromEntries([...steps].map(([name, step]) => [name, step.result ?? []])),
      }));
    const expected = jobs.map((job) => ({
      tuple: short(tupleOf(job)),
      ending: job.ending,
      steps: job.steps,
    }));
    deepEqual(actual, expected);
    if (jobs.length === 0) await this.#running.pop()?.worker.finish('complete');
    return found;
  }

  async #isWorkerWaiting(): Promise<boolean> {
    const { waiting } = await this.#client.admin.describeCluster({ withWaiting: true });
    return waiting.some(({ kind }) => kind === 'take');
  }

  async #step({ worker, claim, jobs }: Running): Promise<Affected> {
    const { name, ran } = await worker.step();
    const expected = jobs.filter((job) => this.model.step(claim, job, name, ran.has(job.number)));
    deepEqual(ran, new Set(expected.map(({ number }) => number)));
    return expected;
  }

  /** The first job of a handler increases the account, if it is completed. */
  async #join({ worker, claim, jobs: [job] }: Running): Promise<Affected> {
    const its = job && worker.claimOf(job);
    if (job === undefined || its === undefined || this.model.account.job === job) return undefined;
    const update = its.update(account, ([, balance]) => ['account', balance + 1], { waitMs: 0 });
    const hasJoined = await succeeds(update, ['TUPLE_BUSY', 'CLAIM_LOST']);
    if (!hasJoined) its.undo();
    // The account can join a claim that has ended. It must then be free again by the next operation.
    if (job.claim === claim) equal(hasJoined, this.model.join(job));
    return hasJoined ? [job] : [];
  }

  async #finish(running: Running, outcome: Outcome): Promise<Affected> {
    const { worker, claim, jobs } = running;
    this.#running = this.#running.filter((other) => other !== running);
    const aborted = jobs.filter((job) => worker.claimOf(job)?.signal.aborted);
    await worker.finish(outcome);
    this.model.finish(claim, outcome, aborted);
    return jobs;
  }

  /** The template of the account sorts first, so the claim of the job joins that of the account. */
  async #transact(tenant: string): Promise<Affected> {
    const transaction = this.#space.transact(
      [account, ['job', tenant, t.int, t.bool, t.int, t.string]],
      ([[, balance], [, , page, , number, text]]) => [
        ['account', balance + 1],
        ['job', tenant, page, true, number, text],
      ],
      { waitMs: 0 },
    );
    const isDone = await succeeds(transaction, ['TUPLE_BUSY', 'TUPLE_MISSING']);
    const job = this.model.transact(tenant);
    equal(isDone, job !== undefined);
    return job === undefined ? [] : [job];
  }

  /** Stops or cancels a job by its id, or all its versions by a template. */
  async #end(how: 'stop' | 'cancel', job: Job, byId: boolean): Promise<Affected> {
    const jobs = byId ? [job] : this.model.matches(job);
    const target = (byId ? this.#meta(job)?.id : versionsOf(job)) as number;
    const answer =
      how === 'stop' ? this.#space.jobs.stop(target, 'enough') : this.#space.cancel(target);
    equal(await answer, byId || jobs.length);
    this.model[how](jobs);
    return jobs;
  }

  async #redrive(job: Job): Promise<Affected> {
    const jobs = this.model.redrive(this.model.matches(job));
    equal(await this.#space.jobs.redrive(versionsOf(job)), jobs.length);
    return jobs;
  }

  async #read(): Promise<readonly (readonly unknown[])[]> {
    const tuples = await this.#space.readMany([t.rest], { states });
    this.#stored = tuples.filter(([tag]) => tag === 'job') as JobTuple[];
    return tuples;
  }

  #meta({ number }: Job): TupleMeta | undefined {
    return metaOf(this.#stored.find((tuple) => tuple[4] === number));
  }
}

/** Whether a take has found a job: it has claimed it, ended it, or given its turn to an urgent one. */
function wasFound(before: TupleMeta | undefined, after: TupleMeta | undefined): boolean {
  if (before?.state === 'ready' && after?.state === 'queued') return true;
  return (
    before?.revision !== after?.revision || before?.job?.ending?.cause !== after?.job?.ending?.cause
  );
}

function pick<Item>(items: readonly Item[], at: number): Item | undefined {
  return items[at % items.length];
}

function tupleOf(job: Version & { readonly number: number }): JobTuple {
  const text = `${job.number};`.repeat(job.isLarge ? 1_000 : 1);
  return ['job', job.tenant, job.page, job.isUrgent, job.number, text];
}

function versionsOf({ tenant, page }: Version): ['job', string, number, typeof t.rest] {
  return ['job', tenant, page, t.rest];
}

/** A tuple as a line of text, in which repetitions are counted. */
function short(tuple: JobTuple): string {
  return tuple
    .join(' ')
    .replace(/(\d+;)\1+/, (all, part) => `${part} × ${all.length / part.length}`);
}

/** Resolves with false if the call fails for one of these reasons. */
async function succeeds(call: Promise<unknown>, reasons: readonly string[]): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (reasons.includes(TupletError.from(error).reason)) return false;
    throw error;
  }
}
