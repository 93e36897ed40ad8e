/** What programs see while partitions merge, over a real node (semantics 6.17). */
import { setTimeout as pause } from 'node:timers/promises';
import { t as m, type Space } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { decodeTuple, encodeValue, partitionOfId } from '@tuplet/proto';
import { TupleSpaceService } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import type { Term } from '../../src/base/ids.ts';
import type { Row } from '../../src/core/partition/store/rows.ts';
import { startNode } from '../../src/lifecycle/node.ts';
import { startTestNode, type TestNode } from '../../src/lifecycle/test-node.ts';
import {
  advanceUntil,
  BareSession,
  eventuallyLike,
  type House,
  type HouseOptions,
  ifExists,
  startHouse,
} from '../contract/house.ts';
import { BareClient, methods } from '../gateway/client.ts';
import { churned } from './churn.ts';
import { splitAt } from './cuts.ts';

const isFull = process.env['FULL_LENGTH'] === 'on';
const users = ['user', m.int, m.rest] as const;
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
const sorted = (values: readonly unknown[]): number[] =>
  values.map(Number).sort((one, other) => one - other);

interface Merging extends House {
  /** Divides the keys of a tag into four partitions. */
  split(tag: string): Promise<void>;
  partitionCount(): Promise<number>;
}

async function start(t: ExecutionContext, options: HouseOptions = {}): Promise<Merging> {
  const house = await startHouse(t, { partitions: 1, ...options });
  const { admin } = house.client;
  const split = async (tag: string): Promise<void> => {
    for (const _ of numbers(3)) await admin.splitPartition({ space: 'jobs', tag });
  };
  const partitionCount = async (): Promise<number> =>
    (await admin.describeCluster()).groups.length - 1;
  await house.space.define('user', { key: 1, unique: true });
  return { ...house, split, partitionCount };
}

async function putUsers(space: Space, turn: number, payload = ''): Promise<void> {
  for (const id of numbers(10)) await space.put(['user', id, turn, payload]);
}

test('a merge keeps the ids and the keys of tuples, also over a restart [6.17]', async (t) => {
  const first = await start(t);
  await first.split('user');
  const ids = [];
  for (const key of numbers(10)) ids.push((await first.space.write(['user', key])).id);
  await first.mergeAll();
  await first.node.close();
  const { space, partitionCount } = await start(t, { disk: first.node.disk });
  t.is(await partitionCount(), 1);
  for (const [key, id] of ids.entries()) t.is((await space.put(['user', key, 'new'])).id, id);
  for (const id of ids) t.is(await space.delete({ id }), 1);
  t.is(await space.count(), 0);
});

test('claims, waiting takes and waiting jobs continue after a merge [6.17]', async (t) => {
  const { space, split, mergeAll } = await start(t);
  for (const tag of ['order', 'mail']) await space.define(tag, { key: 1 });
  for (const tag of ['user', 'order', 'mail']) await split(tag);
  await putUsers(space, 0);
  await space.writeMany(numbers(10).map((id) => ['order', id]));
  await using _worker = space.worker(
    ['order', m.int],
    async ([, id], claim) => [['answered', (await claim.waitFor('it', ['mail', id, 'job']))[1]]],
    { concurrency: 10 },
  );
  const takes = numbers(10).map((id) => space.take(['mail', id, 'take']));
  const claims = [];
  for (const id of numbers(10)) claims.push(await space.claim(['user', id, m.rest]));
  while ((await space.count(['order', m.int], { states: ['waiting'] })) < 10);
  await mergeAll();
  for (const claim of claims) await claim.complete([['user', claim.tuple[1], 'completed']]);
  t.is(await space.count(['user', m.int, 'completed']), 10);
  for (const kind of ['job', 'take'])
    await space.writeMany(numbers(10).map((id) => ['mail', id, kind]));
  const answered = await space.takeMany(['answered', m.int], { min: 10 });
  for (const tuples of [await Promise.all(takes), answered])
    t.deepEqual(sorted(tuples.map(([, id]) => id)), numbers(10));
});

