/** The SDK against a real node in this process: every operation from end to end. */
import {
  type Client,
  connect,
  float,
  t as m,
  type Space,
  Timestamp,
  TupletError,
} from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { startTestNode, type TestNode } from '../../src/lifecycle/test-node.ts';
import { waitForTurn } from '../gateway/turn.ts';
import { startServer } from './setups.ts';

interface House {
  readonly node: TestNode;
  readonly client: Client;
  readonly space: Space;
}

async function start(t: ExecutionContext): Promise<House> {
  await waitForTurn(t);
  const node = await startTestNode({}, (options) => startServer(t, options, options.clock));
  const client = await connect(node.url);
  t.teardown(async () => {
    await client.close();
    await node.close();
  });
  await client.admin.createSpace('jobs');
  return { node, client, space: client.space('jobs') };
}

test('§1 every kind of value is read as it was written [1.13]', async (t) => {
  const { space } = await start(t);
  const at = Timestamp.fromNanoseconds(-1n);
  const bytes = new Uint8Array([0, 255]);
  const tuple = [
    'all',
    null,
    true,
    7,
    -(2n ** 63n),
    2.5,
    float(4),
    Number.NaN,
    'ü💡',
    bytes,
    at,
    [1, [2]],
    { a: { b: 1 } },
  ] as const;
  await space.write(tuple);
  const read = await space.readIfExists(['all', m.rest]);
  t.deepEqual(read, [
    'all',
    null,
    true,
    7,
    -(2n ** 63n),
    2.5,
    4,
    Number.NaN,
    'ü💡',
    bytes,
    at,
    [1, [2]],
    { a: { b: 1 } },
  ]);
  t.is(await space.count(), 1);
});

test('§1 t.int, t.bigint and t.number read ints as the type they promise [1.13]', async (t) => {
  const { space } = await start(t);
  await space.write(['n', 2n ** 60n]);
  t.is(await space.readIfExists(['n', m.int]), undefined);
  t.deepEqual(await space.readIfExists(['n', m.bigint]), ['n', 2n ** 60n]);
  t.deepEqual(await space.readIfExists(['n', m.number]), ['n', 2 ** 60]);
  t.deepEqual(await space.readIfExists(['n', m.any]), ['n', 2n ** 60n]);
  await space.write(['small', 5]);
  t.deepEqual(await space.take(['small', m.bigint]), ['small', 5n]);
});

test('§2 each matcher matches as documented [2.1, 2.10, 2.11]', async (t) => {
  const { space } = await start(t);
  await space.writeMany([
    ['m', 5],
    ['m', 'prefixed'],
    ['m', [1, 'x']],
    ['m', { k: 1, l: 2 }],
  ]);
  t.deepEqual(await space.readIfExists(['m', m.between(5, 6)]), ['m', 5]);
  t.deepEqual(await space.readIfExists(['m', m.lessThan(5)]), undefined);
  t.deepEqual(await space.readIfExists(['m', m.prefix('pre')]), ['m', 'prefixed']);
  t.deepEqual(await space.readIfExists(['m', m.list(m.int, 'x')]), ['m', [1, 'x']]);
  t.deepEqual(await space.readIfExists(['m', m.record({ k: m.bigint })]), ['m', { k: 1n, l: 2 }]);
  t.deepEqual(await space.readIfExists(['m', m.oneOf(4, 5)]), ['m', 5]);
  const union = m.union(['x', m.int], ['m', m.bigint]);
  t.deepEqual(await space.readIfExists(union), ['m', 5n]);
  t.is((await space.readMany(['m', m.not(5)], { waitMs: 0 })).length, 3);
});

test('§3 a write wakes a blocked take, pinned or not [3.19, 6.11]', async (t) => {
  const { space } = await start(t);
  const pinned = space.take(['job', m.int]);
  const unpinned = space.take([m.string, 'second']);
  await space.write(['job', 1]);
  t.deepEqual(await pinned, ['job', 1]);
  await space.write(['task', 'second']);
  t.deepEqual(await unpinned, ['task', 'second']);
});

