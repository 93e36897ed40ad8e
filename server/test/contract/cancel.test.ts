/** Cancelling jobs, with and without onDead (semantics 5.26 and 5.27). */
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, Failure, t as m, metaOf, type Space } from '@tuplet/client';
import test from 'ava';
import { startHouse } from './house.ts';

const job = ['job', m.rest] as const;
const ended = ['ended', m.rest] as const;
const dead = { states: ['dead'], waitMs: Number.POSITIVE_INFINITY } as const;
const hourMs = 3_600_000;
const onFailure = (): void => {};
const onDead = ([, name]: unknown[], reason: string, claim: Claim<unknown>) => [
  ['ended', name as string, reason, claim.ending?.cause === 'cancelled', [...claim.steps.keys()]],
];

/** Writes a job in each state in which it can wait. */
async function writeIdleJobs(space: Space): Promise<void> {
  await space.write(['job', 'failed']);
  const claim = await space.claim(job);
  await claim.step('charge', () => 1);
  await claim.fail('no luck', { retryInMs: hourMs });
  await space.write(['job', 'delayed'], { delayMs: hourMs });
  await space.write(['job', 'ready']);
}

test('a cancelled job that waits goes to onDead at once, and never to its handler [5.26, 5.27]', async (t) => {
  const { space } = await startHouse(t);
  await writeIdleJobs(space);
  t.is(await space.cancel(job, { reason: 'too late' }), 3);
  t.is(await space.cancel(job, { reason: 'the first reason counts' }), 0);
  t.is(metaOf(await space.readIfExists(job))?.job?.ending?.reason, 'too late');
  space.worker(job, () => t.fail(), { onDead });
  t.deepEqual(await space.takeMany(ended, { min: 3 }), [
    ['ended', 'failed', 'too late', true, ['charge']],
    ['ended', 'delayed', 'too late', true, []],
    ['ended', 'ready', 'too late', true, []],
  ]);
  t.is(await space.cancel(job, { reason: 'none is left' }), 0);
});

test('no other take gets a cancelled job: it is removed, or with steps dead after each redrive [5.26, 5.27]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 'dead']);
  await (await space.claim(job)).fail('no luck', { retry: false });
  await writeIdleJobs(space);
  t.is(await space.cancel(job, { reason: 'too late' }), 4);
  t.is(await space.count(['job', 'dead']), 0, 'no take would find it');
  const takes = [
    () => space.takeMany(job),
    () => space.takeMany([m.rest]),
    async () => (await space.claimMany(job, { limit: 10, waitMs: 0 })).map(({ tuple }) => tuple),
  ];
  const unclaimed = { states: ['ready', 'delayed', 'dead'] } as const;
  const killed = { state: 'dead', job: { reasons: ['no luck', 'too late'] } };
  for (const [at, take] of takes.entries()) {
    await space.write(['job', at]);
    t.deepEqual(await take(), [['job', at]]);
    t.deepEqual(await space.readMany(job, unclaimed), [['job', 'failed']]);
    const isClaim = take === takes.at(-1);
    t.like(metaOf(await space.readIfExists(job)), isClaim ? killed : { state: 'ready' });
  }
  t.is(await space.jobs.redrive(job), 1);
  t.deepEqual(await space.claimMany(job), []);
  t.is(await space.jobs.redrive(job), 1);
  space.worker(job, () => t.fail(), { onDead });
  t.deepEqual(await space.take(ended), ['ended', 'failed', 'too late', true, ['charge']]);
});

