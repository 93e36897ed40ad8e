/** Semantics §8 against a real node: notifications that begin with all tuples, and lists of tuples. */
import { connect, t as m, metaOf, type Space, type View } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import { EventKind, TupleState } from '@tuplet/proto/contract';
import test from 'ava';
import { cuttable } from '../gateway/cuttable.ts';
import { Prng } from '../prng.ts';
import { template } from '../router/bench.ts';
import { BareSession, jobs, startHouse } from './house.ts';

const all = { kind: 'all', value: {} } as const;

/** The contents of a space by id, with states. */
async function contentsOf(space: Space): Promise<Map<number, unknown>> {
  const states = ['ready', 'claimed', 'delayed', 'dead'] as const;
  const contents = new Map<number, unknown>();
  for await (const tuple of space.readEach([m.rest], { states })) {
    const { id = 0, state } = metaOf(tuple) ?? {};
    if (contents.has(id)) throw new Error(`tuple ${id} was listed twice`);
    contents.set(id, [state, ...tuple]);
  }
  return contents;
}

const removals: ReadonlySet<string> = new Set([
  'taken',
  'expired',
  'deleted',
  'cancelled',
  'completed',
]);

test('a stream begins with the tuples in all states except handed, and then reports that it is synced [8.11]', async (t) => {
  const { bare, space } = await startHouse(t);
  for (const kind of ['ready', 'taken', 'claimed', 'dead']) await space.write(['job', kind]);
  await space.write(['job', 'delayed'], { delayMs: 60_000 });
  const session = await BareSession.open(bare);
  await bare.call(contract.TupleSpaceService.methods.take, {
    space: jobs,
    operation: session.operation(1),
    template: template('job', 'taken'),
  });
  await space.claim(['job', 'claimed']);
  await (await space.claim(['job', 'dead'])).fail('broken', { retry: false });
  const seen = [];
  for await (const { kind, tuple } of space.notify(['job', m.string], { from: 'all' })) {
    seen.push([kind, tuple?.[1], metaOf(tuple)?.state]);
    if (kind === 'synced') await space.write(['job', 'new']);
    if (kind === 'written') break;
  }
  t.deepEqual(seen, [
    ['present', 'ready', 'ready'],
    ['present', 'claimed', 'claimed'],
    ['present', 'dead', 'dead'],
    ['present', 'delayed', 'delayed'],
    ['synced', undefined, undefined],
    ['written', 'new', 'ready'],
  ]);
});

test('a stream that resumes with sync is synced once, after the events of all earlier operations [8.16]', async (t) => {
  const { space } = await startHouse(t);
  await using first = space.notify([m.any, m.int]);
  await first.ready;
  let from = first.position ?? '';
  for (const count of [1_000, 0, 1]) {
    if (count > 0)
      await space.writeMany(Array.from({ length: count }, (_, at) => [`tag-${at % 30}`, at]));
    await space.transact((tx) => {
      tx.write(['tag-1', 0]);
      tx.write(['tag-2', 0]);
    });
    const events = space.notify([m.any, m.int], { from, sync: true });
    const kinds: string[] = [];
    for await (const { kind } of events) {
      kinds.push(kind);
      if (kind === 'synced') await space.write(['last', 0]);
      else if (kinds.includes('synced')) break;
    }
    t.deepEqual([kinds.indexOf('synced'), kinds.length], [count + 2, count + 4]);
    from = events.position ?? '';
  }
  t.throws(() => space.notify([m.any], { sync: true }), { message: /a position/ });
});