test('a stream gets each event of a key in order through splits and merges, from wherever it begins [8.4]', async (t) => {
  const { space, split, mergeAll } = await start(t);
  await using live = space.notify(users);
  await live.ready;
  const from = live.position ?? t.fail();
  for (const turn of numbers(4)) {
    // More than one message can hold.
    await putUsers(space, turn, 'x'.repeat(30_000));
    await (turn % 2 === 0 ? split('user') : mergeAll());
  }
  await putUsers(space, 4);
  await using resumed = space.notify(users, { from });
  await using oldest = space.notify(users, { from: 'oldest' });
  for (const events of [live, resumed, oldest]) {
    const turns = numbers(10).map((): unknown[] => []);
    while (!turns.every((each) => each.includes(4))) {
      const { tuple } = (await events.next()).value ?? t.fail();
      turns[tuple[1]]?.push(tuple[2]);
    }
    t.deepEqual(turns, Array(10).fill(numbers(5)));
  }
});

test('a position continues with the next event, also inside a commit, through splits and merges [8.7]', async (t) => {
  const { space, split, mergeAll } = await start(t);
  const write = (turn: number) => space.writeMany(numbers(8).map((id) => ['user', 8 * turn + id]));
  await write(0);
  let from = 'all';
  const got: unknown[] = [];
  const changes = [() => split('user'), mergeAll];
  // Each event comes from a new stream. The first changes happen while it lists tuples.
  for (let count = 0, turn = 1; got.length < 40; count += 1) {
    await using events = space.notify(users, { from });
    const { kind, tuple } = (await events.next()).value ?? t.fail();
    from = events.position ?? t.fail();
    if (kind !== 'synced') got.push(tuple?.[1]);
    if (count % 7 !== 3 || turn === 5) continue;
    await write(turn);
    await changes[(turn++ - 1) % 2]?.();
  }
  t.deepEqual(sorted(got), numbers(40));
});

test('a stream that resumes after two merges does not list a finished partition again [8.12]', async (t) => {
  const house = await start(t);
  const { client, node, server, mergeAll } = house;
  await client.admin.createSpace('spread', { spread: true });
  const space = client.space('spread');
  await space.writeMany(numbers(30).map((at) => [`tag-${at}`, at]));
  const { partition, tuples } = server.states()[0] ?? t.fail();
  const slots = numbers(30).map((row) => tuples.rows.slot(row as Row));
  const [middle, last] = [10, 20].map((at) => slots.toSorted((one, other) => one - other)[at]);
  // The second cut also covers the slots that the first one has moved.
  for (const slot of [last, middle]) await splitAt(house, partition, { slot: slot ?? t.fail() });
  const long = `tag-${slots.indexOf(middle ?? t.fail())}`;
  await space.writeMany(numbers(1_000).map((at) => [long, 30 + at]));
  await space.writeMany(numbers(1_000).map((at) => [long, 1_030 + at]));
  // Ids follow the clock, so each partition then has a tuple beyond the position.
  await node.advance(1_000);
  await space.writeMany(numbers(30).map((at) => [`tag-${at}`, 2_030 + at]));
  const got: unknown[] = [];
  const read = async (from: string, count: number): Promise<string> => {
    await using events = space.notify([m.string, m.int], { from });
    for await (const { kind, tuple } of events)
      if (kind === 'synced' || got.push(tuple?.[1]) === count) break;
    return events.position ?? t.fail();
  };
  const position = await read('all', 1_500);
  await mergeAll();
  await read(position, Number.POSITIVE_INFINITY);
  t.deepEqual([got.length, new Set(got).size], [2_060, 2_060]);
});

test('a stream never waits for a merged partition that was removed [8.3, 8.9]', async (t) => {
  const { node, space, server, split, mergeAll } = await start(t);
  await using early = space.notify(users);
  await early.ready;
  const from = early.position ?? t.fail();
  await early.return();
  await split('user');
  await mergeAll();
  await using running = space.notify(users);
  await running.ready;
  await node.advance(10 * 60_000);
  while (server.states().length > 1) await node.advance(1_000);
  await using oldest = space.notify(users, { from: 'oldest' });
  await oldest.ready;
  await space.write(['user', 1]);
  for (const events of [oldest, running])
    t.like(await events.next(), { value: { tuple: ['user', 1] } });
  t.like(await t.throwsAsync(space.notify(users, { from }).ready), { reason: 'CURSOR_COMPACTED' });
});

