/** Changes of several tuples in one step (semantics §5). */

import { once } from 'node:events';
import { type CallOptions, type Claim, float, t as m, metaOf, type Space } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { any, template, tuple } from '../router/bench.ts';
import { advanceUntil, type House, ifExists, splitTag, startHouse } from './house.ts';

const { methods } = contract.TupleSpaceService;
const bank = { name: 'bank' };

const names = Array.from({ length: 20 }, (_, at) => `account-${at}`);

/** Writes accounts whose tuples are in many partitions. */
async function accounts(
  t: ExecutionContext,
): Promise<{ house: Awaited<ReturnType<typeof startHouse>>; space: Space }> {
  const house = await startHouse(t);
  await house.client.admin.createSpace('bank');
  await splitTag(house.client, 'bank', 'account');
  const space = house.client.space('bank');
  await space.writeMany(names.map((name) => ['account', name, 100]));
  return { house, space };
}

async function total(space: Space): Promise<number> {
  const states = ['ready', 'claimed', 'delayed', 'dead'] as const;
  const all = await space.readMany(['account', m.string, m.int], { states });
  return all.reduce((sum, [, , amount]) => sum + amount, 0);
}

test('complete removes the tuples that have joined a claim, wherever they are [5.13, 5.14]', async (t) => {
  const { space } = await accounts(t);
  await space.write(['order', 1]);
  const order = await space.claim(['order', m.int]);
  const left: unknown[][] = [];
  for (const name of names) left.push(await order.take(['account', name, m.int]));
  t.is(await space.count(['account', m.string, m.int], { states: ['ready'] }), 0);
  await order.complete(left.map(([, name]) => ['account', name as string, 1]));
  t.is(await total(space), names.length);
  t.is(await space.count(['account', m.string, m.int]), names.length);
  t.is(await space.count(undefined, { states: ['claimed'] }), 0);
});

test('joined tuples return unchanged if the claim fails, and this does not count as their failure [5.15]', async (t) => {
  const { space } = await accounts(t);
  for (const end of [(claim: Claim) => claim.fail('no'), (claim: Claim) => claim.release()]) {
    await space.write(['order', 1]);
    const order = await space.claim(['order', m.int]);
    for (const name of names) await order.take(['account', name, m.int]);
    await end(order as Claim);
    for (const name of names) {
      const claim = await space.claim(['account', name, m.int]);
      t.is(claim.failures, 0);
      await claim.release();
    }
    t.is(await total(space), 100 * names.length);
  }
});

test('joined tuples return after their worker has died [5.15]', async (t) => {
  const { house, space } = await accounts(t);
  await space.write(['order', 1]);
  const worker = await house.sdkClient({ sessionLeaseMs: 10_000 });
  const order = await worker.space('bank').claim(['order', m.int]);
  for (const name of names) await order.take(['account', name, m.int]);
  await worker.close();
  const again = await advanceUntil(house.node, space.claim(['order', m.int]));
  t.is(again.failures, 1);
  for (let poll = 0; (await space.count(['account', m.string, m.int])) < names.length; poll += 1) {
    t.true(poll < 100, 'the accounts do not return');
    await house.node.advance(100);
  }
  t.is(await total(space), 100 * names.length);
});

test('a transaction changes all tuples or none, also beside others [5.16]', async (t) => {
  const { house, space } = await accounts(t);
  const transfer = async (from: string, to: string): Promise<void> => {
    const written = await space.transact(
      [
        ['account', from, m.int],
        ['account', to, m.int],
      ],
      ([[, , a], [, , b]]) => [
        ['account', from, a - 1],
        ['account', to, b + 1],
      ],
      // Up to 30 transfers wait for the same account, and the machine may be busy.
      { waitMs: 60_000 },
    );
    t.is(written.length, 2);
  };
  const random = (below: number): number => Math.floor(Math.random() * below);
  const pairs = Array.from({ length: 30 }, () => {
    const from = random(5);
    return [names[from] as string, names[(from + 1 + random(4)) % 5] as string] as const;
  });
  await Promise.all(pairs.map(([from, to]) => transfer(from, to)));
  t.is(await total(space), 100 * names.length);
  const error = new Error('changed my mind');
  const change = () => {
    throw error;
  };
  t.is(await t.throwsAsync(space.transact([['account', 'account-1', m.int]], change)), error);
  const missing = [
    ['account', 'account-1', m.int],
    ['account', 'nobody', m.int],
  ] as const;
  // A program cannot overlook that nothing has happened.
  for (const options of [{ waitMs: 0 }, {}]) {
    const failed = space.transact(missing, change, options).catch((failure) => failure);
    const { reason, message } = await advanceUntil(house.node, failed);
    t.is(reason, 'TUPLE_MISSING');
    t.regex(message, /nobody/);
  }
  t.is(await space.count(['account', m.string, m.int]), names.length);
});

