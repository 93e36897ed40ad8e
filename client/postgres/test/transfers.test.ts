/** The package `@tuplet/postgres`. */
import { randomBytes } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, connect, t as m, metaOf, type Space, Timestamp } from '@tuplet/client';
import { mirror, pump, type Transfer } from '@tuplet/postgres';
import test, { type ExecutionContext } from 'ava';
import { Pool } from 'pg';
import { type RealTimeNode, startRealTimeNode } from 'tuplet/test/example';
import { Postgres } from './postgres.ts';

let postgres: Postgres;
let node: RealTimeNode;
let client: Client;
let database: Pool;

test.before(async () => {
  postgres = new Postgres();
  node = await startRealTimeNode();
  client = await connect(node.url);
  database = new Pool({ host: postgres.env['PGHOST'] ?? '', user: 'postgres' });
});
test.after.always(async () => {
  await client.close();
  await database.end();
  await node.close();
  postgres.dispose();
});

async function newSpace(name: string): Promise<Space> {
  await client.admin.createSpace(name);
  return client.space(name);
}

/** The first value of the answer. */
async function answerTo(sql: string): Promise<unknown> {
  const { rows } = await database.query(sql);
  return Object.values(rows[0] ?? {})[0];
}

/** Resolves when the first value of the answer is this one. */
async function until(t: ExecutionContext, sql: string, expected: string): Promise<void> {
  const endMs = performance.now() + 60_000;
  while ((await answerTo(sql)) !== expected && performance.now() < endMs) await pause(20);
  t.is(await answerTo(sql), expected);
}

test('a mirror begins with the tuples that are there, and follows each change', async (t) => {
  const space = await newSpace('prices');
  postgres.sql('create table prices (tuple_id bigint primary key, name text, price int)');
  await space.write(['price', 'apple', 3]);
  await space.write(['other', 'apple', 3]);
  const copying = mirror(space, ['price', m.string, m.int], {
    ...{ database, table: 'prices' },
    row: ([, name, price]) => ({ name, price }),
  });
  const rows = "select string_agg(name || price, ' ' order by name) from prices";
  await until(t, rows, 'apple3');
  await space.write(['price', 'pear', 4]);
  await space.replace(['price', 'apple', m.int], ['price', 'apple', 5]);
  await until(t, rows, 'apple5 pear4');
  await space.take(['price', 'pear', m.int]);
  // Only the old tuple matches.
  await space.replace(['price', 'apple', m.int], ['price', 'apple', null]);
  await space.write(['price', 'plum', 6], { leaseMs: 200 });
  await space.write(['price', 'fig', 7]);
  await until(t, rows, 'fig7');
  await copying.close();
  await copying.done;
});

test('a mirror continues after the last stored change, and begins again for another space or template', async (t) => {
  const one = await newSpace('one');
  const other = await newSpace('other');
  postgres.sql(`create table kept (tuple_id bigint primary key, n int, writes int default 0);
    create function counted() returns trigger language plpgsql as
      $$ begin new.writes = coalesce(old.writes, 0) + 1; return new; end $$;
    create trigger counted before insert or update on kept for each row execute function counted()`);
  const start = (space: Space, tag: string): Transfer =>
    mirror(space, [tag, m.int], { ...{ database, table: 'kept' }, row: ([, n]) => ({ n }) });
  const rows = "select string_agg(n || 'x' || writes, ' ' order by n) from kept";
  await one.writeMany([
    ['a', 1],
    ['a', 2],
    ['b', 3],
  ]);
  const first = start(one, 'a');
  const standby = start(one, 'a');
  await until(t, rows, '1x1 2x1');
  await first.close();
  await one.take(['a', 2]);
  await one.write(['a', 4]);
  await until(t, rows, '1x1 4x1');
  await standby.close();
  await other.write(['a', 5]);
  await using copying = start(other, 'a');
  await until(t, rows, '5x1');
  await copying.close();
  await using last = start(one, 'b');
  await until(t, rows, '3x1');
  t.true(last.lagMs < 60_000);
});

test('a change is copied again if its transaction is lost', async (t) => {
  const space = await newSpace('torn');
  // The first insert ends its own connection.
  postgres.sql(`create table torn (tuple_id bigint primary key, n int);
    create sequence inserts;
    create function tear() returns trigger language plpgsql as $$ begin
      if nextval('inserts') = 1 then
        perform pg_terminate_backend(pg_backend_pid());
        perform pg_sleep(1);
      end if;
      return new;
    end $$;
    create trigger tear before insert on torn for each row execute function tear()`);
  await space.write(['n', 1]);
  const failures: unknown[] = [];
  await using copying = mirror(space, ['n', m.int], {
    ...{ database, table: 'torn', onFailure: (error) => failures.push(error) },
    row: ([, n]) => ({ n }),
  });
  await until(t, 'select n::text from torn', '1');
  t.is(failures.length, 1);
  await copying.close();
});

