/** The guide for databases. */
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect, t as m } from '@tuplet/client';
import test from 'ava';
import { Example, startRealTimeNode } from 'tuplet/test/example';
import { repositoryRoot } from 'tuplet/test/repository';
import { Postgres } from './postgres.ts';

const example = join(repositoryRoot, 'client/examples/database');

test('each order gets one job and is shipped once, even if the process is killed before it has deleted the moved jobs', async (t) => {
  const database = new Postgres();
  t.teardown(() => database.dispose());
  database.psql('--file', join(example, 'tables.sql'));
  const node = await startRealTimeNode();
  t.teardown(() => node.close());
  await using client = await connect(node.url);
  const space = client.space('default');
  const jobs: number[] = [];
  const written = space.notify(['ship', m.int], { kinds: ['written'] });
  await written.ready;
  const watching = (async () => {
    for await (const { tuple } of written) jobs.push(tuple[1]);
  })();
  const start = (...items: readonly string[]): Promise<Example> =>
    Example.run(t, [process.execPath, join(example, 'dist/outbox.js'), ...items], {
      ...{ ...database.env, TUPLET_SERVER: node.url },
    });
  const until = async (query: string, answer: string): Promise<void> => {
    while (database.sql(query) !== answer) await pause(50);
  };
  database.sql(`create function fail() returns trigger language plpgsql as $$ begin raise 'no'; end $$;
    create trigger fail before delete on outbox for each row execute function fail()`);
  const killed = await start('book', 'lamp', 'book');
  await killed.printed(/is shipped/, 3);
  await killed.end('SIGKILL');
  t.is(database.sql('select count(*) from outbox'), '3');
  database.sql('drop trigger fail on outbox');
  const other = await start('lamp');
  await other.printed(/order 4 is shipped/);
  // As if the worker had been killed after it had changed the row.
  await space.write(['ship', 1]);
  await other.printed(/order 1 is shipped/);
  // The others do not wait for a job that cannot be stored.
  database.sql(`insert into outbox (tuple) values ('5'), ('["ship", 2]')`);
  await other.printed(/order 2 is shipped/);
  await until('select name, content from tuplet_rejected', 'outbox|{"id":5,"tuple":5}');
  await space.write(['ship', 3], { delayMs: 60_000 });
  await until('select order_id, state from jobs', '3|delayed');
  t.is(await other.end('SIGINT'), 0);
  t.is(database.sql('select pieces from stock order by item'), '98\n98');
  // The last events may still be on their way.
  while (jobs.length < 7) await pause(50);
  await written.return();
  await watching;
  t.deepEqual(jobs.sort(), [1, 1, 2, 2, 3, 3, 4], 'the test has written three of them');
});
