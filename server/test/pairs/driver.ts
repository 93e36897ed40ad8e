/** Runs a program against a real server and the model, and compares them after each operation. */
import { deepEqual, equal, ok } from 'node:assert/strict';
import {
  type Client,
  type Definition,
  metaOf,
  type PutOptions,
  type Space,
  type Transaction,
  type TupleMeta,
  TupletError,
  t,
} from '@tuplet/client';
import { accounts, HeldWorker, type JobTuple, pay } from './held-worker.ts';
import {
  type Claim,
  canBeReplaced,
  cannotBeUndone,
  hasUsedFields,
  isCancellable,
  isLeaving,
  type Job,
  Model,
} from './model.ts';
import {
  type Operation,
  type Options,
  type Outcome,
  type Program,
  type Scope,
  type Settings,
  type Transacting,
  takesMax,
  tickMs,
  times,
  type Version,
  type WorkerSettings,
  weights,
} from './programs.ts';
import { backedUp, RestartingServer } from './restarting-server.ts';

/** Each split adds a partition, which makes a program slower. */
const splitsMax = 3;

const expectedErrors: Partial<Record<Transacting, string>> = {
  overdraw: 'CONDITION_FAILED',
  exceedQuota: 'SPACE_FULL',
  exceedMemory: 'MEMORY_FULL',
};

/** Called after each operation, with the jobs that it has affected. */
export type Observer = (operation: Operation, jobs: readonly Job[], model: Model) => void;

