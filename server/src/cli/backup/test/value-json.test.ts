import { Timestamp } from '@tuplet/client';
import { decodeTuple, encodeTuple, Float, limits, type Value } from '@tuplet/proto';
import test from 'ava';
import { LoadedTuple } from '../../../core/partition/snapshot/tuple-load.ts';
import { valueFromJson, valueToJson } from '../../language/value-json.ts';
import { parseLine, spaceLines, tupleLine } from '../export-line.ts';

/** Converts an SDK value to its stored form, in which records are maps. */
function stored(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(stored);
  const isPlain = typeof value === 'object' && value !== null && !isSpecial(value);
  if (!isPlain) return value;
  return new Map(Object.entries(value).map(([key, inner]) => [key, stored(inner)]));
}

function isSpecial(value: object): boolean {
  return value instanceof Float || value instanceof Uint8Array || value instanceof Timestamp;
}

/** Whether a float needs no marker in JSON. */
function hasFraction(value: Value): value is Float {
  return value instanceof Float && Number.isFinite(value.value) && !Number.isInteger(value.value);
}

const values: readonly Value[] = [
  null,
  true,
  '',
  '$int',
  'two\nlines \u{1f600}',
  0,
  -1,
  Number.MAX_SAFE_INTEGER,
  2n ** 63n - 1n,
  -(2n ** 63n),
  new Float(1),
  new Float(-0),
  new Float(0.1),
  new Float(1e300),
  new Float(Number.MIN_VALUE),
  new Float(Number.POSITIVE_INFINITY),
  new Float(Number.NEGATIVE_INFINITY),
  new Uint8Array([0, 255, 7]),
  new Uint8Array(0),
  Timestamp.fromNanoseconds(-1n),
  Timestamp.fromNanoseconds(1_700_000_000_123_456_789n),
  [],
  [1, [new Float(2), ['x']]],
  new Map(),
  new Map<string, Value>([
    ['__proto__', 1],
    ['a', new Map([['b', new Float(3)]])],
  ]),
  new Map<string, Value>([['$int', '5']]),
  new Map<string, Value>([
    ['$', 1],
    ['plain', [null]],
  ]),
];

test('every kind of value survives the conversion to text', (t) => {
  for (const value of values) {
    const text = JSON.stringify(valueToJson(value));
    const back = stored(valueFromJson(JSON.parse(text)));
    t.deepEqual(back, hasFraction(value) ? value.value : value, text);
  }
});

test('a float keeps its value, however large it is', (t) => {
  const floats = [2 ** 53, -(2 ** 53), 1e300, 1, -0, 0.5].map((each) => new Float(each));
  const bytes = encodeTuple(floats);
  const decoded = decodeTuple(bytes, { tupleBytesMax: limits.tupleBytesMax });
  const text = JSON.stringify(decoded.map(valueToJson));
  const back = (JSON.parse(text) as unknown[]).map((each) => valueFromJson(each) as Value);
  t.deepEqual(encodeTuple(back), bytes, text);
});

test('NaN and infinities are preserved', (t) => {
  const json = valueToJson(new Float(Number.NaN));
  t.deepEqual(json, { $float: 'NaN' });
  t.deepEqual(valueToJson(Number.NaN), json);
  t.deepEqual(valueToJson([Number.NEGATIVE_INFINITY]), [{ $float: '-Infinity' }]);
  const back = valueFromJson(json);
  t.true(back instanceof Float && Number.isNaN(back.value));
});

test('an invalid value is rejected with an explanation', (t) => {
  const wrong: [string, RegExp][] = [
    ['9007199254740993', /^write .* as /],
    ['{"$int": 5}', /\$int must be a string/],
    ['{"$int": "1.5"}', /not a whole number/],
    ['{"$float": ""}', /not a 64-bit float/],
    ['{"$float": "0x10"}', /not a 64-bit float/],
    ['{"$float": "1e999"}', /not a 64-bit float/],
    ['1e999', /too large for a 64-bit float/],
    ['{"$record": [["a", 1], ["a", 2]]}', /duplicate key/],
    ['{"$bytes": "0"}', /hexadecimal digits/],
    ['{"$date": "x"}', /unknown kind of value/],
    ['{"$int": "5", "b": 1}', /no other key/],
    ['{"$record": [["a"]]}', /pairs/],
    ['{"a": {"$record": 1}}', /list of pairs/],
  ];
  for (const [text, message] of wrong)
    t.throws(() => valueFromJson(JSON.parse(text)), { instanceOf: TypeError, message }, text);
});

test('a line that is neither a space nor a tuple is rejected with an explanation', (t) => {
  const wrong: [string, RegExp][] = [
    ['{', /in JSON at/],
    ['7', /space is missing/],
    ['{"tuple": [1]}', /space is missing/],
    ['{"space": "a", "tuple": 1}', /tuple must be a list/],
    ['{"space": "a", "tuple": [1], "leaseEnd": "soon"}', /ISO 8601/],
  ];
  for (const [text, message] of wrong) t.throws(() => parseLine(text), { message }, text);
});

test('a line contains no character that any tool treats as a line end', (t) => {
  const tuple = ['a\u2028b\u2029c\r\n\u2028'];
  const line = tupleLine('one', encodeTuple(tuple), new LoadedTuple());
  t.notRegex(line, /[\r\n\u2028\u2029]/);
  t.like(parseLine(line), { kind: 'tuple', space: 'one', copy: { tuple } });
});

test('a space keeps its failure limit', (t) => {
  for (const maxErrors of [0, 3]) {
    const settings = { like: undefined, tupleBytesMax: 9, failuresMax: maxErrors };
    const [line = ''] = spaceLines([{ id: 1, name: 'one', settings } as never]);
    t.like(parseLine(line), { settings: { tupleBytesMax: 9, maxErrors } });
  }
});

test('a space of an older export is not spread if any of its tags were together', (t) => {
  const parsed = (together: unknown) => parseLine(JSON.stringify({ space: 'one', together }));
  const space = { kind: 'space', space: 'one' } as const;
  t.deepEqual(parsed(true), { ...space, settings: { spread: false } });
  t.deepEqual(parsed([['mail', 'sms']]), { ...space, settings: { spread: false } });
  t.deepEqual(parsed(false), { ...space, settings: {} });
});

test('a space created like another one is restored that way, or with its placement if the other is gone', (t) => {
  const common = { routingName: 'one', createdAtMs: 0 } as const;
  const own = { isSpread: true, like: undefined, tupleBytesMax: 9 };
  const one = { ...common, id: 1, name: 'one', settings: own };
  const two = { ...common, id: 2, name: 'two', settings: { ...own, like: 'one' } };
  const lines = (...spaces: readonly object[]): unknown =>
    spaceLines(spaces as never).map((line) => parseLine(line));
  const created = {
    kind: 'space',
    settings: { spread: true, tupleBytesMax: 9 },
  };
  t.deepEqual(lines(one, two), [
    { ...created, space: 'one' },
    { ...created, space: 'two', settings: { like: 'one', tupleBytesMax: 9 } },
  ]);
  t.deepEqual(lines(two), [{ ...created, space: 'two' }]);
  // The space that it was created like has been replaced by one that is not spread.
  const anew = { ...one, id: 3, settings: { ...own, isSpread: false } };
  t.deepEqual(lines(two, anew), [
    { ...created, space: 'two' },
    { ...created, space: 'one', settings: { spread: false, tupleBytesMax: 9 } },
  ]);
});
