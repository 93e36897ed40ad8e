/**
 * Keeps the stored entries of records that a schema strips, because a newer program may have added them (semantics 7.19).
 * They travel in a symbol property, which a spread copies, and return only to the field that they came from.
 */
import { isDeepStrictEqual } from 'node:util';
import { isDate } from 'node:util/types';
import { type ListProbe, lostKey, sourcesOf } from './list-sources.ts';
import { isRecord } from './value.ts';

const unknown: unique symbol = Symbol('unknown entries');

type Entries = Record<string, unknown> & {
  readonly [unknown]?: { readonly owner: string; readonly entries: Entries };
};

/** Returns the entries to add to a record of a schema's output, given the same record of its input. */
type Added = (input: Entries, output: Entries) => Entries | undefined;

/** The keys and indexes that lead to a value in an output. */
type Path = readonly (string | number)[];

/** One run of a field's schema. */
export interface SchemaRun {
  /** Names the tag and the field. */
  readonly owner: string;
  readonly input: unknown;
  readonly output: unknown;
  /** Runs the schema on another input. Undefined if it rejects that. */
  repeat(input: unknown): unknown;
}

/** The output for a stored value, which now carries the stripped entries. */
export function hideUnknown(run: SchemaRun): unknown {
  return merged(run, (record, known) => {
    const stripped = Object.entries(record).filter(([key]) => !Object.hasOwn(known, key));
    const entries = Object.fromEntries(stripped);
    return stripped.length > 0 ? { [unknown]: { owner: run.owner, entries } } : undefined;
  });
}

/** The output for a value of the program, which carries what that value has carried. */
export function passUnknown(run: SchemaRun): unknown {
  return merged(run, (record) => {
    const carried = carriedBy(record, run.owner);
    return carried && { [unknown]: carried };
  });
}

/** The output for a value of the program, with the owner's entries back in their records, if `keeps` accepts their keys. */
export function restoreUnknown(run: SchemaRun, keeps: (key: string) => boolean): unknown {
  return merged(run, (record) => {
    const carried = carriedBy(record, run.owner);
    if (carried?.owner !== run.owner) return undefined;
    return Object.fromEntries(Object.entries(carried.entries).filter(([key]) => keeps(key)));
  });
}

function carriedBy(record: Entries, owner: string): Entries[typeof unknown] {
  return Object.hasOwn(record, lostKey) ? { owner, entries: record } : record[unknown];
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

/** Copies the output, and adds entries to its records. */
function merged(run: SchemaRun, added: Added): unknown {
  const probeOf = listProbes(run);
  const copy = (input: unknown, output: unknown, path: Path): unknown => {
    // The input can know its microseconds: see `dateOf`.
    if (isDate(input) && isDate(output) && input.getTime() === output.getTime()) return input;
    if (Array.isArray(input) && Array.isArray(output)) {
      if (isDeepStrictEqual(input, output)) return input;
      const sources = sourcesOf(input, output, probeOf(input, path));
      return output.map((each, at) => copy(sources[at], each, [...path, at]));
    }
    if (!isRecord(input) || !isRecord(output)) return output;
    const entries = Object.entries(output).map(([key, each]) => [
      key,
      copy(input[key], each, [...path, key]),
    ]);
    return { ...added(input, output), ...Object.fromEntries(entries) };
  };
  return copy(run.input, run.output, []);
}

/** Each confirmation runs the schema on the whole value, so thousands of lists would take minutes. */
const confirmationsMax = 64;

/** Lists whose paths differ only in indexes share their answers, because each one costs runs of the schema. */
function listProbes(run: SchemaRun): (input: unknown[], path: Path) => ListProbe {
  const answers = new Map<string, unknown>();
  let confirmations = 0;
  return (input, path) => ({
    outputFor(list) {
      const copies = new Map<unknown, unknown>([[input, list.map((each) => withoutUnknown(each))]]);
      const other = run.repeat(withoutUnknown(run.input, copies));
      const found = path.reduce((value, step) => (value as Entries | undefined)?.[step], other);
      return Array.isArray(found) ? found : undefined;
    },
    once<Answer>(question: string, ask: () => Answer): Answer {
      const name = [question, ...path.map((step) => (typeof step === 'number' ? '' : step))].join();
      if (!answers.has(name)) answers.set(name, ask());
      return answers.get(name) as Answer;
    },
    confirms(ask) {
      confirmations += 1;
      return confirmations <= confirmationsMax && ask();
    },
  });
}
