/** A handler that has changed repeats no effect, and a wait does not break the code around it (semantics 5.34, 5.35). */
import { setImmediate } from 'node:timers/promises';
import { type Claim, type ClaimOptions, t as m, metaOf, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { advanceUntil, shareNodes, startHouse } from './house.ts';

shareNodes();

const job = ['order', 1] as const;
const never = (): never => {
  throw new Error('the step has run');
};

/** A job whose first attempt has run `work`. */
async function started(
  t: ExecutionContext,
  work: (claim: Claim) => Promise<unknown>,
): Promise<Space> {
  const { space } = await startHouse(t);
  await space.write(job);
  const claim = await space.claim(job);
  await work(claim).catch(() => {});
  await claim.release();
  return space;
}

const charge = (claim: Claim) => claim.step('charge', (key) => key);

for (const [kind, old, renamed] of [
  ['step', charge, (claim) => claim.step('pay', never)],
  ['step in doubt', (claim) => claim.step('charge', never), (claim) => claim.step('pay', never)],
  [
    'transaction',
    (claim) => claim.transact('charge', () => 1),
    (claim) => claim.transact('pay', never),
  ],
] as const satisfies [
  string,
  typeof never | ((claim: Claim) => unknown),
  (claim: Claim) => unknown,
][])
  test(`a renamed ${kind} fails before it runs, and names the cure [5.34]`, async (t) => {
    const space = await started(t, old);
    const error = await t.throwsAsync(renamed(await space.claim(job)));
    t.like(error, { reason: 'STEP_CHANGED' });
    t.regex(error.message, /renamed: \{ "charge": "pay" \}/);
  });

test('stepChanges renames a step, with its result and its key [5.34]', async (t) => {
  const space = await started(t, charge);
  const claim = await space.claim(job, { stepChanges: { renamed: { charge: 'pay' } } });
  t.deepEqual([...claim.steps.keys()], ['pay']);
  t.is(await claim.step('pay', never), claim.steps.get('pay')?.key as never);
  t.is(await claim.step('ship', () => 'shipped'), 'shipped');
});

for (const stepChanges of [{ added: ['check'] }, { added: ['*'] }, { removed: ['cha*'] }])
  test(`a new step can begin with ${JSON.stringify(stepChanges)} [5.34]`, async (t) => {
    const space = await started(t, charge);
    t.is(await (await space.claim(job, { stepChanges })).step('check', () => 1), 1);
  });

test('stepChanges that contradict themselves are refused [5.34]', async (t) => {
  const { space } = await startHouse(t);
  for (const stepChanges of [{ renamed: { a: 'b', b: 'c' } }, { added: 'a' }, { rename: {} }])
    await t.throwsAsync(space.claim(job, { stepChanges } as ClaimOptions), {
      message: /rename|added/,
    });
});

test('a handler fits if it looks a step up, skips an inner one, or comes to it in a slower branch [5.34]', async (t) => {
  const space = await started(t, async (claim) => {
    await claim.step('outer', () => claim.step('inner', () => 1));
    await claim.step('looked up', () => 2);
    await claim.step('slow', () => 3);
  });
  const claim = await space.claim(job);
  t.true(claim.steps.has('looked up'));
  await claim.step('outer', never);
  const slow = setImmediate().then(() => claim.step('slow', never));
  t.deepEqual(await Promise.all([claim.step('new', () => 4), slow]), [4, 3]);
});

test('a renamed step inside an unfinished one fails too [5.34]', async (t) => {
  const space = await started(t, (claim) =>
    claim.step('outer', () => claim.step('inner', () => 1).then(never)),
  );
  const claim = await space.claim(job);
  const renamed = claim.step('outer', () => claim.step('renamed', never));
  t.like(await t.throwsAsync(renamed), { reason: 'STEP_CHANGED' });
});

test('a job that does not fit its handler is dead, and onDead does not end it [5.34]', async (t) => {
  const space = await started(t, charge);
  const options = { maxErrors: 1, onDead: () => {}, onFailure: () => {} };
  await using _worker = space.worker(job, (_, claim) => claim.step('pay', never), options);
  t.truthy(await space.read(job, { states: ['dead'], waitMs: 20_000 }));
});

test('a renamed step of onDead fails too [5.34]', async (t) => {
  const space = await started(t, charge);
  const failure = Promise.withResolvers<unknown>();
  let name = 'refund';
  const onDead = async (_: unknown, __: string, claim: Claim): Promise<undefined> => {
    await claim.step(name, () => name);
    name = 'pay back';
    await claim.release();
  };
  await space.cancel(job);
  await using _worker = space.worker(job, never, { onDead, onFailure: failure.resolve });
  t.regex(
    String(await failure.promise),
    /"pay back" cannot begin, because the job has step "refund"/,
  );
});

test('a job can snooze any number of times, without a failure or a step [5.32]', async (t) => {
  const { node, space } = await startHouse(t, {});
  let looks = 0;
  await using _worker = space.worker(job, async (_, claim) => {
    if (++looks < 12) return claim.snooze(1_000);
    return [['fetched', claim.failures, claim.steps.size]];
  });
  await space.write(job);
  t.deepEqual(await advanceUntil(node, space.take(['fetched', m.rest])), ['fetched', 0, 0]);
});

test('a handler that returns its sleep does not drop its job [5.32]', async (t) => {
  const { node, space } = await startHouse(t, {});
  await using _worker = space.worker(job, (_, claim) => claim.sleep('later', 0), {
    onFailure() {},
  });
  await space.write(job);
  const dead = await advanceUntil(node, space.read(job, { states: ['dead'] }));
  t.regex(metaOf(dead)?.job?.reasons[0] ?? '', /use claim\.snooze/);
});

for (const [way, borrow, giveBack] of [
  ['a take', (space) => space.take(['permit']), (space) => space.write(['permit'])],
  [
    'a transaction',
    (space) => space.transact((tx) => tx.take(['permit'])),
    (space) => space.transact((tx) => tx.write(['permit'])),
  ],
] as const satisfies [string, (space: Space) => unknown, (space: Space) => unknown][])
  test(`finally gives back what ${way} of the same run has borrowed [5.35]`, async (t) => {
    const { space } = await startHouse(t);
    await using _worker = space.worker(job, async (_, claim) => {
      await borrow(space);
      try {
        await claim.waitFor('answer', ['answer']);
      } finally {
        await giveBack(space);
      }
    });
    await space.writeMany([['permit'], job]);
    await space.read(job, { states: ['waiting'] });
    t.deepEqual(await space.take(['permit'], { waitMs: 10_000 }), ['permit']);
  });

test('after its wait, a handler that has borrowed something cannot delete by id [5.35]', async (t) => {
  const { space } = await startHouse(t);
  const invoice = await space.write(['invoice']);
  const refusal = Promise.withResolvers<unknown>();
  await using _worker = space.worker(job, async (_, claim) => {
    await space.write(['progress']);
    await claim
      .waitFor('answer', ['answer'])
      .finally(() => space.delete(invoice).then(refusal.resolve, refusal.resolve));
  });
  await space.write(job);
  t.like(await refusal.promise, { reason: 'JOB_SUSPENDED' });
});

test('finally increments only the records that its run has incremented [5.35]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('stock', { key: 1, unique: true });
  const add = (item: string, amount: number) => space.increment(['stock', item, m.int], 2, amount);
  const results = Promise.withResolvers<unknown>();
  await using _worker = space.worker(job, async (_, claim) => {
    await add('permits', -1);
    await claim.step('hold', () => add('gpus', -1));
    await claim
      .waitFor('answer', ['answer'])
      .finally(async () =>
        results.resolve(await Promise.allSettled([add('permits', 1), add('gpus', 1)])),
      );
  });
  await space.writeMany([['stock', 'permits', 2], ['stock', 'gpus', 2], job]);
  t.like(await results.promise, [{ value: 2 }, { reason: { reason: 'JOB_SUSPENDED' } }]);
});

test('finally cannot give back what a step holds [5.35]', async (t) => {
  const { space } = await startHouse(t);
  const refusal = Promise.withResolvers<unknown>();
  await using _worker = space.worker(job, async (_, claim) => {
    await space.write(['progress']);
    await claim.step('borrow', () => space.take(['permit']));
    await claim
      .waitFor('answer', ['answer'])
      .finally(() => space.write(['permit']).then(refusal.resolve, refusal.resolve));
  });
  await space.writeMany([['permit'], job]);
  t.like(await refusal.promise, { reason: 'JOB_SUSPENDED' });
  t.is(await space.count(['permit']), 0);
});
