/**
 * Keeps what a newer program has stored, and this one does not know (semantics 7.19). It travels in a symbol property of
 * tuples and records, which a spread copies, and returns only to the field that it came from.
 */
import { isRecord, mapValues, type Value, valueBytes } from './value.ts';

export const unknownKeys: unique symbol = Symbol('unknown keys');

/** What a stored tuple, record or list has beyond what the program has read. Plain data, so that a step can store it. */
export interface Unknown {
  /** Names the tag, and the field or the number of fields. */
  readonly owner: string;
  /** The path of one unknown key, such as `.geo.floor`. Undefined if there is none. */
  readonly path?: string | undefined;
  /** Of a record: the entries that the schema has stripped. */
  readonly entries?: Readonly<Record<string, unknown>>;
  /** Of a tuple or a record: by the names of its fields. */
  readonly inner?: Readonly<Record<string, Unknown>>;
  /** Of a list: all elements, as they are stored. */
  readonly list?: readonly unknown[];
  /** Of a list: what the program has read, encoded. */
  readonly read?: Uint8Array | undefined;
  /** Of a tuple: the fields after the known ones (semantics 7.17). */
  readonly newerFields?: readonly Value[];
}

/** Compares a stored value with its schema's output. Undefined unless both are lists or records. */
export function unknownIn(stored: unknown, output: unknown, owner: string): Unknown | undefined {
  if (Array.isArray(stored) && Array.isArray(output)) {
    const path = strippedPath(stored, output);
    return path === undefined ? undefined : { owner, path, list: stored, read: bytesOf(output) };
  }
  if (!isRecord(stored) || !isRecord(output)) return undefined;
  const entries: [string, unknown][] = [];
  const inner: [string, Unknown][] = [];
  let path: string | undefined;
  for (const [key, value] of Object.entries(stored)) {
    if (!Object.hasOwn(output, key)) {
      entries.push([key, value]);
      path ??= `.${key}`;
    }
    const unknown = unknownIn(value, output[key], owner);
    if (unknown !== undefined) inner.push([key, unknown]);
    if (unknown?.path !== undefined) path ??= `.${key}${unknown.path}`;
  }
  return { owner, path, entries: Object.fromEntries(entries), inner: Object.fromEntries(inner) };
}

/** The path of a key that elements of a list have lost. It counts keys, because a schema can sort or filter the list. */
function strippedPath(stored: readonly unknown[], output: readonly unknown[]): string | undefined {
  const [before, after] = [recordsIn(stored), recordsIn(output)];
  if (after.length === 0) return undefined;
  const filtered = Math.max(0, before.length - after.length);
  const known = valuesByKey(after);
  for (const [key, values] of valuesByKey(before)) {
    const kept = known.get(key);
    if (kept === undefined || values.length - kept.length > filtered) return `.${key}`;
    const path = strippedPath(values, kept);
    if (path !== undefined) return `.${key}${path}`;
  }
  return undefined;
}

function recordsIn(list: readonly unknown[]): Record<string, unknown>[] {
  return list.flatMap((each) => (Array.isArray(each) ? recordsIn(each) : each)).filter(isRecord);
}

function valuesByKey(records: readonly object[]): Map<string, unknown[]> {
  const groups = new Map<string, unknown[]>();
  for (const record of records)
    for (const [key, value] of Object.entries(record))
      if (!groups.get(key)?.push(value)) groups.set(key, [value]);
  return groups;
}

/** Undefined if the value cannot be stored. It can still be read. */
function bytesOf(value: unknown): Uint8Array | undefined {
  try {
    return valueBytes(value);
  } catch {
    return undefined;
  }
}

/** What a tuple or a record carries, for any owner. */
export function carriedBy(value: unknown): Unknown | undefined {
  return (value as { readonly [unknownKeys]?: Unknown })[unknownKeys];
}

/** Copies a schema's output, so that each record carries its part. All elements of a list carry the whole list. */
export function carrying(output: unknown, unknown: Unknown | undefined): unknown {
  if (unknown === undefined) return output;
  if (Array.isArray(output)) return output.map((each) => carrying(each, unknown));
  if (!isRecord(output)) return output;
  const copy = mapValues(output, (each, key) => carrying(each, innerOf(unknown, key)));
  return Object.assign(copy, { [unknownKeys]: unknown });
}

/**
 * What belongs to a value of the program: what its records carry, or else what was stored at their path.
 * Only the depth of `output` is searched, because an entry that the schema strips can lead back to the value.
 */
export function unknownFor(
  given: unknown,
  output: unknown,
  owner: string,
  atPath: Unknown | undefined,
): Unknown | undefined {
  const own = (record: unknown): Unknown | undefined =>
    carriedBy(record)?.owner === owner ? carriedBy(record) : undefined;
  if (Array.isArray(given) && Array.isArray(output)) {
    const carried = recordsIn(given).map(own);
    return carried.find((each) => each?.path) ?? (atPath?.list && atPath);
  }
  if (!isRecord(given) || !isRecord(output)) return undefined;
  const source = own(given) ?? (atPath?.entries && atPath);
  // An element that has left its list.
  if (source?.list) return undefined;
  const entries = source?.entries ?? {};
  let path = Object.keys(entries).map((key) => `.${key}`)[0];
  const inner = Object.entries(output).flatMap(([key, each]) => {
    const unknown = unknownFor(given[key], each, owner, innerOf(source, key));
    if (unknown?.path !== undefined) path ??= `.${key}${unknown.path}`;
    return unknown ? [[key, unknown] as const] : [];
  });
  return { owner, path, entries, inner: Object.fromEntries(inner) };
}

export function innerOf(unknown: Unknown | undefined, key: string): Unknown | undefined {
  return unknown?.inner && Object.hasOwn(unknown.inner, key) ? unknown.inner[key] : undefined;
}

/** Decides what `restored` returns. */
export interface Restorer {
  keeps(key: string): boolean;
  /** What to store for a list whose elements had unknown keys. */
  list(output: readonly unknown[], unknown: Unknown, path: readonly string[]): unknown;
}

/** Copies a schema's output, with the unknown keys back in their records. */
export function restored(
  output: unknown,
  unknown: Unknown | undefined,
  restorer: Restorer,
  path: readonly string[] = [],
): unknown {
  if (unknown?.path === undefined) return output;
  if (Array.isArray(output)) return restorer.list(output, unknown, path);
  if (!isRecord(output)) return output;
  const kept = Object.entries(unknown.entries ?? {}).filter(([key]) => restorer.keeps(key));
  const known = mapValues(output, (each, key) =>
    restored(each, innerOf(unknown, key), restorer, [...path, key]),
  );
  return { ...Object.fromEntries(kept), ...known };
}

/** A value without the symbol property, which some schemas would reject. */
export function withoutUnknown(value: unknown, copies: Map<unknown, unknown> = new Map()): unknown {
  if (!Array.isArray(value) && !isRecord(value)) return value;
  // A value can contain itself, in an entry that the schema strips.
  if (copies.has(value)) return copies.get(value);
  copies.set(value, value);
  const inner = (each: unknown): unknown => withoutUnknown(each, copies);
  const copy = Array.isArray(value) ? value.map(inner) : mapValues(value, inner);
  copies.set(value, copy);
  return copy;
}