test('a stream of the oldest events leaves out merged partitions that keep only a history [8.3, 8.16]', async (t) => {
  const { node, client, space, split, mergeAll } = await start(t);
  await client.admin.setSpaceQuotas('jobs', { keepDone: '30d' });
  await split('user');
  await space.writeMany(numbers(30).map((id) => ['user', id]));
  for (const id of numbers(30)) await (await space.claim(['user', id])).complete();
  await mergeAll();
  await node.advance(30 * 60_000);
  await using oldest = space.notify(users, { from: 'oldest' });
  await oldest.ready;
  const from = oldest.position ?? t.fail();
  await space.write(['user', 99]);
  t.like(await oldest.next(), { value: { tuple: ['user', 99] } });
  await using resumed = space.notify(users, { from, sync: true });
  t.like(await resumed.next(), { value: { tuple: ['user', 99] } });
  t.like(await resumed.next(), { value: { kind: 'synced' } });
});

test('a stream of the oldest events reads a partition that has split before its first event [8.3]', async (t) => {
  const { space, split } = await start(t);
  await split('user');
  await putUsers(space, 0);
  await using oldest = space.notify(users, { from: 'oldest' });
  const got: unknown[] = [];
  for await (const { tuple } of oldest) if (got.push(tuple?.[1]) === 10) break;
  t.deepEqual(sorted(got), numbers(10));
});

test('a stream of the oldest events leaves out a merged partition if a later child has removed events [8.3, 8.4]', async (t) => {
  const { client, space, mergeAll } = await start(t);
  const split = () => client.admin.splitPartition({ space: 'jobs', tag: 'user' });
  const { child } = await split();
  const ids = await space.writeMany(numbers(10).map((id) => ['user', id, 0, '']));
  const key = ids.findIndex((id) => partitionOfId(id) === child);
  await mergeAll();
  await space.put(['user', key, 1, '']);
  await split();
  for (const at of numbers(50)) await space.put(['user', key, 2 + at, 'x'.repeat(100_000)]);
  await using oldest = space.notify(['user', key, m.rest], { from: 'oldest' });
  const turns: unknown[] = [];
  while (turns.at(-1) !== 51) turns.push((await oldest.next()).value?.tuple?.[2]);
  t.deepEqual(turns, numbers(52).slice(-turns.length));
});

test('a cursor from before a split fails at once if the child was removed early [8.9]', async (t) => {
  const { node, client, space, server, mergeAll } = await start(t, {
    needsOneLayout: 'it removes a partition itself',
  });
  await using early = space.notify(users);
  await early.ready;
  const from = early.position ?? t.fail();
  await early.return();
  await client.admin.splitPartition({ space: 'jobs', tag: 'user' });
  await mergeAll();
  // This happens if the child's clock is ahead of its parent's.
  const { split, layout } = server.map.lineage.merges[0] ?? t.fail();
  const removal = {
    kind: 'remove-partition',
    partition: split.child,
    layout,
    term: 9 as Term,
  } as const;
  server.peerTransport.change(removal, () => undefined);
  while (server.map.lineage.groups.length > 1) await node.advance(1_000);
  await using resumed = space.notify(users, { from });
  t.like(await t.throwsAsync(resumed.next()), { reason: 'CURSOR_COMPACTED' });
});

test('a listing restarts if another partition has got the number of its own [8.14, 8.15]', async (t) => {
  const { node, client, space, server, mergeAll } = await start(t);
  const { child } = await client.admin.splitPartition({ space: 'jobs', tag: 'user' });
  const ids = await space.writeMany(numbers(10).map((id) => ['user', id]));
  const moved = ['user', ids.findIndex((id) => partitionOfId(id) === child)] as const;
  await using first = space.notify(moved, { from: 'all' });
  await first.ready;
  const from = first.position ?? t.fail();
  await first.return();
  await mergeAll();
  await node.advance(10 * 60_000);
  while (server.states().length > 1) await node.advance(1_000);
  await client.admin.createSpace('other');
  await client.space('other').define('mail', { key: 1 });
  t.like(await client.admin.splitPartition({ space: 'other', tag: 'mail' }), { child });
  await using resumed = space.notify(moved, { from });
  t.like(await resumed.next(), { value: { kind: 'restarted' } });
  t.like(await resumed.next(), { value: { kind: 'present', tuple: [...moved] } });
});

test('the history has each job once, whether it has ended before or after a merge [6.6]', async (t) => {
  const { client, space, node, split, mergeAll } = await start(t);
  await client.admin.setSpaceQuotas('jobs', { keepDone: '30d' });
  await split('user');
  await space.writeMany(numbers(30).map((id) => ['user', id]));
  for (const id of numbers(30)) {
    if (id === 15) await mergeAll();
    await (await space.claim(['user', id])).complete();
  }
  await node.advance(1_200_000);
  const ended = [];
  for await (const { tuple } of space.jobs.history(users)) ended.push(tuple[1]);
  t.deepEqual(sorted(ended), numbers(30));
});

