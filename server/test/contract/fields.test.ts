/** Named fields (semantics 2.1, 7.15 to 7.17). */
import {
  type Claim,
  t as m,
  metaOf,
  type Space,
  Timestamp,
  type Transaction,
  TupletError,
} from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { advanceUntil, type House, startHouse } from './house.ts';

const byId = { key: 'id', unique: true };
const fields = { id: m.int, price: m.int, state: m.oneOf('free', 'sold') };
const withBuyer = { fields: { ...fields, buyer: m.nullable(m.string) }, ...byId, version: 2 };
const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

const defineSeat = (space: Space) => space.define('seat', { fields, ...byId });
type SeatType = Awaited<ReturnType<typeof defineSeat>>;

/** Runs a test with the free seats 0 to 39, whose prices fall, while time passes. */
function testWithSeats(
  title: string,
  body: (t: ExecutionContext, house: House, Seat: SeatType) => Promise<void>,
  splits = 0,
): void {
  test(title, async (t) => {
    const house = await startHouse(t);
    const { space, client, node } = house;
    const Seat = await defineSeat(space);
    await space.writeMany(range(40).map((id) => Seat({ id, price: 100 - id, state: 'free' })));
    for (const _ of range(splits))
      await client.admin.splitPartition({ space: space.name, tag: 'seat' });
    await advanceUntil(node, body(t, house, Seat));
  });
}

async function messageOf(
  t: ExecutionContext,
  reason: string,
  call: () => unknown,
): Promise<string> {
  const error = await t.throwsAsync(async () => call(), { instanceOf: TupletError });
  t.is(error?.reason, reason as never, error?.message);
  return error?.message ?? '';
}

testWithSeats(
  'a name works wherever a position does, after splits [7.15]',
  async (t, { space }, Seat) => {
    const free = Seat.where({ state: 'free' });
    const cheapest = await space.take(free, { orderBy: 'price' });
    t.deepEqual({ ...cheapest }, { id: 39, price: 61, state: 'free' });
    t.is(metaOf(cheapest)?.deliveries, 0);
    cheapest.state = 'sold';
    await space.put(cheapest);
    t.deepEqual(await space.get('seat', 39), ['seat', 39, 61, 'sold']);
    t.like(await space.getMany(Seat, [39, 99]), [{ state: 'sold' }, undefined]);
    t.is(await space.increment(Seat.where({ id: 39 }), 'price', 4), 65);
    t.is(await space.sum(Seat.where({ state: m.not('free') }), 'price'), 65);
    t.is(await space.max(free, 'price'), 100);
    t.like((await space.readPage(free, { orderBy: 'price', limit: 1 })).tuples, [{ id: 38 }]);
    await space.transact(async (tx) => {
      const seat = await tx.take(free, { orderBy: 'price', descending: true });
      tx.write(Seat({ ...seat, state: 'sold' }));
      tx.increment(Seat.where({ id: seat.id }), 'price', -1);
      t.like(await tx.get(Seat, 0), { price: 99, state: 'sold' });
      tx.delete(Seat, 1);
    });
    t.is(await space.count(free), 37);
    // The id of a seat is not that of its tuple.
    t.is(await space.delete((await space.get(Seat, 2)) ?? []), 1);
    t.is(await space.get(Seat, 2), undefined);
  },
  2,
);

testWithSeats('workers, waits, events and views have names [7.15]', async (t, { space }, Seat) => {
  const Order = await space.define('order', { fields: { seat: m.int, at: m.timestamp } });
  const view = await space.view(Seat.where({ state: 'sold' }), { key: ({ id }) => id });
  const events = space.notify(Seat.where({ state: 'free' }), { kinds: ['replaced'] });
  await events.ready;
  const worker = space.worker(Order.where(), async ({ seat: id, at }, claim) => {
    const seat = await claim.waitFor('seat', Seat.where({ id }));
    return [Seat({ ...seat, price: at.seconds, state: 'sold' })];
  });
  await space.write(Order({ seat: 3, at: new Date(7_000) }));
  const sold = m.union(Seat.where({ state: 'sold' }), Order.where({ seat: -1 }));
  const found = await space.read(sold, { waitMs: 60_000 });
  t.is(Seat.is(found) && found.price, 7);
  t.false(Order.is(found));
  await space.put(Seat({ id: 4, price: 1, state: 'sold' }));
  t.like((await events.next()).value, { tuple: { state: 'sold' }, old: { state: 'free' } });
  while (view.size < 2) await space.count();
  t.is(view.get(3)?.price, 7);
  t.deepEqual(Order(['order', 1, new Timestamp(1, 0)]).seat, 1);
  await Promise.all([worker.close(), view.close(), events.return()]);
});

