/** The methods of a backend that only read. */
import type { IndexRange, SelectedTuple, Statement, Writable } from '@tuplet/client';
import type { DependenciesOpts, IQueueBackend, JobJson, JobState, JobType } from 'bullmq';
import { ConnectedBackend } from './connected-backend.ts';
import { ownerKey } from './deduplication.ts';
import { readMetrics } from './metrics.ts';
import type { SchedulerFields } from './schedulers.ts';
import type { Store } from './store.ts';
import {
  column,
  decodeEntry,
  decodeJob,
  type Entry,
  type EntryPrefix,
  entries,
  entryKey,
  frontRank,
  headFields,
  type Job,
  type JobKey,
  jobJson,
  jobKey,
  jobTag,
  listName,
  lists,
  type Meta,
  type PartKind,
  parseKey,
  parts,
  schedulerKey,
  wellFormed,
} from './tuples.ts';

type Dependencies = Awaited<ReturnType<IQueueBackend['getDependencies']>>;
type Page = Awaited<ReturnType<IQueueBackend['paginate']>>;

/** By the names of BullMQ. */
const childKinds = {
  processed: 'processed',
  unprocessed: 'child-pending',
  ignored: 'ignored',
  failed: 'child-failed',
} as const satisfies Record<string, PartKind>;
/** How many children a page has by default, as in Redis. */
const childrenPerPage = 20;

export class ReadingBackend extends ConnectedBackend {
  protected key(id: string | undefined): JobKey {
    return { queue: this.qualifiedName, id: wellFormed(id) };
  }

  // Jobs

  getJobData(id: string): Promise<JobJson | undefined> {
    return this.with((store) => readJob(store, this.key(id)).then((job) => job && jobJson(job)));
  }

  async getState(id: string): Promise<JobState | 'unknown'> {
    const read = jobKey(this.key(id));
    const [tuple] = await this.with((store) => store.select({ read, fields: headFields }));
    if (tuple === undefined) return 'unknown';
    // A worker without BullMQ has it.
    if (tuple.isClaimed) return 'active';
    const name = listName(decodeJob(tuple.fields));
    return name === 'wait' ? 'waiting' : (name as JobState);
  }

  async isJobInState(state: string, id: string): Promise<boolean> {
    if (lists[state] === undefined && state !== 'paused')
      throw new Error(`Unknown job state: ${state}`);
    return (await this.getState(id)) === (state === 'wait' ? 'waiting' : state);
  }

  async isFinished(id: string, withValue = false): Promise<number | [number, string]> {
    const job = await this.with((store) => readJob(store, this.key(id)));
    let answer: [number, string?] = [0];
    if (job === undefined) answer = [-1, `Missing key for job ${this.toKey(id)}. isFinished`];
    else if (job.state === 'completed') answer = [1, job.result as string];
    else if (job.state === 'failed') answer = [2, job.details.failedReason ?? ''];
    return withValue ? (answer as [number, string]) : answer[0];
  }

  getJobLogs(
    id: string,
    start: number,
    end: number,
    isAscending: boolean,
  ): Promise<{ logs: string[]; count: number }> {
    const prefix = parts(this.key(id), 'log');
    return this.with(async (store) => {
      const [lines, [count = 0]] = await Promise.all([
        slice(store, prefix, { descending: !isAscending }, start, end),
        store.count([{ count: prefix }]),
      ]);
      return { logs: lines.map((line) => decodeEntry(line).text), count };
    });
  }

  async getDeduplicationJobId(id: string): Promise<string | null> {
    return (
      (await this.with((store) => store.entry(ownerKey(this.qualifiedName, id))))?.text ?? null
    );
  }

  // Lists

  /** With `delayedUntilMs`, counts only the delayed jobs that are due before that. */
  getCounts(types: JobType[], delayedUntilMs?: number): Promise<number[]> {
    const queue = this.qualifiedName;
    const statements = types.map((type): Statement[] => {
      const { state, from, to } = lists[type] ?? {};
      if (state === undefined)
        return type === 'repeat' ? [{ count: entries(queue, 'scheduler') }] : [];
      const isLimited = state === 'delayed' && delayedUntilMs !== undefined;
      const own = {
        count: [jobTag, queue, state],
        range: { from, to: isLimited ? delayedUntilMs - 1 : to },
      };
      return state === 'active' ? [own, { count: [jobTag, queue, 'ended'] }] : [own];
    });
    return this.with(async (store) => {
      const counts = await store.count(statements.flat());
      return statements.map(({ length }) =>
        counts.splice(0, length).reduce((sum, each) => sum + each, 0),
      );
    });
  }

