/** Named fields with a Standard Schema. */
import { inspect } from 'node:util';
import { t as m, metaOf, type Space, Timestamp, TupletError } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import * as v from 'valibot';
import { z } from 'zod';
import { advanceUntil, startHouse } from './house.ts';

const byId = { key: 'id', unique: true };
const addresses = {
  Zod: z.object({ zip: z.string().length(5), lines: z.array(z.string()) }),
  Valibot: v.object({ zip: v.pipe(v.string(), v.length(5)), lines: v.array(v.string()) }),
};
const address = { zip: '53111', lines: ['Markt 1'] };

function testWithSpace(
  title: string,
  body: (t: ExecutionContext, space: Space) => Promise<void>,
): void {
  test(`${title} [7.19]`, async (t) => {
    const { space, node } = await startHouse(t);
    await advanceUntil(node, body(t, space));
  });
}

async function mismatchOf(t: ExecutionContext, call: () => unknown): Promise<TupletError> {
  const error = await t.throwsAsync(async () => call(), { instanceOf: TupletError });
  t.is(error.reason, 'FIELD_MISMATCH', error.message);
  return error;
}

for (const [name, schema] of Object.entries(addresses)) {
  const defineOrder = (space: Space) =>
    space.define('order', { fields: { id: m.int, address: schema }, ...byId });

  testWithSpace(`${name}: each kind of write names the invalid value`, async (t, space) => {
    const Order = await defineOrder(space);
    const bad = { ...address, lines: ['a', 2 as never] };
    const changed = Object.assign(Order({ id: 1, address }), { address: bad });
    await space.put(Order({ id: 1, address }));
    const writes = [
      () => space.write(Order({ id: 2, address: bad })),
      () => space.put(changed),
      () => space.transact((tx) => tx.put(changed)),
      () => space.update(Order.where({ id: 1 }), { address: bad }),
    ];
    for (const write of writes) t.is((await mismatchOf(t, write)).field, 'address.lines[1]');
    t.deepEqual(await space.readMany(['order', m.rest]), [['order', 1, address]]);
  });

  testWithSpace(`${name}: an older schema keeps the entries that it lacks`, async (t, space) => {
    const Order = await defineOrder(space);
    await space.put(['order', 1, { ...address, floor: 3 }]);
    const order = await space.read(Order.where());
    await space.put(Order({ ...order, address: { ...order.address, zip: '10115' } }));
    t.deepEqual(await space.get('order', 1), ['order', 1, { ...address, zip: '10115', floor: 3 }]);
  });

  for (const batch of [undefined, 10])
    testWithSpace(`${name}: an invalid job is dead, with batch ${batch}`, async (t, space) => {
      const Order = await defineOrder(space);
      await space.writeMany([['order', 1, { ...address, zip: 5 }], Order({ id: 2, address })]);
      const ship = ({ id }: { id: number }) => [['ship', id]];
      const onFailure = (): void => {};
      const worker = batch
        ? space.worker(Order.where(), (orders) => orders.map(ship), { batch, onFailure })
        : space.worker(Order.where(), ship, { onFailure });
      const dead = await space.read(Order.where(), { states: ['dead'] });
      t.deepEqual(await space.take(['ship', m.int]), ['ship', 2]);
      t.like(metaOf(dead), { failures: 1 });
      t.regex(
        metaOf(dead)?.job?.reasons[0] ?? '',
        /^field address.zip of tag "order" has a stored/,
      );
      await worker.close();
    });
}

testWithSpace('defaults, dates and missing values come back as they were', async (t, space) => {
  const fields = {
    id: z.int().default(7),
    name: z.string().trim(),
    at: z.object({ due: z.date() }),
    note: z.string().optional(),
    buyer: z.string().nullable().default(null),
  };
  const Order = await space.define('order', { fields, ...byId });
  const at = { due: new Date(5) };
  await space.put(Order({ name: ' ann ', at }));
  const order = await space.read(Order.where({ name: 'ann' }));
  t.deepEqual({ ...order }, { id: 7, name: 'ann', at, note: undefined, buyer: null });
  t.is(order.at.due.getTime(), 5);
  // @ts-expect-error: a wrong name
  await mismatchOf(t, () => Order({ name: 'ann', at, nots: '' }));
  // @ts-expect-error: a wrong kind
  await mismatchOf(t, () => Order({ name: 1, at }));
  // @ts-expect-error: a missing field
  await mismatchOf(t, () => Order({ at }));
});

