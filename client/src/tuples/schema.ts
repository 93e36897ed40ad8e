/** Checks the values of a named field with a validator such as Zod, Valibot or ArkType. */
import { isDeepStrictEqual } from 'node:util';
import { isDate } from 'node:util/types';
import {
  decodeValue,
  type KindName,
  listedValuesMax,
  type MatcherSpec,
  Timestamp,
} from '@tuplet/proto';
import { errorFor, messageOf, type TupletError } from '../base/error.ts';
import { farthestSum, isRange } from './sums.ts';
import {
  carrying,
  restored,
  type Unknown,
  unknownFor,
  unknownIn,
  withoutUnknown,
} from './unknown-keys.ts';
import { dateOf, fromStored, isRecord, mapValues, valueBytes, type Writable } from './value.ts';

/** The part of version 1 of https://standardschema.dev that the SDK uses. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1;
    readonly validate: (value: unknown) => Result<Output> | Promise<Result<Output>>;
    /** Only in validators that also implement Standard JSON Schema. */
    readonly jsonSchema?: { readonly output: (options: never) => Record<string, unknown> };
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type Result<Output = unknown> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The parts of a JSON Schema that decide the kind of a field. */
interface JsonSchema {
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly JsonSchema[];
  readonly $ref?: string;
  readonly $defs?: Readonly<Record<string, JsonSchema>>;
}

/** A field's definition without its name. */
interface FieldKind {
  readonly kind: KindName;
  readonly nullable?: boolean;
  readonly values?: readonly string[];
}

const jsonKinds: Readonly<Record<string, KindName>> = {
  boolean: 'bool',
  integer: 'int',
  number: 'number',
  string: 'string',
  array: 'list',
  object: 'record',
};

export function isSchema(value: unknown): value is StandardSchema {
  return typeof (value as Partial<StandardSchema>)?.['~standard']?.validate === 'function';
}

/** The output of a field's schema. */
export interface Parsed {
  readonly value: unknown;
  /** Undefined if the stored value has no unknown keys. */
  readonly unknown: Unknown | undefined;
}

/** The schema of one field. Its methods throw FIELD_MISMATCH with the path of the first issue. */
export class FieldSchema {
  readonly #schema: StandardSchema;
  readonly #name: string;
  readonly #tag: string;
  readonly #owner: string;

  constructor(schema: StandardSchema, name: string, tag: unknown) {
    this.#schema = schema;
    this.#name = name;
    this.#tag = JSON.stringify(tag);
    this.#owner = `${this.#tag} ${name}`;
  }