  getCountsPerPriority(priorities: number[]): Promise<number[]> {
    const count = [jobTag, this.qualifiedName, 'waiting'];
    return this.with((store) =>
      store.count(priorities.map((to) => ({ count, range: { from: to - frontRank, to } }))),
    );
  }

  getRanges(types: JobType[], start = 0, end = 1, isAscending = false): Promise<[string][]> {
    const idsOf = async (store: Store, type: JobType): Promise<string[]> => {
      const { state, from, to } = lists[type] ?? {};
      if (state === undefined) return [];
      const range = { from, to, descending: !isAscending };
      const jobs = await slice(
        store,
        [jobTag, this.qualifiedName, state],
        range,
        start,
        end,
        column.id + 1,
      );
      const ids = jobs.map(({ fields }) => String(fields[column.id]));
      // BullMQ reverses those that are lists in Redis.
      return isAscending && (to === 0 || state === 'active') ? ids.reverse() : ids;
    };
    return this.with((store) => Promise.all(types.map((type) => idsOf(store, type)))) as Promise<
      [string][]
    >;
  }

  // Children

  getDependencyCounts(id: string, types: string[]): Promise<number[]> {
    const kindOf = (type: string): PartKind =>
      childKinds[type as keyof typeof childKinds] ?? 'child-failed';
    return this.with((store) =>
      store.count(types.map((type) => ({ count: parts(this.key(id), kindOf(type)) }))),
    );
  }

  async getProcessedChildrenValues(id: string): Promise<Record<string, string>> {
    return textsOf(await this.#entries(parts(this.key(id), 'processed')));
  }

  async getIgnoredChildrenFailures(id: string): Promise<Record<string, string>> {
    return textsOf(await this.#entries(parts(this.key(id), 'ignored')));
  }

  /** A cursor is the number of children on the pages before. */
  async getDependencies(id: string, options: DependenciesOpts = {}): Promise<Dependencies> {
    const names = Object.keys(childKinds) as (keyof typeof childKinds)[];
    const paged = names.filter((name) => options[name]);
    const found: Record<string, unknown> = {};
    for (const name of paged.length > 0 ? paged : names) {
      const { cursor: skip = 0, count = childrenPerPage } = options[name] ?? {};
      const all = await this.#entries(
        parts(this.key(id), childKinds[name]),
        paged.length > 0 ? { skip, limit: count + 1 } : {},
      );
      const page = paged.length > 0 ? all.slice(0, count) : all;
      if (name === 'ignored') found[name] = textsOf(page);
      else if (name !== 'processed') found[name] = page.map((child) => child.name);
      else
        found[name] = Object.fromEntries(page.map((child) => [child.name, JSON.parse(child.text)]));
      const cursorName = `next${name[0]?.toUpperCase()}${name.slice(1)}Cursor`;
      if (paged.length > 0)
        found[cursorName] = all.length > count || name === 'failed' ? skip + count : 0;
    }
    return found;
  }

  /** `key` is that of a job, followed by `:processed` or `:dependencies`. */
  paginate(
    key: string,
    { start, end, fetchJobs }: { start: number; end: number; fetchJobs?: boolean },
  ): Promise<Page> {
    const isProcessed = key.endsWith(':processed');
    const id = key.slice(this.toKey('').length, key.lastIndexOf(':'));
    const prefix = parts(this.key(id), isProcessed ? 'processed' : 'child-pending');
    return this.with(async (store) => {
      const [total = 0] = await store.count([{ count: prefix }]);
      const children = (await slice(store, prefix, {}, start, end)).map(decodeEntry);
      const jobs = await Promise.all(
        (fetchJobs ? children : []).map(({ name }) =>
          readJob(store, parseKey(name, this.qualifiedName)),
        ),
      );
      const items = children.map(({ name, text }) =>
        isProcessed ? { id: name, v: JSON.parse(text) } : { id: name },
      );
      return {
        cursor: '0',
        items,
        total,
        jobs: jobs.flatMap((job) => (job ? [jobJson(job)] : [])),
      };
    });
  }

  #entries(prefix: EntryPrefix, range?: IndexRange): Promise<Entry[]> {
    return this.with(async (store) => (await store.range(prefix, range)).map(decodeEntry));
  }

