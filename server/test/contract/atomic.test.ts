/** Atomic calls over a real node (semantics 7.16 to 7.22). */
import {
  computed,
  t as m,
  metaOf,
  type Right,
  type Space,
  type Statement,
  UnmetExpectation,
} from '@tuplet/client';
import { encodeValue } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import type { TestNodeOptions } from '../../src/testing.ts';
import { startSecured } from '../gateway/secured.ts';
import { template, tuple } from '../router/bench.ts';
import { advanceUntil, BareSession, type House, startHouse } from './house.ts';

const { methods } = contract.TupleSpaceService;
const unique = { key: 1, unique: true };
const indexed = { ...unique, index: [2, 3] };
const orders = ['order', m.rest] as const;
const allOrders = { read: ['order'], range: { limit: 4_000 } } as const;
const shop = { name: 'shop' };
/** Large tuples move to files at once, and erasing makes snapshots. */
const spilling = { partitions: 2, largeMemoryBytes: 1, eraseMs: 20_000 };
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

/** A node whose `space` has counters, and orders such as `['order', id, state, time]`. */
async function start(t: ExecutionContext, options: TestNodeOptions = {}): Promise<House> {
  const house = await startHouse(t, { partitions: 2, ...options });
  const tupleBytesMax = 3 * 2 ** 20;
  await house.client.admin.createSpace('shop', {
    together: true,
    tupleBytesMax,
    ifNotExists: true,
  });
  const space = house.client.space('shop');
  if (options.disk === undefined) {
    await space.define('counter', unique);
    await space.define('order', indexed);
  }
  return { ...house, space };
}

async function select(space: Space, statement: Statement): Promise<(readonly unknown[])[]> {
  return (await space.atomic([statement])).tuples(statement).map(({ fields }) => fields);
}

async function keys(space: Space, statement: Statement): Promise<unknown[]> {
  return (await select(space, { ...statement, fields: 2 })).map(([, key]) => key);
}

async function count(space: Space, statement: Statement): Promise<number> {
  return (await space.atomic([statement])).count(statement);
}

async function fails(
  t: ExecutionContext,
  call: Promise<unknown>,
  reason: string,
  message = /./,
): Promise<void> {
  t.like(await t.throwsAsync(call, { message }), { reason });
}

function putOrders(space: Space, total: number, text = ''): Promise<unknown> {
  return space.atomic(numbers(total).map((id) => ({ put: ['order', id, 'open', id, text] })));
}

test('concurrent calls number their orders without a gap, and each packs another one [7.16, 7.19]', async (t) => {
  const { space } = await start(t);
  await space.put(['counter', 'orders', 0]);
  const next = { update: ['counter', 'orders'], set: { 2: computed.add(1) } };
  const order = { put: ['order', computed.copy(next, 2), 'open', computed.timestamp] };
  await Promise.all(numbers(50).map(() => space.atomic([next, order])));
  const ids = numbers(50).map((at) => at + 1);
  t.deepEqual(await keys(space, allOrders), ids);
  const pack = { update: ['order', 'open'], range: { limit: 1 }, set: { 2: 'packed' } };
  const packed = await Promise.all(numbers(60).map(() => keys(space, pack)));
  t.deepEqual(packed.flat().sort(), ids.sort());
});

