import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { t as f, metaOf, type Space, Timestamp, type Writable } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { decodeTuple, encodeTemplate } from '@tuplet/proto';
import test from 'ava';
import { tupletProgram } from '../../src/cli/program.ts';
import { methods } from '../gateway/client.ts';
import { repositoryRoot } from '../repository.ts';
import { BareWorker } from './bare-worker.ts';
import { advanceUntil, startHouse } from './house.ts';

const orders = ['order', f.int] as const;
const billing = { name: 'billing', kinds: ['written'] } as const;

const events = ['tuplet/event', 'billing', f.rest] as const;
const orderEvents = ['tuplet/event', 'billing', f.any, f.list(...orders), f.rest] as const;

function create(space: Space, name = 'billing'): Promise<void> {
  return space.readers.create(name, orders, { kinds: billing.kinds });
}

function write(space: Space, ...numbers: readonly number[]): Promise<unknown> {
  return space.writeMany(numbers.map((number) => ['order', number]));
}

/** Reads up to an order, which stays unfinished. */
async function readUntil(space: Space, last: number): Promise<number[]> {
  const numbers: number[] = [];
  while (numbers.at(-1) !== last) {
    const claim = await space.claim(orderEvents);
    const [, number] = claim.tuple[3];
    numbers.push(number);
    await (number === last ? claim.release() : claim.complete());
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
  const { space: later } = await startHouse(t, { disk: node.disk, partitions: 2 });
  const [listed] = await later.readers.list();
  t.like(listed, { ...billing, events: 3, isOverflowed: false });
  t.deepEqual(await readUntil(later, 3), [1, 2, 3]);
  t.like(await later.readers.list(), [{ events: 1 }]);
});

test('a killed process loses no event [12.2]', async (t) => {
  const { node, space } = await startHouse(t, { partitions: 1 });
  await create(space);
  await write(space, 1, 2, 3);
  const program = `
    import { connect, t } from '@tuplet/client';
    const space = (await connect('${node.url}')).space('jobs');
    space.worker(['tuplet/event', 'billing', t.rest], ([, , , order]) => {
      if (order[1] === 2) process.kill(process.pid, 'SIGKILL');
    });`;
  const options = { cwd: repositoryRoot, stdio: 'inherit' } as const;
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], options);
  t.deepEqual(await once(child, 'exit'), [null, 'SIGKILL']);
  t.deepEqual(await advanceUntil(node, readUntil(space, 3)), [2, 3]);
});

test('another template or other kinds do not change a reader [12.1]', async (t) => {
  const { space } = await startHouse(t, { partitions: 2 });
  await create(space);
  await write(space, 1);
  const reasonOf = (created: Promise<void>) => created.catch(({ reason }) => reason);
  const { readers } = space;
  const { kinds } = billing;
  t.is(await reasonOf(readers.create('billing', ['refund', f.int], { kinds })), 'READER_DIFFERS');
  t.is(await reasonOf(readers.create('billing', undefined, { kinds })), 'READER_DIFFERS');
  t.is(await reasonOf(readers.create('billing', orders)), 'READER_DIFFERS');
  t.is(await reasonOf(create(space, '`rm`')), 'REQUEST_INVALID');
  t.is(await reasonOf(readers.create('x', ['x'.repeat(5_000)])), 'REQUEST_TOO_LARGE');
  await Promise.all(Array.from({ length: 63 }, (_, at) => create(space, `reader-${at}`)));
  t.is(await reasonOf(create(space, 'more')), 'READERS_EXHAUSTED');
  t.deepEqual(await readUntil(space, 1), [1]);
});

test('processes share a name: each event comes once, in the order of its slot [12.3]', async (t) => {
  const { client, sdkClient } = await startHouse(t, { partitions: 4 });
  await client.admin.createSpace('shop');
  const space = client.space('shop');
  const numbered = [f.string, f.int, f.int] as const;
  await space.readers.create('billing', numbered, { kinds: ['written'] });
  const orderOf = new Map<number, number[]>();
  const seen: number[] = [];
  const stop = new AbortController();
  let arrived = 0;
  let go = (): void => {};
  const both = new Promise<void>((resolve) => {
    go = resolve;
  });
  const run = async (): Promise<void> => {
    const own = (await sdkClient()).space('shop');
    const template = ['tuplet/event', 'billing', f.any, f.list(...numbered), f.rest] as const;
    const worker = own.worker(template, async ([, , , tuple]) => {
      // Neither continues until the other one has events, too.
      arrived += 1;
      if (arrived === 2) go();
      await both;
      const [, customer, number] = tuple;
      orderOf.set(customer, [...(orderOf.get(customer) ?? []), number]);
      if (seen.push(number) === 300) stop.abort();
    });
    await once(stop.signal, 'abort');
    await worker.close();
  };
  const loops = Promise.all([run(), run()]);
  const all = Array.from({ length: 300 }, (_, at) => at);
  await space.writeMany(all.map((number) => [`order-${number % 7}`, number % 7, number]));
  await loops;
  const sorted = (numbers: number[]): number[] => numbers.toSorted((a, b) => a - b);
  t.deepEqual(sorted(seen), all);
  for (const each of orderOf.values()) t.deepEqual(each, sorted(each));
  t.like(await space.readers.list(), [{ events: 0 }]);
});