// biome-ignore lint/suspicious/noExplicitAny: these are the mistakes of programs in JavaScript.
type Untyped = any;
const seat = { id: 1, price: 30, state: 'free' };

/** Each mistake, and what its error must say. */
const mismatches = (space: Untyped, Seat: Untyped): [() => unknown, RegExp][] => [
  [
    () => space.put(Seat({ ...seat, price: '30' })),
    /price of tag "seat" must be int, got the string "30"/,
  ],
  [() => space.put(Seat({ ...seat, price: 29.5 })), /price .* got the float 29.5/],
  [() => space.put(Seat({ ...seat, price: Number.NaN })), /price .* got the float NaN/],
  [() => space.put(Seat({ ...seat, price: null })), /price .* got null/],
  [
    () => space.put(Seat({ ...seat, state: 'Sold' })),
    /state .* "free" or "sold", got the string "Sold"/,
  ],
  [() => Seat({ id: 1, price: 30 }), /state of tag "seat" is missing/],
  [() => Seat({ id: 1, prize: 30, state: 'free' }), /prize .* does not exist; did you mean price/],
  [() => space.put(Object.assign(Seat(seat), { stat: 'sold' })), /stat .* does not exist/],
  [() => space.write(['seat', 50, 30]), /state of tag "seat" is missing at position 3/],
  [() => space.write(['seat', 50, 30, 'free', 'x']), /no field at position 4; .* id, price, state/],
  [() => space.writeMany([['other'], ['seat', 50, 'free', 30]]), /price .* got the string "free"/],
  [() => space.get(Seat, '1'), /id .* must be int, got the string "1"/],
  [() => space.get(Seat, { id: 1 }), /id .* must be int, got the kind record/],
  [() => space.getMany('seat', [1, 2, 3, '4']), /id .* got the string "4"/],
  [() => space.delete(Seat, '1'), /id .* got the string "1"/],
  [() => space.take(Seat.where({ state: 'fre' })), /state .* got the string "fre"/],
  [() => space.read(Seat.where({ id: '1' })), /id .* got the string "1"/],
  [() => space.count(Seat.where({ state: m.not('Sold') })), /state .* "Sold"/],
  [() => space.claim(Seat.where({ state: m.oneOf('free', 'held') })), /state .* "held"/],
  [() => space.readMany(Seat.where({ price: m.atLeast('10') })), /price .* the kind string/],
  [() => Seat.where({ id: undefined }), /id .* is undefined in a template/],
  [() => Seat.where({ status: 'free' }), /status .* does not exist/],
  [() => space.take(['seat', m.int, m.int]), /state .* is missing/],
  [() => space.take(m.union(['other'], ['seat', m.string, m.rest])), /id .* the kind string/],
  [() => space.sum(Seat.where(), 'state'), /state .* needs a number/],
  [() => space.read(Seat.where(), { orderBy: 'prize' }), /prize .* does not exist/],
  [() => space.read(['seat', m.rest], { orderBy: 4 }), /no field at position 4/],
  [() => space.read(['seat', m.rest], { orderBy: 'price' }), /price needs a template with named/],
  [() => space.increment(Seat.where({ id: '1' }), 'price'), /id .* got the string "1"/],
  [() => space.increment(Seat.where({ id: 1 }), 'price', 0.5), /price is an int/],
  [() => space.increment(Seat.where({ id: 99 }), 'state'), /state .* needs a number/],
  [() => space.delete(Seat.where({ state: 'old' })), /state .* "old"/],
  [() => space.notify(Seat.where({ id: 1.5 })).next(), /id .* got the float 1.5/],
  [() => space.view(Seat.where({ id: '1' })).then((view: Untyped) => view.done), /id .* "1"/],
  [() => space.worker(Seat.where({ state: 'new' }), () => {}).done, /state .* "new"/],
  [() => space.readers.create('r', Seat.where({ id: '1' })), /id .* "1"/],
  [() => space.schedules.set('s', { every: 1_000 }, ['seat', 1, '2', 'free']), /price .* "2"/],
  [() => space.transact((tx: Untyped) => tx.get(Seat, '1')), /id .* "1"/],
  [() => space.transact((tx: Untyped) => tx.take(Seat.where({ id: '1' }))), /id .* "1"/],
];