test('a tag can change its key when its partitions have merged [6.19]', async (t) => {
  const { space, split, mergeAll } = await start(t);
  await split('user');
  await space.writeMany(numbers(10).map((id) => ['user', id, `name ${id}`]));
  await mergeAll();
  await space.define('user', { key: 2, unique: true, version: 2 });
  await split('user');
  for (const id of numbers(10)) t.is((await space.get('user', `name ${id}`))?.[1], id);
});

test('idle partitions merge by themselves, and their numbers are used again [6.6]', async (t) => {
  const { client, space, node, split, partitionCount } = await start(t);
  await split('user');
  await putUsers(space, 0);
  await node.advance(3_000_000);
  t.is(await partitionCount(), 4);
  await node.advance(3_600_000);
  t.like(await client.admin.describeCluster(), { groups: { length: 2 }, closedGroups: [] });
  t.like(await client.admin.splitPartition({ space: 'jobs', tag: 'user' }), { child: 2 });
  await putUsers(space, 1);
  t.is(await space.sum(['user', m.int, m.int, m.any], 2), 10);
});

test('spaces that split and are dropped leave no partition behind [6.6]', async (t) => {
  const { client, node, partitionCount } = await start(t, { needsOneNode: 'it takes long' });
  // After 300 rounds, the cluster must have used partition numbers again.
  for (const round of numbers(isFull ? 300 : 10)) {
    const name = `spike-${round}`;
    await client.admin.createSpace(name);
    await client.space(name).define('job', { key: 1 });
    await client.admin.splitPartition({ space: name, tag: 'job' });
    await client.space(name).writeMany(numbers(10).map((id) => ['job', id]));
    await client.admin.dropSpace(name);
    if (round % 10 === 9) await node.advance(400_000);
  }
  t.is(await partitionCount(), 1);
});

for (const change of [{ key: 2 }, { key: 1, unique: true }, { key: 1, split: false }] as const)
  test(`a tag that has split merges to get ${JSON.stringify(change)}, if it is small [6.19]`, async (t) => {
    const { space, split, partitionCount } = await start(t);
    await space.define('job', { key: 1 });
    await split('job');
    const payload = 'x'.repeat(30_000);
    for (const batch of numbers(4))
      await space.writeMany(numbers(100).map((at) => ['job', 100 * batch + at, at, payload]));
    const define = () => space.define('job', { ...change, version: 2 });
    const error = await t.throwsAsync(define, { message: /could not merge.* 4,096 tuples/ });
    t.like(error, { reason: 'CANNOT_MERGE' });
    t.deepEqual((await space.definitions())[0], { tags: ['job'], key: 1, version: 1 });
    await space.delete(['job', m.atLeast(50), m.rest]);
    await define();
    t.is(await partitionCount(), 1);
    t.is(await space.count(['job', m.rest]), 50);
  });

test('a merge for a definition waits for the receipts of new claims [6.19]', async (t) => {
  const { space, split, partitionCount } = await start(t);
  await space.define('job', { key: 1 });
  await split('job');
  await space.writeMany(numbers(20).map((key) => ['job', key]));
  await Promise.all(numbers(20).map((key) => space.claim(['job', key])));
  await space.define('job', { key: 1, split: false, version: 2 });
  t.is(await partitionCount(), 1);
});

test('a definition that needs a merge can be retried while the tag is only busy [6.19]', async (t) => {
  const { space, bare, split, partitionCount } = await start(t);
  await space.define('job', { key: 1 });
  await split('job');
  await space.writeMany(numbers(20).map((key) => ['job', key]));
  // This client sends no receipt until it closes its session.
  const session = await BareSession.open(bare, 3_600);
  const template = templateBytes(['job', m.int]);
  await bare.call(methods.take, {
    space: 'jobs',
    template,
    min: 20,
    limit: 20,
    operation: session.operation(1),
  });
  const definition = {
    tags: [encodeValue('job')],
    keyFields: ['1'],
    forbidsSplit: true,
    version: 2,
  };
  const failure = await bare.failure(methods.define, { space: 'jobs', definition });
  t.is(failure.reason, 'MOVE_IN_PROGRESS');
  const defined = space.define('job', { key: 1, split: false, version: 2 });
  await bare.call(methods.closeSession, { sessionId: session.id });
  await defined;
  t.is(await partitionCount(), 1);
});

