/**
 * Semantics §1 against a real node: which values are equal, how large they can be, how the SDK
 * reads them.
 */
import { float, t as m, Timestamp, TupletError, type Writable } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { methods } from '../gateway/client.ts';
import { any, template, tuple } from '../router/bench.ts';
import { setup } from '../setup.ts';
import { ifExists, jobs, startHouse } from './house.ts';

/** One value of each class below. The tested values must differ from all of these. */
const others: readonly Writable[] = [
  null,
  false,
  3,
  'other',
  new Uint8Array([9]),
  Timestamp.fromNanoseconds(3n),
  [3],
  { other: 3 },
];

/**
 * Checks that all values of a class match each other as actual values, and no value of another
 * class.
 */
async function equality(
  t: ExecutionContext,
  ...classes: readonly (readonly Writable[])[]
): Promise<void> {
  const { space } = await startHouse(t);
  const apart = others.filter((other) => !classes.flat().includes(other));
  const all = [...classes, ...apart.map((other) => [other])];
  const written = all.flatMap((values, of) => values.map((value) => ({ of, value })));
  await space.writeMany(written.map(({ of, value }, at) => ['v', at, of, value]));
  for (const { of, value } of written) {
    const found = await space.readMany(['v', m.int, m.int, value], { waitMs: 0 });
    const wanted = written.flatMap((each, at) => (each.of === of ? [at] : []));
    t.deepEqual(
      found.map(([, at]) => at),
      wanted,
      `${String(value)} of class ${of}`,
    );
  }
}

test('null is a value and equals only null [1.2]', (t) => equality(t, [null], [0], [''], [[]]));

test('a bool equals only the same bool, and no number [1.12]', (t) =>
  equality(t, [true], [false], [1], [0]));

test('numbers are equal if their mathematical values are, whatever their kind [1.4]', (t) =>
  equality(
    t,
    [1, 1n, float(1)],
    [2n ** 53n, float(2 ** 53)],
    [2n ** 53n + 1n],
    [2n ** 63n - 1n],
    [float(2 ** 63)],
    [-(2n ** 63n), float(-(2 ** 63))],
    [0.1],
    [Number.POSITIVE_INFINITY],
  ));

test('NaN equals NaN, and -0 equals 0 [1.5]', (t) =>
  equality(t, [Number.NaN, float(Number.NaN)], [0, float(0), float(-0)], [float(5e-324)]));

test('strings are equal if their code points are, without normalization [1.6]', (t) =>
  equality(t, ['é'], ['e\u0301'], ['E'], [''], ['😀'], ['1']));

test('bytes equal only the same bytes, and no string [1.12]', (t) =>
  equality(
    t,
    [new Uint8Array([0, 255]), Buffer.from([0, 255])],
    [new Uint8Array([0])],
    [new Uint8Array([255, 0])],
    [new Uint8Array(0)],
    ['a'],
    [new Uint8Array([97])],
  ));

test('a timestamp equals only the same instant, and never a number [1.8]', (t) =>
  equality(
    t,
    [new Date(5), Timestamp.fromMilliseconds(5), Timestamp.fromNanoseconds(5_000_000n)],
    [Timestamp.fromNanoseconds(5n)],
    [5_000_000],
    [5],
    [Timestamp.fromNanoseconds(-1n)],
    [Timestamp.fromNanoseconds(0n)],
    [0],
  ));

test('a list equals a list with the same length and equal elements in order [1.9]', (t) =>
  equality(
    t,
    [
      [1, [2, 'x']],
      [float(1), [2n, 'x']],
    ],
    [[[2, 'x'], 1]],
    [[1]],
    [[1, 2]],
    [[2, 1]],
    [[]],
    [[[]]],
  ));

test('a record equals a record with the same keys and equal values [1.10]', (t) =>
  equality(
    t,
    [
      { a: 1, b: [float(2)] },
      { b: [2], a: float(1) },
    ],
    [{ a: 1, b: [3] }],
    [{ a: 1 }],
    [{ a: 1, c: [2] }],
    [{}],
    [[1, 2]],
  ));

