/** What `space.waitQueues` shows of the jobs and calls that wait. */
import { t as m, metaOf, type Space, type Template, type WaitQueue } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { formatTemplate } from '../../src/cli/language/format-template.ts';
import { eventuallyLike, splitTag, startHouse } from './house.ts';

const record = { key: 1, unique: true } as const;

type Job = [tag: string, name: string, ...more: (string | number)[]];

/** Lets jobs with a name and an amount borrow from a record, and record their turn. */
function borrowers(space: Space, tag: string, model = 'a100'): string[] {
  const served: string[] = [];
  space.worker([tag, m.string, m.int, m.rest], async ([, name, amount], claim) => {
    const enough = ['gpus', model, m.atLeast(amount)] as const;
    await claim.complete((tx) => tx.increment(enough, 2, -amount, { wait: true }));
    served.push(name);
  });
  return served;
}

/** Writes jobs in this order, and resolves with their ids when all of them wait. */
async function waiting(space: Space, ...jobs: readonly Job[]): Promise<number[]> {
  const ids: number[] = [];
  for (const job of jobs) {
    const { id } = await space.write(job);
    await space.read(job, { states: ['waiting'] });
    while ((await space.waitQueues(undefined, { job: id })).job === undefined);
    ids.push(id);
  }
  return ids;
}

function summary({ template, waiters, ...queue }: WaitQueue): object {
  const names = waiters.map(({ tuple }) => tuple?.[1] ?? 'call');
  return { ...queue, waiters, thing: formatTemplate(template), names: names.join() };
}

function shows(
  t: ExecutionContext,
  space: Space,
  expected: readonly object[],
  template?: Template,
): Promise<void> {
  const list = async (): Promise<object> => {
    const { queues } = await space.waitQueues(template);
    return { count: queues.length, queues: queues.map(summary) };
  };
  return eventuallyLike(t, list, { count: expected.length, queues: expected });
}

test('jobs that need different amounts share one queue, which shows the record [16.2]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('gpus', record);
  await space.define('train', { priority: 3 });
  await space.write(['gpus', 'a100', 1]);
  borrowers(space, 'train');
  const [old, , late] = await waiting(
    space,
    ['train', 'old', 4, 0],
    ['train', 'urgent', 8, 5],
    ['train', 'late', 2, 0],
  );
  await shows(t, space, [
    {
      ...{ thing: 'gpus,a100,*', waiting: 3, names: 'urgent,old,late', blockedSince: undefined },
      ...{ supply: 1, example: ['gpus', 'a100', 1], nearest: undefined },
      waiters: [{ amount: -8, priority: 5, count: 1, takes: false, isWoken: false }, { id: old }],
    },
  ]);
  const { job, queues } = await space.waitQueues(undefined, { job: late as number });
  t.like(job, { id: late, ahead: 2, amount: -2 });
  t.is(formatTemplate(queues[0]?.waiters[0]?.template ?? new Uint8Array()), 'gpus,a100,>=8');
});

test('the nearest tuple is the one with a typing error, in any partition of its tag [16.1]', async (t) => {
  const { space, client } = await startHouse(t);
  await splitTag(client, 'jobs', 'gpus');
  const models = Array.from({ length: 40 }, (_, at) => `north${at}`);
  const wanted = ['north', 'south', 'east', 'west'];
  const typed = wanted.map((each) => each.toUpperCase());
  await space.writeMany([...models, ...typed].map((model) => ['gpus', model, 8]));
  for (const model of wanted) {
    borrowers(space, model, model);
    await waiting(space, [model, 'job', 1]);
    const nearest = { tuple: ['gpus', model.toUpperCase(), 8], fields: [1] };
    await shows(t, space, [{ waiting: 1, supply: 0, nearest }], ['gpus', model, m.rest]);
  }
});

test('a waiter in several partitions counts once, and their supply adds up [16.1]', async (t) => {
  const { space, client, mergeAll } = await startHouse(t);
  await splitTag(client, 'jobs', 'seat');
  await space.writeMany(Array.from({ length: 20 }, (_, at) => ['seat', at]));
  space.worker(['party', m.string], (_, claim) =>
    claim.waitFor('seats', ['seat', m.int], { count: 50, waitMs: 3_600_000 }).then(() => {}),
  );
  await waiting(space, ['party', 'ann'], ['party', 'bob']);
  const waiters = [{ step: 'seats', count: 50, takes: true }];
  const expected = [{ waiting: 2, names: 'ann,bob', supply: 20, waiters }];
  await shows(t, space, expected);
  await mergeAll();
  await shows(t, space, expected);
});

test('a wait keeps its beginning when its partition gets a new leader [16.2]', async (t) => {
  const { space, client, node } = await startHouse(t);
  await space.define('gpus', { key: 1 });
  await space.writeMany(Array.from({ length: 50 }, (_, at) => ['gpus', `model ${at}`, 0]));
  const { id } = await space.write(['train', 'ann', 1]);
  const writtenMs = metaOf(await space.read(['train', m.rest]))?.writtenAt?.toMilliseconds() ?? 0;
  await node.advance(5_000);
  borrowers(space, 'train', 'model 1');
  const sinceMs = async (): Promise<number> => {
    for (;;) {
      const { job } = await space.waitQueues(undefined, { job: id });
      if (job !== undefined) return job.since.toMilliseconds();
    }
  };
  const before = await sinceMs();
  t.true(before >= writtenMs + 4_000);
  await node.advance(5_000);
  await client.admin.splitPartition({ space: 'jobs', tag: 'gpus' });
  t.is(await sinceMs(), before);
});

