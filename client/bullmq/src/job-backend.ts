/** The part of a backend that adds jobs, and changes or shows a single one. */
import type {
  DependenciesOpts,
  JobJson,
  JobProgress,
  JobState,
  MinimalJob,
  ParentKeyOpts,
  RetryOptions,
} from 'bullmq';
import { type Addition, add, addMany } from './add.ts';
import * as admin from './admin.ts';
import { changeJob } from './calls.ts';
import { ConnectedBackend } from './connected-backend.ts';
import { failure } from './failure.ts';
import { delayed, detailsWith, type JobPlace, jsonOf } from './job.ts';
import * as queries from './queries.ts';

export class JobBackend extends ConnectedBackend {
  // Adding jobs

  async addJob(job: JobJson, jobId: string, parent?: ParentKeyOpts): Promise<string> {
    const [result] = await this.#add([this.#addition(job, jobId, parent)]);
    if (typeof result === 'number') {
      const parentKey = parent?.parentKey;
      throw failure(result, { command: 'addJob', id: jobId, parentKey });
    }
    return result as string;
  }

  async addJobs(
    entries: { job: JobJson; jobId: string; parentKeyOpts?: ParentKeyOpts }[],
  ): Promise<string[]> {
    if (entries.length === 0) return [];
    const additions = entries.map(({ job, jobId, parentKeyOpts }) =>
      this.#addition(job, jobId, parentKeyOpts),
    );
    const results = await this.with((connection) => addMany(connection, additions));
    return results.map(String);
  }

  async addFlow(
    entries: {
      jobData: JobJson;
      jobId: string;
      parentKeyOpts: ParentKeyOpts;
      prefix: string;
      queueName: string;
    }[],
  ): Promise<[Error | null, string | number][]> {
    const additions = entries.map(({ jobData, jobId, parentKeyOpts, prefix, queueName }) => ({
      ...this.#addition(jobData, jobId, parentKeyOpts),
      queue: `${prefix}:${queueName}`,
      isRandomId: !jobData.opts?.jobId,
    }));
    return (await this.#add(additions)).map((result) => [null, result]);
  }

  #addition(job: JobJson, jobId: string, parent: ParentKeyOpts = {}): Addition {
    const id = jobId || job.id || '';
    const { parentKey = job.parentKey, addToWaitingChildren } = parent;
    const waitsForChildren = addToWaitingChildren;
    return { queue: this.qualifiedName, job, id, parentKey, waitsForChildren };
  }

