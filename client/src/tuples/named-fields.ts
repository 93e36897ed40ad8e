/** Converts between objects with named fields and the lists that the server stores. */

import { isDeepStrictEqual } from 'node:util';
import { isDate } from 'node:util/types';
import {
  encodeTemplate,
  encodeTuple,
  Kind,
  kindNames,
  type MatcherSpec,
  mostSimilar,
} from '@tuplet/proto';
import { errorFor, TupletError } from '../base/error.ts';
import { type Method, thrown } from '../base/error-call-site.ts';
import { rejectOption, shown } from '../base/options.ts';
import { newMark } from './hidden-data.ts';
import {
  type Convert,
  Matcher,
  type Names,
  Nullable,
  type SumCheck,
  Union,
} from './matched-types.ts';
import { FieldSchema, isSchema, type Parsed } from './schema.ts';
import { numberOf, sumOf } from './sums.ts';
import { type Converter, t, tupleTest } from './template.ts';
import type { FieldDefinition, FieldTypes, TupleType } from './tuple-type.ts';
import { carriedBy, innerOf, type Unknown, unknownKeys } from './unknown-keys.ts';
import { toStored, type Value, type Writable } from './value.ts';

type Fields = Record<string, unknown> & { [unknownKeys]?: Unknown };

interface NamedField {
  readonly definition: FieldDefinition;
  readonly convert?: Convert | undefined;
  /** Checks the contents of a list or record, which the server does not know. */
  readonly hasContents?: (tuple: Uint8Array) => boolean;
  readonly schema?: FieldSchema;
}

/** Maps each `TupleType` and each of its tuples to their Naming. */
const namings = newMark<Naming>();
const mismatches = newMark<TupletError>();
/** What a tuple with schemas was read from. */
const storedValues = newMark<readonly Value[]>();
/** The last type with schemas for each tag and its names. */
const checkedNamings = new Map<string, Naming>();

/** Undefined unless the argument is a `TupleType`, or one of its tuples. */
export function namingOf(target: unknown): Naming | undefined {
  return typeof target === 'string' || Array.isArray(target) ? undefined : namings.get(target);
}

/** Why a tuple did not fit the schemas of its fields when it was read. Undefined if it did. */
export function mismatchOf(tuple: unknown): TupletError | undefined {
  return mismatches.get(tuple);
}

/** The Naming for a tuple that a step has stored with its names. It has the schemas that this program has defined. */
export function restoredNaming(tag: Value, names: readonly string[]): Naming {
  const fields = names.map((name) => ({ name, kind: 'any', nullable: true }) as const);
  return checkedNamings.get(`${tag} ${names}`) ?? new Naming(tag, fields);
}

/** The first field of a tuple, or the tag of one with named fields. */
export function firstField(tuple: unknown): unknown {
  return namingOf(tuple)?.tag ?? (tuple as readonly unknown[])[0];
}

export class Naming implements Converter, Names {
  readonly tag: Value;
  readonly names: readonly string[];
  readonly definitions: readonly FieldDefinition[];
  readonly #fields: readonly NamedField[];
  readonly #hasSchemas: boolean;
  /** Newer fields belong only to the same version of the same tag. */
  readonly #owner: string;

  /** The names or positions of the key's fields. */
  readonly #key: readonly (string | number)[];

  /** Throws if a type cannot be that of a field. */
  constructor(
    tag: Value,
    types: FieldTypes | readonly FieldDefinition[],
    key: readonly (string | number)[] = [],
  ) {
    // In an object literal, this name sets the prototype, so the server would not see the field.
    const prototype: unknown = Object.getPrototypeOf(types);
    if (prototype instanceof Matcher || prototype instanceof Nullable) {
      const message =
        'a field cannot be called __proto__, because JavaScript reserves it; use another name';
      throw errorFor('REQUEST_INVALID', message, { field: 'fields' });
    }
    this.tag = tag;
    this.#key = key;
    this.#fields = Array.isArray(types)
      ? types.map((definition) => ({ definition }))
      : Object.entries(types).map(([name, type]) => {
          if (!isSchema(type)) return namedField(name, type);
          const schema = new FieldSchema(type, name, tag);
          return { definition: { name, ...schema.kind() }, schema };
        });
    this.definitions = this.#fields.map(({ definition }) => definition);
    this.#hasSchemas = this.#fields.some(({ schema }) => schema);
    this.names = this.definitions.map(({ name }) => name);
    this.#owner = `${String(tag)}/${this.names.length}`;
  }