test('statements see the tuples before the call, and a rejected call changes nothing [7.16]', async (t) => {
  const { space } = await start(t);
  await space.put(['counter', 'a', 1, 'text']);
  const put = { put: ['counter', 'b', 1] };
  const reads = [{ read: ['counter', 'a'] }, { read: ['counter', 'b'] }];
  const change = (set: object): Statement => ({ update: ['counter', 'a'], set }) as Statement;
  const invalid = 'REQUEST_INVALID';
  for (const [statement, reason, message] of [
    [{ ...put }, invalid, /statement 1: an earlier statement changes the same tuple/],
    [change({ 1: 'c' }), 'ROUTE_CHANGES', /field 1 belongs to the key/],
    [change({ 0: 'c' }), invalid, /fields from 1 to/],
    [change({ 4: 1 }), invalid, /none at position 4/],
    [change({}), invalid, /needs a field/],
    [change({ 3: computed.add(1) }), 'FIELD_NOT_NUMERIC', /field 3/],
    [change({ 2: computed.add(2n ** 63n - 1n) }), 'INCREMENT_OVERFLOW', /field 2/],
    [change({ 2: computed.copy(put, 3) }), invalid, /statement 0 has 3 fields/],
    [{ put: ['counter'] }, invalid, /has no field 1/],
    [{ read: ['counter'] }, invalid, /add a range/],
    [{ count: ['counter'] }, invalid, /needs an index/],
    [{ count: ['order', 1, 2, 3] }, invalid, /the index has 2 fields/],
    [{ count: ['order', 1, 2], range: { to: 3 } }, invalid, /the index has 2 fields/],
    [{ read: ['order'], range: {} }, invalid, /from 1 to 4000/],
    [{ put: ['other', 1] }, 'NO_UNIQUE_KEY', /"other"/],
    [{ put: ['tuplet/schedule', 'a'] }, 'NO_UNIQUE_KEY', /tuplet\/schedule/],
  ] as const)
    await fails(t, space.atomic([put, statement]), reason, message);
  await fails(t, space.atomic([]), invalid);
  await fails(t, space.atomic([{ read: ['counter', 'a'], ifAny: [put] }, put]), invalid, /earlier/);
  await fails(t, space.atomic([change({ 2: 2 }), { delete: ['counter', 'a'] }]), invalid);
  const result = await space.atomic([put, change({ 2: 2 }), ...reads]);
  t.like(
    reads.flatMap((read) => result.tuples(read)),
    [{ fields: ['counter', 'a', 1, 'text'] }],
  );
  t.is(result.count(reads[1] as Statement), 0);
  t.is(metaOf(await space.get('counter', 'a'))?.revision, result.revision);
});

test('a retry gets the first result, also after a restart [7.16]', async (t) => {
  const house = await start(t);
  await house.space.put(['counter', 'a', 0]);
  const set = [{ field: 2, source: contract.Source.SAME, value: encodeValue(1) }];
  const add = { action: contract.Action.UPDATE, tuple: tuple('counter', 'a'), set, fields: 3 };
  const operations = [
    (await BareSession.open(house.bare, 3_600)).operation(1),
    { kind: { kind: 'requestId', value: Uint8Array.of(1, 2, 3) } },
  ] as const;
  const send = ({ bare }: House) =>
    Promise.all(
      operations.map((operation) =>
        bare.call(methods.atomic, { space: shop, operation, statements: [add] }),
      ),
    );
  const first = await send(house);
  t.deepEqual(await send(house), first);
  const again = await restart(t, house);
  t.deepEqual(await send(again), first);
  t.deepEqual(await again.space.get('counter', 'a'), ['counter', 'a', 2]);
});

test('tags that are not together, or have split, are rejected; a used tag does not split [7.16]', async (t) => {
  const { client, space } = await start(t);
  const apart = client.space('jobs');
  for (const tag of ['a', 'b', 'c']) {
    await apart.define(tag, unique);
    await apart.writeMany(numbers(50).map((key) => [tag, key]));
  }
  const both = apart.atomic([{ read: ['a', 1] }, { read: ['b', 1] }]);
  await fails(t, both, 'NOT_PINNED', /not together/);
  await client.admin.splitPartition({ space: 'jobs', tag: 'b' });
  await fails(t, apart.atomic([{ read: ['b', 1] }]), 'NOT_PINNED', /has split/);
  await fails(t, apart.atomic([{ count: ['b'] }]), 'NOT_PINNED', /has split/);
  await fails(t, apart.define('b', { ...indexed, version: 2 }), 'DEFINITION_INVALID');
  await apart.atomic([{ delete: ['a', 1] }]);
  await t.throwsAsync(client.admin.splitPartition({ space: 'jobs', tag: 'a' }), {
    message: /atomic calls/,
  });
  await putOrders(space, 50);
  await t.throwsAsync(client.admin.splitPartition({ space: 'shop', tag: 'order' }));
  t.is(await count(space, { count: ['order'] }), 50);
});

test('reading needs the right to read, and a change also those to write and take [7.16]', async (t) => {
  const { admin, user, client } = await startSecured(t);
  await admin.space('default').define('order', indexed);
  const change = { put: ['order', 1] };
  for (const [rights, canRead, canChange] of [
    [['read'], true, false],
    [['read', 'write'], true, false],
    [['read', 'take'], true, false],
    [['write', 'take'], false, false],
    [['read', 'write', 'take'], true, true],
  ] satisfies [Right[], boolean, boolean][]) {
    const space = (await client(await user(rights.join('-'), rights))).space('default');
    for (const [statements, isAllowed] of [
      [[allOrders], canRead],
      [[allOrders, change], canChange],
    ] as const)
      if (isAllowed) await space.atomic(statements);
      else await fails(t, space.atomic(statements), 'PERMISSION_DENIED');
  }
});