test('the reader of a changing space has the same tuples at the end, wherever its stream breaks [8.11, 8.12, 8.13]', async (t) => {
  const { node, space, client } = await startHouse(t);
  const random = new Prng(7);
  const pick = <Item>(items: readonly Item[]): Item => random.pick([...items]);
  for (let round = 0; round < 12; round += 1)
    await space.writeMany(Array.from({ length: 250 }, (_, at) => [`tag-${at % 30}`, round]));
  let isOver = false;
  const change = async (): Promise<void> => {
    while (!isOver) {
      const tag = `tag-${random.below(30)}`;
      await pick([
        () => space.write([tag, random.below(9)]),
        () => space.write([tag, random.below(9)]),
        () => space.takeIfExists([tag, m.int]),
        () =>
          space.transact(async (tx) => {
            if (await tx.takeIfExists([tag, m.int])) tx.write([`tag-${random.below(30)}`, -1]);
          }),
        () => space.increment([tag, m.int], 1),
        async () => (await space.claim([tag, m.int], { waitMs: 0 }))?.release(),
        async () => (await space.claim([tag, m.int], { waitMs: 0 }))?.fail('x', { retryInMs: 1 }),
      ])();
    }
  };
  const changes = [change(), change()];
  const view = new Map<number, unknown>();
  let from = 'all';
  let synced = 0;
  let streams = 0;
  // Each stream reads some events, and the next one continues from its position.
  while (synced === 0 || streams < 40) {
    streams += 1;
    const events = client.space('jobs').notify(undefined, { from });
    let left = synced === 0 ? random.between(1, 400) : 20;
    for await (const { kind, tuple } of events) {
      from = events.position ?? from;
      const { id = 0, state } = metaOf(tuple) ?? {};
      if (kind === 'synced') synced += 1;
      else if (removals.has(kind)) view.delete(id);
      else {
        if (kind === 'present' || kind === 'written') t.false(view.has(id), `${kind} ${id}`);
        view.set(id, [state, ...(tuple ?? [])]);
      }
      left -= 1;
      if (left === 0) break;
    }
  }
  t.is(synced, 1);
  t.true(streams > 10);
  isOver = true;
  await Promise.all(changes);
  // The delays after the failures end.
  await node.advance(1_000);
  // The last events of all partitions that have changed.
  let ends = 30;
  for (let tag = 0; tag < ends; tag += 1) await space.write([`tag-${tag}`, 'end']);
  for await (const { kind, tuple } of client.space('jobs').notify(undefined, { from })) {
    const { id = 0, state } = metaOf(tuple) ?? {};
    if (removals.has(kind)) view.delete(id);
    else view.set(id, [state, ...(tuple ?? [])]);
    if (tuple?.[1] === 'end') ends -= 1;
    if (ends === 0) break;
  }
  const contents = await contentsOf(space);
  t.is(view.size, contents.size);
  for (const [id, tuple] of contents) t.deepEqual(view.get(id), tuple);
});

test('a list has each tuple that was there all the time once, although its connection is cut [8.15]', async (t) => {
  const { node, space } = await startHouse(t);
  const link = await cuttable(node.address);
  const client = await connect(`tuplet://${link.address}`, { sessionLeaseMs: 3_600_000 });
  t.teardown(async () => {
    await client.close();
    link.close();
  });
  for (let round = 0; round < 8; round += 1)
    await space.writeMany(Array.from({ length: 1_000 }, (_, at) => [`tag-${at % 50}`, 'stays']));
  let isOver = false;
  const change = async (): Promise<void> => {
    while (!isOver) {
      await space.write([`tag-${Math.floor(Math.random() * 50)}`, 'goes']);
      await space.takeIfExists([m.string, 'goes']);
    }
  };
  const changes = change();
  const ids = new Set<number>();
  let cuts = 0;
  for await (const tuple of client.space('jobs').readEach([m.string, 'stays'])) {
    ids.add(metaOf(tuple)?.id ?? 0);
    if (ids.size % 800 !== 0) continue;
    link.cut();
    cuts += 1;
  }
  isOver = true;
  await changes;
  t.is(ids.size, 8_000);
  t.is(cuts, 10);
});

test('a reader that was away for longer than the history learns what has gone [8.14]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['job', 'gone']);
  await space.write(['job', 'stays']);
  const early = space.notify(['job', m.string], { from: 'all' });
  for await (const { kind } of early) if (kind === 'synced') break;
  await space.take(['job', 'gone']);
  await node.advance(700_000);
  await space.write(['job', 'new']);
  const seen = [];
  const from = JSON.parse(JSON.stringify(early.position ?? ''));
  const later = space.notify(['job', m.string], { from });
  await later.ready;
  for await (const { kind, tuple } of later) {
    seen.push([kind, tuple?.[1]]);
    if (kind === 'synced') break;
  }
  const present = seen.slice(1, -1).sort();
  t.deepEqual(seen[0], ['restarted', undefined]);
  t.deepEqual(present, [
    ['present', 'new'],
    ['present', 'stays'],
  ]);
});

