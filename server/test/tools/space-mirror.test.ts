import { setTimeout as pause } from 'node:timers/promises';
import { type Copy, connect, t as m, metaOf, type Space, type SpaceSettings } from '@tuplet/client';
import { mirrorSpace } from '@tuplet/tools/mirror/space-mirror';
import test, { type ExecutionContext } from 'ava';
import { originOf } from '../../src/cli/server-knowledge.ts';
import { startRealTimeNode } from '../example.ts';

/** A space that can become a copy. */
async function newCopy(t: ExecutionContext, options: SpaceSettings = {}): Promise<Space> {
  const space = await newSpace(t, options);
  await space.write(['tuplet/mirror', null]);
  return space;
}

/** A space of a new cluster. */
async function newSpace(t: ExecutionContext, options: SpaceSettings = {}): Promise<Space> {
  const node = await startRealTimeNode();
  const client = await connect(node.url);
  t.teardown(async () => {
    await client.close();
    await node.close();
  });
  await client.admin.createSpace('jobs', options);
  return client.space('jobs');
}

/** Copies a space until `work` is done. */
async function mirrored(source: Space, target: Space, work: () => Promise<void>): Promise<void> {
  const end = new AbortController();
  const options = { source, target, signal: end.signal, originOf, onProgress: () => undefined };
  const mirroring = mirrorSpace(options);
  await Promise.race([mirroring, work()]);
  end.abort();
  await mirroring;
}

/** Resolves when a space has this number of tuples `['job', n]`. */
async function until(space: Space, n: number, count: number): Promise<void> {
  while ((await space.count(['job', n])) !== count) await pause(20);
}

test('a space cannot be the copy of itself', async (t) => {
  const space = await newCopy(t);
  const done = mirrored(space, space, () => until(space, 1, 1));
  await t.throwsAsync(done, { message: /is a copy itself: use the original/ });
});

test('a copy that has taken over gets no old tuples if the mirror is started again', async (t) => {
  const [source, target] = await Promise.all([newSpace(t), newCopy(t)]);
  await source.write(['job', 1]);
  const mirrorAgain = (): Promise<void> => mirrored(source, target, () => until(target, 1, 1));
  await mirrorAgain();
  await target.cancel(['tuplet/mirror', m.rest]);
  await target.take(['job', 1]);
  await t.throwsAsync(mirrorAgain(), { message: /is not a copy/ });
});

test('a copy is not emptied if the first cluster is lost and bootstrapped again', async (t) => {
  const [source, bootstrapped, target] = await Promise.all([newSpace(t), newSpace(t), newCopy(t)]);
  await source.write(['job', 1]);
  await mirrored(source, target, () => until(target, 1, 1));
  const emptied = mirrored(bootstrapped, target, () => until(target, 1, 0));
  await t.throwsAsync(emptied, { message: /another space/ });
  t.is(await target.count(['job', 1]), 1);
  // As the error says.
  await target.cancel(['tuplet/mirror', m.rest]);
  await target.write(['tuplet/mirror', null]);
  await mirrored(bootstrapped, target, () => until(target, 1, 0));
});

test('a copy gets the new lease of a tuple that was replaced', async (t) => {
  const [source, target] = await Promise.all([newSpace(t), newCopy(t)]);
  await source.write(['job', 1], { leaseMs: 600_000 });
  await mirrored(source, target, async () => {
    await until(target, 1, 1);
    await source.replace(['job', 1], ['job', 2], { leaseMs: 7_200_000 });
    await until(target, 2, 1);
  });
  const end = metaOf(await target.read(['job', 2]))?.leaseEnd?.toMilliseconds() ?? 0;
  t.true(end > Date.now() + 3_600_000);
});

test.serial(
  'a copy gets all tuples with a lease, also if the clock of the mirror is a day ahead',
  async (t) => {
    const [source, target] = await Promise.all([newSpace(t), newCopy(t)]);
    const realMs = Date.now;
    t.teardown(() => {
      Date.now = realMs;
    });
    Date.now = () => realMs() + 86_400_000;
    await source.write(['job', 1], { leaseMs: 600_000 });
    await mirrored(source, target, async () => {
      await until(target, 1, 1);
      await source.replace(['job', 1], ['job', 2], { leaseMs: 600_000 });
      await until(target, 2, 1);
    });
    const end = metaOf(await target.read(['job', 2]))?.leaseEnd?.toMilliseconds() ?? 0;
    t.true(end > realMs() + 1_000, 'the copy does not end at once');
  },
);

test('a copy that waits for a limit gets new content', async (t) => {
  const [source, target] = await Promise.all([newSpace(t), newCopy(t)]);
  await source.define('job', { concurrency: { total: 1 } });
  await mirrored(source, target, async () => {
    const states = ['ready'] as const;
    await source.writeMany([
      ['job', 1],
      ['job', 2],
    ]);
    while ((await target.count(['job', m.int], { states })) < 2) await pause(20);
    // It no longer counts in the source. Its copy is ready.
    await (await source.claim(['job', 1])).fail('no disk', { retry: false });
    await (await source.claim(['job', 2])).save(['job', 3]);
    while ((await target.count(['job', 3], { states })) === 0) await pause(20);
    while ((await target.count(['job', 2], { states })) > 0) await pause(20);
  });
  t.is(await target.count(['job', 1], { states: ['dead'] }), 1);
});

