/** Semantics §6 against a real node: slots, partitions, pinning, maps. */

import { float, t as m, type Space, type Writable } from '@tuplet/client';
import {
  encodeTuple,
  FieldOffsets,
  initialPartitionOf,
  partitionOfId,
  Routing,
} from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { TupleState } from '@tuplet/proto/contract';
import test from 'ava';
import { startTestNode } from '../../src/lifecycle/test-node.ts';
import { countOf, type House, jobs, splitTag, startHouse } from '../contract/house.ts';
import { methods } from '../gateway/client.ts';
import { any, template, tuple } from '../router/bench.ts';

const admin = contract.AdminService.methods;

/** The partition, starting at 1, as a client in any language computes it. */
function partitionOf(routing: Routing, fields: Parameters<typeof encodeTuple>[0]): number {
  const bytes = encodeTuple(fields);
  const slot = routing.slotOfTuple(bytes, new FieldOffsets().scan(bytes));
  return initialPartitionOf(slot, 16);
}

test('equal tags share a slot, whatever their kind and the other fields are [6.1, 6.13]', async (t) => {
  const { space } = await startHouse(t);
  const routing = new Routing('jobs', true);
  const used = new Set<number>();
  for (let at = 0; at < 60; at += 1) {
    const partition = partitionOfId((await space.write([`tag-${at}`, at])).id);
    t.is(partition, partitionOf(routing, [`tag-${at}`]));
    used.add(partition);
  }
  t.true(used.size > 10);
  const [whole, real] = [await space.write([7, 'x']), await space.write([float(7), 'y', 1])];
  t.is(partitionOfId(whole.id), partitionOfId(real.id));
  t.deepEqual(await space.readMany([7, m.rest]), [
    [7, 'x'],
    [7, 'y', 1],
  ]);
});

test('a space created like another shares its routing [6.5]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('model');
  await client.admin.createSpace('copy', { like: 'model' });
  await client.admin.createSpace('apart');
  const write = async (name: string): Promise<number[]> => {
    const written = [];
    for (let at = 0; at < 40; at += 1) written.push(client.space(name).write([`tag-${at}`]));
    return (await Promise.all(written)).map(({ id }) => partitionOfId(id));
  };
  t.deepEqual(await write('copy'), await write('model'));
  t.notDeepEqual(await write('apart'), await write('model'));
});

test('a cluster can begin with several partitions, and must start with the same number [6.6]', async (t) => {
  const needsOneNode = 'it restarts the data by itself, as a single node with other options';
  const { bare, node } = await startHouse(t, { needsOneNode });
  t.is((await bare.call(admin.describeNode, {})).partitions.length, 16);
  await node.close();
  await t.throwsAsync(startTestNode({ disk: node.disk, partitions: 8 }));
  await t.throwsAsync(startTestNode({ partitions: 257 }));
  const small = await startTestNode({ partitions: 1 });
  await small.close();
});

test('a call by id is rejected if its map is outdated, and a call by name needs no map [6.12]', async (t) => {
  const { bare, client, space } = await startHouse(t);
  const described = await bare.call(admin.describeSpace, { name: jobs });
  const id = described.space?.id ?? 0;
  const value = { items: [{ tuple: tuple('job', 1) }] };
  const write = (mapEpoch: number) =>
    bare.byId({ spaceId: id, mapEpoch }, { kind: 'write', value });
  t.is(await write(described.mapEpoch), undefined);
  await client.admin.createSpace('another');
  const failure = await write(described.mapEpoch);
  t.is(failure?.reason, 'STALE_MAP');
  await bare.call(methods.write, { space: jobs, items: [{ tuple: tuple('job', 2) }] });
  // The SDK fetches the new map by itself.
  await space.write(['job', 3]);
  t.is(await countOf(bare, TupleState.READY), 3);
});

/** Whether a take with this template asks only one partition. */
async function isPinned(bare: House['bare'], space: string, of: Uint8Array): Promise<boolean> {
  const { searches } = await bare.call(admin.explainTake, { space, template: of });
  return searches.length === 1;
}

