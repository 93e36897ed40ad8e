import test from 'ava';
import * as fc from 'fast-check';
import { int, scalar, small, tuple, value } from '../../test/arbitrary.ts';
import { compareValues } from '../../test/oracle.ts';
import { compareBytes } from '../bytes.ts';
import {
  decodeTuple,
  encodeTuple,
  floatOf,
  intOf,
  isCanonicalTuple,
  keyOf,
  numberOf,
  type Value,
} from '../index.ts';

function keyOrder(a: Value, b: Value): number {
  const x = keyOf(a);
  const y = keyOf(b);
  return Math.sign(compareBytes(x, 0, x.length, y, 0, y.length));
}

for (const [name, arbitrary] of Object.entries({ scalar, small, value })) {
  test(`§1 keys sort like their values: ${name} [1.12]`, async (t) => {
    const property = fc.property(
      arbitrary,
      arbitrary,
      (a, b) => keyOrder(a, b) === compareValues(a, b),
    );
    await fc.assert(property, { numRuns: 5_000 });
    t.pass();
  });
}

test('§1 ints beyond 2^53 sort between the doubles around them [1.4, 1.12]', async (t) => {
  const near = fc.tuple(int, fc.bigInt(-1_100n, 1_100n), fc.boolean());
  let kept = 0;
  const property = fc.property(near, ([start, distance, asFloat]) => {
    const a = BigInt(numberOf(start) ?? 0);
    const b = BigInt.asIntN(64, a + distance);
    const other = asFloat ? floatOf(Number(b)) : intOf(b);
    if (a !== b) kept += 1;
    return keyOrder(intOf(a), other) === compareValues(intOf(a), other);
  });
  await fc.assert(property, { numRuns: 5_000 });
  t.true(kept > 3_000);
});

test('§1 no key is a prefix of another', async (t) => {
  const property = fc.property(small, small, (a, b) => {
    const x = keyOf(a);
    const y = keyOf(b);
    const isPrefix = x.length < y.length && compareBytes(x, 0, x.length, y, 0, x.length) === 0;
    return !isPrefix;
  });
  await fc.assert(property, { numRuns: 5_000 });
  t.pass();
});

test('§1 a tuple decodes to the encoded values, and its bytes are canonical', async (t) => {
  const property = fc.property(tuple, (fields) => {
    const bytes = encodeTuple(fields);
    t.deepEqual(encodeTuple(decodeTuple(bytes)), bytes);
    return isCanonicalTuple(bytes) && compareValues(fields, decodeTuple(bytes)) === 0;
  });
  await fc.assert(property, { numRuns: 5_000 });
  t.pass();
});
