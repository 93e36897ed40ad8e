/** The definition of a tag: its type, and its messages. The server checks what the options mean. */
import {
  decodeValue,
  durationMsMax,
  encodeValue,
  kindNames,
  msOfDuration,
  parseRate,
  rateText,
  toRate,
} from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import {
  type CallOptions,
  type Checks,
  checkedCount,
  checkField,
  checkFlag,
  checkOptions,
  type Field,
  rejectOption,
  shown,
} from '../base/options.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { Naming } from '../tuples/named-fields.ts';
import { isSchema } from '../tuples/schema.ts';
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
   *
   * A field can also have a synchronous Standard Schema, such as `z.email()`. The SDK runs it at each write and read.
   */
  readonly fields?: FieldTypes | readonly FieldDefinition[];
  /** The field that identifies a record or groups jobs, or a list of up to 8 fields. */
  readonly key?: Field | readonly Field[];
  /** No two tuples can have the same key. `put`, `get` and `delete` need this. */
  readonly unique?: boolean;
  /** The jobs of a key run one at a time, the oldest first. */
  readonly ordered?: boolean;
  /** The next job belongs to the key with the fewest running jobs. Keys with equal numbers take turns. */
  readonly fair?: boolean;
  /** With `fair`: the share of up to 1,000 keys, from 1 to 1,000, by the first field of the key. Default: 1. */
  readonly weights?: Readonly<Record<string, number>>;
  /** The field with a job's priority. Higher numbers run first. A job without a number there has 0. */
  readonly priority?: Field;
  /** How many jobs can run at the same time, across all workers. */
  readonly concurrency?: Limits<number>;
  /** How many jobs can start within any period, such as `'5/s'`, `'1/250ms'` or `'1000/d'`. */
  readonly rate?: Limits<string>;
  /**
   * False keeps the tag in one partition. By default, a busy or large tag splits between its keys, and jobs
   * can then overtake a few others.
   */
  readonly split?: boolean;
  /**
   * By default, later waiters overtake one that needs more than is available. Set false to make them wait behind it,
   * so that large requests cannot starve. False implies `split: false`.
   */
  readonly overtake?: boolean;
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
  const parsed = typeof rate === 'string' ? parseRate(rate) : undefined;
  if (parsed !== undefined && parsed.perMs <= durationMsMax) return;
  const wanted = "a number of jobs and a period in ms, s, m, h or d, such as '5/s' or '100/10m'";
  rejectOption(name, rate, wanted);
}

const definitionChecks: Checks<Definition> = {
  fields: (name, fields: object) => {
    if (isSchema(fields))
      rejectOption(name, 'one schema', 'a schema for each field, such as schema.shape in Zod');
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
  overtake: checkFlag,
  version: checkPositive,
};

/** See `Space.define`. */
export function define(
  calls: SpaceCalls,
  tag: unknown,
  definition: Definition,
  options: CallOptions | undefined,
): Promise<unknown> {
  checkOptions(definition ?? null, definitionChecks, 'definition');
  const { fields, key = [] } = definition;
  const naming = fields && new Naming([tag as Value].flat()[0] as Value, fields, [key].flat());
  const message = toDefinitionMessage(tag as Writable, definition, naming?.definitions);
  return calls.send('define', { definition: message }, options, ({ newer }) => {
    if (newer !== null) warnOfNewer(calls.spaceName, toTagDefinition(newer));
    return naming?.toType();
  });
}

function warnOfNewer(space: string, { tags, ...kept }: TagDefinition): void {
  const text = `tag ${tags.map(shown).join(', ')} of space ${space} keeps its newer definition ${shown(kept)}`;
  process.emitWarning(`${text}; to replace it, pass version ${kept.version + 1}`, 'TupletWarning');
}

function toDefinitionMessage(
  tags: Writable | readonly Writable[],
  { key = [], weights = {}, priority = '', rate, split, overtake, ...others }: Definition,
  fields: readonly FieldDefinition[] = [],
): contract.DefinitionInit {
  return {
    ...others,
    tags: (Array.isArray(tags) ? tags : [tags]).map((tag) => encodeValue(toStored(tag))),
    fields: fields.map((each) => ({
      ...each,
      kind: kindNames.indexOf(each.kind) as contract.Kind,
    })),
    keyFields: [key].flat().map(String),
    weights: Object.entries(weights).map(([name, weight]) => ({ key: name, weight })),
    priorityField: String(priority),
    rate: { total: toRate(rate?.total), perKey: toRate(rate?.perKey) },
    forbidsSplit: split === false,
    forbidsOvertaking: overtake === false,
  };
}

function toRateText(rate: contract.Rate | null | undefined): string | undefined {
  return rate?.period ? rateText({ max: rate.count, perMs: msOfDuration(rate.period) }) : undefined;
}

export function toTagDefinition(message: contract.Definition): TagDefinition {
  const {
    tags,
    fields: named,
    keyFields: key,
    weights,
    priorityField: priority,
    concurrency,
    rate,
    forbidsSplit,
    forbidsOvertaking,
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
    rate: withoutUnset({ total: toRateText(rate?.total), perKey: toRateText(rate?.perKey) }),
  };
  return {
    tags: tags.map((tag) => fromStored(decodeValue(tag))),
    ...withoutUnset(options),
    ...(forbidsOvertaking ? { overtake: false } : forbidsSplit && { split: false }),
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
