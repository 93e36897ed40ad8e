/** Sells the cheapest free seat, without a server. Each run of `npm run example` sells another one. */
import { open, t } from 'tuplet';

const space = await open('./seats-data'); // or 'tuplet://a,b,c': the same program on a cluster
const Seat = await space.define('seat', {
  fields: { id: t.int, price: t.int, state: t.oneOf('free', 'sold') },
  key: 'id',
  unique: true,
});

const sold = await space.transact(async (tx) => {
  if ((await tx.count(Seat.where())) === 0)
    for (const id of [1, 2, 3]) tx.write(Seat({ id, price: 60 - 10 * id, state: 'free' }));
  const seat = await tx.readIfExists(Seat.where({ state: 'free' }), { orderBy: 'price' });
  if (seat !== undefined) tx.put(Seat({ ...seat, state: 'sold' }));
  return seat;
});
console.log(sold ? `sold seat ${sold.id} for ${sold.price}` : 'sold out');
