/** Spaces of older versions. `tuples-0.14.0.jsonl` has the tuples that a run of that version has left. */
import { on, once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { collectResults, tupletBackend } from '@tuplet/bullmq';
import { type Client, connect, t as m, type Space, type Writable } from '@tuplet/client';
import parallel, { type ExecutionContext } from 'ava';
import { type Job, type Processor, Queue, Worker } from 'bullmq';
import { type RealTimeNode, startRealTimeNode } from 'tuplet/test/example';
import { repositoryRoot } from 'tuplet/test/repository';
import { noteKey } from '../src/adopt.ts';
import { openStore } from '../src/connection.ts';
import { upgrade } from '../src/upgrade.ts';

const test = parallel.serial;
const fixture: Writable[][] = readFileSync(
  join(repositoryRoot, 'client/bullmq/test/tuples-0.14.0.jsonl'),
  'utf8',
)
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line));
const anyOld = [m.prefix('bullmq/'), m.rest] as const;

let node: RealTimeNode;
let client: Client;

test.before(async () => {
  node = await startRealTimeNode();
  client = await connect(node.url);
});
test.after.always(async () => {
  await client.close();
  await node.close();
});

async function writeOld(name: string, tuples: readonly Writable[][]): Promise<Space> {
  await client.admin.createSpace(name, {
    together: true,
    tupleBytesMax: 3_145_728,
    ifNotExists: true,
  });
  const space = client.space(name);
  for (let at = 0; at < tuples.length; at += 1_000)
    await space.writeMany(tuples.slice(at, at + 1_000));
  return space;
}

function oldJob(id: string, data = '{}'): Writable[] {
  return ['bullmq/job', 'bull:q', 'wait', id, 'job', 0, 1, data, '{}'];
}

function users(t: ExecutionContext, space: string) {
  const backend = tupletBackend({ url: node.url, space }) as never;
  const closed = <Open extends { close(): Promise<void> }>(open: Open): Open => {
    t.teardown(() => open.close());
    return open;
  };
  return {
    queue: (name = 'q'): Queue => closed(new Queue(name, { connection: {} }, backend)),
    worker: (name: string, handler: Processor): Worker =>
      closed(new Worker(name, handler, { connection: {}, stalledInterval: 50 }, backend)),
    collector: (name: string) =>
      closed(collectResults(name, { connection: { url: node.url, space } })),
  };
}

async function completions(worker: Worker, count: number): Promise<Job[]> {
  const jobs: Job[] = [];
  for await (const [job] of on(worker, 'completed')) if (jobs.push(job) === count) break;
  return jobs;
}

test('a queue keeps its jobs, logs, settings, ids, schedulers and metrics', async (t) => {
  const space = await writeOld('kept', fixture);
  const queue = users(t, 'kept').queue();
  t.deepEqual(
    await queue.getJobCounts('wait', 'prioritized', 'delayed', 'active', 'completed', 'failed'),
    { wait: 4, prioritized: 2, delayed: 2, active: 1, completed: 1, failed: 1 },
  );
  t.is(await space.count(anyOld), 0);
  t.like(await queue.getJob('1'), {
    data: { a: 1 },
    returnvalue: { ok: true },
    progress: 50,
    attemptsMade: 1,
    attemptsStarted: 1,
  });
  t.like(await queue.getJob('2'), { failedReason: 'broken', stacktrace: ['Error: broken'] });
  t.deepEqual((await queue.getJobLogs('1')).logs, ['one', 'two']);
  t.deepEqual([await queue.isPaused(), await queue.getGlobalConcurrency()], [true, 3]);
  t.like(await queue.getJobSchedulers(), [
    { key: 'rare', every: 60_000, template: { data: { n: 1 } } },
  ]);
  t.is((await queue.getMetrics('completed')).meta.count, 1);
  t.is((await queue.add('new', {})).id, '16');
  t.is((await queue.add('again', {}, { deduplication: { id: 'once' } })).id, '6');
  t.true((await users(t, 'kept').queue('moved').getRateLimitTtl(1)) > 0);

  const store = await openStore(client, 'kept');
  t.like(await store.entry(noteKey('source', 'ids', 'bull:moved')), { number: 0, text: '1000000' });
  t.truthy(await store.entry(noteKey('source', 'paused', 'bull:moved')));
  t.truthy(await store.entry(noteKey('source', 'target')));
  t.like(JSON.parse((await store.entry(noteKey('source', 'receipt')))?.text ?? ''), {
    isComplete: true,
  });
});