/** Rejects at the first difference. The message has the operations up to it, and the states after each. */
export async function run({ settings, operations }: Program, observe: Observer): Promise<void> {
  const server = await RestartingServer.start();
  const client = await server.connect();
  const driver = new Driver(server, client, new Model(settings));
  const log = [JSON.stringify(settings)];
  try {
    await client.admin.createSpace('jobs', { keepDone: '1d', spread: !settings.isTogether });
    const space = client.space('jobs');
    await space.define('job', toDefinition(driver.model.settings));
    await space.define('account', { fields: { id: t.int, sum: t.int }, key: 'id', unique: true });
    await space.define('signal', { key: 1 });
    await space.writeMany(accounts.map((account) => ['account', account, 0]));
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

function toDefinition(settings: Settings): Definition {
  const limits = <Limit>(scopes: readonly Scope[], toLimit: (max: number) => Limit) =>
    Object.fromEntries(scopes.map((scope) => [scope, toLimit(takesMax[scope])]));
  return {
    key: settings.isUnique ? [1, 2] : 1,
    unique: settings.isUnique,
    ordered: settings.isOrdered,
    fair: settings.fairness !== 'none',
    ...(settings.fairness === 'weighted' && { weights }),
    ...(settings.hasPriority && { priority: 6 }),
    concurrency: limits(settings.concurrency, (max) => max),
    rate: limits(settings.rate, (max) => `${max}/${times.periodMs}ms`),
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
  #splits = 0;
  /** A handler can run a step only once. */
  readonly #hasPaid = new Set<object>();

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
      case 'put':
      case 'putAndPay':
      case 'deleteKey':
        return this.#changeByKey(operation.kind, number, operation.version);
      case 'cancelAndWrite':
        return this.#cancelAndWrite(number, operation.version);
      case 'update':
        return job && this.#update(number, job, operation.version);
      case 'define':
        return this.#define(number, operation.options);
      case 'signal':
        return job && this.#signal(number, pickJob(({ wait }) => wait?.count) ?? job);
      case 'claim':
        return this.#claim(operation.worker);
      case 'step':
        return running && this.#step(running);
      case 'pay':
        return running && this.#pay(running);
      case 'finish':
        return running && this.#finish(running, operation.outcome);
      case 'transact':
      case 'backUp':
        return job && this.#transact(number, job.tenant, operation.kind);
      case 'overdraw':
      case 'exceedQuota':
      case 'exceedMemory':
        // A take that was prepared counts for a rate, even if its transaction fails.
        if (job === undefined || this.model.settings.rate.length > 0) return undefined;
        return this.#transactInVain(number, job.tenant, operation.kind);
      case 'cancel':
      case 'cancelAndPay':
      case 'delete':
        return job && this.#end(operation.kind, job, operation.byId);
      case 'redrive':
        return failed && this.#redrive(failed);
      case 'killWorkers':
        return running && this.killWorkers();
      case 'split':
        return this.#split();
      case 'restartServer':
        return this.#restartServer();
    }
  }

  async tick(): Promise<void> {
    await this.#server.advance(tickMs);
    this.model.tick();
    for (const { worker, claim } of this.#running)
      if (this.model.claimed(claim).length === 0) worker.takeNoMore();
  }

  /** Returns the states of the jobs, for the log. */
  async compareTuples(): Promise<string> {
    const { model } = this;
    const tuples = await this.#read();
    for (const job of model.jobs)
      if (model.mayBeSkipped(job) && this.#meta(job)?.state !== 'waiting') model.wake(job);
    const numbers = (tag: string) => tuples.filter(([its]) => its === tag).map((one) => one.at(-1));
    const actual = this.#stored.map((tuple) => {
      const { state, failures } = metaOf(tuple) ?? {};
      return `${short(tuple)}: ${state}, ${failures} failures`;
    });
    const expected = model.jobs.map(
      (job) => `${short(tupleOf(job))}: ${model.state(job)}, ${job.errors + job.crashes} failures`,
    );
    deepEqual(actual, expected);
    deepEqual(numbers('signal').sort(), model.signals.map(([, , number]) => number).sort());
    deepEqual(numbers('ballast'), []);
    deepEqual(numbers('result').sort(), model.results.toSorted());
    deepEqual(
      numbers('account'),
      accounts.map(() => model.balance),
    );
    if (model.settings.isUnique) await this.#compareKeys();
    return model.jobs.map((job) => `${job.number} ${model.state(job)}`).join(', ');
  }

  async #compareKeys(): Promise<void> {
    const keys = ['ann', 'bob'].flatMap((tenant) => [1, 2].map((page) => ({ tenant, page })));
    const found = await this.#space.getMany('job', keys.map(Object.values));
    deepEqual(
      found.map((tuple) => tuple?.[4]),
      keys.map((key) => this.model.matches(key)[0]?.number),
    );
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
    const restartedMs = performance.now();
    // A worker that is closed while it has no stream keeps its jobs until its lease ends.
    for (const { worker } of this.#running) await worker.connectedAfter(restartedMs);
    // The clients must be connected again before the clock moves.
    await Promise.all([this.#space.count(), this.#workerClient?.space('jobs').count()]);
    return this.model.jobs;
  }

  /** Jobs stay in one partition, because only there their order is certain. */
  async #split(): Promise<Affected> {
    if (this.model.settings.isTogether || this.#splits === splitsMax) return undefined;
    this.#splits += 1;
    const tag = this.#splits === 2 ? 'signal' : 'account';
    await this.#client.admin.splitPartition({ space: 'jobs', tag });
    return this.model.jobs;
  }

  async #write(number: number, version: Version): Promise<Affected> {
    const { model } = this;
    const [old] = model.settings.isUnique ? model.matches(version) : [];
    if (hasCancelledRun(old)) return undefined;
    const write = this.#space.write(
      tupleOf({ ...version, number: old?.number ?? number, revision: number }),
      writeOptions(version),
    );
    const isDuplicate = old !== undefined && (!isLeaving(old) || cannotBeUndone(old));
    equal(await succeeds(write, 'KEY_EXISTS'), !isDuplicate);
    if (old === undefined) model.write(number, version);
    else if (!isDuplicate) model.put(number, { ...version, debounces: 'yes' });
    return old ? [old] : model.jobs.slice(-1);
  }

  async #changeByKey(
    how: 'put' | 'putAndPay' | 'deleteKey',
    number: number,
    version: Version,
  ): Promise<Affected> {
    const { model } = this;
    const jobs = model.matches(version);
    const [job] = jobs;
    const changesRun = version.debounces === 'no' && !jobs.some(isLeaving);
    // The call would wait, and operations run one after the other.
    const waits = job?.claim && (how === 'deleteKey' || changesRun);
    if (!model.settings.isUnique || waits || hasCancelledRun(job)) return undefined;
    if (how === 'deleteKey') {
      equal(await this.#space.delete('job', [version.tenant, version.page]), jobs.length);
      model.delete(jobs);
      return jobs;
    }
    const tuple = tupleOf({ ...version, number: job?.number ?? number, revision: number });
    const refusal = job && refusalOf(job, changesRun);
    if (refusal) {
      equal(await succeeds(this.#space.put(tuple, putOptions(version)), refusal), false);
      return jobs;
    }
    if (how === 'put') await this.#space.put(tuple, putOptions(version));
    else {
      await this.#space.transact(async (tx) => {
        equal((await tx.get('job', [version.tenant, version.page]))?.[4], job?.number);
        tx.put(tuple, putOptions(version));
        pay(tx);
      });
      model.balance += 1;
    }
    model.put(number, version);
    return model.matches(version);
  }

  async #cancelAndWrite(number: number, version: Version): Promise<Affected> {
    const [job] = this.model.matches(version);
    if (!this.model.settings.isUnique || job === undefined || !isCancellable(job)) return undefined;
    // See `hasCancelledRun`.
    if (job.restart !== undefined) return undefined;
    const replaced = this.#space.transact(async (tx) => {
      equal(await tx.cancel(versionsOf(job)), 1);
      tx.write(
        tupleOf({ ...version, number: job.number, revision: number }),
        writeOptions(version),
      );
    });
    equal(await succeeds(replaced, 'KEY_EXISTS'), !cannotBeUndone(job));
    if (!cannotBeUndone(job)) this.model.cancelAndWrite(number, job, version);
    return [job];
  }

  async #update(number: number, job: Job, version: Version): Promise<Affected> {
    if (job.claim !== undefined) return undefined;
    const [, , , isUrgent, , text, priority] = tupleOf({ ...version, number, revision: number });
    const template = ['job', job.tenant, job.page, t.bool, job.number, t.string, t.int] as const;
    const options = { keepSteps: !version.isDelayed, keepLease: true };
    const update = this.#space.update(template, { 3: isUrgent, 5: text, 6: priority }, options);
    const isAllowed = options.keepSteps || !hasUsedFields(job);
    equal(await succeeds(update, 'JOB_HAS_STEPS'), isAllowed);
    if (isAllowed) this.model.update(number, job, version);
    return [job];
  }

  async #define(number: number, options: Options): Promise<Affected> {
    this.model.define(options);
    await this.#space.define('job', { ...toDefinition(this.model.settings), version: number + 2 });
    return this.model.jobs;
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
    const expected = jobs
      .toSorted((one, other) => one.number - other.number)
      .map((job) => ({
        tuple: short(tupleOf(job.input ?? job)),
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

  /** The first job of a handler pays, once. */
  async #pay({ worker, claim, jobs: [job] }: Running): Promise<Affected> {
    const its = job && worker.claimOf(job);
    if (job === undefined || its === undefined || this.#hasPaid.has(its)) return undefined;
    // A job of a batch cannot have a step of its own (5.25).
    if (claim.handled.length > 1) return undefined;
    this.#hasPaid.add(its);
    // Whether a step that is skipped fails depends on when the worker learns of a cancel.
    const isSkipped = its.steps.has('pay');
    const step = its.transact('pay', (tx) => {
      pay(tx);
      return job.number;
    });
    const hasPaid = await step.then(
      () => true,
      () => false,
    );
    const expected = this.model.pay(claim, job);
    if (!isSkipped) equal(hasPaid, expected);
    return expected ? [job] : [];
  }

  async #finish(running: Running, outcome: Outcome): Promise<Affected> {
    const { worker, claim, jobs } = running;
    this.#running = this.#running.filter((other) => other !== running);
    const aborted = jobs.filter((job) => worker.claimOf(job)?.signal.aborted);
    await worker.finish(outcome);
    await this.#read();
    const unfailed = jobs.filter((job) => this.#meta(job)?.failures === job.errors + job.crashes);
    this.model.finish(claim, outcome, aborted, unfailed);
    return jobs;
  }

  async #transactInVain(number: number, tenant: string, how: Transacting): Promise<Affected> {
    const setQuota = (maxTuples: number) =>
      this.#client.admin.setSpaceQuotas('jobs', { maxTuples });
    if (how === 'exceedQuota') await setQuota(accounts.length);
    if (how === 'exceedMemory') this.#server.memory.othersBytes = 1e12;
    await this.tick();
    const jobs = await this.#transact(number, tenant, how);
    await setQuota(0);
    this.#server.memory.othersBytes = 0;
    return jobs;
  }

  /** Takes the next job of a tenant, writes it as an urgent one, and pays. If that fails, nothing must change. */
  async #transact(number: number, tenant: string, how: Transacting): Promise<Affected> {
    const { model } = this;
    const error = expectedErrors[how];
    let job: Job | undefined;
    const change = async (tx: Transaction): Promise<void> => {
      const found = await tx.takeIfExists(['job', tenant, t.rest]);
      job = model.jobs.find((one) => one.number === found?.[4]);
      if (job === undefined) return;
      const kept = model.settings.isUnique ? job.number : number;
      tx.write(
        tupleOf({ ...job, isUrgent: true, number: kept, revision: number }),
        writeOptions(job),
      );
      pay(tx);
      if (how === 'overdraw') tx.increment(['account', 3, t.atLeast(1_000)], 2, -1_000);
      else if (error !== undefined) tx.write(['ballast', 'x'.repeat(10_000)]);
    };
    const [backup, isDone] = await Promise.all([
      how === 'backUp' ? backedUp(this.#client, 'jobs') : undefined,
      succeeds(this.#space.transact(change), error),
    ]);
    await this.#read();
    const hasEnded = (one: Job): boolean => {
      const meta = this.#meta(one);
      const isSameRun = meta?.job?.steps.some(({ name }) => name === 'tuplet/input');
      const hasRestarted = one.restart !== undefined && !isSameRun;
      return meta === undefined || meta.state === 'dead' || hasRestarted;
    };
    const allowed = model.takeable(tenant, model.jobs.filter(hasEnded));
    // A failed condition is reported without a check of the job's deadline.
    ok(
      job ? allowed.includes(job) || (error && job.ending) : allowed.length === 0,
      `took ${job?.number}`,
    );
    if (job === undefined) return [];
    equal(isDone, error === undefined);
    if (backup !== undefined) {
      // It has the whole transaction, or nothing of it.
      const hasJob = backup.some(
        ([tag, , , , , text]) => tag === 'job' && `${text}`.startsWith(`${number};`),
      );
      deepEqual(
        backup.filter(([tag]) => tag === 'account').map(([, , balance]) => balance),
        accounts.map(() => model.balance + Number(hasJob)),
      );
    }
    const { page, priority, isLarge, isDelayed, hasLease, debounces } = job;
    const version = { tenant, page, priority, isLarge, isDelayed, hasLease, debounces };
    if (isDone) model.transact(number, job, { ...version, isUrgent: true });
    // The reservation of a failed transaction must free its slot for the other jobs.
    return isDone ? [job] : model.jobs;
  }

  /** Cancels or deletes one job, or all jobs of its page by a template. */
  async #end(
    how: 'cancel' | 'cancelAndPay' | 'delete',
    job: Job,
    byId: boolean,
  ): Promise<Affected> {
    const { model } = this;
    const jobs = byId ? [job] : model.matches(job);
    const target = byId ? { id: this.#meta(job)?.id ?? 0 } : versionsOf(job);
    if (how === 'delete') {
      equal(await this.#space.delete(target), jobs.length);
      model.delete(jobs);
      return jobs;
    }
    const count = await (how === 'cancel'
      ? this.#space.cancel(target, { reason: 'enough' })
      : this.#space.transact((tx) => {
          pay(tx);
          return tx.cancel([
            'job',
            job.tenant,
            job.page,
            t.bool,
            byId ? job.number : t.int,
            t.rest,
          ]);
        }));
    if (how === 'cancelAndPay') model.balance += 1;
    const changed = model.cancel(jobs);
    equal(count, changed.length);
    return changed;
  }

  async #redrive(job: Job): Promise<Affected> {
    const jobs = this.model.redrive(this.model.matches(job));
    equal(await this.#space.jobs.redrive(versionsOf(job)), jobs.length);
    return jobs;
  }

  async #read(): Promise<readonly (readonly unknown[])[]> {
    const tuples = await this.#space.readMany([t.rest]);
    this.#stored = tuples.filter(([tag]) => tag === 'job') as JobTuple[];
    return tuples;
  }

  #meta({ number }: Job): TupleMeta | undefined {
    return metaOf(this.#stored.find((tuple) => tuple[4] === number));
  }
}

