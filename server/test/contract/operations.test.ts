/** Semantics §3 against a real node: what each operation does. */

import { float, t as m, metaOf, Timestamp, TupletError, type Writable } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import { TupleState } from '@tuplet/proto/contract';
import test from 'ava';
import { methods } from '../gateway/client.ts';
import { any, template, tuple } from '../router/bench.ts';
import {
  advanceUntil,
  BareSession,
  countOf,
  fromNow,
  ifExists,
  jobs,
  shareNodes,
  startHouse,
} from './house.ts';

shareNodes();

/** Ids contain their partition above this value. */

test('write returns the id, the revision and the end of the lease [3.1, 3.15]', async (t) => {
  const { node, space } = await startHouse(t);
  const forever = await space.write(['job', 1]);
  t.true(forever.id > 0 && forever.revision > 0);
  t.is(forever.leaseEnd, undefined);
  const leased = await space.write(['job', 2], { leaseMs: 5_000 });
  t.true(leased.revision > forever.revision);
  const meta = metaOf(await space.readIfExists(['job', 2]));
  t.like(meta, { id: leased.id, revision: leased.revision });
  const start = meta?.writtenAt?.toNanoseconds() ?? 0n;
  t.is((leased.leaseEnd?.toNanoseconds() ?? 0n) - start, 5_000_000_000n);
  await node.advance(5_100);
  t.is(await space.count(), 1);
});

test('ids are never reused, even after a restart [3.15]', async (t) => {
  const first = await startHouse(t);
  const ids = new Set<number>();
  for (let round = 0; round < 20; round += 1) {
    ids.add((await first.space.write(['job', round])).id);
    await first.space.take(['job', m.int]);
  }
  await first.client.close();
  await first.node.close();
  const second = await startHouse(t, { disk: first.node.disk });
  for (let round = 0; round < 20; round += 1)
    ids.add((await second.space.write(['job', round])).id);
  t.is(ids.size, 40);
});

test('write many is atomic within a partition, and has an outcome for each tuple [3.2]', async (t) => {
  const { bare, space } = await startHouse(t);
  const stream = bare.notify({ space: jobs, from: fromNow });
  await stream.until(() => stream.cursors.length > 0);
  const tuples = Array.from({ length: 1_000 }, (_, at) => [`tag-${at % 5}`, at]);
  const all = await space.writeMany(tuples);
  t.is(all.length, 1_000);
  await stream.until(() => stream.events.length === 1_000);
  const revisions = new Map<number, Set<number>>();
  for (const { place } of stream.events) {
    const of = revisions.get(place?.partition ?? 0) ?? new Set();
    revisions.set(place?.partition ?? 0, of.add(place?.revision ?? 0));
  }
  for (const of of revisions.values()) t.is(of.size, 1, 'one revision per partition');
  for (const [at, id] of all.entries()) {
    const stored = await (at % 97 === 0 ? space.readIfExists([`tag-${at % 5}`, at]) : undefined);
    if (stored !== undefined) t.is(metaOf(stored)?.id, id, 'in order');
  }
  stream.stream.cancel();
});

test('write many rejects more than 1,000 tuples, and all of them if one is invalid [3.2, 10.5]', async (t) => {
  const { space } = await startHouse(t);
  const many = Array.from({ length: 1_001 }, (_, at) => ['a', at]);
  const tooMany = await t.throwsAsync(space.writeMany(many), { instanceOf: TupletError });
  t.like(tooMany, { code: 'INVALID_ARGUMENT', definite: true });
  const invalid = await t.throwsAsync(space.writeMany([['a', 1], ['b', 2], []]), {
    instanceOf: TupletError,
  });
  t.like(invalid, { reason: 'VALUE_INVALID', definite: true });
  t.is(await space.count(), 0, 'definite: nothing was written');
});

test('of many concurrent transactions that write a lock if it is absent, one writes [15.2]', async (t) => {
  const { node, space, sdkClient } = await startHouse(t);
  const other = (await sdkClient()).space('jobs');
  for (let round = 0; round < 10; round += 1) {
    const lock = `lock-${round}`;
    const tries = Array.from({ length: 20 }, (_, at) =>
      (at % 2 === 0 ? space : other).transact(async (tx) => {
        if ((await tx.readIfExists([lock, m.any])) === undefined) tx.write([lock, at]);
      }),
    );
    await advanceUntil(node, Promise.all(tries));
    t.is(await space.count([lock, m.rest]), 1);
  }
});

test('read leaves the tuple, and take removes it [3.4]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  t.deepEqual(await space.readIfExists(['job', m.int]), ['job', 1]);
  t.deepEqual(await space.readIfExists(['job', m.int]), ['job', 1]);
  t.deepEqual(await space.take(['job', m.int]), ['job', 1]);
  t.is(await space.readIfExists(['job', m.int]), undefined);
  t.is(await space.takeIfExists(['job', m.int]), undefined);
});

