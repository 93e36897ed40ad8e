/** The tables of TPC-C as tags with named fields. */
import { type Space, type TupleType, t } from '@tuplet/client';
import type { DeliveryInput } from './inputs.ts';
import type { Rows, Table } from './tables.ts';

export type Tables = { readonly [Name in Table]: TupleType<Name, Rows[Name]> };

export interface Tags extends Tables {
  readonly delivery: TupleType<'delivery', DeliveryInput>;
}

const place = { warehouseId: t.int, districtId: t.int };
const placeKey = ['warehouseId', 'districtId'];
const site = { name: t.string, address: t.string, tax: t.int };

const customer = {
  ...place,
  id: t.int,
  firstName: t.string,
  lastName: t.string,
  address: t.string,
  credit: t.oneOf('good', 'bad'),
  discount: t.int,
  balance: t.int,
  paid: t.int,
  payments: t.int,
  deliveries: t.int,
  data: t.string,
};
const history = {
  ...place,
  customerWarehouseId: t.int,
  customerDistrictId: t.int,
  customerId: t.int,
  paidAt: t.int,
  amount: t.int,
  data: t.string,
};
const order = {
  ...place,
  orderId: t.int,
  customerId: t.int,
  enteredAt: t.int,
  carrierId: t.nullable(t.int),
  lineCount: t.int,
  isLocal: t.bool,
};
const orderLine = {
  ...place,
  orderId: t.int,
  number: t.int,
  itemId: t.int,
  supplierId: t.int,
  quantity: t.int,
  deliveredAt: t.nullable(t.int),
  amount: t.int,
  info: t.string,
};
const stock = {
  warehouseId: t.int,
  itemId: t.int,
  quantity: t.int,
  infos: t.listOf(t.string),
  sold: t.int,
  orders: t.int,
  remoteOrders: t.int,
  data: t.string,
};

/** Defines a tag for each table, and one for the queued deliveries. */
export async function defineTags(space: Space): Promise<Tags> {
  const uniqueBy = (...key: string[]) => ({ key, unique: true });
  return {
    warehouse: await space.define('warehouse', {
      fields: { warehouseId: t.int, ...site },
      ...uniqueBy('warehouseId'),
    }),
    warehouseTotal: await space.define('warehouseTotal', {
      fields: { warehouseId: t.int, yearToDate: t.int },
      ...uniqueBy('warehouseId'),
    }),
    district: await space.define('district', {
      fields: { ...place, ...site, nextOrderId: t.int },
      ...uniqueBy(...placeKey),
    }),
    districtTotal: await space.define('districtTotal', {
      fields: { ...place, yearToDate: t.int },
      ...uniqueBy(...placeKey),
    }),
    customer: await space.define('customer', { fields: customer, ...uniqueBy(...placeKey, 'id') }),
    history: await space.define('history', { fields: history }),
    order: await space.define('order', { fields: order, ...uniqueBy(...placeKey, 'orderId') }),
    newOrder: await space.define('newOrder', {
      fields: { ...place, orderId: t.int },
      ...uniqueBy(...placeKey, 'orderId'),
    }),
    orderLine: await space.define('orderLine', {
      fields: orderLine,
      ...uniqueBy(...placeKey, 'orderId', 'number'),
    }),
    item: await space.define('item', {
      fields: { itemId: t.int, imageId: t.int, name: t.string, price: t.int, data: t.string },
      ...uniqueBy('itemId'),
    }),
    stock: await space.define('stock', { fields: stock, ...uniqueBy('warehouseId', 'itemId') }),
    delivery: await space.define('delivery', {
      fields: { warehouseId: t.int, carrierId: t.int },
      key: 'warehouseId',
      ordered: true,
    }),
  };
}
