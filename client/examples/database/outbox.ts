/**
 * Takes orders in PostgreSQL, and ships them with jobs in Tuplet. The arguments are the items:
 *
 *     npx -y tsx outbox.mts book lamp book
 *
 * Start it several times, and kill some of the processes: each order is still shipped once.
 */

import pg from 'pg';
import { metaOf, open, t } from 'tuplet';
import { pump, writeBehind } from 'tuplet/postgres';

const { TUPLET_SERVER = './data' } = process.env;
const database = new pg.Pool(); // reads PGHOST, PGDATABASE, PGUSER and PGPASSWORD
await using space = await open(TUPLET_SERVER, { name: 'shop' });

// Stores each order together with its job: both, or neither.
const shop = await database.connect();
for (const item of process.argv.slice(2)) {
  await shop.query('begin');
  const { rows } = await shop.query('insert into orders (item) values ($1) returning id', [item]);
  const job = JSON.stringify(['ship', rows[0].id]);
  await shop.query('insert into outbox (tuple) values ($1)', [job]);
  await shop.query('commit');
}
shop.release();

// Moves the jobs from the table to the space.
const moving = pump(space, { database, table: 'outbox' });

const shipper = space.worker(['ship', t.int], async ([, order]) => {
  // If an earlier attempt has shipped the order, this changes nothing.
  await database.query(
    `with sent as (update orders set shipped = true where id = $1 and not shipped returning item)
     update stock set pieces = pieces - 1 from sent where stock.item = sent.item`,
    [order],
  );
  console.log(`order ${order} is shipped`);
});

// Keeps a table with all jobs of the space, for queries in SQL.
const copying = writeBehind(space, ['ship', t.int], {
  database,
  table: 'jobs',
  row: (job) => ({ order_id: job[1], state: metaOf(job)?.state }),
});

const all = [moving, shipper, copying];
const stop = () => Promise.all(all.map((each) => each.close()));
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, stop);
await Promise.all(all.map((each) => each.done));
await database.end();
