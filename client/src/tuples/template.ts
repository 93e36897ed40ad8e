/**
 * Templates of the SDK: the matchers `t.int`, `t.between` and all others.
 * `['job', t.int, t.any]` matches tuples with three fields and returns
 * them as `['job', number, unknown]`.
 */

import {
  compileTemplate,
  EncodeError,
  encodeTemplate,
  FieldOffsets,
  Float,
  fieldNamePattern,
  isProblem,
  Kind,
  type MatcherSpec,
  matchTuple,
  noMeter,
  type PatternSpec,
  positionalPath,
  type RangeFamily,
  type Timestamp,
} from '@tuplet/proto';
import { errorFor } from '../base/error.ts';
import { type Field, rejectOption } from '../base/options.ts';
import {
  type Convert,
  type MatchedField,
  type MatchedTuple,
  Matcher,
  type Names,
  Nullable,
  type Orderable,
  type Ordered,
  type Pattern,
  type ReadBack,
  Rest,
  type SameFamily,
  Union,
} from './matched-types.ts';
import { isSchema } from './schema.ts';
import { toStored, type Value, type Writable } from './value.ts';

/** A template for `read`, `take` and other calls. */
export type Template = Pattern | Union<unknown>;

/** An int that no number equals stays a bigint, or writing it back would store another one. */
const toNumber: Convert = (value) =>
  typeof value === 'bigint' && BigInt(Number(value)) === value ? Number(value) : value;
/** Leave fractions as they are, because an increment can turn a whole number into one. */
const toBigInt: Convert = (value) =>
  typeof value === 'number' && Number.isInteger(value) ? BigInt(value) : value;

function formal<Type>(kind: Kind, convert?: Convert): Matcher<Type> {
  return new Matcher({ kind: 'formal', formal: kind }, convert);
}

interface RangeEnd {
  readonly value: Orderable;
  readonly exclusive?: boolean;
}

/**
 * If the limits are plain numbers, ints and floats match. For a bigint only ints match, for a Float
 * only floats.
 */
function range<Bound extends Orderable>(
  lower: RangeEnd | undefined,
  upper: RangeEnd | undefined,
): Matcher<Ordered<Bound>> {
  const sample = lower?.value ?? upper?.value;
  const family: RangeFamily | undefined =
    typeof sample === 'bigint' ? Kind.INT : sample instanceof Float ? Kind.FLOAT : undefined;
  const convert =
    typeof sample === 'bigint' ? toBigInt : typeof sample === 'number' ? toNumber : undefined;
  const spec: MatcherSpec = {
    kind: 'range',
    ...(family === undefined ? {} : { family }),
    ...(lower === undefined ? {} : { lower: storedEnd(lower) }),
    ...(upper === undefined ? {} : { upper: storedEnd(upper) }),
  };
  return new Matcher(spec, convert);
}

function storedEnd({ value, exclusive = false }: RangeEnd) {
  return { value: toStored(value), exclusive };
}

/** Returns the matcher for one field of a template. */
function matcherOf(field: Matcher<unknown> | Writable): Matcher<unknown> {
  if (field instanceof Matcher) return field;
  if (typeof field === 'string') return new Matcher({ kind: 'actual', value: field });
  if (field === undefined || field instanceof Union || field instanceof Rest) rejectField(field);
  if (field instanceof Nullable)
    rejectTemplate('t.nullable is for definitions; in a template, use null or t.any');
  if (isSchema(field)) rejectSchema();
  const number = field instanceof Float ? field.value : field;
  const convert =
    typeof number === 'bigint'
      ? toBigInt
      : Number.isInteger(number) && !Number.isSafeInteger(number)
        ? toNumber
        : undefined;
  return new Matcher({ kind: 'actual', value: toStored(field) }, convert);
}

/** The compiler does not find these mistakes, because to TypeScript the object is a record. */
function rejectField(field: Union<unknown> | Rest | undefined): never {
  const message =
    field === undefined
      ? 'a template cannot contain undefined; correct the name of the matcher, or use t.any'
      : field instanceof Rest
        ? 't.rest can only be the last field of a template or of t.list'
        : 't.union and t.prefer combine whole templates; use t.oneOf for alternative values';
  throw new EncodeError({ reason: 'VALUE_INVALID', field: '', message });
}

function rejectSchema(): never {
  const message =
    "a schema can only be the type of a whole named field, such as define('user', { fields: { email: z.email() } })";
  throw errorFor('TEMPLATE_INVALID', message, { field: 'template' });
}

