/** Only a worker or `delete` removes a job that has steps, and only a delay starts a job over (semantics 5.22, 15.6, 15.7). */
import { type Claim, Failure, t as m, metaOf, type Space, type Transaction } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { advanceUntil, shareNodes, startHouse } from './house.ts';

shareNodes();

const dayMs = 86_400_000;
const ended = ['ended', m.rest] as const;

async function startPayouts(t: ExecutionContext) {
  const house = await startHouse(t);
  const fields = { user: m.string, cents: m.int, note: m.nullable(m.string) };
  const Payout = await house.space.define('payout', { fields, key: 'user', unique: true });
  return { ...house, Payout, payout: Payout({ user: 'ann', cents: 100 }), all: Payout.where() };
}

/** Claims the only payout, and stores the step `debit`. */
async function debited(space: Space): Promise<Claim> {
  const claim = await space.claim(['payout', m.rest]);
  await claim.step('debit', () => 100);
  return claim;
}

/** An `onDead` that reports the cause, the amount and the steps. */
function report({ cents }: { cents: number }, _: string, { ending, steps }: Claim) {
  return [['ended', ending?.cause ?? '', cents, [...steps.keys()]]];
}

const interruptions = {
  fails: (claim: Claim) => claim.fail('the bank is down', { retryInMs: 0 }),
  dies: (claim: Claim) => claim.fail('the bank is down', { retry: false }),
  'is released': (claim: Claim) => claim.release(),
};

for (const [how, interrupt] of Object.entries(interruptions))
  for (const when of ['before', 'after'])
    test(`a put ${when} a run with a step ${how} lets it finish with its old tuple [15.7, 5.36]`, async (t) => {
      const { space, Payout, payout, all } = await startPayouts(t);
      const debounce = () => space.put(Payout({ ...payout, cents: 50 }), { delayMs: 0 });
      await space.put(payout);
      const first = await debited(space);
      if (when === 'before') await debounce();
      await interrupt(first);
      if (how === 'dies') {
        await t.throwsAsync(debounce(), { message: /belongs to a dead job/ });
        await space.jobs.redrive(all);
      }
      await debounce();
      t.like(await space.get(Payout, 'ann'), { cents: 50 });

      const retry = await space.claim(all);
      t.deepEqual([retry.tuple.cents, [...retry.steps.keys()]], [100, ['debit']]);
      t.is(retry.idempotencyKey, first.idempotencyKey);
      await retry.complete([Payout({ ...payout, note: 'paid' })]);

      const next = await space.claim(all);
      t.deepEqual([next.tuple.cents, next.tuple.note, next.steps.size], [50, null, 0]);
      t.not(next.idempotencyKey, first.idempotencyKey);
    });

test('a step that has only begun also keeps its job from starting over [5.20, 15.7]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout);
  const first = await space.claim(all);
  const keys: string[] = [];
  const wire = (key: string): never => {
    keys.push(key);
    throw new Error('no answer');
  };
  await t.throwsAsync(first.step('wire', wire));
  await space.put(Payout({ ...payout, cents: 50 }), { delayMs: 0 });
  await first.release();
  await t.throwsAsync((await space.claim(all)).step('wire', wire));
  t.is(keys[1], keys[0]);
});

test('no take, transaction or wait gets a job with steps [5.22]', async (t) => {
  const { node, space, payout, all } = await startPayouts(t);
  await space.put(payout);
  await (await debited(space)).release();
  t.is(await space.takeIfExists(all), undefined);
  t.deepEqual(await space.takeMany([m.any, m.rest]), []);
  t.is(await space.transact((tx) => tx.takeIfExists(all)), undefined);
  space.worker(['thief'], async (_, claim) => [
    ['ended', (await claim.waitFor('steal', all, { waitMs: 0 })) === undefined],
  ]);
  await space.write(['thief']);
  t.deepEqual(await advanceUntil(node, space.take(ended)), ['ended', true]);
  t.is(await space.delete(all), 1);
});

