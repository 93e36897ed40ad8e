/** Semantics §11 against a real node. */
import { connect, t as m, metaOf, type Space } from '@tuplet/client';
import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import { hostClock } from '../../src/node/system/clock.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { methods } from '../gateway/client.ts';
import { jobs, startHouse } from './house.ts';
import { startServer } from './setups.ts';

const minutely = '* * * * *';
const report = ['report', 'sales'] as const;

test('a schedule runs on time, also when the client that has created it is gone [11.1, 11.2]', async (t) => {
  const { node, space, sdkClient } = await startHouse(t);
  const creator = await sdkClient();
  const next = await creator.space('jobs').schedules.set('sales', minutely, report);
  await creator.close();
  t.is(String(next), '2026-01-01T00:01:00Z');
  await node.advance(59_000);
  t.is(await space.takeIfExists(report), undefined);
  for (const minute of [1, 2, 3]) {
    await node.advance(minute === 1 ? 2_000 : 60_000);
    const tuple = await space.take(report);
    t.regex(String(metaOf(tuple)?.writtenAt), new RegExp(`^2026-01-01T00:0${minute}:00`));
    t.is(await space.takeIfExists(report), undefined);
  }
});

test('any number of processes can create a schedule, and it runs once [11.2, 11.5]', async (t) => {
  const { node, space, sdkClient } = await startHouse(t);
  const spaces = [space, (await sdkClient()).space('jobs'), (await sdkClient()).space('jobs')];
  const create = () =>
    Promise.all(
      spaces.map((each) => each.schedules.set('poll', { every: 10_000 }, ['poll', { a: 1.5 }])),
    );
  const [first, ...others] = await create();
  for (const other of others) t.deepEqual(other, first);
  await node.advance(5_000);
  // This must not start the interval again.
  for (const again of await create()) t.deepEqual(again, first);
  await node.advance(5_200);
  t.deepEqual(await space.take(['poll', m.any]), ['poll', { a: 1.5 }]);
  t.is(await space.takeIfExists(['poll', m.any]), undefined);
  t.is((await space.schedules.list()).length, 1);
  t.is(await space.count(['tuplet/schedule', m.rest], { states: ['ready', 'delayed', 'dead'] }), 1);
});

test('another schedule of the same name replaces the old one [11.5]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.schedules.set('it', { every: 10_000 }, ['old']);
  await space.schedules.set('it', { every: 20_000 }, ['new']);
  await node.advance(21_000);
  t.deepEqual(await space.take([m.string]), ['new']);
  t.is(await space.takeIfExists([m.string]), undefined);
  t.like(await space.schedules.list(), [{ name: 'it', when: { every: 20_000 }, tuple: ['new'] }]);
});

test('a schedule that only changes its tuple keeps its next run [11.5]', async (t) => {
  const { node, space } = await startHouse(t);
  const first = await space.schedules.set('it', { every: 10_000 }, ['poll', 0]);
  for (const version of [1, 2]) {
    await node.advance(4_000);
    t.deepEqual(await space.schedules.set('it', { every: 10_000 }, ['poll', version]), first);
  }
  await node.advance(2_200);
  t.deepEqual(await space.takeMany(['poll', m.int], { min: 1 }), [['poll', 2]]);
});

test('a schedule that changes just as it is due makes that run once, and keeps its times [11.2, 11.5]', async (t) => {
  const { node, space } = await startHouse(t);
  const first = await space.schedules.set('it', { every: 4_000 }, ['poll', 1]);
  // This keeps the old version from making its run.
  const claimed = space.claim(['tuplet/schedule', 'it', 1, m.rest]);
  await space.claim(['tuplet/schedule', 'it', 1, m.rest], { waitMs: 0 });
  await node.advance(4_500);
  await claimed;
  await node.advance(1_000);
  await space.schedules.set('it', { every: 4_000 }, ['poll', 2]);
  await node.advance(1_000);
  t.deepEqual(await space.takeMany(['poll', m.int]), [['poll', 2]]);
  const [{ next } = {}] = await space.schedules.list();
  t.is(next?.toMilliseconds(), (first?.toMilliseconds() ?? 0) + 4_000);
});

test('a replaced schedule does not run, even if the call that replaced it was cancelled [11.5]', async (t) => {
  const { node, space, bare } = await startHouse(t);
  await space.schedules.set('it', { every: 10_000 }, ['old']);
  // This keeps the new version from starting, and so the call from removing the old one.
  const claimed = space.claim(['tuplet/schedule', 'it', 2, m.rest]);
  await space.claim(['tuplet/schedule', 'it', 2, m.rest], { waitMs: 0 });
  const { setSchedule, count } = methods;
  const when = { kind: 'cron', value: minutely } as const;
  const set = bare.begin(setSchedule, {
    space: jobs,
    name: 'it',
    when,
    tuple: encodeTuple(['new']),
  });
  const claim = await claimed;
  set.cancel();
  // This call follows the cancellation on the same connection.
  await bare.call(count, { space: jobs });
  await claim.release();
  await node.advance(1_000);
  const states = ['ready', 'claimed', 'delayed'] as const;
  t.is(await space.count(['tuplet/schedule', 'it', m.rest], { states }), 2);
  await node.advance(10_000);
  while ((await space.count(['tuplet/schedule', 'it', 1, m.rest], { states })) > 0) {
    // The server removes it.
  }
  t.is(await space.takeIfExists(['old']), undefined);
});