test('a write beyond a limit fails with the field and the limit, and writes nothing [1.1, 1.9, 1.10, 1.11, 1.19, 1.21]', async (t) => {
  const { space, client, bare } = await startHouse(t);
  let deep: Writable = 1;
  for (let depth = 0; depth < 16; depth += 1) deep = [deep];
  const keys = (count: number): Writable =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [`k${at}`, at]));
  const nulls = (count: number): null[] => Array.from({ length: count }, () => null);
  const within: Writable[][] = [
    [1],
    nulls(64),
    [nulls(250_000)],
    [keys(50_000)],
    [deep],
    [[]],
    [{}],
  ];
  for (const fields of within) await space.write(fields);
  const beyond: [Writable[], string][] = [
    [[], '64'],
    [nulls(65), '64'],
    [['x', [deep]], '16'],
  ];
  for (const [fields, limit] of beyond) {
    const error = await t.throwsAsync(space.write(fields), { instanceOf: TupletError });
    t.like(error, { reason: 'VALUE_INVALID', code: 'INVALID_ARGUMENT', definite: true });
    t.true(error.message.includes(limit), error.message);
    if (limit === '16') t.regex(error.field ?? '', /fields\[1\]/);
  }
  // Only the server knows the limit of a space.
  await client.admin.createSpace('small', { tupleBytesMax: 1_000 });
  const small = await t.throwsAsync(client.space('small').write(['x'.repeat(1_001)]), {
    instanceOf: TupletError,
  });
  t.like(small, { reason: 'TUPLE_TOO_LARGE', code: 'INVALID_ARGUMENT', definite: true });
  // On a busy machine, a mebibyte can take so long that the connection is lost and the write is
  // resent.
  const large = ['x', 'x'.repeat(1_048_576)] as const;
  const rejected = await t.throwsAsync(space.write(large), { instanceOf: TupletError });
  t.like(rejected, { reason: 'TUPLE_TOO_LARGE', code: 'INVALID_ARGUMENT' });
  t.true(rejected.message.includes('1048576'), rejected.message);
  t.is(await space.count(), within.length);
  // The server gives the same answer to a client without these checks.
  const fields = Buffer.from('0a020800'.repeat(65), 'hex');
  const failure = await bare.failure(methods.write, { space: jobs, items: [{ tuple: fields }] });
  t.is(failure.reason, 'VALUE_INVALID');
  t.like(Object.fromEntries(failure.metadata), { field: 'items[0].tuple', limit: '64' });
});

test('a tuple can have 1 MiB, or up to 3 MiB if its space allows it [1.19]', async (t) => {
  const { space, client } = await startHouse(t);
  const text = (size: number): string => 'x'.repeat(size);
  await space.write([text(1_048_500)]);
  await client.admin.createSpace('large', { tupleBytesMax: 3_145_728 });
  const large = client.space('large');
  await large.write([text(3_145_700)]);
  t.is((await large.readIfExists([m.string]))?.[0].length, 3_145_700);
  const tooLarge = await t.throwsAsync(large.write([text(3_145_728)]), { instanceOf: TupletError });
  t.is(tooLarge.reason, 'TUPLE_TOO_LARGE');
  const settings = { tupleBytesMax: 3_145_729 };
  const rejected = await t.throwsAsync(client.admin.createSpace('larger', settings), {
    instanceOf: TupletError,
  });
  t.is(rejected.code, 'INVALID_ARGUMENT');
});

