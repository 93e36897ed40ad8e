/** What random programs do not meet: shutdowns, outages, full spaces, and values that BullMQ does not check. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { createTupletBackend, type TupletConnection } from '@tuplet/bullmq';
import { type Client, connect } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { type Job, type Processor, Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import { type RealTimeNode, startRealTimeNode } from 'tuplet/test/example';
import { ServerProcess } from 'tuplet/test/process/server-process';

let node: RealTimeNode;
let client: Client;

test.before(async () => {
  setDefaultBackendFactory(createTupletBackend);
  node = await startRealTimeNode();
  client = await connect(node.url);
});
test.after.always(async () => {
  await client.close();
  await node.close();
});

/** A queue in a space of its own, and so with a client of its own. */
class Program {
  readonly queue: Queue;
  readonly #t: ExecutionContext;
  readonly #connection: never;

  constructor(t: ExecutionContext, space: string, more: TupletConnection = {}) {
    this.#t = t;
    // BullMQ's type of `connection` knows only Redis.
    this.#connection = { url: node.url, space, ...more } as never;
    this.queue = new Queue('jobs', { connection: this.#connection }).on('error', () => undefined);
    t.teardown(() => this.queue.close());
  }

  worker(handler: Processor = async () => undefined, more = {}): Worker {
    const worker = new Worker('jobs', handler, { connection: this.#connection, ...more });
    this.#t.teardown(() => worker.close(true));
    return worker.on('error', () => undefined);
  }
}

/** Resolves with the first jobs that complete. Rejects if one fails. */
function completed(worker: Worker, count = 1): Promise<Job[]> {
  const jobs: Job[] = [];
  return new Promise((resolve, reject) => {
    worker.on('completed', (job) => jobs.push(job) === count && resolve(jobs));
    worker.on('failed', (_, error) => reject(error));
  });
}

/** Counts how often a worker asks for a job. */
function countFetches(worker: Worker): { count: number } {
  const backend = worker.getBackend();
  const moveToActive = backend.moveToActive.bind(backend);
  const fetches = { count: 0 };
  backend.moveToActive = (...all) => {
    fetches.count += 1;
    return moveToActive(...all);
  };
  return fetches;
}

for (const isConnected of [true, false])
  test(`\`close\` lets calls end that have begun ${isConnected ? 'after' : 'before'} the connection`, async (t) => {
    const space = `closing-${isConnected}`;
    const { queue } = new Program(t, space);
    if (isConnected) await queue.waitUntilReady();
    const added = Promise.all([
      queue.add('plain', {}),
      queue.add('deduplicated', {}, { deduplication: { id: 'one' } }),
      queue.addBulk([{ name: 'bulk', data: {} }]),
      queue.upsertJobScheduler('hourly', { every: 3_600_000 }),
    ]);
    await Promise.all([queue.close(), added]);
    await t.throwsAsync(queue.add('late', {}), { message: 'Connection is closed.' });
    t.is(await new Program(t, space).queue.count(), 4);
  });

test('a worker with an invalid URL does not block the event loop', async (t) => {
  const worker = new Program(t, 'invalid', { url: 'redis://localhost' }).worker();
  const fetches = countFetches(worker);
  // Without this, a failure would end only with the whole test file.
  worker.on('error', () => fetches.count > 100 && worker.close(true));
  while (fetches.count < 2) await sleep(10);
  t.is(fetches.count, 2);
});

test('a worker that is resumed before its pause has begun waits for jobs again', async (t) => {
  const program = new Program(t, 'resumed');
  const worker = program.worker(
    async () => {
      void worker.pause();
      await worker.resume();
    },
    { concurrency: 2 },
  );
  const fetches = countFetches(worker);
  await Promise.all([completed(worker), program.queue.add('first', {})]);
  await Promise.all([completed(worker), program.queue.add('second', {}, { delay: 500 })]);
  t.true(fetches.count < 15, `${fetches.count} fetches`);
});

test('an idle worker asks for no further job when it is closed or disconnected', async (t) => {
  for (const end of ['close', 'disconnect'] as const) {
    const program = new Program(t, 'idle');
    const worker = program.worker();
    await once(worker, 'drained');
    const fetches = countFetches(worker);
    await worker[end]();
    await program.queue.getWaitingCount();
    t.is(fetches.count, 0, end);
  }
});

test('a program continues after its space was dropped', async (t) => {
  const program = new Program(t, 'dropped');
  const worker = program.worker();
  await Promise.all([completed(worker), program.queue.add('before', {})]);
  await client.admin.dropSpace('dropped');
  const [[job]] = await Promise.all([completed(worker), program.queue.add('after', {})]);
  t.is(job?.name, 'after');
  await worker.close();
  await client.admin.dropSpace('dropped');
  await client.admin.createSpace('dropped', { together: true });
  await t.notThrowsAsync(program.queue.add('in a space without definitions', {}));
});

test('a job is not added with an endless delay', async (t) => {
  const { queue } = new Program(t, 'endless');
  await t.throwsAsync(queue.add('never', {}, { delay: Infinity }), { message: /finite/ });
});

test('events do not keep a space full, and no job fails while they do', async (t) => {
  t.timeout(120_000);
  await client.admin.createSpace('small', { together: true, maxTuples: 100 });
  const program = new Program(t, 'small');
  const add = (): Promise<boolean> =>
    program.queue.add('job', {}, { removeOnComplete: true }).then(Boolean, () => false);
  let count = 0;
  while (await add()) count += 1;
  const worker = program.worker(async (job) => {
    for (const progress of [1, 2, 3, 4]) await job.updateProgress(progress);
  });
  await completed(worker, count);
  while (!(await add())) await sleep(100);
  t.true(count > 10);
});

test('a program waits for a late server, and a closing worker for the end of an outage', async (t) => {
  t.timeout(180_000);
  const server = await ServerProcess.start();
  await server.kill();
  const url = `tuplet://${server.address}`;
  const program = new Program(t, 'late', { url, connectTimeoutMs: 2_000, onStatus: () => {} });
  t.teardown(() => server.dispose());
  const handler = async (job: Job): Promise<void> => {
    await started;
    server.signal('SIGSTOP');
    const logged = job.log('once');
    void worker.close();
    await t.throwsAsync(program.queue.count(), { code: 'ECONNREFUSED' });
    server.signal('SIGCONT');
    await logged;
  };
  const worker = program.worker(handler, { lockDuration: 600_000 });
  const added = program.queue.add('job', {});
  const started = once(program.queue, 'error').then(() => server.restart());
  await Promise.all([completed(worker), added]);
  t.deepEqual((await program.queue.getJobLogs('1')).logs, ['once']);
});

/** Options of the worker and of the job that work with Redis, although their types may be wrong. */
const oddOptions: readonly (readonly [worker: object, job: object])[] = [
  [{ lockDuration: '30000', limiter: { max: '10', duration: Number.MAX_SAFE_INTEGER } }, {}],
  [{ removeOnComplete: { count: Number.NaN } }, { keepLogs: '1' }],
  [{ removeOnComplete: { count: null, age: '100' } }, {}],
  [{ removeOnComplete: { count: Number.MAX_SAFE_INTEGER } }, { delay: '10', timestamp: '1000' }],
  [{}, { deduplication: { id: '\ud83d', ttl: Number.MAX_SAFE_INTEGER } }],
];

for (const [at, [ofWorker, ofJob]] of oddOptions.entries())
  test(`a job completes with ${inspect({ ...ofWorker, ...ofJob }, { breakLength: Infinity })}`, async (t) => {
    const program = new Program(t, `odd-${at}`);
    await program.queue.setGlobalConcurrency([2.5, Infinity, Number.MAX_SAFE_INTEGER][at] ?? 1);
    const worker = program.worker(async (job) => {
      for (const line of ['one', 'two']) await job.log(line);
    }, ofWorker);
    await Promise.all([completed(worker), program.queue.add('job', {}, ofJob)]);
    const page = await program.queue.getCompleted('0' as never, '0' as never);
    t.is(page.length, 1);
  });

test('a scheduler with its interval as text keeps that interval', async (t) => {
  const program = new Program(t, 'text');
  const repeat = { every: '100' as never, limit: 3 };
  const [jobs] = await Promise.all([
    completed(program.worker(), 3),
    program.queue.upsertJobScheduler('often', repeat),
  ]);
  t.is(jobs.length, 3);
});

test('calls that are not awaited keep their order, also in a new queue', async (t) => {
  const { queue } = new Program(t, 'ordered');
  await queue.waitUntilReady();
  const names = [...'abcdefgh'];
  await Promise.all(names.map((name, at) => queue.add(name, {}, at % 2 ? { jobId: name } : {})));
  t.deepEqual(
    (await queue.getJobs(['waiting'], 0, -1, true)).map(({ name }) => name),
    names,
  );
  await Promise.all(names.map((data) => queue.upsertJobScheduler('one', { every: 1e6 }, { data })));
  t.is((await queue.getJobScheduler('one'))?.template?.data, 'h');
});

test('a job that is removed when it completes leaves no log lines, however many it has', async (t) => {
  const program = new Program(t, 'logs');
  const worker = program.worker(async (job) => {
    await Promise.all(Array.from({ length: job.data }, () => job.log('line')));
  });
  const jobs = [600, 32, 33, 0].flatMap((data) =>
    [true, 1].map((removeOnComplete) => ({ name: 'job', data, opts: { removeOnComplete } })),
  );
  await Promise.all([completed(worker, jobs.length), program.queue.addBulk(jobs)]);
  for (const id of jobs.keys()) t.is((await program.queue.getJobLogs(`${id + 1}`)).count, 0);
});