test('a copy has the definitions of its original before the first tuple, and follows them', async (t) => {
  const together = [['in', 'out']];
  const [source, target] = await Promise.all([newSpace(t, { together }), newCopy(t, { together })]);
  await source.define('job', { key: 1, ordered: true, version: 3 });
  await source.define('in', { rate: { total: '5/s' }, version: 4 });
  await target.define(['in', 'out'], { key: 1, fair: true });
  await source.write(['job', 1]);
  await mirrored(source, target, async () => {
    await until(target, 1, 1);
    t.deepEqual(await target.definitions(), [
      ...(await source.definitions()),
      { tags: ['out'], version: 2 },
    ]);
    await source.define('job', { concurrency: { total: 2 }, version: 4 });
    while ((await target.definitions())[1]?.version !== 4) await pause(20);
    t.deepEqual((await target.definitions())[1], (await source.definitions())[1]);
  });
});

test('a copy loses a unique key before it gets the duplicates', async (t) => {
  const [source, target] = await Promise.all([newSpace(t), newCopy(t)]);
  await source.define('job', { key: 1, unique: true });
  await source.write(['job', 1]);
  await mirrored(source, target, async () => {
    await until(target, 1, 1);
    await source.define('job', { version: 2 });
    await source.writeMany([
      ['job', 1],
      ['job', 2],
    ]);
    await until(target, 2, 1);
    t.is(await target.count(['job', 1]), 2);
  });
});

test('a mirror starts again for a new unique key, and sets it when the old duplicates are gone', async (t) => {
  const [source, target] = await Promise.all([newSpace(t), newCopy(t)]);
  const [, second] = await source.writeMany([
    ['job', 1],
    ['job', 1],
  ]);
  await mirrored(source, target, () => until(target, 1, 2));
  await source.cancel(second ?? 0);
  await source.define('job', { key: 1, unique: true });
  await mirrored(source, target, async () => {
    while ((await target.definitions()).length === 0) await pause(20);
    t.deepEqual(await target.get('job', 1), ['job', 1]);
    await source.define('user', { key: 1, unique: true });
    await source.put(['user', 1]);
    // Only the end of the mirror can end this test.
    await new Promise(() => undefined);
  });
  t.is(await target.count(['user', 1]), 0);
});

test('the copy of a unique key keeps its newest tuple while a worker has the old one', async (t) => {
  const [source, target] = await Promise.all([newSpace(t), newCopy(t)]);
  await source.define('user', { key: 1, unique: true });
  await source.put(['user', 1, 'old']);
  await source.write(['job', 0]);
  await mirrored(source, target, async () => {
    const old = await source.claim(['user', 1, 'old']);
    await (await source.claim(['job', 0])).complete([['user', 1, 'new']]);
    await target.read(['user', 1, 'new'], { waitMs: 60_000 });
    await old.save(['user', 1, 'saved']);
    await source.write(['job', 1]);
    await until(target, 1, 1);
    t.deepEqual(await target.get('user', 1), ['user', 1, 'new']);
  });
});

/** The object with a replacement for one of its methods, or for a group of them. */
function withMethod<Owner extends object>(owner: Owner, name: keyof Owner, method: unknown): Owner {
  return new Proxy(owner, {
    get: (_, key) => {
      if (key === name) return method;
      const value = Reflect.get(owner, key, owner);
      return typeof value === 'function' ? value.bind(owner) : value;
    },
  });
}

test('a late mirror copies a tuple whose lease was renewed meanwhile, and ends if it cannot read it', async (t) => {
  const [source, target] = await Promise.all([newSpace(t), newCopy(t)]);
  const leaseMs = 1_000;
  // Copying another tuple takes longer than this lease.
  const write = async (copies: readonly Copy[]) => {
    if (copies.some(({ tuple }) => tuple[1] !== 2)) {
      const { id } = await source.write(['job', 2], { leaseMs });
      t.truthy(await source.renew(id));
      await pause(2 * leaseMs);
    }
    return target.copies.write(copies);
  };
  const late = withMethod(target, 'copies', withMethod(target.copies, 'write', write));
  await source.write(['job', 1]);
  await mirrored(source, late, () => until(target, 2, 1));
  await source.write(['job', 3]);
  const cutOff = withMethod(source, 'read', () => Promise.reject(new Error('cut off')));
  await t.throwsAsync(
    mirrored(cutOff, late, () => until(target, 2, 2)),
    { message: 'cut off' },
  );
});

test('the copy of a completed job stays until the events of its results can have arrived', async (t) => {
  const [source, target] = await Promise.all([newSpace(t), newCopy(t)]);
  let silentMs = 60_000;
  const cutOff = withMethod(source, 'notify', (...all: Parameters<Space['notify']>) =>
    Object.defineProperty(source.notify(...all), 'silentMs', { get: () => silentMs }),
  );
  await source.write(['job', 1]);
  await mirrored(cutOff, target, async () => {
    await until(target, 1, 1);
    await (await source.claim(['job', 1])).complete([['job', 2]]);
    await until(target, 2, 1);
    await source.write(['job', 3]);
    await until(target, 3, 1);
    t.is(await target.count(['job', 1]), 1);
    silentMs = 0;
    await until(target, 1, 0);
  });
});
