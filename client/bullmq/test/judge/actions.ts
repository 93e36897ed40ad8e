/** What a step of a program can do. */
import type { FlowProducer, Job, JobNode, Queue, Worker } from 'bullmq';
import { type ObservedQueue, type State, states } from './application.ts';
import { clock, dayMs, longMs, shortMs } from './clock.ts';
import type { Inputs } from './inputs.ts';
import type { Store } from './stores.ts';

type Method<Target, Name extends keyof Target> = Extract<Target[Name], (...all: never) => unknown>;

/** The objects that a step has drawn. */
export interface StepContext {
  readonly random: Inputs;
  readonly store: Store;
  readonly all: readonly ObservedQueue[];
  readonly observed: ObservedQueue;
  readonly queue: Queue;
  readonly worker: Worker;
  readonly flows: FlowProducer;
  /** Calls a method, and records the call with its result or error. Undefined after an error. */
  call<Target extends object, Name extends keyof Target & string>(
    target: Target,
    name: Name,
    ...args: Parameters<Method<Target, Name>>
  ): Promise<Awaited<ReturnType<Method<Target, Name>>> | undefined>;
  /** Replaces the recorded result of the last call, to remove what Redis leaves open. */
  amend(result: unknown): void;
  /** Adds a line to the program's listing. */
  note(text: string): void;
  /** Draws a job, mostly one in these states. Sometimes the object is outdated. */
  job(...preferred: State[]): Promise<Job | undefined>;
}

type Action = (step: StepContext) => Promise<unknown>;
type Table = Record<string, readonly [weight: number, action: Action]>;

const onJob =
  (preferred: State[], action: (step: StepContext, job: Job) => Promise<unknown>): Action =>
  async (step) => {
    const job = await step.job(...preferred);
    if (job !== undefined) await action(step, job);
  };

/** Mostly the token of the job's last lock. "0" skips the check of some calls. */
function drawToken({ random, observed }: StepContext, job: Job): string {
  const own = observed.held.get(job.id ?? '')?.token ?? 'none';
  return random.chance(1, 10) ? random.pick(['wrong', '0']) : own;
}

/** TTLs run in real time, so only their days are compared. */
function inDays(ms: unknown): unknown {
  return typeof ms === 'number' && ms > 0 ? `${Math.round(ms / dayMs)} days` : ms;
}

function hold({ observed }: StepContext, job: Job | undefined): void {
  if (job?.id !== undefined && (job.token || !observed.held.has(job.id)))
    observed.held.set(job.id, job);
}

async function add(step: StepContext, ttlMs?: number): Promise<void> {
  const { random, call, queue } = step;
  const parent = random.uses('parent', 4)
    ? await step.job('active', 'waiting-children')
    : undefined;
  const options = random.jobOptions(parent !== undefined);
  if (parent?.id) options.parent = { id: parent.id, queue: parent.queueQualifiedName };
  if (ttlMs) options.deduplication = { id: 'd1', ttl: ttlMs, extend: random.flag() };
  hold(step, await call(queue, 'add', random.text(), random.data(), options));
}

async function take(step: StepContext): Promise<Job | undefined> {
  const { random, call, amend, worker } = step;
  // A limited worker would not ask the store again for days.
  worker['limitUntil'] = 0;
  const job = await call(worker, 'getNextJob', `token-${random.below(1_000)}`, { block: false });
  const limit = inDays(Math.max(0, worker['limitUntil'] - clock.now()));
  amend({ job, limit, nextDelayedAt: worker['blockUntil'] });
  hold(step, job);
  return job;
}

