/** Code that the SDK abandons ends, and nothing in it is silently ignored (semantics 5.35, 15.11, 15.13). */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Claim, t as m, metaOf, type Space, Timestamp, TupletError } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { advanceUntil, shareNodes, startHouse } from './house.ts';

shareNodes();

/** The warnings of this test. Each text is printed only once in a process. */
function warningsOf(t: ExecutionContext): string[] {
  const warnings: string[] = [];
  const note = ({ message }: Error): unknown => warnings.push(message);
  process.on('warning', note);
  t.teardown(() => void process.off('warning', note));
  return warnings;
}

/** Runs code outside the transaction whose function calls the result. */
function fromOutside(work: () => Promise<unknown>): () => Promise<unknown> {
  let begin = (): void => {};
  const done = new Promise<void>((resolve) => {
    begin = resolve;
  }).then(work);
  return () => {
    begin();
    return done;
  };
}

async function withCells(space: Space): Promise<void> {
  await space.define('cell', { key: 1, unique: true, split: false });
  await space.writeMany([0, 1].map((at) => ['cell', at, 0]));
}

test('a run that is void ends at its next read, and its catch block has no effect [15.13]', async (t) => {
  const { space } = await startHouse(t, { needsOneLayout: 'a split discards a run, too' });
  await withCells(space);
  const move = fromOutside(() =>
    space.transact((tx) => void [0, 1].map((at) => tx.put(['cell', at, 1]))),
  );
  const reasons: string[] = [];
  const seen = await space.transact(async (tx) => {
    const first = await tx.get('cell', 0);
    await move();
    try {
      return [first?.[2], (await tx.get('cell', 1))?.[2]];
    } catch (error) {
      const later = await space.write(['refund']).catch((each) => each);
      reasons.push(...[error, later].map(({ reason }) => reason));
      return 'ignored';
    }
  });
  t.deepEqual(seen, [1, 1]);
  t.deepEqual(reasons, ['RUN_DISCARDED', 'REQUEST_INVALID']);
  t.is(await space.count(['refund']), 0);
});

test('a run never takes a tuple twice, although that moves to another partition [15.2, 15.13]', async (t) => {
  const { space, client, node } = await startHouse(t);
  const keys = Array.from({ length: 20 }, (_, key) => key);
  await space.define('seat', { key: 1 });
  await space.writeMany(keys.map((key) => ['seat', key]));
  const split = fromOutside(() => client.admin.splitPartition({ space: space.name, tag: 'seat' }));
  const taken = new Set<number>();
  const { promise: allTaken, resolve } = Promise.withResolvers<void>();
  const twice: unknown[] = [];
  const calls = keys.map((key) =>
    space.transact(async (tx) => {
      await tx.take(['seat', key]);
      if (taken.add(key).size === keys.length) resolve();
      await allTaken.then(split);
      const again = await tx.takeIfExists(['seat', key]);
      if (again !== undefined) twice.push(again);
    }),
  );
  await advanceUntil(node, Promise.all(calls));
  t.deepEqual(twice, []);
});

test('a run that loops over an inconsistent state is repeated after its last read [15.3]', async (t) => {
  const { space } = await startHouse(t);
  await withCells(space);
  await space.write(['end', 0]);
  const move = fromOutside(() => space.increment(['end', m.int], 1));
  let runs = 0;
  const total = space.transact(
    async (tx) => {
      runs += 1;
      const [, end] = await tx.read(['end', m.int]);
      await move();
      while (end === 0) await Promise.all(Array.from({ length: 50 }, () => tx.get('cell', 0)));
      return end;
    },
    { timeoutMs: 120_000 },
  );
  t.deepEqual([await total, runs], [1, 2]);
});

