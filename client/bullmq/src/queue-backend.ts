/** The part of a backend that concerns a whole queue: its jobs, settings, limits and schedulers. */
import type { FinishedStatus, JobsOptions, RepeatableOptions } from 'bullmq';
import * as admin from './admin.ts';
import { freeId, winnerOf } from './deduplication.ts';
import { publishNow } from './event.ts';
import { JobBackend } from './job-backend.ts';
import { limitedMs, limitOf, setLimit } from './limit.ts';
import { readMetrics } from './metrics.ts';
import * as queries from './queries.ts';
import * as schedulers from './schedulers.ts';
import { changeSettings, readSettings } from './settings.ts';

export class QueueBackend extends JobBackend {
  // Changing many jobs

  pause(isPaused: boolean): Promise<void> {
    return this.with(async ({ space }) => {
      const queue = this.qualifiedName;
      await changeSettings(space, queue, { paused: isPaused ? '1' : undefined });
      await publishNow(space, queue, isPaused ? 'paused' : 'resumed');
    });
  }

  retryFinishedJobs(
    state: FinishedStatus = 'failed',
    count = 1_000,
    timestamp: number = Number.POSITIVE_INFINITY,
  ): Promise<number> {
    return this.with((connection) =>
      admin.moveMany(connection, this.qualifiedName, state, count, timestamp),
    );
  }

  promoteJobs(count = 1_000): Promise<number> {
    return this.with((connection) =>
      admin.moveMany(connection, this.qualifiedName, 'delayed', count, Number.POSITIVE_INFINITY),
    );
  }

  drain(withDelayed: boolean): Promise<void> {
    return this.with((connection) => admin.drain(connection, this.qualifiedName, withDelayed));
  }

  cleanJobsByState(state: string, timestamp: number, limit = 0): Promise<string[]> {
    return this.with((connection) =>
      admin.cleanOld(connection, this.qualifiedName, state, timestamp, limit),
    );
  }

  obliterate({ force }: { force: boolean; count: number }): Promise<number> {
    return this.with(async (connection) => {
      await admin.obliterate(connection, this.qualifiedName, force);
      return 0;
    });
  }

  /** Always 0: a job and its state are one tuple. */
  removeOrphanedJobs(): Promise<number> {
    return Promise.resolve(0);
  }

  // Lists and numbers of jobs

  async getRanges(types: string[], start = 0, end = -1, asc = false): Promise<[string][]> {
    const found = await this.with(({ space }) =>
      queries.idsByType(space, this.qualifiedName, types, start, end, asc),
    );
    return found as unknown as [string][];
  }

  getCounts(types: string[]): Promise<number[]> {
    return this.with(({ space }) => queries.counts(space, this.qualifiedName, types));
  }

  getCountsPerPriority(priorities: number[]): Promise<number[]> {
    return this.with(({ space }) =>
      queries.countsByPriority(space, this.qualifiedName, priorities),
    );
  }

  getMetrics(
    type: 'completed' | 'failed',
    start = 0,
    end = -1,
  ): Promise<[string[], string[], number]> {
    return this.with(({ space }) => readMetrics(space, this.qualifiedName, type, start, end));
  }

  // Settings

  setQueueMeta(values: Record<string, string | number>): Promise<number> {
    const texts = Object.entries(values).map(([name, value]) => [name, `${value}`]);
    return this.#change(Object.fromEntries(texts));
  }

