import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { t as f, type Space } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { tupletProgram } from '../../src/cli/program.ts';
import { BareClient } from '../gateway/client.ts';
import { startSecured } from '../gateway/secured.ts';
import { repositoryRoot } from '../repository.ts';
import { advanceUntil, jobs, startHouse } from './house.ts';

const { methods } = contract.ReaderService;
const orders = ['order', f.int] as const;
const billing = { name: 'billing', kinds: ['written'] } as const;

/** Creates a reader, and leaves it alone. */
async function create(space: Space, name = 'billing'): Promise<void> {
  await using reader = space.notify(orders, { ...billing, name });
  await reader.ready;
}

function write(space: Space, ...numbers: readonly number[]): Promise<unknown> {
  return space.writeMany(numbers.map((number) => ['order', number]));
}

/** Reads up to an order, which stays unfinished. */
async function readUntil(space: Space, last: number, name = 'billing'): Promise<number[]> {
  const numbers: number[] = [];
  for await (const { tuple } of space.notify(orders, { ...billing, name })) {
    numbers.push(tuple[1]);
    if (tuple[1] === last) break;
  }
  return numbers;
}

test('a reader continues after the recent events are gone, and after a restart of the server [12.1, 12.4]', async (t) => {
  const { node, client, space } = await startHouse(t, { partitions: 2 });
  await write(space, 0);
  await create(space);
  await write(space, 1, 2);
  await space.writeMany([['other'], ['order', 'no number']]);
  await space.takeMany(orders);
  await node.advance(610_000);
  const past = space.notify(orders, { from: 'oldest' });
  await past.ready;
  await write(space, 3);
  t.like(await past.next(), { value: { tuple: ['order', 3] } }, 'the event log has nothing older');
  await client.close();
  await node.close();
  const { space: later, node: restarted } = await startHouse(t, { disk: node.disk, partitions: 2 });
  const [listed] = await later.readers();
  t.like(listed, { ...billing, events: 4, maxBytes: 2 ** 25, isOverflowed: false });
  await restarted.advance(6_000);
  t.deepEqual(await readUntil(later, 3), [1, 2, 3]);
  t.like(await later.readers(), [{ events: 1 }]);
});

test('an event comes again unless the loop has asked for the next one [12.2]', async (t) => {
  const { space } = await startHouse(t);
  await create(space);
  await write(space, 1, 2, 3, 4, 5);
  const failing = async (): Promise<void> => {
    for await (const { tuple } of space.notify(orders, billing))
      if (tuple[1] === 2) throw new Error('the database is down');
  };
  await t.throwsAsync(failing, { message: 'the database is down' });
  t.deepEqual(await readUntil(space, 3), [2, 3]);
  const stop = new AbortController();
  const reader = space.notify(orders, { ...billing, signal: stop.signal });
  const stopped = async (): Promise<void> => {
    for await (const _ of reader) stop.abort();
  };
  t.like(await t.throwsAsync(stopped), { reason: 'CANCELLED' });
  await t.throwsAsync(stopped, { message: /only one loop/ });
  t.deepEqual(await readUntil(space, 5), [4, 5]);
  t.throws(() => space.notify(orders, { name: undefined as never }), { message: /name/ });
});

test('a killed process loses no event [12.2]', async (t) => {
  const { node, space } = await startHouse(t, { partitions: 1 });
  await create(space);
  await write(space, 1, 2, 3);
  const program = `
    import { connect, t } from '@tuplet/client';
    const space = (await connect('${node.url}')).space('jobs');
    for await (const { tuple } of space.notify(['order', t.int], ${JSON.stringify(billing)}))
      if (tuple[1] === 2) process.kill(process.pid, 'SIGKILL');`;
  const options = { cwd: repositoryRoot, stdio: 'inherit' } as const;
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], options);
  t.deepEqual(await once(child, 'exit'), [null, 'SIGKILL']);
  await node.advance(12_000);
  t.deepEqual((await readUntil(space, 3)).slice(-2), [2, 3]);
});

test('another template or other kinds do not change a reader [12.1, 12.9]', async (t) => {
  const { space } = await startHouse(t, { partitions: 2 });
  await create(space);
  await write(space, 1);
  const reasonOf = ({ ready }: { ready: Promise<void> }) => ready.catch(({ reason }) => reason);
  t.is(await reasonOf(space.notify(['refund', f.int], billing)), 'READER_DIFFERS');
  t.is(await reasonOf(space.notify(undefined, billing)), 'READER_DIFFERS');
  t.is(await reasonOf(space.notify(orders, { name: 'billing' })), 'READER_DIFFERS');
  t.is(await reasonOf(space.notify(orders, { name: '`rm`' })), 'REQUEST_INVALID');
  t.is(await reasonOf(space.notify(['x'.repeat(5_000)], { name: 'x' })), 'REQUEST_TOO_LARGE');
  await Promise.all(Array.from({ length: 63 }, (_, at) => create(space, `reader-${at}`)));
  t.is(await reasonOf(space.notify(orders, { name: 'more' })), 'READERS_EXHAUSTED');
  t.deepEqual(await readUntil(space, 1), [1]);
});

