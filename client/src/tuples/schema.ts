/** Checks the values of a named field with a validator such as Zod, Valibot or ArkType. */
import { isDeepStrictEqual } from 'node:util';
import { type KindName, Timestamp } from '@tuplet/proto';
import { errorFor, messageOf, type TupletError } from '../base/error.ts';
import { hideUnknown, passUnknown, restoreUnknown } from './unknown-entries.ts';
import { dateOf, fromStored, isRecord, toStored, type Writable } from './value.ts';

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
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly Issue[] };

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

  /** The schema's output for a value of the program. */
  parse(given: unknown): unknown {
    return passUnknown(given, this.#stableOutput(given));
  }

  /** What to store for a value of the program. */
  write(given: unknown): Writable {
    const output = this.#stableOutput(given) ?? null;
    const whole = restoreUnknown(given, output, this.#owner);
    // A schema that migrates an entry also removes it. That entry would overwrite its successor at the next read.
    const again = this.#validate(readBack(whole));
    const isSame = !again.issues && isDeepStrictEqual(readBack(again.value), readBack(output));
    return (isSame ? whole : output) as Writable;
  }

  /** The schema's output for a stored value. */
  read(stored: unknown): unknown {
    const input = withDates(stored);
    const output = this.#output(input, 'has a stored value that no longer fits its schema');
    return hideUnknown(input, output, this.#owner);
  }

  /** Each read runs the schema again. So it must accept its own output, and must not change it a second time. */
  #stableOutput(given: unknown): unknown {
    const output = this.#output(given, 'does not fit its schema');
    const stored = readBack(output);
    const unstable = 'cannot be stored, because its schema would';
    const again = this.#output(stored, `${unstable} reject it at the next read`);
    if (isDeepStrictEqual(readBack(again), stored)) return output;
    const issues = [{ message: 'move the transformation out of the schema' }];
    throw this.#mismatch(`${unstable} change it at each read`, issues, given);
  }

  #output(value: unknown, problem: string): unknown {
    const result = this.#validate(value);
    if (result.issues !== undefined) throw this.#mismatch(problem, result.issues, value);
    return result.value;
  }

  /** A tuple stores a missing value as null, so each stands for the other. But no schema must coerce one into 0. */
  #validate(value: unknown): Result {
    const result = this.#run(value);
    if ((value ?? null) !== null || isEmpty(result)) return result;
    const other = this.#run(value === null ? undefined : null);
    const isBetter = value === null ? !other.issues : result.issues && isEmpty(other);
    return isBetter ? other : result;
  }

  #run(value: unknown): Result {
    let result: Result | Promise<Result>;
    try {
      result = this.#schema['~standard'].validate(value);
    } catch (error) {
      return { issues: [{ message: `the schema threw ${messageOf(error)}` }] };
    }
    if (!('then' in result)) return result;
    // Zod also returns a promise if a check throws.
    result.catch(() => {});
    return { issues: [{ message: 'the schema threw, or is asynchronous; use a synchronous one' }] };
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

function isEmpty(result: Result): boolean {
  return result.issues === undefined && (result.value ?? null) === null;
}

/** The kind of all values other than null. */
function kindOf({ type = [], anyOf, const: only, enum: values }: JsonSchema): FieldKind {
  const [member, ...others] = anyOf?.filter((each) => each.type !== 'null') ?? [];
  if (member !== undefined && others.length === 0) return kindOf(member);
  const listed = (only === undefined ? values : [only])?.filter((value) => value !== null);
  if (listed?.every((value) => typeof value === 'string'))
    return { kind: 'string', values: listed };
  const name = String([type].flat().filter((each) => each !== 'null'));
  return { kind: jsonKinds[name] ?? 'any' };
}

/** A value as a schema gets it after it was stored. Throws EncodeError. */
function readBack(value: unknown): unknown {
  return withDates(fromStored(toStored((value ?? null) as Writable)));
}

/** Validators know only Date. */
function withDates(value: unknown): unknown {
  if (value instanceof Timestamp) return dateOf(value);
  if (Array.isArray(value)) return value.map(withDates);
  if (!isRecord(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, withDates(each)]));
}