for (const how of ['throws', 'waits'])
  test(`the open and later reads of a run that ${how} reject [15.13]`, async (t) => {
    const { space } = await startHouse(t);
    await withCells(space);
    const reads: Promise<unknown>[] = [];
    const call = space.transact(
      async (tx) => {
        const endless = async (): Promise<never> => {
          for (;;) await tx.get('cell', 0);
        };
        reads.push(endless().catch((error) => tx.get('cell', 1).catch(() => error.reason)));
        // Nothing awaits these, and they must not end the process.
        void tx.get('cell', 1);
        void endless();
        if (how === 'throws') throw new Error('unknown item');
        await tx.read(['missing']);
      },
      { waitMs: 0 },
    );
    await t.throwsAsync(call);
    t.deepEqual(new Set(await Promise.all(reads)), new Set(['RUN_DISCARDED']));
  });

const waits = {
  sleep: (claim: Claim) => claim.sleep('pause', 3_600_000),
  waitFor: (claim: Claim) => claim.waitFor('stock', ['stock']),
  transact: (claim: Claim) => claim.transact('stock', (tx) => tx.take(['stock'])),
  complete: (claim: Claim) => claim.complete((tx) => tx.take(['stock'])),
};

for (const [name, wait] of Object.entries(waits))
  test(`a handler that waits in ${name} ends, and cannot refund its job [5.35]`, async (t) => {
    const { space } = await startHouse(t);
    const warnings = warningsOf(t);
    const ends: unknown[] = [];
    const ended = new Promise<void>((resolve) => {
      space.worker(['order', m.string], async ([, style], claim) => {
        try {
          await wait(claim);
        } catch (error) {
          if (style === 'careful' && error instanceof TupletError && error.reason) throw error;
          const refunds = [
            space.write(['refund']),
            claim.step('refund', () => t.fail()),
            claim.fail('no'),
          ];
          for (const each of await Promise.allSettled(refunds))
            ends.push(each.status === 'rejected' && each.reason.reason);
          return [['refund']];
        } finally {
          if (ends.push(style) > 1) resolve();
        }
        return [];
      });
    });
    await space.write(['order', 'careful']);
    await space.read(['order', 'careful'], { states: ['waiting', 'delayed'] });
    while (ends.length === 0) await space.count();
    t.deepEqual(warnings, []);
    await space.write(['order', 'careless']);
    await ended;
    t.is(await space.count(['refund']), 0);
    t.deepEqual(ends, ['careful', 'JOB_SUSPENDED', 'JOB_SUSPENDED', 'JOB_SUSPENDED', 'careless']);
    t.regex(warnings.join(), new RegExp(`continued after its job began to wait in claim.${name}`));
    t.is(await space.count(['order', m.rest], { states: ['waiting', 'delayed'] }), 2);
  });

test('the function of complete can return tuples, but no ambiguous ones [15.8]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([['order'], ['order'], ['order'], ['order'], ['seat', 1]]);
  const claim = await space.claim(['order']);
  const message = /write them with tx.write/;
  await t.throwsAsync(
    claim.complete(() => ['ship', 1]),
    { message },
  );
  await t.throwsAsync(
    claim.complete(async (tx) => [await tx.take(['seat', 1])]),
    { message },
  );
  t.is(await claim.complete(() => [['ship', 1]]), undefined);
  t.deepEqual(await (await space.claim(['order'])).complete(() => ({ id: 2 })), { id: 2 });
  await (await space.claim(['order'])).complete((tx) => [2].map((id) => tx.write(['ship', id])));
  const taken = await (await space.claim(['order'])).complete((tx) => tx.takeMany(['ship', m.int]));
  t.deepEqual(taken, [
    ['ship', 1],
    ['ship', 2],
  ]);
  t.is(await space.count(['ship', m.int]), 0);
});

test('a transaction cannot use the steps, waits and ends of a claim [15.11]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['order']);
  const claim = await space.claim(['order']);
  const calls = [
    ...Object.values(waits),
    () => claim.step('charge', () => t.fail()),
    () => claim.complete(),
    () => claim.fail('no'),
    () => claim.release(),
  ];
  for (const call of calls)
    await t.throwsAsync(
      claim.complete(async () => void (await call(claim))),
      { message: /was called inside a transaction/ },
    );
  t.like(metaOf(await space.read(['order'])), { state: 'claimed', job: { begunSteps: [] } });
});

