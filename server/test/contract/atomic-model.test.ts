/** Compares random atomic calls with a plain list of tuples (semantics 7.16 to 7.20). */
import { computed, t as m, type Statement, TupletError, UnmetExpectation } from '@tuplet/client';
import { keyOf } from '@tuplet/proto';
import test from 'ava';
import fc from 'fast-check';
import { startHouse } from './house.ts';

type Scalar = number | string | null;
/** The index has the last two fields. */
type Row = readonly [tag: string, key: Scalar, group: Scalar, rank: Scalar];
/** `copy` is a position among the earlier statements. */
type Source =
  | { readonly value: Scalar }
  | { readonly add: number }
  | { readonly copy: number; readonly field: number };

const { constantFrom: oneOf, record, option } = fc;
const sometimes = <Its>(its: fc.Arbitrary<Its>, weight: number) =>
  fc.oneof({ weight, arbitrary: fc.constant(undefined) }, { weight: 1, arbitrary: its });
const tags = oneOf('a', 'a', 'b');
const groups = oneOf<Scalar>(null, 0, 1, '', 'a', 'a\0', 'ü');
const ranks = fc.integer({ min: -150, max: 150 });
const earlier = fc.nat(5);
const copies = record({ copy: earlier, field: fc.integer({ min: 1, max: 3 }) });
const sources = (values: fc.Arbitrary<Scalar>): fc.Arbitrary<Source> =>
  fc.oneof({ weight: 6, arbitrary: record({ value: values }) }, { weight: 1, arbitrary: copies });

const specs = record({
  action: oneOf('read', 'count', 'put', 'put', 'put', 'update', 'update', 'delete'),
  tag: tags,
  key: sources(fc.nat(600)),
  group: sources(groups),
  rank: fc.oneof(sources(ranks), record({ add: ranks })),
  range: option(
    record({
      hasGroup: fc.boolean(),
      bounds: fc.array(sometimes(fc.tuple(groups, ranks), 1), { minLength: 2, maxLength: 2 }),
      descending: fc.boolean(),
      skip: oneOf(0, 0, 0, 1, 7, 130, 300),
      limit: oneOf(1, 1, 2, 5),
    }),
    { nil: undefined, freq: 2 },
  ),
  ifAny: sometimes(earlier, 5),
  ifNone: sometimes(earlier, 5),
  expect: sometimes(oneOf('any', 'none'), 12),
});
type Spec = typeof specs extends fc.Arbitrary<infer Each> ? Each : never;

function compare(one: Scalar, other: Scalar): number {
  return Buffer.compare(keyOf(one), keyOf(other));
}

/** One call, as statements and as what it must do. */
class Call {
  readonly statements: Statement[] = [];
  /** For each statement: the number of its tuples, and these. */
  readonly results: [number, Row[]][] = [];
  /** The first reason why the call must fail. */
  failure: string | undefined;
  /** The tuples after the call, the oldest first. */
  after: readonly Row[];
  readonly #before: readonly Row[];
  readonly #changed = new Set<string>();

  constructor(before: readonly Row[]) {
    this.#before = before;
    this.after = before;
  }