test('below level 21, calls and indexes need an upgrade [7.16]', async (t) => {
  const { client, space } = await start(t);
  await putOrders(space, 2);
  await client.admin.setLevel(20);
  await fails(t, putOrders(space, 3), 'NEEDS_UPGRADE', /tuplet cluster upgrade/);
  await fails(t, space.atomic([allOrders]), 'NEEDS_UPGRADE');
  await fails(t, space.define('other', indexed), 'NEEDS_UPGRADE');
  await space.put(['order', 7, 'done', 0]);
  await client.admin.setLevel(21);
  t.deepEqual(await keys(space, allOrders), [7, 0, 1]);
});

test('an update keeps the lease and ends a delay, and a put sets the lease [7.17]', async (t) => {
  const { node, space } = await start(t);
  await space.write(['counter', 'a', 0], { leaseMs: 10_000, delayMs: 9_000 });
  await space.write(['counter', 'b', 0], { leaseMs: 10_000 });
  await node.advance(4_000);
  const read = { read: ['counter', 'a'] };
  t.like((await space.atomic([read])).tuples(read), [{ leaseMs: 6_000, isClaimed: false }]);
  const update = { update: ['counter', 'a'], set: { 2: 1 }, fields: 1 };
  const others = [{ put: ['counter', 'b', 1] }, { put: ['counter', 'c', 1], leaseMs: 7_000 }];
  const result = await space.atomic([update, ...others]);
  t.like(result.tuples(update), [{ fields: ['counter'], leaseMs: 6_000 }]);
  const left = async () => (await space.readMany(['counter', m.rest])).map(([, key]) => key);
  t.deepEqual(await left(), ['a', 'b', 'c']);
  await node.advance(6_100);
  t.deepEqual(await left(), ['b', 'c']);
  t.is(await count(space, update), 0);
  await node.advance(1_000);
  t.deepEqual(await left(), ['b']);
});

test('a changed tuple gets a new id, wakes waiting calls, and has two events [7.17]', async (t) => {
  const { space } = await start(t);
  const { id } = await space.put(['order', 1, 'open', 0]);
  await using events = space.notify(orders);
  await events.ready;
  const read = space.read(['order', 2, m.rest], { waitMs: 60_000 });
  const taken = space.take(['order', m.int, 'packed', m.int], { waitMs: 60_000 });
  await space.count();
  await space.atomic([{ update: ['order', 1], set: { 2: 'packed' } }, { put: ['order', 2] }]);
  t.deepEqual(await read, ['order', 2]);
  t.deepEqual(await taken, ['order', 1, 'packed', 0]);
  t.not(metaOf(await taken)?.id, id);
  const seen: string[] = [];
  for await (const { kind, tuple } of events) if (seen.push(`${kind} ${tuple}`) === 3) break;
  t.deepEqual(seen, ['cancelled order,1,open,0', 'written order,1,packed,0', 'written order,2']);
});

test('a change by key waits for a claim, and one of a range leaves it out [7.17, 7.18]', async (t) => {
  const { node, space } = await start(t);
  await putOrders(space, 3);
  const claim = await space.claim(['order', 0, m.rest], { timeoutMs: 60_000 });
  const found = (await space.atomic([allOrders])).tuples(allOrders);
  t.like(found, [{ isClaimed: true }, { isClaimed: false }, { isClaimed: false }]);
  t.deepEqual(await keys(space, { delete: ['order'], range: { limit: 1 } }), [1]);
  const add = { update: ['order', 0], set: { 3: computed.add(1) }, fields: 4 };
  await fails(t, advanceUntil(node, space.atomic([{ put: ['order', 9] }, add])), 'TUPLE_BUSY');
  t.is(await space.get('order', 9), undefined);
  const added = select(space, add);
  await space.count();
  await claim.complete([['order', 0, 'paid', 10]]);
  t.deepEqual(await added, [['order', 0, 'paid', 11]]);
});

