/** What programs see when a split moves whole tags of a space (semantics 6.17, 6.19, 7.13). */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { connect, t as m, type Space } from '@tuplet/client';
import { partitionOfId } from '@tuplet/proto';
import test, { type ExecutionContext } from 'ava';
import { present } from '../../src/base/assert.ts';
import type { PartitionId, Slot } from '../../src/base/ids.ts';
import { routingOf } from '../../src/core/cluster/space-checks.ts';
import { type RunningNode, startNode } from '../../src/lifecycle/node.ts';
import { startTestNode } from '../../src/lifecycle/test-node.ts';
import { advanceUntil, type House, jobs, startHouse } from '../contract/house.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';
import { churned } from './churn.ts';
import { cutKinds, kindsOfCut, splitAt } from './cuts.ts';

const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

interface Moving extends House {
  /** Moves a tag from the first partition to a new one. */
  move(tag: string): Promise<void>;
}

async function start(t: ExecutionContext): Promise<Moving> {
  const house = await startHouse(t, { partitions: 1 });
  const record = present(house.server.map.space(jobs), 'the house has its space');
  const move = (tag: string): Promise<void> => {
    const slot = routingOf(record).slotOfTag(tag) as Slot;
    const tags = [{ space: record.id, slot, tags: [tag], key: [], hash: 0 }];
    return splitAt(house, 1 as PartitionId, { slot: 0 as Slot, tags });
  };
  return { ...house, move };
}

/** Another tag with the same slot, which a cut must still tell apart. */
function slotMateOf({ server }: House, tag: string): string {
  const routing = routingOf(present(server.map.space(jobs), 'the house has its space'));
  const tags = numbers(1_000).map((at) => `tag-${at}`);
  const mate = tags.find((each) => routing.slotOfTag(each) === routing.slotOfTag(tag));
  return present(mate, 'a space has only 64 slots');
}

async function partitionOf(space: Space, tag: string): Promise<number> {
  return partitionOfId((await space.write([tag, -1])).id);
}

test('a tag moves without the others in its slot, and keeps its order [6.17]', async (t) => {
  const house = await start(t);
  const { space } = house;
  const tags = ['mail', slotMateOf(house, 'mail')];
  await space.writeMany(numbers(10).flatMap((at) => tags.map((tag) => [tag, at])));
  await house.move('mail');
  t.deepEqual(await Promise.all(tags.map((tag) => partitionOf(space, tag))), [2, 1]);
  t.is(await space.count([m.string, m.int]), 22);
  for (const tag of tags)
    t.deepEqual(
      (await space.takeMany([tag, m.int])).map(([, at]) => at),
      [...numbers(10), -1],
    );
});

test('claims, waiting calls and waiting jobs continue when their tags move [6.17]', async (t) => {
  const { space, move } = await start(t);
  await space.writeMany([
    ['order', 1],
    ['task', 1],
  ]);
  const claim = await space.claim(['task', m.int]);
  await using _worker = space.worker(['order', m.int], async ([, id], its) => [
    ['answered', (await its.waitFor('answer', ['mail', id, 'for a job']))[1]],
  ]);
  const waiting = [
    space.take(['mail', 1, 'for a take']),
    space.take([m.string, 1, 'for any tag']),
    space.transact((tx) => tx.take(['mail', 1, 'for a transaction'])),
    space.read(['mail', 1, 'for a read']),
  ];
  while ((await space.count(['order', m.int], { states: ['waiting'] })) === 0);
  for (const tag of ['mail', 'task', 'order']) await move(tag);
  const purposes = ['a take', 'any tag', 'a transaction', 'a read', 'a job'];
  const mails = purposes.map((purpose) => ['mail', 1, `for ${purpose}`]);
  await claim.complete(mails);
  t.deepEqual<unknown, unknown>(await Promise.all(waiting), mails.slice(0, 4));
  t.deepEqual(await space.take(['answered', m.int]), ['answered', 1]);
  t.is(await space.count(['task', m.int]), 0);
});

test('streams and named readers get each event once while a tag moves and returns [8.4, 12.3]', async (t) => {
  const house = await start(t);
  const { space } = house;
  const tags = ['mail', slotMateOf(house, 'mail')];
  await space.readers.create('audit', ['mail', m.int], { kinds: ['written'] });
  const streams = [space.notify(['mail', m.int]), space.notify([m.string, m.int])];
  await Promise.all(streams.map(({ ready }) => ready));
  const steps = [() => house.move('mail'), house.mergeAll, () => house.move('mail'), () => {}];
  for (const [at, step] of steps.entries()) {
    await space.writeMany(tags.map((tag) => [tag, at]));
    await step();
  }
  for (const stream of streams) {
    const seen: number[] = [];
    for await (const { tuple } of stream)
      if (tuple[0] === 'mail' && seen.push(Number(tuple[1])) === steps.length) break;
    t.deepEqual(seen, numbers(steps.length));
  }
  const events = ['tuplet/event', 'audit', m.any, m.list('mail', m.int), m.rest] as const;
  const read: number[] = [];
  for (const _ of steps) read.push((await space.take(events))[3][1]);
  t.deepEqual(read.sort(), numbers(steps.length));
  t.is(await space.count(events), 0);
});

