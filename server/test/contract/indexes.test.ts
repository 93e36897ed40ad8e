/** Compares the answers of a node that builds indexes with those of a plain list (semantics 3.39 to 3.42). */
import { t as m, type Space } from '@tuplet/client';
import { keyOf } from '@tuplet/proto';
import test, { type ExecutionContext } from 'ava';
import * as fc from 'fast-check';
import { startHouse } from './house.ts';

type Scalar = number | string | boolean | null;
type Row = readonly [tag: string, id: number, plain: Scalar, record: { readonly x?: Scalar }];

/** A matcher, and what it means. */
interface Condition {
  readonly matcher: unknown;
  readonly holds: (value: unknown) => boolean;
}

const numbers = fc.oneof(
  fc.integer({ min: -4, max: 12 }),
  // An index abbreviates these pairs to the same number.
  fc.constantFrom(0.5, 1 + 2 ** -50, 2 ** 52, 2 ** 52 + 1),
);
const strings = fc
  .tuple(fc.constantFrom('', 'a', 'the same start '), fc.stringMatching(/^[abü]{0,2}$/))
  .map((parts) => parts.join(''));
const scalars: fc.Arbitrary<Scalar> = fc.oneof(
  numbers,
  strings,
  fc.constantFrom(null, true, false),
);
const contents = fc.tuple(
  fc.constantFrom('a', 'a', 'b'),
  scalars,
  fc.record({ x: scalars }, { requiredKeys: [], noNullPrototype: true }),
);

const anything: Condition = { matcher: m.any, holds: () => true };

function between<Bound extends number | string>([one, other]: readonly [Bound, Bound]): Condition {
  const [lower, upper] = one < other ? [one, other] : [other, one];
  return {
    matcher: m.between(lower as never, upper as never),
    holds: (value) =>
      typeof value === typeof lower && lower <= (value as Bound) && (value as Bound) <= upper,
  };
}

const conditions: fc.Arbitrary<Condition> = fc.oneof(
  scalars.map((wanted) => ({ matcher: wanted, holds: (value: unknown) => value === wanted })),
  fc.array(scalars, { minLength: 1, maxLength: 4 }).map((all) => ({
    matcher: m.oneOf(...all),
    holds: (value: unknown) => all.includes(value as Scalar),
  })),
  fc.tuple(numbers, numbers).map(between),
  fc.tuple(strings, strings).map(between),
  numbers.map((bound) => ({
    matcher: m.greaterThan(bound),
    holds: (value: unknown) => typeof value === 'number' && value > bound,
  })),
  strings.map((start) => ({
    matcher: m.prefix(start),
    holds: (value: unknown) => typeof value === 'string' && value.startsWith(start),
  })),
);
const inRecord = conditions.map(
  ({ matcher, holds }): Condition => ({
    matcher: m.record({ x: matcher as never }),
    holds: (record) => 'x' in (record as object) && holds((record as Row[3]).x),
  }),
);
const tags = fc.constantFrom<Condition>(
  { matcher: 'a', holds: (tag) => tag === 'a' },
  { matcher: m.oneOf('a', 'b'), holds: () => true },
  anything,
);
const questions = fc.record({
  fields: fc.tuple(
    tags,
    fc.constant(anything),
    fc.oneof(conditions, fc.constant(anything)),
    fc.oneof(inRecord, fc.constant(anything)),
  ),
  orderBy: fc.constantFrom(undefined, 2, '3.x'),
  descending: fc.boolean(),
  limit: fc.integer({ min: 20, max: 200 }),
});
type Question = typeof questions extends fc.Arbitrary<infer Each> ? Each : never;

function templateOf({ fields }: Question): never {
  return fields.map(({ matcher }) => matcher) as never;
}

function optionsOf({ orderBy, descending }: Question): object {
  return orderBy === undefined ? {} : { orderBy, descending };
}

/** `rows` are sorted by age. */
function answerOf(rows: readonly Row[], { fields, orderBy, descending }: Question): Row[] {
  const matches = rows.filter((row) => fields.every(({ holds }, at) => holds(row[at])));
  if (orderBy === undefined) return matches;
  const keyIn = (row: Row) => keyOf(orderBy === 2 ? row[2] : (row[3].x ?? null));
  return matches.sort(
    (one, other) => (descending ? -1 : 1) * Buffer.compare(keyIn(one), keyIn(other)),
  );
}

async function compare(
  t: ExecutionContext,
  space: Space,
  rows: readonly Row[],
  question: Question,
): Promise<void> {
  const [template, expected] = [templateOf(question), answerOf(rows, question)];
  const found: unknown[] = [];
  let cursor: string | undefined;
  do {
    const page = await space.readPage(template, {
      ...optionsOf(question),
      limit: question.limit,
      cursor,
    });
    found.push(...page.tuples);
    cursor = page.cursor;
  } while (cursor !== undefined);
  t.deepEqual(found, expected);
  t.is(await space.count(template), expected.length);
  const values = answerOf(rows, { ...question, orderBy: 2, descending: true }).map((row) => row[2]);
  t.is(await space.max(template, 2), values[0] ?? undefined);
}

for (const seed of [1, 2, 3])
  test(`each template finds the same with and without indexes, while tuples change (seed ${seed}) [3.42]`, async (t) => {
    const { client } = await startHouse(t, {
      needsOneLayout: 'only the tuples of one partition have a common age',
    });
    await client.admin.createSpace('grid', { spread: false });
    const space = client.space('grid');
    if (seed > 1) await space.define('a', { key: 1, unique: true });
    let rows = (await fc.sample(contents, { seed, numRuns: 600 })).map(
      ([tag, plain, record], id): Row => [tag, id, plain, record],
    );
    await space.writeMany(rows as never);
    const changes = await fc.sample(contents, { seed: -seed, numRuns: 60 });
    const used = new Set<string>();
    for (const [at, question] of (await fc.sample(questions, { seed, numRuns: 60 })).entries()) {
      await compare(t, space, rows, question);
      const [tag, plain, record] = changes[at] as (typeof changes)[number];
      const [oldTag, id] = rows[(at * 37) % rows.length] as Row;
      const [replaced, added]: Row[] = [
        [oldTag, id, plain, record],
        [tag, 600 + at, plain, record],
      ];
      // Only a record keeps its age.
      const isRecord = seed > 1 && oldTag === 'a';
      await space.transact(async (tx) => {
        await tx.take([oldTag, id, m.rest]);
        tx.write(replaced as never);
      });
      await space.write(added as never);
      const others = rows.filter((row) => row[1] !== id);
      const inPlace = rows.map((row) => (row[1] === id ? replaced : row));
      rows = [...(isRecord ? inPlace : [...others, replaced]), added] as Row[];
      const [first] = answerOf(rows, question);
      t.deepEqual(
        await space.takeIfExists(templateOf(question), optionsOf(question)),
        first as never,
      );
      rows = rows.filter((row) => row !== first);
      await compare(t, space, rows, question);
      const [search] = await client.admin.explainTake('grid', templateOf(question));
      used.add(search?.index ?? '');
    }
    t.true(used.size > 5, `the searches have only used ${[...used].join('; ')}`);
  });