test('a tuple that is handed over is only counted, and so is a replaced one [7.17, 7.18]', async (t) => {
  const { bare, space } = await start(t);
  await putOrders(space, 3);
  const session = await BareSession.open(bare);
  const first = template('order', 0, 'open', 0, '');
  await bare.call(methods.take, { space: shop, template: first, operation: session.operation(1) });
  t.deepEqual(await keys(space, { read: ['order', 0] }), []);
  const old = await space.claim(['order', 1, m.rest]);
  await (await space.claim(['order', 2, m.rest])).complete([['order', 1, 'new', 0]]);
  t.deepEqual(await select(space, allOrders), [['order', 1, 'new', 0]]);
  t.is(await count(space, { count: ['order'] }), 3);
  const removeAll = { delete: ['order'], range: { limit: 9 } };
  t.deepEqual(await keys(space, removeAll), []);
  await old.release();
  await bare.call(contract.SessionService.methods.closeSession, { sessionId: session.id });
  await space.read(['order', 0, m.rest], { waitMs: 60_000 });
  t.deepEqual(await keys(space, removeAll), [1, 0]);
});

test('a range leaves out a job that has lost its key, because its `onDead` has failed [7.18, 7.3]', async (t) => {
  const { space } = await start(t);
  await space.put(['order', 1, 'old']);
  const worker = space.worker(orders, (_, claim) => claim.fail('no', { retry: false }), {
    onDead: (_tuple, _reason, claim) => claim.fail('no undo', { retry: false }),
  });
  await space.read(orders, { states: ['dead'], waitMs: 60_000 });
  await worker.close();
  await space.write(['order', 1, 'new']);
  const update = { update: ['order', 'old'], range: { limit: 1 }, set: { 2: 'x' } };
  t.is(await count(space, update), 0);
  t.deepEqual(await select(space, allOrders), [['order', 1, 'new']]);

  t.is(await space.jobs.redrive(orders), 1);
  t.is(await count(space, update), 0, 'the key would have two tuples');
  t.deepEqual(await select(space, allOrders), [['order', 1, 'new']]);
});

test('an update never copies the placeholder of a damaged tuple [7.17, 4.31]', async (t) => {
  const { node, space } = await start(t, spilling);
  await putOrders(space, 40, 'x'.repeat(2_000));
  while ((await node.disk.list('files')).length === 0) await node.advance(200);
  await node.advance(1_000);
  const [name] = await node.disk.list('files');
  await (await node.disk.open(`files/${name}`)).write(20, Uint8Array.of(7, 7, 7, 7));
  const update = count(space, { update: ['order', 0], set: { 2: 'done' } });
  t.is(await advanceUntil(node, update), 0);
  t.is(await space.get('order', 0), undefined);
});

test('an index sorts by value and then by age, and a missing field comes first [7.18]', async (t) => {
  const { space } = await start(t);
  await space.define('user', { ...unique, index: ['2.rank'] });
  const ranks = ['b', 2, undefined, 'a\0', null, 2, -1.5, 'a', true];
  await space.writeMany(ranks.map((rank, id) => ['user', id, rank === undefined ? {} : { rank }]));
  const range = (more: object) => keys(space, { read: ['user'], range: { limit: 9, ...more } });
  t.deepEqual(await range({}), [2, 4, 8, 6, 1, 5, 7, 3, 0]);
  t.deepEqual(await range({ from: 2, to: 'a' }), [1, 5, 7]);
  t.deepEqual(await range({ to: 'a', descending: true, skip: 1, limit: 2 }), [5, 1]);
  t.deepEqual(await range({ from: 'b', to: 2 }), []);
  t.deepEqual(await range({ skip: Number.MAX_SAFE_INTEGER }), []);
  t.is(await count(space, { count: ['user', 2] }), 2);
});

