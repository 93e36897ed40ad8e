/**
 * Reads the file of `tuplet apply`: spaces, roles and users by name, with the settings of the SDK.
 * Tags are written as on the command line.
 */
import { readFileSync } from 'node:fs';
import { text as textOf } from 'node:stream/consumers';
import type { Right, SpaceQuotas } from '@tuplet/client/admin';
import type { Limits } from '@tuplet/client/internal';
import { failureLimitMax, limits, rightNames } from '@tuplet/proto';
import { InvalidArgumentError } from 'commander';
import { isCollection, isNode, isPair, LineCounter, parseAllDocuments } from 'yaml';
import { type Definition, parseField, parseRate } from '../language/definitions.ts';
import { formatValue } from '../language/format.ts';
import { parseFields } from '../language/named-fields.ts';
import { LanguageError, parseTuple } from '../language/parse.ts';
import {
  formatDuration,
  parseCount,
  parseDuration,
  parseNames,
  parseSize,
} from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';

export interface SpaceEntry extends SpaceQuotas {
  /** By tag, or by several such as `mail,sms`. */
  readonly definitions?: Readonly<Record<string, Omit<Definition, 'version'>>>;
  readonly like?: string;
  readonly spread?: boolean;
  readonly tupleBytesMax?: number;
  readonly maxErrors?: number;
}

export interface RoleEntry {
  readonly admin?: boolean;
  /** Rights by space, or by prefix such as `jobs/*`. */
  readonly grants?: Readonly<Record<string, readonly Right[]>>;
}

export interface UserEntry {
  readonly roles?: readonly string[];
}

/** A space, role or user in a file. Settings that the file does not name are missing. */
export type Item = { readonly name: string; readonly place: Place } & (
  | { readonly kind: 'space'; readonly settings: SpaceEntry }
  | { readonly kind: 'role'; readonly settings: RoleEntry }
  | { readonly kind: 'user'; readonly settings: UserEntry }
);

type Path = readonly (string | number)[];

/** A part of a file. As a text, it is the file and the line. */
class Place {
  readonly #lineOf: (path: Path) => string;
  readonly #path: Path;

  constructor(lineOf: (path: Path) => string, path: Path = []) {
    this.#lineOf = lineOf;
    this.#path = path;
  }