  /** What the server checks. Programs in other languages must define the same. */
  kind(): FieldKind {
    const nullable = [undefined, null].some((value) => isEmpty(this.#run(value)));
    return { ...kindOf(this.#jsonSchema()), ...(nullable && { nullable }) };
  }

  #jsonSchema(): JsonSchema {
    // Without these options, Zod and ArkType reject a schema with a Date anywhere inside.
    const libraryOptions = { unrepresentable: 'any', fallback: () => ({}) };
    const options = { target: 'draft-2020-12', libraryOptions };
    try {
      return this.#schema['~standard'].jsonSchema?.output(options as never) ?? {};
    } catch {
      return {};
    }
  }

  /** The schema's output for a value of the program. `inTuple` is what its tuple carries for this field. */
  parse(given: unknown, inTuple?: Unknown): Parsed {
    const output = this.#stableOutput(given);
    return parsed(output, this.#unknownFor(given, output, inTuple));
  }

  /** What to store for a value of the program. */
  write(given: unknown, inTuple?: Unknown): Writable {
    const output = this.#stableOutput(given) ?? null;
    const unknown = this.#unknownFor(given, output, inTuple);
    if (unknown?.path === undefined) return output as Writable;
    const keys = new Set<string>();
    const isHarmless = (keeps: (key: string) => boolean): boolean => {
      const whole = restored(output, unknown, { keeps, list: (list) => list });
      const again = this.#validateStored(this.#readBack(whole));
      return (
        !again.issues && isDeepStrictEqual(this.#readBack(again.value), this.#readBack(output))
      );
    };
    // This pass keeps all keys, and collects their names.
    if (!isHarmless((key) => keys.add(key).has(key))) {
      // A schema that migrates an entry also removes it. That entry would overwrite its successor at the next read.
      for (const key of keys) if (!isHarmless((other) => other === key)) keys.delete(key);
      if (!isHarmless((key) => keys.has(key))) keys.clear();
    }
    return restored(output, unknown, {
      keeps: (key) => keys.has(key),
      list: (list, { path: lost, list: stored, read }, path) => {
        if (read && Buffer.compare(read, valueBytes(list)) === 0) return stored;
        const message = `add that key to the schema, or use a loose object such as z.looseObject`;
        const problem = `is a changed list, whose stored elements would lose the key ${lost?.slice(1)}`;
        throw this.#mismatch(problem, [{ message, path }], given);
      },
    }) as Writable;
  }

  /** The schema's output for a stored value. */
  read(stored: unknown): Parsed {
    const input = withDates(stored);
    const problem = 'has a stored value that no longer fits its schema';
    const output = withDatesOf(input, this.#output(this.#validateStored(input), problem, input));
    return parsed(output, unknownIn(input, output, this.#owner));
  }

  /** Whether each sum fits, if the value fits both the schema and the template's matcher. */
  acceptsEachSum(matcher: MatcherSpec | undefined, delta: number | bigint): boolean {
    const farthest = isRange(this.#schema) ? farthestSum(matcher, delta) : undefined;
    return farthest !== undefined && this.#run(farthest).issues === undefined;
  }

  checkedSum(sum: number | bigint): number | bigint {
    this.#output(this.#run(sum), `would become ${sum}, which does not fit its schema`, sum);
    return sum;
  }

  #unknownFor(given: unknown, output: unknown, inTuple: Unknown | undefined): Unknown | undefined {
    const atPath = inTuple?.owner === this.#owner ? inTuple : undefined;
    return unknownFor(given, output, this.#owner, atPath);
  }

  /** Each read runs the schema again. So it must accept its own output, and must not change it a second time. */
  #stableOutput(given: unknown): unknown {
    const result = this.#validateGiven(withoutUnknown(given));
    const output = this.#output(result, 'does not fit its schema', given);
    const stored = this.#readBack(output);
    const unstable = 'cannot be stored, because its schema would';
    const rejects = `${unstable} reject it at the next read`;
    const again = this.#output(this.#validateStored(stored), rejects, stored);
    if (isDeepStrictEqual(this.#readBack(again), stored)) return withDatesOf(given, output);
    const issues = [{ message: 'move the transformation out of the schema' }];
    throw this.#mismatch(`${unstable} change it at each read`, issues, given);
  }

  #output(result: Result, problem: string, value: unknown): unknown {
    if (result.issues !== undefined) throw this.#mismatch(problem, result.issues, value);
    return result.value;
  }

  /** Null and undefined can stand for each other, but only if the schema then returns one of them. */
  #validateGiven(value: unknown): Result {
    const result = this.#run(value);
    if ((value ?? null) !== null || isEmpty(result)) return result;
    // A default.
    if (value === undefined && result.issues === undefined) return result;
    const other = this.#run(value === null ? undefined : null);
    return isEmpty(other) ? other : result;
  }

  /** A tuple stores a missing value as null, so null can get a default. */
  #validateStored(value: unknown): Result {
    const result = this.#run(value);
    if (value !== null || isEmpty(result)) return result;
    const missing = this.#run(undefined);
    return missing.issues === undefined ? missing : result;
  }

  /** A value as the schema gets it after it was stored. */
  #readBack(value: unknown): unknown {
    try {
      return withDates(fromStored(decodeValue(valueBytes(value ?? null))));
    } catch (error) {
      throw this.#mismatch('cannot be stored', [{ message: messageOf(error) }], value);
    }
  }

  #run(value: unknown): Result {
    let result: Result | Promise<Result>;
    try {
      result = this.#schema['~standard'].validate(value);
    } catch (error) {
      return { issues: [{ message: `the schema threw ${messageOf(error)}` }] };
    }
    if ('then' in result) {
      // Zod also returns a promise if a check throws.
      result.catch(() => {});
      return {
        issues: [{ message: 'the schema threw, or is asynchronous; use a synchronous one' }],
      };
    }
    const isCoerced = !result.issues && isCoercedFrom(value, result.value);
    return isCoerced ? { issues: [{ message: 'it is missing' }] } : result;
  }

  #mismatch(problem: string, issues: readonly Issue[], value: unknown): TupletError {
    const { path = [], message } = issues[0] ?? {};
    const keys = Array.from(path, (part) => (typeof part === 'object' ? part.key : part));
    const steps = keys.map((key) => (typeof key === 'number' ? `[${key}]` : `.${String(key)}`));
    const field = this.#name + steps.join('');
    const text = `field ${field} of tag ${this.#tag} ${problem}: ${message}`;
    return errorFor('FIELD_MISMATCH', text, { field, cause: { issues, value } });
  }
}

function parsed(output: unknown, found: Unknown | undefined): Parsed {
  const unknown = found?.path === undefined ? undefined : found;
  return { value: carrying(output, unknown), unknown };
}

/** Whether the output is what `String` or `Date` make of a missing value. No schema means to store that. */
function isCoercedFrom(value: unknown, output: unknown): boolean {
  if (value === null && isDate(output)) return output.getTime() === 0;
  return (value ?? null) === null && output === String(value);
}

function isEmpty(result: Result): boolean {
  return result.issues === undefined && (result.value ?? null) === null;
}

/** The kind of all values other than null. */
function kindOf(schema: JsonSchema): FieldKind {
  const members = membersOf(schema, schema.$defs ?? {}).filter(({ type }) => type !== 'null');
  const lists = members.map((each) => ('const' in each ? [each.const] : each.enum));
  if (lists.length > 0 && !lists.includes(undefined)) {
    const listed = [...new Set(lists.flat())].filter((value) => value !== null);
    if (listed.every(Number.isInteger)) return { kind: 'int' };
    if (listed.every((value) => typeof value === 'string')) {
      const fits = (value: string): boolean => Buffer.byteLength(value) <= listedValuesMax.bytes;
      const isShort = listed.length <= listedValuesMax.count && listed.every(fits);
      return { kind: 'string', ...(isShort && { values: listed }) };
    }
  }
  const [{ type = [] } = {}, ...others] = members;
  const name = String([type].flat().filter((each) => each !== 'null'));
  return { kind: (others.length === 0 && jsonKinds[name]) || 'any' };
}

/** The alternatives of a union, or the schema itself. Follows each reference once. */
function membersOf(schema: JsonSchema, named: Readonly<Record<string, JsonSchema>>): JsonSchema[] {
  if (schema.$ref === undefined)
    return schema.anyOf?.flatMap((each) => membersOf(each, named)) ?? [schema];
  const { [schema.$ref.replace('#/$defs/', '')]: target = {}, ...others } = named;
  return membersOf(target, others);
}

/** Validators know only Date. */
function withDates(value: unknown): unknown {
  if (value instanceof Timestamp) return dateOf(value);
  if (Array.isArray(value)) return value.map(withDates);
  if (!isRecord(value)) return value;
  return mapValues(value, withDates);
}

/** Undoes the copies that a schema has made of Dates, because the originals can know their microseconds: see `dateOf`. */
function withDatesOf(input: unknown, output: unknown): unknown {
  if (isDate(input) && isDate(output) && input.getTime() === output.getTime()) return input;
  if (Array.isArray(input) && Array.isArray(output))
    return output.map((each, at) => withDatesOf(input[at], each));
  if (!isRecord(input) || !isRecord(output)) return output;
  return mapValues(output, (each, key) => withDatesOf(input[key], each));
}