test('processes share a name: each event comes once, in the order of its partition [12.3]', async (t) => {
  const { client, sdkClient } = await startHouse(t, { partitions: 4 });
  await client.admin.createSpace('shop', { rules: [{ tag: 'order', spread: 64, fields: [1] }] });
  const space = client.space('shop');
  await create(space);
  const revisions = new Map<number, number[]>();
  const seen: number[] = [];
  const stop = new AbortController();
  let arrived = 0;
  let go = (): void => {};
  const both = new Promise<void>((resolve) => {
    go = resolve;
  });
  const run = async (): Promise<void> => {
    const own = (await sdkClient()).space('shop');
    for await (const { tuple, place } of own.notify(orders, { ...billing, signal: stop.signal })) {
      // Neither continues until the other one has events, too.
      arrived += 1;
      if (arrived === 2) go();
      await both;
      const { partition, revision, position } = place;
      revisions.set(partition, [...(revisions.get(partition) ?? []), revision * 1e3 + position]);
      if (seen.push(tuple[1]) === 900) stop.abort();
    }
  };
  const loops = Promise.allSettled([run(), run()]);
  const all = Array.from({ length: 900 }, (_, at) => at);
  for (let at = 0; at < 900; at += 300) await write(space, ...all.slice(at, at + 300));
  await loops;
  const sorted = (numbers: number[]): number[] => numbers.toSorted((a, b) => a - b);
  t.deepEqual(sorted(seen), all);
  for (const each of revisions.values()) t.deepEqual(each, sorted(each));
  t.like(await space.readers(), [{ events: 0, bytes: 0, oldestAt: undefined }]);
});

test('the events of a silent consumer go to another one [12.2, 12.3]', async (t) => {
  const { node, space, bare } = await startHouse(t, { partitions: 1 });
  const open = contract.OpenReaderRequest.encode({ space: jobs, name: 'all' });
  const { readerId } = contract.OpenReaderResponse.decode(
    (await bare.first(methods.openReader, open)) as Buffer,
  );
  await write(space, 1, 2, 3);
  const as = (consumer: string) => ({ space: jobs, name: 'all', readerId, partition: 1, consumer });
  const fetch = (consumer: string) =>
    bare.call(methods.fetchEvents, { reader: as(consumer), max: 9 });
  const report = (through: number) =>
    bare.call(methods.acknowledgeEvents, { reader: as('a'), through, continues: true });
  t.is((await fetch('a')).through, 3);
  await node.advance(8_000);
  t.deepEqual(await report(1), { holds: true });
  await node.advance(8_000);
  t.deepEqual(await fetch('b'), { events: [], through: 0 });
  const loop = space.notify(undefined, { name: 'all' })[Symbol.asyncIterator]();
  t.like(await advanceUntil(node, loop.next()), { value: { tuple: ['order', 2] } });
  await loop.next();
  await loop.return?.();
  t.deepEqual(await report(1), { holds: false });
});

test('a new leader keeps the events for the consumer that has them [12.4]', async (t) => {
  const first = await startHouse(t, { partitions: 1 });
  const open = contract.OpenReaderRequest.encode({ space: jobs, name: 'all' });
  const opened = (await first.bare.first(methods.openReader, open)) as Buffer;
  const { readerId } = contract.OpenReaderResponse.decode(opened);
  await write(first.space, 1, 2);
  await first.client.close();
  await first.node.close();
  const { node, bare } = await startHouse(t, { disk: first.node.disk, partitions: 1 });
  const as = (consumer: string) => ({ space: jobs, name: 'all', readerId, partition: 1, consumer });
  const fetched = async (): Promise<number> =>
    (await bare.call(methods.fetchEvents, { reader: as('b'), max: 9 })).events.length;
  t.is(await fetched(), 0);
  const report = { reader: as('a'), through: 1, continues: true };
  t.deepEqual(await bare.call(methods.acknowledgeEvents, report), { holds: true });
  await node.advance(6_000);
  t.is(await fetched(), 0);
  await node.advance(6_000);
  t.is(await fetched(), 1);
});

