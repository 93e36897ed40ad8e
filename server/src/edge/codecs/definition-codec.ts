/** Checks the definitions and orders of clients, and converts them in both directions. */
import {
  decodeValue,
  durationOfMs,
  encodeValue,
  eventTag,
  type FieldPath,
  fieldNamePattern,
  fieldPathLengthMax,
  identityOfValue,
  Kind,
  keyOf,
  limits,
  listedValuesMax,
  manyMax,
  parseFieldPath,
  positionalPath,
  scheduleTag,
  type Value,
  valueText,
} from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { tagBytesMax, tagsMax } from '../../base/limits.ts';
import { isLimit } from '../../core/partition/grid/definition.ts';
import { NamedFields } from '../../core/partition/grid/fields.ts';
import type { Order } from '../../schema/gen/coordination.ts';
import type { Definition, FieldDefinition, Limit, Weight } from '../../schema/gen/log.ts';
import { describeRejection } from '../../schema/rejections.ts';
import { checkLength, durationMs, reject } from './rejected.ts';

/** Maximum number of fields in a key. */
const keyFieldsMax = 8;
/** Maximum weight of a key, and length of its name in characters. */
const weightMax = { weight: 1_000, characters: 64 };

/** Maximum number of jobs in the period of a rate. */
const rateCountMax = 999_999_999;

/** Throws RejectedError. */
export function fieldPathOf(text: string, field: string): FieldPath {
  const message = `must be the position of a field from 0 to ${limits.arityMax - 1}, or a path into a record such as "4.email", with up to ${fieldPathLengthMax} characters, got ${valueText(text)}; a name needs a definition with fields`;
  return parseFieldPath(text) ?? reject('REQUEST_INVALID', field, message);
}

/** Throws RejectedError. */
export function orderOf(order: contract.Order | null): Order | undefined {
  if (order === null) return undefined;
  return { field: fieldPathOf(order.field, 'order.field'), isDescending: order.descending };
}

/** Decodes tags that definitions and groups can name. Throws RejectedError. */
export function tagsOf(encoded: readonly Uint8Array[], field: string): readonly Value[] {
  const fail = (message: string): never => reject('REQUEST_INVALID', field, message);
  checkLength(field, encoded.length, [1, tagsMax], 'tags');
  const checkSize = (bytes: number): void => {
    if (bytes > tagBytesMax)
      fail(
        `an encoded tag needs ${bytes} bytes, limit ${tagBytesMax}; use a string of at most 128 bytes`,
      );
  };
  const names = new Set<string>();
  return encoded.map((bytes) => {
    checkSize(bytes.length);
    const tag = decodeValue(bytes.slice());
    // An equal tag can have floats instead of its ints. That adds less than the size of its key encoding.
    if (Array.isArray(tag) || tag instanceof Map) checkSize(bytes.length + keyOf(tag).length);
    if (tag === eventTag || tag === scheduleTag)
      fail(`the tag ${tag} belongs to the servers; use another one`);
    if (names.has(identityOfValue(tag))) fail(`has the tag ${valueText(tag)} twice`);
    names.add(identityOfValue(tag));
    return tag;
  });
}