for (const [state, pause] of Object.entries({
  delayed: (claim: Claim) => claim.sleep('pause', dayMs),
  waiting: (claim: Claim) => claim.waitFor('approval', ['approval']),
}))
  test(`the lease of a ${state} job ends it through onDead [5.22]`, async (t) => {
    const { node, space, payout, all } = await startPayouts(t);
    await space.put(payout, { leaseMs: 3_000 });
    const handler = async (_: unknown, claim: Claim): Promise<void> => {
      await claim.step('debit', () => 100);
      await pause(claim);
    };
    space.worker(all, handler, { onDead: report });
    await space.read(all, { states: [state as 'waiting'] });
    const [, cause, , steps] = await advanceUntil(node, space.take(['ended', m.any, m.any, m.any]));
    t.like([cause, steps], ['expired', ['debit']]);
    t.is(await space.count(all), 0);
  });

test('without onDead, a job with steps outlasts its lease, and stays dead [5.22]', async (t) => {
  const { node, space, payout, all } = await startPayouts(t);
  await space.put(payout, { leaseMs: 1_000 });
  await (await debited(space)).release();
  await node.advance(1_500);
  t.is(await space.count(all), 1);
  space.worker(all, () => t.fail('the job has expired'));
  const dead = metaOf(await space.read(all, { states: ['dead'] }));
  t.like(dead, { leaseEnd: undefined, job: { ending: { cause: 'expired' } } });
});

test('without onDead, a cancelled job is dead if it has steps, and otherwise leaves [5.27]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout);
  await (await debited(space)).release();
  await space.put(Payout({ user: 'bob', cents: 5 }));
  const events = space.notify(all, { kinds: ['dead', 'cancelled'] });
  await events.ready;
  t.deepEqual([await space.cancel(all), await space.cancel(all)], [2, 0]);
  space.worker(all, () => t.fail('the job is cancelled'));
  const ends = [(await events.next()).value, (await events.next()).value];
  t.deepEqual(ends.map((each) => `${each?.tuple.user} ${each?.kind}`).sort(), [
    'ann dead',
    'bob cancelled',
  ]);
  t.is(await space.count(all), 1);
});

test('of several transactions that cancel a running job, one gets it [15.12]', async (t) => {
  const { space, payout, all } = await startPayouts(t);
  await space.put(payout);
  const claim = await debited(space);
  const aborted = new Promise((resolve) => claim.signal.addEventListener('abort', resolve));
  const refund = () =>
    space.transact(async (tx) => {
      if (await tx.cancel(all, { reason: 'fraud' })) tx.write(['refund']);
    });
  await Promise.all([refund(), refund(), refund()]);
  t.is(await space.count(['refund']), 1);
  await aborted;
  t.like(claim.signal.reason, { message: 'fraud' });
  t.true(claim.signal.reason instanceof Failure);
  await t.throwsAsync(claim.complete(), { message: /cancelled/ });
});

test('a transaction cancels no job that completes before its commit [15.12]', async (t) => {
  const { space, payout, all } = await startPayouts(t);
  await space.put(payout);
  const claim = await debited(space);
  const [hasRead, canCommit] = [signal(), signal()];
  const count = space.transact(async (tx) => {
    const found = await tx.cancel(all);
    hasRead.raise();
    await canCommit.raised;
    return found;
  });
  await hasRead.raised;
  await claim.complete();
  canCommit.raise();
  t.is(await count, 0);
});

function signal(): { readonly raised: Promise<void>; raise(): void } {
  let raise = (): void => {};
  const raised = new Promise<void>((resolve) => {
    raise = resolve;
  });
  return { raised, raise };
}

for (const how of ['write', 'put', 'one commit'] as const)
  test(`a job that is submitted again after its cancel runs after onDead: ${how} [15.6, 15.12]`, async (t) => {
    const { space, Payout, payout, all } = await startPayouts(t);
    const again = Payout({ ...payout, cents: 50 });
    await space.put(payout);
    const debit = async (_: unknown, claim: Claim): Promise<void> => {
      await claim.step('debit', () => 100);
      await claim.release({ retryInMs: dayMs });
    };
    const first = space.worker(all, debit, { onDead: report });
    await space.read(all, { states: ['delayed'] });
    await first.close();
    if (how !== 'one commit') await space.cancel(all);
    const submitted =
      how === 'one commit'
        ? space.transact(async (tx) => void ((await tx.cancel(all)) && tx.write(again)))
        : space[how](again);
    if (how === 'one commit') await submitted;
    space.worker(all, ({ cents }) => [['paid', cents]], { onDead: report });
    await submitted;
    t.deepEqual(await space.take(ended), ['ended', 'cancelled', 100, ['debit']]);
    t.deepEqual(await space.take(['paid', m.int]), ['paid', 50]);
  });

