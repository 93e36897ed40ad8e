/** The package `@tuplet/postgres`. */
import { randomBytes } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import {
  type Claim,
  type Client,
  connect,
  type Matcher,
  t as m,
  metaOf,
  type Space,
  Timestamp,
} from '@tuplet/client';
import type { TransactionFunction } from '@tuplet/client/internal';
import { type ColumnOptions, load, pump, type Transfer, writeBehind } from '@tuplet/postgres';
import parallel, { type ExecutionContext } from 'ava';
import { Pool } from 'pg';
import { type RealTimeNode, startRealTimeNode } from 'tuplet/test/example';
import { z } from 'zod';
import { Postgres } from './postgres.ts';

// The server runs in this process, and each call of `psql` blocks it. Tests that run at the same time
// would use up each other's timeouts. Only those at the end do, which use no `psql` and wait for retries.
const test = parallel.serial;

const hourMs = 3_600_000;

let postgres: Postgres;
let node: RealTimeNode;
let client: Client;
let database: Pool;

test.before(async () => {
  postgres = new Postgres();
  node = await startRealTimeNode(undefined, 4);
  client = await connect(node.url);
  database = new Pool({ host: postgres.env['PGHOST'] ?? '', user: 'postgres', max: 40 });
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

test('a write-behind begins with the tuples that are there, and follows each change', async (t) => {
  const space = await newSpace('prices');
  postgres.sql('create table prices (tuple_id bigint primary key, name text, price int)');
  await space.define('price', { key: 1, unique: true });
  await space.write(['price', 'apple', 3]);
  await space.write(['other', 'apple', 3]);
  const copying = writeBehind(space, ['price', m.string, m.int], {
    ...{ database, table: 'prices' },
    row: ([, name, price]) => ({ name, price }),
  });
  const rows = "select string_agg(name || price, ' ' order by name) from prices";
  await until(t, rows, 'apple3');
  await space.write(['price', 'pear', 4]);
  await space.put(['price', 'apple', 5]);
  await until(t, rows, 'apple5 pear4');
  await space.take(['price', 'pear', m.int]);
  // Only the old tuple matches.
  await space.put(['price', 'apple', null]);
  await space.write(['price', 'plum', 6], { leaseMs: 200 });
  await space.write(['price', 'fig', 7]);
  await until(t, rows, 'fig7');
  await copying.close();
  await copying.done;
});

/** Mirrors the tag `stock` to a table whose rows have a note, and an invoice that refers to them. */
async function annotated(t: ExecutionContext, table: string, items: readonly string[]) {
  const space = await newSpace(table);
  postgres.sql(`create table ${table} (tuple_id bigint primary key, item text unique, amount int, note text);
    create table ${table}_invoices (item text references ${table} (item) on delete cascade)`);
  await space.define('stock', { key: 1, unique: true });
  await space.writeMany(items.map((item) => ['stock', item, 1]));
  const copying = writeBehind(space, ['stock', m.string, m.int], {
    ...{ database, table },
    row: ([, item, amount]) => ({ item, amount }),
  });
  t.teardown(() => copying.close());
  const copied = (amount: number): Promise<void> =>
    until(t, `select count(*)::text from ${table} where amount = ${amount}`, `${items.length}`);
  await copied(1);
  postgres.sql(
    `update ${table} set note = 'keep'; insert into ${table}_invoices select item from ${table}`,
  );
  /** Waits until all rows have this amount. Resolves with the items that have lost their note or invoice. */
  const lostAt = async (amount: number): Promise<unknown> => {
    await copied(amount);
    return await answerTo(
      `select string_agg(item, ', ') from ${table} where note is null or item not in (table ${table}_invoices)`,
    );
  };
  return { space, lostAt };
}

type Changed = ['stock', string, 2];
const stockOf = (item: string) => ['stock', item, m.int] as const;
const claimOf = (space: Space, item: string): Promise<Claim> => space.claim(stockOf(item));

/** Each function changes the amount of an item from 1 to 2. */
const waysToChange: Record<string, (space: Space, next: Changed) => Promise<unknown>> = {
  put: (space, next) => space.put(next),
  'put with a delay': (space, next) => space.put(next, { delayMs: hourMs }),
  update: (space, [, item]) => space.update(stockOf(item), { 2: 2 }),
  increment: (space, [, item]) => space.increment(stockOf(item), 2),
  'tx.put': (space, next) => space.transact((tx) => tx.put(next)),
  'tx.increment': (space, [, item]) => space.transact((tx) => tx.increment(stockOf(item), 2)),
  'tx.update': (space, [, item]) => space.transact((tx) => tx.update(stockOf(item), { 2: 2 })),
  'tx.cancel and tx.write': (space, next) =>
    space.transact(async (tx) => {
      await tx.cancel(stockOf(next[1]));
      tx.write(next);
    }),
  'tx.take and tx.write': (space, next) =>
    space.transact(async (tx) => {
      await tx.take(stockOf(next[1]));
      tx.write(next);
    }),
  'tx.delete and tx.write': (space, next) =>
    space.transact((tx) => {
      tx.delete('stock', next[1]);
      tx.write(next);
    }),
  'the completion of another job': async (space, next) => {
    await space.write(['order']);
    await (await space.claim(['order'])).complete((tx) => tx.put(next));
  },
  'its own completion': async (space, next) => (await claimOf(space, next[1])).complete([next]),
  'its own step': async (space, next) =>
    (await claimOf(space, next[1])).transact('count', (tx) => tx.put(next)),
  'its own worker': async (space, next) => {
    await using _ = space.worker(['stock', next[1], 1], () => [next]);
    await space.read(next, { waitMs: hourMs });
  },
};

test('a record keeps its row and its other columns, however it is changed [15.5]', async (t) => {
  const { space, lostAt } = await annotated(t, 'ways', Object.keys(waysToChange));
  for (const [item, change] of Object.entries(waysToChange))
    await change(space, ['stock', item, 2]);
  t.is(await lostAt(2), null);
});

/** Each function brings the job of an item into a state. */
const jobStates: Record<string, (space: Space, item: string) => Promise<unknown>> = {
  delayed: (space, item) => space.put(['stock', item, 1], { delayMs: hourMs }),
  released: async (space, item) => (await claimOf(space, item)).release(),
  failed: async (space, item) => (await claimOf(space, item)).fail('no', { retryInMs: hourMs }),
  dead: async (space, item) => (await claimOf(space, item)).fail('no', { retry: false }),
  crashed: async (space, item) => {
    await space.claim(stockOf(item), { claimTimeoutMs: 1 });
    await space.read(stockOf(item), { states: ['ready', 'delayed'], waitMs: hourMs });
  },
  sleeping: async (space, item) => {
    await using _ = space.worker(stockOf(item), (_, claim) => claim.sleep('rest', hourMs));
    await space.read(stockOf(item), { states: ['delayed'], waitMs: hourMs });
  },
};

test('a record keeps its row and its other columns in each state of its job [15.6]', async (t) => {
  const items = Object.keys(jobStates);
  const { space, lostAt } = await annotated(t, 'states', items);
  for (const [item, enter] of Object.entries(jobStates)) await enter(space, item);
  for (const item of items) await space.increment(stockOf(item), 2);
  t.is(await lostAt(2), null);
  for (const item of items) await space.put(['stock', item, 3]);
  t.is(await lostAt(3), null);
});

test('a job that is debounced while it runs keeps its row, however that run ends [15.7]', async (t) => {
  const ends: Record<string, (claim: Claim) => Promise<void>> = {
    completed: (claim) => claim.complete(),
    failed: (claim) => claim.fail('no', { retry: false }),
    released: (claim) => claim.release(),
  };
  const { space, lostAt } = await annotated(t, 'debounced', Object.keys(ends));
  for (const [item, end] of Object.entries(ends)) {
    const claim = await claimOf(space, item);
    await space.put(['stock', item, 2], { delayMs: hourMs });
    await end(claim);
  }
  t.is(await lostAt(2), null);
  // These changes follow the ends of the runs, so the write-behind has seen those, too.
  for (const item of Object.keys(ends)) await space.increment(stockOf(item), 2);
  t.is(await lostAt(3), null);
});

test('a write-behind continues after the last stored change, and begins again for another space or template', async (t) => {
  const one = await newSpace('one');
  const other = await newSpace('other');
  postgres.sql(`create table kept (tuple_id bigint primary key, n int, writes int default 0);
    create function counted() returns trigger language plpgsql as
      $$ begin new.writes = coalesce(old.writes, 0) + 1; return new; end $$;
    create trigger counted before insert or update on kept for each row execute function counted()`);
  const start = (space: Space, tag: string): Transfer =>
    writeBehind(space, [tag, m.int], {
      ...{ database, table: 'kept', allow: ['counted'] },
      row: ([, n]) => ({ n }),
    });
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
  await using copying = writeBehind(space, ['n', m.int], {
    ...{ database, table: 'torn', allow: ['tear'], onFailure: (error) => failures.push(error) },
    row: ([, n]) => ({ n }),
  });
  await until(t, 'select n::text from torn', '1');
  t.is(failures.length, 1);
  await copying.close();
});

test('a write-behind that was away for too long compares all tuples', async (t) => {
  const forgetful = await startRealTimeNode(100);
  t.teardown(() => forgetful.close());
  await using other = await connect(forgetful.url);
  const space = other.space('default');
  postgres.sql('create table away (tuple_id bigint primary key, n int)');
  const start = (): Transfer =>
    writeBehind(space, ['n', m.int], { ...{ database, table: 'away' }, row: ([, n]) => ({ n }) });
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
  await using copying = writeBehind(space, ['v', m.rest], {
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
  await using copying = writeBehind(space, ['n', m.any], {
    ...{ database, table: 'checked', onFailure: () => {} },
    row: ([, n]) => {
      if (n === 2) throw new Error('no 2');
      return { n };
    },
  });
  const rejected = `select string_agg(coalesce(content ->> 'n', content #>> '{tuple,1}') || ': ' || reason, E'\\n' order by id::bigint)
    from tuplet_rejected where name = 'checked' and content::text not like '%u0000%'`;
  const rows = "select string_agg(n::text, ' ' order by n) from checked";
  const check = 'new row for relation "checked" violates check constraint "checked_n_check"';
  const type = 'invalid input syntax for type integer: "text"';
  await until(t, rejected, `100: ${check}\ntext: ${type}\n2: no 2`);
  t.is(await answerTo(rows), '1');
  await space.increment(['n', 100], 1, -1);
  await space.take(['n', 'text']);
  await until(t, rejected, '2: no 2');
  await until(t, rows, '1 99');
  // This row was there, and its new content is rejected.
  await space.increment(['n', 1], 1, 99);
  await until(t, rejected, `100: ${check}\n2: no 2`);
  t.is(await answerTo(rows), '1 99');
  await copying.close();
});

test('a write-behind needs a single connection', async (t) => {
  const space = await newSpace('single');
  postgres.sql('create table single (tuple_id bigint primary key, text text)');
  await space.write(['t', 'one']);
  const small = new Pool({ host: postgres.env['PGHOST'] ?? '', user: 'postgres', max: 1 });
  await using copying = writeBehind(space, ['t', m.string], {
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
  await using copying = writeBehind(space, ['t', m.string], {
    ...{ database, table: 'indexed', onFailure: () => {} },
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
  const copying = writeBehind(space, ['m', m.rest], options);
  const { message } = (await t.throwsAsync(copying.done)) ?? { message: '' };
  const [, create = ''] = /for example: (.*)$/.exec(message) ?? [];
  postgres.sql(create);
  await using second = writeBehind(space, ['m', m.rest], options);
  await until(
    t,
    `select concat_ws('|', name, n, "isNew", "order") from "Missing"`,
    'text|1|t|{"a": 1}',
  );
  await second.close();
  const unknown = writeBehind(space, ['m', m.rest], { ...options, row: () => ({ colour: 1 }) });
  await space.write(['m', 'more']);
  await t.throwsAsync(unknown.done, {
    message: /colour does not exist: add this column to the table/,
  });
});

test('a pump writes the tuples of all rows in order, except those that the server rejects', async (t) => {
  const space = await newSpace('pumped');
  postgres.sql(`create table lines (id serial primary key, text text);
    insert into lines (text) select n from generate_series(1, 250) as n;
    update lines set text = repeat('x', 2000000) where id = 120;
    update lines set text = repeat('x', 900000) where id between 130 and 134;
    update lines set text = 'wrong' where id = 200`);
  const failures: unknown[] = [];
  await using moving = pump(space, {
    ...{ database, table: 'lines', onFailure: (error) => failures.push(error) },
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
  t.regex(failures.join(), /moved the row 200 of lines to tuplet_rejected: it is wrong/);
  postgres.sql(`insert into lines (id, text) values (200, 'wrong')`);
  await until(t, `select count(*)::text from tuplet_rejected where name = 'lines'`, '3');
});

test('a pump rejects a row whose unique key exists, and replaces no record', async (t) => {
  const space = await newSpace('keyed');
  await space.define('user', { key: 1, unique: true });
  await space.put(['user', 'ann', 0]);
  postgres.sql(`create table users (id serial primary key, tuple jsonb not null);
    insert into users (tuple) values
      ('["user", "bob", 1]'), ('["user", "ann", 2]'), ('["user", "bob", 3]'), ('["user"]'), ('["user", "cy", 5]')`);
  await using _ = pump(space, { database, table: 'users', onFailure: () => {} });
  await until(t, 'select count(*)::text from users', '0');
  const users = await space.getMany('user', ['ann', 'bob', 'cy']);
  t.deepEqual(
    users.map((user) => user?.[2]),
    [0, 1, 5],
  );
  t.is(postgres.sql("select id from tuplet_rejected where name = 'users' order by id"), '2\n3\n4');
});

test('a pump keeps each digit of a large int in JSON, or rejects its row', async (t) => {
  const space = await newSpace('digits');
  postgres.sql(`create table digits (id serial primary key, tuple jsonb not null);
    insert into digits (tuple) values
      ('["n", {"id": 9007199254740993}]'), ('["n", 123456789012345678901]'), ('["n", 1e23]')`);
  await using _ = pump(space, { database, table: 'digits', onFailure: () => {} });
  await until(t, 'select count(*)::text from digits', '0');
  t.deepEqual(await space.readMany(['n', m.any]), [
    ['n', { id: 9_007_199_254_740_993n }],
    ['n', 1e23],
  ]);
  t.is(postgres.sql("select id from tuplet_rejected where name = 'digits'"), '2');
});

test('pumps that start at once share one list, and write each row once', async (t) => {
  const space = await newSpace('rivals');
  postgres.sql(`create table rivals (id serial primary key, tuple jsonb not null);
    insert into rivals (tuple) select jsonb_build_array('n', n) from generate_series(1, 300) as n`);
  const pumps = [1, 2, 3, 4].map(() => pump(space, { database, table: 'rivals' }));
  await until(t, 'select count(*)::text from rivals', '0');
  await Promise.all(pumps.map((each) => each.close()));
  await Promise.all(pumps.map((each) => each.done));
  t.is(await space.count(['tuplet/pump', m.rest]), 1);
  t.is(await space.count(['n', m.int]), 300);
});

test('a pump waits until its space has room, and until the pool has a free connection', async (t) => {
  // Across partitions, the commit would need room for the old and the new list at once.
  await client.admin.createSpace('narrow', { maxTuples: 1, spread: false });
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

const seatFields = { id: m.int, price: m.int, soldAt: m.nullable(m.timestamp) };
const codedSeat = {
  fields: { ...seatFields, code: m.nullable(m.string) },
  key: 'id',
  unique: true,
  version: 2,
} as const;

/** A space with the tag `seat`, and a table with 600 seats and more columns. */
async function withSeats(table: string) {
  const space = await newSpace(table);
  postgres.sql(`create table ${table} (id bigint generated always as identity primary key,
      price int check (price > 0), sold_at timestamptz, hall text not null default 'main', code text not null);
    insert into ${table} (price, sold_at, code)
      select n, case when n = 1 then timestamptz '1969-12-31 23:59:58.000001Z' end, 'c' || n
      from generate_series(1, 600) as n`);
  const Seat = await space.define('seat', { fields: seatFields, key: 'id', unique: true });
  return { space, Seat, options: { database, table, columns: { soldAt: 'sold_at' } } };
}

test('a field and its column can have any identifier as their name', async (t) => {
  const space = await newSpace('boxes');
  postgres.sql(`create table boxes (_id bigint primary key, "größe" int, "$1" text, "名前" text);
    insert into boxes values (1, 5, 'a', 'b')`);
  const fields = { _id: m.int, größe: m.int, $1: m.string, 名前: m.string };
  const Box = await space.define('box', { fields, key: '_id', unique: true });
  t.is(await load(space, Box, { database, table: 'boxes' }), 1);
  await using _ = writeBehind(space, Box, { database, table: 'boxes' });
  await space.increment(Box.where({ _id: 1, $1: 'a' }), 'größe', 2);
  await until(t, 'select concat("größe", "$1", "名前") from boxes', '7ab');
});

test('an existing table is loaded once, and written behind by key', async (t) => {
  const { space, Seat, options } = await withSeats('seats');
  await space.put(Seat({ id: 2, price: 20 }));
  const counts = await Promise.all([load(space, Seat, options), load(space, Seat, options)]);
  t.deepEqual(counts.sort(), [0, 600]);
  t.deepEqual((await space.get(Seat, 1))?.soldAt, new Timestamp(-2, 1_000));
  await space.delete(Seat, 3);
  t.is(await load(space, Seat, options), 0);
  postgres.sql(
    "alter table seats alter code set default 'new'; insert into seats (price) values (601)",
  );
  const versions = "select string_agg(xmin::text, '') from seats where id in (1, 600)";
  const untouched = await answerTo(versions);
  await using _ = writeBehind(space, Seat, { ...options, onFailure: () => {} });
  const rows = `select string_agg(concat_ws(':', id, price, code), ' ' order by id)
    from seats where id not between 5 and 600`;
  await until(t, rows, '1:1:c1 2:20:c2 4:4:c4 601:601:new');
  t.is(await answerTo(versions), untouched);
  await space.transact(async (tx) => {
    tx.write(Seat({ ...(await tx.take(Seat.where({ id: 4 }))), price: 40 }));
    tx.put(Seat({ id: 700, price: 7 }));
    tx.put(Seat({ id: 2, price: -1 }));
    tx.delete(Seat, 1);
  });
  await until(t, rows, '2:20:c2 4:40:c4 601:601:new 700:7:new');
  t.is(await answerTo("select id from tuplet_rejected where name = 'seats'"), '2');
});

test('a new, empty space deletes no row of an existing table', async (t) => {
  const { space, Seat, options } = await withSeats('spared');
  await load(space, Seat, options);
  const isComplete = "select count(complete_at) from tuplet_write_behind where name = 'spared'";
  const first = writeBehind(space, Seat, options);
  await until(t, isComplete, '1');
  await first.close();
  const empty = await newSpace('spared-again');
  await empty.define('seat', { fields: seatFields, key: 'id', unique: true });
  await empty.put(Seat({ id: 1, price: 11 }));
  await using _ = writeBehind(empty, Seat, options);
  await until(t, 'select price::text from spared where id = 1', '11');
  await empty.put(Seat({ id: 1, price: 12 }));
  await until(t, 'select price::text from spared where id = 1', '12');
  t.is(await answerTo('select count(*) from spared'), '600');
  await t.throwsAsync(load(empty, Seat, options), { message: /call load before it/ });
});

test('an empty space deletes no row that another space has only loaded', async (t) => {
  const { space, Seat, options } = await withSeats('loaded');
  await load(space, Seat, options);
  const empty = await newSpace('loaded-again');
  await empty.define('seat', { fields: seatFields, key: 'id', unique: true });
  await using _ = writeBehind(empty, Seat, options);
  await until(t, "select count(complete_at) from tuplet_write_behind where name = 'loaded'", '1');
  t.is(await answerTo('select count(*) from loaded'), '600');
});

test('an added field is loaded from its column, and never erases it', async (t) => {
  const { space, Seat, options } = await withSeats('grown');
  await load(space, Seat, options);
  await space.delete(Seat, 2);
  const Coded = await space.define('seat', codedSeat);
  await t.throwsAsync(writeBehind(space, Coded, options).done, { message: /column code/ });
  await load(space, Coded, options);
  t.like(await space.getMany(Coded, [1, 2]), [{ price: 1, code: 'c1' }, undefined]);
  await using _ = writeBehind(space, Coded, options);
  await until(t, 'select count(code) from grown', '599');
});

test('a load keeps the entries of a JSON column that a schema does not know', async (t) => {
  const space = await newSpace('crates');
  postgres.sql(
    `create table crates (id int, size jsonb); insert into crates values (1, '{"a":1,"b":2}')`,
  );
  const fields = { id: m.int, size: z.object({ a: z.int() }) };
  const Crate = await space.define('crate', { fields, key: 'id', unique: true });
  await load(space, Crate, { database, table: 'crates' });
  t.deepEqual(await space.get('crate', 1), ['crate', 1, { a: 1, b: 2 }]);
});

test('a load rejects a repeated key, and a value that it would round', async (t) => {
  const space = await newSpace('amounts');
  postgres.sql(`create table amounts (id int, amount numeric);
    insert into amounts values (1, 1.50), (2, 12345678901234567.89), (2, 0)`);
  const fields = { id: m.int, amount: m.number };
  const Amount = await space.define('amount', { fields, key: 'id', unique: true });
  const loadAll = () => load(space, Amount, { database, table: 'amounts' });
  await t.throwsAsync(loadAll, { message: /several rows .* {"id":2}/ });
  postgres.sql('delete from amounts where amount = 0');
  await t.throwsAsync(loadAll, { message: /amount cannot hold 12345678901234567.89 exactly/ });
  postgres.sql('delete from amounts where id = 2');
  t.is(await loadAll(), 1);
});

test('a row that a foreign key keeps is rejected, and the others continue', async (t) => {
  const { space, Seat, options } = await withSeats('referenced');
  postgres.sql(
    'create table tickets (seat bigint references referenced); insert into tickets values (1)',
  );
  await load(space, Seat, options);
  await space.delete(Seat.where());
  await using _ = writeBehind(space, Seat, { ...options, onFailure: () => {} });
  await until(t, 'select count(*) from referenced', '1');
  t.is(await answerTo("select id from tuplet_rejected where name = 'referenced'"), '1');
});

test('a load names a missing column, and the row that does not fit', async (t) => {
  const { space, Seat, options } = await withSeats('misfit');
  await t.throwsAsync(load(space, Seat, { ...options, columns: {} }), {
    message: /soldAt.*columns/,
  });
  postgres.sql('update misfit set price = null where id = 550');
  await t.throwsAsync(load(space, Seat, options), { message: /{"id":550}.*price .* got null/ });
  postgres.sql('update misfit set price = 1 where id = 550');
  t.is(await load(space, Seat, options), 600);
  t.is(await space.count(Seat.where()), 600);
});

test('without a unique key, named fields become columns beside the id', async (t) => {
  const space = await newSpace('visits');
  postgres.sql('create table visits (tuple_id bigint primary key, page text)');
  const Visit = await space.define('visit', { fields: { page: m.string } });
  await space.writeMany([Visit({ page: 'a' }), Visit({ page: 'a' })]);
  await using _ = writeBehind(space, Visit, { database, table: 'visits' });
  await until(t, "select string_agg(page, '') from visits", 'aa');
  await t.throwsAsync(load(space, Visit, { database, table: 'visits' }), { message: /unique key/ });
});

test('a load that is rejected removes its tuples, but not their rows', async (t) => {
  const { space, Seat, options } = await withSeats('corrected');
  await space.put(Seat({ id: 3, price: 30 }));
  const first = writeBehind(space, Seat, options);
  await until(t, 'select price::text from corrected where id = 3', '30');
  await first.close();
  postgres.sql('update corrected set price = null where id = 600');
  await t.throwsAsync(load(space, Seat, options), { message: /cannot load the row {"id":600}/ });
  t.like(await space.readMany(Seat.where()), [{ id: 3 }, undefined]);
  await space.put(Seat({ id: 3, price: 31 }));
  await using _ = writeBehind(space, Seat, options);
  await until(t, 'select price::text from corrected where id = 3', '31');
  t.is(await answerTo('select count(*) from corrected'), '600');
});

test('a first load fills the nulls of present tuples, which keep their lease and delay', async (t) => {
  const { space, Seat, options } = await withSeats('filled');
  await space.put(Seat({ id: 1, price: 10 }), { leaseMs: 2 * hourMs, delayMs: hourMs });
  const Coded = await space.define('seat', codedSeat);
  await load(space, Coded, options);
  const seat = await space.get(Coded, 1);
  t.like(seat, { price: 10, code: 'c1' });
  t.is(seat && metaOf(seat)?.state, 'delayed');
  t.truthy(seat && metaOf(seat)?.leaseEnd);
});

test('a delete is not lost when a writer with an added field takes over', async (t) => {
  const { space, Seat, options } = await withSeats('handed');
  await load(space, Seat, options);
  const old = writeBehind(space, Seat, options);
  await until(t, "select count(complete_at) from tuplet_write_behind where name = 'handed'", '1');
  const Coded = await space.define('seat', codedSeat);
  await load(space, Coded, options);
  const warning = await new Promise((onFailure) => {
    const standby = writeBehind(space, Coded, { ...options, onFailure });
    t.teardown(() => standby.close());
  });
  t.regex(String(warning), /another writeBehind for handed has other fields/);
  await old.close();
  await space.delete(Coded, 2);
  await until(t, 'select count(*) from handed', '599');
});

test('long keys, unique columns and the spelling of unchanged values survive a write-behind', async (t) => {
  const space = await newSpace('people');
  postgres.sql(`create table people (name text, email text unique, score numeric);
    insert into people values ('ann', 'a@x', 1.10), ('bob', 'b@x', 2)`);
  const fields = { name: m.string, email: m.string, score: m.number };
  const Person = await space.define('person', { fields, key: 'name', unique: true });
  const options = { database, table: 'people' };
  await load(space, Person, options);
  await using _ = writeBehind(space, Person, options);
  await space.put(Person({ name: randomBytes(3_000).toString('hex'), email: 'long', score: 3 }));
  await until(t, 'select count(*) from people', '3');
  // The lock collects the next changes in one batch.
  const other = await database.connect();
  await other.query("begin; select from people where email = 'long' for update");
  await space.delete(Person.where({ email: 'long' }));
  for (const [name, email] of [
    ['ann', 'a2@x'],
    ['bob', 'b2@x'],
    ['ann', 'b@x'],
  ] as const)
    await space.put(Person({ name, email, score: 1.1 }));
  await other.query('commit');
  other.release();
  const rows =
    "select string_agg(concat_ws(':', name, email, score), ' ' order by name) from people";
  await until(t, rows, 'ann:b@x:1.10 bob:b2@x:1.1');
});

test('a rejected load of an added field leaves no value that could overwrite its column', async (t) => {
  const { space, Seat, options } = await withSeats('refilled');
  await load(space, Seat, options);
  const code = m.nullable(m.oneOf('old', 'new'));
  const Coded = await space.define('seat', { ...codedSeat, fields: { ...seatFields, code } });
  postgres.sql("update refilled set code = 'old' where id < 600");
  await t.throwsAsync(load(space, Coded, options), { message: /{"id":600}/ });
  postgres.sql("update refilled set code = 'new'");
  await load(space, Coded, options);
  t.is(await space.count(Coded.where({ code: 'new' })), 600);
  t.is(await space.count(['tuplet/loading', m.rest]), 0);
});

test('a load starts over after an interruption, and no write-behind begins before that', async (t) => {
  const { space, Seat, options } = await withSeats('interrupted');
  const interrupt = `select pg_terminate_backend(pid, 10000) from pg_locks
    where relation = 'interrupted'::regclass and pid <> pg_backend_pid()`;
  let batches = 0;
  const loading = load(space, Seat, {
    ...options,
    onProgress: () => void (batches++ === 0 && postgres.sql(interrupt)),
    onFailure: () =>
      postgres.sql('update interrupted set price = 777; delete from interrupted where id = 2'),
  });
  t.is(await loading, 599);
  t.is(await space.count(Seat.where({ price: 777 })), 599);
  t.is(await space.count(Seat.where()), 599);

  const unfinished = await withSeats('unfinished');
  await unfinished.space.write(['tuplet/loading', 'seat', 'unfinished', 'an id', []]);
  const { done } = writeBehind(unfinished.space, Seat, unfinished.options);
  await t.throwsAsync(done, { message: /load of unfinished is not complete/ });
});

test('a load fills the nulls of jobs that were cancelled or have steps, and restarts none', async (t) => {
  const { space, Seat, options } = await withSeats('begun');
  await load(space, Seat, options);
  await space.cancel(Seat.where({ id: 550 }), { reason: 'the customer has left' });
  const claim = await space.claim(Seat.where({ id: 560 }));
  await claim.step('charge', () => 1);
  await claim.release({ retryInMs: hourMs });
  const Coded = await space.define('seat', codedSeat);
  const jobs = async () =>
    (await space.getMany(Coded, [550, 560])).map((seat) => seat && metaOf(seat)?.job);
  const before = await jobs();
  t.like(before, [{ ending: { cause: 'cancelled' } }, { steps: [{ name: 'charge' }] }]);
  t.is(await load(space, Coded, options), 600);
  t.is(await space.count(Coded.where({ code: m.string })), 600);
  t.deepEqual(await jobs(), before);
});

test('two rows swap a unique value in one commit if its constraint is deferrable', async (t) => {
  const { space, Seat, options } = await withSeats('deferred');
  postgres.sql('alter table deferred add unique (price) deferrable');
  await load(space, Seat, options);
  await space.transact(async (tx) => {
    tx.put(Seat({ id: 1, price: 2 }));
    tx.put(Seat({ id: 2, price: 1 }));
  });
  await using _ = writeBehind(space, Seat, { ...options, onFailure: () => {} });
  await until(
    t,
    "select string_agg(price::text, ' ' order by id) from deferred where id < 3",
    '2 1',
  );
});

test('`close` waits for the other process that does the work', async (t) => {
  const { space, Seat, options } = await withSeats('standby');
  await load(space, Seat, options);
  await using _ = writeBehind(space, Seat, options);
  await until(t, "select count(complete_at) from tuplet_write_behind where name = 'standby'", '1');
  for (const price of [11, 12, 13]) {
    const other = await database.connect();
    await other.query('begin; select from standby where id = 1 for update');
    await space.put(Seat({ id: 1, price }));
    const priceAtClose = writeBehind(space, Seat, options)
      .close()
      .then(() => answerTo('select price from standby where id = 1'));
    await until(t, "select count(*) from pg_stat_activity where wait_event_type = 'Lock'", '1');
    await other.query('select pg_sleep(0.2); commit');
    other.release();
    t.is(Number(await priceAtClose), price);
  }
});

test('two rows swap a unique value, and each outage is reported', async (t) => {
  const { space, Seat, options } = await withSeats('swapped');
  postgres.sql('create unique index on swapped (price)');
  await load(space, Seat, options);
  const failures: unknown[] = [];
  await using _ = writeBehind(space, Seat, { ...options, onFailure: (e) => failures.push(e) });
  await until(t, "select count(complete_at) from tuplet_write_behind where name = 'swapped'", '1');
  const rows = "select string_agg(price::text, ' ' order by id) from swapped where id < 3";
  const other = await database.connect();
  t.teardown(() => other.release());
  const cancel = `select pg_cancel_backend(pid) from pg_stat_activity where wait_event_type = 'Lock'`;
  for (const [first, second, outage] of [
    [2, 1, /user request/],
    [1, 2, /user request/],
    [2, 1, /lock timeout/],
  ] as const) {
    // The lock collects the changes in one batch.
    await other.query('begin; select from swapped where id = 3 for update');
    await space.put(Seat({ id: 3, price: 2_000 + first }));
    await space.put(Seat({ id: 1, price: 1_000 }));
    await space.put(Seat({ id: 2, price: second }));
    await space.put(Seat({ id: 1, price: first }));
    while (!failures.splice(0).some((error) => outage.test(String(error)))) {
      if (outage.test('user request')) await database.query(cancel);
      await pause(20);
    }
    await other.query('commit');
    await until(t, rows, `${first} ${second}`);
  }
  t.is(await answerTo("select count(*) from tuplet_rejected where name = 'swapped'"), '0');
});

test('a load that has lost its lock leaves nothing for a later one to undo', async (t) => {
  const { space, Seat, options } = await withSeats('fenced');
  const [isHeld, release] = [gate(), gate()];
  // Holds back the first transaction after the first batch.
  let rows = 0;
  const slow = new Proxy(space, {
    get: (_, name: keyof Space) =>
      name === 'transact' && rows === 500
        ? async (run: TransactionFunction<unknown>) => {
            rows += 1;
            isHeld.open();
            await release.opened;
            return await space.transact(run);
          }
        : (space[name] as () => unknown).bind(space),
  });
  const onProgress = (count: number): void => {
    rows += rows === 0 ? count : 0;
  };
  const first = load(slow, Seat, { ...options, onProgress, onFailure: () => {} });
  await isHeld.opened;
  postgres.sql(`select pg_terminate_backend(pid, 10000) from pg_locks
    where relation = 'fenced'::regclass and pid <> pg_backend_pid()`);
  t.is(await load(space, Seat, options), 600);
  await space.delete(Seat, 600);
  release.open();
  t.is(await first, 0);
  t.is(await space.get(Seat, 600), undefined);
  t.is(await space.count(['tuplet/loading', m.rest]), 0);
});

function gate(): { readonly opened: Promise<void>; open(): void } {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  return { opened, open };
}

test('a load fills the other tuples while a worker has claimed one', async (t) => {
  const { space, Seat, options } = await withSeats('busy');
  await load(space, Seat, options);
  const claim = await space.claim(Seat.where({ id: 400 }));
  const Coded = await space.define('seat', codedSeat);
  const loading = load(space, Coded, { ...options, onFailure: () => {} });
  t.truthy(await space.read(Coded.where({ id: 401, code: 'c401' }), { waitMs: 60_000 }));
  await claim.release();
  t.is(await loading, 600);
});

/** A new space with the tag `item`, and options that collect the messages of failures. */
async function withItems<Key, Value>(
  table: string,
  sql: string,
  id: Matcher<Key>,
  value: Matcher<Value>,
) {
  const [space] = await Promise.all([newSpace(table), database.query(sql)]);
  const fields = { id: id as Matcher<unknown>, value: m.nullable(value as Matcher<unknown>) };
  const Item = await space.define('item', { fields, key: 'id', unique: true });
  const failures: string[] = [];
  const onFailure = (error: unknown): unknown => failures.push((error as Error).message);
  const options = { database, table, onFailure };
  /** Resolves when the table has all earlier changes. */
  const flush = (more?: Partial<ColumnOptions>): Promise<void> =>
    writeBehind(space, Item, { ...options, ...more }).close();
  const rows = (): Promise<unknown> =>
    answerTo(`select string_agg(concat(id, ':', value), ' ' order by id) from ${table}`);
  return { space, Item, options, failures, flush, rows };
}

const behindIn = (table: string): string =>
  `select coalesce(string_agg(id, ' ' order by id), '') from tuplet_rejected where name = '${table}'`;

/** What is created beside the table `t (id int primary key)`, and what the error must name. */
const unsafe: readonly (readonly [sql: string, message: RegExp])[] = [
  ['alter table t add value money', /column value has the type money/],
  [
    'create type text as (a int); alter table t add value unsafe.text',
    /value has the type unsafe.text/,
  ],
  ['create domain d as xml; alter table t add value d[]', /value has the type unsafe.d\[\]/],
  ['alter table t add value int generated always as (1) stored', /column value is generated/],
  ['alter table t add value int generated always as identity', /column value is generated/],
  ['alter table t set unlogged', /t is unlogged/],
  ['create table child () inherits (t)', /table child inherits/],
  ['alter table t rename to u; create view t as table u', /t is a view/],
  ['create rule quiet as on insert to t do instead nothing', /rule quiet/],
  ['alter table t add parent int references t on delete cascade', /foreign key t_parent_fkey/],
  [
    'alter table t enable row level security; create policy mine on t using (id > 0)',
    /policies: mine/,
  ],
  [
    `drop table t; create table t (id int) partition by hash (id);
      create table part partition of t for values with (modulus 1, remainder 0);
      create trigger odd before update on part for each row execute function suppress_redundant_updates_trigger()`,
    /trigger odd .* allow: \['odd'\]/,
  ],
];

parallel('load and writeBehind refuse by name what could change a row unnoticed', async (t) => {
  const sql = 'create table safe (id int, value int); create user guest';
  const { space, Item, flush } = await withItems('safe', sql, m.int, m.int);
  await flush();
  const guest = new Pool({
    host: postgres.env['PGHOST'] ?? '',
    user: 'guest',
    database: 'postgres',
  });
  t.teardown(() => guest.end());
  const options = { database: guest, table: 'unsafe.t' };
  for (const [change, message] of unsafe) {
    await database.query(`drop schema if exists unsafe cascade; create schema unsafe;
      set local search_path = unsafe; create table t (id int primary key); ${change};
      grant usage on schema unsafe to guest`);
    await t.throwsAsync(load(space, Item, options), { message });
    await t.throwsAsync(writeBehind(space, Item, options).done, { message });
  }
});

const noon = new Timestamp(43_200);
/** The type of a column, a value that it stores, and one that it would change. */
const columnTypes: readonly (readonly [string, unknown, unknown])[] = [
  ['numeric(5, 2)', 1.5, 1.005],
  ['numeric(30, 2)', '12345678901234567890.1', '12345678901234567890.123'],
  ['int', '7', '007'],
  ['real', 0.1, 0.123456789],
  ['float8', 1e23, 2n ** 53n + 1n],
  ['varchar(3)', 'ab ', 'abc '],
  ['char(3)', 'abc', 'ab'],
  ['boolean', true, 'yes'],
  ['uuid', 'a'.repeat(32).replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'), 'A'.repeat(32)],
  ['timestamptz', new Timestamp(-2e9, 1_000), new Timestamp(1, 1)],
  ['timestamptz(0)', '2027-01-01T10:00:00+02:00', new Timestamp(1, 500_000_000)],
  ['timestamp', noon, '2027-01-01T10:00:00+02:00'],
  ['date', new Timestamp(0), noon],
  ['cents[]', [[1.25], [null]], [1.255]],
  ['bytea', new Uint8Array([0, 255]), 'abc'],
  ['mood', 'good', 'bad'],
];

parallel(
  'a value that its column would change is behind, with any settings of the session',
  async (t) => {
    const space = await newSpace('exact');
    await database.query(`create domain cents as numeric(5, 2); create type mood as enum ('good');
    create table exact (tuple_id bigint primary key, ${columnTypes.map(([type], at) => `c${at} ${type}`)})`);
    const settings = [
      'timezone=Europe/Amsterdam',
      'datestyle=German',
      'extra_float_digits=-5',
      'bytea_output=escape',
    ];
    const options = settings.map((each) => `-c ${each}`).join(' ');
    const odd = new Pool({ host: postgres.env['PGHOST'] ?? '', user: 'postgres', options });
    t.teardown(() => odd.end());
    const tuples = columnTypes.flatMap(([, ...values], at) =>
      values.map((value) => ['v', at, value]),
    );
    const ids = await space.writeMany(tuples as never);
    await writeBehind(space, ['v', m.int, m.any], {
      ...{ database: odd, table: 'exact', onFailure: () => {} },
      row: ([, at, value]) => ({ [`c${at}`]: value }),
    }).close();
    const list = "select string_agg(tuple_id::text, ' ' order by tuple_id) from exact";
    t.is(await answerTo(list), ids.filter((_, at) => at % 2 === 0).join(' '));
    const reasons =
      "select array_agg(reason order by id::bigint) from tuplet_rejected where name = 'exact'";
    const all = (await answerTo(reasons)) as string[];
    t.deepEqual(
      [all.length, all[0]],
      [columnTypes.length, 'column c0 would hold "1.01" instead of 1.005'],
    );
  },
);

parallel(
  'a key that the table folds never changes or deletes the row of another key',
  async (t) => {
    await database.query('create extension citext');
    const uuid = 'aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa';
    for (const [type, key, ...others] of [
      ['uuid', uuid, uuid.toUpperCase(), 'no uuid'],
      ['citext', 'ann', 'Ann'],
      ['numeric', '1', '1.0'],
      ['date', '2027-01-01', '2027-01-01T00:00:00Z'],
    ] as const) {
      const table = `folded_${type}`;
      const sql = `create table ${table} (id ${type} primary key, value int)`;
      const { space, Item, flush, rows } = await withItems(table, sql, m.string, m.int);
      await space.writeMany([key, ...others].map((id, value) => Item({ id, value })));
      await flush();
      t.is(await answerTo(behindIn(table)), others.join(' '));
      for (const id of others) await space.delete(Item, id);
      await flush();
      t.deepEqual([await rows(), await answerTo(behindIn(table))], [`${key}:0`, '']);
    }
  },
);

parallel(
  'a column keeps its value if the tuple lacks its field, and a null is written',
  async (t) => {
    const sql = "create table noted (id int primary key, value int, note text default 'new')";
    const { space, Item, options, flush } = await withItems('noted', sql, m.int, m.int);
    await space.writeMany([1, 2, 3].map((id) => Item({ id, value: 0 })));
    await flush();
    await database.query("update noted set note = 'kept'");
    const fields = { id: m.int, value: m.nullable(m.int), note: m.nullable(m.oneOf('kept')) };
    const Noted = await space.define('item', { fields, key: 'id', unique: true, version: 2 });
    await space.put(Item({ id: 1, value: 1 }));
    await space.put(Noted({ id: 2, value: 2, note: null }));
    await space.writeMany([Item({ id: 4, value: 4 }), Noted({ id: 5, value: 5, note: null })]);
    await writeBehind(space, Noted, options).close();
    const rows = "select string_agg(concat_ws(':', value, note), ' ' order by id) from noted";
    t.is(await answerTo(rows), '1:kept 2 0:kept 4:new 5');
    // This load fills the first notes, fails at 'new', and leaves nulls where tuples had no field.
    await t.throwsAsync(load(space, Noted, options), { message: /{"id":4}/ });
    await t.throwsAsync(writeBehind(space, Noted, options).done, { message: /not complete/ });
    await database.query("update noted set note = 'kept' where id = 4");
    await load(space, Noted, options);
    await writeBehind(space, Noted, options).close();
    t.is(await answerTo(rows), '1:kept 2 0:kept 4:kept 5');
  },
);

parallel(
  'a domain that must not be null blocks no change, and close copies the last ones',
  async (t) => {
    const sql = `create domain email as text not null default 'none';
    create table domains (id serial primary key, value email, other email); insert into domains values (1, 'a'), (2, 'b')`;
    const { space, Item, options, failures, rows } = await withItems(
      'domains',
      sql,
      m.int,
      m.string,
    );
    await load(space, Item, options);
    const writing = writeBehind(space, Item, options);
    await space.put(Item({ id: 2, value: 'c' }));
    await until(t, 'select value from domains where id = 2', 'c');
    await space.writeMany(
      Array.from({ length: 1_000 }, (_, at) => Item({ id: 3 + at, value: 'x' })),
    );
    await space.delete(Item.where({ id: m.between(3, 1_001) }));
    await space.delete(Item, 1);
    await writing.close();
    t.deepEqual([await rows(), failures], ['2:c 1002:x', []]);
  },
);

parallel(
  'a row that is behind is reported, and tried again until it is written or replaced',
  async (t) => {
    const sql = `create table months (id int, value int) partition by list (value);
    create table months_1 partition of months for values in (1)`;
    const { space, Item, options, failures, flush, rows } = await withItems(
      'months',
      sql,
      m.int,
      m.int,
    );
    await space.writeMany([2, 2, 2, 2, 1].map((value, id) => Item({ id, value })));
    await flush();
    const closedMs = Date.now();
    t.regex(
      failures.splice(0).join(),
      /{"id":0} of months is behind.* no partition .* tuplet_rejected/,
    );
    await using writing = writeBehind(space, Item, options);
    await space.put(Item({ id: 1, value: 1 }));
    await space.delete(Item, 2);
    await until(t, behindIn('months'), '0 3');
    while (failures.length === 0) await pause(20);
    t.true(Date.now() - closedMs <= writing.lagMs);
    await database.query('create table months_2 partition of months for values in (2)');
    await until(t, behindIn('months'), '');
    t.is(await rows(), '0:2 1:1 3:2 4:1');
    while (Date.now() - closedMs <= writing.lagMs) await pause(20);
    t.is(failures.length, 1);
  },
);

parallel(
  'a tuple is converted again after `row` has failed, also by the next program',
  async (t) => {
    const space = await newSpace('thrown');
    await database.query('create table thrown (tuple_id bigint primary key, value jsonb)');
    await space.writeMany([0, 1, 2].map((at) => ['n', at]));
    const values: unknown[] = [new Map(), new Date(Number.NaN), Promise.resolve()];
    const start = (): Transfer =>
      writeBehind(space, ['n', m.int], {
        ...{ database, table: 'thrown', onFailure: () => {} },
        row: ([, at]) => ({ value: values[at] }),
      });
    await using first = start();
    await until(t, "select count(*) from tuplet_rejected where name = 'thrown'", '3');
    values[0] = 0;
    const rows = "select string_agg(value::text, ' ' order by tuple_id) from thrown";
    await until(t, rows, '0');
    await first.close();
    values.splice(1, 2, 1, 2);
    await start().close();
    t.is(await answerTo(rows), '0 1 2');
  },
);

parallel(
  'a write-behind notices if its table is altered, or an allowed trigger changes a row',
  async (t) => {
    const sql = `create table altered (id int primary key, value numeric);
    create function meddle() returns trigger language plpgsql as $$ begin
      if tg_op = 'DELETE' or new.value = 4 then return null; end if;
      new.value = least(new.value, 2); return new; end $$`;
    const { space, Item, options, failures, flush, rows } = await withItems(
      'altered',
      sql,
      m.int,
      m.number,
    );
    const { done } = writeBehind(space, Item, options);
    const refused = t.throwsAsync(done, { message: /trigger meddle/ });
    await space.put(Item({ id: 1, value: 1 }));
    await until(t, 'select count(*) from altered', '1');
    await database.query('truncate altered');
    await space.put(Item({ id: 2, value: 2 }));
    await until(t, 'select count(*) from altered', '2');
    t.regex(failures.join(), /altered was truncated/);
    await database.query(
      'create trigger meddle before insert or update or delete on altered for each row execute function meddle()',
    );
    await space.writeMany([3, 4].map((id) => Item({ id, value: id })));
    await refused;
    await space.delete(Item, 1);
    await flush({ allow: ['meddle'] });
    t.deepEqual([await rows(), await answerTo(behindIn('altered'))], ['1:1 2:2', '1 3 4']);
  },
);

for (const [table, change] of [
  ['emptied', 'truncate emptied'],
  ['renamed', 'alter table renamed rename value to old; alter table renamed add value numeric'],
  ['replaced', 'alter table replaced drop value, add value numeric'],
] as const)
  parallel(`a partitioned table is copied again after it was ${table}`, async (t) => {
    const sql = `create table ${table} (id int primary key, value numeric) partition by hash (id);
      create table ${table}_all partition of ${table} for values with (modulus 1, remainder 0)`;
    const { space, Item, flush, rows } = await withItems(table, sql, m.int, m.number);
    await space.put(Item({ id: 1, value: 1 }));
    await flush();
    await database.query(change);
    await flush();
    t.is(await rows(), '1:1');
  });

parallel('a change of a column without a field disturbs no write-behind', async (t) => {
  const sql = 'create table widened (id int primary key, value int, note text)';
  const { space, Item, options, failures, flush } = await withItems('widened', sql, m.int, m.int);
  await using _ = writeBehind(space, Item, options);
  for (const [id, change] of ['add more text', 'drop note'].entries()) {
    await space.put(Item({ id, value: 1 }));
    await until(t, 'select count(*) from widened', `${id + 1}`);
    await database.query(`alter table widened ${change}`);
    await flush();
  }
  t.deepEqual(failures, []);
});

parallel('a trigger of a table that changes cascade to is refused', async (t) => {
  const sql = `create table parents (id int primary key, value int);
    create table children (parent int references parents on delete cascade);
    create function tally() returns trigger language plpgsql as $$ begin update parents set value = 0; return old; end $$;
    create trigger tally after delete on children for each row execute function tally()`;
  const { flush } = await withItems('parents', sql, m.int, m.int);
  await t.throwsAsync(flush(), { message: /trigger tally/ });
});

parallel('a write-behind ends if its tag loses the unique key', async (t) => {
  const sql = 'create table rekeyed (id int primary key, value int)';
  const { space, Item, options } = await withItems('rekeyed', sql, m.int, m.int);
  const ended = t.throwsAsync(writeBehind(space, Item, options).done, { message: /tuple_id/ });
  await space.put(Item({ id: 1, value: 1 }));
  await until(t, 'select count(*) from rekeyed', '1');
  await space.define('item', { fields: { id: m.int, value: m.nullable(m.int) }, version: 2 });
  await space.write(Item({ id: 1, value: 2 }));
  await ended;
});

parallel('a write-behind does not rely on one of another space', async (t) => {
  const sql = 'create table contested (id int primary key, value int)';
  const { space, Item, options } = await withItems('contested', sql, m.int, m.int);
  await using _ = writeBehind(space, Item, options);
  await space.put(Item({ id: 1, value: 1 }));
  await until(t, 'select count(*) from contested', '1');
  const other = await withItems('contender', 'select', m.int, m.int);
  await t.throwsAsync(other.flush({ table: 'contested' }), { message: /copies another space/ });
});

parallel('close rejects if it cannot copy the last changes', async (t) => {
  const sql = 'create table unflushed (id int, value int)';
  const { space, Item, options } = await withItems('unflushed', sql, m.int, m.int);
  const down = new Pool({ host: '/nonexistent' });
  const writing = writeBehind(space, Item, { ...options, database: down });
  await t.throwsAsync(writing.close(), { message: /may not be in the table yet.*ENOENT/ });
});

parallel('a table can have the name of a type, a keyword or a part of a query', async (t) => {
  const sql = 'create schema "Shop"; create table names (id int, value int)';
  const { space, Item, options, flush } = await withItems('names', sql, m.int, m.int);
  await flush();
  for (const [at, table] of ['point', 'order', 'gone', 'Shop.Given'].entries()) {
    const name = `"${table.replace('.', '"."')}"`;
    await database.query(`create table ${name} (id int primary key, repeated int, bad int);
      insert into ${name} values (${at}, 1)`);
    const mapped = { table, columns: { value: 'repeated' } };
    t.is(await load(space, Item, { ...options, ...mapped }), 1);
    // Another spelling names the same table.
    t.is(
      await load(space, Item, {
        ...options,
        ...mapped,
        table: table.replace(/^\w+$/, 'public.$&'),
      }),
      0,
    );
    await space.put(Item({ id: at, value: 2 }));
    await flush(mapped);
    t.is(await answerTo(`select repeated from ${name} where id = ${at}`), 2);
    await using _ = pump(space, { ...options, table, tuple: () => ['item'] });
    await until(t, `select count(*) from ${name}`, '0');
    t.like(await answerTo(`select content from tuplet_rejected where name = '${table}'`), {
      repeated: 2,
    });
  }
});

parallel('a pump writes no row again that it cannot identify or delete', async (t) => {
  const sql = `create table sticky (id int, tuple jsonb); insert into sticky values (1, '["sticky"]');
    create rule keep as on delete to sticky do instead nothing`;
  const { space, options, failures } = await withItems('sticky', sql, m.int, m.int);
  await t.throwsAsync(pump(space, options).done, { message: /sticky needs a column id/ });
  await database.query('alter table sticky add primary key (id)');
  await using _ = pump(space, options);
  while (failures.length === 0) await pause(20);
  t.regex(failures.join(), /cannot delete the row 1 of sticky/);
  t.is(await space.count(['sticky']), 1);
});