  /** Returns what programs use. */
  toType(): TupleType {
    const create = (...given: unknown[]): unknown =>
      guarded(create, () => this.#create(this.#only(given)));
    const where = (...given: unknown[]): unknown =>
      guarded(where, () => this.#where(given.length === 0 ? {} : this.#only(given)));
    const is = (tuple: unknown): boolean => tuple !== create && namingOf(tuple)?.tag === this.tag;
    namings.set(create, this);
    if (this.#hasSchemas) checkedNamings.set(`${this.tag} ${this.names}`, this);
    Object.defineProperty(create, 'name', { value: String(this.tag) });
    return Object.assign(create, { where, is, tag: this.tag, fields: this.definitions }) as never;
  }

  /** Names the fields of a stored tuple. An older one can have fewer, and a newer one more. */
  convert(values: readonly Value[]): Fields {
    const tuple: Fields = {};
    for (const [at, { definition, convert, schema }] of this.#fields.entries()) {
      const value = values[at + 1] ?? null;
      if (schema === undefined)
        tuple[definition.name] = convert && value !== null ? convert(value) : value;
      else
        try {
          this.#assign(tuple, definition.name, schema.read(value));
        } catch (error) {
          markInvalid(tuple, definition.name, value, TupletError.from(error));
        }
    }
    const arity = this.names.length + 1;
    if (values.length > arity) this.#carry(tuple, { newerFields: values.slice(arity) });
    if (this.#hasSchemas) storedValues.set(tuple, values);
    namings.set(tuple, this);
    return tuple;
  }

  /** The list for a tuple of this type. The program can have changed it. */
  toList(tuple: unknown): readonly Writable[] {
    const values = this.#valuesOf(tuple).map((value, at) =>
      this.toStoredField(at + 1, value, carriedBy(tuple)),
    );
    return [this.tag, ...values, ...(this.#newerFieldsOf(tuple) ?? [])];
  }

  /** Like `toList`, but a tuple that the program could not write stays as it was read. A step may have taken it. */
  toStepResult(tuple: unknown): readonly Writable[] {
    try {
      return this.toList(tuple);
    } catch (error) {
      const stored = storedValues.get(tuple);
      if (stored && (mismatchOf(tuple) || isDeepStrictEqual(this.convert(stored), tuple)))
        return stored;
      throw error;
    }
  }

  /** What to store for a value of the field at a position, from 1. The server checks only its kind. */
  toStoredField(position: number, value: Writable, carried?: Unknown): Writable {
    const { definition, hasContents, schema } = this.#fields[position - 1] ?? {};
    if (definition && schema) return schema.write(value, innerOf(carried, definition.name));
    if (definition && hasContents && value !== null && !hasContents(encodeTuple([toStored(value)])))
      this.#reject(definition.name, `does not match its type, got ${shown(value)}`);
    return value;
  }

  /** A key as a write would store it. */
  toStoredKey(key: unknown): unknown {
    const stored = (value: unknown, at: number): unknown => {
      const field = this.#key[at];
      return this.#normalized(this.names.indexOf(field as string) + 1 || Number(field), value);
    };
    return this.#key.length > 1 && Array.isArray(key) ? key.map(stored) : stored(key, 0);
  }

  /** A schema can trim a string, for example. A value that it rejects can still be in an older tuple. */
  #normalized(position: number, value: unknown): unknown {
    const schema = this.#fields[position - 1]?.schema;
    if (schema === undefined || typeof value === 'object') return value;
    try {
      return schema.write(value);
    } catch {
      return value;
    }
  }

  sumCheck(
    position: number,
    matcher: MatcherSpec | undefined,
    delta: number | bigint,
  ): SumCheck | undefined {
    const schema = this.#fields[position - 1]?.schema;
    if (schema === undefined || schema.acceptsEachSum(matcher, delta)) return undefined;
    return (tuple) => {
      const value = numberOf(storedValues.get(tuple)?.[position]);
      return value === undefined ? undefined : schema.checkedSum(sumOf(value, delta));
    };
  }

  #newerFieldsOf(given: unknown): readonly Value[] | undefined {
    const carried = carriedBy(given);
    return carried?.owner === this.#owner ? carried.newerFields : undefined;
  }

  #assign(tuple: Fields, name: string, { value, unknown }: Parsed): void {
    tuple[name] = value;
    if (unknown) this.#carry(tuple, { inner: { ...carriedBy(tuple)?.inner, [name]: unknown } });
  }

  #carry(tuple: Fields, more: Omit<Unknown, 'owner'>): void {
    tuple[unknownKeys] = { ...carriedBy(tuple), ...more, owner: this.#owner };
  }

  /** Options in the wrong parentheses would be ignored. `map` passes a position as its second argument. */
  #only([given, other]: readonly unknown[]): unknown {
    if (typeof other === 'object')
      rejectOption('a second argument', other, 'omitted; pass options to the call of the space');
    return given;
  }

  #create(given: unknown): Fields {
    if (Array.isArray(given) && given[0] === this.tag) return this.convert(given);
    const values = this.#valuesOf(given);
    const tuple: Fields = {};
    for (const [at, { definition, schema }] of this.#fields.entries()) {
      const value = values[at];
      const { name } = definition;
      if (schema) this.#assign(tuple, name, schema.parse(value, innerOf(carriedBy(given), name)));
      else tuple[name] = isDate(value) ? toStored(value) : value;
    }
    const newerFields = this.#newerFieldsOf(given);
    if (newerFields !== undefined) this.#carry(tuple, { newerFields });
    namings.set(tuple, this);
    return tuple;
  }