test('a handler learns of a cancel, and its job ends whatever it returns [5.18, 5.26]', async (t) => {
  const { space } = await startHouse(t);
  const ways: Record<string, (claim: Claim<unknown>) => Promise<unknown>> = {
    throws: async ({ signal }) => pause(hourMs, undefined, { signal }),
    returns: async ({ signal }) => void (await once(signal, 'abort')),
    polls: async (claim) => {
      while (!claim.signal.aborted) await pause(5);
    },
    completes: async ({ signal }) => {
      await once(signal, 'abort');
      return [['ended', signal.reason instanceof Failure && signal.reason.message]];
    },
  };
  const errors: unknown[] = [];
  for (const options of [{}, { onDead }]) {
    const handler = async ([, way]: unknown[], claim: Claim<unknown>): Promise<never> => {
      await claim.step('charge', () => 1);
      const [result] = await Promise.all([
        ways[way as string]?.(claim),
        space.cancel(claim, { reason: 'enough' }),
      ]);
      return result as never;
    };
    const worker = space.worker(job, handler, { ...options, onFailure: (why) => errors.push(why) });
    for (const way of Object.keys(ways)) {
      await space.write(['job', way]);
      if ('onDead' in options)
        t.deepEqual(await space.take(ended), ['ended', way, 'enough', true, ['charge']]);
      else t.deepEqual(metaOf(await space.read(['job', way], dead))?.job?.reasons, ['enough']);
    }
    await worker.close();
    await space.delete(job);
    t.is(await space.count(), 0);
  }
  t.deepEqual(errors, []);
});

test('after a cancel, a handler that notices nothing writes no results [5.26]', async (t) => {
  const { space } = await startHouse(t);
  const events = space.notify(job, { kinds: ['completed', 'cancelled'] });
  await events.ready;
  await space.write(['job', 1]);
  space.worker(
    job,
    (_, claim) => space.cancel(claim, { reason: 'enough' }).then(() => [['next']]),
    {
      onDead,
    },
  );
  t.deepEqual(await space.take(ended), ['ended', 1, 'enough', true, []]);
  t.is(await space.count(), 0);
  t.like((await events.next()).value, { kind: 'cancelled', outcome: 'cancelled' });
});

test('a job that is cancelled while it waits for its batch goes to onDead [5.25, 5.27]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  space.worker(job, (jobs) => jobs.map(([, number]) => [['ended', number as number]]), {
    batch: 2,
    batchWaitMs: hourMs,
    onDead,
  });
  await space.read(job, { ...dead, states: ['claimed'] });
  await space.cancel(job, { reason: 'enough' });
  await space.write(['job', 2]);
  t.deepEqual(await space.take(['ended', 1, m.rest]), ['ended', 1, 'enough', true, []]);
  t.deepEqual(await space.take(ended), ['ended', 2]);
});

test('a claim that is cancelled still learns that its tuple is deleted [5.17, 5.18]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job']);
  const claim = await space.claim(job);
  await Promise.all([once(claim.signal, 'abort'), space.cancel(claim, { reason: 'please' })]);
  t.false(claim.isLost);
  t.is(await space.delete(claim, { reason: 'it hangs' }), 1);
  // A worker frees the slot of a handler that hangs only if its claim is lost.
  while (!claim.isLost) await pause(20);
  await t.throwsAsync(claim.complete(), { message: /: it hangs$/ });
});

test('a handler that is cancelled and then deleted has not failed [5.17, 5.26]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job']);
  const errors: unknown[] = [];
  const handler = async (_: unknown, claim: Claim<unknown>) => {
    await Promise.all([once(claim.signal, 'abort'), space.cancel(claim, { reason: 'please' })]);
    await space.delete(claim);
    await space.write(['ended']);
    return [['result']];
  };
  const worker = space.worker(job, handler, { onFailure: (why) => errors.push(why) });
  await space.take(ended);
  await worker.close();
  t.deepEqual(errors, []);
});

test('after cancel has resolved, no step begins, and onDead is not interrupted [5.27]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  const handler = async (_: unknown, claim: Claim<unknown>): Promise<void> => {
    await claim.step('charge', () => space.cancel(job, { reason: 'cancelled' }));
    await claim.step('ship', () => t.fail());
  };
  space.worker(job, handler, {
    onDead: async (tuple, reason, claim) => {
      await claim.step('refund', () => space.cancel(job, { reason: 'again' }));
      t.false(claim.signal.aborted);
      return onDead(tuple, reason, claim);
    },
  });
  t.deepEqual(await space.take(ended), ['ended', 1, 'cancelled', true, ['charge']]);
});

