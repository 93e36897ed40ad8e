/** Tests the types of templates. The compiler checks them; the test run only loads this file. */
import test from 'ava';
import { expectTypeOf } from 'expect-type';
import {
  type Claim,
  float,
  type MatchedTuple,
  type Space,
  type Subscription,
  type Timestamp,
  t,
} from '../index.ts';

declare const space: Space;

/** Never called: only its types are tested. */
async function calls(): Promise<void> {
  expectTypeOf(await space.take(['job', t.int, t.any])).toEqualTypeOf<['job', number, unknown]>();
  expectTypeOf(await space.take(['job', t.int], { waitMs: 5 })).toEqualTypeOf<
    ['job', number] | undefined
  >();
  expectTypeOf(await space.takeIfExists([t.string])).toEqualTypeOf<[string] | undefined>();
  expectTypeOf(await space.readIfExists([1, true, null, t.rest])).toEqualTypeOf<
    [1, true, null, ...unknown[]] | undefined
  >();
  expectTypeOf(await space.takeMany(['a', t.bytes])).toEqualTypeOf<['a', Uint8Array][]>();
  const union = t.union(['a', t.int], ['b', t.string, t.bool]);
  expectTypeOf(await space.take(union)).toEqualTypeOf<['a', number] | ['b', string, boolean]>();
  const preferred = t.prefer(['a', 1], ['a', t.int]);
  expectTypeOf(await space.take(preferred)).toEqualTypeOf<['a', 1] | ['a', number]>();
  expectTypeOf(await space.increment(['counter', t.int], 1)).toEqualTypeOf<
    number | bigint | undefined
  >();
  expectTypeOf(space.notify(['a', t.int])).toEqualTypeOf<Subscription<['a', number]>>();
  for await (const event of space.notify(['order', t.int, 'new'])) {
    if (event.kind === 'replaced') expectTypeOf(event.tuple).toEqualTypeOf<unknown[]>();
    else expectTypeOf(event.tuple).toEqualTypeOf<['order', number, 'new']>();
  }
  for await (const event of space.notify(['a', t.int], { kinds: ['written', 'taken'] })) {
    expectTypeOf(event.tuple).toEqualTypeOf<['a', number]>();
  }
  expectTypeOf(space.notify()).toEqualTypeOf<Subscription<unknown[]>>();
  expectTypeOf(await space.claim(['a', t.int])).toEqualTypeOf<Claim<['a', number]>>();
  expectTypeOf((await space.claim(['a', t.int], { waitMs: 5 }))?.tuple).toEqualTypeOf<
    ['a', number] | undefined
  >();
  space.worker(['a', t.int], async ([, n], { tuple }) => {
    expectTypeOf(n).toEqualTypeOf<number>();
    expectTypeOf(tuple).toEqualTypeOf<['a', number]>();
    return n > 0 ? [['b', n, { text: 'x' }]] : undefined;
  });
  space.worker(
    ['a', t.int],
    async (tuples, claims) => {
      expectTypeOf(tuples).toEqualTypeOf<readonly ['a', number][]>();
      expectTypeOf(claims).toEqualTypeOf<readonly Claim<['a', number]>[]>();
      return tuples.map(([, n]) => (n > 0 ? [['b', n]] : new Error('negative')));
    },
    {
      batch: 100,
      onDead: (tuple, reason) => {
        expectTypeOf(tuple).toEqualTypeOf<['a', number]>();
        return [['c', reason]];
      },
    },
  );
  space.worker(['a'], (tuples) => tuples.map(async () => {}), { batch: 2 });
  // @ts-expect-error the outcome of a job is a list of tuples
  space.worker(['a', t.int], (tuples) => tuples.map(([, n]) => ['b', n]), { batch: 2 });
  space.worker(['a'], async () => {});
  space.worker(['a'], () => {});
  // @ts-expect-error one tuple is not a list of tuples
  space.worker(['a'], async () => ['b', 1]);
  // @ts-expect-error a Map is no value
  await space.write(['a', new Map()]);
  // @ts-expect-error undefined is no value
  await space.write(['a', undefined]);
  // @ts-expect-error a matcher is not written
  await space.write(['a', t.int]);
  // @ts-expect-error bounds of two kinds
  t.between(1, 'b');
}

interface Job {
  readonly path: string;
  readonly size?: number;
  readonly due: Date;
}
declare const job: Job;
declare const tuples: readonly (['a', number] | ['b'])[];

/** Never called: only its types are tested. The test of common mistakes checks what errors say. */
async function storedTypes(something: unknown): Promise<void> {
  await space.write(['job', job, something]);
  await space.writeMany([['job', job], ['b']]);
  await space.writeMany(tuples);
  await space.write(tuples[0] ?? ['b']);
  await space.write([...(await space.take([t.rest])), 5]);
  expectTypeOf(await space.take(['job', t.as<Job>()])).toEqualTypeOf<['job', Job]>();
  const reading = { value: 4 };
  expectTypeOf(await space.take(['reading', reading])).toEqualTypeOf<
    ['reading', { value: number }]
  >();
  expectTypeOf(await space.delete(['job', t.any])).toEqualTypeOf<number>();
  expectTypeOf(await space.delete({ id: 5 })).toEqualTypeOf<number>();
  expectTypeOf(await space.delete(await space.write(['b']))).toEqualTypeOf<number>();
  expectTypeOf(await space.cancel(['job', t.any], { reason: 'no' })).toEqualTypeOf<number>();
  // @ts-expect-error an id needs its name
  await space.delete(5);
  // @ts-expect-error a Map in a record is no value
  await space.write(['job', { a: [new Map()] }]);
  // @ts-expect-error one tuple is not a list of tuples
  await space.writeMany(['job', 1]);
}