test('a worker gets events as jobs, and one that keeps failing no longer blocks the others [12.2]', async (t) => {
  const { space } = await startHouse(t, { partitions: 4 });
  await create(space);
  await write(space, 1, 2, 3);
  await using _worker = space.worker(
    ['tuplet/event', 'billing', f.string, f.list(f.string, f.int), f.rest],
    ([, , kind, [, number]]) => {
      if (number === 2) throw new Error('no such customer');
      return [['billed', kind, number]];
    },
    { maxErrors: 1, onFailure: () => {} },
  );
  t.deepEqual(await space.take(['billed', f.string, 3]), ['billed', 'written', 3]);
  t.like(await space.readMany(events, { states: ['dead'] }), [{ 3: ['order', 2] }]);
  t.deepEqual([await space.count(['billed', f.rest]), await space.count(events)], [1, 1]);
});

test('events are no ordinary tuples: they cause no events, and clients cannot write them or take them by mistake [12.5]', async (t) => {
  const { space } = await startHouse(t, { partitions: 4 });
  await space.readers.create('billing');
  await write(space, 1);
  await space.readIfExists(events);
  t.deepEqual(await space.takeMany([f.any, f.rest]), [['order', 1]]);
  const kinds = [(await space.take(events))[2], (await space.take(events))[2]];
  t.deepEqual(kinds, ['written', 'taken']);
  t.like(await space.readers.list(), [{ events: 0 }]);
  await t.throwsAsync(space.write(['tuplet/event', 'billing']), { message: /only the servers/ });
  await t.throwsAsync(space.schedules.set('it', '* * * * *', ['tuplet/event']), {
    message: /write events/,
  });
  await t.throwsAsync(space.define('tuplet/event', { key: 2 }), {
    message: /belongs to the servers/,
  });
});

test('the job of an event says the same as `notify`, also for a tuple that is nested as deeply as possible [12.2]', async (t) => {
  const { space } = await startHouse(t);
  const template = ['deep', f.rest] as const;
  await using plain = space.notify(template);
  await plain.ready;
  await space.readers.create('billing', template);
  let deep: Writable = 1;
  for (let depth = 0; depth < 16; depth += 1) deep = [deep];
  await space.writeMany([
    ['deep', deep],
    ['deep', { size: 2.5, at: new Date(5) }],
  ]);
  await (await space.claim(template)).fail('too deep', { retry: false });
  for (let count = 0; count < 4; count += 1) {
    const event = (await plain.next()).value;
    const [, , kind, tuple, , details] = await space.take(events);
    t.is(kind, event.kind);
    t.deepEqual(tuple instanceof Uint8Array ? decodeTuple(tuple) : tuple, event.tuple);
    const { id, revision, state, deliveries, failures, writtenAt } = metaOf(event.tuple) ?? {};
    t.like(details, { id, revision, state, deliveries, failures, writtenAt });
    t.like(details, { at: event.at, reason: event.reason, place: Object.values(event.place) });
  }
});

test('neither large events nor those of other tags make a reader overflow [12.6]', async (t) => {
  const { client } = await startHouse(t, { partitions: 2 });
  await client.admin.createSpace('shop', { spread: false, maxReaderBytes: 2 ** 16 });
  const space = client.space('shop');
  await space.readers.create('billing', ['order', f.rest]);
  const photo = new Uint8Array(100_000);
  await space.writeMany(
    [1, 2, 3].flatMap((at) => [
      ['photo', photo],
      ['order', at, photo],
    ]),
  );
  await space.readMany(events, { min: 3 });
  t.like(await space.readers.list(), [{ events: 3, isOverflowed: false }]);
});

