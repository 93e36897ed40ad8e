/**
 * Keeps the stored entries of records that a schema strips, because a newer program may have added them (semantics 7.19).
 * They travel in a symbol property, which a spread copies, and return only to the field that they came from.
 */
import { isDeepStrictEqual } from 'node:util';
import { isDate } from 'node:util/types';
import { sourcesOf } from './list-sources.ts';
import { isRecord } from './value.ts';

const unknown: unique symbol = Symbol('unknown entries');

type Entries = Record<string, unknown> & {
  readonly [unknown]?: { readonly owner: string; readonly entries: Entries };
};

/** Returns the entries to add to a record of a schema's output, given the same record of its input. */
type Added = (input: Entries, output: Entries) => Entries | undefined;

/**
 * The output for a stored value, which now carries the stripped entries. `owner` names the tag and the field. For
 * `keepsOrder`, see `sourcesOf`.
 */
export function hideUnknown(
  stored: unknown,
  output: unknown,
  owner: string,
  keepsOrder: () => boolean,
): unknown {
  const hidden: Added = (record, known) => {
    const stripped = Object.entries(record).filter(([key]) => !Object.hasOwn(known, key));
    const entries = Object.fromEntries(stripped);
    return stripped.length > 0 ? { [unknown]: { owner, entries } } : undefined;
  };
  return merged(stored, output, hidden, keepsOrder);
}

/** The output for a value of the program, which carries what that value has carried. */
export function passUnknown(given: unknown, output: unknown): unknown {
  return merged(given, output, ({ [unknown]: carried }) => carried && { [unknown]: carried });
}

/** The output for a value of the program, with the owner's entries back in their records, if `keeps` accepts their keys. */
export function restoreUnknown(
  given: unknown,
  output: unknown,
  owner: string,
  keeps: (key: string) => boolean,
): unknown {
  return merged(given, output, ({ [unknown]: carried }) =>
    carried?.owner === owner
      ? Object.fromEntries(Object.entries(carried.entries).filter(([key]) => keeps(key)))
      : undefined,
  );
}

/** A value without the symbol property, which some schemas would reject. */
export function withoutUnknown(value: unknown, copies: Map<unknown, unknown> = new Map()): unknown {
  if (!Array.isArray(value) && !isRecord(value)) return value;
  // A value can contain itself, in an entry that the schema strips.
  if (copies.has(value)) return copies.get(value);
  copies.set(value, value);
  const inner = (each: unknown): unknown => withoutUnknown(each, copies);
  const copy = Array.isArray(value)
    ? value.map(inner)
    : Object.fromEntries(Object.entries(value).map(([key, each]) => [key, inner(each)]));
  copies.set(value, copy);
  return copy;
}

/** Copies an output, and adds entries to its records. */
function merged(
  input: unknown,
  output: unknown,
  added: Added,
  keepsOrder = (): boolean => true,
): unknown {
  // The input can know its microseconds: see `dateOf`.
  if (isDate(input) && isDate(output) && input.getTime() === output.getTime()) return input;
  if (Array.isArray(input) && Array.isArray(output)) {
    if (isDeepStrictEqual(input, output)) return input;
    const sources = sourcesOf(input, output, keepsOrder);
    return output.map((each, at) => merged(sources[at], each, added, keepsOrder));
  }
  if (!isRecord(input) || !isRecord(output)) return output;
  const entries = Object.entries(output).map(([key, each]) => [
    key,
    merged(input[key], each, added, keepsOrder),
  ]);
  return { ...added(input, output), ...Object.fromEntries(entries) };
}
