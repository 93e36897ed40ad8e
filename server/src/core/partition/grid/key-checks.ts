/** Finds tuples by their unique keys, and checks that a change keeps the keys unique (semantics 7.3 to 7.6). */

import {
  contentStart,
  decodeValue,
  equalBytes,
  FieldOffsets,
  type FieldPath,
  locate,
  located,
  StoredTag,
  type Template,
  type Value,
  valueText,
  Writer,
  writeFieldKey,
  writePathKey,
} from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { toByteString } from '../../../schema/fields.ts';
import type { Debounce, KeyedChange, NewTuple, StoredRejection } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { isLeftToUndo } from '../jobs/job-life.ts';
import { jobsWork } from '../jobs/job-work.ts';
import { noRow, type Row } from '../store/rows.ts';
import { haveOnlySameKey } from './definition.ts';
import type { Defined, GridParts } from './definitions.ts';
import type { UniqueKeys } from './unique-keys.ts';

const keyWriter = new Writer(1_024);
const offsets = new FieldOffsets();
/** Messages show only the size of a larger value, in bytes, because a long list takes long to decode. */
const shownBytesMax = 16 * 1_024;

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
  countMax?: number,
): Versions | StoredRejection {
  const found = encodeKey(state, space, tagAndKey);
  if ('cause' in found) return found;
  return versionsIn(found.keys, found.keys.versionsWith(found.key, countMax));
}

/** Encodes `[tag, key]` for the index of its tag, or returns why the tag has no such key. */
export function encodeKey(
  state: GridParts,
  space: SpaceId,
  tagAndKey: Uint8Array,
): { readonly keys: UniqueKeys; readonly key: Uint8Array } | StoredRejection {
  const defined = state.definitions.ofTuple(space, tagAndKey);
  if (defined?.keys === undefined) return noUniqueKey(tagOf(tagAndKey), defined);
  const { length } = defined.definition.key;
  keyWriter.reset();
  writeFieldKey(keyWriter, tagAndKey, offsets.scan(tagAndKey), 0);
  const key = tagAndKey.subarray(offsets.start(1));
  if (length === 1) writeFieldKey(keyWriter, tagAndKey, offsets, 1);
  else {
    // The elements of a list are stored like the fields of a tuple.
    if (key[0] !== StoredTag.LIST || offsets.scan(key, contentStart(key, 0)).arity !== length)
      return rejected(
        'key-length',
        valueText(tagOf(tagAndKey)),
        length,
        valueText(shownValue(key)),
      );
    for (let at = 0; at < length; at += 1) writeFieldKey(keyWriter, key, offsets, at);
  }
  return { keys: defined.keys, key: keyWriter.finish() };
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
  const keys = definitions.ofTuple(space, tuple)?.keys;
  const key = keys?.keyOf(tuple);
  const isOther = (row: Row): boolean =>
    keys === undefined || key === undefined
      ? definitions.ofRow(row)?.keys !== undefined
      : !isLeftToUndo(state, row) &&
        !state.tuples.rows.isExpired(row, state.timestampMs) &&
        !keys.containsKey(row, key);
  return older.some(isOther) ? rejected('replaces-other-key') : undefined;
}

/**
 * Rejects a debounced write that would leave a tuple with a unique key unreplaced, because it has too many
 * matches. That tuple could then run beside another version.
 */
export function leavesKeys(
  state: GridParts,
  { matches, surplus }: Debounce,
): StoredRejection | undefined {
  const hasKey = (id: TupleId): boolean => {
    const row = state.tuples.rowOf(id);
    return row !== noRow && state.definitions.ofRow(row)?.keys !== undefined;
  };
  if (!surplus.some(hasKey)) return undefined;
  const { batchWorkMax } = state.limits;
  const work = jobsWork(state, matches);
  return work < batchWorkMax
    ? rejected('replaces-other-key')
    : rejected('too-much-work', work, batchWorkMax);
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
  const { keys, definition } = before;
  if (keys !== undefined) {
    const key = keys.keyOf(bytes);
    return key === undefined || !keys.containsKey(row, key);
  }
  const old = encodeKeyFields(
    definition.key,
    tuples.scanWith(row, definition.key, offsets),
    offsets,
  );
  const next = encodeKeyFields(definition.key, bytes, offsets.scan(bytes));
  return !equalBytes(old, 0, old.length, next, 0, next.length);
}

function encodeKeyFields(
  key: readonly FieldPath[],
  tuple: Uint8Array,
  fields: FieldOffsets,
): Uint8Array {
  keyWriter.reset();
  for (const path of key) writePathKey(keyWriter, path, tuple, fields);
  return keyWriter.finish();
}

/** Such as `42` or `["berlin", 7]`, for messages. */
export function keyText(key: readonly FieldPath[], tuple: Uint8Array): string {
  const values = key.map((path) => valueAt(path, tuple) ?? null);
  return valueText(key.length === 1 ? (values[0] ?? null) : values);
}

function valueAt(path: FieldPath, tuple: Uint8Array): Value | undefined {
  const isThere = locate(path, tuple, offsets.scan(tuple));
  return isThere ? shownValue(tuple.subarray(located.start, located.end)) : undefined;
}

function tagOf(tuple: Uint8Array): Value {
  offsets.scan(tuple);
  return shownValue(tuple.subarray(offsets.start(0), offsets.end(0)));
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

function shownValue(stored: Uint8Array): Value {
  return stored.length > shownBytesMax ? stored : decodeValue(stored);
}