test('jobs run in their order, an active one stalls, and flows and results continue', async (t) => {
  await writeOld('run', fixture);
  const { queue, worker, collector } = users(t, 'run');
  await queue().resume();
  const done = await completions(
    worker('q', async () => {}),
    8,
  );
  t.deepEqual(
    done.map(({ name }) => name).filter((name) => name !== 'active' && name !== 'follower'),
    ['first', 'second', 'third', 'fourth', 'soon', 'late'],
  );
  t.like(
    done.find(({ name }) => name === 'active'),
    { stalledCounter: 1 },
  );
  t.like(
    done.find(({ name }) => name === 'follower'),
    { id: '4' },
  );
  const values = async (job: Job) =>
    job.name === 'child' ? job.data : await job.getChildrenValues();
  const [, parent] = await completions(worker('flow', values), 2);
  t.deepEqual(parent?.returnvalue, { 'bull:flow:child-1': 1, 'bull:flow:child-2': 2 });
  t.is((await once(collector('python'), 'completed'))[1], 'sent');
});

test('processes that start at once, or die in the middle, convert each tuple once', async (t) => {
  const ids = Array.from({ length: 1_200 }, (_, n) => `${1_200 - n}`);
  const pending = Array.from({ length: 4_500 }, (_, n) => `bull:other:${n}`);
  const family = JSON.stringify({ pending, processed: {}, ignored: {}, failed: [] });
  const store = await openStore(client, 'killed');
  const space = await writeOld('killed', [
    ['bullmq/id', 'bull:q', 1_201],
    ['bullmq/family', 'bull:q', '1', family],
    ...ids.map((id) => oldJob(id)),
  ]);
  for (const id of ['big', 'bigger']) await space.write(oldJob(id, `"${'x'.repeat(2_000_000)}"`));
  // Each process dies when it has removed half of the tuples that are converted.
  const dying = await openStore(client, 'unused');
  let cancels = 0;
  const cancel = (id: number) =>
    cancels++ % 2 ? Promise.reject(new Error('killed')) : space.cancel(id);
  Object.assign(dying, {
    space: new Proxy(space, {
      get: (_, name: 'read') => (name === ('cancel' as string) ? cancel : space[name].bind(space)),
    }),
  });
  for (let runs = 0; runs < 3; runs += 1)
    await t.throwsAsync(upgrade(dying), { message: 'killed' });
  await Promise.all([upgrade(store), openStore(client, 'killed'), openStore(client, 'killed')]);
  const queue = users(t, 'killed').queue();
  t.deepEqual(await queue.getRanges(['wait'], 0, -1, true), [...ids, 'big', 'bigger']);
  t.is(await space.count(['bull/entry', 'bull:q', 1, 'child-pending', m.rest]), pending.length);
  t.is((await queue.add('new', {})).id, '1201');
});

test('a job with damaged details, or with an id that is in use, does not stop the others', async (t) => {
  await writeOld('odd', [
    oldJob('1').with(8, '{'),
    oldJob('1'),
    ['bullmq/job', 'bull:q', 'reserved', 'a'],
  ]);
  const queue = users(t, 'odd').queue();
  t.deepEqual(await queue.getRanges(['wait'], 0, -1, true), ['1', '1-old']);
  t.regex((await queue.getJob('1'))?.deferredFailure ?? '', /no JSON/);
});

test('nothing is converted while an old worker has a job', async (t) => {
  const space = await writeOld('busy', [oldJob('1'), oldJob('2')]);
  const claim = await space.claim(anyOld);
  await t.throwsAsync(openStore(client, 'busy'), { message: /Stop all old workers/ });
  t.is(await space.count(anyOld), 2);
  await claim?.release();
  t.is(await users(t, 'busy').queue().count(), 2);
});

test('a move that was interrupted within a chunk must end first', async (t) => {
  await writeOld('moving', [['bullmq/move', 'source', 'receipt', '{"isComplete":false}']]);
  await t.throwsAsync(openStore(client, 'moving'), { message: /with the old version/ });
});
