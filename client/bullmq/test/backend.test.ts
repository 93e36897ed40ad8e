/** The package `@tuplet/bullmq`, with BullMQ's own classes. */
import { on, once } from 'node:events';
import { collectResults, createTupletBackend, tupletBackend } from '@tuplet/bullmq';
import { type Client, connect, t as m, metaOf } from '@tuplet/client';
import parallel, { type ExecutionContext } from 'ava';
import {
  FlowProducer,
  type Job,
  type Processor,
  Queue,
  QueueEvents,
  setDefaultBackendFactory,
  Worker,
  withBackend,
} from 'bullmq';
import { type RealTimeNode, startRealTimeNode } from 'tuplet/test/example';

/** Together, the tests would slow their one node down until short locks expire. */
const test = parallel.serial;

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

/** BullMQ's type of `connection` knows only Redis. */
const options = (): { connection: never } => ({ connection: node.url as never });

function newQueue(t: ExecutionContext, name: string): Queue {
  const queue = new Queue(name, options());
  t.teardown(() => queue.close());
  return queue;
}

function newWorker(t: ExecutionContext, name: string, handler: Processor, more = {}): Worker {
  const worker = new Worker(name, handler, { ...options(), ...more });
  t.teardown(() => worker.close());
  return worker;
}

test('an unset URL is an error, and does not mean localhost', (t) => {
  for (const unset of [undefined, '', { url: undefined, space: 'jobs' }])
    t.throws(() => tupletBackend(unset as never), { message: /Set the environment variable/ });
  t.notThrows(() => [tupletBackend(), tupletBackend({ space: 'jobs' })]);
});

test('a worker of BullMQ gets jobs by priority, and its results are in the tuples', async (t) => {
  const queue = newQueue(t, 'orders');
  for (const [name, priority] of [
    ['late', 9],
    ['soon', 1],
    ['first', 0],
  ] as const)
    await queue.add(name, { name }, { priority });
  const order: string[] = [];
  const worker = newWorker(t, 'orders', async ({ name }) => {
    order.push(name);
    return `${name} is done`;
  });
  while (order.length < 3) await once(worker, 'completed');
  t.deepEqual(order, ['first', 'soon', 'late']);
  const completed = ['bull/job', 'bull:orders', 'completed', m.rest] as const;
  const tuples = await client.space('bullmq').readMany(completed);
  t.deepEqual(
    tuples.map((tuple) => tuple[13]),
    order,
  );
});

test('a job whose worker has died goes to another one, and counts as stalled', async (t) => {
  const queue = newQueue(t, 'crashes');
  // Another option: so this worker has its own client, like another process.
  const connection = { url: node.url, name: 'dies' } as never;
  const dying = new Worker('crashes', null, { connection, lockDuration: 200 });
  const { id } = await queue.add('job', {});
  t.is((await dying.getNextJob('token'))?.id, id);
  t.is(await queue.getActiveCount(), 1);
  await dying.close(true);
  const worker = newWorker(t, 'crashes', async () => 'saved', { stalledInterval: 100 });
  const [job] = await once(worker, 'completed');
  t.is(job.id, id);
  t.is(job.stalledCounter, 1);
  t.is(job.returnvalue, 'saved');
});

test('a parent runs after its children, with their results', async (t) => {
  const producer = new FlowProducer(options());
  t.teardown(() => producer.close());
  const events = new QueueEvents('sums', options());
  t.teardown(() => events.close());
  await events.waitUntilReady();
  newWorker(t, 'numbers', async ({ data }) => data * data, { concurrency: 3 });
  newWorker(t, 'sums', async (job) => {
    const values: number[] = Object.values(await job.getChildrenValues());
    return values.reduce((sum, value) => sum + value, 0);
  });
  const children = [1, 2, 3].map((data) => ({ name: 'square', queueName: 'numbers', data }));
  const { job } = await producer.add({ name: 'sum', queueName: 'sums', children });
  t.is(await job.waitUntilFinished(events), 14);
});

