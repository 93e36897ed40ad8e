/** Keeps keys unique, in each way to write a tuple (semantics 7.3 to 7.6, protocol K2). */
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
import type { SpaceId, TimestampMs, TupleId } from '../../../base/ids.ts';
import { toByteString } from '../../../schema/fields.ts';
import type { KeyedChange, NewTuple, RequestRejection } from '../../../schema/gen/log.ts';
import type { WrittenTuple } from '../../../schema/gen/results.ts';
import { finite } from '../jobs/described.ts';
import {
  cancelJob,
  endOf,
  isLeftToUndo,
  noticeDeadline,
  replaceJob,
  writeTuple,
} from '../jobs/job-life.ts';
import type { PartitionState } from '../partition-state.ts';
import type { ChangeResult } from '../sessions.ts';
import { noRow, type Row } from '../tuples/rows.ts';
import { haveOnlySameKey } from './definition.ts';
import type { Defined } from './definitions.ts';
import type { UniqueKeys } from './unique-keys.ts';

// The messages of rejections are stored with the results, so they are part of the log format.

const offsets = new FieldOffsets();
const noRows: readonly Row[] = [];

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
  state: PartitionState,
  space: SpaceId,
  tagAndKey: Uint8Array,
): Versions | RequestRejection {
  const [tag = null, key = null] = decodeTuple(tagAndKey);
  const defined = state.definitions.ofTag(space, tag);
  if (defined?.keys === undefined) return noUniqueKey(tag, defined);
  const { length } = defined.definition.key;
  const values = length === 1 ? [key] : key;
  if (!Array.isArray(values) || values.length !== length) {
    const message = `the key of tag ${valueText(tag)} has ${length} fields, so pass a list of ${length} values, got ${valueText(key)}`;
    return { reason: 'REQUEST_INVALID', message };
  }
  // The key encoding of a list is those of its elements, between two bytes.
  const encoded = keyOf([tag, ...values]).subarray(1, -1);
  return versionsIn(defined.keys, defined.keys.versionsWith(encoded));
}

/** The tuples that a put or a delete changes, or why it is rejected. */
export function findChanged(
  state: PartitionState,
  change: KeyedChange,
): Versions | RequestRejection {
  if (change.kind === 'delete') return findByKey(state, change.space, change.key);
  const { bytes } = change.tuple;
  const defined = state.definitions.ofTuple(change.space, bytes);
  if (defined?.keys === undefined) return noUniqueKey(tagOf(bytes), defined);
  const all = defined.keys.versionsOf(bytes);
  return all === undefined ? lacksKey(defined, bytes) : versionsIn(defined.keys, all);
}

/** K2: puts or deletes a tuple. */
export function changeByKey(state: PartitionState, change: KeyedChange): ChangeResult | Busy {
  const { tuples } = state;
  const found = findChanged(state, change);
  if ('reason' in found) return { kind: 'unchanged', rejection: found };
  const held = found.all.find((row) => tuples.rows.isHeld(row));
  if (held !== undefined) return { busy: tuples.idOf(held) };
  const revision = found.present === noRow ? 0 : tuples.rows.revision(found.present);
  if (change.revision !== undefined && change.revision !== revision) {
    const now = revision === 0 ? 'the key has no tuple' : `the tuple has revision ${revision}`;
    const message = `${now}, but the call expects ${change.revision || 'no tuple'}; get it again`;
    return { kind: 'unchanged', rejection: { reason: 'REVISION_CHANGED', message } };
  }
  if (change.kind === 'put')
    return { kind: 'written', tuples: [overwrite(state, change.space, change.tuple, found.all)] };
  // The newest first, so that it does not become ready in between.
  for (const row of found.all.toReversed()) cancelJob(state, row, 'a client has deleted its key');
  return { kind: 'cancelled', found: found.present !== noRow };
}

/** Writes a tuple that cannot be rejected. If its key is unique, it replaces the one with the same key. */
export function upsert(
  state: PartitionState,
  space: SpaceId,
  tuple: NewTuple,
  writtenAtMs?: TimestampMs,
): WrittenTuple {
  const versions = state.definitions.ofTuple(space, tuple.bytes)?.keys?.versionsOf(tuple.bytes);
  return overwrite(state, space, tuple, versions ?? noRows, writtenAtMs);
}

function overwrite(
  state: PartitionState,
  space: SpaceId,
  tuple: NewTuple,
  versions: readonly Row[],
  writtenAtMs?: TimestampMs,
): WrittenTuple {
  const { tuples, appliedIndex: revision } = state;
  const [row = noRow] = versions;
  if (versions.length !== 1 || !canOverwrite(state, row, tuple)) {
    const older = versions.toReversed().filter((each) => replaceJob(state, each));
    return writeTuple(state, space, tuple, writtenAtMs, older);
  }
  const old = tuples.kept(row);
  const leaseEndMs = endOf(state.timestampMs, tuple.leaseMs);
  // Deadlines count from here.
  tuples.rows.setWrittenAt(row, state.timestampMs);
  tuples.replace(row, { revision, bytes: tuple.bytes, leaseEndMs });
  state.eventLog.add('replaced', state, row, old);
  return { id: old.id, revision, leaseEndMs: finite(leaseEndMs) };
}