async function finish(step: StepContext, job: Job, fails: boolean): Promise<void> {
  const { random, call, amend, worker } = step;
  const [token, fetchNext] = [drawToken(step, job), random.chance(1, 3)];
  const name = random.chance(1, 6) ? 'UnrecoverableError' : 'Error';
  const error = Object.assign(new Error(random.text()), { name, stack: `at ${random.text()}` });
  // Only a worker has the options that taking the next job needs.
  const fetches = fetchNext && 'getNextJob' in job['queue'];
  const next = fails
    ? await call(job, 'moveToFailed', error, token, fetches)
    : await call(job, 'moveToCompleted', random.data(), token, fetches);
  if (!Array.isArray(next)) return;
  const [data, id, limitMs, nextDelayedAt] = next;
  const taken = await worker['nextJobFromJobData'](data, id, token);
  amend({ job: taken, limit: inDays(limitMs || 0), nextDelayedAt: nextDelayedAt || 0 });
  hold(step, taken);
}

const producing: Table = {
  add: [20, (step) => add(step)],
  addWithShortDeduplication: [1, (step) => add(step, shortMs).then(clock.outwait)],
  addBulk: [
    4,
    ({ random, call, queue }) => {
      const draw = () => ({ name: random.text(), data: random.data(), opts: random.jobOptions() });
      return call(queue, 'addBulk', Array.from({ length: random.below(6) }, draw));
    },
  ],
  addFlow: [
    7,
    ({ random, call, flows, all }) => {
      const draw = () => random.flow(all.map(({ name }) => name));
      return random.chance(3, 4)
        ? call(flows, 'add', draw())
        : call(flows, 'addBulk', [draw(), draw()]);
    },
  ],
  upsertJobScheduler: [
    4,
    ({ random, call, queue }) => {
      const template = { name: random.text(), data: random.data(), opts: random.templateOptions() };
      const [id, repeat] = [random.schedulerId(), random.repeatOptions()];
      return call(queue, 'upsertJobScheduler', id, repeat, random.flag() ? template : undefined);
    },
  ],
  removeJobScheduler: [1, (s) => s.call(s.queue, 'removeJobScheduler', s.random.schedulerId())],
};

const working: Table = {
  take: [14, take],
  process: [16, (s) => take(s).then((job) => job && finish(s, job, s.random.chance(2, 5)))],
  complete: [6, onJob(['active'], (s, job) => finish(s, job, false))],
  fail: [6, onJob(['active'], (s, job) => finish(s, job, true))],
  moveToDelayed: [
    3,
    onJob(['active'], (s, job) =>
      s.call(job, 'moveToDelayed', clock.now() + s.random.delayMs(), drawToken(s, job)),
    ),
  ],
  moveToWait: [
    3,
    onJob(['active'], async (s, job) => {
      const limitMs = await s.call(job, 'moveToWait', drawToken(s, job));
      if (limitMs !== undefined) s.amend(inDays(limitMs));
    }),
  ],
  moveToWaitingChildren: [
    3,
    onJob(['active'], async (s, job) => {
      const other = s.random.chance(1, 4) ? await s.job() : undefined;
      const options = other?.id ? { child: { id: other.id, queue: other.queueQualifiedName } } : {};
      await s.call(job, 'moveToWaitingChildren', drawToken(s, job), options);
    }),
  ],
  extendLock: [
    2,
    onJob(['active'], (s, job) =>
      s.random.flag()
        ? s.call(job, 'extendLock', drawToken(s, job), longMs)
        : s.call(s.worker, 'extendJobLocks', [job.id ?? ''], [drawToken(s, job)], longMs),
    ),
  ],
  stall: [
    4,
    onJob(['active'], async (s, job) => {
      await s.call(job, 'extendLock', drawToken(s, job), shortMs);
      await clock.outwait();
      if (s.random.chance(1, 3)) await finish(s, job, s.random.flag());
      // The first check only marks the active jobs.
      const first = await s.call(s.worker.getBackend(), 'moveStalledJobsToWait');
      s.amend(first && 'checked');
      await clock.outwait();
      const second = await s.call(s.worker.getBackend(), 'moveStalledJobsToWait');
      s.amend({ stalled: first && second && [...first, ...second] });
    }),
  ],
  advanceClock: [
    8,
    async ({ random, note }) => {
      const ms = random.pick([1, 999, 1_000, 1_000, 5_000, 60_000, 180_000]);
      note(`${ms} ms pass`);
      clock.advance(ms);
    },
  ],
};