test('a template is pinned by actual values for its tag and, after a split, its key, never by not, range or prefix [6.8]', async (t) => {
  const { bare, client } = await startHouse(t);
  await client.admin.createSpace('s');
  await splitTag(client, 's', 'job');
  const inOf = (...values: (string | number)[]) => ({ kind: 'any-of', values }) as const;
  const exact = { kind: 'range', lower: { value: 1 }, upper: { value: 1 } } as const;
  const notNot = {
    kind: 'negation',
    matcher: { kind: 'negation', matcher: { kind: 'actual', value: 'job' } },
  } as const;
  const cases: [string, Parameters<typeof template>, boolean][] = [
    ['jobs', ['job', any], true],
    ['jobs', [inOf('job'), any], true],
    ['jobs', [inOf('job', 'other'), any], false],
    ['jobs', [any, 1], false],
    ['jobs', [notNot, any], false],
    ['jobs', [{ kind: 'prefix', prefix: 'job' }, any], false],
    ['jobs', [exact, any], false],
    ['jobs', ['job', exact], true],
    ['s', ['job', 1], true],
    ['s', ['job', inOf(1)], true],
    ['s', ['job', any], false],
    ['s', ['job', exact], false],
    ['s', ['other', any], true],
  ];
  for (const [name, fields, wanted] of cases)
    t.is(await isPinned(bare, name, template(...fields)), wanted, JSON.stringify([name, fields]));
});

test('an unpinned template finds its tuple in any partition [6.11]', async (t) => {
  const { client, space } = await startHouse(t);
  await client.admin.createSpace('s');
  await splitTag(client, 's', 'job');
  const spread = client.space('s');
  for (let at = 0; at < 40; at += 1) {
    await space.write([`tag-${at}`, at]);
    await spread.write(['job', at, at]);
  }
  for (let at = 0; at < 40; at += 1) {
    t.deepEqual(await space.readIfExists([m.string, at]), [`tag-${at}`, at]);
    t.deepEqual(await spread.readIfExists(['job', m.int, at]), ['job', at, at]);
    t.truthy(await space.readIfExists([m.oneOf(`tag-${at}`, 'none'), m.int]));
  }
});

test('unpinned takes remove one tuple in the whole cluster, never two, and none without a caller [6.11]', async (t) => {
  const { node, bare, space, sdkClient } = await startHouse(t);
  const other = (await sdkClient()).space('jobs');
  const tags = Array.from({ length: 16 }, (_, at) => `tag-${at}`);
  const fill = (): Promise<unknown> => space.writeMany(tags.map((tag): Writable[] => [tag, 1]));
  // The template matches in all partitions at once, and each of two takes gets one tuple.
  await fill();
  const ask = [m.string, 1] as Parameters<Space['take']>[0];
  await Promise.all([space.take(ask), other.take(ask)]);
  t.is(await space.count(), 14);
  // The take waits first. Sixteen partitions then offer a tuple, and it accepts one.
  await space.takeMany(ask, { waitMs: 0 });
  while ((await space.takeIfExists(ask)) !== undefined);
  const waiting = [space.take(ask), other.take(ask), space.take(ask)];
  await Promise.all([space.count(), other.count()]);
  await fill();
  await Promise.all(waiting);
  // The clients confirm their three tuples soon. A tuple that was handed over to an ended take would
  // stay, because the node's clock does not move.
  while ((await countOf(bare, TupleState.HANDED)) > 0) await node.advance(100);
  await node.advance(1_000);
  t.is(await countOf(bare, TupleState.READY), 13);
});

test('waiting unpinned takes lock nothing and do not poll [6.11]', async (t) => {
  const { node, bare, space, partitions } = await startHouse(t);
  const ask = { space: jobs, template: template(any, 'none') };
  const waiting = Array.from({ length: 20 }, () => bare.begin(methods.take, ask));
  await bare.call(methods.count, { space: jobs });
  await space.write(['job', 1]);
  const applied = async (): Promise<number> =>
    (await partitions()).reduce((sum, each) => sum + each.applied, 0);
  const before = await applied();
  await node.advance(5_000);
  t.is(await applied(), before);
  t.deepEqual(await space.takeIfExists(['job', m.int]), ['job', 1]);
  for (const each of waiting) each.cancel();
});

