/** Checks the twelve consistency conditions of TPC-C (clause 3.3.2), and that the books have all acknowledged work. */
import { type Database, sum } from './database.ts';
import { districtsPerWarehouse, type Place, type Size } from './inputs.ts';
import { deliveredAtStart, firstPayment, type Rows, type Table } from './tables.ts';

/** All rows of the tables that transactions change. */
export type Books = {
  readonly [Name in Exclude<Table, 'warehouse' | 'item'>]: readonly Rows[Name][];
};

/** The work that a database has confirmed to its terminals. */
export interface Acknowledged {
  orders: number;
  /** The sum of the quantities of these orders. */
  pieces: number;
  /** The sum of all payments. */
  paid: number;
}

/** Throws if the books are wrong, with an example for each violated condition. No transaction must be running. */
export async function checkBooks(
  database: Database,
  size: Size,
  acknowledged: Acknowledged,
): Promise<void> {
  const faults = violations(await readBooks(database), size, acknowledged);
  if (faults.length > 0)
    throw new Error(`the books of ${database.name} are wrong:\n  ${faults.join('\n  ')}`);
}

export async function readBooks(database: Database): Promise<Books> {
  return {
    warehouseTotal: await database.read('warehouseTotal'),
    district: await database.read('district'),
    districtTotal: await database.read('districtTotal'),
    customer: await database.read('customer'),
    history: await database.read('history'),
    order: await database.read('order'),
    newOrder: await database.read('newOrder'),
    orderLine: await database.read('orderLine'),
    stock: await database.read('stock'),
  };
}

/** Describes the first violation of each condition. */
export function violations(books: Books, size: Size, acknowledged: Acknowledged): string[] {
  const faults = new Map<string, string>();
  const expect: Expect = (condition, subject, one, other) => {
    if (one === other || faults.has(condition)) return;
    faults.set(condition, `${condition}, but ${subject} has ${one} and ${other}`);
  };
  checkTotals(books, expect);
  checkDistricts(books, size, expect);
  checkOrders(books, expect);
  checkCustomers(books, expect);
  checkAcknowledged(books, size, acknowledged, expect);
  return [...faults.values()];
}

/** Reports a violation of the condition unless both values are equal. */
type Expect = <Value>(condition: string, subject: string, one: Value, other: Value) => void;

// These name a row in a message, and also serve as the keys that join the tables.
const warehouseName = ({ warehouseId }: { warehouseId: number }) => `warehouse ${warehouseId}`;
const districtName = (place: Place) => `district ${place.districtId} of ${warehouseName(place)}`;
const orderName = (row: Rows['newOrder']) => `order ${row.orderId} of ${districtName(row)}`;
const customerName = (place: Place, id: number) => `customer ${id} of ${districtName(place)}`;

function checkTotals(books: Books, expect: Expect): void {
  const districts = groupBy(books.districtTotal, warehouseName);
  const paidAtWarehouse = groupBy(books.history, warehouseName);
  for (const row of books.warehouseTotal) {
    const name = warehouseName(row);
    const ofDistricts = total(districts(name), 'yearToDate');
    const paid = total(paidAtWarehouse(name), 'amount');
    expect('condition 1: W_YTD = sum(D_YTD)', name, row.yearToDate, ofDistricts);
    expect('condition 8: W_YTD = sum(H_AMOUNT)', name, row.yearToDate, paid);
  }
  const paidAtDistrict = groupBy(books.history, districtName);
  for (const row of books.districtTotal) {
    const name = districtName(row);
    const paid = total(paidAtDistrict(name), 'amount');
    expect('condition 9: D_YTD = sum(H_AMOUNT)', name, row.yearToDate, paid);
  }
}

