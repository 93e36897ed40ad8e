import type { Client } from 'pg';
import type { Network } from '../cluster/network.ts';
import { query, startPostgres } from '../postgres.ts';
import { type Books, handlers, type OpenSale, type Sale, type Shop } from './shop.ts';

const tables = `
  CREATE TABLE orders (id int PRIMARY KEY, item int NOT NULL);
  CREATE INDEX ON orders (item, id);
  CREATE TABLE stocks (item int PRIMARY KEY, pieces int NOT NULL);
  CREATE TABLE shipments (id int NOT NULL)`;

/** Which orders a handler takes. If items can be sold out, it leaves their orders in the table. */
const choices = {
  any: '',
  stocked: 'WHERE item = (SELECT item FROM stocks WHERE pieces > 0 LIMIT 1)',
};
type Choice = keyof typeof choices;

/** The statements that take an order. */
function taking([choice, where]: readonly [string, string]): string {
  const take = `DELETE FROM orders WHERE id =
    (SELECT id FROM orders ${where} ORDER BY id FOR UPDATE SKIP LOCKED LIMIT 1) RETURNING id, item`;
  return `PREPARE take_${choice} AS ${take};
    PREPARE sell_${choice} AS WITH taken AS (${take}),
      lowered AS (UPDATE stocks SET pieces = pieces - 1 FROM taken
        WHERE stocks.item = taken.item AND pieces > 0 RETURNING taken.id)
      INSERT INTO shipments SELECT (SELECT id FROM lowered) FROM taken RETURNING id`;
}

/** Each connection parses its statements before the measurement. Without stock, a shipment has no id, and fails. */
const statements = `${Object.entries(choices).map(taking).join(';')};
  PREPARE lower_and_ship (int, int) AS
    WITH lowered AS (UPDATE stocks SET pieces = pieces - 1 WHERE item = $2 AND pieces > 0 RETURNING $1 AS id)
    INSERT INTO shipments VALUES ((SELECT id FROM lowered));
  PREPARE read_stock (int) AS SELECT pieces FROM stocks WHERE item = $1 AND pieces > 0 FOR UPDATE;
  PREPARE put_stock (int, int) AS UPDATE stocks SET pieces = $2 WHERE item = $1;
  PREPARE ship (int) AS INSERT INTO shipments VALUES ($1)`;

/** Begins a transaction and takes an order. If there is none, it ends the transaction. */
async function take(client: Client, choice: Choice) {
  const [order] = await query<{ id: number; item: number }>(
    client,
    `BEGIN; EXECUTE take_${choice}`,
  );
  if (order === undefined) await query(client, 'ROLLBACK');
  return order;
}

/** Each function ships one order. It resolves with false if there was none. */
const ways = {
  /** The handler sees the order, as in the README. Two round trips, and the stock is locked only for the commit. */
  'guarded update': async (client: Client, choice: Choice): Promise<boolean> => {
    const order = await take(client, choice);
    if (order === undefined) return false;
    await query(client, `EXECUTE lower_and_ship (${order.id}, ${order.item}); COMMIT`);
    return true;
  },
  /** The handler also sees the stock. Three round trips, and the stock is locked during one of them. */
  'read and update': async (client: Client, choice: Choice): Promise<boolean> => {
    const order = await take(client, choice);
    if (order === undefined) return false;
    const { id, item } = order;
    const [stock] = await query<{ pieces: number }>(client, `EXECUTE read_stock (${item})`);
    if (stock === undefined) throw new Error(`item ${item} is sold out`);
    const put = `EXECUTE put_stock (${item}, ${stock.pieces - 1})`;
    await query(client, `${put}; EXECUTE ship (${id}); COMMIT`);
    return true;
  },
  /** One round trip, but no code of the handler can run between the take and the commit. */
  'one statement': async (client: Client, choice: Choice): Promise<boolean> =>
    (await query(client, `EXECUTE sell_${choice}`)).length > 0,
};
type Way = keyof typeof ways;

/** PostgreSQL, with a connection for each handler. Undefined if it is not installed. */
export async function startPostgresShop(
  folder: string,
  { nodes, network }: { nodes: number; network: Network },
): Promise<Shop<Way> | undefined> {
  const postgres = await startPostgres(folder, { nodes, network, setUp: tables });
  if (postgres === undefined) return undefined;
  const { durable, open, close } = postgres;
  const [owner, listener] = [await open(), await open()];
  const clients = await Promise.all(Array.from({ length: handlers }, open));
  await Promise.all(clients.map((client) => client.query(statements)));
  await listener.query('LISTEN delivery');
  return {
    name: 'postgresql',
    durable,
    ways: ['guarded update', 'read and update', 'one statement'],
    open: async (way, sale) => {
      await fill(owner, sale);
      const choice = sale.pieces > 0 ? 'any' : 'stocked';
      return start({ owner, listener, clients }, (client) => ways[way](client, choice));
    },
    close: async () => {
      await Promise.all([owner, listener, ...clients].map((client) => client.end()));
      await close();
    },
  };
}

async function fill(client: Client, { orders, items, pieces }: Sale): Promise<void> {
  await client.query(`TRUNCATE orders, stocks, shipments;
    INSERT INTO orders SELECT id, id % ${items} FROM generate_series(0, ${orders - 1}) id;
    INSERT INTO stocks SELECT item, ${pieces} FROM generate_series(0, ${items - 1}) item;
    ANALYZE orders, stocks`);
}

/** A handler ships until it finds no order. The notification of a delivery starts one again. */
function start(
  { owner, listener, clients }: { owner: Client; listener: Client; clients: readonly Client[] },
  ship: (client: Client) => Promise<boolean>,
): OpenSale {
  let runs = 0;
  let isOpen = true;
  /** Resolves with whether it has shipped an order. */
  const run = (client: Client): Promise<boolean> => {
    runs += 1;
    return ship(client);
  };
  const handle = async (client: Client): Promise<void> => {
    for (let hasMore = true; hasMore && isOpen;) hasMore = await run(client);
  };
  let running: Promise<unknown> = Promise.all(clients.map(handle));
  running.catch(() => {
    isOpen = false;
  });
  return {
    get runs() {
      return runs;
    },
    shipped: async () => {
      // After a failure, this rejects. Otherwise the caller would wait for shipments forever.
      if (!isOpen) await running;
      return (await column(owner, 'count(*)::int', 'shipments'))[0] ?? 0;
    },
    idle: async () => {
      await running;
    },
    deliver: async () => {
      const [client = owner] = clients;
      const notified = new Promise<void>((resolve) => listener.once('notification', resolve));
      const [, isShipped] = await Promise.all([
        owner.query('UPDATE stocks SET pieces = pieces + 1 WHERE item = 0; NOTIFY delivery'),
        notified.then(() => run(client)),
      ]);
      if (!isShipped) throw new Error('a delivery has found no order');
      running = handle(client);
    },
    close: async (): Promise<Books> => {
      isOpen = false;
      await running;
      return {
        open: await column(owner, 'id', 'orders'),
        stocks: await column(owner, 'pieces', 'stocks ORDER BY item'),
        shipped: await column(owner, 'id', 'shipments'),
      };
    },
  };
}

async function column(client: Client, value: string, from: string): Promise<number[]> {
  const rows = await query<{ value: number }>(client, `SELECT ${value} AS value FROM ${from}`);
  return rows.map((row) => row.value);
}
