/** Parses typed values, such as numbers, quoted texts, timestamps, lists and records. */
import { float, Timestamp, type Writable } from '@tuplet/client';
import { limits } from '@tuplet/proto';
import type { Atom, Scanner } from './scanner.ts';

const keywords = new Map<string, Writable>([
  ['null', null],
  ['true', true],
  ['false', false],
  ['NaN', Number.NaN],
  ['Infinity', Number.POSITIVE_INFINITY],
  ['-Infinity', Number.NEGATIVE_INFINITY],
]);

const intPattern = /^[+-]?\d+$/;
/**
 * A number that starts with 0, such as an unquoted postcode. It causes an error, because an int
 * would lose the zero.
 */
const zerosPattern = /^[+-]?0\d+$/;
const floatPattern = /^[+-]?(\d+\.\d*|\.\d+|\d+(?=[eE]))([eE][+-]?\d+)?$/;
const bytesPattern = /^0x((?:[0-9a-fA-F]{2})*)$/;
/** Matched separately, because a timestamp contains colons, and a colon ends a word. */
const instantPattern = /^@\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?Z/;

/**
 * Parses one value: a word, a number, a quoted text, bytes (`0x…`), a timestamp (`@…`), a list or a
 * record.
 */
export function parseValue(scanner: Scanner, depth = 0): Writable {
  if (depth > limits.valueDepthMax)
    scanner.fail(`lists and records nest ${limits.valueDepthMax} deep at most`);
  if (scanner.accept('[')) return parseList(scanner, depth);
  if (scanner.accept('{')) return parseRecord(scanner, depth);
  if (scanner.sees('@')) return parseInstant(scanner);
  return readAtom(scanner, scanner.atom());
}

/** Converts a word to a value. Quoted text is always a string. */
function readAtom(scanner: Scanner, atom: Atom): Writable {
  const { text, quoted, position } = atom;
  if (quoted) return text;
  const keyword = keywords.get(text);
  if (keyword !== undefined) return keyword;
  if (zerosPattern.test(text))
    scanner.fail('a number cannot start with 0; put text in quotes', position);
  if (intPattern.test(text)) {
    const int = BigInt(text.replace(/^\+/, ''));
    if (BigInt.asIntN(64, int) !== int)
      scanner.fail(
        'this int exceeds 64 bits; for a float, use an exponent, such as 1e20',
        position,
      );
    return Number.isSafeInteger(Number(int)) ? Number(int) : int;
  }
  if (floatPattern.test(text)) return floatIn(scanner, atom);
  const hex = bytesPattern.exec(text)?.[1];
  if (hex !== undefined)
    return Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
  if (/^0x/i.test(text))
    scanner.fail(
      'bytes need pairs of hexadecimal digits, such as 0x00ff; put text in quotes',
      position,
    );
  if (/^[*?<>^!]/.test(text) || text.startsWith('=')) {
    scanner.fail(
      `${text.charAt(0)} starts a matcher, which only templates can have; put text in quotes`,
      position,
    );
  }
  return text;
}

/**
 * Parses a float. Wraps whole numbers in `float`, because they would otherwise be stored as ints.
 */
function floatIn(scanner: Scanner, { text, position }: Atom): Writable {
  const value = Number(text);
  const [digits = ''] = text.split(/e/i);
  const isLost = value === 0 ? /[1-9]/.test(digits) : !Number.isFinite(value);
  if (isLost)
    scanner.fail(
      'this float is too large or too small: exponents range from about -324 to 308',
      position,
    );
  return Number.isSafeInteger(value) ? float(value) : value;
}

function parseInstant(scanner: Scanner): Timestamp {
  const from = scanner.position;
  const match = instantPattern.exec(scanner.text.slice(from));
  if (match === null) return scanner.fail('expected a timestamp such as @2026-01-31T12:00:00.5Z');
  const second = match[0].slice(1, 20);
  const at = Date.parse(`${second}Z`);
  // Date.parse accepts 30 February as 2 March, and 24:00 as 0:00 of the next day. Reject both.
  if (Number.isNaN(at) || !new Date(at).toISOString().startsWith(second))
    return scanner.fail(`${second} does not exist: check the date and time`);
  scanner.expect(match[0]);
  const nanos = Number((match[1] ?? '.0').slice(1).padEnd(9, '0'));
  return new Timestamp(at / 1000, nanos);
}

function parseList(scanner: Scanner, depth: number): Writable {
  const values: Writable[] = [];
  if (scanner.accept(']')) return values;
  do values.push(parseValue(scanner, depth + 1));
  while (scanner.accept(','));
  scanner.expect(']');
  return values;
}

function parseRecord(scanner: Scanner, depth: number): Writable {
  const entries = new Map<string, Writable>();
  if (scanner.accept('}')) return {};
  do {
    const key = parseKey(scanner, entries);
    entries.set(key, parseValue(scanner, depth + 1));
  } while (scanner.accept(','));
  scanner.expect('}');
  return Object.fromEntries(entries);
}

/** Parses a record's key with its colon. Throws if the key is a duplicate. */
export function parseKey(scanner: Scanner, taken: ReadonlyMap<string, unknown>): string {
  const { text, position } = scanner.atom();
  if (taken.has(text)) scanner.fail(`duplicate key ${text}`, position);
  scanner.expect(':');
  return text;
}