test('idle workers are listed only where a job or a transaction waits too [16.1]', async (t) => {
  const { space } = await startHouse(t);
  const stop = new AbortController();
  const { signal } = stop;
  const calls = ['mail', 'seat'].map((tag) => space.take([tag, m.int], { signal }));
  space.worker(['book', m.string], (_, claim) =>
    claim.complete(async (tx) => void (await tx.take(['seat', m.int]))),
  );
  await waiting(space, ['book', 'ann']);
  const gate = space.transact((tx) => tx.read(['gate', 'open']), { signal });
  await shows(t, space, [
    { thing: 'gate,open', names: 'call' },
    { thing: 'seat,?int', waiting: 2 },
  ]);
  await shows(t, space, [{ thing: 'seat,?int' }], ['seat', 7]);
  t.like(await space.waitQueues(undefined, { limit: 1 }), { isTruncated: true });
  stop.abort();
  await Promise.allSettled([...calls, gate]);
  await shows(t, space, [{ names: 'ann' }]);
});

test('a first waiter that must not be overtaken is shown as blocking the others [16.4]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('gpus', { ...record, overtake: false });
  await space.write(['gpus', 'a100', 2]);
  borrowers(space, 'train');
  await waiting(space, ['train', 'large', 8]);
  await shows(t, space, [{ blockedSince: undefined }]);
  await waiting(space, ['train', 'small', 1]);
  const isBlocked = async (): Promise<object> => {
    const [queue] = (await space.waitQueues()).queues;
    return { isBlocked: queue?.blockedSince !== undefined };
  };
  await eventuallyLike(t, isBlocked, { isBlocked: true });
});

test('the listed order of a fair definition is the one in which its jobs are served [16.2]', async (t) => {
  const { space, changes } = await startHouse(t);
  await space.define('gpus', record);
  await space.define('train', { key: 3, fair: true });
  await space.write(['gpus', 'a100', 0]);
  const served = borrowers(space, 'train');
  const names = ['red', 'blue'].flatMap((team) => [1, 2, 3, 4, 5, 6, 7].map((at) => [team, at]));
  const ids = await waiting(
    space,
    ...names.map(([team = '', at]): Job => ['train', `${team}${at}`, 1, team]),
  );
  const order = 'red1,blue1,red2,blue2,red3,blue3,red4,blue4,red5,blue5';
  await shows(t, space, [{ waiting: 14, names: order }]);
  const ahead = ids.map(async (job) => (await space.waitQueues(undefined, { job })).job?.ahead);
  t.deepEqual(await Promise.all(ahead), [0, 2, 4, 6, 8, 10, 12, 1, 3, 5, 7, 9, 11, 13]);
  for (let count = 1; count <= 10; count += 1) {
    await space.increment(['gpus', 'a100', m.int], 2, 1);
    await eventuallyLike(t, async () => served, { length: count });
  }
  // A new leader begins the turns again.
  if (changes() === 0) t.is(served.join(), order);
});

test('a woken job whose worker is gone is marked [16.5]', async (t) => {
  const { space, sdkClient } = await startHouse(t);
  await space.write(['gpus', 'a100', 0]);
  const other = await sdkClient();
  borrowers(other.space('jobs'), 'train');
  await waiting(space, ['train', 'ann', 1]);
  await other.close();
  await space.increment(['gpus', 'a100', m.int], 2, 1);
  await shows(t, space, [{ waiters: [{ isWoken: true }] }]);
});

test('a job that retries has a wait without a queue, and other jobs have none [16.1]', async (t) => {
  const { space } = await startHouse(t);
  space.worker(['watch', m.string], (_, claim) =>
    claim.complete(async (tx) => {
      if ((await tx.count(['lock', m.int])) === 0) tx.retry();
    }),
  );
  const [job = 0] = await waiting(space, ['watch', 'ann']);
  const found = await space.waitQueues(undefined, { job });
  t.like(found, { job: { id: job, count: 0, template: undefined }, queues: { length: 0 } });
  const { id } = await space.write(['other']);
  t.is((await space.waitQueues(undefined, { job: id })).job, undefined);
});

test('a listing shows nothing of another space, even with the id of its job [10.6]', async (t) => {
  const { space, client } = await startHouse(t);
  borrowers(space, 'train');
  const [job = 0] = await waiting(space, ['train', 'ann', 1]);
  const nothing = { queues: [], isTruncated: false, job: undefined };
  t.deepEqual(await client.space('default').waitQueues(), nothing);
  t.deepEqual(await client.space('default').waitQueues(undefined, { job }), nothing);
});

test('large jobs are shown by their tag, and large templates are left out [16.1]', async (t) => {
  const { space } = await startHouse(t);
  borrowers(space, 'train');
  borrowers(space, 'long', 'x'.repeat(5_000));
  await waiting(space, ['train', 'ann', 1, 'x'.repeat(2_000)], ['long', 'bob', 1]);
  const { queues, isTruncated } = await space.waitQueues();
  t.deepEqual(
    queues.map(({ waiters }) => waiters.map(({ tuple }) => tuple)),
    [[['train']]],
  );
  t.true(isTruncated);
});
