/** The fields of a job and its steps belong together, and a change does all that it says (semantics 3.12, 15.6, 15.7). */
import { type Claim, Failure, t as m, metaOf, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { advanceUntil, shareNodes, startHouse } from './house.ts';

shareNodes();

const hourMs = 3_600_000;
const unique = { key: 1, unique: true };
/** The id, the amount, the priority and a date. */
const order = ['order', 1, m.int, m.int, m.any] as const;
const inAnHour = (): Date => new Date(Date.now() + hourMs);
const hasSteps = { reason: 'JOB_HAS_STEPS', definite: true };
const errorOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error) => error);

/** An order that is ready again after `work`. */
async function startedOrder(
  t: ExecutionContext,
  work: (claim: Claim) => Promise<unknown>,
): Promise<Space> {
  const { space } = await startHouse(t);
  await space.define('order', { ...unique, priority: 3 });
  await space.write(['order', 1, 2, 0, new Date(0)]);
  const claim = await space.claim(order);
  await work(claim).catch(() => {});
  await claim.release();
  return space;
}

for (const [kind, work] of Object.entries({
  'a step': (claim: Claim) => claim.step('borrow', () => 2),
  'a transaction': (claim: Claim) => claim.transact('borrow', () => 2),
  'a step in doubt': (claim: Claim) =>
    claim.step('borrow', () => Promise.reject(new Error('no answer'))),
}))
  test(`after ${kind}, only the priority of a job can change [15.6]`, async (t) => {
    const space = await startedOrder(t, work);
    t.like(await errorOf(space.update(order, { 2: 6 })), hasSteps);
    t.like(await errorOf(space.update(order, { 4: inAnHour() })), hasSteps);
    t.like(await errorOf(space.increment(order, 2, 4)), hasSteps);
    t.like(await errorOf(space.put(['order', 1, 6, 0, new Date(0)])), hasSteps);
    t.like(await errorOf(space.transact((tx) => tx.update(order, { 2: 6 }))), hasSteps);
    await space.update(order, { 3: 9 });
    await space.increment(order, 3, 1);
    t.like(await space.get('order', 1), ['order', 1, 2, 10]);
  });

test('a job with steps changes if the caller or its own claim says so [15.6]', async (t) => {
  const space = await startedOrder(t, (claim) => claim.step('borrow', () => 2));
  await space.update(order, { 2: 6 }, { keepSteps: true });
  const claim = await space.claim(order);
  t.deepEqual([claim.tuple[2], claim.steps.has('borrow')], [6, true]);
  await claim.transact('halve', (tx) => tx.update(order, { 2: 3 }));
  t.like(await space.get('order', 1), ['order', 1, 3]);
});

for (const way of ['sleep', 'waitFor'] as const)
  test(`a job with steps follows the date of its ${way}, however often it moves [15.6]`, async (t) => {
    const { node, space } = await startHouse(t, {});
    const work = () =>
      space.worker(order, async ([, , , , date], claim) => {
        await claim.step('confirm', () => true);
        const until = date as Date;
        await (way === 'sleep'
          ? claim.sleep('due', { until })
          : claim.waitFor('due', ['answer'], { until }));
        return [['due']];
      });
    const first = work();
    await space.write(['order', 1, 2, 0, inAnHour()]);
    await space.read(order, { states: ['delayed', 'waiting'] });
    await first.close();
    t.like(await errorOf(space.update(order, { 2: 6 })), hasSteps);
    await space.update(order, { 4: new Date(Date.now() + 2 * hourMs) });
    await space.update(order, { 4: new Date(0) });
    await using _second = work();
    t.deepEqual(await advanceUntil(node, space.take(['due'])), ['due']);
  });

test('a job that sleeps until one date keeps its other dates [15.6]', async (t) => {
  const { space } = await startHouse(t);
  await using _worker = space.worker(order, async (_, claim) => {
    await claim.step('book', () => true);
    await claim.sleep('due', { until: inAnHour() });
  });
  await space.write(['order', 1, 2, 0, new Date(0)]);
  await space.read(order, { states: ['delayed'] });
  t.like(await errorOf(space.update(order, { 4: inAnHour() })), hasSteps);
});

test('the date of a sleep that is over cannot move [15.6]', async (t) => {
  const { node, space } = await startHouse(t, {});
  await space.write(['order', 1, 2, 0, new Date(0)]);
  const worker = space.worker(order, async (_, claim) => void (await claim.sleep('due', 1_000)));
  await space.read(order, { states: ['delayed'] });
  await worker.close();
  await advanceUntil(node, space.read(order, { states: ['ready'] }));
  t.like(await errorOf(space.update(order, { 4: inAnHour() })), hasSteps);
  t.true(await space.update(order, { 2: 6 }));
});

test('an update that keeps a lease survives a restart [3.12]', async (t) => {
  const first = await startHouse(t, {});
  await first.space.write(['seat', 7, 'free'], { leaseMs: hourMs });
  await first.space.update(['seat', 7, 'free'], { 2: 'held' }, { keepLease: true });
  await first.node.close();
  const { space } = await startHouse(t, { disk: first.node.disk });
  t.is(await space.count(['seat', 7, 'held']), 1);
});

test('an update of a tuple without a key must name its lease too [3.12]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['seat', 7, 'held'], { leaseMs: hourMs });
  const sold = space.update(['seat', 7, 'held'], { 2: 'sold' });
  t.like(await errorOf(sold), { reason: 'UPDATE_AMBIGUOUS' });
});