test('two jobs that wait for each other are both done, without a failure [5.13]', async (t) => {
  const { house, space } = await accounts(t);
  await space.writeMany([
    ['swap', 'account-1', 'account-2'],
    ['swap', 'account-2', 'account-1'],
  ]);
  const failed: unknown[] = [];
  let both = 0;
  const worker = space.worker(
    ['swap', m.string, m.string],
    async ([, first, second], claim) => {
      await claim.update(['account', first, m.int], (account) => account);
      // Each job has its first account before one of them asks for its second.
      both += 1;
      while (both < 2) await new Promise((resolve) => setTimeout(resolve, 1));
      await claim.update(['account', second, m.int], (account) => account);
      return [['swapped']];
    },
    { concurrency: 2, onFailure: (error) => failed.push(error) },
  );
  for (let poll = 0; (await space.count(['swapped'])) < 2; poll += 1) {
    t.true(poll < 500, 'the jobs are not done');
    await house.node.advance(100);
  }
  t.deepEqual(failed, []);
  await worker.close();
});

/** Claims an account with a bare gRPC call, without a session. */
async function claimAccount(
  { bare }: House,
  name: string,
  claim: contract.ClaimOptionsInit = { timeout: { seconds: 600 } },
): Promise<contract.TupleVersion> {
  const sought = template('account', name, any);
  const request = { space: bank, template: sought, wait: ifExists, claim };
  const { found } = await bare.call(methods.take, request);
  if (found === null) throw new Error(`${name} was not found`);
  return { tupleId: found.tupleId, revision: found.revision };
}

test('a joined claim ends only with the one that it has joined, whatever a client calls [5.13]', async (t) => {
  const { house, space } = await accounts(t);
  const { bare, node } = house;
  const first = await claimAccount(house, 'account-0');
  const stranger = await claimAccount(house, 'account-1');
  // Some are in the partition of the first claim, or of the stranger.
  const joined: contract.TupleVersion[] = [];
  for (const name of names.slice(2)) joined.push(await claimAccount(house, name, { joins: first }));
  const claimed = () => space.count(undefined, { states: ['claimed'] });
  const outcomes: readonly contract.SettleRequestOutcomeInit[] = [
    { kind: 'complete', value: { results: [{ tuple: tuple('account', 'account-2', 200) }] } },
    { kind: 'fail', value: { reason: 'no' } },
    { kind: 'release', value: {} },
    { kind: 'extend', value: { seconds: 1 } },
    { kind: 'step', value: { name: 'paid' } },
  ];
  for (const [at, claim] of joined.entries()) {
    for (const outcome of outcomes) {
      const alone = await bare.failure(methods.settle, { space: bank, claim, outcome });
      t.like(alone, { reason: 'REQUEST_INVALID' });
      t.regex(alone.message, /has joined another one and ends only with it/);
      const items = [{ claim, outcome }];
      t.is((await bare.failure(methods.settleMany, { space: bank, items })).reason, alone.reason);
    }
    const target = { kind: 'claim', value: claim } as const;
    const changed = tuple('account', names[at + 2] as string, 500);
    const replaced = { space: bank, target, tuple: changed };
    t.is((await bare.failure(methods.replace, replaced)).reason, 'REQUEST_INVALID');
    const cancel = { space: bank, tupleId: claim.tupleId, claim: { reason: 'no' } };
    t.false((await bare.call(methods.cancel, cancel)).cancelled);
  }
  // Ending another claim together with them does not end them either.
  const release = { kind: 'release', value: {} } as const;
  await bare.call(methods.settle, { space: bank, claim: stranger, outcome: release, joined });
  await node.advance(3_000);
  t.is(await claimed(), names.length - 1);
  t.is(await total(space), 100 * names.length);
  const complete = { kind: 'complete', value: {} } as const;
  await bare.call(methods.settle, { space: bank, claim: first, outcome: complete, joined });
  t.is(await total(space), 100, 'only the account of the stranger is left');
});

