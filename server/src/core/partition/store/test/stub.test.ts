import {
  compileTemplate,
  encodeTemplate,
  encodeTuple,
  FieldOffsets,
  Kind,
  type MatcherSpec,
  matchTuple,
  noMeter,
  Template,
  Timestamp,
  type Value,
} from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import { matchStub, stubBytesMax, stubOf } from '../stub.ts';

const offsets = new FieldOffsets();

function templateOf(matchers: readonly MatcherSpec[], rest = false): Template {
  const template = compileTemplate(encodeTemplate([{ matchers, rest }]));
  if (!(template instanceof Template)) throw new Error(template.message);
  return template;
}

function verdictOf(template: Template, tuple: Uint8Array): boolean | undefined {
  const stub = stubOf(tuple);
  return matchStub(template, stub, offsets.scan(stub), noMeter);
}

function randomValue(random: Prng, depth = 0): Value {
  const length = random.pick([0, 1, 3, depth === 0 ? 40 : 5]);
  const more = (): Value => randomValue(random, depth + 1);
  const plain = [
    (): Value => random.pick([null, true, 1, 2 ** 50, 0.5]),
    (): Value => new Timestamp(-random.between(1, 3), 500_000_000),
    (): Value => 'x'.repeat(random.pick([0, 9, 10, 62, 63, 200])) + random.pick(['a', 'b']),
    (): Value => new Uint8Array(random.pick([3, 130])),
  ];
  const nested = [
    (): Value => Array.from({ length }, more),
    (): Value => new Map(Array.from({ length }, (_, at) => [`k${at}`, more()])),
  ];
  return random.pick(depth < 3 && random.chance(1, 2) ? nested : plain)();
}

/** A matcher that often matches the value, and often only just does not. */
function matcherNear(random: Prng, value: Value): MatcherSpec {
  const near = (each: Value): MatcherSpec => matcherNear(random, each);
  if (random.chance(1, 12)) return near(randomValue(random, 2));
  if (Array.isArray(value) && random.chance(2, 3)) {
    if (random.chance(1, 4)) return { kind: 'list-of', matcher: near(value[0] ?? null) };
    if (random.chance(1, 4)) return { kind: 'contains', matchers: value.slice(-1).map(near) };
    const matchers = [...value, null].slice(0, random.pick([1, 3, 5])).map(near);
    return { kind: 'list', pattern: { matchers, rest: random.chance(1, 2) } };
  }
  if (value instanceof Map && random.chance(2, 3)) {
    const keys = ['k0', 'k1', 'k2', 'k30'].filter(() => random.chance(1, 2));
    return {
      kind: 'record',
      entries: new Map(keys.map((key) => [key, near(value.get(key) ?? 1)])),
    };
  }
  const bound = value instanceof Timestamp || typeof value === 'string' ? value : 1;
  return random.pick<MatcherSpec>([
    { kind: 'any' },
    { kind: 'formal', formal: random.pick([Kind.STRING, Kind.LIST, Kind.RECORD]) },
    { kind: 'actual', value },
    { kind: 'any-of', values: [value, 'other'] },
    { kind: 'negation', matcher: { kind: 'actual', value } },
    { kind: 'prefix', prefix: 'x'.repeat(random.pick([1, 63, 100])) },
    { kind: 'range', lower: { value: bound, exclusive: random.chance(1, 2) } },
  ]);
}

test('a stub never contradicts its tuple, and is never too large [4.1]', (t) => {
  const random = new Prng(1, 'stubs');
  const counts = new Map<boolean | undefined, number>();
  for (let round = 0; round < 4_000; round += 1) {
    const length = random.pick([1, 2, 2, 3, 3, 3, 3, 20]);
    const fields = Array.from({ length }, () => randomValue(random));
    if (random.chance(1, 20)) fields[0] = 'tuplet/schedule';
    const tuple = encodeTuple(fields);
    const matchers = fields.slice(0, 3).map((field) => matcherNear(random, field));
    const template = templateOf(matchers, random.chance(1, 2));
    const verdict = verdictOf(template, tuple);
    counts.set(verdict, (counts.get(verdict) ?? 0) + 1);
    const isMatch = matchTuple(template, tuple, offsets.scan(tuple), noMeter);
    if (verdict === !isMatch || stubOf(tuple).length > stubBytesMax) t.fail(`round ${round}`);
  }
  t.true([true, false, undefined].every((verdict) => (counts.get(verdict) ?? 0) > 200));
});

test('the usual templates of workers need only the stub', (t) => {
  const text: MatcherSpec = { kind: 'formal', formal: Kind.STRING };
  const is = (value: Value): MatcherSpec => ({ kind: 'actual', value });
  const record = (entries: Record<string, MatcherSpec>): MatcherSpec => ({
    kind: 'record',
    entries: new Map(Object.entries(entries)),
  });
  const mail = new Map(Object.entries({ to: 'ada@example.com', body: 'x'.repeat(10_000) }));
  const tuple = encodeTuple(['mail', mail]);
  const verdict = (matcher: MatcherSpec, of = tuple) =>
    verdictOf(templateOf([is('mail'), matcher]), of);
  t.true(stubOf(tuple).length < 64);
  t.true(verdict({ kind: 'any' }));
  t.true(verdict(record({ to: text, body: text })));
  t.true(verdict(record({ to: is('ada@example.com') })));
  t.false(verdict(record({ to: is('bob@example.com'), body: { kind: 'prefix', prefix: 'x' } })));
  t.false(verdict(record({ body: is('short') })));
  t.is(verdict(record({ body: { kind: 'prefix', prefix: 'x' } })), undefined);
  const keys = Array.from({ length: 25 }, (_, at) => [`header-${at}`, 'y'.repeat(40)] as const);
  const wide = encodeTuple(['mail', new Map([...mail, ...keys])]);
  t.true(verdict(record({ to: text, body: text }), wide));
  const longest = encodeTuple(['t'.repeat(128), ...Array.from({ length: 63 }, () => -(2n ** 63n))]);
  t.true(stubOf(longest).length <= stubBytesMax);
});