test('many takers in several clients get each tuple exactly once [3.5]', async (t) => {
  const { space, sdkClient } = await startHouse(t);
  const spaces = [space, (await sdkClient()).space('jobs'), (await sdkClient()).space('jobs')];
  const takes = Array.from({ length: 150 }, (_, at) => {
    const taker = spaces[at % 3] ?? space;
    return at % 2 === 0 ? taker.take(['job', m.int]) : taker.take([m.string, m.int]);
  });
  for (let at = 0; at < 150; at += 1) await spaces[at % 3]?.write(['job', at]);
  const taken = (await Promise.all(takes)).map(([, at]) => at);
  t.deepEqual(
    taken.sort((a, b) => a - b),
    Array.from({ length: 150 }, (_, at) => at),
  );
  t.is(await space.count(), 0);
});

test('read many and take many wait for min tuples, and return up to max from one instant [3.6]', async (t) => {
  const { space } = await startHouse(t);
  let answered = 0;
  const reading = space.readMany(['job', m.int], { limit: 10, min: 3 });
  const taking = space.takeMany(['job', m.int], { limit: 2, min: 2 });
  for (const call of [reading, taking]) void call.then(() => (answered += 1));
  await space.write(['job', 1]);
  t.is(await space.count(), 1);
  t.is(answered, 0, 'one tuple is not enough for both readers');
  await space.write(['job', 2]);
  t.deepEqual(await taking, [
    ['job', 1],
    ['job', 2],
  ]);
  t.is(answered, 1, 'the two tuples were taken');
  await space.writeMany([
    ['job', 3],
    ['job', 4],
    ['job', 5],
  ]);
  t.deepEqual(await reading, [
    ['job', 3],
    ['job', 4],
    ['job', 5],
  ]);
  t.deepEqual(await space.takeMany(['job', m.int], { limit: 9, min: 4, waitMs: 0 }), []);
  t.is((await space.takeMany(['job', m.int], { limit: 2, min: 2, waitMs: 0 })).length, 2);
});

test('a read of several tags sees each write many completely or not at all [3.2, 3.6]', async (t) => {
  const { space } = await startHouse(t);
  const writing = (async () => {
    for (let round = 0; round < 60; round += 1)
      await space.writeMany([...'abcd'].map((tag) => [tag, round]));
  })();
  for (let round = 0; round < 60; round += 1) {
    const found = await space.readMany([m.string, m.int], { waitMs: 0 });
    t.is(found.length % 4, 0);
  }
  await writing;
});

test('a take many that does not wait gets the matches of all partitions [3.34]', async (t) => {
  const { space } = await startHouse(t);
  const tags = Array.from({ length: 40 }, (_, at) => `tag${at}`);
  await space.writeMany(tags.map((tag) => [tag, 1]));
  const found = await space.takeMany([m.string, m.int], { waitMs: 0 });
  t.deepEqual(found.map(([tag]) => tag).sort(), tags.sort());
});

test('an increment keeps id, age and lease, and gives a new revision [3.11]', async (t) => {
  const { space } = await startHouse(t);
  const first = await space.write(['job', 1], { leaseMs: 60_000 });
  await space.write(['job', 2]);
  t.is(await space.increment(['job', 1], 1, 10), 11);
  const oldest = await space.readIfExists(['job', m.any]);
  t.deepEqual(oldest, ['job', 11]);
  t.like(metaOf(oldest), { id: first.id, leaseEnd: first.leaseEnd });
  t.true((metaOf(oldest)?.revision ?? 0) > first.revision);
});

test('concurrent increments of several clients add up, for ints and floats [3.11]', async (t) => {
  const { space, sdkClient } = await startHouse(t);
  const other = (await sdkClient()).space('jobs');
  await space.write(['counter', 0, float(0.5)]);
  const { id } = metaOf(await space.readIfExists(['counter', m.rest])) ?? {};
  const steps = Array.from({ length: 60 }, (_, at) =>
    (at % 2 === 0 ? space : other).increment(['counter', m.int, m.float], 1),
  );
  const seen = await Promise.all(steps);
  t.is(new Set(seen).size, 60, 'each increment returns its own result');
  t.is(await space.increment(['counter', m.int, m.float], 2, 0.25), 0.75);
  t.is(await space.increment(['counter', m.int, m.float], 1, -70), -10);
  t.is(metaOf(await space.readIfExists(['counter', m.rest]))?.id, id, 'the tuple keeps its id');
  for (const delta of [0.5, float(1)]) {
    const error = await t.throwsAsync(space.increment(['counter', m.int, m.float], 1, delta), {
      instanceOf: TupletError,
    });
    t.is(error.code, 'INVALID_ARGUMENT', 'an int accepts only an int');
  }
});

test('an increment that overflows in either direction changes nothing [3.11]', async (t) => {
  const { space } = await startHouse(t);
  for (const [tag, edge, delta] of [
    ['up', 2n ** 63n - 1n, 1],
    ['down', -(2n ** 63n), -1],
  ] as const) {
    const { revision } = await space.write([tag, edge]);
    const error = await t.throwsAsync(space.increment([tag, m.any], 1, delta), {
      instanceOf: TupletError,
    });
    t.like(error, { code: 'OUT_OF_RANGE', definite: true });
    const now = await space.readIfExists([tag, m.any]);
    t.deepEqual(now, [tag, edge]);
    t.is(metaOf(now)?.revision, revision);
  }
});