test('takes return as many tuples as fit in an answer, and reads that exceed it fail [1.20, 3.6]', async (t) => {
  const { bare, client, space } = await startHouse(t);
  for (let at = 0; at < 6; at += 1) await space.write(['big', at, 'x'.repeat(1_000_000)]);
  const ask = { space: jobs, template: template('big', any, any), limit: 6, wait: ifExists };
  const tooLarge = {
    code: 'INVALID_ARGUMENT',
    reason: 'REQUEST_TOO_LARGE',
    field: 'limit',
    message:
      'readMany: limit: too many matches: only 3 fit into one answer (limit 1000 tuples or 3.25 MiB); read them page by page, or set a limit of at most 3',
  };
  const reads = ['big', m.int, m.string] as const;
  for (const options of [{ waitMs: 0 }, {}])
    t.like(await t.throwsAsync(space.readMany(reads, { ...options, limit: 6 })), tooLarge);
  t.is((await space.readMany(reads, { limit: 3 })).length, 3);
  const taken = await bare.call(methods.take, ask);
  t.is(taken.found.length, 3);
  t.true(contract.TakeResponse.encode(taken).length <= 3_670_016);
  t.is(await space.count(), 3, 'the other tuples remain');
  // Also across partitions, each of which has one of the tuples.
  for (let at = 0; at < 6; at += 1) await space.write([`tag-${at}`, at, 'x'.repeat(1_000_000)]);
  const across = [m.string, m.int, m.string] as const;
  for (const options of [{ waitMs: 0 }, {}])
    t.like(await t.throwsAsync(space.readMany(across, { ...options, limit: 6 })), tooLarge);
  t.is((await space.readMany(across, { limit: 3 })).length, 3);
  await client.admin.createSpace('large', { tupleBytesMax: 3_145_728 });
  const large = client.space('large');
  for (let at = 0; at < 2; at += 1) await large.write(['big', 'x'.repeat(3_145_000)]);
  const one = { space: 'large', template: template('big', any), limit: 2, wait: ifExists };
  t.is((await bare.call(methods.take, one)).found.length, 1);
  t.is((await large.readMany(['big', m.string], { limit: 1 })).length, 1);
});

test('a take whose `min` tuples do not fit into an answer fails, and takes nothing [3.6]', async (t) => {
  const { space } = await startHouse(t);
  // If a split interrupts a take, the SDK resends it and cannot mark its error as definite.
  const reason = 'REQUEST_TOO_LARGE';
  const tooLarge = setup === 'churning' ? { reason } : { reason, definite: true };
  const pinned = ['big', m.int, m.string] as const;
  const waiting = t.throwsAsync(space.takeMany(pinned, { min: 5, limit: 5 }));
  for (let at = 0; at < 6; at += 1)
    for (const tag of ['big', `tag-${at}`]) await space.write([tag, at, 'x'.repeat(1_000_000)]);
  t.like(await waiting, tooLarge);
  for (const each of [pinned, [m.prefix('tag'), m.int, m.string] as const]) {
    const error = await t.throwsAsync(space.takeMany(each, { min: 5, limit: 5 }));
    t.like(error, tooLarge);
    t.regex(error.message, /min is 5, but only 3 matches fit/);
    t.is((await space.takeMany(each, { min: 2, limit: 5 })).length, 3);
    t.is(await space.count(each), 3);
  }
});

test('values are stored as written: their kind, the sign of zero, and NaN in one bit pattern [1.13]', async (t) => {
  const { bare, space } = await startHouse(t);
  await space.write(['z', float(-0), float(1), 1, Number.NaN]);
  const [, zero, ...rest] = (await space.readIfExists(['z', m.rest])) ?? [];
  t.true(Object.is(zero, -0));
  t.deepEqual(rest, [1, 1, Number.NaN]);
  const noInt = m.not(m.bigint);
  t.truthy(await space.readIfExists(['z', noInt, noInt, m.int, noInt]), 'fields keep their types');
  // NaN with a payload and a sign, as other languages may send it.
  const odd = Buffer.from('0a032a01790a0921010000000000f8ff', 'hex');
  await bare.call(methods.write, { space: jobs, items: [{ tuple: odd }] });
  const ask = { space: jobs, template: template('y', any), wait: ifExists };
  const { found } = await bare.call(methods.read, ask);
  t.is(Buffer.from(found[0]?.tuple ?? []).toString('hex'), '0a032a01790a0921000000000000f87f');
  t.deepEqual(Buffer.from(found[0]?.tuple ?? []), Buffer.from(tuple('y', Number.NaN)));
});

