/** The tables of TPC-C in SQL. Their names are those of `Rows`, in snake case. */
import type { Client } from 'pg';
import { query } from '../postgres.ts';
import type { Rows, Table } from './tables.ts';

const place = 'warehouse_id int, district_id int';

/** Creates the tables, and the queue of deliveries. Like Tuplet, they have no foreign keys. */
export const createTables: string = `
  CREATE TABLE warehouse (warehouse_id int PRIMARY KEY, name text, address text, tax int);
  CREATE TABLE warehouse_total (warehouse_id int PRIMARY KEY, year_to_date bigint);
  CREATE TABLE district (
    ${place}, name text, address text, tax int, next_order_id int,
    PRIMARY KEY (warehouse_id, district_id));
  CREATE TABLE district_total (
    ${place}, year_to_date bigint,
    PRIMARY KEY (warehouse_id, district_id));
  CREATE TABLE customer (
    ${place}, id int, first_name text, last_name text, address text, credit text, discount int,
    balance bigint, paid bigint, payments int, deliveries int, data text,
    PRIMARY KEY (warehouse_id, district_id, id));
  CREATE INDEX ON customer (warehouse_id, district_id, last_name, first_name);
  CREATE TABLE history (
    ${place}, customer_warehouse_id int, customer_district_id int, customer_id int,
    paid_at bigint, amount int, data text);
  CREATE TABLE "order" (
    ${place}, order_id int, customer_id int, entered_at bigint, carrier_id int, line_count int,
    is_local boolean,
    PRIMARY KEY (warehouse_id, district_id, order_id));
  CREATE INDEX ON "order" (warehouse_id, district_id, customer_id, order_id);
  CREATE TABLE new_order (
    ${place}, order_id int,
    PRIMARY KEY (warehouse_id, district_id, order_id));
  CREATE TABLE order_line (
    ${place}, order_id int, number int, item_id int, supplier_id int, quantity int,
    delivered_at bigint, amount int, info text,
    PRIMARY KEY (warehouse_id, district_id, order_id, number));
  CREATE TABLE item (item_id int PRIMARY KEY, image_id int, name text, price int, data text);
  CREATE TABLE stock (
    warehouse_id int, item_id int, quantity int, infos text[], sold int, orders int,
    remote_orders int, data text,
    PRIMARY KEY (warehouse_id, item_id));
  CREATE TABLE delivery (
    warehouse_id int, id serial, carrier_id int,
    PRIMARY KEY (warehouse_id, id))`;

export async function insertRows(
  client: Client,
  table: Table,
  rows: readonly object[],
): Promise<void> {
  const name = `"${snakeCase(table)}"`;
  await client.query({
    text: `INSERT INTO ${name} SELECT * FROM json_populate_recordset(null::${name}, $1)`,
    values: [JSON.stringify(rows.map((row) => renamed(row, snakeCase)))],
  });
}

export async function readRows<Name extends Table>(
  client: Client,
  table: Name,
): Promise<Rows[Name][]> {
  // As JSON, because the client returns a bigint column as a string.
  const statement = `SELECT to_json(t) AS row FROM "${snakeCase(table)}" t`;
  const rows = await query<{ row: object }>(client, statement);
  return rows.map(({ row }) => renamed(row, camelCase) as Rows[Name]);
}

function renamed(row: object, rename: (name: string) => string): object {
  return Object.fromEntries(Object.entries(row).map(([name, value]) => [rename(name), value]));
}

function snakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

function camelCase(name: string): string {
  return name.replace(/_(.)/g, (_all, letter: string) => letter.toUpperCase());
}
