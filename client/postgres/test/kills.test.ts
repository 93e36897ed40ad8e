/**
 * Rows move from a table to a space, and their tuples are copied to another table, while all
 * processes are killed again and again. For a longer test, set `KILLS=50`.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { connect, t as m, metaOf } from '@tuplet/client';
import test from 'ava';
import { ServerProcess } from 'tuplet/test/process/server-process';
import { Postgres } from './postgres.ts';

const kills = Number(process.env['KILLS'] ?? 3);
const program = fileURLToPath(new URL('./transfers.js', import.meta.url));
const tables = `
  create table source (n int primary key);
  create table outbox (id bigint generated always as identity primary key, tuple jsonb not null);
  create table items (tuple_id bigint primary key, n int unique, version int)`;
/** Adds rows, each with its tuple. */
const add = `with more as (insert into source select n from generate_series(
    (select count(*) from source) + 1, (select count(*) from source) + 200) as n returning n)
  insert into outbox (tuple) select jsonb_build_array('item', n, 0) from more`;

test('each row becomes one tuple, and each tuple one row, although all processes are killed', async (t) => {
  t.timeout(60_000 + kills * 10_000);
  const database = new Postgres();
  t.teardown(() => database.dispose());
  database.sql(tables);
  const server = await ServerProcess.start();
  t.teardown(() => server.dispose());
  const url = `tuplet://${server.address}`;
  const env = { ...process.env, ...database.env, TUPLET_SERVER: url };
  const start = (): ChildProcess => spawn(process.execPath, [program], { env, stdio: 'inherit' });
  let transfers = start();
  t.teardown(() => transfers.kill('SIGKILL'));
  // Long, because a busy machine starts a server slowly.
  await using client = await connect(url, { sessionLeaseMs: 600_000 });
  const space = client.space('default');
  const taken: number[] = [];
  const change = async (): Promise<void> => {
    for (let i = 0; i < 50; i += 1) {
      const [, n] = await space.take(['item', m.int, m.int]);
      taken.push(n);
      await space.increment(['item', n + 50, m.int], 2, 1, { timeoutMs: 600_000 });
    }
  };
  const changes: Promise<void>[] = [];
  for (let kill = 0; kill < kills; kill += 1) {
    database.sql(add);
    changes.push(change());
    await pause(Math.random() * 500);
    if (kill % 3 === 0) {
      transfers.kill('SIGKILL');
      transfers = start();
    } else if (kill % 3 === 1) {
      await server.kill();
      await server.restart();
    } else {
      database.kill();
      database.start();
    }
  }
  database.sql(add);
  await Promise.all(changes);
  const count = (table: string): number => Number(database.sql(`select count(*) from ${table}`));
  while (count('outbox') > 0) await pause(50);
  const left: string[] = [];
  for await (const tuple of space.readEach(['item', m.int, m.int]))
    left.push([metaOf(tuple)?.id, ...tuple.slice(1)].join('|'));
  const rows = (): string[] => database.sql('select * from items').split('\n').sort();
  while (rows().join() !== left.sort().join()) await pause(50);
  const all = [...taken, ...left.map((row) => Number(row.split('|')[1]))];
  const every = Array.from({ length: count('source') }, (_, at) => at + 1);
  t.deepEqual(
    all.sort((a, b) => a - b),
    every,
  );
});
