/**
 * Keeps the stored entries of records that a schema strips, because a newer program may have added them (semantics 7.19).
 * They travel in a symbol property, which a spread copies, and return only to the field that they came from.
 */
import { isDate } from 'node:util/types';
import { isRecord } from './value.ts';

const unknown: unique symbol = Symbol('unknown entries');

type Entries = Record<string, unknown> & {
  readonly [unknown]?: { readonly owner: string; readonly entries: Entries };
};

/** Returns the entries to add to a record of a schema's output, given the same record of its input. */
type Added = (input: Entries, output: Entries) => Entries | undefined;

/** The output for a stored value, which now carries the stripped entries. `owner` names the tag and the field. */
export function hideUnknown(stored: unknown, output: unknown, owner: string): unknown {
  const added: Added = (record, known) => {
    const stripped = Object.entries(record).filter(([key]) => !Object.hasOwn(known, key));
    const entries = Object.fromEntries(stripped);
    return stripped.length > 0 ? { [unknown]: { owner, entries } } : undefined;
  };
  return merged(stored, output, added, () => true);
}

/** The output for a value of the program, which carries what that value has carried. */
export function passUnknown(given: unknown, output: unknown): unknown {
  const added: Added = ({ [unknown]: carried }) => carried && { [unknown]: carried };
  return merged(given, output, added, carries);
}

/** The output for a value of the program, with the owner's entries back in their records. */
export function restoreUnknown(given: unknown, output: unknown, owner: string): unknown {
  const added: Added = ({ [unknown]: carried }) =>
    carried?.owner === owner ? carried.entries : undefined;
  return merged(given, output, added, carries);
}

function carries(value: unknown): boolean {
  if (Array.isArray(value)) return value.some(carries);
  return isRecord(value) && (unknown in value || Object.values(value).some(carries));
}

/** Copies an output. `mayAdd` tells which elements of an input list are worth a search. */
function merged(
  input: unknown,
  output: unknown,
  added: Added,
  mayAdd: (element: unknown) => boolean,
): unknown {
  // The input can know its microseconds: see `dateOf`.
  if (isDate(input) && isDate(output) && input.getTime() === output.getTime()) return input;
  if (Array.isArray(input) && Array.isArray(output)) {
    const candidates = input.filter(mayAdd);
    // A schema can sort or filter a list.
    const sourceOf = (element: unknown, at: number): unknown => {
      if (agree(input[at], element)) return input[at];
      const moved = candidates.find((each) => agree(each, element));
      return moved ?? (output.some((each) => agree(input[at], each)) ? undefined : input[at]);
    };
    return output.map((each, at) =>
      candidates.length > 0 ? merged(sourceOf(each, at), each, added, mayAdd) : each,
    );
  }
  if (!isRecord(input) || !isRecord(output)) return output;
  const entries = Object.entries(output).map(([key, each]) => [
    key,
    merged(input[key], each, added, mayAdd),
  ]);
  return { ...added(input, output), ...Object.fromEntries(entries) };
}

/** Whether two records have the same strings, numbers and booleans under their common keys. */
function agree(input: unknown, output: unknown): boolean {
  if (!isRecord(input) || !isRecord(output)) return !isRecord(output);
  return Object.entries(output).every(
    ([key, each]) => typeof each === 'object' || !(key in input) || Object.is(input[key], each),
  );
}
