import test from 'ava';
import { type Books, faultIn } from './shop.ts';

const sale = { orders: 5, items: 2, pieces: 1 };
const right: Books = { open: [3, 4], stocks: [0, 0], shipped: [2, 0, 1] };

test('books are wrong if an order, a piece or a shipment is lost or counted twice', (t) => {
  t.is(faultIn(right, sale, 1), undefined);
  const faults: readonly Partial<Books>[] = [
    { open: [3] },
    { open: [2, 3] },
    { stocks: [0] },
    { stocks: [1, 0] },
    { stocks: [1, -1] },
    { shipped: [0, 1] },
    { shipped: [0, 1, 1] },
    { shipped: [0, 1, 2, 2] },
    { open: [3], stocks: [-1, 0], shipped: [0, 1, 2, 4] },
  ];
  for (const fault of faults)
    t.truthy(faultIn({ ...right, ...fault }, sale, 1), JSON.stringify(fault));
});