const misuses = (space: Untyped, Seat: Untyped): [() => unknown, RegExp][] => [
  [() => space.put({ ...Seat(seat), state: 'sold' }), /function that define returns/],
  [() => space.put(Seat, seat), /such as Seat\({ id: 1 }\)/],
  [() => Seat(seat, { leaseMs: 5 }), /pass options to the call/],
  [() => Seat.where({}, { limit: 1 }), /pass options to the call/],
  [() => space.delete(Seat.where(undefined)), /an object with id, price, state/],
  [() => Seat.where({ price: m.atMost }), /price .* has a function/],
  [() => space.get(Seat.where({ id: 1 })), /followed by the key/],
  [() => space.read(Seat.where(), { orderBy: '-price' }), /descending: true/],
  [() => space.take(Seat), /Seat.where/],
  [() => space.take(Seat(seat)), /Seat.where/],
  [() => space.take({ state: 'free' }), /Seat.where/],
  [() => space.write([Seat(seat), Seat(seat)]), /pass several to writeMany/],
  [() => space.writeMany(Seat(seat)), /a list of tuples/],
  [() => space.delete(Seat(seat), 1), /options must be an object/],
  [() => space.delete(Seat(seat)), /a tuple that this SDK returned/],
  [() => Seat(1, 30, 'free'), /an object with id, price, state/],
  [() => space.define('a', { fields: { id: 'int' } }), /id needs a kind such as t.int/],
  [
    () => space.define('a', { fields: { id: m.atLeast(0) } }),
    /for ranges or other conditions, use a schema/,
  ],
  [() => space.define('a', { fields: ['id'] }), /an object such as/],
  [() => space.define('a', { fields, key: 'ID' }), /one of the fields id, price, state, got "ID"/],
  [() => space.define('a', { fields, priority: 'state' }), /state .* needs a number/],
  [() => space.define('a', { fields: { 'a.b': m.int } }), /letters, digits, _ and/],
  [() => space.define('a', { ...withBuyer, key: 'buyer' }), /buyer .* cannot be nullable/],
  [() => space.define('a', { key: 'id' }), /a name needs a definition with fields/],
  [() => space.define(['a', 'b'], { fields }), /share a definition cannot have named fields/],
  [
    () => space.define('seat', { ...withBuyer, version: 1 }),
    /buyer: string or null.* pass version 2/,
  ],
];

for (const splits of [0, 2])
  testWithSeats(
    `no mistake of shape is silent, or changes a tuple, after ${splits} splits [7.15, 7.16]`,
    async (t, { space }, Seat) => {
      for (const [call, message] of mismatches(space, Seat))
        t.regex(await messageOf(t, 'FIELD_MISMATCH', call), message);
      for (const [call, message] of misuses(space, Seat))
        await t.throwsAsync(async () => call(), { instanceOf: TupletError, message });
      t.is(await space.count(), 40);
      t.is(await space.sum(Seat.where({ state: 'free' }), 'price'), 3_220);
    },
    splits,
  );

testWithSeats(
  'a job is dead if its results or its wait do not fit [7.16]',
  async (t, { space }, Seat) => {
    const handle = async ([, kind]: ['job', string], claim: Claim<unknown>) => {
      if (kind === 'wait') await claim.waitFor('seat', ['seat', '1', m.rest]);
      return [Seat({ id: 50, price: 1.5, state: 'free' })];
    };
    await using _ = space.worker(['job', m.string], handle, { onFailure: () => {} });
    for (const [kind, reason] of Object.entries({ wait: /id .* "1"/, result: /price .* 1.5/ })) {
      await space.write(['job', kind]);
      const dead = await space.read(['job', kind], { states: ['dead'], waitMs: 600_000 });
      t.regex(metaOf(dead)?.job?.reasons.join() ?? '', reason);
    }
  },
  1,
);