  // Schedulers

  async getJobScheduler(id: string): Promise<[string[] | null, string | null]> {
    const entry = await this.with((store) => store.entry(schedulerKey(this.key(id))));
    if (entry === undefined) return [null, null];
    return [Object.entries<string>(JSON.parse(entry.text)).flat(), String(entry.number)];
  }

  async getJobSchedulerData(id: string): Promise<SchedulerFields> {
    return JSON.parse(
      (await this.with((store) => store.entry(schedulerKey(this.key(id)))))?.text ?? '{}',
    );
  }

  async isJobScheduler(id: string): Promise<boolean> {
    return (await this.getJobScheduler(id))[0] !== null;
  }

  async getJobSchedulersRange(start: number, end: number, isAscending: boolean): Promise<string[]> {
    const prefix = entries(this.qualifiedName, 'scheduler');
    const all = await this.with((store) =>
      slice(store, prefix, { descending: !isAscending }, start, end),
    );
    return all.map(decodeEntry).flatMap(({ name, number }) => [name, String(number)]);
  }

  async getJobSchedulersCount(): Promise<number> {
    return (await this.getCounts(['repeat']))[0] ?? 0;
  }

  // The queue

  getQueueMeta(): Promise<Meta> {
    return this.with((store) => store.meta(this.qualifiedName));
  }

  async getQueueMetaFields(names: string[]): Promise<(string | null)[]> {
    const meta = await this.getQueueMeta();
    return names.map((name) => meta[name] ?? null);
  }

  async getQueueMetaField(name: string): Promise<string | null> {
    return (await this.getQueueMeta())[name] ?? null;
  }

  async hasQueueMetaField(name: string): Promise<boolean> {
    return (await this.getQueueMetaField(name)) !== null;
  }

  async isMaxed(): Promise<boolean> {
    const [{ concurrency }, [active = 0]] = await Promise.all([
      this.getQueueMeta(),
      this.getCounts(['active']),
    ]);
    return active >= Number(concurrency);
  }

  /** Without any limit: the rest of the window, or -2 if there is none, as in Redis. */
  async getRateLimitTtl(maxJobs?: number): Promise<number> {
    const max = maxJobs || (await this.getQueueMetaField('max'));
    const window = await this.with((store) => store.entry(entryKey(this.qualifiedName, 'limiter')));
    if (max === null) return window?.leaseMs ?? -2;
    return window !== undefined && window.number >= Number(max) ? (window.leaseMs ?? 0) : 0;
  }

  async getMetrics(
    state: 'completed' | 'failed',
    start = 0,
    end = -1,
  ): Promise<[string[], string[], number]> {
    const [counts, points] = await this.with((store) =>
      readMetrics(store, this.qualifiedName, state),
    );
    return [counts, points.slice(start, Number(end) + 1 || undefined), points.length];
  }
}

async function readJob(store: Store, key: JobKey): Promise<Job | undefined> {
  const [tuple] = await store.select({ read: jobKey(key) });
  return tuple && decodeJob(tuple.fields);
}

function textsOf(all: readonly Entry[]): Record<string, string> {
  return Object.fromEntries(all.map(({ name, text }) => [name, text]));
}

/** The tuples from position `start` to `end`, including it. As in Redis, negative positions count from the end. */
async function slice(
  store: Store,
  prefix: readonly Writable[],
  range: IndexRange,
  first: number | string,
  last: number | string,
  fields?: number,
): Promise<SelectedTuple[]> {
  // They often come from the query string of a URL.
  const [start, end] = [Number(first), Number(last)];
  const [count = Number.POSITIVE_INFINITY] = await store.count(
    start < 0 || end < -1 ? [{ count: prefix, range }] : [],
  );
  const skip = start < 0 ? Math.max(0, count + start) : start;
  return store.range(
    prefix,
    { ...range, skip, limit: (end < 0 ? count + end : end) + 1 - skip },
    fields,
  );
}
