/** Implements BullMQ's interface for stores: here are the methods that change data. */
import { computed, TupletError, type Value } from '@tuplet/client';
import type {
  IQueueBackend,
  JobJson,
  JobProgress,
  JobsOptions,
  KeepJobs,
  MinimalJob,
  MoveToDelayedOpts,
  MoveToWaitingChildrenOpts,
  ParentKeyOpts,
  RepeatableOptions,
  RetryJobOpts,
  RetryOptions,
} from 'bullmq';
import { addFlow, addInOrder } from './add.ts';
import { pauseAfterError } from './connected-backend.ts';
import { ownerKey } from './deduplication.ts';
import { codes, failure } from './failure.ts';
import { awaitEnded, awaitMarker, type Fetcher, fetchJob, type Next, promoteDue } from './fetch.ts';
import { type Finish, finish, keepOf } from './finish.ts';
import { childKey, childRetried, hasPending } from './flows.ts';
import { toLeaseMs, toLimit, toNumber } from './numbers.ts';
import { ReadingBackend } from './reading-backend.ts';
import {
  clean,
  detach,
  isNextOfScheduler,
  removeAll,
  removeJob,
  removeUnprocessedChildren,
  sweep,
} from './remove.ts';
import { advanceScheduler, removeScheduler, upsertScheduler } from './schedulers.ts';
import { recoverStalled } from './stalled.ts';
import {
  checkSize,
  countAttempt,
  delay,
  emitWaiting,
  endAttempt,
  enqueue,
  existing,
  lockOf,
  noToken,
  park,
  promote,
  unlock,
} from './states.ts';
import { inChunks, type Transaction, transact } from './transaction.ts';
import {
  decodeMeta,
  type EntryKey,
  entryKey,
  type Job,
  type JobList,
  jobKey,
  keyText,
  type Meta,
  parseKey,
  parts,
  wellFormed,
} from './tuples.ts';

type FinishedState = Finish['state'];
type Finished = Promise<{ result: Next | []; finishedOn: number }>;
type Keep = boolean | number | KeepJobs;
type Added = { job: JobJson; jobId: string; parentKeyOpts?: ParentKeyOpts };

export class TupletBackend extends ReadingBackend implements IQueueBackend {
  readonly minimumBlockTimeout = 0.001;
  readonly maximumBlockTimeout = 10;
  /** For a collector: what workers without BullMQ have reported, by the id of the job. */
  readonly reports: Map<string, Value> = new Map();

  forQueue(name: string, prefix: string = this.prefix): IQueueBackend {
    return new TupletBackend(name, { ...this.options, prefix }, {}, this.connection);
  }