test('an index can be defined, changed and removed while tuples change [7.18, 7.14]', async (t) => {
  const { space } = await start(t);
  await fails(t, space.define('user', { key: 1, index: [2] }), 'DEFINITION_INVALID');
  // More than one preparation can index.
  const total = 9_000;
  for (let from = 0; from < total; from += 1_000)
    await space.writeMany(numbers(1_000).map((at) => ['user', from + at, -from - at, at % 3]));
  const first = { read: ['user'], range: { limit: 2 } };
  await space.define('user', { ...unique, index: [2] });
  t.deepEqual(await keys(space, first), [total - 1, total - 2]);
  await Promise.all([
    space.define('user', { ...unique, index: [3, 1], version: 2 }),
    ...numbers(6).map((id) => space.atomic([{ update: ['user', id], set: { 3: 7 } }])),
    space.put(['user', 6, 0, 7]),
  ]);
  t.deepEqual(await keys(space, first), [9, 12]);
  t.is(await count(space, { count: ['user', 7] }), 7);
  t.is(await count(space, { count: ['user'] }), total);
  t.like((await space.definitions()).at(-1), { index: [3, 1] });
  await space.define('user', { ...unique, version: 3 });
  await fails(t, space.atomic([first]), 'REQUEST_INVALID', /needs an index/);
  t.deepEqual(await keys(space, { read: ['user', 1] }), [1]);
});

/** Starts the node again with its data. */
async function restart(t: ExecutionContext, { node, client }: House): Promise<House> {
  await client.close();
  await node.close();
  return start(t, { ...spilling, disk: node.disk });
}

test('an index is the same after a restart, also with long values of tuples in files [7.18]', async (t) => {
  const house = await start(t, spilling);
  const { node, space } = house;
  const states = [1, 100, 300].flatMap((length) => ['a', 'b'].map((end) => end.padStart(length)));
  await space.atomic(
    numbers(36).map((id) => ({
      put: ['order', id, states[id % 6] as string, -id, 'x'.repeat(id < 24 ? 2_000 : 0)],
    })),
  );
  await space.delete('order', 35);
  const before = await select(space, allOrders);
  await node.advance(45_000);
  t.not((await node.disk.list('files')).length, 0);
  t.not((await node.disk.list('snapshots')).length, 0);
  const { space: again } = await restart(t, house);
  // The index has not read this tuple yet.
  await again.delete('order', 4);
  t.deepEqual(
    await select(again, allOrders),
    before.filter(([, id]) => id !== 4),
  );
  const move = { update: ['order', states[5] as string], range: { limit: 9 }, set: { 2: 'z' } };
  t.deepEqual(await keys(again, move), [29, 23, 17, 11, 5]);
  t.deepEqual(await again.get('order', 5), ['order', 5, 'z', -5, 'x'.repeat(2_000)]);
});

test('timestamps rise within a millisecond and across a restart [7.19]', async (t) => {
  const house = await start(t);
  const stamp = { put: ['counter', 1, computed.timestamp, computed.negativeTimestamp], fields: 4 };
  const times: number[] = [];
  const note = async ({ space }: House): Promise<void> => {
    const result = await space.atomic([stamp]);
    const [, , up, down] = (result.tuples(stamp)[0]?.fields ?? []) as number[];
    times.push(up as number, -(down as number), result.timestampUs - 0.5);
  };
  await note(house);
  await note(house);
  await house.node.advance(1);
  await note(house);
  await note(await restart(t, house));
  t.deepEqual(
    times,
    [...new Set(times)].sort((one, other) => one - other),
  );
  t.is(times[0], Date.UTC(2026, 0) * 1_000);
});

test('conditions skip a statement, and an unmet expectation stops the call [7.20]', async (t) => {
  const { space } = await start(t);
  const visit = { update: ['counter', 'visits'], set: { 2: computed.add(1) } };
  const first = { put: ['counter', 'visits', 1], ifNone: [visit] };
  const last = { put: ['counter', 'last', computed.copy(visit, 2, 10)], ifAny: [visit] };
  for (const _ of numbers(3)) await space.atomic([visit, first, last]);
  t.deepEqual(await space.get('counter', 'last'), ['counter', 'last', 13]);
  const revision = metaOf(await space.get('counter', 'visits'))?.revision as number;
  for (const expect of ['none', revision - 1] as const) {
    const guard = { put: ['counter', 'visits', 0], expect, fields: 3 };
    const call = space.atomic([{ delete: ['counter', 'last'], fields: 3 }, guard]);
    const error = await t.throwsAsync(call, { instanceOf: UnmetExpectation });
    t.is(error.statement, guard);
    t.like(error.tuples, [{ fields: ['counter', 'visits', 3], revision }]);
  }
  await t.throwsAsync(space.atomic([{ count: ['order'], expect: 'any' }]), {
    instanceOf: UnmetExpectation,
  });
  t.is(await count(space, { delete: ['counter', 'last'], expect: revision }), 1);
});