test('a claim that joins a joined one ends with both [5.13]', async (t) => {
  for (const kind of ['complete', 'release'] as const) {
    const { house, space } = await accounts(t);
    const joined: contract.TupleVersion[] = [];
    const claim = await claimAccount(house, 'account-0');
    for (const name of names.slice(1))
      joined.push(await claimAccount(house, name, { joins: joined.at(-1) ?? claim }));
    await house.node.advance(3_000);
    t.is(await space.count(undefined, { states: ['claimed'] }), names.length);
    const request = { space: bank, claim, outcome: { kind, value: {} }, joined } as const;
    await house.bare.call(methods.settle, request);
    t.is(await total(space), kind === 'complete' ? 0 : 100 * names.length);
    t.is(await space.count(undefined, { states: ['claimed'] }), 0);
  }
});

test('a claim cannot join one of a partition that does not exist [5.13]', async (t) => {
  const { house, space } = await accounts(t);
  const { tupleId } = await claimAccount(house, 'account-0');
  const joins = { tupleId: tupleId + 200 * 2 ** 44, revision: 1 };
  const sought = template('account', 'account-1', any);
  const request = { space: bank, template: sought, wait: ifExists, claim: { joins } };
  const failure = await house.bare.failure(methods.take, request);
  t.like(failure, { reason: 'REQUEST_INVALID' });
  t.regex(failure.message, /no tuple can have the id/);
  t.is(await space.count(undefined, { states: ['claimed'] }), 1);
});

test('an error that a worker catches leaves the tuples that it has updated as they were [5.22]', async (t) => {
  const { space } = await accounts(t);
  await space.write(['price', 'tea', float(2)]);
  const worker = space.worker(['order', m.string, m.int], async ([, name, price], claim) => {
    const pay = ([, , left]: [string, string, number]) => {
      if (left < price) throw new Error('too little');
      return ['account', name, left - price];
    };
    try {
      await claim.update(['price', m.string, m.float], (tea) => tea);
      await claim.update(['account', name, m.int], pay as never);
      return [['accepted', price]];
    } catch {
      return [['rejected', price]];
    }
  });
  await space.write(['order', 'account-1', 101]);
  await space.take(['rejected', 101]);
  t.deepEqual(await space.read(['account', 'account-1', m.int]), ['account', 'account-1', 100]);
  await space.write(['order', 'account-1', 40]);
  await space.take(['accepted', 40]);
  t.deepEqual(await space.read(['account', 'account-1', m.int]), ['account', 'account-1', 60]);
  // It is still a float, although the SDK returns floats as numbers.
  t.is(await space.count(['price', 'tea', m.not(m.bigint)], { states: ['ready'] }), 1);
  await worker.close();
});

test('an updated tuple keeps its id, age and lease, and can be updated again in the same work [5.22]', async (t) => {
  const { space } = await accounts(t);
  await space.write(['stock', 'tea', 5], { leaseMs: 3_600_000 });
  await space.write(['stock', 'milk', 5]);
  const before = metaOf(await space.read(['stock', 'tea', m.int]));
  await space.write(['order', 1]);
  const order = await space.claim(['order', m.int]);
  const sell = ([tag, name, left]: [string, string, number]): [string, string, number] => [
    tag,
    name,
    left - 1,
  ];
  const seen: number[] = [];
  for (let sold = 0; sold < 3; sold += 1) {
    const [, , left] = await order.update(['stock', 'tea', m.int], sell);
    seen.push(left);
  }
  t.deepEqual(seen, [5, 4, 3]);
  // Other calls see the old tuple until the work is done.
  t.deepEqual(await space.read(['stock', 'tea', m.int]), ['stock', 'tea', 5]);
  await order.complete();
  const [first] = await space.readMany(['stock', m.string, m.int]);
  t.deepEqual(first, ['stock', 'tea', 2]);
  const { id, leaseEnd, state } = metaOf(first) ?? {};
  t.deepEqual([id, leaseEnd, state], [before?.id, before?.leaseEnd, 'ready']);
});

test('updates of one tuple that overlap in the same work all count [5.22]', async (t) => {
  const { space } = await accounts(t);
  await space.write(['order', 1]);
  const order = await space.claim(['order', m.int]);
  const account = ['account', 'account-1', m.int] as const;
  await order.update(account, (same) => same);
  const buy = async ([tag, name, left]: [string, string, number]): Promise<unknown[]> => {
    await new Promise(setImmediate);
    return [tag, name, left - 1];
  };
  const seen = await Promise.all([1, 2, 3].map(() => order.update(account, buy as never)));
  t.deepEqual(new Set(seen.map(([, , left]) => left)), new Set([100, 99, 98]));
  await order.complete();
  t.deepEqual(await space.read(account), ['account', 'account-1', 97]);
});

