/**
 * Templates of the SDK: the matchers `t.int`, `t.between` and all others.
 * `['job', t.int, t.any]` matches tuples with three fields and returns
 * them as `['job', number, unknown]`.
 */

import {
  type Template as CompiledTemplate,
  compileTemplate,
  EncodeError,
  encodeTemplate,
  FieldOffsets,
  Float,
  isProblem,
  Kind,
  type MatcherSpec,
  matchTuple,
  type PatternSpec,
  type RangeFamily,
  type Timestamp,
} from '@tuplet/proto';
import type {
  MatchedField,
  MatchedTuple,
  Orderable,
  Ordered,
  ReadBack,
  SameFamily,
} from './matched.ts';
import { type Convert, Matcher, type Pattern, Rest, type TemplateField, Union } from './matched.ts';
import { toStored, type Value, type Writable } from './value.ts';

/** A template for `read`, `take` and other calls. */
export type Template = Pattern | Union<unknown>;

const toNumber: Convert = (value) => (typeof value === 'bigint' ? Number(value) : value);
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
    ...(lower === undefined ? {} : { lower: { ...lower, value: toStored(lower.value) } }),
    ...(upper === undefined ? {} : { upper: { ...upper, value: toStored(upper.value) } }),
  };
  return new Matcher(spec, convert);
}

/** Returns the matcher for one field of a template. */
function matcherOf(field: Matcher<unknown> | Writable): Matcher<unknown> {
  if (field instanceof Matcher) return field;
  if (typeof field === 'string') return new Matcher({ kind: 'actual', value: field });
  if (field === undefined || field instanceof Union || field instanceof Rest) rejectField(field);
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
  throw new EncodeError({ reason: 'VALUE_WITHOUT_KIND', field: '', message });
}

interface CompiledPattern {
  readonly spec: PatternSpec;
  /** One element for each matcher. Undefined if none of them converts. */
  readonly converts: readonly (Convert | undefined)[] | undefined;
}

function patternOf(fields: Pattern): CompiledPattern {
  if (!Array.isArray(fields)) {
    const message = 'a template must be a list of values and matchers';
    throw new EncodeError({ reason: 'PATTERN_EMPTY', field: 'template', message });
  }
  const matchers: MatcherSpec[] = [];
  let converts: (Convert | undefined)[] | undefined;
  let rest = false;
  for (let index = 0; index < fields.length; index += 1) {
    const field = fields[index] as TemplateField;
    if (field instanceof Rest) {
      if (index !== fields.length - 1) {
        const message = 't.rest must be the last field';
        throw new EncodeError({ reason: 'PATTERN_EMPTY', field: `matchers[${index}]`, message });
      }
      rest = true;
      continue;
    }
    const matcher = matcherOf(field);
    matchers.push(matcher.spec);
    if (matcher.convert === undefined) continue;
    converts ??= [];
    converts[index] = matcher.convert;
  }
  return { spec: rest ? { matchers, rest } : { matchers }, converts };
}

function convertAll(values: Value[], converts: readonly (Convert | undefined)[]): void {
  for (let i = 0; i < converts.length && i < values.length; i += 1) {
    const convert = converts[i];
    if (convert !== undefined) values[i] = convert(values[i] as Value);
  }
}

/**
 * Converts the values of a tuple to the types of the template. Changes the array in place. `tuple`
 * contains the encoded tuple.
 */
export interface Converter {
  convert(values: Value[], tuple: Uint8Array): void;
}

/** An encoded template. Also converts the tuples that it finds. */
export class PreparedTemplate implements Converter {
  readonly specs: readonly PatternSpec[];
  /** See Union. */
  readonly prefersFirst: boolean;
  readonly #converts: readonly (readonly (Convert | undefined)[] | undefined)[];
  readonly #anyConverts: boolean;
  /** The compiled alternatives. Set only if the converter must know which one has matched. */
  #compiled: readonly CompiledTemplate[] | undefined;

  /** Throws EncodeError if the template is invalid. */
  constructor(template: Template) {
    this.prefersFirst = template instanceof Union && template.prefersFirst;
    if (template instanceof Union) {
      const compiled = template.patterns.map(patternOf);
      this.specs = compiled.map((pattern) => pattern.spec);
      this.#converts = compiled.map((pattern) => pattern.converts);
      this.#anyConverts = this.#converts.some((converts) => converts !== undefined);
      this.#compile();
    } else {
      const { spec, converts } = patternOf(template);
      if (template.length === 0) {
        const message = 'an empty template matches nothing; use [t.rest] to match any tuple';
        throw new EncodeError({ reason: 'PATTERN_EMPTY', field: 'template', message });
      }
      this.specs = [spec];
      this.#converts = [converts];
      this.#anyConverts = converts !== undefined;
    }
  }

  /** Returns the Template message. Throws EncodeError. */
  encode(): Uint8Array {
    return encodeTemplate(this.specs, this.prefersFirst);
  }