test('§3 many tuples can be written, read and taken at once [3.2, 3.6]', async (t) => {
  const { space } = await start(t);
  const written = await space.writeMany(Array.from({ length: 100 }, (_, i) => ['many', i]));
  t.is(new Set(written).size, 100);
  t.is((await space.readMany(['many', m.int], { limit: 10 })).length, 10);
  t.is((await space.takeMany(['many', m.int], { limit: 60 })).length, 60);
  t.is(await space.count(['many', m.any]), 40);
  const rest = await space.takeMany(['many', m.int]);
  t.deepEqual(
    rest.map(([, n]) => n),
    Array.from({ length: 40 }, (_, i) => 60 + i),
  );
  t.deepEqual(await space.takeMany(['many', m.int], { waitMs: 0 }), []);
});

test('§3 increment, renew and delete work [3.11, 3.14]', async (t) => {
  const { space } = await start(t);
  await space.write(['counter', 1]);
  t.is(await space.increment(['counter', m.int], 1, 41), 42);
  const current = (await space.readIfExists(['counter', m.int])) ?? [];
  t.is(await space.increment(['none', m.int], 1), undefined);
  t.truthy((await space.renew(current, 60_000))?.leaseEnd);
  t.is(await space.delete(current), 1);
  t.is(await space.delete(current), 0);
  t.is(await space.renew(current, 60_000), undefined);
});

test('§3 an aborted call rejects with CANCELLED, and the tuple stays [3.22]', async (t) => {
  const { space } = await start(t);
  for (const template of [
    ['job', m.any],
    [m.any, 1],
  ] as const) {
    const controller = new AbortController();
    const taking = space.take(template, { signal: controller.signal });
    await space.count();
    controller.abort();
    const error = await t.throwsAsync(taking, { instanceOf: TupletError });
    t.like(error, { reason: 'CANCELLED', definite: true });
  }
  await space.write(['job', 1]);
  t.is(await space.count(['job', 1]), 1);
});

test('§3 no tuple is lost when aborts and writes race [3.22]', async (t) => {
  const { space } = await start(t);
  let taken = 0;
  for (let round = 0; round < 200; round += 1) {
    const controller = new AbortController();
    const template = round % 2 === 0 ? (['race', m.int] as const) : ([m.string, m.int] as const);
    const taking = space.take(template, { signal: controller.signal }).then(
      () => {
        taken += 1;
      },
      () => {},
    );
    const writing = space.write(['race', round]);
    if (round % 4 < 2) controller.abort();
    else setImmediate(() => controller.abort());
    await Promise.all([taking, writing]);
  }
  t.is(taken + (await space.count(['race', m.int])), 200);
  t.true(taken > 0, 'some takes succeeded');
});

test("§4 a closed client's taken tuples are gone, and its blocked calls are cancelled [4.18]", async (t) => {
  const { node, space } = await start(t);
  const other = await connect(node.url);
  const jobs = other.space('jobs');
  await space.write(['job', 1]);
  await jobs.take(['job', m.int]);
  const blocked = jobs.take(['none', m.int]);
  await other.close();
  await t.throwsAsync(blocked, { instanceOf: TupletError });
  t.is(await space.count(undefined, { states: ['ready', 'handed'] }), 0);
  await space.write(['none', 1]);
  t.deepEqual(await space.take(['none', m.int]), ['none', 1]);
});

test('§6 a call to a dropped space gets SPACE_NOT_FOUND, and a new space of that name is empty [6.12]', async (t) => {
  const { client, space } = await start(t);
  await space.write(['a', 1]);
  await client.admin.dropSpace('jobs');
  const error = await t.throwsAsync(space.write(['a', 2]), { instanceOf: TupletError });
  t.is(error.reason, 'SPACE_NOT_FOUND');
  await client.admin.createSpace('jobs');
  t.is(await client.space('jobs').count(), 0);
});

test('§6 spaces can be created, listed and described [6.1]', async (t) => {
  const { client } = await start(t);
  await client.admin.createSpace('joined', { spread: false });
  t.false((await client.admin.describeSpace('joined')).spread);
  const names = (await client.admin.listSpaces()).map((each) => each.name);
  t.true(names.includes('jobs') && names.includes('joined'));
  const error = await t.throwsAsync(client.admin.createSpace('jobs'), { instanceOf: TupletError });
  t.is(error.reason, 'SPACE_EXISTS');
});

