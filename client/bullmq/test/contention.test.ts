/** Calls of BullMQ that meet busy workers and producers. Each one would starve, or leave work undone, if it only retried. */
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { createTupletBackend } from '@tuplet/bullmq';
import { connect } from '@tuplet/client';
import parallel, { type ExecutionContext } from 'ava';
import {
  FlowProducer,
  type JobsOptions,
  type Processor,
  Queue,
  setDefaultBackendFactory,
  Worker,
} from 'bullmq';
import { type RealTimeNode, startRealTimeNode } from 'tuplet/test/example';

const test = parallel.serial;
let node: RealTimeNode;

test.before(async () => {
  setDefaultBackendFactory(createTupletBackend);
  node = await startRealTimeNode();
});
test.after.always(() => node.close());

/** Each object has its own client, as in another process. */
const options = (): { connection: never } => ({
  connection: { url: node.url, name: `${Math.random()}` } as never,
});

function newQueue(t: ExecutionContext, name = t.title): Queue {
  const queue = new Queue(name, options());
  t.teardown(() => queue.close());
  return queue;
}

function newWorker(t: ExecutionContext, handler: Processor | null, more = {}): Worker {
  const worker = new Worker(t.title, handler, { ...options(), ...more });
  t.teardown(() => worker.close());
  return worker;
}

const many = (length: number, opts: (at: number) => JobsOptions = () => ({})) =>
  Array.from({ length }, (_, at) => ({ name: 'job', data: at, opts: opts(at) }));

/** Repeats a call without a pause until the test ends. */
function flood(t: ExecutionContext, call: () => Promise<unknown>): void {
  let isOver = false;
  const running = (async () => {
    while (!isOver) await call();
  })();
  t.teardown(() => {
    isOver = true;
    return running;
  });
}

test('existing ids can be added again while workers run them', async (t) => {
  const queue = newQueue(t);
  const jobs = many(500, (at) => ({ jobId: `id${at}` }));
  await queue.addBulk(jobs);
  await once(
    newWorker(t, () => pause(10)),
    'completed',
  );
  await queue.addBulk(jobs);
  t.true((await queue.getWaitingCount()) > 0);
});

test('a parent that reports progress can get many children', async (t) => {
  await newQueue(t).add('parent', {});
  const job = await newWorker(t, null).getNextJob('token');
  flood(t, () => job.updateProgress(1).then(() => pause(10)));
  const parent = { id: job.id ?? '', queue: job.queueQualifiedName };
  await newQueue(t, 'children').addBulk(many(1_000, () => ({ parent })));
  t.like(await job.getDependenciesCount(), { unprocessed: 1_000 });
});

test('drain removes all older jobs while new ones arrive in front', async (t) => {
  const [queue, producer] = [newQueue(t), newQueue(t)];
  await queue.addBulk(many(2_000));
  flood(t, () => producer.add('new', {}, { lifo: true }));
  await queue.drain();
  t.false((await queue.getWaiting()).some(({ name }) => name === 'job'));
});

test('a job that keeps changing does not keep another one from stalling', async (t) => {
  await newQueue(t).addBulk(many(2));
  const dying = newWorker(t, null, { lockDuration: 1 });
  const [busy, dead] = [await dying.getNextJob('busy'), await dying.getNextJob('dead')];
  flood(t, () => busy.updateProgress(1));
  const worker = newWorker(t, async () => {}, { stalledInterval: 100 });
  while ((await once(worker, 'completed'))[0].id !== dead.id);
  t.pass();
});

test('progress calls that are not awaited keep their order, and share their log entries', async (t) => {
  const queue = newQueue(t);
  const job = await queue.add('job', {});
  await Promise.all(many(3_000).map(({ data }) => job.updateProgress(data)));
  t.is((await queue.getJob(job.id ?? ''))?.progress, 2_999);
  t.true((await queue.trimEvents(0)) < 10);
});

test('a job ends although producers keep replacing the one that follows it', async (t) => {
  const deduplication = { id: 'one', keepLastIfActive: true };
  for (const producer of many(8).map(() => newQueue(t)))
    flood(t, () => producer.add('job', {}, { deduplication }));
  // An error of the worker rejects this.
  const worker = newWorker(t, () => pause(50), { lockDuration: 10_000 });
  for (let done = 0; done < 5; done += 1) await once(worker, 'completed');
  t.pass();
});

test('the last of several debounced jobs stays, and no later job overtakes it', async (t) => {
  const queue = newQueue(t);
  const opts = { delay: 60_000, deduplication: { id: 'one', replace: true } };
  await Promise.all(many(10).map(({ data }) => queue.add('job', data, opts)));
  t.deepEqual(
    (await queue.getDelayed()).map(({ data }) => data),
    [9],
  );
  await Promise.all([
    queue.add('first', {}, { deduplication: { id: 'two' } }),
    queue.add('second', {}),
  ]);
  t.deepEqual(
    (await queue.getWaiting()).map(({ name }) => name),
    ['first', 'second'],
  );
});

test('a retried child completes although its parent is the job that must make room', async (t) => {
  const producer = new FlowProducer(options());
  t.teardown(() => producer.close());
  const children = [
    { name: 'child', queueName: t.title, opts: { ignoreDependencyOnFailure: true } },
  ];
  const flow = await producer.add({ name: 'parent', queueName: t.title, children });
  const handler: Processor = async ({ name, attemptsMade }) => {
    if (name === 'child' && attemptsMade === 0) throw new Error('once');
  };
  const worker = newWorker(t, handler, { removeOnComplete: { count: 1 } });
  await once(worker, 'completed');
  const completed = once(worker, 'completed');
  await flow.children?.[0]?.job.retry();
  t.is((await completed)[0].name, 'child');
});

test('a queue that has lost its counter skips the ids of its jobs', async (t) => {
  const queue = newQueue(t);
  await queue.addBulk(many(3));
  const client = await connect(node.url);
  t.teardown(() => client.close());
  await client.space('bullmq').delete('bull/entry', [queue.qualifiedName, '', 'counter', '']);
  t.is((await queue.add('job', {})).id, '4');
});

test('a job fails with the beginning of a very long reason', async (t) => {
  const queue = newQueue(t);
  const { id = '' } = await queue.add('job', {});
  await once(
    newWorker(t, () => Promise.reject(new Error('x'.repeat(1_500_000)))),
    'failed',
  );
  t.is((await queue.getJob(id))?.failedReason.length, 200);
});