test('while its space is full, the events of a reader wait, and beyond a limit it overflows [12.6, 12.7]', async (t) => {
  const { node, client, space } = await startHouse(t, { partitions: 2 });
  await create(space);
  await space.readers.create('rare', ['rare']);
  await space.write(['rare']);
  await space.readIfExists(['tuplet/event', 'rare', f.rest]);
  await space.readers.create('claims', ['job', f.bytes], { kinds: ['claimed'] });
  await space.write(['job', new Uint8Array(30_000)]);
  await client.admin.setSpaceQuotas('jobs', { maxReaderBytes: 2 ** 16, maxTuples: 1 });
  await node.advance(2_000);
  const claimOnce = async (): Promise<void> => {
    await (await space.claim(['job', f.bytes])).release();
    await node.advance(1_000);
  };
  await claimOnce();
  await claimOnce();
  t.like(await space.readers.list(), [
    { events: 0 },
    { events: 2, isOverflowed: false },
    { events: 1 },
  ]);
  t.is(await space.count(['tuplet/event', 'claims', f.rest]), 0);
  await claimOnce();
  t.like(await space.readers.list(), [
    { events: 0 },
    { events: 0, isOverflowed: true },
    { isOverflowed: false },
  ]);
  const again = space.readers.create('claims', ['job', f.bytes], { kinds: ['claimed'] });
  const error = await t.throwsAsync(again, { message: /tuplet reader remove claims/ });
  t.like(error, { reason: 'READER_OVERFLOWED', retryable: false });
  const template = templateBytes(['tuplet/event', 'claims', f.rest]);
  const worker = new BareWorker(t, node.address, { template });
  t.regex(await worker.first(({ warnings }) => warnings[0]), /reader claims has lost events/);
  await client.admin.setSpaceQuotas('jobs', { maxTuples: 100 });
  await node.advance(2_000);
  await write(space, 499);
  t.true(await space.readers.delete('billing'));
  t.is(await space.count(events), 0);
  t.false(await space.readers.delete('billing'));
  await create(space);
  await write(space, 500);
  t.deepEqual(await readUntil(space, 500), [500]);
  const tooSmall = client.admin.setSpaceQuotas('jobs', { maxReaderBytes: 5 });
  await t.throwsAsync(tooSmall, { message: /64 KiB to 1 GiB/ });
});

test('a reader gets a replacement of large tuples, without the old one if both do not fit [12.2]', async (t) => {
  const { client } = await startHouse(t, { partitions: 2 });
  await client.admin.createSpace('large', { tupleBytesMax: 3 * 2 ** 20 });
  const space = client.space('large');
  await space.readers.create('billing', ['file', f.string, 1], { kinds: ['replaced'] });
  await space.define('file', { key: 2, unique: true });
  const texts = ['a'.repeat(1_000_000), 'b'.repeat(2_000_000), 'c'.repeat(3 * 2 ** 20 - 30)];
  for (const text of texts) await space.put(['file', text, 1]);
  const file = f.as<[string, string, number] | null>();
  const files = ['tuplet/event', 'billing', 'replaced', file, file, f.any] as const;
  const [, , , first, firstOld] = await space.take(files);
  const [, , , second, secondOld] = await space.take(files);
  t.true(firstOld?.[1] === texts[0] && first?.[1] === texts[1]);
  t.true(secondOld === null && second?.[1] === texts[2]);
});

test('a copy with a date that no tuple can store still has its event [12.2]', async (t) => {
  const { space } = await startHouse(t);
  await create(space);
  const writtenAt = Timestamp.fromMilliseconds(Date.UTC(3000, 0));
  await space.copies.write([{ tuple: ['order', 1], original: { writtenAt } }]);
  t.deepEqual(await readUntil(space, 1), [1]);
});

test('a removal leaves the events of a newer reader with the same name [12.1, 12.7]', async (t) => {
  const { space } = await startHouse(t, { partitions: 2 });
  await create(space);
  let isRemoved = false;
  const busy = (async (): Promise<void> => {
    while (!isRemoved) await write(space, ...Array(500).fill(0));
  })();
  await space.readIfExists(events);
  const removal = space.readers.delete('billing');
  for (let names = ['billing']; names.length > 0;)
    names = (await space.readers.list()).map(({ name }) => name);
  isRemoved = true;
  await create(space);
  await write(space, 1);
  await Promise.all([removal, busy]);
  t.is((await readUntil(space, 1)).at(-1), 1);
});

test('a space that causes events faster than they become tuples is slowed down, and loses none [12.6]', async (t) => {
  const needsOneNode = 'through a link, one caller is too slow to get ahead of the readers';
  const needsOneLayout = 'the readers catch up while a split holds the caller';
  const { client, bare } = await startHouse(t, { partitions: 1, needsOneNode, needsOneLayout });
  await client.admin.createSpace('busy', { maxReaderBytes: 2 ** 16 });
  const space = client.space('busy');
  for (let at = 0; at < 64; at += 1) await space.readers.create(`none-${at}`, ['file', 'none']);
  const callers = [1, 2, 3, 4];
  for (const _ of callers)
    await space.writeMany([1, 2, 3].map(() => ['file', new Uint8Array(1_000_000)]));
  const template = encodeTemplate([{ matchers: [{ kind: 'any' }], rest: true }]);
  const claim = { timeout: { seconds: 60 } };
  const take = { space: 'busy', template, limit: 3, wait: {}, claimOptions: claim };
  let errors = '';
  // Each small request causes events of 3 MB.
  const churn = async (): Promise<void> => {
    const action = { kind: 'release', value: {} } as const;
    for (let at = 0; at < 50 && errors === ''; at += 1)
      for (const claim of (await bare.call(methods.take, take)).found)
        await bare.call(methods.settle, { space: take.space, settlement: { claim, action } });
  };
  const note = (error: unknown): void => {
    errors = String(error);
  };
  await Promise.all(callers.map(() => churn().catch(note)));
  t.regex(errors, /bytes of events wait for the named readers/);
  await space.write(['file', 'none']);
  t.like(await space.take(['tuplet/event', 'none-63', f.rest]), { 3: ['file', 'none'] });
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