testWithSpace('a schema defines the same kinds as other languages do', async (t, space) => {
  const pairs = [
    [z.int().min(1), m.int],
    [z.number(), m.number],
    [z.email().nullable(), m.nullable(m.string)],
    [z.boolean().default(false), m.bool],
    [z.enum(['new', 'paid']).optional(), m.nullable(m.oneOf('new', 'paid'))],
    [z.array(z.string()), m.listOf(m.string)],
    [z.object({ at: z.date() }), m.record({})],
    [z.union([z.string(), z.int()]), m.any],
    [v.string(), m.any],
  ] as const;
  const fieldsOf = (side: 0 | 1) =>
    Object.fromEntries(pairs.map((pair, at) => [`f${at}`, pair[side]]));
  const checked = await space.define('order', { fields: fieldsOf(0) });
  const plain = await space.define('order', { fields: fieldsOf(1) });
  t.deepEqual(checked.fields, plain.fields);
});

testWithSpace('an invalid stored value loses no tuple, and can be repaired', async (t, space) => {
  const Stock = await space.define('stock', {
    fields: { id: m.int, left: z.int().min(0) },
    ...byId,
  });
  await space.writeMany([1, 2].map((id) => ['stock', id, -1]));
  const changes: number[] = [];
  const view = await space.view(Stock.where(), { onChange: () => changes.push(1) });
  await space.transact(async (tx) => {
    const stock = await tx.read(Stock.where({ id: 1 }));
    tx.put(Object.assign(stock, { left: 4 }));
  });
  t.like(await space.get(Stock, 1), { left: 4 });
  const taken = await space.take(Stock.where({ id: 2 }));
  t.like((await mismatchOf(t, () => taken.left)).cause, { value: -1 });
  await mismatchOf(t, () => space.put(taken));
  while (changes.length < 2) await Promise.race([view.done, space.count()]);
  await view.close();
});

testWithSpace('an entry that a schema has migrated does not undo a change', async (t, space) => {
  const stored = z.object({ plz: z.string().optional(), zip: z.string().optional() });
  const fields = { id: m.int, address: stored.transform(({ plz, zip }) => ({ zip: plz ?? zip })) };
  const Order = await space.define('order', { fields, ...byId });
  await space.put(['order', 1, { plz: '53111' }]);
  const order = await space.read(Order.where());
  await space.put(Order({ ...order, address: { ...order.address, zip: '10115' } }));
  t.like(await space.get(Order, 1), { address: { zip: '10115' } });
});

testWithSpace('a missing value is not coerced into one', async (t, space) => {
  const Pay = await space.define('pay', { fields: { id: m.int, cents: z.coerce.number() } });
  await mismatchOf(t, () => Pay({ id: 1 } as never));
  const fields = { due: z.coerce.date().optional(), note: z.coerce.string().optional() };
  const Order = await space.define('order', { fields });
  await space.write(Order({} as never));
  t.deepEqual({ ...(await space.read(Order.where())) }, { due: undefined, note: undefined });
});

testWithSpace('a tuple is the same after a step, also if it does not fit', async (t, space) => {
  const box = z.object({ at: z.coerce.date(), size: z.int() });
  const fields = { id: m.int, box, note: z.string().optional() };
  const Order = await space.define('order', { fields, ...byId });
  const stored = ['order', 1, { at: new Timestamp(5, 1_000), size: 1, colour: 'red' }, null];
  await space.writeMany([stored, ['order', 2, {}], ['job']]);
  const claim = await space.claim(['job']);
  const order = await claim.step('read', () => space.read(Order.where({ id: 1 })));
  t.is(order.note, undefined);
  await space.put(Order({ ...order }));
  t.deepEqual(await space.get('order', 1), stored);
  const invalid = await claim.step('take', () => space.take(Order.where({ id: 2 })));
  t.is(invalid.id, 2);
  await mismatchOf(t, () => invalid.box);
  await claim.complete();
});