/** The model has room for only one next run of a job, and a cancelled one must stay. */
function hasCancelledRun(job: Job | undefined): boolean {
  return job?.restart?.isCancelled === true;
}

/** Why a put fails, if it does (semantics 15.6, 15.7, 15.14). */
function refusalOf(job: Job, changesRun: boolean): string | undefined {
  if (job.ending !== undefined && cannotBeUndone(job)) return 'KEY_EXISTS';
  if (changesRun) return hasUsedFields(job) ? 'JOB_HAS_STEPS' : undefined;
  return job.isDead && !canBeReplaced(job) ? 'KEY_EXISTS' : undefined;
}

/** Whether a take has found a job: it has claimed it, or ended it. */
function wasFound(before: TupleMeta | undefined, after: TupleMeta | undefined): boolean {
  return (
    before?.revision !== after?.revision || before?.job?.ending?.cause !== after?.job?.ending?.cause
  );
}

function pick<Item>(items: readonly Item[], at: number): Item | undefined {
  return items[at % items.length];
}

function writeOptions({ isDelayed, hasLease }: Version): PutOptions {
  return {
    ...(isDelayed && { delayMs: times.delayMs }),
    ...(hasLease && { leaseMs: times.leaseMs }),
  };
}

function putOptions(version: Version): PutOptions {
  if (version.debounces === 'no') return writeOptions({ ...version, isDelayed: false });
  const max = version.debounces === 'withMaxDelay' && { maxDelayMs: times.maxDelayMs };
  return { delayMs: 0, ...writeOptions(version), ...max };
}

function tupleOf(job: Version & Pick<Job, 'number' | 'revision'>): JobTuple {
  const text = `${job.revision};`.repeat(job.isLarge ? 1_000 : 1);
  return ['job', job.tenant, job.page, job.isUrgent, job.number, text, job.priority];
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

/** Resolves with false if the call fails for this reason. */
async function succeeds(call: Promise<unknown>, reason: string | undefined): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (TupletError.from(error).reason === reason) return false;
    throw error;
  }
}