test('a job can be changed and ended while a worker of another process has it', async (t) => {
  const queue = newQueue(t, 'changes');
  // Another option: so this worker has its own client, like another process.
  const far = new Worker('changes', null, { connection: { url: node.url, name: 'far' } as never });
  t.teardown(() => far.close());
  const job = await queue.add('job', { step: 1 });
  const taken = await far.getNextJob('token');
  await job.updateData({ step: 2 });
  await job.updateProgress(50);
  t.deepEqual(
    [await job.extendLock('token', 60_000), await job.extendLock('other', 60_000)],
    [1, 0],
  );
  await t.throwsAsync(job.moveToCompleted('done', 'other', false), { message: /Lock mismatch/ });
  await job.moveToDelayed(Date.now() + 60_000, 'token');
  const [delayed] = await queue.getDelayed();
  t.deepEqual([delayed?.data, delayed?.progress], [{ step: 2 }, 50]);
  await t.throwsAsync(taken?.moveToCompleted('late', 'token', false), { message: /Missing lock/ });
});

for (const count of [9, 23])
  test(`a worker takes the most urgent job first, with ${count} priorities`, async (t) => {
    const name = `urgent${count}`;
    const queue = newQueue(t, name);
    const priorities = Array.from({ length: count }, (_, at) => ((7 * at) % count) + 1);
    await queue.addBulk(
      priorities.map((priority) => ({ name: 'job', data: priority, opts: { priority } })),
    );
    const order: number[] = [];
    const worker = newWorker(t, name, async ({ data }) => order.push(data));
    while (order.length < count) await once(worker, 'completed');
    t.deepEqual(
      order,
      priorities.toSorted((a, b) => a - b),
    );
  });

test('a page of a long list has the right jobs', async (t) => {
  const queue = newQueue(t, 'pages');
  const numbers = Array.from({ length: 1_100 }, (_, at) => at);
  for (const delay of [0, 3_600_000])
    await queue.addBulk(numbers.map((data) => ({ name: 'job', data, opts: { delay } })));
  for (const type of ['waiting', 'delayed'] as const) {
    const page = async (isAscending: boolean): Promise<number[]> =>
      (await queue.getJobs([type], 10, 12, isAscending)).map(({ data }) => data);
    t.deepEqual(await page(true), [10, 11, 12], type);
    t.deepEqual(await page(false), [1_089, 1_088, 1_087], type);
  }
});

test('many deduplicated jobs can be added at once', async (t) => {
  const queue = newQueue(t, 'many');
  const ids = Array.from({ length: 120 }, (_, at) => `${at % 100}`);
  await queue.addBulk(
    ids.map((id) => ({ name: 'job', data: {}, opts: { deduplication: { id } } })),
  );
  t.is(await queue.getWaitingCount(), 100);
});

/** Together, 10 such jobs are too large for one request. */
const large = 'x'.repeat(400_000);

test('large jobs can be added at once', async (t) => {
  const queue = newQueue(t, 'large');
  await queue.addBulk(Array.from({ length: 10 }, () => ({ name: 'job', data: large })));
  t.is(await queue.getWaitingCount(), 10);
});

test('two producers use no id twice, also after one has removed the queue', async (t) => {
  const queue = newQueue(t, 'removed');
  const far = new Queue('removed', { connection: { url: node.url, name: 'producer' } as never });
  t.teardown(() => far.close());
  for (const data of [1, 2]) await far.add('job', data);
  await queue.obliterate();
  const ids: unknown[] = [];
  for (const each of [queue, queue, queue, far]) ids.push((await each.add('job', {})).id);
  t.is(new Set(ids).size, ids.length);
});

test('a deduplication id with a time limit leaves no tuple', async (t) => {
  const queue = newQueue(t, 'limited');
  await queue.add('job', {}, { deduplication: { id: 'a', ttl: 60_000 } });
  const entry = ['bull/entry', 'bull:limited', '', 'deduplication', m.rest] as const;
  t.truthy(metaOf(await client.space('bullmq').read(entry))?.leaseEnd);
});

test('with `withBackend`, TypeScript accepts a URL as the connection', async (t) => {
  const queue = new (withBackend(createTupletBackend).Queue)('typed', { connection: node.url });
  t.teardown(() => queue.close());
  await queue.add('job', {});
  t.is(await queue.getWaitingCount(), 1);
});