const unusable = {
  'changes its output': [z.number().transform((n) => n * 100), /change it at each read/],
  'rejects its output': [z.number().transform(String), /reject it at the next read/],
  'is asynchronous': [z.number().refine(async () => true), /asynchronous/],
  throws: [v.custom(() => JSON.parse('{')), /schema threw/],
} as const;

for (const [problem, [price, message]] of Object.entries(unusable))
  testWithSpace(`a schema that ${problem} stores nothing`, async (t, space) => {
    const Item = await space.define('item', { fields: { price } });
    t.regex((await mismatchOf(t, () => space.write(Item({ price: 1 })))).message, message);
  });

testWithSpace('a schema is rejected where it would check nothing', async (t, space) => {
  const schema = addresses.Valibot as never;
  const calls = [
    () => (m.as as (schema: unknown) => unknown)(schema),
    () => m.listOf(schema),
    () => space.count(['order', schema]),
    () => space.define('order', { fields: schema }),
    () => space.define('order', { fields: { address: m.nullable(schema) } }),
  ];
  for (const call of calls) await t.throwsAsync(async () => call(), { message: /schema/ });
});

testWithSpace('the work for a list grows linearly', async (t, space) => {
  let reads = 0;
  const counted = ({ cents }: { cents: number }) => ({
    get cents() {
      reads += 1;
      return BigInt(cents);
    },
  });
  const lines = z.array(z.object({ cents: z.coerce.number() }).transform(counted));
  const Cart = await space.define('cart', { fields: { lines } });
  await space.write(['cart', Array.from({ length: 1_000 }, (_, cents) => ({ cents }))]);
  await space.read(Cart.where());
  t.true(reads < 10_000, `${reads} reads`);
});

testWithSpace('a migration drops only its own entry', async (t, space) => {
  const stored = z.object({ plz: z.string().optional(), zip: z.string().optional() });
  const fields = { id: m.int, address: stored.transform(({ plz, zip }) => ({ zip: plz ?? zip })) };
  const Order = await space.define('order', { fields, ...byId });
  await space.put(['order', 1, { plz: '1', floor: 3 }]);
  const { address } = await space.read(Order.where());
  await space.put(Order({ id: 1, address: { ...address, zip: '2' } }));
  t.deepEqual(await space.get('order', 1), ['order', 1, { zip: '2', floor: 3 }]);
  const Log = await space.define('log', { fields: { entry: z.record(z.string(), z.unknown()) } });
  await t.notThrowsAsync(space.write(Log({ entry: address })));
});

const unwritable = {
  'a small bigint': [z.object({ cents: z.bigint() }), { cents: 5n }],
  'null for a default': [z.int().default(5), null],
  'a missing string': [z.coerce.string(), undefined],
  'a Set': [z.set(z.int()), new Set([1])],
} as const;

for (const [what, [it, value]] of Object.entries(unwritable))
  testWithSpace(`${what} is not stored as something else`, async (t, space) => {
    const Item = await space.define('item', { fields: { it } });
    t.regex((await mismatchOf(t, () => Item({ it: value as never }))).field ?? '', /^it/);
  });

testWithSpace('a stored null is not read as 1970', async (t, space) => {
  const Item = await space.define('item', { fields: { at: z.coerce.date() } });
  await space.write(['item', null]);
  const item = await space.read(Item.where());
  await mismatchOf(t, () => item.at);
});

testWithSpace('a step keeps a taken tuple that it could not write', async (t, space) => {
  const Item = await space.define('item', { fields: { price: z.string().transform(Number) } });
  await space.writeMany([['item', '1.50'], ['job']]);
  const claim = await space.claim(['job']);
  t.is((await claim.step('take', () => space.take(Item.where()))).price, 1.5);
  await claim.complete();
});

testWithSpace('onFailure can log a tuple that does not fit', async (t, space) => {
  const Job = await space.define('job', { fields: { n: z.int().min(0) } });
  await space.write(['job', -1]);
  const logged: string[] = [];
  const worker = space.worker(Job.where(), () => {}, {
    onFailure: (_, { tuple }) => logged.push(JSON.stringify(tuple)),
  });
  await space.read(['job', -1], { states: ['dead'] });
  await worker.close();
  t.deepEqual(logged, ['{"n":-1}']);
});