/** An element of a list or record that needs a conversion. */
type Part = readonly [key: number | string, convert: Convert];

/** Converts a list or record in place. The server does not check the contents of a named field, so parts can be missing. */
function convertParts(parts: readonly Part[]): Convert | undefined {
  if (parts.length === 0) return undefined;
  return (value) => {
    const whole = value as Record<string, Value>;
    for (const [key, convert] of parts)
      if (typeof whole === 'object' && whole?.[key] !== undefined) whole[key] = convert(whole[key]);
    return whole;
  };
}

/** Prepares the fields of a template or of `t.list`. */
function patternOf(fields: Pattern) {
  if (!Array.isArray(fields))
    rejectTemplate(
      'a template must be a list of values and matchers, or the result of `where`, such as Seat.where({ id: 1 })',
    );
  const rest = fields[fields.length - 1] instanceof Rest;
  const matchers: MatcherSpec[] = [];
  const parts: Part[] = [];
  for (let index = 0; index < fields.length - (rest ? 1 : 0); index += 1) {
    const { spec, convert } = matcherOf(fields[index]);
    matchers.push(spec);
    if (convert !== undefined) parts.push([index, convert]);
  }
  const spec: PatternSpec = { matchers, rest, pad: fields[fields.length - 1] === t.pad };
  return { spec, parts, convert: convertParts(parts) };
}

function rejectTemplate(message: string): never {
  throw new EncodeError({ reason: 'TEMPLATE_INVALID', field: 'template', message });
}

/** Returns a function that tells whether an encoded tuple matches an encoded template. */
export function tupleTest(template: Uint8Array): (tuple: Uint8Array) => boolean {
  let compiled: ReturnType<typeof compileTemplate> | undefined;
  return (tuple) => {
    compiled ??= compileTemplate(template);
    if (isProblem(compiled)) throw new EncodeError(compiled);
    return matchTuple(compiled, tuple, new FieldOffsets().scan(tuple), noMeter);
  };
}

/**
 * Converts the values of a tuple to the types of the template. Returns the same array, or an object with
 * named fields. `tuple` contains the encoded tuple.
 */
export interface Converter {
  /** Set if it names fields. */
  readonly names?: readonly unknown[];
  convert(values: Value[], tuple: Uint8Array): object;
}

const noNames: readonly Names[] = [];
const nameStart = new RegExp(`^${fieldNamePattern}`, 'u');

/** A checked template. Also converts the tuples that it finds. */
export class PreparedTemplate implements Converter {
  readonly specs: readonly PatternSpec[];
  /** See Union. */
  readonly prefersFirst: boolean;
  readonly names: readonly Names[];
  readonly #patterns: readonly ReturnType<typeof patternOf>[];
  /** Set only if the converter must know which alternative has matched. */
  readonly #tests: readonly ((tuple: Uint8Array) => boolean)[] | undefined;

