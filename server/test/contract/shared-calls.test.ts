/** Writes and takes that are sent together share log entries, and each keeps its own outcome (decision 0036). */
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import { t as m, metaOf, type TupletError } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { methods } from '../gateway/client.ts';
import { template } from '../router/bench.ts';
import {
  advanceUntil,
  BareSession,
  exactQuotas,
  type House,
  type HouseOptions,
  splitTag,
  startHouse,
} from './house.ts';
import { numbers } from './ways-to-wait.ts';

const tasks = ['task', m.int] as const;

/** Runs the calls, and returns how many log entries they have needed. */
async function entriesFor({ server }: House, run: () => Promise<unknown>): Promise<number> {
  const entries = (): number => server.states().reduce((sum, state) => sum + state.appliedIndex, 0);
  let count = 0;
  const measure = async (): Promise<void> => {
    const before = entries();
    await run();
    count = entries() - before;
  };
  await (server.withoutChurn?.(measure) ?? measure());
  return count;
}

/** A house whose client has opened its sessions. */
async function warmHouse(t: ExecutionContext, options: HouseOptions = {}): Promise<House> {
  const needsOneNode = 'it counts the entries of this process';
  const house = await startHouse(t, { needsOneNode, ...options });
  await house.space.writeMany([
    ['task', 0],
    ['task', 0],
  ]);
  await house.space.takeIfExists(tasks);
  await house.space.take(tasks);
  await house.space.count(tasks);
  return house;
}

async function outcomesOf(calls: readonly Promise<unknown>[]): Promise<string[]> {
  const settled = await Promise.allSettled(calls);
  return settled.map((each) => (each.status === 'fulfilled' ? 'ok' : each.reason.reason));
}

test('64 concurrent writes, or equal takes, need at most 4 log entries [4.4]', async (t) => {
  const house = await warmHouse(t);
  const { space } = house;
  const all = numbers(64);
  const signal = (): AbortSignal => new AbortController().signal;
  const write = (id: number) =>
    space.write(['task', id], { leaseMs: 60_000 + id, signal: signal() });
  const takes = {
    take: () => space.take(tasks),
    'take with options': (id: number) =>
      space.take(tasks, { waitMs: 1_000 + id, signal: signal() }),
    takeIfExists: () => space.takeIfExists(tasks),
  };
  for (const [name, take] of Object.entries(takes)) {
    t.true((await entriesFor(house, () => Promise.all(all.map(write)))) <= 4, 'writes');
    const takeAll = async (): Promise<void> => {
      const taken = await Promise.all(all.map(take));
      t.deepEqual(
        taken.map((tuple) => tuple?.[1]),
        all,
      );
    };
    t.true((await entriesFor(house, takeAll)) <= 4, name);
  }
});

test('a loop of takes needs one log entry for each tuple and its receipt [4.18]', async (t) => {
  const house = await warmHouse(t, {
    needsOneLayout: 'a tuple that a split may have moved needs a receipt of its own (K2)',
  });
  const { space, client } = house;
  await space.writeMany(numbers(100).map((id) => ['task', id]));
  const entries = await entriesFor(house, async () => {
    for (const id of numbers(100)) t.deepEqual(await space.take(tasks), ['task', id]);
  });
  t.true(entries <= 103, `${entries} entries`);
  await client.close();
  await house.node.advance(1_000);
  t.is(await (await house.sdkClient()).space(space.name).count(tasks), 0);
});

test('each of several concurrent writes gets its own id, revision and lease [4.4]', async (t) => {
  const { space, client } = await startHouse(t);
  await splitTag(client, space.name, 'task');
  const written = await Promise.all(
    numbers(40).map((id) =>
      space.write(['task', id], id % 2 === 0 ? { leaseMs: 60_000 * (id + 1) } : {}),
    ),
  );
  for (const [id, own] of written.entries()) t.like(metaOf(await space.read(['task', id])), own);
});

test('a write that fails does not fail those that were sent with it [4.4]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('task', { key: 1, unique: true });
  await space.write(['task', 1]);
  const writes = [0, 1, 2, 2, 3].map((id) => space.write(['task', id]));
  t.deepEqual(await outcomesOf(writes), ['ok', 'KEY_EXISTS', 'ok', 'KEY_EXISTS', 'ok']);
  const invalid = [space.write(['task', 4]), space.write(['task', 5], { leaseMs: 1, delayMs: 2 })];
  t.deepEqual(await outcomesOf(invalid), ['ok', 'REQUEST_INVALID']);
  t.is(await space.count(tasks), 5);
});