testWithSeats(
  'a transaction that assigns to a field and does not put it fails [15.1]',
  async (t, { space }, Seat) => {
    const edit = (values: object, rest: (tx: Transaction, seat: never) => unknown) =>
      space.transact(async (tx) =>
        rest(tx, Object.assign((await tx.get(Seat, 1)) ?? {}, values) as never),
      );
    const lost = { message: /changed field state of tag "seat", but not stored it; call tx.put/ };
    await edit({ price: 1 }, (tx, seat) => tx.put(seat));
    await t.throwsAsync(
      edit({ state: 'sold' }, () => true),
      lost,
    );
    await t.throwsAsync(
      edit({ state: 'sold' }, (tx, seat) => [tx.write(['ticket']), seat]),
      lost,
    );
    t.is(await space.count(['ticket']), 0);
    t.like(await edit({ state: 'shown' }, (_, seat) => ({ seat })), { seat: { state: 'shown' } });
    await edit({ label: 'A1' }, (tx) => tx.write(['ticket']));
    t.like(await space.get(Seat, 1), { price: 1, state: 'free' });
  },
);

test('a handler that ends its claim and returns tuples is reported [5.3]', async (t) => {
  const { space } = await startHouse(t);
  const Job = await space.define('job', { fields: { id: m.int } });
  await space.write(Job({ id: 1 }));
  const error = await new Promise((onFailure) => {
    const handle = (_: unknown, claim: Claim<unknown>) => claim.complete().then(() => [['done']]);
    const worker = space.worker(Job.where(), handle, { onFailure });
    t.teardown(() => worker.close());
  });
  t.regex(String(error), /its results are ignored/);
});

testWithSeats(
  'old tuples have null in an added field, also for templates [2.1, 7.17]',
  async (t, { space }) => {
    const Seat = await space.define('seat', withBuyer);
    await space.put(Seat({ id: 1, price: 1, state: 'sold', buyer: 'ann' }));
    await space.put(Seat({ id: 2, price: 2, state: 'free' }));
    t.like(await space.get(Seat, 3), { id: 3, buyer: null });
    const buyers = [null, 'ann', m.not('ann'), m.not(null), m.oneOf(null, 'ann'), m.string];
    const counts = await Promise.all(buyers.map((buyer) => space.count(Seat.where({ buyer }))));
    t.deepEqual(counts, [39, 1, 39, 1, 40, 1]);
    t.like(await space.take(Seat.where({ id: 3, buyer: null })), { id: 3 });
    const waiting = space.take(Seat.where({ price: 0, buyer: null }));
    await space.write(['seat', 50, 0, 'free', 'bob']);
    await space.write(['seat', 51, 0, 'free']);
    t.like(await waiting, { id: 51 });
  },
  2,
);

testWithSeats(
  'an old program keeps an added field, unless it deletes the tuple [7.17]',
  async (t, { space }, Old) => {
    const Seat = await space.define('seat', withBuyer);
    const sold = (id: number) => Old({ id, price: 1, state: 'sold' });
    for (const id of range(6)) await space.put(Seat({ id, price: 0, state: 'free', buyer: 'ann' }));
    await space.put(sold(0));
    await space.put(sold(1), { delayMs: 0 });
    await space.transact(async (tx) => tx.write(sold((await tx.take(Old.where({ id: 2 }))).id)));
    await (await space.claim(Old.where({ id: 3 }))).complete([sold(3)]);
    await space.transact(async (tx) => {
      await tx.take(Old.where({ id: 4 }));
      tx.delete(Old, 4);
      tx.put(sold(4));
    });
    await space.put(Seat({ id: 5, price: 1, state: 'sold' }));
    t.deepEqual(
      (await space.getMany(Seat, range(6))).map((each) => `${each?.state} ${each?.buyer}`),
      ['sold ann', 'sold ann', 'sold ann', 'sold ann', 'sold null', 'sold null'],
    );
  },
  1,
);