test('a call can have 4,000 statements and tuples [7.21]', async (t) => {
  const { space } = await start(t);
  await fails(t, putOrders(space, 4_001), 'REQUEST_TOO_LARGE');
  await putOrders(space, 4_000);
  const removeAll = { delete: ['order'], range: { limit: 4_000 } };
  const more = space.atomic([removeAll, { put: ['counter', 1] }]);
  await fails(t, more, 'REQUEST_TOO_LARGE', /more than 4000 tuples/);
  t.is(await count(space, removeAll), 4_000);
});

test('a tuple of 3 MiB can be put, updated and returned, but only once in a call [7.21]', async (t) => {
  const { space } = await start(t);
  const large = 'x'.repeat(3 * 2 ** 20 - 100);
  await space.atomic([{ put: ['order', 1, 'open', 0, large] }]);
  const update = { update: ['order', 1], set: { 2: 'done' }, fields: 5 };
  t.true((await select(space, update))[0]?.[4] === large);
  const reads = (total: number, fields: number) =>
    space.atomic(numbers(total).map(() => ({ read: ['order', 1], fields })));
  await fails(t, reads(2, 5), 'REQUEST_TOO_LARGE', /return more than/);
  await reads(2, 4);
  await fails(t, reads(11, 4), 'REQUEST_TOO_LARGE', /touch more than/);
  await fails(t, space.atomic([{ ...update, set: { 2: 'x'.repeat(200) } }]), 'TUPLE_TOO_LARGE');
});

test('concurrent calls cannot exceed a quota, and work can use twice as much [7.22]', async (t) => {
  const { client, space } = await start(t);
  await client.admin.setSpaceQuotas('shop', { maxTuples: 10 });
  const put = (id: number, isWork = false) => space.atomic([{ put: ['order', id, 0] }], { isWork });
  await Promise.allSettled(numbers(15).map((id) => put(id)));
  t.is(await space.count(), 10);
  await fails(t, put(20), 'SPACE_FULL');
  await space.atomic([{ delete: ['order', 0] }, { put: ['order', 20] }]);
  for (const id of numbers(10)) await put(30 + id, true);
  await fails(t, put(40, true), 'SPACE_FULL');
  t.is(await count(space, { update: ['order', 0], range: { limit: 5 }, set: { 2: 1 } }), 5);
});

test('copies of a field count towards the quota of bytes [7.22]', async (t) => {
  const { client, space } = await start(t);
  await client.admin.setSpaceQuotas('shop', { maxBytes: 10_000 });
  await putOrders(space, 20);
  const source = { read: ['counter', 'text'], fields: 0 };
  const spread = { update: ['order'], range: { limit: 8 }, set: { 4: computed.copy(source, 2) } };
  await space.put(['counter', 'text', '']);
  // The second call finds the short text at first.
  const grown = space.put(['counter', 'text', 'x'.repeat(1_200)]);
  await fails(t, space.atomic([source, spread]), 'SPACE_FULL');
  await grown;
});

test('a job that stays to be undone makes no room for other tuples [7.22]', async (t) => {
  const { client, space, sdkClient } = await start(t);
  await space.put(['order', 0, 'open']);
  const other = await sdkClient();
  await new Promise((isEnding) => {
    const onDead = () => new Promise<undefined>(isEnding);
    other
      .space('shop')
      .worker(orders, (_, claim) => claim.fail('no', { retry: false }), { onDead });
  });
  await other.close();
  await space.put(['order', 0, 'again']);
  await client.admin.setSpaceQuotas('shop', { maxTuples: 2 });
  await fails(t, space.atomic([{ put: ['order', 0] }, { put: ['order', 1] }]), 'SPACE_FULL');
  await space.atomic([{ delete: ['order', 0] }, { put: ['order', 1] }, { put: ['order', 2] }]);
});

test('the write rate limits puts and updates, but not deletes or work [7.22]', async (t) => {
  const { bare, client, space } = await start(t);
  await client.admin.setSpaceQuotas('shop', { maxWriteRate: 2 });
  await putOrders(space, 3);
  const send = (action: contract.Action, isWork = false) =>
    bare.call(methods.atomic, {
      space: shop,
      statements: [{ action, tuple: tuple('order', 1) }],
      isWork,
    });
  await t.throwsAsync(send(contract.Action.PUT), { message: /writes per second/ });
  await send(contract.Action.PUT, true);
  t.like(await send(contract.Action.DELETE), { counts: [1] });
});
