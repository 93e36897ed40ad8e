/** `tuplet-bullmq move`, with a real Redis. */
import { type ChildProcess, spawn } from 'node:child_process';
import { on, once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { tupletBackend } from '@tuplet/bullmq';
import { type Move, move } from '@tuplet/bullmq/move';
import { type Client, connect, t as m } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { FlowProducer, type Job, type Processor, Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { freePorts } from 'tuplet/test/cluster/free-ports';
import { type RealTimeNode, startRealTimeNode } from 'tuplet/test/example';
import { repositoryRoot } from 'tuplet/test/repository';
import { openStore } from '../src/connection.ts';

const folder = mkdtempSync(join(tmpdir(), 'tuplet-redis-'));
const hourMs = 3_600_000;
let server: ChildProcess;
let port: number;
let redis: Redis;
let node: RealTimeNode;
let client: Client;

test.before(async () => {
  [port = 0] = await freePorts(1);
  const settings = ['--port', `${port}`, '--bind', '127.0.0.1', '--dir', folder, '--save', ''];
  server = spawn('redis-server', settings, { stdio: 'ignore' });
  await once(server, 'spawn');
  redis = new Redis({ port, maxRetriesPerRequest: null }).on('error', () => undefined);
  await redis.ping();
  node = await startRealTimeNode();
  client = await connect(node.url);
});
// Jobs that an earlier test has left would change the exit code.
test.beforeEach(() => redis.flushdb());
test.after.always(async () => {
  redis?.disconnect();
  server.kill('SIGKILL');
  await client?.close();
  await node?.close();
  rmSync(folder, { recursive: true });
});

/** Makes the queues and workers of one store, and closes them after the test. */
function side(t: ExecutionContext, store: 'redis' | 'tuplet', prefix: string) {
  const options = { connection: { host: '127.0.0.1', port }, prefix };
  const backend = (store === 'tuplet' ? tupletBackend(node.url) : undefined) as undefined;
  const closed = <Open extends { close(): Promise<void> }>(open: Open): Open => {
    t.teardown(() => open.close());
    return open;
  };
  return {
    queue: (name = 'q'): Queue => closed(new Queue(name, options, backend)),
    flows: (): FlowProducer => closed(new FlowProducer(options, backend)),
    worker: (handler: Processor | null, more = {}, name = 'q'): Worker =>
      closed(new Worker(name, handler, { ...options, ...more }, backend)),
  };
}

type Side = ReturnType<typeof side>;

function sides(t: ExecutionContext, prefix: string): readonly [Side, Side] {
  return [side(t, 'redis', prefix), side(t, 'tuplet', prefix)];
}

function start(prefix: string, ...more: string[]): ChildProcess {
  const command = join(repositoryRoot, 'client/bullmq/bin/tuplet-bullmq.js');
  const places = ['--from', `redis://127.0.0.1:${port}`, '--to', node.url, '--prefix', prefix];
  return spawn(process.execPath, [command, 'move', ...places, ...more]);
}

async function run(prefix: string, ...more: string[]): Promise<{ code: number; output: string }> {
  const child = start(prefix, ...more);
  const texts = [child.stdout, child.stderr].map((stream) => text(stream as NodeJS.ReadableStream));
  const [code] = await once(child, 'exit');
  return { code, output: (await Promise.all(texts)).join('') };
}

/** The command without its process. */
async function moveHere(queues: string[], others: Partial<Move> = {}): Promise<unknown> {
  const store = await openStore(client, 'bullmq');
  return await move({ redis, store, queues, onArrivals: () => {}, ...others });
}

async function completions(worker: Worker, count: number): Promise<Job[]> {
  const jobs: Job[] = [];
  for await (const [job] of on(worker, 'completed')) if (jobs.push(job) === count) break;
  return jobs;
}

const numbered = (count: number, opts: (n: number) => object = () => ({})) =>
  Array.from({ length: count }, (_, n) => ({ name: 'job', data: n, opts: opts(n) }));

test.serial('jobs arrive with their state, order, options, attempts and logs', async (t) => {
  const [old, next] = sides(t, 'all');
  const [from, to] = [old.queue(), next.queue()];
  const retried = { attempts: 3, backoff: hourMs, keepLogs: 7 };
  await from.add('failed', { a: 'ä/"' });
  await from.add('retried', [], retried);
  const failing = old.worker(async (job) => {
    await job.log('first line');
    await job.updateProgress({ done: 5 });
    throw new Error('broken');
  });
  let failures = 0;
  for await (const _ of on(failing, 'failed')) if (++failures === 2) break;
  await failing.close();
  await from.add('late', {}, { priority: 9 });
  await from.add('soon', {}, { priority: 2, deduplication: { id: 'once' } });
  await from.add('second', {}, { jobId: 'custom' });
  await from.add('first', {}, { lifo: true });
  const template = { data: { n: 1 }, opts: { keepLogs: 3 } };
  await from.upsertJobScheduler('yearly', { pattern: '0 0 1 1 *', tz: 'Asia/Tokyo' }, template);
  await from.setGlobalConcurrency(3);
  await from.pause();
  const view = async (queue: Queue): Promise<unknown> => {
    const jobs = (await queue.getJobs()).sort((a, b) => a.name.localeCompare(b.name));
    const states = await Promise.all(jobs.map((job) => job.getState()));
    const logs = await Promise.all(jobs.map((job) => queue.getJobLogs(job.id ?? '')));
    const settings = [await queue.isPaused(), await queue.getGlobalConcurrency()];
    const others = [await queue.getJobSchedulers(), await queue.getDeduplicationJobId('once')];
    return JSON.parse(JSON.stringify({ jobs, states, logs, settings, others }));
  };
  const before = await view(from);
  const dueMs = Number(await redis.zscore('all:q:delayed', '2')) / 4_096;

  const dry = await run('all', '--dry-run', '--space', 'unused');
  t.regex(dry.output, /in Redis +2 +2 +2 +0 +0 +1 +1\n +in Tuplet( +0){7}\n/);
  await t.throwsAsync(client.admin.describeSpace('unused'));
  const { code, output } = await run('all');
  t.is(code, 0, output);
  t.regex(output, /in Redis now( +0){7}\n +in Tuplet now +2 +2 +2 +0 +0 +1 +1\n.*paused/);
  t.deepEqual(await view(to), before);
  t.is(
    (await client.space('bullmq').read(['bull/job', 'all:q', 'delayed', 2, m.rest]))?.[4],
    dueMs,
  );
  t.false(await redis.hexists('tuplet-move', 'parcel').then(Boolean));

  await to.resume();
  await moveHere(['all:q']);
  t.false(await to.isPaused());
  const done = await completions(
    next.worker(async () => {}),
    4,
  );
  t.deepEqual(
    done.map(({ name }) => name),
    ['first', 'second', 'soon', 'late'],
  );
});

test.serial('no job is lost if both sides have given out the same ids', async (t) => {
  const [old, next] = sides(t, 'ids');
  const [from, to] = [old.queue(), next.queue()];
  for (let n = 0; n < 4; n += 1) await to.add('new', {});
  await from.addBulk(numbered(200));
  for (const queue of [from, to]) {
    await queue.add('same', {}, { jobId: 'same' });
    await queue.add('deduplicated', {}, { deduplication: { id: 'same' } });
    await queue.upsertJobScheduler('same', { pattern: '0 0 1 1 *' });
  }
  await moveHere(['ids:q']);
  await to.addBulk(numbered(100));
  await from.addBulk(numbered(100));
  await moveHere(['ids:q']);
  const tuples = await client
    .space('bullmq')
    .readMany(['bull/job', 'ids:q', m.rest], { limit: 1_000 });
  t.is(tuples.length, 4 + 200 + 3 + 200);
  t.is(new Set(tuples.map((tuple) => tuple[3])).size, tuples.length);
  t.is((await to.getJob('200'))?.data, 199, 'ids that are free stay');
  t.is(await client.space('bullmq').count(['bull/entry', 'ids:q', '', 'duplicate', m.rest]), 3);
});

test.serial('a flow stays while a child runs, and then continues on Tuplet', async (t) => {
  const [old, next] = sides(t, 'flow');
  const children = numbered(3).map((child) => ({ ...child, queueName: 'q' }));
  const opts = { jobId: 'parent' };
  await old.flows().add({ name: 'sum', queueName: 'parents', opts, children });
  await next.queue('parents').add('other', {}, { ...opts, delay: hourMs });
  const worker = old.worker(null);
  const child = await worker.getNextJob('token');
  const { code, output } = await run('flow');
  t.is(code, 2);
  t.regex(output, /running jobs.*Jobs moved: 0\. Left in Redis: 4\./s);
  await child.moveToCompleted(100, 'token', false);
  // This one has stalled.
  await redis.del(`flow:q:${(await worker.getNextJob('token')).id}:lock`);
  await moveHere(['flow:q']);
  t.is(await next.queue().count(), 0, 'the queue of the parent was not named');
  await moveHere(['flow:parents', 'flow:q']);
  next.worker(async ({ data }) => data);
  const values = async (job: Job) => Object.values(await job.getChildrenValues()).sort();
  const [parent] = await completions(next.worker(values, {}, 'parents'), 1);
  t.deepEqual(parent?.returnvalue, [1, 100, 2]);
});

test.serial('the move names other prefixes until their jobs are moved, too', async (t) => {
  for (const prefix of ['one', '{app}:two']) await side(t, 'redis', prefix).queue().add('job', {});
  await redis.set('user:1:meta', 'no queue');
  const dry = await run('one', '--dry-run');
  const first = await run('one');
  const second = await run('{app}:two');
  t.deepEqual([dry.code, first.code, second.code], [0, 2, 0]);
  for (const { output } of [dry, first]) {
    t.regex(output, /the space "bullmq"/);
    t.deepEqual(output.match(/--prefix .*/g), ["--prefix '{app}:two'."]);
  }
  t.regex(second.output, /Nothing is left in database 0 of Redis with the prefix "{app}:two".\n$/);
});

test.serial('a scheduler continues on Tuplet', async (t) => {
  const [old, next] = sides(t, 'every');
  const [from, to] = [old.queue(), next.queue()];
  await from.upsertJobScheduler('tick', { every: 50, limit: 3 }, { data: 7 });
  await to.waitUntilReady();
  await moveHere(['every:q']);
  t.is(await from.getJobSchedulersCount(), 0);
  const done = await completions(
    next.worker(async () => {}),
    3,
  );
  t.deepEqual(
    done.map(({ data }) => data),
    [7, 7, 7],
  );
});

test.serial('what Tuplet cannot run stays in Redis, and does not block the rest', async (t) => {
  const [old, next] = sides(t, 'stay');
  const from = old.queue();
  await from.add('large', 'x'.repeat(3_200_000));
  await from.add('shares the chunk', 'x'.repeat(900_000));
  await from.add('fits', 'x'.repeat(2_900_000));
  await from.add('small', {});
  // A repeatable job of BullMQ 5.
  await redis.zadd('stay:q:repeat', 1, 'name::::1000');
  const { code, output } = await run('stay');
  t.is(code, 2, output);
  t.regex(output, /too large.*upsertJobScheduler.*Left in Redis: 2\./s);
  t.is(await next.queue().count(), 3);
});

test.serial('a move that fails before and after each script runs each job once', async (t) => {
  const [old, next] = sides(t, 'fail');
  const from = old.queue();
  await from.addBulk(numbered(200, (n) => (n % 9 ? { priority: n % 2 } : { jobId: `own-${n}` })));
  const children = numbered(100).map((job) => ({ ...job, data: 200 + job.data, queueName: 'q' }));
  const flow = await old.flows().add({ name: 'job', data: 300, queueName: 'q', children });
  // With these, the flow needs two transactions, and each has some of the children.
  await redis.rpush(`fail:q:${flow.job.id}:logs`, ...new Array(850).fill('line'));
  const ran: number[] = [];
  const worker = next.worker(async ({ data }) => void ran.push(data), {
    concurrency: 4,
    removeOnComplete: { count: 0 },
  });
  await worker.waitUntilReady();
  const done = completions(worker, 301);
  // Each run gets one transaction further at most, and its jobs are gone before the next run.
  const to = next.queue();
  const arrived: string[] = [];
  for (let runs = 0, isOver = false; !isOver; runs += 1) {
    let hasArrived = false;
    const failing = Object.create(redis) as Redis;
    failing.eval = (async (...args: [string, number]) => {
      if (hasArrived) throw new Error('killed');
      const answer = (await redis.eval(...args)) as string[];
      if (answer[0] !== '' && runs % 2 === 0) throw new Error('killed');
      return answer;
    }) as never;
    const onArrivals: Move['onArrivals'] = (arrivals) => {
      hasArrived = true;
      arrived.push(...arrivals.map(({ kind }) => kind));
    };
    isOver = await moveHere(['fail:q'], { redis: failing, onArrivals }).then(
      () => true,
      (error) => (error.message === 'killed' ? false : Promise.reject(error)),
    );
    while (await to.getJobCountByTypes('wait', 'prioritized', 'active'));
  }
  t.is(arrived.length, 301);
  t.false(arrived.includes('duplicate'));
  await done;
  t.deepEqual(
    ran.toSorted((a, b) => a - b),
    numbered(301).map(({ data }) => data),
  );
  t.is(ran.indexOf(300) > Math.max(...children.map(({ data }) => ran.indexOf(data))), true);
});

test.serial(
  'each job runs once, with workers on both sides, a kill and two moves at once',
  async (t) => {
    const [old, next] = sides(t, 'kill');
    const [from, to] = [old.queue(), next.queue()];
    await from.addBulk(numbered(600));
    await to.waitUntilReady();
    const written = client.space('bullmq').notify(['bull/job', 'kill:q', m.rest]);
    await written.ready;
    const unfinished = ['bull/job', 'kill:q', m.not('completed'), m.rest];
    const ran: number[] = [];
    const handler = async ({ data }: Job): Promise<void> => void ran.push(data);
    next.worker(handler, { concurrency: 50, removeOnComplete: { count: 0 } });
    const killed = start('kill');
    for await (const _ of written) break;
    const worker = old.worker(handler, { limiter: { max: 1, duration: 20 } });
    killed.kill('SIGKILL');
    await Promise.all([moveHere(['kill:q']), moveHere(['kill:q'])]);
    await worker.close();
    await moveHere(['kill:q']);
    t.is(await from.count(), 0);
    // A job that is never done must fail the test with its state, and not keep it waiting.
    const left = () => client.space('bullmq').readMany(unfinished, { limit: 3 });
    for (const endMs = Date.now() + 120_000; Date.now() < endMs && (await left()).length > 0; );
    t.deepEqual(await left(), []);
    t.deepEqual(
      ran.toSorted((a, b) => a - b),
      numbered(600).map(({ data }) => data),
    );
  },
);

for (const moment of ['before', 'after'])
  test.serial(
    `a run that another one overtakes ${moment} a script moves each job once`,
    async (t) => {
      const [old, next] = sides(t, moment);
      const [from, to] = [old.queue(), next.queue()];
      const queues = [`${moment}:q`];
      await from.addBulk(numbered(200));
      const arrived: string[] = [];
      const onArrivals: Move['onArrivals'] = (all) => void arrived.push(...all.map(({ id }) => id));
      let scripts = 0;
      const overtake = async (): Promise<void> => {
        await moveHere(queues, { onArrivals });
        // Now only the receipt shows that these jobs have arrived.
        await to.drain();
        await from.addBulk(numbered(10));
      };
      const slow = Object.create(redis) as Redis;
      slow.eval = (async (...args: [string, number]) => {
        // The third script replaces the first chunk.
        const isOvertaken = ++scripts === 3;
        if (isOvertaken && moment === 'before') await overtake();
        const answer = await redis.eval(...args);
        if (isOvertaken && moment === 'after') await overtake();
        return answer;
      }) as never;
      await moveHere(queues, { redis: slow, onArrivals });
      t.deepEqual(
        arrived,
        numbered(210).map(({ data }) => `${data + 1}`),
      );
      t.deepEqual([await from.count(), await to.count()], [0, 10]);
    },
  );

test.serial('jobs that are under way to one space do not go to another one', async (t) => {
  const [old, next] = sides(t, 'two');
  await next.queue().waitUntilReady();
  await old.queue().add('job', {});
  const onArrivals = (): never => {
    throw new Error('killed');
  };
  await t.throwsAsync(moveHere(['two:q'], { onArrivals }), { message: 'killed' });
  const other = await openStore(client, 'other');
  await t.throwsAsync(moveHere(['two:q'], { store: other }), {
    message: /another space/,
  });
  t.is(await other.space.count(['bull/job', m.rest]), 0);
  await moveHere(['two:q']);
  t.is(await next.queue().getWaitingCount(), 1);
  await t.notThrowsAsync(moveHere(['two:q'], { store: other }));
});

test.serial('damaged jobs and very long times do not stop the move', async (t) => {
  const [old, next] = sides(t, 'odd');
  const [from, to] = [old.queue(), next.queue()];
  await to.waitUntilReady();
  await from.addBulk(numbered(4));
  await redis.hset('odd:q:1', 'progress', 'half');
  await redis.hset('odd:q:2', 'opts', 'null');
  await redis.hset('odd:q:3', 'parent', '{');
  await from.add('never', {}, { delay: 1e13, deduplication: { id: 'once', ttl: 1e13 } });
  const blockers = await moveHere(['odd:q']);
  t.deepEqual(blockers, new Map([['odd:q', new Set(['damaged'])]]));
  t.deepEqual(await to.getJobCounts('wait', 'delayed'), { wait: 2, delayed: 1 });
  t.is(await from.getWaitingCount(), 2);
});

test.serial('an error shows no part of a password with special characters', async (t) => {
  const { code, output } = await run('any', '--from', 'redis://user:1234/secret@127.0.0.1:1');
  t.is(code, 1);
  t.notRegex(output, /1234|secret/);
});