test('a transaction cannot cancel a job that it writes, or put one that it cancels [15.12]', async (t) => {
  const { space, payout, all } = await startPayouts(t);
  const message = /cannot cancel a job that it writes/;
  const writeFirst = space.transact(async (tx) => {
    tx.write(payout);
    await tx.cancel(all);
  });
  await t.throwsAsync(writeFirst, { message });
  await space.put(payout);
  const putLater = space.transact(async (tx) => {
    await tx.cancel(all);
    tx.put(payout);
  });
  await t.throwsAsync(putLater, { message });
});

for (const how of ['put', 'update'] as const)
  test(`${how} neither starts, revives nor prolongs a job [3.12, 15.6]`, async (t) => {
    const { space, Payout, payout, all } = await startPayouts(t);
    const edit = async (note: string): Promise<void> => {
      const { revision, ...before } = metaOf(await space.get(Payout, 'ann')) ?? {};
      if (how === 'put') await space.put(Payout({ ...payout, note }));
      else t.true(await space.update(Payout.where({ user: 'ann' }), { note }, { keepLease: true }));
      const after = await space.get(Payout, 'ann');
      t.deepEqual({ ...after }, { ...payout, note });
      t.deepEqual({ ...metaOf(after), revision }, { ...before, revision });
    };
    await space.write(payout, { delayMs: dayMs, leaseMs: 2 * dayMs });
    await edit('delayed');
    await space.put(payout, { delayMs: 0, leaseMs: dayMs });
    await (await space.claim(all)).fail('later', { retryInMs: dayMs / 2 });
    await edit('before a retry');
    await space.jobs.redrive(all);
    await (await space.claim(all)).fail('never', { retry: false });
    await edit('dead');
  });

test('update has a condition, and keeps keys, kinds and sizes [3.12, 7.6]', async (t) => {
  const { space, Payout, payout } = await startPayouts(t);
  const ann = Payout.where({ user: 'ann' });
  await space.write(['payout', 'ann', 100]);
  t.false(await space.update(Payout.where({ user: 'ann', cents: 1 }), { note: 'no' }));
  const reasonOf = (call: Promise<unknown>) => call.catch((error) => error.reason);
  t.deepEqual(
    await Promise.all(
      [
        space.update(ann, { user: 'bob' }),
        space.update(ann, { cents: 'many' as never }),
        space.update(ann, { note: 'x'.repeat(1_024 * 1_024) }),
        space.update(ann, { note: undefined as never }),
        space.update(Payout.where(), { cents: 1 }),
        space.transact((tx) => tx.update(Payout.where({ user: 'bob' }), { cents: 1 })),
      ].map(reasonOf),
    ),
    [
      'ROUTE_CHANGES',
      'FIELD_MISMATCH',
      'TUPLE_TOO_LARGE',
      'REQUEST_INVALID',
      'REQUEST_INVALID',
      'CONDITION_FAILED',
    ],
  );
  const seen = await space.transact((tx) => {
    tx.update(ann, { note: 'added' });
    tx.increment(ann, 'cents', 1);
    return tx.get(Payout, 'ann');
  });
  for (const each of [seen, await space.get(Payout, 'ann')])
    t.deepEqual({ ...each }, { ...payout, cents: 101, note: 'added' });
});

test('neither update nor increment changes a schedule [3.12]', async (t) => {
  const { space } = await startHouse(t);
  await space.schedules.set('daily', { every: dayMs }, ['report']);
  const schedule = ['tuplet/schedule', m.rest] as const;
  await t.throwsAsync(space.update(schedule, { 1: 'other' }), { message: /only the servers/ });
  await t.throwsAsync(space.increment(schedule, 2), { message: /only the servers/ });
});