test('flows and single jobs with the same custom id create one job, however many are added at once', async (t) => {
  const queue = newQueue(t, 'twins');
  const producer = new FlowProducer(options());
  t.teardown(() => producer.close());
  await Promise.all([queue.waitUntilReady(), producer.waitUntilReady()]);
  const job = (jobId: string) => ({ name: 'job', queueName: 'twins', opts: { jobId } });
  const flow = { ...job('parent'), children: [job('a'), job('b')] };
  await Promise.all([
    producer.add(flow),
    producer.add(flow),
    producer.add(job('single')),
    queue.add('job', {}, { jobId: 'single' }),
  ]);
  const tuples = await client.space('bullmq').readMany(['bull/job', 'bull:twins', m.rest]);
  t.deepEqual(tuples.map(([, , , id]) => id).sort(), ['a', 'b', 'parent', 'single']);
});

test('each job has its events in order, however short it is', async (t) => {
  const queue = newQueue(t, 'events');
  const events = new QueueEvents('events', options());
  t.teardown(() => events.close());
  await events.waitUntilReady();
  const got: string[] = [];
  for (const name of ['active', 'progress', 'completed'] as const)
    events.on(name, ({ jobId }: { jobId: string }) => got.push(`${name} ${jobId}`));
  await queue.addBulk([
    { name: 'short', data: {} },
    { name: 'short', data: {}, opts: { removeOnComplete: true } },
    { name: 'long', data: {} },
  ]);
  const drained = once(events, 'drained');
  newWorker(t, 'events', async (job) => {
    if (job.name === 'long') for (const progress of [0, 0]) await job.updateProgress(progress);
  });
  await drained;
  t.is(
    got.join(', '),
    'active 1, completed 1, active 2, completed 2, active 3, progress 3, progress 3, completed 3',
  );
});

test('workers that end many jobs at once keep as many as removeOnComplete says', async (t) => {
  const queue = newQueue(t, 'trimmed');
  const opts = { removeOnComplete: 20 };
  await queue.addBulk(Array.from({ length: 200 }, () => ({ name: 'job', data: {}, opts })));
  let count = 0;
  await new Promise<void>((resolve) => {
    for (const concurrency of [8, 9])
      newWorker(t, 'trimmed', async () => undefined, { concurrency }).on('completed', () => {
        count += 1;
        if (count === 200) resolve();
      });
  });
  t.is(await queue.getCompletedCount(), 20);
});

test('a worker of the SDK can do the jobs of a flow, and BullMQ retries those that fail', async (t) => {
  const queue = newQueue(t, 'squares');
  const producer = new FlowProducer(options());
  t.teardown(() => producer.close());
  const children = [{ name: 'square', queueName: 'squares', data: 7, opts: { attempts: 2 } }];
  const flow = await producer.add({ name: 'sum', queueName: 'totals', children });
  const id = flow.children?.[0]?.job.id ?? '';
  const states: string[] = [];
  const foreign = client
    .space('bullmq')
    .worker(['bull/job', 'bull:squares', 'waiting', m.rest], async (tuple) => {
      const [tag, name, , ...job] = tuple;
      states.push(await queue.getJobState(id));
      const report = states.length === 1 ? { error: 'busy' } : { result: Number(job.at(-2)) ** 2 };
      return [[tag, name, 'ended', ...job.slice(0, -1), report] as never];
    });
  t.teardown(() => foreign.close());
  const collector = collectResults('squares', { connection: node.url });
  t.teardown(() => collector.close());
  const parents = newWorker(t, 'totals', async (job) =>
    Object.values(await job.getChildrenValues()),
  );
  const [, values] = await once(parents, 'completed');
  t.deepEqual(values, [49]);
  t.deepEqual(states, ['active', 'active']);
  t.like(await queue.getJob(id), { attemptsMade: 2, failedReason: 'busy', returnvalue: 49 });
});