test('a job that is cancelled during its claim returns without a pause, but onDead has pauses [5.26]', async (t) => {
  const { space } = await startHouse(t);
  const written = await space.write(['job']);
  const claim = await space.claim(job);
  t.is(await space.cancel(written, { reason: '' }), 1);
  await claim.fail('no luck', { retryInMs: hourMs });
  t.like(metaOf(await space.readIfExists(job)), {
    job: { ending: { reason: 'the job was cancelled' } },
  });
  space.worker(job, () => t.fail(), {
    onFailure,
    onDead: () => Promise.reject(new Failure('no refund yet', { retryInMs: hourMs })),
  });
  const waiting = await space.read(job, { ...dead, states: ['delayed'] });
  t.deepEqual(metaOf(waiting)?.job?.reasons, ['no luck', 'no refund yet']);
});

test('a cancelled job keeps its turn in an ordered key, but not its delay [5.26, 7.10]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('ordered');
  await client.space('ordered').define('job', { key: 2, ordered: true });
  const space = client.space('ordered');
  await space.write(['job', 1, 'ann']);
  await space.write(['job', 2, 'ann'], { delayMs: hourMs });
  await space.write(['job', 3, 'ann']);
  t.is(await space.cancel(['job', 2, m.any], { reason: 'enough' }), 1);
  space.worker(job, ([, number]) => [['ended', number as number]], { onDead });
  t.deepEqual(
    (await space.takeMany(ended, { min: 3 })).map((tuple) => tuple.slice(1, 3)),
    [[1], [2, 'enough'], [3]],
  );
});

test('cancel reaches more jobs than one read returns [5.26]', async (t) => {
  const { space } = await startHouse(t);
  for (const part of [0, 600])
    await space.writeMany(Array.from({ length: 600 }, (_, at) => ['job', part + at]));
  t.is(await space.cancel(['job', m.atLeast(1)], { reason: 'enough' }), 1_199);
  await t.throwsAsync(space.cancel(job, { reason: 1 as never }), {
    message: /reason must be a string/,
  });
  t.deepEqual(await space.takeMany(job), [['job', 0]]);
  t.is(await space.takeIfExists(job), undefined);
  t.is(await space.count(job), 0);
});

test('a running job can be cancelled or deleted by its id after its lease has ended [3.25, 5.17, 5.26]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany([['late'], ['late']], { leaseMs: 1_000 });
  const [cancelled, deleted] = [await space.claim(['late']), await space.claim(['late'])];
  await node.advance(2_000);
  t.deepEqual(
    [
      await space.cancel(cancelled.id, { reason: 'enough' }),
      await space.delete({ id: deleted.id }),
    ],
    [1, 1],
  );
  for (const claim of [cancelled, deleted]) await t.throwsAsync(claim.complete([['done']]));
  t.is(await space.count(['done']), 0);
});

test('the reasons of cancels are cut off if they exceed the budget of their space [10.10]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('small', { maxBytes: 1e6 });
  const space = client.space('small');
  const reason = 'x'.repeat(500);
  const jobs = Array.from({ length: 1_000 }, () => ['job', 1]);
  for (let written = 0; written < 40_000; written += jobs.length) await space.writeMany(jobs);
  await space.write(['job', 2]);
  t.is(await space.cancel(job, { reason }), 40_001);
  await space.cancel(await space.write(['job', 3]), { reason });
  const reasons = [];
  for (const number of [1, 2, 3])
    reasons.push(metaOf(await space.readIfExists(['job', number]))?.job?.ending?.reason);
  t.deepEqual(reasons, [reason, `${'x'.repeat(16)}...`, `${'x'.repeat(16)}...`]);
});