testWithSeats(
  'a definition that present tuples contradict changes nothing, also after a split [7.15]',
  async (t, { space }, Seat) => {
    const redefine = (its: Untyped, version = 2) =>
      space.define('seat', { fields: its, ...byId, version });
    const invalid = (its: object) => messageOf(t, 'DEFINITION_INVALID', () => redefine(its));
    t.regex(await invalid({ ...fields, buyer: m.string }), /buyer .* is missing.*nullable/);
    t.regex(await invalid({ ...fields, price: m.string }), /price .* must be string/);
    t.regex(await invalid({ id: m.int, price: m.int }), /cannot lose fields/);
    t.regex(
      await invalid({ id: m.int, row: m.any, price: m.any }),
      /field 2 .* is price, but this call has row/,
    );
    await space.put(Seat({ id: 1, price: 1, state: 'sold' }));
    t.regex(await invalid({ ...fields, state: m.oneOf('free') }), /\["seat", 1, 1, "sold"\]/);
    t.regex(
      await invalid({ id: m.int, cost: m.int, state: m.string }),
      /is price, but this call has cost/,
    );
    await space.delete(Seat, 1);
    await redefine({ id: m.int, price: m.number, state: m.oneOf('free') });
    t.is(await space.increment(['seat', 2, m.rest], 2, 0.5), 98.5);
    await messageOf(t, 'FIELD_MISMATCH', () => space.put(Seat({ id: 1, price: 1, state: 'sold' })));
    // An older program must not use other positions.
    await messageOf(t, 'DEFINITION_INVALID', () => redefine({ id: m.int, cost: m.int }, 1));
  },
  1,
);

testWithSeats(
  'no sequence of definitions gives a position another name, but tuples can move to a new tag [7.15]',
  async (t, { space }, Seat) => {
    const Place = await space.define('place', {
      fields: { id: m.int, state: fields.state, cents: m.int },
      ...byId,
    });
    const rejects = async (tags: Untyped, definition: Untyped) => {
      const define = () => space.define(tags, { ...definition, version: 9 });
      t.regex(await messageOf(t, 'DEFINITION_INVALID', define), /cannot lose fields.*a new tag/);
    };
    await rejects('seat', { key: 1, unique: true });
    await space.define('seat', withBuyer);
    await rejects('seat', { fields, ...byId });
    while (await space.readIfExists(Seat.where()))
      await space.transact(async (tx) => {
        for (const { id, state, price } of await tx.takeMany(Seat.where(), { limit: 25 }))
          tx.write(Place({ id, state, cents: price }));
      });
    t.is(await space.sum(Place.where({ state: 'free' }), 'cents'), 3_220);
    // The tag is empty now, but a schedule or a step can still have one of its tuples.
    await rejects('seat', {});
  },
  1,
);

test('`contains` selects by a named list in each kind of call [2.15, 7.16]', async (t) => {
  const { space, node } = await startHouse(t);
  const types = { id: m.int, skills: m.listOf(m.string), jobs: m.int };
  const Agent = await space.define('agent', { fields: types, ...byId });
  const knows = (...skills: string[]) => Agent.where({ skills: m.contains(...skills) });
  const add = (id: number, ...skills: string[]) => space.put(Agent({ id, skills, jobs: 0 }));
  const calls = async (): Promise<void> => {
    const events = space.notify(knows('go'));
    await events.ready;
    const waiting = space.take(knows('go', 'sql'));
    await add(1, 'sql');
    await add(2, 'go');
    await add(3, 'sql', 'c', 'go');
    const skills: string[] = (await waiting).skills;
    t.deepEqual(skills, ['sql', 'c', 'go']);
    for await (const event of events) {
      t.like(event, { tuple: { id: 2 } });
      break;
    }
    const raise = (id: number) =>
      space.increment(Agent.where({ id, skills: m.contains('go') }), 'jobs', 5);
    t.deepEqual([await raise(1), await raise(2)], [undefined, 5]);
    await using _ = space.worker(knows('sql'), ({ id }) => [['done', id]]);
    t.deepEqual(await space.take(['done', m.int]), ['done', 1]);
    const seen: (number | undefined)[] = [];
    let onRead = (): void => {};
    const added = new Promise<void>((resolve) => {
      onRead = resolve;
    }).then(() => add(4, 'go', 'c'));
    await space.transact(async (tx) => {
      seen.push((await tx.readIfExists(knows('c')))?.id);
      onRead();
      await added;
      tx.write(['checked']);
    });
    t.deepEqual(seen, [undefined, 4], 'a new match is a conflict');
    t.regex(
      await messageOf(t, 'FIELD_MISMATCH', () => space.count(Agent.where({ id: m.contains(1) }))),
      /field id .* the kind list/,
    );
  };
  await advanceUntil(node, calls());
});