  /** A transaction on one job or scheduler. Those with the same id run in the order of their calls. */
  #inTurn<Result>(
    id: string | undefined,
    body: (transaction: Transaction) => Promise<Result>,
  ): Promise<Result> {
    return this.with((store) => store.inTurn(keyText(this.key(id)), () => transact(store, body)));
  }

  /** The same for a job that must exist. `command` is for the error. */
  #change<Result>(
    id: string | undefined,
    command: string,
    body: (transaction: Transaction, job: Job) => Result | Promise<Result>,
  ): Promise<Result> {
    return this.#inTurn(id, async (transaction) =>
      body(transaction, await existing(transaction, this.key(id), command)),
    );
  }

  // Add

  async addJob(job: JobJson, jobId: string, parentKeyOpts: ParentKeyOpts = {}): Promise<string> {
    const [id] = await this.addJobs([{ job, jobId, parentKeyOpts }]);
    if (typeof id === 'number')
      throw failure(id, { command: 'addJob', parentKey: parentKeyOpts.parentKey });
    return id as string;
  }

  /** As with Redis, a job that was not added gets BullMQ's code for the error instead of an id. */
  async addJobs(all: Added[], onJobAdded?: (index: number, id: string) => void): Promise<string[]> {
    const queue = this.qualifiedName;
    const additions = all.map((each) => ({ ...each, queue }));
    const ids = await this.with((store) => addInOrder(store, queue, additions));
    for (const [index, id] of ids.entries()) if (typeof id === 'string') onJobAdded?.(index, id);
    return ids as string[];
  }

  async addFlow(all: Parameters<IQueueBackend['addFlow']>[0]): Promise<[null, string | number][]> {
    const additions = all.map((each) => ({
      ...each,
      job: each.jobData,
      queue: `${each.prefix}:${each.queueName}`,
    }));
    return (await this.with((store) => addFlow(store, additions))).map((id) => [null, id]);
  }

  // Work

  #fetcher(token: string, name = this.options.name): Fetcher {
    const { lockDuration, limiter } = this.options;
    const lockMs = toNumber(lockDuration) ?? 30_000;
    const reports = this.kind.isCollector ? this.reports : undefined;
    return { queue: this.qualifiedName, token, name, lockMs, limiter, reports };
  }

  async moveToActive(token: string, name?: string): Promise<Next> {
    const signal = this.interruption;
    try {
      // `getWorkers` must list a worker before it runs a job.
      await this.waitUntilReady();
      return await this.with((store) => fetchJob(store, this.#fetcher(token, name)), signal);
    } catch (error) {
      // BullMQ calls again at once. If an error needs no round trip, that would block the event loop.
      await pauseAfterError(signal);
      throw error;
    }
  }

  async waitForJob(seconds: number): Promise<{ member: string; score: number } | null> {
    const wait = this.kind.isCollector ? awaitEnded : awaitMarker;
    const waitMs = Math.ceil(seconds * 1_000);
    const score = await this.blocking((store, signal) =>
      wait(store, this.qualifiedName, { waitMs, signal }),
    );
    if (score === undefined) return null;
    // After null, a worker would fetch a job although it is paused or closing.
    return { member: '0', score: score === 'interrupted' ? Number.POSITIVE_INFINITY : score };
  }

  async moveToCompleted<Data, Result, Name extends string>(
    job: MinimalJob<Data, Result, Name>,
    result: Result,
    keep: Keep,
    token: string,
    fetchNext: boolean,
  ): Finished {
    const value = JSON.stringify(result) ?? 'null';
    try {
      return await this.#finish(job.id, { state: 'completed', value, token }, keep, fetchNext);
    } catch (error) {
      if (!(error instanceof TupletError) || !error.reason.endsWith('_TOO_LARGE')) throw error;
      // Otherwise the job would stall, and run again in vain.
      const reason = `cannot store the return value of ${value.length} characters: ${error.message}`;
      await this.moveToFailed(job, reason, job.opts.removeOnFail as Keep, token, false);
      throw new Error(reason, { cause: error });
    }
  }

  moveToFailed<Data, Result, Name extends string>(
    job: MinimalJob<Data, Result, Name>,
    reason: string,
    keep: Keep,
    token: string,
    fetchNext: boolean,
    attempt?: object,
  ): Finished {
    return this.#finish(
      job.id,
      { state: 'failed', value: String(reason ?? null), token, attempt },
      keep,
      fetchNext,
    );
  }

  async #finish(
    id: string | undefined,
    outcome: Pick<Finish, 'state' | 'value' | 'token' | 'attempt'>,
    keep: Keep,
    fetchNext: boolean,
  ): Finished {
    const { removeOnComplete, removeOnFail, metrics } = this.options;
    const ending: Finish = {
      ...this.key(id),
      ...outcome,
      nowMs: Date.now(),
      keep: keepOf(keep, outcome.state === 'completed' ? removeOnComplete : removeOnFail),
      metricsMax: toLimit(metrics?.maxDataPoints) || undefined,
      fetcher: fetchNext && this.closing === undefined ? this.#fetcher(outcome.token) : undefined,
    };
    const next = await this.with((store) =>
      store.inTurn(keyText(ending), () => finish(store, ending)),
    );
    return { result: next ?? [], finishedOn: ending.nowMs };
  }

  async moveToDelayed(
    id: string,
    nowMs: number,
    delayMs: number,
    token: string = noToken,
    options: MoveToDelayedOpts = {},
  ): Promise<Next | []> {
    const command = 'moveToDelayed';
    await this.#change(id, command, (transaction, job) => {
      endAttempt(transaction, job, token, command, options.fieldsToUpdate);
      if (!options.skipAttempt) countAttempt(job);
      job.details.delay = toNumber(delayMs) ?? 0;
      delay(transaction, job, nowMs, job.details.delay);
    });
    if (!options.fetchNext || this.closing !== undefined) return [];
    // The attempt has ended, so BullMQ must not see an error.
    const next = await this.moveToActive(token).catch(() => undefined);
    return next?.[0] ? next : [];
  }

  moveToWaitingChildren(
    id: string,
    token: string,
    { child }: MoveToWaitingChildrenOpts = {},
  ): Promise<boolean> {
    const command = 'moveToWaitingChildren';
    return this.#change(id, command, async (transaction, job) => {
      if (await transaction.hasAny(parts(job, 'child-failed'), false))
        throw failure(codes.failedChildren, { command, id });
      const waits = child
        ? await transaction.has(childKey(job, 'child-pending', child), true)
        : await hasPending(transaction, job);
      if (!waits) return false;
      endAttempt(transaction, job, token, command);
      park(transaction, job, 'waiting-children', Date.now());
      transaction.emit(job.queue, { event: 'waiting-children', jobId: id, prev: 'active' });
      return true;
    });
  }

  /** Resolves with the rest of the rate limit's window, in ms. */
  async moveJobFromActiveToWait(id: string, token: string = noToken): Promise<number> {
    const command = 'moveJobFromActiveToWait';
    await this.#change(id, command, (transaction, job) => {
      unlock(transaction, job, token, { command, id });
      transaction.save(job);
      if (job.state !== 'active') return;
      enqueue(transaction, job, 'front');
      emitWaiting(transaction, job, 'active');
    });
    return (
      (await this.with((store) => store.entry(entryKey(this.qualifiedName, 'limiter'))))?.leaseMs ??
      0
    );
  }

  async retryJob(
    id: string,
    lifo: boolean,
    token: string = noToken,
    options: RetryJobOpts = {},
  ): Promise<void> {
    await this.with((store) => promoteDue(store, this.qualifiedName));
    await this.#change(id, 'retryJob', (transaction, job) => {
      endAttempt(transaction, job, token, 'retryJob', options.fieldsToUpdate);
      countAttempt(job);
      enqueue(transaction, job, lifo ? 'lifo' : 'back');
      emitWaiting(transaction, job, 'active');
    });
  }

  extendLock(id: string, token: string, lockMs: number): Promise<number> {
    return this.#inTurn(id, async (transaction) => {
      const job = await transaction.job(this.key(id));
      if (job === undefined || lockOf(transaction.store, job) !== token) return 0;
      transaction.save({ ...job, lockedUs: computed.timestamp, lockMs: Number(lockMs) });
      return 1;
    });
  }

  /** Resolves with the ids of the jobs whose locks are lost. */
  async extendLocks(ids: string[], tokens: string[], lockMs: number): Promise<string[]> {
    const extended = await Promise.all(
      ids.map((id, at) => this.extendLock(id, tokens[at] ?? '', lockMs)),
    );
    return ids.filter((_, at) => extended[at] === 0);
  }

  moveStalledJobsToWait(): Promise<string[]> {
    const { stalledInterval = 30_000, maxStalledCount = 1 } = this.options;
    return this.with((store) =>
      recoverStalled(store, this.qualifiedName, { stalledInterval, maxStalledCount }),
    );
  }

  // Change a job

  updateData<Data, Result, Name extends string>(
    { id, name }: MinimalJob<Data, Result, Name>,
    data: Data,
  ): Promise<void> {
    const json = JSON.stringify(data) ?? '';
    return this.#change(id, 'updateData', (transaction, job) => {
      job.details.bytes = Buffer.byteLength(name) + Buffer.byteLength(json);
      checkSize(transaction.store, job);
      transaction.save({ ...job, data: json });
    });
  }

  /** Calls that the program does not await share a transaction, so that they cannot delay the renewal of the lock. */
  updateProgress(id: string, progress: JobProgress): Promise<void> {
    const key = this.key(id);
    const update = async (transaction: Transaction, all: readonly string[]): Promise<[]> => {
      const job = await existing(transaction, key, 'updateProgress');
      job.details.progress = JSON.parse(all.at(-1) as string);
      checkSize(transaction.store, job);
      transaction.save(job);
      for (const data of all) transaction.emit(job.queue, { event: 'progress', jobId: id, data });
      return [];
    };
    const json = JSON.stringify(progress) ?? '0';
    return this.with((store) =>
      store.batched(keyText(key), json, (all) => inChunks<string, undefined>(store, all, update)),
    );
  }

  /** Resolves with the number of lines. */
  addLog(id: string, line: string, keepLogs?: number): Promise<number> {
    const keep = toLimit(keepLogs);
    const lines = parts(this.key(id), 'log');
    return this.with(async (store) => {
      const job = { read: jobKey(this.key(id)), fields: 0 };
      const put = { put: [...lines, computed.timestamp, 0, wellFormed(line)], ifAny: [job] };
      const [hasJob, before = 0] = await store.count([job, { count: lines }, put]);
      if (hasJob === 0) throw failure(codes.missing, { command: 'addLog', id });
      if (keep && before >= keep) await store.clear(lines, { descending: true, skip: keep });
      return Math.min(before + 1, keep || Number.POSITIVE_INFINITY);
    });
  }

  async clearLogs(id: string, keep = 0): Promise<void> {
    const skip = toLimit(keep);
    if (skip !== undefined)
      await this.with((store) =>
        store.clear(parts(this.key(id), 'log'), { descending: true, skip }),
      );
  }

  changeDelay(id: string, delayMs: number): Promise<void> {
    const command = 'changeDelay';
    return this.#change(id, command, (transaction, job) => {
      if (job.state !== 'delayed')
        throw failure(codes.otherState, { command, id, state: 'delayed' });
      job.details.delay = toNumber(delayMs) ?? 0;
      delay(transaction, job, Date.now(), job.details.delay);
    });
  }

  changePriority(id: string, priority = 0, lifo = false): Promise<void> {
    return this.#change(id, 'changePriority', (transaction, job) => {
      job.details.priority = toNumber(priority) ?? 0;
      if (job.state === 'waiting') enqueue(transaction, job, lifo ? 'front' : 'back');
      else transaction.save(job);
    });
  }

  promote(id: string): Promise<void> {
    return this.#inTurn(id, async (transaction) => {
      const job = await transaction.job(this.key(id));
      if (job?.state !== 'delayed')
        throw failure(codes.otherState, { command: 'promote', id, state: 'delayed' });
      promote(transaction, job);
    });
  }

  retryFinishedJob<Data, Result, Name extends string>(
    { id, opts }: MinimalJob<Data, Result, Name>,
    state: FinishedState,
    options: RetryOptions = {},
  ): Promise<void> {
    const command = 'reprocessJob';
    return this.#change(id, command, async (transaction, job) => {
      if (job.state !== state) throw failure(codes.otherState, { command, id, state });
      if (options.resetAttemptsMade) job.details.attemptsMade = 0;
      if (options.resetAttemptsStarted) job.attemptsStarted = 0;
      await reopen(transaction, job);
      enqueue(transaction, job, opts.lifo ? 'lifo' : 'back');
      emitWaiting(transaction, job, state);
    });
  }

  // Remove

  async remove(id: string, withChildren: boolean): Promise<number> {
    return Number(await this.with((store) => removeJob(store, this.key(id), withChildren)));
  }

  removeUnprocessedChildren(id: string): Promise<void> {
    return this.with((store) => removeUnprocessedChildren(store, this.key(id)));
  }

  removeChildDependency(id: string, parentKey: string): Promise<boolean> {
    const command = 'removeChildDependency';
    return this.#change(id, command, async (transaction, job) => {
      const parent = parentKey ? await transaction.job(parseKey(parentKey, job.queue)) : undefined;
      if (parent === undefined) throw failure(codes.missingParent, { command, parentKey });
      if (!(await detach(transaction, job, parent))) return false;
      delete job.details.parent;
      delete job.details.parentKey;
      transaction.save(job);
      return true;
    });
  }

  removeDeduplicationKey(deduplicationId: string, jobId: string): Promise<number> {
    const key = ownerKey(this.qualifiedName, deduplicationId);
    return this.#inTurn(jobId, async (transaction) => {
      const isOwner = (await transaction.entry(key))?.text === jobId;
      if (isOwner) transaction.delete(key);
      return Number(isOwner);
    });
  }

  deleteDeduplicationKey(deduplicationId: string): Promise<number> {
    return this.#delete(ownerKey(this.qualifiedName, deduplicationId));
  }

  async #delete(key: EntryKey): Promise<number> {
    return (await this.with((store) => store.count([{ delete: key }])))[0] ?? 0;
  }

  // Whole lists

  /** This and the next method resolve with 1 if there may be more jobs. BullMQ then calls them again. */
  retryFinishedJobs(
    state: FinishedState = 'failed',
    max = 1_000,
    untilMs: number = Date.now(),
  ): Promise<number> {
    return this.#enqueueAll({ state, to: Number(untilMs) }, Number(max));
  }

  promoteJobs(max = 1_000): Promise<number> {
    return this.#enqueueAll({ state: 'delayed' }, Number(max));
  }

  /** As in Redis, the jobs lose their priority for this attempt. */
  async #enqueueAll(list: JobList, max: number): Promise<number> {
    const visit = async (transaction: Transaction, job: Job): Promise<boolean> => {
      if (list.state !== 'delayed') await reopen(transaction, job);
      enqueue(transaction, job, 'back', 0);
      emitWaiting(transaction, job, list.state);
      return true;
    };
    const ids = await this.with((store) => sweep(store, this.qualifiedName, list, { max, visit }));
    return Number(ids.length >= max);
  }

  drain(withDelayed: boolean): Promise<void> {
    return this.with(async (store) => {
      for (const state of withDelayed ? (['waiting', 'delayed'] as const) : (['waiting'] as const))
        await removeAll(store, this.qualifiedName, { state }, isNextOfScheduler);
    });
  }

  cleanJobsByState(name: string, untilMs: number, limit = 0): Promise<string[]> {
    return this.with((store) => clean(store, this.qualifiedName, name, untilMs, Number(limit)));
  }

  async obliterate({ force }: { force: boolean }): Promise<number> {
    if (!(await this.hasQueueMetaField('paused')))
      throw new Error('Cannot obliterate non-paused queue');
    if (!force && (await this.getCounts(['active']))[0] !== 0)
      throw new Error('Cannot obliterate queue with active jobs');
    const states = [
      'active',
      'ended',
      'delayed',
      'completed',
      'waiting',
      'failed',
      'waiting-children',
    ] as const;
    await this.with(async (store) => {
      for (const state of states) await removeAll(store, this.qualifiedName, { state });
      await store.clearQueue(this.qualifiedName);
    });
    return 0;
  }

  /** A job is always in a list, because its state is a field of its tuple. */
  removeOrphanedJobs(): Promise<number> {
    return Promise.resolve(0);
  }

  /** Only old versions of BullMQ on Redis had that key. */
  removeDeprecatedPriorityKey(): Promise<number> {
    return Promise.resolve(0);
  }

  // Schedulers

  addJobScheduler(
    id: string,
    nextMs: number,
    data: string,
    templateOptions: JobsOptions,
    options: RepeatableOptions,
    jobOptions: JobsOptions,
  ): Promise<[string, number]> {
    const upsert = { nextMs, data, templateOptions, options, jobOptions };
    return this.#inTurn(id, (transaction) => upsertScheduler(transaction, this.key(id), upsert));
  }

  updateJobSchedulerNextMillis(
    id: string,
    nextMs: number,
    _data: string,
    options: JobsOptions,
    producerId?: string,
  ): Promise<string | null> {
    return this.#inTurn(id, (transaction) =>
      advanceScheduler(transaction, this.key(id), nextMs, options, producerId),
    );
  }

  /** Resolves with 0 if it existed, as in Redis. */
  async removeJobScheduler(id: string): Promise<number> {
    return Number(
      !(await this.#inTurn(id, (transaction) => removeScheduler(transaction, this.key(id)))),
    );
  }

  // Settings

  /** Resolves with the number of new fields. */
  setQueueMeta(values: Record<string, string | number>): Promise<number> {
    const texts = Object.fromEntries(
      Object.entries(values).map(([name, value]) => [name, String(value)]),
    );
    return this.#changeMeta(texts);
  }

  /** Resolves with the number of removed fields. */
  removeQueueMetaFields(names: string[]): Promise<number> {
    return this.#changeMeta(Object.fromEntries(names.map((name) => [name, undefined])));
  }

  async pause(isPaused: boolean): Promise<void> {
    await this.#changeMeta({ paused: isPaused ? '1' : undefined }, isPaused ? 'paused' : 'resumed');
  }

  #changeMeta(changes: Partial<Meta>, event?: string): Promise<number> {
    const queue = this.qualifiedName;
    const key = entryKey(queue, 'meta');
    const body = async (transaction: Transaction): Promise<number> => {
      const before = decodeMeta(await transaction.entry(key));
      const text = JSON.stringify({ ...before, ...changes });
      if (event !== undefined) transaction.emit(queue, { event });
      if (text === JSON.stringify(before)) return 0;
      transaction.put(key, { text });
      // A higher limit, or the end of a pause, can let a job start.
      if (['paused', 'concurrency', 'max'].some((name) => name in before)) transaction.wake(queue);
      return Math.abs(Object.keys(JSON.parse(text)).length - Object.keys(before).length);
    };
    return this.with((store) => store.inTurn(`meta ${queue}`, () => transact(store, body)));
  }

  async setRateLimit(durationMs: number): Promise<void> {
    // No limit is higher, and adding to it stays exact.
    const put = [...entryKey(this.qualifiedName, 'limiter'), 2 ** 52, ''];
    await this.with((store) => store.atomic([{ put, leaseMs: toLeaseMs(durationMs) }]));
  }

  removeRateLimitKey(): Promise<number> {
    return this.#delete(entryKey(this.qualifiedName, 'limiter'));
  }
}

/** Forgets how a job has finished, because it will run again. */
async function reopen(transaction: Transaction, job: Job): Promise<void> {
  await childRetried(transaction, job);
  job.processedOn = null;
  delete job.details.finishedOn;
  if (job.state === 'failed') delete job.details.failedReason;
  else job.result = null;
}