test('an invalid schedule is rejected, and the old one continues [11.5]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.schedules.set('it', { every: 10_000 }, ['old']);
  const invalid = { code: 'INVALID_ARGUMENT', definite: true, operation: 'set' };
  for (const [when, options, message] of [
    ['0 9 * *', {}, /set: when: invalid cron expression "0 9 \* \*"/],
    ['0 9 * * 1', { timeZone: 'Berlin' }, /unknown time zone "Berlin"/],
    [{ every: 5 }, {}, /at least 1000 ms .*, got 5/],
    [`0${',0'.repeat(300_000)} * * * *`, {}, /when: can have at most 200 characters, got 6000/],
    ['0 0 30 2 *', {}, /"0 0 30 2 \*" matches no date/],
    [{ ms: 5 } as never, {}, /when must be a cron expression .*got \{ ms: 5 \}/],
  ] as const)
    t.like(
      await t.throwsAsync(space.schedules.set('it', when, ['new'], options), { message }),
      invalid,
    );
  await node.advance(10_200);
  t.deepEqual(await space.take([m.string]), ['old']);
});

test('a call that is aborted while its schedule starts is not definite [11.5]', async (t) => {
  const { space } = await startHouse(t);
  const controller = new AbortController();
  // This keeps the schedule from starting.
  const claimed = space.claim(['tuplet/schedule', 'it', m.rest]);
  await space.claim(['tuplet/schedule', 'it', m.rest], { waitMs: 0 });
  const set = space.schedules.set('it', minutely, report, { signal: controller.signal });
  await claimed;
  controller.abort();
  t.like(await t.throwsAsync(set), { code: 'CANCELLED', definite: false });
});

test('an interval can be a fraction of milliseconds, and is rounded [11.1]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.schedules.set('poll', { every: 3_600_000 / 256 }, ['poll']);
  for (let run = 1; run <= 2; run += 1) {
    await node.advance(14_200);
    t.deepEqual(await space.take(['poll']), ['poll']);
  }
  t.is(String((await space.schedules.list())[0]?.next), '2026-01-01T00:00:42.189Z');
});

test('the test clock waits for the receipt of a take, so the next run is not skipped [11.4]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.schedules.set('poll', { every: 10_000 }, ['poll']);
  await node.advance(1_000);
  for (let run = 1; run <= 30; run += 1) {
    await node.advance(10_000);
    t.deepEqual(await space.takeIfExists(['poll']), ['poll'], `run ${run}`);
  }
});

test('only the call that creates schedules can write one [11.9]', async (t) => {
  const { node, space } = await startHouse(t);
  const planted = ['tuplet/schedule', 'it', 1, 1_000, 'UTC', ['tick'], null] as const;
  const reserved = { code: 'INVALID_ARGUMENT', message: /tuplet\/schedule belongs to schedules/ };
  await t.throwsAsync(space.write(planted), reserved);
  await t.throwsAsync(space.writeMany([['a'], planted]), reserved);
  await space.write(['job']);
  // The results of a worker can contain data from others.
  const claim = await space.claim(['job']);
  await t.throwsAsync(claim.complete([planted]), reserved);
  await t.throwsAsync(space.schedules.set('outer', { every: 1_000 }, planted), {
    message: /a schedule cannot write schedules/,
  });
  await t.throwsAsync(
    space.transact((tx) => tx.write(planted)),
    reserved,
  );
  await node.advance(3_000);
  t.is(await space.takeIfExists(['tick']), undefined);
});

test('a run is skipped while the last one is unfinished, and dead tuples do not count [11.4]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.schedules.set('it', { every: 10_000 }, report);
  await node.advance(35_000);
  const claim = await space.claim(report);
  await node.advance(20_000);
  t.is(await space.count(report, { states: ['ready', 'claimed'] }), 1);
  await claim.fail('no', { retry: false });
  await node.advance(10_000);
  await space.take(report);
});

test('a cancelled run does not hold the next one back [11.4]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.schedules.set('it', { every: 10_000 }, report);
  await node.advance(15_000);
  t.is(await space.cancel(report), 1);
  await node.advance(30_000);
  t.deepEqual(await space.takeMany(report), [report]);
});