function checkDistricts(books: Books, size: Size, expect: Expect): void {
  const orders = groupBy(books.order, districtName);
  const newOrders = groupBy(books.newOrder, districtName);
  const lines = groupBy(books.orderLine, districtName);
  const customers = groupBy(books.customer, districtName);
  for (const district of books.district) {
    const name = districtName(district);
    const lastId = district.nextOrderId - 1;
    const waiting = newOrders(name).length;
    expect('condition 2: D_NEXT_O_ID - 1 = max(O_ID)', name, lastId, idRange(orders(name)).max);
    if (waiting > 0) {
      const { min, max } = idRange(newOrders(name));
      expect('condition 2: D_NEXT_O_ID - 1 = max(NO_O_ID)', name, lastId, max);
      expect('condition 3: max(NO_O_ID) - min(NO_O_ID) + 1 = rows', name, max - min + 1, waiting);
    }
    const lineCount = total(orders(name), 'lineCount');
    expect('condition 4: sum(O_OL_CNT) = order lines', name, lineCount, lines(name).length);
    // The specification has a constant here, which holds only until the first delivery.
    const delivered = deliveredAtStart(size) + total(customers(name), 'deliveries');
    const notWaiting = orders(name).length - waiting;
    expect('condition 11: orders - new orders = deliveries', name, notWaiting, delivered);
  }
}

function checkOrders(books: Books, expect: Expect): void {
  const waiting = new Set(books.newOrder.map(orderName));
  const lines = groupBy(books.orderLine, orderName);
  for (const order of books.order) {
    const name = orderName(order);
    const isOpen = order.carrierId === null;
    expect('condition 5: O_CARRIER_ID is null = is a new order', name, isOpen, waiting.has(name));
    expect('condition 6: O_OL_CNT = order lines', name, order.lineCount, lines(name).length);
    for (const { deliveredAt } of lines(name)) {
      const isLineOpen = deliveredAt === null;
      expect('condition 7: OL_DELIVERY_D is null = O_CARRIER_ID is null', name, isLineOpen, isOpen);
    }
  }
}

function checkCustomers(books: Books, expect: Expect): void {
  const orders = groupBy(books.order, (order) => customerName(order, order.customerId));
  const deliveredLines = groupBy(
    books.orderLine.filter(({ deliveredAt }) => deliveredAt !== null),
    orderName,
  );
  const payments = groupBy(books.history, (row) => {
    const home = { warehouseId: row.customerWarehouseId, districtId: row.customerDistrictId };
    return customerName(home, row.customerId);
  });
  for (const customer of books.customer) {
    const { id, balance, paid } = customer;
    const name = customerName(customer, id);
    const billed = total(orders(name).map(orderName).flatMap(deliveredLines), 'amount');
    const owed = billed - total(payments(name), 'amount');
    expect('condition 10: C_BALANCE = sum(OL_AMOUNT) - sum(H_AMOUNT)', name, balance, owed);
    expect(
      'condition 12: C_BALANCE + C_YTD_PAYMENT = sum(OL_AMOUNT)',
      name,
      balance + paid,
      billed,
    );
  }
}

/** The specification's conditions miss a transaction that is lost or applied twice as a whole, and ignore the stock. */
function checkAcknowledged(books: Books, size: Size, work: Acknowledged, expect: Expect): void {
  const customers = size.warehouses * districtsPerWarehouse * size.customers;
  const orders = books.order.length - customers;
  const paid = total(books.warehouseTotal, 'yearToDate') - customers * firstPayment;
  const sold = total(books.stock, 'sold');
  expect('orders: stored = acknowledged', 'the database', orders, work.orders);
  expect('payments: stored = acknowledged', 'the database', paid, work.paid);
  expect('sold pieces: stored = acknowledged', 'the database', sold, work.pieces);
}

/** Returns a function that finds the rows with a key. */
function groupBy<Row>(
  rows: readonly Row[],
  key: (row: Row) => string,
): (key: string) => readonly Row[] {
  const groups = Map.groupBy(rows, key);
  return (wanted) => groups.get(wanted) ?? [];
}

function total<Field extends string>(rows: readonly Record<Field, number>[], field: Field): number {
  return sum(rows.map((row) => row[field]));
}

function idRange(rows: readonly { orderId: number }[]): { min: number; max: number } {
  const ids = rows.map(({ orderId }) => orderId).sort((a, b) => a - b);
  return { min: ids[0] ?? 0, max: ids.at(-1) ?? 0 };
}
