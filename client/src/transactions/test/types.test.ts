/** Tests the types of transactions and claims. The compiler checks them; the test run only loads this file. */
import test from 'ava';
import { expectTypeOf } from 'expect-type';
import { type Claim, type Space, type Transaction, t } from '../../index.ts';

type Tuples = ['seat', number, 'free' | 'sold'] | ['buy', number];

declare const space: Space<Tuples>;

/** Never called: only its types are tested. */
async function rightCalls(
  tx: Transaction<Tuples>,
  claim: Claim<['buy', number], Tuples>,
): Promise<void> {
  type Seat = ['seat', number, 'free' | 'sold'];
  const seat = ['seat', t.int, t.any] as const;
  expectTypeOf(await tx.get('seat', 1)).toEqualTypeOf<Seat | undefined>();
  expectTypeOf(await tx.getMany('seat', [1])).toEqualTypeOf<(Seat | undefined)[]>();
  expectTypeOf(await tx.read(seat)).toEqualTypeOf<Seat | undefined>();
  expectTypeOf(await tx.readMany(seat)).toEqualTypeOf<Seat[]>();
  expectTypeOf(await tx.take(['seat', t.int, 'free'])).toEqualTypeOf<['seat', number, 'free']>();
  expectTypeOf(await tx.takeIfExists(seat)).toEqualTypeOf<Seat | undefined>();
  expectTypeOf(await tx.takeMany(seat, { min: 2 })).toEqualTypeOf<Seat[]>();
  await Promise.all([tx.count(seat), tx.sum(seat, 1), tx.min(seat, 1), tx.max(seat, 1)]);
  tx.write(['buy', 1], { leaseMs: 5 });
  tx.writeMany([['buy', 1], await tx.take(seat)]);
  tx.put(['seat', 1, 'sold'], { delayMs: 0 });
  tx.delete('seat', 1);
  tx.increment(['buy', t.atLeast(1)], 1, -1);
  tx.complete(claim);
}

/** Never called: only its types are tested. The compiler reports a method without a mistake. */
const mistakes = (
  tx: Transaction<Tuples>,
): Record<Exclude<keyof Transaction, 'retry'>, unknown> => ({
  // @ts-expect-error misspelled tag
  get: tx.get('saet', 1),
  // @ts-expect-error misspelled tag
  getMany: tx.getMany('saet', [1]),
  // @ts-expect-error misspelled tag
  read: tx.read(['saet', t.rest]),
  // @ts-expect-error wrong value
  readMany: tx.readMany(['seat', t.int, 'held']),
  // @ts-expect-error too few fields
  count: tx.count(['seat', t.int]),
  // @ts-expect-error wrong type
  sum: tx.sum(['buy', t.string], 1),
  // @ts-expect-error wrong type
  min: tx.min(['buy', t.string], 1),
  // @ts-expect-error wrong type
  max: tx.max(['buy', t.string], 1),
  // @ts-expect-error too many fields
  take: tx.take(['buy', t.int, t.int]),
  // @ts-expect-error wrong value
  takeIfExists: tx.takeIfExists(['seat', t.int, 'held']),
  // @ts-expect-error misspelled tag in a union
  takeMany: tx.takeMany(t.union(['saet', t.rest])),
  // @ts-expect-error a field is missing
  write: tx.write(['seat', 1]),
  // @ts-expect-error one tuple is no list of tuples
  writeMany: tx.writeMany(['buy', 1]),
  // @ts-expect-error wrong value
  put: tx.put(['seat', 1, 'held']),
  // @ts-expect-error misspelled tag
  delete: tx.delete('saet', 1),
  // @ts-expect-error wrong type
  increment: tx.increment(['buy', t.string], 1),
  // @ts-expect-error a tuple is no claim
  complete: tx.complete(['buy', 1]),
});

/** Never called: only its types are tested. */
async function typesOfTx(): Promise<void> {
  const isTyped = expectTypeOf<Transaction<Tuples>>();
  const number = await space.transact(async (tx) => {
    isTyped.toEqualTypeOf<typeof tx>();
    // @ts-expect-error the timeout belongs to the whole transaction
    tx.put(['buy', 1], { timeoutMs: 5 });
    return (await tx.take(['buy', t.int]))[1];
  });
  expectTypeOf(number).toEqualTypeOf<number>();
  const claim = await space.claim(['buy', t.int]);
  await claim.complete((tx) => isTyped.toEqualTypeOf<typeof tx>());
  await claim.transact('hold', (tx) => isTyped.toEqualTypeOf<typeof tx>());
  const [other] = await space.claimMany(['buy', t.int], 2);
  await other?.complete((tx) => isTyped.toEqualTypeOf<typeof tx>());
  space.worker(
    ['buy', t.int],
    async (_, job) => {
      await job.transact('hold', (tx) => isTyped.toEqualTypeOf<typeof tx>());
      await job.complete((tx) => isTyped.toEqualTypeOf<typeof tx>());
    },
    {
      onDead: async (_tuple, _reason, job) => {
        await job.transact('undo', (tx) => isTyped.toEqualTypeOf<typeof tx>());
      },
    },
  );
  space.worker(
    ['buy', t.int],
    (_, jobs) => jobs.map((job) => job.complete((tx) => void isTyped.toEqualTypeOf<typeof tx>())),
    { batch: 2 },
  );
}

/** Never called: only its types are tested. */
async function callsOfClaim(): Promise<void> {
  const claim = await space.claim(['buy', t.int]);
  expectTypeOf(await claim.complete(() => 'sold' as const)).toEqualTypeOf<'sold'>();
  expectTypeOf(
    await claim.transact('hold', (tx) => tx.count(['buy', t.int])),
  ).toEqualTypeOf<number>();
  expectTypeOf(await claim.waitFor('seat', ['seat', t.int, 'free'])).toEqualTypeOf<
    ['seat', number, 'free']
  >();
  // @ts-expect-error misspelled tag
  await claim.waitFor('seat', ['saet', t.int, t.string]);
  // @ts-expect-error wrong type
  await claim.waitFor('seat', ['seat', t.string, t.string]);
  // @ts-expect-error misspelled tag
  await claim.complete([['saet', 1, 'sold']]);
  // @ts-expect-error misspelled tag
  await claim.complete((tx) => tx.put(['saet', 1, 'sold']));
  // @ts-expect-error misspelled tag
  await claim.transact('hold', (tx) => tx.take(['saet', t.rest]));
  // @ts-expect-error a step cannot store a Map
  await claim.transact('hold', () => new Map());
}

/** Never called: only its types are tested. */
async function untypedSpaces(untyped: Space): Promise<void> {
  const claim = await untyped.claim(['buy', t.int]);
  await claim.complete(async (tx) => {
    expectTypeOf(await tx.take(['seat', t.int])).toEqualTypeOf<['seat', number]>();
    tx.put(['anything', { a: 1 }]);
    // @ts-expect-error a matcher is not written
    tx.write(['seat', t.int]);
  });
  expectTypeOf(await claim.waitFor('seat', ['seat', t.int])).toEqualTypeOf<['seat', number]>();
}

test('a typed space checks each call of a transaction and of a claim [1.17]', (tt) => {
  for (const each of [rightCalls, mistakes, typesOfTx, callsOfClaim, untypedSpaces])
    tt.is(typeof each, 'function');
});