  #where(given: unknown): Union<unknown> {
    const conditions = this.#withKnownNames(given);
    const fields = this.names.map((name, at) => {
      if (!Object.hasOwn(conditions, name)) return t.any;
      // Otherwise a misspelt variable would match every tuple.
      if (conditions[name] === undefined)
        this.#reject(name, 'is undefined in a template; leave it out to match any value');
      if (typeof conditions[name] === 'function')
        this.#reject(
          name,
          'has a function in a template; use a value, or a matcher such as t.atMost(40)',
        );
      const [given, stored] = [conditions[name], this.#normalized(at + 1, conditions[name])];
      // With a fallback or a clamp, the stored value would match other tuples than the program means.
      if (typeof stored === typeof given && !Object.is(folded(stored), folded(given)))
        this.#reject(name, `cannot be ${given}, because its schema stores that as ${stored}`);
      return stored as Writable;
    });
    const used = fields.slice(0, fields.findLastIndex((field) => field !== t.any) + 1);
    return new Union([[this.tag, ...used, t.pad]], false, [this]);
  }

  #valuesOf(given: unknown): readonly Writable[] {
    const fields = this.#withKnownNames(given);
    return this.#fields.map(({ definition: { name, nullable }, schema }) => {
      const value = Object.hasOwn(fields, name) ? fields[name] : undefined;
      if (schema !== undefined) return value as Writable;
      if (value === undefined && !nullable)
        this.#reject(name, 'is missing; pass all fields, and await a tuple before you spread it');
      return (value ?? null) as Writable;
    });
  }

  #withKnownNames(given: unknown): Fields {
    if (
      typeof given !== 'object' ||
      given === null ||
      Array.isArray(given) ||
      given instanceof Promise
    )
      rejectOption('fields', given, `an object with ${this.names.join(', ')}`);
    for (const name in given) if (!this.names.includes(name)) this.rejectName(name);
    return given as Fields;
  }

  rejectName(name: string): never {
    const similar = mostSimilar(name, this.names);
    const advice = similar ? `did you mean ${similar}?` : `use ${this.names.join(', ')}`;
    return this.#reject(name, `does not exist; ${advice}`);
  }

  #reject(name: string, problem: string): never {
    const message = `field ${name} of tag ${JSON.stringify(this.tag)} ${problem}`;
    throw errorFor('FIELD_MISMATCH', message, { field: name });
  }
}