testWithSpace(
  'the kind of a union, a reference or a long list is as in Python',
  async (t, space) => {
    const { fields } = await space.define('item', {
      fields: {
        numbers: z.literal([1, 2, 3]),
        words: z.union([z.literal('a'), z.literal('b')]),
        named: z.object({}).meta({ id: 'Named' }),
        zone: z.enum(Intl.supportedValuesOf('timeZone')),
      },
    });
    t.deepEqual(fields, [
      { name: 'numbers', kind: 'int' },
      { name: 'words', kind: 'string', values: ['a', 'b'] },
      { name: 'named', kind: 'record' },
      { name: 'zone', kind: 'string' },
    ]);
  },
);

const amounts = z.array(z.object({ sku: z.string().toLowerCase(), n: z.int().default(1) }));
const media = z.discriminatedUnion('is', [
  z.object({ is: z.literal('image'), by: z.string() }),
  z.object({ is: z.literal('video') }),
]);
const sold = [
  { sku: 'B', n: 0, by: 'ann' },
  { sku: 'A', by: 'bob' },
];
/** A schema, and a stored list in which it does not know the key `by`. */
const lists: Record<string, readonly [z.ZodType<object[]>, object[], string?]> = {
  'whose values change': [amounts, sold],
  'that is sorted': [amounts.transform((all) => all.toSorted((a, b) => b.n - a.n)), sold],
  'that is filtered': [amounts.transform((all) => all.filter(({ n }) => n > 0)), sold],
  'of a union': [z.array(media), ['image', 'video'].map((is) => ({ is, by: 'ann' }))],
  'of nested lists': [z.array(z.object({ all: amounts })), [{ all: sold }], 'all.by'],
};

for (const [what, [lines, stored, key = 'by']] of Object.entries(lists))
  testWithSpace(`a list ${what} keeps its unknown keys, or is refused`, async (t, space) => {
    const box = z.object({ lines, note: z.string().optional() });
    const Cart = await space.define('cart', { fields: { id: m.int, box }, ...byId });
    await space.put(['cart', 1, { lines: stored }]);
    const cart = await space.read(Cart.where());
    const read = cart.box.lines;
    const longer = [...read, ...read].map((line) => ({ ...line }));
    const writes = [
      () => space.put(Cart({ ...cart, box: { lines: [] } })),
      () => space.put(Cart({ id: 1, box: { lines: longer } })),
      () => space.update(Cart.where({ id: 1 }), { box: { lines: longer } }),
    ];
    for (const write of writes) {
      const { field, message } = await mismatchOf(t, write);
      t.is(field, 'box.lines');
      t.regex(
        message,
        new RegExp(`lose the key ${key}: add that key to the schema, or use a loose`),
      );
    }
    await space.put(Cart({ ...cart, box: { lines: structuredClone(read), note: 'paid' } }));
    t.deepEqual(await space.get('cart', 1), ['cart', 1, { lines: stored, note: 'paid' }]);
    const Mail = await space.define('mail', { fields: { box } });
    await space.write(Mail({ box: cart.box }));
    t.deepEqual(await space.read(['mail', m.any]), ['mail', structuredClone(cart.box)]);
  });

testWithSpace('a list that is changed in place is refused too', async (t, space) => {
  const lines = z.array(z.object({ at: z.coerce.date() }));
  const Cart = await space.define('cart', { fields: { id: m.int, lines }, ...byId });
  await space.put(['cart', 1, [{ at: '2027-01-01', by: 'ann' }]]);
  const cart = await space.read(Cart.where());
  cart.lines[0]?.at.setTime(5);
  await mismatchOf(t, () => space.put(cart));
});

