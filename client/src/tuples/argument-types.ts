/**
 * The TypeScript types of arguments. If an argument does not fit, its type becomes a string that
 * says what to do. The compiler then shows that string at the wrong field.
 */
import type { Float, Timestamp } from '@tuplet/proto';
import type { Deeper, Depth, Matcher, Rest } from './matched-types.ts';
import type { Named, TupleType } from './tuple-type.ts';
import type { Value, Writable } from './value.ts';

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

/** One version of a tuple. */
export interface TupleVersion {
  /** The tuple's id. */
  readonly id: number;
  /** The number of the tuple's last change in its partition. */
  readonly revision: number;
}

/** A tag, or the `TupleType` that `define` has returned for it. */
export type TagOrType = string | number | Pick<TupleType, 'tag' | 'fields'>;

/** The tuples with a tag, or those of a `TupleType`. */
export type WithTag<Tag> = Tag extends (fields: never) => infer Created
  ? Created
  : [Tag, ...Value[]];