  /** Converts the values of a matching tuple, in place. */
  convert(values: Value[], tuple: Uint8Array): void {
    if (!this.#anyConverts) return;
    this.#convertAs(this.#converts.length === 1 ? 0 : this.#alternativeOf(tuple), values);
  }

  /** Returns a converter that does not change tuples that do not match. */
  whereMatching(): Converter {
    this.#compile();
    return {
      convert: (values, tuple) => {
        if (this.#anyConverts) this.#convertAs(this.#alternativeOf(tuple), values);
      },
    };
  }

  /**
   * Returns a converter for matching tuples after an increment of the number at `field`: see
   * IncrementedTuple.
   */
  incremented(field: number): Converter {
    return {
      convert: (values) => {
        const [spec, ...others] = this.specs;
        if (others.length > 0) return;
        this.#convertAs(0, values);
        // After the increment, an int can be beyond ±(2^53−1). It is then decoded as a bigint.
        const kind = spec?.matchers[field]?.kind ?? 'any';
        if (kind === 'any' || kind === 'negation' || this.#converts[0]?.[field]) return;
        values[field] = toNumber(values[field] as Value);
      },
    };
  }

  #convertAs(alternative: number, values: Value[]): void {
    const converts = this.#converts[alternative];
    if (converts !== undefined) convertAll(values, converts);
  }

  /**
   * Compiles the alternatives now, because the program can change their values later. Does nothing
   * if no value needs a conversion.
   */
  #compile(): void {
    if (!this.#anyConverts) return;
    this.#compiled ??= this.specs.map((spec) => {
      const compiled = compileTemplate(encodeTemplate([spec]));
      if (isProblem(compiled)) throw new EncodeError(compiled);
      return compiled;
    });
  }

  /** The index of the first alternative that matches, or -1. */
  #alternativeOf(tuple: Uint8Array): number {
    const offsets = new FieldOffsets().scan(tuple);
    return this.#compiled?.findIndex((each) => matchTuple(each, tuple, offsets)) ?? -1;
  }
}

/** Creates the matchers of templates. A plain value in a template matches fields that equal it. */
export const t: Matchers = {
  any: new Matcher<unknown>({ kind: 'any' }),
  as: () => new Matcher({ kind: 'any' }),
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
  list: (...fields) => {
    const { spec, converts } = patternOf(fields);
    if (converts === undefined) return new Matcher({ kind: 'list', pattern: spec });
    return new Matcher({ kind: 'list', pattern: spec }, (value) => {
      if (!Array.isArray(value)) return value;
      const copy: Value[] = [...value];
      convertAll(copy, converts);
      return copy;
    });
  },
  listOf: (element) => {
    const { spec, convert } = matcherOf(element);
    return new Matcher(
      { kind: 'list-of', matcher: spec },
      convert && ((value) => (Array.isArray(value) ? value.map(convert) : value)),
    );
  },
  record: (fields) => {
    const matchers = Object.entries(fields).map(([key, field]) => [key, matcherOf(field)] as const);
    const entries = new Map(matchers.map(([key, matcher]) => [key, matcher.spec]));
    const converts = matchers.filter(([, matcher]) => matcher.convert !== undefined);
    if (converts.length === 0) return new Matcher({ kind: 'record', entries });
    return new Matcher({ kind: 'record', entries }, (value) => {
      const copy: Record<string, Value> = { ...(value as Record<string, Value>) };
      for (const [key, matcher] of converts) {
        const inner = copy[key];
        if (inner !== undefined && matcher.convert) copy[key] = matcher.convert(inner);
      }
      return copy;
    });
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
  union: (...patterns) => new Union(patterns),
  prefer: (...patterns) => new Union(patterns, true),
};

/** See `t`. */
export interface Matchers {
  /** Any value. */
  readonly any: Matcher<unknown>;
  /** Any value, with this type in results: `t.as<Job>()`. The type is not checked at run time. */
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
  /** An int or float. An int beyond ±(2^53−1) is returned as the nearest number. */
  readonly number: Matcher<number>;
  /** A string. */
  readonly string: Matcher<string>;
  /** Bytes. */
  readonly bytes: Matcher<Uint8Array>;
  /** A timestamp. */
  readonly timestamp: Matcher<Timestamp>;
  /** Allows further fields. Use it at the end of a template or list. */
  readonly rest: Rest;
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
  union<const Patterns extends readonly Pattern[]>(
    ...patterns: Patterns
  ): Union<MatchedTuple<Patterns[number]>>;
  /**
   * Like `union`, but a take or claim prefers tuples that match an earlier pattern:
   * `t.prefer(['job', 'urgent', t.rest], ['job', t.rest])`. This applies within each partition.
   */
  prefer<const Patterns extends readonly Pattern[]>(
    ...patterns: Patterns
  ): Union<MatchedTuple<Patterns[number]>>;
}

/**
 * Encodes a template as a `tuplet.v1.Template` message, for programs that call the gRPC API
 * directly. Throws EncodeError if the template is invalid.
 */
export function templateBytes(template: Template): Uint8Array {
  return encodeTemplate(new PreparedTemplate(template).specs);
}
