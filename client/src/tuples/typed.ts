/**
 * The TypeScript types that check tuples and templates against the type of their space.
 * `client.space<Jobs>('jobs')` checks all tuples and templates against `Jobs`, a union of tuple
 * types. Without a type, any tuple can be written, and the types of results come from the template.
 *
 * If an argument does not fit, its type becomes the expected type, or a text that says what to do.
 * The compiler then shows it at the wrong field.
 */
import type { Float, Timestamp } from '@tuplet/proto';
import type {
  Deeper,
  Depth,
  MatchedField,
  MatchedTuple,
  Matcher,
  ReadBack,
  Rest,
  TemplateField,
  Union,
} from './matched.ts';
import type { Template } from './template.ts';
import type { Named, TupleType } from './tuple-type.ts';
import type { Value, Writable } from './value.ts';

/** The tuples of a space without a type. */
// biome-ignore lint/suspicious/noExplicitAny: a Space<Jobs> can then be passed where a Space is expected.
export type AnyTuple = any;

/** A tuple to write: a list of 1 to 64 values, or a tuple with named fields. */
export type WritableTuple = readonly Writable[] | Named;

type Scalar = null | boolean | number | bigint | string | Float | Uint8Array | Timestamp | Date;

/** The type itself if its values can be stored. Otherwise a text that says what to do. */
export type Storable<Type, At extends Depth = 0> = [Writable] extends [Type]
  ? Type
  : Type extends Scalar | Named
    ? Type
    : Type extends undefined
      ? 'cannot store undefined; use null'
      : Type extends Matcher<unknown> | Rest
        ? 'cannot store a matcher; matchers are for templates'
        : Type extends PromiseLike<unknown>
          ? 'cannot store a Promise; await it first'
          : Type extends ReadonlyMap<unknown, unknown>
            ? 'cannot store a Map; use a plain object'
            : Type extends ReadonlySet<unknown>
              ? 'cannot store a Set; use an array'
              : Type extends symbol | ((...args: never) => unknown)
                ? 'cannot store a function or symbol'
                : At extends 8
                  ? Type
                  : StorableFields<Type, Deeper[At]>;

/** Applies `Storable` to each element or property. */
type StorableFields<Type, At extends Depth> = {
  [Key in keyof Type]: undefined extends Type[Key]
    ? Type extends readonly unknown[]
      ? Storable<Type[Key], At>
      : Storable<Exclude<Type[Key], undefined>, At> | undefined
    : Storable<Type[Key], At>;
};

/** Any argument that can be a tuple. */
export type GivenTuple = readonly unknown[] | Named;

/** A tuple that can be written to a space of this type. `Fields` is the type of the argument. */
export type TupleFor<Tuple, Fields> = unknown[] extends Tuple
  ? Storable<Fields>
  : Readonly<Tuple> | Named;

/** A list of tuples that can be written to a space of this type. */
export type TuplesFor<Tuple, Tuples> = unknown[] extends Tuple
  ? Storable<Tuples>
  : readonly (Readonly<Tuple> | Named)[];

/**
 * What `cancel` returns for a template: a number. A variable can also contain a tuple that the SDK
 * has returned. Then it is a boolean.
 */
export type Cancelled<From> = From extends unknown[] ? number | boolean : number;

/** The id of a tuple, or a tuple that the SDK has returned. With matchers, it is a template. */
export type Single<Reference> = Reference extends readonly unknown[]
  ? [Extract<Reference[number], Matcher<unknown> | Rest>] extends [never]
    ? Reference
    : 'no tuple of this space can match this template'
  : Reference;

/** One version of a tuple. */
export interface TupleVersion {
  /** The tuple's id. */
  readonly id: number;
  /** Position in the partition's log where the tuple was last changed. */
  readonly revision: number;
}

/** The tuples that a claim or handler can write to a space of this type. */
export type ResultFor<Tuple> = unknown[] extends Tuple ? WritableTuple : Readonly<Tuple> | Named;

/** The opposite of `ResultFor`: the type of the space to which a claim writes. */
export type SpaceOf<Result> = WritableTuple extends Result ? AnyTuple : Writeable<Result>;
type Writeable<Result> = Result extends readonly [...infer Fields] ? Fields : never;

/** Any tuple that a space of this type returns. */
export type ReturnedFor<Tuple> = unknown[] extends Tuple
  ? unknown[]
  : Narrowed<Tuple, readonly unknown[]>;

/**
 * A template for a space of this type. Only its first field is checked here; `Fitting` checks the
 * others.
 */
export type TemplateFor<Tuple extends readonly unknown[]> = unknown[] extends Tuple
  ? Template
  : readonly [Tuple[0] | Matcher<unknown> | Rest, ...TemplateField[]] | Union<unknown>;

/** The tuples of the space that match the template. Never if there are none. */
export type Found<Tuple, From> = unknown[] extends Tuple
  ? MatchedTuple<From>
  : Narrowed<Tuple, MatchedTuple<From>> | Extract<MatchedTuple<From>, Named>;