  #add(additions: readonly Addition[]): ReturnType<typeof add> {
    return this.with((connection) => add(connection, additions));
  }

  // Changing a job

  retryFinishedJob<T, R, N extends string>(
    job: MinimalJob<T, R, N>,
    state: 'failed' | 'completed',
    opts: RetryOptions = {},
  ): Promise<void> {
    return this.with((connection) =>
      admin.retryFinished(connection, this.qualifiedName, job.id ?? '', state, opts),
    );
  }

  promote(id: string): Promise<void> {
    return this.with((connection) => admin.promoteJob(connection, this.qualifiedName, id));
  }

  changeDelay(id: string, delay: number): Promise<void> {
    return this.with((connection) =>
      admin.moveJob(connection, this.qualifiedName, id, 'changeDelay', ['delayed'], (job) =>
        delayed({ ...job, details: detailsWith(job, { delay }) }, 'delayed', Date.now() + delay),
      ),
    );
  }

  changePriority(id: string, priority = 0, lifo = false): Promise<void> {
    return this.with((connection) =>
      admin.changePriority(connection, this.qualifiedName, id, priority, lifo),
    );
  }

  #place(id = ''): JobPlace {
    return { queue: this.qualifiedName, id };
  }

  updateData<T, R, N extends string>(job: MinimalJob<T, R, N>, data: T): Promise<void> {
    const text = JSON.stringify(data === undefined ? {} : data);
    return this.with((connection) =>
      changeJob(connection, this.#place(job.id), 'updateData', { data: text }),
    );
  }

  updateProgress(id: string, progress: JobProgress): Promise<void> {
    return this.with((connection) =>
      changeJob(connection, this.#place(id), 'updateProgress', { details: { progress } }),
    );
  }

  remove(id: string, withChildren: boolean): Promise<number> {
    return this.with((connection) =>
      admin.removeJob(connection, this.qualifiedName, id, withChildren),
    );
  }

  removeUnprocessedChildren(id: string): Promise<void> {
    return this.with((connection) =>
      admin.removeWaitingChildren(connection, this.qualifiedName, id),
    );
  }

  removeChildDependency(id: string, parentKey: string): Promise<boolean> {
    return this.with((connection) =>
      admin.leaveParent(connection, this.qualifiedName, id, parentKey),
    );
  }

  // The log of a job

  addLog(id: string, line: string, keep?: number): Promise<number> {
    return this.with(async (connection) => {
      await connection.mark(this.#place(id));
      return await queries.addLog(connection.space, this.qualifiedName, id, line, keep);
    });
  }

  clearLogs(id: string, keep?: number): Promise<void> {
    return this.with(({ space }) => queries.clearLogs(space, this.qualifiedName, id, keep));
  }

  getJobLogs(
    id: string,
    start: number,
    end: number,
    asc: boolean,
  ): Promise<{ logs: string[]; count: number }> {
    return this.with(({ space }) =>
      queries.readLogs(space, this.qualifiedName, id, start, end, asc),
    );
  }

  // Queries about a job

  async getJobData(id: string): Promise<JobJson | undefined> {
    const job = await this.with(async (connection) => {
      const found = await queries.findJob(connection.space, this.qualifiedName, id);
      // Its tuple may not be marked yet.
      const own = found?.state === 'active' ? connection.held(found.queue, id) : undefined;
      return own?.job ?? found;
    });
    return job && jsonOf(job);
  }

  async getState(id: string): Promise<JobState | 'unknown'> {
    const job = await this.with(({ space }) => queries.findJob(space, this.qualifiedName, id));
    return queries.stateName(job) as JobState | 'unknown';
  }

  isJobInState(state: string, id: string): Promise<boolean> {
    return this.with(async ({ space }) => {
      const job = await queries.findJob(space, this.qualifiedName, id);
      return job !== undefined && queries.statesOf(state).includes(job.state);
    });
  }

  async isFinished(id: string, withValue?: boolean): Promise<number | [number, string]> {
    const job = await this.with(({ space }) => queries.findJob(space, this.qualifiedName, id));
    let found: [number, string] = [0, ''];
    if (job === undefined) found = [-1, `Missing key for job ${this.toKey(id)}. isFinished`];
    else if (job.state === 'completed') found = [1, job.details.returnvalue ?? 'null'];
    else if (job.state === 'failed') found = [2, job.details.failedReason ?? ''];
    return withValue === true ? found : found[0];
  }

  // Its children

  #family(id: string): ReturnType<typeof queries.family> {
    return this.with(({ space }) => queries.family(space, this.qualifiedName, id));
  }

  async getDependencyCounts(id: string, types: string[]): Promise<number[]> {
    return queries.childCounts(await this.#family(id), types);
  }

  async getDependencies(id: string, opts: DependenciesOpts): Promise<Record<string, never>> {
    return queries.children(await this.#family(id), opts) as Record<string, never>;
  }

  async getProcessedChildrenValues(id: string): Promise<Record<string, string>> {
    return (await this.#family(id)).processed;
  }

  async getIgnoredChildrenFailures(id: string): Promise<Record<string, string>> {
    return (await this.#family(id)).ignored;
  }

  async paginate(
    key: string,
    opts: { start: number; end: number; fetchJobs?: boolean },
  ): Promise<queries.Page> {
    const isProcessed = key.endsWith(':processed');
    const id = key.slice(this.qualifiedName.length + 1, key.lastIndexOf(':'));
    const family = await this.#family(id);
    const kind = isProcessed ? 'processed' : 'unprocessed';
    return await this.with(({ space }) => queries.childPage(space, family, kind, opts));
  }
}