test('a run is skipped while the worker of the last one saves its progress [11.4, 15.9]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.schedules.set('it', { every: 10_000 }, ['import', 0]);
  await node.advance(10_200);
  const claim = await space.claim(['import', m.int]);
  await claim.transact('page', (tx) => tx.increment(['import', 0], 1, 500));
  await node.advance(30_000);
  t.is(await space.count(['import', m.int], { states: ['ready', 'claimed'] }), 1);
  // It is also unfinished while it waits for another attempt.
  await claim.fail('no', { retryInMs: 20_000 });
  await node.advance(15_000);
  t.is(await space.count(['import', m.int], { states: ['ready', 'delayed'] }), 1);
  await node.advance(6_000);
  const retry = await space.claim(['import', m.int]);
  t.deepEqual(retry.tuple, ['import', 500]);
  await retry.complete();
  await node.advance(10_200);
  t.deepEqual(await space.take(['import', m.int]), ['import', 0]);
});

test('a schedule runs, however many others clients have claimed [11.1]', async (t) => {
  const { node, space } = await startHouse(t);
  const count = 250;
  let claimed = 0;
  let release = (): void => undefined;
  const end = new Promise<void>((resolve) => {
    release = resolve;
  });
  for (let number = 1; number <= count; number += 1) {
    // 50 fit into one answer. Of more, the node would claim some before the worker.
    const every = 10_000 * Math.ceil(number / 50);
    await space.schedules.set(`held ${number}`, { every }, ['x'.repeat(16_000)]);
  }
  const worker = space.worker(
    ['tuplet/schedule', m.prefix('held'), m.rest],
    () => {
      claimed += 1;
      return end;
    },
    { concurrency: count },
  );
  while (claimed < count) await node.advance(60_000);
  await space.schedules.set('it', { every: 10_000 }, report);
  await node.advance(10_200);
  t.deepEqual(await space.takeIfExists(report), [...report]);
  release();
  await worker.close();
});

test('a paused schedule does not run until it is resumed [11.1]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.schedules.set('it', { every: 10_000 }, report);
  t.is(await space.schedules.set('it', { every: 10_000 }, report, { paused: true }), undefined);
  // Programs do this at each start.
  t.is(await space.schedules.set('it', { every: 10_000 }, report), undefined);
  t.like(await space.schedules.list(), [{ next: undefined }]);
  await node.advance(30_000);
  t.is(await space.takeIfExists(report), undefined);
  t.truthy(await space.schedules.set('it', { every: 10_000 }, report, { paused: false }));
  await node.advance(10_200);
  await space.take(report);
  t.true(await space.schedules.delete('it'));
  t.false(await space.schedules.delete('it'));
  await node.advance(20_000);
  t.is(await space.takeIfExists(report), undefined);
});

test('after an outage, a schedule runs once and is then on time again [11.3]', async (t) => {
  const disk = new MemoryDisk();
  const during = async <Result>(
    laterMs: number,
    use: (space: Space) => Promise<Result>,
  ): Promise<Result> => {
    const clock = {
      monotonicMs: () => hostClock.monotonicMs() + laterMs,
      wallMs: () => hostClock.wallMs() + laterMs,
      after: hostClock.after.bind(hostClock),
      soon: hostClock.soon.bind(hostClock),
    };
    const node = await startServer(t, { disk, clock, listen: '127.0.0.1:0', partitions: 1 });
    const client = await connect(`tuplet://${node.address}`);
    try {
      return await use(client.space('default'));
    } finally {
      await client.close();
      await node.close();
    }
  };
  const every = 3_600_000;
  const next = await during(0, (space) => space.schedules.set('it', { every }, report));
  await during(5.5 * every, async (space) => {
    await space.take(report);
    t.is(await space.takeIfExists(report), undefined);
    const [schedule] = await space.schedules.list();
    const laterMs = (schedule?.next?.toMilliseconds() ?? 0) - (next?.toMilliseconds() ?? 0);
    t.is(laterMs, 5 * every);
  });
});

test('a schedule continues while the wall clock jumps and returns [4.24, 11.1]', async (t) => {
  let offMs = 0;
  const clock = { ...hostClock, wallMs: () => hostClock.wallMs() + offMs };
  const node = await startServer(t, {
    ...{ disk: new MemoryDisk(), clock, listen: '127.0.0.1:0', partitions: 1 },
  });
  t.teardown(() => node.close());
  const client = await connect(`tuplet://${node.address}`);
  t.teardown(() => client.close());
  const space = client.space('default');
  await space.schedules.set('it', { every: 1_000 }, ['tick']);
  for (const jumpMs of [86_400_000, 0, -3_600_000, 0]) {
    offMs = jumpMs;
    // The second one was planned after the jump.
    for (let run = 1; run <= 2; run += 1) t.deepEqual(await space.take(['tick']), ['tick']);
  }
});

test('a take of any tuple does not get a schedule [11.8]', async (t) => {
  const { node, space } = await startHouse(t);
  const taken = [space.take([m.rest]), space.take([m.any, m.rest]), space.take([m.any, m.rest])];
  await space.schedules.set('it', { every: 10_000 }, ['one']);
  await node.advance(10_200);
  await space.writeMany([['two'], ['three']]);
  t.deepEqual((await Promise.all(taken)).flat().sort(), ['one', 'three', 'two']);
  t.is((await space.schedules.list()).length, 1);
});