test('a tag that has split can become plain, and loses no job [6.19]', async (t) => {
  const { space, split, partitionCount, mergeAll } = await start(t);
  await space.define('job', { key: 1, ordered: true });
  await split('job');
  await space.writeMany(numbers(40).map((at) => ['job', at % 20]));
  await space.define('job', { version: 2 });
  await space.writeMany([['job'], ['job', 3]]);
  t.is(await partitionCount(), 4);
  t.is((await space.takeMany(['job', m.rest], { limit: 30, waitMs: 0 })).length, 30);
  await mergeAll();
  t.is(await space.count(['job', m.rest]), 12);
});

test('a test node spreads each tag that can split, and keeps it spread', async (t) => {
  await using node = await startTestNode();
  const client = await node.connect();
  const space = client.space('default');
  const partitionsOf = async (tag: string): Promise<number> =>
    (await client.admin.explainTake('default', [tag, m.rest])).length;
  await space.define('job', { key: 1 });
  await space.define('pool', { key: 1, split: false });
  await space.define('mail', { priority: 1 });
  await node.advance(2 * 3_600_000);
  t.deepEqual(await Promise.all(['job', 'pool', 'mail'].map(partitionsOf)), [3, 1, 1]);
  await space.define('job', { key: 2, version: 2 });
  t.is(await partitionsOf('job'), 3);
});

test('a claimed job does not count as done when a split or a merge moves it [3.16]', async (t) => {
  const { client, space, split, mergeAll } = await start(t);
  await putUsers(space, 0);
  for (const id of numbers(10)) await space.claim(['user', id, m.rest]);
  await split('user');
  await mergeAll();
  const tags = async () =>
    (await client.admin.describeCluster({ withSpaces: true })).spaces.flatMap((each) => each.tags);
  await eventuallyLike(t, tags, [{ tag: 'user', claimed: 10, done: 0 }]);
});

test('a quota counts each tuple once after a split and after a merge [10.11]', async (t) => {
  const { node, client, space, split, mergeAll } = await start(t);
  await client.admin.setSpaceQuotas('jobs', { maxTuples: 11 });
  await putUsers(space, 0);
  for (const change of [() => split('user'), mergeAll]) {
    await change();
    await node.advance(3_000);
    await space.write(['user', 10]);
    await node.advance(3_000);
    t.like(await t.throwsAsync(space.write(['user', 11])), { reason: 'SPACE_FULL' });
    await space.delete(['user', 10]);
  }
});

test('the status shows which tags lie where, with their bytes and load', async (t) => {
  const { client, space, node, split } = await start(t);
  await split('user');
  await space.writeMany(numbers(400).map((id) => ['user', id, 'x'.repeat(100)]));
  await node.advance(30_000);
  await space.writeMany(numbers(50).map((id) => ['log', id]));
  const { groups } = await client.admin.describeCluster({ withSpaces: true });
  const all = groups.flatMap(({ group, tags }) => tags.map((tag) => ({ group, ...tag })));
  t.like(all[0], { group: 1, space: 'jobs', tag: 'log', tuples: 50, load: 5 });
  const parts = all.filter(({ tag }) => tag === 'user');
  t.deepEqual(
    parts.map(({ group, load }) => [group, load]),
    [
      [1, 0],
      [2, 0],
      [3, 0],
      [4, 0],
    ],
  );
  const sum = (field: 'tuples' | 'bytes') => parts.reduce((total, each) => total + each[field], 0);
  t.is(sum('tuples'), 400);
  t.true(sum('bytes') > 40_000 && sum('bytes') < 50_000);
});

/** Runs a program on many new nodes that split and merge as fast as they can. The tag `job` has a key. */
async function whileChurning(run: (space: Space, node: TestNode) => Promise<void>): Promise<void> {
  // In about one round of twenty, a change comes between two steps of a call.
  for (const _ of numbers(isFull ? 200 : 3)) {
    await using node = await startTestNode(
      { partitions: 1, spreadsKeys: false },
      async (options) => {
        const started = await startNode(options);
        return { ...started, ...churned(started, () => 10) };
      },
    );
    const space = (await node.connect()).space('default');
    await space.define('job', { key: 1 });
    const running = run(space, node);
    await Promise.race([running, pause(1_000)]);
    await advanceUntil(node, running);
  }
}