test('a mirror that was away for too long compares all tuples', async (t) => {
  const forgetful = await startRealTimeNode(100);
  t.teardown(() => forgetful.close());
  await using other = await connect(forgetful.url);
  const space = other.space('default');
  postgres.sql('create table away (tuple_id bigint primary key, n int)');
  const start = (): Transfer =>
    mirror(space, ['n', m.int], { ...{ database, table: 'away' }, row: ([, n]) => ({ n }) });
  const rows = "select string_agg(n::text, ' ' order by n) from away";
  await space.writeMany([
    ['n', 1],
    ['n', 2],
  ]);
  const first = start();
  await until(t, rows, '1 2');
  await first.close();
  await space.take(['n', 1]);
  await pause(500);
  await space.write(['n', 3]);
  await using copying = start();
  await until(t, rows, '2 3');
  await copying.close();
});

test('values become the types of the columns', async (t) => {
  const space = await newSpace('values');
  postgres.sql(`create table every (tuple_id bigint primary key, big numeric, small float8, bytes bytea,
    at timestamptz, list int[], record jsonb, state text)`);
  const at = Timestamp.fromMilliseconds(1_500);
  const record = { a: [true, null], b: 'ä' };
  const bytes = new Uint8Array([0, 255]);
  await space.write(['v', 2n ** 63n - 1n, Number.NaN, bytes, at, [1, 2], record], {
    delayMs: 60_000,
  });
  await using copying = mirror(space, ['v', m.rest], {
    ...{ database, table: 'every' },
    row: (tuple) => {
      const [, big, small, data, time, list, content] = tuple;
      const { state } = metaOf(tuple) ?? {};
      return { big, small, bytes: data, at: time, list, record: content, state };
    },
  });
  const all = `select concat_ws('|', big, small, bytes, extract(epoch from at), list, record, state) from every`;
  await until(
    t,
    all,
    '9223372036854775807|NaN|\\x00ff|1.500000|{1,2}|{"a": [true, null], "b": "ä"}|delayed',
  );
  await copying.close();
});

test('rows that the database or the program rejects are listed with the reason, until they change', async (t) => {
  const space = await newSpace('bad');
  postgres.sql('create table checked (tuple_id bigint primary key, n int check (n < 100))');
  await space.writeMany([1, 100, 'text', 'a\0b', 2].map((n) => ['n', n]));
  await using copying = mirror(space, ['n', m.any], {
    ...{ database, table: 'checked' },
    row: ([, n]) => {
      if (n === 2) throw new Error('no 2');
      return { n };
    },
  });
  const rejected = `select string_agg(content ->> 1 || ': ' || reason, E'\\n' order by id::bigint)
    from tuplet_rejected where name = 'checked' and content::text not like '%u0000%'`;
  const rows = "select string_agg(n::text, ' ' order by n) from checked";
  const check = 'new row for relation "checked" violates check constraint "checked_n_check"';
  const type = 'invalid input syntax for type integer: "text"';
  await until(t, rejected, `100: ${check}\ntext: ${type}\n2: no 2`);
  t.is(await answerTo(rows), '1');
  await space.replace(['n', 100], ['n', 99]);
  await space.take(['n', 'text']);
  await until(t, rejected, '2: no 2');
  await until(t, rows, '1 99');
  // This row was there, and its new content is rejected.
  await space.replace(['n', 1], ['n', 100]);
  await until(t, rows, '99');
  await copying.close();
});

test('a mirror needs a single connection', async (t) => {
  const space = await newSpace('single');
  postgres.sql('create table single (tuple_id bigint primary key, text text)');
  await space.write(['t', 'one']);
  const small = new Pool({ host: postgres.env['PGHOST'] ?? '', user: 'postgres', max: 1 });
  await using copying = mirror(space, ['t', m.string], {
    ...{ database: small, table: 'single' },
    row: ([, text]) => ({ text }),
  });
  await until(t, 'select text from single', 'one');
  await copying.close();
  await small.end();
});

test('a row that is too large for an index, or no JSON, does not stop the others', async (t) => {
  const space = await newSpace('large');
  postgres.sql('create table indexed (tuple_id bigint primary key, text text unique)');
  const random = randomBytes(9_000).toString('base64');
  await space.writeMany([random, 'circular', 'short'].map((text) => ['t', text]));
  await using copying = mirror(space, ['t', m.string], {
    ...{ database, table: 'indexed' },
    row: ([, text]) => {
      const row: Record<string, unknown> = { text };
      if (text === 'circular') row['text'] = row;
      return row;
    },
  });
  await until(t, 'select text from indexed', 'short');
  const reason = "select reason from tuplet_rejected where name = 'indexed' order by id::bigint";
  t.regex(postgres.sql(reason), /^index row requires.*\nConverting circular structure/);
  await copying.close();
});