test('§6 a space that exists with other settings is not returned as if it had the wanted ones [6.1]', async (t) => {
  const { client } = await start(t);
  const settings = { spread: false, maxErrors: 3, maxTuples: 10, ifNotExists: true };
  const { id } = await client.admin.createSpace('orders', settings);
  // Administrators can change quotas.
  await client.admin.setSpaceQuotas('orders', { maxTuples: 20 });
  t.is((await client.admin.createSpace('orders', settings)).id, id);
  t.is((await client.admin.createSpace('orders', { ifNotExists: true })).id, id);
  for (let start = 0; start < 2; start += 1)
    await client.admin.createSpace('usual', { tupleBytesMax: 0, ifNotExists: true });
  const messageFor = async (other: object): Promise<string> =>
    (await t.throwsAsync(client.admin.createSpace('orders', { ...settings, ...other }))).message;
  t.regex(await messageFor({ maxErrors: 4 }), /exists with maxErrors 3 instead of 4/);
  t.regex(await messageFor({ spread: true }), /exists with spread false instead of true/);
});

test('§7 if a space exists with other quotas, a warning says which, and how to change them [10.10]', async (t) => {
  const { client } = await start(t);
  const warnings: string[] = [];
  const listen = ({ message }: Error): unknown => warnings.push(message);
  process.on('warning', listen);
  t.teardown(() => process.off('warning', listen));
  const settings = { maxTuples: 10, maxWriteRate: 5, ifNotExists: true };
  const create = (other: object): Promise<unknown> =>
    client.admin.createSpace('limited', { ...settings, ...other });
  for (const same of [{}, {}, { maxBytes: 0 }]) await create(same);
  await client.admin.createSpace('limited', { ifNotExists: true });
  await new Promise(setImmediate);
  const ours = (): string[] => warnings.filter((text) => text.includes('space limited'));
  t.deepEqual(ours(), []);
  await create({ maxTuples: 20, maxWriteRate: 9 });
  await new Promise(setImmediate);
  t.is(ours().length, 1);
  t.regex(String(ours()), /exists with maxTuples 10 instead of 20 and maxWriteRate 5 instead of 9/);
  t.regex(String(ours()), /use `tuplet space set limited` or setSpaceQuotas/);
});

test('§8 a notification reports events in order [8.1, 8.4]', async (t) => {
  const { space } = await start(t);
  const subscription = space.notify(['n', m.any]);
  await subscription.ready;
  await space.write(['n', 1]);
  await space.write(['other', 1]);
  await space.increment(['n', 1], 1);
  await space.take(['n', 2]);
  const seen: unknown[] = [];
  for await (const event of subscription) {
    seen.push([event.kind, event.tuple, event.old]);
    if (event.kind === 'taken') break;
  }
  t.deepEqual(seen, [
    ['written', ['n', 1], undefined],
    ['replaced', ['n', 2], ['n', 1]],
    ['taken', ['n', 2], undefined],
  ]);
});

test('§8 a notification continues from its position without gap or repetition [8.3, 8.7]', async (t) => {
  const { space } = await start(t);
  const first = space.notify(['n', m.int], { kinds: ['written'] });
  await first.ready;
  for (let i = 0; i < 10; i += 1) await space.write(['n', i]);
  const seen: unknown[] = [];
  for await (const event of first) {
    seen.push(event.tuple[1]);
    if (seen.length === 5) break;
  }
  const from = first.position;
  t.truthy(from);
  if (from === undefined) return;
  for await (const event of space.notify(['n', m.int], { from, kinds: ['written'] })) {
    seen.push(event.tuple?.[1]);
    if (seen.length === 10) break;
  }
  t.deepEqual(seen, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
});

test('§10 an error has a reason, a code and a field [1.21, 10.1]', async (t) => {
  const { space } = await start(t);
  const tooLong = Array.from({ length: 65 }, () => 1);
  const error = await t.throwsAsync(space.write(tooLong), { instanceOf: TupletError });
  t.like(error, { reason: 'VALUE_INVALID', code: 'INVALID_ARGUMENT', definite: true });
  const unpinned = await t.throwsAsync(space.increment([m.any, m.int], 1), {
    instanceOf: TupletError,
  });
  t.like(unpinned, { reason: 'REQUEST_INVALID', code: 'INVALID_ARGUMENT' });
});
