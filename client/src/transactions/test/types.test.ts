/** Tests the types of transactions and claims. The compiler checks them; the test run only loads this file. */
import test from 'ava';
import { expectTypeOf } from 'expect-type';
import { type Space, t } from '../../index.ts';

/** Never called: only its types are tested. */
async function callsOfTransaction(space: Space): Promise<void> {
  const Seat = await space.define('seat', { fields: { id: t.int, state: t.string } });
  type Seat = ReturnType<typeof Seat>;
  const number = await space.transact(async (tx) => {
    expectTypeOf(await tx.get(Seat, 1)).toEqualTypeOf<Seat | undefined>();
    expectTypeOf(await tx.getMany(Seat, [1])).toEqualTypeOf<(Seat | undefined)[]>();
    expectTypeOf(await tx.readIfExists(Seat.where())).toEqualTypeOf<Seat | undefined>();
    expectTypeOf(await tx.readMany(Seat.where())).toEqualTypeOf<Seat[]>();
    expectTypeOf(await tx.takeIfExists(Seat.where())).toEqualTypeOf<Seat | undefined>();
    expectTypeOf(await tx.takeMany(Seat.where(), { min: 2 })).toEqualTypeOf<Seat[]>();
    tx.writeMany([['buy', 1], await tx.take(Seat.where())]);
    // @ts-expect-error one tuple is not a list of tuples
    tx.writeMany(['buy', 1]);
    // @ts-expect-error a matcher is not written
    tx.write(['buy', t.int]);
    // @ts-expect-error the timeout belongs to the whole transaction
    tx.put(['buy', 1], { timeoutMs: 5 });
    // @ts-expect-error a tuple is not a claim
    tx.complete(['buy', 1]);
    return (await tx.take(['buy', t.int]))[1];
  });
  expectTypeOf(number).toEqualTypeOf<number>();
}

/** Never called: only its types are tested. */
async function callsOfClaim(space: Space): Promise<void> {
  const claim = await space.claim(['buy', t.int]);
  expectTypeOf(await claim.complete(() => 'sold' as const)).toEqualTypeOf<'sold'>();
  expectTypeOf(
    await claim.transact('hold', (tx) => tx.count(['buy', t.int])),
  ).toEqualTypeOf<number>();
  expectTypeOf(await claim.waitFor('seat', ['seat', t.int, 'free'])).toEqualTypeOf<
    ['seat', number, 'free']
  >();
  // @ts-expect-error a step cannot store a Map
  await claim.transact('hold', () => new Map());
}

test('the results of a transaction and of a claim have the types of their templates [1.13]', (tt) => {
  for (const each of [callsOfTransaction, callsOfClaim]) tt.is(typeof each, 'function');
});