test('an old program passes on a field that it does not know [7.17]', async (t) => {
  const { space } = await startHouse(t);
  const fields = { id: m.int, stage: m.int };
  const Old = await space.define('order', { fields });
  const Order = await space.define('order', {
    fields: { ...fields, coupon: m.nullable(m.string) },
    version: 2,
  });
  await space.write(Order({ id: 1, stage: 0, coupon: 'HALF' }));
  await (await space.claim(Old.where())).complete([Old({ id: 1, stage: 1 })]);
  await space.transact(async (tx) => tx.write(['order', (await tx.take(Old.where())).id, 2]));
  await space.write(Old({ ...(await space.take(Old.where())), stage: 3 }));
  t.like(await space.read(Order.where()), { stage: 3, coupon: 'HALF' });

  await space.write(Order({ id: 2, stage: 0 }));
  const guess = space.transact(async (tx) => {
    for (const { id } of await tx.takeMany(Old.where())) tx.write(Old({ id, stage: 4 }));
  });
  await t.throwsAsync(guess, { message: /lacks fields that a newer program has added/ });
});

test('a run that puts its own record overwrites a newer put only if it has read that [15.7]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout);
  const claim = await debited(space);
  await space.put(Payout({ ...payout, cents: 150 }), { delayMs: 0 });
  await claim.transact('progress', async (tx) => {
    await tx.count(Payout.where({ note: 'another job' }));
    tx.put(Payout({ ...payout, note: 'half' }));
  });
  await claim.complete(async (tx) => {
    const { cents = 0 } = (await tx.get(Payout, 'ann')) ?? {};
    tx.put(Payout({ ...payout, cents: cents - payout.cents }));
  });
  t.like((await space.claim(all)).tuple, { cents: 50, note: null });
});

test('a put keeps a lease, unless it removes it [15.6]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.define('seat', { key: 1, unique: true });
  await space.writeMany(
    [1, 2, 3].map((id) => ['seat', id, 'held']),
    { leaseMs: 5_000 },
  );
  await space.put(['seat', 1, 'held again']);
  await space.put(['seat', 2, 'sold'], { leaseMs: Infinity });
  await space.transact((tx) => {
    for (const id of [3, 4]) {
      tx.put(['seat', id, 'held'], { leaseMs: 5_000 });
      tx.put(['seat', id, 'paid'], { leaseMs: Infinity });
      tx.put(['seat', id, 'sold']);
    }
  });
  await node.advance(6_000);
  const seats = await space.getMany('seat', [1, 2, 3, 4]);
  t.deepEqual(
    seats.map((seat) => seat?.[2]),
    [undefined, 'sold', 'sold', 'sold'],
  );
});

test('a cancel ends both the run of a debounced job and the next one [15.7]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout);
  await (await debited(space)).release();
  await space.put(Payout({ ...payout, cents: 50 }), { delayMs: dayMs });
  t.deepEqual([await space.cancel(all), await space.transact((tx) => tx.cancel(all))], [1, 0]);
  space.worker(all, () => t.fail('the job is cancelled'), { onDead: report });
  t.deepEqual(await space.takeMany(ended, { min: 2 }), [
    ['ended', 'cancelled', 100, ['debit']],
    ['ended', 'cancelled', 50, []],
  ]);
});

test('a new job is refused if it would wait for steps that nobody can undo [15.14]', async (t) => {
  const { space, payout, all } = await startPayouts(t);
  await space.put(payout);
  await (await debited(space)).release();
  const stuck = { message: /would never run/ };
  const replace = async (tx: Transaction): Promise<void> => {
    await tx.cancel(all);
    tx.write(payout);
  };
  await t.throwsAsync(space.transact(replace), stuck);
  t.is(await space.cancel(all), 1);
  await t.throwsAsync(space.write(payout), stuck);
  for (const options of [{}, { delayMs: 0 }])
    await t.throwsAsync(space.put(payout, options), stuck);
  await space.transact((tx) => {
    tx.delete('payout', 'ann');
    tx.write(payout);
  });
  t.is((await space.claim(all)).steps.size, 0);
});

