/** TPC-C on Tuplet, written as the guides recommend. It has no option or index that is special to this workload. */
import { setTimeout as delay } from 'node:timers/promises';
import { connect, type Space, type Transaction, t } from '@tuplet/client';
import { startTupletNodes } from '../cluster/tuplet.ts';
import { processCpuUs } from '../process-cpu.ts';
import {
  type Database,
  type DatabaseOptions,
  found,
  middle,
  orderPrice,
  paymentNote,
  pollMs,
  sum,
  type Terminal,
  UnknownItem,
} from './database.ts';
import {
  type CustomerSearch,
  type DeliveryInput,
  districtsPerWarehouse,
  type NewOrderInput,
  oneTo,
  type PaymentInput,
  type StockLevelInput,
} from './inputs.ts';
import type { Rows, Table } from './tables.ts';
import { defineTags, type Tables, type Tags } from './tuplet-tables.ts';

/** The code of a transaction. */
type Body<Input, Result> = (tx: Transaction, tags: Tags, input: Input) => Promise<Result>;

async function newOrder(tx: Transaction, tags: Tags, input: NewOrderInput): Promise<number> {
  const { place, customerId, lines } = input;
  const { warehouseId, districtId } = place;
  const itemKeys = lines.map(({ itemId }) => itemId);
  const stockKeys = lines.map(({ supplierId, itemId }) => [supplierId, itemId]);
  const [warehouse, district, customer, items, stocks] = await Promise.all([
    tx.get(tags.warehouse, warehouseId).then(found),
    tx.get(tags.district, [warehouseId, districtId]).then(found),
    tx.get(tags.customer, [warehouseId, districtId, customerId]).then(found),
    tx.getMany(tags.item, itemKeys),
    tx.getMany(tags.stock, stockKeys),
  ]);
  if (items.includes(undefined)) throw new UnknownItem();

  const key = { warehouseId, districtId, orderId: district.nextOrderId };
  const isLocal = lines.every(({ supplierId }) => supplierId === warehouseId);
  const lineCount = lines.length;
  tx.put(tags.district({ ...district, nextOrderId: key.orderId + 1 }));
  tx.write(tags.order({ ...key, customerId, enteredAt: Date.now(), lineCount, isLocal }));
  tx.write(tags.newOrder(key));
  const amounts: number[] = [];
  for (const [at, line] of lines.entries()) {
    const stock = found(stocks[at]);
    const left = stock.quantity - line.quantity;
    const lowered = {
      quantity: left >= 10 ? left : left + 91,
      sold: stock.sold + line.quantity,
      orders: stock.orders + 1,
      remoteOrders: stock.remoteOrders + Number(line.supplierId !== warehouseId),
    };
    tx.put(tags.stock({ ...stock, ...lowered }));
    const amount = line.quantity * found(items[at]).price;
    const info = found(stock.infos[districtId - 1]);
    tx.write(tags.orderLine({ ...key, ...line, number: at + 1, amount, info }));
    amounts.push(amount);
  }
  return orderPrice(amounts, customer.discount, warehouse.tax + district.tax);
}

async function payment(tx: Transaction, tags: Tags, input: PaymentInput): Promise<void> {
  const { place, payer, amount } = input;
  const { warehouseId, districtId } = place;
  const [warehouse, district, customer] = await Promise.all([
    tx.get(tags.warehouse, warehouseId).then(found),
    tx.get(tags.district, [warehouseId, districtId]).then(found),
    findCustomer(tx, tags, payer),
  ]);
  tx.increment(tags.warehouseTotal.where({ warehouseId }), 'yearToDate', amount);
  tx.increment(tags.districtTotal.where(place), 'yearToDate', amount);
  const note = customer.credit === 'bad' ? paymentNote(input, customer.id) : '';
  tx.put(
    tags.customer({
      ...customer,
      balance: customer.balance - amount,
      paid: customer.paid + amount,
      payments: customer.payments + 1,
      data: (note + customer.data).slice(0, 500),
    }),
  );
  tx.write(
    tags.history({
      ...place,
      customerWarehouseId: customer.warehouseId,
      customerDistrictId: customer.districtId,
      customerId: customer.id,
      paidAt: Date.now(),
      amount,
      data: `${warehouse.name}    ${district.name}`,
    }),
  );
}

async function orderStatus(tx: Transaction, tags: Tags, search: CustomerSearch) {
  const { warehouseId, districtId, id: customerId } = await findCustomer(tx, tags, search);
  const orders = tags.order.where({ warehouseId, districtId, customerId });
  const { orderId } = found(
    await tx.readIfExists(orders, { orderBy: 'orderId', descending: true }),
  );
  return tx.readMany(tags.orderLine.where({ warehouseId, districtId, orderId }));
}

