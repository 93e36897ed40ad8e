/** Workers whose handlers get several jobs at a time (semantics 5.25). */
import { type BatchHandler, Failure, t as m, metaOf, type Space } from '@tuplet/client';
import test from 'ava';
import { advanceUntil, startHouse } from './house.ts';

type Job = ['job', number];

const job = ['job', m.int] as const;
const done = ['done', m.int] as const;
const states = ['ready', 'claimed', 'delayed', 'waiting', 'dead'] as const;
const dead = { states: ['dead'], waitMs: Number.POSITIVE_INFINITY } as const;
const onFailure = (): void => {};
const finish = ([, n]: Job): [string, number][] => [['done', n]];

function writeJobs(space: Space, count: number): Promise<unknown> {
  return space.writeMany(Array.from({ length: count }, (_, n) => ['job', n]));
}

test('a job with a step of its own runs alone, even if its handler catches errors [5.25]', async (t) => {
  const { node, space } = await startHouse(t);
  await writeJobs(space, 6);
  const handler: BatchHandler<Job> = (_, claims) =>
    claims.map(async (claim) => {
      try {
        return [['done', await claim.step('send', () => 1)]];
      } catch {
        const way = claim.tuple[1] % 3;
        if (way === 0) return [['done', 0]];
        await (way === 1 ? claim.release() : claim.fail('not sent'));
        return undefined;
      }
    });
  const options = { batch: 6, batchWaitMs: 1_000, maxErrors: 1, onFailure };
  await using _worker = space.worker(job, handler, options);
  await advanceUntil(node, space.readMany(done, { min: 6 }));
  t.is(await space.sum(done, 1), 6);
});

test('a batch begins when it is full or has waited, and each job has its own outcome [5.25]', async (t) => {
  const { node, space } = await startHouse(t);
  await writeJobs(space, 7);
  const sizes: number[] = [];
  const outcomes = [
    () => [['done', 0]],
    () => undefined,
    () => new Error('returned'),
    () => Promise.reject(new Error('rejected')),
    async () => [['done', 4]],
    () => [['done', new Map() as never]],
    () => [['done', 6]],
  ];
  const handler: BatchHandler<Job> = (jobs) => {
    sizes.push(jobs.length);
    return jobs.map(([, n]) => outcomes[n]?.());
  };
  const options = { batch: 6, batchWaitMs: 1_000, concurrency: 3, maxErrors: 1, onFailure };
  const worker = space.worker(job, handler, options);
  await space.readMany(done, { min: 2 });
  await advanceUntil(node, space.read(['done', 6], { waitMs: 3_600_000 }));
  await worker.close();
  t.deepEqual(sizes, [6, 1]);
  const left = await space.readMany(job, { states });
  const failures = left.map((each) => `${each[1]} ${metaOf(each)?.job?.reasons}`);
  t.regex(failures.join(), /^2 returned,3 rejected,5 .*Map/);
  t.is(await space.count(done), 3);
});

test('a batch waits for more jobs, and a worker that stops returns them [5.25]', async (t) => {
  const { space } = await startHouse(t);
  const handler: BatchHandler<Job> = (jobs) => jobs.map(() => [['done', jobs.length]]);
  const worker = space.worker(job, handler, { batch: 3, batchWaitMs: 3_600_000, concurrency: 2 });
  for (const n of [1, 2, 3]) await space.write(['job', n]);
  t.deepEqual(await space.take(done), ['done', 3]);
  await space.write(['job', 4]);
  await space.read(['job', 4], { ...dead, states: ['claimed'] });
  await worker.close();
  t.is(metaOf(await space.take(job))?.failures, 0);
});

