/** Named fields with a Standard Schema. */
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

testWithSpace('unknown entries stay with their tag and their element', async (t, space) => {
  const lines = z
    .array(z.object({ sku: z.string().trim(), n: z.int() }))
    .transform((all) => all.toSorted((one, other) => one.n - other.n));
  const Cart = await space.define('cart', { fields: { id: m.int, lines }, ...byId });
  const Mail = await space.define('mail', { fields: { lines } });
  const [a, b] = [1, 2].map((n) => ({ sku: `s${n}`, n, cost: 10 * n }));
  await space.put(['cart', 1, [{ ...a }, { ...b }]]);
  const cart = await space.read(Cart.where());
  await space.write(Mail({ lines: cart.lines.slice(1) }));
  t.deepEqual(await space.read(['mail', m.any]), ['mail', [{ sku: 's2', n: 2 }]]);
  Object.assign(cart.lines[0] ?? {}, { n: 5 });
  await space.put(cart);
  t.deepEqual(await space.get('cart', 1), ['cart', 1, [b, { ...a, n: 5 }]]);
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

const line = z.object({ sku: z.string().toUpperCase(), at: z.date(), n: z.int().default(1) });
const byTime = (one: { at: Date }, other: { at: Date }) => Number(one.at) - Number(other.at);
const lineSchemas = {
  'changes values': [z.array(line), ['new', 'ann', 'bob']],
  'sorts by a Date': [
    z.array(line).transform((all) => all.toSorted(byTime)),
    ['ann', 'new', 'bob'],
  ],
  filters: [
    z.array(line).transform((all) => all.filter(({ at }) => Number(at) > 1)),
    ['new', 'bob'],
  ],
} as const;

for (const [what, [lines, owners]] of Object.entries(lineSchemas))
  testWithSpace(`unknown entries keep their element in a list that ${what}`, async (t, space) => {
    const Cart = await space.define('cart', { fields: { id: m.int, lines }, ...byId });
    const [ann, bob] = ['ann', 'bob'].map((by, at) => ({ sku: 'A', at: new Date(1 + 2 * at), by }));
    await space.put(['cart', 1, [{ ...ann, n: 1 }, { ...bob }]]);
    const cart = await space.read(Cart.where());
    await space.put(Cart({ id: 1, lines: [{ sku: 'a', at: new Date(2) }, ...cart.lines] }));
    const [, , stored] = await space.read(['cart', 1, m.listOf(m.record({}))]);
    t.deepEqual(
      stored.map((each) => each['by'] ?? 'new'),
      [...owners],
    );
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
  t.deepEqual(logged, []);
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

const mails = z.array(z.object({ to: z.string().toLowerCase() }));
const amounts = z.array(z.object({ sku: z.string(), n: z.int().default(1) }));
const amount = z.coerce.number();
const media = z.array(
  z.discriminatedUnion('is', [
    z.object({ is: z.literal('image'), caption: z.string() }),
    z.object({ is: z.literal('video') }),
  ]),
);
/** A schema, the stored list, the elements that a program appends, and the owners after that. */
const lists = {
  'sorted by a changed value': [
    mails.transform((all) => all.toSorted((one, other) => one.to.localeCompare(other.to))),
    [
      { to: 'bob', by: 'bob' },
      { to: 'cy', by: 'cy' },
    ],
    [{ to: 'Ann' }],
    [undefined, 'bob', 'cy'],
  ],
  'sorted with ties and renumbered': [
    z
      .array(z.object({ id: z.string(), rank: z.int(), at: z.int() }))
      .transform((all) => all.toSorted((one, other) => one.rank - other.rank))
      .transform((all) => all.map((line, at) => ({ ...line, at }))),
    [...'abc'].map((id, at) => ({ id, rank: id === 'b' ? 1 : 0, at, by: id })),
    [],
    ['a', 'c', 'b'],
  ],
  'of elements that differ only in their renumbered position': [
    z
      .array(z.object({ rank: z.int(), at: z.int() }))
      .transform((all) => all.toSorted((one, other) => one.rank - other.rank))
      .transform((all) => all.map((line, at) => ({ ...line, at }))),
    [2, 1, 1].map((rank, at) => ({ rank, at, by: 'abc'.charAt(at) })),
    [],
    ['b', 'c', 'a'],
  ],
  'whose elements get the number of their row': [
    z
      .array(z.object({ id: z.string().toLowerCase(), row: z.int() }))
      .transform((all) => all.map((seat, at) => ({ ...seat, row: at >> 1 }))),
    [...'abcd'].map((by, at) => ({ id: by.toUpperCase(), row: at >> 1, by })),
    [],
    ['a', 'b', 'c', 'd'],
  ],
  'sorted by its positions, and renumbered': [
    z
      .array(z.object({ kind: z.string(), at: z.int() }))
      .transform((all) => all.toSorted((one, other) => one.at - other.at))
      .transform((all) => all.map((line, at) => ({ ...line, at }))),
    [1, 0, 2].map((at) => ({ kind: at < 2 ? 'image' : 'text', at, by: 'abc'.charAt(at) })),
    [],
    ['a', 'b', 'c'],
  ],
  'with a minimum length, sorted with ties': [
    z
      .array(z.object({ id: z.int(), rank: z.int(), unit: z.string().toLowerCase() }))
      .min(2)
      .transform((all) => all.toSorted((one, other) => one.rank - other.rank)),
    [5, 1, 5].map((rank, id) => ({ id, rank, unit: 'KG', by: 'abc'.charAt(id) })),
    [],
    ['b', 'a', 'c'],
  ],
  'filtered by a value with a default': [
    amounts.transform((all) => all.filter(({ n }) => n > 0)),
    [
      { sku: 'a', n: 0, by: 'ann' },
      { sku: 'a', n: 2, by: 'bob' },
      { sku: 'c', by: 'cy' },
    ],
    [],
    ['bob', 'cy'],
  ],
  'whose optional values are changed': [
    z.array(z.object({ is: z.string(), debit: amount.optional(), credit: amount.optional() })),
    [
      { is: 'EUR', debit: '9.50', by: 'ann' },
      { is: 'EUR', credit: '3.00', by: 'bob' },
    ],
    [],
    ['ann', 'bob'],
  ],
  'whose values are all changed': [
    mails,
    [
      { to: 'BOB', by: 'bob' },
      { to: 'ANN', by: 'ann' },
    ],
    [],
    ['bob', 'ann'],
  ],
  'with a random default': [
    z.array(z.object({ to: z.string().toLowerCase(), id: z.number().default(Math.random) })),
    [
      { to: 'BOB', by: 'bob' },
      { to: 'ANN', by: 'ann' },
    ],
    [],
    ['bob', 'ann'],
  ],
  'filtered by null': [
    z
      .array(z.object({ url: z.string().nullable() }))
      .transform((all) => all.filter(({ url }) => url)),
    [
      { url: null, by: 'ann' },
      { url: 'b', by: 'bob' },
    ],
    [],
    ['bob'],
  ],
  'sorted by an optional value': [
    z
      .array(z.object({ sku: z.string(), rank: z.int().optional() }))
      .transform((all) => all.toSorted((one, other) => (one.rank ?? 9) - (other.rank ?? 9))),
    [{ sku: 'a', by: 'ann' }],
    [{ sku: 'a', rank: 1 }],
    [undefined, 'ann'],
  ],
  'whose members know different keys': [
    media,
    [
      { is: 'image', caption: 'A', by: 'ann' },
      { is: 'video', caption: 'B', by: 'bob' },
    ],
    [],
    ['ann', 'bob'],
  ],
} as const;

const byRecipient = (one: { to: string }, other: { to: string }) => one.to.localeCompare(other.to);
const shouted = ['BOB', 'ANN', ''].map((to) => ({ to, by: to }));
const rearranged = {
  sorts: mails.transform((all) => all.toSorted(byRecipient)),
  filters: mails.transform((all) => all.filter(({ to }) => to !== '')),
};

for (const [what, lines] of Object.entries(rearranged))
  testWithSpace(
    `a schema that changes all elements and ${what} them loses no entries`,
    async (t, space) => {
      const Cart = await space.define('cart', { fields: { id: m.int, lines }, ...byId });
      await space.put(['cart', 1, shouted]);
      const cart = await space.read(Cart.where());
      t.regex((await mismatchOf(t, () => space.put(cart))).message, /would lose stored keys/);
      await space.put(['cart', 1, shouted.map(({ to }) => ({ to }))]);
      await t.notThrowsAsync(space.put(await space.read(Cart.where())));
    },
  );

testWithSpace(
  'a schema that gives an element the value of another one does not give it its entries',
  async (t, space) => {
    const lines = z
      .array(z.object({ to: z.string().toLowerCase(), n: z.int() }))
      .transform((all) => all.filter(({ n }) => n > 0));
    const Cart = await space.define('cart', { fields: { id: m.int, lines }, ...byId });
    await space.put(['cart', 1, ['bob', 'BOB', 'CY'].map((to, n) => ({ to, n, by: to }))]);
    const cart = await space.read(Cart.where());
    t.regex((await mismatchOf(t, () => space.put(cart))).message, /would lose stored keys/);
  },
);

testWithSpace(
  'a schema that renumbers a list gives no entries to another element',
  async (t, space) => {
    const lines = z
      .array(z.object({ to: z.string().toLowerCase(), at: z.int() }))
      // This also rejects each element alone.
      .min(2)
      .transform((all) => all.toSorted(byRecipient).map((line, at) => ({ ...line, at })));
    const Cart = await space.define('cart', { fields: { id: m.int, lines }, ...byId });
    await space.put(['cart', 1, ['BOB', 'ANN'].map((to, at) => ({ to, at, by: to }))]);
    const cart = await space.read(Cart.where());
    t.regex((await mismatchOf(t, () => space.put(cart))).message, /would lose stored keys/);
  },
);

testWithSpace(
  'a program that changes all elements of a sorted list mixes up no entries',
  async (t, space) => {
    const fields = { id: m.int, lines: rearranged.sorts };
    const Cart = await space.define('cart', { fields, ...byId });
    await space.put(['cart', 1, ['ann', 'bob'].map((to) => ({ to, by: to }))]);
    const { lines } = await space.read(Cart.where());
    const changed = lines.map((line, at) => ({ ...line, to: at === 0 ? 'ZED' : 'AMY' }));
    const error = await mismatchOf(t, () => space.put(Cart({ id: 1, lines: changed })));
    t.regex(error.message, /would lose stored keys/);
  },
);

testWithSpace(
  'another sorted list does not make the order of a list uncertain',
  async (t, space) => {
    const lines = z.object({ mails, ranks: z.array(z.int()).transform((all) => all.toSorted()) });
    const Cart = await space.define('cart', { fields: { id: m.int, lines }, ...byId });
    await space.put(['cart', 1, { mails: shouted, ranks: [1, 2] }]);
    await space.put(await space.read(Cart.where()));
    const [, , stored] = await space.read(['cart', 1, m.record({})]);
    t.like(stored, { mails: shouted.map(({ to, by }) => ({ to: to.toLowerCase(), by })) });
  },
);

for (const [what, [schema, stored, appended, owners]] of Object.entries(lists))
  testWithSpace(`unknown entries keep their element in a list ${what}`, async (t, space) => {
    const Cart = await space.define('cart', { fields: { id: m.int, lines: schema }, ...byId });
    await space.put(['cart', 1, stored]);
    const { lines } = await space.read(Cart.where());
    await space.put(Cart({ id: 1, lines: [...lines, ...appended] as never }));
    const [, , now] = await space.read(['cart', 1, m.listOf(m.record({}))]);
    t.deepEqual(
      now.map((each) => each['by']),
      [...owners],
    );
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
