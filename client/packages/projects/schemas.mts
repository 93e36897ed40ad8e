/** Fields get their types from Zod, Valibot and ArkType. Each expected error would be missing with `any`. */
import assert from 'node:assert';
import { type } from 'arktype';
import { open, t } from 'tuplet';
import * as v from 'valibot';
import { z } from 'zod';

const space = await open('./data');
const fields = {
  id: t.int,
  address: z.object({ zip: z.string().length(5) }),
  gift: v.optional(v.boolean(), false),
  pieces: type('number > 0'),
};
const Order = await space.define('order', { fields, key: 'id', unique: true });
const order = { id: 7, address: { zip: '53111' }, pieces: 2 };

// @ts-expect-error: a wrong name
assert.throws(() => Order({ ...order, address: { sip: '53111' } }), { field: 'address.zip' });
// @ts-expect-error: a wrong kind
assert.throws(() => Order({ ...order, gift: 'yes' }), { field: 'gift' });
// @ts-expect-error: a wrong kind
assert.throws(() => Order({ ...order, pieces: '2' }), { field: 'pieces' });
// @ts-expect-error: a wrong name
assert.throws(() => Order.where({ adress: t.any }), { field: 'adress' });

if (process.argv[2] === 'order') {
  const worker = space.worker(Order.where(), async ({ address, gift, pieces }, claim) => {
    const shipment: [string, string, boolean, number] = ['shipment', address.zip, gift, pieces];
    // @ts-expect-error: a wrong name
    void address.sip;
    // @ts-expect-error: a wrong kind
    void (gift satisfies string);
    // @ts-expect-error: a wrong kind
    void (pieces satisfies string);
    await claim.complete((tx) => tx.write(shipment));
  });
  await space.write(Order(order));
  await space.read(['shipment', t.rest]);
  await worker.close();
} else assert.ok(await space.takeIfExists(['shipment', '53111', false, 2]));
await space.close();
