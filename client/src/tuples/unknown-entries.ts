/**
 * Keeps the stored entries of records that a schema strips, because a newer program may have added them (semantics 7.19).
 * They travel in a symbol property, which a spread copies, and return only to the field that they came from.
 */
import { isDeepStrictEqual } from 'node:util';
import { isDate } from 'node:util/types';
import { limits } from '@tuplet/proto';
import { isRecord } from './value.ts';

const unknown: unique symbol = Symbol('unknown entries');

type Entries = Record<string, unknown> & {
  readonly [unknown]?: { readonly owner: string; readonly entries: Entries };
};

/** Returns the entries to add to a record of a schema's output, given the same record of its input. */
type Added = (input: Entries, output: Entries) => Entries | undefined;

/** The output for a stored value, which now carries the stripped entries. `owner` names the tag and the field. */
export function hideUnknown(stored: unknown, output: unknown, owner: string): unknown {
  return merged(stored, output, (record, known) => {
    const stripped = Object.entries(record).filter(([key]) => !Object.hasOwn(known, key));
    const entries = Object.fromEntries(stripped);
    return stripped.length > 0 ? { [unknown]: { owner, entries } } : undefined;
  });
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
export function withoutUnknown(value: unknown, depth = 0): unknown {
  // The encoder rejects a value that contains itself.
  if (depth > limits.valueDepthMax) return value;
  const inner = (each: unknown): unknown => withoutUnknown(each, depth + 1);
  if (Array.isArray(value)) return value.map(inner);
  if (!isRecord(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, inner(each)]));
}

/** Copies an output, and adds entries to its records. */
function merged(input: unknown, output: unknown, added: Added): unknown {
  // The input can know its microseconds: see `dateOf`.
  if (isDate(input) && isDate(output) && input.getTime() === output.getTime()) return input;
  if (Array.isArray(input) && Array.isArray(output)) {
    if (isDeepStrictEqual(input, output)) return input;
    const sources = sourcesOf(input, output);
    return output.map((each, at) => merged(sources[at], each, added));
  }
  if (!isRecord(input) || !isRecord(output)) return output;
  const entries = Object.entries(output).map(([key, each]) => [
    key,
    merged(input[key], each, added),
  ]);
  return { ...added(input, output), ...Object.fromEntries(entries) };
}

/**
 * The element of the input for each element of the output. A schema can sort or filter a list, so elements are
 * recognized by the values that it has left alone. Equal ones keep their order.
 */
function sourcesOf(input: readonly unknown[], output: readonly unknown[]): readonly unknown[] {
  const [before, after] = [
    input.map((each) => leavesOf(each)),
    output.map((each) => leavesOf(each)),
  ];
  const unchanged = unchangedPaths(before.flat(), after.flat());
  const sources: unknown[] = [];
  const unused = new Map(before.entries());
  const matchBy = (paths: ReadonlySet<string>): void => {
    const nameOf = (leaves: readonly Leaf[]): string =>
      JSON.stringify(leaves.filter(([path]) => paths.has(path)).sort());
    const stacks = new Map<string, number[]>();
    for (const [at, leaves] of [...unused].reverse()) {
      const name = nameOf(leaves);
      if (!stacks.has(name)) stacks.set(name, []);
      stacks.get(name)?.push(at);
    }
    for (const [at, leaves] of after.entries()) {
      const from = at in sources ? undefined : stacks.get(nameOf(leaves))?.pop();
      if (from !== undefined && unused.delete(from)) sources[at] = input[from];
    }
  };
  matchBy(unchanged);
  // A default can look like the value of an element that was filtered out.
  const pathsOf = [...unused.values()].map((leaves) => new Set(leaves.map(([path]) => path)));
  matchBy(new Set([...unchanged].filter((path) => pathsOf.every((paths) => paths.has(path)))));
  return sources;
}

/** A value that contains no others. As text, so that 5 equals 5n. */
type Leaf = readonly [path: string, text: string];

function leavesOf(value: unknown, path = ''): readonly Leaf[] {
  if (Array.isArray(value) || isRecord(value))
    return Object.entries(value).flatMap(([key, each]) => leavesOf(each, `${path}.${key}`));
  return value === undefined ? [] : [[path, String(isDate(value) ? value.getTime() : value)]];
}

/** The paths at which the output has only values of the input, and none of them more often. */
function unchangedPaths(input: readonly Leaf[], output: readonly Leaf[]): ReadonlySet<string> {
  const counts = new Map<string, number>();
  const count = (leaf: Leaf, step: number): number => {
    const key = JSON.stringify(leaf);
    const sum = (counts.get(key) ?? 0) + step;
    counts.set(key, sum);
    return sum;
  };
  for (const leaf of input) count(leaf, 1);
  const paths = new Set(output.map(([path]) => path));
  for (const leaf of output) if (count(leaf, -1) < 0) paths.delete(leaf[0]);
  return paths;
}