const finished = ['failed', 'completed'] as const;
const changing: Table = {
  retry: [
    3,
    onJob([...finished], ({ random, call }, job) => {
      const options = { resetAttemptsMade: random.flag(), resetAttemptsStarted: random.flag() };
      return call(job, 'retry', random.pick(finished), options);
    }),
  ],
  promote: [2, onJob(['delayed'], (s, job) => s.call(job, 'promote'))],
  changeDelay: [2, onJob(['delayed'], (s, job) => s.call(job, 'changeDelay', s.random.delayMs()))],
  changePriority: [
    3,
    onJob(['waiting', 'prioritized', 'delayed'], ({ random, call }, job) =>
      call(job, 'changePriority', { priority: random.priority(), lifo: random.flag() }),
    ),
  ],
  updateData: [2, onJob([], (s, job) => s.call(job, 'updateData', s.random.data()))],
  updateProgress: [
    2,
    onJob(['active'], ({ random, call }, job) =>
      call(job, 'updateProgress', random.pick([50, true, random.text(), { at: random.data() }])),
    ),
  ],
  log: [
    5,
    onJob([], async ({ random, call }, job) => {
      for (let lines = random.between(1, 4); lines > 0; lines--)
        await call(job, 'log', random.text());
      if (random.chance(1, 4)) await call(job, 'clearLogs', random.below(3));
    }),
  ],
  remove: [
    4,
    onJob([], ({ random, call, queue }, job) =>
      random.flag()
        ? call(job, 'remove', { removeChildren: random.flag() })
        : call(queue, 'remove', job.id ?? '', { removeChildren: random.flag() }),
    ),
  ],
  removeChildDependency: [2, onJob([], (s, job) => s.call(job, 'removeChildDependency'))],
  removeUnprocessedChildren: [
    1,
    onJob(['waiting-children'], (s, job) => s.call(job, 'removeUnprocessedChildren')),
  ],
  removeDeduplicationKey: [
    1,
    onJob([], ({ random, call, queue }, job) =>
      random.flag()
        ? call(job, 'removeDeduplicationKey')
        : call(queue, 'removeDeduplicationKey', random.deduplicationId()),
    ),
  ],
};

const cleanable = ['completed', 'failed', 'wait', 'active', 'prioritized', 'delayed'] as const;
const managing: Table = {
  pause: [3, (s) => s.call(s.queue, s.random.chance(1, 3) ? 'pause' : 'resume')],
  globalConcurrency: [
    2,
    ({ random, call, queue }) =>
      random.flag()
        ? call(queue, 'setGlobalConcurrency', random.between(1, 3))
        : call(queue, 'removeGlobalConcurrency'),
  ],
  globalRateLimit: [
    2,
    ({ random, call, queue }) =>
      random.flag()
        ? // As long as a worker's: since BullMQ 6.9, this duration wins, and before that the other.
          call(queue, 'setGlobalRateLimit', random.between(1, 5), longMs)
        : call(queue, 'removeGlobalRateLimit'),
  ],
  rateLimit: [
    2,
    (s) => s.call(s.queue, 'rateLimit', s.random.pick([shortMs, longMs])).then(clock.outwait),
  ],
  removeRateLimitKey: [3, (s) => s.call(s.queue, 'removeRateLimitKey')],
  retryJobs: [
    2,
    ({ random, call, queue }) => {
      const [state, count] = [random.pick(finished), random.pick([1, 2, 1_000])];
      return call(queue, 'retryJobs', { state, count, timestamp: clock.now() - random.delayMs() });
    },
  ],
  promoteJobs: [1, (s) => s.call(s.queue, 'promoteJobs', { count: s.random.pick([1, 2, 1_000]) })],
  clean: [
    3,
    ({ random, call, queue }) =>
      call(queue, 'clean', random.delayMs(), random.below(4), random.pick(cleanable)),
  ],
  drain: [1, (s) => s.call(s.queue, 'drain', s.random.flag())],
  obliterate: [
    1,
    ({ random, call, queue }) =>
      call(queue, 'obliterate', { force: random.flag(), count: random.pick([2, 1_000]) }),
  ],
};

