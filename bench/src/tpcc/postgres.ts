/**
 * TPC-C on PostgreSQL, with row locks at READ COMMITTED. Each statement is prepared, and takes one round trip. One
 * statement handles all lines of an order.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { loopback } from '../cluster/network.ts';
import { startPostgres } from '../postgres.ts';
import {
  type Database,
  type DatabaseOptions,
  found,
  middle,
  orderPrice,
  paymentNote,
  pollMs,
  type Terminal,
  UnknownItem,
} from './database.ts';
import {
  type CustomerSearch,
  districtsPerWarehouse,
  type NewOrderInput,
  oneTo,
  type PaymentInput,
  type StockLevelInput,
} from './inputs.ts';
import { createTables, insertRows, readRows } from './postgres-tables.ts';

/** Runs a prepared statement, and returns its rows. The values in the template become its parameters. */
type Sql = <Row>(parts: TemplateStringsArray, ...values: unknown[]) => Promise<readonly Row[]>;

/** The code of a transaction. */
type Body<Input, Result> = (sql: Sql, input: Input) => Promise<Result>;

async function newOrder(sql: Sql, input: NewOrderInput): Promise<number> {
  const { warehouseId, districtId } = input.place;
  // Sorted, so that all orders lock their stock in the same sequence.
  const lines = input.lines.toSorted((one, other) => one.itemId - other.itemId);
  const itemIds = lines.map(({ itemId }) => itemId);
  const supplierIds = lines.map(({ supplierId }) => supplierId);
  const quantities = lines.map(({ quantity }) => quantity);
  const isLocal = supplierIds.every((supplierId) => supplierId === warehouseId);

  const [buyer] = await sql<{ tax: number; discount: number }>`
    SELECT tax, discount, last_name, credit FROM warehouse JOIN customer USING (warehouse_id)
    WHERE (warehouse_id, district_id, id) = (${warehouseId}, ${districtId}, ${input.customerId})`;
  const items = await sql<{ price: number }>`
    SELECT price, name, data FROM item WHERE item_id = ANY (${itemIds}) ORDER BY item_id`;
  if (items.length < lines.length) throw new UnknownItem();
  const amounts = items.map(({ price }, at) => price * found(quantities[at]));

  const [district] = await sql<{ tax: number; id: number }>`
    UPDATE district SET next_order_id = next_order_id + 1
    WHERE (warehouse_id, district_id) = (${warehouseId}, ${districtId})
    RETURNING tax, next_order_id - 1 AS id`;
  const { tax, id: orderId } = found(district);
  await sql`
    WITH entered AS (
      INSERT INTO "order" VALUES (${warehouseId}, ${districtId}, ${orderId}, ${input.customerId},
        ${Date.now()}, null, ${lines.length}, ${isLocal})
      RETURNING warehouse_id, district_id, order_id)
    INSERT INTO new_order SELECT * FROM entered`;
  await sql`
    WITH lowered AS (
      UPDATE stock SET
        quantity = quantity - wanted + CASE WHEN quantity - wanted >= 10 THEN 0 ELSE 91 END,
        sold = sold + wanted,
        orders = orders + 1,
        remote_orders = remote_orders + (supplier <> ${warehouseId})::int
      FROM unnest(${itemIds}::int[], ${supplierIds}::int[], ${quantities}::int[], ${amounts}::int[])
        WITH ORDINALITY line (item, supplier, wanted, amount, number)
      WHERE (warehouse_id, item_id) = (supplier, item)
      RETURNING number, item, supplier, wanted, null::bigint, amount, infos[${districtId}])
    INSERT INTO order_line SELECT ${warehouseId}, ${districtId}, ${orderId}, * FROM lowered`;
  return orderPrice(amounts, found(buyer).discount, found(buyer).tax + tax);
}