test('a take of several tuples gets each one once while their partitions merge [3.34, 6.17]', (t) =>
  whileChurning(async (space) => {
    const taken = space.takeMany(['job', m.int], { min: 12, limit: 12 });
    for (const key of numbers(24)) await space.write([key % 2 === 0 ? 'job' : 'other', key / 2]);
    t.deepEqual(sorted((await taken).map(([, key]) => key)), numbers(12));
  }));

test('a take of several tuples skips none while their partitions split, with or without a session [3.34]', (t) =>
  whileChurning(async (space, node) => {
    const bare = new BareClient(node.address);
    t.teardown(() => bare.close());
    await space.define('job', { key: 1, priority: 1, version: 2 });
    await space.writeMany(numbers(80).map((key) => ['job', key]));
    const ask = {
      space: 'default',
      template: templateBytes(['job', m.int]),
      wait: ifExists,
      limit: 10,
    };
    for (const last of [80, 60, 40, 20]) {
      const withSession = await space.takeMany(['job', m.int], { limit: 10 });
      const { found } = await bare.call(TupleSpaceService.methods.take, ask);
      const all = [...withSession, ...found.map(({ tuple }) => decodeTuple(tuple as Uint8Array))];
      t.deepEqual(sorted(all.map(([, key]) => key)), numbers(last).slice(-20));
    }
  }));

test('a cancel and a delete count each job once while its partition changes [5.29]', (t) =>
  whileChurning(async (space) => {
    for (const _ of numbers(3)) {
      await space.writeMany(numbers(100).map((key) => ['job', key]));
      t.is(await space.cancel(['job', m.int], { reason: 'enough' }), 100);
      t.is(await space.delete(['job', m.int]), 100);
    }
  }));

test('a merge between slots does not count the takes of a rate twice [7.9]', async (t) => {
  const { client, space, mergeAll } = await start(t);
  const tags = numbers(8).map((at) => `tag-${at}`);
  for (const tag of tags) {
    await space.define(tag, { rate: { total: '5/h' } });
    await space.writeMany(numbers(10).map((at) => [tag, at]));
    await (await space.claim([tag, m.int])).complete();
  }
  await client.admin.splitPartition({ partition: 1 });
  await mergeAll();
  for (const tag of tags) t.is((await space.takeMany([tag, m.int])).length, 4, tag);
});

test('a definition that a partition has removed and forgotten stays removed [6.17, 7.14]', async (t) => {
  const { client, space, mergeAll } = await start(t);
  const tags = numbers(8).map((at) => `tag-${at}`);
  for (const tag of tags) {
    await space.define(tag, { key: 1, unique: true });
    await space.write([tag, 1]);
  }
  await client.admin.splitPartition({ partition: 1 });
  for (const tag of tags) await space.define(tag, { version: 2 });
  // Both partitions reach their limit, and forget their oldest plain definitions.
  for (const at of numbers(1_000)) await space.define(`plain-${at}`, {});
  const keyed = async (): Promise<unknown[]> =>
    (await space.definitions()).filter(({ key }) => key !== undefined).flatMap(({ tags }) => tags);
  t.deepEqual(await keyed(), ['user']);
  for (const tag of tags) await space.write([tag, 1]);
  await mergeAll();
  t.deepEqual(await keyed(), ['user']);
  for (const tag of tags) await space.write([tag, 1]);
  t.is(await space.count(), 3 * tags.length);
});

for (const splitsAgain of [false, true])
  test(`a list that stalls for long after a merge${splitsAgain ? ' and a split' : ''} is exact, or fails [8.15]`, async (t) => {
    const { node, client, space, mergeAll } = await start(t);
    const split = () => client.admin.splitPartition({ space: 'jobs', tag: 'user' });
    // The large tuples fill the buffers, so that the server waits for the reader.
    for (const _ of numbers(10))
      await space.writeMany(numbers(10).map(() => ['large', 0, 'x'.repeat(100_000)]));
    await space.writeMany(numbers(50).map((id) => ['user', id, '']));
    const list = space.readEach([m.string, m.int, m.string]);
    await list.next();
    await split();
    await mergeAll();
    if (splitsAgain) await split();
    await node.advance(11 * 60_000);
    const readRest = async (): Promise<number> => {
      let count = 1;
      for await (const _ of list) count += 1;
      return count;
    };
    const outcome = await advanceUntil(node, readRest()).catch(({ reason }) => reason);
    t.true(outcome === 150 || outcome === 'CURSOR_COMPACTED', `${outcome}`);
  });