const mistakes: Record<string, BatchHandler<Job>> = {
  throws: (jobs) => {
    if (jobs.some(([, n]) => n === 7)) throw new Failure('poison', { retry: false });
    return jobs.map(finish);
  },
  'leaves out an outcome': (jobs) => jobs.filter(([, n]) => n !== 7).map(finish),
};
for (const [mistake, handler] of Object.entries(mistakes))
  test(`if a handler ${mistake} because of one job, only that job fails [5.25]`, async (t) => {
    const { space } = await startHouse(t);
    await writeJobs(space, 20);
    const errors: unknown[] = [];
    const options = { batch: 20, maxErrors: 1, onFailure: errors.push.bind(errors) };
    const worker = space.worker(job, handler, options);
    const results = await space.readMany(done, { min: 19 });
    t.deepEqual(await space.read(job, dead), ['job', 7]);
    await worker.close();
    t.is(new Set(results.map(([, n]) => n)).size, 19);
    t.is(await space.count(undefined, { states }), 20);
    t.is(errors.filter((error) => /a batch of 20 jobs has failed/.test(String(error))).length, 1);
  });

test('a job that crashes its process costs the others of its batch one crash [5.25]', async (t) => {
  const { client: first, sdkClient } = await startHouse(t);
  // With this limit, the first crash of a single job is its last.
  await first.admin.createSpace('once', { maxErrors: 1 });
  const space = first.space('once');
  await writeJobs(space, 5);
  for (let crashes = 0; crashes < 2; crashes += 1) {
    const client = await sdkClient();
    await new Promise<void>((crash) => {
      const handler = (): Promise<never> => new Promise(() => crash());
      client.space('once').worker(job, handler, { batch: 5, onFailure });
    });
    await client.close();
  }
  t.deepEqual(await space.read(job, dead), ['job', 0]);
  const others = await space.takeMany(job, { min: 4 });
  t.deepEqual(
    others.map((each) => metaOf(each)?.failures),
    [1, 1, 1, 1],
  );
});

test('jobs of a batch can end with onDead, and its handler can stop the worker [5.23, 5.25]', async (t) => {
  const { space } = await startHouse(t);
  await writeJobs(space, 3);
  await space.cancel(['job', 1], { reason: 'rejected' });
  const worker = space.worker(
    job,
    async (jobs) => {
      t.throws(() => (jobs as Job[]).reverse(), { instanceOf: TypeError });
      await space.count();
      await worker.close();
      return jobs.map(finish);
    },
    { batch: 3, maxErrors: 1, onDead: ([, n]) => [['done', -n]] },
  );
  await worker.done;
  t.deepEqual((await space.readMany(done)).map(([, n]) => n).sort(), [-1, 0, 2]);
  t.throws(() => space.worker(job, () => {}, { batchWaitMs: 5 }), { message: /batch must be/ });
});

test('batches stay full after a pause that the provider has asked for, and after a redrive [5.25]', async (t) => {
  const { space } = await startHouse(t);
  await writeJobs(space, 40);
  const sizes: number[] = [];
  const handler: BatchHandler<Job> = (jobs) => {
    if (sizes.push(jobs.length) <= 2) throw new Failure('429', { retryInMs: 0 });
    return jobs.map((each) =>
      sizes.length === 3 ? new Failure('no', { retry: false }) : finish(each),
    );
  };
  space.worker(job, handler, { batch: 40, batchWaitMs: 3_600_000, onFailure });
  await space.readMany(job, { ...dead, min: 40 });
  t.is(await space.jobs.redrive(job), 40);
  await space.readMany(done, { min: 40 });
  t.deepEqual(sizes, [40, 40, 40, 40]);
});

test('a step of a batch gives each job its own result, also in another batch [5.25]', async (t) => {
  const { space } = await startHouse(t);
  await writeJobs(space, 4);
  const embedded: number[] = [];
  const handler: BatchHandler<Job> = async (jobs, claims, batch) => {
    const squares = await batch.step('square', (open) => {
      embedded.push(...open.map(([, n]) => n));
      return open.map(([, n]) => n * n);
    });
    return jobs.map(([, n], at) =>
      n % 2 === 1 && claims[at]?.errors === 0
        ? new Failure('later', { retryInMs: 0 })
        : [['done', n, squares[at] as number]],
    );
  };
  space.worker(job, handler, { batch: 4, onFailure });
  const results = await space.readMany(['done', m.int, m.int], { min: 4 });
  t.deepEqual(
    results.sort(),
    [0, 1, 2, 3].map((n) => ['done', n, n * n]),
  );
  t.deepEqual(embedded, [0, 1, 2, 3]);
});
