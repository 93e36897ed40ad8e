/** Finds tuples by their unique keys, and checks that a change keeps the keys unique (semantics 7.3 to 7.6). */

import {
  decodeTuple,
  decodeValue,
  FieldOffsets,
  type FieldPath,
  keyOf,
  locate,
  located,
  type Template,
  type Value,
  valueText,
} from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { toByteString } from '../../../schema/fields.ts';
import type { KeyedChange, NewTuple, StoredRejection } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { isLeftToUndo } from '../jobs/job-life.ts';
import type { Row } from '../store/rows.ts';
import { haveOnlySameKey } from './definition.ts';
import type { Defined, GridParts } from './definitions.ts';
import type { UniqueKeys } from './unique-keys.ts';

const offsets = new FieldOffsets();

/** A change must wait, because a client has this tuple. */
export interface Busy {
  readonly busy: TupleId;
}

/** The tuples that have a unique key. */
export interface Versions {
  /** The oldest first. */
  readonly all: readonly Row[];
  /** `noRow` if there is none. */
  readonly present: Row;
}

function versionsIn(keys: UniqueKeys, all: readonly Row[]): Versions {
  return { all, present: keys.presentOf(all) };
}

/** The tuples with the key in `[tag, key]`, or why there can be none. */
export function findByKey(
  state: GridParts,
  space: SpaceId,
  tagAndKey: Uint8Array,
): Versions | StoredRejection {
  const found = encodeKey(state, space, tagAndKey);
  return 'cause' in found ? found : versionsIn(found.keys, found.keys.versionsWith(found.key));
}

/** Encodes `[tag, key]` for the index of its tag, or returns why the tag has no such key. */
export function encodeKey(
  state: GridParts,
  space: SpaceId,
  tagAndKey: Uint8Array,
): { readonly keys: UniqueKeys; readonly key: Uint8Array } | StoredRejection {
  const [tag = null, key = null] = decodeTuple(tagAndKey);
  const defined = state.definitions.ofTag(space, tag);
  if (defined?.keys === undefined) return noUniqueKey(tag, defined);
  const { length } = defined.definition.key;
  const values = length === 1 ? [key] : key;
  if (!Array.isArray(values) || values.length !== length)
    return rejected('key-length', valueText(tag), length, valueText(key));
  // Each value is encoded alone: inside a list, the deepest valid one would be nested too deep.
  const parts = [tag, ...values].map((value) => keyOf(value));
  const joined = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    joined.set(part, offset);
    offset += part.length;
  }
  return { keys: defined.keys, key: joined };
}

/** The tuples that a put or a delete changes, or why it is rejected. */
export function findChanged(state: GridParts, change: KeyedChange): Versions | StoredRejection {
  if (change.kind === 'delete') return findByKey(state, change.space, change.key);
  const { bytes } = change.tuple;
  const defined = state.definitions.ofTuple(change.space, bytes);
  if (defined?.keys === undefined) return noUniqueKey(tagOf(bytes), defined);
  const all = defined.keys.versionsOf(bytes);
  return all === undefined ? lacksKey(defined, bytes) : versionsIn(defined.keys, all);
}

/**
 * Returns why plain writes of these tuples would break a unique key, or undefined. The first one can have the
 * key of tuples that match `replaces`.
 */
export function writeBlocker(
  state: GridParts,
  space: SpaceId,
  tuples: readonly NewTuple[],
  replaces: Template | undefined,
): StoredRejection | Busy | undefined {
  if (!state.definitions.hasSpace(space)) return undefined;
  const written = tuples.length > 1 ? new Set<string>() : undefined;
  for (const { bytes, original } of tuples) {
    const defined = state.definitions.ofTuple(space, bytes);
    if (defined?.keys === undefined || original !== undefined) continue;
    const key = defined.keys.keyOf(bytes);
    if (key === undefined) return lacksKey(defined, bytes);
    if (written?.has(toByteString(key)))
      return rejected('batch-repeats-key', ...tagAndKeyTexts(defined, bytes));
    written?.add(toByteString(key));
    for (const row of defined.keys.versionsWith(key)) {
      if (replaces !== undefined && state.tuples.matches(row, replaces)) continue;
      // Its take may have returned already, and then the receipt is on its way.
      if (state.tuples.rows.state(row) === 'handed') return { busy: state.tuples.idOf(row) };
      // Programs ignore KEY_EXISTS to skip a duplicate. With a batch, they would lose its other tuples.
      const cause = tuples.length > 1 ? 'batch-key-exists' : 'key-exists';
      return rejected(cause, ...tagAndKeyTexts(defined, bytes), state.tuples.rows.state(row));
    }
  }
  return undefined;
}