testWithSpace('a list can change if its schema strips no key', async (t, space) => {
  const filtered = amounts.transform((all) => all.filter(({ n }) => n > 0));
  const loose = z.array(z.looseObject({ sku: z.string() }));
  const Cart = await space.define('cart', { fields: { id: m.int, filtered, loose }, ...byId });
  await space.put(['cart', 1, [{ sku: 'A', n: 0 }, { sku: 'B', n: 2 }, { sku: 'C' }], sold]);
  const cart = await space.read(Cart.where());
  await space.put(Cart({ id: 1, filtered: cart.filtered.slice(1), loose: cart.loose.slice(1) }));
  t.deepEqual(await space.get('cart', 1), ['cart', 1, [{ sku: 'c', n: 1 }], sold.slice(1)]);
});

testWithSpace('unknown keys survive by their path, also in new objects', async (t, space) => {
  const site = z.object({ rooms: z.record(z.string(), z.object({ seats: z.int() })) });
  const Office = await space.define('office', { fields: { id: m.int, site }, ...byId });
  const [a, b] = [1, 2].map((floor) => ({ seats: 1, floor }));
  await space.put(['office', 1, { rooms: { a, b }, city: 'Bonn' }]);
  const office = await space.read(Office.where());
  await space.put(Office({ ...office, site: { rooms: { a: { seats: 5 }, c: { seats: 6 } } } }));
  const rooms = { a: { seats: 5, floor: 1 }, c: { seats: 6 } };
  t.deepEqual(await space.get('office', 1), ['office', 1, { rooms, city: 'Bonn' }]);
});

testWithSpace('a copy that a step returns keeps what its tuple had', async (t, space) => {
  const fields = { id: m.int, address: addresses.Zod, lines: amounts };
  const Order = await space.define('order', { fields });
  await space.define('order', { fields: { ...fields, buyer: m.nullable(m.string) }, version: 2 });
  await space.writeMany([['order', 1, { ...address, floor: 3 }, sold, 'ann'], ['job']]);
  const claim = await space.claim(['job']);
  const copy = await claim.step('take', async () => ({ ...(await space.take(Order.where())) }));
  await mismatchOf(t, () => space.write(Order({ id: 2, address, lines: copy.lines.slice(1) })));
  await claim.complete([Order({ ...copy, address: { ...address, zip: '10115' } })]);
  const moved = { ...address, zip: '10115', floor: 3 };
  t.deepEqual(await space.read(['order', m.rest]), ['order', 1, moved, sold, 'ann']);
});

testWithSpace('unknown keys do not count as a lost edit', async (t, space) => {
  const warnings: string[] = [];
  const listener = ({ message }: Error) => warnings.push(message);
  process.on('warning', listener);
  t.teardown(() => process.off('warning', listener));
  const Site = await space.define('site', { fields: { address: addresses.Zod } });
  await space.write(['site', { ...address, floor: 3 }]);
  await space.transact((tx) => tx.read(Site.where()));
  await space.count();
  t.notRegex(warnings.join(), /tag "site"/);
});

const counters = {
  'a range': z.number().min(0).max(10),
  'a refinement': z.int().refine((n) => n !== 11 && n !== -1),
  Valibot: v.pipe(v.number(), v.minValue(0), v.maxValue(10)),
};

for (const [what, left] of Object.entries(counters))
  testWithSpace(`no increment leaves a sum that ${what} rejects`, async (t, space) => {
    const Stock = await space.define('stock', { fields: { id: m.int, left }, ...byId });
    const one = Stock.where({ id: 1 });
    await space.put(Stock({ id: 1, left: 8 }), { delayMs: 3_600_000 });
    const twice = () =>
      space.transact((tx) => {
        tx.increment(one, 'left', 2);
        tx.increment(one, 'left');
      });
    for (const call of [twice, () => space.increment(one, 'left', -9, { wait: true })])
      t.regex((await mismatchOf(t, call)).message, /would become (11|-1), which does not fit/);
    const sums = await Promise.all(
      [1, 2, 3].map(() => space.increment(one, 'left').catch(({ reason }) => reason)),
    );
    t.deepEqual(new Set(sums), new Set([9, 10, 'FIELD_MISMATCH']));
    t.is(await space.increment(Stock.where({ id: 2 }), 'left'), undefined);
    const waiting = space.increment(Stock.where({ id: 2 }), 'left', 1, { wait: true });
    await space.put(Stock({ id: 2, left: 3 }));
    t.is(await waiting, 4);
  });