test('a busy worker begins no further job after another process has paused the queue', async (t) => {
  const queue = new Queue('paused', { connection: { url: node.url, name: 'pauses' } as never });
  t.teardown(() => queue.close());
  await queue.addBulk([1, 2].map((data) => ({ name: 'job', data })));
  const worker = new Worker('paused', null, options());
  t.teardown(() => worker.close());
  t.is((await worker.getNextJob('first'))?.data, 1);
  await queue.pause();
  t.falsy(await worker.getNextJob('second', { block: false }));
  t.like(await queue.getJobCounts(), { active: 1, waiting: 1 });
});

test('a scheduler can be changed while its job for the same time is active', async (t) => {
  const queue = newQueue(t, 'yearly');
  const yearly = { pattern: '0 0 1 1 *' };
  await (await queue.upsertJobScheduler('new year', yearly, { data: 'old' })).promote();
  const before = await queue.getJobScheduler('new year');
  const worker = newWorker(t, 'yearly', async () => {
    await queue.upsertJobScheduler('new year', yearly, { data: 'new' });
  });
  await once(worker, 'completed');
  t.like(await queue.getDelayed(), [{ data: 'new' }]);
  t.is((await queue.getJobScheduler('new year'))?.next, before?.next);
});

test('a job can get a flow with many jobs as its child', async (t) => {
  const queue = newQueue(t, 'roots');
  const producer = new FlowProducer(options());
  t.teardown(() => producer.close());
  const root = await queue.add('root', {});
  const opts = { parent: { id: root.id ?? '', queue: queue.qualifiedName } };
  const children = Array.from({ length: 150 }, () => ({ name: 'leaf', queueName: 'leaves' }));
  const { job } = await producer.add({ name: 'branch', queueName: 'branches', opts, children });
  t.like(await root.getDependenciesCount(), { unprocessed: 1 });
  t.like(await job.getDependenciesCount(), { unprocessed: 150 });
});

test('Bull Board gets the details of the servers, as it asks Redis for them', async (t) => {
  const backend = newQueue(t, 'board').getBackend();
  const info = await (await backend.client).info();
  t.regex(info, /^redis_version:Tuplet \d.*\r\nredis_mode:1 of 1 nodes/m);
  t.regex(info, /^uptime_in_seconds:\d+\r$/m);
});

test('a job can be delayed for longer than a tuple can', async (t) => {
  const job = await newQueue(t, 'never').add('job', {}, { delay: 1e13 });
  t.is(await job.getState(), 'delayed');
});

for (const [what, announce] of Object.entries({
  'a scheduler that is upserted twice': (queue: Queue) =>
    queue.upsertJobScheduler('report', { every: 3_600_000, startDate: Date.now() + 500 }),
  'a delayed job that is added twice': (queue: Queue) =>
    queue.add('report', {}, { jobId: 'reminder', delay: 500 }),
}))
  test(`${what} runs once, and does not stop its queue`, async (t) => {
    const queue = newQueue(t, what);
    await announce(queue);
    await announce(queue);
    await queue.add('plain', {});
    const names: string[] = [];
    const worker = newWorker(t, what, async ({ name }) => void names.push(name));
    // An error of the worker rejects this.
    while (names.length < 2) await once(worker, 'completed');
    t.deepEqual(names.sort(), ['plain', 'report']);
  });

/** A worker with its own client, like another process, that takes jobs by hand. */
function farWorker(t: ExecutionContext, name: string, more = {}): Worker {
  const connection = { url: node.url, name: `far ${Math.random()}` } as never;
  const worker = new Worker(name, null, { connection, ...more });
  t.teardown(() => worker.close());
  return worker;
}

function newProducer(t: ExecutionContext): FlowProducer {
  const producer = new FlowProducer(options());
  t.teardown(() => producer.close());
  return producer;
}

test('a lock outlasts the client of its worker, and its token completes the job elsewhere', async (t) => {
  const queue = newQueue(t, 'tokens');
  const { id = '' } = await queue.add('job', {});
  const worker = farWorker(t, 'tokens', { lockDuration: 300_000 });
  await worker.getNextJob('token');
  await worker.close(true);
  const checker = farWorker(t, 'tokens', { stalledInterval: 1 }).getBackend();
  for (let checks = 0; checks < 5; checks += 1)
    t.deepEqual(await checker.moveStalledJobsToWait(), []);
  await (await queue.getJob(id))?.moveToCompleted('done', 'token', false);
  t.is(await queue.getJobState(id), 'completed');
});