  #change(changes: Record<string, string | undefined>): Promise<number> {
    return this.with(({ space }) => changeSettings(space, this.qualifiedName, changes));
  }

  getQueueMeta(): Promise<Record<string, string>> {
    return this.with(({ space }) => readSettings(space, this.qualifiedName));
  }

  async getQueueMetaField(field: string): Promise<string | null> {
    return (await this.getQueueMeta())[field] ?? null;
  }

  async getQueueMetaFields(fields: string[]): Promise<(string | null)[]> {
    const settings = await this.getQueueMeta();
    return fields.map((field) => settings[field] ?? null);
  }

  removeQueueMetaFields(fields: string[]): Promise<number> {
    return this.#change(Object.fromEntries(fields.map((field) => [field, undefined])));
  }

  async hasQueueMetaField(field: string): Promise<boolean> {
    return (await this.getQueueMetaField(field)) !== null;
  }

  // Limits

  isMaxed(): Promise<boolean> {
    return this.with(async ({ space }) => {
      const { concurrency } = await readSettings(space, this.qualifiedName);
      if (concurrency === undefined) return false;
      const [active = 0] = await queries.counts(space, this.qualifiedName, ['active']);
      return active >= Number(concurrency);
    });
  }

  setRateLimit(ms: number): Promise<void> {
    return this.with(({ space }) => setLimit(space, this.qualifiedName, ms));
  }

  removeRateLimitKey(): Promise<number> {
    return this.with(async ({ space }) => {
      const limit = limitOf(this.qualifiedName);
      return (await space.cancel(limit)) as number;
    });
  }

  getRateLimitTtl(max?: number): Promise<number> {
    return this.with(async ({ space }) => {
      const settings = await readSettings(space, this.qualifiedName);
      return await limitedMs(space, this.qualifiedName, settings, max);
    });
  }

  /** Redis only. */
  removeDeprecatedPriorityKey(): Promise<number> {
    return Promise.resolve(0);
  }

  // Deduplication

  async getDeduplicationJobId(id: string): Promise<string | null> {
    const winner = await this.with((connection) =>
      winnerOf(connection.space, this.qualifiedName, id),
    );
    return winner ?? null;
  }

  removeDeduplicationKey(id: string, jobId: string): Promise<number> {
    return this.with(({ space }) => freeId(space, this.qualifiedName, id, jobId));
  }

  deleteDeduplicationKey(id: string): Promise<number> {
    return this.with(({ space }) => freeId(space, this.qualifiedName, id));
  }

  // Job schedulers

  addJobScheduler(
    id: string,
    nextMillis: number,
    data: string,
    opts: JobsOptions,
    options: RepeatableOptions,
    jobOpts: JobsOptions,
  ): Promise<[string, number]> {
    const template = { data: data || '{}', opts: opts ?? {} };
    return this.with((connection) =>
      schedulers.setScheduler(
        connection,
        this.qualifiedName,
        id,
        nextMillis,
        template,
        options,
        jobOpts,
      ),
    );
  }

  updateJobSchedulerNextMillis(
    id: string,
    nextMillis: number,
    data: string,
    opts: JobsOptions,
    producerId?: string,
  ): Promise<string | null> {
    return this.with((connection) =>
      schedulers.continueScheduler(
        connection,
        this.qualifiedName,
        id,
        nextMillis,
        data,
        opts,
        producerId,
      ),
    );
  }

  async removeJobScheduler(id: string): Promise<number> {
    const isRemoved = await this.with((connection) =>
      schedulers.removeScheduler(connection, this.qualifiedName, id),
    );
    return isRemoved ? 0 : 1;
  }

  #scheduler(id: string): ReturnType<typeof schedulers.readScheduler> {
    return this.with(({ space }) => schedulers.readScheduler(space, this.qualifiedName, id));
  }

  async getJobScheduler(id: string): Promise<[string[] | null, string | null]> {
    const found = await this.#scheduler(id);
    if (found === undefined) return [null, null];
    return [Object.entries(found.info).flat(), `${found.at}`];
  }

  async isJobScheduler(id: string): Promise<boolean> {
    return (await this.#scheduler(id)) !== undefined;
  }

  async getJobSchedulerData(id: string): Promise<Record<string, string>> {
    return (await this.#scheduler(id))?.info ?? {};
  }

  async getJobSchedulersRange(start: number, end: number, asc: boolean): Promise<string[]> {
    const all = await this.with(({ space }) =>
      schedulers.listSchedulers(space, this.qualifiedName),
    );
    if (!asc) all.reverse();
    const some = all.slice(start, end < 0 ? all.length + end + 1 : end + 1);
    return some.flatMap(([id, at]) => [id, `${at}`]);
  }

  getJobSchedulersCount(): Promise<number> {
    return this.with(
      async ({ space }) => (await schedulers.listSchedulers(space, this.qualifiedName)).length,
    );
  }
}
