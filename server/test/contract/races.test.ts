/** A take that loses a `Promise.race` leaves its tuples to other callers. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { t as m, metaOf } from '@tuplet/client';
import test from 'ava';
import { shareNodes, startHouse } from './house.ts';

shareNodes();

const tasks = ['task', m.int] as const;

test('the tuples of a take or claim that has lost a race return to the space [4.12]', async (t) => {
  const { space } = await startHouse(t);
  const takes: (() => Promise<unknown>)[] = [
    () => space.take(tasks),
    () => space.take(tasks).catch(() => {}),
    () => {
      const take = space.take(tasks);
      take.catch(() => {});
      return take;
    },
    () => space.takeIfExists(tasks),
    () => space.takeMany(tasks),
    () => space.claim(tasks),
    () => space.claimMany(tasks),
  ];
  for (const [id, take] of takes.entries()) {
    await space.write(['task', id]);
    const events = space.notify(tasks, { kinds: ['returned'] });
    await events.ready;
    const rivals = [take(), 'timeout'];
    t.is(await (id % 2 === 0 ? Promise.race(rivals) : Promise.any(rivals)), 'timeout');
    for await (const _ of events) break;
    t.deepEqual(await space.takeMany(tasks), [['task', id]]);
  }
});

test('a take keeps its tuple if any race is open, or if the program awaits it [4.12]', async (t) => {
  const { space } = await startHouse(t);
  const never = new Promise(() => {});
  const uses: ((take: Promise<unknown>) => Promise<unknown>)[] = [
    (take) => Promise.race([take, never]),
    async (take) => await take,
    async (take) => take,
    async (take) => await take.catch(() => {}),
    (take) => Promise.race([take.catch(() => {}), never]),
    (take) => Promise.all([take]).then(([tuple]) => tuple),
  ];
  for (const [id, use] of uses.entries()) {
    const take = space.take(tasks);
    await Promise.race([take, 'timeout']);
    const used = use(take);
    await space.write(['task', id]);
    t.deepEqual(await used, ['task', id]);
  }
  t.is(await space.count(), 0);
});

test('a take whose tuple has returned takes again when the program awaits it [4.12]', async (t) => {
  const { space } = await startHouse(t);
  const events = space.notify(tasks, { kinds: ['returned'] });
  await events.ready;
  const take = space.take(tasks);
  await Promise.race([take, 'timeout']);
  await space.write(['task', 1]);
  for await (const _ of events) break;
  t.deepEqual(await take, ['task', 1]);
  t.is(await space.count(), 0);
});

test('a tuple passes all lost takes of a polling loop at once [4.12]', async (t) => {
  const { space } = await startHouse(t);
  const { promise: never } = Promise.withResolvers();
  const lost = Array.from({ length: 50 }, () => space.take(tasks, { waitMs: 600_000 }));
  for (const take of lost) await Promise.race([take, 'timeout']);
  const other = Promise.race([space.take(['other']), never]);
  const open = Promise.race([space.take(tasks), never]);
  await space.write(['task', 1]);
  const tuple = await open;
  t.deepEqual([tuple, metaOf(tuple as never)?.deliveries], [['task', 1], 0]);
  await space.writeMany([['task', 2], ['other']]);
  t.deepEqual([await lost[7], await other], [['task', 2], ['other']]);
});

test('a take that loses a race in a shared call does not harm the others [4.12]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([0, 1, 2].map((id) => ['task', id]));
  await space.take(tasks);
  const [loser, other] = [space.take(tasks), space.take(tasks)];
  await nextTurn();
  const first = await Promise.race([loser, 'timeout']);
  // On a slow machine, the answer can come within that turn.
  const [[, one], [, two]] = [
    await other,
    first === 'timeout' ? await space.take(tasks) : await loser,
  ];
  t.is(one + two, 3);
});

test('tuples that never reached the program do not use up a rate [7.9]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('task', { key: 1, rate: { perKey: '1/h' } });
  for (const [id, take] of [() => space.take(tasks), () => space.claim(tasks)].entries()) {
    await Promise.race([take(), 'timeout']);
    const events = space.notify(tasks, { kinds: ['returned'] });
    await events.ready;
    await space.writeMany([
      ['task', id],
      ['task', id],
    ]);
    for await (const _ of events) break;
    // After a split, the SDK sends the lost take again, and it can have the tuple once more.
    t.deepEqual(await space.takeMany(tasks, { min: 1, waitMs: 10_000 }), [['task', id]]);
  }
});
