import {
  connect,
  Float,
  float,
  t as m,
  Timestamp,
  type Value,
  type Writable,
} from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import test from 'ava';
import * as fc from 'fast-check';
import { formatTuple } from '../../src/cli/language/format.ts';
import { LanguageError, parseTemplate, parseTuple } from '../../src/cli/language/parse.ts';
import { templateSource } from '../../src/cli/language/template-source.ts';
import { valueFromJson, valueToJson } from '../../src/cli/language/value-json.ts';
import { printable } from '../../src/cli/terminal/terminal.ts';
import { startTestNode } from '../../src/lifecycle/test-node.ts';

test('the language has words, numbers, quoted texts, keywords, bytes, instants, lists and records', (t) => {
  t.deepEqual(parseTuple('job,42,"two words",2.5,true,null'), [
    'job',
    42,
    'two words',
    2.5,
    true,
    null,
  ]);
  t.deepEqual(parseTuple('1.0, -9223372036854775808 ,1e3,NaN'), [
    new Float(1),
    -(2n ** 63n),
    new Float(1000),
    Number.NaN,
  ]);
  t.deepEqual(parseTuple('0x00ff,0x'), [Uint8Array.of(0, 255), new Uint8Array()]);
  t.deepEqual(parseTuple('@2026-01-31T12:00:00.5Z'), [new Timestamp(1769860800, 500_000_000)]);
  t.deepEqual(parseTuple('[1,[2, x]],[],{k: v, "a b": [1]},{}'), [
    [1, [2, 'x']],
    [],
    { k: 'v', 'a b': [1] },
    {},
  ]);
  t.deepEqual(parseTuple('"42","true",a-b/c.d'), ['42', 'true', 'a-b/c.d']);
});

test('a template can be written as TypeScript that means the same', (t) => {
  t.is(
    templateSource(parseTemplate('job,?int,^pre,{user: ann},...')),
    '["job", t.bigint, t.prefix("pre"), t.record({ user: "ann" }), t.rest]',
  );
  const hostile = '"\'`$(id)\\\n\u2028\u202e\0';
  for (const text of [
    '?null,?bool,?int,?float,?number,?string,?bytes,?timestamp,?list,?record',
    '*,1..5,..5.0,1..,<3,>2.5,>=9007199254740993,@2026-01-01T00:00:00.5Z..,0x00..0xff',
    '-0.0,2.0,1e300,-5,9007199254740993,NaN,-Infinity,null,true,0x,0x00ff,@1969-12-31T23:59:59.9Z',
    'a|2|3.0|{k: [1]}|"|",!done,![1,...],[]?int,[[]],[],{},^0x00',
    'contains[],contains[a,^b,contains[1]],contains',
    `${JSON.stringify(hostile)},{"__proto__": 1, "a b": {${JSON.stringify(hostile)}: x}},...`,
    'a,...; *; b,!{__proto__: null}',
  ]) {
    const template = parseTemplate(text);
    const source = templateSource(template);
    const run = new Function('t', 'float', 'Timestamp', `return ${source}`);
    t.deepEqual(templateBytes(run(m, float, Timestamp)), templateBytes(template), source);
  }
});

test('a template has a matcher for each position', (t) => {
  const value = parseTemplate('job,?int,*,>=2,^pre,a|b');
  t.deepEqual(value, ['job', m.bigint, m.any, m.atLeast(2), m.prefix('pre'), m.oneOf('a', 'b')]);
  t.deepEqual(parseTemplate('1..5,..5,1..,<3,>2.5,!done,...'), [
    m.between(1, 5),
    m.atMost(5),
    m.atLeast(1),
    m.lessThan(3),
    m.greaterThan(2.5),
    m.not('done'),
    m.rest,
  ]);
  t.deepEqual(parseTemplate('a..f,@2026-01-01T00:00:00Z..,0x00..0xff'), [
    m.between('a', 'f'),
    m.atLeast(new Timestamp(1_767_225_600)),
    m.between(Uint8Array.of(0), Uint8Array.of(255)),
  ]);
  t.deepEqual(
    parseTemplate('[*,...],{k: ?string};...'),
    m.union([m.list(m.any, m.rest), m.record({ k: m.string })], [m.rest]),
  );
  t.deepEqual(parseTemplate('[]?string,[][]a|b,[{k: []!null}],[],[[]]'), [
    m.listOf(m.string),
    m.listOf(m.listOf(m.oneOf('a', 'b'))),
    m.list(m.record({ k: m.listOf(m.not(null)) })),
    m.list(),
    m.list(m.list()),
  ]);
});

test('contains[a,b] is a matcher, and the word alone is a text', (t) => {
  t.deepEqual(parseTemplate('contains[gpu,^eu],!contains[],contains'), [
    m.contains('gpu', m.prefix('eu')),
    m.not(m.contains()),
    'contains',
  ]);
});