test('a reader beyond the limit gets an error, and writers and other readers continue [12.6]', async (t) => {
  const { node, client, space } = await startHouse(t, { partitions: 2 });
  await create(space);
  await space.notify(['rare'], { name: 'rare' }).ready;
  await space.write(['rare']);
  await client.admin.setSpaceQuotas('jobs', { maxReaderBytes: 2 ** 16 });
  await node.advance(2_000);
  const loop = space.notify(orders, billing);
  await loop.ready;
  await write(space, ...Array.from({ length: 300 }, (_, at) => at));
  const failure = { reason: 'READER_OVERFLOWED', retryable: false };
  t.like(await t.throwsAsync(loop[Symbol.asyncIterator]().next()), failure);
  const error = await t.throwsAsync(readUntil(space, 0), { message: /tuplet reader remove/ });
  t.like(error, failure);
  t.like(await space.readers(), [
    { name: 'billing', isOverflowed: true, events: 0, maxBytes: 2 ** 16 },
    { name: 'rare', isOverflowed: false, events: 1 },
  ]);
  t.true(await space.removeReader('billing'));
  await create(space);
  await write(space, 500);
  t.deepEqual(await readUntil(space, 500), [500]);
  const tooSmall = client.admin.setSpaceQuotas('jobs', { maxReaderBytes: 5 });
  await t.throwsAsync(tooSmall, { message: /64 KiB to 1 GiB/ });
});

test('a loop ends if its reader or its space is removed, or its client closed [12.7]', async (t) => {
  const { client, space, sdkClient } = await startHouse(t);
  const waiting = async (its: Space): Promise<{ readonly end: Promise<unknown> }> => {
    const reader = its.notify(orders, billing);
    await reader.ready;
    const next = reader[Symbol.asyncIterator]().next();
    return { end: next.catch(({ reason }) => reason) };
  };
  const removed = await waiting(space);
  t.true(await space.removeReader('billing'));
  t.is(await removed.end, 'READER_NOT_FOUND');
  t.false(await space.removeReader('billing'));
  const other = await sdkClient();
  const closed = await waiting(other.space('jobs'));
  await other.close();
  t.like(await closed.end, { done: true });
  const dropped = await waiting(space);
  await client.admin.dropSpace('jobs');
  t.is(await dropped.end, 'SPACE_NOT_FOUND');
});

test('a reader gets a replacement of the largest tuples [8.2, 12.1]', async (t) => {
  const { client } = await startHouse(t, { partitions: 1 });
  await client.admin.createSpace('large', { tupleBytesMax: 3 * 2 ** 20 });
  const space = client.space('large');
  const reader = space.notify(['file', f.string], { name: 'files', kinds: ['replaced'] });
  await reader.ready;
  const [old, next] = ['a'.repeat(2_000_000), 'b'.repeat(2_000_000)];
  await space.write(['file', old]);
  const claim = await space.claim(['file', f.string]);
  await claim.save(['file', next]);
  for await (const event of reader) {
    t.true(event.old[1] === old && event.tuple[1] === next && event.matches);
    break;
  }
});

test('other users cannot read, advance, list or remove a reader [12.8]', async (t) => {
  const { address, admin, user, client } = await startSecured(t);
  const ann = (await client(await user('ann', ['notify']))).space('default');
  const token = await user('bob', ['notify', 'read', 'take', 'write']);
  const bob = (await client(token)).space('default');
  await create(ann);
  await write(bob, 1);
  t.like(await t.throwsAsync(readUntil(bob, 1)), { reason: 'PERMISSION_DENIED' });
  t.deepEqual(await bob.readers(), []);
  t.false(await bob.removeReader('billing'));
  const bare = new BareClient(address, token);
  t.teardown(() => bare.close());
  const reasons = new Set<string>();
  // Ids are easy to guess.
  for (let counter = 1; counter < 9; counter += 1)
    for (const partition of [1, 2]) {
      const ids = { readerId: 2 ** 44 + counter, partition, consumer: 'bob' };
      const reader = { space: { name: 'default' }, name: 'billing', ...ids };
      reasons.add((await bare.failure(methods.fetchEvents, { reader, max: 9 })).reasonText);
      const done = { reader, through: 99 };
      reasons.add((await bare.failure(methods.acknowledgeEvents, done)).reasonText);
    }
  t.deepEqual([...reasons].sort(), ['PERMISSION_DENIED', 'READER_NOT_FOUND']);
  t.like(await admin.space('default').readers(), [{ name: 'billing', owner: 'ann', events: 1 }]);
  t.deepEqual(await readUntil(ann, 1), [1]);
  t.true(await admin.space('default').removeReader('billing'));
});

test.serial('`tuplet reader` lists and removes readers [12.7]', async (t) => {
  const { node, space } = await startHouse(t, { partitions: 2 });
  await create(space);
  const before = process.exitCode;
  const run = async (...args: readonly string[]): Promise<typeof process.exitCode> => {
    const all = ['reader', ...args, '--space', 'jobs', '--server', node.url];
    await tupletProgram().parseAsync(all, { from: 'user' });
    return process.exitCode;
  };
  t.is(await run('list'), 0);
  t.is(await run('remove', 'billing'), 0);
  t.is(await run('remove', 'billing'), 3, 'there is none');
  process.exitCode = before;
});
