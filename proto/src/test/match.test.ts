import { inspect } from 'node:util';
import test from 'ava';
import * as fc from 'fast-check';
import { pattern, small, smallTuple, template } from '../../test/arbitrary.ts';
import { equalValues, templateMatches } from '../../test/oracle.ts';
import {
  compileTemplate,
  encodeTemplate,
  encodeTuple,
  encodeValue,
  FieldHashes,
  FieldOffsets,
  hashOfPattern,
  Kind,
  type MatcherSpec,
  matchTuple,
  shapeOf,
  Template,
  type TemplateSpec,
  type Value,
} from '../index.ts';
import { equalStored } from '../match.ts';
import { noMeter } from '../meter.ts';

function compiled(source: TemplateSpec): Template {
  const result = compileTemplate(encodeTemplate(source));
  if (result instanceof Template) return result;
  throw new Error(`${result.reason} ${result.field} ${result.message}`);
}

test('§2 a template matches stored bytes as the reference matcher matches values', async (t) => {
  const offsets = new FieldOffsets();
  let matched = 0;
  const property = fc.property(
    template,
    fc.array(smallTuple, { minLength: 8, maxLength: 8 }),
    (source, tuples) => {
      const ready = compiled(source);
      for (const tuple of tuples) {
        const bytes = encodeTuple(tuple);
        const isMatch = matchTuple(ready, bytes, offsets.scan(bytes), noMeter);
        if (isMatch) matched += 1;
        if (isMatch !== templateMatches(source, tuple)) return false;
      }
      return true;
    },
  );
  await fc.assert(property, { numRuns: 4_000 });
  t.true(matched > 2_000, `only ${matched} tuples matched`);
});

test('§1 stored bytes compare as equal exactly if their values are equal', async (t) => {
  let equal = 0;
  const property = fc.property(small, small, (a, b) => {
    const x = encodeValue(a);
    const y = encodeValue(b);
    const isEqual = equalStored(x, 0, x.length, y, 0, y.length);
    if (isEqual) equal += 1;
    return isEqual === equalValues(a, b);
  });
  await fc.assert(property, { numRuns: 7_000 });
  t.true(equal > 100, `only ${equal} pairs were equal`);
});

test('§1 an int and a float are equal if their mathematical values are [1.4, 1.5]', (t) => {
  const areEqual = (a: Value, b: Value): boolean => {
    const [x, y] = [encodeValue(a), encodeValue(b)];
    return equalStored(x, 0, x.length, y, 0, y.length);
  };
  t.true(areEqual(Number.NaN, Number.NaN));
  t.true(areEqual(-0, 0) && areEqual(2n ** 53n, 2 ** 53));
  t.false(areEqual(2n ** 53n + 1n, 2 ** 53) || areEqual(Number.NaN, 0) || areEqual(1, 2));
});

test("a tuple that matches an alternative has the hash of that alternative's shape", async (t) => {
  const offsets = new FieldOffsets();
  let matched = 0;
  const property = fc.property(
    pattern,
    fc.array(smallTuple, { minLength: 8, maxLength: 8 }),
    (source, tuples) => {
      const template = compiled([source]);
      const [alternative] = template.alternatives;
      if (alternative === undefined) return false;
      const shape = shapeOf(alternative);
      return tuples.every((tuple) => {
        const bytes = encodeTuple(tuple);
        offsets.scan(bytes);
        if (!matchTuple(template, bytes, offsets, noMeter)) return true;
        matched += 1;
        return (
          new FieldHashes(bytes, offsets, noMeter).of(shape) === hashOfPattern(alternative, shape)
        );
      });
    },
  );
  await fc.assert(property, { numRuns: 4_000 });
  t.true(matched > 1_000, `only ${matched} tuples matched`);
});

const meter = {
  bytes: 0,
  add(bytes: number): void {
    this.bytes += bytes;
  },
};

test('a large field is hashed once for all shapes, and counts as work', (t) => {
  const bytes = encodeTuple(['a', 'x'.repeat(1_000), 1]);
  const hashes = new FieldHashes(bytes, new FieldOffsets().scan(bytes), meter);
  const before = meter.bytes;
  for (const shape of [[1], [0, 1], [1, 2]]) hashes.of(shape);
  t.is(Math.round((meter.bytes - before) / 1_000), 1);
});

