/** What a definition means: which options it uses, how large it is, and the hash of a tuple's key. */

import {
  encodeValue,
  type FieldOffsets,
  type FieldPath,
  type Hash64,
  hashInto,
  keyOf,
  kindNames,
  type Meter,
  rateText,
  type Value,
  Writer,
  writePathKey,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import { type Definition, type Limit, writeDefinition } from '../../../schema/gen/log.ts';
import { levels } from '../../../schema/levels.ts';

/** What a definition counts besides its tags, fields and weights, in bytes. */
const definitionOverheadBytes = 1_024;

export const noLimit: Limit = { atOnce: 0, max: 0, perMs: 0 };

/** A definition without options. */
export function plainDefinition(tags: readonly Value[], version = 0): Definition {
  const flags = { isUnique: false, isOrdered: false, isFair: false };
  const limits = { total: noLimit, perKey: noLimit };
  return {
    tags,
    fields: [],
    key: [],
    ...flags,
    weights: [],
    priority: undefined,
    ...limits,
    version,
  };
}

export function isLimit({ atOnce, max }: Limit): boolean {
  return atOnce + max > 0;
}

/** Whether a definition can keep ready jobs from takes. */
export function holdsBack({ isOrdered, total, perKey }: Definition): boolean {
  return isOrdered || isLimit(total) || isLimit(perKey);
}

/** Whether takes can get another job than the oldest one. */
export function needsQueue(definition: Definition): boolean {
  return holdsBack(definition) || definition.isFair || definition.priority !== undefined;
}

/** Whether a definition only remembers its version. */
export function isPlain(definition: Definition): boolean {
  return definition.fields.length + definition.key.length === 0 && !needsQueue(definition);
}

/** Whether two definitions are equal, apart from their versions and what the server has added. */
export function areEqual(one: Definition, other: Definition): boolean {
  return encoded(one) === encoded(other);
}

/** Whether a definition serves some waiting jobs in another order than those that it replaces. */
export function changesOrder(replaced: readonly Definition[], definition: Definition): boolean {
  const orderOf = ({ priority, isFair, weights, key, tags }: Definition): string =>
    encoded({ ...plainDefinition([]), priority, ...(isFair && { isFair, weights, key, tags }) });
  const coversAll = replaced.flatMap(({ tags }) => tags).length >= definition.tags.length;
  const all = coversAll ? replaced : [...replaced, plainDefinition([])];
  return all.some((each) => orderOf(each) !== orderOf(definition));
}

/** Whether a definition has exactly these tags and this key. */
export function hasKeyOf(definition: Definition, other: Pick<Definition, 'tags' | 'key'>): boolean {
  const [its, wanted] = [definition, other].map(({ tags, key }) =>
    encoded({ ...plainDefinition(tags), key }),
  );
  return its === wanted;
}

function encoded(definition: Definition): string {
  const writer = new Writer();
  writer.level = levels.levelMax;
  // Tags are equal if their keys are: 1 is the same tag as 1.0.
  writeDefinition(writer, {
    ...definition,
    tags: definition.tags.map(keyOf),
    version: 0,
    salt: undefined,
  });
  return writer.view().join();
}

/** The argument of `define`, with only the options that are set. */
export function optionsOf(definition: Definition): object {
  const { key, weights, priority, total, perKey, version } = definition;
  const named = definition.fields.map(({ name, kind, isNullable, values }) =>
    withoutUnset({
      name,
      kind: kindNames[kind],
      nullable: isNullable,
      values: values.length > 0 && values,
    }),
  );
  const fields = key.map(fieldOf);
  const options = withoutUnset({
    fields: named.length > 0 && named,
    key: fields.length > 1 ? fields : fields[0],
    unique: definition.isUnique,
    ordered: definition.isOrdered,
    fair: definition.isFair,
    weights: withoutUnset(Object.fromEntries(weights.map((each) => [each.key, each.weight]))),
    priority: priority && fieldOf(priority),
    concurrency: withoutUnset({ total: total.atOnce || '', perKey: perKey.atOnce || '' }),
    rate: withoutUnset({ total: rateText(total), perKey: rateText(perKey) }),
    version: version || '',
  });
  if (definition.forbidsOvertaking) return { ...options, overtake: false };
  return { ...options, ...(definition.forbidsSplit && { split: false }) };
}

function fieldOf({ text, field, keys }: FieldPath): number | string {
  return keys.length > 0 ? text : field;
}

/** Undefined if no option is set. Field 0 can be a key. */
function withoutUnset(options: object): object | undefined {
  const set = Object.entries(options).filter(([, value]) => value || value === 0);
  return set.length === 0 ? undefined : Object.fromEntries(set);
}

/** What a definition counts towards the limit of its space, in bytes. */
export function definitionBytes({ tags, fields, weights }: Definition): number {
  const names = fields.flatMap(({ name, values }) => [name, ...values]);
  const values = [...tags, ...names, ...weights.map(({ key }) => key)];
  return values.reduce<number>(
    (sum, each) => sum + 32 + encodeValue(each).length,
    definitionOverheadBytes,
  );
}

const keys = new Writer(1_024);
const hash: Hash64 = { low: 0, high: 0 };

/**
 * Returns a function that hashes the key of a tuple to 51 bits. Two keys with the same hash would share their
 * order and limits. No hash is 0, which stands for all keys.
 */
export function keyHasher(
  space: SpaceId,
  { tags, key }: Definition,
  meter: Meter,
): (bytes: Uint8Array, offsets: FieldOffsets) => number {
  const tag = keyOf(tags[0] ?? null);
  return (bytes, offsets) => {
    keys.reset();
    keys.raw(tag);
    for (const path of key) {
      keys.byte(path.field);
      writePathKey(keys, path, bytes, offsets, meter);
    }
    keys.uint32(space);
    hashInto(keys.bytes, 0, keys.position, hash);
    return (hash.high % 2 ** 19) * 2 ** 32 + hash.low + 1;
  };
}