test('a transaction warns of a second client, and fails for a nested edit that it does not put [15.11]', async (t) => {
  const { space, sdkClient } = await startHouse(t);
  const other = (await sdkClient()).space(space.name);
  const warnings = warningsOf(t);
  await space.write(['cart', ['tea']]);
  const edit = space.transact(async (tx) => {
    (await tx.read(['cart', m.listOf(m.string)]))[1].push('milk');
    await other.count();
  });
  await t.throwsAsync(edit, { message: /changed field 1 of tag "cart"/ });
  t.regex(warnings[0] ?? '', /space.count was called inside a transaction/);
});

test('a change outside of a commit causes a warning if it can do harm [15.11]', async (t) => {
  const { client, space } = await startHouse(t);
  const warnings = warningsOf(t);
  await client.admin.createSpace('mails');
  await space.transact(() => client.space('mails').write(['mail']));
  await space.count();
  t.regex(warnings[0] ?? '', /space.write was called inside a transaction/);
});

test('a handler can put its own job again, but that does not undo a cancel [15.7]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('poll', { key: 1, unique: true });
  await space.write(['poll', 'feed', 0]);
  const put = Promise.withResolvers<unknown>();
  const handle = async ([, feed, round]: ['poll', string, number]): Promise<void> => {
    if (round === 1) await space.cancel(['poll', feed, m.int]);
    const next = space.put(['poll', feed, round + 1], { delayMs: round * 3_600_000 });
    if (round === 1) put.resolve(next);
    await next;
  };
  space.worker(['poll', m.string, m.int], handle, { onFailure: () => {} });
  await t.throwsAsync(put.promise, { message: /cancelled/ });
  while ((await space.count()) > 0) await nextTurn();
});

test('the result of a step comes back as it was, also in a retry [5.20]', async (t) => {
  const { space } = await startHouse(t);
  const Seat = await space.define('seat', { fields: { id: m.int, at: m.timestamp } });
  const seat = Seat({ id: 1, at: new Date(5) });
  const bytes = [Buffer.from('pdf'), Uint8Array.of(1)];
  const result = { date: new Date(7), stamp: new Timestamp(7, 1), cents: 5n, seats: [seat], bytes };
  await space.write(['order']);
  for (const attempt of [0, 1]) {
    const claim = await space.claim(['order']);
    const [stepped, committed] = [
      await claim.step('step', () => result),
      await claim.transact('transact', () => result),
    ];
    t.deepEqual([stepped, committed], [result, result]);
    if (attempt > 0) t.deepEqual(claim.steps.get('step')?.result, result);
    t.deepEqual(metaOf(await space.read(['order']))?.job?.steps[0]?.result, result);
    t.true(Seat.is(committed.seats[0]));
    await space.writeMany(stepped.seats);
    await claim.release();
  }
  t.is(await space.count(Seat.where({ id: 1 })), 2);
});

test('a renamed wait fails, instead of waiting for a tuple that its job has [5.34]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([['order'], ['approval']]);
  const failure = await new Promise((onFailure) => {
    let name = 'approval';
    const handler = async (_: unknown, claim: Claim): Promise<void> => {
      if (claim.steps.size > 0) name = 'answer';
      await claim.waitFor(name, ['approval']);
    };
    space.worker(['order'], handler, { onFailure });
  });
  t.like(failure, { reason: 'STEP_CHANGED' });
});

test('a step refuses a result that contains itself, and the name of its input [5.20]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['order']);
  const claim = await space.claim(['order']);
  const parent = { children: [] as object[] };
  for (let n = 0; n < 30; n += 1) parent.children.push({ parent });
  await t.throwsAsync(
    claim.transact('tree', () => parent),
    { message: /nests deeper/ },
  );
  await t.throwsAsync(
    claim.transact('tuplet/input', () => 1),
    { message: /belongs to the server/ },
  );
});