test('a job that sleeps until the date in a field follows that field [15.6]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.define('post', { key: 1, unique: true });
  const startMs = (await space.write(['start'], { leaseMs: 1 })).leaseEnd?.toMilliseconds() ?? 0;
  const inMs = (ms: number): Date => new Date(startMs + ms);
  space.worker(['post', m.string, m.timestamp], async ([, id, at], claim) => {
    await claim.sleep('due', { until: at.toDate() });
    return [['ended', id]];
  });
  await space.writeMany([
    ['post', 'earlier', inMs(dayMs)],
    ['post', 'later', inMs(20_000)],
    ['post', 'debounced', inMs(20_000)],
  ]);
  await space.readMany(['post', m.rest], { states: ['delayed'], min: 3 });
  await space.update(['post', 'earlier', m.any], { 2: inMs(20_000) });
  await space.put(['post', 'later', inMs(dayMs)]);
  await space.put(['post', 'debounced', inMs(dayMs)], { delayMs: 0 });
  await space.readMany(['post', m.rest], { states: ['delayed'], min: 3 });
  await node.advance(21_000);
  t.deepEqual(await space.take(ended), ['ended', 'earlier']);
  t.is(await space.count(['post', m.rest], { states: ['delayed'] }), 2);
  t.is(await space.count(ended), 0);
});

test('a late job without steps does not keep a debounced put from running [5.27]', async (t) => {
  const { node, space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout);
  await node.advance(2_000);
  space.worker(all, ({ cents }) => [['ended', cents]], { deadlineMs: 1_500 });
  await space.read(all, { states: ['dead'] });
  await space.put(Payout({ ...payout, cents: 50 }), { delayMs: 0 });
  t.deepEqual(await space.take(ended), ['ended', 50]);
});

test('a worker does not complete the unfinished run of another one [15.7]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout);
  await (await debited(space)).release();
  await space.put(Payout({ ...payout, note: 'by cheque' }), { delayMs: 0 });
  const fail = (): never => t.fail('the run belongs to another worker');
  space.worker(Payout.where({ note: 'by cheque' }), fail, { onDead: fail });
  const dead = metaOf(await space.read(all, { states: ['dead'] }));
  t.regex(dead?.job?.reasons[0] ?? '', /passed the job to another worker/);
});

test('a claim does not get the unfinished run of another template [15.7]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout);
  await (await debited(space)).release();
  await space.put(Payout({ ...payout, note: 'by cheque' }), { delayMs: 0 });
  t.deepEqual(await space.claimMany(Payout.where({ note: 'by cheque' })), []);
  t.is(await space.jobs.redrive(all), 1);
  t.true((await space.claim(all)).steps.has('debit'));
});

test('a run that updates its own record does not overwrite a newer put [15.7]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout);
  const claim = await debited(space);
  await space.put(Payout({ ...payout, note: 'new' }), { delayMs: 0 });
  await claim.complete((tx) => {
    tx.increment(Payout.where({ user: 'ann' }), 'cents', -100);
    tx.update(Payout.where({ user: 'ann' }), { note: 'paid' });
  });
  t.like((await space.claim(all)).tuple, { cents: 0, note: 'new' });
});

test('an update does not wake a debounced run that sleeps until a date [15.6, 15.7]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout);
  const until = new Date('2100-01-01');
  const worker = space.worker(all, (_, claim) => claim.sleep('due', { until }));
  await space.read(all, { states: ['delayed'] });
  await worker.close();
  await space.put(payout, { delayMs: 0 });
  await space.update(Payout.where({ user: 'ann' }), { note: 'new' });
  t.is(await space.takeIfExists(all), undefined);
});

test('a transaction cannot take a job with steps after it has changed its fields [5.22]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  const ann = Payout.where({ user: 'ann' });
  await space.put(payout);
  await (await debited(space)).release();
  for (const change of [
    (tx: Transaction) => tx.update(ann, { note: 'new' }, { keepSteps: true }),
    (tx: Transaction) => tx.put(Payout({ ...payout, note: 'new' })),
    (tx: Transaction) => tx.put(payout, { delayMs: 0 }),
  ]) {
    const taken = await space.transact((tx) => {
      change(tx);
      return tx.takeIfExists(all);
    });
    t.is(taken, undefined);
  }
});

