/** Parses the matchers of a typed template, such as `?int` and `1..5`. */
import { Float, type Matcher, type Pattern, Timestamp, t, type Writable } from '@tuplet/client';
import type { Orderable, TemplateField } from '@tuplet/client/internal';
import { limits } from '@tuplet/proto';
import type { Scanner } from './scanner.ts';
import { parseKey, parseValue } from './value.ts';

/** The matchers for `?int` and the other types. */
export const formals: ReadonlyMap<string, Matcher<unknown>> = new Map<string, Matcher<unknown>>([
  ['null', t.null],
  ['bool', t.bool],
  ['int', t.bigint],
  ['float', t.float],
  ['number', t.number],
  ['string', t.string],
  ['bytes', t.bytes],
  ['timestamp', t.timestamp],
  ['list', t.list(t.rest)],
  ['record', t.record({})],
]);

/** The names of the types. */
export const kindNames: readonly string[] = [...formals.keys()];

/**
 * `t.list` with simpler types. The types that TypeScript infers for a list of unknown length are
 * infinite.
 */
const list: (...fields: Pattern) => Matcher<unknown> = t.list;

/** Parses matchers until `close`, `;` or the end of the text. A final `...` allows more fields, and `...null` also fewer. */
export function parsePattern(scanner: Scanner, close: string, depth: number): Pattern {
  const fields: TemplateField[] = [];
  if (close !== '' && scanner.accept(close)) return fields;
  do {
    if (fields.at(-1) === t.rest || fields.at(-1) === t.pad)
      scanner.fail('... must be the last field');
    if (close === '' && scanner.accept('...null')) fields.push(t.pad);
    else fields.push(scanner.accept('...') ? t.rest : parseMatcher(scanner, depth));
  } while (scanner.accept(','));
  if (close !== '') scanner.expect(close);
  return fields;
}

export function parseMatcher(scanner: Scanner, depth: number): Matcher<unknown> | Writable {
  if (depth > limits.matcherDepthMax) {
    scanner.fail(`matchers nest ${limits.matcherDepthMax} deep at most`);
  }
  if (scanner.sees('...')) scanner.fail('expected a value or matcher; * matches any value');
  if (scanner.accept('*')) return t.any;
  if (scanner.accept('?')) return parseFormal(scanner);
  if (scanner.accept('!')) return t.not(parseMatcher(scanner, depth + 1));
  if (scanner.accept('^')) return parsePrefix(scanner);
  if (scanner.accept('>=')) return t.atLeast(parseBound(scanner));
  if (scanner.accept('<=')) return t.atMost(parseBound(scanner));
  if (scanner.accept('>')) return t.greaterThan(parseBound(scanner));
  if (scanner.accept('<')) return t.lessThan(parseBound(scanner));
  if (scanner.accept('..')) return t.atMost(parseBound(scanner));
  if (scanner.accept('[')) return parseList(scanner, depth + 1);
  if (scanner.accept('contains[')) return parseContains(scanner, depth + 1);
  if (scanner.accept('{')) return parseRecord(scanner, depth);
  return parseValues(scanner);
}

function parseFormal(scanner: Scanner): Matcher<unknown> {
  const { text, position } = scanner.atom();
  const formal = formals.get(text);
  if (formal !== undefined) return formal;
  return scanner.fail(`unknown kind ?${text}: choose one of ${kindNames.join(', ')}`, position);
}

function parsePrefix(scanner: Scanner): Matcher<unknown> {
  const position = scanner.position;
  const prefix = parseValue(scanner);
  if (typeof prefix === 'string' || prefix instanceof Uint8Array) return t.prefix(prefix);
  return scanner.fail('a prefix must be text or bytes; put a number in quotes', position);
}

function parseBound(scanner: Scanner): Orderable {
  const position = scanner.position;
  return bound(scanner, parseValue(scanner), position);
}

function bound(scanner: Scanner, value: Writable, position: number): Orderable {
  if (typeof value === 'number' || typeof value === 'bigint' || typeof value === 'string') {
    return value;
  }
  if (value instanceof Uint8Array || value instanceof Timestamp) return value;
  // A float also limits ints: `>=2.0` means `>=2`.
  if (value instanceof Float) return value.value;
  return scanner.fail('a range needs numbers, texts, bytes or timestamps', position);
}

/** Parses one value, `lo..hi` or `a|b|c`. */
function parseValues(scanner: Scanner): Matcher<unknown> | Writable {
  const position = scanner.position;
  const value = parseValue(scanner);
  // Without this check, `a...` would be a range up to the text ".", which matches nothing.
  if (scanner.sees('...')) scanner.fail('... is a field of its own: expected , before it');
  if (scanner.accept('..')) {
    const lower = bound(scanner, value, position);
    return endsField(scanner) ? t.atLeast(lower) : t.between(lower, parseBound(scanner));
  }
  const values: Writable[] = [value];
  while (scanner.accept('|')) values.push(parseValue(scanner));
  return values.length === 1 ? value : t.oneOf(...values);
}

function endsField(scanner: Scanner): boolean {
  return scanner.ended || [',', ']', '}', ';'].some((sign) => scanner.sees(sign));
}

/** Parses `[a,b]`, or `[]a`: a list in which every element matches `a`. */
function parseList(scanner: Scanner, depth: number): Matcher<unknown> {
  const fields = parsePattern(scanner, ']', depth);
  if (fields.length > 0 || endsField(scanner)) return list(...fields);
  return t.listOf(parseMatcher(scanner, depth));
}

/** Parses the end of `contains[a,b]`. */
function parseContains(scanner: Scanner, depth: number): Matcher<unknown> {
  const elements: (Matcher<unknown> | Writable)[] = [];
  if (scanner.accept(']')) return t.contains();
  do elements.push(parseMatcher(scanner, depth));
  while (scanner.accept(','));
  scanner.expect(']');
  return t.contains(...elements);
}

function parseRecord(scanner: Scanner, depth: number): Matcher<unknown> {
  const entries = new Map<string, Matcher<unknown> | Writable>();
  if (scanner.accept('}')) return t.record({});
  do {
    const key = parseKey(scanner, entries);
    entries.set(key, parseMatcher(scanner, depth + 1));
  } while (scanner.accept(','));
  scanner.expect('}');
  return t.record(Object.fromEntries(entries));
}