test('the results of children can be larger than a tuple together', async (t) => {
  const children = Array.from({ length: 100 }, () => ({ name: 'part', queueName: 'parts' }));
  await newProducer(t).add({ name: 'whole', queueName: 'wholes', children });
  newWorker(t, 'parts', async () => 'x'.repeat(40_000), { concurrency: 10 });
  const parents = newWorker(
    t,
    'wholes',
    async (job) => Object.values(await job.getChildrenValues()).join('').length,
  );
  t.is((await once(parents, 'completed'))[1], 4_000_000);
});

test('a parent waits for all children of a flow that needs several calls', async (t) => {
  // Each call adds one child, which can end before the next call.
  const data = 'x'.repeat(1_600_000);
  const children = Array.from({ length: 6 }, () => ({ name: 'part', queueName: 'slices', data }));
  newWorker(t, 'slices', async () => 1);
  const parents = newWorker(t, 'loaves', (job) => job.getDependenciesCount());
  const completed = once(parents, 'completed');
  await newProducer(t).add({ name: 'whole', queueName: 'loaves', children });
  t.like((await completed)[1], { processed: 6, unprocessed: 0 });
});

test('a flow with more jobs than a call can change is removed as a whole', async (t) => {
  const queue = newQueue(t, 'wide');
  const children = Array.from({ length: 1_500 }, () => ({ name: 'part', queueName: 'wide' }));
  const { job } = await newProducer(t).add({ name: 'whole', queueName: 'wide', children });
  await job.remove();
  t.is(await queue.getJobCountByTypes('waiting', 'waiting-children'), 0);
});

test('a job with more log lines than a call can remove leaves none behind', async (t) => {
  const queue = newQueue(t, 'chatty');
  const { id = '' } = await queue.add('job', {}, { removeOnComplete: true });
  const worker = newWorker(t, 'chatty', (job) =>
    Promise.all(Array.from({ length: 4_100 }, () => job.log('line'))),
  );
  await once(worker, 'completed');
  t.is((await queue.getJobLogs(id)).count, 0);
});

test('a listener that begins late gets all events of large jobs', async (t) => {
  const queue = newQueue(t, 'bursts');
  await queue.addBulk(Array.from({ length: 30 }, () => ({ name: 'job', data: large })));
  const worker = newWorker(t, 'bursts', async () => large);
  for (let done = 0; done < 30; done += 1) await once(worker, 'completed');
  const events = new QueueEvents('bursts', { ...options(), lastEventId: '0-0' });
  t.teardown(() => events.close());
  const ids: string[] = [];
  for await (const [{ jobId, returnvalue }] of on(events, 'completed'))
    if (returnvalue === large && ids.push(jobId) === 30) break;
  t.is(new Set(ids).size, 30);
});

test('a queue keeps only its newest events', async (t) => {
  const queue = newQueue(t, 'forgetful');
  for (let count = 0; count < 5; count += 1) await queue.add('job', {});
  await queue.trimEvents(2);
  t.is(await client.space('bullmq').count(['bull/event', 'bull:forgetful', m.rest]), 2);
});

test('`getWorkers` finds a worker behind more than 1,000 others', async (t) => {
  const others = Array.from({ length: 1_000 }, () => [
    'bullmq/client',
    `bull:${btoa('crowd')}`,
    'far',
  ]);
  await client.space('bullmq').writeMany(others);
  await newWorker(t, 'crowd', async () => {}).waitUntilReady();
  t.is((await newQueue(t, 'crowd').getWorkers()).length, 1_001);
});