/** Throws RejectedError. */
export function definitionOf(message: contract.Definition | null): Definition {
  if (message === null) reject('REQUEST_INVALID', 'definition', 'missing');
  const { unique, ordered, fair, concurrency, rate } = message;
  checkLength('definition.fields', message.fields.length, [0, limits.arityMax - 1], 'fields');
  const fields = message.fields.map(fieldDefinitionOf);
  const definition: Definition = {
    tags: tagsOf(message.tags, 'definition.tags'),
    fields,
    key: message.keyFields.map((text) => namedPathOf(fields, text, 'definition.key_fields')),
    isUnique: unique,
    isOrdered: ordered,
    isFair: fair,
    weights: message.weights.map(weightOf).sort((one, other) => (one.key < other.key ? -1 : 1)),
    priority:
      message.priorityField === ''
        ? undefined
        : namedPathOf(fields, message.priorityField, 'definition.priority_field'),
    total: limitOf(concurrency?.total, rate?.total, 'definition.rate.total'),
    perKey: limitOf(concurrency?.perKey, rate?.perKey, 'definition.rate.per_key'),
    // No partition could know the first waiter of a tag that has split.
    forbidsSplit: message.forbidsSplit || message.forbidsOvertaking || undefined,
    forbidsOvertaking: message.forbidsOvertaking || undefined,
    version: message.version || 1,
    salt: crypto.getRandomValues(new Uint32Array(1))[0],
  };
  const problem = contradiction(definition) ?? fieldContradiction(definition);
  return problem === undefined ? definition : reject('DEFINITION_INVALID', 'definition', problem);
}

function contradiction(definition: Definition): string | undefined {
  const { tags, key, isUnique, isOrdered, isFair, weights, priority, perKey } = definition;
  const uses = Object.entries({
    unique: isUnique,
    ordered: isOrdered,
    fair: isFair,
    perKey: isLimit(perKey),
  });
  const [needsKey] = uses.find(([, isSet]) => isSet) ?? [];
  if (key.length === 0 && needsKey !== undefined) {
    const whole =
      needsKey === 'ordered' ? '. To keep all jobs of the tag in one order, use key: 0' : '';
    return `${needsKey} needs a key; add for example key: 1${whole}`;
  }
  // Tags that share a definition can each have a tuple with the same key.
  const [comparesJobs] =
    Object.entries({
      ordered: isOrdered,
      fair: isFair,
      'concurrency.perKey': perKey.atOnce > 0,
    }).find(([, isSet]) => isSet) ?? [];
  if (isUnique && tags.length === 1 && comparesJobs !== undefined)
    return `${comparesJobs} has no effect with unique, because each key has only one job; remove one of them`;
  if (key.length > keyFieldsMax) return `the key has ${key.length} fields, limit ${keyFieldsMax}`;
  if (new Set(key.map(({ text }) => text)).size < key.length) return 'the key has a field twice';
  // The key of a tuple would contain the inner value again for each record around it.
  const inner = key.find(({ text }) => key.some((outer) => text.startsWith(`${outer.text}.`)));
  if (inner !== undefined)
    return `field ${inner.text} is inside another field of the key; remove it`;
  if (priority?.field === 0) return 'field 0 is the tag, so it cannot be the priority';
  if (weights.length > 0 && !isFair) return 'weights need fair: true';
  if (weights.length > manyMax) return `there are ${weights.length} weights, limit ${manyMax}`;
  const twice = weights.find((each, at) => each.key === weights[at + 1]?.key);
  return twice && `the key ${valueText(twice.key)} has two weights`;
}

function fieldContradiction(definition: Definition): string | undefined {
  const { tags, fields, key, priority } = definition;
  if (fields.length === 0) return undefined;
  if (tags.length > 1)
    return 'tags that share a definition cannot have named fields; use one tag with a field for the kind of job';
  const twice = fields.find(({ name }, at) => fields.findIndex((each) => each.name === name) < at);
  if (twice !== undefined) return `two fields are called ${twice.name}`;
  // A missing field and null would be different keys.
  const nullable = key.map(({ field }) => fields[field - 1]).find((field) => field?.isNullable);
  if (nullable !== undefined)
    return `field ${nullable.name} is part of the key, so it cannot be nullable`;
  const named = new NamedFields(definition);
  const [mismatch] = [
    ...key.flatMap((path) => named.checkPath(path) ?? []),
    ...(priority ? [named.checkNumber(priority)] : []),
  ];
  return mismatch && describeRejection(mismatch).message;
}

/** Bytes of the name of a field in UTF-8. PostgreSQL would shorten a longer name of a column. */
const fieldNameBytesMax = 63;
const fieldName = new RegExp(`^${fieldNamePattern}$`, 'u');