  /** Throws EncodeError if the template is invalid. */
  constructor(template: Template) {
    const isUnion = template instanceof Union;
    this.#patterns = isUnion ? template.patterns.map(patternOf) : [patternOf(template)];
    if (!isUnion && template.length === 0)
      rejectTemplate('an empty template matches nothing; use [t.rest] to match any tuple');
    this.prefersFirst = isUnion && template.prefersFirst;
    this.names = isUnion ? template.names : noNames;
    this.specs = this.#patterns.map(({ spec }) => spec);
    // Encode the alternatives now, because the program can change their values later.
    if (isUnion && this.#patterns.some(({ convert }) => convert !== undefined))
      this.#tests = this.specs.map((spec) => tupleTest(encodeTemplate([spec])));
  }

  /** Returns the Template message. Throws EncodeError. */
  encode(): Uint8Array {
    return encodeTemplate(this.specs, this.prefersFirst);
  }

  /** Converts the values of a matching tuple. */
  convert(values: Value[], tuple: Uint8Array): object {
    const named = this.named(values);
    if (named !== values) return named;
    const alternative = this.#tests?.findIndex((matches) => matches(tuple)) ?? 0;
    this.#patterns[alternative]?.convert?.(values);
    return values;
  }

  /** Names the fields of a tuple that need not match. Returns the same array if its tag has no names here. */
  named(values: Value[]): object {
    for (const names of this.names) if (names.tag === values[0]) return names.convert(values);
    return values;
  }

  /** Converts a field to a path that begins with a position. Throws if a name is unknown. */
  pathOf(field: Field): string {
    const text = String(field);
    if (text.startsWith('-') && nameStart.test(text.slice(1)))
      rejectOption('the field', text, 'a name; to reverse an order, pass descending: true');
    if (!nameStart.test(text)) return text;
    const [path, ...others] = this.names.map(
      (each) => positionalPath(each.names, text) ?? each.rejectName(text),
    );
    const hasNames = path !== undefined && this.names.length === this.specs.length;
    if (hasNames && others.every((other) => other === path)) return path;
    const message = hasNames
      ? `field ${text} must have the same position in each alternative of the template`
      : `the name ${text} needs a template with named fields, such as Seat.where(); or pass a position such as 2`;
    throw errorFor('FIELD_MISMATCH', message, { field: text });
  }
}

/** Creates the matchers of templates. A plain value in a template matches fields that equal it. */
export const t: Matchers = {
  any: new Matcher<unknown>({ kind: 'any' }),
  as: (...given: unknown[]) => (given.length > 0 ? rejectSchema() : new Matcher({ kind: 'any' })),
  null: formal<null>(Kind.NULL),
  bool: formal<boolean>(Kind.BOOL),
  int: new Matcher<number>({
    kind: 'range',
    family: Kind.INT,
    lower: { value: Number.MIN_SAFE_INTEGER },
    upper: { value: Number.MAX_SAFE_INTEGER },
  }),
  bigint: formal<bigint>(Kind.INT, toBigInt),
  float: formal<number>(Kind.NUMBER, toNumber),
  number: formal<number>(Kind.NUMBER, toNumber),
  string: formal<string>(Kind.STRING),
  bytes: formal<Uint8Array>(Kind.BYTES),
  timestamp: formal<Timestamp>(Kind.TIMESTAMP),
  rest: new Rest(),
  pad: new Rest(),
  nullable: (matcher) => new Nullable(matcher),
  list: (...fields) => {
    const { spec, convert } = patternOf(fields);
    if (spec.pad) rejectTemplate('t.pad can only end a template; in a list, use t.rest');
    return new Matcher({ kind: 'list', pattern: spec }, convert);
  },
  listOf: (element) => {
    const { spec, convert } = matcherOf(element);
    return new Matcher(
      { kind: 'list-of', matcher: spec },
      convert && ((value) => (Array.isArray(value) ? value.map(convert) : value)),
    );
  },
  contains: (...elements) =>
    new Matcher({ kind: 'contains', matchers: elements.map((each) => matcherOf(each).spec) }),
  record: (fields) => {
    const matchers = Object.entries(fields).map(([key, field]) => [key, matcherOf(field)] as const);
    const entries = new Map(matchers.map(([key, matcher]) => [key, matcher.spec]));
    const parts = matchers.flatMap<Part>(([key, { convert }]) => (convert ? [[key, convert]] : []));
    return new Matcher({ kind: 'record', entries }, convertParts(parts));
  },
  between: (lower, upper) => range({ value: lower }, { value: upper }),
  atLeast: (bound) => range({ value: bound }, undefined),
  atMost: (bound) => range(undefined, { value: bound }),
  greaterThan: (bound) => range({ value: bound, exclusive: true }, undefined),
  lessThan: (bound) => range(undefined, { value: bound, exclusive: true }),
  prefix: (start) => new Matcher({ kind: 'prefix', prefix: toStored(start) as typeof start }),
  oneOf: (...values) =>
    new Matcher({ kind: 'any-of', values: values.map((value) => toStored(value)) }),
  not: (field) => new Matcher({ kind: 'negation', matcher: matcherOf(field).spec }),
  union: (...alternatives) => unionOf(alternatives, false),
  prefer: (...alternatives) => unionOf(alternatives, true),
};

function unionOf<Tuple>(alternatives: readonly Template[], prefersFirst: boolean): Union<Tuple> {
  // Any other union stays, and is rejected when the template is used.
  const isNamed = (each: Template): each is Union<unknown> =>
    each instanceof Union && each.patterns.length === 1;
  return new Union(
    alternatives.flatMap((each) => (isNamed(each) ? each.patterns : [each as Pattern])),
    prefersFirst,
    alternatives.filter(isNamed).flatMap(({ names }) => names),
  );
}

/** See `t`. */
export interface Matchers {
  /** Any value. */
  readonly any: Matcher<unknown>;
  /** Any value, with this type in results: `t.as<Job>()`. Nothing checks the type: for that, name the field and give it a schema. */
  as<Type>(): Matcher<Type>;
  /** Only null. */
  readonly null: Matcher<null>;
  /** A boolean. */
  readonly bool: Matcher<boolean>;
  /** An int within ±(2^53−1). */
  readonly int: Matcher<number>;
  /** Any 64-bit int, returned as a bigint. */
  readonly bigint: Matcher<bigint>;
  /** The same as `number`, because JavaScript writes 1.0 as the int 1. */
  readonly float: Matcher<number>;
  /** An int or float. An int that no number equals is returned as a bigint, so use `bigint` for large ids. */
  readonly number: Matcher<number>;
  /** A string. */
  readonly string: Matcher<string>;
  /** Bytes. */
  readonly bytes: Matcher<Uint8Array>;
  /** A timestamp. */
  readonly timestamp: Matcher<Timestamp>;
  /** Allows additional fields. Use it at the end of a template or list. */
  readonly rest: Rest;
  /** Like `rest`, and the fields that a shorter tuple lacks count as null. Only for the end of a template. */
  readonly pad: Rest;
  /** For the `fields` of a definition: the field can also be null, or be left out. */
  nullable<Type>(matcher: Matcher<Type>): Nullable<Type>;
  /** A list whose elements match. `t.list(t.rest)` matches any list. */
  list<const Fields extends Pattern>(...fields: Fields): Matcher<MatchedTuple<Fields>>;
  /**
   * A list in which every element matches: `t.listOf(t.string)` matches `string[]`. Empty lists
   * match.
   */
  listOf<const Element extends Matcher<unknown> | Writable>(
    element: Element,
  ): Matcher<MatchedField<Element>[]>;
  /**
   * A list that has a matching element for each argument: `t.contains('gpu', t.prefix('eu-'))`. One
   * element can serve several arguments. Without arguments, every list matches. Takes up to 256
   * arguments, but only a few matchers among them (semantics 2.16).
   */
  contains(...elements: readonly (Matcher<unknown> | Writable)[]): Matcher<unknown[]>;
  /**
   * A record that has at least these keys, with matching values. `t.record({})` matches any record.
   */
  record<const Fields extends { readonly [key: string]: Matcher<unknown> | Writable }>(
    fields: Fields,
  ): Matcher<
    { -readonly [Key in keyof Fields]: MatchedField<Fields[Key]> } & Record<string, unknown>
  >;
  /**
   * A value from `lower` to `upper`, inclusive. If the limits are bigints, only ints match. With
   * `float(x)`, only floats match.
   */
  between<Bound extends Orderable>(
    lower: Bound,
    upper: SameFamily<NoInfer<Bound>>,
  ): Matcher<Ordered<Bound>>;
  /** A value greater than or equal to `bound`. */
  atLeast<Bound extends Orderable>(bound: Bound): Matcher<Ordered<Bound>>;
  /** A value less than or equal to `bound`. */
  atMost<Bound extends Orderable>(bound: Bound): Matcher<Ordered<Bound>>;
  /** A value greater than `bound`. */
  greaterThan<Bound extends Orderable>(bound: Bound): Matcher<Ordered<Bound>>;
  /** A value less than `bound`. */
  lessThan<Bound extends Orderable>(bound: Bound): Matcher<Ordered<Bound>>;
  /** A string or bytes with this prefix. */
  prefix<Start extends string | Uint8Array>(
    start: Start,
  ): Matcher<Start extends string ? string : Uint8Array>;
  /** A value that equals one of 1 to 256 values. */
  oneOf<const Values extends readonly Writable[]>(
    ...values: Values
  ): Matcher<ReadBack<Values[number]>>;
  /** Any value that does not match, or does not equal the given value. */
  not(field: Matcher<unknown> | Writable): Matcher<unknown>;
  /** A template that matches if one of 1 to 8 patterns matches. */
  union<const Patterns extends readonly Template[]>(
    ...patterns: Patterns
  ): Union<MatchedTuple<Patterns[number]>>;
  /**
   * Like `union`, but a take or claim prefers tuples that match an earlier pattern:
   * `t.prefer(['job', 'urgent', t.rest], ['job', t.rest])`.
   */
  prefer<const Patterns extends readonly Template[]>(
    ...patterns: Patterns
  ): Union<MatchedTuple<Patterns[number]>>;
}

/** Encodes a template as a `tuplet.v1.Template` message. Throws EncodeError if the template is invalid. */
export function templateBytes(template: Template): Uint8Array {
  return encodeTemplate(new PreparedTemplate(template).specs);
}