async function payment(sql: Sql, input: PaymentInput): Promise<void> {
  const { place, payer, amount } = input;
  const customerId = await findCustomerId(sql, payer);
  await sql`
    UPDATE customer SET
      balance = balance - ${amount},
      paid = paid + ${amount},
      payments = payments + 1,
      data = CASE credit WHEN 'bad' THEN left(${paymentNote(input, customerId)} || data, 500) ELSE data END
    WHERE (warehouse_id, district_id, id) = (${payer.warehouseId}, ${payer.districtId}, ${customerId})
    RETURNING first_name, last_name, address, credit, discount, balance`;
  await sql`
    INSERT INTO history
    SELECT warehouse_id, district_id, ${payer.warehouseId}, ${payer.districtId}, ${customerId},
      ${Date.now()}, ${amount}, warehouse.name || '    ' || district.name
    FROM warehouse JOIN district USING (warehouse_id)
    WHERE (warehouse_id, district_id) = (${place.warehouseId}, ${place.districtId})`;
  // The busiest rows come last, so that they are locked for the shortest time.
  await sql`
    UPDATE district_total SET year_to_date = year_to_date + ${amount}
    WHERE (warehouse_id, district_id) = (${place.warehouseId}, ${place.districtId})`;
  await sql`
    UPDATE warehouse_total SET year_to_date = year_to_date + ${amount}
    WHERE warehouse_id = ${place.warehouseId}`;
}

/** Needs no transaction: names never change, and one statement reads all the rest from one snapshot. */
async function orderStatus(sql: Sql, search: CustomerSearch): Promise<readonly unknown[]> {
  const customerId = await findCustomerId(sql, search);
  return sql`
    SELECT * FROM order_line JOIN (
      SELECT o.*, first_name, last_name, balance
      FROM customer c JOIN "order" o USING (warehouse_id, district_id)
      WHERE (warehouse_id, district_id, id) = (${search.warehouseId}, ${search.districtId}, ${customerId})
        AND customer_id = id
      ORDER BY order_id DESC LIMIT 1
    ) latest USING (warehouse_id, district_id, order_id)`;
}

async function findCustomerId(sql: Sql, search: CustomerSearch): Promise<number> {
  if ('id' in search) return search.id;
  const { warehouseId, districtId, lastName } = search;
  const namesakes = await sql<{ id: number }>`
    SELECT id FROM customer
    WHERE (warehouse_id, district_id, last_name) = (${warehouseId}, ${districtId}, ${lastName})
    ORDER BY first_name`;
  return middle(namesakes).id;
}

/** Runs the oldest job of a warehouse. Resolves with false if there is none. */
async function delivery(sql: Sql, warehouseId: number): Promise<boolean> {
  const [job] = await sql<{ carrier_id: number }>`
    DELETE FROM delivery WHERE warehouse_id = ${warehouseId}
      AND id = (SELECT min(id) FROM delivery WHERE warehouse_id = ${warehouseId})
    RETURNING carrier_id`;
  if (job === undefined) return false;
  for (const districtId of oneTo(districtsPerWarehouse))
    await sql`
      WITH taken AS (
        DELETE FROM new_order WHERE (warehouse_id, district_id, order_id) = (
          SELECT * FROM new_order WHERE (warehouse_id, district_id) = (${warehouseId}, ${districtId})
          ORDER BY order_id LIMIT 1)
        RETURNING warehouse_id AS w, district_id AS d, order_id AS o),
      carried AS (
        UPDATE "order" SET carrier_id = ${job.carrier_id}
        FROM taken WHERE (warehouse_id, district_id, order_id) = (w, d, o)
        RETURNING w, d, customer_id),
      lines AS (
        UPDATE order_line SET delivered_at = ${Date.now()}
        FROM taken WHERE (warehouse_id, district_id, order_id) = (w, d, o)
        RETURNING amount)
      UPDATE customer SET balance = balance + (SELECT sum(amount) FROM lines), deliveries = deliveries + 1
      FROM carried WHERE (warehouse_id, district_id, id) = (w, d, customer_id)`;
  return true;
}