  add(spec: Spec): void {
    const { action, tag, expect } = spec;
    const noRange = { hasGroup: true, bounds: [], descending: false, skip: 0, limit: 1 };
    const range = action === 'put' ? undefined : (spec.range ?? (action === 'count' && noRange));
    const [ifAny = [], ifNone = []] = [spec.ifAny, spec.ifNone].map((at) => this.#earlier(at));
    const [from, to] = range ? range.bounds.map((each) => each?.[range.hasGroup ? 1 : 0]) : [];
    const rank = 'add' in spec.rank && action === 'put' ? { value: 0 } : spec.rank;
    const prefix = range ? (range.hasGroup ? [spec.group] : []) : [spec.key];
    const fields = action === 'put' ? [spec.key, spec.group, rank] : prefix;
    const { descending, skip = 0, limit = 0 } = range || {};
    const statement = {
      [action]: [tag, ...fields.map((each) => this.#toComputed(each))],
      ...(range && { range: { from, to, descending, skip, limit } }),
      ...(action === 'update' && {
        set: { 2: this.#toComputed(spec.group), 3: this.#toComputed(rank) },
      }),
      ifAny: ifAny.map((at) => this.statements[at]),
      ifNone: ifNone.map((at) => this.statements[at]),
      expect,
      fields: action === 'count' ? 0 : 4,
    };
    const [first = null] = prefix.map((each) => this.#toValue(each));
    let rows = this.#before.filter((row) => row[0] === tag && (range || row[1] === first));
    if (range) {
      const next = (row: Row): Scalar => row[range.hasGroup ? 3 : 2];
      rows = rows
        .filter((row) => !range.hasGroup || row[2] === first)
        .filter((row) => from === undefined || compare(from, next(row)) <= 0)
        .filter((row) => to === undefined || compare(next(row), to) <= 0)
        .sort((one, other) => compare(one[2], other[2]) || compare(one[3], other[3]));
      if (descending) rows.reverse();
      rows = rows.slice(skip, action === 'count' ? undefined : skip + limit);
    }
    const hasAny = (at: number): boolean => this.results[at]?.[0] !== 0;
    if (!ifAny.every(hasAny) || ifNone.some(hasAny)) rows = [];
    else {
      if (expect === (rows.length > 0 ? 'none' : 'any')) this.failure ??= 'unmet';
      if (action === 'put') rows = [[tag, first, null, null]];
      if (action !== 'read' && action !== 'count')
        rows = rows.map((row) => this.#change(row, { ...spec, rank }));
    }
    this.results.push([rows.length, action === 'count' ? [] : rows]);
    this.statements.push(statement as never);
  }

  #change(old: Row, { action, group, rank }: Spec): Row {
    const [tag, key] = old;
    const isKept = action !== 'delete';
    const row: Row = isKept ? [tag, key, this.#toValue(group), this.#toValue(rank, old[3])] : old;
    const name = JSON.stringify([tag, key]);
    if (this.#changed.has(name)) this.failure ??= 'REQUEST_INVALID';
    this.#changed.add(name);
    const others = this.after.filter((each) => each[0] !== tag || each[1] !== key);
    this.after = isKept ? [...others, row] : others;
    return row;
  }

  #earlier(at: number | undefined): number[] {
    const { length } = this.statements;
    return at === undefined || length === 0 ? [] : [at % length];
  }

  #toComputed(source: Source): unknown {
    if ('value' in source) return source.value;
    if ('add' in source) return computed.add(source.add);
    const [at] = this.#earlier(source.copy);
    return at === undefined ? null : computed.copy(this.statements[at] as Statement, source.field);
  }

  #toValue(source: Source, old: Scalar = null): Scalar {
    if ('value' in source) return source.value;
    if ('copy' in source)
      return this.results[this.#earlier(source.copy)[0] ?? 0]?.[1][0]?.[source.field] ?? null;
    if (typeof old !== 'number') this.failure ??= 'FIELD_NOT_NUMERIC';
    return Number(old) + source.add;
  }
}

for (const seed of [1, 2, 3])
  test(`random calls do the same as with a plain list (seed ${seed}) [7.16, 7.18, 7.19, 7.20]`, async (t) => {
    const { client } = await startHouse(t, { partitions: 1 });
    // With a quota, the leader also tries each call first.
    await client.admin.createSpace('grid', { together: true, maxTuples: seed > 2 ? 9_999 : 0 });
    const space = client.space('grid');
    await space.define(['a', 'b'], { key: 1, unique: true, index: [2, 3] });
    let rows: readonly Row[] = fc
      .sample(fc.tuple(tags, groups, ranks), { seed, numRuns: 600 })
      .map(([tag, group, rank], key) => [tag, key, group, rank]);
    await space.writeMany(rows as never);
    const outcomes = new Set<string | undefined>();
    const calls = fc.array(specs, { minLength: 1, maxLength: 6 });
    for (const all of fc.sample(calls, { seed, numRuns: 400, unbiased: true })) {
      const call = new Call(rows);
      for (const spec of all) call.add(spec);
      const actual = await space.atomic(call.statements).then(
        (result) =>
          call.statements.map((each) => [
            result.count(each),
            result.tuples(each).map(({ fields }) => fields),
          ]),
        (error) => (error instanceof UnmetExpectation ? 'unmet' : TupletError.from(error).reason),
      );
      t.deepEqual<unknown, unknown>(actual, call.failure ?? call.results, JSON.stringify(all));
      outcomes.add(call.failure);
      if (call.failure === undefined) rows = call.after;
    }
    t.deepEqual<unknown, unknown>(await space.readMany([m.rest], { limit: 1_000 }), rows);
    t.is(outcomes.size, 4);
  });