/** Lists a flow by id: Redis returns children in any order. */
function flatten(node: JobNode | undefined): [string, Job][] {
  if (!node?.job) return [];
  const own: [string, Job] = [`${node.job.queueName}:${node.job.id}`, node.job];
  return [own, ...(node.children ?? []).flatMap(flatten)];
}

const reading: Table = {
  getJobs: [
    5,
    async ({ random, call, queue }) => {
      const types = Array.from({ length: random.pick([0, 1, 1, 1, 2]) }, () => random.pick(states));
      await call(queue, 'getJobs', types, ...random.range(), random.flag());
      await call(queue, 'getRanges', [random.pick(states)], ...random.range(), random.flag());
    },
  ],
  getQueue: [
    4,
    async ({ random, call, amend, queue }) => {
      const limitMs = await call(queue, 'getRateLimitTtl', random.below(3) || undefined);
      if (limitMs !== undefined) amend(inDays(limitMs));
      for (const name of ['count', 'isPaused', 'isMaxed', 'getMeta'] as const)
        await call(queue, name);
      await call(queue, 'getGlobalConcurrency');
      await call(queue, 'getGlobalRateLimit');
      await call(queue, 'getDelayedCount', clock.now() + random.delayMs());
      await call(queue, 'getCountsPerPriority', [0, 1, random.priority()]);
      await call(queue, 'getDeduplicationJobId', random.deduplicationId());
      await call(queue, 'getMetrics', random.pick(finished), ...random.range());
    },
  ],
  getJobSchedulers: [
    2,
    async ({ random, call, queue }) => {
      await call(queue, 'getJobSchedulers', ...random.range(), random.flag());
      await call(queue, 'getJobScheduler', random.schedulerId());
      await call(queue, 'getJobSchedulersCount');
    },
  ],
  getJob: [
    3,
    onJob(['waiting-children', 'active'], async ({ random, call, amend, queue, flows }, job) => {
      const id = job.id ?? '';
      await call(queue, 'getJobLogs', id, ...random.range(), random.flag());
      await call(job, random.pick(['isWaiting', 'isActive', 'isDelayed', 'isWaitingChildren']));
      await call(job, random.pick(['isCompleted', 'isFailed']));
      await call(job, random.pick(['getChildrenValues', 'getIgnoredChildrenFailures']));
      await call(job, 'getDependenciesCount');
      const type = random.pick(['processed', 'pending'] as const);
      const page = await call(queue, 'getDependencies', id, type, 0, -1);
      if (page) amend([page.total, Object.fromEntries(page.items.map((each) => [each.id, each]))]);
      const flow = await call(flows, 'getFlow', { id, queueName: queue.name, maxChildren: 100 });
      if (flow) amend(Object.fromEntries(flatten(flow)));
    }),
  ],
};

const disturbing: Table = {
  reopen: [
    1,
    async ({ random, note, observed }) => {
      const at = random.pick([0, 1] as const);
      note(`close and open ${observed.name}.queue${at} and ${observed.name}.worker${at}`);
      await observed.reopen(at, random);
    },
  ],
  cut: [1, async (s) => s.call(s.store.proxy, 'cut')],
  restart: [1, (s) => s.call(s.store, 'restart')],
};

export const actions: Table = {
  ...producing,
  ...working,
  ...changing,
  ...managing,
  ...reading,
  ...disturbing,
};
