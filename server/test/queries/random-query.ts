/** Makes random templates from the values of real tuples, each with the SQL that means the same. */
import { type Template, t } from '@tuplet/client';
import type { Prng } from '../prng.ts';
import {
  type Condition,
  childrenOf,
  type Data,
  isScalar,
  kindOf,
  kinds,
  literal,
  type Path,
  type Row,
  type Scalar,
} from './judge.ts';

/** One condition, for Tuplet and for SQLite. */
interface Filter {
  readonly matcher: Parameters<typeof t.not>[0];
  readonly where: Condition;
}

export interface Query {
  readonly template: Template;
  readonly where: Condition;
}

const any: Filter = { matcher: t.any, where: () => 'TRUE' };
/** Larger lists and records are not spelled out, because SQLite limits the size of an expression. */
const jsonLengthMax = 400;

function all(...conditions: Condition[]): Condition {
  return (n) => `(${conditions.map((each) => each(n)).join(' AND ')})`;
}

function some(...conditions: Condition[]): Condition {
  return (n) => `(${conditions.map((each) => each(n)).join(' OR ')})`;
}

function is(kind: keyof typeof kinds): Condition {
  return (n) => `${n}.kind = ${kinds[kind]}`;
}

function compares(operator: string, value: Data): Condition {
  return all(is(kindOf(value)), (n) => `${n}.value ${operator} ${literal(value)}`);
}

function hasChild(where: Condition): Condition {
  return (n) =>
    `EXISTS (SELECT 1 FROM nodes ${n}n WHERE ${n}n.parent = ${n}.id AND ${where(`${n}n`)})`;
}

function has(name: number | string, where: Condition): Condition {
  return hasChild(all((n) => `${n}.name = ${literal(name)}`, where));
}

function not(where: Condition): Condition {
  return (n) => `NOT (${where(n)})`;
}

function equals(value: Data): Condition {
  return all(
    compares('=', value),
    ...childrenOf(value).map(([name, child]) => has(name, equals(child))),
  );
}

function actual(value: Data): Filter {
  return { matcher: value, where: equals(value) };
}

export function valueAt(value: Data, path: Path): Data {
  return path.reduce<Data>((parent, name) => new Map(childrenOf(parent)).get(name) ?? null, value);
}

/** A template for tuples that resemble some of `rows`. */
export function randomQuery(random: Prng, rows: readonly Row[]): Query {
  const alternative = () => {
    const [row, other] = [random.pick(rows), random.pick(rows)];
    const filters = row.map(() => any);
    if (random.chance(9, 10)) filters[0] = actual(row[0]);
    for (let left = random.pick([0, 1, 1, 1, 1, 2, 2]); left > 0; left -= 1) {
      const at = random.between(random.chance(1, 5) ? 1 : 2, row.length - 1);
      filters[at] = filterFor(random, row[at] ?? null, other[at] ?? null);
    }
    return pattern(filters, random.chance(1, 3));
  };
  const first = alternative();
  if (random.chance(5, 6)) return { template: first.fields, where: first.where };
  const second = alternative();
  return { template: t.union(first.fields, second.fields), where: some(first.where, second.where) };
}

function pattern(filters: readonly Filter[], hasRest: boolean) {
  const matchers = filters.map(({ matcher }) => matcher);
  const where = all(
    is('list'),
    (n) => `${n}.value ${hasRest ? '>=' : '='} ${filters.length}`,
    ...filters.flatMap((filter, at) => (filter === any ? [] : has(at, filter.where))),
  );
  return { fields: hasRest ? ([...matchers, t.rest] as const) : matchers, where };
}

/** `other` is the value at the same place in another tuple. */
function filterFor(random: Prng, value: Data, other: Data): Filter {
  if (random.chance(1, 12)) {
    const { matcher, where } = filterFor(random, value, other);
    return { matcher: t.not(matcher), where: not(where) };
  }
  const isSmall = (each: Data) => isScalar(each) || JSON.stringify(each).length < jsonLengthMax;
  if (random.chance(1, isScalar(value) ? 2 : 8) && isSmall(value) && isSmall(other)) {
    if (random.chance(3, 4)) return actual(value);
    return { matcher: t.oneOf(value, other), where: some(equals(value), equals(other)) };
  }
  if (isScalar(value)) return random.pick(scalarFilters(random, value, other));
  const children = childrenOf(value);
  const inner = ([name, child]: (typeof children)[number]) =>
    filterFor(random, child, valueAt(other, [name]));
  if (children.length === 0) return any;
  if (kindOf(value) === 'record') {
    const chosen = Array.from({ length: random.pick([1, 1, 2]) }, () => random.pick(children));
    const filters = [...new Set(chosen)].map((child) => ({ name: child[0], ...inner(child) }));
    return {
      matcher: t.record(Object.fromEntries(filters.map(({ name, matcher }) => [name, matcher]))),
      where: all(is('record'), ...filters.map(({ name, where }) => has(name, where))),
    };
  }
  if (random.chance(1, 2)) {
    const { matcher, where } = inner(random.pick(children));
    if (random.chance(1, 2))
      return { matcher: t.contains(matcher), where: all(is('list'), hasChild(where)) };
    return { matcher: t.listOf(matcher), where: all(is('list'), not(hasChild(not(where)))) };
  }
  const { fields, where } = pattern(
    children.slice(0, random.between(0, 2)).map(inner),
    random.chance(3, 4),
  );
  return { matcher: t.list(...fields), where };
}

/** Formals, ranges and prefixes. */
function scalarFilters(random: Prng, value: Scalar, other: Data): Filter[] {
  const kind = kindOf(value) as Exclude<keyof typeof kinds, 'list' | 'record'>;
  const filters: Filter[] = [any, { matcher: t[kind], where: is(kind) }];
  if (value === null || typeof value === 'boolean') return filters;
  const upper = kindOf(other) === kind ? other : value;
  filters.push(
    { matcher: t.atLeast(value), where: compares('>=', value) },
    { matcher: t.atMost(value), where: compares('<=', value) },
    { matcher: t.greaterThan(value), where: compares('>', value) },
    { matcher: t.lessThan(value), where: compares('<', value) },
    {
      matcher: t.between(value, upper as never),
      where: all(compares('>=', value), compares('<=', upper)),
    },
  );
  if (typeof value === 'number') {
    const isSafeInteger: Condition = (n) =>
      `${n}.value = floor(${n}.value) AND abs(${n}.value) < ${2 ** 53}`;
    filters.push({ matcher: t.int, where: all(is(kind), isSafeInteger) });
  } else if (!(value instanceof Date)) {
    const length = random.between(0, 4);
    const start =
      typeof value === 'string' ? [...value].slice(0, length).join('') : value.slice(0, length);
    filters.push({
      matcher: t.prefix(start),
      where: all(is(kind), (n) => `instr(${n}.value, ${literal(start)}) = 1`),
    });
  }
  return filters;
}

/** A path into a tuple. Its text cannot have names that are empty, long, or contain a dot. */
export function randomPath(random: Prng, row: Row): Path {
  const path: (number | string)[] = [random.between(1, row.length - 1)];
  for (;;) {
    const names = childrenOf(valueAt(row, path))
      .map(([name]) => name)
      .filter((name) => typeof name === 'string' && /^[^.]{1,60}$/.test(name));
    if (names.length === 0) return path;
    path.push(random.pick(names));
  }
}