/**
 * Whether a tuple can keep its id. The leader must have locked it, or a take in flight could get contents that
 * its template does not match. And a new job must not inherit the failures or steps of an old one.
 */
function canOverwrite(state: PartitionState, row: Row, tuple: NewTuple): boolean {
  const { tuples, jobs } = state;
  if (tuple.replaces !== tuples.idOf(row) || (tuple.delayMs ?? tuple.original) !== undefined)
    return false;
  noticeDeadline(state, row);
  const { steps, ending, newer } = jobs.of(row);
  const isFresh = tuples.rows.failures(row) + steps.length === 0 && (ending ?? newer) === undefined;
  return isFresh && tuples.rows.isReady(row);
}

/**
 * Returns why plain writes of these tuples would break a unique key, or undefined. The first one can have the
 * key of tuples that match `replaces`.
 */
export function writeBlocker(
  state: PartitionState,
  space: SpaceId,
  tuples: readonly NewTuple[],
  replaces: Template | undefined,
): RequestRejection | Busy | undefined {
  if (!state.definitions.hasSpace(space)) return undefined;
  const written = tuples.length > 1 ? new Set<string>() : undefined;
  for (const { bytes, original } of tuples) {
    const defined = state.definitions.ofTuple(space, bytes);
    if (defined?.keys === undefined || original !== undefined) continue;
    const key = defined.keys.keyOf(bytes);
    if (key === undefined) return lacksKey(defined, bytes);
    if (written?.has(toByteString(key)))
      return batchRejected(keyExists(defined, bytes, 'occurs twice in the call'));
    written?.add(toByteString(key));
    for (const row of defined.keys.versionsWith(key)) {
      if (replaces !== undefined && state.tuples.matches(row, replaces)) continue;
      // Its take may have returned already, and then the receipt is on its way.
      if (state.tuples.rows.state(row) === 'handed') return { busy: state.tuples.idOf(row) };
      const where = state.tuples.rows.state(row) === 'dead' ? ' in a dead job' : '';
      const exists = keyExists(defined, bytes, `exists${where}; to replace its tuple, use put`);
      return tuples.length > 1 ? batchRejected(exists) : exists;
    }
  }
  return undefined;
}

/** Rejects a debounced write if it or one of the `older` tuples has a unique key that the other does not have. */
export function crossesKeys(
  state: PartitionState,
  space: SpaceId,
  tuple: Uint8Array,
  older: readonly Row[],
): RequestRejection | undefined {
  const { definitions } = state;
  const versions = definitions.ofTuple(space, tuple)?.keys?.versionsOf(tuple);
  const isOther = (row: Row): boolean =>
    versions === undefined
      ? definitions.ofRow(row)?.keys !== undefined
      : !versions.includes(row) &&
        !isLeftToUndo(state, row) &&
        !state.tuples.rows.isExpired(row, state.timestampMs);
  if (!older.some(isOther)) return undefined;
  const message =
    'replaces matches a tuple with another unique key; put the tag and the key into its template';
  return { reason: 'REQUEST_INVALID', message };
}

/** Says which field of its unique key a tuple lacks. Undefined if there is none. */
export function missingKey(
  state: PartitionState,
  space: SpaceId,
  tuple: Uint8Array,
): string | undefined {
  const defined = state.definitions.ofTuple(space, tuple);
  const isMissing = defined?.keys !== undefined && defined.keys.keyOf(tuple) === undefined;
  return isMissing ? lacksKey(defined, tuple).message : undefined;
}

/** Whether new contents would give a tuple another key, or the tag of a definition with another one. */
export function changesKey(state: PartitionState, row: Row, bytes: Uint8Array): boolean {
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

function noUniqueKey(tag: Value, defined: Defined | undefined): RequestRejection {
  const name = valueText(tag);
  const version = defined?.definition.version ?? 0;
  const fix =
    version === 0
      ? `first call define(${name}, { key: 1, unique: true })`
      : `its definition has version ${version}, so define all its options with unique, and version ${version + 1}`;
  const message = `tag ${name} has no unique key; ${fix}`;
  return { reason: 'NO_UNIQUE_KEY', message };
}

function lacksKey({ definition }: Defined, tuple: Uint8Array): RequestRejection {
  const missing = definition.key.find((path) => valueAt(path, tuple) === undefined);
  const message = `the tuple has no field ${missing?.text}, which belongs to the unique key of tag ${valueText(tagOf(tuple))}`;
  return { reason: 'REQUEST_INVALID', message };
}

function keyExists({ definition }: Defined, tuple: Uint8Array, what: string): RequestRejection {
  const message = `the unique key ${keyText(definition.key, tuple)} of tag ${valueText(tagOf(tuple))} ${what}`;
  return { reason: 'KEY_EXISTS', message };
}

/** Programs ignore KEY_EXISTS to skip a duplicate. With a batch, they would lose its other tuples. */
function batchRejected({ message }: RequestRejection): RequestRejection {
  return {
    reason: 'BATCH_HAS_DUPLICATE',
    message: `no tuple of the batch was written, because ${message}`,
  };
}
