/** Finds tuples by their unique keys, and checks that a change keeps the keys unique (semantics 7.3 to 7.6). */

import {
  contentStart,
  decodeValue,
  equalBytes,
  FieldOffsets,
  type FieldPath,
  locate,
  located,
  type Meter,
  noMeter,
  StoredTag,
  type Value,
  valueText,
  Writer,
  writeFieldKey,
  writePathKey,
} from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { toByteString } from '../../../schema/fields.ts';
import type { NewTuple, StoredRejection } from '../../../schema/gen/log.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import { rejected } from '../../../schema/rejections.ts';
import { cannotBeUndone } from '../jobs/job.ts';
import { stepsWithInput } from '../jobs/job-input.ts';
import { currentJob, isCancellable } from '../jobs/job-life.ts';
import { isReplayOf27 } from '../jobs/job-parts.ts';
import { jobWork } from '../jobs/job-work.ts';
import { roomBytes } from '../jobs/steps.ts';
import { noRow, type Row } from '../store/rows.ts';
import type { Defined, GridParts } from './definition-table.ts';
import type { UniqueKeys } from './unique-keys.ts';

const keyWriter = new Writer(1_024);
const offsets = new FieldOffsets();
/** Messages show only the size of a larger value, in bytes, because a long list takes long to decode. */
const shownBytesMax = 16 * 1_024;

/** A change must wait, because a client has this tuple. */
export interface Busy {
  readonly busy: TupleId;
}

/** A unique key of a tag. */
export interface UniqueKey {
  readonly defined: Defined;
  readonly keys: UniqueKeys;
  /** The key encodings of the tag and of the fields. */
  readonly bytes: Uint8Array;
}

/** Encodes `[tag, key]` for the index of its tag, or returns why the tag has no such key. */
export function encodeKey(
  state: GridParts,
  space: SpaceId,
  tagAndKey: Uint8Array,
): UniqueKey | StoredRejection {
  const defined = state.definitions.ofTuple(space, tagAndKey);
  if (defined?.keys === undefined) return noUniqueKey(tagOf(tagAndKey), defined);
  const paths = defined.definition.key;
  const { length } = paths;
  keyWriter.reset();
  writeFieldKey(keyWriter, tagAndKey, offsets.scan(tagAndKey), 0);
  const start = offsets.start(1);
  if (length > 1) {
    // The elements of a list are stored like the fields of a tuple.
    const isList = tagAndKey[start] === StoredTag.LIST;
    if (!isList || offsets.scan(tagAndKey, contentStart(tagAndKey, start)).arity !== length) {
      const key = valueText(shownValue(tagAndKey.subarray(start)));
      return rejected('key-length', valueText(tagOf(tagAndKey)), length, key);
    }
  }
  for (let part = 0, at = length === 1 ? 1 : 0; part < length; part += 1, at += 1) {
    const mismatch = defined.fields?.checkValue(paths[part] as FieldPath, {
      bytes: tagAndKey,
      start: offsets.start(at),
      end: offsets.end(at),
    });
    if (mismatch !== undefined) return mismatch;
    writeFieldKey(keyWriter, tagAndKey, offsets, at);
  }
  return { defined, keys: defined.keys, bytes: keyWriter.finish() };
}

/** The unique key of a new tuple, or why its definition rejects it. `isNeeded`: it must have a key, whatever its tag. */
export function keyOfTuple(
  state: GridParts,
  space: SpaceId,
  tuple: Uint8Array,
  isNeeded: true,
): UniqueKey | StoredRejection;
export function keyOfTuple(
  state: GridParts,
  space: SpaceId,
  tuple: Uint8Array,
  isNeeded: boolean,
): UniqueKey | StoredRejection | undefined;
export function keyOfTuple(
  { definitions }: GridParts,
  space: SpaceId,
  tuple: Uint8Array,
  isNeeded: boolean,
): UniqueKey | StoredRejection | undefined {
  const defined = definitions.ofTuple(space, tuple);
  const mismatch = defined?.fields?.checkTuple(tuple, offsets.scan(tuple));
  if (mismatch !== undefined) return mismatch;
  if (defined?.keys === undefined) return isNeeded ? noUniqueKey(tagOf(tuple), defined) : undefined;
  const bytes = defined.keys.keyOf(tuple);
  return bytes === undefined ? lacksKey(defined, tuple) : { defined, keys: defined.keys, bytes };
}

/**
 * Returns why plain writes of these tuples would break their definitions, or undefined. Adds the ending jobs whose keys
 * they have to `leaving`, by the bytes of the new tuple.
 */
export function writeBlocker(
  state: GridParts,
  space: SpaceId,
  tuples: readonly NewTuple[],
  leaving: Map<Uint8Array, Row>,
): StoredRejection | Busy | undefined {
  if (!state.definitions.hasSpace(space)) return undefined;
  const { rows } = state.tuples;
  const written = tuples.length > 1 ? new Set<string>() : undefined;
  for (const { bytes } of tuples) {
    const key = keyOfTuple(state, space, bytes, false);
    if (key === undefined) continue;
    if ('cause' in key) return key;
    if (written?.has(toByteString(key.bytes))) return repeatsKey(key, bytes);
    written?.add(toByteString(key.bytes));
    const row = key.keys.rowWith(key.bytes);
    if (row === noRow) continue;
    const job = currentJob(state, row);
    if (job.ending !== undefined && cannotBeUndone(job) && tuples.length === 1)
      return keyStuck(key, bytes);
    // Its take may have returned already, and then the receipt is on its way.
    if (!rows.isPresent(row)) return { busy: state.tuples.idOf(row) };
    if (isLeaving(state, row) && !cannotBeUndone(job)) {
      const obstacle = successorBlocker(state, row, bytes, leaving);
      if (obstacle !== undefined) return obstacle;
      leaving.set(bytes, row);
      continue;
    }
    // Programs ignore KEY_EXISTS to skip a duplicate. With a batch, they would lose its other tuples.
    const cause = tuples.length > 1 ? 'batch-key-exists' : 'key-exists';
    return keyExists(key, bytes, rows.state(row), cause);
  }
  return undefined;
}

