/** SQLite judges random queries over real data, between changes. To repeat a run, set SEED to its seed. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { t as m, type Space, Timestamp } from '@tuplet/client';
import type { ExecutionContext } from 'ava';
import { useServers } from '../end-to-end/servers.ts';
import { Prng } from '../prng.ts';
import { runCommand } from '../process/command.ts';
import { cities, countries, naughtyStrings, similarNames, webhooks } from './data-sets.ts';
import { Judge, type Row } from './judge.ts';
import { randomPath, randomQuery, valueAt } from './random-query.ts';

const test = useServers(1);
const seed = Number(process.env['SEED'] ?? 1);
const scale = process.env['FULL_LENGTH'] === 'on' ? 20 : 1;
const calls = ['count', 'sum', 'extreme', 'read', 'readMany', 'readPage', 'take'] as const;

/** One tag, with the same tuples in Tuplet and in SQLite. */
interface Table {
  readonly space: Space;
  readonly judge: Judge;
  /** The last tuple of each key, also if it was removed. */
  readonly rows: Row[];
}

/** SQLite would need too long to store the others. */
const smallCountries = () => countries().filter((each) => JSON.stringify(each).length < 24_000);

for (const [tag, dataSet, queries] of [
  ['similar-names', similarNames, 600],
  ['naughty-strings', naughtyStrings, 800],
  ['cities', cities, 600],
  ['webhooks', webhooks, 600],
  ['countries', smallCountries, 200],
] as const)
  test(`SQLite gives the same answers for ${tag}, seed ${seed} [3.39] [3.40] [3.41] [3.42]`, async (t) => {
    const random = new Prng(seed, tag);
    const data = dataSet(random);
    await t.context.client.admin.createSpace(tag);
    const table: Table = { space: t.context.client.space(tag), judge: new Judge(), rows: [] };
    const { space, judge, rows } = table;
    await space.define(tag, { key: 1, unique: true });
    rows.push(...data.map((fields, key): Row => [tag, key, ...fields]));
    for (const row of rows) judge.put(row);
    for (let at = 0; at < rows.length; at += 50) await space.writeMany(rows.slice(at, at + 50));

    let selective = 0;
    for (let done = 0; done < queries * scale; done += 1) {
      // Counts come first, because the indexes of orders would leave no room for those of values.
      const call = done < 80 ? 'count' : random.pick(calls);
      const matches = await checkQuery(t, table, random, call);
      if (matches > 0 && matches < rows.length / 2) selective += 1;
      const key = random.below(rows.length);
      if (random.chance(1, 4)) await put(table, [tag, key, ...random.pick(data)]);
      else if (random.chance(1, 30)) {
        await space.delete(tag, key);
        judge.delete([key]);
      }
    }
    t.true(
      selective > (queries * scale) / 4,
      `only ${selective} queries selected a part of the tuples`,
    );
  });

test('the shapes of all countries survive an export and an import [1.9]', async (t) => {
  const { client, servers } = t.context;
  // Canada and Russia need more than the default.
  for (const name of ['shapes', 'copy'])
    await client.admin.createSpace(name, { tupleBytesMax: 2 * 2 ** 20 });
  const rows = countries().map((fields, key): Row => ['country', key, ...fields]);
  for (const row of rows) await client.space('shapes').write(row);
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-shapes-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'shapes.ndjson');
  for (const command of [
    ['export', file, '--only', 'shapes'],
    ['import', file, '--into', 'copy'],
  ]) {
    const { code, said } = await runCommand([...command, '-s', servers.url()]);
    t.is(code, 0, said.join('\n'));
  }
  for (const row of rows) {
    const copy = await client.space('copy').readIfExists(['country', row[1], m.rest]);
    t.true(plain(copy) === plain(row), `country ${row[1]}`);
  }
});

async function put({ space, judge, rows }: Table, row: Row): Promise<void> {
  await space.put(row);
  judge.put(row);
  rows[row[1]] = row;
}

/** Sends one random query. Returns the number of its matches. */
async function checkQuery(
  t: ExecutionContext,
  table: Table,
  random: Prng,
  call: (typeof calls)[number],
): Promise<number> {
  const { space, judge, rows } = table;
  const { template, where } = randomQuery(random, rows);
  const wanted = randomPath(random, random.pick(rows));
  const path = judge.canSort(wanted) ? wanted : [1];
  const [field, descending, limit] = [path.join('.'), random.chance(1, 2), random.between(1, 12)];
  const isSorted = call === 'extreme' || random.chance(2, 3);
  const order = isSorted ? { orderBy: field, descending } : {};
  const keys = judge.keys(where, isSorted ? { path, descending } : undefined);
  const matches = keys.map((key) => rows[key] as Row);
  const query = inspect({ call, template, field, order, limit }, { depth: null });
  const expectKeys = (found: readonly unknown[], count: number) =>
    t.deepEqual(
      found.map((row) => (row as Row)[1]),
      keys.slice(0, count),
      query,
    );

  switch (call) {
    case 'count':
      t.is(await space.count(template), keys.length, query);
      break;
    case 'sum': {
      if (!judge.canSum(where, path)) {
        await t.throwsAsync(space.sum(template, field), { code: 'INVALID_ARGUMENT' }, query);
        break;
      }
      const [sum, expected] = [Number(await space.sum(template, field)), judge.sum(where, path)];
      // Fractions are rounded at each addition.
      t.true(Math.abs(sum - expected) < 1e-5, `${sum} is not ${expected}: ${query}`);
      break;
    }
    case 'extreme': {
      const expected = matches.map((row) => valueAt(row, path)).find((value) => value !== null);
      t.deepEqual(
        plain(await space[descending ? 'max' : 'min'](template, field)),
        plain(expected),
        query,
      );
      break;
    }
    case 'read':
      t.deepEqual(plain(await space.readIfExists(template, order)), plain(matches[0]), query);
      break;
    case 'readMany':
      expectKeys(await space.readMany(template, { ...order, limit }), limit);
      break;
    case 'readPage': {
      const found = [];
      const pages = random.chance(1, 10) ? Infinity : 3;
      let cursor: string | undefined;
      do {
        const page = await space.readPage(template, { ...order, limit, cursor });
        found.push(...page.tuples);
        cursor = page.cursor;
      } while (cursor !== undefined && found.length < Math.min(pages * limit, keys.length + 1));
      expectKeys(found, pages * limit);
      break;
    }
    case 'take':
      expectKeys(await space.takeMany(template, { ...order, limit: 2 }), 2);
      judge.delete(keys.slice(0, 2));
      // They return as the newest tuples, so that the table does not run empty.
      for (const row of matches.slice(0, 2)) await put(table, row);
  }
  return keys.length;
}

/** A text that is the same for a value as it was written and as it was read. */
function plain(data: unknown): string | undefined {
  return JSON.stringify(data, function (this: Record<string, unknown>, name, json) {
    const value = this[name];
    if (value instanceof Timestamp) return ['time', value.toMilliseconds()];
    if (value instanceof Date) return ['time', value.getTime()];
    if (value instanceof Uint8Array) return ['bytes', ...value];
    if (value === null || typeof value !== 'object' || Array.isArray(value)) return json;
    return ['record', ...Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1))];
  });
}