test('a very large field is not read for its hash', (t) => {
  const bytes = encodeTuple([new Uint8Array(500_000), Array(1_000).fill('x'.repeat(400))]);
  const before = meter.bytes;
  new FieldHashes(bytes, new FieldOffsets().scan(bytes), meter).of([0, 1]);
  t.is(meter.bytes, before);
});

test('equal lists of any length have the same hash, even if their stored sizes differ', (t) => {
  const pairs: readonly (readonly [Value, Value])[] = [
    [null, null],
    [true, true],
    [[], []],
    [[0], [-0]],
    [0, -0],
    [new Map([['', null]]), new Map([['', null]])],
  ];
  for (const pair of pairs)
    for (let rows = 1; rows < 400; rows += 7) {
      const [one, other] = pair.map((each): Value => Array(rows).fill(Array(100).fill(each)));
      const { alternatives } = compiled([{ matchers: [{ kind: 'actual', value: one as Value }] }]);
      const bytes = encodeTuple([other as Value]);
      const hash = new FieldHashes(bytes, new FieldOffsets().scan(bytes), noMeter).of([0]);
      t.deepEqual(
        alternatives.map((each) => hashOfPattern(each, [0])),
        [hash],
      );
    }
});

test('the meter counts the work of each comparison', (t) => {
  const [any, long]: [MatcherSpec, string] = [{ kind: 'any' }, 'x'.repeat(99)];
  const actual = (value: Value): MatcherSpec => ({ kind: 'actual', value });
  const formal = (kind: Kind): MatcherSpec => ({ kind: 'formal', formal: kind });
  const each = (matcher: MatcherSpec): MatcherSpec => ({ kind: 'list-of', matcher });
  const range: MatcherSpec = {
    kind: 'range',
    lower: { value: 'a'.repeat(70) },
    upper: { value: 'z' },
  };
  // The alternatives of a template, a tuple, and the cost to compare them.
  const cases: readonly [readonly (readonly MatcherSpec[])[], readonly Value[], number][] = [
    [[[actual('x'.repeat(100))]], [long], 101],
    [[[{ kind: 'negation', matcher: actual('x'.repeat(100)) }]], [long], 101],
    [[[actual('x'.repeat(60))]], [long], 0],
    [[[{ kind: 'prefix', prefix: 'x'.repeat(80) }]], [long], 80],
    [[[range]], ['b'.repeat(70)], 70],
    [[[{ kind: 'range', lower: { value: 1 } }]], [2], 0],
    [[[{ kind: 'any-of', values: ['a', 'b'] }]], ['a'], 32],
    [[[{ kind: 'list', pattern: { matchers: [any, any], rest: true } }]], [['a', 'b', 'c']], 64],
    [[[each(formal(Kind.INT))]], [[1, 'x', 2]], 64],
    [[[{ kind: 'contains', matchers: [actual('a'), actual('b')] }]], [['b', 'a', 'c']], 128],
    [[[{ kind: 'contains', matchers: [formal(Kind.INT), any] }]], [['a', 'b', 1]], 128],
    [
      [[{ kind: 'record', entries: new Map([['b', any]]) }]],
      [
        new Map([
          ['a', 1],
          ['b', 2],
          ['c', 3],
        ]),
      ],
      64,
    ],
    [[[each(formal(Kind.INT))], [each(formal(Kind.STRING))]], [['a', 'b']], 96],
    [[[actual(1), each(any)]], [2, [1, 2, 3]], 0],
    [[[each(any)]], [[1, 2, 3], 4], 0],
  ];
  for (const [alternatives, tuple, cost] of cases) {
    const template = compiled(alternatives.map((matchers) => ({ matchers })));
    const bytes = encodeTuple(tuple);
    const before = meter.bytes;
    matchTuple(template, bytes, new FieldOffsets().scan(bytes), meter);
    t.is(meter.bytes - before, cost, inspect({ alternatives, tuple }, { depth: null }));
  }
});