test('a safe integer is stored as an int, any other number as a float, and float and bigint set the kind [1.13]', async (t) => {
  const { space } = await startHouse(t);
  const kinds: [Writable, 'int' | 'float'][] = [
    [5, 'int'],
    [-0, 'int'],
    [Number.MAX_SAFE_INTEGER, 'int'],
    [2 ** 53, 'float'],
    [2.5, 'float'],
    [float(5), 'float'],
    [5n, 'int'],
    [2n ** 53n, 'int'],
  ];
  for (const [at, [value]] of kinds.entries()) await space.write(['k', at, value]);
  for (const [at, [value, kind]] of kinds.entries()) {
    const isInt = (await space.readIfExists(['k', at, m.bigint])) !== undefined;
    const isFloat = (await space.readIfExists(['k', at, m.not(m.bigint)])) !== undefined;
    t.deepEqual([isInt, isFloat], [kind === 'int', kind === 'float'], `${at}: ${String(value)}`);
  }
});

test('each matcher for ints reads the type that it promises [1.13]', async (t) => {
  const { space } = await startHouse(t);
  const edge = BigInt(Number.MAX_SAFE_INTEGER);
  await space.writeMany([edge, -edge, edge + 1n, -edge - 1n].map((int, at) => ['i', at, int]));
  const read = async (at: number, matcher: typeof m.any): Promise<unknown> =>
    (await space.readIfExists(['i', at, matcher]))?.[2];
  const ints = await Promise.all([0, 1, 2, 3].map((at) => read(at, m.int)));
  t.deepEqual(ints, [Number(edge), -Number(edge), undefined, undefined]);
  const bigints = await Promise.all([0, 1, 2, 3].map((at) => read(at, m.bigint)));
  t.deepEqual(bigints, [edge, -edge, edge + 1n, -edge - 1n]);
  const numbers = await Promise.all([0, 1, 2, 3].map((at) => read(at, m.number)));
  t.deepEqual(numbers, [Number(edge), -Number(edge), 2 ** 53, -(2 ** 53)]);
  const anything = await Promise.all([0, 1, 2, 3].map((at) => read(at, m.any)));
  t.deepEqual(anything, [Number(edge), -Number(edge), edge + 1n, -edge - 1n]);
});

test("records can have keys like those of an object's prototype [4.18]", async (t) => {
  const { space } = await startHouse(t);
  const odd: Writable = JSON.parse(
    '{"__proto__": 1, "constructor": 2, "toString": 3, "then": 4, "toJSON": 5}',
  );
  await space.write(['odd', odd]);
  const taken = await space.take(['odd', m.any]);
  const record = taken[1] as { readonly [key: string]: unknown };
  t.deepEqual(Object.entries(record).sort(), Object.entries(odd as object).sort());
  t.is(Object.getPrototypeOf(record), Object.prototype);
});

test('a list of more than a mebibyte works as a key and in a template [1.9, 1.19]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('large', { tupleBytesMax: 2_000_000 });
  const space = client.space('large');
  const list = Array.from({ length: 300_000 }, (_, at) => at % 50);
  await space.write(['vector', list]);
  await t.throwsAsync(space.define('vector', { key: 2, unique: true }), {
    message: /lacks a field/,
  });
  await space.define('vector', { key: 1, unique: true });
  t.is(await space.count(['vector', list]), 1);
  t.is(await space.get('vector', list.with(-1, 0)), undefined);
  t.is(await space.delete('vector', list), 1);
});

test('t.number and ranges do not round a large int [1.4]', async (t) => {
  const { space } = await startHouse(t);
  const odd = 2n ** 53n + 1n;
  await space.write(['tweet', odd, odd, 2n ** 60n]);
  const found: unknown[] = await space.take(['tweet', m.number, m.atLeast(0), m.number]);
  t.deepEqual(found, ['tweet', odd, odd, 2 ** 60]);
});