/** Returns why a tuple cannot follow the ending job with its key now, besides those of the same write. */
function successorBlocker(
  state: GridParts,
  row: Row,
  bytes: Uint8Array,
  others: ReadonlyMap<Uint8Array, Row>,
): StoredRejection | Busy | undefined {
  const { tuples, intents, jobs, limits } = state;
  if (intents.protectorOf(row) !== undefined || isReplayOf27(state))
    return { busy: tuples.idOf(row) };
  const work = others
    .values()
    .reduce((sum, each) => sum + jobWork(state, each), jobWork(state, row));
  if (work > limits.entryWorkMax) return rejected('too-much-work', work, limits.entryWorkMax);
  const steps = stepsWithInput(jobs.of(row), tuples.bytesOf(row), true);
  return roomBytes(bytes.length, steps) < 0 ? rejected('job-too-large') : undefined;
}

/** Whether a job is ending, and will free its key. A write or a put of that key is no duplicate, but its successor. */
export function isLeaving(state: GridParts, row: Row): boolean {
  return !isCancellable(currentJob(state, row)) && state.tuples.rows.state(row) !== 'dead';
}

/** Rejects a tuple, because the job with its key would keep it from running. */
export function keyStuck({ defined }: UniqueKey, tuple: Uint8Array): StoredRejection {
  return rejected('key-stuck', ...tagAndKeyTexts(defined, tuple));
}

/** Rejects a debounced put, because it would drop a dead run that may hold something. */
export function keyDead({ defined }: UniqueKey, tuple: Uint8Array): StoredRejection {
  return rejected('key-dead', ...tagAndKeyTexts(defined, tuple));
}

/** Rejects a tuple, because an earlier one of its call has its key. */
export function repeatsKey({ defined }: UniqueKey, tuple: Uint8Array): StoredRejection {
  return rejected('batch-repeats-key', ...tagAndKeyTexts(defined, tuple));
}

/** Rejects a tuple, because another one in this state has its key. */
export function keyExists(
  { defined }: UniqueKey,
  tuple: Uint8Array,
  state: TupleState,
  cause: 'key-exists' | 'batch-key-exists',
): StoredRejection {
  return rejected(cause, ...tagAndKeyTexts(defined, tuple), state);
}

/** Semantics 7.17: appends the last fields of the old tuple if the new one lacks them. */
export function withOldFields(next: Uint8Array, old: Uint8Array): Uint8Array {
  const { arity } = offsets.scan(next);
  if (offsets.scan(old).arity <= arity) return next;
  const kept = old.subarray(offsets.end(arity - 1));
  const bytes = new Uint8Array(next.length + kept.length);
  bytes.set(next);
  bytes.set(kept, next.length);
  return bytes;
}

/** Whether a tuple with named fields has the tag of another one, and also its key if there is one. */
export function sharesKey(
  state: GridParts,
  space: SpaceId,
  one: Uint8Array,
  other: Uint8Array,
): boolean {
  const { definitions } = state;
  const isSameTag = definitions.ofTuple(space, one) === definitions.ofTuple(space, other);
  return isSameTag && !changesKey(state, space, one, other, state.tuples.comparisons);
}

/** Whether new contents with the same tag have another key. A tag that is still split by a former key keeps that, too. */
export function changesKey(
  { definitions, family }: GridParts,
  space: SpaceId,
  old: Uint8Array,
  next: Uint8Array,
  meter: Meter,
): boolean {
  const cut = family.keyCutOf(space, tagOf(old));
  const key = cut?.key ?? definitions.ofTuple(space, old)?.definition.key ?? [];
  if (key.length === 0) return false;
  const before = encodeKeyFields(key, old, offsets.scan(old), meter);
  const after = encodeKeyFields(key, next, offsets.scan(next), meter);
  return !equalBytes(before, 0, before.length, after, 0, after.length);
}

/** Such as `"stock" "tea"`, for messages: the tag, and the key if there is one. */
export function recordText({ definitions }: GridParts, space: SpaceId, tuple: Uint8Array): string {
  const key = definitions.ofTuple(space, tuple)?.definition.key ?? [];
  const tag = valueText(tagOf(tuple));
  return key.length === 0 ? tag : `${tag} ${keyText(key, tuple)}`;
}

function encodeKeyFields(
  key: readonly FieldPath[],
  tuple: Uint8Array,
  fields: FieldOffsets,
  meter: Meter,
): Uint8Array {
  keyWriter.reset();
  for (const path of key) writePathKey(keyWriter, path, tuple, fields, meter);
  return keyWriter.finish();
}

/** Such as `42` or `["berlin", 7]`, for messages. */
export function keyText(key: readonly FieldPath[], tuple: Uint8Array): string {
  const values = key.map((path) => valueAt(path, tuple) ?? null);
  return valueText(key.length === 1 ? (values[0] ?? null) : values);
}

function valueAt(path: FieldPath, tuple: Uint8Array): Value | undefined {
  const isThere = locate(path, tuple, offsets.scan(tuple), noMeter);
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
