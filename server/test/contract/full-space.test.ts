/** A full space refuses new work at its quota, and finishes work up to twice that (semantics 10.4). */
import { type Claim, t as m } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { advanceUntil, exactQuotas, type House, jobs, startHouse } from './house.ts';

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
const quiet = { onFailure() {} };
const full = { reason: 'SPACE_FULL' };
const errorOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error) => error);

/** A space that its orders have filled. */
async function filled(t: ExecutionContext, maxTuples: number): Promise<House> {
  const house = await startHouse(t, exactQuotas);
  await house.client.admin.setSpaceQuotas(jobs, { maxTuples });
  await house.space.writeMany(range(maxTuples).map((id) => ['order', id]));
  return house;
}

for (const [way, wait] of Object.entries({
  waitFor: (claim: Claim, id: number) => claim.waitFor('approval', ['approval', id]),
  'a transaction': (claim: Claim, id: number) => claim.complete((tx) => tx.take(['approval', id])),
}))
  test(`a full space accepts the answers that its jobs wait for in ${way}, and no new work [10.4]`, async (t) => {
    const { space } = await filled(t, 4);
    await using _worker = space.worker(
      ['order', m.int],
      async ([, id], claim) => void (await wait(claim, id)),
    );
    await space.readMany(['order', m.int], { states: ['waiting'], min: 4 });
    t.like(await errorOf(space.write(['order', 4])), full);
    t.like(await errorOf(space.write(['approval', 4])), full);
    t.like(
      await errorOf(
        space.writeMany([
          ['approval', 0],
          ['order', 4],
        ]),
      ),
      full,
    );
    await space.writeMany([
      ['approval', 0],
      ['approval', 1],
    ]);
    await space.transact((tx) =>
      tx.writeMany([
        ['approval', 2],
        ['approval', 3],
      ]),
    );
    while ((await space.count([m.rest])) > 0);
  });

const parts = range(4).map((part) => ['part', part] as const);

for (const [way, split] of Object.entries({
  'its results': async () => parts,
  'a transaction step': (claim: Claim) => claim.transact('split', (tx) => tx.writeMany(parts)),
}))
  test(`a job without room for ${way} waits without a worker, with an alarm, until the quota is raised [10.4]`, async (t) => {
    const { node, client, space } = await filled(t, 4);
    let runs = 0;
    const handler = (_: unknown, claim: Claim) => {
      runs += 1;
      return split(claim);
    };
    await using _worker = space.worker(['order', m.int], handler, { ...quiet, concurrency: 4 });
    await advanceUntil(node, space.readMany(['order', m.int], { states: ['delayed'], min: 3 }));
    let alarm: { message: string } | undefined;
    while (alarm === undefined) {
      await node.advance(1_000);
      const { nodes } = await client.admin.describeCluster();
      alarm = nodes.flatMap(({ alarms }) => alarms).find(({ kind }) => kind === 'JOBS_BLOCKED');
    }
    t.regex(alarm.message, /tuplet space set jobs --max-tuples/);
    await node.advance(3_000);
    t.is(await space.count(['order', m.int], { states: ['delayed'], failed: true }), 0);
    const runsWithoutRoom = runs;
    await client.admin.setSpaceQuotas(jobs, { maxTuples: 20 });
    await advanceUntil(node, space.readMany(['part', m.int], { min: 16 }));
    t.is(runs, runsWithoutRoom + 3);
    t.true(runsWithoutRoom <= 7, `${runsWithoutRoom} runs`);
  });

test('one worker drains a pipeline that grows, within its concurrency and twice the quota [10.4, 14.1]', async (t) => {
  const { node, space } = await filled(t, 4);
  const most = { handlers: 0, tuples: 0 };
  let [handlers, done] = [0, 0];
  await using _worker = space.worker(
    [m.string, m.int],
    async ([tag], claim) => {
      most.handlers = Math.max(most.handlers, ++handlers);
      await claim.complete(tag === 'order' ? parts : []).finally(() => handlers--);
      if (tag === 'part') done += 1;
    },
    { ...quiet, concurrency: 2 },
  );
  while (done < 16) {
    await node.advance(500);
    most.tuples = Math.max(most.tuples, await space.count([m.rest]));
  }
  t.deepEqual([most.handlers, most.tuples <= 8], [2, true]);
});

test('the results of a job cannot exceed twice a quota [10.10]', async (t) => {
  const { space } = await filled(t, 4);
  const claim = await space.claim(['order', m.int]);
  const results = range(10).map((id) => ['parcel', id]);
  t.like(await errorOf(claim.complete(results)), { reason: 'REQUEST_TOO_LARGE' });
  t.is(await space.count(['parcel', m.int]), 0);
});