async function stockLevel(sql: Sql, { place, threshold }: StockLevelInput): Promise<number> {
  const { warehouseId, districtId } = place;
  const [district] = await sql<{ next: number }>`
    SELECT next_order_id AS next FROM district
    WHERE (warehouse_id, district_id) = (${warehouseId}, ${districtId})`;
  const { next } = found(district);
  const [low] = await sql<{ count: number }>`
    SELECT count(*)::int FROM stock
    WHERE warehouse_id = ${warehouseId} AND quantity < ${threshold} AND item_id = ANY (ARRAY (
      SELECT item_id FROM order_line WHERE (warehouse_id, district_id) = (${warehouseId}, ${districtId})
        AND order_id BETWEEN ${next - 20} AND ${next - 1}))`;
  return found(low).count;
}

/** Starts PostgreSQL, with a connection for each terminal and each warehouse. Undefined if it is not installed. */
export async function startPostgresDatabase(
  folder: string,
  { nodes, warehouses, terminals }: DatabaseOptions,
): Promise<Database | undefined> {
  const postgres = await startPostgres(folder, {
    nodes,
    network: loopback,
    setUp: createTables,
    connections: 1 + terminals + warehouses,
  });
  if (postgres === undefined) return undefined;
  const owner = await postgres.open();
  const clerks = await Promise.all(oneTo(terminals).map(postgres.open));
  const carriers = await Promise.all(oneTo(warehouses).map(postgres.open));

  let repeats = 0;
  /** Runs a transaction, and repeats it after a deadlock. */
  const transact = async <Input, Result>(sql: Sql, body: Body<Input, Result>, input: Input) => {
    for (; ; repeats += 1) {
      await sql`BEGIN ISOLATION LEVEL READ COMMITTED`;
      try {
        const result = await body(sql, input);
        await sql`COMMIT`;
        return result;
      } catch (error) {
        await sql`ROLLBACK`;
        if (!isDeadlock(error)) throw error;
      }
    }
  };
  const terminal = (sql: Sql): Terminal => ({
    newOrder: (input) => transact(sql, newOrder, input),
    payment: (input) => transact(sql, payment, input),
    orderStatus: (input) => orderStatus(sql, input),
    queueDelivery: async ({ warehouseId, carrierId }) => {
      await sql`INSERT INTO delivery (warehouse_id, carrier_id) VALUES (${warehouseId}, ${carrierId})`;
    },
    stockLevel: (input) => stockLevel(sql, input),
  });
  const deliverAll = async (sql: Sql, warehouseId: number, closing: AbortSignal) => {
    for (;;) {
      const isLastPass = closing.aborted;
      if (await transact(sql, delivery, warehouseId)) continue;
      if (isLastPass) return;
      await delay(pollMs);
    }
  };

  return {
    name: 'PostgreSQL',
    terminals: clerks.map(preparing).map(terminal),
    insert: (table, rows) => insertRows(owner, table, rows),
    analyze: async () => {
      await owner.query('ANALYZE');
    },
    read: (table) => readRows(owner, table),
    runDeliveries: async (closing) => {
      await Promise.all(carriers.map((each, at) => deliverAll(preparing(each), at + 1, closing)));
    },
    repeats: () => repeats,
    cpuUs: postgres.cpuUs,
    close: async () => {
      await Promise.all([owner, ...clerks, ...carriers].map((client) => client.end()));
      await postgres.close();
    },
  };
}

/** The statement of each template in this file. A connection prepares it when it first sees its name. */
const statements = new Map<TemplateStringsArray, { name: string; text: string }>();

function preparing(client: Client): Sql {
  return async <Row>(parts: TemplateStringsArray, ...values: unknown[]) => {
    const { name, text } = statements.get(parts) ?? {
      name: `statement_${statements.size}`,
      text: parts.reduce((before, part, at) => `${before}$${at}${part}`),
    };
    statements.set(parts, { name, text });
    return (await client.query<Row>({ name, text, values })).rows;
  };
}

function isDeadlock(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === '40P01';
}