test('an error shows the position and what to write instead', (t) => {
  const fails = (text: string, parse: (text: string) => unknown): string =>
    t.throws(() => parse(text), { instanceOf: LanguageError })?.message ?? '';
  t.is(
    fails('job,two words', parseTuple),
    'a text with blanks needs double quotes\n  job,two words\n      ^',
  );
  t.regex(fails('mail,receipt:1', parseTuple), /^a text with : needs double quotes/);
  t.regex(fails('job,?int', parseTuple), /\? starts a matcher, which only templates can have/);
  t.regex(
    fails('job,?colour', parseTemplate),
    /unknown kind \?colour: choose one of null, bool, int/,
  );
  t.regex(fails('', parseTuple), /expected a value/);
  t.regex(fails('a,', parseTuple), /expected a value/);
  t.regex(fails('[1', parseTuple), /expected \]/);
  t.regex(fails('"open', parseTuple), /the quote is not closed/);
  t.regex(fails('9223372036854775808', parseTuple), /this int exceeds 64 bits/);
  t.regex(fails('{a: 1, a: 2}', parseTuple), /duplicate key a/);
  t.regex(fails('>={value: 5}', parseTemplate), /a range needs numbers/);
  t.regex(fails('...,a', parseTemplate), /\.\.\. must be the last field/);
  t.regex(fails('job...', parseTemplate), /expected , before it\n {2}job\.\.\.\n {5}\^/);
  for (const text of ['[]...', '!...', '{k: ...}'])
    t.regex(fails(text, parseTemplate), /\* matches any value/);
  for (const text of ['zip,01234', 'zip,-007'])
    t.regex(fails(text, parseTuple), /cannot start with 0; put text in quotes/);
  for (const text of ['id,0xabc', 'id,0xno', 'id,0XAB'])
    t.regex(fails(text, parseTuple), /bytes need pairs .* such as 0x00ff; put text in quotes/);
  t.regex(fails('['.repeat(40), parseTuple), /nest 16 deep/);
  t.regex(fails('@2026-13-01', parseTuple), /expected a timestamp such as/);
  t.regex(fails('b\x1b,?', parseTuple), / {2}b\\u001b,\?\n {10}\^$/);
  const around = 'a,'.repeat(50);
  t.is(
    fails(`${'a,'.repeat(1_000_000)}two words,${'a,'.repeat(1_000_000)}`, parseTuple),
    `a text with blanks needs double quotes\n  …${around}two words,${around.slice(0, 90)}…\n${' '.repeat(103)}^`,
  );
});

test('dates and numbers that cannot be stored exactly are rejected', (t) => {
  const fails = (text: string): string =>
    t.throws(() => parseTuple(text), { instanceOf: LanguageError })?.message ?? '';
  for (const second of [
    '2026-02-30T00:00:00',
    '2026-02-29T00:00:00',
    '2026-13-01T00:00:00',
    '2026-01-31T24:00:00',
    '2026-01-31T23:59:60',
  ])
    t.regex(fails(`@${second}Z`), new RegExp(`^${second} does not exist`));
  t.deepEqual(parseTuple('@2028-02-29T00:00:00Z'), [new Timestamp(1_835_395_200)]);
  for (const float of ['1e999', '-1.5e400', '1e-400'])
    t.regex(
      fails(float),
      /^this float is too large or too small: exponents range from about -324 to 308/,
    );
});

const { tree: values } = fc.letrec<{ tree: Writable }>((tie) => ({
  tree: fc.oneof(
    { depthSize: 'small', withCrossShrink: true },
    fc.constant(null),
    fc.boolean(),
    fc
      .bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n })
      .map((int) => (Number.isSafeInteger(Number(int)) ? Number(int) : int)),
    fc.double().map((double) => (Number.isSafeInteger(double) ? new Float(double) : double)),
    fc.string({ unit: 'binary' }),
    fc.constantFrom('null', '0x00', '12', '-1.5', 'a..b', '*', '?int', 'NaN'),
    fc.uint8Array(),
    fc.integer({ min: -(2 ** 31), max: 2 ** 31 }).map((seconds) => new Timestamp(seconds, 120_000)),
    fc.array(tie('tree'), { maxLength: 4 }),
    fc
      .array(fc.tuple(fc.string({ unit: 'binary' }), tie('tree')), { maxLength: 4 })
      .map((entries) => Object.fromEntries(entries)),
  ),
}));

test('a tuple survives being written, read, printed and written again', async (t) => {
  const node = await startTestNode();
  const client = await connect(node.url, { exactValues: true });
  t.teardown(async () => {
    await client.close();
    await node.close();
  });
  const space = client.space('default');
  const tuples = (await fc.sample(fc.array(values, { maxLength: 5 }), { numRuns: 500 })).map(
    (fields, at) => [at, ...fields],
  );
  await space.writeMany(tuples);
  for (const tuple of tuples) {
    const read = await space.take([tuple[0] as number, m.rest]);
    t.deepEqual(parseTuple(printable(formatTuple(read as readonly Writable[]))), tuple);
    const json: unknown[] = read.map((value) => valueToJson(value as Value));
    const again = (JSON.parse(printable(JSON.stringify(json))) as unknown[]).map(valueFromJson);
    t.deepEqual(
      again.map((value) => valueToJson(value as Value)),
      json,
    );
  }
});

test('formatted text parses to the same tuple', async (t) => {
  await fc.assert(
    fc.property(fc.array(values, { minLength: 1, maxLength: 5 }), (fields) => {
      t.deepEqual(parseTuple(formatTuple(fields)), fields);
    }),
    { numRuns: 700 },
  );
});