/**
 * If the stored value does not fit, the field throws when the program uses it. Rejecting the call would lose a taken tuple,
 * and hide the other results. For the same reason, JSON and logs show the stored value.
 */
function markInvalid(tuple: Fields, name: string, stored: Value, error: TupletError): void {
  const get = (): never => {
    throw thrown(error, get);
  };
  const set = (value: unknown) => Object.defineProperty(tuple, name, { value, writable: true });
  const accessors = { get: Object.assign(get, { stored }), set };
  Object.defineProperty(tuple, name, { ...accessors, enumerable: true, configurable: true });
  if (mismatchOf(tuple) !== undefined) return;
  mismatches.set(tuple, error);
  const printable = (): object =>
    Object.fromEntries(
      Object.keys(tuple).map((key) => {
        const { value, get: getter } = Object.getOwnPropertyDescriptor(tuple, key) ?? {};
        return [key, getter ? (getter as typeof accessors.get).stored : value];
      }),
    );
  // A field that is called toJSON has priority.
  for (const key of [Symbol.for('nodejs.util.inspect.custom'), 'toJSON'])
    if (!Object.hasOwn(tuple, key))
      Object.defineProperty(tuple, key, { value: printable, writable: true, configurable: true });
}

function guarded<Result>(method: Method, body: () => Result): Result {
  try {
    return body();
  } catch (error) {
    throw thrown(error, method);
  }
}

function namedField(name: string, type: unknown): NamedField {
  const nullable = type instanceof Nullable && { nullable: true };
  const matcher: unknown = type instanceof Nullable ? type.matcher : type;
  const kind = matcher instanceof Matcher ? kindOf(matcher) : undefined;
  if (!(matcher instanceof Matcher) || kind === undefined) {
    const message = `field ${name} needs a kind such as t.int, t.string or t.oneOf('a', 'b') with one argument for each string; for ranges or other conditions, use a schema such as z.int().min(0)`;
    throw errorFor('REQUEST_INVALID', message, { field: 'fields' });
  }
  const { spec, convert } = matcher;
  const values = spec.kind === 'any-of' && { values: spec.values as readonly string[] };
  const isNested = kind === Kind.LIST || kind === Kind.RECORD;
  return {
    definition: { name, kind: kindNames[kind], ...nullable, ...values },
    convert,
    ...(isNested && { hasContents: tupleTest(encodeTemplate([{ matchers: [spec] }])) }),
  };
}

/** 0 stands for any kind. Undefined if the matcher is more than a kind. */
function kindOf(matcher: Matcher<unknown>): Kind | 0 | undefined {
  const { spec } = matcher;
  switch (spec.kind) {
    case 'any':
      return 0;
    case 'formal':
      return spec.formal;
    case 'any-of':
      return spec.values.length > 0 && spec.values.every((value) => typeof value === 'string')
        ? Kind.STRING
        : undefined;
    case 'list':
    case 'list-of':
      return Kind.LIST;
    case 'record':
      return Kind.RECORD;
    default:
      return matcher === t.int ? Kind.INT : undefined;
  }
}

/** Strings that differ only in letter case and white space give the same result. */
function folded(value: unknown): unknown {
  return typeof value === 'string' ? value.replaceAll(/\s/g, '').toLowerCase() : value;
}