/**
 * The template itself if it can match tuples of the space. Otherwise a type that shows the mistake.
 */
export type Fitting<Tuple, From> = unknown[] extends Tuple
  ? From
  : [Found<Tuple, From>] extends [never]
    ? From extends Union<unknown>
      ? Union<Tuple>
      : From extends Corrected<Tagged<Tuple, From>, From>
        ? Longer<From>
        : Corrected<Tagged<Tuple, From>, From>
    : From;

/** With `infer`, TypeScript 7.1 does not infer `From` from the longer template. */
type Longer<From> = From extends readonly [...infer Fields]
  ? readonly [...Fields, 'match the other fields too, or end with t.rest']
  : never;

/** The tuples whose first field matches. */
type Tagged<Tuple, From> = From extends readonly [infer First, ...unknown[]]
  ? Narrowed<Tuple, [MatchedField<First>, ...unknown[]]>
  : Tuple;

/** The template, with the expected type in place of each field that matches no tuple. */
type Corrected<Tuple, From> = {
  [Index in keyof From]: From[Index] extends Rest
    ? From[Index]
    : CorrectedField<FieldAt<Tuple, Index>, From[Index]>;
};
type CorrectedField<Type, Field> = [Type] extends [never]
  ? 'the tuple has no field here'
  : [Common<Type, MatchedField<Field>>] extends [never]
    ? Field extends Matcher<unknown>
      ? Matcher<Type>
      : Type
    : Field;
type FieldAt<Tuple, Index> = Tuple extends unknown
  ? Index extends keyof Tuple
    ? Tuple[Index]
    : never
  : never;

/** Each tuple type of the space, reduced to what the template matches. */
type Narrowed<Tuple, Matched> = Tuple extends readonly unknown[]
  ? Matched extends readonly unknown[]
    ? CommonTuple<Tuple, Matched>
    : never
  : never;

type CommonTuple<
  Tuple extends readonly unknown[],
  Matched extends readonly unknown[],
> = Matched extends readonly [infer Field, ...infer Fields]
  ? Tuple extends readonly [infer Type, ...infer Types]
    ? Joined<Common<Returned<Type>, Field>, CommonTuple<Types, Fields>>
    : Tuple extends readonly []
      ? never
      : Joined<Common<Returned<Tuple[number]>, Field>, CommonTuple<Tuple, Fields>>
  : Matched extends readonly []
    ? Tuple extends readonly []
      ? []
      : number extends Tuple['length']
        ? []
        : never
    : CommonList<{ -readonly [Index in keyof Tuple]: Returned<Tuple[Index]> }, Matched[number]>;

/** The list type, with each element reduced to `Field`. Never if an element cannot match. */
type CommonList<Types extends readonly unknown[], Field> = unknown extends Field
  ? Types
  : true extends { [Index in keyof Types]: IsNever<Common<Types[Index], Field>> }[number]
    ? never
    : { [Index in keyof Types]: Common<Types[Index], Field> };
type IsNever<Type> = [Type] extends [never] ? true : false;

type Joined<First, Others extends readonly unknown[]> = [First] extends [never]
  ? never
  : Others extends unknown
    ? [First, ...Others]
    : never;

/** Like `ReadBack`, but keeps the name of a type that does not change. */
type Returned<Type> =
  ReadBack<Type> extends infer Read ? ([Type, Read] extends [Read, Type] ? Type : Read) : never;

/** The values that have both types. Never if there are none. */
type Common<Type, Field> = unknown extends Field
  ? Type
  : unknown extends Type
    ? Field
    : Type extends Field
      ? Type
      : [Extract<Field, Type>] extends [never]
        ? CommonObject<Type, Field>
        : Extract<Field, Type>;
type CommonObject<Type, Field> = Type extends Scalar | undefined
  ? never
  : Field extends Scalar
    ? never
    : Type extends readonly unknown[]
      ? Field extends readonly unknown[]
        ? CommonTuple<Type, Field>
        : never
      : Field extends readonly unknown[]
        ? never
        : false extends EachFits<Type, Field>[keyof EachFits<Type, Field>]
          ? never
          : Type;
type EachFits<Type, Field> = {
  [Key in keyof Field as string extends Key ? never : Key]: Key extends keyof Type
    ? [Common<Type[Key], Field[Key]>] extends [never]
      ? false
      : true
    : false;
};

/** A tag of a space of this type. */
export type TagFor<Tuple extends readonly unknown[]> = unknown[] extends Tuple
  ? string | number
  : Tuple[0];

/** A tag of a space of this type, or a `TupleType`. */
export type TagOrType<Tuple extends readonly unknown[]> =
  | TagFor<Tuple>
  | Pick<TupleType, 'tag' | 'fields'>;

/** The tuples of the space with a tag, or those of a `TupleType`. */
export type WithTag<Tuple, Tag> = Tag extends (fields: never) => infer Created
  ? Created
  : unknown[] extends Tuple
    ? [Tag, ...Value[]]
    : Narrowed<Tuple, [Tag, ...unknown[]]>;