test('a write that must wait does not hold up those that were sent with it [4.4]', async (t) => {
  const { space, bare } = await startHouse(t);
  await space.define('task', { key: 1, unique: true });
  await space.write(['task', 1]);
  // The receipt for this take never comes, so its key stays busy.
  const operation = (await BareSession.open(bare)).operation(1);
  await bare.call(methods.take, { space: space.name, operation, template: template('task', 1) });
  const controller = new AbortController();
  const blocked = space.write(['task', 1], { signal: controller.signal });
  await space.write(['task', 2]);
  controller.abort();
  t.deepEqual(await outcomesOf([blocked]), ['CANCELLED']);
});

test('concurrent writes fill a quota, although they do not all fit [4.4]', async (t) => {
  const { space, client } = await startHouse(t, exactQuotas);
  await client.admin.setSpaceQuotas(space.name, { maxTuples: 3 });
  const writes = numbers(5).map((id) => space.write(['task', id], { timeoutMs: 1_000 }));
  t.is((await outcomesOf(writes)).filter((outcome) => outcome === 'ok').length, 3);
});

test('concurrent writes do not overdraw the rate together [10.10]', async (t) => {
  const { space, client } = await startHouse(t, exactQuotas);
  await client.admin.setSpaceQuotas(space.name, { maxWriteRate: 10 });
  const writes = numbers(200).map((id) => space.write(['task', id], { timeoutMs: 500 }));
  const written = (await outcomesOf(writes)).filter((outcome) => outcome === 'ok').length;
  t.true(written >= 10 && written < 50, `${written} writes`);
});

test('takes that find too few tuples wait for more, in their order [4.4]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['task', 0]);
  const takes = numbers(4).map(() => space.take(tasks));
  t.deepEqual(await takes[0], ['task', 0]);
  for (const id of [1, 2, 3]) {
    await space.write(['task', id]);
    t.deepEqual(await takes[id], ['task', id]);
  }
  await space.write(['task', 4]);
  const found = await Promise.all(numbers(3).map(() => space.takeIfExists(tasks)));
  t.deepEqual(found, [['task', 4], undefined, undefined]);
});

test('aborting one of several takes loses no tuple, and ends no other take [4.4]', async (t) => {
  const needsOneLayout = 'a take that is cancelled during a split has no definite outcome';
  const { space } = await warmHouse(t, { needsOneLayout });
  for (const stock of [0, 1, 2, 3]) {
    for (const id of numbers(stock)) await space.write(['task', id]);
    const controller = new AbortController();
    const [first, aborted, last] = [{}, { signal: controller.signal }, {}].map((options) =>
      space.take(tasks, options),
    );
    await nextTurn();
    controller.abort();
    const got = await aborted?.catch(
      (error: TupletError) => void t.like(error, { reason: 'CANCELLED', definite: true }),
    );
    for (const id of numbers(3).slice(stock)) await space.write(['task', id]);
    const all = [await first, await last, got ?? (await space.take(tasks))];
    t.deepEqual(all.map((tuple) => tuple?.[1]).toSorted(), [0, 1, 2]);
  }
});

test('a write that times out before any server was reached is definite, and the others go on [4.4]', async (t) => {
  const { space, node } = await warmHouse(t);
  await node.close();
  await t.throwsAsync(space.count(tasks, { timeoutMs: 200 }));
  const controller = new AbortController();
  const patient = space.write(['task', 1], { signal: controller.signal });
  t.like(await t.throwsAsync(space.write(['task', 2], { timeoutMs: 50 })), {
    reason: 'DEADLINE',
    definite: true,
  });
  controller.abort();
  t.like(await t.throwsAsync(patient), { reason: 'CANCELLED', definite: true });
});

test('closing the client completes writes that must be sent again alone [4.4]', async (t) => {
  const { space, client } = await startHouse(t);
  await space.define('task', { key: 1, unique: true });
  const outcomes = outcomesOf([1, 1, 2].map((id) => space.write(['task', id])));
  await client.close();
  t.deepEqual(await outcomes, ['ok', 'KEY_EXISTS', 'ok']);
});

test('concurrent takes end with their waits, although a receipt is missing [3.20]', async (t) => {
  const { space, bare, node } = await warmHouse(t);
  await space.define('task', { key: 1, ordered: true });
  await space.writeMany([1, 1].map((key) => ['task', key]));
  const operation = (await BareSession.open(bare)).operation(1);
  await bare.call(methods.take, { space: space.name, operation, template: template('task', 1) });
  const takes = Promise.all([1, 2].map(() => space.take(tasks, { waitMs: 100 })));
  let isOver = false;
  void takes.then(() => {
    isOver = true;
  });
  for (let ms = 0; ms < 900 && !isOver; ms += 10) await Promise.all([node.advance(10), pause(10)]);
  t.true(isOver);
  t.deepEqual(await advanceUntil(node, takes), [undefined, undefined]);
});