test('a job wakes only a few of many idle workers', async (t) => {
  let fetches = 0;
  const workers = Array.from({ length: 20 }, () =>
    newWorker(t, 'idle', async () => {}, { drainDelay: 60 }),
  );
  await Promise.all(workers.map((worker) => once(worker, 'drained')));
  for (const backend of workers.map((worker) => worker.getBackend())) {
    const fetch = backend.moveToActive.bind(backend);
    backend.moveToActive = (...given) => fetch(...given).finally(() => void ++fetches);
  }
  await newQueue(t, 'idle').add('job', {});
  await new Promise((resolve) => workers.map((worker) => worker.on('completed', resolve)));
  t.true(fetches <= 3, `${fetches} fetches`);
});

test('a job that no worker could take is rejected, and the largest one can fail and run again', async (t) => {
  await client.admin.createSpace('small', { together: true, tupleBytesMax: 10_000 });
  const connection = { url: node.url, space: 'small' } as never;
  const queue = new Queue('full', { connection });
  t.teardown(() => queue.close());
  const add = (size: number): Promise<Job> => queue.add('job', 'x'.repeat(size), { attempts: 2 });
  await t.throwsAsync(add(9_900), { message: /job has \d+ bytes .* limit 7952/ });
  await add(7_750);
  const worker = newWorker(
    t,
    'full',
    async ({ attemptsMade }) => {
      if (attemptsMade === 0) throw new Error('why'.repeat(5_000));
      return 'x'.repeat(5_000);
    },
    { connection },
  ).on('error', () => {});
  while ((await queue.getFailedCount()) === 0) await once(worker, 'drained').catch(() => {});
  t.regex((await queue.getFailed())[0]?.failedReason ?? '', /^cannot store the return value/);
});

test('a job whose details another program has damaged fails, and the next one runs', async (t) => {
  const queue = newQueue(t, 'garbage');
  await queue.addBulk([
    { name: 'bad', data: {} },
    { name: 'good', data: {} },
  ]);
  await client
    .space('bullmq')
    .atomic([{ update: ['bull/job', 'bull:garbage', 1], set: { 12: 'no JSON' } }]);
  t.is(
    (
      await once(
        newWorker(t, 'garbage', async () => {}),
        'completed',
      )
    )[0].name,
    'good',
  );
  t.regex((await queue.getJob('1'))?.failedReason ?? '', /field 12 of the job's tuple was changed/);
});

test('workers empty a space that rejects new jobs because of its quota', async (t) => {
  await client.admin.createSpace('quota', { together: true, maxBytes: 200_000 });
  const connection = { url: node.url, space: 'quota' } as never;
  const queue = new Queue('backlog', { connection });
  t.teardown(() => queue.close());
  const add = (): Promise<boolean> =>
    queue.add('job', 'x'.repeat(10_000), { removeOnComplete: true }).then(Boolean, () => false);
  while (await add());
  const worker = newWorker(t, 'backlog', async () => {}, { connection });
  await once(worker, 'drained');
  t.is(await queue.getWaitingCount(), 0);
  t.true(await add());
});

test('a collector uses the servers of the default factory, and accepts a job that returns nothing', async (t) => {
  setDefaultBackendFactory(tupletBackend(node.url));
  t.teardown(() => setDefaultBackendFactory(createTupletBackend));
  const queue = newQueue(t, 'void');
  await queue.add('job', {});
  const foreign = client
    .space('bullmq')
    .worker(['bull/job', 'bull:void', 'waiting', m.rest], async ([tag, name, , ...job]) => [
      [tag, name, 'ended', ...job.slice(0, -1), { error: null }] as never,
    ]);
  t.teardown(() => foreign.close());
  const collector = collectResults('void', { connection: { host: 'localhost', port: 6379 } });
  t.teardown(() => collector.close());
  t.is((await once(collector, 'completed'))[0].attemptsMade, 1);
});

test('`drain` and `remove` leave the job that a worker of the SDK has', async (t) => {
  const queue = newQueue(t, 'claimed');
  await queue.addBulk([1, 2, 3].map((data) => ({ name: 'job', data })));
  const claim = await client.space('bullmq').claim(['bull/job', 'bull:claimed', m.rest]);
  await queue.drain();
  t.is(await queue.remove('1'), 0);
  await claim.release();
  t.like(await queue.getWaiting(), [{ id: '1' }]);
  t.is(await queue.getWaitingCount(), 1);
});