test('a call to an unknown space fails with NOT_FOUND, and space ids are never reused [6.12]', async (t) => {
  const { bare, client } = await startHouse(t);
  const ids = new Set<number>();
  for (let round = 0; round < 5; round += 1) {
    await client.admin.createSpace('again');
    const { space, mapEpoch } = await bare.call(admin.describeSpace, { name: 'again' });
    ids.add(space?.id ?? 0);
    await client.space('again').write(['job', round]);
    await client.admin.dropSpace('again');
    const byName = await bare.failure(methods.count, { space: 'again' });
    t.is(byName.reason, 'SPACE_NOT_FOUND');
    t.is(byName.grpcCode, 5);
    const byId = await bare.byId({ spaceId: space?.id, mapEpoch }, { kind: 'count', value: {} });
    t.true(['SPACE_NOT_FOUND', 'STALE_MAP'].includes(byId?.reason ?? ''), byId?.reason);
  }
  t.is(ids.size, 5);
});

test('a template that names tags with one definition is pinned [6.8]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('shop', { spread: false });
  const shop = client.space('shop');
  await shop.define(['order', 'account'], { key: 1 });
  await shop.writeMany([
    ['order', 7, 'x'],
    ['account', 7],
    ['account', 8],
  ]);
  // Only a pinned template can wait for two tuples.
  const both = await shop.takeMany([m.oneOf('account', 'order'), 7, m.rest], { min: 2 });
  t.deepEqual(both, [
    ['order', 7, 'x'],
    ['account', 7],
  ]);
});

test('an ordered definition with several tags keeps one order for all of them [7.13]', async (t) => {
  const { client } = await startHouse(t);
  const tags = ['pay in', 'pay out'];
  await client.admin.createSpace('bank', { spread: false });
  const bank = client.space('bank');
  await bank.define(tags, { key: 1, ordered: true });
  await bank.write(['pay in', 'ann', 100]);
  await bank.write(['pay out', 'ann', 70]);
  await bank.write(['pay out', 'bob', 5]);
  const payOut = ['pay out', m.string, m.int] as const;
  t.deepEqual(await bank.takeIfExists(payOut), ['pay out', 'bob', 5]);
  t.is(await bank.takeIfExists(payOut), undefined, 'the older tuple of ann comes first');
  await bank.take(['pay in', 'ann', m.int]);
  t.deepEqual(await bank.take(payOut), ['pay out', 'ann', 70]);
});

test('a space that is not spread begins in one partition, and so does one like it [6.5, 6.6]', async (t) => {
  const { bare, client } = await startHouse(t);
  await client.admin.createSpace('shop', { spread: false });
  await client.admin.createSpace('copy', { like: 'shop' });
  const routing = new Routing('shop', false);
  for (const name of ['shop', 'copy']) {
    t.false((await client.admin.describeSpace(name)).spread);
    const space = client.space(name);
    for (let at = 0; at < 20; at += 1) {
      const partition = partitionOfId((await space.write([`tag-${at}`, at])).id);
      t.is(partition, partitionOf(routing, ['any']));
      t.is(partitionOfId((await space.write(['job', at])).id), partition);
    }
    t.true(await isPinned(bare, name, template(any, 'none')));
  }
  await t.throwsAsync(client.admin.createSpace('bad', { spread: false, like: 'shop' }), {
    message: /either like or spread/,
  });
});

test('`increment` cannot change the tag, even if all tuples are in one partition [3.11]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('plain', { spread: false });
  const plain = client.space('plain');
  await plain.write([1, 'first']);
  t.like(await t.throwsAsync(plain.increment([m.int, 'first'], 0, 5)), { reason: 'ROUTE_CHANGES' });
});
