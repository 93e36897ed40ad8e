/** What the compiler infers for named fields, and which mistakes it finds. */
import test from 'ava';
import { type Space, type Timestamp, t } from '../../index.ts';

async function program(space: Space): Promise<unknown> {
  const Seat = await space.define('seat', {
    fields: { id: t.int, state: t.oneOf('free', 'sold'), soldAt: t.nullable(t.timestamp) },
  });
  const seat = await space.take(Seat.where({ id: t.atLeast(1) }));
  const read: { id: number; state: 'free' | 'sold'; soldAt: Timestamp | null } = seat;
  await space.writeMany([Seat({ ...seat, soldAt: new Date() }), ['other', 1]]);
  await space.put(Seat({ id: 1, state: 'free' }));
  const ids: (number | undefined)[] = [
    (await space.get(Seat, 1))?.id,
    (await space.take(Seat.where())).id,
  ];
  space.worker(Seat.where(), (job) => [Seat({ ...job, state: 'sold' })]);
  // @ts-expect-error: a wrong kind
  Seat({ id: '1', state: 'free' });
  // @ts-expect-error: a missing field
  Seat({ id: 1 });
  // @ts-expect-error: an unknown value
  Seat.where({ state: 'fre' });
  // @ts-expect-error: an unknown field
  Seat.where({ status: 'free' });
  // @ts-expect-error: a copy is no tuple
  await space.put({ ...seat, state: 'sold' });
  // @ts-expect-error: a tuple is no template
  await space.take(seat);
  return [read, ids];
}

test('a program with named fields compiles, and its mistakes do not', (context) => {
  context.is(typeof program, 'function');
});