test('a transaction keeps, changes, removes and adds tuples, each where it belongs [5.16, 5.22]', async (t) => {
  const { space } = await accounts(t);
  const ids = async (): Promise<unknown> =>
    Promise.all(
      ['account-1', 'account-2'].map(async (name) => {
        const account = await space.read(['account', name, m.int]);
        return [metaOf(account)?.id, account?.[2]];
      }),
    );
  const [one, two] = (await ids()) as [number, number][];
  const templates = [
    ['account', 'account-1', m.int],
    ['account', 'account-2', m.int],
    ['account', 'account-3', m.int],
    ['account', 'account-4', m.int],
  ] as const;
  await space.transact(templates, ([first, , , [, name]]) => [
    first,
    ['account', 'account-2', 7],
    null,
    ['closed', name],
    ['audit', 1],
  ]);
  t.deepEqual(await ids(), [one, [two?.[0], 7]]);
  t.is(await space.count(['account', m.string, m.int]), names.length - 2);
  t.is(await space.count(['closed', 'account-4']), 1);
  t.is(await space.count(['audit', 1]), 1);
  // A list that is too short would remove tuples by mistake.
  const short = space.transact([['account', 'account-1', m.int]], (() => []) as never);
  await t.throwsAsync(short, { message: /returns 1 tuples/ });
  t.is(await space.count(['account', 'account-1', m.int], { states: ['ready'] }), 1);
});

test('reads, counts and views see each tuple until the transaction that changes it is complete [3.16]', async (t) => {
  const { space } = await accounts(t);
  const view = await space.view(['account', m.string, m.int], { key: ([, name]) => name });
  const watched = names.slice(0, 3);
  let isOver = false;
  const transfers = (async () => {
    for (let round = 0; round < 40; round += 1) {
      const templates = watched.map((name) => ['account', name, m.int] as const);
      await space.transact(
        templates,
        (all) => all.map(([, name, amount]) => ['account', name, amount + 1]) as never,
      );
    }
    isOver = true;
  })();
  let reads = 0;
  while (!isOver) {
    const found = await Promise.all(watched.map((name) => space.read(['account', name, m.int])));
    t.false(found.includes(undefined), `account ${found.indexOf(undefined)} is missing`);
    t.is(await space.count(['account', m.string, m.int]), names.length);
    t.is(view.size, names.length);
    reads += 1;
  }
  await transfers;
  t.true(reads > 10, `only ${reads} reads`);
  await view.close();
});

test('replace and increment wait for a tuple that a transaction has, and say so if it takes too long [3.16]', async (t) => {
  const { house, space } = await accounts(t);
  const account = ['account', 'account-1', m.int] as const;
  const [one, two] = await Promise.all(
    [1, 2].map(async (id) => {
      await space.write(['order', id]);
      return space.claim(['order', id]);
    }),
  );
  await one?.update(account, ([tag, name]) => [tag, name, 50]);
  const waiting = space.increment(account, 2, 5);
  await house.node.advance(100);
  await one?.complete();
  t.deepEqual(await advanceUntil(house.node, waiting), ['account', 'account-1', 55]);
  await two?.update(account, (same) => same);
  const busy = space.replace(account, ['account', 'account-1', 0]).catch((error) => error);
  t.is((await advanceUntil(house.node, busy)).reason, 'TUPLE_BUSY');
  t.is(await space.increment(['account', 'nobody', m.int], 2), undefined);
});