test('a tag can get a key after it has moved, and then split between its keys [6.19]', async (t) => {
  const { space, client, move, partitions } = await start(t);
  await space.writeMany(numbers(100).map((id) => ['user', id, 'old']));
  await move('user');
  await space.define('user', { key: 1, unique: true });
  t.deepEqual(await client.admin.splitPartition({ space: jobs, tag: 'user' }), {
    parent: 2,
    child: 3,
  });
  for (const id of numbers(20)) await space.put(['user', id, 'new']);
  t.is(await space.count(['user', m.int, m.string]), 100);
  t.deepEqual(
    (await partitions()).map(({ ready }) => ready > 30),
    [false, true, true],
  );
});

test('tags that a split has separated merge to share a definition [7.13]', async (t) => {
  const { space, node, move } = await start(t);
  await space.writeMany([
    ['sms', 'ann'],
    ['mail', 'ann'],
    ['mail', 'bob'],
  ]);
  await move('sms');
  await move('mail');
  await advanceUntil(node, space.define(['mail', 'sms'], { key: 1, ordered: true }));
  t.deepEqual(await space.takeIfExists(['mail', m.string]), ['mail', 'bob']);
  t.deepEqual(await space.take(['sms', m.string]), ['sms', 'ann']);
  t.deepEqual(await space.take(['mail', m.string]), ['mail', 'ann']);
});

test('a definition that has changed in the new partition holds after the merge [6.19]', async (t) => {
  const { space, move, mergeAll } = await start(t);
  await space.define('user', { key: 1, unique: true });
  await space.write(['user', 1, 'ann']);
  await move('user');
  await space.define('user', { key: 2, unique: true, version: 2 });
  await space.write(['user', 1, 'bob']);
  t.like(await space.definitions(), [{ tags: ['user'], version: 2 }]);
  await mergeAll();
  t.like(await space.definitions(), [{ tags: ['user'], version: 2 }]);
  t.deepEqual(await space.get('user', 'bob'), ['user', 1, 'bob']);
  t.like(await t.throwsAsync(space.write(['user', 2, 'ann'])), { reason: 'KEY_EXISTS' });
});

test('a backup and an export have the tags that have moved, with their newest definitions [6.17]', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-moved-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const serve = async (...args: string[]): Promise<string> => {
    const server = await ServerProcess.start({ arguments: ['--processes', '1', ...args] });
    t.teardown(() => server.dispose());
    return `tuplet://${server.address}`;
  };
  const copy = async (command: string, name: string, from: string): Promise<string> => {
    const { code, said } = await runCommand([command, join(folder, name), '-s', from]);
    t.is(code, 0, said.join('\n'));
    return join(folder, name);
  };
  const linesOf = async (name: string, from: string): Promise<string[]> =>
    readFileSync(await copy('export', name, from), 'utf8')
      .trimEnd()
      .split('\n')
      .slice(1, -1)
      .sort();
  const url = await serve();
  await using client = await connect(url);
  const space = client.space('default');
  const tags = ['mail', 'sms'];
  for (const tag of tags) await space.define(tag, { priority: 1 });
  await space.writeMany(tags.flatMap((tag) => numbers(20).map((id) => [tag, id])));
  await client.admin.splitPartition({ partition: 1 });
  for (const tag of tags) await space.define(tag, { key: 1, unique: true, version: 2 });
  const exported = await linesOf('before', url);
  t.is(exported.length, 1 + 2 + 40);
  const restoredUrl = await serve('--restore', await copy('backup', 'backup', url));
  t.deepEqual(await linesOf('after', restoredUrl), exported);
  await using restored = await connect(restoredUrl);
  for (const tag of tags) t.deepEqual(await restored.space('default').get(tag, 7), [tag, 7]);
});

test('the churn makes and undoes each kind of cut, and no tuple is lost [6.17]', async (t) => {
  const lacking = new Set<string>(cutKinds);
  const tags = ['mail', 'sms', 'push'];
  // A node has only 255 numbers for partitions.
  while (lacking.size > 0) {
    let map: RunningNode['map'] | undefined;
    await using node = await startTestNode(
      { partitions: 1, spreadsKeys: false },
      async (options) => {
        const started = await startNode(options);
        map = started.map;
        return { ...started, ...churned(started, () => 5) };
      },
    );
    const space = (await node.connect()).space('default');
    for (const tag of tags) await space.define(tag, { key: 1 });
    await space.writeMany(tags.flatMap((tag) => numbers(20).map((id) => [tag, id])));
    const lineage = () => present(map, 'the node has started').lineage;
    const kinds = new Map<number, readonly string[]>();
    for (let rounds = 0; lacking.size > 0 && lineage().layout < 100; rounds += 1) {
      if (rounds > 2_000 + 200 * lineage().layout)
        return t.fail(`the churn has stopped: ${inspect([map?.pendingChange, lineage().splits])}`);
      t.is(await advanceUntil(node, space.count([m.string, m.int])), 60);
      const { splits, merges } = lineage();
      for (const [at, { layout, cut }] of splits.entries())
        kinds.set(layout, kindsOfCut(cut, splits.slice(0, at)));
      for (const { split } of merges)
        for (const kind of kinds.get(split.layout) ?? []) lacking.delete(kind);
    }
    t.log(`${lineage().layout} splits and merges`);
  }
});