test('a name can be any identifier, wherever a name can be used [7.15]', async (t) => {
  const { space } = await startHouse(t);
  const types = { _id: m.int, größe: m.int, 名前: m.record({}), $tag: m.int, constructor: m.int };
  const Box = await space.define('box', {
    fields: types,
    key: '_id',
    unique: true,
    priority: '$tag',
  });
  const box = (_id: number) =>
    Box({ _id, größe: 10 - _id, 名前: { höhe: _id }, $tag: _id, constructor: 0 });
  await space.writeMany([box(1), box(2), box(3)]);
  t.deepEqual(await space.get(Box, 2), box(2));
  t.is((await space.read(Box.where(), { orderBy: 'größe' }))._id, 3);
  t.is(await space.sum(Box.where(), '名前.höhe'), 6);
  t.is(await space.sum(['box', m.rest], '3.höhe'), 6);
  t.is(await space.increment(Box.where({ _id: 1, constructor: 0 }), '$tag', 8), 9);
  t.is((await space.take(Box.where())).$tag, 9);
  await t.throwsAsync(space.read(Box.where(), { orderBy: '-_id' }), { message: /descending/ });
});

test('a name that is no identifier, is too long or is __proto__ is rejected [7.15]', async (t) => {
  const { space } = await startHouse(t);
  const rejection = (types: Record<string, typeof m.int>) =>
    messageOf(t, 'REQUEST_INVALID', () => space.define('box', { fields: types }));
  for (const name of ['', '1a', 'a.b', 'a b', 'a\u00a0', 'a\u202e', '😀', '名'.repeat(22)])
    t.regex(await rejection({ [name]: m.int }), /1 to 63 bytes/);
  t.regex(await rejection({ ['__proto__']: m.int }), /cannot be called __proto__/);
  t.regex(await rejection({ id: m.int, __proto__: m.int }), /cannot be called __proto__/);
  await space.define('box', { fields: { ['名'.repeat(21)]: m.int } });
});

test('the SDK checks the contents of lists and records [7.15]', async (t) => {
  const { space } = await startHouse(t);
  const types = { seats: m.listOf(m.int), to: m.nullable(m.record({ email: m.string })) };
  const Order: Untyped = await space.define('order', { fields: types });
  await space.write(Order({ seats: [1] }));
  for (const order of [{ seats: ['1'] }, { seats: [], to: { mail: 'a' } }])
    t.regex(await messageOf(t, 'FIELD_MISMATCH', () => space.write(Order(order))), /its type/);
});

test('large tuples and a restart keep the fields [7.15, 7.17]', async (t) => {
  const first = await startHouse(t);
  const types = { id: m.int, state: m.oneOf('a', 'b'), text: m.nullable(m.string) };
  await first.space.write(['page', 1, 'a', 'x'.repeat(200_000)]);
  const Page = await first.space.define('page', { fields: types, ...byId });
  await first.client.close();
  await first.node.close();
  const { space } = await startHouse(t, { disk: first.node.disk });
  await messageOf(t, 'FIELD_MISMATCH', () => space.put(['page', 1, 'c']));
  await space.put(['page', 1, 'b']);
  t.is(await space.count(Page.where({ text: null })), 0);
  t.is((await space.get(Page, 1))?.text?.length, 200_000);
});
