import test from 'ava';
import { type Books, faultIn, firstStocks } from './shop.ts';

const sale = { orders: 3, items: 2 };
const right: Books = { openOrders: 0, stocks: [0, 0], shipped: [2, 0, 1] };

test('the stock is just enough for all orders', (t) => {
  t.deepEqual(firstStocks(sale), [2, 1]);
  t.deepEqual(firstStocks({ orders: 1, items: 3 }), [1, 0, 0]);
});

test('books are wrong if an order, a piece or a shipment is lost or counted twice', (t) => {
  t.is(faultIn(right, sale), undefined);
  const faults: readonly Partial<Books>[] = [
    { openOrders: 1 },
    { stocks: [0] },
    { stocks: [1, -1] },
    { shipped: [0, 1] },
    { shipped: [0, 1, 1] },
    { shipped: [0, 1, 2, 2] },
  ];
  for (const fault of faults)
    t.truthy(faultIn({ ...right, ...fault }, sale), JSON.stringify(fault));
});