test('a list can name states, leaves out expired tuples, and ends its stream [8.15]', async (t) => {
  const { node, bare, space } = await startHouse(t);
  await space.write(['job', 1]);
  await space.write(['job', 2], { leaseMs: 50 });
  await space.write(['job', 3], { delayMs: 60_000 });
  await node.advance(60);
  const stream = bare.notify({
    ...{ space: jobs, from: all, kinds: [EventKind.PRESENT] },
    states: [TupleState.READY, TupleState.DELAYED],
  });
  await new Promise((resolve) => stream.stream.on('end', resolve));
  t.deepEqual(
    stream.events.map(({ kind, stored: tuple }) => [kind, tuple?.state]),
    [
      [EventKind.PRESENT, TupleState.READY],
      [EventKind.PRESENT, TupleState.DELAYED],
    ],
  );
  const listed = [];
  for await (const [, number] of space.readEach(['job', m.int])) listed.push(number);
  t.deepEqual(listed, [1, 3]);
});

test('a view follows its space, and a tuple that no longer matches leaves it [8.2, 8.11]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['price', 'apple', 3]);
  const changes: unknown[] = [];
  const onChange = (now?: readonly unknown[], old?: readonly unknown[]): void => {
    changes.push([old?.[2], now?.[2]]);
  };
  const key = ([, name]: readonly [string, string, number]): string => name;
  const prices = await space.view(['price', m.string, m.atLeast(1)], { key, onChange });
  t.deepEqual(prices.get('apple'), ['price', 'apple', 3]);
  const until = async (count: number): Promise<void> => {
    while (changes.length < count) await new Promise(setImmediate);
  };
  await space.increment(['price', 'apple', m.int], 2);
  await space.write(['price', 'apple', 5]);
  await until(2);
  t.deepEqual(
    prices.getAll('apple').map(([, , price]) => price),
    [4, 5],
  );
  // No longer matches.
  await space.increment(['price', 'apple', 4], 2, -4);
  await until(3);
  const claim = await space.claim(['price', 'apple', 5]);
  await space.write(['price', 'pear', 6]);
  await until(4);
  t.is(prices.get('apple')?.[2], 5);
  await claim.complete();
  await until(5);
  t.deepEqual([...prices], [['price', 'pear', 6]]);
  t.deepEqual(changes, [
    [3, 4],
    [undefined, 5],
    [4, undefined],
    [undefined, 6],
    [5, undefined],
  ]);
  t.true(prices.ageMs < 5_000);
  await node.advance(1);
  await prices.close();
  await prices.done;
});

/** Resolves when a view of jobs has seen all earlier changes. */
async function caughtUp(space: Space, view: View<unknown, unknown>): Promise<void> {
  // The tag has no key, so its events arrive in order.
  await space.write(['job', 'marker', 0]);
  while (view.get(0) === undefined) await new Promise(setImmediate);
}

test('a view has the progress that a worker has saved [8.2]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { key: 2, unique: true });
  await space.write(['job', 'page 1', 1]);
  const changes: unknown[] = [];
  await using view = await space.view(['job', m.string, m.int], {
    key: ([, , id]) => id,
    onChange: (tuple) => changes.push(tuple?.[1]),
  });
  const claim = await space.claim(['job', m.string, 1]);
  for (const page of ['page 2', 'page 3'])
    await claim.transact(page, (tx) => tx.put(['job', page, 1]));
  while (changes.length < 2) await new Promise(setImmediate);
  t.deepEqual(view.get(1), ['job', 'page 3', 1]);
  t.deepEqual(changes, ['page 2', 'page 3']);
});

test('a view finds a key that consists of several fields [8.2]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['seat', 'a', 1]);
  await using view = await space.view(['seat', m.string, m.int], { key: ([, ...key]) => key });
  t.deepEqual([view.get(['a', 1]), view.get(['a', 2])], [['seat', 'a', 1], undefined]);
});

test('a view has the jobs that wait for their turn [7.8]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('job', { concurrency: { total: 1 } });
  await space.write(['job', 'running', 1]);
  await using view = await space.view(['job', m.string, m.int], { key: ([, , id]) => id });
  await space.claim(['job', m.string, 1]);
  await space.write(['job', 'waiting', 2]);
  await caughtUp(space, view);
  t.deepEqual([view.get(1)?.[1], view.get(2)?.[1]], ['running', 'waiting']);
});
