/** Checks the definitions and orders of clients, and converts them in both directions. */
import {
  decodeValue,
  durationMsMax,
  encodeValue,
  eventTag,
  type FieldPath,
  fieldPathLengthMax,
  identityOfValue,
  keyOf,
  limits,
  manyMax,
  parseFieldPath,
  parseRate,
  rateText,
  scheduleTag,
  type Value,
  valueText,
} from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { tagBytesMax, tagsMax } from '../../base/limits.ts';
import { isLimit } from '../../core/partition/grid/definition.ts';
import type { Order } from '../../schema/gen/coordination.ts';
import type { Definition, Limit, Weight } from '../../schema/gen/log.ts';
import { checkLength, reject } from './rejected.ts';

/** Maximum number of fields in a key. */
const keyFieldsMax = 8;
/** Maximum weight of a key, and length of its name in characters. */
const weightMax = { weight: 1_000, characters: 64 };

/** Throws RejectedError. */
export function fieldPathOf(text: string, field: string): FieldPath {
  const message = `must be the position of a field from 0 to ${limits.arityMax - 1}, or a path into a record such as "4.email", with up to ${fieldPathLengthMax} characters, got ${valueText(text)}`;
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
  const definition: Definition = {
    tags: tagsOf(message.tags, 'definition.tags'),
    key: message.key.map((text) => fieldPathOf(text, 'definition.key')),
    isUnique: unique,
    isOrdered: ordered,
    isFair: fair,
    weights: message.weights.map(weightOf).sort((one, other) => (one.key < other.key ? -1 : 1)),
    priority:
      message.priority === '' ? undefined : fieldPathOf(message.priority, 'definition.priority'),
    total: limitOf(concurrency?.total, rate?.total, 'definition.rate.total'),
    perKey: limitOf(concurrency?.perKey, rate?.perKey, 'definition.rate.per_key'),
    forbidsSplit: message.forbidsSplit || undefined,
    version: message.version || 1,
    salt: crypto.getRandomValues(new Uint32Array(1))[0],
  };
  const problem = contradiction(definition);
  return problem === undefined ? definition : reject('DEFINITION_INVALID', 'definition', problem);
}

function contradiction(definition: Definition): string | undefined {
  const { key, isUnique, isOrdered, isFair, weights, priority, perKey } = definition;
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

function limitOf(atOnce = 0, rate = '', field: string): Limit {
  if (rate === '') return { atOnce, max: 0, perMs: 0 };
  const parsed = parseRate(rate);
  if (parsed !== undefined && parsed.perMs <= durationMsMax) return { atOnce, ...parsed };
  const message = `must be a number of jobs and a period in ms, s, m, h or d, such as "5/s" or "100/10m", got ${valueText(rate)}`;
  return reject('REQUEST_INVALID', field, message);
}

export function definitionMessage(definition: Definition): contract.DefinitionInit {
  const { tags, key, isUnique, isOrdered, isFair, weights, priority, total, perKey, version } =
    definition;
  return {
    tags: tags.map((tag) => encodeValue(tag)),
    key: key.map(({ text }) => text),
    unique: isUnique,
    ordered: isOrdered,
    fair: isFair,
    weights,
    priority: priority?.text,
    concurrency: { total: total.atOnce, perKey: perKey.atOnce },
    rate: { total: rateText(total), perKey: rateText(perKey) },
    forbidsSplit: definition.forbidsSplit,
    version,
  };
}