test('a wait follows the new fields of its job, and keeps its timeout [15.6]', async (t) => {
  const { node, space } = await startHouse(t, {});
  await using _worker = space.worker(['expense', m.int, m.string], async ([, id, boss], claim) => [
    [
      'ended',
      id,
      Boolean(await claim.waitFor('approval', ['approval', id, boss], { waitMs: hourMs })),
    ],
  ]);
  const waiting = { states: ['waiting'], min: 2 } as const;
  await space.writeMany([1, 2].map((id) => ['expense', id, 'ann']));
  await space.readMany(['expense', m.rest], waiting);
  await node.advance(hourMs / 2);
  for (const id of [1, 2]) await space.update(['expense', id, m.string], { 2: 'bob' });
  await space.readMany(['expense', m.rest], waiting);
  await space.write(['approval', 1, 'bob']);
  t.deepEqual(await space.take(['ended', 1, m.bool]), ['ended', 1, true]);
  await node.advance(hourMs / 2 + 1_000);
  t.deepEqual(await space.take(['ended', 2, m.bool]), ['ended', 2, false]);
});

test('an update of several matches is refused, and changes none [3.12]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([1, 2].map((id) => ['training', id, 0]));
  const ambiguous = { reason: 'UPDATE_AMBIGUOUS', definite: true };
  t.like(await errorOf(space.update(['training', m.int, 0], { 2: 9 })), ambiguous);
  const withOwn = space.transact((tx) => {
    tx.write(['training', 1, 0]);
    tx.update(['training', 1, 0], { 2: 9 });
  });
  t.like(await errorOf(withOwn), ambiguous);
  await space.transact((tx) => {
    tx.update(['training', 1, 0], { 2: 8 });
    tx.update(['training', m.int, 0], { 2: 9 });
  });
  t.deepEqual(await space.readMany(['training', m.rest]), [
    ['training', 1, 8],
    ['training', 2, 9],
  ]);
});

test('an update must say what happens to the lease of its record [3.12]', async (t) => {
  const { node, space } = await startHouse(t, {});
  await space.define('seat', unique);
  await space.writeMany(
    [1, 2, 3].map((id) => ['seat', id, 'held']),
    { leaseMs: 1_000 },
  );
  const sell = (id: number, options?: object) =>
    space.update(['seat', id, 'held'], { 2: 'sold' }, options);
  t.like(await errorOf(sell(1)), { reason: 'UPDATE_AMBIGUOUS' });
  t.like(await errorOf(sell(1, { leaseMs: 1, keepLease: true })), { reason: 'REQUEST_INVALID' });
  await sell(1, { leaseMs: Infinity });
  await sell(2, { leaseMs: 3_000 });
  await sell(3, { keepLease: true });
  const sold = async () => (await space.readMany(['seat', m.int, 'sold'])).map(([, id]) => id);
  t.deepEqual(await sold(), [1, 2, 3]);
  await node.advance(2_000);
  t.deepEqual(await sold(), [1, 2]);
  await node.advance(2_000);
  t.deepEqual(await sold(), [1]);
});

const page = ['index', 'home', m.string] as const;
const debounced = { delayMs: 0 };

async function parse(claim: Claim): Promise<void> {
  await claim.step('parse', () => Promise.reject(new Failure('cannot parse'))).catch(() => {});
}

for (const when of ['before', 'after'])
  test(`a debounced put ${when} its death replaces a run that has no result [15.7]`, async (t) => {
    const { space } = await startHouse(t);
    await space.define('index', unique);
    await space.put(['index', 'home', 'broken'], debounced);
    const claim = await space.claim(page);
    await parse(claim);
    if (when === 'before') await space.put(['index', 'home', 'corrected'], debounced);
    await claim.fail('cannot parse', { retry: false });
    if (when === 'after') await space.put(['index', 'home', 'corrected'], debounced);
    const next = await space.claim(page, { waitMs: 0 });
    t.deepEqual([next?.tuple[2], next?.steps.size], ['corrected', 0]);
    t.not(next?.idempotencyKey, claim.idempotencyKey);
  });

test('a debounced put is refused while a dead run has a result [15.7]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('index', unique);
  await space.put(['index', 'home', 'broken'], debounced);
  const claim = await space.claim(page);
  await claim.step('collect', () => 100);
  await claim.fail('cannot parse', { retry: false });
  t.like(await errorOf(space.put(['index', 'home', 'corrected'], debounced)), {
    reason: 'KEY_EXISTS',
  });
  const dead = await space.read(page);
  t.deepEqual([dead[2], metaOf(dead)?.state], ['broken', 'dead']);
});

test('a schedule whose tuple no longer fits stays in the list, with its error [11.1]', async (t) => {
  const { node, space } = await startHouse(t, {});
  await space.schedules.set('backup', { every: 4_000 }, ['backup', 'all']);
  await space.define('backup', { fields: { what: m.string, days: m.int } });
  await advanceUntil(node, space.read(['tuplet/schedule', m.rest], { states: ['dead'] }));
  const [stopped] = await space.schedules.list();
  t.deepEqual([stopped?.name, stopped?.next], ['backup', undefined]);
  t.regex(stopped?.error ?? '', /field days .* is missing/);
  await space.schedules.set('backup', { every: 4_000 }, ['backup', 'all', 7]);
  t.like(await space.schedules.list(), { length: 1, 0: { error: undefined } });
});

test('options that compare the jobs of a key are refused if the key is unique [7.14]', async (t) => {
  const { space } = await startHouse(t);
  for (const option of [{ fair: true }, { ordered: true }, { concurrency: { perKey: 2 } }])
    t.like(await errorOf(space.define('job', { ...unique, ...option })), {
      reason: 'DEFINITION_INVALID',
    });
  await t.notThrowsAsync(space.define('job', { ...unique, rate: { perKey: '1/s' } }));
});