test('the error for a missing table contains the statement that creates it', async (t) => {
  const space = await newSpace('missing');
  await space.write(['m', 'text', 1, true, { a: 1 }]);
  const options = {
    ...{ database, table: 'Missing' },
    row: ([, name, n, isNew, order]: readonly unknown[]) => ({ name, n, isNew, order }),
  };
  const copying = mirror(space, ['m', m.rest], options);
  const { message } = (await t.throwsAsync(copying.done)) ?? { message: '' };
  const [, create = ''] = /for example: (.*)$/.exec(message) ?? [];
  postgres.sql(create);
  await using second = mirror(space, ['m', m.rest], options);
  await until(
    t,
    `select concat_ws('|', name, n, "isNew", "order") from "Missing"`,
    'text|1|t|{"a": 1}',
  );
  await second.close();
  const unknown = mirror(space, ['m', m.rest], { ...options, row: () => ({ colour: 1 }) });
  await space.write(['m', 'more']);
  await t.throwsAsync(unknown.done, { message: /column "colour" .* add this column to the table/ });
});

test('a pump writes the tuples of all rows in order, except those that the server rejects', async (t) => {
  const space = await newSpace('pumped');
  postgres.sql(`create table lines (id serial primary key, text text);
    insert into lines (text) select n from generate_series(1, 250) as n;
    update lines set text = repeat('x', 2000000) where id = 120;
    update lines set text = repeat('x', 900000) where id between 130 and 134;
    update lines set text = 'wrong' where id = 200`);
  await using moving = pump(space, {
    ...{ database, table: 'lines' },
    tuple: ({ id, text }: { id: number; text: string }) => {
      if (text === 'wrong') throw new Error('it is wrong');
      return ['line', id, text];
    },
  });
  await until(t, 'select count(*)::text from lines', '0');
  const ids: unknown[] = [];
  for await (const [, id] of space.readEach(['line', m.int, m.string])) ids.push(id);
  const expected = Array.from({ length: 250 }, (_, at) => at + 1);
  t.deepEqual(
    ids,
    expected.filter((id) => id !== 120 && id !== 200),
  );
  const reasons = `select id, reason from tuplet_rejected where name = 'lines' order by id`;
  t.regex(postgres.sql(reasons), /^120\|.* limit 1048576.*\n200\|it is wrong$/);
  t.true(moving.lagMs < 60_000);
});

test('a pump waits until its space has room, and until the pool has a free connection', async (t) => {
  await client.admin.createSpace('narrow', { maxTuples: 1 });
  const space = client.space('narrow');
  await space.write(['full']);
  postgres.sql(`create table waiting (id serial primary key, tuple jsonb not null);
    insert into waiting (tuple) values ('["waited"]')`);
  const small = new Pool({ host: postgres.env['PGHOST'] ?? '', user: 'postgres', max: 1 });
  t.teardown(() => small.end());
  let [told, tell] = [Promise.resolve(''), (_: string): void => {}];
  const listen = (): void => {
    told = new Promise((resolve) => {
      tell = resolve;
    });
  };
  const onFailure = (error: unknown): void => tell((error as Error).message);
  listen();
  const used = await small.connect();
  const moving = pump(space, { database: small, table: 'waiting', onFailure });
  t.regex(await told, /the database has not answered for 5 s.* raise its `max`/);
  listen();
  used.release(false);
  t.regex(await told, /narrow.*full|full.*narrow/);
  await space.take(['full']);
  t.deepEqual(await space.take(['waited']), ['waited']);
  const again = await small.connect();
  // While the pump waits for a connection, it can still be stopped.
  await moving.close();
  again.release(false);
});

test('equal tables of several databases and schemas, or of one after the other, lose no rows', async (t) => {
  const space = await newSpace('shared');
  const host = postgres.env['PGHOST'] ?? '';
  postgres.sql('create schema tenant');
  postgres.sql('create database other');
  const other = new Pool({ host, user: 'postgres', database: 'other' });
  const options = '-c search_path=tenant,public';
  const tenant = new Pool({ host, user: 'postgres', options });
  t.teardown(() => Promise.all([other.end(), tenant.end()]));
  const pools = [database, other, tenant];
  for (const pool of pools)
    await pool.query('create table jobs (id serial primary key, tuple jsonb not null)');
  // Creates the tables of the package in the schema `public`.
  await pump(space, { database, table: 'jobs' }).close();
  const lists = { states: ['ready', 'claimed'] } as const;
  for (const round of [1, 2]) {
    for (const [at, pool] of pools.entries())
      await pool.query(`insert into jobs (tuple) values ('["${at}", 1]'), ('["${at}", 2]')`);
    const moving = pools.map((pool) => pump(space, { database: pool, table: 'jobs' }));
    for (const pool of pools)
      while ((await pool.query('select 1 from jobs')).rows.length > 0) await pause(20);
    while ((await space.count(['tuplet/pump', m.any, m.any, []], lists)) < 3) await pause(20);
    await Promise.all(moving.map((each) => each.close()));
    const counts = pools.map((_, at) => space.count([String(at), m.int]));
    t.deepEqual(await Promise.all(counts), [2 * round, 2 * round, 2 * round]);
    for (const pool of pools) await pool.query('truncate jobs restart identity');
  }
});