/** Never called: only its types are tested. */
async function namedFields(): Promise<void> {
  const Seat = await space.define('seat', { fields: { id: t.int, state: t.string } });
  type Seat = ReturnType<typeof Seat>;
  const seat = Seat.where({ id: 1 });
  expectTypeOf(await space.update(seat, { state: 'sold' })).toEqualTypeOf<boolean>();
  await space.update(['seat', 1, t.string], { 2: 'sold' });
  // @ts-expect-error the tag has no such field
  await space.update(seat, { status: 'sold' });
  // @ts-expect-error the field is a string
  await space.update(seat, { state: 5 });
  // @ts-expect-error a list has no names
  await space.update(['seat', 1, t.string], { state: 'sold' });
  await space.transact((tx) => {
    tx.update(seat, { state: 'sold' });
    // @ts-expect-error the tag has no such field
    tx.update(seat, { status: 'sold' });
    // @ts-expect-error the field is a string
    tx.update(seat, { state: 5 });
  });

  const release = (claim: Claim): Promise<void> => claim.release();
  const claim = await space.claim(seat);
  await release(claim);
  await release(await space.claim(['a', t.int]));
  expectTypeOf(await claim.step('date', () => new Date())).toEqualTypeOf<Date>();
  expectTypeOf(await claim.step('seat', () => space.take(seat))).toEqualTypeOf<Seat>();
  expectTypeOf(await claim.transact('seats', (tx) => tx.takeMany(seat))).toEqualTypeOf<Seat[]>();
  const held = await claim.step('both', () => ({ seat: claim.tuple, at: new Date() }));
  expectTypeOf(held).toEqualTypeOf<{ seat: Seat; at: Date }>();
}

type Json = null | boolean | number | string | Json[] | { [key: string]: Json };
interface Tree {
  name: string;
  children: Tree[];
}

/** Types without a last level of nesting. */
async function recursiveTypes(json: Json, tree: Tree): Promise<void> {
  await space.write(['json', json, tree]);
}

test('types follow from templates [1.13]', (tt) => {
  tt.is(typeof recursiveTypes, 'function');
  tt.is(typeof namedFields, 'function');
  tt.is(typeof calls, 'function');
  tt.is(typeof storedTypes, 'function');
  expectTypeOf<
    MatchedTuple<readonly [typeof t.bigint, typeof t.number, typeof t.float]>
  >().toEqualTypeOf<[bigint, number, number]>();
  expectTypeOf<
    MatchedTuple<readonly [typeof t.timestamp, typeof t.null, typeof t.bool]>
  >().toEqualTypeOf<[Timestamp, null, boolean]>();
  const matcher = t.list('a', t.int, t.rest);
  expectTypeOf<MatchedTuple<[typeof matcher]>>().toEqualTypeOf<[['a', number, ...unknown[]]]>();
  const strings = t.listOf(t.string);
  const pairs = t.listOf(t.list(t.string, t.int));
  const nested = t.listOf(t.listOf(t.oneOf('a', 5)));
  expectTypeOf<MatchedTuple<[typeof strings, typeof pairs, typeof nested]>>().toEqualTypeOf<
    [string[], [string, number][], ('a' | 5)[][]]
  >();
  const labels = t.contains('gpu', t.prefix('eu'));
  expectTypeOf<MatchedTuple<[typeof labels]>>().toEqualTypeOf<[unknown[]]>();
  const record = t.record({ kind: 'x', size: t.int });
  expectTypeOf<MatchedTuple<[typeof record]>[0]['size']>().toEqualTypeOf<number>();
  expectTypeOf<MatchedTuple<[typeof record]>[0]['kind']>().toEqualTypeOf<'x'>();
  const ranges = [t.atLeast(1), t.lessThan(2n), t.between('a', 'b'), t.atMost(float(1))] as const;
  expectTypeOf<MatchedTuple<typeof ranges>>().toEqualTypeOf<[number, bigint, string, number]>();
  const one = t.oneOf('red', 'green', 3);
  expectTypeOf<MatchedTuple<[typeof one]>>().toEqualTypeOf<['red' | 'green' | 3]>();
  const ints = [5n, t.oneOf(5n, 'a'), [5n], { n: 5n }, t.list(5n)] as const;
  expectTypeOf<MatchedTuple<typeof ints>>().toEqualTypeOf<
    [5n, number | bigint | 'a', [number | bigint], { n: number | bigint }, [5n]]
  >();
  const dated = [new Date(), float(1), t.not(1)] as const;
  expectTypeOf<MatchedTuple<typeof dated>>().toEqualTypeOf<[Timestamp, number, unknown]>();
});
