/** The parts of a template, and the types of the values and tuples that they match. */
import type { Float, MatcherSpec, Timestamp } from '@tuplet/proto';
import type { Value, Writable } from './value.ts';

/** Converts a decoded value to the type that the matcher promises. */
export type Convert = (value: Value) => Value;

/** The condition for one field. `Type` is the type of matching values. Use `t` to create one. */
export class Matcher<Type> {
  /** Exists only as a type. */
  declare readonly matched: Type;
  /** The matcher as the encoder takes it. */
  readonly spec: MatcherSpec;
  /** Converts matching values. Undefined if no conversion is needed. */
  readonly convert: Convert | undefined;
  constructor(spec: MatcherSpec, convert?: Convert) {
    this.spec = spec;
    this.convert = convert;
  }
}

/** Allows additional fields at the end. Use `t.rest` or `t.pad`. */
export class Rest {
  readonly kind = 'rest';
}

/** The type of a named field that can be null. Use `t.nullable` to create one. */
export class Nullable<Type> {
  readonly matcher: Matcher<Type>;
  constructor(matcher: Matcher<Type>) {
    this.matcher = matcher;
  }
}

/** Returns the sum of an increment for the tuple that it would change. Throws if a schema rejects that sum. */
export type SumCheck = (tuple: unknown) => number | bigint | undefined;

/** The names of a tag's fields. */
export interface Names {
  readonly tag: Value;
  readonly names: readonly string[];
  /** Returns a tuple with named fields. */
  convert(values: readonly Value[]): object;
  /** What to store for a value of the field at this position. Throws if it does not fit. */
  toStoredField(position: number, value: Writable): Writable;
  /** Undefined if each sum that `matcher` allows fits the field. */
  sumCheck(
    position: number,
    matcher: MatcherSpec | undefined,
    delta: number | bigint,
  ): SumCheck | undefined;
  /** Throws the error for an unknown name. */
  rejectName(name: string): never;
}

/** One field of a template: a matcher, or a value that the field must equal. */
export type TemplateField = Matcher<unknown> | Rest | Writable;
/** One matcher or value for each field. The last one can be `t.rest`. */
export type Pattern = readonly TemplateField[];

/** A template with alternatives or named fields. Use `t.union`, `t.prefer` or `TupleType.where` to create one. */
export class Union<Tuple> {
  /** Exists only as a type. */
  declare readonly matched: Tuple;
  readonly patterns: readonly Pattern[];
  /** Whether takes prefer earlier alternatives. */
  readonly prefersFirst: boolean;
  /** One for each alternative with named fields. */
  readonly names: readonly Names[];
  constructor(patterns: readonly Pattern[], prefersFirst = false, names: readonly Names[] = []) {
    this.names = names;
    this.patterns = patterns;
    this.prefersFirst = prefersFirst;
  }
}

/**
 * Counts levels of nesting: `Deeper[2]` is 3. Types that convert nested values stop after 8 levels,
 * because a recursive type such as `Json = string | Json[]` has no last one.
 */
export type Deeper = { 0: 1; 1: 2; 2: 3; 3: 4; 4: 5; 5: 6; 6: 7; 7: 8; 8: 8 };
export type Depth = keyof Deeper;

/**
 * The type of a written value when it is returned. A bigint within ±(2^53−1) is returned as a
 * number, like any int.
 */
export type ReadBack<Written, At extends Depth = 0> = Writable extends Written
  ? unknown
  : Written extends Date
    ? Timestamp
    : Written extends Float
      ? number
      : Written extends bigint
        ? number | bigint
        : Written extends null | boolean | number | string | Uint8Array | Timestamp
          ? Written
          : At extends 8
            ? Written
            : { -readonly [Key in keyof Written]: ReadBack<Written[Key], Deeper[At]> };

/**
 * The type of a field in a result. `unknown` if the field of the template is only known at run
 * time.
 */
export type MatchedField<Field> = Writable extends Field
  ? unknown
  : Field extends Matcher<infer Type>
    ? Type
    : Field extends bigint
      ? Field
      : ReadBack<Field>;

type MatchedFields<Fields extends readonly unknown[]> = {
  -readonly [Index in keyof Fields]: MatchedField<Fields[Index]>;
};

/** The type of a tuple that matches the template. */
export type MatchedTuple<From> =
  From extends Union<infer Tuple>
    ? Tuple
    : From extends readonly [...infer Fields, Rest]
      ? [...MatchedFields<Fields>, ...unknown[]]
      : From extends readonly unknown[]
        ? MatchedFields<From>
        : never;

/** Types of values that can limit a range. */
export type Orderable = number | bigint | Float | string | Uint8Array | Timestamp | Date;

/** Types of values that can be the other limit of the range. */
export type SameFamily<Bound> = Bound extends number
  ? number
  : Bound extends string
    ? string
    : Bound extends bigint
      ? bigint
      : Bound;

/** The type of a value in the range. */
export type Ordered<Bound> = Bound extends number | Float
  ? number
  : Bound extends bigint
    ? bigint
    : Bound extends string
      ? string
      : Bound extends Uint8Array
        ? Uint8Array
        : Timestamp;