testWithSpace('an increment reads nothing if its template keeps it in range', async (t, space) => {
  const fields = { id: m.int, a: z.int().min(0).default(0), b: counters.Valibot };
  const Stock = await space.define('stock', { fields, ...byId });
  await space.put(Stock({ id: 1, a: 1, b: 1 }));
  let runs = 0;
  const other = Promise.withResolvers<void>();
  const read = Promise.withResolvers<void>();
  const done = space.transact(async (tx) => {
    runs += 1;
    tx.increment(Stock.where({ id: 1 }), 'a', 5);
    tx.increment(Stock.where({ id: 1, a: m.atLeast(2) }), 'a', -2);
    tx.increment(Stock.where({ id: 1, b: m.atMost(9) }), 'b');
    await tx.count(['other']);
    read.resolve();
    await other.promise;
  });
  await read.promise;
  await space.put(Stock({ id: 1, a: 2, b: 2 }));
  other.resolve();
  await done;
  t.deepEqual([runs, await space.get('stock', 1)], [1, ['stock', 1, 5, 3]]);
});

testWithSpace('an invalid record does not fail a listing, or its output', async (t, space) => {
  const sizes = m.listOf(m.record({ bytes: m.bigint }));
  const Box = await space.define('box', { fields: { n: z.int().min(0), sizes } });
  await space.writeMany([
    ['box', -1, [null, 'big', {}]],
    ['box', 1, []],
  ]);
  const boxes = await space.readMany(Box.where(), { orderBy: 'n' });
  t.is(JSON.stringify(boxes), '[{"n":-1,"sizes":[null,"big",{}]},{"n":1,"sizes":[]}]');
  t.regex(inspect(boxes), /n: -1/);
});

testWithSpace('null clears an optional field, and a schema can replace it', async (t, space) => {
  const [due, count] = [z.coerce.date().optional(), z.coerce.number().optional()];
  const Task = await space.define('task', { fields: { id: m.int, due, count }, ...byId });
  await space.put(Task({ id: 1, due: new Date(), count: 7 }));
  await space.update(Task.where({ id: 1 }), { due: null, count: null } as never);
  t.deepEqual(await space.get('task', 1), ['task', 1, null, null]);
  const Note = await space.define('note', { fields: { text: v.nullable(v.string(), 'none') } });
  await space.write(['note', null]);
  t.is((await space.read(Note.where())).text, 'none');
});

testWithSpace('an entry that the schema strips can lead back to its list', async (t, space) => {
  const Cart = await space.define('cart', { fields: { lines: amounts } });
  const lines: { sku: string; all?: unknown }[] = [];
  for (let at = 0; at < 30; at += 1) lines.push({ sku: `s${at}`, all: lines });
  await space.write(Cart({ lines }));
  t.is((await space.read(Cart.where())).lines.length, 30);
});

test('a condition that its schema would replace is refused [7.19]', async (t) => {
  const { space } = await startHouse(t);
  const fields = { role: z.enum(['admin', 'guest']).catch('guest') };
  const User = await space.define('user', { fields });
  t.throws(() => User.where({ role: 'admn' as never }), { message: /stores that as guest/ });
});

test('a key or a condition is normalized by its schema, as at a write [7.19]', async (t) => {
  const { space } = await startHouse(t);
  const fields = { mail: z.string().toLowerCase(), team: z.string().trim().min(1) };
  const User = await space.define('user', { fields, key: 'mail', unique: true });
  const Member = await space.define('member', { fields, key: ['team', 1], unique: true });
  const ann = { mail: 'Ann@x.org', team: ' a ' };
  await space.writeMany([User(ann), Member(ann), ['user', 'old', '']]);
  const found = [
    await space.get(User, ann.mail),
    ...(await space.getMany(Member, [[ann.team, ann.mail]])),
    await space.transact((tx) => tx.get(User, ann.mail)),
    await space.readIfExists(User.where(ann)),
  ];
  t.deepEqual(
    found.map((each) => each?.mail),
    Array(4).fill('ann@x.org'),
  );
  t.is(await space.count(User.where({ team: '' })), 1);
  t.is(await space.delete(User, ann.mail), 1);
});