test('count returns the number of matches without changing anything, pinned or over all partitions [3.13]', async (t) => {
  const { bare, space, changes } = await startHouse(t);
  const tags = ['a', 'b', 'c', 'd', 'e', 'f'];
  await space.writeMany(
    tags.flatMap(
      (tag, at) =>
        [
          [tag, at],
          [tag, at + 1],
        ] as Writable[][],
    ),
  );
  const applied = async (): Promise<number> => {
    const { describeNode } = contract.AdminService.methods;
    const { partitions } = await bare.call(describeNode, {});
    return partitions.reduce((sum, partition) => sum + partition.applied, 0);
  };
  const before = await applied();
  t.is(await space.count(), 12);
  t.is(await space.count(['c', m.int]), 2);
  t.is(await space.count([m.string, m.atLeast(3)]), 7);
  t.is(await space.count(['none', m.int]), 0);
  const entries = (await applied()) - before;
  t.true(entries === 0 || changes() > 0, 'no entry, except those of splits and merges');
});

test('renew extends a lease from now on or forever, and delete removes the tuple [3.14]', async (t) => {
  const { node, space } = await startHouse(t);
  const { id } = await space.write(['job', 1], { leaseMs: 1_000 });
  await node.advance(800);
  t.truthy((await space.renew(id, 1_000))?.leaseEnd);
  await node.advance(800);
  const renewed = await space.renew(id);
  t.is(renewed?.leaseEnd, undefined);
  await node.advance(60_000);
  t.is(await space.count(), 1);
  t.is(await space.delete({ id }), 1);
  t.is(await space.count(), 0);
  t.is(await space.delete({ id }), 0);
  t.is(await space.renew(id, 1_000), undefined);
});

test('by default, counts and reads include claimed, delayed and dead tuples [3.16]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('limited');
  await client.space('limited').define('job', { concurrency: { total: 1 } });
  const space = client.space('limited');
  const job = ['job', m.int] as const;
  await space.writeMany([1, 2, 3].map((id) => ['job', id]));
  await space.write(['job', 4], { delayMs: 60_000 });
  await (await space.claim(job))?.fail('broken', { retry: false });
  await space.claim(job);
  for (const state of ['claimed', 'delayed', 'dead'] as const)
    t.is(await space.count(job, { states: [state] }), 1, state);
  t.deepEqual([await space.count(job), await space.count()], [4, 4]);
  t.is((await space.readMany(job)).length, 4);
  t.deepEqual(
    await space.readMany(job, { states: ['ready'] }),
    [['job', 3]],
    'a limit hides no job',
  );
  t.is(await space.increment(['job', 4], 1), 5, 'a delayed tuple is not busy');
});

test('a handed-over tuple is visible only on request, and is absent only after its receipt [3.16, 3.17]', async (t) => {
  const { bare, space } = await startHouse(t);
  const session = await BareSession.open(bare);
  await space.define('lock', { key: 1, unique: true });
  await space.write(['lock', 1]);
  const ask = { space: jobs, template: template('lock', any), wait: ifExists };
  const taken = await bare.call(methods.take, { ...ask, operation: session.operation(1) });
  t.is(taken.found.length, 1);
  t.is(await space.readIfExists(['lock', m.any]), undefined);
  t.is(await space.takeIfExists(['lock', m.any]), undefined);
  t.is(await space.count(), 0);
  t.is(await countOf(bare, TupleState.HANDED), 1);
  t.is(await countOf(bare, TupleState.HANDED, TupleState.READY), 1);
  const read = await bare.call(methods.read, { ...ask, states: [TupleState.HANDED] });
  t.is(read.found[0]?.state, TupleState.HANDED);
  const second = space.write(['lock', 1]);
  t.is(await countOf(bare, TupleState.READY), 0, 'the write waits for the receipt');
  const receipts = [{ sequence: 1, tupleId: taken.found[0]?.tupleId ?? 0 }];
  await bare.call(methods.acknowledge, { sessionId: session.id, lowWatermark: 1, receipts });
  t.truthy(await second, 'the tuple is absent');
  t.is(await countOf(bare, TupleState.HANDED), 0);
});

test("a tuple's revision is the log position of its last change [3.15]", async (t) => {
  const { bare, space } = await startHouse(t);
  const stream = bare.notify({ space: jobs, from: fromNow });
  await stream.until(() => stream.cursors.length > 0);
  await bare.call(methods.write, { space: jobs, items: [{ tuple: tuple('n', 1) }] });
  await space.increment(['n', 1], 1);
  await space.increment(['n', m.int], 1);
  await stream.until(() => stream.events.length === 3);
  const places = stream.events.map(({ place }) => place?.revision ?? 0);
  t.deepEqual(
    places,
    [...new Set(places)].sort((a, b) => a - b),
  );
  t.is(metaOf(await space.readIfExists(['n', 3]))?.revision, places[2]);
  t.true(metaOf(await space.readIfExists(['n', 3]))?.writtenAt instanceof Timestamp);
  stream.stream.cancel();
});
