/** The types of tuples with named fields. `Space.define` infers them, and named-fields.ts implements them. */
import type { KindName, Timestamp } from '@tuplet/proto';
import type { Matcher, Nullable, Union } from './matched-types.ts';
import type { StandardSchema } from './schema.ts';
import type { Writable } from './value.ts';

/**
 * The fields after the tag, in their order. Each is `t.bool`, `t.int`, `t.bigint`, `t.number`, `t.string`, `t.bytes`,
 * `t.timestamp`, `t.any`, `t.oneOf` with strings, or the matcher of a list or record. `t.nullable` also allows null.
 * A field can also have a Standard Schema.
 */
export type FieldTypes = Readonly<
  Record<string, Matcher<unknown> | Nullable<unknown> | StandardSchema>
>;

/** A named field, as the server stores it. */
export interface FieldDefinition {
  readonly name: string;
  readonly kind: KindName;
  /** Whether it can be null, or be left out. */
  readonly nullable?: boolean;
  /** The only strings that it can have. */
  readonly values?: readonly string[];
}

/** Exists only as a type. A spread does not copy its member, so the compiler tells a tuple from a plain object. */
export declare class Named<Tag = unknown> {
  /** Not an identifier, so that no field has this name. */
  protected readonly '#tag': Tag;
}

/** A tuple as an object with a property for each field. */
export type NamedTuple<Tag, Fields> = Fields & Named<Tag>;

/** The types in which these fields are read. With `input`, schemas contribute the types that they accept. */
export type FieldValues<Types, Side extends 'input' | 'output' = 'output'> = {
  -readonly [Name in keyof Types]: Types[Name] extends Nullable<infer Type>
    ? Type | null
    : Types[Name] extends Matcher<infer Type>
      ? Type
      : Types[Name] extends StandardSchema
        ? NonNullable<Types[Name]['~standard']['types']>[Side]
        : never;
};

/** The types in which a field can be written. */
type Given<Type> = Type extends Timestamp
  ? Timestamp | Date
  : Type extends bigint
    ? bigint | number
    : Type extends readonly unknown[]
      ? Readonly<Type>
      : Type;

type NullableNames<Fields> = {
  [Name in keyof Fields]-?: unknown extends Fields[Name]
    ? never
    : [Extract<Fields[Name], null | undefined>] extends [never]
      ? never
      : Name;
}[keyof Fields];

/** The argument of a `TupleType`. */
export type GivenFields<Fields> = {
  readonly [Name in Exclude<keyof Fields, NullableNames<Fields>>]: Given<Fields[Name]>;
} & { readonly [Name in NullableNames<Fields>]?: Given<Fields[Name]> | undefined };

/** The fields that `update` sets in a match of a template: by their names, or else by their positions. */
export type NewValues<From> =
  From extends Union<infer Tuple extends Named>
    ? { readonly [Name in keyof Tuple]?: Given<Tuple[Name]> }
    : Readonly<Record<number, Writable>>;

/** A value or a matcher for some fields. */
export type Conditions<Fields> = {
  readonly [Name in keyof Fields]?: Given<Fields[Name]> | Matcher<unknown>;
};

/**
 * Creates the tuples and templates of a tag with named fields. `Space.define` returns it. Pass it to `get`, `getMany`
 * and `delete` in place of the tag.
 *
 * ```ts
 * await space.put(Seat({ id: 1, price: 30, state: 'free' }));
 * const { id } = await space.take(Seat.where({ state: 'free' }), { orderBy: 'price' });
 * ```
 */
export interface TupleType<Tag = unknown, Fields = Record<string, unknown>, Input = Fields> {
  /**
   * Returns a tuple with these fields, or with those of a tuple that is a list. A nullable field that is left out
   * becomes null. Throws FIELD_MISMATCH if a name is unknown or missing, or if a schema rejects a value. The server checks the kinds.
   */
  (fields: GivenFields<Input> | readonly unknown[]): NamedTuple<Tag, Fields>;
  /** Returns a template for the tuples whose fields have these values or matchers. Its matches have named fields. */
  where(conditions?: Conditions<Fields>): Union<NamedTuple<Tag, Fields>>;
  /** Whether a tuple has this type. Use it for the matches of `t.union` and `t.prefer`. */
  is(tuple: unknown): tuple is NamedTuple<Tag, Fields>;
  readonly tag: Tag;
  readonly fields: readonly FieldDefinition[];
}
