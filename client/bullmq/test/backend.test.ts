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

/** Together, the tests would slow their one node down until steps give up waiting for each other. */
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
  const completed = ['bullmq/job', 'bull:orders', 'completed', m.rest] as const;
  const tuples = await client.space('bullmq').readMany(completed);
  t.deepEqual(
    tuples.map(([, , , , name]) => name),
    order,
  );
});

test('a job whose worker has died goes to another one, and counts as stalled', async (t) => {
  const queue = newQueue(t, 'crashes');
  // Another option: so this worker has its own client and session.
  const connection = { url: node.url, name: 'dies' } as never;
  const dying = new Worker('crashes', null, { connection });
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
  await t.throwsAsync(taken?.moveToCompleted('late', 'token', false), { message: /active/ });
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

test('a parent knows its children before the first of them can end', async (t) => {
  const producer = new FlowProducer(options());
  t.teardown(() => producer.close());
  const job = { name: 'job', queueName: 'children', data: large };
  const children = Array.from({ length: 10 }, () => job);
  await producer.add({ name: 'all', queueName: 'parents', children });
  const space = client.space('bullmq');
  const family = await space.read(['bullmq/family', 'bull:parents', m.rest]);
  const child = await space.read(['bullmq/job', 'bull:children', m.rest]);
  t.true(Number(metaOf(family)?.revision) <= Number(metaOf(child)?.revision));
});

test('two producers use no id twice, also after one has removed the queue', async (t) => {
  const queue = newQueue(t, 'removed');
  const far = new Queue('removed', { connection: { url: node.url, name: 'producer' } as never });
  t.teardown(() => far.close());
  // The second time, it reserves more ids than it needs.
  for (const data of [1, 2]) await far.add('job', data);
  await queue.obliterate();
  const ids: unknown[] = [];
  for (const each of [queue, queue, queue, far]) ids.push((await each.add('job', {})).id);
  t.is(new Set(ids).size, ids.length);
});

test('a deduplication id with a time limit leaves no tuple', async (t) => {
  const queue = newQueue(t, 'limited');
  await queue.add('job', {}, { deduplication: { id: 'a', ttl: 60_000 } });
  const entry = ['bullmq/deduplication', 'bull:limited', m.rest] as const;
  t.truthy(metaOf(await client.space('bullmq').read(entry))?.leaseEnd);
});

test('a worker finds late jobs that another program has written', async (t) => {
  await newQueue(t, 'foreign').waitUntilReady();
  const job = [
    'bullmq/job',
    'bull:foreign',
    'delayed',
    'a',
    'job',
    0,
    Date.now() - 60_000,
    '{}',
    '{}',
  ];
  await client.space('bullmq').write(job);
  const worker = newWorker(t, 'foreign', async () => 'done', { stalledInterval: 100 });
  const [completed] = await once(worker, 'completed');
  t.is(completed.id, 'a');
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
  const tuples = await client.space('bullmq').readMany(['bullmq/job', 'bull:twins', m.rest]);
  t.deepEqual(tuples.map(([, , , id]) => id).sort(), ['a', 'b', 'parent', 'single']);
});

test('an id is free again if the producer that reserved it has died', async (t) => {
  const queue = newQueue(t, 'reserved');
  await queue.waitUntilReady();
  await client.space('bullmq').write(['bullmq/job', 'bull:reserved', 'reserved', 'a']);
  await queue.add('job', {}, { jobId: 'a' });
  t.is(await queue.getJobState('a'), 'waiting');
});

test('a job counts as stalled also if its worker dies before it has marked it', async (t) => {
  const queue = newQueue(t, 'poison');
  await queue.add('job', {});
  await client.space('bullmq').claim(['bullmq/job', 'bull:poison', m.rest], { claimTimeoutMs: 1 });
  const more = { stalledInterval: 100, maxStalledCount: 0 };
  const worker = newWorker(t, 'poison', async () => t.fail('it ran again'), more);
  const [, error] = await once(worker, 'failed');
  t.is(error.message, 'job stalled more than allowable limit');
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
    .worker(['bullmq/job', 'bull:squares', 'wait', m.rest], async (tuple) => {
      const [tag, name, , ...job] = tuple;
      states.push(await queue.getJobState(id));
      const report = states.length === 1 ? { error: 'busy' } : { result: Number(job[4]) ** 2 };
      return [[tag, name, 'ended', ...job, report] as never];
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

test('tuples that are no valid jobs fail, and stop neither workers nor events', async (t) => {
  const queue = newQueue(t, 'garbage');
  const events = new QueueEvents('garbage', options());
  t.teardown(() => events.close());
  await events.waitUntilReady();
  const start = ['bullmq/job', 'bull:garbage'];
  await client
    .space('bullmq')
    .writeMany([
      ['bullmq/event', 'bull:garbage', 'waiting', 'no JSON'],
      [...start, 'wait', 'details', 'job', 0, 0, '{}', 'no JSON'],
      [...start, 'wait', 'null', 'job', 0, 0, '{}', 'null'],
      [...start, 'wait', 'data', 'job', 0, 0, 'no JSON', '{}'],
      [...start, 'wait', 7, null, 'high', 'now'],
      [...start, 'delayed', 'late', 'job', 0, 0, '{}', 'no JSON'],
      ['bullmq/alarm', 'bull:garbage', 'late', 0],
      ['bullmq/queue', 'bull:garbage', false, 'no JSON'],
      ...Array.from({ length: 22 }, (_, n) => ['bullmq/priority', 'bull:garbage', n + 1]),
      [...start, 'prioritized', 'high', 'job', 'high', 0, '{}', '{}'],
      [...start, 'prioritized', 'low', 'job', 5, 0, '{}', 'no JSON'],
    ]);
  await queue.add('good', {});
  const ended = once(events, 'completed');
  const names: string[] = [];
  const worker = newWorker(t, 'garbage', async ({ name }) => names.push(name));
  let failures = 0;
  for await (const _ of on(worker, 'failed')) if (++failures === 7) break;
  await ended;
  t.deepEqual(names, ['good']);
  t.regex((await queue.getJob('data'))?.failedReason ?? '', /data must be JSON, got 'no JSON'/);
  t.is((await queue.getFailed()).length, 7);
});

test('a job can be delayed for longer than a tuple can', async (t) => {
  const job = await newQueue(t, 'never').add('job', {}, { delay: 1e13 });
  t.is(await job.getState(), 'delayed');
});

test('a rate limit ends although the clock of a worker was a day ahead', async (t) => {
  const queue = newQueue(t, 'ahead');
  const { id } = await queue.add('job', {});
  await client.space('bullmq').write(['bullmq/limit', 'bull:ahead', 1, Date.now() + 86_400_000]);
  const worker = newWorker(t, 'ahead', async () => {}, { limiter: { max: 1, duration: 50 } });
  t.is((await once(worker, 'completed'))[0].id, id);
});

test('jobs without room for their details do not stop the queue', async (t) => {
  await client.admin.createSpace('small', { together: true, tupleBytesMax: 2_000 });
  const space = client.space('small');
  const connection = { url: node.url, space: 'small' } as never;
  const start = ['bullmq/job', 'bull:full'];
  for (const state of ['wait', 'delayed'])
    for (let size = 1_980, isWritten = false; !isWritten; size -= 5) {
      const tuple = [...start, state, state, 'job', 0, 0, `"${'x'.repeat(size)}"`, '{}'];
      isWritten = await space.write(tuple).then(Boolean, () => false);
    }
  await space.write(['bullmq/alarm', 'bull:full', 'delayed', 0]);
  const queue = new Queue('full', { connection });
  t.teardown(() => queue.close());
  const { id } = await queue.add('good', {}, { delay: 1 });
  const dying = await connect(node.url);
  await dying.space('small').claim([...start, 'wait', m.rest], { claimTimeoutMs: 1 });
  t.teardown(() => dying.close());
  await space.read([...start, 'wait', m.rest], { states: ['ready'], waitMs: 60_000 });
  const worker = newWorker(t, 'full', async () => {}, { connection }).on('error', () => {});
  const done = await new Promise<Job>((resolve) => worker.on('completed', resolve));
  t.is(done.id, id);
  t.is(await space.count([...start, 'wait', 'wait', m.rest], { states: ['dead'] }), 1);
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
    // The worker must find both alarms at once. They appear before they are due.
    const space = client.space('bullmq');
    const alarms = ['bullmq/alarm', `bull:${what}`, m.string] as const;
    const states = ['ready', 'delayed'] as const;
    for (let early = 1; early > 0; )
      early = await space.count([...alarms, m.atLeast(Date.now())], { states });
    await queue.add('plain', {});
    const names: string[] = [];
    const worker = newWorker(t, what, async ({ name }) => void names.push(name));
    // An error of the worker rejects this.
    while (names.length < 2) await once(worker, 'completed');
    t.deepEqual(names.sort(), ['plain', 'report']);
  });