test('a job with a probable mistake fails, and changes nothing [5.22]', async (t) => {
  const { house, space } = await accounts(t);
  const [one, two] = names as [string, string];
  const minus = ([tag, name, left]: [string, string, number]): [string, string, number] => [
    tag,
    name,
    left - 1,
  ];
  const of = (name: string) => ['account', name, m.int] as const;
  const reject = (): never => {
    throw new Error('too little');
  };
  const mistakes: Record<string, (claim: Claim) => Promise<unknown>> = {
    'too little; let the error end': async (claim) => {
      await claim.update(of(one), minus);
      await claim.update(of(two), reject).catch(() => undefined);
      return claim.complete([['sold']]);
    },
    'still running': (claim) => {
      void claim.update(of(one), minus);
      return claim.complete([['sold']]);
    },
    'a retry skips it': (claim) => claim.step('sell', () => claim.update(of(one), minus) as never),
    'an update keeps this one': async (claim) => {
      const [, , left] = await claim.update(of(one), minus);
      return claim.complete([['account', one, left - 1]]);
    },
    'because an update keeps': async (claim) => {
      const account = await claim.update(of(one), (same) => same);
      return claim.complete([['sold'], account]);
    },
    'read only': async (claim) => {
      const account = await claim.update(of(one), (same) => same);
      (account as [string, string, number])[2] -= 1;
      return claim.complete([['sold']]);
    },
    'other claims have had all tuples': async (claim) => {
      const other = await space.claim(of(two));
      try {
        await claim.update(of(two), minus, { waitMs: 1 });
      } finally {
        await other.release();
      }
    },
    'without NaN': (claim) => claim.update(of(one), ([tag, name]) => [tag, name, Number('x')]),
    'already has the tuple': async (claim) => {
      await claim.take(of(one));
      await claim.update(of(one), minus);
    },
    'take or update it only once': async () => {
      const both = [of(one), ['account', one, m.atLeast(0)]] as const;
      await space.transact(both, ([a, b]) => [a, b]);
    },
  };
  for (const [message, mistake] of Object.entries(mistakes)) {
    await space.write(['order', message]);
    const order = await space.claim(['order', message]);
    const error = await advanceUntil(
      house.node,
      mistake(order as Claim).catch((reason: Error) => reason),
    );
    t.regex(String((error as Error).message), new RegExp(message), message);
    await order.release();
    t.is(await space.count(['sold']), 0);
    t.is(await total(space), 100 * names.length, message);
  }
});

test('updates of one tuple at the same time count all, and `undo` takes them back [5.22]', async (t) => {
  const { space } = await accounts(t);
  const account = ['account', 'account-1', m.int] as const;
  for (const isUndone of [true, false]) {
    await space.write(['order', 1]);
    const order = await space.claim(['order', 1]);
    const sell = () => order.update(account, async ([tag, name, left]) => [tag, name, left - 1]);
    await Promise.all([sell(), sell(), sell()]);
    await order.take(['account', 'account-2', m.int]);
    if (isUndone) order.undo();
    await order.complete();
    t.is((await space.read(account))?.[2], isUndone ? 100 : 97);
    t.is(await space.count(['account', 'account-2', m.int]), isUndone ? 1 : 0);
  }
});

test('transactions and joined tuples can be as large as their space allows [1.19]', async (t) => {
  const { client, space: small } = await startHouse(t);
  await client.admin.createSpace('docs', { tupleBytesMax: 1_500_000 });
  const space = client.space('docs');
  const large = new Uint8Array(1_100_000);
  await space.writeMany([['doc', 0], ['job']]);
  await space.transact([['doc', 0]], () => [['doc', large]]);
  const claim = await space.claim(['job']);
  await claim.update(['doc', m.bytes], () => ['doc', large, 1]);
  await claim.complete([['job', large]]);
  const next = await space.claim(['job', m.bytes]);
  await next.take(['doc', m.bytes, 1]);
  await next.complete();
  t.is(await space.count(), 0);
  await small.write(['doc', 0]);
  const tooLarge = small.transact([['doc', 0]], () => [['doc', large]]);
  t.like(await t.throwsAsync(tooLarge), { reason: 'TUPLE_TOO_LARGE' });
});

test('calls that wait for a busy tuple end at their timeout, and when their signal aborts [3.18]', async (t) => {
  const { space } = await startHouse(t);
  const stock = ['stock', m.int] as const;
  await space.writeMany([['stock', 5], ['job'], ['free']]);
  await space.claim(stock);
  const job = await space.claim(['job']);
  // The next call of this job waits behind this one.
  job.take(stock, { waitMs: Number.POSITIVE_INFINITY }).catch(() => undefined);
  const calls: Record<string, (options: CallOptions) => Promise<unknown>> = {
    increment: (options) => space.increment(stock, 1, 1, options),
    replace: (options) => space.replace(stock, ['stock', 9], options),
    transact: (options) => space.transact([stock], () => [null], options),
    update: (options) => job.update(stock, (tuple) => tuple, options),
  };
  for (const [operation, call] of Object.entries(calls)) {
    t.like(await t.throwsAsync(call({ timeoutMs: 50 })), { operation, reason: 'DEADLINE' });
    const aborted = call({ signal: AbortSignal.timeout(50) });
    t.like(await t.throwsAsync(aborted), { operation, reason: 'CANCELLED' });
  }
  const slow = async (): Promise<[null]> => {
    await once(AbortSignal.timeout(60), 'abort');
    return [null];
  };
  const late = space.transact([['free']], slow, { timeoutMs: 50 });
  t.like(await t.throwsAsync(late), { reason: 'DEADLINE' });
  t.deepEqual(await space.take(['free']), ['free']);
});