test('a job that never ran can be replaced by one for another worker [5.27, 15.12]', async (t) => {
  const { space, Payout, payout, all } = await startPayouts(t);
  await space.put(payout, { delayMs: dayMs });
  await space.transact(async (tx) => {
    await tx.cancel(all);
    tx.write(Payout({ ...payout, note: 'by cheque' }));
  });
  space.worker(Payout.where({ note: 'by cheque' }), () => [['ended', 'sent']], { onDead: report });
  t.deepEqual(await space.take(ended), ['ended', 'sent']);
});

test('a claim of several jobs gets those with steps from several partitions [3.34, 5.22]', async (t) => {
  const { space } = await startHouse(t);
  const tags = ['a', 'b', 'c', 'd'];
  const any = [m.oneOf(...tags), m.int] as const;
  await space.writeMany(tags.map((tag) => [tag, 1]));
  const claims = await space.claimMany(any, { min: 4 });
  for (const claim of claims) await claim.step('hold', () => {});
  const again = space.claimMany(any, { min: 4 });
  for (const claim of claims) await claim.release();
  t.is((await again).length, 4);
});

test('a transaction cannot take a job that it has cancelled [15.12]', async (t) => {
  const { space, payout, all } = await startPayouts(t);
  await space.put(payout);
  const both = space.transact(async (tx) => [await tx.cancel(all), await tx.takeIfExists(all)]);
  await t.throwsAsync(both, { message: /take one that it cancels/ });
});

test('a transaction finds a tuple behind thousands of jobs with steps [5.22]', async (t) => {
  const { space } = await startHouse(t, {
    needsOneNode: 'the limit of a search is for one partition',
    needsOneLayout: 'each new map makes the SDK resend its thousands of calls',
  });
  const any = ['job', m.int] as const;
  for (let batch = 0; batch < 5; batch += 1)
    await space.writeMany(Array.from({ length: 1_000 }, () => ['job', 0]));
  const claims: Claim[] = [];
  while (claims.length < 5_000) claims.push(...(await space.claimMany(any)));
  await Promise.all(
    claims.map((claim) => claim.step('hold', () => {}).then(() => claim.release())),
  );
  await space.write(['job', 1]);
  t.deepEqual(await space.transact((tx) => tx.takeIfExists(any, { orderBy: 1 })), ['job', 1]);
});

for (const how of ['take', 'transaction'] as const)
  test(`a ${how} needs few log entries to pass thousands of cancelled jobs [5.27]`, async (t) => {
    const needsOneLayout = 'it counts the entries of one log';
    const { space } = await startHouse(t, { needsOneLayout });
    const any = ['job', m.int] as const;
    for (let batch = 0; batch < 3; batch += 1)
      await space.writeMany(Array.from({ length: 1_000 }, () => ['job', 0]));
    await space.cancel(any);
    const before = await space.write(['job', 1]);
    const taken = how === 'take' ? space.take(any) : space.transact((tx) => tx.take(any));
    t.deepEqual(await taken, ['job', 1]);
    const after = await space.write(['job', 2]);
    t.true(after.revision - before.revision < 30, `${after.revision - before.revision} entries`);
  });

test('a transaction can update many tuples with large values [3.12, 10.15]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('page', { key: 1, unique: true });
  const ids = Array.from({ length: 200 }, (_, id) => id);
  await space.writeMany(ids.map((id) => ['page', id, '']));
  const text = 'x'.repeat(1_000);
  await space.transact((tx) => {
    for (const id of ids) tx.update(['page', id, ''], { 2: text });
  });
  t.is(await space.count(['page', m.int, text]), ids.length);
});

test('the history has a debounced run with the tuple that it began with [13.2, 15.7]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('kept', { keepDone: '1h' });
  const space = client.space('kept');
  await space.define('payout', { key: 1, unique: true });
  await space.put(['payout', 'ann', 100]);
  const claim = await debited(space);
  await space.put(['payout', 'ann', 50], { delayMs: dayMs });
  await claim.complete();
  const jobs = [];
  for await (const { tuple, steps } of space.jobs.history()) jobs.push([tuple, steps.length]);
  t.deepEqual(jobs, [[['payout', 'ann', 100], 1]]);
});
