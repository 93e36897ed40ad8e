/**
 * The tables of TPC-C (clause 1.3) and their first rows (clause 4.3.3). Money is in cents, rates are in
 * ten-thousandths, and times are in ms since 1970. An address is one text.
 */
import { randomBytes } from 'node:crypto';
import {
  between,
  chance,
  districtsPerWarehouse,
  type LineInput,
  oneTo,
  type Place,
  randomLastName,
  type Size,
  spellLastName,
} from './inputs.ts';

/** A row of each table. Both systems keep the yearly totals in tables of their own, as clause 1.4.5 allows. */
export interface Rows {
  warehouse: { warehouseId: number; name: string; address: string; tax: number };
  warehouseTotal: { warehouseId: number; yearToDate: number };
  district: Place & { name: string; address: string; tax: number; nextOrderId: number };
  districtTotal: Place & { yearToDate: number };
  customer: Place & {
    id: number;
    firstName: string;
    lastName: string;
    address: string;
    credit: 'good' | 'bad';
    discount: number;
    balance: number;
    paid: number;
    payments: number;
    deliveries: number;
    data: string;
  };
  history: Place & {
    customerWarehouseId: number;
    customerDistrictId: number;
    customerId: number;
    paidAt: number;
    amount: number;
    data: string;
  };
  order: Place & {
    orderId: number;
    customerId: number;
    enteredAt: number;
    carrierId: number | null;
    lineCount: number;
    isLocal: boolean;
  };
  newOrder: Place & { orderId: number };
  orderLine: Place &
    LineInput & {
      orderId: number;
      number: number;
      deliveredAt: number | null;
      amount: number;
      info: string;
    };
  item: { itemId: number; imageId: number; name: string; price: number; data: string };
  stock: {
    warehouseId: number;
    itemId: number;
    quantity: number;
    /** One for each district. */
    infos: string[];
    sold: number;
    orders: number;
    remoteOrders: number;
    data: string;
  };
}

export type Table = keyof Rows;

/** Adds up to 1,000 rows to a table. */
export type Insert = <Name extends Table>(
  table: Name,
  rows: readonly Rows[Name][],
) => Promise<void>;

/** A thousand of the largest rows fit into one call of Tuplet. */
const rowsPerInsert = 1_000;

/** Each customer has paid this amount at the start. */
export const firstPayment = 1_000;

/** The number of orders in each district that are delivered at the start. */
export function deliveredAtStart({ customers }: Size): number {
  return Math.round(0.7 * customers);
}

/** Generates the first rows of all tables. */
export async function populate(size: Size, insertBatch: Insert): Promise<void> {
  const insert: Insert = async (table, rows) => {
    for (let at = 0; at < rows.length; at += rowsPerInsert)
      await insertBatch(table, rows.slice(at, at + rowsPerInsert));
  };
  const itemIds = oneTo(size.items);
  await insert('item', itemIds.map(firstItem));
  for (const warehouseId of oneTo(size.warehouses)) {
    const yearToDate = districtsPerWarehouse * size.customers * firstPayment;
    const stocks = itemIds.map((itemId) => firstStock(warehouseId, itemId));
    await insert('warehouse', [{ warehouseId, ...randomSite() }]);
    await insert('warehouseTotal', [{ warehouseId, yearToDate }]);
    await insert('stock', stocks);
    for (const districtId of oneTo(districtsPerWarehouse))
      await populateDistrict(size, { warehouseId, districtId }, insert);
  }
}

async function populateDistrict(size: Size, place: Place, insert: Insert): Promise<void> {
  const ids = oneTo(size.customers);
  const customers = ids.map((id) => firstCustomer(size, place, id));
  const history = ids.map((id) => firstHistory(place, id));
  const orders = shuffled(ids).map((customerId, at) => ({
    ...place,
    orderId: at + 1,
    customerId,
    enteredAt: Date.now(),
    carrierId: at < deliveredAtStart(size) ? between(1, 10) : null,
    lineCount: between(5, 15),
    isLocal: true,
  }));
  const newOrders = ids.slice(deliveredAtStart(size)).map((orderId) => ({ ...place, orderId }));
  const lines = orders.flatMap((order) => firstLines(size, order));
  await insert('district', [{ ...place, ...randomSite(), nextOrderId: size.customers + 1 }]);
  await insert('districtTotal', [{ ...place, yearToDate: size.customers * firstPayment }]);
  await insert('customer', customers);
  await insert('history', history);
  await insert('order', orders);
  await insert('newOrder', newOrders);
  await insert('orderLine', lines);
}

function randomSite(): { name: string; address: string; tax: number } {
  return { name: text(6, 10), address: text(41, 71), tax: between(0, 2_000) };
}

function firstItem(itemId: number): Rows['item'] {
  const price = between(100, 10_000);
  return { itemId, imageId: between(1, 10_000), name: text(14, 24), price, data: text(26, 50) };
}

function firstStock(warehouseId: number, itemId: number): Rows['stock'] {
  return {
    warehouseId,
    itemId,
    quantity: between(10, 100),
    infos: oneTo(districtsPerWarehouse).map(() => text(24, 24)),
    sold: 0,
    orders: 0,
    remoteOrders: 0,
    data: text(26, 50),
  };
}

function firstCustomer(size: Size, place: Place, id: number): Rows['customer'] {
  return {
    ...place,
    id,
    firstName: text(8, 16),
    lastName: id <= size.lastNames ? spellLastName(id - 1) : randomLastName(size),
    address: text(57, 87),
    credit: chance(10) ? 'bad' : 'good',
    discount: between(0, 5_000),
    balance: -firstPayment,
    paid: firstPayment,
    payments: 1,
    deliveries: 0,
    data: text(300, 500),
  };
}

function firstHistory(place: Place, customerId: number): Rows['history'] {
  return {
    ...place,
    customerWarehouseId: place.warehouseId,
    customerDistrictId: place.districtId,
    customerId,
    paidAt: Date.now(),
    amount: firstPayment,
    data: text(12, 24),
  };
}

function firstLines(size: Size, order: Rows['order']): Rows['orderLine'][] {
  const { warehouseId, districtId, orderId } = order;
  const isDelivered = order.carrierId !== null;
  return oneTo(order.lineCount).map((number) => ({
    warehouseId,
    districtId,
    orderId,
    number,
    itemId: between(1, size.items),
    supplierId: warehouseId,
    quantity: 5,
    deliveredAt: isDelivered ? order.enteredAt : null,
    amount: isDelivered ? 0 : between(1, 999_999),
    info: text(24, 24),
  }));
}

function text(lengthMin: number, lengthMax: number): string {
  return randomBytes(lengthMax).toString('base64url').slice(0, between(lengthMin, lengthMax));
}

function shuffled(values: readonly number[]): number[] {
  const result: number[] = [];
  for (const value of values) result.splice(between(0, result.length), 0, value);
  return result;
}