function fieldDefinitionOf(message: contract.FieldDefinition): FieldDefinition {
  const { name, kind, nullable, values } = message;
  const fail = (text: string): never => reject('REQUEST_INVALID', 'definition.fields', text);
  if (Buffer.byteLength(name) > fieldNameBytesMax || !fieldName.test(name))
    fail(
      `a name must have 1 to ${fieldNameBytesMax} bytes of letters, digits, _ and $, and cannot begin with a digit, got ${valueText(name)}`,
    );
  if (name === '__proto__')
    fail('a field cannot be called __proto__, because JavaScript reserves it; use another name');
  if (kind === Kind.NULL)
    fail(`field ${name} could only be null; give it a kind, and make it nullable`);
  if (values.length > 0 && kind !== Kind.STRING)
    fail(`field ${name} has values, so it must be a string`);
  if (
    values.length > listedValuesMax.count ||
    values.some((each) => Buffer.byteLength(each) > listedValuesMax.bytes)
  )
    fail(
      `field ${name} can have up to ${listedValuesMax.count} values of up to ${listedValuesMax.bytes} bytes; make it a plain string`,
    );
  return { name, kind, isNullable: nullable, values: [...new Set(values)].sort() };
}

/** Like `fieldPathOf`, but the path can begin with the name of a field. */
function namedPathOf(fields: readonly FieldDefinition[], text: string, field: string): FieldPath {
  const names = fields.map(({ name }) => name);
  const path = names.length === 0 ? text : positionalPath(names, text);
  const message = `must be one of the fields ${names.join(', ')}, got ${valueText(text)}`;
  return fieldPathOf(path ?? reject('REQUEST_INVALID', field, message), field);
}

function weightOf({ key, weight }: contract.Weight): Weight {
  if (
    weight >= 1 &&
    weight <= weightMax.weight &&
    key.length >= 1 &&
    key.length <= weightMax.characters
  )
    return { key, weight };
  const message = `needs keys of 1 to ${weightMax.characters} characters and weights from 1 to ${weightMax.weight}, got ${valueText(key)}: ${weight}`;
  return reject('REQUEST_INVALID', 'definition.weights', message);
}

function limitOf(atOnce = 0, rate: contract.Rate | null = null, field: string): Limit {
  if (rate === null) return { atOnce, max: 0, perMs: 0 };
  if (rate.count < 1 || rate.count > rateCountMax)
    reject('REQUEST_INVALID', `${field}.count`, `must be 1 to ${rateCountMax}, got ${rate.count}`);
  if (rate.period === null) reject('REQUEST_INVALID', `${field}.period`, 'missing');
  return { atOnce, max: rate.count, perMs: durationMs(rate.period, `${field}.period`, 1) };
}

function rateMessage({ max, perMs }: Limit): contract.RateInit | undefined {
  return max === 0 ? undefined : { count: max, period: durationOfMs(perMs) };
}

export function definitionMessage(definition: Definition): contract.DefinitionInit {
  const { tags, key, isUnique, isOrdered, isFair, weights, priority, total, perKey, version } =
    definition;
  return {
    tags: tags.map((tag) => encodeValue(tag)),
    fields: definition.fields.map(({ name, kind, isNullable, values }) => ({
      name,
      kind: kind as contract.Kind,
      nullable: isNullable,
      values,
    })),
    keyFields: key.map(({ text }) => text),
    unique: isUnique,
    ordered: isOrdered,
    fair: isFair,
    weights,
    priorityField: priority?.text,
    concurrency: { total: total.atOnce, perKey: perKey.atOnce },
    rate: { total: rateMessage(total), perKey: rateMessage(perKey) },
    forbidsSplit: definition.forbidsSplit,
    forbidsOvertaking: definition.forbidsOvertaking,
    version,
  };
}