/** Rejects a debounced write if it or one of the `older` tuples has a unique key that the other does not have. */
export function crossesKeys(
  state: GridParts,
  space: SpaceId,
  tuple: Uint8Array,
  older: readonly Row[],
): StoredRejection | undefined {
  const { definitions } = state;
  const versions = definitions.ofTuple(space, tuple)?.keys?.versionsOf(tuple);
  const own = new Set(versions);
  const isOther = (row: Row): boolean =>
    versions === undefined
      ? definitions.ofRow(row)?.keys !== undefined
      : !own.has(row) &&
        !isLeftToUndo(state, row) &&
        !state.tuples.rows.isExpired(row, state.timestampMs);
  return older.some(isOther) ? rejected('replaces-other-key') : undefined;
}

/** The field of its unique key that a tuple lacks. Undefined if there is none. */
export function missingKey(
  state: GridParts,
  space: SpaceId,
  tuple: Uint8Array,
): string | undefined {
  const defined = state.definitions.ofTuple(space, tuple);
  const isMissing = defined?.keys !== undefined && defined.keys.keyOf(tuple) === undefined;
  return isMissing ? missingField(defined, tuple) : undefined;
}

/** Whether new contents would give a tuple another key, or the tag of a definition with another one. */
export function changesKey(state: GridParts, row: Row, bytes: Uint8Array): boolean {
  const { definitions, tuples } = state;
  const space = tuples.rows.space(row);
  if (!definitions.hasSpace(space)) return false;
  const [before, after] = [definitions.ofRow(row), definitions.ofTuple(space, bytes)];
  if (!before?.definition.key.length && !after?.definition.key.length) return false;
  if (before === undefined || after === undefined) return true;
  if (before !== after && !haveOnlySameKey(before.definition, after.definition)) return true;
  const { keys, hashKey, definition } = before;
  if (keys !== undefined) return !keys.versionsOf(bytes)?.includes(row);
  const old = hashKey(tuples.scanWith(row, definition.key, offsets), offsets);
  return old !== hashKey(bytes, offsets.scan(bytes));
}

/** Such as `42` or `["berlin", 7]`, for messages. */
export function keyText(key: readonly FieldPath[], tuple: Uint8Array): string {
  const values = key.map((path) => valueAt(path, tuple) ?? null);
  return valueText(key.length === 1 ? (values[0] ?? null) : values);
}

function valueAt(path: FieldPath, tuple: Uint8Array): Value | undefined {
  const isThere = locate(path, tuple, offsets.scan(tuple));
  return isThere ? decodeValue(tuple.subarray(located.start, located.end)) : undefined;
}

function tagOf(tuple: Uint8Array): Value {
  offsets.scan(tuple);
  return decodeValue(tuple.subarray(offsets.start(0), offsets.end(0)));
}

function noUniqueKey(tag: Value, defined: Defined | undefined): StoredRejection {
  return defined === undefined
    ? rejected('no-definition', valueText(tag))
    : rejected('key-not-unique', valueText(tag), defined.definition.version);
}

function lacksKey(defined: Defined, tuple: Uint8Array): StoredRejection {
  return rejected('key-missing', valueText(tagOf(tuple)), missingField(defined, tuple));
}

function missingField({ definition }: Defined, tuple: Uint8Array): string {
  return definition.key.find((path) => valueAt(path, tuple) === undefined)?.text ?? '';
}

function tagAndKeyTexts({ definition }: Defined, tuple: Uint8Array): [string, string] {
  return [valueText(tagOf(tuple)), keyText(definition.key, tuple)];
}