async function findCustomer(tx: Transaction, tags: Tags, search: CustomerSearch) {
  return 'id' in search
    ? found(await tx.get(tags.customer, [search.warehouseId, search.districtId, search.id]))
    : middle(await tx.readMany(tags.customer.where(search), { orderBy: 'firstName' }));
}

async function delivery(tx: Transaction, tags: Tags, input: DeliveryInput): Promise<void> {
  const { warehouseId, carrierId } = input;
  const takeOldest = async (districtId: number) => {
    const waiting = tags.newOrder.where({ warehouseId, districtId });
    const oldest = await tx.takeIfExists(waiting, { orderBy: 'orderId' });
    if (oldest === undefined) return undefined;
    const { orderId } = oldest;
    const [order, amount] = await Promise.all([
      tx.get(tags.order, [warehouseId, districtId, orderId]).then(found),
      tx.sum(tags.orderLine.where({ warehouseId, districtId, orderId }), 'amount'),
    ]);
    return { order, amount };
  };
  const taken = await Promise.all(oneTo(districtsPerWarehouse).map(takeOldest));

  const deliveredAt = Date.now();
  for (const { order, amount } of taken.filter((each) => each !== undefined)) {
    const { districtId, orderId } = order;
    tx.put(tags.order({ ...order, carrierId }));
    for (const number of oneTo(order.lineCount))
      tx.update(tags.orderLine.where({ warehouseId, districtId, orderId, number }), {
        deliveredAt,
      });
    const customer = tags.customer.where({ warehouseId, districtId, id: order.customerId });
    tx.increment(customer, 'balance', amount);
    tx.increment(customer, 'deliveries', 1);
  }
}

async function stockLevel(space: Space, tags: Tags, input: StockLevelInput): Promise<number> {
  const { warehouseId, districtId } = input.place;
  const { nextOrderId } = found(await space.get(tags.district, [warehouseId, districtId]));
  const orderId = t.between(nextOrderId - 20, nextOrderId - 1);
  const lines = await space.readMany(tags.orderLine.where({ warehouseId, districtId, orderId }));
  const itemIds = new Set(lines.map(({ itemId }) => itemId));
  const keys = Array.from(itemIds, (itemId) => [warehouseId, itemId]);
  const stocks = await space.getMany(tags.stock, keys);
  return stocks.filter((stock) => found(stock).quantity < input.threshold).length;
}

/** Starts Tuplet with its default options, and defines the tags in a new space. All terminals share a client. */
export async function startTupletDatabase(
  folder: string,
  { nodes, warehouses, terminals }: DatabaseOptions,
): Promise<Database> {
  const servers = await startTupletNodes(folder, { nodes });
  const client = await connect(`tuplet://${servers.map(({ address }) => address).join(',')}`);
  await client.admin.createSpace('tpcc');
  const space = client.space('tpcc');
  const tags = await defineTags(space);
  const tables: Tables = tags;

  let repeats = 0;
  /** Binds a transaction to its input, and counts its runs after the first. */
  const counted = <Input, Result>(body: Body<Input, Result>, input: Input) => {
    let hasRun = false;
    return (tx: Transaction): Promise<Result> => {
      if (hasRun) repeats += 1;
      hasRun = true;
      return body(tx, tags, input);
    };
  };
  const terminal: Terminal = {
    newOrder: (input) => space.transact(counted(newOrder, input)),
    payment: (input) => space.transact(counted(payment, input)),
    orderStatus: (input) => space.transact(counted(orderStatus, input)),
    queueDelivery: async (input) => {
      await space.write(tags.delivery(input));
    },
    stockLevel: (input) => stockLevel(space, tags, input),
  };

  return {
    name: 'Tuplet',
    terminals: oneTo(terminals).map(() => terminal),
    insert: async (table, rows) => {
      // The compiler cannot match a row with its type while the table is unknown.
      const toTuple = tables[table] as (row: object) => ReturnType<Tables[Table]>;
      await space.writeMany(rows.map(toTuple));
    },
    read: async <Name extends Table>(table: Name) => {
      const rows: Rows[Name][] = [];
      for await (const row of space.readEach(tables[table].where())) rows.push(row);
      return rows;
    },
    runDeliveries: async (closing) => {
      const failed = new AbortController();
      const jobs = tags.delivery.where();
      const worker = space.worker(jobs, (job, claim) => claim.complete(counted(delivery, job)), {
        concurrency: warehouses,
        onFailure: (error) => failed.abort(error),
      });
      worker.done.catch((error) => failed.abort(error));
      const isOver = async () => closing.aborted && (await space.count(jobs)) === 0;
      while (!failed.signal.aborted && !(await isOver())) await delay(pollMs);
      await worker.close();
      failed.signal.throwIfAborted();
    },
    repeats: () => repeats,
    cpuUs: async () => sum(servers.map(({ pid }) => processCpuUs(pid))),
    close: async () => {
      await client.close();
      await Promise.all(servers.map((server) => server.close()));
    },
  };
}
