import type { Client } from 'pg';
import { query, startPostgres } from '../postgres.ts';
import { type Books, firstStocks, handlers, type Sale, type Shop } from './shop.ts';

const tables = `
  CREATE TABLE orders (id int PRIMARY KEY, item int NOT NULL);
  CREATE TABLE stocks (item int PRIMARY KEY, pieces int NOT NULL);
  CREATE TABLE shipments (id int NOT NULL, item int NOT NULL)`;

const takeOrder = `DELETE FROM orders WHERE id =
  (SELECT id FROM orders ORDER BY id FOR UPDATE SKIP LOCKED LIMIT 1) RETURNING id, item`;

/** Each connection plans its statements before the measurement. */
const statements = `
  PREPARE take_order AS ${takeOrder};
  PREPARE lower_stock (int) AS UPDATE stocks SET pieces = pieces - 1 WHERE item = $1 AND pieces > 0 RETURNING item;
  PREPARE ship (int, int) AS INSERT INTO shipments VALUES ($1, $2);
  PREPARE sell AS WITH taken AS (${takeOrder}),
    lowered AS (UPDATE stocks SET pieces = pieces - 1 FROM taken
      WHERE stocks.item = taken.item AND pieces > 0 RETURNING taken.id, taken.item)
    INSERT INTO shipments SELECT id, item FROM lowered RETURNING id`;

/** Each function ships one order. It resolves with false if there was none. */
const ways = {
  /** The handler sees the order and whether it is in stock, as in Tuplet. That needs three round trips. */
  transaction: async (client: Client): Promise<boolean> => {
    const [order] = await query<{ id: number; item: number }>(client, 'BEGIN; EXECUTE take_order');
    if (order === undefined) return query(client, 'ROLLBACK').then(() => false);
    const lowered = await query(client, `EXECUTE lower_stock (${order.item})`);
    if (lowered.length === 0) throw new Error(`item ${order.item} is sold out`);
    await query(client, `EXECUTE ship (${order.id}, ${order.item}); COMMIT`);
    return true;
  },
  /** One round trip, but no code of the handler can run between the take and the commit. */
  statement: async (client: Client): Promise<boolean> =>
    (await query(client, 'EXECUTE sell')).length > 0,
};

/** PostgreSQL, with a connection for each handler. Undefined if it is not installed. */
export async function startPostgresShop(
  folder: string,
  nodes: number,
): Promise<Shop<keyof typeof ways> | undefined> {
  const postgres = await startPostgres(folder, nodes, tables);
  if (postgres === undefined) return undefined;
  const { durable, open, close } = postgres;
  const owner = await open();
  const clients = await Promise.all(Array.from({ length: handlers }, open));
  await Promise.all(clients.map((client) => client.query(statements)));
  return {
    name: 'postgresql',
    durable,
    ways: ['transaction', 'statement'],
    sell: async (way, sale) => {
      await fill(owner, sale);
      const beganMs = performance.now();
      const handle = async (client: Client): Promise<void> => {
        for (let hasMore = true; hasMore; ) hasMore = await ways[way](client);
      };
      await Promise.all(clients.map(handle));
      const seconds = (performance.now() - beganMs) / 1_000;
      return { seconds, books: await readBooks(owner) };
    },
    close: async () => {
      await Promise.all([owner, ...clients].map((client) => client.end()));
      await close();
    },
  };
}

async function fill(client: Client, sale: Sale): Promise<void> {
  const stocks = firstStocks(sale).map((pieces, item) => `(${item}, ${pieces})`);
  await client.query(`TRUNCATE orders, stocks, shipments;
    INSERT INTO orders SELECT id, id % ${sale.items} FROM generate_series(0, ${sale.orders - 1}) id;
    INSERT INTO stocks VALUES ${stocks.join()};
    ANALYZE orders, stocks`);
}

async function readBooks(client: Client): Promise<Books> {
  const column = async (select: string): Promise<number[]> =>
    (await query<{ value: number }>(client, select)).map(({ value }) => value);
  return {
    openOrders: (await column('SELECT id AS value FROM orders')).length,
    stocks: await column('SELECT pieces AS value FROM stocks'),
    shipped: await column('SELECT id AS value FROM shipments'),
  };
}
