/** The definition of a tag: its type, and its messages. The server checks what the options mean. */
import { decodeValue, encodeValue, kindNames } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import {
  type Checks,
  checkedCount,
  checkField,
  checkFlag,
  checkOptions,
  type Field,
  rejectOption,
} from '../calls/options.ts';
import type { FieldDefinition, FieldTypes } from '../tuples/tuple-type.ts';
import { fromStored, toStored, type Value, type Writable } from '../tuples/value.ts';

/** A limit for all keys together, for each key, or both. */
export interface Limits<Limit> {
  readonly total?: Limit;
  readonly perKey?: Limit;
}

/** The fields, the key, the order and the limits of a tag. All options combine. */
export interface Definition {
  /**
   * The names and kinds of the fields after the tag, such as `{ id: t.int, note: t.nullable(t.string) }`, or a list that
   * `definitions` has returned. The server then rejects tuples, keys and templates that contradict them with
   * FIELD_MISMATCH. A higher version can add nullable fields at the end.
   */
  readonly fields?: FieldTypes | readonly FieldDefinition[];
  /** The field that says which tuples belong together, or a list of up to 8. */
  readonly key?: Field | readonly Field[];
  /** At most one tuple has each key. `put`, `get` and `delete` need this. */
  readonly unique?: boolean;
  /** The jobs of a key run one at a time, the oldest first. */
  readonly ordered?: boolean;
  /** The next job belongs to the key with the fewest running jobs. Keys with equal numbers take turns. */
  readonly fair?: boolean;
  /** With `fair`: the share of up to 1,000 keys, from 1 to 1,000, by the first field of the key. Default: 1. */
  readonly weights?: Readonly<Record<string, number>>;
  /** The field with a job's priority. Higher numbers run first. A job without a number there has 0. */
  readonly priority?: Field;
  /** How many jobs can run at the same time, on all workers together. */
  readonly concurrency?: Limits<number>;
  /** How many jobs can start within any period, such as `'5/s'`, `'1/250ms'` or `'1000/d'`. */
  readonly rate?: Limits<string>;
  /**
   * False keeps the tag in one partition. By default, a busy or large tag splits between its keys, and jobs
   * can then overtake a few others.
   */
  readonly split?: boolean;
  /** Only a higher version replaces a definition. Default: 1. */
  readonly version?: number;
}

/** A definition that is in force. It has only the options that are set. `key` and `priority` are positions. */
export interface TagDefinition extends Definition {
  /** One tag, or several that share the order and the limits. */
  readonly tags: readonly Value[];
  readonly fields?: readonly FieldDefinition[];
  readonly version: number;
}

function checkPositive(name: string, count: number): void {
  checkedCount(name, count, [1, 2 ** 32 - 1]);
}

function checkRate(name: string, rate: string): void {
  if (typeof rate !== 'string' || rate === '') rejectOption(name, rate, "a text such as '5/s'");
}

export const definitionChecks: Checks<Definition> = {
  fields: (name, fields: object) => {
    const isListed =
      Array.isArray(fields) && fields.every((each) => kindNames.includes(each?.kind));
    if (!isListed && (typeof fields !== 'object' || fields === null || Array.isArray(fields)))
      rejectOption(name, fields, 'an object such as { id: t.int, name: t.string }');
  },
  key: (name, key) => {
    for (const field of [key].flat()) checkField(name, field);
  },
  unique: checkFlag,
  ordered: checkFlag,
  fair: checkFlag,
  weights: (name, weights: Readonly<Record<string, number>>) => {
    if (Object.getPrototypeOf(weights ?? 0) !== Object.prototype)
      rejectOption(name, weights, 'an object such as { acme: 3 }');
    for (const weight of Object.values(weights)) checkPositive(name, weight);
  },
  priority: checkField,
  concurrency: (name, limits: Limits<number>) =>
    checkOptions(limits, { total: checkPositive, perKey: checkPositive }, name),
  rate: (name, limits: Limits<string>) =>
    checkOptions(limits, { total: checkRate, perKey: checkRate }, name),
  split: checkFlag,
  version: checkPositive,
};

export function toDefinitionMessage(
  tags: Writable | readonly Writable[],
  { key = [], weights = {}, priority = '', split, ...others }: Definition,
  fields: readonly FieldDefinition[] = [],
): contract.DefinitionInit {
  return {
    ...others,
    tags: (Array.isArray(tags) ? tags : [tags]).map((tag) => encodeValue(toStored(tag))),
    fields: fields.map((each) => ({
      ...each,
      kind: kindNames.indexOf(each.kind) as contract.Kind,
    })),
    key: [key].flat().map(String),
    weights: Object.entries(weights).map(([name, weight]) => ({ key: name, weight })),
    priority: String(priority),
    forbidsSplit: split === false,
  };
}

export function toTagDefinition(message: contract.Definition): TagDefinition {
  const {
    tags,
    fields: named,
    key,
    weights,
    priority,
    concurrency,
    rate,
    forbidsSplit,
    version,
    ...flags
  } = message;
  const fields = key.map(toField);
  const options = {
    fields: named.length > 0 && named.map(toFieldDefinition),
    key: fields.length > 1 ? fields : fields[0],
    ...flags,
    weights: withoutUnset(Object.fromEntries(weights.map((each) => [each.key, each.weight]))),
    priority: priority === '' ? undefined : toField(priority),
    concurrency: withoutUnset({
      total: concurrency?.total || undefined,
      perKey: concurrency?.perKey || undefined,
    }),
    rate: withoutUnset({ total: rate?.total || undefined, perKey: rate?.perKey || undefined }),
  };
  return {
    tags: tags.map((tag) => fromStored(decodeValue(tag))),
    ...withoutUnset(options),
    ...(forbidsSplit && { split: false }),
    version,
  };
}

function toFieldDefinition({
  name,
  kind,
  nullable,
  values,
}: contract.FieldDefinition): FieldDefinition {
  return {
    name,
    kind: kindNames[kind],
    ...(nullable && { nullable }),
    ...(values.length > 0 && { values }),
  };
}

function toField(text: string): Field {
  return text.includes('.') ? text : Number(text);
}

/** Undefined if no option is set. */
function withoutUnset(options: object): object | undefined {
  const set = Object.entries(options).filter(([, value]) => value !== undefined && value !== false);
  return set.length === 0 ? undefined : Object.fromEntries(set);
}