  in(step: string | number): Place {
    return new Place(this.#lineOf, [...this.#path, step]);
  }

  toString(): string {
    return this.#lineOf(this.#path);
  }

  fail(why: string): never {
    const path = this.#path.length === 0 ? '' : `${this.#path.join('.')}: `;
    throw new UsageError(`${this}: ${path}${why}`);
  }
}

/** Reads a part of a file. Throws UsageError. */
type Reader<T> = (value: unknown, place: Place) => T;

/** The entries of a map, which can be empty, as after `jobs:`. */
function entriesOf(value: unknown, place: Place): readonly [string, unknown, Place][] {
  if (typeof value !== 'object' || Array.isArray(value))
    return place.fail('expected names with values, such as "name: value"');
  return Object.entries(value ?? {}).map(([name, each]) => [name, each, place.in(name)]);
}

function mapOf<T>(read: Reader<T>): Reader<Readonly<Record<string, T>>> {
  return (value, place) =>
    Object.fromEntries(entriesOf(value, place).map(([name, each, at]) => [name, read(each, at)]));
}

function listOf<T>(read: Reader<T>): Reader<readonly T[]> {
  return (value, place) =>
    Array.isArray(value)
      ? value.map((each, at) => read(each, place.in(at)))
      : place.fail('expected a list, such as [a, b]');
}

/** A map in which each of these names can occur. */
function settingsOf<T>(
  readers: {
    readonly [Name in keyof T]-?: Reader<Exclude<T[Name], undefined>>;
  },
): Reader<T> {
  const known = new Map<string, Reader<unknown>>(Object.entries(readers));
  return (value, place) => {
    const settings = entriesOf(value, place).map(([name, each, at]) => {
      const read = known.get(name) ?? at.fail(`unknown, expected ${[...known.keys()].join(', ')}`);
      return [name, read(each, at)];
    });
    return Object.fromEntries(settings) as T;
  };
}

/** A single value, read like an option of the command line. */
function parsed<T>(parse: (text: string) => T): Reader<T> {
  return (value, place) => {
    if (typeof value === 'object') return place.fail('expected a single value');
    try {
      return parse(String(value));
    } catch (error) {
      if (!(error instanceof InvalidArgumentError || error instanceof LanguageError)) throw error;
      return place.fail(`invalid value "${value}": ${error.message}`);
    }
  };
}

const string = parsed((text) => text);

const flag: Reader<boolean> = (value, place) =>
  typeof value === 'boolean' ? value : place.fail('expected true or false');

/** The tags in a text such as `mail,sms`, each in its usual spelling. */
const tags = parsed((text) => parseTuple(text).map(formatValue));

const field = parsed(parseField);

function limitsOf<Limit>(limit: Reader<Exclude<Limit, undefined>>): Reader<Limits<Limit>> {
  return settingsOf<Limits<Limit>>({ total: limit, perKey: limit });
}

const definition = settingsOf<Omit<Definition, 'version'>>({
  fields: (value, place) =>
    entriesOf(value, place).flatMap(([name, type, at]) =>
      parsed((text) => parseFields(`${name}:${text}`))(type, at),
    ),
  key: (value, place) => (Array.isArray(value) ? listOf(field) : field)(value, place),
  unique: flag,
  ordered: flag,
  fair: flag,
  weights: mapOf(parsed(parseCount(1))),
  priority: field,
  split: flag,
  overtake: flag,
  concurrency: limitsOf(parsed(parseCount(1, 2 ** 32 - 1))),
  rate: limitsOf(parsed(parseRate)),
});

const definitions: Reader<NonNullable<SpaceEntry['definitions']>> = (value, place) => {
  const known = new Set<string>();
  for (const [names, , at] of entriesOf(value, place))
    for (const tag of tags(names, at)) {
      if (known.has(tag)) at.fail(`the tag ${tag} already has a definition`);
      known.add(tag);
    }
  return mapOf(definition)(value, place);
};

const rights: Reader<readonly Right[]> = (value, place) => {
  const named = listOf(parsed(parseNames(rightNames)))(value, place).flat();
  return rightNames.filter((right) => named.includes(right));
};

const fileSettings = settingsOf<{
  readonly spaces?: Readonly<Record<string, SpaceEntry>>;
  readonly roles?: Readonly<Record<string, RoleEntry>>;
  readonly users?: Readonly<Record<string, UserEntry>>;
}>({
  spaces: mapOf(
    settingsOf({
      maxTuples: parsed(parseCount(0)),
      maxBytes: parsed(parseSize(0)),
      maxWriteRate: parsed(parseCount(0)),
      maxReaderBytes: parsed(parseSize(0)),
      keepDone: parsed((text) => formatDuration(parseDuration(text))),
      maxDoneBytes: parsed(parseSize(1)),
      definitions,
      maxErrors: parsed(parseCount(0, failureLimitMax)),
      tupleBytesMax: parsed(parseSize(1, limits.tupleBytesMax)),
      like: string,
      spread: flag,
    }),
  ),
  roles: mapOf(settingsOf({ admin: flag, grants: mapOf(rights) })),
  users: mapOf(settingsOf({ roles: listOf(string) })),
});

/** Reads files, or standard input for `-`. Throws UsageError for the first mistake. */
export async function readFiles(paths: readonly string[]): Promise<readonly Item[]> {
  const items = new Map<string, Item>();
  for (const path of paths) {
    const [file, content] =
      path === '-'
        ? ['standard input', await textOf(process.stdin)]
        : [path, readFileSync(path, 'utf8')];
    const found = itemsIn(file, content);
    if (found.length === 0) throw new UsageError(`${file} has no spaces, roles or users`);
    for (const item of found) {
      const key = `${item.kind} ${item.name}`;
      const other = items.get(key);
      if (other !== undefined)
        throw new UsageError(`${item.place}: ${key} is also in ${other.place}`);
      items.set(key, item);
    }
  }
  // A space must come after the one that it is like.
  const rank = ({ kind, settings }: Item): number =>
    kind === 'space' ? Number(settings.like !== undefined) : 2;
  return [...items.values()].sort((one, other) => rank(one) - rank(other));
}

/** Reads a YAML text. `file` is its name, for errors. Throws UsageError. */
export function itemsIn(file: string, text: string): readonly Item[] {
  const lines = new LineCounter();
  const lineAt = (offset: number): string => `${file}:${lines.linePos(offset).line}`;
  const options = { lineCounter: lines, merge: true, prettyErrors: false, stringKeys: true };
  return [...parseAllDocuments(text, options)].flatMap((document) => {
    const [error] = document.errors;
    if (error !== undefined) throw new UsageError(`${lineAt(error.pos[0])}: ${error.message}`);
    const whole = new Place((path) => lineAt(offsetOf(document.contents, path)));
    const { spaces, roles, users } = fileSettings(document.toJS(), whole);
    const itemsOf = (kind: Item['kind'], entries: Readonly<Record<string, object>> = {}): Item[] =>
      Object.entries(entries).map(
        ([name, settings]) =>
          ({ kind, name, settings, place: whole.in(`${kind}s`).in(name) }) as Item,
      );
    return [...itemsOf('space', spaces), ...itemsOf('role', roles), ...itemsOf('user', users)];
  });
}

/** Where a part begins. A part that comes from an alias begins where the alias is used. */
function offsetOf(contents: unknown, path: Path): number {
  let node = contents;
  let offset = 0;
  for (const step of path) {
    const items: readonly unknown[] = isCollection(node) ? node.items : [];
    const found =
      typeof step === 'number'
        ? items[step]
        : items.find((item) => isPair(item) && String(item.key) === step);
    const [begin, inner] = isPair(found) ? [found.key, found.value] : [found, found];
    if (isNode(begin)) offset = begin.range?.[0] ?? offset;
    node = inner;
  }
  return offset;
}
